//! `gregor cluster take-store`: makes a cluster the owner of the object store that its brokers reach.
//!
//! The command only changes the metadata, so it needs no credentials for the store. `broker/src/remote_storage/ownership.rs`
//! does the rest. The leaders say what that does to their partitions, and when they have done it.

mod obstacles;

use super::upgrade::connect;
use crate::{
    commands::{BootstrapArgs, Intent},
    output::{self, CliError, OutputFormat},
    session::{Dependency, Session},
};
use administration::health::tiering::{self, TierReports};
use client::admin::{Admin, AlterConfigOp, AlterConfigOps, ConfigResource};
use client::{ClientError, PartitionName};
use collections::{SortedMap, SortedSet};
use futures_util::future::join_all;
use metadata::config::{retention::Retention, store_id, topic_keys};
use obstacles::KnownTopic;
use protocol::{
    ids::{BrokerId, Offset},
    internal::{RemoteTierReport, RestoreReport, StoredTopicReport},
    wording::counted,
};
use runtime::time;
use serde_json::{Value, json};
use std::{ops::Range, path::Path, time::Duration};

/// A broker takes an empty store only after a minute, and may try again half a minute later.
const TIMEOUT: Duration = Duration::from_secs(150);
/// A leader that has failed tries again within `remote.log.manager.task.interval.ms`, and may need two attempts.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(90);
/// The time in which a broker must show that it runs and reaches the controller.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The time for a leader that has just started to read its manifest.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(500);
const BROKERS: ConfigResource = ConfigResource::Broker(None);
const PLAN: &str = "the cluster will take over the object store at the remote.log.storage.url of its brokers, and delete the \
                    objects that it does not need: first make sure that no other copy of the cluster uses that store";

/// The arguments of `gregor cluster take-store`.
#[derive(clap::Args)]
#[command(after_help = "Use it when `gregor doctor` asks for it. Without --execute, the command changes nothing, \
         and names the records that would be deleted or quarantined. It refuses while a topic has a shorter retention \
         or fewer partitions than the store has noted, or would delete records there at once.\n\n\
         Examples:\n  gregor cluster take-store --bootstrap broker-1:9092 --execute")]
pub struct TakeStoreArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Take the store over
    #[arg(long)]
    execute: bool,
    /// Go on although a broker is down or does not answer; after a restore, that broker can delete records from the store if it returns
    #[arg(long, requires = "execute")]
    force: bool,
    /// Go on although a topic's retention would delete records from the store, or the metadata lacks partitions or topics' folders that it has
    #[arg(long, requires = "execute")]
    accept_data_loss: bool,
    /// Output format
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

impl TakeStoreArgs {
    /// Acts on the local cluster in `dir` if one is given, and otherwise on the cluster at the bootstrap servers.
    pub async fn run(self, dir: Option<&Path>) -> Result<(), CliError> {
        let session = connect(&self.bootstrap, dir, Intent::change_if(self.execute)).await?;
        let mut before = session.watch(Dependency::Brokers, TierSurvey::take_when_read(&session)).await?;
        let silent = silent_brokers(&session.admin, &before.present()).await;
        before.absent.extend(silent);
        let effects = before.effects(self.execute);
        if !self.execute {
            let plan = (PLAN.to_owned(), json!({ "taken": false }));
            output::print_changes(self.output, [plan].into_iter().chain(effects).map(Ok))?;
            for obstacle in before.obstacles() {
                eprintln!("gregor: {obstacle}");
            }
            output::advise_execute();
            return Ok(());
        }

        before.check_brokers(self.force)?;
        if !self.accept_data_loss {
            before.check_topics()?;
        }
        session.watch(Dependency::Controller, request(&session.admin)).await?;
        eprintln!("waiting for a broker to write to the object store, which can take two minutes");
        let id = time::timeout(TIMEOUT, wait_for_id(&session.admin)).await.map_err(|_| {
            CliError::new(
                "no broker can write to its object store: see `gregor doctor`; the first that can takes it over",
            )
        })??;
        let taken = (format!("the cluster owns the object store with id {id}"), json!({ "taken": true, "id": id }));
        output::print_changes(self.output, [taken].into_iter().chain(effects).map(Ok))?;
        wait_until_settled(&session, &before).await?;

        let silent = silent_brokers(&session.admin, &before.present()).await;
        if silent.is_empty() || self.force {
            return Ok(());
        }
        Err(CliError::new(format!(
            "{} stopped answering, and may have missed the take-over: run the command again when all brokers run",
            broker_list(&silent)
        )))
    }
}

/// What the leaders of the tiered partitions report.
struct TierSurvey {
    reports: TierReports,
    /// All topics, because one that is not tiered may have been after the backup.
    topics: SortedMap<String, KnownTopic>,
    /// The partitions of tiered topics that have no leader, or whose leader has not responded.
    unknown: Vec<PartitionName>,
    /// The brokers with a replica of a tiered partition.
    hosts: SortedSet<BrokerId>,
    /// Those whose replica is offline, or that do not answer.
    absent: SortedSet<BrokerId>,
}

impl TierSurvey {
    /// Gives the leaders a little time to read the store.
    async fn take_when_read(session: &Session) -> Result<Self, CliError> {
        let deadline = time::now() + READ_TIMEOUT;
        let is_unread = |report: &RemoteTierReport| report.stored_topic == Some(StoredTopicReport::Unread);
        loop {
            let survey = Self::take(session).await?;
            if !survey.reports.values().any(is_unread) || time::now() >= deadline {
                return Ok(survey);
            }
            time::sleep(PAUSE).await;
        }
    }

    async fn take(session: &Session) -> Result<Self, CliError> {
        let names = Vec::from_iter(session.admin.list_topics().await?.into_iter().map(|topic| topic.name));
        let resources = Vec::from_iter(names.iter().cloned().map(ConfigResource::Topic));
        let mut tiered = SortedSet::new();
        let mut retentions = SortedMap::new();
        for described in session.admin.describe_configs(&resources).await? {
            let (ConfigResource::Topic(name), Ok(entries)) = (described.resource, described.entries) else { continue };
            let value_of = |key: &str| entries.get(key)?.value.as_deref();
            if value_of(topic_keys::REMOTE_STORAGE_ENABLE.name())
                .is_some_and(|value| value.eq_ignore_ascii_case("true"))
            {
                tiered.insert(name.clone());
            }
            retentions.insert(name, Retention::of(value_of));
        }

        let described = session.admin.describe_topics(&names).await?;
        let mut topics =
            SortedMap::from_iter(described.into_iter().filter_map(|(name, topic)| Some((name, topic.ok()?))));
        let reports = session.survey_tiers(&topics).await;
        let mut known = SortedMap::new();
        for (name, topic) in &topics {
            let retention = retentions.get(name).copied();
            known.insert(name.clone(), KnownTopic { partition_count: topic.partitions.len(), retention });
        }
        topics.retain(|name, _| tiered.contains(name));

        let mut unknown = Vec::new();
        for (name, topic) in &topics {
            let partitions = topic.partitions.iter().map(|partition| PartitionName::new(name, partition.partition));
            unknown.extend(partitions.filter(|tp| !reports.contains_key(tp)));
        }
        let partitions = topics.values().flat_map(|topic| &topic.partitions);
        let hosts = partitions.clone().flat_map(|partition| partition.replicas.iter().copied()).collect();
        let absent = partitions.flat_map(|partition| partition.offline_replicas.iter().copied()).collect();
        Ok(Self { reports, topics: known, unknown, hosts, absent })
    }

    fn present(&self) -> Vec<BrokerId> {
        self.hosts.difference(&self.absent).copied().collect()
    }

    /// Fails if a broker would miss the take-over, and go on trusting the leader epochs and the start of its restored log.
    /// With `force`, that is only required of the leaders.
    fn check_brokers(&self, force: bool) -> Result<(), CliError> {
        if let Some(tp) = self.unknown.first() {
            let others =
                if self.unknown.len() > 1 { format!(" and {} more", self.unknown.len() - 1) } else { String::new() };
            return Err(CliError::new(format!(
                "no leader responds for {tp}{others}: start all brokers and follow `gregor doctor`, or delete a topic \
                 whose replicas are all lost"
            )));
        }
        if !self.absent.is_empty() && !force {
            let brokers = broker_list(&self.absent);
            return Err(CliError::new(format!(
                "tiered topics have offline or silent replicas on {brokers}, which could later delete records from the store: \
                 start all brokers, or add --force if those replicas are lost or you have restored no backup"
            )));
        }
        Ok(())
    }

    fn obstacles(&self) -> SortedSet<String> {
        let of_partition =
            |(tp, report): (&PartitionName, _)| Some(obstacles::find(&tp.topic, *self.topics.get(&*tp.topic)?, report));
        self.reports.iter().filter_map(of_partition).flatten().collect()
    }

    /// Fails if the take-over would delete or leave behind records that the store has.
    fn check_topics(&self) -> Result<(), CliError> {
        let mut failures = Vec::from_iter(self.obstacles().into_iter().map(CliError::new));
        if !failures.is_empty() {
            failures.push(CliError::new("the store is not taken over: correct that, or add --accept-data-loss"));
        }
        output::report_failures(failures)
    }

    /// Returns a line for each partition that the take-over changes, or of which that is not known.
    fn effects(&self, is_executed: bool) -> Vec<output::ChangeReport> {
        let mut effects = Vec::new();
        for (tp, report) in &self.reports {
            let RestoreReport { adopted, quarantined, expired, .. } = &report.restore;
            if let Some(text) = describe_effect(&report.restore, is_executed) {
                let object = json!({
                    "partition": tp.to_string(),
                    "adopted": offsets_json(adopted),
                    "quarantined": offsets_json(quarantined),
                    "deleted": offsets_json(expired),
                });
                effects.push((format!("{tp}: {text}"), object));
            } else if report.remote_offsets.is_none() && !report.restore.has_conflict {
                let text = format!("{tp}: not known, because its leader has read no manifest from the store");
                effects.push((text, json!({ "partition": tp.to_string(), "unknown": true })));
            }
        }
        for tp in &self.unknown {
            let text = format!("{tp}: no leader says what happens to its records: see `gregor doctor`");
            effects.push((text, json!({ "partition": tp.to_string(), "unknown": true })));
        }
        for broker in &self.absent {
            let text = format!(
                "broker {broker} has offline or silent replicas, which do not learn of the take-over: if you have restored a backup, \
                 start it first, or it may later delete what the backup's retention has deleted"
            );
            effects.push((text, json!({ "broker": broker.0, "offline": true })));
        }
        effects
    }
}

/// Returns the brokers that would not learn of a take-over. The controller fences a broker that is frozen or cut off only
/// when its session ends, so each gets a request that it must forward to the controller, and that changes nothing.
async fn silent_brokers(admin: &Admin, brokers: &[BrokerId]) -> SortedSet<BrokerId> {
    let ask = async |broker: &BrokerId| {
        let nothing = SortedMap::from([(ConfigResource::Broker(Some(*broker)), AlterConfigOps::new())]);
        let results = time::timeout(ANSWER_TIMEOUT, Box::pin(admin.incremental_alter_configs(&nothing, true))).await;
        // A denial is an answer too: the plan needs no permission to alter configs.
        let has_answered = matches!(results, Ok(Ok(results))
            if !results.values().any(|result| result.as_ref().is_err_and(ClientError::is_retriable)));
        (!has_answered).then_some(*broker)
    };
    join_all(brokers.iter().map(ask)).await.into_iter().flatten().collect()
}

fn broker_list(brokers: &SortedSet<BrokerId>) -> String {
    Vec::from_iter(brokers.iter().map(|broker| format!("broker {broker}"))).join(" and ")
}

fn describe_effect(report: &RestoreReport, is_executed: bool) -> Option<String> {
    let span = |offsets: &Range<Offset>| format!("offsets {} to {}", offsets.start, offsets.end.plus(-1));
    let [continues, quarantines, deletes] = if is_executed {
        ["continues", "quarantines", "deletes"]
    } else {
        ["would continue", "would quarantine", "would delete"]
    };

    let mut parts = Vec::new();
    if let Some(offsets) = &report.adopted {
        parts.push(format!("the leader {continues} after the store's {}", span(offsets)));
    }
    if let Some(offsets) = &report.quarantined {
        parts.push(format!("it {quarantines} its own {}, which consumers then cannot read", span(offsets)));
    }
    if let Some(offsets) = &report.expired {
        parts.push(format!("the topic's retention {deletes} {} from the store", span(offsets)));
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}

fn offsets_json(offsets: &Option<Range<Offset>>) -> Value {
    offsets.as_ref().map_or(Value::Null, |offsets| json!({ "start": offsets.start.0, "end": offsets.end.0 }))
}

/// Waits for the partitions that had a conflict with the store. Other failures, such as lost objects, outlast a take-over.
async fn wait_until_settled(session: &Session, before: &TierSurvey) -> Result<(), CliError> {
    let mut waiting = before.reports.clone();
    waiting.retain(|_, report| report.restore.has_conflict);

    let deadline = time::now() + SETTLE_TIMEOUT;
    while !waiting.is_empty() && time::now() < deadline {
        time::sleep(PAUSE).await;
        for (tp, report) in TierSurvey::take(session).await?.reports {
            if !report.restore.has_conflict && report.remote_offsets.is_some() {
                waiting.remove(&tp);
            } else if let Some(awaited) = waiting.get_mut(&tp) {
                *awaited = report;
            }
        }
    }
    if waiting.is_empty() {
        return Ok(());
    }

    let cause = tiering::problems(&waiting).into_iter().next().map(|problem| format!(": {}", problem.message));
    let partitions = counted(waiting.len(), "partition");
    Err(CliError::new(format!("the store is taken over, except by {partitions}{}", cause.unwrap_or_default())))
}

async fn request(admin: &Admin) -> Result<(), CliError> {
    let change = (store_id::KEY.to_owned(), AlterConfigOp::Set(store_id::TAKE_OVER.to_owned()));
    let changes = SortedMap::from([(BROKERS, [change].into_iter().collect())]);
    let outcomes = admin.incremental_alter_configs(&changes, false).await;
    let outcome = outcomes.and_then(|outcomes| outcomes.into_values().collect());
    outcome.map_err(|error| CliError::of_change("taking the store over", error))
}

async fn wait_for_id(admin: &Admin) -> Result<String, CliError> {
    loop {
        // The broker that is asked may not have the request in its metadata at once.
        time::sleep(PAUSE).await;
        let entries = admin.describe_configs(&[BROKERS]).await?.pop().and_then(|described| described.entries.ok());
        let id = entries.and_then(|entries| entries.get(store_id::KEY)?.value.clone());
        if let Some(id) = id.filter(|id| id != store_id::TAKE_OVER) {
            return Ok(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn take_over_needs_all_brokers_and_with_force_only_leaders() {
        let mut survey = TierSurvey {
            reports: TierReports::new(),
            topics: SortedMap::new(),
            unknown: Vec::new(),
            hosts: SortedSet::new(),
            absent: SortedSet::new(),
        };
        assert!(survey.check_brokers(false).is_ok());

        survey.absent.extend([BrokerId(2), BrokerId(4)]);
        assert!(survey.check_brokers(false).unwrap_err().message.contains("replicas on broker 2 and broker 4,"));
        assert!(survey.check_brokers(true).is_ok());

        survey.unknown.push(PartitionName::new("orders", protocol::ids::PartitionIndex(0)));
        assert!(survey.check_brokers(true).unwrap_err().message.starts_with("no leader responds for orders-0"));
    }

    #[test]
    fn plan_names_quarantined_and_deleted_records() {
        let offsets = |start, end| Some(Offset(start)..Offset(end));
        let report = RestoreReport {
            adopted: offsets(10, 20),
            quarantined: offsets(10, 25),
            expired: offsets(0, 5),
            ..RestoreReport::default()
        };
        assert_eq!(
            describe_effect(&report, false).unwrap(),
            "the leader would continue after the store's offsets 10 to 19; it would quarantine its own offsets 10 to 24, \
             which consumers then cannot read; the topic's retention would delete offsets 0 to 4 from the store"
        );
        assert_eq!(describe_effect(&RestoreReport::default(), false), None);
    }
}

//! `gregor topic repair`: shows the damaged replicas of a topic, and gives up the records that none of them has intact.
//! The brokers repair all other damage on their own (`docs/failures.md`).

use crate::{
    health::REPORT_TIMEOUT,
    output::{self, ChangeReport, CliError, OutputFormat},
    session::{Session, WaitNotice},
};
use administration::{
    health::{
        ClusterHealth, ProbePlan, SurveyScope,
        damage::{self, PartitionDamage},
    },
    text::brokers_named,
};
use client::{BrokerId, ClientError, PartitionIndex};
use collections::SortedSet;
use futures_util::future::join_all;
use protocol::{
    ids::Offset,
    internal::{DamageReport, RepairStatus},
};
use runtime::time;
use serde_json::{Value, json};
use std::{ops::Range, time::Duration};

/// The pause between two surveys of a repair.
const SURVEY_PAUSE: Duration = Duration::from_millis(500);
/// The number of partitions that `--all` repairs at once. Each needs room for a second copy of its log.
const CONCURRENT_REPAIRS: usize = 8;
const HEADINGS: [&str; 8] = ["TOPIC", "PARTITION", "BROKER", "ROLE", "OFFSETS", "WRITABLE", "STATUS", "ADVICE"];

/// Show the damaged replicas of a topic, or give up the records that no replica has intact
#[derive(clap::Args)]
pub struct RepairArgs {
    /// Topic name
    #[arg(required_unless_present = "all")]
    name: Option<String>,
    /// Partition to show or repair (default: show all partitions)
    #[arg(long, short, group = "selection")]
    partition: Option<i32>,
    /// Show or repair every damaged partition of the topic, or without a topic those of the cluster
    #[arg(long, group = "selection")]
    all: bool,
    /// Give up the damaged records that no running replica has intact, and wait for the repair
    #[arg(long, requires = "selection")]
    pub(super) accept_data_loss: bool,
}

impl RepairArgs {
    /// Shows the damage, or with `--accept-data-loss` ends it.
    pub async fn run(self, session: &Session, format: OutputFormat) -> Result<(), CliError> {
        let partition = self.partition.map(PartitionIndex);
        let health = match &self.name {
            Some(name) => {
                session.require_topic(name, partition).await?;
                survey(session, name, partition).await
            }
            None => session.survey(&SurveyScope::Everything, REPORT_TIMEOUT).await,
        };
        if let Some((id, error)) = health.damage.failures.first_key_value() {
            return Err(CliError::new(format!("cannot check the logs of broker {id}: {error}")));
        }
        let mut partitions: Vec<PartitionDamage> = health.damage_by_partition().collect();
        if partitions.is_empty() {
            return Err(CliError::new(why_undescribed(&health, self.name.as_deref())));
        }
        let absent: SortedSet<BrokerId> = partitions.iter().flat_map(|it| it.absent.iter().copied()).collect();
        partitions.retain(|partition| !partition.reports.is_empty());
        if self.accept_data_loss && !partitions.is_empty() {
            let mut outcomes = Vec::new();
            for group in partitions.chunks(CONCURRENT_REPAIRS) {
                let repairs: Vec<_> = group.iter().map(|damaged| repair(session, damaged)).collect();
                outcomes.extend(join_all(repairs).await);
            }
            return output::print_changes(format, outcomes);
        }
        if !absent.is_empty() {
            eprintln!("gregor: replicas on {} are down, and were not checked", brokers_named(&absent));
        }
        if partitions.is_empty() && format == OutputFormat::Table {
            let subject = match (self.name, self.partition) {
                (Some(name), Some(index)) => format!("{name}-{index}"),
                (Some(name), None) => name,
                (None, _) => "any topic".to_owned(),
            };
            println!(
                "no broker reports damage in {subject} (gregor checks what it reads; Apache Kafka never reports any)"
            );
            return Ok(());
        }
        let rows =
            partitions.iter().flat_map(|it| it.reports.iter().map(move |(id, report)| row(it, *id, report, format)));
        output::print_rows(format, &HEADINGS, &rows.collect::<Vec<_>>())
    }
}

async fn survey(session: &Session, topic: &str, partition: Option<PartitionIndex>) -> ClusterHealth {
    let scope = SurveyScope::Topic { name: topic.to_owned(), partition, keys: Vec::new(), needs_min_isr: false };
    session.survey(&scope, REPORT_TIMEOUT).await
}

fn why_undescribed(health: &ClusterHealth, topic: Option<&str>) -> String {
    let worst = health.obstacles(&SurveyScope::Nodes).into_iter().next();
    match (worst, topic) {
        (Some(obstacle), _) => obstacle.message,
        (None, Some(topic)) => format!("topic {topic} was deleted, or you may not describe it"),
        (None, None) => "found no topic that you may describe".to_owned(),
    }
}

/// Waits until no replica is damaged, and accepts the loss once the leader has found no intact copy. Fails if no
/// replica rebuilds its log for as long as the session's timeout.
async fn repair(session: &Session, first: &PartitionDamage) -> Result<ChangeReport, CliError> {
    let topic = &*first.tp.topic;
    let partition = first.tp.partition;
    let mut consent = LossConsent::new(first);
    let mut notice = WaitNotice::default();
    let mut active_at = time::now();
    let plan = ProbePlan::new(&session.options(), REPORT_TIMEOUT);
    loop {
        let health = survey(session, topic, Some(partition)).await;
        let now = health.damage_by_partition().next();
        let mut reports = now.iter().flat_map(|now| now.reports.values());
        if reports.any(|report| report.status == RepairStatus::Rebuilding) {
            active_at = time::now();
        }
        let is_announced = consent.offsets.is_some();
        let cause = match now.map(|now| consent.next_step(&now)).transpose()? {
            None => why_undescribed(&health, Some(topic)),
            Some(RepairStep::Done) => break,
            Some(RepairStep::Wait(cause)) => cause,
            Some(RepairStep::Accept(leader)) => {
                if !is_announced {
                    consent.announce(first);
                }
                match damage::accept_data_loss(&plan, &health.brokers[&leader].address, &first.tp).await {
                    Ok(()) => format!("broker {leader} asks the running replicas again, and then rebuilds its log"),
                    Err(error @ ClientError::Broker { code, .. }) if !code.is_retriable() => {
                        return Err(error.into());
                    }
                    Err(error) => format!("broker {leader}: {error}"),
                }
            }
        };
        if active_at.elapsed() >= session.timeout {
            let caveat = if consent.offsets.is_some() { "; the records may still be given up" } else { "" };
            return Err(CliError::new(format!("the repair of {} makes no progress: {cause}{caveat}", first.tp)));
        }
        notice.show(cause);
        time::sleep(SURVEY_PAUSE).await;
    }
    let sentence = match consent.offsets {
        Some(_) => format!("repaired {}; the leader keeps its damaged log in a -stray directory", first.tp),
        None => format!("repaired {}; this command gave nothing up", first.tp),
    };
    let offsets = json_offsets(&consent.offsets.unwrap_or_default());
    let object = json!({ "topic": topic, "partition": partition.0, "accepted_offsets": offsets });
    Ok((sentence, object))
}

/// What the user has agreed to lose. A leader forgets the permission when it restarts, so the command repeats it, but
/// never for other offsets or with fewer replicas.
struct LossConsent {
    /// The replicas that were down when the command began.
    absent: SortedSet<BrokerId>,
    /// The leader's damage when the command first accepted the loss.
    offsets: Option<Vec<Range<Offset>>>,
}

#[derive(Debug, PartialEq, Eq)]
enum RepairStep {
    Done,
    Wait(String),
    /// Give this leader the permission.
    Accept(BrokerId),
}

impl LossConsent {
    fn new(first: &PartitionDamage) -> Self {
        Self { absent: first.absent.clone(), offsets: None }
    }

    fn next_step(&mut self, now: &PartitionDamage) -> Result<RepairStep, CliError> {
        if let Some(id) = now.absent.iter().find(|id| !self.absent.contains(*id)) {
            return Ok(RepairStep::Wait(format!("the replica on broker {id} has gone down")));
        }
        let Some((leader, report)) = now.of_leader().filter(|(_, it)| it.status == RepairStatus::NoIntactCopy) else {
            return Ok(now.summary().map_or(RepairStep::Done, RepairStep::Wait));
        };
        let accepted = self.offsets.get_or_insert_with(|| report.offsets.clone());
        if report.offsets.iter().all(|range| accepted.iter().any(|it| it.start <= range.start && range.end <= it.end)) {
            return Ok(RepairStep::Accept(leader));
        }
        let offsets = damage::offsets_named(&report.offsets);
        Err(CliError::new(format!(
            "the leader of {} now reports damage at {offsets}: run the command again to accept that",
            now.tp
        )))
    }

    fn announce(&self, partition: &PartitionDamage) {
        if !self.absent.is_empty() {
            eprintln!("gregor: replicas on {} are down, and may have the records intact", brokers_named(&self.absent));
        }
        let offsets = damage::offsets_named(self.offsets.as_deref().unwrap_or_default());
        eprintln!("gregor: giving up {offsets} of {}, except for what a running replica has intact", partition.tp);
        eprintln!("gregor: if these offsets end the log after a crash, unflushed records behind them are lost too");
        eprintln!("gregor: a transaction whose marker is among them hangs, or ends as its producer's next one does");
    }
}

fn row(partition: &PartitionDamage, broker: BrokerId, report: &DamageReport, format: OutputFormat) -> Vec<Value> {
    let offsets = match format {
        OutputFormat::Json => json_offsets(&report.offsets),
        OutputFormat::Table => (!report.offsets.is_empty()).then(|| damage::format_offsets(&report.offsets)).into(),
    };
    vec![
        Value::from(&*partition.tp.topic),
        partition.tp.partition.0.into(),
        broker.0.into(),
        if partition.leader == Some(broker) { "leader" } else { "follower" }.into(),
        offsets,
        output::flag(format, !report.is_read_only, ["yes", "no"]),
        format!("{:?}", report.status).into(),
        partition.advice(broker, report.status).into(),
    ]
}

fn json_offsets(ranges: &[Range<Offset>]) -> Value {
    ranges.iter().map(|range| json!({ "first": range.start.0, "last": range.end.plus(-1).0 })).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use RepairStatus::{NoIntactCopy, Rebuilding};
    use client::PartitionName;

    /// Returns a partition that broker 1 leads. Each report is a broker, its damaged offset and its status.
    fn partition(reports: &[(i32, i64, RepairStatus)], absent: &[i32]) -> PartitionDamage {
        let report = |&(id, at, status): &(i32, i64, RepairStatus)| {
            let damaged = Offset(at)..Offset(at + 1);
            (BrokerId(id), DamageReport { offsets: vec![damaged], is_read_only: false, status })
        };
        PartitionDamage {
            tp: PartitionName::new("orders", PartitionIndex(0)),
            leader: Some(BrokerId(1)),
            reports: reports.iter().map(report).collect(),
            absent: absent.iter().copied().map(BrokerId).collect(),
        }
    }

    #[test]
    fn consent_covers_only_announced_offsets_and_absent_replicas() {
        let stuck = partition(&[(1, 7, NoIntactCopy)], &[3]);
        let mut consent = LossConsent::new(&stuck);
        for state in [
            partition(&[(1, 7, Rebuilding)], &[3]),
            partition(&[(2, 7, NoIntactCopy)], &[3]),
            partition(&[(1, 7, NoIntactCopy)], &[2, 3]),
            partition(&[], &[1, 3]),
        ] {
            assert!(matches!(consent.next_step(&state), Ok(RepairStep::Wait(_))), "{state:?}");
        }
        for _ in 0..2 {
            assert_eq!(consent.next_step(&stuck).unwrap(), RepairStep::Accept(BrokerId(1)));
        }
        assert!(consent.next_step(&partition(&[(1, 8, NoIntactCopy)], &[3])).is_err());
        assert_eq!(consent.next_step(&partition(&[], &[3])).unwrap(), RepairStep::Done);
    }
}

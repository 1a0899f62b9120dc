//! Damaged logs: what the brokers report of them in DescribeLogDirs, and what an operator can do (`docs/failures.md`).
//!
//! A broker reports only the damage that it has met, and a broker of Apache Kafka reports none.

use super::{ClusterHealth, ProbePlan, SurveyScope};
use crate::shell;
use crate::text::brokers_named;
use client::{BrokerId, ClientError, PartitionIndex, PartitionName, admin::PartitionDescription};
use collections::{SortedMap, SortedSet};
use futures_util::future::join_all;
use protocol::{
    ids::Offset,
    internal::{
        DamageReport, NodeCondition, RemoteTierReport, RepairStatus, request_machines, with_accepted_data_loss,
    },
    messages::{
        AlterReplicaLogDirsRequest, DescribeLogDirsRequest, DescribeLogDirsResponse,
        alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic},
        describe_log_dirs_request::DescribableLogDirTopic,
        topic_name,
    },
    wording::{comma_list, plural},
};
use std::ops::Range;

/// The maximum number of ranges that a message names.
const RANGES_MAX: usize = 8;

/// What the brokers have reported of their logs.
#[derive(Default)]
pub struct DamageSurvey {
    /// Each replica that its broker has described, with its damage.
    pub(super) logs: SortedMap<PartitionName, SortedMap<BrokerId, Option<DamageReport>>>,
    /// What the leaders of the tiered partitions have reported.
    pub(super) tiers: SortedMap<PartitionName, RemoteTierReport>,
    /// The conditions of the brokers that have responded.
    pub(super) conditions: Vec<NodeCondition>,
    /// The brokers at which the request has failed.
    pub failures: SortedMap<BrokerId, ClientError>,
}

impl DamageSurvey {
    /// Adds the response of one broker.
    pub fn add(&mut self, broker: BrokerId, response: &DescribeLogDirsResponse) {
        self.failures.extend(ClientError::from_code(response.error_code, None).map(|error| (broker, error)));
        self.conditions.extend(NodeCondition::of(response, &format!("broker {broker}")));
        for topic in response.results.iter().flat_map(|directory| &directory.topics) {
            for log in topic.partitions.iter().filter(|log| !log.is_future_key) {
                let tp = PartitionName::new(topic.name.as_str(), PartitionIndex(log.partition_index));
                if let Some(report) = RemoteTierReport::of(log) {
                    self.tiers.insert(tp.clone(), report);
                }
                self.logs.entry(tp).or_default().insert(broker, DamageReport::of(log));
            }
        }
    }

    fn of(&self, topic: &str, partition: &PartitionDescription) -> PartitionDamage {
        let tp = PartitionName::new(topic, partition.partition);
        let logs = self.logs.get(&tp);
        let replicas = partition.replicas.iter().copied();
        PartitionDamage {
            leader: partition.leader,
            reports: replicas.clone().filter_map(|id| Some((id, logs?.get(&id)?.clone()?))).collect(),
            absent: replicas.filter(|id| logs.is_none_or(|logs| !logs.contains_key(id))).collect(),
            tp,
        }
    }
}

/// The known damage of one partition, which may be none.
#[derive(Clone, Debug)]
pub struct PartitionDamage {
    /// The partition.
    pub tp: PartitionName,
    /// Its leader, which alone can give records up.
    pub leader: Option<BrokerId>,
    /// The replicas that need a repair.
    pub reports: SortedMap<BrokerId, DamageReport>,
    /// The replicas of which nothing is known: the broker is down, or the log is offline.
    pub absent: SortedSet<BrokerId>,
}

impl PartitionDamage {
    /// Returns the leader and its report, if it needs a repair.
    pub fn of_leader(&self) -> Option<(BrokerId, &DamageReport)> {
        Some((self.leader?, self.reports.get(&self.leader?)?))
    }

    /// Returns whether the damage makes requests fail.
    pub fn affects_clients(&self) -> bool {
        self.of_leader().is_some_and(|(_, report)| report.is_read_only || !report.offsets.is_empty())
    }

    /// Returns one line with the damage and what to do, for the leader or else a follower whose repair is held up.
    pub fn summary(&self) -> Option<String> {
        let (broker, report) = self
            .reports
            .iter()
            .min_by_key(|(id, report)| (self.leader != Some(**id), report.status == RepairStatus::Rebuilding))?;
        let state = match report.offsets.as_slice() {
            [] => "needs a repair".to_owned(),
            offsets => format!("is damaged at {}", offsets_named(offsets)),
        };
        let rejects = report.is_read_only && self.leader == Some(*broker);
        let effect = if rejects { ", and rejects producers and read_committed consumers" } else { "" };
        Some(format!("{} on broker {broker} {state}{effect}: {}", self.tp, self.advice(*broker, report.status)))
    }

    /// Says what the repair of one replica needs.
    pub fn advice(&self, broker: BrokerId, status: RepairStatus) -> String {
        let PartitionName { topic, partition } = &self.tp;
        let last_resort = match (status, self.leader) {
            (RepairStatus::Rebuilding, _) => return "the broker is rebuilding the log".to_owned(),
            (RepairStatus::NoSpace, _) => {
                return "free space for a second copy of the log, or move it to another log directory".to_owned();
            }
            (RepairStatus::NoIntactCopy, None) => "give the partition a leader".to_owned(),
            (RepairStatus::NoIntactCopy, Some(leader)) if leader == broker => {
                let options = ["--partition", &partition.to_string(), "--accept-data-loss"];
                format!("give the records up with `{}`", shell::command("topic repair", topic, &options, &[]))
            }
            (RepairStatus::NoIntactCopy, Some(leader)) => {
                return format!("it waits for a copy from its leader, broker {leader}");
            }
        };
        match self.absent.is_empty() {
            true => format!("no replica has an intact copy; {last_resort}"),
            false => format!(
                "no running replica has an intact copy; bring back {}, or {last_resort}",
                brokers_named(&self.absent)
            ),
        }
    }
}

/// Formats ranges with their first and last offsets, such as `7,20-29`.
pub fn format_offsets(ranges: &[Range<Offset>]) -> String {
    let format = |range: &Range<Offset>| match range.end.plus(-1) {
        last if last == range.start => last.to_string(),
        last => format!("{}-{last}", range.start),
    };
    let shown = comma_list(&ranges.iter().take(RANGES_MAX).map(format).collect::<Vec<_>>());
    match count_offsets(ranges.get(RANGES_MAX..).unwrap_or_default()) {
        0 => shown,
        rest => format!("{shown} and {rest} more"),
    }
}

/// Returns `offset 7` or `offsets 7,20-29`.
pub fn offsets_named(ranges: &[Range<Offset>]) -> String {
    format!("{} {}", plural(count_offsets(ranges), "offset", "offsets"), format_offsets(ranges))
}

fn count_offsets(ranges: &[Range<Offset>]) -> u64 {
    ranges.iter().map(|range| range.end.0.abs_diff(range.start.0)).sum()
}

/// Lets the leader at `address` give up the damaged records that no running replica has, until its repair ends or it
/// restarts.
///
/// # Errors
/// The broker does not respond or is not the leader, or the user may not alter the cluster.
pub async fn accept_data_loss(plan: &ProbePlan, address: &str, tp: &PartitionName) -> Result<(), ClientError> {
    let topic = AlterReplicaLogDirTopic::default().with_name(topic_name(&tp.topic));
    let directory = AlterReplicaLogDir::default().with_topics(vec![topic.with_partitions(vec![tp.partition.0])]);
    let request = with_accepted_data_loss(AlterReplicaLogDirsRequest::default().with_dirs(vec![directory]));
    let response = plan.call(address, &request).await?;
    let mut results = response.results.iter().flat_map(|topic| &topic.partitions);
    results.find_map(|result| ClientError::from_code(result.error_code, None)).map_or(Ok(()), Err)
}

impl ClusterHealth {
    /// Returns the damage of each partition in the scope, also of those that have none.
    pub fn damage_by_partition(&self) -> impl Iterator<Item = PartitionDamage> {
        self.topics.iter().flat_map(|(name, topic)| topic.partitions.iter().map(|it| self.damage.of(name, it)))
    }

    /// Asks all brokers that have responded for the logs of the described topics.
    pub(super) async fn survey_damage(&mut self, plan: &ProbePlan, scope: &SurveyScope) {
        if self.topics.is_empty() && *scope != SurveyScope::Everything {
            return;
        }
        let topics = self.topics.iter().map(|(name, topic)| {
            let indexes = topic.partitions.iter().map(|partition| partition.partition.0).collect();
            DescribableLogDirTopic::default().with_topic(topic_name(name)).with_partitions(indexes)
        });
        let request = &match scope {
            SurveyScope::Everything => {
                request_machines(NodeCondition::request(DescribeLogDirsRequest::default().with_topics(None)))
            }
            SurveyScope::Nodes | SurveyScope::Topic { .. } => {
                DescribeLogDirsRequest::default().with_topics(Some(topics.collect()))
            }
        };
        let asked = self.brokers.iter().filter(|(_, probe)| probe.result.is_ok());
        let calls = asked.map(|(id, probe)| async move { (*id, plan.call(&probe.address, request).await) });
        for (id, response) in join_all(calls.collect::<Vec<_>>()).await {
            match response {
                Ok(response) => {
                    self.damage.add(id, &response);
                    self.machines.add(&response);
                }
                Err(error) => drop(self.damage.failures.insert(id, error)),
            }
        }
    }
}

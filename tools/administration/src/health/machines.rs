//! The machine of each broker, and the partitions that sync their records because their ISR is on one machine
//! (`docs/fault-model.md`). Brokers of Apache Kafka and of version 0.3.0 report neither.

use super::ProbePlan;
use client::{BrokerId, PartitionIndex, PartitionName};
use collections::SortedMap;
use futures_util::future::join_all;
use protocol::internal;
use protocol::messages::{
    DescribeLogDirsRequest, DescribeLogDirsResponse, describe_log_dirs_request::DescribableLogDirTopic, topic_name,
};

/// What the brokers have reported.
#[derive(Debug, Default)]
pub struct MachineSurvey {
    /// The machine of each broker that has not turned the syncs off.
    pub machines: SortedMap<BrokerId, String>,
    /// Whether a partition commits only synced records, as its leader says.
    pub syncs: SortedMap<PartitionName, bool>,
}

impl MachineSurvey {
    /// Asks the leader at each address about its partitions. One that is slow, or that denies `DESCRIBE` on the
    /// cluster, adds nothing.
    pub async fn of_leaders(plan: &ProbePlan, leaders: &SortedMap<String, Vec<PartitionName>>) -> Self {
        let ask = async |(address, partitions): (&String, &Vec<PartitionName>)| {
            let topics = partitions.chunk_by(|one, next| one.topic == next.topic).map(|of_topic| {
                let indexes = of_topic.iter().map(|tp| tp.partition.0).collect();
                DescribableLogDirTopic::default().with_topic(topic_name(&of_topic[0].topic)).with_partitions(indexes)
            });
            let request = DescribeLogDirsRequest::default().with_topics(Some(topics.collect()));
            plan.call(address, &internal::request_machines(request)).await
        };

        let mut survey = Self::default();
        for response in join_all(leaders.iter().map(ask)).await.iter().flatten() {
            survey.add(response);
        }
        survey
    }

    /// Adds one broker's response to a request that has asked for the machines.
    pub(super) fn add(&mut self, response: &DescribeLogDirsResponse) {
        self.machines.extend(internal::machines(response));
        for topic in response.results.iter().flat_map(|directory| &directory.topics) {
            for log in &topic.partitions {
                if let Some(syncs) = internal::syncs(log) {
                    self.syncs
                        .insert(PartitionName::new(topic.name.as_str(), PartitionIndex(log.partition_index)), syncs);
                }
            }
        }
    }

    /// Returns the partitions that are known to sync.
    pub fn syncing(&self) -> Vec<&PartitionName> {
        self.syncs.iter().filter_map(|(tp, syncs)| syncs.then_some(tp)).collect()
    }
}

//! What the leaders of tiered topics report about the object store.

use super::Session;
use administration::health::tiering::TierReports;
use client::{BrokerId, PartitionName, admin::TopicDescription};
use collections::SortedMap;
use futures_util::future::join_all;
use runtime::time;
use std::time::Duration;

/// The time that each request may add to a command.
const TIMEOUT: Duration = Duration::from_secs(2);

impl Session {
    /// Asks the leaders about their tiered partitions. One that is slow, or that denies `DESCRIBE` on the cluster, adds none.
    pub async fn survey_tiers(&self, topics: &SortedMap<String, TopicDescription>) -> TierReports {
        let mut by_leader: SortedMap<BrokerId, Vec<PartitionName>> = SortedMap::new();
        for (name, topic) in topics {
            for partition in &topic.partitions {
                if let Some(leader) = partition.leader.filter(|leader| !self.has_fault(*leader)) {
                    by_leader.entry(leader).or_default().push(PartitionName::new(name, partition.partition));
                }
            }
        }

        let mut calls = Vec::new();
        for (leader, partitions) in &by_leader {
            calls.push(time::timeout(TIMEOUT, self.admin.remote_tiers(*leader, partitions)));
        }
        join_all(calls).await.into_iter().filter_map(|response| response.ok()?.ok()).flatten().collect()
    }

    /// Returns why a leader of the topic cannot use the object store, if one says so.
    pub async fn store_failure(&self, topic: &str) -> Option<String> {
        let names = [topic.to_owned()];
        let described = time::timeout(TIMEOUT, Box::pin(self.admin.describe_topics(&names))).await.ok()?.ok()?;
        let (name, description) = described.into_iter().next()?;
        let topics = SortedMap::from([(name, description.ok()?)]);

        let reports = self.survey_tiers(&topics).await;
        reports.into_iter().find_map(|(tp, report)| Some(format!("tiered storage of {tp}: {}", report.failure?)))
    }
}

//! Pure. What the ledger must know of a scenario in advance, because no event shows it.

use super::Ledger;
use broker::group_coordinator::{OFFSETS_TOPIC, partition_for};
use client::OffsetResetStrategy;
use protocol::ids::TopicPartition;
use scenario::{Scenario, WorkloadKind};

impl Ledger {
    /// Takes the properties and timeouts of a run from its scenario.
    pub fn configure(&mut self, scenario: &Scenario) {
        self.untagged_topics = Some(scenario.untagged_topics());
        self.server_properties = scenario.cluster.property_names();
        self.access.allows_unprotected = scenario.cluster.allows_unprotected();
        self.failover_allowance = scenario.failover_allowance().as_nanos() as u64;
        // A group also has no valid position before its first commit.
        let may_reset = scenario.may_invalidate_positions();
        for workload in scenario.workloads.iter().filter(|workload| workload.kind == WorkloadKind::Group) {
            let reset = workload.options(scenario.cluster.defaults).consumer().auto_offset_reset;
            if reset != Some(OffsetResetStrategy::Earliest)
                && (may_reset || workload.churn || workload.pattern.is_some())
            {
                self.allow_skipping(workload.group());
            }
        }
    }

    /// Returns the partition of `__consumer_offsets` that stores a group, if that topic exists.
    pub fn offsets_partition(&self, group: &str) -> Option<TopicPartition> {
        let topic = self.image.topic_by_name(OFFSETS_TOPIC)?;
        Some(TopicPartition { topic_id: topic.id, partition: partition_for(group, topic.partition_count()) })
    }
}

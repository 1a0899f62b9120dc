//! Pure. Which nodes share a machine, and what a power loss of that machine would leave of a partition.
//!
//! The answers come from the nodes' properties, and not from their registrations, by which the brokers go.

use crate::ledger::Ledger;
use metadata::config::broker_keys::{GREGOR_MACHINE_ID, GREGOR_SINGLE_MACHINE_SYNC_ENABLE};
use metadata::image::PartitionImage;
use protocol::ids::{BrokerId, TopicPartition};

/// Compares the machines of a partition's replicas with what those have synced.
#[derive(Clone, Copy)]
pub struct MachineView<'a> {
    pub(super) ledger: &'a Ledger,
}

impl MachineView<'_> {
    fn machine_of(self, node: BrokerId) -> Option<String> {
        self.ledger.setup.node_properties.get(&node)?.value(GREGOR_MACHINE_ID).filter(|id| !id.is_empty())
    }

    /// Returns the other nodes that lose power together with this one.
    pub fn neighbours_of(self, node: BrokerId) -> Vec<BrokerId> {
        let Some(machine) = self.machine_of(node) else { return Vec::new() };
        let others = self.ledger.setup.node_properties.keys().copied().filter(|other| *other != node);
        others.filter(|other| self.machine_of(*other).as_ref() == Some(&machine)).collect()
    }

    /// Returns the node's `gregor.single.machine.sync.enable`.
    pub fn syncs(self, node: BrokerId) -> bool {
        let properties = self.ledger.setup.node_properties.get(&node);
        properties.is_some_and(|properties| properties.value(GREGOR_SINGLE_MACHINE_SYNC_ENABLE))
    }

    /// Returns whether a record that only these brokers have is committed only once all of them have synced it.
    pub fn must_sync<'b>(self, brokers: impl IntoIterator<Item = &'b BrokerId>) -> bool {
        let mut brokers = brokers.into_iter().copied();
        let Some(first) = brokers.next().filter(|first| self.syncs(*first)) else { return false };
        let machine = self.machine_of(first);
        brokers.all(|other| machine.is_some() && self.machine_of(other) == machine && self.syncs(other))
    }

    /// Returns whether a leader may require syncs because of a reassignment, by its own metadata or the latest.
    pub fn may_sync_for_move(self, leader: BrokerId, tp: TopicPartition) -> bool {
        let images = [&self.ledger.metadata.image, self.ledger.metadata.published_by(leader)];
        images.iter().filter_map(|image| image.partition(tp)).any(PartitionImage::is_reassigning) && self.syncs(leader)
    }

    /// Returns whether the ISR lies on one machine, and each member has synced all that is committed, or that an earlier
    /// leader may still commit. A power loss then takes no committed record.
    pub fn is_synced(self, tp: TopicPartition) -> bool {
        let ledger = self.ledger;
        let Some(state) = ledger.metadata.image.partition(tp) else { return false };
        let Some(leader) = state.leader.and_then(|leader| ledger.nodes.replica(leader, tp)) else { return false };
        if !self.must_sync(&state.isr) || !self.must_sync(&leader.isr) || !ledger.replication().has_leader_started(tp) {
            return false;
        }

        let committed_to = ledger.committed.true_high_watermark(tp).max(leader.epoch_start_offset);
        let has_synced = |member: &BrokerId| {
            ledger.nodes.replica(*member, tp).is_some_and(|replica| replica.durable_to() >= committed_to)
        };
        state.isr.iter().all(has_synced)
    }
}

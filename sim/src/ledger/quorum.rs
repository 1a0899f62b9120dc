//! Pure. The metadata quorum in the ledger: each node's metadata offset, the voters that are catching up, and the
//! images that a restore rolled back.

use super::Ledger;
use crate::event::{
    ClusterEvent,
    observed::{AnyEvent, ObservedEvent},
};
use broker::event::ReplicaEvent;
use controller::event::ControllerEvent;
use metadata::record::Record;
use protocol::ids::{BrokerId, MetadataOffset};

impl Ledger {
    pub(super) fn track_metadata_offset(&mut self, observed: &ObservedEvent<'_>) {
        let (is_controller, next) = match observed.event {
            AnyEvent::Controller(ControllerEvent::Applied { offset, .. }) => (true, MetadataOffset(offset.0 + 1)),
            AnyEvent::Controller(ControllerEvent::SnapshotInstalled { next, .. }) => (true, *next),
            AnyEvent::Replica(ReplicaEvent::MetadataApplied { offset, .. }) => (false, MetadataOffset(offset.0 + 1)),
            AnyEvent::Replica(ReplicaEvent::MetadataSnapshot { next, .. }) => (false, *next),
            AnyEvent::Simulator(ClusterEvent::Started { broker }) => {
                self.metadata.retain(|(id, _), _| id.0 != *broker);
                return;
            }
            _ => return,
        };
        self.metadata.insert((observed.broker, is_controller), next);
    }

    /// Returns whether a node has applied all committed metadata in each of its roles.
    pub fn has_all_metadata(&self, node: BrokerId) -> bool {
        let roles = self.metadata.range((node, false)..=(node, true));
        roles.clone().next().is_some() && roles.into_iter().all(|(_, next)| *next >= self.image.offset())
    }

    pub(super) fn controller_event(&mut self, node: BrokerId, event: &ControllerEvent) {
        match event {
            ControllerEvent::Applied { offset, record } => self.record(*offset, record),
            ControllerEvent::Voting => drop(self.catching_up.remove(&node)),
            _ => {}
        }
    }

    pub(super) fn broker_applied(&mut self, broker: BrokerId, offset: MetadataOffset, record: &Record) {
        // After a restore, this may be a rolled-back record that was still in flight.
        if !self.is_quorum_restored() {
            self.record(offset, record);
        }
        self.nodes.entry(broker).or_default().applied = offset.next();
    }

    pub(super) fn quorum_restored(&mut self, offset: MetadataOffset) {
        self.image = self.images.get(&offset).expect("a backup is newer than the oldest retained image").clone();
        self.lost_images.get_or_insert_default().extend(self.images.split_off(&offset.next()).into_values());
    }

    /// Returns whether all controllers were restored from a backup in this run.
    pub fn is_quorum_restored(&self) -> bool {
        self.lost_images.is_some()
    }

    /// Returns whether this image existed before a restore rolled it back.
    pub fn is_lost_image(&self, next: MetadataOffset, digest: u64) -> bool {
        self.lost_images.iter().flatten().any(|image| image.offset() == next && image.digest() == digest)
    }
}

//! Pure. How much of the metadata each node has, which controllers vote, and what a restore has undone.

use super::Ledger;
use crate::event::ClusterEvent;
use crate::observed::{AnyEvent, ObservedEvent};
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

    /// Whether a node has heard of all metadata that is committed, in each of its roles.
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
        // After a restore it may be a lost record that was on its way.
        if !self.is_quorum_restored() {
            self.record(offset, record);
        }
        self.nodes.entry(broker).or_default().applied = offset.next();
    }

    pub(super) fn quorum_restored(&mut self, offset: MetadataOffset) {
        self.image = self.images.get(&offset).expect("a backup is younger than the oldest image that is kept").clone();
        self.lost_images.get_or_insert_default().extend(self.images.split_off(&offset.next()).into_values());
    }

    /// Whether all controllers were restored from a backup in this run.
    pub fn is_quorum_restored(&self) -> bool {
        self.lost_images.is_some()
    }

    /// Whether the metadata had this image before a restore undid it.
    pub fn is_lost_image(&self, next: MetadataOffset, digest: u64) -> bool {
        self.lost_images.iter().flatten().any(|image| image.offset() == next && image.digest() == digest)
    }
}

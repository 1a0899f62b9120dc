//! Pure. The metadata quorum in the ledger: each node's metadata offset, the voters that are catching up, and the
//! images that a restore rolled back.

use super::Ledger;
use crate::{
    event::{
        ClusterEvent,
        observed::{AnyEvent, ObservedEvent},
    },
    time::SimTime,
};
use broker_events::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use metadata::event::ControllerEvent;
use metadata::{image::Image, record::Record};
use protocol::ids::{BrokerId, MetadataOffset, TopicId};
use std::time::Duration;

/// How long the removal of a voter may still take effect once nothing is disturbed. The operator may be
/// in a round of three requests, each with a timeout of 3 s.
const REMOVAL_MAX: Duration = Duration::from_secs(10);

/// What the restores of the quorum have undone.
#[derive(Clone, Debug, Default)]
pub(super) struct Rollback {
    /// The images that were newer than a backup.
    images: Vec<Image>,
    /// The names of the topics that were created, deleted or expanded after a backup.
    topics: SortedSet<String>,
    /// The next offset of the last backup.
    offset: Option<MetadataOffset>,
    /// Since when each broker has published only images that came after the last restore.
    known_since: SortedMap<BrokerId, SimTime>,
}

impl Ledger {
    pub(super) fn track_metadata_offset(&mut self, observed: &ObservedEvent<'_>) {
        let (is_controller, next) = match observed.event {
            AnyEvent::Controller(ControllerEvent::Applied { offset, .. }) => (true, MetadataOffset(offset.0 + 1)),
            AnyEvent::Controller(ControllerEvent::SnapshotInstalled { next, .. }) => (true, *next),
            AnyEvent::Replica(ReplicaEvent::MetadataApplied { offset, .. }) => (false, MetadataOffset(offset.0 + 1)),
            AnyEvent::Replica(ReplicaEvent::MetadataSnapshot { next, .. }) => (false, *next),
            AnyEvent::Replica(ReplicaEvent::MetadataImage { next, digest }) => {
                return self.image_published(observed.broker, *next, *digest);
            }
            AnyEvent::Simulator(ClusterEvent::Started { broker }) => {
                self.metadata.retain(|(id, _), _| id.0 != *broker);
                return;
            }
            _ => return,
        };
        self.metadata.insert((observed.broker, is_controller), next);
    }

    fn image_published(&mut self, broker: BrokerId, next: MetadataOffset, digest: u64) {
        let is_lost = self.is_lost_image(next, digest);
        let Some(rollback) = &mut self.rollback else { return };
        if is_lost || Some(next) <= rollback.offset {
            rollback.known_since.remove(&broker);
        } else {
            rollback.known_since.entry(broker).or_insert(self.now);
        }
    }

    /// Returns whether a node has applied all committed metadata in each of its roles, and is not ahead of a restored
    /// quorum.
    pub fn has_all_metadata(&self, node: BrokerId) -> bool {
        let roles = self.metadata.range((node, false)..=(node, true));
        roles.clone().next().is_some() && roles.into_iter().all(|(_, next)| *next == self.image.offset())
    }

    /// Returns the voters whose removal was requested, and may still take effect.
    pub fn leaving_voters(&self) -> &SortedSet<BrokerId> {
        &self.leaving_voters
    }

    pub(super) fn forget_abandoned_removals(&mut self) {
        if !self.leaving_voters.is_empty()
            && self.now.saturating_since(self.health.all_undisturbed_since()) > REMOVAL_MAX
        {
            self.leaving_voters.clear();
        }
    }

    pub(super) fn controller_event(&mut self, node: BrokerId, event: &ControllerEvent) {
        match event {
            ControllerEvent::Applied { offset, record } => self.record(*offset, record),
            // A controller that starts may not know yet that it was removed.
            ControllerEvent::Voting
                if self.committed_voters.as_ref().is_none_or(|(_, voters)| voters.contains(&node)) =>
            {
                self.catching_up.remove(&node);
            }
            ControllerEvent::VotersCommitted { index, voters } => {
                self.voters_committed(*index, voters.keys().copied().collect())
            }
            _ => {}
        }
    }

    fn voters_committed(&mut self, index: u64, voters: SortedSet<BrokerId>) {
        if let Some((known, before)) = &self.committed_voters {
            if index <= *known {
                return;
            }
            self.catching_up.extend(before.difference(&voters));
            self.catching_up.retain(|id| before.contains(id) || !voters.contains(id));
        }
        self.leaving_voters.retain(|id| voters.contains(id));
        self.committed_voters = Some((index, voters));
    }

    pub(super) fn broker_applied(&mut self, broker: BrokerId, offset: MetadataOffset, record: &Record) {
        // After a restore, this may be a rolled-back record that was still in flight.
        if !self.is_quorum_restored() {
            self.record(offset, record);
        }
        self.nodes.entry(broker).or_default().applied = offset.next();
    }

    pub(super) fn quorum_restored(&mut self, offset: MetadataOffset) {
        self.committed_voters = None;
        let backup = self.images.get(&offset).expect("a backup is newer than the oldest retained image").clone();
        let latest = std::mem::replace(&mut self.image, backup);
        let shape = |image: &Image, name: &str| image.topic_by_name(name).map(|it| (it.id, it.partition_count()));
        let changed = self.names.keys().filter(|name| shape(&latest, name) != shape(&self.image, name));
        let rollback = self.rollback.get_or_insert_default();
        rollback.topics.extend(changed.cloned());
        rollback.images.extend(self.images.split_off(&offset.next()).into_values());
        rollback.offset = Some(offset);
        rollback.known_since.clear();
    }

    /// Returns the time since which this broker, and each other one that runs, has had none of the metadata that a
    /// restore rolled back: the start if there was no restore, and [`SimTime::NEVER`] if one of them still may.
    pub(super) fn restore_known_since(&self, broker: BrokerId) -> SimTime {
        let Some(rollback) = &self.rollback else { return SimTime::START };
        let running =
            self.image.brokers().map(|(id, _)| id).filter(|id| self.nodes.get(id).is_some_and(|it| it.running));
        running
            .chain([broker])
            .map(|id| rollback.known_since.get(&id).copied().unwrap_or(SimTime::NEVER))
            .max()
            .unwrap_or(SimTime::START)
    }

    /// Returns whether a restore undid the creation, the deletion or an expansion of a topic of this one's name.
    pub fn is_topic_rolled_back(&self, id: TopicId) -> bool {
        self.rollback.as_ref().zip(self.incarnation_of(id)).is_some_and(|(it, (name, _))| it.topics.contains(name))
    }

    /// Returns whether all controllers were restored from a backup in this run.
    pub fn is_quorum_restored(&self) -> bool {
        self.rollback.is_some()
    }

    /// Returns whether this image existed before a restore rolled it back.
    pub fn is_lost_image(&self, next: MetadataOffset, digest: u64) -> bool {
        self.rollback.iter().flat_map(|it| &it.images).any(|image| image.offset() == next && image.digest() == digest)
    }
}

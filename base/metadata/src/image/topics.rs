//! Pure. Topics and their partitions: replica assignment, leader, ISR and ELR.

use super::changed_keys;
use crate::record::{LeaderRecoveryState, Record};
use imbl::{OrdMap, OrdSet};
use protocol::ids::{BrokerId, DirectoryId, LeaderEpoch, PartitionEpoch, PartitionIndex, TopicId};
use protocol::topic_name::unify_collision_chars;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The controller's state of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionImage {
    /// The replica assignment, with the preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The log directory of each replica; all zeroes until its broker reports the directory.
    pub directories: Vec<DirectoryId>,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
    /// The eligible leader replicas: outside the ISR, but known to have all committed records (KIP-966).
    pub elr: Vec<BrokerId>,
    /// The LastKnownELR: the replicas that would be in the ELR, but may have lost records in a crash (KIP-966). With
    /// `gregor.unclean.recovery.enable=false` it is, as in Kafka, the last leader of a partition that has none.
    pub last_known_elr: Vec<BrokerId>,
    /// The leader, if there is one.
    pub leader: Option<BrokerId>,
    /// Incremented on every leader change, including a change to no leader.
    pub leader_epoch: LeaderEpoch,
    /// Incremented on every change to this partition.
    pub partition_epoch: PartitionEpoch,
    /// Whether the leader was elected uncleanly and has not recovered.
    pub leader_recovery_state: LeaderRecoveryState,
    /// The replicas that an ongoing reassignment adds (KIP-455).
    pub adding_replicas: Vec<BrokerId>,
    /// The replicas that are removed when the reassignment completes.
    pub removing_replicas: Vec<BrokerId>,
    /// The leader epoch of the last unclean leader election, if any. A log that ends in an earlier epoch may have
    /// acknowledged records that no later leader has.
    pub unclean_epoch: Option<LeaderEpoch>,
}

impl PartitionImage {
    /// Returns the preferred leader: the first replica of the assignment.
    pub fn preferred_leader(&self) -> Option<BrokerId> {
        self.replicas.first().copied()
    }

    /// Returns whether a replica is in the ISR, the ELR or the LastKnownELR: no record was committed without it, though
    /// it may have lost some since.
    pub fn had_all_committed(&self, replica: BrokerId) -> bool {
        self.isr.contains(&replica) || self.elr.contains(&replica) || self.last_known_elr.contains(&replica)
    }

    /// Returns whether a reassignment is in progress (`PartitionReassignmentReplicas.isReassignmentInProgress`).
    pub fn is_reassigning(&self) -> bool {
        !self.adding_replicas.is_empty() || !self.removing_replicas.is_empty()
    }

    /// Returns the leader that a change of this partition elects uncleanly, if any: committed records may then be lost.
    /// A leader from outside the ISR and the ELR is not enough, because the record that completes a reassignment may
    /// elect the replica that it adds to the ISR (KIP-704).
    pub fn unclean_leader(&self, change: &Record) -> Option<BrokerId> {
        let Record::PartitionChange { leader: Some(Some(leader)), leader_recovery_state, .. } = change else {
            return None;
        };
        let state = leader_recovery_state.unwrap_or(self.leader_recovery_state);
        let is_complete = self.isr.contains(leader) || self.elr.contains(leader);
        (state == LeaderRecoveryState::Recovering && !is_complete).then_some(*leader)
    }

    /// Returns a replica's log directory, or all zeroes if it is unknown.
    pub fn directory_of(&self, replica: BrokerId) -> DirectoryId {
        let at = self.replicas.iter().position(|assigned| *assigned == replica);
        at.and_then(|at| self.directories.get(at)).copied().unwrap_or(DirectoryId::ZERO)
    }

    /// Returns the number of assigned replicas.
    pub fn replication_factor(&self) -> usize {
        self.replicas.len()
    }
}

/// The metadata of one topic and its partitions.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicImage {
    /// The id assigned at creation. A recreated topic gets a new one.
    pub id: TopicId,
    /// The name, which is unique among the existing topics.
    pub name: Arc<str>,
    pub(crate) partitions: OrdMap<PartitionIndex, Arc<PartitionImage>>,
}

impl TopicImage {
    /// Creates a topic without partitions.
    pub(crate) fn new(id: TopicId, name: &str) -> Self {
        Self { id, name: name.into(), partitions: OrdMap::new() }
    }

    /// Returns the partitions, ordered by index.
    pub fn partitions(&self) -> impl Iterator<Item = (PartitionIndex, &PartitionImage)> {
        self.partitions.iter().map(|(index, partition)| (*index, &**partition))
    }

    /// Looks up a partition by index.
    pub fn partition(&self, partition: PartitionIndex) -> Option<&PartitionImage> {
        self.partitions.get(&partition).map(|partition| &**partition)
    }

    /// Returns the number of partitions.
    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// Returns the partitions that were added, removed or changed since `old`.
    pub(crate) fn changed_since(&self, old: &Self) -> Vec<PartitionIndex> {
        changed_keys(&old.partitions, &self.partitions)
    }
}

/// The number of replicas in each log directory that has any.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ReplicaCounts(OrdMap<DirectoryId, usize>);

impl ReplicaCounts {
    pub(super) fn get(&self, directory: DirectoryId) -> usize {
        self.0.get(&directory).copied().unwrap_or(0)
    }

    /// Counts one more replica in each of these directories.
    pub(crate) fn add(&mut self, directories: &[DirectoryId]) {
        for directory in directories.iter().filter(|directory| directory.is_assigned()) {
            *self.0.entry(*directory).or_default() += 1;
        }
    }

    /// Counts one replica less in each of these directories.
    pub(crate) fn subtract(&mut self, directories: &[DirectoryId]) {
        for directory in directories.iter().filter(|directory| directory.is_assigned()) {
            let count = self.0.get_mut(directory).expect("the replica was counted");
            *count -= 1;
            if *count == 0 {
                self.0.remove(directory);
            }
        }
    }
}

/// All topics, indexed by id and by name. A snapshot has only the topics, and the rest is derived from them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicsImage {
    pub(super) by_id: OrdMap<TopicId, TopicImage>,
    pub(super) by_name: OrdMap<Arc<str>, TopicId>,
    /// Each name with a dot or an underscore, after its form in metric names.
    by_metric_name: OrdSet<(String, Arc<str>)>,
    pub(crate) replica_counts: ReplicaCounts,
}

impl TopicsImage {
    pub(crate) fn get_mut(&mut self, id: TopicId) -> Option<&mut TopicImage> {
        self.by_id.get_mut(&id)
    }

    pub(crate) fn insert(&mut self, topic: TopicImage) {
        for (_, state) in topic.partitions() {
            self.replica_counts.add(&state.directories);
        }
        if topic.name.contains(['.', '_']) {
            self.by_metric_name.insert((unify_collision_chars(&topic.name), topic.name.clone()));
        }
        self.by_name.insert(topic.name.clone(), topic.id);
        self.by_id.insert(topic.id, topic);
    }

    pub(crate) fn remove(&mut self, id: TopicId) -> Option<TopicImage> {
        let topic = self.by_id.remove(&id)?;
        self.by_name.remove(&topic.name);
        self.by_metric_name.remove(&(unify_collision_chars(&topic.name), topic.name.clone()));
        for (_, state) in topic.partitions() {
            self.replica_counts.subtract(&state.directories);
        }
        Some(topic)
    }

    pub(super) fn colliding(&self, name: &str) -> Option<&str> {
        let metric_name = unify_collision_chars(name);
        let start = (metric_name.clone(), Arc::<str>::from(""));
        let (found, other) = self.by_metric_name.get_next(&start)?;
        (*found == metric_name).then_some(&**other)
    }

    /// Returns the topics that were added, removed or changed since `old`.
    pub(crate) fn changed_since(&self, old: &Self) -> Vec<TopicId> {
        changed_keys(&old.by_id, &self.by_id)
    }
}

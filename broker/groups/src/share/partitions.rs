//! Pure. How the group coordinator initializes, resets and deletes a share group's state at the share coordinators.
//!
//! Every such change takes three steps:
//!
//! 1. An operation takes a new state epoch, and records the change as pending with that epoch.
//! 2. Once that is committed, `broker/src/group_coordinator/share_state.rs` calls the share coordinators until they
//!    confirm. After a failover, the next coordinator repeats the same calls.
//! 3. The group records the confirmation. Only then is a partition assigned.
//!
//! A share coordinator orders the changes by their epochs, so late and repeated calls do no harm. For that, state
//! epochs come from one counter of the shard. Kafka uses the group epoch, which does not rise between two resets, and
//! starts again when a deleted group is recreated.

use super::{ShareDraft, ShareGroupError, ShareGroupState};
use crate::consumer::{TopicSpec, Topics};
use crate::ids::TopicName;
use crate::record::{ShareRecord, ShareTopic, ShareTopicsValue, TopicPartitions};
use collections::{SortedMap, SortedSet};
use instrumentation::mutant;
use protocol::{
    error_code::ErrorCode,
    ids::{Offset, PartitionIndex, TopicId, TopicPartition},
    share::StateEpoch,
};

/// A call that the group coordinator owes to the coordinator of a share partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareStateChange {
    /// Replace any state with this start offset. Without one, the leader applies `share.auto.offset.reset`.
    Initialize(Option<Offset>),
    /// Delete the state.
    Delete,
}

/// The result of a [`ShareStateChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareStateOutcome {
    /// The share coordinator has committed the change.
    Done,
    /// The share coordinator has this higher state epoch.
    Fenced(StateEpoch),
    /// The call must be repeated.
    Failed,
}

fn indexes(count: usize) -> impl Iterator<Item = PartitionIndex> {
    (0..).map(PartitionIndex).take(count)
}

impl ShareTopicsValue {
    fn topic_mut(&mut self, id: TopicId, name: &TopicName) -> &mut ShareTopic {
        self.topics.entry(id).or_insert_with(|| ShareTopic { name: name.clone(), ..ShareTopic::default() })
    }

    /// Returns the state epochs of the pending changes, with repetitions.
    pub(crate) fn pending_epochs(&self) -> impl Iterator<Item = StateEpoch> {
        self.topics
            .values()
            .flat_map(|topic| topic.initializing.values().map(|(epoch, _)| *epoch).chain(topic.deleting))
    }

    /// Returns the pending changes of one state epoch.
    pub(crate) fn changes(&self, epoch: StateEpoch, topics: &dyn Topics) -> Vec<(TopicPartition, ShareStateChange)> {
        let mut changes = Vec::new();
        for (&topic_id, topic) in &self.topics {
            for (&partition, (_, start_offset)) in topic.initializing.iter().filter(|(_, (own, _))| *own == epoch) {
                changes.push((TopicPartition { topic_id, partition }, ShareStateChange::Initialize(*start_offset)));
            }
            if topic.deleting == Some(epoch) {
                for partition in indexes(topics.topic(&topic.name).map_or(0, |topic| topic.partitions)) {
                    changes.push((TopicPartition { topic_id, partition }, ShareStateChange::Delete));
                }
            }
        }
        changes
    }
}

impl ShareTopic {
    fn delete(&mut self, epoch: StateEpoch) {
        *self = Self { name: self.name.clone(), deleting: Some(epoch), ..Self::default() };
    }
}

impl ShareGroupState {
    /// Returns the partitions that may be assigned (`initializedShareGroupPartitions`).
    pub fn initialized(&self) -> TopicPartitions {
        let topics = self.topics.iter().flat_map(|value| &value.topics).filter(|(_, it)| !it.initialized.is_empty());
        topics.map(|(id, topic)| (*id, topic.initialized.clone())).collect()
    }
}

impl ShareDraft<'_> {
    /// Returns a copy of the group's topics for [`Self::store`], and the state epoch for new changes in it.
    fn edit(&self) -> (ShareTopicsValue, StateEpoch) {
        (self.state.topics.clone().unwrap_or_default(), self.next_state_epoch())
    }

    fn next_state_epoch(&self) -> StateEpoch {
        StateEpoch(self.last_state_epoch.0.saturating_add(1))
    }

    /// Adds the records for the edited topics, if they have changed.
    fn store(&mut self, mut value: ShareTopicsValue) {
        value.topics.retain(|_, topic| topic.has_partitions() || topic.deleting.is_some());
        if value.deletes_group && value.topics.is_empty() {
            self.remove_group();
        } else if value != *self.state.topics.as_ref().unwrap_or(&ShareTopicsValue::default()) {
            let epoch = self.next_state_epoch();
            if value.pending_epochs().any(|pending| pending == epoch) {
                self.add(ShareRecord::LastStateEpoch(epoch));
            }
            self.add(ShareRecord::Topics(Some(value)));
        }
    }

    fn require_empty(&self) -> Result<(), ErrorCode> {
        if self.state.members.is_empty() { Ok(()) } else { Err(ErrorCode::NonEmptyGroup) }
    }

    /// Initializes the partitions that the group has no state for (`maybeCreateInitializeShareGroupStateRequest`).
    #[mutant("added-share-partition-starts-at-end", topic.has_partitions().then_some(Offset::ZERO) => None)]
    pub(super) fn initialize_new_partitions(&mut self, subscribed: &SortedMap<TopicName, TopicSpec>) {
        let (mut value, epoch) = self.edit();
        // A member that joins during the group's deletion creates it again.
        value.deletes_group = false;
        for (name, spec) in subscribed {
            let topic = value.topic_mut(spec.id, name);
            // Producers may write to an added partition before the group notices it (KAFKA-20742).
            let start_offset = topic.has_partitions().then_some(Offset::ZERO);
            for partition in indexes(spec.partitions).filter(|partition| !topic.initialized.contains(partition)) {
                topic.initializing.entry(partition).or_insert((epoch, start_offset));
            }
        }
        self.store(value);
    }

    /// Replaces the state of these partitions with a start offset (`alterShareGroupOffsets`).
    pub fn reset(
        &mut self,
        offsets: &[(TopicPartition, Option<Offset>)],
        topics: &dyn Topics,
    ) -> Result<(), ShareGroupError> {
        self.require_empty()?;
        let (mut value, epoch) = self.edit();
        for (tp, start_offset) in offsets {
            value.deletes_group = false;
            let name = topics.name(tp.topic_id).ok_or(ErrorCode::UnknownTopicOrPartition)?;
            let topic = value.topic_mut(tp.topic_id, &name);
            topic.initialized.remove(&tp.partition);
            topic.initializing.insert(tp.partition, (epoch, *start_offset));
        }
        self.store(value);
        Ok(())
    }

    /// Deletes the state of these topics, and returns those that had any (`sharePartitionsEligibleForOffsetDeletion`).
    pub fn delete_topics(&mut self, mut ids: SortedSet<TopicId>) -> Result<SortedSet<TopicId>, ShareGroupError> {
        self.require_empty()?;
        let (mut value, epoch) = self.edit();
        ids.retain(|id| value.topics.get_mut(id).map(|topic| topic.delete(epoch)).is_some());
        self.store(value);
        Ok(ids)
    }

    /// Deletes the state of all topics, and after that the group (`shareGroupBuildPartitionDeleteRequest`).
    pub fn delete_group(&mut self) -> Result<(), ShareGroupError> {
        self.require_empty()?;
        let (mut value, epoch) = self.edit();
        value.topics.values_mut().for_each(|topic| topic.delete(epoch));
        self.store(ShareTopicsValue { deletes_group: true, ..value });
        Ok(())
    }

    /// Forgets deleted topics, whose state the share coordinators delete unasked (`maybeCleanupShareGroupState`).
    /// Also forgets lost partitions, so that they get a new state if they are added again.
    pub fn remove_deleted_topics(&mut self, topics: &dyn Topics) {
        let (mut value, _) = self.edit();
        value.topics.retain(|id, _| topics.name(*id).is_some());
        for (id, topic) in &mut value.topics {
            let Some(name) = topics.name(*id) else { continue };
            topic.initialized.retain(|partition| !topics.has_lost(&name, *partition));
            topic.initializing.retain(|partition, _| !topics.has_lost(&name, *partition));
        }
        self.store(value);
    }

    /// Records the outcomes of all changes of a state epoch, except for those that a later change has replaced.
    ///
    /// A change that is fenced and yet not replaced shows that `__consumer_offsets` has lost records. It starts again
    /// with a higher epoch.
    pub fn complete(&mut self, epoch: StateEpoch, outcomes: &[(TopicPartition, ShareStateOutcome)]) {
        let mut unfinished = SortedSet::new();
        for (tp, outcome) in outcomes {
            unfinished.extend((*outcome != ShareStateOutcome::Done).then_some(tp.topic_id));
            if let ShareStateOutcome::Fenced(stored) = outcome {
                self.last_state_epoch = self.last_state_epoch.max(*stored);
            }
        }
        let (mut value, next_epoch) = self.edit();
        for (tp, outcome) in outcomes {
            let Some(topic) = value.topics.get_mut(&tp.topic_id) else { continue };
            topic.deleting.take_if(|own| *own == epoch && !unfinished.contains(&tp.topic_id));
            let Some((own, _)) = topic.initializing.get_mut(&tp.partition).filter(|(own, _)| *own == epoch) else {
                continue;
            };
            match outcome {
                ShareStateOutcome::Done => {
                    topic.initializing.remove(&tp.partition);
                    topic.initialized.insert(tp.partition);
                }
                ShareStateOutcome::Fenced(_) => *own = next_epoch,
                ShareStateOutcome::Failed => {}
            }
        }
        self.store(value);
    }
}

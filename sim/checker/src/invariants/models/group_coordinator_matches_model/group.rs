//! Pure. One group, as the records in its coordinator's log describe it.

use super::consumer::ConsumerGroup;
use crate::ledger::LoggedStreamsGroup;
use collections::{SortedMap, SortedSet};
use groups::{
    ids::{MemberId, TopicName},
    record::{ClassicGroupValue, CommittedOffset, Record, ShareAssignmentValue, ShareRecord},
};
use metadata::{config::topic_keys, image::Image};
use protocol::{
    error_code::ErrorCode,
    ids::{Offset, PartitionIndex, ProducerId, TopicPartition},
    messages::StrBytes,
    transaction::TransactionResult,
};
use std::sync::Arc;

/// Who a request claims to come from.
#[derive(Clone, Copy)]
pub(super) struct Identity<'a> {
    pub member: &'a str,
    pub instance: Option<&'a str>,
    /// The generation or the member epoch.
    pub epoch: i32,
}

impl<'a> Identity<'a> {
    pub fn new(member: &'a StrBytes, instance: Option<&'a StrBytes>, epoch: i32) -> Self {
        Self { member: member.as_str(), instance: instance.map(StrBytes::as_str), epoch }
    }

    pub fn is_anonymous(self) -> bool {
        self.epoch < 0 && self.member.is_empty() && self.instance.is_none()
    }

    /// Checks the ids, given the member that has the instance id (`ClassicGroup.validateMember`, KIP-345).
    pub fn validate(self, is_member: bool, instance_owner: Option<&str>) -> ErrorCode {
        match (self.instance, instance_owner) {
            (Some(_), Some(owner)) if owner != self.member => ErrorCode::FencedInstanceId,
            (Some(_), None) => ErrorCode::UnknownMemberId,
            _ if is_member => ErrorCode::None,
            _ => ErrorCode::UnknownMemberId,
        }
    }

    /// Adds the sender to a violation.
    pub fn blame(self, what: &str) -> String {
        format!("{what}; the request is from {}, in epoch {}", member_name(self.member, self.instance), self.epoch)
    }
}

/// Names a member in a violation.
pub(super) fn member_name(id: &str, instance: Option<&str>) -> String {
    let instance = instance.map_or(String::new(), |instance| format!(" (instance id '{instance}')"));
    format!("member '{id}'{instance}")
}

/// The protocol that a group follows. A group that only has offsets, or does not exist, counts as an empty classic one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Classic,
    Consumer,
    Share,
    Streams,
}

/// An offset record that is in effect, or can still take effect.
#[derive(Clone)]
pub(super) struct OffsetRecord {
    pub value: CommittedOffset,
    /// The producer of its transaction, while that is open.
    pub pending_in: Option<ProducerId>,
}

#[derive(Clone, Default)]
pub(super) struct ShareGroup {
    has_epoch: bool,
    has_topics: bool,
    pub is_being_deleted: bool,
    pub members: SortedSet<MemberId>,
    pub assignments: SortedMap<MemberId, ShareAssignmentValue>,
}

#[derive(Clone, Default)]
pub(super) struct Group {
    /// The records of each partition in log order. Only the first can be in effect, because a record that takes effect
    /// replaces those before it (`OffsetMetadataManager.replayEndTransactionMarker`).
    pub offsets: SortedMap<(TopicName, PartitionIndex), Vec<OffsetRecord>>,
    /// Whether the group has had an offset. It may then exist without a record, until it expires.
    pub may_be_in_memory: bool,
    /// The end of the last batch with which this coordinator has changed the group.
    pub changed_until: Option<(TopicPartition, Offset)>,
    pub classic_record: Option<Arc<ClassicGroupValue>>,
    pub consumer: ConsumerGroup,
    pub share: ShareGroup,
    pub streams: LoggedStreamsGroup,
}

/// Applies a value or a tombstone.
fn put<K: Ord + Clone, V: Clone>(map: &mut SortedMap<K, V>, key: &K, value: Option<&V>) {
    match value {
        Some(value) => map.insert(key.clone(), value.clone()),
        None => map.remove(key),
    };
}

impl Group {
    pub fn protocol(&self) -> Protocol {
        if self.consumer.epoch.is_some() || !self.consumer.assignments.is_empty() {
            Protocol::Consumer
        } else if self.share.has_epoch || self.share.has_topics {
            Protocol::Share
        } else if self.streams.exists() {
            Protocol::Streams
        } else {
            Protocol::Classic
        }
    }

    pub fn has_records(&self) -> bool {
        self.protocol() != Protocol::Classic || !self.offsets.is_empty() || self.classic_record.is_some()
    }

    pub fn apply(&mut self, record: &Record, pending_in: Option<ProducerId>) {
        let consumer = &mut self.consumer;
        match record {
            Record::Offset { topic, partition, value: Some(value), .. } => {
                let records = self.offsets.entry((topic.clone(), *partition)).or_default();
                if pending_in.is_none() {
                    records.clear();
                }
                records.push(OffsetRecord { value: value.clone(), pending_in });
                self.may_be_in_memory = true;
            }
            Record::Offset { topic, partition, value: None, .. } => {
                self.offsets.remove(&(topic.clone(), *partition));
            }
            Record::ClassicGroup { value, .. } => {
                self.classic_record = value.clone().map(Arc::new);
                self.may_be_in_memory = false;
            }
            Record::ConsumerGroup { value, .. } => {
                consumer.epoch = value.as_ref().map(|value| value.epoch.0);
                consumer.metadata_hash = value.as_ref().map_or(0, |value| value.metadata_hash);
                self.classic_record = None;
                self.may_be_in_memory = false;
            }
            Record::TargetEpoch { value, .. } => {
                consumer.target_epoch = value.map_or(0, |(epoch, _)| epoch.0);
                consumer.assigned_at = value.map_or(0, |(_, assigned_at)| assigned_at.0);
            }
            Record::Member { member, value, .. } => put(&mut consumer.members, member, value.as_ref()),
            Record::TargetAssignment { member, value, .. } => put(&mut consumer.targets, member, value.as_ref()),
            Record::CurrentAssignment { member, value, .. } => put(&mut consumer.assignments, member, value.as_ref()),
            Record::RegularExpression { regex, value, .. } => put(&mut consumer.regexes, regex, value.as_ref()),
            Record::Share { record, .. } => self.share.apply(record),
            Record::Streams { record, .. } => {
                self.streams.apply(record);
                self.classic_record = None;
                self.may_be_in_memory = false;
            }
            Record::PartitionMetadata { .. } => {}
        }
    }

    pub fn has_pending_offset(&self, producer: ProducerId) -> bool {
        self.offsets.values().flatten().any(|record| record.pending_in == Some(producer))
    }

    pub fn end_transaction(&mut self, producer: ProducerId, result: TransactionResult) {
        for records in self.offsets.values_mut() {
            let last_own = records.iter().rposition(|record| record.pending_in == Some(producer));
            if let Some(last_own) = last_own.filter(|_| result.is_commit()) {
                records[last_own].pending_in = None;
                records.drain(..last_own);
            }
            records.retain(|record| record.pending_in != Some(producer));
        }
        self.offsets.retain(|_, records| !records.is_empty());
    }

    pub fn forget_deleted_topics(&mut self, image: &Image) {
        for ((name, partition), records) in &mut self.offsets {
            // A restore of the metadata can take a partition away.
            let is_tiered = || image.configs.of_topic(name, topic_keys::REMOTE_STORAGE_ENABLE) == Some(true);
            let exists = |id| image.topic(id).is_some_and(|topic| topic.partition(*partition).is_some() || is_tiered());
            records.retain(|record| record.value.topic_id.is_none_or(exists));
        }
        self.offsets.retain(|_, records| !records.is_empty());
    }

    /// Returns whether a record may follow from the deletion of a topic. Any request can append such a record.
    pub fn is_topic_cleanup(&self, record: &Record) -> bool {
        match record {
            Record::Offset { topic, partition, value: None, .. } => {
                !self.offsets.contains_key(&(topic.clone(), *partition))
            }
            Record::Share { record, .. } => {
                matches!(record, ShareRecord::Topics(_) | ShareRecord::Epoch(None) | ShareRecord::TargetEpoch(None))
            }
            _ => false,
        }
    }
}

impl ShareGroup {
    fn apply(&mut self, record: &ShareRecord) {
        match record {
            ShareRecord::Epoch(epoch) => self.has_epoch = epoch.is_some(),
            ShareRecord::Topics(topics) => {
                self.has_topics = topics.is_some();
                self.is_being_deleted = topics.as_ref().is_some_and(|topics| topics.deletes_group);
            }
            ShareRecord::Member(member, Some(_)) => _ = self.members.insert(member.clone()),
            ShareRecord::Member(member, None) => _ = self.members.remove(member),
            ShareRecord::CurrentAssignment(member, value) => put(&mut self.assignments, member, value.as_ref()),
            ShareRecord::TargetEpoch(_) | ShareRecord::TargetAssignment(..) | ShareRecord::LastStateEpoch(_) => {}
        }
    }
}

//! Where a group is to go on: what that comes to for each partition, and putting it there.
//!
//! What is asked for is brought into the log where it lies outside, and that is told (`GroupOffsetsResetter`).

use super::{ConsumerGroupService, ResetScope, TopicScope};
use client::{
    ClientError, OffsetAndMetadata, PartitionName, admin::GroupState, consumer::group::offset_commit::OffsetMap,
};
use protocol::{
    error_code::ErrorCode,
    ids::{Offset, PartitionIndex, WallMillis},
};
use std::collections::{BTreeMap, BTreeSet};

/// Where a group is to go on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResetTarget {
    /// At the first record that is left.
    Earliest,
    /// Behind the last record.
    Latest,
    /// At this offset of each partition.
    Offset(Offset),
    /// So many offsets further on, or back.
    Shift(i64),
    /// At the first record of this time or later.
    Time(WallMillis),
    /// Where it is: offsets that are old are kept for longer, and partitions without one get the end of their log.
    Current,
    /// At the offset that a plan names for each partition.
    Plan(BTreeMap<PartitionName, Offset>),
}

/// What a reset comes to for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionReset {
    /// Which partition.
    pub partition: PartitionName,
    /// What is committed.
    pub current: Option<Offset>,
    /// What is to be committed.
    pub new_offset: Offset,
    /// Why that is not what was asked for.
    pub adjustment: Option<OffsetAdjustment>,
}

/// Why an offset is another one than was asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetAdjustment {
    /// It lies beyond the end of the log.
    AboveEnd {
        /// What was asked for.
        requested: Offset,
    },
    /// It lies before the log's first record.
    BelowStart {
        /// What was asked for.
        requested: Offset,
    },
    /// No record is that late: behind the last one.
    NoRecordAfterTime,
    /// The group has committed nothing of it: behind the last record.
    NoCommittedOffset,
}

/// Why a group stays where it is.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResetError {
    /// Somebody is in the group, and commits where it is.
    #[error(
        "group {group} is {state}: stop its members first, or wait until their sessions end; offsets are changed only while a \
         group has none (gregor group describe {group} --members)"
    )]
    HasMembers {
        /// The group.
        group: String,
        /// What it is doing.
        state: GroupState,
    },
    /// There is no such topic.
    #[error("there is no topic {0}")]
    UnknownTopic(String),
    /// There are no such partitions.
    #[error("there is no partition {}", names(.0))]
    UnknownPartitions(Vec<PartitionName>),
    /// Nobody can say where these partitions begin and end.
    #[error("nobody leads {}: try again when somebody does", names(.0))]
    NoLeaders(Vec<PartitionName>),
    /// The group has committed nothing at all.
    #[error("group {0} has committed nothing: name topics with --topic")]
    NoCommittedOffsets(String),
    /// There is no offset to go on from.
    #[error("{0}: the group has committed nothing of it that could be shifted; name an offset with --to-offset")]
    NoOffsetToShift(PartitionName),
    /// The coordinator refuses.
    #[error("{partition}: {error}")]
    CommitRejected {
        /// About which partition.
        partition: PartitionName,
        /// Why.
        error: ClientError,
    },
    /// Somebody does not answer, or refuses.
    #[error(transparent)]
    Client(#[from] ClientError),
}

fn names(partitions: &[PartitionName]) -> String {
    partitions.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// The offset that is asked for, or the nearest one in the log.
fn clamp_to_log(requested: Offset, start: Offset, end: Offset) -> (Offset, Option<OffsetAdjustment>) {
    match requested {
        requested if requested > end => (end, Some(OffsetAdjustment::AboveEnd { requested })),
        requested if requested < start => (start, Some(OffsetAdjustment::BelowStart { requested })),
        requested => (requested, None),
    }
}

/// Reads a plan: `TOPIC,PARTITION,OFFSET` a line, or with the group before that, as Kafka's tool exports it. Lines of other
/// groups are left out.
///
/// # Errors
/// The line that is none, in words.
pub fn parse_plan(text: &str, group: &str) -> Result<BTreeMap<PartitionName, Offset>, String> {
    let unquoted = |field: &str| match field.trim().strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(inner) => inner.replace("\"\"", "\""),
        None => field.trim().to_owned(),
    };
    let mut plan = BTreeMap::new();
    for (number, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
        let invalid = || format!("line {}: '{line}' is not TOPIC,PARTITION,OFFSET", number + 1);
        // A topic has no comma in its name, a group may.
        let fields: Vec<&str> = line.rsplitn(4, ',').collect();
        let &[offset, partition, topic, ..] = fields.as_slice() else { return Err(invalid()) };
        let offset: i64 = unquoted(offset).parse().map_err(|_| invalid())?;
        let partition: i32 = unquoted(partition).parse().map_err(|_| invalid())?;
        if fields.get(3).is_none_or(|named| unquoted(named) == group) {
            plan.insert(PartitionName::new(&unquoted(topic), PartitionIndex(partition)), Offset(offset));
        }
    }
    Ok(plan)
}

impl ConsumerGroupService {
    /// Makes sure that nobody is in a group. A group that is not there is as one that is empty.
    ///
    /// # Errors
    /// [`ResetError::HasMembers`], and when the coordinator does not answer.
    pub async fn check_empty(&self, group: &str) -> Result<(), ResetError> {
        let mut described = self.admin.describe_groups(&BTreeSet::from([group.to_owned()])).await;
        match described.remove(group) {
            Some(Ok(described)) if !described.state.has_no_members() => {
                Err(ResetError::HasMembers { group: group.to_owned(), state: described.state })
            }
            Some(Err(error)) if error.code() != Some(ErrorCode::GroupIdNotFound) => Err(error.into()),
            Some(_) | None => Ok(()),
        }
    }

    /// What a reset comes to, a partition at a time, in order. Nothing is changed.
    ///
    /// # Errors
    /// [`ResetError`].
    pub async fn plan(
        &self,
        group: &str,
        scope: &ResetScope,
        target: &ResetTarget,
    ) -> Result<Vec<PartitionReset>, ResetError> {
        let mut committed = self.admin.list_group_offsets(&BTreeSet::from([group.to_owned()])).await;
        let committed = committed.remove(group).transpose()?.unwrap_or_default();
        let partitions = self.selected_partitions(group, scope, target, &committed).await?;
        let listed: Vec<PartitionName> = partitions.iter().cloned().collect();
        let starts = self.consumer.beginning_offsets(&listed, self.timeout).await?;
        let ends = self.consumer.end_offsets(&listed, self.timeout).await?;
        let by_time = match target {
            ResetTarget::Time(at) => {
                let timestamps = listed.iter().map(|partition| (partition.clone(), *at)).collect();
                self.consumer.offsets_for_times(timestamps, self.timeout).await?
            }
            _ => BTreeMap::new(),
        };
        let mut resets = Vec::new();
        for partition in listed {
            let (Some(start), Some(end)) = (starts.get(&partition), ends.get(&partition)) else {
                return Err(ResetError::NoLeaders(vec![partition]));
            };
            let current = committed.get(&partition).map(|committed| committed.offset);
            let (new_offset, adjustment) = match target {
                ResetTarget::Earliest => (*start, None),
                ResetTarget::Latest => (*end, None),
                ResetTarget::Offset(requested) => clamp_to_log(*requested, *start, *end),
                ResetTarget::Shift(by) => {
                    let from = current.ok_or_else(|| ResetError::NoOffsetToShift(partition.clone()))?;
                    clamp_to_log(Offset(from.0.saturating_add(*by)), *start, *end)
                }
                ResetTarget::Time(_) => match by_time.get(&partition).copied().flatten() {
                    Some(found) => (found.offset, None),
                    None => (*end, Some(OffsetAdjustment::NoRecordAfterTime)),
                },
                ResetTarget::Current => match current {
                    Some(current) => (current, None),
                    None => (*end, Some(OffsetAdjustment::NoCommittedOffset)),
                },
                ResetTarget::Plan(plan) => clamp_to_log(plan[&partition], *start, *end),
            };
            resets.push(PartitionReset { partition, current, new_offset, adjustment });
        }
        Ok(resets)
    }

    /// The partitions that are meant: each is there, and somebody leads it.
    async fn selected_partitions(
        &self,
        group: &str,
        scope: &ResetScope,
        target: &ResetTarget,
        committed: &OffsetMap,
    ) -> Result<BTreeSet<PartitionName>, ResetError> {
        let named: BTreeSet<PartitionName> = match (scope, target) {
            (ResetScope::Committed, _) => committed.keys().cloned().collect(),
            (_, ResetTarget::Plan(plan)) => plan.keys().cloned().collect(),
            (ResetScope::Topics(_) | ResetScope::Plan, _) => BTreeSet::new(),
        };
        if matches!(scope, ResetScope::Committed) && named.is_empty() {
            return Err(ResetError::NoCommittedOffsets(group.to_owned()));
        }
        let topics: &[TopicScope] = if let ResetScope::Topics(topics) = scope { topics } else { &[] };
        let named_topics = named.iter().map(|partition| &*partition.topic);
        let existing =
            self.partitions_of(named_topics.chain(topics.iter().map(|topic| &*topic.topic)).collect()).await?;
        let mut selected_partitions = named;
        for topic in topics {
            if !existing.keys().any(|partition| *partition.topic == *topic.topic) {
                return Err(ResetError::UnknownTopic(topic.topic.clone()));
            }
            selected_partitions.extend(topic.select(existing.keys()));
        }
        let matching = |predicate: &dyn Fn(&PartitionName) -> bool| -> Vec<PartitionName> {
            selected_partitions.iter().filter(|partition| predicate(partition)).cloned().collect()
        };
        let absent = matching(&|partition| !existing.contains_key(partition));
        if !absent.is_empty() {
            return Err(ResetError::UnknownPartitions(absent));
        }
        let leaderless = matching(&|partition| !existing[partition]);
        if !leaderless.is_empty() {
            return Err(ResetError::NoLeaders(leaderless));
        }
        Ok(selected_partitions)
    }

    /// Puts a group where a plan says.
    ///
    /// # Errors
    /// [`ResetError::HasMembers`] where somebody has joined meanwhile; the first refusal; and when the coordinator does not answer.
    pub async fn commit_plan(&self, group: &str, plan: &[PartitionReset]) -> Result<(), ResetError> {
        let committed =
            |new_offset: Offset| OffsetAndMetadata { offset: new_offset, leader_epoch: None, metadata: String::new() };
        let offsets: OffsetMap =
            plan.iter().map(|reset| (reset.partition.clone(), committed(reset.new_offset))).collect();
        for (partition, outcome) in self.admin.alter_group_offsets(group, &offsets).await? {
            let Err(error) = outcome else { continue };
            if error.code() == Some(ErrorCode::UnknownMemberId) {
                self.check_empty(group).await?;
            }
            return Err(ResetError::CommitRejected { partition, error });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reset_clamps_offset_when_outside_log_range() {
        let (start, end) = (Offset(5), Offset(9));
        assert_eq!(clamp_to_log(Offset(7), start, end), (Offset(7), None));
        assert_eq!(clamp_to_log(end, start, end), (end, None));
        assert_eq!(
            clamp_to_log(Offset(10), start, end),
            (end, Some(OffsetAdjustment::AboveEnd { requested: Offset(10) }))
        );
        assert_eq!(
            clamp_to_log(Offset(-3), start, end),
            (start, Some(OffsetAdjustment::BelowStart { requested: Offset(-3) }))
        );
    }

    #[test]
    fn plan_parses_with_and_without_group_column() {
        let plan = |text: &str| {
            parse_plan(text, "a,b")
                .map(|plan| plan.iter().map(|(partition, offset)| format!("{partition}@{offset}")).collect::<Vec<_>>())
        };
        assert_eq!(plan("orders,0,7\n\"orders\",1,9\n\n"), Ok(vec!["orders-0@7".into(), "orders-1@9".into()]));
        assert_eq!(plan("\"a,b\",orders,0,7\nother,orders,1,9"), Ok(vec!["orders-0@7".into()]));
        for invalid in ["orders", "orders,0", "orders,x,1", "orders,0,many"] {
            assert!(plan(invalid).is_err_and(|message| message.contains("line 1")), "{invalid}");
        }
    }
}

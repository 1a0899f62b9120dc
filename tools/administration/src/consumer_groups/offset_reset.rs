//! Offset reset: computes a group's new offset for each partition, and commits it.
//!
//! A requested offset outside the log is clamped to the log's range, and the adjustment is reported
//! (`GroupOffsetsResetter`). For a share group, the start offset takes the place of the committed one.

use super::{ConsumerGroupService, GroupKind, GroupOffsets, ResetScope, TopicScope};
use crate::{changes::ChangeFailure, shell, text::some_of};
use client::{
    ClientError, OffsetAndMetadata, PartitionName, admin::GroupState, consumer::group::offset_commit::OffsetMap,
};
use collections::{SortedMap, SortedSet};
use protocol::{
    error_code::ErrorCode,
    ids::{Offset, PartitionIndex, WallMillis},
};
use std::fmt;

/// The position to which a group's offsets are reset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResetTarget {
    /// The log start offset.
    Earliest,
    /// The log end offset.
    Latest,
    /// The same offset in every partition.
    Offset(Offset),
    /// The committed offset plus this number, which may be negative.
    Shift(i64),
    /// The first record with a timestamp at or after this time.
    Time(WallMillis),
    /// The committed offset, whose retention is extended by the new commit. Partitions without one get the log end
    /// offset.
    Current,
    /// An explicit offset for each partition.
    Plan(SortedMap<PartitionName, Offset>),
}

/// The planned reset of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionReset {
    /// The topic and partition.
    pub partition: PartitionName,
    /// The currently committed offset, if any.
    pub current: Option<Offset>,
    /// The offset to commit.
    pub new_offset: Offset,
    /// The reason why the new offset differs from the requested one, if it does.
    pub adjustment: Option<OffsetAdjustment>,
}

/// The reason why a new offset differs from the requested one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetAdjustment {
    /// The requested offset is above the log end offset.
    AboveEnd {
        /// The offset before it was lowered to the log end offset.
        requested: Offset,
    },
    /// The requested offset is below the log start offset.
    BelowStart {
        /// The offset before it was raised to the log start offset.
        requested: Offset,
    },
    /// No record has a timestamp at or after the requested time, so the log end offset is used.
    NoRecordAfterTime,
    /// The group has no committed offset for the partition, so the log end offset is used.
    NoCommittedOffset,
}

impl fmt::Display for OffsetAdjustment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AboveEnd { requested } => write!(f, "{requested} is above the log end offset"),
            Self::BelowStart { requested } => write!(f, "{requested} is below the log start offset"),
            Self::NoRecordAfterTime => f.write_str("no record at or after that time: using the log end offset"),
            Self::NoCommittedOffset => f.write_str("no committed offset: using the log end offset"),
        }
    }
}

/// The reason why an offset reset failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResetError {
    /// The group has active members, whose commits would overwrite the new offsets.
    #[error(
        "group {group} is {state}: offsets can be reset only while it has no active members; stop them, or wait \
         for their sessions to expire (see `{}`)",
        shell::command("group describe", .group, &["--members"], &[])
    )]
    HasMembers {
        /// The group whose offsets cannot be reset while it is active.
        group: String,
        /// The group's current state.
        state: GroupState,
    },
    /// The group has another kind than the command is for.
    #[error("group {0} is not a {1}")]
    WrongKind(String, GroupKind),
    /// The topic does not exist.
    #[error("topic {0} does not exist")]
    UnknownTopic(String),
    /// These partitions do not exist.
    #[error("unknown partitions: {}", names(.0))]
    UnknownPartitions(Vec<PartitionName>),
    /// These partitions have no leader, so their start and end offsets are unknown.
    #[error("no leader for {}: retry after a leader is elected", names(.0))]
    NoLeaders(Vec<PartitionName>),
    /// The group has no committed offsets from which to select the partitions.
    #[error("group {0} has no committed offsets: select topics with --topic")]
    NoCommittedOffsets(String),
    /// The partition has no committed offset to shift.
    #[error("{0}: the group has no committed offset to shift: specify an offset with --to-offset")]
    NoOffsetToShift(PartitionName),
    /// The commit of the new offsets has failed, for all partitions or for some.
    #[error("{failure}")]
    CommitFailed {
        /// What has become of the offsets.
        failure: ChangeFailure,
        /// The first error.
        error: ClientError,
    },
    /// A request to the cluster failed.
    #[error(transparent)]
    Client(#[from] ClientError),
}

fn names(partitions: &[PartitionName]) -> String {
    partitions.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Clamps the requested offset to the log's range, and returns the adjustment if there was one.
fn clamp_to_log(requested: Offset, start: Offset, end: Offset) -> (Offset, Option<OffsetAdjustment>) {
    match requested {
        requested if requested > end => (end, Some(OffsetAdjustment::AboveEnd { requested })),
        requested if requested < start => (start, Some(OffsetAdjustment::BelowStart { requested })),
        requested => (requested, None),
    }
}

/// Parses a reset plan in the CSV format that Kafka's tool exports: one `TOPIC,PARTITION,OFFSET` per line, optionally
/// preceded by the group. Lines of other groups are skipped. As a spreadsheet saves it, the plan may have a heading, empty
/// rows and columns, and semicolons or tabs for commas.
///
/// # Errors
/// Returns a message that quotes the first malformed line, or one that contradicts an earlier line.
pub fn parse_plan(text: &str, group: &str) -> Result<SortedMap<PartitionName, Offset>, String> {
    let is_number = |cell: &str| cell.parse::<i64>().is_ok();
    let rows = plan_rows(text);
    let has_row_without_group = rows.iter().any(|(.., cells)| cells.len() == 3);

    let mut plan = SortedMap::new();
    for (number, line, cells) in rows {
        let cure = match cells.len() {
            _ if cells.iter().any(|cell| is_number(cell)) => "",
            1 => ": remove the title",
            _ => ": put these columns in this order, and remove all others but the group's before them",
        };
        let invalid = || format!("line {number}: expected TOPIC,PARTITION,OFFSET but found '{line}'{cure}");
        let [named @ .., topic, partition, offset] = cells.as_slice() else { return Err(invalid()) };
        let names = [topic, partition, offset].map(|cell| cell.to_lowercase());
        if names[0].starts_with("topic") && names[1].starts_with("partition") && names[2].contains("offset") {
            continue;
        }
        if topic.is_empty() || !topic.chars().all(|symbol| symbol.is_ascii_alphanumeric() || "._-".contains(symbol)) {
            return Err(invalid());
        }
        let target = Offset(offset.parse().map_err(|_| invalid())?);
        let tp = PartitionName::new(topic, PartitionIndex(partition.parse().map_err(|_| invalid())?));

        if named.first().is_some_and(String::is_empty) && !group.is_empty() {
            return Err(format!("line {number}: '{line}' has no group: write it in each row"));
        } else if named.iter().all(|cell| names_group(cell, group)) {
            if plan.insert(tp, target).is_some_and(|earlier| earlier != target) {
                return Err(format!("line {number}: an earlier line has another offset for '{line}': remove one"));
            }
        } else if is_number(topic) && (has_row_without_group || offset.len() == 3) {
            // The offset 1,234 shifts the columns, so that the row seems to be of another group.
            return Err(format!("{}: write the offset without commas", invalid()));
        }
    }
    Ok(plan)
}

/// Returns the groups whose rows [`parse_plan`] skips. One may be a misspelling of `group`.
pub fn other_groups_in_plan(text: &str, group: &str) -> SortedSet<String> {
    let other = |(.., cells): (usize, &str, Vec<String>)| match cells.as_slice() {
        [named, _, _, offset] if offset.parse::<i64>().is_ok() && !names_group(named, group) => Some(named.clone()),
        _ => None,
    };
    plan_rows(text).into_iter().filter_map(other).collect()
}

/// Kafka's tool writes an id without the apostrophe of a cell.
fn names_group(cell: &str, group: &str) -> bool {
    cell == group_cell(group) || cell == group && !group.starts_with('\'')
}

/// Returns the number, the text and the cells of each row that is not empty.
fn plan_rows(text: &str) -> Vec<(usize, &str, Vec<String>)> {
    const SEPARATORS: [char; 3] = [',', ';', '\t'];
    let unquoted = |field: &str| match field.trim().strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(inner) => inner.replace("\"\"", "\""),
        None => field.trim().to_owned(),
    };
    let mut is_quoted = false;
    // A line break in a quoted group id must not start a row.
    let lines = text.split(|symbol| {
        is_quoted ^= symbol == '"';
        symbol == '\n' && !is_quoted
    });

    let mut rows = Vec::new();
    for (number, line) in (1..).zip(lines) {
        // Files that are joined with `cat` keep their byte order marks.
        let line = line.trim_start_matches('\u{feff}').trim_end_matches([',', ';', '\t', ' ', '\r']);
        if line.is_empty() || line == "sep=" {
            continue;
        }
        // Split from the right: a group ID may contain separators, but a topic name cannot.
        let separator = line.chars().rfind(|symbol| SEPARATORS.contains(symbol)).unwrap_or(',');
        let mut cells: Vec<String> = line.rsplitn(4, separator).map(unquoted).collect();
        cells.reverse();
        rows.push((number, line, cells));
    }
    rows
}

/// Returns a group id for a plan in CSV. An apostrophe keeps a spreadsheet from running the id as a formula.
pub fn group_cell(group: &str) -> String {
    let is_formula = group.trim_start_matches('\'').starts_with(['=', '+', '-', '@', '\t', '\r']);
    if is_formula { format!("'{group}") } else { group.to_owned() }
}

impl ConsumerGroupService {
    /// Checks that a group has no active members, and returns its kind. A group that does not exist counts as empty,
    /// and has the `expected` kind or else is a consumer group.
    ///
    /// # Errors
    /// Returns [`ResetError::WrongKind`], [`ResetError::HasMembers`], or the error of the request to the coordinator.
    pub async fn check_empty(&self, group: &str, expected: Option<GroupKind>) -> Result<GroupKind, ResetError> {
        let mut described = self.admin.describe_groups(&SortedSet::from([group.to_owned()])).await;
        match (described.remove(group), expected) {
            (Some(Ok(described)), Some(kind)) if GroupKind::of(&described) != kind => {
                Err(ResetError::WrongKind(group.to_owned(), kind))
            }
            (Some(Ok(described)), _) if described.state.has_no_members() => Ok(GroupKind::of(&described)),
            (Some(Ok(described)), _) => Err(ResetError::HasMembers { group: group.to_owned(), state: described.state }),
            (Some(Err(error)), _) if error.code() != Some(ErrorCode::GroupIdNotFound) => Err(error.into()),
            (Some(Err(_)) | None, _) => Ok(expected.unwrap_or(GroupKind::Consumer)),
        }
    }

    /// Computes the new offset of each selected partition, in partition order. Commits nothing.
    ///
    /// # Errors
    /// Returns a [`ResetError`] if a partition is unknown or has no leader, a required committed offset is missing, or
    /// a request fails.
    pub async fn plan(
        &self,
        group: &str,
        kind: GroupKind,
        scope: &ResetScope,
        target: &ResetTarget,
    ) -> Result<Vec<PartitionReset>, ResetError> {
        let committed = self.offsets_of(group, kind).await?;
        let partitions = self.selected_partitions(group, scope, target, &committed).await?;
        let listed: Vec<PartitionName> = partitions.iter().cloned().collect();
        let starts = self.consumer.beginning_offsets(&listed, self.timeout).await?;
        let ends = self.consumer.end_offsets(&listed, self.timeout).await?;
        let by_time = match target {
            ResetTarget::Time(at) => {
                let timestamps = listed.iter().map(|partition| (partition.clone(), *at)).collect();
                self.consumer.offsets_for_times(timestamps, self.timeout).await?
            }
            _ => SortedMap::new(),
        };
        let mut resets = Vec::new();
        for partition in listed {
            let (Some(start), Some(end)) = (starts.get(&partition), ends.get(&partition)) else {
                return Err(ResetError::NoLeaders(vec![partition]));
            };
            let current = committed.get(&partition)?;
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

    /// Returns the partitions that the scope selects, after checking that each exists and has a leader.
    async fn selected_partitions(
        &self,
        group: &str,
        scope: &ResetScope,
        target: &ResetTarget,
        committed: &GroupOffsets,
    ) -> Result<SortedSet<PartitionName>, ResetError> {
        let named: SortedSet<PartitionName> = match (scope, target) {
            (ResetScope::Committed, _) => committed.partitions(),
            (_, ResetTarget::Plan(plan)) => plan.keys().cloned().collect(),
            (ResetScope::Topics(_) | ResetScope::Plan, _) => SortedSet::new(),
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

    /// Commits the offsets of a reset plan.
    ///
    /// # Errors
    /// Returns [`ResetError::HasMembers`] if a member joined in the meantime. Otherwise says which offsets
    /// have changed.
    pub async fn commit_plan(&self, group: &str, kind: GroupKind, plan: &[PartitionReset]) -> Result<(), ResetError> {
        let committed =
            |new_offset: Offset| OffsetAndMetadata { offset: new_offset, leader_epoch: None, metadata: String::new() };
        let offsets: SortedMap<_, _> = plan.iter().map(|reset| (reset.partition.clone(), reset.new_offset)).collect();
        let outcomes = match kind {
            GroupKind::Share => self.admin.alter_share_group_offsets(group, &offsets).await,
            GroupKind::Consumer => {
                let offsets: OffsetMap = offsets.into_iter().map(|(tp, offset)| (tp, committed(offset))).collect();
                self.admin.alter_group_offsets(group, &offsets).await
            }
        };
        if outcomes.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::NonEmptyGroup)) {
            self.check_empty(group, Some(kind)).await?;
        }
        let outcomes = outcomes.map_err(|error| ResetError::CommitFailed { failure: error.clone().into(), error })?;
        let Some(error) = outcomes.values().find_map(|outcome| outcome.clone().err()) else { return Ok(()) };

        let mut reset = Vec::new();
        let mut failed = Vec::new();
        for (partition, outcome) in outcomes {
            match outcome {
                Ok(()) => reset.push(partition),
                Err(error) => failed.push((partition.to_string(), error.into())),
            }
        }
        if reset.is_empty() && error.code() == Some(ErrorCode::UnknownMemberId) {
            self.check_empty(group, Some(kind)).await?;
        }
        let done = (!reset.is_empty()).then(|| format!("reset the offsets of {}", some_of(&reset)));
        let failure = ChangeFailure::of_parts(done, &failed).expect("a partition has failed");
        Err(ResetError::CommitFailed { failure, error })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reset_clamps_offset_when_outside_log_range() {
        let start = Offset(5);
        let end = Offset(9);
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

    #[test]
    fn plan_from_spreadsheet_equals_clean_plan_or_is_refused() {
        assert_eq!(Vec::from_iter(other_groups_in_plan("Billing,a,0,1\nbilling,a,1,1", "billing")), ["Billing"]);
        let clean = parse_plan("orders,0,15\norders,1,7", "billing").unwrap();
        for text in [
            "Topic,Partition,Offset\norders,0,15,\n,,,\norders,1,7,\n",
            "sep=;\nGROUP;TOPIC;PARTITION;NEW-OFFSET\nbilling;orders;0;15\nbilling;orders;1;7\naudit;orders;1;9",
            "billing\torders\t0\t15\n\u{feff}billing\torders\t1\t7",
        ] {
            assert_eq!(parse_plan(text, "billing").as_ref(), Ok(&clean), "{text}");
        }
        for second in
            ["orders,1,1,234", "billing,orders,1,1,234", "orders,0,16", "topic,offset,partition", ",orders,1,7"]
        {
            let error = parse_plan(&format!("orders,0,15\n{second}"), "billing").unwrap_err();
            assert!(error.starts_with("line 2: "), "{error}");
        }
        for (first, cure) in [("Offsets of billing", "the title"), ("topic,partition,offset,lag", "all others")] {
            let error = parse_plan(&format!("{first}\norders,0,15"), "billing").unwrap_err();
            assert!(error.contains(&format!("remove {cure}")), "{error}");
        }
    }
}

//! Pure. What a search could not read, with one line for each reason.

use administration::{schema_registry::UndecodedRecords, text::some_of};
use client::PartitionName;
use collections::{SortedMap, SortedSet};
use protocol::wording::counted;
use std::sync::Arc;

/// The most reasons that are kept, and the most partitions that the line of one names.
const REASONS_MAX: usize = 10;
const EXAMPLES_MAX: usize = 3;

/// The partitions that each reason applies to.
#[derive(Debug, Default)]
pub(crate) struct ScanNotices {
    partitions: SortedMap<String, SortedSet<PartitionName>>,
    is_incomplete: bool,
    /// The offsets from which an open transaction holds records back. That is no failure, so it is not among the lines.
    pub(super) held_back: SortedMap<PartitionName, i64>,
    /// The topics that have been deleted and created again under a live tail.
    recreated: SortedSet<Arc<str>>,
    pub(super) undecoded: UndecodedRecords,
}

impl ScanNotices {
    pub(super) fn add(&mut self, tp: &PartitionName, reason: String) {
        if self.partitions.len() < REASONS_MAX || self.partitions.contains_key(&reason) {
            self.partitions.entry(reason).or_default().insert(tp.clone());
        } else {
            self.is_incomplete = true;
        }
    }

    /// Replaces what was wrong with a partition of a deleted topic by the news that the topic exists again.
    pub(super) fn note_recreation(&mut self, tp: &PartitionName) {
        self.recreated.insert(tp.topic.clone());
        self.held_back.remove(tp);
        self.partitions.retain(|_, partitions| {
            partitions.remove(tp);
            !partitions.is_empty()
        });
    }

    /// Says which topics have been recreated, if any has.
    pub(crate) fn recreated(&self) -> Option<String> {
        let names = some_of(&Vec::from_iter(&self.recreated));
        let notice = format!("Deleted and created again: {names}. The tail continues with the first new record.");
        (!self.recreated.is_empty()).then_some(notice)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lines().next().is_none()
    }

    /// Says where open transactions hold records back, if they do.
    pub(crate) fn held_back(&self) -> Option<String> {
        let (tp, offset) = self.held_back.first_key_value()?;
        let others = self.held_back.len() - 1;
        let more = if others > 0 { format!(", and of {}", counted(others, "more partition")) } else { String::new() };
        Some(format!("An open transaction holds back the records of {tp} from offset {offset} on{more}."))
    }

    pub(crate) fn lines(&self) -> impl Iterator<Item = String> {
        let line = |(reason, partitions): (&String, &SortedSet<PartitionName>)| {
            let names: Vec<String> = partitions.iter().take(EXAMPLES_MAX).map(ToString::to_string).collect();
            let others = partitions.len() - names.len();
            let more = if others > 0 { format!(" and {others} more") } else { String::new() };
            format!("{}{more}: {reason}", names.join(", "))
        };
        let undecoded = self.undecoded.notice().map(|notice| format!("The search is incomplete: {notice}."));
        self.partitions
            .iter()
            .map(line)
            .chain(undecoded)
            .chain(self.is_incomplete.then(|| "Further errors are not shown.".to_owned()))
    }
}

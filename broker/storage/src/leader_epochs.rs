//! Pure. The leader epoch cache: the start offset of each leader epoch in a partition's log.
//!
//! The rules are those of Kafka's `LeaderEpochFileCache`: both epochs and start offsets increase strictly. The file is
//! `leader-epoch-checkpoint`, with a version, a count, and a line `<epoch> <start offset>` for each entry.
//!
//! gregor writes a checksum as the ten-digit epoch of an additional first entry. The next entry has the same start offset,
//! so Kafka drops it without a warning, as an epoch without records.

use protocol::ids::{LeaderEpoch, Offset};
use protocol::record_batch::crc32c;
use std::fmt::Write;

/// A leader epoch and its start offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct EpochEntry {
    /// The epoch that begins at `start_offset`.
    pub leader_epoch: LeaderEpoch,
    /// The first offset written in the epoch.
    pub start_offset: Offset,
}

/// The end of a leader epoch, as returned by `OffsetsForLeaderEpoch` and in a fetch response's diverging epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEndOffset {
    /// The requested epoch, or the largest known epoch below it.
    pub leader_epoch: LeaderEpoch,
    /// The offset after the last record of the epoch.
    pub end_offset: Offset,
}

/// The leader epoch cache of one log.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct LeaderEpochs {
    entries: Vec<EpochEntry>,
}

impl LeaderEpochs {
    /// Returns all entries, oldest first.
    pub fn entries(&self) -> &[EpochEntry] {
        &self.entries
    }

    /// Returns the entry with the highest epoch.
    pub fn latest(&self) -> Option<EpochEntry> {
        self.entries.last().copied()
    }

    /// Records that `leader_epoch` starts at `start_offset`, after removing conflicting entries: those with the same or
    /// a higher epoch, or the same or a higher start offset. Does nothing if the latest entry has this epoch and does
    /// not start later (`LeaderEpochFileCache.assign`). Returns whether the cache changed.
    ///
    /// # Panics
    /// If either argument is negative.
    pub fn assign(&mut self, leader_epoch: LeaderEpoch, start_offset: Offset) -> bool {
        assert!(leader_epoch.0 >= 0, "leader epoch {leader_epoch} >= 0");
        assert!(start_offset.0 >= 0, "start offset {start_offset} >= 0");
        if self.latest().is_some_and(|last| last.leader_epoch == leader_epoch && last.start_offset <= start_offset) {
            return false;
        }
        let conflicts = |entry: &EpochEntry| entry.leader_epoch >= leader_epoch || entry.start_offset >= start_offset;
        while self.entries.last().is_some_and(conflicts) {
            self.entries.pop();
        }
        self.entries.push(EpochEntry { leader_epoch, start_offset });
        true
    }

    /// Returns the end offset of `leader_epoch` in a log that ends at `log_end_offset`
    /// (`LeaderEpochFileCache.endOffsetFor`):
    ///
    /// - the latest epoch ends at the log end offset;
    /// - an epoch above the latest, or the undefined epoch, returns `None`;
    /// - an epoch below the earliest ends at the earliest epoch's start offset;
    /// - any other resolves to the largest known epoch not above it, which ends at the next epoch's start offset.
    pub fn end_offset_for(&self, leader_epoch: LeaderEpoch, log_end_offset: Offset) -> Option<EpochEndOffset> {
        if leader_epoch.0 < 0 {
            return None;
        }
        if self.latest().is_some_and(|last| last.leader_epoch == leader_epoch) {
            return Some(EpochEndOffset { leader_epoch, end_offset: log_end_offset });
        }
        let higher = self.entries.partition_point(|entry| entry.leader_epoch <= leader_epoch);
        let end_offset = self.entries.get(higher)?.start_offset;
        let floor = higher.checked_sub(1).map_or(leader_epoch, |floor| self.entries[floor].leader_epoch);
        Some(EpochEndOffset { leader_epoch: floor, end_offset })
    }

    /// Returns the epoch in which `offset` was written, if an entry starts at or before it.
    pub fn epoch_for(&self, offset: Offset) -> Option<LeaderEpoch> {
        let after = self.entries.partition_point(|entry| entry.start_offset <= offset);
        Some(self.entries[after.checked_sub(1)?].leader_epoch)
    }

    /// Whether an epoch other than 0 starts at `offset`. Another replica may have records of an older epoch from that
    /// offset on.
    pub fn starts_epoch(&self, offset: Offset) -> bool {
        let found = self.entries.binary_search_by_key(&offset, |entry| entry.start_offset);
        found.is_ok_and(|at| self.entries[at].leader_epoch.0 > 0)
    }

    /// Removes the entries that start at or after `end_offset`, and returns whether there were any.
    pub fn truncate_from_end(&mut self, end_offset: Offset) -> bool {
        let kept = self.entries.partition_point(|entry| entry.start_offset < end_offset);
        let changed = kept < self.entries.len();
        self.entries.truncate(kept);
        changed
    }

    /// Removes the epochs that end at or before `start_offset`, and moves the start of the epoch that contains it up to
    /// that offset. Returns whether the cache changed.
    pub fn truncate_from_start(&mut self, start_offset: Offset) -> bool {
        let started = self.entries.partition_point(|entry| entry.start_offset <= start_offset);
        let Some(newest) = started.checked_sub(1) else { return false };
        let changed = newest > 0 || self.entries[newest].start_offset != start_offset;
        self.entries.drain(..newest);
        self.entries[0].start_offset = start_offset;
        changed
    }

    /// Returns the contents of `leader-epoch-checkpoint`.
    pub fn encode(&self) -> String {
        let Some(first) = self.entries.first() else { return "0\n0\n".to_owned() };
        let mut text = String::new();
        for EpochEntry { leader_epoch, start_offset } in &self.entries {
            writeln!(text, "{leader_epoch} {start_offset}").expect("writing to a string cannot fail");
        }
        let checksum = (1 << 30) | (crc32c(text.as_bytes()) >> 2);
        format!("0\n{}\n{checksum} {}\n{text}", self.entries.len() + 1, first.start_offset)
    }

    /// Parses the contents of `leader-epoch-checkpoint`. Entries that conflict with later ones are dropped, as in
    /// [`Self::assign`]. An empty file has no entries.
    ///
    /// # Errors
    /// Describes an unsupported version, a malformed line, or an entry count that does not match the header.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut epochs = Self::default();
        let mut lines = text.lines();
        let Some(version) = lines.next() else { return Ok(epochs) };
        if version != "0" {
            return Err(format!("unsupported version {version:?}, expected 0"));
        }
        let Some(count) = lines.next() else { return Ok(epochs) };
        let count: usize = count.parse().map_err(|_| format!("invalid entry count {count:?}"))?;
        let mut read = 0;
        for line in lines {
            let numbers =
                line.split_once(' ').and_then(|(epoch, start)| Some((epoch.parse().ok()?, start.parse().ok()?)));
            match numbers {
                Some((epoch @ 0.., start @ 0..)) => epochs.assign(LeaderEpoch(epoch), Offset(start)),
                Some(_) | None => return Err(format!("malformed line {line:?}, expected an epoch and an offset")),
            };
            read += 1;
        }
        if read == count { Ok(epochs) } else { Err(format!("found {read} entries, expected {count}")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use collections::SortedMap;
    use proptest::prelude::*;

    fn epochs(entries: &[(i32, i64)]) -> LeaderEpochs {
        let mut epochs = LeaderEpochs::default();
        for (epoch, start) in entries {
            assert!(epochs.assign(LeaderEpoch(*epoch), Offset(*start)));
        }
        epochs
    }

    fn end_for(entries: &[(i32, i64)], requested: i32) -> Option<(i32, i64)> {
        let found = epochs(entries).end_offset_for(LeaderEpoch(requested), Offset(100));
        found.map(|end| (end.leader_epoch.0, end.end_offset.0))
    }

    fn list(epochs: &LeaderEpochs) -> Vec<(i32, i64)> {
        epochs.entries().iter().map(|entry| (entry.leader_epoch.0, entry.start_offset.0)).collect()
    }

    #[test]
    fn end_offset_for_matches_kafka_in_all_four_cases() {
        let known = [(2, 10), (4, 20), (7, 50)];
        assert_eq!(end_for(&known, 7), Some((7, 100)), "the latest epoch ends at the log end offset");
        assert_eq!(end_for(&known, 8), None, "a higher epoch is unknown");
        assert_eq!(end_for(&known, -1), None, "the undefined epoch has no end offset");
        assert_eq!(end_for(&known, 1), Some((1, 10)), "an older epoch ends where the earliest starts");
        assert_eq!(end_for(&known, 2), Some((2, 20)));
        assert_eq!(end_for(&known, 3), Some((2, 20)), "a skipped epoch resolves to the one below");
        assert_eq!(end_for(&known, 6), Some((4, 50)));
        assert_eq!(end_for(&[], 0), None);
    }

    #[test]
    fn assign_removes_conflicting_entries() {
        let mut known = epochs(&[(2, 10), (4, 20), (7, 50)]);
        assert!(known.assign(LeaderEpoch(8), Offset(20)));
        assert_eq!(list(&known), [(2, 10), (8, 20)]);
        assert!(known.assign(LeaderEpoch(5), Offset(60)));
        assert_eq!(list(&known), [(2, 10), (5, 60)]);
        assert!(!known.assign(LeaderEpoch(5), Offset(70)), "the same epoch at a higher offset is ignored");
        assert!(known.assign(LeaderEpoch(5), Offset(55)), "a lower start offset replaces the entry");
        assert_eq!(list(&known), [(2, 10), (5, 55)]);
    }

    #[test]
    fn truncate_from_end_removes_entry_starting_at_end_offset() {
        let mut known = epochs(&[(2, 10), (4, 20), (7, 50)]);
        assert!(!known.truncate_from_end(Offset(51)));
        assert!(known.truncate_from_end(Offset(50)));
        assert_eq!(list(&known), [(2, 10), (4, 20)]);
        assert!(known.truncate_from_end(Offset(0)));
        assert_eq!(list(&known), []);
    }

    #[test]
    fn truncate_from_start_rebases_first_entry() {
        let mut known = epochs(&[(2, 10), (4, 20), (7, 50)]);
        assert!(!known.truncate_from_start(Offset(5)));
        assert!(known.truncate_from_start(Offset(30)));
        assert_eq!(list(&known), [(4, 30), (7, 50)]);
        assert!(!known.truncate_from_start(Offset(30)));
        assert!(known.truncate_from_start(Offset(80)));
        assert_eq!(list(&known), [(7, 80)]);
    }

    #[test]
    fn epoch_checkpoint_format_matches_kafka() {
        let text = "0\n3\n1412925821 0\n0 0\n3 28\n";
        assert_eq!(epochs(&[(0, 0), (3, 28)]).encode(), text);
        assert_eq!(LeaderEpochs::parse(text), Ok(epochs(&[(0, 0), (3, 28)])));
        assert_eq!(LeaderEpochs::parse("0\n1\n0 0\n"), Ok(epochs(&[(0, 0)])));
        assert_eq!(LeaderEpochs::parse(""), Ok(LeaderEpochs::default()));
        assert!(LeaderEpochs::parse("1\n0\n").is_err());
        assert!(LeaderEpochs::parse("0\n2\n0 0\n").is_err());
        assert!(LeaderEpochs::parse("0\n1\n0 zero\n").is_err());
    }

    /// The reference model: computes an epoch's end offset from the epoch of every offset in the log.
    fn model_end(history: &SortedMap<i64, i32>, requested: i32, end: i64) -> Option<(i32, i64)> {
        let newest = history.values().max()?;
        if requested == *newest {
            return Some((requested, end));
        }
        let next = history.iter().find(|(_, epoch)| **epoch > requested).map(|(offset, _)| *offset)?;
        let floor = history.values().filter(|epoch| **epoch <= requested).max().copied().unwrap_or(requested);
        Some((floor, next))
    }

    proptest! {
        #[test]
        fn epoch_cache_matches_log_after_appends_and_truncations(steps in proptest::collection::vec((0..4i32, 1..5i64, 0..8u8), 1..40), requested in 0..60i32) {
            let mut epochs = LeaderEpochs::default();
            let mut history = SortedMap::new();
            let mut epoch = 0;
            let mut end = 0i64;
            for (epoch_step, count, truncate) in steps {
                if truncate == 0 {
                    end -= end.min(count);
                    history.split_off(&end);
                    epochs.truncate_from_end(Offset(end));
                }
                epoch += epoch_step;
                epochs.assign(LeaderEpoch(epoch), Offset(end));
                history.extend((end..end + count).map(|offset| (offset, epoch)));
                end += count;
            }
            let found = epochs.end_offset_for(LeaderEpoch(requested), Offset(end)).map(|e| (e.leader_epoch.0, e.end_offset.0));
            prop_assert_eq!(found, model_end(&history, requested, end));
            for (offset, epoch) in &history {
                prop_assert_eq!(epochs.epoch_for(Offset(*offset)), Some(LeaderEpoch(*epoch)));
            }
            prop_assert!(epochs.entries().is_sorted_by(|a, b| a.leader_epoch < b.leader_epoch && a.start_offset < b.start_offset));
            prop_assert_eq!(LeaderEpochs::parse(&epochs.encode()), Ok(epochs));
        }
    }
}

//! Pure. What the frames of a Raft log add up to: the vote, the entries, what is committed and what is purged.
//!
//! The log is a history: truncating and purging are frames too, so that no order of writes on the device can contradict
//! the order in which openraft asked for them. Contiguity is checked here, since openraft's own stores do not.

use crate::raft::admission::VoterSet;
use crate::raft::types::{self, LogEntry, LogId, Vote};
use protocol::ids::BrokerId;
use serde::{Deserialize, Serialize};
use std::{
    collections::VecDeque,
    ops::{Bound, RangeBounds},
};
use thiserror::Error;

/// The only format there is.
pub const FORMAT: u8 = 1;

/// One step of the history.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum LogFrame {
    /// The first frame of each segment.
    Opened {
        /// [`FORMAT`].
        format: u8,
        /// Whose log this is.
        identity: LogOwner,
        /// What all segments before this one added up to.
        standing: LogSummary,
    },
    /// A vote was cast, or a leader accepted.
    Vote(Vote),
    /// An entry was appended.
    Entry(LogEntry),
    /// Entries after this one were dropped; none stands before the first.
    Truncated(Option<LogId>),
    /// Entries up to this one, inclusive, are not needed any more.
    Purged(LogId),
    /// Entries up to this one are committed.
    Committed(Option<LogId>),
}

/// Whose log it is: a log never changes hands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogOwner {
    /// `cluster.id`.
    pub cluster_id: String,
    /// `node.id`.
    pub node_id: BrokerId,
}

/// What is left of the segments before one, once they are gone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSummary {
    /// The last vote.
    pub vote: Option<Vote>,
    /// The last entry known as committed.
    pub committed: Option<LogId>,
    /// The last entry purged.
    pub purged: Option<LogId>,
    /// The last entry.
    pub last: Option<LogId>,
}

/// A frame that cannot follow what came before it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LogInconsistency {
    /// An entry that is not the next one.
    #[error("entry {got} follows {last:?}")]
    Gap {
        /// The last entry.
        last: Option<LogId>,
        /// The entry that came.
        got: LogId,
    },
    /// Committed entries were to be truncated.
    #[error("a truncation to {after:?} would drop entries up to {committed}, which are committed")]
    TruncatesCommitted {
        /// The last entry to keep.
        after: Option<LogId>,
        /// The last committed entry.
        committed: LogId,
    },
    /// A segment that does not continue the one before it.
    #[error("a segment continues {expected:?}, but the one before it ends with {found:?}")]
    HeaderMismatch {
        /// What the segment says came before it.
        expected: Box<LogSummary>,
        /// What came before it.
        found: Box<LogSummary>,
    },
    /// A segment that begins with something else than its opening.
    #[error("a segment does not begin with its opening")]
    MissingHeader,
    /// A log of another node or another cluster.
    #[error("the log is that of node {} of cluster {}", .0.node_id, .0.cluster_id)]
    WrongOwner(LogOwner),
    /// A format that this version does not know.
    #[error("the log has format {0}, and only {FORMAT} is known")]
    UnknownFormat(u8),
    /// Segments with entries that are still needed are gone.
    #[error("entries up to {needed} are missing; purged are only those up to {purged:?}")]
    Missing {
        /// The last entry that is not there.
        needed: LogId,
        /// The last entry that need not be there.
        purged: Option<LogId>,
    },
}

/// What the frames so far add up to.
#[derive(Clone, Debug)]
pub struct LogContents {
    identity: LogOwner,
    has_header: bool,
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    /// The entry before the first of `entries`. Past `purged` only while a log is read whose oldest segments are gone.
    base: Option<LogId>,
    entries: VecDeque<LogEntry>,
}

impl LogContents {
    /// An empty log of this node.
    pub fn new(identity: LogOwner) -> Self {
        let (vote, committed, purged, base) = (None, None, None, None);
        Self { identity, has_header: false, vote, committed, purged, base, entries: VecDeque::new() }
    }

    /// The last vote.
    pub fn vote(&self) -> Option<Vote> {
        self.vote
    }

    /// The last entry known as committed.
    pub fn committed(&self) -> Option<LogId> {
        self.committed
    }

    /// The last entry purged.
    pub fn purged(&self) -> Option<LogId> {
        self.purged
    }

    /// The last entry, or the last one purged.
    pub fn last(&self) -> Option<LogId> {
        self.entries.back().map(|entry| entry.log_id).or(self.base)
    }

    /// Replaces the voters in entry 0, the only one that names any, and returns those that it had; `None` if the log lacks it.
    pub fn replace_voters(&mut self, voters: &VoterSet) -> Option<VoterSet> {
        let openraft::EntryPayload::Membership(membership) = &mut self.entries.front_mut()?.payload else {
            return None;
        };
        Some(types::replace_voters(membership, voters))
    }

    /// Whether another entry than `id` is committed at its index.
    pub fn contradicts_committed(&self, id: LogId) -> bool {
        let Some(committed) = self.committed.filter(|committed| id.index <= committed.index) else { return false };
        id > committed || self.entries(id.index..=id.index).any(|entry| entry.log_id != id)
    }

    /// What a segment that begins here says in its first frame.
    pub fn segment_header(&self) -> LogFrame {
        LogFrame::Opened { format: FORMAT, identity: self.identity.clone(), standing: self.summary() }
    }

    fn summary(&self) -> LogSummary {
        LogSummary { vote: self.vote, committed: self.committed, purged: self.purged, last: self.last() }
    }

    /// The entries with these indices, in order; those that are not there are left out.
    pub fn entries(&self, range: impl RangeBounds<u64>) -> impl Iterator<Item = &LogEntry> {
        let first = self.entries.front().map_or(0, |entry| entry.log_id.index);
        let place = |index: u64| index.saturating_sub(first).min(self.entries.len() as u64) as usize;
        let begin = match range.start_bound() {
            Bound::Included(index) => place(*index),
            Bound::Excluded(index) => place(index + 1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(index) => place(index + 1),
            Bound::Excluded(index) => place(*index),
            Bound::Unbounded => self.entries.len(),
        };
        self.entries.range(begin..end.max(begin))
    }

    /// Takes the next frame.
    ///
    /// # Errors
    /// When it cannot follow; nothing has changed then.
    pub fn apply(&mut self, frame: LogFrame) -> Result<(), LogInconsistency> {
        if !self.has_header && !matches!(frame, LogFrame::Opened { .. }) {
            return Err(LogInconsistency::MissingHeader);
        }
        match frame {
            LogFrame::Opened { format, identity, standing: summary } => return self.open(format, identity, summary),
            LogFrame::Vote(vote) => self.vote = Some(vote),
            LogFrame::Entry(entry) => {
                let last = self.last();
                let follows = last.is_none_or(|last| last.committed_leader_id() <= entry.log_id.committed_leader_id());
                if entry.log_id.index != last.map_or(0, |last| last.index + 1) || !follows {
                    return Err(LogInconsistency::Gap { last, got: entry.log_id });
                }
                self.entries.push_back(entry);
            }
            LogFrame::Truncated(after) => {
                if let Some(committed) = self.committed.filter(|committed| after.is_none_or(|after| after < *committed))
                {
                    return Err(LogInconsistency::TruncatesCommitted { after, committed });
                }
                let next = after.map_or(0, |after| after.index + 1);
                while self.entries.back().is_some_and(|entry| entry.log_id.index >= next) {
                    self.entries.pop_back();
                }
                if self.entries.is_empty() {
                    self.base = after;
                }
            }
            LogFrame::Purged(upto) => {
                while self.entries.front().is_some_and(|entry| entry.log_id.index <= upto.index) {
                    self.entries.pop_front();
                }
                self.purged = self.purged.max(Some(upto));
                self.base = self.base.max(Some(upto));
            }
            LogFrame::Committed(committed) => self.committed = self.committed.max(committed),
        }
        Ok(())
    }

    fn open(&mut self, format: u8, identity: LogOwner, summary: LogSummary) -> Result<(), LogInconsistency> {
        if format != FORMAT {
            return Err(LogInconsistency::UnknownFormat(format));
        }
        if identity != self.identity {
            return Err(LogInconsistency::WrongOwner(identity));
        }
        if self.has_header {
            let found = self.summary();
            if found != summary {
                return Err(LogInconsistency::HeaderMismatch { expected: Box::new(summary), found: Box::new(found) });
            }
            return Ok(());
        }
        self.has_header = true;
        let LogSummary { vote, committed, purged, last } = summary;
        (self.vote, self.committed, self.purged, self.base) = (vote, committed, purged, last);
        Ok(())
    }

    /// Whether everything after the purged entries is there. Asked when the last frame has been read.
    ///
    /// # Errors
    /// [`Inconsistency::Missing`].
    pub fn check_complete(&self) -> Result<(), LogInconsistency> {
        match self.base {
            Some(needed) if self.purged.is_none_or(|purged| purged.index < needed.index) => {
                Err(LogInconsistency::Missing { needed, purged: self.purged })
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::log_id;
    use openraft::EntryPayload;

    fn entry(term: u64, index: u64) -> LogFrame {
        LogFrame::Entry(LogEntry { log_id: log_id(term, index), payload: EntryPayload::Blank })
    }

    fn owner(node_id: i32) -> LogOwner {
        LogOwner { cluster_id: "c".into(), node_id: BrokerId(node_id) }
    }

    fn segment_header(last: Option<LogId>, purged: Option<LogId>) -> LogFrame {
        let standing = LogSummary { vote: None, committed: purged, purged, last };
        LogFrame::Opened { format: FORMAT, identity: owner(1), standing }
    }

    fn contents(frames: impl IntoIterator<Item = LogFrame>) -> LogContents {
        let mut contents = LogContents::new(owner(1));
        for frame in frames {
            contents.apply(frame).unwrap();
        }
        contents
    }

    fn indices(contents: &LogContents) -> Vec<u64> {
        contents.entries(..).map(|entry| entry.log_id.index).collect()
    }

    #[test]
    fn log_rejects_non_contiguous_entry() {
        let mut log = contents([segment_header(None, None), entry(1, 0), entry(1, 1)]);
        let gap = LogInconsistency::Gap { last: Some(log_id(1, 1)), got: log_id(1, 3) };
        assert_eq!(log.apply(entry(1, 3)), Err(gap));
        assert!(log.apply(entry(1, 1)).is_err());
        assert!(log.apply(entry(0, 2)).is_err());
        assert_eq!(log.apply(entry(2, 2)), Ok(()));
    }

    #[test]
    fn entries_clamps_range_to_retained_log() {
        let log = contents([
            segment_header(None, None),
            entry(1, 0),
            entry(1, 1),
            entry(1, 2),
            LogFrame::Purged(log_id(1, 0)),
        ]);
        let read =
            |range: (Bound<u64>, Bound<u64>)| log.entries(range).map(|entry| entry.log_id.index).collect::<Vec<_>>();
        assert_eq!(read((Bound::Included(0), Bound::Excluded(2))), [1]);
        assert_eq!(read((Bound::Included(2), Bound::Included(9))), [2]);
        assert_eq!(read((Bound::Included(5), Bound::Unbounded)), [0; 0]);
        assert_eq!(read((Bound::Excluded(1), Bound::Unbounded)), [2]);
    }

    #[test]
    fn log_rejects_truncation_of_committed_entries() {
        let mut log = contents([
            segment_header(None, None),
            entry(1, 0),
            entry(1, 1),
            entry(1, 2),
            LogFrame::Committed(Some(log_id(1, 1))),
        ]);
        assert!(log.apply(LogFrame::Truncated(Some(log_id(1, 0)))).is_err());
        assert!(log.apply(LogFrame::Truncated(None)).is_err());
        assert_eq!(log.apply(LogFrame::Truncated(Some(log_id(1, 1)))), Ok(()));
        assert_eq!(indices(&log), [0, 1]);
    }

    #[test]
    fn append_resumes_at_truncation_point() {
        let truncated = [
            segment_header(None, None),
            entry(1, 0),
            entry(1, 1),
            entry(1, 2),
            LogFrame::Truncated(Some(log_id(1, 0))),
        ];
        let mut log = contents(truncated);
        assert_eq!(log.apply(entry(2, 1)), Ok(()));
        assert_eq!((indices(&log), log.last()), (vec![0, 1], Some(log_id(2, 1))));
    }

    #[test]
    fn purge_past_log_end_advances_log_end() {
        let mut log = contents([segment_header(None, None), entry(1, 0), LogFrame::Purged(log_id(3, 9))]);
        assert_eq!((log.last(), log.purged()), (Some(log_id(3, 9)), Some(log_id(3, 9))));
        assert_eq!(log.apply(entry(3, 10)), Ok(()));
        assert_eq!(log.check_complete(), Ok(()));
    }

    #[test]
    fn replay_fails_when_missing_segments_were_not_purged() {
        let log = contents([segment_header(Some(log_id(1, 4)), Some(log_id(1, 2))), entry(1, 5)]);
        assert!(matches!(log.check_complete(), Err(LogInconsistency::Missing { .. })));
        let log = contents([
            segment_header(Some(log_id(1, 4)), Some(log_id(1, 2))),
            entry(1, 5),
            LogFrame::Purged(log_id(1, 4)),
        ]);
        assert_eq!(log.check_complete(), Ok(()));
        assert_eq!(indices(&log), [5]);
    }

    #[test]
    fn replay_applies_truncation_into_deleted_segment() {
        let log = contents([
            segment_header(Some(log_id(1, 9)), Some(log_id(1, 2))),
            LogFrame::Truncated(Some(log_id(1, 6))),
            entry(2, 7),
            LogFrame::Purged(log_id(2, 7)),
            entry(2, 8),
        ]);
        assert_eq!((log.check_complete(), indices(&log)), (Ok(()), vec![8]));
    }

    #[test]
    fn replay_rejects_header_that_mismatches_previous_segment() {
        let mut log = contents([segment_header(None, None), entry(1, 0)]);
        assert!(matches!(log.apply(segment_header(None, None)), Err(LogInconsistency::HeaderMismatch { .. })));
        let next = log.segment_header();
        assert_eq!(log.apply(next), Ok(()));
    }

    #[test]
    fn replay_rejects_log_of_different_node() {
        let mut log = LogContents::new(owner(2));
        assert_eq!(log.apply(segment_header(None, None)), Err(LogInconsistency::WrongOwner(owner(1))));
        assert_eq!(log.apply(entry(1, 0)), Err(LogInconsistency::MissingHeader));
    }
}

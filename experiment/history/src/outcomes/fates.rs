//! Pure. The fates of sends, records and transactions, which must add up to their totals.
//!
//! Each fate needs its own evidence, and none is the remainder of the others. What gets no fate is a bug in the
//! accounting, and fails the run.

use collections::SortedMap;
use serde::{Deserialize, Serialize};

/// What became of a send, a record or a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fate {
    /// The send succeeded.
    Acknowledged,
    /// The send was rejected, so the record was not written.
    Failed,
    /// The final read returned the record.
    Present,
    /// The record's partition is offline, and a replica stores it.
    Offline,
    /// The record is committed and in the log, but behind a transaction that never ends.
    Blocked,
    /// Retention, DeleteRecords or the deletion of its topic removed the record.
    Deleted,
    /// Log compaction removed the record.
    Compacted,
    /// The reader processed the record.
    Processed,
    /// A service got the record, and has no output for it, as without faults.
    Filtered,
    /// A service wrote the record to a dead-letter topic instead of its usual output, or a share group did.
    DeadLettered,
    /// A share group received the record, and finished it without processing it or writing a dead letter.
    GivenUp,
    /// The same for a service, which rejected the record.
    Rejected,
    /// The same for a service, at the delivery limit.
    Exhausted,
    /// The reader passed the record while it was in the log.
    Skipped,
    /// The record was deleted before the reader got it. That includes a tombstone for a value that it has processed.
    Expired,
    /// Log compaction removed the record before the reader got it, in favour of a later one.
    Superseded,
    /// The record was written before a group that starts at the end first joined, and is before its first position.
    BeforeStart,
    /// The reader never caught up to the record.
    Unread,
    /// A fault removed the reader for good before it got to the record.
    ReaderGone,
    /// The record is missing, or aborted, though nothing removed it on purpose. A reader that got it has processed it.
    Lost,
    /// The producer's commit succeeded.
    Committed,
    /// The producer aborted the transaction, or its commit was rejected.
    Aborted,
    /// A part of the transaction's records and offsets is visible, and a part is not.
    Torn,
    /// The producer never learned whether its send or its commit took effect.
    WithoutResult,
}

/// The fates of one kind of thing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// How many there are.
    pub total: u64,
    /// How many have each fate.
    #[serde(rename = "counts")]
    pub fates: SortedMap<Fate, u64>,
}

impl Tally {
    /// Counts one more thing, and its fate if there is evidence of one.
    pub fn add(&mut self, fate: Option<Fate>) {
        self.total += 1;
        if let Some(fate) = fate {
            self.add_fate(fate);
        }
    }

    /// Counts the fate of a thing that is already in the total.
    pub(super) fn add_fate(&mut self, fate: Fate) {
        *self.fates.entry(fate).or_default() += 1;
    }

    /// Returns how many have this fate.
    pub fn count(&self, fate: Fate) -> u64 {
        self.fates.get(&fate).copied().unwrap_or(0)
    }
}

/// The accounting of a run that has completed its final read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fates {
    /// All sends.
    pub sends: Tally,
    /// The acknowledged records, in the log. Those of a transaction count once it has committed.
    pub records: Tally,
    /// The same records, once for each reader of their topic, and any other record that a reader has passed.
    pub reads: Tally,
    /// All transactions.
    pub transactions: Tally,
}

impl Fates {
    /// Checks that the fates add up.
    ///
    /// # Errors
    /// Names the first total that differs from the sum of its fates.
    pub fn check(&self) -> Result<(), String> {
        let Self { sends, records, reads, transactions } = self;
        for (name, tally) in [("sends", sends), ("records", records), ("reads", reads), ("transactions", transactions)]
        {
            let sum: u64 = tally.fates.values().sum();
            if sum != tally.total {
                return Err(format!("{} {name} have {sum} results: {:?}", tally.total, tally.fates));
            }
        }
        Ok(())
    }
}

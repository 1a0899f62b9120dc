//! Pure. Outcomes: what the clients of a run experienced, such as lost records and outages.
//!
//! An invariant says whether the cluster is correct. An outcome is a measurement: a configuration may permit any value.

mod meter;
mod reads;

pub use meter::{FinalLog, MeasuredRecord, Measurements, Outage, OutcomeMeter, TopicRemoval};

use serde::{Deserialize, Serialize};

/// The records that brokers may remove from a log without that showing in the client history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordRemoval {
    /// No records are removed.
    None,
    /// Log compaction removes records that have a later record with the same key.
    Compaction,
    /// Retention or DeleteRecords may remove any record.
    Deletion,
}

/// The outcomes of one run. A value is `None` if the run lacks the clients to measure it, or ended too early.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcomes {
    /// Records whose send succeeded. With `acks=0`, that means that they were written to a socket.
    pub acknowledged: Option<u64>,
    /// Acknowledged records that are missing at the end, though no retention, compaction or deletion removed them. The
    /// records of a transaction count once it has committed.
    pub lost: Option<u64>,
    /// Extra copies of records in the log, and extra committed outputs of a pipeline for one input.
    pub duplicated: Option<u64>,
    /// Records whose first copy is behind a later record of the same producer and partition.
    pub reordered: Option<u64>,
    /// Records in the log that a group passed without processing them, summed over all groups.
    pub skipped: Option<u64>,
    /// The times that a group processed the same record at the same offset again.
    pub reprocessed: Option<u64>,
    /// Sends that ended in an error.
    pub failed: Option<u64>,
    /// The longest time in which a producer had a record for a partition and got no acknowledgement from it.
    pub write_outage_ms: Option<u64>,
    /// The longest time in which a partition had an acknowledged record for a consumer or a group, which got no new
    /// record from it. Records that were lost do not count.
    pub read_outage_ms: Option<u64>,
    /// Partitions that have no leader, or accept no `acks=all` writes, after all faults have ended.
    pub offline: Option<u64>,
    /// The times that a partition of the scenario's topics got another leader.
    pub leader_changes: Option<u64>,
}

/// Names a field of [`Outcomes`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "`Outcomes` documents each")]
pub enum OutcomeName {
    Acknowledged,
    Lost,
    Duplicated,
    Reordered,
    Skipped,
    Reprocessed,
    Failed,
    WriteOutage,
    ReadOutage,
    Offline,
    LeaderChanges,
}

impl OutcomeName {
    /// All variants, in the order in which tables show them.
    pub const ALL: [Self; 11] = [
        Self::Acknowledged,
        Self::Lost,
        Self::Duplicated,
        Self::Reordered,
        Self::Skipped,
        Self::Reprocessed,
        Self::Failed,
        Self::WriteOutage,
        Self::ReadOutage,
        Self::Offline,
        Self::LeaderChanges,
    ];

    /// Returns the key in a scenario's `[expect]` table.
    pub fn key(self) -> &'static str {
        match self {
            Self::Acknowledged => "acknowledged",
            Self::Lost => "lost",
            Self::Duplicated => "duplicated",
            Self::Reordered => "reordered",
            Self::Skipped => "skipped",
            Self::Reprocessed => "reprocessed",
            Self::Failed => "failed",
            Self::WriteOutage => "write_outage",
            Self::ReadOutage => "read_outage",
            Self::Offline => "offline",
            Self::LeaderChanges => "leader_changes",
        }
    }

    /// Returns whether the value is a time in milliseconds, and not a count.
    pub fn is_time(self) -> bool {
        matches!(self, Self::WriteOutage | Self::ReadOutage)
    }

    /// Formats a value for people: `271` or `20.3 s`.
    pub fn format(self, value: u64) -> String {
        if self.is_time() { format!("{:.1} s", value as f64 / 1e3) } else { value.to_string() }
    }
}

impl Outcomes {
    fn field(&mut self, name: OutcomeName) -> &mut Option<u64> {
        match name {
            OutcomeName::Acknowledged => &mut self.acknowledged,
            OutcomeName::Lost => &mut self.lost,
            OutcomeName::Duplicated => &mut self.duplicated,
            OutcomeName::Reordered => &mut self.reordered,
            OutcomeName::Skipped => &mut self.skipped,
            OutcomeName::Reprocessed => &mut self.reprocessed,
            OutcomeName::Failed => &mut self.failed,
            OutcomeName::WriteOutage => &mut self.write_outage_ms,
            OutcomeName::ReadOutage => &mut self.read_outage_ms,
            OutcomeName::Offline => &mut self.offline,
            OutcomeName::LeaderChanges => &mut self.leader_changes,
        }
    }

    /// Returns one outcome.
    pub fn get(mut self, name: OutcomeName) -> Option<u64> {
        *self.field(name)
    }

    /// Sets one outcome.
    pub fn set(&mut self, name: OutcomeName, value: Option<u64>) {
        *self.field(name) = value;
    }
}

#[cfg(test)]
mod tests;

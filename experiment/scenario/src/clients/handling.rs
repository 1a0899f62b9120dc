//! Pure. How a group member passes the records of a poll to the application's handler, and when it commits them.

use super::ClientOptions;
use libraries::profile::Behaviour;
use std::time::Duration;

/// The time between commits with Spring's `AckMode.TIME`.
const ACK_TIME: Duration = Duration::from_secs(5);

/// How a member passes records to its handler. The default is the usual loop around the Java consumer's `poll`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordHandling {
    /// The records that the member commits together, or releases together for auto-commit.
    pub commit_unit: CommitUnit,
    /// Whether it does so before the handler has processed them, so that a crash can skip them.
    pub commits_on_delivery: bool,
    /// Whether the poll interval restarts after each record, and a rebalance can start there.
    pub delivers_single_records: bool,
    /// Whether each partition has a handler of its own.
    pub is_concurrent: bool,
    /// How often the handler may fail on a record before the library skips it, if the library deals with failures.
    pub attempts_max: Option<u32>,
}

/// The records that a member commits together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CommitUnit {
    /// All records of a poll.
    #[default]
    Poll,
    /// Those of one partition.
    Partition,
    /// Each record alone.
    Record,
}

impl ClientOptions {
    /// Returns how a member of a group passes records to its handler.
    pub fn record_handling(&self) -> RecordHandling {
        let commit_unit = match self.text("commit.unit") {
            "record" => CommitUnit::Record,
            "partition" => CommitUnit::Partition,
            _ => CommitUnit::Poll,
        };
        RecordHandling {
            commit_unit,
            commits_on_delivery: self.is("commit.on.delivery", "true") && self.is("enable.auto.commit", "true"),
            delivers_single_records: self.has(Behaviour::DeliversSingleRecords),
            is_concurrent: self.has(Behaviour::ConcurrentPartitions),
            attempts_max: self.text("handler.attempts").parse().ok(),
        }
    }

    /// Returns the library's key that limits the time of a handler, if it has such a limit.
    pub fn poll_limit_key(&self) -> Option<&'static str> {
        self.library.profile().key_for("max.poll.interval.ms", self.role).map(|key| key.name.as_str())
    }

    /// Returns the time between automatic commits, or `None` if the member waits for each commit.
    pub(super) fn auto_commit_interval(&self) -> Option<Duration> {
        if self.is("enable.auto.commit", "true") {
            Some(self.time("auto.commit.interval.ms")).filter(|interval| !interval.is_zero())
        } else {
            self.is("commit.unit", "time").then_some(ACK_TIME)
        }
    }
}

//! The operations of a group coordinator, in the order in which it runs them.
//!
//! A response shows what a request has done only after a commit, and a timer has no response at all. These events give
//! the simulator's model of a group the moment of each step. They say what has caused an operation, and the model works
//! out what it must do. They are only [shown](runtime::observe::show).

use groups::decision::GroupDecision;
use protocol::{coordinator::CoordinatorTime, ids::TopicPartition};
use runtime::observe::{Digest, Event};

/// The cause or the end of one operation on the groups of a partition of `__consumer_offsets`. An operation that has no
/// other cause is the work of the request whose handler is being polled, if there is one.
#[derive(Clone, Debug)]
pub enum GroupOperationEvent {
    /// The operation runs the timers that have expired.
    TimersRun(TopicPartition),
    /// The operation puts the timers off, because the partition accepts no appends.
    TimersPostponed(TopicPartition),
    /// The operation does nothing, because a regular expression of its heartbeat is unresolved or invalid.
    StoppedAtRegex(TopicPartition),
    /// The operation has ended. It has no such event if it has left the shard to be reloaded.
    Ended {
        /// The partition of `__consumer_offsets`.
        partition: TopicPartition,
        /// The coordinator's clocks.
        clock: CoordinatorTime,
        /// Whether its records, if it has any, are in the log.
        is_appended: bool,
        /// The number of JoinGroup and SyncGroup requests that it has answered.
        responses: usize,
        /// What the coordinator says that it has decided.
        decisions: Vec<GroupDecision>,
    },
}

impl Event for GroupOperationEvent {
    fn kind(&self) -> &'static str {
        match self {
            Self::TimersRun(_) => "group-timers-run",
            Self::TimersPostponed(_) => "group-timers-postponed",
            Self::StoppedAtRegex(_) => "heartbeat-stopped-at-regex",
            Self::Ended { .. } => "group-operation-ended",
        }
    }

    /// These events are no part of the trace.
    fn digest(&self, _into: &mut Digest) {}
}

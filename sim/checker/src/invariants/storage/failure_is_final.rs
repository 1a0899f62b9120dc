//! Pure. After a write or an fsync of a log fails, nothing is appended to the log or reported as durable until it is
//! reopened. The contents of the device are unknown, and a later successful fsync does not cover the dropped pages
//! (KIP-112; Rebello and others, 2020: "Can applications recover from fsync failures?").

use crate::invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict};
use collections::SortedSet;
use protocol::ids::{BrokerId, TopicPartition};
use runtime::observe::Event;
use storage::event::LogEvent;

/// Detects appends and fsyncs on a log that has had an I/O error.
pub const INVARIANT: Invariant = Invariant {
    name: "failure_is_final",
    description: "after a failed write or sync, a log accepts no appends or syncs until it is reopened",
    ..Invariant::stateful::<FailureIsFinal>(&[EventKind::Log])
};

#[derive(Default)]
struct FailureIsFinal {
    failed: SortedSet<(BrokerId, TopicPartition)>,
}

impl Check for FailureIsFinal {
    fn check(&mut self, _ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Log(event) = observed.event else { return Ok(()) };
        let broker = observed.broker;
        match event {
            LogEvent::Failed { partition, .. } => {
                self.failed.insert((broker, *partition));
            }
            LogEvent::Opened { partition, .. } => {
                self.failed.remove(&(broker, *partition));
            }
            LogEvent::Appended { partition, base_offset: offset, .. }
            | LogEvent::Synced { partition, up_to: offset }
            | LogEvent::Journaled { partition, up_to: offset }
                if self.failed.contains(&(broker, *partition)) =>
            {
                let kind = event.kind();
                return fail!(
                    Replica(broker, *partition),
                    "{partition}: {kind} at {offset} on broker {broker} after an I/O error"
                );
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders};
    use protocol::ids::Offset;
    use storage::event::AppendOrigin;

    fn failed() -> Fixture {
        let fixture = Fixture::new(INVARIANT).append(1, 0, 0, 9, AppendOrigin::Leader);
        fixture.log(1, LogEvent::Failed { partition: orders(), writing: Offset(1) })
    }

    #[test]
    fn check_fails_when_append_follows_io_error() {
        assert_eq!(failed().verdict, Ok(()));
        assert_violation(
            failed().append(1, 1, 0, 9, AppendOrigin::Leader).verdict,
            "log-appended at 1 on broker 1 after an I/O error",
        );
        assert_eq!(failed().append(2, 0, 0, 9, AppendOrigin::Follower).verdict, Ok(()), "other brokers are unaffected");
    }

    #[test]
    fn check_fails_when_sync_succeeds_after_io_error() {
        let synced = LogEvent::Synced { partition: orders(), up_to: Offset(1) };
        assert_violation(failed().log(1, synced).verdict, "log-synced at 1 on broker 1 after an I/O error");
    }

    #[test]
    fn check_allows_append_after_log_is_reopened() {
        let start = Offset(0);
        let end = Offset(1);
        let opened =
            LogEvent::Opened { partition: orders(), log_start_offset: start, log_end_offset: end, truncated_bytes: 0 };
        assert_eq!(failed().log(1, opened).append(1, 1, 0, 9, AppendOrigin::Leader).verdict, Ok(()));
    }
}

//! Pure. Definite errors: a record that was definitively rejected is in no log, so no consumer ever reads it (`Errors`
//! that are not retriable or are returned before the append, after which a correct client fails the send).

use crate::{
    event::{
        ClientEvent,
        observed::{AnyEvent, EventKinds, ObservedEvent},
    },
    invariants::{Invariant, Reliance},
    ledger::Ledger,
};
use history::outcomes::RecordRemoval;

/// Detects reads of records whose send failed definitively.
pub struct RejectedRecordsAreNeverRead;

impl Invariant for RejectedRecordsAreNeverRead {
    fn name(&self) -> &'static str {
        "rejected_records_are_never_read"
    }

    fn description(&self) -> &'static str {
        "36: a rejected record is never read"
    }

    fn reliance(&self) -> Reliance {
        Reliance::Nothing
    }

    fn holds_in_history(&self, _removal: RecordRemoval) -> bool {
        true
    }

    fn check_kinds(&self) -> EventKinds {
        EventKinds::CLIENT
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        let (AnyEvent::Client(ClientEvent::SendRejected { to: tp, tag, .. })
        | AnyEvent::Client(ClientEvent::Polled { from: tp, tag, .. })) = observed.event
        else {
            return Ok(());
        };
        match ledger.sent.get(*tag) {
            Some(sent) if sent.rejected && sent.read => {
                Err(format!("record {tag} was rejected, but was read from {tp}"))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, named_partition, tag};

    #[test]
    fn check_fails_when_rejected_record_is_read() {
        let rejected = || ClientEvent::SendRejected { to: named_partition(), tag: tag(1), error: "too large".into() };
        assert!(Fixture::new(RejectedRecordsAreNeverRead).client(rejected()).polled(2, 5, 0).verdict.is_ok());
        assert!(Fixture::new(RejectedRecordsAreNeverRead).client(rejected()).polled(1, 5, 0).verdict.is_err());
        assert!(
            Fixture::new(RejectedRecordsAreNeverRead).invoked(1).polled(1, 5, 0).client(rejected()).verdict.is_err()
        );
    }
}

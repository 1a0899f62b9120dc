//! Pure. If a producer reports that a record was definitely not written, no consumer reads it, before or afterwards.
//! Such a report follows an error that is not retriable, or that the broker returns before it appends (Kafka's
//! `Errors`).
//!
//! A send with an unknown result, such as a timeout, may be read. The check looks at polls, and not at the logs.

use crate::{
    event::ClientEvent,
    invariants::{AnyEvent, EventKind, InHistory, Invariant, Ledger, ObservedEvent, Tier, Verdict},
};

/// Detects reads of records whose send failed definitively.
pub const INVARIANT: Invariant = Invariant {
    name: "rejected_records_are_never_read",
    description: "a rejected record is never read",
    tier: Tier::Guarantee,
    in_history: InHistory::Always,
    ..Invariant::stateless(&[EventKind::Client], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let (AnyEvent::Client(ClientEvent::SendRejected { to: tp, tag, .. })
    | AnyEvent::Client(ClientEvent::Polled { from: tp, tag, .. })) = observed.event
    else {
        return Ok(());
    };
    match ledger.sent.get(*tag) {
        Some(sent) if sent.rejected && sent.read => fail!(
            Record(*tag, tp.by_id(), Vec::from_iter(sent.offset)),
            "record {tag} was rejected, but was read from {tp}"
        ),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, named_partition, tag};

    #[test]
    fn check_fails_when_rejected_record_is_read() {
        let cause = crate::event::RejectionCause::BufferFull;
        let rejected = || ClientEvent::SendRejected { to: named_partition(), tag: tag(1), cause, error: String::new() };
        assert_eq!(Fixture::new(INVARIANT).client(rejected()).polled(2, 5, 0).verdict, Ok(()));
        assert_violation(
            Fixture::new(INVARIANT).client(rejected()).polled(1, 5, 0).verdict,
            "was rejected, but was read",
        );
        assert_violation(
            Fixture::new(INVARIANT).invoked(1).polled(1, 5, 0).client(rejected()).verdict,
            "was rejected, but was read",
        );
    }
}

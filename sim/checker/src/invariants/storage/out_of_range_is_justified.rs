//! Pure. A broker returns `OFFSET_OUT_OF_RANGE` only for an offset below its log start offset or, as leader, beyond its
//! log end offset (KIP-392, KAFKA-9543). The error makes a consumer reset its position.

use crate::invariants::{AnyEvent, EventKind, ExemptionScope, Invariant, Ledger, ObservedEvent};
use broker_events::ReplicaEvent;

/// Detects spurious `OFFSET_OUT_OF_RANGE` errors.
pub const INVARIANT: Invariant = Invariant {
    name: "out_of_range_is_justified",
    description: "OFFSET_OUT_OF_RANGE is never returned for an offset that exists",
    exempts: ExemptionScope::Nothing,
    ..Invariant::stateless(&[EventKind::Replica], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
    let AnyEvent::Replica(ReplicaEvent::OutOfRange { partition, offset, leading }) = observed.event else {
        return Ok(());
    };
    let Some(replica) = ledger.nodes.replica(observed.broker, *partition) else { return Ok(()) };
    let start = replica.log_start_offset;
    let end = replica.log_end_offset;
    if *offset < start || (*leading && *offset > end) {
        return Ok(());
    }
    let broker = observed.broker;
    Err(format!("{partition}: broker {broker} reports offset {offset} out of range; its log is {start} to {end}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders};
    use protocol::ids::Offset;
    use storage::event::AppendOrigin;

    #[test]
    fn check_fails_when_valid_offset_is_reported_out_of_range() {
        let verdict = |offset, leading| {
            let error = ReplicaEvent::OutOfRange { partition: orders(), offset: Offset(offset), leading };
            Fixture::new(INVARIANT).append(1, 0, 0, 9, AppendOrigin::Leader).replica(1, error).verdict
        };
        assert_eq!(verdict(2, true), Ok(()));
        assert_violation(verdict(1, true), "reports offset 1 out of range");
        // A follower may be behind its leader.
        assert_violation(verdict(2, false), "reports offset 2 out of range");
    }
}

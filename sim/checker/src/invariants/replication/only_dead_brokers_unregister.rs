//! Pure. Only a fenced broker is unregistered. Unregistering a live broker would remove it from every ISR.

use crate::invariants::{EventKind, Invariant, Ledger, ObservedEvent, Verdict};
use metadata::record::Record;

/// Checks that a broker is fenced before each `UnregisterBroker` record.
pub const INVARIANT: Invariant = Invariant {
    name: "only_dead_brokers_unregister",
    description: "only a fenced broker is unregistered",
    ..Invariant::stateless(&[EventKind::Replica, EventKind::Controller], check)
};

fn check(ledger: &mut Ledger, _observed: &ObservedEvent<'_>) -> Verdict {
    let Some((_, Record::UnregisterBroker { broker_id, .. }, before)) = &ledger.metadata.new_record else {
        return Ok(());
    };
    let is_active = before.broker(*broker_id).is_some_and(|broker| !broker.fenced);
    if is_active {
        return fail!(Node(*broker_id), "broker {broker_id} was unregistered while it was not fenced");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation};
    use protocol::ids::{BrokerEpoch, BrokerId};

    #[test]
    fn check_fails_when_unfenced_broker_is_unregistered() {
        let broker_id = BrokerId(3);
        let broker_epoch = BrokerEpoch(2);
        let fixture = || Fixture::new(INVARIANT).cluster();
        let unregister = || Record::UnregisterBroker { broker_id, broker_epoch };
        assert_violation(fixture().record(unregister()).verdict, "unregistered while it was not fenced");
        assert_eq!(
            fixture().record(Record::FenceBroker { broker_id, broker_epoch }).record(unregister()).verdict,
            Ok(())
        );
    }
}

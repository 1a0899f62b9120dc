//! Pure. A broker gets a *broker epoch* when it registers with the controller. No two processes get the same one, and a
//! broker that restarts gets a larger one than it had (KIP-631, KIP-903).

use crate::{
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Guarantee,
};
use broker_events::ReplicaEvent;
use collections::SortedMap;
use protocol::ids::{BrokerEpoch, BrokerId};

/// Detects broker epochs that are reused or that decrease.
pub const INVARIANT: Invariant = Invariant {
    name: "one_broker_epoch",
    description: "a broker epoch identifies one incarnation of one broker",
    needs: &[Guarantee::MetadataHistory],
    ..Invariant::stateful::<OneBrokerEpoch>(&[EventKind::Replica])
};

#[derive(Default)]
struct OneBrokerEpoch {
    owners: SortedMap<BrokerEpoch, (BrokerId, u32)>,
    largest: SortedMap<BrokerId, BrokerEpoch>,
}

impl Check for OneBrokerEpoch {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Replica(ReplicaEvent::Registered { broker_epoch }) = observed.event else { return Ok(()) };
        let broker = observed.broker;
        let incarnation = ledger.nodes.incarnation(broker);
        let (owner, first) = *self.owners.entry(*broker_epoch).or_insert((broker, incarnation));
        if (owner, first) != (broker, incarnation) {
            return fail!(
                Node(broker),
                "broker epoch {broker_epoch} is used by incarnation {first} of {owner} and incarnation \
                         {incarnation} of {broker}"
            );
        }
        match self.largest.insert(broker, *broker_epoch) {
            Some(before) if before > *broker_epoch => {
                fail!(Node(broker), "broker epoch of {broker} decreased from {before} to {broker_epoch}")
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::ClusterEvent;
    use crate::invariants::fixture::{Fixture, assert_violation};

    fn registered(epoch: i64) -> ReplicaEvent {
        ReplicaEvent::Registered { broker_epoch: BrokerEpoch(epoch) }
    }

    fn fixture() -> Fixture {
        Fixture::new(INVARIANT).inject(ClusterEvent::Started { broker: 1 }).replica(1, registered(5))
    }

    #[test]
    fn check_fails_when_two_brokers_share_broker_epoch() {
        assert_eq!(fixture().replica(2, registered(6)).verdict, Ok(()));
        assert_violation(
            fixture().replica(2, registered(5)).verdict,
            "is used by incarnation 1 of 1 and incarnation 0 of 2",
        );
    }

    #[test]
    fn check_fails_when_broker_epoch_does_not_increase_after_restart() {
        assert_eq!(fixture().replica(1, registered(5)).verdict, Ok(()));
        let restarted = || fixture().inject(ClusterEvent::Started { broker: 1 });
        assert_eq!(restarted().replica(1, registered(7)).verdict, Ok(()));
        assert_violation(
            restarted().replica(1, registered(5)).verdict,
            "is used by incarnation 1 of 1 and incarnation 2 of 1",
        );
        assert_violation(restarted().replica(1, registered(4)).verdict, "decreased from 5 to 4");
    }
}

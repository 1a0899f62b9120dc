//! Pure. No controller founds a quorum once the cluster has metadata, whichever logs are lost and whoever is silent. An
//! operator can found a second one with `format --standalone`, and no broker of the first may then appear in it.
//! `metadata_prefixes_agree` checks the other direction: that no node applies a record of the second.

use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
};
use metadata::event::ControllerEvent;

/// Detects a second founding, and two quorums that mix.
pub const INVARIANT: Invariant = Invariant {
    name: "quorum_is_founded_once",
    description: "only an operator founds a second quorum, and no broker of the first one joins it",
    ..Invariant::stateless(&[EventKind::Controller, EventKind::Simulator], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let node = observed.broker;
    let end = ledger.metadata.image.offset();
    match observed.event {
        AnyEvent::Controller(ControllerEvent::Founded) if end.0 > 0 => {
            fail!(
                Quorum,
                "controller {node} founds a quorum, although the cluster has committed {end} metadata records"
            )
        }
        AnyEvent::Simulator(ClusterEvent::JoinedSecondQuorum { broker }) => {
            fail!(Quorum, "broker {broker} is registered in the second quorum of controller {node}")
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation};

    #[test]
    fn check_fails_when_cluster_is_founded_again_or_broker_joins_second_quorum() {
        let found = |fixture: Fixture| fixture.observe(1, AnyEvent::Controller(&ControllerEvent::Founded));
        let cluster = || found(Fixture::new(INVARIANT)).cluster();
        assert_eq!(cluster().verdict, Ok(()));
        assert_violation(found(cluster()).verdict, "controller 1 founds a quorum");
        assert_violation(
            cluster().inject(ClusterEvent::JoinedSecondQuorum { broker: 2 }).verdict,
            "is registered in the second quorum",
        );
    }
}

//! Pure. A node's process exits without being stopped only if its disks fail or belong to another node. An exit for any
//! other reason removes a healthy replica or controller from the cluster.

use crate::event::ClusterEvent;
use crate::invariants::{AnyEvent, EventKind, ExemptionScope, Invariant, Ledger, ObservedEvent};

/// Detects unjustified process exits.
pub const INVARIANT: Invariant = Invariant {
    name: "node_runs_until_stopped",
    description: "a node exits without being stopped only if its disks fail",
    exempts: ExemptionScope::Nothing,
    ..Invariant::stateless(&[EventKind::Simulator], check)
};

fn check(_ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
    match observed.event {
        AnyEvent::Simulator(ClusterEvent::Exited { broker, justified: false }) => {
            Err(format!("node {broker} exited unexpectedly, although its disks are healthy"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::Fixture;

    #[test]
    fn check_fails_when_process_exits_with_healthy_disks() {
        let exited = |justified| Fixture::new(INVARIANT).inject(ClusterEvent::Exited { broker: 1, justified });
        assert!(exited(false).verdict.is_err());
        assert!(exited(true).verdict.is_ok());
    }
}

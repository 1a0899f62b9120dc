//! Pure. A node's process exits without being stopped only if its disks fail or belong to another node. An exit for any
//! other reason removes a healthy replica or controller from the cluster.

use crate::{
    event::{
        ClusterEvent,
        observed::{AnyEvent, EventKinds, ObservedEvent},
    },
    invariants::{Invariant, Reliance},
    ledger::Ledger,
};

/// Detects unjustified process exits.
pub struct NodeRunsUntilStopped;

impl Invariant for NodeRunsUntilStopped {
    fn name(&self) -> &'static str {
        "node_runs_until_stopped"
    }

    fn description(&self) -> &'static str {
        "90: a node exits without being stopped only if its disks fail"
    }

    fn reliance(&self) -> Reliance {
        Reliance::Nothing
    }

    fn check_kinds(&self) -> EventKinds {
        EventKinds::SIMULATOR
    }

    fn check(&mut self, _ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        match observed.event {
            AnyEvent::Simulator(ClusterEvent::Exited { broker, justified: false }) => {
                Err(format!("node {broker} exited unexpectedly, although its disks are healthy"))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::Fixture;

    #[test]
    fn check_fails_when_process_exits_with_healthy_disks() {
        let exited =
            |justified| Fixture::new(NodeRunsUntilStopped).inject(ClusterEvent::Exited { broker: 1, justified });
        assert!(exited(false).verdict.is_err());
        assert!(exited(true).verdict.is_ok());
    }
}

//! Pure. A node's process does not exit by itself, which would take a healthy replica or controller from the cluster.
//! It may exit only if:
//!
//! - its disks fail, or belong to another node;
//! - it has to restart because a log directory that has timed out answers again, and no other hangs;
//! - it has to restart because the controllers were restored from a backup;
//! - it refuses to start because a file is corrupt, or because it has two different logs of one partition.
//!
//! The simulator decides whether an exit has such a reason, and this file reports the result.

use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
};
use protocol::ids::BrokerId;

/// Detects unjustified process exits.
pub const INVARIANT: Invariant = Invariant {
    name: "node_runs_until_stopped",
    description: "a node exits without being stopped only for a cause, such as failed disks",
    tier: Tier::Guarantee,
    ..Invariant::stateless(&[EventKind::Simulator], check)
};

fn check(_ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    match observed.event {
        AnyEvent::Simulator(ClusterEvent::Exited { broker, justified: false }) => {
            fail!(
                Node(BrokerId(*broker)),
                "node {broker} exited unexpectedly: the state of its disks is no reason for that"
            )
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation};

    #[test]
    fn check_fails_when_process_exits_with_healthy_disks() {
        let exited = |justified| Fixture::new(INVARIANT).inject(ClusterEvent::Exited { broker: 1, justified });
        assert_violation(exited(false).verdict, "exited unexpectedly");
        assert_eq!(exited(true).verdict, Ok(()));
    }
}

//! Pure. Liveness: after all faults are healed and before the run's deadline, the cluster has an active controller,
//! every partition has a leader and a full ISR, and new records can be produced and consumed.
//!
//! This file only reports the result. The simulator does the waiting, in `sim/src/run/ending.rs`. It also waits for
//! reassignments and share groups, and asks less of a partition that has lost more replicas than it can spare.

use crate::invariants::{InHistory, Invariant, Ledger, RunEnd, Tier, Verdict};

/// Reports a cluster that did not recover before the deadline.
pub const INVARIANT: Invariant = Invariant {
    name: "settles",
    description: "after all faults are healed, the cluster recovers before the deadline",
    tier: Tier::Guarantee,
    in_history: InHistory::Always,
    ..Invariant::at_end(at_end)
};

fn at_end(_ledger: &mut Ledger, end: &RunEnd) -> Verdict {
    end.unsettled.as_ref().map_or(Ok(()), |why| fail!(Cluster, "{why}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation};

    #[test]
    fn check_fails_when_cluster_does_not_recover() {
        let end = RunEnd { unsettled: Some("orders-0 has no leader".into()), ..RunEnd::default() };
        assert_eq!(Fixture::new(INVARIANT).end(&RunEnd::default()), Ok(()));
        assert_violation(Fixture::new(INVARIANT).end(&end), "orders-0 has no leader");
    }
}

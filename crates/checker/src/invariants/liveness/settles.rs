//! Pure. Liveness: after all faults are healed and before the run's deadline, the cluster has an active controller,
//! every partition has a leader and a full ISR, and new records can be produced and consumed.

use crate::{
    invariants::{Invariant, Reliance, RunEnd},
    ledger::Ledger,
};
use history::outcomes::RecordRemoval;

/// Reports a cluster that did not recover before the deadline.
pub struct Settles;

impl Invariant for Settles {
    fn name(&self) -> &'static str {
        "settles"
    }

    fn description(&self) -> &'static str {
        "70: after all faults are healed, the cluster recovers before the deadline"
    }

    fn reliance(&self) -> Reliance {
        Reliance::Nothing
    }

    fn holds_in_history(&self, _removal: RecordRemoval) -> bool {
        true
    }

    fn at_end(&mut self, _ledger: &mut Ledger, end: &RunEnd) -> Result<(), String> {
        end.unsettled.clone().map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::Fixture;

    #[test]
    fn check_fails_when_cluster_does_not_recover() {
        let end = RunEnd { unsettled: Some("orders-0 has no leader".into()), ..RunEnd::default() };
        assert!(Fixture::new(Settles).end(&RunEnd::default()).is_ok());
        assert!(Fixture::new(Settles).end(&end).is_err());
    }
}

//! Pure. No. 70: after everything is healed there is an active controller, every partition has a leader and all of its
//! replicas in sync, and fresh records are written and read, within the run's deadline.

use super::{Invariant, RunEnd};
use crate::ledger::Ledger;

/// See the module.
pub struct Settles;

impl Invariant for Settles {
    fn name(&self) -> &'static str {
        "settles"
    }

    fn description(&self) -> &'static str {
        "70: once healed, the cluster becomes whole again in time"
    }

    fn at_end(&mut self, _ledger: &mut Ledger, end: &RunEnd) -> Result<(), String> {
        end.unsettled.clone().map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::{super::fixture::Fixture, *};

    #[test]
    fn check_fails_when_cluster_does_not_recover() {
        let end = RunEnd { unsettled: Some("orders-0 has no leader".into()), ..RunEnd::default() };
        assert!(Fixture::new(Settles).end(&RunEnd::default()).is_ok());
        assert!(Fixture::new(Settles).end(&end).is_err());
    }
}

//! Pure. No. 86: only a broker that is gone is unregistered: one that the controllers take for running would lose its place in every
//! in-sync set.

use super::Invariant;
use crate::{
    ledger::Ledger,
    observed::{Kinds, Observed},
};
use metadata::record::Record;

/// See above.
pub struct UnregisteredAreGone;

impl Invariant for UnregisteredAreGone {
    fn name(&self) -> &'static str {
        "unregistered_are_gone"
    }

    fn claim(&self) -> &'static str {
        "86: only a broker that is gone is unregistered"
    }

    fn judges(&self) -> Kinds {
        Kinds::REPLICA | Kinds::CONTROLLER
    }

    fn check(&mut self, ledger: &mut Ledger, _observed: &Observed<'_>) -> Result<(), String> {
        let Some((_, Record::UnregisterBroker { broker_id, .. }, before)) = &ledger.new_record else { return Ok(()) };
        let is_active = before.broker(*broker_id).is_some_and(|broker| !broker.fenced);
        if is_active {
            return Err(format!("broker {broker_id} is unregistered while it runs"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{super::stories::Story, *};
    use protocol::ids::{BrokerEpoch, BrokerId};

    #[test]
    fn broker_that_is_unregistered_while_it_runs_is_found() {
        let (broker_id, broker_epoch) = (BrokerId(3), BrokerEpoch(2));
        let story = || Story::new(UnregisteredAreGone).cluster();
        let unregister = || Record::UnregisterBroker { broker_id, broker_epoch };
        assert!(story().record(unregister()).verdict.is_err());
        assert!(story().record(Record::FenceBroker { broker_id, broker_epoch }).record(unregister()).verdict.is_ok());
    }
}

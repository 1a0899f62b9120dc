//! Pure. The part of the dispatcher that decides whether a failed check is excused, and counts each excuse.
//!
//! Every invariant checks every event, whatever the faults were. A failure is excused only if its own entity has lost a
//! guarantee that the invariant needs, or by an exception that the invariant has declared.

use super::{Invariant, Verdict};
use crate::ledger::{Entity, Exemption, Guarantee, Ledger};

/// Returns whether an entity has lost one of these guarantees, and counts the exemption.
pub(super) fn is_excused(ledger: &Ledger, needs: &[Guarantee], entity: &Entity) -> bool {
    let Some(lost) = needs.iter().find(|guarantee| ledger.has_lost(entity, **guarantee)) else { return false };
    ledger.exemptions.count(lost.exemption());
    true
}

impl Invariant {
    /// Returns the exemptions that can excuse a failure of this invariant.
    pub fn exemptions(&self) -> impl Iterator<Item = Exemption> {
        self.needs.iter().map(|guarantee| guarantee.exemption()).chain(self.exceptions.iter().copied())
    }

    /// Drops a failure that is excused. The dispatcher does this with the result of every check. A check calls it only
    /// where it has more to judge, which an excused failure must not hide.
    pub(super) fn judge(&self, ledger: &Ledger, verdict: Verdict) -> Verdict {
        verdict.or_else(|failure| if self.is_excused(ledger, &failure.entity) { Ok(()) } else { Err(failure) })
    }

    /// Returns whether a failure that concerns this entity is excused. Ask only if the check would otherwise fail.
    pub(super) fn is_excused(&self, ledger: &Ledger, entity: &Entity) -> bool {
        if !is_excused(ledger, self.needs, entity) {
            return false;
        }

        // Only its commit promises the record of a transaction, and the invariants of transactions account for that.
        let is_in_transaction =
            matches!(entity, Entity::Record(tag, ..) if ledger.client_transactions.transaction_of(*tag).is_some());
        if !is_in_transaction {
            ledger.exemptions.excuse_harm(self.harm);
        }
        true
    }

    /// Counts one use of an exception, whose condition the check has found to hold. Returns `true`, so that it can end
    /// that condition. Call it only if the check would otherwise fail.
    pub(super) fn grants(&self, ledger: &Ledger, exception: Exemption) -> bool {
        assert!(self.exemptions().any(|declared| declared == exception), "{} lacks {exception:?}", self.name);
        ledger.exemptions.count(exception);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::{
        all,
        fixture::{Fixture, orders, producer},
    };
    use protocol::ids::{BrokerId, Offset, ProducerId};
    use storage::event::LogEvent;

    /// Returns the ledger after broker 2 was elected with the record of producer 7, but without that of producer 8.
    fn ledger() -> Ledger {
        let fixture = Fixture::default().cluster().data(producer(7, 0)).data(producer(8, 0));
        fixture.log(2, LogEvent::Restarted { partition: orders(), at: Offset(1) }).elect_uncleanly(2, 1, 1).ledger
    }

    fn invariant(name: &str) -> Invariant {
        all().into_iter().find(|invariant| invariant.name == name).unwrap()
    }

    #[test]
    fn loss_excuses_only_replicas_that_may_have_lost_records() {
        let ledger = ledger();
        let is_excused = |name, id| invariant(name).is_excused(&ledger, &Entity::Replica(BrokerId(id), orders()));
        assert!(is_excused("prefixes_agree", 1));
        assert!(!is_excused("prefixes_agree", 2) && !is_excused("one_leader_per_epoch", 1));
        assert_eq!(ledger.exemption_rules().counts(), [("superseded_replica".to_owned(), 1)].into());
    }

    #[test]
    fn loss_excuses_only_producers_of_lost_batches() {
        let is_excused =
            |id| invariant("decisions_are_stable").is_excused(&ledger(), &Entity::Producer(ProducerId(id)));
        assert_eq!([7, 8].map(is_excused), [false, true]);
    }

    #[test]
    #[should_panic = "prefixes_agree lacks LateCommit"]
    fn check_cannot_use_exception_that_it_has_not_declared() {
        invariant("prefixes_agree").grants(&ledger(), Exemption::LateCommit);
    }
}

//! Pure. The reasons for which an invariant accepts what would otherwise be a violation. A run counts each use, and a
//! sweep prints the counts, so that an exemption which hides much is noticed.
//!
//! Most are the loss of a [`Guarantee`](super::Guarantee). The others are the exceptions of single rules. Each has a
//! mutant that it must not excuse, in `sim/src/mutants/guards.toml`.
//!
//! An exemption decides only whether gregor is blamed. If a client was harmed, an outcome must show it.
//!
//! Checks that never start are not counted. These are the deadlines during a fault, the progress of consumers of a
//! topic that has lost records, and `quarantine_has_cause` after an unclean election. Once a transaction has lost a
//! marker or its decision, it may stay open for good, as in Kafka, so the run also stops waiting for transactions to
//! end.

use collections::{SortedMap, SortedSet};
use history::outcomes::OutcomeName;
use std::cell::RefCell;

/// Why a check that failed is not a violation. `docs/invariants.md` lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exemption {
    /// The faults destroyed the record at this offset, or the one at which the consumer was.
    LostRecord,
    /// The replica may still have records that its partition has lost, and has not caught up or led since.
    SupersededReplica,
    /// The faults destroyed a record of the group.
    LostGroupState,
    /// The faults destroyed a record, a marker or a coordinator's state of the transactional id.
    LostTransactionState,
    /// The partition has lost records, or some partition has and the check concerns no single one.
    LossInPartition,
    /// The faults exceed what the partition tolerates, and its replicas have not all caught up since.
    ExceededTolerance,
    /// The controllers were restored from a backup.
    QuorumRestored,
    /// The error of a clock is large enough to explain an early deletion.
    ClockError,
    /// The group's offset expired between two transactions that processed the same input.
    ExpiredOffset,
    /// A late request may have joined or ended a transaction of version 1 (KAFKA-17754).
    LateTransactionRequest,
    /// An offset commit arrived after its member's next one, and moved the offset back over this record.
    LateCommit,
    /// A write to a coordinator's log failed, and the contents of the log are unknown.
    UnreportedWrite,
    /// The records that a replica removes are in a quarantined copy.
    QuarantinedCopy,
    /// A replica outside the ISR truncates committed records to fetch them again.
    RefetchedRecords,
    /// A send without a result may have replaced the value that compaction removed.
    IndeterminateSend,
    /// The final read got a value from one leader, and the next leader has removed it and its expired tombstone.
    ReadAcrossLeaders,
    /// The group has read an earlier topic of the same name.
    RecreatedTopic,
    /// The scenario shortens `producer.id.expiration.ms`.
    ExpiredProducer,
    /// A move between log directories waits for the repair of its log.
    SlowMove,
    /// A static member missed a rebalance, and stayed in its group (KIP-345).
    MissedRebalance,
    /// A consumer group has admitted a classic member that it had removed, and that had not noticed.
    ReadmittedMember,
    /// `buggify!` may have delayed the followers until a write timed out.
    InjectedDelay,
}

impl Exemption {
    /// Returns the name in reports, such as `lost_record`.
    pub fn name(self) -> String {
        let words = format!("{self:?}").chars().fold(String::new(), |mut name, letter| {
            name.extend(letter.is_uppercase().then_some('_'));
            name.push(letter.to_ascii_lowercase());
            name
        });
        words[1..].to_owned()
    }
}

/// The exemptions that have applied in a run. Checks add to it while they read the rest of the ledger.
#[derive(Default)]
pub struct ExemptionLog {
    /// How often each exemption has applied.
    counts: RefCell<SortedMap<Exemption, u64>>,
    /// For each harm that an exemption has excused, the outcomes of which one must show it.
    excused_harms: RefCell<SortedSet<&'static [OutcomeName]>>,
}

impl ExemptionLog {
    /// Counts one use of an exemption. Only the dispatcher calls this.
    pub(crate) fn count(&self, exemption: Exemption) {
        *self.counts.borrow_mut().entry(exemption).or_default() += 1;
    }

    /// Notes that an exemption has excused harm to a client, which one of these outcomes must show.
    pub(crate) fn excuse_harm(&self, outcomes: &'static [OutcomeName]) {
        self.excused_harms.borrow_mut().insert(outcomes);
    }

    pub(super) fn counts(&self) -> SortedMap<Exemption, u64> {
        self.counts.borrow().clone()
    }

    pub(super) fn excused_harms(&self) -> SortedSet<&'static [OutcomeName]> {
        self.excused_harms.borrow().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::assert_violation;
    use crate::ledger::Ledger;
    use history::outcomes::{Measurements, Outcomes};

    #[test]
    fn check_fails_when_no_outcome_shows_an_excused_harm() {
        let ledger = Ledger::default();
        let outcomes = |torn| {
            let outcomes = Outcomes { lost: Some(0), torn: Some(torn), ..Outcomes::default() };
            Measurements { outcomes, ..Measurements::default() }
        };
        assert_eq!(ledger.exemption_rules().check_accounting(&outcomes(0)), Ok(()));
        ledger.exemptions.excuse_harm(&[OutcomeName::Lost, OutcomeName::Torn]);
        assert_violation(
            ledger.exemption_rules().check_accounting(&outcomes(0)),
            "none of these outcomes shows it: lost, torn",
        );
        assert_eq!(ledger.exemption_rules().check_accounting(&outcomes(1)), Ok(()));
    }

    #[test]
    fn documentation_names_the_outcome_of_each_exemption_or_why_there_is_none() {
        let source = include_str!("exemptions.rs");
        let page = include_str!("../../../../docs/invariants.md");
        let variants = source.split_once("pub enum Exemption {").unwrap().1.split_once('}').unwrap().0;
        for variant in variants.lines().filter_map(|line| line.trim().strip_suffix(',')) {
            let names = |row: &&str| row.replace('_', "").starts_with(&format!("| `{}` |", variant.to_lowercase()));
            let harm = page.lines().find(names).and_then(|row| row.split('|').nth(3)).unwrap_or_default();
            let is_shown = OutcomeName::ALL.iter().any(|name| harm.contains(&format!("`{}`", name.key())));
            assert!(is_shown || harm.starts_with(" None: "), "{variant}: {harm}");
        }
    }
}

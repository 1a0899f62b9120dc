//! Pure. KAFKA-17754: before transaction version 2, a request does not say which transaction of a producer epoch it
//! belongs to. A request that got no response may arrive later, and then acts on the current transaction.
//!
//! An anomaly is exempted only if such a request of the same producer epoch exists, and is of a kind that causes this
//! anomaly. One EndTxn excuses one transaction. Nothing is exempted in a transaction of version 2.

use super::{AnomalyKind, Outcome, TransactionHistory};
use crate::event::TransactionName;
use client::UnansweredRequests;
use collections::{SortedMap, SortedSet};
use protocol::transaction::{ProducerIdAndEpoch, TransactionVersion};

/// The unanswered requests that can affect one transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LateRequests {
    /// The EndTxn of an earlier commit may end this transaction.
    commit: bool,
    /// The EndTxn of an earlier abort may end this transaction.
    abort: bool,
    /// A write of an earlier transaction may join this one.
    pub(super) earlier_write: bool,
    /// A write of this transaction may join a later one.
    own_write: bool,
}

/// The unanswered requests of one client's current producer epoch.
struct EpochRequests {
    producer: ProducerIdAndEpoch,
    /// The totals at the beginning of the epoch's first transaction.
    first: UnansweredRequests,
    /// The latest transaction, and the totals at its beginning.
    latest: (TransactionName, UnansweredRequests),
}

#[derive(Default)]
pub(super) struct Exemptions {
    epochs: SortedMap<u32, EpochRequests>,
    /// For each producer epoch, the unanswered EndTxn requests that have not excused a transaction yet.
    unused: SortedMap<ProducerIdAndEpoch, u32>,
    exempted: SortedSet<TransactionName>,
    pub(super) kinds: SortedSet<AnomalyKind>,
}

impl Exemptions {
    pub(super) fn contains(&self, name: TransactionName) -> bool {
        self.exempted.contains(&name)
    }
}

impl TransactionHistory {
    /// Returns whether a delayed request may act on this transaction, or one of its own on a later transaction.
    pub fn may_be_affected_by_late_request(&self, name: TransactionName) -> bool {
        self.transactions.get(&name).is_some_and(|transaction| transaction.late != LateRequests::default())
    }

    /// Accounts for the requests of the client's previous transaction, and returns those that can affect its new one.
    pub(super) fn late_requests(
        &mut self,
        name: TransactionName,
        (producer, version): (ProducerIdAndEpoch, TransactionVersion),
        now: UnansweredRequests,
    ) -> LateRequests {
        let previous = self.exemptions.epochs.remove(&name.client).filter(|epoch| epoch.producer == producer);
        if version.bumps_epoch() {
            return LateRequests::default();
        }
        let first = previous.as_ref().map_or(now, |epoch| epoch.first);
        if let Some(EpochRequests { latest: (previous, before), .. }) = previous {
            self.transaction_mut(previous).late.own_write = now.writes > before.writes;
            let ends = (now.commits + now.aborts).saturating_sub(before.commits + before.aborts);
            *self.exemptions.unused.entry(producer).or_default() += ends;
        }
        self.exemptions.epochs.insert(name.client, EpochRequests { producer, first, latest: (name, now) });
        LateRequests {
            commit: now.commits > first.commits,
            abort: now.aborts > first.aborts,
            earlier_write: now.writes > first.writes,
            own_write: false,
        }
    }

    /// Returns the kinds of the anomalies that a late request has excused.
    pub fn excused_kinds(&self) -> impl Iterator<Item = AnomalyKind> {
        self.exemptions.kinds.iter().copied()
    }

    /// Exempts an anomaly in the writes of a transaction, if a late request can cause it.
    pub(super) fn exempt(&mut self, name: TransactionName, kind: AnomalyKind) -> bool {
        let transaction = &self.transactions[&name];
        let LateRequests { commit, abort, own_write, .. } = transaction.late;
        let (is_by_end, is_by_write) = match kind {
            AnomalyKind::LostCommit => (abort, false),
            AnomalyKind::TornTransaction | AnomalyKind::FatalError => (commit || abort, false),
            _ => (commit, own_write && transaction.outcome == Outcome::Aborted),
        };
        // Only a late abort loses a committed write, whatever else was exempted.
        let is_known = self.exemptions.contains(name) && (kind != AnomalyKind::LostCommit || abort);
        if !is_known && !is_by_write {
            let unused = self.exemptions.unused.get_mut(&transaction.producer);
            let Some(unused) = unused.filter(|unused| is_by_end && **unused > 0) else { return false };
            *unused -= 1;
        }
        self.count_exempted(name, kind);
        true
    }

    /// Exempts an anomaly in a group's offsets, if a late request may have committed, aborted or replaced the offsets
    /// of one of these transactions.
    pub(super) fn exempt_offsets(&mut self, names: &[TransactionName], kind: AnomalyKind) -> bool {
        let affected = names.iter().copied().find(|name| self.may_be_affected_by_late_request(*name));
        affected.inspect(|name| self.count_exempted(*name, kind)).is_some()
    }

    fn count_exempted(&mut self, name: TransactionName, kind: AnomalyKind) {
        self.exemptions.kinds.insert(kind);
        self.stats.forgiven += u64::from(self.exemptions.exempted.insert(name));
    }
}

#[cfg(test)]
mod tests {
    use super::{super::script::Script, *};
    use TransactionVersion::{V1, V2};

    const NONE: UnansweredRequests = UnansweredRequests { inits: 0, writes: 0, commits: 0, aborts: 0 };

    /// Returns a script whose first transaction left these requests unanswered, and whose second has sent a record.
    fn second(version: TransactionVersion, unanswered: UnansweredRequests) -> Script {
        Script::new().version(version).init(1).begin(1).send(1, 0).abort(1).unanswered(unanswered).begin(1).send(1, 2)
    }

    fn verdict(script: Script) -> (Vec<AnomalyKind>, u64) {
        let history = script.final_read().history();
        (history.anomalies().iter().map(|anomaly| anomaly.kind).collect(), history.stats().forgiven)
    }

    #[test]
    fn late_commit_excuses_aborted_read_only_before_version_2() {
        let run = |version, unanswered| verdict(second(version, unanswered).abort(1).read(9, 2));
        let commit = UnansweredRequests { commits: 1, ..NONE };
        let abort = UnansweredRequests { aborts: 1, ..NONE };
        assert_eq!(run(V1, commit), (vec![], 1));
        for (version, unanswered) in [(V2, commit), (V1, NONE), (V1, abort)] {
            assert_eq!(run(version, unanswered), (vec![AnomalyKind::AbortedRead], 0));
        }
    }

    #[test]
    fn late_abort_excuses_one_lost_commit() {
        let lost = |unanswered| second(V1, unanswered).commit(1);
        let abort = UnansweredRequests { aborts: 1, ..NONE };
        assert_eq!(verdict(lost(abort)), (vec![], 1));
        assert_eq!(verdict(lost(abort).begin(1).send(1, 4).commit(1)), (vec![AnomalyKind::LostCommit], 1));
        assert_eq!(verdict(lost(UnansweredRequests { commits: 1, ..NONE })), (vec![AnomalyKind::LostCommit], 0));
    }

    #[test]
    fn exempted_transaction_may_lose_commit_only_with_late_abort() {
        let run = |unanswered| verdict(second(V1, unanswered).read(9, 2).send(1, 3).commit(1));
        assert_eq!(run(UnansweredRequests { commits: 1, ..NONE }), (vec![AnomalyKind::LostCommit], 1));
        assert_eq!(run(UnansweredRequests { commits: 1, aborts: 1, ..NONE }), (vec![], 1));
    }

    #[test]
    fn late_write_excuses_only_read_of_its_own_transaction() {
        let write = UnansweredRequests { writes: 1, ..NONE };
        assert_eq!(verdict(second(V1, write).commit(1).read(9, 0).read(9, 2)), (vec![], 1));
        assert_eq!(verdict(second(V1, write).abort(1).read(9, 2)), (vec![AnomalyKind::AbortedRead], 0));
    }

    #[test]
    fn late_request_excuses_nothing_in_later_epoch() {
        let script = Script::new().version(V1).init(1).begin(1).commit(1);
        let script = script.unanswered(UnansweredRequests { commits: 1, ..NONE }).epoch(1, 1);
        assert_eq!(verdict(script.begin(1).send(1, 0).abort(1).read(9, 0)), (vec![AnomalyKind::AbortedRead], 0));
    }
}

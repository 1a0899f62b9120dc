//! Pure. No aborted read and no dirty read: neither a `read_committed` consumer nor a fetch of stable offsets returns
//! anything of a transaction that its producer has not committed. This includes the consumer of the producer's own
//! client (KIP-98, KIP-447; Adya's G1a).

use crate::invariants::{InHistory, Invariant};
use history::transactions::AnomalyKind;

/// Detects reads of aborted and of open transactions.
pub const INVARIANT: Invariant = Invariant {
    name: "only_committed_transactions_are_read",
    description: "read_committed never returns a record or offset of an aborted or open transaction",
    in_history: InHistory::Always,
    ..Invariant::forbidding(&[AnomalyKind::AbortedRead, AnomalyKind::UndecidedRead])
};

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::TransactionAction,
        invariants::fixture::{PlayScript, Script, assert_violation},
    };

    fn open() -> Script {
        Script::new().init(1).begin(1).send(1, 0).send_offset(1, 5)
    }

    #[test]
    fn check_fails_when_record_is_read_before_commit_or_after_abort() {
        assert_eq!(open().invoke_commit(1).read(9, 0).check(INVARIANT), Ok(()));
        assert_violation(open().read(1, 0).commit(1).check(INVARIANT), "which its producer has not committed");
        assert_violation(open().abort(1).read(9, 0).check(INVARIANT), "which its producer aborted");
    }

    #[test]
    fn check_fails_when_commit_is_rejected_after_record_was_read() {
        let rejected = TransactionAction::CommitRejected { error: "timed out".into() };
        assert_violation(
            open().invoke_commit(1).read(9, 0).act(1, rejected).check(INVARIANT),
            "was read, but its commit was rejected",
        );
    }

    #[test]
    fn check_fails_when_pending_or_aborted_offset_is_fetched() {
        let fetch = |script: Script| script.invoke_fetch().fetched(Some((5, 0))).check(INVARIANT);
        assert_eq!(fetch(open().commit(1)), Ok(()));
        assert_violation(fetch(open()), "which its producer has not committed");
        assert_violation(fetch(open().abort(1)), "which its producer aborted");
    }
}

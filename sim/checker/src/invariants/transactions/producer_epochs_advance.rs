//! Pure. Producer identities as clients see them: a producer id belongs to one transactional id, and each of its epochs
//! to one producer. An epoch is never negative, never decreases, and increases with every `init_transactions` (KIP-98,
//! KIP-360). It also increases when a producer changes its transaction protocol, so that no request or marker of the
//! old protocol is valid under the new one (KAFKA-18227).

use crate::invariants::{InHistory, Invariant};
use history::transactions::AnomalyKind;

/// Detects producer ids and epochs that are reused, negative or decreasing.
pub const INVARIANT: Invariant = Invariant {
    name: "producer_epochs_advance",
    description: "no two producers get the same id and epoch, and an epoch is never negative and never decreases",
    in_history: InHistory::Always,
    ..Invariant::forbidding(&[AnomalyKind::InvalidProducerEpoch])
};

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{PlayScript, Script, assert_violation};
    use protocol::transaction::TransactionVersion::{V1, V2};

    #[test]
    fn check_fails_when_successor_gets_used_or_invalid_identity() {
        let second = |id, producer| Script::new().init_as(1, "a", (7, 3)).init_as(2, id, producer).check(INVARIANT);
        assert_eq!(second("a", (7, 4)), Ok(()));
        assert_eq!(second("a", (8, 0)), Ok(()));
        assert_eq!(second("b", (8, 0)), Ok(()));
        assert_violation(second("a", (7, 3)), "which another producer also has");
        assert_violation(second("a", (7, 2)), "in epoch 2, after epoch 3");
        assert_violation(second("b", (7, 4)), "that id belongs to a");
        assert_violation(second("a", (8, i16::MIN)), "which is negative");
    }

    #[test]
    fn check_fails_when_epoch_decreases_between_transactions() {
        let next = |epoch| Script::new().init_as(1, "a", (7, 3)).begin(1).commit(1).epoch(1, epoch).begin(1);
        assert_eq!(next(3).check(INVARIANT), Ok(()));
        assert_eq!(next(4).check(INVARIANT), Ok(()));
        assert_violation(next(2).check(INVARIANT), "in epoch 2, after epoch 3");
    }

    #[test]
    fn check_fails_when_protocol_changes_within_epoch() {
        let next = |epoch| Script::new().version(V1).init(1).begin(1).commit(1).version(V2).epoch(1, epoch).begin(1);
        assert_eq!(next(1).check(INVARIANT), Ok(()));
        assert_violation(next(0).check(INVARIANT), "which has also used the other protocol");
    }
}

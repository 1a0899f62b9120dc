//! Pure. Atomicity: if a producer never learns the result of its commit, `read_committed` consumers still see all of
//! the transaction or none of it (KIP-98; a torn transaction in Jepsen's analyses). A record or a group offset that is
//! visible obliges all records to be. `group_offsets_advance` checks the other direction.

use crate::invariants::{InHistory, Invariant};
use history::transactions::AnomalyKind;

/// Detects transactions of which only a part is visible.
pub const INVARIANT: Invariant = Invariant {
    name: "transactions_are_atomic",
    description: "a consumer with read_committed sees all records and offsets of a transaction, or none",
    in_history: InHistory::WithoutRemoval,
    ..Invariant::forbidding(&[AnomalyKind::TornTransaction])
};

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{PlayScript, Script, assert_violation};

    fn unknown() -> Script {
        Script::new().init(1).begin(1).send(1, 0).send(1, 1).send_offset(1, 5).invoke_commit(1)
    }

    #[test]
    fn check_fails_when_only_some_records_are_visible() {
        assert_eq!(unknown().final_read().check(INVARIANT), Ok(()));
        assert_eq!(unknown().read(9, 0).read(9, 1).final_read().check(INVARIANT), Ok(()));
        assert_violation(unknown().read(9, 0).final_read().check(INVARIANT), "is partly visible, but its record 1:1");
        assert_eq!(unknown().read(9, 0).check(INVARIANT), Ok(()), "the run ended before the final read");
    }

    #[test]
    fn check_fails_when_only_offsets_are_visible() {
        assert_violation(
            unknown().invoke_fetch().fetched(Some((5, 0))).final_read().check(INVARIANT),
            "is partly visible, but its record 1:0",
        );
    }
}

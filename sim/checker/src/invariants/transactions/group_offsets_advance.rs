//! Pure. Once a transaction is committed or one of its records was read, a fetch of stable offsets returns the offsets
//! of that transaction or newer ones. An ordinary commit that follows pending offsets stays the newer one when the
//! transaction ends (KIP-447).
//!
//! Exemption: an offset that the coordinator deleted after the commit was invoked, which `active_offsets_do_not_expire`
//! checks.

use crate::invariants::{InHistory, Invariant};
use history::transactions::AnomalyKind;

/// Detects offset fetches that return less than a committed offset.
pub const INVARIANT: Invariant = Invariant {
    name: "group_offsets_advance",
    description: "a group offset that was committed in or during a transaction is never older later",
    in_history: InHistory::Always,
    ..Invariant::forbidding(&[AnomalyKind::StaleOffset])
};

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::TransactionAction,
        invariants::fixture::{PlayScript, Script, assert_violation, orders_name},
    };
    use protocol::ids::Offset;

    /// Returns a history in which offset 5 is committed and offset 6 is pending.
    fn pending() -> Script {
        Script::new().init(1).begin(1).send_offset(1, 5).commit(1).begin(1).send(1, 0).send_offset(1, 6)
    }

    fn fetch(script: Script, fetched: Option<(i64, u32)>) -> Result<(), String> {
        script.invoke_fetch().fetched(fetched).check(INVARIANT)
    }

    #[test]
    fn check_fails_when_fetch_misses_offset_of_visible_transaction() {
        assert_eq!(fetch(pending().commit(1), Some((6, 1))), Ok(()));
        assert_violation(fetch(pending().commit(1), Some((5, 0))), "after offset 6 was committed");
        assert_violation(fetch(pending().abort(1), None), "after offset 5 was committed");
        assert_eq!(fetch(pending().invoke_commit(1), Some((5, 0))), Ok(()));
        assert_violation(fetch(pending().invoke_commit(1).read(9, 0), Some((5, 0))), "after offset 6 was committed");
        assert_eq!(pending().invoke_fetch().commit(1).fetched(Some((5, 0))).check(INVARIANT), Ok(()));
    }

    #[test]
    fn check_fails_when_transaction_replaces_later_ordinary_commit() {
        let offsets = [(orders_name(), Offset(7))].into();
        let overwritten = pending().act(1, TransactionAction::OffsetsOverwritten { group: "readers".into(), offsets });
        assert_violation(fetch(overwritten.commit(1), Some((6, 1))), "after offset 7 was committed");
    }
}

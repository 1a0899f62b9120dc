//! Pure. Commit durability: once a commit has succeeded, `read_committed` consumers receive every record of the
//! transaction, unless retention, compaction or a deletion removed it first (KIP-98).

use crate::invariants::{InHistory, Invariant};
use history::transactions::AnomalyKind;

/// Detects records of committed transactions that the final read does not return.
pub const INVARIANT: Invariant = Invariant {
    name: "committed_transactions_are_durable",
    description: "all records of a transaction whose commit succeeded become visible",
    in_history: InHistory::WithoutRemoval,
    ..Invariant::forbidding(&[AnomalyKind::LostCommit])
};

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::{
        RunEnd,
        fixture::{Fixture, PlayScript, Script, assert_violation, orders},
    };
    use protocol::ids::Offset;
    use storage::event::LogEvent;

    fn committed() -> Script {
        Script::new().init(1).begin(1).send(1, 0).send(1, 1).commit(1)
    }

    #[test]
    fn check_fails_when_committed_record_is_never_read() {
        assert_eq!(committed().read(9, 0).read(9, 1).final_read().check(INVARIANT), Ok(()));
        assert_violation(committed().read(9, 1).final_read().check(INVARIANT), "must be visible, but its record 1:0");
        assert_violation(committed().final_read().check(INVARIANT), "must be visible, but its record 1:0");
    }

    #[test]
    fn check_allows_deleted_records_to_be_missing() {
        let deleted_below = |to| {
            let deleted = LogEvent::StartAdvanced { partition: orders(), to: Offset(to), kept_bytes: 0 };
            committed().final_read().play(Fixture::new(INVARIANT).cluster()).log(1, deleted).end(&RunEnd::default())
        };
        assert_eq!(deleted_below(2), Ok(()));
        assert_violation(deleted_below(1), "must be visible, but its record 1:1");
    }
}

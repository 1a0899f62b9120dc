//! Pure. Zombie fencing: once `init_transactions` has succeeded, no earlier producer of that transactional id commits a
//! transaction (KIP-98).
//!
//! Exemption: a transaction without records and offsets, which a producer commits without a request.
//!
//! A commit that was invoked before the producer was fenced may still complete.

use crate::invariants::{InHistory, Invariant};
use history::transactions::AnomalyKind;

/// Detects commits that were invoked after the producer was fenced, and took effect.
pub const INVARIANT: Invariant = Invariant {
    name: "fenced_producers_do_not_commit",
    description: "a producer commits nothing after a later one was initialized with its transactional id",
    in_history: InHistory::Always,
    ..Invariant::forbidding(&[AnomalyKind::FencedCommit])
};

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{PlayScript, Script, assert_violation};

    fn first() -> Script {
        Script::new().init_as(1, "a", (7, 0)).begin(1)
    }

    #[test]
    fn check_fails_when_zombie_commits() {
        let zombie = |successor| first().send(1, 0).init_as(2, "a", successor);
        assert_violation(zombie((7, 1)).commit(1).check(INVARIANT), "committed after client 2 had taken over");
        assert_violation(zombie((8, 0)).commit(1).check(INVARIANT), "committed after client 2 had taken over");
        assert_eq!(zombie((7, 1)).invoke_commit(1).check(INVARIANT), Ok(()));
        assert_violation(
            zombie((7, 1)).invoke_commit(1).read(9, 0).check(INVARIANT),
            "committed after client 2 had taken over",
        );
    }

    #[test]
    fn check_allows_concurrent_commit_and_empty_commit() {
        assert_eq!(first().send(1, 0).invoke_commit(1).init_as(2, "a", (7, 1)).read(9, 0).check(INVARIANT), Ok(()));
        assert_eq!(first().init_as(2, "a", (7, 1)).commit(1).check(INVARIANT), Ok(()));
    }
}

//! Pure. Transactions do not read each other's records in a cycle (the anomaly G1c). The order of their writes does not
//! count, because Kafka lets the writes of concurrent transactions interleave (Jepsen, `kafka.clj`). Every such cycle
//! includes a read of an open transaction, which `only_committed_transactions_are_read` reports at once; this check
//! names the whole cycle.

use crate::invariants::{InHistory, Invariant};
use history::transactions::AnomalyKind;

/// Detects cycles of transactions that read from each other.
pub const INVARIANT: Invariant = Invariant {
    name: "no_circular_information_flow",
    description: "transactions do not read from each other in a cycle",
    in_history: InHistory::Always,
    ..Invariant::forbidding(&[AnomalyKind::CircularInformationFlow])
};

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{PlayScript, Script, assert_violation};

    #[test]
    fn check_fails_with_shortest_cycle() {
        let open = |script: Script, client| script.init(client).begin(client).send(client, i64::from(client));
        let chain = || (1..=3).fold(Script::new(), open).read(1, 2).read(2, 3);
        assert_eq!(chain().read(1, 3).check(INVARIANT), Ok(()));
        assert_violation(
            chain().read(3, 1).check(INVARIANT),
            "T1.0 read from T2.0, which read from T3.0, which read from T1.0;",
        );
        assert_violation(chain().read(1, 3).read(3, 1).check(INVARIANT), "T1.0 read from T3.0, which read from T1.0;");
    }
}

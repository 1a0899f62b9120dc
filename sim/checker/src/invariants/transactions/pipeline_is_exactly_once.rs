//! Pure. Exactly-once processing: each committed input record of a consume-transform-produce pipeline is the input of
//! exactly one visible transaction, up to the group's offset and, at the end of a run, up to the end of the input
//! (KIP-447). With atomicity, the output then has one record for each of them.
//!
//! Exemptions: input that was removed, and one more pass over the input each time the group's offset expires.
//!
//! In transaction version 1, a request that got no response can act on a later transaction (KAFKA-17754). For group
//! offsets, the exemption is broad: one such request excuses every later stale offset in that producer epoch, and all
//! input that its transactions process twice or not at all.

use crate::{
    invariants::{InHistory, Invariant},
    ledger::Exemption,
};
use history::transactions::AnomalyKind;

/// Detects input records that a pipeline processes twice or never.
pub const INVARIANT: Invariant = Invariant {
    name: "pipeline_is_exactly_once",
    description: "a pipeline processes each committed input record exactly once",
    exceptions: &[Exemption::LateTransactionRequest, Exemption::ExpiredOffset],
    in_history: InHistory::WithoutRemoval,
    ..Invariant::forbidding(&[AnomalyKind::ProcessedTwice, AnomalyKind::NotProcessed])
};

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::TransactionAction,
        invariants::{
            RunEnd,
            fixture::{Fixture, PlayScript, Script, assert_violation, commit, orders_name},
        },
    };
    use groups::record::Record;
    use protocol::ids::Offset;

    /// Returns a pipeline of two members, whose input has records at offsets 0 and 1.
    fn pipeline() -> Script {
        Script::new().read(9, 0).read(9, 1).init(1).join(1).init(2).join(2)
    }

    fn process(script: Script, member: u32, offset: i64) -> Script {
        script.begin(member).read(member, offset).send_offset(member, offset + 1)
    }

    #[test]
    fn check_fails_when_two_committed_transactions_have_same_input() {
        assert_eq!(process(process(pipeline(), 1, 0).abort(1), 2, 0).commit(2).check(INVARIANT), Ok(()));
        assert_violation(
            process(process(pipeline(), 1, 0).commit(1), 2, 0).commit(2).check(INVARIANT),
            "T1.0 and T2.0 of readers both processed",
        );
    }

    #[test]
    fn check_allows_one_repetition_after_offset_expired() {
        let repeats = |times| {
            let first = process(pipeline(), 1, 0).commit(1).play(Fixture::new(INVARIANT).cluster());
            let mut expired = commit(0, "");
            if let Record::Offset { value, .. } = &mut expired {
                *value = None;
            }
            let again = (0..times).fold(Script::new().init(3).join(3), |script, _| process(script, 3, 0).commit(3));
            again.play(first.groups(0, 1, vec![expired])).end(&RunEnd::default())
        };
        assert_eq!(repeats(1), Ok(()));
        assert_violation(repeats(2), "T3.0 and T3.1 of readers both processed");
    }

    #[test]
    fn check_fails_when_group_offset_passes_unprocessed_record() {
        let then_second = |script| process(script, 2, 1).commit(2).final_read().check(INVARIANT);
        assert_eq!(then_second(process(pipeline(), 1, 0).commit(1)), Ok(()));
        assert_violation(
            then_second(process(pipeline(), 1, 0).abort(1)),
            "offset 0 is committed, but readers never processed it",
        );
        assert_violation(
            then_second(process(pipeline(), 1, 0).send(1, 50).invoke_commit(1)),
            "offset 0 is committed, but readers never processed it",
        );
    }

    #[test]
    fn check_fails_when_pipeline_stops_before_end_of_input() {
        let ends_at = |script: Script, end| {
            let ends = [(orders_name(), Offset(end))].into();
            script.act(1, TransactionAction::InputEnded { group: "readers".into(), ends }).final_read().check(INVARIANT)
        };
        assert_eq!(ends_at(process(pipeline(), 1, 0).commit(1), 1), Ok(()));
        assert_violation(
            ends_at(process(pipeline(), 1, 0).commit(1), 2),
            "offset 1 is committed, but readers never processed it",
        );
        assert_violation(ends_at(pipeline(), 1), "offset 0 is committed, but readers never processed it");
    }
}

//! Pure. Exactly-once processing: each committed input record of a consume-transform-produce pipeline is the input of
//! exactly one visible transaction, up to the group's offset and, at the end of a run, up to the end of the input
//! (KIP-447). With atomicity, the output then has one record for each of them.
//!
//! Exemptions: input that was removed, and repeated processing after the group's offset expired.

use super::transaction_property::TransactionProperty;
use history::transactions::AnomalyKind;

/// Detects input records that a pipeline processes twice or never.
pub const INVARIANT: TransactionProperty = TransactionProperty {
    name: "pipeline_is_exactly_once",
    description: "52: a pipeline processes each committed input record exactly once",
    forbids: &[AnomalyKind::ProcessedTwice, AnomalyKind::NotProcessed],
};

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::TransactionAction,
        invariants::fixture::{PlayScript, Script, orders_name},
    };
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
        assert!(process(process(pipeline(), 1, 0).abort(1), 2, 0).commit(2).check(INVARIANT).is_ok());
        assert!(process(process(pipeline(), 1, 0).commit(1), 2, 0).commit(2).check(INVARIANT).is_err());
    }

    #[test]
    fn check_fails_when_group_offset_passes_unprocessed_record() {
        let then_second = |script| process(script, 2, 1).commit(2).final_read().check(INVARIANT);
        assert!(then_second(process(pipeline(), 1, 0).commit(1)).is_ok());
        assert!(then_second(process(pipeline(), 1, 0).abort(1)).is_err());
        assert!(then_second(process(pipeline(), 1, 0).send(1, 50).invoke_commit(1)).is_err());
    }

    #[test]
    fn check_fails_when_pipeline_stops_before_end_of_input() {
        let ends_at = |script: Script, end| {
            let ends = [(orders_name(), Offset(end))].into();
            script.act(1, TransactionAction::InputEnded { group: "readers".into(), ends }).final_read().check(INVARIANT)
        };
        assert!(ends_at(process(pipeline(), 1, 0).commit(1), 1).is_ok());
        assert!(ends_at(process(pipeline(), 1, 0).commit(1), 2).is_err());
        assert!(ends_at(pipeline(), 1).is_err());
    }
}

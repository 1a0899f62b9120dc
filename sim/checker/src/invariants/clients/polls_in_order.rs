//! Pure. A consumer with a manual assignment receives every record of a partition once and in order (poll skips and
//! nonmonotonic polls in Jepsen's `kafka.clj`).
//!
//! It may skip records that were deleted, compacted away or destroyed by the faults. It may also skip transaction
//! markers and, with `read_committed`, aborted records. If it has reached a destroyed record, it may jump to another
//! position, once for each loss in the partition.
//!
//! Members of a group are not checked here: see `groups_skip_nothing`. On real processes the offsets of markers are
//! unknown, so any gap is accepted in a topic that transactions write to.

use crate::{
    event::{ClientEvent, NamedPartition},
    invariants::{AnyEvent, Check, EventKind, InHistory, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{Entity, Exemption, Guarantee, Visibility},
};
use collections::SortedMap;
use protocol::ids::Offset;

/// Detects skipped, repeated and reordered records in the polls of standalone consumers.
pub const INVARIANT: Invariant = Invariant {
    name: "polls_in_order",
    description: "a consumer receives every record once and in order, except for deleted records",
    tier: Tier::Guarantee,
    needs: &[Guarantee::Records],
    exceptions: &[Exemption::LostTransactionState],
    in_history: InHistory::WithoutRemoval,
    ..Invariant::stateful::<PollsInOrder>(&[EventKind::Client])
};

#[derive(Default)]
struct PollsInOrder {
    last: SortedMap<(u32, NamedPartition), Offset>,
    /// The number of losses that can no longer explain a consumer's change of position.
    repositioned: SortedMap<(u32, NamedPartition), u32>,
}

impl Check for PollsInOrder {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Client(
            ClientEvent::Polled { from, offset, reader, .. } | ClientEvent::PolledForeign { from, offset, reader },
        ) = observed.event
        else {
            return Ok(());
        };
        // A group member starts from its group's committed offset.
        if (ClientEvent::FIRST_MEMBER..ClientEvent::COMMITTED_DRAIN).contains(reader) {
            return Ok(());
        }
        let last = self.last.insert((*reader, from.clone()), *offset);
        if last.is_none() {
            // The first record may have been fetched before the latest loss.
            self.repositioned.insert((*reader, from.clone()), ledger.losses.count(from.by_id()).saturating_sub(1));
        }
        let expected = last.map_or(Offset::ZERO, |last| last.plus(1));
        let is_removed = |skipped: Offset| {
            skipped < ledger.committed.expired_below(from.by_id()) || ledger.compaction.is_removed(from, skipped)
        };
        let is_hidden = |skipped: Offset| match ledger.committed.visibility(from.by_id(), skipped) {
            Visibility::Marker => true,
            Visibility::Aborted => ledger.client_transactions.is_read_committed(*reader),
            // The client history alone does not show where the markers are.
            Visibility::Visible => ledger.has_only_client_history() && ledger.client_transactions.writes(&from.topic),
            Visibility::Undecided => false,
        };
        let is_lost = |at| INVARIANT.is_excused(ledger, &Entity::offset(from.by_id(), at));
        let was_aborted = |at| {
            ledger.client_transactions.is_read_committed(*reader)
                && ledger.exemption_rules().has_lost_abort(from.by_id(), at)
                && INVARIANT.grants(ledger, Exemption::LostTransactionState)
        };
        let may_skip = |at| is_removed(at) || is_hidden(at) || is_lost(at) || was_aborted(at);
        if *offset >= expected && (expected.0..offset.0).map(Offset).all(may_skip) {
            return Ok(());
        }
        // A consumer that has passed a lost record goes back once for each loss: to where the logs diverge, or to a
        // reset position. It may notice one loss only after the next.
        let ahead = (expected.0..ledger.committed.true_high_watermark(from.by_id()).0).map(Offset);
        let passed = ahead.take_while(|at| is_removed(*at) || is_hidden(*at)).count() as i64;
        let repositioned = self.repositioned.get_mut(&(*reader, from.clone())).expect("the first poll added it");
        if last.is_some_and(|last| (last.0..=expected.0 + passed).map(Offset).any(is_lost))
            && *repositioned < ledger.losses.count(from.by_id())
        {
            *repositioned += 1;
            return Ok(());
        }
        fail!(
            Partition(from.by_id()),
            "{from}: {} expected offset {expected} but received {offset}",
            ledger.client_name(*reader)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::{TransactionAction, TransactionEvent},
        invariants::fixture::{Fixture, assert_violation, orders, producer},
    };
    use protocol::transaction::TransactionResult;
    use storage::event::LogEvent;

    #[test]
    fn check_fails_when_poll_skips_or_repeats_record() {
        let fixture = || Fixture::new(INVARIANT).cluster().polled(1, 0, 7);
        assert_eq!(fixture().polled(2, 1, 7).polled(1, 0, 8).verdict, Ok(()));
        assert_violation(fixture().polled(3, 2, 7).verdict, "expected offset 1 but received 2");
        assert_violation(fixture().polled(1, 0, 7).verdict, "expected offset 1 but received 0");
    }

    #[test]
    fn check_allows_skipping_records_that_a_lost_marker_had_aborted() {
        let verdict = |result| {
            let action = TransactionAction::ReadsCommitted { reader: 8, group: None };
            let fixture = Fixture::new(INVARIANT).cluster().data(producer(1, 0)).data(producer(2, 0));
            let fixture = fixture.observe(-1, AnyEvent::Transaction(&TransactionEvent { client: 8, action }));
            fixture.marker(producer(1, 0), result).truncate(1, 3, 2).elect_uncleanly(1, 1, 2).polled(1, 1, 8).verdict
        };
        assert_eq!(verdict(TransactionResult::Abort), Ok(()));
        assert_violation(verdict(TransactionResult::Commit), "expected offset 0 but received 1");
    }

    #[test]
    fn check_allows_skipping_markers_and_with_read_committed_aborted_records() {
        let first_read = |result, reader, offset| {
            let reads_committed =
                TransactionEvent { client: 8, action: TransactionAction::ReadsCommitted { reader: 8, group: None } };
            let fixture = Fixture::new(INVARIANT).cluster().data(producer(1, 0));
            let fixture = fixture.marker(producer(1, 0), result).observe(-1, AnyEvent::Transaction(&reads_committed));
            let fixture = if offset > 0 { fixture } else { fixture.polled(1, 0, reader) };
            fixture.polled(2, 2, reader).verdict
        };
        assert_eq!(first_read(TransactionResult::Abort, 7, 0), Ok(()));
        assert_violation(first_read(TransactionResult::Abort, 7, 2), "expected offset 0 but received 2");
        assert_eq!(first_read(TransactionResult::Abort, 8, 2), Ok(()));
        assert_violation(first_read(TransactionResult::Commit, 8, 2), "expected offset 0 but received 2");
    }

    #[test]
    fn check_allows_going_back_once_for_each_loss() {
        let after = |kept: &[i64]| {
            let written = (0..4).fold(Fixture::new(INVARIANT).cluster(), |it, id| it.data(producer(id, 0)));
            let polled = (0..4).fold(written, |fixture, at| fixture.polled(1, at, 7));
            let lose = |fixture: Fixture, (epoch, kept): (i32, &i64)| {
                fixture.wait(1).truncate(1, 4, *kept).elect_uncleanly(1, epoch, *kept)
            };
            (1..).zip(kept).fold(polled, lose).polled(1, 2, 7).polled(1, 1, 7)
        };
        assert_violation(after(&[1]).verdict, "expected offset 3 but received 1");
        assert_eq!(after(&[2, 1]).verdict, Ok(()));
        assert_violation(after(&[2, 1]).polled(1, 0, 7).verdict, "expected offset 2 but received 0");
    }

    #[test]
    fn check_allows_skipping_only_deleted_records() {
        let deleted = || LogEvent::StartAdvanced { partition: orders(), to: Offset(3), kept_bytes: 0 };
        let fixture = || Fixture::new(INVARIANT).cluster().polled(1, 0, 7).log(1, deleted());
        assert_eq!(fixture().polled(4, 3, 7).verdict, Ok(()));
        assert_violation(fixture().polled(5, 4, 7).verdict, "expected offset 1 but received 4");
    }
}

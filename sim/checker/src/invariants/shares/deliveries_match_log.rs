//! Pure. A share consumer gets a record only from below the high watermark, never a marker, and with `read_committed`
//! only once its transaction has committed. `one_value_per_offset` checks the contents.
//!
//! The limit is the highest high watermark that the partition has had when the record arrives. The other two rules do
//! not apply if the faults destroyed this record or a later one, which may have been its marker.

use crate::{
    event::{ShareAction, ShareClientEvent, ShareDelivery},
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{Guarantee, Visibility},
};

pub const INVARIANT: Invariant = Invariant {
    name: "deliveries_match_log",
    description: "share consumers get only committed records that their isolation level admits",
    tier: Tier::Guarantee,
    needs: &[Guarantee::LaterRecords],
    ..Invariant::stateless(&[EventKind::Member], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let AnyEvent::ShareClient(ShareClientEvent { group, action: ShareAction::Delivered(delivery), .. }) =
        observed.event
    else {
        return Ok(());
    };
    let ShareDelivery { from, offset, is_read_committed, .. } = delivery;
    if ledger.committed.get(from.by_id()).is_none_or(|log| *offset >= log.highest_high_watermark) {
        return fail!(Partition(from.by_id()), "{group} got {from} offset {offset}, which is not committed");
    }
    match ledger.committed.visibility(from.by_id(), *offset) {
        Visibility::Visible => Ok(()),
        Visibility::Undecided | Visibility::Aborted if !is_read_committed => Ok(()),
        visibility => fail!(
            Read(group.to_string(), from.by_id(), *offset),
            "{group} got {from} offset {offset}, which is {visibility:?}"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{assert_violation, producer, shares::*};
    use protocol::ids::{BrokerId, Offset};

    fn delivered(fixture: Fixture, offset: i64) -> Result<(), String> {
        let delivery = ShareDelivery {
            from: named_partition(),
            offset: Offset(offset),
            tag: None,
            delivery_count: 1,
            broker: BrokerId(1),
            is_read_committed: true,
        };
        fixture.share_client(ShareAction::Delivered(delivery)).verdict
    }

    #[test]
    fn check_fails_when_delivered_record_is_not_committed() {
        assert_eq!(delivered(held(INVARIANT), 1), Ok(()));
        assert_violation(delivered(held(INVARIANT), 2), "offset 2, which is not committed");
    }

    #[test]
    fn check_fails_when_record_of_open_transaction_is_delivered() {
        let open = Fixture::new(INVARIANT).cluster().data(producer(1, 0));
        assert_violation(delivered(open, 0), "offset 0, which is Undecided");
    }
}

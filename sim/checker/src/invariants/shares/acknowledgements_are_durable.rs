//! Pure. A member of a share group gets the confirmation of an accept or a reject only once it is stored, and from then
//! on neither that leader nor a later one has the record available. A stored delivery count survives in the same way
//! (KIP-932).
//!
//! Acknowledgements from before a reset of the group's offsets do not count. A former leader may still deliver the
//! record.

use super::{LeaderCheck, LeaderStep};
use crate::{
    event::{AcknowledgeReply, ShareAction, ShareClientEvent},
    invariants::{AnyEvent, Invariant, Ledger, Tier, Verdict},
    ledger::each_offset,
};
use broker_events::{ChangeCause, DeliveryAction};
use collections::SortedMap;
use protocol::{
    ids::{LeaderEpoch, Offset},
    share::{AcknowledgeType, DeliveryState, SharePartitionKey, StateBatch, StateEpoch},
};
use shares::partition::StateWrite;

pub const INVARIANT: Invariant = Invariant {
    name: "acknowledgements_are_durable",
    description: "after a confirmed accept or reject, no current leader delivers the record again",
    tier: Tier::Guarantee,
    ..Invariant::of_share_leaders::<AcknowledgementsAreDurable>()
};

/// What the share coordinator has confirmed to the leader of one epoch.
#[derive(Default)]
struct Confirmed {
    start_offset: Offset,
    records: SortedMap<Offset, StateBatch>,
}

#[derive(Default)]
struct AcknowledgementsAreDurable {
    confirmed: SortedMap<SharePartitionKey, SortedMap<(StateEpoch, LeaderEpoch), Confirmed>>,
}

impl Confirmed {
    fn add(&mut self, write: &StateWrite) {
        self.start_offset = self.start_offset.max(write.start_offset);
        self.records.extend(each_offset(&write.batches).map(|(offset, batch)| (offset, *batch)));
    }

    fn has_ended_delivery(&self, offset: Offset) -> bool {
        offset < self.start_offset || self.records.get(&offset).is_some_and(|it| it.state > DeliveryState::Acquired)
    }

    fn check_delivery(&self, offset: Offset, count: i16) -> Result<(), String> {
        match self.records.get(&offset).map_or(0, |stored| stored.delivery_count) {
            _ if self.has_ended_delivery(offset) => {
                Err(format!("offset {offset} is stored as finished, and is delivered again"))
            }
            stored if count <= stored => {
                Err(format!("offset {offset} has delivery count {count}, after {stored} was stored"))
            }
            _ => Ok(()),
        }
    }
}

impl LeaderCheck for AcknowledgementsAreDurable {
    fn step(&mut self, LeaderStep { key, leader_epoch, leader, action, .. }: LeaderStep<'_>) -> Result<(), String> {
        let by_epoch = self.confirmed.entry(key.clone()).or_default();
        match (action, leader) {
            (DeliveryAction::Loaded(state_epoch, stored), _) => {
                by_epoch.entry((*state_epoch, leader_epoch)).or_default().add(stored)
            }
            (DeliveryAction::Stored(_), Some(leader)) => {
                by_epoch.entry((leader.state_epoch, leader_epoch)).or_default().add(&leader.write)
            }
            (DeliveryAction::Changed(ChangeCause::Fetch(_), batches), Some(leader)) => {
                for (_, confirmed) in
                    by_epoch.range((leader.state_epoch, LeaderEpoch(0))..=(leader.state_epoch, leader_epoch))
                {
                    each_offset(batches)
                        .try_for_each(|(offset, batch)| confirmed.check_delivery(offset, batch.delivery_count))?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn other_event(&mut self, _ledger: &Ledger, event: AnyEvent<'_>) -> Verdict {
        let AnyEvent::ShareClient(ShareClientEvent { group, action, .. }) = event else { return Ok(()) };
        let ShareAction::AcknowledgeCompleted { from, offsets, reply: AcknowledgeReply::Confirmed } = action else {
            return Ok(());
        };
        let by_epoch =
            self.confirmed.entry(SharePartitionKey { group_id: group.to_string(), tp: from.by_id() }).or_default();
        let mut ended =
            offsets.iter().filter(|(_, kind)| matches!(kind, AcknowledgeType::Accept | AcknowledgeType::Reject));
        match ended.find(|(offset, _)| !by_epoch.values().any(|confirmed| confirmed.has_ended_delivery(**offset))) {
            Some((offset, kind)) => {
                fail!(
                    Read(group.to_string(), from.by_id(), *offset),
                    "{group}: {kind:?} of {from} offset {offset} is confirmed, but not stored"
                )
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{assert_violation, shares::*};

    #[test]
    fn check_fails_when_later_leader_delivers_stored_record_without_reset() {
        let accepted = || held(INVARIANT).accepted("a", 0);
        assert_eq!(accepted().share_loaded(1, 0).acquired("b", 0, 1).verdict, Ok(()));
        assert_eq!(accepted().share_stored(1).share_loaded(2, 0).acquired("b", 0, 1).verdict, Ok(()));
        assert_violation(
            accepted().share_stored(1).share_loaded(1, 0).acquired("b", 0, 1).verdict,
            "is stored as finished, and is delivered again",
        );
    }

    #[test]
    fn check_fails_when_accept_is_confirmed_before_it_is_stored() {
        let from = named_partition();
        let offsets = [(Offset(0), AcknowledgeType::Accept)].into();
        let confirmed = ShareAction::AcknowledgeCompleted { from, offsets, reply: AcknowledgeReply::Confirmed };
        assert_eq!(held(INVARIANT).accepted("a", 0).share_stored(1).share_client(confirmed.clone()).verdict, Ok(()));
        assert_violation(
            held(INVARIANT).accepted("a", 0).share_client(confirmed).verdict,
            "is confirmed, but not stored",
        );
    }

    #[test]
    fn check_fails_when_stored_delivery_count_is_forgotten() {
        let released =
            StateBatch { first_offset: Offset(0), last_offset: Offset(0), state: Available, delivery_count: 2 };
        let stored = StateWrite { start_offset: Offset(0), batches: vec![released] };
        let loaded = || held(INVARIANT).share_leader(DeliveryAction::Loaded(StateEpoch(1), stored.clone()));
        assert_eq!(loaded().acquired("b", 0, 3).verdict, Ok(()));
        assert_violation(loaded().acquired("b", 0, 2).verdict, "has delivery count 2, after 2 was stored");
    }
}

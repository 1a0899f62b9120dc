//! Pure. A partition's leader loads a share group's progress from the share coordinator, which must write down that
//! leader's epoch before it answers (KAFKA-17796). From then on, the coordinator confirms no write of an earlier
//! leader, or of one whose state is from before a reset of the group's offsets.
//!
//! A write that began before that load may still succeed.

use super::{LeaderCheck, LeaderStep};
use crate::{
    invariants::{AnyEvent, Invariant, Ledger, Verdict},
    ledger::Guarantee,
};
use broker_events::{DeliveryAction, ShareEvent};
use collections::SortedMap;
use protocol::{
    ids::{BrokerId, LeaderEpoch},
    share::SharePartitionKey,
};

pub const INVARIANT: Invariant = Invariant {
    name: "stale_share_leaders_are_fenced",
    description: "once a leader has loaded a share partition, earlier leader and state epochs store nothing",
    needs: &[Guarantee::MetadataHistory, Guarantee::GroupState],
    ..Invariant::of_share_leaders::<StaleLeadersAreFenced>()
};

#[derive(Default)]
struct StaleLeadersAreFenced {
    /// The highest leader epoch in the records of each share partition.
    written: SortedMap<SharePartitionKey, LeaderEpoch>,
    /// Whether a leader's latest write began after a later one had loaded the state.
    is_stale: SortedMap<(SharePartitionKey, BrokerId), bool>,
}

impl LeaderCheck for StaleLeadersAreFenced {
    fn step(
        &mut self,
        LeaderStep { ledger, broker, key, leader_epoch, leader, action }: LeaderStep<'_>,
    ) -> Result<(), String> {
        match (action, leader) {
            (DeliveryAction::Loaded(..), _)
                if self.written.get(key).copied().unwrap_or(LeaderEpoch(0)) < leader_epoch =>
            {
                Err("the share coordinator returned the state, and has not stored this leader epoch".to_owned())
            }
            (DeliveryAction::Writing(_), Some(leader)) => {
                self.is_stale.insert(
                    (key.clone(), broker),
                    ledger.shares.is_superseded(key, (leader.state_epoch, leader_epoch)),
                );
                Ok(())
            }
            (DeliveryAction::Stored(_), _) if self.is_stale.get(&(key.clone(), broker)) == Some(&true) => {
                Err("the share coordinator confirmed a write after a leader had loaded a later epoch".to_owned())
            }
            _ => Ok(()),
        }
    }

    fn other_event(&mut self, _ledger: &Ledger, event: AnyEvent<'_>) -> Verdict {
        let AnyEvent::Share(ShareEvent::Written { records, .. }) = event else { return Ok(()) };
        for (key, value) in records.iter().filter_map(|record| Some((&record.key, record.value.as_ref()?))) {
            let highest = self.written.entry(key.clone()).or_insert(LeaderEpoch(0));
            *highest = value.state.leader_epoch.max(*highest);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{assert_violation, shares::*};

    #[test]
    fn check_fails_when_read_does_not_fence_earlier_leader() {
        let read = |fixture: Fixture| {
            let loaded = DeliveryAction::Loaded(protocol::share::StateEpoch(1), starting_at(0));
            fixture.observe(2, AnyEvent::Share(&ShareEvent::Leader(key(), LeaderEpoch(3), loaded)))
        };
        assert_eq!(read(held(INVARIANT).share_stored(0).share_snapshot(0, 3)).verdict, Ok(()));
        assert_violation(read(held(INVARIANT)).verdict, "has not stored this leader epoch");
        assert_violation(
            read(held(INVARIANT).share_snapshot(0, 3)).share_stored(0).verdict,
            "confirmed a write after a leader had loaded a later epoch",
        );
    }
}

//! Pure. A leader lends only available records, and applies an acknowledgement only to records that its sender holds
//! (`SharePartition.acquire`, `acknowledge`). It ignores those below the start offset.
//!
//! Each leader is checked by itself. After a failover, the old and the new one may lend a record to different members
//! of the share group.

use super::{LeaderCheck, LeaderStep};
use crate::{
    invariants::{ExemptionScope, Invariant},
    ledger::each_offset,
};
use broker_events::{ChangeCause, DeliveryAction};
use protocol::{ids::Offset, share::DeliveryState};

pub const INVARIANT: Invariant = Invariant {
    name: "one_holder",
    description: "a shared record has at most one holder on a leader, and only that member acknowledges it",
    exempts: ExemptionScope::Nothing,
    ..Invariant::of_share_leaders::<OneHolder>()
};

#[derive(Default)]
struct OneHolder;

impl LeaderCheck for OneHolder {
    fn step(&mut self, LeaderStep { leader, action, .. }: LeaderStep<'_>) -> Result<(), String> {
        let (Some(leader), DeliveryAction::Changed(change)) = (leader, action) else { return Ok(()) };
        let mut changed = each_offset(&change.batches).map(|(offset, _)| offset);
        match &change.cause {
            ChangeCause::Fetch(member) => changed.try_for_each(|offset| match leader.record(offset).state {
                _ if offset < leader.start_offset => {
                    Err(format!("{member} acquired offset {offset}, below the start offset {}", leader.start_offset))
                }
                DeliveryState::Available => Ok(()),
                state => Err(format!("{member} acquired offset {offset}, which is {state:?}")),
            }),
            ChangeCause::Acknowledgement(member, sent) => {
                let sent = sent.iter().flat_map(|(offsets, _)| offsets.start.max(leader.start_offset).0..offsets.end.0);
                let is_held =
                    |offset: &Offset| leader.record(*offset).lock.as_ref().is_some_and(|it| it.member_id == *member);
                match sent.map(Offset).chain(changed).find(|offset| !is_held(offset)) {
                    Some(offset) => Err(format!("{member} acknowledged offset {offset}, which it does not hold")),
                    None => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{assert_violation, shares::*};

    #[test]
    fn check_fails_when_other_member_acquires_or_accepts_held_record() {
        assert_eq!(held(INVARIANT).acquired("b", 1, 1).accepted("a", 0).verdict, Ok(()));
        assert_violation(held(INVARIANT).acquired("b", 0, 2).verdict, "b acquired offset 0, which is Acquired");
        assert_violation(held(INVARIANT).accepted("b", 0).verdict, "b acknowledged offset 0, which it does not hold");
        assert_violation(
            held(INVARIANT).accepted("a", 0).share_stored(1).acquired("b", 0, 1).verdict,
            "b acquired offset 0, below the start offset 1",
        );
    }
}

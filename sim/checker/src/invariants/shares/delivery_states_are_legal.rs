//! Pure. In a share group, a record changes its state only in these ways (`InFlightState.tryUpdateState`):
//!
//! - A fetch lends an available record to a member, and raises its delivery count by one. The previous count must be
//!   stored by then, so a failover repeats at most one.
//! - The member accepts it, reports that the offset has no record, or renews its lock if the group allows that.
//! - The member releases it, or its lock or session ends. It is then available again, unless its deliveries are used
//!   up.
//! - A record that is rejected, or whose deliveries are used up, is *archived*: given up for good. If the group has a
//!   dead-letter topic, it first waits for the write to that topic.
//! - An available offset with nothing to deliver is archived.
//!
//! The limit and the other settings are those that the leader reports.

use super::{LeaderCheck, LeaderStep};
use crate::{
    invariants::{ExemptionScope, Invariant},
    ledger::{SharedRecord, each_offset},
};
use broker_events::{ChangeCause, DeliveryAction, DeliveryChange};
use protocol::{
    ids::Offset,
    share::{
        AcknowledgeType,
        DeliveryState::{self, Acknowledged, Acquired, Archived, Archiving, Available},
    },
};

pub const INVARIANT: Invariant = Invariant {
    name: "delivery_states_are_legal",
    description: "each delivery counts once, and a record is given up exactly when it is rejected or at the limit",
    exempts: ExemptionScope::Nothing,
    ..Invariant::of_share_leaders::<DeliveryStatesAreLegal>()
};

#[derive(Default)]
struct DeliveryStatesAreLegal;

/// Returns the next state and delivery count of a record, or `None` if the change must leave it alone.
fn expected(record: &SharedRecord, offset: Offset, change: &DeliveryChange) -> Option<(DeliveryState, i16)> {
    let count = record.delivery_count;
    let config = change.config;
    let given_up = if config.has_dead_letter_topic { Archiving } else { Archived };
    let released = if count < config.delivery_count_limit { Available } else { given_up };
    let state = match (record.state, &change.cause) {
        (Available, ChangeCause::Fetch(_)) => return (count == record.stored_count).then_some((Acquired, count + 1)),
        (Available, ChangeCause::NoRecord { .. }) | (Archiving, ChangeCause::DeadLetter) => Archived,
        (Acquired, ChangeCause::Expiry | ChangeCause::SessionEnd(_)) => released,
        (Acquired, ChangeCause::Acknowledgement(_, sent)) => {
            match sent.iter().find(|(it, _)| it.contains(&offset))?.1 {
                AcknowledgeType::Gap => Archived,
                AcknowledgeType::Accept => Acknowledged,
                AcknowledgeType::Release => released,
                AcknowledgeType::Reject => given_up,
                AcknowledgeType::Renew => config.allows_renewal.then_some(Acquired)?,
            }
        }
        _ => return None,
    };
    Some((state, count))
}

impl LeaderCheck for DeliveryStatesAreLegal {
    fn step(&mut self, LeaderStep { leader, action, .. }: LeaderStep<'_>) -> Result<(), String> {
        let (Some(leader), DeliveryAction::Changed(change)) = (leader, action) else { return Ok(()) };
        each_offset(&change.batches).try_for_each(|(offset, new)| {
            let old = leader.record(offset);
            if expected(old, offset, change) == Some((new.state, new.delivery_count)) {
                return Ok(());
            }
            Err(format!(
                "offset {offset} was {:?} with delivery count {} ({} stored), and is {:?} with {} after {:?}",
                old.state, old.delivery_count, old.stored_count, new.state, new.delivery_count, change.cause
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{assert_violation, shares::*};

    #[test]
    fn check_fails_when_release_changes_count_or_gives_up_early() {
        let expired = |state, count| held(INVARIANT).changed(ChangeCause::Expiry, 0, state, count);
        assert_eq!(expired(Available, 1).verdict, Ok(()));
        assert_violation(expired(Available, 0).verdict, "is Available with 0 after Expiry");
        assert_violation(expired(Archived, 1).verdict, "is Archived with 1 after Expiry");
        // The release is not stored.
        assert_violation(expired(Available, 1).acquired("b", 0, 2).verdict, "is Acquired with 2 after Fetch");
    }
}

//! Pure. In a share group, a member holds a *lock* on each record that it has fetched and not yet acknowledged. The
//! leader takes the lock away when `share.record.lock.duration.ms` has passed or the member's session ends, and at no
//! other time. It applies no acknowledgement after the deadline.
//!
//! A fetch lends no new range of records that starts `share.partition.max.record.locks` or more offsets after the
//! group's start offset. A range may end beyond that limit.
//!
//! An overdue lock is noticed only when the leader next changes the group's records in that partition. It may be a few
//! seconds late, or more if the broker has had a fault.

use super::{LeaderCheck, LeaderStep};
use crate::{
    invariants::{ExemptionScope, Invariant},
    ledger::each_offset,
    time::whole_millis,
};
use broker_events::{ChangeCause, DeliveryAction};
use collections::SortedSet;
use protocol::ids::Offset;

pub const INVARIANT: Invariant = Invariant {
    name: "locks_end_on_time",
    description: "a record lock lasts until its deadline or the end of its holder's session, and their number is bounded",
    exempts: ExemptionScope::Nothing,
    ..Invariant::of_share_leaders::<LocksEndOnTime>()
};

#[derive(Default)]
struct LocksEndOnTime;

impl LeaderCheck for LocksEndOnTime {
    fn step(&mut self, LeaderStep { ledger, broker, leader, action, .. }: LeaderStep<'_>) -> Result<(), String> {
        let (Some(leader), DeliveryAction::Changed(change)) = (leader, action) else { return Ok(()) };
        let changed: SortedSet<Offset> = each_offset(&change.batches).map(|(offset, _)| offset).collect();
        let slack_ms = whole_millis(ledger.health.slack());
        let running_since = ledger.health.running_since(broker);
        for (offset, lock) in leader.records.iter().filter_map(|(offset, it)| Some((offset, it.lock.as_ref()?))) {
            let is_changed = changed.contains(offset);
            let is_due = lock.deadline <= change.now;
            let is_right = match &change.cause {
                _ if lock.deadline.plus(slack_ms) < change.now && running_since < lock.since => false,
                ChangeCause::Expiry => is_changed == is_due,
                ChangeCause::SessionEnd(member_id) => is_changed == (lock.member_id == *member_id),
                ChangeCause::Acknowledgement(..) => !(is_changed && is_due),
                _ => true,
            };
            if !is_right {
                let verb = if is_changed { "ends" } else { "keeps" };
                return Err(format!(
                    "{:?} at {} ms {verb} the lock of {} on offset {offset}, whose deadline is {} ms",
                    change.cause, change.now, lock.member_id, lock.deadline
                ));
            }
        }
        let end = leader.records.keys().next_back().map_or(leader.start_offset, |last| last.plus(1));
        let limit = leader.start_offset.plus(change.config.record_locks_max.into()).max(end);
        match (&change.cause, change.batches.last()) {
            (ChangeCause::Fetch(member_id), Some(last)) if last.first_offset >= limit => Err(format!(
                "{member_id} acquired offset {}, although the locks end at offset {limit}",
                last.first_offset
            )),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{assert_violation, shares::*};

    #[test]
    fn check_fails_when_lock_ends_early_or_late() {
        let expires = |seconds| held(INVARIANT).wait(seconds).changed(ChangeCause::Expiry, 0, Available, 1).verdict;
        assert_eq!(expires(30), Ok(()));
        assert_violation(expires(29), "ends the lock of a on offset 0");
        assert_violation(expires(90), "ends the lock of a on offset 0");
        let ends =
            |member: &str| held(INVARIANT).changed(ChangeCause::SessionEnd(member.into()), 0, Available, 1).verdict;
        assert_eq!(ends("a"), Ok(()));
        assert_violation(ends("b"), "ends the lock of a on offset 0");
    }

    #[test]
    fn check_fails_when_acquisition_begins_beyond_limit() {
        assert_eq!(held(INVARIANT).acquired("b", 99, 1).verdict, Ok(()));
        assert_violation(held(INVARIANT).acquired("b", 100, 1).verdict, "the locks end at offset 100");
    }
}

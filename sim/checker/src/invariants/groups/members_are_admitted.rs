//! Pure. A coordinator admits every member that follows the group protocol. Scenario members never exceed a group's
//! limits and always share an assignor, so any rejection is a bug.
//!
//! A member that is rejected because another member uses its `group.instance.id`, or did until it crashed, is reported
//! as terminated instead. So is a restarted process that finds its group full, because its predecessor still counts:
//! `errors_are_justified` then requires that the group has had enough other members.

use crate::{
    event::{MemberAction, MemberEvent},
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
};

/// Detects group members that a coordinator rejects without cause.
pub const INVARIANT: Invariant = Invariant {
    name: "members_are_admitted",
    description: "a coordinator admits every member that follows the group protocol",
    ..Invariant::stateless(&[EventKind::Member], check)
};

fn check(_ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    match observed.event {
        AnyEvent::Member(MemberEvent { member, action: MemberAction::Rejected { error } }) => {
            fail!(group(&member.group), "{member} was rejected by the coordinator: {error}")
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, member};

    #[test]
    fn check_fails_when_member_is_rejected() {
        let run = |action| Fixture::new(INVARIANT).member(MemberEvent { member: member(1), action });
        assert_violation(
            run(MemberAction::Rejected { error: "the group is full".into() }).verdict,
            "was rejected by the coordinator",
        );
        assert_eq!(run(MemberAction::Ended).verdict, Ok(()));
    }
}

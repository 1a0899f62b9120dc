//! Pure. Offset commit durability: an acknowledged offset commit is committed in the coordinator's log, and a later
//! offset fetch returns it or a newer one (`GroupCoordinatorService.commitOffsets`: the response is sent once its
//! records are below the high watermark). A fetched offset must itself be committed: a member that resumes from an
//! offset that is later lost skips records. A transactional offset counts from its commit marker.
//!
//! Exemption: an acknowledged commit may be absent from the log if the same member has committed a newer offset,
//! because the client then drops the older commits that it has not sent yet.
//!
//! A fetch may return no offset once the coordinator has deleted it, or its topic is deleted.

use crate::{
    event::{CommitValue, GroupMember, MemberAction, MemberEvent, PartitionName},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::Guarantee,
};
use collections::SortedMap;
use groups::record::CommittedOffset;
use protocol::ids::Offset;

/// Detects lost offset commits, and offset fetches that return stale or uncommitted offsets.
pub const INVARIANT: Invariant = Invariant {
    name: "offset_commits_are_durable",
    description: "an acknowledged offset commit is durable, and a later offset fetch returns it or a newer one",
    tier: Tier::Guarantee,
    needs: &[Guarantee::GroupState],
    ..Invariant::stateful::<OffsetCommitsAreDurable>(&[EventKind::Member])
};

#[derive(Default)]
struct OffsetCommitsAreDurable {
    invoked: SortedMap<(GroupMember, u64), SortedMap<PartitionName, CommitValue>>,
    /// For each pending offset fetch, the end offset of the batch with the last commit that was committed at its
    /// invocation.
    floors: SortedMap<(GroupMember, u64), SortedMap<PartitionName, Option<Offset>>>,
}

impl Check for OffsetCommitsAreDurable {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Member(MemberEvent { member, action }) = observed.event else { return Ok(()) };
        match action {
            MemberAction::CommitInvoked { attempt, offsets, .. } => {
                self.invoked.insert((member.clone(), *attempt), offsets.clone());
                Ok(())
            }
            MemberAction::CommitAcknowledged { attempt, .. } => {
                let offsets = self.invoked.remove(&(member.clone(), *attempt)).unwrap_or_default();
                offsets.iter().try_for_each(|(tp, expected)| is_committed(ledger, (member, *attempt), tp, expected))
            }
            MemberAction::FetchInvoked { attempt, partitions } => {
                let committed = ledger.contents().group_high_watermark(&member.group);
                let floor = |tp: &PartitionName| {
                    let commits = ledger.groups.commits(&member.group, tp);
                    commits.rev().map(|(end, _)| end).find(|end| *end <= committed)
                };
                let floors = partitions.iter().map(|tp| (tp.clone(), floor(tp))).collect();
                self.floors.insert((member.clone(), *attempt), floors);
                Ok(())
            }
            MemberAction::FetchCompleted { attempt, offsets } => {
                let floors = self.floors.remove(&(member.clone(), *attempt)).unwrap_or_default();
                floors.iter().try_for_each(|(tp, floor)| is_fresh(ledger, member, tp, *floor, offsets.get(tp)))
            }
            MemberAction::CommitsFirst
            | MemberAction::Passed { .. }
            | MemberAction::Assigned { .. }
            | MemberAction::Revoked { .. }
            | MemberAction::Rejected { .. }
            | MemberAction::Static { .. }
            | MemberAction::Paused
            | MemberAction::Resumed
            | MemberAction::StoppedPolling
            | MemberAction::Ended => Ok(()),
        }
    }
}

fn is_same(written: &CommittedOffset, (offset, metadata): &CommitValue) -> bool {
    written.offset == *offset && written.metadata == *metadata
}

fn is_committed(
    ledger: &Ledger,
    (member, attempt): (&GroupMember, u64),
    tp: &PartitionName,
    expected: &CommitValue,
) -> Verdict {
    let committed = ledger.contents().group_high_watermark(&member.group);
    // A client that has committed a newer offset drops its unsent older commits.
    let is_newer = |written: &CommittedOffset| member.attempt_of(&written.metadata) > Some(attempt);
    let holds = |written: &CommittedOffset| is_same(written, expected) || is_newer(written);
    let mut commits = ledger.groups.commits(&member.group, tp).rev();
    if commits.any(|(end, written)| end <= committed && written.is_some_and(holds)) {
        return Ok(());
    }
    let (offset, metadata) = expected;
    fail!(
        group(&member.group),
        "{member}: commit of offset {offset} ({metadata}) for {tp} succeeded, but is not in the log below {committed}"
    )
}

/// Checks that a fetched offset is committed, and no older than the acknowledged commit whose batch ends at `floor`.
fn is_fresh(
    ledger: &Ledger,
    member: &GroupMember,
    tp: &PartitionName,
    floor: Option<Offset>,
    fetched: Option<&CommitValue>,
) -> Verdict {
    if fetched.is_none() && floor.is_none() {
        return Ok(());
    }

    let committed = ledger.contents().group_high_watermark(&member.group);
    for (end, written) in ledger.groups.commits(&member.group, tp).rev() {
        if end > committed || floor.is_some_and(|floor| end < floor) {
            continue;
        }
        let explains_fetch = match fetched {
            Some(fetched) => written.is_some_and(|written| is_same(written, fetched)),
            // An offset disappears with a tombstone, or with its topic.
            None => written.is_none_or(|written| ledger.metadata.is_of_deleted_topic(written)),
        };
        if explains_fetch {
            return Ok(());
        }
    }

    let fetched = fetched.map_or("nothing".to_owned(), |(offset, metadata)| format!("{offset} ({metadata})"));
    let floor = floor.map_or("nothing".to_owned(), |floor| format!("the batch ending at offset {floor}"));
    fail!(
        group(&member.group),
        "{member} fetched {fetched} for {tp}, but the last commit was {floor} and none below {committed} matches"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, commit, member, orders_name};
    use storage::event::AppendOrigin;

    fn offsets(offset: i64, metadata: &str) -> SortedMap<PartitionName, CommitValue> {
        [(orders_name(), (Offset(offset), metadata.to_owned()))].into()
    }

    fn invoked(attempt: u64, offset: i64, metadata: &str) -> MemberEvent {
        let offsets = offsets(offset, metadata);
        MemberEvent {
            member: member(1),
            action: MemberAction::CommitInvoked { attempt, id: String::new(), generation: 1, offsets },
        }
    }

    fn acknowledged(attempt: u64) -> MemberEvent {
        MemberEvent { member: member(1), action: MemberAction::CommitAcknowledged { attempt, generation: 1 } }
    }

    fn fetch_request() -> MemberEvent {
        MemberEvent {
            member: member(2),
            action: MemberAction::FetchInvoked { attempt: 0, partitions: vec![orders_name()] },
        }
    }

    fn fetch_response(offsets: SortedMap<PartitionName, CommitValue>) -> MemberEvent {
        MemberEvent { member: member(2), action: MemberAction::FetchCompleted { attempt: 0, offsets } }
    }

    fn fixture() -> Fixture {
        Fixture::new(INVARIANT).cluster()
    }

    #[test]
    fn check_requires_acknowledged_commit_below_high_watermark() {
        let written = || fixture().member(invoked(0, 5, "a")).groups(0, 1, vec![commit(5, "a")]);
        assert_eq!(written().high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]).member(acknowledged(0)).verdict, Ok(()));
        assert_violation(written().member(acknowledged(0)).verdict, "is not in the log below 0");
        let other = fixture().member(invoked(0, 5, "a")).groups(0, 1, vec![commit(5, "b")]);
        assert_violation(
            other.high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]).member(acknowledged(0)).verdict,
            "is not in the log below 1",
        );
    }

    #[test]
    fn check_allows_unwritten_commit_when_member_committed_newer_one() {
        let overtaken = |metadata: &str| {
            let fixture = fixture().member(invoked(3, 5, "a")).groups(0, 1, vec![commit(5, metadata)]);
            fixture.high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]).member(acknowledged(3)).verdict
        };
        assert_eq!(overtaken(&member(1).commit_metadata(4)), Ok(()));
        assert_violation(overtaken(&member(1).commit_metadata(2)), "is not in the log below 1");
        assert_violation(overtaken(&member(2).commit_metadata(4)), "is not in the log below 1");
    }

    #[test]
    fn check_requires_offset_fetch_to_return_last_or_newer_commit() {
        let fetching = || {
            let two = fixture().groups(0, 1, vec![commit(5, "a")]).groups(1, 1, vec![commit(7, "b")]);
            two.high_watermark(1, 1, 2, &[1, 2, 3], &[1, 2, 3]).member(fetch_request())
        };
        assert_eq!(fetching().member(fetch_response(offsets(7, "b"))).verdict, Ok(()));
        let newer = || fetching().groups(2, 1, vec![commit(9, "c")]);
        let committed = newer().high_watermark(1, 1, 3, &[1, 2, 3], &[1, 2, 3]);
        assert_eq!(committed.member(fetch_response(offsets(9, "c"))).verdict, Ok(()));
        // The offset is not committed.
        assert_violation(newer().member(fetch_response(offsets(9, "c"))).verdict, "fetched 9 (c)");
        assert_violation(fetching().member(fetch_response(offsets(5, "a"))).verdict, "fetched 5 (a)");
        assert_violation(fetching().member(fetch_response(offsets(7, ""))).verdict, "fetched 7 ()");
        assert_violation(fetching().member(fetch_response(SortedMap::new())).verdict, "fetched nothing");
        assert_eq!(fixture().member(fetch_request()).member(fetch_response(SortedMap::new())).verdict, Ok(()));
    }

    #[test]
    fn check_fails_when_offset_fetch_returns_overwritten_commit() {
        let fetches = |offset, metadata| {
            let replaced = fixture().groups(0, 1, vec![commit(5, "a")]).groups(0, 2, vec![commit(7, "b")]);
            let committed = replaced.high_watermark(1, 2, 1, &[1, 2, 3], &[1, 2, 3]);
            committed.member(fetch_request()).member(fetch_response(offsets(offset, metadata))).verdict
        };
        assert_eq!(fetches(7, "b"), Ok(()));
        assert_violation(fetches(5, "a"), "fetched 5 (a)");
    }

    #[test]
    fn check_expects_commit_of_superseded_coordinator_when_later_leader_has_it() {
        let stale = |it: Fixture| it.append(1, 0, 1, 7, AppendOrigin::Leader).groups(0, 1, vec![commit(5, "a")]);
        let newer = |it: Fixture| it.groups(0, 2, vec![commit(7, "b")]);
        for is_overwritten in [false, true] {
            let fetches = |offset, metadata: &str| {
                let written = if is_overwritten { newer(stale(fixture())) } else { stale(newer(fixture())) };
                let committed = written.lead(1, 3, 1).high_watermark(1, 3, 1, &[1, 2, 3], &[1, 2, 3]);
                committed.member(fetch_request()).member(fetch_response(offsets(offset, metadata))).verdict
            };
            assert_eq!(fetches(5, "a"), Ok(()), "{is_overwritten}");
            assert_violation(fetches(7, "b"), "fetched 7 (b)");
        }
    }
}

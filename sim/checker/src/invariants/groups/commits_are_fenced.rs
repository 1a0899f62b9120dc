//! Pure. Offset commit fencing: once a newer generation or member epoch is committed, the coordinator accepts no offset
//! commit from an older one (`ClassicGroup.validateOffsetCommit`, `ConsumerGroup.validateOffsetCommit`).
//! The same holds for a transactional commit that carries a generation or member epoch (KIP-447). A member of a
//! consumer group may use an older epoch for partitions that it has owned ever since (KIP-1251).
//!
//! A member that rejoins with epoch 0 has not kept its partitions, even if it gets the same ones back. The assignments
//! in the log do not show such a rejoin, but the member's requests do.

use crate::event::{Exchange, GroupMember, MemberAction, MemberEvent};
use crate::invariants::{AnyEvent, Check, EventKind, ExemptionScope, Invariant, Ledger, ObservedEvent};
use broker_events::{OffsetsAction, ReplicaEvent};
use collections::SortedMap;
use groups::record::{CommittedOffset, CurrentAssignmentValue, Record};
use protocol::{
    api,
    ids::{BrokerId, Offset, TopicPartition},
};

/// The epoch of a member that is no longer in the group. It is greater than any epoch that a commit can carry.
const REMOVED: i32 = i32::MAX;

/// Detects accepted offset commits that carry a stale generation or member epoch.
pub const INVARIANT: Invariant = Invariant {
    name: "commits_are_fenced",
    description: "an offset commit from before the member's current generation or assignment is rejected",
    exempts: ExemptionScope::Group,
    ..Invariant::stateful::<CommitsAreFenced>(&[EventKind::Member, EventKind::Replica, EventKind::Exchange])
};

#[derive(Default)]
struct CommitsAreFenced {
    /// For each pending commit, as of its invocation: the committed generation or member epoch, the one that the member
    /// had, and the member id.
    pending: SortedMap<(GroupMember, u64), (i32, i32, String)>,
    /// The latest generation or epoch in which each member was assigned partitions or invoked a commit. A queued commit
    /// may be sent that late.
    reached: SortedMap<GroupMember, i32>,
}

impl Check for CommitsAreFenced {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        if let AnyEvent::Exchange(exchange) = observed.event {
            return check_rejoined(ledger, exchange);
        }
        if let AnyEvent::Replica(ReplicaEvent::GroupOffsets { partition, action, .. }) = observed.event
            && let OffsetsAction::CommitAccepted { group, member, generation: generation @ 0.., records } = action
            && let Some(current) = logged_generation(ledger, observed.broker, *partition, group, member)
            && *generation < current
            && !has_kept(logged_records(ledger, observed.broker, *partition, group), member, *generation, records)
        {
            let current = if current == REMOVED { "had been removed".to_owned() } else { format!("was in {current}") };
            return Err(format!(
                "{member} of {group} committed in a transaction in generation {generation}, but {current}"
            ));
        }
        let AnyEvent::Member(MemberEvent { member, action }) = observed.event else { return Ok(()) };
        match action {
            MemberAction::CommitInvoked { attempt, id, generation, .. } => {
                let classic = ledger.contents().committed_generation(&member.group).map(|generation| generation.0);
                let epoch = || ledger.contents().committed_member_epoch(&member.group, id).map(|epoch| epoch.0);
                let current = classic.or_else(epoch).unwrap_or(-1);
                self.pending.insert((member.clone(), *attempt), (current, *generation, id.clone()));
                let reached = self.reached.entry(member.clone()).or_insert(*generation);
                *reached = (*reached).max(*generation);
            }
            MemberAction::CommitAcknowledged { attempt, generation } => {
                let Some((current, invoked_in, id)) = self.pending.remove(&(member.clone(), *attempt)) else {
                    return Ok(());
                };
                let current = current.max(written_in(ledger, member, &id, *attempt).unwrap_or(current));
                // A member that has since been fenced sent the commit in the generation of the invocation, or in a
                // later one.
                let reached = self.reached.get(member).copied().unwrap_or(-1);
                let sent_in = invoked_in.max(*generation).max(reached);
                if current == REMOVED {
                    return Err(format!(
                        "{member} committed in generation {sent_in}, after it had left or was removed"
                    ));
                }
                if sent_in < current && !wrote_kept_partitions(ledger, member, &id, *attempt, sent_in) {
                    return Err(format!("{member} committed in generation {sent_in}, but the group was in {current}"));
                }
            }
            MemberAction::Assigned { generation, .. } => {
                self.reached.insert(member.clone(), *generation);
            }
            _ => {}
        }
        Ok(())
    }
}

/// Checks that a commit which was sent after its member had rejoined with epoch 0 succeeds with no earlier epoch.
fn check_rejoined(ledger: &Ledger, exchange: &Exchange) -> Result<(), String> {
    if !exchange.is(&[api::OFFSET_COMMIT, api::TXN_OFFSET_COMMIT]) || exchange.response().is_none() {
        return Ok(());
    }
    let (Some(id), Some(sent_in)) = (exchange.member(), exchange.generation()) else { return Ok(()) };
    let Some(session) = ledger.sessions.member(exchange.request().text("group_id"), id) else { return Ok(()) };
    let Some((joined_at, joined_in)) = session.joined else { return Ok(()) };

    let is_stale = joined_at <= exchange.sent_at && (0..joined_in).contains(&sent_in);
    if !is_stale {
        return Ok(());
    }

    let is_accepted = exchange.answers().iter().any(|entry| entry.partition.is_some() && entry.error().is_none());
    if is_accepted {
        return Err(format!("{id} committed in epoch {sent_in}, after it had rejoined in epoch {joined_in}"));
    }
    Ok(())
}

/// Returns the group's generation or the member's epoch at the end of a coordinator's log.
fn logged_generation(ledger: &Ledger, broker: BrokerId, log: TopicPartition, group: &str, id: &str) -> Option<i32> {
    let batches = ledger.contents().coordinator_log(broker, log, Offset(i64::MAX)).rev().map_while(|contents| contents);
    let mut records = batches.flat_map(|batch| batch.records().iter().rev()).filter(|it| **it.group() == *group);
    records.find_map(|record| epoch_in(record, id))?
}

/// Returns the known records of a group in a coordinator's log, latest first.
fn logged_records<'a>(
    ledger: &'a Ledger,
    broker: BrokerId,
    log: TopicPartition,
    group: &'a str,
) -> impl Iterator<Item = &'a Record> {
    let batches = ledger.contents().coordinator_log(broker, log, Offset(i64::MAX)).rev().flatten();
    batches.flat_map(|batch| batch.records().iter().rev()).filter(move |it| **it.group() == *group)
}

/// Returns whether the commit is in the group's log, for partitions that the member had owned since epoch `since`.
fn wrote_kept_partitions(ledger: &Ledger, committer: &GroupMember, id: &str, attempt: u64, since: i32) -> bool {
    let metadata = committer.commit_metadata(attempt);
    let is_commit =
        |record: &&Record| matches!(record, Record::Offset { value: Some(value), .. } if *value.metadata == *metadata);
    let records = || ledger.groups.records_of(&committer.group).rev().map(|(_, record)| record);
    let from_commit = || records().skip_while(|record| !is_commit(record));
    let offsets: Vec<Record> = from_commit().take_while(is_commit).cloned().collect();
    has_kept(from_commit(), id, since, &offsets)
}

/// Returns whether each assignment of the member, back to one of epoch `since` or earlier, has the partitions of
/// `offsets`. It does not rely on the assignment epochs that the coordinator has recorded.
fn has_kept<'a>(latest_first: impl Iterator<Item = &'a Record>, id: &str, since: i32, offsets: &[Record]) -> bool {
    for record in latest_first {
        let Record::CurrentAssignment { member, value, .. } = record else { continue };
        if **member != *id {
            continue;
        }

        let Some(assignment) = value else { return false };
        let epoch = assignment.member_epoch.0;
        let owns_all = epoch > 0 && offsets.iter().all(|offset| owns(assignment, offset));
        if !owns_all {
            return false;
        }
        if epoch <= since {
            return true;
        }
    }
    false
}

fn owns(current: &CurrentAssignmentValue, offset: &Record) -> bool {
    let Record::Offset { partition, value: Some(CommittedOffset { topic_id: Some(topic_id), .. }), .. } = offset else {
        return false;
    };
    let owned = [&current.assigned, &current.pending_revocation];
    owned.iter().any(|topics| topics.get(topic_id).is_some_and(|partitions| partitions.contains(partition)))
}

/// Returns the group's generation or the member's epoch at the position of the commit in the group's log.
fn written_in(ledger: &Ledger, committer: &GroupMember, id: &str, attempt: u64) -> Option<i32> {
    let metadata = committer.commit_metadata(attempt);
    let mut earlier = ledger.groups.records_of(&committer.group).rev().map(|(_, record)| record);
    earlier
        .find(|record| matches!(record, Record::Offset { value: Some(value), .. } if *value.metadata == *metadata))?;
    earlier.find_map(|record| epoch_in(record, id))?
}

/// Returns the group's generation or the member's epoch, if the record sets it. A deleted classic group has none.
fn epoch_in(record: &Record, id: &str) -> Option<Option<i32>> {
    match record {
        Record::ClassicGroup { value, .. } => Some(value.as_ref().map(|value| value.generation.0)),
        // A static member that leaves temporarily keeps its record, with a negative epoch.
        Record::CurrentAssignment { member, value, .. } if **member == *id => {
            Some(Some(value.as_ref().map(|value| value.member_epoch.0).filter(|epoch| *epoch >= 0).unwrap_or(REMOVED)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{
        Fixture, assert_violation, assignment, commit, consumer_join, generation, member, offset_commit, orders,
    };

    fn commits(in_generation: i32, generation: i32) -> [MemberEvent; 2] {
        let attempt = 0;
        let offsets = SortedMap::new();
        let event = |action| MemberEvent { member: member(1), action };
        let invoked = MemberAction::CommitInvoked { attempt, id: "a".into(), generation: in_generation, offsets };
        [event(invoked), event(MemberAction::CommitAcknowledged { attempt, generation })]
    }

    #[test]
    fn check_fails_when_commit_has_stale_generation() {
        let verdict = |before, after| {
            let fixture = Fixture::new(INVARIANT).cluster().groups(0, 1, vec![generation(4)]);
            let fixture = fixture.high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]);
            commits(before, after).into_iter().fold(fixture, Fixture::member).verdict
        };
        assert_eq!(verdict(4, 4), Ok(()));
        assert_eq!(verdict(3, 5), Ok(()));
        assert_eq!(verdict(4, -1), Ok(()));
        assert_violation(verdict(3, 3), "in generation 3, but the group was in 4");
        assert_violation(verdict(3, -1), "in generation 3, but the group was in 4");
    }

    #[test]
    fn check_fails_when_transactional_commit_is_stale() {
        for record in [generation(4), assignment("a", 4, &[], &[])] {
            let verdict = |generation| {
                let fixture = Fixture::new(INVARIANT).cluster().offsets_log(0, None, record.clone());
                let action = OffsetsAction::CommitAccepted {
                    group: "readers".into(),
                    member: "a".into(),
                    generation,
                    records: [].into(),
                };
                fixture.offsets_action(action).verdict
            };
            assert_eq!(verdict(4), Ok(()));
            assert_eq!(verdict(-1), Ok(()));
            assert_violation(verdict(3), "in a transaction in generation 3, but was in 4");
        }
    }

    #[test]
    fn check_fails_when_commit_has_stale_member_epoch() {
        let verdict = |epoch, member_id: &str| {
            let fixture = Fixture::new(INVARIANT).cluster().groups(0, 1, vec![assignment(member_id, 4, &[], &[])]);
            let fixture = fixture.high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]);
            commits(epoch, epoch).into_iter().fold(fixture, Fixture::member).verdict
        };
        assert_eq!(verdict(4, "a"), Ok(()));
        assert_eq!(verdict(3, "b"), Ok(()));
        assert_violation(verdict(3, "a"), "in generation 3, but the group was in 4");
    }

    #[test]
    fn check_allows_older_member_epoch_only_when_partition_was_kept() {
        let verdict = |meanwhile: &[i32]| {
            let mut offset = commit(5, &member(1).commit_metadata(0));
            if let Record::Offset { value: Some(value), .. } = &mut offset {
                value.topic_id = Some(orders().topic_id);
            }
            let assignments = [(3, &[0][..]), (4, meanwhile), (5, &[0])];
            let mut records = assignments.map(|(epoch, assigned)| assignment("a", epoch, assigned, &[])).to_vec();
            records.push(offset);
            let fixture = Fixture::new(INVARIANT).cluster().groups(0, 1, records);
            commits(3, 3).into_iter().fold(fixture, Fixture::member).verdict
        };
        assert_eq!(verdict(&[0]), Ok(()));
        assert_violation(verdict(&[1]), "in generation 3, but the group was in 5");
    }

    #[test]
    fn check_fails_when_commit_has_epoch_from_before_rejoin() {
        let rejoined = || Fixture::new(INVARIANT).cluster().exchange(1, consumer_join(4)).wait(1);
        assert_eq!(rejoined().exchange(1, offset_commit(4)).verdict, Ok(()));
        assert_violation(rejoined().exchange(1, offset_commit(3)).verdict, "after it had rejoined in epoch 4");
    }

    #[test]
    fn check_allows_queued_commit_sent_in_epoch_of_later_commit() {
        let verdict = |generation| {
            let fixture = Fixture::new(INVARIANT).cluster().groups(0, 1, vec![assignment("a", 4, &[], &[])]);
            let fixture = fixture.high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]);
            let [invoked, acknowledged] = commits(3, -1);
            let action =
                MemberAction::CommitInvoked { attempt: 1, id: "a".into(), generation, offsets: SortedMap::new() };
            fixture.member(invoked).member(MemberEvent { member: member(1), action }).member(acknowledged).verdict
        };
        assert_eq!(verdict(4), Ok(()));
        assert_violation(verdict(3), "in generation 3, but the group was in 4");
    }

    #[test]
    fn check_allows_commit_when_generation_advances_while_in_flight() {
        let [invoked, acknowledged] = commits(3, 3);
        let fixture = Fixture::new(INVARIANT).cluster().groups(0, 1, vec![generation(3)]);
        let fixture = fixture.high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]).member(invoked);
        let fixture = fixture.groups(1, 1, vec![generation(4)]).high_watermark(1, 1, 2, &[1, 2, 3], &[1, 2, 3]);
        assert_eq!(fixture.member(acknowledged).verdict, Ok(()));
    }

    #[test]
    fn check_fails_when_commit_is_written_after_next_generation() {
        let written = |is_late: bool| {
            let fixture = Fixture::new(INVARIANT).cluster().groups(0, 1, vec![generation(4)]);
            let [invoked, acknowledged] = commits(4, 4);
            let fixture = fixture.high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]).member(invoked);
            let commit = commit(5, &member(1).commit_metadata(0));
            let next = generation(5);
            let records = if is_late { vec![next, commit] } else { vec![commit, next] };
            fixture.groups(1, 1, records).member(acknowledged).verdict
        };
        assert_eq!(written(false), Ok(()));
        assert_violation(written(true), "in generation 4, but the group was in 5");
    }

    #[test]
    fn check_fails_when_commit_is_written_after_member_removal() {
        let written = |is_late: bool| {
            let fixture = Fixture::new(INVARIANT).cluster().groups(0, 1, vec![assignment("a", 4, &[], &[])]);
            let [invoked, acknowledged] = commits(4, 4);
            let fixture = fixture.high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]).member(invoked);
            let tombstone = Record::CurrentAssignment { group: "readers".into(), member: "a".into(), value: None };
            let commit = commit(5, &member(1).commit_metadata(0));
            let records = if is_late { vec![tombstone, commit] } else { vec![commit, tombstone] };
            fixture.groups(1, 1, records).member(acknowledged).verdict
        };
        assert_eq!(written(false), Ok(()));
        assert_violation(written(true), "after it had left or was removed");
    }

    #[test]
    fn check_fails_when_removed_member_commits_in_transaction() {
        let removal = Record::CurrentAssignment { group: "readers".into(), member: "a".into(), value: None };
        let fixture = Fixture::new(INVARIANT)
            .cluster()
            .offsets_log(0, None, assignment("a", 4, &[], &[]))
            .offsets_log(1, None, removal);
        let action = OffsetsAction::CommitAccepted {
            group: "readers".into(),
            member: "a".into(),
            generation: 4,
            records: [].into(),
        };
        assert_violation(
            fixture.offsets_action(action).verdict,
            "in a transaction in generation 4, but had been removed",
        );
    }
}

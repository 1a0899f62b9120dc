//! Pure. While the ISR lies on one machine, every member has synced the committed records, so that the power loss of that
//! machine takes none (`gregor.single.machine.sync.enable`). The check runs at three moments:
//!
//! - A leader advances its high watermark.
//! - A leader proposes to add a follower to such an ISR.
//! - A reassignment takes the last replica from another machine.
//!
//! A member is left out if it has restarted since its last fetch, or follows a later leader. An ISR that shrinks to one
//! machine has unsynced records for a moment, and `background_work_is_done` has the deadline of their sync.

use crate::{
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Guarantee,
};
use broker_events::ReplicaEvent;
use collections::SortedSet;
use metadata::record::{LeaderRecoveryState, Record};
use protocol::ids::{BrokerId, Offset, TopicPartition};

/// Detects committed records that one power loss would destroy.
pub const INVARIANT: Invariant = Invariant {
    name: "commits_survive_power_loss",
    description: "while the ISR lies on one machine, every member has synced the committed records",
    needs: &[Guarantee::MetadataHistory, Guarantee::Tolerance],
    ..Invariant::stateless(&[EventKind::Replica, EventKind::Controller], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let leader = observed.broker;
    match observed.event {
        AnyEvent::Replica(ReplicaEvent::HighWatermark { partition, leading: true, isr, maximal_isr, .. })
            if ledger.machines().must_sync(isr) =>
        {
            check_members(ledger, leader, *partition, maximal_isr, "commits")
        }
        AnyEvent::Replica(ReplicaEvent::IsrProposed { partition, isr, proposed, .. })
            if ledger.machines().must_sync(isr) =>
        {
            let joining = proposed.difference(isr).copied().collect();
            check_members(ledger, leader, *partition, &joining, "proposes to expand its ISR")
        }
        _ => check_reassignment(ledger),
    }
}

/// Checks that these replicas have synced the records below the leader's high watermark.
fn check_members(
    ledger: &Ledger,
    leader: BrokerId,
    tp: TopicPartition,
    members: &SortedSet<BrokerId>,
    action: &str,
) -> Verdict {
    let Some(own) = ledger.nodes.replica(leader, tp) else { return Ok(()) };
    for &member in members {
        let follows = ledger.nodes.replica(member, tp).is_some_and(|replica| replica.leader_epoch == own.leading);
        if follows
            && ledger.machines().syncs(member)
            && !ledger.nodes.has_stale_follower_epoch(leader, tp, member)
            && let Some(synced) = synced_below(ledger, member, tp, own.high_watermark)
        {
            return fail!(
                Replica(member, tp),
                "{tp}: leader {leader} {action} at high watermark {} with its ISR on one machine, but broker {member} \
                 has synced only up to {synced}",
                own.high_watermark
            );
        }
    }
    Ok(())
}

fn check_reassignment(ledger: &Ledger) -> Verdict {
    let Some((_, Record::PartitionChange { topic_id, partition, .. }, before)) = &ledger.metadata.new_record else {
        return Ok(());
    };
    let tp = TopicPartition { topic_id: *topic_id, partition: *partition };
    let Some((old, new)) = before.partition(tp).zip(ledger.metadata.image.partition(tp)) else { return Ok(()) };
    let removes_member = old.isr.iter().any(|id| !new.replicas.contains(id) && !old.adding_replicas.contains(id));
    if !removes_member
        || old.leader_recovery_state == LeaderRecoveryState::Recovering
        || !ledger.machines().must_sync(&new.isr)
        || !old.isr.iter().all(|member| ledger.machines().syncs(*member))
    {
        return Ok(());
    }

    let committed_to = ledger.committed.true_high_watermark(tp);
    for &member in new.isr.iter().filter(|member| ledger.replication().is_current(**member)) {
        if let Some(synced) = synced_below(ledger, member, tp, committed_to) {
            return fail!(
                Partition(tp),
                "{tp}: a reassignment to one machine ends at committed offset {committed_to}, but broker {member} has \
                 synced only up to {synced}"
            );
        }
    }
    Ok(())
}

/// Returns the offset up to which a broker has synced its log, if that is below `offset`.
fn synced_below(ledger: &Ledger, broker: BrokerId, tp: TopicPartition, offset: Offset) -> Option<Offset> {
    Some(ledger.nodes.replica(broker, tp)?.durable_to()).filter(|synced| *synced < offset)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, isr_proposed, orders};
    use storage::event::AppendOrigin;

    /// Broker 1 leads, all three have its record, and those in `synced` have synced it.
    fn replicated(machines: [&str; 3], synced: &[i32]) -> Fixture {
        let fixture = Fixture::new(INVARIANT).cluster().on_machines(&machines).lead(1, 0, 0);
        let follow = |fixture: Fixture, id| fixture.follow(id, 0).append(id, 0, 0, 7, AppendOrigin::Follower);
        let fixture = [2, 3].into_iter().fold(fixture.append(1, 0, 0, 7, AppendOrigin::Leader), follow);
        synced.iter().fold(fixture, |fixture, id| fixture.sync(*id, 1))
    }

    #[test]
    fn check_fails_when_member_on_one_machine_has_not_synced_a_commit() {
        let commit = |machines, synced, isr| replicated(machines, synced).high_watermark(1, 0, 1, isr, isr).verdict;
        assert_eq!(commit(["a", "a", "a"], &[1, 2, 3], &[1, 2, 3]), Ok(()));
        assert_eq!(commit(["a", "a", "b"], &[], &[1, 2, 3]), Ok(()));
        assert_violation(commit(["a", "a", "b"], &[1], &[1, 2]), "broker 2 has synced only up to 0");
        assert_violation(commit(["a", "b", "c"], &[], &[1]), "broker 1 has synced only up to 0");
    }

    #[test]
    fn check_fails_when_follower_joins_isr_on_one_machine_before_its_sync() {
        let join = |synced| {
            let committed = replicated(["a", "a", "a"], synced).high_watermark(1, 0, 1, &[1, 2], &[1, 2]);
            committed.replica(1, isr_proposed(&[1, 2], &[1, 2, 3])).verdict
        };
        assert_eq!(join(&[1, 2, 3]), Ok(()));
        assert_violation(join(&[1, 2]), "proposes to expand its ISR at high watermark 1");
    }

    #[test]
    fn check_fails_when_reassignment_to_one_machine_ends_before_its_sync() {
        let complete = |synced| {
            let target = Some(vec![BrokerId(1), BrokerId(2)]);
            let completion = Record::PartitionChange {
                topic_id: orders().topic_id,
                partition: orders().partition,
                isr: target.clone(),
                elr: None,
                last_known_elr: None,
                leader: None,
                leader_recovery_state: None,
                replicas: target,
                adding_replicas: None,
                removing_replicas: None,
            };
            let all = [1, 2, 3];
            replicated(["a", "a", "b"], synced).high_watermark(1, 0, 1, &all, &all).record(completion).verdict
        };
        assert_eq!(complete(&[1, 2]), Ok(()));
        assert_violation(complete(&[1]), "a reassignment to one machine ends at committed offset 1, but broker 2");
    }
}

//! Pure. Every replica that the controller could elect has all committed records (KIP-966; KIP-497, KIP-903). Those are
//! the ISR and the eligible leader replicas (ELR). The check runs whenever a leader's high watermark or the partition's
//! metadata changes.
//!
//! It leaves out a replica whose broker is down or has not registered since its restart, or whose log directory is
//! offline. Records that were deleted or compacted away may be missing. If more replicas have failed than the partition
//! can spare, the check waits until a new leader has started, and then requires only the records that survive.

use crate::{
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{Entity, Guarantee},
};
use broker_events::ReplicaEvent;
use metadata::record::Record;
use protocol::ids::{BrokerId, TopicPartition};

/// Detects ISR and ELR members that are missing committed records.
pub const INVARIANT: Invariant = Invariant {
    name: "isr_covers_high_watermark",
    description: "every replica in the ISR or ELR has all records below the high watermark",
    tier: Tier::Guarantee,
    needs: &[Guarantee::MetadataHistory],
    ..Invariant::stateless(&[EventKind::Replica, EventKind::Controller], check)
};

fn candidates(ledger: &mut Ledger, partition: TopicPartition) -> Verdict {
    let Some(state) = ledger.metadata.image.partition(partition) else { return Ok(()) };
    // The loss is known only when the new leader starts.
    if ledger.has_lost(&Entity::Partition(partition), Guarantee::Tolerance)
        && !ledger.replication().has_leader_started(partition)
    {
        return Ok(());
    }
    // A replica in an offline log directory cannot be elected, although the directory may return with its data.
    let members = state.isr.iter().chain(&state.elr).copied();
    let candidates: Vec<BrokerId> = members.filter(|member| ledger.metadata.image.is_online(state, *member)).collect();
    let Some(to) = ledger.committed.get(partition).map(|committed| committed.true_high_watermark) else {
        return Ok(());
    };
    for candidate in
        candidates.into_iter().filter(|candidate| ledger.replication().is_current(*candidate)).collect::<Vec<_>>()
    {
        if ledger.nodes.replica(candidate, partition).is_none() {
            // A replica needs no log if the partition is empty or all of its records were deleted.
            if to <= ledger.committed.deleted_below(partition) {
                continue;
            }
            return fail!(
                Replica(candidate, partition),
                "{partition}: broker {candidate} is electable at committed offset {to}, but has no log"
            );
        }
        ledger.matches_committed(candidate, partition, to).map_err(|difference| {
            failure!(
                Replica(candidate, partition),
                "{partition}: broker {candidate} is electable at committed offset {to}, but holds {difference}"
            )
        })?;
    }
    Ok(())
}

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    if let AnyEvent::Replica(ReplicaEvent::HighWatermark { partition, leading: true, .. }) = observed.event {
        return candidates(ledger, *partition);
    }
    if let Some((_, Record::PartitionChange { topic_id, partition, .. }, _)) = &ledger.metadata.new_record {
        let partition = TopicPartition { topic_id: *topic_id, partition: *partition };
        return candidates(ledger, partition);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders};
    use storage::event::{AppendOrigin, LogEvent};

    #[test]
    fn check_fails_when_isr_member_is_missing_committed_record() {
        let fixture = || {
            Fixture::new(INVARIANT).cluster().append(1, 0, 0, 9, AppendOrigin::Leader).append(
                2,
                0,
                0,
                9,
                AppendOrigin::Follower,
            )
        };
        let complete =
            fixture().append(3, 0, 0, 9, AppendOrigin::Follower).high_watermark(1, 0, 1, &[1, 2, 3], &[1, 2, 3]);
        assert_eq!(complete.verdict, Ok(()));
        let behind = fixture().append(3, 0, 0, 9, AppendOrigin::Follower).truncate(3, 1, 0);
        assert_violation(behind.high_watermark(1, 0, 1, &[1, 2, 3], &[1, 2, 3]).verdict, "holds no batch at offset 0");
    }

    #[test]
    fn check_fails_when_isr_member_has_no_log() {
        let commits = |to| {
            let fixture = Fixture::new(INVARIANT).cluster().append(1, 0, 0, 9, AppendOrigin::Leader);
            let fixture = fixture.log(3, LogEvent::Deleted { partition: orders() });
            fixture.append(2, 0, 0, 9, AppendOrigin::Follower).high_watermark(1, 0, to, &[1, 2], &[1, 2]).verdict
        };
        assert_eq!(commits(0), Ok(()));
        assert_violation(commits(1), "broker 3 is electable at committed offset 1, but has no log");
    }
}

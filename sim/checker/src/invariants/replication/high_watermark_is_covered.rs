//! Pure. A leader advances its high watermark only over records that all replicas in its *maximal ISR* have: the ISR,
//! and any follower that it has asked the controller to add. It does not advance it while the ISR is smaller than
//! `min.insync.replicas`, and never lowers it within a leader epoch (KIP-966, KAFKA-15583). No replica's high watermark
//! is beyond the end of its log.
//!
//! A follower is left out if it is down, has restarted since its last fetch, or has truncated for a later, uncleanly
//! elected leader. The leader may use the lowest `min.insync.replicas` or replication factor that the partition has
//! had.

use crate::{
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{Entity, Guarantee},
};
use broker_events::ReplicaEvent;
use collections::SortedMap;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};

/// Checks every high watermark update against the replicas' logs and the ISR size.
pub const INVARIANT: Invariant = Invariant {
    name: "high_watermark_is_covered",
    description: "all ISR members have the records below the high watermark, which does not advance under min ISR",
    tier: Tier::Guarantee,
    needs: &[Guarantee::Records],
    ..Invariant::stateful::<HighWatermarkIsCovered>(&[EventKind::Replica])
};

#[derive(Default)]
struct HighWatermarkIsCovered {
    last: SortedMap<(BrokerId, TopicPartition), (LeaderEpoch, Offset)>,
}

impl Check for HighWatermarkIsCovered {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let broker = observed.broker;
        match observed.event {
            AnyEvent::Replica(ReplicaEvent::BecameLeader { partition, leader_epoch, high_watermark, .. }) => {
                self.last.insert((broker, *partition), (*leader_epoch, *high_watermark));
                within_log(ledger, broker, *partition, *high_watermark)
            }
            AnyEvent::Replica(ReplicaEvent::BecameFollower { partition, high_watermark, .. }) => {
                self.last.remove(&(broker, *partition));
                within_log(ledger, broker, *partition, *high_watermark)
            }
            AnyEvent::Replica(ReplicaEvent::HighWatermark {
                partition,
                leader_epoch,
                leading: true,
                high_watermark,
                log_end_offset,
                isr,
                maximal_isr,
                effective_min_isr,
            }) => {
                if high_watermark > log_end_offset {
                    return fail!(
                        Replica(broker, *partition),
                        "{partition}: high watermark {high_watermark} of leader {broker} is beyond its log end {log_end_offset}"
                    );
                }
                let last = self.last.insert((broker, *partition), (*leader_epoch, *high_watermark));
                if let Some((epoch, before)) = last
                    && epoch == *leader_epoch
                    && before > *high_watermark
                {
                    return fail!(
                        Replica(broker, *partition),
                        "{partition}: high watermark decreased from {before} to {high_watermark} on broker {broker}"
                    );
                }
                let min_isr = ledger.min_isr.lower_bound(*partition);
                if *effective_min_isr < min_isr {
                    return fail!(
                        Replica(broker, *partition),
                        "{partition}: leader {broker} uses min ISR {effective_min_isr}, but the topic needs {min_isr}"
                    );
                }
                if isr.len() < *effective_min_isr {
                    return fail!(
                        Replica(broker, *partition),
                        "{partition}: high watermark advanced to {high_watermark} with ISR {isr:?}, below min \
                         ISR {effective_min_isr}"
                    );
                }
                let others =
                    maximal_isr.iter().filter(|member| **member != broker && ledger.replication().is_current(**member));
                for member in
                    others.filter(|member| !ledger.nodes.has_stale_follower_epoch(broker, *partition, **member))
                {
                    let Some(replica) = ledger.nodes.replica(*member, *partition) else { continue };
                    if replica.log_end_offset < *high_watermark
                        && !is_lost_to_successor(ledger, *partition, *leader_epoch, replica.log_end_offset)
                    {
                        return fail!(
                            Replica(broker, *partition),
                            "{partition}: leader {broker} has high watermark {high_watermark}, but the log end \
                             offset of broker {member} is {}",
                            replica.log_end_offset
                        );
                    }
                }
                Ok(())
            }
            AnyEvent::Replica(ReplicaEvent::HighWatermark { partition, leading: false, high_watermark, .. }) => {
                within_log(ledger, broker, *partition, *high_watermark)
            }
            _ => Ok(()),
        }
    }
}

/// A replaced leader may count a fetch from before the follower truncated for an uncleanly elected one.
fn is_lost_to_successor(ledger: &Ledger, tp: TopicPartition, leader_epoch: LeaderEpoch, offset: Offset) -> bool {
    let latest = ledger.committed.get(tp).and_then(|committed| committed.leader);
    let is_replaced = latest.is_some_and(|(_, latest)| leader_epoch < latest);
    let is_lost = is_replaced && INVARIANT.is_excused(ledger, &Entity::offset(tp, offset));
    runtime::mark!(is_lost, "a replaced leader counts a fetch from before its follower truncated");
    is_lost
}

fn within_log(ledger: &Ledger, broker: BrokerId, partition: TopicPartition, high_watermark: Offset) -> Verdict {
    match ledger.nodes.replica(broker, partition) {
        Some(replica) if high_watermark > replica.log_end_offset => fail!(
            Replica(broker, partition),
            "{partition}: high watermark {high_watermark} on broker {broker}, whose log ends at {}",
            replica.log_end_offset
        ),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders, partition_of, set};
    use collections::SortedSet;
    use metadata::record::{ConfigResource, Record};
    use protocol::ids::{BrokerEpoch, PartitionEpoch, TopicId};
    use storage::event::{AppendOrigin, LogEvent};
    use uuid::Uuid;

    fn fixture() -> Fixture {
        let fixture = Fixture::new(INVARIANT).cluster();
        (1..=3).fold(fixture, |fixture, broker| fixture.append(broker, 0, 0, 9, AppendOrigin::Follower))
    }

    #[test]
    fn check_fails_when_high_watermark_exceeds_follower_log_end() {
        assert_eq!(fixture().high_watermark(1, 0, 1, &[1, 2, 3], &[1, 2, 3]).verdict, Ok(()));
        assert_violation(
            fixture().truncate(3, 1, 0).high_watermark(1, 0, 1, &[1, 2, 3], &[1, 2, 3]).verdict,
            "has high watermark 1, but the log end offset of broker 3 is 0",
        );
    }

    fn fetched(broker_epoch: i64, fetch_offset: i64) -> ReplicaEvent {
        ReplicaEvent::FollowerFetched {
            partition: orders(),
            leader_epoch: LeaderEpoch(0),
            follower: BrokerId(3),
            broker_epoch: BrokerEpoch(broker_epoch),
            fetch_offset: Offset(fetch_offset),
            synced_offset: None,
        }
    }

    #[test]
    fn check_ignores_follower_that_last_fetched_under_old_broker_epoch() {
        let fixture = |epoch| fixture().replica(1, fetched(epoch, 1)).truncate(3, 1, 0);
        assert_violation(
            fixture(2).high_watermark(1, 0, 1, &[1, 2, 3], &[1, 2, 3]).verdict,
            "has high watermark 1, but the log end offset of broker 3 is 0",
        );
        assert_eq!(fixture(1).high_watermark(1, 0, 1, &[1, 2, 3], &[1, 2, 3]).verdict, Ok(()));
    }

    #[test]
    fn check_ignores_log_deleted_by_reassignment_that_leader_has_not_seen() {
        let lead = ReplicaEvent::BecameLeader {
            partition: orders(),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            isr: [1, 2, 3].map(BrokerId).into(),
            leader_epoch_start_offset: Offset(0),
            producers: Vec::new(),
            high_watermark: Offset(0),
        };
        let reassigned = |replicas: &[i32]| Record::PartitionChange {
            topic_id: orders().topic_id,
            partition: orders().partition,
            replicas: Some(replicas.iter().copied().map(BrokerId).collect()),
            isr: None,
            elr: None,
            last_known_elr: None,
            leader: None,
            leader_recovery_state: None,
            adding_replicas: None,
            removing_replicas: None,
        };
        // Broker 3 deletes its log and starts an empty one. The leader then handles these fetches.
        let verdict = |replicas: &[i32], fetch_offsets: &[i64]| {
            let fixture = fixture().replica(1, lead.clone()).record(reassigned(replicas));
            let fixture = fixture.log(3, LogEvent::Deleted { partition: orders() }).record(reassigned(&[1, 2, 3]));
            let fixture = fixture.append(3, 0, 0, 9, AppendOrigin::Follower).truncate(3, 1, 0);
            let fixture = fetch_offsets.iter().fold(fixture, |fixture, offset| fixture.replica(1, fetched(2, *offset)));
            fixture.high_watermark(1, 0, 1, &[1, 2, 3], &[1, 2, 3]).verdict
        };
        assert_eq!(verdict(&[1, 2], &[]), Ok(()));
        assert_eq!(verdict(&[1, 2], &[1]), Ok(()), "the fetch came from the deleted log");
        // The leader has heard from the new log.
        assert_violation(verdict(&[1, 2], &[0, 1]), "has high watermark 1, but the log end offset of broker 3 is 0");
        // A reassignment has added the replica again before it deletes its log.
        let mut added = reassigned(&[1, 2, 3]);
        if let Record::PartitionChange { adding_replicas, .. } = &mut added {
            *adding_replicas = Some(vec![BrokerId(3)]);
        }
        let late = fixture().replica(1, lead.clone()).record(reassigned(&[1, 2])).record(added);
        let late = late.log(3, LogEvent::Deleted { partition: orders() });
        let late = late.append(3, 0, 0, 9, AppendOrigin::Follower).truncate(3, 1, 0);
        assert_eq!(late.high_watermark(1, 0, 1, &[1, 2, 3], &[1, 2, 3]).verdict, Ok(()));
        // The replica was never removed.
        assert_violation(verdict(&[1, 2, 3], &[]), "has high watermark 1, but the log end offset of broker 3 is 0");
        assert_violation(verdict(&[1, 2, 3], &[1]), "has high watermark 1, but the log end offset of broker 3 is 0");
    }

    #[test]
    fn check_fails_when_high_watermark_advances_under_min_isr() {
        assert_violation(fixture().high_watermark(1, 0, 1, &[1], &[1]).verdict, "below min ISR 2");
    }

    #[test]
    fn check_fails_when_high_watermark_decreases() {
        let fixture = fixture().high_watermark(1, 0, 1, &[1, 2, 3], &[1, 2, 3]);
        assert_violation(fixture.high_watermark(1, 0, 0, &[1, 2, 3], &[1, 2, 3]).verdict, "decreased from 1 to 0");
    }

    #[test]
    fn check_fails_when_follower_high_watermark_exceeds_its_log_end() {
        assert_eq!(fixture().follower_high_watermark(2, 0, 1).verdict, Ok(()));
        assert_violation(fixture().follower_high_watermark(2, 0, 2).verdict, "on broker 2, whose log ends at 1");
    }

    #[test]
    fn check_fails_when_leader_uses_lower_min_isr_than_topic() {
        let verdict = |min_isr: &str, replicas: &[i32], alone: bool| {
            let in_sync: SortedSet<_> = if alone { &[1] } else { replicas }.iter().copied().map(BrokerId).collect();
            let other = TopicPartition { topic_id: TopicId(Uuid::from_u128(77)), ..orders() };
            let topic = Record::Topic { name: "other".into(), topic_id: other.topic_id };
            let resource = ConfigResource::Topic("other".into());
            let name = "min.insync.replicas".into();
            let config = Record::Config { resource, name, value: Some(min_isr.into()) };
            let fixture = Fixture::new(INVARIANT).cluster().record(topic).record(config);
            let advanced = ReplicaEvent::HighWatermark {
                partition: other,
                leader_epoch: LeaderEpoch(0),
                leading: true,
                high_watermark: Offset(0),
                log_end_offset: Offset(0),
                isr: in_sync.clone(),
                maximal_isr: in_sync.clone(),
                effective_min_isr: in_sync.len().min(2),
            };
            fixture.record(partition_of(other, replicas)).replica(1, advanced).verdict
        };
        assert_eq!(verdict("2", &[1, 2, 3], false), Ok(()));
        assert_violation(verdict("3", &[1, 2, 3], false), "uses min ISR 2, but the topic needs 3");
        // Only the leader is in the ISR.
        assert_violation(verdict("2", &[1, 2, 3], true), "uses min ISR 1, but the topic needs 2");
        assert_eq!(verdict("2", &[1], true), Ok(()), "the partition has one replica");
    }

    #[test]
    fn check_fails_when_high_watermark_exceeds_leader_log_end() {
        let advanced = ReplicaEvent::HighWatermark {
            partition: orders(),
            leader_epoch: LeaderEpoch(0),
            leading: true,
            high_watermark: Offset(2),
            log_end_offset: Offset(1),
            isr: set(&[1, 2, 3]),
            maximal_isr: set(&[1, 2, 3]),
            effective_min_isr: 2,
        };
        assert_violation(
            fixture().replica(1, advanced).verdict,
            "high watermark 2 of leader 1 is beyond its log end 1",
        );
    }
}

//! Pure. After a follower has truncated to the divergence point and resumed fetching, its whole log is a prefix of the
//! leader's log (KIP-101, KIP-279).
//!
//! The whole log is compared at the follower's first append in a leader epoch. After that, only each new batch is
//! compared.
//!
//! Batches are compared by CRC and leader epoch, except those that were deleted or compacted away. An append is not
//! checked if the leader no longer leads in that epoch, because it may have truncated its log since.
//!
//! Two copies of a batch may differ in their leader epoch if a fault has changed one before it was synced.

use crate::{
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{Batch, Exemption, Guarantee},
};
use broker_events::ReplicaEvent;
use collections::SortedMap;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use storage::event::{AppendOrigin, LogEvent};

/// A follower's leader and leader epoch, and the offset up to which their logs have been compared.
struct FollowerState {
    leader: BrokerId,
    leader_epoch: LeaderEpoch,
    compared_to: Offset,
}

/// Compares a follower's log with its leader's on every follower append.
pub const INVARIANT: Invariant = Invariant {
    name: "follower_log_is_leader_prefix",
    description: "when a follower appends, its log is a prefix of its leader's log",
    tier: Tier::Guarantee,
    needs: &[Guarantee::ReplicaHistory],
    exceptions: &[Exemption::ExceededTolerance],
    ..Invariant::stateful::<FollowerLogIsLeaderPrefix>(&[EventKind::Log, EventKind::Replica])
};

#[derive(Default)]
struct FollowerLogIsLeaderPrefix {
    following: SortedMap<(BrokerId, TopicPartition), FollowerState>,
}

impl Check for FollowerLogIsLeaderPrefix {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let follower = observed.broker;
        match observed.event {
            AnyEvent::Replica(ReplicaEvent::BecameFollower { partition, leader_epoch, leader, .. }) => {
                let key = (follower, *partition);
                match leader {
                    Some(leader) => {
                        let leader = *leader;
                        let leader_epoch = *leader_epoch;
                        self.following.insert(key, FollowerState { leader, leader_epoch, compared_to: Offset::ZERO });
                    }
                    None => {
                        self.following.remove(&key);
                    }
                }
                Ok(())
            }
            AnyEvent::Replica(ReplicaEvent::BecameLeader { partition, .. } | ReplicaEvent::Stopped { partition }) => {
                self.following.remove(&(follower, *partition));
                Ok(())
            }
            AnyEvent::Log(LogEvent::Truncated { partition, to: end, .. })
            | AnyEvent::Log(LogEvent::Restarted { partition, at: end })
            | AnyEvent::Log(LogEvent::Opened { partition, log_end_offset: end, .. }) => {
                if let Some(following) = self.following.get_mut(&(follower, *partition)) {
                    following.compared_to = following.compared_to.min(*end);
                }
                Ok(())
            }
            AnyEvent::Log(LogEvent::Appended { partition, last_offset, origin: AppendOrigin::Follower, .. }) => {
                let Some(following) = self.following.get_mut(&(follower, *partition)) else { return Ok(()) };
                let from = following.compared_to;
                let to = last_offset.plus(1);
                // A former leader may have truncated its log since it sent the fetch response.
                let leader = ledger.nodes.replica(following.leader, *partition);
                let Some(leader) = leader.filter(|leader| leader.leading == Some(following.leader_epoch)) else {
                    return Ok(());
                };
                let Some(local) = ledger.nodes.replica(follower, *partition) else { return Ok(()) };
                let from = from.max(leader.log_start_offset).max(local.log_start_offset);
                for batch in local.log.between(from, to) {
                    let has_flipped_epoch = || {
                        ledger.corruption.was_changed_unsynced(*partition, batch.base_offset)
                            && INVARIANT.grants(ledger, Exemption::ExceededTolerance)
                    };
                    let same = |held: &Batch| {
                        held.crc == batch.crc && (held.leader_epoch == batch.leader_epoch || has_flipped_epoch())
                    };
                    // The leader may be missing a batch that compaction removed completely.
                    let is_removed = || ledger.compaction.is_compacted_away(*partition, batch);
                    if !leader.log.at(batch.base_offset).map_or_else(is_removed, same) {
                        return fail!(
                            Replica(follower, *partition),
                            "{partition}: follower {follower} appends up to {to} and has batch {:08x} of leader \
                             epoch {} at offset {}, which its leader {} does not have",
                            batch.crc,
                            batch.leader_epoch,
                            batch.base_offset,
                            following.leader
                        );
                    }
                }
                following.compared_to = to;
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders};

    /// Follower 2 has a divergent batch at offset 1, optionally truncates its log, and appends offset 2 from leader 1.
    fn run(truncate_to: Option<i64>) -> Result<(), String> {
        let follows = ReplicaEvent::BecameFollower {
            partition: orders(),
            leader_epoch: LeaderEpoch(2),
            leader: Some(BrokerId(1)),
            log_end_offset: Offset(2),
            high_watermark: Offset(1),
        };
        let mut run = Fixture::new(INVARIANT);
        run = run.append(1, 0, 0, 9, AppendOrigin::Leader).append(2, 0, 0, 9, AppendOrigin::Follower);
        run = run.append(2, 1, 1, 7, AppendOrigin::Leader);
        run = run.append(1, 1, 0, 8, AppendOrigin::Leader).append(1, 2, 0, 6, AppendOrigin::Leader);
        run = run.lead(1, 2, 3).replica(2, follows);
        if let Some(truncate_to) = truncate_to {
            run = run.truncate(2, 2, truncate_to).append(2, 1, 0, 8, AppendOrigin::Follower);
        }
        run.append(2, 2, 0, 6, AppendOrigin::Follower).verdict
    }

    #[test]
    fn check_allows_other_leader_epoch_only_in_batch_that_was_corrupted_before_its_sync() {
        let verdict = |synced, crc| {
            let follows = ReplicaEvent::BecameFollower {
                partition: orders(),
                leader_epoch: LeaderEpoch(2),
                leader: Some(BrokerId(1)),
                log_end_offset: Offset(1),
                high_watermark: Offset(0),
            };
            let mut run = Fixture::new(INVARIANT).append(1, 0, 0, 9, AppendOrigin::Leader);
            run = run.append(1, 1, 2, 8, AppendOrigin::Leader).append(2, 0, 1, crc, AppendOrigin::Follower);
            run.ledger.nodes.node_mut(BrokerId(2)).replicas.get_mut(&orders()).unwrap().synced = Offset(synced);
            run =
                run.inject(crate::event::ClusterEvent::Corrupted { broker: 2, partition: orders(), offset: Offset(0) });
            run.lead(1, 2, 2).replica(2, follows).append(2, 1, 2, 8, AppendOrigin::Follower).verdict
        };
        assert_eq!(verdict(0, 9), Ok(()));
        assert_violation(verdict(1, 9), "at offset 0, which its leader 1 does not have");
        assert_violation(verdict(0, 7), "at offset 0, which its leader 1 does not have");
    }

    #[test]
    fn check_fails_when_follower_appends_after_divergent_batch() {
        assert_eq!(run(Some(1)), Ok(()));
        assert_violation(run(None), "at offset 1, which its leader 1 does not have");
    }
}

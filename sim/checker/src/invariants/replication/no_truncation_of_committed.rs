//! Pure. No replica truncates a committed batch (KIP-101). It may truncate a different batch that it has at a committed
//! offset. It may discard its whole log if the committed batches in it have been deleted on another replica.
//!
//! There are three exceptions, all for a replica that is not in the ISR, and not among the current or last known
//! eligible leader replicas (ELR):
//!
//! - Its copy of the batch is corrupt.
//! - It still follows a former leader that lacks the batch, and a later leader has committed it. The replica truncates
//!   the batch and fetches it again.
//! - Another copy of the batch was corrupted before it was synced, so that a leader may not know its leader epoch.

use crate::{
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{Exemption, Guarantee},
};
use broker_events::ReplicaEvent;
use collections::SortedMap;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use storage::event::LogEvent;

/// Detects truncations that remove committed batches.
pub const INVARIANT: Invariant = Invariant {
    name: "no_truncation_of_committed",
    description: "no replica truncates a committed batch",
    tier: Tier::Guarantee,
    needs: &[Guarantee::ReplicaHistory],
    exceptions: &[Exemption::RefetchedRecords, Exemption::ExceededTolerance],
    precheck_kinds: &[EventKind::Log],
    ..Invariant::stateful::<NoTruncationOfCommitted>(&[EventKind::Log, EventKind::Replica])
};

#[derive(Default)]
struct NoTruncationOfCommitted {
    /// For each partition, the first offset that each leader epoch committed.
    committed_in: SortedMap<TopicPartition, SortedMap<Offset, LeaderEpoch>>,
    /// The leader epoch in which each follower is fetching.
    follows_in: SortedMap<(BrokerId, TopicPartition), LeaderEpoch>,
}

impl NoTruncationOfCommitted {
    /// Returns whether a replica is not electable and still follows an epoch older than the one that committed
    /// `offset`.
    fn is_stale_follower(&self, ledger: &Ledger, broker: BrokerId, partition: TopicPartition, offset: Offset) -> bool {
        let epochs = self.committed_in.get(&partition).and_then(|epochs| epochs.range(..=offset).next_back());
        let follows_in = self.follows_in.get(&(broker, partition));
        let is_stale = epochs.zip(follows_in).is_some_and(|((_, committed_in), follows_in)| follows_in < committed_in);
        is_stale && is_ineligible(ledger, broker, partition)
    }
}

/// Returns whether a replica is outside the ISR, the ELR and the last known ELR.
fn is_ineligible(ledger: &Ledger, broker: BrokerId, partition: TopicPartition) -> bool {
    ledger.metadata.image.partition(partition).is_some_and(|state| !state.had_all_committed(broker))
}

impl Check for NoTruncationOfCommitted {
    fn precheck(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let (partition, to) = match observed.event {
            AnyEvent::Log(LogEvent::Truncated { partition, to, .. }) => (partition, *to),
            // A reset discards the whole log, which is allowed only for records that another replica has deleted.
            AnyEvent::Log(LogEvent::Restarted { partition, .. }) => {
                (partition, ledger.committed.deleted_below(*partition))
            }
            _ => return Ok(()),
        };
        let (Some(committed), Some(replica)) =
            (ledger.committed.get(*partition), ledger.nodes.replica(observed.broker, *partition))
        else {
            return Ok(());
        };
        // A truncation into a gap ends the log with the last batch that compaction has left.
        let removed = replica.log.between(to, Offset(i64::MAX)).iter();
        // A corrupt batch is no copy, and its leader epoch may be unknown.
        let removed = removed.filter(|batch| {
            !ledger.corruption.is_corrupt_at(observed.broker, *partition, batch.base_offset)
                || !is_ineligible(ledger, observed.broker, *partition)
        });
        for batch in removed.skip_while(|batch| ledger.compaction.is_compacted_away(*partition, batch)) {
            let kept = committed.log.at(batch.base_offset);
            let is_refetched = || {
                self.is_stale_follower(ledger, observed.broker, *partition, batch.base_offset)
                    && INVARIANT.grants(ledger, Exemption::RefetchedRecords)
            };
            let has_lost_epoch = || {
                ledger.corruption.was_changed_unsynced(*partition, batch.base_offset)
                    && is_ineligible(ledger, observed.broker, *partition)
                    && INVARIANT.grants(ledger, Exemption::ExceededTolerance)
            };
            if kept.is_some_and(|kept| kept.crc == batch.crc && kept.leader_epoch == batch.leader_epoch)
                && !is_refetched()
                && !has_lost_epoch()
            {
                return fail!(
                    Replica(observed.broker, *partition),
                    "{partition}: broker {} truncates its log to {to}, but offset {} is committed",
                    observed.broker,
                    batch.base_offset
                );
            }
        }
        Ok(())
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        match observed.event {
            AnyEvent::Replica(ReplicaEvent::HighWatermark { partition, leader_epoch, leading: true, .. }) => {
                if let Some((_, first)) = ledger.committed.new_batches.first() {
                    let epochs = self.committed_in.entry(*partition).or_default();
                    if epochs.last_key_value().is_none_or(|(_, last)| last < leader_epoch) {
                        epochs.insert(first.base_offset, *leader_epoch);
                    }
                }
            }
            AnyEvent::Replica(ReplicaEvent::BecameFollower { partition, leader_epoch, .. }) => {
                self.follows_in.insert((observed.broker, *partition), *leader_epoch);
            }
            AnyEvent::Replica(ReplicaEvent::BecameLeader { partition, .. }) => {
                self.follows_in.remove(&(observed.broker, *partition));
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, in_sync, orders};
    use storage::event::AppendOrigin;

    #[test]
    fn check_fails_when_committed_batch_is_truncated() {
        let fixture = |crc| {
            Fixture::new(INVARIANT)
                .append(1, 0, 0, 9, AppendOrigin::Leader)
                .append(2, 0, 0, crc, AppendOrigin::Follower)
                .high_watermark(1, 0, 1, &[1, 2], &[1, 2])
                .truncate(2, 1, 0)
        };
        assert_eq!(fixture(8).verdict, Ok(()));
        assert_violation(fixture(9).verdict, "truncates its log to 0, but offset 0 is committed");
    }

    #[test]
    fn check_fails_when_log_with_committed_batches_is_reset() {
        let empties = |deleted| {
            let fixture = Fixture::new(INVARIANT).append(1, 0, 0, 9, AppendOrigin::Leader);
            let mut fixture =
                fixture.append(2, 0, 0, 9, AppendOrigin::Follower).high_watermark(1, 0, 1, &[1, 2], &[1, 2]);
            if deleted {
                fixture = fixture.log(1, LogEvent::StartAdvanced { partition: orders(), to: Offset(1), kept_bytes: 0 });
            }
            fixture.log(2, LogEvent::Restarted { partition: orders(), at: Offset(1) }).verdict
        };
        assert_eq!(empties(true), Ok(()));
        assert_violation(empties(false), "truncates its log to 0, but offset 0 is committed");
    }

    #[test]
    fn check_allows_truncation_outside_isr_only_if_leader_has_lost_batch_before_its_sync() {
        let verdict = |synced, isr: &[i32]| {
            let fixture = Fixture::new(INVARIANT).cluster().append(1, 0, 0, 9, AppendOrigin::Leader);
            let mut fixture =
                fixture.append(2, 0, 0, 9, AppendOrigin::Follower).high_watermark(1, 0, 1, &[1, 2], &[1, 2]);
            fixture.ledger.nodes.node_mut(BrokerId(1)).replicas.get_mut(&orders()).unwrap().synced = Offset(synced);
            let corrupted = crate::event::ClusterEvent::Corrupted { broker: 1, partition: orders(), offset: Offset(0) };
            fixture.inject(corrupted).record(in_sync(isr)).truncate(2, 1, 0).verdict
        };
        assert_eq!(verdict(0, &[1]), Ok(()));
        assert_violation(verdict(1, &[1]), "truncates its log to 0, but offset 0 is committed");
        assert_violation(verdict(0, &[1, 2]), "truncates its log to 0, but offset 0 is committed");
    }

    /// Broker 1 led epoch 1 and replicated an uncommitted record to broker 2. Broker 3 led epoch 2 without it. Broker 2
    /// leads epoch 3 and commits it, while broker 1 still follows broker 3.
    fn stale_truncation(isr: &[i32], follows_in: i32, committed_in: i32) -> Result<(), String> {
        let fixture = Fixture::new(INVARIANT).cluster();
        let fixture = fixture.append(1, 0, 1, 9, AppendOrigin::Leader).append(2, 0, 1, 9, AppendOrigin::Follower);
        let follows = ReplicaEvent::BecameFollower {
            partition: orders(),
            leader_epoch: LeaderEpoch(follows_in),
            leader: Some(BrokerId(3)),
            log_end_offset: Offset(1),
            high_watermark: Offset(0),
        };
        let fixture = fixture.replica(1, follows).record(in_sync(isr));
        fixture.high_watermark(2, committed_in, 1, &[2], &[2]).truncate(1, 1, 0).verdict
    }

    #[test]
    fn check_allows_truncation_by_follower_of_older_epoch_only_outside_isr() {
        assert_eq!(stale_truncation(&[2], 2, 3), Ok(()));
        assert_violation(stale_truncation(&[1, 2], 2, 3), "truncates its log to 0, but offset 0 is committed");
        assert_violation(stale_truncation(&[2], 3, 3), "truncates its log to 0, but offset 0 is committed");
        assert_violation(stale_truncation(&[2], 3, 2), "truncates its log to 0, but offset 0 is committed");
    }
}

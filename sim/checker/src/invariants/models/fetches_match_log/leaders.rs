//! Pure. What a leader must do with the fetches of its followers. `high_watermark_is_covered` says what it must not do.
//!
//! Suppose that follower 2 has fetched offset 7, and follower 3 has shut down at offset 5 and left the ISR. The high
//! watermark must be 7 at once. A leader that waited for follower 3 would lose nothing, and would miss no deadline, but
//! each restart would stall its producers for `replica.lag.time.max.ms`.
//!
//! The high watermark is due when a leader begins its epoch, appends, learns of a new ISR, or gets a fetch at a new offset
//! (`Partition.maybeIncrementLeaderHW`). It must reach the lowest log end offset of these replicas:
//!
//! - the leader and its maximal ISR;
//! - each other follower that the leader's metadata allows into the ISR, and that may have caught up within
//!   `replica.lag.time.max.ms`.
//!
//! The leader decides in the same step, so no fault excuses it. The check runs at its next such step or fetch.
//!
//! Nothing is due while the ISR is smaller than a `min.insync.replicas` that the leader may still go by, or while that
//! applies to `flush.messages`. It is due once the leader has had the time to adopt a change of them. Nothing is due after a restore of the quorum, which takes back the metadata that a leader goes by.
//!
//! Where a leader may require syncs, only what each replica has synced, or has reported as synced, is due. That holds for
//! an ISR on one machine, and for the rest of a leader epoch in which the partition was being reassigned.
//!
//! A leader must also propose to add an allowed follower that fetches at the end of the log (`Partition.maybeExpandIsr`).
//! It may back off for a moment, so the check fails only if it ignores such fetches for a second. No event shows a
//! rejection. So this is not required after a proposal until the ISR changes, nor for a follower that was proposed in vain.

use crate::{
    invariants::{AnyEvent, Ledger, ObservedEvent, Verdict},
    ledger::{Entity, Guarantee, Replica},
    time::{SECOND, SimTime, in_seconds},
};
use broker_events::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use metadata::config::{ConfigValue, TopicKey, broker_keys, topic_keys};
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, TopicPartition};
use storage::event::{AppendOrigin, LogEvent};

/// What a leader knows of a follower from its last fetch.
#[derive(Clone, Copy)]
struct Follower {
    broker_epoch: BrokerEpoch,
    fetch_offset: Offset,
    /// The part of its log that counts if the leader requires syncs.
    synced_offset: Offset,
    /// The leader's log end offset at that fetch.
    leader_end_offset: Offset,
    /// The last fetch at which it had what the leader had at the fetch before, or has now.
    caught_up_at: SimTime,
}

impl Follower {
    fn counted(&self, requires_sync: bool) -> Offset {
        if requires_sync { self.synced_offset } else { self.fetch_offset }
    }
}

/// An offset to which a leader had to advance its high watermark.
#[derive(Clone, Copy)]
struct DueOffset {
    offset: Offset,
    at: SimTime,
    /// The time after which the check looks at it.
    check_after: SimTime,
    isr_size: usize,
}

impl DueOffset {
    /// Returns whether a config has excused it before.
    fn is_held_back(&self) -> bool {
        self.check_after > self.at
    }
}

/// One replica in one leader epoch.
struct Leader {
    broker: BrokerId,
    tp: TopicPartition,
    leader_epoch: LeaderEpoch,
    log_end_offset: Offset,
    /// The end of its last sync in this leader epoch. After a crash, it does not know of all earlier ones.
    synced_offset: Offset,
    high_watermark: Offset,
    /// Those that have fetched in this leader epoch.
    followers: SortedMap<BrokerId, Follower>,
    /// When the epoch began, or the ISR last changed. Until then, a member may have been caught up without a fetch.
    isr_changed_at: SimTime,
    due: Option<DueOffset>,
    /// Whether it may have required syncs for a reassignment in this leader epoch.
    has_synced_for_move: bool,

    /// Whether it has proposed an ISR since the last change.
    is_proposing: bool,
    /// The followers that it has proposed, and that have not been in the ISR since.
    proposed: SortedSet<BrokerId>,
    /// The first and the last fetch that have called for a proposal, since the last proposal or change.
    joinable: SortedMap<BrokerId, (SimTime, SimTime)>,
}

/// The replicas that lead, or have led.
#[derive(Default)]
pub(super) struct Leaders(SortedMap<(BrokerId, TopicPartition), Leader>);

impl Leaders {
    pub fn observe(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let broker = observed.broker;
        let Some(tp) = observed.event.replica_partition() else { return Ok(()) };
        if let AnyEvent::Replica(ReplicaEvent::BecameLeader {
            leader_epoch,
            leader_epoch_start_offset,
            high_watermark,
            ..
        }) = observed.event
        {
            let leader = Leader {
                broker,
                tp,
                leader_epoch: *leader_epoch,
                log_end_offset: *leader_epoch_start_offset,
                synced_offset: Offset::ZERO,
                high_watermark: *high_watermark,
                followers: SortedMap::new(),
                isr_changed_at: ledger.now,
                due: None,
                has_synced_for_move: false,
                is_proposing: false,
                proposed: SortedSet::new(),
                joinable: SortedMap::new(),
            };
            self.0.insert((broker, tp), leader);
        }

        let Some(leader) = self.0.get_mut(&(broker, tp)) else { return Ok(()) };
        let Some(replica) = ledger.nodes.replica(broker, tp) else { return Ok(()) };
        if replica.leading != Some(leader.leader_epoch) || ledger.metadata.is_quorum_restored() {
            return Ok(());
        }
        leader
            .observe(ledger, replica, observed.event)
            .map_err(|what| failure!(Replica(broker, tp), "{tp}: leader {broker} {what}"))
    }
}

impl Leader {
    fn observe(&mut self, ledger: &Ledger, replica: &Replica, event: AnyEvent<'_>) -> Result<(), String> {
        self.has_synced_for_move |= ledger.machines().may_sync_for_move(self.broker, self.tp);

        match event {
            AnyEvent::Replica(ReplicaEvent::HighWatermark { high_watermark, .. }) => {
                self.high_watermark = *high_watermark;
            }
            AnyEvent::Replica(ReplicaEvent::BecameLeader { .. }) => self.expect_high_watermark(ledger, replica),
            AnyEvent::Log(LogEvent::Appended { last_offset, origin: AppendOrigin::Leader, .. }) => {
                self.check_high_watermark(ledger, replica)?;
                self.log_end_offset = last_offset.plus(1);
                self.expect_high_watermark(ledger, replica);
            }
            AnyEvent::Log(LogEvent::Synced { up_to, .. } | LogEvent::Journaled { up_to, .. }) => {
                self.synced_offset = self.synced_offset.max(*up_to);
            }
            AnyEvent::Replica(ReplicaEvent::IsrProposed { isr, proposed, .. }) => {
                self.is_proposing = true;
                self.proposed.extend(proposed.iter().copied().filter(|id| !isr.contains(id)));
                self.joinable.clear();
                self.due.take_if(|due| due.is_held_back());
            }
            AnyEvent::Replica(ReplicaEvent::IsrCommitted { isr, .. }) => {
                self.check_high_watermark(ledger, replica)?;
                self.isr_changed_at = ledger.now;
                self.is_proposing = false;
                self.proposed.retain(|id| !isr.contains(id));
                self.joinable.clear();
                self.expect_high_watermark(ledger, replica);
            }
            AnyEvent::Replica(ReplicaEvent::FollowerFetched {
                follower,
                broker_epoch,
                fetch_offset,
                synced_offset,
                ..
            }) => {
                self.check_high_watermark(ledger, replica)?;
                let previous = self.followers.get(follower).copied();
                let current = self.record_fetch(*follower, *broker_epoch, (*fetch_offset, *synced_offset), ledger.now);
                let has_moved = previous.is_none_or(|previous| {
                    previous.fetch_offset != current.fetch_offset
                        || previous.synced_offset != current.synced_offset && ledger.machines().must_sync(&replica.isr)
                });
                if has_moved {
                    self.expect_high_watermark(ledger, replica);
                }
                // A follower outside the ISR may become one that the leader waits for.
                self.due.take_if(|due| due.is_held_back() && !replica.isr.contains(follower));
                self.check_expansion(*follower)?;
                self.expect_expansion(ledger, replica, *follower);
            }
            _ => {}
        }
        Ok(())
    }

    fn record_fetch(
        &mut self,
        id: BrokerId,
        broker_epoch: BrokerEpoch,
        (fetch_offset, synced_offset): (Offset, Option<Offset>),
        now: SimTime,
    ) -> Follower {
        let synced_offset = synced_offset.map_or(fetch_offset, |synced| synced.min(fetch_offset));
        let leader_end_offset = self.log_end_offset;
        let previous = self.followers.get(&id).copied();
        let caught_up_at = if fetch_offset >= previous.map_or(leader_end_offset, |it| it.leader_end_offset) {
            now
        } else {
            previous.map_or(SimTime::START, |previous| previous.caught_up_at)
        };
        let follower = Follower { broker_epoch, fetch_offset, synced_offset, leader_end_offset, caught_up_at };
        self.followers.insert(id, follower);
        follower
    }

    fn may_require_sync(&self, ledger: &Ledger, replica: &Replica) -> bool {
        ledger.machines().must_sync(&replica.isr) || self.has_synced_for_move
    }

    /// Returns whether the leader's metadata allows a follower into the ISR (KIP-841, KIP-858, KIP-903).
    fn is_eligible(&self, ledger: &Ledger, id: BrokerId, broker_epoch: BrokerEpoch) -> bool {
        let image = ledger.metadata.published_by(self.broker);
        image.is_active(id)
            && image.broker(id).is_some_and(|registered| registered.epoch == broker_epoch)
            && image.partition(self.tp).is_none_or(|state| image.is_online(state, id))
    }

    /// Returns whether the leader may wait for a follower outside the ISR (`Partition.shouldWaitForReplicaToJoinIsr`).
    fn may_be_joining(&self, ledger: &Ledger, id: BrokerId, follower: &Follower) -> bool {
        if !self.is_eligible(ledger, id, follower.broker_epoch) {
            return false;
        }
        let (_, lag_max) = ledger.setup.property_range(broker_keys::REPLICA_LAG_TIME_MAX_MS);
        let caught_up_at = follower.caught_up_at.max(self.isr_changed_at);
        ledger.now <= caught_up_at + lag_max + SECOND || ledger.has_lost(&Entity::Cluster, Guarantee::TrueClocks)
    }

    fn expect_high_watermark(&mut self, ledger: &Ledger, replica: &Replica) {
        let requires_sync = self.may_require_sync(ledger, replica);
        let mut offset = if requires_sync { self.log_end_offset.min(self.synced_offset) } else { self.log_end_offset };
        for member in replica.maximal_isr.iter().filter(|member| **member != self.broker) {
            let reached =
                self.followers.get(member).map_or(Offset::UNKNOWN, |follower| follower.counted(requires_sync));
            offset = offset.min(reached);
        }
        for (id, follower) in self.followers.iter() {
            if follower.counted(requires_sync) < offset && self.may_be_joining(ledger, *id, follower) {
                offset = follower.counted(requires_sync);
            }
        }
        let due = DueOffset { offset, at: ledger.now, check_after: ledger.now, isr_size: replica.isr.len() };
        // What a config has held back depended on a state that has changed now.
        self.due.take_if(|earlier| earlier.is_held_back());
        if offset > self.high_watermark {
            self.due = Some(due);
        }
    }

    fn check_high_watermark(&mut self, ledger: &Ledger, replica: &Replica) -> Result<(), String> {
        // An append of several batches reports them all before the high watermark moves.
        let Some(due) = self.due.take_if(|due| due.check_after < ledger.now) else { return Ok(()) };
        let high_watermark = self.high_watermark.max(replica.log_start_offset);
        if high_watermark >= due.offset {
            return Ok(());
        }
        if self.may_hold_back(ledger, due.isr_size) {
            // A change of the config releases the records, even if nothing else happens.
            self.due = Some(DueOffset { check_after: ledger.now + SECOND, ..due });
            return Ok(());
        }
        Err(format!(
            "has kept its high watermark at {high_watermark}, although all replicas that it may wait for had reached \
             {} at {:.3} s",
            due.offset,
            in_seconds(due.at.since_start())
        ))
    }

    fn expect_expansion(&mut self, ledger: &Ledger, replica: &Replica, id: BrokerId) {
        if replica.isr.contains(&id) || self.is_proposing || self.proposed.contains(&id) {
            return;
        }
        let follower = *self.followers.get(&id).expect("the follower has just fetched");
        let is_at_end = follower.counted(self.may_require_sync(ledger, replica)) == self.log_end_offset;
        if is_at_end && self.is_eligible(ledger, id, follower.broker_epoch) {
            let (_, last_at) = self.joinable.entry(id).or_insert((ledger.now, ledger.now));
            *last_at = ledger.now;
        }
    }

    fn check_expansion(&self, id: BrokerId) -> Result<(), String> {
        match self.joinable.get(&id) {
            Some(&(first_at, last_at)) if last_at > first_at + SECOND => Err(format!(
                "has not proposed follower {id} for the ISR, although that has fetched at the end of the log for {:.1} s",
                in_seconds(last_at - first_at)
            )),
            _ => Ok(()),
        }
    }

    /// Returns whether a config may forbid the commit of records that an ISR of this size has. This is slow.
    fn may_hold_back(&self, ledger: &Ledger, isr_size: usize) -> bool {
        // The configs of a deleted topic are gone.
        if ledger.metadata.is_topic_deleted(self.tp) {
            return true;
        }
        let configured = self.possible_values(ledger, topic_keys::MIN_INSYNC_REPLICAS).into_iter().max();
        let min_isr = configured.unwrap_or(1).min(ledger.min_isr.highest_replica_count(self.tp));
        // The response to an AlterPartition request brings the controller's value.
        if isr_size < min_isr.max(ledger.replication().effective_min_isr(self.tp)) {
            return true;
        }

        let never = topic_keys::FLUSH_MESSAGES.default_value();
        self.possible_values(ledger, topic_keys::FLUSH_MESSAGES).into_iter().any(|count| count < never)
    }

    /// Returns the values of a key by which the leader may go.
    fn possible_values<T: ConfigValue>(&self, ledger: &Ledger, key: TopicKey<T>) -> Vec<T> {
        let is_informed = ledger.metadata.published_by(self.broker).offset() == ledger.metadata.image.offset();
        if is_informed {
            ledger.configs().recent_topic_values(self.broker, self.tp.topic_id, key)
        } else {
            ledger.configs().all_topic_values(self.tp.topic_id, key)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::INVARIANT, *};
    use crate::invariants::fixture::{Fixture, assert_violation, isr_proposed, orders, register, set};
    use metadata::record::{ConfigResource, Record};
    use protocol::ids::PartitionEpoch;

    /// Returns the registration of a broker's next process, which gets a new broker epoch.
    fn restart(id: i32) -> Record {
        let mut record = register(id);
        if let Record::RegisterBroker { incarnation_id, .. } = &mut record {
            incarnation_id.0 = uuid::Uuid::from_u128(100);
        }
        record
    }

    /// A follower fetches with the broker epoch of its first registration.
    fn fetch(fixture: Fixture, follower: i32, offset: i64) -> Fixture {
        let fetched = ReplicaEvent::FollowerFetched {
            partition: orders(),
            leader_epoch: LeaderEpoch(0),
            follower: BrokerId(follower),
            broker_epoch: BrokerEpoch(i64::from(follower) - 1),
            fetch_offset: Offset(offset),
            synced_offset: None,
        };
        fixture.replica(1, fetched)
    }

    fn commit_isr(fixture: Fixture, isr: &[i32]) -> Fixture {
        let committed = ReplicaEvent::IsrCommitted {
            partition: orders(),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(1),
            isr: set(isr),
        };
        fixture.replica(1, committed)
    }

    /// Broker 1 has one record, which follower 2 has and follower 3 lacks.
    fn replicating() -> Fixture {
        let leading = Fixture::new(INVARIANT).cluster().publish_metadata(1).lead(1, 0, 0);
        fetch(fetch(leading.append(1, 0, 0, 9, AppendOrigin::Leader), 3, 0), 2, 1)
    }

    /// Returns the verdict after one more fetch, at which the check runs.
    fn verdict(fixture: Fixture) -> Result<(), String> {
        fetch(fixture, 2, 1).verdict
    }

    #[test]
    fn high_watermark_must_advance_once_whole_isr_has_record() {
        let replicated = || fetch(replicating(), 3, 1);
        assert_eq!(verdict(replicating()), Ok(()));
        assert_eq!(verdict(replicated().high_watermark(1, 0, 1, &[1, 2, 3], &[1, 2, 3])), Ok(()));
        assert_violation(verdict(replicated()), "has kept its high watermark at 0");
    }

    #[test]
    fn leader_waits_for_follower_outside_isr_only_while_it_may_be_joining() {
        assert_eq!(verdict(commit_isr(replicating(), &[1, 2])), Ok(()));

        let restarted = replicating().record(restart(3)).publish_metadata(1);
        assert_violation(verdict(commit_isr(restarted, &[1, 2])), "had reached 1");

        let silent = commit_isr(replicating(), &[1, 2]).wait(60).append(1, 1, 0, 9, AppendOrigin::Leader);
        assert_violation(verdict(silent), "had reached 1");
    }

    #[test]
    fn high_watermark_is_not_due_below_min_isr_or_with_forced_flushes() {
        let configured = |name: &str, value: &str| {
            let fixture = replicating().configure(ConfigResource::Topic("orders".into()), name, Some(value));
            verdict(commit_isr(fixture.record(restart(3)).publish_metadata(1), &[1, 2]))
        };
        assert_violation(configured("min.insync.replicas", "2"), "had reached 1");
        assert_eq!(configured("min.insync.replicas", "3"), Ok(()));
        assert_eq!(configured("flush.messages", "1"), Ok(()));
    }

    #[test]
    fn high_watermark_is_due_once_min_isr_has_been_lowered() {
        let set_min_isr = |fixture: Fixture, value| {
            let topic = ConfigResource::Topic("orders".into());
            fixture.configure(topic, "min.insync.replicas", Some(value)).publish_metadata(1)
        };
        let held_back = || fetch(commit_isr(set_min_isr(replicating().record(restart(3)), "3"), &[1, 2]), 2, 1);
        assert_eq!(verdict(held_back().wait(5)), Ok(()));
        assert_eq!(verdict(set_min_isr(held_back().wait(5), "2")), Ok(()));
        assert_violation(verdict(set_min_isr(held_back(), "2").wait(5)), "has kept its high watermark at 0");
    }

    #[test]
    fn follower_at_log_end_must_be_proposed_for_isr() {
        let shrunk = || commit_isr(replicating(), &[1, 2]).high_watermark(1, 0, 1, &[1, 2], &[1, 2]);
        let keep_fetching =
            |fixture: Fixture, offset| (0..3).fold(fixture, |fixture, _| fetch(fixture.wait(1), 3, offset)).verdict;
        assert_violation(keep_fetching(shrunk(), 1), "has not proposed follower 3");
        assert_eq!(keep_fetching(shrunk(), 0), Ok(()));
        assert_eq!(keep_fetching(shrunk().record(restart(3)).publish_metadata(1), 1), Ok(()));

        let proposed = isr_proposed(&[1, 2], &[1, 2, 3]);
        assert_eq!(keep_fetching(fetch(shrunk(), 3, 1).replica(1, proposed), 1), Ok(()));
    }
}

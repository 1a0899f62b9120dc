//! Pure. How long a follower has lagged, as its leader must count it (`Replica.updateFetchStateOrThrow`,
//! `Partition.maybeShrinkIsr`).
//!
//! A follower is caught up when it fetches at the end of the log. If it has reached what was the end at its previous fetch,
//! it was caught up then. A member of the ISR also is at the election: as in `Partition.makeLeader`, a leader reads its
//! clock before it prepares its log. The fetches of an idle follower have no
//! events, so these times are the earliest possible ones. The latest is when the leader appended the first record that the
//! follower lacks, however often that has fetched since.
//!
//! A follower at the end of the log stays, unless it has not synced what a leader on its machine may require.
//!
//! The leader checks every half `replica.lag.time.max.ms`, so it may take one and a half times as long.

use crate::{
    invariants::{AnyEvent, Ledger, ObservedEvent, Verdict},
    time::{SimTime, whole_millis},
};
use broker_events::ReplicaEvent;
use collections::SortedMap;
use metadata::{config::broker_keys, record::Record};
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch, TopicPartition};
use std::time::Duration;
use storage::event::{AppendOrigin, LogEvent};

/// A follower's last fetch, as its leader has seen it.
#[derive(Clone, Copy)]
struct Fetch {
    broker_epoch: BrokerEpoch,
    offset: Offset,
    /// Whether it reported that a part of its log is not synced.
    is_unsynced: bool,
    leader_end_offset: Offset,
    /// The leader's monotonic clock, in milliseconds.
    at_ms: i64,
}

/// One replica in one leader epoch.
struct Leader {
    leader_epoch: LeaderEpoch,
    began_at: SimTime,
    start_offset: Offset,
    /// The log end offset after each append, with its time.
    appends: Vec<(Offset, SimTime)>,
    fetches: SortedMap<BrokerId, Fetch>,
    /// The time at which each follower has surely been caught up, on the leader's monotonic clock.
    caught_up_ms: SortedMap<BrokerId, i64>,
    /// When each follower last fetched at an offset below that of its previous fetch.
    went_back_at: SortedMap<BrokerId, SimTime>,
    /// The committed partition epoch, and when the check first saw it.
    changed: Option<(PartitionEpoch, SimTime)>,
}

/// The replicas that lead, or have led.
#[derive(Default)]
pub(super) struct FollowerLags {
    leaders: SortedMap<(BrokerId, TopicPartition), Leader>,
    /// The monotonic clock of each leader epoch's leader when the controller elected it, in milliseconds.
    elected_ms: SortedMap<(TopicPartition, LeaderEpoch), i64>,
}

impl FollowerLags {
    pub fn observe(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        self.note_election(ledger);
        let broker = observed.broker;
        let Some(tp) = observed.event.replica_partition() else { return Ok(()) };
        let now_ms = || ledger.monotonic_ms(broker);
        if let AnyEvent::Replica(ReplicaEvent::BecameLeader { leader_epoch, leader_epoch_start_offset, isr, .. }) =
            observed.event
        {
            let elected_ms = self.elected_ms.get(&(tp, *leader_epoch));
            let leader = Leader {
                leader_epoch: *leader_epoch,
                began_at: ledger.now,
                start_offset: *leader_epoch_start_offset,
                appends: Vec::new(),
                fetches: SortedMap::new(),
                caught_up_ms: isr.iter().filter_map(|member| Some((*member, *elected_ms?))).collect(),
                went_back_at: SortedMap::new(),
                changed: None,
            };
            self.leaders.insert((broker, tp), leader);
        }

        if let AnyEvent::Replica(ReplicaEvent::FollowerFetched { follower, fetch_offset, .. }) = observed.event {
            runtime::mark!(
                self.is_passed(ledger, (broker, tp), *follower, *fetch_offset),
                "a deposed leader reads a fetch that its follower has since passed"
            );
        }

        let Some(leader) = self.leaders.get_mut(&(broker, tp)) else { return Ok(()) };
        match observed.event {
            AnyEvent::Log(LogEvent::Appended { last_offset, origin: AppendOrigin::Leader, .. }) => {
                leader.appends.push((last_offset.plus(1), ledger.now));
            }
            AnyEvent::Replica(ReplicaEvent::FollowerFetched {
                follower,
                broker_epoch,
                fetch_offset,
                synced_offset,
                ..
            }) => {
                let fetch = Fetch {
                    broker_epoch: *broker_epoch,
                    offset: *fetch_offset,
                    is_unsynced: synced_offset.is_some_and(|synced| synced < *fetch_offset),
                    leader_end_offset: leader.end_offset(),
                    at_ms: now_ms(),
                };
                leader.on_fetch(*follower, fetch, ledger.now);
            }
            AnyEvent::Replica(ReplicaEvent::IsrProposed { isr, proposed, .. }) => {
                let lag_max_ms =
                    whole_millis(ledger.configs().broker_value(broker, broker_keys::REPLICA_LAG_TIME_MAX_MS));
                let requires_sync = ledger.machines().must_sync(isr) || ledger.machines().may_sync_for_move(broker, tp);
                for follower in isr.difference(proposed) {
                    leader.check_removal(*follower, requires_sync, now_ms(), lag_max_ms as i64).map_err(|why| {
                        failure!(
                            Replica(*follower, tp),
                            "{tp}: leader {broker} removes follower {follower} from the ISR, although that {why}"
                        )
                    })?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn note_election(&mut self, ledger: &Ledger) {
        let Some((
            _,
            Record::Partition { topic_id, partition, .. } | Record::PartitionChange { topic_id, partition, .. },
            _,
        )) = &ledger.metadata.new_record
        else {
            return;
        };
        let tp = TopicPartition { topic_id: *topic_id, partition: *partition };
        if let Some(state) = ledger.metadata.image.partition(tp)
            && let Some(leader) = state.leader
        {
            self.elected_ms.entry((tp, state.leader_epoch)).or_insert(ledger.monotonic_ms(leader));
        }
    }

    /// Returns whether a follower has fetched a later offset from a broker's successor, which alone goes by that.
    fn is_passed(
        &self,
        ledger: &Ledger,
        (broker, tp): (BrokerId, TopicPartition),
        follower: BrokerId,
        offset: Offset,
    ) -> bool {
        let successor = ledger.metadata.image.partition(tp).and_then(|state| state.leader).filter(|id| *id != broker);
        let latest = successor.and_then(|id| self.leaders.get(&(id, tp))?.fetches.get(&follower));
        latest.is_some_and(|latest| offset < latest.offset)
    }

    pub fn check_deadlines(&mut self, ledger: &Ledger) -> Verdict {
        for (&(broker, tp), leader) in &mut self.leaders {
            let Some(state) = ledger.metadata.image.partition(tp) else { continue };
            if state.leader != Some(broker) || state.leader_epoch != leader.leader_epoch {
                continue;
            }
            // A follower may have joined just now, and a leader makes one change at a time.
            leader.changed.take_if(|(epoch, _)| *epoch != state.partition_epoch);
            let (_, changed_at) = *leader.changed.get_or_insert((state.partition_epoch, ledger.now));

            for follower in state.isr.iter().filter(|member| **member != broker) {
                let lag = ledger.undisturbed(leader.behind_since(*follower)).after(changed_at);
                // The rest is slow, and most followers lag only for a moment.
                if lag.exceeds(Duration::ZERO).is_none() {
                    continue;
                }
                let lag = lag.with_leader(broker, tp).with_quorum(&[broker], *follower);
                let lag_max = ledger.configs().broker_value(broker, broker_keys::REPLICA_LAG_TIME_MAX_MS);
                if let Some(late) = lag.exceeds(lag_max * 3 / 2) {
                    return fail!(
                        Replica(*follower, tp),
                        "{tp}: follower {follower} is still in the ISR, and has not caught up {late}"
                    );
                }
            }
        }
        Ok(())
    }
}

impl Leader {
    fn end_offset(&self) -> Offset {
        self.appends.last().map_or(self.start_offset, |(end, _)| *end)
    }

    fn on_fetch(&mut self, follower: BrokerId, fetch: Fetch, now: SimTime) {
        let previous = self.fetches.insert(follower, fetch);
        if let Some(previous) = previous.filter(|previous| fetch.offset < previous.offset) {
            self.went_back_at.insert(follower, now);
            // A follower that has restarted with fewer records must catch up again.
            if fetch.broker_epoch > previous.broker_epoch {
                self.caught_up_ms.remove(&follower);
            }
        }

        let reached = [Some(fetch), previous].into_iter().flatten().find(|at| fetch.offset >= at.leader_end_offset);
        if let Some(reached) = reached {
            self.caught_up_ms.insert(follower, reached.at_ms);
        }
    }

    fn check_removal(
        &self,
        follower: BrokerId,
        requires_sync: bool,
        now_ms: i64,
        lag_max_ms: i64,
    ) -> Result<(), String> {
        let has_all = |fetch: &Fetch| fetch.offset == self.end_offset() && !(requires_sync && fetch.is_unsynced);
        if self.fetches.get(&follower).is_some_and(has_all) {
            return Err("has its whole log".to_owned());
        }
        match self.caught_up_ms.get(&follower).map(|at_ms| now_ms - at_ms) {
            // Both readings of the clock are rounded.
            Some(lag_ms) if lag_ms + 1 < lag_max_ms => {
                Err(format!("was caught up {lag_ms} ms ago, and may lag for {lag_max_ms} ms"))
            }
            _ => Ok(()),
        }
    }

    /// Returns the time since which a follower has surely not been caught up, or [`SimTime::NEVER`].
    fn behind_since(&self, follower: BrokerId) -> SimTime {
        let lacks_since = match self.fetches.get(&follower) {
            Some(fetch) if fetch.offset >= self.start_offset => {
                let first_missing = self.appends.partition_point(|(end, _)| *end <= fetch.offset);
                self.appends.get(first_missing).map_or(SimTime::NEVER, |(_, at)| *at)
            }
            _ => self.began_at,
        };
        lacks_since.max(self.went_back_at.get(&follower).copied().unwrap_or(SimTime::START))
    }
}

#[cfg(test)]
mod tests {
    use super::{super::INVARIANT, *};
    use crate::{
        event::ClusterEvent,
        invariants::fixture::{Fixture, activated, assert_violation, in_sync, isr_proposed, orders},
    };
    use metadata::{config::Properties, event::ControllerEvent};

    /// Broker 1 is the active controller, and leads with the ISR {1, 3}. A follower may lag for 10 s, and no session expires.
    fn leading() -> Fixture {
        let mut fixture = Fixture::new(INVARIANT).cluster().record(in_sync(&[1, 3]));
        let properties = Properties::new().with("replica.lag.time.max.ms", "10000").unwrap();
        let properties = properties.with("broker.session.timeout.ms", "600000").unwrap();
        fixture.ledger.setup.node_properties.insert(BrokerId(1), properties);
        fixture.controller(2, ControllerEvent::Voting).controller(1, activated(1)).lead(1, 0, 0)
    }

    fn fetch(fixture: Fixture, leader: i32, offset: i64) -> Fixture {
        let fetched = ReplicaEvent::FollowerFetched {
            partition: orders(),
            leader_epoch: LeaderEpoch(0),
            follower: BrokerId(3),
            broker_epoch: BrokerEpoch(2),
            fetch_offset: Offset(offset),
            synced_offset: None,
        };
        fixture.replica(leader, fetched)
    }

    /// For so many seconds, leader 1 appends one record in each, and follower 3 then fetches from `asked` at `offset(second)`.
    fn replicate(mut fixture: Fixture, seconds: i64, asked: i32, offset: fn(i64) -> i64) -> Fixture {
        for second in 0..seconds {
            fixture = fetch(fixture.wait(1).append(1, second, 0, 0, AppendOrigin::Leader), asked, offset(second));
        }
        fixture
    }

    #[test]
    fn check_fails_when_follower_stays_in_isr_without_catching_up() {
        let late = "follower 3 is still in the ISR";
        assert_eq!(replicate(leading(), 60, 1, |second| second).verdict, Ok(()));
        assert_eq!(replicate(leading(), 12, 1, |_| 0).verdict, Ok(()));
        assert_violation(replicate(leading(), 60, 1, |_| 0).verdict, late);
        assert_violation(replicate(leading(), 60, 1, |second| second / 2).verdict, late);
        // A fetch from another broker does not count.
        assert_violation(replicate(leading(), 60, 2, |second| second).verdict, late);
        assert_eq!(replicate(leading().record(in_sync(&[1, 2])), 12, 1, |_| 0).verdict, Ok(()));
    }

    #[test]
    fn check_fails_when_leader_removes_follower_early_even_under_fault() {
        let remove = |fixture: Fixture| fixture.replica(1, isr_proposed(&[1, 3], &[1])).verdict;
        let disturbed = || leading().inject(ClusterEvent::Crashed { broker: 2, power: true });
        assert_violation(remove(disturbed().wait(9)), "may lag for 10000 ms");
        assert_eq!(remove(disturbed().wait(11)), Ok(()));
        assert_eq!(remove(disturbed().wait(9).lead(1, 0, 0).wait(2)), Ok(()));
        assert_violation(remove(fetch(disturbed(), 1, 0).wait(60)), "has its whole log");

        // The follower is never at the end of the log, but always has what was the end at its previous fetch.
        let busy = || replicate(disturbed(), 30, 1, |second| second);
        assert_violation(remove(busy()), "was caught up 1003 ms ago");
        assert_eq!(remove(busy().wait(10)), Ok(()));
    }
}

//! The partitions of one replica fetcher, and which of them its next fetch must visit.
//!
//! A partition whose position the leader already has becomes idle, and is not visited until its replica or its fetch
//! state changes (`broker/src/partition/idle.rs`).

use super::batching::{self, AdditionBatcher};
use crate::clock::monotonic_now;
use crate::partition::{
    Partition, STALL_POLL_INTERVAL,
    idle::{ChangedReplicas, IdleCondition, IdleWatch},
    position::FollowerPosition,
};
use crate::replication::session::FetchSessionHandler;
use crate::throttle::Throttle;
use collections::{SortedMap, SortedSet};
use protocol::ids::{LeaderEpoch, MonotonicMillis, Offset, TopicPartition};
use runtime::disk::Stalled;
use runtime::reachable;
use runtime::sync::{Lock, LockRank, Notify};
use runtime::time::{self, Instant};
use std::sync::Arc;
use std::time::Duration;

/// How long a throttled partition is excluded from fetches before the throttle is checked again.
const THROTTLE_DELAY: Duration = Duration::from_millis(100);

/// The partitions assigned to one fetcher, with the fetch state of each.
pub struct FetcherPartitions {
    partitions: Lock<PartitionMap>,
    /// Notified when a partition is added.
    pub(super) added: Notify,
    additions: AdditionBatcher,
    changes: Arc<ChangedReplicas>,
}

#[derive(Default)]
struct PartitionMap {
    states: SortedMap<TopicPartition, FetchState>,
    /// The partitions that are not idle, and those that were removed since the last visit.
    active: SortedSet<TopicPartition>,
    /// The only fetcher that may visit the partitions, because they are idle with respect to its session.
    owner: FetcherId,
}

/// Tells a fetcher from those that it has replaced, which run on until they next wait.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct FetcherId(u64);

struct FetchState {
    partition: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    /// The number of consecutive errors.
    failures: u32,
    not_before: Option<Instant>,
    /// The initial value of `not_before`, which only [`batching`] sets.
    batched_until: Option<Instant>,
    /// Whether the log had reached the leader's high watermark after the last response.
    caught_up: bool,
    /// Whether the last append was slow: see [`super::slow`].
    is_slow: bool,
    watch: Option<IdleWatch>,
}

/// The result of visiting the partitions that are not idle.
#[derive(Default)]
pub(super) struct Visit {
    /// The positions of those that are due, and have not become idle.
    pub(super) positions: Vec<(TopicPartition, FollowerPosition)>,
    /// The time at which the first delay of a partition ends.
    pub(super) next_due: Option<Instant>,
}

impl FetchState {
    /// Returns whether the replica follows in this leader epoch, and is not busy.
    fn is_ready(&self) -> bool {
        let Ok(replica) = self.partition.lock_unless_busy() else { return false };
        replica.follower_position(self.leader_epoch).is_some()
    }

    /// Returns the position to fetch from now, unless the partition is delayed.
    fn position(&mut self, is_throttle_exceeded: bool, now: Instant) -> Option<FollowerPosition> {
        let replica = match self.partition.lock_unless_busy() {
            Ok(replica) => replica,
            Err(Stalled::Temporary) => {
                self.not_before = Some(now + STALL_POLL_INTERVAL);
                return None;
            }
            Err(Stalled::Permanent) => return None,
        };
        if is_throttle_exceeded && !self.caught_up && replica.waits_for_follower_throttle() {
            reachable!("a follower is throttled");
            self.not_before = Some(now + THROTTLE_DELAY);
        }
        // A flush or quarantine that a previous fetcher started must finish first.
        if let Some(backoff) = replica.activity().fetch_pause() {
            self.not_before = Some(now + backoff);
        }
        if self.not_before > Some(now) {
            return None;
        }
        replica.follower_position(self.leader_epoch)
    }
}

impl Default for FetcherPartitions {
    fn default() -> Self {
        let partitions = Lock::new(LockRank::FetcherPartitions, PartitionMap::default());
        Self { partitions, added: Notify::new(), additions: AdditionBatcher::default(), changes: Arc::default() }
    }
}

impl FetcherPartitions {
    /// Starts fetching a partition in the given leader epoch.
    pub fn add(&self, partition: Arc<Partition>, leader_epoch: LeaderEpoch) {
        let tp = partition.id();
        let partitions = self.partitions.lock().states.len();
        let not_before = self.additions.first_fetch(time::now(), is_new(&partition, leader_epoch), partitions);
        let state = FetchState {
            partition,
            leader_epoch,
            failures: 0,
            not_before,
            batched_until: not_before,
            caught_up: false,
            is_slow: false,
            watch: None,
        };
        let mut partitions = self.partitions.lock();
        partitions.states.insert(tp, state);
        partitions.active.insert(tp);
        self.added.notify_one();
    }

    /// Stops fetching a partition.
    pub fn remove(&self, tp: &TopicPartition) {
        let mut partitions = self.partitions.lock();
        partitions.states.remove(tp);
        partitions.active.insert(*tp);
    }

    /// Returns whether the fetcher has no partitions.
    pub fn is_empty(&self) -> bool {
        self.partitions.lock().states.is_empty()
    }

    /// Gives the partitions to a new fetcher, whose first visit includes all of them.
    pub(super) fn take_over(&self) -> FetcherId {
        let PartitionMap { states, active, owner } = &mut *self.partitions.lock();
        active.extend(states.keys());
        owner.0 += 1;
        *owner
    }

    /// Gives `session` the position of each partition that is not idle, and removes those that are delayed. Returns
    /// `None` if another fetcher has taken over.
    ///
    /// While the throttle is exceeded, a throttled replica outside the ISR that has not caught up is delayed
    /// (`ReplicaFetcherThread.shouldFollowerThrottle`).
    pub(super) fn visit(
        &self,
        fetcher: FetcherId,
        session: &mut FetchSessionHandler,
        throttle: &Throttle,
    ) -> Option<Visit> {
        let now = time::now();
        let exceeded = throttle.is_exceeded(monotonic_now());
        let mut visit = Visit::default();
        let PartitionMap { states, active, owner } = &mut *self.partitions.lock();
        if fetcher != *owner {
            return None;
        }
        active.extend(self.changes.take());
        active.retain(|tp| {
            let Some(state) = states.get_mut(tp) else {
                session.update(*tp, None);
                return false;
            };
            let position = state.position(exceeded, now);
            let due = state.not_before.filter(|not_before| *not_before > now);
            visit.next_due = visit.next_due.into_iter().chain(due).min();
            let is_unsent = session.update(*tp, position);
            state.watch = None;
            let Some(position) = position else { return true };
            if !is_unsent
                && state.caught_up
                && let Ok(mut replica) = state.partition.lock_unless_busy()
            {
                state.watch = replica.watch(IdleCondition::Follower(position), &self.changes);
            }
            let is_active = state.watch.is_none();
            if is_active {
                visit.positions.push((*tp, position));
            }
            is_active
        });
        Some(visit)
    }

    /// Returns the earliest due time, possibly past, of the partitions that the in-flight fetch is missing.
    pub(super) fn next_addition_due(&self, session: &FetchSessionHandler) -> Option<Instant> {
        let PartitionMap { states, active, .. } = &*self.partitions.lock();
        let added = active.iter().filter_map(|tp| states.get_key_value(tp)).filter(|(tp, state)| {
            let sent = session.position(tp).map(|sent| sent.leader_epoch);
            let is_new = state.not_before == state.batched_until && sent != Some(state.leader_epoch);
            is_new && state.is_ready()
        });
        added.map(|(_, state)| state.batched_until.unwrap_or(Instant::from_nanos(0))).min()
    }

    /// Returns the partition if it is still followed in this leader epoch.
    pub(super) fn current(&self, tp: &TopicPartition, leader_epoch: LeaderEpoch) -> Option<Arc<Partition>> {
        let partitions = self.partitions.lock();
        let state = partitions.states.get(tp).filter(|state| state.leader_epoch == leader_epoch)?;
        Some(state.partition.clone())
    }

    /// Records a response, which renews the leases of the idle partitions as of `at`.
    pub(super) fn on_response(&self, at: MonotonicMillis) {
        self.changes.on_request(at);
    }

    /// Records that the leader has not read a partition, which therefore is not idle until it has.
    pub(super) fn on_not_read(&self, tp: &TopicPartition) {
        let PartitionMap { states, active, .. } = &mut *self.partitions.lock();
        if let Some(state) = states.get_mut(tp) {
            state.watch = None;
            state.caught_up = false;
            active.insert(*tp);
        }
    }

    /// Records a response without an error, after which the log has `caught_up` with the leader's high watermark or not.
    pub(super) fn on_success(&self, tp: &TopicPartition, leader_epoch: LeaderEpoch, caught_up: bool) {
        self.change(tp, leader_epoch, |state| (state.failures, state.caught_up) = (0, caught_up));
    }

    /// Records whether a partition's last append was slow.
    pub(super) fn set_slow(&self, tp: &TopicPartition, leader_epoch: LeaderEpoch, is_slow: bool) {
        self.change(tp, leader_epoch, |state| state.is_slow = is_slow);
    }

    /// Returns whether a partition's last append was slow, and if so, excludes it from fetches until the next one has
    /// made the replica busy.
    pub(super) fn pause_if_slow(&self, tp: &TopicPartition, leader_epoch: LeaderEpoch) -> bool {
        let is_slow = self.partitions.lock().states.get(tp).is_some_and(|state| state.is_slow);
        if is_slow {
            self.change(tp, leader_epoch, |state| state.not_before = Some(time::now() + STALL_POLL_INTERVAL));
        }
        is_slow
    }

    /// Excludes a partition from the next fetches, with an exponential backoff of at most `backoff_max`.
    pub(super) fn on_failure(&self, tp: &TopicPartition, leader_epoch: LeaderEpoch, backoff_max: Duration) {
        let partitions = self.partitions.lock().states.len();
        self.change(tp, leader_epoch, |state| {
            let due = time::now() + super::backoff(state.failures, backoff_max);
            state.not_before = Some(batching::retry(due, is_new(&state.partition, leader_epoch), partitions));
            state.failures = state.failures.saturating_add(1);
        });
    }

    fn change(&self, tp: &TopicPartition, leader_epoch: LeaderEpoch, change: impl FnOnce(&mut FetchState)) {
        let PartitionMap { states, active, .. } = &mut *self.partitions.lock();
        if let Some(state) = states.get_mut(tp).filter(|state| state.leader_epoch == leader_epoch) {
            change(state);
            active.insert(*tp);
        }
    }
}

/// Returns whether a partition is empty and in its first leader epoch.
fn is_new(partition: &Partition, leader_epoch: LeaderEpoch) -> bool {
    leader_epoch == LeaderEpoch(0)
        && partition.lock_unless_stalled().is_ok_and(|replica| replica.state().log_end_offset() == Offset::ZERO)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::tests::{following, run};

    #[test]
    fn partition_is_visited_until_session_has_its_position_and_it_has_caught_up() {
        run(|| async {
            let (partition, context) = following().await;
            let followed = FetcherPartitions::default();
            let fetcher = followed.take_over();
            let mut session = FetchSessionHandler::default();
            let mut visited = || {
                let visit = followed.visit(fetcher, &mut session, &context.throttles.followers).unwrap();
                session.request();
                (visit.positions.len(), session.is_empty())
            };
            followed.add(partition.clone(), LeaderEpoch(0));
            assert_eq!([visited(), visited()], [(1, false); 2]);
            followed.on_success(&partition.id(), LeaderEpoch(0), true);
            assert_eq!([visited(), visited()], [(0, false); 2]);
            partition.locked().stop();
            assert_eq!(visited(), (0, true));
        });
    }

    #[test]
    fn replaced_fetcher_cannot_hide_partition_from_its_successor() {
        run(|| async {
            let (partition, context) = following().await;
            let followed = FetcherPartitions::default();
            let visit = |fetcher, session: &mut _| followed.visit(fetcher, session, &context.throttles.followers);
            followed.add(partition.clone(), LeaderEpoch(0));
            let old = followed.take_over();
            let mut old_session = FetchSessionHandler::default();
            visit(old, &mut old_session);
            old_session.request();
            followed.on_success(&partition.id(), LeaderEpoch(0), true);
            let new = followed.take_over();
            let mut new_session = FetchSessionHandler::default();
            visit(old, &mut old_session);
            visit(new, &mut new_session);
            assert!(new_session.position(&partition.id()).is_some());
        });
    }
}

//! Pure. The connections to the cluster's brokers: at most one for each broker and lane, and when to try one again.
//!
//! It opens nothing itself: it says when to, and is told how that went. `C` is the connection. Driven by `cluster`.

use crate::retry::Backoff;
use protocol::ids::{BrokerId, MonotonicMillis};
use std::collections::BTreeMap;
use std::time::Duration;

/// What a connection is for. A broker answers each connection in order, so a Metadata request behind a long poll would wait
/// for it: each kind of waiting has a lane of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConnectionPurpose {
    /// Questions that are answered at once: metadata, offsets, administration.
    General,
    /// Fetch requests, which wait for records.
    Fetch,
    /// Produce requests, which wait for replication.
    Produce,
    /// What a member of a group says to its coordinator, which waits for the other members.
    Group,
}

/// A connection that lived this long was a good one: its end does not lengthen the wait for the next.
const STABLE_AFTER_MS: u64 = 1000;

/// Names one opening of one connection, so that news of an earlier one changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ConnectAttemptId(u64);

#[derive(Debug)]
struct Slot<C> {
    endpoint: String,
    state: State<C>,
    /// Attempts in a row that led to nothing, or to a connection that closed soon.
    failures: u32,
}

#[derive(Debug)]
enum State<C> {
    Idle,
    Opening(ConnectAttemptId),
    Open { attempt: ConnectAttemptId, connection: C, since: MonotonicMillis },
}

/// What there is for whoever asks for a connection.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum PoolLookup<C> {
    /// Here it is.
    Open(C),
    /// Somebody is opening it already.
    Opening,
    /// The asker is to open it, after this wait, and to report under this number.
    ToOpen(ConnectAttemptId, Duration),
}

/// The slots.
#[derive(Debug)]
pub(super) struct ConnectionPool<C> {
    slots: BTreeMap<(BrokerId, ConnectionPurpose), Slot<C>>,
    backoff: Backoff,
    attempts: u64,
}

impl<C: Clone> ConnectionPool<C> {
    pub(super) fn new(backoff: Backoff) -> Self {
        Self { slots: BTreeMap::new(), backoff, attempts: 0 }
    }

    /// The connection to `broker` in `lane`, or who opens it. One to another endpoint than `endpoint` counts as none.
    pub(super) fn find(
        &mut self,
        broker: BrokerId,
        purpose: ConnectionPurpose,
        endpoint: &str,
        random: u64,
    ) -> PoolLookup<C> {
        let slot = self.slots.entry((broker, purpose)).or_insert_with(|| Slot {
            endpoint: endpoint.to_owned(),
            state: State::Idle,
            failures: 0,
        });
        if slot.endpoint != endpoint {
            *slot = Slot { endpoint: endpoint.to_owned(), state: State::Idle, failures: 0 };
        }
        match &slot.state {
            State::Open { connection, .. } => PoolLookup::Open(connection.clone()),
            State::Opening(_) => PoolLookup::Opening,
            State::Idle => {
                self.attempts += 1;
                let attempt = ConnectAttemptId(self.attempts);
                slot.state = State::Opening(attempt);
                PoolLookup::ToOpen(attempt, self.backoff.after(slot.failures, random))
            }
        }
    }

    /// The attempt led to a connection. False when nobody wants it any more.
    pub(super) fn opened(
        &mut self,
        broker: BrokerId,
        purpose: ConnectionPurpose,
        attempt: ConnectAttemptId,
        connection: C,
        now: MonotonicMillis,
    ) -> bool {
        match self.slots.get_mut(&(broker, purpose)) {
            Some(slot) if matches!(slot.state, State::Opening(current) if current == attempt) => {
                slot.state = State::Open { attempt, connection, since: now };
                true
            }
            _ => false,
        }
    }

    /// The attempt led to nothing, or its connection has closed. Returns the connection, to be dropped outside any lock.
    pub(super) fn ended(
        &mut self,
        broker: BrokerId,
        purpose: ConnectionPurpose,
        attempt: ConnectAttemptId,
        now: MonotonicMillis,
    ) -> Option<C> {
        let slot = self.slots.get_mut(&(broker, purpose))?;
        let (current, was_stable) = match &slot.state {
            State::Idle => return None,
            State::Opening(current) => (*current, false),
            State::Open { attempt: current, since, .. } => (*current, now.since(*since) >= STABLE_AFTER_MS),
        };
        if current != attempt {
            return None;
        }
        slot.failures = if was_stable { 1 } else { slot.failures.saturating_add(1) };
        match std::mem::replace(&mut slot.state, State::Idle) {
            State::Open { connection, .. } => Some(connection),
            State::Idle | State::Opening(_) => None,
        }
    }

    /// Whether the last that was heard of `broker` in `lane` was a failure.
    pub(super) fn is_failing(&self, broker: BrokerId, purpose: ConnectionPurpose) -> bool {
        self.slots
            .get(&(broker, purpose))
            .is_some_and(|slot| slot.failures > 0 && !matches!(slot.state, State::Open { .. }))
    }

    /// Ends it: everything that is open, to be dropped outside any lock.
    pub(super) fn close(&mut self) -> Vec<C> {
        let slots = std::mem::take(&mut self.slots);
        slots
            .into_values()
            .filter_map(|slot| match slot.state {
                State::Open { connection, .. } => Some(connection),
                State::Idle | State::Opening(_) => None,
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BROKER: BrokerId = BrokerId(1);
    const START: MonotonicMillis = MonotonicMillis(0);

    fn pool() -> ConnectionPool<&'static str> {
        ConnectionPool::new(Backoff::new(Duration::from_millis(50), Duration::from_millis(1000)))
    }

    fn to_open(found: PoolLookup<&'static str>) -> (ConnectAttemptId, u128) {
        match found {
            PoolLookup::ToOpen(attempt, wait) => (attempt, wait.as_millis()),
            other => panic!("{other:?} is nothing to open"),
        }
    }

    #[test]
    fn pool_lets_first_caller_connect_while_others_wait() {
        let mut pool = pool();
        let (attempt, wait) = to_open(pool.find(BROKER, ConnectionPurpose::General, "b1:1", 200));
        assert_eq!(wait, 0);
        assert_eq!(pool.find(BROKER, ConnectionPurpose::General, "b1:1", 200), PoolLookup::Opening);
        assert!(pool.opened(BROKER, ConnectionPurpose::General, attempt, "first", START));
        assert_eq!(pool.find(BROKER, ConnectionPurpose::General, "b1:1", 200), PoolLookup::Open("first"));
        to_open(pool.find(BROKER, ConnectionPurpose::Fetch, "b1:1", 200));
    }

    #[test]
    fn reconnect_backoff_grows_on_failure_and_resets_after_stable_connection() {
        let mut pool = pool();
        for expected in [0, 50, 100] {
            let (attempt, wait) = to_open(pool.find(BROKER, ConnectionPurpose::General, "b1:1", 200));
            assert_eq!(wait, expected);
            assert_eq!(pool.ended(BROKER, ConnectionPurpose::General, attempt, START), None);
        }
        let (attempt, wait) = to_open(pool.find(BROKER, ConnectionPurpose::General, "b1:1", 200));
        assert_eq!(wait, 200);
        assert!(pool.opened(BROKER, ConnectionPurpose::General, attempt, "good", START));
        assert_eq!(pool.ended(BROKER, ConnectionPurpose::General, attempt, MonotonicMillis(5000)), Some("good"));
        assert_eq!(to_open(pool.find(BROKER, ConnectionPurpose::General, "b1:1", 200)).1, 50);
    }

    #[test]
    fn pool_counts_short_lived_connection_as_failure() {
        let mut pool = pool();
        for expected in [0, 50, 100, 200] {
            let (attempt, wait) = to_open(pool.find(BROKER, ConnectionPurpose::General, "b1:1", 200));
            assert_eq!(wait, expected);
            assert!(pool.opened(BROKER, ConnectionPurpose::General, attempt, "short", START));
            assert_eq!(pool.ended(BROKER, ConnectionPurpose::General, attempt, MonotonicMillis(3)), Some("short"));
        }
    }

    #[test]
    fn pool_ignores_result_of_stale_attempt() {
        let mut pool = pool();
        let (old, _) = to_open(pool.find(BROKER, ConnectionPurpose::General, "b1:1", 200));
        let (new, _) = to_open(pool.find(BROKER, ConnectionPurpose::General, "b1:2", 200));
        assert!(!pool.opened(BROKER, ConnectionPurpose::General, old, "to the old endpoint", START));
        assert!(pool.opened(BROKER, ConnectionPurpose::General, new, "to the new endpoint", START));
        assert_eq!(pool.ended(BROKER, ConnectionPurpose::General, old, START), None);
        assert_eq!(pool.close(), ["to the new endpoint"]);
    }
}

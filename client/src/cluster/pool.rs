//! Pure. The connection pool: at most one connection per broker and purpose, with reconnect backoff.
//!
//! The pool does no I/O: it decides when to connect, and the caller reports the result. `C` is the connection type.

use crate::retry::Backoff;
use collections::SortedMap;
use protocol::ids::{BrokerId, MonotonicMillis};
use std::time::Duration;

/// The class of requests that a connection carries. A broker responds in order on each connection, so each class of
/// long-running requests has a separate connection: otherwise a Metadata request could block behind a long poll.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConnectionPurpose {
    /// Requests that the broker completes immediately: metadata, offsets and administration.
    General,
    /// Fetch requests, which wait for records.
    Fetch,
    /// Produce requests, which wait for replication.
    Produce,
    /// Requests of a group member to its coordinator, which may wait for the other members.
    Group,
}

/// The lifetime in milliseconds after which a connection counts as stable: its loss then resets the backoff instead of
/// increasing it.
const STABLE_AFTER_MS: u64 = 1000;
/// How long a broker counts as failing. Only a new attempt can show that it is back.
const FAILING_FOR_MS: u64 = 10_000;

/// Identifies one connection attempt, so that the result of a stale attempt is ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ConnectAttemptId(u64);

#[derive(Debug)]
struct Slot<C> {
    endpoint: String,
    state: State<C>,
    /// The number of consecutive attempts that failed or whose connection was short-lived.
    failures: u32,
    /// When the last attempt or connection ended.
    failed_at: Option<MonotonicMillis>,
}

#[derive(Debug)]
enum State<C> {
    Idle,
    Opening(ConnectAttemptId),
    Open { attempt: ConnectAttemptId, connection: C, since: MonotonicMillis },
}

/// The result of looking up a connection in the pool.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum PoolLookup<C> {
    /// The connection is open.
    Open(C),
    /// Another caller is already connecting.
    Opening,
    /// The caller must connect after this backoff, and report the result under this attempt id.
    ToOpen(ConnectAttemptId, Duration),
}

/// The connection state and failure count for each broker and purpose.
#[derive(Debug)]
pub(super) struct ConnectionPool<C> {
    slots: SortedMap<(BrokerId, ConnectionPurpose), Slot<C>>,
    backoff: Backoff,
    attempts: u64,
}

impl<C: Clone> ConnectionPool<C> {
    pub(super) fn new(backoff: Backoff) -> Self {
        Self { slots: SortedMap::new(), backoff, attempts: 0 }
    }

    /// Returns the connection to `broker` for `purpose` if it is open.
    pub(super) fn get(&self, broker: BrokerId, purpose: ConnectionPurpose) -> Option<C> {
        match &self.slots.get(&(broker, purpose))?.state {
            State::Open { connection, .. } => Some(connection.clone()),
            State::Opening(_) | State::Idle => None,
        }
    }

    /// Returns the connection to `broker` for `purpose`, or starts an attempt if none is pending. Discards the slot if
    /// `endpoint` changed.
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
            failed_at: None,
        });
        if slot.endpoint != endpoint {
            *slot = Slot { endpoint: endpoint.to_owned(), state: State::Idle, failures: 0, failed_at: None };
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

    /// Records that the attempt succeeded. Returns false if the attempt is stale.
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

    /// Records that the attempt failed or its connection closed. Returns the connection, which must be dropped outside
    /// any lock.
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
        slot.failed_at = Some(now);
        slot.failures = if was_stable { 1 } else { slot.failures.saturating_add(1) };
        match std::mem::replace(&mut slot.state, State::Idle) {
            State::Open { connection, .. } => Some(connection),
            State::Idle | State::Opening(_) => None,
        }
    }

    /// Returns whether the last connection or attempt to `broker` for `purpose` failed recently and none is open now.
    pub(super) fn is_failing(&self, broker: BrokerId, purpose: ConnectionPurpose, now: MonotonicMillis) -> bool {
        self.slots.get(&(broker, purpose)).is_some_and(|slot| {
            slot.failed_at.is_some_and(|at| now.since(at) < FAILING_FOR_MS) && !matches!(slot.state, State::Open { .. })
        })
    }

    /// Empties the pool. Returns the open connections, which must be dropped outside any lock.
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
            other => panic!("expected ToOpen, got {other:?}"),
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

//! A mutex with a rank, which enforces lock ordering.

use super::LockRank;
use crate::{disk::LockHolds, fatal::PanicGuard, task::may_block};
use std::{
    cell::RefCell,
    fmt,
    ops::{Deref, DerefMut},
    panic::Location,
    sync::{
        Condvar, Mutex, MutexGuard, TryLockError,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::{Duration, Instant},
};

/// The number of attempts before a thread sleeps until a lock is released.
const SPINS: u32 = 100;
/// The interval at which [`Lock::lock_unless`] asks whether to give up.
const GIVE_UP_INTERVAL: Duration = Duration::from_millis(10);

const CHECKS_ORDER: bool = crate::COSTLY_CHECKS || cfg!(test);

thread_local! {
    /// The rank and acquisition site of each lock that this thread holds.
    static HELD: RefCell<Vec<(LockRank, &'static Location<'static>)>> = const { RefCell::new(Vec::new()) };
}

/// A mutex for short, synchronous critical sections. It cannot be held across an await, because its guard is not
/// `Send`. A thread that holds one may acquire only locks of a later [`LockRank`]. With
/// [`crate::COSTLY_CHECKS`] a violation panics, which detects a potential deadlock even if it does not occur.
pub struct Lock<T> {
    rank: LockRank,
    value: Mutex<T>,
    waiters: Waiters,
}

/// The threads in [`Lock::lock_unless`]. They sleep here because a wait for a `Mutex` cannot time out.
struct Waiters {
    count: AtomicUsize,
    gate: Mutex<()>,
    released: Condvar,
}

/// Wakes one of the [`Waiters`] when it is dropped.
struct WakeWaiter<'a>(&'a Waiters);

impl Drop for WakeWaiter<'_> {
    #[inline]
    fn drop(&mut self) {
        if self.0.count.load(SeqCst) > 0 {
            drop(crate::lock(&self.0.gate));
            self.0.released.notify_one();
        }
    }
}

/// Exclusive access to a [`Lock`]'s value. Dropping the guard releases the lock.
pub struct LockGuard<'a, T> {
    rank: LockRank,
    value: MutexGuard<'a, T>,
    before_release: Option<fn(&mut T)>,
    holds: Option<&'a LockHolds>,
    /// Dropped after `value`.
    _wake: WakeWaiter<'a>,
    _fatal: PanicGuard,
}

impl<T> Lock<T> {
    /// Creates a lock with this rank.
    pub const fn new(rank: LockRank, value: T) -> Self {
        let waiters = Waiters { count: AtomicUsize::new(0), gate: Mutex::new(()), released: Condvar::new() };
        Self { rank, value: Mutex::new(value), waiters }
    }

    /// Acquires the lock. If that takes milliseconds, another thread runs the other tasks of this one.
    ///
    /// # Panics
    /// Panics if the lock is poisoned, because the value may be inconsistent. With the costly checks, also panics if
    /// this thread holds a lock of the same or a later rank.
    #[track_caller]
    pub fn lock(&self) -> LockGuard<'_, T> {
        if CHECKS_ORDER {
            check_order(self.rank, Location::caller());
        }
        let wait = || may_block(|| self.value.lock()).expect("the lock is not poisoned");
        self.guard(self.try_lock().unwrap_or_else(wait))
    }

    /// Like [`Self::lock`], but returns `None` once `gives_up`, which is called every 10 ms of the wait.
    #[track_caller]
    pub fn lock_unless(&self, gives_up: impl Fn() -> bool) -> Option<LockGuard<'_, T>> {
        if CHECKS_ORDER {
            check_order(self.rank, Location::caller());
        }
        let spin = |_| {
            self.try_lock().or_else(|| {
                std::hint::spin_loop();
                None
            })
        };
        let value = (0..SPINS).find_map(spin).or_else(|| may_block(|| self.wait_unless(&gives_up)))?;
        Some(self.guard(value))
    }

    fn wait_unless(&self, gives_up: &dyn Fn() -> bool) -> Option<MutexGuard<'_, T>> {
        let Waiters { count, gate, released } = &self.waiters;
        count.fetch_add(1, SeqCst);
        let mut asks_at = Instant::now() + GIVE_UP_INTERVAL;
        let value = loop {
            let gate = crate::lock(gate);
            if let Some(value) = self.try_lock() {
                break Some(value);
            }
            drop(released.wait_timeout(gate, asks_at.saturating_duration_since(Instant::now())));
            // A release does not restart the interval, because another thread may take the lock each time.
            if Instant::now() >= asks_at {
                if gives_up() {
                    break self.try_lock();
                }
                asks_at = Instant::now() + GIVE_UP_INTERVAL;
            }
        };
        count.fetch_sub(1, SeqCst);
        value
    }

    #[track_caller]
    fn guard<'a>(&'a self, value: MutexGuard<'a, T>) -> LockGuard<'a, T> {
        if CHECKS_ORDER {
            let taken_at = Location::caller();
            HELD.with_borrow_mut(|held| held.push((self.rank, taken_at)));
        }
        LockGuard {
            rank: self.rank,
            value,
            before_release: None,
            holds: None,
            _wake: WakeWaiter(&self.waiters),
            _fatal: PanicGuard::new(),
        }
    }

    #[track_caller]
    fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        match self.value.try_lock() {
            Ok(value) => Some(value),
            Err(TryLockError::Poisoned(_)) => panic!("lock of rank {:?} is poisoned: its holder panicked", self.rank),
            Err(TryLockError::WouldBlock) => {
                #[cfg(feature = "simulation")]
                assert!(
                    crate::simulation::current_process().is_none(),
                    "lock of rank {:?} is held across an await or acquired twice: the simulation would deadlock",
                    self.rank
                );
                None
            }
        }
    }
}

#[track_caller]
fn check_order(rank: LockRank, wanted_at: &Location<'_>) {
    let highest = HELD.with_borrow(|held| held.iter().max_by_key(|(held, _)| held.level()).copied());
    if let Some((held, taken_at)) = highest {
        assert!(
            held.level() < rank.level(),
            "lock order violation: acquiring {rank:?} at {wanted_at} while holding {held:?} from {taken_at}"
        );
    }
}

impl<'a, T> LockGuard<'a, T> {
    /// Records the hold in `holds`, and makes the guard call `hook` with the value before it releases the lock, unless
    /// the thread is panicking.
    pub(crate) fn watched_by(mut self, hook: fn(&mut T), holds: &'a LockHolds) -> Self {
        holds.begin();
        (self.before_release, self.holds) = (Some(hook), Some(holds));
        self
    }
}

impl<T> Drop for LockGuard<'_, T> {
    fn drop(&mut self) {
        if let Some(hook) = self.before_release.filter(|_| !std::thread::panicking()) {
            hook(&mut self.value);
        }
        if let Some(holds) = self.holds {
            holds.end();
        }
        if CHECKS_ORDER {
            // The thread-local may already be destroyed at thread exit, when the lock order no longer matters.
            let _ = HELD.try_with(|held| {
                let mut held = held.borrow_mut();
                if let Some(last) = held.iter().rposition(|(rank, _)| *rank == self.rank) {
                    held.remove(last);
                }
            });
        }
    }
}

impl<T> Deref for LockGuard<'_, T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for LockGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}

impl<T: fmt::Debug> fmt::Debug for Lock<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lock").field("rank", &self.rank).field("value", &self.value).finish()
    }
}

impl<T: fmt::Debug> fmt::Debug for LockGuard<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_allows_increasing_rank_order() {
        let low = Lock::new(LockRank::Shard, 'a');
        let high = Lock::new(LockRank::Partition, 'b');
        let first = low.lock();
        let second = high.lock();
        drop(first);
        drop(second);
        let again = high.lock();
        assert_eq!(*again, 'b');
    }

    #[test]
    #[should_panic(expected = "acquiring Shard at")]
    fn lock_panics_when_rank_decreases() {
        let low = Lock::new(LockRank::Shard, ());
        let high = Lock::new(LockRank::Partition, ());
        let _high = high.lock();
        let _low = low.lock();
    }

    #[test]
    #[should_panic(expected = "while holding Producer from")]
    fn lock_panics_when_same_level_is_held() {
        let one = Lock::new(LockRank::Producer, ());
        let other = Lock::new(LockRank::Consumer, ());
        let _one = one.lock();
        let _other = other.lock();
    }
}

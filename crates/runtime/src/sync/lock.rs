//! A mutex with a rank, which enforces lock ordering.

use crate::fatal::PanicGuard;
use std::{
    cell::RefCell,
    fmt,
    ops::{Deref, DerefMut},
    panic::Location,
    sync::{Mutex, MutexGuard, TryLockError},
};

thread_local! {
    /// The rank and acquisition site of each lock that this thread holds.
    static HELD: RefCell<Vec<(u8, &'static Location<'static>)>> = const { RefCell::new(Vec::new()) };
}

/// A mutex for short, synchronous critical sections. It cannot be held across an await, because its guard is not
/// `Send`. A thread that holds one may acquire only locks of a higher rank. Builds with debug assertions panic on a
/// violation, which detects a potential deadlock even if it does not occur.
pub struct Lock<T> {
    rank: u8,
    value: Mutex<T>,
}

/// Exclusive access to a [`Lock`]'s value. Dropping the guard releases the lock.
pub struct LockGuard<'a, T> {
    rank: u8,
    value: MutexGuard<'a, T>,
    _fatal: PanicGuard,
}

impl<T> Lock<T> {
    /// Creates a lock with this rank. A thread must acquire locks in strictly increasing rank order.
    pub const fn new(rank: u8, value: T) -> Self {
        Self { rank, value: Mutex::new(value) }
    }

    /// Acquires the lock, blocking the thread.
    ///
    /// # Panics
    /// Panics if the lock is poisoned, because the value may be inconsistent. With debug assertions, also panics if
    /// this thread holds a lock of the same or a higher rank.
    #[track_caller]
    pub fn lock(&self) -> LockGuard<'_, T> {
        if cfg!(debug_assertions) {
            check_order(self.rank, Location::caller());
        }
        let value = match self.value.try_lock() {
            Ok(value) => value,
            Err(TryLockError::WouldBlock) => self.wait(),
            Err(TryLockError::Poisoned(_)) => panic!("lock of rank {} is poisoned: its holder panicked", self.rank),
        };
        if cfg!(debug_assertions) {
            HELD.with_borrow_mut(|held| held.push((self.rank, Location::caller())));
        }
        LockGuard { rank: self.rank, value, _fatal: PanicGuard::new() }
    }

    /// Returns the value without locking, since the mutable borrow is exclusive.
    pub fn get_mut(&mut self) -> &mut T {
        self.value.get_mut().expect("the lock is not poisoned")
    }

    /// Consumes the lock and returns its value.
    pub fn into_inner(self) -> T {
        self.value.into_inner().expect("the lock is not poisoned")
    }

    #[track_caller]
    fn wait(&self) -> MutexGuard<'_, T> {
        #[cfg(feature = "simulation")]
        assert!(
            crate::simulation::current_process().is_none(),
            "lock of rank {} is held across an await or acquired twice: the simulation would deadlock",
            self.rank
        );
        self.value.lock().expect("the lock is not poisoned")
    }
}

#[track_caller]
fn check_order(rank: u8, wanted_at: &Location<'_>) {
    let highest = HELD.with_borrow(|held| held.iter().max_by_key(|(held, _)| *held).copied());
    if let Some((held, taken_at)) = highest {
        assert!(
            held < rank,
            "lock order violation: acquiring rank {rank} at {wanted_at} while holding rank {held} from {taken_at}"
        );
    }
}

impl<T> Drop for LockGuard<'_, T> {
    fn drop(&mut self) {
        if cfg!(debug_assertions) {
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
        let (low, high) = (Lock::new(1, 'a'), Lock::new(2, 'b'));
        let first = low.lock();
        let second = high.lock();
        drop(first);
        drop(second);
        let again = high.lock();
        assert_eq!(*again, 'b');
    }

    #[test]
    #[should_panic(expected = "acquiring rank 1 at")]
    fn lock_panics_when_rank_decreases() {
        let (low, high) = (Lock::new(1, ()), Lock::new(2, ()));
        let _high = high.lock();
        let _low = low.lock();
    }

    #[test]
    #[should_panic(expected = "while holding rank 1 from")]
    fn lock_panics_when_same_rank_is_held() {
        let (one, other) = (Lock::new(1, ()), Lock::new(1, ()));
        let _one = one.lock();
        let _other = other.lock();
    }
}

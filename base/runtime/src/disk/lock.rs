//! A lock that is held during calls on a disk, and whose holder may therefore be slow, or never release it.
//!
//! | The lock is | When | Who does not wait for it |
//! |---|---|---|
//! | **busy** | One holder has had it for 10 ms | [`DiskLock::unless_busy`] |
//! | **stalled** | One holder has had it for a second, or its disk is stalled | Also [`DiskLock::unless_stalled`] |
//! | **replaced** | Its disk has timed out while it was held | Everyone |
//!
//! A holder that is merely preempted makes the lock busy too, so that must never become an error.
//!
//! **Readers and writers take turns.** While holds are slow, the callers of [`DiskLock::write`] queue in order, without
//! a thread. If a hold has kept anyone else away, the next writer first pauses for a quarter of its duration. A turn is
//! a period and not a place in the queue, because a fetch that has records of other partitions does not stay to wait.

use super::{Disk, LockHolds, health::OVERDUE_AFTER_DEFAULT};
use crate::{
    sync::{AsyncMutex, Lock, LockGuard, LockRank},
    task, time,
};
use std::{
    cell::Cell,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// The age of a hold from which the lock is stalled.
const STALLED_AFTER: Duration = OVERDUE_AFTER_DEFAULT.saturating_mul(2);
/// The interval at which a waiting caller checks whether a stall has begun or ended.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long the calling thread waits for a [`DiskLock`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Patience {
    UntilReplaced,
    UntilStalled,
    UntilBusy,
    /// It has given up, and uses the stand-in for the rest of its work.
    Exhausted,
}

thread_local! {
    static PATIENCE: Cell<Patience> = const { Cell::new(Patience::UntilReplaced) };
}

/// A [`Lock`] for state that is stored on a disk. No caller waits for it longer than the disk's timeout: if the holder
/// is still blocked then, a *stand-in* takes the place of the value for good. The stand-in should behave as the value
/// does after a disk failure.
pub struct DiskLock<T> {
    rank: LockRank,
    value: Lock<T>,
    disk: Lock<Disk>,
    holds: LockHolds,
    /// The queue of [`Self::write`] while holds are slow.
    writers: AsyncMutex<()>,
    is_replaced: AtomicBool,
    stand_in: OnceLock<Box<Lock<T>>>,
    new_stand_in: Box<dyn Fn() -> T + Send + Sync>,
    before_release: fn(&mut T),
}

impl<T> DiskLock<T> {
    /// Creates a lock of this rank. `new_stand_in` is called at most once.
    pub fn new(rank: LockRank, disk: Disk, value: T, new_stand_in: impl Fn() -> T + Send + Sync + 'static) -> Self {
        Self {
            rank,
            value: Lock::new(rank, value),
            disk: Lock::new(LockRank::Innermost, disk),
            holds: LockHolds::new(),
            writers: AsyncMutex::new(()),
            is_replaced: AtomicBool::new(false),
            stand_in: OnceLock::new(),
            new_stand_in: Box::new(new_stand_in),
            before_release: |_| {},
        }
    }

    /// Makes every holder of the lock call `hook` with the value before it releases the lock, so that the hook sees
    /// each change.
    pub fn with_release_hook(self, hook: fn(&mut T)) -> Self {
        Self { before_release: hook, ..self }
    }

    /// Acquires the lock of the value or of its stand-in.
    #[track_caller]
    pub fn lock(&self) -> LockGuard<'_, T> {
        let patience = PATIENCE.get();
        if patience != Patience::Exhausted && !self.is_replaced.load(Ordering::Acquire) {
            if let Some(value) = self.value.lock_unless(|| self.gives_up(patience)) {
                // The work may now have an effect, which a busy lock must not make its caller repeat.
                if patience == Patience::UntilBusy {
                    PATIENCE.set(Patience::UntilStalled);
                }
                return value.watched_by(self.before_release, &self.holds);
            }
            if self.has_timed_out() {
                self.is_replaced.store(true, Ordering::Release);
            } else if patience != Patience::UntilReplaced {
                PATIENCE.set(Patience::Exhausted);
            }
        }
        self.stand_in.get_or_init(|| Box::new(Lock::new(self.rank, (self.new_stand_in)()))).lock()
    }

    /// Called after every 10 ms of a wait.
    fn gives_up(&self, patience: Patience) -> bool {
        self.holds.want_turn();
        self.has_timed_out()
            || match patience {
                Patience::UntilReplaced => false,
                Patience::UntilStalled => self.stalled_for().is_some(),
                Patience::UntilBusy | Patience::Exhausted => true,
            }
    }

    /// Returns whether the disk has timed out.
    pub fn has_timed_out(&self) -> bool {
        self.disk.lock().has_timed_out()
    }

    fn is_busy(&self) -> bool {
        self.holds.is_busy() && !self.has_timed_out()
    }

    /// Returns for how long the lock has been stalled. It is not once its disk has timed out.
    pub fn stalled_for(&self) -> Option<Duration> {
        let disk = self.disk.lock();
        let held_for = self.holds.held_for();
        let own = held_for.and_then(|age| age.checked_sub(STALLED_AFTER)).filter(|_| !disk.has_timed_out());
        own.max(disk.stalled_for())
    }

    /// Waits until the lock has been stalled for `patience`, or its disk has timed out.
    pub async fn unresponsive(&self, patience: Duration) {
        self.disk().timed_out_or(|| self.stalled_for() >= Some(patience)).await;
    }

    /// Runs `work`, which takes this lock, for a caller that may wait for its turn but not for a hung disk. Returns
    /// `None` if the lock is stalled, or stalls while `work` waits for it. In the second case `work` runs on with the
    /// stand-in, and its result is discarded.
    pub fn unless_stalled<R>(&self, work: impl FnOnce() -> R) -> Option<R> {
        self.attempt(Patience::UntilStalled, work)
    }

    /// Like [`Self::unless_stalled`], for a caller that has other work to do. It waits for at most 10 ms, and gets a
    /// turn when it tries again after [`Self::released`].
    pub fn unless_busy<R>(&self, work: impl FnOnce() -> R) -> Option<R> {
        if self.is_busy() {
            self.holds.want_turn();
            return None;
        }
        self.attempt(Patience::UntilBusy, work)
    }

    fn attempt<R>(&self, patience: Patience, work: impl FnOnce() -> R) -> Option<R> {
        struct Restore(Patience);
        impl Drop for Restore {
            fn drop(&mut self) {
                PATIENCE.set(self.0);
            }
        }
        if self.stalled_for().is_some() {
            return None;
        }
        let _outer = Restore(PATIENCE.replace(patience));
        let result = work();
        (PATIENCE.get() != Patience::Exhausted).then_some(result)
    }

    /// Waits until it is worth trying again a lock that was busy or stalled.
    pub async fn released(&self) {
        if self.is_busy() {
            let _ = time::timeout(POLL_INTERVAL, self.holds.released()).await;
        } else if self.stalled_for().is_some() {
            time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Runs `work`, which takes this lock once and writes to the disk, in its turn. Earlier calls of `work` have had
    /// only the stand-in. Returns `None` if the lock has been stalled for `patience` before that.
    pub async fn write<R>(&self, patience: Duration, mut work: impl FnMut() -> R) -> Option<R> {
        if !self.holds.is_slow()
            && let Some(result) = self.try_write(&mut work)
        {
            return Some(result);
        }
        // Boxed, so that other writes do not allocate room for this future.
        Box::pin(self.write_in_turn(patience, work)).await
    }

    async fn write_in_turn<R>(&self, patience: Duration, mut work: impl FnMut() -> R) -> Option<R> {
        let _first_in_queue = crate::select! {
            first = self.writers.lock() => Some(first),
            () = self.unresponsive(patience) => None,
        };
        while self.stalled_for() < Some(patience) {
            if self.is_busy() || self.stalled_for().is_some() {
                self.released().await;
                continue;
            }
            if let Some(turn) = crate::mutated!("writers-starve-readers", self.holds.grant_turn(), None) {
                time::sleep(turn).await;
            }
            if let Some(result) = task::will_block(|| self.try_write(&mut work)) {
                return Some(result);
            }
        }
        None
    }

    fn try_write<R>(&self, work: impl FnOnce() -> R) -> Option<R> {
        let result = (!self.is_busy()).then(|| self.attempt(Patience::UntilBusy, work))??;
        #[cfg(feature = "simulation")]
        if let super::Backend::Simulated(disk) = &self.disk.lock().0 {
            let now = time::now();
            self.holds.record(now, now + Duration::from_millis(disk.faults().throttled_write_ms));
        }
        Some(result)
    }

    /// Like [`Self::lock`], for a writer that cannot await [`Self::write`]. It blocks during the readers' turn.
    #[track_caller]
    pub fn lock_to_write(&self) -> LockGuard<'_, T> {
        #[cfg(feature = "simulation")]
        if crate::simulation::current_process().is_some() {
            return self.lock();
        }
        if let Some(turn) = (!self.is_busy()).then(|| self.holds.grant_turn()).flatten() {
            task::will_block(|| std::thread::sleep(turn));
        }
        self.lock()
    }

    /// Returns the disk that stores the value.
    pub fn disk(&self) -> Disk {
        self.disk.lock().clone()
    }

    /// Records that the value has moved to another disk. The caller holds the lock.
    pub fn set_disk(&self, disk: Disk) {
        *self.disk.lock() = disk;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        sync::{Arc, mpsc},
        task::{Context, Waker},
        thread,
    };

    #[test]
    fn slow_holder_affects_only_its_own_lock_and_writers_keep_their_order() {
        let disk = Disk::real_unchecked("unused");
        let new = || Arc::new(DiskLock::new(LockRank::Outermost, disk.clone(), Vec::new(), Vec::new));
        let slow = new();
        let other = new();
        let (release, released) = mpsc::channel::<()>();
        let (holds, is_held) = mpsc::channel();
        let held = slow.clone();
        let holder = thread::spawn(move || {
            let _held = held.lock();
            holds.send(()).unwrap();
            released.recv()
        });
        is_held.recv().unwrap();
        assert_eq!(slow.unless_busy(|| slow.lock().push(0)), None);
        assert_eq!(slow.unless_stalled(|| slow.lock().push(0)), None);
        assert_eq!(other.unless_busy(|| other.lock().push(0)), Some(()));
        task::block_on_real(async {
            let slow = &slow;
            assert_eq!(slow.write(Duration::ZERO, || slow.lock().push(0)).await, None);
            let [first, second] = [1, 2].map(|number| {
                let mut write = Box::pin(slow.write(Duration::MAX, move || slow.lock().push(number)));
                assert!(write.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
                write
            });
            release.send(()).unwrap();
            assert_eq!(tokio::join!(second, first), (Some(()), Some(())));
        });
        holder.join().unwrap().unwrap();
        assert_eq!(*slow.lock(), [1, 2]);
    }
}

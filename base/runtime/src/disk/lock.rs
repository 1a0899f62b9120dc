//! A lock that is held during calls on a disk, and whose holder may therefore be slow, or never release it.
//!
//! Each caller says with a [`Patience`] how long it will wait, and gets [`Stalled`] instead of the lock after that:
//!
//! | The lock is | When | Who does not get it | Error |
//! |---|---|---|---|
//! | **busy** | One holder has had it for 10 ms | `UntilBusy` | `Temporary` |
//! | **stalled** | One holder has had it for a second, or its disk is stalled | Also `UntilStalled` | `Temporary` |
//! | **lost** | Its disk has timed out while it was held | Everyone, even if the holder returns | `Permanent` |
//!
//! A holder that is merely preempted makes the lock busy too, so a client must never get an error for that.
//!
//! **Readers and writers take turns.** While holds are slow, the callers of [`DiskLock::write`] queue in order, without
//! a thread. If a hold has kept anyone else away, the next writer first pauses for a quarter of its duration. A turn is
//! a period and not a place in the queue, because a fetch that has records of other partitions does not stay to wait.
//!
//! A simulation has one thread, so no caller ever finds the lock held. `base/runtime/src/disk/lock/injection.rs` makes
//! it busy, stalled and lost there.

#[cfg(feature = "simulation")]
mod injection;

use super::{Disk, LockHolds, health::OVERDUE_AFTER_DEFAULT};
use crate::{
    mutant,
    sync::{AsyncMutex, Lock, LockGuard, LockRank},
    task, time,
};
use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

/// The age of a hold from which the lock is stalled.
const STALLED_AFTER: Duration = OVERDUE_AFTER_DEFAULT.saturating_mul(2);
/// The interval at which a waiting caller checks whether a stall has begun or ended.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long a caller waits for a [`DiskLock`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Patience {
    /// At most 10 ms, for a caller that has other work to do. It gets a turn when it tries again after
    /// [`DiskLock::released`].
    UntilBusy,
    /// For a slow write, but not for a hung disk.
    UntilStalled,
    /// Until the disk times out. The only error is then [`Stalled::Permanent`].
    UntilLost,
}

/// The reason why a caller did not get a [`DiskLock`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stalled {
    /// The caller's patience has run out. A later attempt may succeed.
    #[error("a call on the disk has not returned yet")]
    Temporary,
    /// The lock is lost, and every later attempt fails at once.
    #[error("the disk has stopped responding")]
    Permanent,
}

/// A [`Lock`] for state that is stored on a disk. No caller waits for it longer than the disk's timeout.
pub struct DiskLock<T> {
    value: Lock<T>,
    disk: Lock<Disk>,
    holds: LockHolds,
    /// The queue of [`Self::write`] while holds are slow.
    writers: AsyncMutex<()>,
    is_lost: AtomicBool,
    before_release: fn(&mut T),
    #[cfg(feature = "simulation")]
    injected: injection::InjectedStalls,
}

impl<T> DiskLock<T> {
    /// Creates a lock of this rank, for a value that is stored on `disk`.
    pub fn new(rank: LockRank, disk: Disk, value: T) -> Self {
        Self {
            #[cfg(feature = "simulation")]
            injected: injection::InjectedStalls::new(&disk),
            value: Lock::new(rank, value),
            disk: Lock::new(LockRank::Innermost, disk),
            holds: LockHolds::new(),
            writers: AsyncMutex::new(()),
            is_lost: AtomicBool::new(false),
            before_release: |_| {},
        }
    }

    /// Makes every holder of the lock call `hook` with the value before it releases the lock, so that the hook sees
    /// each change.
    pub fn with_release_hook(self, hook: fn(&mut T)) -> Self {
        Self { before_release: hook, ..self }
    }

    /// Acquires the lock.
    ///
    /// # Errors
    /// If that would take longer than `patience` allows.
    #[track_caller]
    pub fn lock(&self, patience: Patience) -> Result<LockGuard<'_, T>, Stalled> {
        if patience == Patience::UntilBusy && self.is_busy() {
            self.holds.want_turn();
            return Err(Stalled::Temporary);
        }
        self.acquire(patience)
    }

    #[track_caller]
    fn acquire(&self, patience: Patience) -> Result<LockGuard<'_, T>, Stalled> {
        #[cfg(feature = "simulation")]
        self.inject_stall(patience);
        if self.is_lost() {
            return Err(Stalled::Permanent);
        }
        if patience != Patience::UntilLost && self.stalled_for().is_some() {
            return Err(Stalled::Temporary);
        }
        match self.value.lock_unless(|| self.gives_up(patience)) {
            // Another waiter has given up just before the holder returned, and has skipped its change of the value.
            Some(_) if self.is_lost() => Err(Stalled::Permanent),
            Some(guard) => Ok(guard.watched_by(self.before_release, &self.holds)),
            None if patience == Patience::UntilLost || self.has_timed_out() => {
                self.is_lost.store(true, Ordering::SeqCst);
                Err(Stalled::Permanent)
            }
            None => Err(Stalled::Temporary),
        }
    }

    /// Called after every 10 ms of a wait.
    fn gives_up(&self, patience: Patience) -> bool {
        self.holds.want_turn();
        match patience {
            Patience::UntilBusy => true,
            Patience::UntilStalled => self.stalled_for().is_some() || self.has_timed_out(),
            Patience::UntilLost => self.has_timed_out(),
        }
    }

    /// Returns whether a caller has got [`Stalled::Permanent`].
    pub fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::SeqCst)
    }

    /// Returns whether the disk has timed out. The lock still works then, unless a blocked call holds it.
    pub fn has_timed_out(&self) -> bool {
        self.disk.lock().has_timed_out()
    }

    fn is_busy(&self) -> bool {
        self.holds.is_busy() && !self.is_lost() && !self.has_timed_out()
    }

    /// Returns for how long the lock has been stalled. It is not once its disk has timed out.
    pub fn stalled_for(&self) -> Option<Duration> {
        let disk = self.disk.lock();
        let own_stall = self.holds.held_for().and_then(|age| age.checked_sub(STALLED_AFTER));
        #[cfg(feature = "simulation")]
        let own_stall = own_stall.max(self.injected.stalled_for(&disk));
        if own_stall.is_some() && disk.has_timed_out() {
            return None;
        }
        own_stall.max(disk.stalled_for())
    }

    /// Waits until it is worth trying again after [`Stalled::Temporary`].
    pub async fn released(&self) {
        if self.is_busy() {
            let _ = time::timeout(POLL_INTERVAL, self.holds.released()).await;
        } else if self.stalled_for().is_some() {
            time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Calls `work`, which writes to the disk, once with the locked value. While holds are slow, that is after the
    /// writers in the queue, and after the readers' turn. Otherwise a new writer does not queue, and may overtake those
    /// that still do: a caller that needs two writes in order awaits the first.
    ///
    /// # Errors
    /// Only [`Stalled::Permanent`]: a writer waits for a stall until the disk times out. `work` has not run then.
    pub async fn write<R>(&self, mut work: impl FnMut(&mut T) -> R) -> Result<R, Stalled> {
        #[cfg(feature = "simulation")]
        if let Some(disk) = self.disk_with_slow_writes() {
            Box::pin(self.queue_for_slow_write(disk)).await;
        }
        if !self.holds.is_slow() || self.is_lost() {
            match self.try_write(&mut work) {
                Err(Stalled::Temporary) => {}
                result => return result,
            }
        }
        // Boxed, so that other writes do not allocate room for this future.
        Box::pin(self.write_in_turn(work)).await
    }

    #[mutant("writers-starve-readers", self.holds.grant_turn() => None)]
    async fn write_in_turn<R>(&self, mut work: impl FnMut(&mut T) -> R) -> Result<R, Stalled> {
        let disk = self.disk();
        // The first writer may be the one that is blocked for good.
        let _first_in_queue = crate::select! {
            first = self.writers.lock() => Some(first),
            () = disk.timed_out_or(|| false) => None,
        };

        loop {
            if self.is_busy() || self.stalled_for().is_some() {
                self.released().await;
                continue;
            }
            if let Some(turn) = self.holds.grant_turn() {
                time::sleep(turn).await;
            }
            match task::will_block(|| self.try_write(&mut work)) {
                Err(Stalled::Temporary) => {}
                result => return result,
            }
        }
    }

    fn try_write<R>(&self, work: &mut impl FnMut(&mut T) -> R) -> Result<R, Stalled> {
        if self.is_busy() {
            return Err(Stalled::Temporary);
        }
        let mut value = self.acquire(Patience::UntilBusy)?;
        let result = work(&mut value);
        drop(value);
        #[cfg(feature = "simulation")]
        self.inject_slow_write();
        Ok(result)
    }

    /// Like [`Self::lock`], for a writer that cannot await [`Self::write`]. It blocks during the readers' turn.
    ///
    /// # Errors
    /// See [`Self::lock`].
    #[track_caller]
    pub fn lock_to_write(&self, patience: Patience) -> Result<LockGuard<'_, T>, Stalled> {
        #[cfg(feature = "simulation")]
        if crate::simulation::current_process().is_some() {
            return self.lock(patience);
        }
        if !self.is_busy()
            && let Some(turn) = self.holds.grant_turn()
        {
            task::will_block(|| std::thread::sleep(turn));
        }
        self.lock(patience)
    }

    /// In a simulation, where no call blocks, waits for as long as a write to a slow disk takes. A writer that does not
    /// use [`Self::write`] awaits this instead. On a real disk it returns at once.
    pub async fn simulated_write_time(&self) {
        #[cfg(feature = "simulation")]
        if let Some(disk) = self.disk_with_slow_writes() {
            Box::pin(disk.wait_for_write()).await;
        }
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
        let slow = Arc::new(DiskLock::new(LockRank::Outermost, disk.clone(), Vec::new()));
        let other = DiskLock::new(LockRank::Outermost, disk, ());
        let (release, released) = mpsc::channel::<()>();
        let (holds, is_held) = mpsc::channel();
        let held = slow.clone();
        let holder = thread::spawn(move || {
            let _held = held.lock(Patience::UntilLost).unwrap();
            holds.send(()).unwrap();
            released.recv()
        });
        is_held.recv().unwrap();
        assert_eq!(slow.lock(Patience::UntilBusy).err(), Some(Stalled::Temporary));
        assert_eq!(slow.lock(Patience::UntilStalled).err(), Some(Stalled::Temporary));
        assert_eq!(other.lock(Patience::UntilBusy).err(), None);
        task::block_on_real(async {
            let [first, second] = [1, 2].map(|number| {
                let mut write = Box::pin(slow.write(move |written| written.push(number)));
                assert!(write.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
                write
            });
            release.send(()).unwrap();
            assert_eq!(tokio::join!(second, first), (Ok(()), Ok(())));
        });
        holder.join().unwrap().unwrap();
        assert_eq!(*slow.lock(Patience::UntilLost).unwrap(), [1, 2]);
    }
}

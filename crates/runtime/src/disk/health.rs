//! Hung disks: a device or file system whose calls neither succeed nor fail.
//!
//! Every system call of a real disk is registered while it runs, and blocks only its own task
//! (`crates/runtime/src/task/hand_off.rs`). A disk goes through two stages:
//!
//! - It is **stalled** while a call that may hold a lock has run for 100 ms, or a read on a disk thread for a second.
//!   Callers then start no new work on it, which bounds the threads that it blocks. A slow sync is no stall, because no
//!   lock is held for it. A stall ends with its call, and has no lasting effect.
//! - It has **timed out** once any call has run for the timeout of [`Disk::monitor`]. That lasts until the process
//!   ends. Every call then fails, including those that return late, so no further step builds on them.
//!
//! A simulated call cannot block. A simulated disk with the fault `hung` is stalled from the start, and only its
//! asynchronous operations wait.

use super::{Backend, Disk};
use crate::{
    descriptors, lock,
    sync::Notify,
    task::{self, JoinHandle},
    time,
};
use collections::SortedSet;
use std::{
    cell::Cell,
    fs, io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

/// The duration from which a call outside the disk's own threads is a stall.
const STALL_AFTER_DEFAULT: Duration = Duration::from_millis(100);
/// The interval at which [`Disk::monitor`] checks a disk.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The age from which [`Disk::monitor`] reports a stall.
const REPORT_AFTER: Duration = Duration::from_millis(250);
/// The factor by which a call that is no stall may exceed the timeout while the device completes other syncs.
const BUSY_TIMEOUT_FACTOR: u32 = 10;
const NEVER: u64 = u64::MAX;

thread_local! {
    static STALL_AFTER: Cell<Duration> = const { Cell::new(STALL_AFTER_DEFAULT) };
}

/// Runs work whose calls are a stall only once they have lasted for `duration`.
pub(super) fn stalling_after<T>(duration: Duration, work: impl FnOnce() -> T) -> T {
    let before = STALL_AFTER.replace(duration);
    let output = work();
    STALL_AFTER.set(before);
    output
}

/// Returns the error of every call on a disk that has timed out.
pub(crate) fn timeout_error() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the disk has stopped responding")
}

/// The calls in progress on a real disk. Times are in nanoseconds of [`time::now`].
pub(crate) struct DiskHealth {
    /// For each call, the time from which it is a stall, and its id.
    calls: Mutex<SortedSet<(u64, u64)>>,
    last_id: AtomicU64,
    /// The first time in `calls`.
    stalls_at: AtomicU64,
    /// Advanced by a call that is long because it has many steps.
    progress: AtomicU64,
    /// The number of syncs that have completed.
    syncs: AtomicU64,
    has_timed_out: AtomicBool,
    /// Notified at the timeout, and at each check during a stall.
    changed: Notify,
    /// The files to close once the disk responds again.
    unclosed: Mutex<Vec<Arc<fs::File>>>,
}

impl DiskHealth {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            calls: Mutex::default(),
            last_id: AtomicU64::new(0),
            stalls_at: AtomicU64::new(NEVER),
            progress: AtomicU64::new(0),
            syncs: AtomicU64::new(0),
            has_timed_out: AtomicBool::new(false),
            changed: Notify::new(),
            unclosed: Mutex::default(),
        })
    }

    /// Makes a call that may wait for the device.
    pub fn call<T>(&self, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.check()?;
        let key = ((time::now() + STALL_AFTER.get()).as_nanos(), self.last_id.fetch_add(1, SeqCst));
        self.change_calls(|calls| calls.insert(key));
        let result = task::may_block(call);
        self.change_calls(|calls| calls.remove(&key));
        self.check().and(result)
    }

    fn change_calls(&self, change: impl FnOnce(&mut SortedSet<(u64, u64)>) -> bool) {
        let mut calls = lock(&self.calls);
        change(&mut calls);
        self.stalls_at.store(calls.first().map_or(NEVER, |(stalls_at, _)| *stalls_at), SeqCst);
    }

    fn check(&self) -> io::Result<()> {
        if self.has_timed_out.load(SeqCst) { Err(timeout_error()) } else { Ok(()) }
    }

    /// Records that the device has completed a sync.
    pub fn record_sync(&self) {
        self.syncs.fetch_add(1, SeqCst);
    }

    /// Records that a long call has completed one of its steps.
    pub fn record_progress(&self) {
        self.progress.fetch_add(1, SeqCst);
    }

    /// Returns whether the disk is neither stalled nor has timed out. A stall does not count if a call may be waiting
    /// for a descriptor, because closing files is what ends it.
    pub fn is_responsive(&self) -> bool {
        self.stall().is_none_or(|(since, _)| descriptors::last_shortage() >= since) && self.check().is_ok()
    }

    /// Closes a file, which can wait for the device too. While the disk does not respond, it only queues the file.
    pub fn close(&self, file: Arc<fs::File>) {
        let mut unclosed = lock(&self.unclosed);
        unclosed.push(file);
        if self.is_responsive() {
            let files = std::mem::take(&mut *unclosed);
            drop(unclosed);
            // The only error is the timeout, which the next call reports too.
            let _ = self.call(|| {
                drop(files);
                Ok(())
            });
        }
    }

    /// Waits until the disk has timed out.
    pub async fn timed_out(&self) {
        loop {
            let changed = self.changed.notified();
            if self.check().is_err() {
                return;
            }
            changed.await;
        }
    }

    /// Fails all calls from now on.
    pub fn time_out(&self) {
        self.has_timed_out.store(true, SeqCst);
    }

    /// Returns the start and the age of the current stall.
    fn stall(&self) -> Option<(u64, Duration)> {
        let stalls_at = Some(self.stalls_at.load(SeqCst)).filter(|stalls_at| *stalls_at != NEVER)?;
        Some((stalls_at, Duration::from_nanos(time::now().as_nanos().checked_sub(stalls_at)?)))
    }

    /// Returns a value that stays the same while the oldest call makes no progress. Waiting for file descriptors or
    /// memory counts as progress, because it is not the disk's fault.
    fn oldest_call(&self) -> Option<(u64, u64)> {
        let id = lock(&self.calls).iter().map(|(_, id)| *id).min()?;
        Some((id, self.progress.load(SeqCst) + descriptors::last_shortage()))
    }
}

struct AbortOnDrop<T>(JoinHandle<T>);

impl<T> Drop for AbortOnDrop<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Disk {
    /// Returns whether a call is blocked, so that new work should wait. A disk that has timed out is not stalled,
    /// because its calls fail at once.
    pub fn is_stalled(&self) -> bool {
        self.stall().is_some()
    }

    /// Returns whether [`Self::monitor`] has given up on the disk.
    pub fn has_timed_out(&self) -> bool {
        either!(&self.0, Backend, real => real.health.check().is_err(), disk => disk.has_timed_out())
    }

    /// Returns for how long the disk has been stalled, or `None` if it is not.
    pub fn stalled_for(&self) -> Option<Duration> {
        self.stall().map(|(_, age)| age)
    }

    fn stall(&self) -> Option<(u64, Duration)> {
        either!(&self.0, Backend, real => real.health.stall(), disk => disk.hang()).filter(|_| !self.has_timed_out())
    }

    fn changed(&self) -> &Notify {
        either!(&self.0, Backend, real => &real.health.changed, disk => disk.changed())
    }

    /// Watches the disk, and returns when it has timed out: one call has run for `timeout`. A large sync on a busy
    /// device that completes others gets ten times as long. The time for which the whole process is paused does not
    /// count. Calls `on_stall` once for each stall that outlasts a check or two.
    pub async fn monitor(&self, timeout: Duration, mut on_stall: impl FnMut()) {
        let (mut oldest, mut age, mut reported) = (None, Duration::ZERO, None);
        let (mut syncs, mut since_sync) = (0, Duration::ZERO);
        while !self.has_timed_out() {
            // A healthy simulated disk costs no timers.
            #[cfg(feature = "simulation")]
            if matches!(self.0, Backend::Simulated(_)) {
                self.unresponsive(Duration::ZERO).await;
            }
            time::sleep(CHECK_INTERVAL).await;
            let call = either!(&self.0, Backend,
                real => real.health.oldest_call(),
                disk => disk.hang().map(|(since, _)| (since, 0)));
            age = if call.is_some() && call == oldest { age + CHECK_INTERVAL } else { Duration::ZERO };
            oldest = call;
            let stall = self.stall();
            if let Some((since, _)) = stall.filter(|(_, stalled_for)| *stalled_for >= REPORT_AFTER)
                && reported.replace(since) != Some(since)
            {
                on_stall();
            }
            let before = std::mem::replace(
                &mut syncs,
                either!(&self.0, Backend, real => real.health.syncs.load(SeqCst), _ => 0),
            );
            since_sync = if syncs == before { since_sync + CHECK_INTERVAL } else { Duration::ZERO };
            let is_busy = stall.is_none() && since_sync < timeout;
            if age >= timeout.max(CHECK_INTERVAL).saturating_mul(if is_busy { BUSY_TIMEOUT_FACTOR } else { 1 }) {
                either!(&self.0, Backend, real => real.health.time_out(), disk => disk.time_out());
            }
            if stall.is_some() || self.has_timed_out() {
                self.changed().notify_waiters();
            }
        }
    }

    /// Waits until the disk has been stalled for `patience`, or has timed out. [`Self::monitor`] must be running.
    pub async fn unresponsive(&self, patience: Duration) {
        loop {
            let changed = self.changed().notified();
            if self.has_timed_out() || self.stalled_for().is_some_and(|age| age >= patience) {
                return;
            }
            changed.await;
        }
    }

    /// Runs work that may block on this disk in a task of its own, so that the caller can go on without it. Returns
    /// `None` once the disk is [`Self::unresponsive`]. The work is then cancelled at its next await, as it is when this
    /// future is dropped. In a simulation it runs in the caller's task.
    ///
    /// # Panics
    /// If the work panics.
    pub async fn isolate<T: Send + 'static>(
        &self,
        patience: Duration,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        #[cfg(feature = "simulation")]
        if matches!(self.0, Backend::Simulated(_)) {
            return crate::select! {
                output = work => Some(output),
                () = self.unresponsive(patience) => None,
            };
        }
        let mut task = AbortOnDrop(task::spawn("isolated-disk-work", work));
        crate::select! {
            joined = &mut task.0 => joined.inspect_err(|error| assert!(error.is_cancelled(), "{error}")).ok(),
            () = self.unresponsive(patience) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        disk::{DiskLock, DiskWork, OpenMode},
        sync::LockRank,
        task::block_on_real,
    };
    use std::sync::mpsc;

    #[test]
    fn blocked_call_stalls_disk_then_times_it_out_and_fails_when_it_returns() {
        let root = tempfile::tempdir().unwrap();
        let disk = Disk::real_unchecked(root.path());
        let health = either!(&disk.0, Backend, real => real.health.clone(), _ => unreachable!());
        let state = Arc::new(DiskLock::new(LockRank::Outermost, disk.clone(), "real", || "stand-in"));
        block_on_real(async {
            let (release, released) = mpsc::channel::<()>();
            let held = state.clone();
            let blocked = task::spawn("blocked", async move {
                let _held = held.lock();
                health.call(|| Ok(released.recv()))
            });
            let mut stalls = 0;
            let monitor = disk.monitor(Duration::from_millis(750), || {
                assert_eq!(state.unless_stalled(|| *state.lock()), None);
                stalls += 1;
            });
            let (unfinished, finished) = mpsc::channel::<()>();
            let waiting = disk.blocking(DiskWork::Maintenance, move || finished.recv());
            assert!(tokio::join!(monitor, waiting).1.is_err());
            assert_eq!((stalls, disk.is_stalled(), disk.has_timed_out()), (1, false, true));
            assert_eq!(disk.open("f", OpenMode::Create).unwrap_err().kind(), io::ErrorKind::TimedOut);
            assert_eq!(*state.lock(), "stand-in");

            drop((release, unfinished));
            assert_eq!(blocked.await.unwrap().unwrap_err().kind(), io::ErrorKind::TimedOut);
            assert_eq!(*state.lock(), "stand-in");
        });
    }
}

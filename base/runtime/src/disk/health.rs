//! Hung disks: a device or file system whose calls neither succeed nor fail.
//!
//! Every system call of a real disk is registered while it runs, and blocks only its own task
//! (`base/runtime/src/task/hand_off.rs`). A call is **overdue** after 500 ms if it may hold a lock, and after a
//! second if it is a read on a disk thread. That says nothing about the disk's other files.
//!
//! **A disk answers as long as it completes syncs of written data.** No other call proves that the device works,
//! because the page cache can serve it. While a call takes long, [`Disk::monitor`] therefore writes and syncs a file of
//! its own. A disk that does not answer goes through two stages:
//!
//! - It is **stalled** after a second with an overdue call. Callers then start no new work on it, which bounds the
//!   threads that it blocks. A stall has no lasting effect.
//! - It has **timed out** after the timeout of [`Disk::monitor`] with any call. That lasts until the process ends.
//!   Every call then fails, including those that return late, so no further step builds on them.
//!   [`Disk::answers_again`] says whether another process could use the disk.
//!
//! A call that has run for ten timeouts is lost, whatever the disk does with others. It times the disk out too, because
//! nothing else would free its partition.
//!
//! A simulated call cannot block. A simulated disk with the fault `hung` is stalled from the start, and only its
//! asynchronous operations wait.

use super::{Backend, Disk, DiskWork};
use crate::{descriptors, lock, sync::Notify, task, time};
use collections::SortedSet;
use rustix::io::Errno;
use std::{
    cell::Cell,
    fs, io,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

/// The duration from which a call outside the disk's own threads is overdue. Linux throttles a writer with pauses of up
/// to 200 ms (`MAX_PAUSE` in `mm/page-writeback.c`).
pub(super) const OVERDUE_AFTER_DEFAULT: Duration = Duration::from_millis(500);
/// The time in which a disk with an overdue call must complete a sync, or is stalled.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// The interval at which [`Disk::monitor`] checks a disk.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The number of timeouts after which a call is lost although the disk answers.
const LOST_AFTER_TIMEOUTS: u32 = 10;
const NEVER: u64 = u64::MAX;
/// The errors that are the fault of a device or a file system, and not of a path or a socket.
const DEVICE_ERRORS: [Errno; 7] =
    [Errno::IO, Errno::NOSPC, Errno::DQUOT, Errno::ROFS, Errno::NXIO, Errno::NODEV, Errno::STALE];

thread_local! {
    static OVERDUE_AFTER: Cell<Duration> = const { Cell::new(OVERDUE_AFTER_DEFAULT) };
}

/// Runs work whose calls are overdue only once they have lasted for `duration`.
pub(super) fn overdue_after<T>(duration: Duration, work: impl FnOnce() -> T) -> T {
    let before = OVERDUE_AFTER.replace(duration);
    let output = work();
    OVERDUE_AFTER.set(before);
    output
}

/// Returns the error of every call on a disk that has timed out.
pub(crate) fn timeout_error() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the disk has stopped responding")
}

/// The calls in progress on a real disk. Times are in nanoseconds of [`time::now`].
pub(crate) struct DiskHealth {
    /// For each call, the time from which it is overdue, and its id.
    calls: Mutex<SortedSet<(u64, u64)>>,
    last_id: AtomicU64,
    /// The first time in `calls`.
    overdue_at: AtomicU64,
    /// Advanced by a call that is long because it has many steps.
    progress: AtomicU64,
    /// When the device last completed a sync.
    answered_at: AtomicU64,
    has_timed_out: AtomicBool,
    /// The first device error since the timeout. Its caller has only learned of the timeout.
    late_error: OnceLock<String>,
    /// Notified at the timeout, and at each check while a call is overdue.
    changed: Notify,
    /// The files to close once the disk responds again.
    unclosed: Mutex<Vec<Arc<fs::File>>>,
}

impl DiskHealth {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            calls: Mutex::default(),
            last_id: AtomicU64::new(0),
            overdue_at: AtomicU64::new(NEVER),
            progress: AtomicU64::new(0),
            answered_at: AtomicU64::new(0),
            has_timed_out: AtomicBool::new(false),
            late_error: OnceLock::new(),
            changed: Notify::new(),
            unclosed: Mutex::default(),
        })
    }

    /// Makes a call that may wait for the device.
    pub fn call<T>(&self, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.check()?;
        let result = self.call_unchecked(call);
        self.check().and(result)
    }

    /// Like [`Self::call`], but also runs and may succeed after the timeout.
    pub fn call_unchecked<T>(&self, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let key = ((time::now() + OVERDUE_AFTER.get()).as_nanos(), self.last_id.fetch_add(1, SeqCst));
        self.change_calls(|calls| calls.insert(key));
        let result = task::may_block(call);
        if let Err(error) = &result {
            self.record_error(error);
        }
        self.change_calls(|calls| calls.remove(&key));
        result
    }

    fn record_error(&self, error: &io::Error) {
        let is_of_device = Errno::from_io_error(error).is_some_and(|errno| DEVICE_ERRORS.contains(&errno));
        if is_of_device && self.has_timed_out.load(SeqCst) {
            self.late_error.get_or_init(|| error.to_string());
        }
    }

    /// Returns the first device error of a call that has ended after the timeout.
    pub fn late_error(&self) -> Option<io::Error> {
        self.late_error.get().cloned().map(io::Error::other)
    }

    /// Returns whether any call has not returned yet.
    pub fn has_calls(&self) -> bool {
        !lock(&self.calls).is_empty()
    }

    fn change_calls(&self, change: impl FnOnce(&mut SortedSet<(u64, u64)>) -> bool) {
        let mut calls = lock(&self.calls);
        change(&mut calls);
        self.overdue_at.store(calls.first().map_or(NEVER, |(overdue_at, _)| *overdue_at), SeqCst);
    }

    fn check(&self) -> io::Result<()> {
        if self.has_timed_out.load(SeqCst) { Err(timeout_error()) } else { Ok(()) }
    }

    /// Records that the device has completed a sync of written data.
    pub fn record_sync(&self) {
        self.answered_at.fetch_max(time::now().as_nanos(), SeqCst);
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

    /// During a stall, returns since when a call has been overdue, and the age of the stall.
    fn stall(&self) -> Option<(u64, Duration)> {
        let overdue_at = Some(self.overdue_at.load(SeqCst)).filter(|overdue_at| *overdue_at != NEVER)?;
        let silence = time::Instant::from_nanos(overdue_at.max(self.answered_at.load(SeqCst))).elapsed();
        Some((overdue_at, silence.checked_sub(ANSWER_WITHIN)?))
    }

    /// Returns the latest time at which one of the running calls became overdue.
    fn last_overdue(&self) -> Option<u64> {
        let now = time::now().as_nanos();
        let overdue = || lock(&self.calls).iter().map(|(at, _)| *at).take_while(|at| *at <= now).last();
        (self.overdue_at.load(SeqCst) <= now).then(overdue)?
    }

    /// Returns a value that stays the same while the oldest call makes no progress. Waiting for file descriptors or
    /// memory counts as progress, because it is not the disk's fault.
    fn oldest_call(&self) -> Option<(u64, u64)> {
        let id = lock(&self.calls).iter().map(|(_, id)| *id).min()?;
        Some((id, self.progress.load(SeqCst) + descriptors::last_shortage()))
    }
}

/// What [`Disk::monitor`] has seen. It counts checks, so that a pause of the whole process does not count.
#[derive(Default)]
struct CallWatch {
    oldest_call: Option<(u64, u64)>,
    answered_at: u64,
    /// For how long the oldest call has made no progress.
    age: Duration,
    /// For how much of that time the disk has not answered.
    silence: Duration,
}

impl CallWatch {
    fn check(&mut self, oldest_call: Option<(u64, u64)>, answered_at: u64) {
        let longer = |lasts: bool, before| if lasts { before + CHECK_INTERVAL } else { Duration::ZERO };
        let lasts = oldest_call.is_some() && oldest_call == self.oldest_call;
        let silence = longer(lasts && answered_at == self.answered_at, self.silence);
        *self = Self { oldest_call, answered_at, age: longer(lasts, self.age), silence };
    }

    fn has_timed_out(&self, timeout: Duration) -> bool {
        let timeout = timeout.max(CHECK_INTERVAL);
        self.silence >= timeout || self.age >= timeout.saturating_mul(LOST_AFTER_TIMEOUTS)
    }
}

impl Disk {
    /// Returns whether a call is overdue, although the disk may complete others.
    pub fn has_overdue_call(&self) -> bool {
        self.last_overdue().is_some()
    }

    /// Returns a value that stays the same for as long as one call waits and the disk completes no sync. Unlike a stall,
    /// that includes an fsync. It is `None` without a call in progress, and for a simulated disk.
    pub fn silence_mark(&self) -> Option<[u64; 3]> {
        let health = either!(&self.0, Backend, real => Some(&real.health), _ => None)?;
        let (id, progress) = health.oldest_call()?;
        Some([id, progress, health.answered_at.load(SeqCst)])
    }

    fn last_overdue(&self) -> Option<u64> {
        either!(&self.0, Backend, real => real.health.last_overdue(), disk => disk.hang().map(|(since, _)| since))
    }

    /// Returns whether the disk does not answer, so that new work should wait. A disk that has timed out is not
    /// stalled, because its calls fail at once.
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

    /// Watches the disk, and returns when it has timed out. Calls `on_overdue` at each check that finds a new overdue
    /// call.
    pub async fn monitor(&self, timeout: Duration, mut on_overdue: impl FnMut()) {
        let mut watch = CallWatch::default();
        let mut reported = None;
        let mut probe = None;
        while !self.has_timed_out() {
            // A healthy simulated disk costs no timers.
            #[cfg(feature = "simulation")]
            if matches!(self.0, Backend::Simulated(_)) {
                self.unresponsive(Duration::ZERO).await;
            }
            time::sleep(CHECK_INTERVAL).await;
            either!(&self.0, Backend,
                real => watch.check(real.health.oldest_call(), real.health.answered_at.load(SeqCst)),
                disk => watch.check(disk.hang().map(|(since, _)| (since, 0)), 0));
            let overdue = self.last_overdue();
            if overdue > reported {
                reported = overdue;
                on_overdue();
            }
            let is_in_doubt = overdue.is_some() || watch.silence > timeout / 4;
            if watch.has_timed_out(timeout) {
                either!(&self.0, Backend, real => real.health.time_out(), disk => disk.time_out());
            } else if is_in_doubt && probe.as_ref().is_none_or(task::JoinHandle::is_finished) {
                probe = self.start_probe();
            }
            if overdue.is_some() || self.has_timed_out() {
                self.changed().notify_waiters();
            }
        }
    }

    /// Asks a real disk for an answer. A probe that fails is none.
    fn start_probe(&self) -> Option<task::JoinHandle<()>> {
        let real = either!(&self.0, Backend, real => Some(real.clone()), _ => None)?;
        Some(task::spawn("disk-probe", async { drop(real.clone().run(DiskWork::Sync, move || real.probe()).await) }))
    }

    /// Tests a disk that has timed out. Returns whether all its calls have returned, and it completes a sync within a
    /// second. It stays timed out either way.
    ///
    /// # Errors
    /// The device has failed a call since the timeout. That is final, because a later success says nothing about the
    /// data of the failed call.
    pub async fn answers_again(&self) -> io::Result<bool> {
        either!(&self.0, Backend, real => real.clone().answers_again().await, disk => disk.answers_again())
    }

    /// Waits until the disk has been stalled for `patience`, or has timed out. [`Self::monitor`] must be running.
    pub async fn unresponsive(&self, patience: Duration) {
        self.timed_out_or(|| self.stalled_for().is_some_and(|age| age >= patience)).await;
    }

    /// Waits until any call has been overdue for `patience`, even if the disk answers others, or until it has timed
    /// out. [`Self::monitor`] must be running.
    pub async fn blocked(&self, patience: Duration) {
        let overdue_for = || {
            either!(&self.0, Backend,
                real => time::now().as_nanos().checked_sub(real.health.overdue_at.load(SeqCst)).map(Duration::from_nanos),
                disk => disk.hang().map(|(_, age)| age))
        };
        self.timed_out_or(|| overdue_for() >= Some(patience)).await;
    }

    /// Waits until the disk has timed out, or `gives_up`, which is called periodically while a call is overdue.
    /// [`Self::monitor`] must be running.
    pub async fn timed_out_or(&self, gives_up: impl Fn() -> bool) {
        loop {
            let changed = self.changed().notified();
            if self.has_timed_out() || gives_up() {
                return;
            }
            changed.await;
        }
    }

    /// Runs work that may block on this disk with [`task::isolate`], until the disk is [`Self::blocked`].
    pub async fn isolate<T: Send + 'static>(
        &self,
        patience: Duration,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        task::isolate(work, self.blocked(patience)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        disk::{DiskLock, OpenMode, Patience, Stalled},
        sync::LockRank,
        task::block_on_real,
    };
    use std::sync::mpsc;

    #[test]
    fn disk_times_out_only_when_it_is_silent_or_has_lost_a_call() {
        let checks_until_timeout = |call: fn(u64) -> u64, answered_at: fn(u64) -> u64| {
            let mut watch = CallWatch::default();
            (0..1_000).find(|check| {
                watch.check(Some((call(*check), 0)), answered_at(*check));
                watch.has_timed_out(8 * CHECK_INTERVAL)
            })
        };
        assert_eq!(checks_until_timeout(|_| 1, |_| 0), Some(8));
        assert_eq!(checks_until_timeout(|_| 1, |check| check.min(20)), Some(28));
        assert_eq!(checks_until_timeout(|_| 1, |check| check / 8), Some(80));
        assert_eq!(checks_until_timeout(|check| check / 8, |_| 0), None);
        assert_eq!(checks_until_timeout(|check| check / 80, |check| check / 8), None);
    }

    #[test]
    fn monitor_gets_answers_from_idle_disk_while_one_call_is_blocked() {
        let root = tempfile::tempdir().unwrap();
        let disk = Disk::real_unchecked(root.path());
        let health = either!(&disk.0, Backend, real => real.health.clone(), _ => unreachable!());
        block_on_real(async {
            let (release, released) = mpsc::channel::<()>();
            let caller = health.clone();
            let blocked = task::spawn("blocked", async move { caller.call(|| Ok(released.recv())) });
            let answered = async {
                disk.blocked(ANSWER_WITHIN).await;
                disk.timed_out_or(|| !disk.is_stalled()).await;
            };
            crate::select! {
                () = disk.monitor(Duration::from_secs(60), || ()) => panic!("the disk has timed out"),
                () = answered => release.send(()).unwrap(),
            }
            blocked.await.unwrap().unwrap().unwrap();
        });
    }

    #[test]
    fn disk_answers_again_once_abandoned_call_returns_without_device_error() {
        for (errno, expected) in [(None, Some(true)), (Some(Errno::NOENT), Some(true)), (Some(Errno::IO), None)] {
            let root = tempfile::tempdir().unwrap();
            let disk = Disk::real_unchecked(root.path());
            let health = either!(&disk.0, Backend, real => real.health.clone(), _ => unreachable!());
            block_on_real(async {
                let (release, released) = mpsc::channel::<()>();
                let caller = health.clone();
                let call = move || -> io::Result<()> {
                    released.recv().unwrap();
                    errno.map_or(Ok(()), |errno| Err(errno.into()))
                };
                let blocked = task::spawn("blocked", task::blocking(move || caller.call(call)));
                while !health.has_calls() {
                    time::sleep(Duration::from_millis(1)).await;
                }
                health.time_out();
                assert!(!disk.answers_again().await.unwrap());

                release.send(()).unwrap();
                assert_eq!(blocked.await.unwrap().unwrap().unwrap_err().kind(), io::ErrorKind::TimedOut);
                // On a busy machine, a probe can be late.
                let verdict = async {
                    loop {
                        match disk.answers_again().await {
                            Ok(false) => time::sleep(CHECK_INTERVAL).await,
                            verdict => return verdict.ok(),
                        }
                    }
                };
                assert_eq!(time::timeout(Duration::from_secs(60), verdict).await.ok(), Some(expected));
                assert_eq!(disk.open("f", OpenMode::Create).unwrap_err().kind(), io::ErrorKind::TimedOut);
            });
        }
    }

    #[test]
    fn blocked_call_stalls_disk_then_times_it_out_and_fails_when_it_returns() {
        let root = tempfile::tempdir().unwrap();
        // Without its root, the disk completes no probe.
        let disk = Disk::real_unchecked(root.path().join("missing"));
        let health = either!(&disk.0, Backend, real => real.health.clone(), _ => unreachable!());
        let state = Arc::new(DiskLock::new(LockRank::Outermost, disk.clone(), ()));
        block_on_real(async {
            let (release, released) = mpsc::channel::<()>();
            let held = state.clone();
            let blocked = task::spawn("blocked", async move {
                let _held = held.lock(Patience::UntilLost).unwrap();
                health.call(|| Ok(released.recv()))
            });
            let mut stalls = 0;
            let monitor = disk.monitor(Duration::from_millis(750), || {
                assert_eq!(state.lock(Patience::UntilStalled).err(), Some(Stalled::Temporary));
                stalls += 1;
            });
            let (unfinished, finished) = mpsc::channel::<()>();
            let waiting = disk.blocking(DiskWork::Maintenance, move || finished.recv());
            assert!(tokio::join!(monitor, waiting).1.is_err());
            assert_eq!((stalls, disk.is_stalled(), disk.has_timed_out()), (1, false, true));
            assert_eq!(disk.open("f", OpenMode::Create).unwrap_err().kind(), io::ErrorKind::TimedOut);
            assert_eq!(state.lock(Patience::UntilLost).err(), Some(Stalled::Permanent));

            drop((release, unfinished));
            assert_eq!(blocked.await.unwrap().unwrap_err().kind(), io::ErrorKind::TimedOut);
            assert_eq!(state.lock(Patience::UntilLost).err(), Some(Stalled::Permanent));
        });
    }
}

//! Notices when the whole process was paused, and when a disk stops responding. Either makes timeouts expire all over a
//! node, whose log would otherwise have only those symptoms.
//!
//! It is a thread of its own, because the runtime's threads may be busy, or blocked by the disk.

use crate::logging;
use collections::SortedMap;
use runtime::{disk::Disk, time};
use std::{
    io,
    sync::{Mutex, MutexGuard, PoisonError},
    thread,
    time::Duration,
};

/// The time between two checks.
const TICK: Duration = Duration::from_millis(250);
/// The shortest pause that is reported.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The shortest silence of a disk that is reported.
const SILENCE_MIN: Duration = Duration::from_secs(2);
/// The number of checks after which the log lines that were left out are summarised.
const TICKS_PER_SUMMARY: u64 = 20;

/// The time that this process has lost since it started.
#[derive(Clone)]
pub struct LostTime {
    /// The sum of the reported pauses.
    pub paused: Duration,
    /// The sum of the reported silences of each disk, by its directory.
    pub silent: SortedMap<String, Duration>,
}

static LOST: Mutex<LostTime> = Mutex::new(LostTime { paused: Duration::ZERO, silent: SortedMap::new() });

fn lost() -> MutexGuard<'static, LostTime> {
    LOST.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns what the watchdog has seen so far.
pub fn lost_time() -> LostTime {
    lost().clone()
}

/// Starts the thread, which runs until the process exits. A disk may be listed twice.
///
/// # Errors
/// The thread cannot be spawned.
pub fn start(disks: Vec<Disk>) -> io::Result<()> {
    let disks: SortedMap<String, Disk> = disks.into_iter().map(|disk| (disk.root(), disk)).collect();
    lost().silent = disks.keys().map(|directory| (directory.clone(), Duration::ZERO)).collect();
    thread::Builder::new().name("watchdog".into()).spawn(move || run(disks))?;
    Ok(())
}

#[allow(clippy::disallowed_methods, reason = "this thread must not depend on the runtime")]
fn run(disks: SortedMap<String, Disk>) {
    let mut silences: Vec<Silence> = disks.keys().map(|_| Silence::default()).collect();
    let mut checked_at = time::now();
    for tick in 1..u64::MAX {
        thread::sleep(TICK);
        let now = time::now();
        let late = (now - checked_at).saturating_sub(TICK);
        checked_at = now;
        if late >= PAUSE_MIN {
            let paused = Duration::from_millis(late.as_millis() as u64);
            lost().paused += paused;
            tracing::warn!(?paused, "process was paused: it was stopped by a signal, or its host gave it no CPU time");
        }

        for ((directory, disk), silence) in disks.iter().zip(&mut silences) {
            report(directory, silence.check(disk.silence_mark()));
        }
        if tick.is_multiple_of(TICKS_PER_SUMMARY) {
            logging::summarise();
        }
    }
}

fn report(directory: &str, state: DiskState) {
    let add = |silent: Duration| *lost().silent.entry(directory.to_owned()).or_default() += silent;
    match state {
        DiskState::Responds => {}
        DiskState::FallsSilent => {
            add(SILENCE_MIN);
            tracing::warn!(directory, since = ?SILENCE_MIN, "disk is slow or hangs: a call has not returned");
        }
        DiskState::StaysSilent => add(TICK),
        DiskState::RespondsAgain(after) => tracing::info!(directory, ?after, "disk responds again"),
    }
}

/// The result of one check of a disk.
#[derive(Debug, PartialEq)]
enum DiskState {
    /// It is idle, makes progress, or has been silent for less than [`SILENCE_MIN`].
    Responds,
    FallsSilent,
    StaysSilent,
    /// A reported silence of this length has ended.
    RespondsAgain(Duration),
}

/// For how long a disk has had the same [`Disk::silence_mark`]. It counts checks, so that a pause of the process does not
/// count.
#[derive(Default)]
struct Silence {
    mark: Option<[u64; 3]>,
    length: Duration,
}

impl Silence {
    fn check(&mut self, mark: Option<[u64; 3]>) -> DiskState {
        let before = self.length;
        let lasts = mark.is_some() && mark == self.mark;
        self.mark = mark;
        self.length = if lasts { before + TICK } else { Duration::ZERO };
        match (before >= SILENCE_MIN, self.length >= SILENCE_MIN) {
            (false, false) => DiskState::Responds,
            (false, true) => DiskState::FallsSilent,
            (true, true) => DiskState::StaysSilent,
            (true, false) => DiskState::RespondsAgain(before),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_is_silent_only_while_one_call_waits_without_progress() {
        let mut silence = Silence::default();
        for check in 0..100 {
            assert_eq!(silence.check(None), DiskState::Responds, "idle at {check}");
        }
        for syncs in 0..100 {
            assert_eq!(silence.check(Some([1, 0, syncs])), DiskState::Responds);
        }

        let states: Vec<DiskState> = (0..10).map(|_| silence.check(Some([2, 0, 0]))).collect();
        assert_eq!(states[7..], [DiskState::Responds, DiskState::FallsSilent, DiskState::StaysSilent]);
        assert_eq!(silence.check(None), DiskState::RespondsAgain(SILENCE_MIN + TICK));
    }
}

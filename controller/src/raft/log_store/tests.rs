//! Tests of the log store on simulated disks: acknowledged writes survive any crash, and recovery returns only data
//! that was written.

use super::*;
use crate::raft::types::{EncodedBytes, MetadataBatch, log_id};
use bytes::Bytes;
use collections::SortedMap;
use openraft::{EntryPayload, type_config::TypeConfigExt};
use protocol::ids::{BrokerId, MetadataOffset};
use runtime::{
    simulation::{
        self, CrashKind,
        disk::{self, DiskFaults, FileCorruption},
    },
    time,
};
use std::time::Duration;

const PATH: &str = "__cluster_metadata-0";
/// Small enough that each test rolls several segments.
const SEGMENT_BYTES: u64 = 700;

fn owner() -> LogOwner {
    LogOwner { cluster_id: "c".into(), node_id: BrokerId(1) }
}

fn entry(term: u64, index: u64) -> LogEntry {
    let records = vec![EncodedBytes(Bytes::from(vec![index as u8; 20 + (index % 5) as usize * 30]))];
    let batch = MetadataBatch { term, first: MetadataOffset(index as i64), records };
    LogEntry { log_id: log_id(term, index), payload: EntryPayload::Normal(batch) }
}

async fn open(disk: &disk::SimDisk) -> Result<LogStore, LogOpenError> {
    LogStore::open(&Disk::simulated(disk.clone()), PATH, &owner(), SEGMENT_BYTES).await
}

/// Appends entries and waits for the flush callback.
async fn append(log: &mut LogStore, entries: Vec<LogEntry>) -> io::Result<()> {
    let (sender, receiver) = RaftTypes::oneshot();
    log.append(entries, IOFlushed::signal(sender)).await?;
    receiver.await.map_err(io::Error::other)?
}

/// The observable state of a log, for comparison with the model.
#[derive(Clone, Debug, Default, PartialEq)]
struct LogView {
    vote: Option<Vote>,
    purged: Option<LogId>,
    entries: SortedMap<u64, String>,
    last: Option<LogId>,
}

impl LogView {
    async fn read_from(log: &mut LogStore) -> Self {
        let entries = log.try_get_log_entries(..).await.unwrap();
        let entries = entries.iter().map(|entry| (entry.log_id.index, format!("{entry:?}"))).collect();
        let LogState { last_purged_log_id, last_log_id } = log.get_log_state().await.unwrap();
        Self { vote: log.read_vote().await.unwrap(), purged: last_purged_log_id, entries, last: last_log_id }
    }

    fn push(&mut self, entry: &LogEntry) {
        self.entries.insert(entry.log_id.index, format!("{entry:?}"));
        self.last = Some(entry.log_id);
    }

    fn next(&self) -> u64 {
        self.last.map_or(0, |last| last.index + 1)
    }
}

/// One log storage operation that openraft can issue.
#[derive(Clone, Debug)]
enum Step {
    Append(Vec<LogEntry>),
    Vote(Vote),
    Truncate(Option<LogId>),
    Purge(LogId),
    Committed(Option<LogId>),
}

/// Generates a valid sequence of operations: terms increase, only uncommitted entries are truncated, and only committed
/// entries are purged.
fn steps(seed: u64, count: usize) -> Vec<Step> {
    let mut draws = 0;
    let mut draw = |below: u64| {
        draws += 1;
        simulation::prf(seed, &[draws]) % below
    };
    let mut term = 1;
    let mut log = Vec::<LogId>::new();
    let mut committed = 0;
    let mut purged = 0;
    let mut steps = Vec::new();
    for _ in 0..count {
        let next = log.len() as u64;
        steps.push(match draw(10) {
            0 | 1 => {
                term += 1;
                Step::Vote(Vote::new(term, BrokerId(1)))
            }
            2 if committed < next => {
                let keep = committed + draw(next - committed);
                log.truncate(keep as usize);
                Step::Truncate(log.last().copied())
            }
            3 if committed > purged + 1 => {
                purged += 1 + draw(committed - purged - 1);
                Step::Purge(log[purged as usize - 1])
            }
            4 | 5 if committed < next => {
                committed += 1 + draw(next - committed);
                Step::Committed(Some(log[committed as usize - 1]))
            }
            _ => {
                let entries: Vec<LogEntry> = (next..=next + draw(4)).map(|index| entry(term, index)).collect();
                log.extend(entries.iter().map(|entry| entry.log_id));
                Step::Append(entries)
            }
        });
    }
    steps
}

/// Returns the state of the log after each frame that `step` writes.
fn outcomes(view: &LogView, step: &Step) -> Vec<LogView> {
    let mut view = view.clone();
    match step {
        Step::Append(entries) => {
            let after = |entry: &LogEntry| {
                view.push(entry);
                view.clone()
            };
            return entries.iter().map(after).collect();
        }
        Step::Vote(vote) => view.vote = Some(*vote),
        Step::Truncate(after) => {
            view.entries.retain(|index, _| after.is_some_and(|after| *index <= after.index));
            view.last = *after;
        }
        Step::Purge(up_to) => {
            view.entries.retain(|index, _| *index > up_to.index);
            view.purged = Some(*up_to);
        }
        Step::Committed(_) => {}
    }
    vec![view]
}

async fn apply_step(log: &mut LogStore, step: Step) -> io::Result<()> {
    match step {
        Step::Append(entries) => append(log, entries).await,
        Step::Vote(vote) => log.save_vote(&vote).await,
        Step::Truncate(after) => log.truncate_after(after).await,
        Step::Purge(up_to) => log.purge(up_to).await,
        Step::Committed(committed) => log.save_committed(committed).await,
    }
}

/// Runs the steps, injects a power loss shortly after step `victim` starts, and checks the recovered log.
async fn crash_during(seed: u64, victim: usize) {
    let steps = steps(seed, 60);
    let disk = disk::SimDisk::new(seed);
    let node = simulation::add_node("controller", [10, 0, 0, 1].into());
    let progress = Arc::new(Lock::new(LockRank::Outermost, (0, false)));
    let program_disk = disk.clone();
    let program_steps = steps.clone();
    let shared_progress = progress.clone();
    simulation::start(node, async move {
        let mut log = open(&program_disk).await.unwrap();
        for (at, step) in program_steps.into_iter().enumerate() {
            *shared_progress.lock() = (at, false);
            if at == victim {
                *shared_progress.lock() = (at, true);
            }
            apply_step(&mut log, step).await.unwrap();
        }
    });
    while simulation::is_running(node) && !progress.lock().1 {
        time::sleep(Duration::from_micros(20)).await;
    }
    time::sleep(Duration::from_micros(simulation::prf(seed, &[u64::MAX]) % 4_000)).await;
    simulation::crash(node, CrashKind::Power);
    disk.power_loss();
    let (started, _) = *progress.lock();

    let mut view = LogView::default();
    for step in &steps[..started] {
        view = outcomes(&view, step).pop().unwrap_or(view);
    }
    let mut possible = outcomes(&view, &steps[started]);
    possible.insert(0, view);
    let mut log = open(&disk).await.unwrap();
    let recovered = LogView::read_from(&mut log).await;
    assert!(
        possible.contains(&recovered),
        "unexpected log state after step {started} ({:?}): {recovered:?}",
        steps[started]
    );

    // The recovered log accepts appends, and they survive a second power loss.
    let next = recovered.next();
    append(&mut log, vec![entry(1_000, next), entry(1_000, next + 1)]).await.unwrap();
    let before = LogView::read_from(&mut log).await;
    drop(log);
    disk.power_loss();
    assert_eq!(LogView::read_from(&mut open(&disk).await.unwrap()).await, before);
}

fn run<F: Future<Output = ()> + 'static>(seed: u64, scenario: impl FnOnce() -> F + Send + 'static) {
    if let Err(failure) = simulation::run(seed, simulation::SimOptions::default(), scenario).result {
        panic!("seed {seed}: {failure}");
    }
}

#[test]
fn durable_writes_survive_power_loss_at_any_step() {
    for victim in 0..60 {
        for seed in [1, 2] {
            run(seed * 1_000 + victim as u64, move || crash_during(seed * 1_000 + victim as u64, victim));
        }
    }
}

#[test]
fn unsynced_writes_survive_process_crash() {
    run(1, || async {
        let disk = disk::SimDisk::new(1);
        let mut log = open(&disk).await.unwrap();
        log.append((0..5).map(|index| entry(1, index)), IOFlushed::noop()).await.unwrap();
        log.save_committed(Some(log_id(1, 3))).await.unwrap();
        drop(log);
        let mut log = open(&disk).await.unwrap();
        assert_eq!(log.read_committed().await.unwrap(), Some(log_id(1, 3)));
        assert_eq!(log.get_log_state().await.unwrap().last_log_id, Some(log_id(1, 4)));
        // Recovery synced everything that it replayed.
        drop(log);
        disk.power_loss();
        assert_eq!(open(&disk).await.unwrap().get_log_state().await.unwrap().last_log_id, Some(log_id(1, 4)));
    });
}

#[test]
fn appends_share_sync_and_are_readable_before_it() {
    run(1, || async {
        let disk = disk::SimDisk::new(1);
        disk.set_faults(DiskFaults { slow_sync: 0, ..DiskFaults::default() });
        let mut log = LogStore::open(&Disk::simulated(disk), PATH, &owner(), 1 << 20).await.unwrap();
        let started = time::now();
        let mut flushed = Vec::new();
        for index in 0..100 {
            let (sender, receiver) = RaftTypes::oneshot();
            log.append([entry(1, index)], IOFlushed::signal(sender)).await.unwrap();
            flushed.push(receiver);
        }
        assert_eq!(log.try_get_log_entries(..).await.unwrap().len(), 100);
        assert_eq!(time::now(), started, "an append must not wait for the sync");
        for receiver in flushed {
            receiver.await.unwrap().unwrap();
        }
        let elapsed = time::now() - started;
        assert!(elapsed < Duration::from_millis(10), "expected at most two syncs of up to 3 ms each, took {elapsed:?}");
    });
}

#[test]
fn log_rejects_writes_after_failed_sync() {
    run(1, || async {
        let disk = disk::SimDisk::new(1);
        let mut log = open(&disk).await.unwrap();
        append(&mut log, vec![entry(1, 0)]).await.unwrap();
        disk.set_faults(DiskFaults { sync_error: 1000, ..DiskFaults::default() });
        assert!(append(&mut log, vec![entry(1, 1)]).await.is_err());
        disk.set_faults(DiskFaults::default());
        assert!(append(&mut log, vec![entry(1, 2)]).await.is_err());
        assert!(log.save_vote(&Vote::new(2, BrokerId(1))).await.is_err());
        drop(log);
        disk.power_loss();
        let last = open(&disk).await.unwrap().get_log_state().await.unwrap().last_log_id;
        assert_eq!(last, Some(log_id(1, 0)));
    });
}

#[test]
fn entry_of_failed_sync_is_durable_once_log_has_reopened() {
    run(1, || async {
        let disk = disk::SimDisk::new(1);
        let mut log = open(&disk).await.unwrap();
        disk.set_faults(DiskFaults { sync_error: 1000, ..DiskFaults::default() });
        assert!(append(&mut log, vec![entry(1, 0)]).await.is_err());
        disk.set_faults(DiskFaults::default());
        drop(log);

        append(&mut open(&disk).await.unwrap(), vec![entry(1, 1)]).await.unwrap();
        disk.power_loss();
        let last = open(&disk).await.unwrap().get_log_state().await.unwrap().last_log_id;
        assert_eq!(last, Some(log_id(1, 1)));
    });
}

#[test]
fn log_opens_on_full_disk_and_repeats_failed_sync_with_its_first_append() {
    run(1, || async {
        let disk = disk::SimDisk::new(1);
        let mut log = open(&disk).await.unwrap();
        disk.set_faults(DiskFaults { sync_error: 1000, ..DiskFaults::default() });
        assert!(append(&mut log, vec![entry(1, 0)]).await.is_err());
        drop(log);

        disk.set_faults(DiskFaults { no_space: true, ..DiskFaults::default() });
        let mut log = open(&disk).await.unwrap();
        disk.set_faults(DiskFaults::default());
        append(&mut log, vec![entry(1, 1)]).await.unwrap();
        drop(log);

        disk.power_loss();
        let last = open(&disk).await.unwrap().get_log_state().await.unwrap().last_log_id;
        assert_eq!(last, Some(log_id(1, 1)));
    });
}

#[test]
fn entries_of_failed_sync_are_not_confirmed_until_the_disk_has_room_for_them() {
    run(1, || async {
        let disk = disk::SimDisk::new(1);
        let mut log = open(&disk).await.unwrap();
        disk.set_faults(DiskFaults { sync_error: 1000, ..DiskFaults::default() });
        assert!(append(&mut log, vec![entry(1, 0)]).await.is_err());
        drop(log);

        disk.set_faults(DiskFaults { no_space: true, ..DiskFaults::default() });
        let log = open(&disk).await.unwrap();
        assert!(log.sync_recovered_entries().await.is_err());
        disk.set_faults(DiskFaults::default());
        log.sync_recovered_entries().await.unwrap();
        drop(log);

        disk.power_loss();
        let last = open(&disk).await.unwrap().get_log_state().await.unwrap().last_log_id;
        assert_eq!(last, Some(log_id(1, 0)));
    });
}

#[test]
fn open_fails_when_synced_data_is_corrupt() {
    run(1, || async {
        for (key, file, position) in [(1, 0, 100), (2, 1, 300), (3, -1, 40)] {
            let disk = disk::SimDisk::new(key);
            let mut log = open(&disk).await.unwrap();
            // The last segment holds more than its header.
            for index in 0..23 {
                append(&mut log, vec![entry(1, index)]).await.unwrap();
            }
            drop(log);
            let segments: Vec<String> = disk.files().into_iter().filter(|name| name.ends_with(".raft")).collect();
            let file = if file < 0 { &segments[segments.len() - 1] } else { &segments[file as usize] };
            assert!(disk.corrupt(file, FileCorruption::FlipBit { position, bit: 3 }));
            assert!(matches!(open(&disk).await, Err(LogOpenError::Corrupt { .. })), "{file} at {position}");
        }
    });
}

#[test]
fn open_fails_and_deletes_nothing_when_segment_is_missing() {
    run(1, || async {
        for missing in 0..4 {
            let disk = disk::SimDisk::new(1);
            let mut log = open(&disk).await.unwrap();
            while disk.files().iter().filter(|name| name.ends_with(".raft")).count() < 5 {
                let next = log.get_log_state().await.unwrap().last_log_id.map_or(0, |last| last.index + 1);
                append(&mut log, vec![entry(1, next)]).await.unwrap();
            }
            drop(log);
            let segments: Vec<String> = disk.files().into_iter().filter(|name| name.ends_with(".raft")).collect();
            assert!(disk.corrupt(&segments[missing], FileCorruption::Remove));
            let remaining = disk.files();
            assert!(matches!(open(&disk).await, Err(LogOpenError::Inconsistent { .. })), "{missing}");
            assert_eq!(disk.files(), remaining, "{missing}");
            // A torn header in the last segment must not reinitialize the log either.
            assert!(disk.corrupt(&segments[4], FileCorruption::LoseTail { length: 3 }));
            assert!(open(&disk).await.is_err(), "{missing}");
            assert_eq!(disk.files(), remaining, "{missing}");
        }
    });
}

#[test]
fn open_fails_when_newest_or_only_segment_is_missing() {
    run(1, || async {
        for entries in [0, 20] {
            let disk = disk::SimDisk::new(1);
            let mut log = open(&disk).await.unwrap();
            for index in 0..entries {
                append(&mut log, vec![entry(1, index)]).await.unwrap();
            }
            drop(log);
            Disk::simulated(disk.clone()).write_atomically(&format!("{PATH}/snapshot"), b"any").await.unwrap();
            let newest = disk.files().into_iter().rfind(|name| name.ends_with(".raft")).unwrap();
            assert!(disk.corrupt(&newest, FileCorruption::Remove));
            assert!(matches!(open(&disk).await, Err(LogOpenError::NewestSegmentMissing { .. })), "{entries}");
        }
    });
}

#[test]
fn purge_deletes_segment_files() {
    run(1, || async {
        let disk = disk::SimDisk::new(1);
        let mut log = open(&disk).await.unwrap();
        for index in 0..40 {
            append(&mut log, vec![entry(1, index)]).await.unwrap();
        }
        let before = disk.files().len();
        log.purge(log_id(1, 35)).await.unwrap();
        assert!(disk.files().len() < before / 2, "the purge reduced {before} files only to {}", disk.files().len());
        drop(log);
        let mut log = open(&disk).await.unwrap();
        let entries = log.try_get_log_entries(..).await.unwrap();
        assert_eq!(entries.iter().map(|entry| entry.log_id.index).collect::<Vec<_>>(), [36, 37, 38, 39]);
    });
}

#[test]
fn open_rejects_log_of_different_cluster() {
    run(1, || async {
        let disk = disk::SimDisk::new(1);
        drop(open(&disk).await.unwrap());
        let other = LogOwner { cluster_id: "other".into(), ..owner() };
        let opened = LogStore::open(&Disk::simulated(disk), PATH, &other, SEGMENT_BYTES).await;
        assert!(matches!(opened, Err(LogOpenError::Inconsistent { .. })));
    });
}

#[test]
fn replication_read_is_limited_by_size() {
    run(1, || async {
        let disk = disk::SimDisk::new(1);
        let mut log = LogStore::open(&Disk::simulated(disk), PATH, &owner(), 1 << 30).await.unwrap();
        let big = |index| {
            let records = vec![EncodedBytes(Bytes::from(vec![0; 700_000]))];
            LogEntry {
                log_id: log_id(1, index),
                payload: EntryPayload::Normal(MetadataBatch { term: 1, first: MetadataOffset(0), records }),
            }
        };
        append(&mut log, (0..4).map(big).collect()).await.unwrap();
        assert_eq!(log.limited_get_log_entries(0, 4).await.unwrap().len(), 1);
        assert_eq!(log.try_get_log_entries(0..4).await.unwrap().len(), 4);
    });
}

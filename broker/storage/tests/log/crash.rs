//! Crash recovery tests: a power loss is injected at each fsync in turn, and the recovered log must be a valid prefix
//! that contains all synced records.

use crate::support::*;
use gregor_storage::journal::Journal;
use gregor_storage::{AppendError, Log, LogConfig, LogError, RecoveryMode, directory};
use protocol::ids::{LeaderEpoch, Offset, ProducerId, WallMillis};
use runtime::{
    disk::Disk,
    simulation::{self, disk::DiskFaults, now_ns, sleep_until_ns},
    sync::oneshot,
};
use std::{future::Future, sync::Arc};

/// The states that the log has had since its last complete flush.
struct History {
    states: Vec<LogModel>,
    /// The prefix that is known to be durable, which all later states share. `None` during a full truncation.
    durable: Option<LogModel>,
    /// The recovery point in the broker's checkpoint file.
    stored_recovery_point: Offset,
}

impl History {
    fn model(&self) -> &LogModel {
        self.states.last().expect("history is never empty")
    }

    fn appended(&mut self, batch: &[u8], leader_epoch: i32) {
        let mut next = self.model().clone();
        next.append(batch, leader_epoch);
        self.states.push(next);
    }

    fn truncated(&mut self, offset: Offset) {
        let mut next = self.model().clone();
        next.truncate(offset);
        if let Some(durable) = &mut self.durable {
            durable.truncate(offset);
        }
        self.states.push(next);
    }

    fn flushed(&mut self, model: LogModel) {
        self.states.retain(|state| model.is_prefix_of(state));
        self.durable = Some(model);
    }

    fn begin_full_truncation(&mut self, at: Offset) {
        self.states.push(LogModel { batches: Vec::new(), start_offset: at });
        self.durable = None;
    }

    fn end_full_truncation(&mut self) {
        self.flushed(self.model().clone());
    }
}

/// Awaits a script's disk tasks until the power fails at task number `fail_at`, or a task returns an error.
struct PowerFailure {
    fail_at: u64,
    tasks: u64,
    lost_power: bool,
    /// The delay from the start of that task to the power loss, in nanoseconds.
    within: u64,
}

impl PowerFailure {
    /// Returns whether the task completed successfully before the power failed.
    async fn completes(&mut self, task: impl Future<Output = Result<(), LogError>>) -> bool {
        self.tasks += 1;
        if self.tasks < self.fail_at {
            let done = task.await.is_ok();
            self.lost_power |= !done;
            return done;
        }
        let until = now_ns() + self.within;
        self.lost_power = true;
        runtime::select! {
            done = task => done.is_ok(),
            () = sleep_until_ns(until) => false,
        }
    }
}

/// Runs random leader and follower operations: appends, rolls, flushes, syncs through the journal and truncations.
/// Stops at a power loss or a disk error.
async fn script(disk: &Disk, device: &simulation::disk::SimDisk, seed: u64, power: &mut PowerFailure) -> History {
    let mut log = create(disk, tiny_config()).await;
    if seed % 4 == 1 {
        device.set_faults(DiskFaults {
            sync_error: 50,
            short_write: 10,
            append_error: 10,
            slow_sync: 100,
            ..DiskFaults::default()
        });
    }
    let empty = LogModel::default();
    let mut history = History { states: vec![empty.clone()], durable: Some(empty), stored_recovery_point: Offset(0) };
    let journal = Journal::new(disk.clone(), || {});
    let mut epoch = 0;
    for step in 0..60 {
        let done = take_step(&mut log, &mut history, &mut epoch, step, seed, power).await;
        if seed % 8 >= 4 && step % 5 != 0 && done.is_ok() && !power.lost_power {
            sync_records(&log, &journal, &mut history, power).await;
        }
        if power.lost_power || done.is_err() {
            power.lost_power = true;
            break;
        }
    }
    device.set_faults(DiskFaults::default());
    history
}

/// Runs the script in a separate simulated process, whose background tasks end with it. Also returns whether the power
/// failed.
async fn run_script(
    disk: &Disk,
    device: &simulation::disk::SimDisk,
    seed: u64,
    mut power: PowerFailure,
) -> (History, bool) {
    let node = simulation::add_node("broker", [10, 0, 0, 1].into());
    let (ended, end) = oneshot::channel();
    let disk = disk.clone();
    let device = device.clone();
    simulation::start(node, async move {
        let history = script(&disk, &device, seed, &mut power).await;
        let _ = ended.send((history, power.lost_power));
    });
    end.await.expect("script should finish")
}

async fn take_step(
    log: &mut Log,
    history: &mut History,
    epoch: &mut i32,
    step: i64,
    seed: u64,
    power: &mut PowerFailure,
) -> Result<(), AppendError> {
    match simulation::draw("script", seed, 0) % 26 {
        0..=11 => {
            let last = log.producers().get(ProducerId(7)).and_then(|entry| entry.last_batch().copied());
            let batch = producer_batch((7, 0, last.map_or(0, |last| last.last_sequence.0 + 1)), 3, step);
            assert!(!leader_append(log, batch.clone(), *epoch)?.duplicate);
            history.appended(&batch, *epoch);
        }
        12..=15 => {
            let mut model = history.model().clone();
            let bytes: Vec<u8> = (0..3).flat_map(|_| model.append(&plain_batch(2, step), *epoch)).collect();
            for (_, batch) in &model.batches[model.batches.len() - 3..] {
                history.appended(batch, *epoch);
            }
            log.append_as_follower(&bytes)?;
        }
        16..=19 => {
            let task = log.flush();
            let model = history.model().clone();
            if power.completes(task).await {
                history.flushed(model);
                assert_eq!(log.recovery_point(), log.log_end_offset());
                if step % 2 == 0 {
                    history.stored_recovery_point = log.recovery_point();
                    log.recovery_point_stored(log.recovery_point(), Offset::ZERO);
                }
            }
        }
        20..=21 => {
            let back = simulation::draw("script", seed, 1) % 25;
            let to = Offset((log.log_end_offset().0 - back as i64).max(log.log_start_offset().0));
            let task = log.truncate_to(to)?;
            history.truncated(to);
            *epoch += 1;
            if !task.is_done() {
                power.completes(task).await;
            }
        }
        22..=24 => {
            *epoch += 1;
            log.assign_epoch(LeaderEpoch(*epoch))?;
            // This checkpoints the epoch without the records.
            power.completes(log.sync_before_deletion()).await;
        }
        _ => {
            let at = log.log_end_offset().plus(100);
            let task = log.truncate_fully_and_start_at(at)?;
            history.begin_full_truncation(at);
            if power.completes(task).await {
                history.end_full_truncation();
            }
        }
    }
    Ok(())
}

async fn sync_records(log: &Log, journal: &Arc<Journal>, history: &mut History, power: &mut PowerFailure) {
    let model = history.model().clone();
    if power.completes(log.sync_records(Some(journal))).await {
        history.flushed(model);
        assert_eq!(log.durable_offset(), log.log_end_offset());
    }
}

fn check(log: &Log, history: &History) -> LogModel {
    assert!(!log.is_damaged(), "a crash causes no damage: {:?}", log.damage());
    let found = LogModel::from_log(log);
    // A crash during a full truncation may leave an empty log that does not have its new start offset yet.
    let emptied = history.durable.is_none() && found.batches.is_empty();
    assert!(
        emptied || history.states.iter().any(|state| found.is_prefix_of(state)),
        "offsets up to {} must be a prefix of a written state",
        found.end()
    );
    if let Some(durable) = &history.durable {
        assert!(durable.is_prefix_of(&found), "{} >= {}", found.end(), durable.end());
    }
    assert_matches_model(log, &found);
    found
}

/// Runs the script once with a power loss. Returns whether the power failed before the script ended.
async fn run_with_power_loss(disk: Disk, device: simulation::disk::SimDisk, seed: u64, fail_at: u64) -> bool {
    let within = simulation::draw("within", seed, 0) % 8_000_000;
    let power = PowerFailure { fail_at, tasks: 0, lost_power: false, within };
    let (history, lost_power) = run_script(&disk, &device, seed, power).await;
    device.power_loss();

    // In some runs, the power fails again during recovery.
    if seed.is_multiple_of(3) {
        let until = now_ns() + simulation::draw("within", seed, 1) % 4_000_000;
        runtime::select! {
            log = recover(&disk, tiny_config(), history.stored_recovery_point) => drop(log.expect("log should open")),
            () = sleep_until_ns(until) => {}
        }
        device.power_loss();
    }
    let log = recover(&disk, tiny_config(), history.stored_recovery_point).await.expect("log should open");
    let found = check(&log, &history);
    drop(log);

    // Recovery is idempotent, also across another power loss.
    let log = recover(&disk, tiny_config(), history.stored_recovery_point).await.expect("log should open");
    assert_eq!(check(&log, &history), found);
    drop(log);
    device.power_loss();
    let mut log = recover(&disk, tiny_config(), history.stored_recovery_point).await.expect("log should open");
    assert_eq!(check(&log, &history), found);

    // The log accepts appends again and survives a clean shutdown.
    let mut model = found;
    let batch = plain_batch(4, 0);
    let epoch = log.latest_epoch().map_or(0, |epoch| epoch.0);
    model.append(&batch, epoch);
    leader_append(&mut log, batch, epoch).expect("disk is healthy");
    log.close().expect("disk is healthy").await.expect("disk is healthy");
    device.power_loss();
    let log = open(&disk, tiny_config(), RecoveryMode::Clean).await.expect("log should open");
    assert_matches_model(&log, &model);
    lost_power
}

#[test]
fn synced_records_survive_power_loss_at_every_fsync() {
    for seed in 0..48 {
        let mut fail_at = 1;
        while simulated(seed * 1000 + fail_at, move |disk, device| run_with_power_loss(disk, device, seed, fail_at)) {
            fail_at += 1;
        }
        assert!(fail_at > 5, "script has too few fsyncs: {fail_at}");
    }
}

#[test]
fn log_loses_no_records_after_process_crash() {
    for seed in 0..48 {
        simulated(seed, move |disk, device| async move {
            let power = PowerFailure { fail_at: 10, tasks: 0, lost_power: false, within: 1_000_000 };
            let (history, _) = run_script(&disk, &device, seed, power).await;
            let log = recover(&disk, tiny_config(), history.stored_recovery_point).await.expect("log should open");
            // The only allowed difference: an interrupted truncation may leave the records that it was about to remove.
            let found = check(&log, &history);
            let failed = seed % 4 == 1;
            assert!(failed || history.model().is_prefix_of(&found));
        });
    }
}

#[test]
fn log_creation_is_atomic_under_power_loss() {
    let mut created = [0; 2];
    for seed in 0..60 {
        let exists = simulated(seed, move |disk, device| async move {
            let until = now_ns() + simulation::draw("within", seed, 0) % 12_000_000;
            let done = runtime::select! {
                log = Log::create(&disk, DIRECTORY, topic_id(), protocol::ids::PartitionIndex(3), tiny_config(), NOW) => {
                    log.expect("disk is healthy");
                    true
                }
                () = sleep_until_ns(until) => false,
            };
            device.power_loss();
            match open(&disk, tiny_config(), RecoveryMode::Unclean { recovery_point: Offset(0) }).await {
                Ok(log) => {
                    assert_eq!((log.topic_partition().topic_id, log.log_end_offset()), (topic_id(), Offset(0)));
                    true
                }
                Err(error) => {
                    assert!(!done, "{error}");
                    create(&disk, tiny_config()).await;
                    false
                }
            }
        });
        created[usize::from(exists)] += 1;
    }
    assert!(created.iter().all(|count| *count > 5), "{created:?}");
}

#[test]
fn log_stays_contiguous_when_power_loss_undoes_segment_deletion() {
    for seed in 0..60 {
        simulated(seed, |disk, device| async move {
            let config = LogConfig { retention_ms: 1000, ..tiny_config() };
            let mut log = create(&disk, config.clone()).await;
            let mut model = LogModel::default();
            for at in 0..60 {
                let batch = plain_batch(3, at);
                model.append(&batch, 0);
                leader_append(&mut log, batch, 0).expect("disk is healthy");
            }
            log.flush().await.expect("disk is healthy");
            let recovery_point = log.recovery_point();
            let high_watermark = log.log_end_offset();
            assert!(log.apply_retention(WallMillis(1030), high_watermark).expect("disk is healthy"));
            log.sync_before_deletion().await.expect("disk is healthy");
            let start = log.log_start_offset();
            log.delete_segments_below(start).expect("disk is healthy");
            assert!(start > Offset(50));
            device.power_loss();
            let log =
                Log::open_from(&disk, DIRECTORY, config, (RecoveryMode::Unclean { recovery_point }, Offset::ZERO), NOW)
                    .await
                    .expect("log should open");
            assert!(log.log_start_offset() <= start);
            let found = LogModel::from_log(&log);
            assert!(model.batches.ends_with(&found.batches));
            assert_eq!(found.end(), model.end());
        });
    }
}

#[test]
fn flushed_records_survive_power_loss_when_crashed_process_created_segment() {
    for seed in 0..40 {
        simulated(seed, |disk, device| async move {
            let mut log = create(&disk, tiny_config()).await;
            leader_append(&mut log, producer_batch((7, 0, 0), 1, 0), 0).expect("disk is healthy");
            log.flush().await.expect("disk is healthy");
            let unclean = RecoveryMode::Unclean { recovery_point: log.recovery_point() };
            assert!(log.roll(NOW).expect("disk is healthy"));
            drop(log);
            let mut log = open(&disk, tiny_config(), unclean).await.expect("log should open");
            leader_append(&mut log, plain_batch(1, 0), 0).expect("disk is healthy");
            log.flush().await.expect("disk is healthy");
            device.power_loss();
            assert_eq!(open(&disk, tiny_config(), unclean).await.expect("log should open").log_end_offset(), Offset(2));
        });
    }
}

/// Appends a batch of producer 7 with timestamp 1000, then many older ones. Flushes them, rolls, and crashes.
async fn crash_after_roll_at_recovery_point(disk: &Disk, config: &LogConfig) -> RecoveryMode {
    let mut log = create(disk, config.clone()).await;
    leader_append(&mut log, producer_batch((7, 0, 0), 1, 1_000), 0).expect("disk is healthy");
    for _ in 0..999 {
        leader_append(&mut log, plain_batch(1, 0), 0).expect("disk is healthy");
    }
    log.flush().await.expect("disk is healthy");
    assert!(log.roll(NOW).expect("disk is healthy"));
    disk.sync_directory(DIRECTORY).await.expect("disk is healthy");
    RecoveryMode::Unclean { recovery_point: log.recovery_point() }
}

#[test]
fn recovery_rebuilds_indexes_of_segment_that_ends_at_recovery_point() {
    for seed in 0..20 {
        simulated(seed, |disk, device| async move {
            let config = LogConfig { segment_bytes: 1 << 20, retention_ms: 500, ..tiny_config() };
            let unclean = crash_after_roll_at_recovery_point(&disk, &config).await;
            let index = format!("{DIRECTORY}/{:020}.timeindex", 0);
            let written = device.written(&index);
            device.power_loss();

            let mut log = open(&disk, config, unclean).await.expect("log should open");
            assert_eq!(delete_old_segments(&mut log, WallMillis(1_200), Offset(1_000)), 0);
            assert_eq!(device.written(&index), written);
        });
    }
}

#[test]
fn index_that_recovery_rebuilds_below_recovery_point_is_durable_at_once() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, tiny_config()).await;
        for _ in 0..2 {
            leader_append(&mut log, plain_batch(2, 0), 0).expect("disk is healthy");
            assert!(log.roll(NOW).expect("disk is healthy"));
        }
        close(log).await;
        let index = format!("{DIRECTORY}/{:020}.timeindex", 0);
        let written = device.written(&index);
        disk.remove_file(&index).expect("disk is healthy");

        drop(open(&disk, tiny_config(), RecoveryMode::Clean).await.expect("log should open"));
        assert_eq!(device.durable(&index), written);
    });
}

#[test]
fn recovery_deletes_no_segment_for_snapshot_that_is_not_synced() {
    for seed in 0..20 {
        simulated(seed, |disk, device| async move {
            let config = LogConfig { segment_bytes: 1 << 20, ..tiny_config() };
            let start = (crash_after_roll_at_recovery_point(&disk, &config).await, Offset(1_000));
            drop(Log::open_from(&disk, DIRECTORY, config.clone(), start, NOW).await.expect("log should open"));
            device.power_loss();

            let log = Log::open_from(&disk, DIRECTORY, config, start, NOW).await.expect("log should open");
            assert!(log.producers().get(ProducerId(7)).is_some());
        });
    }
}

#[test]
fn roll_replaces_snapshot_that_an_earlier_roll_has_torn() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, tiny_config()).await;
        leader_append(&mut log, producer_batch((7, 0, 0), 1, 1_000), 0).expect("disk is healthy");
        log.flush().await.expect("disk is healthy");
        drop(log);
        let path = format!("{DIRECTORY}/{:020}.snapshot", 1);
        disk.write_atomically(&path, b"torn").await.expect("disk is healthy");

        let unclean = RecoveryMode::Unclean { recovery_point: Offset(1) };
        let mut log = open(&disk, tiny_config(), unclean).await.expect("log should open");
        assert!(log.roll(NOW).expect("disk is healthy"));
        assert_ne!(disk.read(&path).expect("disk is healthy"), b"torn");
    });
}

#[test]
fn recovery_keeps_producers_when_only_some_deleted_segments_come_back() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, tiny_config()).await;
        for sequence in 0..3 {
            leader_append(&mut log, producer_batch((7, 0, sequence), 1, 1_000), 0).expect("disk is healthy");
            assert!(log.roll(NOW).expect("disk is healthy"));
        }
        close(log).await;
        for base in [1, 2] {
            disk.remove_file(&format!("{DIRECTORY}/{base:020}.log")).expect("disk is healthy");
        }

        let start = (RecoveryMode::Unclean { recovery_point: Offset(1) }, Offset(3));
        let log = Log::open_from(&disk, DIRECTORY, tiny_config(), start, NOW).await.expect("log should open");
        assert!(!log.is_damaged());
        assert_eq!(log.log_end_offset(), Offset(3));
        assert!(log.producers().get(ProducerId(7)).is_some());
    });
}

#[test]
fn truncated_segments_stay_deleted_after_process_crash_and_power_loss() {
    for seed in 0..40 {
        simulated(seed, |disk, device| async move {
            let mut log = create(&disk, tiny_config()).await;
            for _ in 0..3 {
                leader_append(&mut log, plain_batch(2, 0), 0).expect("disk is healthy");
                assert!(log.roll(NOW).expect("disk is healthy"));
            }
            log.flush().await.expect("disk is healthy");
            let unclean = RecoveryMode::Unclean { recovery_point: Offset(2) };
            drop(log.truncate_to(Offset(2)).expect("disk is healthy"));
            drop(log);
            let end = open(&disk, tiny_config(), unclean).await.expect("log should open").log_end_offset();
            assert!(end < Offset(6));
            device.power_loss();
            assert_eq!(open(&disk, tiny_config(), unclean).await.expect("log should open").log_end_offset(), end);
        });
    }
}

/// Returns a flushed log of six batches, and the directory of its closed copy, which has only the first.
async fn log_with_copy(disk: &Disk) -> (Log, String) {
    let mut log = create(disk, tiny_config()).await;
    for at in 0..6 {
        leader_append(&mut log, plain_batch(2, at), 0).expect("disk is healthy");
    }
    log.flush().await.expect("disk is healthy");
    let name = directory::future_name(DIRECTORY, uuid::Uuid::nil());
    let mut copy = Log::create(disk, &name, topic_id(), log.topic_partition().partition, tiny_config(), NOW)
        .await
        .expect("disk is healthy");
    leader_append(&mut copy, plain_batch(2, 0), 0).expect("disk is healthy");
    close(copy).await;
    (log, name)
}

#[test]
fn power_loss_at_each_rename_of_replacement_leaves_one_of_both_logs() {
    let run = |seed| {
        simulated(seed, |disk, device| async move {
            let (mut log, copy) = log_with_copy(&disk).await;
            let retired = directory::deleted_name(DIRECTORY, uuid::Uuid::nil());
            log.replace_with(&copy, &retired, NOW).expect("disk is healthy");
            assert_eq!(base_offsets(&log), [0]);
            device.power_loss();
            let step = [&*copy, "orders+3", &*retired].map(|name| disk.exists(name));
            directory::finish_replacements(&disk).await.expect("disk is healthy");
            device.power_loss();
            let recovery = RecoveryMode::Unclean { recovery_point: Offset(12) };
            let log = open(&disk, tiny_config(), recovery).await.expect("log should open");
            assert_eq!(base_offsets(&log).len(), if disk.exists(&retired) { 1 } else { 6 });
            assert!(!log.is_damaged() && !disk.exists("orders+3"));
            step
        })
    };
    assert_eq!((0..40).map(run).collect::<collections::SortedSet<_>>().len(), 4, "each step occurs");
}

#[test]
fn replaced_log_keeps_segments_below_start_that_is_not_checkpointed() {
    simulated(1, |disk, _| async move {
        let mut log = create(&disk, tiny_config()).await;
        let name = directory::future_name(DIRECTORY, uuid::Uuid::nil());
        let partition = log.topic_partition().partition;
        let mut copy = Log::create(&disk, &name, topic_id(), partition, tiny_config(), NOW).await.expect("created");
        for each in [&mut log, &mut copy] {
            leader_append(each, plain_batch(2, 0), 0).expect("disk is healthy");
            assert!(each.roll(NOW).expect("disk is healthy"));
            leader_append(each, plain_batch(2, 0), 0).expect("disk is healthy");
        }
        close(copy).await;
        log.set_log_start_offset(Offset(2)).expect("disk is healthy");
        log.replace_with(&name, "retired", NOW).expect("disk is healthy");
        drop(log);

        let unclean = RecoveryMode::Unclean { recovery_point: Offset(4) };
        assert!(!open(&disk, tiny_config(), unclean).await.expect("log should open").is_damaged());
    });
}

#[test]
fn torn_write_below_recovery_point_of_replaced_log_is_no_damage() {
    for seed in 0..40 {
        simulated(seed, |disk, device| async move {
            let (mut log, copy) = log_with_copy(&disk).await;
            log.replace_with(&copy, "retired", NOW).expect("disk is healthy");
            disk.sync_directory("").await.expect("disk is healthy");
            leader_append(&mut log, plain_batch(25, 0), 0).expect("disk is healthy");
            device.power_loss();
            let recovery = RecoveryMode::Unclean { recovery_point: Offset(12) };
            assert!(!open(&disk, tiny_config(), recovery).await.expect("log should open").is_damaged());
        });
    }
}

#[test]
fn power_loss_after_first_offset_gap_causes_no_damage() {
    for seed in 0..40 {
        simulated(seed, |disk, device| async move {
            let mut log = create(&disk, tiny_config()).await;
            let offsets = [0, 5, 6, 7, 10, 11, 12, 13, 20, 21];
            for offset in offsets {
                let mut batch = plain_batch(1, 0);
                protocol::record_batch::patch(&mut batch, Offset(offset), LeaderEpoch(0));
                log.append_as_follower(&batch).expect("disk is healthy");
            }
            device.power_loss();
            let log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
            assert!(!log.is_damaged() && offsets.starts_with(&base_offsets(&log)), "{:?}", log.damage());
        });
    }
}

#[test]
fn power_loss_after_first_roll_does_not_pass_for_removal_of_first_segment() {
    for seed in 0..300 {
        simulated(seed, |disk, device| async move {
            let mut log = create(&disk, tiny_config()).await;
            while log.segment_count() < 2 {
                leader_append(&mut log, plain_batch(2, 0), 0).expect("disk is healthy");
            }
            device.power_loss();
            let log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
            assert!(!log.is_damaged() && log.removed_below().is_none(), "{:?}", log.damage());
        });
    }
}

/// Returns a log of three batches, which the kernel has written back without a flush.
async fn written_back_log(disk: &Disk) -> Log {
    let mut log = create(disk, tiny_config()).await;
    for at in 0..3 {
        leader_append(&mut log, plain_batch(2, at), 0).expect("disk is healthy");
    }
    let segment = disk.open(&format!("{DIRECTORY}/{:020}.log", 0), runtime::disk::OpenMode::Existing);
    segment.expect("file should exist").sync().await.expect("disk is healthy");
    log
}

#[test]
fn power_loss_does_not_undo_truncation_once_any_task_has_completed() {
    for seed in 0..30 {
        simulated(seed, move |disk, device| async move {
            let mut log = written_back_log(&disk).await;
            let first = log.truncate_to(Offset(4)).expect("disk is healthy");
            drop(log.truncate_to(Offset(2)).expect("disk is healthy"));
            assert!(leader_append(&mut log, plain_batch(1, 0), 1).is_err());
            let task = match seed % 3 {
                0 => first,
                1 => log.flush(),
                _ => log.close().expect("a pending truncation does not prevent a clean shutdown"),
            };
            task.await.expect("disk is healthy");
            device.power_loss();
            assert_eq!(base_offsets(&open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open")), [0]);
        });
    }
}

#[test]
fn recovery_syncs_files_of_roll_after_truncation_below_checkpoint() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, tiny_config()).await;
        for timestamp in 0..2 {
            leader_append(&mut log, plain_batch(2, timestamp), 0).expect("disk is healthy");
        }
        log.flush().await.expect("disk is healthy");
        log.recovery_point_stored(Offset(4), Offset::ZERO);
        log.truncate_to(Offset(2)).expect("disk is healthy").await.expect("disk is healthy");
        assert!(log.roll(NOW).expect("disk is healthy"));
        leader_append(&mut log, plain_batch(2, 2), 1).expect("disk is healthy");
        drop(log);

        let unclean = RecoveryMode::Unclean { recovery_point: Offset(4) };
        let log = open(&disk, tiny_config(), unclean).await.expect("log should open");
        log.flush().await.expect("disk is healthy");

        for name in ["00000000000000000000.timeindex", "00000000000000000002.snapshot"] {
            let path = format!("{DIRECTORY}/{name}");
            let written = device.written(&path).expect("the roll has written the file");
            assert!(!written.is_empty());
            assert_eq!(device.durable(&path), Some(written), "{name}");
        }
    });
}

#[test]
fn recovery_syncs_truncation_that_crashed_process_has_not() {
    for seed in 0..20 {
        simulated(seed, |disk, device| async move {
            let mut log = written_back_log(&disk).await;
            device.set_faults(runtime::simulation::disk::DiskFaults { sync_error: 1000, ..Default::default() });
            assert!(log.truncate_to(Offset(2)).expect("nothing is synced yet").await.is_err());
            device.set_faults(Default::default());
            for _ in 0..2 {
                assert_eq!(base_offsets(&open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open")), [0]);
                device.power_loss();
            }
        });
    }
}

#[test]
fn recovery_syncs_cut_of_torn_tail_that_killed_recovery_has_not() {
    simulated(1, |disk, device| async move {
        drop(written_back_log(&disk).await);
        let path = format!("{DIRECTORY}/{:020}.log", 0);
        let segment = disk.open(&path, runtime::disk::OpenMode::Existing).expect("file should exist");
        segment.append(&[0xff; 100]).expect("disk is healthy");
        segment.sync().await.expect("disk is healthy");

        let has_unsynced_cut = || device.file_image(&path).expect("file should exist").has_unsynced_truncation;
        let cut_begins = async {
            // A simulated fsync takes at least twice as long as this step.
            while !has_unsynced_cut() {
                sleep_until_ns(now_ns() + 50_000).await;
            }
        };
        let is_interrupted = runtime::select! {
            () = cut_begins => true,
            _ = open(&disk, tiny_config(), CHECK_ALL) => false,
        };
        assert!(is_interrupted && has_unsynced_cut());

        let log = open(&disk, tiny_config(), CHECK_ALL).await.expect("log should open");
        assert_eq!(base_offsets(&log), [0, 2, 4]);
        assert!(!has_unsynced_cut());
    });
}

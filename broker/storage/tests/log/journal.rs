//! What the journal keeps through a power loss, and what its replay leaves alone. `crash` has the random histories.

use crate::support::*;
use gregor_storage::journal::{self, JOURNAL, Journal};
use gregor_storage::{Log, LogConfig, directory};
use protocol::ids::Offset;
use runtime::disk::Disk;
use runtime::simulation::disk::{DiskFaults, FileCorruption, SimDisk};
use runtime::time::sleep;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{sync::Arc, time::Duration};

const SEGMENT: &str = "orders-3/00000000000000000000.log";

fn config() -> LogConfig {
    LogConfig { segment_bytes: 1 << 20, ..tiny_config() }
}

/// A log with three synced records, whose next sync goes through the journal.
struct Journaled {
    log: Log,
    model: LogModel,
    journal: Arc<Journal>,
    has_failed: Arc<AtomicBool>,
}

impl Journaled {
    async fn new(disk: &Disk) -> Self {
        let has_failed = Arc::new(AtomicBool::new(false));
        let flag = has_failed.clone();
        let journal = Journal::new(disk.clone(), move || flag.store(true, Ordering::Relaxed));
        let mut new = Self { log: create(disk, config()).await, model: LogModel::default(), journal, has_failed };
        for _ in 0..3 {
            new.write(1).await;
            sleep(Duration::from_secs(1)).await;
        }
        new
    }

    fn append(&mut self) {
        let batch = plain_batch(1, self.model.end().0);
        self.model.append(&batch, 0);
        leader_append(&mut self.log, batch, 0).expect("disk is healthy");
    }

    async fn write(&mut self, batches: usize) {
        for _ in 0..batches {
            self.append();
            self.log.sync_records(Some(&self.journal)).await.expect("disk is healthy");
        }
    }
}

/// Cuts the power, and takes all that the segment has not synced.
fn lose_power(device: &SimDisk) {
    let length = device.durable(SEGMENT).expect("the segment exists").len() as u64;
    device.power_loss();
    device.corrupt(SEGMENT, FileCorruption::LoseTail { length });
}

#[test]
fn replay_restores_records_after_any_number_of_laps() {
    for batches in [1, 5, 20, 100] {
        simulated(batches as u64, move |disk, device| async move {
            let mut written = Journaled::new(&disk).await;
            written.write(batches).await;
            assert!(written.log.recovery_point() < written.log.durable_offset());
            sleep(Duration::from_secs(1)).await;
            lose_power(&device);

            assert_matches_model(&recover(&disk, config(), Offset::ZERO).await.unwrap(), &written.model);
            assert!(is_empty(&disk));
        });
    }
}

fn is_empty(disk: &Disk) -> bool {
    disk.read(JOURNAL).expect("the journal exists").is_empty()
}

#[test]
fn log_stays_closed_until_its_journal_is_back() {
    simulated(1, |disk, device| async move {
        let mut written = Journaled::new(&disk).await;
        written.write(5).await;
        lose_power(&device);
        disk.rename(JOURNAL, "elsewhere").unwrap();
        let error = recover(&disk, config(), Offset::ZERO).await.unwrap_err();
        assert!(error.is_disk_failure() && error.to_string().contains("put it back"), "{error}");

        disk.rename("elsewhere", JOURNAL).unwrap();
        assert_matches_model(&recover(&disk, config(), Offset::ZERO).await.unwrap(), &written.model);
    });
}

#[test]
fn replay_does_not_bring_back_truncated_records() {
    simulated(1, |disk, device| async move {
        let mut written = Journaled::new(&disk).await;
        written.write(5).await;
        written.log.truncate_to(Offset(5)).unwrap().await.unwrap();
        written.model.truncate(Offset(5));
        lose_power(&device);
        assert_matches_model(&recover(&disk, config(), Offset::ZERO).await.unwrap(), &written.model);
    });
}

#[test]
fn replay_leaves_new_log_of_the_same_name_alone() {
    simulated(1, |disk, device| async move {
        let mut written = Journaled::new(&disk).await;
        written.write(5).await;
        disk.rename(DIRECTORY, "elsewhere").unwrap();
        create(&disk, config()).await;
        lose_power(&device);
        assert_matches_model(&recover(&disk, config(), Offset::ZERO).await.unwrap(), &LogModel::default());
    });
}

#[test]
fn replay_finds_log_that_was_moved_to_another_directory() {
    simulated(1, |disk, device| async move {
        let mut written = Journaled::new(&disk).await;
        written.write(5).await;
        lose_power(&device);
        let other = Disk::simulated(device.copy());
        other.remove_file(JOURNAL).unwrap();
        disk.rename(DIRECTORY, "elsewhere").unwrap();
        assert_eq!(directory::list(&other).unwrap().len(), 1);

        let replayed = journal::replay(&[disk, other.clone()]).await;
        assert_eq!(replayed[1].durable_offsets.get(DIRECTORY), Some(&Offset(8)));
        assert_matches_model(&open(&other, config(), CHECK_ALL).await.unwrap(), &written.model);
    });
}

#[test]
fn replay_restores_log_and_its_copy() {
    simulated(1, |disk, device| async move {
        let mut written = Journaled::new(&disk).await;
        written.write(5).await;
        lose_power(&device);
        let other = Disk::simulated(device.copy());
        other.remove_file(JOURNAL).unwrap();

        journal::replay(&[disk.clone(), other.clone()]).await;
        for disk in [disk, other] {
            assert_matches_model(&open(&disk, config(), CHECK_ALL).await.unwrap(), &written.model);
        }
    });
}

#[test]
fn failed_replay_keeps_its_journal_and_spares_other_directories() {
    simulated(1, |disk, device| async move {
        let other_device = SimDisk::new(2);
        let other = Disk::simulated(other_device.clone());
        for (disk, device) in [(&disk, &device), (&other, &other_device)] {
            Journaled::new(disk).await.write(5).await;
            lose_power(device);
        }
        other_device.set_faults(DiskFaults { sync_error: 1_000, ..DiskFaults::default() });

        for _ in 0..2 {
            let replayed = journal::replay(&[disk.clone(), other.clone()]).await;
            assert_eq!([replayed[0].failure.is_some(), replayed[1].failure.is_some()], [false, true]);
            assert_eq!([is_empty(&disk), is_empty(&other)], [true, false]);
        }
    });
}

#[test]
fn journal_drops_records_of_deleted_segment_and_returns_for_log_that_has_a_tag() {
    simulated(1, |disk, device| async move {
        let mut written = Journaled::new(&disk).await;
        written.write(1).await;
        let deleted = written.model.batches[3].1.clone();
        let is_kept = || device.written(JOURNAL).is_some_and(|all| all.windows(deleted.len()).any(|it| it == deleted));
        written.log.roll(NOW).unwrap();
        written.write(2).await;
        written.log.set_log_start_offset(Offset(4)).unwrap();
        written.log.delete_segments_below(Offset(4)).unwrap();
        assert!(is_kept());

        sleep(Duration::from_secs(60)).await;
        written.journal.drop_discarded().await;
        for _ in 0..3 {
            written.write(1).await;
            sleep(Duration::from_secs(1)).await;
        }
        assert!(!is_kept() && written.log.recovery_point() < written.log.durable_offset());
    });
}

#[test]
fn log_knows_of_its_loss_when_an_earlier_round_is_damaged() {
    simulated(1, |disk, device| async move {
        let mut written = Journaled::new(&disk).await;
        written.write(5).await;
        lose_power(&device);
        device.corrupt(JOURNAL, FileCorruption::FlipBit { position: 2 * 4_096 + 60, bit: 0 });

        let log = recover(&disk, config(), Offset::ZERO).await.unwrap();
        assert!(log.is_damaged());
    });
}

#[test]
fn failed_sync_of_the_journal_is_reported_and_promises_nothing() {
    simulated(1, |disk, device| async move {
        let mut written = Journaled::new(&disk).await;
        written.append();
        device.set_faults(DiskFaults { sync_error: 1_000, ..DiskFaults::default() });
        assert!(written.log.sync_records(Some(&written.journal)).await.is_err());
        assert_eq!(written.log.durable_offset(), Offset(3));
        assert!(written.has_failed.load(Ordering::Relaxed));
        assert!(written.journal.close().await.is_err());
        assert!(!is_empty(&disk));
    });
}

#[test]
fn closed_journal_leaves_the_records_in_their_segments() {
    simulated(1, |disk, device| async move {
        let mut written = Journaled::new(&disk).await;
        written.write(5).await;
        written.journal.close().await.unwrap();
        assert!(is_empty(&disk));
        assert_eq!(device.durable(SEGMENT), Some(written.model.bytes()));

        written.write(1).await;
        assert_eq!(written.log.recovery_point(), Offset(9));
    });
}

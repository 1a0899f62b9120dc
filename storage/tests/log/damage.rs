//! Logs in which something is not what was written any more: everything else is kept.

use crate::support::*;
use protocol::{
    ids::{Offset, PartitionIndex},
    record_batch::batches,
};
use runtime::{
    disk::{Disk, Open},
    simulation::{self, disk::Damage, now_ns, sleep_until_ns},
};
use storage::{Log, LogConfig, Recovery};

const BATCHES: i32 = 18;
const CHECK_ALL: Recovery = Recovery::Unclean { recovery_point: Offset(0) };

/// A log of several segments and leader epochs, closed, and what it holds.
async fn written(disk: &Disk) -> Model {
    let (mut log, mut model) = (create(disk, tiny()).await, Model::default());
    for at in 0..BATCHES {
        let batch = anonymous(2, i64::from(at));
        model.append(&batch, at / 5);
        lead(&mut log, batch, at / 5).expect("a healthy disk");
    }
    assert!(log.segment_count() > 2);
    log.close().expect("a healthy disk").await.expect("a healthy disk");
    model
}

/// The first offsets of the batches of a log, offsets missing or not; all are sound.
fn held(log: &Log) -> Vec<i64> {
    let (mut at, mut found) = (log.log_start_offset(), Vec::new());
    while at < log.log_end_offset() {
        let read = log.read(at, log.log_end_offset(), 300, true).expect("it is there");
        read.check().expect("it is sound");
        let bytes = read.slice.read().expect("it can be read");
        found.extend(batches(&bytes).map(|batch| batch.expect("whole").0.base_offset.0));
        at = read.next_offset.max(at.plus(1));
    }
    found
}

/// The first offset that another replica may have.
fn missing_from(log: &Log) -> Option<Offset> {
    log.lacks_records().then(|| log.complete_end_offset())
}

fn offsets(model: &Model) -> Vec<i64> {
    model.batches.iter().map(|(header, _)| header.base_offset.0).collect()
}

fn segments(platter: &simulation::disk::Disk) -> Vec<String> {
    platter.files().into_iter().filter(|path| path.starts_with(DIRECTORY) && path.ends_with(".log")).collect()
}

fn strays(platter: &simulation::disk::Disk) -> usize {
    platter
        .files()
        .iter()
        .filter(|path| path.contains("-stray/") && path.ends_with(".log") || path.ends_with(".stray"))
        .count()
}

/// A follower truncates its log to the first missing record, gets the rest again, and has what it had.
async fn copied_again(mut log: Log, model: &Model) {
    while let Some(step) = log.truncate_to_missing().expect("a healthy disk") {
        step.await.expect("a healthy disk");
    }
    let missing = model.batches.iter().filter(|(header, _)| header.base_offset >= log.log_end_offset());
    let missing: Vec<u8> = missing.flat_map(|(_, bytes)| bytes.clone()).collect();
    if !missing.is_empty() {
        log.append_as_follower(&missing).expect("a healthy disk");
    }
    assert_eq!(held(&log), offsets(model));
}

/// Flips a bit of a segment and opens the log: all batches but the one that holds it are there, in this life and the next.
fn flip(segment: usize, position: u64, recovery: Recovery) {
    simulated(1, move |disk, platter| async move {
        let model = written(&disk).await;
        let path = segments(&platter)[segment].clone();
        let before: u64 =
            segments(&platter)[..segment].iter().map(|path| platter.written(path).expect("a file").len() as u64).sum();
        assert!(platter.damage(&path, Damage::FlipBit { position, bit: 4 }));
        let mut end = 0;
        let damaged = model.batches.iter().position(|(_, bytes)| {
            end += bytes.len() as u64;
            end > before + position
        });
        let damaged = damaged.expect("it is in one of them");
        let mut sound = model.clone();
        sound.batches.remove(damaged);
        let what = format!("byte {position} of {path}, {recovery:?}");
        for life in 0..3 {
            let recovery = if life == 0 { recovery } else { CHECK_ALL };
            let log = open(&disk, tiny(), recovery).await.expect("it opens");
            assert_eq!(held(&log), offsets(&sound), "{what}");
            // What a crash tears is at the log's end.
            let is_torn = damaged + 1 == BATCHES as usize;
            let missing = model.batches[damaged].0.base_offset;
            assert!(is_torn || missing_from(&log) == Some(missing), "{what}: {:?}", missing_from(&log));
        }
        copied_again(open(&disk, tiny(), CHECK_ALL).await.expect("it opens"), &model).await;
    });
}

#[test]
fn a_flipped_bit_costs_the_batch_that_holds_it_and_no_other() {
    for position in 0..450 {
        flip(position as usize % 2, position, CHECK_ALL);
    }
    for position in (0..300).step_by(3) {
        flip(2, position, CHECK_ALL);
    }
}

#[test]
fn a_damaged_last_batch_of_a_segment_costs_nothing_of_the_next_one() {
    // Offset, length, leader epoch, magic, CRC, and what that covers.
    for byte in [0, 7, 8, 11, 12, 15, 16, 17, 21, 23, 30, 60] {
        for bit in [0, 7] {
            simulated(1, move |disk, platter| async move {
                let model = written(&disk).await;
                let path = segments(&platter)[1].clone();
                let size = platter.written(&path).expect("a file").len() as u64;
                let next = segments(&platter)[2][DIRECTORY.len() + 1..][..20].parse().map(Offset).expect("an offset");
                let last = model.batches.iter().find(|(header, _)| header.next_offset() == next).expect("it has one");
                platter.damage(&path, Damage::FlipBit { position: size - last.1.len() as u64 + byte, bit });
                let log = open(&disk, tiny(), CHECK_ALL).await.expect("it opens");
                let others = offsets(&model).into_iter().filter(|offset| *offset != last.0.base_offset.0);
                assert_eq!(held(&log), others.collect::<Vec<_>>(), "bit {bit} of byte {byte}");
            });
        }
    }
}

#[test]
fn recovery_rejects_a_first_batch_whose_leader_epoch_became_negative() {
    simulated(1, |disk, platter| async move {
        let mut model = written(&disk).await;
        assert!(platter.damage(&segments(&platter)[0], Damage::FlipBit { position: 12, bit: 7 }));
        model.batches.remove(0);
        let log = open(&disk, tiny(), CHECK_ALL).await.expect("it opens");
        assert_eq!(held(&log), offsets(&model));
        assert!(log.lacks_records());
    });
}

#[test]
fn a_leader_epoch_that_rotted_before_a_gap_costs_nothing_behind_it() {
    for is_repaired_first in [false, true] {
        simulated(1, move |disk, platter| async move {
            let mut model = written(&disk).await;
            let starts = |path: &str| -> Vec<u64> {
                let bytes = platter.written(path).expect("a file");
                let sizes = batches(&bytes).map(|batch| batch.expect("whole").1.len() as u64);
                sizes.scan(0, |end, size| Some(std::mem::replace(end, *end + size))).collect()
            };
            let (first, second) = (segments(&platter)[0].clone(), segments(&platter)[1].clone());
            let (of_first, of_second) = (starts(&first), starts(&second));
            for begin in &of_second {
                assert!(platter.damage(&second, Damage::FlipBit { position: begin + 30, bit: 0 }));
            }
            if is_repaired_first {
                drop(open(&disk, tiny(), CHECK_ALL).await.expect("it opens"));
            }
            // Its leader epoch becomes 16384.
            let position = of_first.last().expect("it has batches") + 14;
            assert!(platter.damage(&first, Damage::FlipBit { position, bit: 6 }));
            model.batches.drain(of_first.len() - 1..of_first.len() + of_second.len());
            for _ in 0..2 {
                let log = open(&disk, tiny(), CHECK_ALL).await.expect("it opens");
                assert_eq!(held(&log), offsets(&model), "{is_repaired_first}");
            }
        });
    }
}

#[test]
fn a_leader_epoch_whose_first_records_are_lost_begins_with_them() {
    simulated(1, |disk, platter| async move {
        let model = written(&disk).await;
        let (lost, _) = &model.batches[5];
        assert!(model.batches[4].0.leader_epoch < lost.leader_epoch);
        let path = segments(&platter)[0].clone();
        let position: usize = model.batches[..5].iter().map(|(_, bytes)| bytes.len()).sum();
        assert!(platter.damage(&path, Damage::FlipBit { position: position as u64 + 30, bit: 0 }));
        // Nothing has told the device of this epoch yet.
        disk.remove_file(&format!("{DIRECTORY}/leader-epoch-checkpoint")).expect("a healthy disk");
        let log = open(&disk, tiny(), CHECK_ALL).await.expect("it opens");
        let begins = |log: &Log| log.epochs().iter().find(|entry| entry.leader_epoch == lost.leader_epoch).copied();
        assert_eq!(begins(&log).expect("it has more of it").start_offset, lost.base_offset);
        // A replica that copies it knows no better.
        let sent: Vec<u8> =
            [&model.batches[..5], &model.batches[6..]].concat().into_iter().flat_map(|(_, bytes)| bytes).collect();
        let mut other =
            Log::create(&disk, "other-0", topic_id(), PartitionIndex(0), tiny(), NOW).await.expect("it is new");
        other.append_as_follower(&sent).expect("a healthy disk");
        assert_eq!(begins(&other).expect("it has it").start_offset, lost.base_offset);
    });
}

#[test]
fn a_batch_whose_offset_became_that_of_the_one_before_it_does_not_replace_it() {
    for damaged in 1..12 {
        simulated(1, move |disk, platter| async move {
            let config = LogConfig { segment_bytes: 1 << 20, ..tiny() };
            let mut log = create(&disk, config.clone()).await;
            for at in 0..12 {
                lead(&mut log, anonymous(1, at), 0).expect("a healthy disk");
            }
            log.close().expect("a healthy disk").await.expect("a healthy disk");
            let size = log.size() / 12;
            platter.damage(&segments(&platter)[0], Damage::FlipBit { position: damaged * size + 7, bit: 0 });
            let log = open(&disk, config, CHECK_ALL).await.expect("it opens");
            assert_eq!(held(&log), (0..12).filter(|at| *at != damaged as i64).collect::<Vec<_>>());
        });
    }
}

#[test]
fn damage_that_was_met_is_looked_for_by_the_next_start_and_set_aside() {
    simulated(1, |disk, platter| async move {
        let model = written(&disk).await;
        platter.damage(&segments(&platter)[1], Damage::FlipBit { position: 80, bit: 1 });
        let mut log = open(&disk, tiny(), Recovery::Clean).await.expect("it opens");
        assert_eq!(missing_from(&log), None, "a clean stop is believed");
        log.mark_damaged().expect("a healthy disk");
        log.close().expect("a healthy disk").await.expect("a healthy disk");
        let log = open(&disk, tiny(), Recovery::Clean).await.expect("it opens");
        assert_eq!((held(&log).len(), strays(&platter)), (BATCHES as usize - 1, 1));
        copied_again(log, &model).await;
    });
}

#[test]
fn a_segment_that_is_missing_emptied_or_short_costs_its_own_records() {
    for damage in [Damage::Remove, Damage::LoseTail { length: 0 }, Damage::LoseTail { length: 150 }] {
        for recovery in [Recovery::Clean, CHECK_ALL, Recovery::Unclean { recovery_point: Offset(BATCHES.into()) }] {
            simulated(1, move |disk, platter| async move {
                let model = written(&disk).await;
                let (path, next) = (segments(&platter)[1].clone(), segments(&platter)[2].clone());
                let base = |path: &str| Offset(path[DIRECTORY.len() + 1..][..20].parse().expect("an offset"));
                assert!(platter.damage(&path, damage));
                // Indexes that do not fit are no hindrance.
                platter.damage(&path.replace(".log", ".index"), Damage::LoseTail { length: 0 });
                let log = open(&disk, tiny(), recovery).await.expect("it opens");
                let held = held(&log);
                let from = missing_from(&log).expect("records are missing");
                assert!(base(&path) <= from && from < base(&next), "{damage:?} {recovery:?}: {from}");
                let others = offsets(&model).into_iter().filter(|offset| !(from.0..base(&next).0).contains(offset));
                assert_eq!(held, others.collect::<Vec<_>>(), "{damage:?} {recovery:?}");
                assert_eq!(log.log_end_offset(), model.end());
                copied_again(log, &model).await;
            });
        }
    }
}

#[test]
fn a_segment_that_does_not_belong_there_is_set_aside() {
    for recovery in [Recovery::Clean, CHECK_ALL] {
        simulated(1, move |disk, platter| async move {
            let model = written(&disk).await;
            let bytes = disk.read(&segments(&platter)[1]).expect("a healthy disk");
            let stray = disk.open(&format!("{DIRECTORY}/{:020}.log", 3), Open::CreateNew).expect("a healthy disk");
            stray.append(&bytes).expect("a healthy disk");
            let log = open(&disk, tiny(), recovery).await.expect("it opens");
            assert_eq!((held(&log), strays(&platter)), (offsets(&model), 1));
        });
    }
}

#[test]
fn overlapping_gaps_count_once_and_are_accepted_separately() {
    simulated(1, |disk, platter| async move {
        written(&disk).await;
        platter.damage(&segments(&platter)[0], Damage::FlipBit { position: 80, bit: 1 });
        drop(open(&disk, tiny(), CHECK_ALL).await.expect("it opens"));
        disk.open(&format!("{DIRECTORY}/{:020}-{:020}.missing", 0, 1), Open::CreateNew).expect("a healthy disk");
        let mut log = open(&disk, tiny(), CHECK_ALL).await.expect("it opens");
        assert_eq!((log.gaps().len(), log.missing_offsets()), (2, 2));
        for (before, still_missing) in [(1, Some(Offset(0))), (2, None)] {
            let accepted = log.accept_missing(Offset(before)).expect("a healthy disk");
            accepted.expect("records are missing").await.expect("a healthy disk");
            assert_eq!(missing_from(&log), still_missing);
        }
    });
}

#[test]
fn a_leader_that_accepts_what_is_missing_goes_on() {
    simulated(1, |disk, platter| async move {
        let model = written(&disk).await;
        platter.damage(&segments(&platter)[0], Damage::FlipBit { position: 80, bit: 1 });
        let mut log = open(&disk, tiny(), CHECK_ALL).await.expect("it opens");
        assert_eq!((missing_from(&log), log.complete_end_offset()), (Some(Offset(0)), Offset(0)));
        log.accept_missing(Offset(i64::MAX))
            .expect("a healthy disk")
            .expect("records are missing")
            .await
            .expect("a healthy disk");
        lead(&mut log, anonymous(2, 0), 9).expect("a healthy disk");
        let read = log.read(Offset(0), log.log_end_offset(), 1, true).expect("in range");
        assert_eq!(read.base_offset, Offset(2), "a reader goes on after the gap");
        log.flush().await.expect("a healthy disk");
        let recovery = Recovery::Unclean { recovery_point: log.recovery_point() };
        drop(log);
        platter.power_loss();
        let log = open(&disk, tiny(), recovery).await.expect("it opens");
        assert_eq!((missing_from(&log), held(&log).len()), (None, model.batches.len()));
    });
}

#[test]
fn a_repair_that_a_power_loss_interrupts_loses_nothing_sound() {
    for seed in 0..150 {
        simulated(seed, move |disk, platter| async move {
            let model = written(&disk).await;
            let segment = segments(&platter)[seed as usize % 3].clone();
            platter.damage(&segment, Damage::FlipBit { position: 80, bit: 1 });
            for life in 0..4 {
                let until = now_ns() + simulation::draw("within", seed, life) % 12_000_000;
                runtime::select! {
                    log = open(&disk, tiny(), CHECK_ALL) => drop(log.expect("it opens")),
                    () = sleep_until_ns(until) => {}
                }
                platter.power_loss();
            }
            let log = open(&disk, tiny(), CHECK_ALL).await.expect("it opens");
            assert_eq!(held(&log).len(), BATCHES as usize - 1);
            assert!(missing_from(&log).is_some());
            copied_again(log, &model).await;
        });
    }
}

#[test]
fn a_log_whose_first_segment_is_gone_lacks_its_first_records() {
    for recovery in [Recovery::Clean, CHECK_ALL] {
        simulated(1, move |disk, platter| async move {
            let model = written(&disk).await;
            platter.damage(&segments(&platter)[0], Damage::Remove);
            for _ in 0..2 {
                let log = open(&disk, tiny(), recovery).await.expect("it opens");
                assert_eq!((log.log_start_offset(), missing_from(&log)), (Offset(0), Some(Offset(0))));
                let read = log.read(Offset(0), log.log_end_offset(), 1, true).expect("in range");
                assert!(read.base_offset > Offset(2), "a reader goes on with what there is");
                log.flush().await.expect("a healthy disk");
            }
            copied_again(open(&disk, tiny(), CHECK_ALL).await.expect("it opens"), &model).await;
        });
    }
}

#[test]
fn a_segment_that_is_lost_after_a_repair_is_missed_as_well() {
    simulated(1, |disk, platter| async move {
        let model = written(&disk).await;
        platter.damage(&segments(&platter)[0], Damage::FlipBit { position: 150, bit: 1 });
        let mut log = open(&disk, tiny(), CHECK_ALL).await.expect("it opens");
        log.accept_missing(Offset(i64::MAX))
            .expect("a healthy disk")
            .expect("records are missing")
            .await
            .expect("a healthy disk");
        log.close().expect("a healthy disk").await.expect("a healthy disk");
        let lost = segments(&platter)[2].clone();
        platter.damage(&lost, Damage::Remove);
        for recovery in [Recovery::Clean, Recovery::Unclean { recovery_point: model.end() }] {
            let log = open(&disk, tiny(), recovery).await.expect("it opens");
            assert!(missing_from(&log) > Some(Offset(2)), "{recovery:?}: {:?}", missing_from(&log));
        }
    });
}

#[test]
fn damage_below_the_log_start_does_not_count() {
    simulated(1, |disk, platter| async move {
        written(&disk).await;
        platter.damage(&segments(&platter)[0], Damage::FlipBit { position: 80, bit: 1 });
        let mut log = open(&disk, tiny(), CHECK_ALL).await.expect("it opens");
        assert_eq!(missing_from(&log), Some(Offset(0)));
        log.set_log_start_offset(Offset(4)).expect("a healthy disk");
        assert_eq!((missing_from(&log), log.complete_end_offset()), (None, log.log_end_offset()));
    });
}

#[test]
fn several_damaged_batches_cost_no_other() {
    // By their payloads, by their magics, and both.
    for (first, second) in [(80, 80), (16, 80), (80, 16)] {
        simulated(1, move |disk, platter| async move {
            let model = written(&disk).await;
            let size = model.batches[0].1.len() as u64;
            for segment in [0, 2] {
                let path = &segments(&platter)[segment];
                platter.damage(path, Damage::FlipBit { position: first, bit: 1 });
                platter.damage(path, Damage::FlipBit { position: 2 * size + second, bit: 1 });
            }
            let log = open(&disk, tiny(), CHECK_ALL).await.expect("it opens");
            let held = held(&log);
            let lost: Vec<i64> = offsets(&model).into_iter().filter(|offset| !held.contains(offset)).collect();
            assert_eq!(lost, [0, 4, 28, 32], "{first} {second}");
            assert_eq!(missing_from(&log), Some(Offset(0)));
        });
    }
}

#[test]
fn batches_between_unreadable_ones_are_kept() {
    simulated(1, |disk, platter| async move {
        let config = LogConfig { segment_bytes: 1 << 20, ..tiny() };
        let (mut log, mut model) = (create(&disk, config.clone()).await, Model::default());
        for at in 0..60 {
            let batch = anonymous(2, at);
            model.append(&batch, 0);
            lead(&mut log, batch, 0).expect("a healthy disk");
        }
        log.close().expect("a healthy disk").await.expect("a healthy disk");
        let unreadable = [5, 20, 21, 40];
        let size = model.batches[0].1.len() as u64;
        for batch in unreadable {
            platter.damage(&segments(&platter)[0], Damage::FlipBit { position: batch * size + 16, bit: 1 });
        }
        platter.damage(&segments(&platter)[0], Damage::FlipBit { position: 30 * size + 80, bit: 1 });
        let log = open(&disk, config, CHECK_ALL).await.expect("it opens");
        let sound = (0..60).filter(|batch| !unreadable.contains(batch) && *batch != 30).map(|batch| 2 * batch as i64);
        assert_eq!(held(&log), sound.collect::<Vec<_>>());
    });
}

/// A message of magic 1, as Kafka wrote it before 0.11.
const OLD_MESSAGE: &[u8] = b"\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x1b\xb9\xa7\xb7\xc5\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\xff\xff\xff\xff\x00\x00\x00\x05hello";

#[test]
fn a_log_that_begins_with_messages_of_an_old_format_is_left_alone() {
    simulated(1, |disk, platter| async move {
        written(&disk).await;
        let path = segments(&platter)[0].clone();
        let bytes = [OLD_MESSAGE, &disk.read(&path).expect("a healthy disk")].concat();
        let file = disk.open(&path, Open::Existing).expect("a healthy disk");
        file.truncate(0).expect("a healthy disk");
        file.append(&bytes).expect("a healthy disk");
        let refused = open(&disk, tiny(), CHECK_ALL).await.expect_err("it cannot be served");
        assert!(refused.to_string().contains("before Kafka 0.11"), "{refused}");
        assert_eq!(disk.read(&path).expect("a healthy disk"), bytes);
    });
}

#[test]
fn whatever_bit_is_flipped_a_log_that_was_closed_opens() {
    for position in 0..99 {
        simulated(1, move |disk, platter| async move {
            written(&disk).await;
            let path = segments(&platter)[1].clone();
            // The last batch of a closed segment, which the index leads to.
            let last = platter.written(&path).expect("a file").len() as u64 - 99;
            platter.damage(&path, Damage::FlipBit { position: last + position, bit: (position % 8) as u8 });
            let log = open(&disk, tiny(), Recovery::Clean).await.expect("it opens");
            assert_eq!(log.log_end_offset(), Offset(2 * i64::from(BATCHES)));
        });
    }
}

#[test]
fn a_truncation_that_comes_undone_does_not_win_over_the_next_segment() {
    simulated(1, |disk, platter| async move {
        let model = written(&disk).await;
        let (first, second) = (segments(&platter)[0].clone(), segments(&platter)[1].clone());
        // The first segment has records of the second again, as they were in an earlier leader epoch.
        let mut tail = model.batches[7].1.clone();
        protocol::record_batch::patch(&mut tail, model.batches[7].0.base_offset, protocol::ids::LeaderEpoch(0));
        assert_eq!(second[DIRECTORY.len() + 1..][..20].parse::<i64>(), Ok(model.batches[7].0.base_offset.0));
        disk.open(&first, Open::Existing).expect("a file").append(&tail).expect("a healthy disk");
        let log = open(&disk, tiny(), CHECK_ALL).await.expect("it opens");
        assert_eq!((held(&log), missing_from(&log)), (offsets(&model), None));
        assert_eq!(log.epoch_for(model.batches[7].0.base_offset), Some(model.batches[7].0.leader_epoch));
    });
}

#[test]
fn a_write_to_a_wrong_place_costs_what_was_there() {
    for from in (0..900).step_by(37) {
        simulated(1, move |disk, platter| async move {
            let config = storage::LogConfig { segment_bytes: 1 << 20, ..tiny() };
            let (mut log, mut model) = (create(&disk, config.clone()).await, Model::default());
            for at in 0..40 {
                model.append(&anonymous(2, at), 0);
                lead(&mut log, anonymous(2, at), 0).expect("a healthy disk");
            }
            log.flush().await.expect("a healthy disk");
            drop(log);
            // A sector with the batches from offset 30 on, over some that come before.
            platter.damage(&segments(&platter)[0], Damage::Misdirect { from: 1485 + from, to: 600 });
            let log = open(&disk, config, CHECK_ALL).await.expect("it opens");
            let held = held(&log);
            let lost: Vec<i64> = offsets(&model).into_iter().filter(|offset| !held.contains(offset)).collect();
            assert!(lost.len() <= 7 && lost.iter().all(|offset| (12..=24).contains(offset)), "{from}: {lost:?}");
            copied_again(log, &model).await;
        });
    }
}

#[test]
fn a_gap_that_a_leader_accepted_is_not_missed_again() {
    // In the middle of a segment, and at its end.
    for position in [80, 6 * 99 + 80] {
        simulated(1, move |disk, platter| async move {
            written(&disk).await;
            platter.damage(&segments(&platter)[0], Damage::FlipBit { position, bit: 1 });
            let mut log = open(&disk, tiny(), CHECK_ALL).await.expect("it opens");
            assert!(log.lacks_records());
            log.accept_missing(Offset(i64::MAX))
                .expect("a healthy disk")
                .expect("records are missing")
                .await
                .expect("a healthy disk");
            log.close().expect("a healthy disk").await.expect("a healthy disk");
            for recovery in [Recovery::Clean, CHECK_ALL, Recovery::Unclean { recovery_point: log.log_end_offset() }] {
                let log = open(&disk, tiny(), recovery).await.expect("it opens");
                assert!(!log.lacks_records() && !log.gaps().is_empty(), "{position} {recovery:?}");
                assert_eq!(held(&log).len(), BATCHES as usize - 1);
            }
        });
    }
}

#[test]
fn a_compacted_log_of_which_nothing_says_so_is_whole() {
    for recovery in [Recovery::Clean, CHECK_ALL] {
        simulated(1, move |disk, _| async move {
            let mut log = create(&disk, tiny()).await;
            for at in [0, 5, 9, 30, 31, 50] {
                let mut batch = anonymous(1, at);
                protocol::record_batch::patch(&mut batch, Offset(at), protocol::ids::LeaderEpoch(0));
                log.append_as_follower(&batch).expect("a healthy disk");
            }
            log.close().expect("a healthy disk").await.expect("a healthy disk");
            // As Kafka leaves it.
            disk.remove_file(&format!("{DIRECTORY}/compacted")).expect("it is there");
            let log = open(&disk, tiny(), recovery).await.expect("it opens");
            assert_eq!((held(&log), log.lacks_records()), (vec![0, 5, 9, 30, 31, 50], false));
        });
    }
}

#[test]
fn stray_logs_are_counted_and_removed_only_after_their_retention() {
    use storage::directory::{remove_old_strays, set_aside};
    simulated(1, |disk, _| async move {
        written(&disk).await;
        let old = set_aside(&disk, DIRECTORY).await.expect("a healthy disk");
        sleep_until_ns(now_ns() + 1_000_000_000).await;
        let limit = protocol::ids::WallMillis(runtime::time::wall_now());
        written(&disk).await;
        let young = set_aside(&disk, DIRECTORY).await.expect("a healthy disk");
        written(&disk).await;
        assert_eq!(remove_old_strays(&disk, limit).expect("a healthy disk"), 1);
        assert_eq!([&*old, &*young, DIRECTORY].map(|name| disk.exists(name)), [false, true, true]);
    });
}

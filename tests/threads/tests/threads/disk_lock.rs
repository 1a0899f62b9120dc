//! `DiskLock` and its `LockHolds`.

use crate::schedules::{TimePasses, explore, millis};
use shuttle::future::block_on;
use std::{thread, time};
use subjects::{
    disk::{Disk, DiskLock, Patience, Stalled},
    sync::LockRank,
};

const PATIENCES: [Patience; 3] = [Patience::UntilBusy, Patience::UntilStalled, Patience::UntilLost];

fn new_lock<T: Default>() -> DiskLock<T> {
    DiskLock::new(LockRank::Partition, Disk::default(), T::default())
}

fn append(log: &DiskLock<Vec<u32>>, record: u32) -> Result<(), Stalled> {
    block_on(log.write(|records| records.push(record)))
}

fn assert_lost(log: &DiskLock<Vec<u32>>) {
    for patience in PATIENCES {
        assert_eq!(log.lock(patience).err(), Some(Stalled::Permanent), "{patience:?}");
    }
    assert_eq!(append(log, 0), Err(Stalled::Permanent));
}

#[test]
fn lost_lock_admits_neither_waiting_nor_later_callers_when_holder_returns() {
    explore(TimePasses::AtAnyStep, || {
        let log = &new_lock();
        let held = log.lock(Patience::UntilLost).unwrap();
        log.disk().time_out();
        thread::scope(|scope| {
            let waiters = PATIENCES.map(|patience| scope.spawn(move || log.lock(patience).err()));
            thread::sleep(millis(10));
            let was_lost_while_held = log.is_lost();
            drop(held);

            for waiter in waiters {
                let error = waiter.join().unwrap();
                if was_lost_while_held || error.is_some() {
                    assert_eq!(error, Some(Stalled::Permanent));
                    assert_lost(log);
                }
            }
        });
    });
}

#[test]
fn until_lost_fails_only_for_good_when_holder_moves_value_off_failed_disk() {
    explore(TimePasses::AtAnyStep, || {
        let log = new_lock();
        thread::scope(|scope| {
            let _held = log.lock(Patience::UntilLost).unwrap();
            scope.spawn(|| {
                if let Err(error) = log.lock(Patience::UntilLost) {
                    assert_eq!(error, Stalled::Permanent);
                    assert_lost(&log);
                }
            });

            log.disk().time_out();
            thread::sleep(millis(10));
            log.set_disk(Disk::default());
            thread::sleep(millis(10));
        });
    });
}

#[test]
fn caller_waits_only_for_its_own_patience_beside_more_patient_ones() {
    explore(TimePasses::WhenAllWait, || {
        let lock = &new_lock::<()>();
        let start = time::now();
        let _held = lock.lock(Patience::UntilLost).unwrap();
        thread::scope(|scope| {
            let wait = |patience| scope.spawn(move || (lock.lock(patience).err(), start.elapsed()));
            let until_busy = wait(Patience::UntilBusy);
            thread::sleep(millis(980));
            let until_lost = wait(Patience::UntilLost);
            let until_stalled = wait(Patience::UntilStalled);
            thread::sleep(millis(35));
            lock.disk().time_out();

            assert_eq!(until_busy.join().unwrap(), (Some(Stalled::Temporary), millis(10)));
            assert_eq!(until_stalled.join().unwrap(), (Some(Stalled::Temporary), millis(1_000)));
            assert_eq!(until_lost.join().unwrap(), (Some(Stalled::Permanent), millis(1_020)));
        });
    });
}

#[test]
fn write_runs_its_work_once_if_it_succeeds_and_otherwise_not_at_all() {
    explore(TimePasses::AtAnyStep, || {
        let lock = new_lock::<()>();
        thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| {
                    let mut runs = 0;
                    let result = block_on(lock.write(|()| {
                        runs += 1;
                        thread::sleep(millis(10));
                    }));
                    assert_eq!(runs, u32::from(result.is_ok()), "{result:?}");
                });
            }
            thread::sleep(millis(20));
            lock.disk().time_out();
        });
    });
}

#[test]
fn queued_writers_run_in_order_as_soon_as_slow_hold_ends() {
    explore(TimePasses::WhenAllWait, || {
        let log = &new_lock();
        let start = time::now();
        thread::scope(|scope| {
            let _held = log.lock(Patience::UntilLost).unwrap();
            for record in 1..=3 {
                thread::sleep(millis(10));
                scope.spawn(move || append(log, record).unwrap());
            }
            // The hold ends just as the first writer has waited for 50 ms, and looks at the lock again.
            thread::sleep(millis(30));
        });
        assert_eq!(*log.lock(Patience::UntilLost).unwrap(), [1, 2, 3]);
        assert_eq!(start.elapsed(), millis(60));
    });
}

#[test]
fn writers_wait_in_order_for_end_of_stall() {
    explore(TimePasses::WhenAllWait, || {
        let log = new_lock();
        thread::scope(|scope| {
            let _held = log.lock(Patience::UntilLost).unwrap();
            thread::sleep(millis(990));
            scope.spawn(|| append(&log, 1).unwrap());
            thread::sleep(millis(20));
            scope.spawn(|| append(&log, 2).unwrap());
            thread::sleep(millis(250));
        });
        assert_eq!(*log.lock(Patience::UntilLost).unwrap(), [1, 2]);
    });
}

#[derive(Default)]
struct Versions {
    current: u32,
    published: u32,
}

impl Versions {
    fn change(&mut self) {
        assert_eq!(self.published, self.current, "the hook has missed a change");
        self.current += 1;
        thread::sleep(millis(10));
    }

    fn publish(&mut self) {
        self.published = self.current;
    }
}

#[test]
fn release_hook_sees_each_change_before_next_holder() {
    explore(TimePasses::AtAnyStep, || {
        let versions = new_lock().with_release_hook(Versions::publish);
        thread::scope(|scope| {
            scope.spawn(|| versions.lock(Patience::UntilLost).unwrap().change());
            scope.spawn(|| versions.lock_to_write(Patience::UntilLost).unwrap().change());
            block_on(versions.write(Versions::change)).unwrap();
        });
        assert_eq!(versions.lock(Patience::UntilLost).unwrap().published, 3);
    });
}

//! `Lock::lock_unless`.

use crate::schedules::{TimePasses, explore, millis};
use std::{thread, time};
use subjects::sync::{Lock, LockRank};

#[test]
fn lock_admits_every_patient_thread_one_at_a_time() {
    explore(TimePasses::AtAnyStep, || {
        let counter = Lock::new(LockRank::Partition, 0);
        thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| {
                    let mut count = counter.lock_unless(|| false).expect("the thread never gives up");
                    let before = *count;
                    thread::sleep(millis(10));
                    *count = before + 1;
                });
            }
        });
        assert_eq!(*counter.lock(), 3);
    });
}

/// A lost wake-up is no deadlock here, because a waiter also wakes every 10 ms. It shows as time that has passed.
#[test]
fn release_wakes_waiter_that_is_going_to_sleep() {
    explore(TimePasses::WhenAllWait, || {
        let lock = Lock::new(LockRank::Partition, ());
        let start = time::now();
        thread::scope(|scope| {
            let _held = lock.lock();
            for _ in 0..2 {
                scope.spawn(|| drop(lock.lock_unless(|| false)));
            }
            thread::sleep(millis(10));
        });
        assert_eq!(start.elapsed(), millis(10));
    });
}

#[test]
fn waiter_that_gives_up_does_not_swallow_wake_up_of_another() {
    explore(TimePasses::WhenAllWait, || {
        let lock = Lock::new(LockRank::Partition, ());
        let start = time::now();
        thread::scope(|scope| {
            let _held = lock.lock();
            scope.spawn(|| drop(lock.lock_unless(|| true)));
            thread::sleep(millis(5));
            scope.spawn(|| drop(lock.lock_unless(|| false)));
            thread::sleep(millis(5));
        });
        assert_eq!(start.elapsed(), millis(10));
    });
}

#[test]
fn waiter_gives_up_in_time_while_another_thread_keeps_taking_lock() {
    explore(TimePasses::WhenAllWait, || {
        let lock = Lock::new(LockRank::Partition, ());
        thread::scope(|scope| {
            scope.spawn(|| {
                for _ in 0..3 {
                    let _held = lock.lock();
                    thread::sleep(millis(6));
                }
            });

            let start = time::now();
            match lock.lock_unless(|| true) {
                Some(_) => assert!(start.elapsed() <= millis(10)),
                None => assert_eq!(start.elapsed(), millis(10)),
            }
        });
    });
}

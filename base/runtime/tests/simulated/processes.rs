//! Tests of the node lifecycle (start, crash, pause, stall and exit), run failures and synchronization primitives.

use crate::{error_kind, ms, node, run};
use gregor_runtime::{
    disk::{Disk, OpenMode},
    net::Listener,
    simulation::{self, CrashKind, SimFailure, SimOptions},
    sync::{Lock, LockRank, Notify, mpsc, oneshot, shutdown, watch},
    task, time,
};
use std::{
    future::pending,
    io::ErrorKind,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering},
    },
};

/// Increments a counter and writes to a disk on drop.
struct OnDrop(Arc<AtomicU32>, Disk);

impl Drop for OnDrop {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::Relaxed);
        let file = self.1.open("last-words", OpenMode::Create);
        if let Ok(file) = file {
            let _ = file.append(b"dropped");
        }
    }
}

fn drop_probe(dropped: &Arc<AtomicU32>, disk: &simulation::disk::SimDisk) -> OnDrop {
    OnDrop(dropped.clone(), Disk::simulated(disk.clone()))
}

#[test]
fn crash_runs_no_destructors() {
    let dropped = Arc::new(AtomicU32::new(0));
    let counter = dropped.clone();
    run(1, move || async move {
        let server = node("server", 1);
        let disk = simulation::disk::SimDisk::new(1);
        for kind in [CrashKind::Process, CrashKind::Power] {
            let probe = drop_probe(&counter, &disk);
            simulation::start(server, async move {
                let _probe = probe;
                pending().await
            });
            time::sleep(ms(5)).await;
            simulation::crash(server, kind);
            time::sleep(ms(5)).await;
            assert_eq!(counter.load(Ordering::Relaxed), 0);
        }
        assert_eq!(simulation::incarnation_of(server), 2);
        assert!(!Disk::simulated(disk).exists("last-words"));
    });
    assert_eq!(dropped.load(Ordering::Relaxed), 2, "destructors run only after the run has ended");
}

#[test]
fn process_exits_with_destructors_when_program_returns() {
    run(1, || async {
        let server = node("server", 1);
        let disk = simulation::disk::SimDisk::new(1);
        let dropped = Arc::new(AtomicU32::new(0));
        let probe = drop_probe(&dropped, &disk);
        simulation::start(server, async move {
            let _listener = Listener::bind("0.0.0.0:80").await.unwrap();
            task::spawn("probe", async move {
                let _probe = probe;
                pending::<()>().await
            });
            time::sleep(ms(10)).await;
        });
        time::sleep(ms(5)).await;
        assert!(simulation::is_running(server));
        time::sleep(ms(20)).await;
        assert!(!simulation::is_running(server));
        assert_eq!(dropped.load(Ordering::Relaxed), 1);
        assert_eq!(Disk::simulated(disk).read("last-words").unwrap(), b"dropped");
        assert_eq!(error_kind(gregor_runtime::net::Stream::connect("server:80").await), ErrorKind::ConnectionRefused);
        simulation::start(server, async {
            Listener::bind("0.0.0.0:80").await.expect("the port is free again");
        });
        time::sleep(ms(5)).await;
    });
}

#[test]
fn node_has_no_further_effects_after_crashing_mid_poll() {
    run(1, || async {
        let server = node("server", 1);
        let disk = simulation::disk::SimDisk::new(1);
        let own = Disk::simulated(disk.clone());
        simulation::start(server, async move {
            let file = own.open("log", OpenMode::Create).unwrap();
            file.append(b"before").unwrap();
            simulation::crash(server, CrashKind::Process);
            assert!(file.append(b"after").is_err());
            task::spawn("after-crash", async { panic!("a crashed node ran a new task") });
            time::sleep(ms(1)).await;
            panic!("a crashed node kept running");
        });
        time::sleep(ms(50)).await;
        assert_eq!(Disk::simulated(disk).read("log").unwrap(), b"before");
    });
}

#[test]
fn paused_node_polls_no_tasks_and_fires_timers_on_resume() {
    run(1, || async {
        let server = node("server", 1);
        let ticks = Arc::new(AtomicU32::new(0));
        let counter = ticks.clone();
        simulation::start(server, async move {
            loop {
                time::sleep(ms(10)).await;
                counter.fetch_add(1, Ordering::Relaxed);
            }
        });
        time::sleep(ms(105)).await;
        assert_eq!(ticks.load(Ordering::Relaxed), 10);
        simulation::pause(server);
        time::sleep(ms(1_000)).await;
        assert_eq!(ticks.load(Ordering::Relaxed), 10);
        simulation::resume(server);
        time::sleep(ms(5)).await;
        assert_eq!(ticks.load(Ordering::Relaxed), 11);
    });
}

#[test]
fn paused_node_can_crash_and_restart() {
    run(1, || async {
        let server = node("server", 1);
        simulation::start(server, pending());
        simulation::pause(server);
        time::sleep(ms(5)).await;
        simulation::crash(server, CrashKind::Process);
        simulation::resume(server);
        let (done, finished) = oneshot::channel();
        simulation::start(server, async move { done.send(()).unwrap() });
        finished.await.unwrap();
    });
}

#[test]
fn stall_delays_only_tasks_of_stalled_node() {
    run(1, || async {
        let server = node("server", 1);
        let other = node("other", 2);
        let (send, mut receive) = mpsc::unbounded_channel();
        for id in [server, other] {
            let send = send.clone();
            simulation::start(id, async move {
                for _ in 0..2 {
                    time::sleep(ms(10)).await;
                    send.send((id, simulation::now_ns() / 1_000_000)).unwrap();
                }
            });
        }
        time::sleep(ms(15)).await;
        simulation::stall(server, ms(500));
        let mut seen = Vec::new();
        for _ in 0..4 {
            seen.push(receive.recv().await.unwrap());
        }
        seen.sort();
        assert_eq!(seen, [(server, 10), (server, 515), (other, 10), (other, 20)]);
    });
}

#[test]
fn slow_node_takes_longer_for_same_work() {
    let duration = |factor| {
        run(1, move || async move {
            let server = node("server", 1);
            simulation::set_slowness(server, factor);
            let (done, finished) = oneshot::channel();
            simulation::start(server, async move {
                for _ in 0..1_000 {
                    task::yield_now().await;
                }
                done.send(()).unwrap();
            });
            finished.await.unwrap();
            simulation::now_ns()
        })
        .result
        .unwrap()
    };
    let usual = duration(1);
    let slow = duration(50);
    assert!(slow > 40 * usual, "{usual} ns and {slow} ns");
}

#[test]
fn abort_drops_task_and_join_reports_cancellation() {
    run(1, || async {
        let dropped = Arc::new(AtomicU32::new(0));
        let probe = drop_probe(&dropped, &simulation::disk::SimDisk::new(1));
        let handle = task::spawn("probe", async move {
            let _probe = probe;
            pending::<()>().await
        });
        time::sleep(ms(1)).await;
        assert!(!handle.is_finished());
        handle.abort();
        let error = handle.await.unwrap_err();
        assert!(error.is_cancelled() && !error.is_panic());
        assert_eq!(dropped.load(Ordering::Relaxed), 1);
        let finished = task::spawn("finished", async { 7 });
        time::sleep(ms(1)).await;
        assert!(finished.is_finished());
        finished.abort();
        assert_eq!(finished.await.unwrap(), 7);
    });
}

#[test]
fn node_panic_fails_run_and_reports_location() {
    let outcome = simulation::run(1, SimOptions::default(), || async {
        let server = node("server", 1);
        simulation::start(server, async {
            time::sleep(ms(1_500)).await;
            panic!("a bug in {}", "a node");
        });
        pending::<()>().await
    });
    let Err(SimFailure::Panicked { node, message, location, at }) = outcome.result else {
        panic!("{:?}", outcome.result)
    };
    assert_eq!((node.as_str(), message.as_str(), at / 1_000_000), ("server", "a bug in a node", 1_500));
    assert!(location.contains("processes.rs"), "{location}");
}

#[test]
fn deadlock_fails_run_and_lists_waiting_tasks() {
    let outcome = simulation::run(1, SimOptions::default(), || async {
        let (_send, mut receive) = mpsc::channel::<()>(1);
        receive.recv().await;
    });
    let Err(SimFailure::Deadlocked { waiting, .. }) = outcome.result else { panic!("{:?}", outcome.result) };
    assert_eq!(waiting, ["harness in scenario"]);
}

#[test]
fn watchdog_fails_run_without_progress() {
    let options = SimOptions { watchdog_timeout: ms(200), ..SimOptions::default() };
    let release = Arc::new(AtomicU32::new(0));
    let released = release.clone();
    let outcome = simulation::run(1, options, move || async move {
        while released.load(Ordering::Relaxed) == 0 {
            std::hint::spin_loop();
        }
    });
    release.store(1, Ordering::Relaxed);
    assert_eq!(outcome.result, Err(SimFailure::Stuck { node: 0 }));
}

#[test]
fn run_fails_when_virtual_time_limit_is_exceeded() {
    let options = SimOptions { time_limit: Some(ms(10_000)), ..SimOptions::default() };
    let outcome = simulation::run(1, options, || time::sleep(ms(10_001)));
    assert_eq!(outcome.result, Err(SimFailure::TimeLimit));
}

#[test]
fn lock_panics_instead_of_hanging_when_held_across_await() {
    let outcome = simulation::run(1, SimOptions::default(), || async {
        let lock = Arc::new(Lock::new(LockRank::Outermost, ()));
        let held = lock.clone();
        // The harness may hold a guard that is not `Send`; in a node's program this would not compile.
        let _guard = held.lock();
        let (done, finished) = oneshot::channel();
        task::spawn("locker", async move {
            drop(lock.lock());
            let _ = done.send(());
        });
        let _ = finished.await;
    });
    assert!(matches!(outcome.result, Err(SimFailure::Panicked { .. })), "{:?}", outcome.result);
}

#[test]
#[cfg(madsim)]
#[allow(clippy::disallowed_methods)]
fn os_thread_spawn_fails_run() {
    let outcome = simulation::run(1, SimOptions::default(), || async { drop(std::thread::spawn(|| ())) });
    assert!(matches!(outcome.result, Err(SimFailure::Panicked { .. })), "{:?}", outcome.result);
}

#[test]
fn waiters_wake_in_same_order_with_same_seed() {
    let order = |_: u32| {
        run(9, || async {
            let order = Arc::new(Mutex::new(Vec::new()));
            let notify = Arc::new(Notify::new());
            let (send, receive) = watch::channel(0);
            for number in 0..24 {
                let order = order.clone();
                let notify = notify.clone();
                let mut receive = receive.clone();
                task::spawn("waiter", async move {
                    receive.changed().await.unwrap();
                    notify.notified().await;
                    order.lock().unwrap().push(number);
                });
            }
            time::sleep(ms(1)).await;
            send.send(1).unwrap();
            time::sleep(ms(1)).await;
            (0..24).for_each(|_| notify.notify_one());
            time::sleep(ms(1)).await;
            std::mem::take(&mut *order.lock().unwrap())
        })
        .result
        .unwrap()
    };
    let first = order(0);
    assert_eq!(first.len(), 24);
    assert!((1..5).all(|run| order(run) == first));
}

#[test]
fn watch_keeps_latest_value_and_wakes_receivers() {
    run(1, || async {
        let (send, mut receive) = watch::channel(0);
        send.send(1).unwrap();
        send.send(2).unwrap();
        receive.changed().await.unwrap();
        assert_eq!(*receive.borrow(), 2);
        let waiting =
            task::spawn("waiter", async move { receive.wait_for(|value| *value > 5).await.map(|value| *value) });
        assert!(!send.send_if_modified(|_| false));
        send.send_modify(|value| *value += 1);
        time::sleep(ms(1)).await;
        assert!(!waiting.is_finished());
        send.send_replace(6);
        assert_eq!(waiting.await.unwrap(), Ok(6));
        assert_eq!(send.send(7), Err(7), "no receiver is left");
        let mut late = send.subscribe();
        assert_eq!(*late.borrow(), 6);
        drop(send);
        assert_eq!(late.changed().await, Err(watch::ChannelClosed));
    });
}

#[test]
fn shutdown_reaches_current_and_future_listeners() {
    run(1, || async {
        let (trigger, first) = shutdown();
        let waiting = task::spawn("waiter", {
            let first = first.clone();
            async move { first.requested().await }
        });
        time::sleep(ms(1)).await;
        assert!(!first.is_requested() && !waiting.is_finished());
        trigger.request();
        waiting.await.unwrap();
        let late = trigger.listener();
        late.requested().await;
        assert!(first.is_requested() && late.is_requested());
        let (trigger, orphan) = shutdown();
        drop(trigger);
        orphan.requested().await;
        assert!(orphan.is_requested());
    });
}

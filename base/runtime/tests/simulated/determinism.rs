//! Tests of determinism: one seed produces one trace, and an added task or draw does not affect unrelated events.

use crate::{block_both, connect, echo, ms, node, read_exactly, run};
use gregor_runtime::{
    net::{BodySlice, Listener, Stream},
    observe::{Digest, Event, EventEnvelope, emit},
    rand,
    simulation::{self, CrashKind, HARNESS, SimOptions, SimOutcome, net},
    sync::mpsc,
    task, time,
};
use std::{
    any::Any,
    sync::{Arc, Mutex},
};

#[derive(Debug)]
struct Noted(u64);

impl Event for Noted {
    fn kind(&self) -> &'static str {
        "noted"
    }

    fn digest(&self, into: &mut Digest) {
        into.u64(self.0);
    }
}

/// A scenario with network traffic, crashes, partitions and random numbers. Returns the arrival time and size of each
/// response.
async fn mixed_scenario(noise: bool) -> Vec<(u64, u64)> {
    let server = node("server", 1);
    let other = node("other", 2);
    simulation::start(server, echo());
    simulation::set_clock(server, 1_000, 300);
    let (send, mut receive) = mpsc::unbounded_channel();
    simulation::start(other, async move {
        if noise {
            task::spawn("noise", async {
                loop {
                    time::sleep(ms(1 + rand::range(0..20))).await;
                    let _ = Stream::connect("server:81").await;
                }
            });
        }
        for number in 0..u64::MAX {
            time::sleep(ms(rand::range(1..30))).await;
            let Ok(Ok(mut stream)) = time::timeout(ms(200), connect()).await else { continue };
            let body = vec![number as u8; rand::range(1..5_000) as usize];
            let size = body.len();
            let round_trip = async {
                stream.send(&[1, 2, 3], &[BodySlice::Bytes(body.into())]).await?;
                read_exactly(&mut stream, size + 3).await
            };
            if let Ok(Ok(response)) = time::timeout(ms(100), round_trip).await {
                emit(|| Noted(number));
                let _ = send.send((simulation::now_ns(), response.len() as u64));
            }
        }
    });
    for round in 0..28 {
        time::sleep(ms(200)).await;
        match round % 4 {
            0 => simulation::crash(server, CrashKind::Process),
            1 => simulation::start(server, echo()),
            2 => block_both(server, other),
            _ => net::heal_all(),
        }
    }
    let mut seen = Vec::new();
    while let Ok(one) = receive.try_recv() {
        seen.push(one);
    }
    seen
}

#[test]
fn run_is_identical_with_same_seed() {
    let first = run(7, || mixed_scenario(false));
    let second = run(7, || mixed_scenario(false));
    assert!(first.events > 1_100, "{}", first.events);
    assert_eq!(first.checkpoints.len() as u64, first.events / 1_024);
    assert_eq!(first.checkpoints, second.checkpoints);
    assert_eq!((first.hash, first.events, first.virtual_ns), (second.hash, second.events, second.virtual_ns));
    assert_eq!(first.result.unwrap(), second.result.unwrap());
    let other = run(8, || mixed_scenario(false));
    assert_ne!(first.hash, other.hash);
}

#[test]
fn subscriber_does_not_change_trace() {
    let plain = run(7, || mixed_scenario(false));
    let options = SimOptions { keep_lines: Some(10..14), observe_network: true, ..SimOptions::default() };
    let watched: SimOutcome<(usize, usize)> = simulation::run(7, options, || async {
        let seen = Arc::new(Mutex::new((0, 0)));
        let counted = seen.clone();
        simulation::subscribe(Box::new(move |envelope: &EventEnvelope, event: &dyn Event| {
            let mut seen = counted.lock().unwrap();
            if let Some(noted) = (event as &dyn Any).downcast_ref::<Noted>() {
                assert_eq!(simulation::name_of(envelope.node), "other");
                assert!(envelope.at <= simulation::now_ns() && envelope.incarnation == 1 && noted.0 < 1_000);
                seen.0 += 1;
            } else {
                seen.1 += 1;
            }
        }));
        mixed_scenario(false).await;
        *seen.lock().unwrap()
    });
    let (noted, network) = watched.result.unwrap();
    assert_eq!(plain.hash, watched.hash);
    assert_eq!((noted + network) as u64, watched.events);
    assert!(noted > 20, "{noted}");
    let numbers: Vec<&str> = watched.lines.iter().filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(numbers, ["10", "11", "12", "13"]);
}

#[test]
fn subscriber_can_inject_faults_on_event() {
    run(1, || async {
        let server = node("server", 1);
        simulation::subscribe(Box::new(move |_, event| {
            if event.kind() == "noted" {
                simulation::crash(server, CrashKind::Power);
                net::block(server, HARNESS);
                emit(|| Noted(2));
            }
        }));
        simulation::start(server, async {
            let _listener = Listener::bind("0.0.0.0:80").await.unwrap();
            time::sleep(ms(5)).await;
            emit(|| Noted(1));
            time::sleep(ms(5)).await;
            panic!("the node should have crashed at its event");
        });
        time::sleep(ms(50)).await;
        assert!(!simulation::is_running(server));
    });
}

#[test]
fn extra_task_does_not_affect_unrelated_tasks() {
    for seed in 0..10 {
        let plain = run(seed, || mixed_scenario(false));
        let noisy = run(seed, || mixed_scenario(true));
        assert_ne!(plain.hash, noisy.hash, "the extra task changes the trace");
        assert_eq!(
            plain.result.unwrap(),
            noisy.result.unwrap(),
            "seed {seed}: the extra task does not change the responses"
        );
    }
}

/// Defines one program, which starts a process and two tasks, under the given module and function names.
macro_rules! program {
    ($module:ident, $function:ident) => {
        mod $module {
            use super::*;

            async fn $function() {
                time::sleep(ms(rand::range(1..20))).await;
                emit(|| Noted(rand::next()));
            }

            pub async fn scenario(task_name: &'static str) {
                simulation::start(simulation::add_node("server", [10, 0, 0, 1].into()), $function());
                task::spawn(task_name, $function());
                task::spawn_critical(task_name, $function());
                time::sleep(ms(1_000)).await;
            }
        }
    };
}

program!(original, fetch);
program!(renamed, replicate);

#[test]
fn hash_depends_on_task_names_but_not_on_function_or_module_names() {
    for seed in 1..=20 {
        let hash = run(seed, || original::scenario("fetcher")).hash;
        assert_eq!(run(seed, || renamed::scenario("fetcher")).hash, hash, "seed {seed}");
        assert_ne!(run(seed, || original::scenario("replicator")).hash, hash, "seed {seed}");
    }
}

#[test]
fn draws_are_keyed_by_purpose_and_entity() {
    let draws = |extra: bool| {
        run(5, move || async move {
            if extra {
                simulation::draw("another", 1, 2);
                simulation::draw("purpose", 1, 3);
                rand::next();
            }
            let draws: Vec<u64> = (0..4).map(|_| simulation::draw("purpose", 1, 2)).collect();
            let task_draw = task::spawn("draw", async { rand::next() }).await.unwrap();
            (draws, task_draw)
        })
        .result
        .unwrap()
    };
    assert_eq!(draws(false), draws(true));
    let mut distinct = draws(false).0;
    distinct.dedup();
    assert_eq!(distinct.len(), 4);
}

#[test]
fn draws_are_uniformly_distributed() {
    run(5, || async {
        let mut counts = [0; 10];
        (0..10_000).for_each(|_| {
            counts[simulation::between(simulation::draw("even", 0, 0), 10, 19) as usize - 10] += 1;
        });
        assert!(counts.iter().all(|count| (850..1_150).contains(count)), "{counts:?}");
        let taken = (0..10_000).filter(|_| simulation::chance(simulation::draw("chance", 0, 0), 250)).count();
        assert!((2_300..2_700).contains(&taken), "{taken}");
    });
}

#[test]
#[cfg(madsim)]
#[allow(clippy::disallowed_types)]
fn std_hash_map_iterates_in_same_order_with_same_seed() {
    let order = || {
        run(5, || async {
            let map: std::collections::HashMap<u32, ()> = (0..50).map(|key| (key, ())).collect();
            map.into_keys().collect::<Vec<_>>()
        })
        .result
        .unwrap()
    };
    assert_eq!(order(), order());
}

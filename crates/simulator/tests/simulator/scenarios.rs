//! Runs the first seed of every checked-in scenario, and compares its event log with a snapshot. `make scenarios` runs
//! all seeds.

use collections::SortedMap;
use sim::{
    run::{self, RunOptions},
    scenario::Scenario,
};
use std::{
    num::NonZero,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

#[test]
fn scenarios_pass_and_event_logs_match_snapshots() {
    let scenarios = code_version::scenarios("../../scenarios").expect("the scenarios are readable");
    let next = AtomicUsize::new(0);
    let event_logs: Mutex<SortedMap<&str, String>> = Mutex::default();
    let worker = || {
        while let Some((name, text)) = scenarios.get(next.fetch_add(1, Ordering::Relaxed)) {
            let scenario = Scenario::parse(text).expect("a checked-in scenario is valid");
            let seed = scenario.seeds[0];
            let outcome = run::run(&scenario, seed, RunOptions::default());
            assert!(outcome.failure.is_none(), "{name}: {}", outcome.verdict());
            // Otherwise a scenario could pass only because its faults have switched off the invariants that it tests.
            let is_meant_to_exceed = name.starts_with("beyond/") || name.starts_with("outcomes/");
            let exceeded = &outcome.unguaranteed_partitions;
            assert!(is_meant_to_exceed || scenario.generated.is_some() || exceeded.is_empty(), "{name}: {exceeded:?}");
            let event_log = format!("{name}  seed {seed}\n{}", outcome.event_log.join("\n"));
            event_logs.lock().expect("the lock is not poisoned").insert(name, event_log);
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, NonZero::get) {
            scope.spawn(worker);
        }
    });
    for (name, event_log) in event_logs.into_inner().expect("the lock is not poisoned") {
        let mut settings = insta::Settings::clone_current();
        settings.set_snapshot_path("../../../../scenarios/snapshots");
        settings.set_prepend_module_to_snapshot(false);
        settings.bind(|| insta::assert_snapshot!(name.replace('/', "_"), event_log));
    }
}

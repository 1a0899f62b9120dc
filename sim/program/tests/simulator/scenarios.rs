//! Runs the first seed of every checked-in scenario, and compares its event log with a snapshot. `make scenarios` runs
//! all seeds.

use collections::SortedMap;
use sim::{
    loading,
    run::{self, RunOptions},
    scenario::Variant,
};
use std::{
    num::NonZero,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

/// Runs the first seed of a variant, which must pass.
fn event_log(file: &str, Variant { name, scenario }: &Variant) -> String {
    let seed = scenario.seeds[0];
    let name = name.as_ref().map_or(file.into(), |variant| format!("{file} {variant}"));
    let outcome = run::run(scenario, seed, RunOptions::default());
    assert!(outcome.failure.is_none(), "{name}: {}", outcome.verdict());
    assert!(!outcome.is_inconclusive(), "{name}: {:?}", outcome.doubts.open);
    // Otherwise a scenario could pass only because its faults have switched off the invariants that it tests.
    let is_meant_to_exceed = ["beyond/", "outcomes/", "incidents/"].iter().any(|folder| name.starts_with(folder));
    let exceeded = &outcome.unguaranteed_partitions;
    assert!(is_meant_to_exceed || scenario.generated.is_some() || exceeded.is_empty(), "{name}: {exceeded:?}");
    format!("{name}  seed {seed}\n{}", outcome.event_log.join("\n"))
}

/// Returns whether a scenario repeats one past failure, rather than testing a feature. There are many of these.
fn is_past_failure(name: &str) -> bool {
    name.starts_with("regressions/") || name.starts_with("incidents/")
}

#[test]
fn scenarios_pass_and_event_logs_match_snapshots() {
    check_scenarios(|name| !is_past_failure(name));
}

mod slow {
    #[test]
    fn regressions_and_incidents_pass_and_event_logs_match_snapshots() {
        super::check_scenarios(super::is_past_failure);
    }
}

fn check_scenarios(is_selected: fn(&str) -> bool) {
    let mut scenarios = code_version::scenarios("../../scenarios").expect("the scenarios are readable");
    scenarios.retain(|(name, _)| is_selected(name));
    let next = AtomicUsize::new(0);
    let event_logs: Mutex<SortedMap<&str, String>> = Mutex::default();
    let worker = || {
        while let Some((name, text)) = scenarios.get(next.fetch_add(1, Ordering::Relaxed)) {
            let variants = loading::load_text(name, text).expect("a checked-in scenario is valid").variants;
            assert!(text.contains("defaults = "), "{name}: write 'defaults' in [cluster]");
            let run = |variant| event_log(name, variant);
            let event_log = variants.iter().map(run).collect::<Vec<_>>().join("\n\n");
            event_logs.lock().expect("the lock is not poisoned").insert(name, event_log);
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, NonZero::get) {
            scope.spawn(worker);
        }
    });
    let event_logs = event_logs.into_inner().expect("the lock is not poisoned");
    // An incident is held by its expectations alone.
    for (name, event_log) in event_logs.into_iter().filter(|(name, _)| !name.starts_with("incidents/")) {
        let mut settings = insta::Settings::clone_current();
        settings.set_snapshot_path("../../../../scenarios/snapshots");
        settings.set_prepend_module_to_snapshot(false);
        settings.bind(|| insta::assert_snapshot!(name.replace('/', "_"), event_log));
    }
}

//! A run with all checks is the same as one that checks only Kafka's guarantees.

use gregor_analysis::run;
use scenario::{Scenario, TimeSpan};
use sim::{
    built_in::{BuiltIn, Checkout, Platform},
    recording::RecordedEvent,
    run::RunOptions,
    search,
};
use std::ops::Range;

/// Some seeds vary a built-in scenario.
const SCENARIOS: &[(&str, &str)] =
    &[("isr/stalled-follower", include_str!("../../../../scenarios/isr/stalled-follower.toml"))];

/// The generated scenarios have faults that depend on the ledger, and steps that wait for events.
fn assert_same_runs(seeds: Range<u64>) {
    let built_in = BuiltIn {
        code_version: "00000000",
        scenarios: SCENARIOS,
        checkout: Checkout::default(),
        platform: Platform::default(),
    };
    built_in.install();

    for seed in seeds {
        let [of_user, of_self_test] = [false, true].map(|all_checks| {
            let scenario = Scenario {
                all_checks,
                lasting_faults: false,
                final_idle_time: TimeSpan::default(),
                ..search::generate(seed)
            };
            let mut outcome = run(&scenario, seed, RunOptions { record: true, ..RunOptions::default() });
            assert_eq!(outcome.has_all_checks, all_checks);
            assert!(outcome.failure.is_none(), "seed {seed}: {}", outcome.verdict());
            // `tracing` lets the thread of another test disable a log statement for all threads.
            outcome.recorded.retain(|entry| !matches!(entry.what, RecordedEvent::Log { .. }));
            serde_json::json!([outcome.hash, outcome.outcomes, outcome.findings, outcome.recorded])
        });
        assert_eq!(of_user[0], of_self_test[0], "seed {seed}");
        assert!(of_user == of_self_test, "seed {seed} has another result or recording");
    }
}

#[test]
fn all_checks_change_neither_the_run_nor_its_recording() {
    assert_same_runs(1..7);
}

mod slow {
    #[test]
    fn all_checks_change_none_of_many_runs() {
        super::assert_same_runs(7..51);
    }
}

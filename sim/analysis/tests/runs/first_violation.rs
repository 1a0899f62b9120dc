//! Tests that a panic does not hide the violation that has preceded it.

use gregor_analysis::run;
use sim::{run::RunOptions, scenario::Scenario};

#[test]
fn run_reports_violation_first_when_a_panic_follows() {
    let file = "title = 't'\nduration = '2s'\ntopic = [{ name = 'a' }]\nworkload = [{ kind = 'produce', topic = 'a' }]";
    let options = RunOptions {
        mutant: Some("ack-before-replication".into()),
        on_violation: Some(|_| panic!("a later panic")),
        ..RunOptions::default()
    };
    let outcome = run(&Scenario::parse(file).expect("the scenario is valid"), 1, options);

    let verdict = outcome.verdict();
    assert!(verdict.starts_with("Found with an injected bug: ") && verdict.ends_with("a later panic."), "{verdict}");
    assert_ne!(outcome.failure.expect("the run has failed").name, "panic");
}

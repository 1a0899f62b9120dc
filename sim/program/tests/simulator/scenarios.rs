//! Runs the first seed of every checked-in scenario. `make scenarios` runs all seeds.
//!
//! A scenario is held by its invariants, expectations, marks and pins. A few also have a snapshot of their event log, which
//! shows a reader how a cluster behaves.

use analysis::event_log::format_event_log;
use collections::SortedMap;
use history::outcomes::OutcomeName;
use sim::{
    loading,
    recording::{filter::RunFilter, names::HostNames},
    run::RunOptions,
    scenario::{Scenario, Variant},
};
use std::{
    fs,
    num::NonZero,
    path::Path,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

const SCENARIOS: &str = "../../scenarios";
/// The folder of the examples of tests. Each shows that it reaches its subject by a change with which it fails.
const GUARDS: &str = "guards/";

/// Runs the first seed of a variant, which must pass.
fn event_log(file: &str, Variant { name, scenario }: &Variant) -> String {
    let seed = scenario.seeds[0];
    let name = name.as_ref().map_or(file.into(), |variant| format!("{file} {variant}"));
    let outcome = analysis::run(&Scenario { all_checks: true, ..scenario.clone() }, seed, RunOptions::default());
    assert!(outcome.failure.is_none(), "{name}: {}", outcome.verdict());
    assert!(!outcome.is_inconclusive(), "{name}: {:?}", outcome.questions.open);
    // Otherwise a scenario could pass only because its faults have switched off the invariants that it tests.
    let is_meant_to_exceed =
        ["beyond/", "outcomes/", "incidents/", GUARDS].iter().any(|folder| name.starts_with(folder));
    let exceeded = &outcome.unguaranteed_partitions;
    assert!(is_meant_to_exceed || scenario.generated.is_some() || exceeded.is_empty(), "{name}: {exceeded:?}");
    let event_log = format_event_log(&outcome.recorded, &HostNames::of(scenario), &RunFilter::default());
    format!("{name}  seed {seed}\n{}", with_whole_seconds(event_log.trim_end()))
}

/// Removes the fractions of seconds from a text, so that a snapshot changes only when the behaviour does.
fn with_whole_seconds(text: &str) -> String {
    let lines = text.lines().map(|line| {
        let words = Vec::from_iter(line.split(' '));
        let shortened = words.iter().enumerate().map(|(index, word)| {
            let unit = words.get(index + 1).map_or("", |next| next.trim_end_matches([',', ';', ':', ')']));
            match word.split_once('.') {
                Some((whole, rest)) if whole.parse::<u64>().is_ok() => {
                    format!("{whole}{}", rest.trim_start_matches(|digit: char| digit.is_ascii_digit()))
                }
                None if unit == "ms" && word.parse::<u64>().is_ok() => "N".to_owned(),
                _ => (*word).to_owned(),
            }
        });
        Vec::from_iter(shortened).join(" ")
    });
    Vec::from_iter(lines).join("\n")
}

/// Returns whether a scenario repeats one past failure, rather than testing a feature. There are many of these.
fn is_past_failure(name: &str) -> bool {
    name.starts_with("regressions/") || name.starts_with("incidents/")
}

#[test]
fn scenarios_pass() {
    check_scenarios(|name| !is_past_failure(name));
}

#[test]
fn every_scenario_can_show_that_it_reaches_its_subject() {
    let mut lacking = Vec::new();
    for (name, text) in code_version::scenarios(SCENARIOS).expect("the scenarios are readable") {
        let variants = loading::load_text(&name, &text).expect("a checked-in scenario is valid").variants;
        if !name.starts_with(GUARDS) && !variants.iter().any(|variant| has_evidence(&variant.scenario)) {
            lacking.push(name);
        }
    }
    assert!(lacking.is_empty(), "write 'pins', 'marks' or an [expect] with a minimum in {lacking:#?}");
}

/// Returns whether a scenario would fail if nothing of interest happened in it. Acknowledged records alone do not show that.
fn has_evidence(scenario: &Scenario) -> bool {
    let is_required = |name: OutcomeName| scenario.expectation(name).min.is_some_and(|min| min > 0);
    let expects_effect =
        OutcomeName::ALL.into_iter().any(|name| name != OutcomeName::Acknowledged && is_required(name));
    !scenario.pins.is_empty() || !scenario.marks.is_empty() || !scenario.assertions.is_empty() || expects_effect
}

#[test]
fn every_snapshot_has_a_scenario() {
    let scenarios = code_version::scenarios(SCENARIOS).expect("the scenarios are readable");
    let files = fs::read_dir(Path::new(SCENARIOS).join("snapshots")).expect("the snapshots are readable");
    let is_snapshot = |file: &fs::DirEntry| file.path().extension().is_some_and(|extension| extension == "snap");
    let snapshots = files.flatten().filter(is_snapshot).count();
    assert_eq!(snapshots, scenarios.iter().filter(|(name, _)| has_snapshot(name)).count());
}

fn snapshot_name(scenario: &str) -> String {
    scenario.replace('/', "_")
}

fn has_snapshot(scenario: &str) -> bool {
    Path::new(SCENARIOS).join(format!("snapshots/{}.snap", snapshot_name(scenario))).exists()
}

mod slow {
    use super::*;

    /// Returns the texts between backticks in the line of a file that has this start.
    fn quoted_in(text: &str, start: &str) -> Vec<String> {
        let line = text.lines().find(|line| line.starts_with(start)).unwrap_or_else(|| panic!("{start} in {text}"));
        line.split('`').skip(1).step_by(2).map(|quoted| quoted.replace("\\n", "\n")).collect()
    }

    #[test]
    fn each_guard_fails_after_the_change_that_its_comment_proposes() {
        let mut guards = code_version::scenarios(SCENARIOS).expect("the scenarios are readable");
        guards.retain(|(name, _)| name.starts_with(GUARDS));
        let own_check = "../../examples/ci/scenarios/billed-once.toml";
        guards.push((own_check.into(), fs::read_to_string(own_check).unwrap()));
        assert_eq!(guards.len(), 12);

        for (name, text) in guards {
            let change = quoted_in(&text, "# To see it fail");
            let changed = loading::load_text(&name, &text.replacen(&change[0], &change[1], 1)).unwrap();
            let scenario = changed.into_single().unwrap();
            let mut outcome = analysis::run(&scenario, scenario.seeds_or_default()[0], RunOptions::default());
            analysis::check_command::execute_all(&scenario, &mut outcome);
            let said = &quoted_in(&text, "# The run then says")[0];
            let causes =
                analysis::failure::causes(&scenario, &outcome).into_iter().map(analysis::report::text::paragraph);
            let explanation = outcome.verdict() + &String::from_iter(causes);
            assert!(outcome.failure.is_some() && explanation.contains(said), "{name}: {explanation}");
        }
    }

    #[test]
    fn regressions_and_incidents_pass() {
        super::check_scenarios(super::is_past_failure);
    }
}

fn check_scenarios(is_selected: fn(&str) -> bool) {
    let mut scenarios = code_version::scenarios(SCENARIOS).expect("the scenarios are readable");
    scenarios.retain(|(name, _)| is_selected(name));
    let next = AtomicUsize::new(0);
    let event_logs: Mutex<SortedMap<&str, String>> = Mutex::default();
    let worker = || {
        while let Some((name, text)) = scenarios.get(next.fetch_add(1, Ordering::Relaxed)) {
            let variants = loading::load_text(name, text).expect("a checked-in scenario is valid").variants;
            assert!(name.starts_with(GUARDS) || text.contains("defaults = "), "{name}: write 'defaults' in [cluster]");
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
    for (name, event_log) in event_logs.into_iter().filter(|(name, _)| has_snapshot(name)) {
        let mut settings = insta::Settings::clone_current();
        settings.set_snapshot_path("../../../../scenarios/snapshots");
        settings.set_prepend_module_to_snapshot(false);
        settings.bind(|| insta::assert_snapshot!(snapshot_name(name), event_log));
    }
}

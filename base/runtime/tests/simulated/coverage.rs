//! Tests of coverage points, `buggify!` and mutants, which are registered at link time and counted per run.

use crate::run;
use gregor_runtime::{
    buggify, mutant,
    observe::{self, SiteKind},
    reachable,
    simulation::{self, SimOptions},
    sometimes,
};

fn never_called() {
    reachable!("marks.never-reached");
}

#[test]
fn coverage_point_is_registered_without_being_reached() {
    let _ = never_called;
    let names: Vec<&str> =
        observe::sites().iter().filter(|site| site.kind == SiteKind::Reachable).map(|site| site.name).collect();
    assert!(names.contains(&"marks.never-reached"), "{names:?}");
}

#[test]
fn coverage_hits_are_counted_per_run() {
    for _ in 0..2 {
        let outcome = run(1, || async {
            for number in 0..10 {
                sometimes!(number % 3 == 0, "marks.divisible");
                sometimes!(number > 10, "marks.impossible");
                reachable!("marks.loop");
            }
        });
        assert_eq!(outcome.reached.get("marks.divisible"), Some(&4));
        assert_eq!(outcome.reached.get("marks.impossible"), None);
        assert_eq!(outcome.reached.get("marks.loop"), Some(&10));
    }
}

fn fired(seed: u64, enabled: bool) -> [u64; 2] {
    let options = SimOptions { buggify: enabled, ..SimOptions::default() };
    let outcome = simulation::run(seed, options, || async {
        let mut fired = [0; 2];
        for _ in 0..400 {
            fired[0] += u64::from(buggify!("marks.one"));
            fired[1] += u64::from(buggify!("marks.other"));
        }
        fired
    });
    outcome.result.expect("the scenario cannot fail")
}

#[test]
fn buggify_fires_quarter_of_time_in_quarter_of_runs() {
    assert!((0..10).all(|seed| fired(seed, false) == [0, 0]));
    let runs: Vec<[u64; 2]> = (0..80).map(|seed| fired(seed, true)).collect();
    for site in 0..2 {
        let active: Vec<u64> = runs.iter().map(|fired| fired[site]).filter(|count| *count > 0).collect();
        assert!((8..33).contains(&active.len()), "active in {} of 80 runs", active.len());
        assert!(active.iter().all(|count| (60..140).contains(count)), "{active:?}");
    }
    assert!(runs.iter().any(|fired| fired[0] > 0 && fired[1] == 0), "sites are activated independently");
    assert_eq!(fired(3, true), fired(3, true));
}

#[mutant("first-is-oldest", numbers.iter().copied().min() => numbers.first().copied())]
fn oldest_of(numbers: &[u32]) -> Option<u32> {
    numbers.iter().copied().min()
}

#[test]
fn mutant_is_enabled_by_name_and_counts_divergences() {
    let with = |mutant: Option<&str>| {
        let options = SimOptions { mutant: mutant.map(str::to_owned), ..SimOptions::default() };
        simulation::run(1, options, || async { [oldest_of(&[2, 1]), oldest_of(&[1, 2])] })
    };
    let clean = with(None);
    assert_eq!(clean.result.unwrap(), [Some(1), Some(1)]);
    assert!(clean.diverged.is_empty() && clean.reached.is_empty());
    let mutated = with(Some("first-is-oldest"));
    assert_eq!(mutated.result.unwrap(), [Some(2), Some(1)]);
    assert_eq!(mutated.diverged.get("first-is-oldest"), Some(&1));
    assert_eq!(mutated.reached.get("first-is-oldest"), Some(&2));
    assert_eq!(with(Some("another-mutant")).result.unwrap(), [Some(1), Some(1)]);
    assert_eq!(oldest_of(&[2, 1]), Some(1));
    assert_eq!(simulation::with_mutant("first-is-oldest", || oldest_of(&[2, 1])), Some(2));
}

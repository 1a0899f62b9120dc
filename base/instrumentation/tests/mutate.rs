//! Checks each kind of change that `#[mutate]` generates, by enabling the mutants of small functions one at a time.

#![cfg(feature = "auto-mutants")]

extern crate gregor_instrumentation as instrumentation;

use instrumentation::{auto, hooks::with_mutant, mutant, mutate, mutated};

/// Returns the change, the code and the result of `run` for each mutant that changes that result.
fn differences<T: PartialEq + Ord>(run: impl Fn() -> T) -> Vec<(&'static str, &'static str, T)> {
    let results = auto::all().into_iter().map(|mutant| (mutant.change, mutant.code, with_mutant(mutant.id, &run)));
    let mut differences: Vec<_> = results.filter(|(.., result)| *result != run()).collect();
    differences.sort();
    differences
}

#[mutate(StateMachines)]
fn is_readable(offset: i64, high_watermark: i64, is_online: bool) -> bool {
    is_online && offset < high_watermark
}

#[test]
fn comparison_is_inverted_moved_by_one_and_dropped() {
    let code = "offset < high_watermark";
    let expected = [("always true", code, true), ("inverted", code, true), ("off by one", code, true)];
    assert_eq!(differences(|| is_readable(5, 5, true)), expected);
    assert_eq!(differences(|| is_readable(6, 5, true)), expected[..2]);
    assert_eq!(differences(|| is_readable(4, 5, false)), [("always true", "is_online", true)]);
}

#[derive(Default)]
struct Log {
    end: u32,
    epochs: Vec<u32>,
}

#[mutate(StateMachines)]
impl Log {
    fn append(mut self, epoch: u32, limit: u32) -> (u32, Vec<u32>) {
        self.end = (self.end + 1).min(limit);
        if self.epochs.is_empty() {
            self.epochs.push(epoch);
        }
        (self.end, self.epochs)
    }
}

#[test]
fn statements_branches_increments_and_bounds_are_mutated() {
    let expected = [
        ("always false", "self.epochs.is_empty()", (1, vec![])),
        ("off by one", "self.end + 1", (0, vec![7])),
        ("skipped", "self.end = (self.end + 1).min(limit)", (0, vec![7])),
        ("skipped", "self.epochs.push(epoch)", (1, vec![])),
    ];
    assert_eq!(differences(|| Log::default().append(7, 9)), expected);
    assert_eq!(differences(|| Log::default().append(7, 0).0), [("unbounded", "(self.end + 1).min(limit)", 1)]);
}

#[mutate(StateMachines)]
fn last_positive(values: &[Option<i32>]) -> i32 {
    let mut present = values.iter().flatten().filter(|value| value.is_positive());
    match present.next_back() {
        Some(value) if value.is_negative() => 0,
        other => other.copied().unwrap_or(-9),
    }
}

#[test]
fn filters_and_guards_are_dropped() {
    let expected = [("always true", "value.is_negative()", 0), ("always true", "value.is_positive()", 0)];
    assert_eq!(differences(|| last_positive(&[Some(3), None, Some(-1)])), expected);
}

#[mutate(StateMachines)]
fn operand_order(calls: &mut Vec<u8>) -> bool {
    let mut operand = |value| calls.splice(0..0, [value]).count() as u8 | value;
    if let Some(first) = Some(operand(1))
        && operand(2) <= operand(3)
    {
        return operand(first).max(operand(4)).is_power_of_two();
    }
    false
}

#[test]
fn operands_are_evaluated_once_and_in_order_without_a_mutant() {
    let mut calls = Vec::new();
    assert!(operand_order(&mut calls));
    assert_eq!(calls, [4, 1, 3, 2, 1]);
}

#[mutate(StateMachines)]
fn instrumented(exempt: &[u8]) -> usize {
    if exempt.len() > 1 {
        assert!(exempt.len() < 9);
    }
    mutated!("test", exempt.len(), exempt.len() + 1)
}

#[test]
fn instrumentation_and_hand_written_mutants_are_not_mutated() {
    assert_eq!(instrumented(&[1, 2]), 2);
    assert!(auto::all().iter().all(|mutant| !mutant.code.contains("exempt")));
}

#[mutant("test", candidate.max(3) => 0)]
#[mutate(StateMachines)]
fn vote(voted_for: &mut u8, candidate: Option<u8>) {
    match candidate {
        Some(candidate) => *voted_for = candidate.max(3),
        None => unreachable!(),
    }
}

#[test]
fn assignment_in_match_arm_and_correct_value_of_hand_written_mutant_are_mutated() {
    let results = differences(|| {
        let mut voted_for = 0;
        vote(&mut voted_for, Some(2));
        voted_for
    });
    let results: Vec<_> = results.into_iter().map(|(change, _, result)| (change, result)).collect();
    assert_eq!(results, [("skipped", 0), ("unbounded", 2)]);
}

struct Quorum(u8);

#[mutate(StateMachines)]
impl Quorum {
    #[mutant("minority-suffices", votes > self.0 => true)]
    fn is_reached(&self, votes: u8) -> bool {
        votes > self.0
    }
}

#[test]
fn method_has_both_hand_written_and_automatic_mutants() {
    let code = "votes > self.0";
    assert_eq!(differences(|| Quorum(1).is_reached(1)), [("inverted", code, true), ("off by one", code, true)]);
    assert!(with_mutant("minority-suffices", || Quorum(1).is_reached(0)));
}

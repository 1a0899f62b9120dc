//! Checks that the tests of invariants name the violations that they expect.
//!
//! A test that asks only whether there is a violation also passes when its fixture fails for another reason.

use crate::repository::{Files, assert_none, files_of, numbered_lines, read_all, regex, without_tests};

/// Finds the lines of tests that reduce a verdict to a `bool`.
fn unnamed_violations(files: &Files) -> Vec<String> {
    let reduction = regex(r"\bis_(ok|err)(_and)?\b");
    let mut problems = Vec::new();
    for (path, text) in files {
        let lines_before_tests = if path.ends_with("tests.rs") { 0 } else { without_tests(text).lines().count() };
        for (number, line) in numbered_lines(text).skip(lines_before_tests) {
            if reduction.is_match(line) {
                problems.push(format!("{path}:{number}: use assert_violation, or compare with Ok(())"));
            }
        }
    }
    problems
}

#[test]
fn tests_of_invariants_name_their_violations() {
    assert_none(&unnamed_violations(&read_all("sim/checker/src/invariants", ".rs")));
}

#[test]
fn verdict_check_rejects_bools_only_in_tests() {
    let files = files_of(&[
        ("a.rs", "parsed.is_ok()\n#[cfg(test)]\nmod tests {\nassert!(verdict.is_err());"),
        ("b/tests.rs", "verdict.is_ok()"),
    ]);
    let expected = [
        "a.rs:4: use assert_violation, or compare with Ok(())",
        "b/tests.rs:1: use assert_violation, or compare with Ok(())",
    ];
    assert_eq!(unnamed_violations(&files), expected);
}

//! Checks that pure files are pure, and that no code chooses among ready futures at random.

use crate::repository::{Files, assert_none, files_of, is_comment, numbered_lines, sources, without_tests};

/// The names and keywords that a pure file must not use.
const IMPURE: &[&str] = &[
    "runtime::",
    "std::fs",
    "std::net::Tcp",
    "std::time::Instant",
    "SystemTime",
    "async fn",
    ".await",
    "HashMap",
    "HashSet",
];

/// A pure file may use these parts of `runtime`, which only the simulator notices.
const INSTRUMENTATION: &[&str] = &[
    "runtime::mutated",
    "runtime::sometimes",
    "runtime::reachable",
    "runtime::buggify",
    "runtime::observe::Digest",
    "use runtime::observe",
];

/// The files that wrap tokio's `select!`, and the one that shows it to be nondeterministic.
const TOKIO_SELECT_USERS: &[&str] =
    &["base/runtime/src/lib.rs", "base/runtime/src/select.rs", "base/runtime/src/simulation/canaries.rs"];

pub(crate) fn is_pure(text: &str) -> bool {
    text.starts_with("//! Pure.")
}

fn impurities(files: &Files) -> Vec<String> {
    let mut problems = Vec::new();
    for (path, text) in files.iter().filter(|(_, text)| is_pure(text)) {
        for (number, line) in numbered_lines(without_tests(text)) {
            if is_comment(line) || INSTRUMENTATION.iter().any(|name| line.contains(name)) {
                continue;
            }
            for name in IMPURE.iter().filter(|name| line.contains(**name)) {
                problems.push(format!("{path}:{number}: a pure file uses {name}"));
            }
        }
    }
    problems
}

#[test]
fn pure_files_use_no_io_clock_async_or_hash_collections() {
    assert_none(&impurities(&sources()));
}

#[test]
fn purity_check_rejects_clock_but_not_instrumentation() {
    let pure = "//! Pure.\nuse runtime::sometimes;\nuse runtime::time;";
    let files = files_of(&[("pure.rs", pure), ("io.rs", "use runtime::time;")]);
    assert_eq!(impurities(&files), ["pure.rs:3: a pure file uses runtime::"]);
}

/// `clippy.toml` cannot ban tokio's macro, because Clippy would also report each expansion of `runtime::select!`.
fn random_selects(files: &Files) -> Vec<String> {
    let mut problems = Vec::new();
    for (path, text) in files {
        let is_used = text.contains("tokio::select") || text.contains("tokio_select");
        if is_used && !TOKIO_SELECT_USERS.contains(&path.as_str()) {
            problems.push(format!("{path}: tokio's select! picks a branch at random: use runtime::select!"));
        }
    }
    problems
}

#[test]
fn tokio_select_is_used_only_by_its_wrapper_and_its_canary() {
    assert_none(&random_selects(&sources()));
}

#[test]
fn select_check_rejects_tokio_macro() {
    let files = files_of(&[("a.rs", "tokio::select! {}"), ("b.rs", "runtime::select! {}")]);
    assert_eq!(random_selects(&files), ["a.rs: tokio's select! picks a branch at random: use runtime::select!"]);
}

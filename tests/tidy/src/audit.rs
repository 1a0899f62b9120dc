//! Checks that `sim/checker/audit.md` lists the background jobs of a node. A job shows in the source as the name of a task, or
//! as the interval at which a task repeats it.

use crate::repository::{Files, assert_none, files_of, is_test, read, regex, sources, without_tests};
use collections::SortedSet;

/// The folders whose tasks run in a broker or a controller.
const NODE_FOLDERS: [&str; 5] = ["broker/", "controller/", "node/", "base/socket-server/", "base/connection/"];

/// The intervals that start no job: those of waits, of log lines, and of what a client's heartbeats do.
const NO_JOB: &str = "POLL_|WARNING_|^REPORT_INTERVAL_MS$|^OTHER_QUORUM_|^GROUP_.*(HEARTBEAT|ASSIGNMENT)_";

/// Returns the names with which a file spawns tasks, directly or through a variable.
fn task_names(code: &str) -> Vec<String> {
    let quoted = regex(r#""([a-z-]+)""#);
    let mut names = Vec::new();
    for call in regex(r#"\bspawn\w*\(\s*(?:"(?<name>[^"]+)"|(?<variable>\w+),)"#).captures_iter(code) {
        if let Some(name) = call.name("name") {
            names.push(name.as_str().to_owned());
        } else if let Some(definition) = regex(&format!("let {} =[^;]+", &call["variable"])).find(code) {
            names.extend(quoted.captures_iter(definition.as_str()).map(|found| found[1].to_owned()));
        }
    }
    names
}

/// Returns the intervals that a file declares as constants, or reads as config keys.
fn interval_names(code: &str) -> Vec<String> {
    let no_job = regex(NO_JOB);
    let mut names = Vec::new();
    for found in regex(r"(?<prefix>const |broker_keys::)(?<name>\w+_INTERVAL(_MS|_SECONDS)?)\b").captures_iter(code) {
        let name = &found["name"];
        if no_job.is_match(name) {
            continue;
        }
        let is_constant = &found["prefix"] == "const ";
        names.push(if is_constant { name.to_owned() } else { name.to_lowercase().replace('_', ".") });
    }
    names
}

/// Returns the names in the column "Runs as".
fn listed_names(page: &str) -> SortedSet<String> {
    let tables = page.split("\n\n").filter(|paragraph| paragraph.starts_with("| Job | Runs as |"));
    let rows = tables.flat_map(|table| table.lines().skip(2));
    let cells = rows.filter_map(|row| row.split('|').nth(2));
    cells.flat_map(|cell| cell.split(',')).map(|name| name.trim_matches([' ', '`']).to_owned()).collect()
}

fn differences(files: &Files, page: &str) -> Vec<String> {
    let mut existing = SortedSet::new();
    for text in files.values() {
        let code = without_tests(text);
        if code.contains("spawn") {
            existing.extend(task_names(code));
        }
        if code.contains("_INTERVAL") {
            existing.extend(interval_names(code));
        }
    }

    let listed = listed_names(page);
    let missing = existing.difference(&listed).map(|name| format!("sim/checker/audit.md has no row with {name}"));
    let stale =
        listed.difference(&existing).map(|name| format!("sim/checker/audit.md names {name}, which no node has"));
    missing.chain(stale).collect()
}

#[test]
fn audit_lists_each_task_and_interval_of_node() {
    let mut files = sources();
    files.retain(|path, _| !is_test(path) && NODE_FOLDERS.iter().any(|folder| path.starts_with(folder)));
    assert_none(&differences(&files, &read("sim/checker/audit.md")));
}

#[test]
fn check_rejects_unlisted_and_stale_jobs() {
    let code = r#"spawn("listed", a); let name = "indirect"; spawn(name, b); broker_keys::SWEEP_INTERVAL_MS"#;
    let page = "| Job | Runs as |\n|---|---|\n| Work | `listed`, `gone` |";
    assert_eq!(
        differences(&files_of(&[("a.rs", code)]), page),
        [
            "sim/checker/audit.md has no row with indirect",
            "sim/checker/audit.md has no row with sweep.interval.ms",
            "sim/checker/audit.md names gone, which no node has",
        ]
    );
}

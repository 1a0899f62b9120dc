//! Checks that the functions, invariants and scenarios in the table "The core rules" of ARCHITECTURE.md exist.

use crate::repository::{Files, assert_none, files_of, read, read_all, regex, sources, without_tests};

const HEADER: &str = "| Rule | Decided by | Watched by | Scenario |";

fn stale_names(page: &str, files: &Files) -> Vec<String> {
    let Some(table) = page.split("\n\n").find(|paragraph| paragraph.starts_with(HEADER)) else {
        return vec![format!("no table starts with {HEADER}")];
    };

    let mut problems = Vec::new();
    for row in table.lines().skip(2) {
        let cells: Vec<Vec<&str>> = row.split('|').map(quoted_names).collect();
        let [_, _, code, invariants, scenarios, _] = cells.as_slice() else {
            problems.push(format!("{row} does not have four cells"));
            continue;
        };
        if code.is_empty() || invariants.is_empty() || scenarios.is_empty() {
            problems.push(format!("{row} lacks a function, an invariant or a scenario"));
        }

        // The name of a file follows those of its functions.
        for names in code.split_inclusive(|name| name.ends_with(".rs")) {
            let Some((path, functions @ [_, ..])) = names.split_last() else {
                problems.push(format!("{row} must name each function with its file"));
                continue;
            };
            for function in functions.iter().filter(|function| !has_function(files, path, function)) {
                problems.push(format!("{path} has no function {function}"));
            }
        }
        for invariant in invariants.iter().filter(|invariant| !has_invariant(files, invariant)) {
            problems.push(format!("{invariant} is no invariant"));
        }
        for scenario in scenarios.iter().filter(|scenario| !files.contains_key(**scenario)) {
            problems.push(format!("{scenario} is no scenario"));
        }
    }
    problems
}

/// Returns the names in backticks.
fn quoted_names(cell: &str) -> Vec<&str> {
    cell.split('`').skip(1).step_by(2).collect()
}

fn has_function(files: &Files, path: &str, function: &str) -> bool {
    let signature = regex(&format!(r"\bfn {function}[(<]"));
    files.get(path).is_some_and(|text| signature.is_match(without_tests(text)))
}

fn has_invariant(files: &Files, name: &str) -> bool {
    let declaration = format!("name: \"{name}\",");
    files.iter().any(|(path, text)| path.starts_with("sim/checker/src/invariants/") && text.contains(&declaration))
}

#[test]
fn table_of_core_rules_names_existing_functions_invariants_and_scenarios() {
    let mut files = sources();
    files.extend(read_all("scenarios", ".toml"));
    assert_none(&stale_names(&read("ARCHITECTURE.md"), &files));
}

#[test]
fn check_rejects_stale_names_and_incomplete_rows() {
    let files = files_of(&[
        ("a.rs", "fn decide() {}\nfn renamed_again() {}"),
        ("b.rs", "decide();"),
        ("sim/checker/src/invariants/group/holds.rs", "name: \"holds\","),
        ("a.toml", ""),
    ]);
    let rows = [
        HEADER,
        "|---|---|---|---|",
        "| Right | `decide` in `a.rs` | `holds` | `a.toml` |",
        "| Stale | `decide` and `renamed` in `a.rs`, `decide` in `b.rs` | `holds`, `gone` | `b.toml` |",
        "| Short | `decide` | | `a.toml` |",
    ];
    assert_eq!(
        stale_names(&rows.join("\n"), &files),
        [
            "a.rs has no function renamed",
            "b.rs has no function decide",
            "gone is no invariant",
            "b.toml is no scenario",
            "| Short | `decide` | | `a.toml` | lacks a function, an invariant or a scenario",
            "| Short | `decide` | | `a.toml` | must name each function with its file",
        ]
    );
}

#[test]
fn check_rejects_page_without_table() {
    assert_eq!(stale_names("# Architecture", &Files::new()), [format!("no table starts with {HEADER}")]);
}

//! Checks for unfinished work, packed `let` statements and ambiguous type names.

use crate::repository::{Files, assert_none, crate_directory, files_of, numbered_lines, read_all, regex, sources};
use collections::SortedMap;

const UNFINISHED: &[&str] = &["todo!(", "unimplemented!(", "dbg!(", "FIXME", "XXX", "for now", "#[ignore"];

fn unfinished_work(files: &Files) -> Vec<String> {
    let mut problems = Vec::new();
    for (path, text) in files {
        for marker in UNFINISHED.iter().filter(|marker| text.contains(**marker)) {
            for (number, _) in numbered_lines(text).filter(|(_, line)| line.contains(marker)) {
                problems.push(format!("{path}:{number} contains '{marker}'"));
            }
        }
    }
    problems
}

#[test]
fn sources_contain_no_unfinished_work_markers() {
    assert_none(&unfinished_work(&sources()));
}

#[test]
fn marker_check_reports_each_marker() {
    let files = files_of(&[("a.rs", "todo!()\n// FIXME")]);
    assert_eq!(unfinished_work(&files), ["a.rs:1 contains 'todo!('", "a.rs:2 contains 'FIXME'"]);
}

/// Finds `let (a, b) = (x, y);`. A pattern that can fail to match, as in `if let` and `let else`, is allowed.
fn packed_lets(files: &Files) -> Vec<String> {
    let up_to_value = regex(r"(?m)^ *let \([^=;]+\) =\s+\(");
    let mut problems = Vec::new();
    for (path, text) in files {
        for found in up_to_value.find_iter(text) {
            if after_closing_parenthesis(&text[found.end()..]).starts_with(';') {
                let number = text[..found.start()].lines().count() + 1;
                problems.push(format!("{path}:{number}: bind one value in each let statement"));
            }
        }
    }
    problems
}

/// Skips to the end of the parenthesis that was opened just before `code`.
fn after_closing_parenthesis(code: &str) -> &str {
    let mut depth = 1;
    for (at, symbol) in code.char_indices() {
        match symbol {
            '(' => depth += 1,
            ')' if depth == 1 => return &code[at + 1..],
            ')' => depth -= 1,
            _ => {}
        }
    }
    ""
}

#[test]
fn let_statements_build_no_tuple_only_to_split_it() {
    assert_none(&packed_lets(&read_all("", ".rs")));
}

#[test]
fn let_check_rejects_tuple_literal_but_not_call_or_match() {
    let lines = [
        "let (a, b) = (0..n).partition(f);",
        "let (Some(a), Some(b)) = (x, y) else { return };",
        "let (mut a, b) =",
        "    (f(x), y);",
    ];
    let files = files_of(&[("a.rs", &lines.join("\n"))]);
    assert_eq!(packed_lets(&files), ["a.rs:3: bind one value in each let statement"]);
}

/// Finds the names that one crate gives to several types with any `pub` visibility.
fn duplicate_types(files: &Files) -> Vec<String> {
    let declaration = regex(r"(?m)^ *pub(\([a-z_: ]+\))? (struct|enum|union|trait|type) (?<name>\w+)");
    let mut declared_in = SortedMap::new();
    let mut problems = Vec::new();
    for (path, text) in files {
        for found in declaration.captures_iter(text) {
            let name = &found["name"];
            if let Some(other) = declared_in.insert((crate_directory(path), name.to_owned()), path) {
                problems.push(format!("{other} and {path} both declare {name}"));
            }
        }
    }
    problems
}

#[test]
fn public_type_names_are_unique_within_crate() {
    assert_none(&duplicate_types(&sources()));
}

#[test]
fn type_check_rejects_shared_name_unless_private_or_in_nested_crate() {
    let files = files_of(&[
        ("outer/src/a.rs", "pub struct Lease;\nstruct Entry;"),
        ("outer/src/b.rs", "pub(crate) enum Lease {}\npub struct Entry;"),
        ("outer/inner/src/c.rs", "pub struct Lease;"),
    ]);
    assert_eq!(duplicate_types(&files), ["outer/src/a.rs and outer/src/b.rs both declare Lease"]);
}

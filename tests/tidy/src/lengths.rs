//! Checks the length of files and functions, apart from tests. "Readable code" in CONTRIBUTING.md says why.

use crate::repository::{Files, assert_none, files_of, is_test, regex, sources, without_tests};

const FILE_LINES_MAX: usize = 1_000;
const FUNCTION_LINES_MAX: usize = 120;

fn long_files(files: &Files, lines_max: usize) -> Vec<String> {
    let mut problems = Vec::new();
    for (path, text) in files.iter().filter(|(path, _)| !is_test(path)) {
        let length = without_tests(text).lines().count();
        if length > lines_max {
            problems.push(format!("{path} has {length} lines, the limit is {lines_max}: split it by subject"));
        }
    }
    problems
}

/// Relies on rustfmt, which indents the closing brace of a function like its signature.
fn long_functions(files: &Files, lines_max: usize) -> Vec<String> {
    let signature = regex(r"^(?<indent> *)(pub(\([a-z_: ]+\))? )?(const |async )?fn (?<name>\w+).*[^;}]$");
    let mut problems = Vec::new();
    for (path, text) in files.iter().filter(|(path, _)| !is_test(path)) {
        let lines: Vec<&str> = without_tests(text).lines().collect();
        for (start, line) in lines.iter().enumerate() {
            let Some(function) = signature.captures(line) else { continue };
            let Some(last) = lines[start..].iter().position(|line| ends_function(line, &function["indent"])) else {
                continue;
            };

            let length = last + 1;
            if length > lines_max {
                problems.push(format!("{path}: {} has {length} lines, the limit is {lines_max}", &function["name"]));
            }
        }
    }
    problems
}

/// Returns whether the line closes the body of a function, or the signature of one without a body.
fn ends_function(line: &str, indent: &str) -> bool {
    let Some(code) = line.strip_prefix(indent) else { return false };
    code == "}" || (code.starts_with(')') && code.ends_with(';'))
}

#[test]
fn files_stay_within_line_limit() {
    assert_none(&long_files(&sources(), FILE_LINES_MAX));
}

#[test]
fn functions_stay_within_line_limit() {
    assert_none(&long_functions(&sources(), FUNCTION_LINES_MAX));
}

#[test]
fn checks_reject_long_code_but_not_long_tests() {
    let text = "fn empty() {}\nfn short() {\n    a();\n}\npub fn long() {\n    loop {\n    }\n}";
    let files = files_of(&[("a.rs", text), ("a/tests.rs", text)]);
    assert_eq!(long_files(&files, 7), ["a.rs has 8 lines, the limit is 7: split it by subject"]);
    assert_eq!(long_functions(&files, 3), ["a.rs: long has 4 lines, the limit is 3"]);
}

//! Checks for tests and assertions that the build would leave out without a warning.

use crate::manifests::{Crate, crates};
use crate::repository::{Files, assert_none, crate_directory, files_of, read_all, regex, sources};
use toml::Value;

fn debug_assertions(files: &Files) -> Vec<String> {
    let users = files.iter().filter(|(_, text)| text.contains("debug_assert"));
    users
        .map(|(path, _)| format!("{path}: our crates have no debug assertions: use assert! or COSTLY_CHECKS"))
        .collect()
}

#[test]
fn sources_do_not_depend_on_debug_assertions() {
    assert_none(&debug_assertions(&sources()));
}

#[test]
fn assertion_check_rejects_only_debug_assertion() {
    let files = files_of(&[("a.rs", "debug_assert!(x);"), ("b.rs", "assert!(x);")]);
    assert_eq!(debug_assertions(&files), ["a.rs: our crates have no debug assertions: use assert! or COSTLY_CHECKS"]);
}

/// Returns the files of which Cargo makes a test program.
fn test_programs(files: &Files) -> Vec<&String> {
    let program = regex(r"/tests/[^/]+(/main)?\.rs$");
    files.keys().filter(|path| program.is_match(path)).collect()
}

/// The Makefile selects this program by its name, and would skip another.
#[test]
fn package_gregor_has_one_test_program() {
    let files = read_all("tools/gregor/tests", ".rs");
    assert_eq!(test_programs(&files), ["tools/gregor/tests/cluster.rs"], "make the others modules of cluster.rs");
}

#[test]
fn program_check_finds_both_forms_but_no_module() {
    let files = files_of(&[("x/tests/a.rs", ""), ("x/tests/a/part.rs", ""), ("x/tests/b/main.rs", "")]);
    assert_eq!(test_programs(&files), ["x/tests/a.rs", "x/tests/b/main.rs"]);
}

/// Returns whether a doc comment has a code block that rustdoc would test: an indented one, or a fenced one that is not
/// marked as `text`.
fn has_doctest(text: &str) -> bool {
    let mut is_fenced = false;
    let mut starts_paragraph = true;
    for line in text.lines().map(str::trim_start) {
        let doc = line.strip_prefix("///").or_else(|| line.strip_prefix("//!")).unwrap_or_default();
        if let Some(language) = doc.trim().strip_prefix("```") {
            if !is_fenced && language != "text" {
                return true;
            }
            is_fenced = !is_fenced;
        } else if !is_fenced && starts_paragraph && doc.starts_with("     ") {
            return true;
        }
        starts_paragraph = doc.is_empty();
    }
    false
}

/// Crates without doctests set `doctest = false`, which saves a run of rustdoc for each.
fn disabled_doctests(files: &Files, crates: &[Crate]) -> Vec<String> {
    let mut problems = Vec::new();
    for (path, _) in files.iter().filter(|(_, text)| has_doctest(text)) {
        let owner = crates.iter().find(|member| member.directory == crate_directory(path)).unwrap();
        let setting = owner.manifest.get("lib").and_then(|library| library.get("doctest"));
        if setting == Some(&Value::Boolean(false)) {
            problems.push(format!("{path} has a doctest: enable doctests in {}/Cargo.toml", owner.directory));
        }
    }
    problems
}

#[test]
fn crates_that_disable_doctests_have_none() {
    assert_none(&disabled_doctests(&sources(), &crates()));
}

#[test]
fn doctest_check_rejects_doctest_only_if_disabled() {
    let files = files_of(&[("a/src/lib.rs", "/// ```"), ("b/src/lib.rs", "/// ```")]);
    let crates = [Crate::example("a", "lib.doctest = false"), Crate::example("b", "")];
    assert_eq!(disabled_doctests(&files, &crates), ["a/src/lib.rs has a doctest: enable doctests in a/Cargo.toml"]);
}

#[test]
fn doctest_check_finds_code_blocks_but_not_text() {
    assert!(["/// ```\n/// ```", "//! ```no_run\n//! ```", "/// A:\n///\n///     a();"].into_iter().all(has_doctest));
    assert!(!has_doctest("/// ```text\n///\n///     a\n/// ```\n/// - A\n///     b"));
}

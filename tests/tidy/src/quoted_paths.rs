//! Checks that a path in backticks exists, if it starts with a top-level folder. Such paths go stale when files move.

use crate::repository::{Files, GENERATED, assert_none, exists, files_of, numbered_lines, read_all, regex};

fn missing_paths(files: &Files) -> Vec<String> {
    let quoted = regex(r"`(?<path>(?<folder>\.?[a-z]+)/[^` :#]*)[^`]*`");
    let mut problems = Vec::new();
    for (file, text) in files {
        for (number, line) in numbered_lines(text) {
            for found in quoted.captures_iter(prose(file, line)) {
                let path = &found["path"];
                if exists(&found["folder"]) && !exists(&fixed_part(path)) {
                    problems.push(format!("{file}:{number}: {path} does not exist"));
                }
            }
        }
    }
    problems
}

/// Returns the whole line of a page, and the comment of any other line.
fn prose<'a>(file: &str, line: &'a str) -> &'a str {
    if file.ends_with(".md") {
        return line;
    }
    let marker = if file.ends_with(".rs") { "//" } else { "#" };
    line.split_once(marker).map_or("", |(_, comment)| comment)
}

/// Returns the path up to its first placeholder, wildcard or generated directory.
fn fixed_part(path: &str) -> String {
    let varies = |name: &str| name.contains(['<', '*', '{']) || name.contains("NAME") || GENERATED.contains(&name);
    let components: Vec<&str> = path.split('/').take_while(|name| !varies(name)).collect();
    components.join("/")
}

#[test]
fn paths_in_pages_and_comments_exist() {
    let suffixes = [".md", ".rs", ".toml", ".py", "Makefile"];
    let mut files: Files = suffixes.iter().flat_map(|suffix| read_all("", suffix)).collect();
    // The next test quotes a missing path on purpose.
    files.remove(file!());
    assert_none(&missing_paths(&files));
}

#[test]
fn check_rejects_missing_path_but_not_placeholder_or_relative_path() {
    let comment = "// `tests/gone/<name>.rs`";
    let page = "`tests/tidy` `tests/<name>.rs` `handlers/fetch.rs`\n`tests/gone.rs`";
    assert_eq!(
        missing_paths(&files_of(&[("a.md", page), ("a.rs", comment)])),
        ["a.md:2: tests/gone.rs does not exist", "a.rs:1: tests/gone/<name>.rs does not exist"]
    );
}

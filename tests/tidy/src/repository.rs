//! Reads the files of the repository. All paths are relative to its root.

use crate::manifests::crates;
use collections::SortedMap;
use regex::Regex;
use std::fs;
use std::path::Path;

/// The text of each file, by its path.
pub(crate) type Files = SortedMap<String, String>;

/// The names of the directories that builds and runs create.
pub(crate) const GENERATED: &[&str] = &["target", "node_modules", "gregor-data", "gregor-runs"];

pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the crate is inside the workspace")
}

pub(crate) fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

pub(crate) fn exists(path: &str) -> bool {
    root().join(path).exists()
}

/// Reads the files below `directory` whose names end with `suffix`, except for hidden and generated ones.
pub(crate) fn read_all(directory: &str, suffix: &str) -> Files {
    let mut files = Files::new();
    for entry in fs::read_dir(root().join(directory)).unwrap() {
        let entry = entry.unwrap();
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.') || GENERATED.contains(&name.as_str()) {
            continue;
        }

        let path = Path::new(directory).join(&name).display().to_string();
        if entry.file_type().unwrap().is_dir() {
            files.extend(read_all(&path, suffix));
        } else if name.ends_with(suffix) {
            let text = read(&path);
            files.insert(path, text);
        }
    }
    files
}

/// Reads the `src` directory of every crate but this one, which has to quote what it bans.
pub(crate) fn sources() -> Files {
    let mut files = Files::new();
    for member in crates().iter().filter(|member| member.name != "tidy") {
        files.extend(read_all(&format!("{}/src", member.directory), ".rs"));
    }
    files
}

/// Returns the directory of the crate that owns a source file. That directory may contain other crates too.
pub(crate) fn crate_directory(source: &str) -> &str {
    let (directory, _) = source.split_once("/src/").expect("a source file is below `src`");
    directory
}

/// Returns the text of a file without its trailing test module.
pub(crate) fn without_tests(text: &str) -> &str {
    text.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or(text)
}

/// Returns whether a file contains only tests or test fixtures.
pub(crate) fn is_test(path: &str) -> bool {
    path.ends_with("tests.rs") || path.contains("/tests/") || path.ends_with("fixture.rs")
}

pub(crate) fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with("//")
}

/// Returns each line with its number, which starts at 1.
pub(crate) fn numbered_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(text.lines())
}

pub(crate) fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).unwrap()
}

/// Returns made-up files, from their paths and texts.
pub(crate) fn files_of(files: &[(&str, &str)]) -> Files {
    files.iter().map(|(path, text)| (path.to_string(), text.to_string())).collect()
}

/// Fails the test if there are problems, and prints all of them.
#[track_caller]
pub(crate) fn assert_none(problems: &[String]) {
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

//! Checks that pure files are pure, that no code chooses among ready futures at random, and that a simulated run does
//! not depend on the platform.

use crate::manifests::crates;
use crate::repository::{
    Files, assert_none, files_of, is_comment, is_test, numbered_lines, read, regex, sources, without_tests,
};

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
    "runtime::mutant",
    "runtime::mutated",
    "runtime::sometimes",
    "runtime::reachable",
    "runtime::mark",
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
            for name in IMPURE.iter().filter(|name| line.replace(".awaited", "").contains(**name)) {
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

/// The folders with code that runs in a simulation, or that generates its scenario.
const SIMULATED: &[&str] = &[
    "base/",
    "broker/",
    "client/",
    "controller/",
    "experiment/",
    "node/",
    "sim/checker/",
    "sim/src/",
    "tools/mirror/",
];

/// Something whose result depends on the C library, the processor, or the version or the options of the compiler.
struct PlatformDependence {
    pattern: &'static str,
    advice: &'static str,
    /// The starts of the paths in which it cannot change a run.
    harmless_in: &'static [&'static str],
}

const PLATFORM_DEPENDENCES: &[PlatformDependence] = &[
    PlatformDependence {
        pattern: r"from_raw_os_error|ErrorKind::\w+\.into\(\)|io::Error::from\(|(ok_or\(|\|_\| )(io::)?ErrorKind::",
        advice: "the text of this error depends on the platform: use io::Error::new with a text",
        // Real files and sockets.
        harmless_in: &["base/runtime/src/disk/", "base/runtime/src/http.rs", "base/runtime/src/net/"],
    },
    PlatformDependence {
        pattern: r"size_of::<([A-Z(]|\w+::)|size_of_val",
        advice: "the compiler chooses this size: write a number, and test that it is large enough",
        // The sizes of integers.
        harmless_in: &["base/protocol/src/internal/body.rs", "broker/storage/src/transaction_index.rs"],
    },
    PlatformDependence {
        pattern: r"\.capacity\(\)",
        advice: "the standard library chooses a capacity: decide by the length",
        harmless_in: &[
            // These decide only when memory is freed.
            "base/collections/src/chunks.rs",
            "base/protocol/src/compression.rs",
            "base/runtime/src/net/",
            "broker/src/remote_storage/wait.rs",
            "broker/src/share_partitions/fetching.rs",
            // A simulated socket chooses the capacity of the buffer that it reads into.
            "base/socket-server/src/server/connection",
        ],
    },
    PlatformDependence {
        pattern: r"\.(ln|ln_1p|log2|log10|exp|exp2|exp_m1|powf|powi|cbrt|hypot|sin|cos|tan|tanh)\(",
        advice: "the last digits depend on the C library: use integers, arithmetic or sqrt",
        harmless_in: &[],
    },
    PlatformDependence {
        pattern: r"sort_unstable_by|select_nth_unstable_by",
        advice: "the order of equal elements depends on the version of Rust: use a stable sort",
        harmless_in: &[],
    },
    PlatformDependence {
        pattern: r"\.hash\(&mut|hash_one|DefaultHasher|type_name(_of_val|::<)",
        advice: "the result depends on the version of Rust: write the bytes to an FnvHasher",
        // A canary, and states that a sweep only counts.
        harmless_in: &["base/runtime/src/simulation/canaries.rs", "sim/src/recording/states.rs"],
    },
    PlatformDependence {
        pattern: r"will_wake",
        advice: "the result depends on the optimizer: compare Waker::data",
        // These only save a clone.
        harmless_in: &["base/runtime/src/simulation/executor.rs", "base/runtime/src/sync/watch.rs"],
    },
];

fn is_in(path: &str, starts: &[&str]) -> bool {
    starts.iter().any(|start| path.starts_with(*start))
}

fn platform_dependences(files: &Files) -> Vec<String> {
    let mut problems = Vec::new();
    for PlatformDependence { pattern, advice, harmless_in } in PLATFORM_DEPENDENCES {
        let pattern = regex(pattern);
        for (path, text) in files {
            if !is_in(path, SIMULATED) || is_in(path, harmless_in) || is_test(path) || !pattern.is_match(text) {
                continue;
            }
            for (number, line) in numbered_lines(without_tests(text)) {
                if !is_comment(line) && pattern.is_match(line) {
                    problems.push(format!("{path}:{number}: {advice}"));
                }
            }
        }
    }
    problems
}

#[test]
fn simulated_code_does_not_depend_on_platform() {
    assert_none(&platform_dependences(&sources()));
}

#[test]
fn platform_check_rejects_size_of_struct_only_in_simulated_code() {
    let text = "size_of::<u64>()\nsize_of::<Entry>()";
    let problems = platform_dependences(&files_of(&[("broker/src/a.rs", text), ("tools/cli/src/a.rs", text)]));
    assert!(problems.len() == 1 && problems[0].starts_with("broker/src/a.rs:2: "), "{problems:?}");
}

/// The crates within a folder are found by a pattern.
#[test]
fn code_version_covers_each_crate_at_top_level() {
    let inputs = read("base/code-version/src/lib.rs");
    for member in crates().iter().filter(|member| !member.directory.contains('/')) {
        let input = format!("\"{}/src\"", member.directory);
        assert!(inputs.contains(&input), "add {input} to INPUTS in base/code-version/src/lib.rs");
    }
}

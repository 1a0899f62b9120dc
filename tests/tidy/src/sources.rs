//! Checks the dependencies between crates, the layers within them, pure files, length limits, type names, and the links
//! of the documentation.

use collections::{SortedMap, SortedSet};
use regex::Regex;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The workspace crates that each crate may depend on, besides `collections`.
const ALLOWED_DEPENDENCIES: &[(&str, &[&str])] = &[
    ("code-version", &[]),
    ("bench", &[]),
    ("collections", &[]),
    ("timeline-widget", &[]),
    ("macros", &[]),
    ("instrumentation", &["macros"]),
    ("protocol", &[]),
    ("runtime", &["instrumentation"]),
    ("metadata", &["protocol", "instrumentation"]),
    ("storage", &["protocol", "runtime"]),
    ("security", &["protocol", "runtime"]),
    ("connection", &["protocol", "runtime", "security"]),
    ("client", &["protocol", "connection", "runtime", "security"]),
    ("history", &["protocol", "client", "runtime"]),
    ("scenario", &["protocol", "metadata", "transactions", "client", "history"]),
    ("administration", &["protocol", "metadata", "client", "schemas", "security", "runtime"]),
    ("schemas", &[]),
    ("registry", &["client", "schemas", "runtime"]),
    (
        "console",
        &["protocol", "client", "scenario", "administration", "schemas", "registry", "timeline-widget", "runtime"],
    ),
    ("socket-server", &["protocol", "metadata", "runtime", "security"]),
    ("controller", &["protocol", "metadata", "connection", "socket-server", "runtime", "security", "instrumentation"]),
    ("groups", &["protocol", "instrumentation"]),
    ("transactions", &["protocol", "instrumentation"]),
    ("shares", &["protocol", "instrumentation"]),
    ("broker-events", &["protocol", "metadata", "storage", "groups", "shares", "transactions", "runtime"]),
    (
        "broker",
        &[
            "broker-events",
            "protocol",
            "metadata",
            "storage",
            "groups",
            "transactions",
            "shares",
            "connection",
            "socket-server",
            "runtime",
            "security",
            "instrumentation",
        ],
    ),
    ("node", &["protocol", "metadata", "storage", "controller", "broker", "runtime", "security"]),
    ("proxy", &["protocol", "runtime"]),
    (
        "service-testing",
        &[
            "protocol",
            "client",
            "administration",
            "schemas",
            "registry",
            "history",
            "proxy",
            "scenario",
            "sim",
            "supervisor",
            "runtime",
            "security",
        ],
    ),
    (
        "supervisor",
        &[
            "protocol",
            "metadata",
            "client",
            "administration",
            "registry",
            "proxy",
            "scenario",
            "node",
            "runtime",
            "security",
        ],
    ),
    (
        "checker",
        &[
            "protocol",
            "metadata",
            "storage",
            "groups",
            "transactions",
            "shares",
            "broker-events",
            "client",
            "history",
            "scenario",
            "runtime",
        ],
    ),
    (
        "sim",
        &[
            "checker",
            "history",
            "scenario",
            "node",
            "timeline-widget",
            "security",
            "protocol",
            "metadata",
            "storage",
            "groups",
            "transactions",
            "client",
            "controller",
            "broker",
            "runtime",
            "instrumentation",
        ],
    ),
    (
        "cli",
        &[
            "protocol",
            "metadata",
            "storage",
            "transactions",
            "shares",
            "client",
            "administration",
            "schemas",
            "registry",
            "console",
            "history",
            "socket-server",
            "controller",
            "broker",
            "node",
            "scenario",
            "supervisor",
            "runtime",
            "security",
        ],
    ),
    (
        "sim-commands",
        &[
            "protocol",
            "metadata",
            "client",
            "history",
            "broker",
            "supervisor",
            "sim",
            "service-testing",
            "cli",
            "runtime",
        ],
    ),
    ("gregor", &["cli"]),
    ("sim-program", &["sim", "sim-commands"]),
];

/// External crates, and the workspace crates that may depend on each.
const RESTRICTED_CRATES: &[(&str, &[&str])] = &[
    ("tokio", &["runtime"]),
    ("madsim", &["runtime"]),
    ("hyper", &["runtime"]),
    ("openraft", &["controller"]),
    ("openraft-rt", &["runtime"]),
    ("openraft-rt-tokio", &["runtime"]),
    ("kafka-protocol", &["protocol"]),
    ("clap", &["cli", "sim-commands", "bench"]),
    ("aws-lc-rs", &["security"]),
    ("rustls", &["runtime", "security"]),
];

/// The layers of `broker`. A file may refer only to modules in its own layer or a lower one.
const BROKER_LAYERS: &[(&str, u32)] = &[
    ("lib", 6),
    ("server", 5),
    ("report", 5),
    ("group_lag", 5),
    ("handlers", 4),
    ("lifecycle", 3),
    ("replication", 3),
    ("coordinator", 3),
    ("group_coordinator", 3),
    ("transaction_coordinator", 3),
    ("share_coordinator", 3),
    ("share_partitions", 3),
    ("voter_tracking", 3),
    ("reachability", 2),
    ("auto_creation", 2),
    ("replica_manager", 2),
    ("partition", 1),
    ("controller_link", 1),
    ("forwarding", 1),
    ("inter_broker", 1),
    ("metadata_cache", 1),
    ("config", 1),
    ("fetch_sessions", 1),
    ("controller_addresses", 0),
    ("batch_validation", 0),
    ("throttle", 0),
    ("topic_configs", 0),
    ("expiry", 0),
    ("failure", 0),
    ("metrics", 0),
];

/// The layers of `sim`, with the same rule.
const SIM_LAYERS: &[(&str, u32)] = &[
    ("lib", 15),
    ("batch", 14),
    ("report", 13),
    ("search", 12),
    ("scale", 11),
    ("service", 11),
    ("run", 10),
    ("workloads", 9),
    ("loading", 8),
    ("mutants", 7),
    ("world", 6),
    ("recording", 5),
    ("operations", 2),
    ("built_in", 0),
    ("clock", 0),
    ("external", 0),
];

/// The layers of `checker`, with the same rule.
const CHECKER_LAYERS: &[(&str, u32)] =
    &[("lib", 4), ("invariants", 3), ("ledger", 2), ("event", 1), ("access", 0), ("time", 0)];

/// The names and keywords that a file starting with `//! Pure.` must not use.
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

/// The directories whose pure files have automatic mutants.
const MUTATED: &[&str] = &[
    "broker/src/partition/",
    "broker/src/replication/",
    "controller/src/",
    "broker/groups/src/",
    "broker/shares/src/",
    "broker/transactions/src/",
];

/// The maximum length in lines of a file without its tests, and of a function.
const FILE_LINES_MAX: usize = 1_000;
const FUNCTION_LINES_MAX: usize = 120;

/// Exceptions to the length limits, with their current lengths. These numbers may only decrease.
const LONGER_FILES: &[(&str, usize)] = &[];
const LONGER_FUNCTIONS: &[(&str, usize)] = &[];

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the crate is inside the workspace").to_path_buf()
}

/// Returns a crate's directory, from the root of the workspace.
fn directory(name: &str) -> String {
    let folder = match name {
        "broker-events" => "events",
        "sim-commands" => "commands",
        "sim-program" => "program",
        _ => name,
    };
    let mut nested = ["base", "broker", "sim", "tools", "tests"].into_iter().map(|parent| format!("{parent}/{folder}"));
    nested.find(|path| root().join(path).exists()).unwrap_or_else(|| name.into())
}

fn crates() -> Vec<&'static str> {
    ALLOWED_DEPENDENCIES.iter().map(|(name, _)| *name).collect()
}

/// Returns the text of every Rust file in the crates' `src` directories, keyed by its path from the workspace root.
pub(crate) fn sources() -> SortedMap<String, String> {
    let mut found = SortedMap::new();
    for name in crates() {
        collect(&root().join(directory(name)).join("src"), &mut found);
    }
    found
}

/// Reads the Rust files below `folder`.
fn collect(folder: &Path, into: &mut SortedMap<String, String>) {
    for entry in fs::read_dir(folder).expect("a source folder is readable") {
        let path = entry.expect("a source folder is readable").path();
        if path.is_dir() {
            collect(&path, into);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let name = path.strip_prefix(root()).expect("the path is under the root").to_string_lossy().into_owned();
            into.insert(name, fs::read_to_string(&path).expect("a source file is UTF-8"));
        }
    }
}

/// Returns the text of a file without its trailing test module.
pub(crate) fn without_tests(text: &str) -> &str {
    text.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or(text)
}

/// Returns whether a file contains only tests or test fixtures.
pub(crate) fn is_test(name: &str) -> bool {
    name.ends_with("tests.rs") || name.contains("/tests/") || name.ends_with("fixture.rs")
}

/// Returns the names in a manifest's `[dependencies]` tables, excluding dev and build dependencies.
fn dependencies(manifest: &str) -> SortedSet<String> {
    let mut inside = false;
    let mut names = SortedSet::new();
    for line in manifest.lines() {
        if line.starts_with('[') {
            inside = line.ends_with("dependencies]") && !line.contains("dev-") && !line.contains("build-");
        } else if inside && let Some((name, _)) = line.split_once(['.', '=', ' ']) {
            names.insert(name.trim().to_string());
        }
    }
    names
}

#[test]
fn crates_depend_only_on_allowed_lower_layers() {
    for (name, allowed) in ALLOWED_DEPENDENCIES {
        let manifest =
            fs::read_to_string(root().join(directory(name)).join("Cargo.toml")).expect("a crate has a manifest");
        for dependency in dependencies(&manifest).iter().filter(|dependency| crates().contains(&dependency.as_str())) {
            let is_allowed = dependency == "collections" || allowed.contains(&dependency.as_str());
            assert!(is_allowed, "crate {name} may not depend on {dependency}");
        }
    }
}

#[test]
fn restricted_crates_are_used_only_by_their_owners() {
    for name in crates() {
        let manifest =
            fs::read_to_string(root().join(directory(name)).join("Cargo.toml")).expect("a crate has a manifest");
        let named = dependencies(&manifest);
        for (dependency, owners) in RESTRICTED_CRATES {
            assert!(
                owners.contains(&name) || !named.contains(*dependency),
                "crate {name} may not depend on {dependency}"
            );
        }
    }
}

/// `clippy.toml` cannot ban tokio's macro, because Clippy would also report each expansion of `runtime::select!`.
#[test]
fn tokio_select_is_used_only_by_its_wrapper_and_its_canary() {
    let allowed = ["base/runtime/src/lib.rs", "base/runtime/src/select.rs", "base/runtime/src/simulation/canaries.rs"];
    for (name, text) in sources().iter().filter(|(name, _)| !allowed.contains(&name.as_str())) {
        let is_used = text.contains("tokio::select") || text.contains("tokio_select");
        assert!(!is_used, "{name} uses tokio's select!, which picks a ready branch at random: use runtime::select!");
    }
}

#[test]
fn pure_files_use_no_io_clock_async_or_hash_collections() {
    for (name, text) in sources().iter().filter(|(_, text)| text.starts_with("//! Pure.")) {
        for (number, line) in
            without_tests(text).lines().enumerate().filter(|(_, line)| !line.trim_start().starts_with("//"))
        {
            // Instrumentation is allowed in pure files: it compiles to nothing in release builds.
            let instrumentation = [
                "runtime::mutated",
                "runtime::sometimes",
                "runtime::reachable",
                "runtime::buggify",
                "runtime::observe::Digest",
            ];
            if instrumentation.iter().any(|pattern| line.contains(pattern)) || line.contains("use runtime::observe") {
                continue;
            }
            for impure in IMPURE {
                assert!(!line.contains(impure), "{name}:{} is in a pure file and uses {impure}", number + 1);
            }
        }
    }
}

#[test]
fn state_machines_have_automatic_mutants() {
    let item = Regex::new(r"^((pub(\([a-z: ]+\))? )?fn |impl\b)").unwrap();
    let without_rules = Regex::new(r"(Display|Debug|Default|From<.*>) for|\{\}$").unwrap();
    for (name, text) in sources() {
        if !text.starts_with("//! Pure.") || !MUTATED.iter().any(|directory| name.starts_with(directory)) {
            continue;
        }
        let lines: Vec<&str> = without_tests(&text).lines().collect();
        for (at, line) in lines.iter().enumerate().filter(|(_, line)| item.is_match(line)) {
            let mut attributes = lines[..at].iter().rev().take_while(|line| line.starts_with("#["));
            let is_marked = attributes.any(|line| ["#[instrumentation::mutate]", "#[cfg(test)]"].contains(line));
            assert!(is_marked || without_rules.is_match(line), "{name}:{} needs #[instrumentation::mutate]", at + 1);
        }
    }
}

#[test]
fn modules_do_not_depend_on_higher_layers() {
    let sources = sources();
    for (folder, layers) in
        [("broker/src/", BROKER_LAYERS), ("sim/checker/src/", CHECKER_LAYERS), ("sim/src/", SIM_LAYERS)]
    {
        for (name, text) in sources.iter().filter(|(name, _)| !is_test(name)) {
            let Some(file) = name.strip_prefix(folder) else { continue };
            assert_eq!(check_layers(layers, file, text), Ok(()), "{name}");
        }
    }
}

/// Checks that a file, given by its path from `src`, refers to no module in a higher layer than its own.
fn check_layers(layers: &[(&str, u32)], file: &str, text: &str) -> Result<(), String> {
    let layer = |module: &str| layers.iter().find(|(name, _)| *name == module).map(|(_, layer)| *layer);
    let module = file.split(['/', '.']).next().expect("a path has a first component");
    let own = layer(module).ok_or_else(|| format!("{module} is missing from the layer table"))?;
    let code: Vec<&str> = without_tests(text).lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    match crate_modules(&code.join("\n")).into_iter().find(|named| layer(named) > Some(own)) {
        Some(higher) => Err(format!("{module} refers to {higher} in a higher layer")),
        None => Ok(()),
    }
}

#[test]
fn layer_check_rejects_upward_import_and_unlisted_module() {
    let check = |file, text| check_layers(&[("high", 1), ("low", 0)], file, text);
    assert_eq!(check("high.rs", "use crate::low;"), Ok(()));
    assert_eq!(check("low/part.rs", "use crate::high;"), Err("low refers to high in a higher layer".into()));
    assert_eq!(check("new.rs", ""), Err("new is missing from the layer table".into()));
}

/// Returns the first segment of each path that starts with `crate::`, including each path of `crate::{..}`.
fn crate_modules(text: &str) -> Vec<&str> {
    fn first_word(path: &str) -> Option<&str> {
        path.trim_start().split(|c: char| !c.is_alphanumeric() && c != '_').next().filter(|word| !word.is_empty())
    }
    let mut modules = Vec::new();
    for path in text.match_indices("crate::").map(|(at, prefix)| &text[at + prefix.len()..]) {
        modules.extend(first_word(path));
        if !path.starts_with('{') {
            continue;
        }
        let mut depth = 0;
        for (at, character) in path.char_indices() {
            depth += i32::from(character == '{') - i32::from(character == '}');
            match (depth, character) {
                (0, _) => break,
                (1, '{' | ',') => modules.extend(first_word(&path[at + 1..])),
                _ => {}
            }
        }
    }
    modules
}

#[test]
fn layer_check_sees_every_path_of_grouped_import() {
    let text = "use crate::{
    config::{server, Limits},
    handlers,
};
use crate::event::{a, b};";
    assert_eq!(crate_modules(text), ["config", "handlers", "event"]);
}

#[test]
fn files_stay_within_line_limit() {
    for (name, text) in sources().iter().filter(|(name, _)| !is_test(name)) {
        let lines = without_tests(text).lines().count();
        let cap = LONGER_FILES.iter().find(|(known, _)| known == name).map_or(FILE_LINES_MAX, |(_, cap)| *cap);
        assert!(lines <= cap, "{name} has {lines} lines, the limit is {cap}: split it into modules");
    }
}

#[test]
fn functions_stay_within_line_limit() {
    let signature = Regex::new(r"^(pub(\([a-z: ]+\))? )?(const |async )?fn (?<name>\w+)").unwrap();
    for (name, text) in sources().iter().filter(|(name, _)| !is_test(name)) {
        let mut open: Option<(usize, usize, String)> = None;
        for (number, line) in without_tests(text).lines().enumerate() {
            let indent = line.len() - line.trim_start().len();
            let trimmed = line.trim_start();
            if open.is_none() && signature.is_match(trimmed) && !trimmed.ends_with(';') {
                let function = signature.captures(trimmed).expect("the line matches")["name"].to_string();
                open = Some((number, indent, function));
            }
            if let Some((start, own, function)) = &open
                && trimmed == "}"
                && indent == *own
            {
                let length = number - start + 1;
                let location = format!("{name}:{function}");
                let cap = LONGER_FUNCTIONS
                    .iter()
                    .find(|(known, _)| *known == location)
                    .map_or(FUNCTION_LINES_MAX, |(_, cap)| *cap);
                assert!(length <= cap, "{location} has {length} lines, the limit is {cap}");
                open = None;
            }
        }
    }
}

#[test]
fn sources_contain_no_unfinished_work_markers() {
    for (name, text) in sources() {
        for pattern in ["todo!(", "unimplemented!(", "dbg!(", "FIXME", "XXX", "for now", "#[ignore"] {
            assert!(!text.contains(pattern), "{name} contains '{pattern}'");
        }
    }
}

/// No build has debug assertions, so such a check would never run.
#[test]
fn sources_do_not_depend_on_debug_assertions() {
    for (name, text) in sources() {
        assert!(!text.contains("debug_assert"), "{name} has a debug assertion: use `assert!`, or `COSTLY_CHECKS`");
    }
}

/// The Makefile selects this program by its name, and would skip another.
#[test]
fn package_gregor_has_one_test_program() {
    let entries = fs::read_dir(root().join("tools/gregor/tests")).expect("the folder is readable").flatten();
    let is_program = |path: &PathBuf| path.extension().is_some_and(|it| it == "rs") || path.join("main.rs").exists();
    let programs: Vec<PathBuf> = entries.map(|entry| entry.path()).filter(is_program).collect();
    assert_eq!(programs, [root().join("tools/gregor/tests/cluster.rs")], "make the others modules of cluster.rs");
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
#[test]
fn crates_that_disable_doctests_have_none() {
    for (name, _) in sources().iter().filter(|(_, text)| has_doctest(text)) {
        let owner = name.split("/src/").next().expect("a path has a first component");
        let manifest = fs::read_to_string(root().join(owner).join("Cargo.toml")).expect("a crate has a manifest");
        assert!(!manifest.contains("doctest = false"), "{name} has a doctest: enable doctests in {owner}/Cargo.toml");
    }
}

#[test]
fn doctest_check_finds_code_blocks_but_not_text() {
    assert!(["/// ```\n/// ```", "//! ```no_run\n//! ```", "/// A:\n///\n///     a();"].into_iter().all(has_doctest));
    assert!(!has_doctest("/// ```text\n///\n///     a\n/// ```\n/// - A\n///     b"));
}

/// Returns the type names that `files` declare more than once with any `pub` visibility, and the files of each.
fn duplicate_types<'a>(files: impl Iterator<Item = (&'a str, &'a str)>) -> Vec<(&'a str, Vec<&'a str>)> {
    let declaration = Regex::new(r"(?m)^ *pub(\([a-z: ]+\))? (struct|enum|union|trait|type) (?<name>\w+)")
        .expect("the pattern is valid");
    let mut declared: SortedMap<&str, Vec<&str>> = SortedMap::new();
    for (file, text) in files {
        for name in declaration.captures_iter(text).filter_map(|captures| captures.name("name")) {
            declared.entry(name.as_str()).or_default().push(file);
        }
    }
    declared.into_iter().filter(|(_, files)| files.len() > 1).collect()
}

#[test]
fn public_type_names_are_unique_within_crate() {
    let sources = sources();
    for name in crates() {
        let own = sources.iter().filter(|(file, _)| file.starts_with(&format!("{}/", directory(name))));
        let duplicates = duplicate_types(own.map(|(file, text)| (file.as_str(), text.as_str())));
        assert!(duplicates.is_empty(), "types of {name} share a name: {duplicates:?}");
    }
}

#[test]
fn type_check_rejects_shared_public_name_but_not_private_one() {
    let files = [("a", "pub struct Lease;\nstruct Entry;"), ("b", "pub(crate) enum Lease {}\npub struct Entry;")];
    assert_eq!(duplicate_types(files.into_iter()), [("Lease", vec!["a", "b"])]);
}

/// Returns the lines of a Markdown page that are not in a code block.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    page.lines().filter(move |line| {
        is_code ^= line.trim_start().starts_with("```");
        !is_code
    })
}

/// Returns the relative links of the page at `path`, each as a file and an anchor, which is empty if it has none.
fn links(path: &Path, page: &str) -> Vec<(PathBuf, String)> {
    let link = Regex::new(r"\]\(([^)#:]*)#?([^):]*)\)").expect("the pattern is valid");
    let found = prose(page).flat_map(|line| link.captures_iter(line)).map(|found| {
        let file = if found[1].is_empty() { path.to_owned() } else { path.with_file_name(&found[1]) };
        (file.canonicalize().unwrap_or(file), found[2].to_owned())
    });
    found.collect()
}

/// Returns the anchors of a page's headings, as GitHub and mdBook form them.
fn anchors(page: &str) -> Vec<String> {
    let headings = prose(page).filter(|line| line.starts_with('#')).map(|line| line.trim_start_matches('#').trim());
    let is_dropped = |letter: char| !letter.is_alphanumeric() && !"-_ ".contains(letter);
    headings.map(|heading| heading.to_lowercase().replace(is_dropped, "").replace(' ', "-")).collect()
}

#[test]
fn book_has_every_page_and_no_broken_link() {
    let read = |path: &Path| fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let docs = root().join("docs").canonicalize().expect("the folder exists");
    let contents = docs.join("SUMMARY.md");
    let chapters = links(&contents, &read(&contents)).into_iter().map(|(file, _)| file);
    let pages: SortedSet<PathBuf> = chapters.chain([contents.clone()]).collect();
    let is_missing = |file: &Path| file.extension().is_some_and(|it| it == "md") && !pages.contains(file);

    let files = fs::read_dir(&docs).expect("the folder is readable").flatten().map(|entry| entry.path());
    let mut problems: Vec<String> =
        files.filter(|file| is_missing(file)).map(|file| format!("{} is not in SUMMARY.md", file.display())).collect();
    for page in &pages {
        for (file, anchor) in links(page, &read(page)) {
            let problem = if !file.exists() {
                "does not exist"
            } else if is_missing(&file) {
                "is not in SUMMARY.md"
            } else if !anchor.is_empty() && !anchors(&read(&file)).contains(&anchor) {
                "has no such heading"
            } else {
                continue;
            };
            problems.push(format!("{}: {}#{anchor} {problem}", page.display(), file.display()));
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

//! Checks that the modules of the largest crates form layers, and that those of a partition import in no cycle.

use crate::imports::{ImportGraph, import_graph, paths, top_level_module};
use crate::repository::{Files, assert_none, files_of, is_test, sources};
use collections::SortedSet;
use std::collections::VecDeque;

/// The top-level modules of a crate, highest layer first. A module may use its own layer and those below it.
type Layers = &'static [&'static [&'static str]];

const BROKER_LAYERS: Layers = &[
    &["lib"],
    &["server", "report", "group_lag"],
    &["handlers"],
    &["conditions"],
    &[
        "lifecycle",
        "replication",
        "coordinator",
        "group_coordinator",
        "transaction_coordinator",
        "share_coordinator",
        "share_partitions",
        "voter_tracking",
    ],
    &["reachability", "auto_creation", "replica_manager"],
    &["partition", "metadata_cache", "fetch_sessions"],
    &["remote_storage", "controller_link", "forwarding", "inter_broker", "config"],
    &["controller_addresses", "batch_validation", "throttle", "topic_configs", "failure", "metrics"],
    &["clock", "current_image", "delayed_fetch", "expiry", "not_ready"],
];

const SIM_LAYERS: Layers = &[
    &["lib"],
    &["search"],
    &["run"],
    &["workloads"],
    &["loading"],
    &["mutants"],
    &["world"],
    &["recording"],
    &["operations"],
    &["built_in", "clock", "external"],
];

const ANALYSIS_LAYERS: Layers = &[
    &["lib"],
    &["batch", "check_command", "report", "state", "trace"],
    &["failure", "findings", "run_history"],
    &["event_log", "references"],
];

const CHECKER_LAYERS: Layers = &[&["lib"], &["invariants"], &["ledger"], &["event"], &["access", "time"]];

/// Checks the files whose paths start with `src`.
fn upward_imports(files: &Files, src: &str, layers: Layers) -> Vec<String> {
    let mut problems = Vec::new();
    for (path, text) in files.iter().filter(|(path, _)| !is_test(path)) {
        let Some(module) = path.strip_prefix(src).map(top_level_module) else { continue };
        let Some(own_layer) = layers.iter().position(|layer| layer.contains(&module)) else {
            problems.push(format!("{path}: {module} is in no layer"));
            continue;
        };

        let higher_modules = layers[..own_layer].concat();
        for named in paths(text) {
            let imported = named.strip_prefix("crate::").and_then(|rest| rest.split("::").next());
            if imported.is_some_and(|imported| higher_modules.contains(&imported)) {
                problems.push(format!("{path}: {named} is in a higher layer"));
            }
        }
    }
    problems
}

#[test]
fn modules_do_not_depend_on_higher_layers() {
    let sources = sources();
    let mut problems = upward_imports(&sources, "broker/src/", BROKER_LAYERS);
    problems.extend(upward_imports(&sources, "sim/src/", SIM_LAYERS));
    problems.extend(upward_imports(&sources, "sim/analysis/src/", ANALYSIS_LAYERS));
    problems.extend(upward_imports(&sources, "sim/checker/src/", CHECKER_LAYERS));
    assert_none(&problems);
}

#[test]
fn layer_check_rejects_upward_import_and_unlisted_module() {
    let files = files_of(&[("high.rs", "use crate::low;"), ("low/part.rs", "use crate::high;"), ("new.rs", "")]);
    assert_eq!(
        upward_imports(&files, "", &[&["high"], &["low"]]),
        ["low/part.rs: crate::high is in a higher layer", "new.rs: new is in no layer"]
    );
}

/// Returns enough cycles to name every module that is in one.
fn cycles(graph: &ImportGraph) -> Vec<String> {
    let mut reported = SortedSet::new();
    let mut problems = Vec::new();
    for module in graph.keys() {
        if !reported.contains(module.as_str())
            && let Some(cycle) = shortest_cycle(graph, module)
        {
            problems.push(cycle.join(" -> ").replace("crate::", ""));
            reported.extend(cycle);
        }
    }
    problems
}

/// Searches breadth-first for a chain of imports from `start` back to it.
fn shortest_cycle<'a>(graph: &'a ImportGraph, start: &'a str) -> Option<Vec<&'a str>> {
    let mut visited = SortedSet::new();
    let mut chains = VecDeque::from([vec![start]]);
    while let Some(chain) = chains.pop_front() {
        let Some(imports) = graph.get(*chain.last().unwrap()) else { continue };
        for imported in imports {
            let mut longer = chain.clone();
            longer.push(imported);
            if imported == start {
                return Some(longer);
            }
            if visited.insert(imported) {
                chains.push_back(longer);
            }
        }
    }
    None
}

#[test]
fn partition_has_no_import_cycle() {
    assert_none(&cycles(&import_graph(&sources(), "broker/src/", "partition")));
}

#[test]
fn cycle_check_rejects_parent_that_imports_its_user_but_not_one_that_reexports_it() {
    let child = ("top/child.rs", "use super::Parent;");
    let importing = files_of(&[("top.rs", "mod child;\nuse child::Child;"), child]);
    assert_eq!(cycles(&import_graph(&importing, "", "top")), ["top -> top::child -> top"]);

    let reexporting = files_of(&[("top.rs", "mod child;\npub use child::Child;"), child]);
    assert_none(&cycles(&import_graph(&reexporting, "", "top")));
}

#[test]
fn cycle_check_follows_reexport_to_sibling() {
    let files = files_of(&[
        ("top.rs", "pub use a::A;"),
        ("top/a.rs", "fn f() { crate::top::b::g() }"),
        ("top/b.rs", "use super::A;"),
    ]);
    assert_eq!(cycles(&import_graph(&files, "", "top")), ["top::a -> top::b -> top::a"]);
}

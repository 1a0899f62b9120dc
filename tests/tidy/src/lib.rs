//! Tests that read the repository, and enforce the rules of ARCHITECTURE.md and CONTRIBUTING.md that Clippy cannot.
//!
//! A check is a function that returns a line for each problem. One test applies it to the repository, and another to a
//! small violation, which shows that the check can fail.

#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests read the source tree")]

// What the checks read.
mod imports;
mod manifests;
mod repository;

// The checks.
mod audit;
mod build_graph;
mod config_table;
mod core_rules;
mod dependencies;
mod determinism;
mod folders;
mod formats;
mod lengths;
mod links;
mod modules;
mod quoted_paths;
mod released_reference;
mod skipped_tests;
mod style;
mod verdicts;

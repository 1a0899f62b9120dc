//! Tests that read the repository, and enforce the rules of ARCHITECTURE.md and CONTRIBUTING.md that Clippy cannot.

#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests read the source tree")]

mod build_graph;
mod config_table;
mod formats;
mod sources;

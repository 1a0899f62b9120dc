//! End-to-end tests of the program `gregor-sim`, and the built-in scenarios. Apart from `real_clusters`, they
//! mostly compute.

#![allow(clippy::disallowed_methods, reason = "these tests use real files and processes")]

mod assertions;
mod calibration;
mod check;
mod commands;
mod cures;
mod delegation;
mod downloaded;
mod hashes;
mod real_clusters;
mod samples;
mod scenarios;
mod search;
mod secrets;
mod trace;

/// Returns the path of `gregor-sim`. The shell of `.cargo/rustc` drops Cargo's variable, whose name has a hyphen.
fn program() -> std::path::PathBuf {
    let tests = std::env::current_exe().expect("the test program has a path");
    let mut candidates = tests.ancestors().map(|directory| directory.join("gregor-sim"));
    candidates.find(|path| path.is_file()).expect("Cargo builds the test program below the directory of gregor-sim")
}

/// Returns the path of `gregor`, which is beside `gregor-sim`. It belongs to another package.
fn gregor_path() -> std::path::PathBuf {
    let path = program().with_file_name("gregor");
    assert!(path.is_file(), "{} is missing: run `make build` first", path.display());
    path
}

//! Checks what Cargo builds for production, for development and for a user of the client.

use std::{collections::BTreeSet, process::Command};

/// Returns a line with the name, version and features of each package that `cargo tree` lists with these arguments.
fn packages(arguments: &str) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
        .args(["tree", "--frozen", "--color=never", "--prefix=none", "--format={p} {f}"])
        .args(arguments.split(' '))
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

fn has(packages: &BTreeSet<String>, name: &str) -> bool {
    packages.iter().any(|line| line.split(' ').next() == Some(name))
}

#[test]
fn only_feature_simulation_links_simulator() {
    let production = packages("--edges=no-dev");
    let development = packages("--edges=no-dev --features=simulation");
    for name in ["madsim", "gregor-sim"] {
        assert!(!has(&production, name) && has(&development, name), "{name}");
    }
}

/// A dev-dependency that enables a feature of a shared crate would make `make test` compile everything above it again.
#[test]
fn tests_reuse_development_build() {
    let build = packages("--workspace --features=simulation --edges=no-dev");
    let tests = packages("--workspace --features=simulation");
    let rebuilt: Vec<_> = build.difference(&tests).collect();
    assert!(rebuilt.is_empty(), "tests enable more features of {rebuilt:?}: enable them in Cargo.toml too");
}

#[test]
fn client_needs_neither_raft_nor_simulator() {
    let client = packages("--package=gregor-client --edges=no-dev");
    assert!(has(&client, "tokio"));
    for name in ["madsim", "openraft", "openraft-rt"] {
        assert!(!has(&client, name), "{name}");
    }
}

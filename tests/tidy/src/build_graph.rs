//! Checks what Cargo builds for production, for development and for a user of the client.

use crate::manifests::crates;
use crate::repository::{exists, read};
use collections::SortedSet;
use std::process::Command;
use toml::{Table, Value};

/// Returns a line with the name, version and features of each package that `cargo tree` lists with these arguments.
///
/// It may download packages, because a plain `cargo test` has not fetched those that only the simulator needs.
fn packages(arguments: &str) -> SortedSet<String> {
    let output = Command::new(env!("CARGO"))
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
        .args(["tree", "--locked", "--color=never", "--prefix=none", "--format={p} {f}"])
        .args(arguments.split(' '))
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

fn has(packages: &SortedSet<String>, name: &str) -> bool {
    packages.iter().any(|line| line.split(' ').next() == Some(name))
}

#[test]
fn production_build_has_no_simulation() {
    let production = packages("--edges=no-dev");
    let development = packages("--workspace --edges=no-dev");
    for name in ["gregor-sim", "gregor-deployment-check", "gregor-service-testing"] {
        assert!(!has(&production, name) && has(&development, name), "{name}");
    }
    assert!(!has(&production, "madsim"));
    assert_eq!(has(&development, "madsim"), cfg!(madsim));
    let has_feature = |line: &&String| line.rsplit(' ').next().is_some_and(|features| features.contains("simulation"));
    assert_eq!(production.iter().find(has_feature), None);
}

/// Otherwise `cargo test -p CRATE -p gregor-sim-program --lib` would compile the dependencies again.
#[test]
fn simulator_enables_every_feature_of_workspace() {
    let workspace = packages("--workspace --edges=no-dev");
    let simulator = packages("--package=gregor-sim-program --edges=no-dev");
    let others: Vec<_> = workspace.difference(&simulator).filter_map(|line| line.split_whitespace().next()).collect();
    assert_eq!(others, ["gregor", "gregor-tidy"]);
}

/// Its users are recompiled after each edit of a scenario or of any source file.
#[test]
fn only_programs_depend_on_code_version() {
    let users = packages("--workspace --edges=no-dev --invert=gregor-code-version");
    let names: SortedSet<&str> = users.iter().filter_map(|line| line.split_whitespace().next()).collect();
    assert_eq!(names, SortedSet::from(["gregor", "gregor-code-version", "gregor-sim-program"]));
}

/// A dev-dependency that enables a feature of a shared crate would make `make test` compile everything above it again.
#[test]
fn tests_reuse_development_build() {
    let build = packages("--workspace --edges=no-dev");
    let tests = packages("--workspace");
    let rebuilt: Vec<_> = build.difference(&tests).collect();
    assert!(rebuilt.is_empty(), "tests enable more features of {rebuilt:?}: enable them in Cargo.toml too");
}

#[test]
fn plain_cargo_test_selects_all_tests_outside_sim() {
    let root: Table = read("Cargo.toml").parse().unwrap();
    let members = root["workspace"]["members"].as_array().unwrap();
    let default_members = root["workspace"]["default-members"].as_array().unwrap();

    for member in crates().iter().filter(|member| member.folder() != "sim") {
        let directory = Value::from(member.directory.as_str());
        if members.contains(&directory) && !default_members.contains(&directory) {
            let setting = member.manifest.get("lib").and_then(|library| library.get("test"));
            let has_tests = setting != Some(&Value::Boolean(false)) || exists(&format!("{}/tests", member.directory));
            assert!(!has_tests, "add {directory} to default-members in Cargo.toml");
        }
    }
}

/// Otherwise `cargo test` would test other code than `make test`, and compile it again.
#[test]
fn plain_cargo_test_has_features_of_workspace() {
    let plain = packages("--edges=normal,build,dev");
    let workspace = packages("--workspace --edges=normal,build,dev");
    let different: Vec<_> = plain.difference(&workspace).collect();
    assert!(different.is_empty(), "the crates in sim/ enable more features of {different:?}");
}

/// Returns the packages for which a profile switches debug assertions on.
fn packages_with_debug_assertions(profile: &Value) -> Vec<&str> {
    let has_assertions = |settings: &Value| settings.get("debug-assertions") == Some(&Value::Boolean(true));
    assert!(!has_assertions(profile), "a whole profile has debug assertions");

    let packages = profile["package"].as_table().unwrap();
    packages.iter().filter(|(_, settings)| has_assertions(settings)).map(|(name, _)| name.as_str()).collect()
}

#[test]
fn openraft_checks_itself_in_development_and_simulator_but_not_in_release() {
    let root: Table = read("Cargo.toml").parse().unwrap();
    let profiles = &root["profile"];
    assert_eq!(packages_with_debug_assertions(&profiles["dev"]), ["openraft", "validit"]);
    assert_eq!(packages_with_debug_assertions(&profiles["simulator"]), ["openraft", "validit"]);
    assert_eq!(packages_with_debug_assertions(&profiles["release"]), Vec::<&str>::new());
}

#[test]
fn client_needs_neither_raft_nor_simulator() {
    let client = packages("--package=gregor-client --edges=no-dev");
    assert!(has(&client, "tokio"));
    for name in ["madsim", "object_store", "openraft", "openraft-rt"] {
        assert!(!has(&client, name), "{name}");
    }
}

//! Reads the crates and their dependencies from the manifests, and checks that each says what it is.

use crate::repository::{assert_none, read};
use collections::SortedSet;
use toml::{Table, Value};

/// The benchmarks are a workspace of their own, and follow the same rules.
const BENCH: &str = "tests/bench";

pub(crate) struct Crate {
    /// The name of the package, without `gregor-`.
    pub(crate) name: String,
    pub(crate) directory: String,
    pub(crate) manifest: Table,
}

impl Crate {
    pub(crate) fn parse(directory: &str, manifest: &str) -> Self {
        let manifest: Table = manifest.parse().unwrap();
        let name = short_name(manifest["package"]["name"].as_str().unwrap()).to_owned();
        Self { name, directory: directory.to_owned(), manifest }
    }

    /// Returns a made-up crate that is named after its directory, and whose manifest has these other `keys`.
    pub(crate) fn example(directory: &str, keys: &str) -> Self {
        let name = directory.rsplit('/').next().unwrap();
        Self::parse(directory, &format!("package.name = '{name}'\n{keys}"))
    }

    /// Returns the top-level folder that contains the crate.
    pub(crate) fn folder(&self) -> &str {
        self.directory.split('/').next().unwrap()
    }

    /// Returns the crates that one `section` of the manifest lists for any platform, such as `build-dependencies`.
    pub(crate) fn listed_in(&self, section: &str) -> Vec<&str> {
        let mut tables = Vec::from_iter(self.manifest.get(section));
        if let Some(Value::Table(platforms)) = self.manifest.get("target") {
            tables.extend(platforms.values().filter_map(|platform| platform.get(section)));
        }

        let mut names = Vec::new();
        for (key, dependency) in tables.into_iter().filter_map(Value::as_table).flatten() {
            let package = dependency.get("package").and_then(Value::as_str).unwrap_or(key);
            names.push(short_name(package));
        }
        names
    }
}

fn short_name(package: &str) -> &str {
    package.strip_prefix("gregor-").unwrap_or(package)
}

/// Returns the members of the workspace and the benchmarks. For Cargo, a dependency with a path is a member too.
pub(crate) fn crates() -> Vec<Crate> {
    let root: Table = read("Cargo.toml").parse().unwrap();
    let members = root["workspace"]["members"].as_array().unwrap();
    let dependencies = root["workspace"]["dependencies"].as_table().unwrap();
    let paths = dependencies.values().filter_map(|dependency| dependency.get("path"));

    let mut directories: SortedSet<&str> = members.iter().chain(paths).filter_map(Value::as_str).collect();
    directories.insert(BENCH);
    directories.iter().map(|directory| Crate::parse(directory, &read(&format!("{directory}/Cargo.toml")))).collect()
}

fn missing_descriptions(crates: &[Crate]) -> Vec<String> {
    let undescribed = crates.iter().filter(|member| member.manifest["package"].get("description").is_none());
    undescribed.map(|member| format!("{}/Cargo.toml needs a description", member.directory)).collect()
}

#[test]
fn each_crate_has_description() {
    assert_none(&missing_descriptions(&crates()));
}

#[test]
fn check_rejects_crate_without_description() {
    let crates = [Crate::example("a", "package.description = 'A'"), Crate::example("b", "")];
    assert_eq!(missing_descriptions(&crates), ["b/Cargo.toml needs a description"]);
}

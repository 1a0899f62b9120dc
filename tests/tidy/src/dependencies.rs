//! Checks the dependencies of each crate against `tests/tidy/dependencies.toml`.

use crate::manifests::{Crate, crates};
use crate::repository::{assert_none, read};
use toml::{Table, Value};

fn forbidden_dependencies(crates: &[Crate], rules: &str) -> Vec<String> {
    let rules: Table = rules.parse().unwrap();
    let mut problems = Vec::new();
    for user in crates {
        let Some(allowed) = rules["may-use"].get(&user.name) else {
            problems.push(format!("{} is missing from dependencies.toml", user.name));
            continue;
        };

        for dependency in user.listed_in("dependencies") {
            let is_ours = crates.iter().any(|other| other.name == dependency);
            let is_allowed = if is_ours {
                dependency == "collections" || contains(allowed, dependency)
            } else {
                rules["only-used-by"].get(dependency).is_none_or(|owners| contains(owners, &user.name))
            };
            if !is_allowed {
                problems.push(format!("{} may not depend on {dependency}", user.name));
            }
        }
    }
    problems
}

fn contains(list: &Value, name: &str) -> bool {
    list.as_array().unwrap().contains(&Value::from(name))
}

#[test]
fn crates_have_only_allowed_dependencies() {
    assert_none(&forbidden_dependencies(&crates(), &read("tests/tidy/dependencies.toml")));
}

#[test]
fn check_rejects_unlisted_dependency_and_unlisted_crate() {
    let rules = "may-use = { runtime = [], groups = [] }\nonly-used-by.tokio = ['runtime']";
    let crates = [
        Crate::example("runtime", "dependencies = { tokio = '1', bytes = '1' }\ndev-dependencies.groups = '1'"),
        Crate::example("groups", "dependencies.runtime = '1'\ntarget.unix.dependencies.io.package = 'tokio'"),
        Crate::example("new", ""),
    ];
    assert_eq!(
        forbidden_dependencies(&crates, rules),
        ["groups may not depend on runtime", "groups may not depend on tokio", "new is missing from dependencies.toml"]
    );
}

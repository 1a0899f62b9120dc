//! Finds out which modules of a crate import which, from the paths in their text.
//!
//! A module imports another if it names one of its items, in a `use` or in any other path. A parent does not import a
//! child by declaring it or by re-exporting its items: the user of such an item imports the child. Method calls have
//! no path, and are not seen.

use crate::repository::{Files, is_test, regex, without_tests};
use collections::{SortedMap, SortedSet};
use regex::Regex;
use std::mem::take;
use std::sync::LazyLock;

/// The modules that each module imports. A module has its full name, such as `crate::partition::state`.
pub(crate) type ImportGraph = SortedMap<String, SortedSet<String>>;

/// Comments and visibilities, whose paths import nothing.
static IGNORED: LazyLock<Regex> = LazyLock::new(|| regex(r"(?m)(^| )//.*|\(in [a-z_:]+\)"));
static ALIAS: LazyLock<Regex> = LazyLock::new(|| regex(r" as \w+(?<end>[,;}])"));
static REEXPORT: LazyLock<Regex> = LazyLock::new(|| regex(r"(?m)^pub(\([a-z_: ]+\))? use [^;]+;"));

/// Returns the paths in a file, apart from its tests. `a::{b, c::d}` yields `a::b` and `a::c::d`.
pub(crate) fn paths(text: &str) -> Vec<String> {
    let code = IGNORED.replace_all(without_tests(text), " ");
    let code = ALIAS.replace_all(&code, "$end");
    let mut paths = Vec::new();
    let mut open_groups: Vec<String> = Vec::new();
    let mut path = String::new();
    for symbol in code.chars() {
        if symbol.is_alphanumeric() || symbol == '_' || symbol == ':' {
            path.push(symbol);
            continue;
        }
        if symbol == '{' && path.ends_with("::") {
            open_groups.push(take(&mut path));
            continue;
        }

        if path.contains("::") || (!path.is_empty() && !open_groups.is_empty()) {
            paths.push(open_groups.concat() + &path);
        }
        path.clear();
        if symbol == '}' {
            open_groups.pop();
        }
    }
    paths
}

/// The text of each module of a crate, by its full name.
struct Modules<'a>(SortedMap<String, &'a str>);

impl Modules<'_> {
    /// Returns the module to which `path` leads from the module `start`. A path of another crate stays at `start`.
    fn resolve(&self, start: &str, path: &str) -> String {
        let mut module = start.to_owned();
        for segment in path.split("::") {
            let child = format!("{module}::{segment}");
            match segment {
                "crate" => module = segment.to_owned(),
                "super" => module.truncate(module.rfind("::").unwrap_or(module.len())),
                "self" => {}
                _ if self.0.contains_key(&child) => module = child,
                _ => return self.origin(&module, segment),
            }
        }
        module
    }

    /// Returns the descendant from which `module` re-exports `item`, or else `module` itself.
    fn origin(&self, module: &str, item: &str) -> String {
        let suffix = format!("::{item}");
        for path in reexports(self.0.get(module).unwrap_or(&"")) {
            if path.ends_with(&suffix) && self.starts_at_child(module, &path) {
                return self.resolve(module, &path);
            }
        }
        module.to_owned()
    }

    fn starts_at_child(&self, module: &str, path: &str) -> bool {
        let first = path.trim_start_matches("self::").split("::").next().unwrap();
        self.0.contains_key(&format!("{module}::{first}"))
    }

    fn imports(&self, module: &str, text: &str) -> SortedSet<String> {
        let mut named: SortedSet<String> = paths(&REEXPORT.replace_all(text, "")).into_iter().collect();
        named.extend(reexports(text).into_iter().filter(|path| !self.starts_at_child(module, path)));
        named.iter().map(|path| self.resolve(module, path)).filter(|imported| imported != module).collect()
    }
}

fn reexports(text: &str) -> Vec<String> {
    REEXPORT.find_iter(text).flat_map(|statement| paths(statement.as_str())).collect()
}

/// Returns the imports of the module `top` and its descendants, in the crate whose files start with `src`.
pub(crate) fn import_graph(files: &Files, src: &str, top: &str) -> ImportGraph {
    let mut modules = Modules(SortedMap::new());
    for (path, text) in files.iter().filter(|(path, _)| !is_test(path)) {
        let Some(file) = path.strip_prefix(src) else { continue };
        if top_level_module(file) == top {
            let name = file.trim_end_matches(".rs").replace('/', "::");
            modules.0.insert(format!("crate::{name}"), text);
        }
    }
    assert!(!modules.0.is_empty(), "{src} has no module {top}");

    modules.0.iter().map(|(module, text)| (module.clone(), modules.imports(module, text))).collect()
}

/// Returns `a` for the files `a.rs` and `a/b.rs`.
pub(crate) fn top_level_module(file: &str) -> &str {
    file.split(['/', '.']).next().unwrap()
}

#[test]
fn paths_include_each_member_of_group_but_no_comment_or_visibility() {
    let text = "use crate::{a::{b as c, D}, e}; // f::g\npub(in crate::h) fn i() { super::j(k) }";
    assert_eq!(paths(text), ["crate::a::b", "crate::a::D", "crate::e", "super::j"]);
}

//! Checks that no command, option or scenario key of a release is gone, unless the changelog has its upgrade step.
//!
//! It reads the two reference pages, which other tests keep equal to the program.

use crate::repository::{assert_none, read, regex, root};
use collections::{SortedMap, SortedSet};
use std::{env, fs};

/// A line for each command and each section of the scenario reference, with its options or keys in the last release.
const RELEASED: &str = "tests/tidy/released.txt";

/// The options or keys, by the heading above them.
type Reference = SortedMap<String, SortedSet<String>>;

/// Returns each heading of a page, without its markup, and the text below it.
fn sections(page: &str) -> impl Iterator<Item = (String, &str)> {
    page.split("\n##").skip(1).map(|section| {
        let (heading, text) = section.split_once('\n').unwrap_or((section, ""));
        (heading.trim_start_matches('#').trim().replace('`', ""), text)
    })
}

fn first_cell(row: &str) -> Option<&str> {
    row.strip_prefix("| ")?.split(" | ").next()
}

/// Returns the list of a line that names options which another section explains.
fn named_options(line: &str) -> Option<&str> {
    line.strip_prefix("[Common options]").or_else(|| line.strip_prefix("[Shared options]"))
}

fn commands(page: &str) -> Reference {
    let option = regex(r"(?:`|, )(--?[A-Za-z][a-z0-9-]*)");
    let mut reference = Reference::new();
    for (heading, text) in sections(page) {
        if heading.starts_with("gregor") || heading == "Common options" {
            // A shared option belongs to the subcommands that name it.
            let lines = text.lines().take_while(|line| *line != "Several subcommands share these:");
            let lists = lines.filter_map(|line| first_cell(line).or_else(|| named_options(line)));
            let options = lists.flat_map(|list| option.captures_iter(list)).map(|found| found[1].to_owned());
            reference.insert(heading, options.collect());
        }
    }
    reference
}

fn scenario_keys(page: &str) -> Reference {
    let key = regex(r#"^\[?`"?([\w.-]+)"?`"#);
    let mut reference = Reference::new();
    for (heading, text) in sections(page) {
        if ["| Key |", "| Kind |", "| Fault |"].iter().any(|header| text.contains(header)) {
            let keys = text.lines().filter_map(|line| Some(key.captures(first_cell(line)?)?[1].to_owned()));
            reference.insert(heading, keys.collect());
        }
    }
    reference
}

fn print(reference: &Reference) -> String {
    let line = |(heading, names): (&String, &SortedSet<String>)| {
        names.iter().fold(format!("{heading}:"), |line, name| line + " " + name) + "\n"
    };
    reference.iter().map(line).collect()
}

fn unannounced_removals(released: &str, current: &Reference, changelog: &str) -> Vec<String> {
    let changelog = Vec::from_iter(changelog.split_whitespace()).join(" ");
    let mut gone = Vec::new();
    for line in released.lines() {
        let (heading, names) = line.split_once(':').expect("a line starts with a heading and a colon");
        let Some(present) = current.get(heading) else {
            gone.push(heading.to_owned());
            continue;
        };
        let missing = names.split_whitespace().filter(|name| !present.contains(*name));
        gone.extend(missing.map(|name| format!("{heading} {name}")));
    }

    let announcements = gone.into_iter().map(|name| format!("`{name}` is gone"));
    let unannounced = announcements.filter(|announcement| !changelog.contains(announcement));
    unannounced
        .map(|announcement| format!("{announcement}: keep it, or say so in CHANGELOG.md, with the upgrade step"))
        .collect()
}

#[test]
fn released_commands_options_and_scenario_keys_remain() {
    let mut current = commands(&read("docs/commands.md"));
    current.extend(scenario_keys(&read("docs/scenario-reference.md")));
    assert_none(&unannounced_removals(&read(RELEASED), &current, &read("CHANGELOG.md")));
    if env::var_os("GREGOR_RELEASE").is_some() {
        fs::write(root().join(RELEASED), print(&current)).unwrap();
    }
}

#[test]
fn check_rejects_removal_unless_changelog_announces_it() {
    let commands_page = "\n### gregor a\n| `-n, --brokers <COUNT>` | Like `--old` |\n[Common options](#x): `--wait`\n";
    let mut current = commands(&format!("{commands_page}[Shared options](#y): `-j`/`--jobs`\n"));
    current.extend(scenario_keys("\n## `[cluster]`\n| Key | Meaning |\n| `racks` | Not `zones` |\n"));
    assert_eq!(print(&current), "[cluster]: racks\ngregor a: --brokers --jobs --wait -j -n\n");

    let released = "gregor a: -n --old --older\ngregor b: --all\n[cluster]: racks zones\n";
    let problems =
        unannounced_removals(released, &current, "`gregor b` is new. `gregor a\n  --older` is gone: use `-n`.");
    let names = Vec::from_iter(problems.iter().filter_map(|problem| problem.split('`').nth(1)));
    assert_eq!(names, ["gregor a --old", "gregor b", "[cluster] zones"]);
}

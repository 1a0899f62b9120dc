//! Checks the names and the headings of all commands and options. "The command line" in CONTRIBUTING.md has the rules.
//!
//! A test cannot know what an option means. It compares the names of the values instead, which differ if the meanings do.

use super::{all_commands, assert_none, gregor, long_names};
use clap::{Arg, ArgAction, Command};
use cli::help::{CONNECTION_OPTIONS, GLOBAL_OPTIONS};
use collections::SortedMap;
use sim::scenario::TimeSpan;
use std::{any::TypeId, time::Duration};

/// The options that take another value below one command, because users know them so from Kafka's scripts or rpk.
const OTHER_VALUES: [(&str, &str); 4] = [
    ("gregor produce", "--key <TEXT>"),
    ("gregor topic", "--config <KEY=VALUE>"),
    ("gregor group", "--topic <TOPIC[:PARTITION,..]>"),
    ("gregor mirror", "--topic <REGEX>"),
];

/// The letters that stand for several options, as they do in rpk. `tail` has `-n` for a number, and `-f` to follow.
const SHARED_LETTERS: [(char, &[&str]); 3] =
    [('f', &["follow", "format"]), ('n', &["brokers", "lines", "max-records"]), ('p', &["partition", "partitions"])];

/// Names that suggest themselves for an option, each with what to write instead.
const REFUSED_OPTIONS: [(&str, &str); 5] = [
    ("dry-run", "print the plan by default, and apply it with --execute"),
    ("nodes", "write --brokers or --controllers"),
    ("bind", "write --listen-address"),
    ("since", "write --from-time"),
    ("format", "write --output"),
];

/// Names that suggest themselves for a command, each with the verb that gregor uses.
const REFUSED_VERBS: [(&str, &str); 6] = [
    ("show", "describe"),
    ("info", "describe"),
    ("get", "describe"),
    ("remove", "delete"),
    ("rm", "delete"),
    ("ls", "list"),
];

/// The commands in which such a verb has a meaning of its own. The first two print a stored text, and a controller
/// still exists after the third.
const DISTINCT_VERBS: [&str; 3] = ["gregor schema show", "gregor sim show", "gregor quorum remove"];

/// The heading of each option that several commands inherit.
const HEADINGS: [(&str, &str); 6] = [
    ("bootstrap", CONNECTION_OPTIONS),
    ("profile", CONNECTION_OPTIONS),
    ("command-config", CONNECTION_OPTIONS),
    ("wait", CONNECTION_OPTIONS),
    ("log", GLOBAL_OPTIONS),
    ("log-format", GLOBAL_OPTIONS),
];

/// Returns each option of each command, with the command's full name and the option's long name.
fn all_options(root: &Command) -> Vec<(String, &str, &Arg)> {
    let mut options = Vec::new();
    for (name, command) in all_commands(root) {
        for option in command.get_arguments() {
            if let Some(long) = option.get_long() {
                options.push((name.clone(), long, option));
            }
        }
    }
    options
}

/// Returns the names of an option's values. A flag has none.
fn value_names(option: &Arg) -> Vec<&str> {
    if !option.get_action().takes_values() {
        return Vec::new();
    }
    option.get_value_names().unwrap_or_default().iter().map(|name| name.as_str()).collect()
}

fn names_with_different_values(root: &Command) -> Vec<String> {
    let mut first_uses: SortedMap<&str, (String, String)> = SortedMap::new();
    let mut problems = Vec::new();
    for (command, _, option) in all_options(root) {
        let values: Vec<String> = value_names(option).iter().map(|name| format!(" <{name}>")).collect();
        for long in long_names(option) {
            let usage = format!("--{long}{}", values.concat());
            if OTHER_VALUES.iter().any(|(parent, allowed)| command.starts_with(parent) && usage == *allowed) {
                continue;
            }

            let (first_command, first_usage) = first_uses.entry(long).or_insert((command.clone(), usage.clone()));
            if *first_usage != usage {
                problems.push(format!(
                    "`{first_command}` has {first_usage}, and `{command}` has {usage}: give both the same value_name \
                     if they mean the same, and otherwise rename one"
                ));
            }
        }
    }
    problems
}

fn letters_with_different_options(root: &Command) -> Vec<String> {
    let mut first_uses: SortedMap<char, (String, &str)> = SortedMap::new();
    let mut problems = Vec::new();
    for (command, long, option) in all_options(root) {
        let Some(letter) = option.get_short() else { continue };
        let (first_command, first_long) = first_uses.entry(letter).or_insert((command.clone(), long)).clone();
        let is_shared = SHARED_LETTERS
            .iter()
            .any(|(shared, longs)| *shared == letter && longs.contains(&first_long) && longs.contains(&long));
        if first_long != long && !is_shared {
            problems.push(format!(
                "-{letter} is --{first_long} in `{first_command}`, and --{long} in `{command}`: remove one short form"
            ));
        }
    }
    problems
}

fn misnamed_options(root: &Command) -> Vec<String> {
    let mut problems = Vec::new();
    for (command, long, option) in all_options(root) {
        // kcat and rpk call a format string so, which is not the choice of an output format.
        let is_template = long == "format" && value_names(option) == ["TEMPLATE"];
        if let Some((_, advice)) = REFUSED_OPTIONS.iter().find(|(refused, _)| *refused == long && !is_template) {
            problems.push(format!("`{command}` has --{long}: {advice}"));
        }

        let values = value_names(option);
        let value_type = option.get_value_parser().type_id();
        let is_duration = value_type == TypeId::of::<Duration>() || value_type == TypeId::of::<TimeSpan>();
        if is_duration && values != ["DURATION"] {
            problems.push(format!("--{long} of `{command}` takes a duration: write value_name = \"DURATION\""));
        }
        if values.iter().any(|name| ["N", "NUM", "NUMBER"].contains(name)) {
            problems.push(format!("--{long} of `{command}` takes a number: write value_name = \"COUNT\""));
        }
    }
    problems
}

fn misnamed_commands(root: &Command) -> Vec<String> {
    let mut problems = Vec::new();
    for (name, command) in all_commands(root) {
        if let Some((_, verb)) = REFUSED_VERBS.iter().find(|(refused, _)| *refused == command.get_name())
            && !DISTINCT_VERBS.contains(&name.as_str())
        {
            problems.push(format!("`{name}`: name the command `{verb}`"));
        }
    }
    problems
}

fn misplaced_options(root: &Command) -> Vec<String> {
    let mut problems = Vec::new();
    for (command, long, option) in all_options(root) {
        // The `--bootstrap` of `profile set` is not inherited. It is the command's own, and opens no connection.
        if let Some((_, heading)) = HEADINGS.iter().find(|(name, _)| *name == long)
            && option.is_global_set()
            && option.get_help_heading() != Some(*heading)
        {
            problems.push(format!("--{long} of `{command}` belongs under \"{heading}\": set its help_heading"));
        }
    }
    problems
}

fn misordered_headings(root: &Command) -> Vec<String> {
    let rank = |heading: &str| [CONNECTION_OPTIONS, GLOBAL_OPTIONS].iter().position(|last| *last == heading);
    let mut problems = Vec::new();
    for (name, command) in all_commands(root) {
        // clap prints the headings in the order of their first options.
        let mut headings = Vec::new();
        for heading in command.get_arguments().filter_map(Arg::get_help_heading) {
            if !headings.contains(&heading) {
                headings.push(heading);
            }
        }

        if !headings.iter().copied().map(rank).is_sorted() {
            problems.push(format!("`{name}` has the headings {headings:?}: declare the command's own options first"));
        }
    }
    problems
}

fn broken_rules(root: &Command) -> Vec<String> {
    [
        names_with_different_values(root),
        letters_with_different_options(root),
        misnamed_options(root),
        misnamed_commands(root),
        misplaced_options(root),
        misordered_headings(root),
    ]
    .concat()
}

#[test]
fn command_line_follows_its_conventions() {
    let gregor = gregor();
    assert!(all_commands(&gregor).iter().any(|(name, _)| name == "gregor sim selftest sweep"));
    assert_none(&broken_rules(&gregor));
}

fn option(long: &'static str, value: &'static str) -> Arg {
    Arg::new(long).long(long).value_name(value)
}

fn flag(long: &'static str) -> Arg {
    Arg::new(long).long(long).action(ArgAction::SetTrue)
}

fn rules_broken_by(subcommands: impl IntoIterator<Item = Command>) -> Vec<String> {
    let mut root = Command::new("gregor").subcommands(subcommands);
    root.build();
    broken_rules(&root)
}

#[test]
fn check_rejects_name_or_letter_with_two_meanings() {
    let problems = rules_broken_by([
        Command::new("a").args([option("kafka", "VERSION"), option("output", "FORMAT").short('o'), flag("state")]),
        Command::new("b").args([option("kafka", "DIR"), option("override", "KEY=VALUE").short('o')]),
        Command::new("c").hide(true).arg(option("states", "STATE").alias("state")),
    ]);
    let advice = "give both the same value_name if they mean the same, and otherwise rename one";
    assert_eq!(
        problems,
        [
            format!("`gregor a` has --kafka <VERSION>, and `gregor b` has --kafka <DIR>: {advice}"),
            format!("`gregor a` has --state, and `gregor c` has --state <STATE>: {advice}"),
            "-o is --output in `gregor a`, and --override in `gregor b`: remove one short form".to_owned(),
        ]
    );
}

#[test]
fn check_allows_exception_only_where_it_is_listed() {
    let problems = rules_broken_by([
        Command::new("server").args([option("config", "FILE"), option("partition", "PARTITION").short('p')]),
        Command::new("topic").args([option("config", "KEY=VALUE"), option("partitions", "COUNT").short('p')]),
        Command::new("verify").args([option("config", "KEY=VALUE"), option("port", "PORT").short('p')]),
    ]);
    assert_eq!(problems.len(), 2, "{problems:?}");
    assert!(problems.iter().all(|problem| problem.contains("`gregor verify`")), "{problems:?}");
}

#[test]
fn check_rejects_second_name_for_concept() {
    let duration = option("for", "TIME").value_parser(TimeSpan::parse);
    let problems = rules_broken_by([
        Command::new("info").args([flag("dry-run"), duration, option("jobs", "N")]),
        Command::new("acl").subcommand(Command::new("remove")),
        Command::new("quorum").subcommand(Command::new("remove")),
    ]);
    assert_eq!(
        problems,
        [
            "`gregor info` has --dry-run: print the plan by default, and apply it with --execute",
            "--for of `gregor info` takes a duration: write value_name = \"DURATION\"",
            "--jobs of `gregor info` takes a number: write value_name = \"COUNT\"",
            "`gregor info`: name the command `describe`",
            "`gregor acl remove`: name the command `delete`",
        ]
    );
}

#[test]
fn check_rejects_connection_option_among_or_before_own_options() {
    let bootstrap = option("bootstrap", "HOST:PORT").global(true);
    let html = option("html", "FILE").help_heading("Report");
    let problems = rules_broken_by([
        Command::new("a").arg(bootstrap.clone()),
        Command::new("b").args([bootstrap.help_heading(CONNECTION_OPTIONS), html]),
    ]);
    assert_eq!(
        problems,
        [
            "--bootstrap of `gregor a` belongs under \"Connection options\": set its help_heading",
            "`gregor b` has the headings [\"Connection options\", \"Report\"]: declare the command's own options first",
        ]
    );
}

//! Checks that `docs/commands.md` matches the help texts. `GREGOR_BLESS=1` regenerates its two generated parts.

#![allow(clippy::disallowed_methods, reason = "this test uses real files")]

use super::gregor;
use clap::{Arg, Command};
use cli::help::GLOBAL_OPTIONS;
use std::{env, fs, path::Path};

const START: &str = "<!-- `make bless` generates the text from here to the next comment. -->\n";
const END: &str = "<!-- The generated text ends here. -->\n";
/// The number of subcommands from which an option of theirs is explained once, in the section of their parent.
const SHARED_BY_MIN: usize = 3;

/// Converts plain text to Markdown. An option becomes code, because its dashes would otherwise be set as one.
fn markdown(text: &str) -> String {
    let is_separator = |symbol: char| !symbol.is_alphanumeric() && symbol != '-';
    let mut converted = String::new();
    let mut is_code = false;
    for piece in text.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        let separator = &piece[word.len()..];
        let quote = if !is_code && word.starts_with("--") { "`" } else { "" };
        let escape = if !is_code && ["\\", "*", "<", "$"].contains(&separator) { "\\" } else { "" };
        converted += &format!("{quote}{word}{quote}{escape}{separator}");
        is_code ^= separator == "`";
    }
    converted
}

fn table_row(cells: &[&str]) -> String {
    let on_one_line = |cell: &&str| cell.replace('|', "\\|").replace("\n\n", "<br>").replace('\n', " ");
    let cells: Vec<String> = cells.iter().map(on_one_line).collect();
    format!("| {} |\n", cells.join(" | "))
}

fn option_row(option: &Arg) -> String {
    let short = option.get_short().map(|letter| format!("-{letter}, ")).unwrap_or_default();
    let help = option.get_long_help().or(option.get_help()).map(ToString::to_string).unwrap_or_default();

    let mut paragraphs = vec![markdown(&help)];
    for value in option.get_possible_values().iter().filter(|value| !value.is_hide_set()) {
        let meaning = value.get_help().map(|help| format!(": {}", markdown(&help.to_string())));
        paragraphs.push(format!("`{}`{}", value.get_name(), meaning.unwrap_or_default()));
    }
    // clap gives a flag the default `false`.
    if option.get_action().takes_values() {
        paragraphs.extend(option.get_default_values().iter().map(|value| format!("Default: `{}`", value.display())));
    }
    if let Some(variable) = option.get_env() {
        paragraphs.push(format!("Environment variable: `{}`", variable.display()));
    }
    for alias in option.get_visible_aliases().unwrap_or_default() {
        paragraphs.push(format!("Alias: `--{alias}`"));
    }
    table_row(&[&format!("`{short}{option}`"), &paragraphs.join("\n\n")])
}

fn heading(option: &Arg) -> &str {
    option.get_help_heading().unwrap_or(if option.is_positional() { "Arguments" } else { "Options" })
}

/// Returns a table for each heading, in the order of `--help`.
fn option_tables(options: &[&Arg]) -> String {
    let mut titles = vec!["Arguments", "Options"];
    for title in options.iter().map(|option| heading(option)) {
        if !titles.contains(&title) {
            titles.push(title);
        }
    }

    let mut tables = String::new();
    for title in titles {
        let mut listed: Vec<&Arg> = options.iter().copied().filter(|option| heading(option) == title).collect();
        listed.sort_by_key(|option| option.get_display_order());
        if !listed.is_empty() {
            let rows: String = listed.into_iter().map(option_row).collect();
            tables += &format!("| {title} | |\n|---|---|\n{rows}\n");
        }
    }
    tables
}

/// Converts the text after the options. Its indented lines, such as examples and exit codes, become code blocks.
fn after_help(text: &str) -> String {
    let lines: Vec<&str> = text.lines().collect();
    let mut converted = String::new();
    for run in lines.chunk_by(|line, next| line.starts_with("  ") == next.starts_with("  ")) {
        if run[0].starts_with("  ") {
            let language = if converted.ends_with("Examples:\n\n") { "sh" } else { "text" };
            let code: Vec<&str> = run.iter().map(|line| &line[2..]).collect();
            converted += &format!("```{language}\n{}\n```\n\n", code.join("\n"));
        } else {
            converted += &format!("{}\n\n", markdown(run.join("\n").trim()));
        }
    }
    converted
}

fn visible_options(command: &Command) -> Vec<&Arg> {
    command.get_arguments().filter(|option| !option.is_hide_set() && option.get_long() != Some("help")).collect()
}

/// Returns the subcommands that `--help` lists, in its order.
fn visible_subcommands(command: &Command) -> Vec<&Command> {
    let mut subcommands: Vec<&Command> = command.get_subcommands().collect();
    subcommands.retain(|subcommand| !subcommand.is_hide_set() && subcommand.get_name() != "help");
    subcommands.sort_by_key(|subcommand| subcommand.get_display_order());
    subcommands
}

fn full_name(command: &Command) -> &str {
    command.get_bin_name().unwrap_or(command.get_name())
}

/// Options that the page explains in one section, so that the commands which take them only name them.
#[derive(Clone)]
struct ExplainedOnce {
    link: String,
    rows: Vec<String>,
}

impl ExplainedOnce {
    fn new(link: String, options: &[&Arg]) -> Self {
        Self { link, rows: options.iter().copied().map(option_row).collect() }
    }

    fn has(&self, option: &Arg) -> bool {
        self.rows.contains(&option_row(option))
    }
}

/// Returns the options that at least `SHARED_BY_MIN` subcommands have with the same text, and no section explains yet.
fn shared_options<'a>(command: &'a Command, explained: &[ExplainedOnce]) -> Vec<&'a Arg> {
    let mut options: Vec<&Arg> = visible_subcommands(command).into_iter().flat_map(visible_options).collect();
    options.retain(|option| heading(option) != GLOBAL_OPTIONS && !explained.iter().any(|once| once.has(option)));
    options.sort_by_cached_key(|option| option_row(option));

    let equal = options.chunk_by(|option, next| option_row(option) == option_row(next));
    equal.filter(|uses| uses.len() >= SHARED_BY_MIN).map(|uses| uses[0]).collect()
}

fn option_name(option: &Arg) -> String {
    match (option.get_short(), option.get_long()) {
        (Some(letter), Some(long)) => format!("`-{letter}`/`--{long}`"),
        (None, Some(long)) => format!("`--{long}`"),
        (_, None) => format!("`{option}`"),
    }
}

/// Returns the usage and the options of a command. It only names those that another section explains.
fn usage_and_options(command: &Command, explained: &[ExplainedOnce]) -> String {
    let mut own = visible_options(command);
    own.retain(|option| heading(option) != GLOBAL_OPTIONS);

    let mut references = String::new();
    for once in explained.iter().rev() {
        let mut named: Vec<&Arg> = own.extract_if(.., |option| once.has(option)).collect();
        named.sort_by_key(|option| option.get_long());
        if !named.is_empty() {
            let names: Vec<String> = named.into_iter().map(option_name).collect();
            references += &format!("{}: {}\n\n", once.link, names.join(", "));
        }
    }
    format!("```text\n{}\n```\n\n{}{references}", command.clone().render_usage(), option_tables(&own))
}

/// Returns the section of a command, followed by those of its subcommands.
fn sections(command: &Command, explained: &[ExplainedOnce]) -> String {
    let name = full_name(command);
    let level = "#".repeat(name.split(' ').count().max(2));
    let about = command.get_long_about().or(command.get_about()).map(ToString::to_string).unwrap_or_default();
    let mut text = format!("{level} {name}\n\n{}\n\n", markdown(&about));

    // A command that only groups others passes its options on to them.
    let is_group = command.is_subcommand_required_set();
    if !is_group {
        text += &usage_and_options(command, explained);
    }
    if let Some(help) = command.get_after_long_help().or(command.get_after_help()) {
        text += &after_help(&help.to_string());
    }

    let mut explained = explained.to_vec();
    let shared = shared_options(command, &explained);
    if is_group && !shared.is_empty() {
        text += &format!("Several subcommands share these:\n\n{}", option_tables(&shared));
        explained.push(ExplainedOnce::new(format!("[Shared options]({})", anchor(command)), &shared));
    }
    for subcommand in visible_subcommands(command) {
        text += &sections(subcommand, &explained);
    }
    text
}

fn anchor(command: &Command) -> String {
    format!("#{}", full_name(command).replace(' ', "-"))
}

fn link(command: &Command) -> String {
    format!("[{}]({})", command.get_name(), anchor(command))
}

fn list_of_commands(gregor: &Command) -> String {
    let mut table = "| Command | Purpose | Subcommands |\n|---|---|---|\n".to_owned();
    for command in visible_subcommands(gregor) {
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        let subcommands: Vec<String> = visible_subcommands(command).into_iter().map(link).collect();
        table += &table_row(&[&link(command), &markdown(&about), &subcommands.join(", ")]);
    }
    table
}

/// Returns the tables of the common options, and then a section for each command.
fn options_and_commands(gregor: &Command) -> String {
    // `topic` has the format of the output, the connection options and the global ones, and no others.
    let common = visible_options(gregor.find_subcommand("topic").expect("the command exists"));
    let explained = ExplainedOnce::new("[Common options](#common-options)".to_owned(), &common);
    option_tables(&common) + &sections(gregor, &[explained])
}

#[test]
fn reference_of_commands_matches_help() {
    let gregor = gregor();
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/commands.md");
    let page = fs::read_to_string(&path).expect("the page is readable");

    let mut renewed = String::new();
    let mut rest = page.as_str();
    for part in [list_of_commands(&gregor), options_and_commands(&gregor)] {
        let (before, from_start) = rest.split_once(START).expect("a comment marks the start of each generated part");
        let (_, after) = from_start.split_once(END).expect("a comment marks the end of each generated part");
        renewed += &format!("{before}{START}\n{}\n\n{END}", part.trim());
        rest = after;
    }
    renewed += rest;

    if page != renewed {
        let is_blessed = env::var_os("GREGOR_BLESS").is_some();
        assert!(is_blessed, "docs/commands.md does not match the help texts: review the change, then run `make bless`");
        fs::write(&path, renewed).expect("the page is writable");
    }
}

#[test]
fn reference_has_commands_of_both_programs_but_no_hidden_one() {
    let text = options_and_commands(&gregor());
    assert!(text.contains("### gregor topic create\n") && text.contains("### gregor sim run\n"));
    assert!(text.contains("# gregor sim selftest sweep\n") && !text.contains("# gregor sim watchdog"));
    assert_eq!(text.matches("| `--log <FILTER>` |").count(), 1);
    assert!(text.contains("(#common-options): `-b`/`--bootstrap`, `--command-config`, `-o`/`--output`, `--profile`"));
    assert!(text.contains("[Shared options](#gregor-cluster): `<NODES>...`, `--dir`, `--group`"));
}

#[test]
fn markdown_quotes_options_and_escapes_markup_except_in_code() {
    assert_eq!(
        markdown("Needs `start --faults *`, (--a-b) or <x>*"),
        "Needs `start --faults *`, (`--a-b`) or \\<x>\\*"
    );
    assert_eq!(table_row(&["`<A|B>`", "One\ntwo\n\nThree"]), "| `<A\\|B>` | One two<br>Three |\n");
}

//! Checks that the command lines in the documentation, the workflows and the help texts use only subcommands and options
//! that exist. It does not check their values, and a line may leave out what a command requires.

use super::{all_commands, assert_none, gregor, long_names};
use clap::{Arg, Command};
use std::{fs, path::Path};

/// The words after which a shell or a workflow starts another command.
const SEPARATORS: [&str; 7] = ["|", "||", "&&", "&", "--", "$", "run:"];

/// Returns the inline code of a page, and the lines of its code blocks that are not a program's output.
fn code_of_page(page: &str) -> Vec<String> {
    let mut code = Vec::new();
    for (index, part) in page.split("```").enumerate() {
        if index % 2 == 0 {
            code.extend(part.split('`').skip(1).step_by(2).map(str::to_owned));
            continue;
        }

        let (language, block) = part.split_once('\n').unwrap_or_default();
        let is_input = |line: &String| ["sh", "yaml"].contains(&language) || line.trim_start().starts_with("$ ");
        code.extend(lines_of_script(block).into_iter().filter(is_input));
    }
    code
}

fn lines_of_script(script: &str) -> Vec<String> {
    script.replace("\\\n", " ").lines().map(str::to_owned).collect()
}

/// Splits a line at the spaces that are outside quotes.
fn split_words(line: &str) -> Vec<&str> {
    let mut quote = None;
    let mut is_escaped = false;
    let is_boundary = |symbol: char| {
        match (quote, symbol) {
            _ if is_escaped => is_escaped = false,
            (_, '\\') => is_escaped = true,
            (None, '\'' | '"') => quote = Some(symbol),
            (Some(opening), _) if opening == symbol => quote = None,
            _ => {}
        }
        quote.is_none() && symbol.is_whitespace()
    };
    line.split(is_boundary).filter(|word| !word.is_empty()).collect()
}

/// Returns the arguments of each call of `gregor` in a line of code.
fn calls(line: &str) -> Vec<Vec<&str>> {
    let words: Vec<&str> = split_words(line).into_iter().take_while(|word| *word != "#").collect();
    let mut calls = Vec::new();
    for command in words.split(|word| SEPARATORS.contains(word)) {
        let mut words = command.iter().copied().skip_while(|word| word.contains('='));
        if words.next().is_some_and(|program| program == "gregor" || program.ends_with("/gregor")) {
            calls.push(words.collect());
        }
    }
    calls
}

/// Returns the option that a word such as `--topic=orders` or `-n3` names.
fn find_option<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    let Some(long) = word.strip_prefix("--") else {
        return command.get_arguments().find(|option| option.get_short() == word.chars().nth(1));
    };
    let name = long.split_once('=').map_or(long, |(name, _)| name);
    command.get_arguments().find(|option| long_names(option).contains(&name))
}

/// Returns the first of the arguments that is no subcommand or option of `root`, although it is in the place of one.
fn unknown_word<'a>(root: &Command, arguments: &[&'a str]) -> Option<&'a str> {
    let mut command = root;
    let mut words = arguments.iter().copied();
    while let Some(word) = words.next() {
        if word.starts_with('-') && word.contains(char::is_alphabetic) {
            let Some(option) = find_option(command, word) else { return Some(word) };
            // The value of a subcommand's option needs no care, because no subcommand can follow it.
            if command.has_subcommands() && option.get_action().takes_values() && !word.contains('=') {
                words.next();
            }
        } else if command.has_subcommands() {
            match command.find_subcommand(word) {
                Some(subcommand) => command = subcommand,
                None if word.starts_with(char::is_lowercase) => return Some(word),
                // A placeholder, such as COMMAND.
                None => return None,
            }
        }
    }
    None
}

fn stale_lines(root: &Command, place: &str, lines: &[String]) -> Vec<String> {
    let mut problems = Vec::new();
    for arguments in lines.iter().flat_map(|line| calls(line)) {
        if let Some(word) = unknown_word(root, &arguments) {
            problems.push(format!("{place}: there is no {word} in `gregor {}`", arguments.join(" ")));
        }
    }
    problems
}

/// Checks a page or a workflow, or all those below a directory.
fn stale_lines_in_files(root: &Command, path: &Path) -> Vec<String> {
    if path.is_dir() {
        let entries = fs::read_dir(path).expect("the directory is readable");
        let paths = entries.map(|entry| entry.expect("the directory is readable").path());
        return paths.flat_map(|path| stale_lines_in_files(root, &path)).collect();
    }

    let text = || fs::read_to_string(path).expect("the file is readable");
    let lines = match path.extension().and_then(|extension| extension.to_str()) {
        Some("md") => code_of_page(&text()),
        Some("yml") => lines_of_script(&text()),
        _ => Vec::new(),
    };
    stale_lines(root, &path.display().to_string(), &lines)
}

#[test]
fn documentation_and_workflows_use_existing_commands_and_options() {
    let gregor = gregor();
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut problems = Vec::new();
    for path in ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "docs", "action.yml", ".github/workflows"] {
        let path = repository.join(path);
        assert!(path.exists(), "{} is missing", path.display());
        problems.extend(stale_lines_in_files(&gregor, &path));
    }
    assert_none(&problems);
}

#[test]
fn examples_in_help_use_existing_commands_and_options() {
    let gregor = gregor();
    let mut problems = Vec::new();
    for (name, command) in all_commands(&gregor) {
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let Some((_, examples)) = help.split_once("Examples:") else { continue };
        problems.extend(stale_lines(&gregor, &format!("the help of `{name}`"), &lines_of_script(examples)));
    }
    assert_none(&problems);
}

#[test]
fn check_rejects_unknown_command_or_option_but_not_prose_or_output() {
    let page = "gregor is small. Run `gregor topic remove orders`, or `gregor COMMAND --help`.\n\
                ```console\n\
                $ gregor cluster --dir data start -n3 \\\n  --nodes=3\n\
                gregor has started\n\
                $ gregor test -- pytest -q && A=1 target/debug/gregor server -o a=1\n\
                $ gregor consume orders --from-offset -5 --grep 'a -x' --bootstrap-server a:1 | grep -c x # or --all\n\
                ```\n";
    assert_eq!(
        stale_lines(&gregor(), "a.md", &code_of_page(page)),
        [
            "a.md: there is no remove in `gregor topic remove orders`",
            "a.md: there is no --nodes=3 in `gregor cluster --dir data start -n3 --nodes=3`",
            "a.md: there is no -o in `gregor server -o a=1`",
        ]
    );
}

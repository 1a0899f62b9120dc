//! Tests of the whole command line. They are here because only this crate knows the simulator's commands too.

mod conventions;
mod examples;
mod reference;

use crate::Simulator;
use clap::Command;
use cli::Program;

/// Returns the command line of `gregor-sim`, in which each command also has the options that it inherits.
fn gregor() -> Command {
    let mut gregor = cli::definition(&Program { code_version: "0", simulator: Some(&Simulator) });
    gregor.build();
    gregor
}

/// Returns a command and all below it, hidden or not, each with its full name, such as `gregor topic create`.
fn all_commands(root: &Command) -> Vec<(String, &Command)> {
    let mut commands = vec![(root.get_name().to_owned(), root)];
    for subcommand in root.get_subcommands().filter(|subcommand| subcommand.get_name() != "help") {
        for (name, command) in all_commands(subcommand) {
            commands.push((format!("{} {name}", root.get_name()), command));
        }
    }
    commands
}

/// Returns the long name of an option and its aliases, or nothing for a positional argument.
fn long_names(option: &clap::Arg) -> Vec<&str> {
    option.get_long().into_iter().chain(option.get_all_aliases().unwrap_or_default()).collect()
}

/// Fails the test if there are problems, and prints all of them.
#[track_caller]
fn assert_none(problems: &[String]) {
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

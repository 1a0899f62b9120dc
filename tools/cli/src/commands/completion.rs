//! `gregor completion`: generates shell completion scripts.

use crate::{Program, output::CliError};
use std::{
    io::{self, Write},
    process::ExitCode,
};

/// Print a shell completion script
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor completion bash > /etc/bash_completion.d/gregor\n  source <(gregor completion zsh)"
)]
pub struct CompletionArgs {
    /// Shell to generate the script for
    #[arg(value_enum)]
    shell: clap_complete::Shell,
}

impl CompletionArgs {
    /// Writes the completion script to standard output. It covers the simulator's commands if `gregor-sim` exists.
    pub fn run(self, program: &Program) -> Result<ExitCode, CliError> {
        program.prefer_simulator()?;
        let mut script = Vec::new();
        let mut gregor = without_hidden_subcommands(&super::definition(program));
        clap_complete::generate(self.shell, &mut gregor, "gregor", &mut script);
        match io::stdout().write_all(&script) {
            // A reader that closes the pipe early is not an error.
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
            _ => Ok(ExitCode::SUCCESS),
        }
    }
}

/// Copies what completion needs of a command. `clap_complete` offers hidden subcommands too, and clap cannot remove one.
fn without_hidden_subcommands(command: &clap::Command) -> clap::Command {
    let visible = command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set());
    let copy = clap::Command::new(command.get_name().to_owned())
        .about(command.get_about().cloned().unwrap_or_default())
        .args(command.get_arguments().cloned())
        .groups(command.get_groups().cloned())
        .disable_help_subcommand(true)
        .subcommands(visible.map(without_hidden_subcommands));
    match command.get_version() {
        Some(version) => copy.version(version.to_owned()),
        None => copy,
    }
}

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
        clap_complete::generate(self.shell, &mut super::definition(program), "gregor", &mut script);
        match io::stdout().write_all(&script) {
            // A reader that closes the pipe early is not an error.
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
            _ => Ok(ExitCode::SUCCESS),
        }
    }
}

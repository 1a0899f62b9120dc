//! `gregor man`: generates a manual page for each command from its help text.

use crate::{Program, output::CliError};
use runtime::{disk::Disk, task::block_on_real};
use std::{path::PathBuf, process::ExitCode};

/// Generate man pages
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  gregor man /usr/local/share/man/man1\n  gregor man . && man ./gregor-cluster.1")]
pub struct ManArgs {
    /// Output directory, which must exist
    #[arg(value_name = "DIR")]
    folder: PathBuf,
}

impl ManArgs {
    /// Writes one manual page per command into the directory. The simulator's commands need `gregor-sim`.
    pub fn run(self, program: &Program) -> Result<ExitCode, CliError> {
        program.prefer_simulator()?;
        if !self.folder.is_dir() {
            return Err(CliError::usage(format!("{} is not a directory", self.folder.display())));
        }
        let mut command = super::definition(program);
        command.build();
        let mut pages = Vec::new();
        render_pages("gregor", command, &mut pages)?;
        let disk = Disk::real(&self.folder)?;
        block_on_real(async {
            for (name, page) in &pages {
                disk.write_atomically(&format!("{name}.1"), page).await?;
            }
            Ok::<_, CliError>(())
        })?;
        println!("wrote {} man pages to {}", pages.len(), self.folder.display());
        Ok(ExitCode::SUCCESS)
    }
}

/// Renders the pages of a command and of all its visible subcommands.
fn render_pages(name: &str, command: clap::Command, pages: &mut Vec<(String, Vec<u8>)>) -> Result<(), CliError> {
    for subcommand in
        command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set() && subcommand.get_name() != "help")
    {
        render_pages(&format!("{name}-{}", subcommand.get_name()), subcommand.clone(), pages)?;
    }
    let mut page = Vec::new();
    clap_mangen::Man::new(command.name(name.to_owned())).render(&mut page)?;
    pages.push((name.to_owned(), page));
    Ok(())
}

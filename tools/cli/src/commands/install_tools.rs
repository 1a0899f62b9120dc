//! `gregor install-tools`: creates the symbolic links through which gregor runs as Kafka's command-line tools.

use crate::{kafka_tools, output::CliError};
use runtime::disk::Disk;
use std::{path::PathBuf, process::ExitCode};

/// Install symlinks that run gregor as Kafka's scripts (kafka-topics.sh, kafka-topics and others)
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor install-tools ~/.local/bin\n  gregor install-tools ./tools && ./tools/kafka-topics.sh --bootstrap-server localhost:9092 --list"
)]
pub struct InstallToolsArgs {
    /// Directory for the symlinks; created if it does not exist
    #[arg(value_name = "DIR")]
    folder: PathBuf,
}

impl InstallToolsArgs {
    /// Creates the links. Replaces existing symbolic links, but never other files.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let program = supervisor::program()?;
        let disk = Disk::real(&self.folder)?;
        let names: Vec<String> =
            kafka_tools::names().flat_map(|name| [format!("{name}.sh"), name.to_owned()]).collect();
        for name in &names {
            let link = self.folder.join(name);
            match std::fs::symlink_metadata(&link) {
                Ok(existing) if existing.is_symlink() => disk.remove_file(name)?,
                Ok(_) => {
                    let path = link.display();
                    return Err(CliError::new(format!(
                        "{path} exists and is not a symlink: remove it, or choose another directory"
                    )));
                }
                Err(_) => {}
            }
            std::os::unix::fs::symlink(&program, &link)
                .map_err(|error| CliError::new(format!("{}: {error}", link.display())))?;
        }
        let tools = kafka_tools::names().collect::<Vec<_>>().join(" ");
        println!("created {} symlinks in {}, with and without .sh: {tools}", names.len(), self.folder.display());
        Ok(ExitCode::SUCCESS)
    }
}

//! `--allow-commands`, which every command has that can run the scenario of a run directory.

use batch::downloaded;

// Not a doc comment, which clap would show as the description of the command.
#[derive(clap::Args)]
pub struct TrustArgs {
    /// Let a downloaded run directory run programs that none of your scenarios has, and read your files
    #[arg(long, hide_short_help = true)]
    allow_commands: bool,
}

impl TrustArgs {
    /// Makes the option take effect. Call it before a scenario is loaded.
    pub fn apply(&self) {
        if self.allow_commands {
            downloaded::allow_commands();
        }
    }
}

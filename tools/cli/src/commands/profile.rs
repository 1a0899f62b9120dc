//! `gregor profile`: named connection profiles, so that commands need neither `--bootstrap` nor `--command-config`.
//!
//! Profiles are stored in `gregor/config.toml` under the user's configuration directory (`$XDG_CONFIG_HOME`, or else
//! `~/.config`).

use crate::output::{self, CliError, OutputFormat};
use clap::Subcommand;
use collections::SortedMap;
use runtime::{disk::Disk, task::block_on_real};
use serde::{Deserialize, Serialize};
use std::{path::PathBuf, process::ExitCode};

const FILE: &str = "config.toml";

/// Manage named connection profiles, and select the cluster that commands connect to
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor profile set prod --bootstrap broker-1.example:9092,broker-2.example:9092\n  gregor \
         profile set secure --bootstrap broker-1.example:9094 --command-config client.properties\n  gregor \
         profile use prod\n  gregor profile use --none"
)]
pub struct ProfileArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create or update a profile; it becomes the current profile if there is none
    Set {
        /// Profile name
        name: String,
        /// Bootstrap servers
        #[arg(long, short, visible_alias = "bootstrap-server", value_name = "HOST:PORT,..")]
        bootstrap: String,
        /// Properties file of a Kafka client, for TLS and SASL; the profile stores its path
        #[arg(long, value_name = "FILE")]
        command_config: Option<PathBuf>,
    },
    /// Select the profile that commands use
    Use {
        /// Profile name
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Select no profile, so that commands use the local cluster unless they have --profile
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// List the profiles; an asterisk marks the current one
    List {
        /// Output format
        #[arg(short, long, value_enum, default_value = "table")]
        output: OutputFormat,
    },
    /// Delete a profile
    Delete {
        /// Profile name
        name: String,
    },
}

/// The connection details of one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProfileEntry {
    /// The bootstrap servers, separated by commas.
    pub bootstrap: String,
    /// The absolute path of the client's properties.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command_config: Option<PathBuf>,
}

/// The contents of the profiles file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Profiles {
    #[serde(skip_serializing_if = "Option::is_none")]
    current: Option<String>,
    #[serde(default)]
    profile: SortedMap<String, ProfileEntry>,
}

/// Returns the current profile and its name, if there is one.
///
/// # Errors
/// Fails if the profiles file cannot be read or parsed.
pub fn current() -> Result<Option<(String, ProfileEntry)>, CliError> {
    let mut profiles = Profiles::load()?;
    Ok(profiles.current.and_then(|name| profiles.profile.remove(&name).map(|entry| (name, entry))))
}

/// Returns the profile with this name, if there is one.
///
/// # Errors
/// Fails if the profiles file cannot be read or parsed.
pub fn named(name: &str) -> Result<Option<ProfileEntry>, CliError> {
    Ok(Profiles::load()?.profile.remove(name))
}

/// Returns the profile with this name.
///
/// # Errors
/// There is none, or the profiles file cannot be read or parsed.
pub fn existing(name: &str) -> Result<ProfileEntry, CliError> {
    named(name)?.ok_or_else(|| unknown(name))
}

fn unknown(name: &str) -> CliError {
    CliError::usage(format!("profile {name} does not exist: see `gregor profile list`"))
}

fn config_dir() -> Option<PathBuf> {
    let base = std::env::var_os("XDG_CONFIG_HOME").filter(|path| !path.is_empty()).map(PathBuf::from);
    let home =
        || std::env::var_os("HOME").filter(|path| !path.is_empty()).map(|home| PathBuf::from(home).join(".config"));
    base.or_else(home).map(|base| base.join("gregor"))
}

impl Profiles {
    fn load() -> Result<Self, CliError> {
        let Some(config_dir) = config_dir().filter(|config_dir| config_dir.join(FILE).is_file()) else {
            return Ok(Self::default());
        };
        let bytes = Disk::real(&config_dir)?.read(FILE)?;
        let parse_error = |error: toml::de::Error| {
            CliError::new(format!("{}: {}", config_dir.join(FILE).display(), error.message().replace('\n', " ")))
        };
        toml::from_str(&runtime::text::TextFile::new(&bytes).text).map_err(parse_error)
    }

    fn save(&self) -> Result<(), CliError> {
        let config_dir = config_dir()
            .ok_or_else(|| CliError::new("cannot locate the configuration directory: set HOME or XDG_CONFIG_HOME"))?;
        let text = toml::to_string(self)?;
        block_on_real(Disk::real(config_dir)?.write_atomically(FILE, text.as_bytes()))?;
        Ok(())
    }

    fn apply(&mut self, command: &Command) -> Result<String, CliError> {
        let check_exists = |profiles: &Self, name: &str| {
            let exists = profiles.profile.contains_key(name);
            exists.then_some(()).ok_or_else(|| unknown(name))
        };
        match command {
            Command::Set { name, bootstrap, command_config } => {
                let bootstrap = super::bootstrap::parse_addresses(bootstrap).map_err(CliError::usage)?.join(",");
                command_config.as_deref().map(crate::properties::read).transpose()?;
                let command_config = command_config.as_deref().map(std::path::absolute).transpose()?;
                self.profile.insert(name.clone(), ProfileEntry { bootstrap: bootstrap.clone(), command_config });
                let current = self.current.get_or_insert_with(|| name.clone());
                Ok(format!("set profile {name} to {bootstrap}; the current profile is {current}"))
            }
            Command::Use { name: None, .. } => {
                self.current = None;
                Ok("no profile is current".to_owned())
            }
            Command::Use { name: Some(name), .. } => {
                check_exists(self, name)?;
                self.current = Some(name.clone());
                Ok(format!("switched to profile {name}"))
            }
            Command::Delete { name } => {
                check_exists(self, name)?;
                self.profile.remove(name);
                self.current.take_if(|current| current == name);
                Ok(format!("deleted profile {name}"))
            }
            Command::List { .. } => Ok(String::new()),
        }
    }
}

impl ProfileArgs {
    /// Runs the selected `gregor profile` subcommand, and saves any change.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let mut profiles = Profiles::load()?;
        if let Command::List { output } = self.command {
            let mark = |name: &String| output::flag(output, profiles.current.as_ref() == Some(name), ["*", ""]);
            let row = |(name, entry): (&String, &ProfileEntry)| {
                let file = entry.command_config.as_ref().map(|path| path.display().to_string());
                vec![name.as_str().into(), entry.bootstrap.as_str().into(), mark(name), file.into()]
            };
            let rows: Vec<_> = profiles.profile.iter().map(row).collect();
            output::print_rows(output, &["NAME", "BOOTSTRAP", "IN USE", "COMMAND CONFIG"], &rows)?;
            return Ok(ExitCode::SUCCESS);
        }
        let message = profiles.apply(&self.command)?;
        profiles.save()?;
        println!("{message}");
        Ok(ExitCode::SUCCESS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_profile_stays_current_until_another_is_selected() {
        let mut profiles = Profiles::default();
        let set =
            |name: &str| Command::Set { name: name.into(), bootstrap: format!("{name}:9092"), command_config: None };
        for name in ["prod", "test"] {
            profiles.apply(&set(name)).expect("the command succeeds");
        }
        assert_eq!(profiles.current.as_deref(), Some("prod"));
        profiles.apply(&Command::Use { name: Some("test".into()), none: false }).expect("the command succeeds");
        let text = toml::to_string(&profiles).expect("TOML");
        assert_eq!(toml::from_str::<Profiles>(&text).expect("the TOML parses"), profiles);
        assert!(profiles.apply(&Command::Use { name: Some("none".into()), none: false }).is_err());
        profiles.apply(&Command::Delete { name: "test".into() }).expect("the command succeeds");
        assert_eq!((profiles.current, profiles.profile.len()), (None, 1));
    }
}

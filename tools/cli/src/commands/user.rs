//! `gregor user`: the users that log in with SCRAM, whose credentials are in the metadata log (KIP-554).
//!
//! A password is never an argument, which other users of the host could read.

use super::{BootstrapArgs, Intent, with_session};
use crate::{
    output::{self, ChangeReport, CliError, OutputFormat},
    session::{Dependency, did_you_mean},
};
use administration::changes::ChangeFailure;
use clap::Subcommand;
use client::{
    ErrorCode,
    admin::{Admin, ScramCredentialChange},
};
use protocol::security::{SCRAM_ITERATIONS, ScramMechanism};
use serde_json::json;
use std::{
    io::{self, Read},
    process::ExitCode,
};

const PASSWORD_BYTES_MAX: usize = 4096;

/// Create, list and delete SCRAM users, and change their passwords
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor user create bob\n  gregor user set-password bob --password-stdin < bob.password\n  gregor user list\n  gregor user delete bob"
)]
pub struct UserArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Output format
    #[arg(long, short, value_enum, default_value = "table", global = true)]
    output: OutputFormat,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create a user; prints a random password unless you supply one
    Create {
        #[command(flatten)]
        login: LoginArgs,
        /// SCRAM-SHA-256 or SCRAM-SHA-512 (default: both)
        #[arg(long, value_parser = mechanism)]
        mechanism: Option<ScramMechanism>,
        /// Iteration count of the password hash
        #[arg(long, value_name = "COUNT", default_value_t = *SCRAM_ITERATIONS.start())]
        iterations: i32,
    },
    /// List the users, with a row for each of their mechanisms
    List,
    /// Replace a user's password for all its mechanisms; prints a random one unless you supply one
    SetPassword(LoginArgs),
    /// Delete a user's credentials; gregor also ends its sessions. Its ACLs and quotas remain
    Delete {
        /// User name
        #[arg(value_parser = user_name)]
        name: String,
    },
}

#[derive(clap::Args)]
struct LoginArgs {
    /// User name
    #[arg(value_parser = user_name)]
    name: String,
    /// Read the password from standard input
    #[arg(long)]
    password_stdin: bool,
}

/// Accepts a user also in the form in which ACLs name it.
pub(super) fn user_name(text: &str) -> Result<String, &'static str> {
    let name = text.strip_prefix("User:").unwrap_or(text);
    if name.is_empty() { Err("write a name such as bob") } else { Ok(name.to_owned()) }
}

fn mechanism(text: &str) -> Result<ScramMechanism, &'static str> {
    ScramMechanism::from_name(&text.to_uppercase()).ok_or("write SCRAM-SHA-256 or SCRAM-SHA-512")
}

impl UserArgs {
    /// Runs the selected `gregor user` subcommand.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let bootstrap = &self.bootstrap;
        let format = self.output;
        let report = match self.command {
            Command::List => {
                with_session(bootstrap, Intent::Read, Dependency::Brokers, async |it| list(&it.admin, format).await)?;
                return Ok(ExitCode::SUCCESS);
            }
            Command::Create { login, mechanism, iterations } => {
                let name = &login.name;
                let password = login.password()?;
                let mechanisms = ScramMechanism::VALUES.into_iter().filter(|it| mechanism.is_none_or(|one| one == *it));
                with_session(bootstrap, Intent::Change, Dependency::Controller, async |it| {
                    if !it.admin.describe_user_scram_credentials(Some(name)).await?.is_empty() {
                        return Err(CliError::new(format!("user {name} exists: use `gregor user set-password`")));
                    }
                    alter(&it.admin, name, mechanisms.map(|it| (it, iterations)).collect(), Some(&password)).await
                })?;
                login.report("created user", &password)
            }
            Command::SetPassword(login) => {
                let name = &login.name;
                let password = login.password()?;
                with_session(bootstrap, Intent::Change, Dependency::Controller, async |it| {
                    alter(&it.admin, name, credentials(&it.admin, name).await?, Some(&password)).await
                })?;
                login.report("changed the password of user", &password)
            }
            Command::Delete { name } => {
                with_session(bootstrap, Intent::Change, Dependency::Controller, async |it| {
                    alter(&it.admin, &name, credentials(&it.admin, &name).await?, None).await
                })?;
                (format!("deleted user {name}; its ACLs and quotas remain"), json!({ "user": name }))
            }
        };
        let generated = report.1["password"].as_str().map(str::to_owned);
        output::print_changes(format, [Ok(report)])?;
        if let Some(password) = generated.filter(|_| format == OutputFormat::Table) {
            println_credential!("password: {password}");
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl LoginArgs {
    fn password(&self) -> Result<String, CliError> {
        if !self.password_stdin {
            return Ok(security::sasl::scram::random_text());
        }
        let mut bytes = Vec::new();
        let length = io::stdin().take(PASSWORD_BYTES_MAX as u64 + 1).read_to_end(&mut bytes);
        let input = runtime::text::decode(&bytes);
        let password = input.trim_end_matches(['\r', '\n']);
        if !matches!(length, Ok(..=PASSWORD_BYTES_MAX)) || password.lines().count() != 1 {
            let message =
                format!("write the password to standard input, as one line of at most {PASSWORD_BYTES_MAX} bytes");
            return Err(CliError::usage(message));
        }
        if !runtime::text::is_intact(password) {
            return Err(CliError::usage(format!("the password {}", runtime::text::NOT_UTF_8)));
        }
        Ok(password.to_owned())
    }

    /// Shows the password only if the command has chosen it.
    fn report(&self, action: &str, password: &str) -> ChangeReport {
        let name = &self.name;
        match self.password_stdin {
            true => (format!("{action} {name}"), json!({ "user": name })),
            false => (format!("{action} {name}"), json!({ "user": name, "password": password })),
        }
    }
}

async fn list(admin: &Admin, format: OutputFormat) -> Result<(), CliError> {
    let mut rows = Vec::new();
    for (user, credentials) in admin.describe_user_scram_credentials(None).await? {
        rows.extend(credentials.iter().map(|it| vec![json!(user), json!(it.mechanism), json!(it.iterations)]));
    }
    output::print_rows(format, &["USER", "MECHANISM", "ITERATIONS"], &rows)
}

/// Returns the mechanisms of a user that exists, each with its iteration count.
async fn credentials(admin: &Admin, name: &str) -> Result<Vec<(ScramMechanism, i32)>, CliError> {
    let mut users = admin.describe_user_scram_credentials(None).await?;
    let Some(found) = users.remove(name) else {
        return Err(CliError::new(format!("there is no SCRAM user {name}{}", did_you_mean(name, users.into_keys()))));
    };
    let known = found.iter().map(|it| Some((ScramMechanism::from_name(it.mechanism)?, it.iterations)));
    known.collect::<Option<_>>().ok_or_else(|| CliError::new(format!("user {name} has an unknown mechanism")))
}

/// Sets the credentials, or deletes them without a password. A request can change only one credential of a user.
async fn alter(
    admin: &Admin,
    name: &str,
    credentials: Vec<(ScramMechanism, i32)>,
    password: Option<&str>,
) -> Result<(), CliError> {
    let mut done = None;
    for (mechanism, iterations) in credentials {
        let change = password
            .map_or(ScramCredentialChange::Delete, |password| ScramCredentialChange::Set { password, iterations });
        let outcome = admin.alter_user_scram_credential(name, mechanism, change).await;
        // The retry of a deletion gets this if the first response is lost. The user's other credentials must go too.
        let error =
            outcome.err().filter(|error| password.is_some() || error.code() != Some(ErrorCode::ResourceNotFound));
        let failed = Vec::from_iter(error.map(|error| (mechanism.name().to_owned(), error.into())));
        if let Some(failure) = ChangeFailure::of_parts(done, &failed) {
            return Err(CliError::of_change(format!("user {name}"), failure));
        }
        done = Some(format!("changed the credential for {}", mechanism.name()));
    }
    Ok(())
}

//! `kafka-server-start`: runs `gregor server` in the foreground or as a daemon.

use super::{
    Tool,
    options::{OptionSpec, ToolOptions},
};
use crate::{commands::server::ServerArgs, logging::LogOptions, output::CliError};
use runtime::disk::Disk;
use std::{
    fs::File,
    path::PathBuf,
    process::{ExitCode, Stdio},
};

pub const TOOL: Tool = Tool {
    name: "kafka-server-start",
    about: "USAGE: kafka-server-start [-daemon] server.properties [--override property=value]*",
    options: OPTIONS,
    unsupported: &[
        ("-name", "omit it: a node is identified by its node.id"),
        ("-loggc", "omit it: there is no garbage collector"),
    ],
    log: None,
    run,
};

const OPTIONS: &[OptionSpec] = &[
    OptionSpec::flag(&["-daemon"], "Run in the background. Output goes to kafkaServer.out in $LOG_DIR, or in ./logs."),
    OptionSpec::values(&["--override"], "KEY=VALUE", "Override a property of the configuration file."),
];
const OUTPUT_FILE: &str = "kafkaServer.out";

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    let [config] = &options.positional[..] else { return Err(CliError::new(TOOL.about)) };
    let overrides: Vec<String> = options.all("--override").map(String::from).collect();
    if options.has("-daemon") {
        return daemon(config, &overrides);
    }
    ServerArgs { config: Some(config.into()), container: false, overrides }.run(LogOptions::from_env())
}

/// Starts the server detached from this process, as `kafka-run-class.sh` does.
#[allow(clippy::disallowed_methods, reason = "the file becomes the output of a real process")]
fn daemon(config: &str, overrides: &[String]) -> Result<ExitCode, CliError> {
    if !PathBuf::from(config).is_file() {
        return Err(CliError::new(format!("{config} does not exist or is not a file")));
    }
    let folder = std::env::var_os("LOG_DIR").map_or_else(|| PathBuf::from("logs"), PathBuf::from);
    Disk::real(&folder)?;
    let path = folder.join(OUTPUT_FILE);
    let output = File::create(&path).map_err(|error| CliError::new(format!("{}: {error}", path.display())))?;

    let mut command = supervisor::daemon::command(supervisor::program()?);
    command.args(["server", "--config"]).arg(std::path::absolute(config)?);
    command.args(overrides.iter().map(|pair| format!("--override={pair}")));
    command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
    command.spawn()?;
    Ok(ExitCode::SUCCESS)
}

//! `kafka-server-start`: runs `gregor server` in the foreground or as a daemon.

use super::{
    Tool,
    options::{OptionSpec, ToolOptions},
};
use crate::{commands::server::ServerArgs, logging::LogOptions, output::CliError};
use runtime::disk::Disk;
use std::{
    os::unix::process::CommandExt,
    path::PathBuf,
    process::{Command, ExitCode, Stdio},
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
fn daemon(config: &str, overrides: &[String]) -> Result<ExitCode, CliError> {
    if !PathBuf::from(config).is_file() {
        return Err(CliError::new(format!("{config} does not exist or is not a file")));
    }
    let folder = std::env::var_os("LOG_DIR").map_or_else(|| PathBuf::from("logs"), PathBuf::from);
    Disk::real(&folder)?;
    let script =
        "out=$1; config=$2; shift 2; exec nohup \"$0\" server --config \"$config\" \"$@\" >\"$out\" 2>&1 </dev/null &";
    let started = Command::new("sh")
        .process_group(0)
        .args(["-c", script])
        .arg(std::env::current_exe()?)
        .arg(folder.join(OUTPUT_FILE))
        .arg(std::path::absolute(config)?)
        .args(overrides.iter().map(|pair| format!("--override={pair}")))
        .stdin(Stdio::null())
        .status()?;
    if started.success() { Ok(ExitCode::SUCCESS) } else { Err(CliError::new("the server could not be started")) }
}

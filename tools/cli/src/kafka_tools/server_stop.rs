//! `kafka-server-stop`: sends SIGTERM to the nodes on this host, which then shut down gracefully.

use super::{
    Tool,
    options::{OptionSpec, ToolOptions},
};
use crate::{commands::server::container, environment, output::CliError, properties};
use collections::SortedMap;
use metadata::config::broker_keys;
use rustix::process::getuid;
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};
use sysinfo::{Process, ProcessRefreshKind, ProcessesToUpdate, Signal, UpdateKind::Always};

pub const TOOL: Tool = Tool {
    name: "kafka-server-stop",
    about: "This tool stops the nodes that run on this host, optionally filtered by role or node id.",
    options: OPTIONS,
    unsupported: &[],
    log: Some("error"),
    run,
};

const OPTIONS: &[OptionSpec] = &[
    OptionSpec::value(&["--process-role"], "ROLE", "Stop only nodes with this role: broker or controller."),
    OptionSpec::value(&["--node-id"], "ID", "Stop only the node with this node.id."),
];

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    let filters: Vec<(&str, &str)> =
        [("--process-role", broker_keys::PROCESS_ROLES.name()), ("--node-id", broker_keys::NODE_ID.name())]
            .into_iter()
            .filter_map(|(option, key)| Some((key, options.get(option)?)))
            .collect();
    let current_exe = supervisor::program()?;
    let details = ProcessRefreshKind::nothing().with_user(Always).with_exe(Always).with_cmd(Always).with_cwd(Always);
    let details = details.with_environ(Always);
    let system = supervisor::processes_with(ProcessesToUpdate::All, details);
    let mut stopped = 0;
    for process in system.processes().values().filter(|process| supervisor::shares_pid_namespace(process)) {
        let Some(config) = server_config(process, &current_exe) else { continue };
        if matches_filters(process, &config, &filters) && process.kill_with(Signal::Term) == Some(true) {
            stopped += 1;
        }
    }
    match (stopped, filters.is_empty()) {
        (0, true) => Err(CliError::new("No kafka server to stop")),
        (0, false) => Err(CliError::new("No kafka server with this role or id to stop")),
        _ => Ok(ExitCode::SUCCESS),
    }
}

/// Returns the properties file of a process, if it is a gregor node of the current user.
fn server_config(process: &Process, current_exe: &Path) -> Option<PathBuf> {
    if **process.effective_user_id()? != getuid().as_raw() {
        return None;
    }
    // macOS reports the path by which the process was started, which may be relative and a link.
    let program = process.cwd()?.join(process.exe()?);
    let is_gregor = |path: &Path| path.file_name() == current_exe.file_name();
    if !is_gregor(&program) && !program.canonicalize().is_ok_and(|target| is_gregor(&target)) {
        return None;
    }
    let arguments: Vec<String> = process.cmd().iter().map(|argument| argument.to_string_lossy().into_owned()).collect();
    Some(process.cwd()?.join(config_of(&arguments)?))
}

/// Returns the properties file of a command line that runs a node, or `None` for any other command.
fn config_of(arguments: &[String]) -> Option<PathBuf> {
    let (program, rest) = arguments.split_first()?;
    let program = Path::new(program).file_name()?.to_str()?;
    if program.strip_suffix(".sh").unwrap_or(program) == super::server_start::TOOL.name {
        let options = ToolOptions::parse(super::server_start::TOOL.options, rest.iter().cloned());
        return options.ok().filter(|options| !options.has("-daemon"))?.positional.first().map(PathBuf::from);
    }
    let mut rest = rest.iter();
    // A topic or a group can be called `server` too, so only the first word after the global options counts.
    loop {
        match rest.next()?.as_str() {
            "server" => break,
            "--log" | "--log-format" => _ = rest.next(),
            option if option.starts_with('-') => {}
            _ => return None,
        }
    }
    while let Some(argument) = rest.next() {
        if argument == "--config" || argument == "-c" {
            return rest.next().map(PathBuf::from);
        }
        if argument == "--container" {
            return Some(container::config_file().map(PathBuf::from).unwrap_or_default());
        }
        if let Some(file) = argument.strip_prefix("--config=") {
            return Some(PathBuf::from(file));
        }
    }
    None
}

fn matches_filters(process: &Process, config: &Path, filters: &[(&str, &str)]) -> bool {
    if filters.is_empty() {
        return true;
    }
    let mut pairs: SortedMap<String, String> = properties::read(config).unwrap_or_default().into_iter().collect();
    pairs.extend(process.environ().iter().filter_map(|entry| {
        let (variable, value) = entry.to_str()?.split_once('=')?;
        Some((environment::property(variable)?, value.to_owned()))
    }));
    if let (None, Some(id)) =
        (pairs.get(broker_keys::NODE_ID.name()), pairs.get(broker_keys::BROKER_ID.name()).cloned())
    {
        pairs.insert("node.id".to_owned(), id);
    }
    filters
        .iter()
        .all(|(key, value)| pairs.get(*key).is_some_and(|list| list.split(',').any(|item| item.trim() == *value)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_stop_finds_config_file_in_node_command_line() {
        let config = |line: &str| {
            let arguments: Vec<String> = line.split(' ').map(String::from).collect();
            config_of(&arguments).map(|path| path.to_string_lossy().into_owned())
        };
        assert_eq!(config("/usr/bin/gregor server --config a.properties").as_deref(), Some("a.properties"));
        assert_eq!(config("gregor --log info server -c a.properties").as_deref(), Some("a.properties"));
        assert_eq!(config("/opt/kafka-server-start.sh a.properties --override b=c").as_deref(), Some("a.properties"));
        assert_eq!(config("kafka-server-start.sh -daemon a.properties"), None);
        assert!(config("gregor server --container").is_some());
        assert_eq!(config("gregor topic list"), None);
        assert_eq!(config("gregor topic create server --config retention.ms=1"), None);
    }
}

//! `kafka-server-stop`: sends SIGTERM to the nodes on this host, which then shut down gracefully.

use super::{
    Tool,
    options::{OptionSpec, ToolOptions},
};
use crate::{output::CliError, properties};
use rustix::process::{Pid, Signal, getuid, kill_process};
use std::{
    collections::BTreeMap,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::ExitCode,
};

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
    let filters: Vec<(&str, &str)> = [("--process-role", "process.roles"), ("--node-id", "node.id")]
        .into_iter()
        .filter_map(|(option, key)| Some((key, options.get(option)?)))
        .collect();
    let current_exe = std::env::current_exe()?;
    let mut stopped = 0;
    for entry in std::fs::read_dir("/proc")
        .map_err(|_| CliError::new("this tool requires /proc: send SIGTERM to the node instead"))?
    {
        let proc_dir = entry?.path();
        let Some(pid) = proc_dir.file_name().and_then(|name| Pid::from_raw(name.to_str()?.parse().ok()?)) else {
            continue;
        };
        let Some(config) = server_config(&proc_dir, &current_exe) else { continue };
        if matches_filters(&config, &filters) && kill_process(pid, Signal::TERM).is_ok() {
            stopped += 1;
        }
    }
    match (stopped, filters.is_empty()) {
        (0, true) => Err(CliError::new("No kafka server to stop")),
        (0, false) => Err(CliError::new("No kafka server with this role or id to stop")),
        _ => Ok(ExitCode::SUCCESS),
    }
}

/// Returns the properties file of the process at `proc_dir` in procfs, if it is a gregor node of the current user.
fn server_config(proc_dir: &Path, current_exe: &Path) -> Option<PathBuf> {
    if std::fs::metadata(proc_dir).ok()?.uid() != getuid().as_raw() {
        return None;
    }
    let program = std::fs::read_link(proc_dir.join("exe")).ok()?;
    // The kernel appends " (deleted)" if the binary was replaced after the process started.
    let program = program.to_string_lossy().trim_end_matches(" (deleted)").to_owned();
    if Path::new(&program).file_name() != current_exe.file_name() {
        return None;
    }
    #[allow(clippy::disallowed_methods, reason = "procfs is not a disk")]
    let line = std::fs::read(proc_dir.join("cmdline")).ok()?;
    let arguments: Vec<String> =
        line.split(|byte| *byte == 0).map(|argument| String::from_utf8_lossy(argument).into_owned()).collect();
    let config = config_of(&arguments)?;
    let cwd = std::fs::read_link(proc_dir.join("cwd")).ok()?;
    Some(cwd.join(config))
}

/// Returns the properties file of a command line that runs a node, or `None` for any other command.
fn config_of(arguments: &[String]) -> Option<PathBuf> {
    let (program, rest) = arguments.split_first()?;
    let program = Path::new(program).file_name()?.to_str()?;
    if program.strip_suffix(".sh").unwrap_or(program) == super::server_start::TOOL.name {
        let options =
            ToolOptions::parse(super::server_start::TOOL.options, rest.iter().filter(|text| !text.is_empty()).cloned());
        return options.ok().filter(|options| !options.has("-daemon"))?.positional.first().map(PathBuf::from);
    }
    let server = rest.iter().position(|argument| argument == "server")?;
    let mut rest = rest[server + 1..].iter();
    while let Some(argument) = rest.next() {
        if argument == "--config" || argument == "-c" {
            return rest.next().map(PathBuf::from);
        }
        if let Some(file) = argument.strip_prefix("--config=") {
            return Some(PathBuf::from(file));
        }
    }
    None
}

fn matches_filters(config: &Path, filters: &[(&str, &str)]) -> bool {
    if filters.is_empty() {
        return true;
    }
    let pairs: BTreeMap<String, String> = properties::read(config).unwrap_or_default().into_iter().collect();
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
        assert_eq!(config("gregor topic list"), None);
    }
}

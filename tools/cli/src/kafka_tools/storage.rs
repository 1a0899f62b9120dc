//! `kafka-storage` (`kafka.tools.StorageTool`): generates cluster ids, and formats and describes log directories.

use super::{
    Tool,
    options::{OptionError, OptionSpec, ToolOptions},
};
use crate::{
    commands::{server, storage::read_directories},
    node_process::{self, format_error},
    output::CliError,
};
use metadata::{config::Properties, image::supported_metadata_versions};
use node::{FormatOptions, InitialControllers, random_cluster_id};
use runtime::{disk::Disk, task::block_on_real};
use std::{path::Path, process::ExitCode};
use storage::directory::MetaProperties;

/// The names that Kafka's `MetadataVersion` has for the levels of `metadata.version`.
const METADATA_VERSION_NAMES: [(i16, &str); 4] = [(30, "4.3-IV0"), (31, "4.4-IV0"), (32, "4.4-IV1"), (33, "4.4-IV2")];

pub const TOOL: Tool = Tool {
    name: "kafka-storage",
    about: "The Kafka storage tool: kafka-storage random-uuid, format -t ID -c FILE, or info -c FILE.",
    options: OPTIONS,
    unsupported: &[],
    log: Some("error"),
    run,
};

const OPTIONS: &[OptionSpec] = &[
    OptionSpec::value(&["--config", "-c"], "FILE", "The configuration file of the node."),
    OptionSpec::value(&["--cluster-id", "-t"], "ID", "The cluster id."),
    OptionSpec::values(
        &["--add-scram", "-S"],
        "USER",
        "A user for a new cluster: 'SCRAM-SHA-256=[name=alice,password=secret]'. Give it to every controller.",
    ),
    OptionSpec::flag(&["--ignore-formatted", "-g"], "Skip directories that are already formatted."),
    OptionSpec::flag(&["--standalone", "-s"], "Found a dynamic quorum with this controller as its only voter."),
    OptionSpec::value(
        &["--initial-controllers", "-I"],
        "ID@HOST:PORT:DIRECTORY_ID,..",
        "Found a dynamic quorum with these voters. Give each of them the same list.",
    ),
    OptionSpec::flag(&["--no-initial-controllers", "-N"], "Join a dynamic quorum that other controllers found."),
    OptionSpec::value(
        &["--release-version", "-r"],
        "VERSION",
        "The Kafka release whose transaction.version and share.version a new cluster starts with.",
    ),
    OptionSpec::values(&["--feature", "-f"], "NAME=LEVEL", "The level of a feature in a new cluster."),
];

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    let [command] = &options.positional[..] else {
        return Err(CliError::new("specify one command: random-uuid, format or info"));
    };
    match command.as_str() {
        "random-uuid" => println!("{}", random_cluster_id()),
        "format" => format(options)?,
        "info" => return info(options),
        other => {
            let hint = "use random-uuid, format or info";
            return Err(CliError::new(format!("unsupported command {other}: {hint}")));
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn properties(options: &ToolOptions) -> Result<Properties, CliError> {
    let file = options.get("--config").ok_or(OptionError::Missing("--config/-c"))?;
    server::load(Some(Path::new(file)), &[])
}

fn format(options: &ToolOptions) -> Result<(), CliError> {
    let properties = properties(options)?;
    let cluster_id = options.get("--cluster-id").ok_or(OptionError::Missing("--cluster-id/-t"))?;
    let node = node_process::configure(&properties)?;
    let ignore_formatted = options.has("--ignore-formatted");
    for directory in node.config().directories() {
        let path = directory.display();
        let existing = MetaProperties::read(&Disk::real_unchecked(&directory));
        let existing = existing.map_err(|error| CliError::new(format!("{path}: {error}")))?;
        if existing.is_some_and(|meta| meta.cluster_id == cluster_id) && !ignore_formatted {
            return Err(CliError::new(format!(
                "Log directory {path} is already formatted. Use --ignore-formatted to ignore this directory and format the others."
            )));
        }
    }
    let options = format_options(options)?;
    let formatted = block_on_real(node.format(cluster_id, &options)).map_err(format_error)?;
    let level = options.metadata_version().unwrap_or(supported_metadata_versions(&properties).max);
    let version = METADATA_VERSION_NAMES.iter().find(|(known, _)| *known == level);
    let version = version.map_or_else(|| level.to_string(), |(_, name)| (*name).to_owned());
    if formatted.is_empty() {
        println!("All of the log directories are already formatted.");
    }
    for directory in formatted {
        let kind = if directory == node.config().metadata_directory { "metadata" } else { "data" };
        let path = directory.display();
        println!("Formatting {kind} directory {path} with metadata.version {version}.");
    }
    Ok(())
}

fn format_options(options: &ToolOptions) -> Result<FormatOptions, CliError> {
    let quorums = [
        options.has("--standalone").then_some(InitialControllers::Standalone),
        options.get("--initial-controllers").map(|list| InitialControllers::Listed(list.to_owned())),
        options.has("--no-initial-controllers").then_some(InitialControllers::Joining),
    ];
    if quorums.iter().flatten().count() > 1 {
        return Err(CliError::new(
            "specify only one of --standalone, --initial-controllers and --no-initial-controllers",
        ));
    }
    Ok(FormatOptions {
        users: options.all("--add-scram").map(String::from).collect(),
        initial_controllers: quorums.into_iter().flatten().next(),
        release_version: options.get("--release-version").map(String::from),
        features: options.all("--feature").map(String::from).collect(),
        ..FormatOptions::unless_formatted()
    })
}

/// Prints the log directories, their metadata and any problems, as `StorageTool.infoCommand` does.
fn info(options: &ToolOptions) -> Result<ExitCode, CliError> {
    let node = node_process::configure(&properties(options)?)?;
    let mut paths = Vec::new();
    let mut problems = Vec::new();
    let mut metadata = None;
    for (directory, meta) in read_directories(&node)? {
        match meta {
            Some(meta) => {
                let directory_id = meta.directory_id.map(|id| format!(", directory.id={id}")).unwrap_or_default();
                let text =
                    format!("{{cluster.id={}{directory_id}, node.id={}, version=1}}", meta.cluster_id, meta.node_id);
                metadata.get_or_insert(text);
            }
            None => problems.push(format!("{} is not formatted.", directory.display())),
        }
        paths.push(directory.display().to_string());
    }
    let list = |heading: &str, plural_suffix: &str, lines: &[String]| {
        if !lines.is_empty() {
            println!("{heading}{}:", if lines.len() == 1 { "" } else { plural_suffix });
            for line in lines {
                println!("  {line}");
            }
            println!();
        }
    };
    let plural = if paths.len() == 1 { "Found log directory" } else { "Found log directories" };
    list(plural, "", &paths);
    if let Some(metadata) = metadata {
        println!("Found metadata: {metadata}\n");
    }
    list("Found problem", "s", &problems);
    Ok(ExitCode::from(u8::from(!problems.is_empty())))
}

//! Compatibility with Kafka's command-line tools: invoked under the name of one of Kafka's scripts, `gregor` behaves as
//! that tool.
//!
//! `gregor install-tools` creates the links. Options and output match the tools of Apache Kafka 4.4. An option that
//! gregor does not support is rejected with one line that names the alternative.

mod acls;
mod broker_api_versions;
mod cluster;
mod configs;
mod console_consumer;
mod console_producer;
mod consumer_groups;
mod delete_records;
mod dump_log;
mod get_offsets;
mod groups;
mod leader_election;
mod lists;
mod log_dirs;
mod metadata_quorum;
mod options;
mod reassign_partitions;
mod server_start;
mod server_stop;
mod storage;
mod topics;
mod transactions;

pub use reassign_partitions::parse_reassignment;

use crate::{
    client_config::{self, milliseconds},
    commands::{ADMIN_TIMEOUT, server::container},
    logging::LogOptions,
    output::CliError,
    properties,
};
use client::{
    ClientError,
    admin::Admin,
    cluster::{Cluster, ClusterOptions},
};
use options::{OptionError, OptionSpec, ToolOptions, is_spelling_of};
use regex::Regex;
use std::{path::Path, process::ExitCode, time::Duration};

/// The definition of one emulated Kafka tool.
struct Tool {
    /// The script name, without `.sh`.
    name: &'static str,
    /// The one-sentence description for `--help`.
    about: &'static str,
    /// The supported options.
    options: &'static [OptionSpec],
    /// The current or former options of Kafka's tool that are not supported, each with advice on what to use instead.
    unsupported: &'static [(&'static str, &'static str)],
    /// The default log filter, or `None` if the tool initializes logging itself.
    log: Option<&'static str>,
    run: fn(&ToolOptions) -> Result<ExitCode, CliError>,
}

const TOOLS: &[&Tool] = &[
    &topics::TOOL,
    &configs::TOOL,
    &acls::TOOL,
    &console_producer::TOOL,
    &console_consumer::TOOL,
    &console_consumer::share::TOOL,
    &consumer_groups::TOOL,
    &consumer_groups::share::TOOL,
    &groups::TOOL,
    &transactions::TOOL,
    &get_offsets::TOOL,
    &reassign_partitions::TOOL,
    &leader_election::TOOL,
    &log_dirs::TOOL,
    &delete_records::TOOL,
    &server_start::TOOL,
    &server_stop::TOOL,
    &storage::TOOL,
    &dump_log::TOOL,
    &broker_api_versions::TOOL,
    &cluster::TOOL,
    &metadata_quorum::TOOL,
];

/// The options that every tool accepts.
const HELP: OptionSpec = OptionSpec::flag(&["--help", "-h"], "Print usage information.");
const VERSION: OptionSpec = OptionSpec::flag(&["--version"], "Display gregor's version.");
/// The options of the tools that connect to a cluster.
const BOOTSTRAP: OptionSpec =
    OptionSpec::value(&["--bootstrap-server", "--broker-list"], "HOST:PORT,..", "The Kafka servers to connect to.");
const BOOTSTRAP_CONTROLLER: OptionSpec = OptionSpec::value(
    &["--bootstrap-controller", "-C"],
    "HOST:PORT,..",
    "The controllers to connect to, instead of brokers.",
);
const COMMAND_CONFIG: OptionSpec = OptionSpec::value(
    &["--command-config"],
    "FILE",
    "Property file with client configs, such as those for TLS and SASL.",
);
/// The ZooKeeper connection option, which Kafka 4 no longer has.
const ZOOKEEPER: (&str, &str) = ("--zookeeper", "ZooKeeper is not supported, use --bootstrap-server HOST:PORT");

/// Returns the names of all tools, without `.sh`.
pub fn names() -> impl Iterator<Item = &'static str> {
    TOOLS.iter().map(|tool| tool.name)
}

/// Runs the tool under whose name the program was invoked. Returns `None` if the name is not one of Kafka's scripts.
pub fn run(program: &str, arguments: impl IntoIterator<Item = String>) -> Option<ExitCode> {
    let file = Path::new(program).file_name()?.to_str()?;
    let name = file.strip_suffix(".sh").unwrap_or(file);
    let tool = TOOLS.iter().find(|tool| tool.name == name)?;
    if let Some(default) = tool.log {
        LogOptions::from_env().start(default);
    }
    Some(tool.call(replace_zookeeper(arguments.into_iter().collect())).unwrap_or_else(|failure| {
        crate::logging::write_line(format!("{failure}\n").as_bytes());
        // Kafka's tools exit with code 1 for every failure.
        ExitCode::FAILURE
    }))
}

/// Replaces `--zookeeper` with `--bootstrap-server` in the container of a broker that is configured for that ZooKeeper,
/// where health checks and start scripts have it.
fn replace_zookeeper(mut arguments: Vec<String>) -> Vec<String> {
    let found = arguments.iter().enumerate().find_map(|(at, argument)| match argument.split_once('=') {
        Some((name, connect)) if is_spelling_of(name, ZOOKEEPER.0) => {
            Some((at..at + 1, container::broker_instead_of(connect)?))
        }
        None if is_spelling_of(argument, ZOOKEEPER.0) => {
            Some((at..at + 2, container::broker_instead_of(arguments.get(at + 1)?)?))
        }
        _ => None,
    });
    if let Some((option, address)) = found {
        arguments.splice(option, [format!("--bootstrap-server={address}")]);
    }
    arguments
}

impl Tool {
    fn call(&self, arguments: impl IntoIterator<Item = String>) -> Result<ExitCode, CliError> {
        let specs: Vec<OptionSpec> = self.options.iter().copied().chain([HELP, VERSION]).collect();
        let options = ToolOptions::parse(&specs, arguments).map_err(|error| self.usage_error(&error))?;
        if options.has("--help") {
            print!("{}", self.help(&specs));
            return Ok(ExitCode::SUCCESS);
        }
        if options.has("--version") {
            println!("gregor {}", env!("CARGO_PKG_VERSION"));
            return Ok(ExitCode::SUCCESS);
        }
        (self.run)(&options)
    }

    /// Returns a one-line error that names the problem and what to use instead.
    fn usage_error(&self, error: &OptionError) -> CliError {
        let unsupported = match error {
            OptionError::Unknown(option) => self.unsupported.iter().find(|(known, _)| is_spelling_of(option, known)),
            _ => None,
        };
        let advice = unsupported.map_or_else(|| format!("see {} --help", self.name), |(_, text)| (*text).to_owned());
        CliError::new(format!("{error}: {advice}"))
    }

    fn help(&self, specs: &[OptionSpec]) -> String {
        let mut text = format!("{}\n\n", self.about);
        let left = |spec: &OptionSpec| {
            let names = spec.names.join(", ");
            spec.value.map_or(names.clone(), |value| format!("{names} <{value}>"))
        };
        let width = specs.iter().map(|spec| left(spec).len()).max().unwrap_or_default();
        for spec in specs {
            text += &format!("{:<width$}  {}\n", left(spec), spec.help);
        }
        text
    }
}

/// A tool's client configuration, from `--bootstrap-server` and a properties file.
struct ToolClientConfig {
    cluster: ClusterOptions,
    /// The timeout of an admin request (`default.api.timeout.ms`).
    timeout: Duration,
}

impl ToolClientConfig {
    /// Reads `--bootstrap-server` and the file that `--command-config` names.
    fn new(options: &ToolOptions) -> Result<Self, CliError> {
        let mut config = Self::connection_only(options)?;
        for (key, value) in client_properties(options)? {
            config.set(&key, &value)?;
        }
        Ok(config)
    }

    /// Applies only `--bootstrap-server` and the properties of the connections. The tool passes each of the other
    /// properties that it does not know to [`Self::set`].
    fn connection_only(options: &ToolOptions) -> Result<Self, CliError> {
        let (servers, are_controllers) =
            match (options.get("--bootstrap-server"), options.get("--bootstrap-controller")) {
                (Some(servers), None) => (servers, false),
                (None, Some(controllers)) => (controllers, true),
                (None, None) => return Err(CliError::new("--bootstrap-server must be specified")),
                _ => return Err(CliError::new("specify only one of --bootstrap-server and --bootstrap-controller")),
            };
        let servers = properties::split_list(servers).map(String::from).collect();
        let properties = client_properties(options)?;
        let cluster = ClusterOptions { are_controllers, ..client_config::cluster_options(servers, &properties)? };
        Ok(Self { cluster, timeout: ADMIN_TIMEOUT })
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), CliError> {
        match key {
            "request.timeout.ms" => self.cluster.connection.request_timeout = milliseconds(key, value)?,
            "default.api.timeout.ms" => self.timeout = milliseconds(key, value)?,
            key if client_config::is_connection_key(key) => {}
            other => client_config::warn_without_effect(other),
        }
        Ok(())
    }

    fn admin(&self) -> Admin {
        Admin::new(Cluster::new(self.cluster.clone()), self.timeout)
    }
}

/// Returns the properties of `--command-config` and `--command-property`, with their placeholders expanded.
fn client_properties(options: &ToolOptions) -> Result<Vec<(String, String)>, CliError> {
    let overrides = options.pairs("--command-property").map(|(key, value)| (key.to_owned(), value.to_owned()));
    client_config::read(options.get("--command-config").map(Path::new), &Vec::from_iter(overrides))
}

/// Returns the properties in the file that `option` names, or none if the option is absent.
fn read_properties(options: &ToolOptions, option: &str) -> Result<Vec<(String, String)>, CliError> {
    options.get(option).map_or(Ok(Vec::new()), |file| properties::read(Path::new(file)))
}

/// Returns the properties in the file of the option `file`, followed by the `KEY=VALUE` values of the option `pair`.
fn all_properties(options: &ToolOptions, file: &str, pair: &str) -> Result<Vec<(String, String)>, CliError> {
    let mut all = read_properties(options, file)?;
    all.extend(options.pairs(pair).map(|(key, value)| (key.to_owned(), value.to_owned())));
    Ok(all)
}

/// Returns a broker's error message without the name of the error code.
fn broker_message(error: &ClientError) -> String {
    match error {
        ClientError::Broker { code, message } | ClientError::RefusedRetry { code, message } => {
            message.clone().unwrap_or_else(|| code.message().to_owned())
        }
        other => other.to_string(),
    }
}

/// Selects topics by a regular expression that must match the whole name, and in which a comma means "or"
/// (`IncludableTopicFilter`).
struct TopicFilter {
    include: Option<Regex>,
    exclude_internal: bool,
}

impl TopicFilter {
    fn new(include: Option<&str>, exclude_internal: bool) -> Result<Self, CliError> {
        let compile = |text: &str| {
            let plain = text.replace(',', "|").replace(' ', "");
            let plain = protocol::pattern::from_java(plain.trim_matches(['"', '\'']));
            Regex::new(&format!("^(?:{plain})$")).map_err(|_| CliError::new(format!("{text} is an invalid regex.")))
        };
        Ok(Self { include: include.map(compile).transpose()?, exclude_internal })
    }

    fn allows(&self, name: &str, is_internal: bool) -> bool {
        let named = self.include.as_ref().is_none_or(|include| include.is_match(name));
        named && !(self.exclude_internal && is_internal)
    }

    /// Returns the cluster's topics that match the filter, in order.
    async fn topics(&self, admin: &Admin) -> Result<Vec<String>, ClientError> {
        let listed = admin.list_topics().await?.into_iter();
        Ok(listed.filter(|topic| self.allows(&topic.name, topic.is_internal)).map(|topic| topic.name).collect())
    }
}

/// Rejects options that cannot be used with the action (`CommandLineUtils.checkInvalidArgs`).
fn check_invalid_args(options: &ToolOptions, action: &str, rules: &[(&'static str, &[&str])]) -> Result<(), CliError> {
    for (option, actions) in rules {
        if options.has(option) && !actions.contains(&action) {
            let bare = |name: &str| name.trim_start_matches('-').to_owned();
            let option = bare(option);
            let action = bare(action);
            return Err(CliError::new(format!("Option \"[{option}]\" can't be used with option \"[{action}]\"")));
        }
    }
    Ok(())
}

/// Returns the action that was specified. Fails unless there is exactly one.
fn action(options: &ToolOptions, actions: &[&'static str], choices: &str) -> Result<&'static str, CliError> {
    let specified: Vec<&'static str> = actions.iter().copied().filter(|action| options.has(action)).collect();
    match specified[..] {
        [one] => Ok(one),
        _ => Err(CliError::new(format!("Command must include exactly one action: {choices}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_filter_matches_regex_against_whole_name() {
        let filter = |text: &str| TopicFilter::new(Some(text), true).expect("the regular expression is valid");
        assert!(filter("or.*").allows("orders", false));
        assert!(!filter("order").allows("orders", false));
        assert!(filter("a, orders").allows("orders", false));
        assert!(!filter(".*").allows("__consumer_offsets", true));
        assert!(TopicFilter::new(Some("("), true).is_err());
    }

    #[test]
    fn client_tools_suggest_bootstrap_server_when_given_zookeeper() {
        let clients =
            [&topics::TOOL, &configs::TOOL, &console_producer::TOOL, &console_consumer::TOOL, &consumer_groups::TOOL];
        for tool in clients {
            let usage_error =
                tool.call(["--zookeeper".to_owned(), "x:2181".to_owned()]).expect_err("--zookeeper is rejected");
            let message = usage_error.message;
            assert!(message.contains("use --bootstrap-server HOST:PORT") && message.lines().count() == 1, "{message}");
        }
    }

    #[test]
    fn tool_options_are_never_both_supported_and_unsupported() {
        for tool in TOOLS {
            for (option, _) in tool.unsupported {
                assert!(!tool.options.iter().any(|spec| spec.names.contains(option)), "{}: {option}", tool.name);
            }
            for spec in tool.options {
                assert!(spec.names.iter().all(|name| name.starts_with('-')), "{}", tool.name);
            }
        }
    }
}

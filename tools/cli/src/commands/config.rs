//! `gregor config`: describes and alters the dynamic configuration of topics, brokers and groups, and shows the
//! configuration that a node would start with.

use super::{BootstrapArgs, Intent, server, with_session};
use crate::environment;
use crate::output::{self, CliError, OutputFormat};
use crate::session::{Dependency, Session};
use clap::Subcommand;
use client::admin::{AlterConfigOp, AlterConfigOps, ConfigEntry, ConfigResource, ConfigSynonym};
use collections::{SortedMap, SortedSet};
use metadata::config::{
    Properties, PropertyOrigin,
    keys::{self, ConfigKey, ConfigScope},
};
use protocol::ids::BrokerId;
use serde_json::{Value, json};
use std::{path::PathBuf, process::ExitCode};
use supervisor::KafkaInstallation;

/// Show and change topic, broker and group configuration, and inspect a node's properties
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor config set min.insync.replicas=2 retention.ms=3600000 --topic orders\n  gregor config preview --all --config server.properties"
)]
pub struct ConfigArgs {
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
    /// Show the configs that are explicitly set, with their source
    #[command(
        after_help = "Examples:\n  gregor config describe --topic orders\n  gregor config describe --broker 1 --all -o json"
    )]
    Describe {
        #[command(flatten)]
        target: ConfigResourceArgs,
        /// Include the configs that have their default value
        #[arg(long)]
        all: bool,
    },
    /// Set dynamic configs; they take effect immediately and stay until deleted
    #[command(
        after_help = "Examples:\n  gregor config set retention.ms=3600000 --topic orders\n  gregor config set log.retention.ms=86400000 --brokers-default\n  gregor config set errors.deadletterqueue.topic.name=dlq.jobs --group workers"
    )]
    Set {
        /// Configs to set. A duration or a size can have a unit, as in retention.ms=7d or segment.bytes=1GiB
        #[arg(required = true, value_name = "KEY=VALUE")]
        configs: Vec<String>,
        #[command(flatten)]
        target: ConfigResourceArgs,
    },
    /// Delete dynamic configs, so that the broker's value or the default applies again
    #[command(
        after_help = "Examples:\n  gregor config delete retention.ms --topic orders\n  gregor config delete log.retention.ms --broker 1"
    )]
    Delete {
        /// Config keys to delete
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<String>,
        #[command(flatten)]
        target: ConfigResourceArgs,
    },
    /// Show the configuration that a node would start with: each key, its value and its origin
    #[command(
        after_help = "Examples:\n  gregor config preview --config server.properties\n  gregor config preview --all --dynamic --config server.properties -b localhost:9092"
    )]
    Preview {
        /// Path to the node's properties file
        #[arg(long, short, value_name = "FILE")]
        config: PathBuf,
        /// Override a property from the file; can be repeated
        #[arg(long = "override", value_name = "KEY=VALUE")]
        overrides: Vec<String>,
        /// Include the keys that are not set, with their defaults
        #[arg(long)]
        all: bool,
        /// Show only the keys that are set but have no effect in gregor
        #[arg(long, conflicts_with = "all")]
        ignored: bool,
        /// Also fetch the dynamic configs from the running node
        #[arg(long)]
        dynamic: bool,
        /// Also print what each key means
        #[arg(long, short)]
        verbose: bool,
    },
}

/// The resource whose configuration is described or altered.
#[derive(clap::Args)]
#[group(required = true, multiple = false)]
struct ConfigResourceArgs {
    /// Use the configuration of this topic
    #[arg(long)]
    topic: Option<String>,
    /// Use the configuration of this group, which need not exist yet
    #[arg(long)]
    group: Option<String>,
    /// Use the configuration of this broker
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    broker: Option<i32>,
    /// Use the cluster-wide defaults, which apply to brokers without a per-broker value
    #[arg(long)]
    brokers_default: bool,
}

impl ConfigResourceArgs {
    fn resource(self) -> ConfigResource {
        match (self.topic, self.group) {
            (Some(topic), _) => ConfigResource::Topic(topic),
            (_, Some(group)) => ConfigResource::Group(group),
            (None, None) => ConfigResource::Broker(self.broker.map(BrokerId)),
        }
    }
}

impl ConfigArgs {
    /// Runs the selected `gregor config` subcommand.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let bootstrap = &self.bootstrap;
        let format = self.output;
        let change = |target: ConfigResourceArgs, changes| {
            with_session(bootstrap, Intent::Change, Dependency::Controller, async |it| {
                alter(it, target.resource(), changes, format).await
            })
        };
        match self.command {
            Command::Describe { target, all } => {
                with_session(bootstrap, Intent::Read, Dependency::Brokers, async |it| {
                    describe(it, target.resource(), all, format).await
                })?;
            }
            Command::Set { configs, target } => {
                change(target, configs.iter().map(|text| parse_change(text)).collect::<Result<AlterConfigOps, _>>()?)?;
            }
            Command::Delete { keys, target } => {
                change(target, keys.into_iter().map(|key| (key, AlterConfigOp::Delete)).collect())?;
            }
            Command::Preview { config, overrides, all, ignored, dynamic, verbose } => {
                let properties = server::load(Some(&config), &overrides)?;
                let dynamic_configs = match dynamic {
                    true => with_session(bootstrap, Intent::Read, Dependency::Brokers, async |it| {
                        dynamic_configs(it, &properties).await
                    })?,
                    false => SortedMap::new(),
                };
                warn_about_unused(&properties);
                let rows = if ignored { ignored_rows(&properties) } else { rows(&properties, &dynamic_configs, all) };
                print_preview(format, rows, verbose)?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Warns about unknown keys, and about `GREGOR_*` variables that have no effect.
fn warn_about_unused(properties: &Properties) {
    for (key, suggestion, advice) in server::unknown_keys(properties) {
        match (advice, suggestion) {
            (Some(advice), _) => eprintln!("gregor: {key} was removed in Kafka 4: {advice}"),
            (None, Some(suggestion)) => eprintln!("gregor: {key}: did you mean {suggestion}?"),
            (None, None) => eprintln!("gregor: {key}: unknown configuration key"),
        }
    }
    let mut unused = server::unused_variables();
    // The configuration may be that of a container.
    unused.retain(|name| !environment::CONTAINER_VARIABLES.contains(&name.as_str()));
    for variable in unused {
        let advice = environment::replacement(&variable).map(|suggestion| format!("; did you mean {suggestion}?"));
        eprintln!("gregor: {variable}: environment variable has no effect{}", advice.unwrap_or_default());
    }
}

/// Fails if the resource is a topic or a broker that does not exist.
async fn require(session: &Session, resource: &ConfigResource) -> Result<(), CliError> {
    match resource {
        ConfigResource::Topic(topic) => session.require_topic(topic, None).await,
        ConfigResource::Broker(Some(broker)) | ConfigResource::BrokerLoggers(broker) => {
            session.require_broker(*broker).await
        }
        ConfigResource::Broker(None) | ConfigResource::Group(_) | ConfigResource::ClientMetrics(_) => Ok(()),
    }
}

fn parse_change(text: &str) -> Result<(String, AlterConfigOp), CliError> {
    let (key, value) = super::topic::pair(text).map_err(CliError::usage)?;
    Ok((key, AlterConfigOp::Set(value)))
}

fn name(resource: &ConfigResource) -> String {
    match resource {
        ConfigResource::Topic(topic) => format!("topic {topic}"),
        ConfigResource::Broker(Some(broker)) => format!("broker {broker}"),
        ConfigResource::Broker(None) => "all brokers".to_owned(),
        ConfigResource::BrokerLoggers(broker) => format!("the loggers of broker {broker}"),
        ConfigResource::Group(group) => format!("group {group}"),
        ConfigResource::ClientMetrics(name) => format!("client metrics subscription {name}"),
    }
}

/// Returns the display name of a config source code (`DescribeConfigsResponse.ConfigSource`).
fn source_name(code: i8) -> &'static str {
    match code {
        1 => "topic",
        2 => "broker",
        3 => "all brokers",
        4 => "file",
        5 => "default",
        8 => "group",
        _ => "unknown",
    }
}

async fn entries(session: &Session, resource: ConfigResource) -> Result<SortedMap<String, ConfigEntry>, CliError> {
    require(session, &resource).await?;
    let target = name(&resource);
    let mut described = session.admin.describe_configs(&[resource]).await?;
    let described =
        described.pop().ok_or_else(|| CliError::new(format!("{target}: missing from the DescribeConfigs response")))?;
    described.entries.map_err(|error| CliError::new(format!("{target}: {error}")))
}

async fn describe(
    session: &Session,
    resource: ConfigResource,
    all: bool,
    format: OutputFormat,
) -> Result<(), CliError> {
    const DEFAULT: i8 = 5;
    let entries = entries(session, resource).await?;
    let rows: Vec<Vec<Value>> = entries
        .into_iter()
        .filter(|(_, entry)| all || entry.source != DEFAULT)
        .map(|(key, entry)| {
            let value = if entry.is_sensitive { HIDDEN.to_owned() } else { entry.value.unwrap_or_default() };
            // The next synonym is the value that would apply without the current one.
            let fallback = entry.synonyms.get(1).map(|next| describe_fallback(&key, next));
            let read_only = output::flag(format, entry.is_read_only, ["yes", "no"]);
            vec![key.into(), value.into(), source_name(entry.source).into(), read_only, fallback.into()]
        })
        .collect();
    output::print_rows(format, &["KEY", "VALUE", "SOURCE", "READ ONLY", "FALLBACK"], &rows)
}

/// Returns a synonym's value and source. If its key is another one, that is named too, because its unit may differ.
fn describe_fallback(key: &str, synonym: &ConfigSynonym) -> String {
    let value = synonym.value.as_deref().unwrap_or(HIDDEN);
    let source = source_name(synonym.source);
    if synonym.name == key { format!("{value} ({source})") } else { format!("{}={value} ({source})", synonym.name) }
}

async fn alter(
    session: &Session,
    resource: ConfigResource,
    changes: AlterConfigOps,
    format: OutputFormat,
) -> Result<(), CliError> {
    if matches!(resource, ConfigResource::Broker(_)) {
        reject_misspelt_keys(&changes)?;
    }
    require(session, &resource).await?;
    let target = name(&resource);
    let object = json!({ "resource": target, "keys": changes.keys().collect::<Vec<_>>() });
    let outcomes = session.admin.incremental_alter_configs(&SortedMap::from([(resource, changes)]), false).await;
    let outcome: Result<(), _> = outcomes.and_then(|outcomes| outcomes.into_values().collect());
    outcome.map_err(|error| CliError::of_change(&target, error))?;
    output::print_changes(format, [Ok((format!("updated the configuration of {target}"), object))])
}

/// A broker stores any unknown key, so it would not report a typing error.
fn reject_misspelt_keys(changes: &AlterConfigOps) -> Result<(), CliError> {
    for (key, change) in changes {
        if !matches!(change, AlterConfigOp::Delete)
            && let Some(intended) = intended_broker_key(key)
        {
            return Err(CliError::usage(format!("unknown broker config '{key}': did you mean {intended}?")));
        }
    }
    Ok(())
}

/// Returns the broker key that `name` misspells, or whose name it is for a topic.
fn intended_broker_key(name: &str) -> Option<String> {
    if broker_key(name).is_some() {
        return None;
    }
    if let Some((listener, key)) = name.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.')) {
        let nearest = keys::did_you_mean(ConfigScope::Broker, key)?;
        return Some(format!("listener.name.{listener}.{nearest}"));
    }
    let of_topic_key = keys::synonyms(name).first().map(|synonym| synonym.name);
    of_topic_key.or_else(|| keys::did_you_mean(ConfigScope::Broker, name)).map(str::to_owned)
}

/// The placeholder that is printed instead of a sensitive value.
const HIDDEN: &str = "[hidden]";

/// Returns the dynamic configs of the running node, both per-broker and cluster-wide.
async fn dynamic_configs(session: &Session, properties: &Properties) -> Result<SortedMap<String, String>, CliError> {
    let node_id = properties
        .node_id()
        .ok_or_else(|| CliError::new("node.id is not set: add it to the properties, for example node.id=1"))?;
    let entries = entries(session, ConfigResource::Broker(Some(node_id))).await?;
    let dynamic = |(key, entry): (String, ConfigEntry)| {
        matches!(entry.source, 2 | 3).then(|| (key, entry.value.unwrap_or_else(|| HIDDEN.to_owned())))
    };
    Ok(entries.into_iter().filter_map(dynamic).collect())
}

/// Returns a row for each key that is set, and with `all` also for every other broker key. That includes those
/// that DescribeConfigs leaves out as internal, such as `super.users` and most of gregor's own.
fn rows(properties: &Properties, dynamic_configs: &SortedMap<String, String>, all: bool) -> Vec<Vec<String>> {
    let configured = properties.iter().map(|(name, _)| name).chain(dynamic_configs.keys().map(String::as_str));
    let mut names: SortedSet<&str> = configured.collect();
    if all {
        names.extend(keys::all(ConfigScope::Broker).map(|key| key.name));
    }
    names.into_iter().map(|name| row(properties, dynamic_configs, name)).collect()
}

/// Looks up a broker key by its own name, or by the name that sets it for one listener.
fn broker_key(name: &str) -> Option<&'static ConfigKey> {
    keys::find(ConfigScope::Broker, name).or_else(|| keys::find_for_listener(name))
}

fn row(properties: &Properties, dynamic_configs: &SortedMap<String, String>, name: &str) -> Vec<String> {
    let key = broker_key(name);
    // As in Kafka, an unknown key counts as sensitive: it may be a misspelt password, or belong to a plug-in.
    let show = |value: &str| if key.is_none_or(ConfigKey::is_sensitive) { HIDDEN } else { value }.to_owned();
    let (value, origin) = match (dynamic_configs.get(name), properties.get(name)) {
        (Some(value), _) => (show(value), "dynamic".to_owned()),
        (None, Some(property)) => (show(property.as_written()), origin(property.origin).to_owned()),
        (None, None) => (key.and_then(|key| key.default).unwrap_or_default().to_owned(), default_origin(name)),
    };
    vec![name.to_owned(), value, origin]
}

fn origin(origin: PropertyOrigin) -> &'static str {
    match origin {
        PropertyOrigin::DevelopmentMode => "development mode",
        PropertyOrigin::File => "file",
        PropertyOrigin::Environment => "environment",
        PropertyOrigin::CommandLine => "flag",
    }
}

fn default_origin(name: &str) -> String {
    match broker_key(name).and_then(ConfigKey::kafka_default) {
        Some(kafka_default) => format!("gregor's default (Kafka's: {kafka_default})"),
        None if KafkaInstallation::knows(name) => "Kafka's default".to_owned(),
        None => "gregor's default (Kafka has no such key)".to_owned(),
    }
}

/// Returns a row for each key that is set but has no effect.
fn ignored_rows(properties: &Properties) -> Vec<Vec<String>> {
    properties.without_effect().into_iter().map(|key| row(properties, &SortedMap::new(), key.name)).collect()
}

/// Prints rows of [`row`], and with `verbose` also the description of each key.
fn print_preview(format: OutputFormat, mut rows: Vec<Vec<String>>, verbose: bool) -> Result<(), CliError> {
    let mut headings = vec!["KEY", "VALUE", "ORIGIN"];
    if verbose {
        headings.push("DESCRIPTION");
        for row in &mut rows {
            let description = broker_key(&row[0]).map_or("", |key| key.documentation);
            row.push(description.to_owned());
        }
    }
    output::print_rows(format, &headings, &rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_broker_key_is_corrected_unless_it_resembles_none() {
        for (name, intended) in [
            ("log.retention.ms", None),
            ("listener.name.a.max.connections", None),
            ("key.of.a.plugin", None),
            ("log.retenton.ms", Some("log.retention.ms")),
            ("retention.ms", Some("log.retention.ms")),
            ("max.message.bytes", Some("message.max.bytes")),
            ("listener.name.a.ssl.keystore.locaton", Some("listener.name.a.ssl.keystore.location")),
        ] {
            assert_eq!(intended_broker_key(name).as_deref(), intended, "{name}");
        }
    }

    #[test]
    fn fallback_names_its_key_only_when_that_differs() {
        let synonym = ConfigSynonym { name: "log.retention.hours".into(), value: Some("168".into()), source: 5 };
        assert_eq!(describe_fallback("retention.ms", &synonym), "log.retention.hours=168 (default)");
        assert_eq!(describe_fallback("log.retention.hours", &synonym), "168 (default)");
    }
}

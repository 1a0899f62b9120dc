//! `kafka-configs` (`kafka.admin.ConfigCommand`): dynamic configs, client quotas and SCRAM credentials.

mod quotas;

use super::{
    BOOTSTRAP, BOOTSTRAP_CONTROLLER, COMMAND_CONFIG, Tool, ToolClientConfig, ZOOKEEPER, action, broker_message,
    check_invalid_args,
    options::{OptionSpec, ToolOptions},
    read_properties,
};
use crate::{output::CliError, properties::split_list};
use client::{
    ClientError,
    admin::{Admin, AlterConfigOp, AlterConfigOps, ConfigEntry, ConfigResource, QuotaMatch},
};
use collections::{SortedMap, SortedSet};
use protocol::{error_code::ErrorCode, ids::BrokerId};
use runtime::task::block_on_real;
use std::process::ExitCode;

pub const TOOL: Tool = Tool {
    name: "kafka-configs",
    about: "This tool helps to manipulate and describe the config of a topic, a broker, a group, a client \
         metrics subscription, a user, a client or an IP address.",
    options: OPTIONS,
    unsupported: &[ZOOKEEPER],
    log: Some("error"),
    run,
};

const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP,
    BOOTSTRAP_CONTROLLER,
    COMMAND_CONFIG,
    OptionSpec::flag(&["--describe"], "List the configs of the entity."),
    OptionSpec::flag(&["--alter"], "Alter the configs of the entity."),
    OptionSpec::values(
        &["--entity-type"],
        "TYPE",
        "The entity type: topics, brokers, broker-loggers, groups, client-metrics, users, clients or ips. Only users and \
         clients can be combined.",
    ),
    OptionSpec::values(&["--entity-name"], "NAME", "The name of the entity, or the broker id."),
    OptionSpec::flag(&["--entity-default"], "Select the default entity for brokers, users, clients or ips."),
    OptionSpec::value(&["--topic"], "NAME", "Same as --entity-type topics --entity-name NAME."),
    OptionSpec::value(&["--broker"], "ID", "Same as --entity-type brokers --entity-name ID."),
    OptionSpec::flag(&["--broker-defaults"], "Same as --entity-type brokers --entity-default."),
    OptionSpec::value(&["--broker-logger"], "ID", "Same as --entity-type broker-loggers --entity-name ID."),
    OptionSpec::value(&["--group"], "ID", "Same as --entity-type groups --entity-name ID."),
    OptionSpec::value(&["--client-metrics"], "NAME", "Same as --entity-type client-metrics --entity-name NAME."),
    OptionSpec::value(&["--user"], "NAME", "Same as --entity-type users --entity-name NAME."),
    OptionSpec::flag(&["--user-defaults"], "Same as --entity-type users --entity-default."),
    OptionSpec::value(&["--client"], "ID", "Same as --entity-type clients --entity-name ID."),
    OptionSpec::flag(&["--client-defaults"], "Same as --entity-type clients --entity-default."),
    OptionSpec::value(&["--ip"], "ADDRESS", "Same as --entity-type ips --entity-name ADDRESS."),
    OptionSpec::flag(&["--ip-defaults"], "Same as --entity-type ips --entity-default."),
    OptionSpec::flag(&["--all"], "List all configs, including static and default ones."),
    OptionSpec::value(
        &["--add-config"],
        "K=V,..",
        "The configs to set. Put square brackets around a value that contains commas: k=[v1,v2].",
    ),
    OptionSpec::value(&["--add-config-file"], "FILE", "A properties file with the configs to set."),
    OptionSpec::value(&["--delete-config"], "K,..", "The config keys to remove."),
];

const RULES: &[(&str, &[&str])] = &[
    ("--all", &["--describe"]),
    ("--add-config", &["--alter"]),
    ("--add-config-file", &["--alter"]),
    ("--delete-config", &["--alter"]),
];

/// Shorthand options for an entity type and `--entity-name`.
const NAME_OPTIONS: &[(&str, &str)] = &[
    ("--topic", "topics"),
    ("--broker", "brokers"),
    ("--broker-logger", "broker-loggers"),
    ("--group", "groups"),
    ("--client-metrics", "client-metrics"),
    ("--user", "users"),
    ("--client", "clients"),
    ("--ip", "ips"),
];

/// Shorthand options for an entity type and `--entity-default`.
const DEFAULT_OPTIONS: &[(&str, &str)] = &[
    ("--broker-defaults", "brokers"),
    ("--user-defaults", "users"),
    ("--client-defaults", "clients"),
    ("--ip-defaults", "ips"),
];

/// Returns each entity type that the options select, and which entities of that type match. Names belong to types by
/// their position (`ConfigCommandOptions.entityNames`).
fn selection(options: &ToolOptions) -> Result<Vec<(&str, QuotaMatch)>, CliError> {
    let mut names = options.in_order().filter_map(|(option, value)| match option {
        "--entity-name" => Some(QuotaMatch::Exact(value.to_owned())),
        "--entity-default" => Some(QuotaMatch::Default),
        _ => None,
    });
    let mut given: Vec<_> =
        options.all("--entity-type").map(|it| (it, names.next().unwrap_or(QuotaMatch::Any))).collect();
    let long_count = given.len();
    for &(option, entity_type) in NAME_OPTIONS {
        given.extend(options.get(option).map(|name| (entity_type, QuotaMatch::Exact(name.to_owned()))));
    }
    for &(option, entity_type) in DEFAULT_OPTIONS {
        if options.has(option) {
            given.push((entity_type, QuotaMatch::Default));
        }
    }
    let types: Vec<&str> = given.iter().map(|(entity_type, _)| *entity_type).collect();
    let problem = match types[..] {
        [] => "At least one entity type must be specified",
        _ if names.next().is_some() => "Two entity names or defaults cannot be specified together for one entity type",
        _ if long_count > 0 && long_count < given.len() => {
            "--entity-type and an option that implies a type cannot be specified together"
        }
        [_] | ["users", "clients"] | ["clients", "users"] => return Ok(given),
        _ => "Only 'users' and 'clients' entity types may be specified together",
    };
    Err(CliError::new(problem))
}

/// The entities whose configs are described or altered.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Entity {
    Topics,
    Topic(String),
    Brokers,
    Broker(BrokerId),
    BrokerDefaults,
    BrokerLoggers(BrokerId),
    Groups,
    Group(String),
    Subscriptions,
    Subscription(String),
    /// Users, clients, both, or IP addresses. Each string is a quota entity type of the wire protocol.
    Quotas(Vec<(&'static str, QuotaMatch)>),
}

impl Entity {
    fn new(options: &ToolOptions) -> Result<Self, CliError> {
        let broker = |id: &str| {
            let invalid = |_| {
                CliError::new(format!("The entity name for brokers must be a valid integer broker id, found: {id}"))
            };
            id.parse().map(BrokerId).map_err(invalid)
        };
        let mut given = selection(options)?;
        let quota =
            |(entity_type, selected): &(&str, QuotaMatch)| Some((quotas::wire_type(entity_type)?, selected.clone()));
        if let Some(parts) = given.iter().map(quota).collect() {
            return Ok(Self::Quotas(parts));
        }
        let (entity_type, selected) = given.swap_remove(0);
        match (entity_type, selected) {
            ("topics", QuotaMatch::Exact(name)) => Ok(Self::Topic(name)),
            ("topics", QuotaMatch::Any) => Ok(Self::Topics),
            ("brokers", QuotaMatch::Exact(id)) => Ok(Self::Broker(broker(&id)?)),
            ("brokers", QuotaMatch::Default) => Ok(Self::BrokerDefaults),
            ("brokers", QuotaMatch::Any) => Ok(Self::Brokers),
            ("broker-loggers", QuotaMatch::Exact(id)) => Ok(Self::BrokerLoggers(broker(&id)?)),
            ("broker-loggers", _) => Err(CliError::new("An entity name must be specified with broker-loggers")),
            ("groups", QuotaMatch::Exact(name)) => Ok(Self::Group(name)),
            ("groups", QuotaMatch::Any) => Ok(Self::Groups),
            ("client-metrics", QuotaMatch::Exact(name)) => Ok(Self::Subscription(name)),
            ("client-metrics", QuotaMatch::Any) => Ok(Self::Subscriptions),
            ("topics" | "groups" | "client-metrics", QuotaMatch::Default) => {
                Err(CliError::new(format!("--entity-default must not be specified with {entity_type}")))
            }
            (other, _) => Err(CliError::new(format!(
                "Invalid entity type {other}, the entity type must be one of topics, brokers, broker-loggers, groups, \
                 client-metrics, users, clients, ips"
            ))),
        }
    }

    /// Returns the entity's name as it appears in the output (`ConfigCommand.describeResourceConfig`).
    fn display_name(&self) -> String {
        match self {
            Self::Topics => "topics".to_owned(),
            Self::Topic(name) => format!("topic {name}"),
            Self::Brokers => "brokers".to_owned(),
            Self::Broker(id) => format!("broker {id}"),
            Self::BrokerDefaults => "brokers in the cluster".to_owned(),
            Self::BrokerLoggers(id) => format!("broker-logger {id}"),
            Self::Groups => "groups".to_owned(),
            Self::Group(name) => format!("group {name}"),
            Self::Subscriptions => "client-metrics".to_owned(),
            Self::Subscription(name) => format!("client-metric {name}"),
            Self::Quotas(_) => "quotas".to_owned(),
        }
    }

    /// Returns the config resource of a single entity, and the source of its dynamic configs
    /// (`ConfigEntry.ConfigSource`).
    fn resource(&self) -> Option<(ConfigResource, i8)> {
        match self {
            Self::Topic(name) => Some((ConfigResource::Topic(name.clone()), 1)),
            Self::Broker(id) => Some((ConfigResource::Broker(Some(*id)), 2)),
            Self::BrokerDefaults => Some((ConfigResource::Broker(None), 3)),
            Self::BrokerLoggers(id) => Some((ConfigResource::BrokerLoggers(*id), 6)),
            Self::Subscription(name) => Some((ConfigResource::ClientMetrics(name.clone()), 7)),
            Self::Group(name) => Some((ConfigResource::Group(name.clone()), 8)),
            Self::Topics | Self::Brokers | Self::Groups | Self::Subscriptions | Self::Quotas(..) => None,
        }
    }
}

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    let command = action(options, &["--describe", "--alter"], "--describe, --alter")?;
    check_invalid_args(options, command, RULES)?;
    let entity = Entity::new(options)?;
    let settings = ToolClientConfig::new(options)?;
    let changes = if command == "--alter" { changes(options)? } else { AlterConfigOps::new() };
    block_on_real(async {
        let admin = settings.admin();
        match command {
            "--alter" => alter(&admin, entity, changes).await,
            _ => describe(&admin, entity, options.has("--all")).await,
        }
    })?;
    Ok(ExitCode::SUCCESS)
}

fn command_error(error: ClientError) -> CliError {
    CliError::new(format!("Error while executing config command: {}", broker_message(&error)))
}

/// Collects the changes from `--add-config-file`, `--add-config` and `--delete-config`.
fn changes(options: &ToolOptions) -> Result<AlterConfigOps, CliError> {
    let mut added = read_properties(options, "--add-config-file")?;
    added.extend(parse_added_configs(options.get("--add-config").unwrap_or_default())?);
    let mut changes: AlterConfigOps = added.into_iter().map(|(key, value)| (key, AlterConfigOp::Set(value))).collect();
    for key in split_list(options.get("--delete-config").unwrap_or_default()) {
        if changes.insert(key.to_owned(), AlterConfigOp::Delete).is_some() {
            return Err(CliError::new(format!("{key} is both added and deleted")));
        }
    }
    if changes.is_empty() {
        return Err(CliError::new(
            "requirement failed: At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter",
        ));
    }
    Ok(changes)
}

/// Parses `k1=v1,k2=[v1,v2]` (`ConfigCommand.parseConfigsToBeAdded`).
fn parse_added_configs(text: &str) -> Result<SortedMap<String, String>, CliError> {
    let mut parts = vec![String::new()];
    let mut depth = 0usize;
    for symbol in text.chars() {
        match symbol {
            ',' if depth == 0 => parts.push(String::new()),
            other => {
                depth = match other {
                    '[' => depth + 1,
                    ']' => depth.saturating_sub(1),
                    _ => depth,
                };
                parts.last_mut().expect("the list starts with one part").push(other);
            }
        }
    }
    let pair = |part: &String| {
        let (key, value) = part.split_once('=')?;
        let value = value.trim();
        let inner = value.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(value);
        Some((key.trim().to_owned(), inner.to_owned()))
    };
    let invalid = "requirement failed: Invalid entity config: all configs to be added must be in the format \"key=val\" or \
                 \"key=[val1,val2]\" to group values which contain commas.";
    let pairs = parts.iter().filter(|part| !part.trim().is_empty()).map(pair).collect::<Option<_>>();
    pairs.ok_or_else(|| CliError::new(invalid))
}

async fn alter(admin: &Admin, entity: Entity, changes: AlterConfigOps) -> Result<(), CliError> {
    if let Entity::Quotas(parts) = &entity {
        return quotas::alter(admin, parts, &changes).await;
    }
    let Some((resource, _)) = entity.resource() else {
        return Err(CliError::new(format!(
            "--entity-name or --entity-default must be specified with --alter of {}",
            entity.display_name()
        )));
    };
    let results = admin.incremental_alter_configs(&SortedMap::from([(resource, changes)]), false).await;
    for result in results.map_err(command_error)?.into_values() {
        result.map_err(command_error)?;
    }
    let default = if entity == Entity::BrokerDefaults { "default " } else { "" };
    println!("Completed updating {default}config for {}.", entity.display_name());
    Ok(())
}

async fn describe(admin: &Admin, entity: Entity, all: bool) -> Result<(), CliError> {
    let entities: Vec<Entity> = match entity {
        Entity::Topics => {
            let listed = admin.list_topics().await.map_err(command_error)?;
            listed.into_iter().map(|topic| Entity::Topic(topic.name)).collect()
        }
        Entity::Brokers => {
            let cluster = admin.describe_cluster().await.map_err(command_error)?;
            let brokers = cluster.brokers.into_iter().map(|broker| Entity::Broker(broker.broker_id));
            brokers.chain([Entity::BrokerDefaults]).collect()
        }
        Entity::Groups => group_ids(admin).await?.into_iter().map(Entity::Group).collect(),
        Entity::Subscriptions => subscription_names(admin).await?.into_iter().map(Entity::Subscription).collect(),
        Entity::Quotas(parts) => return quotas::describe(admin, &parts).await,
        one => {
            if !all && is_reported_missing(admin, &one).await? {
                return Ok(());
            }
            vec![one]
        }
    };
    for entity in entities {
        describe_one(admin, &entity, all).await?;
    }
    Ok(())
}

/// Returns the ids of all groups that exist or have dynamic configs.
async fn group_ids(admin: &Admin) -> Result<SortedSet<String>, CliError> {
    let listed = admin.list_groups(&SortedSet::new(), &SortedSet::new()).await.map_err(command_error)?;
    let mut ids: SortedSet<String> = listed.into_iter().map(|group| group.group_id).collect();
    for resource in admin.list_config_resources().await.map_err(command_error)? {
        if let ConfigResource::Group(id) = resource {
            ids.insert(id);
        }
    }
    Ok(ids)
}

async fn subscription_names(admin: &Admin) -> Result<SortedSet<String>, CliError> {
    let mut names = SortedSet::new();
    for resource in admin.list_config_resources().await.map_err(command_error)? {
        if let ConfigResource::ClientMetrics(name) = resource {
            names.insert(name);
        }
    }
    Ok(names)
}

/// Prints Kafka's notice and returns true for a group or subscription that does not exist. The check is needed because
/// DescribeConfigs succeeds for any such name.
async fn is_reported_missing(admin: &Admin, entity: &Entity) -> Result<bool, CliError> {
    let (kind, name, known) = match entity {
        Entity::Group(name) => ("group", name, group_ids(admin).await?),
        Entity::Subscription(name) => ("client-metric", name, subscription_names(admin).await?),
        _ => return Ok(false),
    };
    let is_missing = !known.contains(name);
    if is_missing {
        println!("The {kind} '{name}' doesn't exist and doesn't have dynamic config.");
    }
    Ok(is_missing)
}

async fn describe_one(admin: &Admin, entity: &Entity, all: bool) -> Result<(), CliError> {
    // Without --all, only dynamic configs are printed.
    let (resource, source) = entity.resource().expect("`describe` passes single resources");
    let mut described = admin.describe_configs(&[resource]).await.map_err(command_error)?;
    let entries = match described.pop().map(|description| description.entries) {
        Some(Ok(entries)) => entries,
        Some(Err(error)) => {
            if let (Entity::Topic(name), Some(ErrorCode::UnknownTopicOrPartition)) = (entity, error.code()) {
                println!("The topic '{name}' doesn't exist and doesn't have dynamic config.");
                return Ok(());
            }
            return Err(command_error(error));
        }
        None => {
            return Err(CliError::new(format!(
                "the DescribeConfigs response has no result for {}",
                entity.display_name()
            )));
        }
    };
    let scope = if all { "All" } else { "Dynamic" };
    match entity {
        Entity::BrokerDefaults => println!("Default configs for {} are:", entity.display_name()),
        other => println!("{scope} configs for {} are:", other.display_name()),
    }
    for (key, entry) in entries.iter().filter(|(_, entry)| all || entry.source == source) {
        println!("{}", format_entry(key, entry));
    }
    Ok(())
}

fn format_entry(key: &str, entry: &ConfigEntry) -> String {
    let value = |value: &Option<String>| value.clone().unwrap_or_else(|| "null".to_owned());
    let synonym = |synonym: &client::admin::ConfigSynonym| {
        format!("{}:{}={}", source_name(synonym.source), synonym.name, value(&synonym.value))
    };
    let synonyms: Vec<String> = entry.synonyms.iter().map(synonym).collect();
    format!("  {key}={} sensitive={} synonyms={{{}}}", value(&entry.value), entry.is_sensitive, synonyms.join(", "))
}

/// Returns Kafka's name for a config source (`ConfigEntry.ConfigSource`).
fn source_name(code: i8) -> &'static str {
    match code {
        1 => "DYNAMIC_TOPIC_CONFIG",
        2 => "DYNAMIC_BROKER_CONFIG",
        3 => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        4 => "STATIC_BROKER_CONFIG",
        5 => "DEFAULT_CONFIG",
        6 => "DYNAMIC_BROKER_LOGGER_CONFIG",
        7 => "DYNAMIC_CLIENT_METRICS_CONFIG",
        8 => "DYNAMIC_GROUP_CONFIG",
        _ => "UNKNOWN",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entity(line: &str) -> Result<Entity, String> {
        let options = ToolOptions::parse(OPTIONS, line.split(' ').map(String::from)).expect("valid");
        Entity::new(&options).map_err(|failure| failure.message)
    }

    #[test]
    fn entity_parses_from_long_and_shorthand_options() {
        let topic = Ok(Entity::Topic("orders".to_owned()));
        assert_eq!(entity("--entity-type topics --entity-name orders"), topic);
        assert_eq!(entity("--topic orders"), topic);
        assert_eq!(entity("--entity-type brokers --entity-default"), entity("--broker-defaults"));
        assert_eq!(entity("--entity-type brokers --entity-name 2"), entity("--broker 2"));
        assert_eq!(entity("--broker-logger 2"), Ok(Entity::BrokerLoggers(BrokerId(2))));
        assert_eq!(entity("--entity-type brokers"), Ok(Entity::Brokers));
        assert_eq!(entity("--entity-type groups --entity-name g"), Ok(Entity::Group("g".to_owned())));
        assert_eq!(entity("--client-metrics m"), Ok(Entity::Subscription("m".to_owned())));
        assert_eq!(entity("--entity-type users"), Ok(Entity::Quotas(vec![("user", QuotaMatch::Any)])));
        assert_eq!(entity("--client-defaults"), Ok(Entity::Quotas(vec![("client-id", QuotaMatch::Default)])));
        assert_eq!(
            entity("--entity-type users --entity-default --entity-type clients --entity-name c"),
            Ok(Entity::Quotas(vec![("user", QuotaMatch::Default), ("client-id", QuotaMatch::Exact("c".to_owned()))]))
        );
        assert!(entity("--user a --ip-defaults").is_err());
        assert!(entity("--entity-type broker-loggers").expect_err("no broker").contains("broker-loggers"));
        assert_eq!(entity("--all"), Err("At least one entity type must be specified".to_owned()));
    }

    #[test]
    fn entity_is_rejected_when_options_select_two() {
        for line in ["--entity-type brokers --entity-name 1 --entity-default", "--topic a --entity-name b"] {
            assert!(entity(line).is_err_and(|failure| failure.contains("cannot be specified together")), "{line}");
        }
    }

    #[test]
    fn add_config_keeps_commas_inside_brackets() {
        let configs = parse_added_configs("retention.ms=5, cleanup.policy=[compact,delete]").expect("valid");
        assert_eq!(configs["cleanup.policy"], "compact,delete");
        assert_eq!(configs["retention.ms"], "5");
        assert!(parse_added_configs("retention.ms").is_err());
    }

    #[test]
    fn config_entry_is_printed_with_all_synonyms() {
        let synonym = |name: &str, value: &str, source| client::admin::ConfigSynonym {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            source,
        };
        let entry = ConfigEntry {
            value: Some("5".to_owned()),
            source: 1,
            is_read_only: false,
            is_sensitive: false,
            synonyms: vec![synonym("retention.ms", "5", 1), synonym("log.retention.hours", "168", 5)],
        };
        assert_eq!(
            format_entry("retention.ms", &entry),
            "  retention.ms=5 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:retention.ms=5, DEFAULT_CONFIG:log.retention.hours=168}"
        );
    }
}

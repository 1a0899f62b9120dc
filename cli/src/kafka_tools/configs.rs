//! `kafka-configs` (`kafka.admin.ConfigCommand`). Quotas and SCRAM credentials are only described.

mod quotas;

use super::{
    BOOTSTRAP, COMMAND_CONFIG, ClientSettings, Tool, ZOOKEEPER, action, goes_with,
    options::{Options, Spec},
    words,
};
use crate::{output::Failure, properties};
use client::{
    ClientError,
    admin::{Admin, ConfigChange, ConfigChanges, ConfigEntry, ConfigResource, QuotaMatch},
};
use protocol::{error_code::ErrorCode, ids::BrokerId};
use runtime::task::block_on_real;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    process::ExitCode,
};

pub const TOOL: Tool = Tool {
    name: "kafka-configs",
    about: "This tool helps to manipulate and describe the settings of a topic, a broker, a group or a client metrics subscription.",
    options: OPTIONS,
    instead: &[
        ZOOKEEPER,
        ("--bootstrap-controller", "write --bootstrap-server HOST:PORT: brokers pass the question on"),
        (
            "--broker-logger",
            "write the log filter of `gregor server --log FILTER`: loggers do not change while it runs",
        ),
    ],
    log: Some("error"),
    run,
};

const OPTIONS: &[Spec] = &[
    BOOTSTRAP,
    COMMAND_CONFIG,
    Spec::flag(&["--describe"], "List the settings of the entity."),
    Spec::flag(&["--alter"], "Alter the settings of the entity."),
    Spec::value(&["--entity-type"], "TYPE", "topics, brokers, groups, client-metrics, users, clients or ips."),
    Spec::value(&["--entity-name"], "NAME", "The entity's name, or the broker's id."),
    Spec::flag(&["--entity-default"], "The defaults of all brokers, users, clients or IP addresses."),
    Spec::value(&["--topic"], "NAME", "As --entity-type topics --entity-name NAME."),
    Spec::value(&["--broker"], "ID", "As --entity-type brokers --entity-name ID."),
    Spec::flag(&["--broker-defaults"], "As --entity-type brokers --entity-default."),
    Spec::value(&["--group"], "ID", "As --entity-type groups --entity-name ID."),
    Spec::value(&["--client-metrics"], "NAME", "As --entity-type client-metrics --entity-name NAME."),
    Spec::value(&["--user"], "NAME", "As --entity-type users --entity-name NAME."),
    Spec::flag(&["--user-defaults"], "As --entity-type users --entity-default."),
    Spec::value(&["--client"], "ID", "As --entity-type clients --entity-name ID."),
    Spec::flag(&["--client-defaults"], "As --entity-type clients --entity-default."),
    Spec::value(&["--ip"], "ADDRESS", "As --entity-type ips --entity-name ADDRESS."),
    Spec::flag(&["--ip-defaults"], "As --entity-type ips --entity-default."),
    Spec::flag(&["--all"], "Those that have their default, too."),
    Spec::value(&["--add-config"], "K=V,..", "What to set; square brackets around a value that has commas: k=[v1,v2]."),
    Spec::value(&["--add-config-file"], "FILE", "A properties file of what to set."),
    Spec::value(&["--delete-config"], "K,..", "What to take back."),
];

const RULES: &[(&str, &[&str])] = &[
    ("--all", &["--describe"]),
    ("--add-config", &["--alter"]),
    ("--add-config-file", &["--alter"]),
    ("--delete-config", &["--alter"]),
];

/// The options that stand for an entity type and a name.
const NAME_OPTIONS: &[(&str, &str)] = &[
    ("--topic", "topics"),
    ("--broker", "brokers"),
    ("--group", "groups"),
    ("--client-metrics", "client-metrics"),
    ("--user", "users"),
    ("--client", "clients"),
    ("--ip", "ips"),
];

/// The options that stand for an entity type and `--entity-default`.
const DEFAULT_OPTIONS: &[(&str, &str)] = &[
    ("--broker-defaults", "brokers"),
    ("--user-defaults", "users"),
    ("--client-defaults", "clients"),
    ("--ip-defaults", "ips"),
];

/// The entity type that the options name, and which entities of that type.
fn selection(options: &Options) -> Result<(&str, QuotaMatch), Failure> {
    let short = NAME_OPTIONS.iter().chain(DEFAULT_OPTIONS).map(|(option, _)| *option);
    let selectors: Vec<&str> =
        ["--entity-name", "--entity-default"].into_iter().chain(short).filter(|option| options.has(option)).collect();
    if selectors.len() > 1 {
        return Err(Failure::new(format!("{} cannot be specified together", selectors.join(" and "))));
    }
    let mut given = Vec::new();
    if let Some(entity_type) = options.get("--entity-type") {
        let selected = match options.get("--entity-name") {
            _ if options.has("--entity-default") => QuotaMatch::Default,
            Some(name) => QuotaMatch::Exact(name.to_owned()),
            None => QuotaMatch::Any,
        };
        given.push((entity_type, selected));
    }
    for &(option, entity_type) in NAME_OPTIONS {
        given.extend(options.get(option).map(|name| (entity_type, QuotaMatch::Exact(name.to_owned()))));
    }
    for &(option, entity_type) in DEFAULT_OPTIONS {
        given.extend(options.has(option).then_some((entity_type, QuotaMatch::Default)));
    }
    if given.len() > 1 {
        return Err(Failure::new("--entity-type and an option that implies a type cannot be specified together"));
    }
    given.pop().ok_or_else(|| Failure::new("At least one entity type must be specified"))
}

/// Whose settings.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Entity {
    Topics,
    Topic(String),
    Brokers,
    Broker(BrokerId),
    BrokerDefaults,
    Groups,
    Group(String),
    Subscriptions,
    Subscription(String),
    /// Users, clients or IP addresses, by the entity type on the wire.
    Quotas(&'static str, QuotaMatch),
}

impl Entity {
    fn new(options: &Options) -> Result<Self, Failure> {
        let broker = |id: &str| {
            let wrong =
                |_| Failure::new(format!("The entity name for brokers must be a valid integer broker id, found: {id}"));
            id.parse().map(BrokerId).map_err(wrong)
        };
        let (entity_type, selected) = selection(options)?;
        match (entity_type, selected) {
            ("topics", QuotaMatch::Exact(name)) => Ok(Self::Topic(name)),
            ("topics", QuotaMatch::Any) => Ok(Self::Topics),
            ("brokers", QuotaMatch::Exact(id)) => Ok(Self::Broker(broker(&id)?)),
            ("brokers", QuotaMatch::Default) => Ok(Self::BrokerDefaults),
            ("brokers", QuotaMatch::Any) => Ok(Self::Brokers),
            ("groups", QuotaMatch::Exact(name)) => Ok(Self::Group(name)),
            ("groups", QuotaMatch::Any) => Ok(Self::Groups),
            ("client-metrics", QuotaMatch::Exact(name)) => Ok(Self::Subscription(name)),
            ("client-metrics", QuotaMatch::Any) => Ok(Self::Subscriptions),
            ("topics" | "groups" | "client-metrics", QuotaMatch::Default) => {
                Err(Failure::new(format!("--entity-default must not be specified with {entity_type}")))
            }
            ("users", selected) => Ok(Self::Quotas("user", selected)),
            ("clients", selected) => Ok(Self::Quotas("client-id", selected)),
            ("ips", selected) => Ok(Self::Quotas("ip", selected)),
            (other, _) => Err(Failure::new(format!(
                "Invalid entity type {other}, the entity type must be one of topics, brokers, groups, client-metrics, users, \
                 clients, ips"
            ))),
        }
    }

    /// As it stands in a sentence (`ConfigCommand.describeResourceConfig`).
    fn words(&self) -> String {
        match self {
            Self::Topics => "topics".to_owned(),
            Self::Topic(name) => format!("topic {name}"),
            Self::Brokers => "brokers".to_owned(),
            Self::Broker(id) => format!("broker {id}"),
            Self::BrokerDefaults => "brokers in the cluster".to_owned(),
            Self::Groups => "groups".to_owned(),
            Self::Group(name) => format!("group {name}"),
            Self::Subscriptions => "client-metrics".to_owned(),
            Self::Subscription(name) => format!("client-metric {name}"),
            Self::Quotas(entity_type, _) => format!("{entity_type} quotas"),
        }
    }

    /// The one resource that it names, with the source of that resource's dynamic settings (`ConfigEntry.ConfigSource`).
    fn resource(&self) -> Option<(ConfigResource, i8)> {
        match self {
            Self::Topic(name) => Some((ConfigResource::Topic(name.clone()), 1)),
            Self::Broker(id) => Some((ConfigResource::Broker(Some(*id)), 2)),
            Self::BrokerDefaults => Some((ConfigResource::Broker(None), 3)),
            Self::Subscription(name) => Some((ConfigResource::ClientMetrics(name.clone()), 7)),
            Self::Group(name) => Some((ConfigResource::Group(name.clone()), 8)),
            Self::Topics | Self::Brokers | Self::Groups | Self::Subscriptions | Self::Quotas(..) => None,
        }
    }
}

fn run(options: &Options) -> Result<ExitCode, Failure> {
    let asked = action(options, &["--describe", "--alter"], "--describe, --alter")?;
    goes_with(options, asked, RULES)?;
    let entity = Entity::new(options)?;
    let settings = ClientSettings::new(options, "--command-config")?;
    let changes = if asked == "--alter" { changes(options)? } else { ConfigChanges::new() };
    block_on_real(async {
        let admin = settings.admin();
        match asked {
            "--alter" => alter(&admin, entity, changes).await,
            _ => describe(&admin, entity, options.has("--all")).await,
        }
    })?;
    Ok(ExitCode::SUCCESS)
}

fn failed(error: &ClientError) -> Failure {
    Failure::new(format!("Error while executing config command: {}", words(error)))
}

/// What is to be set and taken back.
fn changes(options: &Options) -> Result<ConfigChanges, Failure> {
    let mut changes = ConfigChanges::new();
    if let Some(file) = options.get("--add-config-file") {
        let pairs = properties::read(Path::new(file))?;
        changes.extend(pairs.into_iter().map(|(key, value)| (key, ConfigChange::Set(value))));
    }
    for (key, value) in options.get("--add-config").map(added).transpose()?.unwrap_or_default() {
        changes.insert(key, ConfigChange::Set(value));
    }
    let deleted = options.get("--delete-config").unwrap_or_default().split(',').map(str::trim);
    for key in deleted.filter(|key| !key.is_empty()) {
        if changes.insert(key.to_owned(), ConfigChange::Delete).is_some() {
            return Err(Failure::new(format!("{key} is both added and deleted")));
        }
    }
    if changes.is_empty() {
        return Err(Failure::new(
            "requirement failed: At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter",
        ));
    }
    Ok(changes)
}

/// Reads `k1=v1,k2=[v1,v2]` (`ConfigCommand.parseConfigsToBeAdded`).
fn added(text: &str) -> Result<BTreeMap<String, String>, Failure> {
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
                parts.last_mut().expect("there is always one").push(other);
            }
        }
    }
    let pair = |part: &String| {
        let (key, value) = part.split_once('=')?;
        let value = value.trim();
        let inner = value.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(value);
        Some((key.trim().to_owned(), inner.to_owned()))
    };
    let wrong = "requirement failed: Invalid entity config: all configs to be added must be in the format \"key=val\" or \
                 \"key=[val1,val2]\" to group values which contain commas.";
    let pairs = parts.iter().filter(|part| !part.trim().is_empty()).map(pair).collect::<Option<_>>();
    pairs.ok_or_else(|| Failure::new(wrong))
}

async fn alter(admin: &Admin, entity: Entity, changes: ConfigChanges) -> Result<(), Failure> {
    if matches!(entity, Entity::Quotas(..)) {
        return Err(Failure::new("quotas and SCRAM credentials cannot be altered: they are not served"));
    }
    let Some((resource, _)) = entity.resource() else {
        return Err(Failure::new(format!(
            "--entity-name or --entity-default must be specified with --alter of {}",
            entity.words()
        )));
    };
    let outcomes = admin.alter_configs(&BTreeMap::from([(resource, changes)]), false).await;
    for outcome in outcomes.map_err(|error| failed(&error))?.into_values() {
        outcome.map_err(|error| failed(&error))?;
    }
    let default = if entity == Entity::BrokerDefaults { "default " } else { "" };
    println!("Completed updating {default}config for {}.", entity.words());
    Ok(())
}

async fn describe(admin: &Admin, entity: Entity, all: bool) -> Result<(), Failure> {
    let entities: Vec<Entity> = match entity {
        Entity::Topics => {
            let listed = admin.list_topics().await.map_err(|error| failed(&error))?;
            listed.into_iter().map(|topic| Entity::Topic(topic.name)).collect()
        }
        Entity::Brokers => {
            let cluster = admin.describe_cluster().await.map_err(|error| failed(&error))?;
            let brokers = cluster.brokers.into_iter().map(|broker| Entity::Broker(broker.broker_id));
            brokers.chain([Entity::BrokerDefaults]).collect()
        }
        Entity::Groups => group_ids(admin).await?.into_iter().map(Entity::Group).collect(),
        Entity::Subscriptions => subscription_names(admin).await?.into_iter().map(Entity::Subscription).collect(),
        Entity::Quotas(entity_type, selected) => return quotas::describe(admin, entity_type, &selected).await,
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

/// The groups that exist or have settings.
async fn group_ids(admin: &Admin) -> Result<BTreeSet<String>, Failure> {
    let listed = admin.list_groups(&BTreeSet::new(), &BTreeSet::new()).await.map_err(|error| failed(&error))?;
    let mut ids: BTreeSet<String> = listed.into_iter().map(|group| group.group_id).collect();
    for resource in admin.list_config_resources().await.map_err(|error| failed(&error))? {
        if let ConfigResource::Group(id) = resource {
            ids.insert(id);
        }
    }
    Ok(ids)
}

async fn subscription_names(admin: &Admin) -> Result<BTreeSet<String>, Failure> {
    let mut names = BTreeSet::new();
    for resource in admin.list_config_resources().await.map_err(|error| failed(&error))? {
        if let ConfigResource::ClientMetrics(name) = resource {
            names.insert(name);
        }
    }
    Ok(names)
}

/// Prints Kafka's notice if the entity is a group or a subscription that does not exist; brokers describe any such name.
async fn is_reported_missing(admin: &Admin, entity: &Entity) -> Result<bool, Failure> {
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

async fn describe_one(admin: &Admin, entity: &Entity, all: bool) -> Result<(), Failure> {
    // What is described without --all is what was changed while the cluster ran.
    let (resource, source) = entity.resource().expect("`describe` passes single resources");
    let mut described = admin.describe_configs(&[resource]).await.map_err(|error| failed(&error))?;
    let entries = match described.pop().map(|description| description.entries) {
        Some(Ok(entries)) => entries,
        Some(Err(error)) => {
            if let (Entity::Topic(name), Some(ErrorCode::UnknownTopicOrPartition)) = (entity, error.code()) {
                println!("The topic '{name}' doesn't exist and doesn't have dynamic config.");
                return Ok(());
            }
            return Err(failed(&error));
        }
        None => return Err(Failure::new(format!("nothing is told of {}", entity.words()))),
    };
    let which = if all { "All" } else { "Dynamic" };
    match entity {
        Entity::BrokerDefaults => println!("Default configs for {} are:", entity.words()),
        other => println!("{which} configs for {} are:", other.words()),
    }
    for (key, entry) in entries.iter().filter(|(_, entry)| all || entry.source == source) {
        println!("{}", line(key, entry));
    }
    Ok(())
}

fn line(key: &str, entry: &ConfigEntry) -> String {
    let value = |value: &Option<String>| value.clone().unwrap_or_else(|| "null".to_owned());
    let synonym = |synonym: &client::admin::ConfigSynonym| {
        format!("{}:{}={}", source_name(synonym.source), synonym.name, value(&synonym.value))
    };
    let synonyms: Vec<String> = entry.synonyms.iter().map(synonym).collect();
    format!("  {key}={} sensitive={} synonyms={{{}}}", value(&entry.value), entry.is_sensitive, synonyms.join(", "))
}

/// What Kafka calls a source (`ConfigEntry.ConfigSource`).
fn source_name(code: i8) -> &'static str {
    match code {
        1 => "DYNAMIC_TOPIC_CONFIG",
        2 => "DYNAMIC_BROKER_CONFIG",
        3 => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        4 => "STATIC_BROKER_CONFIG",
        5 => "DEFAULT_CONFIG",
        7 => "DYNAMIC_CLIENT_METRICS_CONFIG",
        8 => "DYNAMIC_GROUP_CONFIG",
        _ => "UNKNOWN",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entity(line: &str) -> Result<Entity, String> {
        let options = Options::parse(OPTIONS, line.split(' ').map(String::from)).expect("valid");
        Entity::new(&options).map_err(|failure| failure.what)
    }

    #[test]
    fn an_entity_has_a_long_and_a_short_name() {
        let topic = Ok(Entity::Topic("orders".to_owned()));
        assert_eq!(entity("--entity-type topics --entity-name orders"), topic);
        assert_eq!(entity("--topic orders"), topic);
        assert_eq!(entity("--entity-type brokers --entity-default"), entity("--broker-defaults"));
        assert_eq!(entity("--entity-type brokers --entity-name 2"), entity("--broker 2"));
        assert_eq!(entity("--entity-type brokers"), Ok(Entity::Brokers));
        assert_eq!(entity("--entity-type groups --entity-name g"), Ok(Entity::Group("g".to_owned())));
        assert_eq!(entity("--client-metrics m"), Ok(Entity::Subscription("m".to_owned())));
        assert_eq!(entity("--entity-type users"), Ok(Entity::Quotas("user", QuotaMatch::Any)));
        assert_eq!(entity("--client-defaults"), Ok(Entity::Quotas("client-id", QuotaMatch::Default)));
        assert!(entity("--entity-type broker-loggers").expect_err("not served").contains("broker-loggers"));
        assert_eq!(entity("--all"), Err("At least one entity type must be specified".to_owned()));
    }

    #[test]
    fn entity_is_refused_when_options_name_two() {
        for line in ["--entity-type brokers --entity-name 1 --entity-default", "--topic a --entity-name b"] {
            assert!(entity(line).is_err_and(|failure| failure.contains("cannot be specified together")), "{line}");
        }
    }

    #[test]
    fn brackets_keep_a_value_with_commas_together() {
        let read = added("retention.ms=5, cleanup.policy=[compact,delete]").expect("valid");
        assert_eq!(read["cleanup.policy"], "compact,delete");
        assert_eq!(read["retention.ms"], "5");
        assert!(added("retention.ms").is_err());
    }

    #[test]
    fn a_setting_is_told_with_every_place_that_gives_it() {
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
            line("retention.ms", &entry),
            "  retention.ms=5 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:retention.ms=5, DEFAULT_CONFIG:log.retention.hours=168}"
        );
    }
}

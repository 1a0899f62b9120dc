//! Pure. Turns the configuration of a broker that uses ZooKeeper into that of a node which is its own controller.
//!
//! Brokers found each other through ZooKeeper, so nothing in such a configuration names the others, and each would
//! become a cluster of its own. A setting that points to several brokers is therefore an error. Without one, the node
//! warns, and has a random cluster id.

use super::initial_topics::{self, InitialTopics};
use crate::{environment, output::CliError};
use controller::address::host_and_port;
use metadata::config::{BrokerKey, Properties, PropertyOrigin, broker_keys};

/// The key that names the ZooKeeper servers.
pub const CONNECT: &str = "zookeeper.connect";
const ADVERTISED: BrokerKey<Vec<String>> = broker_keys::ADVERTISED_LISTENERS;
const PROTOCOL_MAP: BrokerKey<Vec<String>> = broker_keys::LISTENER_SECURITY_PROTOCOL_MAP;
/// The listener of the node's controller. A broker's listener may well be called `CONTROLLER` (KIP-291).
const CONTROLLER: &str = "LOCAL_CONTROLLER";
/// The first id that ZooKeeper generates (`reserved.broker.max.id` + 1).
const GENERATED_ID: i32 = 1001;
/// With one of these keys, the user has chosen the controllers.
const KRAFT_KEYS: [&str; 4] = [
    broker_keys::PROCESS_ROLES.name(),
    broker_keys::CONTROLLER_LISTENER_NAMES.name(),
    broker_keys::CONTROLLER_QUORUM_VOTERS.name(),
    broker_keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name(),
];
/// The keys that preceded `listeners` and `advertised.listeners`, until Kafka 3.0.
const ADDRESS_KEYS: [&str; 4] = ["host.name", "port", "advertised.host.name", "advertised.port"];
/// The keys whose value is a number of brokers that the cluster must have.
const BROKER_COUNT_KEYS: [BrokerKey<i32>; 7] = [
    broker_keys::DEFAULT_REPLICATION_FACTOR,
    broker_keys::MIN_INSYNC_REPLICAS,
    broker_keys::OFFSETS_TOPIC_REPLICATION_FACTOR,
    broker_keys::TRANSACTION_STATE_LOG_MIN_ISR,
    broker_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR,
    broker_keys::SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR,
    broker_keys::SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR,
];

/// A broker that was configured for ZooKeeper.
#[derive(Debug)]
pub struct ZooKeeperBroker {
    /// The warning that says what the node does instead.
    pub notice: String,
    /// The topics of `KAFKA_CREATE_TOPICS`, if there are any.
    pub topics: Option<InitialTopics>,
}

/// The credentials with which the broker logs in to its controller, at a port of the loopback interface. Sidecars share
/// that interface, and with the host's network so does every process of the host.
pub struct ControllerAccess {
    /// The port of the controller's listener.
    pub port: u16,
    /// A super user, whose name no client of the broker may have.
    pub user: String,
    /// A secret that only this process knows.
    pub password: String,
}

/// Returns the successor of an authorizer that kept its ACLs in ZooKeeper. It has the same rules (KIP-801).
pub fn successor_of_authorizer(class: &str) -> Option<&'static str> {
    matches!(class.trim(), "kafka.security.authorizer.AclAuthorizer" | "kafka.security.auth.SimpleAclAuthorizer")
        .then_some("org.apache.kafka.metadata.authorizer.StandardAuthorizer")
}

/// Returns a key's value. An empty one, as Compose passes for an undefined variable, counts as none.
fn given<'a>(properties: &'a Properties, key: &str) -> Option<&'a str> {
    properties.get(key).map(|property| property.value.as_str()).filter(|value| !value.is_empty())
}

/// Returns a key as the user wrote it: its variable, or else the key itself.
fn name<'a>(properties: &'a Properties, key: &'a str) -> &'a str {
    properties.variable(key).unwrap_or(key)
}

/// Returns whether the configuration names ZooKeeper, and no controllers.
pub fn is_configured(properties: &Properties) -> bool {
    given(properties, CONNECT).is_some() && KRAFT_KEYS.iter().all(|key| given(properties, key).is_none())
}

/// Returns whether this module accounts for a key that Kafka 4 does not know.
pub fn reads(key: &str) -> bool {
    key.starts_with("zookeeper.") || ADDRESS_KEYS.contains(&key) || initial_topics::KEYS.contains(&key)
}

/// Returns whether a connection string has the path of `zookeeper.connect`, and only servers of it.
pub fn is_same_ensemble(properties: &Properties, connect: &str) -> bool {
    fn parse(connect: &str) -> (Vec<&str>, &str) {
        let (servers, path) = connect.split_once('/').unwrap_or((connect, ""));
        (servers.split(',').map(|server| server.trim().trim_end_matches(":2181")).collect(), path)
    }
    let (servers, path) = parse(connect);
    let own = given(properties, CONNECT).map(parse);
    own.is_some_and(|(own, own_path)| path == own_path && servers.iter().all(|server| own.contains(server)))
}

/// Sets a key whatever its origin. It keeps its variable for messages, and hides what a config provider supplied.
fn replace(properties: &mut Properties, key: &str, value: &str) -> Result<(), CliError> {
    match properties.get(key).cloned() {
        Some(before) => super::loading::set_like(properties, key, value, &before),
        None => Ok(properties.set(key, value, PropertyOrigin::DevelopmentMode)?),
    }
}

/// Sets the listeners from the older keys, as Kafka 2.8 does (`KafkaConfig.listeners`, `advertisedListeners`).
///
/// # Errors
/// A port is not a number.
pub fn derive_listeners(properties: &mut Properties, is_bitnami: bool) -> Result<(), CliError> {
    let port_of = |key: &str| {
        // For a service called `kafka`, Kubernetes and Docker's links set KAFKA_PORT=tcp://10.0.0.1:9092.
        let text = given(properties, key).filter(|text| !text.starts_with("tcp://"));
        let invalid =
            |_| CliError::new(format!("{} is not a port: write a number such as 9092", name(properties, key)));
        text.map(str::parse::<u16>).transpose().map_err(invalid)
    };
    let listener = |host: Option<&str>, port: Option<u16>| {
        format!("PLAINTEXT://{}", host_and_port(host.unwrap_or_default(), port.unwrap_or(9092)))
    };
    let host = given(properties, "host.name");
    let port = port_of("port")?;
    let advertised_host = given(properties, "advertised.host.name");
    let advertised_port = port_of("advertised.port")?;
    let advertised = given(properties, ADVERTISED.name());
    let mut derived = Vec::new();
    if given(properties, broker_keys::LISTENERS.name()).is_none() {
        // Confluent's image binds the advertised ports, and the others bind the default listener.
        let is_default = |text: &str| text.starts_with("PLAINTEXT://") && !text.contains(',');
        let followed = advertised.filter(|text| !(is_default(text) && (is_bitnami || port.is_some())));
        derived.push(("listeners", followed.map_or_else(|| listener(host, port), environment::wildcard_listeners)));
    }
    if advertised.is_none() && (advertised_host.is_some() || advertised_port.is_some()) {
        derived.push((ADVERTISED.name(), listener(advertised_host.or(host), advertised_port.or(port))));
    }
    derived.into_iter().try_for_each(|(key, value)| replace(properties, key, &value))
}

/// Returns where a process in the container reaches the broker without credentials. It prefers the inter-broker
/// listener, whose advertised address the broker can reach too.
pub fn local_address(properties: &Properties) -> Option<String> {
    let protocols = properties.list(PROTOCOL_MAP);
    let is_plaintext = |name: &str| {
        protocols.iter().any(|entry| entry.replace(' ', "").eq_ignore_ascii_case(&format!("{name}:PLAINTEXT")))
    };
    let inter_broker = given(properties, broker_keys::INTER_BROKER_LISTENER_NAME.name()).unwrap_or("PLAINTEXT");
    let listeners =
        properties.list(broker_keys::LISTENERS).into_iter().filter_map(|listener| listener.split_once("://"));
    let controllers = properties.list(broker_keys::CONTROLLER_LISTENER_NAMES);
    let is_controller = |name: &str| controllers.iter().any(|controller| controller.eq_ignore_ascii_case(name));
    let open = listeners.filter(|(name, _)| is_plaintext(name) && !is_controller(name));
    let (_, address) = open.min_by_key(|(name, _)| !name.eq_ignore_ascii_case(inter_broker))?;
    Some(match address.rsplit_once(':')? {
        ("" | "0.0.0.0", port) => format!("127.0.0.1:{port}"),
        ("[::]", port) => format!("[::1]:{port}"),
        _ => address.to_owned(),
    })
}

/// Adds a controller that admits only this broker.
///
/// # Errors
/// The settings point to several brokers. The message has the lines to write.
pub fn add_controller(
    properties: &mut Properties,
    host_name: &str,
    access: &ControllerAccess,
) -> Result<ZooKeeperBroker, CliError> {
    let ControllerAccess { port, user, password } = access;
    let id = properties.node_id().map_or(GENERATED_ID, |id| id.0);
    let topics = InitialTopics::parse(properties, local_address(properties))?;
    let connect = name(properties, CONNECT);
    let lines = kraft_settings(properties, id, host_name);
    if let Some(sign) = sign_of_several_brokers(properties, id, topics.as_ref()) {
        return Err(CliError::new(format!(
            "{sign}, as in a cluster of several brokers, which gregor cannot form through ZooKeeper: if this is the \
             only broker, write 1; otherwise give each broker an empty volume, and replace {connect} with settings \
             like {lines}. Unless QUORUM has TLS or SASL, whoever reaches it controls the cluster"
        )));
    }
    let notice = format!(
        "{connect} is set, but gregor uses no ZooKeeper: node {id} is its own controller and a cluster by itself. Other \
         brokers with this ZooKeeper are separate clusters; to form one, set process.roles and controller.quorum.voters"
    );
    let extended = |key, entry: String| format!("{},{entry}", properties.list(key).join(","));
    let login =
        format!(r#"PlainLoginModule required username="{user}" password="{password}" user_{user}="{password}";"#);
    let super_users =
        given(properties, broker_keys::SUPER_USERS.name()).map_or(String::new(), |users| format!("{users};"));
    let settings = [
        ("process.roles", "broker,controller".to_owned()),
        ("node.id", id.to_string()),
        ("controller.listener.names", CONTROLLER.to_owned()),
        ("listeners", extended(broker_keys::LISTENERS, format!("{CONTROLLER}://127.0.0.1:{port}"))),
        (PROTOCOL_MAP.name(), extended(PROTOCOL_MAP, format!("{CONTROLLER}:SASL_PLAINTEXT"))),
        ("sasl.mechanism.controller.protocol", "PLAIN".to_owned()),
        ("listener.name.local_controller.sasl.enabled.mechanisms", "PLAIN".to_owned()),
        ("listener.name.local_controller.plain.sasl.jaas.config", login),
        ("super.users", format!("{super_users}User:{user}")),
    ];
    let generated = (properties.value(broker_keys::BROKER_ID) < 0).then(|| ("broker.id", id.to_string()));
    settings.into_iter().chain(generated).try_for_each(|(key, value)| replace(properties, key, &value))?;
    Ok(ZooKeeperBroker { notice, topics })
}

/// Describes a setting that a single broker would not have.
fn sign_of_several_brokers(properties: &Properties, id: i32, topics: Option<&InitialTopics>) -> Option<String> {
    for key in BROKER_COUNT_KEYS {
        let count = properties.value(key);
        if properties.explicit(key).is_some() && count > 1 {
            return Some(format!("{} is {count}", name(properties, key.name())));
        }
    }

    // Many files of several brokers differ from that of one only in that they count the brokers.
    let ordinal = [broker_keys::NODE_ID.name(), broker_keys::BROKER_ID.name()]
        .into_iter()
        .find(|key| matches!(id, 2 | 3) && given(properties, key).is_some());
    let setting = ordinal.map(|key| format!("{} is {id}", name(properties, key)));
    setting.or_else(|| topics?.describe_replicated())
}

/// Returns the settings that make this broker one of several with both roles, in the spelling that the user has.
fn kraft_settings(properties: &Properties, id: i32, host_name: &str) -> String {
    let written = |key| {
        properties.explicit(key).map(|property| property.as_written()).or(properties.text(key)).unwrap_or_default()
    };
    let listeners = written(broker_keys::LISTENERS);
    let port = (9190..).find(|port| !listeners.contains(&format!(":{port}"))).expect("the listeners are finite");
    let settings = [
        ("process.roles", "broker,controller".to_owned()),
        ("broker.id", id.to_string()),
        ("controller.listener.names", "QUORUM".to_owned()),
        ("listeners", format!("{listeners},QUORUM://:{port}")),
        (PROTOCOL_MAP.name(), format!("{},QUORUM:PLAINTEXT", written(PROTOCOL_MAP))),
        ("controller.quorum.voters", format!("{id}@{host_name}:{port}")),
    ];
    let line = |(key, value): (&str, String)| match (properties.variable(key), properties.variable(CONNECT)) {
        (None, Some(_)) => format!("{}={value}", environment::variable(key)),
        (variable, _) => format!("{}={value}", variable.unwrap_or(key)),
    };
    // The older keys, from which this may be derived, count only with ZooKeeper.
    let advertised = given(properties, ADVERTISED.name()).map(|_| (ADVERTISED.name(), written(ADVERTISED).to_owned()));
    let lines: Vec<String> = advertised.into_iter().chain(settings).map(line).collect();
    format!("`{}`, with ID@HOST:{port} of every broker among the voters", lines.join(" "))
}

#[cfg(test)]
mod tests;

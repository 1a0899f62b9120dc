//! Pure. The `KAFKA_*` variables of Kafka's container images. A node reads its own, and a check those of a Compose file.

/// The prefix of the variables that set properties.
pub const PREFIX: &str = "KAFKA_";
/// The prefix of the variables that set properties in Bitnami's image.
const BITNAMI_PREFIX: &str = "KAFKA_CFG_";
/// Bitnami's variable for `ssl.client.auth`.
const BITNAMI_CLIENT_AUTH: &str = "KAFKA_TLS_CLIENT_AUTH";
/// The variables of the images and the JVM that have the prefix but do not set a property.
const NON_PROPERTY_VARIABLES: &[&str] = &[
    "KAFKA_CLUSTER_ID",
    "KAFKA_ENABLE_KRAFT",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_HOME",
    "KAFKA_INITIAL_CONTROLLERS",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_JMX_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_KRAFT_CLUSTER_ID",
    "KAFKA_LOG4J_LOGGERS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_LOG4J_ROOT_LOGLEVEL",
    "KAFKA_OPTS",
    "KAFKA_SSL_KEYSTORE_CREDENTIALS",
    "KAFKA_SSL_KEYSTORE_FILENAME",
    "KAFKA_SSL_KEY_CREDENTIALS",
    "KAFKA_SSL_TRUSTSTORE_CREDENTIALS",
    "KAFKA_SSL_TRUSTSTORE_FILENAME",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_VERSION",
];

/// The values in the `server.properties` of Kafka's and Bitnami's images without which a single node has no groups or
/// transactions.
pub const SINGLE_REPLICA_DEFAULTS: &[(&str, &str)] = &[
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
];

/// Returns the property that a variable sets, if any. The name loses its prefix and is lowercased; `_` stands for a
/// dot, `__` for an underscore and `___` for a dash.
pub fn property(variable: &str) -> Option<String> {
    if NON_PROPERTY_VARIABLES.contains(&variable) {
        return None;
    }
    if variable == BITNAMI_CLIENT_AUTH {
        return Some("ssl.client.auth".to_owned());
    }
    let name = variable.strip_prefix(BITNAMI_PREFIX).or_else(|| variable.strip_prefix(PREFIX))?;
    let key = name.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_");
    // Bitnami's `kafka_configure_from_environment_variables` makes these exceptions for the names of listeners.
    Some(if is_bitnami(variable) {
        key.replace("sasl.ssl", "sasl_ssl").replace("sasl.plaintext", "sasl_plaintext")
    } else {
        key
    })
}

/// Returns whether a variable sets a property in the way of Bitnami's image.
pub fn is_bitnami(variable: &str) -> bool {
    variable.starts_with(BITNAMI_PREFIX)
}

//! Pure. Maps `KAFKA_*` environment variables to configuration, as Kafka's container image does (`KafkaDockerWrapper`).
//!
//! This module does not read the environment: the caller passes in the variables.

use config_file::image_variables::PREFIX;
pub use config_file::image_variables::{SINGLE_REPLICA_DEFAULTS, is_bitnami, property};
use metadata::config::{
    file,
    keys::{self, ConfigScope},
};

/// The directory in which the image looks for the files of [`SECRET_FILES`].
pub const SECRETS_DIRECTORY: &str = "/etc/kafka/secrets";
/// The image's variables that name a file, each with the key that it sets: to the file's path if the key is a location,
/// and otherwise to the file's contents (the image's `configure`).
pub const SECRET_FILES: &[(&str, &str)] = &[
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];

/// Returns the JAAS file among the JVM options of `KAFKA_OPTS`.
pub fn jaas_file(options: &str) -> Option<&str> {
    let mut paths =
        options.split_whitespace().filter_map(|option| option.strip_prefix("-Djava.security.auth.login.config="));
    paths.next_back().map(|path| path.trim_start_matches('=').trim_start_matches("file:"))
}

/// Returns the property's value for the text of a variable. The images write that text into a properties file, so it
/// has the escapes and line continuations of one. Unlike there, any other line break remains part of the value.
///
/// # Errors
/// A Unicode escape is invalid.
pub fn value(text: &str) -> Result<String, String> {
    let mut line = "key=".to_owned();
    for part in text.replace("\r\n", "\n").replace('\r', "\n").split_inclusive('\n') {
        let is_continued = |part: &&str| (part.len() - part.trim_end_matches('\\').len()) % 2 == 1;
        match part.strip_suffix('\n').filter(|part| !is_continued(part)) {
            Some(part) => line.extend([part, "\\n"]),
            None => line.push_str(part),
        }
    }
    Ok(file::parse(&line)?.pop().unwrap_or_default().1)
}

/// Returns the variable that sets a property. This is the inverse of [`property`].
pub fn variable(property: &str) -> String {
    format!("{PREFIX}{}", property.to_uppercase().replace('_', "__").replace('-', "___").replace('.', "_"))
}

/// The variable with the `IP:PORT` at which a container serves the console.
pub const CONSOLE_LISTENER: &str = "GREGOR_CONSOLE_LISTENER";
/// The variable with the `IP:PORT` at which a container serves the schema registry.
pub const REGISTRY_LISTENER: &str = "GREGOR_SCHEMA_REGISTRY_LISTENER";
/// The variable that names the file with the password of that registry.
pub const REGISTRY_PASSWORD_FILE: &str = "GREGOR_SCHEMA_REGISTRY_PASSWORD_FILE";
/// The `GREGOR_*` variables that only `gregor server --container` reads.
pub const CONTAINER_VARIABLES: &[&str] = &[CONSOLE_LISTENER, REGISTRY_LISTENER, REGISTRY_PASSWORD_FILE];

/// The `GREGOR_*` variables that the program or the repository's scripts read.
const OWN_VARIABLES: &[&str] = &[
    "GREGOR_BLESS",
    "GREGOR_BOOTSTRAP",
    "GREGOR_CA_FILE",
    "GREGOR_COMMAND_CONFIG",
    "GREGOR_INTEROP",
    "GREGOR_LOG",
    "GREGOR_LOG_FORMAT",
    "GREGOR_PASSWORD_FILE",
    registry::NO_PASSWORD_VARIABLE,
    supervisor::schema_registry::PORT_VARIABLE,
    supervisor::LISTEN_VARIABLE,
];

/// Returns whether this is a `GREGOR_*` variable that has no effect outside a container.
pub fn is_unused(variable: &str) -> bool {
    variable.starts_with("GREGOR_") && !OWN_VARIABLES.contains(&variable)
}

/// Returns the `KAFKA_*` variable that the user probably intended by an unused `GREGOR_*` variable.
pub fn replacement(unused: &str) -> Option<String> {
    let candidates = [format!("{PREFIX}{}", unused.strip_prefix("GREGOR_")?), format!("{PREFIX}{unused}")];
    candidates
        .into_iter()
        .find(|name| property(name).is_some_and(|key| keys::find(ConfigScope::Broker, &key).is_some()))
}

/// The variables for the cluster ID, in descending order of precedence: that of Kafka's image, then Bitnami's.
pub const CLUSTER_ID_VARIABLES: &[&str] = &["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];
/// The default cluster ID if none of them is set (the image's `configureDefaults`).
pub const CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";

/// The configuration that applies if the user sets no Kafka property (the image's `server.properties`).
pub const IMAGE_DEFAULTS: &[(&str, &str)] = &[
    ("process.roles", "broker,controller"),
    ("node.id", "1"),
    ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
    ("controller.listener.names", "CONTROLLER"),
];

/// The further defaults of Bitnami's image (`kafka-env.sh`). Kafka's own would admit a client without a certificate.
pub const BITNAMI_DEFAULTS: &[(&str, &str)] = &[("ssl.client.auth", "required")];

/// Returns the advertised listeners with every host replaced by `0.0.0.0`. A container binds to these if `listeners` is
/// not set (the image's `configure`).
pub fn wildcard_listeners(advertised: &str) -> String {
    let listener = |part: &str| match (part.split_once("://"), part.rsplit_once(':')) {
        (Some((name, _)), Some((_, port))) => format!("{name}://0.0.0.0:{port}"),
        _ => part.to_owned(),
    };
    advertised.split(',').map(str::trim).map(listener).collect::<Vec<_>>().join(",")
}

/// Kafka's Java packages, each with the gregor crate that corresponds to it.
const LOGGERS: &[(&str, &str)] = &[
    ("kafka.controller", "gregor_controller"),
    ("org.apache.kafka.controller", "gregor_controller"),
    ("kafka.log", "gregor_storage"),
    ("org.apache.kafka.storage", "gregor_storage"),
    ("kafka.network", "gregor_broker"),
    ("kafka.server", "gregor_broker"),
    ("kafka.cluster", "gregor_broker"),
    ("org.apache.kafka.clients", "gregor_client"),
];

/// Converts `KAFKA_LOG4J_ROOT_LOGLEVEL` and `KAFKA_LOG4J_LOGGERS` (`logger=LEVEL,..`) into a log filter. Uses `default`
/// if there is no root level. Unknown levels and loggers are ignored.
pub fn log_filter(default: &str, root: Option<&str>, loggers: Option<&str>) -> String {
    let level = |text: &str| match text.trim().to_uppercase().as_str() {
        "OFF" => Some("off"),
        "FATAL" | "ERROR" => Some("error"),
        "WARN" => Some("warn"),
        "INFO" => Some("info"),
        "DEBUG" => Some("debug"),
        "TRACE" | "ALL" => Some("trace"),
        _ => None,
    };
    let logger = |pair: &str| {
        let (name, text) = pair.split_once('=')?;
        let is_in = |package: &str| name.trim() == package || name.trim().starts_with(&format!("{package}."));
        let (_, target) = LOGGERS.iter().find(|(package, _)| is_in(package))?;
        Some(format!("{target}={}", level(text)?))
    };
    let mut filter = vec![root.and_then(level).unwrap_or(default).to_owned()];
    filter.extend(loggers.unwrap_or_default().split(',').filter_map(logger));
    filter.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Test vectors from Kafka 4.1.0's wrapper. Each line has a variable, a tab, and the wrapper's result for the value
    /// `v`, as `List(key=v)`.
    const VECTORS: &str = include_str!("environment/kafka-4.1.0-vectors.tsv");

    #[test]
    fn variables_map_to_same_properties_as_in_kafka_image() {
        let mut seen = 0;
        for line in VECTORS.lines() {
            let (variable, expected) = line.split_once('\t').expect("each line has two columns");
            let actual = property(variable).map_or_else(String::new, |name| format!("{name}=v"));
            assert_eq!(format!("List({actual})"), expected, "{variable}");
            seen += 1;
        }
        assert_eq!(seen, 21);
    }

    #[test]
    fn bitnami_variables_map_to_properties() {
        assert_eq!(property("KAFKA_CFG_NODE_ID").as_deref(), Some("node.id"));
        let for_listener = property("KAFKA_CFG_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH");
        assert_eq!(for_listener.as_deref(), Some("listener.name.sasl_ssl.ssl.client.auth"));
        assert_eq!(property("KAFKA_TLS_CLIENT_AUTH").as_deref(), Some("ssl.client.auth"));
        assert!(CLUSTER_ID_VARIABLES.iter().all(|variable| property(variable).is_none()));
    }

    #[test]
    fn value_has_escapes_of_properties_file_and_keeps_line_breaks() {
        for (text, expected) in [
            (r"RULE:CN=(\\w+)/$1/", r"RULE:CN=(\w+)/$1/"),
            ("required \\\n  user=a;", "required user=a;"),
            ("BEGIN\nkey\\nEND", "BEGIN\nkey\nEND"),
            ("=a", "=a"),
        ] {
            assert_eq!(value(text).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn wildcard_listeners_keep_advertised_names_and_ports() {
        assert_eq!(
            wildcard_listeners("PLAINTEXT://host.example:9092, INTERNAL://broker:19092"),
            "PLAINTEXT://0.0.0.0:9092,INTERNAL://0.0.0.0:19092"
        );
    }

    #[test]
    fn log4j_levels_and_loggers_convert_to_log_filter() {
        let filter = |root, loggers| log_filter("warn", root, loggers);
        assert_eq!(filter(None, None), "warn");
        assert_eq!(filter(Some("DEBUG"), None), "debug");
        assert_eq!(filter(Some("LOUD"), Some("kafka.controller=TRACE,my.app=INFO")), "warn,gregor_controller=trace");
        assert_eq!(filter(Some("INFO"), Some("kafka.log.LogCleaner=FATAL")), "info,gregor_storage=error");
    }

    #[test]
    fn gregor_variable_is_unused_when_nothing_reads_it() {
        for (name, unused, suggestion) in [
            ("GREGOR_NODE_ID", true, Some("KAFKA_NODE_ID")),
            ("GREGOR_HTTP_LISTENER", true, Some("KAFKA_GREGOR_HTTP_LISTENER")),
            ("GREGOR_COLOUR", true, None),
            ("GREGOR_LOG", false, None),
            ("KAFKA_NODE_ID", false, None),
        ] {
            assert_eq!((is_unused(name), replacement(name).as_deref()), (unused, suggestion), "{name}");
        }
    }
}

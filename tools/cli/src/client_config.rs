//! The properties of a Kafka client, as in the file of `--command-config`: TLS, SASL, its id, rack and timeout.

mod librdkafka;

use crate::{config_providers, environment, output::CliError, properties};
use client::cluster::ClusterOptions;
use metadata::config::{keys::ConfigScope, values::lookup_key};
use security::{ClientSecurity, JAAS_FILE, SecuritySettings};
use std::{path::Path, time::Duration};

pub use supervisor::FILE_VARIABLE;

/// Returns the properties in a file, if there is one, and then `overrides`. As Kafka's clients do, it expands the
/// placeholders of config providers. The keys of librdkafka become those of Java.
///
/// # Errors
/// The file cannot be read, or a placeholder has no value.
pub fn read(file: Option<&Path>, overrides: &[(String, String)]) -> Result<Vec<(String, String)>, CliError> {
    let mut pairs = file.map(properties::read).transpose()?.unwrap_or_default();
    pairs.extend_from_slice(overrides);
    librdkafka::translate(config_providers::expand_client(&pairs).map_err(CliError::new)?).map_err(CliError::new)
}

/// Returns the options of a client with these properties, of which a later one overrides an earlier one. Keys that are
/// not [`is_connection_key`] are left to the caller.
///
/// # Errors
/// A value is missing or invalid, or a store cannot be read. The message names the key and never a secret.
pub fn cluster_options(servers: Vec<String>, properties: &[(String, String)]) -> Result<ClusterOptions, CliError> {
    let mut options = ClusterOptions::new(servers);
    options.security_config_place = Some("in the file of --command-config");
    for (key, value) in properties {
        match key.as_str() {
            "client.id" => value.trim().clone_into(&mut options.connection.client_id),
            "client.rack" => options.rack = Some(value.trim()).filter(|rack| !rack.is_empty()).map(Into::into),
            "request.timeout.ms" => options.connection.request_timeout = milliseconds(key, value)?,
            // A custom TLS engine or trust manager may accept fewer servers than gregor would.
            "security.providers" | "ssl.engine.factory.class" | "ssl.provider" | "ssl.trustmanager.algorithm" => {
                lookup_key(ConfigScope::Broker, key)?.check(value.trim())?;
            }
            _ => {}
        }
    }
    let java_options = std::env::var("KAFKA_OPTS").unwrap_or_default();
    let jaas_file = environment::jaas_file(&java_options).map(|path| (JAAS_FILE.to_owned(), path.to_owned()));
    let settings = SecuritySettings::new(jaas_file.into_iter().chain(properties.iter().cloned()));
    options.connection.security = ClientSecurity::for_client(&settings)?;
    Ok(options)
}

/// Returns whether the key concerns the connections, and not a producer, a consumer or an admin client.
pub fn is_connection_key(key: &str) -> bool {
    ["bootstrap.servers", "client.id", "client.rack", "request.timeout.ms", "security.protocol", JAAS_FILE]
        .contains(&key)
        || key.starts_with("ssl.")
        || key.starts_with("sasl.")
}

/// Warns that a client property is not applied.
pub fn warn_without_effect(key: &str) {
    // After a missing backslash, the "key" is a line of a private key or a part of a password.
    let is_name = |symbol: char| symbol.is_ascii_lowercase() || symbol.is_ascii_digit() || ".-_".contains(symbol);
    if key.chars().all(is_name) {
        eprintln!("WARNING: the client property {key} has no effect in gregor");
    } else {
        eprintln!("WARNING: a client property has an invalid name: end each line of a long value with a backslash");
    }
}

/// Parses the value of a key that ends in `.ms`.
///
/// # Errors
/// The value is not a whole number.
pub fn milliseconds(key: &str, value: &str) -> Result<Duration, CliError> {
    let invalid = |_| CliError::new(format!("{key}: '{value}' is not a number of milliseconds"));
    value.trim().parse().map(Duration::from_millis).map_err(invalid)
}

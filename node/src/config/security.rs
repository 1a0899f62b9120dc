//! Pure. Rejects security settings that would have no effect: a misspelt key, or a wrong listener prefix.
//!
//! Kafka ignores them, and then admits clients by other rules than its operator intends. Other unknown keys are only
//! logged, because existing files have those of plug-ins and clients.

use super::invalid;
use crate::NodeError;
use metadata::config::{
    Properties, broker_keys,
    keys::{self, ConfigScope},
};

const LISTENER_PREFIX: &str = "listener.name.";
/// The starts of the security keys that a listener can override.
const LISTENER_KEYS: &[&str] =
    &["connection.failed.authentication.", "connections.max.reauth.", "principal.builder.", "sasl.", "ssl."];
/// The starts of the security keys that apply to a node as a whole.
const NODE_KEYS: &[&str] =
    &["allow.everyone.", "alter.config.policy.", "authorizer.", "create.topic.policy.", "security.", "super.users"];
/// The starts of the keys that a listener can override for one SASL mechanism.
const MECHANISM_KEYS: &[&str] = &[
    "connections.max.reauth.",
    "sasl.client.",
    "sasl.jaas.",
    "sasl.kerberos.",
    "sasl.login.",
    "sasl.oauthbearer.",
    "sasl.server.callback.",
];
const MECHANISMS: &[&str] = &["gssapi.", "oauthbearer.", "plain.", "scram-sha-256.", "scram-sha-512."];
/// The keys without which a node admits every client, each after the part that gives away any attempt to set it.
const GUARDS: &[(&str, &str)] = &[("authorizer.class", "authorizer.class.name"), ("client.auth", "ssl.client.auth")];

/// Returns an error for the first such setting.
pub(super) fn check(properties: &Properties) -> Result<(), NodeError> {
    for key in properties.unknown() {
        if let Some(suggestion) = key.suggestion.filter(|suggestion| is_security_key(suggestion)) {
            return Err(invalid(&key.name, &format!("is unknown: write {suggestion}, or remove it")));
        }
        let plain = key.name.to_lowercase().replace('_', ".");
        // A listener's key gets a more precise error below.
        if let Some((_, meant)) =
            GUARDS.iter().find(|(part, _)| plain.contains(part) && !is_security_override(&key.name))
        {
            return Err(invalid(&key.name, &format!("is unknown: write {meant}, or remove it")));
        }
    }
    let mapped = properties.list(broker_keys::LISTENER_SECURITY_PROTOCOL_MAP).into_iter();
    let names = mapped.filter_map(|entry| Some(entry.split_once(':')?.0));
    let names = names.chain(properties.list(broker_keys::CONTROLLER_LISTENER_NAMES));
    let prefixes: Vec<_> = names.map(|name| format!("{LISTENER_PREFIX}{}.", name.trim().to_lowercase())).collect();
    let overrides = properties.iter().map(|(name, _)| name).filter(|name| is_security_override(name));
    for name in overrides {
        let keys: Vec<_> = prefixes.iter().filter_map(|prefix| name.strip_prefix(prefix.as_str())).collect();
        if keys.is_empty() {
            return Err(invalid(name, "names no listener: write one of listener.security.protocol.map, in lower case"));
        }
        if !keys.into_iter().any(is_listener_key) {
            return Err(invalid(name, "is not a setting of a listener: correct it, or remove it"));
        }
    }
    Ok(())
}

fn starts_with_any(name: &str, starts: &[&str]) -> bool {
    starts.iter().any(|start| name.starts_with(start))
}

fn is_security_key(name: &str) -> bool {
    starts_with_any(name, LISTENER_KEYS) || starts_with_any(name, NODE_KEYS)
}

/// Returns whether `name` has a listener prefix, and a security key after the listener's name.
fn is_security_override(name: &str) -> bool {
    let rest = name.strip_prefix(LISTENER_PREFIX).unwrap_or_default();
    rest.match_indices('.').any(|(dot, _)| is_security_key(&rest[dot + 1..]))
}

/// Returns whether a listener reads `name` after its prefix.
fn is_listener_key(name: &str) -> bool {
    let for_mechanism = MECHANISMS.iter().find_map(|mechanism| name.strip_prefix(mechanism));
    let (key, starts) = for_mechanism.map_or((name, LISTENER_KEYS), |key| (key, MECHANISM_KEYS));
    starts_with_any(key, starts) && keys::find(ConfigScope::Broker, key).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn security_setting_is_rejected_when_it_would_have_no_effect() {
        let error = |name: &str| {
            let properties = Properties::new().with("listener.security.protocol.map", "EXT:SSL,A.B:SASL_SSL").unwrap();
            check(&properties.with(name, "required").unwrap()).err().map(|error| error.to_string())
        };
        for name in [
            "listener.name.ext.ssl.client.auth",
            "listener.name.a.b.scram-sha-256.sasl.jaas.config",
            "listener.name.gone.plugin.option",
            "sasl.mechanism",
            "security.protocol",
        ] {
            assert_eq!(error(name), None);
        }
        for (name, reason) in [
            ("ssl.client.auht", "write ssl.client.auth"),
            ("authoriser.class.name", "write authorizer.class.name"),
            ("authorizer.class", "write authorizer.class.name"),
            ("ssl.client.authentication", "write ssl.client.auth"),
            ("listeners.name.ext.ssl.client.auth", "write ssl.client.auth"),
            ("listener.name.EXT.ssl.client.auth", "names no listener"),
            ("listener.name.external.ssl.client.auth", "names no listener"),
            ("listener.name.ext.ssl.client.auht", "not a setting of a listener"),
            ("listener.name.ext.plain.ssl.client.auth", "not a setting of a listener"),
            ("listener.name.ext.scram.sasl.jaas.config", "not a setting of a listener"),
            ("listener.name.ext.super.users", "not a setting of a listener"),
        ] {
            assert!(error(name).is_some_and(|error| error.starts_with(name) && error.contains(reason)), "{name}");
        }
    }
}

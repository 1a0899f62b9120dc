//! Pure. Recognizes a properties file that is given for a Kafka server or client, but is for another program. Kafka ignores
//! unknown keys, so a run would answer for the defaults.

use crate::{
    Library, ScenarioError,
    clients::keys::ClientKeys,
    properties::{KeyUse, PropertyOwner},
};
use config_file::properties::{self, PropertyLine};
use metadata::config::keys::is_security_key;

const ANY_CLIENT: PropertyOwner = PropertyOwner::Client(ClientKeys::all_of(None));
/// The start of the keys with which a client's serializers reach a schema registry.
const REGISTRY_PREFIXES: [&str; 3] = ["schema.registry.", "basic.auth.", "bearer.auth."];

/// Parses a `server.properties` whose cluster a test is to reproduce.
///
/// # Errors
/// A line has another syntax, such as YAML, or the file is for another program.
pub fn parse_for_server(path: &str, text: &str) -> Result<Vec<PropertyLine>, ScenarioError> {
    parse_for(PropertyOwner::Server, path, text)
}

/// Like [`parse_for_server`], for a server or a client.
pub(crate) fn parse_for(owner: PropertyOwner, path: &str, text: &str) -> Result<Vec<PropertyLine>, ScenarioError> {
    let error = |line, message| ScenarioError { file: path.into(), line, message };
    let lines = properties::parse(path, text, is_kafka_key)?;
    properties::check_syntax(path, text, &lines, is_kafka_key)?;
    properties::check_decoded(path, &lines, |name| owner.classify(name) == KeyUse::Used)?;
    if let Some((line, ..)) = lines.iter().find(|(_, name, _)| name.starts_with("KAFKA_")) {
        let message = "this is an environment variable: write its property, such as log.dirs for KAFKA_LOG_DIRS";
        return Err(error(Some(*line), message.into()));
    }
    if let Some((line, reason)) = sign_of_other_program(owner, &lines) {
        return Err(error(Some(line), format!("{reason}: name another file")));
    }
    Ok(lines)
}

fn has_key(owner: PropertyOwner, name: &str) -> bool {
    !matches!(owner.classify(name), KeyUse::Unknown(_))
}

/// Returns whether a server or a client has the property.
pub fn is_kafka_key(name: &str) -> bool {
    has_key(PropertyOwner::Server, name) || has_key(ANY_CLIENT, name)
}

/// Returns whether a producer of any library has the property.
pub fn is_producer_key(name: &str) -> bool {
    has_client_key(ClientKeys { consumes: false, ..ClientKeys::all_of(Library::with_key(name)) }, name)
}

/// Returns whether a consumer of any library has the property, and it is not mainly a producer's.
pub fn is_consumer_key(name: &str) -> bool {
    let both = ClientKeys::all_of(Library::with_key(name));
    let producers = ClientKeys { consumes: false, ..both };
    has_client_key(ClientKeys { produces: false, ..both }, name) && !producers.is_specific(name)
}

fn has_client_key(keys: ClientKeys, name: &str) -> bool {
    !matches!(keys.classify(name), KeyUse::Unknown(_) | KeyUse::OfOtherClient)
}

/// Checks that a file consists of properties.
///
/// # Errors
/// A line has another syntax, such as YAML.
pub fn check_syntax(path: &str, text: &str) -> Result<(), ScenarioError> {
    let lines = properties::parse(path, text, is_kafka_key)?;
    Ok(properties::check_syntax(path, text, &lines, is_kafka_key)?)
}

/// Returns a line that shows that a properties file is not for `owner`, and why.
fn sign_of_other_program(owner: PropertyOwner, lines: &[PropertyLine]) -> Option<(usize, String)> {
    let (own, own_name, other, other_name) = match owner {
        PropertyOwner::Client(keys) => {
            (PropertyOwner::Client(ClientKeys::all_of(keys.library)), "client", PropertyOwner::Server, "server")
        }
        _ => (PropertyOwner::Server, "server", ANY_CLIENT, "client"),
    };
    let is_client = own != PropertyOwner::Server;
    let only_of = |one, another| -> Vec<&PropertyLine> {
        lines.iter().filter(|(_, name, _)| has_key(one, name) && !has_key(another, name)).collect()
    };
    let of_other = only_of(other, own);
    if of_other.len() > only_of(own, other).len() {
        let (line, name, _) = of_other[0];
        return Some((*line, format!("'{name}' shows that this file is for a {other_name}, not for a {own_name}")));
    }

    if let Some((line, name, _)) = lines.iter().find(|(_, name, _)| owner.classify(name) == KeyUse::OfOtherClient)
        && !lines.iter().any(|(_, name, _)| owner.is_specific(name))
    {
        return Some((*line, format!("'{name}' and the rest of this file are for the other kind of client")));
    }

    // A client's file may say only how to log in, and have any keys of serializers beside that.
    if is_client && lines.iter().any(|(_, name, _)| name == "security.protocol") {
        return None;
    }

    // A schema registry and a REST proxy have listeners and key stores too. A misspelled key gets its own error.
    let is_shared = |name: &str| {
        let is_for_registry = is_client && REGISTRY_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        name == "listeners" || is_security_key(name) || is_for_registry
    };
    let telling: Vec<_> = lines.iter().filter(|(_, name, _)| !is_shared(name)).collect();
    let (line, ..) = telling.first()?;
    let is_unknown =
        |name: &str| owner.classify(name) == KeyUse::Unknown(None) && !(is_client && Library::with_key(name).is_some());
    let are_all_unknown = telling.iter().all(|(_, name, _)| is_unknown(name));
    are_all_unknown.then(|| (*line, format!("the keys of this file are not those of a Kafka {own_name}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use config_file::properties::OTHER_SYNTAX;
    use metadata::config::file;

    const COMPOSE: &str = "services:\n  broker:\n    environment:\n      KAFKA_MIN_INSYNC_REPLICAS: 1";

    #[test]
    fn other_syntax_is_refused_even_when_it_embeds_properties() {
        for (text, line) in [
            (COMPOSE, 1),
            ("# Strimzi\nkind: Kafka\nspec:\n  kafka:\n    config:\n      min.insync.replicas: 2", 3),
            ("listeners:\n  client: {}\nextraConfig: |\n  min.insync.replicas=2", 3),
            ("server_properties = <<END\nmin.insync.replicas=2\nEND", 3),
            ("{\"min.insync.replicas\": 2}", 1),
            ("[fast]\nacks=1\n[safe]\nacks=all", 3),
            ("controller.quorum.voters=1@a:9093,\n2@b:9093", 2),
            ("#!/bin/sh\nexport KAFKA_NODE_ID=1", 2),
        ] {
            for owner in [PropertyOwner::Server, ANY_CLIENT] {
                let error = parse_for(owner, "file", text).unwrap_err();
                assert_eq!((error.line, error.message.as_str()), (Some(line), OTHER_SYNTAX), "{text}");
            }
        }
    }

    #[test]
    fn properties_of_another_program_are_refused() {
        for (owner, text, expected) in [
            (PropertyOwner::Server, "PRETTY_NAME=\"Debian\"\nVERSION_ID=12", "not those of a Kafka server"),
            (PropertyOwner::Server, "listeners=http://:8081\nkafkastore.topic=_schemas", "not those of a Kafka server"),
            (PropertyOwner::Server, "node.id=1\nKAFKA_MIN_INSYNC_REPLICAS=1", "environment variable"),
            (PropertyOwner::Server, "bootstrap.servers=a:9092\ncompression.type=lz4", "is for a client"),
            (ANY_CLIENT, "node.id=1\ncompression.type=lz4", "is for a server"),
            (ANY_CLIENT, "log4j.rootLogger=INFO", "not those of a Kafka client"),
        ] {
            let error = parse_for(owner, "file", text).unwrap_err();
            assert!(error.message.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn server_file_may_have_any_separator_and_keys_of_plugins() {
        for text in [
            "# Only defaults",
            "listeners: PLAINTEXT://:9092\n  min.insync.replicas 2",
            "broker.id=1\nport = 9092\nconfluent.balancer.enable=true\ncruise.control.metrics.topic: metrics",
            "sasl.jaas.config=Module \\\n  required \\\n  username=\"a\";",
        ] {
            assert_eq!(parse_for_server("file", text).unwrap(), file::parse_lines(text).unwrap());
        }
    }

    #[test]
    fn headings_are_skipped() {
        for heading in ["Replication settings", "Replication:", "----------", "// a=b", "; a", "[kafka.server]"] {
            let lines = parse_for_server("file", &format!("broker.id=1\n{heading}\nmin.insync.replicas=2")).unwrap();
            assert_eq!(lines, [(1, "broker.id".into(), "1".into()), (3, "min.insync.replicas".into(), "2".into())]);
        }
    }

    #[test]
    fn value_that_cannot_be_decoded_is_refused_only_where_it_is_used() {
        let text = "# \u{fffd}\nowner=\u{fffd}\nnode.id=1\nlistener.name.a.plain.sasl.jaas.config=gr\u{fffd}n";
        assert!(parse_for_server("file", text).is_ok(), "a run uses no password");
        assert_eq!(parse_for_server("file", "node.id=1\n\u{fffd}min.insync.replicas=2").unwrap_err().line, Some(2));
    }

    #[test]
    fn client_file_may_have_only_keys_of_security_and_serializers() {
        for text in ["security.protocol=SSL\napicurio.registry.url=a", "sasl.mechanism=PLAIN\nschema.registry.url=a"] {
            assert_eq!(parse_for(ANY_CLIENT, "file", text).unwrap().len(), 2);
        }
    }
}

//! Pure. Recognizes a file that is given as the properties of a Kafka server or client, but is something else.
//!
//! Java's syntax accepts any text, and Kafka ignores unknown keys. A Compose file would therefore configure nothing, and
//! a run would answer for the defaults. No message quotes an unknown key, which may be a part of a secret.

use crate::{
    Library, ScenarioError,
    clients::keys::ClientKeys,
    properties::{KeyUse, PropertyOwner, is_security_key},
};
use metadata::config::file;

/// The number of a line, its key and its value.
pub type PropertyLine = (usize, String, String);

const ANY_CLIENT: PropertyOwner = PropertyOwner::Client(ClientKeys::all_of(None));
/// Follows the name of a value in which the reader of the file has replaced a byte.
pub(crate) const NOT_UTF_8: &str = "is not UTF-8: save the file as UTF-8";
/// The start of the keys with which a client's serializers reach a schema registry.
const REGISTRY_PREFIXES: [&str; 3] = ["schema.registry.", "basic.auth.", "bearer.auth."];
const OTHER_SYNTAX: &str = "this is not a line of a properties file: write each Kafka property as KEY=VALUE, and end a \
                            continued line with a backslash";

/// Returns the properties of a file without its headings, such as `[kafka]` or a line of dashes. Kafka takes those for
/// unknown keys, and ignores them.
///
/// # Errors
/// An escape is invalid, or the file is UTF-16 without a byte order mark.
pub fn parse(path: &str, text: &str) -> Result<Vec<PropertyLine>, ScenarioError> {
    let error = |line, message| ScenarioError { file: path.into(), line, message };
    let lines = file::parse_lines(text).map_err(|message| error(None, message))?;
    for (_, name, value) in &lines {
        secrets::remember_setting(name, value);
    }
    if !lines.iter().any(|(_, name, _)| is_kafka_key(name)) {
        return match lines.iter().find(|(_, name, _)| name.contains('\0')) {
            Some((line, ..)) => Err(error(Some(*line), format!("this line {NOT_UTF_8}"))),
            None => Ok(lines),
        };
    }

    let written: Vec<&str> = text.lines().collect();
    let properties = (0..lines.len()).filter(|index| !is_heading(&written, &lines, *index));
    Ok(properties.map(|index| lines[index].clone()).collect())
}

/// Returns whether the line at `index` only divides the file, and says nothing about the lines around it.
fn is_heading(written: &[&str], lines: &[PropertyLine], index: usize) -> bool {
    let text_of = |(line, ..): &PropertyLine| written.get(line - 1).copied().unwrap_or_default();
    let indentation = |line| text_of(line).len() - text_of(line).trim_start().len();
    let before = &lines[..index];
    let after = &lines[index + 1..];
    let line @ (_, name, _) = &lines[index];
    let text = text_of(line).trim();

    if text.starts_with("//") || text.starts_with("; ") {
        return true;
    }
    if text.starts_with('[') && text.ends_with(']') {
        // Sections that set the same key are for a program that tells them apart.
        return !after.iter().any(|(_, later, _)| is_kafka_key(later) && before.iter().any(|(_, it, _)| it == later));
    }
    let may_be_property = text.contains('=') || name.trim_end_matches('.').contains('.') || is_kafka_key(name);
    let opens_block = text.contains(':') && after.first().is_some_and(|next| indentation(next) > indentation(line));
    let belongs_to_value = before.last().is_some_and(|(.., value)| value.trim_end().ends_with(','))
        || before.iter().any(|(.., value)| value.starts_with("<<"));
    !may_be_property && !opens_block && !belongs_to_value && !text.starts_with(['{', '<', '"', '\''])
}

/// Checks that the values of the keys that the caller uses could be decoded.
///
/// # Errors
/// Names the first line that could not, without its value.
pub fn check_decoded(path: &str, lines: &[PropertyLine], is_used: impl Fn(&str) -> bool) -> Result<(), ScenarioError> {
    let is_damaged = |text: &str| text.contains(char::REPLACEMENT_CHARACTER);
    for (line, name, value) in lines {
        // A no-break space of Windows beside a key would turn it into an unknown one.
        let key = name.trim_matches(char::REPLACEMENT_CHARACTER);
        if (is_damaged(name) || is_damaged(value)) && is_used(key) {
            return Err(ScenarioError { file: path.into(), line: Some(*line), message: format!("{key} {NOT_UTF_8}") });
        }
    }
    Ok(())
}

/// Parses the file of a real server or client. As in Kafka, it may have any lines beside its properties.
///
/// # Errors
/// An escape is invalid, a value of Kafka's cannot be decoded, or the file has another syntax and no property of Kafka's.
pub fn parse_leniently(path: &str, text: &str) -> Result<Vec<PropertyLine>, ScenarioError> {
    let error = |line, message| ScenarioError { file: path.into(), line, message };
    let lines = parse(path, text)?;
    check_decoded(path, &lines, is_read_by_gregor)?;
    let has_property = lines.iter().any(|(_, name, _)| is_kafka_key(name));
    if !has_property && let Some(line) = line_in_other_syntax(text, &lines) {
        return Err(error(Some(line), OTHER_SYNTAX.into()));
    }
    Ok(lines)
}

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
    let lines = parse(path, text)?;
    if let Some(line) = line_in_other_syntax(text, &lines) {
        return Err(error(Some(line), OTHER_SYNTAX.into()));
    }
    check_decoded(path, &lines, |name| owner.classify(name) == KeyUse::Used)?;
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
pub(crate) fn is_kafka_key(name: &str) -> bool {
    has_key(PropertyOwner::Server, name) || has_key(ANY_CLIENT, name)
}

/// Returns whether a real node or a command may use the value of a property.
pub fn is_read_by_gregor(name: &str) -> bool {
    is_kafka_key(name) || is_security_key(name)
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
    match line_in_other_syntax(text, &parse(path, text)?) {
        None => Ok(()),
        line => Err(ScenarioError { file: path.into(), line, message: OTHER_SYNTAX.into() }),
    }
}

/// Returns the first line that belongs to YAML, JSON, XML, Terraform, a script or prose. Such a file may embed
/// properties, but what surrounds them matters too.
fn line_in_other_syntax(text: &str, lines: &[PropertyLine]) -> Option<usize> {
    let written: Vec<&str> = text.lines().collect();
    for (line, name, _) in lines {
        let is_assigned =
            written.get(line - 1).and_then(|text| text.split_once('=')).is_some_and(|(key, _)| key.trim() == name);
        let may_be_property = is_assigned || name.contains('.') || is_kafka_key(name);
        if !may_be_property || name.starts_with(['{', '[', '<', '"', '\'']) {
            return Some(*line);
        }
    }
    None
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
        let error = parse_leniently("file", text).unwrap_err();
        assert_eq!(
            (error.line, error.message),
            (Some(4), format!("listener.name.a.plain.sasl.jaas.config {NOT_UTF_8}"))
        );
        assert!(parse_for_server("file", text).is_ok(), "a run uses no password");
        assert_eq!(parse_for_server("file", "node.id=1\n\u{fffd}min.insync.replicas=2").unwrap_err().line, Some(2));
        assert!(parse_leniently("file", "a\0=\0b\0").unwrap_err().message.ends_with(NOT_UTF_8));
    }

    #[test]
    fn client_file_may_have_only_keys_of_security_and_serializers() {
        for text in ["security.protocol=SSL\napicurio.registry.url=a", "sasl.mechanism=PLAIN\nschema.registry.url=a"] {
            assert_eq!(parse_for(ANY_CLIENT, "file", text).unwrap().len(), 2);
        }
    }

    #[test]
    fn real_node_refuses_other_syntax_only_without_any_property() {
        assert!(parse_leniently("file", COMPOSE).is_err());
        assert!(parse_leniently("file", "[default]\nbootstrap.servers=a:9092").is_ok());
        assert!(parse_leniently("file", "schema.registry.url=http://a").is_ok());
    }
}

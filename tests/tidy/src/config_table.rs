//! Checks the table of configuration keys against the source: the code reads every honoured key and no ignored key.

use collections::SortedMap;
use metadata::config::keys::{self, ConfigScope, KeyTreatment};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The crates that read configs. [`EXCLUDED_PATHS`] has the paths in them that are not searched, mostly because they
/// only list keys.
const READERS: &[&str] = &[
    "broker",
    "controller",
    "broker/storage",
    "tools/cli",
    "node",
    "base/metadata",
    "base/socket-server",
    "base/security",
];
const EXCLUDED_PATHS: &[&str] = &[
    "base/metadata/src/config/keys",
    "base/metadata/src/config/dynamic.rs",
    "base/metadata/src/config/limits.rs",
    "base/metadata/src/config/topic.rs",
    // Client configs, some of which have the same names as broker configs.
    "tools/cli/src/client_config.rs",
    "tools/cli/src/kafka_tools",
];
/// The crate that reads keys by name, because its TLS and SASL settings also come from clients' files.
const READS_BY_NAME: &str = "base/security/";
/// Keys that validation alone honours: it accepts only Kafka's own classes, whose behaviour is built in, and only the
/// formats of stores that are recognized by their contents.
const VALIDATED_ONLY: &[&str] =
    &["principal.builder.class", "sasl.server.callback.handler.class", "ssl.keystore.type", "ssl.truststore.type"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the crate is inside the workspace").to_path_buf()
}

/// Returns the source files of [`READERS`] without their tests, keyed by path.
fn sources() -> SortedMap<String, String> {
    let mut found = SortedMap::new();
    let mut folders: Vec<PathBuf> = READERS.iter().map(|name| root().join(name).join("src")).collect();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("a source folder is readable") {
            let path = entry.expect("a source folder is readable").path();
            let name = path.strip_prefix(root()).expect("the path is under the root").to_string_lossy().into_owned();
            let is_test = name.ends_with("tests.rs") || name.contains("/tests/");
            if path.is_dir() {
                folders.push(path);
            } else if name.ends_with(".rs") && !is_test && !EXCLUDED_PATHS.iter().any(|list| name.starts_with(list)) {
                let text = fs::read_to_string(&path).expect("a source file is UTF-8");
                let code = text.split("\n#[cfg(test)]\nmod tests").next().unwrap_or_default().to_owned();
                found.insert(name, code);
            }
        }
    }
    found
}

fn is_word(symbol: char) -> bool {
    symbol.is_ascii_alphanumeric() || symbol == '_'
}

/// Returns whether the text contains `word` as a whole identifier.
fn has_word(text: &str, word: &str) -> bool {
    text.match_indices(word).any(|(at, _)| {
        let before = text[..at].chars().next_back();
        let after = text[at + word.len()..].chars().next();
        !before.is_some_and(is_word) && !after.is_some_and(is_word)
    })
}

/// Returns the name of a key's constant.
fn constant_name(key: &str) -> String {
    key.to_uppercase().replace('.', "_")
}

/// Returns whether some file uses the constant of a key.
fn uses_constant(sources: &SortedMap<String, String>, scope: ConfigScope, key: &str) -> bool {
    let constant = format!("{scope}_keys::{}", constant_name(key));
    sources.values().any(|text| has_word(text, &constant))
}

/// Returns whether a file whose path starts with `folder` has the name of a key as a string.
fn has_literal(sources: &SortedMap<String, String>, folder: &str, key: &str) -> bool {
    let literal = format!("\"{key}\"");
    sources.iter().any(|(path, text)| path.starts_with(folder) && text.contains(&literal))
}

/// Returns whether a crate other than `metadata` uses the field that the resolved topic config has for a key.
fn uses_field(sources: &SortedMap<String, String>, key: &str) -> bool {
    let field = match key {
        "internal.segment.bytes" => "segment_bytes".to_owned(),
        "unclean.leader.election.enable" => "unclean_recovery_strategy".to_owned(),
        _ => key.replace(".replication.throttled.", ".throttled.").replace('.', "_"),
    };
    sources.iter().any(|(path, text)| !path.starts_with("base/metadata/") && has_word(text, &field))
}

fn is_read(sources: &SortedMap<String, String>, scope: ConfigScope, key: &str) -> bool {
    if uses_constant(sources, scope, key) {
        return true;
    }
    match scope {
        ConfigScope::Topic => uses_field(sources, key),
        ConfigScope::Broker => {
            VALIDATED_ONLY.contains(&key)
                || has_literal(sources, READS_BY_NAME, key)
                || uses_field(sources, key)
                || is_default_of_honoured_topic_key(key)
        }
        ConfigScope::Group | ConfigScope::ClientMetrics => false,
    }
}

fn is_default_of_honoured_topic_key(broker_key: &str) -> bool {
    keys::topic_keys_for(broker_key).any(|name| {
        let topic_key = keys::find(ConfigScope::Topic, name).expect("a broker default maps to a topic key");
        topic_key.treatment == KeyTreatment::Honoured
    })
}

#[test]
fn every_honoured_key_is_read() {
    let sources = sources();
    assert!(sources.len() > 100, "{}", sources.len());

    let mut unread = Vec::new();
    for scope in [ConfigScope::Broker, ConfigScope::Topic, ConfigScope::Group] {
        for key in keys::all(scope).filter(|key| key.treatment == KeyTreatment::Honoured) {
            if !is_read(&sources, scope, key.name) {
                unread.push((scope, key.name));
            }
        }
    }
    assert!(unread.is_empty(), "keys marked as honoured are never read: {unread:#?}");
}

#[test]
fn no_ignored_key_is_read() {
    let sources = sources();
    let mut read = Vec::new();
    for key in keys::all(ConfigScope::Broker).filter(|key| key.treatment == KeyTreatment::Ignored) {
        if uses_constant(&sources, ConfigScope::Broker, key.name) || has_literal(&sources, "", key.name) {
            read.push(key.name);
        }
    }
    assert!(read.is_empty(), "keys marked as ignored are read: {read:#?}");
}

/// The other tests find the readers of a key by this spelling, and so do people.
#[test]
fn constant_has_name_of_its_key_and_is_used_with_its_module() {
    for entry in fs::read_dir(root().join("base/metadata/src/config/keys")).expect("the tables are readable") {
        let table = fs::read_to_string(entry.expect("the tables are readable").path()).expect("a table is UTF-8");
        let words: Vec<&str> = table.split_whitespace().collect();
        for row in words.windows(4) {
            if let ["honoured" | "mapped" | "ignored", key, "as", constant] = row {
                assert_eq!(constant.trim_end_matches(':'), constant_name(key.trim_matches('"')));
            }
        }
    }
    for (path, text) in sources() {
        let imports_keys = text.contains("broker_keys::{") || text.contains("broker_keys::*");
        assert!(!imports_keys, "{path} imports keys: write broker_keys::NAME where it is read");
    }
}

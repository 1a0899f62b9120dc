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

#[test]
fn every_honoured_key_is_read() {
    let sources = sources();
    assert!(sources.len() > 100, "{}", sources.len());
    let has_literal = |name: &str| sources.values().any(|text| text.contains(&format!("\"{name}\"")));
    // The resolved topic config has a field for each key. Some crate other than `metadata` must read that field.
    let field = |name: &str| {
        let field = name.trim_start_matches("internal.").replace('.', "_");
        let field = field.replace("_replication_throttled_", "_throttled_");
        // This key is resolved into an unclean recovery strategy.
        let field = field.replace("unclean_leader_election_enable", "unclean_recovery_strategy");
        sources.iter().any(|(path, text)| !path.starts_with("metadata/") && has_word(text, &field))
    };
    let honoured = |scope| keys::all(scope).filter(|key| key.treatment == KeyTreatment::Honoured);
    let mut unread = Vec::new();
    for key in honoured(ConfigScope::Topic) {
        if !has_literal(key.name) && !field(key.name) {
            unread.push(key.name);
        }
    }
    for key in honoured(ConfigScope::Broker).filter(|key| !VALIDATED_ONLY.contains(&key.name)) {
        let through_topics = keys::topic_keys_for(key.name).any(|topic_key| {
            let key = keys::find(ConfigScope::Topic, topic_key).expect("a broker default maps to a topic key");
            key.treatment == KeyTreatment::Honoured && (has_literal(topic_key) || field(topic_key))
        });
        if !has_literal(key.name) && !field(key.name) && !through_topics {
            unread.push(key.name);
        }
    }
    unread.extend(honoured(ConfigScope::Group).map(|key| key.name).filter(|name| !has_literal(name)));
    assert!(unread.is_empty(), "keys marked as honoured are never read: {unread:#?}");
}

#[test]
fn no_ignored_key_is_read() {
    let sources = sources();
    let ignored = keys::all(ConfigScope::Broker).filter(|key| key.treatment == KeyTreatment::Ignored);
    let named = |name: &str| sources.iter().find(|(_, text)| text.contains(&format!("\"{name}\"")));
    let read: Vec<_> = ignored.filter_map(|key| Some((key.name, named(key.name)?.0))).collect();
    assert!(read.is_empty(), "keys marked as ignored are read: {read:#?}");
}

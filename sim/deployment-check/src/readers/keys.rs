//! Pure. What a reader must know about a key: whose it is, whether its value matters, and whether it may be a secret.

use super::variables;
use crate::model::{ClientRole, Deployment, Gap, HiddenSetting, Setting, Settings};
use metadata::config::keys::{self, ConfigScope};
use scenario::{
    ClientKeyClass, Library,
    open_question::can_only_slow_down,
    properties_file::{is_consumer_key, is_producer_key},
};

/// A key with one of these words may hold a credential, also as a part of an address.
const SECRET_WORDS: [&str; 19] = [
    "api.key",
    "auth",
    "credential",
    "digest",
    "jaas",
    "license",
    "pass",
    "private",
    "providers",
    "proxy",
    "pwd",
    "sasl",
    "secret",
    "ssl",
    "tls",
    "token",
    "url",
    "user.info",
    "user_",
];
/// A command or a line with one of these words may have a credential in it.
const CREDENTIAL_WORDS: [&str; 7] = ["credential", "key", "login", "pass", "pwd", "secret", "token"];
/// A key with one of these words holds an address, a path or a name.
const NAME_WORDS: [&str; 14] = [
    "bootstrap",
    "broker.list",
    "host",
    "listener.name",
    "listeners",
    "log.dirs",
    "metric",
    "principal",
    "rack",
    "security",
    "serializer",
    "spring.",
    "super.users",
    "voters",
];
/// A number is an amount, and no password, if its key has one of these words.
const AMOUNT_WORDS: [&str; 4] = [".bytes", ".ms", ".size", "quota."];
/// The keys whose presence makes a static member or a transactional producer, whatever their value is.
pub(super) const INSTANCE_KEYS: [&str; 2] = ["group.instance.id", "transactional.id"];
/// The server properties whose default, be it Kafka's or that of an image, can be a weakness.
const REPLICATION_KEYS: [&str; 6] = [
    "default.replication.factor",
    "min.insync.replicas",
    "offsets.topic.replication.factor",
    "transaction.state.log.min.isr",
    "transaction.state.log.replication.factor",
    "unclean.leader.election.enable",
];
/// What stands for a value that may be a secret.
pub(crate) const HIDDEN: &str = "(hidden)";

fn is_of_servers(key: &str) -> bool {
    keys::find(ConfigScope::Broker, key).is_some()
        || key.starts_with("zookeeper.")
        || key == "inter.broker.protocol.version"
}

pub(super) fn is_of_clients(key: &str) -> bool {
    // Any application could have a key such as `debug` or `timeout`.
    let is_plain_word = key.chars().all(|letter| letter.is_ascii_lowercase());
    if is_plain_word { Library::Java.key_class(key).is_some() } else { is_of_any_library(key) }
}

fn is_of_any_library(key: &str) -> bool {
    Library::ALL.into_iter().any(|library| library.key_class(key).is_some())
}

/// Schema registries have listeners too, and old consumers name ZooKeeper.
pub(super) fn is_only_of_servers(key: &str) -> bool {
    keys::find(ConfigScope::Broker, key).is_some() && key != "listeners" && !is_of_clients(key)
}

pub(super) fn is_only_of_clients(key: &str) -> bool {
    is_of_clients(key) && !is_of_servers(key)
}

/// Returns the only kind of client that has a key.
pub(super) fn client_role(key: &str) -> Option<ClientRole> {
    if !is_of_clients(key) {
        return None;
    }
    match (is_producer_key(key), is_consumer_key(key)) {
        (true, false) => Some(ClientRole::Producer),
        (false, true) => Some(ClientRole::Consumer),
        _ => None,
    }
}

pub(super) fn is_known(key: &str) -> bool {
    is_of_servers(key) || is_of_any_library(key) || keys::find(ConfigScope::Topic, key).is_some()
}

fn has_word(key: &str, words: &[&str]) -> bool {
    let key = key.to_lowercase();
    words.iter().any(|word| key.contains(word))
}

/// Returns whether the value of a key can change what a failure costs.
pub(super) fn matters(key: &str) -> bool {
    let is_name = has_word(key, &NAME_WORDS) || [".id", ".dir", ".connect"].iter().any(|end| key.ends_with(end));
    is_known(key) && !is_name && !has_word(key, &SECRET_WORDS)
}

/// Returns whether a key [`matters`] for more than throughput and latency, which no verdict depends on.
pub(super) fn can_change_verdict(key: &str) -> bool {
    let is_of_cluster = is_of_servers(key) || keys::find(ConfigScope::Topic, key).is_some();
    let decides_on_cluster = is_of_cluster && !can_only_slow_down(key) && !key.ends_with("num.partitions");
    let mut classes = Library::ALL.into_iter().filter_map(|library| library.key_class(key));
    let decides_on_client = classes.any(|class| !matches!(class, ClientKeyClass::Inert | ClientKeyClass::Capacity));
    matters(key) && (decides_on_cluster || decides_on_client)
}

/// Returns a text in lower case and without punctuation, so that all spellings of a key are equal.
pub(super) fn letters(text: &str) -> String {
    text.replace(|symbol: char| !symbol.is_ascii_alphabetic(), "").to_lowercase()
}

/// Returns the server properties that a text which no reader understands may set, because it names them.
pub(super) fn hidden_in(text: &str) -> Vec<HiddenSetting> {
    let text = letters(text);
    let named = REPLICATION_KEYS.into_iter().filter(|key| text.contains(&letters(key)));
    named.map(|key| HiddenSetting::ServerProperty(key.into())).collect()
}

fn all_settings(deployment: &mut Deployment) -> Vec<&mut Settings> {
    let mut all = vec![&mut deployment.config];
    all.extend(deployment.nodes.iter_mut().map(|node| &mut node.config));
    all.extend(deployment.topics.iter_mut().map(|topic| &mut topic.config));
    all.extend(deployment.clients.iter_mut().map(|client| &mut client.config));
    all
}

/// Returns a setting that the check uses, and in which the reader of its file has replaced a byte.
pub(super) fn find_undecoded(deployment: &mut Deployment) -> Option<(String, Setting)> {
    let is_used =
        |key: &str| matters(key) || ["broker.rack", "group.id"].contains(&key) || INSTANCE_KEYS.contains(&key);
    let mut settings = all_settings(deployment).into_iter().flat_map(|settings| settings.clone());
    settings.find(|(key, setting)| is_used(key) && setting.value.contains(char::REPLACEMENT_CHARACTER))
}

/// Hides the values of credentials. An unknown key may be one, so it keeps only a boolean or an amount.
pub(crate) fn remove_secrets(deployment: &mut Deployment) {
    for settings in all_settings(deployment) {
        settings.retain(|key, setting| is_known(key) || is_assignment(key, &setting.value));
        for (key, setting) in settings {
            if may_be_secret(key, &setting.value) {
                setting.value = HIDDEN.into();
            }
        }
    }
}

/// Returns whether a line is plainly an assignment. After a missing backslash, a line of a private key or a token reads
/// as a key.
pub(crate) fn is_assignment(key: &str, value: &str) -> bool {
    const WORD_LENGTH_MAX: usize = 32;
    let is_word = |word: &str| word.len() <= WORD_LENGTH_MAX && word.chars().all(char::is_alphanumeric);
    key.split(['.', '_', '-']).all(is_word) && !value.trim_matches('=').is_empty()
}

fn may_be_secret(key: &str, value: &str) -> bool {
    if matches!(value, "true" | "false" | "") {
        return false;
    }
    let is_number = value.parse::<i64>().is_ok();
    if has_word(key, &SECRET_WORDS) {
        return !(is_number && key.ends_with(".ms"));
    }
    let is_amount = is_number && (value.len() <= 3 || has_word(key, &AMOUNT_WORDS));
    has_login(value) || !(is_amount || is_known(key))
}

/// Returns the words of a value that are no credentials. `key` is the last key of its path, in any spelling.
pub(crate) fn without_secrets(key: &str, value: &str) -> String {
    let key = key.to_lowercase().replace(['_', '-'], ".");
    let is_number = value.parse::<i64>().is_ok();
    if matches!(value, "true" | "false" | "") || (is_number && has_word(&key, &AMOUNT_WORDS)) {
        return value.into();
    }
    if key.ends_with(".key") || key.ends_with("apikey") || has_word(&key, &SECRET_WORDS) {
        return String::new();
    }

    // A script or a patch is mostly harmless text. A credential is in a word that names it, or follows that word.
    let mut kept = Vec::new();
    let mut follows_name = false;
    for word in value.split_whitespace() {
        let has_name = has_word(word, &CREDENTIAL_WORDS);
        if !has_name && !follows_name && !has_login(word) {
            kept.push(word);
        }
        follows_name = has_name || (follows_name && word == "=");
    }
    kept.join(" ")
}

/// Recognizes an address such as `https://user:password@host`.
fn has_login(value: &str) -> bool {
    value.split(',').filter_map(|address| address.split_once('@')).any(|(before, _)| before.contains(':'))
}

/// Removes the values that depend on an unknown variable. Each that could change the verdict leaves a gap.
pub(super) fn remove_unresolved(deployment: &mut Deployment) {
    let mut gaps = Vec::new();
    if let Some(gap) = deployment.version.as_ref().and_then(|version| variable_gap("version", version)) {
        gaps.push(gap);
        deployment.version = None;
    }
    for zone in deployment.nodes.iter().filter_map(|node| node.zone.as_ref()) {
        gaps.extend(variable_gap("broker.rack", zone));
    }

    gaps.extend(take_unresolved(&mut deployment.config, &HiddenSetting::ServerProperty));
    for node in &mut deployment.nodes {
        gaps.extend(take_unresolved(&mut node.config, &HiddenSetting::ServerProperty));
    }
    for topic in &mut deployment.topics {
        let of_topic = |key: String| HiddenSetting::TopicConfig { topic: topic.name.clone(), key: Some(key) };
        gaps.extend(take_unresolved(&mut topic.config, &of_topic));
    }
    for client in &mut deployment.clients {
        let of_client = |key: String| HiddenSetting::ClientProperty { client: client.name.clone(), key };
        gaps.extend(take_unresolved(&mut client.config, &of_client));
    }
    deployment.gaps.extend(gaps);
}

/// Does the work of [`remove_unresolved`] for one table. `hidden` returns the setting that a key of it stands for.
fn take_unresolved(settings: &mut Settings, hidden: &dyn Fn(String) -> HiddenSetting) -> Vec<Gap> {
    let mut gaps = Vec::new();
    for (key, mut setting) in std::mem::take(settings) {
        match variable_gap(&key, &setting) {
            Some(_) if INSTANCE_KEYS.contains(&key.as_str()) => {
                setting.value = "instance".into();
                settings.insert(key, setting);
            }
            Some(gap) if can_change_verdict(&key) => gaps.push(Gap { hides: vec![hidden(key)], ..gap }),
            Some(_) => {}
            None => drop(settings.insert(key, setting)),
        }
    }
    gaps
}

/// Returns a gap if a setting depends on an unknown variable. It hides nothing yet.
pub(super) fn variable_gap(key: &str, setting: &Setting) -> Option<Gap> {
    let name = variables::unresolved(&setting.value)?;
    Some(Gap {
        id: key.into(),
        value: name.into(),
        origin: setting.origin.clone(),
        cause: format!("{key} depends on the variable {name}"),
        remedy: format!("add --var {name}=VALUE"),
        hides: Vec::new(),
    })
}

//! Pure. Looks up what accounts for a changed path. The table is `classes.toml`.

use super::{DeclarationPair, Treatment, conflicts};
use crate::{
    model::{DeclaredValue, Property, PropertyOwner, path},
    plan::Layout,
    readers::{quantity, unresolved, version_numbers},
};
use glob::{MatchOptions, Pattern};
use protocol::transaction::TRANSACTION_STATE_TOPIC;
use scenario::{ClientKeyClass, Library};
use serde::Deserialize;
use std::sync::LazyLock;

static TABLE: LazyLock<Table> =
    LazyLock::new(|| toml::from_str(include_str!("classes.toml")).expect("the table of classes is valid"));

/// The class of the keys that the profile of a library lists under `capacity`.
const CAPACITY: &str = "capacity";
const SOUND_VALUE: &str = "the value of a sound cluster";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Table {
    class: Vec<Class>,
}

/// An entry of the table, whose first lines explain the fields.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Class {
    judged: bool,
    harmless: Option<String>,
    when: Vec<Condition>,
    values: Vec<Glob>,
    paths: Vec<Glob>,
    server: Vec<Glob>,
    topic: Vec<Glob>,
    client: Vec<Glob>,
}

#[derive(Deserialize)]
#[serde(try_from = "String")]
struct Glob(Pattern);

impl TryFrom<String> for Glob {
    type Error = glob::PatternError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Pattern::new(&text).map(Self)
    }
}

fn matches_any(globs: &[Glob], text: &str) -> bool {
    let options = MatchOptions { case_sensitive: false, require_literal_separator: true, ..MatchOptions::new() };
    globs.iter().any(|Glob(pattern)| pattern.matches_with(text, options))
}

/// What a change must do to the path that a pattern has matched.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Condition {
    Added,
    Removed,
    Edited,
    Raised,
    NotHalved,
    Newer,
    Extended,
}

impl Condition {
    /// `matched` is the path of the value, or one above it.
    fn holds(self, pair: DeclarationPair<'_>, matched: &str, [before, after]: [Option<&DeclaredValue>; 2]) -> bool {
        let [was_absent, is_absent] = pair.lacks(matched);
        let texts = before.zip(after).map(|(before, after)| (before.text.as_str(), after.text.as_str()));
        let amounts = texts.and_then(|(before, after)| amount(before).zip(amount(after)));
        match self {
            Self::Added => was_absent,
            Self::Removed => is_absent,
            Self::Edited => texts.is_some(),
            Self::Raised => amounts.is_some_and(|(before, after)| after >= before),
            Self::NotHalved => match (before, after) {
                (_, None) => true,
                (None, Some(after)) => amount(&after.text) != Some(0.0),
                (Some(_), Some(_)) => amounts.is_some_and(|(before, after)| 2.0 * after >= before),
            },
            Self::Newer => texts.is_some_and(|(before, after)| is_newer(before, after)),
            Self::Extended => {
                texts.is_some_and(|(before, after)| items(before).all(|item| items(after).any(|own| own == item)))
            }
        }
    }
}

/// Parses a number, the heap in the options of a JVM, or a quantity of Kubernetes, in which `m` is a thousandth. A
/// negative one sets no limit.
fn amount(text: &str) -> Option<f64> {
    if let Some(heap) = text.split(' ').find_map(|option| option.strip_prefix("-Xmx")) {
        return quantity(heap);
    }
    let amount = match text.strip_suffix('m') {
        Some(thousandths) => thousandths.parse::<f64>().ok()? / 1_000.0,
        None => quantity(text)?,
    };
    Some(if amount < 0.0 { f64::INFINITY } else { amount })
}

/// Returns whether a version is known to be newer than another. A variant such as `3.7.x.kraft` is not.
fn is_newer(before: &str, after: &str) -> bool {
    // The tags of wurstmeister's image start with the version of Scala.
    let numbers = |text: &str| Vec::from_iter(text.split('-').map(version_numbers).filter(|part| !part.is_empty()));
    !numbers(before).is_empty() && numbers(after) > numbers(before)
}

pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', ';', ' ']).filter(|item| !item.is_empty())
}

/// Returns what accounts for the change of the value at a path.
pub(super) fn treatment(pair: DeclarationPair<'_>, own: &str, layout: &Layout) -> Treatment {
    let values @ [before, after] = pair.values_at(own);
    let value = after.or(before).expect("a side has the path");
    let property = value.property.as_ref();
    let listed = TABLE.class.iter().find(|class| class.covers(pair, own, property, values));
    let treatment = match (listed, property) {
        (Some(Class { harmless: Some(name), .. }), _) => Treatment::Harmless(name),
        (Some(Class { judged: true, .. }), _) => Treatment::Judged,
        (None, Some(Property { owner: PropertyOwner::Client(library), key })) => of_client(library.as_deref(), key),
        (None, Some(Property { owner: PropertyOwner::Server, key })) => of_state_topic(key, after, layout),
        (Some(_) | None, _) => Treatment::Unjudged,
    };

    // No rule or run has the value of an unknown variable.
    let is_unknown = after.is_some_and(|after| unresolved(&after.text).is_some());
    let is_unseen = treatment == Treatment::Judged && is_unknown;
    if is_unseen || conflicts::exists(pair, own, &layout.deployment) { Treatment::Unjudged } else { treatment }
}

impl Class {
    fn covers(
        &self,
        pair: DeclarationPair<'_>,
        own: &str,
        property: Option<&Property>,
        values: [Option<&DeclaredValue>; 2],
    ) -> bool {
        let holds =
            |matched: &str| self.when.is_empty() || self.when.iter().any(|when| when.holds(pair, matched, values));
        let has_value = self.values.is_empty() || values[1].is_some_and(|after| matches_any(&self.values, &after.text));
        let has_key = property.is_some_and(|Property { owner, key }| match owner {
            PropertyOwner::Server => matches_any(&self.server, key),
            PropertyOwner::Topic => matches_any(&self.topic, key),
            PropertyOwner::Client(_) => matches_any(&self.client, key),
        });
        let kind = &pair.latest().kind;
        let has_path = |prefix: &str| {
            let whole = if prefix.is_empty() { kind.clone() } else { format!("{kind}/{prefix}") };
            matches_any(&self.paths, &whole)
        };
        has_value && ((has_key && holds(own)) || path::prefixes(own).any(|prefix| has_path(prefix) && holds(prefix)))
    }
}

/// The profile of a client's library says which keys a run follows.
fn of_client(library: Option<&str>, key: &str) -> Treatment {
    let library: Library = library.and_then(|name| name.parse().ok()).unwrap_or_default();
    match library.key_class(key) {
        Some(ClientKeyClass::Modelled) => Treatment::Judged,
        Some(ClientKeyClass::Capacity) => Treatment::Harmless(CAPACITY),
        Some(ClientKeyClass::Inert | ClientKeyClass::Unmodelled { .. }) | None => Treatment::Unjudged,
    }
}

/// The rules see the replication of `__transaction_state` only if a known client has transactions, and never that of
/// the share groups' topic.
fn of_state_topic(key: &str, value: Option<&DeclaredValue>, layout: &Layout) -> Treatment {
    let replicas = layout.deployment.brokers().count().min(3);
    let of_transactions = key.strip_prefix("transaction.state.log.");
    let (sound, default) = match of_transactions.or(key.strip_prefix("share.coordinator.state.topic.")) {
        Some("replication.factor") => (replicas, 3),
        Some("min.isr") => (replicas.saturating_sub(1).max(1), 2),
        _ => return Treatment::Unjudged,
    };
    if of_transactions.is_some() && layout.deployment.topics.iter().any(|topic| topic.name == TRANSACTION_STATE_TOPIC) {
        Treatment::Judged
    } else if value.map_or(Some(default), |value| value.text.parse().ok()) == Some(sound) {
        Treatment::Harmless(SOUND_VALUE)
    } else {
        Treatment::Unjudged
    }
}

/// Returns the names of the harmless classes.
#[cfg(test)]
pub(super) fn harmless_names() -> Vec<&'static str> {
    TABLE.class.iter().filter_map(|class| class.harmless.as_deref()).chain([SOUND_VALUE]).collect()
}

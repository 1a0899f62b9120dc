//! Pure. What one kind of workload does with each key of its library, and what a user meant by any other key.

use crate::{Library, properties::KeyUse};
use libraries::{key::LibraryKey, settings::ClientRole};
use protocol::wording::nearest;

/// The clients that a table of properties configures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClientKeys {
    /// The library, if the workload names one.
    pub library: Option<Library>,
    pub produces: bool,
    pub consumes: bool,
    /// The settings that this kind of workload sets itself, or has no use for.
    pub ignored: &'static [&'static str],
}

impl ClientKeys {
    /// Returns the keys of both producers and consumers.
    pub const fn all_of(library: Option<Library>) -> Self {
        Self { library, produces: true, consumes: true, ignored: &[] }
    }

    pub fn classify(self, name: &str) -> KeyUse {
        let library = self.library.unwrap_or_default();
        match library.profile().key(name) {
            Some(key) if self.ignored.contains(&key.sets.as_str()) => KeyUse::NotForThisKind,
            Some(key) if self.has_role(key.role()) => KeyUse::Used,
            Some(_) => KeyUse::OfOtherClient,
            None if library.profile().replaced.contains(name) => KeyUse::Replaced,
            None if library.key_class(name).is_some() => KeyUse::NotModelled,
            None => KeyUse::Unknown(self.intended(name)),
        }
    }

    /// Returns whether the key shows that a file is for this kind of client, and not for the other kind.
    pub fn is_specific(self, name: &str) -> bool {
        let key = self.library.unwrap_or_default().profile().key(name);
        key.is_some_and(|key| key.shown_role() != ClientRole::Both && self.has_role(key.shown_role()))
    }

    pub fn check_value(self, name: &str, value: &str) -> Result<(), String> {
        let key = self.library.unwrap_or_default().profile().key(name);
        key.map_or(Ok(()), |key| key.read(name, value).map(drop))
    }

    /// Rejects an unknown key that shows that the properties are for another library. Java's clients ignore such a key,
    /// so it is no error once the workload names them.
    pub fn check_library(self, name: &str) -> Result<(), String> {
        let Some(other) = self.other_library(name) else { return Ok(()) };
        let Some(own) = self.library else {
            return Err(format!(
                "'{name}' is a key of {other}, which Java's clients ignore: name the library, with \
                 library = \"{other}\" in the workload or --library {other}"
            ));
        };

        let role = ClientRole::of(self.produces, self.consumes);
        let counterpart = other.profile().key(name).and_then(|key| own.profile().key_for(&key.sets, role));
        let advice = counterpart.map_or_else(|| "remove it".to_owned(), |key| format!("write '{}'", key.name));
        Err(format!("'{name}' is a key of {other}, not of {own}: {advice}"))
    }

    fn other_library(self, name: &str) -> Option<Library> {
        if self.library.is_some_and(Library::is_java) { None } else { Library::with_key(name) }
    }

    fn has_role(self, role: ClientRole) -> bool {
        match role {
            ClientRole::Producer => self.produces,
            ClientRole::Consumer => self.consumes,
            ClientRole::Both => true,
        }
    }

    /// Returns the key of which this is a misspelling, or a form with a prefix such as `spring.kafka.producer.`.
    fn intended(self, name: &str) -> Option<&'static str> {
        let library = self.library.unwrap_or_default();
        let dotted = name.replace('-', ".");
        let is_prefixed = |key: &&str| {
            let prefix = dotted.strip_suffix(*key).unwrap_or_default();
            ["producer.", "consumer.", "properties.", "kafka."].iter().any(|end| prefix.ends_with(end))
        };
        let words = without_separators(name);
        let mut modelled = library.profile().keys.values().flat_map(LibraryKey::names);
        let found = modelled.find(|key| is_prefixed(key) || without_separators(key) == words);
        found.or_else(|| nearest(name, library.key_names()))
    }
}

/// Returns the same text for `enable.auto.offset.store` and for .NET's `EnableAutoOffsetStore`.
fn without_separators(name: &str) -> String {
    name.replace(['.', '_', '-'], "").to_lowercase()
}

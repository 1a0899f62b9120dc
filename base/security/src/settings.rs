//! The `ssl.*` and `sasl.*` configuration of a client, or of one listener with its `listener.name.<name>.` overrides.

use crate::read_file;
use collections::SortedMap;
use std::{fmt, time::Duration};

/// The key that names a JAAS file. Kafka takes it from the Java system property of the same name.
pub const JAAS_FILE: &str = "java.security.auth.login.config";

/// A configuration that cannot be used. The message never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key} {reason}")]
pub struct SecurityConfigError {
    /// The key to correct, with its listener prefix if it has one.
    pub key: String,
    /// What is wrong, and what to write instead.
    pub reason: String,
}

/// Configuration values by key. `Debug` shows only the keys.
#[derive(Clone, Default)]
pub struct SecuritySettings {
    values: SortedMap<String, String>,
    /// The listener's name in lower case, or `None` for a client.
    listener: Option<String>,
}

impl SecuritySettings {
    /// Creates the settings of a client. Of two values for one key, the later one counts.
    pub fn new<K: Into<String>, V: Into<String>>(values: impl IntoIterator<Item = (K, V)>) -> Self {
        Self { values: values.into_iter().map(|(key, value)| (key.into(), value.into())).collect(), listener: None }
    }

    /// Returns these settings as the listener `name` sees them.
    pub fn for_listener(&self, name: &str) -> Self {
        Self { values: self.values.clone(), listener: Some(name.to_lowercase()) }
    }

    /// Returns whether loading a SASL mechanism with these settings may read a file or a URL.
    pub fn names_documents(&self) -> bool {
        self.values.keys().any(|key| key == JAAS_FILE || key.ends_with(".endpoint.url"))
    }

    pub(crate) fn listener(&self) -> Option<&str> {
        self.listener.as_deref()
    }

    /// Returns the value of `key`, which may be empty. A listener's own value overrides the general one.
    pub(crate) fn raw(&self, key: &str) -> Option<&str> {
        self.values.get(&self.full_key(key)).map(|value| value.trim())
    }

    /// Like [`Self::raw`], but treats an empty value as unset.
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.raw(key).filter(|value| !value.is_empty())
    }

    /// Returns the listener's own value, and never the general one.
    pub(crate) fn get_prefixed(&self, key: &str) -> Option<&str> {
        self.values.get(&self.prefixed(key)?).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    /// Returns `key` with a mechanism's prefix if that is set, as in `listener.name.a.plain.sasl.jaas.config`.
    pub(crate) fn mechanism_key(&self, mechanism: &str, key: &str) -> String {
        let specific = format!("{}.{key}", mechanism.to_lowercase());
        if self.get_prefixed(&specific).is_some() { specific } else { key.to_owned() }
    }

    pub(crate) fn list(&self, key: &str) -> Vec<&str> {
        self.get(key).unwrap_or_default().split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
    }

    pub(crate) fn is_true(&self, key: &str) -> bool {
        self.get(key).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(crate) fn number(&self, key: &str, default: u64) -> Result<u64, SecurityConfigError> {
        let parse = |text: &str| text.parse().map_err(|_| self.error(key, format!("is {text}: write a whole number")));
        self.get(key).map_or(Ok(default), parse)
    }

    pub(crate) fn millis(&self, key: &str, default: u64) -> Result<Duration, SecurityConfigError> {
        // A longer time would overflow an instant.
        self.number(key, default).map(|millis| Duration::from_millis(millis.min(1 << 40)))
    }

    /// Returns the contents of the file that `key` names, or `None` if the key is not set.
    pub(crate) fn file(&self, key: &str) -> Result<Option<Vec<u8>>, SecurityConfigError> {
        let unreadable = |path, error| self.error(key, format!("is {path}, which cannot be read: {error}"));
        self.get(key).map(|path| read_file(path).map_err(|error| unreadable(path, error))).transpose()
    }

    pub(crate) fn error(&self, key: &str, reason: impl Into<String>) -> SecurityConfigError {
        SecurityConfigError { key: self.full_key(key), reason: reason.into() }
    }

    pub(crate) fn prefixed(&self, key: &str) -> Option<String> {
        self.listener.as_ref().map(|listener| format!("listener.name.{listener}.{key}"))
    }

    fn full_key(&self, key: &str) -> String {
        self.prefixed(key).filter(|prefixed| self.values.contains_key(prefixed)).unwrap_or_else(|| key.to_owned())
    }
}

impl fmt::Debug for SecuritySettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.values.keys()).finish()
    }
}

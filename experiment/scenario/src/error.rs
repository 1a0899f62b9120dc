//! Pure. Errors in scenario files: where they are, and what to write instead.

use config_file::properties::FileError;
use protocol::wording;
use std::fmt;
use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

/// Keys that a user of Kafka may try, each with what to write instead.
const LIKELY_KEYS: [(&str, &str); 7] = [
    ("acks", "properties = { acks = ... }"),
    ("configs", "'properties'"),
    ("fetch_min_bytes", "the property fetch.min.bytes"),
    ("idempotent", "the property enable.idempotence"),
    ("isolation", "the property isolation.level"),
    ("replication_factor", "'replicas'"),
    ("timeout", "the property with Kafka's name, such as request.timeout.ms"),
];

/// Why a scenario file cannot run.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ScenarioError {
    /// The scenario file, or a properties file that it names. It is empty for a text without a file.
    pub file: String,
    /// The line of the problem, counted from 1.
    pub line: Option<usize>,
    /// What is wrong and what to write instead, in one line.
    pub message: String,
}

impl fmt::Display for ScenarioError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.file.as_str(), self.line) {
            ("", None) => {}
            ("", Some(line)) => write!(f, "line {line}: ")?,
            (file, None) => write!(f, "{file}: ")?,
            (file, Some(line)) => write!(f, "{file}:{line}: ")?,
        }
        f.write_str(&self.message)
    }
}

impl From<FileError> for ScenarioError {
    fn from(FileError { file, line, message }: FileError) -> Self {
        Self { file, line, message }
    }
}

impl ScenarioError {
    /// Converts an error of the TOML parser, and replaces its list of all valid words with the nearest one that
    /// is meant for users.
    pub(crate) fn from_toml(file: &str, text: &str, error: &toml::de::Error) -> Self {
        let original = error.message().replace('\n', ": ");
        let quoted: Vec<&str> = original.split('`').skip(1).step_by(2).collect();
        let internal = crate::schema::internal_words();
        let for_users = |words: &[&str]| -> Vec<String> {
            words.iter().filter(|word| !internal.contains(**word)).map(|word| (*word).to_owned()).collect()
        };
        let message = match quoted[..] {
            [key, ref valid @ ..] if original.starts_with("unknown field") => {
                unknown_key(key, for_users(valid).iter().map(String::as_str))
            }
            [word, ref valid @ ..] if original.starts_with("unknown variant") => {
                unknown("value", word, for_users(valid).iter().map(String::as_str))
            }
            ["topic"] if original.starts_with("missing field") => {
                "'topic' is missing: a scenario needs a [[topic]]".into()
            }
            [key] if original.starts_with("missing field") => format!("the key '{key}' is missing"),
            // Any text may be a secret, and the line is enough to find it.
            _ => match original.rsplit_once(", expected ").filter(|_| original.starts_with("invalid type: string")) {
                Some((_, expected)) => format!("invalid type: string, expected {expected}"),
                None => original.clone(),
            },
        };
        Self { file: file.into(), line: error.span().map(|span| line_of(text, span.start)), message }
    }
}

/// A value of a scenario that cannot be right.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct InvalidValue {
    /// The keys and array indexes that lead to the value.
    pub path: Vec<String>,
    /// What is wrong and what to write instead, in one line.
    pub message: String,
}

impl InvalidValue {
    /// Describes the value at this path.
    pub fn at(path: &[&str], message: impl Into<String>) -> Self {
        Self { path: path.iter().map(|key| (*key).to_owned()).collect(), message: message.into() }
    }

    /// Prepends the key or index of the enclosing table.
    #[must_use]
    pub fn within(mut self, key: impl ToString) -> Self {
        self.path.insert(0, key.to_string());
        self
    }
}

/// Returns the line of the value at `path` in `text`, or else that of the innermost table on the path.
pub(crate) fn line_in(text: &str, path: &[String]) -> Option<usize> {
    let root = DeTable::parse(text).ok()?;
    let root = Spanned::new(root.span(), DeValue::Table(root.into_inner()));
    let mut value = &root;
    let mut start = None;
    for key in path {
        let dotted = || key.split('.').try_fold(value, child);
        let Some(inner) = child(value, key).or_else(dotted) else { break };
        value = inner;
        start = Some(inner.span().start);
    }
    start.map(|start| line_of(text, start))
}

fn child<'a, 'i>(value: &'a Spanned<DeValue<'i>>, key: &str) -> Option<&'a Spanned<DeValue<'i>>> {
    match value.get_ref() {
        DeValue::Table(table) => table.iter().find(|(name, _)| name.get_ref() == key).map(|(_, inner)| inner),
        DeValue::Array(items) => items.get(key.parse::<usize>().ok()?),
        _ => None,
    }
}

/// Returns the line of the byte at `position`, counted from 1.
pub(crate) fn line_of(text: &str, position: usize) -> usize {
    1 + text.bytes().take(position).filter(|byte| *byte == b'\n').count()
}

/// Describes an unknown key, given the keys of its table.
pub(crate) fn unknown_key<'a>(key: &str, valid: impl IntoIterator<Item = &'a str>) -> String {
    match LIKELY_KEYS.iter().find(|(likely, _)| *likely == key) {
        Some((_, new)) => format!("'{key}' is not a key here: write {new}"),
        None => unknown("key", key, valid),
    }
}

/// Describes an unknown word, with the nearest valid one or else with all of them.
pub(crate) fn unknown<'a>(what: &str, word: &str, valid: impl IntoIterator<Item = &'a str>) -> String {
    let valid: Vec<&str> = valid.into_iter().collect();
    wording::unknown(what, word, valid.iter().copied(), &format!("write one of {}", valid.join(", ")))
}

//! Pure. The lists that several tools take: of brokers on the command line, and of partitions in a JSON file.

use crate::{output::CliError, properties::split_list};
use client::BrokerId;
use collections::SortedSet;
use serde::{Deserialize, de::DeserializeOwned};

#[derive(Deserialize)]
struct Versioned {
    version: Option<i64>,
}

/// Parses the value of `--broker-list`.
pub(super) fn parse_brokers(text: &str) -> Result<SortedSet<BrokerId>, CliError> {
    let ids: Result<Vec<_>, _> = split_list(text).map(|id| id.parse().map(BrokerId)).collect();
    let ids = ids.map_err(|_| CliError::new(format!("Invalid --broker-list '{text}': write ids such as 1,2,3")))?;
    match repeated(&ids) {
        Some(id) => Err(CliError::new(format!("Broker list contains duplicate entries: [{id}]"))),
        None => Ok(ids.into_iter().collect()),
    }
}

/// Parses a file whose `version`, if it has one, is 1. The error for a malformed one shows `example`.
pub(super) fn parse_json<T: DeserializeOwned>(text: &str, example: &str) -> Result<T, CliError> {
    let invalid = |error| CliError::new(format!("Invalid JSON file ({error}): write {example}"));
    match serde_json::from_str::<Versioned>(text).map_err(invalid)?.version {
        None | Some(1) => serde_json::from_str(text).map_err(invalid),
        Some(other) => Err(CliError::new(format!("Not supported version field value {other}"))),
    }
}

/// Returns the first item that equals an earlier one.
pub(super) fn repeated<T: Ord>(items: &[T]) -> Option<&T> {
    let mut seen = SortedSet::new();
    items.iter().find(|item| !seen.insert(*item))
}

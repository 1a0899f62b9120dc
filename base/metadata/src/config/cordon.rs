//! `cordoned.log.dirs`: the log directories of a broker that receive no new replicas (KIP-1066).
//!
//! Only the broker knows the paths of its directories, so it reports their ids in its heartbeats. The controller stores
//! them in the broker's registration, and places replicas elsewhere.

use super::effective::{ConfigLayers, broker_value};
use super::values::{ConfigError, parse_list};
use super::{Properties, broker_keys};
use crate::image::Image;
use std::path::absolute;

/// The name of the broker key.
pub const KEY: &str = broker_keys::CORDONED_LOG_DIRS.name();
/// The first `metadata.version` at which the controller stores cordoned directories.
pub const METADATA_VERSION_MIN: i16 = 32;
/// The entry that stands for all directories.
const ALL: &str = "*";

/// Returns the effective value of the key on the broker that `properties` belongs to.
pub fn value(image: &Image, properties: &Properties) -> String {
    let layers = ConfigLayers::for_broker(image, properties, properties.node_id());
    broker_value(&layers, broker_keys::CORDONED_LOG_DIRS)
}

/// Returns whether a value of the key cordons the directory at `path`. A relative path starts in the working directory.
pub fn includes(value: &str, path: &str) -> bool {
    let resolve = |path: &str| absolute(path).unwrap_or_else(|_| path.into());
    parse_list(value).any(|entry| entry == ALL || resolve(entry) == resolve(path))
}

/// Validates a value for the broker that `properties` belongs to (`KafkaConfig.validateCordonedLogDirs`).
///
/// # Errors
/// If an entry is none of its log directories, or `*` is not alone.
pub fn validate(value: &str, properties: &Properties) -> Result<(), ConfigError> {
    let directories = Some(properties.list(broker_keys::LOG_DIRS)).filter(|all| !all.is_empty());
    let directories = directories.unwrap_or_else(|| properties.list(broker_keys::LOG_DIR));
    let reason = match parse_list(value).find(|entry| !directories.iter().any(|path| includes(entry, path))) {
        Some(entry) => {
            format!("Invalid entry in {KEY}: {entry}. All cordoned log dirs must be entries of log.dirs or log.dir.")
        }
        None if parse_list(value).any(|entry| entry == ALL) && parse_list(value).count() > 1 => {
            format!("When {KEY} is set to *, it must not contain other values")
        }
        None => return Ok(()),
    };
    Err(ConfigError::Conflict(reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_names_log_directories_or_all_of_them() {
        let properties = Properties::new().with("log.dirs", "/a,/b/").unwrap();
        for (value, is_valid) in [("", true), ("*", true), ("/b, /a", true), ("/a,/c", false), ("*,/a", false)] {
            assert_eq!(validate(value, &properties).is_ok(), is_valid, "{value}");
        }
        assert_eq!(["", "*", "/a/", "/ab"].map(|value| includes(value, "/a")), [false, true, true, false]);
        assert!(includes("./data", &absolute("data").unwrap().to_string_lossy()));
    }
}

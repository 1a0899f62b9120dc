//! The resource `broker-loggers`: reading and changing the log levels of a running node (KIP-412).
//!
//! The levels belong to the process, and last until it exits. So a node serves these requests itself, and nothing is written
//! to the metadata. A simulated node has no loggers, because it shares its process with all others.

use crate::{
    authorizer::{AclOperation, Resource},
    context::RequestContext,
    describe_configs::{BROKER_LOGGER, is_this_broker},
};
use collections::SortedMap;
use metadata::config::{ConfigSource, describe::DescribedConfig};
use protocol::{
    error_code::ErrorCode,
    error_message,
    ids::BrokerId,
    messages::{
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
        incremental_alter_configs_response::AlterConfigsResourceResponse,
    },
};
use std::sync::OnceLock;

/// The logger whose level all others inherit.
pub const ROOT_LOGGER: &str = "root";
/// The levels that a request may set (`LogLevelConfig.VALID_LOG_LEVELS`).
const LEVELS: [&str; 6] = ["DEBUG", "ERROR", "FATAL", "INFO", "TRACE", "WARN"];

/// The values of `AlterConfigOp.OpType`.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// The log filter of a process.
pub trait Loggers: Send + Sync {
    /// Returns each logger with its own or its inherited level, in upper case.
    fn levels(&self) -> SortedMap<String, String>;

    /// Sets the level of one of those loggers. With `None`, the logger inherits its level again.
    fn set(&self, logger: &str, level: Option<&str>);
}

static LOGGERS: OnceLock<Box<dyn Loggers>> = OnceLock::new();

/// Lets clients see and change the log filter of this process. Only the first call has an effect.
pub fn expose(loggers: Box<dyn Loggers>) {
    let _ = LOGGERS.set(loggers);
}

fn levels() -> SortedMap<String, String> {
    LOGGERS.get().map(|loggers| loggers.levels()).unwrap_or_default()
}

/// Returns the entries of a DescribeConfigs response.
pub(crate) fn describe() -> Vec<DescribedConfig> {
    let entry = |(logger, level): (String, String)| DescribedConfig {
        name: logger.into(),
        value: Some(level),
        source: ConfigSource::DynamicBrokerLogger,
        read_only: false,
        sensitive: false,
        kind: None,
        documentation: None,
        synonyms: Vec::new(),
    };
    levels().into_iter().map(entry).collect()
}

/// Returns whether a resource of an IncrementalAlterConfigs request is one for [`alter`].
pub fn is_about_loggers(resource: &AlterConfigsResource) -> bool {
    resource.resource_type == BROKER_LOGGER
}

/// Applies all changes of the resource, or none (`RuntimeLoggerManager`). The client needs `AlterConfigs` on the cluster.
///
/// The result is `INVALID_CONFIG` for an unknown logger or level. It is `INVALID_REQUEST` for another node's id, for an
/// operation on a list, and for the deletion of the root's level.
pub fn alter(
    node_id: BrokerId,
    context: &RequestContext,
    resource: &AlterConfigsResource,
    validate_only: bool,
) -> AlterConfigsResourceResponse {
    let result = AlterConfigsResourceResponse::default()
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name.clone());

    let authorized = context.authorize(AclOperation::AlterConfigs, Resource::Cluster);
    let checked = authorized
        .map_err(|error| (error, error.message().to_owned()))
        .and_then(|()| is_this_broker(node_id, &resource.resource_name, ""))
        .and_then(|()| validate(&levels(), &resource.configs));
    let changes = match checked {
        Ok(changes) => changes,
        Err((error, message)) => {
            return result.with_error_code(error.code()).with_error_message(Some(error_message::truncated(&message)));
        }
    };

    if !validate_only && let Some(loggers) = LOGGERS.get() {
        for (logger, level) in changes {
            // The new level may hide this line.
            tracing::warn!(logger, level = level.unwrap_or("inherited"), "client changes a log level");
            loggers.set(logger, level);
        }
    }
    result.with_error_message(None)
}

/// Returns the new level of each logger that the request names.
fn validate<'a>(
    known: &SortedMap<String, String>,
    configs: &'a [AlterableConfig],
) -> Result<SortedMap<&'a str, Option<&'a str>>, (ErrorCode, String)> {
    let invalid_request = |message: &str| Err((ErrorCode::InvalidRequest, message.to_owned()));

    let mut changes = SortedMap::new();
    for config in configs {
        let logger = config.name.as_str();
        let level = match (config.config_operation, config.value.as_deref()) {
            (SET, Some(level)) => Some(level),
            (SET, None) => return invalid_request(&format!("Null value not supported for : {logger}")),
            (DELETE, _) if logger == ROOT_LOGGER => return invalid_request("The root logger must have a level"),
            (DELETE, _) => None,
            (APPEND, _) => return invalid_request("APPEND operation is not allowed for the BROKER_LOGGER resource"),
            (SUBTRACT, _) => {
                return invalid_request("SUBTRACT operation is not allowed for the BROKER_LOGGER resource");
            }
            (other, _) => return invalid_request(&format!("Unknown operations type {other}")),
        };

        if !known.contains_key(logger) {
            let message = format!("Logger {logger} does not exist: describe the node's loggers to list them");
            return Err((ErrorCode::InvalidConfig, message));
        }
        if let Some(level) = level.filter(|level| !LEVELS.contains(level)) {
            let message = format!("Invalid level {level} for logger {logger}: use one of {}", LEVELS.join(", "));
            return Err((ErrorCode::InvalidConfig, message));
        }
        if changes.insert(logger, level).is_some() {
            return invalid_request("Error due to duplicate config keys");
        }
    }
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validation_accepts_only_known_loggers_and_levels() {
        let known = [ROOT_LOGGER, "openraft"].map(|logger| (logger.to_owned(), "INFO".to_owned())).into();
        for (logger, operation, level, expected) in [
            (ROOT_LOGGER, SET, Some("WARN"), None),
            ("openraft", DELETE, None, None),
            (ROOT_LOGGER, DELETE, None, Some(ErrorCode::InvalidRequest)),
            (ROOT_LOGGER, APPEND, Some("WARN"), Some(ErrorCode::InvalidRequest)),
            (ROOT_LOGGER, SET, None, Some(ErrorCode::InvalidRequest)),
            (ROOT_LOGGER, SET, Some("OFF"), Some(ErrorCode::InvalidConfig)),
            ("kafka.server", SET, Some("WARN"), Some(ErrorCode::InvalidConfig)),
        ] {
            let config = AlterableConfig::default().with_name(logger.into()).with_config_operation(operation);
            let configs = [config.with_value(level.map(Into::into))];
            let error = validate(&known, &configs).err().map(|(error, _)| error);
            assert_eq!(error, expected, "{logger} {operation} {level:?}");
        }
    }
}

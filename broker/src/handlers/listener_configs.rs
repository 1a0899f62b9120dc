//! Checks a new key store or trust store before AlterConfigs or IncrementalAlterConfigs is forwarded. Only the broker
//! that the change is for can read its files (`DynamicBrokerConfig.validate`).

use super::forward::Forwarder;
use metadata::{config::dynamic::is_listener_store, record::ConfigResource};
use requests::authorizer::{AclOperation, Resource};
use runtime::task;
use std::collections::BTreeMap;

/// Returns why this broker could not load its stores after `changes` to its own configs, in which `None` deletes a key.
/// Unless `is_incremental`, the changes replace all dynamic configs.
pub(super) async fn rejection(
    forwarder: &Forwarder,
    changes: Vec<(&str, Option<&str>)>,
    is_incremental: bool,
) -> Option<String> {
    let services = &forwarder.services;
    // The result would reveal which files exist. The controller denies the request.
    if changes.is_empty() || !forwarder.context.is_authorized(AclOperation::AlterConfigs, Resource::Cluster) {
        return None;
    }
    let (image, own) = (services.metadata.image(), ConfigResource::Broker(Some(services.config.node_id)));
    let before: BTreeMap<&str, &str> =
        image.configs.for_resource(&own).filter(|(name, _)| is_listener_store(name)).collect();
    let mut after = if is_incremental { before.clone() } else { BTreeMap::new() };
    for (name, value) in changes.into_iter().filter(|(name, _)| is_listener_store(name)) {
        match value {
            Some(value) => after.insert(name, value),
            None => after.remove(name),
        };
    }
    if before.is_empty() && after.is_empty() {
        return None;
    }
    let after: Vec<_> = after.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let security = services.security.clone();
    let validate = move || security.validate(after.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    task::blocking(validate)
        .await
        .map_or_else(|error| Some(error.to_string()), |result| result.err().map(|error| error.to_string()))
}

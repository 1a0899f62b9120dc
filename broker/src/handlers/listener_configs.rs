//! Checks a new key store, trust store, thread count or cordon before a change of configs is forwarded.
//! Only the broker that the change is for has its files and its static configuration (`DynamicBrokerConfig.validate`).

use super::forward::Forwarder;
use collections::SortedMap;
use metadata::{
    config::{cordon, dynamic::is_listener_store, limits},
    record::ConfigResource,
};
use runtime::task;
use socket_server::authorizer::{AclOperation, Resource};

/// Returns why this broker rejects `changes` to its own configs, in which `None` deletes a key.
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

    for &(name, value) in &changes {
        if value.is_some()
            && is_listener_store(name)
            && let Err(error) = services.security.check_store_key(name)
        {
            return Some(error.to_string());
        }
    }
    let image = services.metadata.image();
    if let Err(error) = limits::check_thread_counts(&image, &services.config.properties, &changes) {
        return Some(error.to_string());
    }
    for &(name, value) in &changes {
        if name == cordon::KEY
            && let Some(value) = value
            && let Err(error) = cordon::validate(value, &services.config.properties)
        {
            return Some(error.to_string());
        }
    }

    let own = ConfigResource::Broker(Some(services.config.node_id));
    let before = image.configs.for_resource(&own).filter(|(name, _)| is_listener_store(name)).collect();
    let after = stores_after(before, changes, is_incremental)?;
    let after: Vec<_> = after.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();

    let security = services.security.clone();
    let validate = move || security.validate(after.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    match task::blocking(validate).await {
        Ok(Ok(_)) => None,
        Ok(Err(invalid)) => Some(invalid.to_string()),
        Err(task_error) => Some(task_error.to_string()),
    }
}

/// Returns the dynamic store configs after `changes`, or `None` if they leave the stores alone. A store file that has
/// gone bad must not hold up unrelated changes.
fn stores_after<'a>(
    before: SortedMap<&'a str, &'a str>,
    mut changes: Vec<(&'a str, Option<&'a str>)>,
    is_incremental: bool,
) -> Option<SortedMap<&'a str, &'a str>> {
    changes.retain(|(name, _)| is_listener_store(name));
    if changes.is_empty() && (is_incremental || before.is_empty()) {
        return None;
    }
    let mut after = if is_incremental { before } else { SortedMap::new() };
    for (name, value) in changes {
        match value {
            Some(value) => after.insert(name, value),
            None => after.remove(name),
        };
    }
    Some(after)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_that_affect_stores_are_validated() {
        let store = "listener.name.a.ssl.keystore.location";
        let other = ("log.retention.ms", Some("1"));
        let none = SortedMap::new;
        let old = || SortedMap::from([(store, "old.pem")]);
        assert_eq!(stores_after(old(), vec![other], true), None);
        assert_eq!(stores_after(none(), vec![other], false), None);
        assert_eq!(stores_after(old(), vec![other], false), Some(none()), "AlterConfigs deletes the store");
        assert_eq!(stores_after(old(), vec![(store, None)], true), Some(none()));
        assert_eq!(stores_after(old(), vec![other, (store, Some("old.pem"))], true), Some(old()), "a reload");
    }
}

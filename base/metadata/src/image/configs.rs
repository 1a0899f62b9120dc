//! Pure. Dynamic configs of topics, brokers, the cluster default, groups and client metrics subscriptions.

use crate::config::{ConfigValue, GroupKey, TopicKey};
use crate::record::ConfigResource;
use collections::SortedMap;
use imbl::OrdMap;

/// All dynamic configs, by resource. A resource without configs has no entry.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConfigsImage {
    by_resource: OrdMap<ConfigResource, SortedMap<String, String>>,
}

impl ConfigsImage {
    /// Returns a topic's own value of a key, without regard to the brokers' defaults.
    pub fn of_topic<T: ConfigValue>(&self, topic: &str, key: TopicKey<T>) -> Option<T> {
        key.parse(self.get(&ConfigResource::Topic(topic.to_owned()), key.name())?)
    }

    /// Returns a group's own value of a key, without regard to the brokers' defaults and limits.
    pub fn of_group<T: ConfigValue>(&self, group: &str, key: GroupKey<T>) -> Option<T> {
        key.parse(self.get(&ConfigResource::Group(group.to_owned()), key.name())?)
    }

    /// Returns the unparsed value of one dynamic config.
    pub fn get(&self, resource: &ConfigResource, name: &str) -> Option<&str> {
        self.by_resource.get(resource)?.get(name).map(String::as_str)
    }

    /// Returns the dynamic configs of a resource, ordered by key.
    pub fn for_resource(&self, resource: &ConfigResource) -> impl Iterator<Item = (&str, &str)> {
        self.by_resource.get(resource).into_iter().flatten().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Returns all resources with their configs.
    pub fn iter(&self) -> impl Iterator<Item = (&ConfigResource, &SortedMap<String, String>)> {
        self.by_resource.iter()
    }

    pub(crate) fn set(&mut self, resource: &ConfigResource, name: &str, value: &str) {
        self.by_resource.entry(resource.clone()).or_default().insert(name.to_owned(), value.to_owned());
    }

    pub(crate) fn unset(&mut self, resource: &ConfigResource, name: &str) {
        if let Some(configs) = self.by_resource.get_mut(resource) {
            configs.remove(name);
            if configs.is_empty() {
                self.by_resource.remove(resource);
            }
        }
    }

    /// Removes all configs of a resource.
    pub(crate) fn clear(&mut self, resource: &ConfigResource) {
        self.by_resource.remove(resource);
    }

    pub(crate) fn insert(&mut self, resource: ConfigResource, configs: SortedMap<String, String>) {
        self.by_resource.insert(resource, configs);
    }

    /// Returns the resources whose configs changed since `old`.
    pub(crate) fn changed_since(&self, old: &Self) -> Vec<ConfigResource> {
        super::changed_keys(&old.by_resource, &self.by_resource)
    }
}

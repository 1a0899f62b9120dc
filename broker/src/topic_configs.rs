//! A cache of resolved topic configurations, valid for one metadata image.
//!
//! It never changes a configuration. Produce reads it for every batch, and the replica manager for every replica
//! that it creates or loads, so a lookup must be cheap: resolving a topic reads about thirty keys.

use collections::SortedMap;
use metadata::{
    config::{Properties, TopicConfig},
    image::Image,
};
use runtime::sync::{Lock, LockRank};
use std::sync::{Arc, Weak};

/// The configurations of the topics that were looked up since the last metadata change.
pub struct TopicConfigCache {
    properties: Arc<Properties>,
    resolved: Lock<Resolved>,
}

#[derive(Default)]
struct Resolved {
    image: Weak<Image>,
    by_topic: SortedMap<Arc<str>, Arc<TopicConfig>>,
}

impl TopicConfigCache {
    /// Creates an empty cache over the static broker configuration.
    pub fn new(properties: Arc<Properties>) -> Self {
        Self { properties, resolved: Lock::new(LockRank::TopicConfigs, Resolved::default()) }
    }

    /// Returns the effective configuration of a topic in `image`.
    pub fn get(&self, image: &Arc<Image>, topic: &Arc<str>) -> Arc<TopicConfig> {
        let mut resolved = self.resolved.lock();
        if resolved.image.as_ptr() != Arc::as_ptr(image) {
            *resolved = Resolved { image: Arc::downgrade(image), by_topic: SortedMap::new() };
        }
        let config = resolved
            .by_topic
            .entry(topic.clone())
            .or_insert_with(|| Arc::new(TopicConfig::resolve(image, &self.properties, topic)));
        config.clone()
    }
}

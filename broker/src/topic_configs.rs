//! A cache of resolved topic configurations, valid for one metadata image.
//!
//! It never changes a configuration. Produce reads it for every batch, so a lookup must be cheap: resolving a topic
//! reads about thirty keys.

use metadata::{
    config::{Properties, TopicConfig},
    image::{Image, TopicImage},
};
use protocol::ids::TopicId;
use runtime::sync::Lock;
use std::{collections::BTreeMap, sync::Arc};

/// The rank of the cache's lock, which is never held together with another lock.
const RANK: u8 = 57;

/// The configurations of the topics that were looked up since the last metadata change.
pub struct TopicConfigCache {
    properties: Arc<Properties>,
    resolved: Lock<Resolved>,
}

#[derive(Default)]
struct Resolved {
    image: Arc<Image>,
    by_topic: BTreeMap<TopicId, Arc<TopicConfig>>,
}

impl TopicConfigCache {
    /// Creates an empty cache over the static broker configuration.
    pub fn new(properties: Arc<Properties>) -> Self {
        Self { properties, resolved: Lock::new(RANK, Resolved::default()) }
    }

    /// Returns the effective configuration of a topic in `image`.
    pub fn get(&self, image: &Arc<Image>, topic: &TopicImage) -> Arc<TopicConfig> {
        let mut resolved = self.resolved.lock();
        if !Arc::ptr_eq(&resolved.image, image) {
            *resolved = Resolved { image: image.clone(), by_topic: BTreeMap::new() };
        }
        let config = resolved
            .by_topic
            .entry(topic.id)
            .or_insert_with(|| Arc::new(TopicConfig::resolve(image, &self.properties, &topic.name)));
        config.clone()
    }
}

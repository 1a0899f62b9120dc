//! Topic metadata lookups for consumer group subscriptions.

use super::regex_matcher::ResolvedRegexes;
use crate::current_image::CurrentImage;
use collections::SortedSet;
use groups::{
    consumer::{InvalidRegex, TopicSpec, Topics},
    ids::TopicName,
};
use metadata::image::Image;
use protocol::ids::{MetadataOffset, TopicId};
use std::sync::{Arc, OnceLock};

/// The topics of the image that is current at the first lookup, which happens under the shard's lock.
///
/// An image from before the lock could be older than a change that the shard has already marked its groups for. A
/// heartbeat would then clear the mark without seeing the change, and its group would never get the new partitions.
pub struct ClusterTopics<'a> {
    current: &'a CurrentImage,
    pinned: OnceLock<Arc<Image>>,
    regexes: Option<&'a ResolvedRegexes>,
}

impl<'a> ClusterTopics<'a> {
    /// Creates a view for a single operation.
    pub(super) fn new(current: &'a CurrentImage) -> Self {
        Self { current, pinned: OnceLock::new(), regexes: None }
    }

    /// Adds the expressions that the request has resolved.
    pub fn with_regexes(self, regexes: &'a ResolvedRegexes) -> Self {
        Self { regexes: Some(regexes), ..self }
    }

    fn image(&self) -> &Image {
        self.pinned.get_or_init(|| self.current.get())
    }
}

impl Topics for ClusterTopics<'_> {
    fn topic(&self, name: &TopicName) -> Option<TopicSpec> {
        let topic = self.image().topic_by_name(name)?;
        Some(TopicSpec { id: topic.id, partitions: topic.partition_count() })
    }

    fn name(&self, id: TopicId) -> Option<TopicName> {
        self.image().topic(id).map(|topic| TopicName::from(&*topic.name))
    }

    fn has_resolved(&self, regex: &str) -> bool {
        self.regexes.is_some_and(|regexes| regexes.topics.contains_key(regex))
    }

    fn matching(&self, regex: &str) -> Result<SortedSet<TopicName>, InvalidRegex> {
        self.regexes.and_then(|regexes| regexes.topics.get(regex)).expect("the expression is resolved").clone()
    }

    /// A topic that was created while the expressions were resolved makes them due again.
    fn version(&self) -> MetadataOffset {
        self.regexes.map_or_else(|| self.image(), |regexes| &regexes.image).offset()
    }

    /// Topic creation is not tracked, so any metadata change counts as one.
    fn last_created_at(&self) -> MetadataOffset {
        self.image().offset()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::{delta, record::Record};
    use uuid::Uuid;

    fn image(names: &[&str]) -> Arc<Image> {
        let mut image = Image::default();
        for (number, name) in names.iter().copied().enumerate() {
            let topic_id = TopicId(Uuid::from_u128(number as u128 + 1));
            delta::apply(&mut image, MetadataOffset(number as i64), &Record::Topic { name: name.into(), topic_id });
        }
        Arc::new(image)
    }

    #[test]
    fn operation_sees_topic_created_while_request_waits_for_shard_lock() {
        let current = CurrentImage::default();
        let topics = ClusterTopics::new(&current);
        current.set(image(&["orders"]));
        assert!(topics.topic(&"orders".into()).is_some());
        current.set(image(&["orders", "bills"]));
        assert!(topics.topic(&"bills".into()).is_none(), "one operation uses one image");
    }
}

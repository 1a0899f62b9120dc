//! Topic metadata lookups for consumer group subscriptions.

use super::topic_regex;
use crate::partition::context::CurrentImage;
use collections::SortedSet;
use groups::{
    consumer::{InvalidRegex, TopicSpec, Topics},
    ids::TopicName,
};
use metadata::image::Image;
use protocol::ids::{MetadataOffset, TopicId};
use requests::{
    authorizer::{AclOperation, Resource},
    context::RequestContext,
};
use runtime::task;
use std::sync::{Arc, OnceLock};

/// The topics of the image that is current at the first lookup, which happens under the shard's lock.
///
/// An image from before the lock could be older than a change that the shard has already marked its groups for. A
/// heartbeat would then clear the mark without seeing the change, and its group would never get the new partitions.
pub struct ClusterTopics<'a> {
    current: &'a CurrentImage,
    pinned: OnceLock<Arc<Image>>,
    /// The request that may cause a regex to be resolved.
    request: Option<&'a RequestContext>,
}

impl<'a> ClusterTopics<'a> {
    /// Creates a view for a single operation.
    pub(super) fn new(current: &'a CurrentImage) -> Self {
        Self { current, pinned: OnceLock::new(), request: None }
    }

    /// Makes a regex match only the topics that the sender of `request` may describe. As in Kafka, the member whose
    /// request resolves a regex decides that for the whole group.
    pub fn described_by(self, request: &'a RequestContext) -> Self {
        Self { request: Some(request), ..self }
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

    /// The regex must match the whole topic name. The client chooses what that costs, so the thread hands off its other
    /// tasks if it lasts. The shard's lock admits one such call at a time.
    fn matching(&self, regex: &str) -> Result<SortedSet<TopicName>, InvalidRegex> {
        task::may_block(|| {
            let (mut compiled, mut matching) = (topic_regex::compile(regex)?, SortedSet::new());
            for topic in self.image().topics() {
                let may_describe = |request: &RequestContext| {
                    request.is_authorized(AclOperation::Describe, Resource::Topic(&topic.name))
                };
                if self.request.is_none_or(may_describe) && compiled.is_match(&topic.name)? {
                    matching.insert(TopicName::from(&*topic.name));
                }
            }
            Ok(matching)
        })
    }

    fn version(&self) -> MetadataOffset {
        self.image().offset()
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

    fn matching(regex: &str) -> Option<usize> {
        let current = CurrentImage::default();
        current.set(image(&["orders", "orders-dead", "bills"]));
        ClusterTopics::new(&current).matching(regex).map(|names| names.len()).ok()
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

    #[test]
    fn regex_matches_whole_topic_names_only() {
        assert_eq!(matching("orders"), Some(1));
        assert_eq!(matching("orders.*"), Some(2));
        assert_eq!(matching("o|bills"), Some(1));
        assert_eq!(matching(""), Some(0));
    }

    #[test]
    fn regex_is_rejected_when_invalid_or_too_large() {
        for hostile in ["(", "a)|(.*", "(?:a{1000}){1000}", "[[:alpha:", r"\p{L}{5000}{5000}"] {
            assert!(matching(hostile).is_none(), "{hostile}");
        }
    }
}

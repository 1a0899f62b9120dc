//! Topic metadata lookups for consumer group subscriptions.

use super::regex_matcher::ResolvedRegexes;
use crate::current_image::CurrentImage;
use collections::SortedSet;
use groups::{
    consumer::{InvalidRegex, TopicSpec, Topics},
    ids::TopicName,
};
use metadata::{config::topic_keys, image::Image};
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

    fn is_tiered(&self, name: &TopicName) -> bool {
        self.image().configs.of_topic(name, topic_keys::REMOTE_STORAGE_ENABLE) == Some(true)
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

    fn matches_changed_at(&self) -> MetadataOffset {
        self.current.visible_topics_changed_at()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::{
        delta::Delta,
        record::{ConfigResource, Record},
    };
    use protocol::acl::AclBinding;
    use uuid::Uuid;

    fn topic_id(number: u128) -> TopicId {
        TopicId(Uuid::from_u128(number))
    }

    fn creation(name: &str, number: u128) -> Record {
        Record::Topic { name: name.into(), topic_id: topic_id(number) }
    }

    fn publish(current: &CurrentImage, record: &Record) {
        let mut delta = Delta::new(&current.get());
        delta.apply(record);
        let (image, changes) = delta.finish();
        current.set(Arc::new(image), &changes);
    }

    #[test]
    fn regexes_are_matched_again_only_when_topic_or_acl_is_created_or_deleted() {
        let acl = AclBinding::from_wire([2, 3, 3, 3], ["orders", "User:a", "*"]).unwrap();
        let resource = ConfigResource::Topic("orders".into());
        let current = CurrentImage::default();
        for (record, is_due) in [
            (creation("orders", 1), true),
            (Record::Config { resource, name: "retention.ms".into(), value: Some("1".into()) }, false),
            (Record::AccessControlEntry { acl: acl.clone() }, true),
            (Record::NoOp, false),
            (Record::RemoveAccessControlEntry { acl }, true),
            (Record::RemoveTopic { topic_id: topic_id(1) }, true),
        ] {
            let matched_at = ClusterTopics::new(&current).version();
            publish(&current, &record);
            assert_eq!(matched_at < ClusterTopics::new(&current).matches_changed_at(), is_due, "{record:?}");
        }
    }

    #[test]
    fn operation_sees_topic_created_while_request_waits_for_shard_lock() {
        let current = CurrentImage::default();
        let topics = ClusterTopics::new(&current);
        publish(&current, &creation("orders", 1));
        assert!(topics.topic(&"orders".into()).is_some());
        publish(&current, &creation("bills", 2));
        assert!(topics.topic(&"bills".into()).is_none(), "one operation uses one image");
    }
}

//! Pure. Which topics are or were mirrors, and of which other topic.

use super::MetadataHistory;
use collections::SortedMap;
use metadata::{
    config::mirror::{self, MirrorOrigin},
    record::{ConfigResource, Record},
};
use protocol::ids::{TopicId, TopicPartition};

/// A topic that was created as a mirror.
pub struct MirrorTopic {
    /// The source, which is another topic of the same cluster.
    pub origin: MirrorOrigin,
    /// Whether the controllers have promoted it. Its leaders may not know that yet.
    pub is_promoted: bool,
}

impl MirrorTopic {
    /// Returns the partition from which this one of the mirror is copied.
    pub fn source_of(&self, tp: TopicPartition) -> TopicPartition {
        TopicPartition { topic_id: self.origin.topic_id, ..tp }
    }
}

/// The mirrors of a run.
#[derive(Default)]
pub struct Mirrors(SortedMap<TopicId, MirrorTopic>);

impl Mirrors {
    /// Returns the topic with this id, if it was created as a mirror.
    pub fn get(&self, topic_id: TopicId) -> Option<&MirrorTopic> {
        self.0.get(&topic_id)
    }

    /// Returns whether this topic has a mirror.
    pub fn is_source(&self, topic_id: TopicId) -> bool {
        self.0.values().any(|topic| topic.origin.topic_id == topic_id)
    }

    pub(super) fn observe(&mut self, metadata: &MetadataHistory) {
        let Some((_, Record::Config { resource, name, value: Some(value) }, _)) = &metadata.new_record else { return };
        let ConfigResource::Topic(topic) = resource else { return };
        let Some(topic) = metadata.image.topic_by_name(topic).filter(|_| name == mirror::KEY) else { return };
        if let Some(origin) = MirrorOrigin::parse(value) {
            self.0.insert(topic.id, MirrorTopic { origin, is_promoted: false });
        } else if let Some(known) = self.0.get_mut(&topic.id) {
            known.is_promoted = true;
        }
    }
}

//! Pure. What the topics' configs deleted when the broker last ran, and the changes after which they delete no more than that.

use bytes::{Buf, BufMut};
use collections::SortedMap;
use metadata::config::effective::{ConfigLayers, topic_value};
use metadata::config::{Properties, retention::Retention, topic_keys};
use metadata::image::Image;
use protocol::ids::TopicId;
use protocol::internal::MetadataPosition;
use uuid::Uuid;

/// The names and values of a topic's configs.
type Configs = Vec<(&'static str, String)>;

/// For how long compaction leaves a record, and a tombstone.
const COMPACTION_DELAYS: [&str; 2] = [topic_keys::MIN_COMPACTION_LAG_MS.name(), topic_keys::DELETE_RETENTION_MS.name()];

/// What a topic's configs delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Cleanup {
    retention: Retention,
    compacts: bool,
    /// The values of [`COMPACTION_DELAYS`], in milliseconds.
    delays_ms: [u64; 2],
}

impl Cleanup {
    fn of(image: &Image, properties: &Properties, topic: &str) -> Self {
        let layers = ConfigLayers::for_topic(image, properties, topic);
        let compacts = topic_value(&layers, topic_keys::CLEANUP_POLICY).iter().any(|policy| policy == "compact");
        let delays = [
            topic_value(&layers, topic_keys::MIN_COMPACTION_LAG_MS),
            topic_value(&layers, topic_keys::DELETE_RETENTION_MS),
        ];
        let delays_ms = delays.map(|delay| delay.as_millis() as u64);
        Self { retention: Retention::from_layers(&layers), compacts, delays_ms }
    }

    /// Returns the configs to set, so that this cleanup deletes nothing that `earlier` has kept.
    fn changes_to_keep(self, earlier: Self) -> Configs {
        let starts_compacting = self.compacts && !earlier.compacts;
        // The limits of a compacted topic begin to count with the new policy, whatever they are.
        let limits = match starts_compacting {
            true => earlier.retention.configs().to_vec(),
            false => self.retention.raised_to(earlier.retention),
        };

        let mut configs = Configs::from_iter(limits.into_iter().map(|(key, limit)| (key, limit.to_string())));
        if starts_compacting {
            configs.push((topic_keys::CLEANUP_POLICY.name(), "delete".to_owned()));
        } else if self.compacts {
            for (index, key) in COMPACTION_DELAYS.into_iter().enumerate() {
                if self.delays_ms[index] < earlier.delays_ms[index] {
                    configs.push((key, earlier.delays_ms[index].to_string()));
                }
            }
        }
        configs
    }
}

/// The configs that a topic lacks.
pub(super) struct CleanupChange {
    pub topic_id: TopicId,
    pub topic: String,
    pub configs: Configs,
}

/// The cleanup of the topics at one position of the metadata log.
#[derive(Debug, Default)]
pub(in crate::replica_manager) struct EarlierCleanup {
    position: MetadataPosition,
    topics: SortedMap<TopicId, Cleanup>,
}

impl EarlierCleanup {
    /// Returns the appendix of the metadata checkpoint: the number of topics, and each one's id, policy, limits and delays.
    pub fn encode(image: &Image, properties: &Properties) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.put_u32(image.topics().count() as u32);
        for topic in image.topics() {
            let Cleanup { retention, compacts, delays_ms } = Cleanup::of(image, properties, &topic.name);
            bytes.put_u128(topic.id.0.as_u128());
            bytes.put_u8(retention.deletes.into());
            bytes.put_u8(compacts.into());
            for (_, limit) in retention.configs() {
                bytes.put_i64(limit);
            }
            for delay_ms in delays_ms {
                bytes.put_u64(delay_ms);
            }
        }
        bytes
    }

    /// Reads the appendix of the checkpoint at `position`. Returns `None` for one of version 0.3, which has none.
    pub fn decode(position: MetadataPosition, mut bytes: &[u8]) -> Option<Self> {
        let mut topics = SortedMap::new();
        for _ in 0..bytes.try_get_u32().ok()? {
            let id = TopicId(Uuid::from_u128(bytes.try_get_u128().ok()?));
            let deletes = bytes.try_get_u8().ok()? != 0;
            let compacts = bytes.try_get_u8().ok()? != 0;
            let ms = bytes.try_get_i64().ok()?;
            let size = bytes.try_get_i64().ok()?;
            let delays_ms = [bytes.try_get_u64().ok()?, bytes.try_get_u64().ok()?];
            topics.insert(id, Cleanup { retention: Retention::new(deletes, ms, size), compacts, delays_ms });
        }
        Some(Self { position, topics })
    }

    /// Returns the configs that each topic lacks. `image` must have the broker's registration.
    ///
    /// Forgets the other topics for good, so that an operator can shorten their retention. If the image continues the
    /// checkpoint, that is all of them.
    pub(super) fn changes(&mut self, image: &Image, properties: &Properties) -> Vec<CleanupChange> {
        if !self.topics.is_empty() && image.history().contains(self.position) {
            self.topics.clear();
        }

        let mut changes = Vec::new();
        for (id, earlier) in std::mem::take(&mut self.topics) {
            let Some(topic) = image.topic(id) else { continue };
            let configs = Cleanup::of(image, properties, &topic.name).changes_to_keep(earlier);
            if !configs.is_empty() {
                self.topics.insert(id, earlier);
                changes.push(CleanupChange { topic_id: id, topic: topic.name.to_string(), configs });
            }
        }
        changes
    }

    /// Forgets a topic whose configs have been set again.
    pub(super) fn forget(&mut self, topic_id: TopicId) {
        self.topics.remove(&topic_id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(restored: Cleanup, earlier: Cleanup) -> Vec<String> {
        restored.changes_to_keep(earlier).iter().map(|(key, value)| format!("{key}={value}")).collect()
    }

    #[test]
    fn restored_cleanup_is_changed_only_where_it_deletes_more() {
        let compacted = Cleanup { retention: Retention::default(), compacts: true, delays_ms: [5, 5] };
        let deleting = |ms, bytes| Cleanup { retention: Retention::new(true, ms, bytes), compacts: false, ..compacted };

        assert_eq!(changes(deleting(10, 5), deleting(20, 4)), ["retention.ms=20"]);
        assert_eq!(changes(deleting(10, 5), deleting(9, -1)), ["retention.bytes=-1"]);
        assert_eq!(changes(deleting(10, -1), compacted), ["retention.ms=-1"]);
        assert_eq!(
            changes(compacted, deleting(20, -1)),
            ["retention.ms=20", "retention.bytes=-1", "cleanup.policy=delete"]
        );
        assert_eq!(changes(compacted, Cleanup { delays_ms: [9, 1], ..compacted }), ["min.compaction.lag.ms=9"]);
        assert_eq!(changes(compacted, Cleanup { delays_ms: [1, 9], ..compacted }), ["delete.retention.ms=9"]);
        assert!(changes(deleting(20, -1), deleting(10, 5)).is_empty() && changes(compacted, compacted).is_empty());
    }
}

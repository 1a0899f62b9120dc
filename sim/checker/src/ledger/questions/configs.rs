//! Pure. Which value does a config key have on a node, and which values has it had?
//!
//! Take `retention.ms` of the topic `orders` on broker 2. The first of these that exists is its value (KIP-226):
//!
//! 1. `retention.ms` of the topic,
//! 2. the dynamic `log.retention.ms` of broker 2,
//! 3. the dynamic `log.retention.ms` of all brokers,
//! 4. `log.retention.ms`, `log.retention.minutes` or `log.retention.hours` in the properties of broker 2,
//! 5. the default.
//!
//! This view shares only the tables of keys with the brokers, so a broker that gets the order wrong disagrees with it.

use crate::ledger::Ledger;
use metadata::{
    config::{
        BrokerKey, ConfigValue, Properties, TopicKey,
        keys::{self, UnitConversion},
    },
    image::Image,
    record::ConfigResource,
};
use protocol::ids::{BrokerId, MetadataOffset, TopicId};
use std::time::Duration;

/// How long an undisturbed broker may go on with work that it began under the previous value of a key.
const ADOPTION_TIME: Duration = Duration::from_secs(2);

/// Resolves config keys from the metadata log and the properties of the nodes.
#[derive(Clone, Copy)]
pub struct ConfigView<'a> {
    pub(super) ledger: &'a Ledger,
    /// The properties that a node had before a restart, to be used in the place of its current ones.
    pub(super) former: Option<&'a Properties>,
}

impl<'a> ConfigView<'a> {
    /// Returns the value of a broker key on a node, by the metadata that the node has applied.
    pub fn broker_value<T: ConfigValue>(self, node: BrokerId, key: BrokerKey<T>) -> T {
        self.broker_value_in(self.ledger.metadata.image_of(node), node, key)
    }

    /// Returns the value of a topic key on a node, by the metadata that the node has applied.
    pub fn topic_value<T: ConfigValue>(self, node: BrokerId, topic: &str, key: TopicKey<T>) -> T {
        self.topic_value_in(self.ledger.metadata.image_of(node), node, topic, key)
    }

    /// Returns the values of a topic key on which a broker's replicas may still act: a replica adopts a change late if
    /// its disk stalls. Mostly there is one. There is none if the broker does not know the topic.
    pub fn recent_topic_values<T: ConfigValue>(self, broker: BrokerId, topic_id: TopicId, key: TopicKey<T>) -> Vec<T> {
        let metadata = &self.ledger.metadata;
        let own = metadata.image_of(broker);
        let recent = self.adopted_by(broker)..own.offset();

        let mut images = self.images_before_changes(key.name());
        images.retain(|image| metadata.is_quorum_restored() || recent.contains(&image.offset()));
        images.push(own);
        self.topic_values_in(&images, broker, topic_id, key)
    }

    /// Returns each value that a topic key has had on any broker since the topic was created.
    pub fn all_topic_values<T: ConfigValue>(self, topic_id: TopicId, key: TopicKey<T>) -> Vec<T> {
        let mut images = self.images_before_changes(key.name());
        images.push(&self.ledger.metadata.image);
        self.brokers().flat_map(|(view, broker)| view.topic_values_in(&images, broker, topic_id, key)).collect()
    }

    /// Returns each value that a broker key has had on any broker.
    pub fn all_broker_values<T: ConfigValue>(self, key: BrokerKey<T>) -> Vec<T> {
        let metadata = &self.ledger.metadata;
        let mut values = Vec::new();
        for image in metadata.images_before_changes(key.name()).iter().chain([&metadata.image]) {
            values.extend(self.brokers().map(|(view, broker)| view.broker_value_in(image, broker, key)));
        }
        values
    }

    /// Returns each broker, once with a view of each set of properties that it has had.
    fn brokers(self) -> impl Iterator<Item = (Self, BrokerId)> + 'a {
        let brokers = &self.ledger.metadata.brokers_ever_registered;
        let former = self.ledger.setup.former_properties.iter().filter(|(id, _)| brokers.contains(id));
        let former = former.map(move |(id, properties)| (Self { former: Some(properties), ..self }, *id));
        brokers.iter().map(move |id| (self, *id)).chain(former)
    }

    /// Returns the metadata offset below which all changes are sure to be in effect on a broker.
    fn adopted_by(self, broker: BrokerId) -> MetadataOffset {
        let Ledger { health, now, .. } = self.ledger;
        if now.saturating_since(health.undisturbed_since(&[broker])) < ADOPTION_TIME {
            return MetadataOffset(0);
        }
        health.published_at(broker, now.saturating_sub(ADOPTION_TIME)).unwrap_or_default()
    }

    /// Returns the image before each change of a topic key, or of a broker key that is its default.
    fn images_before_changes(self, topic_key: &str) -> Vec<&'a Image> {
        let metadata = &self.ledger.metadata;
        let mut images = Vec::from_iter(metadata.images_before_changes(topic_key));
        for synonym in keys::synonyms(topic_key).iter().filter(|synonym| synonym.name != topic_key) {
            images.extend(metadata.images_before_changes(synonym.name));
        }
        images
    }

    fn topic_values_in<T: ConfigValue>(
        self,
        images: &[&'a Image],
        node: BrokerId,
        topic_id: TopicId,
        key: TopicKey<T>,
    ) -> Vec<T> {
        let mut values = Vec::new();
        for image in images {
            // A new topic gets its configs before its partitions.
            if let Some(topic) = image.topic(topic_id).filter(|topic| topic.partition_count() > 0) {
                values.push(self.topic_value_in(image, node, &topic.name, key));
            }
        }
        values
    }

    /// Returns the value of a topic key on a node, by the given metadata.
    pub fn topic_value_in<T: ConfigValue>(self, image: &'a Image, node: BrokerId, topic: &str, key: TopicKey<T>) -> T {
        let own = image.configs.get(&ConfigResource::Topic(topic.into()), key.name());
        let text = own.map(str::to_owned).or_else(|| self.inherited_setting(image, node, key.name()));
        text.and_then(|text| key.parse(text.trim())).unwrap_or_else(|| key.default_value())
    }

    /// Returns the value of a broker key on a node, by this metadata.
    pub fn broker_value_in<T: ConfigValue>(self, image: &'a Image, node: BrokerId, key: BrokerKey<T>) -> T {
        let text = self.broker_setting(image, node, key.name());
        text.and_then(|text| key.parse(text.trim())).unwrap_or_else(|| key.default_value())
    }

    /// Returns what a node sets for the topics that lack a key, in the unit of that key.
    fn inherited_setting(self, image: &'a Image, node: BrokerId, topic_key: &str) -> Option<String> {
        for synonym in keys::synonyms(topic_key) {
            let Some(text) = self.broker_setting(image, node, synonym.name) else { continue };
            let unit_ms = match synonym.conversion {
                UnitConversion::Same => return Some(text.to_owned()),
                UnitConversion::Minutes => 60_000,
                UnitConversion::Hours => 3_600_000,
            };
            let count: i64 = text.trim().parse().ok()?;
            return Some(count.saturating_mul(unit_ms).max(-1).to_string());
        }
        None
    }

    fn broker_setting(self, image: &'a Image, node: BrokerId, name: &str) -> Option<&'a str> {
        let of_broker = image.configs.get(&ConfigResource::Broker(Some(node)), name);
        let of_cluster = image.configs.get(&ConfigResource::Broker(None), name);
        let properties = self.former.or_else(|| self.ledger.setup.node_properties.get(&node));
        let property = properties.and_then(|properties| properties.get(name));
        of_broker.or(of_cluster).or(property.map(|property| property.value.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, orders};
    use broker_events::ReplicaEvent;
    use metadata::config::{Properties, topic_keys::RETENTION_MS};

    fn retention_on_each_broker(fixture: &Fixture) -> [i64; 3] {
        [1, 2, 3].map(|id| fixture.ledger.configs().topic_value(BrokerId(id), "orders", RETENTION_MS))
    }

    fn publish(fixture: Fixture) -> Fixture {
        let image = &fixture.ledger.metadata.image;
        let published = ReplicaEvent::MetadataImage { next: image.offset(), digest: image.digest() };
        fixture.replica(1, published)
    }

    #[test]
    fn value_comes_from_narrowest_scope_that_sets_it() {
        let mut fixture = Fixture::default().cluster();
        let properties = Properties::new().with("log.retention.minutes", "1").unwrap();
        fixture.ledger.setup.node_properties.insert(BrokerId(1), properties);
        fixture = fixture.configure(ConfigResource::Broker(Some(BrokerId(2))), "log.retention.ms", Some("2"));
        assert_eq!(retention_on_each_broker(&fixture), [60_000, 2, 604_800_000]);

        fixture = fixture.configure(ConfigResource::Broker(None), "log.retention.ms", Some("3"));
        assert_eq!(retention_on_each_broker(&fixture), [3, 2, 3]);

        fixture = fixture.configure(ConfigResource::Topic("orders".into()), "retention.ms", Some("4"));
        assert_eq!(retention_on_each_broker(&fixture), [4, 4, 4]);

        fixture = fixture.configure(ConfigResource::Topic("orders".into()), "retention.ms", None);
        assert_eq!(retention_on_each_broker(&fixture), [3, 2, 3]);
    }

    #[test]
    fn previous_value_is_recent_until_broker_has_had_time_to_adopt_change() {
        let topic_id = orders().topic_id;
        let recent =
            |fixture: &Fixture| fixture.ledger.configs().recent_topic_values(BrokerId(1), topic_id, RETENTION_MS);
        let mut fixture = publish(Fixture::default().cluster()).wait(10);
        fixture = fixture.configure(ConfigResource::Broker(None), "log.retention.ms", Some("3"));
        assert_eq!(recent(&fixture), [604_800_000]);

        fixture = publish(fixture);
        assert_eq!(recent(&fixture), [604_800_000, 3]);

        fixture = publish(fixture.wait(3));
        assert_eq!(recent(&fixture), [3]);
        assert!(fixture.ledger.configs().all_topic_values(topic_id, RETENTION_MS).contains(&604_800_000));
    }
}

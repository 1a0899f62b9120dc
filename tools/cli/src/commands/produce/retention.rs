//! Refuses the records of an import that the topic's retention would delete at once.
//!
//! Only records in JSON are an import. Lines of text get the present time, and a stream of them is meant to displace
//! older records.

use crate::{output::CliError, session::Session};
use administration::text::format_bytes;
use client::{Bytes, PartitionIndex, admin::ConfigResource, producer::ProducerRecord};
use collections::SortedMap;
use metadata::config::effective::ConfigLayers;
use metadata::config::{Properties, broker_keys, retention::Retention, topic_keys};
use metadata::image::Image;
use protocol::{ids::WallMillis, record_batch::partition_for_key};

/// The names and values of a topic's or a broker's configs.
type Configs = SortedMap<String, String>;

/// The `retention.ms` that is assumed of a topic whose configs the user may not read.
const HIDDEN_RETENTION_MS: i64 = 60_000;

/// The limits of the topic, and how much of them the records so far have used.
pub struct RetentionCheck {
    retention: Retention,
    /// False if the user may not read the configs.
    is_known: bool,
    /// False if the brokers replace the timestamps.
    keeps_timestamps: bool,
    /// The partition of all records, if the user has chosen one.
    partition: Option<PartitionIndex>,
    partition_count: i32,
    /// The bytes for each partition. Those under `None` are spread over all.
    written_bytes: SortedMap<Option<PartitionIndex>, u64>,
}

impl RetentionCheck {
    /// Reads the configs of the topic, or those that it will inherit if the first record creates it.
    pub async fn load(session: &Session, topic: &str, partition: Option<PartitionIndex>) -> Result<Self, CliError> {
        let described = session.admin.describe_topics(&[topic.to_owned()]).await?.remove(topic).and_then(Result::ok);
        if let Some(described) = described {
            let configs = describe(session, ConfigResource::Topic(topic.to_owned())).await?;
            return Ok(Self::of_topic(configs.as_ref(), partition, described.partitions.len() as i32));
        }

        let address = session.cluster.any_connection(session.timeout).await?.address().to_owned();
        let view = session.cluster.view();
        let mut brokers = view.brokers().iter();
        let broker = brokers.clone().find(|(_, broker)| broker.endpoint() == address).or_else(|| brokers.next());
        let configs = describe(session, ConfigResource::Broker(broker.map(|(id, _)| *id))).await?;
        Ok(Self::of_new_topic(configs.as_ref(), partition))
    }

    fn of_topic(configs: Option<&Configs>, partition: Option<PartitionIndex>, partition_count: i32) -> Self {
        let Some(configs) = configs else { return Self { partition_count, ..Self::of_new_topic(None, partition) } };
        let value_of = |key: &str| configs.get(key).map(String::as_str);
        Self {
            retention: Retention::of(value_of),
            is_known: true,
            keeps_timestamps: value_of(topic_keys::MESSAGE_TIMESTAMP_TYPE.name()) != Some("LogAppendTime"),
            partition,
            partition_count,
            written_bytes: SortedMap::new(),
        }
    }

    fn of_new_topic(broker_configs: Option<&Configs>, partition: Option<PartitionIndex>) -> Self {
        let mut properties = Properties::new();
        for (key, value) in broker_configs.into_iter().flatten() {
            // A broker of Kafka has keys and values that gregor does not know, and that do not matter here.
            if key.starts_with("log.") || key == broker_keys::NUM_PARTITIONS.name() {
                properties = properties.clone().with(key, value).unwrap_or(properties);
            }
        }
        let retention = match broker_configs {
            Some(_) => Retention::from_layers(&ConfigLayers::for_topic(&Image::default(), &properties, "")),
            None => Retention::new(true, HIDDEN_RETENTION_MS, -1),
        };
        Self {
            retention,
            is_known: broker_configs.is_some(),
            keeps_timestamps: properties.value(broker_keys::LOG_MESSAGE_TIMESTAMP_TYPE) != "LogAppendTime",
            partition,
            partition_count: properties.value(broker_keys::NUM_PARTITIONS),
            written_bytes: SortedMap::new(),
        }
    }

    /// Counts a record. Fails if it has expired, or if it could push earlier records of this import out of the topic.
    pub fn admit(&mut self, record: &ProducerRecord, now: WallMillis) -> Result<(), String> {
        let cutoff = self.retention.cutoff(now).filter(|_| self.keeps_timestamps);
        if record.timestamp.zip(cutoff).is_some_and(|(timestamp, cutoff)| timestamp < cutoff) {
            let [(key, limit), _] = self.retention.configs();
            return Err(match self.is_known {
                true => format!(
                    "refused: its timestamp is older than the topic's {key}={limit}, so it would be deleted at once: add \
                     --reset-timestamps to give the records the present time, or raise {key}"
                ),
                false => format!(
                    "refused: you may not read the topic's {key}, which may delete this record at once: add \
                     --reset-timestamps to give the records the present time, or --accept-data-loss if it is long enough"
                ),
            });
        }

        let Some(limit) = self.retention.bytes else { return Ok(()) };
        let count = self.partition_count.max(1);
        let partition = self.partition.or_else(|| Some(partition_for_key(record.key.as_deref()?, count)));
        *self.written_bytes.entry(partition).or_default() += payload_bytes(record);
        let bytes_in = |partition| self.written_bytes.get(&partition).copied().unwrap_or_default();
        let own_bytes = partition.map_or(0, |index| bytes_in(Some(index)));
        if own_bytes + bytes_in(None).div_ceil(count as u64) > limit as u64 {
            return Err(format!(
                "refused: with this record, a partition gets more than the topic's retention.bytes of {}, and may delete \
                 the first ones at once: raise retention.bytes, or add --accept-data-loss",
                format_bytes(limit as u64)
            ));
        }
        Ok(())
    }
}

fn payload_bytes(record: &ProducerRecord) -> u64 {
    let length = |part: &Option<Bytes>| part.as_ref().map_or(0, Bytes::len);
    let headers: usize = record.headers.iter().map(|header| header.key.len() + length(&header.value)).sum();
    (length(&record.key) + length(&record.value) + headers) as u64
}

/// Returns `None` if the cluster refuses to describe the resource.
async fn describe(session: &Session, resource: ConfigResource) -> Result<Option<Configs>, CliError> {
    let entries = session.admin.describe_configs(&[resource]).await?.pop().and_then(|described| described.entries.ok());
    Ok(entries.map(|entries| entries.into_iter().filter_map(|(key, entry)| Some((key, entry.value?))).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: i64 = 86_400_000;
    const NOW: WallMillis = WallMillis(100 * DAY_MS);

    fn configs(entries: &[(&str, &str)]) -> Configs {
        entries.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn admits(mut check: RetentionCheck, age_days: i64) -> bool {
        let record =
            ProducerRecord { timestamp: Some(WallMillis(NOW.0 - age_days * DAY_MS)), ..ProducerRecord::value("v") };
        check.admit(&record, NOW).is_ok()
    }

    #[test]
    fn old_record_is_refused_only_where_its_timestamp_would_delete_it() {
        let topic = |other| RetentionCheck::of_topic(Some(&configs(&[("retention.ms", "86400000"), other])), None, 1);
        assert!(admits(topic(("cleanup.policy", "compact,delete")), 1));
        assert!(!admits(topic(("cleanup.policy", "compact,delete")), 2));
        assert!(admits(topic(("cleanup.policy", "compact")), 2));
        assert!(admits(topic(("message.timestamp.type", "LogAppendTime")), 2));
    }

    #[test]
    fn new_topic_has_retention_of_broker_and_hidden_one_takes_only_new_records() {
        let new_topic = || RetentionCheck::of_new_topic(Some(&configs(&[("log.retention.hours", "48")])), None);
        assert!(admits(new_topic(), 2) && !admits(new_topic(), 3));
        let hidden = || RetentionCheck::of_topic(None, None, 1);
        assert!(admits(hidden(), 0) && !admits(hidden(), 1));
    }

    #[test]
    fn import_ends_when_one_partition_exceeds_the_size_limit() {
        let admitted = |key: Option<&'static str>| {
            let record = ProducerRecord { key: key.map(Into::into), ..ProducerRecord::value("v") };
            let limit = (10 * payload_bytes(&record)).to_string();
            let mut check = RetentionCheck::of_topic(Some(&configs(&[("retention.bytes", &limit)])), None, 3);
            (0..100).take_while(|_| check.admit(&record, NOW).is_ok()).count()
        };
        assert_eq!([admitted(Some("k")), admitted(None)], [10, 30]);
    }
}

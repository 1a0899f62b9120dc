//! Pure. Finds the producers that cannot make progress in any cluster, because their topic's configs forbid their batches.
//!
//! A broker's error code is no evidence of that: each rejected batch is compared with the committed configs.

use crate::{
    event::{
        ClientEvent, Entry, Exchange,
        observed::{AnyEvent, ObservedEvent},
    },
    ledger::Ledger,
    time::SimTime,
};
use collections::SortedMap;
use metadata::config::TopicConfig;
use protocol::{
    api,
    error_code::ErrorCode,
    ids::{BrokerId, TopicPartition},
    record_batch::{BatchHeader, recompress, records},
};

/// More than any workload's batch has after decompression.
const BATCH_BYTES_MAX: usize = 1 << 26;

/// A writer that has sent only invalid batches to a partition.
#[derive(Clone, Copy, Debug)]
pub struct InvalidWriter<'a> {
    /// The writer's number.
    pub writer: u32,
    /// The partition that must reject its batches.
    pub tp: TopicPartition,
    /// The reason and the remedy.
    pub why: &'a str,
}

/// What the brokers have answered to the producers during one liveness check.
#[derive(Clone, Debug, Default)]
pub struct Rejections {
    /// The writer on each client host that had a record rejected.
    writers: SortedMap<BrokerId, u32>,
    /// When and why a host's latest batch for a partition was rejected. It stays `None` after one valid batch.
    latest: SortedMap<(BrokerId, TopicPartition), Option<(SimTime, String)>>,
}

impl Rejections {
    /// Records an event.
    pub fn observe(&mut self, observed: &ObservedEvent<'_>, ledger: &Ledger) {
        match observed.event {
            AnyEvent::Client(ClientEvent::SendRejected { tag, .. }) => {
                self.writers.insert(observed.broker, tag.writer);
            }
            AnyEvent::Exchange(exchange) if exchange.is(&[api::PRODUCE]) => {
                for answer in exchange.answers().iter().filter(|answer| answer.fields.has("base_offset")) {
                    let Some(tp) = answer.partition_in(&ledger.metadata.image) else { continue };
                    if self.latest.get(&(observed.broker, tp)).is_none_or(Option::is_some) {
                        let why = why_rejected(ledger, exchange, answer, tp);
                        self.latest.insert((observed.broker, tp), why.map(|why| (observed.at, why)));
                    }
                }
            }
            _ => {}
        }
    }

    /// Returns the writers that have sent only invalid batches to some partition, the latest after the time `since`.
    pub fn invalid_writers(&self, since: SimTime) -> impl Iterator<Item = InvalidWriter<'_>> {
        self.latest.iter().filter_map(move |((host, tp), latest)| {
            let (_, why) = latest.as_ref().filter(|(at, _)| *at >= since)?;
            Some(InvalidWriter { writer: *self.writers.get(host)?, tp: *tp, why })
        })
    }
}

fn why_rejected(ledger: &Ledger, exchange: &Exchange, answer: &Entry<'_>, tp: TopicPartition) -> Option<String> {
    if answer.error() == ErrorCode::None {
        return None;
    }
    let topic = &ledger.metadata.image.topic(tp.topic_id)?.name;
    let config =
        TopicConfig::resolve(&ledger.metadata.image, ledger.setup.node_properties.get(&exchange.broker)?, topic);
    // In the self-test, `appends_match_model` compares the timestamps with the configs.
    if answer.error() == ErrorCode::InvalidTimestamp {
        return Some(format!(
            "topic {topic} allows timestamps that are at most {} ms old and {} ms ahead: raise \
             message.timestamp.before.max.ms or message.timestamp.after.max.ms",
            config.message_timestamp_before_max_ms, config.message_timestamp_after_max_ms
        ));
    }
    let sent = exchange.request_for(answer).filter(|sent| sent.has("records"))?;
    Some(format!("topic {topic} {}", why_invalid(sent.bytes("records"), &config)?))
}

/// Completes "topic orders ...", if a leader must reject the batch (`UnifiedLog.append`, `LogValidator.validateKey`).
fn why_invalid(batch: &[u8], config: &TopicConfig) -> Option<String> {
    if config.cleanup_policy.compact && records(batch, BATCH_BYTES_MAX).ok()?.iter().any(|it| it.key.is_none()) {
        return Some("is compacted, and the records have no keys: write keys = 100".into());
    }
    let sent_codec = BatchHeader::parse(batch).ok()?.compression();
    let stored = match broker::batch_validation::codec(config).filter(|(codec, _)| Some(*codec) != sent_codec) {
        Some((codec, level)) => recompress(batch, codec, level, BATCH_BYTES_MAX).ok()?.len(),
        None => batch.len(),
    };
    let limits = [
        ("max.message.bytes", u64::from(config.max_message_bytes), stored.max(batch.len())),
        ("segment.bytes", config.segment_bytes, stored),
    ];
    let (key, limit, size) = limits.into_iter().find(|(_, limit, size)| *size as u64 > *limit)?;
    Some(format!("has {key}={limit}, and the last batch had {size} bytes: raise that, or lower 'batch.size'"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::config::Properties;
    use protocol::{
        compression::Compression,
        ids::{ProducerEpoch, ProducerId, Sequence, WallMillis},
        record_batch::BatchBuilder,
    };

    #[test]
    fn batch_is_invalid_only_when_it_exceeds_limit_or_lacks_key() {
        let is_invalid = |key: Option<&str>, codec, (over_message, over_segment): (u32, u64)| {
            let mut builder = BatchBuilder::new(codec);
            builder.push(WallMillis(1), key.map(str::as_bytes), Some(&[0; 500][..]), &[]);
            let batch = builder.finish(ProducerId(1), ProducerEpoch(0), Sequence(0));
            let mut config = TopicConfig::resolve(&Default::default(), &Properties::new(), "orders");
            config.cleanup_policy.compact = true;
            config.max_message_bytes = batch.len() as u32 - over_message;
            config.segment_bytes = batch.len() as u64 - over_segment;
            why_invalid(&batch, &config).is_some()
        };
        for codec in Compression::ALL {
            assert_eq!([(0, 0), (1, 0), (0, 1)].map(|over| is_invalid(Some("k"), codec, over)), [false, true, true]);
            assert!(is_invalid(None, codec, (0, 0)));
        }
    }
}

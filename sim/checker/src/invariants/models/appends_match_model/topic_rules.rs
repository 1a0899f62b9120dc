//! Pure. What a topic's configuration and the record format demand of a batch (`LogValidator`,
//! `UnifiedLog.analyzeAndValidateRecords`, `Partition.appendRecordsToLeader`).
//!
//! The configs are those of the metadata that the leader has applied. A batch with several defects may get the error of
//! any of them, because no client depends on the order of the checks. If the batch is well-formed, the response must
//! name exactly its invalid records (KIP-467).

use super::{ReplicaId, allow};
use crate::{invariants::Ledger, ledger::Replica};
use bytes::{Bytes, BytesMut};
use collections::SortedMap;
use metadata::config::topic_keys;
use protocol::{
    compression::Compression,
    error_code::ErrorCode,
    ids::{BrokerId, MetadataOffset, Offset, WallMillis},
    record_batch::{
        BatchError, BatchHeader, DecompressedBatch, TimestampType, check_crc, patch_max_timestamp, recompress,
    },
};
use std::{sync::Arc, time::Duration};

/// The first version of Produce that allows zstd (KIP-110).
const ZSTD_SINCE: i16 = 7;
/// A batch may decompress to this multiple of `max.message.bytes`. Kafka has no such limit.
const DECOMPRESSION_FACTOR: usize = 64;
pub(super) const NO_TIMESTAMP: i64 = -1;

/// The configs by which a batch is validated before it reaches the replica.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct BatchLimits {
    bytes_max: usize,
    decompressed_record_bytes_max: usize,
    needs_keys: bool,
    /// The codec and its level, unless the topic keeps the producer's.
    codec: Option<(Compression, Option<i32>)>,
    /// How far a timestamp may be before and after the leader's clock, unless the leader replaces it.
    timestamp_bounds: Option<(Duration, Duration)>,
}

/// The configs of one replica. A list has several values while the replica may not have adopted a change yet.
pub(super) struct TopicRules {
    pub limits: BatchLimits,
    pub uses_append_time: Vec<bool>,
    pub segment_bytes: Vec<u64>,
    /// `min.insync.replicas`, or the number of replicas if that is lower.
    min_isr: Vec<usize>,
    /// The next metadata offsets of the broker and of the cluster.
    resolved_at: (MetadataOffset, MetadataOffset),
}

impl TopicRules {
    /// Returns whether the leader has too few in-sync replicas for `acks=all`, by each allowed minimum.
    pub fn lacks_replicas(&self, leader: &Replica) -> impl Iterator<Item = bool> {
        self.min_isr.iter().map(|min_isr| leader.isr.len() < *min_isr)
    }

    fn is_settled(&self) -> bool {
        self.uses_append_time.len() == 1 && self.segment_bytes.len() == 1 && self.min_isr.len() == 1
    }

    fn resolve(ledger: &Ledger, (broker, tp): ReplicaId) -> Option<Self> {
        let configs = ledger.configs();
        let image = ledger.metadata.image_of(broker);
        let name = &image.topic(tp.topic_id)?.name;
        let replica_count = image.partition(tp)?.replicas.len();

        let mut uses_append_time = Vec::new();
        for kind in configs.recent_topic_values(broker, tp.topic_id, topic_keys::MESSAGE_TIMESTAMP_TYPE) {
            allow(&mut uses_append_time, kind == "LogAppendTime");
        }
        let mut segment_bytes = Vec::new();
        let internal_bytes = configs.topic_value(broker, name, topic_keys::INTERNAL_SEGMENT_BYTES);
        for bytes in configs.recent_topic_values(broker, tp.topic_id, topic_keys::SEGMENT_BYTES) {
            allow(&mut segment_bytes, internal_bytes.unwrap_or(bytes));
        }

        let mut min_isr = Vec::new();
        for configured in configs.recent_topic_values(broker, tp.topic_id, topic_keys::MIN_INSYNC_REPLICAS) {
            allow(&mut min_isr, configured.min(replica_count));
        }
        // The response to an AlterPartition request can raise the minimum before the metadata does.
        let lowest = min_isr.iter().min().copied();
        for later in ledger.metadata.images_back_to(image.offset().next()) {
            let Some(state) = later.partition(tp) else { continue };
            let configured = configs.topic_value_in(later, broker, name, topic_keys::MIN_INSYNC_REPLICAS);
            allow(&mut min_isr, configured.min(state.replicas.len()).max(lowest?));
        }

        let limits = BatchLimits::resolve(ledger, broker, name);
        let resolved_at = (image.offset(), ledger.metadata.image.offset());
        Some(Self { limits, uses_append_time, segment_bytes, min_isr, resolved_at })
    }
}

/// The rules of each replica that has had a request.
#[derive(Default)]
pub(super) struct RulesCache(SortedMap<ReplicaId, Arc<TopicRules>>);

impl RulesCache {
    /// Returns the current rules, or the last ones if the broker has deleted the topic.
    pub fn get(&mut self, ledger: &Ledger, replica: ReplicaId) -> Option<Arc<TopicRules>> {
        let offsets = (ledger.metadata.image_of(replica.0).offset(), ledger.metadata.image.offset());
        let is_current = self.0.get(&replica).is_some_and(|rules| rules.resolved_at == offsets && rules.is_settled());
        if !is_current && let Some(rules) = TopicRules::resolve(ledger, replica) {
            self.0.insert(replica, Arc::new(rules));
        }
        self.0.get(&replica).cloned()
    }
}

/// A batch under one set of limits.
pub(super) struct Validation {
    pub limits: BatchLimits,
    /// The errors that the batch may get.
    pub errors: Vec<ErrorCode>,
    /// The batch as the log must have it, apart from its offset and its append time, unless it has a defect.
    stored: Option<Bytes>,
    /// The earliest and the latest timestamp of its records.
    timestamps: Option<(i64, i64)>,
    /// Whether they have been within their bounds at any time since the request arrived.
    was_timely: bool,
    /// The lowest and the highest reading of the leader's clock since then.
    clock_range: Option<[WallMillis; 2]>,
    /// Whether the header is valid, and all records can be parsed.
    is_well_formed: bool,
}

impl Validation {
    pub fn new(limits: BatchLimits, sent: &Bytes, version: i16) -> Self {
        let mut validation = Self {
            limits,
            errors: Vec::new(),
            stored: None,
            timestamps: None,
            was_timely: false,
            clock_range: None,
            is_well_formed: false,
        };
        match BatchHeader::parse(sent) {
            Ok(header) if header.size() <= sent.len() => {
                validation.check_header(&header, sent, version);
                if validation.errors.is_empty() {
                    validation.check_records(&header, sent);
                }
                if validation.errors.is_empty() {
                    validation.convert(&header, sent);
                }
            }
            // Kafka's code depends on where the bytes end.
            _ => validation.errors = vec![ErrorCode::InvalidRecord, ErrorCode::CorruptMessage],
        }
        validation
    }

    /// Returns the batch to store, if the leader may have found it valid.
    pub fn accepted(&self) -> Option<&Bytes> {
        self.stored.as_ref().filter(|_| self.was_timely)
    }

    /// Compares the timestamps with a reading of the leader's clock (KIP-937).
    pub fn check_timestamps(&mut self, now: WallMillis) {
        let [lowest, highest] = self.clock_range.unwrap_or([now; 2]);
        self.clock_range = Some([lowest.min(now), highest.max(now)]);

        let is_timely = self.timestamps.is_none_or(|(earliest, latest)| {
            self.limits.is_timely(earliest, now) && self.limits.is_timely(latest, now)
        });
        self.was_timely |= is_timely;
        self.reject_if(!is_timely, ErrorCode::InvalidTimestamp);
    }

    /// Returns whether the response that rejects the batch `sent` may name exactly the records at these indexes.
    pub fn allows_named_records(&self, sent: &[u8], named: &[i32]) -> bool {
        if !self.is_well_formed {
            return named.is_empty();
        }
        let header = BatchHeader::parse(sent).expect("the batch is well-formed");
        let batch = DecompressedBatch::decompress(sent, self.limits.bytes_max * DECOMPRESSION_FACTOR);
        let batch = batch.expect("the batch is well-formed");
        let clock_range = self.clock_range.expect("each poll compares the timestamps with the clock");

        let mut named = named.iter().copied().peekable();
        for record in batch.records().map_while(Result::ok) {
            let timestamp = header.base_timestamp.0.wrapping_add(record.timestamp_delta);
            let is_timely = clock_range.map(|now| self.limits.is_timely(timestamp, now));
            let is_invalid = header.timestamp_type() == TimestampType::LogAppendTime
                || record.key.is_none() && self.limits.needs_keys
                || !is_timely.contains(&true);
            let may_be_invalid =
                is_invalid || is_timely.contains(&false) || self.limits.may_exceed_record_size(&header, &batch);

            let is_named = named.next_if_eq(&record.offset_delta).is_some();
            let is_right = if is_named { may_be_invalid } else { !is_invalid };
            if !is_right {
                return false;
            }
        }
        named.next().is_none()
    }

    fn reject_if(&mut self, has_defect: bool, code: ErrorCode) {
        if has_defect {
            allow(&mut self.errors, code);
        }
    }

    fn check_header(&mut self, header: &BatchHeader, sent: &[u8], version: i16) {
        let is_supported =
            header.compression().is_some_and(|codec| codec != Compression::Zstd || version >= ZSTD_SINCE);
        let is_counted = header.record_count > 0 && header.record_count - 1 == header.last_offset_delta;

        self.reject_if(!is_supported, ErrorCode::UnsupportedCompressionType);
        self.reject_if(header.size() > self.limits.bytes_max, ErrorCode::MessageTooLarge);
        self.reject_if(check_crc(header, &sent[..header.size()]).is_err(), ErrorCode::CorruptMessage);
        self.reject_if(header.size() < sent.len() || header.base_offset != Offset::ZERO, ErrorCode::InvalidRecord);
        self.reject_if(
            !is_counted || header.is_control() || header.delete_horizon().is_some(),
            ErrorCode::InvalidRecord,
        );
        self.reject_if(header.has_producer_id() && header.base_sequence.0 < 0, ErrorCode::InvalidRecord);
    }

    fn check_records(&mut self, header: &BatchHeader, sent: &[u8]) {
        self.reject_if(header.timestamp_type() == TimestampType::LogAppendTime, ErrorCode::InvalidTimestamp);
        let batch = match DecompressedBatch::decompress(sent, self.limits.bytes_max * DECOMPRESSION_FACTOR) {
            Ok(batch) => batch,
            Err(BatchError::OverBudget { .. }) => return self.errors.push(ErrorCode::MessageTooLarge),
            Err(_) => return self.errors.push(ErrorCode::CorruptMessage),
        };
        for (index, record) in (0..).zip(batch.records()) {
            let Ok(record) = record else { return self.errors.push(ErrorCode::InvalidRecord) };
            self.reject_if(record.offset_delta != index, ErrorCode::InvalidRecord);
            self.reject_if(record.key.is_none() && self.limits.needs_keys, ErrorCode::InvalidRecord);

            let timestamp = header.base_timestamp.0.wrapping_add(record.timestamp_delta);
            if timestamp != NO_TIMESTAMP {
                let (earliest, latest) = self.timestamps.unwrap_or((timestamp, timestamp));
                self.timestamps = Some((earliest.min(timestamp), latest.max(timestamp)));
            }
        }

        self.is_well_formed = true;

        // Such a batch may be accepted or rejected.
        if self.errors.is_empty() && self.limits.may_exceed_record_size(header, &batch) {
            self.convert(header, sent);
            self.errors.push(ErrorCode::InvalidRecord);
        }
    }

    /// Corrects the largest timestamp in the header, and compresses the records with the topic's codec.
    fn convert(&mut self, header: &BatchHeader, sent: &[u8]) {
        let mut stored = BytesMut::from(sent);
        let latest = WallMillis(self.timestamps.map_or(NO_TIMESTAMP, |(_, latest)| latest));
        if header.max_timestamp != latest {
            patch_max_timestamp(&mut stored, latest);
        }
        if let Some((codec, level)) = self.limits.codec
            && header.compression() != Some(codec)
        {
            match recompress(&stored, codec, level, usize::MAX) {
                Ok(converted) if converted.len() <= self.limits.bytes_max => stored = converted,
                _ => return self.errors.push(ErrorCode::MessageTooLarge),
            }
        }
        self.stored = Some(stored.freeze());
    }
}

impl BatchLimits {
    /// Returns whether a record may have this timestamp when the leader's clock shows `now` (KIP-937).
    fn is_timely(&self, timestamp: i64, now: WallMillis) -> bool {
        let Some((before_max, after_max)) = self.timestamp_bounds else { return true };
        let allowed = -(before_max.as_millis() as i128)..=after_max.as_millis() as i128;
        timestamp == NO_TIMESTAMP || allowed.contains(&(i128::from(timestamp) - i128::from(now.0)))
    }

    /// The codec does not report the encoded size of a record, so this goes by the size of all of them.
    fn may_exceed_record_size(&self, header: &BatchHeader, batch: &DecompressedBatch<'_>) -> bool {
        header.compression() != Some(Compression::None) && batch.size() > self.decompressed_record_bytes_max
    }

    fn resolve(ledger: &Ledger, broker: BrokerId, topic: &str) -> Self {
        let configs = ledger.configs();
        let number = |key| configs.topic_value::<i32>(broker, topic, key);
        let codec = match configs.topic_value(broker, topic, topic_keys::COMPRESSION_TYPE).as_str() {
            "uncompressed" => Some((Compression::None, None)),
            "gzip" => Some((Compression::Gzip, Some(number(topic_keys::COMPRESSION_GZIP_LEVEL)))),
            "snappy" => Some((Compression::Snappy, None)),
            "lz4" => Some((Compression::Lz4, None)),
            "zstd" => Some((Compression::Zstd, Some(number(topic_keys::COMPRESSION_ZSTD_LEVEL)))),
            _ => None,
        };

        let policies = configs.topic_value(broker, topic, topic_keys::CLEANUP_POLICY);
        let keeps_timestamps = configs.topic_value(broker, topic, topic_keys::MESSAGE_TIMESTAMP_TYPE) == "CreateTime";
        let before_max = configs.topic_value(broker, topic, topic_keys::MESSAGE_TIMESTAMP_BEFORE_MAX_MS);
        let after_max = configs.topic_value(broker, topic, topic_keys::MESSAGE_TIMESTAMP_AFTER_MAX_MS);
        Self {
            bytes_max: number(topic_keys::MAX_MESSAGE_BYTES) as usize,
            decompressed_record_bytes_max: number(topic_keys::MAX_DECOMPRESSED_MESSAGE_BYTES) as usize,
            needs_keys: policies.iter().any(|policy| policy == "compact"),
            codec,
            timestamp_bounds: keeps_timestamps.then_some((before_max, after_max)),
        }
    }
}

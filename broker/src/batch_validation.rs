//! Applies a topic's configuration to a batch that is about to be appended: its limits, timestamps and compression.

use bytes::{Bytes, BytesMut};
use metadata::config::{CompressionType, TimestampType, TopicConfig};
use protocol::{
    compression::Compression,
    error_code::ErrorCode,
    ids::WallMillis,
    messages::{Message, ProduceRequest},
    record_batch::{
        BatchError, BatchHeader, ProduceLimits, TimestampRule, patch_max_timestamp, recompress,
        validate_produced_within,
    },
};
use runtime::{task, time};
use std::sync::Arc;

/// Validates an uncompressed batch that this broker has built.
///
/// # Errors
/// The code that a producer would get.
pub(crate) async fn validate_own_batch(
    mut records: Bytes,
    config: Arc<TopicConfig>,
) -> Result<(Bytes, BatchHeader), ErrorCode> {
    let validation = task::blocking(move || {
        let header = validate(&mut records, &config, ProduceRequest::VERSIONS.max, &mut 0)
            .map_err(|error| error.error_code())?;
        Ok((records, header))
    });
    validation.await.unwrap_or(Err(ErrorCode::UnknownServerError))
}

/// Validates the batch of a Produce request of this version, and converts it to the topic's codec.
pub(crate) fn validate(
    records: &mut Bytes,
    config: &TopicConfig,
    version: i16,
    budget: &mut usize,
) -> Result<BatchHeader, BatchError> {
    let mut header = validate_produced_within(records, &limits(config, version), budget)?;
    if BatchHeader::parse(records)?.max_timestamp != header.max_timestamp {
        let mut patched = BytesMut::from(std::mem::take(records));
        patch_max_timestamp(&mut patched, header.max_timestamp);
        *records = patched.freeze();
        header = BatchHeader::parse(records)?;
    }
    match codec(config) {
        Some((codec, level)) if header.compression() != Some(codec) => {
            *records = recompress(records, codec, level, config.max_message_bytes as usize)?.freeze();
            BatchHeader::parse(records)
        }
        _ => Ok(header),
    }
}

/// Returns the topic's codec and its level, if it has levels, or `None` if the topic keeps the producer's codec.
pub fn codec(config: &TopicConfig) -> Option<(Compression, Option<i32>)> {
    match config.compression_type {
        CompressionType::Producer => None,
        CompressionType::Uncompressed => Some((Compression::None, None)),
        CompressionType::Gzip => Some((Compression::Gzip, Some(config.compression_gzip_level))),
        CompressionType::Snappy => Some((Compression::Snappy, None)),
        CompressionType::Lz4 => Some((Compression::Lz4, None)),
        CompressionType::Zstd => Some((Compression::Zstd, Some(config.compression_zstd_level))),
    }
}

fn limits(config: &TopicConfig, version: i16) -> ProduceLimits {
    let bounded = |millis: u64| i64::try_from(millis).unwrap_or(i64::MAX);
    ProduceLimits {
        max_message_bytes: config.max_message_bytes as usize,
        max_record_bytes: config.max_decompressed_message_bytes as usize,
        produce_version: version,
        keys_required: config.cleanup_policy.compact,
        timestamps: match config.message_timestamp_type {
            TimestampType::LogAppendTime => TimestampRule::LogAppendTime,
            TimestampType::CreateTime => TimestampRule::CreateTime {
                now: WallMillis(time::wall_now()),
                before_ms_max: bounded(config.message_timestamp_before_max_ms),
                after_ms_max: bounded(config.message_timestamp_after_max_ms),
            },
        },
    }
}

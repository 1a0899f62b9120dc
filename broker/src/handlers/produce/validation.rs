//! Validates and recompresses produced batches: on the connection's task while that is cheap, otherwise on a blocking
//! thread. Validation parses every record.
//!
//! A batch of a few KiB can decompress to 64 MiB. Inline work is bounded by the bytes that the client sent, so that
//! such a batch delays only its own connection. A request may decompress 128 MiB more than that; its further batches of
//! this kind get `MESSAGE_TOO_LARGE`. [`ValidationSlots`] bounds the memory of all requests.
//!
//! Bytes do not bound the time of gzip and zstd compression: the client chooses the records, and perhaps the level, so
//! that a batch of 100 KiB takes half a minute. Such a batch is never recompressed inline. At a level above the default
//! it has threads of its own, and delays only other batches of that kind.
//!
//! A batch waits only behind batches of its own size class, so a small one never waits for a large one. It gets
//! `REQUEST_TIMED_OUT` if it has no thread by the request's timeout.

use super::failure::BatchFailure;
use crate::batch_validation::{codec, validate};
use bytes::Bytes;
use metadata::config::TopicConfig;
use protocol::{
    compression::Compression,
    record_batch::{BatchError, BatchHeader},
};
use runtime::{
    sync::Semaphore,
    task,
    time::{self, Instant},
};
use socket_server::context::RequestContext;
use std::sync::Arc;

/// The maximum number of small batches, and of ordinary ones, that a broker validates on blocking threads at once.
const VALIDATION_THREADS: usize = 4;
/// The same for batches that are recompressed at a high level.
const HIGH_LEVEL_THREADS: usize = 2;
/// The decompressed size up to which a batch is small, in bytes: twice the default `batch.size`.
const SMALL_BYTES_MAX: usize = 32 << 10;
/// The shortest timeout for the wait for threads, in milliseconds. Some clients send a timeout of zero.
const TIMEOUT_MS_MIN: i32 = 2_000;
/// The decompressed size above which a [`SlotPool`] admits only one batch at a time, in bytes.
const ORDINARY_BYTES_MAX: usize = 8 << 20;
/// The bytes that a request of any size may decompress on blocking threads: enough for the largest valid batch.
const REQUEST_ALLOWANCE_BYTES: usize = 128 << 20;
/// The bytes that a task may compress or decompress on an async thread before it yields.
const INLINE_BYTES_MAX: usize = 128 << 10;
/// The highest compression ratio of a batch that is validated inline.
const INLINE_RATIO_MAX: usize = 32;

/// The permits for validating a batch on a blocking thread. They bound the threads, and the memory for decompression.
pub(crate) struct ValidationSlots {
    common: SlotPool,
    high_level: SlotPool,
}

impl Default for ValidationSlots {
    fn default() -> Self {
        Self { common: SlotPool::new(VALIDATION_THREADS), high_level: SlotPool::new(HIGH_LEVEL_THREADS) }
    }
}

impl ValidationSlots {
    /// Returns the permits for work of any size and duration, which must not delay ordinary batches.
    pub(super) fn of_slowest_batches(&self) -> Arc<Semaphore> {
        let [.., (_, largest)] = &self.high_level.0;
        largest.clone()
    }
}

/// The permits for one kind of batch, for each size class with its largest decompressed size in bytes.
struct SlotPool([(usize, Arc<Semaphore>); 3]);

impl SlotPool {
    fn new(threads: usize) -> Self {
        let classes = [(SMALL_BYTES_MAX, threads), (ORDINARY_BYTES_MAX, threads), (usize::MAX, 1)];
        Self(classes.map(|(bytes_max, permits)| (bytes_max, Arc::new(Semaphore::new(permits)))))
    }
}

/// Validates the batches of one request.
pub(super) struct BatchValidator<'a> {
    slots: &'a ValidationSlots,
    /// The bytes that the request may still decompress on blocking threads.
    allowance_bytes: usize,
    api_version: i16,
    /// The end of the wait for threads.
    deadline: Instant,
    /// The bytes processed inline since the task last yielded.
    inline_bytes: usize,
}

impl<'a> BatchValidator<'a> {
    pub fn new(slots: &'a ValidationSlots, context: &RequestContext, timeout_ms: i32) -> Self {
        let allowance_bytes = REQUEST_ALLOWANCE_BYTES + context.request_bytes * INLINE_RATIO_MAX;
        let deadline = context.deadline_within(timeout_ms.max(TIMEOUT_MS_MIN));
        Self { slots, allowance_bytes, api_version: context.api_version, deadline, inline_bytes: 0 }
    }

    /// Validates a batch, and returns it in the topic's codec with its header.
    pub async fn validate(
        &mut self,
        mut records: Bytes,
        config: Arc<TopicConfig>,
    ) -> Result<(Bytes, BatchHeader), BatchFailure> {
        let version = self.api_version;
        let compression = BatchHeader::parse(&records).ok().and_then(|header| header.compression());
        let recompression = codec(&config).filter(|(codec, _)| compression != Some(*codec));
        let codecs = [compression, recompression.map(|(codec, _)| codec)];
        let uses_codec = codecs.into_iter().flatten().any(|codec| codec != Compression::None);
        let cost = if uses_codec { records.len() } else { 0 };
        let leveled = recompression.and_then(|(codec, level)| Some((codec, level?)));
        if cost <= INLINE_BYTES_MAX && leveled.is_none() {
            self.inline_bytes += cost;
            if self.inline_bytes > INLINE_BYTES_MAX {
                self.inline_bytes = cost;
                task::yield_now().await;
            }
            match validate(&mut records, &config, version, &mut (cost * INLINE_RATIO_MAX)) {
                Err(BatchError::OverBudget { .. }) => {}
                result => return result.map(|header| (records, header)).map_err(BatchFailure::Invalid),
            }
        }
        let is_high_level = leveled.is_some_and(|(codec, level)| codec.is_high_level(level));
        let pool = if is_high_level { &self.slots.high_level } else { &self.slots.common };
        // Only decompression tells the size, so a batch moves up from the class of the bytes that were sent.
        let mut class = pool.0.partition_point(|(bytes_max, _)| *bytes_max < records.len());
        loop {
            let (bytes_max, slots) = pool.0[class].clone();
            let slot = time::timeout_at(self.deadline, slots.acquire_owned()).await;
            let slot = slot.map_err(|_| BatchFailure::ValidationTimedOut)?;
            let slot = slot.expect("the semaphore is never closed");
            let config = config.clone();
            let budget = bytes_max.min(self.allowance_bytes);
            let validation = task::blocking(move || {
                let _slot = slot;
                let mut unused = budget;
                let result = validate(&mut records, &config, version, &mut unused);
                (records, result, budget - unused)
            });
            let (result, used);
            (records, result, used) = validation.await.map_err(|_| BatchFailure::ValidationAborted)?;
            self.allowance_bytes -= used;
            if result != Err(BatchError::OverBudget { budget: bytes_max }) {
                return result.map(|header| (records, header)).map_err(BatchFailure::Invalid);
            }
            class += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{handlers::fixture::context, partition::tests::run};
    use futures_util::FutureExt;
    use metadata::config::CompressionType;
    use metadata::{config::Properties, image::Image};
    use protocol::ids::WallMillis;
    use protocol::{
        api::PRODUCE,
        ids::{ProducerEpoch, ProducerId, Sequence},
        record_batch::BatchBuilder,
    };

    /// Validates a small batch in the codec `sent`, for a topic whose codec is `stored`. Returns its new codec.
    async fn validate_small(
        slots: &ValidationSlots,
        sent: Compression,
        stored: CompressionType,
        level: i32,
    ) -> Option<Compression> {
        validate_value(slots, sent, stored, level, b"value").await.ok()?.compression()
    }

    async fn validate_value(
        slots: &ValidationSlots,
        sent: Compression,
        stored: CompressionType,
        level: i32,
        value: &[u8],
    ) -> Result<BatchHeader, BatchFailure> {
        let config = TopicConfig {
            compression_type: stored,
            compression_gzip_level: level,
            compression_zstd_level: level,
            ..TopicConfig::resolve(&Image::default(), &Properties::new(), "orders")
        };
        let mut batch = BatchBuilder::new(sent);
        batch.push(WallMillis(time::wall_now()), None, Some(value), &[]);
        let batch = batch.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
        let deadline = time::now() + std::time::Duration::from_secs(60);
        let mut validator = BatchValidator::new(slots, &RequestContext { deadline, ..context(PRODUCE, 9) }, 0);
        Ok(validator.validate(batch, Arc::new(config)).await?.1)
    }

    #[test]
    fn only_batches_of_the_same_size_class_wait_for_busy_threads_and_they_time_out() {
        run(|| async {
            for (level, sent) in [(6, Compression::None), (7, Compression::None), (7, Compression::Zstd)] {
                let slots = ValidationSlots::default();
                let larger = vec![0; SMALL_BYTES_MAX];
                let validate = |value| validate_value(&slots, sent, CompressionType::Gzip, level, value);
                assert!(validate(&larger).await.is_ok());
                for (_, busy) in slots.common.0[1..].iter().chain(&slots.high_level.0[1..]) {
                    busy.forget_permits(usize::MAX);
                }
                assert!(validate(b"value").await.is_ok());
                assert!(matches!(validate(&larger).await, Err(BatchFailure::ValidationTimedOut)));
            }
        });
    }

    #[test]
    fn small_batch_needs_blocking_thread_only_when_recompressed_with_gzip_or_zstd() {
        run(|| async {
            let slots = ValidationSlots { common: SlotPool::new(0), high_level: SlotPool::new(0) };
            for (sent, stored, level, inline) in [
                (Compression::None, CompressionType::Producer, 9, Some(Compression::None)),
                (Compression::Zstd, CompressionType::Zstd, 22, Some(Compression::Zstd)),
                (Compression::Gzip, CompressionType::Lz4, 9, Some(Compression::Lz4)),
                (Compression::Gzip, CompressionType::Zstd, 22, None),
                (Compression::None, CompressionType::Zstd, 3, None),
                (Compression::None, CompressionType::Gzip, -1, None),
            ] {
                let validated = validate_small(&slots, sent, stored, level).now_or_never();
                assert_eq!(validated, inline.map(Some), "{sent:?} to {stored:?}");
            }
        });
    }

    #[test]
    fn recompression_at_high_level_shares_no_thread_with_other_batches() {
        run(|| async {
            for (stored, codec, default) in
                [(CompressionType::Gzip, Compression::Gzip, 6), (CompressionType::Zstd, Compression::Zstd, 3)]
            {
                for (common, high_level, level) in [(1, 0, default), (0, 1, default + 1)] {
                    let slots =
                        ValidationSlots { common: SlotPool::new(common), high_level: SlotPool::new(high_level) };
                    let validation = validate_small(&slots, Compression::None, stored, level);
                    let validated = time::timeout(std::time::Duration::from_secs(1), validation).await;
                    assert_eq!(validated.ok(), Some(Some(codec)), "level {level}");
                }
            }
        });
    }
}

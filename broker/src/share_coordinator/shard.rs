//! The share partitions of one `__share_group_state` partition as a shard of the coordinator runtime, with the timers
//! for cold snapshots and for pruning.

use crate::coordinator::{CoordinatorShard, ShardContext, ShardEffects};
use crate::{event::ShareEvent, metrics::Counter};
use bytes::Bytes;
use protocol::{
    coordinator::{CoordinatorTime, Effects, wire::RecordError},
    ids::{MonotonicMillis, Offset},
    record_batch::BatchHeader,
    topic_name::SHARE_STATE_TOPIC,
};
use runtime::{mutant, observe};
use shares::{record::ShareStateRecord, shard::ShareShard};
use std::{convert::Infallible, ops::Range};

/// What all shards of one broker share.
pub(super) struct ShareShardConfig {
    pub updates_per_snapshot: u64,
    pub cold_interval_ms: u64,
    pub prune_interval_ms: u64,
    /// Counts the appended records.
    pub written: Counter,
}

/// The state machine of one partition.
pub(super) struct HostedShares {
    pub shares: ShareShard,
    snapshot_at: MonotonicMillis,
    prune_at: MonotonicMillis,
}

impl CoordinatorShard for HostedShares {
    const NAME: &'static str = "share coordinator";
    const TOPIC: &'static str = SHARE_STATE_TOPIC;

    type Config = ShareShardConfig;
    type Loader = ShareShard;
    type Record = ShareStateRecord;
    type Prepared = Infallible;
    type Response = Infallible;

    fn loader(context: &ShardContext<Self>) -> ShareShard {
        ShareShard::new(context.config.updates_per_snapshot)
    }

    fn load(shares: &mut ShareShard, batch: &BatchHeader, key: &[u8], value: Option<&[u8]>) -> Result<(), RecordError> {
        ShareStateRecord::decode(key, value).map(|record| shares.apply(batch.base_offset, &record))
    }

    fn on_loaded(
        mut shares: ShareShard,
        context: &ShardContext<Self>,
        end: Offset,
        clock: CoordinatorTime,
    ) -> (Self, Vec<ShareStateRecord>) {
        let ShardContext { tp, leader_epoch, config, partitions } = context;
        tracing::debug!(partition = %tp, %leader_epoch, %end, "share coordinator finished loading");
        observe::emit(|| ShareEvent::Loaded {
            partition: *tp,
            leader_epoch: *leader_epoch,
            end,
            stored: shares.stored().into(),
        });
        runtime::mark!(end > Offset::ZERO, "share coordinator loads records");
        let image = partitions.context().image.get();
        let tombstones = shares.remove_topics(&|id| image.topic(id).is_none());
        let snapshot_at = clock.now.plus(config.cold_interval_ms);
        let prune_at = clock.now.plus(config.prune_interval_ms);
        (Self { shares, snapshot_at, prune_at }, tombstones)
    }

    fn encode(record: &ShareStateRecord) -> (Bytes, Option<Bytes>) {
        record.encode()
    }

    fn on_batch_appended(context: &ShardContext<Self>, offsets: Range<Offset>, records: &[ShareStateRecord]) {
        let partition = context.tp;
        let leader_epoch = context.leader_epoch;
        let base_offset = offsets.start;
        observe::emit(|| ShareEvent::Written { partition, leader_epoch, base_offset, records: records.into() });
        context.config.written.add(records.len() as u64);
    }

    fn apply(&mut self, start: Offset, record: &ShareStateRecord, _prepared: &mut Vec<Infallible>) {
        self.shares.apply(start, record);
    }

    fn next_deadline(&self) -> Option<MonotonicMillis> {
        Some(self.snapshot_at.min(self.prune_at))
    }

    #[mutant("cold-share-state-blocks-pruning", self.shares.snapshot_cold(clock.wall) => Vec::new())]
    fn expire(&mut self, context: &ShardContext<Self>, clock: CoordinatorTime) -> ShardEffects<Self> {
        if clock.now < self.snapshot_at {
            return Effects::default();
        }
        self.snapshot_at = clock.now.plus(context.config.cold_interval_ms);
        Effects { records: self.shares.snapshot_cold(clock.wall), ..Effects::default() }
    }

    fn prune(&mut self, context: &ShardContext<Self>, clock: CoordinatorTime) -> Option<Offset> {
        (clock.now >= self.prune_at).then(|| {
            self.prune_at = clock.now.plus(context.config.prune_interval_ms);
            self.shares.first_needed_offset()
        })
    }
}

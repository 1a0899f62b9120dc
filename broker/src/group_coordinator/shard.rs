//! The groups of one `__consumer_offsets` partition as a shard of the coordinator runtime: how they are loaded, which
//! records are atomic, and how metadata changes reach them.

use super::{CoordinatorConfig, OFFSETS_TOPIC, decisions, partition_for, share_state, topics::ClusterTopics};
use crate::clock::{monotonic_now, wall_now};
use crate::coordinator::{CoordinatorShard, OperationOutcome, Shard, ShardContext, ShardEffects};
use crate::event::{GroupOperationEvent, ReplicaEvent};
use crate::partition::purgatory::CommitAction;
use bytes::Bytes;
use groups::{
    record::{Record, ShareRecord},
    shard::{DelayedResponse, GroupShard, GroupType, PreparedChange},
};
use metadata::{config::group::default_assignment_interval, image::Image, record::ConfigResource};
use protocol::{
    coordinator::{CoordinatorTime, wire::RecordError},
    error_code::ErrorCode,
    ids::{MonotonicMillis, Offset},
    record_batch::{BatchHeader, EndTransactionMarker},
};
use runtime::{mutant, observe, sometimes};
use std::{ops::Range, sync::Arc};

/// The most memory for the history of rebalances on one broker, in bytes. Each partition of `__consumer_offsets` has an
/// equal share, so the limit holds even if the broker leads them all.
const HISTORY_BYTES_MAX: usize = 64 << 20;

/// The groups and the counters of one replay.
pub struct GroupLoader {
    groups: GroupShard,
    records: u64,
    /// Tombstones for groups that have no earlier record left after compaction.
    orphan_tombstones: u64,
}

impl CoordinatorShard for GroupShard {
    const NAME: &'static str = "group coordinator";
    const TOPIC: &'static str = OFFSETS_TOPIC;

    type Config = CoordinatorConfig;
    type Loader = GroupLoader;
    type Record = Record;
    type Prepared = PreparedChange;
    type Response = DelayedResponse;

    fn loader(context: &ShardContext<Self>) -> GroupLoader {
        let groups = GroupShard::new(context.config.groups.clone());
        GroupLoader { groups, records: 0, orphan_tombstones: 0 }
    }

    fn load(
        loader: &mut GroupLoader,
        batch: &BatchHeader,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), RecordError> {
        // Compaction empties or removes a marker only after the records of its transaction.
        if batch.is_control() {
            if let Some(marker) = EndTransactionMarker::from_record(Some(key), value) {
                loader.groups.end_transaction(batch.producer_id, marker.result);
            }
            return Ok(());
        }
        let record = Record::decode(key, value)?;
        loader.records += 1;
        if batch.is_transactional() {
            loader.groups.load_transactional(batch.producer_id, record);
        } else if !record.is_no_op() {
            loader.orphan_tombstones += u64::from(value.is_none() && !loader.groups.has_loaded(record.group()));
            loader.groups.load(record);
        }
        Ok(())
    }

    #[mutant("share-initialization-not-resumed", pending => collections::SortedSet::new())]
    fn on_loaded(
        loader: GroupLoader,
        context: &ShardContext<Self>,
        end: Offset,
        clock: CoordinatorTime,
    ) -> (Self, Vec<Record>) {
        let GroupLoader { mut groups, records, orphan_tombstones } = loader;
        let ShardContext { tp, leader_epoch, .. } = *context;
        sometimes!(records > 0, "group coordinator loads records");
        sometimes!(!groups.pending_offsets().is_empty(), "group coordinator loads pending offsets");
        sometimes!(orphan_tombstones > 0, "group coordinator loads a tombstone whose record was compacted away");
        tracing::debug!(partition = %tp, %leader_epoch, records, "group coordinator finished loading");
        observe::emit(|| ReplicaEvent::CoordinatorLoaded {
            partition: tp,
            leader_epoch,
            end,
            recorded: Arc::new(groups.replayed_state()),
        });
        configure_groups(&mut groups, context);
        groups.loaded(clock);
        let image = context.partitions.context().image.get();
        let shards = image.topic(tp.topic_id).map_or(1, |topic| topic.partition_count().max(1));
        groups.start_history(HISTORY_BYTES_MAX / shards, &topics(context), clock.wall);
        let tombstones = groups.remove_stale_topics(&topics(context));
        if !tombstones.is_empty() {
            tracing::warn!(partition = %tp, records = tombstones.len(), "group coordinator deletes offsets of deleted topics");
        }
        for group in groups.share_group_ids() {
            let pending = groups.pending_state_epochs(group);
            sometimes!(!pending.is_empty(), "group coordinator loads an unconfirmed change of share state");
            for epoch in pending {
                share_state::start(context, group, epoch);
            }
        }
        (groups, tombstones)
    }

    fn encode(record: &Record) -> (Bytes, Option<Bytes>) {
        record.encode()
    }

    fn key_bytes(record: &Record) -> usize {
        record.key_name_bytes()
    }

    fn too_large_error(first: &Record) -> ErrorCode {
        match first {
            Record::Offset { value: Some(_), .. } => ErrorCode::InvalidCommitOffsetSize,
            _ => ErrorCode::UnknownServerError,
        }
    }

    /// The changes of one group's members, as in a migration, stay together if they fit.
    fn shares_batch(config: &CoordinatorConfig, previous: &Record, next: &Record, batch_bytes: usize) -> bool {
        !matches!(next, Record::Offset { .. })
            && previous.group() == next.group()
            && batch_bytes <= config.groups.consumer.record_bytes_max
    }

    fn on_batch_appended(context: &ShardContext<Self>, offsets: Range<Offset>, records: &[Record]) {
        observe::emit(|| ReplicaEvent::GroupsWritten {
            partition: context.tp,
            leader_epoch: context.leader_epoch,
            base_offset: offsets.start,
            end: offsets.end,
            records: records.into(),
        });
        for record in records {
            if let Record::Share { group, record: ShareRecord::LastStateEpoch(epoch) } = record {
                share_state::start(context, group, *epoch);
            }
        }
    }

    fn apply(&mut self, _start: Offset, record: &Record, prepared: &mut Vec<PreparedChange>) {
        GroupShard::apply(self, record, prepared);
    }

    fn on_applied(&mut self, prepared: Vec<PreparedChange>, clock: CoordinatorTime) {
        GroupShard::on_applied(self, prepared, clock);
    }

    fn on_append_failed(&mut self, records: &[Record]) {
        GroupShard::on_append_failed(self, records);
    }

    fn take_report(&mut self, context: &ShardContext<Self>, outcome: OperationOutcome) -> Option<CommitAction> {
        self.forget_deleted_groups();
        let decided = self.take_decisions();
        runtime::observe::show(|| GroupOperationEvent::Ended {
            partition: context.tp,
            clock: outcome.clock,
            is_appended: outcome.is_appended,
            responses: outcome.responses,
            decisions: decided.clone(),
        });
        if decided.is_empty() {
            return None;
        }
        // A description waits for the same commit as the report, so it shows no decision that a failover can undo.
        self.add_to_history(&decided, &topics(context), monotonic_now(), wall_now());

        let partition = context.tp;
        let rebalances = context.config.rebalances.clone();
        let decided_at = runtime::time::now();
        Some(Box::new(move || {
            for decision in decided {
                decisions::report(partition, decision, decided_at.elapsed(), &rebalances);
            }
        }))
    }

    fn requires_records(response: &DelayedResponse) -> bool {
        response.requires_records()
    }

    fn next_deadline(&self) -> Option<MonotonicMillis> {
        GroupShard::next_deadline(self)
    }

    fn expire(&mut self, context: &ShardContext<Self>, clock: CoordinatorTime) -> ShardEffects<Self> {
        runtime::observe::show(|| GroupOperationEvent::TimersRun(context.tp));
        GroupShard::expire(self, clock, &topics(context))
    }

    /// The heartbeats of all groups but classic ones are rejected meanwhile, so the sessions must not expire.
    fn on_timers_postponed(&mut self, context: &ShardContext<Self>, clock: CoordinatorTime) {
        runtime::observe::show(|| GroupOperationEvent::TimersPostponed(context.tp));
        self.restart_consumer_sessions(clock.now);
    }
}

impl Shard<GroupShard> {
    /// Returns a view of the cluster's topics that is pinned when an operation first reads it.
    pub fn topics(&self) -> ClusterTopics<'_> {
        topics(self.context())
    }
}

fn topics(context: &ShardContext<GroupShard>) -> ClusterTopics<'_> {
    ClusterTopics::new(&context.partitions.context().image)
}

/// Applies the per-group timeout overrides to this partition's groups. The runtime holds the shard's lock, so a later
/// image reaches them through [`super::GroupCoordinator::apply`].
fn configure_groups(groups: &mut GroupShard, context: &ShardContext<GroupShard>) {
    let image = context.partitions.context().image.get();
    groups.configure_sessions(&|group, group_type| match group_type {
        GroupType::Streams => context.config.streams_membership(&image, group).session_timeout,
        _ => context.config.share_membership(&image, group).session_timeout,
    });
    configure_consumer_groups(groups, context, &image);
}

/// Applies the broker's dynamic default, and then the overrides, to this partition's consumer groups.
pub(super) fn configure_consumer_groups(groups: &mut GroupShard, context: &ShardContext<GroupShard>, image: &Image) {
    groups.configure_assignment_interval(default_assignment_interval(image, &context.config.properties));
    let partitions = image.topic(context.tp.topic_id).map_or(0, |topic| topic.partition_count());
    for (resource, _) in image.configs.iter() {
        if let ConfigResource::Group(group) = resource
            && partition_for(group, partitions) == context.tp.partition
        {
            groups.configure_group(group.as_str().into(), context.config.timeout_limits.timeouts(image, group));
        }
    }
}

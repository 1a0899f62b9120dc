//! The coordinator runtime: hosts one replicated state machine, a *shard*, for each partition of an internal topic that
//! this broker leads (Kafka's `CoordinatorRuntime`).
//!
//! It loads a shard when this broker becomes the partition's leader (`loading`), runs the shard's operations and timers
//! (`shard`), and closes it when the leader epoch ends. What a shard stores is up to its [`CoordinatorShard`]; the
//! group, transaction and share coordinators each have one.

mod loading;
mod shard;
#[cfg(test)]
mod tests;

pub use shard::{Shard, TransactionalShard, UncommittedResult};

use crate::partition::purgatory::CommitAction;
use crate::replica_manager::ReplicaManager;
use bytes::Bytes;
use collections::SortedMap;
use metadata::{
    delta::MetadataChanges,
    image::{Image, TopicImage},
};
use protocol::{
    coordinator::{CoordinatorTime, Effects, wire::RecordError},
    error_code::ErrorCode,
    ids::{BrokerId, LeaderEpoch, MonotonicMillis, Offset, PartitionIndex, TopicPartition},
    record_batch::BatchHeader,
};
use runtime::{
    sync::{Lock, LockRank},
    task,
};
use std::{ops::Range, sync::Arc};

/// A state machine whose durable state is one partition of an internal topic (Kafka's `CoordinatorShard`).
///
/// An operation reads the state and returns records. It may change only what a failover would lose anyway, such as
/// sessions and pending requests; everything else changes in [`Self::apply`]. A failed append therefore needs no undo.
/// A change that no record holds, and that must not outlast a failed append, is returned as a [`Self::Prepared`].
pub trait CoordinatorShard: Send + Sized + 'static {
    /// The coordinator's name in log messages, such as `group coordinator`.
    const NAME: &'static str;
    /// The internal topic that stores the records.
    const TOPIC: &'static str;

    /// The configuration that all shards share.
    type Config: Send + Sync;
    /// The state while the log is replayed.
    type Loader: Send;
    /// One change of the durable state.
    type Record: Send;
    /// A change that the log does not store, and that takes effect only with the records of its operation.
    type Prepared: Send;
    /// The response to a request that waits for a later operation or a timeout.
    type Response: Send;

    /// Returns the state before the first batch of the log.
    fn loader(context: &ShardContext<Self>) -> Self::Loader;

    /// Replays the next record of the log. The log is compacted or pruned, and may hold batches that no coordinator wrote.
    ///
    /// # Errors
    /// If the record cannot be decoded. The runtime then skips it.
    fn load(
        loader: &mut Self::Loader,
        batch: &BatchHeader,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), RecordError>;

    /// Completes loading at the offset `end`. Also returns records that are applied already and have yet to be
    /// appended, as [`Shard::update`] does.
    fn on_loaded(
        loader: Self::Loader,
        context: &ShardContext<Self>,
        end: Offset,
        clock: CoordinatorTime,
    ) -> (Self, Vec<Self::Record>);

    /// Returns the key and the value of a record. A tombstone has no value.
    fn encode(record: &Self::Record) -> (Bytes, Option<Bytes>);

    /// Returns the approximate size of a record's key, in bytes.
    fn key_bytes(record: &Self::Record) -> usize {
        Self::encode(record).0.len()
    }

    /// Returns the error of a request whose records, which start with `_first`, are too large to append. Kafka has no
    /// better one for most APIs (`CoordinatorOperationExceptionHelper`).
    fn too_large_error(_first: &Self::Record) -> ErrorCode {
        ErrorCode::UnknownServerError
    }

    /// Returns whether `next` must stay in the batch of `previous`, although that batch then has `batch_bytes` and is
    /// larger than usual. Only the records of one batch are atomic.
    fn shares_batch(
        _config: &Self::Config,
        _previous: &Self::Record,
        _next: &Self::Record,
        _batch_bytes: usize,
    ) -> bool {
        false
    }

    /// Observes a batch that is now in the log at these offsets, before its records are applied.
    fn on_batch_appended(_context: &ShardContext<Self>, _offsets: Range<Offset>, _records: &[Self::Record]) {}

    /// Returns a record that would restore the present state after `record` is applied, if readers of
    /// [`Shard::read_without_waiting`] need one.
    fn undo(&self, _record: &Self::Record) -> Option<Self::Record> {
        None
    }

    /// Applies a record that an operation returned and that is now in the log. `start` is the offset of the
    /// operation's first record. Takes the changes that belong to this record out of the operation's `prepared`.
    fn apply(&mut self, start: Offset, record: &Self::Record, prepared: &mut Vec<Self::Prepared>);

    /// Ends an operation whose records, if it has any, are all applied. Makes the rest of its prepared changes.
    fn on_applied(&mut self, _prepared: Vec<Self::Prepared>, _clock: CoordinatorTime) {}

    /// Ends an operation none of whose records were appended. The request that ran it gets an error.
    fn on_append_failed(&mut self, _records: &[Self::Record]) {}

    /// Returns the report of the decisions that have taken effect since the last call, if there are any. Like a
    /// response, it waits until all records that the operation could observe are committed.
    fn take_report(&mut self, _context: &ShardContext<Self>, _outcome: OperationOutcome) -> Option<CommitAction> {
        None
    }

    /// Returns whether a response to another request is true only if the operation's records are appended. If so, that
    /// request gets the error of a failed append instead.
    fn requires_records(_response: &Self::Response) -> bool {
        true
    }

    /// Returns the next time at which [`Self::expire`] must run.
    fn next_deadline(&self) -> Option<MonotonicMillis>;

    /// Handles the timeouts that have expired.
    fn expire(&mut self, context: &ShardContext<Self>, clock: CoordinatorTime) -> ShardEffects<Self>;

    /// Runs before [`Self::expire`]. If the log is due to be pruned, returns the offset from which a replay gives the
    /// present state. The records below it are deleted once that state is committed.
    fn prune(&mut self, _context: &ShardContext<Self>, _clock: CoordinatorTime) -> Option<Offset> {
        None
    }

    /// Notes that the timeouts are postponed, because the partition accepts no appends.
    fn on_timers_postponed(&mut self, _context: &ShardContext<Self>, _clock: CoordinatorTime) {}
}

/// How an operation on a shard has ended.
#[derive(Clone, Copy, Debug)]
pub struct OperationOutcome {
    /// The time of its end.
    pub clock: CoordinatorTime,
    /// Whether its records, if it has any, are in the log.
    pub is_appended: bool,
    /// The number of waiting requests that it answers.
    pub responses: usize,
}

/// The records, prepared changes and responses of one operation on a shard.
pub type ShardEffects<S> =
    Effects<<S as CoordinatorShard>::Record, <S as CoordinatorShard>::Response, <S as CoordinatorShard>::Prepared>;

/// The partition and the leader epoch that a shard belongs to, and what it may read of the broker.
pub struct ShardContext<S: CoordinatorShard> {
    /// The partition that stores the shard's records.
    pub tp: TopicPartition,
    /// The epoch in which this broker leads that partition.
    pub leader_epoch: LeaderEpoch,
    /// The coordinator's configuration.
    pub config: Arc<S::Config>,
    /// The replicas of this broker, and through them the current metadata image.
    pub partitions: Arc<ReplicaManager>,
}

/// The shards of one coordinator: one for each partition of its topic that this broker leads.
pub struct CoordinatorRuntime<S: CoordinatorShard> {
    node_id: BrokerId,
    config: Arc<S::Config>,
    load_bytes: usize,
    partitions: Arc<ReplicaManager>,
    shards: Lock<SortedMap<PartitionIndex, Arc<Shard<S>>>>,
}

impl<S: CoordinatorShard> CoordinatorRuntime<S> {
    /// Creates a runtime without shards. `load_bytes` is the size of each read while a shard loads.
    pub fn new(node_id: BrokerId, config: S::Config, load_bytes: usize, partitions: Arc<ReplicaManager>) -> Self {
        Self {
            node_id,
            config: Arc::new(config),
            load_bytes,
            partitions,
            shards: Lock::new(LockRank::ShardMap, SortedMap::new()),
        }
    }

    /// Returns the configuration that the coordinator was started with.
    pub fn config(&self) -> &S::Config {
        &self.config
    }

    /// Applies a metadata update: starts and closes shards after leader changes of the coordinator's topic.
    pub fn apply(&self, image: &Image, changes: &MetadataChanges) {
        let topic = image.topic_by_name(S::TOPIC);
        let is_own_partition = |tp: &TopicPartition| topic.is_some_and(|topic| topic.id == tp.topic_id);
        let is_own_topic = |topic: &TopicImage| &*topic.name == S::TOPIC;
        if changes.partitions.iter().any(is_own_partition) || changes.topics_removed.values().any(is_own_topic) {
            self.reconcile_shards(topic);
        }
    }

    /// Starts and closes shards so that each partition that this broker leads has one, for its current leader epoch.
    fn reconcile_shards(&self, topic: Option<&TopicImage>) {
        let mut closed = Vec::new();
        {
            let mut shards = self.shards.lock();
            let led: SortedMap<PartitionIndex, _> = topic
                .into_iter()
                .flat_map(|topic| topic.partitions().map(move |(partition, state)| (topic.id, partition, state)))
                .filter(|(_, _, state)| state.leader == Some(self.node_id))
                .map(|(topic_id, partition, state)| {
                    (partition, (TopicPartition { topic_id, partition }, state.leader_epoch))
                })
                .collect();
            shards.retain(|partition, shard| {
                let is_current = led.get(partition) == Some(&(shard.context().tp, shard.context().leader_epoch));
                if !is_current {
                    closed.push(shard.clone());
                }
                is_current
            });
            for (partition, (tp, leader_epoch)) in led {
                shards.entry(partition).or_insert_with(|| {
                    let config = self.config.clone();
                    let partitions = self.partitions.clone();
                    let shard = Arc::new(Shard::new(ShardContext { tp, leader_epoch, config, partitions }));
                    task::spawn_critical("coordinator-shard", shard.clone().run(self.load_bytes));
                    shard
                });
            }
        }
        for shard in &closed {
            shard.close();
        }
    }

    /// Closes all shards during broker shutdown.
    pub fn stop(&self) {
        let all = std::mem::take(&mut *self.shards.lock());
        for shard in all.values() {
            shard.close();
        }
    }

    /// Returns all shards in partition order.
    pub fn all(&self) -> Vec<Arc<Shard<S>>> {
        self.shards.lock().values().cloned().collect()
    }

    /// Returns the shard of a partition, or `None` if this broker does not lead it.
    pub fn shard(&self, partition: PartitionIndex) -> Option<Arc<Shard<S>>> {
        self.shards.lock().get(&partition).cloned()
    }
}

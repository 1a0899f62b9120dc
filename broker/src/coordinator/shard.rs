//! The coordinator runtime for one `__consumer_offsets` partition in one leader epoch: run an operation, append and
//! apply its records, wait for the commit, respond.
//!
//! An operation runs and appends its records under one lock, so the log order matches the execution order. Every
//! response, including that of a read, waits until the high watermark in that leader epoch has passed all records that
//! the operation could observe. The next coordinator therefore never contradicts a response. After a failed append the
//! in-memory state may differ from the log, so the shard is reloaded (`CoordinatorRuntime`).
//!
//! The records of one operation are appended as one batch. A response that depends on other members, such as that of
//! JoinGroup, is held until a later operation or a timeout completes it.

use super::{
    CoordinatorConfig, WriteOperation,
    loading::{self, ShardLoadError},
    partition_for,
    topics::ClusterTopics,
};
use crate::event::ReplicaEvent;
use crate::partition::{
    Partition,
    appending::{AckError, Acks, AppendError},
    context::{monotonic_now, wall_now},
    rejection::AppendRejection,
};
use crate::partitions::ReplicaManager;
use bytes::BytesMut;
use groups::{
    effects::{Effects, Ticket},
    ids::TopicName,
    record::Record,
    shard::{CoordinatorTime, DelayedResponse, GroupShard},
};
use metadata::{image::Image, record::ConfigResource};
use protocol::{
    compression::Compression,
    error_code::ErrorCode,
    ids::{LeaderEpoch, MonotonicMillis, Offset, ProducerEpoch, ProducerId, Sequence, TopicPartition},
    record_batch::{BatchBuilder, BatchHeader},
};
use runtime::{
    observe, reachable,
    sync::{Lock, Notify, oneshot},
    time::{self, Instant},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// The rank of the shard's lock. Only its partition's lock may be taken while it is held.
const RANK: u8 = 4;
/// The backoff before loading is retried while the replica is not yet the leader.
const LOAD_BACKOFF: Duration = Duration::from_millis(20);
/// The backoff before an unreadable log is loaded again. By then another replica may be the leader, or the corrupt data
/// deleted.
const UNREADABLE_BACKOFF: Duration = Duration::from_secs(1);
/// How long timers are postponed while the partition rejects appends.
const UNWRITABLE_BACKOFF: Duration = Duration::from_millis(500);
/// The batch size in bytes at which a new batch starts: about the default `max.message.bytes`.
const BATCH_BYTES: usize = 1 << 20;

/// The groups of one `__consumer_offsets` partition in one leader epoch, with their timers and waiting requests.
pub struct Shard {
    tp: TopicPartition,
    leader_epoch: LeaderEpoch,
    config: CoordinatorConfig,
    partitions: Arc<ReplicaManager>,
    state: Lock<ShardState>,
    /// Notified when the next deadline moves earlier or the state changes.
    changed: Notify,
}

enum ShardState {
    /// The log is being replayed.
    Loading,
    /// The shard serves requests.
    Active(Box<Active>),
    /// An append failed, and the shard must be reloaded.
    Failed,
    /// The leader epoch has ended, or the broker is stopping.
    Closed,
}

struct Active {
    replica: Arc<Partition>,
    groups: GroupShard,
    /// The offset after the last record that was loaded or appended.
    written_end: Offset,
    /// Requests whose response depends on other members (JoinGroup, SyncGroup).
    waiting: BTreeMap<Ticket, oneshot::Sender<(DelayedResponse, CommitBarrier)>>,
    tickets: u64,
    /// Tombstones for offsets of deleted topics: applied already, and appended before any other record.
    tombstones: Vec<Record>,
    /// The deadline that the shard's task is sleeping until.
    wakeup_at: Option<MonotonicMillis>,
}

/// The offset that the high watermark must reach, in one leader epoch, before the result of an operation may be
/// returned.
pub struct CommitBarrier {
    replica: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    end: Offset,
}

/// The result of an operation, with the barrier to await before it is returned to the client.
pub type UncommittedResult<T> = Result<(T, CommitBarrier), ErrorCode>;

impl CommitBarrier {
    /// Waits until all records that the operation could observe are committed.
    ///
    /// # Errors
    /// `NOT_COORDINATOR` if the leader epoch ends first; `COORDINATOR_NOT_AVAILABLE` on timeout or with too few in-sync
    /// replicas. The operation may still take effect, and the client retries (`CoordinatorOperationExceptionHelper`).
    pub async fn committed(self, deadline: Instant) -> Result<(), ErrorCode> {
        if runtime::mutant!("S20") {
            runtime::mutant_diverged!("S20");
            return Ok(());
        }
        let outcome = match self.replica.wait_committed(self.leader_epoch, self.end) {
            Ok(None) => Ok(()),
            Ok(Some(ticket)) => ticket.wait_until(deadline).await,
            Err(error) => Err(error),
        };
        outcome.map_err(|error| match error {
            AckError::NotLeader | AckError::Offline => ErrorCode::NotCoordinator,
            AckError::NotEnoughReplicasAfterAppend | AckError::TimedOut => ErrorCode::CoordinatorNotAvailable,
        })
    }
}

impl Shard {
    /// Creates a shard in the loading state. [`Self::run`] loads it.
    pub fn new(
        tp: TopicPartition,
        leader_epoch: LeaderEpoch,
        config: CoordinatorConfig,
        partitions: Arc<ReplicaManager>,
    ) -> Self {
        let state = Lock::new(RANK, ShardState::Loading);
        Self { tp, leader_epoch, config, partitions, state, changed: Notify::new() }
    }

    /// Returns the `__consumer_offsets` partition that stores this shard's groups.
    pub fn partition(&self) -> TopicPartition {
        self.tp
    }

    /// Returns the leader epoch that this shard belongs to.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// Loads the shard and runs its timers, reloading after a failure, until the shard is closed.
    pub async fn run(self: Arc<Self>) {
        while !matches!(*self.state.lock(), ShardState::Closed) {
            let loaded = loading::load(&self.partitions, self.tp, self.leader_epoch, &self.config).await;
            match loaded.map(|loaded| self.activate(loaded)) {
                Ok(true) => self.run_timers().await,
                Ok(false) | Err(ShardLoadError::NotLeader) => time::sleep(LOAD_BACKOFF).await,
                Err(ShardLoadError::Unreadable) => time::sleep(UNREADABLE_BACKOFF).await,
            }
        }
    }

    fn clock(&self) -> CoordinatorTime {
        CoordinatorTime { now: monotonic_now(), wall: wall_now(), expiry: self.partitions.context().expiry.now() }
    }

    /// Starts serving the loaded groups. Returns false if the shard is closed or the first append fails.
    fn activate(&self, loaded: loading::LoadedShard) -> bool {
        let loading::LoadedShard { replica, mut groups, end } = loaded;
        let mut state = self.state.lock();
        if matches!(*state, ShardState::Closed) {
            return false;
        }
        observe::emit(|| ReplicaEvent::CoordinatorLoaded {
            partition: self.tp,
            leader_epoch: self.leader_epoch,
            end,
            recorded: Arc::new(groups.replayed_state()),
        });
        self.configure_groups(&mut groups);
        let effects = groups.loaded(self.clock());
        let tombstones = groups.remove_deleted_topics(&BTreeSet::new(), &self.topics());
        if !tombstones.is_empty() {
            tracing::warn!(partition = %self.tp, offsets = tombstones.len(), "group coordinator deletes offsets of deleted topics");
        }
        let (waiting, wakeup_at) = (BTreeMap::new(), None);
        let mut active =
            Box::new(Active { replica, groups, written_end: end, waiting, tickets: 0, tombstones, wakeup_at });
        reachable!("group coordinator finishes loading");
        if self.apply_effects(&mut active, effects).is_err() {
            *state = ShardState::Failed;
            return false;
        }
        *state = ShardState::Active(active);
        true
    }

    /// Applies the per-group timeout overrides to this partition's groups. The caller holds the state lock, so a later
    /// image reaches them through [`Self::on_group_configured`].
    fn configure_groups(&self, groups: &mut GroupShard) {
        let image = self.partitions.context().image.get();
        let partitions = image.topic(self.tp.topic_id).map_or(0, |topic| topic.partition_count());
        for (resource, _) in image.configs.iter() {
            if let ConfigResource::Group(group) = resource
                && partition_for(&image, group, partitions) == self.tp.partition
            {
                groups.configure_group(group.as_str().into(), self.config.timeout_limits.timeouts(&image, group));
            }
        }
    }

    /// Applies a configuration change of one of this shard's groups. A loading shard reads the configuration when it
    /// has loaded.
    pub fn on_group_configured(&self, image: &Image, group: &str) {
        let mut state = self.state.lock();
        if let ShardState::Active(active) = &mut *state {
            active.groups.configure_group(group.into(), self.config.timeout_limits.timeouts(image, group));
        }
    }

    /// Runs each timer at its deadline for as long as the shard is active.
    async fn run_timers(&self) {
        loop {
            let due = {
                let mut state = self.state.lock();
                let ShardState::Active(active) = &mut *state else { break };
                active.wakeup_at = active.groups.next_deadline();
                active.wakeup_at
            };
            let wait = due.map(|due| Duration::from_millis(due.0.saturating_sub(monotonic_now().0)));
            runtime::select! {
                () = self.changed.notified() => {}
                () = time::sleep(wait.unwrap_or(Duration::from_secs(3_600))) => self.expire().await,
            }
        }
        let mut state = self.state.lock();
        if matches!(*state, ShardState::Failed) {
            *state = ShardState::Loading;
        }
    }

    /// Runs the expired timers. Below `min.insync.replicas` they are postponed, because a failed append reloads every
    /// group.
    async fn expire(&self) {
        if self.execute_write(|groups, clock| ((), groups.expire(clock, &self.topics()))).is_err() {
            // Consumer group heartbeats are rejected meanwhile, so the sessions must not expire.
            let _ = self.execute(|groups, clock| (groups.restart_consumer_sessions(clock.now), Effects::default()));
            time::sleep(UNWRITABLE_BACKOFF).await;
        }
    }

    /// Closes the shard when its leader epoch ends. Waiting requests fail with `NOT_COORDINATOR`.
    pub fn close(&self) {
        // Dropping the state drops the senders, which wakes the waiting requests.
        *self.state.lock() = ShardState::Closed;
        self.changed.notify_one();
    }

    /// Returns a view of the cluster's topics that is pinned when an operation first reads it.
    pub fn topics(&self) -> ClusterTopics<'_> {
        ClusterTopics::new(&self.partitions.context().image)
    }

    /// Notifies the groups of created, changed and deleted topics, and deletes the committed offsets of the deleted
    /// ones.
    pub fn on_topics_changed(&self, changed: &BTreeSet<TopicName>, deleted: &BTreeSet<TopicName>) {
        let mut state = self.state.lock();
        // A loading shard compares topic ids when it has loaded.
        let ShardState::Active(active) = &mut *state else { return };
        active.groups.on_topics_changed(changed);
        if !deleted.is_empty() {
            active.tombstones.extend(active.groups.remove_deleted_topics(deleted, &self.topics()));
            let applied = self.apply_effects(active, Effects::default());
            let _ = self.fail_on_error(&mut state, applied);
        }
    }

    /// Runs an operation whose result is available immediately.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS`, `NOT_COORDINATOR`, or the error from appending its records.
    pub fn execute<T>(&self, operation: impl WriteOperation<T>) -> UncommittedResult<T> {
        let mut state = self.state.lock();
        let active = require_active(&mut state)?;
        let (result, effects) = operation(&mut active.groups, self.clock());
        let applied = self.apply_effects(active, effects);
        let barrier = self.barrier(active);
        self.fail_on_error(&mut state, applied)?;
        Ok((result, barrier))
    }

    /// Like [`Self::execute`], for an operation that writes records. It is rejected before it runs if the partition
    /// cannot accept an append.
    ///
    /// # Errors
    /// Those of [`Self::execute`].
    pub fn execute_write<T>(&self, operation: impl WriteOperation<T>) -> UncommittedResult<T> {
        {
            let mut state = self.state.lock();
            let active = require_active(&mut state)?;
            active.replica.check_append_in_epoch(self.leader_epoch).map_err(error_code_for)?;
        }
        self.execute(operation)
    }

    /// Runs an operation whose response may depend on other members, and waits for that response.
    ///
    /// # Errors
    /// Those of [`Self::execute`] and of `CommitBarrier::committed`.
    pub async fn execute_and_wait(
        &self,
        commit_timeout: Duration,
        operation: impl FnOnce(&mut GroupShard, Ticket, CoordinatorTime) -> Effects<DelayedResponse>,
    ) -> Result<DelayedResponse, ErrorCode> {
        let response = {
            let mut state = self.state.lock();
            let active = require_active(&mut state)?;
            active.replica.check_append_in_epoch(self.leader_epoch).map_err(error_code_for)?;
            active.tickets += 1;
            let ticket = Ticket(active.tickets);
            let (sender, response) = oneshot::channel();
            active.waiting.insert(ticket, sender);
            let effects = operation(&mut active.groups, ticket, self.clock());
            let applied = self.apply_effects(active, effects);
            self.fail_on_error(&mut state, applied)?;
            response
        };
        let (response, barrier) = response.await.map_err(|_| ErrorCode::NotCoordinator)?;
        barrier.committed(time::now() + commit_timeout).await?;
        Ok(response)
    }

    /// Appends the records, applies them, and passes the responses to the waiting requests.
    fn apply_effects(&self, active: &mut Active, effects: Effects<DelayedResponse>) -> Result<(), ErrorCode> {
        if !active.tombstones.is_empty()
            && (!effects.records.is_empty() || active.replica.check_append_in_epoch(self.leader_epoch).is_ok())
        {
            active.written_end = self.append(&active.replica, &std::mem::take(&mut active.tombstones))?;
        }
        if !effects.records.is_empty() {
            active.written_end = self.append(&active.replica, &effects.records)?;
            effects.records.iter().for_each(|record| active.groups.apply(record));
        }
        active.groups.on_applied(self.clock());
        for (ticket, response) in effects.responses {
            if let Some(waiting) = active.waiting.remove(&ticket) {
                // The send fails only if the request was cancelled.
                let _ = waiting.send((response, self.barrier(active)));
            }
        }
        if active.groups.next_deadline().is_some_and(|due| active.wakeup_at.is_none_or(|wakeup_at| due < wakeup_at)) {
            self.changed.notify_one();
        }
        Ok(())
    }

    /// Appends the records and returns the new log end offset. They form one batch, so that an operation is atomic,
    /// unless that batch would be too large, as when the offsets of many partitions expire.
    fn append(&self, replica: &Arc<Partition>, records: &[Record]) -> Result<Offset, ErrorCode> {
        let (mut batch, mut first) = (BatchBuilder::new(Compression::None), 0);
        for (index, record) in records.iter().enumerate() {
            let (key, value) = record.encode();
            // The changes of one group's members, as in a migration, stay together if they fit.
            let continues =
                index > 0 && !matches!(record, Record::Offset { .. }) && records[index - 1].group() == record.group();
            let size = batch.size_estimate() + key.len() + value.as_ref().map_or(0, |value| value.len());
            let fits = size <= self.config.groups.consumer.record_bytes_max;
            if batch.size_estimate() >= BATCH_BYTES && !(continues && fits) {
                let full = std::mem::replace(&mut batch, BatchBuilder::new(Compression::None));
                self.append_batch(replica, full, &records[first..index])?;
                first = index;
            }
            batch.push(wall_now(), Some(&key), value.as_deref(), &[]);
        }
        self.append_batch(replica, batch, &records[first..])
    }

    fn append_batch(
        &self,
        replica: &Arc<Partition>,
        batch: BatchBuilder,
        records: &[Record],
    ) -> Result<Offset, ErrorCode> {
        replica.check_append_in_epoch(self.leader_epoch).map_err(error_code_for)?;
        let batch = batch.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
        let header = BatchHeader::parse(&batch).expect("the batch was just built");
        let mut bytes = BytesMut::from(batch);
        match replica.append_as_leader(&mut bytes, &[header], Acks::All) {
            Ok(appended) if appended.leader_epoch == self.leader_epoch => {
                let end = appended.last_offset.plus(1);
                observe::emit(|| ReplicaEvent::GroupsWritten {
                    partition: self.tp,
                    leader_epoch: appended.leader_epoch,
                    base_offset: appended.base_offset,
                    end,
                    records: records.into(),
                });
                Ok(end)
            }
            Ok(_) => Err(ErrorCode::NotCoordinator),
            Err(AppendError::Rejected(rejection)) => Err(error_code_for(rejection)),
            Err(AppendError::Log(error)) => {
                tracing::error!(partition = %self.tp, %error, "group coordinator failed to append records");
                Err(ErrorCode::CoordinatorNotAvailable)
            }
        }
    }

    fn barrier(&self, active: &Active) -> CommitBarrier {
        CommitBarrier { replica: active.replica.clone(), leader_epoch: self.leader_epoch, end: active.written_end }
    }

    /// Marks the shard for reloading if an append failed: the in-memory state may no longer match the log.
    fn fail_on_error(&self, state: &mut ShardState, applied: Result<(), ErrorCode>) -> Result<(), ErrorCode> {
        if applied.is_err() {
            reachable!("group coordinator reloads after a failed append");
            *state = ShardState::Failed;
            self.changed.notify_one();
        }
        applied
    }
}

fn require_active(state: &mut ShardState) -> Result<&mut Active, ErrorCode> {
    match state {
        ShardState::Active(active) => Ok(active),
        ShardState::Loading | ShardState::Failed => Err(ErrorCode::CoordinatorLoadInProgress),
        ShardState::Closed => Err(ErrorCode::NotCoordinator),
    }
}

/// Maps a rejected append to the error code that Kafka returns to group clients
/// (`CoordinatorOperationExceptionHelper`).
fn error_code_for(rejection: AppendRejection) -> ErrorCode {
    match rejection {
        AppendRejection::NotLeader | AppendRejection::Offline => ErrorCode::NotCoordinator,
        AppendRejection::NotEnoughReplicas { .. } => ErrorCode::CoordinatorNotAvailable,
    }
}

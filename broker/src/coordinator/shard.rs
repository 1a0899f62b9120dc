//! The groups of one partition of `__consumer_offsets`, in one leader epoch: decide, append, apply, wait, answer.
//!
//! A decision is made and its records are appended under one lock, so that the log has them in the order in which they were
//! decided. Every answer, a read's too, leaves when the high watermark, in that leader epoch, has passed everything that the
//! decision had seen: whoever is told something is never told the opposite by the next coordinator. Where an append fails
//! nobody knows any more what the groups are, and they are loaded again (`CoordinatorRuntime`).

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

/// Under it the lock of its partition is taken, and no other.
const RANK: u8 = 4;
/// How long before its replica leads it looks again.
const LOAD_BACKOFF: Duration = Duration::from_millis(20);
/// How long after a log could not be read it is read again: what is broken may be led by another replica by then, or be deleted.
const UNREADABLE_BACKOFF: Duration = Duration::from_secs(1);
/// How long timers are postponed while the partition takes no appends.
const UNWRITABLE_BACKOFF: Duration = Duration::from_millis(500);
/// How large a batch of records grows before another begins, in bytes: what topics take by themselves (`max.message.bytes`).
const BATCH_BYTES: usize = 1 << 20;

/// See the module.
pub struct Shard {
    tp: TopicPartition,
    leader_epoch: LeaderEpoch,
    config: CoordinatorConfig,
    partitions: Arc<ReplicaManager>,
    state: Lock<ShardState>,
    /// A deadline is nearer than it was, or the state is another.
    changed: Notify,
}

enum ShardState {
    /// The log is being read.
    Loading,
    /// It serves.
    Active(Box<Active>),
    /// An append failed: it is to be loaded again.
    Failed,
    /// Another leader epoch has begun.
    Closed,
}

struct Active {
    replica: Arc<Partition>,
    groups: GroupShard,
    /// One past the last record that was seen.
    written_end: Offset,
    /// Requests whose answer depends on what others do.
    waiting: BTreeMap<Ticket, oneshot::Sender<(DelayedResponse, CommitBarrier)>>,
    tickets: u64,
    /// Tombstones for offsets of deleted topics: applied already, and appended before any other record.
    tombstones: Vec<Record>,
    /// For when the shard's task has set its alarm.
    wakeup_at: Option<MonotonicMillis>,
}

/// What must be committed before something that was decided may be told.
pub struct CommitBarrier {
    replica: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    end: Offset,
}

/// What was decided, and what must be committed first.
pub type UncommittedResult<T> = Result<(T, CommitBarrier), ErrorCode>;

impl CommitBarrier {
    /// Waits until everything that was seen is committed.
    ///
    /// # Errors
    /// `NOT_COORDINATOR` where the leader epoch ended first, `COORDINATOR_NOT_AVAILABLE` where it took too long: the client
    /// asks again, and finds whatever became of it (`CoordinatorOperationExceptionHelper`).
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
    /// One that is to be loaded: see [`Self::run`].
    pub fn new(
        tp: TopicPartition,
        leader_epoch: LeaderEpoch,
        config: CoordinatorConfig,
        partitions: Arc<ReplicaManager>,
    ) -> Self {
        let state = Lock::new(RANK, ShardState::Loading);
        Self { tp, leader_epoch, config, partitions, state, changed: Notify::new() }
    }

    /// Whose groups it has.
    pub fn partition(&self) -> TopicPartition {
        self.tp
    }

    /// In which leader epoch it acts.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// Loads, and then does what is due when it is due, until it is over.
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

    /// From here on it serves, unless it is over.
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
            tracing::warn!(partition = %self.tp, offsets = tombstones.len(), "coordinator deletes offsets of deleted topics");
        }
        let (waiting, wakeup_at) = (BTreeMap::new(), None);
        let mut active =
            Box::new(Active { replica, groups, written_end: end, waiting, tickets: 0, tombstones, wakeup_at });
        reachable!("a group coordinator is loaded");
        if self.apply_effects(&mut active, effects).is_err() {
            *state = ShardState::Failed;
            return false;
        }
        *state = ShardState::Active(active);
        true
    }

    /// Gives the groups of this partition their own timeouts. The caller holds the state's lock, so a later image reaches them
    /// through [`Self::on_group_configured`].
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

    /// Applies the changed settings of one of its groups. A shard that is loading reads them when it is done.
    pub fn on_group_configured(&self, image: &Image, group: &str) {
        let mut state = self.state.lock();
        if let ShardState::Active(active) = &mut *state {
            active.groups.configure_group(group.into(), self.config.timeout_limits.timeouts(image, group));
        }
    }

    /// Sleeps until something is due, and does it, as long as the shard serves.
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

    /// Runs the timers that are due. Below `min.insync.replicas` they wait, because a failed append reloads every group.
    async fn expire(&self) {
        if self.execute_write(|groups, clock| ((), groups.expire(clock, &self.topics()))).is_err() {
            // Their heartbeats are refused meanwhile.
            let _ = self.execute(|groups, clock| (groups.restart_consumer_sessions(clock.now), Effects::default()));
            time::sleep(UNWRITABLE_BACKOFF).await;
        }
    }

    /// Another leader epoch has begun: whoever waits is told to look for the coordinator again.
    pub fn close(&self) {
        // Dropping what waits tells it.
        *self.state.lock() = ShardState::Closed;
        self.changed.notify_one();
    }

    /// The cluster's topics, as they are when a decision first looks at them.
    pub fn topics(&self) -> ClusterTopics<'_> {
        ClusterTopics::new(&self.partitions.context().image)
    }

    /// Topics are new, have other partitions, or are gone; what was committed of those that are gone goes too.
    pub fn on_topics_changed(&self, changed: &BTreeSet<TopicName>, deleted: &BTreeSet<TopicName>) {
        let mut state = self.state.lock();
        // A shard that is loading compares topic ids when it is done.
        let ShardState::Active(active) = &mut *state else { return };
        active.groups.on_topics_changed(changed);
        if !deleted.is_empty() {
            active.tombstones.extend(active.groups.remove_deleted_topics(deleted, &self.topics()));
            let applied = self.apply_effects(active, Effects::default());
            let _ = self.fail_on_error(&mut state, applied);
        }
    }

    /// Decides something whose answer is known at once.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS`, `NOT_COORDINATOR`, or why its records were not appended.
    pub fn execute<T>(&self, operation: impl WriteOperation<T>) -> UncommittedResult<T> {
        let mut state = self.state.lock();
        let active = require_active(&mut state)?;
        let (result, effects) = operation(&mut active.groups, self.clock());
        let applied = self.apply_effects(active, effects);
        let barrier = self.barrier(active);
        self.fail_on_error(&mut state, applied)?;
        Ok((result, barrier))
    }

    /// As [`Self::decide`], for what would have to be appended: it is refused before it is decided where it could not be.
    ///
    /// # Errors
    /// As [`Self::decide`].
    pub fn execute_write<T>(&self, operation: impl WriteOperation<T>) -> UncommittedResult<T> {
        {
            let mut state = self.state.lock();
            let active = require_active(&mut state)?;
            active.replica.check_append_in_epoch(self.leader_epoch).map_err(error_code_for)?;
        }
        self.execute(operation)
    }

    /// Decides something whose answer may depend on what others do, and waits for it.
    ///
    /// # Errors
    /// As [`Self::decide`], and as `Seen::committed`.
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

    /// Appends the records, applies them, and hands the answers to whoever waits for them.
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
                // Whoever has gone away needs no answer.
                let _ = waiting.send((response, self.barrier(active)));
            }
        }
        if active.groups.next_deadline().is_some_and(|due| active.wakeup_at.is_none_or(|wakeup_at| due < wakeup_at)) {
            self.changed.notify_one();
        }
        Ok(())
    }

    /// One batch, so that what was decided together is there together; several only where one would be too large, as when the
    /// offsets of many partitions have grown old. Answers where the log ends then.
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
        let header = BatchHeader::parse(&batch).expect("it was just built");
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
                tracing::error!(partition = %self.tp, %error, "a group coordinator cannot append");
                Err(ErrorCode::CoordinatorNotAvailable)
            }
        }
    }

    fn barrier(&self, active: &Active) -> CommitBarrier {
        CommitBarrier { replica: active.replica.clone(), leader_epoch: self.leader_epoch, end: active.written_end }
    }

    /// Where an append failed the groups are not what they were taken for any more.
    fn fail_on_error(&self, state: &mut ShardState, applied: Result<(), ErrorCode>) -> Result<(), ErrorCode> {
        if applied.is_err() {
            reachable!("a group coordinator is loaded again after a failed append");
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

/// As Kafka tells it to the clients of groups (`CoordinatorOperationExceptionHelper`).
fn error_code_for(rejection: AppendRejection) -> ErrorCode {
    match rejection {
        AppendRejection::NotLeader | AppendRejection::Offline => ErrorCode::NotCoordinator,
        AppendRejection::NotEnoughReplicas { .. } => ErrorCode::CoordinatorNotAvailable,
    }
}

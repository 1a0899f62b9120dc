//! One shard in one leader epoch: run an operation, append and apply its records, wait for the commit, respond.
//!
//! An operation runs and appends its records under one lock, so the log order matches the execution order. Every
//! response, including that of a read, waits until this leader's high watermark has passed all records that the
//! operation could observe. The next coordinator therefore never contradicts a response. Only a request that lists all
//! shards uses [`Shard::read_without_waiting`], so that one stalled partition does not hide the others. The wait
//! outlives the shard if this broker leads the next epoch too, because the next shard loads the same records.
//!
//! An append that fails and leaves the log unchanged fails only its own operation. If the log may hold a part of the
//! operation, the shard is reloaded. A response that depends on other clients, such as that of JoinGroup, is held until
//! a later operation or a timeout completes it.
//!
//! A move between log directories freezes the log for a moment. An operation cannot wait once it has run, so a caller
//! that may write for a client first awaits [`Shard::wait_until_unfrozen`]. If another thread freezes the log between
//! the two, the operation fails with `COORDINATOR_NOT_AVAILABLE`, and the client retries.
//!
//! Every record repeats names in its key, so a small request with a long name could write a thousand times its size.
//! Kafka rejects an operation above `max.message.bytes`, and with it large groups. This runtime limits only the keys
//! ([`check_size`]), and exempts timers and metadata changes, which remove state.

mod stalls;
mod transactions;

pub use transactions::TransactionalShard;

use super::{
    CoordinatorShard, OperationOutcome, ShardContext, ShardEffects,
    loading::{self, ReplayedLog, ShardLoadError},
};
use crate::clock::{monotonic_now, wall_now};
use crate::partition::{
    Partition, Replica, acknowledgement::AckError, rejection::AppendRejection, replica::appending::AppendError,
};
use bytes::BytesMut;
use collections::SortedMap;
use protocol::{
    compression::Compression,
    coordinator::{CoordinatorTime, Effects, Ticket},
    error_code::ErrorCode,
    ids::{LeaderEpoch, MonotonicMillis, Offset, ProducerEpoch, ProducerId, Sequence},
    record_batch::{BatchBuilder, BatchHeader},
};
use runtime::{
    buggify,
    disk::Patience,
    mutant, reachable,
    sync::{Lock, LockGuard, LockRank, Notify, oneshot},
    time::{self, Instant},
};
use std::{
    collections::VecDeque,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

/// The backoff before loading is retried while the replica is not yet the leader.
const LOAD_BACKOFF: Duration = Duration::from_millis(20);
/// The backoff before an unreadable log is loaded again. By then another replica may be the leader, or the corrupt data
/// deleted.
const UNREADABLE_BACKOFF: Duration = Duration::from_secs(1);
/// How long timers are postponed while the partition rejects appends.
const UNWRITABLE_BACKOFF: Duration = Duration::from_millis(500);
/// How long pruning waits for the commit of the records that supersede the pruned ones.
const PRUNE_TIMEOUT: Duration = Duration::from_secs(5);
/// The backoff before a read repeats a failed append of deferred records.
const DEFERRED_BACKOFF_MS: u64 = 500;
/// The batch size in bytes at which a new batch starts: about the default `max.message.bytes`.
const BATCH_BYTES: usize = 1 << 20;
/// The size of a key, in bytes, of which a request may write any number: two names of 249 characters.
const ORDINARY_KEY_BYTES: usize = 512;

/// Decides whether an operation's records may be appended.
type RecordCheck<S> = fn(&[<S as CoordinatorShard>::Record]) -> Result<(), ErrorCode>;

/// The state machine of one partition in one leader epoch, with its timers and waiting requests.
pub struct Shard<S: CoordinatorShard> {
    context: ShardContext<S>,
    state: Lock<ShardState<S>>,
    /// Notified when the next deadline moves earlier or the state changes.
    changed: Notify,
    /// Whether a stalled disk has kept a metadata change from the state machine.
    has_missed_update: AtomicBool,
}

enum ShardState<S: CoordinatorShard> {
    /// The log is being replayed.
    Loading,
    /// The shard serves requests.
    Active(Box<Active<S>>),
    /// The state machine may differ from the log, and must be reloaded.
    Failed,
    /// The leader epoch has ended, or the broker is stopping.
    Closed,
}

struct Active<S: CoordinatorShard> {
    partition: Arc<Partition>,
    machine: S,
    /// The offset after the last record that was loaded or appended.
    written_end: Offset,
    /// The result of [`CoordinatorShard::undo`] for each record that may be uncommitted, with its operation's end.
    undo_log: VecDeque<(Offset, S::Record)>,
    /// Requests whose response depends on a later operation or a timeout.
    waiting: SortedMap<Ticket, oneshot::Sender<UncommittedResult<S::Response>>>,
    tickets: u64,
    /// The records of [`Shard::update`]: applied already, and appended before any other record.
    deferred: Vec<S::Record>,
    /// The time before which a read does not repeat a failed append of the deferred records.
    deferred_retry_at: MonotonicMillis,
    /// The deadline that the shard's task is sleeping until.
    wakeup_at: Option<MonotonicMillis>,
}

impl<S: CoordinatorShard> Active<S> {
    /// Applies a record of the operation that was appended last, from the offset `start`.
    fn apply(&mut self, start: Offset, record: &S::Record, prepared: &mut Vec<S::Prepared>) {
        if let Some(undo) = self.machine.undo(record) {
            self.undo_log.push_back((self.written_end, undo));
        }
        self.machine.apply(start, record, prepared);
    }

    fn lock_to_write(&self) -> Result<LockGuard<'_, Replica>, ErrorCode> {
        self.partition.lock_to_write(Patience::UntilLost).map_err(|stalled| error_code_for(stalled.into()))
    }

    fn check_append(&self, leader_epoch: LeaderEpoch) -> Result<(), AppendRejection> {
        self.partition.lock()?.check_append_in_epoch(leader_epoch)
    }

    /// Returns whether the replica still leads in `leader_epoch`, and has nothing from `end` on.
    fn log_ends_at(&self, leader_epoch: LeaderEpoch, end: Offset) -> bool {
        self.partition.lock().is_ok_and(|replica| replica.log_end_if_leader(leader_epoch) == Some(end))
    }

    /// Drops the committed part of the undo log.
    fn trim_undo_log(&mut self, leader_epoch: LeaderEpoch) {
        if !self.undo_log.is_empty()
            && let Ok(replica) = self.partition.lock()
            && let Some(high_watermark) = replica.high_watermark_if_leader(leader_epoch)
        {
            self.undo_log.drain(..self.undo_log.partition_point(|(end, _)| *end <= high_watermark));
        }
    }
}

/// The offset that this leader's high watermark must reach before the result of an operation may be returned.
pub struct CommitBarrier {
    partition: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    end: Offset,
}

/// The result of an operation, with the barrier to await before it is returned to the client.
pub type UncommittedResult<T> = Result<(T, CommitBarrier), ErrorCode>;

impl CommitBarrier {
    /// Returns the offset after the last record that the operation could observe.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Waits until all records that the operation could observe are committed.
    ///
    /// # Errors
    /// `NOT_COORDINATOR` if the leader steps down first; `COORDINATOR_NOT_AVAILABLE` on timeout or with too few in-sync
    /// replicas. The operation may still take effect, and the client retries (`CoordinatorOperationExceptionHelper`).
    #[mutant("coordinator-responds-before-commit", self.end => Offset::ZERO)]
    pub async fn committed(&self, deadline: Instant) -> Result<(), ErrorCode> {
        let wait = match self.partition.lock() {
            Ok(mut replica) => replica.wait_committed(self.leader_epoch, self.end),
            Err(stalled) => Err(stalled.into()),
        };
        let outcome = match wait {
            Ok(None) => Ok(()),
            Ok(Some(ticket)) => {
                self.partition.simulated_write_time().await;
                ticket.wait_until(deadline).await
            }
            Err(error) => Err(error),
        };
        outcome.map_err(|error| match error {
            AckError::NotLeader | AckError::Offline => ErrorCode::NotCoordinator,
            AckError::NotEnoughReplicasAfterAppend | AckError::TimedOut => ErrorCode::CoordinatorNotAvailable,
        })
    }
}

impl<S: CoordinatorShard> Shard<S> {
    /// Creates a shard in the loading state. [`Self::run`] loads it.
    pub(super) fn new(context: ShardContext<S>) -> Self {
        let state = Lock::new(LockRank::Shard, ShardState::Loading);
        Self { context, state, changed: Notify::new(), has_missed_update: AtomicBool::new(false) }
    }

    /// Returns the partition and the leader epoch that this shard belongs to.
    pub fn context(&self) -> &ShardContext<S> {
        &self.context
    }

    /// Loads the shard and runs its timers, reloading after a failure, until the shard is closed.
    pub(super) async fn run(self: Arc<Self>, load_bytes: usize) {
        while !matches!(*self.state.lock(), ShardState::Closed) {
            match loading::load(&self.context, load_bytes).await.and_then(|replayed| self.activate(replayed)) {
                Ok(()) => self.run_timers().await,
                Err(ShardLoadError::NotLeader) => time::sleep(LOAD_BACKOFF).await,
                Err(ShardLoadError::Unreadable) => time::sleep(UNREADABLE_BACKOFF).await,
            }
        }
    }

    fn clock(&self) -> CoordinatorTime {
        let expiry = self.context.partitions.context().expiry.now();
        CoordinatorTime { now: monotonic_now(), wall: wall_now(), expiry }
    }

    /// Starts serving the replayed state.
    fn activate(&self, replayed: ReplayedLog<S>) -> Result<(), ShardLoadError> {
        let ReplayedLog { partition, loader, end } = replayed;
        let mut state = self.state.lock();
        if matches!(*state, ShardState::Closed) {
            return Err(ShardLoadError::NotLeader);
        }
        let (machine, deferred) = S::on_loaded(loader, &self.context, end, self.clock());
        let waiting = SortedMap::new();
        let wakeup_at = None;
        let active = Active {
            partition,
            machine,
            written_end: end,
            undo_log: VecDeque::new(),
            waiting,
            tickets: 0,
            deferred,
            deferred_retry_at: MonotonicMillis(0),
            wakeup_at,
        };
        *state = ShardState::Active(Box::new(active));
        reachable!("coordinator finishes loading");
        self.apply_effects(&mut state, Effects::default(), check_size::<S>)
            .map(drop)
            .map_err(|_| ShardLoadError::NotLeader)
    }

    /// Runs each timer at its deadline for as long as the shard is active.
    async fn run_timers(&self) {
        loop {
            let due = {
                let mut state = self.state.lock();
                let ShardState::Active(active) = &mut *state else { break };
                active.wakeup_at = active.machine.next_deadline();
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

    /// Runs the expired timers. They are postponed while their records cannot be appended, as below
    /// `min.insync.replicas`.
    async fn expire(&self) {
        self.wait_until_unfrozen().await;
        let timers =
            |machine: &mut S, clock| (machine.prune(&self.context, clock), machine.expire(&self.context, clock));
        let Ok((first_needed, barrier)) = self.write(timers, |_| Ok(())) else {
            if self.require_writable(&mut self.state.lock()).is_err() {
                let _ = self
                    .execute(|machine, clock| (machine.on_timers_postponed(&self.context, clock), Effects::default()));
            }
            time::sleep(UNWRITABLE_BACKOFF).await;
            return;
        };
        if let Some(before) = first_needed
            && barrier.committed(time::now() + PRUNE_TIMEOUT).await.is_ok()
            && let Ok(mut replica) = barrier.partition.lock()
            && let Err(error) = replica.delete_records_in_epoch(barrier.leader_epoch, before)
        {
            tracing::warn!(partition = %self.context.tp, %error, "{} failed to prune its log", S::NAME);
        }
    }

    /// Returns whether a move has frozen the log, so that an operation should wait before it writes.
    pub fn is_frozen(&self) -> bool {
        self.frozen_partition().is_some()
    }

    /// Waits until a move has swapped the log, or has stalled. Returns at once if the log is not frozen.
    pub async fn wait_until_unfrozen(&self) {
        let Some(partition) = self.frozen_partition() else { return };
        // Boxed, so that other requests do not allocate room for this future.
        Box::pin(partition.wait_for_swap()).await;
    }

    fn frozen_partition(&self) -> Option<Arc<Partition>> {
        self.context.partitions.get(self.context.tp).filter(|partition| partition.swap_wait().is_some())
    }

    /// Runs an operation whose result is available immediately.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS`, `NOT_COORDINATOR`, or the error from appending its records.
    pub fn execute<T>(
        &self,
        operation: impl FnOnce(&mut S, CoordinatorTime) -> (T, ShardEffects<S>),
    ) -> UncommittedResult<T> {
        let mut state = self.lock()?;
        let (result, effects) = operation(&mut require_active(&mut state)?.machine, self.clock());
        Ok((result, self.apply_effects(&mut state, effects, check_size::<S>)?))
    }

    /// Reads the state without waiting for a commit. `read` also gets the records that, applied in order, would undo
    /// the uncommitted operations ([`CoordinatorShard::undo`]). As in Kafka, what was loaded counts as committed.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS` or `NOT_COORDINATOR`.
    pub fn read_without_waiting<T>(&self, read: impl FnOnce(&S, &[&S::Record]) -> T) -> Result<T, ErrorCode> {
        let mut state = self.lock()?;
        let active = require_active(&mut state)?;
        active.trim_undo_log(self.context.leader_epoch);
        let undo: Vec<_> = active.undo_log.iter().rev().map(|(_, record)| record).collect();
        Ok(read(&active.machine, &undo))
    }

    /// Like [`Self::execute`], for an operation that writes records. It is rejected before it runs if the partition
    /// cannot accept an append.
    ///
    /// # Errors
    /// Those of [`Self::execute`].
    pub fn execute_write<T>(
        &self,
        operation: impl FnOnce(&mut S, CoordinatorTime) -> (T, ShardEffects<S>),
    ) -> UncommittedResult<T> {
        self.write(operation, check_size::<S>)
    }

    fn write<T>(
        &self,
        operation: impl FnOnce(&mut S, CoordinatorTime) -> (T, ShardEffects<S>),
        check: RecordCheck<S>,
    ) -> UncommittedResult<T> {
        let mut state = self.lock()?;
        let (result, effects) = operation(&mut self.require_writable(&mut state)?.machine, self.clock());
        Ok((result, self.apply_effects(&mut state, effects, check)?))
    }

    /// Runs an operation whose response may come from a later operation or a timeout, and waits for that response.
    ///
    /// # Errors
    /// Those of [`Self::execute`] and of `CommitBarrier::committed`.
    pub async fn execute_and_wait(
        &self,
        commit_timeout: Duration,
        operation: impl FnOnce(&mut S, Ticket, CoordinatorTime) -> ShardEffects<S>,
    ) -> Result<S::Response, ErrorCode> {
        self.wait_until_unfrozen().await;
        let response = {
            let mut state = self.lock()?;
            let active = self.require_writable(&mut state)?;
            active.tickets += 1;
            let ticket = Ticket(active.tickets);
            let (sender, response) = oneshot::channel();
            active.waiting.insert(ticket, sender);
            let effects = operation(&mut active.machine, ticket, self.clock());
            if let Err(error) = self.apply_effects(&mut state, effects, check_size::<S>) {
                if let ShardState::Active(active) = &mut *state {
                    active.waiting.remove(&ticket);
                }
                return Err(error);
            }
            response
        };
        let (response, barrier) = response.await.map_err(|_| ErrorCode::NotCoordinator)??;
        barrier.committed(time::now() + commit_timeout).await?;
        Ok(response)
    }

    fn require_writable<'a>(&self, state: &'a mut ShardState<S>) -> Result<&'a mut Active<S>, ErrorCode> {
        let active = require_active(state)?;
        active.check_append(self.context.leader_epoch).map_err(error_code_for)?;
        Ok(active)
    }

    /// Appends the records, applies them, and passes the responses to the waiting requests. Returns the barrier for the
    /// operation's own result.
    #[mutant("applies-after-failed-append", appended.is_ok() => true)]
    fn apply_effects(
        &self,
        state: &mut ShardState<S>,
        effects: ShardEffects<S>,
        check: RecordCheck<S>,
    ) -> Result<CommitBarrier, ErrorCode> {
        let Effects { records, mut prepared, responses } = effects;
        let active = require_active(state)?;
        let mut appended = self.append_deferred(active, !records.is_empty());
        let end_before = active.written_end;
        if !records.is_empty() {
            appended = appended.and_then(|()| check(&records)).and_then(|()| self.append(active, &records));
        }
        if let Err(error) = appended
            && !active.log_ends_at(self.context.leader_epoch, end_before)
        {
            reachable!("coordinator reloads after a failed append");
            *state = ShardState::Failed;
            self.changed.notify_one();
            return Err(error);
        }
        // An operation without records does not depend on the deferred ones, which stay queued.
        let appended = if records.is_empty() { Ok(()) } else { appended };
        let clock = self.clock();
        if appended.is_ok() {
            for record in records.iter() {
                active.apply(end_before, record, &mut prepared);
            }
            active.trim_undo_log(self.context.leader_epoch);
            active.machine.on_applied(prepared, clock);
        } else {
            reachable!("coordinator keeps its state after a failed append");
            active.machine.on_append_failed(&records);
        }
        let outcome = OperationOutcome { clock, is_appended: appended == Ok(()), responses: responses.len() };
        if let Some(report) = active.machine.take_report(&self.context, outcome)
            && let Ok(mut replica) = active.partition.lock()
        {
            replica.run_when_committed(self.context.leader_epoch, active.written_end, report);
        }
        for (ticket, response) in responses {
            if let Some(waiting) = active.waiting.remove(&ticket) {
                let outcome = if S::requires_records(&response) { appended } else { Ok(()) };
                // The send fails only if the request was cancelled.
                let _ = waiting.send(outcome.map(|()| (response, self.barrier(active))));
            }
        }
        if active.machine.next_deadline().is_some_and(|due| active.wakeup_at.is_none_or(|wakeup_at| due < wakeup_at)) {
            self.changed.notify_one();
        }
        appended.map(|()| self.barrier(active))
    }

    /// Appends the deferred records if the partition accepts appends, or if other records are about to follow them.
    /// After a failure all stay queued: a batch that is appended twice in a row has no further effect.
    fn append_deferred(&self, active: &mut Active<S>, is_required: bool) -> Result<(), ErrorCode> {
        let is_worth_trying =
            || active.deferred_retry_at <= monotonic_now() && active.check_append(self.context.leader_epoch).is_ok();
        if active.deferred.is_empty() || !(is_required || is_worth_trying()) {
            return Ok(());
        }
        let deferred = std::mem::take(&mut active.deferred);
        self.append(active, &deferred).inspect_err(|_| {
            active.deferred = deferred;
            active.deferred_retry_at = monotonic_now().plus(DEFERRED_BACKOFF_MS);
        })
    }

    /// Appends the records. They form one batch, so that an operation is atomic, unless that batch would be too large,
    /// as when the offsets of many partitions expire.
    fn append(&self, active: &mut Active<S>, records: &[S::Record]) -> Result<(), ErrorCode> {
        // On a real broker another thread can shrink the ISR between `require_writable` and this append. The simulator
        // has one thread, so it must inject the error that `error_code_for` returns then.
        if buggify!("failed-coordinator-append") {
            runtime::observe::emit(|| crate::event::ReplicaEvent::ErrorInjected);
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        let mut batch = BatchBuilder::new(Compression::None);
        let mut first = 0;
        for (index, record) in records.iter().enumerate() {
            let (key, value) = S::encode(record);
            let size = batch.size_estimate() + key.len() + value.as_ref().map_or(0, |value| value.len());
            if batch.size_estimate() >= BATCH_BYTES
                && !S::shares_batch(&self.context.config, &records[index - 1], record, size)
            {
                let full = std::mem::replace(&mut batch, BatchBuilder::new(Compression::None));
                self.append_batch(active, full, &records[first..index])?;
                first = index;
            }
            batch.push(wall_now(), Some(&key), value.as_deref(), &[]);
        }
        self.append_batch(active, batch, &records[first..])
    }

    fn append_batch(
        &self,
        active: &mut Active<S>,
        batch: BatchBuilder,
        records: &[S::Record],
    ) -> Result<(), ErrorCode> {
        let batch = batch.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
        let header = BatchHeader::parse(&batch).expect("the batch was just built");
        let mut batch = BytesMut::from(batch);
        let appended = active.lock_to_write()?.append_in_epoch(self.context.leader_epoch, &mut batch, header);
        let appended = appended.map_err(|error| self.append_error_code(error))?;
        active.written_end = appended.last_offset.plus(1);
        S::on_batch_appended(&self.context, appended.base_offset..active.written_end, records);
        Ok(())
    }

    fn append_error_code(&self, error: AppendError) -> ErrorCode {
        match error {
            AppendError::Rejected(rejection) => error_code_for(rejection),
            AppendError::Log(storage::AppendError::Producer(_)) => error.error_code(),
            AppendError::Log(error) => {
                tracing::error!(partition = %self.context.tp, %error, "{} failed to append records", S::NAME);
                ErrorCode::CoordinatorNotAvailable
            }
        }
    }

    fn barrier(&self, active: &Active<S>) -> CommitBarrier {
        let leader_epoch = self.context.leader_epoch;
        CommitBarrier { partition: active.partition.clone(), leader_epoch, end: active.written_end }
    }
}

/// Checks that the keys of a request's records fill at most one batch more than as many ordinary keys. The values are
/// in the request, or the state machine bounds them.
fn check_size<S: CoordinatorShard>(records: &[S::Record]) -> Result<(), ErrorCode> {
    let [first, _, ..] = records else { return Ok(()) };
    let bytes: usize = records.iter().map(S::key_bytes).sum();
    if bytes > BATCH_BYTES + records.len() * ORDINARY_KEY_BYTES { Err(S::too_large_error(first)) } else { Ok(()) }
}

fn require_active<S: CoordinatorShard>(state: &mut ShardState<S>) -> Result<&mut Active<S>, ErrorCode> {
    match state {
        ShardState::Active(active) => Ok(active),
        ShardState::Loading | ShardState::Failed => Err(ErrorCode::CoordinatorLoadInProgress),
        ShardState::Closed => Err(ErrorCode::NotCoordinator),
    }
}

/// Maps a rejected append to the error code that Kafka returns to a coordinator's clients
/// (`CoordinatorOperationExceptionHelper`).
fn error_code_for(rejection: AppendRejection) -> ErrorCode {
    match rejection {
        AppendRejection::NotLeader | AppendRejection::Offline => ErrorCode::NotCoordinator,
        AppendRejection::NotEnoughReplicas { .. }
        | AppendRejection::Frozen
        | AppendRejection::Mirror
        | AppendRejection::NotMirror
        | AppendRejection::NotAtLogEnd { .. }
        | AppendRejection::EndNotCommitted
        | AppendRejection::StartUnknown
        | AppendRejection::BehindStore
        | AppendRejection::ReadingStore
        | AppendRejection::TooManyProducers { .. } => ErrorCode::CoordinatorNotAvailable,
        // The client retries with the same coordinator, which verifies the transaction again.
        AppendRejection::Unverified | AppendRejection::Stalled => ErrorCode::CoordinatorLoadInProgress,
    }
}

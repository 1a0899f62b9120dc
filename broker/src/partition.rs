//! The local replica of a partition: its state, its log and its delayed requests, behind one lock.
//!
//! The lock is held for an append to the page cache or an index lookup, never for an fsync or across an await: sync
//! tasks are created under the lock and awaited outside it. This is the I/O layer around [`state`], which makes the
//! replication decisions; it never contacts other brokers. Driven by the handlers, by `partitions` (metadata changes)
//! and by `replication` (fetch and AlterPartition responses).

pub mod appending;
pub mod changes;
pub mod compaction;
pub mod config;
pub mod context;
pub mod coordinator_log;
pub mod deletion;
mod failure;
pub mod fetching;
pub mod flushing;
pub mod idle;
pub mod isr;
pub mod moving;
pub mod position;
mod prefetching;
pub mod producer_limit;
mod producers;
pub mod purgatory;
mod quarantine;
mod read_replica;
pub mod rejection;
mod removed_segments;
pub mod repair;
pub mod replicating;
mod stalls;
pub mod state;
pub(crate) mod summary;
mod throttling;
pub mod transactions;

pub use stalls::{STALL_POLL_INTERVAL, STALL_WAIT_MAX};

use crate::event::ReplicaEvent;
use crate::metrics::ReplicaTraffic;
use appending::AckError;
use changes::{ChangeTracker, TrackedLog};
use collections::{SortedMap, SortedSet};
use config::{ReplicaConfig, ThrottledRoles};
use context::{QueuedIsrProposal, ReplicaContext, monotonic_now};
use isr::{IsrProposal, IsrResponse};
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use protocol::internal::{EPOCHS_MAX, LogExtent};
use purgatory::Purgatory;
use runtime::disk::DiskLock;
use runtime::sync::{Lock, LockGuard, LockRank, Notify};
use runtime::{buggify, mutated, observe, rand, sometimes, task, time};
use state::{PartitionState, PartitionUpdate, ReplicaEffects, ReplicaRole, RoleTransition, initial_high_watermark};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use storage::{Log, LogError, SyncTask};

/// One replica of a partition on this broker.
pub struct Partition {
    id: TopicPartition,
    topic: Arc<str>,
    changes: Arc<ChangeTracker>,
    context: Arc<ReplicaContext>,
    traffic: Arc<ReplicaTraffic>,
    replica: DiskLock<Replica>,
    summary: Arc<Lock<summary::ReplicaSummary>>,
    stalled_batches: stalls::StalledBatches,
}

struct Replica {
    state: PartitionState,
    log: TrackedLog,
    purgatory: Purgatory,
    /// `None` in the stand-in for a replica on a hung disk.
    publisher: Option<summary::Publisher>,
    /// The fetch sessions that skip this replica until it changes.
    watchers: Vec<idle::Watcher>,
    /// Notified when the low watermark may have advanced, or this replica may no longer be the leader.
    low_watermark_moved: Arc<Notify>,
    throttled: ThrottledRoles,
    /// The number of times that the log was truncated.
    truncations: u64,
    /// The value of `truncations` when the empty log was last seeded with the leader's producer state.
    producers_seeded: Option<u64>,
    /// The number of times that the log was replaced by a copy.
    moves: u64,
    loads: SortedMap<BrokerId, prefetching::FollowerPrefetch>,
    /// Set while the log is damaged or outdated.
    repair: Option<repair::Repair>,
    /// Whether the log is frozen because its future replica is about to replace it.
    is_frozen: bool,
    /// Notified when the log is no longer frozen.
    unfrozen: Arc<Notify>,
    /// The number of moves that are copying the log. It is not compacted meanwhile.
    compaction_pauses: usize,
    /// When another replica last read batches to rebuild its log.
    copied_at: Option<time::Instant>,
    /// The number of segment removals that are not yet durable. The log rejects appends until they are.
    pending_syncs: usize,
    /// Whether a flush triggered by an append is running.
    is_flushing: bool,
    /// Notified when a flush, also that of a new leader epoch, completes or can no longer complete.
    flush_ended: Arc<Notify>,
    /// Until when appends wait for the start of a new leader epoch with the same leader.
    epoch_deadline: Option<time::Instant>,
    /// The progress of quarantining the records that a pending truncation removes.
    quarantine: quarantine::QuarantineState,
    /// The last leader epoch in which this log was a prefix of the leader's.
    agreed_epoch: Option<LeaderEpoch>,
    transactions: transactions::LeaderTransactions,
}

/// The effect of a metadata update on the replica's role.
pub enum UpdateResult {
    /// The update was stale, or the replica is offline.
    Ignored,
    /// The replica was elected in an earlier leader epoch than its log contains. The controller must bump the epoch.
    BehindLog,
    /// The replica remains the leader in the same leader epoch.
    StillLeader,
    /// The replica was elected. It becomes the leader when the election finishes.
    Elected(PendingElection),
    /// The replica is a follower.
    Follows {
        /// Whether the leader epoch changed, in which case fetching restarts.
        new_epoch: bool,
        /// The current leader epoch.
        leader_epoch: LeaderEpoch,
        /// The current leader, if any.
        leader: Option<BrokerId>,
    },
}

/// A transition to leader that waits for a truncation to become durable.
pub struct PendingElection {
    partition: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    durable: SyncTask,
    /// The log directory at the time of the election.
    directory: usize,
}

/// A snapshot of a replica's role, offsets and size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// Whether the replica is the leader.
    pub is_leader: bool,
    /// The current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The offset of the first retained record.
    pub log_start_offset: Offset,
    /// The offset after the last committed record.
    pub high_watermark: Offset,
    /// The offset after the last record.
    pub log_end_offset: Offset,
    /// The total size of the segments in bytes.
    pub size: u64,
}

impl Partition {
    /// Creates a replica for a newly opened or created log. `checkpoint` is the last checkpointed high watermark.
    pub fn new(
        id: TopicPartition,
        topic: Arc<str>,
        directory: usize,
        mut log: Log,
        checkpoint: Option<Offset>,
        context: Arc<ReplicaContext>,
    ) -> Arc<Self> {
        let start = log.log_start_offset();
        let end = log.log_end_offset();
        let checkpoint = checkpoint.unwrap_or(start);
        let clamped = initial_high_watermark(checkpoint, start, end);
        let high_watermark = mutated!("checkpoint-without-clamp", clamped, checkpoint);
        sometimes!(checkpoint > end, "checkpointed high watermark exceeds the recovered log end offset");
        log.release_transactions(high_watermark);
        let lag_max = runtime::mutated!("lag-limit-too-long", context.lag_max, context.lag_max * 5);
        let state = PartitionState::new(context.local, lag_max, (start, end), high_watermark);
        let local = context.local;
        let name = topic.clone();
        let stand_in = move || Replica::unavailable(id, &name, local);
        let changes = Arc::new(ChangeTracker::new(id, directory, context.clone()));
        let log = TrackedLog::new(log, Some(changes.clone()));
        let mut replica = Replica::new(id, state, log);
        let summary = replica.start_publishing(context.producers.new_share());
        let replica = DiskLock::new(LockRank::Partition, replica.log.disk().clone(), replica, stand_in)
            .with_release_hook(Replica::before_release);
        let (traffic, stalled_batches) = Default::default();
        Arc::new(Self { id, topic, changes, context, traffic, replica, summary, stalled_batches })
    }

    /// Returns the topic id and partition index.
    pub fn id(&self) -> TopicPartition {
        self.id
    }

    /// Returns the topic name.
    pub fn topic(&self) -> &Arc<str> {
        &self.topic
    }

    /// Returns the replica's traffic counters.
    pub fn traffic(&self) -> &Arc<ReplicaTraffic> {
        &self.traffic
    }

    /// Returns the index of the log directory that holds the log.
    pub fn directory(&self) -> usize {
        self.changes.directory()
    }

    /// Returns the name of the partition directory, such as `orders-0`.
    pub fn directory_name(&self) -> String {
        Log::directory_name(&self.topic, self.id.partition)
    }

    /// Returns a consistent snapshot of the replica's role, offsets and size.
    pub fn status(&self) -> ReplicaStatus {
        let replica = self.replica.lock();
        ReplicaStatus {
            is_leader: replica.state.is_leader(),
            leader_epoch: replica.state.leader_epoch(),
            log_start_offset: replica.state.log_start_offset(),
            high_watermark: replica.state.high_watermark(),
            log_end_offset: replica.state.log_end_offset(),
            size: replica.log.size(),
        }
    }

    /// Applies the partition's metadata (`Partition.makeLeader`, `Partition.makeFollower`) and any topic configuration
    /// that changed with it. Delayed produces fail if the replica is no longer the leader.
    ///
    /// Both are applied atomically. If a leader applied a smaller ISR before the matching `min.insync.replicas`, or a
    /// lower `min.insync.replicas` before its own demotion, the high watermark could pass replicas that the controller
    /// keeps in the ELR (KIP-966).
    pub fn update(self: &Arc<Self>, update: &PartitionUpdate<'_>, config: Option<ReplicaConfig>) -> UpdateResult {
        let mut replica = self.replica.lock();
        let reconfigured = config.map(|config| replica.set_config(config)).is_some();
        let is_local_leader = update.leader == Some(self.context.local);
        if is_local_leader && replica.log.latest_epoch().is_some_and(|latest| latest > update.leader_epoch) {
            tracing::warn!(
                partition = %self.id, leader_epoch = update.leader_epoch.0,
                "log has a later leader epoch than the metadata; requesting a leader epoch bump"
            );
            return UpdateResult::BehindLog;
        }
        // No periodic job depends on the marker, and a failover updates every idle replica.
        if update.leader.is_some()
            && let Err(error) = replica.log.untracked().set_placeholder(false)
        {
            self.fail(&mut replica, &error);
        }
        let isr = replica.state.isr();
        let was_elected = replica.state.is_elected();
        let transition = replica.state.on_metadata(update, monotonic_now());
        self.update_repair(&mut replica);
        match transition {
            RoleTransition::Ignored => {
                if reconfigured {
                    self.reevaluate(&mut replica);
                }
                UpdateResult::Ignored
            }
            RoleTransition::StillLeader => {
                self.on_isr_committed(&mut replica, &isr);
                UpdateResult::StillLeader
            }
            RoleTransition::Elected { leader_epoch, .. } => self.on_elected(&mut replica, leader_epoch, was_elected),
            RoleTransition::Follows { new_epoch, leader } => {
                let leader_epoch = replica.state.leader_epoch();
                if new_epoch {
                    self.step_down(&mut replica);
                    observe::emit(|| ReplicaEvent::BecameFollower {
                        partition: self.id,
                        leader_epoch,
                        leader,
                        log_end_offset: replica.state.log_end_offset(),
                        high_watermark: replica.state.high_watermark(),
                    });
                }
                UpdateResult::Follows { new_epoch, leader_epoch, leader }
            }
        }
    }

    /// Starts a leader epoch. `was_elected` says whether this replica was elected in the last one that it knew.
    fn on_elected(
        self: &Arc<Self>,
        replica: &mut LockGuard<'_, Replica>,
        leader_epoch: LeaderEpoch,
        was_elected: bool,
    ) -> UpdateResult {
        if mutated!("follower-removal-fails-produce", was_elected, false) {
            replica.continue_leading(leader_epoch);
        } else {
            self.step_down(replica);
        }
        if let Err(error) = replica.log.assign_epoch(leader_epoch) {
            self.fail(replica, &error);
            return UpdateResult::Ignored;
        }
        // A pending truncation must be durable, or the log would reject the first append.
        let durable = if replica.pending_syncs > 0 { replica.log.flush() } else { SyncTask::done() };
        // Records that were replicated but not flushed must not be committed yet.
        let flushed_to = replica.log.recovery_point();
        drop(self.flush_if_needed(replica, flushed_to));
        UpdateResult::Elected(PendingElection {
            partition: self.clone(),
            leader_epoch,
            durable,
            directory: self.directory(),
        })
    }

    /// Applies the AlterPartition response to a proposal. Returns the proposal if it must be retried.
    pub fn on_isr_response(&self, proposal: &IsrProposal, response: &IsrResponse) -> Option<IsrProposal> {
        let mut replica = self.replica.lock();
        let isr = replica.state.isr();
        let is_undecided = replica.state.on_isr_response(proposal, response, monotonic_now());
        self.on_isr_committed(&mut replica, &isr);
        is_undecided.then(|| proposal.clone())
    }

    /// Acts on a state from the controller, before which the ISR was `before`.
    fn on_isr_committed(&self, replica: &mut LockGuard<'_, Replica>, before: &SortedSet<BrokerId>) {
        let isr = replica.state.isr();
        if isr != *before {
            sometimes!(isr.len() < before.len(), "the ISR shrank");
            observe::emit(|| ReplicaEvent::IsrCommitted {
                partition: self.id,
                leader_epoch: replica.state.leader_epoch(),
                partition_epoch: replica.state.partition_epoch(),
                isr,
            });
        }
        self.reevaluate(replica);
    }

    /// Proposes to remove lagging followers from the ISR. Called every half `replica.lag.time.max.ms` while the
    /// replica is scheduled for it.
    pub fn tick(&self) {
        let mut replica = self.replica.lock();
        if let Some(proposal) = replica.state.on_tick(monotonic_now()) {
            self.propose(&replica, proposal);
        }
        self.reevaluate(&mut replica);
    }

    /// Re-evaluates ISR expansion and both watermarks after a change of broker registrations or fencing.
    pub fn on_brokers_changed(&self) {
        let mut replica = self.replica.lock();
        self.reevaluate(&mut replica);
        replica.low_watermark_moved.notify_waiters();
    }

    /// Applies the current topic configuration.
    pub fn set_config(&self, config: ReplicaConfig) {
        let mut replica = self.replica.lock();
        replica.set_config(config);
        self.reevaluate(&mut replica);
    }

    /// Stops serving and completes all delayed requests, ahead of [`Self::close`] or a rename of the directory.
    pub fn stop(&self) {
        let mut replica = self.replica.lock();
        if !matches!(replica.state.role(), ReplicaRole::Offline) {
            self.step_down(&mut replica);
            replica.state.go_offline();
            observe::emit(|| ReplicaEvent::Stopped { partition: self.id });
        }
    }

    /// Stops the replica and closes the log. Records, indexes and producer state are durable once the task completes.
    ///
    /// # Errors
    /// If an I/O error occurs or occurred earlier, in which case the log is not cleanly closed.
    pub fn close(&self) -> Result<SyncTask, LogError> {
        self.stop();
        self.replica.lock().log.close()
    }

    /// Stops the replica and renames the partition directory for deletion. Returns the new name.
    ///
    /// # Errors
    /// If an I/O error occurs.
    pub fn delete(&self) -> Result<String, LogError> {
        self.stop();
        self.replica.lock().log.mark_deleted()
    }

    /// Returns the latest leader epoch in the log.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.replica.lock().log.latest_epoch()
    }

    /// Returns the leader epoch in which `offset` was written, if the log knows it.
    pub fn epoch_for(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.replica.lock().log.epoch_for(offset)
    }

    /// Returns the extent of the log, which the controller uses to find the most complete replica.
    pub fn extent(&self) -> LogExtent {
        let Replica { log, state, .. } = &*self.replica.lock();
        let end = log.log_end_offset();
        let epochs = log.epochs();
        let newest = epochs[epochs.len().saturating_sub(EPOCHS_MAX)..].iter();
        LogExtent {
            last_epoch: log.epoch_for(end.plus(-1)),
            end,
            epochs: newest.map(|entry| (entry.leader_epoch, entry.start_offset)).collect(),
            high_watermark: state.high_watermark(),
        }
    }

    /// Stops the replica and all writes to its directory, so that another log can reuse the name.
    pub fn abandon(&self) {
        self.stop();
        self.replica.lock().log.abandon();
    }

    /// Returns a future to await before another log reuses the directory name, or `None` if the name is free now.
    pub fn pending_io(&self) -> Option<impl Future<Output = ()> + Send + use<>> {
        self.replica.lock().log.wait_for_tasks()
    }

    /// Completes a truncation's sync even if the handle is dropped. The log rejects appends until then.
    fn spawn_sync(self: &Arc<Self>, replica: &mut LockGuard<'_, Replica>, durable: SyncTask) -> task::JoinHandle<()> {
        replica.pending_syncs += 1;
        let partition = self.clone();
        let directory = self.directory();
        task::spawn("log-sync", async move {
            let done = durable.await;
            let mut replica = partition.replica.lock();
            // The lock may have been replaced by its stand-in.
            replica.pending_syncs = replica.pending_syncs.saturating_sub(1);
            if let Err(error) = done
                && directory == partition.directory()
            {
                partition.fail(&mut replica, &error);
            }
        })
    }

    /// Fails all delayed produces when the leadership ends, even if their batches are in the log (Redpanda #3003).
    fn step_down(&self, replica: &mut LockGuard<'_, Replica>) {
        replica.transactions.step_down();
        let has_produces = replica.purgatory.has_produces();
        sometimes!(has_produces, "a produce with acks=all waited when its leader stepped down");
        replica.complete_delayed(mutated!("ack-after-stepdown", Err(AckError::NotLeader), Ok(())));
    }

    /// Re-evaluates the high watermark and ISR expansion after their inputs may have changed.
    fn reevaluate(&self, replica: &mut LockGuard<'_, Replica>) {
        let effects = replica.state.reevaluate(monotonic_now(), &self.brokers());
        self.apply_effects(replica, effects);
    }

    fn apply_effects(&self, replica: &mut LockGuard<'_, Replica>, effects: ReplicaEffects) {
        if effects.high_watermark.is_some() {
            self.on_high_watermark_raised(replica);
        }
        if let Some(proposal) = effects.propose {
            self.propose(replica, proposal);
        }
        self.schedule_isr_check(replica);
        self.handle_missing_start(replica);
    }

    /// Completes, in order, the delayed requests that wait for the high watermark.
    fn on_high_watermark_raised(&self, replica: &mut LockGuard<'_, Replica>) {
        let replica = &mut **replica;
        let state = &replica.state;
        observe::emit(|| ReplicaEvent::HighWatermark {
            partition: self.id,
            leader_epoch: state.leader_epoch(),
            leading: state.is_leader(),
            high_watermark: state.high_watermark(),
            log_end_offset: state.log_end_offset(),
            isr: state.isr(),
            maximal_isr: state.maximal_isr(),
            effective_min_isr: state.effective_min_isr(),
        });
        let high_watermark = state.high_watermark();
        replica.log.release_transactions(high_watermark);
        if state.is_leader() {
            replica.purgatory.complete_produces(high_watermark, state.may_acknowledge());
        }
        replica.purgatory.wake_consumers();
        replica.purgatory.notify_followers_behind(high_watermark);
    }

    fn propose(&self, replica: &Replica, proposal: IsrProposal) {
        let state = &replica.state;
        tracing::debug!(partition = %self.id, isr = ?proposal.members, "leader proposed an ISR change");
        observe::emit(|| ReplicaEvent::IsrProposed {
            partition: self.id,
            leader_epoch: proposal.leader_epoch,
            isr: state.isr(),
            proposed: proposal.isr(),
        });
        // The send fails only if the receiver has already stopped.
        let _ = self.context.proposals.send(QueuedIsrProposal { partition: self.id, proposal });
    }
}

impl Replica {
    fn new(id: TopicPartition, state: PartitionState, log: TrackedLog) -> Self {
        Self {
            state,
            log,
            purgatory: Purgatory::new(id),
            publisher: None,
            watchers: Vec::new(),
            low_watermark_moved: Arc::default(),
            throttled: ThrottledRoles::default(),
            truncations: 0,
            producers_seeded: None,
            moves: 0,
            loads: SortedMap::new(),
            repair: None,
            is_frozen: false,
            unfrozen: Arc::default(),
            compaction_pauses: 0,
            copied_at: None,
            pending_syncs: 0,
            is_flushing: false,
            flush_ended: Arc::default(),
            epoch_deadline: None,
            agreed_epoch: None,
            transactions: transactions::LeaderTransactions::default(),
            quarantine: quarantine::QuarantineState::default(),
        }
    }

    /// Starts the next leader epoch of a leader. Its delayed produces keep waiting: see [`purgatory`].
    fn continue_leading(&mut self, leader_epoch: LeaderEpoch) {
        self.transactions.step_down();
        self.purgatory.continue_in(leader_epoch);
        self.epoch_deadline = Some(time::now() + appending::EPOCH_WAIT_MAX);
        self.wake_all_fetches();
    }

    /// Completes all delayed produces with `result` and wakes all other requests, when the replica's role ends.
    fn complete_delayed(&mut self, result: Result<(), AckError>) {
        self.purgatory.complete_all_produces(result, self.state.high_watermark());
        self.wake_all_fetches();
    }

    /// Wakes all delayed fetches, deletions and flush waiters after a change of the role or the log end offset.
    fn wake_all_fetches(&mut self) {
        self.purgatory.wake_followers();
        self.purgatory.wake_consumers();
        self.low_watermark_moved.notify_waiters();
        self.flush_ended.notify_waiters();
    }
}

impl PendingElection {
    /// Waits until the log accepts appends, then becomes the leader unless the epoch has ended.
    pub async fn finish(self) {
        if buggify!("late-leader-transition") {
            time::sleep(Duration::from_millis(rand::range(1..300))).await;
        }
        let durable = self.durable.await;
        let partition = &self.partition;
        let mut replica = partition.replica.lock();
        if let Err(error) = durable
            && partition.directory() == self.directory
        {
            partition.fail(&mut replica, &error);
            return;
        }
        let image = &partition.brokers();
        let high_watermark = replica.state.high_watermark();
        let Some(effects) = replica.state.on_epoch_durable(self.leader_epoch, monotonic_now(), image) else { return };
        let state = &replica.state;
        sometimes!(state.has_stale_high_watermark(), "a new leader starts with a stale high watermark");
        observe::emit(|| ReplicaEvent::BecameLeader {
            partition: partition.id,
            leader_epoch: self.leader_epoch,
            partition_epoch: state.partition_epoch(),
            isr: state.isr(),
            leader_epoch_start_offset: state
                .follower_progress()
                .map_or(state.log_end_offset(), isr::FollowerProgress::epoch_start),
            producers: replica.log.producers().iter().map(|(id, entry)| (id, *entry)).collect(),
            high_watermark,
        });
        partition.apply_effects(&mut replica, effects);
        replica.flush_ended.notify_waiters();
    }
}

#[cfg(test)]
pub(crate) mod tests;

//! One replica of a partition: its state, its log, and who waits on it, behind one lock.
//!
//! The lock is held for the time of an append to the page cache or a look into an index, never for a sync and never across
//! an await: what waits for the device is made under the lock and awaited outside. It never talks to other brokers, and has
//! no opinion on Kafka: it asks [`state`], does, and tells. Driven by handlers, by `partitions` (what the metadata says)
//! and by `replication` (what the leader sent, what the controller answered).

pub mod appending;
pub mod compaction;
pub mod config;
pub mod context;
pub mod coordinator_log;
pub mod delayed_fetch;
pub mod deletion;
mod failure;
pub mod fetching;
pub mod flushing;
pub mod isr;
pub mod moving;
pub mod position;
mod prefetching;
mod producers;
pub mod purgatory;
mod quarantine;
pub mod rejection;
pub mod replicating;
pub mod state;

use crate::event::ReplicaEvent;
use crate::metrics::ReplicaTraffic;
use appending::{AckError, DelayedProduces};
use config::{ReplicaConfig, ThrottledRoles};
use context::{QueuedIsrProposal, ReplicaContext, monotonic_now, wall_now};
use delayed_fetch::FetchNotifier;
use isr::{IsrJoinRule, IsrProposal, IsrResponse};
use protocol::ids::{BrokerId, LeaderEpoch, MonotonicMillis, Offset, TopicPartition};
use protocol::internal::{EPOCHS_MAX, LogExtent};
use purgatory::DelayedFetches;
use runtime::sync::{Lock, LockGuard, Notify};
use runtime::{buggify, mutant, mutant_diverged, observe, rand, sometimes, task, time};
use state::{
    AlterPartitionResult, PartitionState, PartitionUpdate, ReplicaEffects, ReplicaRole, RoleTransition,
    initial_high_watermark,
};
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use storage::{Log, LogError, SyncTask};

/// The rank of a replica's lock.
const RANK: u8 = 10;
/// One replica of a partition on this broker.
pub struct Partition {
    id: TopicPartition,
    topic: Arc<str>,
    /// The number of the log directory that holds it, until it moves to another.
    directory: AtomicUsize,
    context: Arc<ReplicaContext>,
    traffic: Arc<ReplicaTraffic>,
    replica: Lock<Replica>,
}

/// What the lock protects.
struct Replica {
    state: PartitionState,
    log: Log,
    delayed_produces: DelayedProduces,
    delayed_fetches: DelayedFetches<FetchNotifier>,
    /// Woken when the low watermark may have risen, or will not be known here any more.
    low_watermark_moved: Arc<Notify>,
    throttled: ThrottledRoles,
    /// How often the log was cut.
    truncations: u64,
    /// The value of `cuts` when the empty log last got its leader's producers.
    producers_seeded: Option<u64>,
    /// How often the log moved to another directory.
    moves: u64,
    loads: BTreeMap<BrokerId, prefetching::FollowerPrefetch>,
    /// When the controller was last told that stored bytes are not what was written, if they are not. The log is used as
    /// far as it can be read, until the controller says that another replica has it all.
    corruption_reported_at: Option<MonotonicMillis>,
    /// Whether the log stands still, for its copy is about to take its place.
    is_frozen: bool,
    /// How many removals of segments are not durable yet: until then the log refuses appends.
    pending_syncs: usize,
    /// Whether a flush runs that an append has asked for.
    is_flushing: bool,
    /// Woken when one has ended, or none will.
    flush_ended: Arc<Notify>,
    /// Whether the log is being truncated to a record that is missing.
    is_truncating: bool,
    /// What was set aside of what a truncation is about to take.
    quarantine: quarantine::QuarantineState,
    /// The last leader epoch in which the leader had everything that is here.
    agreed_epoch: Option<LeaderEpoch>,
}

/// What a partition update came to.
pub enum UpdateResult {
    /// Nothing: it was old.
    Ignored,
    /// The replica was elected in an earlier leader epoch than its log has. The controller must raise the epoch.
    BehindLog,
    /// The replica leads, as before.
    StillLeader,
    /// The replica was elected. It leads once this has ended.
    Elected(PendingElection),
    /// The replica follows.
    Follows {
        /// Whether the leader epoch is new: then copying begins anew.
        new_epoch: bool,
        /// In which leader epoch.
        leader_epoch: LeaderEpoch,
        /// Whom, if there is a leader.
        leader: Option<BrokerId>,
    },
}

/// An election of this replica, until the first offset of its epoch is durable.
pub struct PendingElection {
    partition: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    durable: SyncTask,
    /// Where the log was then.
    directory: usize,
}

/// Where a replica stands, for whoever looks on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// Whether it leads.
    pub is_leader: bool,
    /// In which leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The first offset kept.
    pub log_start_offset: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// One past the last record.
    pub log_end_offset: Offset,
    /// Bytes of its segments.
    pub size: u64,
}

impl Partition {
    /// A replica whose log was just opened or created. `checkpoint` is the high watermark that was last written down.
    pub fn new(
        id: TopicPartition,
        topic: Arc<str>,
        directory: usize,
        log: Log,
        checkpoint: Option<Offset>,
        context: Arc<ReplicaContext>,
    ) -> Arc<Self> {
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        let checkpoint = checkpoint.unwrap_or(start);
        // What is missing may have been committed, and is not here.
        let clamped = initial_high_watermark(checkpoint, start, log.complete_end_offset());
        let high_watermark = if mutant!("S02") {
            if checkpoint != clamped {
                mutant_diverged!("S02");
            }
            checkpoint
        } else {
            clamped
        };
        sometimes!(checkpoint > end, "a checkpointed high watermark is past the end of the recovered log");
        let join_floor = if mutant!("Z04") { IsrJoinRule::HighWatermark } else { IsrJoinRule::EpochStart };
        let state = PartitionState::new(context.local, context.lag_max, join_floor, (start, end), high_watermark);
        let (delayed_produces, delayed_fetches) = (DelayedProduces::default(), DelayedFetches::default());
        let low_watermark_moved = Arc::default();
        let replica = Replica {
            state,
            log,
            delayed_produces,
            delayed_fetches,
            low_watermark_moved,
            throttled: ThrottledRoles::default(),
            truncations: 0,
            producers_seeded: None,
            moves: 0,
            loads: BTreeMap::new(),
            corruption_reported_at: None,
            is_frozen: false,
            pending_syncs: 0,
            is_flushing: false,
            flush_ended: Arc::default(),
            is_truncating: false,
            agreed_epoch: None,
            quarantine: quarantine::QuarantineState::default(),
        };
        let directory = AtomicUsize::new(directory);
        let traffic = Arc::default();
        Arc::new(Self { id, topic, directory, context, traffic, replica: Lock::new(RANK, replica) })
    }

    /// Which partition.
    pub fn id(&self) -> TopicPartition {
        self.id
    }

    /// The name of its topic.
    pub fn topic(&self) -> &Arc<str> {
        &self.topic
    }

    /// What went through it.
    pub fn traffic(&self) -> &Arc<ReplicaTraffic> {
        &self.traffic
    }

    /// The number of the log directory that holds it.
    pub fn directory(&self) -> usize {
        self.directory.load(Ordering::Acquire)
    }

    /// The name of its directory.
    pub fn directory_name(&self) -> String {
        Log::directory_name(&self.topic, self.id.partition)
    }

    /// `file.delete.delay.ms`
    pub fn file_delete_delay(&self) -> Duration {
        Duration::from_millis(self.replica.lock().log.config().file_delete_delay_ms)
    }

    /// Where it stands.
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

    /// Takes what the metadata says of the partition (`Partition.makeLeader`, `Partition.makeFollower`), and the topic's
    /// settings where they changed with it. Whoever waited on an earlier leader epoch is told at once.
    ///
    /// Both in one step: a leader that took a smaller ISR before the smaller `min.insync.replicas` that goes with it, or a
    /// smaller `min.insync.replicas` before it hears that it leads no more, would let the high watermark pass replicas that
    /// the controller keeps eligible (KIP-966).
    pub fn update(self: &Arc<Self>, update: &PartitionUpdate<'_>, config: Option<ReplicaConfig>) -> UpdateResult {
        let mut replica = self.replica.lock();
        let reconfigured = config.map(|config| replica.set_config(config)).is_some();
        let is_local_leader = update.leader == Some(self.context.local);
        if is_local_leader && replica.log.latest_epoch().is_some_and(|latest| latest > update.leader_epoch) {
            tracing::warn!(
                partition = %self.id, leader_epoch = update.leader_epoch.0,
                "the log has a later leader epoch than the metadata; asking the controller to raise it"
            );
            return UpdateResult::BehindLog;
        }
        let isr = replica.state.isr();
        match replica.state.on_metadata(update, monotonic_now()) {
            RoleTransition::Ignored => {
                if reconfigured {
                    self.reevaluate(&mut replica);
                }
                UpdateResult::Ignored
            }
            RoleTransition::StillLeader => {
                if replica.state.isr() != isr {
                    sometimes!(replica.state.isr().len() < isr.len(), "the ISR shrank");
                    self.emit_isr_committed(&replica);
                }
                self.reevaluate(&mut replica);
                UpdateResult::StillLeader
            }
            RoleTransition::Elected { leader_epoch, start } => {
                self.step_down(&mut replica);
                self.accept_gaps(&mut replica);
                let assigned = replica.log.assign_epoch(leader_epoch, start);
                // A removal that is under way must be durable too, or the first append would be refused.
                let durable = if replica.pending_syncs > 0 { replica.log.flush() } else { assigned };
                // What it has copied and not flushed does not count yet.
                let flushed_to = replica.log.recovery_point();
                drop(self.flush_if_needed(&mut replica, flushed_to));
                UpdateResult::Elected(PendingElection {
                    partition: self.clone(),
                    leader_epoch,
                    durable,
                    directory: self.directory(),
                })
            }
            RoleTransition::Follows { new_epoch, leader } => {
                let leader_epoch = replica.state.leader_epoch();
                if new_epoch {
                    self.step_down(&mut replica);
                    self.truncate_to_high_watermark_if_mutant(&mut replica);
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

    /// Z01 of the bug zoo: the rule before KIP-101. A follower cuts its log to its own high watermark, which is behind what
    /// was acknowledged.
    fn truncate_to_high_watermark_if_mutant(self: &Arc<Self>, replica: &mut LockGuard<'_, Replica>) {
        if !mutant!("Z01") {
            return;
        }
        let high_watermark = replica.state.high_watermark();
        if high_watermark < replica.state.log_end_offset() {
            mutant_diverged!("Z01");
            match replica.log.truncate_to(high_watermark) {
                Ok(durable) => {
                    let (start, end) = (replica.log.log_start_offset(), replica.log.log_end_offset());
                    replica.state.on_truncated(start, end);
                    drop(self.spawn_sync(replica, durable));
                }
                Err(error) => self.fail(replica, &error),
            }
        }
    }

    /// Takes the controller's answer to a proposal. Returns the proposal when it must be sent again.
    pub fn on_isr_response(&self, proposal: &IsrProposal, response: &IsrResponse) -> Option<IsrProposal> {
        let mut replica = self.replica.lock();
        match replica.state.on_isr_response(proposal.id, proposal.leader_epoch, response, monotonic_now()) {
            AlterPartitionResult::Stale | AlterPartitionResult::AwaitsMetadata => None,
            AlterPartitionResult::Retry(retry) => Some(retry),
            AlterPartitionResult::RolledBack => {
                self.reevaluate(&mut replica);
                None
            }
            AlterPartitionResult::Committed => {
                self.emit_isr_committed(&replica);
                self.reevaluate(&mut replica);
                None
            }
        }
    }

    fn emit_isr_committed(&self, replica: &Replica) {
        observe::emit(|| ReplicaEvent::IsrCommitted {
            partition: self.id,
            leader_epoch: replica.state.leader_epoch(),
            partition_epoch: replica.state.partition_epoch(),
            isr: replica.state.isr(),
        });
    }

    /// Time passed: whoever lags leaves the ISR. Called every half `replica.lag.time.max.ms`.
    pub fn tick(&self) {
        let mut replica = self.replica.lock();
        if let Some(proposal) = replica.state.on_tick(monotonic_now()) {
            self.propose(&replica, proposal);
        }
        self.reevaluate(&mut replica);
    }

    /// The metadata of brokers changed: who may join the ISR, and whom the high watermark waits for, may have too.
    pub fn on_brokers_changed(&self) {
        let mut replica = self.replica.lock();
        self.reevaluate(&mut replica);
        replica.low_watermark_moved.notify_waiters();
    }

    /// Takes the topic's settings as they are now.
    pub fn set_config(&self, config: ReplicaConfig) {
        let mut replica = self.replica.lock();
        replica.set_config(config);
        self.reevaluate(&mut replica);
    }

    /// Begins the flush that closed segments, or `flush.ms`, ask for, and returns it.
    pub fn flush_if_due(&self) -> Option<SyncTask> {
        let replica = self.replica.lock();
        let due = !matches!(replica.state.role(), ReplicaRole::Offline) && replica.log.is_flush_due(wall_now());
        due.then(|| replica.log.flush())
    }

    /// Below this everything is on the device.
    pub fn recovery_point(&self) -> Offset {
        self.replica.lock().log.recovery_point()
    }

    /// The checkpoint file holds this recovery point of the log now.
    pub fn recovery_point_stored(&self, stored: Offset) {
        self.replica.lock().log.recovery_point_stored(stored);
    }

    /// Serves nobody any more: whoever waits is told. The log can be closed by [`Self::close`], or its directory renamed.
    pub fn stop(&self) {
        let mut replica = self.replica.lock();
        if !matches!(replica.state.role(), ReplicaRole::Offline) {
            self.step_down(&mut replica);
            replica.state.go_offline();
            observe::emit(|| ReplicaEvent::Stopped { partition: self.id });
        }
    }

    /// Stops, and leaves the log clean: everything durable once the task is done, indexes and producers in their files.
    ///
    /// # Errors
    /// When the disk refuses, or failed before: then the log is not clean.
    pub fn close(&self) -> Result<SyncTask, LogError> {
        self.stop();
        self.replica.lock().log.close()
    }

    /// Stops, and gives the log's directory the name under which it waits to be removed, which is returned.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn delete(&self) -> Result<String, LogError> {
        self.stop();
        self.replica.lock().log.mark_deleted()
    }

    /// The last leader epoch in its log.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.replica.lock().log.latest_epoch()
    }

    /// How much its log has, to compare replicas by.
    pub fn extent(&self) -> LogExtent {
        let log = &self.replica.lock().log;
        let end = log.log_end_offset();
        let epochs = log.epochs();
        let newest = epochs[epochs.len().saturating_sub(EPOCHS_MAX)..].iter();
        LogExtent {
            last_epoch: log.epoch_for(end.plus(-1)),
            end,
            missing: log.missing_offsets(),
            epochs: newest.map(|entry| (entry.leader_epoch, entry.start_offset)).collect(),
        }
    }

    /// Nothing more is written to its directory, which another log may get the name of.
    pub fn abandon(&self) {
        self.stop();
        self.replica.lock().log.abandon();
    }

    /// What to wait for before another log may have the name of this one's directory; nothing where it may at once.
    pub fn pending_io(&self) -> Option<impl Future<Output = ()> + Send + use<>> {
        self.replica.lock().log.wait_for_tasks()
    }

    /// Sees a cut through to the device, whether or not somebody awaits it: until then the log refuses appends.
    fn spawn_sync(self: &Arc<Self>, replica: &mut LockGuard<'_, Replica>, durable: SyncTask) -> task::JoinHandle<()> {
        replica.pending_syncs += 1;
        let (partition, directory) = (self.clone(), self.directory());
        task::spawn(async move {
            let done = durable.await;
            let mut replica = partition.replica.lock();
            replica.pending_syncs -= 1;
            if let Err(error) = done
                && directory == partition.directory()
            {
                partition.fail(&mut replica, &error);
            }
        })
    }

    /// A leader epoch is over: nobody may be told success any more, whatever is in the log (Redpanda #3003).
    fn step_down(&self, replica: &mut LockGuard<'_, Replica>) {
        sometimes!(!replica.delayed_produces.is_empty(), "a produce with acks=all waited when its leader stepped down");
        if mutant!("Z10") && !replica.delayed_produces.is_empty() {
            mutant_diverged!("Z10");
            let high_watermark = replica.state.high_watermark();
            replica.delayed_produces.acknowledge_all(self.id, high_watermark);
        } else {
            replica.delayed_produces.complete_all(Err(AckError::NotLeader));
        }
        replica.wake_all_fetches();
    }

    /// Looks at the high watermark and the ISR again, for what they depend on may have changed.
    fn reevaluate(&self, replica: &mut LockGuard<'_, Replica>) {
        let (now, brokers) = (monotonic_now(), &self.context.image);
        let effects = if mutant!("Z11") {
            // As before KAFKA-13091: the high watermark moves only when a log grows.
            if replica.state.clone().reevaluate(now, brokers).high_watermark.is_some() {
                mutant_diverged!("Z11");
            }
            ReplicaEffects { high_watermark: None, propose: replica.state.propose_expansion(now, brokers) }
        } else {
            replica.state.reevaluate(now, brokers)
        };
        self.apply_effects(replica, effects);
    }

    fn apply_effects(&self, replica: &mut LockGuard<'_, Replica>, effects: ReplicaEffects) {
        if effects.high_watermark.is_some() {
            self.on_high_watermark_raised(replica);
        }
        if let Some(proposal) = effects.propose {
            self.propose(replica, proposal);
        }
    }

    /// Tells everybody who waits for the high watermark, in order.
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
        if state.is_leader() {
            replica.delayed_produces.complete_committed(self.id, high_watermark, state.may_acknowledge());
        }
        replica.delayed_fetches.take_consumers().for_each(|consumer| consumer.notify());
        replica.delayed_fetches.followers_behind(high_watermark).for_each(FetchNotifier::notify_high_watermark);
    }

    fn propose(&self, replica: &Replica, proposal: IsrProposal) {
        let state = &replica.state;
        if let (true, Some(progress)) = (mutant!("Z04"), state.follower_progress()) {
            let joins_early = |(member, _): &(BrokerId, _)| {
                let reached = progress.log_end_offset_of(*member);
                !progress.isr().contains(member) && reached.is_some_and(|reached| reached < progress.epoch_start())
            };
            if proposal.members.iter().any(joins_early) {
                mutant_diverged!("Z04");
            }
        }
        tracing::debug!(partition = %self.id, isr = ?proposal.members, "proposes another ISR");
        observe::emit(|| ReplicaEvent::IsrProposed {
            partition: self.id,
            leader_epoch: proposal.leader_epoch,
            isr: state.isr(),
            proposed: proposal.isr(),
        });
        // A receiver that is gone has stopped already.
        let _ = self.context.proposals.send(QueuedIsrProposal { partition: self.id, proposal });
    }
}

impl Replica {
    /// Something changed that every fetch must look at: its role, or the end of its log.
    fn wake_all_fetches(&mut self) {
        self.delayed_fetches.take_followers().for_each(|follower| follower.notify());
        self.delayed_fetches.take_consumers().for_each(|consumer| consumer.notify());
        self.low_watermark_moved.notify_waiters();
        self.flush_ended.notify_waiters();
    }
}

impl PendingElection {
    /// Waits until the first offset of the epoch is durable, and then leads, unless the epoch is over by then.
    pub async fn finish(self) {
        if buggify!("an election takes its time") {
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
        let image = &partition.context.image;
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
            high_watermark,
        });
        partition.apply_effects(&mut replica, effects);
    }
}

#[cfg(test)]
#[cfg(madsim)]
mod tests;

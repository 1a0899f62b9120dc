//! A [`Replica`], and the [`Partition`] that keeps it behind its lock. Each file below this one has the operations on
//! one subject.

pub mod appending;
pub mod compaction;
mod coordinator_log;
pub mod delayed_produce;
pub mod deletion;
mod failure;
pub mod fetching;
#[cfg(test)]
mod fixture;
pub mod flushing;
mod high_watermark;
mod late_transactions;
mod mirroring;
pub mod moving;
mod offloading;
pub mod offset_lookup;
mod prefetching;
mod producers;
mod quarantine;
mod read_replica;
mod remote_reads;
mod removed_segments;
mod repair;
pub mod replicating;
pub mod roles;
pub mod stalls;
pub mod status;
mod stopping;
mod store_wait;
mod throttling;
mod tiering;
pub mod transactions;
pub mod verifying;
mod watching;

use super::activity::LogActivity;
use super::append_queue::AppendQueue;
use super::changes::{ChangeTracker, TrackedLog};
use super::config::ThrottledRoles;
use super::context::ReplicaContext;
use super::idle::Watcher;
use super::producer_limit::ProducerShare;
use super::purgatory::Purgatory;
use super::remote_session::RemoteSession;
use super::state::{PartitionState, initial_high_watermark};
use super::summary::ReplicaSummary;
use super::transactions::LeaderTransactions;
use crate::metrics::ReplicaTraffic;
use collections::SortedMap;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, Sequence, TopicPartition};
use protocol::transaction::ProducerIdAndEpoch;
use runtime::disk::{DiskLock, Patience, Stalled};
use runtime::sync::{Lock, LockGuard, LockRank, Notify};
use runtime::{mutant, sometimes};
use std::sync::{Arc, Weak, atomic::AtomicU64};
use storage::Log;

/// The handle of one replica on this broker, which all tasks share.
///
/// It has what is known without the lock, and the operations that take the lock several times. For anything else,
/// [`Self::lock`] returns the [`Replica`].
pub struct Partition {
    id: TopicPartition,
    topic: Arc<str>,
    changes: Arc<ChangeTracker>,
    context: Arc<ReplicaContext>,
    traffic: Arc<ReplicaTraffic>,
    shared: Arc<SharedState>,
    append_queue: Arc<AppendQueue>,
    replica: DiskLock<Replica>,
}

/// A replica while its lock is held: its state, its log and its delayed requests.
///
/// Some operations return a value that takes the lock when it is dropped, such as a delayed produce or a guard. Release
/// the lock before that.
pub struct Replica {
    id: TopicPartition,
    topic: Arc<str>,
    /// For the tasks and waits that outlast a hold of the lock.
    partition: Weak<Partition>,
    changes: Arc<ChangeTracker>,
    context: Arc<ReplicaContext>,
    traffic: Arc<ReplicaTraffic>,
    shared: Arc<SharedState>,

    state: PartitionState,
    activity: LogActivity,
    transactions: LeaderTransactions,
    log: TrackedLog,
    /// `None` unless the topic is tiered and this replica is elected.
    remote: Option<Box<RemoteSession>>,
    /// Whether nothing has shown since the broker's start that the log is not an old copy: see [`store_wait`].
    may_be_restored: bool,
    /// The offset after the last batch for whose commit a request has waited.
    awaited_end: Offset,
    /// The leader epochs before the last leaderless one, of which only the first may have begun with an unclean election.
    clean_epochs: Option<std::ops::Range<LeaderEpoch>>,
    /// The last leader epoch in which this log was a prefix of the leader's.
    agreed_epoch: Option<LeaderEpoch>,
    /// The number of the log's truncations when the empty log was last seeded with the leader's producer state.
    producers_seeded: Option<u64>,
    /// The leader epoch in which this mirror has appended a lead-in that is not committed yet, and the offset after it.
    pending_lead_in: Option<(LeaderEpoch, Offset)>,
    /// The log start offset that the log would have after a crash.
    checkpointed_start: Offset,
    producer_share: ProducerShare,
    throttled: ThrottledRoles,

    purgatory: Purgatory,
    /// The fetch sessions that skip this replica until it changes.
    watchers: Vec<Watcher>,
    prefetches: SortedMap<BrokerId, FollowerPrefetch>,
    /// A copy of the shared summary, which spares its lock while nothing changes.
    published: ReplicaSummary,
}

/// What the holder of a replica's lock exchanges with the tasks that do not have it.
struct SharedState {
    summary: Lock<ReplicaSummary>,
    /// The lowest sequence number of each producer that failed during a stall, until the replica's lock is free again.
    stalled_batches: Lock<SortedMap<ProducerIdAndEpoch, Sequence>>,
    /// Notified when the low watermark may have advanced, or this replica may no longer be the leader.
    low_watermark_moved: Notify,
    /// Notified when a flush, also that of a new leader epoch, completes or can no longer complete.
    flush_ended: Notify,
    /// Notified when a request begins to wait for a sync that may have been put off.
    sync_awaited: Notify,
    /// Notified when the log is no longer frozen.
    unfrozen: Notify,
    /// The monotonic time, in milliseconds, until which a coordinator waits for the frozen log; otherwise zero.
    frozen_wait_until_ms: AtomicU64,
}

/// The state of a background prefetch for one follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FollowerPrefetch {
    Running,
    /// The next fetch may block on the disk, so that it either makes progress or hits the I/O error.
    Completed,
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
        let state = initial_state(&log, checkpoint, &context);
        log.release_transactions(state.high_watermark());
        let disk = log.disk().clone();
        let checkpointed_start = log.log_start_offset();
        let changes = Arc::new(ChangeTracker::new(id, directory, context.jobs.clone()));
        let traffic = Arc::new(ReplicaTraffic::default());
        let shared = Arc::new(SharedState {
            summary: Lock::new(LockRank::Innermost, ReplicaSummary::default()),
            stalled_batches: Lock::new(LockRank::StalledBatches, SortedMap::new()),
            low_watermark_moved: Notify::new(),
            flush_ended: Notify::new(),
            sync_awaited: Notify::new(),
            unfrozen: Notify::new(),
            frozen_wait_until_ms: AtomicU64::new(0),
        });
        Arc::new_cyclic(|partition| {
            let mut replica = Replica {
                id,
                topic: topic.clone(),
                partition: partition.clone(),
                changes: changes.clone(),
                context: context.clone(),
                traffic: traffic.clone(),
                shared: shared.clone(),
                state,
                activity: LogActivity::default(),
                transactions: LeaderTransactions::default(),
                log: TrackedLog::new(log, changes.clone()),
                remote: None,
                may_be_restored: true,
                awaited_end: Offset::ZERO,
                clean_epochs: None,
                agreed_epoch: None,
                producers_seeded: None,
                pending_lead_in: None,
                checkpointed_start,
                producer_share: context.producers.new_share(),
                throttled: ThrottledRoles::default(),
                purgatory: Purgatory::new(id),
                watchers: Vec::new(),
                prefetches: SortedMap::new(),
                published: ReplicaSummary::default(),
            };
            replica.publish_summary();
            let replica = DiskLock::new(LockRank::Partition, disk, replica).with_release_hook(Replica::before_release);
            Self { id, topic, changes, context, traffic, shared, append_queue: Arc::default(), replica }
        })
    }

    /// Locks the replica for a task that works for it alone, or only for its log directory. Such a task may wait for
    /// a hung disk.
    ///
    /// # Errors
    /// Only [`Stalled::Permanent`]. The replica is then offline until the broker restarts.
    #[track_caller]
    pub fn lock(&self) -> Result<LockGuard<'_, Replica>, Stalled> {
        self.replica.lock(Patience::UntilLost)
    }

    /// Locks the replica for a task that also works for other replicas. It waits for a slow write, but not for a hung
    /// disk.
    ///
    /// # Errors
    /// If the replica is [stalled](stalls).
    #[track_caller]
    pub fn lock_unless_stalled(&self) -> Result<LockGuard<'_, Replica>, Stalled> {
        self.replica.lock(Patience::UntilStalled)
    }

    /// Locks the replica for a task that can come back after [`Self::released`]. It waits for at most 10 ms.
    ///
    /// # Errors
    /// Also if the replica is only busy with a slow write, for which no client may get an error.
    #[track_caller]
    pub fn lock_unless_busy(&self) -> Result<LockGuard<'_, Replica>, Stalled> {
        self.replica.lock(Patience::UntilBusy)
    }

    /// Locks the replica for an append that cannot await [`Self::append_when_ready`]. After a slow write, it first
    /// gives the readers their turn.
    ///
    /// # Errors
    /// If that would take longer than `patience` allows.
    #[track_caller]
    pub fn lock_to_write(&self, patience: Patience) -> Result<LockGuard<'_, Replica>, Stalled> {
        self.replica.lock_to_write(patience)
    }

    /// On a simulated disk that is slow, waits for as long as an append would block its caller.
    pub async fn simulated_write_time(&self) {
        self.replica.simulated_write_time().await;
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

    /// Returns the replica's handle on the lists of the periodic jobs.
    pub fn changes(&self) -> &ChangeTracker {
        &self.changes
    }
}

impl std::fmt::Debug for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Partition").field("id", &self.id).field("topic", &self.topic).finish_non_exhaustive()
    }
}

impl Replica {
    /// Returns the role, the epochs and the offsets.
    pub fn state(&self) -> &PartitionState {
        &self.state
    }

    /// Returns the work in progress on the log.
    pub fn activity(&self) -> &LogActivity {
        &self.activity
    }

    /// Returns the log. Only the replica's own operations change it.
    pub fn log(&self) -> &Log {
        &self.log
    }

    fn partition(&self) -> Arc<Partition> {
        self.partition.upgrade().expect("the holder of the lock has borrowed the partition")
    }

    fn directory(&self) -> usize {
        self.changes.directory()
    }

    fn directory_name(&self) -> String {
        Log::directory_name(&self.topic, self.id.partition)
    }

    /// Runs before each release of the lock, and so sees every change.
    fn before_release(&mut self) {
        self.apply_tiering_config();
        self.update_remote_session();
        self.end_watches();
        self.publish_summary();
    }
}

#[mutant("checkpoint-without-clamp", high_watermark => checkpoint)]
#[mutant("lag-limit-too-long", context.lag_max => context.lag_max * 5)]
fn initial_state(log: &Log, checkpoint: Option<Offset>, context: &ReplicaContext) -> PartitionState {
    let start = log.log_start_offset();
    let end = log.log_end_offset();
    let checkpoint = checkpoint.unwrap_or(start);
    sometimes!(checkpoint > end, "checkpointed high watermark exceeds the recovered log end offset");
    let high_watermark = initial_high_watermark(checkpoint, start, end);
    PartitionState::new(context.local, context.lag_max, (start, end), high_watermark)
}

//! State shared by all replicas of a broker: the broker id, the latest metadata, and channels to the higher layers.
//!
//! This module makes no decisions. Created by [`crate::replica_manager`] and read under a partition's lock.

use super::changes::JobLists;
use super::isr::{BrokerLookup, IsrProposal};
use super::producer_limit::ProducerLimit;
use super::sync_schedule::SyncSchedule;
use crate::clock::SharedExpiryClock;
use crate::current_image::CurrentImage;
use crate::remote_storage::RemoteStorage;
use crate::throttle::Throttles;
use protocol::ids::{BrokerEpoch, BrokerId, DirectoryId, LeaderEpoch, TopicPartition};
use runtime::disk::Disk;
use runtime::sync::{Lock, LockRank, Notify, Semaphore, mpsc, oneshot};
use std::sync::Arc;
use std::time::Duration;
use storage::journal::Journal;

/// The maximum number of concurrent quarantine copies per log directory.
pub const QUARANTINE_COPIES_MAX: usize = 4;

/// What the current image says about the brokers of one partition.
pub(super) struct PartitionBrokers<'a> {
    image: &'a CurrentImage,
    partition: TopicPartition,
    syncs_on_one_machine: bool,
}

impl BrokerLookup for PartitionBrokers<'_> {
    fn broker_epoch(&self, broker_id: BrokerId) -> Option<BrokerEpoch> {
        self.image.broker_epoch(broker_id)
    }

    fn is_active(&self, broker_id: BrokerId) -> bool {
        self.image.is_active(broker_id)
    }

    fn is_eligible_leader(&self, broker_id: BrokerId) -> bool {
        self.image.get().partition(self.partition).is_some_and(|state| state.elr.contains(&broker_id))
    }

    fn has_offline_replica(&self, broker_id: BrokerId) -> bool {
        self.image.has_offline_replica(self.partition, broker_id)
    }

    fn must_sync(&self, brokers: impl Iterator<Item = BrokerId>) -> bool {
        self.syncs_on_one_machine && self.image.are_on_one_machine(brokers)
    }
}

/// An ISR proposal that is queued for an AlterPartition request.
#[derive(Clone, Debug)]
pub struct QueuedIsrProposal {
    /// The partition whose ISR is to change.
    pub partition: TopicPartition,
    /// The proposed ISR.
    pub proposal: IsrProposal,
}

/// The log directory of a replica, to be reported to the controller with AssignReplicasToDirs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirAssignment {
    /// The partition of the local replica.
    pub partition: TopicPartition,
    /// The log directory that holds the replica, `DirectoryId::ZERO` at the end of a move, or `DirectoryId::LOST`.
    pub directory: DirectoryId,
}

/// A log that has gone offline after an I/O error.
#[derive(Clone, Copy, Debug)]
pub struct FailedLog {
    /// The index of its log directory.
    pub directory: usize,
    /// Whether the error was a lack of space.
    pub is_disk_full: bool,
}

/// A request to checkpoint the high watermarks of a log directory at once. It is dropped when the write has ended.
pub type CheckpointRequest = oneshot::Sender<()>;

/// What the logs of one log directory share to sync their records.
pub struct DirectorySyncs {
    /// The journal, which is used only once the cluster has its feature.
    pub journal: Arc<Journal>,
    pub(super) schedule: Lock<SyncSchedule>,
}

impl DirectorySyncs {
    /// Returns the state of the log directory with this index, whose journal reports a failure to `failures`.
    pub fn new(directory: usize, disk: Disk, failures: mpsc::UnboundedSender<FailedLog>) -> Self {
        let on_failure = move || {
            // The send fails only if the receiver has already stopped.
            let _ = failures.send(FailedLog { directory, is_disk_full: false });
        };
        Self {
            journal: Journal::new(disk, on_failure),
            schedule: Lock::new(LockRank::Journal, SyncSchedule::default()),
        }
    }
}

/// The state shared by all replicas of one broker.
pub struct ReplicaContext {
    /// This broker's id.
    pub local: BrokerId,
    /// The value of `replica.lag.time.max.ms`.
    pub lag_max: Duration,
    /// The value of `gregor.single.machine.sync.enable`.
    pub syncs_on_one_machine: bool,
    /// The value of `transaction.max.timeout.ms`.
    pub transaction_timeout_max_ms: u64,
    /// The latest metadata image.
    pub image: Arc<CurrentImage>,
    /// The queue of ISR proposals for the controller.
    pub proposals: mpsc::UnboundedSender<QueuedIsrProposal>,
    /// The queue of failed logs, each of which takes its log directory offline.
    pub failures: mpsc::UnboundedSender<FailedLog>,
    /// The queue of directory assignments for replicas without a log, or not in the directory that the metadata
    /// lists.
    pub assignments: mpsc::UnboundedSender<DirAssignment>,
    /// The rate limits for throttled replicas.
    pub throttles: Throttles,
    /// The limit on producer state.
    pub producers: Arc<ProducerLimit>,
    /// The clock for retention and expiration.
    pub expiry: Arc<SharedExpiryClock>,
    /// One semaphore per log directory, which limits concurrent quarantine copies.
    pub quarantine_permits: Vec<Semaphore>,
    /// The journal and the schedule of each log directory.
    pub syncs: Vec<DirectorySyncs>,
    /// One queue of checkpoint requests per log directory.
    pub checkpoint_requests: Vec<mpsc::UnboundedSender<CheckpointRequest>>,
    /// The queue of replicas whose logs must be rebuilt.
    pub repairs: mpsc::UnboundedSender<TopicPartition>,
    /// Notified when a hosted partition loses its leader or needs another one, or when a leaderless replica is added.
    pub leader_lost: Notify,
    /// The replicas that each periodic job must visit.
    pub jobs: Arc<JobLists>,
    /// The object store of tiered storage.
    pub remote: Arc<RemoteStorage>,
}

impl ReplicaContext {
    pub(super) fn brokers_of(&self, partition: TopicPartition) -> PartitionBrokers<'_> {
        PartitionBrokers { image: &self.image, partition, syncs_on_one_machine: self.syncs_on_one_machine }
    }

    /// Returns the journal of a log directory, unless an earlier build may still run on it.
    #[runtime::mutant("journal-before-upgrade", self.image.has_journal() => true)]
    pub(super) fn journal(&self, directory: usize) -> Option<&Arc<Journal>> {
        self.image.has_journal().then(|| &self.syncs[directory].journal)
    }

    /// Returns the leader epoch of a partition's last unclean election.
    pub fn unclean_epoch(&self, tp: TopicPartition) -> Option<LeaderEpoch> {
        self.image.get().partition(tp)?.unclean_epoch
    }
}

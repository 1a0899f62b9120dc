//! State shared by all replicas of a broker: the broker id, the latest metadata, and channels to the higher layers.
//!
//! This module makes no decisions. Created by [`crate::replica_manager`] and read under a partition's lock.

use super::changes::JobLists;
use super::isr::{BrokerLookup, IsrProposal};
use super::producer_limit::ProducerLimit;
use crate::expiry::ExpiryClock;
use crate::remote_storage::RemoteStorage;
use crate::throttle::Throttles;
use metadata::image::Image;
use protocol::ids::{BrokerEpoch, BrokerId, DirectoryId, LeaderEpoch, MonotonicMillis, TopicPartition, WallMillis};
use protocol::internal::{MetadataCheckpoint, MetadataPosition};
use runtime::sync::{Lock, LockRank, Notify, Semaphore, mpsc};
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of concurrent quarantine copies per log directory.
pub const QUARANTINE_COPIES_MAX: usize = 4;

/// The most recently published metadata image, and the checkpoint in the last AlterPartition response.
pub struct CurrentImage(Lock<Arc<Image>>, Lock<Option<MetadataCheckpoint>>);

impl Default for CurrentImage {
    fn default() -> Self {
        Self(Lock::new(LockRank::Image, Arc::default()), Lock::new(LockRank::Image, None))
    }
}

impl CurrentImage {
    /// Returns the image. This only clones an `Arc`.
    pub fn get(&self) -> Arc<Image> {
        self.0.lock().clone()
    }

    /// Replaces the image.
    pub fn set(&self, image: Arc<Image>) {
        *self.0.lock() = image;
    }

    /// Replaces the checkpoint of the last AlterPartition response.
    pub fn set_response_checkpoint(&self, checkpoint: Option<MetadataCheckpoint>) {
        *self.1.lock() = checkpoint;
    }

    /// Returns that checkpoint, unless the image has reached it.
    pub fn checkpoint_ahead(&self) -> Option<MetadataCheckpoint> {
        let checkpoint = *self.1.lock();
        checkpoint.filter(|checkpoint| !self.get().history().contains(checkpoint.position))
    }

    /// Returns the checkpoint of the latest metadata on which the replicas may have acted.
    pub fn checkpoint(&self) -> MetadataCheckpoint {
        self.checkpoint_ahead().unwrap_or_else(|| self.get().checkpoint())
    }

    /// Returns only the position of [`Self::checkpoint`], which takes no pass over the partitions.
    pub fn position(&self) -> MetadataPosition {
        self.checkpoint_ahead().map_or_else(|| self.get().history().position(), |checkpoint| checkpoint.position)
    }

    /// Returns the epoch of the broker's registration, whether or not the broker is fenced.
    pub fn broker_epoch(&self, broker_id: BrokerId) -> Option<BrokerEpoch> {
        self.0.lock().broker(broker_id).map(|broker| broker.epoch)
    }
}

/// What the current image says about the brokers of one partition.
pub(super) struct PartitionBrokers<'a> {
    image: &'a CurrentImage,
    partition: TopicPartition,
}

impl BrokerLookup for PartitionBrokers<'_> {
    fn broker_epoch(&self, broker_id: BrokerId) -> Option<BrokerEpoch> {
        self.image.broker_epoch(broker_id)
    }

    fn is_active(&self, broker_id: BrokerId) -> bool {
        self.image.0.lock().is_active(broker_id)
    }

    fn has_offline_replica(&self, broker_id: BrokerId) -> bool {
        let image = self.image.0.lock();
        image.partition(self.partition).is_some_and(|state| !image.is_online(state, broker_id))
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

/// The state shared by all replicas of one broker.
pub struct ReplicaContext {
    /// This broker's id.
    pub local: BrokerId,
    /// The value of `replica.lag.time.max.ms`.
    pub lag_max: Duration,
    /// The value of `transaction.max.timeout.ms`.
    pub transaction_timeout_max_ms: u64,
    /// The latest metadata image.
    pub image: CurrentImage,
    /// The queue of ISR proposals for the controller.
    pub proposals: mpsc::UnboundedSender<QueuedIsrProposal>,
    /// The queue of failed log directories, by index.
    pub failures: mpsc::UnboundedSender<usize>,
    /// The queue of directory assignments for replicas without a log, or not in the directory that the metadata
    /// lists.
    pub assignments: mpsc::UnboundedSender<DirAssignment>,
    /// The rate limits for throttled replicas.
    pub throttles: Throttles,
    /// The limit on producer state.
    pub producers: Arc<ProducerLimit>,
    /// The clock for retention and expiration.
    pub expiry: SharedExpiryClock,
    /// One semaphore per log directory, which limits concurrent quarantine copies.
    pub quarantine_permits: Vec<Semaphore>,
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
        PartitionBrokers { image: &self.image, partition }
    }

    /// Returns the leader epoch of a partition's last unclean election.
    pub fn unclean_epoch(&self, tp: TopicPartition) -> Option<LeaderEpoch> {
        self.image.get().partition(tp)?.unclean_epoch
    }
}

/// The clock by which records, producers and offsets expire: the wall clock without unconfirmed jumps.
pub struct SharedExpiryClock(Lock<ExpiryClock>);

impl Default for SharedExpiryClock {
    fn default() -> Self {
        let clock = Self(Lock::new(LockRank::ExpiryClock, ExpiryClock::default()));
        // Jumps are measured from the first reading, and the wall clock is most often stepped just after boot.
        clock.now();
        clock
    }
}

impl SharedExpiryClock {
    /// Returns the current time. Call it at least every few seconds.
    pub fn now(&self) -> WallMillis {
        self.0.lock().now(wall_now(), monotonic_now())
    }
}

/// Returns the node's monotonic time.
pub fn monotonic_now() -> MonotonicMillis {
    MonotonicMillis(runtime::time::now().as_millis())
}

/// Returns the node's wall-clock time.
pub fn wall_now() -> WallMillis {
    WallMillis(runtime::time::wall_now())
}

//! What every replica of a broker shares: who the broker is, the newest metadata, and the ways to what stands above.
//!
//! It never decides anything. Made by [`crate::partitions`], read under a partition's lock.

use super::isr::{BrokerLookup, IsrProposal};
use crate::expiry::ExpiryClock;
use crate::throttle::Throttles;
use metadata::image::Image;
use protocol::ids::{BrokerEpoch, BrokerId, DirectoryId, MonotonicMillis, TopicPartition, WallMillis};
use runtime::sync::{Lock, Semaphore, mpsc};
use std::sync::Arc;
use std::time::Duration;

/// The rank of the image's lock: taken under a partition's, and none under it.
const RANK: u8 = 20;
/// The rank of the lock of the clock for what expires: nothing is taken under it.
const EXPIRY_RANK: u8 = 100;

/// The newest image that was published.
pub struct CurrentImage(Lock<Arc<Image>>);

impl Default for CurrentImage {
    fn default() -> Self {
        Self(Lock::new(RANK, Arc::default()))
    }
}

impl CurrentImage {
    /// The image. Cheap.
    pub fn get(&self) -> Arc<Image> {
        self.0.lock().clone()
    }

    /// Replaces the image.
    pub fn set(&self, image: Arc<Image>) {
        *self.0.lock() = image;
    }
}

impl BrokerLookup for CurrentImage {
    fn broker_epoch(&self, broker_id: BrokerId) -> Option<BrokerEpoch> {
        self.0.lock().broker(broker_id).map(|broker| broker.epoch)
    }

    fn is_active(&self, broker_id: BrokerId) -> bool {
        self.0.lock().is_active(broker_id)
    }
}

/// A proposal on its way to the controller.
#[derive(Clone, Debug)]
pub struct QueuedIsrProposal {
    /// Whose in-sync replicas.
    pub partition: TopicPartition,
    /// Which ones.
    pub proposal: IsrProposal,
}

/// Where a replica is, to be told to the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirAssignment {
    /// Which replica of this broker.
    pub partition: TopicPartition,
    /// In which directory.
    pub directory: DirectoryId,
}

/// What the replicas of one broker share.
pub struct ReplicaContext {
    /// This broker.
    pub local: BrokerId,
    /// `replica.lag.time.max.ms`
    pub lag_max: Duration,
    /// The newest metadata.
    pub image: CurrentImage,
    /// Where proposals go.
    pub proposals: mpsc::UnboundedSender<QueuedIsrProposal>,
    /// Where the number of a log directory goes whose disk failed.
    pub failures: mpsc::UnboundedSender<usize>,
    /// Where it goes that a replica is in another directory than the controller thinks, or damaged.
    pub assignments: mpsc::UnboundedSender<DirAssignment>,
    /// How fast named replicas may be copied.
    pub throttles: Throttles,
    /// What time it is for whatever expires.
    pub expiry: SharedExpiryClock,
    /// For each log directory the right to set records aside: a few replicas at a time do.
    pub quarantine_permits: Vec<Semaphore>,
}

/// How many replicas of a log directory set records aside at a time.
pub const QUARANTINE_COPIES_MAX: usize = 4;

/// The time by which records, producers and offsets expire: the wall clock, but for jumps that nothing else confirms.
pub struct SharedExpiryClock(Lock<ExpiryClock>);

impl Default for SharedExpiryClock {
    fn default() -> Self {
        let clock = Self(Lock::new(EXPIRY_RANK, ExpiryClock::default()));
        // Jumps count from the first reading, and a clock is most often set just after a machine has started.
        clock.now();
        clock
    }
}

impl SharedExpiryClock {
    /// What time it is. Ask at least every few seconds.
    pub fn now(&self) -> WallMillis {
        self.0.lock().now(wall_now(), monotonic_now())
    }
}

/// The node's monotonic clock.
pub fn monotonic_now() -> MonotonicMillis {
    MonotonicMillis(runtime::time::now().as_millis())
}

/// The node's wall clock.
pub fn wall_now() -> WallMillis {
    WallMillis(runtime::time::wall_now())
}

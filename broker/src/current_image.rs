//! The metadata on which a broker's replicas act, for the code that reads it under a lock or in the background.
//!
//! [`crate::replica_manager`] sets each image before it applies that image to the replicas.

use metadata::image::Image;
use protocol::ids::{BrokerEpoch, BrokerId, TopicPartition};
use protocol::internal::{MetadataCheckpoint, MetadataPosition};
use runtime::sync::{Lock, LockRank};
use std::sync::Arc;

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

    /// Returns [`Image::is_active`] for the broker.
    pub fn is_active(&self, broker_id: BrokerId) -> bool {
        self.0.lock().is_active(broker_id)
    }

    /// Returns whether the partition exists, and [`Image::is_online`] is false for its replica on the broker.
    pub fn has_offline_replica(&self, tp: TopicPartition, broker_id: BrokerId) -> bool {
        let image = self.0.lock();
        image.partition(tp).is_some_and(|state| !image.is_online(state, broker_id))
    }
}

//! The metadata on which a broker's replicas act, for the code that reads it under a lock or in the background.
//!
//! [`crate::replica_manager`] sets each image before it applies that image to the replicas.

use metadata::{delta::MetadataChanges, image::Image};
use protocol::ids::{BrokerEpoch, BrokerId, MetadataOffset, TopicPartition};
use protocol::internal::{MetadataCheckpoint, MetadataPosition};
use runtime::sync::{Lock, LockRank};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

/// The most recently published metadata image, and the checkpoint in the last AlterPartition response.
pub struct CurrentImage {
    image: Lock<Arc<Image>>,
    response_checkpoint: Lock<Option<MetadataCheckpoint>>,
    visible_topics_changed_at: AtomicI64,
    has_journal: AtomicBool,
}

impl Default for CurrentImage {
    fn default() -> Self {
        Self {
            image: Lock::new(LockRank::Image, Arc::default()),
            response_checkpoint: Lock::new(LockRank::Image, None),
            visible_topics_changed_at: AtomicI64::new(0),
            has_journal: AtomicBool::new(false),
        }
    }
}

impl CurrentImage {
    /// Returns the image. This only clones an `Arc`.
    pub fn get(&self) -> Arc<Image> {
        self.image.lock().clone()
    }

    /// Replaces the image, from which the new one differs by `changes`.
    pub fn set(&self, image: Arc<Image>, changes: &MetadataChanges) {
        if changes.acls || !changes.topics_created.is_empty() || !changes.topics_removed.is_empty() {
            self.visible_topics_changed_at.store(image.offset().0, Ordering::Release);
        }
        self.has_journal.store(image.features.has_journal(), Ordering::Relaxed);
        *self.image.lock() = image;
    }

    /// Returns whether the cluster lets brokers use a journal. Each sync asks, so this takes no lock.
    pub fn has_journal(&self) -> bool {
        self.has_journal.load(Ordering::Relaxed)
    }

    /// Returns the offset of the last image in which a topic or an ACL was created or deleted. Since then, every
    /// principal has seen the same topic names.
    pub fn visible_topics_changed_at(&self) -> MetadataOffset {
        MetadataOffset(self.visible_topics_changed_at.load(Ordering::Acquire))
    }

    /// Replaces the checkpoint of the last AlterPartition response.
    pub fn set_response_checkpoint(&self, checkpoint: Option<MetadataCheckpoint>) {
        *self.response_checkpoint.lock() = checkpoint;
    }

    /// Returns that checkpoint, unless the image has reached it.
    pub fn checkpoint_ahead(&self) -> Option<MetadataCheckpoint> {
        let checkpoint = *self.response_checkpoint.lock();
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
        self.image.lock().broker(broker_id).map(|broker| broker.epoch)
    }

    /// Returns [`Image::is_active`] for the broker.
    pub fn is_active(&self, broker_id: BrokerId) -> bool {
        self.image.lock().is_active(broker_id)
    }

    /// Returns [`Image::are_on_one_machine`] for the brokers.
    pub fn are_on_one_machine(&self, brokers: impl IntoIterator<Item = BrokerId>) -> bool {
        self.image.lock().are_on_one_machine(brokers)
    }

    /// Returns whether the partition exists, and [`Image::is_online`] is false for its replica on the broker.
    pub fn has_offline_replica(&self, tp: TopicPartition, broker_id: BrokerId) -> bool {
        let image = self.image.lock();
        image.partition(tp).is_some_and(|state| !image.is_online(state, broker_id))
    }
}

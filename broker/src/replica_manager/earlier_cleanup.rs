//! Keeps a restore of the metadata from deleting records by a retention or a `cleanup.policy` that has changed since the backup.
//!
//! The broker appends each topic's cleanup configs to its metadata checkpoint. If the controllers turn out to lack the metadata of
//! that checkpoint, it asks them to raise each limit that is now lower. Until its own metadata shows that, it neither deletes
//! nor compacts that topic, and keeps the checkpoint, so that a crash does not make it forget.

mod cleanup;

pub(super) use cleanup::EarlierCleanup;

use super::ReplicaManager;
use crate::{controller_link::ControllerLink, forwarding, metadata_cache::MetadataCache};
use cleanup::CleanupChange;
use metadata::image::Image;
use protocol::error_code::ErrorCode;
use protocol::ids::TopicId;
use runtime::time;
use std::{sync::Arc, time::Duration};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

impl ReplicaManager {
    /// Asks the controller for the configs that keep what the topics have kept so far. Call it once the metadata has this
    /// broker's registration. Returns at once, unless the metadata was restored.
    pub(crate) async fn keep_earlier_cleanup(&self, metadata: &MetadataCache, controllers: &Arc<ControllerLink>) {
        let image = self.context.image.get();
        let changes = self.earlier_cleanup.lock().changes(&image, &self.properties);
        for CleanupChange { topic_id, topic, configs } in changes {
            let result = loop {
                let deadline = time::now() + REQUEST_TIMEOUT;
                match forwarding::set_configs(controllers, Some(&topic), &configs, deadline).await {
                    Err((code, _)) if code.is_retriable() && code != ErrorCode::UnknownTopicOrPartition => {}
                    result => break result,
                }
                time::sleep(RETRY_PAUSE).await;
            };
            let offset = match result {
                Ok(offset) => offset,
                Err((code, reason)) => {
                    tracing::error!(
                        topic, ?configs, %code, reason,
                        "broker deletes no records of a topic until it has the configs that the restored metadata lacks: set them"
                    );
                    continue;
                }
            };
            tracing::warn!(
                topic,
                ?configs,
                "broker sets configs again: those of the restored metadata delete more records"
            );

            // From then on, a shorter retention is an operator's choice.
            let has_change = |image: &Image| offset.is_some_and(|offset| image.offset() >= offset);
            metadata.wait_until(time::now() + REQUEST_TIMEOUT, has_change).await;
            if has_change(&self.context.image.get()) {
                self.earlier_cleanup.lock().forget(topic_id);
            }
        }
    }

    /// Returns the topics whose configs would delete records that the broker has kept before a restore of the metadata.
    pub(super) fn topics_to_spare(&self) -> Vec<TopicId> {
        if !self.replicas.lock().is_active {
            return Vec::new();
        }
        let image = self.context.image.get();
        let changes = self.earlier_cleanup.lock().changes(&image, &self.properties);
        changes.iter().map(|change| change.topic_id).collect()
    }
}

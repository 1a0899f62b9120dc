//! Notices brokers that do not share one object store, as when a directory is not mounted on one of them.
//!
//! Each of those stores works, so no request fails. But after a failover the new leader lacks what the old one has
//! offloaded. Every broker therefore leaves an empty object with its id, and looks for those of the other active brokers.
//! Its leaders apply the local retention only if it has found them all.

use super::{RemoteError, RemoteStorage};
use crate::current_image::CurrentImage;
use bytes::Bytes;
use collections::SortedMap;
use protocol::ids::{BrokerId, TermId};
use runtime::objects::PutCondition;
use runtime::time::{self, Instant};
use std::time::Duration;

/// What one broker has seen of the others.
pub(super) struct PresenceCheck {
    local: BrokerId,
    absent_since: SortedMap<BrokerId, Instant>,
}

impl PresenceCheck {
    pub(super) fn new(local: BrokerId) -> Self {
        Self { local, absent_since: SortedMap::new() }
    }

    /// Writes this broker's object if the store lacks it. Fails if that of another has been missing for `timeout`.
    pub(super) async fn run(
        &mut self,
        remote: &RemoteStorage,
        current_image: &CurrentImage,
        quorum_id: TermId,
        timeout: Duration,
    ) -> Result<(), RemoteError> {
        // After an outage, the others get the full time again.
        let previous = std::mem::take(&mut self.absent_since);

        let folder = format!("{quorum_id}/brokers");
        let present = remote.list(&folder).await?.objects;
        if !present.contains(&self.local.to_string()) {
            let key = format!("{folder}/{}", self.local);
            remote.put(&key, Bytes::new(), PutCondition::Always).await?;
        }

        let image = current_image.get();
        for (id, _) in image.brokers() {
            if id != self.local && image.is_active(id) && !present.contains(&id.to_string()) {
                let since = previous.get(&id).copied().unwrap_or_else(time::now);
                self.absent_since.insert(id, since);
            }
        }
        remote.health.lock().is_shared = self.absent_since.is_empty();

        match self.absent_since.iter().find(|(_, since)| since.elapsed() > timeout) {
            Some((absent, _)) => Err(RemoteError::NotShared { local: self.local, absent: *absent }),
            None => Ok(()),
        }
    }
}

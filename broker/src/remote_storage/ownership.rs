//! Keeps a copy of the cluster, made from its disks or from a backup of its metadata, from changing the object store.
//!
//! A copy has all the ids of the original, but lacks the metadata records that the original has written since. There is
//! one at least every minute. So the brokers keep their position in the metadata log in the [`OwnerRecord`], and a broker
//! changes nothing in the store until its own metadata contains that position.
//!
//! A cluster whose metadata was restored cannot be told from a copy. It waits for an operator to delete the record.

use super::{RemoteError, RemoteStorage, presence::PresenceCheck};
use crate::{clock::wall_now, current_image::CurrentImage};
use collections::SortedSet;
use metadata::config::tiering::TopicFolder;
use metadata::image::Image;
use protocol::ids::{BrokerId, TermId};
use runtime::objects::PutCondition;
use runtime::time;
use std::time::Duration;
use storage::remote::{OWNER_NAME, OwnerRecord};

/// Another broker may write at the same moment, or have metadata that is about to arrive here.
const RETRIES: usize = 3;
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const RENEWAL_PAUSE_MAX: Duration = Duration::from_secs(30);

/// Fails unless this process has once found that its cluster owns the folder `quorum_id`.
pub(crate) async fn check(
    remote: &RemoteStorage,
    current_image: &CurrentImage,
    quorum_id: TermId,
) -> Result<(), RemoteError> {
    remote.is_owner.get_or_try_init(|| renew(remote, current_image, quorum_id)).await.copied()
}

/// Keeps the owner record current for ever, and looks for the other brokers, while the cluster has tiered topics.
pub(super) async fn keep_renewing(remote: &RemoteStorage, current_image: &CurrentImage, local: BrokerId) {
    let pause = remote.task_interval().min(RENEWAL_PAUSE_MAX);
    let mut presence = PresenceCheck::new(local);
    loop {
        let image = current_image.get();
        let mut result = Ok(());
        if let Some(quorum_id) = image.quorum_id().filter(|_| !used_folders(&image).is_empty()) {
            result = renew(remote, current_image, quorum_id).await;
            if result.is_ok() {
                result = presence.run(remote, current_image, quorum_id, pause + remote.request_timeout).await;
            }
        }
        if let Err(error) = &result {
            tracing::warn!(%error, "periodic check of tiered storage failed");
        }

        // The leaders report the other errors if these stop them.
        let failure = result.err().filter(|error| {
            matches!(error, RemoteError::Request { .. } | RemoteError::NotShared { .. }) && !error.is_conflict()
        });
        remote.on_renewal(failure);
        time::sleep(pause).await;
    }
}

/// Fails unless the cluster owns the folder `quorum_id` now. Brings the record up to date if the store accepts that.
pub(super) async fn renew(
    remote: &RemoteStorage,
    current_image: &CurrentImage,
    quorum_id: TermId,
) -> Result<(), RemoteError> {
    let key = format!("{quorum_id}/{OWNER_NAME}");
    for _ in 0..RETRIES {
        match try_renew(remote, current_image, &key).await {
            Err(RemoteError::OtherOwner { .. }) => {}
            Err(error) if error.is_conflict() => {}
            result => return result,
        }
        time::sleep(RETRY_PAUSE).await;
    }
    try_renew(remote, current_image, &key).await
}

async fn try_renew(remote: &RemoteStorage, current_image: &CurrentImage, key: &str) -> Result<(), RemoteError> {
    let stored = remote.get(key).await?;
    let image = current_image.get();
    let history = image.history();

    let mut condition = PutCondition::Absent;
    if let Some((bytes, version)) = &stored {
        let record = OwnerRecord::decode(bytes).map_err(|cause| RemoteError::Format { key: key.to_owned(), cause })?;
        if !history.contains(record.position()) {
            return Err(RemoteError::OtherOwner { key: key.to_owned() });
        }
        if record.is_current(history.position(), wall_now()) {
            return Ok(());
        }
        condition = PutCondition::Matches(version.clone());
    }

    let folders = used_folders(&image).iter().map(ToString::to_string).collect();
    let record = OwnerRecord::new(history.position(), folders, wall_now());
    match remote.put(key, record.encode().into(), condition).await {
        // The owner must be able to delete topics from a store that is full.
        Err(error) if stored.is_some() && !error.is_conflict() => Ok(()),
        written => written.map(drop),
    }
}

pub(super) fn used_folders(image: &Image) -> SortedSet<TopicFolder> {
    image.topics().filter_map(|topic| TopicFolder::of(image, topic)).collect()
}

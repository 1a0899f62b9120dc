//! Lets a cluster change only its own object store. The [`OwnerRecord`] in the store answers two questions.
//!
//! **Is this the right store?** The record has a random id, which the metadata has too. The first broker to use a store
//! writes both. A store without that id gets nothing, whichever brokers have its URL.
//!
//! **Is this the right cluster?** A copy of the cluster, made from its disks or from a backup of its metadata, has all the
//! ids of the original. But it lacks the metadata records that the original has written since, and there is one at least
//! every minute. So the brokers keep their position in the metadata log in the record, and a broker changes nothing in the
//! store until its own metadata contains that position.
//!
//! A cluster whose metadata was restored cannot be told from a copy, nor a replaced bucket from a wrong URL. Both wait for
//! `gregor cluster take-store`. Until then retention deletes no offloaded record, and a partition that lacks records of the
//! store accepts no writes: `broker/src/partition/replica/offloading/restoring.rs` has that.

use super::{RemoteError, RemoteStorage};
use crate::{clock::wall_now, controller_link::ControllerLink, current_image::CurrentImage, forwarding};
use collections::SortedSet;
use metadata::config::broker_keys;
use metadata::config::store_id::{self, StoreId};
use metadata::config::tiering::TopicFolder;
use metadata::image::Image;
use runtime::objects::PutCondition;
use runtime::{rand, time};
use std::{sync::Arc, time::Duration};
use storage::remote::{OWNER_NAME, OwnerRecord};

/// Another broker may write at the same moment, or have metadata that is about to arrive here.
const RETRIES: usize = 3;
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const RENEWAL_PAUSE_MAX: Duration = Duration::from_secs(30);
/// The pause after a failure, however many leaders wait.
const FAILURE_PAUSE_MAX: Duration = Duration::from_secs(1);
/// For how long a request to take the store over lets leaders give up their own records. It must not hold against a copy of
/// the cluster that takes the store over in its turn.
const TAKE_OVER_TIME_MAX: Duration = Duration::from_secs(600);

/// Notes a request to take the store over. The first broker to do so ends it, so a periodic check would miss it.
pub(crate) fn on_broker_configs(remote: &RemoteStorage, image: &Image) {
    if StoreId::of(image) != StoreId::TakeOver {
        return;
    }
    let now = time::now();
    {
        let mut health = remote.health.lock();
        health.has_seen_restore = true;
        health.take_over_requested_at = Some(now);
    }
    remote.renewal_wanted.notify_one();
}

/// Returns whether the cluster may have been restored from a backup, as far as this process has seen.
pub(crate) fn has_seen_restore(remote: &RemoteStorage) -> bool {
    remote.health.lock().has_seen_restore
}

/// Returns whether the cluster owns the store, which an operator has just taken over.
pub(crate) fn has_taken_over(remote: &RemoteStorage, current_image: &CurrentImage) -> bool {
    let requested_at = remote.health.lock().take_over_requested_at;
    requested_at.is_some_and(|at| at.elapsed() < TAKE_OVER_TIME_MAX) && is_owner(remote, current_image)
}

/// Returns whether the cluster may have been restored, and has not taken the store over or has done so just now.
pub(crate) fn is_restoring(remote: &RemoteStorage, current_image: &CurrentImage) -> bool {
    has_seen_restore(remote) && (!is_owner(remote, current_image) || has_taken_over(remote, current_image))
}

/// Returns whether this process has found another owner in the store, and never its own cluster. A request to take over a
/// bucket that has replaced a lost one is not enough.
pub(crate) fn awaits_take_over(remote: &RemoteStorage) -> bool {
    let health = remote.health.lock();
    health.has_seen_other_owner && !health.has_been_owner
}

/// Returns whether this process has ever found that its cluster owns the store, which may be gone since.
pub(crate) fn has_been_owner(remote: &RemoteStorage) -> bool {
    remote.health.lock().has_been_owner
}

/// Returns whether this process has found that its cluster owns the store.
pub(crate) fn is_owner(remote: &RemoteStorage, current_image: &CurrentImage) -> bool {
    let image = current_image.get();
    remote.health.lock().owned_id.as_ref().is_some_and(|id| StoreId::of(&image).admits(id))
}

/// Returns whether this process has found the store that the metadata names, whichever copy of the cluster owns it.
pub(crate) fn has_found_store(remote: &RemoteStorage, current_image: &CurrentImage) -> bool {
    is_owner(remote, current_image) || awaits_take_over(remote)
}

/// Fails unless the cluster owns the store. If that is not known, it first waits for a renewal of the owner record.
pub(crate) async fn check(remote: &RemoteStorage, current_image: &CurrentImage) -> Result<(), RemoteError> {
    while !is_owner(remote, current_image) {
        let ended = remote.renewal_ended.notified();
        remote.renewal_wanted.notify_one();
        ended.await;

        let failure = remote.health.lock().failure.clone();
        if let Some(error) = failure.filter(|_| !is_owner(remote, current_image)) {
            return Err(error);
        }
    }
    Ok(())
}

/// Keeps the owner record current for ever, while the cluster uses the store.
pub(super) async fn keep_renewing(
    remote: &RemoteStorage,
    current_image: &CurrentImage,
    controllers: &Arc<ControllerLink>,
) {
    let pause = remote.task_interval().min(RENEWAL_PAUSE_MAX);
    let mut is_wanted = false;
    let mut take_over_seen_at = None;
    loop {
        let image = current_image.get();
        let takes_over = StoreId::of(&image) == StoreId::TakeOver;
        take_over_seen_at = takes_over.then(|| take_over_seen_at.unwrap_or_else(time::now));
        if is_wanted || takes_over || !used_folders(&image).is_empty() {
            // If any broker reaches a store that is in use, that one must win against the empty store of a wrong URL.
            let may_take_empty = take_over_seen_at.is_some_and(|at| at.elapsed() > 2 * pause);
            let owned = renew_and_register(remote, current_image, controllers, may_take_empty).await;
            let has_failed = owned.is_err();
            on_renewal(remote, owned);
            if has_failed {
                time::sleep(pause.min(FAILURE_PAUSE_MAX)).await;
            }
        }
        is_wanted = time::timeout(pause, remote.renewal_wanted.notified()).await.is_ok();
    }
}

fn on_renewal(remote: &RemoteStorage, owned: Result<String, RemoteError>) {
    let now = time::now();
    let failure = owned.as_ref().err().cloned();
    let previous = {
        let mut health = remote.health.lock();
        match owned {
            Ok(id) => {
                health.owned_id = Some(id);
                health.has_been_owner = true;
            }
            Err(RemoteError::OtherStore { .. }) => health.owned_id = None,
            Err(RemoteError::OtherOwner) if health.owned_id.is_none() => {
                health.has_seen_restore = true;
                health.has_seen_other_owner = true;
            }
            // An owner whose metadata lags does not become a copy.
            Err(_) => {}
        }
        if health.failure.is_some() && failure.is_none() {
            health.recovered_at = Some(now);
        }
        std::mem::replace(&mut health.failure, failure.clone())
    };

    if let Some(error) = failure.filter(|error| previous.as_ref() != Some(error) && !error.is_conflict()) {
        tracing::warn!(%error, "periodic check of tiered storage failed");
    }
    remote.renewal_ended.notify_waiters();
}

async fn renew_and_register(
    remote: &RemoteStorage,
    current_image: &CurrentImage,
    controllers: &Arc<ControllerLink>,
    may_take_empty: bool,
) -> Result<String, RemoteError> {
    let id = renew(remote, current_image, may_take_empty).await?;
    let is_registered = StoreId::of(&current_image.get()) == StoreId::Known(&id);
    if !is_registered {
        register(remote, controllers, &id).await.map_err(RemoteError::Unregistered)?;
    }
    Ok(id)
}

/// Has the controller record the id of the store. It refuses if it has another.
async fn register(remote: &RemoteStorage, controllers: &Arc<ControllerLink>, id: &str) -> Result<(), String> {
    let deadline = time::now() + remote.request_timeout;
    let configs = [(store_id::KEY, id.to_owned())];
    let set = forwarding::set_configs(controllers, None, &configs, deadline).await;
    set.map(drop)
        .map_err(|(code, reason)| reason.map_or_else(|| code.to_string(), |reason| format!("{code}: {reason}")))
}

/// Returns the id of the store if the cluster owns it now. Brings the record up to date if the store accepts that.
/// `may_take_empty` says whether a take-over includes a store without a record.
pub(super) async fn renew(
    remote: &RemoteStorage,
    current_image: &CurrentImage,
    may_take_empty: bool,
) -> Result<String, RemoteError> {
    for _ in 0..RETRIES {
        match try_renew(remote, current_image, may_take_empty).await {
            Err(RemoteError::OtherOwner) => {}
            Err(error) if error.is_conflict() => {}
            result => return result,
        }
        time::sleep(RETRY_PAUSE).await;
    }
    try_renew(remote, current_image, may_take_empty).await
}

async fn try_renew(
    remote: &RemoteStorage,
    current_image: &CurrentImage,
    may_take_empty: bool,
) -> Result<String, RemoteError> {
    // An id that this image has was in the store before the read.
    let image = current_image.get();
    let quorum_id = image.quorum_id().ok_or(RemoteError::OtherOwner)?;
    let key = format!("{quorum_id}/{OWNER_NAME}");
    let Some((bytes, version)) = remote.get(&key).await? else {
        match StoreId::of(&image) {
            StoreId::Unknown => {}
            StoreId::TakeOver if may_take_empty => {}
            StoreId::TakeOver | StoreId::Known(_) => return Err(other_store(remote)),
        }
        let id = rand::uuid().simple().to_string();
        return write_record(remote, &key, &id, &image, PutCondition::Absent).await.map(|()| id);
    };

    let record = OwnerRecord::decode(&bytes).map_err(|cause| RemoteError::Format { key: key.clone(), cause })?;
    let id = record.store_id().to_owned();
    let image = current_image.get();
    if !StoreId::of(&image).admits(&id) {
        return Err(other_store(remote));
    }

    let history = image.history();
    let condition = PutCondition::Matches(version);
    if !history.contains(record.position()) {
        // A copy of the cluster starts a term of its own, so within one term this broker is only behind another.
        if record.position().term_id == history.position().term_id {
            return Ok(id);
        }
        if StoreId::of(&image) != StoreId::TakeOver {
            return Err(RemoteError::OtherOwner);
        }
        return write_record(remote, &key, &id, &image, condition).await.map(|()| id);
    }

    // Other errors do not count: the owner must be able to delete topics from a store that is full.
    if !record.is_current(history.position(), wall_now())
        && let Err(error) = write_record(remote, &key, &id, &image, condition).await
        && error.is_conflict()
    {
        return Err(error);
    }
    Ok(id)
}

fn other_store(remote: &RemoteStorage) -> RemoteError {
    RemoteError::OtherStore { url: remote.properties.value(broker_keys::REMOTE_LOG_STORAGE_URL) }
}

async fn write_record(
    remote: &RemoteStorage,
    key: &str,
    store_id: &str,
    image: &Image,
    condition: PutCondition,
) -> Result<(), RemoteError> {
    let folders = used_folders(image).iter().map(ToString::to_string).collect();
    let record = OwnerRecord::new(store_id.to_owned(), image.history().position(), folders, wall_now());
    remote.put(key, record.encode().into(), condition).await.map(drop)
}

pub(super) fn used_folders(image: &Image) -> SortedSet<TopicFolder> {
    image.topics().filter_map(|topic| TopicFolder::of(image, topic)).collect()
}

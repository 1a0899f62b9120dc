//! Deletes the folders in the object store that no topic uses any more. No leader is left to do that.
//!
//! | The folder's topic | The folder is deleted |
//! |---|---|
//! | Was deleted, or had tiered storage disabled, while a broker watched | At once |
//! | Exists, and the metadata shows that it has left the folder | At once |
//! | Exists, but was tiered after the backup from which the metadata is restored | Never. Its leaders report it. |
//! | Is unknown, perhaps because the metadata is a restored backup | `log.stray.retention.ms` after that was noticed |
//! | Was restored, and the new topic has claimed a manifest | Only by the cluster of the new topic |
//!
//! The active broker with the lowest id does this. It may have missed a deletion, so each of the others follows later
//! for the deletions that it has seen. The time since when a folder is unknown is in a *marker* object.
//!
//! The name of a restored topic's folder leads neither to its new cluster nor to its new id. So the cluster keeps a *link*
//! to it, an empty object whose name has both the folder and the id, until the folder is gone.

use super::ownership::{self, used_folders};
use super::{RemoteError, RemoteStorage};
use crate::clock::SharedExpiryClock;
use crate::controller_link::ControllerLink;
use crate::current_image::CurrentImage;
use collections::{SortedMap, SortedSet};
use futures_util::future::join3;
use metadata::config::tiering::{self, TopicFolder};
use metadata::delta::MetadataChanges;
use metadata::image::Image;
use metadata::record::ConfigResource;
use protocol::ids::{BrokerId, MetadataOffset, TermId, TopicId};
use runtime::objects::PutCondition;
use runtime::sync::{Lock, LockRank};
use runtime::time;
use std::{fmt, sync::Arc};
use storage::remote::MANIFEST_NAME;

/// The number of rounds by which each broker follows the previous one.
const ROUNDS_PER_BROKER: usize = 4;
/// How often a broker empties a folder, because an upload of a former leader may arrive late.
const SWEEPS: usize = 10;

/// The task that deletes unused folders.
pub struct FolderSweeper {
    local: BrokerId,
    remote: Arc<RemoteStorage>,
    image: Arc<CurrentImage>,
    expiry: Arc<SharedExpiryClock>,
    watched: Lock<SortedMap<TopicFolder, WatchedFolder>>,
}

/// A folder that this process has seen in use.
#[derive(Clone, Copy)]
struct WatchedFolder {
    owner: TopicId,
    /// An image before this offset says nothing about it.
    seen_at: MetadataOffset,
    unused_rounds: usize,
    sweeps: usize,
}

/// The folder of a restored topic, and that topic.
#[derive(Clone, Copy, PartialEq, Eq)]
struct FolderLink {
    folder: TopicFolder,
    owner: TopicId,
}

impl FolderLink {
    fn all_of(image: &Image) -> Vec<Self> {
        let tiered =
            image.topics().filter_map(|topic| Some(Self { folder: TopicFolder::of(image, topic)?, owner: topic.id }));
        tiered.filter(|link| link.folder.topic_id != link.owner).collect()
    }

    fn parse(name: &str) -> Option<Self> {
        let (folder, owner) = name.rsplit_once('.')?;
        Some(Self { folder: TopicFolder::parse(&folder.replacen('.', "/", 1))?, owner: TopicId::parse(owner)? })
    }
}

impl fmt::Display for FolderLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.folder.quorum_id, self.folder.name(), self.owner)
    }
}

impl FolderSweeper {
    /// Returns `None` if the broker `local` has no object store.
    pub fn new(
        local: BrokerId,
        remote: Arc<RemoteStorage>,
        image: Arc<CurrentImage>,
        expiry: Arc<SharedExpiryClock>,
    ) -> Option<Arc<Self>> {
        let watched = Lock::new(LockRank::Innermost, SortedMap::new());
        remote.is_enabled().then(|| Arc::new(Self { local, remote, image, expiry, watched }))
    }

    /// Notes the folders that topics begin to use. It must see every image.
    pub fn apply(&self, image: &Image, changes: &MetadataChanges) {
        let reconfigured = changes.configs.iter().filter_map(|resource| match resource {
            ConfigResource::Topic(name) => image.topic_by_name(name),
            _ => None,
        });
        for topic in changes.topics_created.iter().filter_map(|id| image.topic(*id)).chain(reconfigured) {
            if let Some(folder) = TopicFolder::of(image, topic) {
                let watched = WatchedFolder { owner: topic.id, seen_at: image.offset(), unused_rounds: 0, sweeps: 0 };
                self.watched.lock().insert(folder, watched);
            }
        }
    }

    /// Sweeps and renews the owner record for ever. The broker's metadata must have caught up first.
    pub(crate) async fn run(&self, controllers: &Arc<ControllerLink>) {
        let sweeping = Box::pin(self.keep_sweeping());
        let renewing = Box::pin(ownership::keep_renewing(&self.remote, &self.image, controllers));
        let searching = Box::pin(self.report_forgotten_folders());
        join3(sweeping, renewing, searching).await;
    }

    /// Ends when there is no such folder. Only a restore of the metadata makes new ones, and that restarts the broker.
    async fn report_forgotten_folders(&self) {
        loop {
            // The sweeps report a store that fails.
            if let Some(folders) = self.find_forgotten_folders().await {
                let is_done = folders.is_empty();
                self.remote.health.lock().forgotten_folders = folders;
                if is_done {
                    return;
                }
            }
            time::sleep(self.remote.task_interval()).await;
        }
    }

    async fn find_forgotten_folders(&self) -> Option<SortedMap<TopicId, TopicFolder>> {
        let root = self.image.get().quorum_id()?.to_string();
        let names = self.remote.list(&root).await.ok()?.folders;

        let image = self.image.get();
        let used = used_folders(&image);
        let folders = names.iter().filter_map(|name| TopicFolder::parse(&format!("{root}/{name}")));
        let forgotten = folders.filter(|folder| is_forgotten(&image, *folder) && !used.contains(folder));
        Some(forgotten.map(|folder| (folder.topic_id, folder)).collect())
    }

    async fn keep_sweeping(&self) {
        loop {
            time::sleep(self.remote.task_interval()).await;
            let image = self.image.get();
            let Some(rank) = self.rank(&image) else { continue };
            let Some(quorum_id) = image.quorum_id() else { continue };
            let used = used_folders(&image);

            for (folder, owner) in self.abandoned_folders(&image, &used, rank) {
                let deleted = self.delete_folder(folder, owner).await;
                if let Some(watched) = self.watched.lock().get_mut(&folder) {
                    watched.sweeps += usize::from(deleted.is_ok());
                }
                warn_on_failure(deleted);
            }
            if rank == 0 {
                warn_on_failure(self.sweep_listed_folders(quorum_id).await);
            }
        }
    }

    /// Returns how many active brokers have a lower id, if this one is active.
    fn rank(&self, image: &Image) -> Option<usize> {
        image.brokers().filter(|(id, _)| image.is_active(*id)).position(|(id, _)| id == self.local)
    }

    /// Counts a round, and returns the watched folders whose turn it is, each with its last owner.
    fn abandoned_folders(
        &self,
        image: &Image,
        used: &SortedSet<TopicFolder>,
        rank: usize,
    ) -> Vec<(TopicFolder, TopicId)> {
        let mut folders = self.watched.lock();
        folders.retain(|_, watched| watched.sweeps < SWEEPS);
        let mut due = Vec::new();
        for (folder, watched) in folders.iter_mut() {
            if watched.seen_at <= image.offset() && !used.contains(folder) {
                watched.unused_rounds += 1;
                if watched.unused_rounds > rank * ROUNDS_PER_BROKER {
                    due.push((*folder, watched.owner));
                }
            }
        }
        due
    }

    async fn sweep_listed_folders(&self, quorum_id: TermId) -> Result<(), RemoteError> {
        let root = quorum_id.to_string();
        let markers = format!("{root}/strays");
        let names = self.remote.list(&root).await?.folders;
        if names.is_empty() && used_folders(&self.image.get()).is_empty() {
            return Ok(());
        }
        ownership::check(&self.remote, &self.image).await?;

        let mut owners = SortedMap::new();
        for name in names {
            if let Some(folder) = TopicFolder::parse(&format!("{root}/{name}")) {
                owners.insert(folder, folder.topic_id);
            }
        }
        for link in self.update_links(quorum_id).await? {
            owners.insert(link.folder, link.owner);
        }

        let mut marked = self.remote.list(&markers).await?.objects;
        let image = self.image.get();
        let used = used_folders(&image);

        for (folder, owner) in owners {
            if used.contains(&folder) || self.watched.lock().contains_key(&folder) {
                continue;
            }
            if is_forgotten(&image, folder) {
                continue;
            }
            let is_left = image.topic(folder.topic_id).is_some();
            if is_left || self.has_expired(&markers, folder, &mut marked).await? {
                warn_on_failure(self.delete_folder(folder, owner).await);
            }
        }

        // Their folders are gone or in use, and must get the full time if they are unknown again.
        for marker in marked {
            let key = format!("{markers}/{marker}");
            self.remote.delete(key).await?;
        }
        Ok(())
    }

    /// Gives each restored topic a link, and deletes the links that lead to nothing. Returns those of former topics.
    async fn update_links(&self, quorum_id: TermId) -> Result<Vec<FolderLink>, RemoteError> {
        let path = format!("{quorum_id}/restored");
        let names = self.remote.list(&path).await?.objects;
        let stored: Vec<FolderLink> = names.iter().filter_map(|name| FolderLink::parse(name)).collect();
        let current = FolderLink::all_of(&self.image.get());

        for link in &current {
            if !stored.contains(link) {
                let key = format!("{path}/{link}");
                // A store that is full must not stop the deletions.
                warn_on_failure(self.remote.put(&key, bytes::Bytes::new(), PutCondition::Always).await.map(drop));
            }
        }

        let mut former = Vec::new();
        for link in stored {
            if current.contains(&link) {
                continue;
            }
            let is_restored_again = current.iter().any(|other| other.folder == link.folder);
            let target = link.folder.to_string();
            if is_restored_again || self.remote.list(&target).await?.folders.is_empty() {
                let key = format!("{path}/{link}");
                self.remote.delete(key).await?;
            } else {
                former.push(link);
            }
        }
        Ok(former)
    }

    /// Returns whether a folder has been unknown for long enough. Removes its marker from `marked`, or creates one. The
    /// marker's name is that of the folder, `_`, and the time in milliseconds.
    async fn has_expired(
        &self,
        markers: &str,
        folder: TopicFolder,
        marked: &mut Vec<String>,
    ) -> Result<bool, RemoteError> {
        let now = self.expiry.now().0;
        let prefix = format!("{}_", folder.name());
        if let Some(position) = marked.iter().position(|marker| marker.starts_with(&prefix)) {
            let since = marked.remove(position)[prefix.len()..].parse().unwrap_or(now);
            return Ok(now.saturating_sub(since) > self.remote.stray_retention_ms());
        }

        tracing::warn!(%folder, "object store has an unknown topic: it is deleted after log.stray.retention.ms unless it is restored");
        let key = format!("{markers}/{prefix}{now}");
        self.remote.put(&key, bytes::Bytes::new(), PutCondition::Always).await?;
        Ok(false)
    }

    /// Deletes a folder, unless another topic than `owner` has claimed one of its partitions.
    async fn delete_folder(&self, folder: TopicFolder, owner: TopicId) -> Result<(), RemoteError> {
        ownership::renew(&self.remote, &self.image, false).await?;
        let path = folder.to_string();
        let partitions = self.remote.list(&path).await?.folders;
        let partitions: Vec<String> = partitions.iter().map(|index| format!("{path}/{index}")).collect();
        for partition in &partitions {
            if self.remote.read_manifest(partition).await?.is_some_and(|(manifest, _)| manifest.topic.id != owner) {
                return Ok(());
            }
        }

        // The manifests go first, so that a topic cannot be restored from half a folder.
        for partition in &partitions {
            let key = format!("{partition}/{MANIFEST_NAME}");
            self.remote.delete(key).await?;
        }
        for partition in &partitions {
            for name in self.remote.list(partition).await?.objects {
                let key = format!("{partition}/{name}");
                self.remote.delete(key).await?;
            }
            tracing::info!(folder = %partition, "broker deleted an unused partition from tiered storage");
        }
        Ok(())
    }
}

/// Returns whether the folder's topic exists, but the metadata lacks the change that gave it this folder.
pub(super) fn is_forgotten(image: &Image, folder: TopicFolder) -> bool {
    image.topic(folder.topic_id).is_some_and(|topic| tiering::generation(image, &topic.name) < folder.generation)
}

fn warn_on_failure(result: Result<(), RemoteError>) {
    if let Err(error) = result {
        tracing::warn!(%error, "broker cannot delete unused topics from tiered storage");
    }
}

//! The broker's side of the object store of tiered storage (KIP-405): requests with timeouts, and limits on how many run.
//!
//! - `broker/storage/src/remote.rs` has the formats, and the rules for copying and retention.
//! - `broker/src/partition/replica/offloading.rs` is a leader's task that applies them to the store.
//! - `broker/src/partition/replica/tiering.rs` applies them to the local log.
//! - [`downloads`] serves reads, and [`sweeping`] deletes the folders of deleted topics.
//! - `broker/src/remote_storage/ownership.rs` keeps the cluster from writing to another store than its own.
//!
//! No request runs under a lock, and neither a produce request, a follower nor a read of the local log waits for one.
//!
//! Replicas call this module, and it never calls them. Work that needs a replica's state or log belongs in `partition`.

mod backoff;
mod cache;
pub mod downloads;
pub(crate) mod ownership;
mod quota;
pub mod sweeping;
mod wait;

pub use quota::TransferQuota;
pub use wait::RemoteWait;

use crate::clock::monotonic_now;
use crate::metrics::RemoteMetrics;
use backoff::StoreBackoff;
use bytes::Bytes;
use cache::DownloadCaches;
use collections::SortedMap;
use metadata::config::effective::{ConfigLayers, broker_value};
use metadata::config::tiering::TopicFolder;
use metadata::config::{Properties, broker_keys};
use metadata::image::Image;
use protocol::ids::{Offset, TopicId};
use runtime::objects::{ObjectError, ObjectListing, ObjectStore, ObjectVersion, PutCondition};
use runtime::sync::{Lock, LockRank, Notify, OnceCell, Semaphore};
use runtime::time;
use std::{ops::Range, sync::Arc, time::Duration};
use storage::remote::{MANIFEST_NAME, Manifest, RemoteFormatError};

/// The number of partitions that upload at a time. Each holds one object in memory.
const UPLOADS_MAX: usize = 4;
/// The limit on the requests that neither upload nor download records. A failover causes two for each partition.
const SMALL_REQUESTS_MAX: usize = 32;
/// The number of lookups by timestamp that decompress a batch at a time.
const SEARCHES_MAX: usize = 2;
/// The size for which a listing gets time: that of a partition with several terabytes.
const LISTING_BYTES: u64 = 64 << 20;
/// The slowest transfer that does not time out.
const BYTES_PER_SECOND_MIN: u64 = 256 << 10;

/// The reason why the object store could not be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemoteError {
    /// A request has failed or timed out. If it was a write, it may still take effect.
    #[error("cannot {action} {key} in the object store: {cause}")]
    Request {
        /// A verb.
        action: &'static str,
        /// The object or the folder.
        key: String,
        /// The store's error.
        cause: ObjectError,
    },
    /// The store has returned bytes that fail verification.
    #[error("cannot use {key} from the object store: {cause}")]
    Format {
        /// The object.
        key: String,
        /// What is wrong with the bytes.
        cause: RemoteFormatError,
    },
    /// The owner record has a position that this broker's metadata lacks.
    #[error(
        "the objects belong to a cluster with other or newer metadata, so this one only reads them: if you have \
         restored a backup and no other copy of the cluster runs, run `gregor cluster take-store`"
    )]
    OtherOwner,
    /// The store lacks the id that the metadata has.
    #[error(
        "the leader's remote.log.storage.url, {url}, is not the cluster's object store, so it copies nothing, and \
         reads of older records can fail: correct the URL or the mount, or if the cluster is to use this store from \
         now on, run `gregor cluster take-store`"
    )]
    OtherStore {
        /// This broker's `remote.log.storage.url`.
        url: String,
    },
    /// The controller has not accepted the id of the store.
    #[error("cannot record the id of the object store in the metadata: {0}")]
    Unregistered(String),
    /// The manifest does not reach from the log start offset to the local start offset.
    #[error(
        "offsets {} to {} are neither on the leader nor in {folder}/manifest, so nothing is copied: if you have moved \
         the store, copy it again and overwrite what is there; otherwise put back a newer manifest with its objects, \
         or give up the records below {} with `gregor topic delete-records`",
        .offsets.start, .offsets.end.plus(-1), .offsets.end
    )]
    Gap {
        /// The partition's folder.
        folder: Arc<str>,
        /// The offsets that neither tier has.
        offsets: Range<Offset>,
    },
    /// The topic was tiered after the backup from which the metadata is restored.
    #[error(
        "the restored metadata does not know the records in {folder}, so consumers cannot read them: first set the \
         retention that topic {topic} had, then {remedy} tiered storage for that topic"
    )]
    ForgottenFolder {
        /// The topic's name.
        topic: String,
        /// The folder that it had.
        folder: TopicFolder,
        /// The verbs that give it its next generation.
        remedy: &'static str,
    },
    /// No download has found room for a long time.
    #[error(
        "reads wait for memory: look for consumers that do not read their responses, or raise \
         gregor.remote.log.cache.bytes or remote.log.manager.fetch.max.bytes.per.second"
    )]
    CacheExhausted,
}

impl RemoteError {
    /// Returns whether a write has lost against that of another broker.
    pub(crate) fn is_conflict(&self) -> bool {
        matches!(self, Self::Request { cause: ObjectError::Conflict, .. })
    }
}

/// What the broker's own tasks have found out about the store. Idle partitions would not notice an outage, or its end.
#[derive(Default)]
struct StoreHealth {
    failure: Option<RemoteError>,
    recovered_at: Option<time::Instant>,
    /// The id of the store, once the cluster is known to own it.
    owned_id: Option<String>,
    /// Whether `owned_id` was ever set.
    has_been_owner: bool,
    /// Whether the store had another owner, or was taken over. It stays, because each leader compares in its own time.
    has_seen_restore: bool,
    has_seen_other_owner: bool,
    take_over_requested_at: Option<time::Instant>,
    backoff: StoreBackoff,
    forgotten_folders: SortedMap<TopicId, TopicFolder>,
}

/// The object store of a broker, which all its replicas share.
pub struct RemoteStorage {
    /// The static broker configuration.
    pub properties: Arc<Properties>,
    /// The counters of requests.
    pub metrics: RemoteMetrics,
    /// A partition holds a permit while it builds and uploads objects.
    pub uploads: Semaphore,
    /// `remote.log.manager.copy.max.bytes.per.second`
    pub copy_quota: TransferQuota,
    /// `remote.log.manager.fetch.max.bytes.per.second`
    pub fetch_quota: TransferQuota,
    store: Result<ObjectStore, ObjectError>,
    request_timeout: Duration,
    small_requests: Semaphore,
    downloads: Semaphore,
    searches: Arc<Semaphore>,
    has_kept_contract: OnceCell<()>,
    renewal_wanted: Notify,
    renewal_ended: Notify,
    health: Lock<StoreHealth>,
    caches: Lock<DownloadCaches>,
}

impl RemoteStorage {
    /// Sends no request and starts no task. Without a valid configuration, each later request fails and says so.
    pub fn new(properties: Arc<Properties>) -> Arc<Self> {
        let disabled =
            || Err(ObjectError::Failed("this broker lacks remote.log.storage.system.enable=true".to_owned()));
        let no_metadata = Image::default();
        let layers = ConfigLayers::for_broker(&no_metadata, &properties, None);
        let caches = DownloadCaches::new(broker_value(&layers, broker_keys::GREGOR_REMOTE_LOG_CACHE_BYTES));
        Arc::new(Self {
            metrics: RemoteMetrics::default(),
            uploads: Semaphore::new(properties.memory_limit.scale(UPLOADS_MAX).max(1)),
            copy_quota: TransferQuota::default(),
            fetch_quota: TransferQuota::default(),
            store: Self::open(&properties).unwrap_or_else(disabled),
            request_timeout: properties.value(broker_keys::GREGOR_REMOTE_LOG_REQUEST_TIMEOUT_MS),
            small_requests: Semaphore::new(SMALL_REQUESTS_MAX),
            downloads: Semaphore::new(properties.value(broker_keys::REMOTE_LOG_READER_THREADS)),
            searches: Arc::new(Semaphore::new(SEARCHES_MAX)),
            has_kept_contract: OnceCell::new(),
            renewal_wanted: Notify::new(),
            renewal_ended: Notify::new(),
            health: Lock::new(LockRank::Innermost, StoreHealth::default()),
            caches: Lock::new(LockRank::RemoteCache, caches),
            properties,
        })
    }

    /// Creates a client for the configured store, or returns `None` if tiered storage is disabled.
    pub fn open(properties: &Properties) -> Option<Result<ObjectStore, ObjectError>> {
        let is_enabled = properties.value(broker_keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE);
        is_enabled.then(|| ObjectStore::open(&properties.value(broker_keys::REMOTE_LOG_STORAGE_URL)))
    }

    /// Returns whether the broker has an object store.
    pub fn is_enabled(&self) -> bool {
        self.store.is_ok()
    }

    /// Returns `remote.log.manager.task.interval.ms`.
    pub fn task_interval(&self) -> Duration {
        self.properties.value(broker_keys::REMOTE_LOG_MANAGER_TASK_INTERVAL_MS)
    }

    /// Returns `log.stray.retention.ms`, or `i64::MAX` for no limit.
    pub fn stray_retention_ms(&self) -> i64 {
        let configured = self.properties.value(broker_keys::LOG_STRAY_RETENTION_MS);
        if configured < 0 { i64::MAX } else { configured }
    }

    /// Returns whether an outage of the store has ended after `since`.
    pub(crate) fn has_recovered_since(&self, since: time::Instant) -> bool {
        self.health.lock().recovered_at > Some(since)
    }

    /// Fails if a topic had a later folder before the metadata was restored. `image` must be the latest: an operator who
    /// follows the advice once too often deletes the records.
    pub(crate) fn check_not_forgotten(&self, image: &Image, topic_id: TopicId) -> Result<(), RemoteError> {
        let listed = self.health.lock().forgotten_folders.get(&topic_id).copied();
        if let Some(folder) = listed
            && let Some(topic) = image.topic(topic_id)
            && sweeping::is_forgotten(image, folder)
        {
            let remedy = if TopicFolder::of(image, topic).is_some() { "disable and enable" } else { "enable" };
            return Err(RemoteError::ForgottenFolder { topic: topic.name.to_string(), folder, remedy });
        }
        Ok(())
    }

    fn store(&self) -> Result<&ObjectStore, ObjectError> {
        self.store.as_ref().map_err(Clone::clone)
    }

    async fn timed<T>(
        &self,
        action: &'static str,
        key: &str,
        bytes: u64,
        request: impl Future<Output = Result<T, ObjectError>>,
    ) -> Result<T, RemoteError> {
        let failed = |cause| RemoteError::Request { action, key: key.to_owned(), cause };
        let now = monotonic_now();
        self.health.lock().backoff.admit(now).map_err(failed)?;

        let limit = self.request_timeout + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN);
        let result = match time::timeout(limit, Box::pin(request)).await {
            Ok(result) => result,
            Err(_) => Err(ObjectError::Failed(format!("no response within {} ms", limit.as_millis()))),
        };
        self.metrics.requests.add(1);
        self.metrics.failed_requests.add(matches!(result, Err(ObjectError::Failed(_))).into());
        self.health.lock().backoff.on_result(result.as_ref().err());
        result.map_err(failed)
    }

    /// Checks once that the store honours conditional writes, without which two leaders would overwrite each other.
    pub(crate) async fn check_contract(&self, folder: &str) -> Result<(), RemoteError> {
        let check = || self.timed("test", folder, 0, async move { self.store()?.check_contract(folder).await });
        self.has_kept_contract.get_or_try_init(check).await.copied()
    }

    /// Returns `None` if the store has no such object.
    async fn get(&self, key: &str) -> Result<Option<(Bytes, ObjectVersion)>, RemoteError> {
        let _permit = self.small_requests.acquire().await;
        match self.timed("read", key, 0, async { self.store()?.get(key).await }).await {
            Err(RemoteError::Request { cause: ObjectError::NotFound, .. }) => Ok(None),
            read => read.map(Some),
        }
    }

    /// Returns the manifest in the folder of a partition, if there is one.
    pub(crate) async fn read_manifest(&self, folder: &str) -> Result<Option<(Manifest, ObjectVersion)>, RemoteError> {
        let key = format!("{folder}/{MANIFEST_NAME}");
        let Some((bytes, version)) = self.get(&key).await? else { return Ok(None) };
        let manifest = Manifest::decode(&bytes).map_err(|cause| RemoteError::Format { key, cause })?;
        Ok(Some((manifest, version)))
    }

    pub(crate) async fn write_manifest(
        &self,
        folder: &str,
        manifest: &Manifest,
        condition: PutCondition,
    ) -> Result<ObjectVersion, RemoteError> {
        let _permit = self.small_requests.acquire().await;
        let key = format!("{folder}/{MANIFEST_NAME}");
        self.put(&key, manifest.encode().into(), condition).await
    }

    pub(crate) async fn put(
        &self,
        key: &str,
        contents: Bytes,
        condition: PutCondition,
    ) -> Result<ObjectVersion, RemoteError> {
        let bytes = contents.len() as u64;
        let request = async move { self.store()?.put(key, contents, condition).await };
        self.timed("write", key, bytes, request).await.inspect(|_| self.metrics.uploaded_bytes.add(bytes))
    }

    /// The timeout includes the wait for a turn, so that no backlog builds up during an outage.
    pub(crate) async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, RemoteError> {
        let bytes = range.end - range.start;
        let request = async move {
            let _permit = self.downloads.acquire().await;
            self.store()?.get_range(key, range).await
        };
        self.timed("read", key, bytes, request).await.inspect(|_| self.metrics.downloaded_bytes.add(bytes))
    }

    pub(crate) async fn list(&self, folder: &str) -> Result<ObjectListing, RemoteError> {
        let _permit = self.small_requests.acquire().await;
        self.timed("list", folder, LISTING_BYTES, async { self.store()?.list(folder).await }).await
    }

    pub(crate) async fn delete(&self, key: String) -> Result<(), RemoteError> {
        let _permit = self.small_requests.acquire().await;
        self.timed("delete", &key, 0, async { self.store()?.delete(&key).await }).await
    }
}

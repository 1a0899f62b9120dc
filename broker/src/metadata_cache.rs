//! The metadata cache: fetches the metadata log from the controllers and holds the resulting image.
//!
//! The cache contains only committed records and makes no decisions. Handlers read the image and wait for it to reflect
//! the changes that they requested from the controller. `replica_manager` receives every image, with its changes,
//! in order.
//!
//! A fetch is a long poll to any controller for the records after the image's offset. If the controllers do not have
//! the image's offset and term id, they were restored from a backup, and the broker must restart
//! (`base/metadata/src/image/history.rs`).

mod selector;

use crate::{
    clock::monotonic_now,
    controller_addresses::{ControllerAddresses, describe_controllers},
    controller_link::ControllerLink,
    event::ReplicaEvent,
    failure::BrokerFailure,
};
use bytes::Bytes;
use collections::SortedMap;
use connection::{ClientError, Connection, ConnectionOptions};
use metadata::{
    delta::{Delta, MetadataChanges},
    image::{Image, SnapshotError, UnsupportedMetadataVersion},
    record::{FeatureRange, Record, RecordError},
};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, MetadataOffset},
    internal::{MetadataFetchRequest, MetadataFetchResponse},
};
use runtime::{
    buggify, mutant, observe, rand,
    sync::{Shutdown, watch},
    time::{self, Instant},
};
use selector::ControllerSelector;
use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

/// The maximum time for which a controller holds a fetch when it has no new records.
const MAX_WAIT: Duration = Duration::from_millis(500);
/// The time beyond `MAX_WAIT` without a received byte after which a controller is considered unreachable.
const RESPONSE_GRACE: Duration = Duration::from_millis(700);
/// The time without a successful fetch before a warning, and between warnings.
const STALE_WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// The timeout for opening a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_000);
/// The longest wait for an image on which some replicas have already acted.
const PUBLICATION_WAIT_MAX: Duration = Duration::from_secs(1);
/// The maximum bytes of records per fetch.
const BYTES_MAX: i32 = 4 << 20;

/// The latest metadata image that this broker has applied. Clones share it.
#[derive(Clone)]
pub struct MetadataCache {
    image: Arc<watch::Sender<Arc<Image>>>,
    /// The offset of the latest image that the replicas have been given, which readers may not see yet.
    announced: Arc<AtomicI64>,
}

/// The controllers to fetch metadata from, and the identity of the fetching broker.
pub struct MetadataSource {
    /// This broker's id.
    pub node_id: BrokerId,
    /// The broker's cluster id. A controller of another cluster rejects the fetch.
    pub cluster_id: String,
    /// The addresses of the controllers, which the links discover.
    pub controllers: Arc<ControllerAddresses>,
    /// TLS and SASL for the controller listener; `None` for `PLAINTEXT`.
    pub security: Option<Arc<security::ClientSecurity>>,
    /// The levels of `metadata.version` that this broker supports.
    pub metadata_versions: FeatureRange,
    /// The heartbeat link. Its round-trip time scales the timeouts: a broker that keeps its session on a slow network
    /// must also get metadata.
    pub heartbeats: Arc<ControllerLink>,
}

/// The reason why a metadata fetch failed or its response cannot be applied.
#[derive(Debug, thiserror::Error)]
enum MetadataFetchError {
    #[error(transparent)]
    Call(#[from] ClientError),
    #[error("the controller rejected the metadata fetch: {0}")]
    Rejected(ErrorCode),
    #[error("the controller has not shown that it belongs to this broker's quorum")]
    NotAdmitted,
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Unsupported(#[from] UnsupportedMetadataVersion),
    #[error("the controller sent records from offset {first}, but offset {expected} was requested")]
    Gap { first: MetadataOffset, expected: MetadataOffset },
}

impl MetadataCache {
    /// Creates a cache with an empty image.
    pub fn new() -> Self {
        Self { image: Arc::new(watch::channel(Arc::default()).0), announced: Arc::new(AtomicI64::new(i64::MIN)) }
    }

    /// Returns the latest image.
    pub fn image(&self) -> Arc<Image> {
        self.image.borrow().clone()
    }

    /// Returns the latest ACLs, users and quotas.
    pub fn security(&self) -> Arc<metadata::image::SecurityImage> {
        self.image.borrow().security.clone()
    }

    /// Waits until the image satisfies `condition`. Returns false if the deadline passes first.
    pub async fn wait_until(&self, deadline: Instant, condition: impl FnMut(&Image) -> bool) -> bool {
        time::timeout_at(deadline, self.wait_for(condition)).await.is_ok()
    }

    /// Like [`Self::wait_until`], without a deadline.
    pub async fn wait_for(&self, mut condition: impl FnMut(&Image) -> bool) {
        // The wait cannot fail, because this cache holds the sender.
        let _ = self.image.subscribe().wait_for(|image| condition(image)).await;
    }

    /// Waits until readers see every change that the replicas have acted on. A request that such a change has woken on
    /// another thread would otherwise explain its error by the previous image.
    pub async fn await_publication(&self) {
        let announced = MetadataOffset(self.announced.load(Ordering::Acquire));
        if self.image().offset() < announced {
            self.wait_until(time::now() + PUBLICATION_WAIT_MAX, |image| image.offset() >= announced).await;
        }
    }

    /// Replaces the image. Panics if the new image is older than the current one.
    fn replace(&self, image: Image) {
        let before = self.image.send_replace(Arc::new(image));
        let now = self.image.borrow().offset();
        assert!(before.offset() <= now, "metadata offset regressed from {} to {now}", before.offset());
    }

    /// Fetches and applies the metadata log until shutdown is requested.
    ///
    /// `publish` receives each new image and its changes, in order and before any reader sees the image. It must not
    /// block.
    ///
    /// # Errors
    /// If the metadata log has diverged from this image, or contains data that this build cannot apply.
    pub async fn follow(
        &self,
        source: MetadataSource,
        mut publish: impl FnMut(&Image, &MetadataChanges) + Send,
        shutdown: Shutdown,
    ) -> Result<(), BrokerFailure> {
        let ids = runtime::select! {
            known = source.controllers.at_least_one() => known.into_keys().collect(),
            () = shutdown.requested() => return Ok(()),
        };
        let mut selector = ControllerSelector::new(ids, rand::next(), monotonic_now());
        let mut connections = SortedMap::new();
        // The timeouts include the round trip only after every controller has failed, so failover from one unresponsive
        // controller is fast.
        let mut round_trip = Duration::ZERO;
        let mut warn_at = time::now() + STALE_WARNING_INTERVAL;
        while !shutdown.is_requested() {
            round_trip = round_trip.min(source.heartbeats.round_trip());
            let known = source.controllers.known();
            connections.retain(|id, _| known.contains_key(id));
            selector.set_controllers(known.keys().copied().collect());
            selector.follow(source.controllers.leader());
            let target = selector.target();
            let response = runtime::select! {
                response = self.fetch(&source, &mut connections, (target, &known[&target]), round_trip) => response,
                () = shutdown.requested() => break,
            };
            if buggify!("late-metadata-apply") {
                time::sleep(Duration::from_millis(rand::range(1..500))).await;
            }
            match response.and_then(|response| self.apply(response, source.metadata_versions, &mut publish)) {
                Ok((leader, has_changes)) => {
                    selector.on_response(leader, has_changes, monotonic_now());
                    warn_at = time::now() + STALE_WARNING_INTERVAL;
                }
                Err(MetadataFetchError::Rejected(ErrorCode::OffsetOutOfRange)) => {
                    runtime::reachable!("running broker has metadata that the quorum lost");
                    return Err(BrokerFailure::MetadataDiverged(self.image().history().position()));
                }
                Err(
                    error @ (MetadataFetchError::Snapshot(_)
                    | MetadataFetchError::Record(_)
                    | MetadataFetchError::Unsupported(_)),
                ) => {
                    return Err(BrokerFailure::UnknownMetadata(error.to_string()));
                }
                Err(error) => {
                    connections.remove(&target);
                    let wait = selector.on_failure();
                    tracing::debug!(controller = target.0, %error, ?wait, "metadata fetch failed");
                    // Nothing else shows this while the heartbeats succeed.
                    if time::now() >= warn_at {
                        tracing::warn!(%error, "cannot fetch metadata: this broker misses changes of leaders and topics");
                        warn_at = time::now() + STALE_WARNING_INTERVAL;
                    }
                    if !wait.is_zero() {
                        round_trip = source.heartbeats.round_trip();
                        let _ = time::timeout(wait, shutdown.requested()).await;
                    }
                }
            }
        }
        Ok(())
    }

    /// Fetches the records after the current image from one controller, reusing its connection.
    async fn fetch(
        &self,
        source: &MetadataSource,
        connections: &mut SortedMap<BrokerId, Connection>,
        (target, address): (BrokerId, &str),
        round_trip: Duration,
    ) -> Result<MetadataFetchResponse, MetadataFetchError> {
        if connections.get(&target).is_none_or(Connection::is_closed) {
            let options = ConnectionOptions {
                client_id: format!("broker-{}-metadata", source.node_id),
                connect_timeout: CONNECT_TIMEOUT.max(3 * round_trip),
                request_timeout: MAX_WAIT + RESPONSE_GRACE.max(2 * round_trip),
                // A snapshot arrives in a single response.
                frame_bytes_max: i32::MAX as usize,
                security: source.security.clone(),
                broker: None,
                is_observed: false,
            };
            let connection = Connection::connect(address, options).await?;
            let described = connection.call(&describe_controllers()).await?;
            if described.error_code != ErrorCode::None.code() || !source.controllers.admits(address, &described) {
                return Err(MetadataFetchError::NotAdmitted);
            }
            connections.insert(target, connection);
        }
        let position = self.image().history().position();
        let request = MetadataFetchRequest {
            cluster_id: source.cluster_id.clone(),
            broker_id: source.node_id,
            from: position.offset,
            term_id: position.term_id,
            max_wait_ms: i32::try_from(MAX_WAIT.as_millis()).expect("MAX_WAIT in milliseconds fits in an i32"),
            max_bytes: if buggify!("single-record-metadata-fetch") { 1 } else { BYTES_MAX },
        };
        Ok(connections[&target].call_while_receiving(&request).await?)
    }

    /// Applies a fetch response and publishes the new image. Returns the quorum leader and whether the image changed.
    fn apply(
        &self,
        response: MetadataFetchResponse,
        supported: FeatureRange,
        publish: &mut impl FnMut(&Image, &MetadataChanges),
    ) -> Result<(Option<BrokerId>, bool), MetadataFetchError> {
        let code = ErrorCode::from_wire(response.error_code);
        if code != ErrorCode::None {
            return Err(MetadataFetchError::Rejected(code));
        }
        let leader = BrokerId::from_wire(response.leader_id.0);
        let before = self.image();
        let next = match response.snapshot {
            Some((_, snapshot)) => from_snapshot(&before, &snapshot, supported)?,
            None => from_records(&before, response.first, &response.records, supported)?,
        };
        let Some((image, changes)) = next else { return Ok((leader, false)) };
        self.announced.store(image.offset().0, Ordering::Release);
        publish(&image, &changes);
        self.replace(image);
        Ok((leader, true))
    }
}

/// Decodes a snapshot. Returns `None` unless it is newer than `before`.
fn from_snapshot(
    before: &Image,
    snapshot: &[u8],
    supported: FeatureRange,
) -> Result<Option<(Image, MetadataChanges)>, MetadataFetchError> {
    let image = Image::decode(snapshot)?;
    UnsupportedMetadataVersion::check(image.features.metadata_version(), supported)?;
    if image.offset() <= before.offset() {
        return Ok(None);
    }
    observe::emit(|| ReplicaEvent::MetadataSnapshot { next: image.offset(), digest: image.digest() });
    let changes = MetadataChanges::between(before, &image);
    Ok(Some((image, changes)))
}

/// Applies `records`, which start at offset `first`, to `before`. Returns `None` if none of them is new.
#[mutant("lost-metadata-record", known => known + usize::from(records.len() > known + 1))]
fn from_records(
    before: &Image,
    first: MetadataOffset,
    records: &[Bytes],
    supported: FeatureRange,
) -> Result<Option<(Image, MetadataChanges)>, MetadataFetchError> {
    let expected = before.offset();
    if records.is_empty() {
        return Ok(None);
    }
    if first > expected {
        return Err(MetadataFetchError::Gap { first, expected });
    }
    let known = usize::try_from(expected.0 - first.0).expect("the first record is at or before the image's offset");
    let mut delta = Delta::new(before);
    for bytes in records.iter().skip(known) {
        let record = Arc::new(Record::decode(bytes)?);
        UnsupportedMetadataVersion::check(record.metadata_version(), supported)?;
        let offset = delta.image().offset();
        delta.apply(&record);
        observe::emit(|| ReplicaEvent::MetadataApplied { offset, record });
    }
    if delta.image().offset() <= expected {
        return Ok(None);
    }
    let (image, changes) = delta.finish();
    observe::emit(|| ReplicaEvent::MetadataImage { next: image.offset(), digest: image.digest() });
    Ok(Some((image, changes)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inter_broker::InterBrokerClient;
    use crate::replica_manager::FetcherCommand;
    use crate::replication::{fetcher::FetcherConfig, fetchers::FetcherManager};
    use protocol::ids::LeaderEpoch;
    use runtime::simulation::{self, SimOptions};
    use runtime::sync::{mpsc, shutdown};

    #[test]
    fn fetchers_apply_rest_of_image_only_once_it_is_published() {
        let run = simulation::run(1, SimOptions::default(), || async {
            let (partition, context) = crate::partition::tests::following().await;
            let config = FetcherConfig {
                brokers: InterBrokerClient { local: context.local, listener: String::new(), security: None },
                rack: String::new(),
                wait_max: MAX_WAIT,
                bytes_min: 1,
                partition_bytes_max: BYTES_MAX,
                response_bytes_max: BYTES_MAX,
                backoff_max: MAX_WAIT,
                socket_timeout: MAX_WAIT,
            };
            let cache = MetadataCache::new();
            let image = Image::clone(&context.image.get());
            let (commands, changes) = mpsc::unbounded_channel();
            let (_trigger, stop) = shutdown();
            let fetchers = FetcherManager::new(context.clone(), config, changes);
            let _running = runtime::task::spawn("fetchers", fetchers.run(cache.clone(), stop));
            // Each fetcher holds the context.
            let without_fetcher = Arc::strong_count(&context);

            cache.announced.store(image.offset().0, Ordering::Release);
            let first = FetcherCommand::Stop { partition: partition.id() };
            let second =
                FetcherCommand::Follow { partition, leader: BrokerId(1), leader_epoch: LeaderEpoch(0), syncs: false };
            assert!(commands.send(first).is_ok() && commands.send(second).is_ok());
            time::sleep(PUBLICATION_WAIT_MAX / 4).await;
            assert_eq!(Arc::strong_count(&context), without_fetcher);
            cache.replace(image);
            time::sleep(PUBLICATION_WAIT_MAX / 4).await;
            assert!(Arc::strong_count(&context) > without_fetcher);
        });
        run.result.expect("the simulation succeeds");
    }
}

//! Follows the metadata log: asks controllers for records past its offset, and holds the image that they make.
//!
//! It never decides anything, and holds nothing that is not committed. Handlers read the image, and wait for it to show
//! what they asked a controller for; `partitions` is given every image with what changed in it, in order.

mod selector;

use crate::{controller_link::ControllerLink, event::ReplicaEvent, failure::BrokerFailure};
use bytes::Bytes;
use client::{ClientError, Connection, ConnectionOptions};
use metadata::{
    delta::{Delta, MetadataChanges},
    image::{Image, SnapshotError, UnsupportedMetadataVersion},
    record::{FeatureRange, Record, RecordError},
};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, MetadataOffset, MonotonicMillis},
    internal::{MetadataFetchRequest, MetadataFetchResponse},
};
use runtime::{
    buggify, observe, rand,
    sync::{Shutdown, watch},
    time::{self, Instant},
};
use selector::ControllerSelector;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// How long a controller may hold a request when it has nothing new.
const MAX_WAIT: Duration = Duration::from_millis(500);
/// How much longer than that no byte may arrive before the controller is taken for unreachable.
const RESPONSE_GRACE: Duration = Duration::from_millis(700);
/// How long a connection may take to open.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_000);
/// The most bytes of records asked for at once.
const BYTES_MAX: i32 = 4 << 20;

/// The newest metadata that this broker knows.
pub struct MetadataCache {
    image: watch::Sender<Arc<Image>>,
}

/// Where the metadata comes from, and who asks.
pub struct MetadataSource {
    /// This broker.
    pub node_id: BrokerId,
    /// The cluster that it belongs to; a controller of another one refuses.
    pub cluster_id: String,
    /// Every controller's address, `host:port`.
    pub controllers: BTreeMap<BrokerId, String>,
    /// The levels of `metadata.version` that this broker supports.
    pub metadata_versions: FeatureRange,
    /// The link that carries the heartbeats. A broker that keeps its session over a slow network must get metadata over it too.
    pub heartbeats: Arc<ControllerLink>,
}

/// Why an answer of a controller cannot be used.
#[derive(Debug, thiserror::Error)]
enum MetadataFetchError {
    #[error(transparent)]
    Call(#[from] ClientError),
    #[error("the controller refuses: {0}")]
    Rejected(ErrorCode),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Unsupported(#[from] UnsupportedMetadataVersion),
    #[error("the controller sent records from {first}, and {expected} was asked for")]
    Gap { first: MetadataOffset, expected: MetadataOffset },
}

impl MetadataCache {
    /// A cache that knows nothing yet.
    pub fn new() -> Self {
        Self { image: watch::channel(Arc::default()).0 }
    }

    /// The newest image.
    pub fn image(&self) -> Arc<Image> {
        self.image.borrow().clone()
    }

    /// Waits until the image satisfies a condition; false when the deadline passes first.
    pub async fn wait_until(&self, deadline: Instant, mut condition: impl FnMut(&Image) -> bool) -> bool {
        let mut images = self.image.subscribe();
        let found = images.wait_for(|image| condition(image));
        matches!(time::timeout_at(deadline, found).await, Ok(Ok(_)))
    }

    /// Waits until the image holds every record before `offset`.
    pub async fn wait_for(&self, offset: MetadataOffset, deadline: Instant) -> bool {
        self.wait_until(deadline, |image| image.offset() >= offset).await
    }

    /// Replaces the image, which must not be older than the one before.
    fn replace(&self, image: Image) {
        let before = self.image.send_replace(Arc::new(image));
        let now = self.image.borrow().offset();
        assert!(before.offset() <= now, "metadata went back from {} to {now}", before.offset());
    }

    /// Follows the metadata log until the shutdown is requested.
    ///
    /// `publish` is given every next image and what changed in it, in order and before any reader sees the image; it
    /// must not wait.
    ///
    /// # Errors
    /// When the log cannot be followed from this image by this build.
    pub async fn follow(
        &self,
        source: MetadataSource,
        mut publish: impl FnMut(&Image, &MetadataChanges) + Send,
        shutdown: Shutdown,
    ) -> Result<(), BrokerFailure> {
        let ids = source.controllers.keys().copied().collect();
        let mut selector = ControllerSelector::new(ids, rand::next(), monotonic_now());
        let mut connections = BTreeMap::new();
        // The timeouts allow for it only after every controller has failed: one silent controller is left quickly.
        let mut round_trip = Duration::ZERO;
        while !shutdown.is_requested() {
            round_trip = round_trip.min(source.heartbeats.round_trip());
            let target = selector.target();
            let response = runtime::select! {
                response = self.fetch(&source, &mut connections, target, round_trip) => response,
                () = shutdown.requested() => break,
            };
            if buggify!("metadata is applied late") {
                time::sleep(Duration::from_millis(rand::range(1..500))).await;
            }
            match response.and_then(|response| self.apply(response, source.metadata_versions, &mut publish)) {
                Ok((leader, has_changes)) => {
                    selector.on_response(leader, has_changes, monotonic_now());
                }
                Err(MetadataFetchError::Rejected(ErrorCode::OffsetOutOfRange)) => {
                    runtime::reachable!("a running broker has metadata that the quorum has lost");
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
                    tracing::debug!(controller = target.0, %error, ?wait, "no metadata from a controller");
                    if !wait.is_zero() {
                        round_trip = source.heartbeats.round_trip();
                        let _ = time::timeout(wait, shutdown.requested()).await;
                    }
                }
            }
        }
        Ok(())
    }

    /// Asks one controller for what comes after the image, over a connection that is kept.
    async fn fetch(
        &self,
        source: &MetadataSource,
        connections: &mut BTreeMap<BrokerId, Connection>,
        target: BrokerId,
        round_trip: Duration,
    ) -> Result<MetadataFetchResponse, MetadataFetchError> {
        if connections.get(&target).is_none_or(Connection::is_closed) {
            let options = ConnectionOptions {
                client_id: format!("broker-{}-metadata", source.node_id),
                connect_timeout: CONNECT_TIMEOUT.max(3 * round_trip),
                request_timeout: MAX_WAIT + RESPONSE_GRACE.max(2 * round_trip),
                // A snapshot comes in one response.
                frame_bytes_max: i32::MAX as usize,
                ..ConnectionOptions::default()
            };
            let connection = Connection::connect(&source.controllers[&target], options).await?;
            connections.insert(target, connection);
        }
        let position = self.image().history().position();
        let request = MetadataFetchRequest {
            principal: principal(source.node_id),
            cluster_id: source.cluster_id.clone(),
            broker_id: source.node_id,
            from: position.offset,
            term_id: position.term_id,
            max_wait_ms: i32::try_from(MAX_WAIT.as_millis()).expect("a constant below 2^31"),
            max_bytes: if buggify!("metadata is fetched record by record") { 1 } else { BYTES_MAX },
        };
        Ok(connections[&target].call_while_receiving(&request).await?)
    }

    /// Applies an answer, publishes the image that it makes, and says who leads and whether there was anything new.
    fn apply(
        &self,
        response: MetadataFetchResponse,
        supported: FeatureRange,
        publish: &mut impl FnMut(&Image, &MetadataChanges),
    ) -> Result<(Option<BrokerId>, bool), MetadataFetchError> {
        let code = ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnknownServerError);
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
        publish(&image, &changes);
        self.replace(image);
        Ok((leader, true))
    }
}

/// The image of a snapshot, unless it is not newer than the one we have.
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

/// The image after these records, the first of which is at `first`; `None` when none of them is new.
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
    let known = usize::try_from(expected.0 - first.0).expect("not negative: the first record is not past the image");
    let mut delta = Delta::new(before);
    // S10 of the bug zoo: of several records that come at once, one is lost.
    let lost = usize::from(runtime::mutant!("S10") && records.len() > known + 1);
    if lost > 0 {
        runtime::mutant_diverged!("S10");
    }
    for bytes in records.iter().skip(known + lost) {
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

fn monotonic_now() -> MonotonicMillis {
    MonotonicMillis(time::now().as_millis())
}

/// Who a broker is to controllers: `User:broker-1`.
pub fn principal(node_id: BrokerId) -> String {
    format!("User:broker-{node_id}")
}

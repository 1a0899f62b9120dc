//! The client's cluster metadata and connection pool: the leader of each partition, and connections to the brokers.
//!
//! Metadata is refreshed on demand, when a connection closes, and periodically; the response updates the
//! [`ClusterView`]. This module never retries a caller's request: the caller is notified of the change and retries.

pub(crate) mod coordinator;
mod mismatch;
mod pool;
mod refresh;
pub mod view;

pub use pool::ConnectionPurpose;
pub use view::{BrokerAddress, ClusterView, Leader, PartitionMetadata, TopicMetadata};

use crate::ClientError;
use crate::connection::{Connection, ConnectionOptions};
use crate::retry::Backoff;
use crate::{PartitionName, now};
use collections::{SortedMap, SortedSet};
use pool::{ConnectAttemptId, ConnectionPool, PoolLookup};
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, TopicId};
use runtime::sync::{Lock, LockRank, Notify, watch};
use runtime::{rand, task, time};
use std::future::Future;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The interval of metadata refreshes while a connection attempt is pending, because the broker may no longer be the
/// leader.
const CONNECT_REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// The configuration for bootstrapping and for metadata refreshes.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// The bootstrap brokers, each as `host:port`. One reachable broker is enough.
    pub bootstrap: Vec<String>,
    /// Whether those are controllers instead (`bootstrap.controllers`, KIP-919). They serve only the admin calls for the
    /// quorum, features, configs, ACLs and reassignments.
    pub are_controllers: bool,
    /// The options for each connection.
    pub connection: ConnectionOptions,
    /// The rack of the client (`client.rack`). If the brokers have a `replica.selector.class`, a consumer fetches from
    /// a replica in this rack (KIP-392).
    pub rack: Option<Arc<str>>,
    /// The age after which metadata is refreshed even if no caller requests it (`metadata.max.age.ms`). A consumer's
    /// preferred read replica expires at the same age.
    pub metadata_age_max: Duration,
    /// What else makes the client refresh the metadata that it has.
    pub refresh_policy: RefreshPolicy,
    /// Whether a Produce or Fetch request that times out is retried on the same connection and with the same metadata,
    /// as in KafkaJS.
    pub stays_after_timeout: bool,
    /// The time to wait for a Metadata response before the request is also sent to the next broker.
    pub metadata_hedge: Duration,
    /// The timeout of a Metadata request to one broker.
    pub metadata_timeout: Duration,
    /// The backoff between successful refreshes that are requested in quick succession, as during a leader election.
    pub refresh_backoff: Backoff,
    /// The backoff before reconnecting to a broker, and before retrying a refresh to which no broker responded.
    pub reconnect_backoff: Backoff,
    /// Whether a Metadata request may create a missing topic (`allow.auto.create.topics`).
    pub allow_auto_topic_creation: bool,
    /// Where a user sets `security.protocol`, such as `in client.properties`. If this is set and a bootstrap server
    /// closes the connection, the client opens another one to find out whether the listener has another protocol.
    pub security_config_place: Option<&'static str>,
}

/// When a client refreshes its metadata. It always fetches that of an unknown topic at once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RefreshPolicy {
    /// After any error that may mean a new leader.
    #[default]
    OnErrors,
    /// Also each second of the backoff before it connects to a broker again (librdkafka's `rd_kafka_topic_scan_all`).
    WhileDisconnected,
    /// After such an error, once the metadata has this age (franz-go's `MetadataMinAge`).
    NotBefore(Duration),
    /// Only at random intervals up to the maximum age. The client ignores leader hints (kafka-go's `Transport`).
    OnTimer,
}

impl ClusterOptions {
    /// Returns the default options with the given bootstrap brokers.
    pub fn new<S: Into<String>>(bootstrap: impl IntoIterator<Item = S>) -> Self {
        Self {
            bootstrap: bootstrap.into_iter().map(Into::into).collect(),
            are_controllers: false,
            connection: ConnectionOptions::default(),
            rack: None,
            metadata_age_max: Duration::from_secs(300),
            refresh_policy: RefreshPolicy::default(),
            stays_after_timeout: false,
            metadata_hedge: Duration::from_millis(50),
            metadata_timeout: Duration::from_secs(3),
            refresh_backoff: Backoff::new(Duration::from_millis(20), Duration::from_millis(100)),
            reconnect_backoff: Backoff::new(Duration::from_millis(50), Duration::from_secs(1)),
            allow_auto_topic_creation: false,
            security_config_place: None,
        }
    }
}

/// A handle to a client's cluster metadata and connections. Cheap to clone; dropping the last handle closes the
/// connections.
#[derive(Clone)]
pub struct Cluster {
    handle: Arc<Handle>,
}

/// Stops the refresh task and closes the connections when the last handle is dropped.
struct Handle {
    shared: Arc<Shared>,
}

struct Shared {
    options: ClusterOptions,
    state: Lock<State>,
    /// A counter that is incremented on every change to the metadata or to a connection.
    changes: watch::Sender<u64>,
    refreshes: watch::Sender<RefreshResult>,
    /// Signals a request for a metadata refresh. A stored permit triggers another refresh after the current one.
    refresh_requested: Notify,
    /// Notified once, when the cluster is closed.
    closing: Notify,
}

struct State {
    view: ClusterView,
    pool: ConnectionPool<Connection>,
    /// The topics that each Metadata request includes.
    tracked: SortedSet<Arc<str>>,
    /// Whether Metadata requests cover all topics.
    tracks_all: bool,
    /// The brokers whose latest connection attempt ended with [`ClientError::Authentication`].
    rejections: SortedMap<BrokerId, ClientError>,
    /// The start and the end of the latest connection attempt to each broker, if it failed.
    failed_connects: SortedMap<BrokerId, Range<time::Instant>>,
    /// Whether a connection to a broker has ever opened. From then on, a rejection may be temporary and is retried.
    has_connected: bool,
    refreshes_started: u64,
    closed: bool,
}

impl State {
    fn knows_tracked_topics(&self) -> bool {
        !self.tracked.is_empty() && self.tracked.iter().all(|topic| self.view.topic(topic).is_some())
    }

    fn is_rejected_by_all(&self) -> bool {
        self.view.brokers().keys().all(|broker| self.rejections.contains_key(broker))
    }
}

/// The result of the latest metadata refresh.
#[derive(Clone, Debug)]
struct RefreshResult {
    /// The number of the refresh, counted from 1; 0 before the first one.
    number: u64,
    error: Option<ClientError>,
}

impl Cluster {
    /// Starts the metadata refresh task. Metadata is fetched lazily, not at startup.
    pub fn new(options: ClusterOptions) -> Self {
        let pool = ConnectionPool::new(options.reconnect_backoff);
        let state = State {
            view: ClusterView::default(),
            pool,
            tracked: SortedSet::new(),
            tracks_all: false,
            rejections: SortedMap::new(),
            failed_connects: SortedMap::new(),
            has_connected: false,
            refreshes_started: 0,
            closed: false,
        };
        let shared = Arc::new(Shared {
            options,
            state: Lock::new(LockRank::ClientCluster, state),
            changes: watch::channel(0).0,
            refreshes: watch::channel(RefreshResult { number: 0, error: None }).0,
            refresh_requested: Notify::new(),
            closing: Notify::new(),
        });
        task::spawn("metadata-refresh", refresh::run(shared.clone()));
        Self { handle: Arc::new(Handle { shared }) }
    }

    /// Returns the options with which the client was created.
    pub(crate) fn options(&self) -> &ClusterOptions {
        &self.handle.shared.options
    }

    /// Returns [`ClusterOptions::are_controllers`]. The metadata then has the controllers in place of the brokers.
    pub(crate) fn is_of_controllers(&self) -> bool {
        self.handle.shared.options.are_controllers
    }

    /// Returns a snapshot of the cached metadata.
    pub fn view(&self) -> ClusterView {
        self.handle.shared.state.lock().view.clone()
    }

    /// Returns the cached name of the topic with `topic_id`. Sends no request.
    pub fn topic_name(&self, topic_id: TopicId) -> Option<Arc<str>> {
        self.handle.shared.state.lock().view.topic_name(topic_id).cloned()
    }

    /// Returns the cached metadata of a topic. Sends no request.
    pub fn cached_topic(&self, name: &str) -> Option<Arc<TopicMetadata>> {
        self.handle.shared.state.lock().view.topic(name).cloned()
    }

    /// Returns the error that the latest Metadata response had for a topic, if any. Sends no request.
    pub fn topic_error(&self, name: &str) -> Option<ErrorCode> {
        self.handle.shared.state.lock().view.topic_error(name)
    }

    /// Returns the metadata of the topic `name`, refreshing until it is available.
    ///
    /// # Errors
    /// [`ClientError::UnknownTopic`] if the topic is still missing at the timeout, the broker's error if it is not
    /// retriable (an invalid name, an authorization failure), [`ClientError::Authentication`] before the first
    /// connection, and [`ClientError::NoBroker`] if no broker responds.
    pub async fn topic(&self, name: &str, timeout: Duration) -> Result<Arc<TopicMetadata>, ClientError> {
        if let Some(topic) = self.cached_topic(name) {
            return Ok(topic);
        }
        self.track(name);
        let deadline = time::now() + timeout;
        let mut last = ClientError::UnknownTopic { topic: name.to_owned() };
        loop {
            match time::timeout_at(deadline, self.refresh()).await {
                Ok(Ok(())) => {}
                Ok(Err(error @ (ClientError::Stopped | ClientError::Authentication { .. }))) => return Err(error),
                Ok(Err(error)) => last = error,
                Err(_) => return Err(last),
            }
            let state = self.handle.shared.state.lock();
            if let Some(topic) = state.view.topic(name) {
                return Ok(topic.clone());
            }
            if let Some(code) = state.view.topic_error(name) {
                if !code.is_retriable() {
                    return Err(ClientError::Broker { code, message: Some(format!("topic {name}")) });
                }
                last = ClientError::UnknownTopic { topic: name.to_owned() };
            }
        }
    }

    /// Includes `topic` in all future refreshes, and requests a refresh if it was not tracked yet.
    pub fn track(&self, topic: &str) {
        let mut state = self.handle.shared.state.lock();
        if !state.tracked.contains(topic) {
            state.tracked.insert(Arc::from(topic));
            drop(state);
            self.request_refresh();
        }
    }

    /// Includes all topics in all future refreshes, as a consumer with a pattern subscription requires.
    pub fn track_all(&self) {
        let was_tracked = std::mem::replace(&mut self.handle.shared.state.lock().tracks_all, true);
        if !was_tracked {
            self.request_refresh();
        }
    }

    /// Returns the names of the existing topics in the cached metadata that satisfy `predicate`. Sends no request.
    pub fn topics_where(&self, mut predicate: impl FnMut(&str, &TopicMetadata) -> bool) -> SortedSet<Arc<str>> {
        let state = self.handle.shared.state.lock();
        state.view.existing().filter(|(name, topic)| predicate(name, topic)).map(|(name, _)| name.clone()).collect()
    }

    /// Returns the cached partition count of each topic, omitting topics that do not exist. Sends no request.
    pub fn partition_counts(&self, topics: &SortedSet<Arc<str>>) -> SortedMap<Arc<str>, i32> {
        let state = self.handle.shared.state.lock();
        let count = |topic: &Arc<str>| {
            let known = state.view.existing_topic(topic)?;
            Some((topic.clone(), i32::try_from(known.partitions.len()).unwrap_or(i32::MAX)))
        };
        topics.iter().filter_map(count).collect()
    }

    /// Returns the cached leader of the partition. Sends no request.
    pub fn leader(&self, partition: &PartitionName) -> Option<Leader> {
        self.handle.shared.state.lock().view.leader(partition)
    }

    /// Returns the partition's leader and the id of its topic, from the same metadata. Sends no request.
    pub fn leader_and_topic_id(&self, partition: &PartitionName) -> Option<(Leader, TopicId)> {
        let state = self.handle.shared.state.lock();
        Some((state.view.leader(partition)?, state.view.topic(&partition.topic)?.topic_id))
    }

    /// Applies a leader hint from an error response (KIP-951) to a request for the topic with `topic_id`.
    pub fn update_leader(
        &self,
        partition: &PartitionName,
        topic_id: TopicId,
        leader: Leader,
        address: Option<BrokerAddress>,
    ) {
        if self.options().refresh_policy == RefreshPolicy::OnTimer {
            return;
        }
        if self.handle.shared.state.lock().view.update_leader(partition, topic_id, leader, address) {
            self.handle.shared.changed();
        }
    }

    /// Records that a broker returned `UNKNOWN_TOPIC_ID` to a request for the topic with `topic_id`.
    pub(crate) fn reject_topic_id(&self, topic: &Arc<str>, topic_id: TopicId) {
        self.handle.shared.state.lock().view.reject_topic_id(topic, topic_id);
    }

    /// Returns whether the client keeps its connection and its metadata after this error of a Produce or Fetch request.
    pub(crate) fn stays_after(&self, error: &ClientError) -> bool {
        self.options().stays_after_timeout && matches!(error, ClientError::Timeout { .. })
    }

    /// Requests a metadata refresh without waiting for it.
    pub fn request_refresh(&self) {
        self.handle.shared.refresh_requested.notify_one();
    }

    /// Requests a metadata refresh, and waits for one that started after this call.
    ///
    /// # Errors
    /// [`ClientError::NoBroker`] if no broker responds, or [`ClientError::Authentication`] if that is why, and
    /// [`ClientError::Stopped`] after [`Cluster::close`].
    pub async fn refresh(&self) -> Result<(), ClientError> {
        let shared = &self.handle.shared;
        let mut refreshes = shared.refreshes.subscribe();
        let number = {
            let state = shared.state.lock();
            if state.closed {
                return Err(ClientError::Stopped);
            }
            state.refreshes_started + 1
        };
        self.request_refresh();
        let refreshed = refreshes.wait_for(|refreshed| refreshed.number >= number).await;
        match refreshed.map(|refreshed| refreshed.error.clone()) {
            Ok(Some(error)) => Err(error),
            Ok(None) => Ok(()),
            Err(_) => Err(ClientError::Stopped),
        }
    }

    /// Returns [`ClientError::Authentication`] if every known broker rejected this client's latest attempt to connect.
    /// A running client gets it when its user is deleted or its certificate expires.
    pub fn authentication_error(&self) -> Option<ClientError> {
        let shared = &self.handle.shared;
        let refreshed = shared.refreshes.borrow().error.clone();
        let state = shared.state.lock();
        let rejection = state.rejections.values().next().filter(|_| state.is_rejected_by_all()).cloned();
        rejection.or(refreshed.filter(|error| is_rejection(error, state.has_connected)))
    }

    /// Like [`Self::authentication_error`], for a client that no broker has ever accepted. Its configuration is wrong.
    pub(crate) fn configuration_error(&self) -> Option<ClientError> {
        let has_connected = self.handle.shared.state.lock().has_connected;
        if has_connected { None } else { self.authentication_error() }
    }

    /// Returns a receiver that is notified whenever the metadata or a connection changes.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.handle.shared.changes.subscribe()
    }

    /// Returns the connection to `broker` for `purpose` if it is open. Otherwise starts connecting;
    /// [`Cluster::changes`] signals the result.
    pub fn open_connection(&self, broker: BrokerId, purpose: ConnectionPurpose) -> Option<Connection> {
        let shared = &self.handle.shared;
        let found = {
            let mut state = shared.state.lock();
            if state.closed {
                return None;
            }
            let endpoint = state.view.brokers().get(&broker)?.endpoint();
            match state.pool.find(broker, purpose, &endpoint, rand::next()) {
                PoolLookup::Open(connection) => return Some(connection),
                PoolLookup::Opening => return None,
                PoolLookup::ToOpen(attempt, wait) => (endpoint, attempt, wait),
            }
        };
        let (endpoint, attempt, wait) = found;
        task::spawn("client-connection", run_connection(shared.clone(), broker, purpose, endpoint, attempt, wait));
        None
    }

    /// Returns the connection to `broker` for `purpose` if it is open, and starts none.
    pub(crate) fn existing_connection(&self, broker: BrokerId, purpose: ConnectionPurpose) -> Option<Connection> {
        self.handle.shared.state.lock().pool.get(broker, purpose)
    }

    /// Returns how long the latest attempt to connect to `broker` took, if it failed and the next cannot have ended yet.
    pub(crate) fn failed_connect_time(&self, broker: BrokerId) -> Option<Duration> {
        let attempt = self.handle.shared.state.lock().failed_connects.get(&broker)?.clone();
        let length = attempt.end - attempt.start;
        (attempt.end.elapsed() <= length + self.options().reconnect_backoff.max).then_some(length)
    }

    /// Returns the connection to `broker` for `purpose`, waiting until it is open.
    ///
    /// # Errors
    /// [`ClientError::NoBroker`] if it is not open within the timeout, [`ClientError::Authentication`] before the first
    /// connection, and [`ClientError::Stopped`] after [`Cluster::close`].
    pub async fn connection(
        &self,
        broker: BrokerId,
        purpose: ConnectionPurpose,
        timeout: Duration,
    ) -> Result<Connection, ClientError> {
        connection(&self.handle.shared, broker, purpose, timeout).await
    }

    /// Returns a [`ConnectionPurpose::General`] connection to any broker. Refreshes the metadata first if no broker is
    /// known.
    ///
    /// # Errors
    /// [`ClientError::NoBroker`] if no broker responds within the timeout, and [`ClientError::Authentication`] before
    /// the first connection.
    pub async fn any_connection(&self, timeout: Duration) -> Result<Connection, ClientError> {
        let deadline = time::now() + timeout;
        let mut changes = self.changes();
        loop {
            let brokers: Vec<BrokerId> = self.handle.shared.state.lock().view.brokers().keys().copied().collect();
            if brokers.is_empty() {
                let refreshed = time::timeout_at(deadline, self.refresh()).await;
                match refreshed {
                    Ok(Ok(())) => continue,
                    Ok(Err(error @ (ClientError::Stopped | ClientError::Authentication { .. }))) => return Err(error),
                    Ok(Err(_)) if time::now() < deadline => continue,
                    Ok(Err(error)) => return Err(error),
                    Err(_) => return Err(ClientError::NoBroker { last: "timed out waiting for metadata".to_owned() }),
                }
            }
            let from = rand::range(0..brokers.len() as u64) as usize;
            let rotated = brokers.iter().cycle().skip(from).take(brokers.len());
            if let Some(connection) =
                rotated.filter_map(|broker| self.open_connection(*broker, ConnectionPurpose::General)).next()
            {
                return Ok(connection);
            }
            if time::timeout_at(deadline, changes.changed()).await.is_err() {
                return Err(ClientError::NoBroker { last: "timed out waiting for a connection".to_owned() });
            }
            if let Some(error) = self.configuration_error() {
                return Err(error);
            }
        }
    }

    /// Stops metadata refreshes and closes all connections. Pending calls fail with [`ClientError::Stopped`].
    pub fn close(&self) {
        self.handle.shared.close();
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.close();
    }
}

impl Shared {
    fn changed(&self) {
        self.changes.send_modify(|changes| *changes += 1);
    }

    fn close(&self) {
        let connections = {
            let mut state = self.state.lock();
            if state.closed {
                return;
            }
            state.closed = true;
            state.pool.close()
        };
        for connection in connections {
            connection.close();
        }
        self.closing.notify_waiters();
        self.refreshes.send_modify(|refreshed| {
            *refreshed = RefreshResult { number: u64::MAX, error: Some(ClientError::Stopped) };
        });
        self.changed();
    }
}

/// Opens one connection, notifies the callers that wait for it, and removes it from the pool when it closes.
async fn run_connection(
    shared: Arc<Shared>,
    broker: BrokerId,
    purpose: ConnectionPurpose,
    endpoint: String,
    attempt: ConnectAttemptId,
    wait: Duration,
) {
    back_off(&shared, wait).await;
    let started_at = time::now();
    let connected = connect(&shared, &endpoint).await;
    {
        let mut state = shared.state.lock();
        state.has_connected |= connected.is_ok();
        if connected.is_ok() {
            state.failed_connects.remove(&broker);
        } else {
            state.failed_connects.insert(broker, started_at..time::now());
        }
        match &connected {
            Err(error) if is_rejection(error, state.has_connected) => state.rejections.insert(broker, error.clone()),
            Ok(_) | Err(_) => state.rejections.remove(&broker),
        };
    }
    match connected {
        Ok(connection) => {
            let closed = connection.closed();
            let is_current = {
                let mut state = shared.state.lock();
                !state.closed && state.pool.opened(broker, purpose, attempt, connection, now())
            };
            if !is_current {
                return;
            }
            shared.changed();
            let cause = closed.await;
            tracing::debug!(%broker, endpoint, %cause, "broker connection lost");
        }
        Err(error) => tracing::debug!(%broker, %error, "connecting to broker failed"),
    }
    let ended = shared.state.lock().pool.ended(broker, purpose, attempt, now());
    drop(ended);
    shared.changed();
    // The broker may no longer be the leader of its partitions.
    shared.refresh_requested.notify_one();
}

async fn back_off(shared: &Shared, mut wait: Duration) {
    while shared.options.refresh_policy == RefreshPolicy::WhileDisconnected && wait > CONNECT_REFRESH_INTERVAL {
        time::sleep(CONNECT_REFRESH_INTERVAL).await;
        wait -= CONNECT_REFRESH_INTERVAL;
        shared.refresh_requested.notify_one();
    }
    if !wait.is_zero() {
        time::sleep(wait).await;
    }
}

/// Opens a connection, and requests metadata refreshes periodically while the attempt is pending. A host that lost
/// power neither accepts nor refuses the connection, and its partitions may have new leaders by now.
async fn connect(shared: &Shared, endpoint: &str) -> Result<Connection, ClientError> {
    let mut connecting = Connection::connect(endpoint, shared.options.connection.clone());
    loop {
        match time::timeout(CONNECT_REFRESH_INTERVAL, connecting.as_mut()).await {
            Ok(connected) => return connected,
            Err(_) => shared.refresh_requested.notify_one(),
        }
    }
}

/// Like [`Cluster::connection`], but holds no handle, so it does not keep the cluster open.
fn connection(
    shared: &Arc<Shared>,
    broker: BrokerId,
    purpose: ConnectionPurpose,
    timeout: Duration,
) -> impl Future<Output = Result<Connection, ClientError>> + Send + use<> {
    let shared = shared.clone();
    async move {
        let deadline = time::now() + timeout;
        let mut changes = shared.changes.subscribe();
        loop {
            let to_open = {
                let mut state = shared.state.lock();
                if state.closed {
                    return Err(ClientError::Stopped);
                }
                let endpoint = state.view.brokers().get(&broker).map(BrokerAddress::endpoint);
                let endpoint = endpoint
                    .ok_or_else(|| ClientError::NoBroker { last: format!("broker {broker} is not in the metadata") })?;
                match state.pool.find(broker, purpose, &endpoint, rand::next()) {
                    PoolLookup::Open(connection) => return Ok(connection),
                    PoolLookup::Opening => None,
                    PoolLookup::ToOpen(attempt, wait) => Some((endpoint, attempt, wait)),
                }
            };
            if let Some((endpoint, attempt, wait)) = to_open {
                task::spawn(
                    "client-connection",
                    run_connection(shared.clone(), broker, purpose, endpoint, attempt, wait),
                );
            }
            let is_late = time::timeout_at(deadline, changes.changed()).await.is_err();
            let state = shared.state.lock();
            // One broker may not have the credential of a new user yet.
            let is_final = !state.has_connected && (is_late || state.is_rejected_by_all());
            if let Some(error) = state.rejections.get(&broker).filter(|_| is_final) {
                return Err(error.clone());
            }
            if is_late {
                let cause = state.rejections.get(&broker).map(|error| format!(": {error}")).unwrap_or_default();
                return Err(ClientError::NoBroker { last: format!("timed out connecting to broker {broker}{cause}") });
            }
        }
    }
}

/// Returns whether `error` means that the client's credentials do not work. A client that has connected before waits
/// for an OAuth provider that is down.
fn is_rejection(error: &ClientError, has_connected: bool) -> bool {
    matches!(error, ClientError::Authentication { has_no_token, .. } if !(*has_no_token && has_connected))
}

#[cfg(test)]
mod tests;

//! A fake cluster for this crate's tests: brokers that serve the Kafka protocol on real or simulated sockets, with
//! scripted fault injection.
//!
//! All brokers share one log per partition, so a leader change loses no records unless the test truncates the log. The
//! brokers enforce only the rules that a client relies on: leadership, leader epochs, sequence numbers and
//! transactions.

mod consumer_group;
mod group;
mod group_admin;
mod handlers;
mod partition;
mod transactions;

pub(crate) use group_admin::GROUP;
pub(crate) use partition::FakePartition;

use bytes::{Bytes, BytesMut};
use collections::SortedMap;
use protocol::api::{self, ApiKey, Plane};
use protocol::error_code::ErrorCode;
use protocol::frame::{FrameReader, parse_request_head};
use protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId};
use runtime::net::{Listener, Stream};
use runtime::sync::{Lock, LockRank, Notify, Shutdown, ShutdownTrigger, shutdown};
use runtime::{task, time};
use std::collections::VecDeque;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

/// The only topic that exists when the cluster starts.
pub(crate) const TOPIC: &str = "orders";

/// A fault that a broker injects into the next request of an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestFault {
    /// Responds with this error without applying the request.
    Reject(ErrorCode),
    /// Applies the request, then responds with this error.
    ApplyAndReject(ErrorCode),
    /// Closes the connection without applying the request.
    Disconnect,
    /// Applies the request, then closes the connection without responding.
    ApplyAndDisconnect,
    /// Waits before it handles the request.
    Delay(Duration),
    /// Applies the request, then waits before it responds.
    ApplyAndDelay(Duration),
}

/// A handle to the fake cluster. Cheap to clone.
#[derive(Clone)]
pub(crate) struct FakeCluster {
    shared: Arc<Shared>,
}

struct Shared {
    state: Lock<State>,
    /// Wakes waiting fetches after an append.
    appended: Notify,
}

struct State {
    brokers: SortedMap<BrokerId, RunningBroker>,
    topic_id: TopicId,
    partitions: SortedMap<PartitionIndex, FakePartition>,
    faults: SortedMap<ApiKey, VecDeque<RequestFault>>,
    /// The broker, API key and version of every request received.
    requests: Vec<(BrokerId, ApiKey, i16)>,
    /// The highest supported version of ApiVersions.
    api_versions_max: i16,
    /// Overrides of the highest supported version of other APIs. `None` disables the API.
    versions_max: SortedMap<ApiKey, Option<i16>>,
    producer_ids: i64,
    group: group::FakeGroup,
    transactions: transactions::FakeTransactions,
    /// The number of upcoming all-topics metadata responses that omit [`TOPIC`], to simulate stale metadata.
    stale_listings: u32,
    /// The topics created by CreateTopics, with their partition counts.
    created: SortedMap<String, i32>,
}

struct RunningBroker {
    port: u16,
    stop: ShutdownTrigger,
}

impl FakeCluster {
    /// Starts `brokers` brokers, numbered from 1. Broker 1 leads every partition of [`TOPIC`].
    pub(crate) async fn start(brokers: i32, partitions: i32) -> Self {
        let state = State {
            brokers: SortedMap::new(),
            topic_id: TopicId(uuid::Uuid::from_u128(17)),
            partitions: (0..partitions).map(|index| (PartitionIndex(index), FakePartition::new(BrokerId(1)))).collect(),
            faults: SortedMap::new(),
            requests: Vec::new(),
            api_versions_max: 5,
            versions_max: SortedMap::new(),
            producer_ids: 1000,
            group: group::FakeGroup::new(),
            transactions: transactions::FakeTransactions::new(),
            stale_listings: 0,
            created: SortedMap::new(),
        };
        let cluster = Self {
            shared: Arc::new(Shared { state: Lock::new(LockRank::FakeCluster, state), appended: Notify::new() }),
        };
        for broker in 1..=brokers {
            cluster.start_broker(BrokerId(broker)).await;
        }
        cluster
    }

    pub(crate) async fn start_broker(&self, broker: BrokerId) {
        let listener = Listener::bind("127.0.0.1:0").await.expect("a free port is available");
        let port = listener.local_address().port();
        let (stop, stopped) = shutdown();
        self.shared.state.lock().brokers.insert(broker, RunningBroker { port, stop });
        task::spawn("fake-acceptor", accept(self.clone(), broker, listener, stopped));
    }

    /// Stops a broker. Its connections close, and new connections are refused.
    pub(crate) fn stop_broker(&self, broker: BrokerId) {
        let running = self.shared.state.lock().brokers.remove(&broker).expect("the broker is running");
        running.stop.request();
    }

    pub(crate) fn address(&self, broker: BrokerId) -> String {
        format!("127.0.0.1:{}", self.shared.state.lock().brokers[&broker].port)
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        let brokers: Vec<BrokerId> = self.shared.state.lock().brokers.keys().copied().collect();
        brokers.into_iter().map(|broker| self.address(broker)).collect()
    }

    /// Makes `leader` the partition's leader, and bumps the leader epoch.
    pub(crate) fn elect(&self, partition: PartitionIndex, leader: BrokerId) {
        self.with_partition(partition, |partition| partition.elect(Some(leader)));
    }

    /// Deletes [`TOPIC`] and creates it again with a new id, empty and led by broker 1.
    pub(crate) fn recreate_topic(&self) {
        let mut state = self.shared.state.lock();
        state.topic_id = TopicId(uuid::Uuid::from_u128(state.topic_id.0.as_u128() + 1));
        for partition in state.partitions.values_mut() {
            *partition = FakePartition::new(BrokerId(1));
        }
    }

    /// Runs a closure with mutable access to a partition.
    pub(crate) fn with_partition<T>(&self, partition: PartitionIndex, f: impl FnOnce(&mut FakePartition) -> T) -> T {
        f(self.shared.state.lock().partitions.get_mut(&partition).expect("the partition exists"))
    }

    /// Queues faults for the next requests of this API, one per request.
    pub(crate) fn inject(&self, api: ApiKey, faults: impl IntoIterator<Item = RequestFault>) {
        self.shared.state.lock().faults.entry(api).or_default().extend(faults);
    }

    pub(crate) fn set_api_versions_max(&self, version: i16) {
        self.shared.state.lock().api_versions_max = version;
    }

    /// Limits an API to this version, or disables it with `None`.
    pub(crate) fn set_version_max(&self, api: ApiKey, version: Option<i16>) {
        self.shared.state.lock().versions_max.insert(api, version);
    }

    /// Makes the next `listings` all-topics metadata responses omit [`TOPIC`].
    pub(crate) fn omit_from_listings(&self, listings: u32) {
        self.shared.state.lock().stale_listings = listings;
    }

    /// Returns the version of each request received for this API.
    pub(crate) fn versions_seen(&self, api: ApiKey) -> Vec<i16> {
        let state = self.shared.state.lock();
        state.requests.iter().filter(|(_, key, _)| *key == api).map(|(_, _, version)| *version).collect()
    }

    /// Returns the number of heartbeats that a broker has received.
    pub(crate) fn heartbeat_count(&self, broker: BrokerId) -> usize {
        let state = self.shared.state.lock();
        let is_heartbeat = |key: ApiKey| key == api::HEARTBEAT || key == api::CONSUMER_GROUP_HEARTBEAT;
        state.requests.iter().filter(|(to, key, _)| *to == broker && is_heartbeat(*key)).count()
    }

    /// Appends a batch directly to the log, and wakes waiting fetches.
    pub(crate) fn append(&self, partition: PartitionIndex, batch: &Bytes) -> Offset {
        let offset =
            self.with_partition(partition, |partition| partition.append(batch)).expect("the batch is in sequence");
        self.shared.appended.notify_waiters();
        offset
    }

    /// A client of this cluster, with short timeouts.
    pub(crate) fn client(&self) -> crate::Cluster {
        let mut options = crate::ClusterOptions::new(self.addresses());
        options.connection.request_timeout = Duration::from_secs(2);
        crate::Cluster::new(options)
    }
}

async fn accept(cluster: FakeCluster, broker: BrokerId, listener: Listener, stopped: Shutdown) {
    loop {
        runtime::select! {
            () = stopped.requested() => return,
            accepted = listener.accept() => {
                let Ok((stream, _)) = accepted else { return };
                let cluster = cluster.clone();
                let stopped = stopped.clone();
                task::spawn("fake-connection", async move {
                    runtime::select! {
                        () = stopped.requested() => {}
                        () = serve(cluster, broker, stream) => {}
                    }
                });
            }
        }
    }
}

/// Serves the requests of one connection in order, until the client or a fault closes it.
async fn serve(cluster: FakeCluster, broker: BrokerId, stream: Stream) {
    let (mut read, mut write) = stream.into_split();
    let frames = FrameReader::new(8 << 20);
    let mut buffer = BytesMut::new();
    loop {
        while let Some(frame) = frames.next(&mut buffer).expect("the client sends valid frames") {
            let head = parse_request_head(frame, Plane::Client).expect("the client sends valid requests");
            let fault = {
                let mut state = cluster.shared.state.lock();
                state.requests.push((broker, head.api_key, head.api_version));
                state.faults.get_mut(&head.api_key).and_then(VecDeque::pop_front)
            };
            if let Some(RequestFault::Delay(wait)) = fault {
                time::sleep(wait).await;
            }
            if fault == Some(RequestFault::Disconnect) {
                return;
            }
            let response = handlers::response(&cluster, broker, &head, fault).await;
            if let Some(RequestFault::ApplyAndDelay(wait)) = fault {
                time::sleep(wait).await;
            }
            if fault == Some(RequestFault::ApplyAndDisconnect) {
                return;
            }
            if let Some(response) = response
                && write.send(&response, &[]).await.is_err()
            {
                return;
            }
        }
        if !matches!(read.read(&mut buffer).await, Ok(1..)) {
            return;
        }
    }
}

/// Runs a test in the simulator with several seeds. Its clock is virtual, so a busy machine expires no timeout.
pub(crate) fn run_simulated<F>(test: fn() -> F)
where
    F: Future<Output = ()> + 'static,
{
    for seed in 1..=5 {
        let outcome = runtime::simulation::run(seed, runtime::simulation::SimOptions::default(), test);
        if let Err(failure) = outcome.result {
            panic!("seed {seed}: {failure}");
        }
    }
}

/// Waits until the condition holds. Panics after 20 seconds.
pub(crate) async fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = time::now() + Duration::from_secs(20);
    while !condition() {
        assert!(time::now() < deadline, "timed out waiting until {what}");
        time::sleep(Duration::from_millis(5)).await;
    }
}

/// Shorthand for a leader epoch in tests.
pub(crate) fn epoch(leader_epoch: i32) -> LeaderEpoch {
    LeaderEpoch(leader_epoch)
}

//! Test support: a simulated cluster of combined nodes, and helpers that send Kafka requests to it.

use bytes::{Bytes, BytesMut};
use client::{BrokerIdentity, ClientError, Connection, ConnectionOptions};
use collections::SortedMap;
use gregor_broker::Broker;
use metadata::{config::Properties, image::Image, record::Record};
use node::{Node, NodeConfig, NodeRoles};
use protocol::{
    compression::Compression,
    error_code::ErrorCode,
    ids::{BrokerId, MetadataOffset, ProducerEpoch, ProducerId, Sequence, TopicId, WallMillis},
    internal::MetadataFetchRequest,
    messages::{
        CreateTopicsRequest, ListOffsetsRequest, MetadataRequest, MetadataResponse, ProduceRequest, Request, StrBytes,
        create_topics_request::{CreatableTopic, CreatableTopicConfig},
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        metadata_request::MetadataRequestTopic,
        produce_request::{PartitionProduceData, TopicProduceData},
        produce_response::PartitionProduceResponse,
        topic_name,
    },
    record_batch::BatchBuilder,
    security::ClusterSecret,
};
use runtime::{
    disk::Disk,
    net::Stream,
    observe::NodeId,
    simulation::{self, CrashKind, disk},
    sync::{self, ShutdownTrigger},
    time::{self, Instant},
};
use socket_server::{exposition, metrics::ServerMetrics};
use std::{
    future::Future,
    path::Path,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

pub const CLUSTER: &str = "AAAAAAAAAAAAAAAAAAAAAQ";
/// Lets a node start with buffers and timeouts that are smaller than Kafka allows.
pub const RELAXED_LIMITS: (&str, &str) = ("gregor.config.limits", "relaxed");
const CLIENT_PORT: u16 = 9092;
const INTER_BROKER_PORT: u16 = 9091;
const CONTROLLER_PORT: u16 = 9093;

/// A simulated host that runs a controller and a broker.
struct Host {
    node: NodeId,
    disk: disk::SimDisk,
    /// The log directories other than the first.
    other_disks: Vec<disk::SimDisk>,
    stop: Option<ShutdownTrigger>,
    /// The broker of the latest start.
    broker: Arc<OnceLock<Weak<Broker>>>,
}

async fn copy_disk(original: &disk::SimDisk, key: u64) -> disk::SimDisk {
    let copy = disk::SimDisk::new(key);
    let target = Disk::simulated(copy.clone());
    for path in original.files() {
        for (end, _) in path.match_indices('/').filter(|(end, _)| !target.exists(&path[..*end])) {
            target.create_directory(&path[..end]).unwrap();
        }
        target.write_atomically(&path, &original.written(&path).unwrap()).await.unwrap();
    }
    target.sync_directory("").await.unwrap();
    copy
}

/// A cluster of combined nodes with ids 1 to n. Node n has the address 10.0.0.n.
pub struct Cluster {
    hosts: SortedMap<i32, Host>,
    properties: Properties,
    /// Whether the configuration has a single listener for both clients and brokers.
    one_listener: bool,
}

/// Runs a test in the simulator with the given seed, and panics if the run fails.
pub fn run<T, F>(seed: u64, test: impl FnOnce() -> F + Send + 'static) -> T
where
    T: Send + 'static,
    F: Future<Output = T> + 'static,
{
    match simulation::run(seed, simulation::SimOptions::default(), test).result {
        Ok(output) => output,
        Err(failure) => panic!("seed {seed}: {failure}"),
    }
}

/// Returns a deadline that only a failing test reaches.
pub fn default_deadline() -> Instant {
    time::now() + Duration::from_secs(30)
}

/// Polls `condition` until it is true. Panics after 30 seconds with a message that names `what`.
pub async fn eventually(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let deadline = default_deadline();
    while !condition().await {
        assert!(time::now() < deadline, "timed out waiting for {what}");
        time::sleep(Duration::from_millis(20)).await;
    }
}

/// Returns the properties with these configs set.
pub fn with_configs(properties: Properties, configs: &[(&str, &str)]) -> Properties {
    configs.iter().fold(properties, |all, (name, value)| all.with(name, value).unwrap())
}

/// Returns a node with one log directory on each disk, in a cluster whose controllers are `voters`.
pub fn simulated_node<'a>(
    properties: Properties,
    voters: impl Iterator<Item = &'a i32>,
    disks: &[&disk::SimDisk],
) -> Node {
    let voters: Vec<String> = voters.map(|id| format!("{id}@{}", Cluster::controller_address(*id))).collect();
    let roots: Vec<String> = disks.iter().map(|disk| disk.root()).collect();
    let configs = [
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.voters", &voters.join(",")),
        ("log.dirs", &roots.join(",")),
    ];
    let config = NodeConfig::parse(with_configs(properties, &configs), "localhost").unwrap();
    Node::new(config, |directory| {
        let at = roots.iter().position(|root| Path::new(root) == directory).unwrap();
        Disk::simulated(disks[at].clone())
    })
}

impl Cluster {
    /// Starts a cluster of `nodes` nodes, each with one log directory.
    pub fn start(nodes: i32) -> Self {
        Self::start_with(nodes, &[])
    }

    /// Like [`Cluster::start`], with additional broker configs.
    pub fn start_with(nodes: i32, configs: &[(&str, &str)]) -> Self {
        Self::start_on(nodes, 1, configs)
    }

    /// Like [`Cluster::start_with`], with `directories` log directories on each node.
    pub fn start_on(nodes: i32, directories: u64, configs: &[(&str, &str)]) -> Self {
        let defaults = [
            ("replica.lag.time.max.ms", "2000"),
            ("gregor.single.machine.sync.enable", "false"),
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT"),
        ];
        let properties = with_configs(with_configs(Properties::new(), &defaults), configs);
        // The metadata log shares the first log directory with partitions, as it does by default.
        let host = |id: i32| Host {
            node: simulation::add_node(&format!("node-{id}"), [10, 0, 0, id as u8].into()),
            disk: disk::SimDisk::new(id as u64),
            other_disks: (1..directories).map(|more| disk::SimDisk::new(id as u64 + 100 * more)).collect(),
            stop: None,
            broker: Arc::default(),
        };
        let hosts = (1..=nodes).map(|id| (id, host(id))).collect();
        let mut cluster = Self { hosts, properties, one_listener: nodes == 1 };
        (1..=nodes).for_each(|id| cluster.boot(id));
        cluster
    }

    /// Like [`Cluster::start_with`], but brokers and clients share the client listener.
    pub async fn start_with_one_listener(nodes: i32, configs: &[(&str, &str)]) -> Self {
        let mut cluster = Self::start_with(nodes, configs);
        cluster.one_listener = true;
        (1..=nodes).for_each(|id| cluster.power_off(id));
        time::sleep(Duration::from_millis(100)).await;
        (1..=nodes).for_each(|id| cluster.boot(id));
        cluster
    }

    /// Starts a node that is down.
    pub fn boot(&mut self, id: i32) {
        self.boot_with(id, &[], &[]);
    }

    /// Like [`Cluster::boot`], with additional configs for the node's broker and for its controller.
    pub fn boot_with(&mut self, id: i32, broker: &[(&str, &str)], controller: &[(&str, &str)]) {
        let for_broker = self.node(id, broker);
        let for_controller = self.node(id, controller);
        let host = self.hosts.get_mut(&id).unwrap();
        let (trigger, stop) = sync::shutdown();
        host.stop = Some(trigger);
        host.broker = Arc::default();
        let started = host.broker.clone();
        simulation::start(host.node, async move {
            for_broker.format(CLUSTER, &node::FormatOptions::unless_formatted()).await.unwrap();
            let roles = NodeRoles { broker: for_broker.roles().unwrap().broker, ..for_controller.roles().unwrap() };
            let running = roles.start().await.unwrap();
            started.get_or_init(|| running.broker().unwrap_or_default());
            running.run_until(stop.requested(), |_| ()).await.unwrap();
        });
    }

    /// Shuts a node down gracefully, and waits until it has stopped.
    pub async fn stop(&mut self, id: i32) {
        let host = self.hosts.get_mut(&id).unwrap();
        host.stop.take().unwrap().request();
        let node = host.node;
        eventually("the node to stop", async || !simulation::is_running(node)).await;
    }

    /// Waits until a node has loaded its logs, and returns before it can have registered.
    pub async fn await_start(&self, id: i32) {
        let deadline = default_deadline();
        while self.hosts[&id].broker.get().is_none() {
            assert!(time::now() < deadline, "timed out waiting for the start of node {id}");
            time::sleep(Duration::from_micros(50)).await;
        }
    }

    /// Returns the broker of a running node.
    pub fn broker(&self, id: i32) -> Arc<Broker> {
        self.hosts[&id].broker.get().and_then(Weak::upgrade).unwrap()
    }

    /// Returns the bytes for which a broker charges the memory budget of its clients.
    pub fn request_memory(&self, id: i32) -> usize {
        let broker = self.broker(id);
        let scrape = exposition::encode(move |out| ServerMetrics::write(out, &[("broker", broker.server_metrics())]));
        let series = r#"gregor_request_memory_used_bytes{server="broker",budget="clients"} "#;
        scrape.lines().find_map(|line| line.strip_prefix(series)).unwrap().parse().unwrap()
    }

    /// Returns the simulator's id of a node's host.
    pub fn host(&self, id: i32) -> NodeId {
        self.hosts[&id].node
    }

    /// Simulates a power loss on a node and all its disks.
    pub fn power_off(&mut self, id: i32) {
        let host = self.hosts.get_mut(&id).unwrap();
        host.stop = None;
        simulation::crash(host.node, CrashKind::Power);
        host.disk.power_loss();
        host.other_disks.iter().for_each(disk::SimDisk::power_loss);
    }

    /// Stops all nodes, copies their first disks, and starts them again.
    pub async fn back_up(&mut self) -> Vec<disk::SimDisk> {
        let ids: Vec<i32> = self.hosts.keys().copied().collect();
        ids.iter().for_each(|id| self.hosts.get_mut(id).unwrap().stop.take().unwrap().request());
        eventually("the nodes to stop", async || self.hosts.values().all(|host| !simulation::is_running(host.node)))
            .await;

        let mut copies = Vec::new();
        for id in ids {
            copies.push(copy_disk(&self.hosts[&id].disk, id as u64).await);
        }
        (1..=copies.len() as i32).for_each(|id| self.boot(id));
        copies
    }

    /// Restarts all nodes with the disks of [`Self::back_up`].
    pub async fn restore(&mut self, backup: Vec<disk::SimDisk>) {
        (1..=backup.len() as i32).for_each(|id| self.power_off(id));
        time::sleep(Duration::from_millis(100)).await;
        for (id, disk) in (1..).zip(backup) {
            self.hosts.get_mut(&id).unwrap().disk = disk;
            self.boot(id);
        }
    }

    /// Takes a node's second log directory offline permanently.
    pub fn fail_second_disk(&self, id: i32) {
        self.hosts[&id].other_disks[0].set_faults(disk::DiskFaults { offline: true, ..disk::DiskFaults::default() });
    }

    /// Sets the faults of a node's first log directory.
    pub fn set_disk_faults(&self, id: i32, faults: disk::DiskFaults) {
        self.hosts[&id].disk.set_faults(faults);
    }

    /// Sets the faults of a node's second log directory, which does not hold the metadata log.
    pub fn set_second_disk_faults(&self, id: i32, faults: disk::DiskFaults) {
        self.hosts[&id].other_disks[0].set_faults(faults);
    }

    /// Returns the disk of a node's second log directory.
    pub fn second_disk(&self, id: i32) -> disk::SimDisk {
        self.hosts[&id].other_disks[0].clone()
    }

    /// Sets the faults of a node's third log directory.
    pub fn set_third_disk_faults(&self, id: i32, faults: disk::DiskFaults) {
        self.hosts[&id].other_disks[1].set_faults(faults);
    }

    /// Returns whether `directory` on a node's first disk contains any file.
    pub fn has_directory(&self, id: i32, directory: &str) -> bool {
        let files = self.hosts[&id].disk.files();
        files.iter().any(|file| file.strip_prefix(directory).is_some_and(|rest| rest.starts_with('/')))
    }

    /// Corrupts a file of a stopped node. Returns whether the file exists.
    pub fn corrupt(&self, id: i32, path: &str, corrupt: disk::FileCorruption) -> bool {
        self.hosts[&id].disk.corrupt(path, corrupt)
    }

    /// Returns the paths of all files on a node's first disk.
    pub fn files(&self, id: i32) -> Vec<String> {
        self.hosts[&id].disk.files()
    }

    /// Returns the total size of the files on a node's first disk, in bytes.
    pub fn used_bytes(&self, id: i32) -> usize {
        self.hosts[&id].disk.used_bytes()
    }

    /// Returns the address of a node's client listener.
    pub fn address(id: i32) -> String {
        format!("10.0.0.{id}:{CLIENT_PORT}")
    }

    /// Returns the address of a node's inter-broker listener.
    pub fn inter_broker_address(id: i32) -> String {
        format!("10.0.0.{id}:{INTER_BROKER_PORT}")
    }

    /// Returns the address of a node's controller listener.
    pub fn controller_address(id: i32) -> String {
        format!("10.0.0.{id}:{CONTROLLER_PORT}")
    }

    fn node(&self, id: i32, configs: &[(&str, &str)]) -> Node {
        let mut listeners = format!("PLAINTEXT://{},CONTROLLER://{}", Self::address(id), Self::controller_address(id));
        if !self.one_listener {
            listeners += &format!(",INTERNAL://{}", Self::inter_broker_address(id));
        }
        let own = [
            ("process.roles", "broker,controller"),
            ("node.id", &id.to_string()),
            ("broker.rack", &format!("rack-{id}")),
            ("listeners", &listeners),
            ("inter.broker.listener.name", if self.one_listener { "PLAINTEXT" } else { "INTERNAL" }),
        ];
        let host = &self.hosts[&id];
        let disks: Vec<_> = [&host.disk].into_iter().chain(&host.other_disks).collect();
        let properties = with_configs(with_configs(self.properties.clone(), &own), configs);
        simulated_node(properties, self.hosts.keys(), &disks)
    }

    /// Connects to a node's client listener, and retries until it serves requests.
    pub async fn connect(id: i32) -> Connection {
        connect(&Self::address(id)).await
    }

    /// Returns the cluster secret, as a broker obtains it.
    pub async fn secret() -> ClusterSecret {
        let fetch = MetadataFetchRequest {
            cluster_id: CLUSTER.to_owned(),
            broker_id: BrokerId(1),
            from: MetadataOffset(0),
            term_id: None,
            max_wait_ms: 0,
            max_bytes: 1 << 20,
        };
        let response = connect(&Self::controller_address(1)).await.call(&fetch).await.unwrap();
        let in_records = response.records.iter().find_map(|record| match Record::decode(record).unwrap() {
            Record::ClusterSecret { secret } => Some(secret),
            _ => None,
        });
        in_records.or_else(|| Image::decode(&response.snapshot?.1).unwrap().security.cluster_secret).unwrap()
    }

    /// Connects to a node's inter-broker listener as a follower on broker `from`.
    pub async fn connect_as(from: i32, id: i32, secret: ClusterSecret) -> Result<Connection, ClientError> {
        Self::connect_as_at(&Self::inter_broker_address(id), from, id, secret).await
    }

    /// Like [`Self::connect_as`], to the listener at `address`.
    pub async fn connect_as_at(
        address: &str,
        from: i32,
        id: i32,
        secret: ClusterSecret,
    ) -> Result<Connection, ClientError> {
        let broker = Some(BrokerIdentity { broker_id: BrokerId(from), receiver: BrokerId(id), secret });
        let options =
            ConnectionOptions { client_id: format!("broker-{from}-fetcher-{id}"), broker, ..Default::default() };
        Connection::connect(address, options).await
    }

    /// Like [`Self::connect_as`], as broker 1 and with the cluster secret.
    pub async fn connect_as_broker(id: i32) -> Connection {
        Self::connect_as(1, id, Self::secret().await).await.unwrap()
    }

    /// Waits until the metadata of node 1 lists every broker.
    pub async fn await_brokers(&self) {
        let connection = Self::connect(1).await;
        eventually("all brokers", async || {
            let brokers = metadata(&connection, &[]).await.brokers;
            brokers.len() == self.hosts.len()
        })
        .await;
    }

    /// Returns a new connection to broker 1, once it lists all brokers.
    pub async fn connect_when_ready(&self) -> Connection {
        self.await_brokers().await;
        Self::connect(1).await
    }
}

/// Returns a string of a message.
pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Connects to an address, and retries until the connection succeeds.
pub async fn connect(address: &str) -> Connection {
    let deadline = default_deadline();
    loop {
        let options = ConnectionOptions { client_id: "test".to_owned(), ..ConnectionOptions::default() };
        match Connection::connect(address, options).await {
            Ok(connection) => return connection,
            Err(error) => assert!(time::now() < deadline, "{address}: {error}"),
        }
        time::sleep(Duration::from_millis(50)).await;
    }
}

/// Requests the metadata of the given topics, without auto-creation.
pub async fn metadata(connection: &Connection, topics: &[&str]) -> MetadataResponse {
    let topic = |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
    let request = MetadataRequest::default()
        .with_topics(Some(topics.iter().map(topic).collect()))
        .with_allow_auto_topic_creation(false);
    connection.call(&request).await.unwrap()
}

/// Creates a topic and returns its id.
pub async fn create_topic(
    connection: &Connection,
    name: &str,
    partitions: i32,
    replicas: i16,
    configs: &[(&'static str, &'static str)],
) -> TopicId {
    let config = |(name, value): &(&'static str, &'static str)| {
        let value = StrBytes::from_static_str(value);
        CreatableTopicConfig::default().with_name(StrBytes::from_static_str(name)).with_value(Some(value))
    };
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partitions)
        .with_replication_factor(replicas)
        .with_configs(configs.iter().map(config).collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(20_000);
    let response = connection.call(&request).await.unwrap();
    let created = &response.topics[0];
    assert_eq!(ErrorCode::from_wire(created.error_code), ErrorCode::None, "{:?}", created.error_message);
    TopicId(created.topic_id)
}

/// Connects to the leader of partition 0, and waits until it serves requests.
pub async fn connect_to_leader(connection: &Connection, topic: &str) -> Connection {
    let to_leader = Cluster::connect(leader(connection, topic, 0).await).await;
    eventually("the leader to serve requests", async || list_offset(&to_leader, topic, -1, 5).await.0 == 0).await;
    to_leader
}

/// Sends ListOffsets for partition 0, and returns the error code and the offset.
pub async fn list_offset(connection: &Connection, topic: &str, timestamp: i64, version: i16) -> (i16, i64) {
    let partition =
        ListOffsetsPartition::default().with_partition_index(0).with_timestamp(timestamp).with_current_leader_epoch(-1);
    let topic = ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
    let response = connection.call_at(version, &request).await.unwrap();
    let partition = &response.topics[0].partitions[0];
    (partition.error_code, partition.offset)
}

/// Returns the leader id of a partition, or -1 if it has no leader or is unknown.
pub async fn leader(connection: &Connection, topic: &str, partition: usize) -> i32 {
    let response = metadata(connection, &[topic]).await;
    let topic = &response.topics[0];
    topic.partitions.get(partition).map_or(-1, |partition| partition.leader_id.0)
}

/// Builds a batch without a producer id.
pub fn batch(values: &[&str]) -> Bytes {
    batch_of(values, ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE)
}

/// Builds a batch of an idempotent producer.
pub fn batch_of(values: &[&str], producer_id: ProducerId, epoch: ProducerEpoch, sequence: Sequence) -> Bytes {
    let mut batch = BatchBuilder::new(Compression::None);
    for value in values {
        batch.push(WallMillis(time::wall_now()), None, Some(value.as_bytes()), &[]);
    }
    batch.finish(producer_id, epoch, sequence)
}

/// Builds a produce request for one partition, for the versions that identify topics by name.
pub fn produce_request(topic: &str, partition: i32, records: Bytes, acks: i16) -> ProduceRequest {
    let data = PartitionProduceData::default().with_index(partition).with_records(Some(records));
    let topic = TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(vec![data]);
    ProduceRequest::default().with_acks(acks).with_timeout_ms(10_000).with_topic_data(vec![topic])
}

/// Produces to one partition with version 9, and returns that partition's response.
pub async fn produce(
    connection: &Connection,
    topic: &str,
    partition: i32,
    records: Bytes,
    acks: i16,
) -> PartitionProduceResponse {
    let request = produce_request(topic, partition, records, acks);
    let response = connection.call_at(9, &request).await.unwrap();
    response.responses[0].partition_responses[0].clone()
}

/// A plain connection that sends and receives frames without the client library.
pub struct RawConnection {
    stream: Stream,
    buffer: BytesMut,
}

impl RawConnection {
    /// Connects once the listener serves requests.
    pub async fn connect(address: &str) -> Self {
        // Wait for the listener with a separate connection, so that the test chooses the first request on this one.
        drop(connect(address).await);
        Self::connect_at_once(address).await
    }

    /// Connects to a listener that is open, but may not serve another connection.
    pub async fn connect_at_once(address: &str) -> Self {
        Self { stream: Stream::connect(address).await.unwrap(), buffer: BytesMut::new() }
    }

    /// Sends raw bytes.
    pub async fn send(&mut self, bytes: &[u8]) {
        self.stream.send(bytes, &[]).await.unwrap();
    }

    /// Sends a request without waiting for its response.
    pub async fn send_request<R: Request>(&mut self, correlation_id: i32, version: i16, request: &R) {
        let frame = protocol::frame::encode_request(correlation_id, Some("raw"), version, request).unwrap();
        self.send(&frame).await;
    }

    /// Returns the next response without its length prefix, or `None` if the connection is closed.
    pub async fn next(&mut self) -> Option<Bytes> {
        let frames = protocol::frame::FrameReader::new(1 << 24);
        loop {
            if let Some(frame) = frames.next(&mut self.buffer).unwrap() {
                return Some(frame);
            }
            match time::timeout(Duration::from_secs(60), self.stream.read(&mut self.buffer)).await.unwrap() {
                Ok(0) | Err(_) => return None,
                Ok(_) => {}
            }
        }
    }
}

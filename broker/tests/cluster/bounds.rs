//! Bounds on what one request allocates, writes and logs, for every API of `API_TABLE` on each of its planes.
//!
//! The requests are generated from the schemas, and their responses are not read. The APIs run in the order of their
//! keys against one node, so the groups, ACLs and users that one creates are the large answers of the next.

#[path = "../../../base/protocol/examples/worst_requests/generator.rs"]
mod generator;

use crate::{
    authorization::{LogLines, ONLY_ADMIN, ONLY_NODES, restart},
    groups::{commit, coordinator, fetch},
    support::{CLUSTER, Cluster, batch, connect, connect_to_leader, create_topic, eventually, metadata, run, text},
};
use bytes::{Bytes, BytesMut};
use collections::SortedSet;
use generator::{Scale, TOPIC, Target, WorstRequest};
use protocol::{
    api::{self, API_TABLE, Api, Plane},
    error_code::ErrorCode,
    frame::{FrameReader, decode_response, encode_request},
    ids::BrokerId,
    internal::BrokerAuthenticateRequest,
    messages::*,
    security::ClusterSecret,
};
use runtime::{
    net::Stream,
    simulation::allocation::CountingAllocator,
    sync::{Lock, LockRank},
    time,
};
use std::{sync::Arc, time::Duration};
use tracing::{Dispatch, subscriber::NoSubscriber};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// Large enough that a long string in each element exceeds every allowance below.
const SCALE: Scale = Scale { elements: 400, array_bytes: 128 << 10, string_bytes: 8_000 };
/// The simulated network's buffers, and the node's background work.
const MEMORY_ALLOWANCE_BYTES: usize = 128 << 10;
/// The most that one description of the test's state may take.
const DESCRIPTION_BYTES_MAX: usize = 4 << 20;
/// A metadata change copies the part of the image that it affects, with the long names of earlier requests.
const IMAGE_COPY_BYTES_MAX: usize = 1 << 20;
/// A regular expression has limits of its own, and is compiled and dropped without a wait: one for each thread.
const REGEX_BYTES_MAX: usize = 8 << 20;
/// What a denied request may leave behind: larger buffers on the broker's connection to the controller.
const DENIED_KEPT_BYTES_MAX: usize = 512 << 10;
/// What any request may write: one batch of the default `max.message.bytes`.
const WRITE_ALLOWANCE_BYTES: usize = 1 << 20;
/// What it may write for each element: a record whose key has two names of ordinary length.
const WRITE_ELEMENT_BYTES: usize = 600;
/// The most that a request which changes nothing may log.
const LOGGED_BYTES_MAX: usize = 2_000;

const CONFIGS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "1"),
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("offset.metadata.max.bytes", "32767"),
    // Automatic topic creation fails, and could log each name.
    ("default.replication.factor", "2"),
];

/// What a node did for one request, in bytes.
#[derive(Debug)]
struct Usage {
    /// The peak of its memory, without what it kept: its state, and the simulated disk.
    transient: usize,
    kept: usize,
    written: usize,
    /// Whether the files have shrunk, as when those of deleted topics go. That hides what was written meanwhile.
    has_freed: bool,
    logged: usize,
}

/// A node, and the violations that it has shown.
struct Subject {
    cluster: Cluster,
    secret: ClusterSecret,
    has_rights: bool,
    records: Bytes,
    topic_id: [u8; 16],
    producer: (i64, i16),
    log: Arc<Lock<Vec<String>>>,
    violations: Vec<String>,
}

impl Subject {
    async fn start(log: Arc<Lock<Vec<String>>>) -> Self {
        let cluster = Cluster::start_with(1, &[CONFIGS, ONLY_NODES].concat());
        cluster.await_brokers().await;
        coordinator(1, "offsets", None).await;
        let secret = Cluster::secret().await;
        let records = batch(&["a"]);
        let (topic_id, producer, violations) = Default::default();
        let mut subject = Self { cluster, secret, has_rights: true, records, topic_id, producer, log, violations };
        subject.restore().await;
        subject
    }

    fn target(&self, plane: Plane) -> Target<'_> {
        let Self { topic_id, producer, .. } = *self;
        Target { plane, cluster_id: CLUSTER, topic_id, producer, records: &self.records, validates_only: false }
    }

    /// Creates the topic if it is missing, and a new producer.
    async fn restore(&mut self) {
        let connection = Cluster::connect(1).await;
        if metadata(&connection, &[TOPIC]).await.topics[0].error_code != 0 {
            self.topic_id = create_topic(&connection, TOPIC, 32, 1, &[]).await.0.into_bytes();
            connect_to_leader(&connection, TOPIC).await;
        }
        let find = FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec![text(TOPIC)]);
        let init = InitProducerIdRequest::default().with_transactional_id(Some(TransactionalId(text(TOPIC))));
        let init = init.with_transaction_timeout_ms(600_000);
        eventually("a producer id", async || {
            connection.call(&find).await.unwrap();
            let response = connection.call(&init).await.unwrap();
            self.producer = (response.producer_id.0, response.producer_epoch);
            response.error_code == 0
        })
        .await;
        self.settle().await;
    }

    /// Sends the small request of an API that creates what `api` deletes, and its variants with a long string.
    async fn recreate_for(&self, api: &Api) {
        let creator = match api.key {
            _ if !self.has_rights => return,
            api::DELETE_ACLS => api::find(api::CREATE_ACLS).unwrap(),
            api::DELETE_GROUPS | api::OFFSET_DELETE => api::find(api::OFFSET_COMMIT).unwrap(),
            _ => return,
        };
        let requests = generator::requests(creator, creator.min, &self.target(Plane::Client), SCALE);
        for request in requests.iter().filter(|request| request.elements == 1) {
            self.measure(Plane::Client, request).await;
        }
    }

    /// Without rights, a peer on the inter-broker plane does not know the cluster secret.
    async fn connect(&self, plane: Plane) -> Stream {
        let address = if plane == Plane::Controller { Cluster::controller_address(1) } else { Cluster::address(1) };
        let mut stream = Stream::connect(&address).await.unwrap();
        if plane == Plane::InterBroker {
            let challenge = authenticate(&mut stream, Bytes::new()).await;
            if self.has_rights {
                let proof = security::cluster_secret::prove(&self.secret, BrokerId(1), BrokerId(1), &challenge);
                assert!(authenticate(&mut stream, proof.into()).await.is_empty());
            }
        }
        stream
    }

    /// Waits until the node has stopped writing, and returns the size of its files.
    async fn settle(&self) -> usize {
        loop {
            let used_bytes = self.cluster.used_bytes(1);
            time::sleep(Duration::from_millis(20)).await;
            if self.cluster.used_bytes(1) == used_bytes {
                return used_bytes;
            }
        }
    }

    /// Sends a request, and closes the connection when the response starts or has not come for a second.
    async fn measure(&self, plane: Plane, request: &WorstRequest) -> Usage {
        let mut stream = self.connect(plane).await;
        let used_bytes = self.cluster.used_bytes(1);
        self.log.lock().clear();
        CountingAllocator::reset();
        // The node may close the connection at any point.
        if stream.send(&request.frame, &[]).await.is_ok() {
            let _ = time::timeout(Duration::from_secs(1), stream.read(&mut BytesMut::new())).await;
        }
        drop(stream);
        let used_afterwards = self.settle().await;
        let written = used_afterwards.saturating_sub(used_bytes);
        let heap = CountingAllocator::usage();
        let kept = heap.live_bytes.max(0);
        let logged = self.log.lock().iter().map(String::len).sum();
        Usage {
            transient: (heap.peak_bytes - kept) as usize,
            kept: kept as usize,
            written,
            has_freed: used_afterwards < used_bytes,
            logged,
        }
    }

    /// Checks the lowest and the highest version of each API on a plane.
    async fn check_plane(&mut self, plane: Plane) {
        for api in API_TABLE.iter().filter(|api| api.is_on(plane)) {
            for version in SortedSet::from([api.min, api.max]) {
                if self.has_rights {
                    self.restore().await;
                }
                let requests = generator::requests(api, version, &self.target(plane), SCALE);
                for request in &requests {
                    self.check(api, plane, request, &requests[0]).await;
                }
            }
        }
    }

    async fn check(&mut self, api: &Api, plane: Plane, request: &WorstRequest, smallest: &WorstRequest) {
        if request.elements > 1 {
            self.recreate_for(api).await;
        }
        let usage = self.measure(plane, request).await;
        let frame_bytes = request.cost.frame_bytes;
        let working_bytes = request.cost.working_bytes;
        // The broker and the controller each charge a forwarded request, and the topics that a topology creates.
        let charges = if is_forwarded(api) || api.key == api::STREAMS_GROUP_HEARTBEAT { 2 } else { 1 };
        let mut transient_max = charges * (frame_bytes + working_bytes) + MEMORY_ALLOWANCE_BYTES;
        if is_forwarded(api) && usage.written > 0 {
            transient_max += IMAGE_COPY_BYTES_MAX;
        }
        if ["_regex", "_pattern"].iter().any(|field| request.description.contains(field)) {
            transient_max += REGEX_BYTES_MAX;
        }
        // The cost excludes one description of existing state, which the smallest request gets too.
        if request.frame == smallest.frame {
            transient_max += DESCRIPTION_BYTES_MAX;
        } else if usage.transient > transient_max {
            self.recreate_for(api).await;
            transient_max += self.measure(plane, smallest).await.transient.min(DESCRIPTION_BYTES_MAX);
        }
        let (written_max, kept_max) = match self.has_rights {
            true => (WRITE_ALLOWANCE_BYTES + 2 * frame_bytes + request.elements * WRITE_ELEMENT_BYTES, usize::MAX),
            false => (0, DENIED_KEPT_BYTES_MAX),
        };
        let has_deleted = usage.has_freed && self.has_rights && api.key == api::DELETE_TOPICS;
        let logged_max = if usage.written > 0 || has_deleted { usize::MAX } else { LOGGED_BYTES_MAX };
        for (what, bytes, bytes_max) in [
            ("allocates", usage.transient, transient_max),
            ("keeps", usage.kept, kept_max),
            ("writes", usage.written, written_max),
            ("logs", usage.logged, logged_max),
        ] {
            if bytes > bytes_max {
                let request = &request.description;
                let rights = if self.has_rights { "with" } else { "without" };
                self.violations.push(format!("{plane:?}, {rights} rights: {request} {what} {bytes} > {bytes_max}"));
            }
        }
    }

    fn assert_no_violations(&self) {
        assert!(self.violations.is_empty(), "{}", self.violations.join("\n"));
    }
}

/// Sends one step of a broker's proof, and returns the challenge.
async fn authenticate(stream: &mut Stream, proof: Bytes) -> Bytes {
    let request = BrokerAuthenticateRequest { broker_id: BrokerId(1), proof };
    stream.send(&encode_request(1, Some("broker-1-fetcher-1"), 0, &request).unwrap(), &[]).await.unwrap();
    let mut buffer = BytesMut::new();
    loop {
        assert_ne!(stream.read(&mut buffer).await.unwrap(), 0);
        if let Some(frame) = FrameReader::new(1_000).next(&mut buffer).unwrap() {
            let response = decode_response::<BrokerAuthenticateRequest>(0, frame).unwrap();
            assert_eq!(response.error_code, 0);
            return response.challenge;
        }
    }
}

macro_rules! declare_is_forwarded {
    ([$($operation:ident: $request:ty,)*] [$($module:ident: $quorum:ty,)*]) => {
        fn is_forwarded(api: &Api) -> bool {
            [$(<$request as Request>::KEY,)* $(<$quorum as Request>::KEY,)*].contains(&api.key.0)
        }
    };
}

protocol::with_apis!(envelope, declare_is_forwarded);

/// Runs a test against a new node, and collects the node's log.
fn run_with_subject<F: Future<Output = Subject> + 'static>(
    seed: u64,
    test: impl FnOnce(Subject) -> F + Send + 'static,
) {
    run(seed, || async {
        // With a single subscriber, `tracing` lets another test's thread disable a log statement for all threads.
        let _second = Dispatch::new(NoSubscriber::new());
        let log = Arc::new(Lock::new(LockRank::Innermost, Vec::new()));
        let _guard = tracing::subscriber::set_default(LogLines(log.clone()));
        test(Subject::start(log).await).await.assert_no_violations();
    });
}

#[test]
fn every_api_stays_within_its_cost_when_principal_has_all_rights() {
    run_with_subject(1, |mut subject| async {
        for plane in [Plane::Client, Plane::InterBroker, Plane::Controller] {
            subject.check_plane(plane).await;
        }
        subject
    });
}

#[test]
fn every_api_stays_within_its_cost_and_writes_nothing_when_principal_has_no_rights() {
    run_with_subject(2, |mut subject| async {
        subject.has_rights = false;
        restart(&mut subject.cluster, 1, ONLY_ADMIN, &[]).await;
        Cluster::connect(1).await;
        // The first checkpoints are written meanwhile.
        time::sleep(Duration::from_secs(70)).await;
        subject.check_plane(Plane::Client).await;
        subject.check_plane(Plane::InterBroker).await;
        restart(&mut subject.cluster, 1, &[], ONLY_ADMIN).await;
        connect(&Cluster::controller_address(1)).await;
        time::sleep(Duration::from_secs(2)).await;
        subject.check_plane(Plane::Controller).await;
        subject
    });
}

#[test]
fn coordinator_rejects_large_commit_only_when_its_names_are_long() {
    run(3, || async {
        let _cluster = crate::groups::cluster(1).await;
        let partition = offset_commit_request::OffsetCommitRequestPartition::default().with_committed_offset(2);
        let topic = offset_commit_request::OffsetCommitRequestTopic::default().with_name(topic_name("orders"));
        for (name_bytes, partitions, error, offset) in
            [(249, 5_000, ErrorCode::None, 2), (32_000, 40, ErrorCode::InvalidCommitOffsetSize, 1)]
        {
            let group = "g".repeat(name_bytes);
            let (_, connection) = coordinator(1, &group, None).await;
            assert_eq!(commit(&connection, &group, ("", -1), 1, "").await.0, ErrorCode::None);
            let topics = vec![topic.clone().with_partitions(vec![partition.clone(); partitions])];
            let request = OffsetCommitRequest::default().with_group_id(GroupId(text(&group))).with_topics(topics);
            let response = connection.call_at(9, &request).await.unwrap();
            assert_eq!(ErrorCode::from_wire(response.topics[0].partitions[0].error_code), error);
            assert_eq!(fetch(&connection, &group, 0).await.unwrap().0, offset);
        }
    });
}

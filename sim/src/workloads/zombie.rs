//! A client that plays all instances of some transactional producers at once, the fenced ones too. It sends the
//! transaction coordinator's requests in any order and version, with its latest identity or an earlier one, and repeats
//! requests that were answered long ago. It also asks as a partition's leader does, and as a monitoring tool does.
//!
//! Its transactions have partitions but no records, and only other zombies share its transactional ids. The reference
//! model of the coordinator judges the responses, so the client reads only its next identity from them.

use super::{
    ClientSpec,
    commit::find_coordinator,
    inspect::{TIMEOUT, keep_pace},
    neighbours::LastRequests,
    tenant::pick,
};
use client::{
    Connection,
    cluster::{Cluster, ConnectionPurpose},
};
use protocol::{
    api::{self, ApiKey},
    error_code::ErrorCode,
    ids::{ProducerEpoch, ProducerId},
    messages::{
        AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest, GroupId,
        InitProducerIdRequest, ListTransactionsRequest, TransactionalId, WireProducerId,
        add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction},
        topic_name,
    },
    topic_name::OFFSETS_TOPIC,
    transaction::ProducerIdAndEpoch,
};
use runtime::rand;
use scenario::TopicSpec;

const IDS: [&str; 3] = ["zombie", "zombie-slow", "zombie-idle"];
/// The positions in [`IDS`] from which the client draws. The rare ones have time to time out and to expire.
const TURNS: [usize; 10] = [0, 0, 0, 0, 0, 0, 1, 1, 1, 2];
/// The most requests without a pause. The later ones meet a transaction whose markers are being written.
const BURST_MAX: u64 = 4;
/// How many identities or requests back the client goes.
const MEMORY: usize = 5;

/// The first versions of InitProducerId with an identity, and of AddPartitionsToTxn for brokers.
const IDENTITY_SINCE: i16 = 3;
const FROM_BROKERS_SINCE: i16 = 4;
/// The first versions of ListTransactions with these filters.
const DURATION_SINCE: i16 = 1;
const PATTERN_SINCE: i16 = 2;

const STATES: [&str; 8] =
    ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead", "ongoing"];
const PATTERNS: [&str; 6] = ["", "zombie", "zombie-.*", "slow|zombie", ".*-[0-9]", "("];

pub(super) async fn run(cluster: Cluster, spec: &ClientSpec) {
    let mut producers = IDS.map(|id| Producer { id, ..Producer::default() });
    while keep_pace(spec).await {
        let turn = pick(&TURNS);
        for _ in 0..=rand::range(0..BURST_MAX) {
            let neighbour = &producers[pick(&TURNS)];
            let request = producers[turn].draw_request(neighbour, &spec.topic);
            if producers[turn].send(&cluster, request).await.is_none() {
                break;
            }
        }
    }
}

/// A request with its API version.
#[derive(Clone)]
enum ZombieRequest {
    Init(i16, InitProducerIdRequest),
    AddPartitions(i16, AddPartitionsToTxnRequest),
    AddOffsets(i16, AddOffsetsToTxnRequest),
    End(i16, EndTxnRequest),
    Describe(i16, DescribeTransactionsRequest),
    List(i16, ListTransactionsRequest),
}

/// The instances of one transactional id.
#[derive(Default)]
struct Producer {
    id: &'static str,
    coordinator: Option<Connection>,
    /// The identities that it has received, oldest first.
    identities: Vec<ProducerIdAndEpoch>,
    sent: Vec<ZombieRequest>,
    last: LastRequests,
    /// The number of requests in a row that were rejected for their identity.
    rejections: u64,
}

impl Producer {
    fn draw_request(&self, neighbour: &Self, topic: &TopicSpec) -> ZombieRequest {
        if self.identities.is_empty() || self.rejections > rand::range(1..4) {
            return self.draw_init();
        }

        let ProducerIdAndEpoch { id, epoch } = self.draw_identity();
        match rand::range(0..20) {
            0..2 => self.draw_init(),
            2..8 => self.draw_add_partitions(neighbour, topic),
            8..10 => {
                let request = AddOffsetsToTxnRequest::default()
                    .with_transactional_id(self.draw_id())
                    .with_producer_id(id.into())
                    .with_producer_epoch(epoch.0)
                    .with_group_id(GroupId(pick(&IDS).into()));
                ZombieRequest::AddOffsets(draw_version(api::ADD_OFFSETS_TO_TXN), request)
            }
            10..14 => {
                let request = EndTxnRequest::default()
                    .with_transactional_id(self.draw_id())
                    .with_producer_id(id.into())
                    .with_producer_epoch(epoch.0)
                    .with_committed(one_in(2));
                ZombieRequest::End(draw_version(api::END_TXN), request)
            }
            14 => {
                let ids = vec![self.draw_id(), neighbour.draw_id()];
                let request = DescribeTransactionsRequest::default().with_transactional_ids(ids);
                ZombieRequest::Describe(draw_version(api::DESCRIBE_TRANSACTIONS), request)
            }
            15 | 16 => self.draw_list(neighbour),
            _ => pick_recent(&self.sent),
        }
    }

    fn draw_id(&self) -> TransactionalId {
        let id = if one_in(100) { "" } else { self.id };
        TransactionalId(id.into())
    }

    fn draw_identity(&self) -> ProducerIdAndEpoch {
        let Some((latest, earlier)) = self.identities.split_last() else { return ProducerIdAndEpoch::NONE };
        match rand::range(0..40) {
            0 => ProducerIdAndEpoch { epoch: ProducerEpoch::NONE, ..*latest },
            1 => ProducerIdAndEpoch { id: ProducerId(i64::MAX), ..*latest },
            2 | 3 => ProducerIdAndEpoch { epoch: ProducerEpoch(latest.epoch.0.saturating_add(1)), ..*latest },
            4..12 if !earlier.is_empty() => pick_recent(earlier),
            _ => *latest,
        }
    }

    fn draw_init(&self) -> ZombieRequest {
        let version = draw_version(api::INIT_PRODUCER_ID);
        let is_new_instance = version < IDENTITY_SINCE || one_in(4);
        let identity = if is_new_instance { ProducerIdAndEpoch::NONE } else { self.draw_identity() };
        let timeout_ms = if one_in(15) { pick(&[-1, 0, i32::MAX]) } else { rand::range(1..2_000) as i32 };
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.draw_id()))
            .with_transaction_timeout_ms(timeout_ms)
            .with_producer_id(identity.id.into())
            .with_producer_epoch(identity.epoch.0);
        ZombieRequest::Init(version, request)
    }

    fn draw_add_partitions(&self, neighbour: &Self, topic: &TopicSpec) -> ZombieRequest {
        let version = draw_version(api::ADD_PARTITIONS_TO_TXN);
        let own = self.draw_transaction(topic);
        let mut request = AddPartitionsToTxnRequest::default();
        if version < FROM_BROKERS_SINCE {
            request.v3_and_below_transactional_id = own.transactional_id;
            request.v3_and_below_producer_id = own.producer_id;
            request.v3_and_below_producer_epoch = own.producer_epoch;
            request.v3_and_below_topics = own.topics;
        } else {
            request.transactions.push(own);
            if neighbour.id != self.id && one_in(2) {
                request.transactions.push(neighbour.draw_transaction(topic));
            }
        }
        ZombieRequest::AddPartitions(version, request)
    }

    fn draw_transaction(&self, topic: &TopicSpec) -> AddPartitionsToTxnTransaction {
        let mut indexes = Vec::new();
        for _ in 0..rand::range(1..3) {
            let existing = rand::range(0..topic.partitions as u64) as i32;
            indexes.push(if one_in(25) { pick(&[-1, topic.partitions]) } else { existing });
        }
        let mut topics =
            vec![AddPartitionsToTxnTopic::default().with_name(topic_name(&topic.name)).with_partitions(indexes)];
        if one_in(8) {
            let name = topic_name(pick(&[OFFSETS_TOPIC, OFFSETS_TOPIC, "no-such-topic"]));
            topics.push(AddPartitionsToTxnTopic::default().with_name(name).with_partitions(vec![0]));
        }

        let identity = self.draw_identity();
        AddPartitionsToTxnTransaction::default()
            .with_transactional_id(self.draw_id())
            .with_producer_id(identity.id.into())
            .with_producer_epoch(identity.epoch.0)
            .with_verify_only(one_in(2))
            .with_topics(topics)
    }

    fn draw_list(&self, neighbour: &Self) -> ZombieRequest {
        let version = draw_version(api::LIST_TRANSACTIONS);
        let mut request = ListTransactionsRequest::default();
        while one_in(2) {
            request.state_filters.push(pick(&STATES).into());
        }
        if one_in(3) {
            request.producer_id_filters = vec![self.draw_identity().id.into(), neighbour.draw_identity().id.into()];
        }
        if version >= DURATION_SINCE && one_in(2) {
            request.duration_filter = pick(&[0, 10, 100, 1_000]);
        }
        if version >= PATTERN_SINCE && one_in(2) {
            request.transactional_id_pattern = Some(pick(&PATTERNS).into());
        }
        ZombieRequest::List(version, request)
    }

    /// Returns `None` if the coordinator was not reached. The next request then looks it up again.
    async fn send(&mut self, cluster: &Cluster, request: ZombieRequest) -> Option<()> {
        let coordinator = match self.coordinator.take() {
            Some(connection) => connection,
            None => {
                let broker = find_coordinator(cluster, &self.id.into(), true).await?;
                cluster.connection(broker, ConnectionPurpose::General, TIMEOUT).await.ok()?
            }
        };

        self.sent.push(request.clone());
        match ErrorCode::from_wire(self.exchange(&coordinator, request).await?) {
            ErrorCode::NotCoordinator => return None,
            ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch | ErrorCode::InvalidProducerIdMapping => {
                self.rejections += 1;
            }
            ErrorCode::None => self.rejections = 0,
            _ => {}
        }
        self.coordinator = Some(coordinator);
        Some(())
    }

    /// Returns the first error code in the response.
    async fn exchange(&mut self, coordinator: &Connection, request: ZombieRequest) -> Option<i16> {
        match request {
            ZombieRequest::Init(version, request) => {
                let response = self.last.call(coordinator, version, &request).await?;
                self.remember(response.producer_id, response.producer_epoch);
                Some(response.error_code)
            }
            ZombieRequest::End(version, request) => {
                let response = self.last.call(coordinator, version, &request).await?;
                self.remember(response.producer_id, response.producer_epoch);
                Some(response.error_code)
            }
            ZombieRequest::AddPartitions(version, request) => {
                let response = self.last.call(coordinator, version, &request).await?;
                let own = response.results_by_transaction.first();
                let topics = own.map_or(&response.results_by_topic_v3_and_below, |own| &own.topic_results);
                Some(topics.first()?.results_by_partition.first()?.partition_error_code)
            }
            ZombieRequest::AddOffsets(version, request) => {
                Some(self.last.call(coordinator, version, &request).await?.error_code)
            }
            ZombieRequest::Describe(version, request) => {
                Some(self.last.call(coordinator, version, &request).await?.transaction_states.first()?.error_code)
            }
            ZombieRequest::List(version, request) => {
                Some(self.last.call(coordinator, version, &request).await?.error_code)
            }
        }
    }

    fn remember(&mut self, id: WireProducerId, epoch: i16) {
        let identity = ProducerIdAndEpoch { id: id.into(), epoch: ProducerEpoch(epoch) };
        if identity != ProducerIdAndEpoch::NONE && self.identities.last() != Some(&identity) {
            self.identities.push(identity);
        }
    }
}

fn one_in(count: u64) -> bool {
    rand::range(0..count) == 0
}

/// Returns the last element half of the time, and otherwise one of the last [`MEMORY`].
fn pick_recent<T: Clone>(all: &[T]) -> T {
    let count = if one_in(2) { 1 } else { MEMORY };
    pick(&all[all.len().saturating_sub(count)..])
}

/// Prefers the latest version, which for EndTxn is the only one of transaction version 2.
fn draw_version(key: ApiKey) -> i16 {
    let versions = api::find(key).expect("the API is in the table");
    if one_in(3) { versions.max } else { rand::range(versions.min as u64..versions.max as u64 + 1) as i16 }
}

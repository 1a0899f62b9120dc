//! Protocol-level tests of ShareFetch and ShareAcknowledge: locks, sessions, resets and leader failover.

use crate::{
    administration::reassign,
    authorization::error_codes,
    data::fetch_request,
    groups::coordinator,
    share_groups::reset,
    support::{
        Cluster, batch, connect_to_leader, create_topic, eventually, leader, list_offset, metadata, produce, run, text,
    },
};
use client::Connection;
use futures_util::future::join;
use protocol::{
    error_code::ErrorCode,
    ids::TopicId,
    messages::*,
    record_batch::{batches, records},
    share::AcknowledgeType::{self, Accept, Reject, Release, Renew},
    topic_name::SHARE_STATE_TOPIC,
};
use runtime::{simulation::disk::DiskFaults, time};
use std::time::Duration;

/// The first offset, the last offset and the delivery count of acquired records.
type Acquired = Vec<(i64, i64, i16)>;

/// A share session of the group `workers` on `orders-0`.
pub struct Member {
    connection: Connection,
    id: &'static str,
    topic_id: TopicId,
    epoch: i32,
}

/// Returns a request that opens a session on partition 0 of a topic.
pub fn share_fetch_request(member_id: &str, topic_id: TopicId) -> ShareFetchRequest {
    let topic = share_fetch_request::FetchTopic::default().with_topic_id(topic_id.0);
    ShareFetchRequest::default()
        .with_group_id(Some(GroupId(text("workers"))))
        .with_member_id(Some(text(member_id)))
        .with_max_wait_ms(3_000)
        .with_max_records(100)
        .with_share_acquire_mode(1)
        .with_topics(vec![topic.with_partitions(vec![Default::default()])])
}

impl Member {
    pub async fn new(admin: &Connection, id: &'static str, topic_id: TopicId) -> Self {
        Self { connection: connect_to_leader(admin, "orders").await, id, topic_id, epoch: 0 }
    }

    async fn fetch_partition(&mut self, records_max: i32) -> share_fetch_response::PartitionData {
        let request = share_fetch_request(self.id, self.topic_id).with_share_session_epoch(self.epoch);
        self.epoch += 1;
        let mut response = self.connection.call_at(2, &request.with_max_records(records_max)).await.unwrap();
        assert_eq!((error_codes(&response), response.acquisition_lock_timeout_ms), (vec![], 30_000));
        response.responses.remove(0).partitions.remove(0)
    }

    pub async fn fetch(&mut self, records_max: i32) -> Acquired {
        let acquired = self.fetch_partition(records_max).await.acquired_records;
        acquired.iter().map(|range| (range.first_offset, range.last_offset, range.delivery_count)).collect()
    }

    /// Sends the oldest version that has these types.
    pub async fn acknowledge(&mut self, first_offset: i64, types: &[AcknowledgeType]) -> Vec<ErrorCode> {
        use share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
        let batch = AcknowledgementBatch::default()
            .with_first_offset(first_offset)
            .with_last_offset(first_offset + types.len() as i64 - 1)
            .with_acknowledge_types(types.iter().map(|kind| *kind as i8).collect());
        let partition = AcknowledgePartition::default().with_acknowledgement_batches(vec![batch]);
        let topic = AcknowledgeTopic::default().with_topic_id(self.topic_id.0).with_partitions(vec![partition]);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(GroupId(text("workers"))))
            .with_member_id(Some(text(self.id)))
            .with_share_session_epoch(self.epoch)
            .with_is_renew_ack(types.contains(&Renew))
            .with_topics(vec![topic]);
        self.epoch += 1;
        error_codes(&self.connection.call_at(1 + i16::from(request.is_renew_ack), &request).await.unwrap())
    }
}

/// Initializes the share partition, as the group coordinator does. A start offset of -1 leaves the choice to the leader.
async fn initialize(admin: &Connection, topic_id: TopicId, state_epoch: i32, start_offset: i64) {
    use initialize_share_group_state_request::{InitializeStateData, PartitionData};
    let partition = PartitionData::default().with_state_epoch(state_epoch).with_start_offset(start_offset);
    let topic = InitializeStateData::default().with_topic_id(topic_id.0).with_partitions(vec![partition]);
    let request = InitializeShareGroupStateRequest::default().with_group_id(text("workers")).with_topics(vec![topic]);
    let key = text(&format!("workers:{topic_id}:0"));
    let find = FindCoordinatorRequest::default().with_key_type(2).with_coordinator_keys(vec![key]);
    eventually("the share coordinator", async || {
        let found = admin.call(&find).await.unwrap().coordinators.remove(0);
        found.error_code == 0
            && error_codes(&Cluster::connect(found.node_id.0).await.call(&request).await.unwrap()).is_empty()
    })
    .await;
}

/// Appends three batches of two records.
async fn append(admin: &Connection) {
    let connection = connect_to_leader(admin, "orders").await;
    for _ in 0..3 {
        assert_eq!(produce(&connection, "orders", 0, batch(&["a", "b"]), -1).await.error_code, 0);
    }
}

async fn start(start_offset: i64) -> (Cluster, Connection, TopicId) {
    let cluster = Cluster::start_with(3, &[("share.coordinator.state.topic.num.partitions", "1")]);
    let admin = cluster.connect_when_ready().await;
    let topic_id = create_topic(&admin, "orders", 1, 3, &[]).await;
    append(&admin).await;
    initialize(&admin, topic_id, 1, start_offset).await;
    (cluster, admin, topic_id)
}

/// Powers the leader off, and returns a connection to another broker.
async fn fail_over(cluster: &mut Cluster, admin: &Connection) -> Connection {
    let old = leader(admin, "orders", 0).await;
    cluster.power_off(old);
    let admin = Cluster::connect(old % 3 + 1).await;
    eventually("a new leader", async || ![old, -1].contains(&leader(&admin, "orders", 0).await)).await;
    admin
}

#[test]
fn record_has_one_holder_until_its_lock_or_its_connection_ends() {
    run(1, || async {
        let (_cluster, admin, id) = start(1).await;
        let mut a = Member::new(&admin, "a", id).await;
        let mut b = Member::new(&admin, "b", id).await;
        assert_eq!(a.fetch(2).await, [(1, 2, 1)]);
        let records = b.fetch_partition(1).await.records.unwrap();
        assert_eq!(batches(&records).count(), 1, "only the batch of offset 3 is sent");
        assert_eq!(b.acknowledge(2, &[Accept, Accept]).await, [ErrorCode::InvalidRecordState]);
        assert_eq!(b.acknowledge(3, &[Reject]).await, []);

        time::sleep(Duration::from_secs(20)).await;
        assert_eq!(a.acknowledge(1, &[Renew]).await, []);
        assert_eq!(b.fetch(9).await, [(4, 5, 1)]);
        time::sleep(Duration::from_secs(8)).await;
        assert_eq!(b.fetch(9).await, [(2, 2, 2)], "the lock expires while the fetch waits");
        drop(a);
        assert_eq!(b.fetch(9).await, [(1, 1, 2)]);
    });
}

#[test]
fn new_leader_delivers_only_what_was_not_accepted() {
    run(2, || async {
        let (mut cluster, admin, id) = start(0).await;
        let mut member = Member::new(&admin, "a", id).await;
        assert_eq!(member.fetch(9).await, [(0, 5, 1)]);
        assert_eq!(member.acknowledge(1, &[Accept, Release, Reject]).await, []);
        let admin = fail_over(&mut cluster, &admin).await;
        assert_eq!(Member::new(&admin, "b", id).await.fetch(9).await, [(0, 0, 1), (2, 2, 2), (4, 5, 1)]);
    });
}

#[test]
fn latest_start_offset_survives_failover_before_any_acknowledgement() {
    run(3, || async {
        let (mut cluster, admin, id) = start(-1).await;
        assert_eq!(Member::new(&admin, "a", id).await.fetch(9).await, []);
        append(&admin).await;
        let admin = fail_over(&mut cluster, &admin).await;
        assert_eq!(Member::new(&admin, "b", id).await.fetch(9).await, [(6, 11, 1)]);
    });
}

#[test]
fn new_session_sees_a_reset_while_an_old_session_is_open() {
    run(4, || async {
        let (_cluster, admin, id) = start(3).await;
        let mut old = Member::new(&admin, "a", id).await;
        assert_eq!(old.fetch(1).await, [(3, 3, 1)]);
        initialize(&admin, id, 2, 0).await;
        assert_eq!(Member::new(&admin, "b", id).await.fetch(9).await, [(0, 5, 1)]);
        assert_eq!(old.acknowledge(3, &[Accept]).await, [ErrorCode::InvalidRecordState]);
    });
}

#[test]
fn dead_letters_are_split_or_wait_when_their_topic_refuses_them() {
    use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    run(6, || async {
        let (_cluster, admin, id) = start(0).await;
        let configs = [
            ("errors.deadletterqueue.group.enable", "true"),
            ("max.message.bytes", "400"),
            ("cleanup.policy", "compact"),
        ];
        create_topic(&admin, "dlq.orders", 1, 3, &configs).await;
        let configs = [("topic.name", "dlq.orders"), ("copy.record.enable", "true")].map(|(name, value)| {
            let name = text(&format!("errors.deadletterqueue.{name}"));
            AlterableConfig::default().with_name(name).with_value(Some(text(value)))
        });
        let group = AlterConfigsResource::default().with_resource_type(32).with_resource_name(text("workers"));
        let request =
            IncrementalAlterConfigsRequest::default().with_resources(vec![group.with_configs(configs.into())]);
        let mut member = Member::new(&admin, "a", id).await;
        assert_eq!(error_codes(&member.connection.call(&request).await.unwrap()), []);
        let large = batch(&["x".repeat(1_000).as_str()]);
        assert_eq!(produce(&member.connection, "orders", 0, large, -1).await.error_code, 0);
        assert_eq!(member.fetch(9).await, [(0, 6, 1)]);
        assert_eq!(member.acknowledge(0, &[Reject; 7]).await, []);
        let letters = connect_to_leader(&admin, "dlq.orders").await;
        time::sleep(Duration::from_secs(10)).await;
        assert_eq!(list_offset(&letters, "dlq.orders", -1, 7).await, (0, 6));

        let mut without_copies = request;
        without_copies.resources[0].configs[1].value = Some(text("false"));
        assert_eq!(error_codes(&member.connection.call(&without_copies).await.unwrap()), []);
        eventually("seven dead letters", async || list_offset(&letters, "dlq.orders", -1, 7).await == (0, 7)).await;
        let mut fetched = letters.call_at(12, &fetch_request("dlq.orders", TopicId::ZERO, 6, 1, 100)).await.unwrap();
        let last = fetched.responses.remove(0).partitions.remove(0).records.unwrap();
        let last = records(&last, 1 << 20).unwrap().pop().unwrap();
        assert_eq!(last.value.map(|value| value.len()), Some(0), "a letter without its copy is no tombstone");
    });
}

#[test]
fn broker_cannot_produce_to_a_topic_that_accepts_no_dead_letters() {
    run(7, || async {
        let (_cluster, admin, _) = start(0).await;
        let broker = Cluster::connect_as_broker(leader(&admin, "orders", 0).await).await;
        let response = produce(&broker, "orders", 0, batch(&["a"]), -1).await;
        assert_eq!(response.error_code, ErrorCode::TopicAuthorizationFailed.code());
    });
}

#[test]
fn follower_names_the_leader() {
    run(5, || async {
        let (_cluster, admin, id) = start(0).await;
        let leader = leader(&admin, "orders", 0).await;
        let request = share_fetch_request("a", id).with_share_acquire_mode(0);
        let response = Cluster::connect(leader % 3 + 1).await.call_at(1, &request).await.unwrap();
        assert_eq!(error_codes(&response), [ErrorCode::NotLeaderOrFollower]);
        assert_eq!(response.responses[0].partitions[0].current_leader.leader_id, leader);
        assert_eq!(response.node_endpoints[0].node_id.0, leader);
    });
}

#[test]
fn waiting_fetch_of_a_closed_connection_uses_up_no_delivery() {
    run(8, || async {
        let (_cluster, admin, id) = start(6).await;
        let mut gone = Member::new(&admin, "a", id).await;
        assert!(time::timeout(Duration::from_secs(1), gone.fetch(9)).await.is_err());
        drop(gone);
        time::sleep(Duration::from_millis(500)).await;
        append(&admin).await;
        assert_eq!(Member::new(&admin, "b", id).await.fetch(9).await, [(6, 11, 1)]);
    });
}

#[test]
fn session_that_its_connection_displaces_releases_its_records() {
    run(10, || async {
        let (_cluster, admin, id) = start(0).await;
        let mut first = Member::new(&admin, "a", id).await;
        assert_eq!(first.fetch(9).await, [(0, 5, 1)]);
        for member in 0..16 {
            let request = share_fetch_request(&member.to_string(), id).with_max_records(0);
            assert_eq!(error_codes(&first.connection.call_at(2, &request).await.unwrap()), []);
        }
        assert_eq!(first.acknowledge(0, &[Accept]).await, [ErrorCode::ShareSessionNotFound]);
        assert_eq!(Member::new(&admin, "b", id).await.fetch(9).await, [(0, 5, 2)]);
    });
}

#[test]
fn load_of_the_empty_group_id_ends_on_every_broker() {
    run(9, || async {
        let (_cluster, admin, _) = start(0).await;
        let id = create_topic(&admin, "spread", 3, 3, &[]).await;
        time::sleep(Duration::from_secs(1)).await;
        for index in 0..3 {
            let mut request = share_fetch_request("a", id).with_group_id(Some(GroupId(text(""))));
            request.topics[0].partitions[0].partition_index = index;
            let connection = Cluster::connect(leader(&admin, "spread", index as usize).await).await;
            let response = connection.call_at(2, &request).await.unwrap();
            assert_eq!(error_codes(&response), [ErrorCode::UnknownTopicOrPartition]);
        }
    });
}

#[test]
fn locks_outlive_reassignments_that_keep_the_leader() {
    run(11, || async {
        let (_cluster, admin, id) = start(0).await;
        let leader = leader(&admin, "orders", 0).await;
        let mut holder = Member::new(&admin, "a", id).await;
        let mut other = Member::new(&admin, "b", id).await;
        assert_eq!(holder.fetch(9).await, [(0, 5, 1)]);
        for replicas in [&[leader, leader % 3 + 1][..], &[leader]] {
            let (lent, error) = join(other.fetch(9), reassign(&admin, "orders", Some(replicas))).await;
            assert_eq!((lent, error), (vec![], ErrorCode::None));
        }
        assert_eq!(metadata(&admin, &["orders"]).await.topics[0].partitions[0].leader_epoch, 2);
        assert_eq!(holder.acknowledge(0, &[Accept, Release]).await, []);
        assert_eq!(other.fetch(9).await, [(1, 1, 2)]);
    });
}

#[test]
fn former_leader_with_a_hung_disk_names_the_new_leader() {
    run(12, || async {
        let configs = [("share.coordinator.state.topic.num.partitions", "1"), ("gregor.log.dir.io.timeout.ms", "5000")];
        let cluster = Cluster::start_on(3, 2, &configs);
        let admin = cluster.connect_when_ready().await;
        create_topic(&admin, "on-first-disk", 1, 3, &[]).await;
        let id = create_topic(&admin, "orders", 1, 3, &[]).await;
        append(&admin).await;
        initialize(&admin, id, 1, 0).await;
        let old = leader(&admin, "orders", 0).await;
        assert!(!cluster.has_directory(old, "orders-0"));
        let mut member = Member::new(&admin, "a", id).await;
        assert_eq!(member.fetch(9).await, [(0, 5, 1)]);

        cluster.set_second_disk_faults(old, DiskFaults { hung: true, ..DiskFaults::default() });
        assert_ne!(produce(&member.connection, "orders", 0, batch(&["c"]), 1).await.error_code, 0);
        eventually("a new leader", async || ![old, -1].contains(&leader(&member.connection, "orders", 0).await)).await;
        assert_eq!(member.acknowledge(0, &[Accept]).await, [ErrorCode::NotLeaderOrFollower]);
        let request = share_fetch_request("a", id).with_share_session_epoch(member.epoch);
        let response = member.connection.call_at(2, &request).await.unwrap();
        assert_eq!(error_codes(&response), [ErrorCode::NotLeaderOrFollower]);
        let new = leader(&member.connection, "orders", 0).await;
        assert_eq!(response.responses[0].partitions[0].current_leader.leader_id, new);
    });
}

#[test]
fn open_session_sees_a_confirmed_reset_on_any_leader() {
    run(13, || async {
        let (_cluster, admin, id) = start(0).await;
        let (_, coordinator) = coordinator(1, "workers", None).await;
        for broker in 1..=3 {
            assert_eq!(reassign(&admin, "orders", Some(&[broker])).await, ErrorCode::None);
            eventually("the move", async || leader(&admin, "orders", 0).await == broker).await;
            let mut former = Member::new(&admin, "a", id).await;
            for offset in [0, 4] {
                assert_eq!(reset(&coordinator, offset).await, []);
                assert_eq!(former.fetch(1).await, [(offset, offset, 1)]);
            }
        }
    });
}

#[test]
fn idle_share_partition_writes_nothing_and_notices_an_unannounced_reset() {
    run(14, || async {
        let (_cluster, admin, id) = start(6).await;
        let mut member = Member::new(&admin, "a", id).await;
        assert_eq!(member.fetch(9).await, []);
        let coordinator = connect_to_leader(&admin, SHARE_STATE_TOPIC).await;
        let before = list_offset(&coordinator, SHARE_STATE_TOPIC, -1, 7).await;
        for _ in 0..15 {
            assert_eq!(member.fetch(9).await, []);
        }
        assert_eq!(list_offset(&coordinator, SHARE_STATE_TOPIC, -1, 7).await, before);

        initialize(&admin, id, 2, 0).await;
        time::sleep(Duration::from_secs(10)).await;
        assert_eq!(member.fetch(9).await, [(0, 5, 1)]);
    });
}

#[test]
fn waiting_fetch_is_charged_for_its_session_and_ends_with_the_next_fetch() {
    run(15, || async {
        let (cluster, admin, id) = start(6).await;
        let first = connect_to_leader(&admin, "orders").await;
        let second = connect_to_leader(&admin, "orders").await;
        let mut opening = share_fetch_request("a", id);
        let partition = |index| share_fetch_request::FetchPartition::default().with_partition_index(index);
        opening.topics[0].partitions = (0..1_000).map(partition).collect();
        first.call_at(2, &opening).await.unwrap();

        let leader = leader(&admin, "orders", 0).await;
        let waiting = opening.with_topics(vec![]).with_share_session_epoch(1).with_max_wait_ms(300_000);
        let next = waiting.clone().with_share_session_epoch(2).with_max_wait_ms(0);
        let supersede = async {
            time::sleep(Duration::from_secs(1)).await;
            assert!(cluster.request_memory(leader) > 100_000);
            second.call_at(2, &next).await.unwrap()
        };
        let (superseded, latest) = join(first.call_at(2, &waiting), supersede).await;
        assert_eq!(superseded.unwrap().responses, []);
        assert_eq!(latest.responses[0].partitions.len(), 999);
    });
}

#[test]
fn member_holds_no_more_than_one_request_can_acknowledge() {
    use alter_share_group_offsets_request::*;
    run(16, || async {
        let configs = [
            ("offsets.topic.replication.factor", "1"),
            ("share.coordinator.state.topic.replication.factor", "1"),
            ("share.coordinator.state.topic.min.isr", "1"),
        ];
        let cluster = Cluster::start_with(1, &configs);
        let admin = cluster.connect_when_ready().await;
        let id = create_topic(&admin, "orders", 3, 1, &[]).await;
        let mut topic = AlterShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name("orders"));
        let mut request = share_fetch_request("a", id).with_share_acquire_mode(0).with_max_records(i32::MAX);
        for index in 0..3 {
            assert_eq!(produce(&admin, "orders", index, batch(&vec![""; 10_000]), -1).await.error_code, 0);
            topic.partitions.push(AlterShareGroupOffsetsRequestPartition::default().with_partition_index(index));
            request.topics[0]
                .partitions
                .push(share_fetch_request::FetchPartition::default().with_partition_index(index));
        }
        coordinator(1, "workers", None).await;
        let rewind = AlterShareGroupOffsetsRequest::default().with_group_id(GroupId(text("workers")));
        assert_eq!(error_codes(&admin.call(&rewind.with_topics(vec![topic])).await.unwrap()), []);

        let mut held = 0;
        for epoch in 0..4 {
            request.share_session_epoch = epoch;
            let response = admin.call_at(2, &request).await.unwrap();
            for range in response.responses[0].partitions.iter().flat_map(|partition| &partition.acquired_records) {
                held += range.last_offset - range.first_offset + 1;
            }
        }
        assert_eq!(held, 24_000);
    });
}

//! Tests of client isolation (noisy neighbours): one client must not harm the others. Durations are in virtual time.

use crate::data::fetch_request;
use crate::groups::{cluster, commit, coordinator, fetch};
use crate::support::{
    Cluster, RELAXED_LIMITS, RawConnection, batch, connect_to_leader, create_topic, eventually, list_offset, metadata,
    produce, produce_request, run,
};
use bytes::Bytes;
use client::Connection;
use protocol::{
    compression::{Compression, compress},
    error_code::ErrorCode,
    frame::{decode_response, encode_request},
    ids::{TopicId, WallMillis},
    messages::{
        ConsumerGroupHeartbeatRequest, CreatePartitionsRequest, DeleteTopicsRequest, FindCoordinatorRequest, GroupId,
        ListOffsetsRequest, OffsetCommitRequest, ProduceRequest, Request, StrBytes,
        create_partitions_request::CreatePartitionsTopic,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        topic_name,
    },
    record_batch::{BatchHeader, HEADER_BYTES, LOG_OVERHEAD, crc32c, patch_max_timestamp},
};
use runtime::{
    simulation::{self, disk::DiskFaults},
    time,
};
use std::{cell::Cell, rc::Rc, time::Duration};

/// Starts a single node with the topic `orders`.
async fn single_node(configs: &[(&str, &str)]) -> (Cluster, Connection) {
    let cluster = Cluster::start_with(1, configs);
    let connection = cluster.connect_when_ready().await;
    create_topic(&connection, "orders", 1, 1, &[]).await;
    (cluster, connect_to_leader(&connection, "orders").await)
}

/// Builds a batch with a valid CRC whose header declares two records and whose payload is `stored`.
fn batch_with(codec: Compression, stored: &[u8]) -> Bytes {
    let mut bytes = [&batch(&["a", "b"])[..HEADER_BYTES], stored].concat();
    let mut header = BatchHeader::parse(&bytes).unwrap();
    (header.attributes, header.batch_length) = (codec.code().into(), (bytes.len() - LOG_OVERHEAD) as i32);
    header.write(&mut bytes);
    header.crc = crc32c(&bytes[21..]);
    header.write(&mut bytes);
    bytes.into()
}

async fn produce_error(connection: &Connection, batch: Bytes) -> ErrorCode {
    ErrorCode::from_wire(produce(connection, "orders", 0, batch, 1).await.error_code)
}

#[test]
fn broker_rejects_malformed_records_in_every_codec() {
    run(1, || async {
        let (_cluster, connection) = single_node(&[]).await;
        // Zigzag varints: length, attributes, timestamp delta, offset delta, key length, value length, header count.
        let first: &[u8] = &[12, 0, 0, 0, 1, 1, 0];
        let cases: [(&str, &[u8], ErrorCode); 7] = [
            ("valid", &[12, 0, 0, 2, 1, 1, 0], ErrorCode::None),
            ("repeated offset", first, ErrorCode::InvalidRecord),
            ("skipped offset", &[12, 0, 0, 4, 1, 1, 0], ErrorCode::InvalidRecord),
            ("negative length", &[12, 0, 0, 2, 9, 1, 0], ErrorCode::InvalidRecord),
            ("huge key", &[20, 0, 0, 2, 254, 255, 255, 255, 7, 1, 0], ErrorCode::InvalidRecord),
            ("huge header count", &[20, 0, 0, 2, 1, 1, 254, 255, 255, 255, 15], ErrorCode::InvalidRecord),
            ("trailing bytes", &[12, 0, 0, 2, 1, 1, 0, 0], ErrorCode::InvalidRecord),
        ];
        assert_eq!(
            produce_error(&connection, batch_with(Compression::Zstd, &[7; 40])).await,
            ErrorCode::CorruptMessage
        );
        for codec in Compression::ALL {
            for (what, second, expected) in cases {
                let batch = batch_with(codec, &compress(codec, &[first, second].concat()));
                assert_eq!(produce_error(&connection, batch).await, expected, "{what}, {codec:?}");
            }
        }
        assert_eq!(list_offset(&connection, "orders", -1, 7).await, (0, 10));
    });
}

#[test]
fn batch_may_decompress_to_64_times_max_message_bytes() {
    run(2, || async {
        let (_cluster, connection) = single_node(&[("message.max.bytes", "10000")]).await;
        for (size, expected) in [(650_000, ErrorCode::MessageTooLarge), (630_000, ErrorCode::None)] {
            let stored = compress(Compression::Zstd, &batch(&["a", &"x".repeat(size)])[HEADER_BYTES..]);
            assert_eq!(produce_error(&connection, batch_with(Compression::Zstd, &stored)).await, expected);
        }
    });
}

#[test]
fn broker_rejects_last_batches_when_request_decompresses_to_more_than_128_mib() {
    run(25, || async {
        let (_cluster, connection) = single_node(&[]).await;
        let batch_of = |bytes| {
            let stored = compress(Compression::Zstd, &batch(&["a", &"x".repeat(bytes)])[HEADER_BYTES..]);
            batch_with(Compression::Zstd, &stored)
        };
        // The first batch needs the slot for large ones, and is charged for both attempts: 17 MiB.
        let mut request = produce_request("orders", 0, batch_of(9 << 20), 1);
        let partitions = &mut request.topic_data[0].partition_data;
        partitions.resize(30, partitions[0].clone().with_records(Some(batch_of(4 << 20))));
        let response = connection.call_at(9, &request).await.unwrap();
        let codes: Vec<_> = response.responses[0].partition_responses.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [&[0; 28][..], &[ErrorCode::MessageTooLarge.code(); 2]].concat());
    });
}

#[test]
fn admin_client_id_cannot_write_to_offsets_topic() {
    run(3, || async {
        let _cluster = cluster(1).await;
        coordinator(1, "g", None).await;
        let mut raw = RawConnection::connect(&Cluster::address(1)).await;
        let request = produce_request("__consumer_offsets", 0, batch(&["a"]), 1);
        raw.send(&encode_request(1, Some("__admin_client"), 9, &request).unwrap()).await;
        let response = decode_response::<ProduceRequest>(9, raw.next().await.unwrap()).unwrap();
        assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::InvalidTopicException.code());
    });
}

#[test]
fn controller_rejects_create_partitions_for_offsets_topic() {
    run(4, || async {
        let _cluster = cluster(1).await;
        let (_, connection) = coordinator(1, "g", None).await;
        let topic = CreatePartitionsTopic::default().with_name(topic_name("__consumer_offsets")).with_assignments(None);
        let request = CreatePartitionsRequest::default().with_topics(vec![topic.with_count(5)]).with_timeout_ms(20_000);
        assert_eq!(connection.call(&request).await.unwrap().results[0].error_code, ErrorCode::InvalidPartitions.code());
    });
}

#[test]
fn unfinished_requests_do_not_delay_small_ones() {
    run(5, || async {
        let (_cluster, connection) = single_node(&[RELAXED_LIMITS, ("queued.max.request.bytes", "1000")]).await;
        let mut stalled = RawConnection::connect(&Cluster::address(1)).await;
        stalled.send(&[&1_000_000i32.to_be_bytes()[..], &vec![0; 70_000]].concat()).await;
        time::sleep(Duration::from_millis(50)).await;
        let started = time::now();
        for _ in 0..3 {
            metadata(&connection, &["orders"]).await;
        }
        assert!(started.elapsed() < Duration::from_millis(200), "{:?}", started.elapsed());
        assert_eq!(produce_error(&connection, batch(&[&"x".repeat(500_000)])).await, ErrorCode::None);
        assert_eq!(stalled.next().await, None);
        assert!(started.elapsed() < Duration::from_secs(3), "{:?}", started.elapsed());
    });
}

#[test]
fn find_coordinator_accepts_more_than_ten_thousand_groups() {
    run(6, || async {
        let _cluster = cluster(1).await;
        let groups = (0..20_000).map(|group| StrBytes::from_string(format!("g{group}"))).collect();
        let request = FindCoordinatorRequest::default().with_coordinator_keys(groups);
        assert_eq!(Cluster::connect(1).await.call(&request).await.unwrap().coordinators.len(), 20_000);
    });
}

#[test]
fn broker_responds_when_request_lists_over_ten_thousand_topics_or_partitions() {
    const COUNT: usize = 12_000;
    run(20, || async {
        let (_cluster, connection) = single_node(&[]).await;
        let names: Vec<String> = (0..COUNT).map(|topic| format!("t{topic}")).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        assert_eq!(metadata(&connection, &names).await.topics.len(), COUNT);
        let latest = ListOffsetsPartition::default().with_timestamp(-1).with_current_leader_epoch(-1);
        let partitions = (0..COUNT as i32).map(|index| latest.clone().with_partition_index(index)).collect();
        let topic = ListOffsetsTopic::default().with_name(topic_name("orders")).with_partitions(partitions);
        let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
        let response = connection.call_at(7, &request).await.unwrap();
        let found = &response.topics[0].partitions;
        assert_eq!((found.len(), found[0].error_code, found[0].offset), (COUNT, 0, 0));
    });
}

/// Encodes a request and replaces each `~`, also in the client id, with a Latin-1 byte that is invalid UTF-8.
fn latin1<R: Request>(version: i16, request: &R) -> Vec<u8> {
    let frame = encode_request(1, Some("caf~"), version, request).unwrap();
    frame.iter().map(|byte| if *byte == b'~' { 0xe9 } else { *byte }).collect()
}

#[test]
fn invalid_utf8_is_replaced() {
    run(7, || async {
        let _cluster = cluster(1).await;
        let mut raw = RawConnection::connect(&Cluster::address(1)).await;
        raw.send(&latin1(2, &FindCoordinatorRequest::default().with_key("~t~".into()))).await;
        assert!(raw.next().await.is_some());
        let keys = ["~t~", "plain", "caf~"].map(StrBytes::from_static_str).into();
        raw.send(&latin1(4, &FindCoordinatorRequest::default().with_coordinator_keys(keys))).await;
        let response = decode_response::<FindCoordinatorRequest>(4, raw.next().await.unwrap()).unwrap();
        let keys: Vec<_> = response.coordinators.iter().map(|found| found.key.as_str()).collect();
        assert_eq!(keys, ["\u{fffd}t\u{fffd}", "plain", "caf\u{fffd}"]);
    });
}

#[test]
fn coordinator_stores_replacement_characters_when_commit_metadata_is_not_utf8() {
    run(21, || async {
        let _cluster = cluster(1).await;
        let (_, connection) = coordinator(1, "g", None).await;
        let mut raw = RawConnection::connect(&Cluster::address(1)).await;
        // Strings are compact from version 8 on.
        for version in [7_i16, 9] {
            let offset = i64::from(version);
            let partition = OffsetCommitRequestPartition::default()
                .with_committed_offset(offset)
                .with_committed_metadata(Some(StrBytes::from_static_str("caf~")));
            let topic =
                OffsetCommitRequestTopic::default().with_name(topic_name("orders")).with_partitions(vec![partition]);
            let request = OffsetCommitRequest::default()
                .with_group_id(GroupId("g".into()))
                .with_generation_id_or_member_epoch(-1)
                .with_topics(vec![topic]);
            raw.send(&latin1(version, &request)).await;
            let response = decode_response::<OffsetCommitRequest>(version, raw.next().await.unwrap()).unwrap();
            assert_eq!(response.topics[0].partitions[0].error_code, 0, "version {version}");
            assert_eq!(fetch(&connection, "g", 0).await, Ok((offset, "caf\u{fffd}".to_owned())));
        }
    });
}

#[test]
fn fetch_does_not_wait_at_segment_end() {
    run(8, || async {
        let (_cluster, connection) = single_node(&[("log.segment.bytes", "1048576")]).await;
        for _ in 0..2 {
            assert_eq!(produce_error(&connection, batch(&[&"x".repeat(600_000)])).await, ErrorCode::None);
        }
        for (offset, waits) in [(0, false), (1, true)] {
            let started = time::now();
            connection.call_at(12, &fetch_request("orders", TopicId::ZERO, offset, 900_000, 5_000)).await.unwrap();
            assert_eq!(started.elapsed() >= Duration::from_secs(5), waits, "offset {offset}");
        }
    });
}

#[test]
fn consumer_that_does_not_read_does_not_delay_shutdown() {
    run(9, || async {
        let (mut cluster, connection) = single_node(&[]).await;
        assert_eq!(produce_error(&connection, batch(&[&"x".repeat(900_000)])).await, ErrorCode::None);
        let mut raw = RawConnection::connect(&Cluster::address(1)).await;
        for id in 0..4 {
            raw.send_request(id, 12, &fetch_request("orders", TopicId::ZERO, 0, 1, 0)).await;
        }
        time::sleep(Duration::from_secs(1)).await;
        assert!(time::timeout(Duration::from_secs(10), cluster.stop(1)).await.is_ok());
    });
}

#[test]
fn offsets_are_removed_when_topic_is_recreated_while_coordinator_is_down() {
    run(10, || async {
        let configs = [("offsets.topic.num.partitions", "1"), ("offsets.topic.replication.factor", "1")];
        let mut cluster = Cluster::start_with(3, &configs);
        cluster.await_brokers().await;
        create_topic(&Cluster::connect(1).await, "orders", 1, 3, &[]).await;
        let (id, connection) = coordinator(1, "g", None).await;
        eventually("a commit", async || commit(&connection, "g", ("", -1), 505, "").await.0 == ErrorCode::None).await;
        cluster.stop(id).await;
        let other = Cluster::connect(id % 3 + 1).await;
        let deletion =
            DeleteTopicsRequest::default().with_topic_names(vec![topic_name("orders")]).with_timeout_ms(20_000);
        assert_eq!(other.call_at(4, &deletion).await.unwrap().responses[0].error_code, 0);
        create_topic(&other, "orders", 1, 2, &[]).await;
        cluster.boot(id);
        let (_, connection) = coordinator(id, "g", None).await;
        assert_eq!(fetch(&connection, "g", 0).await, Ok((-1, String::new())));
    });
}

#[test]
fn coordinator_removes_offsets_when_topic_is_recreated_while_shard_loads() {
    run(22, || async {
        let configs = [
            ("offsets.topic.num.partitions", "1"),
            ("offsets.topic.replication.factor", "1"),
            ("offsets.load.buffer.size", "1"),
        ];
        let mut cluster = Cluster::start_on(1, 2, &configs);
        cluster.await_brokers().await;
        create_topic(&Cluster::connect(1).await, "orders", 1, 1, &[]).await;
        let (_, connection) = coordinator(1, "g", None).await;
        // A segment keeps the positions of its last 128 batches in memory; only the others miss the page cache.
        for offset in 1..=150 {
            assert_eq!(commit(&connection, "g", ("", -1), offset, "").await.0, ErrorCode::None);
        }
        cluster.stop(1).await;
        // The shard loads one batch at a time from the second disk, and waits more than a second for each miss.
        assert!(!cluster.has_directory(1, "__consumer_offsets-0"));
        cluster.set_second_disk_faults(1, DiskFaults { slow_read: 1_000, ..DiskFaults::default() });
        cluster.boot(1);
        let connection = Cluster::connect(1).await;
        let is_loading = async || fetch(&connection, "g", 0).await == Err(ErrorCode::CoordinatorLoadInProgress);
        eventually("the shard to start loading", async || is_loading().await).await;
        time::sleep(Duration::from_secs(3)).await;
        let deletion =
            DeleteTopicsRequest::default().with_topic_names(vec![topic_name("orders")]).with_timeout_ms(20_000);
        assert_eq!(connection.call_at(4, &deletion).await.unwrap().responses[0].error_code, 0);
        let recreated = create_topic(&connection, "orders", 1, 1, &[]).await;
        let topic_id = async || TopicId(metadata(&connection, &["orders"]).await.topics[0].topic_id);
        eventually("the new topic", async || topic_id().await == recreated).await;
        assert!(is_loading().await, "the shard was loaded before the topic was recreated");
        cluster.set_second_disk_faults(1, DiskFaults::default());
        let (_, connection) = coordinator(1, "g", None).await;
        assert_eq!(fetch(&connection, "g", 0).await, Ok((-1, String::new())));
    });
}

#[test]
fn pipelined_batches_keep_order_when_some_are_validated_on_blocking_threads() {
    run(11, || async {
        let (_cluster, _) = single_node(&[]).await;
        let mut raw = RawConnection::connect(&Cluster::address(1)).await;
        let zstd = |size| {
            batch_with(
                Compression::Zstd,
                &compress(Compression::Zstd, &batch(&["a", &"x".repeat(size)])[HEADER_BYTES..]),
            )
        };
        let pair = [zstd(50_000), zstd(1)]
            .map(|batch| encode_request(1, None, 9, &produce_request("orders", 0, batch, -1)).unwrap());
        raw.send(&pair.concat().repeat(100)).await;
        for index in 0..200 {
            let response = decode_response::<ProduceRequest>(9, raw.next().await.unwrap()).unwrap();
            assert_eq!(response.responses[0].partition_responses[0].base_offset, 2 * index);
        }
    });
}

#[test]
fn member_stays_while_offsets_partition_is_below_min_isr() {
    run(12, || async {
        let mut cluster =
            Cluster::start_with(3, &[("offsets.topic.num.partitions", "1"), ("min.insync.replicas", "3")]);
        cluster.await_brokers().await;
        let (id, connection) = coordinator(1, "g", None).await;
        let join = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId("g".into()))
            .with_member_id("m".into())
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_names(Some(vec![topic_name("orders")]))
            .with_topic_partitions(Some(Vec::new()));
        let heartbeat = join.clone().with_member_epoch(connection.call(&join).await.unwrap().member_epoch);
        let loads = Rc::new(Cell::new(0));
        let counted = loads.clone();
        simulation::subscribe(Box::new(move |_, event| {
            counted.set(counted.get() + u32::from(event.kind() == "coordinator-loaded"));
        }));
        cluster.stop(id % 3 + 1).await;
        time::sleep(Duration::from_secs(50)).await;
        assert_eq!(loads.get(), 0, "the session timeout reloaded the shard");
        assert_eq!(connection.call(&heartbeat).await.unwrap().error_code, ErrorCode::CoordinatorNotAvailable.code());
        cluster.boot(id % 3 + 1);
        time::sleep(Duration::from_secs(10)).await;
        assert_eq!(connection.call(&heartbeat).await.unwrap().error_code, 0);
    });
}

#[test]
fn cold_fetches_and_delayed_fetches_do_not_stall_broker() {
    // A delayed fetch that verified its backlog on every append would miss the page cache repeatedly.
    for (seed, bytes_min) in [(13, 1), (14, 900_000)] {
        run(seed, move || async move {
            let (cluster, connection) = single_node(&[]).await;
            for _ in 0..200 {
                assert_eq!(produce_error(&connection, batch(&["a"])).await, ErrorCode::None);
            }
            let mut readers = Vec::new();
            for _ in 0..40 {
                readers.push(RawConnection::connect(&Cluster::address(1)).await);
            }
            cluster.set_disk_faults(1, DiskFaults { slow_read: 100, ..DiskFaults::default() });
            let started = time::now();
            for reader in &mut readers {
                reader.send_request(1, 12, &fetch_request("orders", TopicId::ZERO, 0, bytes_min, 5_000)).await;
            }
            for _ in 0..5 {
                assert_eq!(produce_error(&connection, batch(&["a"])).await, ErrorCode::None);
            }
            assert!(started.elapsed() < Duration::from_millis(100), "{:?}", started.elapsed());
            for reader in &mut readers {
                assert!(reader.next().await.unwrap().len() > 200 * HEADER_BYTES);
            }
        });
    }
}

#[test]
fn broker_corrects_max_timestamp_of_batch() {
    run(15, || async {
        let (_cluster, connection) = single_node(&[]).await;
        let mut bytes = batch(&["a"]).to_vec();
        let timestamp = BatchHeader::parse(&bytes).unwrap().max_timestamp;
        patch_max_timestamp(&mut bytes, WallMillis(-1));
        assert_eq!(produce_error(&connection, bytes.into()).await, ErrorCode::None);
        assert_eq!(list_offset(&connection, "orders", timestamp.0, 7).await, (0, 0));
    });
}

#[test]
fn fetch_reads_repeated_partition_once() {
    run(16, || async {
        let (_cluster, connection) = single_node(&[]).await;
        let mut request = fetch_request("orders", TopicId::ZERO, 0, 1, 0);
        request.topics[0].partitions = vec![request.topics[0].partitions[0].clone(); 100];
        assert_eq!(connection.call_at(12, &request).await.unwrap().responses[0].partitions.len(), 1);
    });
}

#[test]
fn follower_catches_up_when_every_read_misses_page_cache() {
    run(17, || async {
        let mut cluster = Cluster::start(3);
        cluster.await_brokers().await;
        create_topic(&Cluster::connect(1).await, "orders", 1, 3, &[]).await;
        let connection = connect_to_leader(&Cluster::connect(1).await, "orders").await;
        let leader = crate::support::leader(&connection, "orders", 0).await;
        cluster.stop(leader % 3 + 1).await;
        for _ in 0..200 {
            assert_eq!(produce_error(&connection, batch(&["a"])).await, ErrorCode::None);
        }
        let isr = async || metadata(&connection, &["orders"]).await.topics[0].partitions[0].isr_nodes.len();
        eventually("a smaller ISR", async || isr().await == 2).await;
        cluster.set_disk_faults(leader, DiskFaults { slow_read: 1_000, ..DiskFaults::default() });
        cluster.boot(leader % 3 + 1);
        eventually("a full ISR", async || isr().await == 3).await;
    });
}

#[test]
fn timestamp_lookups_do_not_stall_broker_on_page_cache_miss() {
    run(18, || async {
        let (cluster, connection) = single_node(&[]).await;
        assert_eq!(produce_error(&connection, batch(&["a"])).await, ErrorCode::None);
        let mut readers = Vec::new();
        for _ in 0..80 {
            readers.push(RawConnection::connect(&Cluster::address(1)).await);
        }
        let partition = ListOffsetsPartition::default().with_timestamp(0).with_current_leader_epoch(-1);
        let topic = ListOffsetsTopic::default().with_name(topic_name("orders")).with_partitions(vec![partition]);
        let lookup = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
        cluster.set_disk_faults(1, DiskFaults { slow_read: 100, ..DiskFaults::default() });
        let started = time::now();
        for reader in &mut readers {
            reader.send_request(1, 7, &lookup).await;
        }
        for _ in 0..5 {
            assert_eq!(produce_error(&connection, batch(&["a"])).await, ErrorCode::None);
        }
        assert!(started.elapsed() < Duration::from_millis(100), "{:?}", started.elapsed());
        for reader in &mut readers {
            let response = decode_response::<ListOffsetsRequest>(7, reader.next().await.unwrap()).unwrap();
            let found = &response.topics[0].partitions[0];
            assert_eq!((found.error_code, found.offset), (0, 0));
        }
    });
}

#[test]
fn inter_broker_listener_reads_large_request_when_client_budget_is_exhausted() {
    run(19, || async {
        let cluster = Cluster::start_with(3, &[RELAXED_LIMITS, ("queued.max.request.bytes", "1000")]);
        cluster.await_brokers().await;
        let follower = Cluster::connect_as_broker(1).await;
        let mut clients = Vec::new();
        for _ in 0..10 {
            clients.push(RawConnection::connect(&Cluster::address(1)).await);
        }
        // Each client holds the overdraft until it has stalled.
        for client in &mut clients {
            client.send(&[&10_000_000i32.to_be_bytes()[..], &vec![0; 70_000]].concat()).await;
        }
        time::sleep(Duration::from_millis(100)).await;
        // About 300 KB, which is more than one read returns.
        let mut request = fetch_request("orders", TopicId::ZERO, 0, 1, 0);
        let first = request.topics[0].partitions[0].clone();
        request.topics[0].partitions = (0..9_000).map(|index| first.clone().with_partition(index)).collect();
        let started = time::now();
        assert_eq!(follower.call_at(12, &request).await.unwrap().responses[0].partitions.len(), 9_000);
        assert!(started.elapsed() < Duration::from_secs(2), "{:?}", started.elapsed());
    });
}

#[test]
fn healthy_directory_serves_new_topics_while_fsync_hangs_on_another() {
    run(23, || async {
        let cluster = Cluster::start_on(1, 2, &[]);
        let connection = cluster.connect_when_ready().await;
        cluster.set_second_disk_faults(1, DiskFaults { stalled_sync: true, ..DiskFaults::default() });
        // Half of the logs go to the second directory: more than the 64 that a directory creates concurrently.
        create_topic(&connection, "audit", 140, 1, &[]).await;
        time::sleep(Duration::from_millis(500)).await;
        create_topic(&connection, "orders", 10, 1, &[]).await;
        time::sleep(Duration::from_millis(500)).await;
        let healthy: Vec<i32> = (0..10).filter(|index| cluster.has_directory(1, &format!("orders-{index}"))).collect();
        assert!(!healthy.is_empty(), "the healthy directory has no new log");
        for index in healthy {
            assert_eq!(produce(&connection, "orders", index, batch(&["a"]), 1).await.error_code, 0, "orders-{index}");
        }
    });
}

#[test]
fn client_gets_and_evicts_no_fetch_session_when_it_poses_as_follower() {
    run(24, || async {
        let (_cluster, connection) = single_node(&[]).await;
        let request = fetch_request("orders", TopicId::ZERO, 0, 0, 0).with_session_epoch(0);
        let session_id = connection.call_at(12, &request).await.unwrap().session_id;
        assert_ne!(session_id, 0);
        for _ in 0..2 {
            time::sleep(Duration::from_millis(10)).await;
            assert_eq!(connection.call_at(12, &request.clone().with_replica_id(2.into())).await.unwrap().session_id, 0);
        }
        let next = request.with_session_id(session_id).with_session_epoch(1);
        assert_eq!(connection.call_at(12, &next).await.unwrap().error_code, 0);
    });
}

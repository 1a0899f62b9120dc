//! A node's memory stays bounded when 10,000 members join a group, and when clients use ids of the maximum length.

use super::{RESIDENT_MAX_KIB, TestCluster};
use protocol::{
    frame::{LENGTH_BYTES, decode_response, encode_request},
    messages::{
        ConsumerGroupHeartbeatRequest, FindCoordinatorRequest, GroupId, JoinGroupRequest, OffsetCommitRequest, Request,
        StrBytes,
        join_group_request::JoinGroupRequestProtocol,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        topic_name,
    },
};
use std::{
    fs::OpenOptions,
    io::{Read, Write},
    net::TcpStream,
};

const MEMBERS: usize = 10_000;
/// The value of `group.consumer.max.size` (KIP-848).
const MEMBERS_MAX: usize = 1_000;
/// The maximum length of a protocol string, in bytes.
const STRING_LEN_MAX: usize = 32_767;
/// The maximum number of heartbeats sent while waiting for the coordinator to load.
const POLLS_MAX: usize = 10_000;
const NONE: i16 = 0;
const MEMBER_ID_REQUIRED: i16 = 79;
const GROUP_MAX_SIZE_REACHED: i16 = 81;

/// Sends a request and returns its response, or `None` if the connection closes first.
pub fn send_request<R: Request>(
    stream: &mut TcpStream,
    client_id: &str,
    version: i16,
    request: &R,
) -> Option<R::Response> {
    let frame = encode_request(1, Some(client_id), version, request).expect("the request encodes");
    stream.write_all(&frame).ok()?;
    let mut length = [0; LENGTH_BYTES];
    stream.read_exact(&mut length).ok()?;
    let mut response = vec![0; i32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response).ok()?;
    Some(decode_response::<R>(version, response.into()).expect("the response decodes"))
}

fn join(member_id: &str) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol::default().with_name(StrBytes::from_static_str("range"));
    JoinGroupRequest::default()
        .with_group_id(GroupId(StrBytes::from_static_str("classic")))
        .with_session_timeout_ms(45_000)
        .with_rebalance_timeout_ms(60_000)
        .with_member_id(StrBytes::from_string(member_id.to_owned()))
        .with_protocol_type(StrBytes::from_static_str("consumer"))
        .with_protocols(vec![protocol])
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs procfs")]
fn node_memory_stays_bounded_when_ten_thousand_members_join() {
    let nodes = TestCluster::start("flood", 1);
    let properties = nodes.folder.join("node-1/server.properties");
    let mut properties = OpenOptions::new().append(true).open(properties).expect("the properties file opens");
    writeln!(properties, "group.consumer.max.size={MEMBERS_MAX}").expect("the property is appended");
    // On a busy machine, the first members would expire during the flood, and others would take their places.
    for key in ["group.consumer.session.timeout.ms", "group.consumer.max.session.timeout.ms"] {
        writeln!(properties, "{key}=3600000").expect("the property is appended");
    }
    assert!(nodes.cluster(&["restart", "1"]).status.success());
    nodes.ok("topic create orders -p 3");
    let mut stream = TcpStream::connect(nodes.address()).expect("the node accepts the connection");
    // The first FindCoordinator request triggers the creation of `__consumer_offsets`.
    let find_coordinator = FindCoordinatorRequest::default().with_key(StrBytes::from_static_str("modern"));
    send_request(&mut stream, "flood", 3, &find_coordinator).expect("the node responds");
    let mut send_heartbeat = |at: usize| {
        let heartbeat = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(StrBytes::from_static_str("modern")))
            .with_member_id(StrBytes::from_string(format!("member {at}")))
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_names(Some(vec![topic_name("orders")]))
            .with_topic_partitions(Some(Vec::new()));
        send_request(&mut stream, "flood", 1, &heartbeat).expect("the node responds").error_code
    };
    assert!((0..POLLS_MAX).any(|_| send_heartbeat(0) == NONE), "the coordinator did not become available");
    let codes: Vec<i16> = (1..MEMBERS).map(&mut send_heartbeat).collect();
    let (members, rejected) = codes.split_at(MEMBERS_MAX - 1);
    assert!(members.iter().all(|code| *code == NONE), "{members:?}");
    assert!(rejected.iter().all(|code| *code == GROUP_MAX_SIZE_REACHED), "{rejected:?}");

    // Each JoinGroup request adds only a pending member id to the group, which must not hold the whole client id.
    let name = "n".repeat(STRING_LEN_MAX);
    let request = join("");
    for _ in 0..MEMBERS {
        let response = send_request(&mut stream, &name, 9, &request).expect("the node responds");
        assert_eq!(response.error_code, MEMBER_ID_REQUIRED);
        assert!(response.member_id.len() < 300, "{}", response.member_id.len());
    }

    // A string above the maximum length closes the connection and has no other effect.
    let commit = |length: usize| {
        let partition = OffsetCommitRequestPartition::default().with_committed_offset(7);
        let topic =
            OffsetCommitRequestTopic::default().with_name(topic_name("orders")).with_partitions(vec![partition]);
        OffsetCommitRequest::default()
            .with_group_id(GroupId(StrBytes::from_string("g".repeat(length))))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![topic])
    };
    let committed = send_request(&mut stream, &name, 8, &commit(STRING_LEN_MAX)).expect("the node responds");
    assert_eq!(committed.topics[0].partitions[0].error_code, NONE);
    assert_eq!(send_request(&mut stream, &name, 8, &commit(STRING_LEN_MAX + 1)), None);

    let (log, peak_kib) = nodes.log_and_peak_rss();
    assert!(!log.contains("panicked"), "{log}");
    let peak_kib = peak_kib.expect("the node is running");
    println!("peak resident memory: {peak_kib} KiB");
    assert!(peak_kib < RESIDENT_MAX_KIB, "peak resident memory: {peak_kib} KiB");
}

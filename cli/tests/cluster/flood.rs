//! Ten thousand members at once, and members with long names, on a node that stays small.

use super::{Nodes, RESIDENT_MAX_KIB};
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
/// How many may be members by KIP-848.
const MEMBERS_MAX: usize = 1_000;
/// The longest string that there is, in bytes.
const LONG: usize = 32_767;
/// How often it is asked whether there is a coordinator.
const LOOKS: usize = 10_000;
const NONE: i16 = 0;
const MEMBER_ID_REQUIRED: i16 = 79;
const GROUP_MAX_SIZE_REACHED: i16 = 81;

/// Asks, and waits for the answer: nothing if the connection ends instead.
pub fn ask<R: Request>(stream: &mut TcpStream, client_id: &str, version: i16, request: &R) -> Option<R::Response> {
    let frame = encode_request(1, Some(client_id), version, request).expect("a request");
    stream.write_all(&frame).ok()?;
    let mut length = [0; LENGTH_BYTES];
    stream.read_exact(&mut length).ok()?;
    let mut answer = vec![0; i32::from_be_bytes(length) as usize];
    stream.read_exact(&mut answer).ok()?;
    Some(decode_response::<R>(version, answer.into()).expect("an answer"))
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
fn ten_thousand_members_cost_a_node_little() {
    let nodes = Nodes::start("flood", 1);
    let properties = nodes.folder.join("node-1/server.properties");
    let mut properties = OpenOptions::new().append(true).open(properties).expect("the node's settings");
    writeln!(properties, "group.consumer.max.size={MEMBERS_MAX}").expect("another setting");
    assert!(nodes.cluster(&["restart", "1"]).status.success());
    nodes.ok("topic create orders -p 3");
    let mut stream = TcpStream::connect(nodes.address()).expect("a connection");
    // Whoever asks for a coordinator first has the groups' topic made.
    let wanted = FindCoordinatorRequest::default().with_key(StrBytes::from_static_str("modern"));
    ask(&mut stream, "flood", 3, &wanted).expect("an answer");
    let mut ask_for = |at: usize| {
        let heartbeat = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(StrBytes::from_static_str("modern")))
            .with_member_id(StrBytes::from_string(format!("member {at}")))
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_names(Some(vec![topic_name("orders")]))
            .with_topic_partitions(Some(Vec::new()));
        ask(&mut stream, "flood", 1, &heartbeat).expect("an answer").error_code
    };
    assert!((0..LOOKS).any(|_| ask_for(0) == NONE), "no coordinator");
    let codes: Vec<i16> = (1..MEMBERS).map(&mut ask_for).collect();
    let (members, refused) = codes.split_at(MEMBERS_MAX - 1);
    assert!(members.iter().all(|code| *code == NONE), "{members:?}");
    assert!(refused.iter().all(|code| *code == GROUP_MAX_SIZE_REACHED), "{refused:?}");

    // Each is given an id and is waited for: that is all that it takes of the group.
    let name = "n".repeat(LONG);
    let asked = join("");
    for _ in 0..MEMBERS {
        let answer = ask(&mut stream, &name, 9, &asked).expect("an answer");
        assert_eq!(answer.error_code, MEMBER_ID_REQUIRED);
        assert!(answer.member_id.len() < 300, "{}", answer.member_id.len());
    }

    // What is longer than a string can be ends the connection, and nothing else.
    let commit = |length: usize| {
        let partition = OffsetCommitRequestPartition::default().with_committed_offset(7);
        let topic =
            OffsetCommitRequestTopic::default().with_name(topic_name("orders")).with_partitions(vec![partition]);
        OffsetCommitRequest::default()
            .with_group_id(GroupId(StrBytes::from_string("g".repeat(length))))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![topic])
    };
    let committed = ask(&mut stream, &name, 8, &commit(LONG)).expect("an answer");
    assert_eq!(committed.topics[0].partitions[0].error_code, NONE);
    assert_eq!(ask(&mut stream, &name, 8, &commit(LONG + 1)), None);

    let (said, largest_kib) = nodes.first();
    assert!(!said.contains("panicked"), "{said}");
    let largest_kib = largest_kib.expect("the node runs");
    println!("largest resident size: {largest_kib} KiB");
    assert!(largest_kib < RESIDENT_MAX_KIB, "{largest_kib} KiB at most");
}

//! A misbehaving client that uses the wire protocol directly. It sends requests that no client library would, leaves
//! requests incomplete and connections idle, and does not read responses. Other clients must be unaffected.

mod batches;

use crate::{
    access::{ADMIN, PASSWORD},
    event::{BadBatch, ClientEvent, NamedPartition, RawReply, RawRequest},
    scenario::InternalWorkload,
};
use bytes::{BufMut, Bytes, BytesMut};
use client::{PartitionName, cluster::Cluster};
use protocol::{
    error_code::ErrorCode,
    frame::{FrameReader, decode_response, encode_request},
    ids::{Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, WallMillis},
    messages::{
        ApiVersionsRequest, FindCoordinatorRequest, InitProducerIdRequest, MetadataRequest, ProduceRequest, Request,
        SaslAuthenticateRequest, SaslHandshakeRequest, StrBytes, TopicName,
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    record_batch::BatchBuilder,
};
use runtime::{net::Stream, observe, rand, sync::Shutdown, time};
use std::{collections::VecDeque, time::Duration};

/// The pause between two requests, in milliseconds.
const PAUSE_MS: std::ops::Range<u64> = 100..1_500;
/// The timeout for connecting, for a response, and for metadata.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of idle or stalled connections that the client keeps open. The oldest is closed first.
const CONNECTIONS_MAX: usize = 12;
/// The maximum size of a response, in bytes.
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// The number of groups in a large FindCoordinator request, which an admin client may legitimately send.
const MANY_GROUPS: usize = 10_500;
/// The number of requests sent on a connection whose responses are never read.
const UNREAD: usize = 20;
/// For an incomplete request: the number of bytes sent, and the size that its length prefix declares.
const UNFINISHED: (usize, i32) = (70_000, 100_000);
/// The API versions that the client uses. Produce and Metadata v9 are the first flexible versions, and identify topics
/// by name.
const PRODUCE: i16 = 9;
const METADATA: i16 = 9;
const FIND_COORDINATOR: i16 = 4;
const INIT_PRODUCER_ID: i16 = 2;
const API_VERSIONS: i16 = 0;
const SASL: i16 = 1;
/// The internal topic to which the client tries to produce.
const INTERNAL_TOPIC: &str = "__consumer_offsets";
/// The `client.id` of this client, and that of Kafka's admin client.
const CLIENT_ID: &str = "raw";
const ADMIN_CLIENT_ID: &str = "__admin_client";

pub(super) async fn run(
    cluster: Cluster,
    workload: &InternalWorkload,
    partitions: i32,
    is_secured: bool,
    stopping: Shutdown,
) {
    let raw = RawClient { cluster, is_secured };
    let mut connections = VecDeque::new();
    loop {
        runtime::select! {
            () = stopping.requested() => return,
            () = time::sleep(Duration::from_millis(rand::range(PAUSE_MS))) => {}
        }
        let partition = PartitionIndex(rand::range(0..partitions as u64) as i32);
        let name = PartitionName::new(&workload.topic, partition);
        match rand::range(0..10) {
            0 => connections.extend(raw.leave_idle(&name).await),
            1 | 2 => connections.extend(raw.leave_unfinished(&name).await),
            3 => connections.extend(raw.leave_unread(&name).await),
            _ => raw.send_random(&name).await,
        }
        while connections.len() > CONNECTIONS_MAX {
            connections.pop_front();
        }
    }
}

struct RawClient {
    cluster: Cluster,
    is_secured: bool,
}

impl RawClient {
    /// Sends a random invalid or unusual request to the partition's leader, and records the reply.
    async fn send_random(&self, name: &PartitionName) {
        let request = Self::draw();
        let at = match request {
            RawRequest::ToInternalTopic { .. } => PartitionName::new(INTERNAL_TOPIC, PartitionIndex(0)),
            _ => name.clone(),
        };
        self.cluster.track(&at.topic);
        let Some(address) = self.leader(&at).await else { return };
        let at = super::with_topic_id(&self.cluster, at);
        observe::emit(|| ClientEvent::RawSent { at: at.clone(), request });
        let exchange = || async {
            match time::timeout(TIMEOUT, exchange(&address, self.is_secured, &at, request)).await {
                Ok(reply) => reply.unwrap_or(RawReply::Unknown),
                Err(_) => RawReply::TimedOut,
            }
        };
        let mut reply = exchange().await;
        if matches!(reply, RawReply::Closed) {
            // A network fault can also close a connection, but is unlikely to close the next one at the same point.
            reply = exchange().await;
        }
        observe::emit(|| ClientEvent::RawReplied { at, request, reply });
    }

    fn draw() -> RawRequest {
        let one_of = |all: &[BadBatch]| RawRequest::Batch(all[rand::range(0..all.len() as u64) as usize]);
        match rand::range(0..8) {
            0 | 1 => one_of(&BadBatch::RECORD_DEFECTS),
            2 => RawRequest::ToInternalTopic { as_admin: true },
            3 => RawRequest::ManyGroups(MANY_GROUPS),
            4 => RawRequest::ToInternalTopic { as_admin: false },
            5 => RawRequest::FirstSequence,
            6 => RawRequest::OversizedCount,
            _ => one_of(&BadBatch::HEADER_DEFECTS),
        }
    }

    /// Returns the address of the partition's leader.
    async fn leader(&self, name: &PartitionName) -> Option<String> {
        self.cluster.topic(&name.topic, TIMEOUT).await.ok()?;
        let leader = self.cluster.leader(name)?;
        self.cluster.view().brokers().get(&leader.broker).map(|broker| broker.endpoint())
    }

    async fn connect(&self, name: &PartitionName) -> Option<Stream> {
        let address = self.leader(name).await?;
        // Some connections misbehave before they have logged in.
        time::timeout(TIMEOUT, open(&address, self.is_secured && rand::range(0..4) > 0)).await.ok()?
    }

    async fn leave_idle(&self, name: &PartitionName) -> Option<Stream> {
        self.connect(name).await
    }

    /// Opens a connection and sends only part of a request.
    async fn leave_unfinished(&self, name: &PartitionName) -> Option<Stream> {
        let mut stream = self.connect(name).await?;
        let mut part = BytesMut::new();
        part.put_i32(UNFINISHED.1);
        part.put_bytes(0, UNFINISHED.0);
        send(&mut stream, &part).await?;
        Some(stream)
    }

    /// Opens a connection and sends Metadata requests without reading the responses.
    async fn leave_unread(&self, name: &PartitionName) -> Option<Stream> {
        let mut stream = self.connect(name).await?;
        let all = encode_request(1, Some(CLIENT_ID), METADATA, &MetadataRequest::default().with_topics(None)).ok()?;
        for _ in 0..UNREAD {
            send(&mut stream, &all).await?;
        }
        Some(stream)
    }
}

/// Connects to a broker, and optionally logs in as the admin user.
async fn open(address: &str, logs_in: bool) -> Option<Stream> {
    let mut stream = Stream::connect(address).await.ok()?;
    if logs_in {
        let handshake = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str("PLAIN"));
        call(&mut stream, CLIENT_ID, SASL, &handshake).await?;
        let token = SaslAuthenticateRequest::default().with_auth_bytes(format!("\0{ADMIN}\0{PASSWORD}").into());
        call(&mut stream, CLIENT_ID, SASL, &token).await?;
    }
    Some(stream)
}

/// Sends a request to a broker and reads the reply. Returns `None` if the connection fails.
async fn exchange(address: &str, logs_in: bool, at: &NamedPartition, request: RawRequest) -> Option<RawReply> {
    let mut stream = open(address, logs_in).await?;
    let now = WallMillis(time::wall_now());
    match request {
        RawRequest::Batch(bad) => {
            let mut noise = [0; 64];
            rand::fill(&mut noise);
            ping(&mut stream).await?;
            match produce(&mut stream, CLIENT_ID, at, batches::invalid_batch(bad, now, &noise)).await {
                Some(reply) => Some(reply),
                None => confirm_closed(address).await,
            }
        }
        RawRequest::ToInternalTopic { as_admin } => {
            let client_id = if as_admin { ADMIN_CLIENT_ID } else { CLIENT_ID };
            let batch = valid_batch(now, ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
            ping(&mut stream).await?;
            match produce(&mut stream, client_id, at, batch).await {
                Some(reply) => Some(reply),
                None => confirm_closed(address).await,
            }
        }
        RawRequest::FirstSequence => {
            let request = InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(-1);
            let response = call(&mut stream, CLIENT_ID, INIT_PRODUCER_ID, &request).await?;
            let id = ProducerId(response.producer_id.0);
            let epoch = ProducerEpoch(response.producer_epoch);
            if response.error_code != 0 {
                return None;
            }
            produce(&mut stream, CLIENT_ID, at, valid_batch(now, id, epoch, Sequence(7))).await
        }
        RawRequest::ManyGroups(count) => {
            let names = (0..count).map(|group| StrBytes::from_string(format!("group-{group}"))).collect();
            let request = FindCoordinatorRequest::default().with_key_type(0).with_coordinator_keys(names);
            // A broker crash also closes the connection, so check that the broker responds before and after.
            ping(&mut stream).await?;
            if let Some(found) = call(&mut stream, CLIENT_ID, FIND_COORDINATOR, &request).await {
                let code = found.coordinators.first().map_or(0, |first| first.error_code);
                return Some(reply(code, 0));
            }
            confirm_closed(address).await
        }
        RawRequest::OversizedCount => {
            let mut frame = encode_request(1, Some(CLIENT_ID), METADATA, &MetadataRequest::default()).ok()?;
            // The topic count is an unsigned varint in the byte after the header. Replace it with five bytes that
            // encode `i32::MAX`.
            let count_at = frame.len() - 5;
            let rest = frame.split_off(count_at + 1);
            frame.truncate(count_at);
            frame.put_slice(&[0xff, 0xff, 0xff, 0xff, 0x07]);
            frame.put_slice(&rest);
            let length = frame.len() as i32 - 4;
            frame[..4].copy_from_slice(&length.to_be_bytes());
            send(&mut stream, &frame).await?;
            let responded = receive(&mut stream).await.is_some();
            Some(if responded { RawReply::Rejected(ErrorCode::InvalidRequest) } else { RawReply::Closed })
        }
    }
}

/// Returns `RawReply::Closed` if a broker that closed a connection without responding still serves new connections.
async fn confirm_closed(address: &str) -> Option<RawReply> {
    ping(&mut Stream::connect(address).await.ok()?).await?;
    Some(RawReply::Closed)
}

/// Returns `Some` if the broker responds to an ApiVersions request.
async fn ping(stream: &mut Stream) -> Option<()> {
    call(stream, CLIENT_ID, API_VERSIONS, &ApiVersionsRequest::default()).await.map(drop)
}

/// Builds a valid batch with one record.
fn valid_batch(now: WallMillis, id: ProducerId, epoch: ProducerEpoch, sequence: Sequence) -> Bytes {
    let mut batch = BatchBuilder::new(protocol::compression::Compression::None);
    batch.push(now, Some(b"raw"), Some(b"written by hand"), &[]);
    batch.finish(id, epoch, sequence)
}

async fn produce(stream: &mut Stream, client_id: &str, at: &NamedPartition, batch: Bytes) -> Option<RawReply> {
    let data = PartitionProduceData::default().with_index(at.partition.0).with_records(Some(batch));
    let name = TopicName(StrBytes::from_string(at.topic.to_string()));
    let topic = TopicProduceData::default().with_name(name).with_partition_data(vec![data]);
    let request = ProduceRequest::default().with_acks(1).with_timeout_ms(4_000).with_topic_data(vec![topic]);
    let response = call(stream, client_id, PRODUCE, &request).await?;
    let partition = response.responses.first()?.partition_responses.first()?;
    Some(reply(partition.error_code, partition.base_offset))
}

fn reply(code: i16, offset: i64) -> RawReply {
    match ErrorCode::from_code(code) {
        Some(ErrorCode::None) => RawReply::Accepted(Offset(offset)),
        other => RawReply::Rejected(other.unwrap_or(ErrorCode::UnknownServerError)),
    }
}

async fn call<R: Request>(stream: &mut Stream, client_id: &str, version: i16, request: &R) -> Option<R::Response> {
    let frame = encode_request(1, Some(client_id), version, request).ok()?;
    send(stream, &frame).await?;
    decode_response::<R>(version, receive(stream).await?).ok()
}

async fn send(stream: &mut Stream, bytes: &[u8]) -> Option<()> {
    time::timeout(TIMEOUT, stream.send(bytes, &[])).await.ok()?.ok()
}

async fn receive(stream: &mut Stream) -> Option<Bytes> {
    let frames = FrameReader::new(RESPONSE_BYTES_MAX);
    let mut buffer = BytesMut::new();
    loop {
        if let Some(frame) = frames.next(&mut buffer).ok()? {
            return Some(frame);
        }
        if stream.read(&mut buffer).await.ok()? == 0 {
            return None;
        }
    }
}

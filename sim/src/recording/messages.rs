//! Pure. Reassembles Kafka requests and responses from the bytes on simulated connections, and counts them. In the detail
//! of a recording, it also records when each was sent and when it arrived.

use super::{RecordedEvent, RecordingEntry};
use crate::time::SimTime;
use collections::SortedMap;
use protocol::api::{self, ApiKey};
use std::{collections::VecDeque, ops::Range, time::Duration};

/// One direction of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FlowId {
    /// The id of the connection within the run.
    pub connection: u64,
    /// The id of the sender.
    pub from: i32,
    /// The id of the recipient.
    pub to: i32,
}

/// The length of a frame's size prefix. It is followed by the API key, version and correlation id in a request, and by
/// the correlation id in a response.
const SIZE: usize = 4;
const REQUEST_HEAD: usize = SIZE + 8;
const RESPONSE_HEAD: usize = SIZE + 4;

/// What the header of a request or a response says.
#[derive(Clone, Copy, Debug)]
struct MessageHeader {
    /// The API, or -1 for a response without a request.
    key: ApiKey,
    version: i16,
    is_request: bool,
    /// The size of the message in bytes, with its size prefix.
    bytes: u64,
    /// The position in its flow at which the message ends.
    end: u64,
}

/// Returns the name of an API, or its key if it is unknown.
fn api_name(key: ApiKey) -> String {
    api::find(key).map_or_else(|| format!("API {}", key.0), |api| api.name.to_owned())
}

#[derive(Clone, Debug, Default)]
struct Flow {
    /// The bytes of the next frame's header that have been sent so far.
    head: Vec<u8>,
    /// The number of bytes that remain of the frame whose header is complete.
    remaining: u64,
    sent: u64,
}

/// Finds the message boundaries on every connection.
#[derive(Clone, Debug, Default)]
struct MessageParser {
    flows: SortedMap<FlowId, Flow>,
    /// The initiator of each connection, which is the side that sends requests.
    initiators: SortedMap<u64, i32>,
    /// The API key and version of each request that awaits a response, by connection and correlation id.
    requests: SortedMap<(u64, i32), (i16, i16)>,
}

impl MessageParser {
    /// Registers a new connection. `flow_id` points away from its initiator.
    fn connected(&mut self, flow_id: FlowId) {
        self.initiators.insert(flow_id.connection, flow_id.from);
    }

    /// Consumes sent bytes, and calls `found` for each header that they complete.
    fn sent(&mut self, flow_id: FlowId, pieces: &[bytes::Bytes], mut found: impl FnMut(MessageHeader)) {
        let is_request = self.initiators.get(&flow_id.connection) == Some(&flow_id.from);
        let head_length = if is_request { REQUEST_HEAD } else { RESPONSE_HEAD };
        for mut rest in pieces.iter().map(|piece| &piece[..]) {
            while !rest.is_empty() {
                let flow = self.flows.entry(flow_id).or_default();
                if flow.remaining > 0 {
                    let part = flow.remaining.min(rest.len() as u64);
                    flow.remaining -= part;
                    flow.sent += part;
                    rest = &rest[part as usize..];
                    continue;
                }
                let part = (head_length - flow.head.len()).min(rest.len());
                flow.head.extend_from_slice(&rest[..part]);
                flow.sent += part as u64;
                rest = &rest[part..];
                if flow.head.len() == head_length {
                    found(self.take_header(flow_id, is_request));
                }
            }
        }
    }

    /// Parses the header that has just been completed.
    fn take_header(&mut self, flow_id: FlowId, is_request: bool) -> MessageHeader {
        let flow = self.flows.entry(flow_id).or_default();
        let head = std::mem::take(&mut flow.head);
        let number = |at: usize| i32::from_be_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
        let short = |at: usize| i16::from_be_bytes([head[at], head[at + 1]]);
        let bytes = SIZE as u64 + number(0).max(0) as u64;
        flow.remaining = bytes.saturating_sub(head.len() as u64);
        let (key, version) = if is_request {
            let api = (short(SIZE), short(SIZE + 2));
            self.requests.insert((flow_id.connection, number(SIZE + 4)), api);
            api
        } else {
            self.requests.remove(&(flow_id.connection, number(SIZE))).unwrap_or((-1, -1))
        };
        MessageHeader { key: ApiKey(key), version, is_request, bytes, end: flow.sent + flow.remaining }
    }
}

#[derive(Clone, Debug, Default)]
struct Deliveries {
    bytes: u64,
    /// The messages in flight: the position in the flow at which each ends, and the index of its entry.
    in_flight: VecDeque<(u64, usize)>,
}

/// Records the messages on every connection, with their arrival times.
#[derive(Clone, Debug, Default)]
pub struct MessageTracker {
    parser: MessageParser,
    deliveries: SortedMap<FlowId, Deliveries>,
    interval: Duration,
    detail: Range<SimTime>,
    /// The number of messages by the start of their interval, their sender and their API.
    counts: SortedMap<(SimTime, i32, ApiKey), u64>,
}

/// The messages of one API that one host has sent to others in one interval.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageCount {
    /// The start of the interval.
    pub at: SimTime,
    /// The sender.
    pub from: i32,
    /// The name of the API.
    pub api: String,
    /// The number of requests and responses.
    pub count: u64,
}

impl MessageTracker {
    /// Creates a tracker that counts the messages in intervals of this length, and records those of the `detail`.
    pub fn new(interval: Duration, detail: Range<SimTime>) -> Self {
        Self { interval, detail, ..Self::default() }
    }

    /// Returns the counts, in order of time.
    pub fn counts(&self) -> Vec<MessageCount> {
        let count = |((at, from, key), count): (&(SimTime, i32, ApiKey), &u64)| MessageCount {
            at: *at,
            from: *from,
            api: api_name(*key),
            count: *count,
        };
        self.counts.iter().map(count).collect()
    }

    /// Registers a new connection. `flow_id` points away from its initiator.
    pub fn connected(&mut self, flow_id: FlowId) {
        self.parser.connected(flow_id);
    }

    /// Consumes sent bytes, and adds an entry for each message whose header is complete.
    pub fn sent(&mut self, at: SimTime, flow_id: FlowId, pieces: &[bytes::Bytes], entries: &mut Vec<RecordingEntry>) {
        let deliveries = self.deliveries.entry(flow_id).or_default();
        self.parser.sent(flow_id, pieces, |MessageHeader { key, version, is_request: request, bytes, end }| {
            if flow_id.from != flow_id.to {
                let since_start = at.as_nanos() % (self.interval.as_nanos() as u64).max(1);
                *self
                    .counts
                    .entry((SimTime::from_nanos(at.as_nanos() - since_start), flow_id.from, key))
                    .or_default() += 1;
            }
            if !self.detail.contains(&at) {
                return;
            }
            deliveries.in_flight.push_back((end, entries.len()));
            let to = flow_id.to;
            let api = api_name(key);
            let what = RecordedEvent::Message { to, api, version, request, bytes, arrives: None };
            entries.push(RecordingEntry { at, node: flow_id.from, what });
        });
    }

    /// Counts delivered bytes, and sets the arrival time of each message that is now complete.
    pub fn delivered(&mut self, at: SimTime, flow_id: FlowId, bytes: u64, entries: &mut [RecordingEntry]) {
        let Some(deliveries) = self.deliveries.get_mut(&flow_id) else { return };
        deliveries.bytes += bytes;
        while deliveries.in_flight.front().is_some_and(|(end, _)| *end <= deliveries.bytes) {
            let (_, index) = deliveries.in_flight.pop_front().expect("the queue is not empty");
            if let RecordedEvent::Message { arrives, .. } = &mut entries[index].what {
                *arrives = Some(at);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    const OUTBOUND: FlowId = FlowId { connection: 3, from: 1, to: 2 };
    const INBOUND: FlowId = FlowId { connection: 3, from: 2, to: 1 };

    fn request(key: i16, correlation: i32, body: usize) -> Vec<u8> {
        let mut frame = (8 + body as i32).to_be_bytes().to_vec();
        frame.extend(key.to_be_bytes());
        frame.extend(4i16.to_be_bytes());
        frame.extend(correlation.to_be_bytes());
        frame.resize(frame.len() + body, 7);
        frame
    }

    fn response(correlation: i32, body: usize) -> Vec<u8> {
        let mut frame = (4 + body as i32).to_be_bytes().to_vec();
        frame.extend(correlation.to_be_bytes());
        frame.resize(frame.len() + body, 7);
        frame
    }

    /// Returns the API, request flag, size and arrival time of each message.
    fn summarize(entries: &[RecordingEntry]) -> Vec<(String, bool, u64, Option<SimTime>)> {
        let message = |entry: &RecordingEntry| match &entry.what {
            RecordedEvent::Message { api, request, bytes, arrives, .. } => (api.clone(), *request, *bytes, *arrives),
            other => panic!("{other:?}"),
        };
        entries.iter().map(message).collect()
    }

    #[test]
    fn tracker_finds_messages_for_any_chunk_size() {
        let all = [request(0, 1, 100), request(1, 2, 0), request(18, 3, 5)].concat();
        for size in 1..all.len() {
            let mut messages = MessageTracker::new(Duration::from_secs(1), SimTime::START..SimTime::NEVER);
            let mut entries = Vec::new();
            messages.connected(OUTBOUND);
            for (at, piece) in all.chunks(size).enumerate() {
                messages.sent(
                    SimTime::from_millis(at as u64),
                    OUTBOUND,
                    &[Bytes::copy_from_slice(piece)],
                    &mut entries,
                );
            }
            let expected = [("Produce", 112), ("Fetch", 12), ("ApiVersions", 17)]
                .map(|(api, bytes)| (api.into(), true, bytes, None));
            assert_eq!(summarize(&entries), expected, "in pieces of {size}");
        }
    }

    #[test]
    fn messages_outside_the_detail_are_only_counted() {
        let at = SimTime::from_millis;
        let mut messages = MessageTracker::new(Duration::from_secs(1), at(1_000)..at(1_200));
        let mut entries = Vec::new();
        messages.connected(OUTBOUND);
        for (correlation, millis) in (1..).zip([100, 900, 1_100, 1_300]) {
            messages.sent(at(millis), OUTBOUND, &[Bytes::from(request(0, correlation, 5))], &mut entries);
        }
        assert_eq!(Vec::from_iter(entries.iter().map(|entry| entry.at)), [at(1_100)]);
        assert_eq!(Vec::from_iter(messages.counts().iter().map(|it| (it.at, it.count))), [(at(0), 2), (at(1_000), 2)]);
    }

    #[test]
    fn response_takes_api_of_its_request_and_arrives_with_last_byte() {
        let mut messages = MessageTracker::new(Duration::from_secs(1), SimTime::START..SimTime::NEVER);
        let mut entries = Vec::new();
        messages.connected(OUTBOUND);
        let requests = [Bytes::from(request(1, 9, 30)), Bytes::from(request(0, 10, 1))];
        let at = SimTime::from_millis;
        messages.sent(at(5), OUTBOUND, &requests, &mut entries);
        messages.sent(at(7), INBOUND, &[Bytes::from(response(10, 0)), Bytes::from(response(9, 50))], &mut entries);
        messages.delivered(at(8), INBOUND, 8, &mut entries);
        messages.delivered(at(9), INBOUND, 57, &mut entries);
        let fetch_in_flight = summarize(&entries)[3].clone();
        messages.delivered(at(11), INBOUND, 1, &mut entries);
        assert_eq!(fetch_in_flight, ("Fetch".into(), false, 58, None));
        assert_eq!(
            summarize(&entries)[2..],
            [("Produce".into(), false, 8, Some(at(8))), ("Fetch".into(), false, 58, Some(at(11)))]
        );
    }
}

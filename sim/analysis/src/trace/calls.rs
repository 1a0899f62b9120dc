//! Pure. Pairs the requests on the simulated connections with their responses, and finds out what became of each.

use bytes::{Bytes, BytesMut};
use collections::SortedMap;
use protocol::frame::LENGTH_BYTES;
use sim::{
    recording::{
        capture::{NetworkEventKind, Packet},
        messages::FlowId,
    },
    time::SimTime,
};
use std::collections::VecDeque;

/// The position of the correlation id in a request: after the API key and the version.
const CORRELATION_ID_AT: usize = 4;

/// A request or a response.
#[derive(Clone, Debug)]
pub struct Frame {
    /// The bytes, without the length prefix.
    pub bytes: Bytes,
    /// Whether the sender has written as many bytes as the length prefix says.
    pub is_complete: bool,
    /// When the first byte was sent.
    pub sent_at: SimTime,
    /// When the last byte arrived, if it did.
    pub arrived_at: Option<SimTime>,
}

/// How a connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Closing {
    /// This host has closed it.
    By(i32),
    /// A host or the network has reset it.
    Reset,
    /// A host has stopped retransmitting.
    TimedOut,
}

/// A request, and what became of it.
#[derive(Clone, Debug)]
pub struct Call {
    /// The connection, from the host that sent the request.
    pub flow: FlowId,
    /// When the connection was opened.
    pub connected_at: SimTime,
    /// The request.
    pub request: Frame,
    /// The response, if the recipient has sent a whole one.
    pub response: Option<Frame>,
    /// When and how the connection was first seen to end, if it was.
    pub closed: Option<(SimTime, Closing)>,
}

/// An attempt to connect that has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedConnect {
    /// When the attempt began.
    pub at: SimTime,
    /// The host that made it, and the one that it wanted to reach.
    pub hosts: [i32; 2],
    /// Whether no process listened there. Otherwise there was no answer at all.
    pub is_refused: bool,
}

/// All traffic of a run.
#[derive(Debug, Default)]
pub struct Traffic {
    /// The requests, in the order in which they were sent.
    pub calls: Vec<Call>,
    /// The failed attempts to connect.
    pub failed_connects: Vec<FailedConnect>,
}

/// Splits one direction of a connection into frames.
#[derive(Default)]
struct FrameStream {
    frames: Vec<Frame>,
    /// The bytes of the next frame, with the time of the first.
    partial: BytesMut,
    partial_since: Option<SimTime>,
    framed_bytes: u64,
    delivered_bytes: u64,
    /// For each of the last frames that has not arrived, the position at which it ends.
    in_flight: VecDeque<u64>,
}

impl FrameStream {
    fn send(&mut self, at: SimTime, payload: &[Bytes]) {
        for piece in payload {
            self.partial.extend_from_slice(piece);
        }
        while let Some(size) = self.whole_frame_size() {
            let bytes = self.partial.split_to(size).freeze().slice(LENGTH_BYTES..);
            let sent_at = self.partial_since.take().unwrap_or(at);
            self.frames.push(Frame { bytes, is_complete: true, sent_at, arrived_at: None });
            self.framed_bytes += size as u64;
            self.in_flight.push_back(self.framed_bytes);
        }
        if !self.partial.is_empty() {
            self.partial_since.get_or_insert(at);
        }
    }

    /// Returns the size of the next frame with its prefix, once all of it has been sent.
    fn whole_frame_size(&self) -> Option<usize> {
        let length = u32::from_be_bytes(*self.partial.first_chunk()?);
        Some(LENGTH_BYTES + length as usize).filter(|size| *size <= self.partial.len())
    }

    fn deliver(&mut self, at: SimTime, bytes: u64) {
        self.delivered_bytes += bytes;
        while self.in_flight.front().is_some_and(|end| *end <= self.delivered_bytes) {
            let oldest = self.frames.len() - self.in_flight.len();
            self.frames[oldest].arrived_at = Some(at);
            self.in_flight.pop_front();
        }
    }

    /// Returns the frames, of which the last may be incomplete.
    fn finish(mut self) -> Vec<Frame> {
        if let Some(sent_at) = self.partial_since {
            let bytes = Bytes::copy_from_slice(self.partial.get(LENGTH_BYTES..).unwrap_or_default());
            self.frames.push(Frame { bytes, is_complete: false, sent_at, arrived_at: None });
        }
        self.frames
    }
}

struct Connection {
    /// The direction of the requests.
    flow: FlowId,
    connected_at: SimTime,
    requests: FrameStream,
    responses: FrameStream,
    closed: Option<(SimTime, Closing)>,
}

impl Connection {
    fn new(flow: FlowId, connected_at: SimTime) -> Self {
        Self { flow, connected_at, requests: FrameStream::default(), responses: FrameStream::default(), closed: None }
    }

    fn observe(&mut self, packet: &Packet) {
        let stream = if packet.is_from_initiator { &mut self.requests } else { &mut self.responses };
        match packet.kind {
            NetworkEventKind::Sent => stream.send(packet.at, &packet.payload),
            NetworkEventKind::Delivered => stream.deliver(packet.at, packet.bytes),
            NetworkEventKind::Finished => self.close(packet.at, Closing::By(packet.flow.from)),
            NetworkEventKind::Reset => self.close(packet.at, Closing::Reset),
            NetworkEventKind::GaveUp => self.close(packet.at, Closing::TimedOut),
            NetworkEventKind::Connecting
            | NetworkEventKind::Connected
            | NetworkEventKind::Refused
            | NetworkEventKind::Dropped => {}
        }
    }

    fn close(&mut self, at: SimTime, closing: Closing) {
        self.closed.get_or_insert((at, closing));
    }

    /// Responses are in the order of their requests, but a request may have none.
    fn into_calls(self) -> Vec<Call> {
        let mut responses = self.responses.finish().into_iter().filter(|frame| frame.is_complete).peekable();
        let mut calls = Vec::new();
        for request in self.requests.finish() {
            let correlation_id = request.bytes.get(CORRELATION_ID_AT..CORRELATION_ID_AT + size_of::<i32>());
            let response =
                responses.next_if(|response| correlation_id.is_some_and(|id| response.bytes.starts_with(id)));
            calls.push(Call {
                flow: self.flow,
                connected_at: self.connected_at,
                request,
                response,
                closed: self.closed,
            });
        }
        calls
    }
}

impl Traffic {
    /// Reassembles the traffic from all network events of a run, in order.
    pub fn of(packets: &[Packet]) -> Self {
        let mut traffic = Self::default();
        let mut connections: SortedMap<u64, Connection> = SortedMap::new();
        // An attempt has no id. An answer is taken for the latest, because older ones are more likely to be lost.
        let mut attempts: SortedMap<[i32; 2], Vec<SimTime>> = SortedMap::new();
        for packet in packets {
            let flow = packet.flow;
            let hosts = [flow.from, flow.to];
            match packet.kind {
                NetworkEventKind::Connecting => attempts.entry(hosts).or_default().push(packet.at),
                NetworkEventKind::Refused => {
                    let at = attempts.get_mut(&hosts).and_then(Vec::pop).unwrap_or(packet.at);
                    traffic.failed_connects.push(FailedConnect { at, hosts, is_refused: true });
                }
                NetworkEventKind::Connected => {
                    attempts.entry(hosts).or_default().pop();
                    connections.insert(flow.connection, Connection::new(flow, packet.at));
                }
                _ => {
                    if let Some(connection) = connections.get_mut(&flow.connection) {
                        connection.observe(packet);
                    }
                }
            }
        }

        for (hosts, times) in attempts {
            let unanswered = times.into_iter().map(|at| FailedConnect { at, hosts, is_refused: false });
            traffic.failed_connects.extend(unanswered);
        }
        traffic.calls = connections.into_values().flat_map(Connection::into_calls).collect();
        traffic.calls.sort_by_key(|call| call.request.sent_at);
        traffic
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packet(at_ms: u64, is_from_initiator: bool, kind: NetworkEventKind, bytes: &[u8]) -> Packet {
        Packet {
            at: SimTime::from_millis(at_ms),
            flow: FlowId { connection: 3, from: 1, to: 1 },
            is_from_initiator,
            kind,
            bytes: bytes.len() as u64,
            payload: vec![Bytes::copy_from_slice(bytes)],
        }
    }

    fn request(correlation_id: u8) -> [u8; 12] {
        [0, 0, 0, 8, 0, 0, 0, 3, 0, 0, 0, correlation_id]
    }

    #[test]
    fn response_belongs_to_request_with_its_id_when_node_calls_itself() {
        let requests = [request(1), request(2)].concat();
        let traffic = Traffic::of(&[
            packet(0, true, NetworkEventKind::Connected, &[]),
            packet(1, true, NetworkEventKind::Sent, &requests[..14]),
            packet(2, true, NetworkEventKind::Sent, &requests[14..]),
            packet(3, true, NetworkEventKind::Delivered, &requests),
            packet(4, false, NetworkEventKind::Sent, &[0, 0, 0, 4, 0, 0, 0, 2]),
            packet(5, false, NetworkEventKind::Delivered, &[0; 7]),
            packet(6, false, NetworkEventKind::Delivered, &[0]),
        ]);

        let [first, second] = &traffic.calls[..] else { panic!("{traffic:?}") };
        assert!(first.response.is_none());
        assert_eq!(second.request.sent_at, SimTime::from_millis(1));
        assert_eq!(second.response.as_ref().unwrap().arrived_at, Some(SimTime::from_millis(6)));
    }

    #[test]
    fn request_is_incomplete_when_its_length_is_negative() {
        let traffic = Traffic::of(&[
            packet(0, true, NetworkEventKind::Connected, &[]),
            packet(1, true, NetworkEventKind::Sent, &[0xff; 6]),
            packet(2, false, NetworkEventKind::Finished, &[]),
        ]);

        assert!(!traffic.calls[0].request.is_complete);
        assert_eq!(traffic.calls[0].closed, Some((SimTime::from_millis(2), Closing::By(1))));
    }
}

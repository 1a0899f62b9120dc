//! Forwards the requests of one client connection, records them, and injects the request faults.
//!
//! Kafka responds in order, so a queue pairs each response with its request, and also holds the responses that the
//! proxy makes up. For the same reason, a connection stays silent after it has lost a request or a response.
//!
//! The proxy turns down fetch sessions (KIP-227), as a broker with a full cache does, because the requests of a session
//! do not name their partitions.

use super::{
    CLIENTS, RecordedRequest, Route,
    faults::{Effect, FiredFault, When},
    message::{Format, Struct, Value},
    rejection::{self, Rejection, Selection},
    subjects::Subjects,
};
use crate::CLIENT_ID;
use bytes::{Bytes, BytesMut};
use protocol::{
    api::{self, Plane},
    error_code::ErrorCode,
    frame::{FrameReader, RequestHead, parse_request_head},
    guard::{self, MessageLimits},
};
use runtime::{
    net::{ReadHalf, Stream, WriteHalf},
    sync::{Shutdown, mpsc},
    time,
};
use std::{
    collections::BTreeSet,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

/// A little more than the default of `socket.request.max.bytes`, and less than the length that a TLS handshake spells.
const REQUEST_BYTES_MAX: usize = 256 << 20;
/// With this many requests in flight, the proxy stops reading the connection.
const IN_FLIGHT_MAX: usize = 1_024;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
/// The `session_epoch` of a Fetch that wants no session.
const SESSIONLESS: i64 = -1;

/// A request that the proxy has understood.
struct Exchange {
    head: RequestHead,
    recorded: Arc<RecordedRequest>,
}

impl Exchange {
    /// Returns whether the request may reach the broker although it gets an error before it takes effect.
    fn only_reads(&self) -> bool {
        let may_create_topics = self.head.api_key == api::METADATA && !self.recorded.subjects.topics.is_empty();
        rejection::only_reads(self.head.api) && !may_create_topics
    }
}

/// What the client gets next.
enum Pending {
    /// The broker's response to something else, such as a raw SASL token.
    Opaque,
    /// The broker's response, with an error for what was withheld from the request.
    Response(Exchange, Option<(Rejection, Vec<Value>)>),
    /// The proxy's response.
    Own(Exchange, Struct),
    /// Nothing, until the fault ends.
    Silence(Shutdown),
    Close,
}

struct Frames {
    socket: ReadHalf,
    buffer: BytesMut,
    reader: FrameReader,
}

impl Frames {
    fn new(socket: ReadHalf, bytes_max: usize) -> Self {
        Self { socket, buffer: BytesMut::new(), reader: FrameReader::new(bytes_max) }
    }

    /// Returns `None` at the end of the connection.
    async fn fill(&mut self) -> Option<()> {
        self.socket.read(&mut self.buffer).await.ok().filter(|count| *count > 0).map(drop)
    }

    async fn next(&mut self) -> Option<Bytes> {
        loop {
            if let Some(frame) = self.reader.next(&mut self.buffer).ok()? {
                return Some(frame);
            }
            self.fill().await?;
        }
    }

    /// Discards everything until the end of the connection.
    async fn drain(&mut self) {
        while self.fill().await.is_some() {
            self.buffer.clear();
        }
    }
}

struct ClientConnection<'a> {
    route: &'a Route,
    /// Whether the client is the supervisor.
    is_exempt: AtomicBool,
}

/// Returns when either side or a fault has ended the connection.
pub(super) async fn forward(route: &Route, inbound: Stream, outbound: Stream) {
    let Ok(Ok((inbound, _))) = time::timeout(HANDSHAKE_TIMEOUT, route.proxy.encryption.encrypt(inbound)).await else {
        return;
    };
    let ((from_client, mut to_client), (from_node, mut to_node)) = (inbound.into_split(), outbound.into_split());
    let (mut requests, mut responses) =
        (Frames::new(from_client, REQUEST_BYTES_MAX), Frames::new(from_node, usize::MAX));
    let (connection, (queue, mut pending)) =
        (ClientConnection { route, is_exempt: AtomicBool::new(false) }, mpsc::channel(IN_FLIGHT_MAX));
    let sending = async {
        while let Some(frame) = requests.next().await {
            if connection.forward_request(frame, &queue, &mut to_node).await.is_none() {
                requests.drain().await;
                break;
            }
        }
        connection.pass((CLIENTS, route.node)).await;
    };
    let receiving = async {
        while connection.forward_response(&mut pending, &mut responses, &mut to_client).await.is_some() {}
        route.close_ports_if_down().await;
        connection.pass((route.node, CLIENTS)).await;
    };
    runtime::select! {
        () = Box::pin(sending) => {}
        () = Box::pin(receiving) => {}
    }
}

impl ClientConnection<'_> {
    async fn pass(&self, link: (i32, i32)) {
        if !self.is_exempt.load(Relaxed) {
            self.route.proxy.network.pass(link).await;
        }
    }

    /// Returns `None` if no further request may reach the broker.
    async fn forward_request(&self, frame: Bytes, queue: &mpsc::Sender<Pending>, node: &mut WriteHalf) -> Option<()> {
        let head = parse_request_head(frame.clone(), Plane::Client).ok();
        if let Some(head) = &head {
            self.is_exempt.store(head.client_id.as_deref() == Some(CLIENT_ID), Relaxed);
        }
        self.pass((CLIENTS, self.route.node)).await;
        let Some((exchange, mut request)) = head.and_then(|head| self.read(head)) else {
            queue.send(Pending::Opaque).await.ok()?;
            return send(node, &frame).await;
        };
        let (head, recorded) = (exchange.head.clone(), exchange.recorded.clone());
        let has_response = head.api_key != api::PRODUCE || request.get(&["acks"]).and_then(Value::number) != Some(0);
        let (mut is_changed, mut error) = (head.api_key == api::FETCH, None);
        if is_changed && request.get(&["session_id"]).and_then(Value::number) == Some(0) {
            request.set(&["session_epoch"], Value::Number(SESSIONLESS));
        }
        let end = |last| async { queue.send(last).await.ok().and(None) };
        // The error of a read goes into the broker's response.
        let is_due = |when, effect: &Effect, _: &_| {
            when == When::Before && !(matches!(effect, Effect::Error(_)) && exchange.only_reads())
        };
        if let Some(FiredFault { effect, ended }) = self.fire(&recorded, is_due) {
            match effect {
                Effect::Delay(delay) => drop(time::timeout(delay, ended.requested()).await),
                // Nothing shows the client that such a request was lost.
                Effect::Drop if !has_response => return Some(()),
                Effect::Drop => return end(Pending::Silence(ended)).await,
                Effect::Error(rejection) => match self.withhold(&rejection, &head, &mut request) {
                    Ok(withheld) => (is_changed, error) = (true, Some((rejection, withheld))),
                    Err(response) if has_response => return queue.send(Pending::Own(exchange, response)).await.ok(),
                    Err(_) => return end(Pending::Close).await,
                },
                Effect::Close => return end(Pending::Close).await,
            }
        }
        let is_rejected = error.is_some();
        if has_response {
            queue.send(Pending::Response(exchange, error)).await.ok()?;
        }
        if is_changed {
            let header = &frame[..frame.len() - head.body.len()];
            node.send(&request_format(&head).encode(header, &request), &[]).await.ok()?;
        } else {
            send(node, &frame).await?;
        }
        // Without a response, an error closes the connection, and there is nothing to drop or to delay.
        let closes =
            |when, effect: &Effect, _: &_| when == When::After && matches!(effect, Effect::Error(_) | Effect::Close);
        if !has_response && (is_rejected || self.fire(&recorded, closes).is_some()) {
            return end(Pending::Close).await;
        }
        Some(())
    }

    /// Decodes and records a request. The broker is left to reject a malformed one.
    fn read(&self, head: RequestHead) -> Option<(Exchange, Struct)> {
        let is_supported = !head.is_unsupported_api_versions();
        let request = request_format(&head).decode(head.body.clone(), head.api.limits).filter(|_| is_supported)?;
        let subjects = Subjects::of(&request, &self.route.proxy.topic_names.lock());
        let recorded = Arc::new(RecordedRequest {
            time_ms: time::wall_now(),
            node: self.route.node,
            api: head.api.name,
            version: head.api_version,
            client_id: head.client_id.as_deref().unwrap_or_default().to_owned(),
            subjects,
            fault: OnceLock::new(),
            errors: OnceLock::new(),
        });
        if !self.is_exempt.load(Relaxed) {
            self.route.proxy.log.record(recorded.clone());
        }
        Some((Exchange { head, recorded }, request))
    }

    fn fire(
        &self,
        request: &RecordedRequest,
        has_effect: impl Fn(When, &Effect, &Selection) -> bool,
    ) -> Option<FiredFault> {
        if request.client_id == CLIENT_ID { None } else { self.route.proxy.faults.fire(request, has_effect) }
    }

    /// Removes the rejected part from a request and returns it, or returns the response if nothing is left.
    fn withhold(&self, rejection: &Rejection, head: &RequestHead, request: &mut Struct) -> Result<Vec<Value>, Struct> {
        let (format, names) = (response_format(head), self.route.proxy.topic_names.lock());
        rejection.whole_response(head.api, format).map_or(Ok(()), Err)?;
        let (withheld, is_any_left) = rejection.withhold(request, &names);
        // Only a broker can list the brokers.
        if is_any_left || head.api_key == api::METADATA {
            return Ok(withheld);
        }
        let mut response = format.blank(format.schema.fields);
        rejection.add_results(format, &mut response, &withheld, &names);
        Err(response)
    }

    /// Returns `None` when the connection must close.
    async fn forward_response(
        &self,
        pending: &mut mpsc::Receiver<Pending>,
        node: &mut Frames,
        client: &mut WriteHalf,
    ) -> Option<()> {
        let next = runtime::select! {
            next = pending.recv() => next?,
            filled = node.fill() => return filled,
        };
        let (exchange, frame) = match next {
            Pending::Opaque => (None, node.next().await?),
            Pending::Own(exchange, response) => {
                let frame = encode_response(&exchange.head, &response);
                (Some(exchange), frame)
            }
            Pending::Response(exchange, error) => {
                let frame = node.next().await?;
                let frame = self.treat_response(&exchange, frame, error, node).await?;
                (Some(exchange), frame)
            }
            Pending::Silence(ended) => return silence(&ended, node).await,
            Pending::Close => return None,
        };
        self.pass((self.route.node, CLIENTS)).await;
        if let Some(Exchange { head, recorded }) = exchange {
            recorded.errors.get_or_init(|| errors(&head, &frame));
        }
        send(client, &frame).await
    }

    /// Returns the response that the client gets instead of the broker's, if any.
    async fn treat_response(
        &self,
        exchange: &Exchange,
        frame: Bytes,
        withheld: Option<(Rejection, Vec<Value>)>,
        node: &mut Frames,
    ) -> Option<Bytes> {
        let (head, format, names) = (&exchange.head, response_format(&exchange.head), &self.route.proxy.topic_names);
        let decode = || format.decode(response_body(head, &frame)?, MessageLimits::RESPONSE);
        if let Some(metadata) = (head.api_key == api::METADATA).then(decode).flatten() {
            names.lock().learn(&metadata);
        }
        if let Some((rejection, withheld)) = withheld {
            let mut response = decode()?;
            rejection.add_results(format, &mut response, &withheld, &names.lock());
            return Some(encode_response(head, &response));
        }
        let edited = |rejection: &Rejection| {
            let mut response = decode()?;
            rejection.edit(head.api, format, &mut response, &names.lock()).then(|| encode_response(head, &response))
        };
        let is_due = |when, effect: &Effect, selection: &Selection| {
            let is_time = match when {
                When::Before => matches!(effect, Effect::Error(_)) && exchange.only_reads(),
                // A request that failed has not taken effect, and its retry gets the fault.
                When::After => decode().is_some_and(|response| selection.has_succeeded(response, &names.lock())),
            };
            is_time && !matches!(effect, Effect::Error(rejection) if edited(rejection).is_none())
        };
        let Some(FiredFault { effect, ended }) = self.fire(&exchange.recorded, is_due) else { return Some(frame) };
        match effect {
            Effect::Error(rejection) => return edited(&rejection),
            Effect::Delay(delay) => drop(time::timeout(delay, ended.requested()).await),
            Effect::Drop => silence(&ended, node).await?,
            Effect::Close => return None,
        }
        Some(frame)
    }
}

/// Discards the broker's responses until it closes the connection or the fault ends. Always returns `None`.
async fn silence(ended: &Shutdown, node: &mut Frames) -> Option<()> {
    runtime::select! {
        () = ended.requested() => None,
        () = node.drain() => None,
    }
}

async fn send(socket: &mut WriteHalf, frame: &Bytes) -> Option<()> {
    socket.send(&(frame.len() as u32).to_be_bytes(), &[frame.clone().into()]).await.ok()
}

fn request_format(head: &RequestHead) -> Format {
    Format { schema: head.api.request, version: head.api_version }
}

fn response_format(head: &RequestHead) -> Format {
    Format { schema: head.api.response, version: head.api_version }
}

fn has_tagged_header(head: &RequestHead) -> bool {
    head.api.response_header_version(head.api_version) > 0
}

/// Returns a response's frame without the length prefix.
fn encode_response(head: &RequestHead, response: &Struct) -> Bytes {
    let mut header = head.correlation_id.to_be_bytes().to_vec();
    header.extend(has_tagged_header(head).then_some(0));
    response_format(head).encode(&header, response).slice(4..)
}

fn response_body(head: &RequestHead, frame: &Bytes) -> Option<Bytes> {
    let mut body = frame.get(4..)?;
    if has_tagged_header(head) {
        guard::skip_tagged_fields(&mut body, &MessageLimits::RESPONSE).ok()?;
    }
    Some(frame.slice_ref(body))
}

/// Returns the names of the errors in a response, each once.
fn errors(head: &RequestHead, frame: &Bytes) -> Vec<&'static str> {
    let mut codes = BTreeSet::new();
    let body = response_body(head, frame).unwrap_or_default();
    // The client reports a malformed response.
    let _ = guard::visit_error_codes(head.api.response, head.api_version, &body, &mut |code| {
        codes.insert(ErrorCode::from_wire(code));
    });
    codes.into_iter().filter(|code| !code.is_none()).map(ErrorCode::name).collect()
}

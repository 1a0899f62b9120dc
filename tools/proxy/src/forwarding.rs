//! Forwards the requests of one client connection, and injects the request faults.
//!
//! Kafka responds in order, so a queue pairs each response with its request, and also holds the responses that the
//! proxy makes up. For the same reason, a connection stays silent after it has lost a request or a response.
//!
//! The proxy turns down fetch sessions (KIP-227), as a broker with a full cache does, because the requests of a session
//! do not name their partitions. For the same reason it completes the requests of a share session.

use crate::{
    rejection::{self, Rejection, Selection},
    share_sessions::{self, ShareSessions},
    subjects::{Subjects, TopicNames},
};
use bytes::{Bytes, BytesMut};
use protocol::{
    api::{self, Plane},
    frame::{FrameReader, RequestHead, parse_request_head},
    tree::{Format, Struct, Value},
};
use runtime::{
    net::{ReadHalf, Stream, WriteHalf},
    sync::{Lock, Shutdown, mpsc},
    time,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// With this many requests in flight, the proxy stops reading the connection.
const IN_FLIGHT_MAX: usize = 1_024;
/// The `session_epoch` of a Fetch that wants no session.
const SESSIONLESS: i64 = -1;

/// Whether a fault strikes the request, or the response to a request that has succeeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum When {
    /// Before the request reaches the broker.
    #[default]
    Before,
    /// After it has taken effect.
    After,
}

/// What a fault does to a message.
#[derive(Clone, Debug)]
pub enum Effect {
    /// The client gets an error.
    Error(Rejection),
    /// The message is lost, and the connection stays silent until the fault ends.
    Drop,
    /// The message arrives late.
    Delay(Duration),
    /// The message is lost, and the connection closes.
    Close,
}

/// A fault that one request has got.
pub struct FiredFault {
    /// What it does.
    pub effect: Effect,
    /// Requested when the fault is removed or healed, which ends a delay and a silence.
    pub ended: Shutdown,
}

/// The way in which a message travels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the client to the broker.
    Request,
    /// From the broker to the client.
    Response,
}

/// Observes the messages of one connection, and decides on their faults. A message waits while a method does.
pub trait Interceptor: Sync {
    /// What is remembered of a request until its response.
    type Note: Clone + Send + Sync;

    /// Returns the names of topic ids, which all connections of a client must share.
    fn topic_names(&self) -> &Lock<TopicNames>;

    /// Lets a message, or the end of the connection, cross the network. `head` is that of a valid request.
    fn cross(&self, _direction: Direction, _head: Option<&RequestHead>) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Takes a request before its fault is chosen.
    fn on_request(
        &self,
        head: &RequestHead,
        body: &Struct,
        subjects: Subjects,
    ) -> impl Future<Output = Self::Note> + Send;

    /// Takes the broker's response before its fault is chosen. It has the errors for what was withheld from the request.
    fn on_response(&self, _note: &Self::Note, _head: &RequestHead, _frame: &Bytes) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Returns a fault of the request for which `has_effect` holds, if there is one.
    fn fire(&self, note: &Self::Note, has_effect: &dyn Fn(When, &Effect, &Selection) -> bool) -> Option<FiredFault>;

    /// Takes the response that the client is about to get, and returns its final form.
    fn on_delivery(&self, note: &Self::Note, head: &RequestHead, frame: Bytes) -> Bytes;

    /// Is called when the broker or a fault has ended the connection, before the client can notice it.
    fn on_end(&self) -> impl Future<Output = ()> + Send {
        async {}
    }
}

/// The requests of a client, as frames without their length prefix.
pub trait FrameSource: Send {
    /// Returns `None` at the end of the connection.
    fn next(&mut self) -> impl Future<Output = Option<Bytes>> + Send;
}

/// Takes frames without their length prefix.
pub trait FrameSink: Send {
    /// Returns `None` if the connection has ended.
    fn put(&mut self, frame: &Bytes) -> impl Future<Output = Option<()>> + Send;
}

impl FrameSink for WriteHalf {
    async fn put(&mut self, frame: &Bytes) -> Option<()> {
        self.send(&(frame.len() as u32).to_be_bytes(), &[frame.clone().into()]).await.ok()
    }
}

/// A request that the proxy has understood.
struct Exchange<Note> {
    head: RequestHead,
    note: Note,
    /// Whether the request may reach the broker although it gets an error before it takes effect.
    only_reads: bool,
}

/// What the client gets next.
enum Pending<Note> {
    /// The broker's response to something else, such as a raw SASL token.
    Opaque,
    /// The broker's response, with an error for what was withheld from the request.
    Response(Exchange<Note>, Option<(Rejection, Vec<Value>)>),
    /// The proxy's response.
    Own(Exchange<Note>, Struct),
    /// Nothing, until the fault ends.
    Silence(Shutdown),
    Close,
}

/// Splits the bytes of a socket into frames.
pub struct Frames {
    socket: ReadHalf,
    buffer: BytesMut,
    reader: FrameReader,
}

impl FrameSource for Frames {
    async fn next(&mut self) -> Option<Bytes> {
        loop {
            if let Some(frame) = self.reader.next(&mut self.buffer).ok()? {
                return Some(frame);
            }
            self.fill().await?;
        }
    }
}

impl Frames {
    /// Creates the reader. A frame above `bytes_max` ends the connection.
    pub fn new(socket: ReadHalf, bytes_max: usize) -> Self {
        Self { socket, buffer: BytesMut::new(), reader: FrameReader::new(bytes_max) }
    }

    /// Returns `None` at the end of the connection.
    async fn fill(&mut self) -> Option<()> {
        self.socket.read(&mut self.buffer).await.ok().filter(|count| *count > 0).map(drop)
    }

    /// Discards everything until the end of the connection.
    async fn drain(&mut self) {
        while self.fill().await.is_some() {
            self.buffer.clear();
        }
    }
}

struct ClientConnection<'a, I>(&'a I);

/// Forwards a client's requests to a broker. Returns when either side or a fault has ended the connection.
pub async fn forward<I: Interceptor>(
    interceptor: &I,
    (mut requests, mut to_client): (impl FrameSource, impl FrameSink),
    broker: Stream,
) {
    let (from_node, mut to_node) = broker.into_split();
    let mut responses = Frames::new(from_node, usize::MAX);
    let connection = ClientConnection(interceptor);
    let (queue, mut pending) = mpsc::channel(IN_FLIGHT_MAX);
    let sending = async {
        let mut sessions = ShareSessions::default();
        while let Some(frame) = requests.next().await {
            if connection.forward_request(frame, &mut sessions, &queue, &mut to_node).await.is_none() {
                while requests.next().await.is_some() {}
                break;
            }
        }
        interceptor.cross(Direction::Request, None).await;
    };
    let receiving = async {
        while connection.forward_response(&mut pending, &mut responses, &mut to_client).await.is_some() {}
        interceptor.on_end().await;
        interceptor.cross(Direction::Response, None).await;
    };
    runtime::select! {
        () = Box::pin(sending) => {}
        () = Box::pin(receiving) => {}
    }
}

impl<I: Interceptor> ClientConnection<'_, I> {
    /// Returns `None` if no further request may reach the broker.
    async fn forward_request(
        &self,
        frame: Bytes,
        sessions: &mut ShareSessions,
        queue: &mpsc::Sender<Pending<I::Note>>,
        node: &mut WriteHalf,
    ) -> Option<()> {
        let head = parse_request_head(frame.clone(), Plane::Client).ok();
        self.0.cross(Direction::Request, head.as_ref()).await;
        let Some((exchange, mut request)) = self.read(head, sessions).await else {
            queue.send(Pending::Opaque).await.ok()?;
            return node.put(&frame).await;
        };
        let head = exchange.head.clone();
        let note = exchange.note.clone();
        let only_reads = exchange.only_reads;
        let has_response = head.api_key != api::PRODUCE || request.get(&["acks"]).and_then(Value::number) != Some(0);
        let mut is_changed = [api::FETCH, api::SHARE_FETCH].contains(&head.api_key);
        let mut error = None;
        if is_changed && request.get(&["session_id"]).and_then(Value::number) == Some(0) {
            request.set(&["session_epoch"], Value::Number(SESSIONLESS));
        }
        let end = |last| async { queue.send(last).await.ok().and(None) };
        // The error of a read goes into the broker's response.
        let is_due = |when, effect: &Effect, _: &Selection| {
            when == When::Before && !(matches!(effect, Effect::Error(_)) && only_reads)
        };
        if let Some(FiredFault { effect, ended }) = self.0.fire(&note, &is_due) {
            match effect {
                Effect::Delay(delay) => drop(time::timeout(delay, ended.requested()).await),
                // Nothing shows the client that such a request was lost.
                Effect::Drop if !has_response => return Some(()),
                Effect::Drop => return end(Pending::Silence(ended)).await,
                Effect::Error(rejection) => match self.withhold(&rejection, &head, &mut request) {
                    Ok(withheld) => {
                        is_changed = true;
                        error = Some((rejection, withheld));
                    }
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
            node.send(&Format::of_request(&head).encode(header, &request), &[]).await.ok()?;
        } else {
            node.put(&frame).await?;
        }
        // Without a response, an error closes the connection, and there is nothing to drop or to delay.
        let closes = |when, effect: &Effect, _: &Selection| {
            when == When::After && matches!(effect, Effect::Error(_) | Effect::Close)
        };
        if !has_response && (is_rejected || self.0.fire(&note, &closes).is_some()) {
            return end(Pending::Close).await;
        }
        Some(())
    }

    /// Decodes a request, and passes it to the interceptor. The broker is left to reject a malformed one.
    async fn read(
        &self,
        head: Option<RequestHead>,
        sessions: &mut ShareSessions,
    ) -> Option<(Exchange<I::Note>, Struct)> {
        let head = head.filter(|head| !head.is_unsupported_api_versions())?;
        let mut request = Format::of_request(&head).decode(&head.body, &head.api.limits)?;
        if head.api_key == api::SHARE_FETCH {
            sessions.complete(Format::of_request(&head), &mut request);
        }
        let subjects = Subjects::of(&request, &self.0.topic_names().lock());
        let may_create_topics = head.api_key == api::METADATA && !subjects.topics.is_empty();
        let only_reads = rejection::only_reads(head.api) && !may_create_topics;
        let note = self.0.on_request(&head, &request, subjects).await;
        Some((Exchange { head, note, only_reads }, request))
    }

    /// Removes the rejected part from a request and returns it, or returns the response if nothing is left.
    fn withhold(&self, rejection: &Rejection, head: &RequestHead, request: &mut Struct) -> Result<Vec<Value>, Struct> {
        let format = Format::of_response(head);
        let names = self.0.topic_names().lock();
        rejection.whole_response(head.api, format).map_or(Ok(()), Err)?;
        let (withheld, is_any_left) = rejection.withhold(request, &names);
        if head.api_key == api::SHARE_FETCH {
            share_sessions::forget(Format::of_request(head), request, &withheld);
        }
        // Only a broker can list the brokers, or advance the epoch of a share session.
        if is_any_left || [api::METADATA, api::SHARE_FETCH, api::SHARE_ACKNOWLEDGE].contains(&head.api_key) {
            return Ok(withheld);
        }
        let mut response = format.blank(format.schema.fields);
        rejection.add_results(format, &mut response, &withheld, &names);
        Err(response)
    }

    /// Returns `None` when the connection must close.
    async fn forward_response(
        &self,
        pending: &mut mpsc::Receiver<Pending<I::Note>>,
        node: &mut Frames,
        client: &mut impl FrameSink,
    ) -> Option<()> {
        let next = runtime::select! {
            next = pending.recv() => next?,
            filled = node.fill() => return filled,
        };
        let (exchange, frame) = match next {
            Pending::Opaque => (None, node.next().await?),
            Pending::Own(exchange, response) => {
                let frame =
                    Format::of_response(&exchange.head).encode_response(exchange.head.correlation_id, &response);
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
        self.0.cross(Direction::Response, None).await;
        match exchange {
            Some(Exchange { head, note, .. }) => client.put(&self.0.on_delivery(&note, &head, frame)).await,
            None => client.put(&frame).await,
        }
    }

    /// Returns the response that the client gets instead of the broker's, if any.
    async fn treat_response(
        &self,
        exchange: &Exchange<I::Note>,
        frame: Bytes,
        withheld: Option<(Rejection, Vec<Value>)>,
        node: &mut Frames,
    ) -> Option<Bytes> {
        let head = &exchange.head;
        let format = Format::of_response(&exchange.head);
        let names = self.0.topic_names();
        let decode = || format.decode_response(&frame);
        let has_names = [api::METADATA, api::DESCRIBE_TOPIC_PARTITIONS, api::CREATE_TOPICS].contains(&head.api_key);
        if let Some(metadata) = has_names.then(decode).flatten() {
            names.lock().learn(&metadata);
        }
        if let Some((rejection, withheld)) = withheld {
            let mut response = decode()?;
            rejection.add_results(format, &mut response, &withheld, &names.lock());
            let frame = format.encode_response(head.correlation_id, &response);
            self.0.on_response(&exchange.note, head, &frame).await;
            return Some(frame);
        }
        self.0.on_response(&exchange.note, head, &frame).await;
        let edited = |rejection: &Rejection| {
            let mut response = decode()?;
            rejection
                .edit(head.api, format, &mut response, &names.lock())
                .then(|| format.encode_response(head.correlation_id, &response))
        };
        let is_due = |when, effect: &Effect, selection: &Selection| {
            let is_time = match when {
                When::Before => matches!(effect, Effect::Error(_)) && exchange.only_reads,
                // A request that failed has not taken effect, and its retry gets the fault.
                When::After => decode().is_some_and(|response| selection.has_succeeded(response, &names.lock())),
            };
            is_time && !matches!(effect, Effect::Error(rejection) if edited(rejection).is_none())
        };
        let Some(FiredFault { effect, ended }) = self.0.fire(&exchange.note, &is_due) else { return Some(frame) };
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

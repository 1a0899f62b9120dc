//! A pipelined TCP connection to a broker or controller: many requests can be in flight at once.
//!
//! The caller queues a request and writes it immediately, unless another writer is already draining the queue. One task
//! reads responses and matches them to callers by correlation id. Reconnects and topology are left to the crate
//! `client`, whose fake cluster also tests this crate, and retries to the caller. Brokers and controllers use
//! connections directly, for replication, Raft and metadata.
//!
//! After a timeout, a connection is usually closed, and its other callers repeat their requests on a new one. An admin
//! request may take long, and cannot be repeated: a second CreateTopics returns `TOPIC_ALREADY_EXISTS`. While a caller
//! waits for one, the connection is only *retired*. It takes no further request, and those in flight go on.

mod call;
mod dialing;
mod error;
mod event;
mod handshake;
mod injected;
mod options;
mod outage;
mod outgoing;
mod pending;
mod resolver;
mod sasl;

pub use error::{ClientError, CloseCause};
pub use event::{RequestEvent, RequestStage};
pub use options::{BrokerIdentity, ConnectionOptions};
pub use outage::PeerOutage;
pub use pending::{PendingResponse, PendingWrite};
pub use resolver::{LookupCounts, lookup_counts};

use bytes::{Bytes, BytesMut};
use collections::SortedMap;
use handshake::{PeerVersions, RawConnection, common_version};
use outgoing::{RequestFrame, SendQueue, WriteStep};
use pending::InFlightCall;
use protocol::api::{self, ApiKey};
use protocol::frame::{FrameReader, encode_request, response_correlation_id};
use protocol::messages::{Request, VersionRange};
use runtime::hold::{HoldPoint, injected_delay};
use runtime::net::{BodySlice, ReadHalf, WriteHalf};
use runtime::sync::{Lock, LockRank, Notify, oneshot};
use runtime::{task, time};
use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Waker};
use std::time::Duration;

/// Log filters select a connection's lines with those of the client.
const LOG_TARGET: &str = "gregor_client::connection";

/// A handle to an open connection. Cheap to clone; the connection closes when the last handle and the last
/// [`PendingResponse`] are dropped.
#[derive(Clone)]
pub struct Connection {
    handle: Arc<Handle>,
}

/// Closes the connection when the last handle is dropped.
struct Handle {
    shared: Arc<Shared>,
}

struct Shared {
    address: String,
    options: ConnectionOptions,
    versions: PeerVersions,
    state: Lock<State>,
    /// Notified once, when the connection closes.
    closing: Notify,
    /// Notified when the connection is retired or closes.
    retiring: Notify,
    /// The total number of bytes received; wraps around.
    received_bytes: AtomicUsize,
}

struct State {
    /// The queued frames, and the write half while no writer is active.
    outgoing: SendQueue<WriteHalf>,
    /// The API key and the waiting caller of each in-flight request, by correlation id. A one-way request is in flight
    /// until it is written, and its caller then receives an empty frame.
    waiting: SortedMap<i32, (i16, oneshot::Sender<Result<Bytes, ClientError>>)>,
    /// Sent requests that the caller abandoned, each with the deadline after which the peer is unresponsive.
    abandoned: SortedMap<i32, time::Instant>,
    /// The correlation id of the next request.
    correlation_next: i32,
    /// The end of the latest throttle time, before which the peer handles no request.
    throttled_until: Option<time::Instant>,
    /// Whether the connection takes no further request. A closed one is retired too.
    is_retired: bool,
    closed: Option<CloseCause>,
}

impl State {
    /// Returns why a retired connection takes no further request.
    fn close_cause(&self) -> CloseCause {
        self.closed.clone().unwrap_or(CloseCause::Unresponsive)
    }
}

impl Connection {
    /// Connects to `address`, given as `host:port`, negotiates the API versions, and authenticates.
    ///
    /// # Errors
    /// [`ClientError::Connect`], [`ClientError::ConnectTimedOut`], [`ClientError::Authentication`],
    /// [`ClientError::Protocol`] if a response is invalid, and [`ClientError::Closed`] if the peer disconnects first.
    pub fn connect(
        address: &str,
        options: ConnectionOptions,
    ) -> Pin<Box<dyn Future<Output = Result<Self, ClientError>> + Send + '_>> {
        // Without the box, each crate that connects would compile the whole handshake again.
        Box::pin(Self::open(address, options))
    }

    async fn open(address: &str, options: ConnectionOptions) -> Result<Self, ClientError> {
        let opened = handshake::open(address, &options).await;
        if let (Err(ClientError::Authentication { cause, .. }), Some(security)) = (&opened, &options.security) {
            security.report_failure(address, cause);
        }
        let RawConnection { stream, buffer, versions, correlation_next, session_lifetime, .. } = opened?;
        let (read, write) = stream.into_split();
        let frames = FrameReader::new(options.frame_bytes_max);
        let shared = Arc::new(Shared {
            address: address.to_owned(),
            options,
            versions,
            state: Lock::new(
                LockRank::Connection,
                State {
                    outgoing: SendQueue::new(write),
                    waiting: SortedMap::new(),
                    abandoned: SortedMap::new(),
                    correlation_next: correlation_next.max(2),
                    throttled_until: None,
                    is_retired: false,
                    closed: None,
                },
            ),
            closing: Notify::new(),
            retiring: Notify::new(),
            received_bytes: AtomicUsize::new(0),
        });
        task::spawn("response-reader", read_responses(shared.clone(), read, buffer, frames));
        let connection = Self { handle: Arc::new(Handle { shared }) };
        if let Some(lifetime) = session_lifetime {
            task::spawn(
                "reauthentication",
                sasl::renew_sessions(Arc::downgrade(&connection.handle), connection.closed(), lifetime),
            );
        }
        Ok(connection)
    }

    /// Returns the peer's address as it was passed to [`Connection::connect`].
    pub fn address(&self) -> &str {
        &self.handle.shared.address
    }

    /// Returns the versions of the API `key` that the peer supports, or `None` if it does not support the API.
    pub fn versions(&self, key: ApiKey) -> Option<VersionRange> {
        self.handle.shared.versions.get(&key.0).copied()
    }

    /// Returns the highest version of `R` that the codec, our API table and the peer all support.
    ///
    /// # Errors
    /// [`ClientError::UnsupportedVersion`] if there is no common version.
    pub fn version_of<R: Request>(&self) -> Result<i16, ClientError> {
        common_version(self.address(), &self.handle.shared.versions, ApiKey(R::KEY), R::VERSIONS)
    }

    /// Sends `request` at the highest common version, and waits for the response until the request timeout.
    ///
    /// # Errors
    /// See [`Connection::submit`] and [`PendingResponse::wait`].
    pub async fn call<R: Request>(&self, request: &R) -> Result<R::Response, ClientError> {
        self.call_with_timeout(request, self.handle.shared.options.request_timeout).await
    }

    /// Like [`Connection::call`], with an explicit timeout. For a long poll, pass the maximum wait plus a margin.
    ///
    /// # Errors
    /// See [`Connection::submit`] and [`PendingResponse::wait`].
    pub async fn call_with_timeout<R: Request>(
        &self,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, ClientError> {
        let version = self.version_of::<R>()?;
        self.submit(version, request, timeout)?.wait().await
    }

    /// Like [`Connection::call`], for a response of any size: the timeout restarts as long as bytes arrive.
    ///
    /// # Errors
    /// See [`Connection::submit`] and [`PendingResponse::wait`].
    pub async fn call_while_receiving<R: Request>(&self, request: &R) -> Result<R::Response, ClientError> {
        let Shared { options, received_bytes, .. } = &*self.handle.shared;
        let received = received_bytes.load(Ordering::Relaxed);
        self.submit(self.version_of::<R>()?, request, options.request_timeout)?.wait_extending(Some(received)).await
    }

    /// Like [`Connection::call`], at `version`, which is not checked against the peer's supported versions.
    ///
    /// # Errors
    /// See [`Connection::submit`] and [`PendingResponse::wait`].
    pub async fn call_at<R: Request>(&self, version: i16, request: &R) -> Result<R::Response, ClientError> {
        self.submit(version, request, self.handle.shared.options.request_timeout)?.wait().await
    }

    /// Like [`Connection::call_at`], without a codec: sends a complete frame of the API `key`, whose correlation id it
    /// replaces, and returns the response with its header.
    ///
    /// # Errors
    /// [`ClientError::Timeout`] and [`ClientError::Closed`].
    pub async fn call_encoded(&self, key: ApiKey, frame: BytesMut) -> Result<Bytes, ClientError> {
        InFlightCall::start(self, key, frame, self.handle.shared.options.request_timeout, false)?.receive(None).await
    }

    /// Queues `request` and returns its pending response. Requests are sent in the order of submission.
    ///
    /// The timeout starts now. Dropping the pending response cancels the request if it has not been sent yet.
    ///
    /// # Errors
    /// [`ClientError::Encode`], and [`ClientError::Closed`] if the connection is already closed.
    pub fn submit<R: Request>(
        &self,
        version: i16,
        request: &R,
        timeout: Duration,
    ) -> Result<PendingResponse<R>, ClientError> {
        self.start(version, request, timeout, false)
    }

    /// Like [`Connection::submit`], for a request that has no response: Produce with `acks=0`.
    ///
    /// # Errors
    /// [`ClientError::Encode`], and [`ClientError::Closed`] if the connection is already closed.
    pub fn submit_one_way<R: Request>(
        &self,
        version: i16,
        request: &R,
        timeout: Duration,
    ) -> Result<PendingWrite<R>, ClientError> {
        self.start(version, request, timeout, true).map(PendingWrite)
    }

    fn start<R: Request>(
        &self,
        version: i16,
        request: &R,
        timeout: Duration,
        is_one_way: bool,
    ) -> Result<PendingResponse<R>, ClientError> {
        let key = ApiKey(R::KEY);
        // Encode outside the lock with a placeholder correlation id, which `queue` replaces.
        let frame = encode_request(0, Some(&self.handle.shared.options.client_id), version, request)
            .map_err(|cause| ClientError::Encode { api: api_name(key), version, cause: cause.to_string() })?;
        InFlightCall::start(self, key, frame, timeout, is_one_way).map(|call| PendingResponse::new(call, version))
    }

    /// Records the `throttle_time_ms` of a response (KIP-219). The broker handles no request for that long, so the
    /// timeout of each request starts afterwards. A retry on a new connection would be charged to the quota again.
    pub fn throttle(&self, throttle_time_ms: i32) {
        if throttle_time_ms > 0 {
            let until = time::now() + Duration::from_millis(throttle_time_ms.unsigned_abs().into());
            let mut state = self.handle.shared.state.lock();
            state.throttled_until = state.throttled_until.max(Some(until));
        }
    }

    /// Returns the end of the throttle time, unless it has passed.
    pub fn throttled_until(&self) -> Option<time::Instant> {
        self.handle.shared.state.lock().throttled_until.filter(|until| *until > time::now())
    }

    /// Returns the number of requests whose callers still wait for a response.
    pub fn in_flight_requests(&self) -> usize {
        self.handle.shared.state.lock().waiting.len()
    }

    /// Closes the connection and fails all pending requests. Does nothing if it is already closed.
    pub fn close(&self) {
        self.handle.shared.close(CloseCause::Local);
    }

    /// Returns whether the connection is closed to new requests: either side has closed it, or it is retired.
    pub fn is_closed(&self) -> bool {
        self.handle.shared.state.lock().is_retired
    }

    /// Waits until [`Self::is_closed`], and returns the cause. The future does not keep the connection open.
    pub fn closed(&self) -> impl Future<Output = CloseCause> + Send + 'static {
        let shared = self.handle.shared.clone();
        async move {
            let mut retiring = pin!(shared.retiring.notified());
            retiring.as_mut().enable();
            if !shared.state.lock().is_retired {
                retiring.await;
            }
            shared.close_cause()
        }
    }

    /// Returns whether both handles refer to the same connection.
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.handle, &other.handle)
    }
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection").field("address", &self.address()).finish_non_exhaustive()
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.close(CloseCause::Local);
    }
}

impl Shared {
    /// Appends a request to the send queue, and assigns it the next correlation id.
    fn queue(
        self: &Arc<Self>,
        ApiKey(key): ApiKey,
        mut bytes: BytesMut,
        sender: oneshot::Sender<Result<Bytes, ClientError>>,
        is_one_way: bool,
    ) -> Result<i32, ClientError> {
        self.retire_if_unresponsive();
        let is_sasl = [api::SASL_HANDSHAKE.0, api::SASL_AUTHENTICATE.0].contains(&key);
        let mut state = self.state.lock();
        // A re-authentication that has begun must finish, or the requests in flight fail with it.
        if state.closed.is_some() || (state.is_retired && !is_sasl) {
            return Err(ClientError::Closed { address: self.address.clone(), cause: state.close_cause(), sent: false });
        }
        let correlation_id = state.correlation_next;
        state.correlation_next = correlation_id.checked_add(1).unwrap_or(0);
        bytes[CORRELATION_AT..CORRELATION_AT + 4].copy_from_slice(&correlation_id.to_be_bytes());
        state.waiting.insert(correlation_id, (key, sender));
        let frame = RequestFrame { correlation_id, bytes: bytes.freeze(), is_one_way };
        if self.sends_late(key, &frame.bytes) {
            drop(state);
            self.close(CloseCause::Unresponsive);
            return Ok(correlation_id);
        }
        match injected_delay(HoldPoint::Outbound, || Some(key)) {
            None if is_sasl => state.outgoing.push_past_held(frame),
            None => state.outgoing.push(frame),
            Some(delay) => drop(task::spawn("delayed-request", self.clone().queue_later(frame, delay))),
        }
        Ok(correlation_id)
    }

    /// Queues a request after a delay injected by the simulator, even if the caller has abandoned it.
    async fn queue_later(self: Arc<Self>, frame: RequestFrame, delay: Duration) {
        time::sleep(delay).await;
        {
            let mut state = self.state.lock();
            if state.closed.is_some() {
                return;
            }
            state.outgoing.push(frame);
        }
        flush(&self);
    }

    /// Delivers a response after a delay injected by the simulator.
    async fn complete_later(self: Arc<Self>, frame: Bytes, delay: Duration) {
        time::sleep(delay).await;
        if let Err(cause) = self.complete(frame) {
            self.close(CloseCause::Protocol(cause));
        }
    }

    /// Removes the caller that waits for `correlation_id`, and dequeues its request. Returns true if the request was
    /// unsent; otherwise the peer must respond by `due_at`.
    fn cancel(&self, correlation_id: i32, due_at: time::Instant) -> bool {
        let mut state = self.state.lock();
        if state.waiting.remove(&correlation_id).is_none() {
            return false;
        }
        let is_unsent = state.outgoing.remove(correlation_id);
        if !is_unsent {
            state.abandoned.insert(correlation_id, due_at);
        }
        is_unsent
    }

    /// Retires the connection if an abandoned request is overdue. Runs on each new request, so it needs no timer.
    fn retire_if_unresponsive(&self) {
        let is_overdue = |state: &State| {
            state.abandoned.values().any(|due_at| *due_at <= time::now())
                && state.throttled_until.is_none_or(|until| until + self.options.request_timeout <= time::now())
        };
        if is_overdue(&self.state.lock()) {
            self.retire(CloseCause::Unresponsive);
        }
    }

    /// Refuses further requests, and closes the connection for `cause` unless a caller waits for an admin request.
    fn retire(&self, cause: CloseCause) {
        let mut state = self.state.lock();
        state.is_retired = true;
        let has_admin_request = state.waiting.values().any(|(key, _)| is_admin_request(ApiKey(*key)));
        drop(state);

        if has_admin_request {
            self.retiring.notify_waiters();
        } else {
            self.close(cause);
        }
    }

    /// Fails all pending requests, wakes the reader and drops the write half. Only the first call has an effect.
    fn close(&self, cause: CloseCause) {
        let (waiting, unsent, writer) = {
            let mut state = self.state.lock();
            if state.closed.is_some() {
                return;
            }
            state.is_retired = true;
            state.closed = Some(cause.clone());
            let (unsent, writer) = state.outgoing.close();
            (std::mem::take(&mut state.waiting), unsent, writer)
        };
        tracing::debug!(target: LOG_TARGET, address = self.address, %cause, waiting = waiting.len(), "connection closed");
        for (correlation_id, (_, sender)) in waiting {
            let sent = !unsent.contains(&correlation_id);
            let error = ClientError::Closed { address: self.address.clone(), cause: cause.clone(), sent };
            // The caller may have stopped waiting.
            let _ = sender.send(Err(error));
        }
        drop(writer);
        self.closing.notify_waiters();
        self.retiring.notify_waiters();
    }

    fn close_cause(&self) -> CloseCause {
        self.state.lock().close_cause()
    }

    fn closed_error(&self, sent: bool) -> ClientError {
        ClientError::Closed { address: self.address.clone(), cause: self.close_cause(), sent }
    }

    /// Reports to its caller that a one-way request has been written.
    fn complete_write(&self, correlation_id: i32) {
        let mut state = self.state.lock();
        let waiting = state.waiting.remove(&correlation_id);
        state.abandoned.remove(&correlation_id);
        drop(state);
        if let Some((_, sender)) = waiting {
            // The caller may have stopped waiting.
            let _ = sender.send(Ok(Bytes::new()));
        }
    }

    /// Delivers a response to its caller. A late response to an abandoned request is dropped.
    fn complete(&self, frame: Bytes) -> Result<(), String> {
        let correlation_id = response_correlation_id(&frame).map_err(|cause| cause.to_string())?;
        let mut state = self.state.lock();
        let newest = state.correlation_next;
        let waiting = state.waiting.remove(&correlation_id);
        state.abandoned.remove(&correlation_id);
        drop(state);
        match waiting {
            // The caller may have stopped waiting.
            Some((_, sender)) => drop(sender.send(Ok(frame))),
            None if correlation_id < 0 || correlation_id >= newest => {
                return Err(format!("response has unknown correlation id {correlation_id}"));
            }
            None => {
                tracing::debug!(target: LOG_TARGET, address = self.address, correlation_id, "late response dropped")
            }
        }
        Ok(())
    }
}

/// The byte position of the correlation id in an encoded request: after the length, API key and version.
const CORRELATION_AT: usize = 8;

fn api_name(key: ApiKey) -> &'static str {
    api::find(key).map_or("unknown API", |api| api.name)
}

/// Returns whether a request goes to the controller, or is another one whose repetition would get a different result.
fn is_admin_request(key: ApiKey) -> bool {
    key == api::ENVELOPE || key == api::DELETE_GROUPS || api::find(key).is_some_and(|api| api.is_forwarded)
}

/// Writes the queued frames unless a writer is active: inline until the socket blocks, then in a spawned task.
fn flush(shared: &Arc<Shared>) {
    let Some(writer) = shared.state.lock().outgoing.start_writing() else { return };
    let mut writing: Pin<Box<dyn Future<Output = ()> + Send>> = Box::pin(write_queued(shared.clone(), writer));
    // A no-op waker is enough: if the write is pending, the spawned task polls it again with its own waker.
    let mut context = Context::from_waker(Waker::noop());
    // Otherwise `select!` would yield without writing once the caller's task has used up its cooperative budget.
    if Pin::new(&mut task::unconstrained(&mut writing)).poll(&mut context).is_pending() {
        task::spawn("request-writer", writing);
    }
}

async fn write_queued(shared: Arc<Shared>, mut writer: WriteHalf) {
    let mut closing = pin!(shared.closing.notified());
    closing.as_mut().enable();
    loop {
        let step = shared.state.lock().outgoing.next_step(writer);
        let frames = match step {
            WriteStep::Write(taken, frames) => {
                writer = taken;
                frames
            }
            WriteStep::Idle | WriteStep::Closed(_) => return,
        };
        let (head, rest) = frames.split_first().expect("a write step has at least one frame");
        let rest: Vec<BodySlice> = rest.iter().map(|frame| BodySlice::Bytes(frame.bytes.clone())).collect();
        let written = runtime::select! {
            written = writer.send(&head.bytes, &rest) => written,
            // A peer that does not read would otherwise hold the write half and the socket forever.
            () = closing.as_mut() => return,
        };
        if let Err(cause) = written {
            return shared.close(CloseCause::Io(cause.to_string()));
        }
        for frame in frames.iter().filter(|frame| frame.is_one_way) {
            shared.complete_write(frame.correlation_id);
        }
    }
}

async fn read_responses(shared: Arc<Shared>, mut read: ReadHalf, mut buffer: BytesMut, frames: FrameReader) {
    let closing = shared.clone();
    let mut closing = pin!(closing.closing.notified());
    closing.as_mut().enable();
    loop {
        loop {
            match frames.next(&mut buffer) {
                Ok(Some(frame)) => {
                    if let Some(delay) = shared.response_delay(&frame) {
                        drop(task::spawn("delayed-response", shared.clone().complete_later(frame, delay)));
                    } else if let Err(cause) = shared.complete(frame) {
                        return shared.close(CloseCause::Protocol(cause));
                    }
                }
                Ok(None) => break,
                Err(cause) => return shared.close(CloseCause::Protocol(cause.to_string())),
            }
        }
        if shared.state.lock().closed.is_some() {
            return;
        }
        let taken = runtime::select! {
            () = closing.as_mut() => return,
            taken = read.read(&mut buffer) => taken,
        };
        match taken {
            Ok(0) => return shared.close(CloseCause::Peer),
            Ok(count) => drop(shared.received_bytes.fetch_add(count, Ordering::Relaxed)),
            Err(cause) => return shared.close(CloseCause::Io(cause.to_string())),
        }
    }
}

//! The connection loop: reads requests, dispatches them to the handlers, and sends the responses in request order.
//!
//! This module does not interpret request bodies. Each connection is one task that handles a request inline, without a
//! channel or another task, unless the request is delayed; its response then waits in [`ResponseQueue`]. Consecutive
//! produce requests are handled before anything is written, and all ready responses are sent in one write.

use super::{
    admission::AdmittedConnection,
    budget::{BudgetShare, OverdraftPermit, RequestBudget},
    responses::{Pipelining, ResponseQueue},
};
use crate::{
    config::ServerConfig,
    handlers::{self, Services},
};
use bytes::BytesMut;
use metadata::image::SecurityImage;
use protocol::{
    api::{ApiKey, JOIN_GROUP, PRODUCE, Plane, SYNC_GROUP, WRITE_TXN_MARKERS},
    frame::{FrameError, FrameReader, RequestHead, encode_unsupported_api_versions, parse_request_head, peek_api_key},
    ids::MonotonicMillis,
};
use requests::{
    context::{ConnectionInfo, HandlerResult, RequestContext, ResponseAction},
    quotas::ClientQuotas,
    sasl_session::{SaslResponse, SaslSession, is_sasl_api},
};
use runtime::{
    net::{BodySlice, ReadHalf, WriteHalf},
    sync::Notify,
    task,
    time::{self, Instant, Sleep},
};
use std::{
    future::poll_fn,
    io,
    num::NonZero,
    pin::{Pin, pin},
    sync::Arc,
    time::Duration,
};

/// The deadline of a request, regardless of the client's timeout. [`request_timeout`] has the exceptions.
const REQUEST_MAX: Duration = Duration::from_secs(300);
/// The longest timeout that a group member can specify.
const GROUP_MAX: Duration = Duration::from_millis(i32::MAX as u64);
/// How long a response may be overdue before the connection is closed.
const GRACE: Duration = Duration::from_secs(5);
/// How long the holder of the overdraft permit may take to complete its request.
const OVERDRAFT_MAX: Duration = Duration::from_secs(10);
/// How long the holder of the overdraft permit may go without receiving a byte.
const OVERDRAFT_STALL_MAX: Duration = Duration::from_secs(1);
/// Requests up to this size are read even if the budget is exhausted, because one socket read can return as much.
const SMALL_REQUEST_BYTES: usize = 64 << 10;
/// The timer interval of a connection without an idle timeout.
const TIMER_INTERVAL: Duration = Duration::from_secs(3_600);
/// A buffer with a larger capacity is freed when it becomes empty.
const RETAINED_BYTES_MAX: usize = 64 << 10;
/// A request of at least this size does not share its buffer with the data that follows it.
const UNSHARED_BYTES_MIN: usize = 32 << 10;

/// The reason why a connection was closed.
#[derive(Debug, thiserror::Error)]
pub(super) enum CloseReason {
    #[error("closed by peer")]
    Peer,
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("{0}")]
    Requested(&'static str),
    #[error("idle timeout expired")]
    Idle,
    #[error("send timed out: the peer is not reading responses")]
    SendTimeout,
    #[error("a request exceeded its deadline")]
    RequestTimeout,
    #[error("a request is arriving too slowly while queued.max.request.bytes is exhausted")]
    SlowRequest,
    #[error("the broker is shutting down")]
    Stopping,
}

/// The buffers, response queue and timers of one accepted connection.
pub(super) struct ServerConnection {
    info: Arc<ConnectionInfo>,
    services: Arc<Services>,
    /// The client id of the last request, cached because most clients never change it.
    client_id: Option<Arc<str>>,
    /// The quotas for that client id, and the metadata that they were looked up in.
    quotas: Option<(Arc<SecurityImage>, Arc<ClientQuotas>)>,
    session: Option<Box<SaslSession>>,
    /// See [`AdmittedConnection::lacks_proof`].
    lacks_proof: bool,
    idle_max: Option<Duration>,
    reader: ReadHalf,
    writer: WriteHalf,
    frames: FrameReader,
    /// Received bytes that have not been handled yet.
    received: BytesMut,
    /// The size of the last request, including its length prefix, if it was at least [`UNSHARED_BYTES_MIN`]. The next
    /// request is likely to be as large.
    last_large: Option<NonZero<usize>>,
    responses: ResponseQueue<ResponseAction>,
    /// False once a request closes the connection. Earlier responses are still sent.
    reading: bool,
    /// Whether the throttle time of a quota was running when requests were last handled.
    is_muted: bool,
    /// Outgoing responses, buffered for a single write.
    sending: BytesMut,
    budget: Arc<RequestBudget>,
    share: BudgetShare,
    overdraft: Option<HeldOverdraft>,
    running: Option<RunningRequest>,
    /// When the last complete request arrived or the last response was sent.
    active: Instant,
    timer: Sleep,
}

/// The overdraft permit, with the timestamps that limit how long this connection may hold it.
struct HeldOverdraft {
    _permit: OverdraftPermit,
    since: Instant,
    last_read: Instant,
}

impl HeldOverdraft {
    fn deadline(&self) -> Instant {
        (self.since + OVERDRAFT_MAX).min(self.last_read + OVERDRAFT_STALL_MAX)
    }
}

/// The task of a request with [`HandlerResult::Running`]. It is aborted when the connection closes, because a late
/// append could otherwise follow the client's retry.
struct RunningRequest {
    task: task::JoinHandle<HandlerResult>,
    deadline: Instant,
    /// When to close the connection if the task still runs. Earlier if it holds the overdraft permit, which others wait
    /// for.
    overdue_at: Instant,
}

impl Drop for RunningRequest {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The event that woke the connection task.
enum Wakeup {
    Overdraft(OverdraftPermit),
    Outcome(HandlerResult, Instant),
    Response,
    Received(usize),
    Alarm,
}

impl ServerConnection {
    /// Continues where the admission of a connection has stopped.
    pub(super) fn new(admitted: AdmittedConnection, services: Arc<Services>, budget: Arc<RequestBudget>) -> Self {
        let AdmittedConnection { handshake, info, lacks_proof } = admitted;
        let ServerConfig { connections_idle_max: idle_max, request_bytes_max, queued_requests_max, .. } =
            services.server_config;
        let (reader, writer) = handshake.stream.into_split();
        let active = time::now();
        Self {
            info,
            services,
            client_id: None,
            quotas: None,
            session: handshake.session.map(Box::new),
            lacks_proof,
            idle_max,
            reader,
            writer,
            frames: FrameReader::new(request_bytes_max),
            received: handshake.received,
            last_large: None,
            responses: ResponseQueue::new(queued_requests_max),
            reading: true,
            is_muted: false,
            sending: BytesMut::new(),
            share: budget.share(),
            budget,
            overdraft: None,
            running: None,
            active,
            timer: time::sleep_until(active + idle_max.unwrap_or(TIMER_INTERVAL)),
        }
    }

    /// Serves requests until the connection closes, and returns the reason.
    pub(super) async fn serve(mut self, stop: Arc<Notify>) -> CloseReason {
        let mut stopped = pin!(stop.notified());
        stopped.as_mut().enable();
        loop {
            self.handle_requests();
            if let Err(closed) = self.send_responses(stopped.as_mut()).await {
                return closed;
            }
            // Requests may still be buffered: the time slice has expired, or sending has freed capacity for them.
            if self.accepts_requests() && matches!(self.frames.bytes_needed(&self.received), Ok(0) | Err(_)) {
                task::yield_now().await;
                task::yield_to_cheap_work().await;
                continue;
            }
            match self.wait(stopped.as_mut()).await {
                Ok(Wakeup::Response) => {}
                Ok(Wakeup::Received(0)) => return CloseReason::Peer,
                Ok(Wakeup::Received(_)) => {
                    if let Some(overdraft) = &mut self.overdraft {
                        overdraft.last_read = time::now();
                    }
                }
                Ok(Wakeup::Overdraft(overdraft)) => {
                    let now = time::now();
                    self.overdraft = Some(HeldOverdraft { _permit: overdraft, since: now, last_read: now });
                }
                Ok(Wakeup::Outcome(outcome, deadline)) => {
                    self.running = None;
                    self.push_outcome(outcome, deadline, 0, None);
                }
                Ok(Wakeup::Alarm) => {
                    if let Some(closed) = self.on_alarm() {
                        return closed;
                    }
                }
                Err(closed) => return closed,
            }
        }
    }

    fn accepts_requests(&self) -> bool {
        self.reading
            && self.running.is_none()
            && self.responses.has_capacity()
            && !self.is_muted
            && (self.responses.is_empty() || peek_api_key(&self.received).is_none_or(is_pipelined))
    }

    /// Handles buffered requests for as long as new requests may start and the time slice lasts.
    fn handle_requests(&mut self) {
        loop {
            self.is_muted = self.info.muted_until().is_some();
            if !self.accepts_requests() {
                break;
            }
            match self.handle_next() {
                Ok(true) if task::is_time_slice_expired() => break,
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => {
                    tracing::info!(peer = %self.info.peer, listener = &*self.info.listener, %error, "closing connection: invalid request");
                    self.close("a request cannot be parsed");
                }
            }
        }
        self.share.set(self.received.len());
        if self.overdraft.is_some() && !self.budget.is_exhausted() {
            self.overdraft = None;
        }
        if self.received.is_empty() && self.received.capacity() > RETAINED_BYTES_MAX {
            self.received = BytesMut::new();
        }
    }

    /// Handles the next request. Returns false if no complete frame is buffered.
    fn handle_next(&mut self) -> Result<bool, FrameError> {
        let Some(frame) = self.frames.next(&mut self.received)? else { return Ok(false) };
        self.active = time::now();
        let (frame_bytes, overdraft) = (frame.len(), self.overdraft.take());
        self.last_large = NonZero::new(size_of::<i32>() + frame.len()).filter(|_| frame.len() >= UNSHARED_BYTES_MIN);
        if self.last_large.is_some() && self.received.len() < frame.len() {
            // A large request needs an unshared buffer so that its batches can be patched in place. Copy the rest,
            // which is smaller.
            self.received = BytesMut::from(&self.received[..]);
        }
        let head = parse_request_head(frame, self.info.plane)?;
        if head.is_unsupported_api_versions() {
            let head = encode_unsupported_api_versions(head.correlation_id).freeze();
            self.push_ready(ResponseAction::Send { head, body: Vec::new() });
            return Ok(true);
        }
        let (deadline, security) = (self.active + request_timeout(head.api_key), self.services.metadata.security());
        if !self.is_admitted(&head, &security, deadline)? {
            return Ok(true);
        }
        if self.client_id.as_deref() != head.client_id.as_deref() {
            (self.client_id, self.quotas) = (head.client_id.as_deref().map(Arc::from), None);
        }
        let security = runtime::mutated!(
            "connection-caches-acls",
            security,
            self.quotas.as_ref().map_or_else(|| self.services.metadata.security(), |(known, _)| known.clone())
        );
        let quotas = self.quotas(&security);
        let context = RequestContext::new(self.info.clone(), &head, self.client_id.clone(), deadline, security);
        let context = RequestContext { quotas, ..context };
        // A large Produce is mostly records, which are cheap. Any other large request lists thousands of groups or
        // partitions.
        if frame_bytes > SMALL_REQUEST_BYTES && head.api_key != PRODUCE {
            task::before_long_step();
        }
        let outcome = handlers::handle(&self.services, context, head)?;
        self.push_outcome(outcome, deadline, frame_bytes, overdraft);
        Ok(true)
    }

    /// Returns whether a handler may see the request. If not, it was part of a re-authentication, or the peer is no
    /// longer authenticated and the connection closes.
    fn is_admitted(
        &mut self,
        head: &RequestHead,
        security: &SecurityImage,
        deadline: Instant,
    ) -> Result<bool, FrameError> {
        let refusal = match &mut self.session {
            Some(session) if is_sasl_api(head.api_key) => {
                let SaslResponse { action, failure_delay } = session.handle(head, security)?;
                let Some(delay) = failure_delay else {
                    self.push_ready(action);
                    return Ok(false);
                };
                let delayed = Box::pin(async move {
                    time::sleep(delay).await;
                    action
                });
                self.responses.push_waiting(delayed, Pipelining::Blocked, millis(deadline));
                "re-authentication failed"
            }
            _ if self.lacks_proof && security.cluster_secret.is_some() => "the cluster secret must now be proven",
            Some(session) => match session.check(security, self.active) {
                Ok(()) => return Ok(true),
                Err(reason) => reason,
            },
            None => return Ok(true),
        };
        let ConnectionInfo { peer, listener, principal, .. } = &*self.info;
        tracing::info!(target: "gregor_security", %peer, listener = &**listener, principal = principal.to_string(), "closing connection: {refusal}");
        self.close(refusal);
        Ok(false)
    }

    fn quotas(&mut self, security: &Arc<SecurityImage>) -> Option<Arc<ClientQuotas>> {
        if self.info.plane != Plane::Client || !security.has_quotas() {
            self.quotas = None;
        } else if self.quotas.as_ref().is_none_or(|(known, _)| !Arc::ptr_eq(known, security)) {
            let (user, client_id) = (self.info.principal.name(), self.client_id.as_deref().unwrap_or_default());
            self.quotas =
                self.services.quotas.for_client(security, user, client_id).map(|quotas| (security.clone(), quotas));
        }
        self.quotas.as_ref().map(|(_, quotas)| quotas.clone())
    }

    /// Queues the outcome of a request. A request that is still running keeps its budget share and its overdraft
    /// permit.
    fn push_outcome(
        &mut self,
        outcome: HandlerResult,
        deadline: Instant,
        frame_bytes: usize,
        overdraft: Option<HeldOverdraft>,
    ) {
        match outcome {
            HandlerResult::Done(response) => self.push_ready(response),
            HandlerResult::Delayed(response) => {
                self.responses.push_waiting(response, Pipelining::Allowed, millis(deadline))
            }
            HandlerResult::Waiting(response) => {
                self.responses.push_waiting(response, Pipelining::Blocked, millis(deadline))
            }
            HandlerResult::Running(work) => {
                let mut share = self.budget.share();
                share.set(frame_bytes);
                let overdue_at = if overdraft.is_some() { time::now() + OVERDRAFT_MAX } else { deadline + GRACE };
                let task = task::spawn("request-handler", async move {
                    let _held = (share, overdraft);
                    work.await
                });
                self.running = Some(RunningRequest { task, deadline, overdue_at });
            }
        }
    }

    fn push_ready(&mut self, response: ResponseAction) {
        let bytes = response.memory_bytes();
        self.responses.push_ready(response, bytes);
    }

    /// Stops reading, and closes the connection after the earlier responses are sent.
    fn close(&mut self, reason: &'static str) {
        self.reading = false;
        self.push_ready(ResponseAction::Close(reason));
    }

    /// Sends all completed responses at the head of the queue.
    async fn send_responses(&mut self, mut stopped: Pin<&mut impl Future<Output = ()>>) -> Result<(), CloseReason> {
        let mut close = None;
        while let Some(response) = self.responses.pop_ready() {
            match response {
                ResponseAction::Send { head, body } => {
                    self.sending.extend_from_slice(&head);
                    if !body.is_empty() {
                        self.send(&body, stopped.as_mut()).await?;
                    }
                }
                ResponseAction::NoOp => {}
                ResponseAction::Close(reason) => {
                    close = Some(CloseReason::Requested(reason));
                    break;
                }
            }
        }
        if !self.sending.is_empty() {
            self.send(&[], stopped).await?;
        }
        close.map_or(Ok(()), Err)
    }

    /// Writes the send buffer, followed by the slices of `body`.
    async fn send(
        &mut self,
        body: &[BodySlice],
        mut stopped: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<(), CloseReason> {
        let started = time::now();
        let deadline =
            self.overdraft.as_ref().map_or(started + self.idle_max.unwrap_or(TIMER_INTERVAL), HeldOverdraft::deadline);
        let deadline = self.running.as_ref().map_or(deadline, |running| running.overdue_at.min(deadline));
        if deadline < self.timer.deadline() {
            self.timer.reset(deadline);
        }
        {
            let mut sending = pin!(self.writer.send(&self.sending, body));
            loop {
                let sent = runtime::select! {
                    sent = sending.as_mut() => Some(sent),
                    () = &mut self.timer => None,
                    () = stopped.as_mut() => return Err(CloseReason::Stopping),
                };
                match sent {
                    Some(sent) => break sent?,
                    None if time::now() >= deadline => return Err(CloseReason::SendTimeout),
                    None => self.timer.reset(deadline),
                }
            }
        }
        self.sending.clear();
        if self.sending.capacity() > RETAINED_BYTES_MAX {
            self.sending = BytesMut::new();
        }
        self.active = started;
        Ok(())
    }

    /// Waits for the next event: a response, received bytes, the overdraft permit, a handler's outcome or the timer.
    async fn wait(&mut self, stopped: Pin<&mut impl Future<Output = ()>>) -> Result<Wakeup, CloseReason> {
        let alarm = self.next_alarm();
        if alarm < self.timer.deadline() {
            self.timer.reset(alarm);
        }
        let may_read = self.accepts_requests();
        let has_pending = !self.responses.is_empty();
        let needs_permit = self.overdraft.is_none() && self.has_large_request() && self.budget.is_exhausted();
        let wanted_bytes = self.wanted_bytes();
        let is_in_large_request = self.has_large_request() || (wanted_bytes.is_some() && !self.received.is_empty());
        let Self { responses, reader, received, budget, timer, running, .. } = self;
        let running = async {
            let Some(running) = running else { return std::future::pending().await };
            let outcome =
                (&mut running.task).await.map_err(|_| CloseReason::Requested("a request handler panicked"))?;
            Ok(Wakeup::Outcome(outcome, running.deadline))
        };
        let reading = async {
            if needs_permit {
                Ok(Wakeup::Overdraft(budget.overdraft().await))
            } else {
                let is_low_priority = || is_in_large_request && budget.is_busy();
                reader.read_wanted(received, wanted_bytes, is_low_priority).await.map(Wakeup::Received)
            }
        };
        runtime::select! {
            () = poll_fn(|context| responses.poll_oldest(context)), if has_pending => Ok(Wakeup::Response),
            read = reading, if may_read => Ok(read?),
            outcome = running => outcome,
            () = timer => Ok(Wakeup::Alarm),
            () = stopped => Err(CloseReason::Stopping),
        }
    }

    /// Returns how many bytes to read so that a large request ends at the end of its buffer. While the budget is
    /// exhausted, returns `None`, so that a length prefix reserves no memory.
    fn wanted_bytes(&self) -> Option<NonZero<usize>> {
        if self.budget.is_exhausted() {
            return None;
        }
        if self.received.is_empty() {
            return self.last_large;
        }
        let missing = self.frames.bytes_needed(&self.received).ok()?;
        NonZero::new(missing).filter(|_| self.received.len() + missing >= UNSHARED_BYTES_MIN)
    }

    /// Counts the bytes received, not the length prefix, which a client can inflate at no cost.
    fn has_large_request(&self) -> bool {
        self.received.len() > SMALL_REQUEST_BYTES
    }

    /// Returns when the idle timeout expires. A connection that waits for a response is not idle.
    fn idle_deadline(&self) -> Option<Instant> {
        self.idle_max.filter(|_| self.responses.is_empty() && self.running.is_none()).map(|limit| self.active + limit)
    }

    /// Returns the time of the next timeout check.
    fn next_alarm(&self) -> Instant {
        let idle = self.idle_deadline();
        // A stalled request must detect that the budget is exhausted: it then acquires the permit and times out.
        let stalled =
            (self.has_large_request() && !self.budget.is_exhausted()).then(|| time::now() + OVERDRAFT_STALL_MAX);
        let overdue = self.responses.oldest_deadline().map(|deadline| instant(deadline) + GRACE);
        let overdraft = self.overdraft.as_ref().map(HeldOverdraft::deadline);
        let running = self.running.as_ref().map(|running| running.overdue_at);
        let unmuted = self.is_muted.then(|| self.info.muted_until().unwrap_or_else(time::now));
        [idle, stalled, overdue, overdraft, running, unmuted]
            .into_iter()
            .flatten()
            .min()
            .unwrap_or_else(|| time::now() + TIMER_INTERVAL)
    }

    /// Checks all timeouts. Returns the close reason if one has expired, and otherwise resets the timer.
    fn on_alarm(&mut self) -> Option<CloseReason> {
        let now = time::now();
        let overdue = |since: Instant, limit| now >= since + limit;
        if self.responses.oldest_deadline().is_some_and(|deadline| overdue(instant(deadline), GRACE))
            || self.running.as_ref().is_some_and(|running| now >= running.overdue_at)
        {
            return Some(CloseReason::RequestTimeout);
        }
        if self.overdraft.as_ref().is_some_and(|overdraft| now >= overdraft.deadline()) {
            return Some(CloseReason::SlowRequest);
        }
        if self.idle_deadline().is_some_and(|deadline| now >= deadline) {
            return Some(CloseReason::Idle);
        }
        self.timer.reset(self.next_alarm());
        None
    }
}

/// Returns whether a request may start before the earlier responses are sent. These APIs take effect as they are
/// authorized. Any other may do its work in a future that runs only once it is first in the queue, so a client that
/// stops reading could keep an authorized request until its permission is gone.
fn is_pipelined(api_key: ApiKey) -> bool {
    api_key == PRODUCE || api_key == WRITE_TXN_MARKERS
}

/// Returns the time limit for a response. JoinGroup and SyncGroup wait for the other members for up to the rebalance
/// timeout (`max.poll.interval.ms`), which the group's timers enforce.
fn request_timeout(api_key: ApiKey) -> Duration {
    if [JOIN_GROUP, SYNC_GROUP].contains(&api_key) { GROUP_MAX } else { REQUEST_MAX }
}

fn millis(instant: Instant) -> MonotonicMillis {
    MonotonicMillis(instant.as_millis())
}

fn instant(millis: MonotonicMillis) -> Instant {
    Instant::from_nanos(0) + Duration::from_millis(millis.0)
}

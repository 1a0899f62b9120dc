//! The connection loop: reads requests, starts them (`starting`), and sends the responses in request order (`sending`).
//!
//! Each connection is one task that handles a request inline, without a channel or another task, unless the request is
//! expensive or has to wait. Consecutive produce requests are handled before anything is written, and all ready
//! responses are sent in one write. The task yields when its time slice has expired, whatever the peer sends, and a
//! client's task takes turns with the others if it is costly.
//!
//! Backpressure means that the socket is not read: while the response queue is full, a client quota's throttle time
//! runs, the memory budget has no room, or too many writes wait for a slow disk (`queueing`). A connection is idle only
//! if it moves no bytes, and waits for neither a response nor a disk.

mod queueing;
mod sending;
mod starting;

use super::{
    HandshakeError, Shared,
    admission::AdmittedConnection,
    budget::{BudgetShare, Demand, Evicted, QueuedBytes, SMALL_BYTES, WaitingFor},
    responses::ResponseQueue,
};
use crate::{
    context::{ConnectionInfo, HandlerResult, ResponseAction},
    quotas::ClientQuotas,
    sasl_session::SaslSession,
};
use bytes::BytesMut;
use metadata::image::SecurityImage;
use protocol::{
    api::{METADATA, PRODUCE, Plane},
    frame::{FrameError, FrameReader, peek_api_key},
};
use queueing::QueuedWrites;
use runtime::{
    net::{ReadHalf, WriteHalf},
    sync::Notify,
    task,
    time::{self, Instant, Sleep},
};
use starting::{ReceivedRequest, RunningRequest};
use std::{
    future::poll_fn,
    io,
    num::NonZero,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// How long a response may be overdue before the connection is closed.
const GRACE: Duration = Duration::from_secs(5);
/// The timer interval of a connection without an idle timeout.
const TIMER_INTERVAL: Duration = Duration::from_secs(3_600);
/// How often a connection that the writes of others keep from being read checks whether they have gone on.
const QUEUE_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A buffer with a larger capacity is freed when it becomes empty.
const RETAINED_BYTES_MAX: usize = 64 << 10;
/// A request of at least this size does not share its buffer with the data that follows it.
const UNSHARED_BYTES_MIN: usize = 32 << 10;

/// The reason why a connection was closed.
#[derive(Debug, thiserror::Error)]
pub(super) enum CloseReason {
    #[error("{0}")]
    Limit(&'static str),
    #[error(transparent)]
    Handshake(HandshakeError),
    #[error("closed by peer")]
    Peer,
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("{0}")]
    Requested(&'static str),
    #[error("idle timeout expired")]
    Idle,
    #[error("send timed out: the peer is not reading responses")]
    SendTimeout,
    #[error("the peer has not read a response with records of a segment that is now deleted")]
    DeletedSegment,
    #[error("a request exceeded its deadline")]
    RequestTimeout,
    #[error("queued.max.request.bytes is exhausted, and this connection has stalled or holds the most")]
    Evicted,
    #[error("the node is shutting down")]
    Stopping,
}

/// The buffers, response queue and timers of one admitted connection.
pub(super) struct ServerConnection {
    shared: Arc<Shared>,
    info: Arc<ConnectionInfo>,
    /// The client id of the last request, cached because most clients never change it.
    client_id: Option<Arc<str>>,
    /// The quotas for that client id, and the metadata that they were looked up in.
    quotas: Option<(Arc<SecurityImage>, Arc<ClientQuotas>)>,
    session: Option<Box<SaslSession>>,
    reader: ReadHalf,
    writer: WriteHalf,
    frames: FrameReader,
    /// Received bytes that have not been handled yet.
    received: BytesMut,
    /// The size of the last request, including its length prefix, if it was at least [`UNSHARED_BYTES_MIN`]. The next
    /// request is likely to be as large.
    last_large: Option<NonZero<usize>>,
    /// A complete request that waits for room in the budget.
    held_back: Option<Box<ReceivedRequest>>,
    running: Option<RunningRequest>,
    queued: QueuedWrites,
    /// Held from a wait for a slow disk until the socket is drained, so that a shutdown waits for the unread writes too.
    backlog: Option<QueuedBytes>,
    responses: ResponseQueue,
    /// False once a request closes the connection. Earlier responses are still sent.
    reading: bool,
    /// Whether the throttle time of a quota was running when requests were last handled.
    is_muted: bool,
    /// Outgoing responses, buffered for a single write.
    sending: BytesMut,
    share: BudgetShare,
    /// Whether the share is in the nodes' budget. The task then takes no turns.
    is_node: Arc<AtomicBool>,
    /// When bytes were last received or sent.
    active: Instant,
    timer: Sleep,
}

/// The event that woke the connection task.
enum Wakeup {
    Outcome(HandlerResult),
    Response,
    /// A queued write has finished, and may ask to close the connection.
    Written(Option<&'static str>),
    Received(usize),
    Room,
    Alarm,
}

impl CloseReason {
    /// Returns the value of the label `reason` in the metrics.
    pub(super) fn label(&self) -> &'static str {
        match self {
            Self::Limit(_) => "connection_limit",
            Self::Peer | Self::Io(_) | Self::Handshake(HandshakeError::Io(_)) => "peer",
            Self::Handshake(_) => "handshake",
            Self::Requested(_) => "request",
            Self::Idle => "idle",
            Self::SendTimeout => "send_timeout",
            Self::DeletedSegment => "deleted_segment",
            Self::RequestTimeout => "request_timeout",
            Self::Evicted => "memory_budget",
            Self::Stopping => "shutdown",
        }
    }
}

impl From<Evicted> for CloseReason {
    fn from(_: Evicted) -> Self {
        Self::Evicted
    }
}

impl ServerConnection {
    /// Continues where the admission of a connection has stopped.
    pub(super) fn new(admitted: AdmittedConnection, shared: Arc<Shared>, is_node: Arc<AtomicBool>) -> Self {
        task::end_handshake();
        let AdmittedConnection { handshake, info } = admitted;
        let limits = shared.options.limits;
        let active = time::now();
        let mut share = handshake.share;
        let (reader, writer) = handshake.stream.into_split();
        if info.plane == Plane::InterBroker {
            share.move_to(&shared.node_budget);
            is_node.store(true, Ordering::Relaxed);
        }
        share.advanced(active);
        Self {
            shared,
            info,
            client_id: None,
            quotas: None,
            session: handshake.session.map(Box::new),
            reader,
            writer,
            frames: FrameReader::new(limits.request_bytes_max),
            received: handshake.received,
            last_large: None,
            held_back: None,
            running: None,
            queued: QueuedWrites::default(),
            backlog: None,
            responses: ResponseQueue::new(limits.queued_requests_max),
            reading: true,
            is_muted: false,
            sending: BytesMut::new(),
            share,
            is_node,
            active,
            timer: time::sleep_until(active + limits.idle_max.unwrap_or(TIMER_INTERVAL)),
        }
    }

    /// Serves requests until the connection closes, and returns the reason. `stop` is notified at shutdown, and if the
    /// budget evicts the connection.
    pub(super) async fn serve(mut self, stop: Arc<Notify>) -> CloseReason {
        let mut stopped = pin!(stop.notified());
        if stopped.as_mut().enable() {
            return self.shared.stop_reason();
        }
        loop {
            if let Err(closed) = self.step(stopped.as_mut()).await {
                return closed;
            }
        }
    }

    async fn step(&mut self, mut stopped: Pin<&mut impl Future<Output = ()>>) -> Result<(), CloseReason> {
        self.start_requests().await;
        self.send_responses(stopped.as_mut()).await?;
        // Other connections change this at any time, so one answer must serve the whole step.
        let waits_for_disk = self.waits_for_disk();
        if waits_for_disk && self.backlog.is_none() {
            self.backlog = Some(self.share.budget().queue(1));
        }
        let is_open = !waits_for_disk && self.accepts_requests();
        let demand = self.demand();
        let has_request =
            self.held_back.is_some() || matches!(self.frames.bytes_needed(&self.received), Ok(0) | Err(_));
        let usage = self.responses.usage(self.unstarted_bytes() + self.running_bytes());
        self.share.set(usage, WaitingFor::Node)?;
        self.share.settle(self.running_bytes());
        let has_room = self.share.has_room(demand);
        // Only now is it known whether these bytes have left room to read on.
        if is_open && has_room && !has_request {
            self.share.set(usage, WaitingFor::Peer)?;
        }
        // The time slice has expired, or sending has freed capacity for the request.
        if is_open && has_request && (has_room || self.held_back.is_none()) {
            // If the connection is costly, its next poll waits for a turn. It may only have been preempted.
            task::yield_now().await;
            return Ok(());
        }
        match self.wait(is_open, (!has_room).then_some(demand), stopped).await? {
            Wakeup::Response => self.share.advanced(time::now()),
            Wakeup::Written(close) => {
                self.active = time::now();
                self.share.advanced(self.active);
                if let Some(reason) = close.filter(|_| self.reading) {
                    self.close(reason);
                }
            }
            Wakeup::Room => self.active = time::now(),
            Wakeup::Received(0) => return Err(CloseReason::Peer),
            Wakeup::Received(count) => {
                self.active = time::now();
                self.share.moved(count, self.active);
            }
            Wakeup::Outcome(outcome) => {
                let running = self.running.take().expect("only a running request has an outcome");
                self.share.advanced(time::now());
                self.push_outcome(running.request, running.cost, outcome);
            }
            Wakeup::Alarm => {
                if waits_for_disk {
                    self.share.advanced(time::now());
                } else if is_open && has_room {
                    // A read would have come before the alarm.
                    self.backlog = None;
                }
                self.on_alarm(waits_for_disk || (is_open && !has_room))?;
            }
        }
        Ok(())
    }

    fn accepts_requests(&self) -> bool {
        let is_pipelined = |api_key| self.shared.options.handler.is_pipelined(api_key);
        self.reading
            && self.running.is_none()
            && !self.is_muted
            && (self.responses.is_empty()
                || (self.responses.has_capacity()
                    && self.responses.bytes() < self.share.in_flight_bytes_max()
                    && (self.held_back.is_some() || peek_api_key(&self.received).is_none_or(is_pipelined))))
    }

    /// Returns whether the next request must wait for the writes that a slow disk delays.
    fn waits_for_disk(&self) -> bool {
        let next = match &self.held_back {
            Some(request) => Some(request.api_key()),
            None => peek_api_key(&self.received),
        };
        let has_room = self.share.budget().has_room_to_queue(self.queued.bytes());
        if self.queued.is_empty() {
            return !has_room && next == Some(PRODUCE);
        }
        // A producer asks for metadata between its writes. Any other request may depend on them.
        let may_overtake = next.is_none_or(|api_key| api_key == PRODUCE || api_key == METADATA);
        !(has_room && may_overtake && self.shared.options.limits.queued_requests_max > 1)
    }

    fn running_bytes(&self) -> usize {
        self.running.as_ref().map_or(0, |running| running.cost.frame_bytes + running.cost.working_bytes)
    }

    /// Returns the memory of the requests that have not started. Even one byte keeps a whole read buffer allocated.
    fn unstarted_bytes(&self) -> usize {
        let buffer = if self.received.is_empty() { 0 } else { self.received.capacity().min(SMALL_BYTES) };
        buffer.max(self.received.len()) + self.held_back.as_ref().map_or(0, |request| request.cost.frame_bytes)
    }

    /// Returns what the next request needs from the budget. The length prefix selects its size class but reserves
    /// nothing, because a client can inflate it at no cost.
    fn demand(&self) -> Demand {
        let received = self.received.len();
        match &self.held_back {
            Some(request) => request.demand(),
            None if received <= SMALL_BYTES => Demand { total_bytes: received, extra_bytes: 0 },
            None => {
                Demand { total_bytes: received + self.frames.bytes_needed(&self.received).unwrap_or(0), extra_bytes: 0 }
            }
        }
    }

    /// Stops reading, and closes the connection after the earlier responses are sent.
    fn close(&mut self, reason: &'static str) {
        self.reading = false;
        self.responses.push_ready(None, ResponseAction::Close(reason));
    }

    /// Waits for the next event. If the connection `is_open` for requests, it waits for room for the `unmet` demand, or
    /// else reads.
    async fn wait(
        &mut self,
        is_open: bool,
        unmet: Option<Demand>,
        stopped: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<Wakeup, CloseReason> {
        let mut alarm = self.next_alarm();
        if self.backlog.is_some() {
            alarm = alarm.min(time::now() + QUEUE_POLL_INTERVAL);
        }
        if alarm < self.timer.deadline() {
            self.timer.reset(alarm);
        }
        let has_pending = !self.responses.is_empty();
        let wanted_bytes = self.wanted_bytes();
        let is_in_large_request =
            self.received.len() > SMALL_BYTES || (wanted_bytes.is_some() && !self.received.is_empty());
        // A waiting ShareFetch must notice that its client has gone, or it uses up a delivery of the next records.
        // So must a request that waits for a controller, or it may take effect minutes later, and undo a newer change.
        let watches_peer = has_pending
            && unmet.is_none()
            && self.received.is_empty()
            && (self.info.share_connection_id.load(Ordering::Relaxed) != 0 || self.responses.is_oldest_forwarded());
        let Self { responses, reader, received, share, timer, running, queued, shared, .. } = self;
        let running = async {
            let Some(running) = running else { return std::future::pending().await };
            (&mut running.task).await.map_err(|_| CloseReason::Requested("a request handler panicked"))
        };
        let reading = async {
            if let Some(demand) = unmet {
                // Boxed, so that every connection's task does not have room for this future.
                Box::pin(share.wait_for_room(demand)).await;
                return Ok(Wakeup::Room);
            }
            let is_low_priority = || is_in_large_request && share.budget().is_busy();
            reader.read_wanted(received, wanted_bytes, is_low_priority).await.map(Wakeup::Received)
        };
        runtime::select! {
            // First, because a peer can keep the other branches ready for ever.
            () = stopped => Err(shared.stop_reason()),
            () = poll_fn(|context| responses.poll(context)), if has_pending => Ok(Wakeup::Response),
            close = queued.next_finished() => Ok(Wakeup::Written(close)),
            read = reading, if is_open || watches_peer => Ok(read?),
            outcome = running => outcome.map(Wakeup::Outcome),
            () = timer => Ok(Wakeup::Alarm),
        }
    }

    /// Returns how many bytes to read so that a large request ends at the end of its buffer. While the budget is
    /// exhausted, returns `None`, so that a length prefix reserves no memory.
    fn wanted_bytes(&self) -> Option<NonZero<usize>> {
        let wanted = match self.received.len() {
            0 => self.last_large,
            received => NonZero::new(self.frames.bytes_needed(&self.received).ok()?)
                .filter(|missing| received + missing.get() >= UNSHARED_BYTES_MIN),
        };
        wanted.filter(|_| !self.share.budget().is_exhausted())
    }

    /// Returns when the idle timeout expires. A connection that waits for a response or a write is not idle.
    fn idle_deadline(&self) -> Option<Instant> {
        let is_idle = self.responses.is_empty() && self.running.is_none() && self.queued.is_empty();
        self.shared.options.limits.idle_max.filter(|_| is_idle).map(|limit| self.active + limit)
    }

    /// Returns when the oldest response is overdue.
    fn response_deadline(&self) -> Option<Instant> {
        let running = self.running.as_ref().map(|running| running.request.deadline);
        [self.responses.oldest_deadline(), running].into_iter().flatten().min().map(|deadline| deadline + GRACE)
    }

    /// Returns the time of the next timeout check.
    fn next_alarm(&self) -> Instant {
        let unmuted = self.is_muted.then(|| self.info.muted_until().unwrap_or_else(time::now));
        let alarm = [self.idle_deadline(), self.response_deadline(), unmuted].into_iter().flatten().min();
        alarm.unwrap_or_else(|| time::now() + TIMER_INTERVAL)
    }

    /// Checks all timeouts, and resets the timer. A connection that `lacks_room` is not idle of its own accord.
    fn on_alarm(&mut self, lacks_room: bool) -> Result<(), CloseReason> {
        let now = time::now();
        if lacks_room {
            self.active = now;
        }
        if self.response_deadline().is_some_and(|deadline| now >= deadline) {
            return Err(CloseReason::RequestTimeout);
        }
        if self.idle_deadline().is_some_and(|deadline| now >= deadline) {
            return Err(CloseReason::Idle);
        }
        self.timer.reset(self.next_alarm());
        Ok(())
    }
}

impl Shared {
    /// Returns why a connection's stop signal was notified.
    pub(super) fn stop_reason(&self) -> CloseReason {
        if self.registry.is_closing() { CloseReason::Stopping } else { CloseReason::Evicted }
    }
}

/// Logs a request that cannot be parsed, and returns the reason for closing its connection.
fn invalid_request(info: &ConnectionInfo, error: &FrameError) -> &'static str {
    tracing::info!(peer = %info.peer, listener = &*info.listener, %error, "closing connection: invalid request");
    "a request cannot be parsed"
}

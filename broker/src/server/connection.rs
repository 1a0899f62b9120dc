//! One connection: reads requests, has them handled, and sends the answers in the order of the requests.
//!
//! It knows nothing of what a request means. All of it is one task: a request is handled to its end where it was read,
//! without a channel or another task between, unless it has to wait; then its answer is in [`Answers`]. Every whole
//! frame that has arrived is handled before anything is written, and all answers that are ready leave in one write.

use super::{
    budget::{BudgetShare, OverdraftPermit, RequestBudget},
    responses::{Pipelining, ResponseQueue},
};
use crate::handlers::{
    self, Services,
    context::{ConnectionInfo, HandlerResult, RequestContext, ResponseAction},
};
use bytes::BytesMut;
use protocol::{
    api::{ApiKey, JOIN_GROUP, PRODUCE, SYNC_GROUP},
    frame::{FrameError, FrameReader, encode_unsupported_api_versions, parse_request_head},
    ids::MonotonicMillis,
};
use runtime::{
    net::{BodySlice, ReadHalf, Stream, WriteHalf},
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

/// By when every request has its answer, whatever its client allows; see [`longest`].
const REQUEST_MAX: Duration = Duration::from_secs(300);
/// The longest timeout that a member of a group can name.
const GROUP_MAX: Duration = Duration::from_millis(i32::MAX as u64);
/// How much later than its deadline a request may be answered before the connection is given up.
const GRACE: Duration = Duration::from_secs(5);
/// How long a connection that reads although the budget is spent may take to complete its request.
const OVERDRAFT_MAX: Duration = Duration::from_secs(10);
/// How long such a connection may send nothing.
const OVERDRAFT_STALL_MAX: Duration = Duration::from_secs(1);
/// Requests up to this size are read although the budget is spent: one read from a socket can return as much.
const SMALL_REQUEST_BYTES: usize = 64 << 10;
/// How often a connection that is never idle for too long looks at the clock.
const TIMER_INTERVAL: Duration = Duration::from_secs(3_600);
/// The buffers of a connection that were larger are given back when they are empty.
const RETAINED_BYTES_MAX: usize = 64 << 10;
/// From this size on a request does not share its memory with what the connection reads next.
const UNSHARED_BYTES_MIN: usize = 32 << 10;

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum CloseReason {
    #[error("the peer closed it")]
    Peer,
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("{0}")]
    Requested(&'static str),
    #[error("nothing was asked for too long")]
    Idle,
    #[error("the peer does not read its answers")]
    SendTimeout,
    #[error("a request has no answer past its deadline")]
    RequestTimeout,
    #[error("a request takes too long to arrive, and memory is short")]
    SlowRequest,
    #[error("the broker stops")]
    Stopping,
}

/// What all connections of a broker share.
pub(super) struct ConnectionLimits {
    pub(super) request_bytes_max: usize,
    pub(super) queued_requests_max: usize,
    pub(super) idle_max: Option<Duration>,
}

/// One open connection.
pub(super) struct ServerConnection {
    info: Arc<ConnectionInfo>,
    services: Arc<Services>,
    /// How the client called itself last; most clients never change it.
    client_id: Option<Arc<str>>,
    idle_max: Option<Duration>,
    reader: ReadHalf,
    writer: WriteHalf,
    frames: FrameReader,
    /// What has arrived and was not handled.
    received: BytesMut,
    /// The size of the last request with its length, if it had at least [`ALONE_BYTES_MIN`]. The next one is likely as large.
    last_large: Option<NonZero<usize>>,
    responses: ResponseQueue<ResponseAction>,
    /// False once a request closes the connection: the answers before it are still sent.
    reading: bool,
    /// Answers on their way out, gathered for one write.
    sending: BytesMut,
    budget: Arc<RequestBudget>,
    share: BudgetShare,
    overdraft: Option<HeldOverdraft>,
    running: Option<RunningRequest>,
    /// When the last whole request arrived, or the last answer left.
    active: Instant,
    timer: Sleep,
}

/// The right to complete one request although the budget is spent.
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

/// The task of a request with [`Outcome::Running`]. It ends with the connection: a late append could follow the client's retry.
struct RunningRequest {
    task: task::JoinHandle<HandlerResult>,
    deadline: Instant,
    /// When the connection is closed if it still runs: sooner if it has the turn, for which others wait.
    overdue_at: Instant,
}

impl Drop for RunningRequest {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// What woke a connection.
enum Wakeup {
    Overdraft(OverdraftPermit),
    Outcome(HandlerResult, Instant),
    Response,
    Received(usize),
    Alarm,
}

impl ServerConnection {
    /// A connection that was just accepted.
    pub(super) fn new(
        stream: Stream,
        info: ConnectionInfo,
        services: Arc<Services>,
        limits: &ConnectionLimits,
        budget: Arc<RequestBudget>,
    ) -> Self {
        let (reader, writer) = stream.into_split();
        let active = time::now();
        Self {
            info: Arc::new(info),
            services,
            client_id: None,
            idle_max: limits.idle_max,
            reader,
            writer,
            frames: FrameReader::new(limits.request_bytes_max),
            received: BytesMut::new(),
            last_large: None,
            responses: ResponseQueue::new(limits.queued_requests_max),
            reading: true,
            sending: BytesMut::new(),
            share: budget.share(),
            budget,
            overdraft: None,
            running: None,
            active,
            timer: time::sleep_until(active + limits.idle_max.unwrap_or(TIMER_INTERVAL)),
        }
    }

    /// Serves it until it ends, and says why it did.
    pub(super) async fn serve(mut self, stop: Arc<Notify>) -> CloseReason {
        let mut stopped = pin!(stop.notified());
        stopped.as_mut().enable();
        loop {
            self.handle_requests();
            if let Err(closed) = self.send_responses(stopped.as_mut()).await {
                return closed;
            }
            // Sending may have made room for requests that have arrived already.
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
        self.reading && self.running.is_none() && self.responses.has_capacity()
    }

    /// Handles what has arrived, as far as requests may begin.
    fn handle_requests(&mut self) {
        while self.accepts_requests() {
            match self.handle_next() {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => {
                    tracing::info!(peer = %self.info.peer, listener = &*self.info.listener, %error, "a request is refused");
                    self.close("a request cannot be read");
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

    /// Handles one request, if a whole one has arrived.
    fn handle_next(&mut self) -> Result<bool, FrameError> {
        let Some(frame) = self.frames.next(&mut self.received)? else { return Ok(false) };
        self.active = time::now();
        let (frame_bytes, overdraft) = (frame.len(), self.overdraft.take());
        self.last_large = NonZero::new(size_of::<i32>() + frame.len()).filter(|_| frame.len() >= UNSHARED_BYTES_MIN);
        if self.last_large.is_some() && self.received.len() < frame.len() {
            // A large request has its memory for itself, so that its records can be stamped in place: the smaller part is copied.
            self.received = BytesMut::from(&self.received[..]);
        }
        let head = parse_request_head(frame, self.info.plane)?;
        if head.is_unsupported_api_versions() {
            let head = encode_unsupported_api_versions(head.correlation_id).freeze();
            self.push_ready(ResponseAction::Send { head, body: Vec::new() });
            return Ok(true);
        }
        let deadline = self.active + request_timeout(head.api_key);
        if self.client_id.as_deref() != head.client_id.as_deref() {
            self.client_id = head.client_id.as_deref().map(Arc::from);
        }
        let context = RequestContext::new(self.info.clone(), &head, self.client_id.clone(), deadline);
        // A large Produce is mostly records, which are cheap. Any other large request names thousands of groups or partitions.
        if frame_bytes > SMALL_REQUEST_BYTES && head.api_key != PRODUCE {
            task::before_long_step();
        }
        let outcome = handlers::handle(&self.services, context, head)?;
        self.push_outcome(outcome, deadline, frame_bytes, overdraft);
        Ok(true)
    }

    /// A request that is still running keeps its part of the budget, and the turn that let it exceed the budget.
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
                let task = task::spawn(async move {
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

    /// Reads no more, and ends the connection once the answers before this have left.
    fn close(&mut self, reason: &'static str) {
        self.reading = false;
        self.push_ready(ResponseAction::Close(reason));
    }

    /// Sends every answer whose turn it is.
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

    /// Sends what is gathered and these slices after it.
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

    /// Waits until there is something to do.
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
            let outcome = (&mut running.task).await.map_err(|_| CloseReason::Requested("its handler panicked"))?;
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

    /// How much to read, so that a large request ends where its buffer does. With the budget spent, no length reserves memory.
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

    /// By the bytes that have arrived: announcing a length costs a client nothing.
    fn has_large_request(&self) -> bool {
        self.received.len() > SMALL_REQUEST_BYTES
    }

    /// A connection that waits for a response is not idle.
    fn idle_deadline(&self) -> Option<Instant> {
        self.idle_max.filter(|_| self.responses.is_empty() && self.running.is_none()).map(|limit| self.active + limit)
    }

    /// When the clock must be looked at next, if nothing else happens.
    fn next_alarm(&self) -> Instant {
        let idle = self.idle_deadline();
        // A stalled request must notice when the budget is spent: it then gets the turn, and is closed.
        let stalled =
            (self.has_large_request() && !self.budget.is_exhausted()).then(|| time::now() + OVERDRAFT_STALL_MAX);
        let overdue = self.responses.oldest_deadline().map(|deadline| instant(deadline) + GRACE);
        let overdraft = self.overdraft.as_ref().map(HeldOverdraft::deadline);
        let running = self.running.as_ref().map(|running| running.overdue_at);
        [idle, stalled, overdue, overdraft, running]
            .into_iter()
            .flatten()
            .min()
            .unwrap_or_else(|| time::now() + TIMER_INTERVAL)
    }

    /// The clock is looked at: is anything overdue?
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

/// By when a request has its answer. Who joins a group waits for the others, and they may take as long as their rebalance timeout
/// says (`max.poll.interval.ms`): the group's own clocks end that.
fn request_timeout(api_key: ApiKey) -> Duration {
    if [JOIN_GROUP, SYNC_GROUP].contains(&api_key) { GROUP_MAX } else { REQUEST_MAX }
}

fn millis(instant: Instant) -> MonotonicMillis {
    MonotonicMillis(instant.as_millis())
}

fn instant(millis: MonotonicMillis) -> Instant {
    Instant::from_nanos(0) + Duration::from_millis(millis.0)
}

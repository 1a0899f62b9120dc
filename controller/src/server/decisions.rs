//! The one task that decides: takes requests in order, decides them together, commits what they change, then answers.
//!
//! It decides only while this controller leads and has applied everything before its term; otherwise it refuses with
//! `NOT_CONTROLLER`. Requests are decided one after another against the committed image plus what is already proposed, and
//! one log entry carries the records of all of them. No answer leaves before that entry is committed *and* applied. What
//! to decide is [`Control`]'s; this file has no opinion on Kafka.

use super::{
    batch::{DecisionBatch, RequestQueue},
    probe::BrokerProber,
};
use crate::{
    control::{ControlRequest, ControlResponse, ControllerState, ProbeResult, SessionEffect},
    event::ControllerEvent,
    raft::{CommitError, LeadershipWatch, Raft},
};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerEpoch, BrokerId, MetadataOffset, MonotonicMillis, TermId},
};
use runtime::{
    observe::emit,
    rand,
    sync::{Shutdown, mpsc, oneshot},
    task,
    time::{self, Instant},
};
use std::{future::Future, pin::Pin, sync::Arc, time::Duration};

/// How many commands may wait to be taken.
const QUEUE_CAPACITY: usize = 1_024;
/// How late an alarm may be before this process is taken to have stood still: it heard no heartbeat meanwhile, and may not
/// hold that against the brokers.
const PAUSE_THRESHOLD: Duration = Duration::from_secs(1);
/// The pause before this controller tries to become active again while it leads but cannot.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// What the deciding task is told.
#[derive(Debug)]
pub enum ControllerCommand {
    /// Somebody asks.
    Decide {
        /// What.
        request: ControlRequest,
        /// Where the answer goes. Closed when nobody waits for it any more.
        responder: oneshot::Sender<Result<ControlResponse, ErrorCode>>,
    },
    /// The connection that a broker's heartbeats came over broke.
    Disconnected {
        /// Whose.
        broker_id: BrokerId,
    },
    /// A broker was probed.
    Probed {
        /// Which.
        broker_id: BrokerId,
        /// Under which registration.
        broker_epoch: BrokerEpoch,
        /// What came of it.
        result: ProbeResult,
    },
}

/// The way to the deciding task.
#[derive(Clone, Debug)]
pub struct ControllerHandle(mpsc::Sender<ControllerCommand>);

impl ControllerHandle {
    /// A way, and its other end.
    pub fn channel() -> (Self, mpsc::Receiver<ControllerCommand>) {
        let (sender, receiver) = mpsc::channel(QUEUE_CAPACITY);
        (Self(sender), receiver)
    }

    /// Has a request decided, committed and applied.
    ///
    /// # Errors
    /// `NOT_CONTROLLER` when nothing was decided, `REQUEST_TIMED_OUT` when there is no answer by the deadline, or when
    /// leadership was lost before it was known whether the decision is committed.
    pub async fn decide(&self, request: ControlRequest, deadline: Instant) -> Result<ControlResponse, ErrorCode> {
        let response = async {
            let (responder, receiver) = oneshot::channel();
            let sent = self.0.send(ControllerCommand::Decide { request, responder }).await;
            sent.map_err(|_| ErrorCode::NotController)?;
            receiver.await.unwrap_or(Err(ErrorCode::NotController))
        };
        time::timeout_at(deadline, response).await.unwrap_or(Err(ErrorCode::RequestTimedOut))
    }

    /// Tells that a connection with heartbeats broke.
    pub async fn report_disconnect(&self, broker_id: BrokerId) {
        // Without a deciding task nobody has sessions either.
        let _ = self.0.send(ControllerCommand::Disconnected { broker_id }).await;
    }
}

/// What the deciding task is made of.
pub struct ActiveController {
    /// The metadata log.
    pub raft: Raft,
    /// The machine that decides.
    pub control: ControllerState,
    /// What it is told.
    pub commands: mpsc::Receiver<ControllerCommand>,
    /// The way to itself, for probes.
    pub handle: ControllerHandle,
    /// Asks brokers whether they live.
    pub prober: Arc<BrokerProber>,
    /// How long a leader goes on without hearing from a majority.
    pub quorum_timeout: Duration,
    /// How often preferred leaders are looked after, if at all.
    pub balance_interval: Option<Duration>,
    /// When to end.
    pub shutdown: Shutdown,
}

/// Why this controller no longer decides.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ResignReason {
    /// It does not lead, or not surely.
    LeadershipLost,
    /// It was asked to stop.
    Stopping,
    /// Raft stopped by itself.
    Failed,
}

/// A batch that was proposed.
struct InFlightBatch {
    batch: DecisionBatch,
    outcome: Pin<Box<dyn Future<Output = Result<MetadataOffset, CommitError>> + Send>>,
}

/// The times at which something is due without being asked.
struct Timers {
    sleep: time::Sleep,
    balance: Option<Instant>,
}

impl ActiveController {
    /// Runs until the shutdown.
    ///
    /// # Errors
    /// Why Raft stopped by itself, if it did.
    pub async fn run(mut self) -> Result<(), String> {
        let mut leadership = self.raft.leadership();
        let mut last_term = None;
        loop {
            let reason = match self.become_active(&mut leadership).await {
                Ok(term) => {
                    if last_term.replace(term) != Some(term) {
                        self.control.begin_term(TermId(rand::next()));
                    }
                    tracing::info!(term, "active");
                    emit(|| ControllerEvent::Activated { term });
                    let reason = self.run_active(term, &mut leadership).await;
                    tracing::info!(term, ?reason, "no longer active");
                    emit(|| ControllerEvent::Resigned { term });
                    reason
                }
                Err(reason) => reason,
            };
            match reason {
                ResignReason::LeadershipLost => {}
                ResignReason::Stopping => return Ok(()),
                ResignReason::Failed => return Err(self.raft.failure().unwrap_or_default()),
            }
        }
    }

    /// Refuses everything until this controller leads and has applied everything before its term.
    async fn become_active(&mut self, leadership: &mut LeadershipWatch) -> Result<u64, ResignReason> {
        loop {
            while !leadership.current().is_leader {
                if !self.reject_until(leadership.changed()).await? {
                    return Err(ResignReason::Failed);
                }
            }
            let raft = self.raft.clone();
            let barrier = self.reject_until(async {
                runtime::select! {
                    passed = raft.barrier() => Some(passed),
                    () = leadership_lost(leadership, None) => None,
                }
            });
            match barrier.await? {
                Some(Ok(term)) => {
                    let current = leadership.current();
                    if current.is_leader && current.term == term {
                        return Ok(term);
                    }
                }
                Some(Err(CommitError::Stopped(_))) => return Err(ResignReason::Failed),
                Some(Err(error)) => tracing::debug!(%error, "not active yet"),
                None => continue,
            }
            self.reject_until(time::sleep(RETRY_BACKOFF)).await?;
        }
    }

    /// Awaits something, refusing requests meanwhile.
    async fn reject_until<F: Future>(&mut self, awaited: F) -> Result<F::Output, ResignReason> {
        let mut awaited = std::pin::pin!(awaited);
        loop {
            runtime::select! {
                () = self.shutdown.requested() => return Err(ResignReason::Stopping),
                output = &mut awaited => return Ok(output),
                Some(command) = self.commands.recv() => reject(command),
            }
        }
    }

    /// Decides until leadership is lost. What then is undecided is refused; what is proposed has an unknown outcome.
    async fn run_active(&mut self, term: u64, leadership: &mut LeadershipWatch) -> ResignReason {
        let mut queue = RequestQueue::default();
        let mut in_flight = None;
        let reason = self.active_loop(term, leadership, &mut queue, &mut in_flight).await;
        if let Some(InFlightBatch { batch, .. }) = in_flight {
            batch.respond_all(&Err(ErrorCode::RequestTimedOut));
        }
        queue.reject_all(ErrorCode::NotController);
        reason
    }

    async fn active_loop(
        &mut self,
        term: u64,
        leadership: &mut LeadershipWatch,
        queue: &mut RequestQueue,
        in_flight: &mut Option<InFlightBatch>,
    ) -> ResignReason {
        queue.push_internal(ControlRequest::Bootstrap);
        let effects = self.control.activate(&self.raft.applied().image(), now());
        self.apply_effects(effects, queue);
        let mut timers = Timers { sleep: time::sleep(RETRY_BACKOFF), balance: self.next_balance() };
        loop {
            if in_flight.is_none() && !queue.is_empty() {
                if !self.raft.quorum_acked_within(self.quorum_timeout) {
                    return ResignReason::LeadershipLost;
                }
                // Heartbeats that arrived during the last commit go into the next one, however much else waits.
                while queue.has_capacity() {
                    let Ok(command) = self.commands.try_recv() else { break };
                    self.handle_command(command, queue);
                }
                *in_flight = self.decide(term, queue);
                // A controller that is never idle fences brokers too.
                self.arm_timer(&mut timers);
                if in_flight.is_some() && self.commands.is_empty() && timers.sleep.deadline() <= time::now() {
                    self.tick(&mut timers, queue);
                }
            }
            self.arm_timer(&mut timers);
            let idle = in_flight.is_none();
            runtime::select! {
                () = self.shutdown.requested() => return ResignReason::Stopping,
                () = leadership_lost(leadership, Some(term)) => {
                    return if self.raft.failure().is_some() { ResignReason::Failed } else { ResignReason::LeadershipLost };
                }
                outcome = outcome_of(in_flight) => {
                    let batch = in_flight.take().map(|in_flight| in_flight.batch);
                    match self.complete_batch(batch, outcome) {
                        Ok(()) => {}
                        Err(reason) => return reason,
                    }
                }
                Some(command) = self.commands.recv(), if idle => self.handle_command(command, queue),
                () = &mut timers.sleep, if idle => {
                    if !self.raft.quorum_acked_within(self.quorum_timeout) {
                        return ResignReason::LeadershipLost;
                    }
                    self.tick(&mut timers, queue);
                }
            }
        }
    }

    /// Decides what is in the inbox. What changes nothing is answered at once; the rest is proposed as one entry.
    fn decide(&mut self, term: u64, queue: &mut RequestQueue) -> Option<InFlightBatch> {
        let image = self.raft.applied().image();
        let first = image.offset();
        let batch = DecisionBatch::decide(&mut self.control, image, queue, now());
        runtime::sometimes!(batch.requests() > 1, "controller: requests are decided together");
        if batch.records.is_empty() {
            batch.respond_all(&Ok(()));
            return None;
        }
        let (raft, records) = (self.raft.clone(), batch.records.clone());
        let batch = respond_early_if_mutant(batch);
        let outcome = Box::pin(async move {
            if runtime::buggify!("controller: a decision is committed late") {
                time::sleep(Duration::from_millis(rand::range(1..300))).await;
            }
            raft.commit(term, first, records).await
        });
        Some(InFlightBatch { batch, outcome })
    }

    /// Answers a batch whose outcome is known.
    fn complete_batch(
        &mut self,
        batch: Option<DecisionBatch>,
        outcome: Result<MetadataOffset, CommitError>,
    ) -> Result<(), ResignReason> {
        runtime::sometimes!(
            matches!(outcome, Err(CommitError::Unknown { .. })),
            "controller: a decision's outcome is unknown"
        );
        let (result, step) = match outcome {
            Ok(_) => {
                self.control.applied(&self.raft.applied().image(), now());
                (Ok(()), Ok(()))
            }
            Err(error) => {
                tracing::info!(%error, "a batch was not committed");
                match error {
                    CommitError::NotLeader { .. } | CommitError::Stale { .. } => {
                        (Err(ErrorCode::NotController), Err(ResignReason::LeadershipLost))
                    }
                    CommitError::Unknown { .. } => (Err(ErrorCode::RequestTimedOut), Err(ResignReason::LeadershipLost)),
                    CommitError::Stopped(_) => (Err(ErrorCode::RequestTimedOut), Err(ResignReason::Failed)),
                }
            }
        };
        if let Some(batch) = batch {
            batch.respond_all(&result);
        }
        step
    }

    fn handle_command(&mut self, command: ControllerCommand, queue: &mut RequestQueue) {
        match command {
            ControllerCommand::Decide { request, responder } => {
                // A heartbeat counts when it arrives, however long it waits for its decision.
                if let ControlRequest::Heartbeat(heartbeat) = &request {
                    self.control.sessions_mut().heartbeat(&self.raft.applied().image(), heartbeat, now());
                }
                queue.push(request, responder);
            }
            ControllerCommand::Disconnected { broker_id } => {
                let effect = self.control.sessions_mut().connection_broken(broker_id);
                self.apply_effects(effect, queue);
            }
            ControllerCommand::Probed { broker_id, broker_epoch, result } => {
                let effect = self.control.sessions_mut().probed(broker_id, broker_epoch, result, now());
                self.apply_effects(effect, queue);
            }
        }
    }

    fn tick(&mut self, timers: &mut Timers, queue: &mut RequestQueue) {
        let late = time::now() - timers.sleep.deadline();
        let effects = if late > PAUSE_THRESHOLD {
            tracing::info!(?late, "this process stood still: sessions start anew");
            self.control.activate(&self.raft.applied().image(), now())
        } else {
            self.control.sessions_mut().tick(now())
        };
        self.apply_effects(effects, queue);
        if timers.balance.is_some_and(|balance| balance <= time::now()) {
            timers.balance = self.next_balance();
            queue.push_internal(ControlRequest::BalanceLeaders);
        }
    }

    /// Sets the alarm for whatever is due first.
    fn arm_timer(&self, timers: &mut Timers) {
        let session =
            self.control.sessions().next_deadline().map(|at| Instant::from_nanos(at.0.saturating_mul(1_000_000)));
        let first = [session, timers.balance].into_iter().flatten().min();
        let first = first.unwrap_or_else(|| time::now() + Duration::from_secs(3_600));
        if timers.sleep.deadline() != first {
            timers.sleep.reset(first);
        }
    }

    fn next_balance(&self) -> Option<Instant> {
        self.balance_interval.map(|interval| time::now() + interval)
    }

    fn apply_effects(&mut self, effects: impl IntoIterator<Item = SessionEffect>, queue: &mut RequestQueue) {
        for effect in effects {
            match effect {
                SessionEffect::Probe { broker_id, broker_epoch } => self.probe(broker_id, broker_epoch),
                SessionEffect::Fence { broker_id, broker_epoch, refused } => {
                    tracing::info!(%broker_id, %broker_epoch, refused, "a broker is taken for dead");
                    emit(|| ControllerEvent::BrokerDead { broker_id, refused });
                    queue.push_internal(ControlRequest::FenceBroker { broker_id, broker_epoch });
                }
            }
        }
    }

    /// Asks a broker whether it lives, beside everything else.
    fn probe(&self, broker_id: BrokerId, broker_epoch: BrokerEpoch) {
        let image = self.raft.applied().image();
        let Some(broker) = image.broker(broker_id).filter(|broker| broker.epoch == broker_epoch).cloned() else {
            return;
        };
        let (prober, handle, shutdown) = (self.prober.clone(), self.handle.clone(), self.shutdown.clone());
        task::spawn(async move {
            let result = runtime::select! {
                () = shutdown.requested() => return,
                result = prober.probe(broker_id, &broker) => result,
            };
            // Without a deciding task nobody wants to know.
            let _ = handle.0.send(ControllerCommand::Probed { broker_id, broker_epoch, result }).await;
        });
    }
}

/// S09 of the bug zoo: what was decided is answered before it is committed.
fn respond_early_if_mutant(batch: DecisionBatch) -> DecisionBatch {
    if !runtime::mutant!("S09") {
        return batch;
    }
    runtime::mutant_diverged!("S09");
    batch.respond_all(&Ok(()));
    DecisionBatch::default()
}

/// Ready when this controller no longer leads, or (with a term) no longer in that term, or Raft has stopped.
async fn leadership_lost(leadership: &mut LeadershipWatch, term: Option<u64>) {
    loop {
        let current = leadership.current();
        if !current.is_leader || term.is_some_and(|term| term != current.term) || !leadership.changed().await {
            return;
        }
    }
}

/// The outcome of what is being committed; never ready when nothing is.
async fn outcome_of(in_flight: &mut Option<InFlightBatch>) -> Result<MetadataOffset, CommitError> {
    match in_flight {
        Some(in_flight) => in_flight.outcome.as_mut().await,
        None => std::future::pending().await,
    }
}

fn reject(command: ControllerCommand) {
    match command {
        ControllerCommand::Decide { responder, .. } => drop(responder.send(Err(ErrorCode::NotController))),
        // Sessions are this controller's only while it is active.
        ControllerCommand::Disconnected { .. } | ControllerCommand::Probed { .. } => {}
    }
}

/// This node's monotonic clock, as the machines want it.
fn now() -> MonotonicMillis {
    MonotonicMillis(time::now().as_millis())
}

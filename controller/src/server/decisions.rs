//! The controller's event loop: a single task that batches requests, commits their records and then responds.
//!
//! It processes requests only while this controller is active, that is, the quorum's leader with all entries of
//! earlier terms applied. Otherwise it rejects them with `NOT_CONTROLLER`. Each request runs against the committed
//! image plus the records of the earlier requests in its batch, and one log entry holds the records of the whole batch.
//! No response is sent before that entry is committed *and* applied. The Kafka logic is in [`ControllerState`].

use super::{
    batch::{DecisionBatch, QueuedRequest, RequestQueue, Submission},
    change_log::ChangeLog,
    probe::BrokerProber,
};
use crate::{
    control::{
        ControllerState, ProbeResult, SessionEffect,
        operations::{AdvanceLog, BalanceLeaders, Bootstrap, FenceBroker, Operation},
    },
    event::{ActivationReason, ControllerEvent, ResignationReason},
    raft::{CommitError, LeadershipWatch, Raft},
};
use metadata::{config::tiering, record::Record};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerEpoch, BrokerId, MetadataOffset, MonotonicMillis, TermId},
};
use runtime::{
    mutant,
    observe::emit,
    rand,
    sync::{Shutdown, mpsc, oneshot},
    task,
    time::{self, Instant},
};
use std::{future::Future, pin::Pin, sync::Arc, time::Duration};

/// The capacity of the command channel.
const QUEUE_CAPACITY: usize = 1_024;
/// The timer delay above which the process is assumed to have been paused. It could not receive heartbeats during the
/// pause, so it must not fence brokers for missing them.
const PAUSE_THRESHOLD: Duration = Duration::from_secs(1);
/// The backoff before a leader retries a failed activation.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// The interval between two [`AdvanceLog`] operations while a topic is tiered.
const LOG_ADVANCE_INTERVAL: Duration = Duration::from_secs(60);

/// An input to the controller's event loop.
pub enum ControllerCommand {
    /// Process a request from a broker or client.
    Decide(Box<dyn QueuedRequest>),
    /// The connection that carried a broker's heartbeats was lost.
    Disconnected {
        /// The broker that sent the heartbeats.
        broker_id: BrokerId,
    },
    /// A liveness probe completed.
    Probed {
        /// The broker to whose listener the controller tried to connect.
        broker_id: BrokerId,
        /// The epoch of the probed registration.
        broker_epoch: BrokerEpoch,
        /// The result of the probe.
        result: ProbeResult,
    },
}

/// A handle for sending commands to the controller's event loop.
#[derive(Clone, Debug)]
pub struct ControllerHandle {
    commands: mpsc::Sender<ControllerCommand>,
}

impl ControllerHandle {
    /// Creates a handle and the receiver for the event loop.
    pub fn channel() -> (Self, mpsc::Receiver<ControllerCommand>) {
        let (sender, receiver) = mpsc::channel(QUEUE_CAPACITY);
        (Self { commands: sender }, receiver)
    }

    /// Submits a request and waits until its records are committed and applied.
    ///
    /// # Errors
    /// `NOT_CONTROLLER` if the request had no effect. `REQUEST_TIMED_OUT` if the deadline passes, or if leadership is
    /// lost while the outcome of the commit is unknown.
    pub async fn decide<O: Operation>(&self, operation: O, deadline: Instant) -> Result<O::Response, ErrorCode> {
        let response = async {
            let (responder, receiver) = oneshot::channel();
            let request = Box::new(Submission { operation, responder: Some(responder) });
            let sent = self.commands.send(ControllerCommand::Decide(request)).await;
            sent.map_err(|_| ErrorCode::NotController)?;
            receiver.await.unwrap_or(Err(ErrorCode::NotController))
        };
        time::timeout_at(deadline, response).await.unwrap_or(Err(ErrorCode::RequestTimedOut))
    }

    /// Reports that the connection carrying a broker's heartbeats was lost.
    pub async fn report_disconnect(&self, broker_id: BrokerId) {
        // If the event loop has exited, there are no sessions to update.
        let _ = self.commands.send(ControllerCommand::Disconnected { broker_id }).await;
    }
}

/// The controller's event loop. It processes requests while this node is the Raft leader, and rejects them otherwise.
pub struct ActiveController {
    /// The replicated metadata log.
    pub raft: Raft,
    /// The pure state machine that turns requests into records and responses.
    pub control: ControllerState,
    /// Logs and counts the fencings, elections and ISR changes.
    pub change_log: ChangeLog,
    /// The incoming commands.
    pub commands: mpsc::Receiver<ControllerCommand>,
    /// A handle to this event loop, which probe tasks use to report their results.
    pub handle: ControllerHandle,
    /// Probes brokers for liveness.
    pub prober: Arc<BrokerProber>,
    /// The interval between preferred leader elections, or `None` if they are disabled.
    pub balance_interval: Option<Duration>,
    /// The signal that stops the event loop.
    pub shutdown: Shutdown,
}

/// The reason why this controller stopped being active, or did not become active.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Interruption {
    /// The controller lost leadership or cannot confirm it.
    LeadershipLost,
    /// Shutdown was requested.
    Stopping,
    /// Raft failed.
    Failed,
}

/// A proposed batch whose commit is in flight.
struct InFlightBatch {
    batch: DecisionBatch,
    outcome: Pin<Box<dyn Future<Output = Result<MetadataOffset, CommitError>> + Send>>,
}

/// The timers for session deadlines and preferred leader elections.
struct Timers {
    sleep: time::Sleep,
    balance: Option<Instant>,
}

impl ActiveController {
    /// Runs the event loop until shutdown.
    ///
    /// # Errors
    /// The failure reason, if Raft fails.
    pub async fn run(mut self) -> Result<(), String> {
        let mut leadership = self.raft.leadership();
        let mut last_term = None;
        loop {
            let mut previous_leader = None;
            let interruption = match self.become_active(&mut leadership, &mut previous_leader).await {
                Ok(term) => {
                    let reason = self.activation_reason(term, last_term, previous_leader);
                    if last_term.replace(term) != Some(term) {
                        self.control.begin_term(TermId(rand::next()));
                    }
                    report_role(term, ControllerEvent::Activated { term, reason });

                    let interruption = self.run_active(term, &mut leadership).await;
                    self.change_log.write_all_summaries(now());
                    let reason = match interruption {
                        Interruption::LeadershipLost => self.raft.reason_for_lost_leadership(term),
                        Interruption::Stopping => ResignationReason::Stopping,
                        Interruption::Failed => ResignationReason::Failed,
                    };
                    report_role(term, ControllerEvent::Resigned { term, reason });
                    interruption
                }
                Err(interruption) => interruption,
            };
            match interruption {
                Interruption::LeadershipLost => {}
                Interruption::Stopping => return Ok(()),
                Interruption::Failed => return Err(self.raft.failure().unwrap_or_default()),
            }
        }
    }

    /// Returns why this controller has become active. `last_term` is the term in which it was last active.
    fn activation_reason(&self, term: u64, last_term: Option<u64>, followed: Option<BrokerId>) -> ActivationReason {
        if last_term == Some(term) {
            ActivationReason::MajorityReturned
        } else if self.raft.was_handed_over(term) {
            ActivationReason::HandedOver
        } else {
            followed.map_or(ActivationReason::NoLeader, ActivationReason::LeaderSilent)
        }
    }

    /// Rejects all requests until this controller is the leader and has applied all entries of earlier terms. Returns
    /// its term, and leaves the last controller that it followed in `previous_leader`.
    async fn become_active(
        &mut self,
        leadership: &mut LeadershipWatch,
        previous_leader: &mut Option<BrokerId>,
    ) -> Result<u64, Interruption> {
        loop {
            let mut followed = leadership.current();
            while !followed.is_leader {
                *previous_leader = followed.leader.or(*previous_leader);
                if !self.reject_until(leadership.changed()).await? {
                    return Err(Interruption::Failed);
                }
                followed = leadership.current();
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
                Some(Err(CommitError::Stopped(_))) => return Err(Interruption::Failed),
                Some(Err(error)) => tracing::debug!(%error, "controller activation failed, retrying"),
                None => continue,
            }
            self.reject_until(time::sleep(RETRY_BACKOFF)).await?;
        }
    }

    /// Awaits a future and rejects requests with `NOT_CONTROLLER` in the meantime.
    async fn reject_until<F: Future>(&mut self, awaited: F) -> Result<F::Output, Interruption> {
        let mut awaited = std::pin::pin!(awaited);
        loop {
            runtime::select! {
                () = self.shutdown.requested() => return Err(Interruption::Stopping),
                output = &mut awaited => return Ok(output),
                Some(command) = self.commands.recv() => reject(command),
            }
        }
    }

    /// Processes requests until the controller resigns. Queued requests then fail with `NOT_CONTROLLER`, and proposed
    /// ones, whose outcome is unknown, with `REQUEST_TIMED_OUT`.
    async fn run_active(&mut self, term: u64, leadership: &mut LeadershipWatch) -> Interruption {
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
    ) -> Interruption {
        queue.push_internal(Bootstrap);
        let effects = self.control.activate(&self.raft.applied().image(), now());
        self.apply_effects(effects, queue);
        let mut timers = Timers { sleep: time::sleep(RETRY_BACKOFF), balance: self.next_balance() };
        let mut advanced_at = time::now();
        loop {
            // These two need no timer: they matter only while brokers run, and their heartbeats wake the loop.
            self.change_log.write_due_summaries(now());
            if advanced_at.elapsed() >= LOG_ADVANCE_INTERVAL {
                advanced_at = time::now();
                self.advance_log(queue);
            }
            if in_flight.is_none() && !queue.is_empty() {
                if !leadership.current().is_leader {
                    return Interruption::LeadershipLost;
                }
                // Drain the channel, so that heartbeats that arrived during the last commit join the next batch
                // regardless of the backlog.
                while queue.has_capacity() {
                    let Ok(command) = self.commands.try_recv() else { break };
                    self.handle_command(command, queue);
                }
                *in_flight = self.decide(term, queue);
                // Check the timers here too, so that a controller that is never idle still fences brokers.
                self.arm_timer(&mut timers);
                if in_flight.is_some() && self.commands.is_empty() && timers.sleep.deadline() <= time::now() {
                    self.tick(&mut timers, queue);
                }
            }
            self.arm_timer(&mut timers);
            let idle = in_flight.is_none();
            runtime::select! {
                () = self.shutdown.requested() => return Interruption::Stopping,
                () = leadership_lost(leadership, Some(term)) => {
                    let has_failed = self.raft.failure().is_some();
                    return if has_failed { Interruption::Failed } else { Interruption::LeadershipLost };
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
                    if !leadership.current().is_leader {
                        return Interruption::LeadershipLost;
                    }
                    self.tick(&mut timers, queue);
                }
            }
        }
    }

    /// Builds a batch from the queued requests. Responds immediately if it has no records, and otherwise proposes it as
    /// one entry.
    #[mutant(
        "registration-not-committed",
        batch.records.is_empty()
            => batch.records.iter().all(|bytes| matches!(Record::decode(bytes), Ok(Record::RegisterBroker { .. })))
    )]
    fn decide(&mut self, term: u64, queue: &mut RequestQueue) -> Option<InFlightBatch> {
        let image = self.raft.applied().image();
        let first = image.offset();
        let mut batch = DecisionBatch::decide(&mut self.control, image, queue, now());
        self.change_log.on_decided(&batch.changes, now());
        runtime::sometimes!(batch.requests() > 1, "controller: a batch contains several requests");
        if batch.records.is_empty() {
            self.change_log.on_committed(std::mem::take(&mut batch.changes), now());
            batch.respond_all(&Ok(()));
            return None;
        }
        let raft = self.raft.clone();
        let records = batch.records.clone();
        let outcome = Box::pin(async move {
            if runtime::buggify!("late-decision-commit") {
                time::sleep(Duration::from_millis(rand::range(1..300))).await;
            }
            raft.commit(term, first, records).await
        });
        Some(InFlightBatch { batch, outcome })
    }

    /// Responds to a batch's requests after its commit has succeeded or failed.
    fn complete_batch(
        &mut self,
        batch: Option<DecisionBatch>,
        outcome: Result<MetadataOffset, CommitError>,
    ) -> Result<(), Interruption> {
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
                tracing::info!(%error, "metadata batch commit failed");
                match error {
                    CommitError::NotLeader { .. } | CommitError::Stale { .. } => {
                        (Err(ErrorCode::NotController), Err(Interruption::LeadershipLost))
                    }
                    CommitError::Unknown { .. } => (Err(ErrorCode::RequestTimedOut), Err(Interruption::LeadershipLost)),
                    CommitError::Stopped(_) => (Err(ErrorCode::RequestTimedOut), Err(Interruption::Failed)),
                }
            }
        };
        if let Some(mut batch) = batch {
            if result.is_ok() {
                self.change_log.on_committed(std::mem::take(&mut batch.changes), now());
            }
            batch.respond_all(&result);
        }
        step
    }

    fn handle_command(&mut self, command: ControllerCommand, queue: &mut RequestQueue) {
        match command {
            ControllerCommand::Decide(request) => {
                // A heartbeat renews the session on arrival, however long it then waits in the queue.
                if let Some(heartbeat) = request.as_heartbeat() {
                    self.control.sessions_mut().heartbeat(&self.raft.applied().image(), heartbeat, now());
                }
                queue.push(request);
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
            tracing::info!(pause = ?late, "process pause detected: resetting broker sessions");
            self.control.activate(&self.raft.applied().image(), now())
        } else {
            self.control.sessions_mut().tick(now())
        };
        self.apply_effects(effects, queue);
        if timers.balance.is_some_and(|balance| balance <= time::now()) {
            timers.balance = self.next_balance();
            queue.push_internal(BalanceLeaders);
        }
    }

    /// Sets the timer to the earliest deadline.
    fn arm_timer(&self, timers: &mut Timers) {
        let session =
            self.control.sessions().next_deadline().map(|at| Instant::from_nanos(at.0.saturating_mul(1_000_000)));
        let first = [session, timers.balance].into_iter().flatten().min();
        let first = first.unwrap_or_else(|| time::now() + Duration::from_secs(3_600));
        if timers.sleep.deadline() != first {
            timers.sleep.reset(first);
        }
    }

    fn advance_log(&self, queue: &mut RequestQueue) {
        let image = self.raft.applied().image();
        if tiering::is_in_use(&image) {
            queue.push_internal(AdvanceLog);
        }
    }

    fn next_balance(&self) -> Option<Instant> {
        self.balance_interval.map(|interval| time::now() + interval)
    }

    fn apply_effects(&mut self, effects: impl IntoIterator<Item = SessionEffect>, queue: &mut RequestQueue) {
        for effect in effects {
            match effect {
                SessionEffect::Probe { broker_id, broker_epoch } => self.probe(broker_id, broker_epoch),
                SessionEffect::Fence { broker_id, broker_epoch, reason } => {
                    emit(|| ControllerEvent::BrokerDead { broker_id, reason });
                    queue.push_internal(FenceBroker { broker_id, broker_epoch, reason });
                }
            }
        }
    }

    /// Probes a broker's liveness in a background task.
    fn probe(&self, broker_id: BrokerId, broker_epoch: BrokerEpoch) {
        let image = self.raft.applied().image();
        let Some(broker) = image.broker(broker_id).filter(|broker| broker.epoch == broker_epoch).cloned() else {
            return;
        };
        let prober = self.prober.clone();
        let handle = self.handle.clone();
        let shutdown = self.shutdown.clone();
        task::spawn("controller-probe", async move {
            let result = runtime::select! {
                () = shutdown.requested() => return,
                result = prober.probe(broker_id, &broker) => result,
            };
            // If the event loop has exited, the result is not needed.
            let _ = handle.commands.send(ControllerCommand::Probed { broker_id, broker_epoch, result }).await;
        });
    }
}

/// Logs and emits that this controller has become active in `term`, or has resigned.
fn report_role(term: u64, event: ControllerEvent) {
    tracing::info!(term, "controller {event}");
    emit(|| event);
}

/// Completes when this controller loses leadership, leaves `term` (if given), or Raft stops.
async fn leadership_lost(leadership: &mut LeadershipWatch, term: Option<u64>) {
    loop {
        let current = leadership.current();
        if !current.is_leader || term.is_some_and(|term| term != current.term) || !leadership.changed().await {
            return;
        }
    }
}

/// Awaits the in-flight commit. Never completes if there is none.
async fn outcome_of(in_flight: &mut Option<InFlightBatch>) -> Result<MetadataOffset, CommitError> {
    match in_flight {
        Some(in_flight) => in_flight.outcome.as_mut().await,
        None => std::future::pending().await,
    }
}

fn reject(command: ControllerCommand) {
    match command {
        ControllerCommand::Decide(request) => request.reject(ErrorCode::NotController),
        // Only the active controller tracks broker sessions.
        ControllerCommand::Disconnected { .. } | ControllerCommand::Probed { .. } => {}
    }
}

/// Returns this node's monotonic time in the form that the state machines take.
pub(super) fn now() -> MonotonicMillis {
    MonotonicMillis(time::now().as_millis())
}

//! Gives conditions their values in a simulated run, and has its assertions evaluated at each change of one.

use super::SimCluster;
use crate::{
    event::observed::{AnyEvent, ObservedEvent},
    ledger::{Ledger, MessageCount},
    recording::{
        Recorder, RecordingEntry,
        cluster_state::{ClusterState, CommittedOffsets, CommittedPartition},
        state_tracker::StateTracker,
    },
    time::SimTime,
};
use metadata::event::ControllerEvent;
use protocol::transaction::TRANSACTION_STATE_TOPIC;
use scenario::{
    Scenario,
    assertion::{AssertionMonitor, AssertionResult, ValueChange},
    condition::{Measure, Partitions, Value},
    schedule::StepEvent,
};

/// Returns whether the ledger has the value, so that a run need not follow the state for it.
fn is_in_ledger(measure: &Measure) -> bool {
    measure.is_counter() || matches!(measure, Measure::Partition(_, Partitions::One(_)))
}

/// Returns the requests or responses of clients that a measure counts, if it counts any.
fn messages(ledger: &Ledger, measure: &Measure) -> MessageCount {
    let sessions = &ledger.sessions;
    let counts = if matches!(measure, Measure::Requests(_)) { &sessions.requests } else { &sessions.responses };
    measure.api().and_then(|api| counts.get(&api).copied()).unwrap_or_default()
}

fn value(measure: &Measure, ledger: &Ledger, state: Option<&ClusterState>) -> Option<Value> {
    let has_transactions = || ledger.metadata.image.topic_by_name(TRANSACTION_STATE_TOPIC).is_some();
    let count = match (measure, state) {
        (Measure::TransactionRecords(state), _) => has_transactions().then(|| ledger.transactions.count(*state))?,
        (Measure::NextProducerIds, _) => has_transactions().then_some(ledger.transactions.next_producer_ids)?,
        (Measure::Requests(_) | Measure::Responses(_), _) => messages(ledger, measure).count,
        (_, Some(state)) => return state.value(measure),
        (Measure::Partition(value, Partitions::One(name)), None) => {
            let tp = ledger.metadata.resolve_name(name)?;
            return Some(CommittedPartition::of(ledger, tp)?.value(*value, &CommittedOffsets::of(ledger, tp)));
        }
        (_, None) => return None,
    };
    Some(Value::Number(count as i64))
}

/// The state of the cluster during a run, and the assertions about it.
pub struct LiveState {
    tracker: StateTracker,
    /// The entries of the latest event, on their way to the recording.
    entries: Vec<RecordingEntry>,
    /// It exists during the timeline, if the scenario has assertions.
    monitor: Option<AssertionMonitor>,
    /// The change that the monitor has not seen yet, and its time.
    unseen: Option<(SimTime, ValueChange)>,
    /// Whether an assertion counts messages or records of transaction coordinators.
    has_counter: bool,
    /// Whether a step waits for a value that only the state has.
    is_awaited: bool,
}

impl LiveState {
    /// Returns the state for a run, unless neither the scenario nor the recording needs it.
    pub fn of(scenario: &Scenario, is_recorded: bool) -> Option<Self> {
        let is_awaited = !scenario.condition_measures().all(is_in_ledger);
        (is_recorded || is_awaited || !scenario.assertions.is_empty()).then(|| Self {
            tracker: StateTracker::new(scenario, is_recorded),
            entries: Vec::new(),
            monitor: None,
            unseen: None,
            has_counter: scenario.assertions.iter().flat_map(|it| it.measures()).any(Measure::is_counter),
            is_awaited,
        })
    }

    /// Starts the assertions.
    pub fn begin_timeline(&mut self, scenario: &Scenario, at: SimTime) {
        self.tracker.begin_timeline(at);
        self.monitor = (!scenario.assertions.is_empty()).then(|| AssertionMonitor::new(scenario, at.as_nanos(), 0));
        self.unseen = Some((at, ValueChange::Any));
    }

    /// Shows the monitor the last change, and that nothing has changed from then until `now`.
    fn catch_up(&mut self, now: SimTime, ledger: &Ledger) {
        let Some(monitor) = &mut self.monitor else { return };
        let measurer = |measure: &Measure| value(measure, ledger, Some(self.tracker.state()));
        if let Some((at, change)) = self.unseen.take() {
            monitor.observe(at.as_nanos(), change, &measurer);
        }
        monitor.pass_time(now.as_nanos(), &measurer);
    }

    /// Prepares for an event that the ledger has not got yet.
    pub(super) fn before_event(&mut self, observed: &ObservedEvent<'_>, ledger: &Ledger) {
        // The records of one Raft entry take effect together, so no assertion sees a state between them.
        let is_within_entry = matches!(
            observed.event,
            AnyEvent::Controller(ControllerEvent::Applied { .. } | ControllerEvent::EntryApplied { .. })
        );
        if !is_within_entry || self.unseen.is_none_or(|(at, _)| at < observed.at) {
            self.catch_up(observed.at, ledger);
        }
    }

    /// Applies an event that the ledger has got. Returns whether a step may wait for its change.
    pub(super) fn after_event(&mut self, observed: &ObservedEvent<'_>, ledger: &Ledger, recorder: &Recorder) -> bool {
        let of_state = self.tracker.observe(observed, ledger, &mut self.entries);
        if recorder.options.has_state && !self.entries.is_empty() {
            recorder.lock().entries.append(&mut self.entries);
        }
        self.entries.clear();

        let is_counted = self.has_counter && matches!(observed.event, AnyEvent::Exchange(_) | AnyEvent::Coordinator(_));
        let change = of_state.max(is_counted.then_some(ValueChange::Any));
        if let Some(change) = change.max(self.unseen.map(|(_, change)| change)).filter(|_| self.monitor.is_some()) {
            self.unseen = Some((observed.at, change));
        }
        // An entry ends with this event, and the next one must not hide its state.
        if matches!(observed.event, AnyEvent::Controller(ControllerEvent::EntryApplied { .. })) {
            self.catch_up(observed.at, ledger);
        }
        self.is_awaited && of_state.is_some()
    }
}

impl SimCluster {
    /// Returns the current value of what a condition tests, or `None` if its subject does not exist.
    pub fn measure(&self, measure: &Measure) -> Option<Value> {
        if let Some(service) = self.external.as_ref().filter(|_| measure.counts_messages()) {
            return Some(Value::Number(service.count(measure) as i64));
        }
        let shared = self.shared.borrow();
        if let Measure::Reached(point) = measure {
            return Some(Value::of_count(shared.coverage.count(point)));
        }
        // A step must see the same with and without a recording.
        let state = shared.live.as_ref().filter(|_| !is_in_ledger(measure)).map(|live| live.tracker.state());
        value(measure, &shared.checker.ledger, state)
    }

    /// Returns the requests or responses of clients that a condition counts, if it counts any.
    pub fn messages(&self, measure: &Measure) -> MessageCount {
        messages(&self.ledger(), measure)
    }

    /// Passes the starts and the ends of named steps to the assertions.
    pub fn report_steps(&self, events: &[StepEvent]) {
        let shared = &mut *self.shared.borrow_mut();
        let Some(live) = &mut shared.live else { return };
        for event in events {
            let at = SimTime::from_nanos(event.at);
            live.catch_up(at, &shared.checker.ledger);
            if let Some(monitor) = &mut live.monitor {
                monitor.on_step(event);
                live.unseen = Some((at, ValueChange::Any));
            }
        }
    }

    /// Ends the assertions with the timeline, and returns their results.
    pub fn finish_assertions(&self, now: SimTime) -> Vec<AssertionResult> {
        let shared = &mut *self.shared.borrow_mut();
        let ledger = &shared.checker.ledger;
        let Some(live) = &mut shared.live else { return Vec::new() };
        live.catch_up(now, ledger);
        let Some(monitor) = live.monitor.take() else { return Vec::new() };
        monitor.finish(now.as_nanos(), &|measure| value(measure, ledger, Some(live.tracker.state())))
    }
}

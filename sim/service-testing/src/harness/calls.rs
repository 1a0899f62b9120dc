//! Counts, holds and fails the calls of a service, as `connection` does its Kafka requests.
//!
//! The code for a peer passes each request to [`Shared::begin_call`] and each response to [`Shared::end_call`], and does
//! what they return. Calls before the start of the timeline, such as migrations, get no entry in the journal.

use super::{Shared, State, now};
use crate::{
    database::RowChange,
    input,
    journal::{Call, EntryKind, ExchangeStage, Process},
    oracle::OVERDUE_AFTER,
};
use runtime::time;
use scenario::{CallApi, CountedCalls, Peer, Scenario, TimeSpan, TimelineStep, condition::Measure, fault::FaultKind};
use std::time::Duration;

/// What happens to a request instead of reaching its peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Its connection closes.
    Cut,
    /// It gets a response with this HTTP status.
    Status(u16),
}

impl Refusal {
    /// Returns whether no retry cures it: a status of the 4xx class, except a timeout or a rate limit (RFC 9110, 6585).
    fn is_permanent(self) -> bool {
        matches!(self, Self::Status(status @ 400..500) if ![408, 429].contains(&status))
    }

    fn describe(self) -> String {
        match self {
            Self::Cut => "a closed connection".into(),
            Self::Status(status) => format!("status {status}"),
        }
    }
}

/// A call that has reached its peer, and awaits the response.
pub struct OpenCall {
    /// Its index in the journal, if the timeline had begun.
    entry: Option<usize>,
}

/// What a response shows.
#[derive(Clone, Debug, Default)]
pub struct CallResponse {
    pub ids: Vec<String>,
    /// How the call has failed, as a noun: `status 500`.
    pub error: Option<String>,
    pub changes: Vec<RowChange>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Leg {
    Request,
    Response,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum CallAction {
    /// Delays each message for this long, or until the fault ends.
    Hold(Leg, Duration),
    /// Refuses a request, and all that follow within this time.
    Refuse(Refusal, Duration),
    LoseResponse,
}

struct CallFault {
    id: usize,
    step: usize,
    api: CallApi,
    instance: Option<usize>,
    action: CallAction,
    first_hit_at: Option<Duration>,
    /// Whether the timeline has ended its step. Only a hold ends with that.
    has_step_ended: bool,
}

impl CallFault {
    fn is_active(&self) -> bool {
        match self.action {
            CallAction::Hold(..) => !self.has_step_ended,
            CallAction::Refuse(_, lasts) => self.first_hit_at.is_none_or(|first| now() < first + lasts),
            CallAction::LoseResponse => self.first_hit_at.is_none(),
        }
    }

    fn applies_to(&self, process: Process, api: &CallApi) -> bool {
        self.is_active() && self.api.includes(api) && self.instance.is_none_or(|own| own == process.instance)
    }

    fn is_outage_under_way(&self) -> bool {
        matches!(self.action, CallAction::Refuse(..)) && self.first_hit_at.is_some() && self.is_active()
    }

    /// Returns whether it is keeping calls back for so long that a client may give them up, as in an outage.
    fn is_long_hold_under_way(&self) -> bool {
        let is_long = matches!(self.action, CallAction::Hold(_, delay) if delay >= OVERDUE_AFTER);
        is_long && self.first_hit_at.is_some() && self.is_active()
    }
}

/// The value of one condition of the timeline.
pub struct CallCounter {
    counted: CountedCalls,
    pub count: u64,
    pub latest_instance: Option<usize>,
}

/// The conditions and the faults of calls in one run.
#[derive(Default)]
pub struct CallSteps {
    counters: Vec<CallCounter>,
    faults: Vec<CallFault>,
    /// What is added to the number of an input in a condition of this round.
    number_before: u32,
}

impl CallSteps {
    pub fn new(scenario: &Scenario) -> Self {
        let counted = scenario.condition_measures().filter_map(|measure| measure.calls().cloned());
        let counters = counted.map(|counted| CallCounter { counted, count: 0, latest_instance: None }).collect();
        Self { counters, ..Self::default() }
    }

    pub fn begin_round(&mut self, number_before: u32) {
        for counter in &mut self.counters {
            counter.count = 0;
            counter.latest_instance = None;
        }
        self.number_before = number_before;
    }

    pub fn end_round(&mut self) {
        self.faults.clear();
    }

    pub fn counter(&self, measure: &Measure) -> Option<&CallCounter> {
        self.counters.iter().find(|counter| measure.calls() == Some(&counter.counted))
    }

    fn counters_of<'a>(&'a mut self, leg: Leg, call: &'a Call) -> impl Iterator<Item = &'a mut CallCounter> {
        let number_before = self.number_before;
        self.counters.iter_mut().filter(move |CallCounter { counted, .. }| {
            counted.counts_responses == (leg == Leg::Response)
                && counted.api.includes(&call.api)
                && counted.record.is_none_or(|number| call.carries(&input::id(number_before.saturating_add(number))))
        })
    }

    pub fn end_fault(&mut self, id: usize) {
        for fault in self.faults.iter_mut().filter(|fault| fault.id == id) {
            fault.has_step_ended = true;
        }
    }

    pub fn steps_without_effect(&self) -> impl Iterator<Item = usize> {
        self.faults.iter().filter(|fault| fault.first_hit_at.is_none()).map(|fault| fault.step)
    }

    pub fn is_in_outage(&self) -> bool {
        self.faults.iter().any(|fault| fault.is_outage_under_way() || fault.is_long_hold_under_way())
    }

    pub fn is_long_hold(&self, id: usize) -> bool {
        self.faults.iter().any(|fault| fault.id == id && fault.is_long_hold_under_way())
    }
}

impl State {
    /// Starts the fault of the step with this index, and returns its description.
    pub(super) fn inject_call_fault(
        &mut self,
        api: CallApi,
        index: usize,
        step: &TimelineStep,
        instance: Option<usize>,
    ) -> String {
        let whose = instance.map_or("the service".into(), |instance| format!("service {instance}"));
        let calls = format!("{api} of {whose}");
        let delay = TimeSpan::millis(step.amount().unwrap_or_default().unsigned_abs());
        let (action, description) = match step.fault {
            Some(FaultKind::HoldRequests) => {
                (CallAction::Hold(Leg::Request, delay.0), format!("hold {calls} for up to {delay}"))
            }
            Some(FaultKind::HoldAnswers) => {
                (CallAction::Hold(Leg::Response, delay.0), format!("hold the responses to {calls} for up to {delay}"))
            }
            Some(FaultKind::LoseResponse) => (CallAction::LoseResponse, format!("lose a response to {calls}")),
            Some(FaultKind::RejectRequest) => {
                let refusal = step.error_status().map_or(Refusal::Cut, Refusal::Status);
                let description = match step.duration {
                    None => format!("reject the next {calls} with {}", refusal.describe()),
                    Some(lasts) => format!("reject each {api} call of {whose} with {} for {lasts}", refusal.describe()),
                };
                (CallAction::Refuse(refusal, step.duration.unwrap_or_default().0), description)
            }
            other => unreachable!("validation rejects {other:?} for a call"),
        };

        let id = self.last_fault;
        self.calls.faults.push(CallFault {
            id,
            step: index,
            api,
            instance,
            action,
            first_hit_at: None,
            has_step_ended: false,
        });
        description
    }

    /// Returns whether a peer is out for a process, so that even a login fails.
    pub(super) fn meet_outage(&mut self, process: Process, peer: Peer) -> bool {
        let api = CallApi::all_of(peer);
        let is_out =
            self.calls.faults.iter().any(|fault| fault.is_outage_under_way() && fault.applies_to(process, &api));
        if is_out {
            self.may_stop.insert(process);
            self.journal.progress(now());
        }
        is_out
    }

    /// Lets the first fault with a wanted action strike a call. Returns its index and its action.
    fn strike_call(&mut self, entry: usize, is_wanted: impl Fn(CallAction) -> bool) -> Option<(usize, CallAction)> {
        let process = self.journal.entries[entry].process;
        let call = self.journal.call_mut(entry);
        let index = self
            .calls
            .faults
            .iter()
            .position(|fault| is_wanted(fault.action) && fault.applies_to(process, &call.api))?;
        let fault = &mut self.calls.faults[index];
        call.is_hit = true;
        let name = call.api.to_string();

        if fault.first_hit_at.is_none() {
            fault.first_hit_at = Some(now());
            let effect = match fault.action {
                CallAction::Hold(..) => "is delayed".into(),
                CallAction::LoseResponse => "loses its response".into(),
                CallAction::Refuse(refusal, lasts) => {
                    self.journal.outage_ends_at = self.journal.outage_ends_at.max(now() + lasts);
                    format!("gets {}", refusal.describe())
                }
            };
            self.journal.add(now(), process, EntryKind::Hit(name, effect));
        }
        // One transient error is no reason to stop working.
        if matches!(fault.action, CallAction::Refuse(refusal, lasts) if refusal.is_permanent() || !lasts.is_zero()) {
            self.may_stop.insert(process);
        }
        if !matches!(fault.action, CallAction::Hold(..)) {
            self.journal.progress(now());
        }
        Some((index, fault.action))
    }
}

impl Shared {
    /// Records a request, and waits until it may reach its peer.
    ///
    /// # Errors
    /// A fault refuses it, or its process has ended.
    pub(super) async fn begin_call(&self, process: Process, call: Call) -> Result<OpenCall, Refusal> {
        if self.state.lock().began_at.is_none() {
            self.state.lock().journal.note_call_of_start(&call);
            return Ok(OpenCall { entry: None });
        }
        let entry = self.state.lock().journal.add(now(), process, EntryKind::Call(call));
        self.pass_call(Leg::Request, entry).await;

        self.update(|state| {
            if !state.journal.is_alive(process) {
                return Err(Refusal::Cut);
            }
            let struck = state.strike_call(entry, |action| matches!(action, CallAction::Refuse(..)));
            state.journal.entries[entry].at = now();
            let call = state.journal.call_mut(entry);
            if let Some((_, CallAction::Refuse(refusal, _))) = struck {
                call.stage = ExchangeStage::Delivered;
                call.error = Some(refusal.describe());
                return Err(refusal);
            }
            call.stage = ExchangeStage::Sent;
            Ok(OpenCall { entry: Some(entry) })
        })
    }

    /// Records a response, and waits until it may be delivered. Returns false if the connection must close instead.
    pub(super) async fn end_call(&self, open: OpenCall, response: CallResponse) -> bool {
        let Some(entry) = open.entry else { return true };
        self.update(|state| {
            let call = state.journal.call_mut(entry);
            call.stage = ExchangeStage::Answered;
            call.error = response.error;
            call.changes = response.changes;
            call.returned = response.ids.into_iter().filter(|id| !call.ids.contains(id)).collect();
        });
        self.pass_call(Leg::Response, entry).await;

        self.update(|state| {
            let is_from_service = state.journal.call_mut(entry).api.peer == Peer::Http;
            let has_receiver = is_from_service || state.journal.is_alive(state.journal.entries[entry].process);
            if !has_receiver || state.strike_call(entry, |action| action == CallAction::LoseResponse).is_some() {
                return false;
            }
            state.journal.call_mut(entry).stage = ExchangeStage::Delivered;
            true
        })
    }

    /// Counts a message, and holds it while the timeline reacts and while a fault says so.
    async fn pass_call(&self, leg: Leg, entry: usize) {
        let (process, call) = self.update(|state| {
            state.journal.note_work_of_call(now(), entry);
            (state.journal.entries[entry].process, state.journal.call_mut(entry).clone())
        });

        let is_awaited = self.state.lock().calls.counters_of(leg, &call).count() > 0;
        if is_awaited {
            let _gate = self.gate.lock().await;
            self.update(|state| {
                if state.journal.is_alive(process) {
                    for counter in state.calls.counters_of(leg, &call) {
                        counter.count += 1;
                        counter.latest_instance = Some(process.instance);
                    }
                }
            });
            self.changed.notify_one();
            time::sleep(self.reaction_time).await;
        }

        let is_hold = |action| matches!(action, CallAction::Hold(held, _) if held == leg);
        let hold = self.state.lock().strike_call(entry, is_hold);
        if let Some((index, CallAction::Hold(_, delay))) = hold {
            let _in_flight = call.all_ids().next().map(|_| self.in_flight.clone());
            let ended = self.until(|state| state.calls.faults[index].has_step_ended.then_some(()));
            time::timeout(delay, ended).await.ok();
            // The message that has ended the hold may also be about to kill the process.
            drop(self.gate.lock().await);
        }
        self.until(|state| state.instances[process.instance].paused_by.is_none().then_some(())).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use runtime::task::block_on_real;
    use scenario::InjectedError;
    use sim::external::CallEffect;

    #[test]
    fn process_may_stop_after_an_outage_or_a_permanent_error_but_not_after_one_transient_error() {
        for (fault, status, seconds, may_stop) in [
            (FaultKind::RejectRequest, None, None, false),
            (FaultKind::LoseResponse, None, None, false),
            (FaultKind::RejectRequest, Some(500), None, false),
            (FaultKind::RejectRequest, Some(429), None, false),
            (FaultKind::RejectRequest, Some(403), None, true),
            (FaultKind::RejectRequest, None, Some(15), true),
        ] {
            let api: CallApi = "Webhook POST".parse().unwrap();
            let step = TimelineStep {
                fault: Some(fault),
                error: status.map(InjectedError::Status),
                duration: seconds.map(|seconds| TimeSpan::millis(1_000 * seconds)),
                ..TimelineStep::default()
            };
            let mut state = State::default();
            state.inject_call_fault(api.clone(), 0, &step, None);
            let call = EntryKind::Call(Call::new(api, CallEffect::Commits, Vec::new()));
            let entry = state.journal.add(Duration::ZERO, Process::default(), call);

            assert!(block_on_real(async { state.strike_call(entry, |_| true) }).is_some());
            assert_eq!(!state.may_stop.is_empty(), may_stop, "{fault}, {status:?}, {seconds:?}");
        }
    }
}

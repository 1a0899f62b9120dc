//! Starts and ends the faults of a service.

use super::{Shared, State, instance::InstanceAction, now};
use crate::{
    gateway::{HostCommand, ProcessSignal, TOOLS},
    journal::Process,
    oracle::OVERDUE_AFTER,
};
use protocol::api::{self, Api, ApiKey};
use proxy::{
    Direction, Effect, When,
    rejection::{self, Rejection, Selection},
    subjects::Subjects,
};
use scenario::{
    ErrorClaim, NodeSelector, TimeSpan, TimelineStep, WorkloadKind,
    condition::Measure,
    fault::{FaultKind, ProcessEffect, TargetKind},
};
use sim::external::StartedFault;
use std::time::Duration;

/// The messages of one API, of one instance or of all.
#[derive(Clone)]
struct MessageFilter {
    api: ApiKey,
    instance: Option<usize>,
    selection: Selection,
}

/// A request, or its response.
#[derive(Clone)]
pub struct MessageKey {
    pub api: &'static Api,
    pub process: Process,
    /// Its index in the journal, if it concerns the input.
    pub entry: Option<usize>,
    pub subjects: Subjects,
    /// Whether it has nothing to do with the input. Only a fault that names its topic affects it.
    pub is_unrelated: bool,
    /// Whether it is a ShareFetch that acknowledges input. Conditions and faults also take it for a ShareAcknowledge.
    pub is_piggybacked: bool,
}

impl MessageKey {
    /// Returns the APIs for which the message counts.
    pub fn counts_as(&self) -> impl Iterator<Item = ApiKey> {
        let own = (!self.is_unrelated).then_some(self.api.key);
        own.into_iter().chain(self.is_piggybacked.then_some(api::SHARE_ACKNOWLEDGE))
    }
}

impl MessageFilter {
    fn matches(&self, message: &MessageKey) -> bool {
        let is_named = self.api == message.api.key && self.selection.topic.is_some();
        (is_named || message.counts_as().any(|api| api == self.api))
            && self.instance.is_none_or(|own| own == message.process.instance)
            && self.selection.matches(&message.subjects)
    }
}

/// A fault that delays messages until it ends.
pub struct Hold {
    pub fault: usize,
    pub has_ended: bool,
    step: usize,
    filter: MessageFilter,
    direction: Direction,
    delay: Duration,
    /// Whether a request reaches the broker although its process has ended, as one that has left the host does.
    outlives_process: bool,
    has_fired: bool,
}

impl Hold {
    /// Returns whether it is keeping messages back for so long that a client may give them up, as in an outage.
    fn is_outage_under_way(&self) -> bool {
        self.has_fired && !self.has_ended && !self.outlives_process && self.delay >= OVERDUE_AFTER
    }
}

/// A fault that waits for a message.
pub struct ArmedFault {
    step: usize,
    filter: MessageFilter,
    when: When,
    effect: Effect,
    /// What is still to be done to the cluster before the message gets its error.
    claim: ErrorClaim,
    /// For how long the following messages get it too. Zero unless it is an outage.
    lasts: Duration,
    /// The process of the first message, the time of that, and of the latest.
    hit: Option<(Process, Duration, Duration)>,
}

impl ArmedFault {
    fn is_over(&self) -> bool {
        self.hit.is_some_and(|(_, first, _)| now() >= first + self.lasts)
    }
}

impl State {
    /// Returns the fault that delays a message, and the delay.
    pub(super) fn meet_hold(&mut self, direction: Direction, message: &MessageKey) -> Option<(usize, Duration)> {
        let applies = |hold: &&mut Hold| !hold.has_ended && hold.direction == direction && hold.filter.matches(message);
        let hold = self.holds.iter_mut().filter(applies).max_by_key(|hold| hold.delay)?;
        if !std::mem::replace(&mut hold.has_fired, true) {
            self.journal.hit(now(), message.process, (message.api, message.entry), "is delayed".into());
        }
        if let Some(exchange) = message.entry.and_then(|entry| self.journal.exchange_mut(entry)) {
            exchange.is_hit |= message.api.key == api::PRODUCE;
        }
        Some((hold.fault, hold.delay))
    }

    /// Returns whether a request is to reach the broker although its process has ended.
    pub(super) fn outlives_process(&self, request: &MessageKey) -> bool {
        self.holds.iter().any(|hold| hold.outlives_process && !hold.has_ended && hold.filter.matches(request))
    }

    /// Returns what the error that a request is about to get says of the cluster, unless that has been made true.
    pub(super) fn take_claim(&mut self, request: &MessageKey) -> Option<ErrorClaim> {
        let armed = self.armed.iter_mut().find(|it| it.claim != ErrorClaim::Nothing && it.filter.matches(request))?;
        Some(std::mem::replace(&mut armed.claim, ErrorClaim::Nothing))
    }

    /// Keeps a request, and those like it, from an error that could not be made true. Its step has then not happened.
    pub(super) fn disarm(&mut self, request: &MessageKey) {
        let unmet = self.armed.iter_mut().filter(|it| it.hit.is_none() && it.filter.matches(request));
        for armed in unmet {
            armed.filter.instance = Some(TOOLS);
        }
    }

    /// Returns the effect of the first armed fault that has one on a message.
    pub(super) fn fire(
        &mut self,
        message: &MessageKey,
        has_effect: &dyn Fn(When, &Effect, &Selection) -> bool,
    ) -> Option<Effect> {
        let applies = |it: &ArmedFault| {
            !it.is_over() && it.filter.matches(message) && has_effect(it.when, &it.effect, &Selection::default())
        };
        let at = now();
        let index = self.armed.iter().position(applies)?;
        let armed = &mut self.armed[index];
        let (process, first, _) = armed.hit.unwrap_or((message.process, at, at));
        let mut effect = "loses its response".to_owned();
        if let Effect::Error(Rejection { code, .. }) = &armed.effect {
            effect = format!("gets {}", code.name());
            let is_permanent = !code.is_retriable() && ErrorClaim::of(*code) != ErrorClaim::MemberRemoved;
            if is_permanent || !armed.lasts.is_zero() {
                self.may_stop.insert(message.process);
            }
        }
        if armed.hit.replace((process, first, at)).is_none() {
            self.journal.hit(at, process, (message.api, message.entry), effect);
            self.journal.outage_ends_at = self.journal.outage_ends_at.max(at + armed.lasts);
        }
        if let Some(exchange) = message.entry.and_then(|entry| self.journal.exchange_mut(entry)) {
            exchange.is_hit = true;
        }
        self.journal.progress(at);
        Some(armed.effect.clone())
    }

    /// Returns the steps whose fault no message has met.
    pub(super) fn steps_without_effect(&self) -> Vec<usize> {
        let idle_holds = self.holds.iter().filter(|hold| !hold.has_fired).map(|hold| hold.step);
        let unmet = self.armed.iter().filter(|armed| armed.hit.is_none()).map(|armed| armed.step);
        idle_holds.chain(unmet).chain(self.calls.steps_without_effect()).collect()
    }

    pub(super) fn is_in_outage(&self) -> bool {
        self.armed.iter().any(|armed| armed.hit.is_some() && !armed.is_over())
            || self.holds.iter().any(Hold::is_outage_under_way)
            || self.calls.is_in_outage()
    }

    /// Returns whether a process was still sending its writes in the last quarter of an outage, and has survived it.
    pub(super) fn has_outlasted_outage(&self) -> bool {
        let is_retriable = |it: &&ArmedFault| matches!(&it.effect, Effect::Error(error) if error.code.is_retriable());
        self.armed.iter().filter(|armed| armed.filter.api == api::PRODUCE).filter(is_retriable).any(
            |ArmedFault { hit, lasts, .. }| {
                hit.is_some_and(|(process, first, last)| {
                    last > first + *lasts * 3 / 4 && self.journal.is_alive(process)
                })
            },
        )
    }
}

const UNSUPPORTED: &str = "a service cannot get this fault";

impl Shared {
    pub(super) fn begin_fault(&self, state: &mut State, index: usize) -> Result<StartedFault, &'static str> {
        let step = &self.scenario.timeline[index];
        let kind = step.fault.ok_or("the step has no fault")?;
        let mut instance = match step.node {
            Some(NodeSelector::Service(number)) => Some(number as usize),
            _ => step.when.as_ref().and_then(|when| match state.calls.counter(when.measure()) {
                Some(counter) => counter.latest_instance,
                None if matches!(when.measure(), Measure::Exposed(_)) => state.journal.last_hit_instance(),
                None => state.traffic.sender(when.measure()),
            }),
        };
        state.last_fault += 1;
        let description = match kind.target() {
            TargetKind::Client => {
                let picked = (step.amount().unwrap_or(1) - 1).rem_euclid(self.service.clients.into()) as usize + 1;
                self.inject_process_fault(state, kind.effects().process, *instance.get_or_insert(picked))?
            }
            TargetKind::Messages => match step.call_api() {
                Some(api) => state.inject_call_fault(api.clone(), index, step, instance),
                None => inject_message_fault(state, kind, (index, step), instance)?,
            },
            _ if kind == FaultKind::AbortedInput => {
                state.aborts_due += 1;
                instance = None;
                "write input in a transaction, and abort it".into()
            }
            _ => return Err(UNSUPPORTED),
        };
        let before = self.scenario.clients().take_while(|load| load.kind() != WorkloadKind::Service).count();
        let client = instance.map(|number| (before + number) as i32);
        let ending = match (kind.effects().process, instance) {
            (ProcessEffect::Paused, Some(number)) => Some(format!("service {number} resumes")),
            (ProcessEffect::Killed | ProcessEffect::Restarted, Some(number)) => {
                Some(format!("service {number} may start again"))
            }
            (ProcessEffect::None, _) => step.duration.map(|_| format!("the fault ends: {description}")),
            _ => None,
        };
        Ok(StartedFault { id: state.last_fault, description, ending, client })
    }

    fn inject_process_fault(
        &self,
        state: &mut State,
        effect: ProcessEffect,
        instance: usize,
    ) -> Result<String, &'static str> {
        let own = &mut state.instances[instance];
        let fault = Some(state.last_fault);
        if !state.journal.instances[&instance].is_running || own.has_been_stopped {
            return Err("the instance is not running");
        }
        let (signal, description) = match effect {
            ProcessEffect::None | ProcessEffect::Slow | ProcessEffect::RemovedFromQuorum => return Err(UNSUPPORTED),
            ProcessEffect::Paused | ProcessEffect::Restarted if own.paused_by.is_some() => {
                return Err("the instance is paused");
            }
            ProcessEffect::Paused => {
                own.paused_by = fault;
                own.actions.push_back(InstanceAction::Paused);
                (ProcessSignal::Stop, format!("service {instance} is paused"))
            }
            ProcessEffect::Restarted => {
                own.stopped_by = fault;
                own.has_been_stopped = true;
                own.actions.push_back(InstanceAction::Terminated);
                (ProcessSignal::Terminate, format!("service {instance} gets SIGTERM"))
            }
            ProcessEffect::Killed | ProcessEffect::Lost => {
                let is_for_good = effect == ProcessEffect::Lost;
                if is_for_good && state.journal.instances.values().filter(|status| !status.is_finished).count() == 1 {
                    return Err("no other instance is left");
                }
                own.stopped_by = fault;
                own.has_been_stopped = true;
                own.paused_by = None;
                state.sever(instance);
                state.journal.instance(instance).is_finished = is_for_good;
                (
                    ProcessSignal::Kill,
                    format!("service {instance} is killed{}", if is_for_good { " for good" } else { "" }),
                )
            }
        };
        self.command(HostCommand::Signal { instance, signal });
        Ok(description)
    }

    /// Restarts the processes that have had a permanent error or an outage, as an operator would once they have stopped working.
    /// Returns whether there were any.
    pub(super) fn restart_stopped(&self, state: &mut State) -> bool {
        let mut stopped = std::mem::take(&mut state.may_stop);
        let may_have_work = state.journal.may_have_outbox() || !state.journal.has_passed_all();
        stopped.retain(|process| state.journal.is_alive(*process) && may_have_work);
        for Process { instance, .. } in stopped.iter().copied() {
            state.instances[instance].has_been_stopped = true;
            state.sever(instance);
            state.journal.note(now(), format!("restarts service {instance}, in case it has stopped after its error"));
            state.journal.restarted_at = Some(now());
            state.disturb();
            self.command(HostCommand::Signal { instance, signal: ProcessSignal::Kill });
        }
        !stopped.is_empty()
    }

    pub(super) fn end_fault(&self, state: &mut State, fault: usize) {
        let ends_outage = state.holds.iter().any(|hold| hold.fault == fault && hold.is_outage_under_way());
        if ends_outage || state.calls.is_long_hold(fault) {
            let journal = &state.journal;
            state.may_stop.extend(journal.instances.keys().map(|instance| journal.process_of(*instance)));
        }

        state.calls.end_fault(fault);
        for hold in state.holds.iter_mut().filter(|hold| hold.fault == fault) {
            hold.has_ended = true;
        }
        for (instance, own) in state.instances.iter_mut().enumerate() {
            own.stopped_by.take_if(|id| *id == fault);
            if own.paused_by.take_if(|id| *id == fault).is_some() {
                self.command(HostCommand::Signal { instance, signal: ProcessSignal::Continue });
                // It must show that it still works, which also waits for whatever a zombie does first.
                state.journal.release(instance);
                state.journal.note(now(), format!("resumes service {instance}"));
            }
        }
    }
}

fn inject_message_fault(
    state: &mut State,
    kind: FaultKind,
    (index, step): (usize, &TimelineStep),
    instance: Option<usize>,
) -> Result<String, &'static str> {
    let api = step.api_key().and_then(api::find).expect("the scenario was validated");
    let selection = Selection { topic: step.topic.clone(), ..Selection::default() };
    let filter = MessageFilter { api: api.key, instance, selection: selection.clone() };
    let whose = instance.map_or("the service".into(), |instance| format!("service {instance}"));
    let whose = whose + &step.topic.as_ref().map_or(String::new(), |topic| format!(" for '{topic}'"));
    let lasts = step.duration.unwrap_or_default();
    let mut arm = |when, effect, claim| {
        let step = index;
        let filter = filter.clone();
        let lasts = lasts.0;
        state.armed.push(ArmedFault { step, filter, when, effect, claim, lasts, hit: None });
    };
    match kind {
        FaultKind::LoseResponse => {
            arm(When::After, Effect::Close, ErrorClaim::Nothing);
            Ok(format!("lose a response to {} of {whose}", api.name))
        }
        FaultKind::RejectRequest
            if !rejection::only_reads(api) && !rejection::can_withhold(api, step.topic.is_some()) =>
        {
            Err("a request of this API cannot be rejected before it takes effect")
        }
        FaultKind::RejectRequest => {
            let code = step.error_code().expect("the scenario was validated");
            let claim = ErrorClaim::of(code);
            let when = if claim == ErrorClaim::Appended { When::After } else { When::Before };
            arm(when, Effect::Error(Rejection { code, selection }), claim);
            Ok(match lasts.0.is_zero() {
                true => format!("reject the next {} of {whose} with {}", api.name, code.name()),
                false => format!("reject each {} of {whose} with {} for {lasts}", api.name, code.name()),
            })
        }
        FaultKind::HoldRequests | FaultKind::HoldAnswers | FaultKind::LateRequests => {
            let (direction, messages) = if kind != FaultKind::HoldAnswers {
                (Direction::Request, "requests")
            } else {
                (Direction::Response, "responses")
            };
            let fault = state.last_fault;
            let delay = TimeSpan::millis(step.amount().unwrap_or_default().unsigned_abs());
            let hold = Hold {
                fault,
                has_ended: false,
                step: index,
                filter,
                direction,
                delay: delay.0,
                outlives_process: kind == FaultKind::LateRequests,
                has_fired: false,
            };
            state.holds.push(hold);
            Ok(format!("hold the {} {messages} of {whose} for up to {delay}", api.name))
        }
        _ => Err(UNSUPPORTED),
    }
}

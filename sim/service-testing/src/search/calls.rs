//! Pure. Plans the faults of a service's calls to a webhook or a database.
//!
//! Each operation gets its own faults, so a crash between any two writes is tried. Where the calls show ids, a fault
//! waits for that of one input: a count would be used up by the polls of an idle service.

use super::{DELAY_MS, DOWNTIME_MS, ORDINALS, Plan, Planner, Stage, exposure::OUTAGE_STATUS};
use scenario::{
    CallApi, CountedCalls, InjectedError, Peer, StepApi, TimeSpan, TimelineStep, condition::Measure, fault::FaultKind,
};
use sim::{
    external::{CallEffect, CallProfile},
    search::swarm::KeyedRng,
};

/// How many requests in a row get each fault if nothing distinguishes them. That covers a transaction with two writes.
const UNKNOWN_REQUESTS: u64 = 4;
/// How many of the calls with one operation for one input get each fault.
const CALLS_OF_INPUT_MAX: u64 = 4;
/// A server's failure, and the one error of the 4xx class that asks for a retry (RFC 6585).
const WEBHOOK_STATUSES: [u16; 2] = [500, 429];

/// One of the calls with an operation.
struct CallSite<'a> {
    call: &'a CallProfile,
    ordinal: u64,
    /// The input whose id takes the place of the ordinal, in each message that has it.
    record: Option<u32>,
    /// Which of the calls for that input it is, from 1.
    occurrence: u64,
}

impl CallSite<'_> {
    fn step(&self, counted: CountedCalls, fault: FaultKind) -> TimelineStep {
        let nth = if counted.record.is_some() { self.occurrence } else { self.ordinal };
        let when = Measure::Calls(counted).at_least(nth as i64);
        let step = TimelineStep { when: Some(when), fault: Some(fault), optional: true, ..TimelineStep::default() };
        match fault {
            FaultKind::ClientKill => TimelineStep { duration: Some(TimeSpan::millis(DOWNTIME_MS)), ..step },
            _ => TimelineStep { api: Some(StepApi::Call(self.call.api.clone())), ..step },
        }
    }

    fn before(&self, fault: FaultKind) -> TimelineStep {
        let record = self.record.filter(|number| self.call.sent.contains(number));
        self.step(CountedCalls { api: self.call.api.clone(), counts_responses: false, record }, fault)
    }

    fn after(&self, fault: FaultKind) -> TimelineStep {
        self.step(CountedCalls { api: self.call.api.clone(), counts_responses: true, record: self.record }, fault)
    }

    fn hold(&self, delay: TimeSpan) -> TimelineStep {
        TimelineStep { delay: Some(delay), duration: Some(delay), ..self.before(FaultKind::HoldRequests) }
    }

    /// Returns each fault of this one call, with the words that precede the call in its name.
    fn faults(&self) -> Vec<(String, TimelineStep)> {
        let cut = self.before(FaultKind::RejectRequest);
        let mut faults = Vec::new();
        if self.call.api.peer == Peer::Webhook {
            for status in WEBHOOK_STATUSES {
                faults.push((
                    format!("status {status} for"),
                    TimelineStep { error: Some(InjectedError::Status(status)), ..cut.clone() },
                ));
            }
        }
        faults.push(("kill after".into(), self.after(FaultKind::ClientKill)));
        faults.push(("cut".into(), cut));
        if self.call.effect.may_last() {
            faults.push(("kill before".into(), self.before(FaultKind::ClientKill)));
            faults.push(("lose the response to".into(), self.after(FaultKind::LoseResponse)));
            faults.push(("delay".into(), self.hold(TimeSpan::millis(DELAY_MS))));
        }
        faults
    }
}

/// Returns the calls with one operation that get faults in a pass.
fn sites_of(call: &CallProfile, pass: usize) -> Vec<CallSite<'_>> {
    if call.effect == CallEffect::Unknown {
        // The first requests may be those of a login.
        let first = 1 + call.count / 4 + pass as u64 * UNKNOWN_REQUESTS;
        let ordinals = (first..=call.count).take(UNKNOWN_REQUESTS as usize);
        return ordinals.map(|ordinal| CallSite { call, ordinal, record: None, occurrence: 1 }).collect();
    }
    let Some(ordinal) = ORDINALS.into_iter().filter(|nth| *nth <= call.count).nth(pass) else { return Vec::new() };
    // The first choice has commits before it, and input after it.
    let records = &call.answered;
    let mut places = vec![records.len() / 3, 0, records.len().saturating_sub(1)];
    places.dedup();
    let record = places.get(pass).and_then(|place| records.get(*place)).copied();
    let mut sites = vec![CallSite { call, ordinal, record, occurrence: 1 }];

    // Calls with one name may come from different code, such as a POST that charges and a POST that notifies.
    // Within a transaction they fail together.
    if pass == 0
        && call.effect != CallEffect::Writes
        && let Some((number, count)) = most_repeated(call)
    {
        for occurrence in 2..=count.min(CALLS_OF_INPUT_MAX) {
            sites.push(CallSite { call, ordinal, record: Some(number), occurrence });
        }
    }
    sites
}

/// Returns an input with the most calls, and their count. If there is a choice, other inputs precede and follow it.
fn most_repeated(call: &CallProfile) -> Option<(u32, u64)> {
    let most = call.repeated.iter().map(|(_, count)| *count).max()?;
    let candidates = Vec::from_iter(call.repeated.iter().filter(|(_, count)| *count == most));
    Some(*candidates[candidates.len() / 3])
}

impl Planner<'_> {
    /// Returns the calls that get faults in a pass. Those that change something come first.
    fn call_sites(&self, pass: usize) -> Vec<CallSite<'_>> {
        let mut sites = Vec::new();
        for call in &self.profile.calls {
            if call.api.peer != Peer::Http {
                sites.extend(sites_of(call, pass));
            }
        }
        sites.sort_by_key(|site| !site.call.effect.may_last());
        sites
    }

    pub(super) fn calls(&self, pass: usize) -> Vec<Plan> {
        let mut plans = Vec::new();
        for site in self.call_sites(pass) {
            for (fault, step) in site.faults() {
                plans.push(self.plan_at_call(&fault, &site, pass, vec![step]));
            }
            if pass == 0 {
                plans.push(self.outage_from(&site));
            }
        }
        if pass == 0 {
            let mut operations = self.call_sites(pass);
            operations.dedup_by_key(|site| site.call);
            plans.extend(operations.iter().flat_map(|site| self.exposures_of_call(site)));
        }
        plans
    }

    fn plan_at_call(&self, fault: &str, site: &CallSite<'_>, pass: usize, steps: Vec<TimelineStep>) -> Plan {
        let operation = match site.occurrence {
            1 => format!("{fault} {}", site.call.api),
            later => format!("{fault} {} {later}", site.call.api),
        };
        let name = match site.record {
            Some(number) => format!("{operation} of input {number}"),
            None => format!("{operation} {}", site.ordinal),
        };
        let kind = match site.call.effect {
            CallEffect::Unknown => format!("{operation} {}", site.ordinal - pass as u64 * UNKNOWN_REQUESTS),
            CallEffect::Reads | CallEffect::Writes | CallEffect::Commits => operation,
        };
        // A call that only some inputs have, or none, may be a timer's or depend on how the input is batched.
        let may_not_fire = site.occurrence > 1 || site.call.sent.len() < self.base.input_count();
        Plan { may_not_fire, ..self.plan_for(site, kind, name, steps) }
    }

    /// A call of the service's start usually precedes the timeline, so a search can pass without its faults.
    fn plan_for(&self, site: &CallSite<'_>, kind: String, name: String, steps: Vec<TimelineStep>) -> Plan {
        let is_of_start = site.call.is_of_start;
        let plan = Plan::new(Stage::Calls, (!is_of_start).then_some(kind), name, self.with_timeline(steps));
        Plan { opens_run: is_of_start, ..plan }
    }

    /// Returns the plan in which a whole peer is out, from this call on.
    fn outage_from(&self, site: &CallSite<'_>) -> Plan {
        let peer = site.call.api.peer;
        let all_calls = StepApi::Call(CallApi::all_of(peer));
        let time = self.outage_of(&all_calls);
        let outage = TimelineStep {
            api: Some(all_calls),
            error: (peer == Peer::Webhook).then_some(InjectedError::Status(OUTAGE_STATUS)),
            duration: Some(time),
            ..site.before(FaultKind::RejectRequest)
        };
        self.plan_at_call(&format!("{time} outage from"), site, 0, vec![outage])
    }

    /// Returns the plans that keep back the calls with one operation, if they change anything.
    fn exposures_of_call(&self, site: &CallSite<'_>) -> Vec<Plan> {
        if !site.call.effect.may_last() {
            return Vec::new();
        }
        let all = self.exposures_of(&site.call.api.to_string(), &site.before(FaultKind::HoldRequests));
        let may_not_fire = site.call.sent.len() < self.base.input_count();
        let plan = |(name, steps): (String, _)| Plan { may_not_fire, ..self.plan_for(site, name.clone(), name, steps) };
        all.into_iter().map(plan).collect()
    }

    /// Draws a fault of a call for a combination, unless the service makes none.
    pub(super) fn draw_call_step(&self, draws: &KeyedRng, nth: u64) -> Option<TimelineStep> {
        let mut sites: Vec<CallSite<'_>> = (0..ORDINALS.len()).flat_map(|pass| self.call_sites(pass)).collect();
        sites.retain(|site| !site.call.is_of_start);
        let steps: Vec<TimelineStep> = sites.iter().flat_map(CallSite::faults).map(|(_, step)| step).collect();
        (!steps.is_empty()).then(|| draws.pick("call-fault", nth, &steps).clone())
    }
}

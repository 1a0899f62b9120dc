//! Pure. Plans the faults of a search from what a service does without faults.
//!
//! Faults that are tied to requests find far more than faults that are tied to the clock, and their failures repeat
//! (Meiklejohn et al., "Service-Level Fault Injection Testing", 2021). Single faults come first, because a kill excuses
//! the duplicates that another fault causes. Each kind of fault is tried once before any is tried at a second request:
//! a `pass` is the place of that request in the order in which they are tried.

mod calls;
mod error_paths;
mod errors;
mod exposure;
mod order;

pub(crate) use error_paths::FOLLOWED_BY;
pub(crate) use exposure::awaits_exposure;

use crate::input;
use client::PartitionName;
use errors::{ApiErrors, errors_of};
use protocol::{
    api::{self, API_TABLE, ApiKey},
    error_code::ErrorCode,
    ids::PartitionIndex,
};
use scenario::{
    Budget, DeliverySemantics, Generated, InjectedError, NodeSelector, Scenario, ServiceWorkload, StepApi, TimeSpan,
    TimelineStep, Workload, api_name,
    condition::{Condition, Measure},
    fault::FaultKind,
    open_question::Waiver,
};
use serde::Deserialize;
use sim::{external::ServiceProfile, search::swarm::KeyedRng};
use std::time::Duration;

/// The name of the failure of a service that makes no progress.
pub const STALLED: &str = "stalled";

/// The name of a run without faults.
pub(crate) const NO_FAULT: &str = "no fault";

/// The APIs that decide the fate of a record.
const DECISIVE: [ApiKey; 5] =
    [api::PRODUCE, api::OFFSET_COMMIT, api::SHARE_ACKNOWLEDGE, api::TXN_OFFSET_COMMIT, api::END_TXN];
/// The other APIs that a service uses for each batch. It uses the rest when it starts, or on a timer.
const OF_EACH_BATCH: [ApiKey; 4] = [api::FETCH, api::SHARE_FETCH, api::ADD_PARTITIONS_TO_TXN, api::ADD_OFFSETS_TO_TXN];
/// The requests at which to inject a fault. The second comes first, because the first meets a group without offsets.
const ORDINALS: [u64; 3] = [2, 1, 3];
const DOWNTIME_MS: u64 = 100;
/// Longer than the default `heartbeat.interval.ms`, by which the other members learn of a rebalance, and the rebalance.
const REBALANCE_MS: u64 = 5_000;
/// Three heartbeats of the consumer protocol, in which the other members take over the partitions of one that has left.
const TAKEOVER_MS: u64 = 1_500;
/// Longer than the default `auto.commit.interval.ms`.
const COMMIT_INTERVAL_MS: u64 = 6_500;
/// The least time that a timeline has beyond its longest fault, and the longest that a late request waits for a restart.
const TIMELINE_MS: u64 = 64_000;
/// Long enough for the producer to send further requests.
const OVERTAKE_MS: u64 = 400;
/// Longer than a poll waits, and shorter than any default request timeout.
const DELAY_MS: u64 = 2_000;
/// The default outage of Produce, which exceeds aiokafka's and KafkaJS's retries, and that of the other APIs.
const OUTAGES_MS: [u64; 2] = [45_000, 15_000];
/// Longer than the controller takes to replace a leader.
const FAILOVER_MS: u64 = 3_500;
const CLUSTER_FAULTS: [FaultKind; 9] = [
    FaultKind::Isolate,
    FaultKind::Kill,
    FaultKind::PowerLoss,
    FaultKind::Pause,
    FaultKind::Restart,
    FaultKind::ClientCut,
    FaultKind::DiskStall,
    FaultKind::DiskFull,
    FaultKind::DiskError,
];

/// The part of a search that a plan belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// Kills and restarts of the service.
    Process,
    /// Delays, lost responses, errors and outages of each API that it uses.
    Requests,
    /// Kills, cuts, lost responses and outages at each call to a webhook or a database.
    Calls,
    /// Faults of a broker.
    Cluster,
    /// Rebalances and zombies, which need several instances.
    Rebalances,
    /// Faults of the writes that only another fault provokes.
    ErrorPaths,
    /// Several faults of the service and of the cluster, drawn from a seed.
    Combinations,
}

/// One fault of a search, or one combination. It gets a round of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The part of the search.
    pub stage: Stage,
    /// What it has in common with the plans that inject the same fault at another request. A search can pass
    /// without the plans that have none.
    pub kind: Option<String>,
    /// Its faults in a few words.
    pub name: String,
    /// Whether its fault waits for a request that the service need not send: after a restart, or in every run.
    pub may_not_fire: bool,
    /// Whether it must be the first round of a run, because earlier input may keep its fault from showing anything.
    pub opens_run: bool,
    /// About how long its round takes, if it has a single fault.
    pub time: Duration,
    /// The scenario of a run with only this round, with its seed. Every step is optional, and the first has the fault
    /// that the plan is about.
    pub scenario: Scenario,
}

impl Plan {
    pub(crate) fn new(stage: Stage, kind: Option<String>, name: String, scenario: Scenario) -> Self {
        Self { stage, kind, name, may_not_fire: false, opens_run: false, time: Duration::ZERO, scenario }
    }

    /// Returns whether a name in `--only` is that of this plan, or of one that follows from it.
    pub(crate) fn is_selected_by(&self, name: &str) -> bool {
        name.split(FOLLOWED_BY).next() == Some(&self.name)
    }

    /// Returns whether a step has this fault.
    fn has(&self, fault: FaultKind) -> bool {
        self.scenario.timeline.iter().any(|step| step.fault == Some(fault))
    }
}

/// A message at which a step happens.
#[derive(Clone, Copy)]
enum Trigger {
    Before(ApiKey, u64),
    After(ApiKey, u64),
}

impl Trigger {
    fn nth(self) -> u64 {
        let (Self::Before(_, nth) | Self::After(_, nth)) = self;
        nth
    }

    fn describe(self) -> String {
        match self {
            Self::Before(api, _) => format!("before {}", api_name(api)),
            Self::After(api, _) => format!("after {}", api_name(api)),
        }
    }

    fn condition(self) -> Condition {
        match self {
            Self::Before(api, nth) => Measure::Requests(api).at_least(nth as i64),
            Self::After(api, nth) => Measure::Responses(api).at_least(nth as i64),
        }
    }

    fn step(self, fault: FaultKind, duration_ms: Option<u64>) -> TimelineStep {
        let when = Some(self.condition());
        let duration = duration_ms.map(TimeSpan::millis);
        TimelineStep { when, fault: Some(fault), duration, optional: true, ..TimelineStep::default() }
    }

    fn on_messages(self, fault: FaultKind, api: ApiKey) -> TimelineStep {
        TimelineStep { api: Some(StepApi::Kafka(api)), ..self.step(fault, None) }
    }

    fn reject(self, api: ApiKey, error: ErrorCode) -> TimelineStep {
        TimelineStep { error: Some(InjectedError::Code(error)), ..self.on_messages(FaultKind::RejectRequest, api) }
    }

    fn kill(self) -> TimelineStep {
        self.step(FaultKind::ClientKill, Some(DOWNTIME_MS))
    }

    fn hold(self, api: ApiKey, delay_ms: u64) -> TimelineStep {
        let delay = TimeSpan::millis(delay_ms);
        TimelineStep { delay: Some(delay), duration: Some(delay), ..self.on_messages(FaultKind::HoldRequests, api) }
    }
}

fn on(node: NodeSelector, step: TimelineStep) -> TimelineStep {
    TimelineStep { node: Some(node), ..step }
}

/// Returns the role of a broker without its partition, for the name of a plan.
fn role_name(node: &NodeSelector) -> String {
    match node {
        NodeSelector::Leader(_) => "leader".into(),
        NodeSelector::ShareCoordinator(_) => "share coordinator".into(),
        other => other.to_string(),
    }
}

/// Returns whether a step rejects all requests of an API for some time, and not just one.
fn is_outage(step: &TimelineStep) -> bool {
    step.fault == Some(FaultKind::RejectRequest) && step.duration.is_some()
}

/// What a search tries, and what it keeps. Each field is set by the option of `gregor sim service` with its name.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SearchOptions {
    /// Whether the input of some runs has aborted transactions even if the service does not promise exactly-once.
    pub aborted_input: bool,
    /// How long an API is out, if not for its default time.
    pub outage: Option<TimeSpan>,
    /// The names of the only plans that run, if there are any.
    pub only: Vec<String>,
    /// The findings that do not keep the search from passing.
    pub accept: Vec<Waiver>,
    /// Whether the search goes on after a failure.
    pub keep_going: bool,
    /// Whether a run that passes gets a directory too.
    pub keep_runs: bool,
}

/// Derives plans from a scenario with a service, and from the requests of its run without faults.
#[derive(Clone, Copy)]
pub struct Planner<'a> {
    /// The scenario, whose timeline the plans replace.
    pub base: &'a Scenario,
    /// The requests of the run without faults.
    pub profile: &'a ServiceProfile,
    /// What the user has asked of the search.
    pub options: &'a SearchOptions,
}

impl Planner<'_> {
    fn service(&self) -> &ServiceWorkload {
        self.base.service().expect("the scenario has a service")
    }

    fn count(&self, trigger: Trigger) -> u64 {
        match trigger {
            Trigger::Before(api, _) => self.profile.requests.get(api_name(api)).copied().unwrap_or(0),
            Trigger::After(api, _) => self.profile.responses.get(api_name(api)).copied().unwrap_or(0),
        }
    }

    /// Returns whether the service has sent a request of an API that conditions count.
    pub(crate) fn uses(&self, api: ApiKey) -> bool {
        self.count(Trigger::Before(api, 1)) > 0
    }

    /// Returns the API by which the service gets its input.
    fn fetch_api(&self) -> ApiKey {
        if self.profile.lock_ms.is_some() { api::SHARE_FETCH } else { api::FETCH }
    }

    /// Returns the API by which the service finishes its input, outside a transaction.
    pub(crate) fn commit_api(&self) -> ApiKey {
        if self.profile.lock_ms.is_some() { api::SHARE_ACKNOWLEDGE } else { api::OFFSET_COMMIT }
    }

    /// Returns the trigger at the request that has this place in [`ORDINALS`], if the service sends that many.
    fn trigger(&self, at: fn(ApiKey, u64) -> Trigger, api: ApiKey, pass: usize) -> Option<Trigger> {
        ORDINALS.into_iter().filter(|nth| *nth <= self.count(at(api, 1))).nth(pass).map(|nth| at(api, nth))
    }

    /// Returns whether the search writes aborted input.
    pub fn tries_aborted_input(&self) -> bool {
        let service = self.service();
        !service.topic.is_empty() && (self.options.aborted_input || service.delivers == DeliverySemantics::ExactlyOnce)
    }

    /// Returns how long the requests of an API fail in its outage.
    pub fn outage_of(&self, api: &StepApi) -> TimeSpan {
        self.options.outage.unwrap_or(TimeSpan::millis(OUTAGES_MS[usize::from(*api != StepApi::Kafka(api::PRODUCE))]))
    }

    fn with_timeline(&self, timeline: Vec<TimelineStep>) -> Scenario {
        let longest = timeline.iter().filter_map(|step| step.duration).max().unwrap_or_default();
        let waits = 2 * self.base.expect.settles_within.unwrap_or_default().0;
        let duration = self.base.duration.max(TimeSpan(TimeSpan::millis(TIMELINE_MS).0 + longest.0 + waits));
        Scenario { timeline, duration, generated: None, ..self.base.clone() }
    }

    /// Returns a plan whose `kind` ends with the API of its trigger.
    fn plan(&self, stage: Stage, kind: String, at: Trigger, steps: impl IntoIterator<Item = TimelineStep>) -> Plan {
        let name = format!("{kind} {}", at.nth());
        Plan::new(stage, Some(kind), name, self.with_timeline(Vec::from_iter(steps)))
    }

    /// Returns the plans with one fault: first one of each kind, the likely and cheap before the others. `alone` plans
    /// for one instance, with which the faults run that need no second. A second would wait for a heartbeat after each
    /// start.
    pub fn enumerate(&self, alone: &Self) -> Vec<Plan> {
        let of_pass = |pass| {
            let stages = [
                alone.calls(pass),
                alone.process(pass),
                alone.requests(pass),
                alone.cluster(pass),
                self.rebalances(pass),
            ];
            alone.in_order(stages.concat())
        };
        let mut all: Vec<Plan> = (0..ORDINALS.len()).flat_map(of_pass).collect();
        all.sort_by_key(|plan| plan.kind.is_none());
        all
    }

    fn process(&self, pass: usize) -> Vec<Plan> {
        // A kill alone can find an early commit too, but only by winning a race, so its failure repeats less often.
        let mut all = if pass == 0 { self.exposures_of_produce() } else { Vec::new() };
        all.extend(self.kill_before_first_commit().filter(|_| pass == 0));
        let mut add = |verb: &str, at: Trigger, step| {
            all.push(self.plan(Stage::Process, format!("{verb} {}", at.describe()), at, [step]));
        };
        let fetch = self.trigger(Trigger::After, self.fetch_api(), pass);
        if let Some(at) = fetch.filter(|_| pass == 0 && self.tries_aborted_input()) {
            add("abort an input transaction", at, at.step(FaultKind::AbortedInput, None));
        }
        let around = |api| [Trigger::Before, Trigger::After].map(|at| self.trigger(at, api, pass));
        for at in DECISIVE.into_iter().flat_map(around).flatten().chain(fetch) {
            add("kill", at, at.kill());
        }
        if let Some((at, lock_ms)) = fetch.zip(self.profile.lock_ms) {
            add("pause until the locks expire", at, at.step(FaultKind::ClientPause, Some(lock_ms + DELAY_MS)));
        }
        if let Some(at) = self.trigger(Trigger::Before, api::PRODUCE, pass).or(fetch) {
            add("SIGTERM", at, at.step(FaultKind::ClientRestart, Some(DOWNTIME_MS)));
        }
        if let Some(at) = self.trigger(Trigger::Before, api::PRODUCE, pass) {
            // It arrives once the next process has begun to write, too late for any look at the output.
            let late = TimelineStep {
                delay: Some(TimeSpan::millis(TIMELINE_MS)),
                until: Some(Measure::Requests(api::PRODUCE).changes()),
                ..at.on_messages(FaultKind::LateRequests, api::PRODUCE)
            };
            all.push(self.plan(Stage::Process, "kill and deliver late its Produce".into(), at, [late, at.kill()]));
        }
        all
    }

    /// Returns the plan that restarts a service whose group has no offsets yet.
    fn kill_before_first_commit(&self) -> Option<Plan> {
        let at = Trigger::After(api::FETCH, 1);
        if !self.profile.joins_group || self.count(at) == 0 {
            return None;
        }
        let name = "kill before the first commit".to_owned();
        Some(Plan { name: name.clone(), opens_run: true, ..self.plan(Stage::Process, name, at, [at.kill()]) })
    }

    /// Returns the topics that are certain to have outputs, unless there is only one.
    fn several_outputs(&self) -> impl Iterator<Item = &String> {
        let service = self.service();
        let has_dead_letters = |topic: &String| {
            let counts = service.expected.as_ref().and_then(|expected| expected.get(topic));
            counts.is_some_and(|counts| (1..=self.base.input_count() as u32).any(|nth| counts.of(&input::id(nth)) > 0))
        };
        let is_written = move |topic: &&String| !service.dead_letter.contains(topic) || has_dead_letters(topic);
        let topics = move || service.output.iter().filter(is_written);
        topics().filter(move |topic| topics().count() > 1 && service.destination_of(topic) == **topic)
    }

    /// Returns the faults of each API that the service uses. Those of the APIs that it uses for each batch come first.
    fn requests(&self, pass: usize) -> Vec<Plan> {
        let used = API_TABLE.iter().filter(|api| self.profile.apis.contains(api.name)).map(|api| api.key);
        let mut all = Vec::new();
        for api in DECISIVE.into_iter().chain(OF_EACH_BATCH) {
            // A Fetch is sent long before its records exist.
            let at = if matches!(api, api::FETCH | api::SHARE_FETCH) { Trigger::After } else { Trigger::Before };
            // Which records a failed write takes with it depends on its place in a batch, so each is a kind of its own.
            let passes = if api != api::PRODUCE { pass..pass + 1 } else { 0..ORDINALS.len() * usize::from(pass == 0) };
            for (pass, at) in passes.filter_map(|pass| Some((pass, self.trigger(at, api, pass)?))) {
                // An outage covers the later requests too.
                let faults =
                    self.faults_of(api, at).into_iter().filter(|(_, steps)| pass == 0 || !is_outage(&steps[0]));
                let plans = faults.map(|(name, steps)| self.plan(Stage::Requests, name, at, steps));
                all.extend(plans.map(|it| {
                    if api == api::PRODUCE && pass > 0 { Plan { kind: Some(it.name.clone()), ..it } } else { it }
                }));
            }
        }
        // A service may check the writes to one topic, and not those to another.
        for topic in self.several_outputs().filter(|_| pass == 0) {
            let at = Trigger::Before(api::PRODUCE, 1);
            for (name, mut steps) in
                self.faults_of(api::PRODUCE, at).into_iter().filter(|(_, steps)| steps[0].duration.is_none())
            {
                steps[0].topic = Some(topic.clone());
                let name = format!("{name} to {topic}");
                all.push(Plan { name: name.clone(), ..self.plan(Stage::Requests, name, at, steps) });
            }
        }
        for api in used.filter(|api| pass == 0 && !DECISIVE.contains(api) && !OF_EACH_BATCH.contains(api)) {
            let Some(at) = self.restart_for(api) else { continue };
            for (name, mut steps) in self.faults_of(api, at) {
                if steps[0].delay.is_some() {
                    steps[0].duration = None;
                    steps[0].until = Some(Measure::Responses(api).changes());
                }
                // A running member sends the next heartbeat by itself.
                let kill = (api != api::HEARTBEAT).then(|| at.kill());
                let name = if kill.is_some() { format!("{name} after a kill") } else { name };
                let steps = steps.into_iter().chain(kill);
                all.push(Plan {
                    name: name.clone(),
                    may_not_fire: true,
                    opens_run: api == api::LIST_OFFSETS,
                    ..self.plan(Stage::Requests, name, at, steps)
                });
            }
        }
        all
    }

    /// Returns where to kill a service so that it uses an API again with input left: after some commits, except that it
    /// asks for the ends of a partition only before the first.
    fn restart_for(&self, api: ApiKey) -> Option<Trigger> {
        let nth = if api == api::LIST_OFFSETS { 1 } else { 2 };
        let is_early = |at: &Trigger| self.count(*at) > 2 && (nth > 1 || matches!(at, Trigger::After(api::FETCH, _)));
        let all = [api::END_TXN, self.commit_api(), self.fetch_api()].map(|api| Trigger::After(api, nth));
        let first = [Trigger::After(self.fetch_api(), 1), Trigger::Before(api::PRODUCE, 1)];
        all.into_iter().find(is_early).or(first.into_iter().find(|at| self.count(*at) > 0))
    }

    /// Returns each fault that a request of an API can get, with its name.
    fn faults_of(&self, api: ApiKey, at: Trigger) -> Vec<(String, Vec<TimelineStep>)> {
        let name = api_name(api);
        let errors = errors_of(api::find(api).expect("the service has used the API"), self.uses(api::END_TXN));
        let reject = |error: ErrorCode| (format!("{} for {name}", error.name()), vec![at.reject(api, error)]);
        let mut all = Vec::from_iter(errors.as_ref().map(|errors| reject(errors.permanent)));
        if api != api::PRODUCE || self.count(Trigger::After(api, 1)) > 0 {
            all.push((format!("lose the response to {name}"), vec![at.on_messages(FaultKind::LoseResponse, api)]));
        }
        if let Some(ApiErrors { retriable, permanent, of_records, fencing }) = errors {
            let (kind, mut steps) = reject(retriable);
            let time = self.outage_of(&StepApi::Kafka(api));
            let outage = |error| vec![TimelineStep { duration: Some(time), ..at.reject(api, error) }];
            if api == api::PRODUCE && self.service().ordered {
                steps.push(at.hold(api, OVERTAKE_MS));
            }
            all.push((kind, steps));
            all.extend(of_records.map(reject));
            all.push((format!("{time} outage of {name}"), outage(retriable)));
            // Only a permanent error exhausts the service's own retries, beyond which it may give a record up.
            let without_acl = (format!("{time} outage by a missing ACL at {name}"), outage(permanent));
            if DECISIVE.contains(&api) {
                all.push(without_acl);
            }
            if let Some(error) = of_records {
                all.push((format!("{time} outage by refused records at {name}"), outage(error)));
            }
            all.extend(fencing.filter(|_| self.profile.joins_group || api == api::END_TXN).map(reject));
        }
        all.push((format!("delay {name}"), vec![at.hold(api, DELAY_MS)]));
        all
    }

    /// Returns each fault of a broker, on the leader that the service is about to use, and the loss of each coordinator.
    fn cluster(&self, pass: usize) -> Vec<Plan> {
        let written = self.trigger(Trigger::Before, api::PRODUCE, pass).and_then(|at| {
            let (topic, index) = self.profile.produced_partitions.get(at.nth() as usize - 1)?.as_ref()?;
            Some((at, PartitionName::new(topic, PartitionIndex(*index))))
        });
        let input = PartitionName::new(&self.service().topic, PartitionIndex(0));
        let read = self.trigger(Trigger::After, self.fetch_api(), pass).map(|at| (at, input.clone()));
        let leader = |(at, tp): &(Trigger, PartitionName), fault| (*at, NodeSelector::Leader(tp.clone()), fault);
        // The other faults at further requests are left to the combinations.
        let faults = CLUSTER_FAULTS.into_iter().take(if pass == 0 { CLUSTER_FAULTS.len() } else { 1 });
        let mut all =
            Vec::from_iter(faults.filter_map(|fault| Some(leader(written.as_ref().or(read.as_ref())?, fault))));
        if pass == 0 {
            all.extend(written.and(read).map(|read| leader(&read, FaultKind::Kill)));
            let acknowledge = self.trigger(Trigger::Before, api::SHARE_ACKNOWLEDGE, 0);
            all.extend(acknowledge.map(|at| (at, NodeSelector::ShareCoordinator(input), FaultKind::Kill)));
            let coordinators = [
                (self.commit_api(), NodeSelector::GroupCoordinator),
                (api::END_TXN, NodeSelector::TransactionCoordinator),
            ];
            for (api, node) in
                coordinators.into_iter().filter(|(api, _)| *api == api::END_TXN || self.profile.joins_group)
            {
                all.extend(self.trigger(Trigger::Before, api, 0).map(|at| (at, node, FaultKind::Kill)));
            }
        }
        let plan = |(at, node, fault): (Trigger, NodeSelector, FaultKind)| {
            let kind = format!("{}: {fault} {}", role_name(&node), at.describe());
            self.plan(Stage::Cluster, kind, at, [on(node, at.step(fault, Some(FAILOVER_MS)))])
        };
        all.into_iter().filter(|_| self.base.cluster.brokers >= 3).map(plan).collect()
    }

    fn rebalances(&self, pass: usize) -> Vec<Plan> {
        let mut all = Vec::new();
        let Some(fetch) = self.trigger(Trigger::After, self.fetch_api(), pass).filter(|_| self.service().clients > 1)
        else {
            return all;
        };
        let before = DECISIVE.into_iter().filter_map(|api| self.trigger(Trigger::Before, api, pass));
        for at in before.chain([fetch]) {
            let kind = format!("pause an instance {}", at.describe());
            all.push(self.plan(Stage::Rebalances, kind, at, [at.step(FaultKind::ClientPause, Some(REBALANCE_MS))]));
        }
        let survivor = NodeSelector::Service(pass as i32 % 2 + 1);
        let other = NodeSelector::Service((pass as i32 + 1) % 2 + 1);
        // With KIP-848, the survivor loses a partition only if it has taken it over before the other returns.
        let takeover_ms = if self.uses(api::CONSUMER_GROUP_HEARTBEAT) { TAKEOVER_MS } else { 0 };
        let restart_ms = DOWNTIME_MS.max(takeover_ms);
        // The hold keeps the survivor in the middle of a batch until it learns of the rebalance.
        let hold = self.uses(api::PRODUCE).then(|| on(survivor, fetch.hold(api::PRODUCE, takeover_ms + REBALANCE_MS)));
        for (verb, fault, downtime) in
            [("restart", FaultKind::ClientRestart, restart_ms), ("kill", FaultKind::ClientKill, REBALANCE_MS)]
        {
            let steps = [on(other.clone(), fetch.step(fault, Some(downtime)))].into_iter().chain(hold.clone());
            let kind = format!("{verb} an instance while another is busy {}", fetch.describe());
            all.push(self.plan(Stage::Rebalances, kind, fetch, steps));
        }
        all
    }

    /// Returns two to four faults that are drawn from a seed. Those of the cluster stay within its fault budget.
    pub fn combination(&self, seed: u64) -> Plan {
        let draws = KeyedRng { seed };
        let steps: Vec<TimelineStep> =
            (0..draws.between("steps", 0, 2, 4)).filter_map(|nth| self.draw_step(&draws, nth)).collect();
        let names: Vec<&str> = steps.iter().filter_map(|step| step.fault).map(FaultKind::name).collect();
        let has_kill = steps.iter().any(|step| step.fault == Some(FaultKind::ClientKill));
        let name = format!("seed {seed}: {}", names.join(", "));
        let scenario = self.with_timeline(steps.clone());
        let mut plan = Plan::new(Stage::Combinations, None, name, scenario);
        plan.scenario.seeds = vec![seed];
        plan.scenario.generated = Some(Generated { budget: Budget::Within, pinned: false });
        let rate_per_s = (self.base.input_count() as u32).div_ceil(3);
        for load in &mut plan.scenario.workloads {
            match load {
                Workload::Service(service) => service.waits_for_timeouts |= has_kill && seed.is_multiple_of(8),
                Workload::Produce(producer) if draws.chance("paced", 0, 35) => {
                    producer.topic_input.lockstep = false;
                    producer.traffic.rate_per_s = rate_per_s;
                }
                _ => {}
            }
        }
        plan
    }

    fn draw_step(&self, draws: &KeyedRng, nth: u64) -> Option<TimelineStep> {
        if nth > 0
            && draws.chance("call", nth, 40)
            && let Some(step) = self.draw_call_step(draws, nth)
        {
            return Some(step);
        }
        let before = DECISIVE.into_iter().map(|api| Trigger::Before(api, 0));
        let after = DECISIVE.into_iter().chain([self.fetch_api()]).map(|api| Trigger::After(api, 0));
        let possible: Vec<Trigger> = before.chain(after).filter(|trigger| self.count(*trigger) > 0).collect();
        let kind = *Some(&possible).filter(|all| !all.is_empty()).map(|all| draws.pick("trigger", nth, all))?;
        let ordinal = draws.between("ordinal", nth, 1, self.count(kind));
        let (at, api) = match kind {
            Trigger::Before(api, _) => (Trigger::Before(api, ordinal), api),
            Trigger::After(api, _) => (Trigger::After(api, ordinal), api),
        };
        let duration_ms = draws.log_between("duration", nth, 200, REBALANCE_MS) / 100 * 100;
        let is_of_cluster = self.base.cluster.brokers >= 3 && (nth == 0 || draws.chance("cluster", nth, 30));
        Some(match draws.draw("fault", nth) % 8 {
            _ if is_of_cluster => {
                on(self.draw_node(draws, nth), at.step(*draws.pick("kind", nth, &CLUSTER_FAULTS), Some(duration_ms)))
            }
            0 | 1 => at.kill(),
            2 => at.step(FaultKind::ClientRestart, Some(DOWNTIME_MS)),
            3 => at.step(FaultKind::ClientPause, Some(duration_ms)),
            4 => at.hold(api, duration_ms),
            5 => {
                let mut faults = self.faults_of(api, at);
                faults.retain(|(_, steps)| steps[0].duration.is_none());
                draws.pick("error", nth, &faults).1[0].clone()
            }
            6 if self.tries_aborted_input() => at.step(FaultKind::AbortedInput, None),
            _ => at.on_messages(FaultKind::LoseResponse, api),
        })
    }

    fn draw_node(&self, draws: &KeyedRng, nth: u64) -> NodeSelector {
        let topic = draws.pick("topic", nth, &self.base.topics);
        match draws.draw("node", nth) % 5 {
            0 if self.profile.joins_group => NodeSelector::GroupCoordinator,
            1 if self.count(Trigger::After(api::END_TXN, 1)) > 0 => NodeSelector::TransactionCoordinator,
            _ => {
                let index = draws.draw("partition", nth) % topic.partitions as u64;
                NodeSelector::Leader(topic.partition(index as i32))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::LazyLock;

    fn base(instances: i32) -> Scenario {
        let text = format!(
            "title = 't'\nduration = '30s'\ntopic = [{{ name = 'in', partitions = 2 }}, {{ name = 'out' }}]\nworkload = [\n\
             {{ kind = 'produce', topic = 'in', lockstep = true }},\n{{ kind = 'service', topic = 'in', command = ['x'], \
             output = ['out'], clients = {instances}, delivers = 'exactly-once', ordered = true }}]"
        );
        Scenario::parse(&text).unwrap()
    }

    fn profile(responses: &[(&str, u64)]) -> ServiceProfile {
        let responses: collections::SortedMap<_, _> =
            responses.iter().map(|(api, count)| ((*api).to_owned(), *count)).collect();
        let produced_partitions =
            vec![Some(("out".to_owned(), 0)); responses.get("Produce").copied().unwrap_or(0) as usize];
        ServiceProfile {
            apis: responses.keys().cloned().collect(),
            requests: responses.clone(),
            responses,
            produced_partitions,
            joins_group: true,
            ..ServiceProfile::default()
        }
    }

    fn planner<'a>(base: &'a Scenario, profile: &'a ServiceProfile) -> Planner<'a> {
        static OPTIONS: LazyLock<SearchOptions> = LazyLock::new(SearchOptions::default);
        Planner { base, profile, options: &OPTIONS }
    }

    #[test]
    fn every_plan_is_a_valid_scenario_with_its_own_name() {
        let all = API_TABLE.iter().filter(|api| api.is_on(api::Plane::Client)).map(|api| (api.name, 6));
        let bases = [base(2), base(1)];
        let profile = profile(&Vec::from_iter(all));
        let [both, alone] = bases.each_ref().map(|base| planner(base, &profile));
        let plans =
            Vec::from_iter(both.enumerate(&alone).into_iter().chain((1..=100).map(|seed| both.combination(seed))));
        for plan in &plans {
            assert_eq!(Scenario::parse(&plan.scenario.to_toml()).as_ref(), Ok(&plan.scenario), "{}", plan.name);
            assert_eq!(plans.iter().filter(|other| other.name == plan.name).count(), 1, "{}", plan.name);
        }
        assert!(plans.iter().any(|plan| plan.scenario.service().unwrap().waits_for_timeouts));
        for plan in plans.iter().filter(|plan| plan.stage != Stage::Combinations) {
            let instances = if plan.stage == Stage::Rebalances { 2 } else { 1 };
            assert_eq!(plan.scenario.service().unwrap().clients, instances, "{}", plan.name);
        }
    }

    #[test]
    fn error_comes_first_when_a_start_is_slow_and_those_of_a_start_last() {
        let base = base(1);
        let used = profile(&["Produce", "Fetch", "OffsetCommit", "OffsetFetch"].map(|api| (api, 6)));
        let first_of_each_kind = |start_ms| {
            let profile = ServiceProfile { start_ms, ..used.clone() };
            let planner = planner(&base, &profile);
            let mut kinds = collections::SortedSet::new();
            let mut plans = planner.enumerate(&planner);
            plans.retain(|plan| kinds.insert(plan.kind.clone()));
            Vec::from_iter(plans.into_iter().map(|plan| plan.name))
        };

        let quick = first_of_each_kind(300);
        let slow = first_of_each_kind(20_000);
        assert_eq!(quick[0], "hold Produce 1 and kill when exposed");
        assert!(slow[..3].iter().all(|name| !name.contains("kill")), "{slow:?}");
        for names in [quick, slow] {
            assert!(names.iter().rev().take(5).all(|name| name.ends_with("OffsetFetch after a kill")), "{names:?}");
        }
    }

    #[test]
    fn one_fault_of_each_family_comes_before_a_second_of_any() {
        let base = base(1);
        let used = profile(&["Produce", "Fetch", "OffsetCommit"].map(|api| (api, 6)));
        let profile = ServiceProfile { start_ms: 20_000, ..used };
        let planner = planner(&base, &profile);
        let plans = planner.enumerate(&planner);

        for family in ["when exposed", "kill before", "outage", "lose the response", "delay", "leader:", "abort"] {
            assert!(plans[..10].iter().any(|plan| plan.name.contains(family)), "{family}");
        }
    }

    #[test]
    fn output_is_kept_back_for_a_whole_outage_and_only_those_rounds_wait_for_exposure() {
        let base = base(1);
        let profile = profile(&[("Produce", 6), ("OffsetCommit", 6)]);
        let planner = planner(&base, &profile);
        let mut plans = planner.enumerate(&planner);
        plans.retain(|plan| plan.scenario.timeline.iter().any(awaits_exposure));

        let faults = plans.iter().map(|plan| &plan.scenario.timeline[0]);
        assert!(faults.into_iter().all(|step| step.duration == Some(TimeSpan::millis(45_000))));
        let expected = ["hold Produce 1", "hold Produce 2", "refuse Produce 2"];
        let names = Vec::from_iter(plans.iter().map(|plan| plan.name.clone()));
        assert_eq!(names, expected.map(|fault| format!("{fault} and kill when exposed")));
    }

    #[test]
    fn provoked_write_fails_in_valid_plans_that_repeat_its_cause() {
        let base = base(1);
        let profile = profile(&[("Produce", 6), ("OffsetCommit", 6)]);
        let planner = planner(&base, &profile);
        let write =
            |topic: &str| sim::external::WriteKind { api: StepApi::Kafka(api::PRODUCE), topic: Some(topic.into()) };

        for cause in planner.enumerate(&planner) {
            assert!(planner.error_paths(&cause, &write("unknown")).is_empty());
            for plan in planner.error_paths(&cause, &write("out")) {
                let steps = &plan.scenario.timeline;
                assert_eq!(Scenario::parse(&plan.scenario.to_toml()).as_ref(), Ok(&plan.scenario), "{}", plan.name);
                assert_eq!(steps[0].topic.as_deref(), Some("out"));
                assert!(cause.scenario.timeline.iter().all(|step| steps.contains(step)), "{}", plan.name);
                assert!(steps.iter().filter(|step| awaits_exposure(step)).count() <= 1, "{}", plan.name);
            }
        }
    }

    #[test]
    fn each_operation_of_database_gets_valid_plans_with_names_of_their_own() {
        use sim::external::{CallEffect, CallProfile};
        let mut base = base(1);
        base.service_mut().unwrap().databases = vec!["localhost:5432".into(), "localhost:27017".into()];
        let call = |api: &str, effect, sent, answered| CallProfile {
            api: api.parse().unwrap(),
            effect,
            count: 24,
            sent,
            answered,
            repeated: vec![],
            is_of_start: false,
        };
        let calls = vec![
            call("Database INSERT orders", CallEffect::Commits, vec![1, 2, 3], vec![1, 2, 3]),
            call("Database SELECT outbox", CallEffect::Reads, vec![], vec![1, 2, 3]),
            CallProfile { repeated: vec![(3, 2)], ..call("Database SET", CallEffect::Commits, vec![3], vec![3]) },
            call("Database2 request", CallEffect::Unknown, vec![], vec![]),
            CallProfile { is_of_start: true, ..call("Database INSERT history", CallEffect::Commits, vec![], vec![]) },
        ];
        let profile = ServiceProfile { calls, ..profile(&[("OffsetCommit", 6)]) };
        let planner = planner(&base, &profile);
        let plans = planner.enumerate(&planner);

        for plan in &plans {
            assert_eq!(Scenario::parse(&plan.scenario.to_toml()).as_ref(), Ok(&plan.scenario), "{}", plan.name);
            assert_eq!(plans.iter().filter(|other| other.name == plan.name).count(), 1, "{}", plan.name);
        }
        let first_of_start = plans.iter().position(|plan| plan.name.contains("history")).unwrap();
        assert!(plans[first_of_start..].iter().all(|plan| plan.name.contains("history") && plan.kind.is_none()));
        let conditions = plans.iter().filter_map(|plan| plan.scenario.timeline[0].when.as_ref());
        let has_condition = |text: &str| conditions.clone().any(|condition| condition.to_string() == text);
        assert!(has_condition("responses(Database SELECT outbox) has 2"));
        assert!(has_condition("requests(Database SET) has 3, 2 times"));
        assert!(!has_condition("requests(Database SELECT outbox) has 2"));
    }

    #[test]
    fn share_consumer_gets_faults_at_its_fetches_acknowledgements_and_locks() {
        let used = profile(&["ShareFetch", "ShareAcknowledge", "ShareGroupHeartbeat", "Produce"].map(|api| (api, 6)));
        let base = base(1);
        let profile = ServiceProfile { lock_ms: Some(4_000), ..used };
        let planner = planner(&base, &profile);
        let plans = planner.enumerate(&planner);
        for name in [
            "kill after ShareAcknowledge 2",
            "pause until the locks expire after ShareFetch 2",
            "NOT_LEADER_OR_FOLLOWER for ShareFetch 2",
            "15s outage of ShareGroupHeartbeat after a kill",
            "leader: kill after ShareFetch 2",
            "share coordinator: kill before ShareAcknowledge 2",
        ] {
            let text = plans.iter().find(|plan| plan.name == name).expect(name).scenario.to_toml();
            assert!(Scenario::parse(&text).is_ok() && text.contains("(Share"), "{text}");
        }
    }

    #[test]
    fn records_are_refused_at_each_write_for_each_output_and_in_an_outage() {
        let mut base = base(1);
        let profile = profile(&[("Produce", 6)]);
        base.service_mut().unwrap().output.push("audit".into());
        let mut plans = planner(&base, &profile).requests(0);
        plans.retain(|plan| plan.scenario.timeline[0].error_code() == Some(ErrorCode::InvalidRecord));
        let expected = [
            "INVALID_RECORD for Produce 2",
            "45s outage by refused records at Produce 2",
            "INVALID_RECORD for Produce 1",
            "INVALID_RECORD for Produce 3",
            "INVALID_RECORD for Produce to out",
            "INVALID_RECORD for Produce to audit",
        ];
        assert_eq!(Vec::from_iter(plans.iter().map(|plan| &plan.name)), expected);
    }

    #[test]
    fn each_api_that_the_service_uses_gets_each_fault_and_no_other_api_does() {
        let base = base(1);
        let profile = profile(&[("Fetch", 1), ("OffsetFetch", 1)]);
        let plans = planner(&base, &profile).requests(0);
        let expected = [
            "TOPIC_AUTHORIZATION_FAILED for Fetch 1",
            "lose the response to Fetch 1",
            "NOT_LEADER_OR_FOLLOWER for Fetch 1",
            "15s outage of Fetch 1",
            "delay Fetch 1",
            "GROUP_AUTHORIZATION_FAILED for OffsetFetch after a kill",
            "lose the response to OffsetFetch after a kill",
            "COORDINATOR_LOAD_IN_PROGRESS for OffsetFetch after a kill",
            "15s outage of OffsetFetch after a kill",
            "delay OffsetFetch after a kill",
        ];
        assert_eq!(Vec::from_iter(plans.iter().map(|plan| &plan.name)), expected);
    }
}

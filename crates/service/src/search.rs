//! Pure. Plans the runs of a search from what a service does without faults.
//!
//! Faults that are tied to requests find far more than faults that are tied to the clock, and their failures repeat
//! (Meiklejohn et al., "Service-Level Fault Injection Testing", 2021). Single faults come first, because a kill excuses
//! the duplicates that another fault causes. Each kind of fault is tried once before any is tried at a second request,
//! so that a slow service gets broad coverage.

use scenario::{Budget, DeliverySemantics, Generated, Scenario, TimeSpan, TimelineStep, Workload, WorkloadKind};
use sim::{external::ServiceProfile, search::swarm::KeyedRng};

/// The name of the failure of a service that makes no progress.
pub const STALLED: &str = "stalled";

/// The APIs that decide the fate of a record.
const DECISIVE: [&str; 4] = ["Produce", "OffsetCommit", "TxnOffsetCommit", "EndTxn"];
/// The requests at which to inject a fault. The second comes first, because the first meets a group without offsets.
const ORDINALS: [u64; 3] = [2, 1, 3];
const DOWNTIME_MS: u64 = 100;
/// Longer than the default `heartbeat.interval.ms`, by which the other members learn of a rebalance, and the rebalance.
const REBALANCE_MS: u64 = 5_000;
/// Longer than the default `auto.commit.interval.ms`, and than the `commit.interval.ms` of Kafka Streams.
const COMMIT_INTERVALS_MS: [u64; 2] = [6_500, 32_000];
/// Long enough for the producer to send further requests.
const OVERTAKE_MS: u64 = 400;
/// Longer than the controller takes to replace a leader.
const FAILOVER_MS: u64 = 3_500;
const CLUSTER_FAULTS: [&str; 9] =
    ["kill", "power-loss", "pause", "restart", "isolate", "client-cut", "disk-stall", "disk-full", "disk-error"];

/// The part of a search that a plan belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// One fault at one request.
    SingleFaults,
    /// Rebalances and zombies, which need several instances.
    Rebalances,
    /// Several faults of the service and of the cluster, drawn from a seed.
    Combinations,
}

/// One run of a search.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The part of the search.
    pub stage: Stage,
    /// Its faults in a few words.
    pub name: String,
    /// Whether it is the first single fault of its kind.
    pub is_essential: bool,
    /// The scenario, with its seed. Every step is optional.
    pub scenario: Scenario,
}

/// A message at which a step happens.
#[derive(Clone, Copy)]
enum Trigger {
    Before(&'static str, u64),
    After(&'static str, u64),
}

impl Trigger {
    fn describe(self) -> String {
        match self {
            Self::Before(api, nth) => format!("before {api} {nth}"),
            Self::After(api, nth) => format!("after {api} {nth}"),
        }
    }

    fn condition(self) -> String {
        match self {
            Self::Before(api, nth) => format!("requests({api}) >= {nth}"),
            Self::After(api, nth) => format!("responses({api}) >= {nth}"),
        }
    }

    fn step(self, fault: &str, duration_ms: Option<u64>) -> TimelineStep {
        let (when, duration) = (Some(self.condition()), duration_ms.map(TimeSpan::millis));
        TimelineStep { when, fault: Some(fault.into()), duration, optional: true, ..TimelineStep::default() }
    }

    fn on_messages(self, fault: &str, api: &str) -> TimelineStep {
        TimelineStep { api: Some(api.into()), ..self.step(fault, None) }
    }

    fn hold(self, api: &str, delay_ms: u64) -> TimelineStep {
        let delay = TimeSpan::millis(delay_ms);
        TimelineStep { delay: Some(delay.to_string()), duration: Some(delay), ..self.on_messages("hold-requests", api) }
    }
}

fn on(node: impl Into<String>, step: TimelineStep) -> TimelineStep {
    TimelineStep { node: Some(node.into()), ..step }
}

/// Derives plans from a scenario with a service, and from the requests of its run without faults.
pub struct Planner<'a> {
    /// The scenario, whose timeline the plans replace.
    pub base: &'a Scenario,
    /// The requests of the run without faults.
    pub profile: &'a ServiceProfile,
    /// Whether the input has aborted transactions even if the service does not promise exactly-once.
    pub aborts_input: bool,
}

type Timelines = Vec<(String, Vec<TimelineStep>)>;

impl Planner<'_> {
    fn service(&self) -> &Workload {
        self.base.service().expect("the scenario has a service")
    }

    fn count(&self, trigger: Trigger) -> u64 {
        match trigger {
            Trigger::Before("Produce", _) => self.profile.produce_requests,
            Trigger::Before(api, _) | Trigger::After(api, _) => self.profile.responses.get(api).copied().unwrap_or(0),
        }
    }

    /// Returns the trigger at the request that has this place in [`ORDINALS`], if the service sends that many.
    fn trigger(&self, at: fn(&'static str, u64) -> Trigger, api: &'static str, round: usize) -> Option<Trigger> {
        ORDINALS.into_iter().filter(|nth| *nth <= self.count(at(api, 1))).nth(round).map(|nth| at(api, nth))
    }

    /// Returns whether the search writes aborted input.
    pub fn tries_aborted_input(&self) -> bool {
        let service = self.service();
        !service.topic.is_empty() && (self.aborts_input || service.delivers == DeliverySemantics::ExactlyOnce)
    }

    fn plan(&self, stage: Stage, (name, timeline): (String, Vec<TimelineStep>)) -> Plan {
        let duration = self.base.duration.max(TimeSpan::millis(2 * COMMIT_INTERVALS_MS[1]));
        let mut scenario = Scenario { timeline, duration, generated: None, ..self.base.clone() };
        // With a second member, each start and each kill would wait for a heartbeat.
        if stage == Stage::SingleFaults && self.profile.joins_group {
            scenario.service_mut().into_iter().for_each(|service| service.clients = 1);
        }
        Plan { stage, name, is_essential: false, scenario }
    }

    /// Returns the single faults and the rebalances, in the order in which they run.
    pub fn enumerate(&self) -> Vec<Plan> {
        let (singles, rebalances) = (Stage::SingleFaults, Stage::Rebalances);
        let order = [(singles, 0), (rebalances, 0), (singles, 1), (singles, 2), (rebalances, 1), (rebalances, 2)];
        let of_round = |(stage, round)| {
            let timelines = if stage == singles { self.single_faults(round) } else { self.rebalances(round) };
            let is_essential = (stage, round) == (singles, 0);
            timelines.into_iter().map(move |timeline| Plan { is_essential, ..self.plan(stage, timeline) })
        };
        order.into_iter().flat_map(of_round).collect()
    }

    fn single_faults(&self, round: usize) -> Timelines {
        // A kill alone can find an early commit too, but only by winning a race, so its failure repeats less often.
        let mut all = Timelines::from_iter(self.hold_until_commit(1, 0).filter(|_| round == 0));
        let kill = |at: Trigger| (format!("kill {}", at.describe()), vec![at.step("client-kill", Some(DOWNTIME_MS))]);
        for api in DECISIVE {
            all.extend(self.trigger(Trigger::Before, api, round).map(kill));
            if let Some(at @ Trigger::After(_, nth)) = self.trigger(Trigger::After, api, round) {
                all.push(kill(at));
                all.push((format!("lose the response to {api} {nth}"), vec![at.on_messages("lose-response", api)]));
            }
        }
        let fetch = self.trigger(Trigger::After, "Fetch", round);
        all.extend(fetch.map(kill));
        let produce = self.trigger(Trigger::Before, "Produce", round);
        if let Some(at @ Trigger::Before(api, nth)) = produce {
            let overtaken = self.service().ordered.then(|| at.hold(api, OVERTAKE_MS));
            let steps = overtaken.into_iter().chain([at.on_messages("reject-request", api)]);
            all.push((format!("reject Produce {nth}"), steps.collect()));
        }
        if round == 0 {
            all.extend(self.further_holds());
        }
        if let Some(at) = produce.or(fetch) {
            all.push((format!("SIGTERM {}", at.describe()), vec![at.step("client-restart", Some(DOWNTIME_MS))]));
        }
        if let Some(at) = fetch.filter(|_| round == 0 && self.tries_aborted_input()) {
            let place = if self.profile.reads_uncommitted { 0 } else { all.len() };
            all.insert(place, ("abort an input transaction".into(), vec![at.step("aborted-input", None)]));
        }
        let written = self.profile.produced_partitions.get(round).filter(|tp| !tp.is_empty());
        if let Some(tp) = written.filter(|_| self.base.cluster.brokers >= 3) {
            let (leader, at) = (format!("leader of {tp}"), Trigger::Before("Produce", round as u64 + 1));
            let name = format!("isolate the {leader} {}", at.describe());
            all.push((name, vec![on(leader, at.step("isolate", Some(FAILOVER_MS)))]));
        }
        all
    }

    /// Returns the hold of later output, and that of each topic's: a service may wait for one write and not for another.
    fn further_holds(&self) -> Timelines {
        let mut all = Vec::from_iter(self.hold_until_commit(2, self.profile.commits_before_second_produce));
        let topics = Some(&self.service().output).filter(|topics| topics.len() > 1);
        for topic in topics.into_iter().flatten() {
            let Some((_, mut steps)) = self.hold_until_commit(1, 0) else { break };
            steps[0].topic = Some(topic.clone());
            all.push((format!("hold Produce to {topic} until a commit, then kill"), steps));
        }
        all
    }

    /// Returns the timeline that kills a service as soon as it commits while an output has not left. The hold starts
    /// at the `nth` Produce, which follows that many `commits` in the run without faults.
    fn hold_until_commit(&self, nth: u64, commits: u64) -> Option<(String, Vec<TimelineStep>)> {
        let has = |api| self.count(Trigger::After(api, 1)) > 0;
        // Automatic commits may be on although a short run has seen none, even beside transactions.
        if nth > self.profile.produce_requests || !(has("OffsetCommit") || self.profile.joins_group) {
            return None;
        }
        let (commit, commits_rarely) =
            (Trigger::After("OffsetCommit", commits + 1), !has("OffsetCommit") && !has("EndTxn"));
        let hold = Trigger::Before("Produce", nth).hold("Produce", COMMIT_INTERVALS_MS[usize::from(commits_rarely)]);
        let steps = vec![
            TimelineStep { until: Some(commit.condition()), ..hold },
            commit.step("client-kill", Some(DOWNTIME_MS)),
        ];
        Some((format!("hold Produce {nth} until a commit, then kill"), steps))
    }

    fn rebalances(&self, round: usize) -> Timelines {
        let mut all = Timelines::new();
        let Some(fetch) = self.trigger(Trigger::After, "Fetch", round).filter(|_| self.service().clients > 1) else {
            return all;
        };
        let before = DECISIVE.into_iter().filter_map(|api| self.trigger(Trigger::Before, api, round));
        for at in before.chain([fetch]) {
            all.push((
                format!("pause an instance {}", at.describe()),
                vec![at.step("client-pause", Some(REBALANCE_MS))],
            ));
        }
        let (survivor, other) = (format!("service {}", round % 2 + 1), format!("service {}", (round + 1) % 2 + 1));
        // The hold keeps the survivor in the middle of a batch until it learns of the rebalance.
        let hold = (self.profile.produce_requests > 0).then(|| on(&survivor, fetch.hold("Produce", REBALANCE_MS)));
        for (verb, fault, downtime) in
            [("restart", "client-restart", DOWNTIME_MS), ("kill", "client-kill", REBALANCE_MS)]
        {
            let steps = hold.clone().into_iter().chain([on(&other, fetch.step(fault, Some(downtime)))]);
            all.push((format!("{verb} {other} {}, while {survivor} is busy", fetch.describe()), steps.collect()));
        }
        all
    }

    /// Returns two to four faults that are drawn from a seed. Those of the cluster stay within its fault budget.
    pub fn combination(&self, seed: u64) -> Plan {
        let draws = KeyedRng { seed };
        let steps: Vec<TimelineStep> =
            (0..draws.between("steps", 0, 2, 4)).filter_map(|nth| self.draw_step(&draws, nth)).collect();
        let names: Vec<&str> = steps.iter().filter_map(|step| step.fault.as_deref()).collect();
        let has_kill = names.contains(&"client-kill");
        let mut plan = self.plan(Stage::Combinations, (format!("seed {seed}: {}", names.join(", ")), steps.clone()));
        (plan.scenario.seeds, plan.scenario.generated) = (vec![seed], Some(Generated { budget: Budget::Within }));
        let rate_per_s = (self.base.input_count() as u32).div_ceil(3);
        for load in &mut plan.scenario.workloads {
            match load.kind {
                WorkloadKind::Service => load.waits_for_timeouts |= has_kill && seed.is_multiple_of(8),
                _ if draws.chance("paced", 0, 35) => (load.lockstep, load.rate_per_s) = (false, rate_per_s),
                _ => {}
            }
        }
        plan
    }

    fn draw_step(&self, draws: &KeyedRng, nth: u64) -> Option<TimelineStep> {
        let before = DECISIVE.into_iter().map(|api| Trigger::Before(api, 0));
        let after = DECISIVE.into_iter().chain(["Fetch"]).map(|api| Trigger::After(api, 0));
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
            _ if is_of_cluster => on(
                self.draw_node(draws, nth),
                at.step(draws.pick::<&str>("kind", nth, &CLUSTER_FAULTS), Some(duration_ms)),
            ),
            0 | 1 => at.step("client-kill", Some(DOWNTIME_MS)),
            2 => at.step("client-restart", Some(DOWNTIME_MS)),
            3 => at.step("client-pause", Some(duration_ms)),
            4 => at.hold(api, duration_ms),
            5 if api != "Fetch" => {
                let errors = if api == "Produce" {
                    ["NOT_ENOUGH_REPLICAS", "NOT_LEADER_OR_FOLLOWER"]
                } else {
                    ["NOT_COORDINATOR", "COORDINATOR_LOAD_IN_PROGRESS"]
                };
                TimelineStep {
                    error: Some((*draws.pick("error", nth, &errors)).into()),
                    ..at.on_messages("reject-request", api)
                }
            }
            6 if self.tries_aborted_input() => at.step("aborted-input", None),
            _ => at.on_messages("lose-response", api),
        })
    }

    fn draw_node(&self, draws: &KeyedRng, nth: u64) -> String {
        let topic = draws.pick("topic", nth, &self.base.topics);
        match draws.draw("node", nth) % 5 {
            0 if self.profile.joins_group => "group coordinator".into(),
            1 if self.count(Trigger::After("EndTxn", 1)) > 0 => "transaction coordinator".into(),
            _ => format!("leader of {}-{}", topic.name, draws.draw("partition", nth) % topic.partitions as u64),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let produce_requests = responses.get("Produce").copied().unwrap_or(0);
        let produced_partitions = vec!["out-0".into(); produce_requests as usize];
        ServiceProfile {
            responses,
            produce_requests,
            produced_partitions,
            joins_group: true,
            ..ServiceProfile::default()
        }
    }

    #[test]
    fn every_plan_is_a_valid_scenario_with_its_own_name() {
        let (base, profile) =
            (base(2), profile(&DECISIVE.into_iter().chain(["Fetch"]).map(|api| (api, 6)).collect::<Vec<_>>()));
        let planner = Planner { base: &base, profile: &profile, aborts_input: false };
        let plans: Vec<Plan> =
            planner.enumerate().into_iter().chain((1..=100).map(|seed| planner.combination(seed))).collect();
        for plan in &plans {
            assert_eq!(Scenario::parse(&plan.scenario.to_toml()).as_ref(), Ok(&plan.scenario), "{}", plan.name);
            assert_eq!(plans.iter().filter(|other| other.name == plan.name).count(), 1, "{}", plan.name);
        }
        assert!(plans.iter().any(|plan| plan.scenario.service().unwrap().waits_for_timeouts));
    }

    #[test]
    fn plans_target_only_requests_that_the_service_sends() {
        let (base, profile) = (base(1), profile(&[("Fetch", 1), ("OffsetCommit", 1)]));
        let plans = Planner { base: &base, profile: &profile, aborts_input: false }.enumerate();
        let expected = [
            "kill before OffsetCommit 1",
            "kill after OffsetCommit 1",
            "lose the response to OffsetCommit 1",
            "kill after Fetch 1",
            "SIGTERM after Fetch 1",
            "abort an input transaction",
        ];
        assert_eq!(Vec::from_iter(plans.iter().map(|plan| &plan.name)), expected);
    }
}

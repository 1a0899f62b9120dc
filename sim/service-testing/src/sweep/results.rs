//! Pure. The rounds of a search of a service, and what they have shown.

use super::waivers::AcceptedFinding;
use crate::{
    jobs::{NEVER_FIRED, blame_baseline, failure_name, unusable},
    oracle::{self, Breach, SETTLES_WITHIN},
    place,
    search::{NO_FAULT, Plan, Planner, STALLED, SearchOptions, Stage},
};
use batch::driver::JobResult;
use collections::{SortedMap, SortedSet};
use history::outcomes::OutcomeName;
use protocol::{
    api,
    wording::{counted, counted_as},
};
use scenario::{Scenario, StepApi, open_question::Waiver};
use sim::{
    external::{CallEffect, Diagnosis, FaultStatus, Paragraph, ParagraphKind, PassedRound, ServiceSummary, UNUSABLE},
    run::{FailureKind, RunOutcome},
    search::token::SimJob,
};
use std::{path::PathBuf, time::Duration};

/// A cluster that has lost this much time against the wall clock may itself have made the service's requests time out.
const LAG_SECONDS_MAX: f64 = 10.0;
const OVERLOADED: &str = "the host is overloaded";
/// How much longer the later rounds of a search take than its first. The outages and the restarts are among them.
const LATER_ROUNDS_FACTOR: u32 = 2;

/// Why a search has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchEnding {
    /// Every plan has run.
    Complete,
    /// A run has failed.
    Failed,
    /// The time was up.
    TimeLimit,
    /// The process has received a termination signal.
    Interrupted,
}

/// One round of a search: an input, its faults, and the verdict. A run has one or more.
pub struct SearchedRound {
    /// The position of its run in the order in which the runs started, from 1.
    pub run: usize,
    /// The number of the rounds before it in that run.
    pub(super) earlier: usize,
    /// The name of its faults.
    pub name: String,
    /// `None` for a round without faults.
    pub stage: Option<Stage>,
    /// The kind of its fault, if it has only one.
    kind: Option<String>,
    /// The scenario that repeats it.
    pub scenario: Scenario,
    /// The result.
    pub done: JobResult,
    /// The run directory, if the run has one and this is its last round.
    pub folder: Option<PathBuf>,
    /// The real time that it took.
    pub took: Duration,
    /// Why the round says nothing about its faults.
    pub inconclusive: Option<String>,
    /// Whether it is inconclusive only because the service has not sent the request that its fault waited for.
    lacks_request: bool,
    /// Whether each repetition has failed in the same way.
    pub repeats: Vec<bool>,
    /// What it has shown, if the user has accepted that. Its result is then a pass.
    pub accepted: Option<AcceptedFinding>,
}

impl SearchedRound {
    pub(super) fn new(
        (run, earlier): (usize, usize),
        (scenario, plan): (Scenario, Option<&Plan>),
        mut done: JobResult,
        took: Duration,
    ) -> Self {
        let outcome = &mut done.outcome;
        let stage = plan.map(|plan| plan.stage);
        let has_lagged = outcome.service.as_ref().is_some_and(|summary| summary.lag_seconds > LAG_SECONDS_MAX);
        let diagnosis = outcome.service.as_ref().map(|summary| &summary.diagnosis);
        let inconclusive = match &outcome.failure {
            _ if plan.is_none() => None,
            None if has_lagged && outcome.pending().is_some() => Some(OVERLOADED.to_owned()),
            None => outcome.service.as_ref().and_then(|summary| summary.inconclusive.clone()),
            Some(failure) if failure.name == UNUSABLE => Some(match diagnosis {
                Some(Diagnosis::StartTimeout(what)) => {
                    format!("{what} in time: lower --jobs if the host is overloaded")
                }
                Some(Diagnosis::Stated | Diagnosis::Unknown) | None => failure.what.clone(),
            }),
            Some(failure) => (failure.name == STALLED && has_lagged).then(|| OVERLOADED.to_owned()),
        };
        let has_waited = match stage {
            // A service may make a call, or take an error path, only for its first inputs.
            Some(Stage::Calls | Stage::ErrorPaths) => earlier == 0,
            _ => outcome.service.as_ref().is_some_and(|summary| summary.fault_status == FaultStatus::Unmet),
        };
        let lacks_request = has_waited && inconclusive.as_deref() == Some(NEVER_FIRED);
        let folder = outcome.service.as_ref().and_then(|summary| summary.folder.clone());
        if let Some((why, summary)) = inconclusive.as_ref().zip(outcome.service.as_mut()) {
            outcome.failure = None;
            summary.pending = None;
            summary.inconclusive = Some(why.clone());
        }
        let name = plan.map_or(NO_FAULT, |plan| &plan.name).to_owned();
        let kind = plan.and_then(|plan| plan.kind.clone());
        Self {
            run,
            earlier,
            name,
            stage,
            kind,
            scenario,
            done,
            folder,
            took,
            inconclusive,
            lacks_request,
            repeats: Vec::new(),
            accepted: None,
        }
    }

    /// Returns whether the service is to blame for a round that has not passed.
    pub(super) fn blames_service(&self) -> bool {
        let has_broken_promise = self.done.outcome.failure.as_ref().is_some_and(|it| it.kind == FailureKind::Service);
        self.done.other_hash.is_none() && (has_broken_promise || self.is_pending())
    }

    /// Returns whether it is a failure other than a stall, which may hide nothing and is often a library's.
    pub(super) fn is_decisive(&self) -> bool {
        self.is_failure() && failure_name(&self.done.outcome) != Some(STALLED)
    }

    /// Returns whether its input may be pending although it is lost, or the reverse. The numbers of changed rows tell the
    /// two apart, and include those of the earlier rounds.
    pub(super) fn may_have_miscounted_rows(&self) -> bool {
        let has_database = self.scenario.service().is_some_and(|service| !service.databases.is_empty());
        let lacks_output = self.is_pending() || failure_name(&self.done.outcome) == Some(Breach::Lost.name());
        self.earlier > 0 && has_database && lacks_output
    }

    /// Returns what it has in common with the rounds that show the same mistake.
    pub(super) fn finding(&self) -> (Option<&str>, &str) {
        (failure_name(&self.done.outcome), self.done.outcome.cause_key())
    }

    /// Returns whether the round failed, or its replay differs.
    pub fn is_failure(&self) -> bool {
        self.done.has_failed()
    }

    /// Returns whether the round has ended with input that the service had neither finished nor lost.
    pub fn is_pending(&self) -> bool {
        !self.is_failure() && self.done.outcome.pending().is_some()
    }
}

/// Makes a run without faults fail because its outputs are not those of the first, which `scenario` expects.
pub(super) fn blame_difference(outcome: &mut RunOutcome, scenario: &Scenario) {
    let expected = scenario.service().and_then(|service| service.expected.as_ref());
    let difference = expected.zip(outcome.service.as_ref()).and_then(|(expected, summary)| {
        let (topic, id, earlier, now) = oracle::first_difference(scenario, expected, &summary.counts)?;
        let advice = match crate::is_made_up(&id) {
            true => "let it send the lines of $GREGOR_INPUT",
            false if scenario.service().is_some_and(|service| service.output.len() > 1) => {
                "write --output-topic A,B if an output may go to either, or reset its state with --setup"
            }
            false => "reset its state with --setup, or judge an aggregate with --check",
        };
        let outputs = counted(earlier, "output");
        let place = place(&topic);
        Some(format!("{id} has {outputs} in {place} in one run without faults, and {now} in the next: {advice}"))
    });
    match difference.filter(|_| outcome.failure.as_ref().is_none_or(|failure| failure.kind == FailureKind::Service)) {
        Some(what) => {
            outcome.failure = Some(unusable(what));
            if let Some(summary) = &mut outcome.service {
                summary.explanation.retain(|paragraph| paragraph.kind == ParagraphKind::Output);
            }
        }
        None => blame_baseline(outcome),
    }
}

/// A run that has started.
#[derive(Default)]
pub(super) struct RunUnderWay {
    /// The plan of each round, if the run has come from the queue.
    pub plans: Vec<Plan>,
    /// The rounds that it is known to have passed. The next plan is under way.
    pub passed: Vec<PassedRound>,
}

/// A round that has not passed, in a run with several. Alone it may pass, or have a shorter explanation.
pub(super) struct Suspect {
    pub round: SearchedRound,
    /// The plans of its run, up to its own.
    pub plans: Vec<Plan>,
    /// Whether it has been repeated, in vain.
    pub is_repeated: bool,
}

/// Takes from the outcomes of a run those that its earlier rounds have had.
fn without_earlier(outcome: &mut RunOutcome, earlier: &[PassedRound]) {
    let Some(before) = earlier.last().map(|round| round.outcomes) else { return };
    for name in OutcomeName::ALL {
        let own = outcome.outcomes.get(name).map(|count| count.saturating_sub(before.get(name).unwrap_or(0)));
        outcome.outcomes.set(name, own);
    }
}

/// The results of a search.
#[derive(Default)]
pub struct ServiceSearchReport {
    /// The name of the scenario.
    pub name: String,
    /// Its title.
    pub title: String,
    /// The rounds that have finished, in that order, except for the suspects.
    pub rounds: Vec<SearchedRound>,
    /// The runs that are under way, or that the end of the search has cut off, by their numbers.
    pub(super) unfinished: SortedMap<usize, RunUnderWay>,
    pub(super) suspects: Vec<Suspect>,
    /// A failure that has not been repeated, as a clause.
    unconfirmed: Option<String>,
    /// Each kind of fault that the search must try, with its stage, and whether the service may give it no chance.
    kinds: SortedMap<String, (Stage, bool)>,
    pub(super) waivers: Vec<Waiver>,
    /// The names of the plans to which the user has restricted the search.
    only: Vec<String>,
    /// The number of combinations that the user has asked for.
    seeds: usize,
    /// How long the runs without faults have taken.
    pub(super) baseline_time: Duration,
    /// How long a round with a fault is expected to take, on average.
    round_time: Duration,
    /// The APIs whose requests get faults.
    pub apis: Vec<String>,
    /// How long a run waits for a late output.
    pub window: Duration,
    /// What the service had printed, if the search ended during its first run.
    pub first_output: Option<Paragraph>,
    /// How long Produce is out.
    pub outage: Duration,
    /// What the search does not try, and how to include it.
    pub left_out: Vec<&'static str>,
}

/// How many kinds of fault of one stage a search has tried.
pub struct StageCoverage {
    /// The kinds that have fired in a round that ended with a verdict.
    pub tried: usize,
    /// The kinds that it had to try, apart from those whose request the service did not send.
    pub planned: usize,
}

impl ServiceSearchReport {
    pub(super) fn new(name: &str, scenario: &Scenario, options: &SearchOptions) -> Self {
        Self {
            name: name.to_owned(),
            title: scenario.title.clone(),
            waivers: options.accept.clone(),
            only: options.only.clone(),
            ..Self::default()
        }
    }

    /// Adds the kind of a further plan to those that the search must try. Returns whether it is new.
    pub(super) fn require(&mut self, plan: &Plan) -> bool {
        let apis = plan.scenario.timeline[0].api.iter().map(StepApi::to_string);
        self.apis.extend(apis);
        self.apis.sort();
        self.apis.dedup();

        let kind = plan.kind.clone().expect("a further plan has a kind");
        self.kinds.insert(kind, (plan.stage, plan.may_not_fire)).is_none()
    }

    pub(super) fn plan(&mut self, planner: &Planner<'_>, enumerated: &[Plan], seeds: Option<u64>) {
        self.seeds = seeds.unwrap_or(0) as usize;
        let kind = |plan: &Plan| Some((plan.kind.clone()?, (plan.stage, plan.may_not_fire)));
        self.kinds = enumerated.iter().filter_map(kind).collect();
        let required = enumerated.iter().filter(|plan| plan.kind.is_some());
        let planned_time: Duration = required.clone().map(|plan| plan.time).sum();
        self.round_time = planned_time.checked_div(required.clone().count() as u32).unwrap_or_default();
        let apis = required.filter_map(|plan| plan.scenario.timeline[0].api.as_ref());
        let apis = apis.filter(|api| !matches!(api, StepApi::Call(calls) if calls.operation.is_empty()));
        self.apis = apis.map(StepApi::to_string).collect::<SortedSet<_>>().into_iter().collect();
        self.window = planner.base.expect.settles_within.map_or(SETTLES_WITHIN, |limit| limit.0);
        self.outage = planner.outage_of(&StepApi::Kafka(api::PRODUCE)).0;
        let is_alone = planner.base.service().is_some_and(|service| service.clients == 1);
        let sees_no_state = planner.base.service().is_some_and(|it| it.check.is_empty() && it.effects.is_empty());
        let has_no_proxy = planner.base.service().is_some_and(|service| service.databases.is_empty());
        let is_spared = |name: &str| planner.profile.apis.contains(name) && !self.apis.iter().any(|api| api == name);
        let spares_consumer = is_spared("Fetch") || is_spared("ShareFetch");
        let spares_cluster = enumerated.iter().all(|plan| plan.stage != Stage::Cluster);
        let left_out = [
            (
                spares_consumer,
                "faults at the fetches and commits of its consumer, whose topic is not the input (a second search, \
                 with --input-topic)",
            ),
            (has_no_proxy && !sees_no_state, "faults of a database server (--database)"),
            (
                planner.profile.calls.iter().any(|call| call.effect == CallEffect::Unknown),
                "faults at each statement of a database whose calls are named 'request', because it has TLS or is \
                 not PostgreSQL, MySQL or Redis",
            ),
            (
                planner.profile.calls.iter().any(|call| call.is_of_start),
                "some faults of the calls that it makes only while it starts, such as migrations",
            ),
            (is_alone && planner.profile.joins_group, "rebalances between instances (--instances 2)"),
            (
                planner.profile.reads_uncommitted && !planner.tries_aborted_input(),
                "aborted input, which its read_uncommitted consumer would receive (--aborted-input)",
            ),
            (
                planner.profile.joins_group
                    && planner.base.service().is_some_and(|service| !service.takes_submissions())
                    && !planner.uses(planner.commit_api())
                    && !planner.uses(api::TXN_OFFSET_COMMIT),
                "faults at commits, of which there were none for 70 s (--settles-within, if they are rarer)",
            ),
            (planner.base.cluster.brokers < 3, "faults of the cluster, which need three brokers"),
            (
                planner.base.cluster.brokers >= 3 && spares_cluster,
                "single faults of the cluster, which strike only at requests for an --input-topic or an --output-topic",
            ),
            (
                sees_no_state,
                "a look at state outside Kafka, where a redelivered input may count twice (--check or --effects)",
            ),
        ];
        self.left_out = left_out.into_iter().filter_map(|(applies, what)| applies.then_some(what)).collect();
    }

    /// Enters the next round that a run has passed.
    pub(super) fn enter_passed(&mut self, run: usize, passed: PassedRound) {
        let under_way = self.unfinished.get_mut(&run).expect("the run has begun");
        let earlier = under_way.passed.len();
        let plan = &under_way.plans[earlier];
        let summary = ServiceSummary {
            warnings: passed.warnings.clone(),
            has_outlasted_outage: passed.has_outlasted_outage,
            writes: passed.writes.clone(),
            fault_status: passed.fault_status,
            inconclusive: (passed.fault_status != FaultStatus::Fired).then(|| NEVER_FIRED.into()),
            ..ServiceSummary::default()
        };
        let mut outcome = RunOutcome { outcomes: passed.outcomes, service: Some(summary), ..RunOutcome::default() };
        without_earlier(&mut outcome, &under_way.passed);

        let source = format!("round {} of run {run}", earlier + 1);
        let job = SimJob::new(source, plan.scenario.seeds_or_default()[0]);
        let done = JobResult { job, outcome, other_hash: None };
        let took = Duration::from_secs_f64(passed.seconds);
        self.rounds.push(SearchedRound::new((run, earlier), (plan.scenario.clone(), Some(plan)), done, took));
        under_way.passed.push(passed);
    }

    /// Returns the round that the result of a run is about, which `took` this long in all. There is none if the result
    /// only repeats that of a round that has been entered.
    pub(super) fn last_round(&self, run: usize, mut done: JobResult, took: Duration) -> Option<SearchedRound> {
        let RunUnderWay { plans, passed } = &self.unfinished[&run];
        if done.outcome.has_passed() {
            if done.outcome.service.as_ref().is_some_and(|summary| summary.earlier_rounds.len() < passed.len()) {
                return None;
            }
            without_earlier(&mut done.outcome, passed);
        }
        let plan = &plans[passed.len()];
        let took = took.saturating_sub(Duration::from_secs_f64(passed.iter().map(|round| round.seconds).sum()));
        Some(SearchedRound::new((run, passed.len()), (plan.scenario.clone(), Some(plan)), done, took))
    }

    /// Enters a suspect as it is.
    pub(super) fn enter_suspect(&mut self, index: usize) {
        let suspect = self.suspects.remove(index);
        self.rounds.push(suspect.round);
    }

    /// Enters the suspects that are left at the end. A failure that has not been repeated is inconclusive.
    pub(super) fn enter_unconfirmed(&mut self) {
        for Suspect { mut round, is_repeated, .. } in std::mem::take(&mut self.suspects) {
            if let Some(failure) = round.done.outcome.failure.take() {
                let why = match is_repeated {
                    true => "that did not happen again, neither with its fault alone nor with the whole run",
                    false => "the search ended before it could repeat that",
                };
                let why = format!("run {} failed ({}), but {why}", round.run, failure.what);
                round.done.outcome.service.get_or_insert_default().inconclusive = Some(why.clone());
                round.inconclusive = Some(why.clone());
                self.unconfirmed.get_or_insert(why);
            }
            self.rounds.push(round);
        }
    }

    /// Returns the number of runs that the end of the search has cut off.
    pub fn cut_off(&self) -> usize {
        self.unfinished.len()
    }

    /// Returns the index of one round with each kind of failure and each cause: one that has been repeated, or else the
    /// first. A stall comes last.
    pub fn distinct_failures(&self) -> Vec<usize> {
        let mut all: Vec<usize> = (0..self.rounds.len()).filter(|index| self.rounds[*index].is_failure()).collect();
        all.sort_by_key(|index| (!self.rounds[*index].is_decisive(), self.rounds[*index].repeats.is_empty()));
        let mut seen = SortedSet::new();
        all.retain(|index| seen.insert(self.rounds[*index].finding()));
        all
    }

    /// Returns the first round with each cause of pending input.
    pub fn distinct_pending(&self) -> Vec<&SearchedRound> {
        let mut seen = SortedSet::new();
        self.rounds.iter().filter(|round| round.is_pending() && seen.insert(round.done.outcome.cause_key())).collect()
    }

    /// Returns the rounds that say something about their faults.
    pub fn conclusive(&self) -> impl Iterator<Item = &SearchedRound> {
        self.rounds.iter().filter(|round| round.stage.is_some() && round.inconclusive.is_none())
    }

    fn has_fired(&self, kind: &String) -> bool {
        let suspects = self.suspects.iter().map(|suspect| &suspect.round);
        self.conclusive().chain(suspects).any(|round| round.kind.as_ref() == Some(kind))
    }

    /// Returns the kinds of fault that have waited in vain for a request that the service need not send.
    pub fn without_request(&self) -> Vec<&String> {
        self.kinds.keys().filter(|kind| self.lacks_request(kind)).collect()
    }

    fn lacks_request(&self, kind: &String) -> bool {
        let has_waited = |round: &SearchedRound| round.lacks_request && round.kind.as_ref() == Some(kind);
        self.kinds[kind].1 && !self.has_fired(kind) && self.rounds.iter().any(has_waited)
    }

    /// Returns whether the search cannot pass without a plan like this, and none is under way.
    pub(super) fn needs(&self, plan: &Plan) -> bool {
        let mut under_way = self.unfinished.values().flat_map(|run| &run.plans[run.passed.len()..]);
        plan.kind.as_ref().is_some_and(|kind| !self.has_fired(kind) && !self.lacks_request(kind))
            && under_way.all(|other| other.kind != plan.kind)
    }

    /// Returns the coverage of each stage that has kinds of fault.
    pub fn coverage(&self) -> SortedMap<Stage, StageCoverage> {
        let mut stages = SortedMap::new();
        for (kind, (stage, _)) in self.kinds.iter().filter(|(kind, _)| !self.lacks_request(kind)) {
            let counts = stages.entry(*stage).or_insert(StageCoverage { tried: 0, planned: 0 });
            counts.tried += usize::from(self.has_fired(kind));
            counts.planned += 1;
        }
        stages
    }

    /// Returns the first warning of each kind.
    pub fn warnings(&self) -> Vec<String> {
        let mut kinds = SortedSet::new();
        let mut all = Vec::new();
        for round in &self.rounds {
            let warnings = round.done.outcome.service.iter().flat_map(|summary| &summary.warnings);
            let new = warnings.filter(|warning| kinds.insert(warning.kind.clone()));
            all.extend(new.map(|warning| format!("Warning: in run {}, {}.", round.run, warning.text)));
        }
        all
    }

    /// Says which time limit would leave room for this many further rounds, at the pace of those that have finished,
    /// or else at the planned one.
    fn advise_limit(&self, took: Duration, further_rounds: usize) -> String {
        let finished = self.rounds.iter().filter(|round| round.stage.is_some()).count();
        let measured = took.saturating_sub(self.baseline_time).checked_div(finished as u32);
        let pace = measured.map_or(self.round_time, |pace| pace * LATER_ROUNDS_FACTOR);
        let needed = took + pace * further_rounds as u32;
        format!("raise --for to about {}m, or remove it", needed.as_secs() / 60 + 1)
    }

    /// Returns why a search that `took` this long does not pass, apart from the runs that have failed.
    pub fn problems(&self, ending: SearchEnding, took: Duration) -> Vec<String> {
        if ending == SearchEnding::Interrupted {
            return vec!["the search was interrupted".into()];
        }
        if self.rounds.iter().any(SearchedRound::is_failure) {
            return Vec::new();
        }
        let all = [self.unconfirmed.clone(), self.describe_pending(), self.describe_untried(ending, took)];
        all.into_iter().flatten().collect()
    }

    fn describe_pending(&self) -> Option<String> {
        let pending: Vec<&SearchedRound> = self.rounds.iter().filter(|round| round.is_pending()).collect();
        let first = pending.first()?;
        let what = first.done.outcome.pending()?;
        Some(format!("{} ended with pending input: in run {}, {what}", counted(pending.len(), "run"), first.run))
    }

    fn describe_untried(&self, ending: SearchEnding, took: Duration) -> Option<String> {
        if let Some(name) = self.only.iter().find(|name| self.rounds.iter().all(|round| round.name != **name)) {
            return Some(format!("no fault with the name '{name}' has run: give --only a name from the column FAULTS"));
        }
        if !self.only.is_empty() {
            return Some("--only has left out the other faults".into());
        }

        let untried = self.kinds.keys().filter(|kind| !self.has_fired(kind) && !self.lacks_request(kind));
        let why_not =
            |kind: &String| self.rounds.iter().rfind(|round| round.kind.as_ref() == Some(kind))?.inconclusive.clone();
        let combinations = self.rounds.iter().filter(|round| round.stage == Some(Stage::Combinations)).count();
        let problem = match Vec::from_iter(untried)[..] {
            [] if !self.kinds.is_empty() && !self.unfinished.is_empty() => {
                format!(
                    "{} not ended at the time limit: raise --for, or remove it",
                    counted_as(self.unfinished.len(), "run had", "runs had")
                )
            }
            [] if ending == SearchEnding::TimeLimit && combinations < self.seeds && !self.kinds.is_empty() => {
                format!("only {combinations} of the {} seeds have run: raise --for, or remove it", self.seeds)
            }
            [] if self.conclusive().count() > 0 => return None,
            [] if ending == SearchEnding::TimeLimit => {
                "the time ended during the runs without faults: raise --for, or remove it".into()
            }
            [] => "no fault has fired".into(),
            ref all @ [first, ..] => {
                let count = counted_as(all.len(), "kind of fault was", "kinds of fault were");
                let why = match why_not(first) {
                    Some(why) => format!(", because {why}"),
                    None => format!(": {}", self.advise_limit(took, all.len())),
                };
                format!("{count} not tried, such as '{first}'{why}")
            }
        };
        Some(problem)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(stage: Stage, kind: &str) -> Plan {
        Plan::new(stage, Some(kind.into()), kind.into(), Scenario::default())
    }

    fn result(summary: ServiceSummary) -> JobResult {
        let outcome = RunOutcome { service: Some(summary), ..RunOutcome::default() };
        JobResult { job: SimJob::new(String::new(), 0), outcome, other_hash: None }
    }

    fn fired(has_fired: bool) -> JobResult {
        let fault_status = if has_fired { FaultStatus::Fired } else { FaultStatus::Unmet };
        let inconclusive = (!has_fired).then(|| NEVER_FIRED.into());
        result(ServiceSummary { fault_status, inconclusive, ..ServiceSummary::default() })
    }

    /// Returns the report of a search that has planned `kill` and `late`, and has run these plans, fired or not.
    fn report(rounds: &[(&str, bool)]) -> ServiceSearchReport {
        let kinds = [("kill".into(), (Stage::Process, false)), ("late".into(), (Stage::Requests, true))].into();
        let round = |(kind, has_fired): &(&str, bool)| {
            let plan = plan(Stage::Requests, kind);
            SearchedRound::new((0, 0), (Scenario::default(), Some(&plan)), fired(*has_fired), Duration::ZERO)
        };
        ServiceSearchReport { kinds, rounds: rounds.iter().map(round).collect(), ..ServiceSearchReport::default() }
    }

    #[test]
    fn each_round_of_a_run_counts_only_once_it_is_judged_and_its_fault_has_fired() {
        let plans = vec![plan(Stage::Process, "kill"), plan(Stage::Requests, "late"), plan(Stage::Requests, "other")];
        let mut report = report(&[]);
        report.unfinished.insert(2, RunUnderWay { plans, passed: Vec::new() });
        report.enter_passed(2, PassedRound { fault_status: FaultStatus::NotDue, ..PassedRound::default() });
        assert!(report.needs(&plan(Stage::Process, "kill")));
        assert!(!report.needs(&plan(Stage::Requests, "late")) && !report.has_fired(&"late".into()));

        // The run has ended with the result of its first round.
        assert!(report.last_round(2, fired(true), Duration::ZERO).is_none());
        let second = ServiceSummary { earlier_rounds: vec![PassedRound::default()], ..ServiceSummary::default() };
        assert_eq!(report.last_round(2, result(second), Duration::ZERO).unwrap().name, "late");
    }

    #[test]
    fn call_that_was_not_made_is_excused_only_in_the_first_round_of_a_run() {
        let plan = plan(Stage::Calls, "cut");
        let round = |earlier| {
            SearchedRound::new((2, earlier), (Scenario::default(), Some(&plan)), fired(false), Duration::ZERO)
        };
        assert_eq!([0, 1].map(|earlier| round(earlier).lacks_request), [true, false]);
    }

    #[test]
    fn pending_row_may_be_miscounted_only_after_an_earlier_round() {
        let may_be_miscounted = |earlier, databases: Vec<String>| {
            let service = scenario::ServiceWorkload { databases, ..scenario::ServiceWorkload::new("in") };
            let scenario = Scenario { workloads: vec![scenario::Workload::Service(service)], ..Scenario::default() };
            let done = result(ServiceSummary { pending: Some(String::new()), ..ServiceSummary::default() });
            let plan = plan(Stage::Calls, "cut");
            SearchedRound::new((2, earlier), (scenario, Some(&plan)), done, Duration::ZERO).may_have_miscounted_rows()
        };
        assert!(may_be_miscounted(1, vec!["db:5432".into()]));
        assert!(!may_be_miscounted(0, vec!["db:5432".into()]));
        assert!(!may_be_miscounted(1, Vec::new()));
    }

    #[test]
    fn search_does_not_pass_when_a_failure_has_not_repeated() {
        let mut report = report(&[("kill", true), ("late", true), ("kill", true)]);
        let mut round = report.rounds.pop().unwrap();
        round.done.outcome.failure =
            Some(sim::run::RunFailure { what: "1 record was lost".into(), ..Default::default() });
        report.suspects.push(Suspect { round, plans: Vec::new(), is_repeated: true });
        report.enter_unconfirmed();

        let problems = report.problems(SearchEnding::Complete, Duration::ZERO);
        assert!(problems[0].starts_with("run 0 failed (1 record was lost), but that did not happen again"));
    }

    fn passes(rounds: &[(&str, bool)]) -> bool {
        report(rounds).problems(SearchEnding::Complete, Duration::ZERO).is_empty()
    }

    #[test]
    fn search_estimates_its_time_when_it_is_cut_off() {
        let report = ServiceSearchReport { baseline_time: Duration::from_secs(70), ..report(&[("kill", true)]) };
        assert_eq!(
            report.problems(SearchEnding::TimeLimit, Duration::from_secs(120)),
            ["1 kind of fault was not tried, such as 'late': raise --for to about 4m, or remove it"]
        );
    }

    #[test]
    fn search_estimates_its_time_from_its_plans_when_no_fault_has_finished() {
        let report = ServiceSearchReport { round_time: Duration::from_secs(100), ..report(&[]) };
        assert_eq!(
            report.problems(SearchEnding::TimeLimit, Duration::from_secs(240)),
            ["2 kinds of fault were not tried, such as 'kill': raise --for to about 8m, or remove it"]
        );
    }

    #[test]
    fn search_does_not_pass_when_input_was_pending_in_any_run() {
        let mut report = report(&[("kill", true), ("kill", true), ("late", true)]);
        report.rounds[0].done.outcome.service.as_mut().unwrap().pending = Some("1 record was still uncommitted".into());
        assert_eq!(
            report.problems(SearchEnding::Complete, Duration::ZERO),
            ["1 run ended with pending input: in run 0, 1 record was still uncommitted"]
        );
        assert_eq!(report.distinct_pending().len(), 1);
    }

    #[test]
    fn waiver_accepts_only_its_own_finding_and_the_result_says_so() {
        let mut report = report(&[("kill", true), ("late", true)]);
        for (round, cause) in report.rounds.iter_mut().zip(["early commit", "unchecked send"]) {
            let what = "1 record was lost".into();
            let failure =
                sim::run::RunFailure { kind: FailureKind::Service, name: "lost".into(), what, ..Default::default() };
            round.done.outcome.failure = Some(failure);
            round.done.outcome.service.as_mut().unwrap().cause_key = cause.into();
        }
        let id = report.rounds[0].finding_id().unwrap();
        let waiver = |id: &str, value: &str| Waiver { id: id.into(), value: value.into(), reason: "known".into() };
        report.waivers = vec![waiver("lost", &id["lost=".len()..]), waiver("lost", "")];
        for round in &mut report.rounds {
            round.accept(&report.waivers);
        }

        assert_eq!(report.distinct_failures(), [1]);
        assert_eq!(
            report.accepted(),
            [format!("Accepted {id} after 1 fault: in run 0, 1 record was lost. Reason: known.")]
        );
        assert_eq!(report.unused_waivers(), ["Warning: no run has shown the finding of --accept lost=."]);
    }

    #[test]
    fn search_does_not_pass_until_a_provoked_write_has_failed_and_follows_it_no_further() {
        let text = "title = 't'\nduration = '30s'\ntopic = [{ name = 'out' }, { name = 'dlq' }]\n\
                    workload = [{ kind = 'service', command = ['x'], input_command = ['y'], output = ['out'] }]";
        let base = Scenario::parse(text).unwrap();
        let planner = Planner { base: &base, profile: &Default::default(), options: &SearchOptions::default() };
        let writes = |topics: &[&str]| -> Vec<_> {
            let api = StepApi::Kafka(api::PRODUCE);
            topics
                .iter()
                .map(|topic| sim::external::WriteKind { api: api.clone(), topic: Some((*topic).into()) })
                .collect()
        };
        let usual = writes(&["out"]);
        let cause = Plan { scenario: base.clone(), ..plan(Stage::Process, "kill") };
        let mut paths = crate::sweep::ErrorPaths::new(planner, vec![cause], &usual);

        let mut report = report(&[("kill", true), ("late", true)]);
        report.rounds[0].done.outcome.service.as_mut().unwrap().writes = writes(&["out", "dlq"]);
        let further = paths.follow(&mut report);
        assert_eq!(further[0].name, "kill + refuse Produce to dlq");
        assert!(
            report.problems(SearchEnding::TimeLimit, Duration::ZERO)[0].starts_with("3 kinds of fault were not tried")
        );

        for plan in &further {
            let done = result(ServiceSummary { writes: writes(&["dlq"]), ..ServiceSummary::default() });
            report.rounds.push(SearchedRound::new((0, 0), (base.clone(), Some(plan)), done, Duration::ZERO));
        }
        assert!(paths.follow(&mut report).is_empty());
        assert!(report.problems(SearchEnding::Complete, Duration::ZERO).is_empty());
    }

    #[test]
    fn search_explains_each_cause_of_the_same_failure() {
        let mut report = report(&[("kill", true); 3]);
        for (round, cause) in report.rounds.iter_mut().zip(["early commit", "early commit", "unchecked send"]) {
            round.done.outcome.failure = Some(sim::run::RunFailure { name: "lost".into(), ..Default::default() });
            round.done.outcome.service.as_mut().unwrap().cause_key = cause.into();
        }
        assert_eq!(report.distinct_failures(), [0, 2]);
    }

    #[test]
    fn search_passes_only_when_each_kind_has_fired_or_has_waited_for_its_request() {
        assert!(passes(&[("kill", true), ("late", true)]));
        assert!(passes(&[("kill", false), ("kill", true), ("late", false)]));
        assert!(!passes(&[("kill", true)]));
        assert!(!passes(&[("kill", false), ("late", true)]));
        assert!(!passes(&[]));
    }
}

//! Pure. The runs of a search of a service, and what they have shown.

use crate::{
    jobs::{blame_baseline, failure_name, unusable},
    oracle::{self, SETTLES_WITHIN},
    place,
    search::{Plan, Planner, STALLED, Stage},
};
use collections::{SortedMap, SortedSet};
use protocol::{
    api,
    wording::{counted, counted_as},
};
use scenario::{Scenario, StepApi};
use sim::{
    external::{CallEffect, Diagnosis, Paragraph, ParagraphKind, UNUSABLE},
    run::{FailureKind, RunOutcome},
    search::driver::JobResult,
};
use std::{path::PathBuf, time::Duration};

/// A cluster that has lost this much time against the wall clock may itself have made the service's requests time out.
const LAG_SECONDS_MAX: f64 = 10.0;
const OVERLOADED: &str = "the host is overloaded";
/// How much longer the later runs of a search take than its first. The outages are among them.
const LATER_RUNS_FACTOR: u32 = 2;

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

/// One run of a search.
pub struct SearchedRun {
    /// Its position in the order in which the runs started, from 1.
    pub number: usize,
    /// The name of its faults.
    pub name: String,
    /// `None` for a run without faults.
    pub stage: Option<Stage>,
    /// The kind of its fault, if it has only one.
    kind: Option<String>,
    /// The scenario that ran.
    pub scenario: Scenario,
    /// The result.
    pub done: JobResult,
    /// The run directory, if it has one.
    pub folder: Option<PathBuf>,
    /// The real time that it took.
    pub took: Duration,
    /// Why the run says nothing about its faults.
    pub inconclusive: Option<String>,
    /// Whether the run is inconclusive because the service did not work, and not because its fault was never due.
    has_misfired: bool,
    /// Whether each repetition has failed in the same way.
    pub repeats: Vec<bool>,
}

impl SearchedRun {
    pub(super) fn new(
        number: usize,
        (scenario, plan): (Scenario, Option<&Plan>),
        mut done: JobResult,
        folder: Option<PathBuf>,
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
        let has_misfired = inconclusive.is_some() && !outcome.has_passed();
        if let Some((why, summary)) = inconclusive.as_ref().zip(outcome.service.as_mut()) {
            outcome.failure = None;
            summary.pending = None;
            summary.inconclusive = Some(why.clone());
        }
        let name = plan.map_or("no fault", |plan| &plan.name).to_owned();
        let kind = plan.and_then(|plan| plan.kind.clone());
        Self {
            number,
            name,
            stage,
            kind,
            scenario,
            done,
            folder,
            took,
            inconclusive,
            has_misfired,
            repeats: Vec::new(),
        }
    }

    /// Returns whether the run failed, or its replay differs.
    pub fn is_failure(&self) -> bool {
        self.done.has_failed()
    }

    /// Returns whether the run has ended with input that the service had neither finished nor lost.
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

/// The results of a search.
#[derive(Default)]
pub struct ServiceSearchReport {
    /// The name of the scenario.
    pub name: String,
    /// Its title.
    pub title: String,
    /// The runs that have finished, in that order.
    pub runs: Vec<SearchedRun>,
    /// The runs that are under way, or that the end of the search has cut off, with their kinds.
    pub unfinished: SortedMap<usize, Option<String>>,
    /// Each kind of fault that the search must try, with its stage, and whether the service may give it no chance.
    kinds: SortedMap<String, (Stage, bool)>,
    /// The number of combinations that the user has asked for.
    seeds: usize,
    /// How long the runs without faults have taken.
    pub(super) baseline_time: Duration,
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
    /// The kinds that have fired in a run that ended with a verdict.
    pub tried: usize,
    /// The kinds that it had to try, apart from those whose request the service did not send.
    pub planned: usize,
}

impl ServiceSearchReport {
    pub(super) fn new(name: &str, scenario: &Scenario) -> Self {
        Self { name: name.to_owned(), title: scenario.title.clone(), ..Self::default() }
    }

    pub(super) fn plan(&mut self, planner: &Planner<'_>, enumerated: &[Plan], seeds: Option<u64>) {
        self.seeds = seeds.unwrap_or(0) as usize;
        let kind = |plan: &Plan| Some((plan.kind.clone()?, (plan.stage, plan.may_not_fire)));
        self.kinds = enumerated.iter().filter_map(kind).collect();
        let apis = enumerated.iter().filter_map(|plan| plan.scenario.timeline[0].api.as_ref());
        let apis = apis.filter(|api| !matches!(api, StepApi::Call(calls) if calls.operation.is_empty()));
        self.apis = apis.map(StepApi::to_string).collect::<SortedSet<_>>().into_iter().collect();
        self.window = planner.base.expect.settles_within.map_or(SETTLES_WITHIN, |limit| limit.0);
        self.outage = planner.outage_of(&StepApi::Kafka(api::PRODUCE)).0;
        let is_alone = planner.base.service().is_some_and(|service| service.clients == 1);
        let sees_no_state = planner.base.service().is_some_and(|it| it.check.is_empty() && it.effects.is_empty());
        let has_no_proxy = planner.base.service().is_some_and(|service| service.databases.is_empty());
        let left_out = [
            (has_no_proxy && !sees_no_state, "faults of a database server (--database)"),
            (
                planner.profile.calls.iter().any(|call| call.effect == CallEffect::Unknown),
                "faults at each statement of a database whose calls are named 'request', because it has TLS or is \
                 not PostgreSQL, MySQL or Redis",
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
                sees_no_state,
                "a look at state outside Kafka, where a redelivered input may count twice (--check or --effects)",
            ),
        ];
        self.left_out = left_out.into_iter().filter_map(|(applies, what)| applies.then_some(what)).collect();
    }

    /// Returns the index of the first run with each kind of failure and each cause. A stall comes last.
    pub fn distinct_failures(&self) -> Vec<usize> {
        let mut seen = SortedSet::new();
        let name = |index: &usize| failure_name(&self.runs[*index].done.outcome);
        let mut is_new = |index: &usize| seen.insert((name(index), self.runs[*index].done.outcome.cause_key()));
        let mut all: Vec<usize> =
            (0..self.runs.len()).filter(|index| self.runs[*index].is_failure() && is_new(index)).collect();
        all.sort_by_key(|index| name(index) == Some(STALLED));
        all
    }

    /// Returns the first run with each cause of pending input.
    pub fn distinct_pending(&self) -> Vec<&SearchedRun> {
        let mut seen = SortedSet::new();
        self.runs.iter().filter(|run| run.is_pending() && seen.insert(run.done.outcome.cause_key())).collect()
    }

    /// Returns the runs that say something about their faults.
    pub fn conclusive(&self) -> impl Iterator<Item = &SearchedRun> {
        self.runs.iter().filter(|run| run.stage.is_some() && run.inconclusive.is_none())
    }

    fn has_fired(&self, kind: &String) -> bool {
        self.conclusive().any(|run| run.kind.as_ref() == Some(kind))
    }

    /// Returns the kinds of fault that have waited in vain for a request that the service need not send.
    pub fn without_request(&self) -> Vec<&String> {
        self.kinds.keys().filter(|kind| self.lacks_request(kind)).collect()
    }

    fn lacks_request(&self, kind: &String) -> bool {
        let has_waited = |run: &SearchedRun| {
            // For a request after a restart, one fault is armed, and the other is the kill.
            let was_ready = run.stage == Some(Stage::Calls) || run.done.outcome.faults_injected() > 1;
            run.kind.as_ref() == Some(kind) && !run.has_misfired && was_ready
        };
        self.kinds[kind].1 && !self.has_fired(kind) && self.runs.iter().any(has_waited)
    }

    /// Returns whether the search cannot pass without a plan like this, and none is under way.
    pub(super) fn needs(&self, plan: &Plan) -> bool {
        plan.kind.as_ref().is_some_and(|kind| !self.has_fired(kind) && !self.lacks_request(kind))
            && self.unfinished.values().all(|kind| *kind != plan.kind)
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
        for run in &self.runs {
            let warnings = run.done.outcome.service.iter().flat_map(|summary| &summary.warnings);
            let new = warnings.filter(|warning| kinds.insert(warning.kind.clone()));
            all.extend(new.map(|warning| format!("Warning: in run {}, {}.", run.number, warning.text)));
        }
        all
    }

    /// Says which time limit would leave room for this many further runs, at the pace of those that have finished.
    fn advise_limit(&self, took: Duration, further_runs: usize) -> String {
        let finished = self.runs.iter().filter(|run| run.stage.is_some()).count();
        let Some(pace) = took.saturating_sub(self.baseline_time).checked_div(finished as u32) else {
            return "raise --for, or remove it".into();
        };
        let needed = took + pace * LATER_RUNS_FACTOR * further_runs as u32;
        format!("raise --for to about {}m, or remove it", needed.as_secs() / 60 + 1)
    }

    /// Returns why a search that `took` this long does not pass, apart from the runs that have failed.
    pub fn problems(&self, ending: SearchEnding, took: Duration) -> Vec<String> {
        if ending == SearchEnding::Interrupted {
            return vec!["the search was interrupted".into()];
        }
        if self.runs.iter().any(SearchedRun::is_failure) {
            return Vec::new();
        }
        self.describe_pending().into_iter().chain(self.describe_untried(ending, took)).collect()
    }

    fn describe_pending(&self) -> Option<String> {
        let pending: Vec<&SearchedRun> = self.runs.iter().filter(|run| run.is_pending()).collect();
        let first = pending.first()?;
        let what = first.done.outcome.pending()?;
        Some(format!("{} ended with pending input: in run {}, {what}", counted(pending.len(), "run"), first.number))
    }

    fn describe_untried(&self, ending: SearchEnding, took: Duration) -> Option<String> {
        let untried = self.kinds.keys().filter(|kind| !self.has_fired(kind) && !self.lacks_request(kind));
        let why_not =
            |kind: &String| self.runs.iter().rfind(|run| run.kind.as_ref() == Some(kind))?.inconclusive.clone();
        let combinations = self.runs.iter().filter(|run| run.stage == Some(Stage::Combinations)).count();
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
    use sim::{external::ServiceSummary, search::token::SimJob};

    fn plan(kind: &str, may_not_fire: bool) -> Plan {
        Plan {
            stage: Stage::Requests,
            kind: Some(kind.into()),
            name: kind.into(),
            may_not_fire,
            scenario: Scenario::default(),
        }
    }

    /// Returns the report of a search that has planned `kill` and `late`, and has run these plans, fired or not.
    fn report(runs: &[(&str, bool)]) -> ServiceSearchReport {
        let kinds = [("kill".into(), (Stage::Process, false)), ("late".into(), (Stage::Requests, true))].into();
        let run = |(kind, has_fired): &(&str, bool)| {
            let summary = ServiceSummary { inconclusive: (!has_fired).then(String::new), ..ServiceSummary::default() };
            let outcome =
                RunOutcome { service: Some(summary), faults: [(String::new(), 2)].into(), ..RunOutcome::default() };
            let done =
                JobResult { job: SimJob { source: String::new(), seed: 0, mutant: None }, outcome, other_hash: None };
            SearchedRun::new(0, (Scenario::default(), Some(&plan(kind, false))), done, None, Duration::ZERO)
        };
        ServiceSearchReport { kinds, runs: runs.iter().map(run).collect(), ..ServiceSearchReport::default() }
    }

    fn passes(runs: &[(&str, bool)]) -> bool {
        report(runs).problems(SearchEnding::Complete, Duration::ZERO).is_empty()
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
    fn search_does_not_pass_when_input_was_pending_in_any_run() {
        let mut report = report(&[("kill", true), ("kill", true), ("late", true)]);
        report.runs[0].done.outcome.service.as_mut().unwrap().pending = Some("1 record was still uncommitted".into());
        assert_eq!(
            report.problems(SearchEnding::Complete, Duration::ZERO),
            ["1 run ended with pending input: in run 0, 1 record was still uncommitted"]
        );
        assert_eq!(report.distinct_pending().len(), 1);
    }

    #[test]
    fn search_explains_each_cause_of_the_same_failure() {
        let mut report = report(&[("kill", true); 3]);
        for (run, cause) in report.runs.iter_mut().zip(["early commit", "early commit", "unchecked send"]) {
            run.done.outcome.failure = Some(sim::run::RunFailure { name: "lost".into(), ..Default::default() });
            run.done.outcome.service.as_mut().unwrap().cause_key = cause.into();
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

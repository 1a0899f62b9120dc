//! Pure. The runs of a search of a service, and what they have shown.

use crate::{
    jobs::{blame_baseline, failure_name},
    search::{Plan, Planner, STALLED, Stage},
};
use collections::{SortedMap, SortedSet};
use protocol::wording::counted;
use scenario::{EFFECTS, Scenario};
use sim::{
    external::{ServiceSummary, UNUSABLE},
    run::{FailureKind, RunFailure, RunOutcome},
    search::driver::JobResult,
};
use std::{path::PathBuf, time::Duration};

/// A cluster that has lost this much time against the wall clock may itself have made the service's requests time out.
const LAG_SECONDS_MAX: f64 = 10.0;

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
        let (outcome, stage) = (&mut done.outcome, plan.map(|plan| plan.stage));
        let has_lagged = outcome.service.as_ref().is_some_and(|summary| summary.lag_seconds > LAG_SECONDS_MAX);
        let inconclusive = match &outcome.failure {
            _ if plan.is_none() => None,
            None => outcome.service.as_ref().and_then(|summary| summary.inconclusive.clone()),
            Some(failure) if failure.name == UNUSABLE => Some(match failure.what.split_once(" within ") {
                Some((what, _)) => format!("{what} in time: lower --jobs if the host is overloaded"),
                None => failure.what.clone(),
            }),
            Some(failure) => (failure.name == STALLED && has_lagged).then(|| "the host is overloaded".to_owned()),
        };
        let has_misfired = inconclusive.is_some() && outcome.failure.is_some();
        if let Some((why, summary)) = inconclusive.as_ref().zip(outcome.service.as_mut()) {
            (outcome.failure, summary.inconclusive) = (None, Some(why.clone()));
        }
        let name = plan.map_or("no fault", |plan| &plan.name).to_owned();
        Self { number, name, stage, scenario, done, folder, took, inconclusive, has_misfired, repeats: Vec::new() }
    }

    /// Returns whether the run failed, or its replay differs.
    pub fn is_failure(&self) -> bool {
        self.done.has_failed()
    }
}

/// Names the place of an output in a sentence.
pub fn place(topic: &str) -> String {
    if topic == EFFECTS { "the effects".into() } else { format!("'{topic}'") }
}

/// Makes a run without faults fail because its outputs are not those of the first.
pub(super) fn blame_difference(outcome: &mut RunOutcome, first: &ServiceSummary) {
    let difference = outcome.service.iter().flat_map(|summary| &summary.counts).find_map(|(topic, counts)| {
        let earlier = first.counts.get(topic)?;
        let id = earlier.keys().chain(counts.keys()).find(|id| earlier.get(*id) != counts.get(*id))?;
        let [earlier, now] = [earlier, counts].map(|counts| counts.get(id).copied().unwrap_or(0));
        let advice = match crate::is_made_up(id) {
            true => "let it send the lines of $GREGOR_INPUT",
            false => "reset its state with --setup, or judge an aggregate with --check",
        };
        Some(format!(
            "{id} has {} in {} in one run without faults, and {now} in the next: {advice}",
            counted(earlier, "output"),
            place(topic)
        ))
    });
    match difference.filter(|_| outcome.failure.as_ref().is_none_or(|failure| failure.kind == FailureKind::Service)) {
        Some(what) => {
            outcome.failure =
                Some(RunFailure { kind: FailureKind::Scenario, name: UNUSABLE.into(), what, ..RunFailure::default() });
            outcome.service.iter_mut().for_each(|summary| summary.explanation.clear());
        }
        None => blame_baseline(outcome),
    }
}

/// The results of a search.
pub struct ServiceSearchReport {
    /// The name of the scenario.
    pub name: String,
    /// Its title.
    pub title: String,
    /// The runs that have finished, in that order.
    pub runs: Vec<SearchedRun>,
    /// The names of the runs that are under way, by number.
    pub(super) unfinished: SortedMap<usize, String>,
    /// The number of plans of each stage, or `None` if only the time limits it.
    pub planned: SortedMap<Stage, Option<usize>>,
    /// The names of the plans without which the search does not pass.
    pub(super) required: Vec<String>,
    /// What the search does not try, and how to include it.
    pub left_out: Vec<&'static str>,
}

impl ServiceSearchReport {
    pub(super) fn new(name: &str, scenario: &Scenario) -> Self {
        let (name, title) = (name.to_owned(), scenario.title.clone());
        Self {
            name,
            title,
            runs: Vec::new(),
            unfinished: SortedMap::new(),
            planned: SortedMap::new(),
            required: Vec::new(),
            left_out: Vec::new(),
        }
    }

    pub(super) fn plan(&mut self, planner: &Planner<'_>, enumerated: &[Plan], seeds: Option<u64>) {
        for stage in [Stage::SingleFaults, Stage::Rebalances] {
            self.planned.insert(stage, Some(enumerated.iter().filter(|plan| plan.stage == stage).count()));
        }
        self.planned.insert(Stage::Combinations, seeds.map(|seeds| seeds as usize));
        let is_alone = planner.base.service().is_some_and(|service| service.clients == 1);
        let sees_no_state = planner.base.service().is_some_and(|it| it.check.is_empty() && it.effects.is_empty());
        let left_out = [
            (is_alone && planner.profile.joins_group, "rebalances between instances (--instances 2)"),
            (
                planner.profile.reads_uncommitted && !planner.tries_aborted_input(),
                "aborted input, which its read_uncommitted consumer would receive (--aborted-input)",
            ),
            (
                sees_no_state,
                "a look at state outside Kafka, where a redelivered input may count twice (--check or --effects)",
            ),
        ];
        self.left_out = left_out.into_iter().filter_map(|(applies, what)| applies.then_some(what)).collect();
    }

    /// Returns the index of the first run with each kind of failure. A stall comes last.
    pub fn distinct_failures(&self) -> Vec<usize> {
        let (mut seen, name) = (SortedSet::new(), |index: &usize| failure_name(&self.runs[*index].done.outcome));
        let mut all: Vec<usize> =
            (0..self.runs.len()).filter(|index| self.runs[*index].is_failure() && seen.insert(name(index))).collect();
        all.sort_by_key(|index| name(index) == Some(STALLED));
        all
    }

    /// Returns the runs that say something about their faults.
    pub fn conclusive(&self) -> impl Iterator<Item = &SearchedRun> {
        self.runs.iter().filter(|run| run.stage.is_some() && run.inconclusive.is_none())
    }

    /// Returns the first warning of each kind.
    pub fn warnings(&self) -> Vec<String> {
        let (mut kinds, mut all) = (SortedSet::new(), Vec::new());
        for run in &self.runs {
            let warnings = run.done.outcome.service.iter().flat_map(|summary| &summary.warnings);
            let new = warnings.filter(|warning| kinds.insert(warning.rsplit(' ').take(4).collect::<Vec<_>>()));
            all.extend(new.map(|warning| format!("Warning: in run {}, {warning}.", run.number)));
        }
        all
    }

    /// Returns why the search does not pass, apart from the runs that have failed.
    pub fn problems(&self, ending: SearchEnding) -> Vec<String> {
        if ending == SearchEnding::Interrupted {
            return vec!["the search was interrupted".into()];
        }
        if self.runs.iter().any(SearchedRun::is_failure) {
            return Vec::new();
        }
        let cut_off = |(number, name)| format!("run {number} ({name}) had not ended at the time limit");
        let mut all: Vec<String> = self.unfinished.iter().map(cut_off).collect();
        let is_tried = |name: &&String| self.runs.iter().any(|run| run.name == **name && !run.has_misfired);
        let (tried, kinds) = (self.required.iter().filter(is_tried).count(), self.required.len());
        if tried < kinds {
            all.push(format!("only {tried} of the {kinds} kinds of single fault were tried: write --for 20m"));
        }
        if all.is_empty() && self.conclusive().count() == 0 {
            all.push("no fault has fired".into());
        }
        all
    }
}

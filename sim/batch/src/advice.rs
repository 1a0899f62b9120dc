//! Tests advice: runs a scenario again, with the same seeds, for each change of configuration that may help.

use super::{
    BatchError,
    runner::{self, CachingRunner},
};
use analysis::failure::{self, process_failure};
use collections::SortedMap;
use history::outcomes::{OutcomeName, Outcomes, Scope};
use knowledge::advice::{self, ConfigChange, DecidingSettings, Goal, Trial};
use scenario::{Bounds, MissedExpectation, Scenario, assertion::AssertionResult};
use sim::run::{FailureKind, Finding, RunOutcome};

/// How many further seeds are tried, to find one that also shows the harm.
const FURTHER_SEEDS_MAX: usize = 3;

/// The topic or the group in which to compare each of these outcomes.
pub type OutcomeScopes = SortedMap<OutcomeName, Scope>;

/// A scenario whose runs have shown a harm, and the changes to try.
#[derive(Clone, Default)]
pub struct AdviceCase {
    /// The scenario, with the seeds that have run.
    pub scenario: Scenario,
    /// The outcomes to improve.
    pub goals: Vec<Goal>,
    /// The topic or the group of each goal that is not about the whole run.
    pub goal_scopes: OutcomeScopes,
    /// The worst outcomes of its runs.
    pub before: Outcomes,
    /// The same for each topic and group with expectations of its own.
    pub scoped_before: Vec<(Scope, Outcomes)>,
    /// How many optional steps did not happen in them.
    pub omitted_steps: usize,
    /// The changes.
    pub changes: Vec<ConfigChange>,
    /// Further seeds that are known to fail in the same way.
    pub other_seeds: Vec<u64>,
    /// Whether the goals stand for a failed assertion, so that only a change that makes the assertions hold has helped.
    pub is_for_assertion: bool,
}

/// Returns whether the outcomes of a run are those of its scenario: gregor had no bug, and the steps happened.
pub fn is_complete(run: &RunOutcome) -> bool {
    run.failure.as_ref().is_none_or(|failure| failure.kind == FailureKind::Expectation)
}

/// Returns, for each outcome, the first expectation that a run has missed because it was worse than that allows.
fn too_bad(run: &RunOutcome) -> Vec<&MissedExpectation> {
    let is_too_bad = |name, actual, Bounds { min, max }| match name {
        OutcomeName::Acknowledged => min.is_some_and(|min| actual < min),
        _ => max.is_some_and(|max| actual > max),
    };
    let mut first: Vec<&MissedExpectation> = Vec::new();
    for missed in &run.missed {
        let is_new = first.iter().all(|earlier| earlier.name != missed.name);
        if is_new && missed.actual.is_some_and(|actual| is_too_bad(missed.name, actual, missed.expected)) {
            first.push(missed);
        }
    }
    first
}

/// Returns the expectations that a run has missed because it was worse than they allow, one for each outcome.
pub fn missed_goals(run: &RunOutcome) -> impl Iterator<Item = Goal> {
    too_bad(run).into_iter().map(|missed| (missed.name, missed.expected))
}

/// Returns a goal for each outcome that has the same causes as a failed assertion: its deadline, or else half the value.
fn assertion_goals(scenario: &Scenario, run: &RunOutcome) -> Vec<Goal> {
    let deadline = failure::failed_assertion(scenario, run).and_then(|it| it.eventually.as_ref().and(it.within));
    let goal = |finding: &Finding| {
        let value = run.outcomes.get(finding.outcome)?;
        let limit =
            deadline.map(|within| within.0.as_millis() as u64).filter(|ms| finding.outcome.is_time() && *ms < value);
        Some((finding.outcome, Bounds { min: None, max: Some(limit.unwrap_or(value / 2)) }))
    };
    failure::causes(scenario, run).into_iter().filter_map(goal).collect()
}

/// Returns the topic or the group of each of the [`missed_goals`] that has one.
fn missed_scopes(run: &RunOutcome) -> OutcomeScopes {
    too_bad(run).into_iter().filter_map(|missed| Some((missed.name, missed.scope.clone()?))).collect()
}

/// Returns the outcomes that the expectations of the whole run are about. They lack the harms for which a topic or a
/// group has replaced the default.
fn outside_scopes(scenario: &Scenario, run: &RunOutcome) -> Outcomes {
    let mut outcomes = run.outcomes;
    for name in OutcomeName::ALL.into_iter().filter(|name| !scenario.scopes_replacing_default(*name).is_empty()) {
        let missed = run.missed.iter().find(|missed| missed.name == name && missed.scope.is_none());
        outcomes.set(name, missed.map_or(outcomes.get(name).map(|_| 0), |missed| missed.actual));
    }
    outcomes
}

/// Returns the outcomes with the values of these scopes in the place of those of the whole run.
fn within(scopes: &OutcomeScopes, mut outcomes: Outcomes, scoped: &[(Scope, Outcomes)]) -> Outcomes {
    for (name, scope) in scopes {
        outcomes.set(*name, scope.value_in(scoped, *name));
    }
    outcomes
}

/// Returns the settings in the chains of reasons of these findings. A finding without any has no known chain.
pub fn deciding_settings<'a>(findings: impl IntoIterator<Item = &'a Finding>) -> DecidingSettings {
    let mut deciding = DecidingSettings::new();
    for finding in findings.into_iter().filter(|finding| !finding.settings.is_empty()) {
        deciding.entry(finding.outcome).or_default().extend(finding.settings.iter().cloned());
    }
    deciding
}

/// Returns the verdict of a failed run, or the open questions of an inconclusive one.
fn why_not_passed(run: &RunOutcome) -> String {
    if run.failure.is_some() {
        return run.verdict();
    }
    Vec::from_iter(run.questions.open.iter().map(|question| format!("Open question: {question}."))).join(" ")
}

impl AdviceCase {
    /// Returns the case of a run that has failed only because it missed expectations, or an assertion.
    pub fn of_failed_run(scenario: &Scenario, seed: u64, run: &RunOutcome) -> Option<Self> {
        let is_for_assertion = run.failed_assertion().is_some();
        let goals = if is_for_assertion { assertion_goals(scenario, run) } else { missed_goals(run).collect() };
        let goal_scopes = missed_scopes(run);
        let before = outside_scopes(scenario, run);
        let of_goals = within(&goal_scopes, before, &run.scoped);
        (is_complete(run) && scenario.service().is_none() && !goals.is_empty()).then(|| Self {
            // A change that helps may well avoid the marked code.
            scenario: Scenario { seeds: vec![seed], marks: Vec::new(), ..scenario.clone() },
            changes: advice::candidates(scenario, &goals, &of_goals, &deciding_settings(&run.findings)),
            omitted_steps: run.omitted_steps.len(),
            other_seeds: Vec::new(),
            scoped_before: run.scoped.clone(),
            goals,
            goal_scopes,
            is_for_assertion,
            before,
        })
    }

    fn judge(&self, change: &ConfigChange, runs: &[RunOutcome]) -> Trial {
        // A change that keeps a fault from happening says nothing about that fault.
        let omitted_steps: usize = runs.iter().map(|run| run.omitted_steps.len()).sum();
        let is_comparable = !runs.is_empty() && runs.iter().all(is_complete) && omitted_steps <= self.omitted_steps;
        let comparable = if is_comparable { runs } else { &[] };
        let is_broken = |run: &&RunOutcome| run.violations() > 0 || process_failure(run).is_some();
        let mut trial = self.compare(change, comparable);
        if self.is_for_assertion {
            trial.missed.retain(|name| runs.iter().flat_map(|run| &run.missed).any(|missed| missed.name == *name));
            trial.gains.retain(|_| !runs.iter().flat_map(|run| &run.assertions).any(AssertionResult::has_failed));
        }
        Trial {
            passed: is_comparable && runs.iter().all(RunOutcome::has_passed),
            why_not_passed: runs.iter().find(|run| !run.has_passed()).map(why_not_passed),
            error: runs.iter().find(is_broken).map(RunOutcome::verdict),
            outcomes: is_comparable.then(|| super::worst(runs.iter().map(|run| run.outcomes))),
            ..trial
        }
    }

    /// Compares each outcome where it matters: in the topic or the group that has missed it without or with the change,
    /// or else in the whole run.
    fn compare(&self, change: &ConfigChange, runs: &[RunOutcome]) -> Trial {
        let compare_in = |scopes: &OutcomeScopes| {
            let before = within(scopes, self.before, &self.scoped_before);
            let each = runs.iter().map(|run| within(scopes, outside_scopes(&self.scenario, run), &run.scoped));
            let after = (!runs.is_empty()).then(|| super::worst(each));
            Trial::judge(&self.scenario, &self.goals, &before, change.clone(), after)
        };
        let of_run = compare_in(&OutcomeScopes::new());
        if self.scoped_before.is_empty() || runs.is_empty() {
            return of_run;
        }

        let mut scopes = self.goal_scopes.clone();
        for (name, scope) in runs.iter().flat_map(missed_scopes) {
            if self.goals.iter().all(|(goal, _)| *goal != name) {
                scopes.insert(name, scope);
            }
        }
        let mut trial = compare_in(&scopes);

        // What improves in a scope may get worse in the rest of the run.
        for price in of_run.prices {
            if price.outcome.is_harm() {
                trial.gains.clear();
            }
            if trial.prices.iter().all(|own| own.outcome != price.outcome) {
                trial.prices.push(price);
            }
        }
        let is_missed = |name: &OutcomeName| runs.iter().flat_map(|run| &run.missed).any(|it| it.name == *name);
        trial.missed = OutcomeName::ALL.into_iter().filter(is_missed).collect();
        trial
    }

    /// Returns the case with the further seed of this index, for the trials that have helped and are not yet repeated.
    /// Its first change is empty, and shows the outcomes of that seed.
    fn with_further_seed(&self, index: usize, trials: &[Trial]) -> Self {
        let unused = (1..).filter(|seed| !self.scenario.seeds.contains(seed) && !self.other_seeds.contains(seed));
        let seeds = Vec::from_iter(self.other_seeds.iter().copied().chain(unused).nth(index));
        let due = trials.iter().filter(|trial| !trial.gains.is_empty() && !trial.is_repeated);
        let mut changes = Vec::from_iter(due.map(|trial| trial.change.clone()));
        if !changes.is_empty() {
            changes.insert(0, ConfigChange::default());
        }
        Self { scenario: Scenario { seeds, ..self.scenario.clone() }, changes, ..self.clone() }
    }

    /// Repeats each trial whose main gain concerns a harm that this seed also has. `runs` are those of each change.
    fn repeat(mut self, trials: &mut [Trial], runs: &[Vec<RunOutcome>]) {
        let Some(unchanged) = runs.iter().flatten().next().filter(|run| is_complete(run)) else { return };
        self.before = outside_scopes(&self.scenario, unchanged);
        self.scoped_before.clone_from(&unchanged.scoped);
        self.omitted_steps = unchanged.omitted_steps.len();
        let of_goals = within(&self.goal_scopes, self.before, &self.scoped_before);
        let is_missed = |(name, bounds): &Goal| of_goals.get(*name).is_some_and(|value| !bounds.contains(value));
        for (change, runs) in self.changes.iter().zip(runs).skip(1) {
            let trial = trials.iter_mut().find(|trial| trial.change == *change).expect("the change has been tried");
            let has_same_harm = match self.is_for_assertion {
                true => unchanged.failed_assertion().is_some(),
                false => self.goals.iter().any(|goal| goal.0 == trial.gains[0].outcome && is_missed(goal)),
            };
            if has_same_harm {
                trial.repeat(self.judge(change, runs));
            } else if trial.error.is_none() {
                trial.error = self.judge(change, runs).error;
            }
        }
    }
}

/// Returns the runs of each change of each case.
async fn run_changes(
    cases: &[AdviceCase],
    runner: &mut CachingRunner,
    on_progress: &dyn Fn(usize, usize),
) -> Result<Vec<Vec<Vec<RunOutcome>>>, BatchError> {
    let mut groups = Vec::new();
    for AdviceCase { scenario, changes, .. } in cases {
        let changed =
            |it: &ConfigChange| if it.0.is_empty() { Some(scenario.clone()) } else { it.applied_to(scenario) };
        groups.extend(changes.iter().map(|it| Vec::from_iter(changed(it).iter().flat_map(runner::for_each_seed))));
    }
    let total = groups.iter().map(Vec::len).sum();
    let mut all = Vec::new();
    let show = |done: usize| on_progress(done, total);
    runner.run_groups(&groups, &show, &mut |runs| all.push(runs)).await?;
    let mut all = all.into_iter();
    Ok(cases.iter().map(|case| all.by_ref().take(case.changes.len()).collect()).collect())
}

/// Returns the trials of each case. Those that help are repeated with a further seed that shows the same harm. After each
/// run, `on_progress` gets the finished and the planned runs of the current round.
///
/// # Errors
/// A process cannot be started, or a temporary file cannot be written.
pub async fn try_changes(
    cases: &[AdviceCase],
    runner: &mut CachingRunner,
    on_progress: &dyn Fn(usize, usize),
) -> Result<Vec<Vec<Trial>>, BatchError> {
    let mut all = Vec::new();
    for (case, runs) in cases.iter().zip(run_changes(cases, runner, on_progress).await?) {
        all.push(Vec::from_iter(case.changes.iter().zip(&runs).map(|(change, runs)| case.judge(change, runs))));
    }
    for index in 0..FURTHER_SEEDS_MAX {
        let further =
            Vec::from_iter(cases.iter().zip(&all).map(|(case, trials)| case.with_further_seed(index, trials)));
        let runs = run_changes(&further, runner, on_progress).await?;
        for ((case, trials), runs) in further.into_iter().zip(&mut all).zip(runs) {
            case.repeat(trials, &runs);
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::outcomes::Measurements;

    /// Returns the gains, the prices and what is still missed, if the read and write outages of topic `a` change in this
    /// way, in seconds. The whole run has longer ones.
    fn trial(before: [u64; 2], after: [u64; 2]) -> (Vec<String>, Vec<String>, Vec<OutcomeName>) {
        let text = "title = 't'\nduration = '9s'\ntopic = [{ name = 'a' }]\n\
                    workload = [{ kind = 'produce', topic = 'a' }, { kind = 'group', topic = 'a' }]\n\
                    expect.topic.a = { read_outage = '20s', write_outage = '2s' }";
        let scenario = Scenario::parse(text).unwrap();
        let outages = |[read, write]: [u64; 2]| {
            let mut outcomes = Outcomes::default();
            for name in OutcomeName::ALL {
                outcomes.set(name, Some(u64::from(name == OutcomeName::Acknowledged)));
            }
            Outcomes { read_outage_ms: Some(read * 1_000), write_outage_ms: Some(write * 1_000), ..outcomes }
        };
        let run = |in_a: [u64; 2]| {
            let outcomes = outages([60, in_a[1].max(6)]);
            let scoped = vec![(Scope::Topic("a".into()), outages(in_a))];
            let measured = Measurements { outcomes, scoped: scoped.clone(), ..Measurements::default() };
            RunOutcome { outcomes, scoped, missed: scenario.missed_with_scopes(&measured), ..RunOutcome::default() }
        };

        let case = AdviceCase::of_failed_run(&scenario, 1, &run(before)).expect("topic a has missed a limit");
        let Trial { gains, prices, missed, .. } = case.judge(&ConfigChange::default(), &[run(after)]);
        let [gains, prices] = [gains, prices].map(|shifts| shifts.iter().map(ToString::to_string).collect());
        (gains, prices, missed)
    }

    #[test]
    fn change_is_judged_in_the_topic_that_misses_a_limit_without_or_with_it() {
        let gain = || vec!["read outage 45.0 s -> 10.0 s".to_owned()];
        assert_eq!(trial([45, 0], [10, 0]), (gain(), vec![], vec![]));

        let price = vec!["write outage 0.0 s -> 5.0 s".to_owned()];
        assert_eq!(trial([45, 0], [10, 5]), (gain(), price, vec![OutcomeName::WriteOutage]));
    }
}

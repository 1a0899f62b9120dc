//! Repeats the failures of a search, while no other run is under way.
//!
//! A failure in a run with several rounds is only a suspect. Its fault runs again alone, so that the report is short. If
//! that passes, the whole run does. A suspect that does not show again keeps the search from passing.

use super::{
    Search, SearchEvent,
    queue::{PlanQueue, in_rounds},
    results::{SearchedRound, Suspect},
};
use crate::{
    jobs::{failure_name, is_unusable},
    search::Plan,
};
use batch::{
    BatchError,
    driver::{JobResult, ProcessOptions},
};
use futures_util::{StreamExt, TryStreamExt, stream};
use protocol::wording::counted;
use runtime::{disk::Disk, time};
use scenario::Scenario;
use sim::run::FailureKind;
use std::time::Duration;

/// How often a failure is repeated to measure its rate.
const REPEATS: usize = 4;
/// A slow run is repeated less often, so that its repetitions take about this long at most.
const REPEATS_TIME: Duration = Duration::from_secs(60);
/// The same for the time that the service takes to start in them, for which it needs a core.
const REPEATS_START_TIME: Duration = Duration::from_secs(12);

/// What the repetitions of a suspect have shown.
enum Repetition {
    /// This run has failed like it.
    Confirmed(Box<SearchedRound>),
    /// The service treats the input of a later round differently even without faults. The clause says how.
    OtherOutputs(String),
    Passed,
}

/// Returns whether a round shows what a suspect with this failure has shown. Without one, that had pending input.
fn confirms(round: &SearchedRound, failure: Option<&str>) -> bool {
    round.blames_service() && (failure.is_none() || failure_name(&round.done.outcome) == failure)
}

impl Search<'_> {
    /// Returns how many repetitions run at once, and how many there are of a round that `took` this long.
    fn repetitions(&self, took: Duration) -> (usize, usize) {
        let jobs = self.parallel_runs();
        let in_turn = REPEATS_TIME.div_duration_f64(took).round() as usize;
        let starts = REPEATS_START_TIME.div_duration_f64(self.start_time.get()) as usize;
        (jobs, in_turn.max(1).saturating_mul(jobs).min(starts).clamp(1, REPEATS))
    }

    /// Repeats each new suspect, until a failure ends the search. Returns whether there were any.
    pub(super) async fn repeat_suspects(&self, queue: &mut PlanQueue) -> Result<bool, BatchError> {
        let mut has_repeated = false;
        while let Some(index) = self.next_suspect() {
            has_repeated = true;
            if !self.enter_if_known(index) {
                // The suspect stays in the report meanwhile, because the search may end at any time.
                let repetition = Box::pin(self.repeat(index)).await?;
                self.settle(index, repetition, queue);
            }
        }
        Ok(has_repeated)
    }

    fn next_suspect(&self) -> Option<usize> {
        let suspects = &self.report.borrow().suspects;
        let new = (0..suspects.len()).filter(|index| !suspects[*index].is_repeated);
        new.min_by_key(|index| !suspects[*index].round.is_decisive()).filter(|_| !self.must_stop())
    }

    /// Enters a suspect without repeating it if another round has shown the same, and returns whether one has.
    fn enter_if_known(&self, index: usize) -> bool {
        let mut report = self.report.borrow_mut();
        let suspect = &report.suspects[index].round;
        if suspect.is_pending() && suspect.may_have_miscounted_rows() {
            return false;
        }

        let finding = suspect.finding();
        let is_known = report.rounds.iter().any(|round| round.blames_service() && round.finding() == finding);
        if is_known {
            report.enter_suspect(index);
        }
        is_known
    }

    async fn repeat(&self, index: usize) -> Result<Repetition, BatchError> {
        let (plans, failure, may_be_pending, took) = {
            let report = self.report.borrow();
            let Suspect { round, plans, .. } = &report.suspects[index];
            self.notify(SearchEvent::Note(&format!("Repeating the last fault of run {} alone.", round.run)));
            let failure = failure_name(&round.done.outcome).map(str::to_owned);
            (plans.clone(), failure, round.may_have_miscounted_rows(), round.took)
        };
        let plan = plans.last().expect("a suspect has a plan");
        match self.repeat_alone(plan, failure.as_deref(), may_be_pending, took).await? {
            Some(alone) => Ok(Repetition::Confirmed(Box::new(alone))),
            None => self.repeat_run(&plans, failure.as_deref()).await,
        }
    }

    /// Returns the first repetition of a plan that confirms its failure, with the rate of those that do. Pending input
    /// takes the place of a failure that `may_be_pending`.
    async fn repeat_alone(
        &self,
        plan: &Plan,
        failure: Option<&str>,
        may_be_pending: bool,
        took: Duration,
    ) -> Result<Option<SearchedRound>, BatchError> {
        let (jobs, count) = self.repetitions(took);
        let runs =
            stream::iter(0..count).map(|_| self.run_by_itself(&plan.scenario, Some(plan), ProcessOptions::default()));
        let mut all: Vec<SearchedRound> = runs.buffered(jobs).try_collect().await?;

        let repeats = all.iter().filter(|it| it.inconclusive.is_none()).map(|it| confirms(it, failure)).collect();
        // Pending input may turn out to be lost.
        let explains = |round: &SearchedRound| confirms(round, failure) || (may_be_pending && round.is_pending());
        let confirming = (0..all.len()).filter(|index| explains(&all[*index]));
        let best = confirming.min_by_key(|index| all[*index].is_pending());
        let mut alone = best.map(|index| all.remove(index));
        if let Some(alone) = &mut alone {
            alone.repeats = repeats;
        }
        for other in &all {
            self.discard_folder(other);
        }
        Ok(alone)
    }

    /// Repeats the rounds of a run. If that fails again, its input must also pass without the faults.
    async fn repeat_run(&self, plans: &[Plan], failure: Option<&str>) -> Result<Repetition, BatchError> {
        self.notify(SearchEvent::Note("That did not fail in the same way. Repeating the run up to that fault."));
        let scenario = in_rounds(plans);
        let mut again = self.run_by_itself(&scenario, plans.last(), ProcessOptions::default()).await?;
        if !confirms(&again, failure) {
            self.discard_folder(&again);
            return Ok(Repetition::Passed);
        }

        again.repeats = vec![true];
        again.name = plans[again.earlier].name.clone();
        if again.earlier == 0 {
            return Ok(Repetition::Confirmed(Box::new(again)));
        }
        again.name += &format!(", after {}", counted(again.earlier, "earlier round"));

        let without_faults = Scenario { timeline: Vec::new(), ..scenario };
        let control = self.run_by_itself(&without_faults, None, ProcessOptions::default()).await?;
        let outcome = &control.done.outcome;
        let what = outcome.failure.as_ref().map(|failure| failure.what.as_str()).or(outcome.pending());
        Ok(match what.filter(|_| control.earlier > 0) {
            Some(what) => {
                self.discard_folder(&again);
                Repetition::OtherOutputs(format!("Even without faults, {what} in round {}", control.earlier + 1))
            }
            None => Repetition::Confirmed(Box::new(again)),
        })
    }

    fn settle(&self, index: usize, repetition: Repetition, queue: &mut PlanQueue) {
        match repetition {
            Repetition::Passed => {
                let mut report = self.report.borrow_mut();
                report.suspects[index].is_repeated = true;
                // Pending input accuses the service of nothing, so it needs no confirmation.
                if report.suspects[index].round.is_pending() {
                    report.enter_suspect(index);
                }
            }
            Repetition::Confirmed(round) => {
                let suspect = self.report.borrow_mut().suspects.remove(index);
                self.discard_folder(&suspect.round);
                self.notify(SearchEvent::Finished(&round));
                self.report.borrow_mut().rounds.push(*round);
            }
            Repetition::OtherOutputs(why) => {
                self.stop_sharing_runs(queue, &why);
                // A later round was judged by the wrong outputs, so its plan needs a run of its own.
                let is_misjudged = |suspect: &mut Suspect| suspect.round.earlier > 0;
                let misjudged: Vec<Suspect> = self.report.borrow_mut().suspects.extract_if(.., is_misjudged).collect();
                for mut suspect in misjudged {
                    self.discard_folder(&suspect.round);
                    queue.put_first(Vec::from_iter(suspect.plans.pop()));
                }
            }
        }
    }

    /// Removes the directory of a run that the report does not name.
    pub(super) fn discard_folder(&self, round: &SearchedRound) {
        if let Some(name) = round.folder.as_ref().and_then(|path| path.file_name()).filter(|_| !self.options.keep_runs)
        {
            // A directory that stays behind does not change the verdict.
            Disk::real_unchecked(self.resources.out).remove_directory(&name.to_string_lossy()).ok();
        }
    }

    /// Counts how often each of these rounds fails in the same way, unless that is known. Skips one that would pass the
    /// deadline.
    pub(super) async fn measure_rates(&self, failures: Vec<usize>, deadline: time::Instant) -> Result<(), BatchError> {
        for index in failures {
            let (scenario, failure, took) = {
                let round = &self.report.borrow().rounds[index];
                let failure = round.done.outcome.failure.clone().filter(|_| round.repeats.is_empty());
                (round.scenario.clone(), failure, round.took)
            };
            let Some(failure) = failure.filter(|failure| failure.kind == FailureKind::Service) else { continue };
            if time::now() + took > deadline {
                continue;
            }

            self.notify(SearchEvent::Doing(&format!("repeating the run that shows '{}'", failure.name)));
            let (jobs, count) = self.repetitions(took);
            let mut repeats = stream::iter(0..count).map(|_| self.runner.run(&scenario)).buffer_unordered(jobs);
            while let Some(JobResult { outcome, .. }) = repeats.next().await.transpose()? {
                if !is_unusable(&outcome) {
                    self.report.borrow_mut().rounds[index].repeats.push(failure_name(&outcome) == Some(&failure.name));
                }
            }
        }
        Ok(())
    }
}

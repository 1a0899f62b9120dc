//! Runs the candidates that [`shrink`] proposes, to find a smaller scenario that fails in the same way as a run.

use super::{BatchError, folder, runner::ScenarioRunner};
use runtime::time;
use scenario::Scenario;
use sim::{
    loading,
    run::RunOutcome,
    search::{shrink, token::SimJob},
};

/// The search for a smaller scenario that fails in the same way as a run.
pub struct Minimization<'a> {
    /// Runs the candidates.
    pub runner: ScenarioRunner,
    /// The run, whose seed and mutant each candidate keeps.
    pub job: &'a SimJob,
    /// Its outcome, which has a failure.
    pub failed: &'a RunOutcome,
    /// The time at which the search ends, even in the middle of a run.
    pub deadline: time::Instant,
}

impl Minimization<'_> {
    /// Returns whether a run fails in the same way. If it missed a further expectation, a fix for the original failure
    /// would not make it pass.
    pub fn has_same_failure(&self, outcome: &RunOutcome) -> bool {
        let [original, own] = [self.failed, outcome].map(|run| run.failure.as_ref().map(|it| (it.kind, &it.name)));
        let earlier = &self.failed.missed;
        // Without its fault, a run fails "the leader changes" too, and a check may crash on a shorter history.
        let manner = |run: &RunOutcome| {
            let result = run.failed_assertion()?;
            let last_line = result.output.last().map(|line| line.replace(|symbol: char| symbol.is_ascii_digit(), ""));
            Some((result.has_been_met, last_line))
        };
        own == original
            && manner(outcome) == manner(self.failed)
            && outcome.missed.iter().all(|own| earlier.iter().any(|it| it.name == own.name && it.scope == own.scope))
    }

    /// Returns whether each candidate fails in the same way. One that is not a valid scenario does not.
    async fn test(&self, candidates: &[Scenario]) -> Result<Vec<bool>, BatchError> {
        let all: Vec<Scenario> = candidates.iter().map(|one| folder::with_run(one.clone(), self.job)).collect();
        let is_valid: Vec<bool> = all.iter().map(|one| loading::load_text("", &one.to_toml()).is_ok()).collect();
        let valid: Vec<Scenario> = all.into_iter().zip(&is_valid).filter(|pair| *pair.1).map(|pair| pair.0).collect();
        let outcomes = self.runner.run(&valid, &|_| {}).await?;
        let mut fails = outcomes.iter().map(|outcome| self.has_same_failure(outcome));
        Ok(is_valid.into_iter().map(|is_valid| is_valid && fails.next() == Some(true)).collect())
    }

    /// Runs candidates until none is left, which returns true, or until the deadline. Calls `on_round` before each
    /// round of them.
    pub async fn reduce(
        &self,
        shrinker: &mut shrink::Shrinker,
        on_round: &dyn Fn(&shrink::Shrinker),
    ) -> Result<bool, BatchError> {
        loop {
            on_round(shrinker);
            let candidates = shrinker.candidates(self.runner.parallel);
            if candidates.is_empty() || time::now() >= self.deadline {
                return Ok(candidates.is_empty());
            }
            // Dropping the runs kills their processes.
            let tested = time::timeout_at(self.deadline, self.test(&candidates)).await;
            let Ok(fails) = tested else { return Ok(false) };
            shrinker.record_results(candidates, &fails?);
        }
    }
}

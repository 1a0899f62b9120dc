//! Pure. Chooses the runs of a search: new seeds, and branches from the rare states that earlier runs have reached, as
//! in Mallory (Meng and others, 2023).
//!
//! A branch repeats its parent up to the state, and continues with other steps. It needs no snapshot, because the
//! repetition is deterministic and is the cheaper part of a run. Its [`Lineage`] names it, so it replays from a token.
//!
//! The choice of a run depends only on runs that are far enough behind it, and waits for those. A search is therefore
//! the same for any number of processes.

use super::{
    swarm::KeyedRng,
    token::{Lineage, SimJob},
};
use crate::{
    recording::states::{ReachedState, StateKind},
    run::RunOutcome,
};
use collections::SortedMap;
use std::iter::Peekable;

/// The most branches in one lineage.
const DEPTH_MAX: usize = 6;
/// The number of runs that start before any result is needed, and the most by which a run may be ahead of an unfinished
/// one later on.
const LEAD: (usize, usize) = (8, 128);
/// The latest start of a branch, in milliseconds. It bounds the cost of branches of branches.
const START_MS_MAX: u64 = 25_000;

/// A state from which the search can branch.
struct BranchPoint {
    /// The number of runs that have reached the state, or were started to.
    visits: u64,
    /// The latest run that has reached it, and when.
    job: SimJob,
    at_ms: u64,
}

/// The state of a search.
pub struct Explorer {
    seeds: Peekable<Box<dyn Iterator<Item = u64>>>,
    branch_percent: u64,
    points: SortedMap<StateKind, SortedMap<u32, BranchPoint>>,
    /// The number of each unfinished run, by its source and seed.
    running: SortedMap<(String, u64), usize>,
    /// The finished runs that `points` does not have yet, by number.
    finished: SortedMap<usize, (SimJob, Vec<ReachedState>)>,
    started: usize,
    counted: usize,
}

impl Explorer {
    /// Starts a search with one run for each seed. For a branch, the seed only chooses the state and the new steps.
    pub fn new(seeds: impl Iterator<Item = u64> + 'static, branch_percent: u64) -> Self {
        let (points, running, finished) = Default::default();
        let seeds: Box<dyn Iterator<Item = u64>> = Box::new(seeds);
        Self { seeds: seeds.peekable(), branch_percent, points, running, finished, started: 0, counted: 0 }
    }

    /// Returns the next run, or `None` if there is none, or none until an earlier one has finished. A branch has the
    /// mutants of its parent.
    pub fn next_job(&mut self) -> Option<SimJob> {
        let draws = KeyedRng { seed: *self.seeds.peek()? };
        while self.counted < (self.started.saturating_sub(LEAD.0) / 2).max(self.started.saturating_sub(LEAD.1)) {
            let (job, states) = self.finished.remove(&self.counted)?;
            self.count(&job, &states);
        }
        self.seeds.next();
        let branch = draws.chance("is-branch", 0, self.branch_percent).then(|| self.branch(&draws)).flatten();
        let job = branch.unwrap_or(SimJob { source: Lineage::default().to_string(), seed: draws.seed, mutant: None });
        self.running.insert((job.source.clone(), job.seed), self.started);
        self.started += 1;
        Some(job)
    }

    /// Takes the outcome of a run. A run that has failed gets no branches, which would find the same failure again.
    pub fn record(&mut self, job: &SimJob, outcome: &RunOutcome) {
        if let Some(number) = self.running.remove(&(job.source.clone(), job.seed)) {
            let states = if outcome.failure.is_none() { outcome.states.clone() } else { Vec::new() };
            self.finished.insert(number, (job.clone(), states));
        }
    }

    fn count(&mut self, job: &SimJob, states: &[ReachedState]) {
        self.counted += 1;
        for state in states.iter().filter(|state| state.kind != StateKind::FeaturePair) {
            let Some(at_ms) = state.at_ms.filter(|at_ms| *at_ms <= START_MS_MAX) else { continue };
            let first = || BranchPoint { visits: 0, job: job.clone(), at_ms };
            let point = self.points.entry(state.kind).or_default().entry(state.id).or_insert_with(first);
            point.visits += 1;
            (point.job, point.at_ms) = (job.clone(), at_ms);
        }
    }

    /// Draws a kind of state, so that the kind with the most states does not take all branches, and then a rare state.
    fn branch(&mut self, draws: &KeyedRng) -> Option<SimJob> {
        let kind = (draws.draw("kind", 0) as usize).checked_rem(self.points.len())?;
        let points = self.points.values_mut().nth(kind)?;
        let weights: Vec<_> = points.iter().map(|(id, point)| (1 + (1 << 24) / point.visits.pow(2), *id)).collect();
        let point = points.get_mut(&draws.weighted("state", &weights))?;
        point.visits += 1;
        let mut lineage = Lineage::parse(&point.job.source)?;
        lineage.0.retain(|(at_ms, _)| *at_ms < point.at_ms);
        lineage.0.push((point.at_ms, draws.seed));
        (lineage.0.len() <= DEPTH_MAX).then(|| SimJob { source: lineage.to_string(), ..point.job.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a search in which only seed 3 reaches a rare state. Of `parallel` runs, the latest finishes first.
    fn search(parallel: usize) -> Vec<SimJob> {
        let mut explorer = Explorer::new(1..400, 10);
        let mut all = Vec::new();
        let mut running = Vec::new();
        loop {
            let started: Vec<_> = std::iter::from_fn(|| explorer.next_job()).take(parallel - running.len()).collect();
            running.extend(started.clone());
            all.extend(started);
            let Some(job) = running.pop() else { return all };
            let state = |id, at_ms| ReachedState { kind: StateKind::Partition, id, at_ms: Some(at_ms) };
            let states = [state(1, 100)].into_iter().chain((job.seed == 3).then(|| state(2, 700))).collect();
            explorer.record(&job, &RunOutcome { states, ..RunOutcome::default() });
        }
    }

    #[test]
    fn explorer_branches_mostly_from_the_rare_state() {
        let branches: Vec<SimJob> = search(1).into_iter().filter(|job| job.source != "swarm").collect();
        let from_rare = branches.iter().filter(|job| job.seed == 3 && job.source.starts_with("swarm/700.")).count();
        assert!(branches.len() > 20 && from_rare * 4 > branches.len() * 3, "{branches:?}");
    }

    #[test]
    fn explorer_chooses_the_same_runs_for_any_order_of_results() {
        assert_eq!(search(1).len(), 399);
        assert_eq!(search(1), search(50));
    }
}

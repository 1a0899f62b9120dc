//! Pure. Shares out the plans of a search among its runs, each of which starts the service once.

use crate::search::{Plan, Stage};
use collections::SortedSet;
use scenario::{Expect, Scenario, TimelineStep};
use std::{collections::VecDeque, time::Duration};

/// A run gets plans for this many times the time that its service takes to start. A longer one would save little, and
/// short ones can overlap.
const RUN_TIME_IN_STARTS: u32 = 20;
/// The same for a run that is shorter so that all jobs have work.
const RUN_TIME_IN_STARTS_MIN: u32 = 5;
/// Each verdict reads the outputs of all rounds so far.
const INPUTS_MAX: usize = 1_000;
const ROUNDS_MAX: usize = 40;

/// Returns the scenario of a run with a round for each plan.
pub fn in_rounds(plans: &[Plan]) -> Scenario {
    let mut scenario = plans[0].scenario.clone();
    if plans.len() == 1 {
        return scenario;
    }

    scenario.timeline.clear();
    for (round, plan) in (1..).zip(plans) {
        let steps = plan.scenario.timeline.iter().map(|step| TimelineStep { round: Some(round), ..step.clone() });
        scenario.timeline.extend(steps);
        scenario.duration = scenario.duration.max(plan.scenario.duration);
    }
    scenario.service_mut().expect("the scenario has a service").rounds = Some(plans.len() as u32);
    scenario
}

/// Returns how many rounds a run of a scenario may have.
fn rounds_max(scenario: &Scenario) -> usize {
    let reads_file = scenario.service().is_some_and(|service| service.reads_file());
    // A limit such as `duplicated = { max = 5 }` is meant for one fault.
    let has_limits = Expect { settles_within: None, ..scenario.expect.clone() } != Expect::default();
    if reads_file || has_limits { 1 } else { (INPUTS_MAX / (scenario.input_count() + 1)).clamp(1, ROUNDS_MAX) }
}

/// Returns whether a plan can have the next round of a run. A second plan of a kind waits for the result of the first.
fn can_follow(run: &[Plan], plan: &Plan) -> bool {
    let is_new = plan.kind.is_none() || run.iter().all(|earlier| earlier.kind != plan.kind);
    is_new && !plan.opens_run && plan.scenario.workloads == run[0].scenario.workloads
}

/// The plans that have yet to run, the most promising first.
pub struct PlanQueue {
    waiting: VecDeque<Plan>,
    /// The names of the plans that have had a second chance.
    retried: SortedSet<String>,
    run_time: Duration,
    rounds_max: usize,
}

impl PlanQueue {
    /// Creates the queue for the plans of a scenario whose service takes `start_time` to start, and can run `jobs` times
    /// at once.
    pub fn new(plans: Vec<Plan>, scenario: &Scenario, start_time: Duration, jobs: usize) -> Self {
        let mut kinds = SortedSet::new();
        let required = plans.iter().filter(|plan| plan.kind.is_some() && kinds.insert(&plan.kind));
        let share = required.map(|plan| plan.time).sum::<Duration>() / jobs as u32;
        let run_time = share.clamp(start_time * RUN_TIME_IN_STARTS_MIN, start_time * RUN_TIME_IN_STARTS);
        Self { waiting: plans.into(), retried: SortedSet::new(), run_time, rounds_max: rounds_max(scenario) }
    }

    pub fn waiting(&self) -> impl Iterator<Item = &Plan> {
        self.waiting.iter()
    }

    /// Returns whether a run may have several rounds.
    pub fn shares_runs(&self) -> bool {
        self.rounds_max > 1
    }

    /// Gives each further plan a run of its own.
    pub fn stop_sharing_runs(&mut self) {
        self.rounds_max = 1;
    }

    /// Takes the plans of the next run, unless no plan `is_wanted`. Several take no longer than `time_max` together.
    ///
    /// After each plan it leaves one to each of the `further_runs` that are about to start, as a dealer of cards does, so
    /// that the most promising plans come first in all of them.
    pub fn take_run(
        &mut self,
        is_wanted: impl Fn(&Plan) -> bool,
        time_max: Duration,
        further_runs: usize,
    ) -> Option<Vec<Plan>> {
        let first = self.waiting.iter().position(&is_wanted)?;
        let mut run = Vec::from_iter(self.waiting.remove(first));
        let mut time = run[0].time;
        let mut last = first;
        while run.len() < self.rounds_max {
            let fits = |index: &usize| can_follow(&run, &self.waiting[*index]) && is_wanted(&self.waiting[*index]);
            let Some(next) = (last..self.waiting.len()).filter(fits).nth(further_runs) else { break };
            last = next;
            time += self.waiting[next].time;
            if time > self.run_time.min(time_max) {
                break;
            }
            run.extend(self.waiting.remove(next));
        }
        Some(run)
    }

    /// Puts plans at the front, in their order. Combinations are dropped, because they come from elsewhere.
    pub fn put_first(&mut self, plans: Vec<Plan>) {
        for plan in plans.into_iter().rev().filter(|plan| plan.stage != Stage::Combinations) {
            self.waiting.push_front(plan);
        }
    }

    /// Adds plans that a round has suggested. Those without a long fault come next, because they often find a loss.
    pub fn add(&mut self, plans: Vec<Plan>) {
        let is_long = |plan: &Plan| plan.scenario.timeline[0].duration.is_some();
        let (long, short): (Vec<Plan>, Vec<Plan>) = plans.into_iter().partition(is_long);
        self.put_first(short);
        self.waiting.extend(long);
    }

    /// Gives a plan whose round has shown nothing one more chance, in a process that has had no input.
    pub fn retry(&mut self, plan: Plan) {
        if self.retried.insert(plan.name.clone()) {
            self.waiting.push_back(Plan { opens_run: true, ..plan });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scenario(keys: &str) -> Scenario {
        let text = format!(
            "title = 't'\nduration = '30s'\ntopic = [{{ name = 'out' }}]\n{keys}\n\
             timeline = [{{ when = 'requests(Produce) >= 2', fault = 'client-kill' }}]\n\
             workload = [{{ kind = 'service', command = ['x'], input_command = ['y'], output = ['out'] }}]"
        );
        Scenario::parse(&text).unwrap()
    }

    /// Returns a plan of 10 s for each letter, which is its name and its kind. A capital letter opens a run.
    fn plans(names: &str) -> Vec<Plan> {
        let plan = |name: char| Plan {
            opens_run: name.is_uppercase(),
            time: Duration::from_secs(10),
            ..Plan::new(Stage::Process, Some(name.into()), name.into(), scenario(""))
        };
        names.chars().map(plan).collect()
    }

    fn runs(mut queue: PlanQueue) -> Vec<String> {
        let runs = std::iter::from_fn(|| queue.take_run(|_| true, Duration::MAX, 0));
        runs.map(|run| run.iter().map(|plan| plan.name.as_str()).collect()).collect()
    }

    #[test]
    fn run_has_more_rounds_when_the_service_starts_more_slowly() {
        let queue = |start_ms| PlanQueue::new(plans("abcd"), &scenario(""), Duration::from_millis(start_ms), 1);
        assert_eq!(runs(queue(100)), ["a", "b", "c", "d"]);
        assert_eq!(runs(queue(1_500)), ["abc", "d"]);
        assert_eq!(runs(queue(20_000)), ["abcd"]);
    }

    #[test]
    fn plans_are_shared_among_the_jobs_unless_the_starts_would_take_most_of_the_time() {
        let queue = |jobs| PlanQueue::new(plans("abcdefgh"), &scenario(""), Duration::from_secs(6), jobs);
        assert_eq!(runs(queue(2)), ["abcd", "efgh"]);
        assert_eq!(runs(queue(8)), ["abc", "def", "gh"]);
    }

    #[test]
    fn runs_that_start_together_take_the_plans_in_turn() {
        let mut queue = PlanQueue::new(plans("abcdefg"), &scenario(""), Duration::from_secs(20), 3);
        let runs = [2, 1, 0].map(|further_runs| queue.take_run(|_| true, Duration::MAX, further_runs).unwrap());
        assert_eq!(runs.map(|run| String::from_iter(run.into_iter().map(|plan| plan.name))), ["adg", "be", "cf"]);
    }

    #[test]
    fn plan_waits_for_a_later_run_when_it_opens_one_or_its_kind_is_in_this_one() {
        let queue = PlanQueue::new(plans("aBacD"), &scenario(""), Duration::from_secs(20), 1);
        assert_eq!(runs(queue), ["ac", "Ba", "D"]);
    }

    #[test]
    fn plan_is_retried_once_at_the_start_of_a_run() {
        let mut queue = PlanQueue::new(plans("a"), &scenario(""), Duration::from_secs(20), 1);
        for plan in plans("bb") {
            queue.retry(plan);
        }
        assert_eq!(runs(queue), ["a", "b"]);
    }

    #[test]
    fn each_plan_has_its_own_run_when_the_scenario_limits_an_outcome() {
        let limited = scenario("expect.duplicated = { max = 5 }");
        assert_eq!(runs(PlanQueue::new(plans("ab"), &limited, Duration::from_secs(20), 1)), ["a", "b"]);
    }

    #[test]
    fn run_of_several_plans_is_a_valid_scenario_with_a_round_for_each() {
        let scenario = in_rounds(&plans("abc"));
        assert_eq!(Scenario::parse(&scenario.to_toml()).as_ref(), Ok(&scenario));
        assert_eq!(scenario.rounds(), 3);
        assert_eq!(Vec::from_iter(scenario.timeline.iter().map(TimelineStep::round)), [1, 2, 3]);
    }
}

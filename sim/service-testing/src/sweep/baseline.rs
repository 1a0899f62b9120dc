//! The runs without faults of a search. The first shows what the service does, and what the search must expect.
//!
//! Further ones must show that the service always does that, and that two runs at once do not disturb each other.

use super::{
    Search, SearchEvent,
    results::{self, SearchedRound},
};
use crate::jobs::{blame_baseline, distinguish_outputs, expect_outputs_of, without_faults};
use batch::{BatchError, driver::ProcessOptions, folder};
use futures_util::future::try_join_all;
use scenario::Scenario;
use sim::external::{ServiceProfile, ServiceSummary};
use std::time::Duration;

const RUNS_INTERFERE: &str =
    "Two runs at once did not give the same result, perhaps because of a port or a file: trying one at a time.";

/// What the runs without faults have shown.
pub struct Baseline {
    /// The scenario with the expected outputs.
    pub scenario: Scenario,
    /// What the service did in the first run.
    pub summary: ServiceSummary,
    /// The scenario and the requests for one instance, if the members of a group share the input.
    pub alone: (Scenario, ServiceProfile),
}

impl Baseline {
    /// Returns how long the service takes to start.
    pub fn start_time(&self) -> Duration {
        Duration::from_millis(self.alone.1.start_ms)
    }

    /// Returns whether a round without faults has had the outputs of the first run.
    fn agrees_with(&self, control: &SearchedRound) -> bool {
        let counts = control.done.outcome.service.as_ref().map(|summary| &summary.counts);
        !control.is_failure() && counts == Some(&self.summary.counts)
    }
}

impl Search<'_> {
    /// Runs the service for the first time, and shows how it gets on. Returns `None` if it fails.
    pub(super) async fn measure(&self, mut scenario: Scenario) -> Result<Option<Baseline>, BatchError> {
        // The search does not depend on the file.
        if folder::write(&self.first_log, "").await.is_ok() {
            let path = self.first_log.display();
            self.notify(SearchEvent::Note(&format!("Running it without faults. What it prints is in {path}")));
        }
        let options = ProcessOptions { output_file: Some(&self.first_log), ..ProcessOptions::default() };
        let mut first = self.run_by_itself(&without_faults(&scenario), None, options).await?;

        blame_baseline(&mut first.done.outcome);
        expect_outputs_of(&mut scenario, &mut first.done.outcome);
        let measured = first.done.outcome.service.clone().filter(|_| !first.is_failure());
        let took = first.took;
        self.conclude(first).await;
        let Some(summary) = measured else { return Ok(None) };

        scenario.timeline.clear();
        scenario.service_mut().expect("the scenario has a service").rounds = None;
        self.notify(SearchEvent::Measured(&scenario, &summary, took));
        let alone = (scenario.clone(), summary.profile.clone());
        Ok(Some(Baseline { scenario, summary, alone }))
    }

    /// Runs the service without faults again, twice at once if runs may overlap. Returns the baseline with what that has
    /// added, or `None` if the service does not do the same in each run.
    pub(super) async fn compare(&self, baseline: &Baseline) -> Result<Option<Baseline>, BatchError> {
        let mut scenario = baseline.scenario.clone();
        let mut alone = scenario.clone();
        if baseline.summary.profile.joins_group
            && let Some(service) = alone.service_mut()
        {
            service.clients = 1;
        }
        let mut second = if alone == scenario { scenario.clone() } else { without_faults(&alone) };

        let mut controls = loop {
            let controls = [&second, &scenario].into_iter().take(self.jobs.get().unwrap_or(2));
            let controls = controls.map(|control| self.run_by_itself(control, None, ProcessOptions::default()));
            let mut controls = try_join_all(controls).await?;
            let Some(index) = controls.iter().position(|control| !baseline.agrees_with(control)) else {
                break controls;
            };
            // Each instance may have a task of its own.
            if index == 0 && alone != scenario {
                alone = scenario.clone();
                second = scenario.clone();
                continue;
            }
            if self.jobs.replace(Some(1)) == Some(1) {
                Box::pin(self.conclude_difference(controls.swap_remove(index), baseline)).await;
                return Ok(None);
            }
            self.notify(SearchEvent::Note(RUNS_INTERFERE));
        };

        let summary = baseline.summary.clone();
        let of_alone = controls[0].done.outcome.service.as_ref().filter(|_| alone != scenario);
        let profile = of_alone.unwrap_or(&summary).profile.clone();
        let mut summaries = vec![&summary];
        summaries.extend(controls.iter().flat_map(|control| &control.done.outcome.service));
        distinguish_outputs(&mut scenario, &summaries);
        distinguish_outputs(&mut alone, &summaries);

        self.report.borrow_mut().rounds.append(&mut controls);
        Ok(Some(Baseline { scenario, summary, alone: (alone, profile) }))
    }

    /// Reports that the service cannot be tested, because a round without faults differs from the first.
    async fn conclude_difference(&self, mut control: SearchedRound, baseline: &Baseline) {
        results::blame_difference(&mut control.done.outcome, &baseline.scenario);
        self.conclude(control).await;
    }

    /// Reports a round without faults. If it has failed only by comparison, adds what the service has printed.
    async fn conclude(&self, mut round: SearchedRound) {
        let outcome = &mut round.done.outcome;
        let output = std::mem::take(&mut outcome.service.get_or_insert_default().output);
        crate::attach_output(outcome, &output);
        crate::keep_output(&round.scenario, outcome, &output, Some(&self.folder_of(round.run))).await;
        self.report.borrow_mut().rounds.push(round);
    }
}

//! The phases of a run with a user's service. The service is judged by its output, so there is no final drain.
//!
//! A run may have several rounds, each with its own input and steps. The cluster recovers and the service is judged after
//! each. The result of the run is that of the last round that was played.

use super::*;
use crate::{
    clock,
    external::{ExternalService, FaultStatus, ServiceProgress, ServiceSummary, UNUSABLE},
    time::SimTime,
    workloads::ClientHosts,
};
use history::outcomes::{Fates, Outcomes};
use scenario::{RunEvidence, schedule::OmissionKind};

/// A user's service with the clients that write its input and judge its output.
pub trait ServiceHarness: ExternalService {
    /// Starts a client for each of [`Scenario::clients`], in that order, and one more that reads the output.
    fn start(&self, hosts: &mut dyn ClientHosts);
    /// Returns the signal that the progress or a count has changed. A message that a condition counts is held briefly
    /// after the signal, so that the step happens before it arrives.
    fn changed(&self) -> Arc<runtime::sync::Notify>;
    /// Returns the result, once the progress is [`ServiceProgress::Ended`].
    fn take_result(&self) -> Option<ServiceResult>;
    /// Gives the service one input after a round that it has passed. The progress is [`ServiceProgress::Starting`] until
    /// it has processed that, and becomes [`ServiceProgress::Ended`] if it does not.
    fn continue_after(&self, fault_status: FaultStatus);
}

/// How a service was judged. All times in seconds count from the start of the timeline.
#[derive(Clone, Debug, Default)]
pub struct ServiceResult {
    /// The broken promise, or why the service is [`UNUSABLE`].
    pub failure: Option<RunFailure>,
    /// The numbers of lost, duplicated, reordered and reprocessed records.
    pub outcomes: Outcomes,
    /// What became of each input, unless the service could not be judged.
    pub fates: Option<Fates>,
    /// Where the report's charts point.
    pub findings: Vec<Finding>,
    /// When the input was written and delivered.
    pub record_times: RecordTimes,
    /// The indexes of the steps whose fault no message has met.
    pub steps_without_effect: Vec<usize>,
    /// The part that the outcome keeps.
    pub summary: ServiceSummary,
}

impl ServiceResult {
    /// Puts the result into the outcome of its run. A violation comes before the service's failure, then a step that
    /// did not happen, and last any other missed expectation.
    pub fn complete(self, scenario: &Scenario, outcome: &mut RunOutcome) {
        let (violation, other) = match outcome.failure.take() {
            Some(failure) if failure.kind == FailureKind::Violation => (Some(failure), None),
            other => (None, other.filter(|failure| failure.kind == FailureKind::Scenario)),
        };
        let is_judged = self.failure.as_ref().is_none_or(|failure| failure.name != UNUSABLE);
        outcome.missed = if is_judged { scenario.missed_expectations(&self.outcomes) } else { Vec::new() };
        let missed = RunEvidence { missed: &outcome.missed, ..RunEvidence::default() }.verdict(scenario);
        let missed = missed.map(|failure| RunFailure { kind: FailureKind::Service, ..failure });
        let after_faults = outcome.faults_injected();
        outcome.failure =
            violation.or(self.failure.or(other).or(missed).map(|failure| RunFailure { after_faults, ..failure }));
        outcome.outcomes = self.outcomes;
        outcome.fates = self.fates;
        outcome.findings = self.findings;
        outcome.record_times = self.record_times;
        outcome.service = Some(self.summary);
    }
}

impl Runner {
    /// Starts the service, and plays each round until one does not pass.
    pub(super) async fn run_with_service(&mut self, began_at: &OnceLock<SimTime>) -> Result<RunEnd, SetupError> {
        let missing = || SetupError::Rejected("a service runs only in `gregor sim run`, `service` and `replay`".into());
        let service = self.harness.clone().ok_or_else(missing)?;
        service.start(&mut self.cluster);
        self.await_service(&*service, |progress| progress != ServiceProgress::Starting).await;
        self.begin_timeline(began_at);
        loop {
            let unsettled = self.play_round(&*service).await.err();
            if unsettled.is_some() || !self.prepare_next_round(&*service).await {
                return Ok(RunEnd { unsettled, drained: false });
            }
            self.schedule.begin_next_round(now_ns());
        }
    }

    /// Plays the steps of one round, and takes the service's result.
    ///
    /// # Errors
    /// Says why the cluster has not recovered.
    async fn play_round(&mut self, service: &dyn ServiceHarness) -> Result<(), String> {
        service.begin();
        self.run_timeline().await;
        let is_last = self.schedule.round() == self.scenario.rounds();
        let repaired = if is_last { self.heal().await } else { self.repair().await };
        let mut unsettled = repaired.err();
        if unsettled.is_none() && !self.has_violation() && service.progress() != ServiceProgress::Ended {
            let healed_at = clock::now();
            unsettled = self.await_recovery(Duration::ZERO).await.err().flatten();
            if clock::now() > healed_at {
                service.allow_time();
            }
        }
        if unsettled.is_none() {
            service.finish();
            self.await_service(service, |progress| progress == ServiceProgress::Ended).await;
        }

        let mut result = service.take_result();
        if let Some(result) = &mut result {
            for step in &result.steps_without_effect {
                self.schedule.omit(*step, now_ns(), "the service sent no such message afterwards");
            }
            result.summary.fault_status = self.fault_status(&result.steps_without_effect);
        }
        self.service_result = result;
        unsettled.map_or(Ok(()), Err)
    }

    /// Returns the indexes of the steps in the rounds for which `is_wanted` holds.
    fn steps_of_rounds(&self, is_wanted: impl Fn(u32) -> bool) -> Vec<usize> {
        let steps = &self.scenario.timeline;
        (0..steps.len()).filter(|index| is_wanted(steps[*index].round())).collect()
    }

    /// Returns whether the fault of this round has struck. `unmet` has the steps whose fault no message has met.
    fn fault_status(&self, unmet: &[usize]) -> FaultStatus {
        let steps = self.steps_of_rounds(|round| round == self.schedule.round());
        let Some((first, others)) = steps.split_first() else { return FaultStatus::Fired };
        let has_happened = |step: &usize| {
            self.schedule.omitted().iter().all(|it| it.step != *step || it.kind == OmissionKind::Unfinished)
        };
        // The further steps only prepare the first, unless they were drawn at random.
        if has_happened(first) || (self.scenario.generated.is_some() && others.iter().any(has_happened)) {
            FaultStatus::Fired
        } else if unmet.contains(first) && others.iter().all(has_happened) {
            FaultStatus::Unmet
        } else {
            FaultStatus::NotDue
        }
    }

    /// Returns whether a further round follows: the service has kept its promise so far, and still works.
    async fn prepare_next_round(&mut self, service: &dyn ServiceHarness) -> bool {
        let Some(ServiceResult { failure: None, summary, .. }) = &self.service_result else { return false };
        let round = self.schedule.round();
        if round == self.scenario.rounds() || self.has_violation() || self.setup_error.is_some() {
            return false;
        }

        if summary.pending.is_none() && summary.inconclusive.is_none() {
            service.continue_after(summary.fault_status);
            self.await_service(service, |progress| progress != ServiceProgress::Starting).await;
        }
        let is_ready = service.progress() == ServiceProgress::Busy;
        if !is_ready {
            for step in self.steps_of_rounds(|later| later > round) {
                self.schedule.omit(step, now_ns(), &format!("the service did not go on after round {round}"));
            }
        }
        is_ready
    }

    /// Waits until the service has got far enough, or an invariant is violated. The service has its own deadlines.
    async fn await_service(&mut self, service: &dyn ServiceHarness, is_enough: impl Fn(ServiceProgress) -> bool) {
        let violated = self.cluster.violated();
        let changed = service.changed();
        while !is_enough(service.progress()) && !self.has_violation() {
            runtime::select! {
                () = violated.notified() => {}
                () = changed.notified() => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_that_keeps_its_promise_fails_when_it_misses_an_expectation() {
        let failure = |expect: &str| {
            let text = "title = 't'\nduration = '9s'\ntopic = [{ name = 'in' }, { name = 'out' }]\n[[workload]]\n\
                        kind = 'produce'\ntopic = 'in'\nrecords = 4\n[[workload]]\nkind = 'service'\ntopic = 'in'\n\
                        command = ['x']\noutput = ['out']\n[expect]\n";
            let scenario = Scenario::parse(&format!("{text}{expect}")).unwrap();
            let mut outcome = RunOutcome::default();
            let outcomes = Outcomes { lost: Some(0), duplicated: Some(0), reprocessed: Some(2), ..Outcomes::default() };
            ServiceResult { outcomes, ..ServiceResult::default() }.complete(&scenario, &mut outcome);
            outcome.failure.map(|failure| failure.what)
        };
        assert_eq!(failure("reprocessed = 2"), None);
        assert_eq!(failure("reprocessed = 0").unwrap(), "reprocessed is 2, expected 0");
        assert_eq!(failure("lost = { min = 1 }").unwrap(), "lost is 0, expected at least 1");
    }
}

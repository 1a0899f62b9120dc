//! Pure. Plans the rounds that strike when a service is exposed.
//!
//! An output is held or refused for a whole outage, which outlasts the service's own timeouts. If the service meanwhile
//! finishes the input, it is killed at once. That is no failure yet, because an outbox answers early by design: the verdict
//! comes from what the next process does.

use super::{COMMIT_INTERVAL_MS, DOWNTIME_MS, Plan, Planner, Stage, Trigger};
use protocol::{api, error_code::ErrorCode};
use scenario::{
    InjectedError, Peer, StepApi, TimeSpan, TimelineStep,
    condition::{Exposure, Measure},
    fault::FaultKind,
};

/// The status of a webhook in an outage.
pub(super) const OUTAGE_STATUS: u16 = 503;

/// Returns the step that kills a service once, as soon as it is exposed.
pub(super) fn kill_when(exposure: Exposure) -> TimelineStep {
    TimelineStep {
        when: Some(Measure::Exposed(exposure).at_least(1)),
        fault: Some(FaultKind::ClientKill),
        duration: Some(TimeSpan::millis(DOWNTIME_MS)),
        optional: true,
        ..TimelineStep::default()
    }
}

/// Returns whether a step happens only if the service is exposed. A correct service may never be.
pub(crate) fn awaits_exposure(step: &TimelineStep) -> bool {
    step.when.as_ref().is_some_and(|when| matches!(when.measure(), Measure::Exposed(_)))
}

/// Returns the step that holds the messages of `target` for some time, or until the service is exposed.
pub(super) fn hold(target: TimelineStep, time: TimeSpan, exposure: Exposure) -> TimelineStep {
    TimelineStep {
        fault: Some(FaultKind::HoldRequests),
        delay: Some(time),
        duration: Some(time),
        until: Some(Measure::Exposed(exposure).at_least(1)),
        ..target
    }
}

/// Returns the step that refuses the next write of `target`, or all for some time, with an error that reaches the
/// service's own code.
pub(super) fn refuse(target: TimelineStep, time: Option<TimeSpan>) -> TimelineStep {
    let error = match target.call_api().map(|api| api.peer) {
        None => Some(InjectedError::Code(ErrorCode::InvalidRecord)),
        Some(Peer::Webhook) => Some(InjectedError::Status(OUTAGE_STATUS)),
        Some(Peer::Database(_) | Peer::Http) => None,
    };
    TimelineStep { fault: Some(FaultKind::RejectRequest), error, duration: time, ..target }
}

impl Planner<'_> {
    /// Returns whether the service may finish an input in a way that gregor sees.
    pub(super) fn may_finish_input(&self) -> bool {
        // Automatic commits may be on although a run has seen none, even beside transactions.
        self.service().input_url.is_some() || self.uses(self.commit_api()) || self.profile.joins_group
    }

    /// Returns whether the service reads its input from a database that it also changes.
    fn may_retire_rows(&self) -> bool {
        let calls = || self.profile.calls.iter().filter(|call| matches!(call.api.peer, Peer::Database(_)));
        calls().any(|call| call.answered.len() > call.sent.len()) && calls().any(|call| call.effect.may_last())
    }

    /// Returns how long the messages of an API are kept back: for an outage, and until a periodic commit is due.
    pub(super) fn exposure_time(&self, api: &StepApi) -> TimeSpan {
        let commit_interval = TimeSpan::millis(COMMIT_INTERVAL_MS);
        self.outage_of(api).max(commit_interval).max(self.base.expect.settles_within.unwrap_or_default())
    }

    /// Returns the steps and the names of the plans that keep back the writes of `target`, which `subject` names.
    pub(super) fn exposures_of(&self, subject: &str, target: &TimelineStep) -> Vec<(String, Vec<TimelineStep>)> {
        let time = self.exposure_time(target.api.as_ref().expect("the target has an API"));
        let mut all = Vec::new();
        if self.may_finish_input() {
            all.push(self.hold_until_exposed(subject, target));
            let steps = vec![refuse(target.clone(), Some(time)), kill_when(Exposure::Inputs)];
            all.push((format!("refuse {subject} and kill when exposed"), steps));
        }
        // An outbox is exposed at once by its early answer, and only later by what its relay does.
        let is_sent = target.call_api().is_none_or(|api| api.peer == Peer::Webhook);
        if is_sent && self.may_retire_rows() {
            let steps = vec![hold(target.clone(), time, Exposure::Rows), kill_when(Exposure::Rows)];
            all.push((format!("hold {subject} and kill when its row changes"), steps));
        }
        all
    }

    fn hold_until_exposed(&self, subject: &str, target: &TimelineStep) -> (String, Vec<TimelineStep>) {
        let time = self.exposure_time(target.api.as_ref().expect("the target has an API"));
        let steps = vec![hold(target.clone(), time, Exposure::Inputs), kill_when(Exposure::Inputs)];
        (format!("hold {subject} and kill when exposed"), steps)
    }

    /// Returns the plans that keep back Produce: from the first request, from a later one, and to each topic. A service
    /// may wait for one write and not for another.
    pub(super) fn exposures_of_produce(&self) -> Vec<Plan> {
        let Some(at) = self.trigger(Trigger::Before, api::PRODUCE, 0) else { return Vec::new() };
        let from = |at: Trigger| at.on_messages(FaultKind::HoldRequests, api::PRODUCE);
        let first = from(Trigger::Before(api::PRODUCE, 1));

        let mut all = Vec::new();
        if at.nth() > 1 && self.may_finish_input() {
            all.push(self.hold_until_exposed("Produce 1", &first));
        }
        all.extend(self.exposures_of(&format!("Produce {}", at.nth()), &from(at)));
        for topic in self.several_outputs() {
            let target = TimelineStep { topic: Some(topic.clone()), ..first.clone() };
            all.extend(self.exposures_of(&format!("Produce to {topic}"), &target));
        }

        let plan =
            |(name, steps): (String, _)| Plan::new(Stage::Process, Some(name.clone()), name, self.with_timeline(steps));
        all.into_iter().map(plan).collect()
    }
}

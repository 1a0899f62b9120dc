//! Pure. Plans the faults of the writes that a service makes only after a fault, such as those of its dead letters.
//!
//! The run without faults has no such write, so the fault that has provoked it is repeated, and the write fails too. The
//! search goes one level deep: what these plans provoke in turn gets no further faults.

use super::{
    Plan, Planner, Stage,
    exposure::{hold, kill_when, refuse},
};
use scenario::{TimeSpan, TimelineStep, condition::Exposure};
use sim::external::WriteKind;

/// Stands between the name of the provoking plan and the fault of the write.
pub(crate) const FOLLOWED_BY: &str = " + ";

impl Planner<'_> {
    /// Returns the plans that repeat `cause` and fail the write that it has provoked.
    ///
    /// Each cause gets one refusal, because each error may be handled by other code. The long faults have one kind
    /// for all causes with the same fault, such as all refusals.
    pub(crate) fn error_paths(&self, cause: &Plan, write: &WriteKind) -> Vec<Plan> {
        // A step can name only a topic of the scenario. Any other is not judged, and gets a warning.
        if write.topic.as_ref().is_some_and(|topic| self.base.topic(topic).is_none()) {
            return Vec::new();
        }
        let subject = match &write.topic {
            Some(topic) => format!("{} to {topic}", write.api),
            None => write.api.to_string(),
        };
        let target = TimelineStep {
            at: Some(TimeSpan::default()),
            api: Some(write.api.clone()),
            topic: write.topic.clone(),
            optional: true,
            ..TimelineStep::default()
        };

        let plan = |fault: String, is_for_each_cause: bool, mut steps: Vec<TimelineStep>| {
            for step in &cause.scenario.timeline {
                if !steps.contains(step) {
                    steps.push(step.clone());
                }
            }
            let name = format!("{}{FOLLOWED_BY}{fault}", cause.name);
            let kind = match cause.scenario.timeline.first().and_then(|step| step.fault) {
                Some(of_cause) if !is_for_each_cause => format!("{of_cause}{FOLLOWED_BY}{fault}"),
                _ => name.clone(),
            };
            let time = cause.time + steps[0].duration.unwrap_or_default().0;
            let scenario = Planner { base: &cause.scenario, ..*self }.with_timeline(steps);
            let plan = Plan::new(Stage::ErrorPaths, Some(kind), name, scenario);
            Plan { may_not_fire: true, opens_run: cause.opens_run, time, ..plan }
        };

        let outage = self.exposure_time(&write.api);
        let kill = kill_when(Exposure::Inputs);
        // A hold runs from the start of the round, and a refusal from the first write.
        let long_hold =
            hold(target.clone(), TimeSpan::millis((outage.0 + cause.time).as_secs() * 1_000), Exposure::Inputs);
        vec![
            plan(format!("refuse {subject}"), true, vec![refuse(target.clone(), None)]),
            plan(format!("hold {subject} and kill when exposed"), false, vec![long_hold, kill.clone()]),
            plan(format!("refuse {subject} and kill when exposed"), false, vec![refuse(target, Some(outage)), kill]),
        ]
    }
}

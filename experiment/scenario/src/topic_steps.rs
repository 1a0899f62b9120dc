//! Pure. Which topics exist when, if steps of the timeline create or delete them.
//!
//! Every topic has a `[[topic]]`. It exists from the start, unless the first step about it creates it.

use crate::{AdminOperation, InvalidValue, Scenario, TimelineStep, TopicSpec, Workload, WorkloadKind, error::unknown};
use metadata::config::broker_keys;
use std::{ops::Range, time::Duration};

impl AdminOperation {
    /// Returns the topic that the operation creates or deletes.
    pub fn changed_topic(&self) -> Option<&str> {
        match self {
            Self::CreateTopic(topic) => Some(&topic.name),
            Self::DeleteTopic(name) => Some(name),
            _ => None,
        }
    }
}

impl TimelineStep {
    /// Returns the topic that the step creates or deletes.
    pub fn changed_topic(&self) -> Option<&str> {
        self.operation.as_ref()?.changed_topic()
    }

    fn creates_topic(&self) -> bool {
        matches!(self.operation, Some(AdminOperation::CreateTopic(_)))
    }
}

impl Scenario {
    /// Returns the steps that create or delete a topic, in order of time.
    fn steps_of_topic(&self, topic: &str) -> Vec<&TimelineStep> {
        let mut steps = Vec::from_iter(self.timeline.iter().filter(|step| step.changed_topic() == Some(topic)));
        steps.sort_by_key(|step| step.earliest_time());
        steps
    }

    /// Returns whether a step creates or deletes a topic.
    pub fn changes_topic(&self, topic: &str) -> bool {
        !self.steps_of_topic(topic).is_empty()
    }

    /// Returns the topics that exist when the timeline starts.
    pub fn initial_topics(&self) -> impl Iterator<Item = &TopicSpec> {
        self.topics.iter().filter(|topic| self.steps_of_topic(&topic.name).first().is_none_or(|it| !it.creates_topic()))
    }

    /// Returns the times in which a topic is missing, if each step happens as early as it can.
    fn planned_absences(&self, topic: &str) -> Vec<Range<Duration>> {
        let mut absences = Vec::new();
        let mut since = Duration::ZERO;
        let steps = self.steps_of_topic(topic);
        for step in &steps {
            if step.creates_topic() {
                absences.push(since..step.earliest_time());
            }
            since = step.earliest_time();
        }
        if steps.last().is_some_and(|step| !step.creates_topic()) {
            absences.push(since..Duration::MAX);
        }
        absences
    }

    /// Returns whether a client runs while a topic that it names is missing, and the brokers allow it to create that.
    pub fn may_auto_create_topic(&self) -> bool {
        let misses_topic = |(number, client): (i32, &Workload)| {
            let runs = self.earliest_start(number)..self.planned_stop(number).unwrap_or(Duration::MAX);
            let mut absences = client.topics().flat_map(|topic| self.planned_absences(topic));
            absences.any(|absence| absence.start < runs.end && runs.start < absence.end)
        };
        (1..).zip(self.clients()).any(misses_topic) && self.cluster.longest(broker_keys::AUTO_CREATE_TOPICS_ENABLE)
    }

    /// Checks a step that creates or deletes a topic. A run can account for the records only if these rules hold, so
    /// they also apply to a generated timeline.
    pub(crate) fn check_topic_step(&self, step: &TimelineStep) -> Result<(), String> {
        let Some(name) = step.changed_topic() else { return Ok(()) };
        if self.topic(name).is_none() {
            return Err(match step.creates_topic() {
                true => {
                    format!("the step needs the partitions and configs of '{name}': add a [[topic]] with that name")
                }
                false => unknown("topic", name, self.topics.iter().map(|topic| topic.name.as_str())),
            });
        }
        if step.every.is_some() {
            return Err("gregor cannot repeat this step: remove 'every', and write a step for each time".into());
        }
        if self.service().is_some() {
            return Err("gregor cannot create or delete a topic while it tests a service: remove the step".into());
        }
        let is_plain = |kind| matches!(kind, WorkloadKind::Produce | WorkloadKind::Consume | WorkloadKind::Group);
        let is_used_otherwise = |load: &Workload| !is_plain(load.kind()) && load.topics().any(|topic| topic == name);
        if self.workloads.iter().any(is_used_otherwise) || self.untagged_topics().contains(name) {
            return Err(format!(
                "gregor cannot create or delete a topic of transactions, share groups or dead letters: use {name} only \
                 in workloads of kind \"produce\", \"consume\" and \"group\""
            ));
        }
        Ok(())
    }

    /// Checks that the steps of each topic create it and delete it in turn.
    pub(crate) fn check_order_of_topic_steps(&self) -> Result<(), InvalidValue> {
        let mut steps = Vec::from_iter(self.timeline.iter().enumerate().filter(|(_, it)| it.changed_topic().is_some()));
        steps.sort_by_key(|(_, step)| (step.changed_topic(), step.earliest_time()));
        for ((_, earlier), (index, later)) in steps.iter().zip(steps.iter().skip(1)) {
            if earlier.changed_topic() != later.changed_topic() {
                continue;
            }
            let fail = |message| Err(InvalidValue::at(&["operation"], message).within(index).within("timeline"));
            if earlier.creates_topic() == later.creates_topic() {
                return fail(format!("the step '{earlier}' happens twice in a row: remove one"));
            }
            if earlier.earliest_time() == later.earliest_time() {
                return fail(format!("'{earlier}' and '{later}' have the same time: give one a later 'at'"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StepAction;

    const CREATE: &str = "{ at = '10s', operation = 'create topic b' }";
    const DELETE: &str = "{ at = '20s', operation = 'delete topic b' }";

    fn parse(kind: &str, steps: &[&str]) -> Result<Scenario, String> {
        let text = format!(
            "title = 't'\nduration = '30s'\ntopic = [{{ name = 'a' }}, {{ name = 'b', partitions = 4 }}]\n\
             workload = [{{ kind = '{kind}', topic = 'b' }}]\ntimeline = [{}]",
            steps.join(", ")
        );
        Scenario::parse(&text).map_err(|error| error.message)
    }

    #[test]
    fn topic_exists_from_the_start_unless_its_first_step_creates_it() {
        let count = |steps: &[&str]| parse("produce", steps).unwrap().initial_topics().count();
        assert_eq!([count(&[DELETE, CREATE]), count(&[DELETE])], [1, 2]);

        let scenario = parse("produce", &[CREATE]).unwrap();
        let action = scenario.action_of(&scenario.timeline[0]);
        let StepAction::Operation(AdminOperation::CreateTopic(topic)) = action else { panic!("{action:?}") };
        assert_eq!((topic.partitions, topic.replicas), (4, Some(3)));
        assert_eq!(Scenario::parse(&scenario.to_toml()), Ok(scenario));
    }

    #[test]
    fn client_could_create_a_topic_only_when_it_runs_while_that_is_missing() {
        let start = "{ at = '10s', fault = 'client-start', node = 'producer 1' }";
        let stop = "{ at = '19s', fault = 'client-stop', node = 'producer 1' }";
        let may_create = |steps: &[&str]| parse("produce", steps).unwrap().may_auto_create_topic();
        assert!(may_create(&[CREATE]) && may_create(&[CREATE, start, DELETE]));
        assert!(!may_create(&[CREATE, start, stop, DELETE]) && !may_create(&[]));
    }

    #[test]
    fn mistake_in_step_about_a_topic_says_what_to_write() {
        for (kind, step, expected) in [
            ("produce", "{ at = '1s', operation = 'create topic c' }", "add a [[topic]]"),
            ("produce", "{ at = '1s', operation = 'delete topic b' }", "twice in a row"),
            ("produce", "{ at = '20s', operation = 'create topic b' }", "the same time"),
            ("produce", "{ at = '1s', every = '5s', operation = 'create topic b' }", "remove 'every'"),
            ("transact", CREATE, "gregor cannot create or delete a topic of transactions"),
        ] {
            let error = parse(kind, &[step, DELETE]).unwrap_err();
            assert!(error.contains(expected), "{step}: {error}");
        }
    }
}

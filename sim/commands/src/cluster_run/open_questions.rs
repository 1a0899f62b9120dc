//! Pure. The open questions about a run on real processes.
//!
//! Such a run drops the same inputs as a simulated one, and gregor's nodes differ from Kafka in the same ways. But it
//! cannot look inside the nodes, so it assumes the situations that its faults can cause.

use super::phases::PlayedRun;
use history::outcomes::OutcomeName::{Lost, Skipped, Torn};
use knowledge::questions::{RunFacts, questions_about};
use sim::{
    run::RunOutcome,
    scenario::{
        KafkaVersion, Scenario, Workload,
        fault::{FaultKind, TargetKind},
        open_question::{OpenQuestion, Situation},
    },
};

/// What has played a scenario.
#[derive(Clone, Copy)]
pub struct Participants {
    /// The version of the nodes, if they were Apache Kafka.
    pub kafka: Option<KafkaVersion>,
    /// Whether the clients were a `--client-program`.
    pub has_real_clients: bool,
}

/// Fills in the open questions of a run's result, and the waivers that it has used.
pub fn add(outcome: &mut RunOutcome, scenario: &Scenario, played: &PlayedRun, participants: Participants) {
    let mut facts = RunFacts {
        outcomes: outcome.outcomes,
        scoped: outcome.scoped.clone(),
        faults: played.timeline.faults.keys().filter_map(|name| FaultKind::from_name(name)).collect(),
        is_on_kafka: participants.kafka.is_some(),
        has_real_clients: participants.has_real_clients,
        ..RunFacts::default()
    };
    facts.observed = possible_situations(scenario, played, &facts).into_iter().collect();
    let workloads = &scenario.workloads;
    if played.leader_changes > 0
        && workloads.iter().any(|load| load.retries_without_idempotence(scenario.cluster.defaults))
    {
        facts.observed.insert(Situation::RetryWithoutIdempotence);
    }
    if facts.faults.contains(&FaultKind::ClientKill) && workloads.iter().any(Workload::repeats_after_crash) {
        facts.observed.insert(Situation::AtLeastOnceMemberCrash);
    }

    let mut as_played = scenario.clone();
    as_played.open_questions.extend(participants.kafka.and_then(|version| other_version(scenario, version)));
    if played.killed_all_replicas && facts.faults.contains(&FaultKind::PowerLoss) {
        let cause = "all replicas of a partition failed, but a real process keeps its page cache in a power-loss";
        let question = OpenQuestion::new("page-cache", cause, "use `gregor sim run`");
        as_played.open_questions.push(question.about(&[Lost, Skipped, Torn]));
    }

    outcome.questions = questions_about(&as_played, &facts);
    outcome.caveats = outcome.questions.notes();
}

fn possible_situations(scenario: &Scenario, played: &PlayedRun, facts: &RunFacts) -> Vec<Situation> {
    if !facts.has_reached(Situation::NodeFailure, scenario) {
        return Vec::new();
    }
    let mut situations = vec![Situation::ReplicaOutOfSync, Situation::SequenceGap, Situation::CoordinatorFailure];
    if facts.faults.iter().any(|kind| kind.target() == TargetKind::Client) {
        situations.push(Situation::ClientStartsDuringFault);
    }

    let has_failed_over = played.leader_changes > 0;
    if has_failed_over && !played.timeline.killed.is_empty() && facts.has_reached(Situation::WeakAcks, scenario) {
        situations.push(Situation::LeaderCrashWithWeakAcks);
    }
    // It takes one fault to shrink the ISR, and another to fail the leader.
    if has_failed_over && played.timeline.faults.values().sum::<u64>() > 1 {
        situations.extend([Situation::IsrLost, Situation::Leaderless, Situation::EligibleReplicaElected]);
    }
    situations
}

/// Returns an open question if the scenario asks for another Kafka than the one that has played it.
fn other_version(scenario: &Scenario, installed: KafkaVersion) -> Option<OpenQuestion> {
    let cluster = &scenario.cluster;
    let described = cluster.kafka_version();
    let is_stated = cluster.kafka.is_some() || cluster.has_zookeeper();
    if !is_stated || described == installed {
        return None;
    }
    let cause = format!("the scenario describes Kafka {described}, but the nodes were Kafka {installed}");
    Some(OpenQuestion::new("kafka-version", cause, "use `gregor sim run`").with_value(installed.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the ids of the open questions after one node has lost power.
    fn open(cluster: &str, kafka: Option<KafkaVersion>, killed_all_replicas: bool) -> String {
        let text = format!(
            "title = 't'\nduration = '30s'\ncluster = {{ defaults = 'kafka', {cluster} }}\ntopic = [{{ name = 'a' }}]\n\
             workload = [{{ kind = 'produce', topic = 'a' }}]\nexpect.write_outage = '15s'"
        );
        let scenario = Scenario::parse(&text).unwrap();
        let mut played = PlayedRun { killed_all_replicas, ..PlayedRun::default() };
        played.timeline.faults.insert("power-loss".into(), 1);

        let mut outcome = RunOutcome::default();
        add(&mut outcome, &scenario, &played, Participants { kafka, has_real_clients: false });
        Vec::from_iter(outcome.questions.open.into_iter().map(|question| question.id)).join(" ")
    }

    #[test]
    fn run_has_open_question_when_its_nodes_are_not_those_of_scenario() {
        let kafka = Some(KafkaVersion::new(4, 2));
        assert_eq!(open("brokers = 3", None, false), "");
        assert_eq!(open("brokers = 3", kafka, false), "");
        assert_eq!(open("zookeeper = true", None, false), "zookeeper");
        assert_eq!(open("zookeeper = true", kafka, false), "kafka-version");
    }

    #[test]
    fn power_loss_of_all_replicas_has_open_question() {
        assert_eq!(open("brokers = 1", None, true), "page-cache");
    }
}

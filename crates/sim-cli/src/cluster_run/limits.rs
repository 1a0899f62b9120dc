//! Pure. The parts of a scenario that real processes cannot play, or play differently.

use super::faults::SUPPORTED_FAULTS;
use sim::scenario::{
    ClientSplit, ClusterSpec, Defaults, NodeSelector, Scenario, TimelineStep,
    condition::{Measure, StepCondition},
};
use supervisor::KafkaInstallation;

/// Checks that a scenario can run on real processes, and returns notes on what differs from a simulated run.
///
/// # Errors
/// Names the first part that cannot run, and what to do instead.
pub fn check(scenario: &Scenario, is_kafka: bool) -> Result<Vec<String>, String> {
    let cluster = &scenario.cluster;
    let of_cluster = [
        (cluster.secured, "'secured'"),
        (cluster.dynamic_quorum, "'dynamic_quorum'"),
        (cluster.delay_us != ClusterSpec::default().delay_us, "'delay_us'"),
        (scenario.generated.is_some(), "the fault budget of a generated timeline"),
    ];
    let of_cluster = of_cluster.into_iter().find_map(|(is_set, what)| is_set.then(|| what.to_owned()));
    if let Some(what) =
        of_cluster.or_else(|| scenario.timeline.iter().find_map(|step| unsupported_part(scenario, step)))
    {
        return Err(format!("{what} is not supported on real processes: use `gregor sim run`"));
    }
    if is_kafka {
        check_for_kafka(scenario)?;
    }
    let has_fault = |name| scenario.timeline.iter().any(|step| step.fault.as_deref() == Some(name));
    let notes = [
        (has_fault("power-loss"), "power-loss is injected as a kill, which loses no unsynced bytes"),
        (scenario.stress, "'stress' has no effect on real processes"),
        (scenario.seeds.len() > 1, "'seeds' has no effect on real processes: the scenario runs once"),
        (
            is_kafka && cluster.defaults == Defaults::Gregor,
            "Kafka uses its own defaults: write defaults = \"kafka\" in [cluster] to simulate the same",
        ),
    ];
    Ok(notes.into_iter().filter(|(applies, _)| *applies).map(|(_, note)| note.to_owned()).collect())
}

/// Names the part of a step that needs the simulator.
fn unsupported_part(scenario: &Scenario, step: &TimelineStep) -> Option<String> {
    let is_supported = |fault: &&str| SUPPORTED_FAULTS.contains(fault) || scenario.strikes_service(step);
    if let Some(fault) = step.fault.as_deref().filter(|fault| !is_supported(fault)) {
        return Some(format!("the fault '{fault}'"));
    }
    if step.clients == ClientSplit::Half {
        return Some("clients = \"half\"".into());
    }
    // No request shows these.
    let is_hidden_role = |text: &&String| NodeSelector::parse(text) == Ok(NodeSelector::TransactionCoordinator);
    let is_hidden_measure = |text: &&String| {
        let measure = StepCondition::parse(text).map(|condition| condition.measure);
        let is_of_service = scenario.service().is_some() && measure.as_ref().is_ok_and(|it| it.api().is_some());
        !is_of_service && !matches!(measure, Ok(Measure::HighWatermark(_) | Measure::LeaderEpoch(_) | Measure::Isr(_)))
    };
    let selector = [&step.node, &step.other, &step.restart].into_iter().flatten().find(is_hidden_role);
    let condition = [&step.when, &step.until].into_iter().flatten().find(is_hidden_measure);
    selector.map(|text| format!("the selector '{text}'")).or(condition.map(|text| format!("the condition '{text}'")))
}

fn check_for_kafka(scenario: &Scenario) -> Result<(), String> {
    if scenario.cluster.defaults == Defaults::Short {
        return Err("Kafka rejects the values of defaults = \"short\": write defaults = \"kafka\"".into());
    }
    let of_topics = scenario.topics.iter().flat_map(|topic| topic.configs().into_keys());
    match scenario.cluster.property_names().into_iter().chain(of_topics).find(|name| !KafkaInstallation::knows(name)) {
        Some(name) => Err(format!("Kafka has no property '{name}': remove it, or run without --kafka")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_with(lines: &str, is_kafka: bool) -> Result<Vec<String>, String> {
        let text = format!("title = \"t\"\nduration = \"9s\"\n{lines}\n[[topic]]\nname = \"a\"\n");
        check(&Scenario::parse(&text).expect("the scenario is valid"), is_kafka)
    }

    #[test]
    fn scenario_is_rejected_when_step_needs_simulator() {
        for (keys, named) in [
            ("fault = 'bit-flip'", "the fault 'bit-flip'"),
            ("fault = 'isolate', clients = 'half'", "clients = \"half\""),
            ("fault = 'kill', until = 'partition_epoch(a-0) changes'", "the condition 'partition_epoch(a-0) changes'"),
        ] {
            let error = check_with(&format!("timeline = [{{ at = '1s', node = 1, {keys} }}]"), false).unwrap_err();
            assert!(error.starts_with(&format!("{named} is not supported")), "{error}");
        }
    }

    #[test]
    fn scenario_is_rejected_only_for_kafka_when_it_needs_gregor() {
        for cluster in ["defaults = 'short'", "properties = { 'unclean.recovery.strategy' = 'None' }"] {
            let lines = format!("[cluster]\n{cluster}");
            assert_eq!([false, true].map(|is_kafka| check_with(&lines, is_kafka).is_ok()), [true, false], "{cluster}");
        }
        assert_eq!(check_with("[cluster]\ndefaults = 'kafka'", true), Ok(Vec::new()));
    }

    #[test]
    fn check_notes_substitution_when_node_loses_power() {
        let notes = check_with("timeline = [{ at = '1s', node = 1, fault = 'power-loss' }]", false).unwrap();
        assert_eq!(notes, ["power-loss is injected as a kill, which loses no unsynced bytes"]);
    }
}

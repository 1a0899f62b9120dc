//! Pure. The parts of a scenario that real processes cannot play, or play differently.

use sim::scenario::{
    AdminOperation, ClientSplit, ClusterSpec, Defaults, NodeSelector, Scenario, StepAction, StepFault, TimelineStep,
    WorkloadKind,
    assertion::Assertion,
    condition::{ClusterValue, Condition, Measure},
    fault::{FaultKind, real::ProcessFault},
};
use supervisor::{KafkaInstallation, ObservedCluster};

/// Checks that a scenario can run on real processes, and returns notes on what differs from a simulated run. With
/// `has_program`, each client is a process.
///
/// # Errors
/// Names the first part that cannot run, and what to do instead.
pub fn check(scenario: &Scenario, is_kafka: bool, has_program: bool) -> Result<Vec<String>, String> {
    let cluster = &scenario.cluster;
    let of_cluster = [
        (cluster.secured, "'secured'"),
        (cluster.dynamic_quorum, "'dynamic_quorum'"),
        (cluster.delay_us != ClusterSpec::default().delay_us, "'delay_us'"),
        (!cluster.rack_delay.0.is_zero(), "'rack_delay'"),
        (!cluster.link_delay_max.0.is_zero(), "'link_delay_max'"),
        (cluster.disk_size.is_some(), "'disk_size'"),
        (scenario.lasting_faults, "'lasting_faults'"),
        (!scenario.final_idle_time.0.is_zero(), "'final_idle_time'"),
        (scenario.compare_outages, "'compare_outages'"),
        (scenario.rounds() > 1, "'rounds'"),
        (scenario.generated.is_some(), "the fault budget of a generated timeline"),
    ];
    let of_cluster = of_cluster.into_iter().find_map(|(is_set, what)| is_set.then(|| what.to_owned()));
    let of_steps = || scenario.timeline.iter().find_map(|step| unsupported_part(scenario, step, has_program));
    let of_assertions = || scenario.assertions.iter().find_map(|assertion| unsupported_assertion(scenario, assertion));
    if let Some(what) = of_cluster.or_else(of_steps).or_else(of_assertions) {
        return Err(format!("{what} is not supported on real processes: use `gregor sim run`"));
    }
    let is_simple = |kind| matches!(kind, WorkloadKind::Produce | WorkloadKind::Consume | WorkloadKind::Group);
    if has_program && (cluster.defaults == Defaults::Short || !scenario.clients().all(|it| is_simple(it.kind()))) {
        let what = "--client-program runs only produce, consume and group workloads, and no defaults = \"short\"";
        return Err(format!("{what}: omit it"));
    }
    if has_program
        && scenario
            .clients()
            .any(|workload| workload.settings().quotas.are_set() || !workload.settings().bootstrap.is_empty())
    {
        return Err("--client-program takes neither 'quotas' nor 'bootstrap': omit it".into());
    }
    if has_program
        && let Some(step) = scenario.timeline.iter().find(|it| it.changes_rate() || it.changed_topic().is_some())
    {
        return Err(format!("--client-program cannot play the step '{step}': omit it"));
    }
    if is_kafka {
        check_for_kafka(scenario)?;
    }
    let has_fault = |kind| scenario.timeline.iter().any(|step| step.fault == Some(kind));
    let notes = [
        (has_fault(FaultKind::PowerLoss), "power-loss is injected as a kill, which loses no unsynced bytes"),
        (scenario.stress, "'stress' has no effect on real processes"),
        (!scenario.marks.is_empty(), "'marks' has no effect on real processes"),
        (scenario.seeds.len() > 1, "'seeds' has no effect on real processes: the scenario runs once"),
        (
            is_kafka && cluster.defaults == Defaults::Gregor,
            "Kafka uses its own defaults: write defaults = \"kafka\" in [cluster] to simulate the same",
        ),
        (
            !is_kafka && cluster.defaults == Defaults::Kafka,
            "gregor runs with Kafka's defaults: write defaults = \"gregor\" in [cluster] for its own",
        ),
    ];
    Ok(notes.into_iter().filter(|(applies, _)| *applies).map(|(_, note)| note.to_owned()).collect())
}

/// Returns whether no request shows the value of a measure.
fn is_hidden(scenario: &Scenario, measure: &Measure) -> bool {
    // The metadata does not say which replicas a reassignment adds.
    let reassigns = || scenario.operations().any(|operation| matches!(operation, AdminOperation::Reassign(..)));
    let is_ambiguous = *measure == Measure::Cluster(ClusterValue::UnderReplicatedPartitions) && reassigns();
    is_ambiguous || !(ObservedCluster::shows(measure) || (scenario.service().is_some() && measure.counts_messages()))
}

/// Names the part of an assertion that needs the simulator.
fn unsupported_assertion(scenario: &Scenario, assertion: &Assertion) -> Option<String> {
    if !assertion.command.is_empty() {
        return Some("the key 'command' of an assertion".into());
    }
    assertion
        .measures()
        .find(|measure| is_hidden(scenario, measure))
        .map(|measure| format!("an assertion about {measure}"))
}

/// Names the part of a step that needs the simulator.
fn unsupported_part(scenario: &Scenario, step: &TimelineStep, has_program: bool) -> Option<String> {
    // No request shows this role.
    let hidden_role = NodeSelector::TransactionCoordinator;
    let is_hidden = |condition: &Condition| condition.measures().any(|measure| is_hidden(scenario, measure));
    let is_supported = |fault: &StepFault| match ProcessFault::of(fault.kind) {
        Some(ProcessFault::Client(effect)) => {
            (has_program || !effect.needs_process()) && matches!(fault.node, NodeSelector::Client(_))
        }
        effect => effect.is_some(),
    };
    let has_hidden_role = match &scenario.action_of(step) {
        StepAction::Fault(fault) if !is_supported(fault) => {
            return Some(format!("the fault '{}'", fault.kind));
        }
        _ if step.clients == ClientSplit::Half => return Some("clients = \"half\"".into()),
        StepAction::Fault(fault) => fault.node == hidden_role || fault.other.as_ref() == Some(&hidden_role),
        StepAction::Restart(selector) => *selector == hidden_role,
        StepAction::Operation(operation) if operation.has_boundary() => return Some("a boundary of a config".into()),
        StepAction::ServiceFault(_) | StepAction::Operation(_) => false,
    };
    if has_hidden_role {
        return Some(format!("the selector '{hidden_role}'"));
    }
    let (_, condition) = step.conditions().find(|(_, condition)| is_hidden(condition))?;
    Some(format!("the condition '{condition}'"))
}

fn check_for_kafka(scenario: &Scenario) -> Result<(), String> {
    if scenario.cluster.defaults == Defaults::Short {
        return Err("Kafka rejects the values of defaults = \"short\": write defaults = \"kafka\"".into());
    }
    let of_topics = scenario.topics.iter().flat_map(|topic| topic.configs().into_keys());
    match scenario.server_property_names().into_iter().chain(of_topics).find(|name| !KafkaInstallation::knows(name)) {
        Some(name) => Err(format!("Kafka has no property '{name}': remove it, or run without --kafka-home")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_with(lines: &str, is_kafka: bool) -> Result<Vec<String>, String> {
        let text = format!("title = \"t\"\nduration = \"9s\"\n{lines}\n[[topic]]\nname = \"a\"\n");
        check(&Scenario::parse(&text).expect("the scenario is valid"), is_kafka, false)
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
    fn assertion_is_rejected_by_name_when_polling_does_not_show_its_value() {
        assert!(check_with("assert = [{ always = 'isr(a) >= 2 and leader(a-0) != none' }]", true).is_ok());
        for (keys, named) in
            [("always = 'brokers >= 2'", "an assertion about brokers"), ("command = ['cat']", "the key")]
        {
            let error = check_with(&format!("assert = [{{ {keys} }}]"), false).unwrap_err();
            assert!(error.starts_with(named), "{error}");
        }
    }

    #[test]
    fn scenario_is_rejected_when_racks_are_apart() {
        let error = check_with("[cluster]\nracks = ['a', 'b']\nrack_delay = '5ms'", false).unwrap_err();
        assert!(error.starts_with("'rack_delay' is not supported"), "{error}");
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
    fn client_fault_is_accepted_only_when_clients_are_processes_of_program() {
        let accepts = |kind: &str, has_program| {
            let text = format!(
                "title = 't'\nduration = '9s'\ntopic = [{{ name = 'a' }}]\nworkload = [{{ kind = '{kind}', topic = 'a' }}]\n\
                 timeline = [{{ at = '1s', fault = 'client-kill', node = 'client 1', duration = '2s' }}]"
            );
            check(&Scenario::parse(&text).expect("the scenario is valid"), false, has_program).is_ok()
        };
        assert_eq!(
            [accepts("produce", true), accepts("produce", false), accepts("transact", true)],
            [true, false, false]
        );
    }

    #[test]
    fn graceful_steps_of_clients_need_no_program() {
        for keys in ["'client-restart', duration = '1s'", "'client-start'", "'client-stop'", "'deploy'"] {
            let lines = format!(
                "workload = [{{ kind = 'group', topic = 'a', clients = 2 }}]\n\
                 timeline = [{{ at = '1s', node = 'consumer 2', fault = {keys} }}]"
            );
            assert_eq!(check_with(&lines, true), Ok(Vec::new()), "{keys}");
        }
    }

    #[test]
    fn check_notes_substitution_when_node_loses_power() {
        let notes = check_with("timeline = [{ at = '1s', node = 1, fault = 'power-loss' }]", true).unwrap();
        assert_eq!(notes, ["power-loss is injected as a kill, which loses no unsynced bytes"]);
    }
}

//! Pure. Chooses, among the built-in scenarios of incidents, those that can happen to a deployment.

use super::{Failure, FailureScope, Promise, StandardFailure, incidents::apply_incident};
use crate::key_value::KeyValue;
use history::outcomes::OutcomeName;
use scenario::{Bounds, ClusterSpec, Scenario, ScenarioFile, TopicSpec, Workload, WorkloadKind};
use sim::{built_in, loading};

/// The start of the names of the built-in scenarios that are incidents.
const INCIDENTS: &str = "incidents/";
/// The incidents whose harm a standard failure shows too, and with the deployment's own nodes and timeouts.
const COVERED_INCIDENTS: [&str; 11] = [
    "blackout",
    "fire-and-forget",
    "isolated-leader",
    "no-spare-replica",
    "one-copy",
    "one-replica",
    "power-loss",
    "racks-unknown",
    "short-delivery-timeout",
    "two-zones",
    "unclean-election",
];
/// The incident in which a group loses the only replica of its offsets.
pub(crate) const OFFSETS_INCIDENT: &str = "offsets-one-replica";
const OFFSETS_REPLICAS_KEY: &str = "server.offsets.topic.replication.factor";
/// So many replicas fall short of that incident's cure, and still avoid the harm: one coordinator is left.
const SUFFICIENT_OFFSETS_REPLICAS: i16 = 2;

/// Returns the names of the standard failures and of the known incidents.
pub(crate) fn names() -> Vec<&'static str> {
    Failure::ALL.into_iter().map(Failure::name).chain(incident_files().map(|(name, _)| name)).collect()
}

/// Returns the name and the text of each incident that a check can run.
fn incident_files() -> impl Iterator<Item = (&'static str, &'static str)> {
    let all = built_in::scenarios().iter().filter_map(|(path, text)| Some((path.strip_prefix(INCIDENTS)?, *text)));
    all.filter(|(name, _)| !COVERED_INCIDENTS.contains(name))
}

/// Returns the known incidents that apply to the properties of these bases. Topics with the same setting share a run.
pub(crate) fn incidents(bases: &[(&Scenario, &FailureScope)]) -> Vec<StandardFailure> {
    let mut all = Vec::new();
    for (name, text) in incident_files() {
        let file = loading::load_text(name, text).expect("a built-in scenario is valid");
        let mut runs: Vec<StandardFailure> = Vec::new();
        for run in bases.iter().filter_map(|(base, scope)| incident(name, &file, base, scope)) {
            match runs.iter_mut().find(|earlier| stands_for(earlier, &run)) {
                Some(earlier) => earlier.scope.include(&run.scope),
                None => runs.push(run),
            }
        }
        all.extend(runs);
    }
    all
}

fn incident(name: &'static str, file: &ScenarioFile, base: &Scenario, scope: &FailureScope) -> Option<StandardFailure> {
    let (mut scenario, incident) = apply_incident(file, base)?;
    if incident.setting == KeyValue::new(OFFSETS_REPLICAS_KEY, SUFFICIENT_OFFSETS_REPLICAS) {
        return None;
    }

    // The setting is to blame only for what its cure changes.
    let [harmful, cured] = &file.variants[..] else { return None };
    for outcome in OutcomeName::ALL {
        if harmful.scenario.expectation(outcome) == cured.scenario.expectation(outcome) {
            scenario.expect.set(outcome, Some(Bounds { min: None, max: None }));
        }
    }

    // What can also happen with Kafka's defaults needs something more, such as a slow consumer, that no input shows.
    let is_typical = apply_incident(file, &with_defaults(base)).is_some();
    let lacks_clients = scenario.has_transactions() && !base.has_transactions();
    let promise = if is_typical || lacks_clients { Promise::Nothing } else { Promise::Cure };

    let checked = scenario.check().and_then(|()| loading::check(&scenario));
    if lacks_clients && checked.is_err() {
        return None;
    }
    let scenario = checked.map(|()| scenario).map_err(|_| "settings that rule out a step or a client".to_owned());
    Some(StandardFailure { name, scenario, incident: Some(incident), promise, scope: scope.clone() })
}

/// Marks as not run the incidents that are no weakness, whatever their outcomes.
pub(crate) fn skip_typical_incidents(failures: &mut [StandardFailure]) {
    for failure in failures.iter_mut().filter(|failure| failure.scenario.is_ok()) {
        if failure.incident.is_some() && failure.promise == Promise::Nothing && !failure.limits_write_outage() {
            failure.scenario = Err("these options, since no file shows their trigger (add --thorough)".into());
        }
    }
}

/// Returns a base of the same version that has three replicas, Java's clients and no properties.
fn with_defaults(base: &Scenario) -> Scenario {
    let ClusterSpec { defaults, kafka, zookeeper, brokers, .. } = base.cluster;
    let topic = &base.topics[0].name;
    Scenario {
        cluster: ClusterSpec { defaults, kafka, zookeeper, brokers: brokers.max(3), ..ClusterSpec::default() },
        topics: vec![TopicSpec { replicas: Some(3), ..TopicSpec::new(topic, 1) }],
        workloads: [WorkloadKind::Produce, WorkloadKind::Group].map(|kind| Workload::new(kind, topic)).into(),
        ..Scenario::default()
    }
}

/// Returns whether one run of an incident makes another needless.
fn stands_for(earlier: &StandardFailure, later: &StandardFailure) -> bool {
    let setting = |run: &StandardFailure| run.incident.as_ref().map(|incident| incident.setting.clone());
    setting(earlier) == setting(later)
        && earlier.scope.clients == later.scope.clients
        && earlier.scenario.is_ok() == later.scenario.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use sim::built_in::{BuiltIn, Checkout, Platform};

    /// Installs the scenarios of the source tree, as the program does with those that are built in.
    fn install_scenarios() {
        let files = code_version::scenarios("../../scenarios").unwrap().leak();
        let scenarios = Vec::from_iter(files.iter().map(|(name, text)| (name.as_str(), text.as_str()))).leak();
        BuiltIn { code_version: "", scenarios, checkout: Checkout::default(), platform: Platform::default() }.install();
    }

    #[test]
    fn incident_applies_with_its_setting_and_binds_only_if_the_defaults_avoid_it() {
        install_scenarios();
        let plain = Scenario::parse("title = 'Plain'\nduration = '1s'\ntopic = [{ name = 'orders' }]").unwrap();
        let mut base = with_defaults(&plain);
        let scope = FailureScope::default();
        let promises = |base: &Scenario, name: &str| -> Vec<Promise> {
            let all = incidents(&[(base, &scope), (base, &scope)]);
            all.iter().filter(|failure| failure.name == name).map(|failure| failure.promise).collect()
        };
        assert_eq!(promises(&base, OFFSETS_INCIDENT), []);
        assert_eq!(promises(&base, "partitions-added"), [Promise::Nothing]);

        base.cluster.properties.set("offsets.topic.replication.factor", 1);
        assert_eq!(promises(&base, OFFSETS_INCIDENT), [Promise::Cure]);
        base.cluster.properties.set("offsets.topic.replication.factor", 2);
        assert_eq!(promises(&base, OFFSETS_INCIDENT), []);
    }

    #[test]
    fn defaults_need_only_the_incident_that_can_be_a_weakness() {
        install_scenarios();
        let plain = Scenario::parse("title = 'Plain'\nduration = '1s'\ntopic = [{ name = 'orders' }]").unwrap();
        let mut failures = incidents(&[(&with_defaults(&plain), &FailureScope::default())]);
        skip_typical_incidents(&mut failures);

        failures.retain(|failure| failure.scenario.is_ok());
        assert_eq!(Vec::from_iter(failures.iter().map(|failure| failure.name)), ["slow-follower"]);
    }
}

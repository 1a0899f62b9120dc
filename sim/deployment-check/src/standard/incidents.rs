//! Pure. Plays a known incident with the properties of a user.
//!
//! An incident is a scenario whose `[matrix]` has one key, with a harmful value and then its cure. It applies if the
//! user's value is on the harmful side of the cure, and their cluster has as many brokers. It keeps its clients, its
//! timeline, the expectations of its cure, and its nodes, with more brokers if the user's replicas need them. Its
//! properties give way to the user's, except for the times and sizes that the user does not set: those make it happen
//! within a short run, and the output names them.

use crate::key_value::{KeyValue, REPLICAS_KEY};
use collections::SortedSet;
use knowledge::advice::ConfigChange;
use metadata::config::{broker_keys, keys};
use scenario::{ClientSettings, PropertyMap, Scenario, ScenarioFile, TimeSpan, library_file};

/// The ends of the names of times and sizes.
const SCALES: [&str; 4] = [".ms", ".minutes", ".bytes", ".partitions"];

/// How a known incident relates to the properties of a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AppliedIncident {
    /// The user's setting that makes it apply.
    pub setting: KeyValue,
    /// The properties that it has kept, and its record sizes and delays.
    pub assumed: SortedSet<KeyValue>,
    /// The change that cures the original.
    pub cure: ConfigChange,
}

impl AppliedIncident {
    /// Returns whether a change would undo one of the assumptions, which says nothing about the user's properties.
    pub fn is_undone_by(&self, change: &ConfigChange) -> bool {
        change.0.iter().any(|(key, _)| self.assumed.iter().any(|assumed| assumed.key == *key))
    }
}

/// Returns an incident with the properties of a base, if it applies to them. The result may be invalid,
/// as with `acks=1` for a transactional producer.
pub(super) fn apply_incident(file: &ScenarioFile, base: &Scenario) -> Option<(Scenario, AppliedIncident)> {
    let matrix = Vec::from_iter(&file.matrix.0);
    let [(key, values)] = matrix[..] else { return None };
    let [harmful_value, cure_value] = &values[..] else { return None };
    let [_, cured] = &file.variants[..] else { return None };
    // No properties file says whether its user has a share group, or how that is configured.
    if cured.scenario.has_share_groups() {
        return None;
    }

    let mut scenario = cured.scenario.clone();
    let mut assumed = SortedSet::new();
    let (_, varied) = key.split_once('.')?;
    let is_scale = |name: &str| name != varied && SCALES.iter().any(|end| name.ends_with(end));
    let mut merge = |prefix: &str, own: &mut PropertyMap, users: &PropertyMap| {
        let is_set = |name: &str| {
            let synonyms = keys::find(keys::ConfigScope::Broker, name).map(|key| keys::broker_key_synonyms(key.name));
            let of_topic = keys::synonyms(name).iter().map(|synonym| synonym.name);
            synonyms.into_iter().flatten().chain(of_topic).any(|name| base.cluster.properties.contains_key(name))
                || users.contains_key(name)
        };
        own.retain(|name, _| is_scale(name) && !is_set(name));
        assumed.extend(with_prefix(prefix, own));
        for (name, value) in users.iter() {
            own.set(name, value);
        }
    };
    merge("server", &mut scenario.cluster.properties, &base.cluster.properties);
    scenario.cluster.defaults = base.cluster.defaults;
    scenario.cluster.kafka = base.cluster.kafka;
    scenario.cluster.zookeeper = base.cluster.zookeeper;
    scenario.open_questions.clone_from(&base.open_questions);
    scenario.accept.extend(base.accept.iter().cloned());

    let factors =
        [broker_keys::OFFSETS_TOPIC_REPLICATION_FACTOR, broker_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR];
    let replicas = factors.map(|key| base.cluster.longest(key)).into_iter().max()?;
    let replicas = replicas.max(base.replicas(&base.topics[0]).into()).min(base.cluster.brokers);
    scenario.cluster.brokers = scenario.cluster.brokers.max(replicas);
    for topic in &mut scenario.topics {
        topic.replicas = base.topics[0].replicas;
        topic.min_insync_replicas = None;
        merge("topic", &mut topic.properties, &base.topics[0].properties);
    }

    for workload in &mut scenario.workloads {
        let kind = workload.kind();
        workload.set_keys(workload.keys().or(base.workloads[0].keys()));

        let Some(settings) = workload.settings_mut() else { continue };
        let group = settings.properties.get("group.id").cloned();
        let mut users = PropertyMap::new();
        for (client, has_role) in base.workloads.iter().zip([kind.produces(), kind.consumes()]) {
            if has_role {
                settings.library = client.settings().library;
                for (name, value) in client.settings().properties.iter() {
                    users.set(name, value);
                }
            }
        }
        // The timeline may name the group.
        let library = settings.library();
        users.retain(|name, _| library.setting_of(name) != Some("group.id"));
        let stated =
            ClientSettings { properties: users.clone(), ..settings.clone() }.options(kind, base.cluster.defaults);
        settings.properties.retain(|name, _| is_scale(name) && !stated.is_stated(name));
        settings.properties = library_file::translate(library, &settings.properties, kind);

        let prefix = if kind.produces() { "producer" } else { "consumer" };
        assumed.extend(with_prefix(prefix, &settings.properties));
        settings.properties.append(&mut users);
        if let Some(id) = group {
            settings.properties.set("group.id", id);
        }
    }

    let time = |key: &str, time: TimeSpan| (!time.0.is_zero()).then(|| KeyValue::new(key, time));
    assumed.extend(time("cluster.rack_delay", scenario.cluster.rack_delay));
    for workload in &scenario.workloads {
        assumed.extend(workload.record_bytes().map(|bytes| KeyValue::new("producer.record_bytes", bytes)));
        assumed.extend(time("consumer.processing_time", workload.processing_time()));
    }
    scenario.remove_ignored_properties();

    let states_replicas = key == "server.default.replication.factor" && base.topics[0].replicas.is_some();
    let key = if states_replicas { REPLICAS_KEY } else { key.as_str() };
    let cure = ConfigChange::curing(&scenario, key, harmful_value, cure_value);
    // The cure names the topic's config if that overrides the key.
    let (deciding, _) = cure.0.first()?;
    let setting = match scenario.client_settings(key).first() {
        Some(of_client) => KeyValue::new(&of_client.name, of_client.written_value()),
        None => KeyValue::new(deciding, scenario.values_of(key).first()?),
    };
    let applies = scenario.cluster.brokers <= base.cluster.brokers;
    applies.then_some((scenario, AppliedIncident { setting, assumed, cure }))
}

/// Returns properties as the keys of a `[matrix]`, such as `server.log.retention.ms`.
fn with_prefix(prefix: &str, properties: &PropertyMap) -> Vec<KeyValue> {
    properties.iter().map(|(name, value)| KeyValue::new(format!("{prefix}.{name}"), value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::standard::tests::base;
    use scenario::{FileContext, load};

    const INCIDENT: &str = r#"
        title = "Retention overtakes a group"
        duration = "30s"
        cluster.properties = { log.retention.check.interval.ms = 1000, unclean.leader.election.enable = true }
        topic = [{ name = "events", replicas = 2 }]
        workload = [{ kind = "produce", topic = "events", properties.acks = 1 }, { kind = "group", topic = "events" }]
        matrix = { "topic.retention.ms" = [5000, 3600000] }
    "#;

    fn applied(server: &str) -> Option<(Scenario, AppliedIncident)> {
        apply_incident(&load(INCIDENT, &FileContext::default()).unwrap(), &base(server))
    }

    #[test]
    fn incident_applies_only_on_the_harmful_side_of_its_cure() {
        let setting = |server| applied(server).map(|(_, incident)| incident.setting.to_string());
        assert_eq!(setting("log.retention.minutes=2").as_deref(), Some("topic.retention.ms=120000"));
        for safe in ["", "log.retention.hours=1", "log.retention.ms=-1"] {
            assert_eq!(setting(safe), None, "{safe}");
        }

        let mut one_broker = base("log.retention.minutes=2");
        one_broker.cluster.brokers = 1;
        assert_eq!(apply_incident(&load(INCIDENT, &FileContext::default()).unwrap(), &one_broker), None);
    }

    #[test]
    fn incident_keeps_only_the_times_that_the_user_does_not_set() {
        let (scenario, incident) = applied("log.retention.minutes=2").unwrap();
        let undoing = ConfigChange(vec![("server.log.retention.check.interval.ms".into(), "9".into())]);
        assert!(incident.is_undone_by(&undoing) && !incident.is_undone_by(&incident.cure));
        assert_eq!(Vec::from_iter(incident.assumed), [KeyValue::new("server.log.retention.check.interval.ms", 1000)]);
        let keys = ["producer.acks", "server.unclean.leader.election.enable", "topic.replicas"];
        assert_eq!(keys.map(|key| scenario.values_of(key).concat()), ["all", "false", "3"]);
        let (scenario, incident) = applied("log.retention.minutes=2\nlog.retention.check.interval.ms=7").unwrap();
        assert!(
            incident.assumed.is_empty()
                && scenario.cluster.longest(broker_keys::LOG_RETENTION_CHECK_INTERVAL_MS.in_millis()) == 7
        );
    }
}

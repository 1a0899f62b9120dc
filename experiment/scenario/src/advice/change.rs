//! Pure. A change of configuration, and the values that a scenario has before it.

use crate::{Library, Scenario, Workload, properties::KeyUse, version::ZOOKEEPER_SESSION};
use collections::SortedSet;
use history::outcomes::OutcomeName;
use libraries::{
    key::LibraryKey,
    profile::Behaviour,
    settings::{self, ClientRole, NamedAssignor, Values},
};
use metadata::{
    config::{
        Properties, PropertyOrigin, describe,
        keys::{self, ConfigScope},
    },
    image::Image,
};
use serde::{Serialize, Serializer};
use std::fmt;

/// Keys of a `[matrix]`, each with its new value. As text: `producer.acks=all server.min.insync.replicas=2`.
/// An empty value removes a client's property.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigChange(pub Vec<(String, String)>);

impl ConfigChange {
    /// Returns the change after which a scenario meets all requirements: `KEY=VALUE`, `KEY>=NUMBER` or `KEY<=NUMBER`.
    /// It leaves out those that the scenario meets, or for which it lacks the clients. Where a topic overrides a server
    /// property, it sets the topics' config instead.
    ///
    /// A requirement for clients names a setting as Java does, and the change has the keys of their libraries.
    pub(crate) fn meeting(scenario: &Scenario, requirements: &[&str]) -> Self {
        Self::meeting_all(scenario, &Vec::from_iter(requirements.iter().map(|text| Requirement::parse(text))))
    }

    /// Like [`Self::meeting`] for the clients of a scenario, as if they met none of the requirements.
    pub(super) fn stating(scenario: &Scenario, requirements: &[&str]) -> Self {
        let parsed = requirements.iter().map(|text| Requirement::parse(text));
        let of_clients = parsed.filter(|requirement| !scenario.client_settings(requirement.key).is_empty());
        let unmet = of_clients.map(|requirement| Requirement { accepted: Accepted::Nothing, ..requirement });
        Self::meeting_all(scenario, &Vec::from_iter(unmet))
    }

    /// Returns the change that gives a `[matrix]` key the value `cure`. It is empty if the scenario has that value, or a
    /// number that lies beyond it as seen from the `harmful` value.
    pub fn curing(scenario: &Scenario, key: &str, harmful: &str, cure: &str) -> Self {
        let accepted = match magnitude(harmful).zip(magnitude(cure)) {
            Some((harmful, cure)) if harmful < cure => Accepted::AtLeast,
            Some(_) => Accepted::AtMost,
            None => Accepted::Exactly,
        };
        Self::meeting_all(scenario, &[Requirement { key, accepted, wanted: cure }])
    }

    fn meeting_all(scenario: &Scenario, requirements: &[Requirement<'_>]) -> Self {
        let mut change = Self::default();
        for &requirement in requirements {
            let Requirement { key, wanted, .. } = requirement;
            let clients = scenario.client_settings(key);
            if clients.is_empty() && !scenario.values_of(key).iter().all(|value| requirement.is_met_by(value)) {
                let is_overridden = |config: &&str| scenario.topics.iter().any(|it| it.configs().contains_key(*config));
                let of_topics = topic_config(key).filter(is_overridden).map(|config| format!("topic.{config}"));
                change.0.push((of_topics.unwrap_or(key.into()), wanted.into()));
            }

            for client in clients {
                let limit = client.key.advised_max.filter(|max| magnitude(wanted) > Some(*max));
                let limit = limit.map(|max| max.to_string());
                let wanted = limit.as_deref().unwrap_or(wanted);
                let is_met = match wanted {
                    "" => !client.is_stated,
                    _ => Requirement { wanted, ..requirement }.is_met_by(&client.value),
                };
                if !is_met && change.0.iter().all(|(other, _)| *other != client.name) {
                    let written = client.write(wanted);
                    change.0.push((client.name, written));
                }
            }
        }
        change
    }

    /// Returns the scenario with this change, unless that is invalid or the same.
    pub fn applied_to(&self, scenario: &Scenario) -> Option<Scenario> {
        let mut changed = scenario.clone();
        let mut unchanged = scenario.clone();
        self.0.iter().try_for_each(|(key, value)| changed.apply(key, value)).ok()?;
        // A run would drop a value that a library does not have, such as an assignor, and so test another change.
        let invalid = scenario.invalid_properties();
        if changed.invalid_properties().iter().any(|property| !invalid.contains(property)) {
            return None;
        }

        changed.remove_ignored_properties();
        unchanged.remove_ignored_properties();
        (changed != unchanged && changed.check().is_ok()).then_some(changed)
    }

    /// Puts one setting of a change into words: `producer.acks=all`, or `without consumer.session.timeout.ms`.
    pub fn describe_one(key: &str, value: &str) -> String {
        if value.is_empty() { format!("without {key}") } else { format!("{key}={value}") }
    }

    /// Returns whether the other change has all these settings, and more.
    pub(super) fn is_part_of(&self, other: &Self) -> bool {
        self.0.len() < other.0.len() && self.0.iter().all(|setting| other.0.contains(setting))
    }
}

impl fmt::Display for ConfigChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.0.iter().map(|(key, value)| Self::describe_one(key, value))).join(" "))
    }
}

impl Serialize for ConfigChange {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(key, value)| (key, value)))
    }
}

/// Parses a number. A negative one means that there is no limit.
fn magnitude(text: &str) -> Option<u64> {
    text.parse::<i64>().ok().map(|number| u64::try_from(number).unwrap_or(u64::MAX))
}

/// Returns the topic config that a key sets, or whose default it sets in the same unit.
fn topic_config(key: &str) -> Option<&'static str> {
    match key.split_once('.')? {
        ("server", name) => keys::topic_keys_for(name).find(|config| keys::synonyms(config)[0].name == name),
        ("topic", name) => keys::find(ConfigScope::Topic, name).map(|config| config.name),
        _ => None,
    }
}

/// Returns the value or the default of the broker key with this name, if there is one.
fn server_value<'a>(server: &'a Properties, name: &str) -> Option<&'a str> {
    let key = keys::find(ConfigScope::Broker, name)?;
    server.get(name).map(|property| property.value.as_str()).or(key.default)
}

impl Scenario {
    /// Returns the value of a `[matrix]` key, set or by default, for each topic or workload to which it applies.
    pub fn values_of(&self, key: &str) -> Vec<String> {
        let mut server = Properties::new();
        for (name, value) in self.cluster.properties_of(1) {
            server.set(&name, &value, PropertyOrigin::File).expect("the scenario was validated");
        }
        if let Some(config) = topic_config(key) {
            let described = describe::topic(&Image::default(), &server, "").into_iter();
            let inherited = described.filter(|it| it.name == config).find_map(|it| it.value);
            return self.topics.iter().filter_map(|it| it.configs().remove(config).or(inherited.clone())).collect();
        }
        match key.split_once('.').unwrap_or_default() {
            ("topic", "replicas") | ("server", "default.replication.factor") => {
                self.topics.iter().map(|topic| self.replicas(topic).to_string()).collect()
            }
            ("server", name) if name.starts_with("transaction.") && !self.has_transactions() => Vec::new(),
            ("server", name) if name.starts_with("share.") && !self.has_share_groups() => Vec::new(),
            ("server", ZOOKEEPER_SESSION) => {
                Vec::from_iter(self.cluster.zookeeper_session_ms().map(|session_ms| session_ms.to_string()))
            }
            ("group", name) => {
                let inherited = server_value(&server, key).unwrap_or_default();
                self.share_workloads()
                    .map(|it| self.group_config(&it.group(), name).unwrap_or(inherited).into())
                    .collect()
            }
            ("producer", "waits") => {
                let unordered = self.produce_workloads().filter(|producer| {
                    producer.settings.library().profile().behaviours.contains(&Behaviour::IndependentSends)
                });
                unordered.map(|producer| producer.waits.to_string()).collect()
            }
            ("consumer", "renews") => {
                self.share_workloads().filter(|it| it.is_slow()).map(|it| it.renews.to_string()).collect()
            }
            ("consumer", "on_poison") => {
                let harmful = self.workloads.iter().filter_map(|workload| match workload {
                    Workload::Group(members) if members.poison.crashes_members() => Some(&members.poison),
                    Workload::Share(members) if !members.poison.records.is_empty() => Some(&members.poison),
                    _ => None,
                });
                harmful.map(|poison| format!("{:?}", poison.handling)).collect()
            }
            ("server", name) => Vec::from_iter(server_value(&server, name).map(str::to_owned)),
            _ => self.client_settings(key).into_iter().map(|setting| setting.value).collect(),
        }
    }

    /// Returns `KEY=VALUE` for each distinct value of a setting that has decided an outcome, or only the key if the
    /// scenario has no value for it. A client's setting gets the key of its library, after `producer.` or `consumer.`.
    pub fn describe_setting(&self, key: &str, outcome: OutcomeName) -> Vec<String> {
        use OutcomeName::{Acknowledged, Duplicated, Failed, Lost, Reordered, WriteLatency, WriteOutage};

        // Both kinds of client have some of the keys, such as `request.timeout.ms`.
        let is_of_writes =
            matches!(outcome, Acknowledged | Duplicated | Failed | Lost | Reordered | WriteLatency | WriteOutage);
        for role in if is_of_writes { ["producer", "consumer"] } else { ["consumer", "producer"] } {
            let settings = self.client_settings(&format!("{role}.{key}"));
            let described: SortedSet<String> =
                settings.iter().map(|setting| format!("{}={}", setting.name, setting.written_value())).collect();
            if !described.is_empty() {
                return described.into_iter().collect();
            }
        }

        let share_key = key.trim_start_matches("group.");
        let of_groups = share_key.starts_with("share.").then(|| format!("group.{share_key}"));
        for name in of_groups.into_iter().chain([format!("topic.{key}"), format!("server.{key}")]) {
            let values: SortedSet<String> = self.values_of(&name).into_iter().filter(|it| !it.is_empty()).collect();
            if !values.is_empty() {
                return values.iter().map(|value| format!("{key}={value}")).collect();
            }
        }
        vec![key.to_owned()]
    }

    /// Returns a setting such as `producer.acks` for each workload that uses it, and whose library has a key for it.
    pub fn client_settings(&self, setting: &str) -> Vec<ClientSetting> {
        let Some((prefix @ ("producer" | "consumer"), setting)) = setting.split_once('.') else { return Vec::new() };
        let produces = prefix == "producer";
        let role = ClientRole::of(produces, !produces);

        let mut found = Vec::new();
        for workload in &self.workloads {
            let has_role = if produces { workload.kind().produces() } else { workload.kind().consumes() };
            let Some(key) = workload.library().profile().key_for(setting, role) else { continue };
            if !has_role || workload.property_owner().classify(&key.name) != KeyUse::Used {
                continue;
            }

            let options = workload.options(self.cluster.defaults);
            let value = match setting {
                // Other settings turn these off.
                "enable.idempotence" => options.producer().idempotent.to_string(),
                "commit.on.delivery" => options.record_handling().commits_on_delivery.to_string(),
                _ => options.text(setting).to_owned(),
            };
            found.push(ClientSetting {
                name: format!("{prefix}.{}", options.key_name(setting)),
                library: workload.library(),
                key,
                value,
                is_stated: options.is_stated(setting),
            });
        }
        found
    }
}

/// A setting of one workload's clients.
pub struct ClientSetting {
    /// The `[matrix]` key that changes it.
    pub name: String,
    library: Library,
    key: &'static LibraryKey,
    /// The value, as Java writes it.
    value: String,
    is_stated: bool,
}

impl ClientSetting {
    /// Returns the value as the library of the clients writes it.
    pub fn written_value(&self) -> String {
        self.key.write(&self.value)
    }

    /// Returns a new value, ready for the clients' configuration. Java's clients load an assignor by its class.
    fn write(&self, value: &str) -> String {
        let is_class = self.library.is_java() && matches!(settings::find(&self.key.sets).values, Values::Assignors);
        match settings::assignors(value) {
            Ok(list) if is_class => Vec::from_iter(list.iter().map(NamedAssignor::qualified_class)).join(","),
            _ => self.key.write(value),
        }
    }
}

#[derive(Clone, Copy)]
struct Requirement<'a> {
    key: &'a str,
    accepted: Accepted,
    wanted: &'a str,
}

/// Which values meet a requirement, compared with the wanted one.
#[derive(Clone, Copy)]
enum Accepted {
    Exactly,
    AtLeast,
    AtMost,
    Nothing,
}

impl<'a> Requirement<'a> {
    fn parse(text: &'a str) -> Self {
        for (operator, accepted) in [(">=", Accepted::AtLeast), ("<=", Accepted::AtMost), ("=", Accepted::Exactly)] {
            if let Some((key, wanted)) = text.split_once(operator) {
                return Self { key, accepted, wanted };
            }
        }
        panic!("the requirement {text} has no value")
    }

    fn is_met_by(self, value: &str) -> bool {
        match (self.accepted, magnitude(value).zip(magnitude(self.wanted))) {
            (Accepted::Nothing, _) => false,
            (Accepted::AtLeast, Some((value, wanted))) => value >= wanted,
            (Accepted::AtMost, Some((value, wanted))) => value <= wanted,
            _ => value.eq_ignore_ascii_case(self.wanted) || (value == "-1" && self.wanted == "all"),
        }
    }
}

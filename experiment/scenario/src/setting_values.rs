//! Pure. The value that a scenario gives a setting of its servers, topics, groups or clients, stated or by default.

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

/// Returns the topic config that a key sets, or whose default it sets in the same unit.
pub fn topic_config(key: &str) -> Option<&'static str> {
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
    /// The key of that library.
    pub key: &'static LibraryKey,
    /// The value, as Java writes it.
    pub value: String,
    /// Whether the scenario sets it.
    pub is_stated: bool,
}

impl ClientSetting {
    /// Returns the value as the library of the clients writes it.
    pub fn written_value(&self) -> String {
        self.key.write(&self.value)
    }

    /// Returns a new value, ready for the clients' configuration. Java's clients load an assignor by its class.
    pub fn write(&self, value: &str) -> String {
        let is_class = self.library.is_java() && matches!(settings::find(&self.key.sets).values, Values::Assignors);
        match settings::assignors(value) {
            Ok(list) if is_class => Vec::from_iter(list.iter().map(NamedAssignor::qualified_class)).join(","),
            _ => self.key.write(value),
        }
    }
}

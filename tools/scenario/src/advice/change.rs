//! Pure. A change of configuration, and the values that a scenario has before it.

use crate::{Scenario, Workload, properties::PropertyOwner};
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
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigChange(pub Vec<(String, String)>);

impl ConfigChange {
    /// Returns the change after which a scenario meets all requirements: `KEY=VALUE`, `KEY>=NUMBER` or `KEY<=NUMBER`.
    /// It leaves out those that the scenario meets, or for which it lacks the clients. Where a topic overrides a server
    /// property, it sets the topics' config instead.
    pub fn meeting(scenario: &Scenario, requirements: &[&str]) -> Self {
        let unmet = |requirement: &&str| {
            let (left, wanted) = requirement.split_once('=').expect("a requirement has a value");
            let key = left.trim_end_matches(['<', '>']);
            let is_met = |value: &String| match (&left[key.len()..], magnitude(value).zip(magnitude(wanted))) {
                (">", Some((value, wanted))) => value >= wanted,
                ("<", Some((value, wanted))) => value <= wanted,
                _ => value.eq_ignore_ascii_case(wanted) || (value == "-1" && wanted == "all"),
            };
            let is_overridden = |config: &&str| scenario.topics.iter().any(|it| it.configs().contains_key(*config));
            let of_topics = topic_config(key).filter(is_overridden).map(|config| format!("topic.{config}"));
            (!scenario.values_of(key).iter().all(is_met)).then(|| (of_topics.unwrap_or(key.into()), wanted.into()))
        };
        Self(requirements.iter().filter_map(unmet).collect())
    }

    /// Returns the scenario with this change, unless that is invalid or the same.
    pub fn applied_to(&self, scenario: &Scenario) -> Option<Scenario> {
        let mut changed = scenario.clone();
        let mut unchanged = scenario.clone();
        self.0.iter().try_for_each(|(key, value)| changed.apply(key, value)).ok()?;
        changed.remove_ignored_properties();
        unchanged.remove_ignored_properties();
        (changed != unchanged && changed.check().is_ok()).then_some(changed)
    }

    /// Returns whether the other change has all these settings, and more.
    pub(super) fn is_part_of(&self, other: &Self) -> bool {
        self.0.len() < other.0.len() && self.0.iter().all(|setting| other.0.contains(setting))
    }
}

impl fmt::Display for ConfigChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.0.iter().map(|(key, value)| format!("{key}={value}"))).join(" "))
    }
}

impl Serialize for ConfigChange {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(key, value)| (key, value)))
    }
}

/// Parses a number. A negative one means that there is no limit.
pub(crate) fn magnitude(text: &str) -> Option<u64> {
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
    pub(crate) fn values_of(&self, key: &str) -> Vec<String> {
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
            ("group", name) => {
                let inherited = server_value(&server, key).unwrap_or_default();
                self.share_workloads()
                    .map(|it| self.group_config(&it.group(), name).unwrap_or(inherited).into())
                    .collect()
            }
            ("consumer", "renews") => {
                self.share_workloads().filter(|it| it.is_slow()).map(|it| it.renews.to_string()).collect()
            }
            ("consumer", "on_poison") => self
                .share_workloads()
                .filter(|it| !it.poison.is_empty())
                .map(|it| format!("{:?}", it.on_poison))
                .collect(),
            ("server", name) => Vec::from_iter(server_value(&server, name).map(str::to_owned)),
            (role @ ("producer" | "consumer"), name) => {
                let has_role = |load: &&Workload| match role {
                    "producer" => load.kind.produces(),
                    _ => load.kind.consumes(),
                };
                let uses = |owner: PropertyOwner| crate::ignored::never_used(owner, name).is_none();
                let clients = self.workloads.iter().filter(has_role).filter(|load| uses(load.kind.property_owner()));
                let value = |options: crate::ClientOptions| match name {
                    // Other settings turn it off.
                    "enable.idempotence" => options.producer().idempotent.to_string(),
                    _ => options.text(name).to_owned(),
                };
                clients.map(|load| value(load.options(self.cluster.defaults))).collect()
            }
            _ => Vec::new(),
        }
    }
}

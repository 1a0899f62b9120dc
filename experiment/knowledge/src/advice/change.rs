//! Pure. A change of configuration.

use scenario::{Scenario, topic_config};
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

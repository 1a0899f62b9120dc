//! Pure. Sorts the settings of a deployment into those that a run uses, those that cannot matter, and open questions.
//!
//! A scenario decides this, as for a properties file. The sieve shows it one table at a time, and gives what it says the
//! file and the line.

use super::Layout;
use crate::{
    model::{Platform, Settings},
    readers::{HIDDEN, with_fingerprint},
};
use collections::{SortedMap, SortedSet};
use scenario::{
    ClusterSpec, IgnoredProperties, InvalidProperty, PropertyMap, Scenario, ScenarioError, TopicSpec, Workload,
    open_question::OpenQuestion,
};

/// What is left of a table of settings.
#[derive(Clone, Debug, Default)]
pub(super) struct Sifted {
    pub properties: PropertyMap,
    pub questions: Vec<OpenQuestion>,
}

pub(super) struct Sieve {
    /// The product, with the properties of all nodes that a run uses.
    pub cluster: ClusterSpec,
    /// The open questions about the properties of any node.
    pub server_questions: Vec<OpenQuestion>,
    pub ignored: IgnoredProperties,
    /// Sentences on the keys that look misspelled.
    pub notes: SortedSet<String>,
    /// Whether an invalid value of a server or a topic is an error. On a platform it is an open question, because an
    /// image's scripts or an operator may convert the value.
    is_strict: bool,
    /// The values of each key as the files have them, because a setting hides one that may be a secret.
    declared: SortedMap<String, String>,
}

pub(super) fn values(settings: &Settings) -> PropertyMap {
    settings.iter().map(|(key, setting)| (key, setting.value.trim())).collect()
}

impl Sieve {
    pub fn new(layout: &Layout) -> Result<Self, ScenarioError> {
        let mut declared: SortedMap<String, String> = SortedMap::new();
        for value in layout.deployment.declarations.iter().flat_map(|declaration| declaration.values.values()) {
            if let Some(property) = &value.property {
                declared.entry(property.key.clone()).or_default().extend([&value.text, "\n"]);
            }
        }

        let mut sieve = Self {
            declared,
            cluster: layout.product.clone(),
            server_questions: Vec::new(),
            ignored: IgnoredProperties::default(),
            notes: SortedSet::new(),
            is_strict: layout.deployment.platform == Platform::Unknown,
        };
        sieve.cluster.properties = sieve.node(&layout.deployment.config)?;
        Ok(sieve)
    }

    /// Returns a scenario with the cluster's properties, and one topic with these.
    pub fn scenario(&self, properties: PropertyMap) -> Scenario {
        let topics = vec![TopicSpec { properties, ..TopicSpec::new("orders", 1) }];
        Scenario { cluster: self.cluster.clone(), topics, ..Scenario::default() }
    }

    pub fn node(&mut self, settings: &Settings) -> Result<PropertyMap, ScenarioError> {
        let mut scenario = self.scenario(PropertyMap::new());
        scenario.cluster.properties = values(settings);
        self.sift(&mut scenario, settings)?;
        self.server_questions.append(&mut scenario.open_questions);
        Ok(scenario.cluster.properties)
    }

    pub fn topic(&mut self, settings: &Settings) -> Result<Sifted, ScenarioError> {
        let mut scenario = self.scenario(values(settings));
        // A throttle lists real partitions and brokers, and never applies to a replica that is in sync.
        for (key, setting) in settings.iter().filter(|(key, _)| key.ends_with(".throttled.replicas")) {
            scenario.topics[0].properties.remove(key);
            self.ignored.insert(&setting.origin.file, "a run has too few records to be throttled", key);
        }
        self.sift(&mut scenario, settings)?;
        Ok(Sifted { properties: scenario.topics.remove(0).properties, questions: scenario.open_questions })
    }

    /// Sifts the settings of a client of this kind and library.
    pub fn client(&mut self, workload: &Workload, settings: &Settings) -> Result<Sifted, ScenarioError> {
        let mut scenario = self.scenario(PropertyMap::new());
        let mut client = workload.on_topic(&scenario.topics[0].name);
        client.settings_mut().expect("only a service has no settings").properties = values(settings);
        scenario.workloads.push(client);
        self.sift(&mut scenario, settings)?;
        Ok(Sifted {
            properties: scenario.workloads[0].settings().properties.clone(),
            questions: scenario.open_questions,
        })
    }

    fn sift(&mut self, scenario: &mut Scenario, settings: &Settings) -> Result<(), ScenarioError> {
        let mut rejected = Vec::new();
        for InvalidProperty { name, message, is_ignored } in scenario.invalid_properties() {
            // What a running cluster reports has no line, and is valid there.
            let Some(setting) = settings.get(&name).filter(|setting| setting.origin.line.is_some()) else { continue };
            if is_ignored {
                self.notes.insert(format!("Kafka ignores {} ({message}).", setting.origin));
            } else if self.is_strict || !scenario.workloads.is_empty() {
                return Err(setting.origin.error(message));
            } else {
                let cause = format!("the runs leave out {name}, which Kafka may reject ({message})");
                rejected.push(OpenQuestion::new(name, cause, "correct it").with_value(&setting.value));
            }
        }

        for (reason, keys) in scenario.remove_ignored_properties() {
            for (key, setting) in settings.iter().filter(|(key, _)| keys.contains(*key)) {
                self.ignored.insert(&setting.origin.file, &reason, key);
            }
        }
        scenario.open_questions.retain(|question| rejected.iter().all(|other| other.id != question.id));
        scenario.open_questions.extend(rejected);
        for question in &mut scenario.open_questions {
            if let Some(setting) = settings.get(&question.id) {
                question.file = Some(setting.origin.file.clone());
                question.line = setting.origin.line;
                if setting.value == HIDDEN {
                    question.value =
                        self.declared.get(&question.id).map(|text| with_fingerprint("", text)).unwrap_or_default();
                }
            }
        }
        Ok(())
    }
}

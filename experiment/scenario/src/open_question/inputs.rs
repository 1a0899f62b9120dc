//! Pure. The inputs that a run drops, replaces or assumes.

use super::{AVAILABILITY, OpenQuestion, SPEED, Situation, server_keys};
use crate::{ClientKeyClass, Defaults, Library, Scenario, properties::PropertyOwner};
use collections::SortedSet;
use history::outcomes::OutcomeName;
use metadata::config::broker_keys;

/// The key of a client's first addresses, in each library that has one.
const BOOTSTRAP_KEYS: [&str; 4] = ["bootstrap.servers", "bootstrap_servers", "brokers", "metadata.broker.list"];
/// The keys with which Sarama and kafka-python speak the protocol of a given version of Kafka.
const PROTOCOL_KEYS: [&str; 2] = ["Version", "api_version"];
const SINGLE_BOOTSTRAP: &str = "single-bootstrap-address";

/// The packages of interceptors that only observe, and the partitioner that was Java's default until 3.3.
const HARMLESS_PLUGINS: [&str; 5] = [
    "brave.kafka.",
    "io.confluent.monitoring.",
    "io.opentelemetry.",
    "io.opentracing.",
    "org.apache.kafka.clients.producer.internals.DefaultPartitioner",
];

/// The partitioners of Sarama and franz-go that delay no send, but do not choose by the key.
const KEYLESS_PARTITIONERS: [&str; 4] =
    ["LeastBackupPartitioner", "ManualPartitioner", "RandomPartitioner", "RoundRobinPartitioner"];

impl OpenQuestion {
    /// Returns the question about a client's file that does not say which library reads it. Its keys cannot show that:
    /// libraries with the same keys have other defaults, and retry and commit differently.
    pub fn unnamed_library(file: &str) -> Self {
        let cause = "the file names no client library, so the run took Java's";
        Self::new("library", cause, "write library = \"java\", or yours, beside 'config'").at(file, None)
    }

    /// Returns the question about a property whose value a run does not use.
    pub(crate) fn unmodelled(name: &str, value: &str) -> Self {
        let cause = format!("a run does not model {name}={value}");
        Self::new(name, cause, "remove it, or test it on a real cluster").with_value(value)
    }
}

fn question_about_client(library: Library, name: &str, value: &str) -> Option<OpenQuestion> {
    if BOOTSTRAP_KEYS.contains(&name) && !value.contains(',') {
        let cause = "a client has one bootstrap address, but the run gave it those of all brokers";
        let remedy = "write bootstrap = [1] in its workload, or all brokers if the address is a load balancer's";
        let question = OpenQuestion::new(SINGLE_BOOTSTRAP, cause, remedy).about(AVAILABILITY);
        return Some(OpenQuestion { when: Situation::ClientStartsDuringFault, ..question });
    }

    let is_harmless = |class: &str| HARMLESS_PLUGINS.iter().any(|start| class.trim().starts_with(start));
    let outcomes = match library.key_class(name)? {
        ClientKeyClass::Modelled | ClientKeyClass::Inert => return None,
        ClientKeyClass::Unmodelled { .. } if library.is_harmless(name, value) => {
            let question = OpenQuestion::unmodelled(name, value).about(&[OutcomeName::ReorderedByKey]);
            let ignores_keys = KEYLESS_PARTITIONERS.iter().any(|partitioner| value.contains(partitioner));
            return ignores_keys.then_some(OpenQuestion { when: Situation::KeysAreRead, ..question });
        }
        ClientKeyClass::Unmodelled { .. } if value.split(',').all(is_harmless) => return None,
        ClientKeyClass::Unmodelled { outcomes, .. } => outcomes,
        ClientKeyClass::Capacity => SPEED,
    };
    Some(OpenQuestion::unmodelled(name, value).about(outcomes))
}

impl Scenario {
    /// Returns the open questions about the inputs, whether or not a run reaches them.
    pub fn input_questions(&self) -> Vec<OpenQuestion> {
        let mut questions = self.open_questions.clone();
        questions.extend(self.workloads.iter().filter_map(|workload| workload.question_about_old_brokers(self)));
        for workload in &self.workloads {
            let Some(file) = workload.settings().copied_from.as_ref().map(|copied| &copied.path) else { continue };
            if !workload.settings().bootstrap.is_empty() {
                questions.retain(|question| question.id != SINGLE_BOOTSTRAP || question.file.as_ref() != Some(file));
            }
            if workload.settings().library.is_none() {
                questions.push(OpenQuestion::unnamed_library(file));
            }
        }
        questions
    }

    /// Returns the question that remains if a run drops this property, unless it cannot make an outcome worse.
    pub(crate) fn question_about_property(
        &self,
        owner: PropertyOwner,
        name: &str,
        value: &str,
    ) -> Option<OpenQuestion> {
        match owner {
            PropertyOwner::Client(_) if PROTOCOL_KEYS.contains(&name) => {
                self.question_about_protocol(name, value.trim())
            }
            PropertyOwner::Client(keys) => question_about_client(keys.library.unwrap_or_default(), name, value.trim()),
            // A real node of gregor ignores the same keys.
            _ if self.cluster.defaults != Defaults::Kafka => None,
            _ => server_keys::question(name, value.trim()),
        }
    }

    /// Keeps an open question about an input for the runs of this scenario, and of its copies.
    pub(crate) fn add_question(&mut self, question: OpenQuestion) {
        if !self.open_questions.contains(&question) {
            self.open_questions.push(question);
        }
    }

    /// Says in a few sentences what a run takes for the things that the scenario need not state.
    pub fn assumptions(&self) -> String {
        let cluster = &self.cluster;
        let mut text = format!("Simulated with {}.", cluster.describe_defaults());
        if cluster.defaults == Defaults::Short || self.service().is_some() {
            return text;
        }

        let clients = self.workloads.iter().filter(|workload| workload.kind().produces() || workload.kind().consumes());
        let libraries: SortedSet<&str> = clients.map(|workload| workload.library().title()).collect();
        if !libraries.is_empty() {
            text += &format!(" Clients: {}.", Vec::from_iter(libraries).join(", "));
        }

        let has_default = cluster.properties.contains_key(broker_keys::DEFAULT_REPLICATION_FACTOR.name());
        if !has_default
            && cluster.brokers > 1
            && let Some(topic) = self.topics.iter().find(|topic| topic.replicas.is_none())
        {
            text += &format!(" A topic without 'replicas' has {}.", self.replicas(topic));
        }
        if cluster.shrinks_internal_topics() {
            text += " By default, internal topics have a replica on each broker.";
        }
        text
    }
}

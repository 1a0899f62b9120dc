//! Pure. The reasons why a real client may not get through to its brokers at all. In a run it always does, because both
//! sides have the run's addresses and the latest protocol.

use super::OpenQuestion;
use crate::{
    KafkaVersion, Library, Scenario, Workload,
    properties::{KeyUse, PropertyOwner},
};

/// The oldest version with which the brokers and the Java clients of Kafka 4 work (KIP-896).
const BASELINE: KafkaVersion = KafkaVersion::new(2, 1);

impl Scenario {
    /// Returns an open question if a client is set to a protocol that the brokers have dropped, such as
    /// `sarama.V1_0_0_0` or `(0, 10)`.
    pub(super) fn question_about_protocol(&self, name: &str, value: &str) -> Option<OpenQuestion> {
        let mut numbers =
            value.split(|letter: char| !letter.is_ascii_digit()).filter_map(|part| part.parse::<u8>().ok());
        let protocol = KafkaVersion::new(numbers.next()?, numbers.next().unwrap_or(0));
        if protocol >= BASELINE || self.cluster.kafka_version() < KafkaVersion::new(4, 0) {
            return None;
        }

        let cause = format!("{name}={value} selects a protocol before {BASELINE}, which Kafka 4 can refuse (KIP-896)");
        Some(OpenQuestion::new(name, cause, "raise it, or name the version of your brokers").with_value(value))
    }

    /// Returns an open question if a server's file advertises only addresses that no other machine can reach.
    ///
    /// Kafka's sample files do so too, so this is only a note. But if a run uses none of the servers' properties, the
    /// addresses are all that the scenario can be asking about.
    pub(crate) fn question_about_address(&self, name: &str, value: &str) -> Option<OpenQuestion> {
        if !matches!(name, "advertised.listeners" | "advertised.host.name") || !value.split(',').all(is_local) {
            return None;
        }

        let cause = format!("no other machine or container can reach {name}={value}, and a run has its own addresses");
        let question =
            OpenQuestion::new(name, cause, "advertise an address that your clients can reach").with_value(value);
        let names = self.cluster.property_names();
        let has_other_subject = names.iter().any(|key| PropertyOwner::Server.classify(key) == KeyUse::Used);
        Some(if has_other_subject { question.about(&[]) } else { question })
    }
}

impl Workload {
    /// Returns an open question if the workload needs later brokers than the cluster has. It is no error, because the
    /// version may come from `inter.broker.protocol.version`, and the library may be only the default.
    pub(super) fn question_about_old_brokers(&self, scenario: &Scenario) -> Option<OpenQuestion> {
        let produces = self.kind().produces();
        if !produces && !self.kind().consumes() {
            return None;
        }

        let library = self.library();
        let options = self.options(scenario.cluster.defaults);
        let has_zstd = produces && options.is("compression.type", "zstd");
        // franz-go does without idempotence if the brokers lack it.
        let needs_idempotence = produces && options.producer().idempotent && library != Library::FranzGo;
        let is_static = self.kind().joins_consumer_group() && !options.text("group.instance.id").is_empty();
        let needs = [
            (matches!(library, Library::Java | Library::Spring), library.title(), BASELINE, "name an older library"),
            (has_zstd, "zstd", KafkaVersion::new(2, 1), "choose another codec"),
            (needs_idempotence, "idempotence", KafkaVersion::new(0, 11), "turn it off"),
            (is_static, "static membership", KafkaVersion::new(2, 3), "remove the instance id"),
        ];

        let version = scenario.cluster.kafka_version();
        for (is_needed, feature, since, remedy) in needs {
            if is_needed && version < since {
                let cause = format!("{feature} needs Kafka {since}, and does not work with brokers of {version}");
                let remedy = format!("{remedy}, or upgrade the brokers");
                return Some(OpenQuestion::new("old-brokers", cause, remedy).with_value(feature));
            }
        }
        None
    }
}

/// Returns whether a host or a listener leads each client to its own machine.
fn is_local(listener: &str) -> bool {
    let address = listener.split_once("://").map_or(listener, |(_, address)| address).trim();
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    matches!(host, "localhost" | "0.0.0.0" | "[::1]") || host.starts_with("127.")
}

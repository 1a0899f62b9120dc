//! Pure. The container images of Kafka: their versions, and which variables each turns into properties.

use crate::readers::{
    nodes::{version_numbers, version_text},
    storage::DEFAULT_DIRECTORY,
};
use config_file::image_variables;

/// The properties that Bitnami's image also takes from a variable without `CFG_`
/// (`kafka_create_alias_environment_variables`). `min.insync.replicas` is not among them.
const BITNAMI_ALIASES: &[&str] = &[
    "advertised.listeners",
    "auto.create.topics.enable",
    "broker.id",
    "controller.quorum.voters",
    "default.replication.factor",
    "delete.topic.enable",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "listeners",
    "log.flush.interval.messages",
    "log.flush.interval.ms",
    "log.retention.bytes",
    "log.retention.hours",
    "log.segment.bytes",
    "message.max.bytes",
    "node.id",
    "num.io.threads",
    "num.network.threads",
    "num.partitions",
    "num.recovery.threads.per.data.dir",
    "offsets.topic.replication.factor",
    "process.roles",
    "socket.receive.buffer.bytes",
    "socket.request.max.bytes",
    "socket.send.buffer.bytes",
    "transaction.state.log.min.isr",
    "transaction.state.log.replication.factor",
    "zookeeper.connect",
    "zookeeper.connection.timeout.ms",
];

/// The starts of the variables that an image's scripts use themselves.
const SCRIPT_VARIABLES: [&str; 2] = ["KAFKA_CREATE_TOPICS", "KAFKA_JMX_"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Image {
    Apache,
    Confluent,
    /// Confluent's image for development, which runs without any variable.
    ConfluentLocal,
    Bitnami,
    Wurstmeister,
}

pub(in crate::readers) fn is_broker_image(reference: &str) -> bool {
    Image::named(reference).is_some()
}

/// Splits `registry:5000/apache/kafka:4.1.0@sha256:..` into the repository and the tag.
pub(super) fn split_reference(reference: &str) -> (&str, &str) {
    let name = reference.split_once('@').map_or(reference, |(name, _)| name);
    name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((name, "latest"))
}

impl Image {
    /// The paths at which the guides to the images mount a volume for the data, besides those that end in `/data`.
    pub const USUAL_VOLUMES: [&str; 5] =
        ["/bitnami", "/bitnami/kafka", "/kafka", "/tmp/kraft-combined-logs", "/var/lib/kafka"];

    /// Recognizes an image in any registry.
    pub fn named(reference: &str) -> Option<Self> {
        let (repository, _) = split_reference(reference);
        let known = [
            ("apache/kafka", Self::Apache),
            ("apache/kafka-native", Self::Apache),
            ("cp-kafka", Self::Confluent),
            ("cp-server", Self::Confluent),
            ("cp-enterprise-kafka", Self::Confluent),
            ("confluent-local", Self::ConfluentLocal),
            ("bitnami/kafka", Self::Bitnami),
            ("bitnamilegacy/kafka", Self::Bitnami),
            ("wurstmeister/kafka", Self::Wurstmeister),
        ];
        known.into_iter().find(|(name, _)| repository.ends_with(name)).map(|(_, image)| image)
    }

    /// Returns the version of Apache Kafka in an image, unless its tag leaves that open.
    pub fn kafka_version(self, reference: &str) -> Option<String> {
        let (_, tag) = split_reference(reference);
        let tag = match self {
            // The image is no longer updated. Its other tags start with the version of Scala.
            Self::Wurstmeister if tag == "latest" => "2.8.1",
            Self::Wurstmeister if tag.starts_with("2.1") => tag.split_once('-').map_or(tag, |(_, kafka)| kafka),
            _ => tag,
        };
        let numbers = version_numbers(tag);
        let is_confluent = matches!(self, Self::Confluent | Self::ConfluentLocal);
        let kafka = match numbers[..] {
            [major @ (7..), minor, ..] if is_confluent => vec![major - 4, minor],
            [6, minor @ ..=2, ..] if is_confluent => vec![2, minor + 6],
            [major @ (4 | 5), minor, ..] if is_confluent => vec![major - 3, minor],
            [3, 3, ..] if is_confluent => vec![0, 11],
            [3, ..] if is_confluent => vec![0, 10],
            [2] => vec![2, 8],
            [3] => vec![3, 9],
            [] | [_] => return None,
            _ => numbers,
        };
        Some(version_text(&kafka))
    }

    /// Returns whether the image passes a variable on to Kafka, as the property `key`.
    pub fn takes(self, variable: &str, key: &str) -> bool {
        if SCRIPT_VARIABLES.iter().any(|start| variable.starts_with(start)) {
            return false;
        }
        match self {
            Self::Bitnami => image_variables::is_bitnami(variable) || BITNAMI_ALIASES.contains(&key),
            _ => !image_variables::is_bitnami(variable),
        }
    }

    /// Returns where the image keeps the data unless `log.dirs` is set.
    pub fn data_directory(self) -> &'static str {
        match self {
            Self::Apache => DEFAULT_DIRECTORY,
            Self::Confluent | Self::ConfluentLocal => "/var/lib/kafka/data",
            Self::Bitnami => "/bitnami/kafka/data",
            Self::Wurstmeister => "/kafka/kafka-logs-HOSTNAME",
        }
    }

    /// Returns the `VOLUME` of the image for data. It hides that path of a volume which is mounted further up.
    pub fn own_volume(self) -> Option<&'static str> {
        matches!(self, Self::Apache | Self::Confluent | Self::ConfluentLocal).then_some("/var/lib/kafka/data")
    }

    /// Returns the paths at which a mounted file replaces the image's `server.properties`.
    pub fn config_paths(self) -> &'static [&'static str] {
        match self {
            Self::Apache => &["/mnt/shared/config/server.properties"],
            Self::Bitnami => {
                &["/bitnami/kafka/config/server.properties", "/opt/bitnami/kafka/config/server.properties"]
            }
            Self::Wurstmeister => &["/opt/kafka/config/server.properties"],
            Self::Confluent | Self::ConfluentLocal => &[],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tag_gives_version_of_apache_kafka() {
        for (reference, version) in [
            ("mirror:5000/apache/kafka:4.1.0@sha256:00", Some("4.1.0")),
            ("mirror:5000/apache/kafka", None),
            ("confluentinc/cp-kafka:7.6.1.arm64", Some("3.6")),
            ("confluentinc/cp-server:6.2.0", Some("2.8")),
            ("bitnami/kafka:3.6.1-debian-11-r0", Some("3.6.1")),
            ("wurstmeister/kafka:2.12-2.4.1", Some("2.4.1")),
        ] {
            assert_eq!(Image::named(reference).unwrap().kafka_version(reference).as_deref(), version);
        }
        assert_eq!(Image::named("confluentinc/cp-kafka-connect:7.6.1"), None);
    }
}

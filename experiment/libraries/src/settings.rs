//! Pure. The settings of the client model, to which the keys of every library translate.
//!
//! A setting has the name and the default of its property in Kafka's Java clients. Those at the end of each table have
//! no such property, and their defaults give Java's behaviour. An empty default means that the setting is not set.

use crate::unknown;
use client::Assignor;
use serde::Deserialize;

/// The kinds of client that have a setting or a key, or that a workload has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClientRole {
    /// Only producers.
    Producer,
    /// Only consumers.
    Consumer,
    /// Producers and consumers.
    Both,
}

impl ClientRole {
    /// Returns the role of a workload that produces, consumes or does both.
    pub fn of(produces: bool, consumes: bool) -> Self {
        match (produces, consumes) {
            (true, false) => Self::Producer,
            (false, true) => Self::Consumer,
            _ => Self::Both,
        }
    }

    /// Returns whether the two have a kind of client in common.
    pub fn overlaps(self, other: Self) -> bool {
        self == other || self == Self::Both || other == Self::Both
    }
}

/// A setting of the client model.
pub struct Setting {
    /// Its name, which is Java's if Java has it.
    pub name: &'static str,
    /// The kinds of client that have it.
    pub role: ClientRole,
    /// The values that it accepts.
    pub values: Values,
    /// Java's default.
    pub default: &'static str,
}

/// The valid values of a setting.
#[derive(Clone, Copy)]
pub enum Values {
    /// A whole number from this one on.
    AtLeast(u64),
    /// One of these words, in any case.
    OneOf(&'static [&'static str]),
    /// A list of assignors, with commas between them.
    Assignors,
    /// Any text that is not empty.
    Name,
}

use Values::{Assignors, AtLeast, Name, OneOf};

const BOOLEAN: Values = OneOf(&["true", "false"]);

/// The settings that both clients use, each with Java's default.
const COMMON: &[(&str, Values, &str)] = &[
    ("metadata.max.age.ms", AtLeast(1), "300000"),
    ("reconnect.backoff.max.ms", AtLeast(0), "1000"),
    ("reconnect.backoff.ms", AtLeast(0), "50"),
    ("request.timeout.ms", AtLeast(1), "30000"),
    ("retry.backoff.max.ms", AtLeast(0), "1000"),
    ("retry.backoff.ms", AtLeast(0), "100"),
    ("socket.connection.setup.timeout.ms", AtLeast(1), "10000"),
    // The age that metadata must have before an error refreshes it.
    ("metadata.min.age.ms", AtLeast(0), "0"),
];

const PRODUCER: &[(&str, Values, &str)] = &[
    ("acks", OneOf(&["all", "-1", "1", "0"]), "all"),
    ("batch.size", AtLeast(0), "16384"),
    ("buffer.memory", AtLeast(1), "33554432"),
    ("compression.type", OneOf(&["none", "gzip", "snappy", "lz4", "zstd"]), "none"),
    ("delivery.timeout.ms", AtLeast(1), "120000"),
    ("enable.idempotence", BOOLEAN, "true"),
    ("linger.ms", AtLeast(0), "5"),
    ("max.block.ms", AtLeast(0), "60000"),
    ("max.in.flight.requests.per.connection", AtLeast(1), "5"),
    ("max.request.size", AtLeast(1), "1048576"),
    ("retries", AtLeast(0), "2147483647"),
    ("transaction.timeout.ms", AtLeast(1), "60000"),
    // The most records in a batch and in the buffer. Zero is no limit.
    ("batch.records", AtLeast(0), "0"),
    ("buffer.records", AtLeast(0), "0"),
    // Whether a send waits for room in the buffer.
    ("buffer.blocks", BOOLEAN, "true"),
    // How a library looks for a missing leader before it fails a send.
    ("metadata.retries", AtLeast(0), "0"),
    ("metadata.retry.backoff.ms", AtLeast(0), "0"),
    // The hash that gives a key its partition.
    ("partitioner", OneOf(&["murmur2", "crc32", "fnv1a", "fnv1a-reference", "none"]), "murmur2"),
    // The timeout in a Produce request, if it is not `request.timeout.ms`.
    ("replication.timeout.ms", AtLeast(1), ""),
];

const CONSUMER: &[(&str, Values, &str)] = &[
    ("auto.commit.interval.ms", AtLeast(1), "5000"),
    ("auto.offset.reset", OneOf(&["latest", "earliest", "none"]), "latest"),
    ("check.crcs", BOOLEAN, "true"),
    ("enable.auto.commit", BOOLEAN, "true"),
    ("fetch.max.bytes", AtLeast(1), "52428800"),
    ("fetch.max.wait.ms", AtLeast(1), "500"),
    ("fetch.min.bytes", AtLeast(1), "1"),
    ("group.id", Name, ""),
    ("group.instance.id", Name, ""),
    ("group.protocol", OneOf(&["classic", "consumer"]), "classic"),
    ("group.remote.assignor", OneOf(&["uniform", "range"]), ""),
    ("heartbeat.interval.ms", AtLeast(1), "3000"),
    ("isolation.level", OneOf(&["read_uncommitted", "read_committed"]), "read_uncommitted"),
    ("max.partition.fetch.bytes", AtLeast(1), "1048576"),
    ("max.poll.interval.ms", AtLeast(1), "300000"),
    ("max.poll.records", AtLeast(1), "500"),
    ("partition.assignment.strategy", Assignors, "range,cooperative-sticky"),
    ("session.timeout.ms", AtLeast(1), "45000"),
    ("share.acknowledgement.mode", OneOf(&["implicit", "explicit"]), "implicit"),
    ("share.acquire.mode", OneOf(&["batch_optimized", "record_limit"]), "batch_optimized"),
    // See `RecordHandling` for these three.
    ("commit.on.delivery", BOOLEAN, "false"),
    ("commit.unit", OneOf(&["poll", "partition", "record", "time"]), "poll"),
    ("handler.attempts", AtLeast(1), ""),
    // Whether a group looks for new partitions, and how often, if not with each refresh of the metadata.
    ("partitions.watch", BOOLEAN, "true"),
    ("partitions.watch.interval.ms", AtLeast(1), ""),
    // Whether a member keeps its partitions until its handler returns. In a run it does, so `false` raises a question.
    ("rebalance.waits.for.handler", BOOLEAN, "true"),
    // The timeout in a JoinGroup request, if it is not `max.poll.interval.ms`.
    ("rebalance.timeout.ms", AtLeast(1), ""),
];

/// An assignor of the classic rebalance protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NamedAssignor {
    /// The name on which the members of a group must agree.
    pub name: &'static str,
    java_class: &'static str,
    /// What a run uses for it.
    pub model: Assignor,
}

impl NamedAssignor {
    /// Returns the name with which a Java client loads it.
    pub fn qualified_class(&self) -> String {
        format!("{JAVA_PACKAGE}{}", self.java_class)
    }

    /// Returns whether members keep their partitions during a rebalance (KIP-429).
    pub fn is_cooperative(&self) -> bool {
        self.model == Assignor::CooperativeSticky
    }
}

const JAVA_PACKAGE: &str = "org.apache.kafka.clients.consumer.";

const ASSIGNORS: [NamedAssignor; 4] = [
    NamedAssignor { name: "range", java_class: "RangeAssignor", model: Assignor::Range },
    NamedAssignor { name: "roundrobin", java_class: "RoundRobinAssignor", model: Assignor::RoundRobin },
    NamedAssignor { name: "sticky", java_class: "StickyAssignor", model: Assignor::Sticky },
    NamedAssignor {
        name: "cooperative-sticky",
        java_class: "CooperativeStickyAssignor",
        model: Assignor::CooperativeSticky,
    },
];

/// Parses a list of assignors, each by its short name or its Java class.
///
/// # Errors
/// Names the first assignor that a run does not have.
pub fn assignors(list: &str) -> Result<Vec<NamedAssignor>, String> {
    let parse = |written: &str| {
        let name = written.trim().trim_start_matches(JAVA_PACKAGE);
        let found = ASSIGNORS.into_iter().find(|known| known.name == name || known.java_class == name);
        found.ok_or_else(|| {
            let classes = ASSIGNORS.map(|known| known.qualified_class());
            unknown("or unsupported assignor", written.trim(), &classes.each_ref().map(String::as_str))
        })
    };
    list.split(',').map(parse).collect()
}

/// Returns every setting.
pub fn all() -> impl Iterator<Item = Setting> {
    let tables = [(ClientRole::Both, COMMON), (ClientRole::Producer, PRODUCER), (ClientRole::Consumer, CONSUMER)];
    tables.into_iter().flat_map(|(role, table)| {
        table.iter().map(move |&(name, values, default)| Setting { name, role, values, default })
    })
}

/// Returns a setting that the code or a profile names.
pub fn find(name: &str) -> Setting {
    all().find(|setting| setting.name == name).unwrap_or_else(|| panic!("{name} is not a setting"))
}

impl Values {
    /// Checks the value of the key `name`.
    pub fn check(self, name: &str, value: &str) -> Result<(), String> {
        match self {
            AtLeast(least) if !value.parse::<u64>().is_ok_and(|number| number >= least) => {
                Err(format!("invalid {name} '{value}': write a whole number of at least {least}"))
            }
            OneOf(valid) if !valid.contains(&value.to_lowercase().as_str()) => {
                Err(format!("invalid {name} '{value}': write one of {}", valid.join(", ")))
            }
            Name if value.is_empty() => Err(format!("{name} is empty: write a name, or remove the key")),
            Assignors => assignors(value).map(drop),
            _ => Ok(()),
        }
    }
}

//! Pure. Metadata records: the committed changes to the cluster metadata, and their encoding.
//!
//! A record contains neither the request that caused it nor its offset, which is its ordinal in the metadata log. The
//! active controller generates records, and every node applies them ([`crate::delta`]).
//!
//! On disk and on the wire, a record is `type: u16, version: u16` in network byte order, followed by its fields in
//! [postcard](https://postcard.jamesmunns.com/wire-format) encoding. A reader stops at an unknown type or version,
//! because skipping a record would make it diverge from the cluster. A new type or version therefore requires a new
//! level of `metadata.version`, and is written only after that level is finalized (KIP-778).

use crate::image::METADATA_VERSION;
use bytes::Bytes;
use collections::SortedMap;
use protocol::ids::{
    BrokerEpoch, BrokerId, DirectoryId, IncarnationId, LeaderEpoch, PartitionEpoch, PartitionIndex, ProducerId, TermId,
    TopicId,
};
use protocol::{
    acl::AclBinding,
    quota::{QuotaEntity, QuotaKind, QuotaValue},
    security::{ClusterSecret, ScramCredential, ScramMechanism},
};
use serde::{Deserialize, Serialize};
use std::fmt;

pub use protocol::security::SecurityProtocol;

/// One of a broker's advertised listeners.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Endpoint {
    /// The listener name, as configured in `listeners`.
    pub name: String,
    /// The host advertised to clients.
    pub host: String,
    /// The port advertised to clients.
    pub port: u16,
    /// The listener's security protocol.
    pub security_protocol: SecurityProtocol,
}

impl Endpoint {
    /// Returns `host:port`, with an IPv6 address in brackets.
    pub fn address(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

/// The inclusive range of levels of one feature that a broker supports (KIP-584).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeatureRange {
    /// The lowest supported level.
    pub min: i16,
    /// The highest supported level.
    pub max: i16,
}

impl FeatureRange {
    /// Returns whether `level` is within the range.
    pub fn contains(self, level: i16) -> bool {
        (self.min..=self.max).contains(&level)
    }
}

impl fmt::Display for FeatureRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.min, self.max)
    }
}

/// Whether a partition's leader may be missing committed records (KIP-704).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaderRecoveryState {
    /// The leader was elected from the ISR or ELR, or has since recovered.
    #[default]
    Recovered,
    /// The leader was elected uncleanly and has not yet reported that it recovered.
    Recovering,
}

impl LeaderRecoveryState {
    /// Returns the value used on the wire.
    pub fn code(self) -> i8 {
        match self {
            Self::Recovered => 0,
            Self::Recovering => 1,
        }
    }

    /// Converts a wire value. Returns `None` for a value that Kafka does not define.
    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            0 => Some(Self::Recovered),
            1 => Some(Self::Recovering),
            _ => None,
        }
    }
}

/// The resource that a dynamic config applies to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ConfigResource {
    /// A topic, by name.
    Topic(String),
    /// A broker, or with `None` the cluster-wide default.
    Broker(Option<BrokerId>),
    /// A group, by id (KIP-848). The group need not exist, and its configs outlive it.
    Group(String),
    /// A client metrics subscription, by name (KIP-714).
    ClientMetrics(String),
}

impl fmt::Display for ConfigResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(f, "topic {name}"),
            Self::Broker(Some(broker_id)) => write!(f, "broker {broker_id}"),
            Self::Broker(None) => f.write_str("all brokers"),
            Self::Group(name) => write!(f, "group {name}"),
            Self::ClientMetrics(name) => write!(f, "client metrics subscription {name}"),
        }
    }
}

/// Why postcard cannot read a value from a slice.
pub type DecodeError = postcard::DeserializerError<postcard::UnexpectedEnd, std::convert::Infallible>;

/// The reason why a metadata record cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    /// The input is shorter than the four-byte header of type and version.
    #[error("metadata record of {length} bytes is too short to contain a type and version")]
    TooShort {
        /// The input length in bytes.
        length: usize,
    },
    /// The record was written by a newer gregor, or the input is not a record.
    #[error("metadata record of unknown type {record_type} version {version}")]
    UnknownType {
        /// The record type in the header.
        record_type: u16,
        /// The version in the header.
        version: u16,
    },
    /// The record type is known, but a newer gregor wrote this version.
    #[error("metadata record {name} (type {record_type}) has unknown version {version}, the newest known is {newest}")]
    UnknownVersion {
        /// The record type in the header.
        record_type: u16,
        /// The name of the record type.
        name: &'static str,
        /// The version in the header.
        version: u16,
        /// The latest version that this build can read.
        newest: u16,
    },
    /// The fields cannot be deserialized.
    #[error("metadata record {name} version {version} cannot be read: {cause}")]
    Malformed {
        /// The name of the record type.
        name: &'static str,
        /// The version in the header.
        version: u16,
        /// The deserialization error.
        cause: DecodeError,
    },
    /// The input has trailing bytes after the last field.
    #[error("metadata record {name} version {version} has {extra} trailing bytes")]
    TrailingBytes {
        /// The name of the record type.
        name: &'static str,
        /// The version in the header.
        version: u16,
        /// The number of trailing bytes.
        extra: usize,
    },
}

/// Declares the record enum and its codec. Each entry gives the record type, its latest version, and the
/// `metadata.version` that introduced that version. The latest version writes all fields in order; an older version
/// needs a separate arm in `decode`.
macro_rules! records {
    ($($(#[$doc:meta])* $record_type:literal / $version:literal since $level:literal $name:ident $({ $($(#[$field_doc:meta])* $field:ident: $kind:ty,)* })?)*) => {
        /// One change to the cluster metadata.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Record {
            $($(#[$doc])* $name $({ $($(#[$field_doc])* $field: $kind,)* })?,)*
        }

        impl Record {
            /// Returns the name of the record type, as shown in errors and timelines.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$name $({ $($field: _,)* })? => stringify!($name),)*
                }
            }

            /// Returns the level of `metadata.version` that a node must support to apply the record.
            pub fn metadata_version(&self) -> i16 {
                match self {
                    Self::FeatureLevel { name, level } if name == METADATA_VERSION => *level,
                    $(Self::$name $({ $($field: _,)* })? => $level,)*
                }
            }

            /// Encodes the record. This cannot fail, because every field is serializable.
            pub fn encode(&self) -> Bytes {
                match self {
                    $(Self::$name $({ $($field,)* })? => write($record_type, $version, &($($($field,)*)?)),)*
                }
            }

            /// Decodes a record that [`Record::encode`] wrote.
            ///
            /// # Errors
            /// If the input is too short, has a type or version that this build does not support, is malformed, or has
            /// trailing bytes.
            pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
                let Some((&[t0, t1, v0, v1], body)) = bytes.split_first_chunk() else {
                    return Err(RecordError::TooShort { length: bytes.len() });
                };
                let record_type = u16::from_be_bytes([t0, t1]);
                let version = u16::from_be_bytes([v0, v1]);
                match (record_type, version) {
                    $(($record_type, $version) => {
                        let ($($($field,)*)?) = read(stringify!($name), version, body)?;
                        Ok(Self::$name $({ $($field,)* })?)
                    })*
                    $(($record_type, _) => Err(RecordError::UnknownVersion {
                        record_type, name: stringify!($name), version, newest: $version,
                    }),)*
                    _ => Err(RecordError::UnknownType { record_type, version }),
                }
            }
        }
    };
}

records! {
    /// A broker registered. Its broker epoch is the offset of this record, unless the same incarnation is already
    /// registered (KIP-631).
    0 / 0 since 30 RegisterBroker {
        /// The registering broker.
        broker_id: BrokerId,
        /// The id of the broker process; it changes with every restart.
        incarnation_id: IncarnationId,
        /// The advertised endpoints, one per listener name.
        listeners: Vec<Endpoint>,
        /// The value of `broker.rack`.
        rack: Option<String>,
        /// The broker's online log directories.
        directories: Vec<DirectoryId>,
        /// Whether the broker is fenced. A new registration is fenced; a repeated one keeps the current state.
        fenced: bool,
        /// Whether the broker is in controlled shutdown.
        controlled_shutdown: bool,
        /// The feature levels that the broker supports.
        features: SortedMap<String, FeatureRange>,
    }
    /// A broker was fenced: it cannot be a leader or join an ISR until it is unfenced.
    1 / 0 since 30 FenceBroker {
        /// The fenced broker.
        broker_id: BrokerId,
        /// The epoch of the broker's current registration.
        broker_epoch: BrokerEpoch,
    }
    /// A broker was unfenced: it has caught up with the metadata log and may be a leader.
    2 / 0 since 30 UnfenceBroker {
        /// The unfenced broker.
        broker_id: BrokerId,
        /// The epoch of the broker's current registration.
        broker_epoch: BrokerEpoch,
    }
    /// A broker started a controlled shutdown (KIP-841): it can no longer join an ISR.
    3 / 0 since 30 BrokerControlledShutdown {
        /// The broker that is shutting down.
        broker_id: BrokerId,
        /// The epoch of the broker's current registration.
        broker_epoch: BrokerEpoch,
    }
    /// An operator removed a broker's registration.
    4 / 0 since 30 UnregisterBroker {
        /// The unregistered broker.
        broker_id: BrokerId,
        /// The epoch of the removed registration.
        broker_epoch: BrokerEpoch,
    }
    /// A topic was created; its partitions follow in the same batch.
    5 / 0 since 30 Topic {
        /// The name, which no existing topic has.
        name: String,
        /// The id assigned to the topic.
        topic_id: TopicId,
    }
    /// A topic was deleted, with its partitions and configs.
    6 / 0 since 30 RemoveTopic {
        /// The id of the deleted topic.
        topic_id: TopicId,
    }
    /// A partition was created.
    7 / 0 since 30 Partition {
        /// The topic that gains the partition.
        topic_id: TopicId,
        /// The zero-based index of the new partition within its topic.
        partition: PartitionIndex,
        /// The replica assignment, with the preferred leader first.
        replicas: Vec<BrokerId>,
        /// The log directory of each replica; all zeroes if the broker chooses it.
        directories: Vec<DirectoryId>,
        /// The in-sync replicas.
        isr: Vec<BrokerId>,
        /// The eligible leader replicas (KIP-966).
        elr: Vec<BrokerId>,
        /// The replicas that would be eligible, but may have lost records in a crash (KIP-966).
        last_known_elr: Vec<BrokerId>,
        /// The leader, if there is one.
        leader: Option<BrokerId>,
        /// The initial leader epoch.
        leader_epoch: LeaderEpoch,
        /// The initial partition epoch.
        partition_epoch: PartitionEpoch,
        /// Whether the leader was elected uncleanly.
        leader_recovery_state: LeaderRecoveryState,
    }
    /// A partition changed; fields that are `None` are unchanged. Increments the partition epoch, and also the leader
    /// epoch if `leader` is set, even to the same leader.
    8 / 1 since 30 PartitionChange {
        /// The topic that contains the changed partition.
        topic_id: TopicId,
        /// The index of the changed partition within its topic.
        partition: PartitionIndex,
        /// The new in-sync replicas.
        isr: Option<Vec<BrokerId>>,
        /// The new eligible leader replicas.
        elr: Option<Vec<BrokerId>>,
        /// The new LastKnownELR.
        last_known_elr: Option<Vec<BrokerId>>,
        /// The new leader; `Some(None)` means that the partition has no leader.
        leader: Option<Option<BrokerId>>,
        /// The new recovery state.
        leader_recovery_state: Option<LeaderRecoveryState>,
        /// The new replica assignment, with the preferred leader first. During a reassignment: the target replicas,
        /// followed by the removing replicas (KIP-455). Retained replicas keep their log directories.
        replicas: Option<Vec<BrokerId>>,
        /// The replicas that the reassignment adds.
        adding_replicas: Option<Vec<BrokerId>>,
        /// The replicas that are removed when the reassignment completes.
        removing_replicas: Option<Vec<BrokerId>>,
    }
    /// A dynamic config was set or deleted.
    9 / 0 since 30 Config {
        /// The resource that the config applies to.
        resource: ConfigResource,
        /// The config key.
        name: String,
        /// The new value; `None` deletes the config.
        value: Option<String>,
    }
    /// A block of producer ids was allocated: all ids below `next_producer_id` are now taken (KIP-730).
    10 / 0 since 30 ProducerIds {
        /// The broker that received the block.
        broker_id: BrokerId,
        /// The epoch of the broker's current registration.
        broker_epoch: BrokerEpoch,
        /// The first unallocated producer id.
        next_producer_id: ProducerId,
    }
    /// A feature was finalized at a level (KIP-584); level 0 is "not finalized".
    11 / 0 since 30 FeatureLevel {
        /// The feature whose level is set, such as `metadata.version`.
        name: String,
        /// The finalized level.
        level: i16,
    }
    /// Changes nothing, and only advances the metadata offset.
    12 / 0 since 30 NoOp
    /// A replica was assigned to another log directory of its broker, or the choice was left to the broker.
    20 / 0 since 30 ReplicaDirectory {
        /// The id of the partition's topic.
        topic_id: TopicId,
        /// The index of the replica's partition within its topic.
        partition: PartitionIndex,
        /// The broker that hosts the replica.
        broker_id: BrokerId,
        /// The log directory; all zeroes if the broker chooses it.
        directory: DirectoryId,
    }
    /// A controller became active. This is the first record of its term ([`crate::image::MetadataHistory`]).
    21 / 0 since 30 LeaderChange {
        /// The randomly generated id of the term.
        term_id: TermId,
    }
    /// A partition skips the leader epochs that lost metadata had already used. Increments the partition epoch.
    22 / 0 since 30 LeaderEpochBump {
        /// The id of the partition's topic.
        topic_id: TopicId,
        /// The index, within its topic, of the partition that skips epochs.
        partition: PartitionIndex,
        /// The new leader epoch, which is higher than the current one.
        leader_epoch: LeaderEpoch,
    }
    /// The cluster secret was created. This happens once, when the cluster is created.
    23 / 0 since 30 ClusterSecret {
        /// The key with which brokers authenticate to each other.
        secret: ClusterSecret,
    }
    /// An ACL was created.
    24 / 0 since 30 AccessControlEntry {
        /// The new ACL, which did not exist.
        acl: AclBinding,
    }
    /// An ACL was deleted.
    25 / 0 since 30 RemoveAccessControlEntry {
        /// The ACL that existed.
        acl: AclBinding,
    }
    /// A user's SCRAM credential was set or deleted (KIP-554).
    26 / 0 since 30 UserScramCredential {
        /// The user name, without `User:`.
        user: String,
        /// A user has at most one credential for each mechanism.
        mechanism: ScramMechanism,
        /// The new credential; `None` deletes it.
        credential: Option<ScramCredential>,
    }
    /// A client quota was set or deleted (KIP-546).
    27 / 0 since 30 ClientQuota {
        /// The clients that the quota applies to.
        entity: QuotaEntity,
        /// What the quota limits.
        kind: QuotaKind,
        /// The new limit; `None` deletes the quota.
        value: Option<QuotaValue>,
    }
    /// A broker reported which of its log directories receive no new replicas (KIP-1066).
    28 / 0 since 32 BrokerCordonedDirectories {
        /// The broker that has the directories.
        broker_id: BrokerId,
        /// The epoch of the broker's current registration.
        broker_epoch: BrokerEpoch,
        /// All of its cordoned directories.
        directories: Vec<DirectoryId>,
    }
}

/// Encodes a record's header and fields.
fn write<T: Serialize>(record_type: u16, version: u16, fields: &T) -> Bytes {
    let mut bytes = Vec::with_capacity(64);
    bytes.extend_from_slice(&record_type.to_be_bytes());
    bytes.extend_from_slice(&version.to_be_bytes());
    postcard::to_extend(fields, &mut bytes).expect("serializing sized fields into a Vec cannot fail");
    Bytes::from(bytes)
}

/// Decodes a record's fields, and rejects trailing bytes.
fn read<'a, T: Deserialize<'a>>(name: &'static str, version: u16, body: &'a [u8]) -> Result<T, RecordError> {
    let (fields, rest) =
        postcard::take_from_bytes(body).map_err(|cause| RecordError::Malformed { name, version, cause })?;
    match rest.len() {
        0 => Ok(fields),
        extra => Err(RecordError::TrailingBytes { name, version, extra }),
    }
}

#[cfg(test)]
mod tests;

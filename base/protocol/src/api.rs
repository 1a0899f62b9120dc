//! Pure. The supported APIs: the keys and versions that each listener serves. The ApiVersions response, the
//! dispatch of brokers and controllers, and `docs/wire.md` are generated from this table.
//!
//! A request with an unlisted key or version closes the connection, as in Kafka. Controller and inter-broker APIs are
//! not exposed to clients. A minimum version is never raised, because old clients depend on it.
//!
//! Each connection is on one [`Plane`], and an API exists only on the planes that the table lists for it.
//! gregor's internal RPCs use Kafka's framing with keys from 20,000, and are negotiated with ApiVersions.

use crate::error_code::ErrorCode;
use crate::guard::MessageLimits;
use crate::guard::schema::{self, Schema};
use crate::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use crate::messages::{ApiVersionsRequest, ApiVersionsResponse, StrBytes};
use std::fmt;

/// The numeric id of an API. Kafka's keys are below 20,000; gregor's internal keys start at 20,000.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ApiKey(pub i16);

impl fmt::Display for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The type of a connection, which determines the APIs that it may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Plane {
    /// Producers, consumers and admin clients, on any listener of a broker.
    Client,
    /// Other brokers, and the liveness probes of controllers, on the inter-broker listener.
    InterBroker,
    /// The controller's listener, for brokers, other controllers and admin clients.
    Controller,
}

/// The definition of one supported API: a row of [`API_TABLE`].
#[derive(Debug)]
pub struct Api {
    /// The API key in the request header.
    pub key: ApiKey,
    /// The name of the API in Kafka's protocol guide.
    pub name: &'static str,
    /// The lowest supported version.
    pub min: i16,
    /// The highest supported version.
    pub max: i16,
    /// The lowest version that ApiVersions advertises. It is below [`Api::min`] only for Produce, because librdkafka
    /// disables compression if the advertised minimum is above 0 (KAFKA-18659).
    pub advertised_min: i16,
    /// The listener types that serve the API.
    pub planes: &'static [Plane],
    /// Whether a broker forwards the request to the active controller (KIP-590).
    pub is_forwarded: bool,
    /// The wire schema of the request.
    pub request: &'static Schema,
    /// The wire schema of the response.
    pub response: &'static Schema,
    /// The limits on the number of array elements and tagged fields in a request.
    pub limits: MessageLimits,
    /// What each element of a request adds to its [cost](crate::cost) if any name has a large result, in bytes.
    pub result_bytes: usize,
}

impl Api {
    /// Returns whether `version` is in the supported range.
    pub const fn serves(&self, version: i16) -> bool {
        self.min <= version && version <= self.max
    }

    /// Returns whether this is one of gregor's [internal](crate::internal) RPCs.
    pub const fn is_internal(&self) -> bool {
        self.key.0 >= RAFT.0
    }

    /// Returns whether listeners of this type serve the API.
    pub fn is_on(&self, plane: Plane) -> bool {
        self.planes.contains(&plane)
    }

    /// Returns the request header version for an API version. Header version 2 ends in tagged fields (KIP-482).
    pub const fn request_header_version(&self, version: i16) -> i16 {
        if version >= self.request.flexible_since { 2 } else { 1 }
    }

    /// Returns the response header version for an API version. Header version 1 ends in tagged fields. ApiVersions
    /// always uses header version 0, because the client does not yet know which versions the broker supports (KIP-511).
    pub const fn response_header_version(&self, version: i16) -> i16 {
        if self.key.0 != API_VERSIONS.0 && version >= self.response.flexible_since { 1 } else { 0 }
    }
}

/// Returns the name of an API, given the name of its request type.
const fn api_name(request: &'static str) -> &'static str {
    request.split_at(request.len() - "Request".len()).0
}

/// Declares a constant for each API key, [`API_TABLE`] and the macro `with_apis!`. The rows must be sorted by key. The
/// name of the constant also selects the API's [`schema::ApiSchemas`].
///
/// `(results BYTES)` sets [`Api::result_bytes`].
///
/// A row ends with the code that serves the API:
/// - `broker NAME`: the function `handle` of `broker/src/handlers/NAME.rs`.
/// - `forwarded NAME`: that file implements `ForwardedRequest`, and `controller/src/control/operations/NAME.rs` has the
///   controller's `Operation`.
/// - `quorum NAME`: forwarded too, but `controller/src/server/handlers/envelope/NAME.rs` serves it from Raft's state.
///
///   On the plane `ADMIN`, a controller also serves these two kinds to admin clients directly (KIP-919).
/// - `operation NAME`: a broker's own request, whose `Operation` is in `controller/src/control/operations/NAME.rs`.
/// - `controller NAME`: the method `NAME` of `ControllerApis`, for a request that is not an operation.
macro_rules! api_table {
    ($($constant:ident = $key:literal $request:ident $min:literal..=$max:literal $((advertised $advertised:literal))?
        $planes:ident $((results $results:literal))?
        $(, broker $broker:ident)? $(, forwarded $forwarded:ident)? $(, quorum $quorum:ident)?
        $(, operation $operation:ident)? $(, controller $controller:ident)?;)*) => {
        $(
            #[doc = concat!("The API key of `", stringify!($request), "`.")]
            pub const $constant: ApiKey = ApiKey($key);
        )*

        /// All supported APIs, sorted by key.
        pub static API_TABLE: &[Api] = &[$(Api {
            key: $constant,
            name: api_name(stringify!($request)),
            min: $min,
            max: $max,
            advertised_min: api_table!(@first $($advertised)? $min),
            planes: $planes,
            is_forwarded: api_table!(@present $($forwarded)? $($quorum)?),
            request: schema::$constant.request,
            response: schema::$constant.response,
            limits: MessageLimits::REQUEST,
            result_bytes: api_table!(@first $($results)? 0),
        }),*];

        /// Calls the macro `$callback` with rows of the API table. The caller imports the request types from
        /// `messages` and `internal`.
        ///
        /// `all` passes every request type. The others pass two lists of the form `[NAME: RequestType, ...]`:
        /// - `broker`: the APIs that a broker handles, and those that it forwards.
        /// - `envelope`: the forwarded APIs that are controller operations, and those that concern the quorum.
        /// - `controller`: the APIs of the controller's listener that are operations, and its other APIs.
        #[macro_export]
        macro_rules! with_apis {
            (all, $callback:ident) => { $callback! { $($request,)* } };
            (broker, $callback:ident) => {
                $callback! {
                    [$($($broker: $request,)?)*] [$($($forwarded: $request,)? $($quorum: $request,)?)*]
                }
            };
            (envelope, $callback:ident) => {
                $callback! { [$($($forwarded: $request,)?)*] [$($($quorum: $request,)?)*] }
            };
            (controller, $callback:ident) => {
                $callback! { [$($($operation: $request,)?)*] [$($($controller: $request,)?)*] }
            };
        }
    };
    (@first $stated:literal $default:literal) => { $stated };
    (@first $default:literal) => { $default };
    (@present $name:ident) => { true };
    (@present) => { false };
}

const CLIENT: &[Plane] = &[Plane::Client];
const BROKERS: &[Plane] = &[Plane::Client, Plane::InterBroker];
const INTER_BROKER: &[Plane] = &[Plane::InterBroker];
const CONTROLLER: &[Plane] = &[Plane::Controller];
const ADMIN: &[Plane] = &[Plane::Client, Plane::Controller];
const EVERYWHERE: &[Plane] = &[Plane::Client, Plane::InterBroker, Plane::Controller];

api_table! {
    PRODUCE = 0 ProduceRequest 3..=13 (advertised 0) BROKERS, broker produce;
    FETCH = 1 FetchRequest 4..=18 BROKERS, broker fetch;
    LIST_OFFSETS = 2 ListOffsetsRequest 1..=11 BROKERS, broker list_offsets;
    METADATA = 3 MetadataRequest 0..=13 CLIENT, broker metadata;
    OFFSET_COMMIT = 8 OffsetCommitRequest 2..=10 CLIENT, broker offset_commit;
    OFFSET_FETCH = 9 OffsetFetchRequest 1..=10 CLIENT, broker offset_fetch;
    FIND_COORDINATOR = 10 FindCoordinatorRequest 0..=6 CLIENT, broker find_coordinator;
    JOIN_GROUP = 11 JoinGroupRequest 0..=9 CLIENT, broker join_group;
    HEARTBEAT = 12 HeartbeatRequest 0..=4 CLIENT, broker heartbeat;
    LEAVE_GROUP = 13 LeaveGroupRequest 0..=5 CLIENT, broker leave_group;
    SYNC_GROUP = 14 SyncGroupRequest 0..=5 CLIENT, broker sync_group;
    DESCRIBE_GROUPS = 15 DescribeGroupsRequest 0..=6 CLIENT, broker describe_groups;
    LIST_GROUPS = 16 ListGroupsRequest 0..=5 CLIENT, broker list_groups;
    SASL_HANDSHAKE = 17 SaslHandshakeRequest 0..=1 EVERYWHERE, broker sasl_handshake, controller sasl_handshake;
    API_VERSIONS = 18 ApiVersionsRequest 0..=5 EVERYWHERE, broker api_versions, controller api_versions;
    CREATE_TOPICS = 19 CreateTopicsRequest 2..=7 CLIENT (results 32_768), forwarded create_topics;
    DELETE_TOPICS = 20 DeleteTopicsRequest 1..=6 CLIENT, forwarded delete_topics;
    DELETE_RECORDS = 21 DeleteRecordsRequest 0..=2 CLIENT, broker delete_records;
    INIT_PRODUCER_ID = 22 InitProducerIdRequest 0..=5 CLIENT, broker init_producer_id;
    OFFSET_FOR_LEADER_EPOCH = 23 OffsetForLeaderEpochRequest 2..=4 BROKERS, broker offset_for_leader_epoch;
    ADD_PARTITIONS_TO_TXN = 24 AddPartitionsToTxnRequest 0..=5 BROKERS, broker add_partitions_to_txn;
    ADD_OFFSETS_TO_TXN = 25 AddOffsetsToTxnRequest 0..=4 CLIENT, broker add_offsets_to_txn;
    END_TXN = 26 EndTxnRequest 0..=5 CLIENT, broker end_txn;
    WRITE_TXN_MARKERS = 27 WriteTxnMarkersRequest 1..=2 BROKERS, broker write_txn_markers;
    TXN_OFFSET_COMMIT = 28 TxnOffsetCommitRequest 0..=6 CLIENT, broker txn_offset_commit;
    DESCRIBE_ACLS = 29 DescribeAclsRequest 1..=3 ADMIN, broker describe_acls, controller describe_acls;
    CREATE_ACLS = 30 CreateAclsRequest 1..=3 ADMIN, forwarded create_acls;
    DELETE_ACLS = 31 DeleteAclsRequest 1..=3 ADMIN, forwarded delete_acls;
    DESCRIBE_CONFIGS = 32 DescribeConfigsRequest 1..=4 ADMIN (results 32_768),
        broker describe_configs, controller describe_configs;
    ALTER_CONFIGS = 33 AlterConfigsRequest 0..=2 ADMIN, forwarded alter_configs;
    ALTER_REPLICA_LOG_DIRS = 34 AlterReplicaLogDirsRequest 1..=2 CLIENT, broker alter_replica_log_dirs;
    DESCRIBE_LOG_DIRS = 35 DescribeLogDirsRequest 1..=5 CLIENT, broker describe_log_dirs;
    SASL_AUTHENTICATE = 36 SaslAuthenticateRequest 0..=2 EVERYWHERE,
        broker sasl_authenticate, controller sasl_authenticate;
    CREATE_PARTITIONS = 37 CreatePartitionsRequest 0..=3 CLIENT, forwarded create_partitions;
    DELETE_GROUPS = 42 DeleteGroupsRequest 0..=3 CLIENT, broker delete_groups;
    ELECT_LEADERS = 43 ElectLeadersRequest 0..=2 CLIENT, forwarded elect_leaders;
    INCREMENTAL_ALTER_CONFIGS = 44 IncrementalAlterConfigsRequest 0..=1 ADMIN, forwarded incremental_alter_configs;
    ALTER_PARTITION_REASSIGNMENTS = 45 AlterPartitionReassignmentsRequest 0..=1 ADMIN,
        forwarded alter_partition_reassignments;
    LIST_PARTITION_REASSIGNMENTS = 46 ListPartitionReassignmentsRequest 0..=0 ADMIN,
        forwarded list_partition_reassignments;
    OFFSET_DELETE = 47 OffsetDeleteRequest 0..=0 CLIENT, broker offset_delete;
    DESCRIBE_CLIENT_QUOTAS = 48 DescribeClientQuotasRequest 0..=1 CLIENT, broker describe_client_quotas;
    ALTER_CLIENT_QUOTAS = 49 AlterClientQuotasRequest 0..=1 CLIENT, forwarded alter_client_quotas;
    DESCRIBE_USER_SCRAM_CREDENTIALS = 50 DescribeUserScramCredentialsRequest 0..=0 CLIENT,
        broker describe_user_scram_credentials;
    ALTER_USER_SCRAM_CREDENTIALS = 51 AlterUserScramCredentialsRequest 0..=0 CLIENT,
        forwarded alter_user_scram_credentials;
    DESCRIBE_QUORUM = 55 DescribeQuorumRequest 0..=2 ADMIN, quorum describe_quorum;
    ALTER_PARTITION = 56 AlterPartitionRequest 2..=3 CONTROLLER, operation alter_partition;
    UPDATE_FEATURES = 57 UpdateFeaturesRequest 0..=2 ADMIN, forwarded update_features;
    ENVELOPE = 58 EnvelopeRequest 0..=0 CONTROLLER, controller envelope;
    DESCRIBE_CLUSTER = 60 DescribeClusterRequest 0..=2 ADMIN, broker describe_cluster, controller describe_cluster;
    DESCRIBE_PRODUCERS = 61 DescribeProducersRequest 0..=0 CLIENT, broker describe_producers;
    BROKER_REGISTRATION = 62 BrokerRegistrationRequest 0..=4 CONTROLLER, operation broker_registration;
    BROKER_HEARTBEAT = 63 BrokerHeartbeatRequest 0..=2 CONTROLLER, operation broker_heartbeat;
    UNREGISTER_BROKER = 64 UnregisterBrokerRequest 0..=0 ADMIN, forwarded unregister_broker;
    DESCRIBE_TRANSACTIONS = 65 DescribeTransactionsRequest 0..=0 CLIENT, broker describe_transactions;
    LIST_TRANSACTIONS = 66 ListTransactionsRequest 0..=2 CLIENT, broker list_transactions;
    ALLOCATE_PRODUCER_IDS = 67 AllocateProducerIdsRequest 0..=0 CONTROLLER, operation allocate_producer_ids;
    CONSUMER_GROUP_HEARTBEAT = 68 ConsumerGroupHeartbeatRequest 0..=1 CLIENT, broker consumer_group_heartbeat;
    CONSUMER_GROUP_DESCRIBE = 69 ConsumerGroupDescribeRequest 0..=1 CLIENT, broker consumer_group_describe;
    ASSIGN_REPLICAS_TO_DIRS = 73 AssignReplicasToDirsRequest 0..=0 CONTROLLER, operation assign_replicas_to_dirs;
    LIST_CONFIG_RESOURCES = 74 ListConfigResourcesRequest 0..=1 CLIENT, broker list_config_resources;
    DESCRIBE_TOPIC_PARTITIONS = 75 DescribeTopicPartitionsRequest 0..=0 CLIENT, broker describe_topic_partitions;
    SHARE_GROUP_HEARTBEAT = 76 ShareGroupHeartbeatRequest 1..=1 CLIENT, broker share_group_heartbeat;
    SHARE_GROUP_DESCRIBE = 77 ShareGroupDescribeRequest 1..=1 CLIENT, broker share_group_describe;
    SHARE_FETCH = 78 ShareFetchRequest 1..=2 CLIENT, broker share_fetch;
    SHARE_ACKNOWLEDGE = 79 ShareAcknowledgeRequest 1..=2 CLIENT, broker share_acknowledge;
    ADD_RAFT_VOTER = 80 AddRaftVoterRequest 0..=1 ADMIN, quorum add_raft_voter;
    REMOVE_RAFT_VOTER = 81 RemoveRaftVoterRequest 0..=0 ADMIN, quorum remove_raft_voter;
    INITIALIZE_SHARE_GROUP_STATE = 83 InitializeShareGroupStateRequest 0..=0 BROKERS, broker share_state;
    READ_SHARE_GROUP_STATE = 84 ReadShareGroupStateRequest 0..=0 BROKERS, broker share_state;
    WRITE_SHARE_GROUP_STATE = 85 WriteShareGroupStateRequest 0..=1 BROKERS, broker share_state;
    DELETE_SHARE_GROUP_STATE = 86 DeleteShareGroupStateRequest 0..=0 BROKERS, broker share_state;
    READ_SHARE_GROUP_STATE_SUMMARY = 87 ReadShareGroupStateSummaryRequest 0..=1 BROKERS, broker share_state;
    STREAMS_GROUP_HEARTBEAT = 88 StreamsGroupHeartbeatRequest 0..=1 CLIENT, broker streams_group_heartbeat;
    STREAMS_GROUP_DESCRIBE = 89 StreamsGroupDescribeRequest 0..=1 CLIENT, broker streams_group_describe;
    DESCRIBE_SHARE_GROUP_OFFSETS = 90 DescribeShareGroupOffsetsRequest 0..=1 CLIENT,
        broker describe_share_group_offsets;
    ALTER_SHARE_GROUP_OFFSETS = 91 AlterShareGroupOffsetsRequest 0..=0 CLIENT, broker alter_share_group_offsets;
    DELETE_SHARE_GROUP_OFFSETS = 92 DeleteShareGroupOffsetsRequest 0..=0 CLIENT, broker delete_share_group_offsets;
    STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE = 93 StreamsGroupTopologyDescriptionUpdateRequest 0..=0 CLIENT,
        broker streams_group_topology_description_update;
    UNREGISTER_CONTROLLER = 94 UnregisterControllerRequest 0..=0 ADMIN, quorum unregister_controller;
    RAFT = 20000 RaftRequest 0..=0 CONTROLLER, controller raft;
    METADATA_FETCH = 20001 MetadataFetchRequest 0..=0 CONTROLLER, controller metadata_fetch;
    BROKER_PROBE = 20002 BrokerProbeRequest 0..=0 INTER_BROKER, broker broker_probe;
    REPLICA_LOG_INFO = 20003 ReplicaLogInfoRequest 0..=0 CONTROLLER, operation replica_log_info;
    PRODUCER_SNAPSHOT = 20004 ProducerSnapshotRequest 0..=0 INTER_BROKER, broker producer_snapshot;
    BROKER_AUTHENTICATE = 20005 BrokerAuthenticateRequest 0..=0 INTER_BROKER, broker broker_authenticate;
    REPLICA_READ = 20006 ReplicaReadRequest 0..=0 INTER_BROKER, broker replica_read;
}

/// Returns the API with this key, or `None` if no listener serves it.
pub fn find(key: ApiKey) -> Option<&'static Api> {
    API_TABLE.binary_search_by_key(&key, |api| api.key).ok().map(|at| &API_TABLE[at])
}

/// A feature that this build supports, with its range of levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SupportedFeature {
    /// The feature name, for example `metadata.version`.
    pub name: &'static str,
    /// The lowest supported level.
    pub min: i16,
    /// The highest supported level.
    pub max: i16,
}

/// The cluster's finalized feature levels (KIP-584).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FinalizedFeatures {
    /// The finalized features epoch, which increases with each change, or -1 if it is not known yet. Kafka uses the
    /// metadata log offset.
    pub epoch: i64,
    /// The name and level of each feature. Level 0 means disabled and is omitted from the response.
    pub levels: Vec<(String, i16)>,
}

/// Builds the ApiVersions response for a listener type: its APIs and the given features.
///
/// `version` is the request version. Below version 4, supported features with a minimum level of 0 are omitted, because
/// older clients cannot deserialize them (KAFKA-17492).
pub fn api_versions_response(
    version: i16,
    plane: Plane,
    finalized: &FinalizedFeatures,
    supported: &[SupportedFeature],
) -> ApiVersionsResponse {
    let keys = API_TABLE.iter().filter(|api| api.is_on(plane)).map(advertised).collect();
    let supported = supported
        .iter()
        .filter(|feature| version >= 4 || feature.min > 0)
        .map(|feature| {
            SupportedFeatureKey::default()
                .with_name(StrBytes::from_static_str(feature.name))
                .with_min_version(feature.min)
                .with_max_version(feature.max)
        })
        .collect();
    let levels = finalized
        .levels
        .iter()
        .filter(|(_, level)| *level != 0)
        .map(|(name, level)| {
            FinalizedFeatureKey::default()
                .with_name(StrBytes::from_string(name.clone()))
                .with_min_version_level(*level)
                .with_max_version_level(*level)
        })
        .collect();
    let response = ApiVersionsResponse::default().with_api_keys(keys);
    if version < 3 {
        return response;
    }
    response
        .with_supported_features(supported)
        .with_finalized_features_epoch(finalized.epoch)
        .with_finalized_features(levels)
}

/// Builds the response to an ApiVersions request with an unsupported version. It lists only the version range of
/// ApiVersions, so that the client can retry, and must be encoded in version 0 regardless of the request version
/// (KIP-511).
pub fn unsupported_api_versions_response() -> ApiVersionsResponse {
    let only = API_TABLE.iter().filter(|api| api.key == API_VERSIONS).map(advertised).collect();
    ApiVersionsResponse::default().with_error_code(ErrorCode::UnsupportedVersion.code()).with_api_keys(only)
}

fn advertised(api: &Api) -> ApiVersion {
    ApiVersion::default().with_api_key(api.key.0).with_min_version(api.advertised_min).with_max_version(api.max)
}

/// Validates an ApiVersions request (`ApiVersionsRequest.isValid`).
///
/// # Errors
/// `INVALID_REQUEST` unless the client software's name and version consist of letters, digits, `-` and `.`, and start
/// and end with a letter or digit (KIP-511), or if the request has only one of cluster id and node id (KIP-1242).
pub fn validate_api_versions(version: i16, request: &ApiVersionsRequest) -> Result<(), ErrorCode> {
    let names = [&request.client_software_name, &request.client_software_version];
    let has_software = version < 3 || names.iter().all(|name| is_software_name(name));
    if has_software && request.cluster_id.is_none() == (request.node_id == -1) {
        Ok(())
    } else {
        Err(ErrorCode::InvalidRequest)
    }
}

fn is_software_name(name: &str) -> bool {
    let inner = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'.';
    let edge = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = name.as_bytes();
    edge(bytes.first()) && edge(bytes.last()) && bytes.iter().copied().all(inner)
}

#[cfg(test)]
mod tests;

//! Pure. The permissions of each API, from "Operations and Resources on Protocols" in Kafka's documentation.
//!
//! An allowed request must not disturb the other clients. It either makes a harmless change that carries the request's
//! id, or is only validated, or names a member, producer, partition or broker that does not exist.

use super::{AclSubject::*, FieldValue, FieldValue::*, TenantApi, TopicChoice::*};
use protocol::{
    acl::{ANY, AclOperation::*, AclPermission, PatternType, ResourceType},
    api::{self, ApiKey},
};

type Assignment = (&'static str, FieldValue);

/// A partition or a broker that does not exist.
const ABSENT: FieldValue = Number(999);
const TRUE: FieldValue = Number(1);
/// The principal of the ACLs that tenants create. No client logs in as it.
const UNUSED: FieldValue = Text("User:unused");

/// The values of fields that have the same name in several APIs.
pub(super) const COMMON_FIELDS: &[Assignment] = &[
    ("name", NameOf(Topic)),
    ("topic", NameOf(Topic)),
    ("topic_names", NameOf(Topic)),
    ("group_id", NameOf(Group)),
    ("group_ids", NameOf(Group)),
    ("groups", NameOf(Group)),
    ("groups_names", NameOf(Group)),
    ("transactional_id", NameOf(TransactionalId)),
    ("transactional_ids", NameOf(TransactionalId)),
    ("v3_and_below_transactional_id", NameOf(TransactionalId)),
    ("committed_leader_epoch", Number(-1)),
    ("current_leader_epoch", Number(-1)),
    ("producer_epoch", Number(-1)),
    ("producer_id", Number(-1)),
    ("replica_id", Number(-1)),
    ("v3_and_below_producer_id", Number(-1)),
    ("timeout_ms", Number(1_000)),
    ("operation", Number(ANY as i64)),
    ("pattern_type_filter", Number(ANY as i64)),
    ("permission_type", Number(ANY as i64)),
    ("resource_type_filter", Number(ANY as i64)),
];

/// The `ConfigResource.Type` of a topic, a broker and a group. A broker without a name stands for all brokers.
const OF_TOPIC: Assignment = ("resource_type", Number(2));
const OF_BROKERS: Assignment = ("resource_type", Number(4));
const OF_GROUP: Assignment = ("resource_type", Number(32));
const NAMES_TOPIC: Assignment = ("resource_name", NameOf(Topic));
const NAMES_GROUP: Assignment = ("resource_name", NameOf(Group));
const TOPIC_NAME: Assignment = ("topic_name", NameOf(Topic));
const VALIDATES: Assignment = ("validate_only", TRUE);
const NO_CONFIGS: Assignment = ("configs", Empty);
/// A topic config and its broker synonym, for which a request id is a lag that no run reaches.
const TOPIC_KEY: FieldValue = Text("max.compaction.lag.ms");
const BROKER_KEY: FieldValue = Text("log.cleaner.max.compaction.lag.ms");

const fn row(key: ApiKey, needs: &'static [super::AclNeed]) -> TenantApi {
    TenantApi::new(key, needs)
}

/// Writes one tagged record.
pub const PRODUCE: TenantApi = row(api::PRODUCE, &[(Write, Topic)]).on(Existing);
/// Reads records, or waits for them.
pub const FETCH: TenantApi = row(api::FETCH, &[(Read, Topic)]).on(Existing);
/// A fetch with the replica id of a broker.
pub const FOLLOWER_FETCH: TenantApi = row(api::FETCH, &[(Read, Replication)]).named("as a follower").on(Existing);
/// An incremental fetch that names no topic, in the session of the preceding fetch.
pub const SESSION_FETCH: TenantApi = FETCH.named("in a session");

const OFFSET_COMMIT: TenantApi = row(api::OFFSET_COMMIT, &[(Read, Group), (Read, Topic)]).with(&[
    ("topic_id", TopicId),
    ("generation_id_or_member_epoch", Number(-1)),
    ("retention_time_ms", Number(-1)),
    ("committed_offset", RequestId),
]);
const OFFSET_FETCH: TenantApi = row(api::OFFSET_FETCH, &[(Describe, Group), (Describe, Topic)])
    .with(&[("topic_id", TopicId), ("member_epoch", Number(-1))])
    .revealing("committed_offset");
const TXN_OFFSET_COMMIT: TenantApi =
    row(api::TXN_OFFSET_COMMIT, &[(Write, TransactionalId), (Read, Group), (Read, Topic)])
        .with(&[("topic_id", TopicId)]);

/// The requests that a tenant draws from.
pub static TENANT_APIS: &[TenantApi] = &[
    PRODUCE,
    FETCH,
    FOLLOWER_FETCH,
    // Topics
    row(api::LIST_OFFSETS, &[(Describe, Topic)]).with(&[("timestamp", Number(-1))]).revealing("offset"),
    row(api::OFFSET_FOR_LEADER_EPOCH, &[(Describe, Topic)]).or_on_cluster(ClusterAction).revealing("end_offset"),
    row(api::METADATA, &[(Describe, Topic)]).since(4).revealing("partition_index"),
    // These versions always ask for the creation of a missing topic.
    row(api::METADATA, &[(Describe, Topic)]).until(3).on(Existing).revealing("partition_index"),
    row(api::METADATA, &[(Describe, Topic)])
        .named("by id")
        .since(12)
        .on(Existing)
        .with(&[("name", Null), ("topic_id", TopicId)])
        .revealing("name"),
    row(api::METADATA, &[]).named("of all topics").with(&[("topics", Null)]).listing("name", Topic, true),
    row(api::DESCRIBE_TOPIC_PARTITIONS, &[(Describe, Topic)])
        .with(&[("response_partition_limit", Number(100))])
        .revealing("leader_epoch"),
    row(api::DESCRIBE_TOPIC_PARTITIONS, &[])
        .named("of all topics")
        .with(&[("topics", Empty), ("response_partition_limit", Number(100))])
        .listing("name", Topic, false),
    row(api::DESCRIBE_PRODUCERS, &[(Read, Topic)]).revealing("producer_id"),
    row(api::DELETE_RECORDS, &[(Delete, Topic)]).revealing("low_watermark"),
    row(api::CREATE_TOPICS, &[(Create, Topic)]).or_on_cluster(Create).with(&[
        ("num_partitions", Number(1)),
        ("replication_factor", Number(1)),
        ("assignments", Empty),
        NO_CONFIGS,
        VALIDATES,
    ]),
    row(api::CREATE_PARTITIONS, &[(Alter, Topic)]).with(&[("count", Number(1)), ("assignments", Null), VALIDATES]),
    // A user who may describe a topic learns that it does not exist.
    row(api::DELETE_TOPICS, &[(Describe, Topic)]).or_on_cluster(Delete).on(Missing),
    // Groups
    row(api::FIND_COORDINATOR, &[(Describe, Group)])
        .with(&[("key", NameOf(Group)), ("coordinator_keys", NameOf(Group))])
        .revealing("host"),
    row(api::JOIN_GROUP, &[(Read, Group)]),
    // As in Kafka, version 5 is rejected before it is authorized unless it has a protocol.
    row(api::SYNC_GROUP, &[(Read, Group)]).with(&[("protocol_type", Text("none")), ("protocol_name", Text("none"))]),
    row(api::HEARTBEAT, &[(Read, Group)]),
    row(api::LEAVE_GROUP, &[(Read, Group)]),
    row(api::CONSUMER_GROUP_HEARTBEAT, &[(Read, Group), (Describe, Topic)])
        .with(&[("member_epoch", Number(1)), ("subscribed_topic_names", NameOf(Topic))]),
    OFFSET_COMMIT.until(9),
    OFFSET_COMMIT.named("by id").since(10).on(Existing),
    OFFSET_FETCH.until(9),
    OFFSET_FETCH.named("by id").since(10).on(Existing),
    row(api::OFFSET_FETCH, &[(Describe, Group)])
        .named("of all topics")
        .since(2)
        .with(&[("member_epoch", Number(-1)), ("topics", Null)])
        .listing("name", Topic, false),
    row(api::OFFSET_DELETE, &[(Delete, Group), (Read, Topic)]),
    row(api::DESCRIBE_GROUPS, &[(Describe, Group)]),
    row(api::CONSUMER_GROUP_DESCRIBE, &[(Describe, Group)]),
    row(api::SHARE_GROUP_HEARTBEAT, &[(Read, Group), (Describe, Topic)]).with(&[
        ("member_id", RequestId),
        ("member_epoch", Number(1)),
        ("subscribed_topic_names", NameOf(Topic)),
    ]),
    row(api::SHARE_GROUP_DESCRIBE, &[(Describe, Group)]),
    row(api::DESCRIBE_SHARE_GROUP_OFFSETS, &[(Describe, Group), (Describe, Topic)]).with(&[TOPIC_NAME]),
    row(api::ALTER_SHARE_GROUP_OFFSETS, &[(Read, Group), (Read, Topic)])
        .with(&[TOPIC_NAME, ("partition_index", ABSENT)]),
    row(api::DELETE_SHARE_GROUP_OFFSETS, &[(Delete, Group), (Read, Topic)]).with(&[TOPIC_NAME]),
    // Only a join may have a topology, but its topics are authorized first. Any value keeps the struct from being null.
    row(api::STREAMS_GROUP_HEARTBEAT, &[(Read, Group), (Describe, Topic)]).with(&[
        ("member_epoch", Number(1)),
        ("topology", TRUE),
        ("source_topics", NameOf(Topic)),
        ("repartition_sink_topics", Empty),
        ("copartition_groups", Empty),
    ]),
    row(api::STREAMS_GROUP_DESCRIBE, &[(Describe, Group)]),
    row(api::STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE, &[(Read, Group)]),
    row(api::DELETE_GROUPS, &[(Delete, Group)]),
    row(api::LIST_GROUPS, &[])
        .or_on_cluster(Describe)
        .with(&[("states_filter", Empty), ("types_filter", Empty)])
        .listing("group_id", Group, false),
    row(api::SHARE_FETCH, &[(Read, Group), (Read, Topic)]).on(Existing).with(&[
        ("member_id", Text("tenant")),
        ("topic_id", TopicId),
        ("partition_index", ABSENT),
        ("acknowledgement_batches", Empty),
        ("forgotten_topics_data", Empty),
    ]),
    // Its topics are authorized only within a session.
    row(api::SHARE_ACKNOWLEDGE, &[(Read, Group)]).with(&[("topics", Empty)]),
    // Producers and transactions
    row(api::FIND_COORDINATOR, &[(Describe, TransactionalId)])
        .named("of a transaction")
        .since(1)
        .with(&[
            ("key_type", Number(1)),
            ("key", NameOf(TransactionalId)),
            ("coordinator_keys", NameOf(TransactionalId)),
        ])
        .revealing("host"),
    row(api::INIT_PRODUCER_ID, &[(Write, AnyTopic)])
        .or_on_cluster(IdempotentWrite)
        .with(&[("transactional_id", Null)])
        .revealing("producer_id"),
    row(api::INIT_PRODUCER_ID, &[(Write, TransactionalId)]).named("for transactions"),
    row(api::ADD_PARTITIONS_TO_TXN, &[(Write, TransactionalId), (Write, Topic)]).until(3),
    row(api::ADD_PARTITIONS_TO_TXN, &[(ClusterAction, Cluster)]).since(4).with(&[("verify_only", TRUE)]),
    row(api::ADD_OFFSETS_TO_TXN, &[(Write, TransactionalId), (Read, Group)]),
    TXN_OFFSET_COMMIT.until(5),
    TXN_OFFSET_COMMIT.named("by id").since(6).on(Existing),
    row(api::END_TXN, &[(Write, TransactionalId)]),
    row(api::WRITE_TXN_MARKERS, &[(ClusterAction, Cluster)]).or_on_cluster(Alter),
    row(api::DESCRIBE_TRANSACTIONS, &[(Describe, TransactionalId)]),
    row(api::LIST_TRANSACTIONS, &[])
        .with(&[("state_filters", Empty), ("producer_id_filters", Empty), ("duration_filter", Number(-1))])
        .listing("transactional_id", TransactionalId, false),
    // The share coordinator
    row(api::INITIALIZE_SHARE_GROUP_STATE, &[(ClusterAction, Cluster)]),
    row(api::READ_SHARE_GROUP_STATE, &[(ClusterAction, Cluster)]),
    row(api::WRITE_SHARE_GROUP_STATE, &[(ClusterAction, Cluster)]),
    row(api::DELETE_SHARE_GROUP_STATE, &[(ClusterAction, Cluster)]),
    row(api::READ_SHARE_GROUP_STATE_SUMMARY, &[(ClusterAction, Cluster)]),
    // Configs
    row(api::DESCRIBE_CONFIGS, &[(DescribeConfigs, Topic)])
        .with(&[OF_TOPIC, NAMES_TOPIC, ("configuration_keys", TOPIC_KEY)])
        .revealing("name"),
    row(api::DESCRIBE_CONFIGS, &[(DescribeConfigs, Group)])
        .named("of a group")
        .with(&[OF_GROUP, NAMES_GROUP, ("configuration_keys", Null)])
        .revealing("name"),
    row(api::DESCRIBE_CONFIGS, &[(DescribeConfigs, Cluster)])
        .named("of the brokers")
        .with(&[OF_BROKERS, ("configuration_keys", Null)])
        .revealing("name"),
    row(api::INCREMENTAL_ALTER_CONFIGS, &[(AlterConfigs, Topic)]).with(&[
        OF_TOPIC,
        NAMES_TOPIC,
        ("name", TOPIC_KEY),
        ("value", RequestId),
    ]),
    row(api::INCREMENTAL_ALTER_CONFIGS, &[(AlterConfigs, Group)]).named("of a group").with(&[
        OF_GROUP,
        NAMES_GROUP,
        NO_CONFIGS,
        VALIDATES,
    ]),
    row(api::INCREMENTAL_ALTER_CONFIGS, &[(AlterConfigs, Cluster)]).named("of the brokers").with(&[
        OF_BROKERS,
        ("name", BROKER_KEY),
        ("value", RequestId),
    ]),
    row(api::ALTER_CONFIGS, &[(AlterConfigs, Topic)]).with(&[OF_TOPIC, NAMES_TOPIC, NO_CONFIGS, VALIDATES]),
    row(api::ALTER_CONFIGS, &[(AlterConfigs, Group)]).named("of a group").with(&[OF_GROUP, NAMES_GROUP, NO_CONFIGS]),
    row(api::ALTER_CONFIGS, &[(AlterConfigs, Cluster)])
        .named("of the brokers")
        .with(&[OF_BROKERS, NO_CONFIGS, VALIDATES]),
    row(api::LIST_CONFIG_RESOURCES, &[(DescribeConfigs, Cluster)])
        .with(&[("resource_types", Empty)])
        .revealing("resource_name"),
    // ACLs, quotas and users
    row(api::DESCRIBE_ACLS, &[(Describe, Cluster)]).revealing("principal"),
    row(api::CREATE_ACLS, &[(Alter, Cluster)]).with(&[
        ("resource_type", Number(ResourceType::Group.code() as i64)),
        ("resource_name", RequestId),
        ("resource_pattern_type", Number(PatternType::Literal.code() as i64)),
        ("principal", UNUSED),
        ("host", Text("*")),
        ("operation", Number(Read.code() as i64)),
        ("permission_type", Number(AclPermission::Allow.code() as i64)),
    ]),
    row(api::DELETE_ACLS, &[(Alter, Cluster)]).with(&[("principal_filter", UNUSED)]).revealing("principal"),
    row(api::DESCRIBE_CLIENT_QUOTAS, &[(DescribeConfigs, Cluster)]).with(&[("components", Empty)]).revealing("key"),
    row(api::ALTER_CLIENT_QUOTAS, &[(AlterConfigs, Cluster)]).with(&[
        ("entity_type", Text("user")),
        ("entity_name", RequestId),
        ("key", Text("consumer_byte_rate")),
        ("value", Number(1)),
    ]),
    row(api::DESCRIBE_USER_SCRAM_CREDENTIALS, &[(Describe, Cluster)]).with(&[("users", Null)]).revealing("user"),
    row(api::ALTER_USER_SCRAM_CREDENTIALS, &[(Alter, Cluster)]).with(&[
        ("deletions", Empty),
        ("name", RequestId),
        ("mechanism", Number(1)),
        ("iterations", Number(4_096)),
        ("salt", Text("salt")),
        ("salted_password", Text("as long as a digest of SHA-256..")),
    ]),
    // The cluster
    row(api::API_VERSIONS, &[]).with(&[
        ("client_software_name", Text("tenant")),
        ("client_software_version", Text("1")),
        ("node_id", Number(-1)),
    ]),
    row(api::DESCRIBE_CLUSTER, &[]).with(&[("endpoint_type", Number(1))]),
    row(api::DESCRIBE_QUORUM, &[(Describe, Cluster)])
        .with(&[("topic_name", Text("__cluster_metadata"))])
        .revealing("replica_id"),
    row(api::DESCRIBE_LOG_DIRS, &[(Describe, Cluster)]).with(&[("topics", Null)]).revealing("log_dir"),
    row(api::ALTER_REPLICA_LOG_DIRS, &[(Alter, Cluster)]).with(&[("path", Text("/absent"))]),
    row(api::ELECT_LEADERS, &[(Alter, Cluster)]),
    row(api::ALTER_PARTITION_REASSIGNMENTS, &[(Alter, Cluster)])
        .with(&[("partition_index", ABSENT), ("replicas", Null)]),
    row(api::LIST_PARTITION_REASSIGNMENTS, &[(Describe, Cluster)]).with(&[("topics", Null)]).revealing("name"),
    row(api::UPDATE_FEATURES, &[(Alter, Cluster)]).with(&[
        ("feature", Text("absent")),
        ("max_version_level", Number(1)),
        ("upgrade_type", Number(1)),
    ]),
    row(api::UNREGISTER_BROKER, &[(Alter, Cluster)]).with(&[("broker_id", ABSENT)]),
    row(api::UNREGISTER_CONTROLLER, &[(Alter, Cluster)]).with(&[("controller_id", ABSENT)]),
    row(api::ADD_RAFT_VOTER, &[(Alter, Cluster)]).with(&[("voter_id", ABSENT)]),
    row(api::REMOVE_RAFT_VOTER, &[(Alter, Cluster)]).with(&[("voter_id", ABSENT)]),
];

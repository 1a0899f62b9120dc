//! Pure. Schemas of gregor's internal RPCs, which are defined in [`crate::internal`].

use super::{ApiSchemas, FieldType, Schema, array, bytes, int8, int16, int32, int64, nested, string, structs, uuid};

/// The schemas of Raft.
pub const RAFT: ApiSchemas = ApiSchemas::new(&RAFT_REQUEST, &RAFT_RESPONSE);

/// RaftRequest, versions 0 and 1.
pub const RAFT_REQUEST: Schema = Schema {
    flexible_since: 0,
    fields: &[string("principal"), string("cluster_id"), int8("kind"), int32("target"), bytes("body").records()],
};

/// RaftResponse, versions 0 and 1.
pub const RAFT_RESPONSE: Schema = Schema { flexible_since: 0, fields: &[int16("error_code"), bytes("body")] };

/// The schemas of MetadataFetch.
pub const METADATA_FETCH: ApiSchemas = ApiSchemas::new(&METADATA_FETCH_REQUEST, &METADATA_FETCH_RESPONSE);

/// MetadataFetchRequest, version 0.
pub const METADATA_FETCH_REQUEST: Schema = Schema {
    flexible_since: 0,
    fields: &[
        string("principal"),
        string("cluster_id"),
        int32("broker_id"),
        int64("from"),
        int32("max_wait_ms"),
        int32("max_bytes"),
    ],
};

/// MetadataFetchResponse, version 0.
pub const METADATA_FETCH_RESPONSE: Schema = Schema {
    flexible_since: 0,
    fields: &[
        int16("error_code"),
        int32("leader_id"),
        int64("end"),
        nested("snapshot", &[int64("offset"), bytes("image")]).nullable(),
        int64("first"),
        array("records", &FieldType::Bytes),
    ],
};

/// The schemas of BrokerProbe.
pub const BROKER_PROBE: ApiSchemas = ApiSchemas::new(&BROKER_PROBE_REQUEST, &BROKER_PROBE_RESPONSE);

/// BrokerProbeRequest, version 0.
pub const BROKER_PROBE_REQUEST: Schema =
    Schema { flexible_since: 0, fields: &[string("principal"), string("cluster_id"), int32("controller_id")] };

/// BrokerProbeResponse, version 0.
pub const BROKER_PROBE_RESPONSE: Schema = Schema {
    flexible_since: 0,
    fields: &[int16("error_code"), int32("broker_id"), int64("broker_epoch"), uuid("incarnation_id")],
};

/// The schemas of ReplicaLogInfo.
pub const REPLICA_LOG_INFO: ApiSchemas = ApiSchemas::new(&REPLICA_LOG_INFO_REQUEST, &REPLICA_LOG_INFO_RESPONSE);

/// ReplicaLogInfoRequest, version 0.
pub const REPLICA_LOG_INFO_REQUEST: Schema = Schema {
    flexible_since: 0,
    fields: &[
        string("principal"),
        string("cluster_id"),
        int32("broker_id"),
        int64("broker_epoch"),
        structs(
            "replicas",
            &[
                uuid("topic_id"),
                int32("partition"),
                int32("current_leader_epoch"),
                int32("last_written_leader_epoch"),
                int64("log_end_offset"),
                int64("missing_offsets"),
                int8("is_corrupt"),
                structs("epochs", &[int32("leader_epoch"), int64("start_offset")]),
            ],
        ),
    ],
};

/// ReplicaLogInfoResponse, version 0.
pub const REPLICA_LOG_INFO_RESPONSE: Schema = Schema { flexible_since: 0, fields: &[int16("error_code")] };

/// The schemas of ProducerSnapshot.
pub const PRODUCER_SNAPSHOT: ApiSchemas = ApiSchemas::new(&PRODUCER_SNAPSHOT_REQUEST, &PRODUCER_SNAPSHOT_RESPONSE);

/// ProducerSnapshotRequest, version 0.
pub const PRODUCER_SNAPSHOT_REQUEST: Schema = Schema {
    flexible_since: 0,
    fields: &[
        string("principal"),
        uuid("topic_id"),
        int32("partition"),
        int32("current_leader_epoch"),
        int64("offset"),
    ],
};

/// ProducerSnapshotResponse, version 0.
pub const PRODUCER_SNAPSHOT_RESPONSE: Schema =
    Schema { flexible_since: 0, fields: &[int16("error_code"), bytes("snapshot")] };

/// The schemas of BrokerAuthenticate.
pub const BROKER_AUTHENTICATE: ApiSchemas =
    ApiSchemas::new(&BROKER_AUTHENTICATE_REQUEST, &BROKER_AUTHENTICATE_RESPONSE);

/// BrokerAuthenticateRequest, version 0.
pub const BROKER_AUTHENTICATE_REQUEST: Schema =
    Schema { flexible_since: 0, fields: &[int32("broker_id"), bytes("proof")] };

/// BrokerAuthenticateResponse, version 0.
pub const BROKER_AUTHENTICATE_RESPONSE: Schema =
    Schema { flexible_since: 0, fields: &[int16("error_code"), bytes("challenge")] };

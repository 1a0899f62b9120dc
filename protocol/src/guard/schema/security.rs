//! Pure. Schemas of the APIs for ACLs, client quotas and SCRAM credentials.
//!
//! Source: the message definitions of Apache Kafka 4.1, `clients/src/main/resources/common/message/*.json`.

use super::{Field, Schema, bool, int8, int16, int32, int64, string, structs};

/// The ACL filter fields that DescribeAcls and DeleteAcls share.
const ACL_FILTER: &[Field] = &[
    int8("resource_type_filter"),
    string("resource_name_filter").nullable(),
    int8("pattern_type_filter"),
    string("principal_filter").nullable(),
    string("host_filter").nullable(),
    int8("operation"),
    int8("permission_type"),
];

/// DescribeAclsRequest, versions 1 to 3.
pub const DESCRIBE_ACLS_REQUEST: Schema = Schema { flexible_since: 2, fields: ACL_FILTER };

/// DescribeAclsResponse, versions 1 to 3.
pub const DESCRIBE_ACLS_RESPONSE: Schema = Schema {
    flexible_since: 2,
    fields: &[
        int32("throttle_time_ms"),
        int16("error_code"),
        string("error_message").nullable(),
        structs(
            "resources",
            &[
                int8("resource_type"),
                string("resource_name"),
                int8("pattern_type"),
                structs("acls", &[string("principal"), string("host"), int8("operation"), int8("permission_type")]),
            ],
        ),
    ],
};

/// CreateAclsRequest, versions 1 to 3.
pub const CREATE_ACLS_REQUEST: Schema = Schema {
    flexible_since: 2,
    fields: &[structs(
        "creations",
        &[
            int8("resource_type"),
            string("resource_name"),
            int8("resource_pattern_type"),
            string("principal"),
            string("host"),
            int8("operation"),
            int8("permission_type"),
        ],
    )],
};

/// CreateAclsResponse, versions 1 to 3.
pub const CREATE_ACLS_RESPONSE: Schema = Schema {
    flexible_since: 2,
    fields: &[
        int32("throttle_time_ms"),
        structs("results", &[int16("error_code"), string("error_message").nullable()]),
    ],
};

/// DeleteAclsRequest, versions 1 to 3.
pub const DELETE_ACLS_REQUEST: Schema = Schema { flexible_since: 2, fields: &[structs("filters", ACL_FILTER)] };

/// DeleteAclsResponse, versions 1 to 3.
pub const DELETE_ACLS_RESPONSE: Schema = Schema {
    flexible_since: 2,
    fields: &[
        int32("throttle_time_ms"),
        structs(
            "filter_results",
            &[
                int16("error_code"),
                string("error_message").nullable(),
                structs(
                    "matching_acls",
                    &[
                        int16("error_code"),
                        string("error_message").nullable(),
                        int8("resource_type"),
                        string("resource_name"),
                        int8("pattern_type"),
                        string("principal"),
                        string("host"),
                        int8("operation"),
                        int8("permission_type"),
                    ],
                ),
            ],
        ),
    ],
};

/// DescribeClientQuotasRequest, versions 0 to 1.
pub const DESCRIBE_CLIENT_QUOTAS_REQUEST: Schema = Schema {
    flexible_since: 1,
    fields: &[
        structs("components", &[string("entity_type"), int8("match_type"), string("match").nullable()]),
        bool("strict"),
    ],
};

/// DescribeClientQuotasResponse, versions 0 to 1. A quota value is a float64, declared here as an int64 because the
/// guard checks only its size.
pub const DESCRIBE_CLIENT_QUOTAS_RESPONSE: Schema = Schema {
    flexible_since: 1,
    fields: &[
        int32("throttle_time_ms"),
        int16("error_code"),
        string("error_message").nullable(),
        structs(
            "entries",
            &[
                structs("entity", &[string("entity_type"), string("entity_name").nullable()]),
                structs("values", &[string("key"), int64("value")]),
            ],
        )
        .nullable(),
    ],
};

/// DescribeUserScramCredentialsRequest, version 0.
pub const DESCRIBE_USER_SCRAM_CREDENTIALS_REQUEST: Schema =
    Schema { flexible_since: 0, fields: &[structs("users", &[string("name")]).nullable()] };

/// DescribeUserScramCredentialsResponse, version 0.
pub const DESCRIBE_USER_SCRAM_CREDENTIALS_RESPONSE: Schema = Schema {
    flexible_since: 0,
    fields: &[
        int32("throttle_time_ms"),
        int16("error_code"),
        string("error_message").nullable(),
        structs(
            "results",
            &[
                string("user"),
                int16("error_code"),
                string("error_message").nullable(),
                structs("credential_infos", &[int8("mechanism"), int32("iterations")]),
            ],
        ),
    ],
};

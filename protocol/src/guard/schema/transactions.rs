//! Pure. Schemas of the transaction APIs.
//!
//! Source: the message definitions of Apache Kafka 4.1, `clients/src/main/resources/common/message/*.json`.

use super::{FieldType, Schema, array, int16, int32, int64, string, structs};

/// ListTransactionsRequest, versions 0 to 2.
pub const LIST_TRANSACTIONS_REQUEST: Schema = Schema {
    flexible_since: 0,
    fields: &[
        array("state_filters", &FieldType::String),
        array("producer_id_filters", &FieldType::Int64),
        int64("duration_filter").since(1),
        string("transactional_id_pattern").since(2).nullable(),
    ],
};

/// ListTransactionsResponse, versions 0 to 2.
pub const LIST_TRANSACTIONS_RESPONSE: Schema = Schema {
    flexible_since: 0,
    fields: &[
        int32("throttle_time_ms"),
        int16("error_code"),
        array("unknown_state_filters", &FieldType::String),
        structs("transaction_states", &[string("transactional_id"), int64("producer_id"), string("transaction_state")]),
    ],
};

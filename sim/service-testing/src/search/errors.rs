//! Pure. The errors with which a broker can answer an API, derived from the fields of its request.

use protocol::{
    api::{self, Api},
    error_code::ErrorCode,
    guard::schema::{Field, FieldType},
};
use proxy::{
    rejection,
    subjects::{GROUPS, PARTITION_LISTS, TRANSACTIONAL_ID},
};

/// The errors to inject into one API. Kafka's `KafkaApis.scala` and `Errors.java` are the source.
pub struct ApiErrors {
    /// One that clients retry.
    pub retriable: ErrorCode,
    /// One that no retry cures: a missing ACL, which says nothing else about the cluster.
    pub permanent: ErrorCode,
    /// One that refuses only the request's records, if it has any. A client remembers a missing ACL, and librdkafka then
    /// fails the next send too, which stops even a service that ignores its delivery reports.
    pub of_records: Option<ErrorCode>,
    /// One that says that the sender has been replaced, if the request has a generation or a producer epoch.
    pub fencing: Option<ErrorCode>,
}

fn has_field(fields: &[Field], names: &[&str]) -> bool {
    fields.iter().any(|field| {
        names.contains(&field.name) || matches!(field.kind, FieldType::Structs(inner) if has_field(inner, names))
    })
}

/// Returns `None` for an API that only sets up a connection, or that the proxy cannot reject.
pub fn errors_of(api: &Api, has_transactions: bool) -> Option<ApiErrors> {
    use ErrorCode::{
        ClusterAuthorizationFailed, CoordinatorLoadInProgress, CoordinatorNotAvailable, GroupAuthorizationFailed,
        LeaderNotAvailable, NotLeaderOrFollower, ProducerFenced, RequestTimedOut, TopicAuthorizationFailed,
        TransactionalIdAuthorizationFailed, UnknownMemberId,
    };
    let has = |names| has_field(api.request.fields, names);
    let (retriable, permanent) = match api.key {
        api::API_VERSIONS | api::SASL_HANDSHAKE | api::SASL_AUTHENTICATE => return None,
        _ if !rejection::only_reads(api) && !rejection::can_withhold(api, false) => return None,
        api::PRODUCE | api::SHARE_FETCH | api::SHARE_ACKNOWLEDGE => (NotLeaderOrFollower, TopicAuthorizationFailed),
        api::METADATA => (LeaderNotAvailable, TopicAuthorizationFailed),
        api::INIT_PRODUCER_ID if !has_transactions => (CoordinatorLoadInProgress, ClusterAuthorizationFailed),
        // The error of a coordinator failover. Clients retry fewer errors here than elsewhere (KAFKA-17267).
        api::OFFSET_FETCH => (CoordinatorLoadInProgress, GroupAuthorizationFailed),
        _ if has(TRANSACTIONAL_ID) => (CoordinatorNotAvailable, TransactionalIdAuthorizationFailed),
        _ if has(GROUPS) => (CoordinatorNotAvailable, GroupAuthorizationFailed),
        _ if has(PARTITION_LISTS) => (NotLeaderOrFollower, TopicAuthorizationFailed),
        _ if has(&["topics"]) => (RequestTimedOut, TopicAuthorizationFailed),
        _ => (RequestTimedOut, ClusterAuthorizationFailed),
    };
    let fencing = match api.key {
        api::END_TXN => Some(ProducerFenced),
        _ if has(&["generation_id", "generation_id_or_member_epoch"]) => Some(UnknownMemberId),
        _ => None,
    };
    // Not MESSAGE_TOO_LARGE, after which Java's producer splits the batch and retries.
    let of_records = (api.key == api::PRODUCE).then_some(ErrorCode::InvalidRecord);
    Some(ApiErrors { retriable, permanent, of_records, fencing })
}

#[cfg(test)]
mod tests {
    use super::*;
    use scenario::ErrorClaim;

    #[test]
    fn every_client_api_has_errors_of_the_right_kind_that_claim_nothing() {
        let of_clients = api::API_TABLE.iter().filter(|api| api.is_on(api::Plane::Client));
        let errors: Vec<_> = of_clients.filter_map(|api| Some((api.name, errors_of(api, true)?))).collect();
        for (name, ApiErrors { retriable, permanent, .. }) in &errors {
            assert!(retriable.is_retriable() && !permanent.is_retriable(), "{name}");
            assert_eq!([*retriable, *permanent].map(ErrorClaim::of), [ErrorClaim::Nothing; 2], "{name}");
        }
        let permanent = |name| errors.iter().find(|(own, _)| *own == name).unwrap().1.permanent.name();
        assert_eq!(
            ["Fetch", "OffsetFetch", "FindCoordinator", "TxnOffsetCommit"].map(permanent),
            ["TOPIC", "GROUP", "GROUP", "TRANSACTIONAL_ID"].map(|what| format!("{what}_AUTHORIZATION_FAILED"))
        );
    }
}

//! DescribeDelegationToken (41): always fails, because gregor has no delegation tokens (KIP-48).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
};
use protocol::{
    error_code::ErrorCode,
    messages::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse},
};
use requests::authorizer::Principal;
use std::sync::Arc;

/// Returns `DELEGATION_TOKEN_REQUEST_NOT_ALLOWED` to an anonymous client, and otherwise
/// `DELEGATION_TOKEN_AUTH_DISABLED`, as Kafka does without `delegation.token.secret.key`
/// (`KafkaApis.handleDescribeTokensRequest`).
pub(super) fn handle(
    _services: &Arc<Services>,
    context: &RequestContext,
    _request: DescribeDelegationTokenRequest,
) -> HandlerResult {
    let response = match context.connection.principal == Principal::anonymous() {
        true => not_allowed(),
        false => not_allowed().with_error_code(ErrorCode::DelegationTokenAuthDisabled.code()),
    };
    context.done(&response.with_throttle_time_ms(context.throttle_time_ms()))
}

fn not_allowed() -> DescribeDelegationTokenResponse {
    DescribeDelegationTokenResponse::default().with_error_code(ErrorCode::DelegationTokenRequestNotAllowed.code())
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{
        api,
        frame::{LENGTH_BYTES, decode_response, encode_response},
    };

    #[test]
    fn response_matches_kafka_byte_for_byte() {
        // Captured from a PLAINTEXT listener of Kafka 4.3.1: version 3, correlation id 73.
        let kafka = [0, 0, 0, 73, 0, 0, 64, 1, 0, 0, 0, 0, 0];
        assert_eq!(encode_response(73, 3, &not_allowed()).unwrap()[LENGTH_BYTES..], kafka);
    }

    #[test]
    fn response_has_error_and_no_tokens_in_every_version() {
        let api = api::find(api::DESCRIBE_DELEGATION_TOKEN).unwrap();
        for version in api.min..=api.max {
            let frame = encode_response(1, version, &not_allowed()).unwrap().freeze().slice(LENGTH_BYTES..);
            let response = decode_response::<DescribeDelegationTokenRequest>(version, frame).unwrap();
            assert_eq!((response.error_code, response.tokens.len()), (64, 0), "version {version}");
        }
    }
}

//! DescribeUserScramCredentials (50): no user has SCRAM credentials (KIP-554).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    view::text,
};
use protocol::{
    error_code::ErrorCode,
    messages::{
        DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
        describe_user_scram_credentials_response::DescribeUserScramCredentialsResult,
    },
};
use requests::authorizer::{AclOperation, Resource};
use std::{collections::BTreeMap, sync::Arc};

/// The maximum number of characters of a user name that an error message quotes: it must fit a protocol string.
const QUOTED_MAX: usize = 1_000;

/// Returns one result for each named user: `RESOURCE_NOT_FOUND`, or `DUPLICATE_RESOURCE` if the request repeats the
/// name. A request without names gets an empty list (`ScramImage.describe`).
pub(super) fn handle(
    _services: &Arc<Services>,
    context: &RequestContext,
    request: DescribeUserScramCredentialsRequest,
) -> HandlerResult {
    let response = || DescribeUserScramCredentialsResponse::default().with_throttle_time_ms(context.throttle_time_ms());
    if let Err(error) = context.authorize(AclOperation::Describe, Resource::Cluster) {
        return context.done(&response().with_error_code(error.code()).with_error_message(Some(text(error.message()))));
    }
    let mut occurrences: BTreeMap<&str, usize> = BTreeMap::new();
    for user in request.users.iter().flatten() {
        *occurrences.entry(user.name.as_str()).or_default() += 1;
    }
    let results = occurrences.into_iter().map(|(user, count)| result(user, count)).collect();
    context.done(&response().with_results(results))
}

fn result(user: &str, occurrences: usize) -> DescribeUserScramCredentialsResult {
    let (error, why) = if occurrences > 1 {
        (ErrorCode::DuplicateResource, "Cannot describe SCRAM credentials for the same user twice in a single request")
    } else {
        (ErrorCode::ResourceNotFound, "Attempt to describe a user credential that does not exist")
    };
    DescribeUserScramCredentialsResult::default()
        .with_user(text(user))
        .with_error_code(error.code())
        .with_error_message(Some(text(&format!("{why}: {user:.QUOTED_MAX$}"))))
}

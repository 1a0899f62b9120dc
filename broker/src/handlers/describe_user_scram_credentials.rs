//! DescribeUserScramCredentials (50): lists the mechanisms and iteration counts of users, never their keys (KIP-554).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    view::text,
};
use collections::SortedMap;
use metadata::image::SecurityImage;
use protocol::{
    error_code::ErrorCode,
    messages::{
        DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
        describe_user_scram_credentials_response::{CredentialInfo, DescribeUserScramCredentialsResult},
    },
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// The maximum number of characters of a user name that an error message quotes: it must fit a protocol string.
const QUOTED_MAX: usize = 1_000;

/// Returns one result for each named user, with `RESOURCE_NOT_FOUND` for an unknown one and `DUPLICATE_RESOURCE` for a
/// repeated one. A request without names gets all users (`ScramImage.describe`).
pub(super) fn handle(
    _services: &Arc<Services>,
    context: &RequestContext,
    request: DescribeUserScramCredentialsRequest,
) -> HandlerResult {
    let response = || DescribeUserScramCredentialsResponse::default().with_throttle_time_ms(context.throttle_time_ms());
    if let Err(error) = context.authorize(AclOperation::Describe, Resource::Cluster) {
        let code = error.code();
        let message = Some(text(error.message()));
        let denied =
            DescribeUserScramCredentialsResult::default().with_error_code(code).with_error_message(message.clone());
        let results = request.users.iter().flatten().map(|user| denied.clone().with_user(user.name.clone()));
        return context
            .done(&response().with_error_code(code).with_error_message(message).with_results(results.collect()));
    }
    let mut occurrences: SortedMap<&str, usize> = SortedMap::new();
    for user in request.users.iter().flatten() {
        *occurrences.entry(user.name.as_str()).or_default() += 1;
    }
    if occurrences.is_empty() {
        occurrences.extend(context.security.user_names().map(|user| (user, 1)));
    }
    let results = occurrences.into_iter().map(|(user, count)| result(&context.security, user, count)).collect();
    context.done(&response().with_results(results))
}

fn result(image: &SecurityImage, user: &str, occurrences: usize) -> DescribeUserScramCredentialsResult {
    if let Some(credentials) = image.user(user).filter(|_| occurrences == 1) {
        let infos = credentials.iter().map(|(mechanism, stored)| {
            CredentialInfo::default().with_mechanism(mechanism.code()).with_iterations(stored.credential.iterations)
        });
        let result = DescribeUserScramCredentialsResult::default().with_user(text(user)).with_error_message(None);
        return result.with_credential_infos(infos.collect());
    }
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

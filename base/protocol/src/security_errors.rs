//! Pure. The responses with which a broker or a controller fails a whole request for ACLs, quotas or SCRAM users.

use crate::{
    error_code::ErrorCode,
    error_message::truncated,
    messages::{
        AlterClientQuotasRequest, AlterClientQuotasResponse, AlterUserScramCredentialsRequest,
        AlterUserScramCredentialsResponse, CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest,
        DeleteAclsResponse, alter_client_quotas_request,
        alter_client_quotas_response::{EntityData, EntryData},
        alter_user_scram_credentials_response::AlterUserScramCredentialsResult,
        create_acls_response::AclCreationResult,
        delete_acls_response::DeleteAclsFilterResult,
    },
};
use collections::SortedSet;

/// Fails each creation.
pub fn create_acls(request: &CreateAclsRequest, error: ErrorCode, message: &str) -> CreateAclsResponse {
    let result =
        AclCreationResult::default().with_error_code(error.code()).with_error_message(Some(truncated(message)));
    CreateAclsResponse::default().with_results(vec![result; request.creations.len()])
}

/// Fails each filter.
pub fn delete_acls(request: &DeleteAclsRequest, error: ErrorCode, message: &str) -> DeleteAclsResponse {
    let result =
        DeleteAclsFilterResult::default().with_error_code(error.code()).with_error_message(Some(truncated(message)));
    DeleteAclsResponse::default().with_filter_results(vec![result; request.filters.len()])
}

/// Fails each entity.
pub fn alter_client_quotas(
    request: &AlterClientQuotasRequest,
    error: ErrorCode,
    message: &str,
) -> AlterClientQuotasResponse {
    let message = Some(truncated(message));
    let failed = |entry| quota_result(entry).with_error_code(error.code()).with_error_message(message.clone());
    AlterClientQuotasResponse::default().with_entries(request.entries.iter().map(failed).collect())
}

/// Returns the successful result for an entry of AlterClientQuotas, which repeats its entity.
pub fn quota_result(entry: &alter_client_quotas_request::EntryData) -> EntryData {
    let part = |part: &alter_client_quotas_request::EntityData| {
        EntityData::default().with_entity_type(part.entity_type.clone()).with_entity_name(part.entity_name.clone())
    };
    EntryData::default().with_error_message(None).with_entity(entry.entity.iter().map(part).collect())
}

/// Fails each user once.
pub fn alter_user_scram_credentials(
    request: &AlterUserScramCredentialsRequest,
    error: ErrorCode,
    message: &str,
) -> AlterUserScramCredentialsResponse {
    let deleted = request.deletions.iter().map(|deletion| &deletion.name);
    let users: SortedSet<_> = deleted.chain(request.upsertions.iter().map(|upsertion| &upsertion.name)).collect();
    let failed = AlterUserScramCredentialsResult::default()
        .with_error_code(error.code())
        .with_error_message(Some(truncated(message)));
    let results = users.into_iter().map(|user| failed.clone().with_user(user.clone()));
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}

//! Pure. Sets and deletes client quotas (`ClientQuotaControlManager`).

use super::{configs::ApiError, draft::MetadataDraft, features::check_security_request, slices::size};
use collections::SortedMap;
use metadata::record::Record;
use protocol::{
    error_code::ErrorCode,
    error_message::truncated,
    messages::{
        AlterClientQuotasRequest, AlterClientQuotasResponse,
        alter_client_quotas_request::{EntryData, OpData},
    },
    quota::{QuotaEntity, QuotaKind, QuotaValue},
    security_errors::quota_result,
};

/// Alters each entity completely or not at all. Every entry of a repeated entity fails, because the Java client reports
/// the first result that it finds for an entity.
pub(super) fn alter(
    draft: &mut MetadataDraft<'_>,
    request: &AlterClientQuotasRequest,
) -> Result<AlterClientQuotasResponse, ApiError> {
    check_security_request(request.entries.len(), size(request, 1))?;
    let mut occurrences: SortedMap<QuotaEntity, usize> = SortedMap::new();
    for entity in request.entries.iter().filter_map(|entry| entity_of(entry).ok()) {
        *occurrences.entry(entity).or_default() += 1;
    }

    let entries = request.entries.iter().map(|entry| match alter_entity(draft, entry, &occurrences) {
        Ok(()) => quota_result(entry),
        Err(why) => quota_result(entry)
            .with_error_code(ErrorCode::InvalidRequest.code())
            .with_error_message(Some(truncated(&why))),
    });
    let response = AlterClientQuotasResponse::default().with_entries(entries.collect());
    draft.discard_if(request.validate_only);
    Ok(response)
}

fn entity_of(entry: &EntryData) -> Result<QuotaEntity, String> {
    QuotaEntity::from_wire(entry.entity.iter().map(|part| (&*part.entity_type, part.entity_name.as_deref())))
}

fn alter_entity(
    draft: &mut MetadataDraft<'_>,
    entry: &EntryData,
    occurrences: &SortedMap<QuotaEntity, usize>,
) -> Result<(), String> {
    let entity = entity_of(entry)?;
    if occurrences[&entity] > 1 {
        return Err("Ignoring duplicate entity: put all of its changes into one entry".to_owned());
    }
    let mut changes = SortedMap::new();
    for operation in &entry.ops {
        let parsed = parse(&entity, operation);
        // A quota that the entity cannot have is already absent (`ClientQuotaControlManager.alterClientQuotaEntity`).
        if operation.remove && parsed.is_err() {
            continue;
        }
        let (kind, value) = parsed?;
        if changes.insert(kind, value).is_some() {
            return Err(format!("Duplicate quota key {}", kind.key()));
        }
    }
    for (kind, value) in changes {
        if draft.image().security.quota(&entity, kind) != value {
            draft.push(Record::ClientQuota { entity: entity.clone(), kind, value });
        }
    }
    Ok(())
}

fn parse(entity: &QuotaEntity, operation: &OpData) -> Result<(QuotaKind, Option<QuotaValue>), String> {
    let key = operation.key.as_str();
    let kind =
        QuotaKind::from_key(key).filter(|kind| (*kind == QuotaKind::ConnectionCreationRate) == entity.ip.is_some());
    let kind = kind.ok_or_else(|| format!("Invalid configuration key {key}"))?;
    if operation.remove {
        return Ok((kind, None));
    }
    let value = QuotaValue::new(operation.value).ok_or_else(|| format!("Quota {key} must be greater than 0"))?;
    let is_fractional = matches!(kind, QuotaKind::RequestPercentage | QuotaKind::ControllerMutationRate);
    if !is_fractional && value.get().fract() != 0.0 {
        return Err(format!("{key} cannot be a fractional value."));
    }
    Ok((kind, Some(value)))
}

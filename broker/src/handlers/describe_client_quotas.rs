//! DescribeClientQuotas (48): lists the quotas that match a filter, from this broker's metadata (KIP-546).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    view::text,
};
use collections::{SortedMap, SortedSet};
use protocol::{
    error_code::ErrorCode,
    error_message,
    messages::{
        DescribeClientQuotasRequest, DescribeClientQuotasResponse,
        describe_client_quotas_request::ComponentData,
        describe_client_quotas_response::{EntityData, EntryData, ValueData},
    },
    quota::{CLIENT_ID, IP, QuotaEntity, QuotaKind, QuotaValue, USER, canonical_ip},
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// `DescribeClientQuotasRequest.MATCH_TYPE_*`
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const SPECIFIED: i8 = 2;

/// The maximum number of characters of an unsupported entity type that an error message quotes: it must fit a protocol
/// string.
const QUOTED_MAX: usize = 1_000;

/// Returns the matching entries, or an error if the filter is invalid (`KafkaApis.handleDescribeClientQuotasRequest`).
pub(super) fn handle(
    _services: &Arc<Services>,
    context: &RequestContext,
    request: DescribeClientQuotasRequest,
) -> HandlerResult {
    let authorized = context.authorize(AclOperation::DescribeConfigs, Resource::Cluster);
    let authorized = authorized.map_err(|error| (error, error.message().to_owned()));
    let validated = authorized.and_then(|()| validate(&request.components));
    let response = DescribeClientQuotasResponse::default().with_throttle_time_ms(context.throttle_time_ms());
    context.done(&match validated {
        Ok(()) => {
            let matching = context.security.quotas().filter(|(entity, _)| matches(&request, entity));
            response.with_error_message(None).with_entries(Some(matching.map(entry).collect()))
        }
        Err((error, message)) => response
            .with_error_code(error.code())
            .with_error_message(Some(error_message::truncated(&message)))
            .with_entries(None),
    })
}

/// A strict filter matches only the entities that have no part other than those it names.
fn matches(request: &DescribeClientQuotasRequest, entity: &QuotaEntity) -> bool {
    if request.strict && entity.parts().count() != request.components.len() {
        return false;
    }
    request.components.iter().all(|component| has_matching_part(entity, component))
}

fn has_matching_part(entity: &QuotaEntity, component: &ComponentData) -> bool {
    let wanted_type = component.entity_type.as_str();
    let Some((_, name)) = entity.parts().find(|(entity_type, _)| *entity_type == wanted_type) else { return false };
    if component.match_type == SPECIFIED {
        return true;
    }

    let wanted_name = component._match.as_deref();
    if wanted_type == IP
        && let Some(wanted_ip) = wanted_name.and_then(canonical_ip)
    {
        return name == Some(wanted_ip.as_str());
    }
    name == wanted_name
}

fn entry((entity, values): (&QuotaEntity, &SortedMap<QuotaKind, QuotaValue>)) -> EntryData {
    let part = |(entity_type, name): (&str, Option<&str>)| {
        EntityData::default().with_entity_type(text(entity_type)).with_entity_name(name.map(text))
    };
    let value = |(kind, value): (&QuotaKind, &QuotaValue)| {
        ValueData::default().with_key(text(kind.key())).with_value(value.get())
    };
    EntryData::default().with_entity(entity.parts().map(part).collect()).with_values(values.iter().map(value).collect())
}

/// Validates the filter as `ClientQuotasImage.describe` does.
fn validate(components: &[ComponentData]) -> Result<(), (ErrorCode, String)> {
    let invalid = |message: &str| Err((ErrorCode::InvalidRequest, message.to_owned()));
    let mut seen = SortedSet::new();
    for component in components {
        let entity_type = component.entity_type.as_str();
        if entity_type.is_empty() {
            return invalid("Invalid empty entity type.");
        }
        if ![USER, CLIENT_ID, IP].contains(&entity_type) {
            return Err((ErrorCode::UnsupportedVersion, format!("Unsupported entity type {entity_type:.QUOTED_MAX$}")));
        }
        if !seen.insert(entity_type) {
            return invalid(&format!("Entity type {entity_type} cannot appear more than once in the filter."));
        }
        match (component.match_type, component._match.is_some()) {
            (EXACT, true) | (DEFAULT | SPECIFIED, false) => {}
            (EXACT, false) => return invalid("Request specified MATCH_TYPE_EXACT, but set match string to null."),
            (DEFAULT, true) => {
                return invalid("Request specified MATCH_TYPE_DEFAULT, but also specified a match string.");
            }
            (SPECIFIED, true) => {
                return invalid("Request specified MATCH_TYPE_SPECIFIED, but also specified a match string.");
            }
            (other, _) => return invalid(&format!("Unknown match type {other}")),
        }
    }
    if seen.contains(IP) && seen.len() > 1 {
        return invalid(
            "Invalid entity filter component combination. IP filter component should not be used with user or clientId \
             filter component.",
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(filter: &[(&str, i8, Option<&str>)]) -> Option<ErrorCode> {
        let component = |(entity_type, match_type, name): &(&str, i8, Option<&str>)| {
            ComponentData::default()
                .with_entity_type(text(entity_type))
                .with_match_type(*match_type)
                .with_match(name.map(text))
        };
        validate(&filter.iter().map(component).collect::<Vec<_>>()).err().map(|(error, _)| error)
    }

    #[test]
    fn filter_is_rejected_when_kafka_rejects_it() {
        assert_eq!(error(&[]), None);
        assert_eq!(error(&[("user", EXACT, Some("alice")), ("client-id", DEFAULT, None)]), None);
        assert_eq!(error(&[("ip", SPECIFIED, None)]), None);
        assert_eq!(error(&[("group", SPECIFIED, None)]), Some(ErrorCode::UnsupportedVersion));
        let invalid = Some(ErrorCode::InvalidRequest);
        assert_eq!(error(&[("", SPECIFIED, None)]), invalid);
        assert_eq!(error(&[("user", EXACT, None)]), invalid);
        assert_eq!(error(&[("user", DEFAULT, Some("alice"))]), invalid);
        assert_eq!(error(&[("user", SPECIFIED, Some("alice"))]), invalid);
        assert_eq!(error(&[("user", 3, None)]), invalid);
        assert_eq!(error(&[("user", DEFAULT, None), ("user", SPECIFIED, None)]), invalid);
        assert_eq!(error(&[("user", DEFAULT, None), ("ip", SPECIFIED, None)]), invalid);
    }
}

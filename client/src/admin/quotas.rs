//! Describes and alters client quotas (KIP-546).

use super::Admin;
use crate::ClientError;
use crate::wire::text;
use collections::SortedMap;
use protocol::messages::alter_client_quotas_request::{self, EntityData, OpData};
use protocol::messages::describe_client_quotas_request::ComponentData;
use protocol::messages::describe_client_quotas_response::EntryData;
use protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use runtime::time;

/// Selects the entities of one type that a quota filter matches (`ClientQuotaFilterComponent`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuotaMatch {
    /// The entity of this name.
    Exact(String),
    /// The default entity.
    Default,
    /// Every entity of the type.
    Any,
}

/// The quotas of one entity.
#[derive(Clone, Debug, PartialEq)]
pub struct ClientQuota {
    /// The entity's name by entity type; `None` is the default entity.
    pub entity: SortedMap<String, Option<String>>,
    /// The limits, by keys such as `producer_byte_rate`.
    pub values: SortedMap<String, f64>,
}

impl ClientQuota {
    fn from_wire(entry: &EntryData) -> Self {
        let entity = entry
            .entity
            .iter()
            .map(|part| (part.entity_type.to_string(), part.entity_name.as_ref().map(ToString::to_string)));
        let values = entry.values.iter().map(|quota| (quota.key.to_string(), quota.value));
        Self { entity: entity.collect(), values: values.collect() }
    }
}

impl Admin {
    /// Describes the quotas of entities that have exactly these types: `user`, `client-id`, both, or `ip`
    /// (DescribeClientQuotas).
    ///
    /// # Errors
    /// When no broker responds, or the broker rejects the filter.
    pub async fn describe_client_quotas(&self, filter: &[(&str, QuotaMatch)]) -> Result<Vec<ClientQuota>, ClientError> {
        let component = |(entity_type, matching): &(&str, QuotaMatch)| {
            let (match_type, name) = match matching {
                QuotaMatch::Exact(name) => (0, Some(text(name))),
                QuotaMatch::Default => (1, None),
                QuotaMatch::Any => (2, None),
            };
            ComponentData::default().with_entity_type(text(entity_type)).with_match_type(match_type).with_match(name)
        };
        let components = filter.iter().map(component).collect();
        let request = DescribeClientQuotasRequest::default().with_components(components).with_strict(true);
        let response = self.call(&request, time::now() + self.timeout).await?;
        ClientError::check(response.error_code, response.error_message.as_deref())?;
        Ok(response.entries.iter().flatten().map(ClientQuota::from_wire).collect())
    }

    /// Sets the quotas of one entity, and removes those whose value is `None` (AlterClientQuotas). Each part of
    /// `entity` is a type and a name; `None` is the default entity.
    ///
    /// # Errors
    /// When no broker responds, or the controller rejects the entity or a value.
    pub async fn alter_client_quotas(
        &self,
        entity: &[(&str, Option<&str>)],
        changes: &[(&str, Option<f64>)],
    ) -> Result<(), ClientError> {
        let part = |&(entity_type, name): &(&str, Option<&str>)| {
            EntityData::default().with_entity_type(text(entity_type)).with_entity_name(name.map(text))
        };
        let change = |&(key, value): &(&str, Option<f64>)| {
            OpData::default().with_key(text(key)).with_value(value.unwrap_or_default()).with_remove(value.is_none())
        };
        let entry = alter_client_quotas_request::EntryData::default()
            .with_entity(entity.iter().map(part).collect())
            .with_ops(changes.iter().map(change).collect());
        let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
        let response = self.call(&request, time::now() + self.timeout).await?;
        response.entries.iter().try_for_each(|it| ClientError::check(it.error_code, it.error_message.as_deref()))
    }
}

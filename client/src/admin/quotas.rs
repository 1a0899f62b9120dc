//! Describes client quotas (KIP-546).

use super::Admin;
use crate::error::ClientError;
use protocol::messages::describe_client_quotas_request::ComponentData;
use protocol::messages::describe_client_quotas_response::EntryData;
use protocol::messages::{DescribeClientQuotasRequest, StrBytes};
use runtime::time;
use std::collections::BTreeMap;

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
    pub entity: BTreeMap<String, Option<String>>,
    /// The limits, by keys such as `producer_byte_rate`.
    pub values: BTreeMap<String, f64>,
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
    /// Describes the quotas of entities that have this one type: `user`, `client-id` or `ip` (DescribeClientQuotas).
    ///
    /// # Errors
    /// When no broker responds, or the broker rejects the filter.
    pub async fn describe_client_quotas(
        &self,
        entity_type: &str,
        matching: &QuotaMatch,
    ) -> Result<Vec<ClientQuota>, ClientError> {
        let (match_type, name) = match matching {
            QuotaMatch::Exact(name) => (0, Some(StrBytes::from_string(name.clone()))),
            QuotaMatch::Default => (1, None),
            QuotaMatch::Any => (2, None),
        };
        let component = ComponentData::default()
            .with_entity_type(StrBytes::from_string(entity_type.to_owned()))
            .with_match_type(match_type)
            .with_match(name);
        let request = DescribeClientQuotasRequest::default().with_components(vec![component]).with_strict(true);
        let response = self.call(&request, time::now() + self.timeout).await?;
        ClientError::check(response.error_code, response.error_message.as_deref())?;
        Ok(response.entries.iter().flatten().map(ClientQuota::from_wire).collect())
    }
}

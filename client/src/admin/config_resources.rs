//! Lists configuration resources that exist only as dynamic configuration (KIP-1142).

use super::Admin;
use super::call::Destination;
use super::description::{CLIENT_METRICS, ConfigResource, GROUP};
use crate::ClientError;
use protocol::messages::ListConfigResourcesRequest;
use runtime::time;

impl Admin {
    /// Lists the client metrics subscriptions and the groups that have dynamic configuration (ListConfigResources). A
    /// broker that serves only version 0 lists no groups.
    ///
    /// # Errors
    /// When no broker responds, or the broker returns an error.
    pub async fn list_config_resources(&self) -> Result<Vec<ConfigResource>, ClientError> {
        let request = |version: i16| {
            let types = if version == 0 { Vec::new() } else { vec![CLIENT_METRICS, GROUP] };
            ListConfigResourcesRequest::default().with_resource_types(types)
        };
        let deadline = time::now() + self.timeout;
        let response = self.call_with(Destination::AnyBroker, request, deadline).await?;
        ClientError::check(response.error_code, None)?;
        let listed = response.config_resources.iter();
        Ok(listed.filter_map(|one| ConfigResource::from_wire(one.resource_type, one.resource_name.as_str())).collect())
    }
}

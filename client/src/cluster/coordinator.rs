//! Coordinator discovery (FindCoordinator) for groups and transactional ids.

use super::Cluster;
use crate::ClientError;
use crate::wire::text;
use protocol::ids::BrokerId;
use protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse, StrBytes};
use std::time::Duration;

/// The first FindCoordinator version that batches several keys (KIP-699).
const BATCHES_MIN_VERSION: i16 = 4;

/// The kind of key whose coordinator is looked up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CoordinatorType {
    /// The key is a group id.
    Group = 0,
    /// The key is a transactional id.
    Transaction = 1,
}

impl CoordinatorType {
    /// Builds the request for `keys`. A version without batches covers only the first key.
    pub(crate) fn request<'a>(self, version: i16, keys: impl IntoIterator<Item = &'a str>) -> FindCoordinatorRequest {
        let request = FindCoordinatorRequest::default().with_key_type(self as i8);
        let mut keys = keys.into_iter().map(text);
        if version < BATCHES_MIN_VERSION {
            request.with_key(keys.next().unwrap_or_default())
        } else {
            request.with_coordinator_keys(keys.collect())
        }
    }
}

/// Returns the coordinator of each key in a response, at least one. A version without batches covers the key `first`.
pub(crate) fn coordinators(
    response: &FindCoordinatorResponse,
    first: &str,
) -> Vec<(String, Result<BrokerId, ClientError>)> {
    let parse = |code, message: &Option<StrBytes>, broker| {
        ClientError::check(code, message.as_deref()).map(|()| BrokerId::from(broker))
    };
    if response.coordinators.is_empty() {
        return vec![(first.to_owned(), parse(response.error_code, &response.error_message, response.node_id))];
    }
    let found = response.coordinators.iter();
    found.map(|one| (one.key.to_string(), parse(one.error_code, &one.error_message, one.node_id))).collect()
}

impl Cluster {
    /// Sends FindCoordinator to any broker, once, and refreshes the metadata if the coordinator's address is unknown.
    pub(crate) async fn find_coordinator(
        &self,
        coordinator_type: CoordinatorType,
        key: &str,
        timeout: Duration,
    ) -> Result<BrokerId, ClientError> {
        let connection = self.any_connection(timeout).await?;
        let version = connection.version_of::<FindCoordinatorRequest>()?;
        let response = connection.call_at_or_close(version, &coordinator_type.request(version, [key]), timeout).await?;
        let broker = coordinators(&response, key).swap_remove(0).1?;
        if !self.view().brokers().contains_key(&broker) {
            self.refresh().await?;
        }
        Ok(broker)
    }
}

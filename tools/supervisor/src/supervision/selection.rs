//! Resolves the selectors of scenarios on a running cluster.

use super::{Supervisor, clients::OPERATION_TIMEOUT};
use crate::monitor::ObservedCluster;
use crate::{NodeState, SupervisorError, wait_until};
use client::admin::TransactionFilter;
use collections::SortedSet;
use protocol::messages::MetadataRequest;
use scenario::{ClusterView, NodeSelector};
use serde::Deserialize;
use std::time::Duration;

/// How long a selector waits for an election.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);

/// Whose coordinator a selector means, if the cluster has several groups or transactional ids.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SelectorContext {
    /// For `group coordinator` and `share coordinator`.
    pub group: Option<String>,
    /// For `transaction coordinator`.
    pub transactional_id: Option<String>,
}

impl Supervisor {
    /// Returns the nodes that a selector matches now. Never empty.
    ///
    /// # Errors
    /// The selector is invalid, or matches no node.
    pub async fn select(&self, selector: &str, context: &SelectorContext) -> Result<Vec<i32>, SupervisorError> {
        let selector =
            selector.parse::<NodeSelector>().map_err(|message| SupervisorError::invalid("selector", message))?;
        let is_elected = matches!(
            selector,
            NodeSelector::Leader(_)
                | NodeSelector::Follower(_)
                | NodeSelector::GroupCoordinator
                | NodeSelector::TransactionCoordinator
                | NodeSelector::ShareCoordinator(_)
        );
        // The metadata names a node for a moment after its death.
        let attempt = || async {
            let ids = self.resolve(&selector, context).await?;
            let states = self.states();
            let is_stale = is_elected && states.get(&ids[0]) == Some(&NodeState::Down) && self.has_quorum(&states);
            Ok(if is_stale { Err(format!("node {} is down, and has no successor", ids[0])) } else { Ok(ids) })
        };
        wait_until(ELECTION_TIMEOUT, attempt).await
    }

    async fn group_of(&self, context: &SelectorContext) -> Result<String, SupervisorError> {
        match &context.group {
            Some(name) => Ok(name.clone()),
            None => only("group", self.group_names().await?),
        }
    }

    async fn resolve(&self, selector: &NodeSelector, context: &SelectorContext) -> Result<Vec<i32>, SupervisorError> {
        let cluster = self.cluster();
        let mut view = ClusterView::default();
        if let Some(tp) = selector.partition() {
            let topics = [tp.topic.to_string()];
            let Some(broker) = self.connected_brokers().first().copied() else {
                return Err(SupervisorError::conflict("no broker is running and connected"));
            };
            let mut partitions = self.metadata(broker, None).await.map_err(SupervisorError::conflict)?.1;
            // Another broker may have created the topic a moment ago.
            if !partitions.contains_key(tp) {
                let agreed = || async { Ok(self.agreed_partitions(Some(&topics)).await) };
                partitions.extend(wait_until(Duration::from_millis(500), agreed).await.unwrap_or_default());
            }
            let missing = || SupervisorError::not_found(format!("the partition {tp} does not exist"));
            view.partition = Some(partitions.remove(tp).ok_or_else(missing)?);
        }
        match selector {
            NodeSelector::ActiveController if self.has_quorum(&self.states()) => {
                let active = || async { Ok(cluster.active_controller().await.ok_or("no controller is active".into())) };
                view.active_controller = Some(wait_until(ELECTION_TIMEOUT, active).await?);
            }
            NodeSelector::GroupCoordinator => {
                view.group_coordinator = Some(self.describe_group(&self.group_of(context).await?).await?.coordinator.0);
            }
            NodeSelector::ShareCoordinator(tp) => {
                let group = self.group_of(context).await?;
                let mut observed = ObservedCluster::default();
                self.describe_group(&group).await?;
                for broker in self.connected_brokers() {
                    if let Ok(response) = self.call(broker, &MetadataRequest::default().with_topics(None)).await {
                        observed.record_metadata(broker, runtime::time::now(), &response);
                    }
                }
                view.share_coordinator = observed.share_coordinator(&group, tp);
            }
            NodeSelector::TransactionCoordinator => {
                let id = match &context.transactional_id {
                    Some(id) => id.clone(),
                    None => {
                        let client = self.admin_client(OPERATION_TIMEOUT)?;
                        let all = client.admin.list_transactions(&TransactionFilter::default()).await?;
                        only("transactional_id", all.into_keys().collect())?
                    }
                };
                view.transaction_coordinator = Some(self.describe_transaction(&id).await?.coordinator.0);
            }
            _ => {}
        }
        cluster.resolve(selector, &view)
    }
}

/// Returns the only one of `names`, as the default of the parameter `field`.
fn only(field: &str, names: SortedSet<String>) -> Result<String, SupervisorError> {
    let what = field.replace('_', " ");
    match Vec::from_iter(names).as_slice() {
        [name] => Ok(name.clone()),
        [] => Err(SupervisorError::not_found(format!("the cluster has no {what}"))),
        all => Err(SupervisorError::invalid(field, format!("name the {what}: the cluster has {}", all.len()))),
    }
}

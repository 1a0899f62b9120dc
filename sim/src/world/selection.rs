//! Evaluates the selectors of a timeline against the simulated cluster.

use super::SimCluster;
use crate::event::FIRST_CLIENT;
use protocol::{
    coordinator::partition_for,
    ids::{BrokerId, TopicPartition},
    share::SharePartitionKey,
    topic_name::SHARE_STATE_TOPIC,
};
use scenario::{ClusterView, NodeSelector, PartitionView};

impl SimCluster {
    /// Returns the ids of the nodes, or of the client, that a selector matches now. The result is never empty.
    ///
    /// # Errors
    /// Says why nothing matches.
    pub fn resolve(&self, selector: &NodeSelector) -> Result<Vec<i32>, String> {
        if let NodeSelector::Client(number) = *selector {
            let known = FIRST_CLIENT.checked_add(number).filter(|id| self.clients.contains_key(id));
            return known.map(|id| vec![id]).ok_or_else(|| format!("client {number} does not exist"));
        }
        let shared = self.shared.borrow();
        let ledger = &shared.checker.ledger;
        let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
        let state = |tp: Option<TopicPartition>| ledger.metadata.image.partition(tp?);
        let partition = state(selector.partition().and_then(|name| ledger.metadata.resolve_name(name))).map(|state| {
            PartitionView { leader: state.leader.map(|id| id.0), replicas: ids(&state.replicas), isr: ids(&state.isr) }
        });
        let group = self.external.as_ref().map_or_else(|| self.first_group.clone(), |service| service.group());
        let of_group = state(group.as_deref().and_then(|group| ledger.metadata.offsets_partition(group)));
        let of_share_partition = selector.partition().and_then(|name| {
            let group_id = self.share_groups.get(&*name.topic).or(group.as_ref())?.clone();
            let key = SharePartitionKey { group_id, tp: ledger.metadata.resolve_name(name)? }.to_string();
            let topic = ledger.metadata.image.topic_by_name(SHARE_STATE_TOPIC)?;
            Some(TopicPartition { topic_id: topic.id, partition: partition_for(&key, topic.partition_count()) })
        });
        let view = ClusterView {
            partition,
            active_controller: shared.active_controller.map(|(_, id)| id.0),
            group_coordinator: of_group.and_then(|state| state.leader).map(|id| id.0),
            share_coordinator: state(of_share_partition).and_then(|state| state.leader).map(|id| id.0),
            transaction_coordinator: ledger.transactions.last_writer.map(|id| id.0),
        };
        selector.resolve(&self.cluster, &view)
    }
}

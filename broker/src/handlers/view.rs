//! Pure. The cluster metadata as seen by the clients of one listener.
//!
//! A broker that is fenced, or does not have that listener, is hidden from them (`KRaftMetadataCache.scala`). Used by
//! every handler that describes brokers or partitions.

use metadata::{
    image::{BrokerImage, Image, PartitionImage},
    record::Endpoint,
};
use protocol::{
    ids::BrokerId,
    messages::{StrBytes, WireBrokerId},
};
use runtime::mutant;

/// The cluster at one metadata offset, seen through one listener.
#[derive(Clone, Copy)]
pub(super) struct ClusterView<'a> {
    /// The metadata image.
    pub image: &'a Image,
    /// The listener's name.
    pub listener: &'a str,
    /// The broker that handles the request.
    pub node_id: BrokerId,
}

impl<'a> ClusterView<'a> {
    /// Returns every registered broker that has this listener, fenced or not, with the listener's endpoint.
    pub fn brokers(self) -> impl Iterator<Item = (BrokerId, &'a BrokerImage, &'a Endpoint)> {
        self.image.brokers().filter_map(move |(id, broker)| Some((id, broker, broker.listener(self.listener)?)))
    }

    /// Like [`Self::brokers`], but without the fenced brokers.
    pub fn alive(self) -> impl Iterator<Item = (BrokerId, &'a BrokerImage, &'a Endpoint)> {
        self.brokers().filter(|(_, broker, _)| !broker.fenced)
    }

    /// Returns whether clients of this listener can reach the broker.
    pub fn is_alive(self, broker_id: BrokerId) -> bool {
        self.image.broker(broker_id).is_some_and(|broker| !broker.fenced && broker.listener(self.listener).is_some())
    }

    /// Returns the controller id to report to clients. With KRaft any live broker will do, because each one forwards
    /// controller requests (KIP-590). Prefers this broker if it is live.
    pub fn controller_id(self) -> BrokerId {
        if self.is_alive(self.node_id) {
            return self.node_id;
        }
        self.alive().next().map_or(BrokerId::NONE, |(id, ..)| id)
    }

    /// Returns the partition's leader, if clients can reach it.
    pub fn leader(self, partition: &PartitionImage) -> Option<BrokerId> {
        partition.leader.filter(|leader| self.is_alive(*leader))
    }

    /// Returns the replicas that clients cannot reach, or whose log directory is offline or missing
    /// (`KRaftMetadataCache.getOfflineReplicas`).
    #[mutant("failed-directory-is-not-offline", !self.image.is_online(partition, *replica) => false)]
    pub fn offline(self, partition: &PartitionImage) -> Vec<WireBrokerId> {
        let is_offline = |replica: &BrokerId| !self.is_alive(*replica) || !self.image.is_online(partition, *replica);
        partition.replicas.iter().copied().filter(is_offline).map(Into::into).collect()
    }
}

/// Converts broker ids to their protocol message type.
pub(super) fn wire_ids(ids: &[BrokerId]) -> Vec<WireBrokerId> {
    ids.iter().map(|id| (*id).into()).collect()
}

/// Copies a string into the protocol message type.
pub(super) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

//! Pure. What a run must reach for an open question to concern it.

use crate::{AdminOperation, Scenario};
use serde::{Deserialize, Serialize};

/// A property of a run, by its effective settings or its events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Situation {
    /// Every run has it.
    #[default]
    Always,
    /// A node crashes, is paused, is cut off from other nodes, or has a disk that fails.
    NodeFailure,
    /// A node is stopped, and starts again.
    CleanShutdown,
    /// Operations on a disk fail or hang.
    DiskFailure,
    /// A fault takes records from a node's disk or page cache.
    ReplicaLosesRecords,
    /// A clock is wrong, or a producer sets its own timestamps.
    ShiftedTimestamps,
    /// A producer has `acks=1` or `acks=0`, also by default.
    WeakAcks,
    /// A producer is one of Kafka's Java clients.
    JavaProducer,
    /// A client is transactional.
    Transactions,
    /// A client is transactional, and the cluster starts with a `transaction.version` below 2.
    OldTransactions,
    /// A workload is a share group.
    ShareGroup,
    /// A topic of the scenario is compacted.
    Compaction,
    /// The cluster that the scenario describes has no KRaft controllers.
    ZooKeeper,
    /// A property or an operation allows an unclean election.
    UncleanElections,
    /// A group or a consumer reads a topic whose records have keys.
    KeysAreRead,
    /// A client runs while a step has deleted its topic or has yet to create it, and the brokers create missing topics.
    MissingTopic,
    /// Observed: the leader of a partition with several replicas has crashed, and the topic has a producer without
    /// `acks=all`.
    LeaderCrashWithWeakAcks,
    /// Observed: the ISR of a partition has shrunk.
    ReplicaOutOfSync,
    /// Observed: a partition with several replicas has lost the last member of its ISR.
    IsrLost,
    /// Observed: such a partition has no eligible leader replica either.
    NoEligibleReplica,
    /// Observed: an eligible leader replica other than the last leader has been elected (KIP-966).
    EligibleReplicaElected,
    /// Observed: a leader has rejected the sequence number of an idempotent producer.
    SequenceGap,
    /// Observed: a partition has been without a leader.
    Leaderless,
    /// Observed: a fault has struck the coordinator of a group, or another broker has taken over from it.
    CoordinatorFailure,
    /// Observed: a member could not join its group, because the coordinator's write has timed out.
    StalledRebalance,
    /// Observed: a consumer with a `processing_time` has crashed.
    BusyMemberCrash,
    /// Observed: a member that commits or acknowledges after processing has crashed.
    AtLeastOnceMemberCrash,
    /// Observed: a producer that retries without idempotence has lost a leader, or its connection to one.
    RetryWithoutIdempotence,
    /// Observed: a send has failed because of its size.
    OversizedSend,
    /// Observed: a partition has had fewer replicas than `min.insync.replicas`, and its topic has a producer with
    /// `acks=all`.
    TooFewReplicas,
    /// Observed: a transaction has stayed open for about its timeout.
    TransactionTimedOut,
    /// Observed: a client's process has started while a node had a fault.
    ClientStartsDuringFault,
    /// Observed: one of Kafka's Java clients has started while one of its bootstrap addresses did not respond.
    SilentBootstrapAddress,
    /// Observed: a partition has had a leader and fewer in-sync replicas than it needs, and its topic has a producer
    /// without `acks=all`.
    WeakAcksBelowMinIsr,
    /// Observed: a static member has taken the place of its predecessor in a classic group.
    ClassicStaticMemberReturns,
    /// Observed: a static member has taken the place of its predecessor in a consumer group (KIP-848).
    ConsumerStaticMemberReturns,
    /// Observed: a static member has returned to a stable classic group with other topics.
    StaticMemberResubscribes,
    /// Observed: a static member has returned with none of its predecessor's assignors.
    StaticMemberSwapsAssignors,
    /// Observed: a consumer group has rebalanced only because its members chose another `group.remote.assignor`.
    RemoteAssignorChanges,
}

impl Situation {
    /// Returns the situation as a clause that can follow "if".
    pub fn describe(self) -> &'static str {
        match self {
            Self::Always => "it is set",
            Self::NodeFailure => "a node fails",
            Self::CleanShutdown => "a node is restarted",
            Self::DiskFailure => "a disk fails",
            Self::ReplicaLosesRecords => "a node loses power or a disk",
            Self::ShiftedTimestamps => "timestamps differ from the brokers' clocks",
            Self::WeakAcks => "a producer has `acks=1` or `acks=0`",
            Self::JavaProducer => "a producer is Java's",
            Self::SequenceGap => "a leader rejects a sequence number",
            Self::OversizedSend => "a send is too large",
            Self::Transactions => "a client has transactions",
            Self::OldTransactions => "a client has transactions before version 2",
            Self::ShareGroup => "there is a share group",
            Self::Compaction => "a topic is compacted",
            Self::ZooKeeper => "the cluster has ZooKeeper",
            Self::UncleanElections => "elections may be unclean",
            Self::LeaderCrashWithWeakAcks => "a leader crashes under a producer with `acks=1` or `acks=0`",
            Self::ReplicaOutOfSync => "a replica leaves the ISR",
            Self::IsrLost => "the last in-sync replica fails",
            Self::NoEligibleReplica => "no replica is known to have all records",
            Self::EligibleReplicaElected => "an eligible leader replica takes over",
            Self::KeysAreRead => "a topic has keys and a reader",
            Self::MissingTopic => "a client runs while its topic is missing, and `auto.create.topics.enable` is on",
            Self::StalledRebalance => "a coordinator's write times out in a rebalance",
            Self::BusyMemberCrash => "a consumer with a `processing_time` crashes",
            Self::AtLeastOnceMemberCrash => "an at-least-once consumer crashes",
            Self::RetryWithoutIdempotence => "a producer that retries without idempotence loses its leader",
            Self::Leaderless => "a partition has no leader",
            Self::CoordinatorFailure => "a group's coordinator fails",
            Self::TooFewReplicas => "an operation leaves fewer replicas than `min.insync.replicas`",
            Self::TransactionTimedOut => "a transaction times out",
            Self::ClientStartsDuringFault => "a client starts while a node has a fault",
            Self::SilentBootstrapAddress => "a Java client starts while a bootstrap address is silent",
            Self::WeakAcksBelowMinIsr => "a producer has `acks=1` or `acks=0` while the ISR is below its minimum",
            Self::ClassicStaticMemberReturns => "a static member returns to a classic group",
            Self::ConsumerStaticMemberReturns => "a static member returns to a consumer group",
            Self::StaticMemberResubscribes => "a static member returns to a classic group with other topics",
            Self::StaticMemberSwapsAssignors => "a static member returns with none of its former assignors",
            Self::RemoteAssignorChanges => "a group rebalances only to change its `group.remote.assignor`",
        }
    }
}

impl Scenario {
    /// Returns whether an operation of the timeline adds partitions to a topic.
    pub fn grows(&self, topic: &str) -> bool {
        self.operations().any(|operation| matches!(operation, AdminOperation::Grow(name, _) if name == topic))
    }

    /// Returns whether a property or an operation allows a replica to lead although it is missing committed records.
    pub fn permits_unclean_election(&self) -> bool {
        let permits = |(name, value): (String, String)| match name.as_str() {
            "unclean.leader.election.enable" => value.trim().eq_ignore_ascii_case("true"),
            "unclean.recovery.strategy" => value.trim().eq_ignore_ascii_case("aggressive"),
            _ => false,
        };
        let of_nodes = self.cluster.nodes().into_iter().flat_map(|id| self.cluster.properties_of(id));
        let of_restarts = self.restart_properties().map(|(name, value)| (name.clone(), value.clone()));
        let mut properties = of_nodes.chain(of_restarts).chain(self.topics.iter().flat_map(|topic| topic.configs()));
        properties.any(permits)
            || self.operations().any(|operation| match operation {
                AdminOperation::Set(_, configs) | AdminOperation::SetBroker(_, configs) => {
                    configs.iter().cloned().any(permits)
                }
                AdminOperation::ElectUncleanly(_) | AdminOperation::Unregister(_) => true,
                _ => false,
            })
    }
}

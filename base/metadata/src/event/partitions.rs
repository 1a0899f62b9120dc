//! Pure. What the active controller decides about a partition, and why: elections, changes of the ISR and the ELR, and
//! the proposals that it rejects.

use super::{FencingReason, RestartKind};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch, TopicPartition},
    wording::comma_list,
};
use std::{fmt, sync::Arc};

/// Why the leader, the ISR or the ELR of a partition changes. Its text is a clause with a subject of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChangeCause {
    /// The controller has fenced this broker.
    Fenced(BrokerId, FencingReason),
    /// This broker has begun a controlled shutdown.
    ShuttingDown(BrokerId),
    /// A new incarnation of this broker has registered.
    Restarted(BrokerId, RestartKind),
    /// The controller has unfenced this broker.
    Unfenced(BrokerId),
    /// An operator has unregistered this broker.
    Unregistered(BrokerId),
    /// This broker has reported a failed log directory.
    DirectoryFailed(BrokerId),
    /// This broker cannot open its log, or has created it again.
    LogLost(BrokerId),
    /// This broker has reported a log that is damaged, or has lost records since a clean shutdown.
    LogDamaged(BrokerId),
    /// The leader has proposed an ISR without a follower. Only the leader knows by how much that one lags.
    FollowerBehind,
    /// The leader has proposed an ISR with another follower.
    FollowerCaughtUp,
    /// A reassignment has started, completed or been cancelled.
    Reassignment,
    /// The periodic preferred leader election.
    LeaderBalance,
    /// An ElectLeaders request.
    OperatorRequest,
    /// Unclean recovery has compared the intact logs of the whole ELR and LastKnownELR.
    AllMembersCompared,
    /// Unclean recovery has gone on without such a log.
    MemberMissing,
    /// Unclean recovery has compared other logs, because the ELR and the LastKnownELR are empty.
    NoMembers,
    /// The metadata was restored from a backup.
    Restore,
    /// A changed configuration, such as `unclean.leader.election.enable`.
    Configuration,
}

impl fmt::Display for ChangeCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fenced(id, _) => write!(f, "broker {id} is fenced"),
            Self::ShuttingDown(id) => write!(f, "broker {id} is shutting down"),
            Self::Restarted(id, restart) => write!(f, "broker {id} has restarted {restart}"),
            Self::Unfenced(id) => write!(f, "broker {id} is unfenced"),
            Self::Unregistered(id) => write!(f, "an operator has unregistered broker {id}"),
            Self::DirectoryFailed(id) => write!(f, "a log directory of broker {id} has failed"),
            Self::LogLost(id) => write!(f, "broker {id} has lost its log"),
            Self::LogDamaged(id) => write!(f, "the log of broker {id} is damaged"),
            Self::FollowerBehind => f.write_str("a follower has fallen behind the leader (replica.lag.time.max.ms)"),
            Self::FollowerCaughtUp => f.write_str("a follower has caught up with the leader"),
            Self::Reassignment => f.write_str("the partition is being reassigned"),
            Self::LeaderBalance => f.write_str("the preferred leader is in sync (auto.leader.rebalance.enable)"),
            Self::OperatorRequest => f.write_str("an operator has requested the election"),
            Self::AllMembersCompared => f.write_str("the logs of the whole ELR and LastKnownELR were compared"),
            Self::MemberMissing => f.write_str("a log that had the committed records is unavailable or incomplete"),
            Self::NoMembers => {
                f.write_str("the last ISR is unknown, as after a metadata restore, or has lost its logs")
            }
            Self::Restore => f.write_str("the metadata was restored from a backup"),
            Self::Configuration => f.write_str("the configuration has changed"),
        }
    }
}

/// The most important effect of a change on its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PartitionChangeKind {
    /// A replica of the ISR or the ELR becomes the leader.
    Election,
    /// All of those have crashed, and the new leader has every committed record that any of them still has. The
    /// metadata marks it like an unclean election.
    Recovery,
    /// The new leader may lack committed records that another replica has.
    UncleanElection,
    /// No replica can be elected.
    Offline,
    /// A follower leaves the ISR.
    IsrShrink,
    /// A follower joins the ISR.
    IsrExpansion,
    /// A replica leaves the ELR, so it is no longer a candidate of a clean election.
    ElrShrink,
}

impl PartitionChangeKind {
    /// All kinds.
    pub const ALL: [Self; 7] = [
        Self::Election,
        Self::Recovery,
        Self::UncleanElection,
        Self::Offline,
        Self::IsrShrink,
        Self::IsrExpansion,
        Self::ElrShrink,
    ];

    /// Returns the value of the label in metrics.
    pub fn label(self) -> &'static str {
        match self {
            Self::Election => "election",
            Self::Recovery => "recovery",
            Self::UncleanElection => "unclean_election",
            Self::Offline => "offline",
            Self::IsrShrink => "isr_shrink",
            Self::IsrExpansion => "isr_expansion",
            Self::ElrShrink => "elr_shrink",
        }
    }

    /// Returns what the controller does to several partitions, as words that their number follows.
    pub fn summary(self) -> &'static str {
        match self {
            Self::Election => "elects the leaders of",
            Self::Recovery => "elects, after all in-sync replicas crashed, the leaders of",
            Self::UncleanElection => "elects uncleanly the leaders of",
            Self::Offline => "finds no leader for",
            Self::IsrShrink => "shrinks the ISR of",
            Self::IsrExpansion => "expands the ISR of",
            Self::ElrShrink => "shrinks the ELR of",
        }
    }
}

/// The end of a replica's log, as its broker has reported it for unclean recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportedLog {
    /// The replica's broker.
    pub broker_id: BrokerId,
    /// The log end offset.
    pub end: Offset,
    /// The leader epoch of the last record, or `None` if the log is empty.
    pub last_epoch: Option<LeaderEpoch>,
}

impl fmt::Display for ReportedLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "broker {} ends at offset {}", self.broker_id, self.end)?;
        self.last_epoch.map_or(Ok(()), |epoch| write!(f, " in epoch {epoch}"))
    }
}

/// What qualifies the elected replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaderChoice {
    /// It is in the ISR, and the first replica of the assignment.
    Preferred,
    /// It is the first replica of the assignment that is in the ISR.
    FirstInSync,
    /// It is in the ISR, and the members before it in the assignment were passed over.
    InSync,
    /// The ISR is empty, and it is in the ELR (KIP-966).
    Eligible,
    /// The partition has no other replica.
    OnlyReplica,
    /// The ISR and the ELR are empty, and it was the last leader (`gregor.unclean.recovery.enable=false`).
    LastKnownLeader,
    /// Unclean recovery has compared these logs (`unclean.recovery.strategy`).
    MostComplete(Vec<ReportedLog>),
    /// It is the first available replica, and `unclean.leader.election.enable` or an operator allows any.
    FirstAvailable,
}

/// An election, or a change of the ISR or the ELR. Its text is a clause about the controller.
#[derive(Clone, Debug, PartialEq)]
pub struct PartitionChange {
    /// The name of the topic.
    pub topic: Arc<str>,
    /// The partition that changes.
    pub partition: TopicPartition,
    /// What has changed.
    pub kind: PartitionChangeKind,
    /// Why it has.
    pub cause: ChangeCause,
    /// The leader after the change.
    pub leader: Option<BrokerId>,
    /// Why that replica leads, if the change elects it.
    pub choice: Option<LeaderChoice>,
    /// The leader before the change, if that was another broker.
    pub previous_leader: Option<BrokerId>,
    /// The leader epoch after the change.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch after the change, which identifies its metadata record.
    pub partition_epoch: PartitionEpoch,
    /// The ISR after the change.
    pub isr: Vec<BrokerId>,
    /// The ELR after the change: the candidates of a clean election while the ISR is empty.
    pub elr: Vec<BrokerId>,
    /// The LastKnownELR after the change.
    pub last_known_elr: Vec<BrokerId>,
    /// The replicas that have left the ISR.
    pub left: Vec<BrokerId>,
    /// The replicas that have joined the ISR.
    pub joined: Vec<BrokerId>,
    /// The replicas that have left the ELR without joining the ISR.
    pub left_elr: Vec<BrokerId>,
}

impl PartitionChange {
    fn write_election(&self, f: &mut fmt::Formatter<'_>, leader: BrokerId, choice: &LeaderChoice) -> fmt::Result {
        let manner = if self.kind == PartitionChangeKind::UncleanElection { " uncleanly" } else { "" };
        write!(f, "elects broker {leader}{manner} as leader in epoch {}, ", self.leader_epoch)?;

        let isr = comma_list(&self.isr);
        match choice {
            LeaderChoice::Preferred => write!(f, "the preferred replica in the ISR {isr}")?,
            LeaderChoice::FirstInSync => write!(f, "the first replica in the ISR {isr}")?,
            LeaderChoice::InSync => write!(f, "from the ISR {isr}")?,
            LeaderChoice::Eligible => f.write_str("from the ELR")?,
            LeaderChoice::OnlyReplica => f.write_str("the only replica")?,
            LeaderChoice::LastKnownLeader => f.write_str("the last known leader")?,
            LeaderChoice::MostComplete(logs) => {
                let logs: Vec<String> = logs.iter().map(ToString::to_string).collect();
                write!(f, "for the most complete log ({})", logs.join(", "))?;
            }
            LeaderChoice::FirstAvailable if self.cause == ChangeCause::OperatorRequest => {
                f.write_str("the first available replica")?;
            }
            LeaderChoice::FirstAvailable => {
                f.write_str("the first available replica (unclean.leader.election.enable)")?;
            }
        }
        write!(f, ": {}", self.cause)?;

        if self.kind == PartitionChangeKind::UncleanElection {
            f.write_str("; it may lack committed records")?;
        }
        Ok(())
    }

    /// Writes which replicas a partition without a leader can elect.
    fn write_candidates(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.isr.is_empty() {
            write!(f, "no replica of the ISR {} is available", comma_list(&self.isr))
        } else if !self.elr.is_empty() {
            write!(f, "the ISR is empty, and no replica of the ELR {} is available", comma_list(&self.elr))
        } else if !self.last_known_elr.is_empty() {
            write!(f, "the ISR and the ELR are empty, and the LastKnownELR is {}", comma_list(&self.last_known_elr))
        } else {
            f.write_str("the ISR, the ELR and the LastKnownELR are empty")
        }
    }
}

impl fmt::Display for PartitionChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((leader, choice)) = self.leader.zip(self.choice.as_ref()) {
            return self.write_election(f, leader, choice);
        }

        let cause = self.cause;
        let isr = ascending(&self.isr);
        match self.kind {
            PartitionChangeKind::IsrShrink => write!(f, "shrinks the ISR to {isr}")?,
            PartitionChangeKind::IsrExpansion => write!(f, "expands the ISR to {isr}")?,
            PartitionChangeKind::ElrShrink => write!(f, "removes {} from the ELR", comma_list(&self.left_elr))?,
            PartitionChangeKind::Offline => f.write_str("finds no leader")?,
            // The only replica has lost records, and is elected once it is unfenced.
            PartitionChangeKind::Election | PartitionChangeKind::Recovery | PartitionChangeKind::UncleanElection => {
                return write!(f, "finds that the only replica may lack committed records: {cause}");
            }
        }
        write!(f, ": {cause}")?;

        if self.leader.is_none() {
            f.write_str("; ")?;
            self.write_candidates(f)
        } else if self.elr.is_empty() {
            Ok(())
        } else {
            write!(f, "; the ISR is below min.insync.replicas, and the ELR is {}", ascending(&self.elr))
        }
    }
}

/// Lists brokers whose order means nothing, so that the same change of two partitions has the same text.
fn ascending(brokers: &[BrokerId]) -> String {
    let mut brokers = brokers.to_vec();
    brokers.sort_unstable();
    comma_list(&brokers)
}

/// Why a replica may not be in the ISR (KIP-841, KIP-858, KIP-903). Its text follows the broker's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ineligibility {
    /// Its broker is not registered.
    Unregistered,
    /// Its broker is fenced.
    Fenced,
    /// Its broker is in a controlled shutdown.
    ShuttingDown,
    /// The leader has seen the fetch of another incarnation.
    OtherIncarnation {
        /// The broker epoch in the proposal.
        proposed: BrokerEpoch,
        /// The broker epoch of the registration.
        registered: BrokerEpoch,
    },
    /// Its log directory has failed or is gone.
    DirectoryOffline,
}

impl fmt::Display for Ineligibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unregistered => f.write_str("is not registered"),
            Self::Fenced => f.write_str("is fenced"),
            Self::ShuttingDown => f.write_str("is shutting down"),
            Self::OtherIncarnation { proposed, registered } => {
                write!(f, "has fetched in broker epoch {}, but is registered in {}", proposed.0, registered.0)
            }
            Self::DirectoryOffline => f.write_str("has its replica in an offline log directory"),
        }
    }
}

/// Why the controller rejects a leader's proposal of an ISR (`ReplicationControlManager.validateAlterPartitionData`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectionReason {
    /// The topic does not exist.
    UnknownTopic,
    /// The topic has no such partition.
    UnknownPartition,
    /// The proposal has an epoch that this controller does not know, so the leader has seen a newer active controller.
    NewerMetadata,
    /// The sender's leader epoch has ended.
    StaleLeaderEpoch {
        /// The leader epoch in the proposal.
        proposed: LeaderEpoch,
        /// The partition's leader epoch.
        current: LeaderEpoch,
    },
    /// The partition has changed since the state on which the proposal is based.
    StalePartitionEpoch {
        /// The partition epoch in the proposal.
        proposed: PartitionEpoch,
        /// The partition's epoch.
        current: PartitionEpoch,
    },
    /// The sender is not the leader, or no leader can propose these members or this recovery state.
    Invalid,
    /// This member may not be in the ISR.
    Ineligible(BrokerId, Ineligibility),
    /// This member would leave the ISR, and may yet report that the metadata was restored from a backup.
    AwaitsHeartbeat(BrokerId),
}

impl RejectionReason {
    /// Returns the error code for the response.
    pub fn code(self) -> ErrorCode {
        match self {
            Self::UnknownTopic => ErrorCode::UnknownTopicId,
            Self::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            Self::NewerMetadata => ErrorCode::NotController,
            Self::StaleLeaderEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            Self::StalePartitionEpoch { .. } => ErrorCode::InvalidUpdateVersion,
            Self::Invalid => ErrorCode::InvalidRequest,
            Self::Ineligible(..) => ErrorCode::IneligibleReplica,
            Self::AwaitsHeartbeat(_) => ErrorCode::RequestTimedOut,
        }
    }
}

impl fmt::Display for RejectionReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownTopic => f.write_str("the topic does not exist"),
            Self::UnknownPartition => f.write_str("the partition does not exist"),
            Self::NewerMetadata => f.write_str("the leader has newer metadata than this controller"),
            Self::StaleLeaderEpoch { proposed, current } => {
                write!(f, "it is from leader epoch {proposed}, and the current one is {current}")
            }
            Self::StalePartitionEpoch { proposed, current } => {
                write!(f, "it is based on partition epoch {}, and the current one is {}", proposed.0, current.0)
            }
            Self::Invalid => f.write_str("the proposal is invalid"),
            Self::Ineligible(id, ineligibility) => write!(f, "broker {id} {ineligibility}"),
            Self::AwaitsHeartbeat(id) => {
                write!(f, "broker {id} must first send this controller a heartbeat, or be fenced")
            }
        }
    }
}

/// A proposal of an ISR (AlterPartition) that the controller rejects. Its text is a clause about the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrRejection {
    /// The partition whose ISR was to change.
    pub partition: TopicPartition,
    /// The broker that sent the proposal.
    pub sender: BrokerId,
    /// The partition epoch on which the proposal is based.
    pub partition_epoch: PartitionEpoch,
    /// The proposed ISR.
    pub proposed: Vec<BrokerId>,
    /// Why it is rejected.
    pub reason: RejectionReason,
}

impl fmt::Display for IsrRejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { sender, proposed, reason, .. } = self;
        write!(f, "rejects the ISR {} that broker {sender} proposes: {reason}", comma_list(proposed))
    }
}

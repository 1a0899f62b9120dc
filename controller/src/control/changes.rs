//! Pure. What a decision changes and why: the fencings, elections and ISR changes that the log and the metrics report.
//!
//! A metadata record does not say why it was written. So the code that decides a change names its cause in the draft,
//! and `controller/src/server/change_log.rs` logs both. No decision depends on anything in this file.

use metadata::image::{Image, PartitionImage};
use metadata::record::Record;
use protocol::ids::{BrokerId, LeaderEpoch, PartitionIndex};
use std::fmt;
use std::sync::Arc;

/// The changes of one or more decisions that matter to an operator.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ChangeSet {
    /// The changes of brokers and of the whole cluster, in order.
    pub cluster: Vec<ClusterChange>,
    /// The elections and ISR changes, in order.
    pub partitions: Vec<PartitionChange>,
}

/// Why a broker is fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FencingReason {
    /// It has sent no heartbeat for `broker.session.timeout.ms`.
    SessionExpired,
    /// Its listener refuses connections, or another incarnation responds there.
    ProcessExited,
    /// It has reported that none of its log directories is left.
    DirectoriesFailed,
    /// It has completed a controlled shutdown.
    Shutdown,
    /// Its heartbeat has asked for it.
    Requested,
}

impl FencingReason {
    /// All reasons.
    pub const ALL: [Self; 5] =
        [Self::SessionExpired, Self::ProcessExited, Self::DirectoriesFailed, Self::Shutdown, Self::Requested];

    /// Returns the value of the label in metrics.
    pub fn label(self) -> &'static str {
        match self {
            Self::SessionExpired => "session_expired",
            Self::ProcessExited => "process_exited",
            Self::DirectoriesFailed => "directories_failed",
            Self::Shutdown => "shutdown",
            Self::Requested => "requested",
        }
    }

    /// Returns the reason as a clause about the broker.
    pub fn describe(self) -> &'static str {
        match self {
            Self::SessionExpired => "its session expired without a heartbeat",
            Self::ProcessExited => "its process has exited without a controlled shutdown",
            Self::DirectoriesFailed => "all of its log directories have failed",
            Self::Shutdown => "it has completed a controlled shutdown",
            Self::Requested => "it has asked to be fenced",
        }
    }
}

/// What has happened to a broker between two of its registrations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RestartKind {
    /// It proves that it has synced all its logs.
    CleanShutdown,
    /// It has no such proof, as after a kill or a power loss.
    UncleanShutdown,
    /// One of its log directories is missing, or its disk was replaced.
    LostDirectory,
}

impl RestartKind {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::CleanShutdown, Self::UncleanShutdown, Self::LostDirectory];

    /// Returns the value of the label in metrics.
    pub fn label(self) -> &'static str {
        match self {
            Self::CleanShutdown => "clean_shutdown",
            Self::UncleanShutdown => "unclean_shutdown",
            Self::LostDirectory => "lost_directory",
        }
    }

    /// Returns what has happened, as a clause about the broker.
    pub fn describe(self) -> &'static str {
        match self {
            Self::CleanShutdown => "it has restarted after a clean shutdown",
            Self::UncleanShutdown => "it has restarted after an unclean shutdown",
            Self::LostDirectory => "it has restarted without one of its log directories, or with a replaced disk",
        }
    }
}

/// A change of a broker or of the whole cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterChange {
    /// A new incarnation of the broker has registered. Without a kind of restart, the broker is new.
    Registered(BrokerId, Option<RestartKind>),
    /// The broker has caught up with the metadata, and may lead.
    Unfenced(BrokerId),
    /// The broker has begun a controlled shutdown.
    ShuttingDown(BrokerId),
    /// The broker has left all ISRs, and is hidden from clients.
    Fenced(BrokerId, FencingReason),
    /// The broker goes on without some of its log directories.
    DirectoryFailed(BrokerId),
    /// An operator has removed the broker's registration.
    Unregistered(BrokerId),
    /// The broker knows of metadata that the controllers lack, because they were restored from a backup.
    RestoreDetected(BrokerId),
    /// A feature was finalized at another level.
    FeatureLevel {
        /// The feature, such as `metadata.version`.
        name: String,
        /// The level before, which is 0 if the feature was not finalized.
        previous: i16,
        /// The finalized level.
        level: i16,
    },
}

/// Why the leader or the ISR of a partition changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChangeCause {
    /// The controller has fenced this broker.
    Fenced(BrokerId, FencingReason),
    /// This broker has begun a controlled shutdown.
    ShuttingDown(BrokerId),
    /// A new incarnation of this broker has registered.
    Restarted(BrokerId),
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
    /// The leader has removed a follower from the ISR.
    FollowerBehind,
    /// The leader has added a follower to the ISR.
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
            Self::Fenced(id, reason) => write!(f, "broker {id} was fenced: {}", reason.describe()),
            Self::ShuttingDown(id) => write!(f, "broker {id} is shutting down"),
            Self::Restarted(id) => write!(f, "broker {id} has restarted"),
            Self::Unfenced(id) => write!(f, "broker {id} was unfenced"),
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
    /// All of those have crashed, and the new leader has every committed record that any of them still has. The metadata
    /// marks it like an unclean election.
    Recovery,
    /// The new leader may lack committed records that another replica has.
    UncleanElection,
    /// No replica can be elected.
    Offline,
    /// A follower leaves the ISR.
    IsrShrink,
    /// A follower joins the ISR.
    IsrExpansion,
}

impl PartitionChangeKind {
    /// All kinds.
    pub const ALL: [Self; 6] =
        [Self::Election, Self::Recovery, Self::UncleanElection, Self::Offline, Self::IsrShrink, Self::IsrExpansion];

    /// Returns the value of the label in metrics.
    pub fn label(self) -> &'static str {
        match self {
            Self::Election => "election",
            Self::Recovery => "recovery",
            Self::UncleanElection => "unclean_election",
            Self::Offline => "offline",
            Self::IsrShrink => "isr_shrink",
            Self::IsrExpansion => "isr_expansion",
        }
    }
}

/// An election or an ISR change.
#[derive(Clone, Debug, PartialEq)]
pub struct PartitionChange {
    /// The name of the topic.
    pub topic: Arc<str>,
    /// The partition's index within the topic.
    pub partition: PartitionIndex,
    /// What has changed.
    pub kind: PartitionChangeKind,
    /// Why it has.
    pub cause: ChangeCause,
    /// The leader after the change.
    pub leader: Option<BrokerId>,
    /// The leader before the change, if that was another broker.
    pub previous_leader: Option<BrokerId>,
    /// The leader epoch after the change.
    pub leader_epoch: LeaderEpoch,
    /// The ISR after the change.
    pub isr: Vec<BrokerId>,
    /// The replicas that have left the ISR.
    pub left: Vec<BrokerId>,
    /// The replicas that have joined the ISR.
    pub joined: Vec<BrokerId>,
}

impl ChangeSet {
    /// Adds the changes of a later decision.
    pub fn append(&mut self, later: Self) {
        self.cluster.extend(later.cluster);
        self.partitions.extend(later.partitions);
    }

    /// Removes the unclean elections, and returns them.
    pub fn take_unclean_elections(&mut self) -> Self {
        let unclean = self.partitions.extract_if(.., |change| change.kind == PartitionChangeKind::UncleanElection);
        Self { cluster: Vec::new(), partitions: unclean.collect() }
    }
}

impl PartitionChange {
    /// Describes a record that changes the leader or the members of the ISR. `image` precedes the record, and
    /// `compares_logs` is `gregor.unclean.recovery.enable`.
    pub(super) fn of(image: &Image, record: &Record, cause: ChangeCause, compares_logs: bool) -> Option<Self> {
        let Record::PartitionChange { topic_id, partition, isr, leader: named_leader, replicas, .. } = record else {
            return None;
        };
        let topic = image.topic(*topic_id)?;
        let before = topic.partition(*partition)?;
        let isr = isr.as_ref().unwrap_or(&before.isr);
        let leader = named_leader.unwrap_or(before.leader);
        let left = without(&before.isr, isr);
        let joined = without(isr, &before.isr);

        let kind = if let Some(elected) = before.unclean_leader(record) {
            let is_recovery =
                cause == ChangeCause::AllMembersCompared || compares_logs && is_only_copy(before, elected);
            if is_recovery { PartitionChangeKind::Recovery } else { PartitionChangeKind::UncleanElection }
        } else if compares_logs && is_only_copy_damaged(before, cause) {
            PartitionChangeKind::UncleanElection
        } else if leader != before.leader {
            if leader.is_some() { PartitionChangeKind::Election } else { PartitionChangeKind::Offline }
        } else if !left.is_empty() {
            PartitionChangeKind::IsrShrink
        } else if !joined.is_empty() {
            PartitionChangeKind::IsrExpansion
        } else {
            return None;
        };
        let completes_reassignment = cause == ChangeCause::FollowerCaughtUp && replicas.is_some();
        Some(Self {
            topic: topic.name.clone(),
            partition: *partition,
            kind,
            cause: if completes_reassignment { ChangeCause::Reassignment } else { cause },
            leader,
            previous_leader: before.leader.filter(|previous| Some(*previous) != leader),
            leader_epoch: if named_leader.is_some() { before.leader_epoch.next() } else { before.leader_epoch },
            isr: isr.clone(),
            left,
            joined,
        })
    }
}

fn without(brokers: &[BrokerId], excluded: &[BrokerId]) -> Vec<BrokerId> {
    brokers.iter().copied().filter(|broker_id| !excluded.contains(broker_id)).collect()
}

/// Returns whether a crashed replica has no other to be compared with. One whose disk was replaced has left the
/// LastKnownELR (`controller/src/control/partitions/lost.rs`).
fn is_only_copy(state: &PartitionImage, replica: BrokerId) -> bool {
    state.replicas == [replica] && state.last_known_elr == [replica]
}

/// Returns whether the only replica reports at its registration that it has lost records. That counts at once, because
/// its election, when it is unfenced, looks like one after a crash.
fn is_only_copy_damaged(state: &PartitionImage, cause: ChangeCause) -> bool {
    matches!(cause, ChangeCause::LogDamaged(replica) if state.replicas == [replica])
}

#[cfg(test)]
mod tests;

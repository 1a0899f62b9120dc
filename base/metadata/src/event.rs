//! The events of a controller: its decisions with their reasons, and the steps that the simulator's invariants check.
//!
//! The text of an event is a clause about the controller, without the partition. The server's log and the simulator's
//! event log both print it. The events are in this crate so that the checker does not depend on the controller.

mod brokers;
mod partitions;
mod promises;
mod quorum;

pub use brokers::{ClusterChange, FencingReason, RestartKind};
pub use partitions::{
    ChangeCause, Ineligibility, IsrRejection, LeaderChoice, PartitionChange, PartitionChangeKind, RejectionReason,
    ReportedLog,
};
pub use promises::{RaftPromise, RaftVote, StoredRaftLog};
pub use quorum::{ActivationReason, ResignationReason};

use crate::record::Record;
use collections::SortedMap;
use instrumentation::{Digest, Event};
use protocol::{
    ids::{BrokerId, DirectoryId, MetadataOffset, TopicPartition},
    wording::{comma_list, plural, seconds},
};
use std::{fmt, sync::Arc, time::Duration};

/// Identifies an entry of the Raft log. Of two logs, the one whose last entry has the larger id is more up to date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RaftEntryId {
    /// The term of the leader that created the entry.
    pub term: u64,
    /// The entry's position in the log. One entry holds a whole batch of metadata records.
    pub index: u64,
}

/// The controllers that an entry of a dynamic quorum lists, each with its metadata directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumMembers {
    /// Those that count towards a majority.
    pub voters: SortedMap<BrokerId, DirectoryId>,
    /// Those that only replicate the log.
    pub observers: SortedMap<BrokerId, DirectoryId>,
}

/// A decision of a controller, or a change in its role or its applied metadata.
#[derive(Clone, Debug)]
pub enum ControllerEvent {
    /// This controller writes the first entry of a new quorum's log.
    Founded,
    /// This controller became a voter, either at startup or after catching up.
    Voting,
    /// This controller asks the leader to make it a voter (`controller.quorum.auto.join.enable`).
    JoinRequested {
        /// Its metadata directory.
        directory_id: DirectoryId,
    },
    /// This controller appended an entry that lists the members of a dynamic quorum. Raft uses them at once.
    MembersAppended {
        /// The entry, which may never be committed.
        entry: RaftEntryId,
        /// The new voters and observers.
        members: QuorumMembers,
    },
    /// This controller has synced its Raft log, or has recovered it at startup.
    LogSynced {
        /// The last durable entry.
        last: RaftEntryId,
    },
    /// This controller applied a committed entry. The events of the entry's records precede this one.
    EntryApplied {
        /// The entry, which may have no records.
        entry: RaftEntryId,
        /// The members of a dynamic quorum, if the entry lists them.
        members: Option<QuorumMembers>,
    },
    /// This controller became the active controller: it is the Raft leader and has applied all entries of earlier
    /// terms.
    Activated {
        /// The Raft term.
        term: u64,
        /// What preceded its election.
        reason: ActivationReason,
    },
    /// This controller is no longer the active controller.
    Resigned {
        /// The Raft term in which it was active.
        term: u64,
        /// Why it resigns.
        reason: ResignationReason,
    },
    /// This controller has stopped hearing from the active controller. Unlike [`Self::LeaderTimedOut`], it is emitted
    /// once, until this controller has heard from a leader again.
    LeaderLost {
        /// The leader that it has followed.
        leader: BrokerId,
        /// The Raft term of that leader.
        term: u64,
    },
    /// So many voters do not respond to this controller that the rest are no majority. Unless they reach each other,
    /// the quorum has no active controller, and no leader or ISR can change. It is emitted once, and holds until
    /// [`Self::MajorityRegained`] or the end of this process.
    MajorityLost {
        /// The voters that do not respond.
        unreachable: Vec<BrokerId>,
        /// All voters.
        voters: Vec<BrokerId>,
        /// The time since the first failed call to the last of them to fail.
        silent_for: Duration,
    },
    /// After [`Self::MajorityLost`], a majority of the voters responds, or this controller hears from a leader.
    MajorityRegained {
        /// The time since the first failed call that left no majority.
        after: Duration,
    },
    /// This controller no longer hears from the leader that it follows, and asks another voter for its pre-vote.
    LeaderTimedOut {
        /// The Raft term of that leader.
        term: u64,
    },
    /// This controller applied a committed record.
    Applied {
        /// The record's offset in the metadata log.
        offset: MetadataOffset,
        /// The metadata change, which the controller's image now includes.
        record: Arc<Record>,
    },
    /// The image was replaced from a snapshot, either received from the leader or loaded at startup.
    SnapshotInstalled {
        /// The offset after the snapshot's last record.
        next: MetadataOffset,
        /// The digest of the snapshot's image.
        digest: u64,
        /// The last entry that the snapshot covers.
        last: Option<RaftEntryId>,
        /// The members of a dynamic quorum that the controller now has, with the entry that lists them.
        members: Option<(RaftEntryId, QuorumMembers)>,
    },
    /// The active controller presumes a broker dead and is about to fence it.
    BrokerDead {
        /// The broker to fence.
        broker_id: BrokerId,
        /// The evidence.
        reason: FencingReason,
    },
    /// The active controller has committed a change of a broker or of the cluster, such as a fencing.
    ///
    /// This event follows the [`Self::Applied`] of its records, and precedes the [`Self::PartitionChanged`] that it
    /// causes. Both are missing if the controller has resigned before it learned of the commit.
    ClusterChanged(ClusterChange),
    /// The active controller has committed an election, or a change of an ISR or an ELR.
    PartitionChanged(PartitionChange),
    /// The active controller rejects a proposed ISR. A retry that it rejects for the same reason has no event.
    IsrRejected(IsrRejection),
}

impl ControllerEvent {
    /// Returns the partition that a decision is about, if any.
    pub fn partition(&self) -> Option<TopicPartition> {
        match self {
            Self::PartitionChanged(change) => Some(change.partition),
            Self::IsrRejected(rejection) => Some(rejection.partition),
            _ => None,
        }
    }
}

impl fmt::Display for ControllerEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Founded => f.write_str("founds the quorum"),
            Self::Voting => f.write_str("votes in the quorum"),
            Self::JoinRequested { .. } => f.write_str("asks to become a voter"),
            Self::MembersAppended { members, .. } => write!(f, "appends the {members}"),
            Self::LogSynced { last } => write!(f, "syncs the Raft log up to entry {}", last.index),
            Self::EntryApplied { members: Some(members), .. } => write!(f, "commits the {members}"),
            Self::EntryApplied { entry, members: None } => write!(f, "commits Raft entry {}", entry.index),
            Self::Activated { term, reason } => write!(f, "becomes the active controller in term {term}: {reason}"),
            Self::Resigned { term, reason } => write!(f, "resigns as the active controller of term {term}: {reason}"),
            Self::LeaderLost { leader, term } => {
                write!(f, "seeks an election: it no longer hears from controller {leader}, the leader of term {term}")
            }
            Self::MajorityLost { unreachable, voters, silent_for } => write!(
                f,
                "reaches no majority of the quorum {}: {} {} {} not responded for {}",
                comma_list(voters),
                plural(unreachable.len(), "controller", "controllers"),
                comma_list(unreachable),
                plural(unreachable.len(), "has", "have"),
                seconds(*silent_for)
            ),
            Self::MajorityRegained { after } => {
                write!(f, "reaches a majority of the quorum again, after {}", seconds(*after))
            }
            Self::LeaderTimedOut { term } => write!(f, "asks for a pre-vote against the leader of term {term}"),
            Self::Applied { offset, .. } => write!(f, "commits metadata record {offset}"),
            Self::SnapshotInstalled { next, .. } => write!(f, "installs a metadata snapshot up to offset {next}"),
            Self::BrokerDead { broker_id, reason } => write!(f, "presumes broker {broker_id} dead: {reason}"),
            Self::ClusterChanged(change) => change.fmt(f),
            Self::PartitionChanged(change) => change.fmt(f),
            Self::IsrRejected(rejection) => rejection.fmt(f),
        }
    }
}

impl fmt::Display for QuorumMembers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "voters {}", comma_list(&Vec::from_iter(self.voters.keys())))?;
        if !self.observers.is_empty() {
            write!(f, " and observers {}", comma_list(&Vec::from_iter(self.observers.keys())))?;
        }
        Ok(())
    }
}

impl Event for ControllerEvent {
    fn kind(&self) -> &'static str {
        match self {
            Self::Founded => "quorum-founded",
            Self::LeaderTimedOut { .. } => "leader-timed-out",
            Self::Voting => "controller-voting",
            Self::JoinRequested { .. } => "join-requested",
            Self::MembersAppended { .. } => "members-appended",
            Self::LogSynced { .. } => "raft-log-synced",
            Self::EntryApplied { .. } => "entry-applied",
            Self::Activated { .. } => "controller-activated",
            Self::Resigned { .. } => "controller-resigned",
            Self::Applied { .. } => "record-applied",
            Self::SnapshotInstalled { .. } => "snapshot-installed",
            Self::BrokerDead { .. } => "broker-dead",
            Self::LeaderLost { .. } => "quorum-leader-lost",
            Self::MajorityLost { .. } => "majority-lost",
            Self::MajorityRegained { .. } => "majority-regained",
            Self::ClusterChanged(_) => "cluster-changed",
            Self::PartitionChanged(_) => "partition-changed",
            Self::IsrRejected(_) => "isr-rejected",
        }
    }

    fn digest(&self, into: &mut Digest) {
        match self {
            Self::Founded | Self::Voting | Self::JoinRequested { .. } | Self::MajorityRegained { .. } => {}
            Self::MembersAppended { entry, .. }
            | Self::LogSynced { last: entry }
            | Self::EntryApplied { entry, .. } => {
                into.u64(entry.term);
                into.u64(entry.index);
            }
            Self::Activated { term, .. }
            | Self::Resigned { term, .. }
            | Self::LeaderLost { term, .. }
            | Self::LeaderTimedOut { term } => into.u64(*term),
            Self::Applied { offset, record } => {
                into.i64(offset.0);
                into.bytes(&record.encode());
            }
            Self::SnapshotInstalled { next, digest, .. } => {
                into.i64(next.0);
                into.u64(*digest);
            }
            Self::BrokerDead { broker_id, reason } => {
                into.i64(i64::from(broker_id.0));
                into.u64(u64::from(matches!(reason, FencingReason::SessionExpired { .. })));
            }
            Self::MajorityLost { unreachable, .. } => {
                for voter in unreachable {
                    into.i64(i64::from(voter.0));
                }
            }
            // The records of these changes are hashed where they are applied.
            Self::ClusterChanged(_) | Self::PartitionChanged(_) => {}
            Self::IsrRejected(rejection) => {
                into.i64(i64::from(rejection.sender.0));
                into.i64(i64::from(rejection.reason.code().code()));
            }
        }
    }
}

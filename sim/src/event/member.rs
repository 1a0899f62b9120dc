//! What members of consumer groups asked and were told.

use super::PartitionName;
use protocol::ids::Offset;
use runtime::observe::{Digest, Event};
use std::collections::BTreeMap;

/// What a group remembers of a partition: how far it is, and the text beside it.
pub type CommitValue = (Offset, String);

/// A member of a group, for as long as it is one: whoever comes back is another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupMember {
    /// The group.
    pub group: String,
    /// As which reader its polls are told.
    pub reader: u32,
}

impl GroupMember {
    /// The text beside what this member commits.
    pub fn commit_metadata(&self, attempt: u64) -> String {
        format!("{}.{attempt}", self.reader)
    }

    /// Which of its commits a text stands beside; nothing where it is another's.
    pub fn attempt_of(&self, metadata: &str) -> Option<u64> {
        let (reader, attempt) = metadata.split_once('.')?;
        (reader.parse() == Ok(self.reader)).then(|| attempt.parse().ok())?
    }
}

impl std::fmt::Display for GroupMember {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "member {} of {}", self.reader, self.group)
    }
}

/// One thing that a member asked, did, or was told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberEvent {
    /// Who.
    pub member: GroupMember,
    /// What.
    pub action: MemberAction,
}

/// See [`MemberEvent`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberAction {
    /// Whatever it reads it commits first, and processes it only if that was accepted: at most once.
    CommitsFirst,
    /// It reads these from now on, besides those that it has.
    Assigned {
        /// The id by which its group knows it.
        id: String,
        /// The generation of a classic group, or the member's epoch.
        generation: i32,
        /// Which.
        partitions: Vec<PartitionName>,
    },
    /// It reads these no more.
    Revoked {
        /// Which.
        partitions: Vec<PartitionName>,
        /// They are others' already, as far as it knows.
        lost: bool,
    },
    /// It is about to commit.
    CommitInvoked {
        /// Counted by the member.
        attempt: u64,
        /// The id by which its group knows it.
        id: String,
        /// In which generation or epoch it is.
        generation: i32,
        /// What.
        offsets: BTreeMap<PartitionName, CommitValue>,
    },
    /// The commit was accepted.
    CommitAcknowledged {
        /// As it was invoked.
        attempt: u64,
        /// The latest generation or epoch in which it may have been sent.
        generation: i32,
    },
    /// It is about to ask what the group has committed.
    FetchInvoked {
        /// Counted by the member.
        attempt: u64,
        /// For which partitions.
        partitions: Vec<PartitionName>,
    },
    /// It was told.
    FetchCompleted {
        /// As it was invoked.
        attempt: u64,
        /// What; what is left out was never committed.
        offsets: BTreeMap<PartitionName, CommitValue>,
    },
    /// Its coordinator refuses it, though no other member has its `group.instance.id`.
    Rejected {
        /// The coordinator's error.
        error: String,
    },
    /// It polls no more, because the run ends. Closing its consumer may take seconds.
    StoppedPolling,
    /// It is over: it left, or was never heard of again.
    Ended,
}

impl MemberAction {
    /// The partitions that it is about.
    pub fn partitions(&self) -> Vec<&PartitionName> {
        match self {
            Self::Assigned { partitions, .. }
            | Self::Revoked { partitions, .. }
            | Self::FetchInvoked { partitions, .. } => partitions.iter().collect(),
            Self::CommitInvoked { offsets, .. } | Self::FetchCompleted { offsets, .. } => offsets.keys().collect(),
            Self::CommitsFirst
            | Self::CommitAcknowledged { .. }
            | Self::Rejected { .. }
            | Self::StoppedPolling
            | Self::Ended => Vec::new(),
        }
    }
}

impl Event for MemberEvent {
    fn kind(&self) -> &'static str {
        match self.action {
            MemberAction::CommitsFirst => "member-commits-first",
            MemberAction::Assigned { .. } => "member-assigned",
            MemberAction::Revoked { .. } => "member-revoked",
            MemberAction::CommitInvoked { .. } => "commit-invoked",
            MemberAction::CommitAcknowledged { .. } => "commit-acknowledged",
            MemberAction::FetchInvoked { .. } => "offset-fetch-invoked",
            MemberAction::FetchCompleted { .. } => "offset-fetch-completed",
            MemberAction::Rejected { .. } => "member-refused",
            MemberAction::StoppedPolling => "member-stopped-polling",
            MemberAction::Ended => "member-ended",
        }
    }

    fn digest(&self, into: &mut Digest) {
        into.str(&self.member.group);
        into.u64(u64::from(self.member.reader));
        for partition in self.action.partitions() {
            into.str(&partition.topic);
            into.i64(i64::from(partition.partition.0));
        }
        match &self.action {
            MemberAction::Assigned { generation, .. } => into.i64(i64::from(*generation)),
            MemberAction::Revoked { lost, .. } => into.u64(u64::from(*lost)),
            MemberAction::CommitInvoked { attempt, offsets, .. }
            | MemberAction::FetchCompleted { attempt, offsets } => {
                into.u64(*attempt);
                for (offset, metadata) in offsets.values() {
                    into.i64(offset.0);
                    into.str(metadata);
                }
            }
            MemberAction::CommitAcknowledged { attempt, generation } => {
                into.u64(*attempt);
                into.i64(i64::from(*generation));
            }
            MemberAction::FetchInvoked { attempt, .. } => into.u64(*attempt),
            MemberAction::Rejected { error } => into.str(error),
            MemberAction::CommitsFirst | MemberAction::StoppedPolling | MemberAction::Ended => {}
        }
    }
}

//! Client history of consumer group members: assignments, revocations, offset commits and offset fetches.

use super::{NamedPartition, PartitionName};
use collections::SortedMap;
use protocol::ids::Offset;
use runtime::observe::{Digest, Event};
use std::sync::Arc;

/// A committed offset and its metadata string.
pub type CommitValue = (Offset, String);

/// One incarnation of a consumer group member. A member that restarts gets a new identity.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupMember {
    /// The `group.id` with which the member joins.
    pub group: String,
    /// The reader id under which the member's polls are reported.
    pub reader: u32,
    /// The name of the member's client, such as `consumer 2`.
    pub client: Arc<str>,
}

impl GroupMember {
    /// Returns the offset metadata that this member attaches to a commit attempt.
    pub fn commit_metadata(&self, attempt: u64) -> String {
        format!("{}.{attempt}", self.reader)
    }

    /// Returns the commit attempt encoded in offset metadata, or `None` if another member wrote it.
    pub fn attempt_of(&self, metadata: &str) -> Option<u64> {
        let (reader, attempt) = metadata.split_once('.')?;
        (reader.parse() == Ok(self.reader)).then(|| attempt.parse().ok())?
    }
}

impl std::fmt::Display for GroupMember {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} of group {}", self.client, self.group)
    }
}

/// An operation or state change of one group member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberEvent {
    /// The member that emitted the event.
    pub member: GroupMember,
    /// The operation or state change.
    pub action: MemberAction,
}

/// The payload of a [`MemberEvent`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberAction {
    /// The member uses at-most-once delivery: it commits polled records first, and processes them only if the commit
    /// succeeds.
    CommitsFirst,
    /// The member is a static one. It reports that before it joins.
    Static {
        /// Its `group.instance.id`.
        instance: String,
    },
    /// The client library counts a record as consumed, although the application has not processed it. The library commits
    /// on delivery, or has given up on a handler that fails.
    Passed {
        /// The record's partition.
        from: NamedPartition,
        /// The record's offset.
        offset: Offset,
    },
    /// The member was assigned partitions, in addition to those that it already owns.
    Assigned {
        /// The member id under which the assignment was received.
        id: String,
        /// The generation of a classic group, or the member epoch.
        generation: i32,
        /// The newly assigned partitions.
        partitions: Vec<PartitionName>,
    },
    /// The member stopped consuming partitions, which were revoked or lost.
    Revoked {
        /// The partitions that it no longer owns.
        partitions: Vec<PartitionName>,
        /// Whether the partitions were lost, not revoked: other members may already own them.
        lost: bool,
    },
    /// The member is about to commit offsets.
    CommitInvoked {
        /// The attempt number, counted per member.
        attempt: u64,
        /// The member id that the commit request carries.
        id: String,
        /// The member's current generation or member epoch.
        generation: i32,
        /// The offsets to commit.
        offsets: SortedMap<PartitionName, CommitValue>,
    },
    /// The offset commit succeeded.
    CommitAcknowledged {
        /// The attempt number from `CommitInvoked`.
        attempt: u64,
        /// The latest generation or member epoch in which the request may have been sent.
        generation: i32,
    },
    /// The member is about to fetch the group's committed offsets.
    FetchInvoked {
        /// The attempt number, counted per member.
        attempt: u64,
        /// The partitions whose offsets are requested.
        partitions: Vec<PartitionName>,
    },
    /// The offset fetch succeeded.
    FetchCompleted {
        /// The attempt number from `FetchInvoked`.
        attempt: u64,
        /// The committed offsets. A partition without a committed offset is absent.
        offsets: SortedMap<PartitionName, CommitValue>,
    },
    /// The coordinator rejected the member, although no other member uses its `group.instance.id`.
    Rejected {
        /// The coordinator's error.
        error: String,
    },
    /// A fault has paused the member's process.
    Paused,
    /// The member's process runs again.
    Resumed,
    /// The member stopped polling because the run is ending. Closing its consumer may take seconds.
    StoppedPolling,
    /// The member terminated: it left the group or crashed.
    Ended,
}

impl MemberAction {
    /// Returns the partitions that the action refers to.
    pub fn partitions(&self) -> Vec<&PartitionName> {
        match self {
            Self::Assigned { partitions, .. }
            | Self::Revoked { partitions, .. }
            | Self::FetchInvoked { partitions, .. } => partitions.iter().collect(),
            Self::CommitInvoked { offsets, .. } | Self::FetchCompleted { offsets, .. } => offsets.keys().collect(),
            Self::CommitsFirst
            | Self::Passed { .. }
            | Self::CommitAcknowledged { .. }
            | Self::Rejected { .. }
            | Self::Static { .. }
            | Self::Paused
            | Self::Resumed
            | Self::StoppedPolling
            | Self::Ended => Vec::new(),
        }
    }
}

impl Event for MemberEvent {
    fn kind(&self) -> &'static str {
        match self.action {
            MemberAction::CommitsFirst => "member-commits-first",
            MemberAction::Passed { .. } => "member-passed",
            MemberAction::Assigned { .. } => "member-assigned",
            MemberAction::Revoked { .. } => "member-revoked",
            MemberAction::CommitInvoked { .. } => "commit-invoked",
            MemberAction::CommitAcknowledged { .. } => "commit-acknowledged",
            MemberAction::FetchInvoked { .. } => "offset-fetch-invoked",
            MemberAction::FetchCompleted { .. } => "offset-fetch-completed",
            MemberAction::Rejected { .. } => "member-refused",
            MemberAction::Static { .. } => "member-is-static",
            MemberAction::Paused => "member-paused",
            MemberAction::Resumed => "member-resumed",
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
            MemberAction::Passed { offset, .. } => into.i64(offset.0),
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
            // The hash covers the response's error code as a network event.
            MemberAction::Rejected { error: _ } => {}
            MemberAction::Static { instance } => into.str(instance),
            MemberAction::Paused | MemberAction::Resumed => {}
            MemberAction::CommitsFirst | MemberAction::StoppedPolling | MemberAction::Ended => {}
        }
    }
}

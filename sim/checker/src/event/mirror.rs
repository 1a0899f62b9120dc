//! Pure. What the copier of a mirror reports to its operator.

use protocol::ids::PartitionIndex;
use runtime::observe::{Digest, Event};
use std::time::Duration;

/// A simulated cluster is both the source and the target. This precedes the names of mirrors and of their groups.
pub const MIRROR_PREFIX: &str = "copy-";
/// The group whose consumer moves to a mirror. It commits in the source only after it has in the target, and only offset 0.
pub const MOVED_GROUP: &str = "moved";
/// The metadata of that consumer's commits in the target, which distinguishes them from a copier's.
pub const MOVED_METADATA: &str = "by the consumer";

/// The result of an attempt to promote a mirror.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorEvent {
    /// The name of the mirror.
    pub topic: String,
    /// How long the attempt has taken.
    pub took: Duration,
    /// What the copier claims.
    pub claim: MirrorClaim,
}

/// What a copier says about a mirror. Only `Complete` can come while faults go on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MirrorClaim {
    /// It has all records of an idle source, and is promoted.
    Complete,
    /// The source's topic was deleted, and perhaps created again.
    SourceDeleted,
    /// The source has lost records of this partition.
    Diverged(PartitionIndex),
    /// The source has deleted records of this partition before they were copied, and the mirror's start does not follow.
    Overtaken(PartitionIndex),
    /// The source has compacted records of this partition before they were copied.
    MissedTombstones(PartitionIndex),
    /// It has failed with this message.
    Failed(String),
}

impl Event for MirrorEvent {
    fn kind(&self) -> &'static str {
        match self.claim {
            MirrorClaim::Complete => "mirror-promoted",
            _ => "mirror-stopped",
        }
    }

    fn digest(&self, into: &mut Digest) {
        into.str(&self.topic);
    }
}

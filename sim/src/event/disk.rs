//! What happens to the disks of a node while its process is down, or is copied from them.

use protocol::ids::TopicPartition;
use runtime::observe::Digest;
use std::fmt;

/// What became of a node's disks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskChange {
    /// One of several log directories is gone, with the logs of these partitions.
    DirectoryLost(Vec<TopicPartition>),
    /// A backup was made of the disks with partitions.
    PartitionsBackedUp,
    /// The disks with partitions hold what the last backup does.
    PartitionsRestored,
    /// The disks with partitions are those of this node: of another one, or its own again.
    SwappedWith(i32),
    /// A controller's disk is gone, and it has an empty one.
    MetadataLost,
    /// A controller's disk holds what it did at an earlier time.
    MetadataRestored,
}

impl DiskChange {
    pub(super) fn digest(&self, into: &mut Digest) {
        into.str(&self.to_string());
    }
}

impl fmt::Display for DiskChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DirectoryLost(partitions) => write!(f, "lost a log directory with {} partitions", partitions.len()),
            Self::PartitionsBackedUp => f.write_str("has a backup of its partitions"),
            Self::PartitionsRestored => f.write_str("has its partitions restored from the backup"),
            Self::SwappedWith(other) => write!(f, "has the disks of {other}"),
            Self::MetadataLost => f.write_str("has an empty metadata disk"),
            Self::MetadataRestored => f.write_str("has its metadata restored from a backup"),
        }
    }
}

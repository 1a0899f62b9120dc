//! Disk events: changes to the disks of a stopped node, and backups of a node's disks.

use protocol::ids::TopicPartition;
use runtime::observe::Digest;
use std::fmt;

/// A change to a node's disks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskChange {
    /// One of several log directories was lost, with the logs of these partitions.
    DirectoryLost(Vec<TopicPartition>),
    /// The data disks were backed up.
    PartitionsBackedUp,
    /// The data disks were restored from the last backup.
    PartitionsRestored,
    /// The data disks were swapped with those of this node, or swapped back.
    SwappedWith(i32),
    /// A controller's metadata disk was replaced with an empty one.
    MetadataLost,
    /// A controller's metadata disk was restored from a backup.
    MetadataRestored,
}

impl DiskChange {
    pub(super) fn digest(&self, into: &mut Digest) {
        match self {
            Self::DirectoryLost(partitions) => {
                into.u64(0);
                for tp in partitions {
                    into.bytes(tp.topic_id.0.as_bytes());
                    into.i64(i64::from(tp.partition.0));
                }
            }
            Self::PartitionsBackedUp => into.u64(1),
            Self::PartitionsRestored => into.u64(2),
            Self::SwappedWith(other) => {
                into.u64(3);
                into.i64(i64::from(*other));
            }
            Self::MetadataLost => into.u64(4),
            Self::MetadataRestored => into.u64(5),
        }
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

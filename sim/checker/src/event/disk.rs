//! Disk events: changes to the disks of a stopped node, and backups of a node's disks.

use protocol::ids::{Offset, TopicPartition};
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
    /// A controller lost its metadata log, or the whole disk.
    MetadataLost,
    /// A controller's metadata disk was restored from a backup.
    MetadataRestored,
    /// A bit flipped in a controller's metadata log, which may lose its last entries.
    MetadataCorrupted,
    /// A bit flipped in the file at this path, which holds no records.
    FileCorrupted(String),
    /// An operator corrected the partition's `partition.metadata`, for which the batch at this offset counted as corrupt.
    TopicIdCorrected(TopicPartition, Offset),
    /// The broker cannot prove that its logs of these partitions are complete, although they are.
    ProofLost(Vec<TopicPartition>),
    /// The broker creates the partition's log anew, while the old one is on a disk that may return.
    LogLeftBehind(TopicPartition),
    /// The broker uses the partition's log in another log directory than before its restart.
    SecondLogUsed(TopicPartition),
}

fn digest_partitions(kind: u64, partitions: &[TopicPartition], into: &mut Digest) {
    into.u64(kind);
    for tp in partitions {
        into.bytes(tp.topic_id.0.as_bytes());
        into.i64(i64::from(tp.partition.0));
    }
}

impl DiskChange {
    pub(super) fn digest(&self, into: &mut Digest) {
        match self {
            Self::DirectoryLost(partitions) => digest_partitions(0, partitions, into),
            Self::PartitionsBackedUp => into.u64(1),
            Self::PartitionsRestored => into.u64(2),
            Self::SwappedWith(other) => {
                into.u64(3);
                into.i64(i64::from(*other));
            }
            Self::MetadataLost => into.u64(4),
            Self::MetadataRestored => into.u64(5),
            Self::MetadataCorrupted => into.u64(6),
            Self::FileCorrupted(path) => into.str(path),
            Self::ProofLost(partitions) => digest_partitions(7, partitions, into),
            Self::LogLeftBehind(tp) => digest_partitions(8, &[*tp], into),
            Self::SecondLogUsed(tp) => digest_partitions(9, &[*tp], into),
            Self::TopicIdCorrected(tp, _) => digest_partitions(10, &[*tp], into),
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
            Self::MetadataLost => f.write_str("has lost its metadata log"),
            Self::MetadataRestored => f.write_str("has its metadata restored from a backup"),
            Self::MetadataCorrupted => f.write_str("may have lost the end of its metadata log"),
            Self::FileCorrupted(path) => write!(f, "has a flipped bit in {path}"),
            Self::TopicIdCorrected(..) => f.write_str("has the right topic id in a log again"),
            Self::ProofLost(partitions) => write!(f, "cannot prove that {} logs are complete", partitions.len()),
            Self::LogLeftBehind(_) => f.write_str("creates a log anew that is on a missing disk"),
            Self::SecondLogUsed(_) => f.write_str("uses its other log of a partition"),
        }
    }
}

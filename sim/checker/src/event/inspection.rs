//! Pure. What the simulator finds when it looks at a running node from outside. A node that forgets to clean up emits
//! no event about it, so only an inspection shows what it has left behind. Nor does an event show what a node has synced.

use super::{DirectoryImage, Promise};
use protocol::ids::{Offset, TopicPartition};
use storage::inspection::DerivedState;

/// The result of one look at a node.
#[derive(Clone, Debug)]
pub enum Inspection {
    /// The directories on those disks of a broker that have not failed.
    Disks(Vec<InspectedDirectory>),
    /// What a broker keeps in memory for its clients.
    Memory(MemoryCounts),
    /// The files of a controller.
    MetadataLog {
        /// The paths of the segments, oldest first.
        segments: Vec<String>,
        /// The checksum of the snapshot, if there is one.
        snapshot_crc: Option<u32>,
    },
    /// A log right after a pass of the cleaner.
    CompactedLog {
        /// The log's partition.
        tp: TopicPartition,
        /// The offset below which the broker takes the log as clean.
        first_dirty: Offset,
        /// The contents of each segment, in order.
        segments: Vec<Vec<u8>>,
    },
    /// A node at an instant at which it relies on durable state.
    Promise(Promise),
    /// A log right after a change that has rewritten what it derives from its batches.
    RewrittenLog {
        /// The log's partition, if the ledger follows this log. It does not follow a second one on the same broker.
        in_use: Option<TopicPartition>,
        /// What the log has derived.
        state: DerivedState,
        /// Its files.
        log: DirectoryImage,
    },
}

/// A directory within a log directory.
#[derive(Clone, Debug, Default)]
pub struct InspectedDirectory {
    /// The path of the log directory.
    pub disk: String,
    /// A name such as `orders-0`, or one that ends with `-delete`, `-future` or `-stray`.
    pub name: String,
    /// The names of the files, sorted.
    pub files: Vec<String>,
    /// The partition whose replica uses the directory, if there is one.
    pub used_by: Option<TopicPartition>,
    /// The base offset and the bytes of each segment. Only the logs of compacted topics are measured.
    pub segment_sizes: Vec<(Offset, usize)>,
}

/// The sizes of a broker's tables.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemoryCounts {
    /// The producer ids, counted once for each replica that has their state.
    pub producer_ids: usize,
    /// The fetch sessions of consumers and followers (KIP-227).
    pub fetch_sessions: usize,
    /// The share sessions (KIP-932).
    pub share_sessions: usize,
}

/// Returns the base offset of a segment, given the name of its `.log` file.
pub fn segment_base(file: &str) -> Option<Offset> {
    file.strip_suffix(".log")?.parse().ok().map(Offset)
}

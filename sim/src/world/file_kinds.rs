//! Pure. Every kind of file that a node writes, and what the simulator may do to it.

/// The part that a file has in a node's state, which determines the consequences of its corruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// Record batches. A corrupt one counts as data loss.
    Segment,
    /// An index that the broker rebuilds from its segment.
    Index,
    /// Producer state, which the broker can rebuild only while it has all records.
    ProducerSnapshot,
    /// A second source for values without a checksum, which is lost or corrupt only while the first one is intact.
    CrossCheck,
    /// The topic id, without which the log does not open. That counts as data loss.
    TopicId,
    /// A file of a log directory that has a checksum, and counts as missing if it is corrupt.
    Checkpoint {
        /// Whether its loss only costs recovery work.
        may_be_lost: bool,
    },
    /// The proof of a clean shutdown. Without it the broker counts as crashed.
    CleanShutdown,
    /// The owner and the id of a disk. The node may refuse to start.
    Identity,
    /// The state of a controller, which may refuse to start.
    Quorum,
    /// A file that is never corrupted, for this reason.
    Spared(&'static str),
}

use FileKind::{Checkpoint, CleanShutdown, CrossCheck, Identity, Index, ProducerSnapshot, Quorum, Segment, Spared};

const MARKER: FileKind = Spared("the file only marks a state by its name");
const UNUSED: FileKind = Spared("the next start deletes the file without reading it");

/// The kinds by file name, or by the end of the name if it starts with `*`.
const TABLE: &[(&str, FileKind)] = &[
    ("*.log", Segment),
    ("*.index", Index),
    ("*.timeindex", Index),
    ("*.txnindex", Index),
    ("*.snapshot", ProducerSnapshot),
    ("*.txnchecksum", CrossCheck),
    ("*.gapindex", CrossCheck),
    ("leader-epoch-checkpoint", CrossCheck),
    ("partition.metadata", FileKind::TopicId),
    ("recovery-point-offset-checkpoint", Checkpoint { may_be_lost: true }),
    ("recovery-point-offset-checkpoint.copy", Checkpoint { may_be_lost: false }),
    ("replication-offset-checkpoint", Checkpoint { may_be_lost: true }),
    ("log-start-offset-checkpoint", Checkpoint { may_be_lost: false }),
    ("cleaner-offset-checkpoint", Checkpoint { may_be_lost: false }),
    ("topic-id-checkpoint", Checkpoint { may_be_lost: true }),
    ("metadata-checkpoint", Checkpoint { may_be_lost: false }),
    ("quorum-identity", Checkpoint { may_be_lost: false }),
    (".kafka_cleanshutdown", CleanShutdown),
    ("meta.properties", Identity),
    ("*.raft", Quorum),
    ("snapshot", Quorum),
    ("newest-segment", Quorum),
    ("voters", Quorum),
    (".lock", MARKER),
    ("compacted", MARKER),
    ("placeholder", Spared("a corrupt line is read as that of an earlier version, which unit tests cover")),
    ("*truncated", MARKER),
    ("unrecovered", MARKER),
    ("*.compaction", MARKER),
    ("*.journal", MARKER),
    ("gregor-journal", Spared("damage counts as that of the segments which lack the bytes, and unit tests cover it")),
    ("*.cleaned", UNUSED),
    ("*.deleted", UNUSED),
    ("*.tmp", UNUSED),
    ("*.swap", Spared("the next start renames the file, which is then one of the other kinds")),
    ("controller-addresses", Spared("a broker also asks its bootstrap servers, and skips what it cannot read")),
    ("bootstrap.properties", Spared("it matters only to a controller with an empty log, which others vouch for")),
    ("reserved-space", Spared("nothing reads the file")),
];

/// Returns whether `path` is a segment with entries in the journal, whose replay would undo a corruption.
pub fn is_journaled(path: &str, all_paths: &[String]) -> bool {
    let Some((directory, name)) = path.rsplit_once('/') else { return false };
    let tag_of =
        |other: &String| storage::journal::JournalTag::parse(other.strip_prefix(directory)?.strip_prefix('/')?);
    all_paths.iter().filter_map(tag_of).any(|tag| crate::event::segment_base(name) == Some(tag.segment))
}

impl FileKind {
    /// Returns the kind of the file at `path`, if the table has it.
    pub fn of(path: &str) -> Option<Self> {
        let name = path.rsplit_once('/').map_or(path, |(_, name)| name);
        let is_match = |pattern: &str| pattern.strip_prefix('*').map_or(pattern == name, |end| name.ends_with(end));
        TABLE.iter().find(|(pattern, _)| is_match(pattern)).map(|(_, kind)| *kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kind_follows_from_whole_name_or_last_extension() {
        assert_eq!(FileKind::of("orders-0/00000000000000000007.snapshot"), Some(ProducerSnapshot));
        assert_eq!(FileKind::of("__cluster_metadata-0/snapshot"), Some(Quorum));
        assert_eq!(FileKind::of("orders-0/00000000000000000007.index.deleted"), Some(UNUSED));
        assert_eq!(FileKind::of("orders-0/new-kind"), None);
    }
}

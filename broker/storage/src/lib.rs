//! Log storage: one partition's log on disk, in Kafka's file formats.
//!
//! A [`log::Log`] appends, reads, truncates, rolls and recovers one partition's records. It treats a batch as a 61-byte
//! header and opaque bytes. Apart from transaction markers, only the [`cleaner`] and lookups by timestamp decode
//! records, without the log's lock. The log makes no replication decisions (leadership, high watermark): the broker
//! does, and calls it under the partition's lock. An fsync is returned as a future, which is created under that lock
//! and awaited outside it.
//!
//! # Data without a checksum
//!
//! Bytes without a verified checksum never decide a deletion, a truncation or an election alone, and never make another
//! broker panic. A batch's CRC covers its records and its header from the attributes on. Producer snapshots have
//! Kafka's checksum. gregor adds one to these files:
//!
//! - The four offset [`checkpoint`] files. A file that fails the check counts as missing. Kafka's files are trusted.
//! - `partition.metadata`. The log then fails to open, and its replica leaves the ISR. Kafka's file has no checksum and
//!   is trusted.
//! - `leader-epoch-checkpoint`. Without it, the whole log is verified and the file is rebuilt.
//! - `.txnindex`, in `.txnchecksum`. The index is then rebuilt.
//! - `.gapindex`, in each entry. The entry is then ignored.
//! - The [`journal`], in each round. A log that lacks the records of such a round is damaged, if a later round has more.
//!
//! Everything else is compared with a second source:
//!
//! | Field or file | Second source | On a mismatch |
//! |---|---|---|
//! | Batch length and magic | The CRC, which fails over any other range | The batch is corrupt |
//! | Base offset | The neighbouring batches and segments; next to a gap, `.gapindex` | The batch is corrupt |
//! | Base offset of the last batch | Producer snapshot, recovery point, `.gapindex` file | The batch is corrupt |
//! | Leader epoch of a batch | The neighbouring batches, `leader-epoch-checkpoint` | The batch is corrupt |
//! | Offsets and epochs from the leader | The previous batch, the leader's high watermark | The follower rejects them |
//! | Log end offset at a clean start | The offset of the last producer snapshot | The last segment is validated |
//! | End offset of a `.swap` segment | The base offset of the next segment | It replaces no other segment |
//! | `.index` | The batch at the entry's position | The segment is scanned |
//! | Last entry of `.timeindex` | Its batch, and the end of the segment | The larger timestamp counts |
//! | Offset in an entry of `.timeindex` | The previous entry | A lookup starts at the lower one |
//! | Name and length of a segment | Its batches, the next segment, the recovery point | The range is damaged |
//! | `meta.properties` | The configuration and the metadata | No start, or the disk counts as new |
//! | `.kafka_cleanshutdown` | The broker epoch in the metadata, the ends of the logs | The replicas leave the ISR |
//!
//! A marker file counts by its name, and a corrupt line in `placeholder` makes it last longer. The other entries of `.timeindex` affect only lookups by
//! timestamp.
//!
//! **Limitations.** These go undetected:
//!
//! - A base offset that moves within a gap whose `.gapindex` entries were never written: in a segment from Kafka, or in
//!   the active segment of a follower that crashed while it replicated compacted records.
//! - In a compacted log, a misdirected write that puts later batches exactly in the place of earlier ones.
//! - A batch's leader epoch that changes but stays in order, above the recovery point. The epoch then starts one
//!   batch earlier or later on this replica. That is beyond the fault model, like all damage there.
//! - A `.timeindex` that is cut off between two entries, if the segment ends with timestamps no larger than the last
//!   remaining entry's. Retention may then delete the segment early.
//! - A wrong end offset of a `.swap` segment that Kafka wrote, if Kafka had begun to delete the old segments.
//! - In a replay of the producer state, a header's timestamp, or a base offset that moves without overlapping a batch.

mod batch_reader;
mod durability;
mod gap_index;
mod index;
mod markers;
mod offset_index;
pub mod placeholder;
mod recovery;
mod retention;
mod scanner;
mod segment;
mod stray;
mod time_index;
mod transaction_index;

pub mod checkpoint;
pub mod cleaner;
pub mod config;
pub mod directory;
pub mod error;
pub mod event;
pub mod inspection;
pub mod journal;
pub mod leader_epochs;
pub mod log;
pub mod producer_state;
pub mod remote;

pub use checkpoint::Checkpoint;
pub use cleaner::{CleanError, CleanedSegment, CleanerConfig, LogCompaction, policy::CleanableRange};
pub use config::{LogConfig, TieringConfig};
pub use directory::StrayKind;
pub use durability::SyncTask;
pub use error::{AppendError, LogError, ReadError};
pub use leader_epochs::{EpochEndOffset, EpochEntry, LeaderEpochs};
pub use log::{DeletedFiles, Log, LogAppendInfo, LogSlice, RecoveryMode};
pub use producer_state::{AbortedTransaction, ProducerState};
pub use stray::StrayCopy;

//! Log storage: one partition's log on disk, in Kafka's file formats.
//!
//! A [`log::Log`] appends, reads, truncates, rolls and recovers one partition's records. It treats a batch as a 61-byte
//! header and opaque bytes. Apart from transaction markers, only the [`cleaner`] and lookups by timestamp decode
//! records, without the log's lock. The log makes no replication decisions (leadership, high watermark): the broker
//! does, and calls it under the partition's lock. An fsync is returned as a future, which is created under that lock
//! and awaited outside it.

mod batch_reader;
mod durability;
mod gap_index;
mod index;
mod offset_index;
mod recovery;
mod retention;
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
pub mod leader_epochs;
pub mod log;
pub mod producer_state;

pub use checkpoint::Checkpoint;
pub use cleaner::{CleanError, CleanedSegment, CleanerConfig, LogCompaction, policy::CleanableRange};
pub use config::LogConfig;
pub use durability::SyncTask;
pub use error::{AppendError, LogError, ReadError};
pub use leader_epochs::{EpochEndOffset, EpochEntry, LeaderEpochs};
pub use log::{DeletedFiles, Gap, Log, LogAppendInfo, LogSlice, RecoveryMode};
pub use producer_state::{AbortedTransaction, ProducerState};
pub use stray::StrayCopy;

//! Pure. Producer state snapshots: `<offset>.snapshot`, in Kafka's format version 1.
//!
//! ```text
//! version i16 | crc u32 over what follows | count i32 | entries
//! entry: producer id i64, epoch i16, last sequence i32, last offset i64, offset delta i32, timestamp i64,
//!        coordinator epoch i32, transaction's first offset i64
//! ```
//!
//! Kafka's entry holds only the last batch. gregor stores all retained batches in a trailer, which the CRC covers and
//! Kafka's reader ignores, so duplicate detection is unchanged by a restart. A file without the trailer is read as
//! Kafka reads it.
//!
//! The trailer ends with the completed transactions whose markers were not known to be replicated. Kafka forgets them,
//! so that after a restart its last stable offset may pass a transaction whose marker can still be truncated.
//!
//! ```text
//! trailer: "gregor" | for each entry a count u8, then batches: last sequence i32, last offset i64, offset delta i32,
//!          timestamp i64 | to the end of the file: transaction's first offset i64, marker's offset i64
//! ```
//!
//! Source: `ProducerStateManager.writeSnapshot`, `ProducerSnapshot.json`.

use super::{BATCHES_RETAINED, BatchMetadata, ProducerEntry, ProducerState, RecentBatches, is_expired};
use bytes::{Buf, BufMut};
use protocol::{
    ids::{CoordinatorEpoch, Offset, ProducerEpoch, ProducerId, Sequence, WallMillis},
    record_batch::crc32c,
};
use runtime::mutant;

const VERSION: i16 = 1;
const CRC_AT: usize = 2;
const ENTRIES_AT: usize = 6;
const ENTRY_BYTES: usize = 46;
const BATCH_BYTES: usize = 24;
const TRAILER: &[u8] = b"gregor";

/// The reason why a snapshot file is invalid. Recovery deletes the file, and falls back to an older snapshot or the
/// log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The file is incomplete.
    #[error("the snapshot is truncated")]
    Truncated,
    /// The file has an unsupported format version.
    #[error("unsupported snapshot version {0}")]
    Version(i16),
    /// The checksum does not match.
    #[error("CRC mismatch: stored {stored:#010x}, computed {computed:#010x}")]
    Crc {
        /// The CRC stored in the file.
        stored: u32,
        /// The CRC computed from the contents.
        computed: u32,
    },
}

impl ProducerState {
    /// Encodes this state as a snapshot file, which is to be named after [`Self::end_offset`].
    #[mutant("snapshot-forgets-coordinator-epoch", entry.coordinator_epoch => CoordinatorEpoch::UNKNOWN)]
    pub fn encode_snapshot(&self) -> Vec<u8> {
        let mut file = Vec::with_capacity(ENTRIES_AT + 4 + self.producers.len() * (ENTRY_BYTES + 1) + TRAILER.len());
        file.put_i16(VERSION);
        file.put_u32(0);
        file.put_i32(i32::try_from(self.producers.len()).expect("the producer count fits an i32"));
        for (producer_id, entry) in &self.producers {
            let last = entry.last_batch().unwrap_or(&BatchMetadata::NONE);
            file.put_i64(producer_id.0);
            file.put_i16(entry.producer_epoch.0);
            file.put_i32(last.last_sequence.0);
            file.put_i64(last.last_offset.0);
            file.put_i32(last.offset_delta);
            file.put_i64(entry.last_timestamp.0);
            file.put_i32(entry.coordinator_epoch.0);
            file.put_i64(entry.transaction_first_offset.unwrap_or(Offset::UNKNOWN).0);
        }
        if !self.is_empty() {
            self.encode_trailer(&mut file);
        }
        let crc = crc32c(&file[ENTRIES_AT..]);
        file[CRC_AT..ENTRIES_AT].copy_from_slice(&crc.to_be_bytes());
        file
    }

    fn encode_trailer(&self, file: &mut Vec<u8>) {
        file.put_slice(TRAILER);
        for entry in self.producers.values() {
            let batches = entry.batches.as_slice();
            file.put_u8(batches.len() as u8);
            for batch in batches {
                file.put_i32(batch.last_sequence.0);
                file.put_i64(batch.last_offset.0);
                file.put_i32(batch.offset_delta);
                file.put_i64(batch.timestamp.0);
            }
        }
        for (first_offset, last_offset) in &self.unreplicated {
            file.put_i64(first_offset.0);
            file.put_i64(last_offset.0);
        }
    }

    /// Decodes a snapshot that was taken at `end_offset`, omitting the producers that have expired since.
    ///
    /// # Errors
    /// If the file is torn, corrupt or of an unsupported version.
    pub fn decode_snapshot(
        file: &[u8],
        end_offset: Offset,
        now: WallMillis,
        expiration_ms: i64,
    ) -> Result<Self, SnapshotError> {
        let mut rest = file;
        let version = rest.try_get_i16().map_err(|_| SnapshotError::Truncated)?;
        if version != VERSION {
            return Err(SnapshotError::Version(version));
        }
        let stored = rest.try_get_u32().map_err(|_| SnapshotError::Truncated)?;
        let computed = crc32c(rest);
        if stored != computed {
            return Err(SnapshotError::Crc { stored, computed });
        }
        let count = rest.try_get_i32().map_err(|_| SnapshotError::Truncated)?;
        let count = usize::try_from(count).map_err(|_| SnapshotError::Truncated)?;
        if rest.len() / ENTRY_BYTES < count {
            return Err(SnapshotError::Truncated);
        }
        let mut entries: Vec<_> = (0..count).map(|_| decode_entry(&mut rest)).collect();
        let mut state = Self::new(end_offset);
        if rest.starts_with(TRAILER) {
            rest.advance(TRAILER.len());
            for (_, entry) in &mut entries {
                decode_recent_batches(&mut rest, entry)?;
            }
            while let (Ok(first_offset), Ok(last_offset)) = (rest.try_get_i64(), rest.try_get_i64()) {
                state.unreplicated.insert(Offset(first_offset), Offset(last_offset));
            }
        }
        state.producers.extend(entries.into_iter().filter(|(_, entry)| !is_expired(entry, now, expiration_ms)));
        // Only the entries that were kept count, because a file may repeat a producer id.
        for (producer_id, entry) in &state.producers {
            state.ongoing.extend(entry.transaction_first_offset.map(|first_offset| (first_offset, *producer_id)));
        }
        state.assert_invariants();
        Ok(state)
    }
}

/// Decodes one entry. The caller has checked that `rest` is long enough.
fn decode_entry(rest: &mut &[u8]) -> (ProducerId, ProducerEntry) {
    let producer_id = ProducerId(rest.get_i64());
    let producer_epoch = ProducerEpoch(rest.get_i16());
    let last_sequence = Sequence(rest.get_i32());
    let last_offset = Offset(rest.get_i64());
    let offset_delta = rest.get_i32();
    let last_timestamp = WallMillis(rest.get_i64());
    let coordinator_epoch = CoordinatorEpoch(rest.get_i32());
    let first_offset = Offset(rest.get_i64());
    let mut batches = RecentBatches::EMPTY;
    if last_offset.0 >= 0 {
        batches.push(BatchMetadata { last_sequence, last_offset, offset_delta, timestamp: last_timestamp });
    }
    let transaction_first_offset = (first_offset.0 >= 0).then_some(first_offset);
    let entry = ProducerEntry { producer_epoch, coordinator_epoch, last_timestamp, transaction_first_offset, batches };
    (producer_id, entry)
}

fn decode_recent_batches(rest: &mut &[u8], entry: &mut ProducerEntry) -> Result<(), SnapshotError> {
    let count = usize::from(rest.try_get_u8().map_err(|_| SnapshotError::Truncated)?);
    if count > BATCHES_RETAINED || rest.len() < count * BATCH_BYTES {
        return Err(SnapshotError::Truncated);
    }
    entry.batches = RecentBatches::EMPTY;
    for _ in 0..count {
        entry.batches.push(BatchMetadata {
            last_sequence: Sequence(rest.get_i32()),
            last_offset: Offset(rest.get_i64()),
            offset_delta: rest.get_i32(),
            timestamp: WallMillis(rest.get_i64()),
        });
    }
    Ok(())
}

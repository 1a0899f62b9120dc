//! Damage: the ranges of a log that fail verification, or whose files are lost.
//!
//! Damage never removes synced bytes. A read of a damaged range fails until the broker has rebuilt the log from intact
//! copies, and [`Log::replace_with`] has swapped it in.
//!
//! The producer state and the transaction indexes of a running log are unaffected by later damage. If they have to be
//! derived from damaged batches, at startup or in a truncation, the log is *read-only*: it rejects appends and
//! `read_committed` consumers, and stores nothing that it has derived. The log stays writable if the damage is in closed,
//! synced segments, whose stored state then applies. If a transaction is open at the end of such a segment, that needs the
//! segment's `.txnchecksum` file, which only one with markers has.

use super::{Log, LogSlice};
use crate::{
    directory,
    error::{LogError, ReadError},
    gap_index::GapIndex,
    index::partition_point,
    leader_epochs::LeaderEpochs,
    markers::Marker,
    offset_index::OffsetIndex,
    producer_state::ProducerState,
    recovery,
    scanner::{BatchConstraints, Found, SegmentFacts, SegmentScanner},
    segment::{Damage, file_order},
};
use bytes::BytesMut;
use protocol::{
    ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, WallMillis},
    record_batch::{BatchHeader, empty_batch},
};
use runtime::disk::{Disk, File};
use std::{io, ops::Range, sync::Arc};

/// The base sequence of a [`hole_batch`]. Any other batch without a producer has -1, or in a mirror a leader epoch.
const HOLE_SEQUENCE: Sequence = Sequence(-2);

/// Returns the batch that takes the last offset of records that an operator has given up. It is empty, so consumers
/// skip it, and it tells the cleaner of every replica that transaction markers may be missing before it.
pub fn hole_batch(offset: Offset, leader_epoch: LeaderEpoch) -> BytesMut {
    empty_batch(&BatchHeader {
        base_offset: offset,
        batch_length: 0,
        leader_epoch,
        magic: 2,
        crc: 0,
        attributes: 0,
        last_offset_delta: 0,
        base_timestamp: WallMillis(-1),
        max_timestamp: WallMillis(-1),
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch(-1),
        base_sequence: HOLE_SEQUENCE,
        record_count: 0,
    })
}

/// Returns whether this is a [`hole_batch`]. A batch that the cleaner has emptied may look like one, which only makes
/// the cleaner keep more.
pub(crate) fn is_hole(header: &BatchHeader) -> bool {
    header.record_count == 0 && !header.has_producer_id() && header.base_sequence == HOLE_SEQUENCE
}

/// The verification of one segment, which runs without the log's lock.
pub struct SegmentScrub {
    disk: Disk,
    file: File,
    stem: Arc<str>,
    size: u64,
    offsets: Range<Offset>,
    has_gaps: bool,
    /// Whether offsets after the last batch are lost, rather than removed by compaction.
    ends_with_batch: bool,
    gap_index: GapIndex,
    /// The positions in the offset index, unless they are in its file.
    indexed: Option<Vec<u64>>,
    known: Vec<Damage>,
    epochs: LeaderEpochs,
}

/// The result of a [`SegmentScrub`], for [`Log::record_damage`].
pub struct ScrubResult {
    /// The offsets of the segment.
    pub offsets: Range<Offset>,
    damage: Vec<Damage>,
}

impl SegmentScrub {
    /// Reads the whole segment. Blocks. The result is meaningless if the log is truncated or compacted meanwhile.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn run(self) -> Result<ScrubResult, LogError> {
        let failed = |error: io::Error| LogError::io("read", format!("{}.log", self.stem), error);
        let size = readable_size(&self.file, self.size).map_err(failed)?;
        let Range { start, end } = self.offsets;
        let mut indexed =
            self.indexed.unwrap_or_else(|| OffsetIndex::read_positions(&self.disk, &format!("{}.index", self.stem)));
        indexed.extend(self.known.iter().map(|damage| damage.positions.end));
        indexed.sort_unstable();
        let facts = SegmentFacts {
            expected: BatchConstraints::at_start(start, Some(end), self.has_gaps),
            gap_entries: self.gap_index.entries(&self.stem, 0..size)?,
            indexed,
            epochs: self.epochs,
            are_epochs_current: true,
            known: self.known,
            synced_below: end,
            following: None,
        };
        let mut scanner = SegmentScanner::new(self.file, size, facts);
        let mut damage = Vec::new();
        let mut rest = Damage { offsets: start..end, positions: 0..self.size };
        while let Some(found) = scanner.next().map_err(failed)? {
            match found {
                Found::Batch(header) => {
                    rest.offsets.start = header.next_offset();
                    rest.positions.start += header.size() as u64;
                }
                Found::Damage(found, _) if found.positions.end == size => break,
                Found::Damage(found, _) => {
                    rest.offsets.start = found.offsets.end;
                    rest.positions.start = found.positions.end;
                    damage.push(found);
                }
            }
        }
        if !rest.positions.is_empty() || !rest.offsets.is_empty() && self.ends_with_batch {
            damage.push(rest);
        }
        Ok(ScrubResult { offsets: start..end, damage })
    }
}

/// Returns how many of its first `size` bytes a file still has. [`File::len`] knows only what this process has written.
fn readable_size(file: &File, size: u64) -> io::Result<u64> {
    let has_byte = |at: usize| Ok(file.read_at(&mut [0], at as u64)? > 0);
    Ok(partition_point(size as usize, has_byte)? as u64)
}

impl Log {
    /// Returns the offsets that are known to be damaged, in ascending order.
    pub fn damage(&self) -> Vec<Range<Offset>> {
        self.damage_up_to(Offset(i64::MAX))
    }

    /// Like [`Self::damage`], for the segments that start at or below `offset`.
    pub(super) fn damage_up_to(&self, offset: Offset) -> Vec<Range<Offset>> {
        let start = self.log_start_offset;
        let end = self.log_end_offset();
        let segments = self.segments.iter().take_while(|segment| segment.base_offset <= offset);
        let all = segments.flat_map(|segment| &segment.damage);
        let retained = all.map(|damage| damage.offsets.start.max(start)..damage.offsets.end.min(end));
        retained.filter(|offsets| !offsets.is_empty()).collect()
    }

    /// Whether the log is read-only, or has known damage, even below its start offset.
    pub fn is_damaged(&self) -> bool {
        self.is_read_only || self.segments.iter().any(|segment| !segment.damage.is_empty())
    }

    /// Whether damage has left the producer state and the transaction indexes incomplete.
    pub fn is_read_only(&self) -> bool {
        self.is_read_only
    }

    /// Whether damage ends the log after a crash, so that its bytes may have later records.
    pub fn may_hide_records(&self) -> bool {
        self.is_read_only && self.hides_tail
    }

    /// Checks that the producer state and the transaction indexes are complete.
    ///
    /// # Errors
    /// `ReadOnly` if they are not.
    pub fn check_not_read_only(&self) -> Result<(), LogError> {
        if self.is_read_only { Err(LogError::ReadOnly { directory: self.directory.clone() }) } else { Ok(()) }
    }

    /// Returns the producer state for a log that starts at `offset`. A read-only log passes on no open transaction: its
    /// marker may be in damage below `offset`, and the other log's last stable offset would then never advance.
    pub fn producers_below(&self, offset: Offset) -> ProducerState {
        let mut producers = self.producers.below(offset);
        if self.is_read_only {
            producers.forget_open_transactions();
        }
        producers
    }

    /// Makes the log read-only, and the next start verify all of it.
    pub(crate) fn make_read_only(&mut self) -> Result<(), LogError> {
        self.is_read_only = true;
        self.durability.dir_changed();
        Marker::Unrecovered.create(&self.disk, &self.directory).map(drop)
    }

    /// Prepares the verification of the first segment that ends after `offset`, if there is one.
    pub fn scrub(&self, offset: Offset) -> Option<SegmentScrub> {
        let segment = self.segments.get(self.segments.partition_point(|segment| segment.end_offset <= offset))?;
        Some(SegmentScrub {
            disk: self.disk.clone(),
            file: segment.file.clone(),
            stem: segment.stem().clone(),
            size: segment.size,
            offsets: segment.base_offset..segment.end_offset,
            has_gaps: self.gaps,
            ends_with_batch: !self.gaps || segment.check_intact(segment.end_offset.plus(-1)).is_err(),
            gap_index: segment.gap_index.clone(),
            indexed: segment.offset_index.positions(),
            known: segment.damage.clone(),
            epochs: self.epochs.clone(),
        })
    }

    /// Records the damage of a segment, so that the batches around it can be read.
    pub fn record_damage(&mut self, scrubbed: ScrubResult) {
        if let Some(segment) = self.segments.iter_mut().find(|segment| segment.base_offset == scrubbed.offsets.start) {
            segment.set_damage(scrubbed.damage);
        }
    }

    /// Reads batches for another log: those from the start of `offsets` on, or else the first one after them, which
    /// shows that compaction has removed them. [`LogSlice::check`] verifies the batches even if they are recent.
    ///
    /// # Errors
    /// As [`Self::read`]. The log end offset is out of range too.
    pub fn read_for_copy(&self, offsets: Range<Offset>, max_bytes: usize) -> Result<Option<LogSlice>, ReadError> {
        let found = self.read_slice(offsets.clone(), max_bytes, true, |_, _| false)?;
        if !found.slice.is_empty() {
            return Ok(Some(found));
        }
        if offsets.start == self.log_end_offset() {
            return Err(ReadError::OutOfRange {
                offset: offsets.start,
                log_start_offset: self.log_start_offset,
                log_end_offset: offsets.start,
            });
        }
        Ok(self.read_first(offsets)?)
    }

    /// Replaces this log with the closed one in the directory `copy` of the same disk, and renames the old directory to
    /// `retired`. No sync task may be running. The caller must sync the disk's root before the next append: until then,
    /// a power loss may restore the old log.
    ///
    /// # Errors
    /// On an I/O error, which takes the log offline. The next start then finds one of the two logs.
    pub fn replace_with(&mut self, copy: &str, retired: &str, now: WallMillis) -> Result<(), LogError> {
        self.check_online()?;
        self.abandon();
        let name = &*self.directory;
        let complete = &*directory::replacement_name(&self.directory);
        for (from, to) in [(copy, complete), (name, retired), (complete, name)] {
            file_order::order_changes(&self.disk, "")?;
            self.disk.rename(from, to).map_err(|error| LogError::io("rename", from, error))?;
        }
        let mut log = recovery::reopen(self, now)?;
        log.log_start_offset = self.log_start_offset.clamp(log.log_start_offset, log.log_end_offset());
        if log.epochs.truncate_from_start(log.log_start_offset) {
            log.store_epochs();
        }
        log.producers.remove_transactions_below(log.log_start_offset);
        log.recovery_point_stored(self.durability.recovery_point_max(), Offset::ZERO);
        *self = log;
        Ok(())
    }
}

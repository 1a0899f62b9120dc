//! Silent corruption of data at rest: bit flips and misdirected writes, mostly in closed segments, where only a later
//! read can detect them.
//!
//! One corruption is left out, because no broker could detect it. A batch's CRC does not cover its base offset, so in a
//! compacted log a flipped bit can move the batch into a gap that compaction has left. Only the `.gapindex` file has
//! the original offset. Such a flip therefore waits until that file's entry is durable, and the fault `lost-files`
//! leaves these files alone.

use super::SimCluster;
use crate::event::ClusterEvent;
use protocol::{
    ids::{BrokerId, Offset, TopicPartition},
    record_batch::{BatchHeader, MAGIC_AT, batches, check_crc},
};
use runtime::{
    observe,
    simulation::disk::{FileCorruption, SimDisk},
};
use std::ops::Range;
use storage::{Checkpoint, checkpoint::RECOVERY_POINT, directory};

/// The size of a disk sector, in bytes.
const SECTOR: u64 = 512;

/// The number of bytes at the start of a batch that its CRC does not cover: base offset, length, leader epoch and
/// magic.
const HEADER_BYTES: u64 = 17;

/// The byte position of the length in a batch.
const LENGTH_AT: usize = 8;

/// The bits of a leader epoch, without the sign.
const EPOCH_BITS: Range<u64> = 0..31;

/// The bits that make a leader epoch higher than any that a run reaches.
const HIGH_EPOCH_BITS: Range<u64> = 10..31;

/// The byte position of the leader epoch in a batch.
const EPOCH_AT: u64 = 12;

/// The size of a gap index entry, in bytes. An entry starts with a batch's position (`u32`) and base offset (`i64`),
/// and ends with the next batch's base offset (`i64`).
const GAP_ENTRY_BYTES: usize = 24;

/// The segments of a log that a fault may corrupt: the closed ones, or the active one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SegmentKind {
    Closed,
    Active,
}

/// A segment that the fault budget allows to be corrupted.
struct Candidate {
    disk: SimDisk,
    name: String,
    tp: TopicPartition,
    path: String,
}

impl Candidate {
    /// Returns the log's durably checkpointed recovery point, as far as no later truncation has voided it.
    fn recovery_point(&self) -> Option<Offset> {
        let bytes = self.disk.durable(RECOVERY_POINT)?;
        let checkpoint = Checkpoint::parse(&String::from_utf8_lossy(&bytes)).ok()?;
        let (topic, partition) = directory::parse_name(&self.name)?;
        let mut point = checkpoint.get(topic, partition)?;
        let prefix = format!("{}/", self.name);
        for path in self.disk.files() {
            if let Some(offset) = path.strip_prefix(prefix.as_str()).and_then(|file| file.strip_suffix("truncated")) {
                let truncated_to = Offset(offset.trim_end_matches('.').parse().unwrap_or(0));
                point = point.min(truncated_to);
            }
        }
        Some(point)
    }
}

impl SimCluster {
    /// Flips one bit in a closed segment on a broker's disk. `pick` selects the segment and the bit. Returns a
    /// description of the corruption.
    ///
    /// # Errors
    /// Fails if the broker has no closed segment that the fault budget allows to be corrupted, which requires another
    /// in-sync replica.
    pub fn flip_bit(&mut self, id: i32, pick: u64) -> Result<String, &'static str> {
        self.corrupt(id, pick, SegmentKind::Closed, "a bit flips", |_, bytes, at| {
            let position = at / 8 % bytes.len() as u64;
            let bit = (at % 8) as u8;
            Some((position, FileCorruption::FlipBit { position, bit }))
        })
    }

    /// Like [`SimCluster::flip_bit`], but flips a header bit that the CRC does not cover, half of the time in the
    /// segment's last batch. If the broker is down, it flips a bit in the leader epoch of a log's last batch, where no
    /// later batch reveals the corruption.
    ///
    /// # Errors
    /// See [`SimCluster::flip_bit`].
    pub fn flip_header_bit(&mut self, id: i32, pick: u64) -> Result<String, &'static str> {
        let is_down = self.hosts.get(&id).is_some_and(|host| !host.running);
        if is_down {
            let what = "a bit of the last leader epoch flips";
            return self.corrupt(id, pick, SegmentKind::Active, what, |segment, bytes, at| {
                flip_last_epoch(bytes, segment.recovery_point().unwrap_or(Offset::ZERO), at)
            });
        }
        self.corrupt(id, pick, SegmentKind::Closed, "a bit of a batch's header flips", |_, bytes, at| {
            let bit = (at % 8) as u8;
            let at = at / 8;
            let starts = batch_starts(bytes);
            let batch = if at.is_multiple_of(2) { starts.len() - 1 } else { (at / 2) as usize % starts.len() };
            let position = starts[batch] + at / 2 / starts.len() as u64 % HEADER_BYTES;
            (position < bytes.len() as u64).then_some((position, FileCorruption::FlipBit { position, bit }))
        })
    }

    /// Overwrites one sector of a closed segment with another sector of the same file. `pick` selects the segment and
    /// the sectors. Returns a description of the corruption.
    ///
    /// # Errors
    /// See [`SimCluster::flip_bit`]. Also fails if the two sectors are identical, or if the corruption would be
    /// undetectable.
    pub fn misdirect_write(&mut self, id: i32, pick: u64) -> Result<String, &'static str> {
        self.corrupt(id, pick, SegmentKind::Closed, "a sector is overwritten", |_, bytes, at| {
            let sectors = (bytes.len() as u64).div_ceil(SECTOR);
            let from_sector = at % sectors;
            let step = at / sectors % sectors.saturating_sub(1).max(1);
            let from = from_sector * SECTOR;
            let to = (from_sector + 1 + step) % sectors * SECTOR;
            let count = SECTOR.min((bytes.len() as u64).saturating_sub(from.max(to))) as usize;
            let from_at = from as usize;
            let to_at = to as usize;
            let pairs = bytes[from_at..from_at + count].iter().zip(&bytes[to_at..to_at + count]);
            let first = pairs.into_iter().position(|(new, old)| new != old)? as u64;
            let mut corrupted = bytes.to_vec();
            corrupted.copy_within(from_at..from_at + count, to_at);
            is_detected(bytes, &corrupted).then_some((to + first, FileCorruption::Misdirect { from, to }))
        })
    }

    /// Corrupts the segment that `pick` selects, or the next one on which that has an effect. `corruption` receives the
    /// segment, its contents and a random number, and returns the first changed byte's position and the corruption.
    fn corrupt(
        &mut self,
        id: i32,
        pick: u64,
        kind: SegmentKind,
        what: &str,
        corruption: impl Fn(&Candidate, &[u8], u64) -> Option<(u64, FileCorruption)>,
    ) -> Result<String, &'static str> {
        let has_own_disks = self.log_directories(id) > 0 && !self.disks.swapped.contains(&id);
        has_own_disks.then_some(()).ok_or("the node has no log disks that belong to it")?;
        let all: Vec<Candidate> = self.corruptible_disks(id).flat_map(|disk| self.segments(id, disk, kind)).collect();
        if all.is_empty() {
            return Err("it has no closed segment that may be corrupted");
        }
        let at = (pick / all.len() as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16;
        let mut in_turn = all.iter().cycle().skip(pick as usize % all.len()).take(all.len());
        let found = in_turn.find_map(|segment| {
            let bytes = segment.disk.written(&segment.path).filter(|bytes| !bytes.is_empty())?;
            Some((segment, corruption(segment, &bytes, at)?, bytes))
        });
        let (Candidate { disk, name, tp, path }, (position, corruption), bytes) =
            found.ok_or("the corruption would have no detectable effect")?;
        if matches!(corruption, FileCorruption::FlipBit { position, bit } if is_undetectable(disk, path, &bytes, position, bit))
        {
            return Err("the batch would move within a gap, and its gap index entry is not durable");
        }
        let offset = offset_at(&bytes, position);
        disk.corrupt(path, corruption);
        let corrupted = disk.written(path).unwrap_or_default();
        for offset in corrupted_offsets(&bytes, &corrupted, position) {
            observe::emit(|| ClusterEvent::Corrupted { broker: id, partition: *tp, offset });
        }
        Ok(format!("{what} in {name}, at offset {offset}"))
    }

    /// Returns a broker's own log disks, except one that is away: the broker may replace its logs before it returns.
    pub(super) fn corruptible_disks(&self, id: i32) -> impl Iterator<Item = &SimDisk> {
        let is_own = self.log_directories(id) > 0 && !self.disks.swapped.contains(&id);
        let is_present = move |disk: &&SimDisk| self.disks.absent.get(&id).is_none_or(|(root, _)| *root != disk.root());
        self.hosts[&id].log_disks.iter().filter(move |disk| is_own && is_present(disk))
    }

    fn segments(&self, id: i32, disk: &SimDisk, kind: SegmentKind) -> Vec<Candidate> {
        let at_risk = self.disks.at_risk();
        let files = disk.files();
        let segments: Vec<(&str, &str)> =
            files.iter().filter_map(|path| path.strip_suffix(".log")?.split_once('/')).collect();
        // The paths are sorted, so the last one in each directory is the active segment.
        let is_last = |at: usize| segments.get(at + 1).is_none_or(|next| next.0 != segments[at].0);
        let wanted = (0..segments.len()).filter(|at| is_last(*at) == (kind == SegmentKind::Active));
        let found = wanted.map(|at| segments[at]).filter_map(|(directory, segment)| {
            let tp = self.partition_in(disk, directory)?;
            let path = format!("{directory}/{segment}.log");
            // The cleaner may have read the segment already, and would then replace it with a copy without the corruption.
            let is_its_copy = |file: &String| {
                file.strip_suffix(".cleaned")
                    .and_then(|it| it.split_once('/'))
                    .is_some_and(|(other, first)| other == directory && first.get(..segment.len()) <= Some(segment))
            };
            let is_being_cleaned = kind == SegmentKind::Closed && files.iter().any(is_its_copy);
            let allowed = !is_being_cleaned
                && !super::file_kinds::is_journaled(&path, &files)
                && self.ledger().budget().may_corrupt(BrokerId(id), tp, &at_risk);
            allowed.then(|| Candidate { disk: disk.clone(), name: directory.to_owned(), tp, path })
        });
        found.collect()
    }
}

/// Returns a flip that raises the leader epoch of a segment's last batch, and its position. `pick` selects the bit.
fn flip_last_epoch(segment: &[u8], recovery_point: Offset, pick: u64) -> Option<(u64, FileCorruption)> {
    let epoch_at = batch_starts(segment).last()? + EPOCH_AT;
    let epoch = segment.get(epoch_at as usize..)?.first_chunk().map(|epoch| i32::from_be_bytes(*epoch))?;
    let last = batches(segment).map_while(Result::ok).last();
    let is_synced = last.is_some_and(|(header, _)| header.next_offset() <= recovery_point);
    // An epoch that a leader may have had would be undetectable above the recovery point.
    let bits = if is_synced { EPOCH_BITS } else { HIGH_EPOCH_BITS };
    let unset: Vec<u64> = bits.filter(|bit| epoch & 1 << bit == 0).collect();
    let bit = unset[pick.checked_rem(unset.len() as u64)? as usize];
    let position = epoch_at + 3 - bit / 8;
    let bit = (bit % 8) as u8;
    Some((position, FileCorruption::FlipBit { position, bit }))
}

/// Returns whether a read or recovery of the corrupt segment reaches an invalid batch before any data that was never
/// written there. A batch's CRC does not cover its offset, so the header can be followed by the body of another batch
/// of the same length. Both Kafka and gregor accept such a batch as valid.
fn is_detected(written: &[u8], corrupted: &[u8]) -> bool {
    let valid = valid_bytes(corrupted);
    corrupted.get(..valid) == written.get(..valid)
}

/// Returns whether a flip moves a batch within a gap before the batch's gap index entry is durable, which is the case
/// from a roll, repair or swap until the next sync. A power loss could then leave no record of the original offset, and
/// no broker could detect the flip.
pub(super) fn is_undetectable(disk: &SimDisk, path: &str, segment: &[u8], position: u64, bit: u8) -> bool {
    let stem = path.strip_suffix(".log").expect("a segment's path ends in .log");
    let base = stem.rsplit_once('/').and_then(|(_, name)| name.parse().ok()).map_or(Offset::ZERO, Offset);
    let Some((start, offset)) = moved_within_gap(segment, base, position, bit) else { return false };
    let entry = [&(start as u32).to_be_bytes()[..], &offset.0.to_be_bytes()[..]].concat();
    let moved = offset.0 ^ (1_i64 << (8 * (7 - (position - start)) + u64::from(bit)));
    // An entry written before a truncation may have a lower next base offset.
    let detects = |found: &[u8; GAP_ENTRY_BYTES]| {
        found.starts_with(&entry)
            && moved < i64::from_be_bytes(found[16..].try_into().expect("the entry ends with an eight-byte offset"))
    };
    let has_entry = |index: Vec<u8>| index.as_chunks().0.iter().any(detects);
    let index = format!("{stem}.gapindex");
    !(disk.durable(&index).is_some_and(has_entry) && disk.written(&index).is_some_and(has_entry))
}

/// If the flip changes a batch's base offset to one that still lies between its neighbours, as it can in a compacted
/// log, returns the batch's position and original base offset. The segment starts at `base` and ends with its last
/// batch.
fn moved_within_gap(segment: &[u8], base: Offset, position: u64, bit: u8) -> Option<(u64, Offset)> {
    let mut headers = batches(segment).map_while(Result::ok).map(|(header, _)| header);
    let mut start = 0;
    let mut lowest = base;
    let mut header = headers.next()?;
    while position >= start + header.size() as u64 {
        start += header.size() as u64;
        lowest = header.next_offset();
        header = headers.next()?;
    }
    // The base offset is the first eight bytes, big-endian.
    let byte = 7_u64.checked_sub(position - start)?;
    let moved = header.base_offset.0 ^ (1_i64 << (8 * byte + u64::from(bit)));
    let end = headers.next().map_or(header.next_offset(), |next| next.base_offset);
    let fits = moved >= lowest.0 && moved.saturating_add(i64::from(header.last_offset_delta)) < end.0;
    fits.then_some((start, header.base_offset))
}

/// Returns the length of the segment's valid prefix: complete batches with correct CRCs and increasing offsets.
fn valid_bytes(segment: &[u8]) -> usize {
    let mut bytes = 0;
    let mut end = Offset::ZERO;
    for (header, batch) in batches(segment).map_while(Result::ok) {
        let is_next = header.base_offset >= end && header.last_offset_delta >= 0;
        if !is_next || check_crc(&header, batch).is_err() {
            break;
        }
        bytes += header.size();
        end = header.next_offset();
    }
    bytes
}

/// Returns the start position of each batch in a segment. The result always contains position 0.
pub(super) fn batch_starts(segment: &[u8]) -> Vec<u64> {
    let mut starts = vec![0];
    for (header, _) in batches(segment).map_while(Result::ok) {
        starts.push(starts.last().expect("`starts` is never empty") + header.size() as u64);
    }
    // The last element is the end of the segment, not the start of a batch.
    starts.truncate((starts.len() - 1).max(1));
    starts
}

/// Returns the base offsets of the batches that a corruption from `position` on has made unreadable.
pub(super) fn corrupted_offsets(segment: &[u8], corrupted: &[u8], position: u64) -> impl Iterator<Item = Offset> {
    let first = offset_at(segment, position);
    let others = changed_offsets(segment, corrupted).filter(move |offset| *offset != first);
    std::iter::once(first).chain(others)
}

/// Returns the base offsets of the batches that a corrupted copy of a segment has changed, or hides behind a changed length
/// or magic. Only an index, which may be lost, then leads to them (`broker/storage/src/scanner.rs`).
fn changed_offsets(segment: &[u8], corrupted: &[u8]) -> impl Iterator<Item = Offset> {
    let mut at = 0;
    let mut is_hidden = false;
    let of_batch = move |(header, _): (BatchHeader, _)| {
        let range = at..at + header.size();
        at = range.end;
        let mut framing = (LENGTH_AT..EPOCH_AT as usize).chain([MAGIC_AT]).map(|at| range.start + at);
        is_hidden |= framing.any(|at| segment[at] != corrupted[at]);
        (is_hidden || segment.get(range.clone()) != corrupted.get(range)).then_some(header.base_offset)
    };
    batches(segment).map_while(Result::ok).filter_map(of_batch)
}

/// Returns the base offset of the batch that contains the byte at `position`.
fn offset_at(segment: &[u8], position: u64) -> Offset {
    let mut at = 0;
    let mut offset = Offset::ZERO;
    for batch in batches(segment) {
        let Ok((header, _)) = batch else { break };
        offset = header.base_offset;
        at += header.size() as u64;
        if position < at {
            break;
        }
    }
    offset
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{
        compression::Compression,
        ids::{ProducerEpoch, ProducerId, Sequence, WallMillis},
        record_batch::BatchBuilder,
    };

    fn batch(offset: i64, value: u8) -> Vec<u8> {
        let mut batch = BatchBuilder::new(Compression::None);
        batch.push(WallMillis(0), None, Some(&[value]), &[]);
        let mut bytes = batch.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE).to_vec();
        bytes[..8].copy_from_slice(&offset.to_be_bytes());
        bytes
    }

    #[test]
    fn corruption_is_undetected_only_when_it_forms_valid_batch() {
        let one = batch(0, 1);
        let other = batch(1, 2);
        let segment = [one.clone(), other.clone()].concat();
        // The first batch's CRC and body follow the second batch's offset.
        let header = HEADER_BYTES as usize;
        let misdirected = [&one[..], &other[..header], &one[header..]].concat();
        assert!(misdirected != segment && !is_detected(&segment, &misdirected));
        // Recovery truncates at the invalid batch, and keeps the misdirected one before it.
        let longer = [&segment[..], &one].concat();
        let invalid = [&misdirected[..], &one[1..]].concat();
        assert!(!is_detected(&longer, &invalid));
        let flipped = |at: usize| {
            let mut flipped = segment.clone();
            flipped[at] ^= 1;
            flipped
        };
        assert!(is_detected(&segment, &flipped(segment.len() - 2)), "flip in a record");
        assert!(is_detected(&segment, &flipped(one.len() + 7)), "flip in a base offset");
        assert!(is_detected(&segment, &flipped(one.len() + 11)), "flip in a batch length");
        assert!(is_detected(&segment, &segment[..segment.len() - 1]));
    }

    #[test]
    fn changed_offsets_lists_changed_batches_and_those_behind_destroyed_length() {
        let segment = [batch(0, 1), batch(1, 2), batch(2, 3), batch(3, 4)].concat();
        let mut corrupted = segment.clone();
        let size = segment.len() / 4;
        corrupted[2 * size - 9] ^= 1;
        corrupted[2 * size + 13] ^= 1;
        assert_eq!(changed_offsets(&segment, &corrupted).collect::<Vec<_>>(), [1, 2].map(Offset));
        corrupted[2 * size + 9] ^= 2;
        assert_eq!(changed_offsets(&segment, &corrupted).collect::<Vec<_>>(), [1, 2, 3].map(Offset));
        assert_eq!(changed_offsets(&segment, &segment).count(), 0);
    }

    #[test]
    fn flip_moves_batch_within_gap_only_if_it_stays_between_its_neighbours() {
        let segment = [batch(9, 1), batch(10, 2), batch(13, 3)].concat();
        let second = segment.len() as u64 / 3;
        let bits = (0..3 * second).flat_map(|position| (0..8).map(move |bit| (position, bit)));
        let moves = |(position, bit): &(u64, u8)| moved_within_gap(&segment, Offset(8), *position, *bit).is_some();
        assert_eq!(bits.filter(moves).collect::<Vec<_>>(), [(7, 0), (second + 7, 0), (2 * second + 7, 0)]);
    }

    #[test]
    fn low_epoch_bits_flip_only_below_recovery_point() {
        let mut segment = batch(4, 1);
        segment[EPOCH_AT as usize..MAGIC_AT].fill(0);
        let lowest_flip = |recovery_point| flip_last_epoch(&segment, Offset(recovery_point), 0).unwrap().1;
        assert!(matches!(lowest_flip(5), FileCorruption::FlipBit { position: 15, bit: 0 }));
        assert!(matches!(lowest_flip(4), FileCorruption::FlipBit { position: 14, bit: 2 }));
    }

    #[test]
    fn batch_starts_returns_one_position_per_batch() {
        let one = batch(0, 1);
        let other = batch(1, 2);
        assert_eq!(batch_starts(&[one.clone(), other].concat()), [0, one.len() as u64]);
        assert_eq!(batch_starts(b"nothing"), [0]);
    }
}

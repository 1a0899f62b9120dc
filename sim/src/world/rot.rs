//! Bits that flip at rest: in closed segments, where nobody looks until somebody reads.

use super::World;
use crate::event::WorldEvent;
use protocol::{
    ids::{BrokerId, Offset, PartitionIndex, TopicPartition},
    record_batch::{BatchHeader, batches, check_crc},
};
use runtime::{
    observe,
    simulation::disk::{Damage, Disk},
};

/// What a disk writes at once.
const SECTOR: u64 = 512;

/// Bytes at the beginning of a batch that its CRC does not cover: base offset, length, leader epoch, magic.
const HEADER_BYTES: u64 = 17;

/// Where the leader epoch lies in a batch.
const EPOCH_AT: u64 = 12;

/// The size of an entry of a gap index. It begins with a batch's position (`u32`) and its base offset (`i64`), and ends with
/// the next batch's base offset (`i64`).
const GAP_ENTRY_BYTES: usize = 24;

/// Which segments of a log may be damaged.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Closed,
    Last,
}

/// A segment of a partition that may be damaged within the fault budget.
struct Found {
    disk: Disk,
    name: String,
    of: TopicPartition,
    path: String,
}

impl World {
    /// Flips one bit of one closed segment on a machine's disk; which one is a function of `pick`. Answers what was hit.
    ///
    /// # Errors
    /// Where the machine holds no closed segment whose records are in sync elsewhere, within the fault budget.
    pub fn flip_bit(&mut self, id: i32, pick: u64) -> Result<String, &'static str> {
        self.rot(id, pick, Place::Closed, "a bit flips", |bytes, at| {
            let (position, bit) = (at / 8 % bytes.len() as u64, (at % 8) as u8);
            Some((position, Damage::FlipBit { position, bit }))
        })
    }

    /// Flips one bit of what no CRC covers, half of the time in the last batch of the segment; else as [`World::flip_bit`]. On a
    /// machine whose process has ended it is the leader epoch of the last batch of a log: nothing that follows shows that it rotted.
    ///
    /// # Errors
    /// As [`World::flip_bit`].
    pub fn flip_header_bit(&mut self, id: i32, pick: u64) -> Result<String, &'static str> {
        let has_ended = self.machines.get(&id).is_some_and(|machine| !machine.running);
        if has_ended {
            return self.rot(id, pick, Place::Last, "a bit of the last leader epoch flips", |bytes, at| {
                let epoch_at = batch_starts(bytes).last()? + EPOCH_AT;
                let epoch = bytes.get(epoch_at as usize..)?.first_chunk().map(|epoch| i32::from_be_bytes(*epoch))?;
                // It becomes a later one: an earlier one shows.
                let bit = (0..31).map(|bit| (at + bit) % 31).find(|bit| epoch & 1 << bit == 0)?;
                let (position, bit) = (epoch_at + 3 - bit / 8, (bit % 8) as u8);
                Some((position, Damage::FlipBit { position, bit }))
            });
        }
        self.rot(id, pick, Place::Closed, "a bit of a batch's header flips", |bytes, at| {
            let (at, bit) = (at / 8, (at % 8) as u8);
            let starts = batch_starts(bytes);
            let batch = if at.is_multiple_of(2) { starts.len() - 1 } else { (at / 2) as usize % starts.len() };
            let position = starts[batch] + at / 2 / starts.len() as u64 % HEADER_BYTES;
            (position < bytes.len() as u64).then_some((position, Damage::FlipBit { position, bit }))
        })
    }

    /// Overwrites a sector of one closed segment with an earlier or later one of the same file; which one is a function of
    /// `pick`. Answers what was hit.
    ///
    /// # Errors
    /// As [`World::flip_bit`], and where the bytes are the same.
    pub fn misdirect_write(&mut self, id: i32, pick: u64) -> Result<String, &'static str> {
        self.rot(id, pick, Place::Closed, "a sector is overwritten", |bytes, at| {
            let sectors = (bytes.len() as u64).div_ceil(SECTOR);
            let (from, step) = (at % sectors, at / sectors % sectors.saturating_sub(1).max(1));
            let (from, to) = (from * SECTOR, (from + 1 + step) % sectors * SECTOR);
            let count = SECTOR.min((bytes.len() as u64).saturating_sub(from.max(to))) as usize;
            let (from_at, to_at) = (from as usize, to as usize);
            let pairs = bytes[from_at..from_at + count].iter().zip(&bytes[to_at..to_at + count]);
            let first = pairs.into_iter().position(|(new, old)| new != old)? as u64;
            let mut damaged = bytes.to_vec();
            damaged.copy_within(from_at..from_at + count, to_at);
            is_noticed(bytes, &damaged).then_some((to + first, Damage::Misdirect { from, to }))
        })
    }

    /// Damages one segment, chosen by `pick`. `damage` is told the file and a number to choose by, and answers which
    /// byte is the first that changes, and how.
    fn rot(
        &mut self,
        id: i32,
        pick: u64,
        place: Place,
        what: &str,
        damage: impl Fn(&[u8], u64) -> Option<(u64, Damage)>,
    ) -> Result<String, &'static str> {
        let keeps_own = self.log_directories(id) > 0 && !self.disks.swapped.contains(&id);
        keeps_own.then_some(()).ok_or("it keeps no partitions")?;
        let disks = &self.machines[&id].log_disks;
        let all: Vec<Found> = disks.iter().flat_map(|disk| self.segments(id, disk, place)).collect();
        let Found { disk, name, of, path } =
            all.get(pick as usize % all.len().max(1)).ok_or("nothing there may be damaged within the fault budget")?;
        let bytes = disk.written(path).filter(|bytes| !bytes.is_empty()).ok_or("the file is empty")?;
        let at = (pick / all.len() as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16;
        let (position, damage) = damage(&bytes, at).ok_or("it would change nothing")?;
        if matches!(damage, Damage::FlipBit { position, bit } if is_undetectable(disk, path, &bytes, position, bit)) {
            return Err("the batch would move within a gap, and its gap index entry is not durable");
        }
        let offset = offset_at(&bytes, position);
        disk.damage(path, damage);
        let damaged = disk.written(path).unwrap_or_default();
        let others = changed(&bytes, &damaged).filter(|at| *at != offset);
        for offset in std::iter::once(offset).chain(others) {
            observe::emit(|| WorldEvent::Rotted { broker: id, partition: *of, offset });
        }
        Ok(format!("{what} in {name} on {id}, at offset {offset}"))
    }

    fn segments(&self, id: i32, disk: &Disk, place: Place) -> Vec<Found> {
        let shared = self.shared.borrow();
        let ledger = &shared.judge.ledger;
        let at_risk = self.disks.at_risk();
        let files = disk.files();
        let segments: Vec<(&str, &str)> =
            files.iter().filter_map(|path| path.strip_suffix(".log")?.split_once('/')).collect();
        // Sorted by path: the last of each directory is the one that is written to.
        let is_last = |at: usize| segments.get(at + 1).is_none_or(|next| next.0 != segments[at].0);
        let wanted = (0..segments.len()).filter(|at| is_last(*at) == (place == Place::Last));
        let found = wanted.map(|at| segments[at]).filter_map(|(directory, segment)| {
            let (topic, partition) = directory.rsplit_once('-')?;
            let topic_id = ledger.image.topic_by_name(topic)?.id;
            let of = TopicPartition { topic_id, partition: PartitionIndex(partition.parse().ok()?) };
            let metadata = disk.written(&format!("{directory}/partition.metadata"))?;
            let is_its = String::from_utf8_lossy(&metadata).contains(&topic_id.to_string());
            let path = format!("{directory}/{segment}.log");
            let allowed = is_its && ledger.may_rot(BrokerId(id), of, &at_risk);
            allowed.then(|| Found { disk: disk.clone(), name: directory.to_owned(), of, path })
        });
        found.collect()
    }
}

/// Whether whoever reads a damaged segment, or recovers it, comes to something broken before it comes to anything that was never
/// written there. The CRC of a batch leaves its offset out, so that the rest of another one of the same length may stand behind it:
/// Kafka and gregor take that for what was written.
fn is_noticed(written: &[u8], damaged: &[u8]) -> bool {
    let sound = sound_bytes(damaged);
    damaged.get(..sound) == written.get(..sound)
}

/// Whether a flip moves a batch within a gap before the batch's entry in the gap index is durable: from a roll, a repair or a swap
/// until the next sync. A power loss could then leave no record of the original offset, and no broker could detect the flip.
fn is_undetectable(disk: &Disk, path: &str, segment: &[u8], position: u64, bit: u8) -> bool {
    let stem = path.strip_suffix(".log").expect("it is a segment");
    let base = stem.rsplit_once('/').and_then(|(_, name)| name.parse().ok()).map_or(Offset::ZERO, Offset);
    let Some((start, offset)) = moved_within_gap(segment, base, position, bit) else { return false };
    let entry = [&(start as u32).to_be_bytes()[..], &offset.0.to_be_bytes()[..]].concat();
    let moved = offset.0 ^ (1_i64 << (8 * (7 - (position - start)) + u64::from(bit)));
    // An entry from before a truncation may name an earlier next batch.
    let detects = |found: &[u8]| {
        found.starts_with(&entry) && moved < i64::from_be_bytes(found[16..].try_into().expect("eight bytes"))
    };
    let has_entry = |index: Vec<u8>| index.chunks_exact(GAP_ENTRY_BYTES).any(detects);
    let index = format!("{stem}.gapindex");
    !(disk.durable(&index).is_some_and(has_entry) && disk.written(&index).is_some_and(has_entry))
}

/// The position and the base offset of the batch to which a flipped bit gives another base offset that still lies between its
/// neighbours, as in a compacted log. The segment begins at `base`, and ends with its last batch.
fn moved_within_gap(segment: &[u8], base: Offset, position: u64, bit: u8) -> Option<(u64, Offset)> {
    let mut headers = batches(segment).map_while(Result::ok).map(|(header, _)| header);
    let (mut start, mut lowest) = (0, base);
    let mut header = headers.next()?;
    while position >= start + header.size() as u64 {
        (start, lowest) = (start + header.size() as u64, header.next_offset());
        header = headers.next()?;
    }
    // The base offset is the first eight bytes, big-endian.
    let byte = 7_u64.checked_sub(position - start)?;
    let moved = header.base_offset.0 ^ (1_i64 << (8 * byte + u64::from(bit)));
    let end = headers.next().map_or(header.next_offset(), |next| next.base_offset);
    let fits = moved >= lowest.0 && moved.saturating_add(i64::from(header.last_offset_delta)) < end.0;
    fits.then_some((start, header.base_offset))
}

/// How many bytes at the beginning of a segment are whole batches, one behind the other.
fn sound_bytes(segment: &[u8]) -> usize {
    let (mut bytes, mut end) = (0, Offset::ZERO);
    for (header, batch) in batches(segment).map_while(Result::ok) {
        let is_next = header.base_offset >= end && header.last_offset_delta >= 0;
        if !is_next || check_crc(&header, batch).is_err() {
            break;
        }
        (bytes, end) = (bytes + header.size(), header.next_offset());
    }
    bytes
}

/// Where the batches of a segment begin; at least one does.
fn batch_starts(segment: &[u8]) -> Vec<u64> {
    let mut starts = vec![0];
    for (header, _) in batches(segment).map_while(Result::ok) {
        starts.push(starts.last().expect("it begins somewhere") + header.size() as u64);
    }
    // The last one ends where the segment does.
    starts.truncate((starts.len() - 1).max(1));
    starts
}

/// The first offsets of the batches of a segment that are not the same in a damaged copy of it.
fn changed(segment: &[u8], damaged: &[u8]) -> impl Iterator<Item = Offset> {
    let mut at = 0;
    let of_batch = move |(header, _): (BatchHeader, _)| {
        let place = at..at + header.size();
        at = place.end;
        (segment.get(place.clone()) != damaged.get(place)).then_some(header.base_offset)
    };
    batches(segment).map_while(Result::ok).filter_map(of_batch)
}

/// First offset of the batch that holds this byte of a segment.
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
    fn what_is_not_what_was_written_and_looks_like_it_is_not_noticed() {
        let (one, other) = (batch(0, 1), batch(1, 2));
        let segment = [one.clone(), other.clone()].concat();
        // The rest of the first, with its CRC, behind the offset of the second.
        let header = HEADER_BYTES as usize;
        let misdirected = [&one[..], &other[..header], &one[header..]].concat();
        assert!(misdirected != segment && !is_noticed(&segment, &misdirected));
        // Recovery cuts at what is broken, and keeps what is before.
        let (longer, broken) = ([&segment[..], &one].concat(), [&misdirected[..], &one[1..]].concat());
        assert!(!is_noticed(&longer, &broken));
        let flipped = |at: usize| {
            let mut flipped = segment.clone();
            flipped[at] ^= 1;
            flipped
        };
        assert!(is_noticed(&segment, &flipped(segment.len() - 2)), "a record");
        assert!(is_noticed(&segment, &flipped(one.len() + 7)), "an offset");
        assert!(is_noticed(&segment, &flipped(one.len() + 11)), "a length");
        assert!(is_noticed(&segment, &segment[..segment.len() - 1]));
    }

    #[test]
    fn every_batch_that_an_overwritten_sector_changes_is_rotten() {
        let segment = [batch(0, 1), batch(1, 2), batch(2, 3), batch(3, 4)].concat();
        let mut damaged = segment.clone();
        let size = segment.len() / 4;
        damaged[size + 9..3 * size - 9].fill(0);
        assert_eq!(changed(&segment, &damaged).collect::<Vec<_>>(), [1, 2].map(Offset));
        assert_eq!(changed(&segment, &segment).count(), 0);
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
    fn a_segment_has_as_many_beginnings_as_batches() {
        let (one, other) = (batch(0, 1), batch(1, 2));
        assert_eq!(batch_starts(&[one.clone(), other].concat()), [0, one.len() as u64]);
        assert_eq!(batch_starts(b"nothing"), [0]);
    }
}

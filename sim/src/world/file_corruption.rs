//! Flips bits in the files of a stopped node, of every kind in [`super::file_kinds`].
//!
//! At most one file of each log is hit, because two files of a log may be each other's only cross-check.
//!
//! In a segment, any field of a batch's header can be hit, with two exceptions that no broker could detect:
//!
//! - a leader epoch that still lies between those of the neighbouring batches;
//! - a base offset in an active segment that has gaps from compaction, because its `.gapindex` is not complete yet.
//!
//! The run fails if a node has a file of an unknown kind, so that a new kind cannot go untested.

use super::{
    SimCluster,
    corruption::{batch_starts, corrupted_offsets, is_undetectable},
    file_kinds::FileKind,
    maintenance::emit_change,
    refusals::CorruptFile,
    topic_id_repair::CorruptTopicId,
};
use crate::event::{ClusterEvent, DiskChange};
use collections::{SortedMap, SortedSet};
use protocol::{
    ids::{BrokerId, LeaderEpoch, Offset, TopicPartition},
    record_batch::batches,
};
use runtime::{
    observe,
    simulation::{
        disk::{FileCorruption, SimDisk},
        prf,
    },
};

/// The start of each field in a batch's header, and the end of the header.
const FIELD_STARTS: [u64; 14] = [0, 8, 12, 16, 17, 21, 23, 27, 35, 43, 51, 53, 57, 61];
/// The number of fields at the start of the header that the CRC does not cover.
const UNCHECKED_FIELDS: u64 = 4;
/// One in this many files that can keep a node from starting is hit.
const VITAL_FILE_ONE_IN: u64 = 8;

/// The number of elections that a partition may have while one of its replicas restarts.
const ELECTIONS_MAX: i32 = 4;

/// A sequence of choices that follows from one number.
struct Choices(u64);

impl Choices {
    fn below(&mut self, count: u64) -> u64 {
        self.0 = prf(self.0, &[count]);
        self.0 % count
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }

    fn among<'a, T>(&mut self, all: &'a [T]) -> Option<&'a T> {
        all.get(self.below(all.len().max(1) as u64) as usize)
    }

    /// Chooses a bit of a file. In text, that is mostly one that changes the offset at the end of an entry.
    fn bit_of(&mut self, bytes: &[u8]) -> (u64, u8) {
        let mut digits = Vec::new();
        let mut end = 0;
        for line in bytes.split(|byte| *byte == b'\n') {
            end += line.len() + 1;
            let last_word = line.iter().rev().position(|byte| *byte == b' ').filter(|_| !line.starts_with(b"#"));
            digits.extend(end - 1 - last_word.unwrap_or(0)..end - 1);
        }
        match self.among(&digits).filter(|_| bytes.is_ascii() && !self.one_in(3)) {
            Some(at) => (*at as u64, self.below(3) as u8),
            None => (self.below(bytes.len() as u64), self.below(8) as u8),
        }
    }

    /// Chooses a bit in a header field of the batch at `start`. The choice is among the base offset alone, the fields
    /// that the CRC does not cover, or all fields.
    fn bit_of_header(&mut self, start: u64) -> (u64, u8) {
        let fields = [1, UNCHECKED_FIELDS, FIELD_STARTS.len() as u64 - 1][self.below(3) as usize];
        let field = self.below(fields) as usize;
        let from = FIELD_STARTS[field];
        let to = FIELD_STARTS[field + 1];
        // A small change is the more plausible one.
        let byte = if self.one_in(2) { to - 1 } else { from + self.below(to - from) };
        (start + byte, self.below(8) as u8)
    }
}

/// A file that is not empty.
struct StoredFile {
    path: String,
    kind: FileKind,
    bytes: Vec<u8>,
}

/// Returns the files of a disk by directory, without the empty and the spared ones.
///
/// # Panics
/// If a file is of no known kind.
fn stored_files(disk: &SimDisk) -> SortedMap<String, Vec<StoredFile>> {
    let mut found: SortedMap<String, Vec<StoredFile>> = SortedMap::new();
    let paths = disk.files();
    for path in paths.iter().filter(|path| !super::file_kinds::is_journaled(path, &paths)).cloned() {
        let kind = FileKind::of(&path).unwrap_or_else(|| panic!("add {path} to sim/src/world/file_kinds.rs"));
        let bytes = disk.written(&path).unwrap_or_default();
        if !bytes.is_empty() && !matches!(kind, FileKind::Spared(_)) {
            let directory = path.rsplit_once('/').map_or("", |(directory, _)| directory);
            found.entry(directory.to_owned()).or_default().push(StoredFile { path, kind, bytes });
        }
    }
    found
}

fn flip(id: i32, disk: &SimDisk, file: &StoredFile, (position, bit): (u64, u8)) {
    disk.corrupt(&file.path, FileCorruption::FlipBit { position, bit });
    emit_change(id, DiskChange::FileCorrupted(file.path.clone()));
}

/// Returns whether a flip changes a batch's leader epoch to one between those of its neighbours, which no broker can
/// detect (`broker/storage/src/lib.rs`). The batch after the segment has at most the leader epoch `highest`.
fn keeps_epochs_in_order(segment: &[u8], (position, bit): (u64, u8), highest: LeaderEpoch) -> bool {
    let epochs_of = |bytes: &[u8]| -> Vec<LeaderEpoch> {
        let stored = batches(bytes).map_while(Result::ok).map(|(header, _)| header.leader_epoch);
        [LeaderEpoch(0)].into_iter().chain(stored).chain([highest]).collect()
    };
    let mut flipped = segment.to_vec();
    flipped[position as usize] ^= 1 << bit;
    let before = epochs_of(segment);
    let after = epochs_of(&flipped);
    before.len() == after.len() && before != after && after.is_sorted()
}

impl SimCluster {
    /// Returns a bound on the leader epoch that a partition has when its stopped replica follows a leader again.
    fn leader_epoch_max(&self, tp: TopicPartition) -> LeaderEpoch {
        LeaderEpoch(self.ledger().metadata.image.partition(tp).map_or(0, |state| state.leader_epoch.0) + ELECTIONS_MAX)
    }

    /// Flips one bit in each of some files of a stopped node, as far as the fault budget allows. `pick` selects them.
    /// Returns whether any file has changed.
    pub fn corrupt_files(&mut self, id: i32, pick: u64) -> bool {
        let choices = &mut Choices(pick);
        let mut has_changed = false;
        let host = &self.hosts[&id];
        let metadata_disk = (host.is_controller && !self.stand_ins.contains_key(&id)).then_some(&host.metadata_disk);
        for disk in self.corruptible_disks(id).chain(metadata_disk).cloned().collect::<Vec<_>>() {
            for (directory, files) in stored_files(&disk) {
                match self.partition_in(&disk, &directory) {
                    Some(tp) => self.corrupt_log((id, tp), &disk, &files, choices),
                    None => {
                        for file in &files {
                            self.corrupt_other(id, &disk, file, choices);
                        }
                    }
                }
                has_changed =
                    has_changed || files.iter().any(|file| disk.written(&file.path).as_ref() != Some(&file.bytes));
            }
        }
        has_changed
    }

    /// Corrupts one file of a log: half of the time a segment, and else one with any other extension.
    fn corrupt_log(
        &mut self,
        (id, tp): (i32, TopicPartition),
        disk: &SimDisk,
        files: &[StoredFile],
        choices: &mut Choices,
    ) {
        let first_batch = self.ledger().nodes.replica(BrokerId(id), tp).and_then(|replica| {
            replica.log.between(replica.log_start_offset, replica.log_end_offset).first().map(|batch| batch.base_offset)
        });
        let Some(first_batch) = first_batch.filter(|_| !self.ledger().corruption.is_corrupt(BrokerId(id), tp)) else {
            return;
        };
        let may_lose_data = self.ledger().budget().may_corrupt(BrokerId(id), tp, &self.disks.at_risk());
        let has_all_records = files.iter().any(|file| file.path.ends_with(&format!("/{:020}.log", 0)));
        let is_allowed = |file: &&StoredFile| match file.kind {
            FileKind::Segment | FileKind::TopicId => may_lose_data,
            FileKind::ProducerSnapshot => has_all_records,
            _ => true,
        };
        let extension = |file: &StoredFile| file.path.rsplit(['.', '/']).next().map(str::to_owned);
        let extensions = Vec::from_iter(files.iter().filter(is_allowed).map(extension).collect::<SortedSet<_>>());
        let prefers_segment = may_lose_data && choices.one_in(2);
        let chosen = if prefers_segment { Some(Some("log".into())) } else { choices.among(&extensions).cloned() };
        let candidates: Vec<&StoredFile> = files.iter().filter(|file| Some(extension(file)) == chosen).collect();
        // The newest file of a kind has no successor that could contradict it.
        let is_newest = choices.one_in(2);
        let Some(file) = (if is_newest { candidates.last() } else { choices.among(&candidates) }) else { return };
        let corrupted =
            |offset: Offset| observe::emit(|| ClusterEvent::Corrupted { broker: id, partition: tp, offset });
        if file.kind != FileKind::Segment {
            let bit = choices.bit_of(&file.bytes);
            flip(id, disk, file, bit);
            if file.kind == FileKind::TopicId {
                corrupted(first_batch);
                let file = CorruptFile::new(disk, &file.path, bit);
                self.disks.corrupt_topic_ids.push(CorruptTopicId { broker: BrokerId(id), tp, first_batch, file });
            }
            return;
        }
        let starts = batch_starts(&file.bytes);
        let start = *(if is_newest { starts.last() } else { choices.among(&starts) }).expect("a segment has a start");
        let (position, bit) =
            if choices.one_in(8) { choices.bit_of(&file.bytes) } else { choices.bit_of_header(start) };
        // Only the entries that are written when the segment closes tell a moved batch from one after a gap.
        let is_last_with_gaps = candidates.last().is_some_and(|last| last.path == file.path)
            && disk.written(&file.path.replace(".log", ".gapindex")).is_some();
        let is_base_offset = starts.iter().any(|start| (*start..start + FIELD_STARTS[1]).contains(&position));
        let is_hidden = || {
            is_last_with_gaps && is_base_offset
                || keeps_epochs_in_order(&file.bytes, (position, bit), self.leader_epoch_max(tp))
                || is_undetectable(disk, &file.path, &file.bytes, position, bit)
        };
        if position < file.bytes.len() as u64 && !is_hidden() {
            flip(id, disk, file, (position, bit));
            let flipped = disk.written(&file.path).unwrap_or_default();
            for offset in corrupted_offsets(&file.bytes, &flipped, position) {
                corrupted(offset);
            }
        }
    }

    /// Corrupts, by chance, a file that belongs to no log in use.
    fn corrupt_other(&mut self, id: i32, disk: &SimDisk, file: &StoredFile, choices: &mut Choices) {
        let is_hit = match file.kind {
            FileKind::Checkpoint { .. } => choices.one_in(2),
            FileKind::CleanShutdown | FileKind::Identity | FileKind::Quorum => {
                choices.one_in(VITAL_FILE_ONE_IN)
                    && self.may_crash(id, false)
                    && (file.kind != FileKind::Quorum || self.check_metadata_loss(id, true).is_ok())
            }
            _ => false,
        };
        if !is_hit {
            return;
        }
        let bit = choices.bit_of(&file.bytes);
        flip(id, disk, file, bit);
        match file.kind {
            FileKind::Quorum => emit_change(id, DiskChange::MetadataCorrupted),
            FileKind::CleanShutdown | FileKind::Identity => {
                let partitions = (0..self.log_directories(id)).flat_map(|number| self.partitions_on(id, number));
                emit_change(id, DiskChange::ProofLost(partitions.collect()));
            }
            _ => {}
        }
        if matches!(file.kind, FileKind::Identity | FileKind::Quorum) {
            self.disks.corrupt.entry(id).or_default().push(CorruptFile::new(disk, &file.path, bit));
        }
    }
}

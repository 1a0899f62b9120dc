//! What a segment knows about the state of its bytes: which are damaged, and which need no verification.

use super::{BatchBoundary, Segment};
use crate::error::LogError;
use protocol::ids::Offset;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

/// How long a batch counts as verified after it was appended, in milliseconds. Linux then writes it to the device
/// (`vm.dirty_expire_centisecs`), and may read it back from there.
const VERIFIED_MS: u64 = 30_000;

/// A part of a segment that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Damage {
    /// The offsets between the intact batches on both sides. Empty if the bytes are superfluous.
    pub offsets: Range<Offset>,
    /// The bytes between those batches. Empty if the end of the file is lost.
    pub positions: Range<u64>,
}

/// The end of a segment that this process appended within the last [`VERIFIED_MS`], and that has stayed in memory.
#[derive(Debug, Default)]
pub(crate) struct VerifiedTail {
    /// The time and the position of two appends, which are at least half of that period apart.
    appends: [Option<(u64, u64)>; 2],
    is_evicted: AtomicBool,
}

impl VerifiedTail {
    /// Records an append at `position`.
    pub fn on_append(&mut self, position: u64, now_ms: u64) {
        if std::mem::take(self.is_evicted.get_mut()) {
            self.appends = [None; 2];
        }
        if self.appends[1].is_none_or(|(at, _)| now_ms >= at + VERIFIED_MS / 2) {
            self.appends = [self.appends[1], Some((now_ms, position))];
        }
    }

    /// Records that bytes may come from the device, after which only later appends count.
    pub fn on_evicted(&self) {
        self.is_evicted.store(true, Ordering::Relaxed);
    }

    /// Returns whether the batches from `position` on need no verification.
    pub fn covers(&self, position: u64, now_ms: u64) -> bool {
        let covers = |(at, from): &(u64, u64)| now_ms < at + VERIFIED_MS && *from <= position;
        !self.is_evicted.load(Ordering::Relaxed) && self.appends.iter().flatten().any(covers)
    }
}

impl Segment {
    /// Extends a segment that is being scanned over a damaged range.
    pub fn push_damage(&mut self, damage: Damage) {
        self.size = damage.positions.end;
        self.end_offset = damage.offsets.end;
        self.damage.push(damage);
    }

    /// Makes an empty segment stand for missing ones that end at `end_offset`.
    pub fn mark_missing(&mut self, end_offset: Offset) {
        self.push_damage(Damage { offsets: self.base_offset..end_offset, positions: 0..0 });
    }

    /// Replaces the damaged ranges with those that a scan has found.
    pub fn set_damage(&mut self, damage: Vec<Damage>) {
        self.damage = damage;
        self.recent.clear();
        self.verified.on_evicted();
    }

    /// Like [`Self::discard_from`], but reads nothing and leaves the indexes as they are. The log must become read-only.
    pub fn discard_damaged_from(&mut self, end: BatchBoundary) {
        let mut damage = std::mem::take(&mut self.damage);
        let removed = damage.split_off(damage.partition_point(|damage| damage.offsets.start < end.offset));
        self.size = removed.first().map_or(end.position, |removed| removed.positions.start.min(end.position));
        self.end_offset = end.offset;
        if let Some(last) = damage.last_mut().filter(|last| last.offsets.end >= end.offset) {
            last.offsets.end = end.offset;
            self.size = last.positions.end;
        }
        self.set_damage(damage);
    }

    /// Fails if `offset` is in a damaged range.
    pub fn check_intact(&self, offset: Offset) -> Result<(), LogError> {
        let Some(Damage { offsets, positions }) = self.damage.iter().find(|it| it.offsets.contains(&offset)) else {
            return Ok(());
        };
        Err(self.corrupt(positions.start, format!("offsets {} to {} are damaged", offsets.start, offsets.end.plus(-1))))
    }

    /// Returns the end of the intact batches that continue the one at `position`.
    pub fn intact_end(&self, position: u64) -> BatchBoundary {
        match self.damage.iter().find(|damage| damage.positions.start > position) {
            Some(damage) => BatchBoundary { position: damage.positions.start, offset: damage.offsets.start },
            None => BatchBoundary { position: self.size, offset: self.end_offset },
        }
    }
}

//! Transaction index recovery: verifies the indexes of the segments that are not scanned, and rebuilds the others by
//! replaying their batches onto an earlier producer snapshot (`LogSegment.recover`). An index that becomes corrupt
//! while the log is open is rebuilt in the same way.
//!
//! Without such a snapshot the replay starts at the first segment. A transaction that began before that then starts at
//! its first remaining batch, which makes no difference to a consumer. A log without transactions is not read.

use super::{
    LogLoader,
    producers::{latest_snapshot, replay},
};
use crate::{
    error::LogError,
    inspection::Rewrite,
    log::Log,
    producer_state::ProducerState,
    segment::Segment,
    transaction_index::{TXN_INDEX, TransactionIndex},
};
use protocol::ids::{Offset, WallMillis};

impl LogLoader {
    /// Opens the transaction index of a segment whose other indexes are open or were rebuilt.
    pub(super) fn open_transaction_index(&mut self, segment: &mut Segment) -> Result<(), LogError> {
        if !self.transaction_indexes.contains(&segment.base_offset) {
            self.discard_transaction_index(segment);
            return Ok(());
        }
        let (index, created_file) = TransactionIndex::open(&self.disk, segment)?;
        segment.transaction_index = index;
        self.dir_changed |= created_file;
        Ok(())
    }

    /// Schedules the transaction index of a scanned segment for a rebuild, if the segment has markers or index files.
    pub(super) fn discard_transaction_index(&self, segment: &mut Segment) {
        if segment.transaction_index.has_markers() || self.transaction_indexes.contains(&segment.base_offset) {
            segment.transaction_index = TransactionIndex::unknown();
        }
    }
}

impl Log {
    /// Rebuilds the unknown transaction indexes, and notes which segments have entries. The indexes of closed segments
    /// are durable after the next flush.
    pub(crate) fn rebuild_transaction_indexes(&mut self, now: WallMillis) -> Result<(), LogError> {
        let mut producers = ProducerState::new(Offset::ZERO);
        for at in 0..self.segments.len() {
            if self.segments[at].transaction_index.is_unknown() {
                self.rebuild_transaction_index(&mut producers, at, now)?;
            }
        }
        let with_aborts = self.segments.iter().filter(|segment| !segment.transaction_index.is_empty());
        self.segments_with_aborts = with_aborts.map(|segment| segment.base_offset).collect();
        Ok(())
    }

    /// Rebuilds the index that a `CorruptTransactionIndex` error names, unless it has been rebuilt or its segment
    /// removed since. Blocks while it reads the segment's batch headers and markers.
    ///
    /// # Errors
    /// `Corrupt` if the log is corrupt too, or an I/O error. Lookups in the index then continue to fail.
    pub fn repair_transaction_index(&mut self, path: &str, now: WallMillis) -> Result<(), LogError> {
        let found = self.segments.iter().position(|segment| segment.path(TXN_INDEX) == path);
        let Some(at) = found.filter(|_| !self.is_offline()) else { return Ok(()) };
        match self.segments[at].transaction_index.entries(self.segments[at].stem()) {
            Err(error @ LogError::CorruptTransactionIndex { .. }) => {
                tracing::warn!(%error, "transaction index is corrupt: rebuilding it");
                self.rebuild_transaction_index(&mut ProducerState::new(Offset::ZERO), at, now)?;
                self.show_derived_state(Rewrite::IndexRepair);
                Ok(())
            }
            entries => entries.map(drop),
        }
    }

    /// Rebuilds the index of segment number `at`, and advances `producers` past that segment.
    fn rebuild_transaction_index(
        &mut self,
        producers: &mut ProducerState,
        at: usize,
        now: WallMillis,
    ) -> Result<(), LogError> {
        runtime::reachable!("a transaction index was rebuilt from the log");
        self.advance_to_segment(producers, at, now)?;
        let is_closed = at + 1 < self.segments.len();
        let segment = &mut self.segments[at];
        let mut index = TransactionIndex::from_entries([]);
        replay(segment, producers, |aborted| index.append(aborted))?;
        if is_closed {
            let files = index.store(&self.disk, (segment.stem(), ""), segment.identity())?;
            for file in files {
                self.durability.register_aux_file(segment.end_offset, file);
            }
            self.durability.dir_changed();
        }
        segment.transaction_index = index;
        Ok(())
    }

    /// Advances `producers` to the base offset of segment number `at`, by way of the latest snapshot in between.
    fn advance_to_segment(&self, producers: &mut ProducerState, at: usize, now: WallMillis) -> Result<(), LogError> {
        let later = producers.end_offset().plus(1)..=self.segments[at].base_offset;
        if let Some(snapshot) = latest_snapshot(self, later, now)? {
            *producers = snapshot;
        }
        let base_offset = self.segments[at].base_offset;
        for segment in self.present_segments().iter().take_while(|segment| segment.base_offset < base_offset) {
            replay(segment, producers, |_| {})?;
            producers.remove_transactions_below(segment.end_offset);
        }
        Ok(())
    }
}

//! Pure. Holds back the high watermark until a forced flush (`flush.messages`) completes on this replica.

use super::PartitionState;
use protocol::ids::Offset;
use runtime::mutant;

impl PartitionState {
    /// Prevents the high watermark from passing `from` until [`Self::on_flushed`] reports the flush (`flush.messages`).
    #[mutant(
        "read-before-flush",
        Some(self.unflushed_from.map_or(from, |before| before.min(from))) => self.unflushed_from
    )]
    pub fn await_flush(&mut self, from: Offset) {
        self.unflushed_from = Some(self.unflushed_from.map_or(from, |before| before.min(from)));
    }

    /// Records a completed flush. `unflushed_from` is the first offset that needs another flush, if any. The caller
    /// must then call [`Self::reevaluate`].
    pub fn on_flushed(&mut self, unflushed_from: Option<Offset>) {
        self.unflushed_from = self.unflushed_from.and(unflushed_from);
    }
}

//! What a `read_committed` consumer may see of a log: the last stable offset, and the aborted transactions below it.

use super::Log;
use crate::{error::LogError, producer_state::AbortedTransaction};
use protocol::ids::Offset;
use std::ops::Range;

impl Log {
    /// Returns the read limit for `read_committed` consumers: the high watermark, or the first offset of the earliest
    /// transaction that is open or whose marker is not below the high watermark. A transaction that began in deleted
    /// records holds it at the log start offset (`UnifiedLog.lastStableOffset`).
    pub fn last_stable_offset(&self, high_watermark: Offset) -> Offset {
        self.producers.last_stable_offset(high_watermark).max(self.log_start_offset).min(high_watermark)
    }

    /// Releases the completed transactions whose markers are below the high watermark. Call it when the high watermark
    /// rises, and after opening or truncating the log: until then they take memory and slow down
    /// [`Self::last_stable_offset`].
    pub fn release_transactions(&mut self, high_watermark: Offset) {
        self.producers.remove_transactions_below(high_watermark);
    }

    /// Returns the aborted transactions that start below the end of `offsets` and whose markers are not below its
    /// start, in the order of their markers (`LocalLog.collectAbortedTransactions`). The list is complete if `offsets`
    /// ends at or below the last stable offset. May read index files of closed segments.
    ///
    /// # Errors
    /// `Corrupt` if an index file has changed since the log was opened, or an I/O error.
    pub fn aborted_transactions(&self, offsets: Range<Offset>) -> Result<Vec<AbortedTransaction>, LogError> {
        let first = self.segments.partition_point(|segment| segment.end_offset <= offsets.start);
        let mut found = Vec::new();
        for segment in &self.segments[first..] {
            if segment.transaction_index.collect(segment.stem(), &offsets, &mut found)?.is_break() {
                break;
            }
        }
        Ok(found)
    }
}

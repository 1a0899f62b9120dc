//! Leader appends to a mirror, whose batches come from `gregor mirror` with their offsets.
//!
//! The first batch must start at the log end offset. So a retry, a late request or a second copier duplicates nothing.

use super::Replica;
use super::appending::{AppendError, LogAppendResult};
use crate::partition::acknowledgement::Acks;
use crate::partition::rejection::AppendRejection;
use protocol::ids::Offset;
use protocol::record_batch::BatchHeader;
use runtime::mutated;
use std::ops::Range;
use storage::producer_state::AppendSource;

impl Replica {
    /// Returns whether the topic is a mirror. Any append but a copier's would then take the offsets of the source's records.
    pub fn is_mirror(&self) -> bool {
        self.log.config().is_mirror
    }

    /// Appends the validated batches with these headers, which are the first ones of `batches`, with acks=all.
    ///
    /// # Errors
    /// See [`AppendError`]. After an error of the log, the first batches may be appended.
    ///
    /// # Panics
    /// If there is no header.
    pub fn append_mirrored(
        &mut self,
        batches: &mut [u8],
        headers: &[BatchHeader],
    ) -> Result<LogAppendResult, AppendError> {
        self.check_leads_mirror()?;
        let log_end_offset = self.log.log_end_offset();
        if mutated!("mirror-ignores-expected-offset", headers[0].base_offset != log_end_offset, false) {
            return Err(AppendRejection::NotAtLogEnd { log_end_offset }.into());
        }

        // A segment rolls only between two appends, so none is larger than a segment unless it has one batch.
        let mut first = 0;
        let mut bytes: Range<usize> = 0..0;
        for (index, header) in headers.iter().enumerate() {
            if index > first && (bytes.len() + header.size()) as u64 > self.log.config().segment_bytes {
                self.append_from(
                    AppendSource::Mirror,
                    &mut batches[bytes.clone()],
                    &headers[first..index],
                    Acks::None,
                )?;
                first = index;
                bytes.start = bytes.end;
            }
            bytes.end += header.size();
        }
        self.append_from(AppendSource::Mirror, &mut batches[bytes], &headers[first..], Acks::All)
    }

    /// Returns the offsets of the log, at whose end a copier goes on.
    ///
    /// # Errors
    /// The replica would accept no mirrored batch, or its last one is not committed yet.
    pub fn mirrored_offsets(&self) -> Result<Range<Offset>, AppendRejection> {
        self.check_leads_mirror()?;
        if self.state.high_watermark() < self.log.log_end_offset() {
            return Err(AppendRejection::EndNotCommitted);
        }
        Ok(self.reported_log_start()..self.log.log_end_offset())
    }

    fn check_leads_mirror(&self) -> Result<(), AppendRejection> {
        self.state.check_append(false)?;
        if !self.is_mirror() {
            return Err(AppendRejection::NotMirror);
        }
        // The copier moves the offsets of groups up to the start that it is told, so no guess will do.
        if self.log_start_offset().is_none() {
            return Err(AppendRejection::StartUnknown);
        }
        self.state.check_append(true).map(drop)
    }
}

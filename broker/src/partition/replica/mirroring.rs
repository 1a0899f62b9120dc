//! Leader appends to a mirror, whose batches come from `gregor mirror` with their offsets.
//!
//! The first batch must start at the log end offset. So a retry, a late request or a second copier duplicates nothing.
//!
//! A *lead-in* is a gap marker without a source epoch. It stands for offsets below the source's log start offset. A consumer
//! that read it would pass them without an error. So the leader moves its own log start offset past a lead-in as it commits
//! it, under the same lock. A new leader does not know of the lead-in, and leaves that to the copier's DeleteRecords.

use super::Replica;
use super::appending::{AppendError, LogAppendResult};
use crate::partition::acknowledgement::Acks;
use crate::partition::rejection::AppendRejection;
use protocol::ids::Offset;
use protocol::record_batch::{BatchHeader, mirroring::source_epoch};
use runtime::mutant;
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
    #[mutant("mirror-ignores-expected-offset", headers[0].base_offset != log_end_offset => false)]
    #[mutant("mirror-starts-after-any-marker", source_epoch(last).is_none() => true)]
    pub fn append_mirrored(
        &mut self,
        batches: &mut [u8],
        headers: &[BatchHeader],
    ) -> Result<LogAppendResult, AppendError> {
        self.check_leads_mirror()?;
        let log_end_offset = self.log.log_end_offset();
        if headers[0].base_offset != log_end_offset {
            return Err(AppendRejection::NotAtLogEnd { log_end_offset }.into());
        }

        // A segment rolls only between two appends, so none is larger than a segment unless it has one batch.
        let mut first = 0;
        let mut bytes: Range<usize> = 0..0;
        for (index, header) in headers.iter().enumerate() {
            if index > first && (bytes.len() + header.size()) as u64 > self.log.config().segment_bytes {
                self.append_to_log(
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
        let appended = self.append_to_log(AppendSource::Mirror, &mut batches[bytes], &headers[first..], Acks::All)?;

        let last = &headers[headers.len() - 1];
        if last.is_control() && source_epoch(last).is_none() {
            self.pending_lead_in = Some((appended.leader_epoch, appended.last_offset.plus(1)));
            self.delete_committed_lead_in();
        }
        Ok(appended)
    }

    /// Moves the log start offset past the pending lead-in, if the high watermark has passed it.
    pub(super) fn delete_committed_lead_in(&mut self) {
        let high_watermark = self.state.high_watermark();
        let Some((leader_epoch, end)) = self.pending_lead_in.take_if(|(_, end)| *end <= high_watermark) else { return };
        // In another leader epoch, records may have taken the place of the lead-in.
        if leader_epoch == self.state.leader_epoch() && !self.log.is_offline() {
            // A topic that is only compacted refuses, and keeps its lead-in. The copier learns of any other error from
            // its own request.
            let _ = self.delete_records(Some(end));
        }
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
            runtime::mark!("leader of a tiered mirror rejects a copier until it has the manifest");
            return Err(AppendRejection::StartUnknown);
        }
        self.state.check_append(true).map(drop)
    }
}

//! Log appends: by a leader, which checks the producer state and assigns offsets, and by a follower, which keeps them.

use super::{Log, LogAppendInfo};
use crate::{
    error::{AppendError, LogError},
    event::{AppendOrigin, BatchKind, LogEvent, LogWrite},
    gap_index::GAP_INDEX,
    producer_state::{AppendDecision, AppendSource},
    segment::Segment,
};
use protocol::{
    ids::{LeaderEpoch, Offset, WallMillis},
    record_batch::{BatchHeader, EndTransactionMarker, TimestampType, patch, patch_log_append_time},
};
use runtime::{disk::OpenMode, observe};

impl Log {
    /// Appends validated batches as the leader: assigns offsets and the leader epoch in place, and writes them in one
    /// call. A duplicate of a batch in the log appends nothing.
    ///
    /// `headers` are the headers of `batches`, in order, and their sizes must add up to its length.
    ///
    /// # Errors
    /// `Producer` if a batch is out of sequence, or its producer or coordinator is fenced; `TooLarge`; `Log` on an I/O
    /// error, which takes the log offline. In every case no batch is appended.
    ///
    /// # Panics
    /// If `leader_epoch` is lower than the log's latest epoch: a stale leader must not append.
    pub fn append_from(
        &mut self,
        source: AppendSource,
        batches: &mut [u8],
        headers: &[BatchHeader],
        leader_epoch: LeaderEpoch,
        now: WallMillis,
    ) -> Result<LogAppendInfo, AppendError> {
        self.check_writable()?;
        if runtime::COSTLY_CHECKS {
            assert_eq!(
                headers.iter().map(BatchHeader::size).sum::<usize>(),
                batches.len(),
                "the headers match the batches"
            );
        }
        assert!(self.latest_epoch() <= Some(leader_epoch), "{:?} <= {leader_epoch}", self.latest_epoch());
        let with_markers = headers.iter().scan(0, |end, header| {
            *end += header.size();
            Some((header, marker_of(header, &batches[*end - header.size()..])))
        });
        if let AppendDecision::Duplicate(original) = self.producers.check(source, with_markers)? {
            runtime::reachable!("the log detected a duplicate batch");
            let info = self.append_info(original.first_offset(), self.log_append_time(original.timestamp));
            return Ok(LogAppendInfo { last_offset: original.last_offset, duplicate: true, ..info });
        }
        let is_copy = source == AppendSource::Mirror;
        if !is_copy {
            self.check_fits(batches.len())?;
        }
        let base_offset = self.log_end_offset();
        let log_append_time = self.log_append_time(now).filter(|_| !is_copy);
        let mut offset = base_offset;
        let mut rest = &mut *batches;
        let mut largest = WallMillis(-1);
        for header in headers {
            let (batch, after) = rest.split_at_mut(header.size());
            patch(batch, offset, leader_epoch);
            if let Some(now) = log_append_time {
                patch_log_append_time(batch, now);
            }
            offset = offset.plus(i64::from(header.last_offset_delta) + 1);
            largest = largest.max(log_append_time.unwrap_or(header.max_timestamp));
            rest = after;
        }
        let last_offset = offset.plus(-1);
        self.roll_if_full(batches.len(), last_offset, largest, now)?;
        let adopted = self.adopt_epoch(leader_epoch, base_offset);
        if observe::is_simulated() {
            observe::emit(|| LogWrite { partition: self.partition, batches: batches.to_vec() });
        }
        self.write(batches, offset, AppendOrigin::Leader)?;
        if adopted {
            self.emit_epochs();
        }
        self.assert_invariants();
        Ok(self.append_info(base_offset, log_append_time))
    }

    /// Validates and appends the leader's batches, keeping their offsets and epochs. Ignores a partial last batch.
    ///
    /// # Errors
    /// `Invalid` if a batch is corrupt or starts below the log end offset, or `LeaderEpochDecreased`, in which cases
    /// nothing is appended. `Log` on an I/O error, which takes the log offline.
    pub fn append_as_follower(&mut self, batches: &[u8]) -> Result<LogAppendInfo, AppendError> {
        self.check_writable()?;
        let now = WallMillis(runtime::time::wall_now());
        let base_offset = self.log_end_offset();
        let headers = self.validate_fetched(batches)?;
        self.check_epochs(&headers)?;
        let mut at = 0;
        let mut adopted = false;
        let mut rest = &headers[..];
        let mut end = self.log_end_offset();
        while let Some(first) = rest.first() {
            let rolled = if first.last_offset().0 - end.0 > i64::from(i32::MAX) {
                // A segment at the log end offset could not index the batch.
                self.roll_at(first.base_offset, now)
            } else {
                self.roll_if_full(first.size(), first.last_offset(), first.max_timestamp, now)
            };
            match rolled {
                // The next fetch returns the remaining batches.
                Err(LogError::SyncPending { .. }) if at > 0 => break,
                rolled => rolled?,
            }
            let (count, size) = batches_that_fit(rest, self.active(), self.config.segment_bytes);
            let mut has_gap = false;
            for header in &rest[..count] {
                // If the leader lost records, their epoch is unknown. The new epoch starts at the beginning of the gap,
                // so that a follower of this log truncates any records of an earlier epoch that it has there.
                let start = if self.config.compacts { header.base_offset } else { end };
                adopted |= self.adopt_epoch(header.leader_epoch, start);
                has_gap |= header.base_offset > end;
                end = header.next_offset();
            }
            if has_gap {
                let marked = self.mark_gap_in_active_segment();
                self.offline_on_error(marked)?;
            }
            self.write(&batches[at..at + size], end, AppendOrigin::Follower)?;
            rest = &rest[count..];
            at += size;
        }
        if adopted {
            self.emit_epochs();
        }
        self.assert_invariants();
        Ok(self.append_info(base_offset, None))
    }

    /// Returns the result of appending the batches from `base_offset` to the end of the log.
    fn append_info(&self, base_offset: Offset, log_append_time: Option<WallMillis>) -> LogAppendInfo {
        let last_offset = self.log_end_offset().plus(-1);
        let log_start_offset = self.log_start_offset;
        LogAppendInfo { base_offset, last_offset, log_append_time, log_start_offset, duplicate: false }
    }

    /// Checks that the leader epochs of the leader's batches, which no CRC covers, never decrease.
    fn check_epochs(&self, headers: &[BatchHeader]) -> Result<(), AppendError> {
        let mut last_epoch = self.epochs.epoch_for(self.log_end_offset().plus(-1));
        for header in headers {
            if let Some(last) = last_epoch.filter(|last| header.leader_epoch < *last) {
                return Err(AppendError::LeaderEpochDecreased { last, got: header.leader_epoch });
            }
            last_epoch = Some(header.leader_epoch);
        }
        Ok(())
    }

    /// Creates the active segment's gap index file, which shows after a crash that the segment has genuine offset gaps.
    /// Its entries are written when the segment closes.
    pub(crate) fn mark_gap_in_active_segment(&self) -> Result<(), LogError> {
        let path = self.active().path(GAP_INDEX);
        if !self.disk.exists(&path) {
            self.disk.open(&path, OpenMode::Create).map_err(|error| LogError::io("create", path, error))?;
            self.durability.dir_changed();
        }
        Ok(())
    }

    fn check_fits(&self, size: usize) -> Result<(), AppendError> {
        let limit = self.config.segment_bytes;
        if size as u64 > limit { Err(AppendError::TooLarge { size, limit }) } else { Ok(()) }
    }

    fn log_append_time(&self, time: WallMillis) -> Option<WallMillis> {
        match self.config.message_timestamp_type {
            TimestampType::CreateTime => None,
            TimestampType::LogAppendTime => Some(time),
        }
    }

    /// Returns whether the epoch is new. If so, call [`Self::emit_epochs`] once its batches are recorded.
    fn adopt_epoch(&mut self, leader_epoch: LeaderEpoch, start_offset: Offset) -> bool {
        let is_new = leader_epoch.0 >= 0 && self.epochs.assign(leader_epoch, start_offset);
        if is_new {
            self.store_epochs();
        }
        is_new
    }

    /// Writes and records whole batches that end at offset `end`. Any failure takes the log offline.
    fn write(&mut self, mut bytes: &[u8], end: Offset, origin: AppendOrigin) -> Result<(), LogError> {
        let active = self.active();
        let position = active.file.append(bytes).map_err(|error| LogError::io("append to", active.path("log"), error));
        let position = position.inspect_err(|error| self.durability.fail(error, end))?;
        assert_eq!(position, active.size, "{} ends with its last batch", active.path("log"));
        self.active_mut().verified.on_append(position, runtime::time::now().as_millis());
        while !bytes.is_empty() {
            let header = BatchHeader::parse(bytes).expect("the batches were validated");
            self.on_batch_written(&header, bytes, origin);
            bytes = &bytes[header.size()..];
        }
        Ok(())
    }

    /// Updates the indexes and the producer state for a batch that was written.
    fn on_batch_written(&mut self, header: &BatchHeader, batch: &[u8], origin: AppendOrigin) {
        let interval_bytes = self.config.index_interval_bytes;
        self.active_mut().index_batch(header, interval_bytes);
        let marker = marker_of(header, batch);
        if let Some(aborted) = self.producers.apply(header, marker) {
            self.active_mut().transaction_index.append(aborted);
            self.segments_with_aborts.insert(self.active().base_offset);
        }
        let partition = self.partition;
        self.emit(|| LogEvent::Appended {
            partition,
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            leader_epoch: header.leader_epoch,
            crc: header.crc,
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            kind: BatchKind::of(header, marker),
            origin,
        });
    }

    fn roll_if_full(
        &mut self,
        size: usize,
        last_offset: Offset,
        largest: WallMillis,
        now: WallMillis,
    ) -> Result<(), LogError> {
        let full = self.active().should_roll(&self.config, size as u64, last_offset, largest, now);
        if (full || runtime::buggify!("early-segment-roll"))
            && !self.roll(now)?
            && self.active().exceeds_hard_limit(&self.config, size as u64, last_offset)
        {
            return Err(LogError::SyncPending { directory: self.directory.clone() });
        }
        Ok(())
    }
}

/// Decodes the marker of the batch at the start of `bytes`, if it is a control batch.
fn marker_of(header: &BatchHeader, bytes: &[u8]) -> Option<EndTransactionMarker> {
    if header.is_control() { EndTransactionMarker::from_batch(bytes) } else { None }
}

/// Returns the count and total size of the leading batches that fit into `segment`, but at least one batch.
fn batches_that_fit(headers: &[BatchHeader], segment: &Segment, segment_bytes: u64) -> (usize, usize) {
    let room = segment_bytes.saturating_sub(segment.size);
    let mut count = 0;
    let mut size = 0;
    for header in headers {
        if count > 0 && ((size + header.size()) as u64 > room || !segment.can_index(header.last_offset())) {
            break;
        }
        count += 1;
        size += header.size();
    }
    (count, size)
}

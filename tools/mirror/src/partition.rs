//! Pure. The state of one partition's copy.
//!
//! After any failure, the copier asks the target again where the mirror ends. A reason to stop must show in two attempts in
//! a row, because an outdated broker or another copier can suggest one wrongly. Even then the attempts go on, so that the
//! copy resumes when an operator has added an ACL.
//!
//! A mirror has no holes. If the source deletes the next record to copy, the mirror can go on only by starting where the
//! source does, without its older records. It does so unasked in two cases:
//!
//! - Its retention is no longer than the source's, so it is not meant to keep what the source has deleted.
//! - This is its *first copy*, which has to race the source's retention. That is any one-time copy, and otherwise lasts from
//!   an empty mirror until it has what the source had then. Only the copier that has appended the first batch knows how far
//!   that is. Any other assumes that it is over.

use crate::{
    ClusterRole, StopReason,
    conversion::{self, MirrorEnd, MirroredBatches},
    error::is_temporary,
    topics::MirroredTopic,
};
use client::{ClientError, PartitionName};
use metadata::config::retention::Retention;
use protocol::{
    ids::{MonotonicMillis, Offset, PartitionIndex, TopicPartition, WallMillis},
    messages::fetch_response::PartitionData,
    record_batch::{batches, check_crc, mirroring::source_epoch},
};
use runtime::mutant;
use std::{ops::Range, sync::Arc};

const RETRY_MS: u64 = 300;
const RETRY_AFTER_STOP_MS: u64 = 3_000;
/// After this many fetches in a row without anything to copy, a partition is fetched only every [`QUIET_PERIOD_MS`].
const QUIET_AFTER_FETCHES: u32 = 25;
const QUIET_PERIOD_MS: u64 = 2_000;

/// How far the copy of a partition is.
#[derive(Clone, Debug, Default)]
pub struct CopyStatus {
    /// The committed offsets of the mirror, once the copier has reached it.
    pub offsets: Option<Range<Offset>>,
    /// The source's high watermark at the last fetch.
    pub source_end: Option<Offset>,
    /// Why the last attempt has failed.
    pub obstacle: Option<Obstacle>,
    /// The start of the last fetch that has shown the mirror to be a prefix of the source.
    pub(crate) verified_at: Option<MonotonicMillis>,
}

impl CopyStatus {
    /// Returns the offset after the last copied one.
    pub fn end(&self) -> Option<Offset> {
        self.offsets.as_ref().map(|offsets| offsets.end)
    }

    /// Returns how many offsets are yet to be copied, which is unknown while there is an obstacle.
    pub fn lag(&self) -> Option<i64> {
        let lag = self.source_end?.0 - self.end()?.0;
        self.obstacle.is_none().then_some(lag.max(0))
    }

    /// Returns why the copy has stopped, if it has.
    pub fn stop_reason(&self) -> Option<&StopReason> {
        match self.obstacle.as_ref()? {
            Obstacle::Stopped(reason) => Some(reason),
            Obstacle::Waiting(_) | Obstacle::Promoted => None,
        }
    }
}

/// What keeps a partition from being copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// Something that may pass, with its description.
    Waiting(String),
    /// Something that needs an operator.
    Stopped(StopReason),
    /// The mirror has been promoted, so the next sync of the topics ends its copy.
    Promoted,
}

impl Obstacle {
    pub(crate) fn of(cluster: ClusterRole, error: ClientError) -> Self {
        if is_temporary(&error) {
            Self::Waiting(format!("{cluster} is not available ({error})"))
        } else {
            Self::Stopped(StopReason::Refused(cluster, Box::new(error)))
        }
    }
}

/// A partition with the status of its copy.
#[derive(Clone, Debug)]
pub struct PartitionProgress {
    /// Its name in the source.
    pub source: PartitionName,
    /// Its name in the target.
    pub target: PartitionName,
    /// The status after the latest attempt.
    pub status: CopyStatus,
}

/// What the copier does next with a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextStep {
    /// It asks the target for the mirror's offsets.
    FindEnd,
    /// It reads the mirror's batch that ends at this offset.
    ReadLastBatch(Offset),
    /// It asks the source for the first offset to copy.
    FindStart,
    /// It fills the mirror up to this offset.
    LeadIn(Offset),
    /// It deletes the lead-in and all before it. The leader may have done so already, but only the response to DeleteRecords
    /// shows that the new start is durable, and that the followers have it.
    DeleteLeadIn,
    Copy,
}

pub(crate) struct PartitionCopy {
    pub topic: Arc<MirroredTopic>,
    pub index: PartitionIndex,
    pub step: NextStep,
    pub end: MirrorEnd,
    /// Where the next fetch starts. It is ahead of `end` while removed offsets wait for a batch that takes them over.
    pub position: MirrorEnd,
    pub status: CopyStatus,
    pub retry_at: MonotonicMillis,
    /// Whether the current round has got any further.
    pub has_advanced: bool,
    /// The offsets that the source has deleted before they were copied, until the mirror's start has passed them.
    pub missed: Option<Range<Offset>>,
    /// The source's last stable offset at the last fetch.
    stable_end: Offset,
    /// The source's last stable offset when this copier appended the first batch to an empty mirror, or else zero.
    first_copy_end: Offset,
    idle_fetches: u32,
    /// Whether an attempt since the last successful one has found a reason to stop.
    may_stop: bool,
}

impl PartitionCopy {
    pub fn new(topic: Arc<MirroredTopic>, index: PartitionIndex) -> Self {
        Self {
            topic,
            index,
            step: NextStep::FindEnd,
            end: MirrorEnd::without_batch(Offset::ZERO),
            position: MirrorEnd::without_batch(Offset::ZERO),
            status: CopyStatus::default(),
            retry_at: MonotonicMillis(0),
            has_advanced: false,
            missed: None,
            stable_end: Offset::ZERO,
            first_copy_end: Offset::ZERO,
            idle_fetches: 0,
            may_stop: false,
        }
    }

    pub fn name_in(&self, cluster: ClusterRole) -> PartitionName {
        self.topic.name_in(cluster, self.index)
    }

    pub fn id_in(&self, cluster: ClusterRole) -> TopicPartition {
        self.topic.id_in(cluster, self.index)
    }

    /// Returns whether the source is known to have more to copy.
    pub fn is_behind(&self) -> bool {
        self.position.offset < self.stable_end
    }

    fn resume_at(&mut self, end: MirrorEnd) {
        self.end = end;
        self.position = end;
    }

    pub fn on_offsets_found(&mut self, offsets: Range<Offset>) {
        if offsets.end == self.end.offset && self.end.source_epoch.is_some() {
            self.step = NextStep::Copy;
        } else if offsets.is_empty() {
            self.resume_at(MirrorEnd::without_batch(offsets.end));
            // The log may end with a lead-in that only this leader has deleted. Its successor would serve that to consumers,
            // and once records follow it, no copier would notice.
            self.step = if offsets.end == Offset::ZERO { NextStep::FindStart } else { NextStep::DeleteLeadIn };
        } else {
            self.step = NextStep::ReadLastBatch(offsets.end);
        }
        self.status.offsets = Some(offsets);
    }

    /// Takes the result of a fetch of the mirror's last offset.
    pub fn on_last_batch(&mut self, fetched: &[u8]) -> Result<(), Obstacle> {
        let first = batches(fetched).flatten().next().filter(|(header, batch)| check_crc(header, batch).is_ok());
        match first {
            Some((header, _)) if self.step == NextStep::ReadLastBatch(header.next_offset()) => {
                let is_lead_in = header.is_control() && source_epoch(&header).is_none();
                // A broker of a release without mirrors accepts a producer's batch.
                let is_mirrored = !header.has_producer_id() && (is_lead_in || source_epoch(&header).is_some());
                if !is_mirrored {
                    return Err(Obstacle::Stopped(StopReason::ForeignBatch(header.base_offset)));
                }
                self.resume_at(MirrorEnd::after_mirrored(&header));
                self.step = if is_lead_in { NextStep::FindStart } else { NextStep::Copy };
                Ok(())
            }
            _ => Err(Obstacle::Waiting("the target has not returned the mirror's last batch".to_owned())),
        }
    }

    pub fn on_start_found(&mut self, start: Offset) {
        self.step = match self.end.offset {
            end if end < start => NextStep::LeadIn(start),
            Offset::ZERO => NextStep::Copy,
            _ => NextStep::DeleteLeadIn,
        };
    }

    /// Notes that DeleteRecords has made the mirror start at its end.
    pub fn on_lead_in_deleted(&mut self) {
        self.status.offsets = Some(self.end.offset..self.end.offset);
        self.step = NextStep::Copy;
    }

    /// Decides whether the mirror follows the source's log start offset, which has passed its end.
    #[mutant("mirror-ignores-longer-retention", own.is_within(source) => true)]
    #[mutant("mirror-starts-after-source", log_start => log_start.plus(1), in NextStep::LeadIn(log_start))]
    pub fn on_overtaken(
        &mut self,
        log_start: Offset,
        own: Retention,
        source: Retention,
        is_accepted: bool,
    ) -> Result<(), StopReason> {
        let end = self.end.offset;
        let is_empty = self.end.source_epoch.is_none() || self.status.offsets == Some(end..end);
        if !is_empty && !own.deletes {
            return Err(StopReason::OvertakenWithoutDeletion(end));
        }

        let is_first_copy = self.topic.origin.is_one_time || is_empty || end < self.first_copy_end;
        let keeps_no_more = own.is_within(source);
        if !is_first_copy && !keeps_no_more && !is_accepted {
            return Err(StopReason::Overtaken(end));
        }
        runtime::mark!(end > Offset::ZERO, "mirror goes on at the source's start, which has passed its copy");
        self.step = NextStep::LeadIn(log_start);
        let first_missed = self.missed.as_ref().map_or(end, |missed| missed.start);
        self.missed = Some(first_missed..log_start);
        Ok(())
    }

    /// Returns the missed offsets and the mirror's start, once, when that start has passed them.
    pub fn take_passed_offsets(&mut self) -> Option<(Range<Offset>, Offset)> {
        let start = self.status.offsets.as_ref()?.start;
        if let Some(missed) = self.missed.take_if(|missed| missed.end <= start) {
            return Some((missed, start));
        }

        // Another copier has fetched them in time, and has appended them before this one's lead-in.
        let has_grown = self.missed.as_ref().is_some_and(|missed| missed.start < self.end.offset);
        if has_grown && self.end.source_epoch.is_some() {
            self.missed = None;
        }
        None
    }

    /// Returns the batches for a successful fetch from the source.
    #[mutant("mirror-misses-tombstone", converted.has_removals && self.may_have_missed_tombstone(now) => false)]
    pub fn on_fetched(&mut self, data: &PartitionData, now: WallMillis) -> Result<MirroredBatches, StopReason> {
        // The source has compared the mirror's last epoch with its own log (KIP-595, `Partition.readRecords`).
        if data.diverging_epoch.end_offset >= 0 {
            return Err(StopReason::Diverged);
        }
        self.status.source_end = Some(Offset(data.high_watermark));
        self.stable_end = Offset(data.last_stable_offset);

        let fetched = data.records.as_deref().unwrap_or_default();
        let aborted = data.aborted_transactions.as_deref().unwrap_or_default();
        let converted = conversion::convert(self.end, self.position, self.stable_end, fetched, aborted);
        let converted = converted.map_err(StopReason::Unreadable)?;
        if converted.has_removals && self.may_have_missed_tombstone(now) {
            return Err(StopReason::MissedTombstones);
        }
        Ok(converted)
    }

    /// A tombstone lasts for `delete.retention.ms` after the cleaner has removed the values before it (KIP-534). If the
    /// mirror has such a value, that was after the mirror's creation, and after the last fetched batch was written.
    fn may_have_missed_tombstone(&self, now: WallMillis) -> bool {
        let Some(lifetime_ms) = self.topic.tombstone_lifetime_ms else { return false };
        let cleaned_after = self.position.timestamp.max(self.topic.origin.created_at);
        self.end.source_epoch.is_some() && now.0.saturating_sub(cleaned_after.0) >= lifetime_ms
    }

    /// Takes the mirror's offsets after an append of these batches. There may have been none.
    pub fn on_appended(&mut self, sent: &MirroredBatches, offsets: Range<Offset>) {
        self.has_advanced |= sent.position.offset > self.position.offset;
        if self.end.source_epoch.is_none() && sent.end.source_epoch.is_some() {
            self.first_copy_end = self.stable_end;
        }
        if offsets.end != sent.end.offset {
            self.on_offsets_found(offsets);
            return;
        }

        self.end = sent.end;
        self.position = sent.position;
        self.status.offsets = Some(offsets);
        if self.step == NextStep::LeadIn(sent.end.offset) {
            self.step = NextStep::DeleteLeadIn;
        }
    }

    /// Notes that the mirror has all that a fetch has returned.
    pub fn on_copied(&mut self, fetched_at: MonotonicMillis) {
        self.status.verified_at = Some(fetched_at);
        self.status.obstacle = None;
        self.may_stop = false;

        let is_idle = !self.has_advanced && !self.is_behind();
        self.idle_fetches = if is_idle { self.idle_fetches.saturating_add(1) } else { 0 };
        if self.idle_fetches >= QUIET_AFTER_FETCHES {
            // All quiet partitions are due at the same times, and so share their requests.
            self.retry_at = MonotonicMillis((fetched_at.0 + 1).next_multiple_of(QUIET_PERIOD_MS));
        }
    }

    pub fn fail(&mut self, obstacle: Obstacle, now: MonotonicMillis) {
        self.step = NextStep::FindEnd;
        // What the source has lost after the mirror's end is no reason to stop.
        if matches!(obstacle, Obstacle::Stopped(_)) {
            self.position = self.end;
        }
        match obstacle {
            Obstacle::Waiting(_) | Obstacle::Promoted if self.status.stop_reason().is_some() => {}
            Obstacle::Stopped(_) if !self.may_stop => {
                self.may_stop = true;
                self.status.obstacle = Some(Obstacle::Waiting("the copier checks whether it must stop".to_owned()));
            }
            obstacle => self.status.obstacle = Some(obstacle),
        }
        self.retry_at = now.plus(if self.may_stop { RETRY_AFTER_STOP_MS } else { RETRY_MS });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use metadata::config::mirror::MirrorOrigin;
    use protocol::{
        compression::Compression,
        ids::{LeaderEpoch, ProducerEpoch, ProducerId, Sequence, TopicId},
        record_batch::{BatchBuilder, mirroring::gap_marker},
    };

    const HOUR: Retention = Retention { deletes: true, ms: Some(3_600_000), bytes: None };
    const UNLIMITED: Retention = Retention { deletes: true, ms: None, bytes: None };

    fn new_copy() -> PartitionCopy {
        copy_of_kind("continuous")
    }

    /// Returns the copy of a topic whose tombstones last for 100 ms.
    fn copy_of_kind(kind: &str) -> PartitionCopy {
        let topic = MirroredTopic {
            source: "orders".into(),
            target: "orders".into(),
            target_id: TopicId::ZERO,
            origin: MirrorOrigin::parse(&format!("{kind}:1000:q1Sh-9_ISia_zwGINzRvyQ:cluster")).unwrap(),
            partitions: 1,
            tombstone_lifetime_ms: Some(100),
            retention: Retention::default(),
            source_retention: Retention::default(),
        };
        PartitionCopy::new(Arc::new(topic), PartitionIndex(0))
    }

    /// Returns a copy that has found a mirror with one batch, which ends at offset 10.
    fn restarted(source_epoch: i32, timestamp: i64) -> PartitionCopy {
        let mut copy = new_copy();
        copy.on_offsets_found(Offset(0)..Offset(10));
        copy.on_last_batch(&gap_marker(Offset(0)..Offset(10), LeaderEpoch(source_epoch), WallMillis(timestamp)))
            .unwrap();
        copy
    }

    fn ending_at(end: MirrorEnd) -> MirroredBatches {
        MirroredBatches { bytes: Bytes::new(), end, position: end, has_removals: false }
    }

    /// Copies up to `to` from a source that ends at `stable_end`.
    fn copy_up_to(copy: &mut PartitionCopy, to: i64, stable_end: i64) {
        let batch = gap_marker(copy.end.offset..Offset(to), LeaderEpoch(0), WallMillis(0));
        let data = PartitionData::default().with_records(Some(batch.freeze())).with_last_stable_offset(stable_end);
        let batches = copy.on_fetched(&data, WallMillis(0)).unwrap();
        copy.on_appended(&batches, Offset(0)..Offset(to));
    }

    #[test]
    fn overtaken_mirror_starts_with_source_unless_it_keeps_more() {
        for (own, source, is_accepted, expected) in [
            (HOUR, HOUR, false, Ok(())),
            (HOUR, UNLIMITED, false, Ok(())),
            (UNLIMITED, UNLIMITED, false, Ok(())),
            (UNLIMITED, HOUR, false, Err(StopReason::Overtaken(Offset(10)))),
            (UNLIMITED, HOUR, true, Ok(())),
            (Retention::default(), HOUR, true, Err(StopReason::OvertakenWithoutDeletion(Offset(10)))),
        ] {
            let mut copy = restarted(7, 0);
            assert_eq!(copy.on_overtaken(Offset(40), own, source, is_accepted), expected, "{own:?} of {source:?}");
            assert_eq!(copy.step == NextStep::LeadIn(Offset(40)), expected.is_ok());
        }
    }

    #[test]
    fn missed_offsets_are_reported_once_and_only_after_start_has_moved() {
        let mut copy = restarted(7, 0);
        copy.on_overtaken(Offset(40), HOUR, HOUR, false).unwrap();
        assert_eq!(copy.take_passed_offsets(), None);
        copy.on_appended(&conversion::lead_in(Offset(10), Offset(40)), Offset(0)..Offset(40));
        assert_eq!(copy.take_passed_offsets(), None);

        copy.on_offsets_found(Offset(40)..Offset(40));
        assert_eq!(copy.take_passed_offsets(), Some((Offset(10)..Offset(40), Offset(40))));
        assert_eq!(copy.take_passed_offsets(), None);
    }

    #[test]
    fn offsets_are_not_missed_if_another_copier_has_appended_them() {
        let mut copy = restarted(7, 0);
        copy.on_overtaken(Offset(40), HOUR, HOUR, false).unwrap();
        copy.on_offsets_found(Offset(0)..Offset(50));
        copy.on_last_batch(&gap_marker(Offset(10)..Offset(50), LeaderEpoch(7), WallMillis(0))).unwrap();
        assert_eq!(copy.take_passed_offsets(), None);

        copy.on_offsets_found(Offset(45)..Offset(50));
        assert_eq!(copy.take_passed_offsets(), None);
    }

    #[test]
    fn first_copy_lasts_until_mirror_has_what_source_had_at_first() {
        let goes_on = |copy: &mut PartitionCopy| copy.on_overtaken(Offset(40), UNLIMITED, HOUR, false).is_ok();
        for (kind, outlasts) in [("continuous", false), ("once", true)] {
            let mut copy = copy_of_kind(kind);
            assert!(goes_on(&mut copy));
            copy_up_to(&mut copy, 5, 20);
            copy_up_to(&mut copy, 19, 30);
            assert!(goes_on(&mut copy));
            copy_up_to(&mut copy, 20, 30);
            assert_eq!(goes_on(&mut copy), outlasts, "{kind}");
        }
    }

    #[test]
    fn position_stays_ahead_of_mirror_until_copy_may_have_to_stop() {
        let mut copy = restarted(7, 0);
        let position = MirrorEnd { offset: Offset(15), ..copy.end };
        copy.on_appended(&MirroredBatches { position, ..ending_at(copy.end) }, Offset(0)..Offset(10));
        copy.fail(Obstacle::Waiting(String::new()), MonotonicMillis(0));
        copy.on_offsets_found(Offset(0)..Offset(10));
        assert_eq!(copy.position.offset, Offset(15));

        copy.fail(Obstacle::Stopped(StopReason::Diverged), MonotonicMillis(0));
        assert_eq!(copy.position.offset, Offset(10));
    }

    #[test]
    fn copy_chooses_its_start_only_until_lead_in_is_deleted() {
        let mut copy = restarted(-1, -1);
        assert_eq!(copy.step, NextStep::FindStart);
        copy.on_start_found(Offset(25));
        copy.on_appended(&conversion::lead_in(Offset(10), Offset(25)), Offset(0)..Offset(25));
        assert_eq!(copy.step, NextStep::DeleteLeadIn);

        copy.on_lead_in_deleted();
        assert_eq!((copy.step, copy.status.offsets), (NextStep::Copy, Some(Offset(25)..Offset(25))));
    }

    #[test]
    fn copy_deletes_lead_in_although_leader_starts_after_it() {
        let mut without_response = restarted(7, 0);
        without_response.on_overtaken(Offset(25), HOUR, HOUR, false).unwrap();
        without_response.fail(Obstacle::Waiting(String::new()), MonotonicMillis(0));

        for mut copy in [new_copy(), without_response] {
            copy.on_offsets_found(Offset(25)..Offset(25));
            assert_eq!((copy.step, copy.end.offset), (NextStep::DeleteLeadIn, Offset(25)));

            copy.on_lead_in_deleted();
            assert_eq!((copy.step, copy.position.offset), (NextStep::Copy, Offset(25)));
        }
    }

    #[test]
    fn copy_reads_its_source_epoch_after_restart_and_after_partial_append() {
        let mut copy = restarted(7, 0);
        assert_eq!((copy.step, copy.end.source_epoch), (NextStep::Copy, Some(LeaderEpoch(7))));
        copy.on_appended(&ending_at(MirrorEnd { offset: Offset(30), ..copy.end }), Offset(0)..Offset(20));
        assert_eq!(copy.step, NextStep::ReadLastBatch(Offset(20)));
    }

    #[test]
    fn removed_offsets_stop_copy_only_after_tombstone_lifetime() {
        for (last_timestamp, next_offset, now, stops) in [
            (5, 12, 1_099, false),
            (5, 12, 1_100, true),
            (2_000, 12, 2_099, false),
            (2_000, 12, 2_100, true),
            (2_000, 10, 9_000, false),
        ] {
            let next = gap_marker(Offset(next_offset)..Offset(20), LeaderEpoch(0), WallMillis(now));
            let data = PartitionData::default().with_records(Some(next.freeze()));
            let result = restarted(0, last_timestamp).on_fetched(&data, WallMillis(now));
            assert_eq!(result.err(), stops.then_some(StopReason::MissedTombstones), "at {now}");
        }
    }

    #[test]
    fn stop_needs_two_attempts_and_ends_only_with_success() {
        let now = MonotonicMillis(0);
        let mut copy = new_copy();
        copy.fail(Obstacle::Stopped(StopReason::Diverged), now);
        assert_eq!(copy.status.stop_reason(), None);
        copy.fail(Obstacle::Stopped(StopReason::Diverged), now);
        copy.fail(Obstacle::Waiting(String::new()), now);
        assert_eq!(copy.status.stop_reason(), Some(&StopReason::Diverged));
        copy.on_copied(now);
        assert_eq!(copy.status.obstacle, None);
    }

    #[test]
    fn copy_slows_down_only_while_source_has_nothing_more() {
        for (stable_end, retry_at) in [(10, QUIET_PERIOD_MS), (11, 0)] {
            let mut copy = restarted(7, 0);
            copy.on_fetched(&PartitionData::default().with_last_stable_offset(stable_end), WallMillis(0)).unwrap();
            for _ in 0..QUIET_AFTER_FETCHES {
                assert_eq!(copy.retry_at, MonotonicMillis(0));
                copy.on_copied(MonotonicMillis(5));
            }
            assert_eq!(copy.retry_at, MonotonicMillis(retry_at));
        }
    }

    #[test]
    fn idle_copy_follows_start_and_lost_end_of_mirror() {
        let mut copy = restarted(7, 0);
        copy.on_appended(&ending_at(copy.end), Offset(4)..Offset(10));
        assert_eq!(copy.status.offsets, Some(Offset(4)..Offset(10)));
        assert_eq!((copy.step, copy.has_advanced), (NextStep::Copy, false));

        copy.on_appended(&ending_at(copy.end), Offset(4)..Offset(6));
        assert_eq!((copy.step, copy.status.end()), (NextStep::ReadLastBatch(Offset(6)), Some(Offset(6))));
    }

    #[test]
    fn copy_does_not_continue_batch_of_producer() {
        for (producer, sequence) in [(ProducerId(7), Sequence(0)), (ProducerId::NONE, Sequence::NONE)] {
            let mut builder = BatchBuilder::new(Compression::None);
            builder.push(WallMillis(0), None, Some(b"early"), &[]);
            let batch = builder.finish(producer, ProducerEpoch(0), sequence);

            let mut copy = new_copy();
            copy.on_offsets_found(Offset(0)..Offset(1));
            assert_eq!(copy.on_last_batch(&batch), Err(Obstacle::Stopped(StopReason::ForeignBatch(Offset(0)))));
        }
    }
}

//! Pure. What cleaners took out of logs. The ledger keeps every log as it was written: what a cleaner took out was there, and is
//! put back wherever a log is told of without it. Whether it might be taken out is for claims 63 and 65 to judge.

use super::{Batch, Ledger, Replica};
use crate::event::NamedPartition;
use protocol::ids::{Offset, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use storage::event::CleanedBatch;

/// What was taken out of the replicas of one partition.
#[derive(Clone, Debug, Default)]
pub struct Cleaned {
    /// The batches that are gone somewhere, as they were written.
    gone: BTreeMap<Offset, Batch>,
    /// Where batches began that are or were gone somewhere, those of older logs included: another replica may still have such a log.
    ever_gone: BTreeSet<Offset>,
    /// The CRC with which a batch was written, by its first offset and the CRC that it has got.
    written: BTreeMap<(Offset, u32), u32>,
    /// The records that are gone somewhere.
    removed: BTreeSet<Offset>,
}

impl Cleaned {
    /// A replica was cleaned from one offset to another. What was gone there of an older log, which an unclean election has ended,
    /// was never in this one.
    pub(super) fn observe(&mut self, replica: &Replica, (from, to): (Offset, Offset), batches: &[CleanedBatch]) {
        let log = &replica.log;
        let is_older = |batch: &Batch| log.holding(batch.base_offset).is_some_and(|held| held != batch);
        let older: Vec<Offset> = self.gone_between(from, to).filter(is_older).map(|batch| batch.base_offset).collect();
        for base_offset in older {
            self.gone.remove(&base_offset);
        }
        for cleaned in batches {
            self.removed.extend(&cleaned.removed);
            let Some(batch) = log.at(cleaned.base_offset) else {
                if let Some((crc, written)) = cleaned.crc.zip(replica.in_missing.get(&cleaned.base_offset)) {
                    self.written.insert((cleaned.base_offset, crc), *written);
                }
                continue;
            };
            match cleaned.crc {
                Some(crc) => drop(self.written.insert((batch.base_offset, crc), batch.crc)),
                None => {
                    self.ever_gone.insert(batch.base_offset);
                    self.gone.insert(batch.base_offset, *batch);
                }
            }
        }
    }

    /// A batch as it was written.
    pub(super) fn as_written(&self, batch: Batch) -> Batch {
        Batch { crc: self.written_crc(batch.base_offset, batch.crc), ..batch }
    }

    /// The CRC with which the batch at this offset was written that has this one now.
    pub(super) fn written_crc(&self, base_offset: Offset, crc: u32) -> u32 {
        self.written.get(&(base_offset, crc)).copied().unwrap_or(crc)
    }

    /// The batches that are gone somewhere, of those that begin in `[from, to)`.
    pub(super) fn gone_between(&self, from: Offset, to: Offset) -> impl Iterator<Item = Batch> {
        let range = if from < to { from..to } else { from..from };
        self.gone.range(range).map(|(_, batch)| *batch)
    }

    /// Where the records begin that are gone somewhere and lie right before an offset; the offset itself where none does.
    pub fn begin_of_gone(&self, before: Offset) -> Offset {
        let mut begin = before;
        for offset in self.removed.range(..before).rev() {
            if offset.plus(1) != begin {
                break;
            }
            begin = *offset;
        }
        begin
    }

    /// Whether the batch that begins here is gone somewhere.
    pub fn is_gone(&self, base_offset: Offset) -> bool {
        self.ever_gone.contains(&base_offset)
    }
}

impl Ledger {
    /// What cleaners took out of a partition.
    pub fn cleaned(&self, partition: TopicPartition) -> Option<&Cleaned> {
        self.cleaned.get(&partition)
    }

    /// Whether there are committed records in `[from, to)` that no replica has deleted and no cleaner took out.
    pub fn has_records(&self, of: TopicPartition, from: Offset, to: Offset) -> bool {
        let from = from.max(self.deleted.get(&of).copied().unwrap_or(Offset::ZERO));
        let Some(log) = self.committed.get(&of).map(|committed| &committed.log) else { return false };
        let is_removed = |offset| self.cleaned.get(&of).is_some_and(|cleaned| cleaned.removed.contains(&offset));
        let batches = log.holding(from).into_iter().chain(log.between(from.plus(1), to));
        let mut offsets = batches.flat_map(|batch| batch.base_offset.max(from).0..=batch.last_offset.0).map(Offset);
        offsets.any(|offset| offset < to && !is_removed(offset))
    }

    /// The CRC with which the batch at this offset was written that has this one now.
    pub fn written_crc(&self, partition: TopicPartition, base_offset: Offset, crc: u32) -> u32 {
        self.cleaned.get(&partition).map_or(crc, |cleaned| cleaned.written_crc(base_offset, crc))
    }

    /// Whether a cleaner took any record out of any replica, by the names that clients know.
    pub fn is_any_removed(&self, from: &NamedPartition) -> bool {
        self.cleaned.get(&from.by_id()).is_some_and(|cleaned| !cleaned.removed.is_empty())
    }

    /// Whether a cleaner took this record out of any replica, by the names that clients know.
    pub fn is_removed(&self, from: &NamedPartition, offset: Offset) -> bool {
        let cleaned = self.cleaned.get(&from.by_id());
        cleaned.is_some_and(|cleaned| cleaned.removed.contains(&offset))
    }
}

#[cfg(test)]
mod tests {
    use crate::invariants::stories::{Nothing, Story, orders};
    use protocol::ids::{BrokerId, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence};
    use storage::event::{CleanedBatch, LogEvent, Origin};

    /// A leader with four batches, of which a cleaner took out the second and changed the third.
    fn cleaned_leader() -> Story<Nothing> {
        let fixture = Story::new(Nothing).cluster().lead(1, 1, 0);
        let fixture = (0..4).fold(fixture, |fixture, at| fixture.append(1, at, 1, at as u32, Origin::Leader));
        let fixture = fixture.high_watermark(1, 1, 4, &[1, 2, 3], &[1, 2, 3]);
        let batch = |at, crc| CleanedBatch { base_offset: Offset(at), last_offset: Offset(at), crc, removed: vec![] };
        let batches = vec![batch(1, None), batch(2, Some(77))];
        fixture.log(1, LogEvent::Cleaned { partition: orders(), from: Offset(0), to: Offset(3), batches })
    }

    fn agrees(mut fixture: Story<Nothing>, broker: i32) -> bool {
        fixture.ledger.agrees(BrokerId(broker), orders(), Offset(4)).is_ok()
    }

    #[test]
    fn a_copy_of_a_cleaned_log_is_what_was_written() {
        let copy = |batches: &[(i64, u32)]| {
            let append = |fixture: Story<_>, (at, crc): &(i64, u32)| fixture.append(2, *at, 1, *crc, Origin::Follower);
            agrees(batches.iter().fold(cleaned_leader(), append), 2)
        };
        assert!(agrees(cleaned_leader(), 1));
        assert!(copy(&[(0, 0), (1, 1), (2, 2), (3, 3)]));
        assert!(copy(&[(0, 0), (2, 77), (3, 3)]));
        assert!(!copy(&[(0, 0), (2, 78), (3, 3)]));
        assert!(!copy(&[(0, 0), (3, 3)]));
    }

    #[test]
    fn ledger_knows_the_written_crc_when_a_batch_inside_a_missing_range_is_cleaned() {
        let (partition, from, to) = (orders(), Offset(3), Offset(4));
        let opened = LogEvent::Opened { partition, log_start_offset: Offset(0), log_end_offset: to, cut_bytes: 0 };
        let batches = vec![CleanedBatch { base_offset: from, last_offset: from, crc: Some(88), removed: vec![] }];
        let missing = cleaned_leader().log(1, LogEvent::Missing { partition, from, to }).log(1, opened);
        let ledger = missing.log(1, LogEvent::Cleaned { partition, from, to, batches }).ledger;
        assert_eq!([88, 89].map(|crc| ledger.written_crc(partition, from, crc)), [3, 89]);
    }

    #[test]
    fn what_was_taken_out_or_deleted_is_not_there_to_be_read() {
        let removed = vec![Offset(1), Offset(3)];
        let batch = CleanedBatch { base_offset: Offset(1), last_offset: Offset(1), crc: None, removed };
        let event = LogEvent::Cleaned { partition: orders(), from: Offset(0), to: Offset(4), batches: vec![batch] };
        let fixture = cleaned_leader().log(1, event);
        let has = |fixture: &Story<Nothing>, from, to| fixture.ledger.has_records(orders(), Offset(from), Offset(to));
        assert!(has(&fixture, 0, 4) && has(&fixture, 1, 3) && has(&fixture, 2, 4));
        assert!(!has(&fixture, 1, 2) && !has(&fixture, 3, 4) && !has(&fixture, 4, 4));
        let fixture = fixture.log(1, LogEvent::StartAdvanced { partition: orders(), to: Offset(3), kept_bytes: 0 });
        assert!(!has(&fixture, 0, 4));
    }

    #[test]
    fn what_is_gone_of_a_log_that_ended_is_not_put_back_into_the_next() {
        let two_records = LogEvent::Appended {
            partition: orders(),
            base_offset: Offset(1),
            last_offset: Offset(2),
            leader_epoch: LeaderEpoch(2),
            crc: 8,
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
            base_sequence: Sequence::NONE,
            origin: Origin::Leader,
        };
        let is_gone = |at, last| {
            let (base_offset, last_offset) = (Offset(at), Offset(last));
            let batches = vec![CleanedBatch { base_offset, last_offset, crc: None, removed: vec![] }];
            LogEvent::Cleaned { partition: orders(), from: Offset(0), to: Offset(3), batches }
        };
        let fixture =
            (0..4).fold(Story::new(Nothing).cluster(), |fixture, at| fixture.append(1, at, 1, 0, Origin::Leader));
        let fixture =
            fixture.log(1, is_gone(2, 2)).truncate(1, 4, 1).log(1, two_records).append(1, 3, 2, 9, Origin::Leader);
        let fixture = fixture.log(1, is_gone(1, 2));
        let gone = fixture.ledger.cleaned(orders()).map(|cleaned| cleaned.gone_between(Offset(0), Offset(3)).collect());
        let gone: Vec<_> = gone.expect("something was cleaned");
        assert_eq!(
            gone.iter().map(|batch| (batch.base_offset, batch.leader_epoch.0)).collect::<Vec<_>>(),
            [(Offset(1), 2)]
        );
    }
}

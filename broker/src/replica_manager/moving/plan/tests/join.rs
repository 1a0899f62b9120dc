//! Explores every join of three compacted replicas of three offsets: a record, another key, and the tombstone or marker
//! of that record. A finished copy is again such a log and a crash discards an unfinished one, so this covers any order
//! of repairs and crashes.

use super::*;
use protocol::ids::{ProducerEpoch, ProducerId, Sequence, WallMillis};
use protocol::{compression::Compression, record_batch::BatchBuilder};

const END: Offset = Offset(3);
/// The offsets that a log has.
type Records = [bool; 3];
const WHOLE: Records = [true, true, true];
const CLEANED: Records = [false, true, true];
const EXPIRED: Records = [false, true, false];

struct Replicas {
    sources: [Source; 3],
    records: [Records; 3],
    is_transaction: bool,
    /// A batch with one record.
    batch: BatchHeader,
}

/// Returns a replica with each degree of compaction and each placement of damage. It may have lost its cleaner offset.
fn logs(id: i32, is_transaction: bool) -> Vec<(Source, Records)> {
    let mut logs = Vec::new();
    for (records, first_dirty) in [WHOLE, CLEANED, EXPIRED].into_iter().flat_map(|it| [(it, Offset(0)), (it, END)]) {
        // A committed record stays when the cleaner passes its marker.
        for mask in (0..8).filter(|_| is_transaction || (records, first_dirty) != (WHOLE, END)) {
            let damage = (0..3).filter(|at| mask >> at & 1 == 1).map(|at| Offset(at)..Offset(at + 1)).collect();
            let expiry = if records == EXPIRED { Expiry { below: END, id: id as u64 } } else { Expiry::default() };
            let compaction =
                CompactionState { compacted_below: if records == WHOLE { Offset(0) } else { END }, expiry };
            let log = LogDescription {
                offsets: Offset(0)..END,
                damage,
                compaction,
                first_dirty,
                ..LogDescription::default()
            };
            logs.push((Source::own(BrokerId(id), &log), records));
        }
    }
    logs
}

impl Replicas {
    fn has(&self, source: &Source, offset: Offset) -> bool {
        source.end_from(offset).is_some() && self.records[source.broker.0 as usize][offset.0 as usize]
    }

    /// Returns whether the copy finishes, whichever joinable source it chooses, and checks each finished one.
    fn always_finishes(&self, copy: CopyPosition, mut records: Records) -> bool {
        let (at, next) = (copy.offset, copy.offset.plus(1));
        if at == END {
            let knows_expiry = copy.compaction.unwrap().expiry.below == END;
            assert!(
                [WHOLE, CLEANED].contains(&records) || records == EXPIRED && knows_expiry,
                "{records:?} from {:?}",
                self.sources
            );
            return true;
        }
        let is_joinable = |source: &&Source| {
            let batch = self.has(source, at).then_some(BatchHeader { base_offset: at, ..self.batch });
            let has_markers = !(self.is_transaction && records[0]) || self.has(source, Offset(0));
            source.end_from(at).is_some() && copy.joinable_end(source, batch.as_slice(), next, has_markers) == next
        };
        let plan = CopyPlan { sources: &self.sources, offsets: Offset(0)..END, accepts_loss: false };
        let choices = match plan.next_step(copy) {
            Step::Copy(source, _) => vec![source],
            Step::Join => self.sources.iter().filter(is_joinable).collect(),
            Step::Wait => Vec::new(),
            step => panic!("{step:?} with {:?}", self.sources),
        };
        let mut finishes = !choices.is_empty();
        for source in choices {
            records[at.0 as usize] = self.has(source, at);
            let joined = || copy.compaction.unwrap().joined(source.compaction, 10 + at.0 as u64);
            let compaction = Some(copy.continued_from(source).unwrap_or_else(joined));
            let first_dirty = copy.first_dirty.min(source.first_dirty);
            finishes &= self.always_finishes(CopyPosition { offset: next, compaction, first_dirty }, records);
        }
        finishes
    }
}

fn batch_of(records: usize) -> BatchHeader {
    let mut batch = BatchBuilder::new(Compression::None);
    (0..records).for_each(|_| batch.push(WallMillis(0), None, None, &[]));
    BatchHeader::parse(&batch.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE)).unwrap()
}

#[test]
fn join_misses_no_deletion_and_finishes_when_each_record_is_intact_or_all_cleaners_are_done() {
    let batch = batch_of(1);
    for is_transaction in [false, true] {
        let [first, second, third] = [0, 1, 2].map(|id| logs(id, is_transaction));
        let pairs = first.iter().flat_map(|one| second.iter().map(move |two| (one, two)));
        for logs in pairs.flat_map(|(one, two)| third.iter().map(move |three| [one, two, three])) {
            let (sources, records) = (logs.map(|(source, _)| source.clone()), logs.map(|(_, records)| *records));
            let replicas = Replicas { sources, records, is_transaction, batch };
            let sources = || replicas.sources.iter();
            let has_each_record = (0..3).all(|at| sources().any(|it| replicas.has(it, Offset(at))));
            let has_each_offset = (0..3).all(|at| sources().any(|it| it.end_from(Offset(at)).is_some()));
            let are_clean = sources().all(|it| it.first_dirty == END) && !records.contains(&WHOLE);
            let must_finish = has_each_record || has_each_offset && are_clean;
            let finishes = replicas.always_finishes(CopyPosition::at(Offset(0)), Records::default());
            assert!(finishes || !must_finish, "{records:?} in {:?}", replicas.sources);
        }
    }
}

#[test]
fn join_stops_at_first_missing_record_that_copied_logs_have_not_cleaned() {
    let compaction = CompactionState { compacted_below: Offset(9), expiry: Expiry { below: Offset(9), id: 1 } };
    let source = Source::own(BrokerId(1), &LogDescription { compaction, ..LogDescription::default() });
    // Offset 3 or 4 is removed from its batch, and offset 5 with its batch.
    let batches = [(1, 2), (3, 1), (6, 2)].map(|(at, record_count)| BatchHeader {
        base_offset: Offset(at),
        record_count,
        ..batch_of(2)
    });
    let end = |(first_dirty, has_markers)| {
        let copy = CopyPosition {
            offset: Offset(1),
            compaction: Some(CompactionState::default()),
            first_dirty: Offset(first_dirty),
        };
        copy.joinable_end(&source, &batches, Offset(8), has_markers).0
    };
    assert_eq!([(0, true), (4, true), (5, true), (8, true), (8, false)].map(end), [3, 3, 5, 8, 3]);
}

//! The waits for records that retention or compaction has removed.

use super::*;
use runtime::simulation::{between, chance, prf};

fn compacting() -> History {
    History { removal: TopicRemoval { deletes: false, compacts: true }, ..History::default() }
}

impl History {
    /// Writes a record, whose acknowledgement has its number as the offset if the producer `has_acks`.
    fn put(self, millis: u64, number: u64, keyed: Option<RecordKey>, has_acks: bool) -> Self {
        let offset = has_acks.then_some(Offset(number as i64));
        self.at(millis, &ClientEvent::SendInvoked { to: orders(), tag: tag(number), safe: false, keyed })
            .at(millis, &ClientEvent::SendAcknowledged { to: orders(), tag: tag(number), offset, safe: false })
    }

    fn start_at(self, millis: u64) -> Self {
        self.reader(millis, ReaderAction::Started { process: 2, topic: "orders".into(), starts_at_beginning: true })
    }
}

fn value(key: u32) -> Option<RecordKey> {
    Some(RecordKey { key, is_tombstone: false })
}

#[test]
fn late_reader_waits_from_its_start_for_a_key_that_is_written_again() {
    let history = compacting().write(&[Some(7); 3]).start_at(10_000).put(40_000, 3, value(7), true);
    let all = history.reads(45_000, &[3]).finished().ends_with(3, &[3]);
    assert_eq!([all.read_outage_ms, all.lag], [35_000, 1].map(Some));
}

/// An earlier rise would pass for a reader that cannot keep up.
#[test]
fn lag_of_late_reader_rises_at_its_start() {
    let history = History::default().write(&[None; 2]).start_at(10_000).reads(12_000, &[0, 1]).finished();
    let lag = history.final_read(0, &[0, 1]).delays.lag;
    assert_eq!(lag, [(10_000, 1), (10_000, 2), (12_000, 1), (12_000, 0)].map(|(at, lag)| (at * MS, lag)));
}

#[test]
fn lag_leaves_out_records_that_expired_before_reader_started() {
    for has_acks in [true, false] {
        let lag = |deleted_at_ms| {
            let history = History { deleted_at_ms: Some(deleted_at_ms), ..History::deleting() };
            let history = (0..5).fold(history, |history, number| history.put(number, number, None, has_acks));
            history.start_at(10_000).reads(12_000, &[4]).finished().ends_with(4, &[4]).lag
        };
        assert_eq!([lag(9_000), lag(11_000)], [2, 5].map(Some), "{has_acks}");
    }
}

#[test]
fn wait_for_expired_record_without_offset_ends_with_its_deletion() {
    let history = History { deleted_at_ms: Some(4_000), ..History::deleting() }.start_at(0).put(0, 0, None, false);
    let history = history.put(40_000, 1, None, false).reads(40_000, &[1]);
    let all = history.finished().ends_with(1, &[1]);
    assert_eq!([all.expired, all.read_outage_ms], [1, 4_000].map(Some));
}

#[test]
fn removed_tombstone_without_offset_has_expired_unless_a_later_value_replaces_it() {
    let tombstone = Some(RecordKey { key: 7, is_tombstone: true });
    let expired = |next_key| {
        let history = compacting().start_at(0).put(0, 0, value(7), false).reads(1, &[0]).put(2, 1, tombstone, false);
        history.put(3, 2, value(next_key), false).reads(9_000, &[2]).finished().ends_with(2, &[2]).expired
    };
    assert_eq!([expired(8), expired(7)], [1, 0].map(Some));
}

#[test]
fn tombstone_without_offset_has_not_expired_if_a_value_that_was_sent_earlier_is_left() {
    let tombstone = Some(RecordKey { key: 7, is_tombstone: true });
    let history = compacting().start_at(0).put(0, 0, value(7), false).put(1, 1, value(7), false).reads(1, &[0, 1]);
    let history = history.put(2, 2, value(7), false).put(3, 3, tombstone, false);
    // The log has the tombstone at offset 2, and the value at offset 3, which the reader does not reach.
    let history = history.put(4, 4, value(9), false).finished();
    let all = history.ends_with(3, &[2, 4]);
    assert_eq!([all.lost, all.expired], [0, 0].map(Some));
}

#[test]
fn gap_in_log_belongs_to_the_records_of_its_time_and_not_to_earlier_lost_ones() {
    let put = |history: History, number| history.put(number * 1_000, number, None, false);
    // Records 1 and 2 are lost, and 4 to 6 expire at the offsets 2 to 4.
    let history = (1..4).fold(put(History::deleting().start_at(0), 0).reads(1, &[0]), put).poll(3_001, 2, 1, tag(3));
    let history = (4..8).fold(history, put).poll(9_000, 2, 5, tag(7));
    let all = history.finished().ends_with(5, &[7]);
    assert_eq!([all.lost, all.expired, all.lag, all.read_outage_ms], [2, 3, 4, 5_000].map(Some));
}

/// The model steps through time, and knows what the log holds at each moment.
#[test]
fn waits_on_compacted_topic_equal_those_of_a_model_with_and_without_acks() {
    for (seed, has_acks) in (0..300).flat_map(|seed| [(seed, true), (seed, false)]) {
        let reads_per_thousand = between(prf(seed, &[]), 50, 600);
        let mut history = compacting().start_at(0);
        let mut keys = Vec::new();
        let mut log = Vec::<u64>::new();
        let mut position = 0;
        let mut waiting_since = None;
        let mut outage = 0;
        let mut lag = 0;
        for step in 1..200_u64 {
            let now = step * 100;
            let is_draining = step > 100;
            if is_draining || chance(prf(seed, &[step, 0]), reads_per_thousand) {
                let Some(next) = log.iter().copied().find(|offset| *offset >= position) else { continue };
                history = history.reads(now, &[next]);
                position = next + 1;
                outage = outage.max(now - waiting_since.unwrap());
                waiting_since = (position < keys.len() as u64).then_some(now);
            } else if chance(prf(seed, &[step, 1]), 800) {
                let offset = keys.len() as u64;
                let key = between(prf(seed, &[step, 2]), 0, 3) as u32;
                history = history.put(now, offset, value(key), has_acks);
                keys.push(key);
                log.push(offset);
                waiting_since.get_or_insert(now);
                lag = lag.max(offset + 1 - position);
            } else {
                log.retain(|offset| !keys[*offset as usize + 1..].contains(&keys[*offset as usize]));
            }
        }

        let end = (keys.len() as u64, RecordTag { writer: RecordTag::DRAIN_WRITER, operation: 0 });
        let last_read = log.iter().map(|offset| (*offset, tag(*offset))).chain([end]);
        let poll = |history: History, (offset, tag)| history.poll(60_000, ClientEvent::DRAIN, offset as i64, tag);
        let all = last_read.fold(history.finished(), poll).finish();
        let expected = [0, 0, outage, lag].map(Some);
        assert_eq!([all.lost, all.expired, all.read_outage_ms, all.lag], expected, "seed {seed}, acks {has_acks}");
    }
}

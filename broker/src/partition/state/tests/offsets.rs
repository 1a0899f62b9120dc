//! The offsets that bound fetches, deletions and flushes.

use super::*;
use crate::partition::rejection::DeleteRecordsError;

#[test]
fn follower_accepts_consumer_fetch_when_offset_is_at_high_watermark() {
    let Fixture { state, cluster, .. } = replica(&[1, 2], 10, 8).metadata(2, 0, 0, &[1, 2]);
    let position = FetchPosition { current_leader_epoch: None, fetch_offset: Offset(8), last_fetched_epoch: None };
    let reader = FetchOrigin::Consumer { isolation: IsolationLevel::ReadUncommitted, leader_only: false };
    let plan = state.plan_fetch(state.local_start_offset(), &position, &reader, Offset(8), |_| None, &cluster);
    assert_eq!(plan, Ok(FetchPlan::Read { max_offset: Offset(8) }));
}

#[test]
fn read_committed_fetch_stops_at_high_watermark_when_open_transaction_starts_above_it() {
    let reader = FetchOrigin::Consumer { isolation: IsolationLevel::ReadCommitted, leader_only: false };
    assert_eq!(replica(&[1, 2], 10, 8).state.upper_bound(&reader, Offset(9)), Offset(8));
}

#[test]
fn follower_moves_high_watermark_and_log_start_offset_when_one_passes_the_other() {
    let mut state = replica(&[1, 2], 10, 3).metadata(2, 0, 0, &[1, 2]).state;
    state.on_log_start(Offset(6));
    assert_eq!((state.local_start_offset(), state.high_watermark()), (Offset(6), Offset(6)));
    state.on_truncated(Offset(4), Offset(4));
    assert_eq!((state.local_start_offset(), state.high_watermark()), (Offset(4), Offset(4)));
}

#[test]
fn leader_accepts_deletion_only_when_offset_is_between_zero_and_high_watermark() {
    let state = leader_of(&[1, 2]).appended(10).fetched(2, 8).state;
    let check = |before| state.check_deletion(Some(Offset(before))).map_err(DeleteRecordsError::error_code);
    let out_of_range = Err(ErrorCode::OffsetOutOfRange);
    assert_eq!([-2, 0, 8, 9].map(check), [out_of_range, Ok(Offset(0)), Ok(Offset(8)), out_of_range]);
    assert_eq!(state.check_deletion(None), Ok(Offset(8)));
}

#[test]
fn low_watermark_ignores_fenced_follower_unless_it_is_in_the_elr() {
    let mut fixture = leader_of(&[1, 2]).appended(10).fetched(2, 10);
    fixture.state.on_log_start(Offset(6));
    assert_eq!(fixture.state.low_watermark(&fixture.cluster), Ok(Offset(0)));
    let mut fixture = fixture.broker(2, 200, false);
    assert_eq!(fixture.state.low_watermark(&fixture.cluster), Ok(Offset(6)));
    fixture.cluster.3.push(BrokerId(2));
    assert_eq!(fixture.state.low_watermark(&fixture.cluster), Ok(Offset(0)));
}

#[test]
fn high_watermark_stops_at_lowest_offset_when_several_await_flush() {
    let mut fixture = leader_of(&[1, 2]).appended(10);
    for from in [6, 4, 8] {
        fixture.state.await_flush(Offset(from));
    }
    assert_eq!(fixture.fetched(2, 10).state.high_watermark(), Offset(4));
}

#[test]
#[should_panic(expected = "high watermark 12 is outside the log 0..=11")]
fn append_panics_when_high_watermark_is_above_log_end() {
    let mut state = replica(&[1, 2], 10, 8).state;
    state.high_watermark = Offset(12);
    state.on_follower_append(Offset(11), Offset(8));
}

use super::*;

const NOW: MonotonicMillis = MonotonicMillis(5_000);
const LEADER: BrokerId = BrokerId(2);
const EPOCH: LeaderEpoch = LeaderEpoch(4);

/// Names what may not happen now.
fn blocked(activity: &LogActivity) -> Vec<&'static str> {
    let permissions = [
        ("modify", activity.may_modify()),
        ("fetch", activity.fetch_pause().is_none()),
        ("compact", activity.may_compact()),
        ("rebuild index", activity.may_rebuild_index()),
        ("serve", !activity.is_discarding(EPOCH)),
    ];
    permissions.into_iter().filter(|(_, is_allowed)| !is_allowed).map(|(name, _)| name).collect()
}

fn offsets(range: Range<i64>) -> Range<Offset> {
    Offset(range.start)..Offset(range.end)
}

struct Row {
    begin: fn(&mut LogActivity),
    end: fn(&mut LogActivity),
    blocks: &'static [&'static str],
}

const TABLE: [Row; 6] = [
    Row { begin: |log| assert!(log.begin_flush()), end: LogActivity::end_flush, blocks: &["fetch"] },
    Row { begin: LogActivity::begin_sync, end: LogActivity::end_sync, blocks: &["fetch"] },
    Row { begin: LogActivity::pause_compaction, end: LogActivity::resume_compaction, blocks: &["compact"] },
    Row {
        begin: |log| assert!(log.freeze()),
        end: |log| assert!(log.unfreeze()),
        blocks: &["modify", "rebuild index"],
    },
    Row {
        begin: |log| assert_eq!(log.request_quarantine(offsets(3..9)), QuarantineStep::Copy),
        end: |log| log.end_quarantine(None),
        blocks: &["fetch", "serve"],
    },
    Row {
        begin: |log| assert!(log.begin_repair()),
        end: |log| {
            log.on_damage_located();
            log.end_needless_repair(false);
        },
        blocks: &["compact", "rebuild index"],
    },
];

#[test]
fn activity_blocks_only_its_own_row_after_any_other_has_ended() {
    for (lasting_index, lasting) in TABLE.iter().enumerate() {
        for (other_index, other) in TABLE.iter().enumerate() {
            let mut log = LogActivity::default();
            (lasting.begin)(&mut log);
            if other_index != lasting_index {
                (other.begin)(&mut log);
                (other.end)(&mut log);
            }
            assert_eq!(blocked(&log), lasting.blocks, "rows {lasting_index} and {other_index}");
            (lasting.end)(&mut log);
            assert_eq!(log, LogActivity::default());
        }
    }
}

#[test]
fn syncs_and_pauses_nest() {
    for row in &TABLE[1..3] {
        let mut log = LogActivity::default();
        (row.begin)(&mut log);
        (row.begin)(&mut log);
        (row.end)(&mut log);
        assert_eq!(blocked(&log), row.blocks);
    }
}

#[test]
fn flush_freeze_and_repair_begin_only_once() {
    for begin in [LogActivity::begin_flush, LogActivity::freeze, LogActivity::begin_repair] {
        let mut log = LogActivity::default();
        assert_eq!([begin(&mut log), begin(&mut log)], [true, false]);
    }
    assert!(!LogActivity::default().unfreeze());
}

#[test]
fn waits_for_copy_and_epoch_end_on_time() {
    let mut log = LogActivity::default();
    assert!(log.may_expire_tombstones(NOW));
    assert_eq!(log.epoch_wait(NOW), None);
    log.on_copied(NOW);
    log.begin_next_epoch(NOW);
    assert!(!log.may_expire_tombstones(NOW.plus(59_999)));
    assert!(log.may_expire_tombstones(NOW.plus(60_000)));
    assert_eq!(log.epoch_wait(NOW.plus(999)), Some(Duration::from_millis(1)));
    assert_eq!(log.epoch_wait(NOW.plus(1_000)), None);
}

#[test]
fn quarantined_tail_allows_only_truncation_of_same_records() {
    let mut log = LogActivity::default();
    assert_eq!(log.request_quarantine(offsets(9..9)), QuarantineStep::Truncate);
    assert_eq!(log.request_quarantine(offsets(3..9)), QuarantineStep::Copy);
    assert_eq!(log.request_quarantine(offsets(3..9)), QuarantineStep::Wait);
    log.end_quarantine(Some(QuarantinedTail { offsets: offsets(3..9), truncations: 0, leader_epoch: EPOCH }));

    let steps = [3..9, 4..9, 2..9, 3..10].map(|tail| log.clone().request_quarantine(offsets(tail)));
    assert_eq!(steps, [QuarantineStep::Truncate, QuarantineStep::Truncate, QuarantineStep::Copy, QuarantineStep::Copy]);
    assert!(log.is_discarding(EPOCH));
    assert!(!log.is_discarding(EPOCH.next()));

    log.on_truncated();
    assert!(!log.is_discarding(EPOCH));
    assert_eq!(log.request_quarantine(offsets(3..9)), QuarantineStep::Copy);
}

#[test]
fn repair_lasts_while_damage_is_known_or_unlocated() {
    let mut log = LogActivity::default();
    assert!(log.begin_repair());
    assert!(!log.mark_outdated(None));
    log.end_needless_repair(false);
    assert!(log.has_unlocated_damage());
    log.on_damage_located();
    log.end_needless_repair(true);
    assert!(log.repair().is_some());
}

#[test]
fn log_is_outdated_until_other_leader_or_later_unclean_election() {
    let cases = [
        (LEADER, None, true),
        (LEADER, Some(EPOCH), true),
        (LEADER, Some(EPOCH.next()), false),
        (BrokerId(3), None, false),
    ];
    for (leader, unclean_epoch, is_outdated) in cases {
        let mut log = LogActivity::default();
        assert!(log.mark_outdated(Some((LEADER, EPOCH))));
        log.on_leader_known(Some(leader), unclean_epoch);
        log.end_needless_repair(false);
        assert_eq!(log.repair().is_some(), is_outdated, "{leader} {unclean_epoch:?}");
    }
}

#[test]
fn replacement_ends_repair_with_its_details() {
    let mut log = LogActivity::default();
    assert!(log.begin_repair());
    log.accept_data_loss();
    log.expect_rebuilt_size(70);
    log.expect_rebuilt_size(50);
    log.resign(EPOCH);
    assert!(log.has_resigned_in(EPOCH));
    assert!(!log.has_resigned_in(EPOCH.next()));
    assert!(log.set_repair_status(RepairStatus::NoSpace).is_some());
    assert!(log.set_repair_status(RepairStatus::NoSpace).is_none());

    assert!(log.freeze());
    log.on_segments_removed();
    let repair = log.on_replaced().unwrap();
    assert_eq!((repair.accepts_loss, repair.size_min, repair.status), (true, 70, RepairStatus::NoSpace));
    assert_eq!(log.generation(), LogGeneration { truncations: 1, replacements: 1 });
    assert_eq!(log.repair(), None);
}

#[test]
fn copy_outlives_only_one_cut_of_tail_that_it_has_not_reached() {
    let mut log = LogActivity::default();
    let first = log.generation();
    log.on_truncated();
    assert!(!log.has_only_cut_tail(first, Offset(0)), "committed records may be gone");

    log.on_tail_cut(Offset(10));
    assert!(log.has_only_cut_tail(first, Offset(10)));
    assert!(!log.has_only_cut_tail(first, Offset(11)));

    let second = log.generation();
    log.on_truncated();
    log.on_tail_cut(Offset(20));
    assert!(log.has_only_cut_tail(second, Offset(15)));
    assert!(!log.has_only_cut_tail(first, Offset(15)), "the first cut was lower");

    let third = log.generation();
    log.on_segments_removed();
    assert!(!log.has_only_cut_tail(third, Offset(15)));
}

#[test]
fn accepted_loss_does_not_apply_to_later_damage() {
    let mut log = LogActivity::default();
    log.accept_data_loss();
    assert!(log.begin_repair());
    assert!(!log.repair().unwrap().accepts_loss);
}

#[test]
#[should_panic(expected = "a frozen log was truncated")]
fn truncation_panics_when_log_is_frozen() {
    let mut log = LogActivity::default();
    assert!(log.freeze());
    log.on_truncated();
}

#[test]
#[should_panic(expected = "replaced without being frozen")]
fn replacement_panics_when_log_is_not_frozen() {
    LogActivity::default().on_replaced();
}

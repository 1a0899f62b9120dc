use super::*;

/// Three records with these keys, of which consumer 2 processes the last one first.
fn overtaking(keys: [u32; 3]) -> History {
    History::default().start(2, true).write(&keys.map(Some)).reads(10, &[2, 0, 1, 0])
}

#[test]
fn record_is_reordered_by_key_only_when_a_later_one_of_its_key_was_processed_first() {
    let count = |keys| overtaking(keys).finished().ends_with(0, &[0, 1, 2]).reordered_by_key;
    assert_eq!([[7, 7, 7], [7, 8, 7], [7, 7, 8]].map(count), [2, 1, 0].map(Some));
}

#[test]
fn order_of_keys_leaves_out_the_records_after_the_timeline() {
    let mut history = overtaking([7; 3]).finished();
    history.meter.end_timeline(2 * MS);
    assert_eq!(history.ends_with(0, &[0, 1, 2]).reordered_by_key, Some(0));
}

#[test]
fn order_of_keys_is_not_measured_without_keys_or_when_no_key_has_followed_the_growth() {
    let unkeyed = History::default().start(2, true).write(&[None]).reads(1, &[0]).finished();
    assert_eq!(unkeyed.ends_with(0, &[0]).reordered_by_key, None);

    let count = |grows_at_ms: u64| {
        let mut history = overtaking([7, 7, 8]).finished();
        history.meter.expect_growth("orders", grows_at_ms * MS);
        history.ends_with(0, &[0, 1, 2]).reordered_by_key
    };
    assert_eq!([1, 5].map(count), [None, Some(0)]);
}

use super::*;
use crate::{condition::Value, schedule::StepEvent};

const SECOND: u64 = 1_000_000_000;

fn scenario(keys: &str) -> Result<Scenario, String> {
    let text = format!(
        "title = 't'\nduration = '20s'\ntopic = [{{ name = 'a' }}]\ntimeline = [\
         {{ name = 'crash', at = '5s', fault = 'kill', node = 1, duration = '3s' }},\
         {{ name = 'late', when = 'isr(a-0) < 3', fault = 'pause', node = 2 }},\
         {{ name = 'beat', at = '4s', every = '7s', operation = 'elect a-0' }}]\nassert = [{{ {keys} }}]"
    );
    Scenario::parse(&text).map_err(|error| error.message)
}

/// Plays the timeline, in which the step `late` never happens. Every measure has the values that are given with the
/// seconds at which they start, and none before the first.
fn play_with_skew(keys: &str, changes: &[(u64, i64)], skew: u64) -> AssertionResult {
    let mut monitor = AssertionMonitor::new(&scenario(keys).unwrap(), 0, skew);
    let steps = [(4, "beat", false), (5, "crash", false), (8, "crash", true), (11, "beat", false), (18, "beat", false)];
    let mut value = None;
    for second in 0..=20 {
        monitor.pass_time(second * SECOND, &|_| value.map(Value::Number));
        for (_, name, is_end) in steps.into_iter().filter(|(at, ..)| *at == second) {
            monitor.on_step(&StepEvent { name: name.into(), is_end, at: second * SECOND, hosts: Vec::new() });
        }
        for (_, new) in changes.iter().filter(|(at, _)| *at == second) {
            value = Some(*new);
            monitor.observe(second * SECOND, ValueChange::Any, &|_| value.map(Value::Number));
        }
    }
    monitor.finish(20 * SECOND, &|_| value.map(Value::Number)).remove(0)
}

fn observed(keys: &str, changes: &[(u64, i64)]) -> String {
    play_with_skew(keys, changes, 0).observed
}

#[test]
fn always_and_never_see_a_value_that_lasts_no_time() {
    let changes = [(0, 3), (7, 1), (7, 3)];
    assert_eq!(observed("always = 'isr(a-0) >= 2'", &changes), "at 7.0 s, isr(a-0) was 1");
    assert_eq!(observed("never = 'isr(a-0) changes'", &changes), "at 7.0 s, isr(a-0) had changed from 3 to 1");
    assert_eq!(observed("never = 'isr(a-0) < 2', from = 'end of crash'", &changes), "held from 8.0 s to 20.0 s");
    assert_eq!(observed("never = 'isr(a-0) < 2', until = 'crash + 1s'", &changes), "held from 0.0 s to 6.0 s");
}

#[test]
fn window_sees_the_value_that_it_opens_with() {
    assert_eq!(observed("always = 'isr(a-0) >= 2', from = '9s'", &[(0, 1)]), "at 9.0 s, isr(a-0) was 1");
}

#[test]
fn deadline_counts_the_condition_at_its_end_only() {
    let keys = "eventually = 'isr(a-0) == 3', from = 'crash', within = '10s'";
    assert_eq!(observed(keys, &[(0, 3), (6, 2), (9, 3), (10, 2), (12, 3), (16, 2)]), "held after 7.0 s");
    assert_eq!(observed(keys, &[(0, 3), (6, 2), (9, 3), (14, 2), (16, 3)]), "at 15.0 s, isr(a-0) was 2");
    assert_eq!(observed("that = 'isr(a-0) == 3', at = '20s'", &[(0, 2), (20, 3)]), "held at 20.0 s");
}

#[test]
fn window_opens_each_time_that_its_step_happens_or_its_condition_starts_to_hold() {
    let after_beat = "eventually = 'isr(a-0) == 3', from = 'beat', within = '3s'";
    assert_eq!(observed(after_beat, &[(0, 2), (6, 3), (18, 2)]), "held after at most 2.0 s in 2 windows");
    assert_eq!(observed(after_beat, &[(0, 3), (12, 2)]), "at 14.0 s, isr(a-0) was 2");

    let after_shrink = "eventually = 'isr(a-0) == 3', from = 'isr(a-0) < 3', within = '3s'";
    assert_eq!(observed(after_shrink, &[(0, 3), (2, 2), (3, 3), (9, 2), (13, 3)]), "at 12.0 s, isr(a-0) was 2");
    assert!(
        observed(after_shrink, &[(0, 3), (2, 2), (3, 3), (19, 2)]).ends_with("after the timeline: raise 'duration'")
    );
}

#[test]
fn deadline_that_a_condition_has_set_is_met_if_the_next_one_finds_it_so() {
    let keys = "eventually = 'isr(a-0) == 3', from = 'isr(a-0) < 3', within = '5s'";
    assert_eq!(observed(keys, &[(0, 3), (4, 2), (5, 3), (6, 2), (10, 3)]), "held after at most 4.0 s in 2 windows");
    assert_eq!(observed(keys, &[(0, 3), (4, 2), (5, 3), (6, 2), (12, 3)]), "at 11.0 s, isr(a-0) was 2");
}

#[test]
fn deadline_that_passes_before_the_cluster_has_reacted_says_so() {
    let keys = "eventually = 'isr(a-0) == 3', from = 'crash', within = '5s'";
    let expected = "held from the start, so nothing had to recover. It stopped holding only later, at 14.0 s";
    assert_eq!(observed(keys, &[(0, 3), (14, 2)]), expected);
}

#[test]
fn sweep_keeps_the_assertions_that_name_no_time_and_no_step() {
    for (keys, is_kept) in [
        ("never = 'isr(a-0) < 2'", true),
        ("eventually = 'isr(a-0) == 3', from = 'isr(a-0) < 3', within = '5s'", true),
        ("eventually = 'isr(a-0) == 3'", false),
        ("never = 'isr(a-0) < 2', within = '5s'", false),
        ("never = 'isr(a-0) < 2', until = 'crash'", false),
        ("never = 'leader(a-0) == node of crash'", false),
    ] {
        assert_eq!(scenario(keys).unwrap().assertions[0].fits_any_timeline(), is_kept, "{keys}");
    }
}

#[test]
fn assertion_fails_unless_it_was_evaluated() {
    for (keys, changes, reason) in [
        ("never = 'isr(a-0) < 2', from = 'late'", &[(0, 3)][..], "'late' did not happen"),
        ("never = 'isr(a-0) < 2', from = 'isr(a-0) < 3'", &[(0, 3)], "'isr(a-0) < 3' never held"),
        ("never = 'isr(a-0) < 2', from = 'crash', until = 'isr(a-0) == 3'", &[(0, 3)], "its window is empty"),
        ("never = 'isr(a-0) < 2', from = 'isr(a-0) < 3', until = 'crash'", &[(0, 3), (9, 2)], "its window is empty"),
        ("never = 'isr(a-0) < 2'", &[], "a-0 did not exist in its window"),
        ("never = 'isr(a-0) contains node of late'", &[(0, 3)], "step 'late' had not happened"),
        ("never = 'isr(a-0) < 2', from = 'isr(a-0) < 3', within = '5s'", &[(0, 3), (17, 2)], "ends at 22.0 s"),
    ] {
        let result = play_with_skew(keys, changes, 0);
        assert_eq!(result.verdict, AssertionVerdict::NotEvaluated, "{keys}: {result}");
        assert!(result.observed.contains(reason), "{keys}: {result}");
    }
}

#[test]
fn polled_failure_counts_only_if_its_window_stays_open_for_longer_than_the_skew() {
    let keys = "never = 'isr(a-0) changes', until = 'isr(a-0) == 1'";
    let verdict = |closed_at, skew| play_with_skew(keys, &[(0, 3), (5, 2), (closed_at, 1)], skew).verdict;
    assert_eq!(verdict(5, 0), AssertionVerdict::Failed);
    assert_eq!(verdict(6, 2 * SECOND), AssertionVerdict::Passed);
    assert_eq!(verdict(8, 2 * SECOND), AssertionVerdict::Failed);
    let is_brief = play_with_skew(keys, &[(0, 3), (1, 2), (1, 1)], 2 * SECOND);
    assert_eq!(is_brief.verdict, AssertionVerdict::NotEvaluated);
    assert_eq!(play_with_skew(keys, &[(0, 3), (19, 2)], 2 * SECOND).verdict, AssertionVerdict::Failed);
}

#[test]
fn lane_has_the_windows_and_the_times_at_which_the_condition_was_as_required() {
    let result = play_with_skew("never = 'isr(a-0) < 3', from = '10s'", &[(0, 3), (6, 2), (9, 3)], 0);
    assert_eq!(result.lane, AssertionLane { windows: vec![(10.0, 20.0)], met: vec![(0.0, 6.0), (9.0, 20.0)] });
}

#[test]
fn assertion_that_no_run_could_evaluate_is_an_error_in_the_file() {
    for (keys, expected) in [
        ("from = '1s'", "exactly one of"),
        ("always = 'isr(a-0) > 1', never = 'isr(a-0) > 1'", "exactly one of"),
        ("that = 'isr(a-0) > 1'", "'that' needs a moment"),
        ("always = 'isr(a-0) changes'", "write 'eventually' or 'never'"),
        ("eventually = 'isr(a-0) > 1', until = '5s'", "write 'within'"),
        ("eventually = 'isr(a-0) > 1', from = 'end of crash', within = '13s'", "the end of the window is at 21s"),
        ("that = 'isr(a-0) > 1', at = '21s'", "the timeline ends at 20s"),
        ("never = 'isr(a-0) > 1', from = 'end of late'", "give it a 'duration'"),
        ("never = 'isr(a-0) > 1', from = 'end of beat'", "'beat' has no end"),
        ("never = 'isr(a-0) > 1', from = 'crush'", "did you mean 'crash'?"),
        ("never = 'isr(a-0) > 1', from = 'end of crash', until = '7s'", "the window is empty"),
        ("never = 'isr(a-0) > 1', from = 'beat + 3s', until = 'beat + 2s'", "the window is empty"),
        ("never = 'isr(a-0) > 1', with = 'producer.acks=1'", "the scenario has no [matrix]"),
    ] {
        let error = scenario(keys).unwrap_err();
        assert!(error.contains(expected), "{keys}: {error}");
    }
}

#[test]
fn assertion_survives_a_copy_of_its_scenario() {
    let original =
        scenario("never = 'leader(a) == node of crash', from = 'end of crash + 1s', until = 'isr(a) < 2'").unwrap();
    assert_eq!(Scenario::parse(&original.to_toml()), Ok(original));
}

//! Checks that clients wait no longer with gregor's defaults than with Kafka's, unless Kafka's lose records for it.
//!
//! The two runs of a seed soon differ in their timing, and in either one a client can be unlucky: it asks a paused
//! broker for metadata, and waits for its request timeout. So a longer outage counts only if further seeds confirm it.
//! A rule that makes gregor wait does so with every seed.

use super::{FailureKind, RunFailure, RunOptions, RunOutcome, run_once};
use history::outcomes::OutcomeName;
use scenario::{Defaults, Scenario};

/// By how much an outage may exceed Kafka's, in milliseconds. Unclean recovery waits three seconds for further replicas.
/// The reports of the brokers, and a client's next metadata request and retry, can each take another one.
const TOLERANCE_MS: u64 = 6_000;
/// The number of further seeds that must show a longer outage too.
const CONFIRMATIONS: u64 = 3;
/// The end of a shorter read outage says nothing about a recovery.
const READ_OUTAGE_MIN_MS: u64 = 1_000;
const OUTAGES: [OutcomeName; 2] = [OutcomeName::WriteOutage, OutcomeName::ReadOutage];

/// Returns a failure if `own`, the run of a seed, has a longer outage than the scenario has with Kafka's defaults.
/// The `mutant` is not enabled with those.
pub(super) fn check(scenario: &Scenario, seed: u64, mutant: Option<String>, own: &RunOutcome) -> Option<RunFailure> {
    if OUTAGES.iter().all(|name| own.outcomes.get(*name) <= Some(TOLERANCE_MS)) {
        return None;
    }
    let mut as_kafka = scenario.clone();
    as_kafka.cluster.defaults = Defaults::Kafka;
    let measure = |scenario: &Scenario, seed: u64, mutant: Option<String>| {
        let options = RunOptions { mutant, unchecked: true, ..RunOptions::default() };
        run_once(scenario, seed, options).0
    };

    let what = longer_outage(own, &measure(&as_kafka, seed, None))?;
    for step in 1..=CONFIRMATIONS {
        let seed = seed.wrapping_add(step);
        longer_outage(&measure(scenario, seed, mutant.clone()), &measure(&as_kafka, seed, None))?;
    }
    Some(RunFailure {
        kind: FailureKind::Violation,
        name: "outage_exceeds_kafka".into(),
        what: format!("{what}, and the next {CONFIRMATIONS} seeds confirm it"),
        at_seconds: scenario.duration.0.as_secs_f64(),
        after_faults: scenario.timeline.len() as u64,
    })
}

/// Describes an outage of `own` that is longer than in `kafka`, and that has saved no record.
fn longer_outage(own: &RunOutcome, kafka: &RunOutcome) -> Option<String> {
    if kafka.outcomes.lost > own.outcomes.lost {
        return None;
    }
    for name in OUTAGES {
        if let Some((own_ms, kafka_ms)) = own.outcomes.get(name).zip(kafka.outcomes.get(name))
            && own_ms > kafka_ms + TOLERANCE_MS
            && (name == OutcomeName::WriteOutage || !reads_resume_together(own, kafka))
        {
            let key = name.key();
            return Some(format!(
                "{key} is {}, but {} with Kafka's defaults",
                name.format(own_ms),
                name.format(kafka_ms)
            ));
        }
    }
    None
}

/// Returns whether the longest read outages of two runs end at about the same time. A read outage starts when there is a
/// record to read, so the longer one is then that of the run whose producers have recovered first.
fn reads_resume_together(own: &RunOutcome, kafka: &RunOutcome) -> bool {
    let end_ms = |run: &RunOutcome| {
        let end =
            run.record_times.read_outage_end.filter(|_| run.outcomes.read_outage_ms >= Some(READ_OUTAGE_MIN_MS))?;
        Some((end * 1000.0) as u64)
    };
    end_ms(own).zip(end_ms(kafka)).is_some_and(|(own_ms, kafka_ms)| own_ms.abs_diff(kafka_ms) <= TOLERANCE_MS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::RecordTimes;
    use history::outcomes::Outcomes;

    fn write_outage(length_ms: u64, lost: u64) -> RunOutcome {
        let outcomes = Outcomes { write_outage_ms: Some(length_ms), lost: Some(lost), ..Outcomes::default() };
        RunOutcome { outcomes, ..RunOutcome::default() }
    }

    fn read_outage(from_seconds: u64, to_seconds: u64) -> RunOutcome {
        let record_times = RecordTimes { read_outage_end: Some(to_seconds as f64), ..RecordTimes::default() };
        let outcomes = Outcomes { read_outage_ms: Some((to_seconds - from_seconds) * 1000), ..Outcomes::default() };
        RunOutcome { outcomes, record_times, ..RunOutcome::default() }
    }

    #[test]
    fn outage_counts_when_it_exceeds_tolerance_and_saves_no_record() {
        let described = longer_outage(&write_outage(16_100, 0), &write_outage(10_000, 0));
        assert_eq!(described.unwrap(), "write_outage is 16.1 s, but 10.0 s with Kafka's defaults");
        assert_eq!(longer_outage(&write_outage(16_000, 0), &write_outage(10_000, 0)), None);
        assert_eq!(longer_outage(&write_outage(90_000, 0), &write_outage(10_000, 1)), None);
    }

    #[test]
    fn read_outage_counts_unless_it_only_starts_earlier() {
        assert_eq!(longer_outage(&read_outage(7, 33), &read_outage(15, 33)), None);
        assert!(longer_outage(&read_outage(15, 41), &read_outage(15, 33)).is_some());
    }
}

//! Pure. Formats the results of simulation runs as JUnit XML for CI systems.

use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};
use sim::search::{driver::JobResult, token::ReplayToken};
use std::time::Duration;

/// Returns a test suite with one test case per run.
pub fn xml(label: &str, results: &[JobResult], seconds: f64) -> String {
    let mut suite = TestSuite::new(format!("gregor sim {label}"));
    suite.set_time(Duration::from_secs_f64(seconds)).add_test_cases(results.iter().map(test_case));
    Report::unnamed().add_test_suite(suite).to_string().expect("writing to memory does not fail")
}

fn test_case(done: &JobResult) -> TestCase {
    let mutant = done.job.mutant.as_ref().map_or(String::new(), |mutant| format!(" with {mutant}"));
    let mut case = TestCase::new(format!("seed {:x}{mutant}", done.job.seed), status(done));
    case.set_classname(&done.job.source).set_time(Duration::from_secs_f64(done.outcome.cpu_seconds));
    case
}

fn status(JobResult { job, outcome, other_hash }: &JobResult) -> TestCaseStatus {
    let replay = format!("replay: gregor sim replay {}", ReplayToken::of(job));
    let mut status = TestCaseStatus::non_success(NonSuccessKind::Failure);
    if let Some(failure) = &outcome.failure {
        let description = format!("{replay}\n{}", outcome.event_log.join("\n"));
        status.set_type(&failure.invariant).set_message(&failure.what).set_description(description);
    } else if let Some(other) = other_hash {
        let message = format!("trace hashes of two runs differ: {} and {other}", outcome.hash);
        status.set_type("not deterministic").set_message(message).set_description(replay);
    } else {
        return TestCaseStatus::success();
    }
    status
}

#[cfg(test)]
mod tests {
    use super::*;
    use sim::{
        run::{RunFailure, RunOutcome},
        search::token::SimJob,
    };

    #[test]
    fn junit_xml_has_one_case_per_run_and_escapes_special_characters() {
        let job = |seed| SimJob { source: "isr/a<b".into(), seed, mutant: None };
        let failure = RunFailure {
            invariant: "acked_records_are_durable".into(),
            what: "a \"b\" & c\u{7}".into(),
            ..RunFailure::default()
        };
        let failed = RunOutcome { failure: Some(failure), ..RunOutcome::default() };
        let results = [
            JobResult { job: job(1), outcome: RunOutcome::default(), other_hash: None },
            JobResult { job: job(2), outcome: failed, other_hash: None },
            JobResult { job: job(3), outcome: RunOutcome::default(), other_hash: Some("ab".into()) },
        ];
        let xml = xml("run", &results, 1.5);
        assert!(
            xml.contains("tests=\"3\" skipped=\"0\" failures=\"2\"") && xml.matches("<testcase").count() == 3,
            "{xml}"
        );
        assert!(
            xml.contains("classname=\"isr/a&lt;b\"") && xml.contains("message=\"a &quot;b&quot; &amp; c\""),
            "{xml}"
        );
        assert!(!xml.contains('\u{7}'));
    }
}

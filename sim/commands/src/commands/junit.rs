//! Pure. Formats the results of simulation runs as JUnit XML for CI systems.

use super::{
    batch_report::{BatchReport, FinishedRun, HOW_TO_WAIVE},
    results,
};
use history::outcomes::OutcomeName;
use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};
use sim::run::FailureKind;
use std::time::Duration;

/// Returns a test suite with one test case for each run, and one for each other reason to fail.
pub fn xml(report: &BatchReport<'_>) -> String {
    let mut suite = TestSuite::new(format!("gregor sim {}", report.command.name()));
    suite.set_time(Duration::from_secs_f64(report.seconds)).add_test_cases(report.runs.iter().map(test_case));
    for problem in &report.problems {
        let mut status = TestCaseStatus::non_success(NonSuccessKind::Error);
        status.set_message(problem.as_str());
        suite.add_test_case(TestCase::new(problem.as_str(), status));
    }
    Report::unnamed().add_test_suite(suite).to_string().expect("writing to memory does not fail")
}

fn test_case(run: &FinishedRun<'_>) -> TestCase {
    let job = &run.done.job;
    let outcome = &run.done.outcome;
    let variant = run.variant().map_or(String::new(), |variant| format!("{variant}, "));
    let mutant = job.mutant.as_ref().map_or(String::new(), |mutant| format!(" with {mutant}"));
    let seed = job.seed;
    let mut case = TestCase::new(format!("{variant}seed {seed}{mutant}"), status(run));
    case.set_classname(run.name()).set_time(Duration::from_secs_f64(outcome.cpu_seconds));
    let mut lines = Vec::new();
    for name in OutcomeName::ALL {
        let Some(value) = outcome.outcomes.get(name) else { continue };
        let key = format!("{}{}", name.key(), if name.is_time() { "_ms" } else { "" });
        case.add_property((key.as_str(), value.to_string().as_str()));
        lines.push(format!("{}: {}", name.key(), name.format(value)));
    }
    case.add_property(("faults_injected", outcome.faults_injected().to_string().as_str()));
    lines.extend(outcome.assertions.iter().map(|result| format!("assert {result}")));
    lines.extend(outcome.findings.iter().map(results::paragraph));
    lines.extend(outcome.omission_sentences().iter().map(|step| format!("omitted: {step}")));
    lines.extend(outcome.caveat_sentences());
    case.set_system_out(lines.join("\n"));
    case
}

fn inconclusive(run: &FinishedRun<'_>) -> Option<TestCaseStatus> {
    // CI systems show a skipped test as green.
    if let Some(question) = run.done.outcome.questions.open.first() {
        let further: String = run.advice().iter().map(|item| item.text()).collect();
        let description = format!("{}\n{further}{HOW_TO_WAIVE}\n{}", run.explanation().join("\n"), run.waivers());
        let mut status = TestCaseStatus::non_success(NonSuccessKind::Error);
        status.set_type("inconclusive").set_message(question.to_string()).set_description(description);
        return Some(status);
    }
    if run.done.outcome.pending().is_some() || run.untested.is_some() {
        let description = results::service_explanation(run.done.outcome.service.as_ref(), "");
        let mut status = TestCaseStatus::non_success(NonSuccessKind::Error);
        status.set_type("inconclusive").set_message(run.verdict()).set_description(description);
        return Some(status);
    }
    let why = run.done.outcome.service.as_ref()?.inconclusive.as_ref()?;
    let mut status = TestCaseStatus::skipped();
    status.set_message(why.as_str());
    Some(status)
}

fn status(run: &FinishedRun<'_>) -> TestCaseStatus {
    let (kind, name) = match &run.done.outcome.failure {
        _ if run.done.other_hash.is_some() => (NonSuccessKind::Failure, "not deterministic".into()),
        None => return inconclusive(run).unwrap_or_else(TestCaseStatus::success),
        Some(failure) => match failure.kind {
            FailureKind::Expectation if run.done.outcome.failed_assertion().is_some() => {
                (NonSuccessKind::Failure, failure.name.clone())
            }
            FailureKind::Violation => (NonSuccessKind::Failure, format!("violation: {}", failure.name)),
            FailureKind::Expectation => (NonSuccessKind::Failure, format!("expectation: {}", failure.name)),
            FailureKind::Service => (NonSuccessKind::Failure, format!("service: {}", failure.name)),
            FailureKind::Scenario => (NonSuccessKind::Error, failure.name.clone()),
        },
    };
    let explanation = run.explanation().join("\n");
    let events = &run.done.outcome.event_log;
    let of_service = results::service_explanation(run.done.outcome.service.as_ref(), "");
    let replay = run.replay_command().map_or(String::new(), |command| format!("replay: {command}\n"));
    let advice: String = run.advice().iter().map(|item| item.text()).collect();
    let led_there = results::what_led_there(&run.done.outcome, "");
    let description = format!("{explanation}\n{led_there}{advice}{of_service}{replay}\n{events}");
    let mut status = TestCaseStatus::non_success(kind);
    status.set_type(name).set_message(run.verdict()).set_description(description);
    status
}

#[cfg(test)]
mod tests {
    use super::{
        super::batch_report::{
            BatchCommand,
            tests::{result, selected},
        },
        *,
    };
    use batch::driver::JobResult;

    #[test]
    fn junit_xml_has_outcomes_of_every_run_and_escapes_special_characters() {
        let leak = JobResult { other_hash: Some("ab".into()), ..result(3, None) };
        let selected = selected();
        let all = vec![result(1, None), result(2, Some(FailureKind::Violation)), leak];
        let xml = xml(&BatchReport::new(BatchCommand::Run, &selected, all));
        for part in [
            "tests=\"3\" skipped=\"0\" failures=\"2\"",
            "name=\"producer.acks=1, seed 1\" classname=\"a&lt;b\"",
            "<property name=\"lost\" value=\"1\"/>",
            "<system-out>lost: 1</system-out>",
            "a &quot;b&quot; &amp; c.\"",
        ] {
            assert!(xml.contains(part), "{part} in {xml}");
        }
        assert!(!xml.contains('\u{7}'));
    }
}

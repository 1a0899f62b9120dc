//! Pure. Formats the results of simulation runs as JUnit XML for CI systems.
//!
//! This module writes the XML itself, because `quick-junit` would add five crates to the build to save about 25 lines,
//! and `quick-xml` alone passes on the control characters that XML forbids.

use super::sweep::has_failed;
use sim::search::{driver::JobResult, token::ReplayToken};
use std::fmt::Write;

/// Returns a test suite with one test case per run.
pub fn xml(suite: &str, results: &[JobResult], seconds: f64) -> String {
    let (tests, failures) = (results.len(), results.iter().filter(|done| has_failed(done)).count());
    let mut text = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites>\n<testsuite name=\"gregor sim {}\" tests=\"{tests}\" failures=\"{failures}\" errors=\"0\" time=\"{seconds:.3}\">\n",
        escaped(suite)
    );
    for done in results {
        let (job, outcome) = (&done.job, &done.outcome);
        let mutant = job.mutant.as_ref().map_or(String::new(), |mutant| format!(" with {mutant}"));
        let _ = write!(
            text,
            "<testcase classname=\"{}\" name=\"seed {:x}{}\" time=\"{:.3}\">",
            escaped(&job.source),
            job.seed,
            escaped(&mutant),
            outcome.cpu_seconds
        );
        let replay = format!("replay: gregor sim replay {}", ReplayToken::of(job));
        if let Some(failure) = &outcome.failure {
            let (invariant, message) = (escaped(&failure.invariant), escaped(&failure.what));
            let event_log = escaped(&outcome.event_log.join("\n"));
            let _ = write!(
                text,
                "<failure type=\"{invariant}\" message=\"{message}\">{}\n{event_log}</failure>",
                escaped(&replay)
            );
        } else if let Some(other) = &done.other_hash {
            let message = format!("trace hashes of two runs differ: {} and {other}", outcome.hash);
            let _ = write!(
                text,
                "<failure type=\"not deterministic\" message=\"{}\">{}</failure>",
                escaped(&message),
                escaped(&replay)
            );
        }
        text.push_str("</testcase>\n");
    }
    text.push_str("</testsuite>\n</testsuites>\n");
    text
}

/// Escapes text for XML content and attribute values. Drops control characters other than newline, because XML cannot
/// represent most of them.
fn escaped(text: &str) -> String {
    let mut output = String::with_capacity(text.len());
    for symbol in text.chars() {
        match symbol {
            '&' => output.push_str("&amp;"),
            '<' => output.push_str("&lt;"),
            '>' => output.push_str("&gt;"),
            '"' => output.push_str("&quot;"),
            '\n' => output.push_str("&#10;"),
            symbol if symbol.is_control() => {}
            symbol => output.push(symbol),
        }
    }
    output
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
        assert!(xml.contains("tests=\"3\" failures=\"2\"") && xml.matches("<testcase").count() == 3, "{xml}");
        assert!(
            xml.contains("classname=\"isr/a&lt;b\"") && xml.contains("message=\"a &quot;b&quot; &amp; c\""),
            "{xml}"
        );
        assert!(!xml.contains('\u{7}'));
    }
}

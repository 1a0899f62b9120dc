//! Pure. The words for the result of a run, and the layout of text for a terminal, a shell and Markdown.

use crate::failure::{PROCESS_FAILURE, process_failure};
use sim::run::{FailureKind, Finding, RunFailure, RunOutcome};

/// The width of tables and paragraphs, in characters.
pub const WIDTH: usize = 120;

/// The status of a run that passed.
pub const OK: &str = "ok";
/// The status of a run that met its expectations, although Kafka might not.
pub const INCONCLUSIVE: &str = "INCONCLUSIVE";
/// The status of a run that missed an expectation, or did not do what its scenario says.
pub const FAIL: &str = "FAIL";
/// The status of a run whose process ended without a result.
pub const ERROR: &str = "ERROR";
/// The status of a run that found a bug in gregor.
pub const BUG: &str = "BUG";

/// Returns the word at the end of a run's row.
pub fn status(failure: Option<&RunFailure>) -> &'static str {
    match failure {
        None => OK,
        Some(failure) if failure.name == PROCESS_FAILURE => ERROR,
        Some(failure) if failure.kind == FailureKind::Violation => BUG,
        Some(_) => FAIL,
    }
}

/// Returns the result of a run in one sentence, also if its process died.
pub fn verdict(outcome: &RunOutcome) -> String {
    match process_failure(outcome) {
        Some(failure) => format!("The run did not finish: {}.", failure.what),
        None => outcome.verdict(),
    }
}

/// Returns what happened and why, as one paragraph.
pub fn paragraph(finding: &Finding) -> String {
    format!("{} {}", finding.summary, finding.cause).trim_end().to_owned()
}

/// Returns text as one word for a shell.
pub fn quoted(text: &str) -> String {
    let is_plain = text.chars().all(|symbol| symbol.is_alphanumeric() || "-_./:+@=".contains(symbol));
    if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', "'\\''")) }
}

/// Wraps a paragraph at spaces. Each line starts with `indent` and ends with a newline.
pub fn wrap(text: &str, indent: &str) -> String {
    lines_within(text, WIDTH - indent.len()).iter().map(|line| format!("{indent}{line}\n")).collect()
}

/// Splits text at spaces into at least one line. Only a line of one word is longer than `width`. An option
/// `--accept NAME REASON` at the end counts as one word, because the reader is to copy it.
pub fn lines_within(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    let option_start = text.rfind("--accept ").filter(|_| text.ends_with(" REASON"));
    let (prose, option) = text.split_at(option_start.unwrap_or(text.len()));
    for word in prose.split_whitespace().chain(option_start.map(|_| option)) {
        let line = lines.last_mut().expect("there is a first line");
        if line.is_empty() {
            line.push_str(word);
        } else if line.chars().count() + 1 + word.chars().count() <= width {
            line.extend([" ", word]);
        } else {
            lines.push(word.to_owned());
        }
    }
    lines
}

/// Returns text that Markdown shows as it is, on one line.
pub fn escape_markdown(text: &str) -> String {
    let mut escaped = String::new();
    for symbol in text.replace("__", "\0").chars() {
        match symbol {
            '\0' => escaped.push_str("\\_\\_"),
            '\n' => escaped.push(' '),
            '\\' | '|' | '*' | '<' | '[' | '~' => escaped.extend(['\\', symbol]),
            _ => escaped.push(symbol),
        }
    }
    escaped
}

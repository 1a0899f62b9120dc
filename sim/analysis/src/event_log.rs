//! Pure. The event log of a run: its faults, and what the nodes and clients decided, one line for each.
//!
//! `replay`, `show`, `events.txt`, the JUnit report and the HTML report all have these lines. They are selected from the
//! recording, and then folded: one line stands for the same decision on several partitions, and for its repetitions.

mod folding;
mod selection;
#[cfg(test)]
mod tests;

use protocol::wording::counted;
use sim::recording::{RecordingEntry, filter::RunFilter, names::HostNames};
use std::fmt::Write;

/// The width at which a text continues on the next line, in characters.
const PAGE_WIDTH: usize = 120;
const TIME_WIDTH: usize = 9;
const SUBJECT_WIDTH_MIN: usize = 10;
/// The number of partitions that a line names. It only counts a longer list.
const PARTITIONS_NAMED_MAX: usize = 3;
/// Repetitions within so many seconds are a burst, as when all requests on a connection fail together.
const BURST_SECONDS: f64 = 0.5;
/// The subject of a line that is about no single node or client.
pub(crate) const CLUSTER: &str = "cluster";

/// What a line of the event log reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum LineKind {
    /// The start or the end of a fault.
    Fault,
    /// The start or the end of a process, of a phase or of the run.
    Milestone,
    /// A decision of a node or a client, or a step of the operator.
    Event,
}

/// One line of the event log.
#[derive(Clone, Debug, PartialEq)]
pub struct EventLine {
    /// When it happened, in seconds from the start of the timeline.
    pub seconds: f64,
    /// What it reports.
    pub kind: LineKind,
    /// The node or client that is the subject of the text, or [`sim::recording::SIMULATOR`].
    pub node: i32,
    /// The name of that subject, in the role in which it acts.
    pub subject: String,
    /// The partitions on which it happened.
    pub partitions: Vec<String>,
    /// What happened.
    pub text: String,
    /// The number of repetitions that the line stands for, and the time of the last one.
    pub repeats: Option<(usize, f64)>,
}

impl EventLine {
    /// Returns the text with its repetitions.
    pub fn text_with_repeats(&self) -> String {
        match self.repeats {
            Some((count, until)) if until - self.seconds <= BURST_SECONDS => {
                format!("{} ({} times)", self.text, count + 1)
            }
            Some((count, until)) => format!("{} (and {} until {until:.1} s)", self.text, counted(count, "more time")),
            None => self.text.clone(),
        }
    }

    /// Returns the text with its partitions and its repetitions.
    pub fn full_text(&self) -> String {
        let text = self.text_with_repeats();
        match self.partitions.as_slice() {
            [] => text,
            all if all.len() <= PARTITIONS_NAMED_MAX => format!("{}: {text}", all.join(", ")),
            [first, others @ ..] => format!("{first} and {} more partitions: {text}", others.len()),
        }
    }
}

/// Returns the lines of the event log. It starts with the timeline, or with the setup if the run fails in that.
///
/// With a filter for a node, a partition or a group, it also has their details. With any filter, it has each repetition.
pub fn event_lines(entries: &[RecordingEntry], names: &HostNames, filter: &RunFilter) -> Vec<EventLine> {
    let selected = selection::select(entries, names, filter);
    let lines = folding::fold_partitions(selected.lines);
    if *filter != RunFilter::default() {
        return lines;
    }
    folding::fold_repetitions(lines, selected.failed_at)
}

/// Returns a line for every event, also for the routine ones and those of the setup, which takes `setup_seconds`.
pub(crate) fn all_event_lines(
    entries: &[RecordingEntry],
    names: &HostNames,
    filter: &RunFilter,
    setup_seconds: f64,
) -> Vec<EventLine> {
    selection::select_all(entries, names, filter, setup_seconds)
}

/// Formats the [`event_lines`] as text, with columns for the time, the node or client, and what happened.
pub fn format_event_log(entries: &[RecordingEntry], names: &HostNames, filter: &RunFilter) -> String {
    format_lines(&event_lines(entries, names, filter))
}

pub(crate) fn format_lines(lines: &[EventLine]) -> String {
    let width = lines.iter().map(|line| line.subject.len()).fold(SUBJECT_WIDTH_MIN, usize::max);
    let indent = TIME_WIDTH + 2 + width + 2;

    let mut page = String::new();
    for line in lines {
        let time = format!("{:.3}s", line.seconds);
        let text = wrapped(&line.full_text(), PAGE_WIDTH - indent - " times)".len()).join(&format!("\n{:indent$}", ""));
        let _ = writeln!(page, "{time:>TIME_WIDTH$}  {:<width$}  {text}", line.subject);
    }
    page
}

/// Wraps `text` at spaces into lines of `width` characters, and indents all but the first. A unit stays with its number,
/// even beyond that width.
fn wrapped(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        let line = lines.last_mut().expect("`lines` is never empty");
        let is_unit = matches!(word.trim_end_matches([',', ';', ':', ')']), "s" | "ms" | "times");
        if line.is_empty() {
            line.push_str(word);
        } else if is_unit || line.chars().count() + 1 + word.chars().count() <= width {
            line.push(' ');
            line.push_str(word);
        } else {
            lines.push(format!("  {word}"));
        }
    }
    lines
}

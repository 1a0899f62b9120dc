//! Pure. Chooses the lines of a process's output that an explanation shows: those around each fault, and the last.

use crate::host::{FAULT_MARK, START_MARK};
use collections::SortedSet;
use protocol::wording::counted;
use sim::external::{Paragraph, ParagraphKind};

const LINES_BEFORE_FAULT: usize = 3;
const LINES_AFTER_FAULT: usize = 10;
/// A step may repeat its fault for the whole run.
const FAULTS_MAX: usize = 4;
const LAST_LINES: usize = 12;
const LAST_LINES_AFTER_FAULTS: usize = 3;
const LINE_CHARS_MAX: usize = 300;

/// Returns the excerpt, unless the process has printed nothing.
pub fn output_paragraph(heading: String, output: &str) -> Option<Paragraph> {
    let printed: Vec<&str> = output.lines().filter(|line| !line.trim().is_empty() && !is_stack_frame(line)).collect();
    if printed.iter().all(|line| line.starts_with(START_MARK) || line.starts_with(FAULT_MARK)) {
        return None;
    }

    let mut shown = SortedSet::new();
    for fault in (0..printed.len()).filter(|index| printed[*index].starts_with(FAULT_MARK)).take(FAULTS_MAX) {
        shown.extend(fault.saturating_sub(LINES_BEFORE_FAULT)..printed.len().min(fault + 1 + LINES_AFTER_FAULT));
    }
    let last_lines = if shown.is_empty() { LAST_LINES } else { LAST_LINES_AFTER_FAULTS };
    shown.extend(printed.len().saturating_sub(last_lines)..printed.len());

    let mut lines = Vec::new();
    let mut next = 0;
    for index in shown {
        if !lines.is_empty() && index > next {
            lines.push(format!("--- {} left out ---", counted(index - next, "line")));
        }
        lines.push(printable(printed[index]));
        next = index + 1;
    }
    Some(Paragraph { kind: ParagraphKind::Output, heading, lines, is_verbatim: true })
}

/// Returns whether a line is a frame in a stack trace of Java or Node.js. Those would crowd out the message.
fn is_stack_frame(line: &str) -> bool {
    let text = line.trim_start();
    let counts_frames = text.starts_with("... ") && (text.ends_with(" more") || text.ends_with(" frames omitted"));
    text.len() < line.len() && (text.starts_with("at ") || counts_frames)
}

fn printable(line: &str) -> String {
    let is_invalid_in_xml = |symbol: char| symbol.is_control() || ['\u{fffe}', '\u{ffff}'].contains(&symbol);
    line.replace(is_invalid_in_xml, " ").chars().take(LINE_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excerpt_has_reaction_to_fault_when_much_output_follows() {
        let output = format!("{FAULT_MARK} cut ---\ninsert failed\n{}", "ok\n".repeat(100));
        let lines = output_paragraph(String::new(), &output).unwrap().lines;
        assert_eq!(lines[1], "insert failed");
        assert_eq!(lines[11..], ["--- 88 lines left out ---", "ok", "ok", "ok"]);
    }

    #[test]
    fn excerpt_has_message_of_exception_and_not_its_frames() {
        let frames = "\tat a.B.run(B.java:1)\n".repeat(20);
        let output = format!("duplicate key\n{frames}\t... 50 common frames omitted\nat offset 3\n");
        assert_eq!(output_paragraph(String::new(), &output).unwrap().lines, ["duplicate key", "at offset 3"]);
    }
}

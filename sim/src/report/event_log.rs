//! Pure. Formats the event log of a recorded run as text, with one column per node and one for clients, operators and
//! faults.

use crate::{
    event::FIRST_CLIENT,
    recording::{ProcessState, RecordedEvent, RecordingEntry, RunPhase, SIMULATOR},
    time::{SimTime, in_seconds},
};
use collections::{SortedMap, SortedSet};
use std::fmt::Write;

/// Selects the entries that the event log shows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventLogFilter {
    /// Hides the columns of all other nodes. Clients, operators and faults are still shown.
    pub node: Option<i32>,
    /// Hides entries about other partitions. Entries that concern no partition are still shown.
    pub partition: Option<String>,
}

const TIME_WIDTH: usize = 9;
/// The total width of all columns, in characters. With many nodes the page is wider, because each column is at least
/// [`COLUMN_WIDTH_MIN`] wide.
const PAGE_WIDTH: usize = 150;
const COLUMN_WIDTH_MIN: usize = 24;

/// Formats the event log from the start of the timeline, or from the first entry if the run ended before the timeline
/// started.
pub fn format_event_log(entries: &[RecordingEntry], filter: &EventLogFilter) -> String {
    let is_start = |entry: &RecordingEntry| entry.what == RecordedEvent::Phase { phase: RunPhase::Timeline };
    let begin = entries.iter().position(is_start).unwrap_or(0);
    let began_at = entries.get(begin).map_or(SimTime::START, |entry| entry.at);
    let nodes: SortedSet<i32> = entries
        .iter()
        .filter(|entry| matches!(entry.what, RecordedEvent::Process { .. }))
        .map(|entry| entry.node)
        .filter(|node| filter.node.is_none_or(|only| only == *node))
        .collect();
    let columns: Vec<i32> = nodes.into_iter().chain([SIMULATOR]).collect();
    let width = (PAGE_WIDTH / columns.len()).max(COLUMN_WIDTH_MIN);
    let headers = columns.iter().map(|node| match *node {
        SIMULATOR => "clients and simulator".to_owned(),
        node => format!("node {node}"),
    });
    let mut text = row(&format!("{:>TIME_WIDTH$}", "seconds"), &headers.collect::<Vec<_>>(), width);
    for entry in initial_states(&entries[..begin]).into_iter().chain(&entries[begin..]) {
        let Some(description) = description(entry, filter) else { continue };
        let at = in_seconds(entry.at.saturating_since(began_at));
        let time = format!("{at:>TIME_WIDTH$.3}");
        if let RecordedEvent::Violation { .. } = entry.what {
            let _ = writeln!(text, "{time}  {description}");
            continue;
        }
        let owner = if entry.node >= FIRST_CLIENT { SIMULATOR } else { entry.node };
        let Some(column) = columns.iter().position(|node| *node == owner) else { continue };
        for (number, line) in wrapped(&description, width - 2).into_iter().enumerate() {
            let time = if number == 0 { time.clone() } else { " ".repeat(TIME_WIDTH) };
            let mut cells = vec![String::new(); column];
            cells.push(line);
            text.push_str(&row(&time, &cells, width));
        }
    }
    text
}

/// Returns the last committed state of each partition in `entries`, which precede the timeline.
fn initial_states(entries: &[RecordingEntry]) -> Vec<&RecordingEntry> {
    let mut last: SortedMap<&str, &RecordingEntry> = SortedMap::new();
    for entry in entries {
        if let RecordedEvent::Committed { partition, .. } = &entry.what {
            last.insert(partition, entry);
        }
    }
    last.into_values().collect()
}

fn row(time: &str, cells: &[String], width: usize) -> String {
    let cells: String = cells.iter().map(|cell| format!("{cell:<width$}")).collect();
    format!("{}\n", format!("{time}  {cells}").trim_end())
}

/// Returns the text for an entry, or `None` if the event log omits it, as it does for most entries.
fn description(entry: &RecordingEntry, filter: &EventLogFilter) -> Option<String> {
    let is_selected = |partition: &str| filter.partition.as_deref().is_none_or(|only| only == partition);
    match &entry.what {
        RecordedEvent::Fault { description, .. } => Some(format!("FAULT: {description}")),
        RecordedEvent::FaultEnd { fault, .. } => Some(format!("{fault} ended")),
        RecordedEvent::Process { state } => Some(
            match state {
                ProcessState::Started => "starts",
                ProcessState::Killed => "KILLED",
                ProcessState::LostPower => "LOST POWER",
                ProcessState::Exited => "EXITED",
                ProcessState::Stopped => "stopped",
            }
            .to_owned(),
        ),
        RecordedEvent::Committed { partition, leader, leader_epoch, isr } if is_selected(partition) => {
            let leader = leader.map_or("none".to_owned(), |leader| leader.to_string());
            let isr: Vec<String> = isr.iter().map(ToString::to_string).collect();
            Some(format!("{partition}: leader {leader}, epoch {leader_epoch}, isr {}", isr.join(",")))
        }
        RecordedEvent::Observed { partition, description, notable: true, .. } => match partition {
            Some(partition) if !is_selected(partition) => None,
            Some(partition) => Some(format!("{partition}: {description}")),
            None => Some(description.clone()),
        },
        RecordedEvent::Phase { phase: RunPhase::Timeline } => Some("the timeline begins".into()),
        RecordedEvent::Phase { phase: RunPhase::Healed } => Some("ALL FAULTS HEALED".into()),
        RecordedEvent::Phase { phase: RunPhase::Settled } => Some("all partitions recovered".into()),
        RecordedEvent::Violation { invariant, message } => Some(format!("VIOLATED {invariant}: {message}")),
        _ => None,
    }
}

/// Wraps `text` at spaces into lines of at most `width` characters. Longer words are not split.
fn wrapped(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        let line = lines.last_mut().expect("`lines` is never empty");
        if line.is_empty() {
            line.push_str(word);
        } else if line.chars().count() + 1 + word.chars().count() <= width {
            line.push(' ');
            line.push_str(word);
        } else {
            lines.push(format!("  {word}"));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(at_ms: u64, node: i32, partition: Option<&str>, text: &str) -> RecordingEntry {
        let partition = partition.map(str::to_owned);
        let what = RecordedEvent::Observed {
            event: "observed".into(),
            partition,
            description: text.into(),
            notable: true,
            log_end_offset: None,
        };
        RecordingEntry { at: SimTime::from_millis(at_ms), node, what }
    }

    fn entries() -> Vec<RecordingEntry> {
        let started = |node| RecordingEntry {
            at: SimTime::START,
            node,
            what: RecordedEvent::Process { state: ProcessState::Started },
        };
        let nodes = vec![1, 2];
        let fault = RecordedEvent::Fault {
            id: 1,
            fault: "partition".into(),
            api: None,
            description: "cut 1 from 2".into(),
            nodes,
        };
        let killed = RecordedEvent::Process { state: ProcessState::Killed };
        let partition = "orders-0".into();
        let isr = vec![1, 2];
        let committed = RecordedEvent::Committed { partition, leader: Some(1), leader_epoch: 0, isr };
        let violation = RecordedEvent::Violation {
            invariant: "acked_records_are_durable".into(),
            message: "the record is missing".into(),
        };
        let mut entries = vec![
            started(1),
            started(2),
            event(900, 1, None, "precedes the timeline"),
            RecordingEntry { at: SimTime::from_millis(950), node: SIMULATOR, what: committed },
            RecordingEntry {
                at: SimTime::from_millis(1_000),
                node: SIMULATOR,
                what: RecordedEvent::Phase { phase: RunPhase::Timeline },
            },
            RecordingEntry { at: SimTime::from_millis(2_000), node: SIMULATOR, what: fault },
            RecordingEntry { at: SimTime::from_millis(2_500), node: 2, what: killed },
            event(
                2_600,
                1,
                Some("orders-0"),
                "requests isr 1 instead of 1,2, because the follower has not fetched recently",
            ),
            event(2_700, 1, Some("orders-1"), "leads"),
            event(2_800, 1_002, None, "deletes all records"),
        ];
        entries.push(RecordingEntry { at: SimTime::from_millis(3_000), node: SIMULATOR, what: violation });
        entries
    }

    #[test]
    fn event_log_has_one_column_per_node() {
        insta::assert_snapshot!(format_event_log(&entries(), &EventLogFilter::default()));
    }

    #[test]
    fn filter_keeps_selected_entries_faults_and_violations() {
        let of_node = format_event_log(&entries(), &EventLogFilter { node: Some(2), partition: None });
        assert!(of_node.contains("KILLED") && of_node.contains("FAULT") && !of_node.contains("orders-1"), "{of_node}");
        let of_partition =
            format_event_log(&entries(), &EventLogFilter { node: None, partition: Some("orders-1".into()) });
        assert!(of_partition.contains("orders-1: leads") && !of_partition.contains("requests isr"), "{of_partition}");
        assert!(of_partition.contains("VIOLATED acked_records_are_durable"));
    }

    #[test]
    fn wrapped_lines_fit_column_width() {
        let lines = wrapped("one two three four five six seven eight nine ten", 12);
        assert!(lines.iter().all(|line| line.len() <= 14) && lines.len() > 3, "{lines:?}");
    }
}

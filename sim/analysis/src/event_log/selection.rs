//! Pure. Selects the entries of a recording that the event log shows, so that it says nothing twice.

use super::{CLUSTER, EventLine, LineKind};
use sim::{
    recording::{
        FailureSubject, ProcessState, RecordedEvent, RecordingEntry, RunPhase, SIMULATOR, cluster_state::StateChange,
        filter::RunFilter, names::HostNames, prominence::Prominence, timeline_start, used_partitions,
    },
    time::in_seconds,
};

/// For so many seconds before a violation, the log has the details of the partitions and groups that it is about.
const DETAILS_BEFORE_VIOLATION_SECONDS: f64 = 10.0;
/// The log also has so many of the last states of the transaction that a violation is about.
const TRANSACTION_STATES_MAX: usize = 6;
/// The events that the simulator emits while it injects a fault. The fault's own text says the same.
const EFFECTS_OF_FAULTS: [&str; 3] = ["corrupted", "disk-replaced", "node-lost"];

/// The lines of the event log before they are folded.
pub(super) struct Selected {
    pub lines: Vec<EventLine>,
    /// The time of the violation, in seconds.
    pub failed_at: Option<f64>,
}

struct Selector<'a> {
    names: &'a HostNames,
    filter: &'a RunFilter,
    /// The time in seconds and the subject of the violation.
    violation: Option<(f64, &'a FailureSubject)>,
    /// Whether routine events are shown too.
    shows_all: bool,
}

pub(super) fn select(entries: &[RecordingEntry], names: &HostNames, filter: &RunFilter) -> Selected {
    let phase = |phase| entries.iter().position(|entry| entry.what == RecordedEvent::Phase { phase });
    let begin = phase(RunPhase::Timeline);
    let began_at = timeline_start(entries);
    let seconds = |entry: &RecordingEntry| {
        in_seconds(entry.at.saturating_since(began_at)) - in_seconds(began_at.saturating_since(entry.at))
    };
    let violation = entries.iter().enumerate().find_map(|(index, entry)| match &entry.what {
        RecordedEvent::Violation { subject, .. } => Some((index, seconds(entry), &**subject)),
        _ => None,
    });

    // The final checks stop all clients and nodes. That matters only if they fail, or if the reader asks for that time.
    let checks = phase(RunPhase::Checks).filter(|_| filter.to_seconds.is_none());
    let last = violation.map(|(index, ..)| index).or(checks).unwrap_or(usize::MAX);
    let shown = &entries[..entries.len().min(last.saturating_add(1))];
    let selector =
        Selector { names, filter, violation: violation.map(|(_, at, subject)| (at, subject)), shows_all: false };

    // The setup matters only if the run fails in it, or if the reader asks for that time.
    let shows_setup = filter.from_seconds.is_some_and(|from| from < 0.0);
    let first = begin.filter(|begin| *begin <= last && !shows_setup).unwrap_or(0);

    let states =
        violation.and_then(|(.., subject)| Some(last_transaction_states(shown, subject.transactional_id.as_ref()?)));
    let states = states.unwrap_or_default();
    let unselective = Selector { shows_all: true, ..selector };

    let mut lines = Vec::new();
    for (index, entry) in shown.iter().enumerate().skip(first) {
        let selector = if states.contains(&index) { &unselective } else { &selector };
        if filter.includes_time(seconds(entry))
            && let Some(line) = selector.line(entry, seconds(entry))
            && !is_implied(shown, index)
        {
            lines.push(line);
        }
    }
    Selected { lines, failed_at: violation.map(|(_, at, _)| at) }
}

/// Returns the indexes of the coordinators' last writes for a transactional id.
fn last_transaction_states(entries: &[RecordingEntry], id: &String) -> Vec<usize> {
    let is_named = |index: &usize| match &entries[*index].what {
        RecordedEvent::Observed { transactional_ids, .. } => transactional_ids.contains(id),
        _ => false,
    };
    (0..entries.len()).rev().filter(is_named).take(TRANSACTION_STATES_MAX).collect()
}

pub(super) fn select_all(
    entries: &[RecordingEntry],
    names: &HostNames,
    filter: &RunFilter,
    setup_seconds: f64,
) -> Vec<EventLine> {
    let selector = Selector { names, filter, violation: None, shows_all: true };
    let mut used = used_partitions(entries);
    used.extend(filter.partition.clone());
    let is_used = |partition: &String| !partition.starts_with("__") || used.contains(partition);

    let line = |(index, entry): (usize, &RecordingEntry)| {
        let seconds = in_seconds(entry.at.since_start()) - setup_seconds;
        let line = filter.includes_time(seconds).then(|| selector.line(entry, seconds))?;
        line.filter(|line| line.partitions.iter().all(is_used) && !is_implied(entries, index))
    };
    entries.iter().enumerate().filter_map(line).collect()
}

/// Returns whether another entry of the same instant says what the entry at `index` says.
fn is_implied(entries: &[RecordingEntry], index: usize) -> bool {
    let RecordingEntry { at, node, what } = &entries[index];
    let mut earlier = entries[..index].iter().rev().take_while(|other| other.at == *at);
    let mut later = entries[index + 1..].iter().take_while(|other| other.at == *at);
    let is_process =
        |other: &RecordingEntry, state| other.node == *node && other.what == RecordedEvent::Process { state };
    let is_fault =
        |other: &RecordingEntry| matches!(&other.what, RecordedEvent::Fault { nodes, .. } if nodes.contains(node));
    match what {
        // The simulator reports the end of a process that has exited as a crash.
        RecordedEvent::Process { state: ProcessState::Killed } => {
            earlier.any(|other| is_process(other, ProcessState::Exited)) || later.any(is_fault)
        }
        RecordedEvent::Process { state: ProcessState::LostPower } => later.any(is_fault),
        // The simulator may notice a shutdown only when it starts the node again.
        RecordedEvent::Process { state: ProcessState::Stopped } => {
            later.any(|other| is_process(other, ProcessState::Started))
        }
        RecordedEvent::Observed { event, .. } if EFFECTS_OF_FAULTS.contains(&event.as_str()) => later.any(is_fault),
        // A follower says the same, with its reason.
        RecordedEvent::Observed { event, partition, .. } if event == "log-truncated" => {
            let is_divergence = |other: &RecordingEntry| matches!(&other.what, RecordedEvent::Observed { event, partition: of, .. } if event == "diverged" && of == partition);
            later.any(|other| other.node == *node && is_divergence(other))
        }
        _ => false,
    }
}

impl Selector<'_> {
    /// Returns the line for an entry, unless the event log omits it. Faults, processes and phases concern every reader.
    fn line(&self, entry: &RecordingEntry, seconds: f64) -> Option<EventLine> {
        let line = |kind, node, text: &str| EventLine {
            seconds,
            kind,
            node,
            subject: if node > SIMULATOR { self.names.name(node) } else { CLUSTER.to_owned() },
            partitions: Vec::new(),
            text: text.to_owned(),
            repeats: None,
        };
        match &entry.what {
            RecordedEvent::Fault { description, .. }
            | RecordedEvent::FaultEnd { description: Some(description), .. } => {
                let (node, text) = self.split_subject(description);
                Some(line(LineKind::Fault, node, text))
            }
            RecordedEvent::Process { state } => Some(line(LineKind::Milestone, entry.node, state.text())),
            RecordedEvent::Phase { phase } => Some(line(LineKind::Milestone, SIMULATOR, phase.text())),
            RecordedEvent::Violation { invariant, .. } => {
                Some(line(LineKind::Milestone, SIMULATOR, &format!("the run fails: {invariant}")))
            }
            RecordedEvent::Observed { partition, description, as_controller, .. } if self.includes(entry, seconds) => {
                let partitions = Vec::from_iter(partition.clone());
                let mut line = EventLine { partitions, ..line(LineKind::Event, entry.node, description) };
                if *as_controller {
                    line.subject = HostNames::controller(entry.node);
                }
                Some(line)
            }
            RecordedEvent::State { change: StateChange::ReplicaOffsets(label, broker, Some(end), Some(mark)) }
                if self.shows_all =>
            {
                let partition = label.to_string();
                let is_shown = self.filter.node.is_none_or(|only| only == *broker)
                    && self.filter.partition.as_ref().is_none_or(|only| *only == partition)
                    && self.filter.group.is_none();
                let text = format!("has high watermark {mark}, log end offset {end}");
                is_shown.then(|| EventLine { partitions: vec![partition], ..line(LineKind::Event, *broker, &text) })
            }
            _ => None,
        }
    }

    /// Splits a sentence into the node or client that is its only subject, if there is one, and the rest.
    fn split_subject<'t>(&self, sentence: &'t str) -> (i32, &'t str) {
        let split = |host: i32| Some((host, sentence.strip_prefix(&self.names.name(host))?.strip_prefix(' ')?));
        let found = self.names.hosts().find_map(split);
        found.filter(|(_, rest)| !rest.starts_with("and ")).unwrap_or((SIMULATOR, sentence))
    }

    fn includes(&self, entry: &RecordingEntry, seconds: f64) -> bool {
        let RecordedEvent::Observed { partition, group, description, prominence, .. } = &entry.what else {
            return false;
        };
        let is_notable = *prominence == Prominence::Notable;
        let RunFilter { node: only_node, partition: only_partition, group: only_group, .. } = self.filter;
        if *prominence == Prominence::Routine && !self.shows_all {
            return false;
        }
        if only_node.is_none() && only_partition.is_none() && only_group.is_none() {
            return self.shows_all
                || is_notable
                || partition.iter().chain(group).any(|name| self.is_violated(name, seconds));
        }

        let fits_node = only_node
            .is_none_or(|only| entry.node == only || (is_notable && mentions(description, &self.names.name(only))));
        // A fencing or a lost quorum, for example, concerns all partitions and groups.
        let is_general = is_notable && partition.is_none() && group.is_none();
        let fits_partition = only_partition
            .as_ref()
            .is_none_or(|only| is_general || partition.as_ref() == Some(only) || mentions(description, only));
        let fits_group = only_group.as_ref().is_none_or(|only| {
            is_general || group.as_ref() == Some(only) || mentions(description, &format!("group {only}"))
        });
        fits_node && fits_partition && fits_group
    }

    /// Returns whether a violation that is about a partition or a group follows shortly.
    fn is_violated(&self, name: &String, seconds: f64) -> bool {
        self.violation.is_some_and(|(at, FailureSubject { partitions, groups, .. })| {
            at - seconds <= DETAILS_BEFORE_VIOLATION_SECONDS && (partitions.contains(name) || groups.contains(name))
        })
    }
}

/// Returns whether a text has a name, other than as a part of a longer one.
fn mentions(text: &str, name: &str) -> bool {
    let is_part_of_name = |next: char| next.is_alphanumeric() || next == '-' || next == '_';
    text.match_indices(name).any(|(start, _)| {
        !text[..start].ends_with(is_part_of_name) && !text[start + name.len()..].starts_with(is_part_of_name)
    })
}

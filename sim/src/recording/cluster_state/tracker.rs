//! Pure. Follows the events of a recorded run, and adds each row of the state that changes to the recording.

use super::{
    ClusterState, Heading, RowId, StateChange, StateTable, TableId, groups::GroupStates, hosts::HostStates,
    quorum::QuorumState, replicas::ReplicaStates, subjects,
};
use crate::{
    event::observed::{AnyEvent, ObservedEvent},
    ledger::Ledger,
    recording::{RecordedEvent, RecordingEntry, RunPhase, SIMULATOR, former_members::FormerMembers, names::HostNames},
    time::{SimTime, in_seconds},
};
use collections::SortedMap;
use metadata::record::Record;
use protocol::ids::{MetadataOffset, TopicId, TopicPartition};
use scenario::Scenario;

/// The cell of a value that does not exist or is not known.
pub(super) const NO_VALUE: &str = "-";

/// Keeps the state of a run up to date.
#[derive(Clone, Debug, Default)]
pub struct StateTracker {
    state: ClusterState,
    /// The number of the recording's entries that `state` includes.
    applied: usize,
    wording: Wording,
    /// The offset of the last new metadata record. After a violation the ledger stops, and keeps presenting that record.
    last_record: Option<MetadataOffset>,
    hosts: HostStates,
    quorum: QuorumState,
    replicas: ReplicaStates,
    groups: GroupStates,
}

impl StateTracker {
    /// Starts to follow a run of this scenario.
    pub fn new(scenario: &Scenario) -> Self {
        Self {
            wording: Wording { hosts: HostNames::of(scenario), ..Wording::default() },
            hosts: HostStates::new(scenario.cluster.brokers),
            quorum: QuorumState::new(scenario.cluster.initial_voters()),
            ..Self::default()
        }
    }

    /// Appends to `entries` what an event has changed. They must already have the event's own entries.
    pub fn observe(&mut self, observed: &ObservedEvent<'_>, ledger: &Ledger, entries: &mut Vec<RecordingEntry>) {
        if matches!(
            observed.event,
            AnyEvent::Handler(_) | AnyEvent::GroupOperation(_) | AnyEvent::Exchange(_) | AnyEvent::Inspection(_)
        ) {
            return;
        }

        for entry in entries.iter().skip(self.applied) {
            self.state.apply(entry);
            if entry.what == (RecordedEvent::Phase { phase: RunPhase::Timeline }) {
                self.wording.began_at = Some(entry.at);
            }
        }
        if let AnyEvent::Member(event) = observed.event {
            self.wording.former_members.observe(event);
        }
        let new_record = ledger.metadata.new_record.as_ref().filter(|(offset, ..)| self.last_record != Some(*offset));
        if let Some((offset, ..)) = new_record {
            self.last_record = Some(*offset);
            self.wording.learn_topics(ledger);
        }

        let record = new_record.map(|(_, record, _)| record);
        let wording = &self.wording;
        let mut update = Update { at: observed.at, record, ledger, wording, state: &mut self.state, entries };
        self.hosts.observe(observed, &mut update);
        self.quorum.observe(observed, &self.hosts, &mut update);
        self.replicas.observe(observed, &mut update);
        self.groups.observe(observed, &mut update);
        self.applied = entries.len();
    }

    /// Returns the tables that a violation with this message concerns, as they are now. `cause` is the event that
    /// caused it, if one did.
    pub fn tables_about(&self, message: &str, cause: Option<(AnyEvent<'_>, &Ledger)>) -> Vec<StateTable> {
        let of_event = cause.map(|(event, ledger)| subjects::of_event(event, ledger, &self.wording));
        self.state.shown(subjects::of_violation(&self.state, message, of_event.unwrap_or_default()))
    }
}

/// The names and the times in the texts of the state.
#[derive(Clone, Debug, Default)]
pub(super) struct Wording {
    pub hosts: HostNames,
    pub former_members: FormerMembers,
    /// The names of all topics, including deleted ones.
    topics: SortedMap<TopicId, String>,
    /// The start of the timeline, once it has begun.
    began_at: Option<SimTime>,
}

impl Wording {
    fn learn_topics(&mut self, ledger: &Ledger) {
        for topic in ledger.metadata.image.topics() {
            self.topics.entry(topic.id).or_insert_with(|| topic.name.to_string());
        }
    }

    pub fn topic(&self, id: TopicId) -> String {
        self.topics.get(&id).cloned().unwrap_or_else(|| id.to_string())
    }

    pub fn partition(&self, tp: TopicPartition) -> String {
        format!("{}-{}", self.topic(tp.topic_id), tp.partition)
    }

    /// Returns a time as it follows "since". The rows of the setup are worded before the timeline has a start.
    pub fn time(&self, at: SimTime) -> String {
        match self.began_at {
            Some(began_at) if began_at <= at => format!("{:.3} s", in_seconds(at - began_at)),
            _ => "the setup".to_owned(),
        }
    }
}

/// Formats a value for a cell.
pub(super) fn cell(value: Option<impl ToString>) -> String {
    value.map_or(NO_VALUE.to_owned(), |value| value.to_string())
}

/// Formats numbers as `1,2,3`, in ascending order.
pub(super) fn number_list(numbers: impl IntoIterator<Item = i32>) -> String {
    let mut numbers: Vec<i32> = numbers.into_iter().collect();
    numbers.sort_unstable();
    if numbers.is_empty() {
        return "none".to_owned();
    }
    numbers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// Takes the rows that one event may have changed, and records those that differ from the state.
pub(super) struct Update<'a> {
    pub at: SimTime,
    /// The metadata record that the event was the first to apply.
    pub record: Option<&'a Record>,
    pub ledger: &'a Ledger,
    pub wording: &'a Wording,
    state: &'a mut ClusterState,
    entries: &'a mut Vec<RecordingEntry>,
}

impl Update<'_> {
    fn add(&mut self, node: i32, change: StateChange) {
        let entry = RecordingEntry { at: self.at, node, what: RecordedEvent::State { change } };
        self.state.apply(&entry);
        self.entries.push(entry);
    }

    pub fn set_title(&mut self, table: TableId, text: String) {
        self.set_heading(table, Heading { host: SIMULATOR, text, stored_in: None });
    }

    pub fn set_heading(&mut self, table: TableId, heading: Heading) {
        let is_known = match self.state.tables.get(&table) {
            Some(known) => known.heading == heading,
            None => heading.text.is_empty(),
        };
        if !is_known {
            let Heading { host, text, stored_in } = heading;
            self.add(host, StateChange::Heading { table, text, stored_in });
        }
    }

    /// Sets a row, or removes it if there are no cells.
    pub fn set_row(&mut self, table: TableId, row: RowId, cells: Vec<String>) {
        assert!(cells.is_empty() || cells.len() == table.columns().len(), "{table:?} has the row {cells:?}");
        let known = self.state.tables.get(&table).and_then(|table| table.rows.get(&row));
        if known.map_or(&[][..], Vec::as_slice) != cells {
            self.add(row.host, StateChange::Row { table, key: row.key, cells });
        }
    }

    /// Replaces all rows of a table.
    pub fn set_rows(&mut self, table: &TableId, rows: SortedMap<RowId, Vec<String>>) {
        let known = self.state.tables.get(table).into_iter().flat_map(|table| table.rows.keys());
        let removed: Vec<RowId> = known.filter(|row| !rows.contains_key(*row)).cloned().collect();
        for row in removed {
            self.set_row(table.clone(), row, Vec::new());
        }
        for (row, cells) in rows {
            self.set_row(table.clone(), row, cells);
        }
    }

    pub fn set_condition(&mut self, host: i32, text: String) {
        if self.state.conditions.get(&host).map_or("", String::as_str) != text {
            self.add(host, StateChange::Condition(text));
        }
    }
}

//! Pure. The views of a cluster's [state](sim::recording::cluster_state) at one moment: as tables, and as JSON.
//!
//! The terminal and the report show the same tables of the same state, so they cannot disagree.

mod groups;
mod nodes;
mod partitions;

pub use nodes::condition;

use crate::report::text::{WIDTH, lines_within};
use serde::Serialize;
use sim::{
    recording::{
        FailureSubject, RecordingEntry, SIMULATOR,
        cluster_state::{ClusterState, PartitionLabel},
        filter::RunFilter,
        timeline_start,
    },
    time::{SimTime, in_seconds},
};

/// The space between two columns, and before the first.
const GAP: &str = "  ";
const NO_VALUE: &str = "-";
/// The event log rounds times to milliseconds, so a time from there must include what happened just after it.
const ROUNDING_SECONDS: f64 = 0.000_5;

/// Names a table of the state.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum TableId {
    /// The controllers.
    Quorum,
    /// The brokers' registrations, and how much of the metadata they have.
    Brokers,
    /// The clients that are under a fault.
    Clients,
    /// The replicas of a partition.
    Partition(PartitionLabel),
    /// The members of a group.
    Group(String),
    /// How far a group has read.
    Offsets(String),
}

impl TableId {
    /// The tables about the nodes and the clients.
    pub const OF_HOSTS: [Self; 3] = [Self::Quorum, Self::Brokers, Self::Clients];

    /// Returns the tables of a group.
    pub fn of_group(id: &str) -> [Self; 2] {
        [Self::Group(id.to_owned()), Self::Offsets(id.to_owned())]
    }

    /// Returns the key by which tables are listed. A group's offsets follow its members.
    pub fn position(&self) -> impl Ord + use<> {
        let (rank, group) = match self {
            Self::Quorum | Self::Brokers | Self::Clients => (0, None),
            Self::Partition(label) => (if label.is_internal() { 3 } else { 1 }, None),
            Self::Group(id) | Self::Offsets(id) => (2, Some(id.clone())),
        };
        (rank, group, self.clone())
    }
}

/// A row of a table.
#[derive(Clone, Debug, PartialEq)]
pub struct StateRow {
    /// The node or client that the row is about, or [`SIMULATOR`]. Its [`condition`] stands beside the row.
    pub host: i32,
    /// Orders the rows of one host.
    pub key: (String, i32),
    /// A text for each column.
    pub cells: Vec<String>,
}

impl StateRow {
    fn of(host: i32, cells: Vec<String>) -> Self {
        Self { host, key: Default::default(), cells }
    }
}

/// A part of the state in words.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StateTable {
    /// The text above it. It is empty for the offsets of a group, which follow its members.
    pub heading: String,
    /// The titles of the columns.
    pub columns: &'static [&'static str],
    /// The rows, in the order of their hosts and their keys.
    pub rows: Vec<StateRow>,
}

impl StateTable {
    /// Returns a table of the state. It is empty if its subject does not exist.
    pub fn of(state: &ClusterState, id: &TableId) -> Self {
        let mut table = match id {
            TableId::Quorum => nodes::quorum(state),
            TableId::Brokers => nodes::brokers(state),
            TableId::Clients => nodes::clients(state),
            TableId::Partition(label) => partitions::replicas(state, label),
            TableId::Group(id) => groups::members(state, id),
            TableId::Offsets(id) => groups::offsets(state, id),
        };
        table.rows.sort_by(|one, other| (one.host, &one.key).cmp(&(other.host, &other.key)));
        table
    }

    fn is_empty(&self) -> bool {
        self.heading.is_empty() && self.rows.is_empty()
    }

    /// Returns the cells of each row, followed by the condition of its host.
    pub fn cells(&self, state: &ClusterState) -> Vec<Vec<String>> {
        let with_condition = |row: &StateRow| row.cells.iter().cloned().chain([condition(state, row.host)]).collect();
        self.rows.iter().map(with_condition).collect()
    }
}

fn cell(value: Option<impl ToString>) -> String {
    value.map_or(NO_VALUE.to_owned(), |value| value.to_string())
}

fn number_list(numbers: &[i32]) -> String {
    let mut numbers = numbers.to_vec();
    numbers.sort_unstable();
    if numbers.is_empty() { "none".to_owned() } else { protocol::wording::comma_list(&numbers) }
}

fn host_name(state: &ClusterState, id: i32) -> String {
    state.hosts.get(&id).map_or_else(|| format!("node {id}"), |host| host.name.clone())
}

/// Returns the last time that belongs to the state at so many seconds of a timeline that `began_at` a time.
pub fn end_of_moment(began_at: SimTime, seconds: f64) -> SimTime {
    SimTime::from_nanos(began_at.as_nanos().saturating_add_signed(((seconds + ROUNDING_SECONDS) * 1e9).round() as i64))
}

/// The state at a time in the timeline, and the tables of it that a filter selects.
pub struct SelectedState {
    seconds: f64,
    state: ClusterState,
    ids: Vec<TableId>,
}

impl SelectedState {
    /// Computes the state.
    ///
    /// # Errors
    /// The time is outside the run, or the filter selects nothing at that time. The message is one line.
    pub fn at(entries: &[RecordingEntry], seconds: f64, filter: &RunFilter) -> Result<Self, String> {
        let began_at = timeline_start(entries);
        let start = 0.0 - in_seconds(began_at.since_start());
        let end = entries.last().map_or(0.0, |entry| in_seconds(entry.at.since_start())) + start;
        if seconds < start - ROUNDING_SECONDS || seconds > end + ROUNDING_SECONDS {
            return Err(format!("{seconds}s is outside the run: write a time from {start:.3}s to {end:.3}s"));
        }

        let at = end_of_moment(began_at, seconds);
        let state = ClusterState::after(entries.iter().take_while(|entry| entry.at <= at));
        let ids = selected_ids(&state, filter);
        if ids.is_empty() {
            return Err(format!(
                "the state at {seconds}s has nothing that the options select: leave them out to see all"
            ));
        }
        Ok(Self { seconds, state, ids })
    }

    /// Formats the tables.
    pub fn text(&self) -> String {
        format!("The state at {:.3} s:\n{}", self.seconds, format_tables(&self.state, &self.ids, ""))
    }

    /// Returns the state as JSON, with only the partitions and the groups of the tables.
    pub fn json(mut self) -> serde_json::Value {
        self.state.partitions.retain(|label, _| self.ids.contains(&TableId::Partition(label.clone())));
        self.state.groups.retain(|id, _| self.ids.contains(&TableId::Group(id.clone())));
        serde_json::json!(self.state)
    }
}

/// Returns the tables of the partitions and the groups.
fn subject_ids(state: &ClusterState) -> impl Iterator<Item = TableId> {
    let partitions = state.partitions.keys().cloned().map(TableId::Partition);
    partitions.chain(state.groups.keys().flat_map(|id| TableId::of_group(id)))
}

/// Returns the tables of the filter's partition and group, or else all but those of internal topics. A group comes with
/// the partition that stores it. With a node, only the tables remain in which that has a part.
fn selected_ids(state: &ClusterState, filter: &RunFilter) -> Vec<TableId> {
    let mut ids = Vec::from_iter(filter.partition.iter().filter_map(|name| name.parse().ok()).map(TableId::Partition));
    if let Some(id) = &filter.group {
        ids.extend(TableId::of_group(id));
        ids.extend(state.groups.get(id).map(|group| TableId::Partition(group.status.stored_in.clone())));
    }
    if ids.is_empty() {
        let is_internal = |id: &TableId| matches!(id, TableId::Partition(label) if label.is_internal());
        ids.extend(TableId::OF_HOSTS.into_iter().chain(subject_ids(state).filter(|id| !is_internal(id))));
    }
    ids.retain(|id| !StateTable::of(state, id).is_empty() && filter.node.is_none_or(|node| involves(state, id, node)));
    ids.sort_by_key(TableId::position);
    ids.dedup();
    ids
}

fn involves(state: &ClusterState, id: &TableId, host: i32) -> bool {
    let has_row = |id: &TableId| host != SIMULATOR && StateTable::of(state, id).rows.iter().any(|row| row.host == host);
    match id {
        TableId::Group(group) | TableId::Offsets(group) => {
            let coordinates = state.groups.get(group).is_some_and(|group| group.status.coordinator == host);
            coordinates || has_row(&TableId::Group(group.clone()))
        }
        _ => has_row(id),
    }
}

/// Returns the tables for the state of a failure's subject: its partitions and groups, or else the nodes.
pub fn failure_tables(state: &ClusterState, subject: &FailureSubject) -> Vec<TableId> {
    // The offsets of a group say enough about the partitions that it reads.
    let is_only_read = |id: &TableId| match id {
        TableId::Partition(label) if !subject.partitions.contains(&label.to_string()) => {
            state.groups.values().any(|group| group.partitions.contains_key(label))
        }
        _ => false,
    };
    let mut ids = Vec::from_iter(subject_ids(state).filter(|id| !is_only_read(id)));
    if ids.is_empty() {
        ids.extend(TableId::OF_HOSTS);
    }
    ids.retain(|id| !StateTable::of(state, id).is_empty());
    ids.sort_by_key(TableId::position);
    ids
}

/// Formats the state at a failure, if there is one. Each line starts with `indent`.
pub fn format_failure_state(state: Option<&ClusterState>, subject: Option<&FailureSubject>, indent: &str) -> String {
    let Some((state, subject)) = state.zip(subject) else { return String::new() };
    format!("\n{indent}The state at that moment:\n{}\n", format_tables(state, &failure_tables(state, subject), indent))
}

/// Formats tables, each after an empty line.
fn format_tables(state: &ClusterState, ids: &[TableId], indent: &str) -> String {
    let mut text = String::new();
    for table in ids.iter().map(|id| StateTable::of(state, id)) {
        text.push('\n');
        let heading = lines_within(&table.heading, WIDTH - indent.len()).into_iter().filter(|line| !line.is_empty());
        text.extend(
            heading.chain(row_lines(table.columns, &table.cells(state))).map(|line| format!("{indent}{line}\n")),
        );
    }
    text
}

/// Returns the titles and the rows of a table, in columns. A column of numbers is aligned to the right.
fn row_lines(titles: &[&str], rows: &[Vec<String>]) -> Vec<String> {
    if rows.is_empty() {
        return Vec::new();
    }

    let mut lines = vec![String::new(); rows.len() + 1];
    for column in 0..=titles.len() {
        let values = Vec::from_iter(rows.iter().map(|row| row[column].as_str()));
        let cells = || [titles.get(column).copied().unwrap_or_default()].into_iter().chain(values.iter().copied());
        let width = cells().map(|cell| cell.chars().count()).max().unwrap_or(0);
        let is_number = |cell: &&str| cell.parse::<i64>().is_ok();
        let is_numeric = values.iter().any(is_number) && values.iter().all(|cell| is_number(cell) || *cell == NO_VALUE);
        for (line, cell) in lines.iter_mut().zip(cells()) {
            *line += &if is_numeric { format!("{GAP}{cell:>width$}") } else { format!("{GAP}{cell:<width$}") };
        }
    }
    lines.iter().map(|line| line.trim_end().to_owned()).collect()
}

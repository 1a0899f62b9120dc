//! Pure. The state at each moment that a report can show, as the changes of each cell of its tables. `state.js` looks
//! them up.
//!
//! Offsets change with every record, so the report has them only at the moments of its events, and at regular times in
//! between.

use crate::state::{StateRow, StateTable, TableId, condition, end_of_moment};
use collections::{SortedMap, SortedSet};
use serde_json::{Value, json};
use sim::recording::{
    RecordedEvent, RecordingEntry,
    cluster_state::{ClusterState, PartitionLabel, StateChange},
    records::RecordEvent,
    timeline_start,
};

/// The texts that one cell has had, each with the moment from which it had it. `None` is a removed row.
#[derive(Clone, Default)]
struct CellHistory(Vec<(i64, Option<String>)>);

impl CellHistory {
    fn set(&mut self, moment: i64, text: Option<&String>) {
        if self.0.last().and_then(|(_, last)| last.as_ref()) != text {
            self.0.push((moment, text.cloned()));
        }
    }
}

#[derive(Default)]
struct TableHistory {
    heading: CellHistory,
    columns: &'static [&'static str],
    rows: SortedMap<(i32, (String, i32)), Vec<CellHistory>>,
}

impl TableHistory {
    fn set(&mut self, moment: i64, table: StateTable) {
        self.heading.set(moment, Some(&table.heading));
        self.columns = table.columns;
        let current =
            SortedMap::from_iter(table.rows.into_iter().map(|StateRow { host, key, cells }| ((host, key), cells)));
        for row in current.keys() {
            self.rows.entry(row.clone()).or_insert_with(|| vec![CellHistory::default(); table.columns.len()]);
        }
        for (row, cells) in &mut self.rows {
            for (column, cell) in cells.iter_mut().enumerate() {
                cell.set(moment, current.get(row).map(|texts| &texts[column]));
            }
        }
    }

    fn to_json(&self, id: &TableId) -> Value {
        let rows = self.rows.iter().map(
            |((host, _), cells)| json!({ "host": host, "cells": Vec::from_iter(cells.iter().map(|cell| &cell.0)) }),
        );
        json!({ "id": id, "columns": self.columns, "heading": self.heading.0, "rows": Vec::from_iter(rows) })
    }
}

/// The state at the moments of a report, which are milliseconds of the timeline.
#[derive(Default)]
pub(super) struct StateSamples {
    tables: SortedMap<TableId, TableHistory>,
    conditions: SortedMap<i32, CellHistory>,
    /// For each partition and broker: the moment, the high watermark and the log end offset.
    offsets: SortedMap<(PartitionLabel, i32), Vec<[i64; 3]>>,
}

impl StateSamples {
    /// Samples a recording. It leaves out the partitions that are not `used`.
    pub fn of(entries: &[RecordingEntry], moments: &SortedSet<i64>, used: &SortedSet<String>) -> Self {
        let began_at = timeline_start(entries);
        let mut samples = Self::default();
        let mut state = ClusterState::default();
        let mut entries = entries.iter().peekable();
        for moment in moments {
            let end = end_of_moment(began_at, *moment as f64 / 1e3);
            let mut changed = SortedSet::new();
            while let Some(entry) = entries.next_if(|entry| entry.at <= end) {
                if state.apply(&entry.what) {
                    changed.extend(tables_of(&entry.what, &state));
                }
            }
            changed.retain(|id| !matches!(id, TableId::Partition(label) if !used.contains(&label.to_string())));
            samples.add(*moment, &state, changed);
        }
        samples
    }

    fn add(&mut self, moment: i64, state: &ClusterState, changed: SortedSet<TableId>) {
        for id in changed {
            if id == TableId::Clients {
                for host in state.hosts.keys() {
                    self.conditions.entry(*host).or_default().set(moment, Some(&condition(state, *host)));
                }
            }
            if let TableId::Partition(label) = &id {
                for (broker, replica) in &state.partitions[label].replicas {
                    let Some(end) = replica.log_end_offset else { continue };
                    let samples = self.offsets.entry((label.clone(), *broker)).or_default();
                    let last = samples.last().copied();
                    // A broker that has restarted reports its high watermark only with its role.
                    let sample =
                        [moment, replica.high_watermark.unwrap_or(last.map_or(0, |last| last[1].min(end))), end];
                    samples.extend(last.is_none_or(|last| last[1..] != sample[1..]).then_some(sample));
                }
            }
            let table = StateTable::of(state, &id);
            self.tables.entry(id).or_default().set(moment, table);
        }
    }

    /// Returns the history of each cell.
    pub fn tables(&self) -> Value {
        let mut tables = Vec::from_iter(&self.tables);
        tables.sort_by_key(|(id, _)| id.position());
        Value::Array(tables.into_iter().map(|(id, table)| table.to_json(id)).collect())
    }

    /// Returns the history of each host's condition.
    pub fn conditions(&self) -> Value {
        json!(SortedMap::from_iter(self.conditions.iter().map(|(host, cell)| (host.to_string(), &cell.0))))
    }

    /// Returns the offsets of each partition's replicas, as `timeline.js` reads them.
    pub fn watermarks(&self) -> Value {
        let mut partitions = SortedMap::<String, Vec<[i64; 4]>>::new();
        for ((label, broker), samples) in &self.offsets {
            let rows = samples.iter().map(|[moment, mark, end]| [moment * 1_000, i64::from(*broker), *mark, *end]);
            partitions.entry(label.to_string()).or_default().extend(rows);
        }
        json!(partitions)
    }
}

/// Returns the tables that an event may have changed.
fn tables_of(event: &RecordedEvent, state: &ClusterState) -> Vec<TableId> {
    let change = match event {
        RecordedEvent::State { change } => change,
        RecordedEvent::Record { record: RecordEvent::Processed { group: Some(id), .. } } => {
            return vec![TableId::Offsets(id.clone())];
        }
        _ => return Vec::new(),
    };
    match change {
        StateChange::Quorum(_) | StateChange::Controller(..) | StateChange::Host(..) => TableId::OF_HOSTS.into(),
        StateChange::Partition(label, _) | StateChange::Replica(label, ..) | StateChange::ReplicaOffsets(label, ..) => {
            vec![TableId::Partition(label.clone())]
        }
        StateChange::Offsets(label, _) => {
            let lags = state.groups.keys().cloned().map(TableId::Offsets);
            lags.chain([TableId::Partition(label.clone())]).collect()
        }
        StateChange::Group(id, _) | StateChange::Member(id, ..) | StateChange::GroupPartition(id, ..) => {
            TableId::of_group(id).into()
        }
    }
}

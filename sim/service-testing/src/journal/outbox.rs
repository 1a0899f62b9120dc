//! Pure. Finds the tables that a service polls, and the inputs that still have a row in them.
//!
//! gregor does not query the database. An UPDATE that postpones a row looks like one that marks it as sent or gives it up,
//! so the traffic shows only whether a row exists. A DELETE does not say which rows it removes either, because it uses the
//! table's own keys, but the server says how many. If those are as many as the relay has taken, none of them is left.

use super::{Call, Entry, EntryKind, Journal, calls::IDLE_AFTER};
use collections::{SortedMap, SortedSet};
use protocol::api;
use scenario::Peer;
use sim::external::CallEffect;
use std::time::Duration;

/// A table with its database.
type TableName<'a> = (Peer, &'a str);

/// Why the service may come back to a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowState<'a> {
    /// It polls the table with this name.
    Polled(&'a str),
    /// It has read the table once, when it started. A periodic job may do so again.
    ReadAtStart,
}

/// What the traffic shows about one table.
#[derive(Default)]
struct Table<'a> {
    statements: Vec<(&'a Entry, &'a Call)>,
    /// The ids that its statements have returned.
    read: SortedSet<&'a String>,
    /// The ids and the number of rows of each committed INSERT.
    inserts: Vec<(&'a [String], u64)>,
    deleted_rows: u64,
}

/// Returns the verb and the table of an SQL operation, also of one that was sent together with its commit.
fn verb_and_table(operation: &str) -> Option<(&str, &str)> {
    let statement = operation.strip_prefix("COMMIT of ").unwrap_or(operation);
    statement.split_once(' ').filter(|(verb, _)| ["SELECT", "INSERT", "UPDATE", "DELETE"].contains(verb))
}

impl<'a> Table<'a> {
    /// Returns whether the service looks for rows when there are none. One that reads back a new row always finds it.
    /// It has had no work since `idle_from`.
    fn is_polled(&self, idle_from: Duration) -> bool {
        let is_empty = |call: &Call| call.has_succeeded() && call.all_ids().next().is_none();
        let calls = Vec::from_iter(self.statements.iter().map(|(_, call)| *call));
        let reads: SortedSet<_> = calls.iter().filter(|call| !call.returned.is_empty()).map(|call| &call.api).collect();
        let has_empty_read = calls.iter().any(|call| is_empty(call) && reads.contains(&call.api));
        // A poll may return only keys, or only rows that are overdue.
        let is_repeated = |pair: &[&Call]| pair[0].api == pair[1].api && is_empty(pair[0]) && is_empty(pair[1]);
        let has_idle_read = self.statements.iter().any(|(entry, call)| entry.at > idle_from && call.ids.is_empty());
        has_empty_read || has_idle_read || calls.windows(2).any(is_repeated)
    }

    /// Returns the number of rows with these ids. An input may have several.
    fn rows_of(&self, ids: &SortedSet<&String>) -> u64 {
        let own = self.inserts.iter().filter(|(inserted, _)| inserted.iter().any(|id| ids.contains(id)));
        own.map(|(_, rows)| rows).sum::<u64>().max(ids.len() as u64)
    }

    /// Returns the ids whose rows may not be deleted. `seeded` are those that the service has not inserted itself.
    fn remaining_ids(&self, seeded: &[&'a String], sent: &SortedSet<&String>) -> SortedSet<&'a String> {
        let mut all: SortedSet<&String> = self.inserts.iter().flat_map(|&(ids, _)| ids).collect();
        all.extend(self.read.iter().copied());
        // The service may also poll a table that has nothing to do with its input, such as one of locks.
        if !self.read.is_empty() {
            all.extend(seeded.iter().copied());
        }
        if self.deleted_rows >= self.rows_of(&all) {
            return SortedSet::new();
        }

        let is_taken = |id: &&String| self.read.contains(*id) || sent.contains(*id);
        let (taken, mut remaining): (SortedSet<&String>, SortedSet<&String>) = all.into_iter().partition(is_taken);
        if self.deleted_rows < self.rows_of(&taken) {
            remaining.extend(taken);
        } else if let Some(&(_, last)) = self.statements.last().filter(|(_, call)| call.effect == CallEffect::Reads) {
            remaining.extend(&last.returned);
        }
        remaining
    }
}

impl Journal {
    /// Records a call that precedes the first input.
    pub fn note_call_of_start(&mut self, call: &Call) {
        if let Some(("SELECT" | "UPDATE", name)) = verb_and_table(&call.api.operation) {
            *self.reads_at_start.entry((call.api.peer, name.to_owned())).or_default() += 1;
        }
    }

    /// Returns the ids that may have a row to which the service comes back. With `is_seeded`, each submission has written
    /// its row without passing the proxy.
    pub fn remaining_rows(&self, is_seeded: bool) -> SortedMap<&String, RowState<'_>> {
        let sent = self.attempted_sends();
        let seeded: Vec<&String> = self.submissions.keys().filter(|_| is_seeded).collect();
        let mut rows = SortedMap::new();
        for ((peer, name), table) in self.tables() {
            let remaining = table.remaining_ids(&seeded, &sent);
            let reads_at_start = self.reads_at_start.get(&(peer, name.to_owned())).copied().unwrap_or(0);
            // Only a poll can find a row that another program has written.
            let has_found_seeded = is_seeded && !table.read.is_empty();
            if reads_at_start > 1 || has_found_seeded || table.is_polled(self.active_at + IDLE_AFTER) {
                rows.extend(remaining.into_iter().map(|id| (id, RowState::Polled(name))));
            } else if reads_at_start == 1 {
                for id in remaining {
                    rows.entry(id).or_insert(RowState::ReadAtStart);
                }
            }
        }
        rows
    }

    /// Returns the ids that the service has tried to send.
    fn attempted_sends(&self) -> SortedSet<&String> {
        let mut sent = SortedSet::new();
        for entry in &self.entries {
            match &entry.what {
                EntryKind::Exchange(exchange) if exchange.api.key == api::PRODUCE => {
                    sent.extend(exchange.parts.iter().flat_map(|part| &part.ids));
                }
                EntryKind::Call(call) if call.api.peer == Peer::Webhook => sent.extend(&call.ids),
                _ => {}
            }
        }
        sent
    }

    fn tables(&self) -> SortedMap<TableName<'_>, Table<'_>> {
        let mut tables = SortedMap::<TableName<'_>, Table<'_>>::new();
        for (entry, call) in self.calls().filter(|(_, call)| matches!(call.api.peer, Peer::Database(_))) {
            if let Some((_, name)) = verb_and_table(&call.api.operation) {
                let table = tables.entry((call.api.peer, name)).or_default();
                if !call.api.operation.starts_with("COMMIT") || !call.returned.is_empty() {
                    table.statements.push((entry, call));
                }
                table.read.extend(&call.returned);
            }

            for change in &call.changes {
                let Some((verb, name)) = verb_and_table(&change.operation) else { continue };
                let table = tables.entry((call.api.peer, name)).or_default();
                match verb {
                    // A later statement of its transaction may be the first to show the input.
                    "INSERT" if change.ids.is_empty() => table.inserts.push((call.ids.as_slice(), change.rows)),
                    "INSERT" => table.inserts.push((change.ids.as_slice(), change.rows)),
                    "DELETE" => table.deleted_rows += change.rows,
                    _ => {}
                }
            }
        }
        tables
    }
}

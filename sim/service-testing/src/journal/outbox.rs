//! Pure. Finds the tables that a service polls and sends from, and the inputs whose rows may still wait in them.
//!
//! gregor does not query the database. The statements do not say which rows they change, because they use the table's
//! own keys, and an UPDATE that claims a row looks like one that marks it as sent. But the server says how many rows
//! each has changed. If all the rows that a relay has read are deleted, or all are updated equally often, it has
//! treated the unsent rows like the sent ones, and will not come back to them.
//!
//! So a row that is updated after a failed send counts as finished, even if that only postpones the next attempt.

use super::{Call, EntryKind, Journal};
use collections::{SortedMap, SortedSet};
use protocol::api;
use scenario::Peer;
use sim::external::CallEffect;

/// A table with its database.
type TableName<'a> = (Peer, &'a str);

/// What the traffic shows about one table.
#[derive(Default)]
struct Table<'a> {
    /// The statements that have succeeded.
    statements: Vec<&'a Call>,
    /// The index of the entry that has first returned each id.
    first_reads: SortedMap<&'a String, usize>,
    /// The ids and the number of rows of each committed INSERT.
    inserts: Vec<(&'a [String], u64)>,
    updated_rows: u64,
    deleted_rows: u64,
}

/// Returns the verb and the table of an SQL operation, also of one that was sent together with its commit.
fn verb_and_table(operation: &str) -> Option<(&str, &str)> {
    let statement = operation.strip_prefix("COMMIT of ").unwrap_or(operation);
    statement.split_once(' ').filter(|(verb, _)| ["SELECT", "INSERT", "UPDATE", "DELETE"].contains(verb))
}

impl<'a> Table<'a> {
    /// Returns whether the service looks for rows when there are none. One that reads back a new row always finds it.
    fn is_polled(&self) -> bool {
        let is_empty = |call: &Call| call.all_ids().next().is_none();
        let reads: SortedSet<_> =
            self.statements.iter().filter(|call| !call.returned.is_empty()).map(|call| &call.api).collect();
        let has_empty_read = self.statements.iter().any(|call| is_empty(call) && reads.contains(&call.api));
        // A poll may return only keys, by which another statement then reads the rows.
        let is_repeated = |pair: &[&Call]| pair[0].api == pair[1].api && is_empty(pair[0]) && is_empty(pair[1]);
        has_empty_read || self.statements.windows(2).any(is_repeated)
    }

    /// Returns whether most of the ids that were both read and sent were sent after they were read.
    fn is_sent_from(&self, last_sends: &SortedMap<&String, usize>) -> bool {
        let sent = self.first_reads.iter().filter_map(|(id, read)| Some((*read, *last_sends.get(*id)?)));
        let (after, before): (Vec<_>, Vec<_>) = sent.partition(|(read, send)| read < send);
        after.len() > before.len()
    }

    /// Returns the number of rows with these ids. An input may have several.
    fn rows_of(&self, ids: &SortedSet<&String>) -> u64 {
        let own = self.inserts.iter().filter(|(inserted, _)| inserted.iter().any(|id| ids.contains(id)));
        own.map(|(_, rows)| rows).sum::<u64>().max(ids.len() as u64)
    }

    /// Returns whether the service has finished all of this many rows.
    fn has_finished(&self, rows: u64) -> bool {
        match self.deleted_rows {
            // Without any change, the service keeps its position elsewhere, and has moved it.
            0 => self.updated_rows.is_multiple_of(rows),
            deleted => deleted >= rows,
        }
    }

    /// Returns the ids that the service may still send. `seeded` are those that it has not inserted itself.
    fn open_ids(&self, seeded: &[&'a String], last_sends: &SortedMap<&String, usize>) -> SortedSet<&'a String> {
        let mut all: SortedSet<&String> = self.inserts.iter().flat_map(|&(ids, _)| ids).collect();
        all.extend(seeded.iter().copied());
        all.extend(self.first_reads.keys().copied());
        if self.deleted_rows >= self.rows_of(&all) {
            return SortedSet::new();
        }

        let is_taken = |id: &&String| self.first_reads.contains_key(*id) || last_sends.contains_key(*id);
        let (taken, mut open): (SortedSet<&String>, SortedSet<&String>) = all.into_iter().partition(is_taken);
        if !self.has_finished(self.rows_of(&taken)) {
            open.extend(taken);
        } else if let Some(&last) = self.statements.last().filter(|call| call.effect == CallEffect::Reads) {
            open.extend(&last.returned);
        }
        open
    }
}

impl Journal {
    /// Returns the ids that, if they were not sent, still wait in an outbox, with the name of that table. With
    /// `is_seeded`, each submission has written its row without passing the proxy.
    pub fn open_outbox_rows(&self, is_seeded: bool) -> SortedMap<&String, &str> {
        let last_sends = self.last_sends();
        let seeded: Vec<&String> = self.submissions.keys().filter(|_| is_seeded).collect();
        let mut rows = SortedMap::new();
        for ((_, name), table) in self.tables() {
            if table.is_polled() && table.is_sent_from(&last_sends) {
                rows.extend(table.open_ids(&seeded, &last_sends).into_iter().map(|id| (id, name)));
            }
        }
        rows
    }

    /// Returns the index of the last entry in which the service has tried to send each id.
    fn last_sends(&self) -> SortedMap<&String, usize> {
        let mut sends = SortedMap::new();
        for (index, entry) in self.entries.iter().enumerate() {
            match &entry.what {
                EntryKind::Exchange(exchange) if exchange.api.key == api::PRODUCE => {
                    sends.extend(exchange.parts.iter().flat_map(|part| &part.ids).map(|id| (id, index)));
                }
                EntryKind::Call(call) if call.api.peer == Peer::Webhook => {
                    sends.extend(call.ids.iter().map(|id| (id, index)));
                }
                _ => {}
            }
        }
        sends
    }

    fn tables(&self) -> SortedMap<TableName<'_>, Table<'_>> {
        let mut tables = SortedMap::<TableName<'_>, Table<'_>>::new();
        for (index, entry) in self.entries.iter().enumerate() {
            let EntryKind::Call(call) = &entry.what else { continue };
            if !call.has_succeeded() || !matches!(call.api.peer, Peer::Database(_)) {
                continue;
            }

            if let Some((_, name)) = verb_and_table(&call.api.operation).filter(|(verb, _)| *verb != "INSERT") {
                let table = tables.entry((call.api.peer, name)).or_default();
                if !call.api.operation.starts_with("COMMIT") || !call.returned.is_empty() {
                    table.statements.push(call);
                }
                for id in &call.returned {
                    table.first_reads.entry(id).or_insert(index);
                }
            }

            for change in &call.changes {
                let Some((verb, name)) = verb_and_table(&change.operation) else { continue };
                let table = tables.entry((call.api.peer, name)).or_default();
                match verb {
                    // A later statement of its transaction may be the first to show the input.
                    "INSERT" if change.ids.is_empty() => table.inserts.push((call.ids.as_slice(), change.rows)),
                    "INSERT" => table.inserts.push((change.ids.as_slice(), change.rows)),
                    "DELETE" => table.deleted_rows += change.rows,
                    _ => table.updated_rows += change.rows,
                }
            }
        }
        tables
    }
}

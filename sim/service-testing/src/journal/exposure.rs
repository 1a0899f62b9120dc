//! Pure. Finds the inputs that a crash would lose now, unless the service has kept them in a store of its own.
//!
//! Only a write that a fault holds or has refused counts. Any other write is in flight for a moment, too briefly for a
//! kill to be repeatable.

use super::{Call, Entry, EntryKind, Exchange, ExchangeKind, Journal};
use collections::SortedSet;
use protocol::api;
use scenario::{Peer, StepApi, condition::Exposure};
use sim::external::WriteKind;

/// One attempt to store the output of some inputs.
struct Write<'a> {
    entry: &'a Entry,
    kind: WriteKind,
    /// Empty for a call that shows no ids.
    ids: &'a [String],
    is_hit: bool,
    has_succeeded: bool,
}

impl Write<'_> {
    /// Returns whether this write has stored what an earlier one was to store for an input, or a dead letter instead.
    fn makes_up_for(&self, earlier: &Self, id: &String, dead_letter: &[String]) -> bool {
        let is_dead_letter = self.kind.topic.as_ref().is_some_and(|topic| dead_letter.contains(topic));
        let has_input = self.ids.contains(id) || earlier.ids.is_empty();
        self.has_succeeded && has_input && (self.kind == earlier.kind || is_dead_letter)
    }
}

impl Journal {
    /// Returns the entries of the current round, from the latest.
    fn entries_of_round(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().rev().take_while(|entry| entry.at >= self.round_began_at)
    }

    /// Returns the writes of the current round in the order in which the service has begun them.
    fn writes_of_round(&self) -> Vec<Write<'_>> {
        let mut writes = Vec::new();
        for entry in self.entries_of_round() {
            match &entry.what {
                EntryKind::Exchange(exchange @ Exchange { kind: ExchangeKind::Write { .. }, .. }) => {
                    writes.extend(exchange.parts.iter().map(|part| Write {
                        entry,
                        kind: WriteKind { api: StepApi::Kafka(api::PRODUCE), topic: Some(part.tp.topic.to_string()) },
                        ids: &part.ids,
                        is_hit: exchange.is_hit,
                        has_succeeded: exchange.has_accepted(part),
                    }));
                }
                EntryKind::Call(call) if call.api.peer != Peer::Http && call.effect.may_last() => {
                    let kind = WriteKind { api: StepApi::Call(call.api.clone()), topic: None };
                    let has_succeeded = call.has_succeeded();
                    writes.push(Write { entry, kind, ids: &call.ids, is_hit: call.is_hit, has_succeeded });
                }
                _ => {}
            }
        }
        writes.reverse();
        writes
    }

    /// Returns the kinds of write that have carried input in this round without meeting a fault.
    pub fn write_kinds(&self) -> Vec<WriteKind> {
        let mut kinds = Vec::new();
        for write in self.writes_of_round() {
            if !write.is_hit && !write.ids.is_empty() && !kinds.contains(&write.kind) {
                kinds.push(write.kind);
            }
        }
        kinds
    }

    /// Returns the inputs that the service has finished in this way, although a fault has kept back one of their writes.
    pub fn exposed(&self, exposure: Exposure, dead_letter: &[String]) -> SortedSet<&String> {
        let writes = self.writes_of_round();
        let mut exposed = SortedSet::new();
        for (index, write) in writes.iter().enumerate().filter(|(_, write)| write.is_hit && !write.has_succeeded) {
            for id in self.inputs_of(write) {
                let is_finished = match exposure {
                    Exposure::Inputs => self.has_passed(id) && !self.is_unacknowledged(id),
                    Exposure::Rows => self.has_retired_row_after(write.entry, id),
                };
                if is_finished && !writes[index..].iter().any(|later| later.makes_up_for(write, id, dead_letter)) {
                    exposed.insert(id);
                }
            }
        }
        exposed
    }

    /// Returns the instance whose message the latest fault has met.
    pub fn last_hit_instance(&self) -> Option<usize> {
        let hit = self.entries_of_round().find(|entry| matches!(entry.what, EntryKind::Hit(..)))?;
        Some(hit.process.instance)
    }

    /// Returns the inputs of a write. One without ids may be for any input that was unfinished when it began.
    fn inputs_of<'a>(&'a self, write: &Write<'a>) -> Vec<&'a String> {
        if !write.ids.is_empty() {
            return write.ids.iter().collect();
        }
        let of_round = self.ids.iter().filter(|id| **id >= self.first_id_of_round);
        of_round.filter(|id| self.finished_at(id).is_some_and(|at| at >= write.entry.at)).collect()
    }

    /// Returns whether the process of a write had read the input from a database, and may since have taken its row out.
    fn has_retired_row_after(&self, write: &Entry, id: &String) -> bool {
        let mut calls = self.calls().filter(|(entry, _)| entry.process == write.process);
        let retires = |call: &Call| {
            // A statement outside a transaction names its row by a key that gregor does not know.
            let may_concern = call.carries(id) || call.all_ids().next().is_none();
            may_concern && call.has_lasted() && !call.api.operation.contains("INSERT")
        };
        calls.any(|(_, call)| call.returned.contains(id))
            && calls.any(|(entry, call)| entry.at > write.at && retires(call))
    }
}

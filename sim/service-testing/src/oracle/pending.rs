//! Pure. Input that a service has neither finished nor lost: it is uncommitted in its topic, or waits in an outbox.
//!
//! From outside, a service that will never take such input up looks like one that waits for a backoff or for a claim to
//! expire. So a run that ends with it has neither failed nor passed.

use super::{Comparison, Mismatch, Observation, STALL_TIMEOUT, could_break_promise_later};
use crate::journal::{Exchange, ExchangeKind, Journal, RowState};
use collections::SortedSet;
use history::outcomes::OutcomeName;
use scenario::{EFFECTS, Peer, Scenario, ServiceWorkload};
use std::time::Duration;

/// Why an input without its output may still get it from the service's own store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Waiting {
    /// The command `pending` lists it.
    Listed,
    /// It has a row in this table, which the service polls. The row may wait, or may have been given up.
    InTable(String),
}

/// Returns whether a missing output was never accepted by its receiver. One that was has vanished afterwards.
fn is_unsent(service: &ServiceWorkload, journal: &Journal, missing: &Mismatch) -> bool {
    let Mismatch { id, topic, actual, .. } = missing;
    // The service knows if it has aborted a transaction.
    let is_final = |exchange: &Exchange| matches!(exchange.kind, ExchangeKind::Write { is_transactional: false, .. });
    let mut stored =
        journal.writes_of(id).filter(|(_, exchange, part)| is_final(exchange) && exchange.has_accepted(part));
    if topic == EFFECTS {
        // An effect may follow from the event.
        let mut calls = journal.calls().filter(|(_, call)| call.api.peer == Peer::Webhook);
        return stored.next().is_none() && !calls.any(|(_, call)| call.carries(id) && call.has_succeeded());
    }
    stored.filter(|(.., part)| service.destination_of(&part.tp.topic) == *topic).count() <= *actual as usize
}

impl Comparison {
    /// Takes the outputs that may still wait in an outbox for unprocessed instead of lost.
    pub(super) fn find_unsent(&mut self, scenario: &Scenario, journal: &Journal, observation: &Observation) {
        let service = scenario.service().expect("the scenario has a service");
        let may_lose = scenario.expectation(OutcomeName::Lost).max.is_none();
        if self.lost.is_empty() || may_lose || journal.reads_file() {
            return;
        }

        let rows = journal.remaining_rows(!service.input_command.is_empty());
        for missing in std::mem::take(&mut self.lost) {
            let row = rows.get(&missing.id).filter(|_| is_unsent(service, journal, &missing));
            let waiting = match (&observation.pending, row) {
                (Some(listed), _) => listed.contains(&missing.id).then_some(Waiting::Listed),
                (None, Some(RowState::Polled(table))) => Some(Waiting::InTable((*table).to_owned())),
                (None, Some(RowState::ReadAtStart)) => {
                    self.may_be_swept = true;
                    None
                }
                (None, None) => None,
            };
            match waiting {
                Some(waiting) => {
                    self.unsent.insert(missing.id.clone(), waiting);
                    self.unprocessed.push(missing);
                }
                None => self.lost.push(missing),
            }
        }
    }

    /// Returns whether the verdict depends on a row that a relay or a periodic job may still take up.
    pub fn expects_row(&self) -> bool {
        self.may_be_swept || (self.lost.is_empty() && !self.unsent.is_empty())
    }

    /// Returns the inputs that the service has not received, or whose outputs it may still write.
    pub fn unfinished<'a>(&'a self, journal: &'a Journal) -> SortedSet<&'a String> {
        let undelivered = journal.ids.iter().filter(|id| journal.chances(id) == 0 && !journal.has_passed(id));
        self.unprocessed.iter().map(|missing| &missing.id).chain(undelivered).collect()
    }

    /// Returns whether a service that has not come to rest can be judged all the same, because it has no work left that
    /// could change the verdict.
    pub fn is_final(&self, scenario: &Scenario, journal: &Journal, observation: &Observation, now: Duration) -> bool {
        let is_silent = now >= journal.progressed_at + STALL_TIMEOUT && !journal.keeps_exiting();
        let has_all_outputs = self.unfinished(journal).is_empty() && !observation.is_partial;
        let may_process_again = scenario.service().is_some_and(|service| service.expected.is_some())
            && observation.tool_failure.is_none()
            && !could_break_promise_later(scenario, journal);
        is_silent && has_all_outputs && (journal.has_passed_all() || may_process_again)
    }

    /// Returns the inputs for which a run that has no final result is inconclusive. There are none if the service has
    /// stalled: it had no fault, it keeps exiting, or it owes an output for input that is stored nowhere.
    pub fn pending<'a>(&'a self, journal: &'a Journal) -> SortedSet<&'a String> {
        if !journal.has_had_fault() || journal.keeps_exiting() {
            return SortedSet::new();
        }
        let unfinished = self.unfinished(journal);
        if unfinished.is_empty() {
            return journal.written.keys().filter(|id| !journal.has_passed(id)).collect();
        }

        let is_uncommitted = |id: &String| !journal.partitions.is_empty() && !journal.has_passed(id);
        let is_stored = |id: &String| self.unsent.contains_key(id) || journal.is_relayed(id) || is_uncommitted(id);
        if unfinished.iter().all(|id| is_stored(id)) { unfinished } else { SortedSet::new() }
    }
}

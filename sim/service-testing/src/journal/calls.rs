//! Pure. The calls of a service: its requests outside Kafka, to a webhook or a database, and those that bring its input.

use super::{Entry, EntryKind, ExchangeKind, ExchangeStage, Journal, Process};
use crate::{database::RowChange, input};
use collections::{SortedMap, SortedSet};
use scenario::{CallApi, Peer};
use sim::external::{CallEffect, CallProfile};
use std::time::Duration;

/// A call without ids that comes this long after the last sign of work is a timer's, and has nothing to do with the input.
pub(super) const IDLE_AFTER: Duration = Duration::from_millis(250);

/// One request outside Kafka, and its response.
#[derive(Clone, Debug)]
pub struct Call {
    pub api: CallApi,
    pub effect: CallEffect,
    /// The ids in the request, or earlier in its transaction.
    pub ids: Vec<String>,
    /// The further ids in the response.
    pub returned: Vec<String>,
    /// The changes of rows that it has committed.
    pub changes: Vec<RowChange>,
    pub stage: ExchangeStage,
    /// How it has failed, as a noun: `status 500`.
    pub error: Option<String>,
    /// Whether a fault has met the request or its response.
    pub is_hit: bool,
}

impl Call {
    pub fn new(api: CallApi, effect: CallEffect, ids: Vec<String>) -> Self {
        Self {
            api,
            effect,
            ids,
            returned: Vec::new(),
            changes: Vec::new(),
            stage: ExchangeStage::Held,
            error: None,
            is_hit: false,
        }
    }

    pub fn all_ids(&self) -> impl Iterator<Item = &String> {
        self.ids.iter().chain(&self.returned)
    }

    pub fn carries(&self, id: &str) -> bool {
        self.all_ids().any(|own| own == id)
    }

    /// Returns whether it is an UPDATE, or fetches records and may change them, as a script in Redis does.
    fn may_claim_rows(&self) -> bool {
        let takes_records = self.effect != CallEffect::Reads && !self.returned.is_empty();
        self.api.operation.contains("UPDATE") || (takes_records && !self.api.operation.contains("DELETE"))
    }

    /// Returns whether it has changed a database for good.
    pub fn has_lasted(&self) -> bool {
        matches!(self.api.peer, Peer::Database(_)) && self.effect == CallEffect::Commits && self.has_succeeded()
    }

    /// Returns whether the peer has responded without an error. The service may not have learned of that.
    pub fn has_succeeded(&self) -> bool {
        self.error.is_none() && matches!(self.stage, ExchangeStage::Answered | ExchangeStage::Delivered)
    }
}

impl Journal {
    pub fn calls(&self) -> impl DoubleEndedIterator<Item = (&Entry, &Call)> {
        self.entries.iter().filter_map(|entry| match &entry.what {
            EntryKind::Call(call) => Some((entry, call)),
            _ => None,
        })
    }

    pub fn call_mut(&mut self, entry: usize) -> &mut Call {
        match &mut self.entries[entry].what {
            EntryKind::Call(call) => call,
            other => unreachable!("entry {entry} is no call: {other:?}"),
        }
    }

    /// Records the work that the ids of a call show. Repeating a call is none, because a service may poll for ever.
    pub fn note_work_of_call(&mut self, at: Duration, entry: usize) {
        let process = self.entries[entry].process;
        let call = self.call_mut(entry).clone();
        self.claims_rows |= call.may_claim_rows();
        self.reads_outbox |= !call.returned.is_empty();

        for id in call.all_ids() {
            let callers: &mut SortedSet<Process> = self.callers.entry((call.api.clone(), id.clone())).or_default();
            if callers.is_empty() {
                self.progressed_at = at;
            }
            if callers.insert(process) {
                self.active_at = at;
            }
        }
    }

    /// Returns whether the service may claim the rows of an outbox for a time, so that its successor must wait for them.
    pub fn may_take_leases(&self) -> bool {
        self.reads_outbox && self.claims_rows
    }

    /// Returns whether any traffic with a database has shown an id. With TLS or without a proxy, none does.
    pub fn has_seen_id_in_database(&self) -> bool {
        self.callers.keys().rev().any(|(api, _)| matches!(api.peer, Peer::Database(_)))
    }

    /// Returns how often the service has taken a record from its outbox again, which is a redelivery. Where the reads
    /// do not show, each further process that sends the record must have done so.
    pub fn rereads(&self, id: &str) -> u32 {
        if !self.may_have_outbox() {
            return 0;
        }
        let mut reads = SortedMap::<&CallApi, usize>::new();
        let mut senders: SortedSet<Process> = self.writes_of(id).map(|(entry, ..)| entry.process).collect();
        for (entry, call) in self.calls().filter(|(_, call)| call.carries(id)) {
            if call.api.peer == Peer::Webhook {
                senders.insert(entry.process);
            } else if call.returned.iter().any(|own| own == id) {
                *reads.entry(&call.api).or_default() += 1;
            }
        }
        reads.into_values().fold(senders.len(), Ord::max).saturating_sub(1) as u32
    }

    /// Returns when the service last called the webhook for an input.
    pub(super) fn last_webhook_call_at(&self, id: &str) -> Option<Duration> {
        self.calls().rfind(|(_, call)| call.api.peer == Peer::Webhook && call.carries(id)).map(|(entry, _)| entry.at)
    }

    /// Returns how long a running process may wait before it repeats the failed call of an id: twice its last pause.
    pub fn next_call_backoff(&self, id: &str) -> Duration {
        let mut calls = self.calls().filter(|(entry, call)| call.carries(id) && self.is_alive(entry.process));
        match (calls.next_back(), calls.next_back()) {
            (Some((last, call)), Some((previous, _))) if call.is_hit && call.error.is_some() => {
                2 * last.at.saturating_sub(previous.at)
            }
            _ => Duration::ZERO,
        }
    }

    /// Returns each kind of call that the service has made while it worked on its input.
    pub fn call_profiles(&self) -> Vec<CallProfile> {
        let mut kinds = SortedMap::<&CallApi, Vec<&Call>>::new();
        for (_, call) in self.calls().filter(|(entry, _)| entry.at <= self.active_at + IDLE_AFTER) {
            kinds.entry(&call.api).or_default().push(call);
        }
        let work_began_at = self.work_began_at();
        let at_work = self.calls().filter(|(entry, _)| entry.at >= work_began_at);
        let at_work: SortedSet<&CallApi> = at_work.map(|(_, call)| &call.api).collect();
        kinds.iter().map(|(api, calls)| self.profile_of(calls, !at_work.contains(api))).collect()
    }

    /// Returns when the service first passed on an id. It is zero unless the last input came later, because a service may
    /// also work without showing ids, and write them at the end.
    fn work_began_at(&self) -> Duration {
        let with_id = self.calls().filter(|(_, call)| call.api.peer != Peer::Http && call.all_ids().next().is_some());
        let writes = self.exchanges().filter(|(_, exchange)| matches!(exchange.kind, ExchangeKind::Write { .. }));
        let first = with_id.map(|(entry, _)| entry.at).chain(writes.map(|(entry, _)| entry.at)).min();
        let last_input_at = self.deliveries.values().map(|(at, _)| *at).max();
        first.filter(|first| Some(*first) < last_input_at).unwrap_or_default()
    }

    fn profile_of(&self, calls: &[&Call], is_of_start: bool) -> CallProfile {
        let numbers = |ids: SortedSet<&String>| -> Vec<u32> {
            (1..=self.ids.len() as u32).filter(|number| ids.contains(&input::id(*number))).collect()
        };
        let mut requests = SortedMap::<&String, u64>::new();
        for id in calls.iter().flat_map(|call| &call.ids) {
            *requests.entry(id).or_default() += 1;
        }
        requests.retain(|_, count| *count > 1);
        let with_count = |number: u32| Some((number, *requests.get(&input::id(number))?));

        CallProfile {
            repeated: (1..=self.ids.len() as u32).filter_map(with_count).collect(),
            api: calls[0].api.clone(),
            effect: calls.iter().map(|call| call.effect).fold(CallEffect::Reads, Ord::max),
            count: calls.len() as u64,
            is_of_start,
            sent: numbers(calls.iter().flat_map(|call| &call.ids).collect()),
            answered: numbers(calls.iter().flat_map(|call| call.all_ids()).collect()),
        }
    }
}

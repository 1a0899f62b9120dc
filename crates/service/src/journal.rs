//! Pure. What the proxy has seen a service do: its processes, its requests, and how far it has got in its input.
//!
//! All times are on the harness's clock.

use crate::{
    gateway::Exit,
    input::{self, InputRecord},
};
use client::PartitionName;
use collections::{SortedMap, SortedSet};
use protocol::{
    api::{self, Api},
    error_code::ErrorCode,
    ids::PartitionIndex,
    record_batch::RecordHeader,
};
use std::{sync::Arc, time::Duration};

/// A member that fetches nothing for this long after it has joined has no partitions.
const ASSIGNMENT_WAIT: Duration = Duration::from_secs(2);
/// How long the timeline waits for an instance without partitions. A cooperative rebalance takes two heartbeats.
const FIRST_ASSIGNMENT_WAIT: Duration = Duration::from_secs(8);

/// One start of an instance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Process {
    pub instance: usize,
    pub incarnation: u32,
}

#[derive(Clone, Debug)]
pub struct Entry {
    pub at: Duration,
    /// The default for a fault or a note.
    pub process: Process,
    pub what: EntryKind,
}

#[derive(Clone, Debug)]
pub enum EntryKind {
    Started,
    Exited(Exit),
    Fault(String),
    /// Something else that the harness has done.
    Note(String),
    /// The process has fetched a partition for the first time.
    FetchesFrom(PartitionName, i64),
    Exchange(Exchange),
}

/// A request that matters to the fate of records.
#[derive(Clone, Debug)]
pub struct Exchange {
    pub api: &'static Api,
    pub parts: Vec<Part>,
    pub kind: ExchangeKind,
    pub fate: Fate,
    /// The first error in the response.
    pub error: Option<ErrorCode>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExchangeKind {
    Write {
        acks: i64,
        is_idempotent: bool,
        is_transactional: bool,
    },
    Read,
    /// With `is_fenced`, the coordinator checks that the sender is a member of the current generation.
    Offsets {
        is_fenced: bool,
    },
    End {
        commits: bool,
    },
    ResetToEnd,
    Membership,
    /// A step that only explains a stall. It is no sign of work, because a client may repeat it for ever.
    Incidental,
}

/// How far a request has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It has not left the proxy.
    Held,
    Sent,
    /// The broker has responded, but the service has not seen that.
    Answered,
    Delivered,
}

/// What a request says about one partition.
#[derive(Clone, Debug)]
pub struct Part {
    pub tp: PartitionName,
    /// The ids in its records.
    pub ids: Vec<String>,
    /// The offset to commit, or the one after the fetched records.
    pub offset: i64,
    pub error: Option<ErrorCode>,
}

impl Exchange {
    pub fn part_with(&self, id: &str) -> Option<&Part> {
        self.parts.iter().find(|part| part.ids.iter().any(|own| own == id))
    }

    /// Returns whether the broker has accepted a part of the request, or would not say.
    pub fn has_accepted(&self, part: &Part) -> bool {
        let is_silent = matches!(self.kind, ExchangeKind::Write { acks: 0, .. }) && self.fate == Fate::Sent;
        part.error.is_none() && (is_silent || matches!(self.fate, Fate::Answered | Fate::Delivered))
    }
}

#[derive(Clone, Debug)]
pub struct WrittenInput {
    pub record: InputRecord,
    pub offset: i64,
    pub at: Duration,
}

impl WrittenInput {
    pub fn tp(&self) -> PartitionName {
        PartitionName::new(&self.record.topic, PartitionIndex(self.record.partition))
    }
}

#[derive(Clone, Debug, Default)]
pub struct InstanceStatus {
    pub incarnation: u32,
    pub is_running: bool,
    /// Whether it will not run again, because it has produced everything or is lost.
    pub is_finished: bool,
    pub has_connected: bool,
    /// Whether it has fetched input since it last joined its group.
    pub has_fetched: bool,
    pub joined_at: Option<Duration>,
    /// The partitions that this incarnation has ever fetched.
    fetched: SortedSet<PartitionName>,
}

/// How far the service has got in one partition of its input.
#[derive(Clone, Debug, Default)]
pub struct PartitionProgress {
    /// The offset after the last committed input.
    pub end: i64,
    pub committed: i64,
    /// Where the latest process to take the partition has started to fetch.
    resumed_at: i64,
    /// The instance that fetches the partition, and the offset after what it has received.
    pub position: Option<(usize, i64)>,
    /// The highest position and the highest commit so far. Reaching them again is no progress.
    furthest: (i64, i64),
}

impl PartitionProgress {
    /// Returns the offset below which the service will not process input again.
    pub fn passed(&self) -> i64 {
        self.committed.max(self.resumed_at)
    }

    /// Returns whether an offset is passed, or is the last and has been committed as itself instead of plus one.
    pub fn has_nearly_passed(&self, offset: i64) -> bool {
        offset < self.passed() || (offset == self.end - 1 && offset == self.committed)
    }

    pub fn is_delivered(&self) -> bool {
        self.position.map_or(self.committed, |(_, offset)| offset) >= self.end
    }
}

#[derive(Clone, Debug, Default)]
pub struct Journal {
    pub entries: Vec<Entry>,
    /// The ids of all input, including what is not written yet.
    pub ids: SortedSet<String>,
    pub aborted: SortedSet<String>,
    pub written: SortedMap<String, WrittenInput>,
    pub partitions: SortedMap<PartitionName, PartitionProgress>,
    pub instances: SortedMap<usize, InstanceStatus>,
    /// When the service has first received each input, and how often.
    pub deliveries: SortedMap<String, (Duration, u32)>,
    /// The topics and ids that have been in a Produce request.
    produced: SortedSet<(Arc<str>, String)>,
    /// When the service last did anything about its input.
    pub active_at: Duration,
    /// When it last did something that it had not done before.
    pub progressed_at: Duration,
    /// Whether a request has had no response for [`crate::oracle::OVERDUE_AFTER`].
    pub had_overdue_request: bool,
}

impl Journal {
    pub fn add(&mut self, at: Duration, process: Process, what: EntryKind) -> usize {
        if !matches!(what, EntryKind::Exchange(Exchange { kind: ExchangeKind::Incidental, .. })) {
            self.active_at = at;
        }
        self.entries.push(Entry { at, process, what });
        self.entries.len() - 1
    }

    pub fn note(&mut self, at: Duration, text: String) {
        self.add(at, Process::default(), EntryKind::Note(text));
    }

    /// Records that a request has left the proxy, which becomes the time of its entry.
    pub fn forward(&mut self, at: Duration, entry: usize) {
        self.entries[entry].at = at;
        self.exchange_mut(entry).into_iter().for_each(|exchange| exchange.fate = Fate::Sent);
    }

    pub fn exchange_mut(&mut self, entry: usize) -> Option<&mut Exchange> {
        if let EntryKind::Exchange(exchange) = &mut self.entries[entry].what { Some(exchange) } else { None }
    }

    pub fn progress(&mut self, at: Duration) {
        (self.active_at, self.progressed_at) = (at, at);
    }

    pub fn instance(&mut self, instance: usize) -> &mut InstanceStatus {
        self.instances.entry(instance).or_default()
    }

    pub fn process_of(&self, instance: usize) -> Process {
        Process { instance, incarnation: self.instances.get(&instance).map_or(0, |status| status.incarnation) }
    }

    pub fn is_alive(&self, process: Process) -> bool {
        self.instances.get(&process.instance).is_some_and(|it| it.is_running && it.incarnation == process.incarnation)
    }

    pub fn start(&mut self, at: Duration, instance: usize) {
        let status = self.instance(instance);
        *status = InstanceStatus { incarnation: status.incarnation + 1, is_running: true, ..InstanceStatus::default() };
        self.add(at, self.process_of(instance), EntryKind::Started);
    }

    /// Records that an instance may no longer own its partitions.
    pub fn release(&mut self, instance: usize) {
        let status = self.instance(instance);
        (status.has_fetched, status.joined_at) = (false, None);
        for partition in self.partitions.values_mut() {
            partition.position.take_if(|(owner, _)| *owner == instance);
        }
    }

    /// Returns the ids of the inputs in a record. A service without an input topic may make up its records, which are
    /// then named by their values.
    pub fn ids_in(&self, key: Option<&[u8]>, value: Option<&[u8]>, headers: &[RecordHeader]) -> Vec<String> {
        let found = input::scan_record(key, value, headers).into_iter();
        let known: Vec<String> = found.filter(|id| self.ids.contains(id) || self.aborted.contains(id)).collect();
        match value {
            Some(value) if known.is_empty() && self.partitions.is_empty() => vec![input::name_of_value(value)],
            _ => known,
        }
    }

    pub fn write(&mut self, input: WrittenInput) {
        let partition = self.partitions.entry(input.tp()).or_default();
        partition.end = partition.end.max(input.offset + 1);
        self.progress(input.at);
        self.written.insert(input.record.id.clone(), input);
    }

    /// Records that a process asks for the input from this offset, or has received it up to there.
    pub fn fetch(&mut self, at: Duration, process: Process, tp: &PartitionName, offset: i64) {
        if !self.partitions.contains_key(tp) {
            return;
        }
        let status = self.instance(process.instance);
        let is_first = status.fetched.insert(tp.clone());
        status.has_fetched = true;
        let partition = self.partitions.get_mut(tp).expect("checked above");
        partition.position = Some((process.instance, offset));
        if is_first {
            partition.resumed_at = offset;
        }
        if offset > partition.furthest.0 {
            partition.furthest.0 = offset;
            self.progress(at);
        }
        if is_first {
            self.add(at, process, EntryKind::FetchesFrom(tp.clone(), offset));
        }
    }

    pub fn deliver(&mut self, at: Duration, process: Process, parts: &[Part]) {
        for part in parts {
            self.fetch(at, process, &part.tp, part.offset);
            for id in part.ids.iter().filter(|id| self.ids.contains(*id)) {
                self.deliveries.entry(id.clone()).or_insert((at, 0)).1 += 1;
            }
        }
    }

    /// Returns whether any of the records is the first with its id in its topic.
    pub fn produce(&mut self, at: Duration, parts: &[Part]) -> bool {
        let before = self.produced.len();
        self.produced
            .extend(parts.iter().flat_map(|part| part.ids.iter().map(|id| (part.tp.topic.clone(), id.clone()))));
        let is_new = self.produced.len() > before;
        if is_new {
            self.progress(at);
        }
        is_new
    }

    pub fn has_committed(&self) -> bool {
        self.partitions.values().any(|partition| partition.committed > 0)
    }

    pub fn has_had_fault(&self) -> bool {
        self.entries.iter().any(|entry| matches!(entry.what, EntryKind::Fault(_)))
    }

    pub fn commit(&mut self, at: Duration, tp: &PartitionName, offset: i64) {
        let Some(partition) = self.partitions.get_mut(tp) else { return };
        partition.committed = offset;
        if offset > partition.furthest.1 {
            partition.furthest.1 = offset;
            self.progress(at);
        }
    }

    /// Returns how often the service had the chance to process an input.
    pub fn chances(&self, id: &str) -> u32 {
        match self.partitions.is_empty() {
            true => self.instances.values().map(|status| status.incarnation).sum(),
            false => self.deliveries.get(id).map_or(0, |(_, count)| *count),
        }
    }

    /// Returns whether the service will not process an input again.
    pub fn has_passed(&self, id: &str) -> bool {
        match self.written.get(id) {
            Some(input) => input.offset < self.partitions[&input.tp()].passed(),
            None => self.partitions.is_empty() && self.has_passed_all(),
        }
    }

    pub fn has_passed_all(&self) -> bool {
        match self.partitions.is_empty() {
            true => self.instances.values().all(|status| status.is_finished),
            false => self.is_all_written() && self.partitions.values().all(|it| it.passed() >= it.end),
        }
    }

    fn is_all_written(&self) -> bool {
        self.partitions.is_empty() || self.written.len() == self.ids.len()
    }

    fn is_each_instance_at_work(&self, now: Duration, assignment_wait: Duration) -> bool {
        let is_spare = |status: &InstanceStatus| status.joined_at.is_some_and(|at| now >= at + assignment_wait);
        let is_ready = |status: &InstanceStatus| self.partitions.is_empty() || status.has_fetched || is_spare(status);
        self.instances.values().all(|status| status.is_finished || (status.is_running && is_ready(status)))
    }

    /// Returns whether the input can start: the service fetches each of its partitions, and no rebalance is due.
    pub fn is_ready(&self, now: Duration) -> bool {
        self.is_each_instance_at_work(now, FIRST_ASSIGNMENT_WAIT)
            && self.partitions.values().all(|it| it.position.is_some())
    }

    /// Returns whether all instances are at work, and have received all input.
    pub fn is_caught_up(&self, now: Duration) -> bool {
        self.is_each_instance_at_work(now, ASSIGNMENT_WAIT)
            && self.is_all_written()
            && self.partitions.values().all(PartitionProgress::is_delivered)
    }

    pub fn exchanges(&self) -> impl DoubleEndedIterator<Item = (&Entry, &Exchange)> {
        self.entries.iter().filter_map(|entry| match &entry.what {
            EntryKind::Exchange(exchange) => Some((entry, exchange)),
            _ => None,
        })
    }

    /// Returns the Produce requests that carry an id.
    pub fn writes_of<'a>(
        &'a self,
        id: &'a str,
    ) -> impl DoubleEndedIterator<Item = (&'a Entry, &'a Exchange, &'a Part)> {
        let writes = self.exchanges().filter(|(_, exchange)| exchange.api.key == api::PRODUCE);
        writes.filter_map(move |(entry, exchange)| Some((entry, exchange, exchange.part_with(id)?)))
    }

    /// Returns whether a running process has failed to write an output, and so may be waiting to try again.
    pub fn may_retry(&self, id: &str) -> bool {
        let last = self.writes_of(id).next_back();
        last.is_some_and(|(entry, exchange, part)| self.is_alive(entry.process) && !exchange.has_accepted(part))
    }
}

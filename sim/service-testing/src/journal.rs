//! Pure. What the proxy has seen a service do: its processes, its requests, and how far it has got in its input.
//!
//! All times are on the harness's clock.

mod calls;
mod exposure;
mod made_ids;
mod outbox;
mod relays;
mod shares;
mod submissions;

pub use outbox::RowState;
pub use relays::RelayReader;
pub use submissions::Submission;

pub use calls::Call;

use crate::{
    gateway::Exit,
    input::{self, InputRecord},
    made_ids::MadeIds,
    record_schemas::{RecordContents, RunSchemas},
};
use client::PartitionName;
use collections::{SortedMap, SortedSet};
use protocol::{
    api::{self, Api},
    error_code::ErrorCode,
    ids::{PartitionIndex, ProducerEpoch, ProducerId, Sequence},
    share::AcknowledgeType,
};
use scenario::{CallApi, Peer};
use std::{sync::Arc, time::Duration};

/// A member that fetches nothing for this long after it has joined has no partitions.
const ASSIGNMENT_WAIT: Duration = Duration::from_secs(2);
/// How long the timeline waits for an instance without partitions. A cooperative rebalance takes two heartbeats.
const FIRST_ASSIGNMENT_WAIT: Duration = Duration::from_secs(8);
/// Each sample reads the whole journal.
const WAIT_SAMPLES: usize = 100;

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
    /// A fault has met a message of this API, with this effect: `is delayed`.
    Hit(String, String),
    /// The process has begun to fetch a partition, or has gone back below the committed offset.
    FetchesFrom {
        tp: PartitionName,
        offset: i64,
        /// `None` if a group has no offset.
        committed: Option<i64>,
    },
    Exchange(Exchange),
    Call(Call),
}

/// A request that matters to the fate of records.
#[derive(Clone, Debug)]
pub struct Exchange {
    pub api: &'static Api,
    pub parts: Vec<Part>,
    pub kind: ExchangeKind,
    pub stage: ExchangeStage,
    /// The first error in the response.
    pub error: Option<ErrorCode>,
    /// Whether a fault has met the request or its response.
    pub is_hit: bool,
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
    /// The acknowledgements in a ShareAcknowledge or a ShareFetch request.
    Acknowledgements,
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
pub enum ExchangeStage {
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
    /// The offset to commit, or the one after the fetched or the accepted records.
    pub offset: i64,
    pub error: Option<ErrorCode>,
    /// What a broker recognizes the retry of an idempotent write by.
    pub sequence: Option<(ProducerId, ProducerEpoch, Sequence)>,
    /// How often a share group has acquired the fetched records.
    pub delivery_count: Option<i64>,
    pub acknowledgement: Option<AcknowledgeType>,
}

impl Part {
    pub fn new(tp: PartitionName, ids: Vec<String>, offset: i64) -> Self {
        Self { tp, ids, offset, error: None, sequence: None, delivery_count: None, acknowledgement: None }
    }
}

impl Exchange {
    pub fn new(api: &'static Api, kind: ExchangeKind, parts: Vec<Part>) -> Self {
        Self { api, parts, kind, stage: ExchangeStage::Held, error: None, is_hit: false }
    }

    pub fn part_with(&self, id: &str) -> Option<&Part> {
        self.parts.iter().find(|part| part.ids.iter().any(|own| own == id))
    }

    /// Returns whether the broker has accepted a part of the request, or would not say.
    pub fn has_accepted(&self, part: &Part) -> bool {
        let is_silent = matches!(self.kind, ExchangeKind::Write { acks: 0, .. }) && self.stage == ExchangeStage::Sent;
        part.error.is_none() && (is_silent || matches!(self.stage, ExchangeStage::Answered | ExchangeStage::Delivered))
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
    /// Whether it has yet to open the port on which it takes its input.
    pub lacks_listener: bool,
    /// Whether it has yet to connect to a database, where its input is.
    pub lacks_database: bool,
    /// Whether it has fetched input since it last joined its group.
    pub has_fetched: bool,
    pub joined_at: Option<Duration>,
    /// The partitions that this incarnation has ever fetched, and whether it has since it last joined its group.
    fetched: SortedMap<PartitionName, bool>,
}

/// How far the service has got in one partition of its input.
#[derive(Clone, Debug, Default)]
pub struct PartitionProgress {
    /// The offset after the last committed input.
    pub end: i64,
    /// The committed offset of each group that reads the partition, and the process that has last used the group.
    groups: SortedMap<String, (i64, Process)>,
    /// The most groups that one process has used.
    groups_max: usize,
    /// Whether a process has used another group than its predecessor.
    pub has_replaced_group: bool,
    /// The lowest offset that has been fetched since the latest process took the partition.
    resumed_at: i64,
    /// The instance that fetches the partition, and the offset after what it has received.
    pub position: Option<(usize, i64)>,
    /// The highest position and the highest commit so far. Reaching them again is no progress.
    furthest: (i64, i64),
    /// Whether a share group reads it. Such a group has no position.
    pub is_shared: bool,
    /// The id at each offset that a ShareFetch has returned.
    pub acquired: SortedMap<i64, String>,
}

impl PartitionProgress {
    /// Returns the offset that all groups have committed. Nothing shows which of them an output depends on.
    pub fn committed(&self) -> i64 {
        self.groups.values().map(|(offset, _)| *offset).min().unwrap_or(0)
    }

    pub fn has_group(&self) -> bool {
        !self.groups.is_empty()
    }

    pub fn committed_by(&self, group: &str) -> i64 {
        self.groups.get(group).map_or(0, |(offset, _)| *offset)
    }

    /// Returns the offset below which the service will not process input again. A Fetch names no group, so it shows that
    /// only if there is no second one.
    pub fn passed(&self) -> i64 {
        self.committed().max(if self.groups.len() > 1 || self.is_shared { 0 } else { self.resumed_at })
    }

    /// Returns whether an offset is passed, or is the last and has been committed as itself instead of plus one.
    pub fn has_nearly_passed(&self, offset: i64) -> bool {
        offset < self.passed() || (offset == self.end - 1 && offset == self.committed())
    }

    pub fn is_read(&self) -> bool {
        self.position.is_some() || self.is_shared
    }

    /// Returns whether no input is left to fetch. A share group delivers each record again until that is finished.
    pub fn is_delivered(&self) -> bool {
        self.position.filter(|_| !self.is_shared).map_or(self.committed(), |(_, offset)| offset) >= self.end
    }
}

#[derive(Clone, Debug, Default)]
pub struct Journal {
    pub entries: Vec<Entry>,
    /// The ids of the input of all rounds so far, including what is not written yet.
    pub ids: SortedSet<String>,
    /// The lowest id that no earlier round has had.
    pub first_id_of_round: String,
    pub round_began_at: Duration,
    /// How long the service has been busy with its first start.
    pub start_time: Duration,
    pub aborted: SortedSet<String>,
    pub made_ids: MadeIds,
    /// Whether an output has had one of gregor's ids.
    pub passes_ids_on: bool,
    pub schemas: RunSchemas,
    pub written: SortedMap<String, WrittenInput>,
    /// Whether the input is submitted one record at a time, and is not `written` to topics.
    pub takes_submissions: bool,
    pub submissions: SortedMap<String, Submission>,
    pub partitions: SortedMap<PartitionName, PartitionProgress>,
    /// The other partitions that the service reads in a group, with the offset that it has last sent to commit.
    pub relays: SortedMap<PartitionName, i64>,
    /// In the order of their first Fetch.
    pub relay_readers: Vec<RelayReader>,
    pub instances: SortedMap<usize, InstanceStatus>,
    /// When the service has first received each input, and how often.
    pub deliveries: SortedMap<String, (Duration, u32)>,
    /// The topics and ids that have been in a Produce request.
    produced: SortedSet<(Arc<str>, String)>,
    /// The processes that have made each kind of call with each id.
    callers: SortedMap<(CallApi, String), SortedSet<Process>>,
    /// Whether the service has sent a request that may claim the rows of a database.
    claims_rows: bool,
    /// Whether a database has returned an id to a request without it.
    pub reads_outbox: bool,
    /// How often it has read each table before its first input, as a periodic job does that starts with the service.
    reads_at_start: SortedMap<(Peer, String), u32>,
    /// Whether this round has lacked an output that may still come from a row in a database.
    pub expects_row: bool,
    /// When the service last did anything about its input.
    pub active_at: Duration,
    /// When it last did something that it had not done before.
    pub progressed_at: Duration,
    /// Whether a request has had no response for [`crate::oracle::OVERDUE_AFTER`].
    pub had_overdue_request: bool,
    /// When gregor has last restarted a process that had stopped working, after an error that allows it.
    pub restarted_at: Option<Duration>,
    /// How much longer than usual the service may make no progress: the time that it takes to start.
    pub grace: Duration,
    /// The end of the latest outage. The service need make no progress before that.
    pub outage_ends_at: Duration,
    /// When a fault last began or ended, or gregor last restarted a process.
    pub disturbed_at: Duration,
    /// The groups to which gregor has given offsets.
    pub groups_with_offsets: SortedSet<String>,
    pub share_groups: SortedSet<String>,
    /// How long they lock a record.
    pub lock_duration: Duration,
    /// Whether it has fetched its input with `read_uncommitted`.
    pub reads_uncommitted: bool,
    /// When its effects, or the result of its check, were last seen to change.
    pub effects_changed_at: Option<Duration>,
}

impl Journal {
    pub fn add(&mut self, at: Duration, process: Process, what: EntryKind) -> usize {
        if !matches!(what, EntryKind::Exchange(Exchange { kind: ExchangeKind::Incidental, .. }) | EntryKind::Call(_)) {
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
        if let Some(exchange) = self.exchange_mut(entry) {
            exchange.stage = ExchangeStage::Sent;
        }
    }

    pub fn exchange_mut(&mut self, entry: usize) -> Option<&mut Exchange> {
        if let EntryKind::Exchange(exchange) = &mut self.entries[entry].what { Some(exchange) } else { None }
    }

    pub fn progress(&mut self, at: Duration) {
        self.active_at = at;
        self.progressed_at = at;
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
        status.has_fetched = false;
        status.joined_at = None;
        for is_current in status.fetched.values_mut() {
            *is_current = false;
        }
        for partition in self.partitions.values_mut() {
            partition.position.take_if(|(owner, _)| *owner == instance);
        }
    }

    /// Returns the ids of the inputs in a record. A service without an input topic may make up its records, which are
    /// then named by their values.
    pub fn ids_in(&self, contents: &RecordContents, value: Option<&[u8]>) -> Vec<String> {
        let found = contents.ids.iter();
        let known: Vec<String> =
            found.filter(|id| self.ids.contains(*id) || self.aborted.contains(*id)).cloned().collect();
        match contents.value.as_deref().map(str::as_bytes).or(value) {
            Some(value) if known.is_empty() && self.reads_file() => vec![input::name_of_value(value)],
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
        let earlier = status.fetched.insert(tp.clone(), true);
        status.has_fetched = true;
        let partition = self.partitions.get_mut(tp).expect("checked above");
        let position = partition.position.replace((process.instance, offset));
        let committed = partition.committed();
        let rewinds = offset < committed && position.is_some_and(|(_, position)| position >= committed);
        // A process that has not asked for its group's offsets reads for another purpose.
        let resumes = earlier.is_none() && partition.groups.values().all(|(_, user)| *user == process);
        partition.resumed_at = if resumes { offset } else { partition.resumed_at.min(offset) };
        let is_given = |group| self.groups_with_offsets.contains(group);
        let has_offset = committed > 0 || (!partition.groups.is_empty() && partition.groups.keys().all(is_given));
        if offset > partition.furthest.0 {
            partition.furthest.0 = offset;
            self.progress(at);
        }
        if earlier != Some(true) || rewinds {
            self.add(
                at,
                process,
                EntryKind::FetchesFrom { tp: tp.clone(), offset, committed: has_offset.then_some(committed) },
            );
        }
    }

    pub fn deliver(&mut self, at: Duration, process: Process, parts: &[Part]) {
        for part in parts {
            match part.delivery_count {
                // The delivery limit bounds this progress, unless leaders keep changing.
                Some(_) => self.progress(at),
                None => self.fetch(at, process, &part.tp, part.offset),
            }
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
        self.partitions.values().any(|partition| partition.committed() > 0)
    }

    pub fn has_had_fault(&self) -> bool {
        self.entries.iter().any(|entry| matches!(entry.what, EntryKind::Fault(_)))
    }

    /// Returns how often a process has exited since the last progress and the last fault.
    pub fn exits_without_progress(&self) -> usize {
        let since = self.progressed_at.max(self.faults_end_at());
        self.entries.iter().filter(|entry| entry.at > since && matches!(entry.what, EntryKind::Exited(_))).count()
    }

    /// Returns whether a restart has not helped the service.
    pub fn keeps_exiting(&self) -> bool {
        self.exits_without_progress() > 1
    }

    /// Records that a fault has met a message, which has this entry if it concerns the input.
    pub fn hit(&mut self, at: Duration, process: Process, (api, entry): (&'static Api, Option<usize>), effect: String) {
        if let Some(exchange) = entry.and_then(|entry| self.exchange_mut(entry)) {
            exchange.is_hit = true;
        }
        self.add(at, process, EntryKind::Hit(api.name.into(), effect));
    }

    /// Records that a process reads a partition for a group. Once it uses as many groups as its predecessor, they replace
    /// those, because a service may make up a group at each start.
    pub fn use_group(&mut self, process: Process, group: &str, tp: &PartitionName) {
        let Some(PartitionProgress { groups, groups_max, has_replaced_group, .. }) = self.partitions.get_mut(tp) else {
            self.relays.entry(tp.clone()).or_default();
            return;
        };
        groups.entry(group.to_owned()).or_insert((0, process)).1 = process;
        let own = groups.values().filter(|(_, user)| *user == process).count();
        if own >= *groups_max {
            *groups_max = own;
            let before = groups.len();
            groups.retain(|_, (_, user)| user.instance != process.instance || *user == process);
            *has_replaced_group |= groups.len() < before;
        }
    }

    /// Leaves out the groups that have never committed, if another has. Returns whether there were any.
    pub fn forget_groups_without_commits(&mut self) -> bool {
        let is_mixed = |it: &&mut PartitionProgress| it.committed() == 0 && it.furthest.1 > 0 && it.groups.len() > 1;
        let mixed = self.partitions.values_mut().filter(is_mixed);
        mixed.map(|partition| partition.groups.retain(|_, (offset, _)| *offset > 0)).count() > 0
    }

    pub fn commit(&mut self, at: Duration, process: Process, group: &str, Part { tp, offset, .. }: &Part) {
        self.use_group(process, group, tp);
        let Some(partition) = self.partitions.get_mut(tp) else { return };
        partition.groups.insert(group.to_owned(), (*offset, process));
        if *offset > partition.furthest.1 {
            partition.furthest.1 = *offset;
            self.progress(at);
        }
    }

    /// Returns how often the service had the chance to process an input.
    pub fn chances(&self, id: &str) -> u32 {
        match self.reads_file() {
            true => self.instances.values().map(|status| status.incarnation).sum(),
            false => self.deliveries.get(id).map_or(0, |(_, count)| {
                // Each further group has a delivery of its own.
                let groups = self.written.get(id).map_or(1, |input| self.partitions[&input.tp()].groups.len() as u32);
                count.saturating_sub(groups.saturating_sub(1)).max(1)
            }),
        }
    }

    /// Returns whether the service will not process an input again.
    pub fn has_passed(&self, id: &str) -> bool {
        match self.written.get(id) {
            Some(input) => input.offset < self.partitions[&input.tp()].passed(),
            None if self.reads_file() => self.has_passed_all(),
            None => self.submissions.contains_key(id),
        }
    }

    pub fn has_passed_all(&self) -> bool {
        match self.reads_file() {
            true => self.instances.values().all(|status| status.is_finished),
            false => self.is_all_written() && self.partitions.values().all(|it| it.passed() >= it.end),
        }
    }

    fn is_all_written(&self) -> bool {
        self.reads_file() || self.written.len() + self.submissions.len() == self.ids.len()
    }

    fn is_each_instance_at_work(&self, now: Duration, assignment_wait: Duration) -> bool {
        let is_spare = |status: &InstanceStatus| status.joined_at.is_some_and(|at| now >= at + assignment_wait);
        let is_ready = |status: &InstanceStatus| self.partitions.is_empty() || status.has_fetched || is_spare(status);
        let has_started =
            |status: &InstanceStatus| status.is_running && !status.lacks_listener && !status.lacks_database;
        self.instances.values().all(|status| status.is_finished || (has_started(status) && is_ready(status)))
    }

    /// Returns whether the input can start: the service fetches each of its partitions, and no rebalance is due.
    pub fn is_ready(&self, now: Duration) -> bool {
        let has_second_group = self.partitions.values().any(|partition| partition.groups.len() > 1);
        // A service that takes submissions may still be connecting, or joining a group for a topic of its own.
        let may_be_starting = has_second_group || (self.takes_submissions && self.deliveries.is_empty());
        self.is_each_instance_at_work(now, FIRST_ASSIGNMENT_WAIT)
            && (!may_be_starting || now >= self.active_at + ASSIGNMENT_WAIT)
            && self.partitions.values().all(PartitionProgress::is_read)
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

    /// Returns the first commit that has passed an input, or the last acknowledgement that has finished it. One without a
    /// response may have taken effect too.
    pub fn commit_of(&self, id: &str) -> Option<&Entry> {
        let input = self.written.get(id)?;
        let passes = |part: &Part| part.tp == input.tp() && part.offset > input.offset && part.error.is_none();
        let commits =
            |it: &Exchange| matches!(it.kind, ExchangeKind::Offsets { .. }) && it.stage != ExchangeStage::Held;
        let finishes = |it: &Exchange| it.parts.iter().any(|part| part.finishes(id) && it.may_have_stored(part));
        let commit = self.exchanges().find(|(_, it)| commits(it) && it.parts.iter().any(passes));
        commit.or_else(|| self.exchanges().rfind(|(_, it)| finishes(it))).map(|(entry, _)| entry)
    }

    /// Returns how long a run must wait, by how far the outputs and the commits of this one are apart. The margin is
    /// larger for a late output, because a periodic job may have come early, and nothing else shows that it is due.
    pub fn wait_needed(&self, outputs: &[String]) -> Duration {
        let of_input = |id: &String| {
            let mut writes = self.writes_of(id).filter(|(.., part)| outputs.iter().any(|it| **it == *part.tp.topic));
            let produced_at = writes.next_back().map(|(entry, ..)| entry.at);
            let written_at = produced_at.max(self.last_webhook_call_at(id)).or(Some(self.deliveries.get(id)?.0))?;
            let committed_at = self.finished_at(id)?;
            Some((2 * written_at.saturating_sub(committed_at)).max(committed_at.saturating_sub(written_at) * 5 / 4))
        };
        let last_commit = self.ids.last().and_then(|id| self.finished_at(id));
        let of_effects = self.effects_changed_at.zip(last_commit).map(|(at, commit)| 2 * at.saturating_sub(commit));
        let sample = self.ids.iter().step_by(self.ids.len() / WAIT_SAMPLES + 1);
        sample.filter_map(of_input).chain(of_effects).max().unwrap_or_default()
    }

    /// Returns whether the service uses a group, and has not committed yet.
    pub fn lacks_first_commit(&self) -> bool {
        self.partitions.values().any(PartitionProgress::has_group) && !self.has_committed()
    }

    /// Returns whether an input waits in a topic that the service both writes and reads, such as one for retries.
    pub fn is_relayed(&self, id: &str) -> bool {
        self.writes_of(id).any(|(_, exchange, part)| {
            exchange.has_accepted(part) && self.relays.get(&part.tp).is_some_and(|committed| *committed < part.offset)
        })
    }

    /// Returns how long a running process may wait before it retries the write of an id: twice its last pause.
    pub fn next_backoff(&self, id: &str) -> Duration {
        let mut writes = self.writes_of(id).filter(|(entry, ..)| self.is_alive(entry.process));
        match (writes.next_back(), writes.next_back()) {
            (Some((last, exchange, part)), Some((previous, ..))) if !exchange.has_accepted(part) => {
                2 * last.at.saturating_sub(previous.at)
            }
            _ => self.next_call_backoff(id),
        }
    }
}

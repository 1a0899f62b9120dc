//! Pure. Reads a service's messages: counts them for the conditions of the timeline, and enters them in the journal.

mod shares;

use crate::{
    input::{self, ID_HEADER},
    journal::{EntryKind, Exchange, ExchangeKind, ExchangeStage, Journal, Part, Process},
    made_ids::values,
};
use client::PartitionName;
use collections::{SortedMap, SortedSet};
use protocol::{
    api::{self, Api, ApiKey},
    error_code::ErrorCode,
    ids::PartitionIndex,
    record_batch::{self, BatchHeader, Record},
    tree::{Struct, Value},
};
use proxy::{
    Direction,
    subjects::{Subjects, TRANSACTIONAL_ID, TopicNames, partition_structs},
};
use scenario::{Scenario, condition::Measure};
use sim::external::ServiceProfile;
use std::time::Duration;

/// The most bytes that a batch may decompress to.
const BATCH_BYTES_MAX: usize = 64 << 20;
/// The timestamp with which ListOffsets asks for the end of a partition.
const LATEST: i64 = -1;
const INCIDENTAL: [ApiKey; 6] = [
    api::FIND_COORDINATOR,
    api::SYNC_GROUP,
    api::OFFSET_FETCH,
    api::INIT_PRODUCER_ID,
    api::ADD_PARTITIONS_TO_TXN,
    api::ADD_OFFSETS_TO_TXN,
];
/// The number of Produce requests whose partitions the profile has.
const PROFILED_REQUESTS: usize = 3;

/// A message of a service, and who has sent or will receive it.
#[derive(Clone, Copy)]
pub struct Message<'a> {
    pub at: Duration,
    pub process: Process,
    pub api: &'static Api,
    pub body: &'a Struct,
    pub names: &'a TopicNames,
}

/// What is remembered of a request until its response.
#[derive(Clone, Debug, Default)]
pub struct RequestNote {
    /// Its index in the journal, if it concerns the input.
    pub entry: Option<usize>,
    pub is_incidental: bool,
    /// Whether it is a write or a commit that has nothing to do with the input, such as a metric. It must not use up a
    /// fault.
    pub is_unrelated: bool,
    group: Option<String>,
    transactional_id: Option<String>,
    /// Where a Fetch starts in each partition of the input.
    fetch_offsets: SortedMap<PartitionName, i64>,
}

#[derive(Default)]
pub struct Traffic {
    outputs: Vec<String>,
    /// Whether the isolation level of the service's share groups is `read_committed`.
    shares_committed: bool,
    conditions: Vec<Measure>,
    /// The number of requests (`true`) or responses of each API, and the instance of the latest.
    counts: SortedMap<(bool, ApiKey), (u64, usize)>,
    carried: SortedSet<(ApiKey, String)>,
    /// What is added to the number of an input in a condition of this round.
    number_before: u32,
    /// Where the input of the earlier rounds ends in each partition.
    earlier_ends: SortedMap<PartitionName, i64>,
    /// The offsets in each open transaction that concerns the input, with their groups.
    open_transactions: SortedMap<String, Vec<(String, Part)>>,
    /// The groups and member ids of each instance.
    pub members: SortedMap<usize, SortedSet<(String, String)>>,
    /// The instance that has last initialized each transactional id.
    pub producers: SortedMap<String, usize>,
    pub first_group: Option<String>,
    profile: ServiceProfile,
}

fn text(body: &Struct, names: &[&str]) -> Option<String> {
    body.get(names).and_then(Value::text).filter(|text| !text.is_empty()).map(str::to_owned)
}

fn number(body: &Struct, names: &[&str]) -> Option<i64> {
    body.get(names).and_then(Value::number)
}

fn batches(partition: &Struct) -> Vec<(BatchHeader, Vec<Record>)> {
    let Some(Value::Bytes(bytes)) = partition.get(&["records"]) else { return Vec::new() };
    let decoded = |(header, batch)| (header, record_batch::records(batch, BATCH_BYTES_MAX).unwrap_or_default());
    record_batch::batches(bytes).map_while(Result::ok).map(decoded).collect()
}

fn id_of(record: &Record) -> Option<String> {
    let header = record.headers.iter().rfind(|header| header.key == ID_HEADER)?;
    Some(String::from_utf8_lossy(header.value.as_deref()?).into())
}

impl Message<'_> {
    fn partitions(&self) -> impl Iterator<Item = (PartitionName, &Struct)> {
        let all = partition_structs(self.body, self.names).into_iter();
        all.map(|(topic, index, partition)| (PartitionName::new(&topic, PartitionIndex(index)), partition))
    }

    /// Returns the value of this field in each partition that is no input.
    fn other_offsets(&self, journal: &Journal, field: &str) -> Vec<(PartitionName, i64)> {
        let others = self.partitions().filter(|(tp, _)| !journal.partitions.contains_key(tp));
        others.filter_map(|(tp, partition)| Some((tp, number(partition, &[field])?))).collect()
    }

    /// Returns the partitions of the input that have this field, each with its value as the offset.
    fn input_parts(&self, journal: &Journal, field: &str) -> Vec<Part> {
        let part = |(tp, partition)| Some(Part::new(tp, Vec::new(), number(partition, &[field])?));
        self.partitions().filter(|(tp, _)| journal.partitions.contains_key(tp)).filter_map(part).collect()
    }
}

impl Traffic {
    pub fn new(scenario: &Scenario) -> Self {
        let outputs = scenario.service().map(|service| service.output.clone()).unwrap_or_default();
        let level = scenario.service().and_then(|service| service.group_properties.get("share.isolation.level"));
        let shares_committed = level.is_some_and(|level| level == "read_committed");
        Self {
            outputs,
            shares_committed,
            conditions: scenario.condition_measures().cloned().collect(),
            ..Self::default()
        }
    }

    pub fn begin_round(&mut self, number_before: u32, journal: &Journal) {
        self.counts.clear();
        self.carried.clear();
        self.number_before = number_before;
        self.earlier_ends = journal.partitions.iter().map(|(tp, partition)| (tp.clone(), partition.end)).collect();
    }

    /// Returns whether a commit passes no input of this round. A periodic one may come long after its own round.
    fn is_of_earlier_rounds(&self, commit: &[Part]) -> bool {
        commit.iter().all(|part| self.earlier_ends.get(&part.tp).is_some_and(|end| part.offset <= *end))
    }

    fn is_output(&self, tp: &PartitionName) -> bool {
        self.outputs.iter().any(|output| **output == *tp.topic)
    }

    fn key(measure: &Measure) -> Option<(bool, ApiKey)> {
        let is_request = matches!(measure, Measure::Requests(_) | Measure::Carrying { api: api::PRODUCE, .. });
        Some((is_request, measure.api()?))
    }

    pub fn count(&self, measure: &Measure) -> u64 {
        match measure {
            Measure::Carrying { api, record } => {
                self.carried.contains(&(*api, input::id(self.number_before.saturating_add(*record)))).into()
            }
            _ => Self::key(measure).and_then(|key| self.counts.get(&key)).map_or(0, |(count, _)| *count),
        }
    }

    /// Returns the instance of the latest message that a measure counts.
    pub fn sender(&self, measure: &Measure) -> Option<usize> {
        self.counts.get(&Self::key(measure)?).map(|(_, instance)| *instance)
    }

    pub fn is_awaited(&self, direction: Direction, api: ApiKey) -> bool {
        self.conditions.iter().any(|measure| Self::key(measure) == Some((direction == Direction::Request, api)))
    }

    /// Counts a message, whose records are those of `exchange`.
    pub fn add(&mut self, direction: Direction, api: ApiKey, instance: usize, exchange: Option<&Exchange>) {
        let counted = self.counts.entry((direction == Direction::Request, api)).or_default();
        *counted = (counted.0 + 1, instance);
        let ids = exchange.into_iter().flat_map(|exchange| &exchange.parts).flat_map(|part| &part.ids);
        self.carried.extend(ids.map(|id| (api, id.clone())));
        if (direction, api) == (Direction::Request, api::PRODUCE)
            && self.profile.produced_partitions.len() < PROFILED_REQUESTS
        {
            let mut all = exchange.into_iter().flat_map(|exchange| &exchange.parts).map(|part| &part.tp);
            let output = all.find(|tp| self.is_output(tp));
            self.profile.produced_partitions.push(output.map(|tp| (tp.topic.to_string(), tp.partition.0)));
        }
    }

    pub fn profile(&self, journal: &Journal) -> ServiceProfile {
        let counts = |of_requests| {
            let own = self.counts.iter().filter(|((is_request, _), _)| *is_request == of_requests);
            own.filter_map(|((_, key), (count, _))| Some((api::find(*key)?.name.to_owned(), *count))).collect()
        };
        ServiceProfile {
            requests: counts(true),
            responses: counts(false),
            joins_group: self.first_group.is_some(),
            reads_uncommitted: journal.reads_uncommitted,
            lock_ms: journal.is_shared().then_some(journal.lock_duration.as_millis() as u64),
            start_ms: journal.start_time.as_millis() as u64,
            work_ms: journal.progressed_at.saturating_sub(journal.round_began_at).as_millis() as u64,
            calls: journal.call_profiles(),
            ..self.profile.clone()
        }
    }

    pub fn on_request(&mut self, journal: &mut Journal, request: Message<'_>, subjects: &Subjects) -> RequestNote {
        let Message { at, process, api, body, .. } = request;
        let group = text(body, &["group_id"]);
        let transactional_id = text(body, TRANSACTIONAL_ID);
        let mut note = RequestNote { group, transactional_id, ..RequestNote::default() };
        self.note_member(&note, request);
        if api.key == api::OFFSET_FETCH {
            for (topic, indexes) in &subjects.topics {
                for tp in indexes.iter().map(|index| PartitionName::new(topic, PartitionIndex(*index))) {
                    for group in &subjects.groups {
                        journal.use_group(process, group, &tp);
                    }
                }
            }
        }
        let exchange = match api.key {
            api::FETCH => {
                for (tp, offset) in request.other_offsets(journal, "fetch_offset") {
                    journal.fetch_relay(process, tp, offset);
                }
                for Part { tp, offset, .. } in request.input_parts(journal, "fetch_offset") {
                    journal.reads_uncommitted |= number(body, &["isolation_level"]) != Some(1);
                    journal.fetch(at, process, &tp, offset);
                    note.fetch_offsets.insert(tp, offset);
                }
                None
            }
            api::SHARE_FETCH | api::SHARE_ACKNOWLEDGE => self.read_acknowledgements(journal, request),
            api::PRODUCE => self.read_produce(journal, request),
            api::OFFSET_COMMIT | api::TXN_OFFSET_COMMIT => {
                let generation = number(body, &["generation_id", "generation_id_or_member_epoch"]);
                let parts = request.input_parts(journal, "committed_offset");
                for (tp, offset) in request.other_offsets(journal, "committed_offset") {
                    journal.commit_relay(process, tp, offset);
                }
                let group = note.group.as_deref().unwrap_or_default();
                let is_news = parts.iter().any(|part| part.offset != journal.partitions[&part.tp].committed_by(group));
                is_news.then_some((ExchangeKind::Offsets { is_fenced: generation >= Some(0) }, parts))
            }
            api::END_TXN => {
                let is_open = note.transactional_id.as_ref().is_some_and(|id| self.open_transactions.contains_key(id));
                is_open.then(|| (ExchangeKind::End { commits: number(body, &["committed"]) == Some(1) }, Vec::new()))
            }
            api::LIST_OFFSETS => {
                let mut parts = request.input_parts(journal, "timestamp");
                // A process that fetches only watches its lag.
                parts.retain(|part| part.offset == LATEST && journal.partitions[&part.tp].position.is_none());
                (!parts.is_empty()).then_some((ExchangeKind::ResetToEnd, parts))
            }
            api::JOIN_GROUP | api::LEAVE_GROUP => {
                journal.release(process.instance);
                Some((ExchangeKind::Membership, Vec::new()))
            }
            key => INCIDENTAL.contains(&key).then_some((ExchangeKind::Incidental, Vec::new())),
        };
        note.is_unrelated = exchange.is_none()
            && match api.key {
                api::PRODUCE => !self.outputs.is_empty() && !request.partitions().any(|(tp, _)| self.is_output(&tp)),
                api::OFFSET_COMMIT | api::TXN_OFFSET_COMMIT | api::END_TXN => !journal.reads_file(),
                api::SHARE_ACKNOWLEDGE => true,
                _ => false,
            };
        if let Some((_, parts)) = exchange.as_ref().filter(|_| api.key == api::OFFSET_COMMIT) {
            note.is_unrelated = self.is_of_earlier_rounds(parts);
        }
        if !note.is_unrelated && !self.profile.apis.contains(api.name) {
            self.profile.apis.insert(api.name.to_owned());
        }
        if let Some((kind, parts)) = exchange {
            note.is_incidental = kind == ExchangeKind::Incidental;
            if let Some(id) = note.transactional_id.as_ref().filter(|_| !note.is_incidental) {
                self.open_transactions.entry(id.clone()).or_default();
            }
            note.entry = Some(journal.add(at, process, EntryKind::Exchange(Exchange::new(api, kind, parts))));
        }
        note
    }

    fn read_acknowledgements(&self, journal: &mut Journal, request: Message<'_>) -> Option<(ExchangeKind, Vec<Part>)> {
        let parts = Some(shares::read_request(journal, request)).filter(|parts| !parts.is_empty())?;
        journal.reads_uncommitted |= !self.shares_committed;
        Some((ExchangeKind::Acknowledgements, parts))
    }

    fn read_produce(&self, journal: &mut Journal, request: Message<'_>) -> Option<(ExchangeKind, Vec<Part>)> {
        let mut parts = Vec::new();
        let mut first = None;
        for (tp, partition) in request.partitions() {
            // Without input, any record is named by its value, which must not include logs and metrics.
            if journal.reads_file() && !self.is_output(&tp) {
                continue;
            }
            let mut ids = Vec::new();
            let mut sequence = None;
            let mut count = 0;
            for (header, records) in batches(partition) {
                let own = (header.producer_id, header.producer_epoch, header.base_sequence);
                sequence = sequence.or(header.has_producer_id().then_some(own));
                count += i64::from(header.record_count);
                first.get_or_insert(header);
                for record in &records {
                    ids.extend(self.inputs_of(journal, &tp, record));
                }
            }
            if !ids.is_empty() {
                parts.push(Part { sequence, ..Part::new(tp, ids, count) });
            }
        }
        // A status record may repeat an id for ever.
        let is_work = journal.produce(request.at, &parts)
            || parts.iter().any(|part| self.is_output(&part.tp) || journal.relays.contains_key(&part.tp));
        let acks = number(request.body, &["acks"])?;
        let header = first.filter(|_| is_work)?;
        let is_idempotent = header.has_producer_id();
        let is_transactional = header.is_transactional();
        Some((ExchangeKind::Write { acks, is_idempotent, is_transactional }, parts))
    }

    /// Returns the inputs of a record that the service writes to a partition.
    fn inputs_of(&self, journal: &mut Journal, tp: &PartitionName, record: &Record) -> Vec<String> {
        let Record { key, value, headers, .. } = record;
        let is_output = self.is_output(tp);
        let contents = journal.schemas.read(key.as_deref(), value.as_deref(), headers);
        let ids = journal.ids_in(&contents, value.as_deref());
        if !ids.is_empty() {
            journal.passes_ids_on |= is_output;
            return ids;
        }

        let decoded = contents.value.as_deref().map(str::as_bytes).or(value.as_deref());
        journal.inputs_in_transit(&values::of_record(key.as_deref(), decoded, headers), &tp.topic, is_output)
    }

    fn note_member(&mut self, note: &RequestNote, message: Message<'_>) {
        let joins =
            [api::JOIN_GROUP, api::CONSUMER_GROUP_HEARTBEAT, api::SHARE_GROUP_HEARTBEAT, api::STREAMS_GROUP_HEARTBEAT]
                .contains(&message.api.key);
        if let Some((group, member)) = note.group.clone().zip(text(message.body, &["member_id"])).filter(|_| joins) {
            self.first_group.get_or_insert_with(|| group.clone());
            self.members.entry(message.process.instance).or_default().insert((group, member));
        }
    }

    /// Takes a response that a broker has sent, or that the proxy has made up. A Fetch that returns input gets an entry
    /// in the journal.
    pub fn on_response(
        &mut self,
        journal: &mut Journal,
        note: &mut RequestNote,
        response: Message<'_>,
        error: Option<ErrorCode>,
    ) {
        let Message { at, process, api, .. } = response;
        self.note_member(note, response);
        match (api.key, &note.transactional_id) {
            (api::FETCH, _) => note.entry = add_read(journal, response, read_fetch(note, response)),
            (api::SHARE_FETCH | api::SHARE_ACKNOWLEDGE, _) => {
                if let Some(exchange) = note.entry.and_then(|entry| journal.exchange_mut(entry)) {
                    exchange.stage = ExchangeStage::Answered;
                    exchange.error = error;
                    shares::read_results(exchange, response);
                }
                if api.key == api::SHARE_FETCH {
                    let parts = shares::read_acquired(journal, response);
                    note.entry = add_read(journal, response, parts);
                }
                return;
            }
            (
                api::SYNC_GROUP
                | api::CONSUMER_GROUP_HEARTBEAT
                | api::SHARE_GROUP_HEARTBEAT
                | api::STREAMS_GROUP_HEARTBEAT,
                _,
            ) if error.is_none() => {
                journal.instance(process.instance).joined_at.get_or_insert(at);
            }
            (api::INIT_PRODUCER_ID, Some(id)) if error.is_none() => {
                self.producers.insert(id.clone(), process.instance);
                self.open_transactions.remove(id);
            }
            _ => {}
        }
        let Some(exchange) = note.entry.and_then(|entry| journal.exchange_mut(entry)) else { return };
        exchange.stage = ExchangeStage::Answered;
        exchange.error = error;
        for (tp, partition) in response.partitions() {
            let code = number(partition, &["error_code"]).map(|code| ErrorCode::from_wire(code as i16));
            for part in exchange.parts.iter_mut().filter(|part| part.tp == tp) {
                part.error = code.filter(|it| !it.is_none());
                part.offset += number(partition, &["base_offset"]).unwrap_or(0);
            }
        }
        let group = note.group.clone().unwrap_or_default();
        let accepted = exchange.parts.iter().filter(|part| part.error.is_none());
        let accepted = accepted.map(|part| (group.clone(), part.clone())).collect();
        let committed: Vec<(String, Part)> = match (exchange.kind, &note.transactional_id) {
            (ExchangeKind::Offsets { .. }, None) => accepted,
            (ExchangeKind::Offsets { .. }, Some(id)) => {
                self.open_transactions.entry(id.clone()).or_default().extend(accepted);
                return;
            }
            (ExchangeKind::End { commits }, Some(id)) if error.is_none() => {
                self.open_transactions.remove(id).filter(|_| commits).unwrap_or_default()
            }
            _ => return,
        };
        for (group, part) in &committed {
            journal.commit(at, process, group, part);
        }
    }
}

fn read_fetch(note: &RequestNote, response: Message<'_>) -> Vec<Part> {
    let mut parts = Vec::new();
    for (tp, partition) in response.partitions() {
        let Some(from) = note.fetch_offsets.get(&tp) else { continue };
        let batches = batches(partition);
        let records = batches.iter().flat_map(|(_, records)| records).filter(|record| record.offset.0 >= *from);
        let ids: Vec<String> = records.filter_map(id_of).collect();
        let offset = batches.last().filter(|_| !ids.is_empty()).map(|(header, _)| header.next_offset().0);
        parts.extend(offset.map(|offset| Part::new(tp, ids, offset)));
    }
    parts
}

fn add_read(journal: &mut Journal, response: Message<'_>, parts: Vec<Part>) -> Option<usize> {
    let exchange =
        Exchange { stage: ExchangeStage::Answered, ..Exchange::new(response.api, ExchangeKind::Read, parts) };
    (!exchange.parts.is_empty()).then(|| journal.add(response.at, response.process, EntryKind::Exchange(exchange)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commit_belongs_to_a_round_only_when_it_passes_its_input() {
        let tp = PartitionName::new("in", PartitionIndex(0));
        let mut journal = Journal::default();
        journal.partitions.entry(tp.clone()).or_default().end = 25;
        let mut traffic = Traffic::default();
        traffic.begin_round(25, &journal);

        let is_late = |offset| traffic.is_of_earlier_rounds(&[Part::new(tp.clone(), Vec::new(), offset)]);
        assert!(is_late(25));
        assert!(!is_late(26));
    }
}

//! Reads a range of records from many partitions, one batch at a time, and keeps those that match a filter.
//!
//! It fetches by itself and not with a consumer, to hold only one decoded batch, to pass over a batch that cannot match
//! or cannot be decoded, and to read backwards. A log can only be fetched forwards, so "newest first" reads windows of
//! growing size, each before the previous one. A partition that cannot be read gets a notice, and the others go on.
//! With `read_committed`, it leaves out aborted records, and a partition ends at its first open transaction.
//! It asks for topics by id, so that it never continues at an old offset in a topic that has been recreated.

mod export;
mod isolation;
mod notices;
mod paging;
mod query;
mod ranking;

pub(crate) use export::{Chunks, write_lines};
pub(crate) use isolation::isolated;
pub(crate) use paging::PageStart;
pub(crate) use query::{LIMITS, ScanStart, SearchQuery};
pub(crate) use ranking::{Rank, Ranking};

use crate::{
    monitor::Monitor,
    offsets::{self, EARLIEST, LATEST},
    snapshot::ClusterSnapshot,
    transactions::AbortedTransactions,
};
use administration::{
    changes::explain,
    health::ProbePlan,
    records::{RecordFilter, TextSearch},
    schema_registry::{RecordDecoder, may_have_schema},
};
use bytes::{Buf, Bytes};
use client::{ClientError, Compression, ConsumerRecord, ErrorCode, IsolationLevel, Offset, PartitionName, TopicId};
use collections::{SortedMap, SortedSet};
use futures_util::future::join_all;
use notices::ScanNotices;
use protocol::{
    compression::decompress,
    messages::{
        FetchRequest, FetchResponse, WireBrokerId,
        fetch_request::{FetchPartition, FetchTopic},
        topic_name,
    },
    record_batch::{BatchError, BatchHeader, HEADER_BYTES, Record, RecordViews, batches, check_crc, records},
};
use query::SearchScope;
use runtime::{
    task,
    time::{self, Instant},
};
use std::{collections::VecDeque, ops::Range, sync::Arc, time::Duration};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a partition may fail, as during an election, before it gets a notice. A live tail keeps trying afterwards.
const PATIENCE: Duration = Duration::from_secs(6);
/// A live tail takes a transaction that ends within this time for ordinary traffic, which gets no notice.
const OPEN_PATIENCE: Duration = Duration::from_secs(1);
/// The pause after a round of fetches that got nothing.
const IDLE_PAUSE: Duration = Duration::from_millis(200);
/// The bytes that one round asks of all leaders together, and of one partition.
const ROUND_BYTES: usize = 8 << 20;
const PARTITION_BYTES: i32 = 2 << 20;
/// The most partitions in one fetch, except in a live tail.
const PARTITIONS_PER_FETCH: usize = 64;
/// The most memory that a decoded batch may take.
const BATCH_BYTES_MAX: usize = 32 << 20;
/// The last version of Fetch that names its topics.
pub(crate) const FETCH_VERSION: i16 = 12;
/// The first that has their ids instead. An older broker gets the names.
const FETCH_BY_ID_VERSION: i16 = 13;
const YIELD_INTERVAL: Duration = Duration::from_millis(50);
const WINDOW_GROWTH: i64 = 4;
const WINDOW_MAX: i64 = 1 << 20;

/// The progress in one partition.
#[derive(Debug)]
struct Cursor {
    tp: PartitionName,
    topic_id: TopicId,
    /// The offsets that are being read, and the next one of them.
    window: Range<i64>,
    next: i64,
    /// The offsets from here to the start of the window are read afterwards.
    floor: i64,
    failing_since: Option<Instant>,
}

impl Cursor {
    fn is_done(&self) -> bool {
        self.next >= self.window.end && self.floor >= self.window.start
    }

    fn remaining(&self) -> i64 {
        (self.window.end - self.next).max(0).saturating_add((self.window.start - self.floor).max(0))
    }

    fn finish(&mut self) {
        self.next = self.window.end;
        self.floor = self.window.start;
    }

    /// Returns the offset after which, in the direction of the scan, a new cursor starts, if new records would move that.
    fn origin(&self, start: ScanStart) -> Option<Offset> {
        match start {
            ScanStart::Newest => Some(Offset(self.window.end)),
            ScanStart::Offset(offset) if offset < Offset::ZERO => Some(Offset(self.window.start - 1)),
            ScanStart::Oldest | ScanStart::Offset(_) | ScanStart::Time(_) | ScanStart::Live => None,
        }
    }

    /// Moves on to the previous window, if this one has been read.
    fn turn(&mut self) {
        if self.next >= self.window.end && self.floor < self.window.start {
            let size = (self.window.end - self.window.start).saturating_mul(WINDOW_GROWTH).clamp(1, WINDOW_MAX);
            self.window = (self.window.start - size).max(self.floor)..self.window.start;
            self.next = self.window.start;
        }
    }
}

/// A search in progress, with connections of its own. It must run [`isolated`].
pub(crate) struct Scan {
    monitor: Arc<Monitor>,
    brokers: ProbePlan,
    start: ScanStart,
    isolation: IsolationLevel,
    filter: Option<RecordFilter>,
    /// What the search covers, and its partitions in the snapshot of that time.
    scope: SearchScope,
    known: SortedSet<(PartitionName, TopicId)>,
    scoped_at: i64,
    cursors: Vec<Cursor>,
    yielded_at: Instant,
    /// The batches that are not decoded yet, with the index of their cursor.
    fetched: VecDeque<(usize, Bytes, AbortedTransactions)>,
    /// For the cursors of a live tail that have records behind the last stable offset: that offset, and since when.
    held_since: SortedMap<usize, (i64, Instant)>,
    /// The number of offsets to read at the start.
    total: f64,
    /// Where a scan that counts from the end has started in each partition, as a [`PageStart`] has it.
    pub(crate) origins: Vec<(PartitionName, Offset)>,
    /// Whether the last batch belongs to a transaction that may be open or aborted.
    pub(crate) may_be_uncommitted: bool,
    /// The number of rounds of fetches.
    pub(crate) round: usize,
    /// The number and the stored size of the records that were examined.
    pub(crate) records: u64,
    pub(crate) bytes: u64,
    /// What could not be read, and why.
    pub(crate) notices: ScanNotices,
    pub(crate) decoder: RecordDecoder,
}

impl Scan {
    /// Looks up where each partition starts and ends.
    pub(crate) async fn open(monitor: Arc<Monitor>, query: &SearchQuery) -> Self {
        let cluster = monitor.cluster();
        let isolation = query.isolation;
        let brokers = ProbePlan::new(&monitor.options().client, REQUEST_TIMEOUT);
        let list = |time, isolation| offsets::list(&brokers, &cluster, &query.partitions, time, isolation);
        // The high watermarks come first, so that a transaction that begins meanwhile holds back nothing.
        let written = list(LATEST, IsolationLevel::ReadUncommitted).await;
        let ends = match isolation {
            IsolationLevel::ReadUncommitted => written.clone(),
            IsolationLevel::ReadCommitted => list(LATEST, isolation).await,
        };
        let time = if let ScanStart::Time(time) = query.start { time } else { EARLIEST };
        let starts = list(time, IsolationLevel::ReadUncommitted).await;
        let start = query.start;
        let mut cursors = Vec::new();
        let mut notices = ScanNotices::default();
        for (tp, end) in ends {
            let known_end = cluster.partition(&tp).and_then(|partition| partition.end);
            let (first, end) = match (starts.get(&tp).cloned().unwrap_or(Ok(None)), end, known_end) {
                (Ok(first), Ok(Some(end)), _) => (first.unwrap_or(end).0, end.0),
                (.., Some(end)) if start == ScanStart::Live => (end.0, end.0),
                (Err(reason), ..) | (_, Err(reason), _) => {
                    notices.add(&tp, format!("not read: {reason}"));
                    continue;
                }
                (Ok(_), Ok(None), _) => continue,
            };
            if start != ScanStart::Live && matches!(written.get(&tp), Some(Ok(Some(written))) if written.0 > end) {
                notices.held_back.insert(tp.clone(), end);
            }
            let window = first_window(query, &tp, first..end);
            let floor = if start == ScanStart::Newest { first } else { window.start };
            let topic_id = topic_id_of(&cluster, &tp);
            cursors.push(Cursor { tp, topic_id, next: window.start, window, floor, failing_since: None });
        }
        let total = cursors.iter().map(|cursor| cursor.remaining() as f64).sum();
        let origins = cursors.iter().filter_map(|cursor| Some((cursor.tp.clone(), cursor.origin(start)?))).collect();
        let filter = query.filter.clone();
        let fetched = VecDeque::new();
        let registry = (!query.is_raw).then(|| monitor.options().registry.clone());
        Self {
            monitor,
            brokers,
            start,
            isolation,
            filter,
            scope: query.scope.clone(),
            known: query.partitions.iter().map(|tp| (tp.clone(), topic_id_of(&cluster, tp))).collect(),
            scoped_at: 0,
            cursors,
            yielded_at: time::now(),
            fetched,
            held_since: SortedMap::new(),
            total,
            origins,
            may_be_uncommitted: false,
            round: 0,
            records: 0,
            bytes: 0,
            notices,
            decoder: RecordDecoder::new(registry, cluster.cluster_id.clone()),
        }
    }

    /// Returns the share of the offsets that need not be read any more, from 0 to 1.
    pub(crate) fn progress(&self) -> f64 {
        1.0 - self.cursors.iter().map(|cursor| cursor.remaining() as f64).sum::<f64>() / self.total.max(1.0)
    }

    /// Stops reading a partition, because its remaining records rank below those that are kept. The rest of a window
    /// that is read backwards ranks higher.
    pub(crate) fn satisfy(&mut self, cursor: usize) {
        let cursor = &mut self.cursors[cursor];
        match self.start {
            ScanStart::Newest => cursor.floor = cursor.window.start,
            ScanStart::Oldest | ScanStart::Offset(_) | ScanStart::Time(_) => cursor.finish(),
            ScanStart::Live => {}
        }
    }

    /// Returns the matching records of the next batch, which may be none, and the number of their cursor. Returns
    /// `None` at the end.
    pub(crate) async fn next(&mut self) -> Option<(usize, Vec<ConsumerRecord>)> {
        self.allow_cancellation().await;
        if self.fetched.is_empty() {
            if self.has_ended() {
                return None;
            }
            Box::pin(self.fetch()).await;
        }
        let Some((index, mut bytes, mut aborted)) = self.fetched.pop_front() else { return Some((0, Vec::new())) };
        let tp = self.cursors[index].tp.clone();
        let next = self.cursors[index].next;
        let (header, batch) = match batches(&bytes).next() {
            Some(Ok(batch)) if next < self.cursors[index].window.end => batch,
            Some(Err(error)) => {
                self.notices.add(&tp, format!("the log cannot be decoded from offset {next} on: {error}"));
                let cursor = &mut self.cursors[index];
                cursor.next = cursor.window.end;
                return Some((index, Vec::new()));
            }
            Some(Ok(_)) | None => return Some((index, Vec::new())),
        };
        let wanted = next..self.cursors[index].window.end;
        let decoded = if aborted.pass(&header) { Ok(Vec::new()) } else { self.decode(&header, batch, &wanted) };
        let decoded = decoded.unwrap_or_else(|error| {
            let first = header.base_offset;
            let last = header.last_offset();
            self.notices.add(&tp, format!("the batch with offsets {first} to {last} cannot be decoded: {error}"));
            Vec::new()
        });
        self.cursors[index].next = header.next_offset().0.max(next.saturating_add(1));
        self.may_be_uncommitted = header.is_transactional() && self.isolation == IsolationLevel::ReadUncommitted;
        bytes.advance(header.size());
        self.fetched.push_front((index, bytes, aborted));
        let mut found = Vec::new();
        for record in decoded {
            let record = consumer_record(&tp, &header, record);
            if self.matches(&record) {
                found.push(record);
            }
            self.allow_cancellation().await;
        }
        Some((index, found))
    }

    fn matches(&mut self, record: &ConsumerRecord) -> bool {
        let Some(filter) = &self.filter else { return true };
        let decoded = self.decoder.decode(record);
        filter.matches(&decoded, &mut self.decoder, &mut self.notices.undecoded)
    }

    /// Returns the wanted records of a batch, or none if the batch as a whole cannot match.
    fn decode(&mut self, header: &BatchHeader, batch: &[u8], wanted: &Range<i64>) -> Result<Vec<Record>, BatchError> {
        check_crc(header, batch)?;
        if header.is_control() {
            return Ok(Vec::new());
        }
        let overlap = header.next_offset().0.min(wanted.end).saturating_sub(header.base_offset.0.max(wanted.start));
        let count = overlap.min(header.record_count.into()).max(0).unsigned_abs();
        self.records += count;
        self.bytes += batch.len() as u64 * count / u64::from(header.record_count.unsigned_abs()).max(1);
        if self.filter.as_ref().and_then(RecordFilter::text).is_some_and(|text| cannot_match(text, header, batch)) {
            return Ok(Vec::new());
        }
        let mut decoded = records(batch, BATCH_BYTES_MAX)?;
        decoded.retain(|record| wanted.contains(&record.offset.0));
        Ok(decoded)
    }

    /// A scan can be cancelled only where it waits, so it does from time to time.
    async fn allow_cancellation(&mut self) {
        if self.yielded_at.elapsed() >= YIELD_INTERVAL {
            task::yield_now().await;
            self.yielded_at = time::now();
        }
    }

    fn has_ended(&self) -> bool {
        self.start != ScanStart::Live && self.cursors.iter().all(Cursor::is_done)
    }

    /// Adds the partitions that were created after a live tail had started, also those of a topic that has been
    /// recreated. All their records are new.
    fn add_new_partitions(&mut self, cluster: &ClusterSnapshot) {
        if self.start != ScanStart::Live || self.scoped_at == cluster.at {
            return;
        }
        self.scoped_at = cluster.at;
        for tp in self.scope.partitions(cluster) {
            let topic_id = topic_id_of(cluster, &tp);
            if !self.known.insert((tp.clone(), topic_id)) {
                continue;
            }
            for old in self.cursors.iter_mut().filter(|it| it.tp.topic == tp.topic && it.topic_id != topic_id) {
                if !old.is_done() {
                    old.finish();
                    self.notices.note_recreation(&old.tp);
                }
            }
            self.cursors.push(Cursor { tp, topic_id, window: 0..i64::MAX, next: 0, floor: 0, failing_since: None });
        }
    }

    /// Sends one fetch to each leader. The first partition of each takes turns, because a leader fills them in order.
    async fn fetch(&mut self) {
        let cluster = self.monitor.cluster();
        self.add_new_partitions(&cluster);
        let count = self.cursors.len();
        let mut by_leader: SortedMap<&str, Vec<usize>> = SortedMap::new();
        self.round += 1;
        for index in (self.round..self.round + count).map(|index| index % count) {
            self.cursors[index].turn();
            match (!self.cursors[index].is_done()).then(|| cluster.leader_address(&self.cursors[index].tp)) {
                Some(Ok(address)) => by_leader.entry(address).or_default().push(index),
                Some(Err(reason)) => self.fail(index, &reason, true),
                None => {}
            }
        }
        let bytes = ROUND_BYTES / by_leader.len().max(1);
        let mut requests = Vec::new();
        let mut calls = Vec::new();
        for led in by_leader.values_mut() {
            led.truncate(if self.start == ScanStart::Live { usize::MAX } else { PARTITIONS_PER_FETCH });
            requests.push(self.request(led, bytes));
        }
        for (address, request) in by_leader.keys().zip(&requests) {
            calls.push(Box::pin(self.brokers.call_up_to(FETCH_BY_ID_VERSION, address, request)));
        }
        let responses = join_all(calls).await;
        for (led, response) in by_leader.values().zip(responses) {
            match response.and_then(|it| ClientError::from_code(it.error_code, None).map_or(Ok(it), Err)) {
                Ok(response) => self.receive(led, response),
                Err(error) => {
                    for index in led.iter() {
                        self.fail(*index, &explain(&error), error.is_retriable());
                    }
                }
            }
        }
        if self.fetched.is_empty() && !self.has_ended() {
            time::sleep(IDLE_PAUSE).await;
        }
    }

    fn request(&self, led: &[usize], bytes: usize) -> FetchRequest {
        let mut topics: Vec<FetchTopic> = Vec::new();
        for Cursor { tp, topic_id, next, .. } in led.iter().map(|index| &self.cursors[*index]) {
            let partition = FetchPartition::default().with_partition(tp.partition.0).with_fetch_offset(*next);
            let partition = partition.with_partition_max_bytes(PARTITION_BYTES);
            match topics.last_mut().filter(|topic| *topic.topic.as_str() == *tp.topic) {
                Some(topic) => topic.partitions.push(partition),
                None => {
                    let topic = FetchTopic::default().with_topic(topic_name(&tp.topic)).with_topic_id(topic_id.0);
                    topics.push(topic.with_partitions(vec![partition]));
                }
            }
        }
        let request = FetchRequest::default().with_replica_id(WireBrokerId(-1)).with_session_epoch(-1);
        let request = request.with_isolation_level(i8::from(self.isolation == IsolationLevel::ReadCommitted));
        request.with_max_bytes(bytes as i32).with_topics(topics)
    }

    fn receive(&mut self, led: &[usize], response: FetchResponse) {
        let mut results = SortedMap::new();
        let cursors = led.iter().map(|index| &self.cursors[*index]);
        let names: SortedMap<TopicId, Arc<str>> = cursors.map(|it| (it.topic_id, it.tp.topic.clone())).collect();
        for topic in response.responses {
            let by_id = names.get(&TopicId(topic.topic_id)).filter(|_| topic.topic.is_empty());
            let name = by_id.map_or(topic.topic.as_str(), |name| name);
            for data in topic.partitions {
                let tp = PartitionName::new(name, data.partition_index.into());
                results.insert(tp, data);
            }
        }
        let has_room = response.throttle_time_ms == 0
            && results.values().all(|data| data.records.as_ref().is_none_or(Bytes::is_empty));
        for index in led.iter().copied() {
            let Some(data) = results.remove(&self.cursors[index].tp) else { continue };
            if let Some(error) = ClientError::from_code(data.error_code, None) {
                let has_moved = error.code() == Some(ErrorCode::OffsetOutOfRange);
                if has_moved {
                    self.clamp_to_log(index);
                }
                self.fail(index, &explain(&error), has_moved || error.is_retriable());
                continue;
            }
            let end = match self.isolation {
                IsolationLevel::ReadUncommitted => data.high_watermark,
                IsolationLevel::ReadCommitted => data.last_stable_offset,
            };
            if self.start == ScanStart::Live {
                self.note_held_back(index, Some(end).filter(|end| *end < data.high_watermark));
            }
            let aborted = AbortedTransactions::of(&data);
            let bytes = data.records.unwrap_or_default();
            let cursor = &mut self.cursors[index];
            if bytes.is_empty() && self.start != ScanStart::Live && (has_room || end <= cursor.next) {
                // The high watermark of a new leader is behind for a moment, and offloaded records take time to load.
                let reason = match end <= cursor.next {
                    true => "the log has become shorter since the search began",
                    false => "the leader has more records, but does not return them",
                };
                self.fail(index, reason, true);
                continue;
            }
            cursor.failing_since = None;
            if !bytes.is_empty() {
                self.fetched.push_back((index, bytes, aborted));
            }
        }
    }

    /// Keeps the notice of a live tail up to date. `held_at` is the last stable offset, if records are behind it.
    fn note_held_back(&mut self, index: usize, held_at: Option<i64>) {
        let tp = &self.cursors[index].tp;
        let earlier = self.held_since.remove(&index).filter(|(offset, _)| Some(*offset) == held_at);
        self.notices.held_back.remove(tp);
        if let Some((offset, since)) = earlier.or(held_at.map(|offset| (offset, time::now()))) {
            self.held_since.insert(index, (offset, since));
            if since.elapsed() >= OPEN_PATIENCE {
                self.notices.held_back.insert(tp.clone(), offset);
            }
        }
    }

    /// Moves a cursor into the log, after records were deleted or truncated.
    fn clamp_to_log(&mut self, index: usize) {
        let cluster = self.monitor.cluster();
        let cursor = &mut self.cursors[index];
        if let Some((start, end)) = cluster.partition(&cursor.tp).and_then(|it| it.start.zip(it.end)) {
            cursor.next = cursor.next.min(end.0).max(start.0);
            cursor.floor = cursor.floor.max(start.0);
        }
    }

    fn fail(&mut self, index: usize, reason: &str, is_retriable: bool) {
        let cursor = &mut self.cursors[index];
        if is_retriable && cursor.failing_since.get_or_insert_with(time::now).elapsed() < PATIENCE {
            return;
        }
        if !is_retriable || self.start != ScanStart::Live {
            cursor.finish();
        }
        self.notices.add(&cursor.tp, format!("not read: {reason}"));
    }
}

fn topic_id_of(cluster: &ClusterSnapshot, tp: &PartitionName) -> TopicId {
    cluster.topics.get(&tp.topic).map_or(TopicId::ZERO, |topic| topic.topic_id)
}

/// Returns the offsets of a partition that are read first. `log` starts at the query's time, if it has one.
fn first_window(query: &SearchQuery, tp: &PartitionName, log: Range<i64>) -> Range<i64> {
    match (query.start, query.page.last_listed(tp)) {
        (ScanStart::Live, _) => log.end..i64::MAX,
        (ScanStart::Newest, last) => {
            let end = last.map_or(log.end, |last| last.0.min(log.end));
            // One more record shows that there is a next page.
            (end - query.limit as i64 - 1).max(log.start)..end
        }
        (_, Some(last)) => (last.0 + 1).max(log.start)..log.end,
        (ScanStart::Oldest | ScanStart::Time(_), None) => log,
        (ScanStart::Offset(Offset(offset)), None) => {
            let start = if offset < 0 { log.end.saturating_add(offset) } else { offset };
            start.max(log.start)..log.end
        }
    }
}

/// Searches a batch as a whole, which is faster than to decode its records. A schema can hide a text.
fn cannot_match(text: &TextSearch, header: &BatchHeader, batch: &[u8]) -> bool {
    let lacks_text = |bytes: &[u8]| {
        !text.is_match(bytes) && RecordViews::new(header, bytes).all(|it| it.is_ok_and(|it| !may_have_schema(&it)))
    };
    match header.compression().filter(|_| text.is_literal()) {
        Some(Compression::None) => lacks_text(&batch[HEADER_BYTES..]),
        Some(codec) => decompress(codec, &batch[HEADER_BYTES..], BATCH_BYTES_MAX).is_ok_and(|it| lacks_text(&it)),
        None => false,
    }
}

fn consumer_record(tp: &PartitionName, header: &BatchHeader, record: Record) -> ConsumerRecord {
    let Record { offset, timestamp, key, value, headers } = record;
    let topic = tp.topic.clone();
    let partition = tp.partition;
    let leader_epoch = header.leader_epoch;
    let topic_id = TopicId::ZERO;
    let timestamp_type = header.timestamp_type();
    ConsumerRecord { topic, topic_id, partition, offset, leader_epoch, timestamp, timestamp_type, key, value, headers }
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::PartitionIndex;

    #[test]
    fn backward_windows_cover_log_exactly_once() {
        let tp = PartitionName::new("orders", PartitionIndex(0));
        let mut cursor =
            Cursor { tp, topic_id: TopicId::ZERO, window: 990..1000, next: 990, floor: 700, failing_since: None };
        let mut windows = Vec::new();
        assert_eq!(cursor.remaining(), 300);
        while !cursor.is_done() {
            cursor.turn();
            windows.push(cursor.window.clone());
            cursor.next = cursor.window.end + 3;
        }
        assert_eq!(windows, [990..1000, 950..990, 790..950, 700..790]);
    }
}

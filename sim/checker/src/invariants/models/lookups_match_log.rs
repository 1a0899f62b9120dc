//! Pure. ListOffsets and OffsetForLeaderEpoch return the offset, the timestamp and the leader epoch that the log of the
//! serving replica has (`Partition.fetchOffsetForTimestamp`, `ReplicaManager.fetchOffset`).
//!
//! A client sees the log up to the high watermark, or with `read_committed` up to the last stable offset. A follower and a
//! debugging tool see all of it. After the check of the leader epoch, ListOffsets returns:
//!
//! | Timestamp | Answer | Leader epoch |
//! |---|---|---|
//! | -1 | The end of what the sender sees | The current one |
//! | -2 | The log start offset; for a follower or a debugging tool, the local one | That of the offset |
//! | -4 | The local start offset | That of the offset |
//! | -3 | The first record with the largest timestamp of the whole log, if the sender sees it | That of the record |
//! | From 0 | The first record with at least that timestamp, if the sender sees it | That of the record |
//! | -5, -6 | The last offset in the remote tier and the first after it, if the replica has one | That of the offset |
//!
//! Until a new leader's high watermark reaches the start of its epoch, a client gets `OFFSET_NOT_AVAILABLE` in place of
//! the end, and in place of no offset (KIP-207).
//!
//! [`timestamps`] says when several records are right. A search by timestamp in a corrupt log is not judged: like Kafka, it
//! skips batches by their headers, without a look at the CRC.

mod timestamps;

use super::{
    ReferenceModel,
    replica_errors::{UNAVAILABLE, must_be_available},
};
use crate::{
    invariants::{EventKind, Invariant, Ledger, Verdict},
    ledger::{ServedLog, ServedRequest},
};
use collections::SortedMap;
use protocol::{
    api::{self, ApiKey, Plane},
    error_code::ErrorCode,
    ids::{LeaderEpoch, Offset, WallMillis},
    messages::{ListOffsetsRequest, OffsetForLeaderEpochRequest, list_offsets_request::ListOffsetsPartition},
};
use std::{fmt, ops::RangeInclusive};
use timestamps::{RecordSearch, SearchTarget};

/// Judges every lookup of an offset.
pub const INVARIANT: Invariant = Invariant {
    name: "lookups_match_log",
    description: "ListOffsets and OffsetForLeaderEpoch return the offset, timestamp and leader epoch that the log has",
    ..Invariant::model::<OffsetLookups>(&[EventKind::Handler])
};

/// The `replica_id` of a debugging tool.
const DEBUGGER: i32 = -2;
const NO_TIMESTAMP: WallMillis = WallMillis(-1);
const NO_OFFSET: Answer = Answer::offset(Offset::UNKNOWN, NO_TIMESTAMP, LeaderEpoch::UNKNOWN);

/// The errors that depend on the request and the log alone.
const JUDGED_ERRORS: [ErrorCode; 6] = [
    ErrorCode::FencedLeaderEpoch,
    ErrorCode::UnknownLeaderEpoch,
    ErrorCode::OffsetNotAvailable,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::UnsupportedVersion,
    ErrorCode::InvalidRequest,
];

#[derive(Clone, Copy, PartialEq)]
enum Answer {
    Error(ErrorCode),
    Offset { offset: Offset, timestamp: WallMillis, leader_epoch: LeaderEpoch },
}

impl Answer {
    const fn offset(offset: Offset, timestamp: WallMillis, leader_epoch: LeaderEpoch) -> Self {
        Self::Offset { offset, timestamp, leader_epoch }
    }

    /// Returns what remains of the answer in a version of ListOffsets.
    fn in_version(self, version: i16) -> Self {
        match self {
            Self::Error(ErrorCode::OffsetNotAvailable) if version < 5 => Self::Error(ErrorCode::LeaderNotAvailable),
            Self::Offset { offset, timestamp, .. } if version < 4 => {
                Self::offset(offset, timestamp, LeaderEpoch::UNKNOWN)
            }
            answer => answer,
        }
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Error(code) => write!(f, "{code}"),
            Self::Offset { offset, timestamp, leader_epoch } => {
                write!(f, "offset {offset} (timestamp {}, leader epoch {leader_epoch})", timestamp.0)
            }
        }
    }
}

#[derive(Clone, Copy)]
enum Query {
    Latest,
    Earliest,
    EarliestLocal,
    Record(SearchTarget),
    LatestTiered,
    EarliestPendingUpload,
}

impl Query {
    /// Returns `None` for a timestamp that the version does not have.
    fn parse(timestamp: i64, version: i16) -> Option<Self> {
        match (timestamp, version) {
            (0.., _) => Some(Self::Record(SearchTarget::AtLeast(WallMillis(timestamp)))),
            (-1, _) => Some(Self::Latest),
            (-2, _) => Some(Self::Earliest),
            (-4, 8..) => Some(Self::EarliestLocal),
            (-3, 7..) => Some(Self::Record(SearchTarget::Largest)),
            (-5, 9..) => Some(Self::LatestTiered),
            (-6, 11..) => Some(Self::EarliestPendingUpload),
            _ => None,
        }
    }
}

/// The right answers for one partition of a request.
#[derive(Default)]
struct Lookup {
    /// The requested timestamp or leader epoch.
    argument: i64,
    answers: Vec<Answer>,
    /// The search may end in a later poll than it began, and only then is the record compared with the high watermark.
    search: RecordSearch,
    /// Whether the answer depends on corrupt bytes, or on a replica that has reported no role yet.
    is_unknown: bool,
    is_answered: bool,
}

impl Lookup {
    fn allow(&mut self, answer: Answer) {
        if !self.answers.contains(&answer) {
            self.answers.push(answer);
        }
    }

    /// Allows the errors for the leader epoch and the role, and returns the log in the epochs in which it must answer.
    fn admit<'a>(&mut self, log: Option<ServedLog<'a>>, sent_epoch: i32, needs_leader: bool) -> Vec<ServedLog<'a>> {
        let Some(log) = log else {
            // A replica that is about to get its first role may have any epoch.
            self.allow(Answer::Error(ErrorCode::UnknownLeaderEpoch));
            self.allow(Answer::Error(ErrorCode::FencedLeaderEpoch));
            self.is_unknown |= !needs_leader;
            return Vec::new();
        };
        let mut admitted = Vec::new();
        for log in log.in_possible_epochs() {
            match log.rejection(sent_epoch, needs_leader) {
                Some(code) => self.allow(Answer::Error(code)),
                None => admitted.push(log),
            }
        }
        admitted
    }

    fn list_offset(&mut self, ledger: &Ledger, request: &ServedRequest, topic: &str, asked: &ListOffsetsPartition) {
        let body = request.request::<ListOffsetsRequest>().expect("the request has this partition");
        let Some(query) = Query::parse(asked.timestamp, request.version()) else {
            return self.allow(Answer::Error(ErrorCode::UnsupportedVersion));
        };
        let is_debugger = body.replica_id.0 == DEBUGGER;
        let sees_all = is_debugger || body.replica_id.0 >= 0 && request.plane == Plane::InterBroker;
        let query = if sees_all && matches!(query, Query::Earliest) { Query::EarliestLocal } else { query };

        let log = ServedLog::find_by_name(ledger, request.node, topic, asked.partition_index);
        for log in self.admit(log, asked.current_leader_epoch, !is_debugger) {
            let visible_ends = match body.isolation_level {
                _ if sees_all => log.replica.log_end_offset..=log.replica.log_end_offset,
                1 => log.last_stable_offsets(),
                _ => log.high_watermark()..=log.high_watermark(),
            };
            let is_behind = !sees_all && log.high_watermark() < log.replica.epoch_start_offset;
            if let Query::Record(target) = query {
                let start = if sees_all { log.replica.log_start_offset } else { log.replica.client_start() };
                self.search.run(ledger, log, target, start);
                self.is_unknown |= log.is_damaged() || log.has_unknown_remote_tier();
            }
            for answer in self.answers_to(query, log, &visible_ends, is_behind) {
                self.allow(answer.in_version(request.version()));
            }
        }
    }

    fn answers_to(
        &self,
        query: Query,
        log: ServedLog<'_>,
        ends: &RangeInclusive<Offset>,
        is_behind: bool,
    ) -> Vec<Answer> {
        let not_found = if is_behind { Answer::Error(ErrorCode::OffsetNotAvailable) } else { NO_OFFSET };
        let at = |offset: Offset| Answer::offset(offset, NO_TIMESTAMP, log.epoch_at(offset));
        let tier = log.replica.tier.as_ref().filter(|_| !is_behind);
        match query {
            Query::Earliest if log.replica.client_start() == Offset::UNKNOWN => {
                vec![Answer::Error(ErrorCode::KafkaStorageError)]
            }
            Query::Earliest => vec![at(log.replica.client_start())],
            Query::EarliestLocal => vec![at(log.replica.log_start_offset)],
            Query::EarliestPendingUpload => vec![tier.map_or(not_found, |tier| at(tier.end_offset()))],
            Query::LatestTiered => {
                let filled = tier.filter(|tier| tier.end_offset() > tier.log_start_offset());
                vec![filled.map_or(not_found, |tier| at(tier.end_offset().plus(-1)))]
            }
            Query::Latest if !is_behind => {
                let ends = ends.start().0..=ends.end().0;
                ends.map(|end| Answer::offset(Offset(end), NO_TIMESTAMP, log.leader_epoch)).collect()
            }
            Query::Latest => vec![not_found],
            Query::Record(_) => {
                let mut answers = Vec::new();
                for result in &self.search.results {
                    if let Some(record) = result.filter(|record| record.offset < *ends.end()) {
                        answers.push(Answer::offset(record.offset, record.timestamp, record.leader_epoch));
                    }
                    if result.is_none_or(|record| record.offset >= *ends.start()) {
                        answers.push(not_found);
                    }
                }
                answers
            }
        }
    }
}

/// The lookups of one request, by topic name and partition index.
#[derive(Default)]
struct Lookups(SortedMap<(String, i32), Lookup>);

impl Lookups {
    fn entry(&mut self, topic: &str, index: i32, argument: i64) -> &mut Lookup {
        self.0.entry((topic.to_owned(), index)).or_insert_with(|| Lookup { argument, ..Lookup::default() })
    }

    fn expect_offsets(&mut self, ledger: &Ledger, request: &ServedRequest, body: &ListOffsetsRequest) {
        for topic in &body.topics {
            let same_topic = body.topics.iter().filter(|other| other.name == topic.name);
            let indexes = same_topic.flat_map(|other| &other.partitions).map(|other| other.partition_index);
            for asked in &topic.partitions {
                let lookup = self.entry(&topic.name, asked.partition_index, asked.timestamp);
                if indexes.clone().filter(|index| *index == asked.partition_index).count() > 1 {
                    lookup.allow(Answer::Error(ErrorCode::InvalidRequest));
                } else {
                    lookup.list_offset(ledger, request, &topic.name, asked);
                }
            }
        }
    }

    fn expect_epoch_ends(&mut self, ledger: &Ledger, request: &ServedRequest, body: &OffsetForLeaderEpochRequest) {
        for topic in &body.topics {
            for asked in &topic.partitions {
                let lookup = self.entry(&topic.topic, asked.partition, asked.leader_epoch.into());
                let log = ServedLog::find_by_name(ledger, request.node, &topic.topic, asked.partition);
                for log in lookup.admit(log, asked.current_leader_epoch, true) {
                    let end = log.client_epoch_end(LeaderEpoch(asked.leader_epoch));
                    lookup.allow(
                        end.map_or(NO_OFFSET, |end| Answer::offset(end.end_offset, NO_TIMESTAMP, end.leader_epoch)),
                    );
                }
            }
        }
    }

    fn compare(
        &mut self,
        ledger: &Ledger,
        request: &ServedRequest,
        topic: &str,
        index: i32,
        error_code: i16,
        found: Answer,
    ) -> Verdict {
        let Some(lookup) = self.0.get_mut(&(topic.to_owned(), index)) else {
            return fail!(Node(request.node), "answers for {topic}-{index}, which was not requested");
        };
        lookup.is_answered = true;
        let tp = || ServedLog::find_by_name(ledger, request.node, topic, index).map(|log| log.tp);
        let actual = match ErrorCode::from_wire(error_code) {
            ErrorCode::None => found,
            code if JUDGED_ERRORS.contains(&code) => Answer::Error(code),
            ErrorCode::TopicAuthorizationFailed => return Ok(()),
            code if UNAVAILABLE.contains(&code) => {
                let log = ServedLog::find_by_name(ledger, request.node, topic, index);
                if !log.is_some_and(|log| must_be_available(ledger, log, request.received_at, code)) {
                    return Ok(());
                }
                Answer::Error(code)
            }
            code => {
                return fail!(
                    replica_or_node(request.node, tp()),
                    "returns {code} for {topic}-{index}, which no lookup may get"
                );
            }
        };
        if lookup.is_unknown || lookup.answers.contains(&actual) {
            return Ok(());
        }
        let right: Vec<String> = lookup.answers.iter().map(Answer::to_string).collect();
        fail!(
            replica_or_node(request.node, tp()),
            "looks up {} in {topic}-{index} and returns {actual}, not {}",
            lookup.argument,
            right.join(" or ")
        )
    }
}

#[derive(Default)]
struct OffsetLookups;

impl ReferenceModel for OffsetLookups {
    const APIS: &[ApiKey] = &[api::LIST_OFFSETS, api::OFFSET_FOR_LEADER_EPOCH];
    type Expected = Lookups;

    fn before_poll(&mut self, ledger: &Ledger, request: &ServedRequest, lookups: &mut Lookups) {
        if let Some(body) = request.request() {
            lookups.expect_offsets(ledger, request, body);
        } else if let Some(body) = request.request() {
            lookups.expect_epoch_ends(ledger, request, body);
        }
    }

    fn judge(&mut self, ledger: &Ledger, request: &ServedRequest, mut lookups: Lookups) -> Verdict {
        if let Some(response) = request.response::<ListOffsetsRequest>() {
            for topic in &response.topics {
                for entry in &topic.partitions {
                    let found = Answer::offset(
                        Offset(entry.offset),
                        WallMillis(entry.timestamp),
                        LeaderEpoch(entry.leader_epoch),
                    );
                    lookups.compare(ledger, request, &topic.name, entry.partition_index, entry.error_code, found)?;
                }
            }
        } else if let Some(response) = request.response::<OffsetForLeaderEpochRequest>() {
            for topic in &response.topics {
                for entry in &topic.partitions {
                    let found = Answer::offset(Offset(entry.end_offset), NO_TIMESTAMP, LeaderEpoch(entry.leader_epoch));
                    lookups.compare(ledger, request, &topic.topic, entry.partition, entry.error_code, found)?;
                }
            }
        } else {
            return Ok(());
        }

        match lookups.0.iter().find(|(_, lookup)| !lookup.is_answered) {
            Some(((topic, index), _)) => fail!(Node(request.node), "has no answer for {topic}-{index}"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;

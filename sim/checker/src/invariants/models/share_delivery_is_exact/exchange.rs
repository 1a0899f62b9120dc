//! Pure. One request from its arrival to its response: what it has done to each partition, and whether the response
//! says so.

use super::{
    ShareBroker,
    acquisition::{Content, LogRead, RecordBudget, SharedLog, check_bytes},
    messages::{ShareRequest, ShareResponse},
    settings::{GroupSettings, LeaderContext},
    window::{Window, describe},
};
use crate::{
    ledger::{Batch, each_offset},
    time::{SimTime, whole_millis},
};
use collections::{SortedMap, SortedSet};
use metadata::image::SecurityImage;
use protocol::{
    error_code::ErrorCode,
    ids::{Offset, TopicPartition},
    share::{AcknowledgeType, DeliveryState, StateBatch},
};
use std::{sync::Arc, time::Duration};

/// A member that holds this many records may get fewer than it asks for: gregor has limits that Kafka lacks.
const HELD_UNLIMITED: usize = 20_000;
/// The errors of a partition that the sender may not use, or whose replica the broker cannot.
const UNAVAILABLE: [ErrorCode; 4] = [
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::UnknownTopicId,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::KafkaStorageError,
];

/// What has become of a request's acknowledgements for one partition.
#[derive(Debug)]
enum AcknowledgementStatus {
    /// The leader must apply them, and has not done so yet.
    Valid,
    Invalid(Vec<ErrorCode>),
    /// The broker has no state of the share partition, and so no member holds a record.
    NotLoaded,
    Applied {
        needs_write: bool,
    },
}

/// What a fetch has done in one partition of its session.
#[derive(Default)]
struct PartitionFetch {
    read: Option<LogRead>,
    acquired: Vec<StateBatch>,
    /// The batches of the acquired records.
    batches: Vec<Batch>,
    /// Whether there was a poll in which it had no reason to read.
    was_idle: bool,
    is_withheld: bool,
    /// The length of a wait that available records should have ended.
    overslept: Option<Duration>,
}

pub struct ShareExchange {
    pub request: ShareRequest,
    error: ErrorCode,
    acknowledgements: SortedMap<TopicPartition, AcknowledgementStatus>,
    fetches: SortedMap<TopicPartition, PartitionFetch>,
    budget: RecordBudget,
    /// The number of records that the member held on arrival, or has acquired since.
    held: usize,
    /// The latest poll, if the fetch had nothing but records to wait for after it.
    waiting_since: Option<SimTime>,
    settings_on_arrival: GroupSettings,
    security_on_arrival: Arc<SecurityImage>,
}

/// The progress of the request.
impl ShareExchange {
    pub fn new(
        leader: &LeaderContext<'_>,
        broker: &ShareBroker,
        request: ShareRequest,
        session: Result<SortedSet<TopicPartition>, ErrorCode>,
    ) -> Self {
        let mut acknowledgements = SortedMap::new();
        for (tp, _) in request.partitions.iter().filter(|(_, batches)| !batches.is_empty()) {
            let window = broker.window(&request.member.group, *tp);
            let status = match window.map(|window| window.validate(leader, &request)) {
                Some(Ok(_)) => AcknowledgementStatus::Valid,
                Some(Err(errors)) => AcknowledgementStatus::Invalid(errors),
                None => AcknowledgementStatus::NotLoaded,
            };
            acknowledgements.insert(*tp, status);
        }

        let limits = request.limits;
        let fetched = session.iter().flatten().filter(|_| limits.max_records > 0 && limits.max_bytes > 0);
        Self {
            fetches: fetched.map(|tp| (*tp, PartitionFetch::default())).collect(),
            error: session.err().unwrap_or(ErrorCode::None),
            acknowledgements,
            budget: RecordBudget { left: limits.max_records.into(), is_strict: limits.is_strict },
            held: broker.held_by(&request.member),
            waiting_since: None,
            settings_on_arrival: leader.settings,
            security_on_arrival: leader.ledger.metadata.published_by(leader.broker).security.clone(),
            request,
        }
    }

    /// Notes which partitions have records for this poll, and which should have woken the fetch before it.
    pub fn resume(&mut self, leader: &LeaderContext<'_>, broker: &ShareBroker) {
        let ledger = leader.ledger;
        let group = &self.request.member.group;
        // A change of the group's configs wakes no fetch.
        let wakes_for_any_record = self.request.limits.min_bytes <= 1 && leader.settings == self.settings_on_arrival;

        for (tp, fetch) in self.fetches.iter_mut() {
            let Some((window, log)) = broker.window(group, *tp).zip(SharedLog::of(leader, *tp)) else {
                fetch.was_idle = true;
                continue;
            };
            fetch.was_idle |= !log.has_available(leader, window, log.replica.high_watermark);

            if let Some(since) = self.waiting_since.filter(|_| wakes_for_any_record)
                && let Some(then) = leader.reacted_until(since).filter(|then| window.active_at < *then)
                && let Some(&(_, high_watermark)) = window.high_watermarks.iter().rfind(|(at, _)| *at <= then)
                && log.has_available(leader, window, high_watermark)
            {
                fetch.overslept = Some(ledger.now - since);
            }
        }

        let waits_for_write = broker.windows(group).any(|window| window.is_unconfirmed(self.request.id));
        self.waiting_since = (!waits_for_write).then_some(ledger.now);
    }

    pub fn withhold(&mut self, tp: TopicPartition) {
        if let Some(fetch) = self.fetches.get_mut(&tp) {
            fetch.is_withheld = true;
        }
    }

    pub fn start_read(&mut self, leader: &LeaderContext<'_>, window: &Window) {
        self.waiting_since = None;
        if let Some((fetch, log)) = self.fetches.get_mut(&window.tp).zip(SharedLog::of(leader, window.tp)) {
            fetch.read = Some(LogRead {
                from: window.first_available(),
                log_start_offset: log.replica.client_start(),
                is_read_committed: leader.settings.is_read_committed,
            });
        }
    }

    /// Acquires what the leader should have, and returns those offsets.
    pub fn acquire(
        &mut self,
        leader: &LeaderContext<'_>,
        window: &mut Window,
        reported: &[StateBatch],
    ) -> Result<Vec<Offset>, String> {
        let member = &self.request.member;
        let (Some(PartitionFetch { read: Some(read), acquired, batches, .. }), Some(log)) =
            (self.fetches.get_mut(&window.tp), SharedLog::of(leader, window.tp))
        else {
            return Err(format!("lends records to {member}, whose request does not fetch this partition"));
        };

        let stable_end = log.stable_end(leader, *read);
        for (offset, _) in each_offset(reported) {
            let content = log.content(offset, *read);
            if !matches!(content, Content::Record | Content::OfUnknownResult) {
                return Err(format!("lends offset {offset}, which is {content:?}"));
            }
            if let Some(end) = stable_end.filter(|end| offset >= *end) {
                return Err(format!("lends offset {offset}, but the last stable offset is {end}"));
            }
            if batches.last().is_none_or(|last| last.last_offset < offset) {
                batches.push(*log.batch_with(offset).expect("a record is in a batch"));
            }
        }

        let mut offsets = log.select(leader, window, *read, reported, self.budget);
        let count = each_offset(reported).count();
        self.held += count;
        self.budget.left -= count as i64;
        if self.held >= HELD_UNLIMITED {
            offsets.truncate(count);
        }

        acquired.extend_from_slice(reported);
        window.lend(leader, &offsets, reported, &member.id);
        Ok(offsets)
    }

    /// Archives those of the reported offsets that are available and have nothing to deliver, and returns them.
    pub fn archive(&mut self, leader: &LeaderContext<'_>, window: &mut Window, reported: &[StateBatch]) -> Vec<Offset> {
        let mut is_read_committed = false;
        if let Some(fetch) = self.fetches.get_mut(&window.tp) {
            fetch.was_idle = true;
            is_read_committed = fetch.read.is_some_and(|read| read.is_read_committed);
        }

        let log = SharedLog::of(leader, window.tp);
        let mut offsets = Vec::new();
        for (offset, _) in each_offset(reported) {
            if window.is_available(offset) && log.as_ref().is_none_or(|log| log.may_skip(offset, is_read_committed)) {
                window.set_state(offset, DeliveryState::Archived);
                offsets.push(offset);
            }
        }
        offsets
    }

    /// Applies the request's acknowledgements, and returns the offsets that they change.
    pub fn acknowledge(&mut self, leader: &LeaderContext<'_>, window: &mut Window) -> Result<Vec<Offset>, String> {
        let request = &self.request;
        let validated = if self.error.is_none() { window.validate(leader, request) } else { Err(vec![self.error]) };
        let changes = validated.map_err(|errors| {
            let sent = request.partitions.get(&window.tp);
            format!("applies {sent:?} from {}, which must fail with {}", request.member, errors[0])
        })?;

        for (offset, _) in changes.iter().filter(|(_, kind)| *kind == AcknowledgeType::Gap) {
            if SharedLog::of(leader, window.tp).is_some_and(|log| !log.may_skip(*offset, false)) {
                return Err(format!("has a record at offset {offset}, which {} takes for a gap", request.member));
            }
        }

        window.acknowledge(leader, request, &changes);
        let needs_write = window.is_unconfirmed(request.id);
        self.acknowledgements.insert(window.tp, AcknowledgementStatus::Applied { needs_write });
        Ok(changes.iter().map(|(offset, _)| *offset).collect())
    }
}

/// The response.
impl ShareExchange {
    pub fn judge(
        &self,
        leader: &LeaderContext<'_>,
        broker: &ShareBroker,
        response: &ShareResponse,
    ) -> Result<(), String> {
        if response.error != self.error {
            let epoch = self.request.session_epoch;
            return Err(format!("with session epoch {epoch} returns {} instead of {}", response.error, self.error));
        }
        if !self.error.is_none() {
            return Ok(());
        }

        let lock_ms = leader.settings.lock_duration_ms;
        if let Some(found_ms) = response.lock_duration_ms.filter(|found_ms| i64::from(*found_ms) != lock_ms) {
            return Err(format!("says that a lock lasts {found_ms} ms instead of {lock_ms} ms"));
        }

        self.check_acknowledgements(broker, response)?;
        self.check_records(response)?;
        self.check_not_starved(leader, broker, response)
    }

    fn check_acknowledgements(&self, broker: &ShareBroker, response: &ShareResponse) -> Result<(), String> {
        let request = &self.request;
        for (tp, status) in &self.acknowledgements {
            let result = response.partitions.get(tp).ok_or_else(|| format!("has no result for {tp}"))?;
            let error = result.acknowledge_error;
            let is_stored = broker.stored.contains(&(request.id, *tp));
            let is_writing =
                broker.window(&request.member.group, *tp).is_some_and(|window| window.is_unconfirmed(request.id));

            let is_right = match status {
                AcknowledgementStatus::Valid => UNAVAILABLE.contains(&error),
                AcknowledgementStatus::Invalid(errors) => errors.contains(&error) || UNAVAILABLE.contains(&error),
                AcknowledgementStatus::NotLoaded => !error.is_none(),
                AcknowledgementStatus::Applied { needs_write: false } => error.is_none(),
                AcknowledgementStatus::Applied { needs_write: true } => match error {
                    ErrorCode::None => is_stored,
                    ErrorCode::NotLeaderOrFollower => !is_stored && !is_writing,
                    _ => error == ErrorCode::CoordinatorNotAvailable,
                },
            };
            if !is_right {
                let sent = request.partitions.get(tp);
                let stored = if is_stored { "stored" } else { "not stored" };
                return Err(format!("returns {error} for {sent:?} in {tp}, which are {status:?} and {stored}"));
            }
        }
        Ok(())
    }

    fn check_records(&self, response: &ShareResponse) -> Result<(), String> {
        let mut batch_count = 0;
        let mut size = 0;
        for tp in SortedSet::from_iter(self.fetches.keys().chain(response.partitions.keys()).copied()) {
            let fetch = self.fetches.get(&tp);
            let result = response.partitions.get(&tp).filter(|result| result.fetch_error.is_none());
            let acquired = fetch.map_or(&[][..], |fetch| &fetch.acquired);
            let returned = result.map_or(&[][..], |result| &result.acquired);
            if returned != acquired {
                return Err(format!("returns {} of {tp}, but has acquired {}", describe(returned), describe(acquired)));
            }

            if let Some((fetch, result)) = fetch.zip(result) {
                batch_count +=
                    check_bytes(&result.records, &fetch.batches).map_err(|what| format!("in {tp} {what}"))?;
                size += result.records.len() as i64;
            }
        }

        // The first batch is returned whatever its size (KIP-74).
        let max_bytes = self.request.limits.max_bytes;
        if batch_count > 1 && size > i64::from(max_bytes) {
            return Err(format!("returns {batch_count} batches with {size} bytes, but MaxBytes is {max_bytes}"));
        }
        Ok(())
    }

    /// Checks that a fetch does not end without a look at records that were available all the time, and that it has not
    /// slept while there were some.
    fn check_not_starved(
        &self,
        leader: &LeaderContext<'_>,
        broker: &ShareBroker,
        response: &ShareResponse,
    ) -> Result<(), String> {
        let security = &leader.ledger.metadata.published_by(leader.broker).security;
        let may_be_denied = security.has_quotas() || !Arc::ptr_eq(security, &self.security_on_arrival);
        if may_be_denied || self.held >= HELD_UNLIMITED || !broker.sessions.is_latest(&self.request) {
            return Ok(());
        }

        let is_empty = self.fetches.values().all(|fetch| fetch.acquired.is_empty());
        for (tp, fetch) in &self.fetches {
            if fetch.is_withheld || response.partitions.get(tp).is_some_and(|result| !result.fetch_error.is_none()) {
                continue;
            }
            if is_empty && !fetch.was_idle && fetch.read.is_none() {
                return Err(format!("returns nothing, although {tp} has available records"));
            }
            if let Some(slept) = fetch.overslept {
                return Err(format!("has slept for {} ms, although {tp} got available records", whole_millis(slept)));
            }
        }
        Ok(())
    }
}

//! Pure. The records that a share consumer has acquired, from the fetch to the result of their acknowledgement.
//!
//! The consumer fetches from a poll that finds no records until some arrive. It does not fetch ahead, because a lock
//! also runs while its record is buffered. Source: `ShareConsumerImpl` and `ShareConsumeRequestManager`.

use super::messages::ShareResponse;
use super::session::{Finished, Partitions, ShareRequest, ShareSession};
use super::{
    AcknowledgementMode, AcknowledgementOutcome, AcknowledgementResult, AcquireMode, ShareConsumerError,
    ShareConsumerOptions, ShareRecord,
};
use crate::{ClientError, PartitionName};
use collections::{SortedMap, SortedSet};
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, MonotonicMillis, Offset, TopicPartition};
use protocol::share::AcknowledgeType;
use std::{collections::VecDeque, mem, time::Duration};

/// Where requests can go.
#[derive(Debug, Default)]
pub(super) struct Routes {
    /// The assigned partitions that have a leader.
    pub leaders: SortedMap<TopicPartition, (PartitionName, BrokerId)>,
    pub connected: SortedSet<BrokerId>,
}

/// The state of a record that a poll has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Processing,
    /// The application may still change the acknowledgement.
    Acknowledged(AcknowledgeType),
    Renewing,
    /// The next poll returns the record again.
    Renewed,
}

#[derive(Debug)]
pub(super) struct Deliveries {
    options: ShareConsumerOptions,
    sessions: SortedMap<BrokerId, ShareSession>,
    /// The records that no poll has returned, in the ranges in which they were acquired.
    buffered: VecDeque<Vec<ShareRecord>>,
    held: SortedMap<(TopicPartition, Offset), (ShareRecord, Progress)>,
    wants_records: bool,
    /// With a record limit, the leaders take turns.
    last_fetched: BrokerId,
    lock_timeout: Option<Duration>,
    /// The error for the next poll.
    error: Option<ShareConsumerError>,
    /// The results that the callback has not received.
    results: Vec<AcknowledgementResult>,
    /// The results of the current commit. They start as timeouts, and `awaited_count` of them still are.
    commit_results: Vec<AcknowledgementResult>,
    missing_results: usize,
    is_closing: bool,
}

impl Deliveries {
    pub fn new(options: ShareConsumerOptions) -> Self {
        Self {
            options,
            sessions: SortedMap::new(),
            buffered: VecDeque::new(),
            held: SortedMap::new(),
            wants_records: false,
            last_fetched: BrokerId::NONE,
            lock_timeout: None,
            error: None,
            results: Vec::new(),
            commit_results: Vec::new(),
            missing_results: 0,
            is_closing: false,
        }
    }

    pub fn wants_records(&self) -> bool {
        self.wants_records
    }

    pub fn max_records(&self) -> usize {
        self.options.consumer.max_poll_records.max(1)
    }

    pub fn set_max_records(&mut self, count: usize) {
        self.options.consumer.max_poll_records = count;
    }

    pub fn lock_timeout(&self) -> Option<Duration> {
        self.lock_timeout
    }

    pub fn is_closing(&self) -> bool {
        self.is_closing
    }

    /// Returns the brokers with an open session or unfinished work.
    pub fn active_brokers(&self) -> SortedSet<BrokerId> {
        self.sessions.iter().filter(|(_, session)| !session.is_idle()).map(|(broker, _)| *broker).collect()
    }

    pub fn is_idle(&self) -> bool {
        self.sessions.values().all(ShareSession::is_idle)
    }

    /// Queues the acknowledgements of the last poll, and returns the next records, if there are any.
    pub fn poll(&mut self) -> Result<Vec<ShareRecord>, ShareConsumerError> {
        self.accept_implicitly();
        if self.held.values().any(|(_, progress)| *progress == Progress::Processing) {
            return Err(ShareConsumerError::Unacknowledged);
        }
        self.queue_acknowledgements();
        if let Some(error) = self.error.take() {
            return Err(error);
        }
        let mut records = Vec::new();
        if !self.held.is_empty() {
            for (record, progress) in self.held.values_mut().filter(|held| held.1 == Progress::Renewed) {
                *progress = Progress::Processing;
                records.push(ShareRecord { is_renewed: true, ..record.clone() });
            }
            return Ok(records);
        }
        // After a leader change, two ranges may have the same record. Each delivery needs its own acknowledgement.
        while let Some(range) = self.buffered.front()
            && records.len() < self.max_records()
            && !range.iter().any(|record| self.held.contains_key(&record.position()))
        {
            self.held.extend(range.iter().map(|record| (record.position(), (record.clone(), Progress::Processing))));
            records.extend(self.buffered.pop_front().unwrap_or_default());
        }
        self.wants_records = records.is_empty();
        Ok(records)
    }

    pub fn acknowledge(&mut self, record: &ShareRecord, kind: AcknowledgeType) -> Result<(), ShareConsumerError> {
        if self.options.acknowledgement_mode == AcknowledgementMode::Implicit {
            return Err(ShareConsumerError::ImplicitMode);
        }
        let not_held =
            || ShareConsumerError::NotHeld { partition: record.partition_name(), offset: record.record.offset };
        self.held.get_mut(&record.position()).ok_or_else(not_held)?.1 = Progress::Acknowledged(kind);
        Ok(())
    }

    /// Queues the acknowledgements, to be retried until `deadline`.
    pub fn commit(&mut self, deadline: MonotonicMillis) {
        self.accept_implicitly();
        self.queue_acknowledgements();
        for unsent in self.sessions.values_mut().flat_map(|session| &mut session.unsent) {
            unsent.retry_until.get_or_insert(deadline);
        }
    }

    /// Queues the explicit acknowledgements and gives up the other records, so that all sessions close.
    pub fn close(&mut self) {
        self.queue_acknowledgements();
        self.held.clear();
        self.buffered.clear();
        self.is_closing = true;
        self.wants_records = false;
    }

    /// Ends all acknowledgements without waiting for responses.
    pub fn abandon(&mut self) {
        for session in mem::take(&mut self.sessions).into_values() {
            let sent = session.in_flight.into_iter().flat_map(|request| request.acknowledgements);
            let sent = sent.map(|it| (it, AcknowledgementOutcome::Unknown(ClientError::Stopped)));
            let unsent =
                session.unsent.into_iter().map(|it| (it, AcknowledgementOutcome::Refused(ClientError::Stopped)));
            self.finish(sent.chain(unsent).collect());
        }
    }

    fn accept_implicitly(&mut self) {
        if self.options.acknowledgement_mode == AcknowledgementMode::Implicit {
            for held in self.held.values_mut() {
                held.1 = Progress::Acknowledged(AcknowledgeType::Accept);
            }
        }
    }

    fn queue_acknowledgements(&mut self) {
        self.held.retain(|_, (record, progress)| {
            let Progress::Acknowledged(kind) = *progress else { return true };
            self.sessions.entry(record.broker).or_default().add(record, kind);
            *progress = Progress::Renewing;
            kind == AcknowledgeType::Renew
        });
    }

    /// Starts to collect the results of the application's unfinished acknowledgements, for at most `timeout`.
    pub fn await_results(&mut self, timeout: Duration) {
        self.commit_results.clear();
        for (broker, session) in self.sessions.iter_mut() {
            for unfinished in session.unfinished().filter(|it| !it.offsets.is_empty()) {
                let address = format!("broker {broker}");
                let error = ClientError::Timeout { address, api: "ShareAcknowledge", after: timeout, sent: true };
                unfinished.result_index = Some(self.commit_results.len());
                self.commit_results.push(unfinished.result(AcknowledgementOutcome::Unknown(error)));
            }
        }
        self.missing_results = self.commit_results.len();
    }

    pub fn is_awaiting(&self) -> bool {
        self.missing_results > 0
    }

    pub fn take_awaited(&mut self) -> Vec<AcknowledgementResult> {
        self.missing_results = 0;
        mem::take(&mut self.commit_results)
    }

    pub fn has_results(&self) -> bool {
        !self.results.is_empty()
    }

    pub fn take_results(&mut self) -> Vec<AcknowledgementResult> {
        mem::take(&mut self.results)
    }

    /// Returns the requests to send now, all to connected brokers.
    pub fn plan(&mut self, routes: &Routes, now: MonotonicMillis) -> Vec<(BrokerId, ShareRequest)> {
        let mut brokers = self.active_brokers();
        brokers.extend(routes.connected.iter().copied());
        let mut brokers = Vec::from_iter(brokers);
        let next_in_turn = brokers.partition_point(|broker| *broker <= self.last_fetched);
        brokers.rotate_left(next_in_turn);
        let mut requests = Vec::new();
        for broker in brokers {
            let is_connected = routes.connected.contains(&broker);
            let must_wait = self.options.acquire_mode == AcquireMode::RecordLimit
                && self.sessions.values().any(ShareSession::is_fetching);
            let led = || routes.leaders.iter().filter(|(_, (_, leader))| *leader == broker);
            let is_needed = !self.is_closing && (led().next().is_some() || self.has_records_of(broker));
            let wanted = match self.wants_records && is_connected && !must_wait {
                true => led().map(|(tp, (name, _))| (*tp, name.clone())).collect(),
                false => Partitions::new(),
            };
            let session = self.sessions.entry(broker).or_default();
            let has_moved = |tp: TopicPartition| routes.leaders.get(&tp).is_some_and(|(_, leader)| *leader != broker);
            let refused = session.refuse_stale(is_connected, &has_moved);
            if let Some(request) = session.next_request(wanted, is_needed, now) {
                if request.fetch.is_some() {
                    self.last_fetched = broker;
                }
                requests.push((broker, request));
            }
            self.finish(refused);
        }
        requests
    }

    fn has_records_of(&self, broker: BrokerId) -> bool {
        let held = self.held.values().map(|(record, _)| record);
        self.buffered.iter().flatten().chain(held).any(|record| record.broker == broker)
    }

    /// Returns the next end of a backoff.
    pub fn wake_at(&self, now: MonotonicMillis) -> Option<MonotonicMillis> {
        self.sessions.values().map(|session| session.retry_at).filter(|at| *at > now).min()
    }

    /// Applies the result of the request to `broker`. `random` is for the backoff.
    pub fn on_response(
        &mut self,
        broker: BrokerId,
        response: Result<ShareResponse, ClientError>,
        now: MonotonicMillis,
        random: u64,
    ) {
        let Some(session) = self.sessions.get_mut(&broker) else { return };
        let finished = session.on_response(response.as_ref(), now, (self.options.consumer.retry_backoff, random));
        match response {
            Ok(response) => {
                session.unsent.extend(response.skipped);
                self.lock_timeout = response.lock_timeout.or(self.lock_timeout);
                self.error = self.error.take().or(response.error);
                self.wants_records &= response.records.is_empty();
                self.buffered.extend(response.records);
            }
            Err(error) if is_reported(&error) => self.error = Some(error.into()),
            Err(_) => {}
        }
        self.finish(finished);
    }

    fn finish(&mut self, finished: Finished) {
        for (acknowledgements, outcome) in finished.into_iter().filter(|(it, _)| !it.offsets.is_empty()) {
            let result = acknowledgements.result(outcome);
            for (offset, _) in result.offsets.iter().filter(|(_, kind)| **kind == AcknowledgeType::Renew) {
                let position = (acknowledgements.tp, *offset);
                match self.held.get_mut(&position).filter(|held| held.1 == Progress::Renewing) {
                    Some(held) if result.outcome == AcknowledgementOutcome::Confirmed => held.1 = Progress::Renewed,
                    Some(_) => drop(self.held.remove(&position)),
                    None => {}
                }
            }
            if let Some(slot) = acknowledgements.result_index.and_then(|index| self.commit_results.get_mut(index)) {
                slot.clone_from(&result);
                self.missing_results -= 1;
            }
            self.results.push(result);
        }
    }
}

/// Returns whether a poll reports the error of a fetch, which is retried in any case (`ShareFetchCollector`).
pub(super) fn is_reported(error: &ClientError) -> bool {
    match error.code() {
        Some(ErrorCode::UnknownServerError) => false,
        Some(ErrorCode::CorruptMessage) => true,
        _ => !error.is_retriable(),
    }
}

#[cfg(test)]
mod tests;

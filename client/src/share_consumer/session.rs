//! Pure. A consumer's share session with one broker: its epoch, its partitions and the acknowledgements to send.
//!
//! One request is in flight at a time. Any failure of a whole request ends the session, and the request that opens the
//! next one cannot carry acknowledgements. Source: `ShareSessionHandler` and `ShareConsumeRequestManager`.

use super::acknowledgements::{AcknowledgementOutcome, Acknowledgements};
use super::{ShareRecord, messages::ShareResponse};
use crate::{Backoff, ClientError, PartitionName, wire::millis};
use collections::{SortedMap, SortedSet};
use protocol::error_code::ErrorCode;
use protocol::ids::{MonotonicMillis, TopicPartition};
use protocol::share::AcknowledgeType;

const OPENING_EPOCH: i32 = 0;
const CLOSING_EPOCH: i32 = -1;

/// Partitions, with their names.
pub(super) type Partitions = SortedMap<TopicPartition, PartitionName>;
/// Acknowledgements that get no further attempt.
pub(super) type Finished = Vec<(Acknowledgements, AcknowledgementOutcome)>;

/// A ShareFetch request, or without `fetch` a ShareAcknowledge request.
#[derive(Clone, Debug)]
pub(super) struct ShareRequest {
    pub session_epoch: i32,
    pub acknowledgements: Vec<Acknowledgements>,
    pub fetch: Option<SessionChange>,
}

/// The partitions of a session after a fetch, and how they differ from those before.
#[derive(Clone, Debug)]
pub(super) struct SessionChange {
    pub partitions: Partitions,
    pub added: Vec<TopicPartition>,
    pub forgotten: Vec<TopicPartition>,
}

#[derive(Debug, Default)]
pub(super) struct ShareSession {
    /// The share session epoch of the next request.
    next_epoch: i32,
    partitions: Partitions,
    /// Oldest first.
    pub unsent: Vec<Acknowledgements>,
    pub in_flight: Option<ShareRequest>,
    failures: u32,
    /// The end of the backoff of fetches and of repeated acknowledgements.
    pub retry_at: MonotonicMillis,
}

impl ShareSession {
    pub fn is_idle(&self) -> bool {
        self.next_epoch == OPENING_EPOCH && self.in_flight.is_none() && self.unsent.is_empty()
    }

    pub fn is_fetching(&self) -> bool {
        self.in_flight.as_ref().is_some_and(|request| request.fetch.is_some())
    }

    /// Returns the acknowledgements that have no result yet.
    pub fn unfinished(&mut self) -> impl Iterator<Item = &mut Acknowledgements> {
        self.in_flight.iter_mut().flat_map(|request| &mut request.acknowledgements).chain(&mut self.unsent)
    }

    pub fn add(&mut self, record: &ShareRecord, kind: AcknowledgeType) {
        let (tp, offset) = record.position();
        let latest = self.unsent.iter().rposition(|unsent| unsent.tp == tp);
        let index = latest.filter(|index| self.unsent[*index].can_add(offset)).unwrap_or_else(|| {
            self.unsent.push(Acknowledgements::new(tp, record.partition_name(), Vec::new()));
            self.unsent.len() - 1
        });
        self.unsent[index].offsets.insert(offset, kind);
    }

    /// Removes the acknowledgements whose locks have ended with the session, or with the broker's leadership.
    pub fn refuse_stale(&mut self, is_connected: bool, has_moved: &dyn Fn(TopicPartition) -> bool) -> Finished {
        if !is_connected && self.in_flight.is_none() {
            self.reset();
        }
        let is_lost = self.next_epoch == OPENING_EPOCH;
        let code = if is_lost { ErrorCode::ShareSessionNotFound } else { ErrorCode::NotLeaderOrFollower };
        let outcome = AcknowledgementOutcome::Refused(ClientError::Broker { code, message: None });
        let stale = self.unsent.extract_if(.., |unsent| is_lost || has_moved(unsent.tp));
        stale.map(|unsent| (unsent, outcome.clone())).collect()
    }

    /// Returns the next request, which fetches `wanted` if it can. A session that is not needed is closed.
    pub fn next_request(&mut self, wanted: Partitions, is_needed: bool, now: MonotonicMillis) -> Option<ShareRequest> {
        let is_backing_off = now < self.retry_at;
        if self.in_flight.is_some() || is_backing_off && self.unsent.iter().any(|it| it.earlier_error.is_some()) {
            return None;
        }
        let mut seen = SortedSet::new();
        let acknowledgements: Vec<_> = self.unsent.extract_if(.., |unsent| seen.insert(unsent.tp)).collect();
        // A commit must not wait for records and needs the session for its retries. A renewal cannot fetch (KIP-1222).
        let can_combine =
            self.unsent.is_empty() && acknowledgements.iter().all(|it| it.retry_until.is_none() && !it.has_renewal());
        // A fetch adds every partition that it names to the session.
        let can_fetch = !wanted.is_empty() && !is_backing_off && seen.iter().all(|tp| wanted.contains_key(tp));
        let mut request = ShareRequest { session_epoch: self.next_epoch, acknowledgements, fetch: None };
        if can_combine && can_fetch {
            let missing = |of: &Partitions, from: &Partitions| -> Vec<TopicPartition> {
                of.keys().filter(|tp| !from.contains_key(*tp)).copied().collect()
            };
            let added = missing(&wanted, &self.partitions);
            let forgotten = missing(&self.partitions, &wanted);
            self.partitions.clone_from(&wanted);
            request.fetch = Some(SessionChange { partitions: wanted, added, forgotten });
        } else if can_combine && !is_needed && self.next_epoch != OPENING_EPOCH {
            request.session_epoch = CLOSING_EPOCH;
        } else if request.acknowledgements.is_empty() {
            return None;
        }
        self.in_flight = Some(request.clone());
        Some(request)
    }

    /// Ends the request in flight.
    pub fn on_response(
        &mut self,
        response: Result<&ShareResponse, &ClientError>,
        now: MonotonicMillis,
        (backoff, random): (Backoff, u64),
    ) -> Finished {
        let Some(request) = self.in_flight.take() else { return Finished::new() };
        match response.is_ok() && request.session_epoch != CLOSING_EPOCH {
            true => self.next_epoch = self.next_epoch.checked_add(1).unwrap_or(1),
            false => self.reset(),
        }
        let mut has_failed = response.ok().is_none_or(|it| it.has_fetch_error && it.records.is_empty());
        let mut finished = Finished::new();
        for mut sent in request.acknowledgements {
            match response.map_err(Clone::clone).and_then(|response| response.result_of(sent.tp)) {
                Err(error) if response.is_ok() && should_retry(&error) && Some(now) < sent.retry_until => {
                    has_failed = true;
                    sent.earlier_error = Some(error);
                    self.unsent.insert(0, sent);
                }
                result => finished.push((sent, AcknowledgementOutcome::of(result))),
            }
        }
        self.failures = if has_failed { self.failures.saturating_add(1) } else { 0 };
        self.retry_at = now.plus(millis(backoff.after(self.failures, random)));
        finished
    }

    fn reset(&mut self) {
        self.next_epoch = OPENING_EPOCH;
        self.partitions.clear();
    }
}

/// Returns whether the broker may still have the locks after a partition's `error` (`handlePartitionError`).
fn should_retry(error: &ClientError) -> bool {
    use ErrorCode::{FencedLeaderEpoch, NotLeaderOrFollower, UnknownTopicId, UnknownTopicOrPartition};
    error.is_retriable()
        && !matches!(
            error.code(),
            Some(NotLeaderOrFollower | FencedLeaderEpoch | UnknownTopicOrPartition | UnknownTopicId)
        )
}

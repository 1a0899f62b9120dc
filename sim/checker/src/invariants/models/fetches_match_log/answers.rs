//! Pure. What a replica answers to a fetch of one partition (`Partition.fetchRecords`, `Partition.readRecords`).
//!
//! | The first of these that holds | FetchAnswer |
//! |---|---|
//! | The leader epoch or the role is wrong | See [`ServedLog::rejection`] |
//! | The offset is below the log start offset | `OFFSET_OUT_OF_RANGE` |
//! | The log has no end for the last fetched epoch | `OFFSET_OUT_OF_RANGE` |
//! | The log lacks that epoch, or the epoch ends below the offset | The diverging epoch (KIP-595) |
//! | The offset is above the log end offset | `OFFSET_OUT_OF_RANGE` |
//! | A follower fetches | The records up to the log end offset |
//! | A consumer fetches | The records up to the high watermark, or to the last stable offset |
//!
//! gregor adds two rules. A follower that cannot tell whether its leader has a consumer's position returns
//! `OFFSET_NOT_AVAILABLE`, as KIP-392 proposes. And a follower outside the ISR whose log ends at the leader's log start
//! offset, in an earlier epoch, gets a diverging epoch, because nothing is left to compare its log with.

use super::sessions::SessionPartition;
use crate::{
    ledger::{Ledger, ServedLog, ServedRequest},
    time::SimTime,
};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, TopicPartition},
    messages::{FetchRequest, fetch_response::PartitionData},
};
use std::{fmt, net::SocketAddr, ops::RangeInclusive};
use storage::leader_epochs::EpochEndOffset;

/// Who fetches from which broker, and on which terms.
#[derive(Clone, Copy)]
pub(super) struct Fetcher {
    pub broker: BrokerId,
    pub peer: SocketAddr,
    pub received_at: SimTime,
    /// `None` for a consumer.
    pub follower: Option<BrokerId>,
    /// The broker epoch that a follower has sent.
    broker_epoch: BrokerEpoch,
    pub needs_leader: bool,
    pub reads_committed: bool,
    pub bytes_min: i32,
    pub bytes_max: usize,
    version: i16,
}

/// All that a [`FetchAnswer`] takes from its [`Fetcher`].
#[derive(Clone, Copy, PartialEq)]
pub(super) struct FetchTerms {
    follower: Option<BrokerId>,
    needs_leader: bool,
    reads_committed: bool,
}

impl FetchTerms {
    /// With tiered storage, a follower sees only the local log.
    fn log_start(self, log: ServedLog<'_>) -> Offset {
        if self.follower.is_some() { log.replica.log_start_offset } else { log.replica.client_start() }
    }
}

impl Fetcher {
    pub fn new(request: &ServedRequest, body: &FetchRequest) -> Self {
        let version = request.version();
        let replica_id = if version >= 15 { body.replica_state.replica_id } else { body.replica_id };
        let follower = BrokerId::from_wire(replica_id.0);
        Self {
            broker: request.node,
            peer: request.peer,
            received_at: request.received_at,
            follower,
            broker_epoch: BrokerEpoch(body.replica_state.replica_epoch),
            needs_leader: follower.is_some() || version < 11,
            reads_committed: follower.is_none() && body.isolation_level == 1,
            bytes_min: body.min_bytes,
            bytes_max: usize::try_from(body.max_bytes).unwrap_or(0),
            version,
        }
    }

    pub fn terms(self) -> FetchTerms {
        FetchTerms { follower: self.follower, needs_leader: self.needs_leader, reads_committed: self.reads_committed }
    }

    /// Returns whether the broker may take the fetch for one of the follower's earlier incarnations (KIP-903).
    pub fn may_be_stale(self, ledger: &Ledger) -> bool {
        let Some(follower) = self.follower else { return false };
        let images = [ledger.metadata.published_by(self.broker), &ledger.metadata.image];
        images.iter().any(|image| image.broker(follower).is_none_or(|broker| broker.epoch != self.broker_epoch))
    }

    /// Returns whether a fault may have kept the broker from reading a log since the request arrived.
    pub fn is_disturbed(self, ledger: &Ledger) -> bool {
        ledger.undisturbed(SimTime::START).on_node(self.broker).since >= self.received_at
    }
}

impl fmt::Display for Fetcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.follower {
            Some(follower) => write!(f, "follower {follower}"),
            None if self.reads_committed => write!(f, "a read_committed consumer"),
            None => write!(f, "a consumer"),
        }
    }
}

/// The offsets whose change an incremental response must report (`CachedPartition.maybeUpdateResponseData`).
#[derive(Clone, Copy, PartialEq)]
pub(super) struct LogOffsets {
    log_start_offset: Offset,
    high_watermark: Offset,
}

impl LogOffsets {
    pub fn of(entry: &PartitionData) -> Self {
        Self { log_start_offset: Offset(entry.log_start_offset), high_watermark: Offset(entry.high_watermark) }
    }
}

impl fmt::Display for LogOffsets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "log start {}, high watermark {}", self.log_start_offset, self.high_watermark)
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum FetchOutcome {
    Error(ErrorCode),
    Diverges(EpochEndOffset),
    /// The fetcher is due the records below `end`.
    Read {
        end: Offset,
    },
}

#[derive(Clone, PartialEq)]
pub(super) struct FetchAnswer {
    pub tp: TopicPartition,
    pub outcome: FetchOutcome,
    pub offsets: LogOffsets,
    last_stable_offsets: RangeInclusive<Offset>,
    /// Whether log recovery could not read some batches, and so may have missed a marker. The replica then has no last
    /// stable offset to give, which matters only to a `read_committed` consumer.
    has_gap: bool,
    /// Whether the leader epoch and the role are right.
    is_admitted: bool,
    /// Whether a follower outside the ISR fetches. The leader may not know it as a replica, or may be about to add it.
    pub is_outside_isr: bool,
    /// The diverging epoch that such a follower may get at the log start offset.
    unverifiable: Option<EpochEndOffset>,
}

impl FetchAnswer {
    pub fn new(log: ServedLog<'_>, fetcher: FetchTerms, asked: &SessionPartition) -> Self {
        let log_start_offset = fetcher.log_start(log);
        let last_stable_offsets = log.last_stable_offsets();
        let end = match fetcher.follower {
            Some(_) => log.replica.log_end_offset,
            None if fetcher.reads_committed => *last_stable_offsets.start(),
            None => log.high_watermark(),
        };
        let rejection = log.rejection(asked.current_leader_epoch, fetcher.needs_leader);
        let is_outside_isr = fetcher.follower.is_some_and(|follower| !log.replica.isr.contains(&follower));
        let is_unverifiable = is_outside_isr
            && log_start_offset > Offset::ZERO
            && asked.fetch_offset == log_start_offset
            && asked.last_fetched_epoch < log.leader_epoch;
        Self {
            tp: log.tp,
            outcome: rejection.map_or_else(|| check_position(log, fetcher, asked, end), FetchOutcome::Error),
            offsets: LogOffsets { log_start_offset, high_watermark: log.high_watermark() },
            last_stable_offsets,
            has_gap: !log.replica.damaged.is_empty(),
            is_admitted: rejection.is_none(),
            is_outside_isr,
            unverifiable: if is_unverifiable { log.epoch_end(asked.last_fetched_epoch) } else { None },
        }
    }

    pub fn with_high_watermark_of(&self, log: ServedLog<'_>) -> Self {
        let mut answer = self.clone();
        answer.offsets.high_watermark = log.high_watermark();
        answer.last_stable_offsets = *self.last_stable_offsets.start()..=*log.last_stable_offsets().end();
        answer
    }

    pub fn with_log_start(&self, log_start_offset: Offset) -> Self {
        let mut answer = self.clone();
        answer.offsets.log_start_offset = log_start_offset;
        answer
    }

    /// Compares everything but the records.
    pub fn matches(&self, ledger: &Ledger, fetcher: Fetcher, asked: &SessionPartition, entry: &PartitionData) -> bool {
        let code = ErrorCode::from_wire(entry.error_code);
        if !code.is_none() {
            let may_be_unknown_replica = self.is_admitted && self.is_outside_isr;
            return self.outcome == FetchOutcome::Error(code)
                || code == ErrorCode::UnknownLeaderEpoch && may_be_unknown_replica;
        }

        let LogOffsets { log_start_offset, high_watermark } = self.offsets;
        let has_offsets = entry.high_watermark == high_watermark.0
            && (entry.log_start_offset == log_start_offset.0 || fetcher.version < 5)
            && (self.last_stable_offsets.contains(&Offset(entry.last_stable_offset))
                || self.has_gap && !fetcher.reads_committed);
        if !self.is_admitted || !has_offsets {
            return false;
        }
        if entry.preferred_read_replica.0 >= 0 {
            return fetcher.follower.is_none();
        }
        match (diverging_epoch(entry), self.outcome) {
            (Some(end), outcome) => outcome == FetchOutcome::Diverges(end) || self.unverifiable == Some(end),
            (None, FetchOutcome::Read { .. }) => true,
            // A replica that is busy with a slow write gives a consumer no records, without a look at the leader epochs.
            (None, FetchOutcome::Diverges(_) | FetchOutcome::Error(_)) => {
                fetcher.follower.is_none()
                    && (log_start_offset..=high_watermark).contains(&asked.fetch_offset)
                    && fetcher.is_disturbed(ledger)
            }
        }
    }
}

fn check_position(log: ServedLog<'_>, fetcher: FetchTerms, asked: &SessionPartition, end: Offset) -> FetchOutcome {
    let offset = asked.fetch_offset;
    if offset < fetcher.log_start(log).max(Offset::ZERO) {
        return FetchOutcome::Error(ErrorCode::OffsetOutOfRange);
    }
    let beyond_log =
        FetchOutcome::Error(if log.is_leader() { ErrorCode::OffsetOutOfRange } else { ErrorCode::OffsetNotAvailable });
    if asked.last_fetched_epoch.0 >= 0 {
        let is_comparable = log.is_leader() || offset <= log.high_watermark();
        let epoch_end = match fetcher.follower {
            Some(_) => log.epoch_end(asked.last_fetched_epoch),
            None => log.client_epoch_end(asked.last_fetched_epoch),
        };
        let Some(epoch_end) = epoch_end.filter(|_| is_comparable) else {
            return beyond_log;
        };
        if epoch_end.leader_epoch < asked.last_fetched_epoch || epoch_end.end_offset < offset {
            return FetchOutcome::Diverges(epoch_end);
        }
    }
    if offset > log.replica.log_end_offset { beyond_log } else { FetchOutcome::Read { end } }
}

fn diverging_epoch(entry: &PartitionData) -> Option<EpochEndOffset> {
    let end = &entry.diverging_epoch;
    (end.epoch >= 0)
        .then_some(EpochEndOffset { leader_epoch: LeaderEpoch(end.epoch), end_offset: Offset(end.end_offset) })
}

/// Returns whether an entry has an error, a diverging epoch or a preferred read replica.
pub(super) fn is_refusal(entry: &PartitionData) -> bool {
    entry.error_code != 0 || entry.preferred_read_replica.0 >= 0 || diverging_epoch(entry).is_some()
}

pub(super) fn describe(entry: &PartitionData) -> String {
    if entry.error_code != 0 {
        return ErrorCode::from_wire(entry.error_code).to_string();
    }
    let what = diverging_epoch(entry).map_or("success".to_owned(), |end| FetchOutcome::Diverges(end).to_string());
    format!("{what} ({}, last stable {})", LogOffsets::of(entry), entry.last_stable_offset)
}

impl fmt::Display for FetchOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Error(code) => write!(f, "{code}"),
            Self::Diverges(end) => write!(f, "diverging epoch {} that ends at {}", end.leader_epoch, end.end_offset),
            Self::Read { end } => write!(f, "a read up to {end}"),
        }
    }
}

impl fmt::Display for FetchAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stable = &self.last_stable_offsets;
        write!(f, "{} ({}, last stable {} to {})", self.outcome, self.offsets, stable.start(), stable.end())
    }
}

//! Pure. The stored state of one transactional id, and its transitions (Kafka's `TransactionMetadata`).
//!
//! ```text
//! Empty, CompleteCommit, CompleteAbort -> Empty                           InitProducerId
//!                                      -> Ongoing                         the first partition is added
//!                                      -> PrepareAbort                    EndTxn v5 aborts an empty transaction
//! Ongoing                              -> Ongoing                         more partitions are added
//!                                      -> PrepareCommit, PrepareAbort     EndTxn; a timeout or fencing aborts
//! PrepareCommit, PrepareAbort          -> CompleteCommit, CompleteAbort   all partitions have the marker
//! ```
//!
//! A producer never gets the epoch 32767, so that the markers which fence it can have a higher epoch than its batches.
//! It gets a new producer id instead.

use crate::record::TransactionPartitions;
use instrumentation::{mutant, sometimes};
use protocol::{
    ids::{ProducerEpoch, ProducerId, WallMillis},
    transaction::{ProducerIdAndEpoch, TransactionResult, TransactionVersion},
};
use std::fmt;

/// The highest epoch that a producer gets.
pub const PRODUCER_EPOCH_MAX: ProducerEpoch = ProducerEpoch(i16::MAX - 1);

/// The state of a transactional id, with its code in the log. Kafka's `Dead` and `PrepareEpochFence` are missing,
/// because they only mark a write in progress, and are never stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransactionState {
    /// The producer has not started a transaction since InitProducerId.
    Empty = 0,
    /// A transaction is open.
    Ongoing = 1,
    /// The transaction is committed, and some partitions may lack the marker.
    PrepareCommit = 2,
    /// The transaction is aborted, and some partitions may lack the marker.
    PrepareAbort = 3,
    /// All partitions have the commit marker.
    CompleteCommit = 4,
    /// All partitions have the abort marker.
    CompleteAbort = 5,
}

impl TransactionState {
    /// All states, in the order of their codes.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// Returns the name that DescribeTransactions and ListTransactions use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Returns the result of a transaction whose markers are being written.
    pub fn prepared(self) -> Option<TransactionResult> {
        match self {
            Self::PrepareCommit => Some(TransactionResult::Commit),
            Self::PrepareAbort => Some(TransactionResult::Abort),
            Self::Empty | Self::Ongoing | Self::CompleteCommit | Self::CompleteAbort => None,
        }
    }

    /// Returns the result of a transaction whose markers are all written.
    pub fn completed(self) -> Option<TransactionResult> {
        match self {
            Self::CompleteCommit => Some(TransactionResult::Commit),
            Self::CompleteAbort => Some(TransactionResult::Abort),
            Self::Empty | Self::Ongoing | Self::PrepareCommit | Self::PrepareAbort => None,
        }
    }
}

impl fmt::Display for TransactionState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The value of a record in `__transaction_state`: all that the coordinator knows about a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionMetadata {
    /// The producer id and its epoch. Once a transaction is decided, these are the id and the epoch of its markers.
    pub producer: ProducerIdAndEpoch,
    /// The id and epoch before the last bump, as long as the same producer instance may still use them: it retries the
    /// request that caused the bump, or its transaction timed out. `None` if the bump fenced that instance.
    pub last_producer: Option<ProducerIdAndEpoch>,
    /// The id that replaces an exhausted one when the markers are written. The producer may have it already.
    pub next_producer_id: Option<ProducerId>,
    /// The producer's `transaction.timeout.ms`.
    pub timeout_ms: i32,
    /// The state of the latest transaction.
    pub state: TransactionState,
    /// The partitions of the transaction, until it is complete.
    pub partitions: TransactionPartitions,
    /// The time at which the latest transaction of this producer instance started.
    pub start: Option<WallMillis>,
    /// The time of the last transition, from which the transactional id expires.
    pub last_update: WallMillis,
    /// The protocol of the last request, or `V2` if the coordinator aborted the transaction with an epoch bump.
    pub version: TransactionVersion,
}

/// The markers that end one transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionDecision {
    /// The producer id and epoch of the markers.
    pub producer: ProducerIdAndEpoch,
    /// The type of the markers.
    pub result: TransactionResult,
    /// `V2` if the markers have a higher epoch than the transaction's batches.
    pub version: TransactionVersion,
    /// The partitions that need a marker.
    pub partitions: TransactionPartitions,
}

impl TransactionMetadata {
    /// Returns the markers to write, in the states `PrepareCommit` and `PrepareAbort`.
    pub fn decision(&self) -> Option<TransactionDecision> {
        let Self { producer, version, .. } = *self;
        Some(TransactionDecision {
            producer,
            result: self.state.prepared()?,
            version,
            partitions: self.partitions.clone(),
        })
    }

    /// Returns the id and epoch for the producer's next request, or `None` if it needs a new id first.
    pub fn current_producer(&self) -> Option<ProducerIdAndEpoch> {
        let next = self.next_producer_id.map(first_epoch);
        next.or((self.producer.epoch <= PRODUCER_EPOCH_MAX).then_some(self.producer))
    }

    /// Returns whether another bump leaves the producer without a usable epoch.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.producer.epoch >= PRODUCER_EPOCH_MAX
    }

    /// Returns the producer id with the next epoch.
    pub(crate) fn bumped(&self) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch { epoch: ProducerEpoch(self.producer.epoch.0.saturating_add(1)), ..self.producer }
    }

    /// Adds partitions, and starts a transaction if none is open.
    pub(crate) fn add(&self, added: &TransactionPartitions, version: TransactionVersion, now: WallMillis) -> Self {
        let mut partitions = self.partitions.clone();
        for (topic, indexes) in added {
            partitions.entry(topic.clone()).or_default().extend(indexes);
        }
        sometimes!(self.state == TransactionState::Empty, "transaction starts in state Empty");
        sometimes!(self.state == TransactionState::CompleteCommit, "transaction starts in state CompleteCommit");
        sometimes!(self.state == TransactionState::CompleteAbort, "transaction starts in state CompleteAbort");
        sometimes!(self.state == TransactionState::Ongoing, "open transaction gets more partitions");
        let state = TransactionState::Ongoing;
        let start = Some(self.start_or(now));
        Self { state, partitions, start, last_producer: None, last_update: now, version, ..*self }
    }

    /// Decides the transaction, which may be empty. `V2` bumps the epoch.
    pub(crate) fn prepare(&self, result: TransactionResult, version: TransactionVersion, now: WallMillis) -> Self {
        let state = if result.is_commit() { TransactionState::PrepareCommit } else { TransactionState::PrepareAbort };
        let (producer, last_producer) =
            if version.bumps_epoch() { (self.bumped(), Some(self.producer)) } else { (self.producer, None) };
        let start = Some(self.start_or(now));
        Self { producer, last_producer, state, start, last_update: now, version, ..self.clone() }
    }

    /// Aborts the open transaction with one epoch bump, whichever protocol the producer uses: partitions that have the
    /// marker then reject its batches. Only `last_producer` may continue with the transactional id.
    #[mutant(
        "fencing-bumps-twice",
        self.prepare(TransactionResult::Abort, TransactionVersion::V2, now)
            => {
                let mut aborted = self.prepare(TransactionResult::Abort, TransactionVersion::V2, now);
                aborted.producer.epoch = ProducerEpoch(aborted.producer.epoch.0.wrapping_add(1));
                aborted
            }
    )]
    pub(crate) fn fence(&self, last_producer: Option<ProducerIdAndEpoch>, now: WallMillis) -> Self {
        let aborted = self.prepare(TransactionResult::Abort, TransactionVersion::V2, now);
        sometimes!(self.is_exhausted(), "coordinator aborts a transaction in the last producer epoch");
        Self { last_producer, ..aborted }
    }

    /// Completes the decided transaction, and switches to the next producer id if there is one.
    ///
    /// # Panics
    /// Unless the state is `PrepareCommit` or `PrepareAbort`.
    #[must_use]
    pub fn complete(&self, now: WallMillis) -> Self {
        let is_commit = self.state.prepared().expect("only a decided transaction has markers").is_commit();
        sometimes!(is_commit, "transaction reaches state CompleteCommit");
        sometimes!(!is_commit, "transaction reaches state CompleteAbort");
        Self {
            producer: self.next_producer_id.map_or(self.producer, first_epoch),
            next_producer_id: None,
            state: if is_commit { TransactionState::CompleteCommit } else { TransactionState::CompleteAbort },
            partitions: TransactionPartitions::new(),
            last_update: now,
            ..*self
        }
    }

    /// Returns the start of the open transaction, or `now` if none is open.
    fn start_or(&self, now: WallMillis) -> WallMillis {
        self.start.filter(|_| self.state == TransactionState::Ongoing).unwrap_or(now)
    }
}

pub(crate) fn first_epoch(id: ProducerId) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { id, epoch: ProducerEpoch(0) }
}

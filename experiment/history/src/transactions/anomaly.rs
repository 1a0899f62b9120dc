//! Pure. The ways in which a history of transactions can be wrong.

use crate::{
    event::{NamedPartition, TransactionName},
    outcomes::OutcomeName,
};
use protocol::ids::Offset;
use std::sync::Arc;

/// A contradiction in the client history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    /// The guarantee that is violated.
    pub kind: AnomalyKind,
    /// The transactions that contradict each other or a read. Without any one of them there is no contradiction.
    pub transactions: Vec<TransactionName>,
    /// The record that was skipped, or processed twice or never; or the group's offset that was undone.
    pub record: Option<(NamedPartition, Offset)>,
    /// The group whose offsets or input are concerned.
    pub group: Option<Arc<str>>,
    /// The conflicting facts.
    pub message: String,
}

/// A class of anomalies. The names in parentheses are Adya's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AnomalyKind {
    /// A commit succeeded, but a record of the transaction is never visible, or disappears.
    LostCommit,
    /// A commit had no result, and only a part of the transaction is visible.
    TornTransaction,
    /// A consumer saw a record or an offset of an aborted transaction (G1a).
    AbortedRead,
    /// A consumer saw a record or an offset before the producer committed.
    UndecidedRead,
    /// A consumer skipped a record that another consumer received.
    SkippedRecord,
    /// A record is visible at two offsets.
    DuplicateRecord,
    /// Each transaction of a cycle read a record of the next (G1c).
    CircularInformationFlow,
    /// A producer committed after another producer had fenced it.
    FencedCommit,
    /// Two visible transactions of a pipeline have the same input record.
    ProcessedTwice,
    /// No visible transaction of a pipeline has an input record.
    NotProcessed,
    /// An offset fetch returned an older offset than one that was already committed.
    StaleOffset,
    /// A producer id or epoch is negative, was given to two producers, or decreased.
    InvalidProducerEpoch,
    /// A producer got a fatal error that no other producer explains.
    FatalError,
}

impl AnomalyKind {
    /// All kinds, in the order of reports.
    pub const ALL: [Self; 13] = [
        Self::LostCommit,
        Self::TornTransaction,
        Self::AbortedRead,
        Self::UndecidedRead,
        Self::SkippedRecord,
        Self::DuplicateRecord,
        Self::CircularInformationFlow,
        Self::FencedCommit,
        Self::ProcessedTwice,
        Self::NotProcessed,
        Self::StaleOffset,
        Self::InvalidProducerEpoch,
        Self::FatalError,
    ];

    /// Returns the outcomes of which one must be above 0 after such an anomaly. There are none if the anomaly alone
    /// harms no record: the producer gets an error, or any harm is another anomaly too.
    pub fn outcomes(self) -> &'static [OutcomeName] {
        use OutcomeName::{AbortedReads, Duplicated, Expired, Lost, Skipped, Torn, Unread};
        match self {
            Self::LostCommit | Self::TornTransaction => &[Lost, Torn, Unread],
            Self::AbortedRead | Self::UndecidedRead => &[AbortedReads],
            Self::DuplicateRecord | Self::ProcessedTwice => &[Duplicated, AbortedReads, Lost],
            Self::NotProcessed => &[Skipped, Expired, Unread, Lost],
            Self::SkippedRecord
            | Self::CircularInformationFlow
            | Self::FencedCommit
            | Self::StaleOffset
            | Self::InvalidProducerEpoch
            | Self::FatalError => &[],
        }
    }

    /// Returns the name of the kind in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::LostCommit => "lost_commit",
            Self::TornTransaction => "torn_transaction",
            Self::AbortedRead => "aborted_read",
            Self::UndecidedRead => "undecided_read",
            Self::SkippedRecord => "skipped_record",
            Self::DuplicateRecord => "duplicate_record",
            Self::CircularInformationFlow => "circular_information_flow",
            Self::FencedCommit => "fenced_commit",
            Self::ProcessedTwice => "processed_twice",
            Self::NotProcessed => "not_processed",
            Self::StaleOffset => "stale_offset",
            Self::InvalidProducerEpoch => "invalid_producer_epoch",
            Self::FatalError => "fatal_error",
        }
    }
}

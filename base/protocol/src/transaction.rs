//! Pure. The terms of the transaction protocol that producers, coordinators and partitions share (KIP-98, KIP-890).

use crate::ids::{ProducerEpoch, ProducerId};
use crate::record_batch::BatchHeader;
use std::fmt;

/// The internal topic in which the transaction coordinators store their state.
pub const TRANSACTION_STATE_TOPIC: &str = "__transaction_state";
/// The name of the feature whose finalized level is a [`TransactionVersion`].
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// The outcome of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransactionResult {
    /// `read_committed` consumers skip the transaction's records, and its offset commits have no effect.
    Abort,
    /// The transaction's records and offset commits all become visible.
    Commit,
}

impl TransactionResult {
    /// Converts the boolean of EndTxn and WriteTxnMarkers.
    pub const fn from_committed(committed: bool) -> Self {
        if committed { Self::Commit } else { Self::Abort }
    }

    /// Returns the boolean of EndTxn and WriteTxnMarkers.
    pub const fn is_commit(self) -> bool {
        matches!(self, Self::Commit)
    }
}

impl fmt::Display for TransactionResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_commit() { "COMMIT" } else { "ABORT" })
    }
}

/// A level of the feature `transaction.version`, or the protocol of one request or transaction (Kafka's
/// `TransactionVersion`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransactionVersion {
    /// The original protocol: the producer adds partitions itself, and keeps its epoch from one transaction to the next.
    #[default]
    V0,
    /// The same protocol, with tagged fields in the records of `__transaction_state`.
    V1,
    /// Partition leaders add the partitions, and the end of each transaction bumps the producer epoch (KIP-890).
    V2,
}

impl TransactionVersion {
    /// The highest version that this build supports.
    pub const LATEST: Self = Self::V2;

    /// Returns the version with this level, or `None` if this build does not know it.
    pub const fn from_level(level: i16) -> Option<Self> {
        match level {
            0 => Some(Self::V0),
            1 => Some(Self::V1),
            2 => Some(Self::V2),
            _ => None,
        }
    }

    /// Returns the feature level.
    pub const fn level(self) -> i16 {
        self as i16
    }

    /// Returns whether the end of a transaction bumps the producer epoch.
    pub const fn bumps_epoch(self) -> bool {
        matches!(self, Self::V2)
    }
}

/// One instance of a producer. A higher epoch of the same id fences it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProducerIdAndEpoch {
    /// The id that InitProducerId or EndTxn returned.
    pub id: ProducerId,
    /// The epoch that came with the id.
    pub epoch: ProducerEpoch,
}

impl ProducerIdAndEpoch {
    /// The value that stands for no producer on the wire.
    pub const NONE: Self = Self { id: ProducerId::NONE, epoch: ProducerEpoch::NONE };

    /// Returns the producer of a batch.
    pub const fn of_batch(header: &BatchHeader) -> Self {
        Self { id: header.producer_id, epoch: header.producer_epoch }
    }
}

impl fmt::Display for ProducerIdAndEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "producer {} in epoch {}", self.id, self.epoch)
    }
}

//! Pure. EndTxn: commits or aborts a transaction (KIP-98, KIP-890, `TransactionCoordinator.endTransaction`).
//!
//! Version 2 of the protocol bumps the epoch with each decision, so a retry has the last epoch, and a request in the
//! current epoch is about the next transaction. Before version 2, a retry has the current epoch.
//!
//! ```text
//!                 | current epoch, version 2 | current epoch, before | last epoch
//! state           | commit      abort        | commit     abort      | commit       abort
//! Empty           | invalid     decides      | invalid    invalid    | fenced       fenced
//! Ongoing         | decides     decides      | decides    decides    |
//! PrepareCommit   | invalid     completing   | succeeds   invalid    | succeeds     invalid
//! CompleteCommit  | invalid     decides      | succeeds   invalid    | succeeds     invalid
//! PrepareAbort    | invalid     completing   | invalid    succeeds   | stale epoch  succeeds
//! CompleteAbort   | invalid     decides      | invalid    succeeds   | stale epoch  succeeds
//! ```
//!
//! Kafka answers a retry with `CONCURRENT_TRANSACTIONS` until the markers are written, although the decision is final.
//! For a producer whose transaction timed out, see [`TransactionError::code`].

use super::{SentEpoch, TransactionError, TransactionShard};
use crate::{
    metadata::{TransactionMetadata, TransactionState, first_epoch},
    record::{TransactionRecord, TransactionalId},
};
use instrumentation::{mutant, reachable, sometimes};
use protocol::{
    ids::{ProducerId, WallMillis},
    transaction::{ProducerIdAndEpoch, TransactionResult, TransactionVersion},
};

/// A request to commit or abort a transaction.
#[derive(Clone, Debug)]
pub struct EndTransaction {
    /// The producer's `transactional.id`.
    pub id: TransactionalId,
    /// The id and epoch that the producer used in the transaction.
    pub producer: ProducerIdAndEpoch,
    /// The outcome that the producer requests.
    pub result: TransactionResult,
    /// `V2` if the response can carry a new id and epoch.
    pub version: TransactionVersion,
}

impl TransactionShard {
    /// Decides the transaction, or confirms the decision. Returns the id and epoch for the producer's next transaction.
    /// `unused_id` replaces a producer id whose epochs are exhausted.
    ///
    /// # Errors
    /// See [`TransactionError`].
    #[mutant(
        "delayed-endtxn",
        request.version
            => match sent {
                SentEpoch::Current if is_open || decided == Some(result) => TransactionVersion::V0,
                _ => request.version,
            }
    )]
    #[mutant("empty-abort-fails", result.is_commit() => true)]
    #[mutant("commit-after-timeout-is-invalid", TransactionError::EpochBumped => TransactionError::InvalidState)]
    #[mutant("exhausted-epoch-returned", prepared.next_producer_id => None)]
    pub fn end_transaction(
        &self,
        request: &EndTransaction,
        unused_id: Option<ProducerId>,
        now: WallMillis,
        records: &mut Vec<TransactionRecord>,
    ) -> Result<ProducerIdAndEpoch, TransactionError> {
        let (metadata, sent) = self.owned_by(&request.id, request.producer)?;
        let state = metadata.state;
        let result = request.result;
        let is_open = state == TransactionState::Ongoing;
        let decided = state.prepared().or(state.completed());
        let version = request.version;
        match sent {
            SentEpoch::Current if is_open => {
                sometimes!(result.is_commit() && version.bumps_epoch(), "producer commits with an epoch bump");
                sometimes!(result.is_commit() && !version.bumps_epoch(), "producer commits without an epoch bump");
                sometimes!(!result.is_commit() && version.bumps_epoch(), "producer aborts with an epoch bump");
                sometimes!(!result.is_commit() && !version.bumps_epoch(), "producer aborts without an epoch bump");
            }
            SentEpoch::Current if version.bumps_epoch() => {
                if result.is_commit() {
                    return Err(TransactionError::InvalidState);
                }
                reachable!("producer aborts an empty transaction");
            }
            SentEpoch::Current | SentEpoch::Last if decided == Some(result) => {
                sometimes!(state.prepared().is_some(), "EndTxn is repeated while markers are written");
                sometimes!(state.completed().is_some(), "EndTxn is repeated after the transaction is complete");
                if !version.bumps_epoch() {
                    // The request may be about a later transaction, which only the next coordinator knows.
                    records.push(TransactionRecord::no_op());
                    return Ok(request.producer);
                }
                if let Some(current) = metadata.current_producer() {
                    return Ok(current);
                }
                // The last epoch ended in a timeout. An empty transaction gives the producer its new id.
            }
            SentEpoch::Current => return Err(TransactionError::InvalidState),
            SentEpoch::Last => {
                sometimes!(decided == Some(TransactionResult::Abort), "commit arrives after the coordinator's abort");
                return Err(match decided {
                    Some(TransactionResult::Abort) => TransactionError::EpochBumped,
                    Some(TransactionResult::Commit) => TransactionError::InvalidState,
                    None => TransactionError::Fenced,
                });
            }
        }
        if state.prepared().is_some() {
            return Err(TransactionError::Completing);
        }
        let mut prepared = metadata.prepare(result, version, now);
        if prepared.current_producer().is_none() {
            reachable!("EndTxn replaces an exhausted producer id");
            let next_producer_id = Some(unused_id.ok_or(TransactionError::NeedsProducerId)?);
            prepared = TransactionMetadata { next_producer_id, last_producer: Some(request.producer), ..prepared };
        }
        let next = prepared.next_producer_id.map_or(prepared.producer, first_epoch);
        records.push(TransactionRecord::new(&request.id, prepared));
        Ok(next)
    }
}

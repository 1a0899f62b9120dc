//! What a replica keeps of a batch that fails on its way to the log: a count, and the sequence number of its retry.
//!
//! A log accepts any sequence number from a producer of which it has no state. If that producer's first batch fails,
//! the next one is often on its way already, and would overtake the retry. So the replica remembers the first one, and
//! rejects later ones until it is back (Kafka's tentative sequence).
//!
//! The validation, the verification and the append of a producer's batch fail with a [`BatchFailure`]. A response needs
//! a [`Rejection`], and [`BatchFailure::reject`] is the only conversion, so no caller can forget to tell the replica.

use super::Rejection;
use crate::{
    partition::{Partition, rejection::AppendRejection, replica::appending::AppendError},
    transaction_coordinator::verification::VerificationError,
};
use protocol::{
    error_code::ErrorCode,
    record_batch::{BatchError, BatchHeader},
};

/// The reason why a batch for a local replica has failed.
#[derive(Clone, Debug)]
pub(super) enum BatchFailure {
    /// The validation has found a fault.
    Invalid(BatchError),
    /// The validation has panicked, or the broker is stopping.
    ValidationAborted,
    /// The validation had no thread by the request's timeout. The producer's next batch may be in another size class.
    ValidationTimedOut,
    /// The append had not returned when its disk timed out.
    DiskTimedOut,
    /// The leader has not started its next leader epoch in time.
    NextEpochTimedOut,
    /// The append has returned an error.
    Append(AppendError),
    /// A failed verification, and its code in the request's version.
    Unverified(ErrorCode, VerificationError),
}

impl BatchFailure {
    /// Tells the replica of the failure, and returns the rejection for the response. `header` is `None` only if it
    /// cannot be parsed.
    pub fn reject(self, partition: &Partition, header: Option<&BatchHeader>) -> Rejection {
        let is_validated = !matches!(self, Self::Invalid(_) | Self::ValidationAborted | Self::ValidationTimedOut);
        if is_validated {
            partition.traffic().failed_produces.add(1);
        }

        if let Some(header) = header {
            self.expect_retry(partition, header);
        }

        match self {
            Self::Invalid(error) => Rejection::Batch(error),
            Self::ValidationAborted => Rejection::Code(ErrorCode::UnknownServerError),
            Self::ValidationTimedOut => Rejection::Code(ErrorCode::RequestTimedOut),
            Self::DiskTimedOut => Rejection::Code(ErrorCode::KafkaStorageError),
            Self::NextEpochTimedOut => Rejection::Append(AppendRejection::NotLeader.into()),
            Self::Append(error) => Rejection::Append(error),
            Self::Unverified(code, error) => Rejection::Unverified(code, error),
        }
    }

    /// Makes the replica remember any batch that has waited in vain. It also remembers a transactional batch to which
    /// the leader or the coordinator has responded with a retriable error.
    fn expect_retry(&self, partition: &Partition, header: &BatchHeader) {
        let (has_waited_in_vain, response) = match self {
            Self::Invalid(_) | Self::ValidationAborted => (false, None),
            Self::ValidationTimedOut | Self::DiskTimedOut => (true, None),
            Self::NextEpochTimedOut => (true, Some(ErrorCode::NotLeaderOrFollower)),
            Self::Append(error) => (false, Some(error.error_code())),
            Self::Unverified(code, _) => (false, Some(*code)),
        };

        if has_waited_in_vain {
            partition.expect_retry_after_stall(header);
        }
        if header.is_transactional() && response.is_some_and(ErrorCode::is_retriable) {
            match partition.lock_unless_stalled() {
                Ok(mut replica) => replica.expect_retry(header),
                Err(_) => partition.expect_retry_after_stall(header),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::acknowledgement::Acks;
    use crate::partition::tests::{between_epochs, run};
    use protocol::compression::Compression;
    use protocol::ids::{ProducerEpoch, ProducerId, Sequence, WallMillis};
    use protocol::record_batch::BatchBuilder;

    fn batch(mut builder: BatchBuilder, sequence: i32) -> (Vec<u8>, BatchHeader) {
        builder.push(WallMillis(0), None, Some(b"value"), &[]);
        let bytes = builder.finish(ProducerId(7), ProducerEpoch(0), Sequence(sequence)).to_vec();
        let header = BatchHeader::parse(&bytes).unwrap();
        (bytes, header)
    }

    /// Fails a producer's first batch, and returns whether the leader then rejects its second one.
    async fn is_remembered(failure: BatchFailure, first: BatchBuilder) -> bool {
        let (partition, election) = between_epochs().await;
        election.finish().await;
        let (_, header) = batch(first, 0);
        failure.reject(&partition, Some(&header));

        let (mut bytes, header) = batch(BatchBuilder::new(Compression::None), 1);
        let appended = partition.locked().append_as_leader(&mut bytes, &[header], Acks::Leader);
        let Err(error) = appended else { return false };
        assert_eq!(error.error_code(), ErrorCode::OutOfOrderSequenceNumber);
        true
    }

    #[test]
    fn replica_remembers_first_batch_after_vain_wait_or_retriable_error_in_transaction() {
        let rejected = |rejection: AppendRejection| BatchFailure::Append(rejection.into());
        let unverified = |code| BatchFailure::Unverified(code, VerificationError::Coordinator(code));
        // Whether the batch is remembered without a transaction, and in one.
        let cases = [
            (BatchFailure::ValidationAborted, false, false),
            (BatchFailure::ValidationTimedOut, true, true),
            (BatchFailure::DiskTimedOut, true, true),
            (BatchFailure::NextEpochTimedOut, true, true),
            (rejected(AppendRejection::NotLeader), false, true),
            (rejected(AppendRejection::Mirror), false, false),
            (unverified(ErrorCode::NotEnoughReplicas), false, true),
            (unverified(ErrorCode::InvalidTxnState), false, false),
        ];
        for (failure, without_transaction, in_transaction) in cases {
            for (is_transactional, expected) in [(false, without_transaction), (true, in_transaction)] {
                let failure = failure.clone();
                run(move || async move {
                    let builder = BatchBuilder::new(Compression::None);
                    let first = if is_transactional { builder.transactional() } else { builder };
                    let found = is_remembered(failure.clone(), first).await;
                    assert_eq!(found, expected, "{failure:?}, transactional: {is_transactional}");
                });
            }
        }
    }
}

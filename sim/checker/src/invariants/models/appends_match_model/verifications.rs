//! Pure. The refusals that a leader may pass on from a transaction coordinator (KIP-890, `AddPartitionsToTxnManager`).
//!
//! A leader asks the coordinator before it appends the first batch of a transaction. If that is loading, has moved or does
//! not answer, the producer must get an error that it retries (KAFKA-15459). An error that ends the transaction needs a
//! coordinator that has refused this producer since the batch arrived, or a marker or a new leader epoch meanwhile.
//!
//! A leader calls the coordinator on its own broker without a request, so any refusal passes there.

use crate::{invariants::Ledger, ledger::ServedRequest, time::SimTime};
use collections::SortedMap;
use metadata::image::Image;
use protocol::{
    error_code::ErrorCode,
    ids::{ProducerId, TopicPartition},
    messages::{AddPartitionsToTxnRequest, ProduceRequest, WriteTxnMarkersRequest},
};

/// The errors of a failed verification after which a producer cannot commit its transaction.
pub(super) const FINAL_ERRORS: [ErrorCode; 4] = [
    ErrorCode::InvalidProducerEpoch,
    ErrorCode::InvalidProducerIdMapping,
    ErrorCode::InvalidTxnState,
    ErrorCode::TransactionAbortable,
];

/// The reasons that producers have had to get one of the [`FINAL_ERRORS`].
#[derive(Default)]
pub(super) struct Refusals {
    /// When a coordinator last refused each producer with each of them.
    refused_at: SortedMap<(ProducerId, ErrorCode), SimTime>,
    /// When a marker of each producer last reached a broker.
    marked_at: SortedMap<ProducerId, SimTime>,
}

impl Refusals {
    /// Follows a poll of WriteTxnMarkers. Even a marker that is not appended may void a verification.
    pub fn note_markers(&mut self, ledger: &Ledger, served: &ServedRequest) {
        for marker in served.request::<WriteTxnMarkersRequest>().iter().flat_map(|request| &request.markers) {
            self.marked_at.insert(marker.producer_id.into(), ledger.now);
        }
    }

    /// Follows a coordinator's response to a leader, which `transaction_coordinator_matches_model` judges.
    pub fn note_response(&mut self, ledger: &Ledger, served: &ServedRequest) {
        let Some(request) = served.request::<AddPartitionsToTxnRequest>() else { return };
        let Some(response) = served.response::<AddPartitionsToTxnRequest>() else { return };
        for result in &response.results_by_transaction {
            let asked = request.transactions.iter().filter(|asked| asked.transactional_id == result.transactional_id);
            let partitions = result.topic_results.iter().flat_map(|topic| &topic.results_by_partition);
            let codes = Vec::from_iter(partitions.flat_map(|partition| passed_on_as(partition.partition_error_code)));
            for transaction in asked {
                self.refused_at.extend(codes.iter().map(|code| ((transaction.producer_id.into(), *code), ledger.now)));
            }
        }
    }

    /// Returns whether the verification of a Produce request's batch for `tp` may have ended with this error.
    ///
    /// With transaction version 2, a marker makes the producer retry, and is no reason for `TRANSACTION_ABORTABLE`.
    pub fn explains(
        &self,
        ledger: &Ledger,
        served: &ServedRequest,
        (tp, producer_id): (TopicPartition, ProducerId),
        code: ErrorCode,
        is_version_2: bool,
    ) -> bool {
        let has_new_role = ledger.health.role_changed_at(served.node, tp) >= served.received_at;
        let has_marker = self.marked_at.get(&producer_id).is_some_and(|at| *at >= served.received_at);
        self.refused_at.get(&(producer_id, code)).is_some_and(|at| *at >= served.received_at)
            || code == ErrorCode::InvalidTxnState && (has_marker || has_new_role)
            || code == ErrorCode::TransactionAbortable && has_marker && !is_version_2
            || may_be_coordinator(ledger, served)
    }
}

fn passed_on_as(code: i16) -> Vec<ErrorCode> {
    match ErrorCode::from_wire(code) {
        ErrorCode::ProducerFenced => vec![ErrorCode::InvalidProducerEpoch],
        // An old client does not know this code.
        ErrorCode::TransactionAbortable => vec![ErrorCode::TransactionAbortable, ErrorCode::InvalidTxnState],
        code if FINAL_ERRORS.contains(&code) => vec![code],
        _ => Vec::new(),
    }
}

/// Returns whether the broker that serves a Produce request may have coordinated its transaction meanwhile.
fn may_be_coordinator(ledger: &Ledger, served: &ServedRequest) -> bool {
    let id = served.request::<ProduceRequest>().and_then(|request| request.transactional_id.as_ref());
    let Some(log) = id.and_then(|id| ledger.metadata.transaction_partition(id.as_str())) else { return false };
    let leads = |image: &Image| image.partition(log).is_some_and(|state| state.leader == Some(served.node));
    ledger.metadata.images_back_to(served.image_on_arrival).any(leads)
        || ledger.health.role_changed_at(served.node, log) >= served.received_at
}

//! Pure. Allocation of producer id blocks to brokers (KIP-730, `ProducerIdControlManager`).

use super::brokers::check_epoch;
use super::draft::MetadataDraft;
use metadata::record::Record;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, ProducerId};
use protocol::messages::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};

/// The number of producer ids in a block (`ProducerIdsBlock.PRODUCER_ID_BLOCK_SIZE`).
const BLOCK_SIZE: i32 = 1000;

/// Allocates the next block to a broker. Fails with STALE_BROKER_EPOCH if the broker epoch is not the registered one,
/// and with UNKNOWN_SERVER_ERROR if the 2^63 ids are exhausted.
#[instrumentation::mutate]
pub(super) fn allocate(
    draft: &mut MetadataDraft<'_>,
    request: &AllocateProducerIdsRequest,
) -> AllocateProducerIdsResponse {
    let (broker_id, broker_epoch) = (BrokerId::from(request.broker_id), BrokerEpoch(request.broker_epoch));
    let reject = |code: ErrorCode| AllocateProducerIdsResponse::default().with_error_code(code as i16);
    if let Err(code) = check_epoch(draft.image(), broker_id, broker_epoch) {
        return reject(code);
    }
    let first = draft.image().producer_ids.next_producer_id;
    let Some(next) = first.0.checked_add(i64::from(BLOCK_SIZE)) else {
        return reject(ErrorCode::UnknownServerError);
    };
    draft.push(Record::ProducerIds { broker_id, broker_epoch, next_producer_id: ProducerId(next) });
    AllocateProducerIdsResponse::default().with_producer_id_start(first.into()).with_producer_id_len(BLOCK_SIZE)
}

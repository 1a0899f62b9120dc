//! AddOffsetsToTxn (25): adds the `__consumer_offsets` partition of a group to a transaction, before the producer
//! commits offsets in it (KIP-98). In transaction version 2, TxnOffsetCommit does that itself.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    coordination::{fenced_for_version, producer},
};
use crate::group_coordinator::{OFFSETS_TOPIC, partition_for};
use protocol::{
    error_code::ErrorCode,
    messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse},
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;
use transactions::shard::{AddMode, AddPartitions};

/// The first version with `PRODUCER_FENCED`.
const PRODUCER_FENCED_SINCE: i16 = 2;

/// Needs `Write` on the transactional id and `Read` on the group.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: AddOffsetsToTxnRequest,
) -> HandlerResult {
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        let error = add(&services, &context, &request).await.err().unwrap_or(ErrorCode::None);
        let response = AddOffsetsToTxnResponse::default()
            .with_throttle_time_ms(context.throttle_time_ms())
            .with_error_code(fenced_for_version(error, &context, PRODUCER_FENCED_SINCE).code());
        context.respond(&response)
    }))
}

async fn add(services: &Services, context: &RequestContext, request: &AddOffsetsToTxnRequest) -> Result<(), ErrorCode> {
    let id = request.transactional_id.as_str();
    let group = request.group_id.as_str();
    context.authorize(AclOperation::Write, Resource::TransactionalId(id))?;
    context.authorize(AclOperation::Read, Resource::Group(group))?;
    // A producer looks up the group coordinator only after this request, so it may be the first user of any group.
    services.auto_creation.create_internal(OFFSETS_TOPIC, context.deadline).await;
    let partition = {
        let image = services.metadata.image();
        let topic = image.topic_by_name(OFFSETS_TOPIC).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        partition_for(group, topic.partition_count())
    };
    let request = AddPartitions {
        id: id.into(),
        producer: producer(request.producer_id, request.producer_epoch),
        partitions: [(OFFSETS_TOPIC.into(), [partition].into())].into(),
        mode: AddMode::Explicit,
    };
    services.transactions.add_partitions(&request, context.deadline).await.map(drop)
}

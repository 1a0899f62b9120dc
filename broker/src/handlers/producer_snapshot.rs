//! ProducerSnapshot (20004): a follower with an empty log fetches the producer state for the records below its start
//! offset.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    locate::{self, TopicRef},
};
use crate::partition::storage_error;
use protocol::{
    error_code::ErrorCode,
    internal::{ProducerSnapshotRequest, ProducerSnapshotResponse},
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;
use storage::ProducerState;

/// Responds immediately, from memory. The errors are the same as for Fetch.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: ProducerSnapshotRequest,
) -> HandlerResult {
    let authorized = context.authorize(AclOperation::ClusterAction, Resource::Cluster);
    context.done(&match authorized.and_then(|()| producers(services, &request)) {
        Ok(producers) => ProducerSnapshotResponse {
            error_code: ErrorCode::None.code(),
            snapshot: producers.encode_snapshot().into(),
        },
        Err(error) => ProducerSnapshotResponse { error_code: error.code(), ..Default::default() },
    })
}

fn producers(services: &Services, request: &ProducerSnapshotRequest) -> Result<ProducerState, ErrorCode> {
    let image = services.metadata.image();
    let topic = TopicRef::Id(request.partition.topic_id).find(&image)?;
    let partition = locate::replica(services, topic, request.partition.partition)?;
    let replica = partition.lock().map_err(storage_error)?;
    replica.committed_producers_below(request.current_leader_epoch, request.offset).map_err(|error| error.error_code())
}

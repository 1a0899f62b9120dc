//! BrokerProbe (20002): a new active controller checks that this broker is alive, and reads its incarnation.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerEpoch, IncarnationId},
    internal::{BrokerProbeRequest, BrokerProbeResponse},
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// Responds immediately, regardless of the broker's other work. A controller of another cluster gets only
/// `INCONSISTENT_CLUSTER_ID`.
pub(super) fn handle(services: &Arc<Services>, context: &RequestContext, request: BrokerProbeRequest) -> HandlerResult {
    let broker_id = services.config.node_id;
    let mismatch = (request.cluster_id != services.config.cluster_id).then_some(ErrorCode::InconsistentClusterId);
    let response = match context.authorize(AclOperation::ClusterAction, Resource::Cluster).err().or(mismatch) {
        None => BrokerProbeResponse {
            error_code: ErrorCode::None.code(),
            broker_id,
            broker_epoch: services.lifecycle.broker_epoch().unwrap_or(BrokerEpoch::UNKNOWN),
            incarnation_id: services.lifecycle.incarnation_id(),
        },
        Some(error) => BrokerProbeResponse {
            error_code: error.code(),
            broker_id,
            broker_epoch: BrokerEpoch::UNKNOWN,
            incarnation_id: IncarnationId::ZERO,
        },
    };
    context.done(&response)
}

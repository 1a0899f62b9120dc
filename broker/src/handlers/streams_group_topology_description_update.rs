//! StreamsGroupTopologyDescriptionUpdate (93): a member sends the graph of its processors, for a Java plug-in of the
//! broker to store (KIP-1331). gregor answers as Kafka does without that plug-in. A client sends the request only when
//! a heartbeat's response asks for it, and none does.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    coordination::require_streams_groups,
    view::text,
};
use protocol::{
    error_code::ErrorCode,
    messages::{StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse},
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

const NO_PLUGIN: &str = "The broker has no streams group topology description plugin configured.";

/// Returns `UNSUPPORTED_VERSION` to a principal that may read the group.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: StreamsGroupTopologyDescriptionUpdateRequest,
) -> HandlerResult {
    let group = Resource::Group(request.group_id.as_str());
    let admitted = require_streams_groups(services).and_then(|()| context.authorize(AclOperation::Read, group));
    let (error, message) = match admitted {
        Ok(()) => (ErrorCode::UnsupportedVersion, NO_PLUGIN),
        Err(error) => (error, error.message()),
    };
    let response = StreamsGroupTopologyDescriptionUpdateResponse::default()
        .with_throttle_time_ms(context.throttle_time_ms())
        .with_error_code(error.code())
        .with_error_message(Some(text(message)));
    HandlerResult::Done(context.respond(&response))
}

//! DescribeConfigs (32), which controllers serve too.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
};
use protocol::messages::DescribeConfigsRequest;
use socket_server::describe_configs::{DescribedNode, respond};
use std::sync::Arc;

/// Responds immediately, from this broker's metadata.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: DescribeConfigsRequest,
) -> HandlerResult {
    let config = &services.config;
    let image = services.metadata.image();
    let node = DescribedNode { id: config.node_id, properties: &config.properties, image: &image };
    HandlerResult::Done(respond(&node, context, &request))
}

//! Metadata (3): returns brokers, topics and partition leaders, and creates missing topics if auto-creation is enabled.

mod response;

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
};
use protocol::messages::MetadataRequest;
use response::MetadataResult;
use std::{sync::Arc, time::Duration};

/// How long a response waits for auto-created topics. Kafka does not wait: its clients get `UNKNOWN_TOPIC_OR_PARTITION`
/// and retry.
const CREATION_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Responds immediately from the cached metadata, unless topics must be created. In that case it responds once they
/// exist, or with `UNKNOWN_TOPIC_OR_PARTITION` after [`CREATION_TIMEOUT`].
pub(super) fn handle(services: &Arc<Services>, context: &RequestContext, request: MetadataRequest) -> HandlerResult {
    let current = lookup(services, context, &request);
    if current.missing.is_empty() {
        return HandlerResult::Done(respond(context, current));
    }
    let services = services.clone();
    let context = context.clone();
    let missing = current.missing;
    HandlerResult::Waiting(Box::pin(async move {
        let deadline = (runtime::time::now() + CREATION_TIMEOUT).min(context.deadline);
        services.auto_creation.create(&context, missing, deadline).await;
        respond(&context, lookup(&services, &context, &request))
    }))
}

fn lookup(services: &Services, context: &RequestContext, request: &MetadataRequest) -> MetadataResult {
    let image = services.metadata.image();
    let view = services.view(&image, context);
    let auto_create = services.server_config.auto_create_topics && request.allow_auto_topic_creation;
    response::build(context, view, &services.config.cluster_id, request, auto_create)
}

fn respond(context: &RequestContext, result: MetadataResult) -> ResponseAction {
    context.respond(&result.response.with_throttle_time_ms(context.throttle_time_ms()))
}

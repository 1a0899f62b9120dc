//! DescribeTransactions (65): the state of transactional ids that this broker coordinates (KIP-664).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    view::text,
};
use protocol::{
    error_code::ErrorCode,
    messages::{
        DescribeTransactionsRequest, DescribeTransactionsResponse,
        describe_transactions_response::{TopicData, TransactionState},
        topic_name,
    },
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// Needs `Describe` on each transactional id. The response omits the topics that the principal may not describe.
///
/// While markers are written it lists all partitions of the transaction; Kafka omits those that have the marker.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: DescribeTransactionsRequest,
) -> HandlerResult {
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        let mut response = DescribeTransactionsResponse::default().with_throttle_time_ms(context.throttle_time_ms());
        for id in super::distinct(request.transactional_ids, Clone::clone) {
            let described = describe(&services, &context, id.as_str()).await;
            let described = described.unwrap_or_else(|error| TransactionState::default().with_error_code(error.code()));
            response.transaction_states.push(described.with_transactional_id(id));
        }
        context.respond(&response)
    }))
}

async fn describe(services: &Services, context: &RequestContext, id: &str) -> Result<TransactionState, ErrorCode> {
    context.authorize(AclOperation::Describe, Resource::TransactionalId(id))?;
    if id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let metadata =
        services.transactions.describe(id, context.deadline).await?.ok_or(ErrorCode::TransactionalIdNotFound)?;
    let topics = metadata
        .partitions
        .iter()
        .filter(|(topic, _)| context.is_authorized(AclOperation::Describe, Resource::Topic(topic)))
        .map(|(topic, indexes)| {
            TopicData::default()
                .with_topic(topic_name(topic))
                .with_partitions(indexes.iter().map(|index| index.0).collect())
        });
    Ok(TransactionState::default()
        .with_transaction_state(text(metadata.state.name()))
        .with_transaction_timeout_ms(metadata.timeout_ms)
        .with_transaction_start_time_ms(metadata.start.map_or(-1, |start| start.0))
        .with_producer_id(metadata.producer.id.into())
        .with_producer_epoch(metadata.producer.epoch.0)
        .with_topics(topics.collect()))
}

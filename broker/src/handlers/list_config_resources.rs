//! ListConfigResources (74): lists the configurable resources (KIP-1142; version 0 was ListClientMetricsResources).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    view::{ClusterView, text},
};
use metadata::record;
use protocol::{
    error_code::ErrorCode,
    messages::{
        ListConfigResourcesRequest, ListConfigResourcesResponse, list_config_resources_response::ConfigResource,
    },
};
use socket_server::authorizer::{AclOperation, Resource};
use socket_server::describe_configs::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC};
use std::sync::Arc;

/// Returns the resource types that a version supports (`ListConfigResourcesRequest.supportedResourceTypes`).
fn supported_types(version: i16) -> &'static [i8] {
    if version == 0 { &[CLIENT_METRICS] } else { &[TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP] }
}

/// Responds immediately (`KafkaApis.handleListConfigResources`). Topics, brokers and broker loggers are always listed;
/// groups and client metrics subscriptions only if they have a configuration. A resource type that the version does not
/// support gets `UNSUPPORTED_VERSION`.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: ListConfigResourcesRequest,
) -> HandlerResult {
    let image = services.metadata.image();
    let view = services.view(&image, context);
    let response = match context.authorize(AclOperation::DescribeConfigs, Resource::Cluster) {
        Ok(()) => build_response(view, context.api_version, &request.resource_types),
        Err(error) => ListConfigResourcesResponse::default().with_error_code(error.code()),
    };
    context.done(&response.with_throttle_time_ms(context.throttle_time_ms()))
}

fn build_response(view: ClusterView<'_>, version: i16, requested: &[i8]) -> ListConfigResourcesResponse {
    let supported = supported_types(version);
    if requested.iter().any(|kind| !supported.contains(kind)) {
        return ListConfigResourcesResponse::default().with_error_code(ErrorCode::UnsupportedVersion.code());
    }
    let is_requested = |kind: i8| supported.contains(&kind) && (requested.is_empty() || requested.contains(&kind));
    let resource =
        |kind: i8, name: &str| ConfigResource::default().with_resource_type(kind).with_resource_name(text(name));
    let mut resources = Vec::new();
    for (configured, _) in view.image.configs.iter() {
        let (kind, name) = match configured {
            record::ConfigResource::Group(name) => (GROUP, name),
            record::ConfigResource::ClientMetrics(name) => (CLIENT_METRICS, name),
            record::ConfigResource::Topic(_) | record::ConfigResource::Broker(_) => continue,
        };
        if is_requested(kind) {
            resources.push(resource(kind, name.as_str()));
        }
    }
    for kind in [BROKER_LOGGER, BROKER] {
        if is_requested(kind) {
            resources.extend(view.brokers().map(|(id, ..)| resource(kind, &id.to_string())));
        }
    }
    if is_requested(TOPIC) {
        resources.extend(view.image.topics_by_name().map(|topic| resource(TOPIC, &topic.name)));
    }
    ListConfigResourcesResponse::default().with_config_resources(resources)
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{LISTENER, MetadataFixture};
    use super::*;
    use protocol::ids::BrokerId;

    fn listed(version: i16, requested: &[i8]) -> String {
        let set = |resource| record::Record::Config { resource, name: "key".into(), value: Some("value".into()) };
        let cluster = MetadataFixture::with_brokers(2)
            .topic(1, "orders", 1)
            .fenced(2)
            .with(set(record::ConfigResource::Group("g".into())))
            .with(set(record::ConfigResource::ClientMetrics("m".into())));
        let view = ClusterView { image: cluster.image(), listener: LISTENER, node_id: BrokerId(1) };
        let response = build_response(view, version, requested);
        let resources = response
            .config_resources
            .iter()
            .map(|entry| format!("{}:{}", entry.resource_type, entry.resource_name.as_str()));
        let code = ErrorCode::from_code(response.error_code).expect("the error code is a known Kafka code");
        format!("{code} {}", resources.collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn response_lists_requested_types_or_all_when_filter_is_empty() {
        assert_eq!(listed(1, &[]), "NONE 32:g 16:m 8:1 8:2 4:1 4:2 2:orders");
        assert_eq!(listed(1, &[TOPIC, GROUP]), "NONE 32:g 2:orders");
        assert_eq!(listed(1, &[TOPIC, 7]), "UNSUPPORTED_VERSION ");
    }

    #[test]
    fn version_0_lists_only_client_metrics_subscriptions() {
        assert_eq!(listed(0, &[]), "NONE 16:m");
    }
}

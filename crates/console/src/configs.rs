//! The configuration of a topic. It is too large for a snapshot, so its page asks a broker.

use crate::snapshot::ClusterSnapshot;
use administration::health::ProbePlan;
use client::{BrokerId, ClientError};
use protocol::messages::{
    DescribeConfigsRequest, describe_configs_request::DescribeConfigsResource,
    describe_configs_response::DescribeConfigsResourceResult, topic_name,
};

/// The resource type of a topic.
const TOPIC_RESOURCE: i8 = 2;
/// The source of a value that is set on the topic itself, and the sources on the brokers.
pub(crate) const TOPIC_SOURCE: i8 = 1;
pub(crate) const BROKER_SOURCES: [i8; 3] = [2, 3, 4];

/// Returns the part of a request that asks for all keys of a topic.
pub(crate) fn resource(topic: &str) -> DescribeConfigsResource {
    let resource = DescribeConfigsResource::default().with_resource_type(TOPIC_RESOURCE);
    resource.with_resource_name(topic_name(topic).0).with_configuration_keys(None)
}

/// Returns the keys, starting with those that are set on the topic.
pub(crate) async fn describe(
    brokers: &ProbePlan,
    cluster: &ClusterSnapshot,
    topic: &str,
) -> Result<Vec<DescribeConfigsResourceResult>, String> {
    let running = cluster.nodes.values().filter(|node| node.takes_part());
    let address = running.filter_map(|node| cluster.address_of(BrokerId(node.id)).ok()).next();
    let request = DescribeConfigsRequest::default().with_resources(vec![resource(topic)]);
    let response = brokers.call(address.ok_or("no broker responds")?, &request).await;
    let result = response.map_err(|error| error.to_string())?.results.pop().unwrap_or_default();
    if let Some(error) = ClientError::from_code(result.error_code, None) {
        return Err(error.to_string());
    }
    let mut entries = result.configs;
    entries.sort_by_key(|entry| (entry.config_source != TOPIC_SOURCE, entry.name.clone()));
    Ok(entries)
}

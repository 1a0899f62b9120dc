//! The configuration of a topic, a broker or a group. It is too large for a snapshot, so its page asks a broker.

use crate::snapshot::ClusterSnapshot;
use administration::health::ProbePlan;
use client::{BrokerId, ClientError};
use protocol::messages::{
    DescribeConfigsRequest, describe_configs_request::DescribeConfigsResource,
    describe_configs_response::DescribeConfigsResourceResult, topic_name,
};

/// The resource types.
const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
const GROUP_RESOURCE: i8 = 32;
/// The source of a value that is set on the topic itself, and the sources on the brokers.
pub(crate) const TOPIC_SOURCE: i8 = 1;
pub(crate) const BROKER_SOURCES: [i8; 3] = [DYNAMIC_BROKER_SOURCE, DYNAMIC_DEFAULT_SOURCE, STATIC_BROKER_SOURCE];
pub(crate) const DYNAMIC_BROKER_SOURCE: i8 = 2;
pub(crate) const DYNAMIC_DEFAULT_SOURCE: i8 = 3;
pub(crate) const STATIC_BROKER_SOURCE: i8 = 4;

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
    let mut entries = ask(brokers, cluster.any_address()?, resource(topic)).await?;
    entries.sort_by_key(|entry| (entry.config_source != TOPIC_SOURCE, entry.name.clone()));
    Ok(entries)
}

/// Returns the keys of a broker, in the order of precedence of their sources.
pub(crate) async fn describe_broker(
    brokers: &ProbePlan,
    cluster: &ClusterSnapshot,
    id: BrokerId,
) -> Result<Vec<DescribeConfigsResourceResult>, String> {
    let resource = resource(&id.to_string()).with_resource_type(BROKER_RESOURCE);
    let mut entries = ask(brokers, cluster.address_of(id)?, resource).await?;
    entries.sort_by_key(|entry| (entry.config_source, entry.name.clone()));
    Ok(entries)
}

/// Returns the keys of a group.
pub(crate) async fn describe_group(
    brokers: &ProbePlan,
    cluster: &ClusterSnapshot,
    group: &str,
) -> Result<Vec<DescribeConfigsResourceResult>, String> {
    ask(brokers, cluster.any_address()?, resource(group).with_resource_type(GROUP_RESOURCE)).await
}

async fn ask(
    brokers: &ProbePlan,
    address: &str,
    resource: DescribeConfigsResource,
) -> Result<Vec<DescribeConfigsResourceResult>, String> {
    let response = brokers.call(address, &DescribeConfigsRequest::default().with_resources(vec![resource])).await;
    let result = response.map_err(|error| error.to_string())?.results.pop().unwrap_or_default();
    ClientError::from_code(result.error_code, None).map_or(Ok(result.configs), |error| Err(error.to_string()))
}

//! DescribeConfigs (32): the configuration of a topic, this node, its loggers, a group or a client metrics subscription, with the
//! source and the synonyms of each entry.

use crate::{
    authorizer::{AclOperation, Resource},
    context::{RequestContext, ResponseAction},
    log_levels,
};
use collections::SortedSet;
use metadata::{
    config::{
        Properties,
        describe::{self, DescribedConfig},
    },
    image::Image,
};
use protocol::{
    cost::RESULT_BYTES_MAX,
    error_code::ErrorCode,
    error_message,
    ids::BrokerId,
    messages::{
        DescribeConfigsRequest, DescribeConfigsResponse, StrBytes,
        describe_configs_request::DescribeConfigsResource,
        describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym},
    },
    topic_name,
};
use std::borrow::Cow;

/// `DescribeConfigsResponse.ConfigType.UNKNOWN`.
const UNKNOWN_TYPE: i8 = 0;

/// The `ConfigResource.Type` of a topic.
pub const TOPIC: i8 = 2;
/// That of a node, or of the defaults of all brokers.
pub const BROKER: i8 = 4;
/// That of a node's log levels.
pub const BROKER_LOGGER: i8 = 8;
/// That of a client metrics subscription.
pub const CLIENT_METRICS: i8 = 16;
/// That of a consumer group.
pub const GROUP: i8 = 32;

/// The approximate memory of a config entry with a synonym and documentation, before and after encoding, excluding its
/// values.
const ENTRY_OVERHEAD_BYTES: usize = 512;

/// Counts the config entries of one request against [`RESULT_BYTES_MAX`], excluding the first description of each
/// topic: enough for about 10,000 groups. Any name is a valid group or subscription, so the metadata does not bound
/// their number.
#[derive(Default)]
struct Budget {
    used_bytes: usize,
    topics: SortedSet<StrBytes>,
}

impl Budget {
    /// Calls `describe` unless the budget is exhausted.
    fn spend(
        &mut self,
        resource: &DescribeConfigsResource,
        describe: impl FnOnce() -> Result<Vec<DescribedConfig>, (ErrorCode, String)>,
    ) -> Result<Vec<DescribedConfig>, (ErrorCode, String)> {
        if resource.resource_type == TOPIC && self.topics.insert(resource.resource_name.clone()) {
            return describe();
        }
        if self.used_bytes >= RESULT_BYTES_MAX {
            return Err((ErrorCode::PolicyViolation, "Excessively large number of resources per request.".to_owned()));
        }
        let entries = describe()?;
        for entry in &entries {
            let values = entry.synonyms.iter().map(|synonym| &synonym.value).chain([&entry.value]);
            self.used_bytes += ENTRY_OVERHEAD_BYTES + 2 * values.flatten().map(String::len).sum::<usize>();
        }
        Ok(entries)
    }
}

/// The node that responds.
pub struct DescribedNode<'a> {
    /// Its `node.id`.
    pub id: BrokerId,
    /// Its static configuration.
    pub properties: &'a Properties,
    /// The metadata that it has applied.
    pub image: &'a Image,
}

/// Responds immediately (`ConfigHelper.handleDescribeConfigsRequest`). A node describes only itself: another node's
/// id, or an unsupported resource type, gets `INVALID_REQUEST`. Resources beyond the `Budget` get `POLICY_VIOLATION`.
pub fn respond(node: &DescribedNode<'_>, context: &RequestContext, request: &DescribeConfigsRequest) -> ResponseAction {
    let mut budget = Budget::default();
    let describe = |resource: &DescribeConfigsResource| {
        let result = DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone());
        let protected = Resource::for_config(resource.resource_type, resource.resource_name.as_str());
        let authorized = context.authorize(AclOperation::DescribeConfigs, protected);
        let authorized = authorized.map_err(|error| (error, error.message().to_owned()));
        match authorized.and_then(|()| budget.spend(resource, || entries(node, resource))) {
            Ok(entries) => result.with_configs(select_entries(entries, resource, request)),
            Err((error, message)) => {
                result.with_error_code(error.code()).with_error_message(Some(error_message::truncated(&message)))
            }
        }
    };
    let mut seen = SortedSet::new();
    let resources = request.resources.iter().filter(|resource| {
        // `1` and `01` are the same broker.
        let broker_id = resource.resource_name.parse::<i32>().ok().filter(|_| resource.resource_type == BROKER);
        seen.insert((
            resource.resource_type,
            broker_id.ok_or(resource.resource_name.clone()),
            resource.configuration_keys.clone(),
        ))
    });
    let response = DescribeConfigsResponse::default()
        .with_throttle_time_ms(context.throttle_time_ms())
        .with_results(resources.map(describe).collect());
    context.respond(&response)
}

fn entries(
    node: &DescribedNode<'_>,
    resource: &DescribeConfigsResource,
) -> Result<Vec<DescribedConfig>, (ErrorCode, String)> {
    let image = node.image;
    let properties = node.properties;
    let name = resource.resource_name.as_str();
    match resource.resource_type {
        TOPIC => {
            if let Err(error) = topic_name::validate(name) {
                return Err((ErrorCode::InvalidTopicException, error.to_string()));
            }
            if image.topic_by_name(name).is_none() {
                let error = ErrorCode::UnknownTopicOrPartition;
                return Err((error, error.message().to_owned()));
            }
            Ok(canonical(describe::topic(image, properties, name)))
        }
        BROKER if name.is_empty() => Ok(describe::broker(image, properties, None)),
        BROKER => {
            let node_id = node.id;
            is_this_broker(node_id, name, " or empty string,")?;
            Ok(describe::broker(image, properties, Some(node_id)))
        }
        BROKER_LOGGER if name.is_empty() => Err((ErrorCode::InvalidRequest, "Broker id must not be empty".to_owned())),
        BROKER_LOGGER => is_this_broker(node.id, name, "").map(|()| log_levels::describe()),
        CLIENT_METRICS if name.is_empty() => {
            Err((ErrorCode::InvalidRequest, "Client metrics subscription name must not be empty".to_owned()))
        }
        CLIENT_METRICS => Ok(describe::client_metrics(image, name)),
        GROUP if name.is_empty() => Err((ErrorCode::InvalidRequest, "Group name must not be empty".to_owned())),
        GROUP => Ok(canonical(describe::group(image, properties, name))),
        other => Err((ErrorCode::InvalidRequest, format!("Unsupported resource type: {other}"))),
    }
}

fn canonical(entries: Vec<DescribedConfig>) -> Vec<DescribedConfig> {
    entries.into_iter().map(DescribedConfig::with_canonical_value).collect()
}

pub(crate) fn is_this_broker(node_id: BrokerId, name: &str, or: &str) -> Result<(), (ErrorCode, String)> {
    let message = match name.parse::<i32>() {
        Ok(id) if BrokerId(id) == node_id => return Ok(()),
        Ok(_) => format!("Unexpected broker id, expected {node_id}{or} but received {name}"),
        Err(_) => format!("Broker id must be an integer, but it is: {name}"),
    };
    Err((ErrorCode::InvalidRequest, message))
}

/// Returns the requested entries, with synonyms and documentation if the request includes them.
fn select_entries(
    entries: Vec<DescribedConfig>,
    resource: &DescribeConfigsResource,
    request: &DescribeConfigsRequest,
) -> Vec<DescribeConfigsResourceResult> {
    let keys = resource.configuration_keys.as_deref();
    let is_requested = |entry: &DescribedConfig| {
        keys.is_none_or(|keys| keys.is_empty() || keys.iter().any(|key| key.as_str() == entry.name))
    };
    let describe = |entry: DescribedConfig| {
        let synonyms = if request.include_synonyms { entry.synonyms } else { Vec::new() };
        let synonyms = synonyms.into_iter().map(|synonym| {
            DescribeConfigsSynonym::default()
                .with_name(key_name(synonym.name))
                .with_value(synonym.value.map(StrBytes::from_string))
                .with_source(synonym.source.code())
        });
        DescribeConfigsResourceResult::default()
            .with_name(key_name(entry.name))
            .with_value(entry.value.map(StrBytes::from_string))
            .with_read_only(entry.read_only)
            .with_config_source(entry.source.code())
            .with_is_sensitive(entry.sensitive)
            .with_config_type(entry.kind.map_or(UNKNOWN_TYPE, |kind| kind.code()))
            .with_documentation(
                entry.documentation.filter(|_| request.include_documentation).map(StrBytes::from_static_str),
            )
            .with_synonyms(synonyms.collect())
    };
    entries.into_iter().filter(is_requested).map(describe).collect()
}

fn key_name(name: Cow<'static, str>) -> StrBytes {
    match name {
        Cow::Borrowed(name) => StrBytes::from_static_str(name),
        Cow::Owned(name) => StrBytes::from_string(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budget_admits_only_new_topics_when_groups_have_exhausted_it() {
        let entries = describe::group(&Image::default(), &Properties::new(), "g");
        let mut budget = Budget::default();
        let mut admits = |resource_type: i8| {
            let resource = DescribeConfigsResource::default().with_resource_type(resource_type);
            budget.spend(&resource, || Ok(entries.clone())).is_ok()
        };
        let groups = (0..30_000).take_while(|_| admits(GROUP)).count();
        assert!((6_000..15_000).contains(&groups), "{groups}");
        assert_eq!([admits(BROKER), admits(TOPIC), admits(TOPIC)], [false, true, false]);
    }
}

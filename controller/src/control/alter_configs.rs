//! Pure. AlterConfigs and IncrementalAlterConfigs: dynamic configs of topics, brokers, groups and client metrics
//! subscriptions.
//!
//! Each resource of a request is altered atomically, and independently of the others. Source: Kafka's
//! `ConfigurationControlManager`, `ControllerConfigurationValidator` and, for the checks that Kafka runs on the
//! forwarding broker, `ConfigAdminManager`.

use super::configs::ApiError;
use super::draft::MetadataDraft;
use super::partitions;
use collections::{SortedMap, SortedSet};
use metadata::config::effective::{ConfigLayers, broker_value};
use metadata::config::keys::{self, ConfigScope, ConfigType};
use metadata::config::tiering::TieringRules;
use metadata::config::values::parse_list;
use metadata::config::{broker_keys, client_metrics, cordon, dynamic, group, limits, mirror, store_id, topic};
use metadata::image::Image;
use metadata::record::{ConfigResource, Record};
use protocol::error_code::ErrorCode;
use protocol::error_message;
use protocol::ids::BrokerId;
use protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    StrBytes, alter_configs_request, alter_configs_response, incremental_alter_configs_request,
    incremental_alter_configs_response,
};
use protocol::topic_name;
use runtime::mutant;

/// The resource types of the wire protocol (`ConfigResource.Type`).
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;
/// The maximum length of a config value, in bytes (`ConfigurationControlManager`).
const VALUE_BYTES_MAX: usize = i16::MAX as usize;
/// The maximum size of the config records that one slice of a request may write, in bytes. They all go into one Raft
/// entry.
const SLICE_RECORD_BYTES_MAX: usize = 8 << 20;
/// The size charged for a record in addition to its strings, so that [`SLICE_RECORD_BYTES_MAX`] also bounds the number
/// of records.
const RECORD_OVERHEAD_BYTES: usize = 16;
/// The config that determines when the ELR is maintained.
const MIN_INSYNC_REPLICAS: &str = broker_keys::MIN_INSYNC_REPLICAS.name();

/// What the decision on a request depends on, besides the metadata.
#[derive(Clone, Debug)]
pub struct ConfigChangeContext {
    /// Whether a broker has validated and forwarded the request.
    pub is_forwarded: bool,
    /// The controllers, which take configs like brokers although they do not register.
    pub controller_ids: SortedSet<BrokerId>,
}

/// The operation on one config key (`AlterConfigOp.OpType`).
enum ConfigOp<'a> {
    Set(&'a str),
    Delete,
    Append(&'a str),
    Subtract(&'a str),
}

/// The requested changes to one resource, from either API.
struct ResourceChanges<'a> {
    resource_type: i8,
    name: &'a str,
    changes: Vec<(&'a str, Result<ConfigOp<'a>, InvalidOp>)>,
    /// Whether the configs that the request omits are deleted.
    replaces: bool,
}

/// The reason why an operation is invalid.
#[derive(Clone, Copy)]
enum InvalidOp {
    /// The value is null.
    NullValue,
    /// The operation code is unknown.
    UnknownOperation(i8),
}

/// Replaces all dynamic configs of each resource with those in the request (`legacyAlterConfigs`).
///
/// A resource fails with INVALID_REQUEST (42), INVALID_TOPIC_EXCEPTION (17), INVALID_CONFIG (40),
/// UNKNOWN_TOPIC_OR_PARTITION (3), BROKER_ID_NOT_REGISTERED (102), UNSUPPORTED_VERSION (35), or POLICY_VIOLATION (44)
/// if its records would make the request's slice exceed [`SLICE_RECORD_BYTES_MAX`].
pub(super) fn legacy_alter(
    draft: &mut MetadataDraft<'_>,
    request: &AlterConfigsRequest,
    context: &ConfigChangeContext,
) -> AlterConfigsResponse {
    let requested: Vec<ResourceChanges<'_>> = request.resources.iter().map(parse_legacy).collect();
    let response = |requested: &ResourceChanges<'_>, code: ErrorCode, message: Option<StrBytes>| {
        alter_configs_response::AlterConfigsResourceResponse::default()
            .with_resource_type(requested.resource_type)
            .with_resource_name(StrBytes::from_string(requested.name.to_owned()))
            .with_error_code(code.code())
            .with_error_message(message)
    };
    let responses = alter_all(draft, &requested, context, response);
    draft.discard_if(request.validate_only);
    AlterConfigsResponse::default().with_responses(responses)
}

/// Changes individual configs of each resource (`incrementalAlterConfigs`, KIP-339). Returns the same errors as
/// [`legacy_alter`].
pub(super) fn incremental_alter(
    draft: &mut MetadataDraft<'_>,
    request: &IncrementalAlterConfigsRequest,
    context: &ConfigChangeContext,
) -> IncrementalAlterConfigsResponse {
    let requested: Vec<ResourceChanges<'_>> = request.resources.iter().map(parse_incremental).collect();
    let response = |requested: &ResourceChanges<'_>, code: ErrorCode, message: Option<StrBytes>| {
        incremental_alter_configs_response::AlterConfigsResourceResponse::default()
            .with_resource_type(requested.resource_type)
            .with_resource_name(StrBytes::from_string(requested.name.to_owned()))
            .with_error_code(code.code())
            .with_error_message(message)
    };
    let responses = alter_all(draft, &requested, context, response);
    draft.discard_if(request.validate_only);
    IncrementalAlterConfigsResponse::default().with_responses(responses)
}

fn parse_legacy(resource: &alter_configs_request::AlterConfigsResource) -> ResourceChanges<'_> {
    let changes = resource.configs.iter().map(|config| {
        let op = config.value.as_ref().map(|value| ConfigOp::Set(value.as_str()));
        (config.name.as_str(), op.ok_or(InvalidOp::NullValue))
    });
    let name = resource.resource_name.as_str();
    ResourceChanges { resource_type: resource.resource_type, name, changes: changes.collect(), replaces: true }
}

fn parse_incremental(resource: &incremental_alter_configs_request::AlterConfigsResource) -> ResourceChanges<'_> {
    let changes = resource.configs.iter().map(|config| {
        let op = match (config.config_operation, config.value.as_ref().map(|value| value.as_str())) {
            (1, _) => Ok(ConfigOp::Delete),
            (_, None) => Err(InvalidOp::NullValue),
            (0, Some(value)) => Ok(ConfigOp::Set(value)),
            (2, Some(value)) => Ok(ConfigOp::Append(value)),
            (3, Some(value)) => Ok(ConfigOp::Subtract(value)),
            (other, Some(_)) => Err(InvalidOp::UnknownOperation(other)),
        };
        (config.name.as_str(), op)
    });
    let name = resource.resource_name.as_str();
    ResourceChanges { resource_type: resource.resource_type, name, changes: changes.collect(), replaces: false }
}

/// Alters each resource and builds its response. Every occurrence of a duplicate resource is rejected.
fn alter_all<T>(
    draft: &mut MetadataDraft<'_>,
    requested: &[ResourceChanges<'_>],
    context: &ConfigChangeContext,
    response: impl Fn(&ResourceChanges<'_>, ErrorCode, Option<StrBytes>) -> T,
) -> Vec<T> {
    let mut occurrences: SortedMap<_, usize> = SortedMap::new();
    for requested in requested {
        *occurrences.entry(resource_key(requested)).or_default() += 1;
    }
    let mut remaining_bytes = SLICE_RECORD_BYTES_MAX;
    let mut alter = |requested: &ResourceChanges<'_>, is_duplicate: bool| {
        if is_duplicate {
            return Err((ErrorCode::InvalidRequest, "Each resource must appear at most once.".to_owned()));
        }
        alter_one(draft, requested, context, &mut remaining_bytes)
    };
    requested
        .iter()
        .map(|requested| match alter(requested, occurrences[&resource_key(requested)] > 1) {
            Ok(()) => response(requested, ErrorCode::None, None),
            Err((code, message)) => response(requested, code, Some(error_message::truncated(&message))),
        })
        .collect()
}

/// Returns the key that identifies duplicate resources: `1` and `01` name the same broker.
fn resource_key<'a>(requested: &ResourceChanges<'a>) -> (i8, Result<i32, &'a str>) {
    let broker_id = requested.name.parse::<i32>().ok().filter(|_| requested.resource_type == BROKER);
    (requested.resource_type, broker_id.ok_or(requested.name))
}

#[mutant("alter-configs-keeps-omitted", requested.replaces => false)]
fn alter_one(
    draft: &mut MetadataDraft<'_>,
    requested: &ResourceChanges<'_>,
    context: &ConfigChangeContext,
    remaining_bytes: &mut usize,
) -> Result<(), ApiError> {
    let changes = validate_ops(requested)?;
    let resource = read_resource(requested)?;
    let before: SortedMap<String, String> = draft
        .image()
        .configs
        .for_resource(&resource)
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    let mut after = if requested.replaces { SortedMap::new() } else { before.clone() };
    for (name, op) in changes {
        match apply_op(&resource, name, op, after.get(name).map(String::as_str))? {
            Some(value) => after.insert(name.to_owned(), value),
            None => after.remove(name),
        };
    }
    match &resource {
        ConfigResource::Topic(name) => {
            let tiering = TieringRules { image: draft.image(), properties: draft.properties(), topic: name };
            topic::validate(&after)
                .and_then(|()| mirror::check_change(&before, &after))
                .and_then(|()| tiering.apply_change(&before, &mut after))
                .and_then(|()| limits::check_topic_change(draft.properties(), &before, &after))
                .map_err(|error| (ErrorCode::InvalidConfig, error.to_string()))?;
        }
        // Kafka also returns INVALID_REQUEST for an invalid broker config (KAFKA-13609).
        ConfigResource::Broker(broker) => {
            check_per_broker_keys(*broker, &after)?;
            check_cordon(draft.image(), &after)?;
            if !context.is_forwarded {
                check_cordons_no_more(&before, &after)?;
            }
            dynamic::validate(&after)
                .and_then(|()| store_id::apply_change(&before, &mut after))
                .and_then(|()| limits::check_broker_change(draft.properties(), &before, &after))
                .map_err(|error| (ErrorCode::InvalidRequest, error.to_string()))?;
        }
        ConfigResource::Group(_) => {
            group::validate(&after, draft.properties())
                .map_err(|error| (ErrorCode::InvalidConfig, error.to_string()))?;
        }
        ConfigResource::ClientMetrics(_) => {
            client_metrics::validate(&after).map_err(|error| (error.error_code(), error.to_string()))?;
        }
    }
    check_min_insync_replicas(&resource, requested, &before, &after)?;
    check_exists(draft.image(), context, &resource)?;
    let Some(rest) = remaining_bytes.checked_sub(record_bytes(requested.name, &before, &after)) else {
        let why = "Excessively large config changes per request: alter fewer resources at once.";
        return Err((ErrorCode::PolicyViolation, why.to_owned()));
    };
    *remaining_bytes = rest;
    record(draft, &resource, &before, &after);
    Ok(())
}

/// Checks that the defaults of all brokers have no key that needs a broker id (`DynamicBrokerConfig.perBrokerConfigs`).
fn check_per_broker_keys(broker: Option<BrokerId>, after: &SortedMap<String, String>) -> Result<(), ApiError> {
    let needs_broker = |name: &&str| *name == cordon::KEY || dynamic::is_per_broker(name);
    let names: Vec<&str> = after.keys().map(String::as_str).filter(needs_broker).collect();
    if broker.is_some() || names.is_empty() {
        return Ok(());
    }
    let names = names.join(", ");
    let why = format!("Cannot update these configs at default cluster level, broker id must be specified: [{names}]");
    Err((ErrorCode::InvalidRequest, why))
}

/// Checks that `cordoned.log.dirs` can take effect (`ConfigurationControlManager.isCordonedLogDirsDisabled`).
fn check_cordon(image: &Image, after: &SortedMap<String, String>) -> Result<(), ApiError> {
    let key = cordon::KEY;
    let level = cordon::METADATA_VERSION_MIN;
    if !after.contains_key(key) {
        return Ok(());
    }
    if image.features.metadata_version() < level {
        let why = format!("{key} requires metadata.version {level}: run `gregor cluster upgrade` first");
        return Err((ErrorCode::InvalidConfig, why));
    }
    Ok(())
}

/// Checks that a change adds no entry to `cordoned.log.dirs`. Only the broker can validate a path, but an operator must be
/// able to remove one while the broker is down (`ConfigurationControlManager.isCordonedLogDirsInvalid`).
fn check_cordons_no_more(
    before: &SortedMap<String, String>,
    after: &SortedMap<String, String>,
) -> Result<(), ApiError> {
    let key = cordon::KEY;
    let old: SortedSet<&str> = parse_list(before.get(key).map_or("", String::as_str)).collect();
    if parse_list(after.get(key).map_or("", String::as_str)).all(|entry| old.contains(entry)) {
        return Ok(());
    }
    Err((
        ErrorCode::InvalidConfig,
        format!("A controller can only remove entries of {key}: send the change to the broker"),
    ))
}

/// Returns the approximate size of the config records that [`record`] writes. Each record repeats the resource name.
fn record_bytes(resource_name: &str, before: &SortedMap<String, String>, after: &SortedMap<String, String>) -> usize {
    let set = after.iter().filter(|(name, value)| before.get(*name) != Some(*value));
    let deleted = before.keys().filter(|name| !after.contains_key(*name));
    let sizes = set.map(|(name, value)| name.len() + value.len()).chain(deleted.map(String::len));
    sizes.map(|bytes| RECORD_OVERHEAD_BYTES + resource_name.len() + bytes).sum()
}

/// Returns a resource's operations after checking for duplicate keys, null values and unknown operation codes
/// (`ConfigAdminManager.preprocess`).
fn validate_ops<'a>(requested: &'a ResourceChanges<'a>) -> Result<Vec<(&'a str, &'a ConfigOp<'a>)>, ApiError> {
    let invalid = |message: String| Err((ErrorCode::InvalidRequest, message));
    let names: SortedSet<&str> = requested.changes.iter().map(|(name, _)| *name).collect();
    if names.len() < requested.changes.len() {
        return invalid("Error due to duplicate config keys".to_owned());
    }
    let without_value = |(name, op): &(&'a str, Result<ConfigOp<'a>, InvalidOp>)| {
        matches!(op, Err(InvalidOp::NullValue)).then_some(*name)
    };
    let nulls: Vec<&str> = requested.changes.iter().filter_map(without_value).collect();
    if !nulls.is_empty() {
        return invalid(format!("Null value not supported for : {}", nulls.join(", ")));
    }
    let mut valid = Vec::with_capacity(requested.changes.len());
    for (name, op) in &requested.changes {
        match op {
            Ok(op) => valid.push((*name, op)),
            Err(InvalidOp::UnknownOperation(other)) => return invalid(format!("Unknown operations type {other}")),
            Err(InvalidOp::NullValue) => unreachable!("the null value of {name} was rejected above"),
        }
    }
    Ok(valid)
}

fn read_resource(requested: &ResourceChanges<'_>) -> Result<ConfigResource, ApiError> {
    let invalid = |message: &str| Err((ErrorCode::InvalidRequest, message.to_owned()));
    match (requested.resource_type, requested.name) {
        (TOPIC, "") => invalid("Default topic resources are not allowed."),
        (TOPIC, name) => match topic_name::validate(name) {
            Ok(()) => Ok(ConfigResource::Topic(name.to_owned())),
            Err(why) => Err((ErrorCode::InvalidTopicException, format!("Topic name is invalid: {why}"))),
        },
        (BROKER, "") => Ok(ConfigResource::Broker(None)),
        (BROKER, name) => match name.parse::<i32>() {
            Ok(id) if id < 0 => invalid("Invalid negative broker ID."),
            Ok(id) => Ok(ConfigResource::Broker(Some(BrokerId(id)))),
            Err(_) => invalid("Unable to parse broker name as a base 10 number."),
        },
        (CLIENT_METRICS, "") => invalid("Subscription name can't be empty"),
        (CLIENT_METRICS, name) => Ok(ConfigResource::ClientMetrics(name.to_owned())),
        (GROUP, "") => invalid("Default group resources are not allowed."),
        (GROUP, name) => Ok(ConfigResource::Group(name.to_owned())),
        (other, _) => invalid(&format!("Unknown resource type {other}")),
    }
}

/// Returns the value of a config after the operation, or `None` if it is deleted. APPEND skips items that are already
/// present, and SUBTRACT ignores absent ones. Both start from the key's default if the config is not set.
#[mutant("append-repeats-items", present.insert(part) => true)]
fn apply_op(
    resource: &ConfigResource,
    name: &str,
    op: &ConfigOp<'_>,
    current: Option<&str>,
) -> Result<Option<String>, ApiError> {
    let (operation, given) = match op {
        ConfigOp::Delete => return Ok(None),
        ConfigOp::Set(value) => return check_value_size((*value).to_owned()).map(Some),
        ConfigOp::Append(given) => ("APPEND", given),
        ConfigOp::Subtract(given) => ("SUBTRACT", given),
    };
    let scope = match resource {
        ConfigResource::Topic(_) => ConfigScope::Topic,
        ConfigResource::Broker(_) => ConfigScope::Broker,
        ConfigResource::Group(_) => ConfigScope::Group,
        ConfigResource::ClientMetrics(_) => ConfigScope::ClientMetrics,
    };
    let Some(key) = keys::find(scope, name).filter(|key| key.kind == ConfigType::List) else {
        let why = format!("Can't {operation} to key {name} because its type is not LIST.");
        return Err((ErrorCode::InvalidConfig, why));
    };
    let mut parts: Vec<&str> = parse_list(current.or(key.default).unwrap_or_default()).collect();
    if matches!(op, ConfigOp::Append(_)) {
        let mut present: SortedSet<&str> = parts.iter().copied().collect();
        parts.extend(parse_list(given).filter(|part| present.insert(part)));
    } else {
        // Each given item removes one occurrence, as Java's `List.remove` does.
        let mut to_remove = SortedMap::<&str, usize>::new();
        parse_list(given).for_each(|part| *to_remove.entry(part).or_default() += 1);
        parts.retain(|part| match to_remove.get_mut(part) {
            Some(count @ 1..) => {
                *count -= 1;
                false
            }
            _ => true,
        });
    }
    check_value_size(parts.join(",")).map(Some)
}

fn check_value_size(value: String) -> Result<String, ApiError> {
    if value.len() <= VALUE_BYTES_MAX {
        return Ok(value);
    }
    let why = format!(
        "The configuration value cannot be added because it exceeds the maximum value size of {VALUE_BYTES_MAX} bytes."
    );
    Err((ErrorCode::InvalidConfig, why))
}

/// Sets the cluster-wide `min.insync.replicas` of a new cluster to this controller's value. A leader that used a lower
/// value than the controllers could acknowledge records that no other replica has, and then be replaced
/// (`ConfigurationControlManager.maybeGenerateElrSafetyRecords`).
#[mutant("uneven-min-isr", image.configs.get(&all, MIN_INSYNC_REPLICAS).is_none() => false)]
pub(super) fn set_cluster_min_isr(draft: &mut MetadataDraft<'_>) {
    let image = draft.image();
    let all = ConfigResource::Broker(None);
    if image.configs.get(&all, MIN_INSYNC_REPLICAS).is_none() {
        let own =
            broker_value(&ConfigLayers::for_broker(image, draft.properties(), None), broker_keys::MIN_INSYNC_REPLICAS);
        let value = Some(own.to_string());
        draft.push(Record::Config { resource: all, name: MIN_INSYNC_REPLICAS.to_owned(), value });
    }
}

/// Rejects a per-broker `min.insync.replicas` and the removal of the cluster-wide one. The ELR requires that all nodes
/// use the same value for a topic (KIP-966).
fn check_min_insync_replicas(
    resource: &ConfigResource,
    requested: &ResourceChanges<'_>,
    before: &SortedMap<String, String>,
    after: &SortedMap<String, String>,
) -> Result<(), ApiError> {
    let named = requested.changes.iter().any(|(name, _)| *name == MIN_INSYNC_REPLICAS);
    let removed = before.contains_key(MIN_INSYNC_REPLICAS) && !after.contains_key(MIN_INSYNC_REPLICAS);
    let reject = |why: &str| Err((ErrorCode::InvalidConfig, format!("{why} while ELR is enabled.")));
    match resource {
        ConfigResource::Broker(Some(_)) if named => reject("Broker-level min.insync.replicas cannot be altered"),
        ConfigResource::Broker(None) if removed => reject("Cluster-level min.insync.replicas cannot be removed"),
        ConfigResource::Broker(_)
        | ConfigResource::Topic(_)
        | ConfigResource::Group(_)
        | ConfigResource::ClientMetrics(_) => Ok(()),
    }
}

#[mutant("registered-broker-takes-no-config", image.broker(*id).is_none() => true)]
fn check_exists(image: &Image, context: &ConfigChangeContext, resource: &ConfigResource) -> Result<(), ApiError> {
    match resource {
        ConfigResource::Topic(name) if image.topic_by_name(name).is_none() => {
            Err((ErrorCode::UnknownTopicOrPartition, format!("The topic '{name}' does not exist.")))
        }
        ConfigResource::Broker(Some(id)) if image.broker(*id).is_none() && !context.controller_ids.contains(id) => {
            Err((ErrorCode::BrokerIdNotRegistered, format!("No node with id {id} found.")))
        }
        ConfigResource::Topic(_)
        | ConfigResource::Broker(_)
        | ConfigResource::Group(_)
        | ConfigResource::ClientMetrics(_) => Ok(()),
    }
}

/// Writes a record for each config that differs. The affected ELRs are cleared *before* the record that lowers
/// `min.insync.replicas`.
#[mutant("elr-outlives-min-isr", changes(MIN_INSYNC_REPLICAS) => false)]
fn record(
    draft: &mut MetadataDraft<'_>,
    resource: &ConfigResource,
    before: &SortedMap<String, String>,
    after: &SortedMap<String, String>,
) {
    let names: SortedSet<&String> = before.keys().chain(after.keys()).collect();
    let differing = names.into_iter().filter(|name| before.get(*name) != after.get(*name));
    let records: Vec<Record> = differing
        .map(|name| Record::Config { resource: resource.clone(), name: name.clone(), value: after.get(name).cloned() })
        .collect();
    let changes = |key: &str| records.iter().any(|record| matches!(record, Record::Config { name, .. } if name == key));
    if changes(MIN_INSYNC_REPLICAS) {
        partitions::update_elrs_before(draft, resource, &records);
    }
    for record in records {
        draft.push(record);
    }
}

#[cfg(test)]
pub(super) mod tests;

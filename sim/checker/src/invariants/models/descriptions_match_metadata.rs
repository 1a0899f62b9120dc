//! Pure. A broker describes the cluster exactly as its own metadata has it (`KRaftMetadataCache`, `KafkaApis`). The
//! ledger builds that metadata from the records that the broker has applied.
//!
//! | API | The answer |
//! |---|---|
//! | Metadata | The unfenced brokers, and the requested [`topics`] |
//! | DescribeTopicPartitions | One page of these topics |
//! | DescribeCluster | The unfenced brokers, and the fenced ones on request (KIP-1073) |
//! | FindCoordinator | The leader of the key's partition, or else `COORDINATOR_NOT_AVAILABLE`; `INVALID_REQUEST` for a bad share key |
//! | DescribeConfigs | The value and the source of each of the [`configs`] |
//!
//! The controller in a response may be any unfenced broker, because each of them forwards requests (KIP-590).
//!
//! A list of all topics has those that the sender may describe. The security invariants judge denials. The answers of
//! controllers, the cluster id and the authorized operations are not checked.

mod configs;
#[cfg(test)]
mod tests;
mod topics;

use super::ReferenceModel;
use crate::{
    invariants::{EventKind, Invariant, Ledger, Verdict},
    ledger::ServedRequest,
};
use metadata::image::{BrokerImage, Image};
use protocol::{
    api::{self, ApiKey, Plane},
    coordinator::partition_for,
    error_code::ErrorCode,
    ids::BrokerId,
    messages::{
        DescribeClusterRequest, DescribeClusterResponse, DescribeConfigsRequest, DescribeTopicPartitionsRequest,
        FindCoordinatorRequest, FindCoordinatorResponse, MetadataRequest, MetadataResponse, Request,
    },
    share::SharePartitionKey,
    topic_name::{OFFSETS_TOPIC, SHARE_STATE_TOPIC},
    transaction::TRANSACTION_STATE_TOPIC,
};
use std::fmt::Debug;

/// Detects descriptions that differ from the metadata.
pub const INVARIANT: Invariant = Invariant {
    name: "descriptions_match_metadata",
    description: "a broker describes brokers, topics, coordinators and configs as its metadata has them",
    ..Invariant::model::<DescriptionsMatchMetadata>(&[EventKind::Handler])
};

/// The names of the listener for clients, in a simulated cluster without and with authentication.
const CLIENT_LISTENERS: [&str; 2] = ["PLAINTEXT", "CLIENTS"];
/// The values of `EndpointType`.
const BROKER_ENDPOINTS: i8 = 1;
const CONTROLLER_ENDPOINTS: i8 = 2;
/// The topic of each `CoordinatorType`.
const COORDINATOR_TOPICS: [&str; 3] = [OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, SHARE_STATE_TOPIC];
/// The first version of FindCoordinator with several keys (KIP-699).
const BATCHED_KEYS_SINCE: i16 = 4;
/// The first version of FindCoordinator with share coordinators (KIP-932).
const SHARE_KEYS_SINCE: i16 = 6;

#[derive(Default)]
struct DescriptionsMatchMetadata;

impl ReferenceModel for DescriptionsMatchMetadata {
    const APIS: &[ApiKey] = &[
        api::METADATA,
        api::DESCRIBE_TOPIC_PARTITIONS,
        api::DESCRIBE_CLUSTER,
        api::FIND_COORDINATOR,
        api::DESCRIBE_CONFIGS,
    ];

    /// These handlers read the metadata in their last poll.
    type Expected = ();

    fn judge(&mut self, ledger: &Ledger, served: &ServedRequest, (): ()) -> Verdict {
        if served.plane != Plane::Client {
            return Ok(());
        }
        let image = ledger.metadata.published_by(served.node);
        let verdict = if let Some((request, response)) = messages_of::<MetadataRequest>(served) {
            topics::check_metadata(ledger, served, request, response)
                .and_then(|()| check_brokers(image, served.version(), response))
        } else if let Some((request, response)) = messages_of::<DescribeTopicPartitionsRequest>(served) {
            topics::check_page(ledger, served, request, response)
        } else if let Some((request, response)) = messages_of::<DescribeClusterRequest>(served) {
            check_cluster(image, request, response)
        } else if let Some((request, response)) = messages_of::<FindCoordinatorRequest>(served) {
            check_coordinators(image, served.version(), request, response)
        } else if let Some((request, response)) = messages_of::<DescribeConfigsRequest>(served) {
            configs::check(ledger, served.node, request, response)
        } else {
            Ok(())
        };
        verdict.map_err(|what| failure!(Node(served.node), "{what}"))
    }
}

fn messages_of<R: Request<Response: Send + 'static> + Send + 'static>(
    served: &ServedRequest,
) -> Option<(&R, &R::Response)> {
    served.request::<R>().zip(served.response::<R>())
}

fn compare<T: PartialEq + Debug>(what: &str, returned: &T, expected: &T) -> Result<(), String> {
    if returned == expected { Ok(()) } else { Err(format!("returned {what} {returned:?}, not {expected:?}")) }
}

fn is_denial(code: i16) -> bool {
    matches!(
        ErrorCode::from_wire(code),
        ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed
    )
}

fn is_alive(image: &Image, id: BrokerId) -> bool {
    image.broker(id).is_some_and(|broker| !broker.fenced)
}

/// Where clients find a broker.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Address<'a> {
    id: i32,
    host: &'a str,
    port: i32,
}

impl<'a> Address<'a> {
    fn of(id: BrokerId, broker: &'a BrokerImage) -> Option<Self> {
        let endpoint = CLIENT_LISTENERS.into_iter().find_map(|name| broker.listener(name))?;
        Some(Self { id: id.0, host: &endpoint.host, port: endpoint.port.into() })
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ListedBroker<'a> {
    address: Address<'a>,
    rack: Option<&'a str>,
    is_fenced: bool,
}

fn list_brokers(image: &Image, includes_fenced: bool) -> Vec<ListedBroker<'_>> {
    let mut listed = Vec::new();
    for (id, broker) in image.brokers().filter(|(_, broker)| includes_fenced || !broker.fenced) {
        if let Some(address) = Address::of(id, broker) {
            listed.push(ListedBroker { address, rack: broker.rack.as_deref(), is_fenced: broker.fenced });
        }
    }
    listed
}

fn check_controller(image: &Image, controller: BrokerId) -> Result<(), String> {
    let has_none = image.brokers().all(|(_, broker)| broker.fenced);
    if is_alive(image, controller) || (has_none && controller == BrokerId::NONE) {
        return Ok(());
    }
    Err(format!("returned controller {controller}, which is no unfenced broker"))
}

fn check_brokers(image: &Image, version: i16, response: &MetadataResponse) -> Result<(), String> {
    let mut returned = Vec::new();
    for broker in &response.brokers {
        let address = Address { id: broker.node_id.0, host: &broker.host, port: broker.port };
        returned.push(ListedBroker { address, rack: broker.rack.as_deref(), is_fenced: false });
    }
    returned.sort();

    // Version 0 has neither racks nor a controller.
    let mut expected = list_brokers(image, false);
    if version == 0 {
        for broker in &mut expected {
            broker.rack = None;
        }
    } else {
        check_controller(image, response.controller_id.into())?;
    }
    compare("the brokers", &returned, &expected)
}

fn check_cluster(
    image: &Image,
    request: &DescribeClusterRequest,
    response: &DescribeClusterResponse,
) -> Result<(), String> {
    let error = match request.endpoint_type {
        BROKER_ENDPOINTS => ErrorCode::None,
        CONTROLLER_ENDPOINTS => ErrorCode::MismatchedEndpointType,
        _ => ErrorCode::UnsupportedEndpointType,
    };
    compare("the error", &ErrorCode::from_wire(response.error_code), &error)?;
    if error != ErrorCode::None {
        return Ok(());
    }

    let mut returned = Vec::new();
    for broker in &response.brokers {
        let address = Address { id: broker.broker_id.0, host: &broker.host, port: broker.port };
        returned.push(ListedBroker { address, rack: broker.rack.as_deref(), is_fenced: broker.is_fenced });
    }
    returned.sort();
    compare("the brokers", &returned, &list_brokers(image, request.include_fenced_brokers))?;
    check_controller(image, response.controller_id.into())
}

fn check_coordinators(
    image: &Image,
    version: i16,
    request: &FindCoordinatorRequest,
    response: &FindCoordinatorResponse,
) -> Result<(), String> {
    let Some(topic) = COORDINATOR_TOPICS.get(request.key_type as usize) else { return Ok(()) };
    if version < BATCHED_KEYS_SINCE {
        let address = Address { id: response.node_id.0, host: &response.host, port: response.port };
        return check_coordinator(image, version, topic, &request.key, response.error_code, address);
    }

    compare("a number of coordinators", &response.coordinators.len(), &request.coordinator_keys.len())?;
    for (key, found) in request.coordinator_keys.iter().zip(&response.coordinators) {
        compare("the key", &found.key, key)?;
        let address = Address { id: found.node_id.0, host: &found.host, port: found.port };
        check_coordinator(image, version, topic, key, found.error_code, address)?;
    }
    Ok(())
}

fn check_coordinator(
    image: &Image,
    version: i16,
    topic: &str,
    key: &str,
    code: i16,
    address: Address<'_>,
) -> Result<(), String> {
    if is_denial(code) {
        return Ok(());
    }
    let returned = if code == 0 { Ok(address) } else { Err(ErrorCode::from_wire(code)) };
    let is_invalid =
        topic == SHARE_STATE_TOPIC && (version < SHARE_KEYS_SINCE || SharePartitionKey::parse(key).is_none());
    let expected = if is_invalid {
        Err(ErrorCode::InvalidRequest)
    } else {
        coordinator(image, topic, key).ok_or(ErrorCode::CoordinatorNotAvailable)
    };
    compare("the coordinator", &returned, &expected).map_err(|what| format!("{what}, for '{key}'"))
}

fn coordinator<'a>(image: &'a Image, topic: &str, key: &str) -> Option<Address<'a>> {
    let topic = image.topic_by_name(topic).filter(|topic| topic.partition_count() > 0)?;
    let leader = topic.partition(partition_for(key, topic.partition_count()))?.leader?;
    Address::of(leader, image.broker(leader).filter(|broker| !broker.fenced)?)
}

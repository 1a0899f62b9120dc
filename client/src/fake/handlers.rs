//! The request handlers of the fake brokers.

use super::{FakeCluster, RequestFault, TOPIC, group, group_admin, transactions};
use bytes::BytesMut;
use protocol::api::{self, FinalizedFeatures, Plane, api_versions_response};
use protocol::error_code::ErrorCode;
use protocol::frame::{RequestHead, decode_body, encode_response};
use protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId};
use protocol::messages::api_versions_response::ApiVersion;
use protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use protocol::messages::create_topics_response::CreatableTopicResult;
use protocol::messages::delete_topics_response::DeletableTopicResult;
use protocol::messages::describe_cluster_response::DescribeClusterBroker;
use protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use protocol::messages::metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic};
use protocol::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest,
    CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse, DescribeClusterRequest, DescribeClusterResponse,
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, Encodable, FetchRequest, FetchResponse,
    HeaderVersion, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, InitProducerIdRequest,
    InitProducerIdResponse, ListOffsetsRequest, ListOffsetsResponse, MetadataRequest, MetadataResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, ProduceRequest, ProduceResponse, Request, StrBytes,
    WireBrokerId, topic_name,
};
use protocol::record_batch::BatchHeader;
use protocol::transaction::{ProducerIdAndEpoch, TRANSACTION_VERSION};
use runtime::time;
use std::pin::pin;
use std::time::Duration;

/// The page size of DescribeTopicPartitions. It is small so that tests exercise pagination.
const PAGE_SIZE: usize = 2;

/// Handles a request. Returns `None` if no response is due (acks=0). An injected error is set on every partition or
/// topic in the response.
pub(super) async fn response(
    cluster: &FakeCluster,
    broker: BrokerId,
    head: &RequestHead,
    fault: Option<RequestFault>,
) -> Option<BytesMut> {
    let injected_error = match fault {
        Some(RequestFault::Reject(code) | RequestFault::ApplyAndReject(code)) => Some(code),
        _ => None,
    };
    let should_apply = !matches!(fault, Some(RequestFault::Reject(_)));
    if let Some(response) = transactions::handle(cluster, broker, head, fault) {
        return Some(response);
    }
    match head.api_key {
        api::API_VERSIONS => Some(api_versions(cluster, head)),
        api::METADATA => Some(encode(head, &metadata(cluster, &body(head)))),
        api::PRODUCE => {
            let request: ProduceRequest = body(head);
            let response = produce(cluster, broker, &request, head.api_version, injected_error, should_apply);
            (request.acks != 0).then(|| encode(head, &response))
        }
        api::FETCH => Some(encode(head, &fetch(cluster, broker, body(head), injected_error).await)),
        api::LIST_OFFSETS => Some(encode(head, &list_offsets(cluster, broker, body(head), injected_error))),
        api::OFFSET_FOR_LEADER_EPOCH => {
            Some(encode(head, &offset_for_leader_epoch(cluster, broker, body(head), injected_error)))
        }
        api::INIT_PRODUCER_ID => {
            let _: InitProducerIdRequest = body(head);
            let mut state = cluster.shared.state.lock();
            state.producer_ids += 1;
            let response = InitProducerIdResponse::default()
                .with_error_code(injected_error.map_or(0, ErrorCode::code))
                .with_producer_id(state.producer_ids.into());
            Some(encode(head, &response))
        }
        api::CREATE_TOPICS => Some(encode(head, &create_topics(cluster, body(head), injected_error, should_apply))),
        api::DELETE_TOPICS => Some(encode(head, &delete_topics(cluster, body(head)))),
        api::CREATE_PARTITIONS => Some(encode(head, &create_partitions(cluster, body(head), injected_error))),
        api::DESCRIBE_CLUSTER => {
            let _: DescribeClusterRequest = body(head);
            Some(encode(head, &describe_cluster(cluster)))
        }
        api::INCREMENTAL_ALTER_CONFIGS => Some(encode(head, &alter_configs(broker, &body(head)))),
        api::DESCRIBE_TOPIC_PARTITIONS => Some(encode(head, &describe_topics(cluster, body(head)))),
        other => {
            let response = match group_admin::handle(cluster, broker, head, fault) {
                Some(response) => Some(response),
                None => group::handle(cluster, broker, head, fault).await,
            };
            Some(response.unwrap_or_else(|| panic!("the fake broker does not implement {other:?}")))
        }
    }
}

/// Accepts any config change, except one for another broker.
fn alter_configs(broker: BrokerId, request: &IncrementalAlterConfigsRequest) -> IncrementalAlterConfigsResponse {
    let outcome = |resource: &AlterConfigsResource| {
        let own = resource.resource_type != 4 || resource.resource_name.as_str() == broker.to_string();
        let code = if own { ErrorCode::None } else { ErrorCode::InvalidRequest };
        AlterConfigsResourceResponse::default()
            .with_error_code(code.code())
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
    };
    IncrementalAlterConfigsResponse::default().with_responses(request.resources.iter().map(outcome).collect())
}

pub(super) fn body<T: Request>(head: &RequestHead) -> T {
    decode_body(head).expect("the client sends valid requests")
}

pub(super) fn encode<T: Encodable + HeaderVersion>(head: &RequestHead, response: &T) -> BytesMut {
    encode_response(head.correlation_id, head.api_version, response)
        .expect("the response encodes at the request version")
}

fn api_versions(cluster: &FakeCluster, head: &RequestHead) -> BytesMut {
    let newest = cluster.shared.state.lock().api_versions_max;
    if head.api_version <= newest {
        let level = cluster.transactions(|transactions| transactions.level);
        let features = FinalizedFeatures { epoch: level.into(), levels: vec![(TRANSACTION_VERSION.to_owned(), level)] };
        let mut response = api_versions_response(head.api_version, Plane::Client, &features, &[]);
        for (api, version_max) in &cluster.shared.state.lock().versions_max {
            let is_kept = |served: &ApiVersion| served.api_key != api.0 || version_max.is_some();
            response.api_keys.retain(is_kept);
            for served in response.api_keys.iter_mut().filter(|served| served.api_key == api.0) {
                served.max_version = version_max.unwrap_or(served.max_version);
            }
        }
        return encode(head, &response);
    }
    let range = ApiVersion::default().with_api_key(ApiVersionsRequest::KEY).with_max_version(newest);
    let response =
        ApiVersionsResponse::default().with_error_code(ErrorCode::UnsupportedVersion.code()).with_api_keys(vec![range]);
    encode_response(head.correlation_id, 0, &response).expect("the error response encodes at version 0")
}

fn metadata(cluster: &FakeCluster, request: &MetadataRequest) -> MetadataResponse {
    let mut state = cluster.shared.state.lock();
    let is_stale = request.topics.is_none() && state.stale_listings > 0;
    state.stale_listings -= u32::from(is_stale);
    let brokers = state.brokers.iter().map(|(broker, running)| {
        MetadataResponseBroker::default()
            .with_node_id((*broker).into())
            .with_host(StrBytes::from_static_str("127.0.0.1"))
            .with_port(i32::from(running.port))
    });
    let partitions = state.partitions.iter().map(|(index, partition)| {
        MetadataResponsePartition::default()
            .with_partition_index(index.0)
            .with_leader_id(partition.leader.unwrap_or(BrokerId::NONE).into())
            .with_leader_epoch(partition.leader_epoch.0)
    });
    let orders = MetadataResponseTopic::default()
        .with_name(Some(topic_name(TOPIC)))
        .with_topic_id(state.topic_id.0)
        .with_partitions(partitions.collect());
    let topics = match &request.topics {
        None => {
            let created = state.created.keys().map(|name| {
                MetadataResponseTopic::default()
                    .with_name(Some(topic_name(name)))
                    .with_topic_id(uuid::Uuid::from_u128(1))
            });
            (!is_stale).then_some(orders).into_iter().chain(created).collect()
        }
        Some(requested) => {
            let requested = requested.iter().filter_map(|topic| topic.name.as_ref());
            let results = requested.map(|name| match name.as_str() {
                TOPIC => orders.clone(),
                _ => MetadataResponseTopic::default()
                    .with_name(Some(name.clone()))
                    .with_error_code(ErrorCode::UnknownTopicOrPartition.code()),
            });
            results.collect()
        }
    };
    MetadataResponse::default()
        .with_cluster_id(Some(StrBytes::from_static_str("fake")))
        .with_controller_id(WireBrokerId(1))
        .with_brokers(brokers.collect())
        .with_topics(topics)
}

fn produce(
    cluster: &FakeCluster,
    broker: BrokerId,
    request: &ProduceRequest,
    version: i16,
    injected_error: Option<ErrorCode>,
    should_apply: bool,
) -> ProduceResponse {
    let mut state = cluster.shared.state.lock();
    let mut topics = Vec::new();
    for topic in &request.topic_data {
        let mut partitions = Vec::new();
        let is_known = topic.name.as_str() == TOPIC || TopicId(topic.topic_id) == state.topic_id;
        for data in &topic.partition_data {
            let index = PartitionIndex(data.index);
            let records = data.records.as_ref().expect("a batch");
            let header = BatchHeader::parse(records).expect("the producer encodes valid batches");
            assert_eq!(header.is_transactional(), request.transactional_id.is_some());
            let admitted = match header.is_transactional() {
                true => state.transactions.admit(ProducerIdAndEpoch::of_batch(&header), index, version),
                false => Ok(()),
            };
            let partition = state.partitions.get_mut(&index).expect("the partition exists");
            let appended = match partition.leader_error(broker, LeaderEpoch::UNKNOWN) {
                _ if !is_known => Err(ErrorCode::UnknownTopicId),
                Some(code) => Err(code),
                None if should_apply => admitted.and_then(|()| partition.append(records)),
                None => Ok(Offset::UNKNOWN),
            };
            // An injected error does not mask an error from the append.
            let result = appended.and_then(|offset| injected_error.map_or(Ok(offset), Err));
            partitions.push(
                PartitionProduceResponse::default()
                    .with_index(data.index)
                    .with_error_code(result.err().map_or(0, ErrorCode::code))
                    .with_base_offset(result.map_or(-1, |offset| offset.0)),
            );
        }
        topics.push(
            TopicProduceResponse::default()
                .with_name(topic.name.clone())
                .with_topic_id(topic.topic_id)
                .with_partition_responses(partitions),
        );
    }
    drop(state);
    cluster.shared.appended.notify_waiters();
    ProduceResponse::default().with_responses(topics)
}

async fn fetch(
    cluster: &FakeCluster,
    broker: BrokerId,
    request: FetchRequest,
    injected_error: Option<ErrorCode>,
) -> FetchResponse {
    let deadline = time::now() + Duration::from_millis(request.max_wait_ms as u64);
    loop {
        let mut appended = pin!(cluster.shared.appended.notified());
        appended.as_mut().enable();
        let (response, is_ready) = fetch_now(cluster, broker, &request, injected_error);
        if is_ready || time::timeout_at(deadline, appended).await.is_err() {
            return response;
        }
    }
}

fn fetch_now(
    cluster: &FakeCluster,
    broker: BrokerId,
    request: &FetchRequest,
    injected_error: Option<ErrorCode>,
) -> (FetchResponse, bool) {
    let state = cluster.shared.state.lock();
    let mut is_ready = false;
    let mut topics = Vec::new();
    for topic in &request.topics {
        let is_known = topic.topic.as_str() == TOPIC || TopicId(topic.topic_id) == state.topic_id;
        let mut partitions = Vec::new();
        for requested in &topic.partitions {
            let partition = &state.partitions[&PartitionIndex(requested.partition)];
            let error = match is_known {
                true => injected_error.or(partition.leader_error(broker, LeaderEpoch(requested.current_leader_epoch))),
                false => Some(ErrorCode::UnknownTopicId),
            };
            let read = match error {
                Some(code) => Err(code),
                None => partition.read(
                    Offset(requested.fetch_offset),
                    request.isolation_level,
                    requested.partition_max_bytes as usize,
                ),
            };
            is_ready |= read.as_ref().map_or(true, |bytes| !bytes.is_empty());
            partitions.push(
                PartitionData::default()
                    .with_partition_index(requested.partition)
                    .with_error_code(read.as_ref().err().map_or(0, |code| code.code()))
                    .with_high_watermark(partition.end().0)
                    .with_aborted_transactions(Some(partition.aborted_from(Offset(requested.fetch_offset))))
                    .with_records(read.ok()),
            );
        }
        topics.push(
            FetchableTopicResponse::default()
                .with_topic(topic.topic.clone())
                .with_topic_id(topic.topic_id)
                .with_partitions(partitions),
        );
    }
    (FetchResponse::default().with_responses(topics), is_ready)
}

fn list_offsets(
    cluster: &FakeCluster,
    broker: BrokerId,
    request: ListOffsetsRequest,
    injected_error: Option<ErrorCode>,
) -> ListOffsetsResponse {
    let state = cluster.shared.state.lock();
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|requested| {
            let partition = &state.partitions[&PartitionIndex(requested.partition_index)];
            let response = ListOffsetsPartitionResponse::default().with_partition_index(requested.partition_index);
            let error = injected_error.or(partition.leader_error(broker, LeaderEpoch(requested.current_leader_epoch)));
            match (error, requested.timestamp) {
                (Some(code), _) => response.with_error_code(code.code()),
                (None, -2) => response.with_offset(partition.start().0),
                (None, -1) => response.with_offset(partition.visible_end(request.isolation_level).0),
                // In these tests, each record's timestamp equals its offset.
                (None, timestamp) if timestamp < partition.end().0 => {
                    response.with_offset(timestamp.max(0)).with_timestamp(timestamp.max(0))
                }
                (None, _) => response.with_offset(-1),
            }
        });
        ListOffsetsTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
    });
    ListOffsetsResponse::default().with_topics(topics.collect())
}

fn offset_for_leader_epoch(
    cluster: &FakeCluster,
    broker: BrokerId,
    request: OffsetForLeaderEpochRequest,
    injected_error: Option<ErrorCode>,
) -> OffsetForLeaderEpochResponse {
    let state = cluster.shared.state.lock();
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|requested| {
            let partition = &state.partitions[&PartitionIndex(requested.partition)];
            let response = EpochEndOffset::default().with_partition(requested.partition);
            let error = injected_error.or(partition.leader_error(broker, LeaderEpoch(requested.current_leader_epoch)));
            match (error, partition.epoch_end(LeaderEpoch(requested.leader_epoch))) {
                (Some(code), _) => response.with_error_code(code.code()),
                (None, Some((leader_epoch, end))) => response.with_leader_epoch(leader_epoch.0).with_end_offset(end.0),
                (None, None) => response,
            }
        });
        OffsetForLeaderTopicResult::default().with_topic(topic.topic.clone()).with_partitions(partitions.collect())
    });
    OffsetForLeaderEpochResponse::default().with_topics(topics.collect())
}

fn create_topics(
    cluster: &FakeCluster,
    request: CreateTopicsRequest,
    injected_error: Option<ErrorCode>,
    should_apply: bool,
) -> CreateTopicsResponse {
    let mut state = cluster.shared.state.lock();
    let topics = request.topics.iter().map(|topic| {
        let result = CreatableTopicResult::default().with_name(topic.name.clone());
        let exists = topic.name.as_str() == TOPIC || state.created.contains_key(topic.name.as_str());
        let code = injected_error.or(exists.then_some(ErrorCode::TopicAlreadyExists));
        if should_apply && code.is_none() && !request.validate_only {
            state.created.insert(topic.name.to_string(), topic.num_partitions);
        }
        let result = result.with_num_partitions(topic.num_partitions).with_replication_factor(topic.replication_factor);
        result.with_error_code(code.map_or(0, ErrorCode::code)).with_topic_id(uuid::Uuid::from_u128(1))
    });
    CreateTopicsResponse::default().with_topics(topics.collect())
}

fn create_partitions(
    cluster: &FakeCluster,
    request: CreatePartitionsRequest,
    injected_error: Option<ErrorCode>,
) -> CreatePartitionsResponse {
    let mut state = cluster.shared.state.lock();
    let results = request.topics.iter().map(|topic| {
        let code = match state.created.get_mut(topic.name.as_str()) {
            _ if injected_error.is_some() => injected_error.unwrap_or(ErrorCode::None),
            None => ErrorCode::UnknownTopicOrPartition,
            Some(partitions) if *partitions >= topic.count => ErrorCode::InvalidPartitions,
            Some(partitions) => {
                *partitions = topic.count;
                ErrorCode::None
            }
        };
        CreatePartitionsTopicResult::default().with_name(topic.name.clone()).with_error_code(code.code())
    });
    CreatePartitionsResponse::default().with_results(results.collect())
}

fn delete_topics(cluster: &FakeCluster, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let mut state = cluster.shared.state.lock();
    let named = request.topics.iter().filter_map(|topic| topic.name.clone());
    let responses = named.chain(request.topic_names.iter().cloned()).map(|name| {
        let code = match state.created.remove(name.as_str()) {
            Some(_) => ErrorCode::None,
            None => ErrorCode::UnknownTopicOrPartition,
        };
        DeletableTopicResult::default().with_name(Some(name)).with_error_code(code.code())
    });
    DeleteTopicsResponse::default().with_responses(responses.collect())
}

fn describe_cluster(cluster: &FakeCluster) -> DescribeClusterResponse {
    let state = cluster.shared.state.lock();
    let brokers = state.brokers.iter().map(|(broker, running)| {
        DescribeClusterBroker::default()
            .with_broker_id((*broker).into())
            .with_host(StrBytes::from_static_str("127.0.0.1"))
            .with_port(i32::from(running.port))
    });
    DescribeClusterResponse::default()
        .with_cluster_id(StrBytes::from_static_str("fake"))
        .with_controller_id(WireBrokerId(1))
        .with_brokers(brokers.collect())
}

fn describe_topics(cluster: &FakeCluster, request: DescribeTopicPartitionsRequest) -> DescribeTopicPartitionsResponse {
    let state = cluster.shared.state.lock();
    let from = request.cursor.as_ref().map_or(0, |cursor| cursor.partition_index as usize);
    let page = state.partitions.iter().skip(from).take(PAGE_SIZE).map(|(index, partition)| {
        DescribeTopicPartitionsResponsePartition::default()
            .with_partition_index(index.0)
            .with_leader_id(partition.leader.unwrap_or(BrokerId::NONE).into())
            .with_leader_epoch(partition.leader_epoch.0)
    });
    let topic = DescribeTopicPartitionsResponseTopic::default()
        .with_name(Some(topic_name(TOPIC)))
        .with_topic_id(state.topic_id.0)
        .with_partitions(page.collect());
    let next = (from + PAGE_SIZE < state.partitions.len())
        .then(|| Cursor::default().with_topic_name(topic_name(TOPIC)).with_partition_index((from + PAGE_SIZE) as i32));
    DescribeTopicPartitionsResponse::default().with_topics(vec![topic]).with_next_cursor(next)
}

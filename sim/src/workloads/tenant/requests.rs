//! The requests of a tenant on the wire, and what their responses reveal about authorization.

use super::{Tenant, pick};
use crate::event::{ClientEvent, NamedPartition, RecordTag, TenantApi, TenantReply, TenantRequest};
use client::Connection;
use protocol::{
    acl::{ANY, AclOperation, AclPermission, PatternType, ResourceType},
    compression::Compression,
    error_code::ErrorCode,
    ids::{Offset, ProducerEpoch, ProducerId, Sequence, TopicId, WallMillis},
    messages::*,
    quota::{QuotaKind, USER},
    record_batch::{BatchBuilder, batches},
};
use runtime::{observe, time};

/// The last version of Produce and Fetch that identifies topics by name. The next one uses ids.
const BY_NAME: i16 = 12;
/// How long a request may wait for records, replicas or the controller, in milliseconds.
const WAIT_MS: i32 = 1_000;
/// The `ConfigResource.Type` of a topic.
const TOPIC_CONFIG: i8 = 2;
/// A topic config that has no effect without log compaction.
const HARMLESS_CONFIG: &str = "max.compaction.lag.ms";

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Every handler authorizes a resource before it looks it up, so any other result means that the client is allowed.
fn reply(code: i16) -> TenantReply {
    use ErrorCode::*;
    match ErrorCode::from_wire(code) {
        TopicAuthorizationFailed
        | GroupAuthorizationFailed
        | ClusterAuthorizationFailed
        | TransactionalIdAuthorizationFailed => TenantReply::Denied,
        RequestTimedOut | UnknownTopicId => TenantReply::Unknown,
        _ => TenantReply::Allowed,
    }
}

/// Returns the error code of a response, or none if it contains data: then it is no denial.
fn code_unless(has_data: bool, code: i16) -> i16 {
    if has_data { ErrorCode::None.code() } else { code }
}

/// Returns a version that identifies the topic by name or, if the tenant knows it, by id.
fn version_for(at: &NamedPartition) -> i16 {
    if at.topic_id == TopicId::ZERO { BY_NAME } else { pick(&[BY_NAME, BY_NAME + 1]) }
}

impl Tenant {
    /// Sends a request. Returns `None` if there is no usable response.
    pub(super) async fn call(
        &mut self,
        connection: &Connection,
        request: &TenantRequest,
        at: &NamedPartition,
    ) -> Option<TenantReply> {
        match request.api {
            TenantApi::Produce => self.produce(connection, at).await,
            TenantApi::Fetch | TenantApi::SessionFetch | TenantApi::FollowerFetch => {
                self.fetch(connection, request.api, at).await
            }
            api if api.is_forwarded() => forward(connection, request).await.map(reply),
            _ => ask(connection, request).await.map(reply),
        }
    }

    async fn produce(&self, connection: &Connection, at: &NamedPartition) -> Option<TenantReply> {
        let (to, tag) = (at.clone(), RecordTag { writer: self.writer, operation: self.sent });
        let mut batch = BatchBuilder::new(Compression::None);
        batch.push(WallMillis(time::wall_now()), None, Some(&tag.to_value()), &[]);
        let records = batch.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
        let data = produce_request::PartitionProduceData::default().with_index(at.partition.0);
        let topic = produce_request::TopicProduceData::default()
            .with_name(topic_name(&at.topic))
            .with_topic_id(at.topic_id.0)
            .with_partition_data(vec![data.with_records(Some(records))]);
        let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(WAIT_MS).with_topic_data(vec![topic]);
        observe::emit(|| ClientEvent::SendInvoked { to: to.clone(), tag, safe: false, keyed: None });
        let response = connection.call_at(version_for(at), &request).await.ok();
        let result = response.as_ref().and_then(|response| response.responses.first()?.partition_responses.first());
        observe::emit(|| match result {
            Some(result) if result.error_code == ErrorCode::None.code() => {
                ClientEvent::SendAcknowledged { to, tag, offset: Some(Offset(result.base_offset)), safe: true }
            }
            Some(result) if reply(result.error_code) == TenantReply::Denied => {
                ClientEvent::SendRejected { to, tag, error: ErrorCode::from_wire(result.error_code).to_string() }
            }
            Some(_) | None => ClientEvent::SendUnknown { to, tag },
        });
        result.map(|result| reply(result.error_code))
    }

    /// Fetches from the last known high watermark, so that some fetches wait for the next record.
    async fn fetch(&mut self, connection: &Connection, api: TenantApi, at: &NamedPartition) -> Option<TenantReply> {
        let position = self.positions.get(&at.partition).copied().unwrap_or(Offset::ZERO);
        let partition = fetch_request::FetchPartition::default()
            .with_partition(at.partition.0)
            .with_fetch_offset(position.0)
            .with_partition_max_bytes(1 << 16);
        let topic = fetch_request::FetchTopic::default()
            .with_topic(topic_name(&at.topic))
            .with_topic_id(at.topic_id.0)
            .with_partitions(vec![partition]);
        let request = FetchRequest::default().with_max_wait_ms(WAIT_MS).with_min_bytes(pick(&[1, 1, 1 << 16]));
        let (version, request) = match (self.session_id.take(), api) {
            (Some(id), _) => (BY_NAME, request.with_session_id(id).with_session_epoch(1)),
            (None, TenantApi::FollowerFetch) => {
                (BY_NAME, request.with_replica_id(pick(&[1, 2, 3]).into()).with_topics(vec![topic]))
            }
            (None, _) => {
                let version = version_for(at);
                let session_epoch = if version == BY_NAME { pick(&[-1, 0]) } else { -1 };
                (version, request.with_session_epoch(session_epoch).with_topics(vec![topic]))
            }
        };
        let response = connection.call_at(version, &request).await.ok()?;
        self.session_id = Some(response.session_id).filter(|id| *id != 0 && api == TenantApi::Fetch);
        let Some(result) = response.responses.first().and_then(|topic| topic.partitions.first()) else {
            return Some(TenantReply::Unknown);
        };
        // A user who may read the topic may also learn that it does not exist.
        if api == TenantApi::FollowerFetch && result.error_code == ErrorCode::UnknownTopicOrPartition.code() {
            return Some(TenantReply::Unknown);
        }
        if result.high_watermark >= 0 {
            self.positions.insert(at.partition, Offset(result.high_watermark));
        }
        let last = batches(result.records.as_deref().unwrap_or_default()).map_while(Result::ok).last();
        Some(
            last.map_or(reply(result.error_code), |(header, _)| TenantReply::Records(at.by_id(), header.last_offset())),
        )
    }
}

/// Sends a request that the broker authorizes, and returns its error code.
async fn ask(connection: &Connection, request: &TenantRequest) -> Option<i16> {
    let name = text(&request.resource);
    Some(match request.api {
        TenantApi::ListOffsets => {
            let latest = list_offsets_request::ListOffsetsPartition::default().with_timestamp(-1);
            let topic = list_offsets_request::ListOffsetsTopic::default().with_name(name.into());
            let request = ListOffsetsRequest::default().with_replica_id((-1).into());
            let response = connection.call(&request.with_topics(vec![topic.with_partitions(vec![latest])])).await;
            let result = response.ok()?.topics.pop()?.partitions.pop()?;
            code_unless(result.offset >= 0, result.error_code)
        }
        TenantApi::Metadata => {
            let topic = metadata_request::MetadataRequestTopic::default().with_name(Some(name.into()));
            let request = MetadataRequest::default().with_allow_auto_topic_creation(false);
            let result = connection.call(&request.with_topics(Some(vec![topic]))).await.ok()?.topics.pop()?;
            code_unless(!result.partitions.is_empty(), result.error_code)
        }
        TenantApi::DescribeConfigs => {
            let resource = describe_configs_request::DescribeConfigsResource::default()
                .with_resource_type(TOPIC_CONFIG)
                .with_resource_name(name)
                .with_configuration_keys(Some(vec![text(HARMLESS_CONFIG)]));
            let response = connection.call(&DescribeConfigsRequest::default().with_resources(vec![resource])).await;
            let result = response.ok()?.results.pop()?;
            code_unless(!result.configs.is_empty(), result.error_code)
        }
        TenantApi::DeleteRecords => {
            let topic = delete_records_request::DeleteRecordsTopic::default().with_name(name.into());
            let request =
                DeleteRecordsRequest::default().with_topics(vec![topic.with_partitions(vec![Default::default()])]);
            connection.call(&request).await.ok()?.topics.first()?.partitions.first()?.error_code
        }
        TenantApi::InitProducerId => {
            connection.call(&InitProducerIdRequest::default().with_transactional_id(None)).await.ok()?.error_code
        }
        TenantApi::Heartbeat => {
            connection.call(&HeartbeatRequest::default().with_group_id(name.into())).await.ok()?.error_code
        }
        TenantApi::DescribeGroups => {
            let request = DescribeGroupsRequest::default().with_groups(vec![name.into()]);
            connection.call(&request).await.ok()?.groups.first()?.error_code
        }
        TenantApi::DeleteGroups => {
            let request = DeleteGroupsRequest::default().with_groups_names(vec![name.into()]);
            connection.call(&request).await.ok()?.results.first()?.error_code
        }
        TenantApi::DescribeTransactions => {
            let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![name.into()]);
            connection.call(&request).await.ok()?.transaction_states.first()?.error_code
        }
        TenantApi::DescribeAcls => {
            let request = DescribeAclsRequest::default().with_resource_type_filter(ANY).with_pattern_type_filter(ANY);
            let response = connection.call(&request.with_operation(ANY).with_permission_type(ANY)).await.ok()?;
            code_unless(!response.resources.is_empty(), response.error_code)
        }
        other => unreachable!("{other:?} has its own function"),
    })
}

/// Sends a request that the controller authorizes, and returns its error code. No change affects another client.
async fn forward(connection: &Connection, request: &TenantRequest) -> Option<i16> {
    let (name, id) = (text(&request.resource), text(&request.id.to_string()));
    Some(match request.api {
        TenantApi::AlterConfigs => {
            let config = incremental_alter_configs_request::AlterableConfig::default().with_name(text(HARMLESS_CONFIG));
            let resource = incremental_alter_configs_request::AlterConfigsResource::default()
                .with_resource_type(TOPIC_CONFIG)
                .with_resource_name(name)
                .with_configs(vec![config.with_value(Some(id))]);
            let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
            connection.call(&request).await.ok()?.responses.first()?.error_code
        }
        TenantApi::CreateTopics => {
            let topic = create_topics_request::CreatableTopic::default().with_name(name.into());
            let topics = vec![topic.with_num_partitions(1).with_replication_factor(1)];
            let request = CreateTopicsRequest::default().with_validate_only(true).with_timeout_ms(WAIT_MS);
            connection.call(&request.with_topics(topics)).await.ok()?.topics.first()?.error_code
        }
        TenantApi::CreatePartitions => {
            let topic = create_partitions_request::CreatePartitionsTopic::default().with_name(name.into());
            let topics = vec![topic.with_count(1).with_assignments(None)];
            let request = CreatePartitionsRequest::default().with_validate_only(true).with_timeout_ms(WAIT_MS);
            connection.call(&request.with_topics(topics)).await.ok()?.results.first()?.error_code
        }
        TenantApi::CreateAcls => {
            let acl = create_acls_request::AclCreation::default()
                .with_resource_type(ResourceType::Group.code())
                .with_resource_name(id)
                .with_resource_pattern_type(PatternType::Literal.code())
                .with_principal(text("User:unused"))
                .with_host(text("*"))
                .with_operation(AclOperation::Read.code())
                .with_permission_type(AclPermission::Allow.code());
            let request = CreateAclsRequest::default().with_creations(vec![acl]);
            connection.call(&request).await.ok()?.results.first()?.error_code
        }
        TenantApi::AlterClientQuotas => {
            use alter_client_quotas_request::{EntityData, EntryData, OpData};
            let user = EntityData::default().with_entity_type(text(USER)).with_entity_name(Some(id));
            let quota = OpData::default().with_key(text(QuotaKind::ConsumerByteRate.key())).with_value(1.0);
            let entry = EntryData::default().with_entity(vec![user]).with_ops(vec![quota]);
            let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
            connection.call(&request).await.ok()?.entries.first()?.error_code
        }
        other => unreachable!("{other:?} is not forwarded"),
    })
}

//! The requests of a tenant on the wire, and what their responses reveal about authorization.

use super::{Tenant, pick, wire, wire::ResponseValue};
use crate::{
    access::requests::{FETCH, FOLLOWER_FETCH, TenantApi},
    event::{ClientEvent, NamedPartition, RecordTag, RejectionCause, TenantReply, TenantRequest},
};
use client::Connection;
use protocol::{
    api,
    compression::Compression,
    error_code::ErrorCode,
    ids::{Offset, ProducerEpoch, ProducerId, Sequence, WallMillis},
    messages::*,
    record_batch::{BatchBuilder, batches},
};
use runtime::{observe, time};
use std::ops::RangeInclusive;

/// The versions of Fetch that have sessions, and identify topics by name.
const NAMED_SESSIONS: RangeInclusive<i16> = 7..=12;
/// The first version of Fetch that has the replica id in `ReplicaState` (KIP-903).
const REPLICA_STATE_SINCE: i16 = 15;
/// How long a request may wait for records or replicas, in milliseconds.
const WAIT_MS: i32 = 1_000;

/// Every handler authorizes a resource before it looks it up, so any other result means that the client is allowed. A
/// request for a group may fail at the coordinator before its topics are authorized.
fn reply(code: i16) -> TenantReply {
    use ErrorCode::*;
    match ErrorCode::from_wire(code) {
        TopicAuthorizationFailed
        | GroupAuthorizationFailed
        | ClusterAuthorizationFailed
        | TransactionalIdAuthorizationFailed => TenantReply::Denied,
        RequestTimedOut | UnknownTopicId => TenantReply::Unknown,
        NotCoordinator | CoordinatorNotAvailable | CoordinatorLoadInProgress | GroupIdNotFound => TenantReply::Admitted,
        _ => TenantReply::Allowed,
    }
}

/// Judges a response by its fields. Data counts even if it comes with a denial.
fn judge(api: &TenantApi, fields: &[(&str, ResponseValue)]) -> TenantReply {
    let mut replies = Vec::new();
    let mut listed = Vec::new();
    for (name, value) in fields {
        match value {
            ResponseValue::Number(code) if name.ends_with("error_code") => replies.push(reply(*code as i16)),
            ResponseValue::Number(0..) | ResponseValue::Text(_) if api.reveals == Some(name) => {
                return TenantReply::Allowed;
            }
            ResponseValue::Text(text) if api.list.is_some_and(|list| list.field == *name) => listed.push(text.clone()),
            ResponseValue::Number(_) | ResponseValue::Text(_) => {}
        }
    }
    let mut failures = [TenantReply::Denied, TenantReply::Unknown, TenantReply::Admitted].into_iter();
    match failures.find(|failure| replies.contains(failure)) {
        Some(failure) if listed.is_empty() => failure,
        _ if api.list.is_some() => TenantReply::Listed(listed),
        // Some old versions have no error code for a denial, and omit the results instead.
        _ if replies.is_empty() => TenantReply::Unknown,
        _ => TenantReply::Allowed,
    }
}

impl Tenant {
    /// Sends a request. Returns `None` if there is no usable response.
    pub(super) async fn call(
        &mut self,
        connection: &Connection,
        request: &TenantRequest,
        at: &NamedPartition,
    ) -> Option<TenantReply> {
        match request.api.key {
            api::PRODUCE => self.produce(connection, request.version, at).await,
            api::FETCH => self.fetch(connection, request, at).await,
            key => {
                let response = connection.call_encoded(key, wire::encode(request, at.topic_id)).await.ok()?;
                let fields = wire::decode(request.api.api(), request.version, &response, at);
                Some(judge(request.api, &fields.unwrap_or_else(|| panic!("the response to {request} is malformed"))))
            }
        }
    }

    async fn produce(&self, connection: &Connection, version: i16, at: &NamedPartition) -> Option<TenantReply> {
        let to = at.clone();
        let tag = RecordTag { writer: self.writer, operation: self.sent };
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
        self.pending.send(tag, &to);
        let response = connection.call_at(version, &request).await.ok();
        self.pending.complete(tag);
        let result = response.as_ref().and_then(|response| response.responses.first()?.partition_responses.first());
        observe::emit(|| match result {
            Some(result) if result.error_code == ErrorCode::None.code() => {
                ClientEvent::SendAcknowledged { to, tag, offset: Some(Offset(result.base_offset)), safe: true }
            }
            Some(result) if reply(result.error_code) == TenantReply::Denied => {
                let code = ErrorCode::from_wire(result.error_code);
                ClientEvent::SendRejected { to, tag, cause: RejectionCause::Code(code), error: code.to_string() }
            }
            Some(_) | None => ClientEvent::SendUnknown { to, tag },
        });
        result.map(|result| reply(result.error_code))
    }

    /// Fetches from the last known high watermark, so that some fetches wait for the next record.
    async fn fetch(
        &mut self,
        connection: &Connection,
        sent: &TenantRequest,
        at: &NamedPartition,
    ) -> Option<TenantReply> {
        let position = self.positions.get(&at.partition).copied().unwrap_or(Offset::ZERO);
        let partition = fetch_request::FetchPartition::default()
            .with_partition(at.partition.0)
            .with_fetch_offset(position.0)
            .with_partition_max_bytes(1 << 16);
        let topic = fetch_request::FetchTopic::default()
            .with_topic(topic_name(&at.topic))
            .with_topic_id(at.topic_id.0)
            .with_partitions(vec![partition]);
        let mut request = FetchRequest::default().with_max_wait_ms(WAIT_MS).with_min_bytes(pick(&[1, 1, 1 << 16]));
        let is_follower = *sent.api == FOLLOWER_FETCH;
        match self.session_id.take() {
            Some(id) => {
                request.session_id = id;
                request.session_epoch = 1;
            }
            None => request.topics.push(topic),
        }
        if is_follower && sent.version >= REPLICA_STATE_SINCE {
            request.replica_state.replica_id = pick(&[1, 2, 3]).into();
        } else if is_follower {
            request.replica_id = pick(&[1, 2, 3]).into();
        } else if *sent.api == FETCH && NAMED_SESSIONS.contains(&sent.version) {
            request.session_epoch = pick(&[-1, 0]);
        }
        let response = connection.call_at(sent.version, &request).await.ok()?;
        self.session_id = Some(response.session_id).filter(|id| *id != 0 && *sent.api == FETCH);
        let Some(result) = response.responses.first().and_then(|topic| topic.partitions.first()) else {
            return Some(TenantReply::Unknown);
        };
        // A user who may read the topic may also learn that it does not exist.
        if is_follower && result.error_code == ErrorCode::UnknownTopicOrPartition.code() {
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

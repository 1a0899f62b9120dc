//! A builder of cluster metadata for handler unit tests.

use collections::SortedMap;
use metadata::{
    config::Properties,
    delta,
    image::Image,
    record::{Endpoint, LeaderRecoveryState, Record, SecurityProtocol},
};
use protocol::{
    api::{self, ApiKey, Plane},
    ids::{BrokerEpoch, BrokerId, IncarnationId, LeaderEpoch, PartitionEpoch, PartitionIndex, TopicId},
};
use runtime::time::Instant;
use socket_server::{
    authorizer::{Authorizer, Principal},
    context::{ConnectionInfo, RequestContext},
};
use std::sync::Arc;
use uuid::Uuid;

/// The listener that every broker of the fixture has.
pub(super) const LISTENER: &str = "PLAINTEXT";

/// The metadata image of a test cluster.
pub(super) struct MetadataFixture {
    image: Image,
}

/// Returns the topic id with this number.
pub(super) fn topic_id(number: u128) -> TopicId {
    TopicId(Uuid::from_u128(number))
}

/// Returns the context of a client's request to a broker without an authorizer.
pub(super) fn context(key: ApiKey, api_version: i16) -> RequestContext {
    authorized_context(key, api_version, Authorizer::new(&Properties::new()))
}

/// Returns the context of an anonymous client's request that has arrived before any ACL existed.
pub(crate) fn authorized_context(key: ApiKey, api_version: i16, authorizer: Authorizer) -> RequestContext {
    let peer = ([10, 0, 0, 9], 1).into();
    RequestContext {
        connection: Arc::new(ConnectionInfo::new(
            LISTENER.into(),
            Plane::Client,
            peer,
            Principal::anonymous(),
            Arc::new(authorizer),
            Arc::default(),
        )),
        api: api::find(key).expect("the API is supported"),
        api_version,
        correlation_id: 1,
        client_id: None,
        deadline: Instant::from_nanos(0),
        request_bytes: 0,
        is_denial_logged: Arc::default(),
        security: Arc::default(),
        quotas: None,
    }
}

impl MetadataFixture {
    /// Registers brokers 1 to `brokers`, unfenced, on ports from 9001.
    pub(super) fn with_brokers(brokers: i32) -> Self {
        let mut cluster = Self { image: Image::default() };
        for id in 1..=brokers {
            let endpoint = Endpoint {
                name: LISTENER.to_owned(),
                host: format!("broker-{id}"),
                port: 9_000 + id as u16,
                security_protocol: SecurityProtocol::Plaintext,
            };
            cluster = cluster.with(Record::RegisterBroker {
                broker_id: BrokerId(id),
                incarnation_id: IncarnationId(Uuid::from_u128(id as u128)),
                listeners: vec![endpoint],
                rack: Some(format!("rack-{id}")),
                directories: Vec::new(),
                fenced: false,
                controlled_shutdown: false,
                features: SortedMap::new(),
            });
        }
        cluster
    }

    /// Applies one more metadata record.
    pub(super) fn with(mut self, record: Record) -> Self {
        let offset = self.image.offset();
        delta::apply(&mut self.image, offset, &record);
        self
    }

    /// Adds a topic whose partitions have a replica on every broker, with broker 1 as the leader.
    pub(super) fn topic(mut self, number: u128, name: &str, partitions: i32) -> Self {
        self = self.with(Record::Topic { name: name.to_owned(), topic_id: topic_id(number) });
        let replicas: Vec<BrokerId> = self.image.brokers().map(|(id, _)| id).collect();
        for partition in 0..partitions {
            self = self.with(Record::Partition {
                topic_id: topic_id(number),
                partition: PartitionIndex(partition),
                replicas: replicas.clone(),
                directories: Vec::new(),
                isr: replicas.clone(),
                elr: Vec::new(),
                last_known_elr: Vec::new(),
                leader: replicas.first().copied(),
                leader_epoch: LeaderEpoch(4),
                partition_epoch: PartitionEpoch(7),
                leader_recovery_state: LeaderRecoveryState::Recovered,
            });
        }
        self
    }

    /// Fences a broker but keeps its leaderships, as happens briefly in a real cluster.
    pub(super) fn fenced(self, broker_id: i32) -> Self {
        let broker_epoch: BrokerEpoch = self.image.broker(BrokerId(broker_id)).expect("the broker is registered").epoch;
        self.with(Record::FenceBroker { broker_id: BrokerId(broker_id), broker_epoch })
    }

    /// Returns the metadata image built so far.
    pub(super) fn image(&self) -> &Image {
        &self.image
    }
}

//! A Kafka client: a producer, a consumer and an admin client, built on the connection that brokers and controllers
//! also use.
//!
//! The client persists nothing and does not depend on broker internals. Kafka's client logic (sequence numbers,
//! transactions, fetch positions, group membership, metadata staleness) is in pure state machines:
//! [`producer::accumulator`], [`producer::sequence`], the manager of [`producer::transactions`],
//! [`consumer::positions`], [`consumer::membership`], [`consumer::assignors`], [`cluster::view`], [`retry`]. A thin I/O
//! layer on `runtime` drives them, so the same client runs over real sockets and in a simulated node.

pub mod admin;
mod call;
pub mod cluster;
pub mod connection;
pub mod consumer;
pub mod error;
#[cfg(test)]
mod fake;
pub mod producer;
pub mod retry;
mod wire;

pub use admin::Admin;
pub use cluster::{Cluster, ClusterOptions};
pub use connection::{BrokerIdentity, Connection, ConnectionOptions, PendingResponse, PendingWrite};
pub use consumer::{
    Assignor, ClassicProtocol, CommitError, Consumer, ConsumerError, ConsumerGroupMetadata, ConsumerOptions,
    ConsumerProtocol, ConsumerRecord, GroupError, GroupOptions, GroupProtocol, InstanceId, InstanceIdError,
    OffsetAndMetadata, RebalanceListener,
};
pub use error::{ClientError, CloseCause};
pub use producer::{
    Acks, ProduceError, Producer, ProducerOptions, ProducerRecord, RecordMetadata, TransactionError,
    TransactionIdentity, TransactionMisuse, TransactionOperation, UnansweredRequests,
};
pub use retry::Backoff;

use protocol::ids::{MonotonicMillis, PartitionIndex};
use std::fmt;
use std::sync::Arc;

/// A topic-partition that identifies its topic by name, as most client APIs do. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionName {
    /// The name alone, which does not distinguish a recreated topic from its predecessor.
    pub topic: Arc<str>,
    /// The zero-based index within `topic`.
    pub partition: PartitionIndex,
}

impl PartitionName {
    /// Creates the name of partition `partition` of `topic`.
    pub fn new(topic: &str, partition: PartitionIndex) -> Self {
        Self { topic: Arc::from(topic), partition }
    }
}

impl fmt::Display for PartitionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

fn now() -> MonotonicMillis {
    MonotonicMillis(runtime::time::now().as_millis())
}

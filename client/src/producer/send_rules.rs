//! Pure. The rules of sending in which the producers of Kafka's client libraries differ.

use std::time::Duration;

/// How a producer forms, orders and retries its batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SendRules {
    /// How the batches of one partition wait for each other.
    pub order: SendOrder,
    /// Whether an idempotent producer sends further batches before a partition has acknowledged its first. A leader
    /// that does not know the producer can then accept a later batch instead of the first, whose records fail.
    pub pipelines_first_batch: bool,
    /// What a leader costs that is unknown, or accepts no connection.
    pub unreachable: UnreachableLeader,
    /// Whether a batch takes no more records after its linger time, even if it cannot be sent yet.
    pub seals_after_linger: bool,
    /// Whether the producer reads from a connection only when it expects a response. With `acks=0`, its first write
    /// after the broker has closed the connection then succeeds, and is lost.
    pub overlooks_closed_connection: bool,
    /// Whether a send fails at once if the buffer is full.
    pub fails_when_full: bool,
    /// The number of records at which a batch is full.
    pub batch_records_max: Option<usize>,
    /// How long a batch waits for a partition to get a leader, whatever retries it has left. After three such failures,
    /// a circuit breaker fails the partition's batches for 10 s, as in Sarama.
    pub leader_lookup_timeout: Option<Duration>,
}

/// How the batches of one partition wait for each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SendOrder {
    /// Several are in flight, and none is sent while an earlier one backs off.
    #[default]
    Pipelined,
    /// Like [`Self::Pipelined`], but without idempotence a failed batch goes to the front of the queue. Batches that fail
    /// together are thus retried in reverse (`RecordAccumulator.reenqueue`).
    LastFailedFirst,
    /// Each waits until the previous one is complete.
    OneAtATime,
    /// Each backs off on its own, so later ones overtake it. An idempotent producer uses [`Self::OneAtATime`] instead.
    Independent,
}

/// What a leader costs that is unknown, or accepts no connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UnreachableLeader {
    /// Batches wait until their delivery timeout, and keep their retries.
    #[default]
    Wait,
    /// The batch whose turn it is uses up a retry.
    RetryBatch,
    /// All waiting batches of the partition use up a retry.
    RetryPartition,
}

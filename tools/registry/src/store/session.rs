//! The clients that read and write one incarnation of the topic, and the state at their position.
//!
//! Every method may be cancelled. The topic is read only on demand, so a tombstone may expire unread. A transaction with
//! tombstones therefore ends with a notice, which never expires, and another registry that meets it reads everything again.

use super::topic::{Failure, STEP_TIMEOUT};
use crate::{TOPIC, record::Record, state::RegistryState};
use bytes::Bytes;
use client::{
    Cluster, ClusterOptions, Consumer, ConsumerOptions, ConsumerRecord, IsolationLevel, Offset, PartitionIndex,
    PartitionName, ProduceError, Producer, ProducerOptions, ProducerRecord, TopicId, TransactionError,
};
use runtime::{
    sync::AsyncMutex,
    time::{self, Instant},
};
use std::{sync::Arc, time::Duration};

const TRANSACTIONAL_ID: &str = "gregor-schema-registry";
const PARTITION: PartitionIndex = PartitionIndex(0);
/// Confluent's `NoopKey`, which it uses in the same way.
const BARRIER_KEY: &str = r#"{"keytype":"NOOP","magic":0}"#;
const TOMBSTONE_NOTICE_KEY: &str = r#"{"keytype":"NOOP","magic":0,"afterTombstones":true}"#;
/// A reader that gets nothing for this long takes the open transaction for that of a dead registry, and aborts it.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct Session {
    cluster: Cluster,
    topic_id: TopicId,
    consumer: Consumer,
    barriers: Producer,
    /// Has acquired the transactional id, and has no open transaction. It may have been fenced since.
    writer: Option<Producer>,
    state: Arc<RegistryState>,
    /// The offset after the last record that was read.
    position: Offset,
    /// The state has every change that was committed before this time.
    current_at: Option<Instant>,
    /// The state has every tombstone up to this offset: of the first barrier, or of this registry's last change.
    complete_until: Option<Offset>,
}

/// Records that are written and not committed.
pub(super) struct OpenTransaction {
    writer: Producer,
    last_offset: Option<Offset>,
}

impl Session {
    pub(super) fn new(client: &ClusterOptions, topic_id: TopicId, empty: Arc<RegistryState>) -> Self {
        let cluster = Cluster::new(ClusterOptions { rack: None, ..client.clone() });
        let options = ConsumerOptions {
            isolation_level: IsolationLevel::ReadCommitted,
            auto_offset_reset: None,
            request_timeout: STEP_TIMEOUT,
            ..ConsumerOptions::default()
        };
        let consumer = Consumer::new(cluster.clone(), options);
        let tp = PartitionName::new(TOPIC, PARTITION);
        consumer.assign([tp.clone()]);
        consumer.seek_to_beginning(&tp);
        Self {
            barriers: Producer::new(cluster.clone(), ProducerOptions { idempotent: false, ..producer_options() }),
            cluster,
            topic_id,
            consumer,
            writer: None,
            state: empty,
            position: Offset(0),
            current_at: None,
            complete_until: None,
        }
    }

    pub(super) fn state(&self) -> Arc<RegistryState> {
        self.state.clone()
    }

    /// Reads every change that was committed before `since`, or before the last [`Self::fence`]. Requests that have
    /// waited together share one barrier.
    pub(super) async fn catch_up(&mut self, since: Instant) -> Result<(), Failure> {
        while self.current_at.is_none_or(|at| at <= since) {
            self.current_at = None;
            let started_at = time::now();
            let written = self.barriers.send(TOPIC, Some(PARTITION), keyed(BARRIER_KEY.into(), None)).await;
            let written = written.map_err(|error| Failure::reading(&error).caused_by(error.cause.code()))?;
            let barrier = written.offset.filter(|offset| *offset >= self.position && written.topic_id == self.topic_id);
            let barrier = barrier.ok_or_else(|| Failure::reading("it has been truncated or replaced"))?;
            self.complete_until.get_or_insert(barrier);
            if self.read_past(barrier).await? {
                self.current_at = Some(started_at);
            } else {
                self.fence().await?;
            }
        }
        Ok(())
    }

    /// Returns false if the consumer stalls.
    async fn read_past(&mut self, barrier: Offset) -> Result<bool, Failure> {
        while self.position <= barrier {
            let records = self.consumer.poll(STALL_TIMEOUT).await.map_err(Failure::reading)?;
            if records.is_empty() {
                return Ok(false);
            }
            records.iter().try_for_each(|record| self.replay(record))?;
        }
        Ok(true)
    }

    fn replay(&mut self, record: &ConsumerRecord) -> Result<(), Failure> {
        let key = record.key.as_deref().unwrap_or_default();
        if record.topic_id != self.topic_id {
            return Err(Failure::reading("it has been replaced"));
        }
        if key == TOMBSTONE_NOTICE_KEY.as_bytes() && Some(record.offset) > self.complete_until {
            return Err(Failure::reading("another registry keeps deleting from it"));
        }
        let value = record.value.as_deref();
        // Changing a shared state copies all of it, and most records are this registry's own, which it has applied.
        let is_known = || Arc::strong_count(&self.state) > 1 && self.state.has_replayed(key, value);
        if key != BARRIER_KEY.as_bytes() && !is_known() {
            Arc::make_mut(&mut self.state).replay(key, value);
        }
        self.position = record.offset.plus(1);
        Ok(())
    }

    /// Acquires the transactional id, which ends the open transaction of any registry.
    pub(super) async fn fence(&mut self) -> Result<(), Failure> {
        self.writer = None;
        self.current_at = None;
        let options = ProducerOptions { transactional_id: Some(TRANSACTIONAL_ID.to_owned()), ..producer_options() };
        let writer = Producer::new(self.cluster.clone(), options);
        writer.init_transactions().await.map_err(|error| {
            let reason = format!(
                "cannot acquire the transactional id {TRANSACTIONAL_ID}, which needs as many brokers as \
                 transaction.state.log.replication.factor ({error})"
            );
            Failure::Writing(reason).caused_by(error.code())
        })?;
        self.writer = Some(writer);
        Ok(())
    }

    /// Writes the records in a new transaction. Returns `None` if the registry must first [`Self::fence`] and decide again.
    pub(super) async fn write(&mut self, records: &[Record]) -> Result<Option<OpenTransaction>, Failure> {
        let Some(writer) = self.writer.take() else { return Ok(None) };
        let mut encoded: Vec<_> = records.iter().map(Record::encode).collect();
        if encoded.iter().any(|(_, value)| value.is_none()) {
            encoded.push((TOMBSTONE_NOTICE_KEY.to_owned(), Some("{}".to_owned())));
        }
        writer.begin_transaction()?;
        let mut sent = Vec::new();
        let mut last_offset = None;
        for (key, value) in encoded {
            sent.push(writer.enqueue(TOPIC, Some(PARTITION), keyed(key, value)).await?);
        }
        for written in sent {
            last_offset = written.await?.offset;
        }
        Ok(Some(OpenTransaction { writer, last_offset }))
    }

    /// Commits and applies the records, and puts the resulting state in `published`. No other change lies between, so
    /// reading them later does no harm.
    pub(super) async fn commit(
        &mut self,
        transaction: OpenTransaction,
        records: Vec<Record>,
        published: &AsyncMutex<Arc<RegistryState>>,
    ) -> Result<(), Failure> {
        transaction.writer.commit_transaction().await?;
        let mut published = published.lock().await;
        self.writer = Some(transaction.writer);
        self.complete_until = self.complete_until.max(transaction.last_offset);

        // Without this other owner, the state is changed in place and not copied.
        *published = Arc::default();
        for record in records {
            Arc::make_mut(&mut self.state).apply(record);
        }
        *published = self.state();
        Ok(())
    }
}

impl From<ProduceError> for Failure {
    fn from(error: ProduceError) -> Self {
        Self::Writing(error.to_string()).caused_by(error.cause.code())
    }
}

impl From<TransactionError> for Failure {
    fn from(error: TransactionError) -> Self {
        Self::Writing(error.to_string())
    }
}

fn producer_options() -> ProducerOptions {
    ProducerOptions {
        linger: Duration::ZERO,
        request_timeout: STEP_TIMEOUT,
        delivery_timeout: STEP_TIMEOUT,
        block_max: STEP_TIMEOUT,
        ..ProducerOptions::default()
    }
}

fn keyed(key: String, value: Option<String>) -> ProducerRecord {
    ProducerRecord { key: Some(key.into()), value: value.map(Bytes::from), headers: Vec::new(), timestamp: None }
}

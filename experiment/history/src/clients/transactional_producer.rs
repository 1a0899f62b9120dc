//! A transactional producer as a correct application drives it: it repeats a call that timed out, aborts after an
//! abortable error, and replaces the producer after a fatal one.

use super::{PendingOperations, chance, emit_failure, emit_transaction, tagged_record, with_topic_id};
use crate::event::{ClientEvent, NamedPartition, RecordKey, RecordTag, TransactionAction, TransactionName};
use client::{
    ConsumerGroupMetadata, OffsetAndMetadata, PartitionName, Producer, ProducerOptions, TransactionError,
    cluster::Cluster, producer::FutureRecordMetadata,
};
use collections::SortedMap;
use runtime::{observe, rand, sync::Shutdown, time};
use std::{ops::Range, time::Duration};

/// The delay before a failed producer is replaced, in milliseconds. It lets a rival with the same id commit something.
const RESTART_DELAY_MS: Range<u64> = 100..2_000;
/// How far a pause exceeds the transaction timeout, in milliseconds. With the shortest, the producer races the timeout.
const PAUSE_EXCESS_MS: Range<u64> = 0..1_500;

/// The behaviour of a [`TransactionalProducer`].
#[derive(Clone, Debug)]
pub struct TransactionOptions {
    /// The configuration of each producer, which must have a transactional id.
    pub producer: ProducerOptions,
    /// The number of distinct record keys, or `None` for records without keys.
    pub keys: Option<u32>,
    /// The size of each value, or `None` for the tag alone.
    pub record_bytes: Option<u32>,
    /// The percentage of transactions that are aborted although nothing failed.
    pub abort_percent: u32,
    /// The percentage of transactions with a pause that exceeds the transaction timeout.
    pub pause_percent: u32,
}

/// The successive producers of one client process. It sends tagged records, and records every call in the history.
pub struct TransactionalProducer {
    pub(super) cluster: Cluster,
    /// The writer id of the process.
    pub(super) client: u32,
    /// Signalled when the faults have ended. From then on the client neither pauses nor aborts by choice.
    pub(super) healed: Shutdown,
    /// The number of records sent so far, which is the operation number of the next.
    pub(super) sent: u64,
    options: TransactionOptions,
    pending: PendingOperations,
    /// The current producer, once it is initialized.
    producer: Option<Producer>,
    /// The number of transactions begun so far.
    begun: u32,
    /// Whether a call of the current transaction has failed.
    must_abort: bool,
    deliveries: Vec<(NamedPartition, RecordTag, FutureRecordMetadata)>,
}

/// Calls an operation of the producer again for as long as it times out.
macro_rules! complete {
    ($call:expr) => {
        loop {
            match $call.await {
                Err(TransactionError::Retriable(_)) => {}
                result => break result,
            }
        }
    };
}

impl TransactionalProducer {
    /// Creates the producer of the process with the writer id `client`. It sends nothing until it is used.
    pub fn new(
        cluster: Cluster,
        client: u32,
        options: TransactionOptions,
        pending: PendingOperations,
        healed: Shutdown,
    ) -> Self {
        pending.set_transactional(client);
        let producer = None;
        let deliveries = Vec::new();
        Self { cluster, client, healed, sent: 0, options, pending, producer, begun: 0, must_abort: false, deliveries }
    }

    pub(super) fn emit(&self, action: TransactionAction) {
        emit_transaction(self.client, action);
    }

    /// Initializes a producer, unless there is one. This ends the open transaction of any predecessor.
    pub(super) async fn init(&mut self) {
        while self.producer.is_none() {
            let options = self.options.producer.clone();
            let transactional_id = options.transactional_id.as_deref().expect("the producer is transactional").into();
            self.emit(TransactionAction::InitInvoked { transactional_id });
            let producer = self.producer.insert(Producer::new(self.cluster.clone(), options));
            match complete!(producer.init_transactions()) {
                Ok(()) => {
                    let identity = producer.transaction_identity().expect("the producer is initialized");
                    let unanswered = producer.unanswered_requests();
                    self.emit(TransactionAction::Initialized { producer: identity.producer, unanswered });
                }
                Err(error) => self.close(error).await,
            }
        }
    }

    /// Begins a transaction. Returns `false` if the producer has failed.
    pub(super) async fn begin(&mut self) -> bool {
        let Some(producer) = &self.producer else { return false };
        if let Err(error) = producer.begin_transaction() {
            self.close(error).await;
            return false;
        }
        let identity = producer.transaction_identity().expect("the producer is initialized");
        let number = self.begun;
        let unanswered = producer.unanswered_requests();
        let producer = identity.producer;
        let version = identity.version;
        self.emit(TransactionAction::Began { number, producer, version, unanswered });
        self.begun = number + 1;
        self.must_abort = false;
        true
    }

    /// Returns the producer, if its transaction can still commit.
    fn usable(&self) -> Option<&Producer> {
        self.producer.as_ref().filter(|_| !self.must_abort)
    }

    /// Returns whether the current transaction's Produce requests can carry topic ids.
    pub(super) fn addresses_topics_by_id(&self) -> bool {
        let identity = self.producer.as_ref().and_then(Producer::transaction_identity);
        identity.is_some_and(|identity| identity.version.bumps_epoch())
    }

    /// Returns how many of the producer's writes got no response, or `None` if its transaction cannot commit.
    pub(super) fn unanswered_writes(&self) -> Option<u32> {
        self.usable().map(|producer| producer.unanswered_requests().writes)
    }

    /// Sends a record without waiting for its acknowledgement.
    pub(super) async fn send(&mut self, partition: &PartitionName) {
        let Some(producer) = self.usable() else { return };
        let to = with_topic_id(&self.cluster, partition.clone());
        let tag = RecordTag { writer: self.client, operation: self.sent };
        let keyed = self.options.keys.map(|keys| RecordKey::from_tag(tag, keys));
        observe::emit(|| ClientEvent::SendInvoked { to: to.clone(), tag, safe: true, keyed });
        self.pending.send(tag, &to);
        let record = tagged_record(tag, keyed, self.options.record_bytes);
        match producer.enqueue(&partition.topic, Some(partition.partition), record).await {
            Ok(delivery) => self.deliveries.push((to, tag, delivery)),
            Err(error) => {
                self.pending.complete(tag);
                emit_failure(&to, tag, &error);
                self.must_abort = true;
            }
        }
        self.sent += 1;
    }

    /// Adds offsets to the transaction, with its name as their metadata.
    pub(super) async fn send_offsets(
        &mut self,
        mut offsets: SortedMap<PartitionName, OffsetAndMetadata>,
        group: &ConsumerGroupMetadata,
    ) {
        let Some(producer) = self.usable() else { return };
        let name = TransactionName { client: self.client, number: self.begun - 1 };
        for offset in offsets.values_mut() {
            offset.metadata = name.to_string();
        }
        let sent = offsets.iter().map(|(tp, sent)| (tp.clone(), sent.offset)).collect();
        self.emit(TransactionAction::OffsetsSent { group: group.group_id.clone(), offsets: sent });
        match complete!(producer.send_offsets_to_transaction(offsets.clone(), group)) {
            Ok(()) => {}
            Err(TransactionError::Abortable(_)) => self.must_abort = true,
            Err(error) => self.close(error).await,
        }
    }

    /// Occasionally pauses for longer than the transaction timeout. A transaction has `places` calls of this method.
    pub(super) async fn maybe_pause(&self, places: u64) {
        if rand::range(0..100 * places) < u64::from(self.options.pause_percent) {
            let excess = Duration::from_millis(rand::range(PAUSE_EXCESS_MS));
            runtime::select! {
                () = self.healed.requested() => {}
                () = time::sleep(self.options.producer.transaction_timeout + excess) => {}
            }
        }
    }

    /// Commits or aborts the transaction. Returns whether it is known to have committed.
    pub(super) async fn end(&mut self) -> bool {
        let commits = || self.healed.is_requested() || !chance(self.options.abort_percent);
        if let Some(producer) = self.usable().filter(|_| commits()) {
            self.emit(TransactionAction::CommitInvoked);
            match complete!(producer.commit_transaction()) {
                Ok(()) => {
                    self.emit(TransactionAction::Committed);
                    self.record_deliveries().await;
                    return true;
                }
                Err(TransactionError::Abortable(error)) => {
                    self.emit(TransactionAction::CommitRejected { error: error.to_string() });
                }
                Err(error) => self.close(error).await,
            }
        }
        let Some(producer) = &self.producer else { return false };
        self.emit(TransactionAction::AbortInvoked);
        match complete!(producer.abort_transaction()) {
            Ok(()) => {
                self.emit(TransactionAction::Aborted);
                self.record_deliveries().await;
            }
            Err(error) => self.close(error).await,
        }
        false
    }

    /// Waits for the result of each record that was sent.
    pub(super) async fn record_deliveries(&mut self) {
        for (to, tag, delivery) in std::mem::take(&mut self.deliveries) {
            let result = delivery.await;
            self.pending.complete(tag);
            match result {
                Ok(metadata) => {
                    let to = NamedPartition { topic_id: metadata.topic_id, ..to };
                    let offset = metadata.offset;
                    observe::emit(|| ClientEvent::SendAcknowledged { to, tag, offset, safe: true });
                }
                Err(error) => emit_failure(&to, tag, &error),
            }
        }
    }

    /// Closes the producer after a fatal error.
    async fn close(&mut self, error: TransactionError) {
        let Some(producer) = self.producer.take() else { return };
        self.emit(TransactionAction::Failed { error, unanswered: producer.unanswered_requests() });
        producer.close(Duration::ZERO).await;
        self.record_deliveries().await;
        time::sleep(Duration::from_millis(rand::range(RESTART_DELAY_MS))).await;
    }

    /// Ends the process. Records without a result get an unknown one.
    pub(super) fn exit(self) {
        self.pending.abandon();
    }
}

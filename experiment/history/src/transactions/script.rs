//! Pure. Writes a history of transactions on the partition `orders-0` by hand, to test the code that checks one.

use super::TransactionHistory;
use crate::event::{
    ClientEvent, NamedPartition, PartitionName, RecordTag, TransactionAction, TransactionEvent, TransactionName,
};
use client::{ClientError, TransactionError, UnansweredRequests};
use collections::{SortedMap, SortedSet};
use protocol::{
    error_code::ErrorCode,
    ids::{Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicId},
    transaction::{ProducerIdAndEpoch, TransactionVersion},
};
use uuid::Uuid;

/// Returns `orders-0` by topic name.
pub fn orders_name() -> PartitionName {
    PartitionName::new("orders", PartitionIndex(0))
}

/// Returns `orders-0` with both topic name and topic id.
pub fn named_partition() -> NamedPartition {
    NamedPartition::new(orders_name(), TopicId(Uuid::from_u128(7)))
}

/// Returns the tag of a record of writer 1.
pub fn tag(operation: u64) -> RecordTag {
    RecordTag { writer: 1, operation }
}

/// One event of a [`Script`].
pub enum Step {
    /// A send or a poll.
    Record(ClientEvent),
    /// An action of a transactional client.
    Transaction(TransactionEvent),
}

/// A history under construction. The operation number of a record is its offset.
#[derive(Default)]
pub struct Script {
    steps: Vec<Step>,
    version: TransactionVersion,
    unanswered: UnansweredRequests,
    producers: SortedMap<u32, ProducerIdAndEpoch>,
    begun: SortedMap<u32, u32>,
    writers: SortedMap<i64, u32>,
    readers: SortedSet<u32>,
}

impl Script {
    /// Starts an empty history with transaction version 2.
    pub fn new() -> Self {
        Self { version: TransactionVersion::V2, ..Self::default() }
    }

    /// Sets the protocol of the transactions that begin from now on.
    pub fn version(self, version: TransactionVersion) -> Self {
        Self { version, ..self }
    }

    /// Sets the totals that producers report from now on.
    pub fn unanswered(self, unanswered: UnansweredRequests) -> Self {
        Self { unanswered, ..self }
    }

    /// Sets the epoch of a client's next transaction.
    pub fn epoch(mut self, client: u32, epoch: i16) -> Self {
        self.producers.entry(client).and_modify(|producer| producer.epoch = ProducerEpoch(epoch));
        self
    }

    /// Appends a send or a poll.
    pub fn record(mut self, event: ClientEvent) -> Self {
        self.steps.push(Step::Record(event));
        self
    }

    /// Appends an action of a transactional client.
    pub fn act(mut self, client: u32, action: TransactionAction) -> Self {
        self.steps.push(Step::Transaction(TransactionEvent { client, action }));
        self
    }

    /// Initializes a producer with a transactional id and a producer id of its own.
    pub fn init(self, client: u32) -> Self {
        self.init_as(client, &format!("id-{client}"), (i64::from(client), 0))
    }

    /// Initializes a producer with this transactional id, producer id and epoch.
    pub fn init_as(mut self, client: u32, transactional_id: &str, (id, epoch): (i64, i16)) -> Self {
        let producer = ProducerIdAndEpoch { id: ProducerId(id), epoch: ProducerEpoch(epoch) };
        let unanswered = self.unanswered;
        self.producers.insert(client, producer);
        self.act(client, TransactionAction::InitInvoked { transactional_id: transactional_id.into() })
            .act(client, TransactionAction::Initialized { producer, unanswered })
    }

    /// Begins an initialized client's next transaction.
    pub fn begin(mut self, client: u32) -> Self {
        let number = *self.begun.entry(client).and_modify(|number| *number += 1).or_default();
        let producer = self.producers[&client];
        let version = self.version;
        let unanswered = self.unanswered;
        self.act(client, TransactionAction::Began { number, producer, version, unanswered })
    }

    /// Sends a record that is acknowledged at this offset.
    pub fn send(mut self, client: u32, offset: i64) -> Self {
        self.writers.insert(offset, client);
        let tag = RecordTag { writer: client, operation: offset as u64 };
        let to = named_partition();
        let offset = Some(Offset(offset));
        self.record(ClientEvent::SendInvoked { to: to.clone(), tag, safe: true, keyed: None })
            .record(ClientEvent::SendAcknowledged { to, tag, offset, safe: true })
    }

    /// Adds an offset of the group `readers` to the client's transaction.
    pub fn send_offset(self, client: u32, offset: i64) -> Self {
        let offsets = [(orders_name(), Offset(offset))].into();
        self.act(client, TransactionAction::OffsetsSent { group: "readers".into(), offsets })
    }

    /// Starts a commit, which has no result yet.
    pub fn invoke_commit(self, client: u32) -> Self {
        self.act(client, TransactionAction::CommitInvoked)
    }

    /// Commits the client's transaction.
    pub fn commit(self, client: u32) -> Self {
        self.invoke_commit(client).act(client, TransactionAction::Committed)
    }

    /// Aborts the client's transaction.
    pub fn abort(self, client: u32) -> Self {
        self.act(client, TransactionAction::AbortInvoked).act(client, TransactionAction::Aborted)
    }

    /// Fails the client's producer with a fatal error.
    ///
    /// # Panics
    /// If the code is not an error.
    pub fn fail(self, client: u32, code: ErrorCode) -> Self {
        let error = TransactionError::Fatal(ClientError::from_code(code.code(), None).expect("the code is an error"));
        let unanswered = self.unanswered;
        self.act(client, TransactionAction::Failed { error, unanswered })
    }

    /// Makes the client's consumer a member of the group.
    pub fn join(mut self, client: u32) -> Self {
        self.readers.insert(client);
        self.act(client, TransactionAction::ReadsCommitted { reader: client, group: Some("readers".into()) })
    }

    /// The client's `read_committed` consumer receives the record at this offset.
    pub fn read(mut self, client: u32, offset: i64) -> Self {
        if self.readers.insert(client) {
            self = self.act(client, TransactionAction::ReadsCommitted { reader: client, group: None });
        }
        let tag = RecordTag { writer: self.writers.get(&offset).copied().unwrap_or(0), operation: offset as u64 };
        self.record(ClientEvent::Polled { from: named_partition(), offset: Offset(offset), tag, reader: client })
    }

    /// Starts to fetch the offsets of the group `readers`.
    pub fn invoke_fetch(self) -> Self {
        self.act(0, TransactionAction::OffsetFetchInvoked { group: "readers".into() })
    }

    /// An offset fetch returns this offset, which the transaction with this number of client 1 sent.
    pub fn fetched(self, fetched: Option<(i64, u32)>) -> Self {
        let value = fetched.map(|(offset, number)| (Offset(offset), TransactionName { client: 1, number }.to_string()));
        self.act(0, TransactionAction::OffsetsFetched { offsets: [(orders_name(), value)].into() })
    }

    /// Completes the final read: a record that is still unread is not visible.
    pub fn final_read(self) -> Self {
        self.act(0, TransactionAction::FinalReadCompleted)
    }

    /// Checks the history of a cluster that removes no records.
    pub fn history(self) -> TransactionHistory {
        let mut history = TransactionHistory::default();
        for step in &self.steps {
            match step {
                Step::Record(event) => history.observe_record(event, &|_, _| false),
                Step::Transaction(event) => history.observe(event),
            }
        }
        history.finish(&|_, _| false);
        history
    }

    /// Returns the events so far, in order.
    pub fn steps(&self) -> &[Step] {
        &self.steps
    }
}

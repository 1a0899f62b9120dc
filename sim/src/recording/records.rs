//! Pure. What the clients of the workloads did with each record, as a recording keeps it for the run's history.

use super::cluster_state::PartitionLabel;
use crate::event::{
    ClientEvent, FIRST_CLIENT, RecordTag, ShareAction, TransactionAction, TransactionEvent,
    observed::{AnyEvent, ObservedEvent},
};
use collections::SortedMap;
use scenario::Scenario;
use serde::{Deserialize, Serialize};

/// Identifies a record or a transaction: the process that has written it, and its number in that process.
pub type WrittenId = (u32, u64);

/// An entry of the history of records. Its client is the host of its [`RecordingEntry`](super::RecordingEntry).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[allow(missing_docs, reason = "the fields are those of the history, which docs/scenario-reference.md describes")]
pub enum RecordEvent {
    /// A producer has got a record to send.
    Sent {
        id: WrittenId,
        partition: PartitionLabel,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        key: Option<u32>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_tombstone: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        transaction: Option<WrittenId>,
    },
    /// The send has succeeded. With `acks=0`, it has no offset.
    Acknowledged { id: WrittenId, offset: Option<i64> },
    /// The send has failed, and the record is certain not to be in the log.
    Rejected { id: WrittenId, error: String },
    /// The send has failed, and the record may be in the log.
    Unknown { id: WrittenId },
    /// A transaction has been committed or aborted, as its producer has learned.
    TransactionEnded { id: WrittenId, is_committed: bool },
    /// A consumer has processed a record.
    Processed {
        id: WrittenId,
        partition: PartitionLabel,
        offset: i64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        group: Option<String>,
    },
    /// The final read has found a record in the log.
    Stored { id: WrittenId, partition: PartitionLabel, offset: i64 },
}

/// Turns the events of clients into entries of the history.
#[derive(Clone, Debug, Default)]
pub struct RecordTracker {
    /// The group of each client of the workloads, by its host.
    groups: SortedMap<i32, Option<String>>,
    /// The number of each transactional producer's current transaction.
    transactions: SortedMap<u32, u64>,
}

/// Returns the id of a workload's record. The final read writes records of its own, to find the end of each log.
fn id_of(tag: RecordTag) -> Option<WrittenId> {
    (tag.writer < RecordTag::DRAIN_WRITER).then_some((tag.writer, tag.operation))
}

impl RecordTracker {
    /// Starts to follow a run of this scenario.
    pub fn new(scenario: &Scenario) -> Self {
        let groups = scenario.clients().map(|workload| workload.kind().joins_group().then(|| workload.group()));
        Self { groups: (FIRST_CLIENT + 1..).zip(groups).collect(), transactions: SortedMap::new() }
    }

    /// Returns the entry for an event, if it has one.
    pub fn observe(&mut self, observed: &ObservedEvent<'_>) -> Option<RecordEvent> {
        match observed.event {
            AnyEvent::Client(event) => self.client_event(observed.broker.0, event),
            AnyEvent::Transaction(TransactionEvent { client, action }) => {
                let is_committed = match action {
                    TransactionAction::Began { number, .. } => {
                        self.transactions.insert(*client, (*number).into());
                        return None;
                    }
                    TransactionAction::Committed => true,
                    TransactionAction::Aborted => false,
                    _ => return None,
                };
                Some(RecordEvent::TransactionEnded { id: (*client, self.transactions.remove(client)?), is_committed })
            }
            AnyEvent::ShareClient(event) => {
                let ShareAction::Processed(delivery) = &event.action else { return None };
                Some(RecordEvent::Processed {
                    id: id_of(delivery.tag?)?,
                    partition: PartitionLabel(delivery.from.name()),
                    offset: delivery.offset.0,
                    group: Some(event.group.to_string()),
                })
            }
            _ => None,
        }
    }

    fn client_event(&self, host: i32, event: &ClientEvent) -> Option<RecordEvent> {
        Some(match event {
            ClientEvent::SendInvoked { to, tag, keyed, .. } => RecordEvent::Sent {
                id: id_of(*tag)?,
                partition: PartitionLabel(to.name()),
                key: keyed.map(|keyed| keyed.key),
                is_tombstone: keyed.is_some_and(|keyed| keyed.is_tombstone),
                transaction: self.transactions.get(&tag.writer).map(|number| (tag.writer, *number)),
            },
            ClientEvent::SendAcknowledged { tag, offset, .. } => {
                RecordEvent::Acknowledged { id: id_of(*tag)?, offset: offset.map(|offset| offset.0) }
            }
            ClientEvent::SendRejected { tag, error, .. } => {
                RecordEvent::Rejected { id: id_of(*tag)?, error: error.clone() }
            }
            ClientEvent::SendUnknown { tag, .. } => RecordEvent::Unknown { id: id_of(*tag)? },
            ClientEvent::Polled { from, offset, tag, reader: ClientEvent::DRAIN } => {
                RecordEvent::Stored { id: id_of(*tag)?, partition: PartitionLabel(from.name()), offset: offset.0 }
            }
            ClientEvent::Polled { from, offset, tag, .. } => RecordEvent::Processed {
                id: id_of(*tag)?,
                partition: PartitionLabel(from.name()),
                offset: offset.0,
                group: self.groups.get(&host)?.clone(),
            },
            _ => return None,
        })
    }
}

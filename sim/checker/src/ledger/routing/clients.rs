//! Pure. Passes the client history to the transaction checker, with what clients cannot know: which records and group
//! offsets the brokers have removed.

use crate::{
    event::{PartitionName, observed::AnyEvent},
    ledger::Ledger,
};
use broker_events::ReplicaEvent;
use groups::record::Record;
use history::transactions::{IsRemoved, TransactionHistory};
use metadata::config::broker_keys;

impl Ledger {
    pub(super) fn observe_client_transactions(&mut self, event: AnyEvent<'_>) {
        match event {
            AnyEvent::Transaction(event) => {
                self.client_transactions.ids_expire =
                    self.setup.has_property(broker_keys::TRANSACTIONAL_ID_EXPIRATION_MS);
                self.client_transactions.observe(event);
            }
            AnyEvent::Client(event) if !self.client_transactions.is_empty() => {
                self.with_client_transactions(|history, is_removed| history.observe_record(event, is_removed));
            }
            AnyEvent::Replica(ReplicaEvent::GroupsWritten { records, .. }) => {
                for record in records.iter() {
                    let Record::Offset { group, topic, partition, value: None } = record else { continue };
                    self.reads.with_deleted_offsets.insert(group.to_string());
                    if !self.client_transactions.is_empty() {
                        self.client_transactions.offset_deleted(group, &PartitionName::new(topic, *partition));
                    }
                }
            }
            _ => {}
        }
    }

    /// Runs the checks of the transaction history that need the whole run.
    pub fn finish_client_transactions(&mut self) {
        self.with_client_transactions(TransactionHistory::finish);
    }

    fn with_client_transactions(&mut self, update: impl FnOnce(&mut TransactionHistory, IsRemoved<'_>)) {
        let mut history = std::mem::take(&mut self.client_transactions);
        update(&mut history, &|tp, offset| self.contents().may_be_removed(tp, offset));
        self.client_transactions = history;
    }
}

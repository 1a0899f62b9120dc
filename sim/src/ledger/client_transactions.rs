//! Pure. Passes the client history to the transaction checker, with what clients cannot know: which records and group
//! offsets the brokers have removed.

use super::Ledger;
use crate::event::{NamedPartition, PartitionName, observed::AnyEvent};
use broker::event::ReplicaEvent;
use groups::record::Record;
use history::transactions::{IsRemoved, TransactionHistory};
use protocol::ids::Offset;

impl Ledger {
    /// Returns whether the guarantees of transactions apply. One lost marker or coordinator record can tear a
    /// transaction, or leave it open for ever.
    pub fn guarantees_transactions(&self) -> bool {
        self.is_all_durable()
    }

    /// Runs the checks of the transaction history that need the whole run.
    pub fn finish_client_transactions(&mut self) {
        self.with_client_transactions(TransactionHistory::finish);
    }

    pub(super) fn observe_client_transactions(&mut self, event: AnyEvent<'_>) {
        match event {
            AnyEvent::Transaction(event) => {
                self.client_transactions.ids_expire = self.server_properties.contains("transactional.id.expiration.ms");
                self.client_transactions.observe(event);
            }
            _ if self.client_transactions.is_empty() => {}
            AnyEvent::Client(event) => {
                self.with_client_transactions(|history, is_removed| history.observe_record(event, is_removed));
            }
            AnyEvent::Replica(ReplicaEvent::GroupsWritten { records, .. }) => {
                for record in records.iter() {
                    if let Record::Offset { group, topic, partition, value: None } = record {
                        self.client_transactions.offset_deleted(group, &PartitionName::new(topic, *partition));
                    }
                }
            }
            _ => {}
        }
    }

    fn with_client_transactions(&mut self, update: impl FnOnce(&mut TransactionHistory, IsRemoved<'_>)) {
        let mut history = std::mem::take(&mut self.client_transactions);
        update(&mut history, &|tp, offset| self.may_be_removed(tp, offset));
        self.client_transactions = history;
    }

    fn may_be_removed(&self, tp: &NamedPartition, offset: Option<Offset>) -> bool {
        let tp = self.resolve_topic_id(tp);
        let deleted_below = self.deleted_below(tp.by_id());
        self.is_topic_deleted(tp.by_id())
            || match offset {
                Some(offset) => offset < deleted_below || self.is_removed(&tp, offset),
                None => deleted_below > Offset::ZERO || self.is_any_removed(&tp),
            }
    }
}

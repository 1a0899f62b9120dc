//! Pure. Passes the client history to the transaction checker, with what clients cannot know: which records and group
//! offsets the brokers have removed.

use super::{Exemption, Ledger};
use crate::event::{NamedPartition, PartitionName, observed::AnyEvent};
use broker_events::ReplicaEvent;
use groups::record::Record;
use history::transactions::{Anomaly, AnomalyKind, IsRemoved, TransactionHistory};
use metadata::config::broker_keys;
use protocol::ids::Offset;

impl Ledger {
    /// Returns the anomalies in the history of transactions that no loss of data explains.
    pub fn anomalies(&self) -> impl Iterator<Item = &Anomaly> {
        let all = self.client_transactions.anomalies().iter().zip(&self.excused_anomalies);
        all.filter_map(|(anomaly, is_excused)| (!is_excused).then_some(anomaly))
    }

    fn judge_anomalies(&mut self) {
        while let Some(anomaly) = self.client_transactions.anomalies().get(self.excused_anomalies.len()) {
            let is_excused = self.exemption_of(anomaly).is_some_and(|exemption| self.exempt(exemption));
            if is_excused {
                self.excuse_harm(anomaly.kind.outcomes());
            }
            self.excused_anomalies.push(is_excused);
        }
    }

    fn exemption_of(&self, Anomaly { kind, transactions, record, group, .. }: &Anomaly) -> Option<Exemption> {
        // A consumer whose position was lost may process any input again, and any of its group's transactions may be torn.
        let is_of_pipeline = matches!(kind, AnomalyKind::ProcessedTwice | AnomalyKind::NotProcessed);
        let is_lost = |(tp, offset): &(NamedPartition, Offset)| {
            let tp = self.resolve_topic_id(tp).by_id();
            if group.is_some() { self.has_loss(tp) } else { self.is_lost(tp, *offset) }
        };
        let history = &self.client_transactions;
        let members = group.iter().filter(|_| is_of_pipeline).flat_map(|group| history.producers_in(group));
        let mut producers = transactions.iter().map(|name| history.producer_of(*name)).chain(members);
        if record.as_ref().is_some_and(is_lost) {
            Some(Exemption::LostRecord)
        } else if group.as_ref().is_some_and(|group| self.has_group_lost_state(group)) {
            Some(Exemption::LostGroupState)
        } else if !is_of_pipeline && transactions.is_empty() {
            (!self.guarantees_transactions()).then_some(Exemption::LostTransactionState)
        } else {
            producers.any(|id| self.has_producer_lost_state(id)).then_some(Exemption::LostTransactionState)
        }
    }

    /// Runs the checks of the transaction history that need the whole run.
    pub fn finish_client_transactions(&mut self) {
        self.with_client_transactions(TransactionHistory::finish);
    }

    pub(super) fn observe_client_transactions(&mut self, event: AnyEvent<'_>) {
        match event {
            AnyEvent::Transaction(event) => {
                self.client_transactions.ids_expire = self.has_property(broker_keys::TRANSACTIONAL_ID_EXPIRATION_MS);
                self.client_transactions.observe(event);
                self.judge_anomalies();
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

    fn with_client_transactions(&mut self, update: impl FnOnce(&mut TransactionHistory, IsRemoved<'_>)) {
        let mut history = std::mem::take(&mut self.client_transactions);
        update(&mut history, &|tp, offset| self.may_be_removed(tp, offset));
        self.client_transactions = history;
        self.judge_anomalies();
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

//! Pure. Does a loss of records, or a restore of the quorum, explain what a client has seen?
//!
//! A broker that has lost state gives wrong responses without having a bug. A loss excuses only the responses that come
//! from what was lost:
//!
//! - After a restore of the quorum: leaders, coordinators, leader epochs and topics, until the running brokers have the
//!   new metadata.
//! - After a producer's batch is lost: errors about its sequence numbers and epoch in that partition, until it has a
//!   later producer epoch.
//! - After a group's record is lost: the errors and assignments of members that had joined before the coordinator
//!   loaded the group.
//! - After a record of a group or a transactional id is lost: its offsets, its state and its absence from a list, for
//!   the rest of the run.
//!
//! All of these but the first are also excused if the broker's log is corrupt while the partition is beyond its fault
//! budget, or if a restore has undone a change of the topic.

use crate::{
    event::{Exchange, RecordTag},
    ledger::{Batch, BatchContents, Exemption, Ledger},
    time::{SECOND, SimTime},
};
use collections::SortedMap;
use history::{
    outcomes::{Fates, Measurements, OutcomeName},
    transactions::{Anomaly, AnomalyKind},
};
use metadata::config::broker_keys;
use protocol::{
    ids::{BrokerId, Offset, ProducerId, TopicPartition},
    share::SharePartitionKey,
    transaction::{ProducerIdAndEpoch, TRANSACTION_STATE_TOPIC},
};
use transactions::record::TransactionRecord;

/// The state from which a broker has answered a client.
#[derive(Clone, Copy, Debug)]
pub enum AnswerSource<'a> {
    /// Its metadata: the topics, their leaders and the leader epochs.
    Metadata,
    /// The epoch and the sequence numbers of a producer in a partition.
    Producer(TopicPartition, ProducerIdAndEpoch),
    /// The records of a group.
    Group(&'a str),
    /// Those of one member of a group, by group id and member id.
    Member(&'a str, &'a str),
    /// The records of a transactional id.
    Transaction(&'a str),
}

/// Traces a loss to the clients that it affects. A `covers_` method that returns `true` counts an [`Exemption`].
#[derive(Clone, Copy)]
pub struct ExemptionRules<'a> {
    pub(super) ledger: &'a Ledger,
}

impl<'a> ExemptionRules<'a> {
    /// Returns the loss, if any, that can have changed `source` on the broker of an exchange.
    pub fn loss_behind(self, exchange: &Exchange, source: AnswerSource<'_>) -> Option<Exemption> {
        let ledger = self.ledger;
        let broker = exchange.broker;
        let from = exchange.sent_at.saturating_sub(SECOND);
        let (tp, loss) = match source {
            AnswerSource::Metadata => {
                return (self.restore_known_since(broker) > from).then_some(Exemption::QuorumRestored);
            }

            AnswerSource::Producer(tp, producer) => {
                (tp, ledger.losses.has_lost_batch_of(tp, producer).then_some(Exemption::LostRecord))
            }
            AnswerSource::Group(group) => (
                ledger.metadata.offsets_partition(group)?,
                self.has_group_lost_state(group).then_some(Exemption::LostGroupState),
            ),
            // A coordinator misses records only when it loads, so it knows all about a member that came later.
            AnswerSource::Member(group, id) => {
                let leads_since =
                    ledger.availability().leading_since(broker, ledger.metadata.offsets_partition(group)?);
                let is_later =
                    ledger.sessions.member(group, id).is_some_and(|it| it.appeared_at > leads_since + SECOND);
                return self.loss_behind(exchange, AnswerSource::Group(group)).filter(|_| !is_later);
            }
            AnswerSource::Transaction(_) if ledger.transactions.is_incomplete => {
                return Some(Exemption::UnreportedWrite);
            }
            AnswerSource::Transaction(id) => (
                ledger.metadata.transaction_partition(id)?,
                self.has_id_lost_state(id).then_some(Exemption::LostTransactionState),
            ),
        };

        if loss.is_some() {
            loss
        } else if ledger.guarantees.is_exposed(tp) && ledger.corruption.is_corrupt(broker, tp) {
            Some(Exemption::ExceededTolerance)
        } else if ledger.metadata.is_topic_rolled_back(tp.topic_id) {
            Some(Exemption::QuorumRestored)
        } else {
            None
        }
    }

    /// Returns whether there is such a loss, and counts the exemption.
    pub fn covers_answer(self, exchange: &Exchange, source: AnswerSource<'_>) -> bool {
        self.loss_behind(exchange, source).is_some_and(|loss| self.ledger.exemptions.grant(loss))
    }

    /// Returns the time since which this broker, and each other one that runs, has had none of the metadata that a
    /// restore rolled back: the start if there was no restore, and [`SimTime::NEVER`] if one of them still may.
    fn restore_known_since(self, broker: BrokerId) -> SimTime {
        let metadata = &self.ledger.metadata;
        let mut since = metadata.knows_restore_since(broker);
        for (id, _) in metadata.image.brokers() {
            if self.ledger.nodes.get(id).is_some_and(|node| node.running) {
                since = since.max(metadata.knows_restore_since(id));
            }
        }
        since
    }

    /// Like [`Losses::is_lost`](crate::ledger::Losses::is_lost), and counts the exemption.
    pub fn covers_offset(self, tp: TopicPartition, offset: Offset) -> bool {
        self.ledger.losses.is_lost(tp, offset) && self.ledger.exemptions.grant(Exemption::LostRecord)
    }

    /// Like [`Self::covers_offset`], but not for a record that was sent after the loss and has taken the offset.
    pub fn covers_record_at(self, tag: RecordTag, tp: TopicPartition, offset: Offset) -> bool {
        self.ledger.sent.get(tag).is_none_or(|sent| Some(sent.sent_at) <= self.ledger.losses.lost_at(tp))
            && self.covers_offset(tp, offset)
    }

    /// Returns whether a committed record at or after this offset was lost, and counts the exemption.
    pub fn covers_offsets_from(self, tp: TopicPartition, offset: Offset) -> bool {
        let is_lost = self.ledger.losses.batches_of(tp).any(|batch| offset < batch.end());
        is_lost && self.ledger.exemptions.grant(Exemption::LostRecord)
    }

    /// Returns whether the record at this offset is a retry whose producer may have expired, and counts the exemption.
    /// `appends_match_model` has checked at the append that the producer had been idle for long enough.
    pub fn covers_retry(self, tp: TopicPartition, offset: Offset) -> bool {
        let ledger = self.ledger;
        let has_offset = |batch: &Batch| (batch.base_offset..batch.end()).contains(&offset);
        ledger.setup.has_property(broker_keys::PRODUCER_ID_EXPIRATION_MS)
            && ledger.committed.repeated_batches(tp).into_iter().any(has_offset)
            && ledger.exemptions.grant(Exemption::ExpiredProducer)
    }

    /// Returns whether the record at this offset was aborted by a marker that is now lost, and counts the exemption.
    pub fn covers_abort(self, tp: TopicPartition, offset: Offset) -> bool {
        let ledger = self.ledger;
        let transaction = ledger.committed.get(tp).and_then(|it| it.transactions.of(it.log.containing(offset)?));
        let Some(transaction) = transaction else { return false };
        let ends_it = |lost: &&Batch| {
            lost.producer_id == transaction.producer().id
                && lost.base_offset > offset
                && transaction.marker.is_none_or(|later| later.leader_epoch > lost.leader_epoch)
        };
        let marker = ledger.losses.batches_of(tp).filter(ends_it).find_map(Batch::marker);
        marker.is_some_and(|marker| !marker.result.is_commit())
            && ledger.exemptions.grant(Exemption::LostTransactionState)
    }

    /// Returns whether a producer's epoch may be given out and accepted a second time, because its coordinator has lost
    /// state and the partition may have expired the producer. Counts the exemption.
    pub fn covers_reused_epoch(self, producer: ProducerId) -> bool {
        self.ledger.setup.has_property(broker_keys::PRODUCER_ID_EXPIRATION_MS)
            && self.has_producer_lost_state(producer)
            && self.ledger.exemptions.grant(Exemption::LostTransactionState)
    }

    /// Returns whether a record was sent in a transaction of such a producer, and counts the exemption. A coordinator
    /// that has lost state may give out a producer epoch twice, and a leader then takes a new record for a duplicate.
    pub fn covers_record(self, tag: RecordTag) -> bool {
        let ledger = self.ledger;
        let producer =
            ledger.client_transactions.transaction_of(tag).map(|name| ledger.client_transactions.producer_of(name));
        producer.is_some_and(|id| self.has_producer_lost_state(id))
            && ledger.exemptions.grant(Exemption::LostTransactionState)
    }

    /// Returns whether a lost batch or topic had a record of this group, or may have decided its pending offsets.
    pub fn has_group_lost_state(self, group: &str) -> bool {
        let ledger = self.ledger;
        let own = ledger.metadata.offsets_partition(group);
        ledger.losses.batches().any(|(tp, batch)| match ledger.groups.written(tp, batch) {
            Some(BatchContents::Marker(..)) | None => Some(tp) == own,
            Some(contents) => contents.records().iter().any(|record| **record.group() == *group),
        }) || self.is_group_rolled_back(group)
    }

    /// Returns whether a group had records in a `__consumer_offsets` whose creation a restore of the quorum has undone.
    fn is_group_rolled_back(self, group: &str) -> bool {
        let ledger = self.ledger;
        let is_undone = |id| ledger.metadata.image.topic(id).is_none() && ledger.metadata.is_topic_rolled_back(id);
        ledger.groups.partitions_with(group).any(|tp| is_undone(tp.topic_id))
    }

    /// Returns whether a group's committed offset in a partition may be gone or out of range, so that
    /// `auto.offset.reset` decides where it continues.
    pub fn may_lack_position(self, group: &str, tp: TopicPartition) -> bool {
        let ledger = self.ledger;
        ledger.losses.has_loss(tp)
            || ledger.committed.deleted_below(tp) > Offset::ZERO
            || self.has_group_lost_state(group)
            || ledger.reads.has_deleted_offsets(group)
    }

    /// Returns whether the faults may have destroyed the stored state of a share partition, or its group's record of it.
    pub fn has_share_lost_state(self, key: &SharePartitionKey) -> bool {
        let ledger = self.ledger;
        ledger.metadata.share_state_partition(&key.to_string()).is_some_and(|tp| ledger.losses.has_loss(tp))
            || ledger.metadata.is_share_state_rolled_back()
            || self.has_group_lost_state(&key.group_id)
    }

    fn lost_transaction_records(self) -> impl Iterator<Item = &'a TransactionRecord> {
        self.ledger
            .losses
            .batches()
            .filter_map(move |(tp, batch)| self.ledger.transactions.written(tp, batch))
            .flatten()
    }

    /// Returns whether a lost batch had a state, a record or a marker of this transactional id.
    pub fn has_id_lost_state(self, id: &str) -> bool {
        let is_own = |producer| self.ledger.transactions.owner_of(producer).is_some_and(|owner| **owner == *id);
        self.lost_transaction_records().any(|record| *record.id == *id)
            || self.ledger.losses.transactional_producers().any(is_own)
    }

    /// Like [`Self::has_id_lost_state`], for the transactional id that has had this producer id.
    pub fn has_producer_lost_state(self, producer: ProducerId) -> bool {
        let mut states = self.lost_transaction_records().filter_map(|record| record.metadata.as_ref());
        states.any(|metadata| metadata.producer.id == producer)
            || self.ledger.losses.transactional_producers().any(|id| id == producer)
            || self.ledger.transactions.owner_of(producer).is_some_and(|id| self.has_id_lost_state(id))
    }

    /// Returns whether no transaction has lost anything. One lost marker or coordinator record can tear a transaction,
    /// or leave it open for ever. So can a coordinator's log that its leader cannot read.
    pub fn guarantees_transactions(self) -> bool {
        let ledger = self.ledger;
        let is_state = |tp: &TopicPartition| {
            ledger.metadata.image.topic(tp.topic_id).is_some_and(|it| *it.name == *TRANSACTION_STATE_TOPIC)
        };
        let is_unreadable =
            || ledger.committed.iter().any(|(tp, _)| is_state(tp) && ledger.replication().has_permanent_loss(*tp));
        self.lost_transaction_records().next().is_none()
            && ledger.losses.transactional_producers().next().is_none()
            && !(ledger.health.has_corruption && is_unreadable())
    }

    /// Returns the anomalies in the history of transactions that no loss of data explains.
    pub fn unexcused_anomalies(self) -> impl Iterator<Item = &'a Anomaly> {
        let all = self.ledger.client_transactions.anomalies().iter().zip(&self.ledger.exemptions.excused_anomalies);
        all.filter_map(|(anomaly, is_excused)| (!is_excused).then_some(anomaly))
    }

    /// Returns the loss, if any, that explains an anomaly in the history of transactions.
    pub(in crate::ledger) fn exemption_of(self, anomaly: &Anomaly) -> Option<Exemption> {
        if self.concerns_lost_record(anomaly) {
            return Some(Exemption::LostRecord);
        }
        if let Some(group) = &anomaly.group
            && self.has_group_lost_state(group)
        {
            return Some(Exemption::LostGroupState);
        }
        self.concerns_lost_transaction(anomaly).then_some(Exemption::LostTransactionState)
    }

    fn concerns_lost_record(self, anomaly: &Anomaly) -> bool {
        let Some((partition, offset)) = &anomaly.record else { return false };
        let tp = self.ledger.metadata.resolve_topic_id(partition).by_id();
        match anomaly.group {
            // A consumer whose position was lost may process any input again.
            Some(_) => self.ledger.losses.has_loss(tp),
            None => self.ledger.losses.is_lost(tp, *offset),
        }
    }

    fn concerns_lost_transaction(self, anomaly: &Anomaly) -> bool {
        let is_of_pipeline = matches!(anomaly.kind, AnomalyKind::ProcessedTwice | AnomalyKind::NotProcessed);
        if !is_of_pipeline && anomaly.transactions.is_empty() {
            return !self.guarantees_transactions();
        }

        let history = &self.ledger.client_transactions;
        let mut producers: Vec<_> = anomaly.transactions.iter().map(|name| history.producer_of(*name)).collect();
        // Any of the transactions of a pipeline's group may be the torn one.
        if is_of_pipeline && let Some(group) = &anomaly.group {
            producers.extend(history.producers_in(group));
        }
        producers.into_iter().any(|producer| self.has_producer_lost_state(producer))
    }

    /// Checks that the fates add up, and that the outcomes show every harm that an exemption has excused.
    ///
    /// # Errors
    /// Names the fates that do not add up, or the outcomes that are all 0 although one of them must not be.
    pub fn check_accounting(self, Measurements { outcomes, fates, .. }: &Measurements) -> Result<(), String> {
        fates.as_ref().map_or(Ok(()), Fates::check)?;
        let mut harms = self.ledger.exemptions.excused_harms();
        harms.extend(self.ledger.client_transactions.excused_kinds().map(|kind| kind.outcomes()));
        let is_hidden =
            |names: &&[OutcomeName]| !names.is_empty() && names.iter().all(|it| outcomes.get(*it) == Some(0));
        let Some(hidden) = harms.into_iter().find(is_hidden) else { return Ok(()) };
        let keys: Vec<&str> = hidden.iter().map(|name| name.key()).collect();
        Err(format!(
            "an exemption has excused harm to a client, but none of these outcomes shows it: {}",
            keys.join(", ")
        ))
    }

    /// Returns how often each exemption has applied, by name.
    pub fn counts(self) -> SortedMap<String, u64> {
        let history = self.ledger.client_transactions.stats();
        let of_history =
            [(Exemption::LateTransactionRequest, history.forgiven), (Exemption::ExpiredOffset, history.reprocessed)];
        let mut counts = self.ledger.exemptions.counts();
        for (exemption, count) in of_history.into_iter().filter(|(_, count)| *count > 0) {
            *counts.entry(exemption).or_default() += count;
        }
        counts.into_iter().map(|(exemption, count)| (exemption.name(), count)).collect()
    }
}

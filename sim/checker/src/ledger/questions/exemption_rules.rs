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
    event::Exchange,
    ledger::{Batch, BatchContents, Exemption, Ledger},
    time::{SECOND, SimTime},
};
use collections::SortedMap;
use history::outcomes::{Fates, Measurements, OutcomeName};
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

/// Traces a loss to the groups, the transactions and the responses that it affects.
#[derive(Clone, Copy)]
pub struct ExemptionRules<'a> {
    pub(super) ledger: &'a Ledger,
}

impl<'a> ExemptionRules<'a> {
    /// Returns the loss, if any, that can have changed `source` on the broker of an exchange.
    pub fn loss_behind(self, exchange: &Exchange, source: AnswerSource<'_>) -> Option<Exemption> {
        let ledger = self.ledger;
        let broker = exchange.broker;
        let (tp, loss) = match source {
            AnswerSource::Metadata => {
                return self.may_have_rolled_back_image(broker, exchange.sent_at).then_some(Exemption::QuorumRestored);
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

    /// Returns whether this broker, or another one that runs, may have had metadata that a restore rolled back, at most a
    /// second before a request was sent.
    pub(super) fn may_have_rolled_back_image(self, broker: BrokerId, sent_at: SimTime) -> bool {
        let metadata = &self.ledger.metadata;
        let mut since = metadata.knows_restore_since(broker);
        for (id, _) in metadata.image.brokers() {
            if self.ledger.nodes.get(id).is_some_and(|node| node.running) {
                since = since.max(metadata.knows_restore_since(id));
            }
        }
        since > sent_at.saturating_sub(SECOND)
    }

    /// Returns whether the record at this offset was aborted by a marker that is now lost.
    pub fn has_lost_abort(self, tp: TopicPartition, offset: Offset) -> bool {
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

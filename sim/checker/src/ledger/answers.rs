//! Pure. Which wrong answers to a client a loss of records or a restore of the quorum can explain, and for how long.
//!
//! A broker that has lost state gives wrong responses without having a bug. A loss excuses only the responses that come
//! from what was lost:
//!
//! - After a restore of the quorum: leaders, coordinators, leader epochs and topics, until the running brokers have the
//!   new metadata.
//! - After a partition has lost records: the offsets of its log, until its ISR is full again and its leader has no
//!   fault.
//! - After a producer's batch is lost: errors about its sequence numbers and epoch in that partition, until it has a
//!   later producer epoch.
//! - After a group's record is lost: the errors and assignments of members that had joined before the coordinator
//!   loaded the group.
//! - After a record of a group or a transactional id is lost: its offsets, its state and its absence from a list, for
//!   the rest of the run.
//!
//! All of these but the first are also excused if the broker's log is corrupt while the partition is beyond its fault
//! budget, or if a restore has undone a change of the topic.

use super::{Exemption, Ledger};
use crate::{event::Exchange, time::SECOND};
use protocol::{ids::TopicPartition, transaction::ProducerIdAndEpoch};

/// The state from which a broker has answered a client.
#[derive(Clone, Copy, Debug)]
pub enum AnswerSource<'a> {
    /// Its metadata: the topics, their leaders and the leader epochs.
    Metadata,
    /// The offsets that describe its log of a partition.
    Log(TopicPartition),
    /// The epoch and the sequence numbers of a producer in a partition.
    Producer(TopicPartition, ProducerIdAndEpoch),
    /// The records of a group.
    Group(&'a str),
    /// Those of one member of a group, by group id and member id.
    Member(&'a str, &'a str),
    /// The records of a transactional id.
    Transaction(&'a str),
}

impl Ledger {
    /// Returns the loss, if any, that can have changed `source` on the broker of an exchange.
    pub fn loss_behind(&self, exchange: &Exchange, source: AnswerSource<'_>) -> Option<Exemption> {
        let broker = exchange.broker;
        let from = exchange.sent_at.saturating_sub(SECOND);
        let (tp, loss) = match source {
            AnswerSource::Metadata => {
                return (self.restore_known_since(broker) > from).then_some(Exemption::QuorumRestored);
            }
            // Once the partition is repaired, its leader agrees with what remains of the committed log.
            AnswerSource::Log(tp) => {
                let is_unsettled =
                    self.is_exposed(tp) || self.is_superseded(broker, tp) || self.leading_since(broker, tp) >= from;
                (tp, (self.has_loss(tp) && is_unsettled).then_some(Exemption::LossInPartition))
            }
            AnswerSource::Producer(tp, producer) => {
                (tp, self.has_lost_batch_of(tp, producer).then_some(Exemption::LostRecord))
            }
            AnswerSource::Group(group) => {
                (self.offsets_partition(group)?, self.has_group_lost_state(group).then_some(Exemption::LostGroupState))
            }
            // A coordinator misses records only when it loads, so it knows all about a member that came later.
            AnswerSource::Member(group, id) => {
                let leads_since = self.leading_since(broker, self.offsets_partition(group)?);
                let is_later = self.sessions.member(group, id).is_some_and(|it| it.appeared_at > leads_since + SECOND);
                return self.loss_behind(exchange, AnswerSource::Group(group)).filter(|_| !is_later);
            }
            AnswerSource::Transaction(_) if self.transactions.is_incomplete => return Some(Exemption::UnreportedWrite),
            AnswerSource::Transaction(id) => {
                (self.transaction_partition(id)?, self.has_id_lost_state(id).then_some(Exemption::LostTransactionState))
            }
        };
        let of_partition = [
            (self.is_exposed(tp) && self.is_corrupt(broker, tp), Exemption::ExceededTolerance),
            (self.is_topic_rolled_back(tp.topic_id), Exemption::QuorumRestored),
        ];
        loss.or(of_partition.into_iter().find(|(applies, _)| *applies).map(|(_, exemption)| exemption))
    }

    /// Returns whether there is such a loss, and counts the exemption.
    pub fn excuses_answer(&self, exchange: &Exchange, source: AnswerSource<'_>) -> bool {
        self.loss_behind(exchange, source).is_some_and(|loss| self.exempt(loss))
    }
}

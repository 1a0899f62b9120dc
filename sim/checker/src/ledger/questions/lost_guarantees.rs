//! Pure. Which entity has lost which guarantee? This is the only translation from faults to what a check may rely on.
//!
//! A fault leaves its mark in the subject of the ledger that it strikes: a lost batch in `losses`, a rolled-back image
//! in `metadata`, a wrong clock in `clocks`. The guarantees follow from these marks when a check asks, because the ledger
//! may learn only later whose records a lost batch had.

use crate::{
    event::RecordTag,
    ledger::{Entity, Exemption, Ledger},
};
use metadata::config::broker_keys;
use protocol::ids::{Offset, TopicPartition};

/// Something that a check relies on, and that a fault or a setting can take away. Only the entities that its comment
/// names can lose it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guarantee {
    /// Any entity: the controllers have never gone back to a backup. A restore reuses metadata offsets and broker
    /// epochs, takes back topics and configs without a record, and leaves ISRs stale until a broker reports it.
    MetadataHistory,
    /// A response: no running broker had metadata that a restore has rolled back.
    CurrentMetadata,
    /// A replica: it has no batch that its partition has lost.
    ReplicaHistory,
    /// A record, or offsets of which none is left: what was committed there stays.
    Records,
    /// Offsets, or a read: nothing that was committed there or later is lost.
    LaterRecords,
    /// A partition or a replica: the partition has lost no record.
    WholePartition,
    /// Any entity: no partition has lost a record.
    AllPartitions,
    /// A partition: no more replicas have failed than it can spare.
    Tolerance,
    /// A group or a share partition: its coordinators have all that they have stored about it.
    GroupState,
    /// A transactional id, its producer or one of its records: no batch, marker or state of that id is lost. The
    /// cluster: the same for every id.
    TransactionState,
    /// A group, a transactional id or its producer: no failed write has left records in its coordinator's log that the
    /// ledger does not know.
    KnownWrites,
    /// A record: its last offset is no retry by a producer that may have expired. A replica: no producer can expire.
    ProducerMemory,
    /// A node: its clock has always been right. Any other entity: all clocks have.
    TrueClocks,
}

impl Guarantee {
    /// Returns the exemption as which a run counts a failure that the loss of this guarantee excuses.
    pub fn exemption(self) -> Exemption {
        match self {
            Self::MetadataHistory | Self::CurrentMetadata => Exemption::QuorumRestored,
            Self::ReplicaHistory => Exemption::SupersededReplica,
            Self::Records | Self::LaterRecords => Exemption::LostRecord,
            Self::WholePartition | Self::AllPartitions => Exemption::LossInPartition,
            Self::Tolerance => Exemption::ExceededTolerance,
            Self::GroupState => Exemption::LostGroupState,
            Self::TransactionState => Exemption::LostTransactionState,
            Self::KnownWrites => Exemption::UnreportedWrite,
            Self::ProducerMemory => Exemption::ExpiredProducer,
            Self::TrueClocks => Exemption::ClockError,
        }
    }
}

impl Ledger {
    /// Returns whether an entity has lost a guarantee. A rule that cannot even start without one asks this, and is not
    /// counted as excused.
    pub fn has_lost(&self, entity: &Entity, guarantee: Guarantee) -> bool {
        use {Entity as E, Guarantee as G};

        let rules = self.exemption_rules();
        let producers_expire = || self.setup.has_property(broker_keys::PRODUCER_ID_EXPIRATION_MS);
        match (guarantee, entity) {
            (G::MetadataHistory, _) => self.metadata.is_quorum_restored(),
            (G::CurrentMetadata, E::Response(broker, sent_at, _)) => {
                rules.may_have_rolled_back_image(*broker, *sent_at)
            }
            (G::ReplicaHistory, E::Replica(broker, tp)) => self.losses.is_superseded(*broker, *tp),
            (G::Records, E::Offsets(tp, offsets)) => {
                (offsets.start().0..=offsets.end().0).all(|offset| self.losses.is_lost(*tp, Offset(offset)))
            }
            (G::Records, E::Record(tag, tp, offsets)) => self.has_lost_record(*tag, *tp, offsets),
            (G::LaterRecords, E::Offsets(tp, offsets)) => self.losses.has_loss_from(*tp, *offsets.start()),
            (G::LaterRecords, E::Read(_, tp, offset)) => self.losses.has_loss_from(*tp, *offset),
            (G::WholePartition, E::Partition(tp) | E::Replica(_, tp)) => self.losses.has_loss(*tp),
            (G::AllPartitions, _) => self.losses.has_any_loss(),
            (G::Tolerance, E::Partition(tp)) => self.guarantees.is_exposed(*tp),
            (G::GroupState, E::Group(group)) => rules.has_group_lost_state(group),
            (G::GroupState, E::SharePartition(key)) => rules.has_share_lost_state(key),
            (G::TransactionState, E::Cluster) => !rules.guarantees_transactions(),
            (G::TransactionState, E::Transaction(id)) => rules.has_id_lost_state(id),
            (G::TransactionState, E::Producer(producer)) => rules.has_producer_lost_state(*producer),
            // A coordinator that has lost state may give out an epoch twice, and a leader then takes a new record for a
            // duplicate.
            (G::TransactionState, E::Record(tag, ..)) => {
                let history = &self.client_transactions;
                history
                    .transaction_of(*tag)
                    .is_some_and(|name| rules.has_producer_lost_state(history.producer_of(name)))
            }
            (G::KnownWrites, E::Group(group)) => {
                self.groups.partition_for(group).is_some_and(|tp| self.transactions.has_failed_write(tp))
            }
            (G::KnownWrites, E::Transaction(_) | E::Producer(_)) => self.transactions.is_incomplete,
            // `appends_match_model` has checked at the append that the producer had been idle for long enough.
            (G::ProducerMemory, E::Record(_, tp, offsets)) => {
                producers_expire() && offsets.iter().max().is_some_and(|last| self.is_repeated(*tp, *last))
            }
            (G::ProducerMemory, E::Replica(..)) => producers_expire() || self.faults.has_had_clock_jump(),
            (G::TrueClocks, E::Node(node)) => !self.clocks.is_exact(*node),
            (G::TrueClocks, _) => !self.clocks.are_exact(),
            _ => false,
        }
    }

    /// A record without a known offset may be any lost one. One that was sent after the loss has only taken the offset.
    fn has_lost_record(&self, tag: RecordTag, tp: TopicPartition, offsets: &[Offset]) -> bool {
        if offsets.is_empty() {
            return self.losses.has_loss(tp);
        }
        self.sent.get(tag).is_none_or(|sent| Some(sent.sent_at) <= self.losses.lost_at(tp))
            && offsets.iter().any(|offset| self.losses.is_lost(tp, *offset))
    }

    fn is_repeated(&self, tp: TopicPartition, offset: Offset) -> bool {
        let repeated = self.committed.repeated_batches(tp);
        repeated.iter().any(|batch| (batch.base_offset..batch.end()).contains(&offset))
    }
}

//! Pure. The committed batches that faults have destroyed, and the clients that they belonged to.
//!
//! A partition can lose retained batches only while it is [exposed](Ledger::is_exposed), and does so when a leader
//! starts without them. They leave the committed log, and the invariants compare the replicas with what remains. A
//! replaced leader that goes on committing by itself adds to the loss. Exemptions extend to the records of these
//! batches, and to the groups and transactional ids that have a record in them.

use super::{Batch, BatchContents, Exemption, Ledger, PartitionTransaction, PartitionTransactions};
use crate::{event::RecordTag, time::SimTime};
use collections::{SortedMap, SortedSet};
use metadata::config::broker_keys;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, ProducerId, Sequence, TopicPartition};
use protocol::transaction::{ProducerIdAndEpoch, TRANSACTION_STATE_TOPIC};
use storage::event::BatchKind;
use transactions::record::TransactionRecord;

/// What one partition has lost.
#[derive(Clone, Debug, Default)]
pub(super) struct PartitionLoss {
    /// The lost batches, by base offset and leader epoch.
    batches: SortedMap<(Offset, LeaderEpoch), Batch>,
    /// When the latest of them was lost.
    at: SimTime,
    /// At how many different times batches were lost.
    times: u32,
    /// Those that were given up without an operator's request or a config that permits it.
    unrequested: Vec<Batch>,
    /// The brokers that may still have lost batches, or follow a leader that has.
    superseded: SortedSet<BrokerId>,
}

impl PartitionLoss {
    fn happened_at(&mut self, now: SimTime) {
        self.times += u32::from(self.times == 0 || self.at != now);
        self.at = now;
    }
}

impl Ledger {
    /// Removes the batches that a new leader lacks from the committed log, provided that they all end by `limit`.
    pub(super) fn accept_loss(&mut self, leader: BrokerId, tp: TopicPartition, limit: Offset) {
        let (Some(committed), Some(own)) = (self.committed.get(&tp), self.replica(leader, tp)) else { return };
        let has = |batch: &&Batch| match own.log.containing(batch.base_offset) {
            _ if batch.base_offset < own.log_start_offset => true,
            Some(held) => held == *batch,
            None => batch.end() <= own.log_end_offset && self.is_compacted_away(tp, batch),
        };
        let (kept, lost): (Vec<Batch>, Vec<Batch>) = committed.log.all().iter().partition(has);
        let is_accepted = lost.last().is_some_and(|last| last.end() <= limit);
        let Some(first) = lost.first().filter(|_| is_accepted).map(|batch| batch.base_offset) else { return };
        let end = kept.last().map_or(Offset::ZERO, Batch::end);
        let high_watermark = committed.true_high_watermark.min(end.max(first)).min(own.log_end_offset);
        let loss = self.losses.entry(tp).or_default();
        loss.happened_at(self.now);
        loss.batches.extend(lost.iter().map(|batch| ((batch.base_offset, batch.leader_epoch), *batch)));
        match self.unclean_requests.contains_key(&tp) {
            true => loss.unrequested.clear(),
            false => loss.unrequested.extend(&lost),
        }
        loss.superseded = self.nodes.keys().copied().filter(|id| *id != leader).collect();
        for replica in self.nodes.values_mut().filter_map(|node| node.replicas.get_mut(&tp)) {
            replica.verified_end = replica.verified_end.min(first);
        }
        let committed = self.committed.entry(tp).or_default();
        committed.transactions = PartitionTransactions::replay(&kept);
        (committed.log, committed.true_high_watermark) = (kept.into_iter().collect(), high_watermark);
        self.transactions.rewind(tp, end);
        self.newly_lost = Some(tp);
    }

    /// Records the batches below the high watermark of a replaced leader that its successor lacks. Returns the offset
    /// up to which the two agree.
    pub(super) fn lose_stale_commits(&mut self, stale: BrokerId, tp: TopicPartition, to: Offset) -> Offset {
        let (Some(committed), Some(own)) = (self.committed.get(&tp), self.replica(stale, tp)) else { return to };
        let successor = committed.leader.and_then(|(id, _)| self.replica(id, tp));
        let is_lost = |batch: &&Batch| match batch.base_offset < committed.log.end() {
            true => committed.log.at(batch.base_offset) != Some(batch),
            false => successor.is_none_or(|successor| successor.log.at(batch.base_offset) != Some(batch)),
        };
        // Its retention may already have deleted batches that its successor never had.
        let from = own.log_start_offset.min(committed.log.end());
        let lost: Vec<Batch> = own.log.between(from, to).iter().filter(is_lost).copied().collect();
        let Some(first) = lost.first().map(|batch| batch.base_offset) else { return to };
        let followers = self.nodes.keys().filter(|id| committed.leader.is_none_or(|(leader, _)| leader != **id));
        let loss = self.losses.entry(tp).or_default();
        loss.superseded.extend(followers);
        for batch in lost {
            if loss.batches.insert((batch.base_offset, batch.leader_epoch), batch).is_none() {
                loss.happened_at(self.now);
            }
        }
        first
    }

    /// Records that a replica has only the batches that remain: a leader has it in its ISR, or it has started to lead.
    pub(super) fn replica_rejoined(&mut self, broker: BrokerId, tp: TopicPartition) {
        if let Some(loss) = self.losses.get_mut(&tp) {
            loss.superseded.remove(&broker);
        }
    }

    /// Records that a log was opened. It may come from a backup, or from a disk that was missing at the time of a loss.
    pub(super) fn log_opened(&mut self, broker: BrokerId, tp: TopicPartition) {
        let replica = self.nodes.get(&broker).and_then(|node| node.replicas.get(&tp));
        if let Some((loss, replica)) = self.losses.get_mut(&tp).zip(replica)
            && loss.batches.values().any(|batch| replica.log.at(batch.base_offset) == Some(batch))
        {
            loss.superseded.insert(broker);
        }
    }

    /// Returns whether the partition has lost a committed batch.
    pub fn has_loss(&self, tp: TopicPartition) -> bool {
        self.losses.contains_key(&tp)
    }

    /// Returns whether any partition has lost a committed batch.
    pub fn has_any_loss(&self) -> bool {
        !self.losses.is_empty()
    }

    /// Returns whether a committed record at this offset was lost. Another record may have taken its place.
    pub fn is_lost(&self, tp: TopicPartition, offset: Offset) -> bool {
        let Some(loss) = self.losses.get(&tp) else { return false };
        loss.batches.range(..(offset.plus(1), LeaderEpoch(i32::MIN))).rev().any(|(_, batch)| offset < batch.end())
    }

    /// Like [`Self::is_lost`], and counts the exemption.
    pub fn excuses_offset(&self, tp: TopicPartition, offset: Offset) -> bool {
        self.is_lost(tp, offset) && self.exempt(Exemption::LostRecord)
    }

    /// Returns at how many different times the partition has lost batches.
    pub fn loss_count(&self, tp: TopicPartition) -> u32 {
        self.losses.get(&tp).map_or(0, |loss| loss.times)
    }

    /// Returns when the partition last lost a batch.
    fn lost_at(&self, tp: TopicPartition) -> Option<SimTime> {
        self.losses.get(&tp).map(|loss| loss.at)
    }

    /// Like [`Self::excuses_offset`], but not for a record that was sent after the loss and has taken the offset.
    pub fn excuses_record_at(&self, tag: RecordTag, tp: TopicPartition, offset: Offset) -> bool {
        self.sent.get(tag).is_none_or(|sent| Some(sent.sent_at) <= self.lost_at(tp)) && self.excuses_offset(tp, offset)
    }

    /// Returns whether a committed record at or after this offset was lost, and counts the exemption.
    pub fn excuses_offsets_from(&self, tp: TopicPartition, offset: Offset) -> bool {
        let is_lost = self.losses.get(&tp).is_some_and(|loss| loss.batches.values().any(|batch| offset < batch.end()));
        is_lost && self.exempt(Exemption::LostRecord)
    }

    /// Returns the lost batches that no operator agreed to lose, so that any remaining copy must be kept.
    pub fn unrequested_loss(&self, tp: TopicPartition) -> &[Batch] {
        self.losses.get(&tp).map_or(&[], |loss| &loss.unrequested)
    }

    /// Returns whether a replica may still have batches that its partition has lost.
    pub fn is_superseded(&self, broker: BrokerId, tp: TopicPartition) -> bool {
        self.losses.get(&tp).is_some_and(|loss| loss.superseded.contains(&broker))
    }

    fn lost_batches(&self) -> impl Iterator<Item = (TopicPartition, &Batch)> {
        self.losses.iter().flat_map(|(tp, loss)| loss.batches.values().map(|batch| (*tp, batch)))
    }

    /// Returns whether the partition has lost a batch of this producer, in this producer epoch or a later one.
    pub(super) fn has_lost_batch_of(&self, tp: TopicPartition, producer: ProducerIdAndEpoch) -> bool {
        let mut lost = self.lost_batches().filter(|(of, _)| *of == tp).map(|(_, batch)| batch.producer());
        lost.any(|other| other.id == producer.id && other.epoch >= producer.epoch)
    }

    /// Returns whether a leader may accept `batch` in place of the sequence `expected`, and counts the exemption. The
    /// partition must have lost a batch in between, and the producer's last one that remains, which ends at `end`, must
    /// be deleted: a replica that started at the log start offset has no state of the producer (KIP-360).
    pub fn excuses_sequence_gap(&self, tp: TopicPartition, batch: &Batch, expected: Sequence, end: Offset) -> bool {
        let leader = self.committed.get(&tp).and_then(|committed| self.replica(committed.leader?.0, tp));
        let is_skipped = |(of, lost): (TopicPartition, &Batch)| {
            of == tp
                && lost.producer() == batch.producer()
                && (expected..batch.base_sequence).contains(&lost.base_sequence)
        };
        leader.is_some_and(|leader| end <= leader.log_start_offset)
            && self.lost_batches().any(is_skipped)
            && self.exempt(Exemption::ForgottenProducer)
    }

    /// Returns whether an open transaction once had a marker above `offset`, which is now lost.
    pub fn has_lost_marker_above(&self, tp: TopicPartition, open: &PartitionTransaction, offset: Offset) -> bool {
        self.lost_batches().any(|(of, lost)| {
            of == tp
                && lost.marker().is_some()
                && lost.producer_id == open.producer().id
                && lost.leader_epoch >= open.batches[0].leader_epoch
                && lost.base_offset > offset
        })
    }

    /// Returns whether the record at this offset was aborted by a marker that is now lost, and counts the exemption.
    pub fn excuses_abort(&self, tp: TopicPartition, offset: Offset) -> bool {
        let transaction = self.committed.get(&tp).and_then(|it| it.transactions.of(it.log.containing(offset)?));
        let Some((transaction, loss)) = transaction.zip(self.losses.get(&tp)) else { return false };
        let ends_it = |lost: &&Batch| {
            lost.producer_id == transaction.producer().id
                && lost.base_offset > offset
                && transaction.marker.is_none_or(|later| later.leader_epoch > lost.leader_epoch)
        };
        let marker = loss.batches.values().filter(ends_it).find_map(Batch::marker);
        marker.is_some_and(|marker| !marker.result.is_commit()) && self.exempt(Exemption::LostTransactionState)
    }

    /// Returns whether a lost batch or topic had a record of this group, or may have decided its pending offsets.
    pub fn has_group_lost_state(&self, group: &str) -> bool {
        let own = self.offsets_partition(group);
        self.lost_batches().any(|(tp, batch)| match self.groups.written(tp, batch) {
            Some(BatchContents::Marker(..)) | None => Some(tp) == own,
            Some(contents) => contents.records().iter().any(|record| **record.group() == *group),
        }) || self.is_group_rolled_back(group)
    }

    fn lost_transaction_records(&self) -> impl Iterator<Item = &TransactionRecord> {
        self.lost_batches().filter_map(|(tp, batch)| self.transactions.written(tp, batch)).flatten()
    }

    /// Returns the producer ids of the lost batches that belong to a transaction.
    fn lost_transactional_producers(&self) -> impl Iterator<Item = ProducerId> {
        self.lost_batches().filter(|(_, batch)| batch.kind != BatchKind::Plain).map(|(_, batch)| batch.producer_id)
    }

    /// Returns whether a lost batch had a state, a record or a marker of this transactional id.
    pub fn has_id_lost_state(&self, id: &str) -> bool {
        let is_own = |producer| self.transactions.owner_of(producer).is_some_and(|owner| **owner == *id);
        self.lost_transaction_records().any(|record| *record.id == *id)
            || self.lost_transactional_producers().any(is_own)
    }

    /// Like [`Self::has_id_lost_state`], for the transactional id that has had this producer id.
    pub fn has_producer_lost_state(&self, producer: ProducerId) -> bool {
        let mut states = self.lost_transaction_records().filter_map(|record| record.metadata.as_ref());
        states.any(|metadata| metadata.producer.id == producer)
            || self.lost_transactional_producers().any(|id| id == producer)
            || self.transactions.owner_of(producer).is_some_and(|id| self.has_id_lost_state(id))
    }

    /// Returns whether a producer's epoch may be given out and accepted a second time, because its coordinator has lost
    /// state and the partition may have expired the producer. Counts the exemption.
    pub fn excuses_reused_epoch(&self, producer: ProducerId) -> bool {
        self.has_property(broker_keys::PRODUCER_ID_EXPIRATION_MS)
            && self.has_producer_lost_state(producer)
            && self.exempt(Exemption::LostTransactionState)
    }

    /// Returns whether a record was sent in a transaction of such a producer, and counts the exemption. A coordinator
    /// that has lost state may give out a producer epoch twice, and a leader then takes a new record for a duplicate.
    pub fn excuses_record(&self, tag: RecordTag) -> bool {
        let producer =
            self.client_transactions.transaction_of(tag).map(|name| self.client_transactions.producer_of(name));
        producer.is_some_and(|id| self.has_producer_lost_state(id)) && self.exempt(Exemption::LostTransactionState)
    }

    /// Returns whether this offset is one of [`Self::expired_retries`].
    pub fn is_expired_retry(&self, tp: TopicPartition, offset: Offset) -> bool {
        self.expired_retries.get(&tp).is_some_and(|offsets| offsets.contains(&offset))
    }

    /// Returns whether no transaction has lost anything. One lost marker or coordinator record can tear a transaction,
    /// or leave it open for ever. So can a coordinator's log that its leader cannot read.
    pub fn guarantees_transactions(&self) -> bool {
        let is_state =
            |tp: &TopicPartition| self.image.topic(tp.topic_id).is_some_and(|it| *it.name == *TRANSACTION_STATE_TOPIC);
        let is_unreadable = || self.committed.keys().any(|tp| is_state(tp) && self.has_permanent_loss(*tp));
        self.lost_transaction_records().next().is_none()
            && self.lost_transactional_producers().next().is_none()
            && !(self.health.has_corruption && is_unreadable())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::{Budget, ClusterEvent},
        invariants::fixture::{Fixture, elected, in_sync, orders, tag},
    };
    use metadata::record::LeaderRecoveryState;
    use storage::event::AppendOrigin;

    /// Broker 1 commits three records, of which broker 2 has the first, and then broker 2 leads.
    fn failover(is_exposed: bool) -> Fixture {
        let fixture = Fixture::default().cluster();
        let fixture = fixture.inject(ClusterEvent::Built { controllers: 3, budget: Budget::Beyond, replica_lag_ms: 1 });
        let append = |fixture: Fixture, at| fixture.append(1, at, 0, at as u32, AppendOrigin::Leader);
        let fixture = (0..3).fold(fixture, append).append(2, 0, 0, 0, AppendOrigin::Follower);
        let fixture = fixture.high_watermark(1, 0, 3, &[1, 3], &[1, 3]);
        if is_exposed { fixture.elect_uncleanly(2, 1, 1) } else { fixture.lead(2, 1, 1) }
    }

    fn lost(fixture: &Fixture) -> Vec<i64> {
        (0..6).filter(|at| fixture.ledger.is_lost(orders(), Offset(*at))).collect()
    }

    #[test]
    fn partition_loses_only_what_new_leader_lacks_and_only_while_exposed() {
        assert_eq!(lost(&failover(true)), [1, 2]);
        assert_eq!(failover(true).ledger.true_high_watermark(orders()), Offset(1));
        assert!(lost(&failover(false)).is_empty());
    }

    #[test]
    fn commits_of_replaced_leader_are_lost_and_those_of_new_leader_replace_them() {
        let fixture = failover(true).append(1, 3, 0, 3, AppendOrigin::Leader).high_watermark(1, 0, 4, &[1], &[1]);
        let fixture = fixture.append(2, 1, 1, 77, AppendOrigin::Leader).high_watermark(2, 1, 2, &[2], &[2]);
        assert_eq!(lost(&fixture), [1, 2, 3]);
        let crcs: Vec<u32> = fixture.ledger.committed[&orders()].log.all().iter().map(|batch| batch.crc).collect();
        assert_eq!(crcs, [0, 77]);
    }

    #[test]
    fn loss_does_not_excuse_record_that_takes_a_lost_offset() {
        let early = Fixture::default().cluster().invoked(1).append(1, 0, 0, 7, AppendOrigin::Leader);
        let lost = early.high_watermark(1, 0, 1, &[1], &[1]).append(2, 0, 9, 8, AppendOrigin::Leader);
        let ledger = lost.elect_uncleanly(2, 10, 1).invoked(2).ledger;
        assert_eq!(
            [1, 2].map(|operation| ledger.excuses_record_at(tag(operation), orders(), Offset(0))),
            [true, false]
        );
    }

    #[test]
    fn replica_is_superseded_until_it_rejoins_isr_or_starts_to_lead() {
        let superseded = |fixture: Fixture| [1, 2, 3].map(|id| fixture.ledger.is_superseded(BrokerId(id), orders()));
        assert_eq!(superseded(failover(true)), [true, false, true]);
        assert_eq!(superseded(failover(true).record(in_sync(&[2, 3]))), [true, false, false]);
        let chosen = || failover(true).record(elected(1, Some(LeaderRecoveryState::Recovering)));
        assert_eq!(superseded(chosen()), [true, false, true]);
        assert_eq!(superseded(chosen().lead(1, 2, 3)), [false, false, true]);
    }
}

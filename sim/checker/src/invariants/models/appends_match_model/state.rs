//! Pure. What a replica knows of a producer: a function of that producer's batches in its log (`ProducerStateEntry`).
//!
//! The producer epoch is that of the last batch or marker, and the last five batches of that epoch count as duplicates.
//! Restarts and truncations do not change this. Neither do retention and DeleteRecords (KIP-360), so the model keeps
//! the deleted batches.
//!
//! A question has several answers only where the replica is free to have forgotten something:
//!
//! - **Expiry.** A producer without an open transaction may be forgotten at any time after its timestamp has become
//!   older than `producer.id.expiration.ms`. A replay of the log brings it back. Replicas pass their state on, so the
//!   fastest clock and the shortest setting of all brokers count.
//! - **Compaction.** A replay misses the batches that the cleaner has removed. That excuses only those which it may
//!   remove: markers, and batches that are no longer among their producer's last ones.
//! - **A copied log.** A new replica, or a log in another directory, gets only each producer's last five batches and
//!   its open transaction from below the log start offset. Kafka passes on nothing.
//! - **Damage and lost records.** The ledger then does not know from which log the state of the deleted batches came.

use super::{ReplicaId, allow, timestamp_of};
use crate::{
    event::Inspection,
    invariants::{AnyEvent, Ledger, ObservedEvent},
    ledger::{Batch, Replica},
    time::{SimTime, whole_millis},
};
use broker_events::{DirectoryAction, ReplicaEvent};
use collections::SortedMap;
use metadata::config::broker_keys::PRODUCER_ID_EXPIRATION_MS;
use protocol::ids::{CoordinatorEpoch, MetadataOffset, Offset, ProducerId, Sequence, TopicPartition};
use std::cell::Cell;
use storage::{
    event::{BatchKind, LogEvent},
    inspection::Rewrite,
};

/// `ProducerStateEntry.NUM_BATCHES_TO_RETAIN`.
const BATCHES_RETAINED: usize = 5;

/// Adds to a sequence number, which wraps from `i32::MAX` to zero.
pub(super) fn sequence_plus(sequence: Sequence, count: i64) -> Sequence {
    Sequence((i64::from(sequence.0) + count).rem_euclid(1 << 31) as i32)
}

/// A producer's batch or marker that some replica has had.
pub(super) struct ProducerBatch {
    pub batch: Batch,
    pub timestamp: i64,
    /// Whether a cleaner has removed some of its records, which can lower its timestamp.
    pub is_rewritten: bool,
    /// Whether a cleaner has removed the batch, or the marker in it.
    is_removed: bool,
}

impl ProducerBatch {
    pub fn is_data(&self) -> bool {
        !matches!(self.batch.kind, BatchKind::Control(_))
    }

    pub fn last_sequence(&self) -> Sequence {
        sequence_plus(self.batch.base_sequence, self.batch.last_offset.0 - self.batch.base_offset.0)
    }
}

#[derive(Default)]
struct PartitionHistory {
    /// The batches of all replicas in offset order, including the truncated ones.
    producers: SortedMap<ProducerId, Vec<ProducerBatch>>,
    /// The highest offset at which a copy of the log has started.
    copied_from: Offset,
}

impl PartitionHistory {
    /// Returns the entry of a batch that has a producer, and adds it if it is new.
    fn entry(&mut self, ledger: &Ledger, tp: TopicPartition, batch: &Batch) -> Option<&mut ProducerBatch> {
        if batch.producer_id.0 < 0 {
            return None;
        }
        let all = self.producers.entry(batch.producer_id).or_default();
        let key = |batch: &Batch| (batch.base_offset, batch.crc);
        let index = all.binary_search_by_key(&key(batch), |written| key(&written.batch)).unwrap_or_else(|index| {
            let timestamp = timestamp_of(ledger, tp, batch);
            all.insert(index, ProducerBatch { batch: *batch, timestamp, is_rewritten: false, is_removed: false });
            index
        });
        Some(&mut all[index])
    }
}

/// The batches that each producer has written to each partition.
#[derive(Default)]
pub(super) struct ProducerHistories {
    partitions: SortedMap<TopicPartition, PartitionHistory>,
    /// The lowest `producer.id.expiration.ms` up to a metadata offset.
    expiration_ms: Cell<Option<(MetadataOffset, i64)>>,
}

impl ProducerHistories {
    pub fn observe(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) {
        // A follower whose log has become empty may take over its leader's state, as a new one does.
        if let AnyEvent::Inspection(Inspection::RewrittenLog { in_use: Some(tp), state, .. }) = observed.event
            && state.after == Rewrite::Seeding
        {
            let history = self.partitions.entry(*tp).or_default();
            history.copied_from = history.copied_from.max(state.log_end_offset);
        }
        if !matches!(observed.event, AnyEvent::Log(_) | AnyEvent::Replica(ReplicaEvent::Directory { .. })) {
            return;
        }
        let Some(tp) = observed.event.replica_partition() else { return };
        let Some(replica) = ledger.nodes.replica(observed.broker, tp) else { return };
        let history = self.partitions.entry(tp).or_default();

        match observed.event {
            AnyEvent::Log(LogEvent::Appended { .. }) => {
                history.entry(ledger, tp, replica.log.all().last().expect("the ledger has the appended batch"));
            }
            // Log recovery may find a batch whose write has failed.
            AnyEvent::Log(LogEvent::Opened { .. }) => {
                for batch in replica.log.all() {
                    history.entry(ledger, tp, batch);
                }
            }
            AnyEvent::Log(LogEvent::Cleaned { batches, .. }) => {
                for cleaned in batches {
                    let held = replica.log.at(cleaned.base_offset);
                    let Some(written) = held.and_then(|batch| history.entry(ledger, tp, batch)) else { continue };
                    let has_lost_records = !cleaned.removed.is_empty();
                    written.is_rewritten |= has_lost_records;
                    written.is_removed |= cleaned.crc.is_none() || has_lost_records && !written.is_data();
                }
            }
            AnyEvent::Log(LogEvent::Emptying { at, .. }) => history.copied_from = history.copied_from.max(*at),
            AnyEvent::Replica(ReplicaEvent::Directory {
                action: DirectoryAction::Frozen | DirectoryAction::Rebuilt { .. },
                ..
            }) => history.copied_from = history.copied_from.max(replica.log_start_offset),
            _ => {}
        }
    }

    /// Returns the producers that have written to any replica of a partition.
    pub fn producer_ids(&self, tp: TopicPartition) -> impl Iterator<Item = ProducerId> {
        self.partitions.get(&tp).into_iter().flat_map(|history| history.producers.keys().copied())
    }

    /// Returns what a replica knows of a producer at its log end offset, if the replica exists.
    pub fn view<'a>(&'a self, ledger: &'a Ledger, (broker, tp): ReplicaId, id: ProducerId) -> Option<ProducerView<'a>> {
        let replica = ledger.nodes.replica(broker, tp)?;
        let history = self.partitions.get(&tp);
        let batches = history.and_then(|history| history.producers.get(&id));

        let leads_ms = ledger.nodes.ids().map(|node| ledger.clocks.error(node, SimTime::START, ledger.now).ahead_ms);
        let elapsed_ms = whole_millis(ledger.now.since_start()) + leads_ms.max().unwrap_or(0);
        Some(ProducerView {
            ledger,
            tp,
            replica,
            end: replica.log_end_offset,
            batches: batches.map_or(&[], Vec::as_slice),
            copied_from: history.map_or(Offset::ZERO, |history| history.copied_from),
            expired_until_ms: ledger.setup.start_date_ms + elapsed_ms as i64 - self.lowest_expiration_ms(ledger),
        })
    }

    fn lowest_expiration_ms(&self, ledger: &Ledger) -> i64 {
        let offset = ledger.metadata.image.offset();
        if let Some((resolved_at, lowest)) = self.expiration_ms.get()
            && resolved_at == offset
        {
            return lowest;
        }
        let lowest = ledger.configs().all_broker_values(PRODUCER_ID_EXPIRATION_MS).into_iter().min();
        let lowest = whole_millis(lowest.unwrap_or_else(|| PRODUCER_ID_EXPIRATION_MS.default_value())) as i64;
        self.expiration_ms.set(Some((offset, lowest)));
        lowest
    }
}

/// How a batch relates to one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Presence {
    /// It is not part of this log.
    Absent,
    /// The replica has read it.
    Read,
    /// It is part of this log, but a cleaner may have removed it before the replica read it.
    Compacted,
    /// It is part of this log, but may have been deleted before the log was copied.
    Inherited,
    /// The ledger does not know whether the replica's state includes it.
    Unknown,
}

/// A batch whose retry may be answered as a duplicate.
pub(super) struct RetainedBatch<'a> {
    pub written: &'a ProducerBatch,
    /// Whether the replica has no reason to have forgotten it.
    pub is_certain: bool,
}

/// What one replica knows of one producer. Each question returns all allowed answers, and mostly there is one.
pub(super) struct ProducerView<'a> {
    ledger: &'a Ledger,
    tp: TopicPartition,
    pub replica: &'a Replica,
    /// Only the batches below this offset count.
    pub end: Offset,
    batches: &'a [ProducerBatch],
    copied_from: Offset,
    /// The latest timestamp that a broker may have taken for expired.
    expired_until_ms: i64,
}

/// The producer's epoch and sequence number on a replica that knows the producer.
pub(super) struct ProducerPosition<'a> {
    /// The last batch or marker, which has the producer epoch.
    pub latest: &'a ProducerBatch,
    /// The last sequence number in that epoch, or -1.
    pub last_sequence: Sequence,
}

impl<'a> ProducerView<'a> {
    /// Returns the view for a state that ends at `end`, and is inspected at `now`, which may be after the ledger's time.
    pub fn of_state_at(self, end: Offset, now: SimTime) -> Self {
        let expired_until_ms = self.expired_until_ms + whole_millis(now - self.ledger.now) as i64 + 1;
        Self { end, expired_until_ms, ..self }
    }

    /// Returns where the producer may stand. `None` means that the replica does not know it.
    pub fn positions(&self) -> Vec<Option<ProducerPosition<'a>>> {
        let mut positions = Vec::new();
        for index in self.last_where(self.batches.len(), |_| true) {
            let Some(index) = index else {
                positions.push(None);
                continue;
            };
            let latest = &self.batches[index];
            if latest.is_data() {
                positions.push(Some(ProducerPosition { latest, last_sequence: latest.last_sequence() }));
                continue;
            }

            // A marker keeps the sequence number, unless it starts an epoch.
            let is_same_epoch = |written: &ProducerBatch| written.batch.producer_epoch == latest.batch.producer_epoch;
            for previous in self.last_where(index, |written| written.is_data() || !is_same_epoch(written)) {
                let data = previous.map(|index| &self.batches[index]).filter(|written| is_same_epoch(written));
                let last_sequence = data.map_or(Sequence::NONE, ProducerBatch::last_sequence);
                positions.push(Some(ProducerPosition { latest, last_sequence }));
            }
        }
        positions
    }

    /// Returns the batches that may be among the last five of the current producer epoch, the latest first.
    pub fn retained(&self) -> Vec<RetainedBatch<'a>> {
        let mut retained = Vec::new();
        let mut current_epoch = None;
        let mut known_count = 0;
        let mut is_certain = true;
        for (index, written) in self.batches.iter().enumerate().rev() {
            is_certain &= !self.may_expire_after(written);
            if self.presence(written) == Presence::Absent {
                continue;
            }
            let is_known = self.is_known(index);
            is_certain &= is_known;

            let epoch = written.batch.producer_epoch;
            if is_known && *current_epoch.get_or_insert(epoch) != epoch {
                break;
            }
            if written.is_data() && current_epoch.is_none_or(|current| current == epoch) {
                retained.push(RetainedBatch { written, is_certain });
                known_count += usize::from(is_known);
            }
            if known_count == BATCHES_RETAINED {
                break;
            }
        }
        retained
    }

    /// Returns the first offset of the open transaction, or `None` if there is none. A transaction does not expire.
    pub fn transaction_starts(&self) -> Vec<Option<Offset>> {
        let mut allowed = Vec::new();
        // The answers if the log began with the current batch.
        let mut starts = vec![None];
        let mut has_marker_elsewhere = false;
        for written in self.batches.iter().rev() {
            let presence = self.presence(written);
            has_marker_elsewhere |= !written.is_data();
            match (presence, written.batch.kind) {
                (Presence::Absent, _) => {}
                (_, BatchKind::Transactional) => {
                    if presence == Presence::Read || presence != Presence::Unknown && !has_marker_elsewhere {
                        starts.clear();
                    }
                    starts.push(Some(written.batch.base_offset));
                }
                (Presence::Unknown, _) => {
                    for start in &starts {
                        allow(&mut allowed, *start);
                    }
                }
                _ => break,
            }
        }
        allowed.extend(starts);
        allowed
    }

    /// Returns the coordinator epoch of the last marker. It is `None` for a marker that only log recovery has reported,
    /// which reads no more than the header.
    pub fn coordinator_epochs(&self) -> Vec<Option<CoordinatorEpoch>> {
        let epoch_of = |written: &ProducerBatch| written.batch.marker().map(|marker| marker.coordinator_epoch);
        let mut epochs = Vec::new();
        for index in self.last_where(self.batches.len(), |written| !written.is_data()) {
            allow(&mut epochs, index.map_or(Some(CoordinatorEpoch::UNKNOWN), |index| epoch_of(&self.batches[index])));
        }

        // A copy inherits the coordinator epoch from the end of the original log, until it reads a marker itself.
        if self.batches.first().is_some_and(|first| self.may_be_inherited(first)) {
            let markers = self.batches.iter().rev().filter(|written| !written.is_data());
            for marker in markers.take_while(|marker| self.presence(marker) != Presence::Read) {
                allow(&mut epochs, epoch_of(marker));
            }
        }
        epochs
    }

    pub fn may_be_inherited(&self, written: &ProducerBatch) -> bool {
        written.batch.base_offset < self.copied_from.min(self.replica.log_start_offset)
    }

    /// Describes the producer's last batches, for the message of a violation.
    pub fn recent_history(&self) -> String {
        let mut text = format!("the log spans {} to {}", self.replica.log_start_offset, self.end);
        for written in self.batches.iter().rev().take(BATCHES_RETAINED + 2).rev() {
            let Batch { base_offset, producer_epoch, base_sequence, kind, .. } = written.batch;
            let presence = self.presence(written);
            text += &format!(
                "; offset {base_offset}: epoch {producer_epoch}, sequence {base_sequence} ({}, {presence:?})",
                super::kind_text(kind)
            );
        }
        text
    }

    /// Returns the index of the last batch below `before` that matches and that the replica knows, or `None`.
    fn last_where(&self, before: usize, matches: impl Fn(&ProducerBatch) -> bool) -> Vec<Option<usize>> {
        let mut found = Vec::new();
        for (index, written) in self.batches[..before].iter().enumerate().rev() {
            // A producer that has expired need not come back when its last batch is truncated.
            if self.may_expire_after(written) {
                allow(&mut found, None);
            }
            if matches(written) && self.presence(written) != Presence::Absent {
                found.push(Some(index));
                if self.is_known(index) {
                    return found;
                }
            }
        }
        allow(&mut found, None);
        found
    }

    fn may_expire_after(&self, written: &ProducerBatch) -> bool {
        let batch = &written.batch;
        let is_being_judged = (self.end..self.replica.log_end_offset).contains(&batch.base_offset);
        // The records that remain of a compacted batch may be as old as the run.
        let is_old = written.timestamp <= self.expired_until_ms
            || written.is_rewritten && self.ledger.setup.start_date_ms <= self.expired_until_ms;
        is_old && !is_being_judged && (batch.kind != BatchKind::Transactional || self.may_be_inherited(written))
    }

    /// Returns whether a batch must have entered the replica's state.
    fn is_known(&self, index: usize) -> bool {
        let written = &self.batches[index];
        match (self.presence(written), written.batch.kind) {
            (Presence::Read, _) => true,
            (Presence::Absent | Presence::Unknown, _) | (_, BatchKind::Control(_)) => false,
            (Presence::Compacted, BatchKind::Transactional) => self.is_among_last(index, 1),
            (Presence::Compacted | Presence::Inherited, _) => self.is_among_last(index, BATCHES_RETAINED),
        }
    }

    /// Returns whether a batch has stayed among its producer's last `count` on every replica that has had it.
    fn is_among_last(&self, index: usize, count: usize) -> bool {
        let epoch = self.batches[index].batch.producer_epoch;
        let mut data_count = 0;
        for written in &self.batches[index..] {
            data_count += usize::from(written.is_data());
            if data_count > count || written.batch.producer_epoch != epoch || self.may_expire_after(written) {
                return false;
            }
        }
        true
    }

    fn presence(&self, written: &ProducerBatch) -> Presence {
        let Self { ledger, tp, replica, .. } = *self;
        let offset = written.batch.base_offset;
        if offset >= self.end {
            return Presence::Absent;
        }

        let is_deleted = offset < replica.log_start_offset;
        let mut held = replica.log.containing(offset);
        if (is_deleted || written.is_removed) && (ledger.losses.has_loss(tp) || !ledger.guarantees.is_durable(tp)) {
            return Presence::Unknown;
        }
        if is_deleted && held.is_none() {
            // A follower asks for the earlier producers only before its first fetch.
            if replica.leading.is_none() && replica.log.all().is_empty() {
                return Presence::Unknown;
            }
            held = ledger.committed.get(tp).and_then(|committed| committed.log.containing(offset));
        }

        if held.is_none_or(|held| (held.base_offset, held.crc) != (offset, written.batch.crc)) {
            Presence::Absent
        } else if written.is_removed {
            Presence::Compacted
        } else if self.may_be_inherited(written) {
            Presence::Inherited
        } else {
            Presence::Read
        }
    }
}

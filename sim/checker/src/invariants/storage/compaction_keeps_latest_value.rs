//! Pure. Log compaction: the latest record of each key is retained, a tombstone is retained for `delete.retention.ms`,
//! a deleted value never reappears, and an uncommitted record never counts as a key's latest record (Kafka's `Cleaner`,
//! KAFKA-4529, KIP-534). The check looks at each pass of the cleaner, and at the *final drain*, in which a consumer
//! reads all partitions at the end of the run.
//!
//! A transactional record counts once its transaction is committed: an aborted one may be removed, and neither an
//! aborted nor an undecided one replaces an earlier value.
//!
//! Exemption: the cleaner may remove the latest known record of a key if a later record may exist whose acknowledgement
//! was lost. That requires a send for this key with an indeterminate result, and a later offset whose contents no
//! client has seen. After the final drain, only an indeterminate tombstone explains a key without records, because the
//! drain would have read any other record. That tombstone also needs a later unseen offset.
//!
//! Exemption: replicas compact independently, as in Kafka. The drain may thus read a value from one leader, and go on
//! at another that has removed both the value and its expired tombstone.
//!
//! Only records whose offsets a client has seen are checked. A key is excused if the faults may have destroyed its
//! latest record. A tombstone's age counts from when it was sent, and it may go early by as much as the clocks are
//! wrong.

use crate::{
    event::{ClientEvent, NamedPartition, PartitionName, RecordKey, RecordTag},
    invariants::{AnyEvent, Check, EventKind, InHistory, Invariant, Ledger, ObservedEvent, RunEnd, Tier, Verdict},
    ledger::{Entity, Exemption, Guarantee, Visibility},
    time::{SimTime, whole_millis},
};
use collections::{SortedMap, SortedSet};
use metadata::config::topic_keys;
use metadata::record::Record;
use protocol::ids::{BrokerId, Offset, TopicId, TopicPartition};
use storage::event::{CleanedBatch, LogEvent};

/// A keyed record whose offset is known.
#[derive(Clone, Copy)]
struct KnownRecord {
    keyed: RecordKey,
    sent_at: SimTime,
    /// Whether the final drain has read the record.
    is_read: bool,
}

/// The records of one partition whose offsets clients have seen.
#[derive(Default)]
struct PartitionHistory {
    records: SortedMap<Offset, KnownRecord>,
    /// The keys of all records that clients have seen at lost offsets.
    displaced: SortedSet<(Offset, u32)>,
    /// The offsets of records without a key.
    unkeyed: SortedSet<Offset>,
    /// The partition's leader at the time when the final drain read each offset.
    drained_from: SortedMap<Offset, BrokerId>,
    /// The records that each broker's cleaner has removed.
    removed: SortedSet<(BrokerId, Offset)>,
}

impl PartitionHistory {
    /// Returns whether the drain passed a tombstone at a leader that has removed both it and the value, after it had
    /// read the value from another one.
    fn is_compacted_by_next_leader(&self, value: Offset, tombstone: Offset) -> bool {
        let Some((_, next)) = self.drained_from.range(tombstone..).next() else { return false };
        self.drained_from.get(&value).is_some_and(|first| first != next)
            && self.removed.contains(&(*next, value))
            && self.removed.contains(&(*next, tombstone))
    }

    fn has_later(&self, ledger: &Ledger, tp: TopicPartition, key: u32, offset: Offset) -> bool {
        let mut later = self.records.range(offset.plus(1)..);
        later.any(|(at, known)| known.keyed.key == key && ledger.committed.visibility(tp, *at) == Visibility::Visible)
    }

    /// Returns whether a committed offset between `after` and `to` holds a record that no client has seen.
    fn has_unknown(&self, ledger: &Ledger, tp: TopicPartition, (after, to): (Offset, Offset)) -> bool {
        let Some(log) = ledger.committed.get(tp).map(|committed| &committed.log) else { return false };
        let batches = log.containing(after).into_iter().chain(log.between(after, to));
        let mut offsets = batches.flat_map(|batch| batch.base_offset.0..=batch.last_offset.0);
        let is_known = |offset| self.records.contains_key(&offset) || self.unkeyed.contains(&offset);
        offsets.any(|offset| {
            offset > after.0 && !is_known(Offset(offset)) && !ledger.committed.is_skipped(tp, Offset(offset))
        })
    }
}

/// Checks each compaction pass, and the final drain, against the keyed records in the client history.
pub const INVARIANT: Invariant = Invariant {
    name: "compaction_keeps_latest_value",
    description: "compaction keeps each key's latest record and unexpired tombstones, and resurrects no value",
    tier: Tier::Guarantee,
    needs: &[Guarantee::ReplicaHistory, Guarantee::Records],
    exceptions: &[Exemption::IndeterminateSend, Exemption::ReadAcrossLeaders, Exemption::ClockError],
    in_history: InHistory::WithoutDeletion,
    ..Invariant::stateful::<CompactionKeepsLatestValue>(&[
        EventKind::Log,
        EventKind::Client,
        EventKind::Replica,
        EventKind::Controller,
    ])
};

#[derive(Default)]
struct CompactionKeepsLatestValue {
    /// The key and the send time of each keyed record.
    keys: SortedMap<RecordTag, (RecordKey, SimTime)>,
    partitions: SortedMap<NamedPartition, PartitionHistory>,
    /// The records whose result or offset is unknown, by the name of their destination partition.
    indeterminate: SortedMap<PartitionName, SortedMap<RecordTag, RecordKey>>,
    /// The topics that have ever been compacted, because brokers see a change of `cleanup.policy` late.
    compacted: SortedSet<TopicId>,
}

impl Check for CompactionKeepsLatestValue {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        self.config_changed(ledger);
        match observed.event {
            AnyEvent::Client(event) => self.client_event(ledger, event, observed.at),
            AnyEvent::Log(LogEvent::Cleaned { partition, to, batches, .. }) => {
                for (_, history) in self.partitions.iter_mut().filter(|(name, _)| name.by_id() == *partition) {
                    let removed = batches.iter().flat_map(|batch| &batch.removed);
                    history.removed.extend(removed.map(|offset| (observed.broker, *offset)));
                }
                return self.check_compaction(ledger, (observed.broker, *partition), *to, batches);
            }
            _ => {}
        }
        Ok(())
    }

    fn at_end(&mut self, ledger: &mut Ledger, end: &RunEnd) -> Verdict {
        if !end.drained {
            return Ok(());
        }
        // Without the markers in the log, it is unknown which records were aborted.
        if ledger.has_only_client_history()
            && self.keys.keys().any(|tag| ledger.client_transactions.transaction_of(*tag).is_some())
        {
            return Ok(());
        }
        // Deleted topics are exempt, even if a new topic has the same name.
        let exists = |name: &NamedPartition| {
            ledger.has_only_client_history() || ledger.metadata.image.topic(name.topic_id).is_some()
        };
        let mut existing = self.partitions.iter().filter(|(name, _)| exists(name));
        existing.try_for_each(|(name, partition)| self.check_drained(ledger, name, partition))
    }
}

impl CompactionKeepsLatestValue {
    /// Tracks the topics whose `cleanup.policy` includes `compact`.
    fn config_changed(&mut self, ledger: &Ledger) {
        let affected = match &ledger.metadata.new_record {
            Some((_, Record::Partition { topic_id, partition, .. }, _)) if partition.0 == 0 => vec![*topic_id],
            Some((_, Record::Config { name, .. }, _)) if name.ends_with(topic_keys::CLEANUP_POLICY.name()) => {
                ledger.metadata.image.topics().map(|topic| topic.id).collect()
            }
            _ => return,
        };
        for topic_id in affected {
            let policies = ledger.configs().all_topic_values(topic_id, topic_keys::CLEANUP_POLICY);
            if policies.iter().flatten().any(|policy| policy == "compact") {
                self.compacted.insert(topic_id);
            }
        }
    }

    /// Returns whether a send for this key has an indeterminate result. If `is_tombstone` is set, only tombstones
    /// count.
    fn has_indeterminate(&self, name: &NamedPartition, key: u32, is_tombstone: bool) -> bool {
        let is_match = |keyed: &RecordKey| keyed.key == key && (keyed.is_tombstone || !is_tombstone);
        self.indeterminate.get(&name.name()).is_some_and(|indeterminate| indeterminate.values().any(is_match))
    }

    /// Returns whether the partition may have lost a record of this key at or after an offset, and counts the exemption.
    fn has_lost(&self, ledger: &Ledger, name: &NamedPartition, key: u32, from: Offset) -> bool {
        let tp = name.by_id();
        let partition = &self.partitions[name];
        let known = partition.records.range(from..).map(|(offset, known)| (*offset, known.keyed.key));
        let mut all = known.chain(partition.displaced.range((from, 0)..).copied());
        all.any(|(offset, other)| other == key && INVARIANT.is_excused(ledger, &Entity::offset(tp, offset)))
            || self.has_indeterminate(name, key, false)
                && ledger.has_lost(&Entity::offset(tp, from), Guarantee::LaterRecords)
                && INVARIANT.grants(ledger, Exemption::LostRecord)
    }

    fn client_event(&mut self, ledger: &Ledger, event: &ClientEvent, at: SimTime) {
        match event {
            ClientEvent::SendInvoked { to, tag, keyed: Some(keyed), .. } => {
                self.keys.insert(*tag, (*keyed, at));
                self.indeterminate.entry(to.name()).or_default().insert(*tag, *keyed);
            }
            ClientEvent::SendAcknowledged { to, tag, offset: Some(offset), safe: true } => {
                self.note_offset(ledger, (to, *offset), *tag, false);
            }
            ClientEvent::Polled { from, tag, offset, reader } => {
                self.note_offset(ledger, (from, *offset), *tag, *reader == ClientEvent::DRAIN);
                if *reader == ClientEvent::DRAIN
                    && let Some(partition) = self.partitions.get_mut(from)
                    && let Some(leader) = ledger.metadata.image.partition(from.by_id()).and_then(|state| state.leader)
                {
                    partition.drained_from.insert(*offset, leader);
                }
            }
            ClientEvent::PolledForeign { from, offset, .. } => self.note_unkeyed(from, *offset),
            ClientEvent::SendRejected { to, tag, .. } => {
                self.indeterminate.entry(to.name()).or_default().remove(tag);
            }
            _ => {}
        }
    }

    fn note_unkeyed(&mut self, name: &NamedPartition, offset: Offset) {
        if self.compacted.contains(&name.topic_id) {
            self.partitions.entry(name.clone()).or_default().unkeyed.insert(offset);
        }
    }

    /// Records the offset at which a client saw a record.
    fn note_offset(
        &mut self,
        ledger: &Ledger,
        (name, offset): (&NamedPartition, Offset),
        tag: RecordTag,
        is_read: bool,
    ) {
        let Some((keyed, sent_at)) = self.keys.get(&tag).copied() else {
            self.note_unkeyed(name, offset);
            return;
        };
        // A producer without idempotence may have written the record again at a later offset.
        if ledger.sent.get(tag).is_none_or(|sent| sent.safe) {
            self.indeterminate.entry(name.name()).or_default().remove(&tag);
        }
        let partition = self.partitions.entry(name.clone()).or_default();
        if ledger.losses.is_lost(name.by_id(), offset) {
            let earlier = partition.records.get(&offset).map(|known| known.keyed.key);
            partition.displaced.extend(earlier.into_iter().chain([keyed.key]).map(|key| (offset, key)));
        }
        let record = KnownRecord { keyed, sent_at, is_read };
        let known = partition.records.entry(offset).or_insert(record);
        // After data loss, the drain may read another record at an offset that clients have seen before.
        if is_read {
            *known = record;
        }
    }

    /// Checks the records that one replica's cleaner removes, against the client history so far.
    fn check_compaction(
        &self,
        ledger: &Ledger,
        (broker, tp): (BrokerId, TopicPartition),
        to: Offset,
        batches: &[CleanedBatch],
    ) -> Verdict {
        let committed = ledger.committed.true_high_watermark(tp);
        if to > committed {
            return fail!(
                Replica(broker, tp),
                "{tp}: broker {broker} compacts up to {to}, past committed offset {committed}"
            );
        }
        let Some(topic) = ledger.metadata.image.topic(tp.topic_id) else { return Ok(()) };
        let is_compacted = self.compacted.contains(&tp.topic_id);
        if !is_compacted && batches.iter().any(|batch| !batch.removed.is_empty()) {
            return fail!(Replica(broker, tp), "{tp}: broker {broker} compacts a topic whose cleanup.policy is delete");
        }
        let name = NamedPartition { topic: topic.name.clone(), topic_id: tp.topic_id, partition: tp.partition };
        let Some(partition) = self.partitions.get(&name) else { return Ok(()) };
        for offset in batches.iter().flat_map(|batch| &batch.removed) {
            let Some(known) = partition.records.get(offset).filter(|_| *offset >= ledger.committed.deleted_below(tp))
            else {
                continue;
            };
            let RecordKey { key, is_tombstone } = known.keyed;
            let may_be_later = || {
                self.has_indeterminate(&name, key, false)
                    && partition.has_unknown(ledger, tp, (*offset, committed))
                    && INVARIANT.grants(ledger, Exemption::IndeterminateSend)
            };
            if ledger.committed.is_skipped(tp, *offset)
                || partition.has_later(ledger, tp, key, *offset)
                || may_be_later()
            {
                continue;
            }
            let age_ms = whole_millis(ledger.now.saturating_since(known.sent_at));
            let limit_ms = delete_retention_ms(ledger, tp.topic_id);
            // The record that replaced it may be among the lost ones.
            if is_tombstone && age_ms >= limit_ms || self.has_lost(ledger, &name, key, *offset) {
                continue;
            }
            if !is_tombstone {
                return fail!(
                    Replica(broker, tp),
                    "{name}: broker {broker} removed {offset}, the latest value of key {key}"
                );
            }
            if age_ms + ledger.clocks.age_error_ms(broker, ledger.now) < limit_ms
                || !INVARIANT.grants(ledger, Exemption::ClockError)
            {
                return fail!(
                    Replica(broker, tp),
                    "{name}: broker {broker} removed {offset}, a tombstone for key {key}, after only {age_ms} ms"
                );
            }
        }
        Ok(())
    }

    /// Checks the records that the final drain read from a partition.
    fn check_drained(&self, ledger: &Ledger, name: &NamedPartition, partition: &PartitionHistory) -> Verdict {
        let deleted = ledger.committed.deleted_below(name.by_id());
        let mut keys: SortedMap<u32, Vec<(Offset, KnownRecord)>> = SortedMap::new();
        for (offset, known) in
            partition.records.range(deleted..).filter(|(at, _)| !ledger.committed.is_skipped(name.by_id(), **at))
        {
            keys.entry(known.keyed.key).or_default().push((*offset, *known));
        }
        let end = ledger.committed.true_high_watermark(name.by_id());
        for (key, records) in keys {
            let Some(((last, known), earlier)) = records.split_last() else { continue };
            // The client history alone does not show which offsets existed.
            let may_be_later =
                || ledger.has_only_client_history() || partition.has_unknown(ledger, name.by_id(), (*last, end));
            let is_replaced = || {
                self.has_indeterminate(name, key, true)
                    && may_be_later()
                    && INVARIANT.grants(ledger, Exemption::IndeterminateSend)
            };
            if known.is_read || is_replaced() || self.has_lost(ledger, name, key, *last) {
                continue;
            }
            if !known.keyed.is_tombstone {
                return fail!(
                    offset(name.by_id(), *last),
                    "{name}: offset {last}, the latest value of key {key}, is missing"
                );
            }
            let is_excused = |value: Offset| {
                partition.is_compacted_by_next_leader(value, *last)
                    && INVARIANT.grants(ledger, Exemption::ReadAcrossLeaders)
            };
            let mut values = earlier.iter().filter(|(_, known)| known.is_read && !known.keyed.is_tombstone);
            if let Some((stale, _)) = values.find(|(at, _)| !is_excused(*at)) {
                return fail!(
                    Partition(name.by_id()),
                    "{name}: key {key} was deleted at {last}, but its value at {stale} reappeared"
                );
            }
        }
        Ok(())
    }
}

/// Returns the lowest `delete.retention.ms` that a topic has had on any broker. A batch keeps the delete horizon that the
/// first cleaner gave it, also on the replicas that copy it later (KIP-534).
pub(crate) fn delete_retention_ms(ledger: &Ledger, topic_id: TopicId) -> u64 {
    let key = topic_keys::DELETE_RETENTION_MS.in_millis();
    ledger.configs().all_topic_values(topic_id, key).into_iter().min().unwrap_or_else(|| key.default_value())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{
        Fixture, assert_violation, elected, in_sync, named_partition, orders, producer, tag,
    };
    use metadata::record::ConfigResource;
    use protocol::transaction::TransactionResult;

    /// Sends records of one key, given as operation number and tombstone flag. Each is acknowledged at the offset of
    /// its index.
    fn fixture(operations: &[(u64, bool)]) -> Fixture {
        written("compact", operations)
    }

    /// Sends the records to a topic with this `cleanup.policy`.
    fn written(cleanup_policy: &str, operations: &[(u64, bool)]) -> Fixture {
        let config = |name: &str, value: &str| Record::Config {
            resource: ConfigResource::Topic("orders".into()),
            name: name.into(),
            value: Some(value.into()),
        };
        let fixture = Fixture::new(INVARIANT).cluster().record(config("delete.retention.ms", "20000"));
        let fixture = fixture.record(config("cleanup.policy", cleanup_policy));
        let fixture =
            (0..6).fold(fixture, |fixture, at| fixture.append(1, at, 1, 9, storage::event::AppendOrigin::Leader));
        let fixture = fixture.high_watermark(1, 1, 5, &[1, 2, 3], &[1, 2, 3]);
        operations.iter().enumerate().fold(fixture, |fixture, (at, (operation, is_tombstone))| {
            let keyed = Some(RecordKey { key: 7, is_tombstone: *is_tombstone });
            let sent = ClientEvent::SendInvoked { to: named_partition(), tag: tag(*operation), safe: true, keyed };
            fixture.client(sent).acknowledged(*operation, at as i64)
        })
    }

    fn compact(fixture: Fixture, to: i64, removed: &[i64]) -> Result<(), String> {
        let removed = removed.iter().copied().map(Offset).collect();
        let batch = CleanedBatch { base_offset: Offset(0), last_offset: Offset(0), crc: None, removed };
        let batches = vec![batch];
        fixture.log(1, LogEvent::Cleaned { partition: orders(), from: Offset(0), to: Offset(to), batches }).verdict
    }

    #[test]
    fn check_fails_when_compaction_removes_latest_value() {
        let values = || fixture(&[(1, false), (2, false)]);
        assert_eq!(compact(values(), 5, &[0]), Ok(()));
        assert_violation(compact(values(), 5, &[1]), "removed 1, the latest value");
        // A record with an indeterminate result may be later, if there is an unseen offset for it.
        assert_eq!(compact(indeterminate(values(), false), 5, &[1]), Ok(()));
        let full = || fixture(&[(1, false), (2, false), (4, false), (5, false), (6, false)]);
        assert_eq!(compact(indeterminate(full(), false), 5, &[3]), Ok(()));
        assert_violation(compact(indeterminate(full(), false), 5, &[4]), "removed 4, the latest value");
    }

    #[test]
    fn check_fails_when_aborted_record_replaces_committed_one() {
        let removes = |result, offset| {
            let resource = ConfigResource::Topic("orders".into());
            let config = Record::Config { resource, name: "cleanup.policy".into(), value: Some("compact".into()) };
            let fixture = Fixture::new(INVARIANT).cluster().record(config);
            let fixture = fixture.data(producer(1, 0)).data(producer(2, 0));
            let fixture = fixture.marker(producer(1, 0), TransactionResult::Commit).marker(producer(2, 0), result);
            let keyed = Some(RecordKey { key: 7, is_tombstone: false });
            let sent = |at| ClientEvent::SendInvoked { to: named_partition(), tag: tag(at), safe: true, keyed };
            compact(fixture.client(sent(0)).acknowledged(0, 0).client(sent(1)).acknowledged(1, 1), 4, &[offset])
        };
        assert_eq!(removes(TransactionResult::Commit, 0), Ok(()));
        assert_violation(removes(TransactionResult::Commit, 1), "removed 1, the latest value");
        assert_violation(removes(TransactionResult::Abort, 0), "removed 0, the latest value");
        assert_eq!(removes(TransactionResult::Abort, 1), Ok(()));
    }

    #[test]
    fn check_fails_when_topic_with_delete_policy_is_compacted() {
        let operations = [(1, false), (2, false)];
        assert_eq!(compact(written("compact,delete", &operations), 5, &[0]), Ok(()));
        assert_violation(
            compact(written("delete", &operations), 5, &[0]),
            "compacts a topic whose cleanup.policy is delete",
        );
        assert_eq!(compact(written("delete", &operations), 5, &[]), Ok(()));
    }

    /// Sends a record of the same key whose result stays indeterminate.
    fn indeterminate(fixture: Fixture, is_tombstone: bool) -> Fixture {
        let keyed = Some(RecordKey { key: 7, is_tombstone });
        fixture.client(ClientEvent::SendInvoked { to: named_partition(), tag: tag(3), safe: true, keyed })
    }

    #[test]
    fn check_allows_removal_when_non_idempotent_producer_may_have_duplicated_record() {
        let compact_copy = |safe| {
            let keyed = Some(RecordKey { key: 7, is_tombstone: false });
            let sent = ClientEvent::SendInvoked { to: named_partition(), tag: tag(2), safe, keyed };
            compact(fixture(&[(1, false)]).client(sent).polled(2, 1, 0), 5, &[1])
        };
        assert_eq!(compact_copy(false), Ok(()));
        assert_violation(compact_copy(true), "removed 1, the latest value");
    }

    #[test]
    fn check_allows_missing_key_at_end_only_with_indeterminate_tombstone() {
        let drained = RunEnd { drained: true, ..RunEnd::default() };
        let values = || fixture(&[(1, false), (2, false)]);
        assert_eq!(indeterminate(values(), true).end(&drained), Ok(()));
        assert_violation(indeterminate(values(), false).end(&drained), "the latest value of key 7, is missing");
    }

    #[test]
    fn check_ignores_indeterminate_tombstone_when_no_offset_is_unseen() {
        let drained = RunEnd { drained: true, ..RunEnd::default() };
        let read_to = |end| {
            (2..end).fold(fixture(&[(1, false), (2, false)]), |fixture, at| fixture.polled(10 + at as u64, at, 7))
        };
        assert_eq!(indeterminate(read_to(4), true).end(&drained), Ok(()));
        assert_violation(indeterminate(read_to(5), true).end(&drained), "the latest value of key 7, is missing");
    }

    #[test]
    fn check_fails_when_compaction_passes_committed_offset() {
        assert_violation(
            compact(fixture(&[(1, false), (2, false)]), 6, &[0]),
            "compacts up to 6, past committed offset 5",
        );
    }

    #[test]
    fn check_fails_when_tombstone_is_removed_before_delete_retention_ms() {
        let deleted = || fixture(&[(1, false), (2, true)]);
        assert_eq!(compact(deleted().wait(21), 5, &[0, 1]), Ok(()));
        assert_violation(compact(deleted().wait(19), 5, &[0, 1]), "removed 1, a tombstone");
    }

    #[test]
    fn check_allows_deleted_value_only_when_next_leader_has_removed_it_and_its_tombstone() {
        // The drain reads the value from `first`, and passes the tombstone at broker 1.
        let drain = |first: i32, removed: &[i64]| {
            let removed = removed.iter().copied().map(Offset).collect();
            let batches = vec![CleanedBatch { base_offset: Offset(0), last_offset: Offset(0), crc: None, removed }];
            let cleaned = LogEvent::Cleaned { partition: orders(), from: Offset(0), to: Offset(5), batches };
            let fixture = fixture(&[(1, false), (2, true)]).wait(21).log(1, cleaned);
            let fixture = fixture.record(elected(first, None)).polled(1, 0, ClientEvent::DRAIN);
            let fixture = fixture.record(in_sync(&[1, 2, 3])).record(elected(1, None));
            fixture.polled(9, 2, ClientEvent::DRAIN).end(&RunEnd { drained: true, ..RunEnd::default() })
        };
        assert_eq!(drain(2, &[0, 1]), Ok(()));
        assert_violation(drain(1, &[0, 1]), "its value at 0 reappeared");
        assert_violation(drain(2, &[0]), "its value at 0 reappeared");
        assert_violation(drain(2, &[1]), "its value at 0 reappeared");
    }

    #[test]
    fn check_passes_at_end_when_offset_of_deleted_value_holds_another_record() {
        let keyed = Some(RecordKey { key: 8, is_tombstone: false });
        let other = ClientEvent::SendInvoked { to: named_partition(), tag: tag(3), safe: true, keyed };
        let fixture = fixture(&[(1, false), (2, true)]).client(other).polled(3, 0, ClientEvent::DRAIN);
        assert_eq!(fixture.end(&RunEnd { drained: true, ..RunEnd::default() }), Ok(()));
    }

    #[test]
    fn check_fails_at_end_when_latest_value_is_missing_or_deleted_value_reappears() {
        let drained = RunEnd { drained: true, ..RunEnd::default() };
        let read = |operations: &[(u64, bool)], read: &[i64]| {
            let read_at =
                |fixture: Fixture, at: &i64| fixture.polled(operations[*at as usize].0, *at, ClientEvent::DRAIN);
            read.iter().fold(fixture(operations), read_at).end(&drained)
        };
        let values = [(1, false), (2, false)];
        assert_eq!(read(&values, &[1]), Ok(()));
        assert_eq!(read(&values, &[0, 1]), Ok(()));
        assert_violation(read(&values, &[0]), "the latest value of key 7, is missing");
        let deleted = [(1, false), (2, true)];
        assert_eq!(read(&deleted, &[0, 1]), Ok(()));
        assert_eq!(read(&deleted, &[]), Ok(()));
        assert_violation(read(&deleted, &[0]), "its value at 0 reappeared");
    }
}

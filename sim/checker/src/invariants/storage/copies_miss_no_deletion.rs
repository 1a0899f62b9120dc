//! Pure. A replica that has copied a record of a compacted topic also gets the tombstone or transaction marker that
//! applies to it. Suppose that a follower copies a value and goes offline, and the leader then compacts away both the
//! value and its later tombstone. If the follower just continued, the deleted key would return. Without a marker, a
//! transaction would get the outcome of the next one. The rule also covers a *future replica*, the copy that a broker
//! makes to move or rebuild a log.
//!
//! Kafka has this bug for a replica that is absent for longer than `delete.retention.ms`.
//!
//! A batch that compaction changed before it was copied is not checked: the events do not list its records. Nor are the
//! tombstones of a recreated topic, or of a key that has had an unacknowledged send or one without idempotence.

use crate::{
    event::{ClientEvent, ClusterEvent, DiskChange, PartitionName, RecordKey, RecordTag},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Guarantee,
};
use broker_events::{DirectoryAction, ReplicaEvent};
use collections::{SortedMap, SortedSet};
use protocol::ids::{BrokerId, Offset, TopicPartition};
use storage::event::{CleanedBatch, LogEvent};

/// What a replica or a future replica holds.
#[derive(Default)]
struct HeldLog {
    /// The offsets of the records that the log is known to have.
    records: SortedSet<Offset>,
    end: Offset,
}

/// The records of one key in one partition.
#[derive(Default)]
struct KeyHistory {
    /// The number of sends whose offsets are unknown, or which may have been written twice.
    unknown: usize,
    /// The offsets of the others, each with whether it is a tombstone.
    offsets: SortedMap<Offset, bool>,
}

/// Checks the offsets that each copy of a compacted log skips.
pub const INVARIANT: Invariant = Invariant {
    name: "copies_miss_no_deletion",
    description: "a copy of a compacted log gets the tombstone or marker of each record that it has",
    needs: &[Guarantee::WholePartition],
    ..Invariant::stateful::<CopiesMissNoDeletion>(&[
        EventKind::Log,
        EventKind::Replica,
        EventKind::Client,
        EventKind::Simulator,
    ])
};

#[derive(Default)]
struct CopiesMissNoDeletion {
    /// The logs by broker and partition, and by whether they are future replicas.
    logs: SortedMap<(BrokerId, TopicPartition, bool), HeldLog>,
    /// The key of each record whose idempotent send has no result yet.
    sending: SortedMap<RecordTag, RecordKey>,
    keys: SortedMap<(PartitionName, u32), KeyHistory>,
    /// The key of each tombstone.
    tombstones: SortedMap<(TopicPartition, Offset), (PartitionName, u32)>,
    /// The tombstones that a cleaner removed as the last records of their keys, with the earlier values.
    expired: SortedMap<(TopicPartition, Offset), Vec<Offset>>,
}

impl CopiesMissNoDeletion {
    fn client_event(&mut self, event: &ClientEvent) {
        match event {
            ClientEvent::SendInvoked { to, tag, keyed: Some(keyed), safe } => {
                // Without idempotence, a late first attempt can follow the acknowledged retry and supersede it.
                if *safe {
                    self.sending.insert(*tag, *keyed);
                }
                self.keys.entry((to.name(), keyed.key)).or_default().unknown += 1;
            }
            ClientEvent::SendAcknowledged { to, tag, offset: Some(offset), safe: true } => {
                let Some(RecordKey { key, is_tombstone }) = self.sending.remove(tag) else { return };
                let history = self.keys.entry((to.name(), key)).or_default();
                history.unknown = history.unknown.saturating_sub(1);
                history.offsets.insert(*offset, is_tombstone);
                if is_tombstone {
                    self.tombstones.insert((to.by_id(), *offset), (to.name(), key));
                }
            }
            _ => {}
        }
    }

    /// Records, for each tombstone that a cleaner has removed, the offsets of the values that only it deletes.
    fn note_expired(&mut self, ledger: &Ledger, tp: TopicPartition, batches: &[CleanedBatch]) {
        let Some(topic) = ledger.metadata.image.topic(tp.topic_id) else { return };
        // The histories of the keys do not distinguish the topics of one name.
        if ledger.metadata.topic_ids(&topic.name).len() > 1 {
            return;
        }

        for &removed in batches.iter().flat_map(|batch| &batch.removed) {
            let Some(key) = self.tombstones.get(&(tp, removed)) else { continue };
            let history = &self.keys[key];
            let latest_first = history.offsets.iter().rev();
            let mut visible = latest_first.filter(|(offset, _)| !ledger.committed.is_skipped(tp, **offset));

            let is_last_of_key = history.unknown == 0 && visible.next().is_some_and(|(last, _)| *last == removed);
            if !is_last_of_key {
                // This cleaner may have had a later record of the key, which replaces the earlier values too.
                runtime::mark!(
                    self.expired.get(&(tp, removed)).is_some_and(|values| !values.is_empty()),
                    "a cleaner replaces a tombstone that had expired on another replica"
                );
                self.expired.remove(&(tp, removed));
                continue;
            }

            let earlier_values = visible.filter(|(_, is_tombstone)| !**is_tombstone);
            let offsets = earlier_values.map(|(offset, _)| *offset).collect();
            self.expired.insert((tp, removed), offsets);
        }
    }

    /// Follows an event of a log, and checks the offsets that it skips.
    fn log_event(&mut self, ledger: &Ledger, (broker, is_future): (BrokerId, bool), event: &LogEvent) -> Verdict {
        let tp = AnyEvent::Log(event).replica_partition().expect("a log belongs to a partition");
        let log = self.logs.entry((broker, tp, is_future)).or_default();
        match event {
            LogEvent::Appended { base_offset, last_offset, crc, .. } => {
                let skipped = std::mem::replace(&mut log.end, last_offset.plus(1))..*base_offset;
                if ledger.compaction.written_crc(tp, *base_offset, *crc) == *crc {
                    log.records.extend((base_offset.0..=last_offset.0).map(Offset));
                }
                if !skipped.is_empty() {
                    return self.check_skipped(ledger, (broker, tp, is_future), skipped);
                }
            }
            LogEvent::Opened { log_end_offset: end, .. } | LogEvent::Truncated { to: end, .. } => {
                log.records.retain(|offset| offset < end);
                log.end = *end;
            }
            LogEvent::Restarted { at, .. } => *log = HeldLog { end: *at, ..HeldLog::default() },
            LogEvent::Cleaned { batches, .. } => {
                for batch in batches {
                    let all = (batch.base_offset.0..=batch.last_offset.0).map(Offset).filter(|_| batch.crc.is_none());
                    for offset in all.chain(batch.removed.iter().copied()) {
                        log.records.remove(&offset);
                    }
                }
                self.note_expired(ledger, tp, batches);
            }
            _ => {}
        }
        Ok(())
    }

    fn check_skipped(
        &self,
        ledger: &Ledger,
        (broker, tp, is_future): (BrokerId, TopicPartition, bool),
        skipped: std::ops::Range<Offset>,
    ) -> Verdict {
        let Some(committed) = ledger.committed.get(tp) else { return Ok(()) };
        let log = &self.logs[&(broker, tp, is_future)];
        let deleted = ledger.committed.deleted_below(tp);
        let is_held = |offset: &Offset| *offset >= deleted && log.records.contains(offset);
        let markers = committed.log.between(skipped.start, skipped.end).iter().filter(|batch| batch.marker().is_some());
        let markers = markers.filter_map(|marker| {
            let batches = committed.transactions.of(marker)?.batches.iter();
            let held = batches.flat_map(|batch| batch.base_offset.0..=batch.last_offset.0).map(Offset).find(is_held)?;
            Some(("marker", marker.base_offset, held))
        });
        let tombstones = self
            .expired
            .range((tp, skipped.start)..(tp, skipped.end))
            .filter_map(|((_, at), values)| Some(("tombstone", *at, values.iter().copied().find(is_held)?)));
        let Some((what, at, held)) = markers.chain(tombstones).max_by_key(|(_, at, _)| *at) else { return Ok(()) };
        let copy = if is_future { "future replica" } else { "replica" };
        fail!(
            Replica(broker, tp),
            "{tp}: the {copy} on broker {broker} has the record at offset {held}, but skips its {what} at {at}"
        )
    }
}

impl Check for CopiesMissNoDeletion {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let broker = observed.broker;
        match observed.event {
            AnyEvent::Log(event) => return self.log_event(ledger, (broker, false), event),
            AnyEvent::Simulator(ClusterEvent::FutureLog { event, .. }) => {
                return self.log_event(ledger, (broker, true), event);
            }
            AnyEvent::Client(event) => self.client_event(event),
            AnyEvent::Replica(ReplicaEvent::Directory {
                partition,
                action: DirectoryAction::Moved | DirectoryAction::Rebuilt { .. },
            }) => {
                let copy = self.logs.remove(&(broker, *partition, true));
                self.logs.extend(copy.map(|copy| ((broker, *partition, false), copy)));
            }
            // The events do not show what the other log holds.
            AnyEvent::Simulator(ClusterEvent::DiskChanged { broker, change: DiskChange::SecondLogUsed(tp) }) => {
                self.logs.remove(&(BrokerId(*broker), *tp, false));
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, named_partition, orders, tag};
    use protocol::ids::{LeaderEpoch, ProducerEpoch, ProducerId, Sequence};
    use storage::event::{AppendOrigin, BatchKind};

    /// Broker 1 has removed a value at offset 0 and its tombstone at offset 1, and has another record at offset 2.
    fn expired_tombstone(safe: bool) -> Fixture {
        let mut fixture = Fixture::new(INVARIANT).cluster().lead(1, 0, 0);
        for (offset, key, is_tombstone) in [(0, 5, false), (1, 5, true), (2, 6, false)] {
            let tag = tag(offset as u64);
            let keyed = Some(RecordKey { key, is_tombstone });
            fixture = fixture.client(ClientEvent::SendInvoked { to: named_partition(), tag, safe, keyed });
            fixture = fixture.append(1, offset, 0, 7, AppendOrigin::Leader).acknowledged(offset as u64, offset);
        }
        let removed = |at| CleanedBatch { base_offset: at, last_offset: at, crc: None, removed: vec![at] };
        let batches = vec![removed(Offset(0)), removed(Offset(1))];
        let cleaned = LogEvent::Cleaned { partition: orders(), from: Offset(0), to: Offset(2), batches };
        fixture.high_watermark(1, 0, 3, &[1], &[1]).log(1, cleaned)
    }

    fn copies(is_idempotent: bool, offsets: &[i64]) -> Result<(), String> {
        let append = |fixture: Fixture, offset: &i64| fixture.append(2, *offset, 0, 7, AppendOrigin::Follower);
        offsets.iter().fold(expired_tombstone(is_idempotent), append).verdict
    }

    #[test]
    fn check_fails_when_follower_with_value_skips_its_tombstone() {
        assert_violation(copies(true, &[0, 2]), "skips its tombstone at 1");
        assert_eq!(copies(true, &[2]), Ok(()));
        assert_eq!(copies(true, &[0, 1, 2]), Ok(()));
    }

    #[test]
    fn check_fails_when_future_replica_skips_tombstone_even_if_its_source_lost_it() {
        let copies = |source: &[i64], lost_below| {
            let mut fixture =
                source.iter().fold(expired_tombstone(true), |it, at| it.append(2, *at, 0, 7, AppendOrigin::Follower));
            let replicas = &mut fixture.ledger.nodes.node_mut(BrokerId(2)).replicas;
            replicas.get_mut(&orders()).expect("broker 2 has appended").lost_below = Offset(lost_below);
            let copy = |fixture: Fixture, at| {
                let event = LogEvent::Appended {
                    partition: orders(),
                    base_offset: Offset(at),
                    last_offset: Offset(at),
                    leader_epoch: LeaderEpoch(0),
                    crc: 7,
                    producer_id: ProducerId::NONE,
                    producer_epoch: ProducerEpoch(-1),
                    base_sequence: Sequence::NONE,
                    kind: BatchKind::Plain,
                    origin: AppendOrigin::Follower,
                };
                fixture.observe(2, AnyEvent::Simulator(&ClusterEvent::FutureLog { broker: 2, event }))
            };
            [0, 2].into_iter().fold(fixture, copy).verdict
        };
        assert_violation(copies(&[0], 2), "future replica on broker 2 has the record at offset 0, but skips");
        assert_violation(copies(&[0], 0), "future replica on broker 2 has the record at offset 0, but skips");
        assert_violation(copies(&[2], 2), "future replica on broker 2 has the record at offset 0, but skips");
    }

    #[test]
    fn check_allows_skipping_tombstone_that_a_duplicate_may_have_superseded() {
        assert_eq!(copies(false, &[0, 2]), Ok(()));
    }
}

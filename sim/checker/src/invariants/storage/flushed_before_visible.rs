//! Pure. With `flush.messages=1`, a record is synced to the leader's disk before any consumer reads it
//! (`UnifiedLog.append` flushes before it returns, and the high watermark advances past the record after that).
//!
//! Only topics that have had this setting as a topic config since before their first committed record are checked. The
//! check runs when a poll returns, so a sync that completes while the response travels passes. It skips a partition
//! without a leader, and records that the faults destroyed.

use crate::{
    event::ClientEvent,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Guarantee,
};
use broker_events::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use metadata::config::topic_keys;
use metadata::record::{ConfigResource, Record};
use protocol::ids::{BrokerId, Offset, TopicId, TopicPartition};

/// Detects reads of unsynced records from topics with `flush.messages=1`.
pub const INVARIANT: Invariant = Invariant {
    name: "flushed_before_visible",
    description: "with flush.messages=1, consumers read only records that are synced to disk",
    needs: &[Guarantee::Records],
    ..Invariant::stateful::<FlushedBeforeVisible>(&[EventKind::Replica, EventKind::Controller, EventKind::Client])
};

#[derive(Default)]
struct FlushedBeforeVisible {
    /// The topics that have had `flush.messages=1` since before their first committed record.
    flushing_topics: SortedSet<TopicId>,
    /// The broker that most recently became leader of each partition. Restored metadata may name a much older leader.
    last_leaders: SortedMap<TopicPartition, BrokerId>,
    /// How far that leader had synced when its high watermark last moved. It may lose its disk while a response travels.
    synced_when_served: SortedMap<TopicPartition, Offset>,
}

impl FlushedBeforeVisible {
    fn config_changed(&mut self, ledger: &Ledger) {
        let Some((_, Record::Config { resource: ConfigResource::Topic(topic), name, value }, _)) =
            &ledger.metadata.new_record
        else {
            return;
        };
        let Some(topic) =
            ledger.metadata.image.topic_by_name(topic).filter(|_| name == topic_keys::FLUSH_MESSAGES.name())
        else {
            return;
        };
        let is_empty = ledger
            .committed
            .iter()
            .all(|(tp, committed)| tp.topic_id != topic.id || committed.true_high_watermark == Offset::ZERO);
        match value.as_deref() == Some("1") && is_empty {
            true => {
                self.flushing_topics.insert(topic.id);
            }
            false => {
                self.flushing_topics.remove(&topic.id);
            }
        }
    }
}

impl Check for FlushedBeforeVisible {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        self.config_changed(ledger);
        let synced_on = |broker, tp| ledger.nodes.replica(broker, tp).map_or(Offset::ZERO, |replica| replica.synced);
        match observed.event {
            AnyEvent::Replica(ReplicaEvent::BecameLeader { partition, .. }) => {
                self.last_leaders.insert(*partition, observed.broker);
                self.synced_when_served.remove(partition);
            }
            AnyEvent::Replica(ReplicaEvent::HighWatermark { partition, leading: true, .. }) => {
                self.synced_when_served.insert(*partition, synced_on(observed.broker, *partition));
            }
            _ => {}
        }
        let AnyEvent::Client(ClientEvent::Polled { from, offset, .. }) = observed.event else { return Ok(()) };
        let tp = from.by_id();
        if !self.flushing_topics.contains(&tp.topic_id) {
            return Ok(());
        }
        let leader = match ledger.metadata.is_quorum_restored() {
            true => self.last_leaders.get(&tp).copied(),
            false => ledger.metadata.image.partition(tp).and_then(|state| state.leader),
        };
        let Some(leader) = leader else { return Ok(()) };
        let synced = synced_on(leader, tp).max(self.synced_when_served.get(&tp).copied().unwrap_or(Offset::ZERO));
        if *offset < synced {
            return Ok(());
        }
        fail!(
            offset(tp, *offset),
            "{from}: a consumer read offset {offset}, but the log of leader {leader} is synced only up to {synced}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders};
    use storage::event::{AppendOrigin, LogEvent};

    #[test]
    fn check_fails_when_consumer_reads_unflushed_record_with_flush_messages_1() {
        let reads = |interval: &str, flushed| {
            let fixture = Fixture::new(INVARIANT).cluster();
            let resource = ConfigResource::Topic("orders".into());
            let flush = Record::Config { resource, name: "flush.messages".into(), value: Some(interval.into()) };
            let fixture = fixture.record(flush).append(1, 0, 0, 7, AppendOrigin::Leader);
            let fixture = fixture.log(1, LogEvent::Synced { partition: orders(), up_to: Offset(flushed) });
            fixture.polled(1, 0, 7).verdict
        };
        assert_eq!(reads("1", 1), Ok(()));
        assert_violation(reads("1", 0), "is synced only up to 0");
        assert_eq!(reads("5", 0), Ok(()));
    }

    #[test]
    fn check_allows_read_that_was_served_before_leader_lost_its_log() {
        let reads = |flushed| {
            let resource = ConfigResource::Topic("orders".into());
            let flush = Record::Config { resource, name: "flush.messages".into(), value: Some("1".into()) };
            let fixture = Fixture::new(INVARIANT).cluster().record(flush).lead(1, 0, 0);
            let fixture = fixture.append(1, 0, 0, 7, AppendOrigin::Leader);
            let fixture = fixture.log(1, LogEvent::Synced { partition: orders(), up_to: Offset(flushed) });
            let mut fixture = fixture.high_watermark(1, 0, 1, &[1], &[1]);
            for id in Vec::from_iter(fixture.ledger.nodes.ids()) {
                fixture.ledger.nodes.node_mut(id).replicas.clear();
            }
            fixture.polled(1, 0, 7).verdict
        };
        assert_eq!(reads(1), Ok(()));
        assert_violation(reads(0), "is synced only up to 0");
    }
}

//! Pure. What a group coordinator may not do by itself:
//!
//! - remove an offset before it has expired;
//! - release a partition that its member still reports as owned.

use super::config_span;
use crate::{
    event::Exchange,
    invariants::{AnyEvent, Failure, Ledger, ObservedEvent},
    ledger::{Entity, Guarantee},
    time::SimTime,
};
use broker_events::ReplicaEvent;
use client::connection::RequestStage;
use collections::SortedMap;
use groups::record::{CurrentAssignmentValue, Record};
use metadata::config::broker_keys;
use protocol::{
    api,
    ids::{BrokerId, Offset, PartitionIndex, TopicPartition, WallMillis},
};
use std::time::Duration;

/// The error from rounding the times of two clocks to milliseconds.
const ROUNDING: Duration = Duration::from_millis(5);

/// The requests and the times from which a coordinator's actions follow.
#[derive(Default)]
pub(super) struct CoordinatorCauses {
    /// A timestamp that a coordinator has taken, and the virtual time at which it did.
    timestamp: Option<(WallMillis, SimTime)>,
    /// The partitions of its logged assignment that each client has reported as owned in its last heartbeat.
    owned: SortedMap<BrokerId, Vec<TopicPartition>>,
}

impl CoordinatorCauses {
    /// Describes what an event changes without a cause.
    pub(super) fn observe(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Option<Failure> {
        match observed.event {
            AnyEvent::Exchange(exchange) if exchange.is(&[api::CONSUMER_GROUP_HEARTBEAT]) => {
                self.released(ledger, observed.broker, exchange)
            }
            AnyEvent::Replica(ReplicaEvent::GroupsWritten {
                partition, leader_epoch, base_offset, records, ..
            }) if ledger.groups.is_latest(*partition, *leader_epoch)
                && !ledger.has_lost(&Entity::Partition(*partition), Guarantee::WholePartition) =>
            {
                let log = (observed.broker, *partition, *base_offset);
                records.iter().find_map(|record| self.expired(ledger, log, record))
            }
            _ => None,
        }
    }

    /// Returns whether a period that began at a coordinator's timestamp is known not to have passed.
    fn is_early(&self, ledger: &Ledger, from: WallMillis, period_ms: u64) -> bool {
        let Some((wall, at)) = self
            .timestamp
            .filter(|_| !ledger.has_lost(&Entity::Cluster, Guarantee::TrueClocks) && !ledger.setup.has_service())
        else {
            return false;
        };
        let period_end = at + config_span(period_ms);
        let shift = Duration::from_millis(from.0.abs_diff(wall.0));
        let due_at = if from >= wall { period_end + shift } else { period_end.saturating_sub(shift) };
        ledger.now + ROUNDING < due_at
    }

    fn expired(
        &mut self,
        ledger: &Ledger,
        (broker, log, end): (BrokerId, TopicPartition, Offset),
        record: &Record,
    ) -> Option<Failure> {
        let Record::Offset { group, topic, partition, value } = record else { return None };
        if let Some(value) = value {
            self.timestamp.get_or_insert((value.committed_at, ledger.now));
            return None;
        }
        // Only tenants delete groups and offsets, and their groups have no members.
        let last = ledger
            .sessions
            .groups
            .get(&**group)
            .and(ledger.contents().logged_offset(broker, log, end, record))?
            .committed?;
        let period_ms = 60_000 * ledger.setup.property_range(broker_keys::OFFSETS_RETENTION_MINUTES).0;
        let is_uncaused = !ledger.metadata.is_of_deleted_topic(last)
            && !ledger.metadata.is_quorum_restored()
            && self.is_early(ledger, last.committed_at, period_ms);
        is_uncaused.then(|| failure!(group(group), "the offset of {group} for {topic}-{partition} expires"))
    }

    /// Records what a heartbeat reports as owned. At its response, describes such a partition that the member has lost.
    fn released(&mut self, ledger: &Ledger, client: BrokerId, exchange: &Exchange) -> Option<Failure> {
        let reported = self.owned.remove(&client);
        let group = exchange.subject().group?;
        let id = exchange.member()?;
        // A member that joins or leaves gives up its partitions.
        if exchange.generation()? <= 0 {
            return None;
        }
        let (.., current) = ledger.groups.assignments(group).rev().find(|(_, member, _)| ***member == *id)?;
        let current = current?;

        if *exchange.stage() == RequestStage::Sent {
            let mut owned = reported_partitions(exchange);
            owned.retain(|tp| holds(current, *tp));
            self.owned.insert(client, owned);
            return None;
        }

        let tp = reported?.into_iter().find(|tp| !holds(current, *tp))?;

        // An error, an abandoned heartbeat or a failover can also take a partition away.
        if exchange.response()?.number("error_code") != 0 || ledger.sessions.member(group, id)?.has_abandoned_heartbeat
        {
            return None;
        }
        let offsets_partition = ledger.metadata.offsets_partition(group)?;
        if ledger.availability().leading_since(exchange.broker, offsets_partition) >= exchange.sent_at {
            return None;
        }
        Some(failure!(group(group), "{group} releases {tp} while {id} owns it"))
    }
}

/// Returns the partitions that a ConsumerGroupHeartbeat reports as owned.
fn reported_partitions(exchange: &Exchange) -> Vec<TopicPartition> {
    let mut reported = Vec::new();
    for topic in exchange.request().structs("topic_partitions") {
        let Some(topic_id) = topic.topic_id() else { continue };
        for index in topic.numbers("partitions") {
            reported.push(TopicPartition { topic_id, partition: PartitionIndex(index as i32) });
        }
    }
    reported
}

/// Returns whether a partition is assigned to a member, or waits for the member to revoke it.
fn holds(current: &CurrentAssignmentValue, tp: TopicPartition) -> bool {
    current.assigned.get(&tp.topic_id).is_some_and(|indexes| indexes.contains(&tp.partition))
        || current.pending_revocation.get(&tp.topic_id).is_some_and(|indexes| indexes.contains(&tp.partition))
}

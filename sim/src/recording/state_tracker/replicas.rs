//! Pure. Follows what each replica reports about its role and its log.
//!
//! The ledger cannot give that, because it leaves out an event that violates an invariant.

use super::{Update, changed_partition, hosts::ended_node};
use crate::{
    event::{
        ClusterEvent,
        observed::{AnyEvent, ObservedEvent},
    },
    recording::cluster_state::{ReplicaRole, ReplicaState, StateChange},
};
use broker::event::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use protocol::ids::{BrokerId, LeaderEpoch, TopicPartition};
use storage::event::LogEvent;

#[derive(Clone, Debug, Default)]
struct Replica {
    state: ReplicaState,
    /// Whether its log is deleted. A replica that only exchanges its log keeps its role.
    is_deleted: bool,
}

/// The replicas of all partitions. The state has only one of a broker's replicas of two topics with the same name.
#[derive(Clone, Debug, Default)]
pub(super) struct ReplicaTracker {
    replicas: SortedMap<(BrokerId, TopicPartition), Replica>,
}

impl ReplicaTracker {
    pub fn observe(&mut self, observed: &ObservedEvent<'_>, update: &mut Update<'_>) {
        if update.record.is_some_and(|record| changed_partition(record).is_none()) {
            for ((broker, tp), replica) in &mut self.replicas {
                if update.ledger.metadata.image.partition(*tp).is_none() && !replica.state.is_of_deleted_topic {
                    replica.write(*broker, *tp, update);
                }
            }
        }
        if let Some(node) = ended_node(observed.event) {
            self.change_all(node, update, |replica| replica.state.role = None);
        }
        if let AnyEvent::Simulator(ClusterEvent::DiskReplaced { broker }) = observed.event {
            self.change_all(*broker, update, |replica| *replica = Replica::default());
        }

        let Some(tp) = observed.event.replica_partition() else { return };
        let key = (observed.broker, tp);
        if let AnyEvent::Log(LogEvent::Opened { .. }) = observed.event {
            self.replicas.entry(key).or_default();
        }
        let Some(replica) = self.replicas.get_mut(&key) else { return };
        match observed.event {
            AnyEvent::Log(event) => replica.log_event(event),
            AnyEvent::Replica(event) => replica.replica_event(event),
            _ => return,
        }
        replica.write(observed.broker, tp, update);
        if replica.is_gone() {
            self.replicas.remove(&key);
        }
    }

    fn change_all(&mut self, node: i32, update: &mut Update<'_>, change: fn(&mut Replica)) {
        for ((broker, tp), replica) in &mut self.replicas {
            if broker.0 == node {
                change(replica);
                replica.write(*broker, *tp, update);
            }
        }
    }
}

fn ids(brokers: &SortedSet<BrokerId>) -> Vec<i32> {
    brokers.iter().map(|id| id.0).collect()
}

impl Replica {
    fn is_gone(&self) -> bool {
        self.is_deleted && self.state.role.is_none()
    }

    /// A replica keeps its high watermark within its log, without reporting that.
    fn log_event(&mut self, event: &LogEvent) {
        let ReplicaState { role, log_end_offset: end, high_watermark, .. } = &mut self.state;
        match *event {
            LogEvent::Deleted { .. } => self.is_deleted = true,
            LogEvent::Opened { log_end_offset, .. } => {
                self.is_deleted = false;
                *end = Some(log_end_offset.0);
                *high_watermark = high_watermark.filter(|_| role.is_some()).min(*end);
            }
            LogEvent::Appended { last_offset, .. } => *end = Some(last_offset.0 + 1),
            LogEvent::Truncated { to, .. } => {
                *end = Some(to.0);
                *high_watermark = (*high_watermark).min(*end);
            }
            LogEvent::Restarted { at, .. } => {
                *end = Some(at.0);
                *high_watermark = high_watermark.and(*end);
            }
            LogEvent::StartAdvanced { to, .. } => *high_watermark = high_watermark.map(|mark| mark.max(to.0)),
            _ => {}
        }
    }

    fn replica_event(&mut self, event: &ReplicaEvent) {
        let state = &mut self.state;
        let leader = |epoch: &LeaderEpoch, isr, proposed: Option<&SortedSet<BrokerId>>| {
            Some(ReplicaRole::Leader { leader_epoch: epoch.0, isr: ids(isr), proposed_isr: proposed.map(ids) })
        };
        match event {
            ReplicaEvent::BecameLeader { leader_epoch, isr, high_watermark, .. } => {
                state.role = leader(leader_epoch, isr, None);
                state.high_watermark = Some(high_watermark.0);
            }
            ReplicaEvent::BecameFollower { leader_epoch, leader, log_end_offset, high_watermark, .. } => {
                state.role =
                    Some(ReplicaRole::Follower { leader_epoch: leader_epoch.0, leader: leader.map(|id| id.0) });
                state.log_end_offset = Some(log_end_offset.0);
                state.high_watermark = Some(high_watermark.0);
            }
            ReplicaEvent::HighWatermark { high_watermark, log_end_offset, isr: reported, .. } => {
                state.log_end_offset = Some(log_end_offset.0);
                state.high_watermark = Some(high_watermark.0);
                if let Some(ReplicaRole::Leader { isr, .. }) = &mut state.role {
                    *isr = ids(reported);
                }
            }
            ReplicaEvent::IsrProposed { leader_epoch, isr, proposed, .. } => {
                state.role = leader(leader_epoch, isr, Some(proposed));
            }
            ReplicaEvent::IsrCommitted { leader_epoch, isr, .. } => state.role = leader(leader_epoch, isr, None),
            ReplicaEvent::Stopped { .. } => state.role = None,
            _ => {}
        }
    }

    fn write(&mut self, broker: BrokerId, tp: TopicPartition, update: &mut Update<'_>) {
        self.state.is_of_deleted_topic = update.ledger.metadata.image.topic(tp.topic_id).is_none();
        let label = update.names.partition(tp);
        let new = &self.state;
        let known = update.state.partitions.get(&label).and_then(|partition| partition.replicas.get(&broker.0));
        let has_same_role =
            known.is_some_and(|it| it.role == new.role && it.is_of_deleted_topic == new.is_of_deleted_topic);
        update.set(if has_same_role && !self.is_gone() {
            StateChange::ReplicaOffsets(label, broker.0, new.log_end_offset, new.high_watermark)
        } else {
            StateChange::Replica(label, broker.0, (!self.is_gone()).then(|| Box::new(new.clone())))
        });
    }
}

//! Pure. Finds the fault whose end ended an outage, which need not be the one that began it.
//!
//! A clean restart costs a tenth of a second. If it hands the partition to a broker that the clients cannot reach, the
//! outage starts with the restart, but the broken network decides how long it lasts.
//!
//! A fault that merely ends at the same time is no cause, so it must also have hit a host that the client needed.

use super::{Explainer, REACTION_TIME};
use crate::{
    event::FIRST_CLIENT,
    recording::causes::{FaultSpan, Leadership},
    time::SimTime,
};
use protocol::ids::TopicPartition;
use scenario::{Workload, fault::TargetKind};
use std::ops::Range;

/// Returns whether the fault hit the broker that led the partition at the end of the outage.
fn hits_last_leader(fault: &FaultSpan, changes: &[Leadership]) -> bool {
    let leader = changes.last().and_then(|state| state.leader);
    leader.is_some_and(|leader| fault.nodes.contains(&leader.0))
}

impl Explainer<'_> {
    /// Returns the fault whose end ended an outage. `changes` are the partition's states during it.
    pub(super) fn ending_fault(
        &self,
        tp: TopicPartition,
        changes: &[Leadership],
        is_write: bool,
        outage: Range<SimTime>,
    ) -> Option<&FaultSpan> {
        let mut candidates = Vec::new();
        for fault in self.causes.faults.values() {
            if !fault.kind.spec().has_duration || fault.to <= outage.start || fault.to > outage.end {
                continue;
            }
            let hits_leader = hits_last_leader(fault, changes);

            // TCP doubles its pauses, so a connection can stay silent for as long again as it was cut.
            let mut reaction_time = REACTION_TIME;
            if hits_leader && fault.kind.effects().network.blocks_links() {
                reaction_time = reaction_time.max(fault.to - fault.from.max(outage.start));
            }
            let was_needed = hits_leader
                || self.hits_needed_follower(fault, tp, changes)
                || self.hits_needed_quorum(fault, changes)
                || self.hits_clients(fault, tp, is_write);
            if was_needed && fault.to + reaction_time >= outage.end {
                candidates.push(fault);
            }
        }
        candidates.into_iter().max_by_key(|fault| (fault.to, hits_last_leader(fault, changes)))
    }

    /// Returns whether the fault hit a replica, and the outage did not end with a failover or a shrinking ISR.
    fn hits_needed_follower(&self, fault: &FaultSpan, tp: TopicPartition, changes: &[Leadership]) -> bool {
        let Some(state) = self.ledger.metadata.image.partition(tp) else { return false };
        let hits_replica = state.replicas.iter().any(|id| fault.nodes.contains(&id.0));
        let has_done_without = match changes {
            [.., before, last] => last.in_sync <= before.in_sync,
            _ => false,
        };
        hits_replica && !has_done_without
    }

    /// Returns whether half of the controllers had a fault until this one ended, and the partition changed afterwards.
    fn hits_needed_quorum(&self, fault: &FaultSpan, changes: &[Leadership]) -> bool {
        let voters = self.scenario.cluster.initial_voters();
        let mut healthy = voters.clone();
        for other in self.causes.faults.values().filter(|other| other.from < fault.to && other.to >= fault.to) {
            healthy.retain(|id| !other.nodes.contains(id));
        }
        2 * healthy.len() <= voters.len()
            && voters.iter().any(|id| fault.nodes.contains(id))
            && changes.last().is_some_and(|state| state.at >= fault.to)
    }

    /// Returns whether the fault hit a client of the topic, or a broker that such a client needs besides the leader.
    fn hits_clients(&self, fault: &FaultSpan, tp: TopicPartition, is_write: bool) -> bool {
        let Some(topic) = self.ledger.metadata.image.topic(tp.topic_id) else { return false };
        let may_hit_client = matches!(fault.kind.target(), TargetKind::Client | TargetKind::Messages);
        for (host, workload) in (FIRST_CLIENT + 1..).zip(self.scenario.clients()) {
            let has_role = if is_write { workload.kind().produces() } else { workload.kind().consumes() };
            if !has_role || *workload.topic() != *topic.name {
                continue;
            }
            let hits_broker = self.needed_brokers(workload).iter().any(|id| fault.nodes.contains(id));
            if hits_broker || (may_hit_client && fault.nodes.contains(&host)) {
                return true;
            }
        }
        false
    }

    /// Returns the bootstrap brokers that a workload names, and the coordinator of its group.
    fn needed_brokers(&self, workload: &Workload) -> Vec<i32> {
        let mut brokers = workload.settings().bootstrap.clone();
        if workload.kind().joins_group()
            && let Some(offsets) = self.ledger.metadata.offsets_partition(&workload.group())
            && let Some(coordinator) = self.ledger.metadata.image.partition(offsets).and_then(|state| state.leader)
        {
            brokers.push(coordinator.0);
        }
        brokers
    }

    /// Names the [`Self::ending_fault`] of an outage that something else began.
    pub(super) fn describe_ending(&self, fault: &FaultSpan, changes: &[Leadership]) -> String {
        let from = self.time(fault.from);
        let to = self.time(fault.to);
        let ending = format!("outage lasted until the fault from {from} ended at {to}: {}.", fault.what);
        match changes.last() {
            Some(Leadership { leader: Some(leader), .. }) if hits_last_leader(fault, changes) => {
                format!("Broker {leader} was then the leader, and the {ending}")
            }
            _ => format!("The {ending}"),
        }
    }
}

//! Pure. Nothing that costs clients time or state happens without a request, a timeout or a fault that explains it.
//!
//! - A topic stays until an admin request deletes it. Two reference models cover its replicas and its configs.
//! - A broker stays unfenced, a follower stays in the ISR, and a leader makes way only for the preferred one.
//! - [`coordinators`] has the rules for groups.
//! - A producer without idempotence writes a record twice only after a request has failed. `errors_are_justified`
//!   requires a cause for that failure, and for the removal of a member and the rebalance of a classic group.
//!
//! Causes are matched loosely. A pending DeleteTopics request explains the deletion of any topic. With the `tenant`
//! workload or a user's service, all deletions count as requested. A heavy load explains any fencing, and a
//! broker that has ever had a fault may be removed from an ISR by the controller.

mod coordinators;

use super::config_span;
use crate::{
    event::{ClientEvent, ClusterEvent, Exchange},
    invariants::{AnyEvent, Check, EventKind, Failure, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Slack,
    time::SimTime,
};
use broker_events::ReplicaEvent;
use client::connection::RequestStage;
use collections::{SortedMap, SortedSet};
use metadata::{config::broker_keys, event::ControllerEvent, image::Image, record::Record};
use protocol::{
    api,
    error_code::ErrorCode,
    ids::{BrokerId, TopicPartition},
};

/// Detects changes of the cluster that nothing has asked for.
pub const INVARIANT: Invariant = Invariant {
    name: "changes_have_causes",
    description: "nothing is deleted, fenced, removed or duplicated without a request, a timeout or a fault",
    ..Invariant::stateful::<ChangesHaveCauses>(&[
        EventKind::Replica,
        EventKind::Fetch,
        EventKind::Controller,
        EventKind::Client,
        EventKind::Simulator,
        EventKind::Tenant,
        EventKind::Exchange,
    ])
};

#[derive(Default)]
struct ChangesHaveCauses {
    coordinators: coordinators::CoordinatorCauses,
    /// The number of DeleteTopics requests that may still take effect.
    undecided_deletions: u32,
    /// Whether a tenant has sent a request. These are no exchanges.
    has_tenants: bool,
    /// Whether the simulator has begun to stop nodes, at the end of the run.
    is_ending: bool,
    /// When a request last timed out, or a Produce request got an error.
    failed_at: SimTime,
    /// The time of each follower's last fetch from a leader, if it was at the end of the log.
    caught_up: SortedMap<(BrokerId, TopicPartition, BrokerId), Option<SimTime>>,
    /// The brokers that a leader or the controller has ever found too slow.
    suspected: SortedSet<BrokerId>,
}

impl ChangesHaveCauses {
    fn on_exchange(&mut self, ledger: &Ledger, exchange: &Exchange) {
        let has_error = |is: fn(ErrorCode) -> bool| exchange.answers().iter().any(|entry| is(entry.error()));
        let is_unknown = |code| matches!(code, ErrorCode::RequestTimedOut | ErrorCode::NotController);
        match exchange.stage() {
            RequestStage::TimedOut => self.failed_at = ledger.now,
            _ if exchange.is(&[api::PRODUCE]) && has_error(|code| !code.is_none()) => self.failed_at = ledger.now,
            _ if !exchange.is(&[api::DELETE_TOPICS]) || has_error(is_unknown) => {}
            RequestStage::Sent => self.undecided_deletions += 1,
            RequestStage::Answered(_) => self.undecided_deletions -= 1,
        }
    }

    /// Describes what a metadata record changes without a cause.
    fn uncaused(&self, ledger: &Ledger, record: &Record, before: &Image) -> Option<Failure> {
        let tp = match record {
            Record::RemoveTopic { topic_id } => {
                let is_requested = self.has_tenants || ledger.setup.has_service() || self.undecided_deletions > 0;
                return (!is_requested).then(|| failure!(Cluster, "topic {topic_id} is deleted"));
            }
            Record::PartitionChange { topic_id, partition, .. } => {
                TopicPartition { topic_id: *topic_id, partition: *partition }
            }
            _ => return None,
        };
        let old = before.partition(tp)?;
        let new = ledger.metadata.image.partition(tp)?;
        if self.is_ending || ledger.metadata.is_quorum_restored() || old.unclean_leader(record).is_some() {
            return None;
        }
        let is_healthy = |id: &BrokerId| {
            !self.suspected.contains(id) && ledger.undisturbed(SimTime::START).on(&[*id]).since == SimTime::START
        };
        if let Some(id) = old.isr.iter().find(|id| new.replicas.contains(id) && !new.isr.contains(id) && is_healthy(id))
        {
            return Some(failure!(Replica(*id, tp), "{tp}: the controller removes broker {id} from the ISR"));
        }
        let deposed = old.leader.filter(|id| new.leader != Some(*id) && new.isr.contains(id))?;
        let is_balancing = new.leader == new.preferred_leader();
        (!is_balancing && !ledger.corruption.was_corrupt(deposed, tp))
            .then(|| failure!(Replica(deposed, tp), "{tp}: broker {deposed} loses its leadership"))
    }

    fn may_fence(&self, ledger: &Ledger, broker: BrokerId) -> bool {
        let (shortest, longest) = ledger.setup.property_range(broker_keys::BROKER_SESSION_TIMEOUT_MS.in_millis());
        // `buggify!` can triple the interval between two heartbeats.
        let silence = 3 * ledger.setup.property_range(broker_keys::BROKER_HEARTBEAT_INTERVAL_MS).1
            + 2 * ledger.slack(Slack::Round);
        let undisturbed = ledger.undisturbed(SimTime::START).with_quorum(&[broker], BrokerId::NONE);
        self.is_ending
            || ledger.setup.has_heavy_load
            || silence >= config_span(shortest)
            || undisturbed.exceeds(config_span(longest)).is_none()
    }

    /// A follower that was at the end of the log falls behind only if something has kept it from fetching again.
    fn may_shrink(&self, ledger: &Ledger, (leader, tp, follower): (BrokerId, TopicPartition, BrokerId)) -> bool {
        let (shortest, longest) = ledger.setup.property_range(broker_keys::REPLICA_LAG_TIME_MAX_MS.in_millis());
        let Some(Some(caught_up_at)) = self.caught_up.get(&(leader, tp, follower)) else { return true };
        let silence =
            ledger.setup.property_range(broker_keys::REPLICA_FETCH_WAIT_MAX_MS).1 + ledger.slack(Slack::Round);
        let undisturbed = ledger.undisturbed(SimTime::START).on(&[leader, follower]);
        let steady = undisturbed.with_quorum(&[leader, follower], BrokerId::NONE).with_same_metadata();
        self.is_ending
            || ledger.setup.has_heavy_load
            || [leader, follower].iter().any(|id| ledger.availability().may_have_been_damaged(*id, tp))
            || silence >= config_span(shortest)
            || steady.exceeds(2 * config_span(longest)).is_none()
            || undisturbed.since >= *caught_up_at
    }

    /// Describes what an event changes without a cause.
    fn observe(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Option<Failure> {
        let node = observed.broker;
        match observed.event {
            AnyEvent::Exchange(exchange) => self.on_exchange(ledger, exchange),
            AnyEvent::Tenant(_) => self.has_tenants = true,
            AnyEvent::Simulator(ClusterEvent::Operation(action)) => self.is_ending |= action.ends_run(),
            AnyEvent::Controller(ControllerEvent::BrokerDead { broker_id, .. }) => {
                self.suspected.insert(*broker_id);
                return (!self.may_fence(ledger, *broker_id))
                    .then(|| failure!(Node(*broker_id), "broker {broker_id} is fenced"));
            }
            AnyEvent::Replica(ReplicaEvent::FollowerFetched { partition, follower, fetch_offset, .. }) => {
                let is_at_end = *fetch_offset >= ledger.nodes.replica(node, *partition)?.log_end_offset;
                self.caught_up.insert((node, *partition, *follower), is_at_end.then_some(ledger.now));
            }
            AnyEvent::Replica(ReplicaEvent::IsrProposed { partition, isr, proposed, .. }) => {
                self.suspected.extend(isr.difference(proposed).copied());
                let removed = isr.difference(proposed).find(|id| !self.may_shrink(ledger, (node, *partition, **id)))?;
                return Some(failure!(
                    Replica(*removed, *partition),
                    "{partition}: leader {node} removes follower {removed} from the ISR"
                ));
            }
            AnyEvent::Client(ClientEvent::Polled { from, offset, tag, .. }) => {
                let sent =
                    ledger.sent.get(*tag).filter(|sent| !sent.safe && sent.offset.is_some_and(|at| at != *offset))?;
                let is_retried = ledger.undisturbed(self.failed_at).everywhere().since >= sent.sent_at;
                return (!is_retried)
                    .then(|| failure!(offset(from.by_id(), *offset), "record {tag} is written to {from} twice"));
            }
            _ => {}
        }
        ledger.metadata.new_record.as_ref().and_then(|(_, record, before)| self.uncaused(ledger, record, before))
    }
}

impl Check for ChangesHaveCauses {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let change = self.observe(ledger, observed).or_else(|| self.coordinators.observe(ledger, observed));
        change.map_or(Ok(()), |change| Err(Failure { message: change.message + ", which nothing justifies", ..change }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::OperatorAction;
    use crate::invariants::fixture::{Fixture, assert_violation, in_sync, named_partition, orders, tag};

    fn cluster() -> Fixture {
        let mut fixture = Fixture::new(INVARIANT).cluster();
        fixture.ledger.setup.untagged_topics = Some(SortedSet::new());
        fixture
    }

    #[test]
    fn check_fails_when_metadata_changes_without_request_or_fault() {
        assert_violation(cluster().record(Record::RemoveTopic { topic_id: orders().topic_id }).verdict, "is deleted");
        assert_violation(cluster().record(in_sync(&[1, 2])).verdict, "the controller removes broker 3 from the ISR");
        let crashed = cluster().inject(ClusterEvent::Crashed { broker: 3, power: false });
        assert_eq!(crashed.record(in_sync(&[1, 2])).verdict, Ok(()));
    }

    #[test]
    fn check_allows_smaller_isr_after_end_of_run_but_not_after_other_operation() {
        let after = |action| cluster().inject(ClusterEvent::Operation(action)).record(in_sync(&[1, 2])).verdict;
        assert_eq!(after(OperatorAction::KillSpareNode(3)), Ok(()));
        assert_eq!(after(OperatorAction::StopAllNodes), Ok(()));
        let other = OperatorAction::Other { verb: "stop", object: "a reassignment".into() };
        assert_violation(after(other), "the controller removes broker 3 from the ISR");
    }

    #[test]
    fn check_fails_when_record_is_duplicated_without_failure() {
        let sent = ClientEvent::SendInvoked { to: named_partition(), tag: tag(0), safe: false, keyed: None };
        assert_violation(
            cluster().client(sent).polled(0, 0, 1).polled(0, 1, 1).verdict,
            "is written to orders-0 twice",
        );
    }

    #[test]
    fn check_fails_when_leader_changes_without_request() {
        let mut change = in_sync(&[1, 2, 3]);
        if let Record::PartitionChange { leader, .. } = &mut change {
            *leader = Some(Some(BrokerId(2)));
        }
        assert_violation(cluster().record(change).verdict, "broker 1 loses its leadership");
    }
}

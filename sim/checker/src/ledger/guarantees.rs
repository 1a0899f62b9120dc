//! Pure. Tracks which partitions have Kafka's durability guarantee.
//!
//! A scripted fault is never withheld, so it may exceed what a partition tolerates (KIP-966), and a configuration may
//! permit an unclean election. The partition is then *exposed* until all its replicas are in sync again: a leader may
//! start without committed records. Exposure alone relaxes no check of safety; `losses.rs` tracks what was lost.

use crate::time::SimTime;
use collections::{SortedMap, SortedSet};
use metadata::image::Image;
use protocol::ids::TopicPartition;
use protocol::topic_name::OFFSETS_TOPIC;
use std::time::Duration;

/// How long after it was sent an operator's request may still reach the controller.
const REQUEST_DELAY_MAX: Duration = Duration::from_secs(21);

/// The partitions that are exposed, or have been.
#[derive(Default)]
pub struct Guarantees {
    /// The partitions that may lose committed records now.
    exposed: SortedSet<TopicPartition>,
    /// The partitions that have been exposed at any time.
    unguaranteed: SortedSet<TopicPartition>,
    /// The partitions for which an operator requested, or the configuration permits, an unclean election, until
    /// they are no longer exposed. Each has the time of the request.
    unclean_requests: SortedMap<TopicPartition, SimTime>,
    /// The partitions that are exposed although the budget has withheld every fault that they could not tolerate.
    given_up: SortedSet<TopicPartition>,
    /// The partitions of which a shared machine has lost unsynced records, until all their replicas are in sync again.
    on_other_machine: SortedSet<TopicPartition>,
}

impl Guarantees {
    /// Returns whether the partition may lose committed records now.
    pub fn is_exposed(&self, tp: TopicPartition) -> bool {
        self.exposed.contains(&tp)
    }

    /// Returns whether the partition has never been exposed.
    pub fn is_durable(&self, tp: TopicPartition) -> bool {
        !self.unguaranteed.contains(&tp)
    }

    /// Returns whether no partition has ever been exposed.
    pub fn is_all_durable(&self) -> bool {
        self.unguaranteed.is_empty()
    }

    /// Returns whether no partition of `__consumer_offsets` has ever been exposed.
    pub fn are_offsets_durable(&self, image: &Image) -> bool {
        let offsets = image.topic_by_name(OFFSETS_TOPIC);
        offsets.is_none_or(|topic| self.unguaranteed.iter().all(|tp| tp.topic_id != topic.id))
    }

    /// Returns whether an exposed partition has no leader, and so may wait for an operator.
    pub fn may_need_operator(&self, image: &Image) -> bool {
        self.exposed.iter().any(|tp| image.partition(*tp).is_some_and(|state| state.leader.is_none()))
    }

    /// Returns the partitions that a budget could not protect: their operator has lowered `min.insync.replicas` below what
    /// the faults until then required, or the copy on another machine has failed right after a power loss.
    pub fn given_up(&self) -> &SortedSet<TopicPartition> {
        &self.given_up
    }

    /// Returns the names of the partitions that have lost their durability guarantee, and still exist.
    pub fn unguaranteed_partitions(&self, image: &Image) -> Vec<String> {
        let name = |tp: &TopicPartition| Some(format!("{}-{}", image.topic(tp.topic_id)?.name, tp.partition));
        self.unguaranteed.iter().filter_map(name).collect()
    }

    pub(super) fn expose(&mut self, tp: TopicPartition) {
        self.exposed.insert(tp);
        self.unguaranteed.insert(tp);
    }

    /// Exposes a partition that a budget could not protect.
    pub(super) fn give_up(&mut self, tp: TopicPartition) {
        self.expose(tp);
        self.given_up.insert(tp);
    }

    pub(super) fn rely_on_other_machine(&mut self, tp: TopicPartition) {
        self.on_other_machine.insert(tp);
    }

    pub(super) fn relies_on_other_machine(&self, tp: TopicPartition) -> bool {
        self.on_other_machine.contains(&tp)
    }

    pub(super) fn end_exposure(&mut self, tp: TopicPartition) {
        self.on_other_machine.remove(&tp);
        self.exposed.remove(&tp);
        self.unclean_requests.remove(&tp);
    }

    /// Returns whether an operator has asked for an unclean election that may still take place.
    pub fn has_unclean_request(&self, tp: TopicPartition) -> bool {
        self.unclean_requests.contains_key(&tp)
    }

    pub(super) fn request_unclean_election(&mut self, tp: TopicPartition, now: SimTime) {
        self.unclean_requests.insert(tp, now);
    }

    /// Records that a partition has lost its leader. An old request, which found it with a leader, was rejected.
    pub(super) fn leader_lost(&mut self, tp: TopicPartition, now: SimTime) {
        let is_old = self.unclean_requests.get(&tp).is_some_and(|at| now > *at + REQUEST_DELAY_MAX);
        if is_old && !self.is_exposed(tp) {
            self.unclean_requests.remove(&tp);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        event::{Budget, ClusterEvent},
        invariants::fixture::{Fixture, in_sync, orders},
    };
    use storage::event::AppendOrigin;

    /// Returns whether a partition with three replicas and `min.insync.replicas=2` keeps its guarantee.
    fn stays_durable(budget: Budget, faults: &[ClusterEvent]) -> bool {
        let fixture = Fixture::default().cluster().lead(1, 1, 0);
        let fixture = fixture.inject(ClusterEvent::Built { controllers: 3, budget, replica_lag_ms: 2_000 });
        let fixture =
            [1, 2, 3].into_iter().fold(fixture, |fixture, id| fixture.append(id, 0, 1, 7, AppendOrigin::Leader));
        let fixture = fixture.high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]);
        faults.iter().cloned().fold(fixture, Fixture::inject).ledger.guarantees.is_durable(orders())
    }

    #[test]
    fn partition_is_exposed_until_all_replicas_are_in_sync_again() {
        let exposed = || Fixture::default().cluster().elect_uncleanly(2, 1, 0);
        assert!(exposed().record(in_sync(&[2, 3])).ledger.guarantees.is_exposed(orders()));
        assert!(!exposed().record(in_sync(&[1, 2, 3])).ledger.guarantees.is_exposed(orders()));
    }

    #[test]
    fn partition_loses_guarantee_only_when_scripted_faults_exceed_its_tolerance() {
        let [kill, power_loss] = [false, true].map(|power| move |broker| ClusterEvent::Crashed { broker, power });
        assert!(stays_durable(Budget::Beyond, &[kill(1), kill(2), kill(3)]), "the page caches survive");
        assert!(stays_durable(Budget::Beyond, &[power_loss(1)]));
        assert!(!stays_durable(Budget::Beyond, &[power_loss(1), power_loss(2)]));
        assert!(!stays_durable(Budget::Beyond, &[kill(1), ClusterEvent::DiskReplaced { broker: 2 }]));
        assert!(stays_durable(Budget::Within, &[power_loss(1), power_loss(2)]), "the budget answers for its faults");
    }
}

//! Pure. After all replicas of a tiered partition were down, their logs may be older than the object store. So no leader
//! appends a record until one has compared its log with the store, unless an operator has allowed that.
//!
//! `scenarios/tiering/rolling-restart-during-outage.toml` checks the opposite: a partition that has always had a leader
//! accepts writes without the store.

use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
};
use broker_events::{ReplicaEvent, TierEvent};
use collections::{SortedMap, SortedSet};
use metadata::config::broker_keys;
use metadata::config::effective::{ConfigLayers, broker_value};
use protocol::ids::{BrokerId, TopicPartition};
use storage::event::{AppendOrigin, LogEvent};

/// Detects appends that precede the first look at the store.
pub const INVARIANT: Invariant = Invariant {
    name: "restarted_leaders_read_store",
    description: "after all replicas were down, a tiered partition accepts no write before a leader has read the store",
    ..Invariant::stateful::<RestartedLeadersReadStore>(&[
        EventKind::Simulator,
        EventKind::Tier,
        EventKind::Log,
        EventKind::Replica,
    ])
};

#[derive(Default)]
struct RestartedLeadersReadStore {
    /// The replicas that have started while their partition had no leader.
    restarted: SortedMap<TopicPartition, SortedSet<BrokerId>>,
    /// The tiered partitions whose store no leader has read since all their replicas were down.
    unread: SortedSet<TopicPartition>,
}

fn may_write_without_store(ledger: &Ledger, broker: BrokerId) -> bool {
    ledger.setup.node_properties.get(&broker).is_some_and(|properties| {
        let layers = ConfigLayers::for_broker(&ledger.metadata.image, properties, Some(broker));
        broker_value(&layers, broker_keys::GREGOR_REMOTE_LOG_WRITE_WITHOUT_STORE_ENABLE)
    })
}

impl Check for RestartedLeadersReadStore {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        self.unread.retain(|tp| ledger.is_tiered(*tp));
        match observed.event {
            AnyEvent::Simulator(ClusterEvent::Started { broker }) => {
                let started = BrokerId(*broker);
                for (tp, state) in ledger.metadata.image.partitions() {
                    if state.leader.is_none() && state.replicas.contains(&started) {
                        self.restarted.entry(tp).or_default().insert(started);
                    }
                }
            }
            AnyEvent::Replica(ReplicaEvent::BecameLeader { partition: tp, .. }) => {
                let restarted = self.restarted.remove(tp).unwrap_or_default();
                let was_down = |id| restarted.contains(id) || ledger.nodes.get(*id).is_none_or(|node| !node.running);
                let state = ledger.metadata.image.partition(*tp).filter(|_| ledger.is_tiered(*tp));
                if state.is_some_and(|state| state.replicas.iter().all(was_down)) {
                    self.unread.insert(*tp);
                }
            }
            AnyEvent::Tier(TierEvent { partition, awaits_store: false, .. }) => {
                self.restarted.remove(partition);
                self.unread.remove(partition);
            }
            AnyEvent::Log(LogEvent::Appended { partition: tp, origin: AppendOrigin::Leader, base_offset, .. }) => {
                let broker = observed.broker;
                if self.unread.remove(tp) && !may_write_without_store(ledger, broker) {
                    return fail!(
                        Replica(broker, *tp),
                        "{tp}: broker {broker} appends offset {base_offset}, but no leader has read the object store \
                         since all replicas were down"
                    );
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, leaderless, orders};

    /// Restarts these brokers while the partition has no leader.
    fn restarted(brokers: &[i32]) -> Fixture {
        let mut fixture = Fixture::new(INVARIANT).tiered().record(leaderless());
        for &broker in brokers {
            fixture = fixture.observe(broker, AnyEvent::Simulator(&ClusterEvent::Stopped { broker }));
            fixture = fixture.observe(broker, AnyEvent::Simulator(&ClusterEvent::Started { broker }));
        }
        fixture
    }

    fn append(fixture: Fixture) -> Result<(), String> {
        fixture.lead(1, 1, 1).append(1, 1, 1, 7, AppendOrigin::Leader).verdict
    }

    #[test]
    fn leader_must_read_store_only_when_all_replicas_were_down() {
        assert_eq!(append(restarted(&[1, 2])), Ok(()));
        assert_violation(append(restarted(&[1, 2, 3])), "no leader has read the object store");

        let compared = TierEvent { partition: orders(), log_start_offset: None, tier: None, awaits_store: false };
        assert_eq!(append(restarted(&[1, 2, 3]).observe(1, AnyEvent::Tier(&compared))), Ok(()));
    }
}

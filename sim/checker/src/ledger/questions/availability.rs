//! Pure. Since when has a partition, or the quorum, been able to serve? The deadlines of the liveness invariants count
//! from these times, and an error after them needs another cause.

use crate::{
    ledger::Ledger,
    time::{SECOND, SimTime},
};
use metadata::{config::broker_keys, image::Image, record::LeaderRecoveryState};
use protocol::ids::{BrokerId, TopicPartition};

/// Combines the disturbances of a run with the roles of its nodes.
#[derive(Clone, Copy)]
pub struct Availability<'a> {
    pub(super) ledger: &'a Ledger,
}

impl<'a> Availability<'a> {
    /// Returns the active controller, if there is one.
    pub fn active_controller(self) -> Option<BrokerId> {
        self.ledger.health.active_controller.map(|(controller, _)| controller)
    }

    /// Returns the image that a broker had published at the time `at`, if it had one that is still kept.
    pub fn image_when(self, broker: BrokerId, at: SimTime) -> Option<&'a Image> {
        self.ledger.metadata.image_at(self.ledger.health.published_at(broker, at)?)
    }

    /// Returns whether, at some time since `from`, no controller may have answered a broker for its session timeout.
    /// This is slow.
    pub fn may_lack_controller(self, broker: BrokerId, from: SimTime) -> bool {
        let health = &self.ledger.health;
        let Some((_, active_since)) = health.active_controller else { return true };
        let nodes: Vec<BrokerId> = health.voters.iter().copied().chain([broker]).collect();
        let reachable_since = health.undisturbed_since(&nodes).max(health.injects_until).max(active_since);
        let session_timeout = health.timeout(broker_keys::BROKER_SESSION_TIMEOUT_MS);
        reachable_since >= from.saturating_sub(session_timeout) || self.ledger.setup.has_heavy_load
    }

    /// Returns whether a running broker is cut off from all controllers, and had been for longer than its session timeout
    /// at the time `at`. One that is a controller itself may still answer its own heartbeats.
    pub fn surely_lacks_controller(self, broker: BrokerId, at: SimTime) -> bool {
        let health = &self.ledger.health;
        let silent_since = health.silent_since(broker);
        silent_since < at
            && health.running_since(broker) <= silent_since
            && !health.voters.contains(&broker)
            && silent_since + health.timeout(broker_keys::BROKER_SESSION_TIMEOUT_MS) + SECOND < at
    }

    /// Returns whether a partition has a coordinator that its leader has not loaded in the current leader epoch.
    pub fn is_coordinator_loading(self, tp: TopicPartition) -> bool {
        let ledger = self.ledger;
        let Some(state) = ledger.metadata.image.partition(tp) else { return false };
        ledger.metadata.has_coordinator(tp)
            && state.leader.is_some_and(|leader| ledger.health.loaded.get(&(leader, tp)) != Some(&state.leader_epoch))
    }

    /// Returns the time since which an undisturbed broker has led a partition in its current leader epoch, with its
    /// coordinator loaded if it has one, or [`SimTime::NEVER`].
    pub fn leading_since(self, broker: BrokerId, tp: TopicPartition) -> SimTime {
        let ledger = self.ledger;
        let leads = ledger.metadata.image.partition(tp).is_some_and(|state| {
            state.leader == Some(broker)
                && state.leader_recovery_state == LeaderRecoveryState::Recovered
                && ledger.nodes.replica(broker, tp).is_some_and(|replica| replica.leading == Some(state.leader_epoch))
                && !self.is_coordinator_loading(tp)
        });
        if leads {
            ledger.health.role_changed_at(broker, tp).max(self.intact_since(broker, tp))
        } else {
            SimTime::NEVER
        }
    }

    /// Returns the time since which a replica has had no damage and its broker no disturbance, or [`SimTime::NEVER`].
    pub fn intact_since(self, broker: BrokerId, tp: TopicPartition) -> SimTime {
        let ledger = self.ledger;
        if ledger.corruption.is_corrupt(broker, tp) || ledger.replication().has_permanent_loss(tp) {
            return SimTime::NEVER;
        }
        let repaired_at = ledger.health.repaired_at.get(&(broker, tp)).copied().unwrap_or(SimTime::START);
        repaired_at.max(ledger.health.undisturbed_since(&[broker]))
    }

    /// Returns whether a fault may have damaged a replica's files at any time.
    pub fn may_have_been_damaged(self, broker: BrokerId, tp: TopicPartition) -> bool {
        self.ledger.corruption.was_corrupt(broker, tp) || self.ledger.health.has_corrupt_files(broker)
    }

    /// Returns since when a partition's leader and ISR have been able to commit records, or [`SimTime::NEVER`].
    pub fn committing_since(self, tp: TopicPartition) -> SimTime {
        let ledger = self.ledger;
        let isr = ledger.metadata.image.partition(tp).map(|state| &state.isr[..]).unwrap_or_default();
        // A follower whose log is read-only holds back the high watermark, until it is repaired or leaves the ISR.
        let appends_since = |id: &BrokerId| match ledger.nodes.replica(*id, tp) {
            Some(replica) if !replica.damaged.is_empty() => SimTime::NEVER,
            // So does one that has restarted, until the session of its former process ends and lets it register.
            _ if !ledger.replication().is_current(*id) => SimTime::NEVER,
            _ => ledger.health.repaired_at.get(&(*id, tp)).copied().unwrap_or(SimTime::START),
        };
        let since = isr.iter().map(appends_since).fold(self.writable_since(tp), SimTime::max);
        since.max(ledger.health.undisturbed_since(isr)).max(self.waits_for_joining_until(tp))
    }

    /// Returns the time until which a disturbed or throttled follower outside the ISR may hold back the high watermark.
    /// A leader waits for an unfenced one that has recently caught up (`Partition.shouldWaitForReplicaToJoinIsr`).
    fn waits_for_joining_until(self, tp: TopicPartition) -> SimTime {
        let ledger = self.ledger;
        let Some((state, leader)) = ledger.metadata.image.partition(tp).and_then(|state| Some((state, state.leader?)))
        else {
            return SimTime::START;
        };
        let until = |id: &BrokerId| {
            let (_, caught_up_at) = ledger.health.fetches.get(&(*id, tp))?;
            // It may have been in the ISR until the last change, and the fetches of an idle member have no events.
            let changed_at = ledger.health.changed_at.get(&tp).unwrap_or(&SimTime::START);
            let recent_until = *caught_up_at.max(changed_at) + ledger.health.replica_lag_max;
            // After a crash, its first flush covers all segments that it has recovered.
            let is_slow =
                ledger.metadata.is_throttled() || ledger.nodes.replica(*id, tp).is_some_and(|replica| replica.unclean);
            let slowed_until = if is_slow { SimTime::NEVER } else { ledger.health.undisturbed_since(&[leader, *id]) };
            Some(recent_until.min(slowed_until))
        };
        let joining =
            state.replicas.iter().filter(|id| !state.isr.contains(id) && ledger.metadata.image.is_active(**id));
        joining.filter_map(until).max().unwrap_or(SimTime::START)
    }

    /// Returns the time since which a partition's leader has accepted records with `acks=all`, or [`SimTime::NEVER`].
    pub fn writable_since(self, tp: TopicPartition) -> SimTime {
        let ledger = self.ledger;
        let Some((state, leader)) = ledger.metadata.image.partition(tp).and_then(|state| Some((state, state.leader?)))
        else {
            return SimTime::NEVER;
        };
        let min_isr = ledger.replication().effective_min_isr(tp).max(ledger.min_isr.reported(tp).unwrap_or(1));
        let is_agreed = ledger.nodes.replica(leader, tp).is_some_and(|replica| {
            replica.maximal_isr.len() == state.isr.len() && state.isr.iter().all(|id| replica.isr.contains(id))
        });
        if !is_agreed || state.isr.len() < min_isr {
            return SimTime::NEVER;
        }
        let changed_at =
            ledger.health.changed_at.get(&tp).copied().unwrap_or(SimTime::START).max(ledger.health.configured_at);
        self.leading_since(leader, tp).max(changed_at)
    }

    /// Returns whether a partition's leader has failed, and `controller` has not been active for long enough at the time
    /// `at` for that leader's session to expire.
    pub fn waits_for_session_expiry(self, tp: TopicPartition, controller: BrokerId, at: SimTime) -> bool {
        let ledger = self.ledger;
        let Some((_, since)) = ledger.health.active_controller.filter(|(id, _)| *id == controller) else {
            return false;
        };
        let Some(leader) = ledger.metadata.image.partition(tp).and_then(|state| state.leader) else { return false };
        // Only a probe shows earlier that the registered process has been replaced.
        let is_replaced = ledger.nodes.replica(leader, tp).is_none_or(|replica| replica.leading.is_none());
        at <= since + ledger.health.fencing_time()
            && (ledger.health.silent_since(leader) <= since || is_replaced && !ledger.health.has_fast_failover())
    }

    /// Returns the time since which the quorum has been able to decide for `parties` without the node `without`.
    pub fn deciding_since(self, parties: &[BrokerId], without: BrokerId) -> SimTime {
        let ledger = self.ledger;
        let Some((_, since)) = ledger.health.active_controller.filter(|(active, _)| *active != without) else {
            return SimTime::NEVER;
        };
        let mut nodes: Vec<BrokerId> = ledger.health.voters.iter().copied().filter(|id| *id != without).collect();
        if 2 * nodes.len() <= ledger.setup.controllers || !ledger.quorum.catching_up.is_empty() {
            return SimTime::NEVER;
        }
        nodes.extend(parties);
        since.max(ledger.health.undisturbed_since(&nodes))
    }
}

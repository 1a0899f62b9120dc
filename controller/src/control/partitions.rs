//! Pure. Changes of a partition: its leader, its ISR and its ELR. [`election`] chooses the leader.
//!
//! Partition changes go through [`ChangeBuilder`], which enforces the rules of KIP-966. Source: Kafka's
//! `PartitionChangeBuilder` and `ReplicationControlManager`, with the ELR always enabled. One difference: if no replica
//! is known to have all committed records, the most complete one is elected, not the last leader ([`recovery`]).
//! `broker/src/replication.rs` lists the steps of a leader failover.

mod damaged;
mod elect_leaders;
mod election;
mod epochs;
mod last_known_leader;
mod lost;
mod proposals;
mod reassignment;
mod recovery;
mod restore;

pub(super) use elect_leaders::{elect, error_response as election_error_response};
pub(super) use lost::{mark_replica_lost, remove_offline_from_elr, reset_only_replicas, reset_replica};
pub(super) use proposals::alter;
pub(super) use reassignment::{list as list_reassignments, reassign};
pub(super) use recovery::recover;
pub(super) use restore::{
    is_metadata_lost, is_recovering_from_restore, recover_from_restore, recover_if_lost, unassign_replaced_dirs,
};

use super::draft::MetadataDraft;
use election::{Election, ElectionResult};
use epochs::epoch_bump;
use metadata::config::ElectionConfig;
use metadata::event::ChangeCause;
use metadata::image::{BrokerImage, Image, PartitionImage};
use metadata::record::{ConfigResource, LeaderRecoveryState, Record};
use protocol::ids::{BrokerId, PartitionIndex, TopicPartition};
use runtime::mutant;

/// Computes the next state of a partition from a target ISR and assignment.
struct ChangeBuilder<'a> {
    image: &'a Image,
    state: &'a PartitionImage,
    config: ElectionConfig,
    election: Election,
    /// Returns whether a broker may lead. This is [`is_electable`], and some changes also exclude a broker that leaves.
    acceptable: &'a dyn Fn(BrokerId) -> bool,
    /// The target assignment, and its adding and removing replicas.
    replicas: Vec<BrokerId>,
    adding_replicas: Vec<BrokerId>,
    removing_replicas: Vec<BrokerId>,
    /// The target ISR.
    isr: Vec<BrokerId>,
    /// A replica that may have lost records that it acknowledged.
    unclean: Option<BrokerId>,
    /// Whether an unclean election has waited for the logs of the ELR and the LastKnownELR. Those replicas then stay
    /// in the LastKnownELR: the new leader may lose its unsynced records before any of them is in the ISR again.
    has_compared_members: bool,
    leader_recovery_state: LeaderRecoveryState,
    /// Whether the leader reports that the target of the reassignment has synced all committed records.
    is_target_synced: bool,
}

impl<'a> ChangeBuilder<'a> {
    /// Starts from the current state, with an online election.
    fn new(
        image: &'a Image,
        state: &'a PartitionImage,
        config: ElectionConfig,
        acceptable: &'a dyn Fn(BrokerId) -> bool,
    ) -> Self {
        Self {
            image,
            state,
            config,
            election: Election::Online,
            acceptable,
            replicas: state.replicas.clone(),
            adding_replicas: state.adding_replicas.clone(),
            removing_replicas: state.removing_replicas.clone(),
            isr: state.isr.clone(),
            unclean: None,
            has_compared_members: false,
            leader_recovery_state: state.leader_recovery_state,
            is_target_synced: false,
        }
    }

    /// Returns the new state with its derived ELR and leaders, and the old epochs (`PartitionChangeBuilder.build`).
    #[mutant("last-known-elr-stays", Vec::new() => self.state.last_known_elr.clone())]
    fn build(mut self) -> PartitionImage {
        self.complete_reassignment();
        let mut elr = self.eligible();
        let elected = self.choose_leader(&elr);
        let leader = match elected {
            ElectionResult::Clean(leader) => {
                if self.isr.is_empty() {
                    runtime::reachable!("controller: a leader is elected from the ELR");
                    elr.retain(|replica| *replica != leader);
                    self.isr = vec![leader];
                }
                Some(leader)
            }
            ElectionResult::Unclean(leader) => {
                runtime::reachable!("controller: a leader is elected uncleanly");
                elr.clear();
                self.isr = vec![leader];
                self.leader_recovery_state = LeaderRecoveryState::Recovering;
                Some(leader)
            }
            ElectionResult::NoLeader => None,
        };
        // The new leader may be the last replica that the reassignment was waiting for.
        self.complete_reassignment();
        elr.retain(|replica| self.replicas.contains(replica));
        if self.isr.len() >= self.min_isr() {
            elr.clear();
        }
        runtime::sometimes!(!elr.is_empty(), "controller: the ISR is below min ISR and the ELR is not empty");
        runtime::sometimes!(leader.is_none(), "controller: a partition has no electable leader");
        let last_known_elr = match elected {
            _ if !self.config.compares_logs => self.last_known_leader(leader),
            // The election has given up whatever only the other replicas have.
            ElectionResult::Unclean(_) if !self.has_compared_members => Vec::new(),
            _ => self.last_known_elr(&elr),
        };
        runtime::mark!(
            matches!(elected, ElectionResult::Unclean(_)) && self.has_compared_members && !last_known_elr.is_empty(),
            "controller: unclean recovery keeps the LastKnownELR"
        );
        PartitionImage {
            replicas: self.replicas,
            adding_replicas: self.adding_replicas,
            removing_replicas: self.removing_replicas,
            isr: self.isr,
            elr,
            last_known_elr,
            leader,
            leader_recovery_state: self.leader_recovery_state,
            ..self.state.clone()
        }
    }

    fn min_isr(&self) -> usize {
        self.config.effective_min_isr(self.replicas.len())
    }

    /// Completes a reassignment once all target replicas are in the ISR (`PartitionReassignmentReplicas`, KAFKA-15665).
    #[mutant(
        "move-ends-early",
        complete => complete || target.iter().any(in_sync) && self.adding_replicas.iter().all(in_sync)
    )]
    fn complete_reassignment(&mut self) {
        if self.adding_replicas.is_empty() && self.removing_replicas.is_empty() {
            return;
        }
        let removing = &self.removing_replicas;
        let target: Vec<BrokerId> =
            self.replicas.iter().copied().filter(|replica| !removing.contains(replica)).collect();
        let in_sync = |replica: &BrokerId| self.isr.contains(replica);
        let complete = !target.is_empty() && target.iter().all(in_sync);
        if !complete {
            return;
        }
        if self.must_wait_for_sync(&target) {
            runtime::reachable!("controller: a reassignment waits until its target on one machine has synced");
            return;
        }
        runtime::reachable!("controller: a reassignment completes");
        self.isr.retain(|replica| target.contains(replica));
        self.replicas = target;
        self.adding_replicas.clear();
        self.removing_replicas.clear();
    }

    /// Returns whether the removing replicas must stay, because one power loss could take the records from the whole
    /// target. Any member of the ISR may be the leader that has to end the wait, so all must take part
    /// (`broker/src/partition/state/one_machine.rs`).
    fn must_wait_for_sync(&self, target: &[BrokerId]) -> bool {
        let takes_part = |member: &BrokerId| self.image.broker(*member).is_some_and(BrokerImage::syncs_on_one_machine);
        !self.is_target_synced
            && !self.removing_replicas.is_empty()
            && self.isr.iter().all(takes_part)
            && self.image.are_on_one_machine(target.iter().copied())
    }

    /// Returns the ELR in assignment order: the previous ISR and ELR members that are outside the new ISR and have lost
    /// no records. It is empty if the ISR has the minimum size, because the high watermark can then advance without
    /// them (`PartitionChangeBuilder.maybePopulateTargetElr`).
    fn eligible(&self) -> Vec<BrokerId> {
        if self.isr.len() >= self.min_isr() {
            return Vec::new();
        }
        let eligible = |replica: &BrokerId| {
            (self.state.isr.contains(replica) || self.state.elr.contains(replica))
                && !self.isr.contains(replica)
                && self.unclean != Some(*replica)
        };
        self.replicas.iter().copied().filter(eligible).collect()
    }

    /// Returns the LastKnownELR in assignment order: the replicas that have left the ISR and the ELR because they may
    /// have lost records, while the high watermark could not advance (KIP-966). It ends when the ELR does.
    fn last_known_elr(&self, elr: &[BrokerId]) -> Vec<BrokerId> {
        if self.isr.len() >= self.min_isr() {
            return Vec::new();
        }
        let mut last_known_elr = self.replicas.clone();
        last_known_elr.retain(|replica| self.state.had_all_committed(*replica));
        last_known_elr.retain(|replica| !self.isr.contains(replica) && !elr.contains(replica));
        last_known_elr
    }
}

/// Returns the record that changes `old` into `new`, if they differ. Setting the leader field bumps the leader epoch,
/// so it is set only if the leader changes, or if a replica is removed and the leader's view of it must be invalidated
/// (`PartitionChangeBuilder.triggerLeaderEpochBumpForReplicaReassignmentIfNeeded`).
#[mutant("removal-keeps-leader-epoch", left => false)]
fn change_record(tp: TopicPartition, old: &PartitionImage, new: &PartitionImage) -> Option<Record> {
    fn changed<T: PartialEq + Clone>(old: &T, new: &T) -> Option<T> {
        (old != new).then(|| new.clone())
    }
    let isr = changed(&old.isr, &new.isr);
    let elr = changed(&old.elr, &new.elr);
    let last_known_elr = changed(&old.last_known_elr, &new.last_known_elr);
    let left = old.replicas.iter().any(|replica| !new.replicas.contains(replica));
    let leader = changed(&old.leader, &new.leader).or(left.then_some(new.leader));
    let leader_recovery_state = changed(&old.leader_recovery_state, &new.leader_recovery_state);
    let replicas = changed(&old.replicas, &new.replicas);
    let adding_replicas = changed(&old.adding_replicas, &new.adding_replicas);
    let removing_replicas = changed(&old.removing_replicas, &new.removing_replicas);
    let any = isr.is_some()
        || elr.is_some()
        || last_known_elr.is_some()
        || leader.is_some()
        || leader_recovery_state.is_some()
        || replicas.is_some()
        || adding_replicas.is_some()
        || removing_replicas.is_some();
    let TopicPartition { topic_id, partition } = tp;
    any.then_some(Record::PartitionChange {
        topic_id,
        partition,
        isr,
        elr,
        last_known_elr,
        leader,
        leader_recovery_state,
        replicas,
        adding_replicas,
        removing_replicas,
    })
}

/// Writes the record that changes `old` into `new`, if they differ.
fn push_change(draft: &mut MetadataDraft<'_>, tp: TopicPartition, old: &PartitionImage, new: &PartitionImage) {
    if let Some(record) = change_record(tp, old, new) {
        draft.push(record);
    }
}

/// Whether a broker that is removed from the ISR may stay in the ELR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RemovalKind {
    /// The broker is fenced or shuts down, and keeps its records.
    Clean,
    /// The broker shut down uncleanly or is unregistered, so it also leaves the ELR.
    Unclean,
}

/// Removes a broker from all ISRs, and from all ELRs if the removal is unclean, and elects new leaders for its
/// partitions (`ReplicationControlManager.generateLeaderAndIsrUpdates`).
pub(super) fn remove_broker(draft: &mut MetadataDraft<'_>, broker_id: BrokerId, kind: RemovalKind) {
    let affected = |state: &PartitionImage| {
        state.isr.contains(&broker_id) || (kind == RemovalKind::Unclean && state.elr.contains(&broker_id))
    };
    change_each(draft, affected, |image, state, config| {
        let acceptable = |replica| replica != broker_id && is_electable(image, state, replica);
        let mut change = ChangeBuilder::new(image, state, config, &acceptable);
        change.isr.retain(|replica| *replica != broker_id);
        change.unclean = (kind == RemovalKind::Unclean).then_some(broker_id);
        change.build()
    });
}

/// Like an unclean [`remove_broker`], but only for the partitions whose logs were corrupted during the downtime.
pub(super) fn remove_corrupt(draft: &mut MetadataDraft<'_>, broker_id: BrokerId, corrupt: &[(String, PartitionIndex)]) {
    let image = draft.image().clone();
    for (topic, partition) in corrupt {
        let Some(topic) = image.topic_by_name(topic) else { continue };
        let Some(state) = topic.partition(*partition).filter(|state| state.replicas.contains(&broker_id)) else {
            continue;
        };
        let acceptable = |replica| replica != broker_id && is_electable(&image, state, replica);
        let mut change = ChangeBuilder::new(&image, state, draft.election_config(&topic.name), &acceptable);
        change.isr.retain(|replica| *replica != broker_id);
        change.unclean = Some(broker_id);
        let tp = TopicPartition { topic_id: topic.id, partition: *partition };
        push_change(draft, tp, state, &change.build());
    }
}

/// Removes a broker's replicas in failed directories from the ISR and elects new leaders
/// (`ReplicationControlManager.handleDirectoriesOffline`). They keep their records, so they may stay in the ELR.
pub(super) fn remove_offline_replicas(draft: &mut MetadataDraft<'_>, broker_id: BrokerId) {
    let affected = |state: &PartitionImage| state.isr.contains(&broker_id);
    change_each(draft, affected, |image, state, config| {
        if image.is_online(state, broker_id) {
            return state.clone();
        }
        let acceptable = |replica| is_electable(image, state, replica);
        let mut change = ChangeBuilder::new(image, state, config, &acceptable);
        change.isr.retain(|replica| *replica != broker_id);
        change.build()
    });
}

/// Returns whether a replica is active and online, so it may lead (`ReplicationControlManager.isAcceptableLeader`).
#[mutant("leader-in-failed-directory", image.is_online(state, replica) => true)]
fn is_electable(image: &Image, state: &PartitionImage, replica: BrokerId) -> bool {
    image.is_active(replica) && image.is_online(state, replica)
}

/// Returns a partition's state after an online election, with its ELR derived again.
fn recompute(image: &Image, state: &PartitionImage, config: ElectionConfig) -> PartitionImage {
    ChangeBuilder::new(image, state, config, &|replica| is_electable(image, state, replica)).build()
}

/// Runs an election for each leaderless partition (`ReplicationControlManager.handleBrokerUnfenced`).
pub(super) fn elect_missing_leaders(draft: &mut MetadataDraft<'_>) {
    change_each(draft, |state| state.leader.is_none(), recompute);
}

/// Moves all leaderships back to preferred replicas that are in the ISR, in one decision like a failover. Kafka moves
/// 1,000 at a time until none is left (`ReplicationControlManager.maybeBalancePartitionLeaders`).
pub(super) fn balance_leaders(draft: &mut MetadataDraft<'_>) {
    let imbalanced = |state: &PartitionImage| {
        let preferred = state.preferred_leader().filter(|preferred| state.isr.contains(preferred));
        preferred.is_some() && preferred != state.leader
    };
    draft.set_cause(ChangeCause::LeaderBalance);
    change_each(draft, imbalanced, |image, state, config| {
        let acceptable = |replica| is_electable(image, state, replica);
        let mut change = ChangeBuilder::new(image, state, config, &acceptable);
        change.election = Election::Preferred;
        change.build()
    });
}

fn has_elr_or_last_known_elr(state: &PartitionImage) -> bool {
    !state.elr.is_empty() || !state.last_known_elr.is_empty()
}

/// Clears each ELR and LastKnownELR that a lowered `min.insync.replicas` makes invalid: the high watermark advances
/// without them.
pub(super) fn update_elrs(draft: &mut MetadataDraft<'_>) {
    change_each(draft, has_elr_or_last_known_elr, recompute);
}

/// Like [`update_elrs`], for pending config records, so that the ELR invariant holds after every record.
pub(super) fn update_elrs_before(draft: &mut MetadataDraft<'_>, resource: &ConfigResource, configs: &[Record]) {
    let mut pending = MetadataDraft::new(draft.image(), draft.properties());
    for record in configs {
        pending.push(record.clone());
    }
    let config_of = |draft: &MetadataDraft<'_>, topic: &str| ElectionConfig {
        min_insync_replicas: pending.election_config(topic).min_insync_replicas,
        ..draft.election_config(topic)
    };
    change_each_with(draft, resource, config_of, has_elr_or_last_known_elr, recompute);
}

/// Applies `outcome` to each partition that matches `affected`, and writes the changes.
fn change_each(
    draft: &mut MetadataDraft<'_>,
    affected: impl Fn(&PartitionImage) -> bool,
    outcome: impl FnMut(&Image, &PartitionImage, ElectionConfig) -> PartitionImage,
) {
    change_each_with(
        draft,
        &ConfigResource::Broker(None),
        |draft, topic| draft.election_config(topic),
        affected,
        outcome,
    );
}

/// Like [`change_each`], for the topics that `resource` affects and with the configs from `config_of`.
fn change_each_with(
    draft: &mut MetadataDraft<'_>,
    resource: &ConfigResource,
    config_of: impl Fn(&MetadataDraft<'_>, &str) -> ElectionConfig,
    affected: impl Fn(&PartitionImage) -> bool,
    mut outcome: impl FnMut(&Image, &PartitionImage, ElectionConfig) -> PartitionImage,
) {
    let image = draft.image().clone();
    let topics: Vec<_> = match resource {
        ConfigResource::Topic(name) => image.topic_by_name(name).into_iter().collect(),
        ConfigResource::Group(_) | ConfigResource::ClientMetrics(_) => Vec::new(),
        ConfigResource::Broker(_) => image.topics().collect(),
    };
    for topic in topics {
        let mut config = None;
        for (partition, state) in topic.partitions().filter(|(_, state)| affected(state)) {
            let config = *config.get_or_insert_with(|| config_of(draft, &topic.name));
            let tp = TopicPartition { topic_id: topic.id, partition };
            push_change(draft, tp, state, &outcome(&image, state, config));
        }
    }
}

/// Returns whether a broker is the leader of any partition.
pub(super) fn has_leaderships(image: &Image, broker_id: BrokerId) -> bool {
    image.partitions().any(|(_, state)| state.leader == Some(broker_id))
}

#[cfg(test)]
mod tests;

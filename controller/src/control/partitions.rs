//! Pure. Who is in sync and who leads, partition by partition: elections, ISR and ELR bookkeeping, AlterPartition.
//!
//! Every change of a partition goes through [`Change`], so that the rules of KIP-966 hold wherever it comes from. As
//! Kafka's `PartitionChangeBuilder` and `ReplicationControlManager`, with eligible leader replicas always on, and with one
//! difference: where nobody is known to hold all that is committed, not the last leader is elected, but the most complete replica
//! ([`recovery`]).

mod elections;
mod lost;
mod reassignment;
mod recovery;
mod restore;

pub(super) use elections::elect;
pub(super) use lost::{mark_replica_lost, remove_offline_from_elr, reset_replica};
pub(super) use reassignment::{list as list_reassignments, reassign};
pub(super) use recovery::recover;
pub(super) use restore::{is_metadata_lost, is_recovering_from_restore, recover_from_restore, unassign_replaced_dirs};

use super::brokers::check_epoch;
use super::draft::MetadataDraft;
use metadata::config::ElectionConfig;
use metadata::image::{Image, PartitionImage};
use metadata::record::{ConfigResource, LeaderRecoveryState, Record};
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch, PartitionIndex, TopicId, TopicPartition};
use protocol::messages::alter_partition_request::{BrokerState, PartitionData};
use protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, WireBrokerId, alter_partition_response as response,
};

/// How many leaders are changed at once when leaders are balanced
/// (`ReplicationControlManager.MAX_ELECTIONS_PER_IMBALANCE`).
const ELECTIONS_PER_BALANCE: usize = 1_000;

/// What an election may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Election {
    /// Elect only who is known to hold all that is committed.
    Online,
    /// If nobody else can lead, elect anybody: an operator asks for it.
    Unclean,
    /// If nobody else can lead, elect this one: it goes further than the others.
    Recovery(BrokerId),
    /// As `Online`, and take the leadership from a leader that is not the preferred one.
    Preferred,
}

/// A change of one partition, before its consequences are known.
struct ChangeBuilder<'a> {
    state: &'a PartitionImage,
    config: ElectionConfig,
    election: Election,
    /// Who may lead.
    acceptable: &'a dyn Fn(BrokerId) -> bool,
    /// The assignment that is to be, of it who comes and who leaves.
    replicas: Vec<BrokerId>,
    adding_replicas: Vec<BrokerId>,
    removing_replicas: Vec<BrokerId>,
    /// The in-sync replicas that are to be.
    isr: Vec<BrokerId>,
    /// A replica that may have lost records that it had confirmed.
    unclean: Option<BrokerId>,
    leader_recovery_state: LeaderRecoveryState,
}

impl<'a> ChangeBuilder<'a> {
    /// No change; elections aside.
    fn new(state: &'a PartitionImage, config: ElectionConfig, acceptable: &'a dyn Fn(BrokerId) -> bool) -> Self {
        Self {
            state,
            config,
            election: Election::Online,
            acceptable,
            replicas: state.replicas.clone(),
            adding_replicas: state.adding_replicas.clone(),
            removing_replicas: state.removing_replicas.clone(),
            isr: state.isr.clone(),
            unclean: None,
            leader_recovery_state: state.leader_recovery_state,
        }
    }

    /// The partition as it is to be: ELR, leader and last known leader follow from the rest
    /// (`PartitionChangeBuilder.build`). Epochs are left as they were.
    fn build(mut self) -> PartitionImage {
        self.complete_reassignment();
        let mut elr = self.eligible();
        let elected = self.elect(&elr);
        let leader = match elected {
            ElectionResult::Clean(leader) => {
                if self.isr.is_empty() {
                    runtime::reachable!("controller: nobody is in sync, and an eligible replica leads");
                    elr.retain(|replica| *replica != leader);
                    self.isr = vec![leader];
                }
                Some(leader)
            }
            ElectionResult::Unclean(leader) => {
                runtime::reachable!("controller: a leader is elected that may lack records");
                elr.clear();
                self.isr = vec![leader];
                self.leader_recovery_state = LeaderRecoveryState::Recovering;
                Some(leader)
            }
            ElectionResult::NoLeader => None,
        };
        // The leader that was elected may be all that was waited for.
        self.complete_reassignment();
        elr.retain(|replica| self.replicas.contains(replica));
        if self.isr.len() >= self.min_isr() {
            elr.clear();
        }
        runtime::sometimes!(!elr.is_empty(), "controller: fewer are in sync than must be, and others are eligible");
        runtime::sometimes!(leader.is_none(), "controller: nobody can lead a partition");
        let last_known_elr = match leader {
            Some(_) => Vec::new(),
            // Who led, or else was in sync, when the ISR became empty; kept while there is no leader.
            None if self.isr.is_empty() && self.state.last_known_elr.is_empty() => {
                self.state.leader.or(self.state.isr.first().copied()).into_iter().collect()
            }
            None => self.state.last_known_elr.clone(),
        };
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

    /// `min(min.insync.replicas, replicas)`.
    fn min_isr(&self) -> usize {
        self.config.effective_min_isr(self.replicas.len())
    }

    /// A reassignment is complete once every replica that is to stay is in sync (`PartitionReassignmentReplicas`,
    /// KAFKA-15665): whoever was to leave leaves.
    fn complete_reassignment(&mut self) {
        if self.adding_replicas.is_empty() && self.removing_replicas.is_empty() {
            return;
        }
        let removing = &self.removing_replicas;
        let target: Vec<BrokerId> =
            self.replicas.iter().copied().filter(|replica| !removing.contains(replica)).collect();
        let in_sync = |replica: &BrokerId| self.isr.contains(replica);
        let complete = !target.is_empty() && target.iter().all(in_sync);
        // Z21 of the bug zoo is the rule before KAFKA-15665: it was enough that whoever came was in sync.
        let premature =
            runtime::mutant!("Z21") && target.iter().any(in_sync) && self.adding_replicas.iter().all(in_sync);
        if premature && !complete {
            runtime::mutant_diverged!("Z21");
        }
        if !(complete || premature) {
            return;
        }
        runtime::reachable!("controller: a reassignment is complete");
        self.isr.retain(|replica| target.contains(replica));
        self.replicas = target;
        self.adding_replicas.clear();
        self.removing_replicas.clear();
    }

    /// The eligible leader replicas, in the order of the assignment: who was in sync or eligible, is not in sync now, and
    /// did not lose anything; nobody once enough are in sync, because the high watermark may then leave them behind
    /// (`PartitionChangeBuilder.maybePopulateTargetElr`).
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

    fn elect(&self, elr: &[BrokerId]) -> ElectionResult {
        let leader = self.state.leader;
        let replicas = &self.replicas;
        let valid = |replica: BrokerId| {
            let complete = if self.isr.is_empty() { elr.contains(&replica) } else { self.isr.contains(&replica) };
            complete && (self.acceptable)(replica)
        };
        let preferred = (self.election == Election::Preferred).then(|| replicas.first().copied()).flatten();
        let first_choices = [preferred, leader];
        let mut choices = first_choices.into_iter().flatten().chain(replicas.iter().copied());
        if let Some(leader) = choices.find(|replica| valid(*replica)) {
            return ElectionResult::Clean(leader);
        }
        // Where there was never another replica, there is nobody to wait for.
        if let ([], [], [only]) = (&*self.isr, elr, &*self.state.replicas)
            && replicas.contains(only)
            && (self.acceptable)(*only)
        {
            return ElectionResult::Unclean(*only);
        }
        // One that is being added may have nothing yet.
        let may_lead = replicas.iter().copied().filter(|replica| (self.acceptable)(*replica));
        let fallback = may_lead.min_by_key(|replica| self.adding_replicas.contains(replica));
        match (self.election, fallback) {
            (Election::Unclean, Some(leader)) => ElectionResult::Unclean(leader),
            (Election::Recovery(leader), _) if replicas.contains(&leader) && (self.acceptable)(leader) => {
                ElectionResult::Unclean(leader)
            }
            _ => ElectionResult::NoLeader,
        }
    }
}

/// What an election came to.
enum ElectionResult {
    /// The leader holds all that is committed.
    Clean(BrokerId),
    /// The leader may lack committed records: a declared loss.
    Unclean(BrokerId),
    /// There is no leader.
    NoLeader,
}

/// The record that turns one state of a partition into another, if they differ. Naming the leader is what raises the
/// leader epoch, so it is named only when it changes, or when somebody is a replica no more: nobody may count on what was
/// known of that one (`PartitionChangeBuilder.triggerLeaderEpochBumpForReplicaReassignmentIfNeeded`).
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

/// Whether a record elects a leader uncleanly, given the partition before it: from outside ISR and ELR. What is
/// committed may be lost then, and is declared lost by this very record.
pub fn is_unclean_election(before: &PartitionImage, record: &Record) -> bool {
    match record {
        Record::PartitionChange { leader: Some(Some(leader)), leader_recovery_state, .. } => {
            let state = leader_recovery_state.unwrap_or(before.leader_recovery_state);
            let complete = before.isr.contains(leader) || before.elr.contains(leader);
            state == LeaderRecoveryState::Recovering && !complete
        }
        _ => false,
    }
}

/// The change that a topic's settings allow, before anything is changed.
fn new_change<'a>(
    config: ElectionConfig,
    state: &'a PartitionImage,
    acceptable: &'a dyn Fn(BrokerId) -> bool,
) -> ChangeBuilder<'a> {
    ChangeBuilder::new(state, config, acceptable)
}

/// Why a broker leaves the in-sync replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RemovalKind {
    /// It is fenced, or shuts down: what it had, it has.
    Clean,
    /// It stopped without saying that its logs were flushed, or is gone for good: it is not eligible either.
    Unclean,
}

/// Takes a broker out of every ISR (and out of every ELR, if it leaves uncleanly), and gives what it led to others
/// (`ReplicationControlManager.generateLeaderAndIsrUpdates`).
pub(super) fn remove_broker(draft: &mut MetadataDraft<'_>, broker_id: BrokerId, kind: RemovalKind) {
    let affected = |state: &PartitionImage| {
        state.isr.contains(&broker_id) || (kind == RemovalKind::Unclean && state.elr.contains(&broker_id))
    };
    change_each(draft, affected, |image, state, config| {
        let acceptable = |replica| replica != broker_id && is_electable(image, state, replica);
        let mut change = new_change(config, state, &acceptable);
        change.isr.retain(|replica| *replica != broker_id);
        change.unclean = (kind == RemovalKind::Unclean).then_some(broker_id);
        change.build()
    });
}

/// As [`remove_broker`] of a broker that leaves uncleanly, for some partitions: it has lost records of them while it was stopped.
pub(super) fn remove_corrupt(draft: &mut MetadataDraft<'_>, broker_id: BrokerId, corrupt: &[(String, PartitionIndex)]) {
    let image = draft.image().clone();
    for (topic, partition) in corrupt {
        let Some(topic) = image.topic_by_name(topic) else { continue };
        let Some(state) = topic.partition(*partition).filter(|state| state.replicas.contains(&broker_id)) else {
            continue;
        };
        let acceptable = |replica| replica != broker_id && is_electable(&image, state, replica);
        let mut change = new_change(draft.election_config(&topic.name), state, &acceptable);
        change.isr.retain(|replica| *replica != broker_id);
        change.unclean = Some(broker_id);
        let tp = TopicPartition { topic_id: topic.id, partition: *partition };
        if let Some(record) = change_record(tp, state, &change.build()) {
            draft.push(record);
        }
    }
}

/// Takes a broker out of the ISRs of what it keeps in directories that failed, and gives what it led there to others
/// (`ReplicationControlManager.handleDirectoriesOffline`). What is there it still has: it stays eligible.
pub(super) fn remove_offline_replicas(draft: &mut MetadataDraft<'_>, broker_id: BrokerId) {
    let affected = |state: &PartitionImage| state.isr.contains(&broker_id);
    change_each(draft, affected, |image, state, config| {
        if image.is_online(state, broker_id) {
            return state.clone();
        }
        let acceptable = |replica| is_electable(image, state, replica);
        let mut change = new_change(config, state, &acceptable);
        change.isr.retain(|replica| *replica != broker_id);
        change.build()
    });
}

/// Whether a replica may lead: its broker is active, and its log directory works
/// (`ReplicationControlManager.isAcceptableLeader`).
fn is_electable(image: &Image, state: &PartitionImage, replica: BrokerId) -> bool {
    let is_online = image.is_online(state, replica);
    if !is_online && runtime::mutant!("S38") {
        runtime::mutant_diverged!("S38");
        return image.is_active(replica);
    }
    image.is_active(replica) && is_online
}

/// Elects leaders where there are none, after somebody became able to lead
/// (`ReplicationControlManager.handleBrokerUnfenced`).
pub(super) fn elect_missing_leaders(draft: &mut MetadataDraft<'_>) {
    change_each(
        draft,
        |state| state.leader.is_none(),
        |image, state, config| new_change(config, state, &|replica| is_electable(image, state, replica)).build(),
    );
}

/// Gives partitions back to preferred leaders that are in sync again, a bounded number at once
/// (`ReplicationControlManager.maybeBalancePartitionLeaders`).
pub(super) fn balance_leaders(draft: &mut MetadataDraft<'_>) {
    let mut elections = 0;
    let imbalanced = |state: &PartitionImage| {
        let preferred = state.preferred_leader().filter(|preferred| state.isr.contains(preferred));
        preferred.is_some() && preferred != state.leader
    };
    change_each(draft, imbalanced, |image, state, config| {
        let acceptable = |replica| is_electable(image, state, replica);
        let mut change = new_change(config, state, &acceptable);
        if elections < ELECTIONS_PER_BALANCE {
            change.election = Election::Preferred;
        }
        let outcome = change.build();
        elections += usize::from(outcome.leader != state.leader);
        outcome
    });
}

/// Forgets who is eligible where enough are in sync: `min.insync.replicas` may have been lowered since, and the high
/// watermark moves without them from then on.
pub(super) fn update_elrs(draft: &mut MetadataDraft<'_>) {
    change_each(
        draft,
        |state| !state.elr.is_empty(),
        |image, state, config| new_change(config, state, &|replica| is_electable(image, state, replica)).build(),
    );
}

/// As [`settle_eligible`], for settings that are about to be recorded: nobody is eligible where enough are in sync, after
/// each single record.
pub(super) fn update_elrs_before(draft: &mut MetadataDraft<'_>, resource: &ConfigResource, configs: &[Record]) {
    let mut pending = MetadataDraft::new(draft.image(), draft.properties());
    for record in configs {
        pending.push(record.clone());
    }
    let config_of = |draft: &MetadataDraft<'_>, topic: &str| ElectionConfig {
        min_insync_replicas: pending.election_config(topic).min_insync_replicas,
        ..draft.election_config(topic)
    };
    change_each_with(
        draft,
        resource,
        config_of,
        |state| !state.elr.is_empty(),
        |image, state, config| new_change(config, state, &|replica| is_electable(image, state, replica)).build(),
    );
}

/// Changes every partition that `concerned` picks to what `outcome` makes of it.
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

/// As [`change_each`], for the topics that a resource's settings concern, and under these settings of each.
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
            if let Some(record) = change_record(tp, state, &outcome(&image, state, config)) {
                draft.push(record);
            }
        }
    }
}

/// Whether a broker leads anything.
pub(super) fn has_leaderships(image: &Image, broker_id: BrokerId) -> bool {
    image.partitions().any(|(_, state)| state.leader == Some(broker_id))
}

/// Changes in-sync replicas as their leaders ask (`ReplicationControlManager.alterPartition`, KIP-497).
pub(super) fn alter(draft: &mut MetadataDraft<'_>, request: &AlterPartitionRequest) -> AlterPartitionResponse {
    let sender = BrokerId::from(request.broker_id);
    if let Err(code) = check_epoch(draft.image(), sender, BrokerEpoch(request.broker_epoch)) {
        return AlterPartitionResponse::default().with_error_code(code as i16);
    }
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let topic_id = TopicId(topic.topic_id);
        let alter = |partition| alter_one(draft, sender, topic_id, partition);
        let partitions = topic.partitions.iter().map(alter).collect();
        topics.push(response::TopicData::default().with_topic_id(topic.topic_id).with_partitions(partitions));
    }
    AlterPartitionResponse::default().with_topics(topics)
}

fn alter_one(
    draft: &mut MetadataDraft<'_>,
    sender: BrokerId,
    topic_id: TopicId,
    proposal: &PartitionData,
) -> response::PartitionData {
    let result = response::PartitionData::default().with_partition_index(proposal.partition_index);
    let tp = TopicPartition { topic_id, partition: PartitionIndex(proposal.partition_index) };
    let (isr, leader_recovery_state) = match validate(draft.image(), sender, tp, proposal) {
        Ok(valid) => valid,
        Err(code) => {
            runtime::sometimes!(
                code == ErrorCode::FencedLeaderEpoch,
                "controller: a leader of the past asks for in-sync replicas"
            );
            runtime::sometimes!(
                code == ErrorCode::InvalidUpdateVersion,
                "controller: in-sync replicas of the past are asked for"
            );
            runtime::sometimes!(
                code == ErrorCode::IneligibleReplica,
                "controller: who must not be in sync is asked for"
            );
            return result.with_error_code(code as i16);
        }
    };
    let image = draft.image().clone();
    let (topic, state) = image.topic(topic_id).zip(image.partition(tp)).expect("validated just now");
    let acceptable = |replica| is_electable(&image, state, replica);
    let mut change = new_change(draft.election_config(&topic.name), state, &acceptable);
    change.isr = isr;
    change.leader_recovery_state = leader_recovery_state;
    if let Some(record) = change_record(tp, state, &change.build()) {
        draft.push(record);
    }
    let state = draft.image().partition(tp).expect("a change removes no partition");
    if state.leader != Some(sender) {
        runtime::reachable!("controller: a leader's own proposal deposes it");
        return result.with_error_code(ErrorCode::NewLeaderElected as i16);
    }
    result
        .with_leader_id(WireBrokerId(sender.0))
        .with_leader_epoch(state.leader_epoch.0)
        .with_isr(state.isr.iter().map(|replica| WireBrokerId(replica.0)).collect())
        .with_leader_recovery_state(state.leader_recovery_state.code())
        .with_partition_epoch(state.partition_epoch.0)
}

/// Judges what a leader asks for, in Kafka's order (`ReplicationControlManager.validateAlterPartitionData`), and reads it.
fn validate(
    image: &Image,
    sender: BrokerId,
    tp: TopicPartition,
    proposal: &PartitionData,
) -> Result<(Vec<BrokerId>, LeaderRecoveryState), ErrorCode> {
    if tp.topic_id == TopicId::ZERO || image.topic(tp.topic_id).is_none() {
        return Err(ErrorCode::UnknownTopicId);
    }
    let state = image.partition(tp).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let (leader_epoch, partition_epoch) =
        (LeaderEpoch(proposal.leader_epoch), PartitionEpoch(proposal.partition_epoch));
    // A leader that knows more than this controller has heard of a newer one.
    if leader_epoch > state.leader_epoch || partition_epoch > state.partition_epoch {
        return Err(ErrorCode::NotController);
    }
    if leader_epoch < state.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if state.leader != Some(sender) {
        return Err(ErrorCode::InvalidRequest);
    }
    if partition_epoch < state.partition_epoch {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    let proposed = proposed_isr(proposal);
    let isr: Vec<BrokerId> = proposed.iter().map(|member| BrokerId::from(member.broker_id)).collect();
    let duplicate = isr.iter().enumerate().any(|(at, member)| isr[..at].contains(member));
    let non_replica = isr.iter().any(|member| !state.replicas.contains(member));
    // An empty ISR lacks the leader, too.
    if duplicate || non_replica || !isr.contains(&sender) {
        return Err(ErrorCode::InvalidRequest);
    }
    let recovery = LeaderRecoveryState::from_code(proposal.leader_recovery_state).ok_or(ErrorCode::InvalidRequest)?;
    if recovery == LeaderRecoveryState::Recovering
        && (isr.len() > 1 || state.leader_recovery_state == LeaderRecoveryState::Recovered)
    {
        return Err(ErrorCode::InvalidRequest);
    }
    if !proposed.iter().all(|member| is_eligible(image, state, member)) {
        return Err(ErrorCode::IneligibleReplica);
    }
    Ok((isr, recovery))
}

/// The proposed in-sync replicas: with broker epochs from version 3 on, without them before.
fn proposed_isr(proposal: &PartitionData) -> Vec<BrokerState> {
    let without_epoch = |id: &WireBrokerId| BrokerState::default().with_broker_id(*id).with_broker_epoch(-1);
    if proposal.new_isr_with_epochs.is_empty() {
        proposal.new_isr.iter().map(without_epoch).collect()
    } else {
        proposal.new_isr_with_epochs.clone()
    }
}

/// Whether a broker may be in sync: registered, not shutting down, unfenced, the same life that the leader saw (KIP-841,
/// KIP-903), and with a log directory that works (KIP-858).
fn is_eligible(image: &Image, state: &PartitionImage, member: &BrokerState) -> bool {
    let broker_id = BrokerId::from(member.broker_id);
    image.broker(broker_id).is_some_and(|broker| {
        let same_epoch = member.broker_epoch == BrokerEpoch::UNKNOWN.0 || member.broker_epoch == broker.epoch.0;
        if broker.is_active() && !same_epoch && runtime::mutant!("Z08") {
            runtime::mutant_diverged!("Z08");
            return true;
        }
        if !broker.is_active() && same_epoch && runtime::mutant!("Z09") {
            runtime::mutant_diverged!("Z09");
            return true;
        }
        broker.is_active() && same_epoch && image.is_online(state, broker_id)
    })
}

#[cfg(test)]
mod tests;

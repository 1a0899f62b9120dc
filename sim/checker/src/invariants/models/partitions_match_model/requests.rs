//! Pure. What AlterPartition, ElectLeaders and AlterPartitionReassignments must write and return for one partition.
//!
//! The rules and their order are those of Kafka's `ReplicationControlManager`. A comment marks each difference.

use super::transition::{Election, PartitionView, difference, is_same};
use crate::{
    invariants::{Ledger, models::envelopes},
    ledger::ServedRequest,
};
use metadata::{
    config::RecoveryStrategy,
    image::{Image, PartitionImage},
    record::LeaderRecoveryState,
};
use protocol::{
    api,
    error_code::ErrorCode,
    ids::{BrokerId, MetadataOffset, PartitionIndex, TopicId, TopicPartition},
    messages::{
        AlterPartitionReassignmentsRequest, AlterPartitionRequest, ElectLeadersRequest, WireBrokerId,
        alter_partition_request::PartitionData,
    },
};
use std::fmt;

/// The values of Kafka's `ElectionType`.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// A partition as a request names it.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum PartitionKey {
    ById(TopicId, i32),
    ByName(String, i32),
}

impl PartitionKey {
    pub fn is(&self, view: PartitionView<'_>) -> bool {
        match self {
            Self::ById(id, index) => *index == view.tp.partition.0 && *id == view.tp.topic_id,
            Self::ByName(name, index) => *index == view.tp.partition.0 && name == view.topic,
        }
    }

    fn resolve(&self, image: &Image) -> Result<TopicPartition, ErrorCode> {
        let (topic, index) = match self {
            Self::ById(id, index) => (image.topic(*id).ok_or(ErrorCode::UnknownTopicId)?, index),
            Self::ByName(name, index) => (image.topic_by_name(name).ok_or(ErrorCode::UnknownTopicOrPartition)?, index),
        };
        Ok(TopicPartition { topic_id: topic.id, partition: PartitionIndex(*index) })
    }
}

impl fmt::Display for PartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ById(id, index) => write!(f, "{id}-{index}"),
            Self::ByName(name, index) => write!(f, "{name}-{index}"),
        }
    }
}

/// The state of a partition that AlterPartition returns to its leader. Unlike Kafka, gregor does so after an error too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LeaderState {
    pub leader: BrokerId,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    pub isr: Vec<BrokerId>,
    pub recovery_state: i8,
    pub min_isr: Option<usize>,
}

/// What a response says about one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PartitionAnswer {
    pub code: ErrorCode,
    pub state: Option<LeaderState>,
}

impl std::fmt::Display for PartitionAnswer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.code)?;
        let Some(state) = &self.state else { return Ok(()) };
        let LeaderState { leader, leader_epoch, partition_epoch, isr, recovery_state, min_isr } = state;
        write!(f, " [leader {leader}; ISR {}; leader epoch {leader_epoch}", protocol::wording::comma_list(isr))?;
        let min_isr = min_isr.map_or(String::new(), |size| format!("; min ISR {size}"));
        write!(f, "; partition epoch {partition_epoch}; recovery state {recovery_state}{min_isr}]")
    }
}

/// One right way to decide a request for a partition.
pub(super) struct Outcome {
    pub answer: PartitionAnswer,
    /// The partition's new state, if it changes.
    pub written: Option<PartitionImage>,
}

impl Outcome {
    fn unchanged(code: ErrorCode) -> Self {
        Self { answer: PartitionAnswer { code, state: None }, written: None }
    }

    fn new(code: ErrorCode, view: PartitionView<'_>, next: PartitionImage) -> Self {
        Self { written: Some(next).filter(|next| next != view.state), ..Self::unchanged(code) }
    }

    pub fn writes(&self, state: &PartitionImage) -> bool {
        self.written.as_ref().is_some_and(|written| is_same(written, state))
    }
}

#[derive(Debug)]
pub(super) enum PartitionOperation {
    AlterIsr { sender: BrokerId, broker_epoch: i64, proposal: PartitionData },
    Elect { election_type: i8 },
    Reassign { target: Vec<BrokerId>, may_resize: bool },
    Cancel,
}

/// The part of a request that concerns one partition.
pub(super) struct RequestItem {
    pub partition: PartitionKey,
    pub operation: PartitionOperation,
    /// The answers that go with the committed changes which this item explains.
    pub committed: Vec<PartitionAnswer>,
    /// Whether nothing else explains the last of those changes.
    pub is_only_cause: bool,
}

impl RequestItem {
    /// Returns what a controller may do if it decides with this image.
    pub fn outcomes(&self, ledger: &Ledger, controller: BrokerId, image: &Image) -> Vec<Outcome> {
        self.decide(ledger, controller, image).unwrap_or_else(|code| vec![Outcome::unchanged(code)])
    }

    fn decide(&self, ledger: &Ledger, controller: BrokerId, image: &Image) -> Result<Vec<Outcome>, ErrorCode> {
        match self.operation {
            PartitionOperation::AlterIsr { sender, broker_epoch, .. } if !has_epoch(image, sender, broker_epoch) => {
                return Err(ErrorCode::StaleBrokerEpoch);
            }
            PartitionOperation::Elect { election_type } if ![PREFERRED, UNCLEAN].contains(&election_type) => {
                return Err(ErrorCode::InvalidRequest);
            }
            _ => {}
        }

        let tp = self.partition.resolve(image)?;
        let view = PartitionView::new(ledger, controller, image, tp).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let next = match &self.operation {
            PartitionOperation::AlterIsr { sender, proposal, .. } => return Ok(alter_isr(view, *sender, proposal)),
            PartitionOperation::Elect { election_type: UNCLEAN } => return elect_uncleanly(view),
            PartitionOperation::Elect { .. } => elect_preferred(view)?,
            PartitionOperation::Reassign { target, may_resize } => reassign(view, target, *may_resize)?,
            PartitionOperation::Cancel => cancel(view)?,
        };
        Ok(vec![Outcome::new(ErrorCode::None, view, next)])
    }
}

/// A request that a controller has received.
pub(super) struct OpenRequest {
    pub controller: BrokerId,
    /// The offset of the controller's image when the request arrived.
    pub first_image: MetadataOffset,
    pub items: Vec<RequestItem>,
    /// The type of election, if the request asks for one in every partition.
    pub elects_everywhere: Option<i8>,
    /// Whether it has ended with an unknown outcome.
    pub has_ended: bool,
}

impl OpenRequest {
    /// Returns `None` for a request that is not about partitions, or is malformed.
    pub fn read(ledger: &Ledger, served: &ServedRequest) -> Option<Self> {
        let controller = served.node;
        let first_image = ledger.metadata.applied_by(controller, true);
        let mut open = Self { controller, first_image, items: Vec::new(), elects_everywhere: None, has_ended: false };
        match envelopes::head(served)?.api_key {
            api::ALTER_PARTITION => open.add_proposals(envelopes::request(served)?),
            api::ELECT_LEADERS => open.add_elections(envelopes::request(served)?, &ledger.metadata.image),
            api::ALTER_PARTITION_REASSIGNMENTS => open.add_reassignments(envelopes::request(served)?),
            api::LIST_PARTITION_REASSIGNMENTS => {}
            _ => return None,
        }
        Some(open)
    }

    /// Extends an election in every partition to this one.
    pub fn partition_created(&mut self, image: &Image, tp: TopicPartition) {
        let Some((election_type, topic)) = self.elects_everywhere.zip(image.topic(tp.topic_id)) else { return };
        let partition = PartitionKey::ByName(topic.name.to_string(), tp.partition.0);
        if self.items.iter().all(|item| item.partition != partition) {
            self.add(partition, PartitionOperation::Elect { election_type });
        }
    }

    fn add(&mut self, partition: PartitionKey, operation: PartitionOperation) {
        self.items.push(RequestItem { partition, operation, committed: Vec::new(), is_only_cause: false });
    }

    fn add_proposals(&mut self, request: AlterPartitionRequest) {
        let sender = request.broker_id.into();
        for topic in request.topics {
            for proposal in topic.partitions {
                let partition = PartitionKey::ById(TopicId(topic.topic_id), proposal.partition_index);
                self.add(
                    partition,
                    PartitionOperation::AlterIsr { sender, broker_epoch: request.broker_epoch, proposal },
                );
            }
        }
    }

    fn add_elections(&mut self, request: ElectLeadersRequest, image: &Image) {
        let election_type = request.election_type;
        if request.topic_partitions.is_none() {
            self.elects_everywhere = Some(election_type);
            for (tp, _) in image.partitions() {
                self.partition_created(image, tp);
            }
        }
        for topic in request.topic_partitions.into_iter().flatten() {
            for index in topic.partitions {
                self.add(
                    PartitionKey::ByName(topic.topic.to_string(), index),
                    PartitionOperation::Elect { election_type },
                );
            }
        }
    }

    fn add_reassignments(&mut self, request: AlterPartitionReassignmentsRequest) {
        let may_resize = request.allow_replication_factor_change;
        for topic in request.topics {
            for partition in topic.partitions {
                let operation = match &partition.replicas {
                    Some(target) => PartitionOperation::Reassign { target: broker_ids(target), may_resize },
                    None => PartitionOperation::Cancel,
                };
                self.add(PartitionKey::ByName(topic.name.to_string(), partition.partition_index), operation);
            }
        }
    }
}

pub(super) fn broker_ids(ids: &[WireBrokerId]) -> Vec<BrokerId> {
    ids.iter().map(|id| BrokerId(id.0)).collect()
}

fn has_epoch(image: &Image, broker: BrokerId, broker_epoch: i64) -> bool {
    image.broker(broker).is_some_and(|registration| registration.epoch.0 == broker_epoch)
}

fn has_duplicates(brokers: &[BrokerId]) -> bool {
    brokers.iter().enumerate().any(|(position, broker)| brokers[..position].contains(broker))
}

fn alter_isr(view: PartitionView<'_>, sender: BrokerId, proposal: &PartitionData) -> Vec<Outcome> {
    let old = view.state;
    let mut isr = broker_ids(&proposal.new_isr);
    isr.extend(proposal.new_isr_with_epochs.iter().map(|member| BrokerId(member.broker_id.0)));

    let mut outcomes = Vec::new();
    match validate_proposal(view, sender, proposal, &isr) {
        // Unlike Kafka, gregor makes sure that a late copy of the request cannot succeed.
        Err(ErrorCode::IneligibleReplica) => {
            let next = PartitionImage { partition_epoch: old.partition_epoch.next(), ..old.clone() };
            outcomes.push(Outcome::new(ErrorCode::IneligibleReplica, view, next));
        }
        Err(code) => outcomes.push(Outcome::unchanged(code)),
        Ok(recovery_state) => {
            // Unlike Kafka, a newly active controller removes no member until that has had time to report a restore.
            if !difference(&old.isr, &isr).is_empty() {
                outcomes.push(Outcome::unchanged(ErrorCode::RequestTimedOut));
            }
            let mut transition = view.transition(Election::Automatic);
            transition.is_target_synced =
                difference(&old.isr, &isr).is_empty() && difference(&isr, &old.isr).is_empty();
            transition.target.isr = isr;
            transition.target.leader_recovery_state = recovery_state;
            let next = transition.result();
            let code = if next.leader == old.leader { ErrorCode::None } else { ErrorCode::NewLeaderElected };
            outcomes.push(Outcome::new(code, view, next));
        }
    }

    for outcome in &mut outcomes {
        let state = outcome.written.as_ref().unwrap_or(old);
        outcome.answer.state = (state.leader == Some(sender)).then(|| LeaderState {
            leader: sender,
            leader_epoch: state.leader_epoch.0,
            partition_epoch: state.partition_epoch.0,
            isr: state.isr.clone(),
            recovery_state: state.leader_recovery_state.code(),
            min_isr: Some(view.min_isr.min(state.replicas.len())),
        });
    }
    outcomes
}

/// Returns the proposed recovery state, or the first reason to refuse (KIP-497, KIP-704, KIP-841, KIP-903).
fn validate_proposal(
    view: PartitionView<'_>,
    sender: BrokerId,
    proposal: &PartitionData,
    isr: &[BrokerId],
) -> Result<LeaderRecoveryState, ErrorCode> {
    let state = view.state;
    let recovery_state = LeaderRecoveryState::from_code(proposal.leader_recovery_state);
    let may_be_recovering = isr.len() == 1 && state.leader_recovery_state == LeaderRecoveryState::Recovering;
    let mut with_epochs = proposal.new_isr_with_epochs.iter().filter(|member| member.broker_epoch != -1);
    let has_stale_member =
        with_epochs.any(|member| !has_epoch(view.image, member.broker_id.into(), member.broker_epoch));

    let refusals = [
        (proposal.leader_epoch > state.leader_epoch.0, ErrorCode::NotController),
        (proposal.partition_epoch > state.partition_epoch.0, ErrorCode::NotController),
        (proposal.leader_epoch < state.leader_epoch.0, ErrorCode::FencedLeaderEpoch),
        (state.leader != Some(sender), ErrorCode::InvalidRequest),
        (proposal.partition_epoch < state.partition_epoch.0, ErrorCode::InvalidUpdateVersion),
        (has_duplicates(isr) || !difference(isr, &state.replicas).is_empty(), ErrorCode::InvalidRequest),
        (!isr.contains(&sender), ErrorCode::InvalidRequest),
        (recovery_state != Some(LeaderRecoveryState::Recovered) && !may_be_recovering, ErrorCode::InvalidRequest),
        (has_stale_member || isr.iter().any(|member| !view.is_available(*member)), ErrorCode::IneligibleReplica),
    ];
    match refusals.into_iter().find(|(applies, _)| *applies) {
        Some((_, code)) => Err(code),
        None => recovery_state.ok_or(ErrorCode::InvalidRequest),
    }
}

fn elect_preferred(view: PartitionView<'_>) -> Result<PartitionImage, ErrorCode> {
    let preferred = view.state.replicas[0];
    if view.state.leader == Some(preferred) {
        return Err(ErrorCode::ElectionNotNeeded);
    }
    let next = view.transition(Election::Favouring(preferred)).result();
    if next == *view.state { Err(ErrorCode::PreferredLeaderNotAvailable) } else { Ok(next) }
}

fn elect_uncleanly(view: PartitionView<'_>) -> Result<Vec<Outcome>, ErrorCode> {
    if view.state.leader.is_some() {
        return Err(ErrorCode::ElectionNotNeeded);
    }
    let next = view.transition(Election::Unclean).result();
    if next.leader.is_none() {
        return Err(ErrorCode::EligibleLeadersNotAvailable);
    }
    if !view.compares_logs {
        return Ok(vec![Outcome::new(ErrorCode::None, view, next)]);
    }

    // Unlike Kafka, gregor refuses until the available replicas have reported their logs, and then chooses by those.
    let mut outcomes = vec![Outcome::unchanged(ErrorCode::EligibleLeadersNotAvailable)];
    for winner in view.available_replicas() {
        let next = view.transition(Election::Recovery { winner, keeps_last_known: false }).result();
        outcomes.push(Outcome::new(ErrorCode::None, view, next));
    }
    Ok(outcomes)
}

/// Starts a reassignment, or replaces the one in progress (KIP-455, KIP-860, KIP-1066).
fn reassign(view: PartitionView<'_>, target: &[BrokerId], may_resize: bool) -> Result<PartitionImage, ErrorCode> {
    let old = view.state;
    let is_usable = |id: &BrokerId| view.image.broker(*id).is_some_and(|broker| !broker.is_cordoned());
    if target.is_empty() || has_duplicates(target) || !target.iter().all(is_usable) {
        return Err(ErrorCode::InvalidReplicaAssignment);
    }
    if !may_resize && target.len() != difference(&old.replicas, &old.removing_replicas).len() {
        return Err(ErrorCode::InvalidReplicationFactor);
    }

    // Unlike in Kafka, a replica that both reassignments add always stays an adding one, so a cancellation removes it.
    let original = difference(&old.replicas, &old.adding_replicas);
    let mut adding = difference(target, &original);
    adding.sort_unstable();
    let mut removing = difference(&old.replicas, target);
    removing.sort_unstable();

    let mut transition = view.transition(Election::Automatic);
    transition.target.replicas = [target, &removing].concat();
    transition.target.adding_replicas = adding;
    transition.target.removing_replicas = removing;
    Ok(transition.result())
}

/// Removes the adding replicas (`PartitionReassignmentRevert`).
fn cancel(view: PartitionView<'_>) -> Result<PartitionImage, ErrorCode> {
    let old = view.state;
    if !old.is_reassigning() {
        return Err(ErrorCode::NoReassignmentInProgress);
    }

    let may_lose_records = view.strategy == RecoveryStrategy::Aggressive && old.leader.is_some();
    let mut transition = view.transition(if may_lose_records { Election::Unclean } else { Election::Automatic });
    transition.target.replicas = difference(&old.replicas, &old.adding_replicas);
    transition.target.isr = difference(&old.isr, &old.adding_replicas);
    transition.target.adding_replicas.clear();
    transition.target.removing_replicas.clear();
    let next = transition.result();

    // Unlike Kafka, gregor relies on the ELR too, but never gives up a leader that has no successor.
    let keeps_records = next.replicas.iter().any(|replica| old.isr.contains(replica) || old.elr.contains(replica));
    let keeps_leader = next.leader.is_some() || old.leader.is_none();
    if keeps_leader && (keeps_records || may_lose_records) {
        Ok(next)
    } else {
        Err(ErrorCode::InvalidReplicaAssignment)
    }
}

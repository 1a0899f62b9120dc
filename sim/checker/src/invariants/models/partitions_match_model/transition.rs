//! Pure. The leader, the ELR and the epochs that follow from a new ISR or assignment (KIP-966, `PartitionChangeBuilder`).
//!
//! 1. A reassignment completes if all its target replicas are in the ISR (KAFKA-15665). If it leaves them on one
//!    machine, the leader must also report that they have synced, by proposing the unchanged ISR.
//! 2. The candidates are the ISR or, if that is empty, the ELR. The leader stays if it is an available candidate.
//!    Otherwise the first such replica in the assignment leads, or else the winner of an unclean election.
//! 3. While the ISR is below its minimum size, the replicas that have left it form the ELR. Those that may have lost
//!    records form the last known ELR instead. With `gregor.unclean.recovery.enable=false`, the last known ELR is, as in
//!    Kafka, the last leader of a partition that has none.
//! 4. The leader epoch rises if the leader changes or a replica is removed, and the partition epoch with any change.

use crate::invariants::Ledger;
use metadata::{
    config::{Properties, RecoveryStrategy},
    image::{Image, PartitionImage},
    record::{ConfigResource, LeaderRecoveryState},
};
use protocol::ids::{BrokerId, DirectoryId, TopicPartition};
use std::fmt;

/// A partition, with all that one controller's decision about it depends on.
#[derive(Clone, Copy)]
pub(super) struct PartitionView<'a> {
    pub image: &'a Image,
    pub tp: TopicPartition,
    pub topic: &'a str,
    pub state: &'a PartitionImage,
    /// `min.insync.replicas` as configured, which may exceed the number of replicas.
    pub min_isr: usize,
    pub strategy: RecoveryStrategy,
    /// `gregor.unclean.recovery.enable`.
    pub compares_logs: bool,
}

impl<'a> PartitionView<'a> {
    /// Returns `None` if the image lacks the partition.
    pub fn new(ledger: &Ledger, controller: BrokerId, image: &'a Image, tp: TopicPartition) -> Option<Self> {
        let state = image.partition(tp)?;
        let topic = &*image.topic(tp.topic_id)?.name;
        let properties = &ledger.setup.node_properties[&controller];

        let scopes = [
            ConfigResource::Topic(topic.into()),
            ConfigResource::Broker(Some(controller)),
            ConfigResource::Broker(None),
        ];
        let config = |name| config_value(image, &scopes, properties, name);
        let strategy = match (&*config("unclean.leader.election.enable"), &*config("unclean.recovery.strategy")) {
            ("true", _) | (_, "aggressive") => RecoveryStrategy::Aggressive,
            (_, "none") => RecoveryStrategy::None,
            _ => RecoveryStrategy::Balanced,
        };
        let min_isr = config("min.insync.replicas").parse().unwrap_or(1);
        Some(Self { image, tp, topic, state, min_isr, strategy, compares_logs: properties.has_unclean_recovery() })
    }

    /// Returns whether the replica's broker is registered, and has the replica's log directory (KIP-858).
    pub fn is_online(self, replica: BrokerId) -> bool {
        let directory = self.state.directory_of(replica);
        let broker = self.image.broker(replica);
        broker.is_some_and(|broker| directory == DirectoryId::ZERO || broker.directories.contains(&directory))
    }

    /// Returns whether a replica may lead or be in the ISR (KIP-841).
    pub fn is_available(self, replica: BrokerId) -> bool {
        let is_in_service =
            self.image.broker(replica).is_some_and(|broker| !broker.fenced && !broker.controlled_shutdown);
        is_in_service && self.is_online(replica)
    }

    pub fn available_replicas(self) -> impl Iterator<Item = BrokerId> {
        self.state.replicas.iter().copied().filter(move |replica| self.is_available(*replica))
    }

    /// Starts a transition that keeps the ISR and the assignment.
    pub fn transition(self, election: Election) -> Transition<'a> {
        Transition {
            view: self,
            target: self.state.clone(),
            election,
            is_target_synced: false,
            leaving: None,
            distrusted: None,
        }
    }

    /// Returns the state after a replica has gone out of service. Unless `is_trusted`, it may have lost records.
    pub fn without(self, replica: BrokerId, is_trusted: bool) -> PartitionImage {
        let mut transition = self.transition(Election::Automatic);
        transition.target.isr.retain(|member| *member != replica);
        transition.leaving = Some(replica);
        transition.distrusted = (!is_trusted).then_some(replica);
        transition.result()
    }

    /// Gives a new state of this partition its epochs.
    pub fn with_epochs(self, mut new: PartitionImage) -> PartitionImage {
        let old = self.state;
        if new.leader != old.leader || old.replicas.iter().any(|replica| !new.replicas.contains(replica)) {
            new.leader_epoch = old.leader_epoch.next();
        }
        if new != *old {
            new.partition_epoch = old.partition_epoch.next();
        }
        new
    }
}

impl fmt::Display for PartitionView<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { tp, min_isr, .. } = self;
        write!(f, "{tp} with min ISR {min_isr} at metadata offset {}: {}", self.image.offset(), describe(self.state))
    }
}

/// Returns the value of a config in the first scope that has one, in lower case. It is empty for the default.
fn config_value(image: &Image, scopes: &[ConfigResource], properties: &Properties, name: &str) -> String {
    let dynamic = scopes.iter().find_map(|scope| image.configs.get(scope, name));
    let value = dynamic.or_else(|| Some(properties.get(name)?.value.as_str()));
    value.unwrap_or_default().trim().to_ascii_lowercase()
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Election {
    /// The one that is part of any change.
    Automatic,
    /// This replica takes over if it is an available candidate.
    Favouring(BrokerId),
    /// Without a candidate, any available replica will do.
    Unclean,
    /// Without a candidate, this replica leads because of its log. The last known ELR stays if all its logs were compared.
    Recovery { winner: BrokerId, keeps_last_known: bool },
}

/// A change whose consequences are yet to be derived.
pub(super) struct Transition<'a> {
    view: PartitionView<'a>,
    /// The wanted ISR, assignment and recovery state.
    pub target: PartitionImage,
    election: Election,
    pub is_target_synced: bool,
    /// A replica that cannot lead, although the image does not say so yet.
    leaving: Option<BrokerId>,
    distrusted: Option<BrokerId>,
}

impl Transition<'_> {
    /// Returns the partition's next state, which equals the current one if there is nothing to write.
    pub fn result(mut self) -> PartitionImage {
        let old = self.view.state;
        self.complete_reassignment();

        let mut eligible = [&old.isr[..], &old.elr].concat();
        let mut last_known = [&eligible[..], &old.last_known_elr].concat();
        eligible.retain(|replica| self.distrusted != Some(*replica) && self.target.replicas.contains(replica));

        self.target.leader = self.clean_leader(&eligible);
        if let Some(leader) = self.target.leader {
            if self.target.isr.is_empty() {
                self.target.isr.push(leader);
            }
        } else if let Some(leader) = self.unclean_leader(eligible.is_empty()) {
            self.target.leader = Some(leader);
            self.target.isr = vec![leader];
            self.target.leader_recovery_state = LeaderRecoveryState::Recovering;
            eligible.clear();
            if !matches!(self.election, Election::Recovery { keeps_last_known: true, .. }) {
                last_known.clear();
            }
        }
        // Kafka would wait for the next change if the new leader is the last replica that the reassignment needs.
        self.complete_reassignment();

        last_known.retain(|replica| !eligible.contains(replica));
        self.target.elr = self.outside_small_isr(&eligible);
        self.target.last_known_elr = match (old.leader, self.target.leader) {
            _ if self.view.compares_logs => self.outside_small_isr(&last_known),
            (_, Some(_)) => Vec::new(),
            (Some(last_leader), None) => vec![last_leader],
            (None, None) => old.last_known_elr.clone(),
        };
        self.view.with_epochs(self.target)
    }

    fn complete_reassignment(&mut self) {
        let target = &mut self.target;
        let staying = difference(&target.replicas, &target.removing_replicas);
        let image = self.view.image;
        let awaits_sync = !self.is_target_synced
            && staying != target.replicas
            && target.isr.iter().all(|member| image.broker(*member).is_some_and(|it| it.syncs_on_one_machine()))
            && image.are_on_one_machine(staying.iter().copied());
        if !awaits_sync && staying.iter().all(|replica| target.isr.contains(replica)) {
            target.isr.retain(|replica| staying.contains(replica));
            target.replicas = staying;
            target.adding_replicas.clear();
            target.removing_replicas.clear();
        }
    }

    /// Returns those of `replicas` that are not in the ISR, or none if the high watermark can advance without them.
    fn outside_small_isr(&self, replicas: &[BrokerId]) -> Vec<BrokerId> {
        if self.target.isr.len() >= self.view.min_isr {
            return Vec::new();
        }
        let mut outside = difference(&self.target.replicas, &self.target.isr);
        outside.retain(|replica| replicas.contains(replica));
        outside
    }

    fn can_lead(&self, replica: BrokerId) -> bool {
        self.leaving != Some(replica) && self.target.replicas.contains(&replica) && self.view.is_available(replica)
    }

    fn clean_leader(&self, eligible: &[BrokerId]) -> Option<BrokerId> {
        let candidates = if self.target.isr.is_empty() { eligible } else { &self.target.isr };
        let mut ranking = Vec::new();
        if let Election::Favouring(favourite) = self.election {
            ranking.push(favourite);
        }
        ranking.extend(self.view.state.leader);
        ranking.extend(&self.target.replicas);
        ranking.into_iter().find(|replica| candidates.contains(replica) && self.can_lead(*replica))
    }

    fn unclean_leader(&self, is_elr_empty: bool) -> Option<BrokerId> {
        let PartitionView { state, strategy, compares_logs, .. } = self.view;
        let mut ranking: Vec<BrokerId> = Vec::new();

        let is_permitted = strategy != RecoveryStrategy::None || self.election == Election::Unclean;
        // Unlike in Kafka, an only replica that has lost its log is not elected without its report.
        let is_only_copy = state.replicas.len() == 1 && (state.had_all_committed(state.replicas[0]) || !compares_logs);
        if is_elr_empty && is_only_copy {
            ranking.extend(&state.replicas);
        } else if is_elr_empty && !compares_logs && is_permitted {
            ranking.extend(&state.last_known_elr);
        }

        match self.election {
            Election::Recovery { winner, .. } => ranking.push(winner),
            // A replica that is being added may still be empty.
            Election::Unclean if compares_logs => {
                ranking.extend(difference(&self.target.replicas, &self.target.adding_replicas));
                ranking.extend(&self.target.replicas);
            }
            Election::Unclean => ranking.extend(&self.target.replicas),
            Election::Automatic if !compares_logs && strategy == RecoveryStrategy::Aggressive => {
                ranking.extend(&self.target.replicas);
            }
            Election::Automatic | Election::Favouring(_) => {}
        }
        ranking.into_iter().find(|replica| self.can_lead(*replica))
    }
}

/// Returns the brokers of `all` that are not in `removed`, in their order.
pub(super) fn difference(all: &[BrokerId], removed: &[BrokerId]) -> Vec<BrokerId> {
    all.iter().copied().filter(|broker| !removed.contains(broker)).collect()
}

/// Compares two states, apart from the fields that an image derives by itself.
pub(super) fn is_same(one: &PartitionImage, other: &PartitionImage) -> bool {
    *one == PartitionImage { directories: one.directories.clone(), unclean_epoch: one.unclean_epoch, ..other.clone() }
}

/// Returns a state as it appears in violations, without its empty lists.
pub(super) fn describe(state: &PartitionImage) -> String {
    let lists = [
        ("leader", state.leader.as_slice()),
        ("replicas", &state.replicas[..]),
        ("adding", &state.adding_replicas[..]),
        ("removing", &state.removing_replicas[..]),
        ("ISR", &state.isr[..]),
        ("ELR", &state.elr[..]),
        ("last known ELR", &state.last_known_elr[..]),
    ];
    let mut parts = Vec::new();
    for (name, brokers) in lists {
        if !brokers.is_empty() {
            let ids: Vec<String> = brokers.iter().map(ToString::to_string).collect();
            parts.push(format!("{name} {}", ids.join(",")));
        }
    }
    if state.leader_recovery_state == LeaderRecoveryState::Recovering {
        parts.push("recovering".into());
    }
    format!("[{}; leader epoch {}; partition epoch {}]", parts.join("; "), state.leader_epoch, state.partition_epoch)
}

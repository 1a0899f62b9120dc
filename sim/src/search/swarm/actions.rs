//! Pure. Chooses the few kinds of faults and of admin operations that one timeline has.
//!
//! Each kind has a weight, which is zero where the scenario lacks what it needs. A kind that needs a rare feature weighs
//! more, so that the two probabilities do not multiply.

use super::{
    Focus, KeyedRng,
    configs::{changes, may_be_compacted},
    features::records_per_s,
    senders::{self, UsedApi},
    transactions::INITIAL_VERSION,
};
use crate::world::faults;
use client::PartitionName;
use metadata::config::{broker_keys, keys::ConfigScope, topic_keys};
use metadata::image::{METADATA_VERSION, METADATA_VERSION_RANGE};
use protocol::{
    ids::{BrokerId, Offset, PartitionIndex},
    topic_name::{OFFSETS_TOPIC, SHARE_STATE_TOPIC},
    transaction::TRANSACTION_STATE_TOPIC,
};
use scenario::{
    AdminOperation, Budget, InternalKind, Scenario, TopicSpec, VERSION_LIMIT,
    fault::{DiskEffect, FaultKind, Prerequisite, TargetKind},
};

/// The faults that replace a leader. Most timelines have one of them.
pub const FAILOVERS: [FaultKind; 5] =
    [FaultKind::Kill, FaultKind::PowerLoss, FaultKind::Pause, FaultKind::Restart, FaultKind::Isolate];
/// The percentage of timelines that have only operations, so that nothing excuses an error.
const FAULTLESS_PERCENT: u64 = 8;
/// The percentage of seeds whose operator moves the replicas and leaders of any topic, instead of the first.
const ANY_TOPIC_PERCENT: u64 = 35;
/// The percentage of seeds with groups or transactions in which writes to a disk fail, beside their other faults.
const COORDINATOR_DISK_PERCENT: u64 = 20;

/// How much more a fault weighs if it concerns the focus of its seed.
const FOCUS_FACTOR: u64 = 4;

/// A kind of step.
#[derive(Clone)]
pub enum Action {
    /// A fault of nodes, links or clients.
    Fault(FaultKind),
    /// A fault of the messages of one API.
    Messages(FaultKind, UsedApi),
    /// An admin operation.
    Operation(OperationKind),
}

/// The kinds of admin operations. One may also undo itself, as a cancellation does.
#[derive(Clone, Copy)]
pub enum OperationKind {
    Reassign,
    Elect,
    ElectUncleanly,
    Move,
    Grow,
    Throttle,
    SetMinIsr,
    SetCleanupPolicy,
    SetConfig,
    DeleteRecords,
    Unregister,
    Finalize,
    ResetShareGroup,
    DeleteShareGroup,
    SetGroupConfig,
}

/// Returns the few actions that suit a scenario.
pub fn choose(draws: &KeyedRng, scenario: &Scenario) -> Vec<Action> {
    let is_faultless = draws.chance("faultless", 0, FAULTLESS_PERCENT);
    let operations = if is_faultless { 3 } else { draws.weighted("operations", &[(3, 0), (4, 1), (3, 2)]) };
    let operation =
        |nth| Action::Operation(draws.fork("operation", nth).weighted("kind", &operation_weights(scenario)));
    let mut actions: Vec<Action> = (0..operations).map(operation).collect();
    if is_faultless {
        return actions;
    }
    let weights: Vec<_> = faults::INJECTABLE.iter().map(|&kind| (fault_weight(kind, scenario), kind)).collect();
    for draws in (0..draws.between("faults", 0, 1, 3)).map(|nth| draws.fork("fault", nth)) {
        let kind = draws.weighted("kind", &weights);
        actions.push(match kind.target() {
            TargetKind::Messages => Action::Messages(kind, senders::draw(&draws, scenario, kind)),
            _ => Action::Fault(kind),
        });
    }
    // A coordinator has a path of its own for a failed write, which no other fault reaches.
    let has_coordinator = scenario.first_group().is_some() || scenario.has_transactions();
    if has_coordinator && draws.chance("coordinator-disk", 0, COORDINATOR_DISK_PERCENT) {
        let failing = weights.iter().filter(|(weight, kind)| *weight > 0 && fails_writes(*kind));
        let kinds: Vec<FaultKind> = failing.map(|(_, kind)| *kind).collect();
        actions.push(Action::Fault(*draws.pick("coordinator-disk-fault", 0, &kinds)));
    }
    if draws.chance("fails-over", 0, 75) {
        actions.push(Action::Fault(*draws.pick("failover", 0, &FAILOVERS)));
    }
    // A node that is only partly cut off is the hardest one for the others to do without.
    if scenario.lasting_faults {
        actions.extend([FaultKind::Partition, FaultKind::OneWayCut].map(Action::Fault));
    }
    actions
}

fn fails_writes(kind: FaultKind) -> bool {
    kind.effects().disk == DiskEffect::Errors && kind.target() != TargetKind::Controller
}

/// Returns whether a restore of the quorum keeps what the scenario relies on. It undoes changes to ACLs and topics, and
/// may delete `__transaction_state`.
fn survives_restore(scenario: &Scenario) -> bool {
    let has_operator = scenario.workloads.iter().any(|load| load.kind().is_operator());
    let elects_cleanly = !scenario.topics[0].properties.contains_key(topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE.name());
    let keeps_records = scenario.budget() == Budget::Within && elects_cleanly;
    keeps_records && !has_operator && !scenario.has_transactions() && scenario.timeline.is_empty()
}

fn fault_weight(kind: FaultKind, scenario: &Scenario) -> u64 {
    let cluster = &scenario.cluster;
    let is_old = cluster.properties.contains_key(VERSION_LIMIT);
    let has_coordinator = scenario.first_group().is_some() || scenario.has_transactions();
    let prerequisite = kind.spec().prerequisite;

    let (weight, is_possible) = match (kind, kind.target()) {
        // The budget `edge` loses nodes, after the timeline.
        (FaultKind::NodeLoss, _) => (0, false),
        (FaultKind::Upgrade, _) => (150, is_old),
        (FaultKind::RestoreQuorum, _) => (8, !is_old && survives_restore(scenario) && !scenario.has_tiered_topic()),
        (FaultKind::FormatStandalone, _) => (6, !cluster.combined),
        (FaultKind::MetadataLogsAway, _) => (2, !cluster.combined),
        (_, TargetKind::Controller) => (6, !is_old && cluster.controllers > 1),
        _ if prerequisite == Some(Prerequisite::DedicatedControllers) => (5, !cluster.combined),
        _ if prerequisite == Some(Prerequisite::SeveralDirectories) => (6, cluster.log_directories > 1),
        (_, TargetKind::Messages) => (8, true),
        (_, TargetKind::Client) => (if has_coordinator { 4 } else { 1 }, true),
        (
            FaultKind::Partition
            | FaultKind::CorruptFiles
            | FaultKind::BitFlip
            | FaultKind::LostFiles
            | FaultKind::ClockJump,
            _,
        ) => (6, true),
        _ if FAILOVERS.contains(&kind) => (4, true),
        _ => (2, true),
    };

    let factor = if is_in_focus(kind, Focus::of(scenario)) { FOCUS_FACTOR } else { 1 };
    if is_possible { weight * factor } else { 0 }
}

fn is_in_focus(kind: FaultKind, focus: Focus) -> bool {
    let target = kind.target();
    let is_of_storage = kind.effects().disk.impairs_log_directories();
    match focus {
        Focus::Replication => {
            matches!(target, TargetKind::Node | TargetKind::Broker | TargetKind::Messages) && !is_of_storage
        }
        Focus::Storage => is_of_storage && target != TargetKind::Controller,
        Focus::Quorum => matches!(target, TargetKind::Controller | TargetKind::Cluster),
        Focus::Groups | Focus::Transactions | Focus::Shares => {
            matches!(target, TargetKind::Client | TargetKind::Messages)
        }
    }
}

fn operation_weights(scenario: &Scenario) -> Vec<(u64, OperationKind)> {
    use OperationKind::*;
    let cluster = &scenario.cluster;
    let is_compacted = scenario.is_compacted(&scenario.topics[0]);
    let may_lose_data = scenario.budget() == Budget::Beyond;
    let all = [
        (Reassign, if cluster.brokers > 3 { 20 } else { 6 }, cluster.brokers > 1),
        (Elect, 2, true),
        (ElectUncleanly, 10, may_lose_data),
        (Move, 30, cluster.log_directories > 1),
        (Grow, if scenario.first_group().is_some() { 6 } else { 1 }, true),
        (Throttle, 2, true),
        (SetMinIsr, 4, true),
        (SetCleanupPolicy, 4, is_compacted || may_be_compacted(scenario)),
        (SetConfig, 12, true),
        // A topic that is only compacted refuses it.
        (DeleteRecords, if is_compacted { 3 } else { 6 }, true),
        // A broker that is unregistered leaves the ELR, as if it had lost its disk.
        (Unregister, 3, may_lose_data),
        (Finalize, 60, [VERSION_LIMIT, INITIAL_VERSION].iter().any(|key| cluster.properties.contains_key(*key))),
        (ResetShareGroup, 10, scenario.has_share_groups()),
        (DeleteShareGroup, 8, scenario.has_share_groups()),
        (SetGroupConfig, 4, scenario.has_share_groups() || scenario.has_internal_workload(&[InternalKind::Streams])),
    ];
    all.into_iter().map(|(kind, weight, is_possible)| (weight * u64::from(is_possible), kind)).collect()
}

/// Draws a partition of the first topic. Mostly it is the first one, so that the steps meet.
pub fn draw_partition(draws: &KeyedRng, scenario: &Scenario) -> PartitionName {
    draw_partition_of(draws, &scenario.topics[0])
}

fn draw_partition_of(draws: &KeyedRng, topic: &TopicSpec) -> PartitionName {
    let count = if draws.chance("any-partition", 0, 30) { topic.partitions } else { 1 };
    PartitionName::new(&topic.name, PartitionIndex((draws.draw("partition", 0) % count as u64) as i32))
}

/// Draws the topic whose replicas and leaders an operator moves, which may be that of a coordinator. All steps of a seed
/// get the same one, so that they meet.
fn draw_moved_topic(scenario: &Scenario) -> TopicSpec {
    let of_seed = KeyedRng { seed: scenario.seeds_or_default()[0] };
    if !of_seed.chance("moves-any-topic", 0, ANY_TOPIC_PERCENT) {
        return scenario.topics[0].clone();
    }

    let mut topics = scenario.topics.clone();
    for (name, partitions, is_used) in [
        (OFFSETS_TOPIC, broker_keys::OFFSETS_TOPIC_NUM_PARTITIONS, scenario.first_group().is_some()),
        (TRANSACTION_STATE_TOPIC, broker_keys::TRANSACTION_STATE_LOG_NUM_PARTITIONS, scenario.has_transactions()),
        (SHARE_STATE_TOPIC, broker_keys::SHARE_COORDINATOR_STATE_TOPIC_NUM_PARTITIONS, scenario.has_share_groups()),
    ] {
        if is_used {
            topics.push(TopicSpec::new(name, scenario.cluster.longest(partitions)));
        }
    }
    of_seed.pick("moved-topic", 0, &topics).clone()
}

impl OperationKind {
    /// Draws an operation for the time `at_ms`.
    pub fn draw(self, draws: &KeyedRng, scenario: &Scenario, at_ms: u64) -> AdminOperation {
        let topic = &match self {
            Self::Reassign | Self::Elect | Self::Move => draw_moved_topic(scenario),
            _ => scenario.topics[0].clone(),
        };
        let tp = draw_partition_of(draws, topic);
        let name = topic.name.clone();
        let replicas = scenario.replicas(topic) as u64;
        let brokers = draws.shuffled("brokers", (1..=scenario.cluster.brokers).map(BrokerId));
        let set = |key: &str, value: String| AdminOperation::Set(topic.name.clone(), vec![(key.into(), value)]);
        let is_rare = draws.chance("rare-form", 0, 25);
        let written = records_per_s(scenario) * at_ms / 1_000 / topic.partitions as u64;
        let offset = Offset(draws.between("to", 0, 0, written) as i64);
        let share_group = || draws.pick("group", 0, &Vec::from_iter(scenario.share_workloads())).group();
        match self {
            Self::Reassign if is_rare => AdminOperation::Cancel(tp),
            Self::Reassign => {
                let count = draws.between("count", 0, (replicas - 1).max(2), replicas + 1);
                AdminOperation::Reassign(tp, brokers.into_iter().take(count as usize).collect())
            }
            Self::Elect => AdminOperation::Elect(tp),
            Self::ElectUncleanly => AdminOperation::ElectUncleanly(tp),
            Self::Move => AdminOperation::Move(tp, brokers[0]),
            Self::Grow if is_rare => AdminOperation::Grow(OFFSETS_TOPIC.into(), 5),
            Self::Grow => AdminOperation::Grow(name, topic.partitions + draws.between("by", 0, 1, 3) as i32),
            Self::Throttle => {
                AdminOperation::Throttle(name, (!is_rare).then(|| draws.log_between("to", 0, 256, 8_192)))
            }
            Self::SetMinIsr => {
                let key = topic_keys::MIN_INSYNC_REPLICAS.name();
                set(key, changes::near_boundary(draws, key, draws.between("to", 0, 1, replicas).to_string()))
            }
            Self::SetCleanupPolicy => {
                set("cleanup.policy", draws.pick("policy", 0, &["delete", "compact", "compact,delete"]).to_string())
            }
            Self::SetConfig => changes::draw(draws, scenario, &changes::ALL_SCOPES, at_ms),
            Self::DeleteRecords => AdminOperation::Delete(tp, (!is_rare).then_some(offset)),
            Self::ResetShareGroup => AdminOperation::ResetShareGroup(share_group(), tp, offset),
            Self::DeleteShareGroup => {
                AdminOperation::DeleteShareGroup(share_group(), draws.chance("offsets", 0, 50).then_some(name))
            }
            Self::SetGroupConfig => changes::draw(draws, scenario, &[ConfigScope::Group], at_ms),
            Self::Unregister => AdminOperation::Unregister(brokers[0]),
            Self::Finalize if scenario.cluster.properties.contains_key(VERSION_LIMIT) => {
                AdminOperation::Finalize(METADATA_VERSION.into(), METADATA_VERSION_RANGE.max)
            }
            Self::Finalize => AdminOperation::Finalize("transaction.version".into(), 2),
        }
    }
}

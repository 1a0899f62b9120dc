//! Pure. Turns actions into steps. Independent steps would rarely meet, so a step often depends on something else: it
//! follows the start or the end of an earlier step, strikes the same node, strikes all nodes in turn, or waits for a change
//! in the cluster or for a client's message.

use super::{
    KeyedRng,
    actions::{Action, OperationKind, draw_partition},
    draw_strength, millis, senders, with_strength,
};
use crate::world::faults;
use client::{PartitionName, admin::ConfigResource};
use metadata::config::topic_keys;
use protocol::{
    ids::PartitionIndex,
    topic_name::{OFFSETS_TOPIC, SHARE_STATE_TOPIC},
};
use scenario::{
    AdminOperation, ClientSplit, NodeSelector, Scenario, StepApi, TimeSpan, TimelineStep,
    condition::{Condition, Measure, PartitionValue},
    fault::{FaultKind, TargetKind},
};
use transactions::metadata::TransactionState;

/// The faults that may accompany a restore of the quorum: they change leaders and ISRs, but destroy no data.
const RESTORE_SAFE_FAULTS: [FaultKind; 8] = [
    FaultKind::Kill,
    FaultKind::Restart,
    FaultKind::Pause,
    FaultKind::Isolate,
    FaultKind::Partition,
    FaultKind::DataCut,
    FaultKind::HeartbeatCut,
    FaultKind::Reset,
];
/// The percentage of operations that wait for the state in which they matter most.
const MOMENT_PERCENT: u64 = 40;
/// The period after a restore in which no fault starts, in milliseconds.
const RESTORE_QUIET_MS: u64 = 10_000;

/// Adds `count` of these actions to a timeline. They start by about `last_ms`.
pub fn extend(draws: &KeyedRng, actions: &[Action], count: u64, last_ms: u64, scenario: &mut Scenario) {
    let waiting_percent = draws.weighted("waiting", &[(2, 0), (2, 25), (1, 60)]);
    for draws in (0..count).map(|nth| draws.fork("step", nth)) {
        let earlier = (!scenario.timeline.is_empty()).then(|| draws.pick("earlier", 0, &scenario.timeline));
        let following = earlier.filter(|_| draws.chance("follows", 0, 40)).and_then(|step| {
            let from = if draws.chance("follows-end", 0, 50) { step.first_end() } else { step.at };
            Some(millis(from?) + draws.log_between("gap", 0, 5, 4_000)).filter(|at| *at < last_ms)
        });
        let at_ms = following.unwrap_or_else(|| draws.between("at", 0, 0, last_ms));
        let waits = following.is_none() && draws.chance("waits", 0, waiting_percent);
        let steps = StepDraw { draws, scenario, earlier, at_ms, waits }.steps(draws.pick("action", 0, actions));
        scenario.timeline.extend(steps);
    }
    restrict_for_restore(scenario);
}

fn max_duration_ms(kind: FaultKind) -> u64 {
    faults::injector(kind).expect("the search draws only faults with an injector").max_duration_ms
}

/// Draws the steps for one use of an action.
#[derive(Clone, Copy)]
struct StepDraw<'a> {
    draws: KeyedRng,
    scenario: &'a Scenario,
    /// A step whose node this one may strike too.
    earlier: Option<&'a TimelineStep>,
    /// The start of the step.
    at_ms: u64,
    /// Whether the step waits for a condition from that time on.
    waits: bool,
}

impl StepDraw<'_> {
    fn steps(&self, action: &Action) -> Vec<TimelineStep> {
        let Self { draws, at_ms, .. } = self;
        match *action {
            Action::Operation(kind) => {
                // A second operation may meet the first one in progress.
                let second =
                    Self { draws: draws.fork("second", 0), at_ms: at_ms + draws.log_between("by", 0, 2, 500), ..*self };
                [*self]
                    .into_iter()
                    .chain(draws.chance("twice", 0, 30).then_some(second))
                    .map(|it| it.operation(kind))
                    .collect()
            }
            Action::Messages(kind, ref traffic) => {
                // Some APIs are sent only at the start, or rarely.
                let is_lasting = draws.chance("lasting", 0, 15);
                let at = Some(TimeSpan::millis(if is_lasting { 0 } else { *at_ms }));
                let step = TimelineStep {
                    duration: (!is_lasting).then(|| self.time("lasts", 2_000, max_duration_ms(kind))),
                    api: Some(StepApi::Kafka(traffic.key)),
                    node: Some(draws.pick("sender", 0, &traffic.senders).clone()),
                    fault: Some(kind),
                    at,
                    ..TimelineStep::default()
                };
                // The longest delays exceed the timeouts of requests and sessions.
                vec![with_strength(step, Some(draws.log_between("delay", 0, 100, 8_000)))]
            }
            Action::Fault(kind) => match kind.target() {
                TargetKind::Client => vec![self.client_fault(kind)],
                TargetKind::Cluster => {
                    vec![Self { waits: false, at_ms: at_ms / 4, ..*self }.fault(kind, None)]
                }
                _ if draws.chance("in-turn", 0, 12) => self.in_turn(kind),
                target => vec![self.fault(kind, Some(self.node(target)))],
            },
        }
    }

    fn operation(&self, kind: OperationKind) -> TimelineStep {
        // Each repetition adds a client's host, of which a long run would get too many.
        let repeats = self.draws.chance("repeats", 0, 15) && millis(self.scenario.duration) <= 3 * super::DURATION_MS.1;
        let operation = kind.draw(&self.draws, self.scenario, self.at_ms);
        let mut step = self.start();
        if !repeats && self.draws.chance("awaits-moment", 0, MOMENT_PERCENT) {
            step.when = self.moment_for(&operation).or(step.when);
        }
        TimelineStep { operation: Some(operation), every: repeats.then(|| self.time("every", 500, 3_000)), ..step }
    }

    /// Returns a condition under which an operation has an effect that it lacks in a healthy cluster.
    fn moment_for(&self, operation: &AdminOperation) -> Option<Condition> {
        // Without faults, the step would wait for ever.
        self.scenario.timeline.iter().find(|step| step.fault.is_some())?;

        let tp = draw_partition(&self.draws, self.scenario);
        let replicas = i64::from(self.scenario.replicas(&self.scenario.topics[0]));
        match operation.config_changes().first() {
            Some(change) if change.key.starts_with("unclean.") => Some(PartitionValue::Isr.of(tp).at_most(0)),
            Some(change) if change.key == topic_keys::MIN_INSYNC_REPLICAS.name() => {
                Some(PartitionValue::Isr.of(tp).at_most(replicas - 1))
            }
            Some(change) if matches!(change.resource, ConfigResource::Group(_)) => None,
            // The change reaches the replicas together with their new roles, and one of them may miss it.
            Some(_) => Some(PartitionValue::LeaderEpoch.of(tp).changes()),
            None => {
                matches!(operation, AdminOperation::ElectUncleanly(_)).then(|| PartitionValue::Isr.of(tp).at_most(0))
            }
        }
    }

    fn time(&self, key: &str, least_ms: u64, most_ms: u64) -> TimeSpan {
        TimeSpan::millis(self.draws.log_between(key, 0, least_ms, most_ms))
    }

    /// Returns a step that has only its start.
    fn start(&self) -> TimelineStep {
        TimelineStep {
            at: Some(TimeSpan::millis(self.at_ms)),
            when: self.waits.then(|| self.condition(&self.draws)),
            after: (self.waits && self.draws.chance("delayed", 0, 50)).then(|| self.time("after", 1, 500)),
            ..TimelineStep::default()
        }
    }

    fn condition(&self, draws: &KeyedRng) -> Condition {
        let mut records = Vec::from(TransactionState::ALL.map(Measure::TransactionRecords));
        records.extend([Measure::NextProducerIds, Measure::NextProducerIds]);
        let of_transaction = || draws.pick("record", 0, &records).clone().changes();
        let of_others = match draws.draw("condition", 0) % 3 {
            0 => self.scenario.has_transactions().then(of_transaction),
            1 => self.message(draws),
            _ => None,
        };

        let tp = draw_partition(draws, self.scenario);
        let of_partition = [
            PartitionValue::LeaderEpoch.of(tp.clone()),
            PartitionValue::Isr.of(tp.clone()),
            PartitionValue::PartitionEpoch.of(tp),
        ];
        of_others.unwrap_or_else(|| draws.pick("measure", 0, &of_partition).clone().changes())
    }

    /// Returns a condition that holds at a step of a client's protocol.
    fn message(&self, draws: &KeyedRng) -> Option<Condition> {
        let api = senders::draw_client_api(draws, self.scenario)?;
        let directions = [Measure::Requests(api), Measure::Responses(api)];
        Some(draws.pick("direction", 0, &directions).clone().changes())
    }

    /// Returns a fault of any client, or of the one that sends or receives a message.
    fn client_fault(&self, kind: FaultKind) -> TimelineStep {
        let step = self.fault(kind, None);
        TimelineStep {
            when: self.message(&self.draws).filter(|_| self.draws.chance("at-message", 0, 50)),
            after: None,
            ..step
        }
    }

    fn fault(&self, kind: FaultKind, node: Option<NodeSelector>) -> TimelineStep {
        let draws = &self.draws;
        let longest = max_duration_ms(kind).clamp(100, 10_000);
        // Half of the faults end before a timeout can, and the others around the timeouts.
        let least = if draws.chance("brief", 0, 45) { 20 } else { longest / 3 };
        let other = Self { draws: draws.fork("other", 0), ..*self };
        let stays =
            self.scenario.lasting_faults && kind.target() != TargetKind::Cluster && draws.chance("stays", 0, 40);
        let splits_clients = kind == FaultKind::Isolate && draws.chance("splits-clients", 0, 70);
        let step = TimelineStep {
            fault: Some(kind),
            node,
            other: (kind.target() == TargetKind::Link).then(|| other.peer()),
            duration: (!stays).then(|| self.time("lasts", least, longest)),
            until: (self.waits && draws.chance("until", 0, 30)).then(|| self.condition(&other.draws)),
            clients: if splits_clients { ClientSplit::Half } else { ClientSplit::All },
            ..self.start()
        };
        with_strength(step, draw_strength(draws, "strength", 0, kind))
    }

    /// Returns a fault for each of the nodes, or for all but one, one after another.
    fn in_turn(&self, kind: FaultKind) -> Vec<TimelineStep> {
        let gap_ms = self.draws.log_between("turn", 0, 20, 2_000);
        let nodes = self.draws.shuffled("order", self.candidates(kind.target()));
        let fault = |(nth, id): (u64, i32)| {
            let draws = self.draws.fork("turn", nth);
            let at_ms = self.at_ms + nth * gap_ms;
            let step = Self { draws, at_ms, waits: false, ..*self }.fault(kind, Some(NodeSelector::id(id)));
            TimelineStep { duration: step.duration.max(self.fault(kind, None).duration), ..step }
        };
        (0..).zip(nodes.into_iter().skip(self.draws.between("spared", 0, 0, 1) as usize)).map(fault).collect()
    }

    fn candidates(&self, target: TargetKind) -> Vec<i32> {
        let cluster = &self.scenario.cluster;
        match target {
            TargetKind::Controller => cluster.initial_voters(),
            TargetKind::Node | TargetKind::Link if self.draws.chance("any-node", 0, 30) => cluster.nodes(),
            _ => (1..=cluster.brokers).collect(),
        }
    }

    /// Draws a selector, by role or by id.
    fn node(&self, target: TargetKind) -> NodeSelector {
        let Self { draws, scenario, .. } = self;
        let any = NodeSelector::id(*draws.pick("node", 0, &self.candidates(target)));
        let same = self.earlier_node(target).unwrap_or(&any);
        let tp = draw_partition(draws, scenario);
        let follower_of = |topic: &str| NodeSelector::Follower(PartitionName::new(topic, PartitionIndex(0)));

        let of_brokers = u64::from(target != TargetKind::Controller);
        let of_controllers = u64::from(target != TargetKind::Broker);
        let of_groups = of_brokers * u64::from(scenario.first_group().is_some());
        let of_transactions = of_brokers * u64::from(scenario.has_transactions());
        let of_share_groups = of_brokers * u64::from(scenario.has_share_groups());
        let selectors = [
            (6, &any),
            (4 * of_brokers, same),
            (6 * of_brokers, &NodeSelector::Leader(tp.clone())),
            (2 * of_brokers, &NodeSelector::Follower(tp.clone())),
            (7 * of_groups, &NodeSelector::GroupCoordinator),
            (7 * of_transactions, &NodeSelector::TransactionCoordinator),
            (2 * scenario.cluster.controllers as u64 * of_controllers, &NodeSelector::ActiveController),
            (2 * of_groups, &follower_of(OFFSETS_TOPIC)),
            (u64::from(target == TargetKind::Node), &NodeSelector::All),
            (7 * of_share_groups, &NodeSelector::ShareCoordinator(tp)),
            (2 * of_share_groups, &follower_of(SHARE_STATE_TOPIC)),
        ];
        draws.weighted("role", &selectors).clone()
    }

    /// Returns the target of the earlier step, if that is one of the candidates or has a role in a partition.
    fn earlier_node(&self, target: TargetKind) -> Option<&NodeSelector> {
        let selector = self.earlier.filter(|step| step.api.is_none())?.node.as_ref()?;
        let is_suitable = match selector {
            NodeSelector::Ids(ids) => ids.len() == 1 && self.candidates(target).contains(&ids[0]),
            _ => selector.partition().is_some(),
        };
        is_suitable.then_some(selector)
    }

    /// Draws the other end of a link.
    fn peer(&self) -> NodeSelector {
        let one = self.node(TargetKind::Link);
        let peers = [(2, &one), (1, &NodeSelector::Controllers), (1, &NodeSelector::Brokers)];
        self.draws.weighted("peers", &peers).clone()
    }
}

/// Restricts a scenario with a restore to what the procedure guarantees. A restore undoes admin operations since the
/// backup, and preserves all records only if the brokers are reachable afterwards (docs/backup.md). The scenario
/// therefore keeps only some faults: between the backup and the restore, or postponed until well after it.
fn restrict_for_restore(scenario: &mut Scenario) {
    let restores = scenario.timeline.iter().filter(|step| step.fault == Some(FaultKind::RestoreQuorum));
    let Some(restore) = restores.max_by_key(|step| step.duration).cloned() else { return };
    let end = restore.first_end().unwrap_or(scenario.duration);
    let quiet_end = TimeSpan::millis(millis(end) + RESTORE_QUIET_MS);
    scenario.timeline.retain_mut(|step| {
        let is_between = (restore.at..Some(end)).contains(&step.at);
        if is_between {
            let left = TimeSpan(end.0 - step.at.unwrap_or_default().0);
            step.duration = Some(step.duration.map_or(left, |duration| duration.min(left)));
        } else if step.at < Some(quiet_end) {
            step.at = Some(TimeSpan::millis(millis(quiet_end) + millis(step.at.unwrap_or_default()) / 4));
        }
        step.when.is_none()
            && step.every.is_none()
            && step.fault.is_some_and(|kind| RESTORE_SAFE_FAULTS.contains(&kind))
    });
    scenario.duration = scenario.timeline.iter().filter_map(TimelineStep::first_end).fold(scenario.duration, Ord::max);
    scenario.timeline.insert(0, restore);
}

//! Pure. The last ten minutes of a cluster, derived from its snapshots. Times are milliseconds since the Unix epoch.
//!
//! A change that is undone between two samples is not seen. The faults that the console itself injects always are, and
//! so is a restart of a local node, which leaves it with another process.

use crate::{
    scenario_file,
    snapshot::{ClusterSnapshot, GroupsSnapshot, NodeCondition, NodeStatus, PartitionStatus},
};
use administration::health::NodeState;
use client::{BrokerId, LeaderEpoch, PartitionName, TopicId, admin::GroupDescription};
use collections::SortedMap;
use protocol::wording::counted;
use scenario::fault::FaultKind;
use std::collections::VecDeque;

/// How far the history reaches back.
pub(crate) const WINDOW_MS: i64 = 600_000;
/// The most events that are kept, however recent they are.
const EVENTS_MAX: usize = 2_000;
/// The period from which the trend of a group's lag is derived.
const TREND_MS: i64 = 60_000;

/// Values with their times, oldest first.
pub(crate) type TimeSeries<T> = VecDeque<(i64, T)>;

/// The history of a cluster.
#[derive(Debug, Default)]
pub(crate) struct ClusterHistory {
    /// The time of the first sample; 0 before it.
    pub(crate) started_at: i64,
    pub(crate) partitions: SortedMap<PartitionName, PartitionHistory>,
    /// In the order in which they began.
    pub(crate) faults: Vec<FaultPeriod>,
    pub(crate) events: TimeSeries<(EventSubject, String)>,
    /// The records per second that all topics but the internal ones gain.
    pub(crate) produced: TimeSeries<f64>,
    /// The lag of each group.
    pub(crate) lags: SortedMap<String, TimeSeries<i64>>,
    /// For each node, the time before which samples do not show what the console did to it.
    acted_until: SortedMap<i32, i64>,
}

/// The changes of one partition. The first of each series may be older than the window.
#[derive(Debug, Default)]
pub(crate) struct PartitionHistory {
    topic_id: TopicId,
    pub(crate) states: TimeSeries<LeaderAndIsr>,
    pub(crate) watermarks: TimeSeries<i64>,
}

/// Who leads a partition, and who is in sync.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct LeaderAndIsr {
    pub(crate) leader: Option<BrokerId>,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) isr: Vec<BrokerId>,
}

/// Why a node did not work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultCause {
    /// A fault of a local cluster, which a scenario can repeat.
    Known(FaultKind),
    /// The console has only seen the node's condition, which these words describe.
    Unknown(&'static str),
}

impl FaultCause {
    pub(crate) fn fault(self) -> Option<FaultKind> {
        match self {
            Self::Known(kind) => Some(kind),
            Self::Unknown(_) => None,
        }
    }

    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Known(kind) => kind.name(),
            Self::Unknown(condition) => condition,
        }
    }
}

/// A time in which a node did not work.
#[derive(Clone, Debug)]
pub(crate) struct FaultPeriod {
    pub(crate) cause: FaultCause,
    pub(crate) node: i32,
    pub(crate) from: i64,
    pub(crate) to: Option<i64>,
    /// A partition of [`scenario_file::topic`] that the node led before.
    pub(crate) led: Option<PartitionName>,
    pub(crate) was_active_controller: bool,
}

/// Whom an event concerns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EventSubject {
    Node(i32),
    Group(String),
}

/// Where the lag of a group is heading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LagTrend {
    Growing,
    Steady,
    Falling,
}

fn fault_of(node: &NodeStatus, cluster: &ClusterSnapshot) -> Option<FaultCause> {
    let was_stopped = cluster.local.as_ref().is_some_and(|local| local.stopped.contains(&node.id));
    let condition = node.condition;
    match condition {
        NodeCondition::Running | NodeCondition::Starting | NodeCondition::Faulty(NodeState::Running) => None,
        NodeCondition::Faulty(NodeState::Down) if was_stopped => Some(FaultCause::Known(FaultKind::Restart)),
        NodeCondition::Faulty(NodeState::Down) => Some(FaultCause::Known(FaultKind::Kill)),
        NodeCondition::Faulty(NodeState::Paused) => Some(FaultCause::Known(FaultKind::Pause)),
        NodeCondition::Faulty(NodeState::Isolated) => Some(FaultCause::Known(FaultKind::Isolate)),
        NodeCondition::Faulty(NodeState::CutFromClients) => Some(FaultCause::Known(FaultKind::ClientCut)),
        NodeCondition::Missing | NodeCondition::Unreachable => Some(FaultCause::Unknown(condition.words())),
    }
}

/// Drops the values before the window, except the last of them, which holds at its start.
fn trim<T>(series: &mut TimeSeries<T>, now: i64) {
    while series.get(1).is_some_and(|(at, _)| *at < now - WINDOW_MS) {
        series.pop_front();
    }
}

fn push_change<T: PartialEq>(series: &mut TimeSeries<T>, at: i64, value: T) {
    if series.back().is_none_or(|(_, last)| *last != value) {
        series.push_back((at, value));
    }
    trim(series, at);
}

impl PartitionHistory {
    /// Returns by how much the high watermark has advanced.
    fn record(&mut self, at: i64, topic_id: TopicId, partition: &PartitionStatus) -> i64 {
        if self.topic_id != topic_id {
            *self = Self { topic_id, ..Self::default() };
        }
        let described = &partition.description;
        let before = self.watermarks.back().map(|(_, offset)| *offset);
        // Another broker may have older metadata.
        if self.states.back().is_none_or(|(_, last)| last.leader_epoch <= described.leader_epoch) {
            let mut isr = described.isr.clone();
            isr.sort();
            let state = LeaderAndIsr { leader: described.leader, leader_epoch: described.leader_epoch, isr };
            push_change(&mut self.states, at, state);
        }
        let Some(end) = partition.end else { return 0 };
        push_change(&mut self.watermarks, at, end.0);
        before.map_or(0, |before| (end.0 - before).max(0))
    }
}

impl ClusterHistory {
    /// Adds the differences between two consecutive snapshots. `now` is when the later one was complete.
    pub(crate) fn record_cluster(&mut self, before: &ClusterSnapshot, after: &ClusterSnapshot, now: i64) {
        if self.started_at == 0 {
            self.started_at = after.at;
        }
        self.record_nodes(before, after, now);
        let mut gained = 0.0;
        if after.is_reachable() {
            self.partitions.retain(|tp, _| after.topics.contains_key(&tp.topic));
            for (name, topic, partition) in after.partitions() {
                let tp = PartitionName { topic: name.clone(), partition: partition.description.partition };
                let advance = self.partitions.entry(tp).or_default().record(now, topic.topic_id, partition);
                gained += if topic.is_internal { 0.0 } else { advance as f64 };
            }
        }
        let elapsed = self.produced.back().map_or(0, |(last, _)| now - last);
        self.produced.push_back((now, gained * 1000.0 / elapsed.max(1) as f64));
        trim(&mut self.produced, now);
        self.faults.retain(|fault| fault.to.is_none_or(|to| to >= now - WINDOW_MS));
        self.events.retain(|(at, _)| *at >= now - WINDOW_MS);
    }

    fn record_nodes(&mut self, before: &ClusterSnapshot, after: &ClusterSnapshot, now: i64) {
        for node in after.nodes.values() {
            let acted_until = self.acted_until.get(&node.id).copied();
            if acted_until.is_none_or(|until| until < before.at) {
                self.record_unseen_restart(node.id, before, after);
            }
            // A process that is just starting looks as if it had been killed.
            let is_down = |node: &NodeStatus| node.condition == NodeCondition::Faulty(NodeState::Down);
            let has_fault = self.faults.iter().any(|fault| fault.node == node.id && fault.to.is_none());
            let stays_down = has_fault && is_down(node) && before.nodes.get(&node.id).is_some_and(is_down);
            if !stays_down && acted_until.is_none_or(|until| until < after.at) {
                self.set_fault(node.id, fault_of(node, after), after.at, before);
            }
            if before.nodes.get(&node.id).is_some_and(|earlier| earlier.is_fenced != node.is_fenced) {
                let text = if node.is_fenced { "is fenced" } else { "is unfenced" };
                self.add_event(now, EventSubject::Node(node.id), text.to_owned());
            }
        }
        if let Some(id) = before.active_controller.filter(|_| after.active_controller.is_none()) {
            self.add_event(
                now,
                EventSubject::Node(id),
                "is no longer the active controller, and no node is".to_owned(),
            );
        }
        let elected = after.active_controller.filter(|id| before.at > 0 && before.active_controller != Some(*id));
        if let Some(id) = elected {
            self.add_event(now, EventSubject::Node(id), "becomes the active controller".to_owned());
        }
    }

    /// Adds the restart of a local node that no sample has seen down, but that has another process.
    fn record_unseen_restart(&mut self, node: i32, before: &ClusterSnapshot, after: &ClusterSnapshot) {
        let pid = |cluster: &ClusterSnapshot| cluster.local.as_ref()?.pids.get(&node).copied();
        if pid(before).zip(pid(after)).is_some_and(|(earlier, later)| earlier != later) {
            self.set_fault(node, Some(FaultCause::Known(FaultKind::Restart)), before.at, before);
            self.set_fault(node, None, after.at, before);
        }
    }

    /// Makes `cause` the only fault of a node from `at` on. `cluster` has the roles before it.
    fn set_fault(&mut self, node: i32, cause: Option<FaultCause>, at: i64, cluster: &ClusterSnapshot) {
        let open = self.faults.iter_mut().find(|fault| fault.node == node && fault.to.is_none());
        if open.as_ref().map(|fault| fault.cause) == cause {
            return;
        }
        if let Some(fault) = open {
            fault.to = Some(at.max(fault.from));
        }
        let led = scenario_file::topic(cluster).and_then(|(name, topic)| {
            let led = topic.partitions.iter().find(|it| it.description.leader == Some(BrokerId(node)))?;
            Some(PartitionName::new(name, led.description.partition))
        });
        let was_active_controller = cluster.active_controller == Some(node);
        self.faults.extend(cause.map(|cause| FaultPeriod {
            cause,
            node,
            from: at,
            to: None,
            led,
            was_active_controller,
        }));
    }

    /// Notes that the console starts to inject a fault. Samples do not change the node's faults until
    /// [`Self::end_injection`].
    pub(crate) fn begin_injection(&mut self, kind: FaultKind, node: i32, at: i64, cluster: &ClusterSnapshot) {
        self.set_fault(node, Some(FaultCause::Known(kind)), at, cluster);
        self.acted_until.insert(node, i64::MAX);
    }

    /// Notes that the injection that began at `began_at` has ended, and with it a restart.
    pub(crate) fn end_injection(&mut self, node: i32, began_at: i64, at: i64, is_not_done: bool) {
        self.acted_until.insert(node, at);
        let is_it = |fault: &FaultPeriod| fault.node == node && fault.from == began_at;
        self.faults.retain(|fault| !(is_not_done && is_it(fault)));
        let is_restart =
            |fault: &&mut FaultPeriod| is_it(fault) && fault.cause == FaultCause::Known(FaultKind::Restart);
        if let Some(restart) = self.faults.iter_mut().find(is_restart) {
            restart.to = Some(at);
        }
    }

    fn add_event(&mut self, at: i64, subject: EventSubject, text: String) {
        if self.events.len() >= EVENTS_MAX {
            self.events.pop_front();
        }
        self.events.push_back((at, (subject, text)));
    }

    /// Adds the lag of each group, and its rebalances since the previous snapshot.
    pub(crate) fn record_groups(&mut self, before: &GroupsSnapshot, after: &GroupsSnapshot, now: i64) {
        self.lags.retain(|name, _| after.groups.contains_key(name));
        for (name, group) in after.groups.iter().filter(|(_, group)| group.error.is_none()) {
            if let Some(lag) = group.lag {
                let series = self.lags.entry(name.clone()).or_default();
                series.push_back((now, lag));
                trim(series, now);
            }
            let earlier = before.groups.get(name).and_then(|group| group.description.as_ref());
            let change = group.description.as_ref().and_then(|described| describe_change(earlier, described));
            if let Some(text) = change.filter(|_| before.at > 0) {
                self.add_event(now, EventSubject::Group(name.clone()), text);
            }
        }
    }

    /// Compares the lowest lag in the two halves of the last minute, because the lag rises between any two commits.
    pub(crate) fn trend(&self, group: &str) -> Option<LagTrend> {
        let series = self.lags.get(group)?;
        let now = series.back()?.0;
        let recent: Vec<i64> = series.iter().rev().take_while(|(at, _)| *at >= now - TREND_MS).map(|it| it.1).collect();
        let (later, earlier) = recent.split_at(recent.len() / 2);
        let change = later.iter().min()? - earlier.iter().min()?;
        let noise = (recent.iter().max()? - recent.iter().min()?) / 4;
        Some(match change {
            _ if change.abs() <= noise.max(5) => LagTrend::Steady,
            1.. => LagTrend::Growing,
            _ => LagTrend::Falling,
        })
    }
}

fn describe_change(before: Option<&GroupDescription>, after: &GroupDescription) -> Option<String> {
    let members = counted(after.members.len(), "member");
    let Some(before) = before else { return (!after.members.is_empty()).then(|| format!("starts with {members}")) };
    let keeps_members = before.members.iter().map(|it| &it.member_id).eq(after.members.iter().map(|it| &it.member_id));
    let keeps_partitions =
        before.members.iter().zip(&after.members).all(|(one, other)| one.assignment == other.assignment);
    if before.state != after.state || !keeps_members || !keeps_partitions {
        return Some(format!("rebalance: {} with {members}", after.state));
    }
    (before.coordinator != after.coordinator && !after.members.is_empty())
        .then(|| format!("moves to the coordinator on broker {}", after.coordinator))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        LocalObservation,
        snapshot::fixture::{cluster, with_down},
    };
    use administration::health::{LocalNodes, QuorumState};

    fn periods(history: &ClusterHistory) -> Vec<(&str, i64, Option<i64>)> {
        history.faults.iter().map(|fault| (fault.cause.label(), fault.from, fault.to)).collect()
    }

    #[test]
    fn injected_fault_outlasts_sample_that_began_before_it() {
        let mut history = ClusterHistory::default();
        let healthy = |at| cluster(at, &[&[2, 1, 3]]);
        history.begin_injection(FaultKind::Kill, 2, 10, &healthy(5));
        history.end_injection(2, 10, 12, false);
        history.record_cluster(&healthy(5), &healthy(9), 13);
        history.record_cluster(&healthy(9), &with_down(healthy(20), 2), 21);
        assert_eq!(periods(&history), [("kill", 10, None)]);
        history.record_cluster(&healthy(20), &healthy(30), 31);
        assert_eq!(periods(&history), [("kill", 10, Some(30))]);
        assert_eq!(history.faults[0].led.as_ref().unwrap().to_string(), "orders-0");
    }

    #[test]
    fn each_restart_is_a_period_even_between_two_samples() {
        let sample = |at, pid: Option<i32>| {
            let nodes = LocalNodes {
                states: SortedMap::new(),
                ports: SortedMap::new(),
                voters: Vec::new(),
                dir_option: String::new(),
                lacks_proxy: false,
            };
            let local = LocalObservation {
                nodes,
                quorum: QuorumState::Unknown,
                racks: SortedMap::new(),
                pids: pid.map(|pid| (2, pid)).into_iter().collect(),
                stopped: [2].into(),
                directory: String::new(),
                has_proxy: false,
            };
            ClusterSnapshot { local: Some(local), ..cluster(at, &[&[2, 1, 3]]) }
        };
        let mut history = ClusterHistory::default();
        for began_at in [10, 13] {
            history.begin_injection(FaultKind::Restart, 2, began_at, &sample(5, Some(100)));
            history.end_injection(2, began_at, began_at + 2, false);
        }
        let samples = [
            sample(5, Some(100)),
            sample(20, Some(102)),
            sample(30, Some(103)),
            with_down(sample(40, None), 2),
            sample(50, Some(104)),
        ];
        for pair in samples.windows(2) {
            history.record_cluster(&pair[0], &pair[1], pair[1].at);
        }
        let expected = [(10, 12), (13, 15), (20, 30), (40, 50)].map(|(from, to)| ("restart", from, Some(to)));
        assert_eq!(periods(&history), expected);
    }

    #[test]
    fn history_keeps_only_changes_within_window() {
        let mut history = ClusterHistory::default();
        for minute in 1..=30 {
            let after = cluster(minute * 60_000, &[&[1, 2, 3]]);
            history.record_cluster(&after, &after, after.at);
        }
        let partition = history.partitions.values().next().unwrap();
        assert_eq!((partition.states.len(), partition.watermarks.len(), history.produced.len()), (1, 12, 12));
        assert_eq!(history.produced.back().unwrap().1, 1000.0);
    }

    #[test]
    fn trend_ignores_rise_between_commits() {
        let trend = |lag: fn(i64) -> i64| {
            let lags =
                SortedMap::from([("g".to_owned(), (0..60).map(|second| (second * 1000, lag(second))).collect())]);
            ClusterHistory { lags, ..ClusterHistory::default() }.trend("g").unwrap()
        };
        assert_eq!(trend(|second| second % 5 * 100), LagTrend::Steady);
        assert_eq!(trend(|second| 1_000_000 + second * 10), LagTrend::Growing);
        assert_eq!(trend(|second| 1_000 - second * 10), LagTrend::Falling);
    }
}

//! Pure. The condensed event log of a run: one line for each fault, leader change, ISR change and broker fencing, and
//! for the end of the run.
//!
//! Times are in whole seconds, so that the output changes only when behaviour does.

use crate::{
    event::{
        ClusterEvent,
        observed::{AnyEvent, ObservedEvent},
    },
    ledger::Ledger,
    time::SimTime,
};
use broker::event::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use controller::event::ControllerEvent;
use metadata::record::Record;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};

/// The state of a partition as of its last line in the timeline.
#[derive(Clone, Debug, PartialEq, Eq)]
struct LoggedState {
    leader: Option<BrokerId>,
    leader_epoch: LeaderEpoch,
    isr: SortedSet<BrokerId>,
}

/// Collects the lines of the timeline from the events of a run.
#[derive(Default)]
pub struct Timeline {
    lines: Vec<String>,
    logged: SortedMap<TopicPartition, LoggedState>,
    active: Option<(i32, u64)>,
    began_at: Option<SimTime>,
    has_ended: bool,
}

impl Timeline {
    /// Starts the timeline at `now`. Discards the lines from cluster setup, and logs the current state of each
    /// partition.
    pub fn begin(&mut self, now: SimTime, ledger: &Ledger) {
        self.lines.clear();
        self.began_at = Some(now);
        let partitions: SortedSet<TopicPartition> = ledger.metadata.image.partitions().map(|(tp, _)| tp).collect();
        self.logged.clear();
        for partition in partitions {
            self.partition(now, partition, ledger);
        }
    }

    /// Stops logging events, because only the shutdown of all nodes follows. The harness can still add lines.
    pub fn end(&mut self) {
        self.has_ended = true;
    }

    /// Returns the lines logged so far.
    pub fn lines(&self) -> &[String] {
        &self.lines
    }

    /// Returns the controller that became active in the highest Raft term.
    pub fn active_controller(&self) -> Option<i32> {
        self.active.map(|(id, _)| id)
    }

    /// Appends a line.
    pub fn log(&mut self, at: SimTime, what: &str, detail: &str) {
        let seconds = at.saturating_since(self.began_at.unwrap_or(at)).as_secs();
        self.lines.push(format!("{seconds:>4}s  {what:<11} {detail}").trim_end().to_string());
    }

    /// Logs an event if it belongs in the timeline. The ledger must have applied the event already.
    pub fn observe(&mut self, observed: &ObservedEvent<'_>, ledger: &Ledger) {
        let at = observed.at;
        if self.has_ended {
            return;
        }
        match observed.event {
            AnyEvent::Simulator(ClusterEvent::FaultBegan { what, .. }) => self.log(at, "FAULT", what),
            AnyEvent::Simulator(ClusterEvent::FaultEnded { kind, .. }) => self.log(at, "END", kind.name()),
            AnyEvent::Simulator(ClusterEvent::Operation(action)) => self.log(at, "OPERATOR", &action.to_string()),
            AnyEvent::Simulator(ClusterEvent::DiskReplaced { broker }) => {
                self.log(at, &format!("broker {broker}"), "disk replaced with an empty one");
            }
            AnyEvent::Simulator(ClusterEvent::DiskChanged { broker, change }) => {
                self.log(at, &format!("broker {broker}"), &change.to_string());
            }
            AnyEvent::Simulator(ClusterEvent::NodeLost { broker }) => {
                self.log(at, "NODE LOST", &format!("node {broker} is permanently lost"))
            }
            AnyEvent::Simulator(ClusterEvent::DisksResumed { broker }) => {
                self.log(at, &format!("broker {broker}"), "has disks that answer again")
            }
            AnyEvent::Simulator(ClusterEvent::Exited { broker, .. }) => {
                self.log(at, &format!("broker {broker}"), "exited")
            }
            AnyEvent::Replica(ReplicaEvent::CorruptionFound { partition }) => {
                let topic = ledger.metadata.image.topic(partition.topic_id).map_or("?", |topic| &*topic.name);
                let detail = format!("detected corruption in {topic}-{}", partition.partition);
                self.log(at, &format!("broker {}", observed.broker), &detail);
            }
            AnyEvent::Simulator(ClusterEvent::Healed) => self.log(at, "HEAL", "everything"),
            AnyEvent::Controller(ControllerEvent::Activated { term })
                if self.active.is_none_or(|(_, known)| known < *term) =>
            {
                self.active = Some((observed.broker.0, *term));
                self.log(at, "controller", &format!("{} is active", observed.broker));
            }
            _ => {}
        }
        let Some((_, record, _)) = &ledger.metadata.new_record else { return };
        match record {
            Record::FenceBroker { broker_id, .. } => self.log(at, &format!("broker {broker_id}"), "fenced"),
            Record::UnfenceBroker { broker_id, .. } => self.log(at, &format!("broker {broker_id}"), "unfenced"),
            Record::Partition { topic_id, partition, .. } | Record::PartitionChange { topic_id, partition, .. } => {
                self.partition(at, TopicPartition { topic_id: *topic_id, partition: *partition }, ledger);
            }
            _ => {}
        }
    }

    fn partition(&mut self, at: SimTime, partition: TopicPartition, ledger: &Ledger) {
        let (Some(topic), Some(state)) =
            (ledger.metadata.image.topic(partition.topic_id), ledger.metadata.image.partition(partition))
        else {
            return;
        };
        // By default each internal topic has 50 partitions, and most of them stay empty.
        if topic.name.starts_with("__") && ledger.committed.true_high_watermark(partition) == Offset::ZERO {
            return;
        }
        let isr = state.isr.iter().copied().collect();
        let now = LoggedState { leader: state.leader, leader_epoch: state.leader_epoch, isr };
        let before = self.logged.insert(partition, now.clone());
        if before.as_ref() == Some(&now) {
            return;
        }
        let name = format!("{}-{}", topic.name, partition.partition);
        let leader = |leader: Option<BrokerId>| leader.map_or("none".into(), |leader| leader.to_string());
        let change = |old: Option<String>, new: String| match old {
            Some(old) if old != new => format!("{old} -> {new}"),
            _ => new,
        };
        let before = before.as_ref();
        let detail = format!(
            "leader {}  epoch {}  isr {}",
            change(before.map(|logged| leader(logged.leader)), leader(now.leader)),
            change(before.map(|logged| logged.leader_epoch.to_string()), now.leader_epoch.to_string()),
            change(before.map(|logged| list(&logged.isr)), list(&now.isr)),
        );
        self.log(at, &name, &detail);
    }
}

fn list(brokers: &SortedSet<BrokerId>) -> String {
    if brokers.is_empty() {
        return "none".to_owned();
    }
    brokers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

//! Pure. The story of a run: one line a fault, a leader, an in-sync set, a fencing, and the end.
//!
//! Times are whole seconds, so that the story moves when behaviour moves and not otherwise.

use crate::{
    event::ClusterEvent,
    ledger::Ledger,
    observed::{AnyEvent, ObservedEvent},
};
use broker::event::ReplicaEvent;
use controller::event::ControllerEvent;
use metadata::record::Record;
use protocol::ids::{BrokerId, LeaderEpoch, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// What the story last said of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
struct LoggedState {
    leader: Option<BrokerId>,
    leader_epoch: LeaderEpoch,
    isr: BTreeSet<BrokerId>,
}

/// See the module.
#[derive(Default)]
pub struct Timeline {
    lines: Vec<String>,
    logged: BTreeMap<TopicPartition, LoggedState>,
    active: Option<(i32, u64)>,
    began_at: Option<u64>,
    has_ended: bool,
}

impl Timeline {
    /// The story begins now: what was before is preparation.
    pub fn begin(&mut self, now: u64, ledger: &Ledger) {
        self.lines.clear();
        self.began_at = Some(now);
        let partitions: Vec<TopicPartition> = self.logged.keys().copied().collect();
        self.logged.clear();
        partitions.into_iter().for_each(|partition| self.partition(now, partition, ledger));
    }

    /// The story ends now, but for lines of the run's own: what comes is that every node stops.
    pub fn end(&mut self) {
        self.has_ended = true;
    }

    /// The lines so far.
    pub fn lines(&self) -> &[String] {
        &self.lines
    }

    /// The controller that was activated last, by the largest Raft term.
    pub fn active_controller(&self) -> Option<i32> {
        self.active.map(|(id, _)| id)
    }

    /// Adds a line of the run's own.
    pub fn log(&mut self, at: u64, what: &str, detail: &str) {
        let seconds = at.saturating_sub(self.began_at.unwrap_or(at)) / 1_000_000_000;
        self.lines.push(format!("{seconds:>4}s  {what:<11} {detail}").trim_end().to_string());
    }

    /// Tells what is worth telling of an event, after the ledger has accounted for it.
    pub fn observe(&mut self, observed: &ObservedEvent<'_>, ledger: &Ledger) {
        let at = observed.at;
        if self.has_ended {
            return;
        }
        match observed.event {
            AnyEvent::Simulator(ClusterEvent::FaultBegan { what, .. }) => self.log(at, "FAULT", what),
            AnyEvent::Simulator(ClusterEvent::FaultEnded { kind, .. }) => self.log(at, "END", kind),
            AnyEvent::Simulator(ClusterEvent::Operation { what }) => self.log(at, "OPERATOR", what),
            AnyEvent::Simulator(ClusterEvent::DiskReplaced { broker }) => {
                self.log(at, &format!("broker {broker}"), "has an empty disk now");
            }
            AnyEvent::Simulator(ClusterEvent::DiskChanged { broker, change }) => {
                self.log(at, &format!("broker {broker}"), &change.to_string());
            }
            AnyEvent::Simulator(ClusterEvent::NodeLost { broker }) => {
                self.log(at, "GONE", &format!("node {broker}, for good"))
            }
            AnyEvent::Simulator(ClusterEvent::Exited { broker, .. }) => {
                self.log(at, &format!("broker {broker}"), "ended itself")
            }
            AnyEvent::Replica(ReplicaEvent::CorruptionFound { partition }) => {
                let topic = ledger.image.topic(partition.topic_id).map_or("?", |topic| &*topic.name);
                let detail = format!("finds its {topic}-{} damaged", partition.partition);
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
        let Some((_, record, _)) = &ledger.new_record else { return };
        match record {
            Record::FenceBroker { broker_id, .. } => self.log(at, &format!("broker {broker_id}"), "fenced"),
            Record::UnfenceBroker { broker_id, .. } => self.log(at, &format!("broker {broker_id}"), "unfenced"),
            Record::Partition { topic_id, partition, .. } | Record::PartitionChange { topic_id, partition, .. } => {
                self.partition(at, TopicPartition { topic_id: *topic_id, partition: *partition }, ledger);
            }
            _ => {}
        }
    }

    fn partition(&mut self, at: u64, partition: TopicPartition, ledger: &Ledger) {
        let (Some(topic), Some(state)) = (ledger.image.topic(partition.topic_id), ledger.image.partition(partition))
        else {
            return;
        };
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

fn list(brokers: &BTreeSet<BrokerId>) -> String {
    brokers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

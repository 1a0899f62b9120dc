//! The recording of one run: all its events in order. It is stored as `timeline.jsonl`, and the event log and the HTML
//! report are generated from it.
//!
//! Recording does not change a run: this module draws no random numbers, never waits and emits no events. A recorded
//! run has the same trace hash as an unrecorded one. Its entries come from events, network bytes and log lines.

pub mod causes;
pub mod event_text;
pub mod liveness;
pub mod logs;
pub mod messages;
pub mod rejections;
pub mod shares;
pub mod states;
pub mod timeline;

use crate::{
    event::{
        ClusterEvent, Impairment,
        observed::{AnyEvent, ObservedEvent},
    },
    ledger::Ledger,
    time::SimTime,
};
use broker::event::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use metadata::record::Record;
use protocol::ids::{BrokerId, TopicId, TopicPartition};
use runtime::{
    observe::NodeId,
    simulation::net,
    sync::{Lock, LockRank},
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use storage::event::LogEvent;

/// The node id of entries that belong to neither a node nor a client: faults, operations and the verdict.
pub const SIMULATOR: i32 = 0;

/// One recorded event, with its time and node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RecordingEntry {
    /// When it happened.
    pub at: SimTime,
    /// The subject: a node id, a client id from [`crate::event::FIRST_CLIENT`], or [`SIMULATOR`].
    pub node: i32,
    /// The event.
    #[serde(flatten)]
    pub what: RecordedEvent,
}

/// The kinds of events in a recording.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum RecordedEvent {
    /// A request or a response was sent.
    Message {
        /// The id of the recipient.
        to: i32,
        /// The name of the API.
        api: String,
        /// The API version.
        version: i16,
        /// Whether the message is a request rather than a response.
        request: bool,
        /// The size of the message in bytes.
        bytes: u64,
        /// The time at which the last byte arrived, or `None` if it never did.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        arrives: Option<SimTime>,
    },
    /// A fault started.
    Fault {
        /// The id that pairs this entry with the end of the fault.
        id: u32,
        /// The kind of fault.
        fault: String,
        /// The API whose messages it delays, if it concerns only one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        api: Option<String>,
        /// A description of the fault and its target.
        description: String,
        /// The affected nodes.
        nodes: Vec<i32>,
    },
    /// A fault ended.
    FaultEnd {
        /// The id from the entry that started the fault.
        id: u32,
        /// The kind of fault.
        fault: String,
    },
    /// A process started or stopped.
    Process {
        /// The new state of the process.
        state: ProcessState,
    },
    /// The controller committed a partition's leader and ISR.
    Committed {
        /// The partition, as `topic-index`.
        partition: String,
        /// The leader, or `None` if the partition has no leader.
        leader: Option<i32>,
        /// The leader epoch that the partition has after the change.
        leader_epoch: i32,
        /// The in-sync replicas.
        isr: Vec<i32>,
    },
    /// A replica reported its high watermark and log end offset.
    HighWatermark {
        /// The partition, as `topic-index`.
        partition: String,
        /// The epoch in which the replica leads or follows.
        leader_epoch: i32,
        /// Whether the replica is the leader rather than a follower.
        leading: bool,
        /// The replica's high watermark.
        high_watermark: i64,
        /// The offset after the last record in the log.
        log_end_offset: i64,
    },
    /// Any other event, described in text.
    Observed {
        /// The name of the event type.
        event: String,
        /// The partition that the event concerns, if any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        partition: Option<String>,
        /// A description whose implied subject is the node.
        description: String,
        /// Whether the event is important enough for the event log.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        notable: bool,
        /// The end of the replica's log after an append or a truncation.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        log_end_offset: Option<i64>,
    },
    /// A node wrote a log line.
    Log {
        /// `error`, `warn`, `info` or `debug`.
        level: String,
        /// The `tracing` target, which is the module path.
        target: String,
        /// The message, followed by its fields.
        message: String,
    },
    /// A phase of the run started.
    Phase {
        /// The new phase.
        phase: RunPhase,
    },
    /// An invariant was violated.
    Violation {
        /// The name of the invariant.
        invariant: String,
        /// A description of the violation.
        message: String,
    },
}

impl RecordedEvent {
    /// Creates an event that the event log shows.
    fn notable(event: &str, partition: Option<String>, description: String) -> Self {
        Self::Observed { event: event.to_owned(), partition, description, notable: true, log_end_offset: None }
    }
}

/// How a process started or stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProcessState {
    /// The process began to run, for the first time or after a stop.
    Started,
    /// The process was killed; its host stayed up.
    Killed,
    /// The host lost power.
    LostPower,
    /// The process exited on its own, because it could not continue.
    Exited,
    /// The process shut down on request.
    Stopped,
}

/// The milestones that a run passes, in chronological order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunPhase {
    /// The cluster is up, and the scenario's timeline starts.
    Timeline,
    /// All faults have ended.
    Healed,
    /// Every partition has recovered.
    Settled,
}

/// A shared handle to a recording in progress. It outlives a run that panics.
pub type Recorder = Arc<Lock<Recording>>;

/// Collects the entries of a run as they happen.
#[derive(Clone, Debug, Default)]
pub struct Recording {
    /// The entries, in order.
    pub entries: Vec<RecordingEntry>,
    messages: messages::MessageTracker,
    /// The node or client id of each runtime node.
    ids: SortedMap<NodeId, i32>,
    /// The names of all topics, including deleted ones.
    names: SortedMap<TopicId, String>,
}

impl Recording {
    /// Returns a shared handle to an empty recording.
    pub fn recorder() -> Recorder {
        Arc::new(Lock::new(LockRank::Innermost, Self::default()))
    }

    /// Registers the node or client id of a runtime node.
    pub fn register_node(&mut self, node: NodeId, id: i32) {
        self.ids.insert(node, id);
    }

    fn id_of(&self, node: NodeId) -> i32 {
        self.ids.get(&node).copied().unwrap_or(SIMULATOR)
    }

    /// Formats a partition as `topic-index`. A deleted topic keeps its last name.
    fn name(&mut self, partition: TopicPartition, ledger: &Ledger) -> String {
        if let Some(topic) = ledger.metadata.image.topic(partition.topic_id) {
            self.names.entry(partition.topic_id).or_insert_with(|| topic.name.to_string());
        }
        match self.names.get(&partition.topic_id) {
            Some(name) => format!("{name}-{}", partition.partition),
            None => format!("{}-{}", partition.topic_id, partition.partition),
        }
    }

    /// Records a log line of a node.
    pub fn log(&mut self, at: SimTime, node: NodeId, line: RecordedEvent) {
        let node = self.id_of(node);
        self.add(at, node, line);
    }

    /// Records the failure of the run, unless a violation is already recorded.
    pub fn record_failure(&mut self, at: SimTime, invariant: &str, message: &str) {
        if !self.entries.iter().any(|entry| matches!(entry.what, RecordedEvent::Violation { .. })) {
            self.record_violation(at, invariant, message);
        }
    }

    /// Removes and returns the entries, except those about the partitions of internal topics that stayed empty.
    pub fn take_entries(&mut self) -> Vec<RecordingEntry> {
        let mut entries = std::mem::take(&mut self.entries);
        let written = entries.iter().filter_map(|entry| match &entry.what {
            RecordedEvent::HighWatermark { partition, log_end_offset: 1.., .. } => Some(partition.clone()),
            _ => None,
        });
        let written: SortedSet<String> = written.collect();
        entries.retain(|entry| match &entry.what {
            RecordedEvent::Committed { partition, .. }
            | RecordedEvent::HighWatermark { partition, .. }
            | RecordedEvent::Observed { partition: Some(partition), .. } => {
                !partition.starts_with("__") || written.contains(partition)
            }
            _ => true,
        });
        entries
    }

    fn add(&mut self, at: SimTime, node: i32, what: RecordedEvent) {
        self.entries.push(RecordingEntry { at, node, what });
    }

    /// Records the start of a phase.
    pub fn phase(&mut self, at: SimTime, phase: RunPhase) {
        self.add(at, SIMULATOR, RecordedEvent::Phase { phase });
    }

    /// Records an invariant violation.
    pub fn record_violation(&mut self, at: SimTime, invariant: &str, message: &str) {
        self.add(at, SIMULATOR, RecordedEvent::Violation { invariant: invariant.into(), message: message.into() });
    }

    /// Records an event of a node. `applied` is whether the ledger has applied it.
    pub fn observe(&mut self, node: NodeId, observed: &ObservedEvent<'_>, ledger: &Ledger, applied: bool) {
        let at = observed.at;
        let node = self.id_of(node);
        match observed.event {
            AnyEvent::Simulator(event) => self.simulator_event(at, event, ledger),
            // The recording has the same messages as network events.
            AnyEvent::Exchange(_) | AnyEvent::Handler(_) => {}
            // A late write to the object store belongs to no node.
            AnyEvent::Inspection(_) | AnyEvent::Object(_) => {}
            AnyEvent::Replica(ReplicaEvent::HighWatermark {
                partition,
                leader_epoch,
                leading,
                high_watermark,
                log_end_offset,
                ..
            }) => {
                let what = RecordedEvent::HighWatermark {
                    partition: self.name(*partition, ledger),
                    leader_epoch: leader_epoch.0,
                    leading: *leading,
                    high_watermark: high_watermark.0,
                    log_end_offset: log_end_offset.0,
                };
                self.add(at, node, what);
            }
            event => {
                let text = event_text::describe(event);
                let partition = match (text.partition, event) {
                    (Some(partition), _) => Some(self.name(partition, ledger)),
                    (None, AnyEvent::Client(event)) => {
                        let (topic, partition) = event.topic_partition();
                        Some(format!("{topic}-{partition}"))
                    }
                    (None, AnyEvent::Member(event)) => event.action.partitions().first().map(ToString::to_string),
                    (None, AnyEvent::ShareClient(event)) => event.action.partition().map(|tp| tp.to_string()),
                    (None, _) => None,
                };
                let log_end_offset = match event {
                    AnyEvent::Log(LogEvent::Appended { last_offset, .. }) => Some(last_offset.0 + 1),
                    AnyEvent::Log(LogEvent::Truncated { to, .. }) => Some(to.0),
                    _ => None,
                };
                let event = text.event.to_owned();
                let description = text.what;
                let notable = text.notable;
                self.add(at, node, RecordedEvent::Observed { event, partition, description, notable, log_end_offset });
            }
        }
        if let Some((_, record, _)) = ledger.metadata.new_record.as_ref().filter(|_| applied) {
            self.record(at, record, ledger);
        }
    }

    fn simulator_event(&mut self, at: SimTime, event: &ClusterEvent, ledger: &Ledger) {
        match event {
            ClusterEvent::Built { .. } | ClusterEvent::ClockSet { .. } | ClusterEvent::Stalled { .. } => {}
            ClusterEvent::FaultBegan { id, kind, what, impairs } => {
                let nodes = impairs.hosts();
                let api = match impairs {
                    Impairment::Messages(_, key) => protocol::api::find(*key).map(|api| api.name.to_owned()),
                    _ => None,
                };
                let fault = kind.name().into();
                self.add(at, SIMULATOR, RecordedEvent::Fault { id: *id, fault, api, description: what.clone(), nodes });
            }
            ClusterEvent::FaultEnded { id, kind } => {
                self.add(at, SIMULATOR, RecordedEvent::FaultEnd { id: *id, fault: kind.name().into() });
            }
            ClusterEvent::Operation(action) => {
                self.add(
                    at,
                    SIMULATOR,
                    RecordedEvent::notable("operation", None, format!("admin operation: {action}")),
                );
            }
            ClusterEvent::Corrupted { broker, partition, offset } => {
                let description = format!("the batch at offset {offset} is corrupted on disk");
                let partition = Some(self.name(*partition, ledger));
                self.add(at, *broker, RecordedEvent::notable("corrupted", partition, description));
            }
            ClusterEvent::Crashed { broker, power } => {
                let state = if *power { ProcessState::LostPower } else { ProcessState::Killed };
                self.add(at, *broker, RecordedEvent::Process { state });
            }
            ClusterEvent::DiskReplaced { broker } => {
                let description = "loses its data disk and gets an empty one".to_owned();
                self.add(at, *broker, RecordedEvent::notable("disk-replaced", None, description));
            }
            ClusterEvent::DiskChanged { broker, change } => {
                self.add(at, *broker, RecordedEvent::notable("disk-changed", None, change.to_string()));
            }
            ClusterEvent::NodeLost { broker } => {
                self.add(at, *broker, RecordedEvent::notable("node-lost", None, "is permanently lost".into()));
            }
            ClusterEvent::DisksResumed { broker } => {
                let description = "has disks that answer again".to_owned();
                self.add(at, *broker, RecordedEvent::notable("disks-resumed", None, description));
            }
            ClusterEvent::Exited { broker, .. } => {
                self.add(at, *broker, RecordedEvent::Process { state: ProcessState::Exited });
            }
            ClusterEvent::Stopped { broker } => {
                self.add(at, *broker, RecordedEvent::Process { state: ProcessState::Stopped })
            }
            ClusterEvent::Started { broker } => {
                self.add(at, *broker, RecordedEvent::Process { state: ProcessState::Started })
            }
            // The fault and the disk changes are already recorded.
            ClusterEvent::JoinedSecondQuorum { .. } | ClusterEvent::QuorumRestored { .. } => {}
            // The broker reports the steps of the move.
            ClusterEvent::FutureLog { .. } => {}
            ClusterEvent::Healed => self.phase(at, RunPhase::Healed),
            ClusterEvent::Settled => self.phase(at, RunPhase::Settled),
        }
    }

    /// Records a newly committed metadata record, if it changes a partition or the fencing of a broker.
    fn record(&mut self, at: SimTime, record: &Record, ledger: &Ledger) {
        let mut fenced = |broker_id: &BrokerId, event: &str, text: &str| {
            self.add(at, broker_id.0, RecordedEvent::notable(event, None, text.into()));
        };
        match record {
            Record::FenceBroker { broker_id, .. } => fenced(broker_id, "fenced", "is fenced"),
            Record::UnfenceBroker { broker_id, .. } => fenced(broker_id, "unfenced", "is unfenced"),
            Record::Partition { topic_id, partition, .. } | Record::PartitionChange { topic_id, partition, .. } => {
                let partition = TopicPartition { topic_id: *topic_id, partition: *partition };
                let Some(state) = ledger.metadata.image.partition(partition) else { return };
                let what = RecordedEvent::Committed {
                    partition: self.name(partition, ledger),
                    leader: state.leader.map(|leader| leader.0),
                    leader_epoch: state.leader_epoch.0,
                    isr: state.isr.iter().map(|id| id.0).collect(),
                };
                self.add(at, SIMULATOR, what);
            }
            _ => {}
        }
    }

    /// Records a network event.
    pub fn network(&mut self, at: SimTime, event: &net::NetworkEvent) {
        let direction =
            messages::FlowId { connection: event.connection, from: self.id_of(event.from), to: self.id_of(event.to) };
        match event.kind {
            net::NetworkEventKind::Connected => self.messages.connected(direction),
            net::NetworkEventKind::Sent => self.messages.sent(at, direction, &event.payload, &mut self.entries),
            net::NetworkEventKind::Delivered => self.messages.delivered(at, direction, event.bytes, &mut self.entries),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_round_trips_as_one_json_line() {
        let message = |arrives| RecordedEvent::Message {
            to: 2,
            api: "Fetch".into(),
            version: 17,
            request: true,
            bytes: 90,
            arrives,
        };
        let described = RecordedEvent::notable("diverged", None, "truncates".into());
        for what in [
            message(Some(SimTime::from_nanos(7))),
            message(None),
            described,
            RecordedEvent::Process { state: ProcessState::LostPower },
        ] {
            let entry = RecordingEntry { at: SimTime::from_nanos(5), node: 1, what };
            let line = serde_json::to_string(&entry).expect("the entry serializes");
            assert!(!line.contains('\n') && line.contains("\"kind\":"), "{line}");
            assert_eq!(serde_json::from_str::<RecordingEntry>(&line).expect("the entry deserializes"), entry);
        }
    }

    #[test]
    fn recording_maps_node_ids_and_records_failure_once() {
        let mut recording = Recording::default();
        recording.register_node(NodeId(7), 101);
        let line = RecordedEvent::Log { level: "warn".into(), target: "broker".into(), message: "disk is full".into() };
        recording.log(SimTime::from_nanos(15), NodeId(7), line.clone());
        recording.log(SimTime::from_nanos(16), NodeId(8), line);
        recording.record_violation(SimTime::from_nanos(17), "settles", "no leader");
        recording.record_failure(SimTime::from_nanos(18), "settles", "no leader");
        assert_eq!(recording.entries.iter().map(|entry| entry.node).collect::<Vec<_>>(), [101, SIMULATOR, SIMULATOR]);
    }
}

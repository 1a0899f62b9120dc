//! The recording of one run: its events in order. Every run records the rare events from which the event log is
//! generated. [`RecordingOptions`] adds the changes of the state, the history of the records, a summary of the traffic,
//! and for a part of the run its *detail*: the routine events, the messages and the debug log.
//!
//! Recording does not change a run: this module draws no random numbers, never waits and emits no events. A run has the
//! same trace hash with any options.

pub mod capture;
pub mod causes;
pub mod cluster_state;
pub mod event_text;
pub mod filter;
pub mod former_members;
pub mod liveness;
pub mod logs;
pub mod messages;
pub mod names;
pub mod prominence;
pub mod rebalances;
pub mod records;
pub mod rejections;
pub mod shares;
pub mod state_tracker;
pub mod states;
pub mod static_members;

use crate::{
    event::{
        ClusterEvent, GroupMember, Impairment, MemberAction, MemberEvent, PartitionName,
        observed::{AnyEvent, ObservedEvent},
    },
    invariants::Violation,
    ledger::Ledger,
    time::SimTime,
};
use broker::event::{ReplicaEvent, TransactionEvent as CoordinatorEvent};
use capture::{Capture, Packet};
use cluster_state::StateChange;
use collections::{SortedMap, SortedSet};
use former_members::FormerMembers;
use groups::decision::{Decision, RebalanceReason};
use metadata::event::ControllerEvent;
use names::HostNames;
use prominence::Prominence;
use protocol::ids::{Offset, TopicId, TopicPartition};
use records::RecordEvent;
use runtime::{
    observe::NodeId,
    simulation::net,
    sync::{Lock, LockGuard, LockRank},
};
use serde::{Deserialize, Serialize};
use std::{ops::Range, sync::Arc, time::Duration};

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
        /// What happens, unless other entries say it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        description: Option<String>,
    },
    /// A process started or stopped.
    Process {
        /// The new state of the process.
        state: ProcessState,
    },
    /// Any other event, described in text.
    Observed {
        /// The name of the event type.
        event: String,
        /// The partition that the event concerns, if any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        partition: Option<String>,
        /// The group that the event concerns, if any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        group: Option<String>,
        /// A description whose implied subject is the node.
        description: String,
        /// Whether the node acts as a controller, which may not be its only role.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        as_controller: bool,
        /// When the event log shows the event.
        #[serde(default, skip_serializing_if = "Prominence::is_routine")]
        prominence: Prominence,
        /// The transactional ids whose state a coordinator writes.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        transactional_ids: Vec<String>,
    },
    /// A part of the cluster's state changed.
    State {
        /// Its new version.
        change: StateChange,
    },
    /// A client did something with a record.
    Record {
        /// What it did.
        record: RecordEvent,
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
        /// What it is about.
        subject: Box<FailureSubject>,
    },
}

/// What a violation or a failed assertion is about, by the names in the recording. The default is the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FailureSubject {
    /// The subject in words, such as `broker 2's replica of orders-0`. It is empty for an assertion.
    pub text: String,
    /// The broker.
    pub node: Option<i32>,
    /// The partitions, as `topic-index`.
    pub partitions: Vec<String>,
    /// The ids of the groups.
    pub groups: Vec<String>,
    /// The transactional id.
    pub transactional_id: Option<String>,
}

/// Returns the start of the timeline, or that of the run if it has ended in its setup.
pub fn timeline_start(entries: &[RecordingEntry]) -> SimTime {
    let is_start = |entry: &&RecordingEntry| entry.what == RecordedEvent::Phase { phase: RunPhase::Timeline };
    entries.iter().find(is_start).map_or(SimTime::START, |entry| entry.at)
}

/// Returns the names of the partitions in the recorded state, without those of internal topics that stay empty.
pub fn used_partitions(entries: &[RecordingEntry]) -> SortedSet<String> {
    let used = entries.iter().filter_map(|entry| match &entry.what {
        RecordedEvent::State { change: StateChange::Partition(label, _) } => (!label.is_internal()).then_some(label),
        RecordedEvent::State { change: StateChange::ReplicaOffsets(label, _, Some(1..), _) } => Some(label),
        _ => None,
    });
    SortedSet::from_iter(used).iter().map(ToString::to_string).collect()
}

impl RecordedEvent {
    /// Returns whether it belongs to the detail, whose size follows the traffic.
    pub fn is_detail(&self) -> bool {
        match self {
            Self::Message { .. } => true,
            Self::Observed { prominence, .. } => prominence.is_routine(),
            Self::Log { level, .. } => level == "debug",
            _ => false,
        }
    }

    /// Creates an event that the event log shows.
    fn notable(event: &str, partition: Option<String>, description: String) -> Self {
        let event = event.to_owned();
        let prominence = Prominence::Notable;
        Self::Observed {
            event,
            partition,
            group: None,
            description,
            as_controller: false,
            prominence,
            transactional_ids: Vec::new(),
        }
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

impl ProcessState {
    /// Returns what happens, with the node as the implied subject.
    pub fn text(self) -> &'static str {
        match self {
            Self::Started => "starts",
            Self::Killed => "is killed",
            Self::LostPower => "loses power",
            Self::Exited => "exits with an error",
            Self::Stopped => "has shut down",
        }
    }
}

/// The milestones that a run passes, in chronological order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunPhase {
    /// The cluster is up, and the scenario's timeline starts.
    Timeline,
    /// All faults have ended.
    Healed,
    /// The cluster has recovered, and the simulator starts to stop clients and nodes.
    Checks,
    /// The final checks have passed.
    Settled,
}

impl RunPhase {
    /// Returns what happens at the start of the phase.
    pub fn text(self) -> &'static str {
        match self {
            Self::Timeline => "the timeline begins",
            Self::Healed => "the timeline and all faults have ended",
            Self::Checks => "the final checks begin",
            Self::Settled => "the run ends",
        }
    }
}

/// What a recording has besides the events of the event log.
#[derive(Clone, Debug, Default)]
pub struct RecordingOptions {
    /// Whether it has the changes of the state, and the history of the records.
    pub has_state: bool,
    /// The length of the intervals in which it counts the messages. With one, it also has the log from `info` on.
    pub traffic_interval: Option<Duration>,
    /// The times for which it has the detail. That needs a `traffic_interval`.
    pub detail: Range<SimTime>,
}

/// A shared handle to a recording in progress. It outlives a run that panics.
#[derive(Clone)]
pub struct Recorder {
    recording: Arc<Lock<Recording>>,
    /// What it records.
    pub options: RecordingOptions,
}

impl Default for Recorder {
    fn default() -> Self {
        Self::new(HostNames::default(), RecordingOptions::default())
    }
}

impl Recorder {
    /// Starts an empty recording.
    pub fn new(hosts: HostNames, options: RecordingOptions) -> Self {
        let messages =
            messages::MessageTracker::new(options.traffic_interval.unwrap_or_default(), options.detail.clone());
        let recording = Recording { hosts, messages, ..Recording::default() };
        Self { recording: Arc::new(Lock::new(LockRank::Innermost, recording)), options }
    }

    /// Returns whether an event may add an entry. Most events cost only this test.
    pub fn wants(&self, observed: &ObservedEvent<'_>) -> bool {
        // The event log ends with the last states of a transaction that a violation is about.
        let is_transaction_state = matches!(observed.event, AnyEvent::Coordinator(CoordinatorEvent::Written { .. }));
        !Prominence::of(observed.event).is_routine()
            || self.options.detail.contains(&observed.at)
            || (self.options.has_state && is_transaction_state)
    }

    /// Locks the recording.
    pub fn lock(&self) -> LockGuard<'_, Recording> {
        self.recording.lock()
    }
}

/// Returns whether a partition belongs to an internal topic and has no records. Most of the 50 of each such topic stay so.
fn is_unused(tp: TopicPartition, ledger: &Ledger) -> bool {
    let is_internal = ledger.metadata.image.topic(tp.topic_id).is_some_and(|topic| topic.name.starts_with("__"));
    is_internal && ledger.committed.true_high_watermark(tp) == Offset::ZERO
}

/// Collects the entries of a run as they happen.
#[derive(Clone, Debug, Default)]
pub struct Recording {
    /// The entries, in order.
    pub entries: Vec<RecordingEntry>,
    /// What is kept for a trace, if one is asked for.
    pub capture: Capture,
    /// The rebalances of the groups.
    pub rebalances: rebalances::RecordedRebalances,
    /// The messages on the network.
    pub messages: messages::MessageTracker,
    /// The node or client id of each runtime node.
    ids: SortedMap<NodeId, i32>,
    /// The names of all topics, including deleted ones.
    names: SortedMap<TopicId, String>,
    hosts: HostNames,
    /// Whether [`RunPhase::Checks`] has begun.
    is_checking: bool,
    /// The host of each group member, and the partitions that it owns.
    members: SortedMap<GroupMember, (i32, SortedSet<PartitionName>)>,
    former_members: FormerMembers,
}

impl Recording {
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

    /// Keeps a log line of a node, for a replay to print.
    pub fn capture_log(&mut self, at: SimTime, node: NodeId, line: logs::LogLine) {
        let node = self.id_of(node);
        self.capture.logs.push((at, node, line));
    }

    /// Removes and returns what was kept for a trace.
    pub fn take_capture(&mut self) -> Capture {
        Capture { topics: self.names.clone(), ..std::mem::take(&mut self.capture) }
    }

    /// Records the failure of the run, unless a violation is already recorded.
    pub fn record_failure(&mut self, at: SimTime, invariant: &str, message: &str) {
        if !self.entries.iter().any(|entry| matches!(entry.what, RecordedEvent::Violation { .. })) {
            let subject = Box::default();
            self.add(
                at,
                SIMULATOR,
                RecordedEvent::Violation { invariant: invariant.into(), message: message.into(), subject },
            );
        }
    }

    fn add(&mut self, at: SimTime, node: i32, what: RecordedEvent) {
        self.entries.push(RecordingEntry { at, node, what });
    }

    fn phase(&mut self, at: SimTime, phase: RunPhase) {
        self.add(at, SIMULATOR, RecordedEvent::Phase { phase });
    }

    /// Records the start of the timeline, with the active controller, the leaders and what each group member owns.
    pub fn begin_timeline(&mut self, at: SimTime, active_controller: Option<i32>, ledger: &Ledger) {
        self.phase(at, RunPhase::Timeline);
        if let Some(controller) = active_controller {
            let mut what = RecordedEvent::notable("is-active", None, "is the active controller".into());
            if let RecordedEvent::Observed { as_controller, .. } = &mut what {
                *as_controller = true;
            }
            self.add(at, controller, what);
        }
        for (tp, state) in ledger.metadata.image.partitions().filter(|(tp, _)| !is_unused(*tp, ledger)) {
            let Some(leader) = state.leader else { continue };
            let isr = event_text::list(&state.isr.iter().copied().collect());
            let partition = Some(self.name(tp, ledger));
            self.add(at, leader.0, RecordedEvent::notable("leads", partition, format!("leads, with ISR {isr}")));
        }
        for (member, (host, owned)) in &self.members {
            let what = RecordedEvent::Observed {
                event: "owns".into(),
                partition: None,
                group: Some(member.group.clone()),
                description: format!("owns {} in group {}", event_text::partition_list(owned), member.group),
                as_controller: false,
                prominence: Prominence::Notable,
                transactional_ids: Vec::new(),
            };
            self.entries.push(RecordingEntry { at, node: *host, what });
        }
    }

    fn begin_checks(&mut self, at: SimTime) {
        if !std::mem::replace(&mut self.is_checking, true) {
            self.phase(at, RunPhase::Checks);
        }
    }

    /// Makes sure that the event log shows the event that has violated an invariant, which was observed last.
    pub fn record_violating_event(&mut self, observed: &ObservedEvent<'_>, ledger: &Ledger) {
        // A violation describes its own request, and a deadline can expire at any request.
        let is_request =
            matches!(observed.event, AnyEvent::Handler(_) | AnyEvent::GroupOperation(_) | AnyEvent::Exchange(_));
        if is_request || matches!(observed.event, AnyEvent::Simulator(_) | AnyEvent::Inspection(_)) {
            return;
        }
        let kind = event_text::describe(observed.event, &self.hosts).event;
        let is_it = |entry: &RecordingEntry| {
            entry.at == observed.at && matches!(&entry.what, RecordedEvent::Observed { event, .. } if event == kind)
        };
        if !self.entries.last().is_some_and(is_it) {
            self.add_described(observed.broker.0.max(SIMULATOR), observed, ledger);
        }
        if let Some(RecordingEntry { what: RecordedEvent::Observed { prominence, .. }, .. }) = self.entries.last_mut() {
            *prominence = Prominence::Notable;
        }
    }

    /// Records an invariant violation.
    pub fn record_violation(&mut self, violation: &Violation, ledger: &Ledger) {
        let Violation { invariant, message, subject, at, .. } = violation;
        let subject = FailureSubject {
            text: subject.text(ledger),
            node: subject.broker().map(|id| id.0),
            partitions: Vec::from_iter(subject.partition().map(|tp| self.name(tp, ledger))),
            groups: Vec::from_iter(subject.group().map(str::to_owned)),
            transactional_id: subject.transactional_id().map(str::to_owned),
        };
        let what = RecordedEvent::Violation {
            invariant: (*invariant).into(),
            message: message.clone(),
            subject: subject.into(),
        };
        self.add(*at, SIMULATOR, what);
    }

    /// Names the clients in the message of a violation, in which the checker has only their member ids.
    pub fn name_members(&self, message: &mut String) {
        *message = self.former_members.with_names(message);
    }

    /// Records an event of a node.
    pub fn observe(&mut self, node: NodeId, observed: &ObservedEvent<'_>, ledger: &Ledger) {
        let at = observed.at;
        let node = self.id_of(node);
        if let AnyEvent::Replica(ReplicaEvent::GroupDecided { decision, .. }) = observed.event {
            self.former_members.on_decision(&decision.what, &self.hosts);
            let at = causes::decisions::decided_at(observed);
            self.rebalances.observe(at, decision, |member| self.former_members.member_name(member, &self.hosts));
        }
        match observed.event {
            AnyEvent::Simulator(event) => self.simulator_event(at, event, ledger),
            // The recording has the same messages as network events.
            AnyEvent::Exchange(_) | AnyEvent::Handler(_) => {}
            // Its decisions follow when they are committed.
            AnyEvent::GroupOperation(_) => {}
            // One decision can have hundreds of records. The Raft entry, the image and the decision itself remain.
            AnyEvent::Controller(ControllerEvent::Applied { .. })
            | AnyEvent::Replica(ReplicaEvent::MetadataApplied { .. }) => {}
            // A late write to the object store belongs to no node.
            AnyEvent::Inspection(_) | AnyEvent::Object(_) => {}
            _ => self.add_described(node, observed, ledger),
        }
    }

    fn add_described(&mut self, node: i32, observed: &ObservedEvent<'_>, ledger: &Ledger) {
        let event = observed.event;
        let text = event_text::describe(event, &self.hosts);
        let is_unused = text.partition.is_some_and(|tp| is_unused(tp, ledger));
        let prominence = Prominence::of(event);
        let prominence = if is_unused { prominence.min(Prominence::Detail) } else { prominence };

        let partition = match (text.partition, event) {
            (Some(partition), _) => Some(self.name(partition, ledger)),
            (None, AnyEvent::Client(event)) => {
                let (topic, partition) = event.topic_partition();
                Some(format!("{topic}-{partition}"))
            }
            (None, AnyEvent::ClientDecision(decision)) => decision.partition().map(ToString::to_string),
            (None, AnyEvent::ShareClient(event)) => event.action.partition().map(|tp| tp.to_string()),
            (None, _) => None,
        };
        let transactional_ids = match event {
            AnyEvent::Coordinator(CoordinatorEvent::Written { records, .. }) => {
                records.iter().map(|record| record.id.to_string()).collect()
            }
            _ => Vec::new(),
        };
        let description = match event {
            AnyEvent::Member(event) => self.follow_member(observed.at, node, event).unwrap_or(text.what),
            AnyEvent::Replica(ReplicaEvent::GroupDecided { decision, .. }) => {
                let text = decision.text(&|member| self.former_members.member_name(member, &self.hosts));
                self.hosts.coordinator_text(&decision.group.to_string(), &text)
            }
            AnyEvent::ClientDecision(decision) => self.hosts.decision_text(node, decision),
            _ => text.what,
        };
        let group = self.group_of(node, event);
        let at = causes::decisions::decided_at(observed);
        if let AnyEvent::Replica(ReplicaEvent::GroupDecided { decision, .. }) = event
            && let Decision::RebalanceStarted { reason: RebalanceReason::MemberRemoved { .. }, .. } = decision.what
        {
            self.demote_removal(at, group.as_deref());
        }
        let as_controller = matches!(event, AnyEvent::Controller(_));
        let event = text.event.to_owned();
        let what = RecordedEvent::Observed {
            event,
            partition,
            group,
            description,
            as_controller,
            prominence,
            transactional_ids,
        };
        self.add(at, node, what);
    }

    /// Makes a detail of the removal that has just started a rebalance, because that start repeats its reason.
    fn demote_removal(&mut self, at: SimTime, of_group: Option<&str>) {
        for entry in self.entries.iter_mut().rev().take_while(|entry| entry.at == at) {
            if let RecordedEvent::Observed { event, group, prominence, .. } = &mut entry.what
                && group.as_deref() == of_group
            {
                if event == "member-removed" {
                    *prominence = Prominence::Detail;
                }
                return;
            }
        }
    }

    /// Returns the group that an event concerns. All decisions of a member concern its group.
    fn group_of(&self, node: i32, event: AnyEvent<'_>) -> Option<String> {
        let joined =
            || self.members.iter().find(|(_, (host, _))| *host == node).map(|(member, _)| member.group.clone());
        match event {
            AnyEvent::Replica(ReplicaEvent::GroupDecided { decision, .. }) => Some(decision.group.to_string()),
            AnyEvent::Member(event) => Some(event.member.group.clone()),
            AnyEvent::ShareClient(event) => Some(event.group.to_string()),
            AnyEvent::ClientDecision(decision) => decision.group().map(str::to_owned).or_else(joined),
            _ => None,
        }
    }

    /// Follows what a member owns. Returns the description of an assignment, whose event has only the new partitions.
    fn follow_member(&mut self, at: SimTime, host: i32, event: &MemberEvent) -> Option<String> {
        self.former_members.observe(event);
        match &event.action {
            MemberAction::Assigned { partitions, .. } => {
                let (_, owned) = self.members.entry(event.member.clone()).or_insert((host, SortedSet::new()));
                let description = event_text::assignment(partitions, owned);
                owned.extend(partitions.iter().cloned());
                return Some(description);
            }
            MemberAction::Revoked { partitions, .. } => {
                let (_, owned) = self.members.get_mut(&event.member)?;
                owned.retain(|tp| !partitions.contains(tp));
            }
            MemberAction::Ended => drop(self.members.remove(&event.member)),
            MemberAction::StoppedPolling => self.begin_checks(at),
            _ => {}
        }
        None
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
            ClusterEvent::FaultEnded { id, kind, what } => {
                let description = what.clone();
                self.add(at, SIMULATOR, RecordedEvent::FaultEnd { id: *id, fault: kind.name().into(), description });
            }
            ClusterEvent::Operation(action) => {
                if action.ends_run() {
                    self.begin_checks(at);
                }
                self.add(
                    at,
                    SIMULATOR,
                    RecordedEvent::notable("operation", None, format!("the operator runs: {action}")),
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
                self.add(at, *broker, RecordedEvent::notable("node-lost", None, "is lost for good".into()));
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

    /// Records a network event.
    pub fn network(&mut self, at: SimTime, event: &net::NetworkEvent) {
        let direction =
            messages::FlowId { connection: event.connection, from: self.id_of(event.from), to: self.id_of(event.to) };
        if self.capture.options.traffic {
            let net::NetworkEvent { kind, is_from_initiator, bytes, .. } = *event;
            let payload = event.payload.clone();
            self.capture.packets.push(Packet { at, flow: direction, is_from_initiator, kind, bytes, payload });
        }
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
        recording.record_failure(SimTime::from_nanos(17), "settles", "no leader");
        recording.record_failure(SimTime::from_nanos(18), "settles", "no leader");
        assert_eq!(recording.entries.iter().map(|entry| entry.node).collect::<Vec<_>>(), [101, SIMULATOR, SIMULATOR]);
    }
}

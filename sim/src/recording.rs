//! The recording of one run: its events in order. Every run records the rare events from which the event log is
//! generated. A full recording, which is stored as `timeline.jsonl` and drawn by the HTML report, also has the routine
//! events, the messages and the log lines.
//!
//! Recording does not change a run: this module draws no random numbers, never waits and emits no events. A run has the
//! same trace hash with either kind of recording.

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
pub mod rejections;
pub mod shares;
pub mod states;
pub mod static_members;

use crate::{
    event::{
        ClusterEvent, GroupMember, Impairment, MemberAction, MemberEvent, PartitionName,
        observed::{AnyEvent, ObservedEvent},
    },
    ledger::Ledger,
    time::SimTime,
};
use broker::event::ReplicaEvent;
use capture::{Capture, Packet};
use cluster_state::{StateChange, StateTable, StateTracker};
use collections::{SortedMap, SortedSet};
use former_members::FormerMembers;
use groups::decision::{Decision, RebalanceReason};
use metadata::{event::ControllerEvent, record::Record};
use names::HostNames;
use prominence::Prominence;
use protocol::ids::{Offset, TopicId, TopicPartition};
use runtime::{
    observe::NodeId,
    simulation::net,
    sync::{Lock, LockGuard, LockRank},
};
use scenario::Scenario;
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
        /// What happens, unless other entries say it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        description: Option<String>,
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
        /// The end of the replica's log after an append or a truncation.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        log_end_offset: Option<i64>,
    },
    /// A part of the cluster's state changed.
    State {
        /// Its new version.
        change: StateChange,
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
        let event = event.to_owned();
        let prominence = Prominence::Notable;
        Self::Observed {
            event,
            partition,
            group: None,
            description,
            as_controller: false,
            prominence,
            log_end_offset: None,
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

/// A shared handle to a recording in progress. It outlives a run that panics.
#[derive(Clone)]
pub struct Recorder {
    recording: Arc<Lock<Recording>>,
    is_full: bool,
}

impl Default for Recorder {
    fn default() -> Self {
        Self::new(HostNames::default(), false)
    }
}

impl Recorder {
    /// Starts an empty recording. Unless it `is_full`, it gets only what the event log needs.
    pub fn new(hosts: HostNames, is_full: bool) -> Self {
        let recording = Recording { hosts, ..Recording::default() };
        Self { recording: Arc::new(Lock::new(LockRank::Innermost, recording)), is_full }
    }

    /// Returns whether the recording also gets routine events, messages and log lines.
    pub fn is_full(&self) -> bool {
        self.is_full
    }

    /// Returns whether an event may add an entry. Most events cost only this test.
    pub fn wants(&self, event: AnyEvent<'_>) -> bool {
        self.is_full || !Prominence::of(event).is_routine()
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
    /// The state that the violation concerns, at its moment. It is empty without a violation, or without `state`.
    pub violation_state: Vec<StateTable>,
    /// The state of the cluster, which only a full recording follows.
    state: Option<StateTracker>,
    /// What is kept for a trace, if one is asked for.
    pub capture: Capture,
    /// The rebalances of the groups.
    pub rebalances: rebalances::RecordedRebalances,
    messages: messages::MessageTracker,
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
            self.violation_state = self.state.iter().flat_map(|state| state.tables_about(message, None)).collect();
            self.record_violation(at, invariant, message);
        }
    }

    /// Makes the recording of a run of this scenario follow the state of the cluster. It must be a full one.
    pub fn track_state(&mut self, scenario: &Scenario) {
        self.state = Some(StateTracker::new(scenario));
    }

    /// Records how an event has changed the state. `violation` is the message of the violation that it has caused.
    pub fn record_state(&mut self, observed: &ObservedEvent<'_>, ledger: &Ledger, violation: Option<&str>) {
        let Some(state) = &mut self.state else { return };
        state.observe(observed, ledger, &mut self.entries);
        if let Some(message) = violation {
            self.violation_state = state.tables_about(message, Some((observed.event, ledger)));
        }
    }

    /// Removes and returns the entries, except the routine ones about partitions of internal topics that stayed empty,
    /// and that no violation concerns.
    pub fn take_entries(&mut self) -> Vec<RecordingEntry> {
        let mut entries = std::mem::take(&mut self.entries);
        let written = entries.iter().filter_map(|entry| match &entry.what {
            RecordedEvent::HighWatermark { partition, log_end_offset: 1.., .. } => Some(partition.clone()),
            _ => None,
        });
        let violated = self.violation_state.iter().filter_map(|table| table.id.internal_partition());
        let written: SortedSet<String> = written.chain(violated.map(str::to_owned)).collect();
        entries.retain(|entry| match &entry.what {
            RecordedEvent::Committed { partition, .. }
            | RecordedEvent::HighWatermark { partition, .. }
            | RecordedEvent::Observed { partition: Some(partition), prominence: Prominence::Routine, .. } => {
                !partition.starts_with("__") || written.contains(partition)
            }
            RecordedEvent::State { change: StateChange::Heading { table, .. } | StateChange::Row { table, .. } } => {
                table.internal_partition().is_none_or(|partition| written.contains(partition))
            }
            _ => true,
        });
        // The decision of a group coordinator is recorded only once it is committed.
        entries.sort_by_key(|entry| entry.at);
        entries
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
                log_end_offset: None,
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
    pub fn record_violation(&mut self, at: SimTime, invariant: &str, message: &str) {
        self.add(at, SIMULATOR, RecordedEvent::Violation { invariant: invariant.into(), message: message.into() });
    }

    /// Names the clients in the message of a violation, in which the checker has only their member ids.
    pub fn name_members(&self, message: &mut String) {
        *message = self.former_members.with_names(message);
    }

    /// Records an event of a node. `applied` is whether the ledger has applied it.
    pub fn observe(&mut self, node: NodeId, observed: &ObservedEvent<'_>, ledger: &Ledger, applied: bool) {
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
            _ => self.add_described(node, observed, ledger),
        }
        if let Some((_, record, _)) = ledger.metadata.new_record.as_ref().filter(|_| applied) {
            self.record(at, record, ledger);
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
        let log_end_offset = match event {
            AnyEvent::Log(LogEvent::Appended { last_offset, .. }) => Some(last_offset.0 + 1),
            AnyEvent::Log(LogEvent::Truncated { to, .. }) => Some(to.0),
            _ => None,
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
        let what =
            RecordedEvent::Observed { event, partition, group, description, as_controller, prominence, log_end_offset };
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

    /// Records a newly committed metadata record, if it changes a partition.
    fn record(&mut self, at: SimTime, record: &Record, ledger: &Ledger) {
        let (Record::Partition { topic_id, partition, .. } | Record::PartitionChange { topic_id, partition, .. }) =
            record
        else {
            return;
        };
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
        recording.record_violation(SimTime::from_nanos(17), "settles", "no leader");
        recording.record_failure(SimTime::from_nanos(18), "settles", "no leader");
        assert_eq!(recording.entries.iter().map(|entry| entry.node).collect::<Vec<_>>(), [101, SIMULATOR, SIMULATOR]);
    }
}

//! Pure. The abstract states that a run reaches. A sweep counts them, to show whether its coverage still grows.
//!
//! A state leaves out ids, offsets and times, so that two runs in the same situation have the same state.

use crate::{
    event::{
        ClusterEvent, Exchange,
        observed::{AnyEvent, ObservedEvent},
    },
    ledger::Ledger,
};
use broker::event::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use controller::event::ControllerEvent;
use metadata::record::Record;
use protocol::{
    api,
    error_code::ErrorCode,
    ids::{BrokerId, TopicPartition},
};
use runtime::observe::Event;
use scenario::{Scenario, Workload};
use serde::{Deserialize, Serialize};
use std::hash::{Hash, Hasher};
use storage::event::LogEvent;

/// What a state describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StateKind {
    /// A coverage point in the code.
    CoveragePoint,
    /// Two kinds of faults, operations or workloads in one run.
    FeaturePair,
    /// The roles of a partition's replicas, and which of them are down, have lost data or take themselves for the leader.
    Partition,
    /// The last three changes of one replica, such as a truncation, a compaction or a new role.
    Replica,
    /// The last two different responses that a client got from coordinators, each by its API and error code.
    Client,
    /// A change of a controller's role, with the number of controllers that are down or catching up.
    Quorum,
}

impl StateKind {
    /// Names the states of this kind in a report.
    pub fn label(self) -> &'static str {
        match self {
            Self::CoveragePoint => "coverage points",
            Self::FeaturePair => "pairs of faults, operations and workloads",
            Self::Partition => "states of a partition",
            Self::Replica => "sequences of changes of a replica",
            Self::Client => "sequences of responses to a client",
            Self::Quorum => "states of the controller quorum",
        }
    }
}

/// A state that a run has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ReachedState {
    /// What the state describes.
    pub kind: StateKind,
    /// A hash of the state.
    pub id: u32,
}

impl ReachedState {
    /// Returns the state of a run that has reached the coverage point with this name.
    pub fn coverage_point(name: &str) -> Self {
        Self { kind: StateKind::CoveragePoint, id: hash(name) }
    }
}

/// Collects the states of one run.
#[derive(Default)]
pub struct StateRecorder {
    reached: SortedSet<ReachedState>,
    features: SortedSet<String>,
    changes: SortedMap<(BrokerId, TopicPartition), [u32; 3]>,
    responses: SortedMap<BrokerId, u32>,
    controllers: Vec<i32>,
}

fn hash(state: impl Hash) -> u32 {
    let mut hasher = fnv::FnvHasher::default();
    state.hash(&mut hasher);
    (hasher.finish() ^ hasher.finish() >> 32) as u32
}

impl StateRecorder {
    /// Starts to record a run of this scenario.
    pub fn new(scenario: &Scenario) -> Self {
        let mut recorder = Self { controllers: scenario.cluster.initial_voters(), ..Self::default() };
        for workload in &scenario.workloads {
            recorder.feature(&match workload {
                Workload::Internal(internal) => format!("{:?}", internal.kind),
                other => format!("{:?}", other.kind()),
            });
        }
        recorder
    }

    /// Notes the state after an event, which the ledger must have applied.
    pub fn observe(&mut self, observed: &ObservedEvent<'_>, ledger: &Ledger) {
        use {LogEvent as Log, ReplicaEvent as Replica};
        match observed.event {
            AnyEvent::Simulator(ClusterEvent::FaultBegan { kind, .. }) => self.feature(kind.name()),
            AnyEvent::Simulator(ClusterEvent::Operation(action)) => self.feature(action.verb()),
            AnyEvent::Exchange(exchange) => self.response(observed, exchange),
            AnyEvent::Controller(ControllerEvent::Applied { .. }) => {}
            AnyEvent::Controller(event) => {
                let is_down = |id: &&i32| ledger.nodes.get(BrokerId(**id)).is_none_or(|node| !node.running);
                let down = self.controllers.iter().filter(is_down).count();
                self.reach(StateKind::Quorum, (event.kind(), down, ledger.quorum.catching_up.len()));
            }
            AnyEvent::Log(Log::Appended { .. } | Log::Synced { .. } | Log::Epochs { .. } | Log::Recovered { .. }) => {}
            AnyEvent::Log(event) => self.change(observed, hash(event.kind())),
            AnyEvent::Replica(Replica::Directory { action, .. }) => {
                self.change(observed, hash(std::mem::discriminant(action)))
            }
            AnyEvent::Replica(Replica::IsrProposed { partition, isr, proposed, .. }) => {
                self.partition(ledger, *partition, Some(proposed.len() > isr.len()));
            }
            AnyEvent::Replica(
                event @ (Replica::BecameLeader { .. }
                | Replica::BecameFollower { .. }
                | Replica::Quarantined { .. }
                | Replica::CorruptionFound { .. }
                | Replica::CoordinatorLoaded { .. }),
            ) => self.change(observed, hash(event.kind())),
            _ => {}
        }
        if let Some((_, Record::PartitionChange { topic_id, partition, .. }, _)) = &ledger.metadata.new_record {
            self.partition(ledger, TopicPartition { topic_id: *topic_id, partition: *partition }, None);
        }
    }

    /// Returns the states, except the coverage points, which the runtime counts.
    pub fn finish(self) -> Vec<ReachedState> {
        self.reached.into_iter().collect()
    }

    fn reach(&mut self, kind: StateKind, state: impl Hash) {
        self.reached.insert(ReachedState { kind, id: hash(state) });
    }

    fn feature(&mut self, name: &str) {
        if !self.features.contains(name) {
            for other in self.features.clone() {
                self.reach(StateKind::FeaturePair, (name.min(&other), name.max(&other)));
            }
            self.features.insert(name.to_owned());
        }
    }

    fn change(&mut self, observed: &ObservedEvent<'_>, change: u32) {
        let Some(tp) = observed.event.replica_partition() else { return };
        let last = self.changes.entry((observed.broker, tp)).or_default();
        if last[2] != change {
            let changes = [last[1], last[2], change];
            *last = changes;
            self.reach(StateKind::Replica, changes);
        }
    }

    fn response(&mut self, observed: &ObservedEvent<'_>, exchange: &Exchange) {
        if exchange.is(&[api::PRODUCE, api::FETCH, api::METADATA, api::LIST_OFFSETS, api::OFFSET_FOR_LEADER_EPOCH]) {
            return;
        }
        let answers = exchange.answers();
        let subject = answers.first().filter(|entry| entry.group.or(entry.transactional_id).is_some());
        let error = answers.iter().map(|entry| entry.error()).find(|error| *error != ErrorCode::None);
        let Some(response) = subject.map(|_| hash((exchange.api.name, error))) else { return };
        let last = self.responses.insert(observed.broker, response);
        self.reach(StateKind::Client, (last, response));
    }

    /// Notes the state of a partition. `expands` describes a change of the ISR that its leader has just proposed.
    fn partition(&mut self, ledger: &Ledger, tp: TopicPartition, expands: Option<bool>) {
        let Some(state) = ledger.metadata.image.partition(tp) else { return };
        let of_replica = |id: &BrokerId| {
            let lists = [state.leader.as_slice(), &state.isr, &state.elr, &state.adding_replicas];
            let own = ledger.nodes.replica(*id, tp).map(|replica| (replica.leading.is_some(), replica.lost_data));
            let is_running = ledger.nodes.get(*id).is_some_and(|node| node.running);
            hash((lists.map(|list| list.contains(id)), own.unwrap_or_default(), is_running))
        };
        let replicas: SortedSet<u32> = state.replicas.iter().map(of_replica).collect();
        self.reach(StateKind::Partition, (Vec::from_iter(replicas), expands));
    }
}

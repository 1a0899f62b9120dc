//! Pure. Follows the events of a run, keeps its [`ClusterState`] up to date, and says what has changed.

mod groups;
mod hosts;
mod quorum;
mod replicas;

use super::{
    RecordedEvent, RecordingEntry, SIMULATOR,
    cluster_state::{ClusterState, CommittedOffsets, CommittedPartition, PartitionLabel, Since, StateChange},
    former_members::FormerMembers,
    names::HostNames,
    records::RecordTracker,
};
use crate::{
    event::observed::{AnyEvent, EventKind, ObservedEvent},
    ledger::Ledger,
    time::{SimTime, in_seconds},
};
use client::PartitionName;
use collections::SortedMap;
use groups::GroupTracker;
use hosts::HostTracker;
use metadata::record::Record;
use protocol::ids::{MetadataOffset, TopicId, TopicPartition};
use replicas::ReplicaTracker;
use scenario::{Scenario, assertion::ValueChange};
use std::sync::Arc;

/// Keeps the state of a run up to date.
#[derive(Clone, Debug, Default)]
pub struct StateTracker {
    state: ClusterState,
    names: StateNames,
    /// The offset of the last new metadata record. After a violation the ledger stops, and keeps presenting that record.
    last_record: Option<MetadataOffset>,
    hosts: HostTracker,
    /// No condition reads the replicas, so only a recording follows them.
    replicas: Option<ReplicaTracker>,
    groups: GroupTracker,
    records: RecordTracker,
}

impl StateTracker {
    /// Starts to follow a run of this scenario. Unless it `is_recorded`, the state has only what conditions read.
    pub fn new(scenario: &Scenario, is_recorded: bool) -> Self {
        Self {
            names: StateNames { hosts: HostNames::of(scenario), ..StateNames::default() },
            hosts: HostTracker::new(scenario),
            replicas: is_recorded.then(ReplicaTracker::default),
            groups: GroupTracker::new(scenario),
            records: RecordTracker::new(scenario),
            ..Self::default()
        }
    }

    /// Returns the state after the last event.
    pub fn state(&self) -> &ClusterState {
        &self.state
    }

    /// Notes the start of the timeline, from which the times in the state count.
    pub fn begin_timeline(&mut self, at: SimTime) {
        self.names.began_at = Some(at);
    }

    /// Applies an event that the ledger has got, and appends its changes and its entry of the history to `entries`.
    /// Returns which values of conditions it may have changed.
    pub fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        ledger: &Ledger,
        entries: &mut Vec<RecordingEntry>,
    ) -> Option<ValueChange> {
        use EventKind::{Exchange, Fetch, Files, GroupOperation, Handler, Inspection};
        if matches!(observed.event.kind(), Handler | GroupOperation | Exchange | Inspection | Files | Fetch) {
            return None;
        }

        if let AnyEvent::Member(event) = observed.event {
            self.names.former_members.observe(event);
        }
        let new_record = ledger.metadata.new_record.as_ref().filter(|(offset, ..)| self.last_record != Some(*offset));
        if let Some((offset, record, _)) = new_record {
            self.last_record = Some(*offset);
            if changed_partition(record).is_none() {
                self.names.learn_topics(ledger);
            }
        }

        let record = new_record.map(|(_, record, _)| record);
        let mut update = Update {
            at: observed.at,
            record,
            ledger,
            names: &self.names,
            state: &mut self.state,
            entries,
            change: None,
        };
        update.follow_partitions(observed.event);
        self.hosts.observe(observed, &mut update);
        quorum::observe(observed, &self.hosts, &mut update);
        if let Some(replicas) = &mut self.replicas {
            replicas.observe(observed, &mut update);
        }
        self.groups.observe(observed, &mut update);
        if let Some(record) = self.records.observe(observed) {
            let what = RecordedEvent::Record { record };
            update.change = update.change.max(update.state.apply(&what).then_some(ValueChange::Offsets));
            update.entries.push(RecordingEntry { at: observed.at, node: observed.broker.0, what });
        }
        update.change
    }
}

/// Returns the partition that a metadata record creates or changes.
fn changed_partition(record: &Record) -> Option<TopicPartition> {
    match *record {
        Record::Partition { topic_id, partition, .. } | Record::PartitionChange { topic_id, partition, .. } => {
            Some(TopicPartition { topic_id, partition })
        }
        _ => None,
    }
}

/// The names and the times in the state.
#[derive(Clone, Debug, Default)]
struct StateNames {
    hosts: HostNames,
    former_members: FormerMembers,
    /// The names of all topics, including deleted ones.
    topics: SortedMap<TopicId, Arc<str>>,
    /// The start of the timeline, once it has begun.
    began_at: Option<SimTime>,
}

impl StateNames {
    fn learn_topics(&mut self, ledger: &Ledger) {
        for topic in ledger.metadata.image.topics() {
            self.topics.entry(topic.id).or_insert_with(|| Arc::from(&*topic.name));
        }
    }

    fn partition(&self, tp: TopicPartition) -> PartitionLabel {
        let topic = self.topics.get(&tp.topic_id).cloned().unwrap_or_else(|| tp.topic_id.to_string().into());
        PartitionLabel(PartitionName { topic, partition: tp.partition })
    }

    fn since(&self, at: SimTime) -> Since {
        self.began_at.map_or(Since::Setup, |began_at| Since::Seconds(in_seconds(at.saturating_since(began_at))))
    }
}

/// Takes the parts of the state that one event may have changed, and records those that differ.
struct Update<'a> {
    at: SimTime,
    /// The metadata record that the event was the first to apply.
    record: Option<&'a Record>,
    ledger: &'a Ledger,
    names: &'a StateNames,
    state: &'a mut ClusterState,
    entries: &'a mut Vec<RecordingEntry>,
    change: Option<ValueChange>,
}

impl Update<'_> {
    fn now(&self) -> Since {
        self.names.since(self.at)
    }

    fn set(&mut self, change: StateChange) {
        let values = match change {
            StateChange::Offsets(..) => Some(ValueChange::Offsets),
            StateChange::Replica(..) | StateChange::ReplicaOffsets(..) => None,
            StateChange::Controller(..) | StateChange::Host(..) => None,
            StateChange::Quorum(_) | StateChange::Partition(..) => Some(ValueChange::Any),
            StateChange::Group(..) | StateChange::Member(..) | StateChange::GroupPartition(..) => {
                Some(ValueChange::Any)
            }
        };
        let what = RecordedEvent::State { change };
        if self.state.apply(&what) {
            self.change = self.change.max(values);
            self.entries.push(RecordingEntry { at: self.at, node: SIMULATOR, what });
        }
    }

    /// Copies from the ledger what is committed about the partitions that an event concerns.
    fn follow_partitions(&mut self, event: AnyEvent<'_>) {
        let image = &self.ledger.metadata.image;
        match self.record.map(changed_partition) {
            Some(Some(tp)) => self.copy_partition(tp),
            // Any other record may delete a topic or change its `min.insync.replicas`, and a fault may destroy records.
            Some(None) => self.copy_all_partitions(),
            None if matches!(event, AnyEvent::Simulator(_)) => self.copy_all_partitions(),
            None => {
                if let Some(tp) = event.replica_partition().filter(|tp| image.partition(*tp).is_some()) {
                    self.copy_offsets(tp);
                }
            }
        }
    }

    fn copy_all_partitions(&mut self) {
        let metadata = &self.ledger.metadata;
        let exists =
            |label: &PartitionLabel| metadata.resolve_name(&label.0).and_then(|tp| metadata.image.partition(tp));
        let deleted = Vec::from_iter(self.state.partitions.keys().filter(|label| exists(label).is_none()).cloned());
        for label in deleted {
            self.set(StateChange::Partition(label.clone(), None));
            self.set(StateChange::Offsets(label, Box::default()));
        }
        for (tp, _) in metadata.image.partitions() {
            self.copy_partition(tp);
        }
    }

    fn copy_partition(&mut self, tp: TopicPartition) {
        self.set(StateChange::Partition(
            self.names.partition(tp),
            CommittedPartition::of(self.ledger, tp).map(Box::new),
        ));
        self.copy_offsets(tp);
    }

    fn copy_offsets(&mut self, tp: TopicPartition) {
        self.set(StateChange::Offsets(self.names.partition(tp), Box::new(CommittedOffsets::of(self.ledger, tp))));
    }
}

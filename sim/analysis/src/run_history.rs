//! Pure. The history of a run as JSON lines: what became of each record, and each change of a value that a condition
//! can read. `gregor sim show -o json` prints it, and the command of an assertion reads it.
//!
//! Users' programs depend on the format, which `docs/scenario-reference.md` describes. Add to it, and change nothing.

use collections::{SortedMap, SortedSet};
use scenario::condition::{ClusterValue, GroupValue, Measure, PartitionValue, Partitions, Value};
use serde_json::json;
use sim::{
    recording::{
        RecordedEvent, RecordingEntry, SIMULATOR,
        cluster_state::{ClusterState, PartitionLabel, StateChange},
        filter::RunFilter,
        names::HostNames,
        records::{RecordEvent, WrittenId},
        timeline_start,
    },
    time::SimTime,
};

/// Returns the lines that the filter selects.
pub fn json_lines(entries: &[RecordingEntry], names: &HostNames, filter: &RunFilter) -> Vec<u8> {
    let mut writer = HistoryWriter {
        names,
        filter,
        began_at: timeline_start(entries),
        sends: sends(entries),
        state: ClusterState::default(),
        touched: SortedSet::new(),
        values: SortedMap::new(),
        bytes: Vec::new(),
    };
    // The records of one Raft entry take effect together, so the values change once in an instant.
    for instant in entries.chunk_by(|one, other| one.at == other.at) {
        for entry in instant {
            writer.add(entry);
        }
        writer.add_changes(instant[0].at);
    }
    writer.bytes
}

/// What the other entries say about a record.
#[derive(Default)]
struct SendFacts<'a> {
    key: Option<u32>,
    result: Option<(SimTime, &'a RecordEvent)>,
}

fn sends(entries: &[RecordingEntry]) -> SortedMap<WrittenId, SendFacts<'_>> {
    let mut sends = SortedMap::<WrittenId, SendFacts<'_>>::new();
    for entry in entries {
        let RecordedEvent::Record { record } = &entry.what else { continue };
        match record {
            RecordEvent::Sent { id, key, .. } => sends.entry(*id).or_default().key = *key,
            RecordEvent::Acknowledged { id, .. } | RecordEvent::Rejected { id, .. } | RecordEvent::Unknown { id } => {
                sends.entry(*id).or_default().result = Some((entry.at, record));
            }
            RecordEvent::TransactionEnded { .. } | RecordEvent::Processed { .. } | RecordEvent::Stored { .. } => {}
        }
    }
    sends
}

/// What a line is about: a group, a partition, both, or else the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct About {
    group: Option<String>,
    partition: Option<PartitionLabel>,
}

impl About {
    fn new(group: Option<&String>, partition: Option<&PartitionLabel>) -> Self {
        Self { group: group.cloned(), partition: partition.cloned() }
    }

    /// Returns its measures, each with its name in a condition.
    fn measures(&self) -> Vec<(&'static str, Measure)> {
        match (&self.group, &self.partition) {
            (None, None) => ClusterValue::ALL.iter().map(|it| (it.name(), Measure::Cluster(*it))).collect(),
            (None, Some(label)) => PartitionValue::ALL.iter().map(|it| (it.name(), it.of(label.0.clone()))).collect(),
            (Some(id), None) => GroupValue::ALL.iter().map(|it| (it.name(), Measure::Group(*it, id.clone()))).collect(),
            (Some(id), Some(label)) => {
                vec![("owner", Measure::Owner(Some(id.clone()), Partitions::One(label.0.clone())))]
            }
        }
    }
}

struct HistoryWriter<'a> {
    names: &'a HostNames,
    filter: &'a RunFilter,
    began_at: SimTime,
    sends: SortedMap<WrittenId, SendFacts<'a>>,
    state: ClusterState,
    /// The subjects whose values may have changed in the current instant.
    touched: SortedSet<About>,
    /// The last value of each subject and name.
    values: SortedMap<(About, &'static str), serde_json::Value>,
    bytes: Vec<u8>,
}

fn id_text((writer, number): WrittenId) -> String {
    format!("{writer}:{number}")
}

impl HistoryWriter<'_> {
    fn seconds(&self, at: SimTime) -> f64 {
        ((at.as_nanos() as f64 - self.began_at.as_nanos() as f64) / 1e3).round() / 1e6
    }

    /// Writes a line with the time, the type, the client unless `host` is the simulator, the subject and the `fields`.
    fn write(&mut self, (at, host): (SimTime, i32), kind: &str, about: &About, fields: serde_json::Value) {
        let RunFilter { node, partition, group, .. } = self.filter;
        // As in the event log, a fault concerns every reader.
        let is_general = host == SIMULATOR && *about == About::default();
        let is_selected = node.is_none_or(|only| only == host)
            && (partition.is_none() || *partition == about.partition.as_ref().map(ToString::to_string))
            && (group.is_none() || *group == about.group);
        if !self.filter.includes_time(self.seconds(at)) || !(is_general || is_selected) {
            return;
        }

        let mut line = json!({ "time": self.seconds(at), "type": kind });
        if host != SIMULATOR {
            line["client"] = self.names.name(host).into();
        }
        if let Some(group) = &about.group {
            line["group"] = group.as_str().into();
        }
        if let Some(PartitionLabel(name)) = &about.partition {
            line["topic"] = (*name.topic).into();
            line["partition"] = name.partition.0.into();
        }
        if let (Some(line), serde_json::Value::Object(fields)) = (line.as_object_mut(), fields) {
            line.extend(fields);
        }
        serde_json::to_writer(&mut self.bytes, &line).expect("writing to memory does not fail");
        self.bytes.push(b'\n');
    }

    fn add(&mut self, entry: &RecordingEntry) {
        let cluster = (entry.at, SIMULATOR);
        let everything = About::default();
        match &entry.what {
            RecordedEvent::State { change } => self.add_state(entry.at, change),
            RecordedEvent::Record { record } => self.add_record((entry.at, entry.node), record),
            RecordedEvent::Fault { id, fault, description, nodes, .. } => {
                let hosts = Vec::from_iter(nodes.iter().map(|id| self.names.name(*id)));
                let fields = json!({ "id": id, "fault": fault, "hosts": hosts, "description": description });
                self.write(cluster, "fault", &everything, fields);
            }
            RecordedEvent::FaultEnd { id, fault, .. } => {
                self.write(cluster, "fault_end", &everything, json!({ "id": id, "fault": fault }));
            }
            RecordedEvent::Phase { phase } => self.write(cluster, "phase", &everything, json!({ "phase": phase })),
            _ => {}
        }
        self.state.apply(&entry.what);
    }

    /// Notes what a change touches, before the state has it.
    fn add_state(&mut self, at: SimTime, change: &StateChange) {
        match change {
            StateChange::Quorum(_) => self.touched.extend([About::default()]),
            StateChange::Partition(label, _) | StateChange::Offsets(label, _) => {
                self.touched.extend(matches!(change, StateChange::Partition(..)).then(About::default));
                if !label.is_internal() {
                    self.touched.insert(About::new(None, Some(label)));
                    self.touched.extend(self.state.groups.keys().map(|id| About::new(Some(id), None)));
                }
            }
            StateChange::Group(id, _) | StateChange::Member(id, ..) => {
                self.touched.extend([About::new(Some(id), None)])
            }
            StateChange::GroupPartition(id, label, read) => {
                let about = About::new(Some(id), Some(label));
                let before = self.state.groups.get(id).and_then(|group| group.partitions.get(label)?.committed);
                if let Some(offset) = read.committed.filter(|offset| Some(*offset) != before) {
                    self.write((at, SIMULATOR), "commit", &about, json!({ "offset": offset }));
                }
                self.touched.extend([about, About::new(Some(id), None)]);
            }
            StateChange::Controller(..) | StateChange::Host(..) => {}
            StateChange::Replica(..) | StateChange::ReplicaOffsets(..) => {}
        }
    }

    fn add_changes(&mut self, at: SimTime) {
        for about in std::mem::take(&mut self.touched) {
            for (name, measure) in about.measures() {
                let mut value = self.state.value(&measure).unwrap_or(Value::None);
                if let (Value::Hosts(hosts), false) = (&mut value, name == PartitionValue::Replicas.name()) {
                    hosts.sort();
                }
                let value = json!(value);
                let last = self.values.entry((about.clone(), name)).or_default();
                if *last != value {
                    last.clone_from(&value);
                    self.write((at, SIMULATOR), "change", &about, json!({ "name": name, "value": value }));
                }
            }
        }
    }

    fn add_record(&mut self, origin: (SimTime, i32), record: &RecordEvent) {
        let read = |id: &WrittenId, offset: &i64| json!({ "offset": offset, "id": id_text(*id), "key": self.sends.get(id).and_then(|send| send.key) });
        match record {
            RecordEvent::Sent { id, partition, key, is_tombstone, transaction } => {
                let ended = self.sends.get(id).and_then(|send| send.result);
                let (result, offset, error) = match ended.map(|(_, result)| result) {
                    Some(RecordEvent::Acknowledged { offset, .. }) => ("acknowledged", *offset, None),
                    Some(RecordEvent::Rejected { error, .. }) => ("rejected", None, Some(error)),
                    _ => ("unknown", None, None),
                };
                let fields = json!({
                    "offset": offset, "id": id_text(*id), "key": key, "tombstone": is_tombstone,
                    "transaction": transaction.map(id_text), "result": result,
                    "result_time": ended.map(|(at, _)| self.seconds(at)), "error": error,
                });
                self.write(origin, "send", &About::new(None, Some(partition)), fields);
            }
            RecordEvent::TransactionEnded { id, is_committed } => {
                let result = if *is_committed { "committed" } else { "aborted" };
                let fields = json!({ "transaction": id_text(*id), "result": result });
                self.write(origin, "transaction", &About::default(), fields);
            }
            RecordEvent::Processed { id, partition, offset, group } => {
                let mut fields = read(id, offset);
                fields["group"] = json!(group);
                self.write(origin, "process", &About::new(group.as_ref(), Some(partition)), fields);
                self.touched.extend(group.as_ref().map(|id| About::new(Some(id), None)));
            }
            RecordEvent::Stored { id, partition, offset } => {
                let fields = read(id, offset);
                self.write((origin.0, SIMULATOR), "stored", &About::new(None, Some(partition)), fields);
            }
            RecordEvent::Acknowledged { .. } | RecordEvent::Rejected { .. } | RecordEvent::Unknown { .. } => {}
        }
    }
}

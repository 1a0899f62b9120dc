//! Pure. A recording as `timeline.js` reads it: every decision, a summary of the traffic, and the detail around the
//! focus of the run. Its size does not follow the number of records. Frequent entries are arrays, to keep it small.

use super::{micros, state::StateSamples};
use crate::{
    event_log::{self, EventLine},
    failure,
};
use collections::{SortedMap, SortedSet};
use scenario::Scenario;
use serde_json::{Value, json};
use sim::{
    event::FIRST_CLIENT,
    recording::{
        RecordedEvent, RecordingEntry, cluster_state::StateChange, filter::RunFilter, names::HostNames, timeline_start,
        used_partitions,
    },
    run::{RunOutcome, traffic_interval},
    time::SimTime,
};
use std::ops::Range;

/// The most messages, routine events and debug lines in a report.
const DETAIL_ENTRIES_MAX: usize = 5_000;
/// The number of regular moments at which a report has the state, besides those of its events.
const REGULAR_MOMENTS: i64 = 300;

/// Returns the times for which the report has the detail: fewer than the recording has, if much happens in them.
fn detail_times(outcome: &RunOutcome) -> Range<SimTime> {
    let focus = failure::focus(outcome);
    let around = failure::detail_around(focus);
    let detail = outcome.recorded.iter().filter(|entry| entry.what.is_detail() && around.contains(&entry.at));
    let mut distances = Vec::from_iter(detail.map(|entry| entry.at.as_nanos().abs_diff(focus.as_nanos())));
    distances.sort_unstable();
    let Some(reach) = distances.get(DETAIL_ENTRIES_MAX) else { return around };
    let at = SimTime::from_nanos;
    around.start.max(at(focus.as_nanos().saturating_sub(*reach)))..around.end.min(at(focus.as_nanos() + reach))
}

/// The lists that the entries of a recording go into.
#[derive(Default)]
struct Lanes<'a> {
    hosts: SortedSet<i32>,
    apis: Vec<&'a str>,
    messages: Vec<Value>,
    events: Vec<Value>,
    logs: Vec<Value>,
    processes: Vec<Value>,
    phases: Vec<Value>,
    faults: SortedMap<u32, Value>,
    partition_states: Vec<Value>,
    /// The last leader, leader epoch and ISR of each partition.
    leaderships: SortedMap<String, (Option<i32>, i32, &'a [i32])>,
    violating_event: Option<Value>,
}

impl<'a> Lanes<'a> {
    fn api(&mut self, name: &'a str) -> usize {
        self.apis.iter().position(|known| *known == name).unwrap_or_else(|| {
            self.apis.push(name);
            self.apis.len() - 1
        })
    }

    fn add(&mut self, entry: &'a RecordingEntry, clock: impl Fn(SimTime) -> i64, used: &SortedSet<String>) {
        let at = clock(entry.at);
        let node = entry.node;
        self.hosts.insert(node);
        match &entry.what {
            RecordedEvent::Message { to, api, version, request, bytes, arrives } => {
                self.hosts.insert(*to);
                let api = self.api(api);
                self.messages.push(json!([at, node, to, api, version, u8::from(*request), bytes, arrives.map(clock)]));
            }
            RecordedEvent::Fault { id, fault, api, description, nodes } => {
                let fault = json!({
                    "kind": fault, "api": api, "description": description, "nodes": nodes, "from": at, "to": null,
                });
                self.faults.insert(*id, fault);
            }
            RecordedEvent::FaultEnd { id, .. } => {
                if let Some(fault) = self.faults.get_mut(id) {
                    fault["to"] = at.into();
                }
            }
            RecordedEvent::Process { state } => self.processes.push(json!([at, node, state])),
            RecordedEvent::State { change: StateChange::Partition(label, Some(new)) } => {
                let name = label.to_string();
                let leadership = (new.leader, new.leader_epoch, new.isr.as_slice());
                if used.contains(&name) && self.leaderships.insert(name.clone(), leadership) != Some(leadership) {
                    let isr = SortedSet::from_iter(&new.isr);
                    self.partition_states.push(json!([at, name, new.leader, new.leader_epoch, isr]));
                }
            }
            RecordedEvent::Observed { event, partition, description, prominence, .. } => {
                self.events.push(json!([at, node, event, partition, description, *prominence as u8]));
            }
            RecordedEvent::State { .. } | RecordedEvent::Record { .. } => {}
            RecordedEvent::Log { level, target, message } => self.logs.push(json!([at, node, level, target, message])),
            RecordedEvent::Phase { phase } => self.phases.push(json!([at, phase.text()])),
            // An invariant checks an event just after it is recorded.
            RecordedEvent::Violation { .. } => {
                self.violating_event = self.events.last().filter(|last| last[0] == at).cloned();
            }
        }
    }
}

pub(super) fn timeline(scenario: &Scenario, outcome: &RunOutcome) -> Value {
    let entries = &outcome.recorded;
    let began_at = timeline_start(entries).as_nanos() as i64;
    let clock = |at: SimTime| (at.as_nanos() as i64 - began_at + 500).div_euclid(1_000);
    let moment = |micros: i64| (micros + 500).div_euclid(1_000);
    let start = clock(SimTime::START);
    let end = clock(entries.last().map_or(SimTime::START, |entry| entry.at));
    let detail = detail_times(outcome);
    let used = used_partitions(entries);

    let mut lanes = Lanes::default();
    let mut moments =
        SortedSet::from_iter((0..=REGULAR_MOMENTS).map(|step| moment(start + (end - start) * step / REGULAR_MOMENTS)));
    moments.insert(moment(clock(failure::focus(outcome))));
    for entry in entries.iter().filter(|entry| !entry.what.is_detail() || detail.contains(&entry.at)) {
        lanes.add(entry, clock, &used);
        if !matches!(entry.what, RecordedEvent::State { .. } | RecordedEvent::Record { .. }) {
            moments.insert(moment(clock(entry.at)));
        }
    }
    let mut traffic = Vec::new();
    for sent in &outcome.traffic {
        lanes.hosts.insert(sent.from);
        traffic.push(json!([clock(sent.at), sent.from, lanes.api(&sent.api), sent.count]));
    }

    let names = HostNames::of(scenario);
    let samples = StateSamples::of(entries, &moments, &used);
    json!({
        "start": start, "end": end,
        "hosts": Vec::from_iter(lanes.hosts.iter().filter(|id| **id > 0).map(|id| host(scenario, &names, *id))),
        "apis": lanes.apis, "messages": lanes.messages, "events": lanes.events, "logs": lanes.logs,
        "traffic": {
            "counts": traffic, "interval": traffic_interval(scenario).as_micros() as u64,
            "detail": { "from": clock(detail.start), "to": clock(detail.end) },
        },
        "partition_states": lanes.partition_states, "processes": lanes.processes, "phases": lanes.phases,
        "faults": Vec::from_iter(lanes.faults.into_values()), "violating_event": lanes.violating_event,
        "watermarks": samples.watermarks(),
        "state": { "moments": moments, "tables": samples.tables(), "conditions": samples.conditions() },
        "event_log": event_lines(&names, entries),
    })
}

/// Describes the lane of a node or a client.
fn host(scenario: &Scenario, names: &HostNames, id: i32) -> Value {
    let cluster = &scenario.cluster;
    let is_broker = id <= cluster.brokers;
    let mut details = Vec::new();
    let kind = if id < FIRST_CLIENT {
        if is_broker && cluster.initial_voters().contains(&id) {
            details.push("controller".to_owned());
        }
        details.extend(cluster.rack_of(id).map(|rack| format!("rack {rack}")));
        "node"
    } else if names.client(id).is_some() {
        "client"
    } else {
        "tool"
    };
    json!({ "id": id, "kind": kind, "name": names.name(id), "detail": details.join(", "), "is_broker": is_broker })
}

/// Returns the lines of the event log. Each has its text without and with its partitions.
fn event_lines(names: &HostNames, entries: &[RecordingEntry]) -> Vec<Value> {
    let row = |line: &EventLine| {
        let EventLine { seconds, node, kind, partitions, subject, .. } = line;
        json!([micros(*seconds), node, kind, partitions, line.text_with_repeats(), line.full_text(), subject])
    };
    event_log::event_lines(entries, names, &RunFilter::default()).iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::{super::tests::scenario, *};
    use sim::recording::RunPhase;

    fn entry(micros: u64, node: i32, what: RecordedEvent) -> RecordingEntry {
        RecordingEntry { at: SimTime::from_nanos(micros * 1_000), node, what }
    }

    fn message(arrives: Option<SimTime>) -> RecordedEvent {
        RecordedEvent::Message { to: 2, api: "Fetch".into(), version: 17, request: true, bytes: 9, arrives }
    }

    #[test]
    fn timeline_counts_from_end_of_setup_and_includes_fault_end_and_message_arrival() {
        let description = "broker 1 is killed".into();
        let recorded = vec![
            entry(1, 1, message(Some(SimTime::from_nanos(5_000)))),
            entry(2, 0, RecordedEvent::Phase { phase: RunPhase::Timeline }),
            entry(3, 0, RecordedEvent::Fault { id: 4, fault: "kill".into(), api: None, description, nodes: vec![1] }),
            entry(4, 1_005, message(None)),
            entry(9, 0, RecordedEvent::FaultEnd { id: 4, fault: "kill".into(), description: None }),
        ];
        let data = timeline(&scenario(), &RunOutcome { recorded, ..RunOutcome::default() });
        assert_eq!((&data["faults"][0]["from"], &data["faults"][0]["to"]), (&json!(1), &json!(7)));
        assert_eq!(data["messages"], json!([[-1, 1, 2, 0, 17, 1, 9, 3], [2, 1_005, 2, 0, 17, 1, 9, null]]));
        assert_eq!(data["hosts"][2]["name"], "operator");
    }

    #[test]
    fn busy_run_has_only_the_messages_nearest_to_its_focus() {
        let recorded = Vec::from_iter((0..4 * DETAIL_ENTRIES_MAX as u64).map(|micros| entry(micros, 1, message(None))));
        let data = timeline(&scenario(), &RunOutcome { recorded, ..RunOutcome::default() });
        assert_eq!(data["messages"].as_array().unwrap().len(), DETAIL_ENTRIES_MAX);
        assert_eq!(data["traffic"]["detail"], json!({ "from": 0, "to": DETAIL_ENTRIES_MAX }));
    }

    #[test]
    fn hosts_are_named_by_role() {
        let hosts = HostNames::of(&scenario());
        let name = |id| host(&scenario(), &hosts, id)["name"].clone();
        let names = ["broker 2", "controller 101", "topic creation", "consumer 1", "producer 2", "operator"];
        assert_eq!([2, 101, 1_001, 1_002, 1_004, 1_005].map(name), names.map(Value::from));
        assert_eq!(host(&scenario(), &hosts, 2)["detail"], "rack b");
    }
}

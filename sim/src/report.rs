//! Pure. The HTML report of a recorded run: one self-contained file that shows a lane per node, messages, faults, and a
//! track per partition.

pub mod event_log;
pub mod summary;

use crate::{
    event::FIRST_CLIENT,
    recording::{ProcessState, RecordedEvent, RecordingEntry, RunPhase},
    report::summary::RunSummary,
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const PAGE: &str = include_str!("report/report.html");
/// The placeholder in the page that the data replaces.
const DATA: &str = "\"DATA\"";

/// Converts nanoseconds to the whole microseconds that the page uses.
fn micros(at: u64) -> u64 {
    at / 1_000
}

/// Renders the report.
pub fn html(summary: &RunSummary, entries: &[RecordingEntry]) -> String {
    // A `<` in a string could close the script element that contains the data.
    let data = data(summary, entries).to_string().replace('<', "\\u003c");
    PAGE.replacen(DATA, &data, 1)
}

/// Returns the run as the JSON that the page reads. Frequent entries are arrays, to keep the file small.
fn data(summary: &RunSummary, entries: &[RecordingEntry]) -> Value {
    let mut apis: Vec<&str> = Vec::new();
    let (mut messages, mut events, mut logs, mut states, mut processes, mut phases) =
        (Vec::new(), Vec::new(), Vec::new(), Vec::new(), Vec::new(), Vec::new());
    let mut watermarks: BTreeMap<&str, Vec<Value>> = BTreeMap::new();
    let mut faults: BTreeMap<u32, Value> = BTreeMap::new();
    let mut violation = Value::Null;
    let mut ids = BTreeSet::new();
    for entry in entries {
        let (at, node) = (micros(entry.at), entry.node);
        match &entry.what {
            RecordedEvent::Message { to, api, version, request, bytes, arrives } => {
                ids.extend([node, *to]);
                let index = apis.iter().position(|known| known == api).unwrap_or_else(|| {
                    apis.push(api);
                    apis.len() - 1
                });
                let arrives = arrives.map_or(-1, |at| micros(at) as i64);
                messages.push(json!([at, node, to, index, version, u8::from(*request), bytes, arrives]));
            }
            RecordedEvent::Fault { id, fault, description, nodes } => {
                let fault =
                    json!({ "kind": fault, "description": description, "nodes": nodes, "from": at, "to": null });
                faults.insert(*id, fault);
            }
            RecordedEvent::FaultEnd { id, .. } => {
                if let Some(fault) = faults.get_mut(id) {
                    fault["to"] = at.into();
                }
            }
            RecordedEvent::Process { state } => {
                ids.insert(node);
                processes.push(json!([at, node, state, u8::from(*state == ProcessState::Started)]));
            }
            RecordedEvent::Committed { partition, leader, leader_epoch, isr } => {
                states.push(json!([at, partition, leader, leader_epoch, isr]));
            }
            RecordedEvent::HighWatermark { partition, leading, high_watermark, log_end_offset, .. } => {
                let watermark = json!([at, node, u8::from(*leading), high_watermark, log_end_offset]);
                watermarks.entry(partition).or_default().push(watermark);
            }
            RecordedEvent::Observed { event, partition, description, notable } => {
                events.push(json!([at, node, event, partition, description, u8::from(*notable)]));
            }
            RecordedEvent::Log { level, target, message } => logs.push(json!([at, node, level, target, message])),
            RecordedEvent::Phase { phase } => phases.push(json!([at, phase_label(*phase)])),
            RecordedEvent::Violation { invariant, message } => {
                violation = json!({ "at": at, "invariant": invariant, "message": message });
            }
        }
    }
    let (clients, nodes): (Vec<i32>, Vec<i32>) =
        ids.into_iter().filter(|id| *id > 0).partition(|id| *id >= FIRST_CLIENT);
    json!({
        "summary": summary, "nodes": nodes, "clients": clients, "apis": apis, "messages": messages, "events": events,
        "logs": logs, "partition_states": states, "processes": processes, "phases": phases, "watermarks": watermarks,
        "faults": faults.into_values().collect::<Vec<_>>(), "violation": violation,
        "end": entries.last().map_or(0, |entry| micros(entry.at)),
    })
}

/// Returns the label of a phase. The page finds the start of the timeline by its label.
fn phase_label(phase: RunPhase) -> &'static str {
    match phase {
        RunPhase::Timeline => "the timeline begins",
        RunPhase::Healed => "all faults have ended",
        RunPhase::Settled => "every partition has recovered",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_embeds_escaped_data_and_has_no_external_resources() {
        let what =
            RecordedEvent::Violation { invariant: "acked_records_are_durable".into(), message: "</script><b>".into() };
        let page = html(&RunSummary::default(), &[RecordingEntry { at: 3_000, node: 0, what }]);
        assert!(!page.contains(DATA) && page.contains("\"invariant\":\"acked_records_are_durable\""));
        assert!(!page.contains("</script><b>"), "recorded text must not close the script element");
        assert!(!page.contains("http://") && !page.contains("https://") && !page.contains("src="));
    }

    #[test]
    fn report_data_includes_fault_end_and_message_arrival() {
        let fault = RecordedEvent::Fault { id: 4, fault: "kill".into(), description: "kill 1".into(), nodes: vec![1] };
        let message = |arrives| RecordedEvent::Message {
            to: 2,
            api: "Fetch".into(),
            version: 17,
            request: true,
            bytes: 9,
            arrives,
        };
        let entries = [
            RecordingEntry { at: 1_000, node: 0, what: fault },
            RecordingEntry { at: 2_000, node: 1, what: message(Some(5_000)) },
            RecordingEntry { at: 3_000, node: 1_001, what: message(None) },
            RecordingEntry { at: 9_000, node: 0, what: RecordedEvent::FaultEnd { id: 4, fault: "kill".into() } },
        ];
        let data = data(&RunSummary::default(), &entries);
        assert_eq!((&data["faults"][0]["from"], &data["faults"][0]["to"]), (&json!(1), &json!(9)));
        assert_eq!(data["messages"], json!([[2, 1, 2, 0, 17, 1, 9, 5], [3, 1_001, 2, 0, 17, 1, 9, -1]]));
        assert_eq!((&data["nodes"], &data["clients"]), (&json!([1, 2]), &json!([1_001])));
    }
}

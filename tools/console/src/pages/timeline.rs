//! The Timeline page, the recording that its script draws, and the scenario of its faults.

use super::{Visit, overview::cluster_buttons, widgets};
use crate::{
    history::{ClusterHistory, EventSubject, PartitionHistory, WINDOW_MS},
    scenario_file,
    snapshot::NodeStatus,
    traffic,
};
use axum::{
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use client::{BrokerId, PartitionName};
use maud::{Html, html};
use runtime::time;
use serde_json::{Value, json};
use std::cmp::Reverse;

/// The most partitions to choose from, the most that are drawn together, and the most lanes of groups.
const CHOICES_MAX: usize = 300;
const SIBLINGS_MAX: usize = 8;
const GROUP_LANES_MAX: usize = 6;
const SCENARIO_FILE: &str = "incident.toml";

pub(crate) async fn page(visit: Visit) -> Html {
    let subtitle = html! { "The last ten minutes, since the console was opened. Times are in UTC." };
    let content = html! {
        (widgets::heading("Timeline", subtitle, cluster_buttons(&visit)))
        section.card {
            div #timeline data-keep {}
            p.note {
                "A bar in a broker's lane shows when it leads the selected partition, a shaded box is a fault, and a "
                "dot is an event. A partition is underlined while its ISR is smaller. Point at any of them for details."
            }
        }
    };
    visit.page("Timeline", "Timeline", content)
}

/// The script takes the id 0 for the cluster, which Kafka allows for a node.
fn lane(node: i32) -> i64 {
    i64::from(node) + 1
}

fn host(node: &NodeStatus) -> Value {
    let voter = (node.is_broker && node.is_voter).then(|| "voter".to_owned());
    let details = Vec::from_iter(voter.into_iter().chain(node.rack.as_ref().map(|rack| format!("rack {rack}"))));
    json!({
        "id": lane(node.id), "kind": "node", "name": node.name(), "detail": details.join(", "),
        "node_id": node.id, "is_broker": node.is_broker,
    })
}

fn micros(millis: i64) -> i64 {
    millis * 1000
}

/// Returns the history as `Recording` in the crate `timeline-widget` reads it, with the topic of the selected partition.
pub(crate) async fn recording(visit: Visit) -> Response {
    let now = time::wall_now();
    let mut hosts: Vec<Value> = visit.cluster.nodes.values().map(host).collect();
    let history = visit.console.monitor.history.lock();
    let start = if history.started_at == 0 { now } else { history.started_at.max(now - WINDOW_MS) };
    let events = events(&history, &mut hosts);
    let faults = history.faults.iter().map(|fault| {
        let name = visit.cluster.nodes.get(&fault.node).map(|node| node.name()).unwrap_or_default();
        let description = format!("{name} {}", fault.cause.label());
        let nodes = [lane(fault.node)];
        let from = micros(fault.from);
        let to = fault.to.map(micros);
        json!({"kind": fault.cause.label(), "description": description, "nodes": nodes, "from": from, "to": to})
    });
    let mut data = json!({
        "start": micros(start), "end": micros(now), "hosts": hosts, "events": events, "faults": Vec::from_iter(faults),
        "processes": Vec::from_iter(visit.cluster.nodes.keys().map(|id| json!([micros(start), lane(*id), "started"]))),
        "apis": [], "messages": [], "logs": [], "phases": [], "watermarks": {},
        "choices": [], "selected": "", "partition_states": [], "high_watermarks": [],
    });
    add_partitions(&history, visit.given.text("partition"), &mut data);
    drop(history);
    ([(header::CONTENT_TYPE, "application/json")], data.to_string()).into_response()
}

/// Returns the events, and adds a lane for each of the groups with the latest ones.
fn events(history: &ClusterHistory, hosts: &mut Vec<Value>) -> Vec<Value> {
    let mut groups: Vec<&String> = Vec::new();
    for (_, (subject, _)) in history.events.iter().rev() {
        if let EventSubject::Group(name) = subject
            && groups.len() < GROUP_LANES_MAX
            && !groups.contains(&name)
        {
            groups.push(name);
        }
    }
    groups.sort();
    hosts.extend(
        (1..)
            .zip(&groups)
            .map(|(number, name): (i64, _)| json!({"id": -number, "kind": "client", "name": name, "detail": "group"})),
    );
    let event = |(at, (subject, text)): &(i64, (EventSubject, String))| {
        let id = match subject {
            EventSubject::Node(id) => lane(*id),
            EventSubject::Group(name) => -1 - groups.iter().position(|other| *other == name)? as i64,
        };
        Some(json!([micros(*at), id, "", null, text, 1]))
    };
    history.events.iter().filter_map(event).collect()
}

/// Without a `wanted` partition, selects the one whose leader or ISR has changed most often.
fn add_partitions(history: &ClusterHistory, wanted: &str, data: &mut Value) {
    let interest = |(tp, own): &(&PartitionName, &PartitionHistory)| {
        let epochs = own
            .states
            .back()
            .zip(own.states.front())
            .map(|(last, first)| last.1.leader_epoch.0 - first.1.leader_epoch.0);
        (
            tp.topic.starts_with("__"),
            Reverse((&*tp.topic == traffic::TOPIC, epochs, own.states.len(), own.watermarks.len() > 1)),
        )
    };
    let mut choices = Vec::from_iter(&history.partitions);
    choices.sort_by_cached_key(interest);
    let named = wanted
        .rsplit_once('-')
        .and_then(|(topic, index)| Some(PartitionName::new(topic, index.parse::<i32>().ok()?.into())));
    let named = named.and_then(|tp| history.partitions.get_key_value(&tp));
    let Some((selected, own)) = named.or(choices.first().copied()) else { return };
    choices.truncate(CHOICES_MAX);
    let page = |tp: &PartitionName| (tp.topic.clone(), tp.partition.0 as usize / SIBLINGS_MAX);
    let siblings = history.partitions.iter().filter(|(tp, _)| tp.topic == selected.topic && page(tp) == page(selected));
    let mut states = Vec::new();
    for (tp, sibling) in siblings {
        states.extend(sibling.states.iter().map(|(at, state)| {
            let leader = state.leader.map(|BrokerId(id)| lane(id));
            let isr = Vec::from_iter(state.isr.iter().map(|id| id.0));
            json!([micros(*at), tp.to_string(), leader, state.leader_epoch.0, isr])
        }));
    }
    let mut names: Vec<&PartitionName> = choices.into_iter().map(|(tp, _)| tp).chain([selected]).collect();
    names.sort_by_key(|tp| (tp.topic.starts_with("__"), *tp));
    names.dedup();
    data["choices"] = names.into_iter().map(ToString::to_string).collect();
    data["selected"] = selected.to_string().into();
    data["partition_states"] = states.into();
    data["high_watermarks"] = own.watermarks.iter().map(|(at, offset)| json!([micros(*at), offset])).collect();
}

fn scenario(visit: &Visit) -> Result<String, String> {
    let control = visit.console.options.local.as_ref().filter(|_| visit.cluster.local.is_some());
    let spec = control.ok_or("only the faults of a local cluster can be saved")?.spec()?;
    let faults = visit.console.monitor.history.lock().faults.clone();
    scenario_file::write(spec, &visit.cluster, &faults)
}

pub(crate) async fn scenario_dialog(visit: Visit) -> Html {
    let scenario = scenario(&visit);
    let markup = html! {
        div {
            (widgets::dialog_heading("Save as scenario"))
            div.fields {
                p {
                    "This cluster and its faults of the last ten minutes, as a file for the simulator."
                }
                @match &scenario {
                    Ok(text) => {
                        pre.file tabindex="0" { (text) }
                        (widgets::command(&format!("gregor sim run {SCENARIO_FILE}")))
                    },
                    Err(reason) => (widgets::error(reason)),
                }
            }
            footer {
                button type="button" data-close { "Close" }
                @if scenario.is_ok() {
                    a.button.primary href="/scenario/file" download autofocus { "Download " (SCENARIO_FILE) }
                }
            }
        }
    };
    markup
}

pub(crate) async fn scenario_download(visit: Visit) -> Response {
    let disposition = format!("attachment; filename=\"{SCENARIO_FILE}\"");
    match scenario(&visit) {
        Ok(text) => ([(header::CONTENT_TYPE, "application/toml"), (header::CONTENT_DISPOSITION, &disposition)], text)
            .into_response(),
        Err(reason) => (StatusCode::CONFLICT, reason).into_response(),
    }
}

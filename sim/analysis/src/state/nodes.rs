//! Pure. The tables of the quorum, the brokers and the clients under a fault, and the condition of each host.

use super::{NO_VALUE, StateRow, StateTable, cell};
use protocol::wording::counted;
use scenario::fault::{NetworkEffect, ProcessEffect};
use sim::{
    event::FIRST_CLIENT,
    recording::{
        cluster_state::{ClusterState, ControllerState, HostFault, LogPosition, ProcessChange, ProcessEnd},
        names::HostNames,
    },
};

pub(super) fn quorum(state: &ClusterState) -> StateTable {
    let quorum = &state.quorum;
    let entry = |entry: Option<LogPosition>| cell(entry.map(|entry| format!("{} (term {})", entry.index, entry.term)));
    let row = |(id, controller): (&i32, &ControllerState)| {
        let role = match controller.active_term {
            Some(term) => format!("active in term {term}"),
            None if state.hosts.get(id).is_none_or(|host| host.is_running != Some(true)) => NO_VALUE.to_owned(),
            None if !quorum.voters.contains(id) => "observer".to_owned(),
            None if !controller.is_voting => "not voting yet".to_owned(),
            None => "standby".to_owned(),
        };
        StateRow::of(*id, vec![HostNames::controller(*id), role, entry(controller.synced), entry(controller.applied)])
    };

    let able = quorum.can_vote;
    let votes = quorum.can_agree;
    let verdict = if 2 * votes > quorum.voters.len() { "a majority" } else { "no majority" };
    let voters = counted(quorum.voters.len(), "voter");
    let connected = if votes < able { format!(", and at most {votes} can agree") } else { String::new() };
    let leaderless = if quorum.active_controller.is_some() { "" } else { " No controller is active." };
    StateTable {
        heading: format!("quorum: {able} of {voters} can vote{connected}, which is {verdict}.{leaderless}"),
        columns: &["NODE", "ROLE", "LAST SYNCED ENTRY", "LAST APPLIED ENTRY"],
        rows: state.controllers.iter().map(row).collect(),
    }
}

pub(super) fn brokers(state: &ClusterState) -> StateTable {
    let rows = state.hosts.iter().filter_map(|(id, host)| {
        let broker = host.broker.as_ref()?;
        Some(StateRow::of(*id, vec![host.name.clone(), cell(broker.epoch), cell(broker.metadata_offset)]))
    });
    let heading = match state.quorum.metadata_offset {
        Some(offset) => format!("brokers: the quorum has committed the metadata up to offset {offset}."),
        None => "brokers: the quorum has committed no metadata.".to_owned(),
    };
    StateTable { heading, columns: &["NODE", "BROKER EPOCH", "METADATA OFFSET"], rows: rows.collect() }
}

pub(super) fn clients(state: &ClusterState) -> StateTable {
    let struck = state.hosts.range(FIRST_CLIENT..).filter(|(_, host)| !host.faults.is_empty());
    let rows = Vec::from_iter(struck.map(|(id, host)| StateRow::of(*id, vec![host.name.clone()])));
    let heading = if rows.is_empty() { "" } else { "clients under a fault:" }.to_owned();
    StateTable { heading, columns: &["CLIENT"], rows }
}

/// Returns the remark beside each row of a host, such as `paused since 5.000 s`. It is empty if all is well.
pub fn condition(state: &ClusterState, id: i32) -> String {
    let Some(host) = state.hosts.get(&id) else { return String::new() };
    let process = host.process.map(|ProcessChange { since, after }| {
        let cause = match after {
            ProcessEnd::Crash => "a crash",
            ProcessEnd::PowerLoss => "a power loss",
            ProcessEnd::Shutdown => "a clean shutdown",
            ProcessEnd::DiskLoss => "the loss of its data disk",
        };
        format!("{} since {since}, after {cause}", if host.is_running == Some(true) { "up" } else { "down" })
    });
    let faults = host.faults.iter().filter_map(|fault| Some(format!("{} since {}", under(fault, id)?, fault.since)));
    let fenced =
        host.broker.as_ref().and_then(|broker| broker.fenced_since).map(|since| format!("fenced since {since}"));
    Vec::from_iter(process.into_iter().chain(faults).chain(fenced)).join("; ")
}

/// Returns the state of a host under a fault, unless that of its process says the same.
fn under(fault: &HostFault, host: i32) -> Option<String> {
    let effects = fault.kind.effects();
    let state = match effects.process {
        ProcessEffect::Killed | ProcessEffect::Lost | ProcessEffect::Restarted if host < FIRST_CLIENT => return None,
        ProcessEffect::Killed | ProcessEffect::Lost => "down",
        ProcessEffect::Restarted => "restarting",
        ProcessEffect::Paused => "paused",
        ProcessEffect::None if effects.network == NetworkEffect::Isolated => "isolated",
        ProcessEffect::None | ProcessEffect::Slow | ProcessEffect::RemovedFromQuorum => {
            let scope = fault.peer.as_ref().map(|peer| format!("with {peer}")).or(fault.api.clone());
            return Some(format!(
                "under {}{}",
                fault.kind.name(),
                scope.map_or(String::new(), |it| format!(" ({it})"))
            ));
        }
    };
    Some(state.to_owned())
}

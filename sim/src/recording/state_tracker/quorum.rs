//! Pure. Follows the controller quorum: which controllers take themselves for active, and how many voters can reach each
//! other.

use super::{
    Update,
    hosts::{HostTracker, ended_node, last_offset},
};
use crate::{
    event::observed::{AnyEvent, ObservedEvent},
    recording::cluster_state::{ControllerState, LogPosition, QuorumStatus, StateChange},
};
use metadata::event::{ControllerEvent, RaftEntryId};

pub(super) fn observe(observed: &ObservedEvent<'_>, hosts: &HostTracker, update: &mut Update<'_>) {
    let node = ended_node(observed.event).unwrap_or(observed.broker.0);
    let known = update.state.controllers.get(&node).cloned();
    let controller = match observed.event {
        // The entry that has the record follows it.
        AnyEvent::Controller(ControllerEvent::Applied { .. }) => return,
        AnyEvent::Controller(event) => Some(after_event(known.unwrap_or_default(), event)),
        AnyEvent::Simulator(_) => known
            .filter(|_| ended_node(observed.event).is_some())
            .map(|known| ControllerState { synced: known.synced, ..ControllerState::default() }),
        _ => return,
    };
    if let Some(controller) = controller {
        update.set(StateChange::Controller(node, Box::new(controller)));
    }
    for id in &hosts.initial_voters {
        if !update.state.controllers.contains_key(id) {
            update.set(StateChange::Controller(*id, Box::default()));
        }
    }
    update.set(StateChange::Quorum(Box::new(status(hosts, update))));
}

fn after_event(mut controller: ControllerState, event: &ControllerEvent) -> ControllerState {
    let position = |id: &RaftEntryId| Some(LogPosition { index: id.index, term: id.term });
    match event {
        ControllerEvent::Voting => controller.is_voting = true,
        ControllerEvent::Activated { term, .. } => controller.active_term = Some(*term),
        ControllerEvent::Resigned { .. } => controller.active_term = None,
        ControllerEvent::LogSynced { last } => controller.synced = position(last),
        ControllerEvent::EntryApplied { entry, .. } => controller.applied = position(entry),
        _ => {}
    }
    controller
}

fn status(hosts: &HostTracker, update: &Update<'_>) -> QuorumStatus {
    let controllers = &update.state.controllers;
    let voters = match update.ledger.raft.members_at(u64::MAX) {
        Some(members) => members.voters.keys().map(|id| id.0).collect(),
        None => hosts.initial_voters.clone(),
    };
    let can_vote = |id: &i32| controllers.get(id).is_some_and(|it| it.is_voting) && !hosts.is_paused(*id);
    let able: Vec<i32> = voters.iter().copied().filter(can_vote).collect();
    let reached_by = |id: &i32| able.iter().filter(|peer| !hosts.is_cut(*id, **peer)).count();
    let active = controllers.iter().filter_map(|(id, controller)| Some((controller.active_term?, *id)));

    let image = &update.ledger.metadata.image;
    QuorumStatus {
        voters,
        can_vote: able.len(),
        can_agree: able.iter().map(reached_by).max().unwrap_or(0),
        active_controller: active.max().map(|(_, id)| id),
        metadata_offset: last_offset(image.offset()),
        brokers: image.brokers().filter(|(_, broker)| !broker.fenced).map(|(id, _)| id.0).collect(),
    }
}

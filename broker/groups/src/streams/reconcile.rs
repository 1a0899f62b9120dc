//! Pure. Reconciliation: moves one member from its current to its target tasks (`streams.CurrentAssignmentBuilder`).
//!
//! The states are those of `broker/groups/src/consumer/reconcile.rs`: a member first revokes, in its old epoch, and
//! then gets the tasks that are free. Roles add three rules:
//!
//! - A task waits while another member of the same process holds it in any role, because they share its directory. An
//!   active task also waits for its previous owner.
//! - A standby that is to become active is not revoked. It goes on restoring until it is promoted.
//! - An active task that is to become a standby does so in the step that revokes it, so its state stays open.

use super::StreamsGroupState;
use crate::ids::{MemberEpoch, MemberId};
use crate::record::{MemberState, StreamsAssignmentValue, TaskId, TaskRole, Tasks};
use collections::SortedSet;
use instrumentation::{mutant, reachable, sometimes};

/// Returns the member's assignment after one step, or `None` if it cannot advance. `owned` is what it reports.
pub(super) fn advance(
    state: &StreamsGroupState,
    member: &MemberId,
    owned: Option<&Tasks>,
) -> Option<StreamsAssignmentValue> {
    let current = state.current_of(member)?;
    if state.is_reconciled(member) || !has_revoked(current, owned) {
        return None;
    }

    let mut next = without_lost_tasks(current, state.target_of(member));
    if has_revoked(&next, owned) {
        grant_free_tasks(&mut next, state, member);
    } else {
        reachable!("streams group member must revoke tasks");
    }
    // A member that only goes on waiting needs no record.
    (next != *current).then_some(StreamsAssignmentValue { previous_member_epoch: current.member_epoch, ..next })
}

/// Returns the assignment of a member that joins. It has abandoned all tasks, even if it gets the same ones back.
pub(super) fn start(state: &StreamsGroupState, member: &MemberId) -> StreamsAssignmentValue {
    let mut first = StreamsAssignmentValue::default();
    grant_free_tasks(&mut first, state, member);
    first
}

/// Whether the member has given up each task that it must revoke, or has changed it to its new role.
fn has_revoked(current: &StreamsAssignmentValue, owned: Option<&Tasks>) -> bool {
    let Some(owned) = owned else { return current.pending_revocation.is_empty() };
    let is_revoked = |task: &TaskId| owned.get(task).is_none_or(|role| current.assigned.get(task) == Some(role));
    current.pending_revocation.keys().all(is_revoked)
}

/// Returns the assignment in which the member must revoke what its target lacks.
fn without_lost_tasks(current: &StreamsAssignmentValue, target: Option<&Tasks>) -> StreamsAssignmentValue {
    let mut next = StreamsAssignmentValue {
        member_epoch: current.member_epoch,
        previous_member_epoch: current.previous_member_epoch,
        state: MemberState::UnrevokedPartitions,
        ..StreamsAssignmentValue::default()
    };
    for (task, &role) in &current.assigned {
        let kept_role = match target.and_then(|target| target.get(task)) {
            // A promotion is granted like a new task.
            Some(TaskRole::Active) => Some(role),
            wanted => wanted.copied(),
        };
        if let Some(kept_role) = kept_role {
            next.assigned.insert(task.clone(), kept_role);
        }
        if kept_role.is_none() || role == TaskRole::Active && kept_role != Some(role) {
            next.pending_revocation.insert(task.clone(), role);
        }
        if role == TaskRole::Active {
            next.assignment_epochs.insert(task.clone(), current.assignment_epochs[task]);
        }
    }
    next
}

/// Releases the tasks that are pending revocation.
pub(super) fn complete_revocation(current: &mut StreamsAssignmentValue) {
    for task in std::mem::take(&mut current.pending_revocation).keys() {
        if current.assigned.get(task) != Some(&TaskRole::Active) {
            current.assignment_epochs.remove(task);
        }
    }
}

/// Moves a member that has nothing left to revoke to the target epoch, with the tasks of its target that are free.
#[mutant("task-ignores-other-threads", held_by_other_threads(state, member) => SortedSet::new())]
fn grant_free_tasks(next: &mut StreamsAssignmentValue, state: &StreamsGroupState, member: &MemberId) {
    complete_revocation(next);
    next.member_epoch = MemberEpoch::from(state.target_epoch());
    next.state = MemberState::Stable;

    let mut wanted = state.target_of(member).cloned().unwrap_or_default();
    wanted.retain(|task, role| next.assigned.get(task) != Some(&*role));
    if wanted.is_empty() {
        return;
    }

    let active_elsewhere: SortedSet<&TaskId> =
        state.active_elsewhere(member).filter(|task| wanted.contains_key(*task)).collect();
    let in_process = held_by_other_threads(state, member);
    for (task, &role) in &wanted {
        let is_active = role == TaskRole::Active;
        sometimes!(in_process.contains(&task), "task waits for another thread of its process");
        if in_process.contains(&task) || is_active && active_elsewhere.contains(&task) {
            next.state = MemberState::UnreleasedPartitions;
            continue;
        }

        sometimes!(next.assigned.contains_key(task), "standby task is promoted");
        next.assigned.insert(task.clone(), role);
        if is_active {
            next.assignment_epochs.insert(task.clone(), next.member_epoch);
        }
    }
}

/// Returns the tasks that the other members of this member's process have, or have yet to revoke.
fn held_by_other_threads<'a>(state: &'a StreamsGroupState, member: &MemberId) -> SortedSet<&'a TaskId> {
    let process = &state.members[member].process;
    let others = state.members.iter().filter(|(other, value)| *other != member && value.process == *process);
    let currents = others.filter_map(|(other, _)| state.current_of(other));
    currents.flat_map(|current| current.assigned.keys().chain(current.pending_revocation.keys())).collect()
}

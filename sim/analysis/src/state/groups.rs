//! Pure. The tables of a group: its members as the coordinator and as they themselves see it, and how far it has read.

use super::{NO_VALUE, StateRow, StateTable, cell, host_name, number_list};
use collections::SortedMap;
use protocol::wording::counted;
use scenario::condition::GroupValue;
use sim::recording::{
    SIMULATOR,
    cluster_state::{
        AssignedTask, Assignment, ClusterState, GroupMemberState, GroupPartition, GroupState, GroupStatus, GroupWait,
        OpenRebalance, PartitionLabel, TaskUse, WaitReason,
    },
};

pub(super) fn members(state: &ClusterState, id: &str) -> StateTable {
    let columns = &["MEMBER", "GENERATION OR EPOCH", "ASSIGNED BY COORDINATOR", "OWNS, AS IT BELIEVES"];
    let Some(group) = state.groups.get(id) else { return StateTable { columns, ..StateTable::default() } };
    let row = |(id, member): (&String, &GroupMemberState)| {
        let gone = || member.gone_since.map(|since| format!("its process is gone since {since}"));
        let owned = member.owns.as_deref().map(partition_list).or_else(gone);
        let cells = vec![member.name.clone(), cell(member.epoch), assignment(member), cell(owned)];
        StateRow { host: member.host.unwrap_or(SIMULATOR), key: (id.clone(), 0), cells }
    };
    let heading = format!("group {id}: {} {}", summary(group), coordinators(state, &group.status));
    StateTable { heading, columns, rows: group.members.iter().map(row).collect() }
}

pub(super) fn offsets(state: &ClusterState, id: &str) -> StateTable {
    let group = state.groups.get(id);
    let row = |group: &GroupState, label: &PartitionLabel, read: &GroupPartition| {
        let mut committed = match &read.share {
            Some(share) => {
                format!("starts at {}, {} acquired", cell(share.start_offset), counted(share.acquired, "record"))
            }
            None => cell(read.committed),
        };
        committed.extend(read.pending.iter().map(|offset| format!(" ({offset} in an open transaction)")));
        let lag = state.partitions.get(label).map(|partition| group.lag_in(label, &partition.offsets, GroupValue::Lag));
        let key = (label.0.topic.to_string(), label.0.partition.0);
        StateRow { host: SIMULATOR, key, cells: vec![label.to_string(), committed, cell(read.position), cell(lag)] }
    };
    let rows = group.iter().flat_map(|group| group.partitions.iter().map(|(label, read)| row(group, label, read)));
    StateTable {
        heading: String::new(),
        columns: &["PARTITION", "COMMITTED OFFSET", "POSITION", "LAG"],
        rows: rows.collect(),
    }
}

fn summary(GroupState { status, members, .. }: &GroupState) -> String {
    let is_empty = !members.values().any(|member| member.is_member);
    let kind = match status.protocol.as_deref() {
        Some("classic") => format!("classic protocol, generation {}", status.epoch),
        Some(other) => format!("{other} protocol, group epoch {}", status.epoch),
        None if is_empty => return "no members.".to_owned(),
        None => "no record of its own".to_owned(),
    };
    let waiting = status.waits_for.as_ref().map_or(String::new(), |wait| format!(" It waits for {}.", needed(wait)));
    match &status.rebalance {
        Some(OpenRebalance { since, reason }) => {
            format!("{kind}, rebalancing since {since}, because {reason}.{waiting}")
        }
        None => format!("{kind}, {}.{waiting}", status.state.name()),
    }
}

fn needed(GroupWait { reason, members }: &GroupWait) -> String {
    let names = members.join(" and ");
    match reason {
        WaitReason::Rejoin => format!("{names} to rejoin"),
        WaitReason::Assignment => format!("the assignment from its leader, {names}"),
        WaitReason::Revocation => format!("{names} to confirm a revocation"),
        WaitReason::Heartbeat => format!("a heartbeat of {names}"),
    }
}

fn coordinators(state: &ClusterState, status: &GroupStatus) -> String {
    let name = host_name(state, status.coordinator);
    let mut text = match status.has_coordinator {
        true => format!("Its coordinator is {name}."),
        false => format!("It has no coordinator: this is what {name} had last."),
    };
    for deposed in &status.deposed_coordinators {
        text += &format!(" The deposed {} still takes itself for the coordinator.", host_name(state, *deposed));
    }
    text
}

fn assignment(member: &GroupMemberState) -> String {
    if !member.is_member {
        return "not a member".to_owned();
    }
    let mut text = member.assigned.as_ref().map_or(NO_VALUE.to_owned(), work);
    text.extend(member.revoking.iter().map(|revoking| format!("; must revoke {}", work(revoking))));
    let target = member.target.iter().filter(|target| member.assigned.as_ref() != Some(*target));
    text.extend(target.map(|target| format!("; target {}", work(target))));
    text
}

fn work(assignment: &Assignment) -> String {
    let task = |AssignedTask { subtopology, partition, role }: &AssignedTask| match role {
        TaskUse::Active => format!("{subtopology}_{partition}"),
        TaskUse::Standby => format!("{subtopology}_{partition} (standby)"),
        TaskUse::Warmup => format!("{subtopology}_{partition} (warm-up)"),
    };
    match assignment {
        Assignment::Partitions(partitions) => partition_list(partitions),
        Assignment::Tasks(tasks) if tasks.is_empty() => partition_list(&[]),
        Assignment::Tasks(tasks) => Vec::from_iter(tasks.iter().map(task)).join(" "),
    }
}

/// Lists partitions by topic: `orders-0,2 refunds-1`.
fn partition_list(partitions: &[PartitionLabel]) -> String {
    let mut topics = SortedMap::<&str, Vec<i32>>::new();
    for PartitionLabel(name) in partitions {
        topics.entry(&name.topic).or_default().push(name.partition.0);
    }
    if topics.is_empty() {
        return "nothing".to_owned();
    }
    Vec::from_iter(topics.iter().map(|(topic, indexes)| format!("{topic}-{}", number_list(indexes)))).join(" ")
}

//! Pure. The `roundrobin` assignor: each partition, in sorted order, goes to the next member that subscribes to its
//! topic (`RoundRobinAssignor`).

use super::{GroupAssignment, MemberInfo, PartitionCounts, empty_assignment, subscribed_partitions};

/// Cycles through the sorted members. The cycle does not restart for each topic.
pub(super) fn assign(members: &[&MemberInfo], counts: &PartitionCounts) -> GroupAssignment {
    let mut assignments = empty_assignment(members);
    let mut cursor = 0;
    for partition in subscribed_partitions(members, counts) {
        while !members[cursor % members.len()].subscribes_to(&partition) {
            cursor += 1;
        }
        let assignee = &members[cursor % members.len()].member_id;
        assignments.get_mut(assignee).expect("every member has an entry").insert(partition);
        cursor += 1;
    }
    assignments
}

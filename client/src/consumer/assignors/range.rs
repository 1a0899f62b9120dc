//! Pure. The `range` assignor: each member gets a contiguous range of each topic's partitions. If they do not divide
//! evenly, the first members get one more (`RangeAssignor`).
//!
//! The assignment is not rack-aware.

use super::{GroupAssignment, MemberInfo, PartitionCounts, empty_assignment, subscribed_topics, topic_partition};

/// Divides each topic among its subscribers. `members` must be sorted.
pub(super) fn assign(members: &[&MemberInfo], counts: &PartitionCounts) -> GroupAssignment {
    let mut assignments = empty_assignment(members);
    for (topic, count) in subscribed_topics(members, counts) {
        let subscribers: Vec<&&MemberInfo> =
            members.iter().filter(|member| member.subscription.topics.contains(topic)).collect();
        let subscriber_count = i32::try_from(subscribers.len()).expect("fewer members than 2^31");
        let quota = count / subscriber_count;
        let extra = count % subscriber_count;
        let mut next = 0;
        for (rank, subscriber) in (0..).zip(subscribers) {
            let end = next + quota + i32::from(rank < extra);
            let assigned = assignments.get_mut(&subscriber.member_id).expect("every member has an entry");
            assigned.extend((next..end).map(|index| topic_partition(topic, index)));
            next = end;
        }
    }
    assignments
}

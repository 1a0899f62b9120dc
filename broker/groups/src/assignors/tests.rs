//! Example-based and property tests of the assignors.

use super::{Assignor, GroupSpec, MemberSpec};
use crate::ids::{InstanceId, MemberId};
use crate::record::TopicPartitions;
use collections::{SortedMap, SortedSet};
use proptest::prelude::*;
use protocol::ids::{PartitionIndex, TopicId};
use std::fmt::Write;
use uuid::Uuid;

type Assignment = SortedMap<MemberId, TopicPartitions>;

fn topic(id: u128) -> TopicId {
    TopicId(Uuid::from_u128(id))
}

/// Builds a group from the partition count of each topic and the subscription of each member.
fn group(counts: &[(u128, usize)], members: &[(&str, &[u128])]) -> GroupSpec {
    GroupSpec {
        members: members
            .iter()
            .map(|(member, topics)| {
                let topics = topics.iter().map(|id| topic(*id)).collect();
                (MemberId::from(*member), MemberSpec { topics, ..MemberSpec::default() })
            })
            .collect(),
        partition_counts: counts.iter().map(|(id, count)| (topic(*id), *count)).collect(),
    }
}

/// Returns the group with `assignment` as its previous target assignment.
fn with_targets(mut group: GroupSpec, assignment: &Assignment) -> GroupSpec {
    for (member, spec) in &mut group.members {
        spec.target = assignment.get(member).cloned().unwrap_or_default();
    }
    group
}

fn load(assignment: &Assignment, member: &MemberId) -> usize {
    assignment[member].values().map(SortedSet::len).sum()
}

fn owners(assignment: &Assignment) -> SortedMap<(TopicId, PartitionIndex), MemberId> {
    let mut owners = SortedMap::new();
    for (member, topics) in assignment {
        for (topic, partitions) in topics {
            for partition in partitions {
                let before = owners.insert((*topic, *partition), member.clone());
                assert_eq!(before, None, "{topic}-{partition} is assigned twice");
            }
        }
    }
    owners
}

fn check(assignor: Assignor, group: &GroupSpec, expected: &str) {
    let mut text = String::new();
    for (member, topics) in assignor.assign(group) {
        write!(text, "{member}:").expect("writing to a String cannot fail");
        for (topic, partitions) in topics {
            let partitions: Vec<_> = partitions.iter().map(ToString::to_string).collect();
            write!(text, " {}[{}]", topic.0.as_u128(), partitions.join(",")).expect("writing to a String cannot fail");
        }
        text.push('\n');
    }
    assert_eq!(text.trim(), expected.trim());
}

#[test]
fn range_copartitions_topics_with_equal_partition_counts() {
    let group = group(&[(1, 5), (2, 5)], &[("a", &[1, 2]), ("b", &[1, 2]), ("c", &[1, 2])]);
    check(Assignor::Range, &group, "a: 1[0,1] 2[0,1]\nb: 1[2,3] 2[2,3]\nc: 1[4] 2[4]");
}

#[test]
fn range_leaves_members_idle_when_partitions_are_too_few() {
    let group = group(&[(1, 2), (2, 1)], &[("a", &[1]), ("b", &[1, 2]), ("c", &[1])]);
    check(Assignor::Range, &group, "a: 1[0]\nb: 1[1] 2[0]\nc:");
}

#[test]
fn range_puts_static_members_first() {
    let mut group = group(&[(1, 3)], &[("a", &[1]), ("b", &[1]), ("c", &[1])]);
    for (member, instance) in [("c", "i1"), ("b", "i2")] {
        group.members.get_mut(member).expect("the member exists").instance = Some(InstanceId::from(instance));
    }
    check(Assignor::Range, &group, "a: 1[2]\nb: 1[1]\nc: 1[0]");
}

#[test]
fn uniform_balances_partitions_across_topics() {
    let group = group(&[(1, 3), (2, 2)], &[("a", &[1, 2]), ("b", &[1, 2])]);
    check(Assignor::Uniform, &group, "a: 1[0,1,2]\nb: 2[0,1]");
}

#[test]
fn uniform_moves_only_partitions_for_new_member() {
    let before = group(&[(1, 7)], &[("b", &[1]), ("c", &[1])]);
    let assignment = Assignor::Uniform.assign(&before);
    let joined = with_targets(group(&[(1, 7)], &[("a", &[1]), ("b", &[1]), ("c", &[1])]), &assignment);
    check(Assignor::Uniform, &joined, "a: 1[3,6]\nb: 1[0,1,2]\nc: 1[4,5]");
}

#[test]
fn uniform_balances_heterogeneous_subscriptions() {
    let group = group(&[(1, 4), (2, 2)], &[("a", &[1]), ("b", &[1, 2])]);
    check(Assignor::Uniform, &group, "a: 1[0,1,2]\nb: 1[3] 2[0,1]");
}

#[test]
fn uniform_keeps_balanced_targets_when_subscriptions_are_heterogeneous() {
    let target = |indexes: &[i32]| super::by_topic(indexes.iter().map(|index| (topic(1), PartitionIndex(*index))));
    let targets = Assignment::from([("a".into(), target(&[1, 2, 3])), ("b".into(), target(&[0]))]);
    let group = with_targets(group(&[(1, 4), (2, 2)], &[("a", &[1]), ("b", &[1, 2])]), &targets);
    check(Assignor::Uniform, &group, "a: 1[1,2,3]\nb: 1[0] 2[0,1]");
}

#[test]
fn uniform_balances_large_topic_when_member_with_other_subscription_joins() {
    let before = Assignor::Uniform.assign(&group(&[(1, 98)], &[("a", &[1])]));
    let joined = with_targets(group(&[(1, 98), (2, 2)], &[("a", &[1]), ("b", &[1, 2])]), &before);
    let after = Assignor::Uniform.assign(&joined);
    assert_eq!(["a", "b"].map(|member| load(&after, &member.into())), [50, 50]);
}

#[test]
fn uniform_reassigns_partitions_of_unsubscribed_topic() {
    let before = group(&[(1, 2), (2, 2)], &[("a", &[1, 2]), ("b", &[1, 2])]);
    let assignment = Assignor::Uniform.assign(&before);
    let changed = with_targets(group(&[(1, 2), (2, 2)], &[("a", &[2]), ("b", &[1, 2])]), &assignment);
    check(Assignor::Uniform, &changed, "a: 2[0,1]\nb: 1[0,1]");
}

#[test]
fn assignors_ignore_unknown_topic() {
    for assignor in [Assignor::Uniform, Assignor::Range] {
        check(assignor, &group(&[(1, 1)], &[("a", &[1, 9])]), "a: 1[0]");
    }
}

#[test]
fn assignors_return_empty_assignment_for_empty_group() {
    for assignor in [Assignor::Uniform, Assignor::Range] {
        assert_eq!(assignor.assign(&GroupSpec::default()), Assignment::new());
    }
}

#[test]
fn from_name_matches_exact_name_only() {
    assert_eq!(Assignor::from_name("uniform"), Some(Assignor::Uniform));
    assert_eq!(Assignor::from_name("range"), Some(Assignor::Range));
    assert_eq!(Assignor::from_name("Range"), None);
}

/// Generates up to seven members and up to five topics, with arbitrary previous targets, including invalid ones.
fn groups(homogeneous: bool) -> impl Strategy<Value = GroupSpec> {
    let counts = prop::collection::vec(0usize..9, 1..6);
    let members = prop::collection::vec((any::<u8>(), prop::collection::vec((0u128..6, 0i32..10), 0..12)), 1..8);
    (counts, members).prop_map(move |(counts, members)| {
        let mask = members[0].0;
        let member = |(own, target): (u8, Vec<(u128, i32)>)| {
            let bits = if homogeneous { mask } else { own };
            let topics = (0..counts.len()).filter(|index| bits & (1 << index) != 0).map(|index| topic(index as u128));
            let target = super::by_topic(target.into_iter().map(|(id, index)| (topic(id), PartitionIndex(index))));
            MemberSpec { instance: None, topics: topics.collect(), target }
        };
        GroupSpec {
            partition_counts: counts.iter().enumerate().map(|(id, count)| (topic(id as u128), *count)).collect(),
            members: members
                .into_iter()
                .enumerate()
                .map(|(i, m)| (MemberId::from(format!("m{i}")), member(m)))
                .collect(),
        }
    })
}

/// Asserts that each partition of a subscribed topic is assigned to one of its subscribers, and that no other partition
/// is assigned.
fn assert_complete(group: &GroupSpec, assignment: &Assignment) {
    assert_eq!(group.members.keys().collect::<Vec<_>>(), assignment.keys().collect::<Vec<_>>());
    let owners = owners(assignment);
    for ((topic, partition), owner) in &owners {
        assert!(group.members[owner].topics.contains(topic), "{owner} does not subscribe to {topic}");
        assert!((partition.0 as usize) < group.partition_counts[topic], "{topic}-{partition} does not exist");
    }
    for (topic, count) in &group.partition_counts {
        let is_subscribed = group.members.values().any(|member| member.topics.contains(topic));
        let assigned = owners.keys().filter(|(id, _)| id == topic).count();
        assert_eq!(assigned, if is_subscribed { *count } else { 0 }, "assigned partitions of {topic}");
    }
}

proptest! {
    #[test]
    fn assignors_give_each_partition_to_one_subscriber((group, range) in (any::<bool>().prop_flat_map(groups), any::<bool>())) {
        let assignor = if range { Assignor::Range } else { Assignor::Uniform };
        assert_complete(&group, &assignor.assign(&group));
    }

    #[test]
    fn range_assigns_contiguous_balanced_ranges(group in any::<bool>().prop_flat_map(groups)) {
        for topics in Assignor::Range.assign(&group).values() {
            for (topic, partitions) in topics {
                let subscribers = group.members.values().filter(|member| member.topics.contains(topic)).count();
                let least = group.partition_counts[topic] / subscribers;
                prop_assert!(partitions.len() == least || partitions.len() == least + 1);
                let first = partitions.first().expect("a range is not empty");
                let last = partitions.last().expect("a range is not empty");
                prop_assert_eq!((last.0 - first.0) as usize + 1, partitions.len());
            }
        }
    }

    #[test]
    fn uniform_is_balanced_for_homogeneous_subscriptions(group in groups(true)) {
        let assignment = Assignor::Uniform.assign(&group);
        let loads: Vec<_> = assignment.keys().map(|member| load(&assignment, member)).collect();
        prop_assert!(loads.iter().max().expect("the group has members") - loads.iter().min().expect("the group has members") <= 1, "{:?}", loads);
    }

    #[test]
    fn uniform_leaves_no_move_that_improves_balance(group in groups(false)) {
        let assignment = Assignor::Uniform.assign(&group);
        for ((topic, _), owner) in owners(&assignment) {
            for (other, spec) in &group.members {
                let helps = spec.topics.contains(&topic) && load(&assignment, &owner) > load(&assignment, other) + 1;
                prop_assert!(!helps, "{} could move a partition of {} to {}", owner, topic, other);
            }
        }
    }

    #[test]
    fn assignors_keep_assignment_when_group_is_unchanged(group in any::<bool>().prop_flat_map(groups)) {
        for assignor in [Assignor::Range, Assignor::Uniform] {
            let assignment = assignor.assign(&group);
            let again = assignor.assign(&with_targets(group.clone(), &assignment));
            prop_assert_eq!(&assignment, &again, "{:?}", assignor);
        }
    }

    #[test]
    fn uniform_moves_nothing_between_other_members_on_join_or_leave(group in groups(true), newcomer in any::<bool>(), which in 0usize..8) {
        let mut changed = with_targets(group.clone(), &Assignor::Uniform.assign(&group));
        let topics = changed.members.values().next().expect("the group has members").topics.clone();
        let absent = if newcomer {
            // The id sorts between the others, so that the member order cannot make the test pass.
            let member = MemberId::from(format!("m{which}+"));
            changed.members.insert(member.clone(), MemberSpec { topics, ..MemberSpec::default() });
            member
        } else {
            let member = changed.members.keys().nth(which % changed.members.len()).expect("the index is in range").clone();
            changed.members.remove(&member);
            member
        };
        prop_assume!(!changed.members.is_empty());
        let before = owners(&Assignor::Uniform.assign(&group));
        for (partition, owner) in owners(&Assignor::Uniform.assign(&changed)) {
            let was = before.get(&partition).expect("every partition was assigned");
            prop_assert!(owner == *was || *was == absent || owner == absent, "{:?} moved from {} to {}", partition, was, owner);
        }
    }
}

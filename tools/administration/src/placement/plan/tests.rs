use super::*;
use client::PartitionIndex;
use proptest::{collection::vec, prelude::*, sample::subsequence};
use std::ops::RangeInclusive;

type Racks = SortedMap<BrokerId, Option<String>>;

fn racks(names: &[u8]) -> Racks {
    (0..).zip(names).map(|(id, name)| (BrokerId(id), (*name > 0).then(|| name.to_string()))).collect()
}

fn tp(topic: &str, index: i32) -> PartitionName {
    PartitionName::new(topic, PartitionIndex(index))
}

/// Returns a topic whose replicas go round the first `brokers` brokers.
fn striped(topic: &str, partitions: i32, factor: i32, brokers: i32) -> ReplicaAssignment {
    let replicas = |index: i32| (index..index + factor).map(|id| BrokerId(id % brokers)).collect();
    (0..partitions).map(|index| (tp(topic, index), replicas(index))).collect()
}

/// Generates the brokers that remain, in up to `rack_count` racks, and partitions on these and on `drained` others.
fn clusters(
    brokers: RangeInclusive<usize>,
    rack_count: u8,
    drained: usize,
    partitions_max: usize,
) -> impl Strategy<Value = (Racks, ReplicaAssignment)> {
    vec(0..rack_count, brokers).prop_flat_map(move |names| {
        let ids: Vec<BrokerId> = (0..).map(BrokerId).take(names.len() + drained).collect();
        // Without some of the brokers, so that the cluster is uneven.
        let partitions = subsequence(ids.clone(), 1..=ids.len()).prop_flat_map({
            let factor_max = names.len().min(4);
            move |used| {
                vec(subsequence(used.clone(), 1..=used.len().min(factor_max)).prop_shuffle(), 0..=partitions_max)
            }
        });
        let name = |(index, replicas): (i32, Vec<BrokerId>)| (tp(&format!("t{}", index % 3), index / 3), replicas);
        (Just(racks(&names)), partitions.prop_map(move |all| (0..).zip(all).map(name).collect::<ReplicaAssignment>()))
    })
}

fn scopes() -> impl Strategy<Value = PlanScope> {
    prop_oneof![Just(PlanScope::Drained), Just(PlanScope::All)]
}

/// Returns the assignment after the plan, and the number of replicas that it copies.
fn apply(racks: &Racks, before: &ReplicaAssignment, scope: PlanScope) -> (ReplicaAssignment, usize) {
    let mut after = before.clone();
    let mut copies = 0;
    for change in plan(racks, before, scope).unwrap() {
        copies += change.adding().count();
        assert_eq!(after.insert(change.tp, change.to), Some(change.from));
    }
    (after, copies)
}

/// Counts on each broker the first `first` replicas of each partition, and sorts the counts in descending order.
fn counts(racks: &Racks, assignment: &ReplicaAssignment, first: usize) -> Vec<usize> {
    let all = || assignment.values().flat_map(|replicas| replicas.iter().take(first));
    descending(racks.keys().map(|id| all().filter(|replica| *replica == id).count()).collect())
}

fn descending(mut counts: Vec<usize>) -> Vec<usize> {
    counts.sort_by(|one, other| other.cmp(one));
    counts
}

fn spread(counts: &[usize]) -> usize {
    counts[0] - counts[counts.len() - 1]
}

fn rack_count(racks: &Racks, replicas: &[BrokerId]) -> usize {
    replicas.iter().filter_map(|id| racks.get(id)).collect::<SortedSet<_>>().len()
}

/// Counts the pairs of replicas that share a rack.
fn crowding(racks: &Racks, replicas: &[BrokerId]) -> usize {
    replicas.iter().map(|one| replicas.iter().filter(|other| one < *other && racks[one] == racks[*other]).count()).sum()
}

/// Returns, by exhaustive search, the replica sets that the scope permits and that crowd the racks least.
fn best_sets(racks: &Racks, before: &[BrokerId], scope: PlanScope) -> Vec<Vec<BrokerId>> {
    let subset = |mask: u32| racks.keys().copied().filter(|id| mask & (1 << id.0) != 0).collect::<Vec<_>>();
    let mut sets: Vec<_> = (0..1u32 << racks.len()).map(subset).filter(|set| set.len() == before.len()).collect();
    sets.retain(|set| scope == PlanScope::All || before.iter().all(|id| set.contains(id) || !racks.contains_key(id)));
    let least = sets.iter().map(|set| crowding(racks, set)).min();
    sets.retain(|set| Some(crowding(racks, set)) == least);
    sets
}

/// Returns the most even counts that result from taking one of the options of each partition.
fn best_counts(brokers: usize, options: impl Iterator<Item = Vec<Vec<BrokerId>>>) -> Vec<usize> {
    let mut possible = SortedSet::from([vec![0; brokers]]);
    for sets in options {
        let add = |counts: &Vec<usize>, set: &Vec<BrokerId>| {
            (0..).zip(counts).map(|(id, count)| count + usize::from(set.contains(&BrokerId(id)))).collect::<Vec<_>>()
        };
        possible = possible.iter().flat_map(|counts| sets.iter().map(move |set| add(counts, set))).collect();
    }
    possible.into_iter().map(descending).min().unwrap()
}

proptest! {
    #[test]
    fn plan_keeps_replication_factor_and_spreads_over_racks(
        (racks, before) in clusters(1..=7, 4, 2, 30),
        scope in scopes(),
    ) {
        let (after, _) = apply(&racks, &before, scope);
        let all: Vec<BrokerId> = racks.keys().copied().collect();
        for (old, new) in before.values().zip(after.values()) {
            let mut sorted = new.clone();
            sorted.sort();
            prop_assert!(best_sets(&racks, old, scope).contains(&sorted), "{:?} became {:?}", old, new);
            let drained = old.iter().filter(|id| !racks.contains_key(*id)).count();
            let reachable = if scope == PlanScope::All { old.len() } else { rack_count(&racks, old) + drained };
            prop_assert_eq!(rack_count(&racks, new), reachable.min(rack_count(&racks, &all)));
        }
    }

    #[test]
    fn plan_is_empty_after_it_is_applied((racks, before) in clusters(1..=9, 4, 2, 60), scope in scopes()) {
        let (after, _) = apply(&racks, &before, scope);
        prop_assert_eq!(plan(&racks, &after, scope), Ok(Vec::new()));
    }

    #[test]
    fn plan_reaches_counts_of_exhaustive_search((racks, before) in clusters(2..=5, 3, 1, 6), scope in scopes()) {
        let (after, _) = apply(&racks, &before, scope);
        let sets = before.values().map(|replicas| best_sets(&racks, replicas, scope));
        prop_assert_eq!(counts(&racks, &after, usize::MAX), best_counts(racks.len(), sets));
        let leaders = before.values().zip(after.values()).map(|(old, new)| {
            let candidates = if scope == PlanScope::Drained && old == new { &new[..1] } else { &new[..] };
            candidates.iter().map(|id| vec![*id]).collect::<Vec<_>>()
        });
        prop_assert_eq!(counts(&racks, &after, 1), best_counts(racks.len(), leaders));
    }

    #[test]
    fn drain_copies_only_replicas_of_drained_brokers((racks, before) in clusters(1..=7, 4, 2, 30)) {
        let is_drained = |id: &BrokerId| !racks.contains_key(id);
        for change in plan(&racks, &before, PlanScope::Drained).unwrap() {
            prop_assert!(change.from.iter().any(is_drained));
            prop_assert_eq!(change.adding().count(), change.from.iter().filter(|id| is_drained(id)).count());
        }
    }

    #[test]
    fn rebalance_without_racks_is_even_with_fewest_copies((racks, before) in clusters(1..=9, 1, 0, 60)) {
        let (after, copies) = apply(&racks, &before, PlanScope::All);
        let old = counts(&racks, &before, usize::MAX);
        let new = counts(&racks, &after, usize::MAX);
        prop_assert!(spread(&new) <= 1);
        prop_assert_eq!(copies, old.iter().zip(&new).map(|(old, new)| old.saturating_sub(*new)).sum::<usize>());
    }

    #[test]
    fn rebalance_evens_out_leaders_when_replication_factors_are_equal(
        brokers in 3..9usize,
        partitions in 0..60i32,
        factor in 1..=3i32,
    ) {
        let racks = racks(&vec![0; brokers]);
        let (after, _) = apply(&racks, &striped("orders", partitions, factor, 3), PlanScope::All);
        prop_assert!(spread(&counts(&racks, &after, 1)) <= 1);
    }
}

#[test]
fn rebalance_gives_new_broker_its_share_of_each_topic() {
    let mut before = striped("__consumer_offsets", 48, 3, 3);
    before.extend(striped("orders", 12, 3, 3));
    let moves = plan(&racks(&[0; 6]), &before, PlanScope::All).unwrap();
    for broker in [3, 4, 5].map(BrokerId) {
        let orders = moves.iter().filter(|change| &*change.tp.topic == "orders" && change.to.contains(&broker)).count();
        assert!((4..=8).contains(&orders), "broker {broker} has {orders} of 36 replicas");
    }
}

/// Returns the largest difference between two brokers in the first `first` replicas of one topic.
fn worst_topic_spread(racks: &Racks, assignment: &ReplicaAssignment, first: usize) -> usize {
    let all: Vec<_> = assignment.clone().into_iter().collect();
    let topics = all.chunk_by(|one, other| one.0.topic == other.0.topic);
    topics.map(|topic| spread(&counts(racks, &topic.iter().cloned().collect(), first))).max().unwrap()
}

#[test]
fn rebalance_evens_out_each_topic_without_further_copies() {
    let before = (0..40).flat_map(|topic| striped(&format!("t{topic}"), [2, 3, 6, 50][topic % 4], 3, 3)).collect();
    let racks = racks(&[0; 5]);
    let (after, copies) = apply(&racks, &before, PlanScope::All);
    assert_eq!((worst_topic_spread(&racks, &after, usize::MAX), copies), (1, 610 * 3 * 2 / 5));
    assert!(worst_topic_spread(&racks, &after, 1) <= 2);
}

#[test]
fn rebalance_of_50_000_partitions_copies_only_share_of_new_brokers() {
    let before: ReplicaAssignment = (0..100).flat_map(|topic| striped(&format!("t{topic}"), 500, 3, 3)).collect();
    let racks = racks(&[1, 2, 3, 1, 2, 3]);
    let (after, copies) = apply(&racks, &before, PlanScope::All);
    assert_eq!((copies, counts(&racks, &after, usize::MAX)), (75_000, vec![25_000; 6]));
    assert_eq!(spread(&counts(&racks, &after, 1)), 1);
}

#[test]
fn plan_fails_when_too_few_brokers_remain() {
    let error = plan(&racks(&[0; 2]), &striped("orders", 1, 3, 3), PlanScope::Drained).unwrap_err();
    assert_eq!(error, TooFewBrokers { tp: tp("orders", 0), replicas: 3, brokers: 2 });
}

fn listed(racks: &Racks) -> Vec<(BrokerId, Option<&str>)> {
    racks.iter().map(|(id, rack)| (*id, rack.as_deref())).collect()
}

proptest! {
    #[test]
    fn resize_keeps_leader_and_uses_most_racks_with_fewest_copies(
        (racks, before) in clusters(4..=8, 4, 0, 30),
        factor in 1..=4usize,
    ) {
        let moves = resize(&listed(&racks), &before, |_, _| true, factor).unwrap();
        prop_assert_eq!(moves.len(), before.values().filter(|replicas| replicas.len() != factor).count());
        let spread = |ids: &[BrokerId]| ids.iter().map(|id| &racks[id]).collect::<SortedSet<_>>().len();
        let rack_count = racks.values().collect::<SortedSet<_>>().len();
        for change in moves {
            let added = factor.saturating_sub(change.from.len());
            prop_assert_eq!((change.to.len(), SortedSet::from_iter(&change.to).len()), (factor, factor));
            prop_assert_eq!((change.to[0], change.adding().count()), (change.from[0], added));
            prop_assert_eq!(spread(&change.to), (spread(&change.from) + added).min(factor).min(rack_count));
        }
    }
}

#[test]
fn resize_leaves_topic_even() {
    let racks = racks(&[0; 5]);
    for (from, to) in [(1, 2), (1, 4), (3, 2), (5, 3)] {
        let moves = resize(&listed(&racks), &striped("orders", 5, from, 5), |_, _| true, to).unwrap();
        assert_eq!(counts(&racks, &moves.into_iter().map(|it| (it.tp, it.to)).collect(), to), [to; 5]);
    }
}

#[test]
fn resize_keeps_only_replicas_in_sync() {
    let racks = racks(&[1, 2, 2, 3]);
    let before = striped("orders", 1, 3, 3);
    let resized = |first_in_sync, factor| resize(&listed(&racks), &before, |_, id| id.0 >= first_in_sync, factor);
    assert_eq!(resized(1, 2).unwrap()[0].to, [1, 2].map(BrokerId));
    assert!(resized(1, 3).unwrap().is_empty());
    assert!(resized(2, 2).is_err() && resized(1, 4).is_err() && resized(0, 5).is_err() && resized(0, 0).is_err());
}

//! Tests of replica placement.

use super::*;
use crate::control::fixture::Fixture;
use collections::SortedSet;
use proptest::prelude::*;

fn brokers(racks: &[(i32, Option<&str>, bool)]) -> Vec<UsableBroker> {
    let broker = |(id, rack, fenced): &(i32, Option<&str>, bool)| UsableBroker {
        id: BrokerId(*id),
        rack: rack.map(str::to_owned),
        fenced: *fenced,
    };
    racks.iter().map(broker).collect()
}

fn shown(placed: Vec<Vec<BrokerId>>) -> String {
    let line = |replicas: Vec<BrokerId>| replicas.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    placed.into_iter().map(line).collect::<Vec<_>>().join("  ")
}

#[test]
fn placement_stripes_partitions_across_racks() {
    let brokers = brokers(&[
        (1, Some("a"), false),
        (2, Some("a"), false),
        (3, Some("b"), false),
        (4, Some("b"), false),
        (5, Some("c"), false),
        (6, Some("c"), false),
    ]);
    insta::assert_snapshot!(shown(place(&brokers, 1, 6, 3).expect("there are enough brokers")), @"6,1,3  2,4,5  3,6,1  5,2,4  1,3,6  4,5,2");
}

#[test]
fn placement_uses_fenced_broker_last() {
    let brokers = brokers(&[(1, None, false), (2, None, true), (3, None, false)]);
    for replicas in place(&brokers, 7, 20, 3).expect("there are enough brokers") {
        assert_eq!(replicas.last(), Some(&BrokerId(2)));
    }
    for replicas in place(&brokers, 7, 20, 2).expect("there are enough brokers") {
        assert!(!replicas.contains(&BrokerId(2)));
    }
}

#[test]
fn placement_errors_match_kafka_messages() {
    let error = |racks, replication_factor| {
        place(&brokers(racks), 1, 1, replication_factor).expect_err("placement fails").to_string()
    };
    let errors =
        [error(&[(1, None, false)], 0), error(&[(1, None, false)], 2), error(&[(1, None, true)], 1), error(&[], 1)];
    insta::assert_snapshot!(errors.join("\n"), @"
    Invalid replication factor 0: the replication factor must be positive.
    The target replication factor of 2 cannot be reached because only 1 broker(s) are registered or some brokers have all their log directories cordoned.
    All brokers are currently fenced, or have all their log directories cordoned.
    All brokers are currently fenced, or have all their log directories cordoned.
    ");
}

#[test]
fn usable_brokers_include_fenced_broker_but_none_in_controlled_shutdown() {
    let mut fixture = Fixture::with_brokers(&[], 3);
    fixture.topic("orders", &[&[3, 1]], &[]);
    fixture.fence(2);
    fixture.request_shutdown(3);
    let usable: Vec<_> = usable_brokers(&fixture.image).iter().map(|broker| (broker.id.0, broker.fenced)).collect();
    assert_eq!(usable, [(1, false), (2, true)]);
    fixture.fence(3);
    assert_eq!(usable_brokers(&fixture.image).len(), 3, "the shutdown has ended");
}

#[test]
fn placement_reaches_every_replica_order_over_many_partitions() {
    let racks = [(1, Some("a"), false), (2, Some("b"), false), (3, Some("c"), false)];
    let no_racks = [(1, None, false), (2, None, false), (3, None, false)];
    let fenced = [(1, None, false), (2, None, false), (3, None, true), (4, None, true), (5, None, true)];
    for (cluster, orders) in [(&racks[..], 6), (&no_racks, 6), (&fenced, 2 * 6)] {
        let placed = place(&brokers(cluster), 1, 200, cluster.len() as i16).unwrap();
        assert_eq!(SortedSet::from_iter(placed).len(), orders, "{cluster:?}");
    }
}

#[test]
fn placement_reshuffles_after_one_partition_per_unfenced_broker() {
    let brokers = brokers(&[(1, None, false), (2, None, false), (3, None, true)]);
    let repeats = |seed| place(&brokers, seed, 3, 1).map(|placed| placed[2] == placed[0]).unwrap();
    assert!(!(0..20).all(repeats));
}

#[test]
fn placement_rotates_followers_evenly_when_one_broker_is_unfenced() {
    let brokers = brokers(&[(1, None, false), (2, None, true), (3, None, true)]);
    let placed = place(&brokers, 1, 20, 2).unwrap();
    assert!(placed.windows(2).all(|pair| pair[0] != pair[1]), "{placed:?}");
}

#[test]
fn shuffle_yields_every_permutation_across_seeds() {
    let shuffled = |seed| {
        let mut items = [1, 2, 3];
        SplitMix64(seed).shuffle(&mut items);
        items
    };
    assert_eq!((0..100).map(shuffled).collect::<SortedSet<_>>().len(), 6);
}

proptest! {
    #[test]
    fn placement_yields_distinct_rack_aware_replicas_with_unfenced_leader(
        racks in prop::collection::vec((0..4_u8, any::<bool>()), 1..12),
        seed: u64,
        partitions in 1..40_usize,
        replication_factor in 1..6_i16,
    ) {
        let brokers: Vec<UsableBroker> = (1..).zip(&racks).map(|(id, (rack, fenced))| UsableBroker {
            id: BrokerId(id),
            rack: Some(rack.to_string()),
            fenced: *fenced,
        }).collect();
        let find = |id: BrokerId| brokers.iter().find(|broker| broker.id == id).expect("a placed broker exists");
        let Ok(placed) = place(&brokers, seed, partitions, replication_factor) else {
            let enough = brokers.len() >= replication_factor as usize && brokers.iter().any(|broker| !broker.fenced);
            prop_assert!(!enough);
            return Ok(());
        };
        prop_assert_eq!(placed.len(), partitions);
        let all_racks: SortedSet<_> = brokers.iter().map(|broker| &broker.rack).collect();
        for replicas in &placed {
            prop_assert_eq!(replicas.len(), replication_factor as usize);
            prop_assert_eq!(replicas.iter().collect::<SortedSet<_>>().len(), replicas.len());
            prop_assert!(!find(replicas[0]).fenced);
            let used: SortedSet<_> = replicas.iter().map(|id| &find(*id).rack).collect();
            prop_assert_eq!(used.len(), all_racks.len().min(replicas.len()), "racks of {:?}", replicas);
        }
        prop_assert_eq!(place(&brokers, seed, partitions, replication_factor), Ok(placed));
    }

    #[test]
    fn placement_spreads_leaders_evenly_without_racks(count in 1..8_i32, seed: u64) {
        let brokers: Vec<UsableBroker> = (1..=count).map(|id| UsableBroker { id: BrokerId(id), rack: None, fenced: false }).collect();
        let placed = place(&brokers, seed, count as usize * 3, 1).expect("there are enough brokers");
        for broker in &brokers {
            prop_assert_eq!(placed.iter().filter(|replicas| replicas[0] == broker.id).count(), 3);
        }
    }
}

//! Compares the collections with the standard library's. In these tests a chunk holds eight entries.

#![allow(clippy::disallowed_types, reason = "the B-trees are the model")]

use crate::{SortedMap, SortedSet};
use proptest::{collection::vec, prelude::*};
use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher, RandomState},
    ops::Bound::{Excluded, Included, Unbounded},
};

const KEYS: u8 = 80;

/// Asserts that an expression has the same value for two collections, each of which it calls `$it`.
macro_rules! assert_same {
    ($ours:expr, $model:expr, |$it:pat_param| $value:expr) => {{
        let ours = match $ours {
            $it => format!("{:?}", $value),
        };
        let model = match $model {
            $it => format!("{:?}", $value),
        };
        assert_eq!(ours, model, "{}", stringify!($value));
    }};
}

/// Takes items from the two ends in turn, and returns each with the number of those that were left.
fn alternate<I: DoubleEndedIterator + ExactSizeIterator>(mut items: I) -> Vec<(usize, Option<I::Item>)> {
    (0..items.len() + 2).map(|at| (items.len(), if at % 3 == 0 { items.next_back() } else { items.next() })).collect()
}

fn change(ours: &mut SortedMap<u8, u8>, model: &mut BTreeMap<u8, u8>, (choice, key, value): (u8, u8, u8)) {
    match choice {
        0..16 => assert_same!(ours, model, |map| map.insert(key, value)),
        16..20 => assert_same!(ours, model, |map| map.entry(key).and_modify(|old| *old ^= 1).or_insert(value)),
        20..22 => assert_same!(ours, model, |map| map.extend((key..KEYS).take(20).map(|key| (key, value)))),
        22..32 => assert_same!(ours, model, |map| map.remove_entry(&key)),
        32 => assert_same!(ours, model, |map| map.get_mut(&key).map(|old| *old = value)),
        33 => assert_same!(ours, model, |map| map.pop_first()),
        34 => assert_same!(ours, model, |map| map.pop_last()),
        35 => assert_same!(ours, model, |map| map.retain(|other, _| other.abs_diff(key) > value / 8)),
        36 => assert_same!(ours, model, |map| map.retain(|other, old| (other ^ *old) % 4 <= value % 4)),
        37 => assert_same!(ours, model, |map| map.values_mut().for_each(|old| *old ^= value)),
        _ => {
            let mut upper = ours.split_off(&key);
            let mut model_upper = model.split_off(&key);
            upper.entries.assert_invariants();
            assert_same!(&upper, &model_upper, |map| (map, map.len()));
            if choice == 38 {
                ours.append(&mut upper);
                model.append(&mut model_upper);
                assert!(upper.is_empty());
            }
        }
    }
}

proptest! {
    #[test]
    fn map_equals_btree_after_each_change(changes in vec((0..40u8, 0..KEYS, any::<u8>()), 0..100)) {
        let mut ours = SortedMap::new();
        let mut model = BTreeMap::new();
        for (choice, key, value) in changes {
            change(&mut ours, &mut model, (choice, key, value));
            ours.entries.assert_invariants();
            assert!(ours.iter().eq(&model), "{ours:?} {model:?}");
            assert_same!(&ours, &model, |map| (map.len(), map.get(&key), map.first_key_value(), map.last_key_value()));
        }
        assert_same!(&ours, &model, |map| (alternate(map.iter()), alternate(map.keys()), alternate(map.values())));
        assert_same!(&mut ours, &mut model, |map| alternate(map.iter_mut()));
        assert_same!(ours, model, |map| alternate(map.into_iter()));
    }

    #[test]
    fn range_equals_that_of_btree(entries in vec((0..KEYS, any::<u8>()), 0..60), low in 0..KEYS, width in 1..KEYS) {
        let ours = SortedMap::from_iter(entries.clone());
        let model = BTreeMap::from_iter(entries);
        for start in [Included(low), Excluded(low), Unbounded] {
            for end in [Included(low + width), Excluded(low + width), Included(low), Unbounded] {
                assert!(ours.range((start, end)).eq(model.range((start, end))), "{start:?} {end:?}");
                assert!(ours.range((start, end)).rev().eq(model.range((start, end)).rev()), "{start:?} {end:?}");
            }
        }
        assert_eq!(ours.range(low + width..=low).count(), 0);
    }

    #[test]
    fn set_operations_equal_those_of_btree(a in vec(0..12u8, 0..14), b in vec(0..12u8, 0..14)) {
        let ours = &(SortedSet::from_iter(a.clone()), SortedSet::from_iter(b.clone()));
        let model = &(BTreeSet::from_iter(a), BTreeSet::from_iter(b));
        assert_same!(ours, model, |(a, b)| (Vec::from_iter(a.difference(b)), Vec::from_iter(a.intersection(b))));
        assert_same!(ours, model, |(a, b)| (Vec::from_iter(a.union(b)), Vec::from_iter(a.symmetric_difference(b))));
        assert_same!(ours, model, |(a, b)| (a.is_subset(b), a.is_superset(b), a.is_disjoint(b)));
        assert_same!(ours, model, |(a, b)| (a - b, a == b, a.cmp(b), a.partial_cmp(b), Vec::from_iter(a.range(3..9))));
    }

    #[test]
    fn encoding_and_hash_equal_those_of_btree(entries in vec((0..KEYS, vec(any::<u8>(), 0..12)), 0..20)) {
        let ours: SortedMap<_, _> = entries.iter().map(|(key, set)| (*key, SortedSet::from_iter(set.clone()))).collect();
        let model: BTreeMap<_, _> = entries.into_iter().map(|(key, set)| (key, BTreeSet::from_iter(set))).collect();
        let bytes = postcard::to_vec(&model).unwrap();
        let hasher = RandomState::new();
        assert_eq!(postcard::to_vec(&ours).unwrap(), bytes);
        assert_eq!(hasher.hash_one(&ours), hasher.hash_one(&model));
        assert_eq!(postcard::from_bytes(&bytes), Ok(ours));
    }
}

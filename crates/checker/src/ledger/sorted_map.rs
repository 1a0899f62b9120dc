//! Pure. Sorted vectors for keys that arrive almost in order, such as offsets and a writer's operation numbers. Most
//! lookups are near the end, so searches gallop backwards from there. Every record of a run is in several such vectors.

/// Returns the length of the prefix of `sorted` that satisfies `is_below`, like `partition_point`, but searches from
/// the end.
pub fn count_below<T>(sorted: &[T], is_below: impl Fn(&T) -> bool) -> usize {
    let (mut end, mut step) = (sorted.len(), 1);
    loop {
        let begin = end.saturating_sub(step);
        if begin == 0 || is_below(&sorted[begin]) {
            return begin + sorted[begin..end].partition_point(is_below);
        }
        (end, step) = (begin, step * 2);
    }
}

/// A map stored as a sorted vector, optimized for inserts and lookups near the largest key.
#[derive(Clone, Debug)]
pub struct SortedMap<K, V> {
    entries: Vec<(K, V)>,
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self { entries: Vec::new() }
    }
}

impl<K: Ord + Copy, V> SortedMap<K, V> {
    /// Returns the value for `key`.
    pub fn get(&self, key: K) -> Option<&V> {
        self.find(key).ok().map(|at| &self.entries[at].1)
    }

    /// Returns a mutable reference to the value for `key`.
    pub fn get_mut(&mut self, key: K) -> Option<&mut V> {
        self.find(key).ok().map(|at| &mut self.entries[at].1)
    }

    /// Returns the value for `key`, and first inserts `value()` if the key is absent.
    pub fn or_insert_with(&mut self, key: K, value: impl FnOnce() -> V) -> &mut V {
        let at = self.find(key).unwrap_or_else(|at| {
            self.entries.insert(at, (key, value()));
            at
        });
        &mut self.entries[at].1
    }

    /// Iterates over the entries in key order.
    pub fn iter(&self) -> impl Iterator<Item = (K, &V)> {
        self.entries.iter().map(|(key, value)| (*key, value))
    }

    fn find(&self, key: K) -> Result<usize, usize> {
        let at = count_below(&self.entries, |(other, _)| *other < key);
        if self.entries.get(at).is_some_and(|(found, _)| *found == key) { Ok(at) } else { Err(at) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn count_below_matches_partition_point() {
        for length in 0..70 {
            let sorted: Vec<i32> = (0..length).map(|at| at * 2).collect();
            for wanted in -1..=length * 2 {
                let below = |other: &i32| *other < wanted;
                assert_eq!(count_below(&sorted, below), sorted.partition_point(below), "{wanted} of {length}");
            }
        }
    }

    #[test]
    fn sorted_map_keeps_order_when_keys_arrive_out_of_order() {
        let mut map = SortedMap::default();
        for key in [1, 2, 5, 3, 9, 4, 3] {
            *map.or_insert_with(key, || 0) += key;
        }
        assert_eq!(map.iter().collect::<Vec<_>>(), [(1, &1), (2, &2), (3, &6), (4, &4), (5, &5), (9, &9)]);
        assert_eq!((map.get(4), map.get(6)), (Some(&4), None));
        assert_eq!(map.get_mut(9), Some(&mut 9));
    }
}

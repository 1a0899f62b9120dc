//! Pure. The cleaner's offset map: the latest offset of each key, in a fixed amount of memory.
//!
//! A key is identified by 16 bytes of its SHA-256, where Kafka's `SkimpyOffsetMap` uses MD5. A collision would lose a
//! record, so the hash must be collision-resistant.

use protocol::ids::Offset;
use sha2::{Digest, Sha256};
use std::{hint::black_box, iter};

const HASH_BYTES: usize = 16;
/// The number of keys that are hashed before any of them is looked up.
const CHUNK_KEYS: usize = 64;

type KeyHash = [u8; HASH_BYTES];

#[derive(Clone, Copy)]
struct Slot {
    hash: KeyHash,
    offset: Offset,
}

const EMPTY: Slot = Slot { hash: [0; HASH_BYTES], offset: Offset::UNKNOWN };

/// The memory used per key, in bytes.
pub(crate) const SLOT_BYTES: usize = HASH_BYTES + size_of::<i64>();

/// A hash table from key hash to latest offset, with linear probing. Entries are never removed.
pub(crate) struct OffsetMap {
    slots: Vec<Slot>,
    keys: usize,
    keys_max: usize,
    /// The last offset up to which all keys are in the map.
    latest: Offset,
}

impl OffsetMap {
    /// Creates a map for up to `keys_max` keys, limited to `memory` bytes filled to `load_factor`. At least one key
    /// always fits.
    pub fn new(memory: u64, load_factor: f64, keys_max: u64) -> Self {
        let affordable = (memory / SLOT_BYTES as u64).max(2);
        let wanted = (keys_max as f64 / load_factor.clamp(0.01, 1.0)) as u64 + 2;
        let slots = usize::try_from(affordable.min(wanted)).unwrap_or(usize::MAX);
        let keys_max = ((slots as f64 * load_factor) as usize).clamp(1, slots - 1);
        Self { slots: vec![EMPTY; slots], keys: 0, keys_max, latest: Offset::UNKNOWN }
    }

    /// Returns the last offset up to which all keys are in the map. Later records are not covered.
    pub fn latest(&self) -> Offset {
        self.latest
    }

    /// Records that all keys up to and including `offset` are in the map.
    pub fn advance_to(&mut self, offset: Offset) {
        self.latest = self.latest.max(offset);
    }

    /// Returns the latest offset of each key, in order: `None` for a key that is not in the map, or is `None` itself.
    pub fn get_all<'k>(
        &self,
        mut keys: impl Iterator<Item = Option<&'k [u8]>>,
    ) -> impl Iterator<Item = Option<Offset>> {
        let chunks = iter::from_fn(move || {
            let chunk: Vec<Option<KeyHash>> = keys.by_ref().take(CHUNK_KEYS).map(|key| key.map(hash)).collect();
            self.prefetch(chunk.iter().flatten());
            (!chunk.is_empty()).then_some(chunk)
        });
        chunks.flatten().map(|hash| self.get(&hash?))
    }

    /// Sets the offset of each key, in order. Each offset must be higher than all earlier ones. Stops at the first new
    /// key that does not fit, and then returns `false`.
    #[must_use]
    pub fn put_all<'k>(&mut self, mut entries: impl Iterator<Item = (&'k [u8], Offset)>) -> bool {
        loop {
            let chunk: Vec<Slot> =
                entries.by_ref().take(CHUNK_KEYS).map(|(key, offset)| Slot { hash: hash(key), offset }).collect();
            if chunk.is_empty() {
                return true;
            }

            self.prefetch(chunk.iter().map(|entry| &entry.hash));
            for entry in chunk {
                if !self.put(entry) {
                    return false;
                }
            }
        }
    }

    /// Reads the first slot of each hash. In a large map every key misses the processor's caches, and in this loop the
    /// misses overlap, where a lookup would wait for each in turn.
    fn prefetch<'h>(&self, hashes: impl Iterator<Item = &'h KeyHash>) {
        for hash in hashes {
            black_box(self.slots[self.first_slot(hash)].offset);
        }
    }

    fn get(&self, hash: &KeyHash) -> Option<Offset> {
        let slot = &self.slots[self.find(hash)];
        (slot.offset != Offset::UNKNOWN).then_some(slot.offset)
    }

    /// Returns `false` and changes nothing if the key is new and the map is full.
    fn put(&mut self, entry: Slot) -> bool {
        let at = self.find(&entry.hash);
        if self.slots[at].offset == Offset::UNKNOWN {
            if self.keys >= self.keys_max {
                return false;
            }
            self.keys += 1;
        }
        self.slots[at] = entry;
        self.advance_to(entry.offset);
        true
    }

    /// Returns the slot that holds `hash`, or the empty slot for it. At least one slot is always empty.
    fn find(&self, hash: &KeyHash) -> usize {
        let mut at = self.first_slot(hash);
        while self.slots[at].offset != Offset::UNKNOWN && self.slots[at].hash != *hash {
            at += 1;
            if at == self.slots.len() {
                at = 0;
            }
        }
        at
    }

    fn first_slot(&self, hash: &KeyHash) -> usize {
        let start = u64::from_be_bytes(hash[..8].try_into().expect("eight bytes"));
        (start % self.slots.len() as u64) as usize
    }
}

fn hash(key: &[u8]) -> KeyHash {
    Sha256::digest(key)[..HASH_BYTES].try_into().expect("a SHA-256 digest has 32 bytes")
}

#[cfg(test)]
mod tests {
    use super::*;
    use collections::SortedMap;
    use proptest::prelude::*;

    #[test]
    fn slot_has_no_padding() {
        assert_eq!(size_of::<Slot>(), SLOT_BYTES);
    }

    #[test]
    fn slot_takes_24_bytes_as_in_kafka() {
        assert_eq!(SLOT_BYTES, 24);
    }

    #[test]
    fn offset_map_takes_no_later_entry_when_it_fills_within_chunk() {
        const FITTING: usize = CHUNK_KEYS + 10;
        let mut map = OffsetMap::new(((FITTING + 1) * SLOT_BYTES) as u64, 1.0, 1000);
        // The first key comes again, just after the first one that does not fit.
        let keys: Vec<[u8; 1]> = (0..=FITTING as u8).chain([0]).map(|key| [key]).collect();
        let entries = keys.iter().zip(0..).map(|(key, offset)| (&key[..], Offset(offset)));
        assert!(!map.put_all(entries));

        let last = FITTING - 1;
        assert_eq!(map.latest(), Offset(last as i64));
        let wanted = [Some(&keys[0][..]), None, Some(&keys[last][..]), Some(&keys[FITTING][..])];
        let found: Vec<_> = map.get_all(wanted.into_iter()).collect();
        assert_eq!(found, [Some(Offset(0)), None, Some(map.latest()), None]);
    }

    proptest! {
        #[test]
        fn offset_map_matches_model_until_full(
            keys in prop::collection::vec(prop::collection::vec(0..4u8, 0..3), 1..80), memory in 0..2000u64, keys_max in 0..100u64,
        ) {
            let mut map = OffsetMap::new(memory, 0.9, keys_max);
            let mut model = SortedMap::new();
            prop_assert!(map.slots.len() * SLOT_BYTES <= (memory as usize).max(2 * SLOT_BYTES));
            for (at, key) in keys.iter().enumerate() {
                let offset = Offset(at as i64 * 3);
                if map.put_all(iter::once((&key[..], offset))) {
                    model.insert(key.clone(), offset);
                    prop_assert_eq!(map.latest(), offset);
                } else {
                    prop_assert!(!model.contains_key(key));
                    prop_assert!(!model.is_empty());
                }
                let found: Vec<_> = map.get_all(keys.iter().map(|key| Some(&key[..]))).collect();
                let expected: Vec<_> = keys.iter().map(|key| model.get(key).copied()).collect();
                prop_assert_eq!(found, expected);
            }
            let distinct: collections::SortedSet<_> = keys.iter().collect();
            if memory > 100 * 30 && keys_max as usize >= distinct.len() {
                prop_assert_eq!(model.len(), distinct.len());
            }
        }

        #[test]
        fn offset_map_fits_requested_number_of_keys(keys_max in 1..500u64) {
            let mut map = OffsetMap::new(1 << 20, 0.9, keys_max);
            for at in 0..keys_max {
                prop_assert!(map.put_all(iter::once((&at.to_be_bytes()[..], Offset(at as i64)))));
            }
        }
    }
}

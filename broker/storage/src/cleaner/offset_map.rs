//! Pure. The cleaner's offset map: the latest offset of each key, in a fixed amount of memory.
//!
//! A key is identified by 16 bytes of its SHA-256, where Kafka's `SkimpyOffsetMap` uses MD5. A collision would lose a
//! record, so the hash must be collision-resistant.

use protocol::ids::Offset;
use sha2::{Digest, Sha256};

const HASH_BYTES: usize = 16;

#[derive(Clone, Copy)]
struct Slot {
    hash: [u8; HASH_BYTES],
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

    /// Returns the latest offset of `key`, if it is in the map.
    pub fn get(&self, key: &[u8]) -> Option<Offset> {
        let slot = &self.slots[self.find(&hash(key))];
        (slot.offset != Offset::UNKNOWN).then_some(slot.offset)
    }

    /// Sets the offset of `key`, which must be higher than all earlier ones. Returns `false` and changes nothing if the
    /// key is new and the map is full.
    #[must_use]
    pub fn put(&mut self, key: &[u8], offset: Offset) -> bool {
        let hash = hash(key);
        let at = self.find(&hash);
        if self.slots[at].offset == Offset::UNKNOWN {
            if self.keys >= self.keys_max {
                return false;
            }
            self.keys += 1;
        }
        self.slots[at] = Slot { hash, offset };
        self.advance_to(offset);
        true
    }

    /// Returns the slot that holds `hash`, or the empty slot for it. At least one slot is always empty.
    fn find(&self, hash: &[u8; HASH_BYTES]) -> usize {
        let start = u64::from_be_bytes(hash[..8].try_into().expect("eight bytes"));
        let mut at = (start % self.slots.len() as u64) as usize;
        while self.slots[at].offset != Offset::UNKNOWN && self.slots[at].hash != *hash {
            at = (at + 1) % self.slots.len();
        }
        at
    }
}

fn hash(key: &[u8]) -> [u8; HASH_BYTES] {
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
                if map.put(key, offset) {
                    model.insert(key.clone(), offset);
                    prop_assert_eq!(map.latest(), offset);
                } else {
                    prop_assert!(!model.contains_key(key));
                    prop_assert!(!model.is_empty());
                }
                for key in &keys {
                    prop_assert_eq!(map.get(key), model.get(key).copied());
                }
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
                prop_assert!(map.put(&at.to_be_bytes(), Offset(at as i64)));
            }
        }
    }
}

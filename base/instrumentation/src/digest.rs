//! The hash functions of the simulation trace and of the keys of random draws.

/// A rolling 128-bit hash of integers and bytes. It distinguishes runs, but is not cryptographic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Digest {
    low: u64,
    high: u64,
}

/// Multiplies to 128 bits and folds the halves, as wyhash does.
#[inline]
pub const fn fold(a: u64, b: u64) -> u64 {
    let product = (a as u128) * (b as u128);
    (product as u64) ^ (product >> 64) as u64
}

impl Default for Digest {
    fn default() -> Self {
        Self { low: 0xa076_1d64_78bd_642f, high: 0xe703_7ed1_a0b4_28db }
    }
}

impl Digest {
    /// Returns the hash of the empty input.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds an unsigned integer to the hash.
    #[inline]
    pub fn u64(&mut self, word: u64) {
        // The lanes use different odd multipliers and cannot collapse to zero, because each mixes in its rotated
        // previous state.
        self.low = fold(self.low ^ word, 0x8ebc_6af0_9c88_c6e3) ^ self.low.rotate_left(23);
        self.high = fold(self.high ^ word, 0x5899_65cc_7537_4cc3) ^ self.high.rotate_left(41);
    }

    /// Adds a signed integer to the hash.
    #[inline]
    pub fn i64(&mut self, number: i64) {
        self.u64(number as u64);
    }

    /// Adds a byte string to the hash, prefixed by its length.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.u64(bytes.len() as u64);
        let (words, rest) = bytes.as_chunks::<8>();
        for word in words {
            self.u64(u64::from_le_bytes(*word));
        }
        if !rest.is_empty() {
            let mut word = [0; 8];
            word[..rest.len()].copy_from_slice(rest);
            self.u64(u64::from_le_bytes(word));
        }
    }

    /// Adds a string to the hash, prefixed by its length.
    pub fn str(&mut self, text: &str) {
        self.bytes(text.as_bytes());
    }

    /// Returns the hash of the input so far.
    pub fn value(&self) -> u128 {
        u128::from(self.high) << 64 | u128::from(self.low)
    }
}

/// Hashes a name with 64-bit FNV-1a, at compile time if the name is a constant.
pub const fn name_hash(name: &str) -> u64 {
    let bytes = name.as_bytes();
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    let mut index = 0;
    while index < bytes.len() {
        hash = (hash ^ bytes[index] as u64).wrapping_mul(0x0100_0000_01b3);
        index += 1;
    }
    hash
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(feed: impl FnOnce(&mut Digest)) -> u128 {
        let mut digest = Digest::new();
        feed(&mut digest);
        digest.value()
    }

    #[test]
    fn digest_depends_on_order_length_and_boundaries() {
        let all = [
            digest(|_| {}),
            digest(|d| d.u64(0)),
            digest(|d| d.bytes(b"")),
            digest(|d| d.bytes(b"ab")),
            digest(|d| d.bytes(b"ab\0")),
            digest(|d| d.bytes(b"abcdefgh")),
            digest(|d| d.bytes(b"abcdefghi")),
            digest(|d| (d.u64(1), d.u64(2)).0),
            digest(|d| (d.u64(2), d.u64(1)).0),
            digest(|d| (d.str("a"), d.str("b")).0),
        ];
        // An empty byte string hashes as its length, zero. This is the only intended collision.
        assert_eq!(all[1], all[2]);
        let mut distinct = all.to_vec();
        distinct.sort_unstable();
        distinct.dedup();
        assert_eq!(distinct.len(), all.len() - 1);
    }
}

//! Random numbers: seeded by the operating system in production, and keyed by seed, node and task in a simulation.

use std::{convert::Infallible, ops::Range};

/// A stateless random number generator that can be created wherever it is needed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rng;

impl rand::TryRng for Rng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok((next() >> 32) as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(next())
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        fill(bytes);
        Ok(())
    }
}

/// Returns 64 random bits.
pub fn next() -> u64 {
    #[cfg(feature = "simulation")]
    if let Some(process) = crate::simulation::current_process() {
        return crate::simulation::program_draw(process);
    }
    use rand::Rng as _;
    rand::rng().next_u64()
}

/// Returns a uniformly distributed number in the range. The relative bias is at most the range's size divided by 2^64.
///
/// # Panics
/// Panics if the range is empty.
pub fn range(range: Range<u64>) -> u64 {
    assert!(range.start < range.end, "cannot draw from the empty range {range:?}");
    let size = u128::from(range.end - range.start);
    range.start + ((u128::from(next()) * size) >> 64) as u64
}

/// Fills a buffer with random bytes.
pub fn fill(bytes: &mut [u8]) {
    for chunk in bytes.chunks_mut(8) {
        chunk.copy_from_slice(&next().to_le_bytes()[..chunk.len()]);
    }
}

/// Returns a random (version 4) UUID.
pub fn uuid() -> uuid::Uuid {
    let mut bytes = [0; 16];
    fill(&mut bytes);
    uuid::Builder::from_random_bytes(bytes).into_uuid()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_covers_both_ends_and_stays_within_bounds() {
        let mut seen = [false; 3];
        (0..1_000).for_each(|_| seen[(range(7..10) - 7) as usize] = true);
        assert_eq!(seen, [true; 3]);
    }

    #[test]
    fn uuid_is_version_four_and_unique() {
        assert_eq!(uuid().get_version_num(), 4);
        assert_ne!(uuid(), uuid());
    }
}

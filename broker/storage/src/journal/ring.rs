//! Pure. Which part of the journal's file a round may overwrite.
//!
//! Positions count all bytes since the file's creation, and wrap only when they become a place in the file. A round is
//! never split: if it does not fit before the end, it starts the next lap.

/// How much of the journal each segment may fill on average before they are synced. A round waits on the device behind those
/// syncs, for 50 ms if a dozen segments write a megabyte each.
const SEGMENT_BYTES_MAX: u64 = 256 << 10;

/// The used and the free space of the file.
#[derive(Debug)]
pub(super) struct Ring {
    size: u64,
    /// The position after the last round.
    written_to: u64,
    /// The position below which the segments of all entries are synced.
    retired_to: u64,
}

impl Ring {
    pub fn new(size: u64) -> Self {
        Self { size, written_to: 0, retired_to: 0 }
    }

    fn start_of(&self, length: u64) -> u64 {
        let fits_in_lap = self.written_to % self.size + length <= self.size;
        if fits_in_lap { self.written_to } else { self.written_to.next_multiple_of(self.size) }
    }

    /// Returns whether the next round may have this length. The limit on one round keeps an empty ring from being too
    /// small for it.
    pub fn has_room(&self, length: u64) -> bool {
        length <= self.size / 8 && self.start_of(length) + length - self.retired_to <= self.size
    }

    /// Returns the place in the file of a round for which there is room.
    pub fn take(&mut self, length: u64) -> u64 {
        let start = self.start_of(length);
        self.written_to = start + length;
        start % self.size
    }

    pub fn written_to(&self) -> u64 {
        self.written_to
    }

    /// Returns whether the `segments` with entries should be synced. The later that is, the more entries each sync covers.
    pub fn is_retirement_due(&self, segments: usize) -> bool {
        self.written_to - self.retired_to >= (self.size / 4 * 3).min(SEGMENT_BYTES_MAX * segments.max(1) as u64)
    }

    /// Returns how many of the `segments` with entries should be synced at a time.
    pub fn concurrent_syncs(&self, segments: usize) -> usize {
        let bytes_each = (self.written_to - self.retired_to) / segments.max(1) as u64;
        ((2 * SEGMENT_BYTES_MAX / bytes_each.max(1)) as usize).clamp(1, super::CONCURRENT_SYNCS_MAX)
    }

    /// Returns whether later rounds have replaced all below an earlier value of [`Self::written_to`]. That takes two laps,
    /// because one may leave the end of the file out.
    pub fn has_overwritten(&self, position: u64) -> bool {
        self.written_to - position >= 2 * self.size
    }

    /// Frees the space below an earlier value of [`Self::written_to`].
    pub fn retire(&mut self, position: u64) {
        self.retired_to = self.retired_to.max(position);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn few_segments_are_synced_earlier_and_fewer_at_a_time_than_many() {
        let mut ring = Ring::new(16 << 20);
        ring.take(3 << 20);
        assert_eq!([12, 1_000].map(|segments| ring.is_retirement_due(segments)), [true, false]);
        assert_eq!([1, 12, 1_000].map(|segments| ring.concurrent_syncs(segments)), [1, 2, 16]);
    }

    proptest! {
        /// A length of zero stands for a retirement.
        #[test]
        fn round_overwrites_no_unretired_one(lengths in prop::collection::vec(0..=8_u64, 0..300)) {
            let mut ring = Ring::new(64);
            let mut unretired: Vec<std::ops::Range<u64>> = Vec::new();
            for length in lengths {
                if length == 0 {
                    ring.retire(ring.written_to());
                    unretired.clear();
                } else if ring.has_room(length) {
                    let start = ring.take(length);
                    prop_assert!(start + length <= 64);
                    prop_assert!(unretired.iter().all(|old| old.end <= start || start + length <= old.start));
                    unretired.push(start..start + length);
                } else {
                    prop_assert!(ring.is_retirement_due(1), "{ring:?} would stay full");
                }
            }
        }
    }
}

//! Pure. The rules for a batch's base offset and leader epoch, which its CRC does not cover.

use protocol::{
    ids::{LeaderEpoch, Offset},
    record_batch::BatchHeader,
};

/// The constraints that the next batch of a segment must satisfy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchConstraints {
    /// The offset after the previous batch.
    pub offset: Offset,
    /// The segment's base offset.
    pub first: Offset,
    /// The base offset of the next segment, if any.
    pub next: Option<Offset>,
    /// The leader epoch of the previous batch.
    pub last_epoch: Option<LeaderEpoch>,
    /// Whether an offset gap may precede the batch.
    pub allow_gaps: bool,
}

impl BatchConstraints {
    /// Returns the constraints on the first batch of the segment at `base`, which the one at `next` follows.
    pub fn at_start(base: Offset, next: Option<Offset>, allow_gaps: bool) -> Self {
        Self { offset: base, first: base, next, last_epoch: None, allow_gaps }
    }
}

/// Checks a batch's offsets and leader epoch against `expected`, without verifying its CRC.
pub(super) fn validate_header(header: &BatchHeader, expected: &BatchConstraints) -> Result<(), String> {
    let BatchConstraints { offset, first, next, last_epoch, allow_gaps } = *expected;
    if header.base_offset != offset && !(allow_gaps && header.base_offset > offset) {
        return Err(format!("base offset is {}, expected {offset}", header.base_offset));
    }
    if let Some(next) = next.filter(|next| header.next_offset() > *next) {
        return Err(format!(
            "batch at offset {} overlaps the next segment, which starts at {next}",
            header.base_offset
        ));
    }
    if header.last_offset_delta < 0 || header.last_offset().0 - first.0 > i64::from(i32::MAX) {
        return Err(format!("last offset {} is out of range for segment base offset {first}", header.last_offset()));
    }
    // Kafka writes -1 for a batch without a leader epoch, and nothing lower.
    if header.leader_epoch.0 < -1 {
        return Err(format!("invalid leader epoch {}", header.leader_epoch));
    }
    if let Some(last) = last_epoch.filter(|last| header.leader_epoch < *last) {
        return Err(format!("leader epoch {} is lower than the previous epoch {last}", header.leader_epoch));
    }
    Ok(())
}

//! Pure. Batch validation during log recovery: offsets, leader epoch and CRC.

use protocol::{
    ids::{LeaderEpoch, Offset},
    record_batch::{BatchHeader, check_crc},
};

/// The constraints that the next batch of a segment must satisfy.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchConstraints {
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

/// Validates a batch's header and CRC. Returns the header, or the reason why the batch is invalid.
///
/// The CRC does not cover the base offset. If gaps are allowed, only the next segment, the gap index and
/// [`super::cross_checks`] can reveal a corrupt base offset.
pub(super) fn validate_batch(
    header: &BatchHeader,
    batch: &[u8],
    expected: &BatchConstraints,
) -> Result<BatchHeader, String> {
    validate_header(header, expected)?;
    check_crc(header, batch).map_err(|error| error.to_string())?;
    Ok(*header)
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

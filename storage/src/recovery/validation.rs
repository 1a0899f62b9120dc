//! Pure. Whether a batch that recovery finds is where it belongs and what was written.

use protocol::{
    ids::{LeaderEpoch, Offset},
    record_batch::{BatchHeader, check_crc},
};

/// What the next batch of a segment must be.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchConstraints {
    /// Where the batch before it ended.
    pub offset: Offset,
    /// The segment's first offset.
    pub first: Offset,
    /// Where the next segment begins, if there is one.
    pub next: Option<Offset>,
    /// The leader epoch of the batch before it.
    pub last_epoch: Option<LeaderEpoch>,
    /// Whether offsets may be missing before it.
    pub allow_gaps: bool,
}

/// Whether a batch continues its segment, or why not.
///
/// The offset of a batch is not under its CRC: where offsets may be missing, only the next segment and the gap index show that it is corrupt.
pub(super) fn validate_batch(
    header: &BatchHeader,
    batch: &[u8],
    expected: &BatchConstraints,
) -> Result<BatchHeader, String> {
    validate_header(header, expected)?;
    check_crc(header, batch).map_err(|error| error.to_string())?;
    Ok(*header)
}

/// Whether a batch would continue its segment by what its header says.
pub(super) fn validate_header(header: &BatchHeader, expected: &BatchConstraints) -> Result<(), String> {
    let BatchConstraints { offset, first, next, last_epoch, allow_gaps } = *expected;
    if header.base_offset != offset && !(allow_gaps && header.base_offset > offset) {
        return Err(format!("offset {} where {offset} was expected", header.base_offset));
    }
    if let Some(next) = next.filter(|next| header.next_offset() > *next) {
        return Err(format!("offset {} in a segment after which one begins at {next}", header.base_offset));
    }
    if header.last_offset_delta < 0 || header.last_offset().0 - first.0 > i64::from(i32::MAX) {
        return Err(format!("last offset {} in a segment that begins at {first}", header.last_offset()));
    }
    // Kafka writes -1 for a batch without a leader epoch, and nothing lower.
    if header.leader_epoch.0 < -1 {
        return Err(format!("leader epoch {}", header.leader_epoch));
    }
    if let Some(last) = last_epoch.filter(|last| header.leader_epoch < *last) {
        return Err(format!("leader epoch {} after {last}", header.leader_epoch));
    }
    Ok(())
}

//! Pure. Checksummed frames in an append-only file, and detection of torn writes and corruption.
//!
//! ```text
//! magic "gRft" | length u32 | crc32c u32 | durable u64 | payload        (little endian)
//!                             `-- of ----' `---------'   `-----' length bytes
//! ```
//! `durable` is the number of bytes of the file that were known to be synced when the frame was written. A power loss
//! can drop any part of the unsynced data, so an invalid frame may be followed by valid ones. That is a torn tail, and
//! truncating it loses no acknowledged write. If a later frame shows that the invalid bytes had been synced, the file
//! is corrupt and must not be truncated.

use protocol::record_batch::crc32c;

const MAGIC: [u8; 4] = *b"gRft";
const HEADER_BYTES: usize = 20;

/// The result of scanning a file for frames.
#[derive(Debug, PartialEq, Eq)]
pub struct FrameScan<'a> {
    /// The payloads of the frames before the first invalid one.
    pub payloads: Vec<&'a [u8]>,
    /// The total size of those frames in bytes.
    pub valid_bytes: usize,
    /// The state of the file after those frames.
    pub end: FileTail,
}

/// The state of a file after its last valid frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileTail {
    /// The file ends with a complete frame, or is empty.
    Intact,
    /// Invalid bytes follow, and no later frame shows that they were synced.
    Torn,
    /// Invalid bytes follow, and a later frame shows that they were synced.
    Corrupt,
}

/// Appends a frame. `durable_bytes` is the length of the file's prefix that is known to be synced.
///
/// # Panics
/// If the payload is 4 GiB or larger.
pub fn write(into: &mut Vec<u8>, durable_bytes: u64, payload: &[u8]) {
    let length = u32::try_from(payload.len()).expect("a frame is smaller than 4 GiB");
    into.extend_from_slice(&MAGIC);
    into.extend_from_slice(&length.to_le_bytes());
    let crc_at = into.len();
    into.extend_from_slice(&[0; 4]);
    into.extend_from_slice(&durable_bytes.to_le_bytes());
    into.extend_from_slice(payload);
    let crc = crc32c(&into[crc_at + 4..]);
    into[crc_at..crc_at + 4].copy_from_slice(&crc.to_le_bytes());
}

/// Splits a file into frames and classifies its tail.
pub fn scan(file: &[u8]) -> FrameScan<'_> {
    let mut payloads = Vec::new();
    let mut at = 0;
    while let Some((_, payload)) = parse_frame(&file[at..]) {
        payloads.push(payload);
        at += HEADER_BYTES + payload.len();
    }
    let end = if at == file.len() {
        FileTail::Intact
    } else if max_durable_bytes(&file[at..]) > at as u64 {
        FileTail::Corrupt
    } else {
        FileTail::Torn
    };
    FrameScan { payloads, valid_bytes: at, end }
}

/// Returns the length of a file's prefix that its frames, up to the first invalid one, show to be synced.
pub fn known_durable_bytes(mut file: &[u8]) -> usize {
    let mut known = 0;
    while let Some((durable, payload)) = parse_frame(file) {
        known = known.max(durable as usize);
        file = &file[HEADER_BYTES + payload.len()..];
    }
    known
}

/// Returns the payload and the total size of the frame at the start of `bytes`, if it is valid.
pub fn first(bytes: &[u8]) -> Option<(&[u8], usize)> {
    parse_frame(bytes).map(|(_, payload)| (payload, HEADER_BYTES + payload.len()))
}

/// Parses the frame at the start of `bytes`, and returns its `durable` field and its payload.
fn parse_frame(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (header, rest) = bytes.split_first_chunk::<HEADER_BYTES>()?;
    let word = |at: usize| u32::from_le_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]]);
    let payload = rest.get(..word(4) as usize)?;
    if header[..4] != MAGIC || crc32c(&bytes[12..HEADER_BYTES + payload.len()]) != word(8) {
        return None;
    }
    Some((u64::from(word(12)) | u64::from(word(16)) << 32, payload))
}

/// Returns the largest `durable` field of any valid frame after an invalid one.
fn max_durable_bytes(broken: &[u8]) -> u64 {
    let candidates = broken.windows(MAGIC.len()).enumerate().filter(|(_, window)| *window == MAGIC);
    candidates.filter_map(|(at, _)| parse_frame(&broken[at..])).map(|(durable, _)| durable).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Builds a file and returns the frames' positions. Unless `lazy` is set, each frame is synced before the next is
    /// written.
    fn file(payloads: &[Vec<u8>], lazy: bool) -> (Vec<u8>, Vec<usize>) {
        let mut bytes = Vec::new();
        let mut starts = Vec::new();
        for payload in payloads {
            let durable = if lazy { 0 } else { bytes.len() as u64 };
            starts.push(bytes.len());
            write(&mut bytes, durable, payload);
        }
        (bytes, starts)
    }

    fn payloads() -> impl Strategy<Value = Vec<Vec<u8>>> {
        proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..40), 1..8)
    }

    proptest! {
        #[test]
        fn scan_returns_written_payloads(payloads in payloads()) {
            let (bytes, _) = file(&payloads, false);
            let scan = scan(&bytes);
            prop_assert_eq!(scan.payloads, payloads.iter().map(Vec::as_slice).collect::<Vec<_>>());
            prop_assert_eq!((scan.valid_bytes, scan.end), (bytes.len(), FileTail::Intact));
        }

        #[test]
        fn scan_keeps_complete_frames_of_truncated_file(payloads in payloads(), at: prop::sample::Index) {
            let (bytes, starts) = file(&payloads, false);
            let cut = at.index(bytes.len());
            let scan = scan(&bytes[..cut]);
            let whole = starts.iter().skip(1).chain([&bytes.len()]).filter(|end| **end <= cut).count();
            prop_assert_eq!(scan.payloads.len(), whole);
            prop_assert_eq!(scan.end, if scan.valid_bytes == cut { FileTail::Intact } else { FileTail::Torn });
        }

        #[test]
        fn scan_stops_at_frame_with_flipped_bit(payloads in payloads(), at: prop::sample::Index, bit in 0..8u8, lazy: bool) {
            let (mut bytes, starts) = file(&payloads, lazy);
            let position = at.index(bytes.len());
            bytes[position] ^= 1 << bit;
            let broken = starts.iter().rposition(|start| *start <= position).unwrap();
            let scan = scan(&bytes);
            prop_assert_eq!(scan.payloads.len(), broken);
            // Corruption looks like a torn tail unless a later frame was written after the sync.
            let proven = !lazy && broken + 1 < payloads.len();
            prop_assert_eq!(scan.end, if proven { FileTail::Corrupt } else { FileTail::Torn });
        }
    }

    #[test]
    fn scan_reports_empty_file_as_intact() {
        assert_eq!(scan(&[]), FrameScan { payloads: vec![], valid_bytes: 0, end: FileTail::Intact });
    }

    #[test]
    fn scan_reports_trailing_zeroes_as_torn_tail() {
        let (mut bytes, _) = file(&[b"kept".to_vec()], false);
        let valid = bytes.len();
        bytes.extend_from_slice(&[0; 512]);
        assert_eq!(scan(&bytes), FrameScan { payloads: vec![b"kept"], valid_bytes: valid, end: FileTail::Torn });
    }
}

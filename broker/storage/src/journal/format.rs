//! Pure. The bytes of the journal, and the names of its tags.
//!
//! The file is a sequence of 4 KiB blocks. Each round starts a block and is padded with zeroes, so that a power loss which
//! tears it cannot damage an earlier one. All numbers are big-endian.
//!
//! | Part | Fields |
//! |---|---|
//! | Round | `GRJ1`, the CRC-32C of the rest (4 bytes), the length of the entries (4), the entries |
//! | Entry | The tag's id (16), the position in the segment (8), the offset after the batches (8), their length (4), the batches |
//!
//! A reader looks for a round in each block, and needs no order among them. A record cannot pass for a round of its own,
//! because its producer knows no tag.

use bytes::{Buf, BufMut};
use protocol::{ids::Offset, record_batch::crc32c};
use runtime::mutant;

/// The unit in which a device may tear a write.
pub const BLOCK_BYTES: usize = 4 << 10;
const MAGIC: [u8; 4] = *b"GRJ1";
/// The magic and the CRC.
const UNCHECKED_BYTES: usize = 8;
const ROUND_HEADER_BYTES: usize = UNCHECKED_BYTES + 4;
const ENTRY_HEADER_BYTES: usize = 36;
/// Also bounds what a reader checks for a block that only looks like the start of a round.
const ROUND_BYTES_MAX: usize = 2 << 20;
const TAG_SUFFIX: &str = ".journal";

/// The identity of one segment's entries. They count only while a file with the tag's name is beside that segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct JournalTag {
    /// A random number.
    pub id: u128,
    /// The base offset of the segment.
    pub segment: Offset,
}

impl JournalTag {
    /// Parses a file name.
    pub fn parse(name: &str) -> Option<Self> {
        let (segment, id) = name.strip_suffix(TAG_SUFFIX)?.split_once('-')?;
        Some(Self { id: u128::from_str_radix(id, 16).ok()?, segment: Offset(segment.parse().ok()?) })
    }

    pub(crate) fn name(self) -> String {
        format!("{}-{:032x}{TAG_SUFFIX}", self.segment, self.id)
    }
}

/// Whole batches that a log has appended to a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalEntry<'a> {
    /// The id of the segment's [`JournalTag`].
    pub tag_id: u128,
    /// Where the batches start in the segment.
    pub position: u64,
    /// The offset after the last batch.
    pub end_offset: Offset,
    /// The bytes of the batches.
    pub batches: &'a [u8],
}

/// A round that still takes entries.
pub(super) struct RoundBuilder(Vec<u8>);

impl Default for RoundBuilder {
    fn default() -> Self {
        Self(vec![0; ROUND_HEADER_BYTES])
    }
}

impl RoundBuilder {
    /// Returns the space that the round would take with this entry, or `None` if it would be too large.
    pub fn size_with(&self, entry: &JournalEntry<'_>) -> Option<u64> {
        let size = self.0.len() + ENTRY_HEADER_BYTES + entry.batches.len();
        (size <= ROUND_BYTES_MAX).then(|| size.next_multiple_of(BLOCK_BYTES) as u64)
    }

    pub fn push(&mut self, entry: &JournalEntry<'_>) {
        self.0.reserve(BLOCK_BYTES.saturating_sub(self.0.len()));
        self.0.put_u128(entry.tag_id);
        self.0.put_u64(entry.position);
        self.0.put_i64(entry.end_offset.0);
        self.0.put_u32(entry.batches.len() as u32);
        self.0.put_slice(entry.batches);
    }

    /// Returns the whole blocks of the round.
    #[mutant("rounds-share-blocks", round.len().next_multiple_of(BLOCK_BYTES) => round.len())]
    pub fn finish(self) -> Vec<u8> {
        let mut round = self.0;
        let length = (round.len() - ROUND_HEADER_BYTES) as u32;
        round[UNCHECKED_BYTES..ROUND_HEADER_BYTES].copy_from_slice(&length.to_be_bytes());
        let crc = crc32c(&round[UNCHECKED_BYTES..]);
        round[..MAGIC.len()].copy_from_slice(&MAGIC);
        round[MAGIC.len()..UNCHECKED_BYTES].copy_from_slice(&crc.to_be_bytes());
        round.resize(round.len().next_multiple_of(BLOCK_BYTES), 0);
        round
    }
}

/// Returns the entries of all intact rounds of a journal.
pub fn entries(journal: &[u8]) -> Vec<JournalEntry<'_>> {
    let mut found = Vec::new();
    let mut position = 0;
    while position < journal.len() {
        let mut round = intact_round(&journal[position..]).unwrap_or_default();
        position += (ROUND_HEADER_BYTES + round.len()).next_multiple_of(BLOCK_BYTES);
        found.extend(std::iter::from_fn(|| next_entry(&mut round)));
    }
    found
}

/// Returns the encoded entries of the round at the start of `bytes`, if there is an intact one.
fn intact_round(bytes: &[u8]) -> Option<&[u8]> {
    let mut header = bytes.strip_prefix(&MAGIC)?;
    let crc = header.try_get_u32().ok()?;
    let size = ROUND_HEADER_BYTES + header.try_get_u32().ok()? as usize;
    let round = bytes.get(..size).filter(|_| size <= ROUND_BYTES_MAX)?;
    (crc32c(&round[UNCHECKED_BYTES..]) == crc).then(|| &round[ROUND_HEADER_BYTES..])
}

fn next_entry<'a>(round: &mut &'a [u8]) -> Option<JournalEntry<'a>> {
    let tag_id = round.try_get_u128().ok()?;
    let position = round.try_get_u64().ok()?;
    let end_offset = Offset(round.try_get_i64().ok()?);
    let length = round.try_get_u32().ok()? as usize;
    let batches = round.split_off(..length)?;
    Some(JournalEntry { tag_id, position, end_offset, batches })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(batches: &[u8]) -> JournalEntry<'_> {
        JournalEntry { tag_id: 0xab, position: 2, end_offset: Offset(3), batches }
    }

    fn round_of(all: &[JournalEntry<'_>]) -> Vec<u8> {
        let mut round = RoundBuilder::default();
        all.iter().for_each(|entry| round.push(entry));
        round.finish()
    }

    /// A later version must replay what this one has left after a crash.
    #[test]
    fn round_and_tag_keep_their_format() {
        let checked =
            [&[0, 0, 0, 38][..], &0xab_u128.to_be_bytes(), &2_u64.to_be_bytes(), &3_i64.to_be_bytes(), b"\0\0\0\x02hi"]
                .concat();
        let mut expected = [&b"GRJ1"[..], &crc32c(&checked).to_be_bytes(), &checked].concat();
        expected.resize(4_096, 0);
        assert_eq!(round_of(&[entry(b"hi")]), expected);

        let tag = JournalTag { id: 0xab, segment: Offset(70) };
        assert_eq!(tag.name(), "70-000000000000000000000000000000ab.journal");
        assert_eq!(JournalTag::parse(&tag.name()), Some(tag));
    }

    #[test]
    fn damage_takes_only_the_round_that_it_hits() {
        let large = [7; 5_000];
        let rounds = [vec![entry(b"a"), entry(b"b")], vec![entry(&large)], vec![entry(b"c")]];
        let journal: Vec<u8> = rounds.iter().flat_map(|round| round_of(round)).collect();
        assert_eq!(entries(&journal), rounds.concat());

        for position in (BLOCK_BYTES..BLOCK_BYTES + 5_048).step_by(3) {
            let mut damaged = journal.clone();
            damaged[position] ^= 1;
            assert_eq!(entries(&damaged), [&rounds[0][..], &rounds[2]].concat(), "at {position}");
        }
        assert_eq!(entries(&journal[..2 * BLOCK_BYTES]), rounds[0]);
    }
}

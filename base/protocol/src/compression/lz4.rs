//! Pure. An LZ4 frame decoder that is as strict as Kafka's `Lz4BlockInputStream`.
//!
//! The frame decoder of `lz4_flex` accepts frames that a Java consumer cannot read (no end mark, linked blocks, the
//! legacy format), and zeroes up to 4 MiB regardless of the batch size. This module uses only its block decoder.

use super::CompressionError::{self, Corrupt, OverBudget};
use lz4_flex::block::{DecompressError, decompress_into};
use twox_hash::XxHash32;

const MAGIC: u32 = 0x184d_2204;
/// The frame flags for version 1 and independent blocks.
const REQUIRED_FLAGS: u8 = 0x60;
const BLOCK_CHECKSUMS: u8 = 0x10;
const CONTENT_SIZE: u8 = 0x08;
const CONTENT_CHECKSUM: u8 = 0x04;
/// The bit of a block's length field that marks the block as uncompressed.
const STORED: u32 = 1 << 31;

/// Decompresses the frame in `rest` into `out`, up to `budget` bytes. `out` must be empty, and no bytes may follow the
/// frame.
pub(super) fn decompress_frame(mut rest: &[u8], out: &mut Vec<u8>, budget: usize) -> Result<(), CompressionError> {
    require(take_u32(&mut rest)? == MAGIC)?;
    let [flags, block_size] = *rest.first_chunk().ok_or(Corrupt)?;
    require(flags & !(BLOCK_CHECKSUMS | CONTENT_SIZE | CONTENT_CHECKSUM) == REQUIRED_FLAGS)?;
    require(matches!(block_size, 0x40 | 0x50 | 0x60 | 0x70))?;
    let block_bytes_max = 1 << (8 + 2 * (block_size >> 4));
    let descriptor = take(&mut rest, if flags & CONTENT_SIZE == 0 { 2 } else { 10 })?;
    require(take(&mut rest, 1)? == [(XxHash32::oneshot(0, descriptor) >> 8) as u8])?;
    loop {
        let length = take_u32(&mut rest)?;
        let block = take(&mut rest, (length & !STORED) as usize)?;
        if block.is_empty() {
            require(length == 0)?;
            break;
        }
        require(block.len() <= block_bytes_max)?;
        require(flags & BLOCK_CHECKSUMS == 0 || take_u32(&mut rest)? == XxHash32::oneshot(0, block))?;
        if length & STORED == 0 {
            decompress_block(block, out, block_bytes_max)?;
        } else {
            out.extend_from_slice(block);
        }
        if out.len() > budget {
            return Err(OverBudget);
        }
    }
    require(flags & CONTENT_CHECKSUM == 0 || take_u32(&mut rest)? == XxHash32::oneshot(0, out))?;
    // The reference decoder treats a content size of 0 as unknown.
    let size = descriptor[2..].first_chunk().map_or(0, |size| u64::from_le_bytes(*size));
    require(rest.is_empty() && (size == 0 || size == out.len() as u64))
}

/// Decompresses one block. A block does not declare its decompressed size, so the output buffer grows until the block
/// fits.
fn decompress_block(block: &[u8], out: &mut Vec<u8>, bytes_max: usize) -> Result<(), CompressionError> {
    let start = out.len();
    let mut capacity = block.len();
    loop {
        capacity = (capacity * 16).min(bytes_max);
        out.resize(start + capacity, 0);
        match decompress_into(block, &mut out[start..]) {
            Ok(length) => {
                out.truncate(start + length);
                return Ok(());
            }
            Err(DecompressError::OutputTooSmall { .. }) if capacity < bytes_max => {}
            Err(_) => return Err(Corrupt),
        }
    }
}

fn take<'a>(rest: &mut &'a [u8], count: usize) -> Result<&'a [u8], CompressionError> {
    rest.split_off(..count).ok_or(Corrupt)
}

fn take_u32(rest: &mut &[u8]) -> Result<u32, CompressionError> {
    bytes::Buf::try_get_u32_le(rest).map_err(|_| Corrupt)
}

fn require(condition: bool) -> Result<(), CompressionError> {
    if condition { Ok(()) } else { Err(Corrupt) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
    use std::io::Write;

    fn frame(info: FrameInfo, content: &[u8]) -> Vec<u8> {
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(content).unwrap();
        encoder.finish().unwrap()
    }

    fn read(frame: &[u8], budget: usize) -> Result<Vec<u8>, CompressionError> {
        let mut out = Vec::new();
        decompress_frame(frame, &mut out, budget).map(|()| out)
    }

    #[test]
    fn decoder_accepts_all_checksum_and_size_options() {
        for content in [b"stored".to_vec(), vec![0; 200_000]] {
            for options in 0..16 {
                let info = FrameInfo::new()
                    .block_checksums(options & 1 != 0)
                    .content_checksum(options & 2 != 0)
                    .content_size((options & 4 != 0).then_some(content.len() as u64))
                    .block_size(if options & 8 == 0 { BlockSize::Max64KB } else { BlockSize::Max4MB });
                let frame = frame(info, &content);
                assert_eq!(read(&frame, content.len()).as_ref(), Ok(&content), "{options}");
                assert_eq!(read(&frame, content.len() - 1), Err(OverBudget), "{options}");
            }
        }
    }

    #[test]
    fn decoder_rejects_frames_that_java_cannot_read() {
        let valid = frame(FrameInfo::new(), &[7; 100]);
        (0..valid.len()).for_each(|length| assert_eq!(read(&valid[..length], 100), Err(Corrupt), "{length}"));
        assert_eq!(read(&valid.repeat(2), 200), Err(Corrupt));
        assert_eq!(read(&frame(FrameInfo::new().block_mode(BlockMode::Linked), &[7; 100]), 100), Err(Corrupt));
    }
}

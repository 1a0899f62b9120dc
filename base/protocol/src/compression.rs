//! Pure. Compression codecs for record batches, in the framing that Kafka uses for each. Decompression is bounded by a
//! byte budget.
//!
//! The budget is checked against the actual output; sizes declared in the input are not trusted. Snappy is written and
//! read in the xerial framing of snappy-java. Raw snappy blocks, which other clients send, are also accepted. Source:
//! Kafka's `CompressionType.java`.

mod lz4;

use std::cell::Cell;
use std::io::{self, Read, Write};
use zstd::zstd_safe::{DCtx, ResetDirective};

/// The size in bytes of the largest buffer or zstd context that a thread keeps for reuse.
const REUSED_BYTES_MAX: usize = 4 << 20;

thread_local! {
    static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
    static ZSTD_CONTEXT: Cell<Option<DCtx<'static>>> = const { Cell::new(None) };
}

/// The compression codec of a record batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// Gzip, RFC 1952.
    Gzip,
    /// Snappy, in the xerial block framing.
    Snappy,
    /// LZ4, in the LZ4 frame format.
    Lz4,
    /// Zstandard (KIP-110).
    Zstd,
}

/// The reason that decompression failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompressionError {
    /// The input is not valid for the codec.
    #[error("the compressed bytes are corrupt")]
    Corrupt,
    /// The decompressed size exceeds the budget.
    #[error("the decompressed bytes exceed the budget")]
    OverBudget,
}

impl Compression {
    /// All codecs, ordered by code.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// Returns the codec for the three compression bits of the batch attributes, or `None` for a code of 5 or above.
    pub const fn from_code(code: u8) -> Option<Self> {
        match code {
            0 => Some(Self::None),
            1 => Some(Self::Gzip),
            2 => Some(Self::Snappy),
            3 => Some(Self::Lz4),
            4 => Some(Self::Zstd),
            _ => None,
        }
    }

    /// Returns the codec's id in the three compression bits of the batch attributes.
    pub const fn code(self) -> u8 {
        match self {
            Self::None => 0,
            Self::Gzip => 1,
            Self::Snappy => 2,
            Self::Lz4 => 3,
            Self::Zstd => 4,
        }
    }

    /// Returns the codec's name as used in `compression.type`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// Returns whether `level` is above the codec's default. The highest levels can take a thousand times as long.
    pub fn is_high_level(self, level: i32) -> bool {
        match self {
            Self::None | Self::Snappy | Self::Lz4 => false,
            Self::Gzip => i64::from(level) > i64::from(flate2::Compression::default().level()),
            Self::Zstd => level > zstd::DEFAULT_COMPRESSION_LEVEL,
        }
    }

    /// Returns the codec for a `compression.type` value, or `None` if the name is unknown.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|codec| codec.name() == name)
    }
}

/// Compresses `bytes` at the codec's default level.
pub fn compress(codec: Compression, bytes: &[u8]) -> Vec<u8> {
    compress_at(codec, None, bytes)
}

/// Like [`compress`], with a compression level: 1 to 9 for gzip, any level for zstd. Other codecs ignore the level.
pub fn compress_at(codec: Compression, level: Option<i32>, bytes: &[u8]) -> Vec<u8> {
    const MEMORY: &str = "compression into memory cannot fail";
    match codec {
        Compression::None => bytes.to_vec(),
        Compression::Gzip => {
            let level = level.and_then(|level| u32::try_from(level).ok()).filter(|level| (1..=9).contains(level));
            let gzip = level.map_or(flate2::Compression::default(), flate2::Compression::new);
            let mut out = flate2::write::GzEncoder::new(Vec::new(), gzip);
            out.write_all(bytes).expect(MEMORY);
            out.finish().expect(MEMORY)
        }
        Compression::Snappy => xerial_compress(bytes),
        Compression::Lz4 => {
            // Matches Kafka's `Lz4BlockOutputStream`: independent blocks of 64 KiB, no checksums.
            let info = lz4_flex::frame::FrameInfo::new()
                .block_size(lz4_flex::frame::BlockSize::Max64KB)
                .block_mode(lz4_flex::frame::BlockMode::Independent);
            let mut out = lz4_flex::frame::FrameEncoder::with_frame_info(info, Vec::new());
            out.write_all(bytes).expect(MEMORY);
            out.finish().expect(MEMORY)
        }
        // A stream of unknown size would get the level's largest tables: hundreds of MiB at level 22.
        Compression::Zstd => {
            zstd::bulk::compress(bytes, level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL)).expect(MEMORY)
        }
    }
}

/// Decompresses `bytes` into at most `budget` bytes.
///
/// # Errors
/// `Corrupt` if the input is not valid for the codec; `OverBudget` as soon as the output exceeds `budget` bytes.
pub fn decompress(codec: Compression, bytes: &[u8], budget: usize) -> Result<Vec<u8>, CompressionError> {
    let mut out = Vec::new();
    decompress_into(codec, bytes, &mut out, budget).map(|()| out)
}

/// Like [`decompress`], for produce validation: passes a reused thread-local buffer to `inspect`, and accepts only
/// framings that every client can read.
pub(crate) fn with_decompressed<T>(
    codec: Compression,
    bytes: &[u8],
    budget: usize,
    inspect: impl FnOnce(&[u8]) -> T,
) -> Result<T, CompressionError> {
    let mut buffer = BUFFER.take();
    let result = match codec {
        Compression::Lz4 => lz4::decompress_frame(bytes, &mut buffer, budget),
        _ => decompress_into(codec, bytes, &mut buffer, budget),
    };
    let result = result.map(|()| inspect(&buffer));
    if buffer.capacity() <= REUSED_BYTES_MAX {
        buffer.clear();
        BUFFER.set(buffer);
    }
    result
}

fn decompress_into(codec: Compression, bytes: &[u8], out: &mut Vec<u8>, budget: usize) -> Result<(), CompressionError> {
    match codec {
        Compression::None if bytes.len() > budget => Err(CompressionError::OverBudget),
        Compression::None => {
            out.extend_from_slice(bytes);
            Ok(())
        }
        Compression::Gzip => read_within(flate2::bufread::MultiGzDecoder::new(bytes), out, budget),
        Compression::Snappy if bytes.starts_with(XERIAL_MAGIC) => xerial_decompress(bytes, out, budget),
        Compression::Snappy => snappy_block(bytes, out, budget),
        Compression::Lz4 => read_within(lz4_flex::frame::FrameDecoder::new(bytes), out, budget),
        Compression::Zstd => {
            let mut context = ZSTD_CONTEXT.take().unwrap_or_default();
            let result = read_within(zstd::stream::read::Decoder::with_context(bytes, &mut context), out, budget);
            if context.sizeof() <= REUSED_BYTES_MAX && context.reset(ResetDirective::SessionOnly).is_ok() {
                ZSTD_CONTEXT.set(Some(context));
            }
            result
        }
    }
}

/// Reads to the end of the stream, but at most one byte past the budget.
fn read_within(reader: impl Read, out: &mut Vec<u8>, budget: usize) -> Result<(), CompressionError> {
    let limit = (budget as u64).saturating_add(1);
    let result: io::Result<usize> = reader.take(limit).read_to_end(out);
    if out.len() > budget {
        return Err(CompressionError::OverBudget);
    }
    match result {
        Ok(0) => Err(CompressionError::Corrupt),
        Ok(_) => Ok(()),
        Err(_) => Err(CompressionError::Corrupt),
    }
}

const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\x00";
/// The xerial stream header: the magic, the version (1) and the minimum compatible version (1).
const XERIAL_HEADER: &[u8; 16] = b"\x82SNAPPY\x00\x00\x00\x00\x01\x00\x00\x00\x01";
/// The block size of Java's `SnappyOutputStream`.
const XERIAL_BLOCK_BYTES: usize = 32 * 1024;
/// An upper bound on the expansion ratio of a snappy block: a three-byte element copies at most 64 bytes.
const SNAPPY_GROWTH_MAX: usize = 64;

fn xerial_compress(bytes: &[u8]) -> Vec<u8> {
    let mut out = XERIAL_HEADER.to_vec();
    let mut encoder = snap::raw::Encoder::new();
    for block in bytes.chunks(XERIAL_BLOCK_BYTES) {
        let compressed = encoder.compress_vec(block).expect("a 32 KiB block is within snappy's size limit");
        out.extend_from_slice(&(compressed.len() as u32).to_be_bytes());
        out.extend_from_slice(&compressed);
    }
    out
}

fn xerial_decompress(bytes: &[u8], out: &mut Vec<u8>, budget: usize) -> Result<(), CompressionError> {
    let mut rest = bytes;
    while !rest.is_empty() {
        // The input may be several concatenated streams, each with a header.
        if rest.starts_with(XERIAL_MAGIC) {
            rest = rest.get(XERIAL_HEADER.len()..).ok_or(CompressionError::Corrupt)?;
            continue;
        }
        let (length, tail) = rest.split_first_chunk::<4>().ok_or(CompressionError::Corrupt)?;
        let length = u32::from_be_bytes(*length) as usize;
        let (block, tail) = tail.split_at_checked(length).ok_or(CompressionError::Corrupt)?;
        snappy_block(block, out, budget)?;
        rest = tail;
    }
    Ok(())
}

/// Decompresses one raw snappy block and appends it to `out`, which must not grow past `budget`.
fn snappy_block(block: &[u8], out: &mut Vec<u8>, budget: usize) -> Result<(), CompressionError> {
    let declared = snap::raw::decompress_len(block).map_err(|_| CompressionError::Corrupt)?;
    if declared > block.len().saturating_mul(SNAPPY_GROWTH_MAX) {
        return Err(CompressionError::Corrupt);
    }
    let start = out.len();
    if declared > budget.saturating_sub(start) {
        return Err(CompressionError::OverBudget);
    }
    out.resize(start + declared, 0);
    let written = snap::raw::Decoder::new().decompress(block, &mut out[start..]);
    written.map(|length| out.truncate(start + length)).map_err(|_| CompressionError::Corrupt)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const CODECS: [Compression; 4] = [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

    #[test]
    fn codec_names_and_codes_round_trip() {
        for codec in Compression::ALL {
            assert_eq!(Compression::from_code(codec.code()), Some(codec));
            assert_eq!(Compression::from_name(codec.name()), Some(codec));
        }
        assert_eq!(Compression::from_code(5), None);
        assert_eq!(Compression::from_name("brotli"), None);
    }

    #[test]
    fn decompression_bomb_stops_at_budget() {
        let zeroes = vec![0; 8 << 20];
        for codec in Compression::ALL {
            let compressed = compress(codec, &zeroes);
            assert_eq!(decompress(codec, &compressed, 1 << 20), Err(CompressionError::OverBudget), "{codec:?}");
            assert_eq!(
                decompress(codec, &compressed, zeroes.len()).map(|out| out.len()),
                Ok(zeroes.len()),
                "{codec:?}"
            );
        }
    }

    #[test]
    fn decompress_rejects_truncated_or_empty_input() {
        let text = b"one record, two records, three records, four".repeat(100);
        for codec in CODECS {
            let compressed = compress(codec, &text);
            let truncated = &compressed[..compressed.len() - 5];
            assert_eq!(decompress(codec, truncated, 1 << 20), Err(CompressionError::Corrupt), "{codec:?}");
            assert_eq!(decompress(codec, &[], 1 << 20), Err(CompressionError::Corrupt), "{codec:?}");
        }
    }

    #[test]
    fn zstd_sizes_its_window_for_the_input_at_highest_level() {
        let compressed = compress_at(Compression::Zstd, Some(22), b"a small batch");
        let mut decoder = zstd::stream::read::Decoder::new(&compressed[..]).unwrap();
        decoder.window_log_max(10).unwrap();
        assert_eq!(io::read_to_string(decoder).unwrap(), "a small batch");
    }

    #[test]
    fn snappy_accepts_raw_block() {
        let text = b"librdkafka and kafka-go send these ".repeat(10);
        let compressed = snap::raw::Encoder::new().compress_vec(&text).unwrap();
        assert_eq!(decompress(Compression::Snappy, &compressed, 1 << 20), Ok(text));
    }

    #[test]
    fn snappy_rejects_implausible_declared_length() {
        let four_gigabytes = [0xff, 0xff, 0xff, 0xff, 0x0f, 0x00];
        let rejected = decompress(Compression::Snappy, &four_gigabytes, usize::MAX);
        assert_eq!(rejected, Err(CompressionError::Corrupt));
    }

    proptest! {
        #[test]
        fn compression_round_trips_within_exact_budget(bytes in proptest::collection::vec(any::<u8>(), 1..5_000), times in 1usize..30) {
            let bytes = bytes.repeat(times);
            for codec in Compression::ALL {
                let compressed = compress(codec, &bytes);
                prop_assert_eq!(decompress(codec, &compressed, bytes.len()), Ok(bytes.clone()), "{:?}", codec);
                prop_assert_eq!(decompress(codec, &compressed, bytes.len() - 1), Err(CompressionError::OverBudget));
            }
        }

        #[test]
        fn decompress_never_panics_on_random_input(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            for codec in Compression::ALL {
                let _ = decompress(codec, &bytes, 10_000);
            }
        }
    }
}

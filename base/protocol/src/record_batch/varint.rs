//! Pure. Variable-length integers: seven bits per byte, least significant first, with zigzag encoding for signed values
//! (Kafka's `ByteUtils.java`).
//!
//! Decoding reads at most five bytes for a 32-bit value and ten for a 64-bit value, and rejects values that overflow
//! the type.

use bytes::BufMut;

/// Reads an unsigned varint and advances `bytes`. Returns `None` if it is truncated or exceeds 32 bits.
#[inline]
pub fn take_unsigned(bytes: &mut &[u8]) -> Option<u32> {
    let value = take(bytes, 5)?;
    u32::try_from(value).ok()
}

/// Reads a zigzag varint and advances `bytes`. Returns `None` if it is truncated or exceeds 32 bits.
#[inline]
pub fn take_i32(bytes: &mut &[u8]) -> Option<i32> {
    let zigzag = take_unsigned(bytes)?;
    Some((zigzag >> 1) as i32 ^ -((zigzag & 1) as i32))
}

/// Reads a zigzag varlong and advances `bytes`. Returns `None` if it is truncated or exceeds 64 bits.
#[inline]
pub fn take_i64(bytes: &mut &[u8]) -> Option<i64> {
    let zigzag = take(bytes, 10)?;
    Some((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
}

#[inline]
fn take(bytes: &mut &[u8], bytes_max: usize) -> Option<u64> {
    let mut value = 0u64;
    for at in 0..bytes_max {
        let byte = *bytes.get(at)?;
        let bits = u64::from(byte & 0x7f);
        let shift = 7 * at as u32;
        if shift == 63 && bits > 1 {
            return None;
        }
        value |= bits << shift;
        if byte < 0x80 {
            *bytes = &bytes[at + 1..];
            return Some(value);
        }
    }
    None
}

/// Appends a 32-bit value as an unsigned varint.
pub fn put_unsigned(out: &mut impl BufMut, value: u32) {
    put(out, u64::from(value));
}

/// Appends a 32-bit value as a zigzag varint.
pub fn put_i32(out: &mut impl BufMut, value: i32) {
    put(out, u64::from(((value << 1) ^ (value >> 31)) as u32));
}

/// Appends a 64-bit value as a zigzag varlong.
pub fn put_i64(out: &mut impl BufMut, value: i64) {
    put(out, ((value << 1) ^ (value >> 63)) as u64);
}

fn put(out: &mut impl BufMut, mut value: u64) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

/// Returns the number of bytes that [`put_unsigned`] appends for `value`.
pub fn unsigned_len(value: u32) -> usize {
    (38 - value.leading_zeros().min(31)) as usize / 7
}

/// Returns the number of bytes that [`put_i32`] appends for `value`.
pub fn i32_len(value: i32) -> usize {
    unsigned_len(((value << 1) ^ (value >> 31)) as u32)
}

/// Returns the number of bytes that [`put_i64`] appends for `value`.
pub fn i64_len(value: i64) -> usize {
    let zigzag = ((value << 1) ^ (value >> 63)) as u64;
    (70 - zigzag.leading_zeros().min(63)) as usize / 7
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn varint_decoding_rejects_overflow_and_truncation() {
        assert_eq!(take_unsigned(&mut &[0xff, 0xff, 0xff, 0xff, 0x0f][..]), Some(u32::MAX));
        assert_eq!(take_unsigned(&mut &[0xff, 0xff, 0xff, 0xff, 0x1f][..]), None);
        assert_eq!(take_unsigned(&mut &[0x80, 0x80, 0x80, 0x80, 0x80, 0x00][..]), None);
        assert_eq!(take_i64(&mut &[0xff; 10][..]), None);
        assert_eq!(take_i32(&mut &[0x80][..]), None);
        assert_eq!(take_i32(&mut &[][..]), None);
    }

    proptest! {
        #[test]
        fn varint_round_trips_with_predicted_length(narrow: i32, wide: i64, unsigned: u32) {
            let mut out = Vec::new();
            put_i32(&mut out, narrow);
            prop_assert_eq!(out.len(), i32_len(narrow));
            put_i64(&mut out, wide);
            prop_assert_eq!(out.len(), i32_len(narrow) + i64_len(wide));
            put_unsigned(&mut out, unsigned);
            prop_assert_eq!(out.len(), i32_len(narrow) + i64_len(wide) + unsigned_len(unsigned));
            let mut rest = &out[..];
            prop_assert_eq!(take_i32(&mut rest), Some(narrow));
            prop_assert_eq!(take_i64(&mut rest), Some(wide));
            prop_assert_eq!(take_unsigned(&mut rest), Some(unsigned));
            prop_assert!(rest.is_empty());
        }

        #[test]
        fn varint_length_is_correct_for_small_values(unsigned in 0u32..70_000, wide in -70_000i64..70_000) {
            let mut out = Vec::new();
            put_unsigned(&mut out, unsigned);
            prop_assert_eq!(out.len(), unsigned_len(unsigned));
            out.clear();
            put_i64(&mut out, wide);
            prop_assert_eq!(out.len(), i64_len(wide));
        }
    }
}

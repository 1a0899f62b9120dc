//! Pure. Compact encodings and tagged fields (KIP-482), for messages with hand-written codecs.

use crate::messages::{ByteBuf, ByteBufMut};
use crate::record_batch::varint;
use anyhow::{Context, bail};
use bytes::Bytes;

pub fn put_count(buf: &mut impl ByteBufMut, count: usize) {
    varint::put_unsigned(buf, count as u32 + 1);
}

pub fn put_bytes(buf: &mut impl ByteBufMut, bytes: &[u8]) {
    put_count(buf, bytes.len());
    buf.put_slice(bytes);
}

pub fn put_string(buf: &mut impl ByteBufMut, text: &str) {
    put_bytes(buf, text.as_bytes());
}

/// Writes an empty tagged field section.
pub fn end_of_struct(buf: &mut impl ByteBufMut) {
    buf.put_u8(0);
}

pub fn unsigned_size(value: usize) -> usize {
    varint::unsigned_len(value as u32)
}

pub fn string_size(text: &str) -> usize {
    unsigned_size(text.len() + 1) + text.len()
}

fn take_unsigned(buf: &mut impl ByteBuf) -> anyhow::Result<u32> {
    let mut digits = [0; 5];
    for at in 0..digits.len() {
        digits[at] = buf.try_get_u8()?;
        if digits[at] < 0x80 {
            return varint::take_unsigned(&mut &digits[..=at]).context("varint exceeds 32 bits");
        }
    }
    bail!("varint exceeds 32 bits")
}

pub fn take_count(buf: &mut impl ByteBuf) -> anyhow::Result<usize> {
    let count = take_unsigned(buf)?.checked_sub(1).context("non-nullable field is null")?;
    Ok(count as usize)
}

pub fn take_bytes(buf: &mut impl ByteBuf) -> anyhow::Result<Bytes> {
    let length = take_count(buf)?;
    Ok(buf.try_get_bytes(length)?)
}

pub fn take_string(buf: &mut impl ByteBuf) -> anyhow::Result<String> {
    Ok(String::from_utf8(take_bytes(buf)?.to_vec())?)
}

pub fn skip_tagged_fields(buf: &mut impl ByteBuf) -> anyhow::Result<()> {
    for _ in 0..take_unsigned(buf)? {
        take_unsigned(buf)?;
        let length = take_unsigned(buf)?;
        buf.try_get_bytes(length as usize)?;
    }
    Ok(())
}

/// Writes the tagged field section of a struct whose only tagged field is an optional `u64` with tag 0.
pub fn put_tagged_u64(buf: &mut impl ByteBufMut, value: Option<u64>) {
    let Some(value) = value else { return end_of_struct(buf) };
    let (count, tag, length) = (1, 0, 8);
    buf.put_slice(&[count, tag, length]);
    buf.put_u64(value);
}

pub fn tagged_u64_size(is_present: bool) -> usize {
    if is_present { 11 } else { 1 }
}

pub fn take_tagged_u64(buf: &mut impl ByteBuf) -> anyhow::Result<Option<u64>> {
    let mut value = None;
    for _ in 0..take_unsigned(buf)? {
        let (tag, length) = (take_unsigned(buf)?, take_unsigned(buf)?);
        let field = buf.try_get_bytes(length as usize)?;
        if tag == 0 {
            value = Some(u64::from_be_bytes(field[..].try_into()?));
        }
    }
    Ok(value)
}

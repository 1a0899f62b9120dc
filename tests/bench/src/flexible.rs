//! The encoding of flexible versions: a length is a varint that is one more than the count, and the header and each
//! structure end with their tagged fields, of which these messages have none.

use crate::{
    batch,
    wire::{self, Decode},
};
use anyhow::{Result, ensure};
use bytes::{Buf, BufMut};

/// The length of a null string or array.
pub const NULL: u8 = 0;
pub const NO_TAGS: u8 = 0;
pub const UUID_BYTES: usize = 16;

/// Returns a member id like those that Kafka's clients generate: a UUID in base64.
pub fn member_id(number: usize) -> String {
    format!("{number:021}A")
}

/// Writes the length of an array or of a field of bytes.
pub fn put_count(body: &mut Vec<u8>, count: usize) {
    batch::put_unsigned_varint(body, count as u64 + 1);
}

/// Writes a string with its length.
pub fn put_text(body: &mut Vec<u8>, text: &str) {
    put_count(body, text.len());
    body.put_slice(text.as_bytes());
}

/// Reads a length. Null counts as empty.
pub fn get_count(response: &mut &[u8]) -> Result<usize> {
    Ok(batch::get_unsigned_varint(response)?.saturating_sub(1) as usize)
}

/// Reads a string or a field of bytes with its length.
pub fn get_bytes<'a>(response: &mut &'a [u8]) -> Result<&'a [u8]> {
    let length = get_count(response)?;
    response.get_slice(length)
}

/// Calls `read` for the fields of each structure in an array.
pub fn get_each(response: &mut &[u8], mut read: impl FnMut(&mut &[u8]) -> Result<()>) -> Result<()> {
    for _ in 0..get_count(response)? {
        read(response)?;
        ensure!(response.try_get_u8()? == NO_TAGS, "the response has a tagged field");
    }
    Ok(())
}

/// Reads an error code and its message, and fails unless the code is zero.
pub fn check_error(response: &mut &[u8]) -> Result<()> {
    let code = response.try_get_i16()?;
    let message = get_bytes(response)?;
    ensure!(code == 0, "the broker returned error code {code}: {}", String::from_utf8_lossy(message));
    Ok(())
}

/// Returns the frame of a request, with the tags of its header and of its body.
pub fn request(api: wire::Api, put_fields: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    wire::request(api, |body| {
        body.put_u8(NO_TAGS);
        put_fields(body);
        body.put_u8(NO_TAGS);
    })
}

/// Skips the tags of the header, and `throttle_time_ms`.
pub fn fields(mut response: &[u8]) -> Result<&[u8]> {
    response.get_slice(5)?;
    Ok(response)
}

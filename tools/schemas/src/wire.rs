//! Pure. Confluent's wire format: a zero byte, the schema id in four big-endian bytes, and the payload. Avro and the
//! message indexes of Protobuf share the zigzag varint.

use prost_reflect::prost::encoding::{decode_varint, encode_varint};

use crate::error::{Failure, Result, fail};

const MAGIC: u8 = 0;

/// The schema id of a key or value, if it starts like Confluent's wire format.
pub fn schema_id(record: &[u8]) -> Option<i32> {
    split(record).map(|(id, _)| id)
}

fn split(record: &[u8]) -> Option<(i32, &[u8])> {
    let (id, payload) = record.strip_prefix(&[MAGIC])?.split_first_chunk()?;
    Some((i32::from_be_bytes(*id), payload))
}

pub(crate) fn header(id: i32) -> Vec<u8> {
    [MAGIC].into_iter().chain(id.to_be_bytes()).collect()
}

pub(crate) fn payload(record: &[u8]) -> Result<&[u8]> {
    let Some((_, payload)) = split(record) else { fail!("the record does not start with a zero byte and a schema id") };
    Ok(payload)
}

pub(crate) fn put_long(number: i64, output: &mut Vec<u8>) {
    encode_varint(((number << 1) ^ (number >> 63)) as u64, output);
}

pub(crate) fn put_count(count: usize, output: &mut Vec<u8>) {
    put_long(count as i64, output);
}

pub(crate) fn take_varint(input: &mut &[u8]) -> Result<u64> {
    decode_varint(input).map_err(|_| Failure::new("the record ends early or has an invalid number"))
}

pub(crate) fn take_long(input: &mut &[u8]) -> Result<i64> {
    take_varint(input).map(|zigzag| (zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
}

pub(crate) fn take_count(input: &mut &[u8]) -> Result<usize> {
    let count = take_long(input)?;
    usize::try_from(count).map_err(|_| Failure::new(format!("{count} is not a valid length or index")))
}

pub(crate) fn take<'a>(input: &mut &'a [u8], length: usize) -> Result<&'a [u8]> {
    input.split_off(..length).ok_or_else(|| Failure::new("the record ends early"))
}

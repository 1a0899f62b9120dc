//! Pure. Reads and writes Kafka's primitive types in the records of coordinators. The reader treats its input as
//! untrusted: each of its methods fails if the value is truncated or malformed.

use crate::ids::{PartitionIndex, TopicId};
use bytes::{BufMut, Bytes, BytesMut};
use collections::{SortedMap, SortedSet};
use uuid::Uuid;

/// The reason why a record cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The key or value is truncated.
    #[error("the record is truncated")]
    TooShort,
    /// A field has an invalid length or encoding.
    #[error("the record is malformed")]
    Malformed,
    /// The key version is unknown: a newer Kafka version or another kind of coordinator wrote the record.
    #[error("unknown record key version {0}")]
    UnknownKey(i16),
    /// The value version is unknown: a newer Kafka version wrote the record.
    #[error("unknown record value version {0}")]
    UnknownValue(i16),
}

/// Reads primitive types in the flexible or the non-flexible encoding.
pub struct RecordReader<'a> {
    rest: &'a [u8],
    /// Whether lengths are varints of the length plus one, and structs end with tagged fields (KIP-482).
    pub flexible: bool,
}

impl<'a> RecordReader<'a> {
    /// Creates a reader in the non-flexible encoding.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, flexible: false }
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8], RecordError> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or(RecordError::TooShort)?;
        self.rest = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], RecordError> {
        Ok(self.take(N)?.try_into().expect("the slice has exactly N bytes"))
    }

    /// Reads an `INT8`.
    pub fn i8(&mut self) -> Result<i8, RecordError> {
        self.array().map(i8::from_be_bytes)
    }

    /// Reads an `INT16`.
    pub fn i16(&mut self) -> Result<i16, RecordError> {
        self.array().map(i16::from_be_bytes)
    }

    /// Reads an `INT32`.
    pub fn i32(&mut self) -> Result<i32, RecordError> {
        self.array().map(i32::from_be_bytes)
    }

    /// Reads an `INT64`.
    pub fn i64(&mut self) -> Result<i64, RecordError> {
        self.array().map(i64::from_be_bytes)
    }

    fn varint(&mut self) -> Result<usize, RecordError> {
        let mut value = 0_u32;
        for shift in (0..35).step_by(7) {
            let [byte] = self.array()?;
            let bits = u32::from(byte & 0x7f);
            value |= bits.checked_shl(shift).filter(|moved| moved >> shift == bits).ok_or(RecordError::Malformed)?;
            if byte & 0x80 == 0 {
                return Ok(value as usize);
            }
        }
        Err(RecordError::Malformed)
    }

    /// Reads a length; `None` means null.
    fn length(&mut self, short: bool) -> Result<Option<usize>, RecordError> {
        if self.flexible {
            return Ok(self.varint()?.checked_sub(1));
        }
        let length = if short { i32::from(self.i16()?) } else { self.i32()? };
        match length {
            -1 => Ok(None),
            length => usize::try_from(length).map(Some).map_err(|_| RecordError::Malformed),
        }
    }

    /// Reads a UTF-8 string that may be null.
    pub fn nullable_string(&mut self) -> Result<Option<&'a str>, RecordError> {
        let Some(length) = self.length(true)? else { return Ok(None) };
        str::from_utf8(self.take(length)?).map(Some).map_err(|_| RecordError::Malformed)
    }

    /// Reads a UTF-8 string.
    pub fn string(&mut self) -> Result<&'a str, RecordError> {
        self.nullable_string()?.ok_or(RecordError::Malformed)
    }

    /// Copies a byte string that may be null.
    pub fn nullable_bytes(&mut self) -> Result<Option<Bytes>, RecordError> {
        let Some(length) = self.length(false)? else { return Ok(None) };
        Ok(Some(Bytes::copy_from_slice(self.take(length)?)))
    }

    /// Copies a byte string.
    pub fn bytes(&mut self) -> Result<Bytes, RecordError> {
        self.nullable_bytes()?.ok_or(RecordError::Malformed)
    }

    /// Reads a `UUID`.
    pub fn uuid(&mut self) -> Result<Uuid, RecordError> {
        self.array().map(Uuid::from_bytes)
    }

    /// Reads an array. Each element must take at least one byte, which bounds the accepted length.
    pub fn list<T>(&mut self, element: impl FnMut(&mut Self) -> Result<T, RecordError>) -> Result<Vec<T>, RecordError> {
        self.nullable_list(element)?.ok_or(RecordError::Malformed)
    }

    /// Like [`Self::list`], for an array that may be null.
    pub fn nullable_list<T>(
        &mut self,
        mut element: impl FnMut(&mut Self) -> Result<T, RecordError>,
    ) -> Result<Option<Vec<T>>, RecordError> {
        let Some(length) = self.length(false)? else { return Ok(None) };
        if length > self.rest.len() {
            return Err(RecordError::TooShort);
        }
        (0..length).map(|_| element(self)).collect::<Result<_, _>>().map(Some)
    }

    /// Reads the tagged fields at the end of a struct, and passes each to `field`, which may ignore unknown tags.
    pub fn tagged(
        &mut self,
        mut field: impl FnMut(usize, &mut RecordReader<'a>) -> Result<(), RecordError>,
    ) -> Result<(), RecordError> {
        if !self.flexible {
            return Ok(());
        }
        for _ in 0..self.varint()? {
            let tag = self.varint()?;
            let length = self.varint()?;
            let bytes = self.take(length)?;
            field(tag, &mut RecordReader { rest: bytes, flexible: true })?;
        }
        Ok(())
    }

    /// Skips the tagged fields at the end of a struct.
    pub fn skip_tagged(&mut self) -> Result<(), RecordError> {
        self.tagged(|_, _| Ok(()))
    }

    /// Reads an array of topic ids, each with an array of partitions.
    pub fn topic_partitions(&mut self) -> Result<SortedMap<TopicId, SortedSet<PartitionIndex>>, RecordError> {
        let topics = self.list(|reader| {
            let topic = TopicId(reader.uuid()?);
            let partitions = reader.list(|reader| reader.i32().map(PartitionIndex))?;
            reader.skip_tagged()?;
            Ok((topic, partitions.into_iter().collect::<SortedSet<_>>()))
        })?;
        Ok(topics.into_iter().collect())
    }
}

/// Writes one key or value in the encoding of its version.
pub struct RecordWriter {
    /// The output, to which callers write integers directly.
    pub bytes: BytesMut,
    flexible: bool,
}

impl RecordWriter {
    /// Creates a writer and writes the version.
    pub fn new(version: i16, flexible: bool) -> Self {
        let mut bytes = BytesMut::new();
        bytes.put_i16(version);
        Self { bytes, flexible }
    }

    /// Creates a writer for one of the values of [`Self::tagged_values`].
    pub fn for_tagged_field() -> Self {
        Self { bytes: BytesMut::new(), flexible: true }
    }

    /// Returns the key or value.
    pub fn finish(self) -> Bytes {
        self.bytes.freeze()
    }

    fn varint(&mut self, value: usize) {
        let mut value = u32::try_from(value).expect("lengths in a record fit into a u32");
        while value >= 0x80 {
            self.bytes.put_u8((value & 0x7f) as u8 | 0x80);
            value >>= 7;
        }
        self.bytes.put_u8(value as u8);
    }

    fn length(&mut self, length: usize, short: bool) {
        match (self.flexible, short) {
            (true, _) => self.varint(length + 1),
            (false, true) => self
                .bytes
                .put_i16(i16::try_from(length).expect("string lengths are limited when the request is validated")),
            (false, false) => self.bytes.put_i32(i32::try_from(length).expect("lengths in a record fit into an i32")),
        }
    }

    /// Writes a string. In the non-flexible encoding it must not exceed 32,767 bytes.
    pub fn string(&mut self, text: &str) {
        self.length(text.len(), true);
        self.bytes.put_slice(text.as_bytes());
    }

    /// Like [`Self::string`], for a string that may be null.
    pub fn nullable_string(&mut self, text: Option<&str>) {
        match text {
            Some(text) => self.string(text),
            None if self.flexible => self.varint(0),
            None => self.bytes.put_i16(-1),
        }
    }

    /// Writes the length of `bytes`, and the bytes.
    pub fn byte_string(&mut self, bytes: &[u8]) {
        self.length(bytes.len(), false);
        self.bytes.put_slice(bytes);
    }

    /// Writes an array, calling `element` for each element.
    pub fn list<T>(&mut self, elements: impl ExactSizeIterator<Item = T>, mut element: impl FnMut(&mut Self, T)) {
        self.length(elements.len(), false);
        for each in elements {
            element(self, each);
        }
    }

    /// Writes a null array.
    pub fn null_list(&mut self) {
        if self.flexible { self.varint(0) } else { self.bytes.put_i32(-1) }
    }

    /// Ends a struct that has no tagged fields.
    pub fn no_tagged(&mut self) {
        if self.flexible {
            self.varint(0);
        }
    }

    /// Writes a tagged fields section with exactly one field.
    pub fn tagged(&mut self, tag: usize, field: impl FnOnce(&mut Self)) {
        self.varint(1);
        self.tagged_field(tag, field);
    }

    /// Writes a tagged fields section of encoded values, omitting those that are `None`. `fields` must be in ascending
    /// tag order.
    pub fn tagged_values(&mut self, fields: &[(usize, Option<&[u8]>)]) {
        let present = fields.iter().filter_map(|(tag, value)| Some((*tag, (*value)?)));
        self.varint(present.clone().count());
        for (tag, value) in present {
            self.tagged_field(tag, |writer| writer.bytes.put_slice(value));
        }
    }

    /// Like [`Self::tagged_values`], for `i64` values.
    pub fn tagged_i64s(&mut self, fields: &[(usize, Option<i64>)]) {
        let present = fields.iter().filter_map(|(tag, value)| Some((*tag, (*value)?)));
        self.varint(present.clone().count());
        for (tag, value) in present {
            self.tagged_field(tag, |writer| writer.bytes.put_i64(value));
        }
    }

    fn tagged_field(&mut self, tag: usize, field: impl FnOnce(&mut Self)) {
        let mut inner = Self::for_tagged_field();
        field(&mut inner);
        self.varint(tag);
        self.varint(inner.bytes.len());
        self.bytes.put_slice(&inner.bytes);
    }

    /// Writes an array of topic ids, each with an array of partitions.
    pub fn topic_partitions(&mut self, topics: &SortedMap<TopicId, SortedSet<PartitionIndex>>) {
        self.list(topics.iter(), |writer, (topic, partitions)| {
            writer.bytes.put_slice(topic.0.as_bytes());
            writer.list(partitions.iter(), |writer, partition| writer.bytes.put_i32(partition.0));
            writer.no_tagged();
        });
    }
}

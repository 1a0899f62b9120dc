//! Pure. Validates an encoded message against its schema before it is decoded.
//!
//! `kafka-protocol` preallocates memory according to the counts that a message declares. The guard first verifies that
//! every declared element is present, that strings are UTF-8, that tagged fields match their declared lengths, and that
//! arrays are within the limits. Decoding then allocates memory only in proportion to the bytes received. The check
//! itself does not allocate. It also counts what [`crate::cost`] needs.
//!
//! This is the only code that reads a message by its schema. Other readers, such as [`crate::tree`], are its visitors.

pub mod schema;

use crate::record_batch::varint;
use schema::{Field, FieldType, Schema};

/// The maximum length of a string, in bytes. A compact string can declare more, but Kafka also rejects it (in the
/// readers that `MessageDataGenerator` generates): non-compact formats, such as group metadata records, could not store
/// it.
const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// Limits on the number of elements in one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageLimits {
    /// The maximum number of elements in all arrays combined, mainly topic-partitions. Tagged fields also count as
    /// elements.
    pub total_elements_max: usize,
    /// The maximum number of tagged fields in one struct.
    pub tagged_fields_max: usize,
}

impl MessageLimits {
    /// The limits for requests from clients and peers.
    pub const REQUEST: Self = Self { total_elements_max: 100_000, tagged_fields_max: 1_000 };
    /// The limits for responses. Only the size of the frame bounds the number of array elements.
    pub const RESPONSE: Self = Self { total_elements_max: usize::MAX, tagged_fields_max: 1_000 };
}

/// What a valid message contains.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MessageUsage {
    /// The size of the message, in bytes.
    pub size_bytes: usize,
    /// The number of array elements and tagged fields.
    pub elements: usize,
    /// The bytes of all strings, unknown tagged fields, and byte arrays other than records.
    pub copied_bytes: usize,
    /// The sum, over all elements, of the bytes of the strings in the structs that enclose the element.
    pub repeated_bytes: usize,
    /// The first string field that is not valid UTF-8.
    pub invalid_utf8: Option<&'static str>,
}

impl MessageUsage {
    fn require_utf8(self) -> Result<Self, GuardError> {
        self.invalid_utf8.map_or(Ok(self), |field| Err(GuardError::NotUtf8 { field }))
    }
}

/// The reason that the guard rejects a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GuardError {
    /// The message ends in the middle of a field.
    #[error("the message is truncated in {field}")]
    Truncated {
        /// The name of the truncated field.
        field: &'static str,
    },
    /// A length or an element count is invalid.
    #[error("{field} has an invalid length")]
    BadLength {
        /// The name of the invalid field.
        field: &'static str,
    },
    /// A non-nullable field is null.
    #[error("{field} must not be null")]
    Null {
        /// The name of the null field.
        field: &'static str,
    },
    /// A string is not valid UTF-8.
    #[error("{field} is not valid UTF-8")]
    NotUtf8 {
        /// The name of the string field.
        field: &'static str,
    },
    /// The message has more array elements than the limit allows.
    #[error("{field} declares {count} elements, which exceeds the limit for one message")]
    TooManyElements {
        /// The name of the array that exceeded the limit.
        field: &'static str,
        /// The declared number of elements.
        count: usize,
    },
    /// The request would need more memory than [`crate::cost::WORKING_BYTES_MAX`].
    #[error("handling the request would take up to {bytes} bytes of memory: split it, or use shorter names")]
    TooCostly {
        /// The estimate, in bytes.
        bytes: usize,
    },
    /// A struct has more tagged fields than the limit allows.
    #[error("too many tagged fields: {count}")]
    TooManyTags {
        /// The declared number of tagged fields.
        count: usize,
    },
    /// The value of a tagged field is shorter than its declared length.
    #[error("tagged field {field} does not match its declared length")]
    BadTag {
        /// The name of the tagged field.
        field: &'static str,
    },
    /// Unexpected bytes follow the end of the message.
    #[error("{count} trailing bytes after the message")]
    TrailingBytes {
        /// The number of trailing bytes.
        count: usize,
    },
}

/// Receives the values of a message in wire order, each after its parts. The guard alone uses `()`, whose empty methods
/// cost nothing.
pub(crate) trait Visitor {
    fn null(&mut self) {}
    /// A number, a UUID, a string or a byte array, without its length.
    fn primitive(&mut self, _field: &'static str, _kind: &FieldType, _bytes: &[u8]) {}
    /// The last `count` values are the elements of an array.
    fn end_array(&mut self, _count: usize) {}
    fn begin_struct(&mut self, _fields: &'static [Field]) {}
    /// The last value is that of this field.
    fn end_field(&mut self, _field: &'static Field) {}
    fn unknown_tag(&mut self, _tag: u32, _bytes: &[u8]) {}
    fn end_struct(&mut self) {}
}

impl Visitor for () {}

struct ErrorCodeVisitor<'a>(&'a mut dyn FnMut(i16));

impl Visitor for ErrorCodeVisitor<'_> {
    fn primitive(&mut self, field: &'static str, kind: &FieldType, bytes: &[u8]) {
        if let (FieldType::Int16, "error_code" | "partition_error_code" | "acknowledge_error_code") = (kind, field) {
            self.0(i16::from_be_bytes([bytes[0], bytes[1]]));
        }
    }
}

/// Validates the message at the start of `bytes` and returns its size in bytes.
///
/// # Errors
/// A violation of the schema or the limits.
pub fn check(schema: &Schema, version: i16, bytes: &[u8], limits: &MessageLimits) -> Result<usize, GuardError> {
    Ok(measure(schema, version, bytes, limits)?.require_utf8()?.size_bytes)
}

/// Like [`check`], but returns what the message contains. Invalid UTF-8 is no error, and counts with the size that
/// [`replace_invalid_utf8`] can give it.
pub(crate) fn measure(
    schema: &Schema,
    version: i16,
    bytes: &[u8],
    limits: &MessageLimits,
) -> Result<MessageUsage, GuardError> {
    visit(schema, version, bytes, limits, ()).map(|(usage, ())| usage)
}

/// Like [`measure`], and passes the message to `visitor`.
pub(crate) fn visit<V: Visitor>(
    schema: &Schema,
    version: i16,
    bytes: &[u8],
    limits: &MessageLimits,
    visitor: V,
) -> Result<(MessageUsage, V), GuardError> {
    let mut validator = Validator::new(bytes, version, version >= schema.flexible_since, limits, visitor);
    validator.fields(schema.fields)?;
    Ok((MessageUsage { size_bytes: bytes.len() - validator.rest.len(), ..validator.usage }, validator.visitor))
}

/// Calls `on_code` with each error code in a response, at any level of nesting, including `NONE`.
///
/// # Errors
/// A violation of the schema.
pub fn visit_error_codes(
    schema: &Schema,
    version: i16,
    bytes: &[u8],
    on_code: &mut dyn FnMut(i16),
) -> Result<(), GuardError> {
    visit(schema, version, bytes, &MessageLimits::RESPONSE, ErrorCodeVisitor(on_code)).map(|_| ())
}

/// Returns a copy of a message in which U+FFFD replaces invalid UTF-8 in strings, as Java does when it decodes them.
///
/// # Errors
/// The same as [`check`], but `NotUtf8` only inside a tagged field. `BadLength` if the replacement makes a string too
/// long.
pub fn replace_invalid_utf8(
    schema: &Schema,
    version: i16,
    bytes: &[u8],
    limits: &MessageLimits,
) -> Result<Vec<u8>, GuardError> {
    let mut validator = Validator::new(bytes, version, version >= schema.flexible_since, limits, ());
    validator.rewrite = Some(Rewrite { copied: Vec::new(), uncopied: bytes });
    validator.fields(schema.fields)?;
    validator.usage.require_utf8()?;
    let mut rewrite = validator.rewrite.expect("the rewrite state was set above");
    rewrite.copy_until(validator.rest);
    Ok(rewrite.copied)
}

/// Advances `bytes` past the tagged fields of a header, all of which are treated as unknown.
///
/// # Errors
/// The same as [`check`].
pub fn skip_tagged_fields(bytes: &mut &[u8], limits: &MessageLimits) -> Result<(), GuardError> {
    let mut validator = Validator::new(bytes, 0, true, limits, ());
    validator.tagged_fields(&[])?;
    *bytes = validator.rest;
    Ok(())
}

struct Validator<'a, V> {
    rest: &'a [u8],
    version: i16,
    flexible: bool,
    usage: MessageUsage,
    /// The bytes of the strings so far in the current struct, without those in its arrays.
    struct_string_bytes: usize,
    limits: MessageLimits,
    /// The state of UTF-8 replacement. If `None`, invalid UTF-8 is only noted in `usage`.
    rewrite: Option<Rewrite<'a>>,
    visitor: V,
}

struct Rewrite<'a> {
    copied: Vec<u8>,
    uncopied: &'a [u8],
}

impl Rewrite<'_> {
    fn copy_until(&mut self, rest: &[u8]) {
        self.copied.extend_from_slice(&self.uncopied[..self.uncopied.len() - rest.len()]);
    }
}

impl<'a, V: Visitor> Validator<'a, V> {
    fn new(bytes: &'a [u8], version: i16, flexible: bool, limits: &MessageLimits, visitor: V) -> Self {
        Self {
            rest: bytes,
            version,
            flexible,
            usage: MessageUsage::default(),
            struct_string_bytes: 0,
            limits: *limits,
            rewrite: None,
            visitor,
        }
    }

    fn string(&mut self, field: &'static str, nullable: bool) -> Result<(), GuardError> {
        let start = self.rest;
        let Some(length) = self.length(2, field, nullable)? else { return Ok(()) };
        if length > STRING_BYTES_MAX {
            return Err(GuardError::BadLength { field });
        }
        let text = self.take(length, field)?;
        self.visitor.primitive(field, &FieldType::String, text);
        let is_utf8 = std::str::from_utf8(text).is_ok();
        let decoded_bytes = if is_utf8 { length } else { length * char::REPLACEMENT_CHARACTER.len_utf8() };
        self.usage.copied_bytes += decoded_bytes;
        self.struct_string_bytes += decoded_bytes;
        if is_utf8 {
            return Ok(());
        }
        let Some(rewrite) = &mut self.rewrite else {
            self.usage.invalid_utf8.get_or_insert(field);
            return Ok(());
        };
        let text = String::from_utf8_lossy(text);
        let length = i16::try_from(text.len()).map_err(|_| GuardError::BadLength { field })?;
        rewrite.copy_until(start);
        if self.flexible {
            varint::put_unsigned(&mut rewrite.copied, length as u32 + 1);
        } else {
            rewrite.copied.extend(length.to_be_bytes());
        }
        rewrite.copied.extend_from_slice(text.as_bytes());
        rewrite.uncopied = self.rest;
        Ok(())
    }

    fn take(&mut self, count: usize, field: &'static str) -> Result<&'a [u8], GuardError> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or(GuardError::Truncated { field })?;
        self.rest = rest;
        Ok(taken)
    }

    fn fields(&mut self, fields: &'static [Field]) -> Result<(), GuardError> {
        let enclosing = std::mem::take(&mut self.struct_string_bytes);
        let elements_before = self.usage.elements;
        self.visitor.begin_struct(fields);
        for field in fields {
            if field.tag.is_none() && field.is_in(self.version) {
                self.field(field)?;
            }
        }
        if self.flexible {
            self.tagged_fields(fields)?;
        }
        self.visitor.end_struct();
        let own = std::mem::replace(&mut self.struct_string_bytes, enclosing);
        let repeated = own.saturating_mul(self.usage.elements - elements_before);
        self.usage.repeated_bytes = self.usage.repeated_bytes.saturating_add(repeated);
        Ok(())
    }

    fn field(&mut self, field: &'static Field) -> Result<(), GuardError> {
        let copied_before = self.usage.copied_bytes;
        self.value(&field.kind, field.name, self.version >= field.nullable_since)?;
        self.visitor.end_field(field);
        if field.holds_records {
            self.usage.copied_bytes = copied_before;
        }
        Ok(())
    }

    fn tagged_fields(&mut self, fields: &'static [Field]) -> Result<(), GuardError> {
        let count = self.unsigned("the tagged fields")?;
        if count > self.limits.tagged_fields_max {
            return Err(GuardError::TooManyTags { count });
        }
        self.charge_elements(count, "the tagged fields")?;
        for _ in 0..count {
            let tag = self.unsigned("a tag")?;
            let length = self.unsigned("a tagged field")?;
            let bytes = self.take(length, "a tagged field")?;
            let known =
                |field: &&Field| field.is_in(self.version) && field.tag.is_some_and(|known| known as usize == tag);
            match fields.iter().find(known) {
                Some(field) => self.tagged(field, bytes)?,
                None => {
                    self.usage.copied_bytes += length;
                    self.visitor.unknown_tag(tag as u32, bytes);
                }
            }
        }
        Ok(())
    }

    /// Validates a known tagged field, whose value must fill `bytes` exactly.
    fn tagged(&mut self, field: &'static Field, bytes: &'a [u8]) -> Result<(), GuardError> {
        let after = std::mem::replace(&mut self.rest, bytes);
        let rewrite = self.rewrite.take();
        let result = self.field(field);
        self.rewrite = rewrite;
        let left = std::mem::replace(&mut self.rest, after);
        if result.is_ok() && !left.is_empty() {
            return Err(GuardError::BadTag { field: field.name });
        }
        result
    }

    fn value(&mut self, kind: &FieldType, field: &'static str, nullable: bool) -> Result<(), GuardError> {
        match kind {
            FieldType::Bool | FieldType::Int8 => self.primitive(1, kind, field),
            FieldType::Int16 | FieldType::Uint16 => self.primitive(2, kind, field),
            FieldType::Int32 => self.primitive(4, kind, field),
            FieldType::Int64 | FieldType::Float64 => self.primitive(8, kind, field),
            FieldType::Uuid => self.primitive(16, kind, field),
            FieldType::String => self.string(field, nullable),
            FieldType::Bytes => {
                let Some(length) = self.length(4, field, nullable)? else { return Ok(()) };
                self.usage.copied_bytes += length;
                self.primitive(length, kind, field)
            }
            FieldType::Array(element) => {
                let Some(count) = self.count(field, nullable)? else { return Ok(()) };
                let own = self.struct_string_bytes;
                (0..count).try_for_each(|_| self.value(element, field, false))?;
                self.struct_string_bytes = own;
                self.visitor.end_array(count);
                Ok(())
            }
            FieldType::Structs(fields) => {
                let Some(count) = self.count(field, nullable)? else { return Ok(()) };
                (0..count).try_for_each(|_| self.fields(fields))?;
                self.visitor.end_array(count);
                Ok(())
            }
            FieldType::Struct(fields) => {
                if nullable {
                    match self.take(1, field)?[0] as i8 {
                        1 => {}
                        -1 => {
                            self.visitor.null();
                            return Ok(());
                        }
                        _ => return Err(GuardError::BadLength { field }),
                    }
                }
                self.fields(fields)
            }
        }
    }

    fn primitive(&mut self, size: usize, kind: &FieldType, field: &'static str) -> Result<(), GuardError> {
        self.take(size, field).map(|bytes| self.visitor.primitive(field, kind, bytes))
    }

    /// Reads a length or an element count: a varint in flexible versions, otherwise `width` bytes (2 or 4). Returns
    /// `None` for null, which it passes to the visitor.
    fn length(&mut self, width: usize, field: &'static str, nullable: bool) -> Result<Option<usize>, GuardError> {
        let length = if self.flexible {
            // A compact length is the actual length plus one; zero means null.
            self.unsigned(field)?.checked_sub(1)
        } else {
            let bytes = self.take(width, field)?;
            let number = match *bytes {
                [a, b] => i32::from(i16::from_be_bytes([a, b])),
                [a, b, c, d] => i32::from_be_bytes([a, b, c, d]),
                _ => return Err(GuardError::BadLength { field }),
            };
            match number {
                -1 => None,
                number => Some(usize::try_from(number).map_err(|_| GuardError::BadLength { field })?),
            }
        };
        match length {
            None if !nullable => Err(GuardError::Null { field }),
            None => {
                self.visitor.null();
                Ok(None)
            }
            Some(length) if length > self.rest.len() => Err(GuardError::Truncated { field }),
            length => Ok(length),
        }
    }

    /// Reads the element count of an array. Every element takes at least one byte, so [`Validator::length`] bounds the
    /// count by the remaining bytes.
    fn count(&mut self, field: &'static str, nullable: bool) -> Result<Option<usize>, GuardError> {
        let count = self.length(4, field, nullable)?;
        if let Some(count) = count {
            self.charge_elements(count, field)?;
        }
        Ok(count)
    }

    fn charge_elements(&mut self, count: usize, field: &'static str) -> Result<(), GuardError> {
        self.usage.elements += count;
        if self.usage.elements > self.limits.total_elements_max {
            return Err(GuardError::TooManyElements { field, count });
        }
        Ok(())
    }

    fn unsigned(&mut self, field: &'static str) -> Result<usize, GuardError> {
        let mut rest = self.rest;
        let number = varint::take_unsigned(&mut rest).ok_or(GuardError::Truncated { field })?;
        self.rest = rest;
        Ok(number as usize)
    }
}

#[cfg(test)]
mod tests;

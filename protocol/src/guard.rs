//! Pure. Walks over a message's bytes before anything decodes them.
//!
//! `kafka-protocol` reserves room by the counts that a message announces. This walk proves first that every announced element
//! is really there, that strings are UTF-8, that tagged fields are as long as they say, and that the arrays are no longer than
//! allowed, so that decoding afterwards allocates in proportion to bytes that arrived. The check itself allocates nothing.

pub mod schema;

use crate::record_batch::varint;
use schema::{Field, FieldType, Schema};

/// Bytes of the longest string. Compact ones could say that they are longer, and Kafka refuses those too (the readers that
/// `MessageDataGenerator` writes): what is not compact, a record of a group for one, could not hold them.
const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// How much one message may hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageLimits {
    /// Elements of all arrays together, topic-partitions above all; unknown tagged fields count as elements.
    pub total_elements_max: usize,
    /// Tagged fields of one struct.
    pub tagged_fields_max: usize,
}

impl MessageLimits {
    /// For what clients and peers ask.
    pub const REQUEST: Self = Self { total_elements_max: 100_000, tagged_fields_max: 1_000 };
    /// For what a server answers: bounded by the bytes that arrived.
    pub const RESPONSE: Self = Self { total_elements_max: usize::MAX, tagged_fields_max: 1_000 };
}

/// Why a message is not decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GuardError {
    /// The bytes end inside a field.
    #[error("the message ends inside {field}")]
    Truncated {
        /// Which field.
        field: &'static str,
    },
    /// A length or a count that cannot be.
    #[error("{field} has a length that cannot be")]
    BadLength {
        /// Which field.
        field: &'static str,
    },
    /// Null where a value must stand.
    #[error("{field} must not be null")]
    Null {
        /// Which field.
        field: &'static str,
    },
    /// A string that is not UTF-8.
    #[error("{field} is not UTF-8")]
    NotUtf8 {
        /// Which field.
        field: &'static str,
    },
    /// More elements than allowed.
    #[error("{field} announces {count} elements, which is too many")]
    TooManyElements {
        /// Which array.
        field: &'static str,
        /// As announced.
        count: usize,
    },
    /// More tagged fields than allowed.
    #[error("{count} tagged fields are too many")]
    TooManyTags {
        /// As announced.
        count: usize,
    },
    /// A tagged field that is not as long as it says.
    #[error("the tagged field {field} is not as long as it says")]
    BadTag {
        /// Which field.
        field: &'static str,
    },
    /// The message is over and bytes follow.
    #[error("{count} bytes follow the message")]
    TrailingBytes {
        /// How many.
        count: usize,
    },
}

/// Walks over the message of this version that `bytes` begins with, and says how many bytes it takes.
///
/// # Errors
/// The first thing that is not as the schema and the caps say.
pub fn check(schema: &Schema, version: i16, bytes: &[u8], limits: &MessageLimits) -> Result<usize, GuardError> {
    let mut validator = Validator::new(bytes, version, version >= schema.flexible_since, limits);
    validator.fields(schema.fields)?;
    Ok(bytes.len() - validator.rest.len())
}

/// Copies a message with U+FFFD in place of invalid UTF-8 in its strings, which is how Java decodes them.
///
/// # Errors
/// As [`check`]. `NotUtf8` inside a tagged field, `BadLength` where a string becomes too long.
pub fn replace_invalid_utf8(
    schema: &Schema,
    version: i16,
    bytes: &[u8],
    limits: &MessageLimits,
) -> Result<Vec<u8>, GuardError> {
    let mut validator = Validator::new(bytes, version, version >= schema.flexible_since, limits);
    validator.rewrite = Some(Rewrite { copied: Vec::new(), uncopied: bytes });
    validator.fields(schema.fields)?;
    let mut rewrite = validator.rewrite.expect("it was set above");
    rewrite.copy_until(validator.rest);
    Ok(rewrite.copied)
}

/// Takes the tagged fields of a header off the front of `bytes`; none of them is known.
///
/// # Errors
/// As [`check`].
pub fn skip_tagged_fields(bytes: &mut &[u8], limits: &MessageLimits) -> Result<(), GuardError> {
    let mut validator = Validator::new(bytes, 0, true, limits);
    validator.tagged_fields(&[])?;
    *bytes = validator.rest;
    Ok(())
}

struct Validator<'a> {
    rest: &'a [u8],
    version: i16,
    flexible: bool,
    elements_left: usize,
    limits: MessageLimits,
    /// Without it, invalid UTF-8 is an error.
    rewrite: Option<Rewrite<'a>>,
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

impl<'a> Validator<'a> {
    fn new(bytes: &'a [u8], version: i16, flexible: bool, limits: &MessageLimits) -> Self {
        Self {
            rest: bytes,
            version,
            flexible,
            elements_left: limits.total_elements_max,
            limits: *limits,
            rewrite: None,
        }
    }

    fn string(&mut self, field: &'static str, nullable: bool) -> Result<(), GuardError> {
        let start = self.rest;
        let Some(length) = self.length(2, field, nullable)? else { return Ok(()) };
        if length > STRING_BYTES_MAX {
            return Err(GuardError::BadLength { field });
        }
        let text = self.take(length, field)?;
        if std::str::from_utf8(text).is_ok() {
            return Ok(());
        }
        let rewrite = self.rewrite.as_mut().ok_or(GuardError::NotUtf8 { field })?;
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

    fn fields(&mut self, fields: &[Field]) -> Result<(), GuardError> {
        for field in fields {
            if field.tag.is_none() && field.is_in(self.version) {
                self.value(&field.kind, field.name, self.version >= field.nullable_since)?;
            }
        }
        if self.flexible { self.tagged_fields(fields) } else { Ok(()) }
    }

    fn tagged_fields(&mut self, fields: &[Field]) -> Result<(), GuardError> {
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
            if let Some(field) = fields.iter().find(known) {
                self.tagged(field, bytes)?;
            }
        }
        Ok(())
    }

    /// A known tagged field: its value fills exactly the bytes that are its own.
    fn tagged(&mut self, field: &Field, bytes: &'a [u8]) -> Result<(), GuardError> {
        let after = std::mem::replace(&mut self.rest, bytes);
        let rewrite = self.rewrite.take();
        let result = self.value(&field.kind, field.name, self.version >= field.nullable_since);
        self.rewrite = rewrite;
        let left = std::mem::replace(&mut self.rest, after);
        if result.is_ok() && !left.is_empty() {
            return Err(GuardError::BadTag { field: field.name });
        }
        result
    }

    fn value(&mut self, kind: &FieldType, field: &'static str, nullable: bool) -> Result<(), GuardError> {
        match kind {
            FieldType::Bool | FieldType::Int8 => self.take(1, field).map(|_| ()),
            FieldType::Int16 | FieldType::Uint16 => self.take(2, field).map(|_| ()),
            FieldType::Int32 => self.take(4, field).map(|_| ()),
            FieldType::Int64 => self.take(8, field).map(|_| ()),
            FieldType::Uuid => self.take(16, field).map(|_| ()),
            FieldType::String => self.string(field, nullable),
            FieldType::Bytes => {
                let Some(length) = self.length(4, field, nullable)? else { return Ok(()) };
                self.take(length, field).map(|_| ())
            }
            FieldType::Array(element) => {
                let Some(count) = self.count(field, nullable)? else { return Ok(()) };
                (0..count).try_for_each(|_| self.value(element, field, false))
            }
            FieldType::Structs(fields) => {
                let Some(count) = self.count(field, nullable)? else { return Ok(()) };
                (0..count).try_for_each(|_| self.fields(fields))
            }
            FieldType::Struct(fields) => {
                if nullable {
                    match self.take(1, field)?[0] as i8 {
                        1 => {}
                        -1 => return Ok(()),
                        _ => return Err(GuardError::BadLength { field }),
                    }
                }
                self.fields(fields)
            }
        }
    }

    /// A length or a count, in four bytes or two, or compact; nothing for null.
    fn length(&mut self, width: usize, field: &'static str, nullable: bool) -> Result<Option<usize>, GuardError> {
        let length = if self.flexible {
            // Zero is null, and everything else is one more than it means.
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
            Some(length) if length > self.rest.len() => Err(GuardError::Truncated { field }),
            length => Ok(length),
        }
    }

    /// The count of an array. Every element takes a byte at least, so [`Walk::length`] bounds it by what remains.
    fn count(&mut self, field: &'static str, nullable: bool) -> Result<Option<usize>, GuardError> {
        let count = self.length(4, field, nullable)?;
        if let Some(count) = count {
            self.charge_elements(count, field)?;
        }
        Ok(count)
    }

    fn charge_elements(&mut self, count: usize, field: &'static str) -> Result<(), GuardError> {
        self.elements_left =
            self.elements_left.checked_sub(count).ok_or(GuardError::TooManyElements { field, count })?;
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

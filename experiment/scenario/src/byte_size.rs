//! Pure. Sizes in scenario files.

use crate::quantity::{Scalar, parse_with_unit};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Each unit with its bytes. `B` is last, because the others end with it.
const UNITS: [(&str, i64); 7] = [
    ("GB", 1_000_000_000),
    ("GiB", 1 << 30),
    ("MB", 1_000_000),
    ("MiB", 1 << 20),
    ("KB", 1_000),
    ("KiB", 1 << 10),
    ("B", 1),
];

/// A number of bytes with a unit, such as `"500KB"`, `"20MB"` or `"16MiB"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, JsonSchema)]
#[schemars(with = "String")]
pub struct ByteSize(pub u64);

impl ByteSize {
    /// Parses a size above zero.
    ///
    /// # Errors
    /// Returns a message that shows the valid forms.
    pub fn parse(text: &str) -> Result<Self, String> {
        match parse_with_unit(text, &UNITS) {
            Some(bytes) if bytes > 0 => Ok(Self(bytes.unsigned_abs())),
            _ => Err(format!("'{text}' is not a size: write it as \"500KB\", \"20MB\" or \"16MiB\"")),
        }
    }
}

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let largest = UNITS.into_iter().find(|(_, bytes)| self.0.is_multiple_of(bytes.unsigned_abs()));
        let (unit, bytes) = largest.expect("every size is a multiple of one byte");
        write!(f, "{}{unit}", self.0 / bytes.unsigned_abs())
    }
}

impl Serialize for ByteSize {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ByteSize {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&Scalar::deserialize(deserializer)?.0).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_round_trips_and_needs_a_unit() {
        for text in ["1001B", "500KB", "20MB", "16MiB"] {
            assert_eq!(ByteSize::parse(text).unwrap().to_string(), text);
        }
        assert_eq!(ByteSize::parse("1.5MB"), Ok(ByteSize(1_500_000)));
        for invalid in ["20", "0MB", "-1MB", "MB"] {
            assert!(ByteSize::parse(invalid).is_err(), "{invalid}");
        }
    }
}

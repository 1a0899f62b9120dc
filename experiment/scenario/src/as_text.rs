//! Pure. Values that a scenario file has as a string, and a loaded scenario as a type.

/// Implements `Serialize` with the type's `Display`, and `Deserialize` with its `FromStr`. The TOML parser adds the
/// line to the error of that.
macro_rules! serde_as_text {
    ($type:ty) => {
        impl serde::Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> serde::Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = <String as serde::Deserialize<'de>>::deserialize(deserializer)?;
                text.parse::<Self>().map_err(serde::de::Error::custom)
            }
        }
    };
}

pub(crate) use serde_as_text;

//! Pure. Reads and writes the keys that set how strong a fault is, such as `loss = "5%"`.

use crate::{TimeSpan, fault::Parameter, quantity::Scalar};
use serde::{Deserialize, Deserializer, de::Error};

fn read<'de, D: Deserializer<'de>>(parameter: Parameter, deserializer: D) -> Result<Option<i64>, D::Error> {
    let Scalar(text) = Scalar::deserialize(deserializer)?;
    parameter.parse(&text).map(Some).map_err(D::Error::custom)
}

/// Reads `delay`, which has a smaller range than other times.
pub(super) fn read_delay<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<TimeSpan>, D::Error> {
    let millis = read(Parameter::Delay, deserializer)?;
    Ok(millis.map(|millis| TimeSpan::millis(millis.unsigned_abs())))
}

/// Declares a module for `#[serde(with = "..")]`, whose field has the amount in the unit of the parameter.
macro_rules! amount_with_unit {
    ($key:ident, $parameter:ident) => {
        pub(super) mod $key {
            use crate::fault::Parameter;
            use serde::{Deserializer, Serialize, Serializer};

            pub fn serialize<S: Serializer>(amount: &Option<i64>, serializer: S) -> Result<S::Ok, S::Error> {
                amount.map(|amount| Parameter::$parameter.format(amount)).serialize(serializer)
            }

            pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<i64>, D::Error> {
                super::read(Parameter::$parameter, deserializer)
            }
        }
    };
}

amount_with_unit!(loss, Loss);
amount_with_unit!(rate, Rate);
amount_with_unit!(by, By);
amount_with_unit!(drift, Drift);
amount_with_unit!(bandwidth, Bandwidth);

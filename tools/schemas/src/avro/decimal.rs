//! Pure. The logical type `decimal`, an integer in big-endian two's complement with a scale, as a text like `-12.50`.

use std::fmt;

use num_bigint::{BigInt, Sign};
use serde_json::Value;

use crate::error::{Failure, Result, fail};

/// The conversion takes quadratic time, so a longer decimal stays bytes. PostgreSQL's `numeric` has the same limit.
const PRECISION_MAX: usize = 1000;

#[derive(Clone, Copy)]
pub(super) struct Decimal {
    pub precision: usize,
    pub scale: usize,
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "decimal({}, {})", self.precision, self.scale)
    }
}

impl Decimal {
    pub fn new(json: &Value) -> Option<Decimal> {
        let precision = json["precision"].as_u64()? as usize;
        let scale = json.get("scale").map_or(Some(0), Value::as_u64)? as usize;
        ((1..=PRECISION_MAX).contains(&precision) && scale <= precision).then_some(Decimal { precision, scale })
    }

    pub fn text(self, bytes: &[u8]) -> Result<String> {
        if bytes.len() > PRECISION_MAX {
            fail!("{} bytes are too many for a {self}", bytes.len());
        }
        let number = BigInt::from_signed_bytes_be(bytes);
        let mut digits = format!("{:0>width$}", number.magnitude().to_string(), width = self.scale + 1);
        if self.scale > 0 {
            digits.insert(digits.len() - self.scale, '.');
        }
        Ok(if number.sign() == Sign::Minus { format!("-{digits}") } else { digits })
    }

    /// The bytes of a number or of its text, extended to `size`. It never rounds.
    pub fn bytes(self, value: &Value, size: usize) -> Result<Vec<u8>> {
        let text = match value {
            Value::String(text) => Some(text.clone()),
            Value::Number(number) if number.is_f64() => number.as_f64().map(|number| number.to_string()),
            other => other.as_number().map(ToString::to_string),
        };
        let Some(number) = text.and_then(|text| self.unscaled(&text)) else {
            let before = self.precision - self.scale;
            let after = self.scale;
            let expected = format!("a decimal with at most {before} digits before the point and {after} after it");
            return Err(Failure::expected(expected, value));
        };
        if value.is_f64() && number.magnitude().to_string().len() > f64::DIGITS as usize {
            fail!("a JSON number is not exact enough for this {self}: write it in quotes");
        }
        let bytes = number.to_signed_bytes_be();
        let padding = if number.sign() == Sign::Minus { 0xff } else { 0 };
        Ok([vec![padding; size.saturating_sub(bytes.len())], bytes].concat())
    }

    fn unscaled(self, text: &str) -> Option<BigInt> {
        let (sign, digits) = text.strip_prefix('-').map_or(("", text), |digits| ("-", digits));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let is_number = !whole.is_empty() && whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
        let whole = whole.trim_start_matches('0');
        let fraction = fraction.trim_end_matches('0');
        if !is_number || fraction.len() > self.scale || whole.len() + self.scale > self.precision {
            return None;
        }
        format!("{sign}0{whole}{fraction:0<scale$}", scale = self.scale).parse().ok()
    }
}

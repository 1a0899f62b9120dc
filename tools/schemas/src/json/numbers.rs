//! Pure. Exact arithmetic on JSON numbers. In floating point, 19.99 is not a multiple of 0.01, and 2^53 + 1 equals 2^53.

use std::cmp::Ordering;

use num_bigint::BigInt;
use serde_json::{Number, Value};

/// The digits of a number, and the power of ten that they are multiplied by.
fn decimal(number: &Number) -> (BigInt, i32) {
    let text = number.to_string();
    let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let exponent: i32 = exponent.parse().expect("the exponent of a JSON number is an integer");
    (format!("{whole}{fraction}").parse().expect("these are digits"), exponent - fraction.len() as i32)
}

/// Two integers with the ratio of the numbers.
fn scaled(one: &Number, other: &Number) -> [BigInt; 2] {
    let both = [decimal(one), decimal(other)];
    let least = both[0].1.min(both[1].1);
    both.map(|(digits, exponent)| digits * BigInt::from(10).pow(exponent.abs_diff(least)))
}

pub(super) fn compare(one: &Number, other: &Number) -> Ordering {
    let [one, other] = scaled(one, other);
    one.cmp(&other)
}

/// `divisor` is positive.
pub(super) fn is_multiple(number: &Number, divisor: &Number) -> bool {
    let [number, divisor] = scaled(number, divisor);
    number % divisor == BigInt::ZERO
}

/// An integer if it can be one.
pub(super) fn to_json(number: f64) -> Value {
    if number.fract() == 0.0 && number.abs() < i64::MAX as f64 { (number as i64).into() } else { number.into() }
}

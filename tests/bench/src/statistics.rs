//! Quantiles, and the formatting of numbers.

/// Returns the value below which a share of the values lies, between the two nearest. It is NaN if there are none.
pub fn quantile(values: impl IntoIterator<Item = f64>, share: f64) -> f64 {
    let mut sorted: Vec<f64> = values.into_iter().collect();
    sorted.sort_by(f64::total_cmp);
    let Some(last) = sorted.len().checked_sub(1) else { return f64::NAN };
    let rank = last as f64 * share;
    let below = sorted[rank.floor() as usize];
    let above = sorted[rank.ceil() as usize];
    below + (above - below) * rank.fract()
}

/// Returns the median, which is NaN if there are no values.
pub fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    quantile(values, 0.5)
}

/// Formats a number with three significant digits, at most three decimals, and commas between thousands.
pub fn rounded(value: f64) -> String {
    if value == 0.0 || !value.is_finite() {
        return value.to_string();
    }
    let last_digit = value.abs().log10().floor() as i32 - 2;
    if last_digit < 0 {
        return format!("{value:.*}", last_digit.unsigned_abs().min(3) as usize);
    }
    let unit = 10_f64.powi(last_digit);
    let sign = if value < 0.0 { "-" } else { "" };
    format!("{sign}{}", with_commas(((value.abs() / unit).round() * unit) as usize))
}

/// Formats a count with commas between thousands.
pub fn with_commas(count: usize) -> String {
    if count < 1000 { count.to_string() } else { format!("{},{:03}", with_commas(count / 1000), count % 1000) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantile_interpolates_between_sorted_values() {
        assert_eq!(median([4.0, 1.0, 2.0, 9.0]), 3.0);
        assert_eq!(quantile((0..=100).map(f64::from), 0.99), 99.0);
        assert!(median([]).is_nan());
    }

    #[test]
    fn numbers_keep_three_significant_digits() {
        let formatted = [1_004_567.0, 123.4, 12.34, 0.012_34, -4_321.0, 0.0].map(rounded);
        assert_eq!(formatted, ["1,000,000", "123", "12.3", "0.012", "-4,320", "0"]);
    }
}

//! A point in time, as every command and the console accept it: a timestamp, or an age.
//!
//! It covers what Kafka's tools accept, and every form in which gregor prints the time of a record.

use jiff::{civil, fmt::strtime, tz::Offset};
use metadata::config::duration;
use protocol::ids::WallMillis;
use runtime::time;

/// The digits of a time in milliseconds from 2001 to 2286. A shorter number may be seconds, or an age without its unit.
const EPOCH_DIGITS: usize = 13;
/// The formats of a timestamp, up to its UTC offset. As in Kafka, leading zeros are optional.
const FORMATS: [&str; 5] =
    ["%Y-%m-%dT%H:%M:%S%.f", "%Y-%m-%d %H:%M:%S%.f", "%Y-%m-%dT%H:%M", "%Y-%m-%d %H:%M", "%Y-%m-%d"];
/// The formats of the UTC offset: none, `+0100`, and `+01` or `+01:00`.
const OFFSETS: [&str; 3] = ["", " %z", " %:::z"];

/// Parses a timestamp, which is in UTC unless it has an offset, milliseconds since 1970, or an age. A date without a
/// time means midnight. The result is never negative, because ListOffsets gives such timestamps special meanings.
///
/// # Errors
/// Returns a message that shows the formats.
pub fn parse(text: &str) -> Result<WallMillis, String> {
    // The console puts a no-break space before a unit.
    parse_at(&text.trim().replace('\u{a0}', " "), time::wall_now())
}

fn parse_at(text: &str, now_ms: i64) -> Result<WallMillis, String> {
    let number = || text.parse().ok().filter(|_| text.len() == EPOCH_DIGITS);
    let found = timestamp_ms(text).or_else(number).or_else(|| Some(now_ms.saturating_sub(age_ms(text)?)));
    found.map(|ms| WallMillis(ms.max(0))).ok_or_else(|| {
        format!(
            "invalid time '{text}': write an age such as 10m, a time such as 2026-11-29T08:30 (in UTC, or with an \
             offset such as +01:00), or 13 digits of milliseconds since 1970"
        )
    })
}

fn timestamp_ms(text: &str) -> Option<i64> {
    let at = text.trim_end_matches(['Z', 'z']);
    let mut formats = FORMATS.iter().flat_map(|format| OFFSETS.map(|offset| format!("{format}{offset}")));
    formats.find_map(|format| {
        let parsed = strtime::parse(format, at).ok()?;
        // A `Timestamp` ends a day before the year 10000, and scripts use the last day of 9999 for "the end".
        let local = parsed.to_datetime().ok()?.duration_since(civil::date(1970, 1, 1).into());
        let utc = local - parsed.offset().unwrap_or(Offset::UTC).duration_since(Offset::UTC);
        i64::try_from(utc.as_millis()).ok()
    })
}

/// Unlike other durations, an age in ISO 8601 may be negative, as for `kafka-consumer-groups --by-duration`.
fn age_ms(text: &str) -> Option<i64> {
    match duration::parse_iso8601(text) {
        Some(age) => age.as_millis().try_into().ok(),
        None => duration::parse(text).ok()?.as_millis().try_into().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamp_is_utc_unless_it_has_offset() {
        let at = |text: &str| parse_at(text, 0).map(|at| at.0);
        assert_eq!(at("1970-01-02T00:00:00.001"), Ok(86_400_001));
        assert_eq!(at("1970-01-02T00:00:00.001Z"), Ok(86_400_001));
        assert_eq!(at("1970-01-02T01:00:00+01:00"), Ok(86_400_000));
        assert_eq!(at("1970-01-02T01:00:00.5+0100"), Ok(86_400_500));
        assert_eq!(at("1970-01-01T23:00:00-01"), Ok(86_400_000));
        assert_eq!(at("1970-01-02T00:00"), Ok(86_400_000));
        assert_eq!(at("9999-12-31T23:59:59.000"), Ok(253_402_300_799_000));
        assert_eq!(at("1970-01-02"), Ok(86_400_000));
        assert_eq!(at("1970-1-2T0:00:00"), Ok(86_400_000));
        assert_eq!(at("1970-01-02 00:00:00.001"), Ok(86_400_001));
        assert_eq!(at("1700000000000"), Ok(1_700_000_000_000));
        assert_eq!(at("1969-12-31T23:59:59.999"), Ok(0));
        for invalid in ["", "yesterday", "1970-02-30", "1970-01-02T25:00:00", "12:00", "10", "1700000000"] {
            let message = at(invalid).expect_err(invalid);
            assert!(message.contains("write an age such as 10m, a time such as"), "{message}");
        }
    }

    #[test]
    fn age_counts_back_from_now_until_1970() {
        let times = ["1m", "PT1M", "-PT1S", "P1D"].map(|text| parse_at(text, 100_000).unwrap().0);
        assert_eq!(times, [40_000, 40_000, 101_000, 0]);
    }
}

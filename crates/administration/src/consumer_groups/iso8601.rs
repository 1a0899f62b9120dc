//! Pure. Parses ISO 8601 timestamps and durations, in the subset that Kafka's tools accept.

use jiff::{civil, fmt::strtime, tz::Offset};
use metadata::config::duration;
use protocol::ids::WallMillis;

/// The formats of a timestamp, up to its UTC offset. As in Kafka, leading zeros are optional.
const FORMATS: [&str; 3] = ["%Y-%m-%dT%H:%M:%S%.f", "%Y-%m-%dT%H:%M", "%Y-%m-%d"];
/// The formats of the UTC offset: none, `+0100`, and `+01` or `+01:00`.
const OFFSETS: [&str; 3] = ["", " %z", " %:::z"];

/// Parses a timestamp, which is in UTC unless it has an offset. A date without a time means midnight.
///
/// # Errors
/// Returns a message that shows the expected format.
pub fn time(text: &str) -> Result<WallMillis, String> {
    let at = text.trim().trim_end_matches(['Z', 'z']);
    let mut formats = FORMATS.iter().flat_map(|format| OFFSETS.map(|offset| format!("{format}{offset}")));
    let found = formats.find_map(|format| {
        let parsed = strtime::parse(format, at).ok()?;
        // A `Timestamp` ends a day before the year 10000, and scripts use the last day of 9999 for "the end".
        let local = parsed.to_datetime().ok()?.duration_since(civil::date(1970, 1, 1).into());
        let utc = local - parsed.offset().unwrap_or(Offset::UTC).duration_since(Offset::UTC);
        i64::try_from(utc.as_millis()).ok()
    });
    found.map(WallMillis).ok_or_else(|| {
        format!(
            "invalid time '{text}': expected a value such as 2026-11-29T08:30:00.000, in UTC or with an \
             offset such as +01:00"
        )
    })
}

/// Parses a duration into milliseconds. The result may be negative.
///
/// # Errors
/// Returns a message that shows the expected format.
pub fn duration_ms(text: &str) -> Result<i64, String> {
    let invalid = || format!("invalid duration '{text}': expected a value such as P1D, PT2H30M or PT45S");
    duration::parse_iso8601(text.trim()).and_then(|length| length.as_millis().try_into().ok()).ok_or_else(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamp_is_utc_unless_it_has_offset() {
        let at = |text: &str| time(text).map(|at| at.0);
        assert_eq!(at("1970-01-02T00:00:00.001"), Ok(86_400_001));
        assert_eq!(at("1970-01-02T00:00:00.001Z"), Ok(86_400_001));
        assert_eq!(at("1970-01-02T01:00:00+01:00"), Ok(86_400_000));
        assert_eq!(at("1970-01-02T01:00:00.5+0100"), Ok(86_400_500));
        assert_eq!(at("1970-01-01T23:00:00-01"), Ok(86_400_000));
        assert_eq!(at("1970-01-02T00:00"), Ok(86_400_000));
        assert_eq!(at("9999-12-31T23:59:59.000"), Ok(253_402_300_799_000));
        assert_eq!(at("1970-01-02"), Ok(86_400_000));
        assert_eq!(at("1970-1-2T0:00:00"), Ok(86_400_000));
        for invalid in ["", "yesterday", "1970-02-30", "1970-01-02T25:00:00", "12:00"] {
            let message = at(invalid).expect_err(invalid);
            assert!(message.contains("expected a value such as 2026-11-29T08:30:00.000"), "{message}");
        }
    }

    #[test]
    fn duration_parser_accepts_only_java_duration_syntax() {
        assert_eq!(duration_ms("P1D"), Ok(86_400_000));
        assert_eq!(duration_ms("PT2H30M"), Ok(9_000_000));
        assert_eq!(duration_ms("P1DT1S"), Ok(86_401_000));
        assert_eq!(duration_ms("PT0.5S"), Ok(500));
        assert_eq!(duration_ms("pt-1.25s"), Ok(-1_250));
        assert_eq!(duration_ms("-PT1H"), Ok(-3_600_000));
        for invalid in ["", "P", "PT", "P1DT", "1D", "P1H", "PT1D", "P1W", "10s"] {
            let message = duration_ms(invalid).expect_err(invalid);
            assert!(message.contains("expected a value such as P1D"), "{message}");
        }
    }
}

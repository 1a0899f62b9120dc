//! Pure. Parses durations: gregor's syntax for options and scenarios, and the ISO 8601 syntax that Kafka uses.

use jiff::{
    SignedDuration, SpanRelativeTo,
    fmt::{friendly, temporal},
};
use std::time::Duration;

/// Parses a duration such as `300ms`, `1.5s`, `2 minutes`, `1h30m`, `7d` or, as in Kafka, `PT45S`. A day has 24 hours,
/// and the largest unit is the week.
///
/// # Errors
/// Returns a message for the user if the text is not a duration, or not a whole number of milliseconds.
pub fn parse(text: &str) -> Result<Duration, String> {
    // The parser takes a comma for a decimal point, which would make `86,400s` a thousand times shorter.
    if text.as_bytes().windows(2).any(|pair| pair[0] == b',' && pair[1].is_ascii_digit()) {
        return Err(format!("invalid duration '{text}': write the number without a comma, as in 1500ms or 1.5s"));
    }
    let parser = friendly::SpanParser::new();
    let with_days = || parser.parse_span(text).ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok();
    let parsed = parser.parse_duration(text).ok().or_else(with_days).or_else(|| parse_iso8601(text));
    let duration = parsed
        .and_then(|duration| Duration::try_from(duration).ok())
        .filter(|duration| u64::try_from(duration.as_millis()).is_ok())
        .ok_or_else(|| format!("invalid duration '{text}': expected a value such as 300ms, 10s, 2m, 1h30m or 7d"))?;
    if !duration.subsec_nanos().is_multiple_of(1_000_000) {
        return Err(format!("invalid duration '{text}': expected a whole number of milliseconds"));
    }
    Ok(duration)
}

/// Parses `PnDTnHnMn.nS` as `java.time.Duration.parse` does, or returns `None`.
///
/// Unlike ISO 8601, Java allows a sign on each number and a point without digits after it. It has no unit above the
/// day, and allows a fraction only in the seconds.
pub fn parse_iso8601(text: &str) -> Option<SignedDuration> {
    let text = text.to_ascii_uppercase().replace(',', ".").replace(".S", ".0S");
    let mut unsigned = String::new();
    let mut negative_units = Vec::new();
    for part in text.split_inclusive(char::is_alphabetic) {
        let unit = part.chars().last()?;
        let magnitude = part.strip_prefix(['+', '-']).unwrap_or(part);
        let is_allowed = match unit {
            'P' => magnitude == "P",
            'T' => part == "T",
            'D' | 'S' => true,
            'H' | 'M' => unsigned.contains('T') && !part.contains('.'),
            _ => false,
        };
        if !is_allowed {
            return None;
        }
        if part.starts_with('-') {
            negative_units.push(unit);
        }
        unsigned += magnitude;
    }
    let span = temporal::SpanParser::new().parse_span(unsigned).ok()?;
    let signed = |unit, length: SignedDuration| if negative_units.contains(&unit) { -length } else { length };
    let total = signed('D', SignedDuration::from_hours(24) * span.get_days())
        + signed('H', SignedDuration::from_hours(span.get_hours().into()))
        + signed('M', SignedDuration::from_mins(span.get_minutes()))
        + signed('S', span.days(0).hours(0).minutes(0).try_into().ok()?);
    Some(signed('P', total))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_has_units_from_milliseconds_to_weeks() {
        for (text, millis) in
            [("0s", 0), ("300ms", 300), ("1.5s", 1_500), ("2m", 120_000), ("2 minutes", 120_000), ("1h30m", 5_400_000)]
        {
            assert_eq!(parse(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        for (text, hours) in [("1d12h", 36), ("2 days", 48), ("1w", 168), ("P1DT2H", 26)] {
            assert_eq!(parse(text), Ok(Duration::from_secs(hours * 3_600)), "{text}");
        }
        for invalid in
            ["", "10", "soon", "-1s", "-1d", "-PT1S", "1mo", "18446744073709551615s", "18446744073709551615h"]
        {
            let message = parse(invalid).expect_err(invalid);
            assert!(message.contains("expected a value such as 300ms"), "{message}");
        }
        for ambiguous in ["86,400s", "1,5s", "PT3,600S"] {
            assert!(parse(ambiguous).expect_err(ambiguous).contains("without a comma"));
        }
        assert_eq!(parse("1h, 30m"), Ok(Duration::from_secs(5_400)));
        assert_eq!(parse("1us"), Err("invalid duration '1us': expected a whole number of milliseconds".into()));
    }

    #[test]
    fn iso8601_duration_follows_java() {
        for (text, millis) in [
            ("P1DT1S", 86_401_000),
            ("PT2H30M", 9_000_000),
            ("PT0,5S", 500),
            ("PT1.S", 1_000),
            ("pt-1.25s", -1_250),
            ("PT1M-90.5S", -30_500),
            ("-PT-1H+1M", 3_540_000),
        ] {
            assert_eq!(parse_iso8601(text), Some(SignedDuration::from_millis(millis)), "{text}");
        }
        for invalid in
            ["", "P", "PT", "P1DT", "1D", "P1H", "PT1D", "P1W", "P1M", "PT1.5H", "PT1M1H", "PTS", "--P1D", "P-T1H"]
        {
            assert_eq!(parse_iso8601(invalid), None, "{invalid}");
        }
    }
}

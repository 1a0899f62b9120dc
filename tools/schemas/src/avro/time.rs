//! Pure. Avro's dates, times and timestamps as text.

use jiff::{SignedDuration, civil};

const SECONDS_PER_DAY: i64 = 86_400;

/// How the JSON of a record has a date, a time or a timestamp.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TimeForm {
    Number,
    Text,
}

/// Returns `None` for a number outside the range of its type. The text names no zone: a local timestamp has none.
pub(super) fn text(logical_type: &str, number: i64) -> Option<String> {
    let (kind, unit) = logical_type.split_once('-').unwrap_or((logical_type, "days"));
    let elapsed = match unit {
        "days" => SignedDuration::from_secs(number.checked_mul(SECONDS_PER_DAY)?),
        "millis" => SignedDuration::from_millis(number),
        "micros" => SignedDuration::from_micros(number),
        "nanos" => SignedDuration::from_nanos(number),
        _ => return None,
    };

    let epoch = civil::date(1970, 1, 1);
    let at = epoch.at(0, 0, 0, 0).checked_add(elapsed).ok()?;
    match kind {
        "date" => Some(at.date().to_string()),
        "time" => (at.date() == epoch).then(|| at.time().to_string()),
        _ => Some(format!("{} {}", at.date(), at.time())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_becomes_text_unless_it_is_out_of_range() {
        assert_eq!(text("timestamp-millis", 1_795_260_185_123).unwrap(), "2026-11-21 11:23:05.123");
        assert_eq!(text("date", -1).unwrap(), "1969-12-31");
        assert_eq!(text("time-micros", 60_000_001).unwrap(), "00:01:00.000001");
        assert_eq!(text("time-millis", 86_400_000), None);
        assert_eq!(text("timestamp-millis", i64::MAX), None);
    }
}

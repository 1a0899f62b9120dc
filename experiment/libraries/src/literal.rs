//! Pure. Reads a value that a user has copied from a program in Go, JavaScript or Python.

/// Go's units of time, in milliseconds.
const TIME_UNITS: [(&str, f64); 4] =
    [("time.Millisecond", 1.0), ("time.Second", 1_000.0), ("time.Minute", 60_000.0), ("time.Hour", 3_600_000.0)];

/// Returns `WaitForAll` for `sarama.WaitForAll`, `10000` for `10e3` and `5000ms` for `5 * time.Second`, and the same for
/// each element of a list. Any other text stays as it is.
pub fn simplify(value: &str) -> String {
    let mut elements = Vec::new();
    for element in value.trim_matches(['[', ']']).split(',') {
        let element = element.trim().trim_matches(['\'', '"']);
        elements.push(product(element).unwrap_or_else(|| without_package(element).to_owned()));
    }
    elements.join(",")
}

fn product(text: &str) -> Option<String> {
    let mut result = 1.0_f64;
    let mut suffix = "";
    for factor in text.split('*').map(str::trim) {
        if let Some((_, millis)) = TIME_UNITS.into_iter().find(|(name, _)| *name == factor) {
            result *= millis;
            suffix = "ms";
        } else {
            result *= factor.replace('_', "").parse::<f64>().ok()?;
        }
    }
    Some(format!("{result}{suffix}"))
}

fn without_package(text: &str) -> &str {
    let path = text.trim_end_matches("()").trim_end_matches("{}");
    match path.rsplit_once('.') {
        Some((_, name)) if name.starts_with(char::is_alphabetic) => name,
        _ => path,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constants_and_products_are_simplified_and_other_text_is_kept() {
        for (written, expected) in [
            ("sarama.WaitForAll", "WaitForAll"),
            ("kgo.NewOffset().AtStart()", "AtStart"),
            ("[kafka.RangeGroupBalancer{}, 'other']", "RangeGroupBalancer,other"),
            ("10e3", "10000"),
            ("32*1_024", "32768"),
            ("5 * time.Second", "5000ms"),
            ("time.Minute", "60000ms"),
        ] {
            assert_eq!(simplify(written), expected);
        }
        for kept in ["", "-1", "0.2", "1.5s", "inf", "size * 1024"] {
            assert_eq!(simplify(kept), kept);
        }
    }
}

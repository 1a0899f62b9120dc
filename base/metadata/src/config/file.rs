//! Pure. A parser for Java properties files (`java.util.Properties.load`): `key=value`, `key: value` or `key value`, comments
//! that start with `#` or `!`, line continuation with a backslash, and escapes.
//!
//! The `java-properties` crate (2.0) is not used because it rejects files that Kafka accepts, such as one with the
//! comment `# C:\users`, and drops a last line that ends in a backslash.

/// Returns the key-value pairs of a text in order. A repeated key is returned each time, and its last value takes
/// effect.
///
/// # Errors
/// A Unicode escape is invalid. The message has the line number, but not its text, which may be a password.
pub fn parse(text: &str) -> Result<Vec<(String, String)>, String> {
    Ok(parse_lines(text)?.into_iter().map(|(_, key, value)| (key, value)).collect())
}

/// Like [`parse`], with the number of each pair's first line, counted from 1.
///
/// # Errors
/// The same as [`parse`].
pub fn parse_lines(text: &str) -> Result<Vec<(usize, String, String)>, String> {
    let mut pairs = Vec::new();
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut lines = text.lines().enumerate();
    while let Some((number, line)) = lines.next() {
        let mut logical = line.trim_start().to_string();
        if logical.is_empty() || logical.starts_with(['#', '!']) {
            continue;
        }
        while is_continued(&logical) {
            logical.pop();
            let Some((_, next)) = lines.next() else { break };
            logical.push_str(next.trim_start());
        }
        let (key, value) = split(&logical);
        let read = |part: &str| unescape(part).map_err(|reason| format!("line {}: {reason}", number + 1));
        pairs.push((number + 1, read(key)?, read(value)?));
    }
    Ok(pairs)
}

/// Returns the text of a file with these pairs, whose keys need no escapes. Java reads the file as ISO 8859-1, so other
/// characters than ASCII are escaped.
pub fn format(pairs: &[(String, String)]) -> String {
    let escape = |symbol: char| match symbol {
        '\\' | '\0'..' ' | '\u{7f}'.. => {
            symbol.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect()
        }
        _ => symbol.to_string(),
    };
    pairs.iter().map(|(key, value)| format!("{key}={}\n", value.chars().map(escape).collect::<String>())).collect()
}

/// Returns the items of a comma-separated list, trimmed and without empty ones.
pub fn split_list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Returns whether the line continues on the next one, that is, ends in an odd number of backslashes.
fn is_continued(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    for (at, symbol) in line.char_indices() {
        match symbol {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '=' | ':' | ' ' | '\t' => {
                let rest = line[at..].trim_start_matches([' ', '\t']);
                let rest = rest.strip_prefix(['=', ':']).unwrap_or(rest);
                return (&line[..at], rest.trim_start_matches([' ', '\t']));
            }
            _ => {}
        }
    }
    (line, "")
}

/// An escape stands for a unit of UTF-16, so a character outside the basic plane takes two.
fn unescape(text: &str) -> Result<String, String> {
    const INVALID: &str = "invalid Unicode escape: write a backslash as \\\\";
    let mut units = Vec::with_capacity(text.len());
    let mut symbols = text.chars();
    while let Some(symbol) = symbols.next() {
        let plain = match symbol {
            '\\' => match symbols.next() {
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\u{c}',
                Some('u') => {
                    let digits: String = symbols.by_ref().take(4).collect();
                    units.push(u16::from_str_radix(&digits, 16).ok().filter(|_| digits.len() == 4).ok_or(INVALID)?);
                    continue;
                }
                Some(other) => other,
                None => break,
            },
            _ => symbol,
        };
        units.extend_from_slice(plain.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).map_err(|_| INVALID.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String)> {
        parse(text).expect("valid properties")
    }

    fn pair(key: &str, value: &str) -> Vec<(String, String)> {
        vec![(key.into(), value.into())]
    }

    #[test]
    fn key_ends_at_equals_sign_colon_or_whitespace() {
        for line in ["node.id=1", "node.id = 1", "node.id:1", "node.id : 1", "  node.id 1", "node.id\t=\t1"] {
            assert_eq!(pairs(line), pair("node.id", "1"), "{line}");
        }
    }

    #[test]
    fn value_keeps_separators_and_trailing_space() {
        assert_eq!(
            pairs("listeners=PLAINTEXT://:9092,CONTROLLER://:9093"),
            pair("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093")
        );
        assert_eq!(pairs("a=b=c "), pair("a", "b=c "));
        assert_eq!(pairs("empty="), pair("empty", ""));
    }

    #[test]
    fn formatted_value_is_parsed_unchanged() {
        let path = pair("path", "/home/zoë😀/a\\b\n=\"c\"");
        assert!(format(&path).is_ascii());
        assert_eq!(pairs(&format(&path)), path);
    }

    #[test]
    fn parser_skips_comments_and_joins_continued_lines() {
        assert_eq!(pairs("# a=b\n\n! c=d\nvoters=1@a:1,\\\n   2@b:2\n"), pair("voters", "1@a:1,2@b:2"));
        assert_eq!(pairs("path=C\\\\"), pair("path", "C\\"));
    }

    #[test]
    fn parser_decodes_valid_escapes_and_rejects_invalid_ones() {
        assert_eq!(pairs("a\\=b=\\u0041\\t"), pair("a=b", "A\t"));
        let error = parse("\na=\\u00zz").expect_err("the escape is invalid");
        assert!(error.contains("line 2") && !error.contains("zz"), "{error}");
    }

    #[test]
    fn carriage_return_ends_line_and_comment() {
        let lines = parse_lines("# a\rb=1,\\\r  2\r\n\rc=3").unwrap();
        assert_eq!(lines, [(2, "b".into(), "1,2".into()), (5, "c".into(), "3".into())]);
    }
}

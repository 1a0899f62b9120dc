//! Pure. The search for a text or a regular expression in the bytes of a record.
//!
//! The same JSON can be stored in many ways, and the console shows it in yet another. So a text that can be a piece of
//! JSON is found with any white space between its tokens, and `é` is also found as `\u00e9`. The text becomes a regular
//! expression for that, which leaves the records as they are.

use client::RecordHeader;
use memchr::memmem::Finder;
use regex::bytes::{Regex, RegexBuilder};
use std::{fmt::Display, ops::Range};

/// The most memory that a compiled regular expression may take. At worst, the time for each byte grows with it.
const REGEX_BYTES_MAX: usize = 32 << 10;
/// The same for a plain text, which may be a whole record.
const TEXT_REGEX_BYTES_MAX: usize = 256 << 10;
/// The symbols of JSON around which it allows white space, and a pattern for that space.
const PUNCTUATION: [char; 6] = ['{', '}', '[', ']', ':', ','];
const SPACE: &str = r"[ \t\r\n]*";

/// A compiled search.
#[derive(Clone, Debug)]
pub struct TextSearch {
    pattern: Pattern,
    is_regex: bool,
    mentions_time: bool,
}

#[derive(Clone, Debug)]
enum Pattern {
    Exact(Box<Finder<'static>>),
    Regex(Regex),
}

impl TextSearch {
    /// Compiles a search for `text`. The classes of a regular expression, such as `\w`, are those of ASCII, and `.` is
    /// any byte.
    ///
    /// # Errors
    /// One line that says why the regular expression is invalid, or that the text is too long.
    pub fn new(text: &str, is_regex: bool, ignores_case: bool) -> Result<Self, String> {
        let pattern = if is_regex { compile_regex(text, ignores_case)? } else { compile_text(text, ignores_case)? };
        let mentions_time = text.as_bytes().windows(3).any(|it| matches!(it, [b'0'..=b'9', b'-' | b':', b'0'..=b'9']));
        Ok(Self { pattern, is_regex, mentions_time })
    }

    /// Returns the position of the first match in `bytes`.
    pub fn find(&self, bytes: &[u8]) -> Option<Range<usize>> {
        match &self.pattern {
            Pattern::Exact(finder) => finder.find(bytes).map(|start| start..start + finder.needle().len()),
            Pattern::Regex(regex) => regex.find(bytes).map(|found| found.range()),
        }
    }

    /// Returns whether the search is for a plain text. A record can then match only if the bytes of its whole batch
    /// do, whereas an anchor of a regular expression refers to one part of one record.
    pub fn is_literal(&self) -> bool {
        !self.is_regex
    }

    /// Returns whether a record with these parts matches. A null part matches nothing.
    pub(super) fn matches(&self, key: Option<&[u8]>, value: Option<&[u8]>, headers: &[RecordHeader]) -> bool {
        let has = |part: Option<&[u8]>| part.is_some_and(|bytes| self.find(bytes).is_some());
        has(value) || has(key) || headers.iter().any(|it| has(Some(it.key.as_bytes())) || has(it.value.as_deref()))
    }

    /// Returns whether the text has what may be a piece of a date or a time, such as `11-21` or `08:30`.
    pub(super) fn mentions_time(&self) -> bool {
        self.mentions_time
    }
}

fn compile_regex(text: &str, ignores_case: bool) -> Result<Pattern, String> {
    let mut builder = RegexBuilder::new(text);
    builder.unicode(false).dot_matches_new_line(true);
    let built = builder.case_insensitive(ignores_case).size_limit(REGEX_BYTES_MAX).build();
    built.map(Pattern::Regex).map_err(|error| invalid_regex(text, &error))
}

/// Shortens an error of the parser, which draws the pattern over several lines, to one line.
pub(super) fn invalid_regex(pattern: &str, error: &dyn Display) -> String {
    let message = error.to_string();
    let reason = message.lines().last().unwrap_or_default().trim_start_matches("error: ");
    format!("invalid regular expression '{}': {reason}", pattern.replace('\n', r"\n"))
}

fn compile_text(text: &str, ignores_case: bool) -> Result<Pattern, String> {
    let mut pattern = String::new();
    let mut follows_punctuation = false;
    for (symbol, is_punctuation) in symbols(text) {
        if !pattern.is_empty() && (follows_punctuation || is_punctuation) {
            pattern.push_str(SPACE);
        }
        pattern.push_str(&symbol_pattern(symbol, ignores_case));
        follows_punctuation = is_punctuation;
    }
    if !ignores_case && pattern == regex::escape(text) {
        return Ok(Pattern::Exact(Box::new(Finder::new(text).into_owned())));
    }

    let built = RegexBuilder::new(&pattern).case_insensitive(ignores_case).size_limit(TEXT_REGEX_BYTES_MAX).build();
    built.map(Pattern::Regex).map_err(|_| "the text to search for is too long: write a part of it".to_owned())
}

/// Returns the symbols of a text without the white space between tokens of JSON, and whether each is punctuation of
/// JSON. The text may start inside a string or outside, so both readings are tried.
fn symbols(text: &str) -> Vec<(char, bool)> {
    let pieces = split_at_quotes(text);
    let has_syntax = pieces.len() > 1 || text.contains(PUNCTUATION);
    let is_outside = [0, 1].map(|first| {
        let mut indexes = (first..pieces.len()).step_by(2);
        has_syntax && indexes.all(|index| can_be_outside_strings(pieces[index], index > 0, index + 1 < pieces.len()))
    });

    let mut symbols = Vec::new();
    for (index, piece) in pieces.iter().enumerate() {
        if index > 0 {
            symbols.push(('"', false));
        }
        for symbol in piece.chars() {
            if !is_outside[index % 2] {
                symbols.push((symbol, false));
            } else if !symbol.is_ascii_whitespace() {
                symbols.push((symbol, PUNCTUATION.contains(&symbol)));
            }
        }
    }
    symbols
}

fn split_at_quotes(text: &str) -> Vec<&str> {
    let mut is_escaped = false;
    let is_quote = |symbol: char| {
        let was_escaped = is_escaped;
        is_escaped = !was_escaped && symbol == '\\';
        symbol == '"' && !was_escaped
    };
    text.split(is_quote).collect()
}

/// Returns whether JSON can have a piece without quotes outside its strings, given the strings next to it.
fn can_be_outside_strings(piece: &str, follows_string: bool, precedes_string: bool) -> bool {
    let tokens = piece.trim_ascii();
    if tokens.is_empty() {
        return !(follows_string && precedes_string);
    }

    let starts_well = !follows_string || tokens.starts_with([':', ',', '}', ']']);
    let ends_well = !precedes_string || tokens.ends_with([':', ',', '{', '[']);
    // A colon can only follow the name of a field, which is a string.
    let values = tokens.strip_prefix(':').unwrap_or(tokens);
    let mut words = values.split(['{', '}', '[', ']', ',']).map(str::trim_ascii);
    starts_well && ends_well && words.all(is_part_of_scalar)
}

fn is_part_of_scalar(word: &str) -> bool {
    let is_number = word.chars().all(|symbol| "0123456789+-.eE".contains(symbol));
    is_number || ["true", "false", "null"].iter().any(|keyword| keyword.contains(word))
}

/// Returns a pattern for a symbol, and for the escapes that Python and others write for one outside ASCII.
fn symbol_pattern(symbol: char, ignores_case: bool) -> String {
    let plain = regex::escape(&symbol.to_string());
    if symbol.is_ascii() {
        return plain;
    }

    let forms = match ignores_case {
        true => vec![symbol.to_lowercase().to_string(), symbol.to_uppercase().to_string()],
        false => vec![symbol.to_string()],
    };
    let mut escapes: Vec<String> = Vec::new();
    for form in forms {
        escapes.push(form.encode_utf16().map(|unit| format!(r"\\u{unit:04x}")).collect());
    }
    format!("(?:{plain}|(?i:{}))", escapes.join("|"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema_registry::indent_json;

    fn finds(text: &str, stored: &str) -> bool {
        TextSearch::new(text, false, false).unwrap().find(stored.as_bytes()).is_some()
    }

    #[test]
    fn search_looks_at_each_part_of_record_separately() {
        let headers = [RecordHeader { key: "trace".into(), value: Some("T.9".into()) }];
        let matches = |text, is_regex, ignores_case| {
            TextSearch::new(text, is_regex, ignores_case).unwrap().matches(Some(b"key"), Some(b"\xffA-1"), &headers)
        };
        assert!(["ke", "A-1", "trace", "T.9"].into_iter().all(|text| matches(text, false, false)));
        assert!(!matches("a-1", false, false) && matches("a-1", false, true) && !matches("k.y", false, true));
        assert!(matches("^.A-1", true, false));
        assert!(matches("^k.y$", true, false) && !matches("key.*A", true, false));
    }

    #[test]
    fn search_finds_each_selection_of_indented_json_in_compact_record() {
        let stored = r#"{"id":"a, \"b","n":[-1.5,null],"o":{"ok":true},"e":""}"#;
        let shown = indent_json(stored.as_bytes()).unwrap();
        let is_boundary = |at: &usize| shown[*at..].starts_with(|symbol: char| !symbol.is_ascii_whitespace());
        let boundaries: Vec<usize> = (0..shown.len()).filter(is_boundary).collect();
        for (index, first) in boundaries.iter().enumerate() {
            for last in boundaries[index..].iter().step_by(5) {
                let selection = &shown[*first..=*last];
                // Without its backslash, an escaped quote looks like the end of its string.
                let splits_escape = shown[..*first].ends_with('\\');
                assert!(splits_escape || finds(selection, stored), "{selection}");
            }
        }
    }

    #[test]
    fn search_ignores_white_space_only_between_tokens_of_json() {
        assert!(finds(r#"  "status": "FAILED","#, r#"{"status":"FAILED","n":1}"#));
        assert!(finds(r#""status":"FAILED""#, "{\"status\" :\n\t\"FAILED\"}"));
        for (text, stored) in [
            (r#""note": "a, b""#, r#"{"note":"a,b"}"#),
            (r#""1, 2""#, r#"["1,2"]"#),
            (r#"" ""#, r#"[""]"#),
            ("error: timeout", "error:timeout"),
            ("12:30", "12: 30"),
            ("1042 ", "1042"),
        ] {
            assert!(!finds(text, stored), "{text}");
        }
    }

    #[test]
    fn search_finds_symbol_that_json_has_escaped() {
        for stored in ["Müller 🙂", r"M\u00fcller \ud83d\ude42", r"M\u00FCller 🙂"] {
            assert!(finds("Müller 🙂", stored), "{stored}");
        }
        assert!(!finds("Müller", r"M\u00dcller"));
        assert!(TextSearch::new("müller", false, true).unwrap().find(br"M\u00dcLLER").is_some());
    }

    #[test]
    fn search_is_refused_only_when_it_is_large() {
        assert!(TextSearch::new(r"\w{40}-é.*\d{8}\b", true, true).is_ok());
        assert!(TextSearch::new("[a-h][a-p]{2000}", true, false).is_err());

        let fields = |count| TextSearch::new(&r#""item": "lamp", "#.repeat(count), false, false);
        assert!(fields(50).is_ok());
        assert_eq!(fields(2_000).unwrap_err(), "the text to search for is too long: write a part of it");
    }

    #[test]
    fn invalid_regular_expression_is_reported_in_one_line() {
        assert_eq!(TextSearch::new("(a", true, false).unwrap_err(), "invalid regular expression '(a': unclosed group");
    }
}

//! Pure. The search for a text or a regular expression in the bytes of a record.
//!
//! The same JSON can be stored in many ways, and the console shows it in yet another. So a text that can be a piece of
//! JSON is found with any white space between its tokens, and `é` is also found as `\u00e9`. The text becomes a regular
//! expression for that, which leaves the records as they are.
//!
//! A user's regular expression cannot be rewritten in that way. It is applied to the characters that the console shows,
//! so `.` is one of them, however it is stored. Only in a part that is not UTF-8 does it read bytes.

use super::string_pattern;
use crate::schema_registry::unescape_json;
use client::RecordHeader;
use memchr::memmem::{self, Finder};
use regex::bytes::{Regex, RegexBuilder};
use std::{borrow::Cow, fmt::Display, ops::Range};

/// The most memory that a compiled text may take, which may be a whole record.
const TEXT_REGEX_BYTES_MAX: usize = 256 << 10;
/// The symbols of JSON around which it allows white space, and a pattern for that space.
const PUNCTUATION: [char; 6] = ['{', '}', '[', ']', ':', ','];
const SPACE: &str = r"[ \t\r\n]*";

/// A compiled search.
#[derive(Clone, Debug)]
pub struct TextSearch {
    pattern: Pattern,
    mentions_time: bool,
}

#[derive(Clone, Debug)]
enum Pattern {
    Exact(Box<Finder<'static>>),
    /// A plain text, in all the forms in which it can be stored.
    Forms(Regex),
    /// A regular expression. It has no form for bytes if a class in it has characters outside ASCII.
    Regex {
        for_text: Regex,
        for_bytes: Option<Regex>,
    },
}

impl TextSearch {
    /// Compiles a search for `text`.
    ///
    /// # Errors
    /// One line that says why the regular expression is invalid, or that the text is too long.
    pub fn new(text: &str, is_regex: bool, ignores_case: bool) -> Result<Self, String> {
        let pattern = if is_regex { compile_regex(text, ignores_case)? } else { compile_text(text, ignores_case)? };
        let mentions_time = text.as_bytes().windows(3).any(|it| matches!(it, [b'0'..=b'9', b'-' | b':', b'0'..=b'9']));
        Ok(Self { pattern, mentions_time })
    }

    /// Returns whether stored bytes have a match.
    pub fn is_match(&self, stored: &[u8]) -> bool {
        match self.is_literal() {
            true => self.find(stored).is_some(),
            false => self.find(&unescaped(stored)).is_some(),
        }
    }

    /// Returns the text in which to show the first match in stored bytes, and its position there. The text has no
    /// escapes of printable characters, unless the match is a piece of one.
    pub fn locate<'a>(&self, stored: &'a [u8]) -> Option<(Cow<'a, [u8]>, Range<usize>)> {
        let shown = unescaped(stored);
        match self.find(&shown) {
            Some(found) => Some((shown, found)),
            None if self.is_literal() => Some((stored.into(), self.find(stored)?)),
            None => None,
        }
    }

    fn find(&self, bytes: &[u8]) -> Option<Range<usize>> {
        let regex = match &self.pattern {
            Pattern::Exact(finder) => return finder.find(bytes).map(|start| start..start + finder.needle().len()),
            Pattern::Regex { for_bytes: Some(regex), .. } if str::from_utf8(bytes).is_err() => regex,
            Pattern::Regex { for_text: regex, .. } | Pattern::Forms(regex) => regex,
        };
        regex.find(bytes).map(|found| found.range())
    }

    /// Returns whether the search is for a plain text. A record can then match only if the bytes of its whole batch
    /// do, whereas an anchor of a regular expression refers to one part of one record.
    pub fn is_literal(&self) -> bool {
        !matches!(self.pattern, Pattern::Regex { .. })
    }

    /// Returns whether a record with these parts matches. A null part matches nothing.
    pub(super) fn matches(&self, key: Option<&[u8]>, value: Option<&[u8]>, headers: &[RecordHeader]) -> bool {
        let has = |part: Option<&[u8]>| part.is_some_and(|bytes| self.is_match(bytes));
        has(value) || has(key) || headers.iter().any(|it| has(Some(it.key.as_bytes())) || has(it.value.as_deref()))
    }

    /// Returns whether the text has what may be a piece of a date or a time, such as `11-21` or `08:30`.
    pub(super) fn mentions_time(&self) -> bool {
        self.mentions_time
    }
}

fn unescaped(stored: &[u8]) -> Cow<'_, [u8]> {
    match memmem::find(stored, br"\u").and_then(|_| str::from_utf8(stored).ok()) {
        Some(text) => unescape_json(text).into_bytes().into(),
        None => stored.into(),
    }
}

fn compile_regex(text: &str, ignores_case: bool) -> Result<Pattern, String> {
    string_pattern::check_size(text)?;
    let mut builder = RegexBuilder::new(text);
    builder.dot_matches_new_line(true).case_insensitive(ignores_case).size_limit(string_pattern::REGEX_BYTES_MAX);
    let for_text = builder.build().map_err(|error| invalid_regex(text, &error))?;
    Ok(Pattern::Regex { for_text, for_bytes: builder.unicode(false).build().ok() })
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
    built.map(Pattern::Forms).map_err(|_| "the text to search for is too long: write a part of it".to_owned())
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
        TextSearch::new(text, false, false).unwrap().is_match(stored.as_bytes())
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
        assert!(TextSearch::new("müller", false, true).unwrap().is_match(br"M\u00dcLLER"));
    }

    #[test]
    fn regular_expression_reads_the_characters_that_are_shown() {
        let finds = |pattern, stored: &str| TextSearch::new(pattern, true, true).unwrap().is_match(stored.as_bytes());
        for stored in [r#"{"n":"王小明 Ü"}"#, r#"{"n":"\u738b\u5c0f\u660e \u00dc"}"#] {
            for pattern in ["王小明", "王.明", "[王李]小", r#""\w{3} ü""#] {
                assert!(finds(pattern, stored), "{pattern} in {stored}");
            }
            for pattern in ["王...明", r"\d{3}", "[^王]小"] {
                assert!(!finds(pattern, stored), "{pattern} in {stored}");
            }
        }
        assert!(!finds("王", r"\\u738b"));
        assert!(TextSearch::new(r"a.\xfe", true, false).unwrap().is_match(b"a\xff\xfe"));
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

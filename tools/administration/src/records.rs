//! The search in records, and the JSON form of what it finds.

mod json;

pub use json::write_json;

use client::RecordHeader;
use memchr::memmem::Finder;
use regex::bytes::{Regex, RegexBuilder};
use std::ops::Range;

/// The most memory that a compiled regular expression may take. At worst, the time for each byte grows with it.
const REGEX_BYTES_MAX: usize = 32 << 10;

/// Selects the records that have a text in their key, their value, or the key or the value of a header.
#[derive(Clone, Debug)]
pub struct RecordFilter {
    pattern: Pattern,
    is_regex: bool,
}

#[derive(Clone, Debug)]
enum Pattern {
    Exact(Box<Finder<'static>>),
    Regex(Regex),
}

impl RecordFilter {
    /// Compiles a search for `text`. The classes of a regular expression, such as `\w`, are those of ASCII, and `.` is
    /// any byte.
    ///
    /// # Errors
    /// One line that says why the regular expression is invalid.
    pub fn new(text: &str, is_regex: bool, ignores_case: bool) -> Result<Self, String> {
        if !is_regex && !ignores_case {
            return Ok(Self { pattern: Pattern::Exact(Box::new(Finder::new(text).into_owned())), is_regex });
        }
        let pattern = if is_regex { text.to_owned() } else { regex::escape(text) };
        let mut builder = RegexBuilder::new(&pattern);
        builder.unicode(!is_regex).dot_matches_new_line(true);
        let built = builder.case_insensitive(ignores_case).size_limit(REGEX_BYTES_MAX).build();
        built.map(|regex| Self { pattern: Pattern::Regex(regex), is_regex }).map_err(|error| {
            let message = error.to_string();
            let reason = message.lines().last().unwrap_or_default().trim_start_matches("error: ");
            format!("invalid regular expression '{text}': {reason}")
        })
    }

    /// Returns the position of the first match in `bytes`.
    pub fn find(&self, bytes: &[u8]) -> Option<Range<usize>> {
        match &self.pattern {
            Pattern::Exact(finder) => finder.find(bytes).map(|start| start..start + finder.needle().len()),
            Pattern::Regex(regex) => regex.find(bytes).map(|found| found.range()),
        }
    }

    /// Returns whether a record with these parts matches. A null part matches nothing.
    pub fn matches(&self, key: Option<&[u8]>, value: Option<&[u8]>, headers: &[RecordHeader]) -> bool {
        let has = |part: Option<&[u8]>| part.is_some_and(|bytes| self.find(bytes).is_some());
        has(value) || has(key) || headers.iter().any(|it| has(Some(it.key.as_bytes())) || has(it.value.as_deref()))
    }

    /// Returns whether the search is for a plain text. A record can then match only if the bytes of its whole batch
    /// do, whereas an anchor of a regular expression refers to one part of one record.
    pub fn is_literal(&self) -> bool {
        !self.is_regex
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_searches_each_part_of_record_separately() {
        let headers = [RecordHeader { key: "trace".into(), value: Some("T.9".into()) }];
        let matches = |text, is_regex, ignores_case| {
            RecordFilter::new(text, is_regex, ignores_case).unwrap().matches(Some(b"key"), Some(b"\xffA-1"), &headers)
        };
        assert!(["ke", "A-1", "trace", "T.9"].into_iter().all(|text| matches(text, false, false)));
        assert!(!matches("a-1", false, false) && matches("a-1", false, true) && !matches("k.y", false, true));
        assert!(matches("^.A-1", true, false));
        assert!(matches("^k.y$", true, false) && !matches("key.*A", true, false));
    }

    #[test]
    fn regular_expression_is_refused_only_when_it_is_large() {
        assert!(RecordFilter::new(r"\w{40}-é.*\d{8}\b", true, true).is_ok());
        assert!(RecordFilter::new("[a-h][a-p]{2000}", true, false).is_err());
    }

    #[test]
    fn invalid_regular_expression_is_reported_in_one_line() {
        assert_eq!(
            RecordFilter::new("(a", true, false).unwrap_err(),
            "invalid regular expression '(a': unclosed group"
        );
    }
}

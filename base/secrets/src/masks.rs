//! Pure. A set of secret values, and their replacement in a text.

use crate::{
    HIDDEN, Syntax,
    command::secrets_in_command,
    spans::{all_spans, is_in_placeholder, is_literal, is_secret_name, may_be_record_key, password_spans, reference},
};
use percent_encoding::percent_decode_str;
use std::{cmp::Reverse, ops::Range};

/// A shorter value, such as `1` or `on`, says nothing by itself, and is everywhere. It is masked only where it stands as
/// a secret.
const WORD_BYTES_MIN: usize = 4;
/// In a program's log, a shorter value is masked only as a whole word, because it may be a part of others.
const PART_BYTES_MIN: usize = 8;
/// A shorter value may be a name, even with a digit in it.
const MIXED_BYTES_MIN: usize = 6;
/// From this length, even a value of only letters is unlikely to be a name.
const UNIQUE_BYTES_MIN: usize = 12;
/// The same for the value of a name such as `PARTITION_KEY`.
const KEY_BYTES_MIN: usize = 16;
/// The length of 128 bits in hex digits.
const TOKEN_BYTES_MIN: usize = 32;

/// The values to hide.
#[derive(Default)]
pub struct Masks(Vec<Mask>);

#[derive(PartialEq, Eq)]
struct Mask {
    secret: String,
    /// The reference to its variable, if it has one.
    reference: Option<String>,
    /// Whether it is a credential, and not merely a value that a stored scenario leaves out.
    is_credential: bool,
    /// Whether it is only in the environment, where the password of another program is often a name that a topic has too.
    is_inherited: bool,
}

/// A part of a text, and what takes its place.
type Replacement<'a> = (Range<usize>, &'a str);

/// Returns whether a value may well appear in output as something else, such as a name or a number.
pub(crate) fn could_be_word(value: &str) -> bool {
    let is_mixed = value.contains(|symbol: char| !symbol.is_alphabetic() && !"-_./".contains(symbol));
    let is_number = value.chars().all(|symbol| symbol.is_ascii_digit() || "-.".contains(symbol));
    is_number || value.len() < if is_mixed { MIXED_BYTES_MIN } else { UNIQUE_BYTES_MIN }
}

/// Returns whether a value has the form of a topic's name, and is shorter than a random token of those characters.
fn could_be_topic(value: &str) -> bool {
    let is_of_name = |symbol: char| symbol.is_ascii_lowercase() || symbol.is_ascii_digit() || "-_.".contains(symbol);
    value.len() < TOKEN_BYTES_MIN && value.chars().all(is_of_name)
}

fn is_credential(name: &str, value: &str) -> bool {
    is_secret_name(name) && !(may_be_record_key(name) && (value.len() < KEY_BYTES_MIN || value.contains('/')))
}

fn is_of_id(symbol: char) -> bool {
    symbol.is_alphanumeric() || symbol == '-' || symbol == '_'
}

impl Masks {
    /// Adds a value, also as it is after the decoding of its URL. A private key has several lines, and each counts.
    fn add(&mut self, value: &str, variable: Option<&str>, is_credential: bool) {
        // A header has its scheme before the token.
        let token = value.strip_prefix("Bearer ").or(value.strip_prefix("Basic "));
        for line in value.lines().chain(token).map(str::trim).filter(|line| !line.starts_with("-----")) {
            for secret in [line.to_owned(), percent_decode_str(line).decode_utf8_lossy().into_owned()] {
                if is_literal(&secret) {
                    self.insert(Mask {
                        secret,
                        reference: variable.map(reference),
                        is_credential,
                        is_inherited: false,
                    });
                }
            }
        }
    }

    fn insert(&mut self, mask: Mask) {
        if !self.0.contains(&mask) {
            self.0.push(mask);
        }
    }

    fn add_passwords_in(&mut self, text: &str, variable: Option<&str>, is_one_argument: bool) {
        for span in all_spans(text, is_one_argument) {
            self.add(&text[span.range], variable, !span.may_be_record_key);
        }
    }

    pub(crate) fn extend(&mut self, other: Self) {
        for mask in other.0 {
            self.insert(mask);
        }
    }

    /// Adds the value behind a reference, and each password in it by itself.
    pub fn add_variable(&mut self, name: &str, value: &str) {
        self.add(value, Some(name), is_credential(name, value));
        self.add_passwords_in(value, Some(name), false);
    }

    /// Adds a variable of the environment if it has the name of a credential, and otherwise the passwords in it.
    pub(crate) fn add_inherited(&mut self, name: &str, value: &str) {
        let mut found = Self::default();
        if is_secret_name(name) {
            found.add_variable(name, value);
        } else {
            found.add_passwords_in(value, Some(name), true);
        }
        let is_read_by_gregor = ["GREGOR_", "KAFKA_", "AWS_"].iter().any(|prefix| name.starts_with(prefix));
        found.0.iter_mut().for_each(|mask| mask.is_inherited = !is_read_by_gregor);
        self.extend(found);
    }

    pub(crate) fn add_setting(&mut self, name: &str, value: &str) {
        if is_credential(name, value) {
            self.add(value, None, true);
        }
        self.add_passwords_in(value.trim(), None, true);
    }

    pub(crate) fn add_file(&mut self, text: &str) {
        self.add_passwords_in(text, None, false);
    }

    pub(crate) fn add_command(&mut self, words: &[String]) {
        // A property that lacks its `=` is quoted by the error that says so.
        for word in words {
            let name = word.split_once([':', ' ', '=']).map_or("", |(name, _)| name);
            let is_property = name.contains('.') && (is_secret_name(name) || name.ends_with(".jaas.config"));
            if is_property && !word[name.len()..].starts_with('=') {
                self.add(word, None, true);
            }
        }

        for secret in secrets_in_command(words).into_iter().filter(|secret| secret.is_credential) {
            let word = &words[secret.word];
            let name = word[..secret.span.start].trim_end_matches('=');
            let value = &word[secret.span];
            // Of a URL in a variable, the address may stay.
            if password_spans(value, false).is_empty() {
                self.add(value, None, !may_be_record_key(name) || is_credential(name, value));
            }
            self.add_passwords_in(value, None, false);
        }
    }

    /// Returns the occurrences for which `applies` holds. That also gets the characters before and after one.
    fn occurrences(&self, text: &str, applies: impl Fn(&Mask, &[char]) -> bool) -> Vec<Replacement<'_>> {
        let mut found = Vec::new();
        for mask in self.0.iter().filter(|mask| mask.secret.len() >= WORD_BYTES_MIN && text.contains(&mask.secret)) {
            for (start, secret) in text.match_indices(&mask.secret) {
                let end = start + secret.len();
                let neighbours =
                    Vec::from_iter(text[..start].chars().next_back().into_iter().chain(text[end..].chars().next()));
                if applies(mask, &neighbours) && !is_in_placeholder(text, start) {
                    found.push((start..end, mask.reference.as_deref().unwrap_or(HIDDEN)));
                }
            }
        }
        found
    }

    /// Returns the reference that stands for a value, if there is one.
    fn reference_to(&self, value: &str) -> Option<&str> {
        self.0.iter().filter(|mask| mask.secret == value).find_map(|mask| mask.reference.as_deref())
    }

    /// Returns the longest credential that begins at `start` and ends a word. A message may go on right after it.
    fn credential_at(&self, text: &str, start: usize) -> Option<Range<usize>> {
        let is_here = |mask: &&Mask| {
            let after = text[start..].strip_prefix(&mask.secret);
            mask.is_credential && after.is_some_and(|after| !after.starts_with(char::is_alphanumeric))
        };
        self.0.iter().filter(is_here).map(|mask| mask.secret.len()).max().map(|length| start..start + length)
    }

    /// Hides the credentials in gregor's own output.
    pub(crate) fn hide(&self, document: &str, syntax: Syntax) -> String {
        let decoded = syntax.decode(document);
        let text = &*decoded.text;
        let anywhere = self.occurrences(text, |mask, neighbours| {
            let is_whole = mask.secret.len() >= UNIQUE_BYTES_MIN || !neighbours.iter().any(|it| it.is_alphanumeric());
            let is_ambiguous = could_be_word(&mask.secret) || mask.is_inherited && could_be_topic(&mask.secret);
            mask.is_credential && is_whole && !is_ambiguous
        });

        let in_place = all_spans(text, false).into_iter().filter_map(|span| {
            if span.is_certain { Some(span.range) } else { self.credential_at(text, span.range.start) }
        });
        let ranges = anywhere.into_iter().map(|(range, _)| range).chain(in_place);
        replace(document, ranges.map(|range| (decoded.source_of(&range), HIDDEN)).collect())
    }

    fn values_in_log(&self, text: &str) -> Vec<Replacement<'_>> {
        self.occurrences(text, |mask, neighbours| {
            mask.secret.len() >= PART_BYTES_MIN || !neighbours.iter().any(|symbol| symbol.is_alphanumeric())
        })
    }

    /// Replaces the values with their references, and nothing else.
    pub fn replace_values(&self, text: &str) -> String {
        replace(text, self.values_in_log(text))
    }

    /// Hides the values, and whatever else stands as a secret, in a program's text that only people read.
    pub(crate) fn hide_in_log(&self, text: &str) -> String {
        let mut found = self.values_in_log(text);
        for span in all_spans(text, false).into_iter().filter(|span| !span.may_be_record_key) {
            found.push((span.range.clone(), self.reference_to(&text[span.range]).unwrap_or(HIDDEN)));
        }
        replace(text, found)
    }

    /// Hides the values of variables and the passwords of URLs in a text that is searched for ids, which must stay as they
    /// are. An id may be a number, have a value such as a prefix in it, or follow a name such as `token`.
    pub(crate) fn hide_in_data(&self, text: &str) -> String {
        let mut found = self.occurrences(text, |mask, neighbours| {
            let is_number = mask.secret.bytes().all(|byte| byte.is_ascii_digit());
            mask.reference.is_some() && !is_number && !neighbours.iter().copied().any(is_of_id)
        });
        for span in all_spans(text, false) {
            if span.is_certain && text[span.range.end..].starts_with('@') {
                found.push((span.range.clone(), self.reference_to(&text[span.range]).unwrap_or(HIDDEN)));
            }
        }
        replace(text, found)
    }
}

/// Replaces parts of a text. Parts that overlap get the replacement of the first and longest.
fn replace(text: &str, mut parts: Vec<Replacement<'_>>) -> String {
    parts.sort_by_key(|(range, replacement)| (range.start, Reverse(range.end), *replacement == HIDDEN));
    let mut replaced = String::with_capacity(text.len());
    let mut end = 0;
    for (range, replacement) in parts {
        if range.start >= end {
            replaced += &text[end..range.start];
            replaced += replacement;
        }
        end = end.max(range.end);
    }
    replaced + &text[end..]
}

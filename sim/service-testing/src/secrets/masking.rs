//! Pure. Replaces secret values with their references in what a service or a command has printed.

use super::{
    Variables, reference,
    spans::{password_spans, placeholder_length},
};
use percent_encoding::percent_decode_str;
use std::cmp::Reverse;

/// A shorter value, such as `1` or `on`, says nothing by itself, and is everywhere. It is masked only in a URL's login.
const WORD_BYTES_MIN: usize = 4;
/// A shorter value is masked only as a whole word, because it may be a part of others.
const PART_BYTES_MIN: usize = 8;

/// The texts to hide, the longest first.
pub struct Masks(Vec<Mask>);

struct Mask {
    secret: String,
    reference: String,
}

impl Masks {
    /// Masks each value, and each password in it by itself, also as it is after the decoding of its URL.
    pub(super) fn of_values(values: &Variables) -> Self {
        let mut masks = Vec::new();
        for (name, value) in values {
            let inner = password_spans(value, false).into_iter().map(|span| &value[span]);
            // A header has its scheme before the token.
            let token = value.strip_prefix("Bearer ").or(value.strip_prefix("Basic "));
            for written in [value.as_str()].into_iter().chain(inner).chain(token) {
                for secret in [written.to_owned(), percent_decode_str(written).decode_utf8_lossy().into_owned()] {
                    masks.push(Mask { secret, reference: reference(name) });
                }
            }
        }
        masks.retain(|mask| !["", "true", "false"].contains(&mask.secret.as_str()));
        masks.sort_by_key(|mask| Reverse(mask.secret.len()));
        Self(masks)
    }

    /// Hides the values in a text that only people read.
    pub fn hide_in_log(&self, text: &str) -> String {
        self.hide(text, |secret, neighbours| {
            secret.len() >= PART_BYTES_MIN || !neighbours.into_iter().flatten().any(char::is_alphanumeric)
        })
    }

    /// Hides the values in a text that is searched for ids, which must stay as they are. An id may be a number, or have a
    /// value such as a prefix in it.
    pub fn hide_in_output(&self, text: &str) -> String {
        let is_of_id = |symbol: char| symbol.is_alphanumeric() || symbol == '-' || symbol == '_';
        self.hide(text, |secret, neighbours| {
            !secret.bytes().all(|byte| byte.is_ascii_digit()) && !neighbours.into_iter().flatten().any(is_of_id)
        })
    }

    /// `applies` gets an occurrence of a value, with the characters before and after it.
    fn hide(&self, text: &str, applies: impl Fn(&str, [Option<char>; 2]) -> bool) -> String {
        if !self.0.iter().any(|mask| text.contains(&mask.secret)) {
            return text.to_owned();
        }
        let mut hidden = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(first) = rest.chars().next() {
            let before = hidden.chars().next_back();
            let is_here = |mask: &&Mask| {
                let Some(after) = rest.strip_prefix(&mask.secret) else { return false };
                let neighbours = [before, after.chars().next()];
                let is_in_login = neighbours == [Some(':'), Some('@')];
                is_in_login || (mask.secret.len() >= WORD_BYTES_MIN && applies(&mask.secret, neighbours))
            };
            if let Some(mask) = self.0.iter().find(is_here) {
                hidden += &mask.reference;
                rest = &rest[mask.secret.len()..];
                continue;
            }
            let kept = if first == '{' { placeholder_length(rest).unwrap_or(1) } else { first.len_utf8() };
            hidden += &rest[..kept];
            rest = &rest[kept..];
        }
        hidden
    }
}

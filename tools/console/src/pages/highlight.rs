//! Pure. Colours for the text of a schema, which is JSON or a `.proto` file, and for a diff.

use maud::{Html, html};

/// A longer text stays plain, because its markup would be many times as large.
const HIGHLIGHTED_BYTES_MAX: usize = 256 << 10;
const KEYWORDS: &str = "true false null syntax package import public option message enum oneof map repeated optional \
                        required reserved extend extensions service rpc returns stream";

pub(super) fn schema(text: &str) -> Html {
    let tokens = if text.len() > HIGHLIGHTED_BYTES_MAX { vec![(text, None)] } else { tokens(text) };
    block(tokens)
}

pub(super) fn diff(text: &str) -> Html {
    let class = |line: &str| match line.chars().next() {
        Some('+') => Some("code-added"),
        Some('-') => Some("code-removed"),
        Some('@') => Some("muted"),
        _ => None,
    };
    // The first two lines name the versions, as the card's title does.
    block(text.split_inclusive('\n').skip(2).map(|line| (line, class(line))).collect())
}

/// A piece of text, and its class in the style sheet.
type Token<'a> = (&'a str, Option<&'static str>);

fn block(tokens: Vec<Token<'_>>) -> Html {
    html! {
        pre tabindex="0" {
            @for (text, style) in tokens {
                @if let Some(style) = style { span class=(style) { (text) } } @else { (text) }
            }
        }
    }
}

fn tokens(mut rest: &str) -> Vec<Token<'_>> {
    let is_in_word = |symbol: char| symbol.is_ascii_alphanumeric() || symbol == '_' || symbol == '.';
    let mut tokens = Vec::new();
    while let Some(first) = rest.chars().next() {
        let length = match first {
            '"' | '\'' => string_length(rest, first),
            '/' if rest.starts_with("//") => rest.find('\n'),
            '/' if rest.starts_with("/*") => rest.find("*/").map(|at| at + 2),
            _ if is_in_word(first) => rest.find(|symbol: char| !is_in_word(symbol)),
            _ => Some(first.len_utf8()),
        };
        let (token, after) = rest.split_at(length.unwrap_or(rest.len()));

        let class = match first {
            '"' if after.starts_with(':') => Some("code-keyword"),
            '"' | '\'' => Some("code-string"),
            '/' => Some("muted"),
            '0'..='9' => Some("code-number"),
            'a'..='z' if KEYWORDS.split(' ').any(|keyword| keyword == token) => Some("code-keyword"),
            _ => None,
        };
        tokens.push((token, class));
        rest = after;
    }
    tokens
}

/// Returns the bytes of the string at the start of `text`, with its quotes, unless it never ends.
fn string_length(text: &str, quote: char) -> Option<usize> {
    let mut is_escaped = false;
    for (at, symbol) in text.char_indices().skip(1) {
        if symbol == quote && !is_escaped {
            return Some(at + 1);
        }
        is_escaped = !is_escaped && symbol == '\\';
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn highlighting_keeps_and_escapes_all_text() {
        for text in ["é /* open", "'open\\", "message A {} // é\n/"] {
            assert_eq!(tokens(text).into_iter().map(|(token, _)| token).collect::<String>(), text);
        }
        assert!(
            schema(r#"{"a": "\"<b>"}"#).into_string().contains(r#""code-string">&quot;\&quot;&lt;b&gt;&quot;</span>"#)
        );
    }
}

//! Pure. Undoes the escaping of a document, so that a secret is found however it is written there.

use std::{borrow::Cow, ops::Range};

const ENTITIES: [(&str, char); 7] = [
    ("&amp;", '&'),
    ("&lt;", '<'),
    ("&gt;", '>'),
    ("&quot;", '"'),
    ("&apos;", '\''),
    ("&#39;", '\''),
    ("&#x27;", '\''),
];

/// How a document escapes its texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// It does not.
    Plain,
    /// With backslashes between double quotes, as TOML and JavaScript do too.
    Json,
    /// With the entities of XML and HTML.
    Markup,
    /// With backslashes before punctuation.
    Markdown,
}

/// The texts of a document. A line break stands for each character of its structure, so that no secret spans two texts.
pub(crate) struct DecodedText<'a> {
    pub text: Cow<'a, str>,
    /// For each escape, the offsets of its end in `text` and in the document.
    escapes: Vec<(usize, usize)>,
}

impl Syntax {
    pub(crate) fn decode(self, document: &str) -> DecodedText<'_> {
        let special: &[char] = match self {
            Self::Plain => return DecodedText { text: document.into(), escapes: Vec::new() },
            Self::Json => &['"', '\\'],
            Self::Markup => &['"', '&', '<', '>'],
            Self::Markdown => &['\\'],
        };
        let mut text = String::with_capacity(document.len());
        let mut escapes = Vec::new();
        let mut rest = document;
        while let Some(start) = rest.find(special) {
            let (symbol, length) = self.decode_first(&rest[start..]);
            text += &rest[..start];
            text.push(symbol);
            rest = &rest[start + length..];
            if length > 1 {
                escapes.push((text.len(), document.len() - rest.len()));
            }
        }
        DecodedText { text: (text + rest).into(), escapes }
    }

    /// Returns what the special character at the start of a text begins, and the length of that.
    fn decode_first(self, text: &str) -> (char, usize) {
        match text.as_bytes() {
            [b'\\', b'u', ..] if self == Self::Json => {
                let code = text.get(2..6).and_then(|digits| u32::from_str_radix(digits, 16).ok());
                code.map_or(('\\', 1), |code| (char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER), 6))
            }
            [b'\\', b'b' | b'f' | b'n' | b'r', ..] if self == Self::Json => ('\n', 2),
            [b'\\', b't', ..] if self == Self::Json => ('\t', 2),
            [b'\\', escaped, ..] if escaped.is_ascii_punctuation() => (char::from(*escaped), 2),
            [b'\\', ..] => ('\\', 1),
            [b'&', ..] => {
                let entity = ENTITIES.iter().find(|(entity, _)| text.starts_with(entity));
                entity.map_or(('&', 1), |(entity, symbol)| (*symbol, entity.len()))
            }
            _ => ('\n', 1),
        }
    }
}

impl DecodedText<'_> {
    /// Returns the part of the document from which a part of the text comes.
    pub fn source_of(&self, range: &Range<usize>) -> Range<usize> {
        let source = |offset: usize| {
            let earlier = &self.escapes[..self.escapes.partition_point(|(end, _)| *end <= offset)];
            earlier.last().map_or(offset, |(end, in_document)| in_document + (offset - end))
        };
        source(range.start)..source(range.end)
    }
}

//! Pure. A JSON value that is read where it is stored. A parsed tree could take thirty times the memory of its record,
//! and would round its numbers.

use serde::de::IgnoredAny;
use serde_json::{Deserializer, Value};
use std::{
    borrow::Cow,
    hash::{DefaultHasher, Hash, Hasher},
    iter,
};

/// The depth below which arrays and objects are compared by their texts. Each level reads its values once more.
const DIGEST_LEVELS_MAX: u32 = 16;

/// A record, or a value in it.
#[derive(Clone, Copy, Debug)]
pub(super) enum JsonNode<'a> {
    /// Valid JSON without white space around it.
    Json(&'a str),
    /// A string without quotes and escapes, which need not be UTF-8.
    Text(&'a [u8]),
    Integer(i64),
    /// The record itself, or its headers.
    Object(&'a [(&'a str, JsonNode<'a>)]),
}

impl<'a> JsonNode<'a> {
    pub(super) const NULL: Self = Self::Json("null");

    pub(super) fn boolean(value: bool) -> Self {
        Self::Json(if value { "true" } else { "false" })
    }

    pub(super) fn is_null(self) -> bool {
        matches!(self, Self::Json("null"))
    }

    /// As in jq, everything is true but `false` and `null`.
    pub(super) fn is_true(self) -> bool {
        !matches!(self, Self::Json("false" | "null"))
    }

    pub(super) fn is_string(self) -> bool {
        match self {
            Self::Json(json) => json.starts_with('"'),
            Self::Text(_) => true,
            Self::Integer(_) | Self::Object(_) => false,
        }
    }

    pub(super) fn is_number(self) -> bool {
        match self {
            Self::Json(json) => json.starts_with(|symbol: char| symbol == '-' || symbol.is_ascii_digit()),
            Self::Integer(_) => true,
            Self::Text(_) | Self::Object(_) => false,
        }
    }

    pub(super) fn is_array(self) -> bool {
        matches!(self, Self::Json(json) if json.starts_with('['))
    }

    pub(super) fn is_object(self) -> bool {
        match self {
            Self::Json(json) => json.starts_with('{'),
            Self::Object(_) => true,
            Self::Text(_) | Self::Integer(_) => false,
        }
    }

    /// Returns a hash that equal values share, whatever their white space, their escapes and the order of their fields.
    pub(super) fn digest(self) -> u64 {
        self.digest_within(DIGEST_LEVELS_MAX)
    }

    fn digest_within(self, levels: u32) -> u64 {
        if levels > 0 && self.is_object() {
            let fields = self.fields().map(|(name, value)| hash(&(name, value.digest_within(levels - 1))));
            return fields.fold(hash(&'{'), u64::wrapping_add);
        }
        if levels > 0 && self.is_array() {
            let elements = self.elements().map(|element| element.digest_within(levels - 1));
            return elements.fold(hash(&'['), |before, element| hash(&(before, element)));
        }

        let mut text = self.text();
        // This makes `1.0` equal to `1`. An integer keeps all its digits.
        if self.is_number()
            && text.contains(['.', 'e', 'E'])
            && let Ok(number) = text.parse::<f64>()
        {
            text = Cow::Owned(number.to_string());
        }
        hash(&(self.is_string(), text))
    }

    /// Returns the contents of a string, and the JSON of any other value.
    pub(super) fn text(self) -> Cow<'a, str> {
        match self {
            Self::Json(json) if self.is_string() => {
                let contents = self.between('"', '"');
                if !contents.contains('\\') {
                    return Cow::Borrowed(contents);
                }
                // JSON allows half of a surrogate pair, which a `String` does not.
                serde_json::from_str::<String>(json).map_or(Cow::Borrowed(contents), Cow::Owned)
            }
            Self::Json(json) => Cow::Borrowed(json),
            Self::Text(bytes) => String::from_utf8_lossy(bytes),
            Self::Integer(number) => Cow::Owned(number.to_string()),
            Self::Object(fields) => {
                let entry = |(name, value): &(&str, JsonNode<'_>)| format!("{}:{}", Value::from(*name), value.json());
                let entries: Vec<String> = fields.iter().map(entry).collect();
                Cow::Owned(format!("{{{}}}", entries.join(",")))
            }
        }
    }

    fn json(self) -> String {
        let text = self.text().into_owned();
        if self.is_string() { Value::String(text).to_string() } else { text }
    }

    /// Returns the last field of an object with this name, as jq does.
    pub(super) fn field(self, wanted: &str) -> Option<Self> {
        self.fields().filter(|(name, _)| name == wanted).map(|(_, value)| value).last()
    }

    /// Returns an element of an array. A negative index counts from the end.
    pub(super) fn element(self, index: isize) -> Option<Self> {
        let first = if index < 0 { self.elements().count() } else { 0 };
        self.elements().nth(first.checked_add_signed(index)?)
    }

    /// Returns the values in an array or an object. Any other value has none.
    pub(super) fn children(self) -> impl Iterator<Item = Self> {
        self.fields().map(|(_, value)| value).chain(self.elements())
    }

    fn elements(self) -> impl Iterator<Item = Self> {
        split_values(self.between('[', ']')).map(Self::Json)
    }

    /// Returns the names and the values in an object, in order. Any other value has none.
    pub(super) fn fields(self) -> Box<dyn Iterator<Item = (Cow<'a, str>, Self)> + 'a> {
        if let Self::Object(fields) = self {
            return Box::new(fields.iter().map(|(name, value)| (Cow::Borrowed(*name), *value)));
        }

        let mut values = split_values(self.between('{', '}')).map(Self::Json);
        Box::new(iter::from_fn(move || Some((values.next()?.text(), values.next()?))))
    }

    /// Returns the JSON between two delimiters, or nothing if the value does not have them.
    fn between(self, opening: char, closing: char) -> &'a str {
        let Self::Json(json) = self else { return "" };
        json.strip_prefix(opening).and_then(|rest| rest.strip_suffix(closing)).unwrap_or_default()
    }
}

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Splits the inside of an array into its elements, or that of an object into names and values in turn. The parser
/// skips a value without recursion, however deep it is.
fn split_values(mut rest: &str) -> impl Iterator<Item = &str> {
    iter::from_fn(move || {
        let text = rest.trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
        let mut values = Deserializer::from_str(text).into_iter::<IgnoredAny>();
        values.next()?.ok()?;

        let (value, after) = text.split_at(values.byte_offset());
        rest = after;
        Some(value)
    })
}

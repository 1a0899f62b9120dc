//! Builds the most expensive requests of an API from its schema, for `broker/tests/cluster/bounds.rs` and
//! `tests/bench/flood`.
//!
//! Each request is a plausible one with a single element in each array ([`values`]), except that one string is long,
//! or one array is filled, or both.

#[path = "internal.rs"]
mod internal;
#[path = "values.rs"]
mod values;

pub use values::{TOPIC, Target};

use bytes::{BufMut, Bytes};
use protocol::{
    api::Api,
    cost::RequestCost,
    frame::{FrameError, LENGTH_BYTES, parse_request_head},
    guard::schema::{Field, FieldType},
};

/// The longest string of the protocol, in bytes.
pub const STRING_BYTES_MAX: usize = i16::MAX as usize;
/// The path of the header's only string.
const CLIENT_ID: [&str; 1] = ["client_id"];
/// The number of bytes at the end of a value that make it distinct.
const SUFFIX_BYTES: usize = 4;

/// How large the requests are.
#[derive(Clone, Copy)]
pub struct Scale {
    /// The elements of a filled array. It gets fewer if the request would be rejected.
    pub elements: usize,
    /// The most bytes of a filled array.
    pub array_bytes: usize,
    /// The length of a long string in a request with a filled array. In other requests it is the protocol's maximum.
    pub string_bytes: usize,
}

/// A request that the guard accepts.
pub struct WorstRequest {
    /// What is large in it.
    pub description: String,
    /// The frame, with its length prefix.
    pub frame: Bytes,
    /// The number of elements in its filled array.
    pub elements: usize,
    /// What the server charges for it.
    pub cost: RequestCost,
}

/// The names of a field and of the fields that enclose it, outermost first.
type FieldPath = Vec<&'static str>;

/// What differs between the elements of a filled array.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Distinct {
    Nothing,
    /// The strings. Ids stay the same, so that elements which look different may refer to the same thing.
    Names,
    /// Partitions and ids.
    Numbers,
    /// Both in the first half of the array, and nothing in the second.
    FirstHalf,
}

/// What is large in a request.
#[derive(Clone, Debug, Default)]
struct Shape {
    long: Option<FieldPath>,
    filled: Option<(FieldPath, Distinct)>,
    has_unknown_tags: bool,
}

/// Returns the worst requests of an API version. The first is the small request from which the others are derived.
pub fn requests(api: &'static Api, version: i16, target: &Target<'_>, scale: Scale) -> Vec<WorstRequest> {
    let build = |(number, shape): (usize, &Shape)| {
        let streams_group = values::streams_group(api, version, number);
        let mut elements = scale.elements;
        loop {
            let scale = Scale { elements, ..scale };
            let mut writer = RequestWriter {
                api,
                version,
                target,
                scale,
                shape,
                streams_group: &streams_group,
                path: Vec::new(),
                elements: 1,
            };
            let frame = writer.frame()?;
            match cost(&frame, target) {
                Ok(cost) => {
                    let description = format!("{} v{version} {shape:?}", api.name);
                    return Some(WorstRequest { description, frame, elements: writer.elements, cost });
                }
                Err(error) => assert!(writer.elements > 1, "{shape:?}: {error}"),
            }
            elements = writer.elements * 7 / 8;
        }
    };
    let shapes = shapes(api, version);
    internal::requests(api, target, scale).into_iter().chain(shapes.iter().enumerate().filter_map(build)).collect()
}

fn cost(frame: &Bytes, target: &Target<'_>) -> Result<RequestCost, FrameError> {
    parse_request_head(frame.slice(LENGTH_BYTES..), target.plane)?.cost()
}

fn shapes(api: &Api, version: i16) -> Vec<Shape> {
    let mut strings = vec![CLIENT_ID.to_vec()];
    let mut arrays = Vec::new();
    find_fields(api.request.fields, version, &[], &mut strings, &mut arrays);
    let mut shapes = vec![Shape::default()];
    shapes.extend(strings.iter().map(|string| Shape { long: Some(string.clone()), ..Shape::default() }));
    if version >= api.request.flexible_since {
        shapes.push(Shape { has_unknown_tags: true, ..Shape::default() });
    }
    for array in &arrays {
        let fill = |distinct, long| Shape { long, filled: Some((array.clone(), distinct)), has_unknown_tags: false };
        shapes.extend([Distinct::Nothing, Distinct::Names, Distinct::Numbers].map(|distinct| fill(distinct, None)));
        // A handler can repeat the strings of the elements, and of the structs that enclose them.
        let related = strings[1..].iter().filter(|string| array.starts_with(&string[..string.len() - 1]));
        shapes.extend(related.map(|string| fill(Distinct::FirstHalf, Some(string.clone()))));
    }
    shapes
}

/// Adds the paths of the arrays, and of the strings and byte arrays other than records.
fn find_fields(
    fields: &[Field],
    version: i16,
    parent: &[&'static str],
    strings: &mut Vec<FieldPath>,
    arrays: &mut Vec<FieldPath>,
) {
    for field in fields.iter().filter(|field| field.is_in(version) && !field.holds_records) {
        let path = [parent, &[field.name]].concat();
        if matches!(field.kind, FieldType::String | FieldType::Bytes | FieldType::Array(FieldType::String)) {
            strings.push(path.clone());
        }
        if matches!(field.kind, FieldType::Array(_) | FieldType::Structs(_)) {
            arrays.push(path.clone());
        }
        if let FieldType::Structs(nested) | FieldType::Struct(nested) = field.kind {
            find_fields(nested, version, &path, strings, arrays);
        }
    }
}

/// Encoded values, with the positions of the suffixes that can make a copy distinct.
#[derive(Default)]
struct Encoded {
    bytes: Vec<u8>,
    name_suffixes: Vec<usize>,
    number_suffixes: Vec<usize>,
}

impl Encoded {
    fn put_varint(&mut self, mut number: usize) {
        while number >= 0x80 {
            self.bytes.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.bytes.push(number as u8);
    }

    /// Appends `count` distinct copies of `element`.
    fn put_distinct(&mut self, element: &mut Encoded, count: usize) {
        for index in 0..count {
            let letters = [1, 26, 26 * 26, 26 * 26 * 26].map(|unit| b'a' + (index / unit % 26) as u8);
            for &at in &element.name_suffixes {
                element.bytes[at..at + SUFFIX_BYTES].copy_from_slice(&letters);
            }
            for &at in &element.number_suffixes {
                element.bytes[at..at + SUFFIX_BYTES].copy_from_slice(&(index as u32).to_be_bytes());
            }
            self.bytes.extend_from_slice(&element.bytes);
        }
    }
}

/// Encodes the request of one shape. Its methods return `None` if the elements have nothing that could be distinct.
struct RequestWriter<'a> {
    api: &'static Api,
    version: i16,
    target: &'a Target<'a>,
    scale: Scale,
    shape: &'a Shape,
    streams_group: &'a str,
    /// The field that is being written.
    path: FieldPath,
    /// The number of elements that the filled array got.
    elements: usize,
}

impl RequestWriter<'_> {
    fn frame(&mut self) -> Option<Bytes> {
        let mut out = Encoded::default();
        out.bytes.put_i32(0);
        out.bytes.put_i16(self.api.key.0);
        out.bytes.put_i16(self.version);
        out.bytes.put_i32(1);
        let client_id_bytes = if self.shape.long.as_deref() == Some(&CLIENT_ID[..]) { STRING_BYTES_MAX } else { 1 };
        out.bytes.put_i16(client_id_bytes as i16);
        out.bytes.put_bytes(b'c', client_id_bytes);
        if self.is_flexible() {
            out.bytes.push(0);
        }
        self.fields(self.api.request.fields, Distinct::Nothing, &mut out)?;
        let length = (out.bytes.len() - LENGTH_BYTES) as i32;
        out.bytes[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
        Some(out.bytes.into())
    }

    fn is_flexible(&self) -> bool {
        self.version >= self.api.request.flexible_since
    }

    /// Writes a length, or null, in `width` bytes unless the version is flexible.
    fn put_length(&self, length: Option<usize>, width: usize, out: &mut Encoded) {
        match self.is_flexible() {
            true => out.put_varint(length.map_or(0, |length| length + 1)),
            false => out.bytes.put_int(length.map_or(-1, |length| length as i64), width),
        }
    }

    fn fields(&mut self, fields: &[Field], distinct: Distinct, out: &mut Encoded) -> Option<()> {
        let version = self.version;
        let mut tagged = Vec::new();
        for field in fields.iter().filter(|field| field.is_in(version)) {
            let is_nullable = version >= field.nullable_since;
            self.path.push(field.name);
            if let Some(tag) = field.tag {
                let mut value = Encoded::default();
                self.value(&field.kind, is_nullable, Distinct::Nothing, &mut value)?;
                tagged.push((tag as usize, value.bytes));
            } else if field.holds_records {
                self.put_length(Some(self.target.records.len()), 4, out);
                out.bytes.put_slice(self.target.records);
            } else {
                self.value(&field.kind, is_nullable, distinct, out)?;
            }
            self.path.pop();
        }
        if self.shape.has_unknown_tags && self.path.is_empty() {
            self.elements = self.scale.elements.min(self.api.limits.tagged_fields_max - tagged.len());
            tagged.extend((0..self.elements).map(|index| (100 + index, Vec::new())));
        }
        if self.is_flexible() {
            tagged.sort();
            out.put_varint(tagged.len());
            for (tag, value) in tagged {
                out.put_varint(tag);
                out.put_varint(value.len());
                out.bytes.extend(value);
            }
        }
        Some(())
    }

    fn value(&mut self, kind: &FieldType, is_nullable: bool, distinct: Distinct, out: &mut Encoded) -> Option<()> {
        match kind {
            FieldType::Bool => out.bytes.push(self.flag().into()),
            FieldType::Int8 => out.bytes.put_int(self.number(), 1),
            FieldType::Int16 | FieldType::Uint16 => out.bytes.put_int(self.number(), 2),
            FieldType::Int32 => out.bytes.put_int(self.number(), 4),
            FieldType::Int64 => out.bytes.put_i64(self.number()),
            FieldType::Float64 => out.bytes.put_f64(values::RATE),
            FieldType::Uuid => out.bytes.put_slice(&self.uuid()),
            FieldType::String => self.string(2, is_nullable, distinct, out),
            FieldType::Bytes => self.string(4, is_nullable, Distinct::Nothing, out),
            FieldType::Array(element) => self.array(element, is_nullable, out)?,
            FieldType::Structs(fields) => self.array(&FieldType::Struct(fields), is_nullable, out)?,
            FieldType::Struct(fields) => {
                if is_nullable {
                    out.bytes.push(1);
                }
                self.fields(fields, distinct, out)?;
            }
        }
        let has_suffix = matches!(kind, FieldType::Int32 | FieldType::Int64 | FieldType::Uuid);
        if has_suffix && matches!(distinct, Distinct::Numbers | Distinct::FirstHalf) && self.is_identifier() {
            out.number_suffixes.push(out.bytes.len() - SUFFIX_BYTES);
        }
        Some(())
    }

    /// Writes a string or a byte array.
    fn string(&self, length_width: usize, is_nullable: bool, distinct: Distinct, out: &mut Encoded) {
        let is_long = self.shape.long.as_ref() == Some(&self.path);
        let has_suffix = matches!(distinct, Distinct::Names | Distinct::FirstHalf);
        let Some(text) = self.text().or((!is_nullable || is_long || has_suffix).then_some("a")) else {
            return self.put_length(None, length_width, out);
        };
        let length = match (is_long, &self.shape.filled) {
            (true, None) => STRING_BYTES_MAX,
            (true, Some(_)) => self.scale.string_bytes,
            (false, _) => text.len() + if has_suffix { SUFFIX_BYTES } else { 0 },
        };
        self.put_length(Some(length), length_width, out);
        out.bytes.put_slice(text.as_bytes());
        out.bytes.put_bytes(b'x', length - text.len());
        if has_suffix {
            out.name_suffixes.push(out.bytes.len() - SUFFIX_BYTES);
        }
    }

    fn array(&mut self, element: &FieldType, is_nullable: bool, out: &mut Encoded) -> Option<()> {
        let filled = self.shape.filled.as_ref();
        let Some(&(_, distinct)) = filled.filter(|(array, _)| *array == self.path) else {
            let mut large = filled.map(|(array, _)| array).into_iter().chain(&self.shape.long);
            let is_needed = large.any(|path| path.starts_with(&self.path));
            let length = if is_needed { Some(1) } else { self.array_length(is_nullable) };
            self.put_length(length, 4, out);
            return if length == Some(1) { self.value(element, false, Distinct::Nothing, out) } else { Some(()) };
        };
        let mut plain = Encoded::default();
        let mut varied = Encoded::default();
        self.value(element, false, Distinct::Nothing, &mut plain)?;
        self.value(element, false, distinct, &mut varied)?;
        self.elements = self.scale.elements.min(self.scale.array_bytes / varied.bytes.len()).max(1);
        let distinct_count = match distinct {
            Distinct::Nothing => 0,
            Distinct::FirstHalf => self.elements / 2,
            _ if varied.name_suffixes.is_empty() && varied.number_suffixes.is_empty() => return None,
            Distinct::Names | Distinct::Numbers => self.elements,
        };
        self.put_length(Some(self.elements), 4, out);
        out.put_distinct(&mut varied, distinct_count);
        out.bytes.extend_from_slice(&plain.bytes.repeat(self.elements - distinct_count));
        Some(())
    }
}

//! Pure. Protobuf: `protox` parses the text, and `prost-reflect` resolves it and converts records.
//!
//! A record names its message by position. Positions count the `message` declarations in the registry's text
//! (Confluent's `ProtobufSchema.toMessageName`): a `map<>` field has none, but an entry that is written out with
//! `option map_entry = true` is one. The descriptor of a parsed schema has each message at that position.

mod built_in;
mod compatibility;
mod example;
mod guard;
mod printer;
mod record;
mod unresolved;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use collections::{SortedMap, SortedSet};
use prost_reflect::prost::Message;
use prost_reflect::prost_types::field_descriptor_proto::Label;
use prost_reflect::prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto};
use prost_reflect::{
    DescriptorPool, FieldDescriptor, FileDescriptor, Kind, MapKey, MessageDescriptor, OneofDescriptor, ReflectMessage,
    Syntax, Value,
};
use protox::file::{File, FileResolver, GoogleFileResolver};

use self::printer::Form;
use self::unresolved::UndefinedOptions;
use crate::budget::Budget;
use crate::error::{Failure, Result, fail, listed};
use crate::{References, Texts, check_name_length, qualified};

/// The file name that Confluent's `ProtobufSchema` gives to a schema.
const ROOT: &str = "default";

pub(crate) struct ProtobufSchema {
    file: FileDescriptor,
    /// The message to encode. A file of enums has none.
    message: Option<MessageDescriptor>,
}

pub(crate) fn parse(text: &str, references: &References) -> Result<(ProtobufSchema, Texts)> {
    parse_with(text, references, Form::Normalized)
}

fn parse_with(text: &str, references: &References, normal_form: Form) -> Result<(ProtobufSchema, Texts)> {
    let budget = &Budget::new();
    let loaded = load(text, references, budget)?;
    if binary(text).is_some() {
        // A descriptor can say what no text can, and the text is what a registry stores.
        let text = printer::print(&loaded, Form::OfDescriptor, budget)?;
        return parse_with(&text, references, Form::NormalizedDescriptor);
    }
    let canonical = printer::print(&loaded, Form::Canonical, budget)?;
    let normalized = printer::print(&loaded, normal_form, budget)?;
    // A registry parses the stored text again, and that can be nested deeper or have longer names.
    [&canonical, &normalized]
        .into_iter()
        .filter(|printed| *printed != text)
        .try_for_each(|printed| load(printed, references, &Budget::new()).map(drop))?;
    let file = loaded.file;
    let serialized = Some(BASE64_STANDARD.encode(file.encode_to_vec()));
    let message = file.messages().next();
    Ok((ProtobufSchema { file, message }, Texts { canonical, normalized, serialized }))
}

struct LoadedFile {
    /// The file with its imports.
    file: FileDescriptor,
    /// Its descriptor before the type names were resolved.
    written: FileDescriptorProto,
    undefined_options: UndefinedOptions,
}

fn load(text: &str, references: &References, budget: &Budget) -> Result<LoadedFile> {
    let mut loader = Loader { references, budget, pool: DescriptorPool::new(), public_paths: SortedMap::new() };
    let (written, encoded) = read(ROOT, text, budget)?;
    let undefined_options = loader.load(written.clone(), encoded)?;
    guard::check_maps(&loader.pool)?;
    let file = loader.pool.get_file_by_name(ROOT).expect("the file was just loaded");
    Ok(LoadedFile { file, written, undefined_options })
}

/// The imports of a file, without those that a registry knows by itself.
pub(crate) fn imports(text: &str) -> Result<Vec<String>> {
    let (file, _) = read(ROOT, text, &Budget::new())?;
    let mut names = file.dependency;
    names.retain(|name| !is_built_in(name));
    Ok(names)
}

fn is_built_in(import: &str) -> bool {
    built_in::text(import).is_some() || GoogleFileResolver::new().open_file(import).is_ok()
}

/// No statement of a `.proto` file is base64: it has a `;` or a `{`.
fn binary(text: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(text.trim()).ok()
}

/// The unresolved descriptor of a file, and for a binary one its bytes, which also have the custom options. It drops the
/// source locations, which `prost-reflect` would search once for each option and each error.
fn read(name: &str, text: &str, budget: &Budget) -> Result<(FileDescriptorProto, Option<Vec<u8>>)> {
    if text.trim().is_empty() {
        fail!("the schema is empty");
    }
    let Some(bytes) = binary(text) else {
        guard::check_text(text)?;
        // Only the `Debug` text has the line and the column.
        let located = |error| Failure::new(format!("{error:?}").replacen(&format!("{name}:"), "line ", 1));
        let file = File::from_source(name, text).map_err(located)?;
        let mut file = FileDescriptorProto { source_code_info: None, ..file.into() };
        move_generated_entries_last(&mut file.message_type);
        return Ok((file, None));
    };
    let invalid = |failure: Failure| {
        Failure::new(format!("expected a .proto file or a FileDescriptorProto in base64: {}", failure.of_schema()))
    };
    let mut file = record::read(&FileDescriptorProto::default().descriptor(), &bytes, budget).map_err(invalid)?;
    file.clear_field_by_name("source_code_info");
    file.set_field_by_name("name", Value::String(name.to_owned()));
    guard::check_options_are_interpreted(&file)?;
    Ok((file.transcode_to().map_err(Failure::new)?, Some(file.encode_to_vec())))
}

/// Whether the parser has generated this message for a `map<>` field. It leaves the options of a text uninterpreted.
fn is_generated_entry(parsed: &DescriptorProto) -> bool {
    parsed.options.as_ref().is_some_and(|options| options.map_entry())
}

/// Gives each declared message its position in the text, as Confluent's `ProtobufSchema.toDynamicMessage` does.
fn move_generated_entries_last(messages: &mut Vec<DescriptorProto>) {
    let (entries, declared): (Vec<_>, Vec<_>) = messages.drain(..).partition(is_generated_entry);
    for mut message in declared {
        move_generated_entries_last(&mut message.nested_type);
        messages.push(message);
    }
    messages.extend(entries);
}

struct Loader<'a> {
    references: &'a References<'a>,
    budget: &'a Budget,
    pool: DescriptorPool,
    /// For each file that was started, the number of paths along public imports. `prost-reflect` follows every one.
    public_paths: SortedMap<String, usize>,
}

impl Loader<'_> {
    fn load(&mut self, mut file: FileDescriptorProto, encoded: Option<Vec<u8>>) -> Result<UndefinedOptions> {
        let _level = self.budget.descend()?;
        guard::check_file(&file, self.budget)?;

        // A binary descriptor needs all its imports, which have the names of its custom options.
        let mut unknown: SortedSet<String> = SortedSet::new();
        if encoded.is_none() {
            unknown = file.dependency.iter().cloned().collect();
            unknown.retain(|name| !self.references.contains_key(name.as_str()) && !is_built_in(name));
            self.budget.spend(unknown.len() * file.dependency.len())?;
            unresolved::remove_imports(&mut file, &unknown);
        }

        let mut paths = 1;
        self.public_paths.insert(file.name().to_owned(), paths);
        for (index, import) in (0..).zip(&file.dependency) {
            self.import(import)?;
            self.budget.spend(self.public_paths[import] * file.dependency.len())?;
            if file.public_dependency.contains(&index) {
                paths += self.public_paths[import];
            }
        }
        self.public_paths.insert(file.name().to_owned(), paths);

        let unresolved = unresolved::extract(&mut file, &self.pool, self.budget)?;
        let mut encoded = encoded.unwrap_or_else(|| file.encode_to_vec());
        for import in unresolved.imports {
            self.import(&import)?;
            self.budget.spend(self.public_paths[&import])?;
            // Concatenated messages are merged.
            let addition = FileDescriptorProto { dependency: vec![import], ..FileDescriptorProto::default() };
            encoded.extend(addition.encode_to_vec());
        }
        self.pool.decode_file_descriptor_proto(encoded.as_slice()).map_err(|error| match unknown.first() {
            Some(_) => Failure::new(format!("{error}: add a reference for {}", listed(&unknown))),
            None => Failure::new(error),
        })?;
        Ok(unresolved.options)
    }

    fn import(&mut self, name: &str) -> Result<()> {
        check_name_length(name)?;
        if self.pool.get_file_by_name(name).is_some() {
            return Ok(());
        }
        if self.public_paths.contains_key(name) {
            fail!("`{name}` imports itself, directly or not");
        }
        // The JSON forms of the well-known types depend on their fields, so no reference replaces them.
        if let Ok(file) = GoogleFileResolver::new().open_file(name) {
            let descriptor = file.file_descriptor_proto();
            return self.load(descriptor.clone(), None).map(drop);
        }
        let Some(text) = self.references.get(name).map(|&text| text.to_owned()).or_else(|| built_in::text(name)) else {
            fail!("the import `{name}` is unknown: add a reference with this name");
        };
        let (file, encoded) = read(name, &text, self.budget).map_err(|failure| failure.in_reference(name))?;
        self.load(file, encoded).map(drop)
    }
}

impl ProtobufSchema {
    pub fn name(&self) -> Option<&str> {
        self.message.as_ref().map(MessageDescriptor::full_name)
    }

    pub fn with_message(&self, name: &str) -> Result<ProtobufSchema> {
        let message = [name.to_owned(), qualified(self.file.package_name(), name)]
            .iter()
            .filter_map(|name| self.file.parent_pool().get_message_by_name(name))
            .find(|message| message.parent_file() == self.file && !message.is_map_entry());
        if message.is_none() {
            let names = listed(self.file.messages().map(|message| message.name().to_owned()));
            fail!("the schema has no message `{name}`: it has {names}");
        }
        Ok(ProtobufSchema { file: self.file.clone(), message })
    }

    fn message(&self) -> Result<&MessageDescriptor> {
        self.message.as_ref().ok_or_else(|| Failure::new("the schema has no message"))
    }
}

/// The `oneof` that the text puts `field` in. A descriptor also has one for each `optional` field of proto3.
fn declared_oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|_| !field.field_descriptor_proto().proto3_optional())
}

/// The word before a field's type in the text.
fn label(field: &FieldDescriptorProto, syntax: Syntax) -> Option<&'static str> {
    let is_explicit = field.proto3_optional() || syntax == Syntax::Proto2 && field.oneof_index.is_none();
    match field.label() {
        Label::Repeated => Some("repeated"),
        Label::Required => Some("required"),
        Label::Optional => is_explicit.then_some("optional"),
    }
}

/// The name of a scalar type, or a full name with its leading dot.
fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(message) => format!(".{}", message.full_name()),
        Kind::Enum(enumeration) => format!(".{}", enumeration.full_name()),
        scalar => format!("{scalar:?}"),
    }
}

/// The values of a field, with their keys if it is a map. Those are sorted, because a map is a hash table.
fn occurrences(value: &Value) -> Vec<(Option<&MapKey>, &Value)> {
    match value {
        Value::List(items) => items.iter().map(|item| (None, item)).collect(),
        Value::Map(entries) => {
            let sorted: SortedMap<_, _> = entries.iter().map(|(key, value)| (Some(key), value)).collect();
            sorted.into_iter().collect()
        }
        single => vec![(None, single)],
    }
}

/// The type of what [`occurrences`] returns for a field of the type `kind`.
fn value_kind(kind: Kind) -> Kind {
    match kind {
        Kind::Message(entry) if entry.is_map_entry() => entry.map_entry_value_field().kind(),
        other => other,
    }
}

/// The position of a declaration among those of its kind in its parent, from its path in the descriptor.
fn position(path: &[i32]) -> usize {
    path[path.len() - 1] as usize
}

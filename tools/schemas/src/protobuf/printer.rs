//! Pure. Prints a file in the layout of Confluent's `ProtobufSchemaUtils`, without comments. The normalized text has full
//! type names, and its imports, fields, enum values and reserved numbers are sorted.
//!
//! A record names its message by position, so messages never move. The written-out entry of a map takes a position too.

use std::fmt::Display;

use collections::{SortedMap, SortedSet};
use prost_reflect::prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, ServiceDescriptorProto, UninterpretedOption,
};
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor,
    ServiceDescriptor, Syntax, Value,
};

use super::unresolved::UndefinedOptions;
use super::{LoadedFile, declared_oneof, is_generated_entry, label, occurrences, position, type_name, value_kind};
use crate::budget::Budget;
use crate::error::Result;

const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

/// Which text to print.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// Each map is as the parsed text has it: a `map<>` field, or a written-out entry.
    Canonical,
    /// An entry is written out if a declared message follows it, because a serializer that sends a descriptor counts it.
    OfDescriptor,
    /// No entry is written out, because Java skips them when it normalizes (`ProtobufSchema.toMessageIndexes`).
    Normalized,
    /// Normalized, but with the entries of [`Self::OfDescriptor`]: its serializer counts them even if it normalizes.
    NormalizedDescriptor,
}

pub(super) fn print(loaded: &LoadedFile, form: Form, budget: &Budget) -> Result<String> {
    let LoadedFile { file, written, undefined_options } = loaded;
    let mut printer = Printer {
        text: String::new(),
        indent: 0,
        wants_gap: false,
        form,
        syntax: file.syntax(),
        undefined_options,
        budget,
    };
    printer.file(file, written);
    budget.check().map(|()| printer.text)
}

struct Printer<'a> {
    text: String,
    indent: usize,
    /// Whether the next line starts a section.
    wants_gap: bool,
    form: Form,
    syntax: Syntax,
    undefined_options: &'a UndefinedOptions,
    /// The printer leaves out what exceeds it, and [`print()`] then fails.
    budget: &'a Budget,
}

impl Printer<'_> {
    fn normalizes(&self) -> bool {
        matches!(self.form, Form::Normalized | Form::NormalizedDescriptor)
    }

    /// Returns for each nested message whether the text declares it. Otherwise a `map<>` field stands for it.
    fn declared_messages(&self, message: &MessageDescriptor, written: &DescriptorProto) -> Vec<bool> {
        let last_declared = written.nested_type.iter().rposition(|nested| !is_generated_entry(nested));
        let declares = |(index, nested): (usize, MessageDescriptor)| match self.form {
            Form::Canonical => !is_generated_entry(&written.nested_type[index]),
            Form::OfDescriptor | Form::NormalizedDescriptor => last_declared.is_some_and(|last| index <= last),
            Form::Normalized => !nested.is_map_entry(),
        };
        message.child_messages().enumerate().map(declares).collect()
    }

    fn line(&mut self, line: impl Display) {
        if std::mem::take(&mut self.wants_gap) && !self.text.ends_with("{\n") {
            self.text.push('\n');
        }
        let line = format!("{}{line}\n", "  ".repeat(self.indent));
        if self.budget.spend_on_bytes(line.len()).is_ok() {
            self.text += &line;
        }
    }

    fn open(&mut self, keyword: &str, name: &str) {
        self.line(format!("{keyword} {name} {{"));
        self.indent += 1;
    }

    fn close(&mut self) {
        self.indent -= 1;
        self.wants_gap = false;
        if self.text.ends_with("{\n") {
            self.text.insert(self.text.len() - 1, '}');
        } else {
            self.line("}");
        }
    }

    /// The items in their order, or sorted by `key` in the normalized text.
    fn ordered<T, K: Ord>(&self, items: impl IntoIterator<Item = T>, key: impl Fn(&T) -> K) -> Vec<T> {
        let keyed = items.into_iter().enumerate().map(|(index, it)| ((self.normalizes().then(|| key(&it)), index), it));
        keyed.collect::<SortedMap<_, _>>().into_values().collect()
    }

    fn file(&mut self, file: &FileDescriptor, written: &FileDescriptorProto) {
        self.line(format!("syntax = \"proto{}\";", if self.syntax == Syntax::Proto3 { 3 } else { 2 }));
        if !written.package().is_empty() {
            self.line(format!("package {};", written.package()));
        }
        self.wants_gap = true;
        let imports = (0..).zip(&written.dependency).map(|(index, name)| {
            let public = if written.public_dependency.contains(&index) { "public " } else { "" };
            format!("import {public}{};", quoted(name))
        });
        let mut seen = SortedSet::new();
        for import in self.ordered(imports.filter(|import| seen.insert(import.clone())), String::clone) {
            self.line(import);
        }
        self.option_lines(file.package_name(), &file.options());
        for (message, written) in file.messages().zip(&written.message_type) {
            self.message(&message, written);
        }
        for enumeration in file.enums() {
            self.enumeration(&enumeration);
        }
        self.extensions(file.extensions().collect());
        for (service, written) in file.services().zip(&written.service) {
            self.service(&service, written);
        }
    }

    fn message(&mut self, message: &MessageDescriptor, written: &DescriptorProto) {
        self.open("message", message.name());
        let reserved = written.reserved_range.iter().map(|range| (range.start(), range.end() - 1));
        self.ranges("reserved", reserved.collect(), FIELD_NUMBER_MAX);
        self.reserved_names(&written.reserved_name);
        self.option_lines(message.full_name(), &message.options());
        let is_declared = self.declared_messages(message, written);
        let fields = written.field.iter().filter_map(|field| message.get_field_by_name(field.name()));
        for field in self.ordered(fields.filter(|field| declared_oneof(field).is_none()), FieldDescriptor::number) {
            self.field(&field, written, &is_declared);
        }
        self.wants_gap = true;
        let oneofs = message.oneofs().filter(|oneof| oneof.fields().any(|field| declared_oneof(&field).is_some()));
        for oneof in self.ordered(oneofs, |oneof| oneof.fields().map(|field| field.number()).min()) {
            self.open("oneof", oneof.name());
            self.option_lines(oneof.full_name(), &oneof.options());
            for field in self.ordered(oneof.fields(), FieldDescriptor::number) {
                self.field(&field, written, &is_declared);
            }
            self.close();
        }
        let extensions = written.extension_range.iter().map(|range| (range.start(), range.end() - 1));
        self.ranges("extensions", extensions.collect(), FIELD_NUMBER_MAX);
        self.wants_gap = true;
        for (nested, declaration) in message.child_messages().zip(&written.nested_type) {
            if is_declared[position(nested.path())] {
                self.message(&nested, declaration);
            }
        }
        for enumeration in message.child_enums() {
            self.enumeration(&enumeration);
        }
        self.extensions(message.child_extensions().collect());
        self.close();
    }

    fn type_name(&self, kind: &Kind, written: &str) -> String {
        if self.normalizes() || written.is_empty() { type_name(kind) } else { written.to_owned() }
    }

    fn field(&mut self, field: &FieldDescriptor, parent: &DescriptorProto, is_declared: &[bool]) {
        let written = &parent.field[position(field.path())];
        let kind = field.kind();
        let declared = match kind.as_message().filter(|entry| field.is_map() && !is_declared[position(entry.path())]) {
            Some(entry) => {
                let written = parent.nested_type[position(entry.path())].field[1].type_name();
                let value = self.type_name(&entry.map_entry_value_field().kind(), written);
                format!("map<{}, {value}>", type_name(&entry.map_entry_key_field().kind()))
            }
            None => self.labelled(written, self.type_name(&kind, written.type_name())),
        };
        let options = self.options(field.full_name(), &field.options());
        self.declaration(&declared, written, &kind, options);
    }

    fn labelled(&self, field: &FieldDescriptorProto, name: String) -> String {
        label(field, self.syntax).map(|label| format!("{label} {name}")).unwrap_or(name)
    }

    fn declaration(&mut self, declared: &str, field: &FieldDescriptorProto, kind: &Kind, mut options: Vec<String>) {
        options.extend(field.default_value.as_ref().map(|default| match kind {
            Kind::String => format!("default = {}", quoted(default)),
            // A descriptor has these bytes with their escapes.
            Kind::Bytes => format!("default = \"{default}\""),
            _ => format!("default = {default}"),
        }));
        let json_name = field.json_name.as_ref().filter(|name| **name != camel_case(field.name()));
        options.extend(json_name.map(|name| format!("json_name = {}", quoted(name))));
        self.line(format!("{declared} {} = {}{};", field.name(), field.number(), bracketed(&options)));
    }

    fn extensions(&mut self, extensions: Vec<ExtensionDescriptor>) {
        self.wants_gap = true;
        for group in extensions.chunk_by(|one, next| one.containing_message() == next.containing_message()) {
            self.open("extend", &type_name(&Kind::Message(group[0].containing_message())));
            for extension in self.ordered(group, |extension| extension.number()) {
                let field = extension.field_descriptor_proto();
                let kind = extension.kind();
                let options = self.options(extension.full_name(), &extension.options());
                self.declaration(&self.labelled(field, type_name(&kind)), field, &kind, options);
            }
            self.close();
        }
        self.wants_gap = true;
    }

    fn enumeration(&mut self, enumeration: &EnumDescriptor) {
        let written = enumeration.enum_descriptor_proto();
        self.open("enum", enumeration.name());
        self.ranges("reserved", written.reserved_range.iter().map(|it| (it.start(), it.end())).collect(), i32::MAX);
        self.reserved_names(&written.reserved_name);
        self.option_lines(enumeration.full_name(), &enumeration.options());
        let values = written.value.iter().filter_map(|value| enumeration.get_value_by_name(value.name()));
        // The first value is the default, so it stays first.
        for value in self.ordered(values, |value| (position(value.path()) > 0, value.number())) {
            let options = self.options(value.full_name(), &value.options());
            self.line(format!("{} = {}{};", value.name(), value.number(), bracketed(&options)));
        }
        self.close();
    }

    fn service(&mut self, service: &ServiceDescriptor, written: &ServiceDescriptorProto) {
        self.open("service", service.name());
        self.option_lines(service.full_name(), &service.options());
        for (method, written) in service.methods().zip(&written.method) {
            let side = |streams, message, written| {
                format!(
                    "({}{})",
                    if streams { "stream " } else { "" },
                    self.type_name(&Kind::Message(message), written)
                )
            };
            let input = side(method.is_client_streaming(), method.input(), written.input_type());
            let output = side(method.is_server_streaming(), method.output(), written.output_type());
            self.open("rpc", &format!("{} {input} returns {output}", method.name()));
            self.option_lines(method.full_name(), &method.options());
            self.close();
        }
        self.close();
    }

    fn ranges(&mut self, keyword: &str, ranges: Vec<(i32, i32)>, max: i32) {
        for (first, last) in self.ordered(ranges, |range| *range) {
            self.line(match last {
                _ if last == first => format!("{keyword} {first};"),
                _ if last >= max => format!("{keyword} {first} to max;"),
                _ => format!("{keyword} {first} to {last};"),
            });
        }
    }

    fn reserved_names(&mut self, names: &[String]) {
        for line in self.ordered(names.iter().map(|name| format!("reserved {};", quoted(name))), String::clone) {
            self.line(line);
        }
    }

    fn option_lines(&mut self, owner: &str, options: &DynamicMessage) {
        self.wants_gap = true;
        for option in self.options(owner, options) {
            self.line(format!("option {option};"));
        }
        self.wants_gap = true;
    }

    /// The options of the declaration with the full name `owner`. The undefined ones are last, in their written order.
    fn options(&self, owner: &str, options: &DynamicMessage) -> Vec<String> {
        let mut assignments = self.assignments(options, ["(", ")", " ="]);
        if let Some(undefined) = self.undefined_options.get(owner) {
            assignments.extend(undefined.iter().map(undefined_assignment));
        }
        assignments
    }

    /// Each value of `message` with its name. The punctuation encloses the name of an extension, and follows a name.
    fn assignments(&self, message: &DynamicMessage, [open, close, assign]: [&str; 3]) -> Vec<String> {
        let fields = message.fields().map(|(it, value)| (it.name().to_owned(), it.kind(), value));
        let extensions =
            message.extensions().map(|(it, value)| (format!("{open}{}{close}", it.full_name()), it.kind(), value));
        let mut assignments = Vec::new();
        for (name, kind, value) in fields.chain(extensions) {
            let kind = value_kind(kind);
            for (key, value) in occurrences(value) {
                let mut text = self.literal(value, &kind);
                if let Some(key) = key {
                    text = format!("{{ key: {}, value: {text} }}", self.literal(&key.clone().into(), &kind));
                }
                if self.budget.spend_on_bytes(name.len() + text.len()).is_ok() {
                    assignments.push(format!("{name}{assign} {text}"));
                }
            }
        }
        assignments
    }

    fn literal(&self, value: &Value, kind: &Kind) -> String {
        match value {
            Value::Message(message) => format!("{{ {} }}", self.assignments(message, ["[", "]", ":"]).join(", ")),
            Value::String(text) => quoted(text),
            Value::F32(number) => format!("{number:?}").to_lowercase(),
            Value::F64(number) => format!("{number:?}").to_lowercase(),
            Value::EnumNumber(number) => {
                let known = kind.as_enum().and_then(|enumeration| enumeration.get_value(*number));
                known.map_or_else(|| number.to_string(), |known| known.name().to_owned())
            }
            other => other.to_string(),
        }
    }
}

fn undefined_assignment(option: &UninterpretedOption) -> String {
    let mut parts = Vec::new();
    for part in &option.name {
        parts.push(if part.is_extension { format!("({})", part.name_part) } else { part.name_part.clone() });
    }
    let value = match option {
        UninterpretedOption { positive_int_value: Some(number), .. } => number.to_string(),
        UninterpretedOption { negative_int_value: Some(number), .. } => number.to_string(),
        UninterpretedOption { double_value: Some(number), .. } => format!("{number:?}"),
        UninterpretedOption { aggregate_value: Some(fields), .. } => format!("{{ {fields} }}"),
        UninterpretedOption { string_value: Some(bytes), .. } => match std::str::from_utf8(bytes) {
            Ok(text) => quoted(text),
            Err(_) => format!("\"{}\"", bytes.escape_ascii()),
        },
        _ => option.identifier_value().to_owned(),
    };
    format!("{} = {value}", parts.join("."))
}

fn bracketed(options: &[String]) -> String {
    if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) }
}

fn quoted(text: &str) -> String {
    let escape = |character| match character {
        '"' | '\\' | '\n' | '\t' => char::escape_default(character).to_string(),
        '\0'..' ' => format!("\\{:03o}", u32::from(character)),
        _ => character.to_string(),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}

/// The JSON name that `protoc` derives from the name of a field.
fn camel_case(name: &str) -> String {
    let pairs = [' '].into_iter().chain(name.chars()).zip(name.chars()).filter(|&(_, character)| character != '_');
    pairs
        .map(|(previous, character)| if previous == '_' { character.to_ascii_uppercase() } else { character })
        .collect()
}

//! Pure. The rules of Confluent's package `protobuf.diff`. Messages correspond by name and fields by number. Two changes
//! that it overlooks are incompatible here, because the reader loses the value or fails: a number that stops being
//! `repeated` in proto3, and a string or message that becomes `required`.

use collections::{SortedMap, SortedSet};
use prost_reflect::prost_types::{FieldDescriptorProto, field_descriptor_proto::Label};
use prost_reflect::{Kind, MessageDescriptor, Syntax};

use super::{ProtobufSchema, declared_oneof, label, type_name};
use crate::budget::Budget;
use crate::comparison::Reasons;
use crate::error::Result;
use crate::qualified;

impl ProtobufSchema {
    pub fn incompatibilities(&self, writer: &ProtobufSchema) -> Result<Reasons> {
        let budget = Budget::new();
        let mut comparison = Comparison::default();
        let mut reasons = Reasons::default();
        let package = self.file.package_name();
        let written_package = writer.file.package_name();
        if package != written_package {
            reasons = Reasons::differ("PACKAGE_CHANGED", format!("`{package}`"), format!("`{written_package}`"));
        }
        let messages = writer.file.parent_pool().all_messages();
        for written in messages.filter(|message| message.parent_file() == writer.file && !message.is_map_entry()) {
            let name = local_name(&written);
            match self.file.parent_pool().get_message_by_name(&qualified(package, name)) {
                Some(read) if read.parent_file() == self.file => comparison.enqueue(read, written),
                _ => reasons.include(Reasons::one("MESSAGE_REMOVED", "the reader lacks this message").at(name)),
            }
        }
        while let Some((read, written)) = comparison.pending.pop() {
            budget.spend([&read, &written].iter().map(|it| it.fields().len() + it.extensions().len()).sum())?;
            budget.spend_on_bytes(read.full_name().len() + written.full_name().len())?;
            reasons.include(comparison.message(&read, &written).at(local_name(&read)));
        }
        Ok(reasons)
    }
}

/// A field or an extension, which are the same in a record.
struct Field {
    name: String,
    kind: Kind,
    label: Option<&'static str>,
    is_required: bool,
}

fn fields(message: &MessageDescriptor) -> SortedMap<i32, Field> {
    let field = |declared: &FieldDescriptorProto, kind: Kind, syntax: Syntax| {
        let name = declared.name().to_owned();
        let is_required = declared.label() == Label::Required;
        (declared.number(), Field { name, kind, label: label(declared, syntax), is_required })
    };
    let own = message.fields().map(|it| field(it.field_descriptor_proto(), it.kind(), it.parent_file().syntax()));
    let added = message.extensions().map(|it| field(it.field_descriptor_proto(), it.kind(), it.parent_file().syntax()));
    own.chain(added).collect()
}

/// The pairs of a reader's and a writer's message. Each is compared once.
#[derive(Default)]
struct Comparison {
    seen: SortedSet<(String, String)>,
    pending: Vec<(MessageDescriptor, MessageDescriptor)>,
}

impl Comparison {
    fn enqueue(&mut self, reader: MessageDescriptor, writer: MessageDescriptor) {
        if self.seen.insert((reader.full_name().to_owned(), writer.full_name().to_owned())) {
            self.pending.push((reader, writer));
        }
    }

    fn message(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) -> Reasons {
        let mut reasons = oneofs(reader, writer);
        let mut unread = fields(writer);
        for (number, read) in fields(reader) {
            let written = unread.remove(&number);
            if read.is_required && !written.as_ref().is_some_and(|field| field.is_required) {
                reasons.include(
                    Reasons::one("REQUIRED_FIELD_ADDED", "only the reader requires this field").at(&read.name),
                );
            } else if let Some(written) = written {
                reasons.include(self.field(&read, &written).at(&read.name));
            }
        }
        for written in unread.values().filter(|field| field.is_required) {
            reasons.include(
                Reasons::one("REQUIRED_FIELD_REMOVED", "the reader lacks this required field").at(&written.name),
            );
        }
        reasons
    }

    fn field(&mut self, reader: &Field, writer: &Field) -> Reasons {
        let differ = |kind| Reasons::differ(kind, type_name(&reader.kind), type_name(&writer.kind));
        match (reader.kind.clone(), writer.kind.clone()) {
            (Kind::Message(read), Kind::Message(written)) if read.is_map_entry() == written.is_map_entry() => {
                if !read.is_map_entry() && local_name(&read) != local_name(&written) {
                    return differ("FIELD_NAMED_TYPE_CHANGED");
                }
                self.enqueue(read, written);
                Reasons::default()
            }
            (Kind::Message(_), _) | (_, Kind::Message(_)) => differ("FIELD_KIND_CHANGED"),
            (read, written) if encoding(&read) != encoding(&written) => differ("FIELD_SCALAR_KIND_CHANGED"),
            (Kind::String | Kind::Bytes, _) => Reasons::default(),
            _ => match [reader.label, writer.label] {
                [read, Some(written)] if read.map_or(written == "repeated", |read| read != written) => {
                    Reasons::differ("FIELD_NUMERIC_LABEL_CHANGED", read.unwrap_or("no label"), written)
                }
                _ => Reasons::default(),
            },
        }
    }
}

fn oneofs(reader: &MessageDescriptor, writer: &MessageDescriptor) -> Reasons {
    let mut reasons = Reasons::default();
    let mut names = SortedSet::new();
    for oneof in reader.oneofs() {
        names.insert(oneof.name().to_owned());
        let written = oneof.fields().filter_map(|field| writer.get_field(field.number()));
        let origins: Vec<_> = written.map(|field| declared_oneof(&field)).collect();
        if origins.windows(2).any(|pair| pair[0].is_none() || pair[0] != pair[1]) {
            let moved = origins.iter().filter(|origin| origin.is_none()).count();
            let kind = if moved > 1 { "MULTIPLE_FIELDS_MOVED_TO_ONEOF" } else { "FIELD_MOVED_TO_EXISTING_ONEOF" };
            reasons.include(
                Reasons::one(kind, "the writer can set several fields of the reader's oneof").at(oneof.name()),
            );
        }
    }
    for oneof in writer.oneofs() {
        let fields = oneof.fields().filter(|field| declared_oneof(field).is_some());
        let (kept, removed): (Vec<_>, Vec<_>) = fields.partition(|field| reader.get_field(field.number()).is_some());
        for field in kept.iter().filter(|_| names.contains(oneof.name())) {
            let destination = reader.get_field(field.number()).and_then(|read| declared_oneof(&read));
            if destination.is_none_or(|destination| destination.name() != oneof.name()) {
                reasons.include(
                    Reasons::one("ONEOF_FIELD_REMOVED", "the reader has this field outside of its oneof")
                        .at(field.name()),
                );
            }
        }
        // A oneof may be removed as a whole.
        for field in removed.iter().filter(|_| !kept.is_empty() || names.contains(oneof.name())) {
            reasons.include(
                Reasons::one("ONEOF_FIELD_REMOVED", "the reader lacks this field of a oneof").at(field.name()),
            );
        }
    }
    reasons
}

/// One representative of the scalar types that read each other's bytes.
fn encoding(kind: &Kind) -> Kind {
    match kind {
        Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Kind::Int32,
        Kind::Sint64 => Kind::Sint32,
        Kind::Sfixed32 => Kind::Fixed32,
        Kind::Sfixed64 => Kind::Fixed64,
        Kind::String => Kind::Bytes,
        other => other.clone(),
    }
}

/// The name without the package.
fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
}

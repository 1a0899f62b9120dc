//! Pure. Rejects the files on which `protox` and `prost-reflect`, which trust their input, would panic, overflow the
//! stack or do unbounded work.

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto};
use prost_reflect::{DescriptorPool, DynamicMessage};

use super::occurrences;
use crate::budget::Budget;
use crate::error::{Result, fail};
use crate::{check_identifier, check_name_length, qualified};

const NESTING_MAX: usize = 40;
/// The resolver keeps several copies of a declaration and of its full name.
const STEPS_PER_DECLARATION: usize = 16;

/// Limits a text before `protox` parses it.
pub(super) fn check_text(text: &str) -> Result<()> {
    let code = without_comments_and_strings(text);
    // Each field, enum value and option has a `=`, and the parser keeps several source locations for it.
    Budget::new().spend(32 * code.matches('=').count() + 8 * code.matches([',', '{', '.']).count())?;
    // Options nest with brackets and with dotted names.
    let mut depth = 0usize;
    let mut dots = 0;
    for character in code.chars() {
        match character {
            '{' | '<' | '[' => depth += 1,
            '}' | '>' | ']' => {
                depth = depth.saturating_sub(1);
                dots = 0;
            }
            '.' => dots += 1,
            ';' | '=' | ',' | ':' => dots = 0,
            _ => {}
        }
        if depth.max(dots) > NESTING_MAX {
            fail!("nested too deeply: the limit is {NESTING_MAX} levels of brackets or parts of a name");
        }
    }
    // The parser copies the name after `extend` to each field, and the options of `extensions` to each range.
    for statement in code.split([';', '{', '}']).map(|it| it.trim_start_matches(|c: char| !c.is_ascii_alphabetic())) {
        match statement.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next() {
            Some("extend") => check_name_length(statement)?,
            Some("extensions") if statement.split_once('[').is_some_and(|(ranges, _)| ranges.contains(',')) => {
                fail!("options for several extension ranges are not supported: write one statement for each range")
            }
            _ => {}
        }
    }
    Ok(())
}

/// Replaces each with a space.
fn without_comments_and_strings(text: &str) -> String {
    let mut code = String::new();
    let mut rest = text.chars();
    while let Some(character) = rest.next() {
        let after = |text, end| str::split_once(text, end).map_or("", |(_, after)| after).chars();
        match character {
            '/' if rest.as_str().starts_with('*') => rest = after(&rest.as_str()[1..], "*/"),
            '/' if rest.as_str().starts_with('/') => rest = after(rest.as_str(), "\n"),
            '#' => rest = after(rest.as_str(), "\n"),
            '"' | '\'' => {
                while let Some(quoted) = rest.next().filter(|&quoted| quoted != character) {
                    if quoted == '\\' {
                        rest.next();
                    }
                }
            }
            _ => {
                code.push(character);
                continue;
            }
        }
        code.push(' ');
    }
    code
}

/// An uninterpreted option in a descriptor is text that [`check_text`] has not seen.
pub(super) fn check_options_are_interpreted(descriptor: &DynamicMessage) -> Result<()> {
    if descriptor.has_field_by_name("uninterpreted_option") {
        fail!("the descriptor has uninterpreted options: send the .proto file");
    }
    let values = descriptor.fields().flat_map(|(_, value)| occurrences(value));
    for part in values.filter_map(|(_, value)| value.as_message()) {
        check_options_are_interpreted(part)?;
    }
    Ok(())
}

pub(super) fn check_file(file: &FileDescriptorProto, budget: &Budget) -> Result<()> {
    if !matches!(file.syntax.as_deref(), None | Some("proto2" | "proto3")) {
        fail!("the syntax `{}` is not supported: use proto2 or proto3", file.syntax());
    }
    if file.public_dependency.len() > file.dependency.len() {
        fail!("the descriptor has more public imports than imports");
    }
    let guard = Guard { budget };
    let package = file.package();
    check_name_length(package)?;
    if !package.is_empty() {
        package.split('.').try_for_each(check_identifier)?;
    }
    for service in &file.service {
        let scope = guard.declare(package, service.name())?;
        service.method.iter().try_for_each(|method| guard.declare(&scope, method.name()).map(drop))?;
    }
    file.extension.iter().try_for_each(|field| guard.field(package, field))?;
    file.enum_type.iter().try_for_each(|enumeration| guard.enumeration(package, enumeration))?;
    if file.message_type.iter().any(is_map_entry) {
        fail!("a map entry is outside of a message: write a field of the type `map<KEY, VALUE>`");
    }
    file.message_type.iter().try_for_each(|message| guard.message(package, message))
}

struct Guard<'a> {
    budget: &'a Budget,
}

impl Guard<'_> {
    /// Returns the full name.
    fn declare(&self, scope: &str, name: &str) -> Result<String> {
        check_identifier(name)?;
        let full = qualified(scope, name);
        check_name_length(&full)?;
        self.budget.spend(STEPS_PER_DECLARATION + full.len() / 8)?;
        Ok(full)
    }

    fn field(&self, scope: &str, field: &FieldDescriptorProto) -> Result<()> {
        let name = self.declare(scope, field.name())?;
        if field.r#type() == Type::Group {
            fail!("`{name}` is a group, which is not supported: use a nested message");
        }
        check_name_length(field.type_name())
    }

    fn enumeration(&self, scope: &str, enumeration: &EnumDescriptorProto) -> Result<()> {
        let name = self.declare(scope, enumeration.name())?;
        if enumeration.value.is_empty() {
            fail!("the enum `{name}` needs at least one value");
        }
        self.ranges(
            enumeration.value.len(),
            enumeration.reserved_range.iter().map(|it| (it.start(), i64::from(it.end()) + 1)),
        )?;
        enumeration.value.iter().try_for_each(|value| self.declare(scope, value.name()).map(drop))
    }

    /// The resolver compares each of `numbers` with each range, and keeps an error for each match.
    fn ranges(&self, numbers: usize, ranges: impl Iterator<Item = (i32, i64)>) -> Result<()> {
        let mut ranges: Vec<_> = ranges.map(|(start, end)| (i64::from(start), end)).collect();
        ranges.sort_unstable();
        if ranges.iter().any(|(start, end)| start >= end) || ranges.windows(2).any(|pair| pair[1].0 < pair[0].1) {
            fail!("ranges of reserved or extension numbers overlap, or one is empty");
        }
        self.budget.spend((numbers + ranges.len()) * ranges.len() / 16)
    }

    fn message(&self, scope: &str, message: &DescriptorProto) -> Result<()> {
        let name = self.declare(scope, message.name())?;
        if is_map_entry(message) && !is_valid_map_entry(message) {
            fail!("`{name}` is not a valid map entry: write a field of the type `map<KEY, VALUE>`");
        }
        check_well_known(&name, message)?;
        let reserved = message.reserved_range.iter().map(|range| (range.start(), range.end().into()));
        let extensions = message.extension_range.iter().map(|range| (range.start(), range.end().into()));
        self.ranges(message.field.len(), reserved.chain(extensions))?;
        message.field.iter().chain(&message.extension).try_for_each(|field| self.field(&name, field))?;
        message.oneof_decl.iter().try_for_each(|oneof| self.declare(&name, oneof.name()).map(drop))?;
        message.enum_type.iter().try_for_each(|enumeration| self.enumeration(&name, enumeration))?;
        message.nested_type.iter().try_for_each(|nested| self.message(&name, nested))
    }
}

fn is_map_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| {
        let mut enabled = options.uninterpreted_option.iter().filter(|option| option.identifier_value() == "true");
        options.map_entry() || enabled.any(|option| option.name.iter().any(|part| part.name_part == "map_entry"))
    })
}

fn is_valid_map_entry(entry: &DescriptorProto) -> bool {
    let [key, value] = entry.field.as_slice() else { return false };
    (key.number(), key.name(), value.number(), value.name()) == (1, "key", 2, "value")
        && [key, value].iter().all(|field| field.label() == Label::Optional)
        && key.type_name().is_empty()
        && !matches!(key.r#type(), Type::Double | Type::Float | Type::Bytes)
}

/// Some clients register Google's own files. The library knows their messages by name, and relies on their fields.
fn check_well_known(name: &str, message: &DescriptorProto) -> Result<()> {
    let Some(known) = DescriptorPool::global().get_message_by_name(name) else { return Ok(()) };
    let signature = |field: &FieldDescriptorProto| {
        let scalar = field.type_name().is_empty().then(|| field.r#type());
        (field.name().to_owned(), field.label(), scalar, field.type_name().rsplit('.').next().map(str::to_owned))
    };
    for known in &known.descriptor_proto().field {
        let changed = message.field.iter().any(|it| it.number == known.number && signature(it) != signature(known));
        if changed || message.extension_range.iter().any(|it| (it.start()..it.end()).contains(&known.number())) {
            fail!("`{name}` differs from Google's message of this name: import that, or use another package");
        }
    }
    Ok(())
}

/// A map entry is only the type of a repeated field of its parent. The printer and the conversion of records rely on it.
pub(super) fn check_maps(pool: &DescriptorPool) -> Result<()> {
    let fields = pool.all_messages().flat_map(|message| message.fields().collect::<Vec<_>>());
    let uses = fields.map(|field| (field.kind(), field.is_map().then(|| field.parent_message().clone())));
    for (kind, parent) in uses.chain(pool.all_extensions().map(|extension| (extension.kind(), None))) {
        if let Some(entry) = kind.as_message().filter(|it| it.is_map_entry() && it.parent_message() != parent) {
            fail!("`{}` is the entry of a map: write `map<KEY, VALUE>` instead", entry.full_name());
        }
    }
    Ok(())
}

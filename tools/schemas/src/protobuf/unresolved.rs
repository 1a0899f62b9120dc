//! Pure. The names that a file uses without importing them, which `protoc` rejects and Confluent's registry accepts.
//!
//! A type or an option of a built-in file needs no import: Kafka Connect's converter relies on that. A custom option
//! without any definition cannot affect a record, so it stays in the text and is left out of the descriptor. So is
//! an import without a reference.
//!
//! The name of an option or of a built-in type is tried in every enclosing scope. `protoc` stops at the first scope that
//! has its first part, and so misses `confluent.field_meta` from within the package `io.confluent`.

use collections::{SortedMap, SortedSet};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};
use prost_reflect::{DescriptorPool, FileDescriptor};

use super::built_in;
use crate::budget::Budget;
use crate::error::Result;
use crate::qualified;

/// Options by the full name of the declaration that has them. Those of the file are under its package.
pub(super) type UndefinedOptions = SortedMap<String, Vec<UninterpretedOption>>;

/// What a file uses, and neither declares nor imports.
#[derive(Default)]
pub(super) struct Unresolved {
    /// The paths of built-in files.
    pub imports: SortedSet<String>,
    pub options: UndefinedOptions,
}

/// Removes the undefined options from `file`, and finds the imports that it lacks. `pool` has those that it names.
pub(super) fn extract(file: &mut FileDescriptorProto, pool: &DescriptorPool, budget: &Budget) -> Result<Unresolved> {
    let mut declared = SortedSet::new();
    declare(file.package(), &file.message_type, &file.enum_type, &file.extension, &mut declared);

    let mut search = Search { pool, budget, declared, found: Unresolved::default() };
    search.file(file)?;
    for import in &file.dependency {
        search.found.imports.remove(import);
    }
    Ok(search.found)
}

/// Removes the imports with these names.
pub(super) fn remove_imports(file: &mut FileDescriptorProto, names: &SortedSet<String>) {
    let public: SortedSet<i32> = file.public_dependency.drain(..).collect();
    file.weak_dependency.clear();
    for (index, name) in (0_i32..).zip(std::mem::take(&mut file.dependency)) {
        if names.contains(&name) {
            continue;
        }
        if public.contains(&index) {
            file.public_dependency.push(file.dependency.len() as i32);
        }
        file.dependency.push(name);
    }
}

fn declare(
    scope: &str,
    messages: &[DescriptorProto],
    enums: &[EnumDescriptorProto],
    extensions: &[FieldDescriptorProto],
    names: &mut SortedSet<String>,
) {
    names.extend(enums.iter().map(|enumeration| qualified(scope, enumeration.name())));
    names.extend(extensions.iter().map(|extension| qualified(scope, extension.name())));
    for message in messages {
        let name = qualified(scope, message.name());
        declare(&name, &message.nested_type, &message.enum_type, &message.extension, names);
        names.insert(name);
    }
}

/// The file that declares the type or the extension with this full name.
pub(super) fn declaring_file(pool: &DescriptorPool, name: &str) -> Option<FileDescriptor> {
    if let Some(message) = pool.get_message_by_name(name) {
        return Some(message.parent_file());
    }
    if let Some(enumeration) = pool.get_enum_by_name(name) {
        return Some(enumeration.parent_file());
    }
    pool.get_extension_by_name(name).map(|extension| extension.parent_file())
}

struct Search<'a> {
    pool: &'a DescriptorPool,
    budget: &'a Budget,
    /// The full names of the file's own types and extensions.
    declared: SortedSet<String>,
    found: Unresolved,
}

impl Search<'_> {
    fn file(&mut self, file: &mut FileDescriptorProto) -> Result<()> {
        let package = file.package().to_owned();
        if let Some(options) = &mut file.options {
            self.options(&package, &mut options.uninterpreted_option)?;
        }
        for message in &mut file.message_type {
            self.message(&package, message)?;
        }
        for enumeration in &mut file.enum_type {
            self.enumeration(&package, enumeration)?;
        }
        for extension in &mut file.extension {
            self.field(&package, extension)?;
        }

        for service in &mut file.service {
            let scope = qualified(&package, service.name());
            if let Some(options) = &mut service.options {
                self.options(&scope, &mut options.uninterpreted_option)?;
            }
            for method in &mut service.method {
                let name = qualified(&scope, method.name());
                self.type_name(&scope, &mut method.input_type)?;
                self.type_name(&scope, &mut method.output_type)?;
                if let Some(options) = &mut method.options {
                    self.options(&name, &mut options.uninterpreted_option)?;
                }
            }
        }
        Ok(())
    }

    fn message(&mut self, scope: &str, message: &mut DescriptorProto) -> Result<()> {
        let name = qualified(scope, message.name());
        if let Some(options) = &mut message.options {
            self.options(&name, &mut options.uninterpreted_option)?;
        }
        for field in message.field.iter_mut().chain(&mut message.extension) {
            self.field(&name, field)?;
        }
        for oneof in &mut message.oneof_decl {
            let oneof_name = qualified(&name, oneof.name());
            if let Some(options) = &mut oneof.options {
                self.options(&oneof_name, &mut options.uninterpreted_option)?;
            }
        }
        for nested in &mut message.nested_type {
            self.message(&name, nested)?;
        }
        for enumeration in &mut message.enum_type {
            self.enumeration(&name, enumeration)?;
        }
        Ok(())
    }

    fn field(&mut self, scope: &str, field: &mut FieldDescriptorProto) -> Result<()> {
        let name = qualified(scope, field.name());
        self.type_name(scope, &mut field.type_name)?;
        self.type_name(scope, &mut field.extendee)?;
        if let Some(options) = &mut field.options {
            self.options(&name, &mut options.uninterpreted_option)?;
        }
        Ok(())
    }

    fn enumeration(&mut self, scope: &str, enumeration: &mut EnumDescriptorProto) -> Result<()> {
        let name = qualified(scope, enumeration.name());
        if let Some(options) = &mut enumeration.options {
            self.options(&name, &mut options.uninterpreted_option)?;
        }
        for value in &mut enumeration.value {
            // A value is a sibling of its enum.
            let value_name = qualified(scope, value.name());
            if let Some(options) = &mut value.options {
                self.options(&value_name, &mut options.uninterpreted_option)?;
            }
        }
        Ok(())
    }

    /// An undefined type is left to `prost-reflect`, which reports it.
    fn type_name(&mut self, scope: &str, written: &mut Option<String>) -> Result<()> {
        let name = written.as_deref().unwrap_or_default();
        if built_in::path_of(name).is_some() {
            *written = self.resolve(scope, name)?;
        }
        Ok(())
    }

    fn options(&mut self, owner: &str, options: &mut Vec<UninterpretedOption>) -> Result<()> {
        for option in std::mem::take(options) {
            let mut is_defined = true;
            let mut resolved = option.clone();
            for part in resolved.name.iter_mut().filter(|part| part.is_extension) {
                match self.resolve(owner, &part.name_part)? {
                    Some(full_name) => part.name_part = full_name,
                    None => is_defined = false,
                }
            }
            if is_defined {
                options.push(resolved);
            } else {
                self.found.options.entry(owner.to_owned()).or_default().push(option);
            }
        }
        Ok(())
    }

    /// Returns the full name, with a leading dot, that `name` has in `scope`, and notes the import of a built-in one.
    fn resolve(&mut self, scope: &str, name: &str) -> Result<Option<String>> {
        let path = built_in::path_of(name);
        let mut scope = if name.starts_with('.') { "" } else { scope };
        loop {
            let full_name = qualified(scope, name.trim_start_matches('.'));
            self.budget.spend_on_bytes(full_name.len())?;
            // The pool may have the built-in file only because another file imports it.
            let other_file = declaring_file(self.pool, &full_name).filter(|file| Some(file.name()) != path.as_deref());
            if other_file.is_some() || self.declared.contains(&full_name) {
                return Ok(Some(format!(".{full_name}")));
            }
            if scope.is_empty() {
                break;
            }
            scope = scope.rsplit_once('.').map_or("", |(outer, _)| outer);
        }

        let Some(path) = path else { return Ok(None) };
        self.found.imports.insert(path);
        Ok(Some(format!(".{}", name.trim_start_matches('.'))))
    }
}

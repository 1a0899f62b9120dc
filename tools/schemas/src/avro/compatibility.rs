//! Pure. Avro's "Schema Resolution", with the verdicts and names of Java's `SchemaCompatibility`. That class ignores
//! logical types; here, a change that makes the reader see another amount or time is incompatible. It also
//! overlooks that an alias renames the writer's field or type (`Schema.applyAliases`), which then lacks its old name.

use std::mem::discriminant;

use collections::SortedSet;

use super::{AvroSchema, Field, Logical, Names, Shape, Type, TypeId, split_name};
use crate::budget::Budget;
use crate::comparison::{Memo, Reasons};
use crate::error::{Result, listed};

impl AvroSchema {
    pub fn incompatibilities(&self, writer: &AvroSchema) -> Result<Reasons> {
        Comparison { reader: self, writer, budget: Budget::new(), memo: Memo::new() }.compare(self.root, writer.root)
    }
}

struct Comparison<'a> {
    reader: &'a AvroSchema,
    writer: &'a AvroSchema,
    budget: Budget,
    memo: Memo<(TypeId, TypeId)>,
}

impl Comparison<'_> {
    fn compare(&self, reader: TypeId, writer: TypeId) -> Result<Reasons> {
        self.memo.compare((reader, writer), &self.budget, || self.resolve(reader, writer))
    }

    fn resolve(&self, reader_id: TypeId, writer_id: TypeId) -> Result<Reasons> {
        let reader = &self.reader.types[reader_id];
        let writer = &self.writer.types[writer_id];
        let mut reasons = Reasons::default();
        match (&reader.shape, &writer.shape) {
            (_, Shape::Union(branches)) => {
                for &branch in branches {
                    reasons.include(self.compare(reader_id, branch)?);
                }
            }
            (Shape::Union(branches), _) => reasons = self.union(branches, writer_id)?,
            _ if !shapes_match(reader, writer) => {
                reasons = Reasons::differ("TYPE_MISMATCH", &reader.name, &writer.name)
            }
            _ if !names_match(reader, writer) => reasons = Reasons::differ("NAME_MISMATCH", &reader.name, &writer.name),
            (Shape::Array(read), Shape::Array(written)) => reasons = self.compare(*read, *written)?.at("items"),
            (Shape::Map(read), Shape::Map(written)) => reasons = self.compare(*read, *written)?.at("values"),
            (Shape::Fixed(read), Shape::Fixed(written)) if read != written => {
                reasons = Reasons::differ("FIXED_SIZE_MISMATCH", read, written).at("size");
            }
            (Shape::Enum { symbols, has_default: false }, Shape::Enum { symbols: written, .. }) => {
                self.budget.spend(written.list.len())?;
                let missing = listed(written.list.iter().filter(|symbol| !symbols.positions.contains_key(*symbol)));
                if !missing.is_empty() {
                    let description = format!("the reader's enum has no default, and lacks {missing}");
                    reasons = Reasons::one("MISSING_ENUM_SYMBOLS", description).at("symbols");
                }
            }
            (Shape::Record { names, fields }, Shape::Record { names: written_names, fields: written }) => {
                let taken = &mut SortedSet::new();
                for (name, field) in names.list.iter().zip(fields) {
                    reasons.include(self.field(name, field, written_names, written, taken)?.at(name).at("fields"));
                }
            }
            _ => reasons = logical_types(reader, writer),
        }
        Ok(reasons)
    }

    /// A reader takes the branch with the writer's name, or else the first that matches (Java's `Resolver`), even if a
    /// later branch would fit better. Some readers prefer a branch with that name as an alias.
    fn union(&self, branches: &[TypeId], writer_id: TypeId) -> Result<Reasons> {
        self.budget.spend(branches.len() / 4)?;
        let types = &self.reader.types;
        let writer = &self.writer.types[writer_id];
        let mut candidates = branches.iter().copied().filter(|&branch| shapes_match(&types[branch], writer));
        let exact = candidates.clone().find(|&branch| types[branch].name == writer.name);
        let mut reasons = match exact.or_else(|| candidates.find(|&branch| names_match(&types[branch], writer))) {
            Some(branch) => self.compare(branch, writer_id)?,
            None => Reasons::one("MISSING_UNION_BRANCH", format!("the reader's union lacks {}", writer.name)),
        };
        for &branch in branches.iter().filter(|&&it| writer.is_named() && types[it].aliases.contains(&writer.name)) {
            reasons.include(self.compare(branch, writer_id)?);
        }
        Ok(reasons)
    }

    fn field(
        &self,
        name: &String,
        field: &Field,
        written_names: &Names,
        written: &[Field],
        taken: &mut SortedSet<usize>,
    ) -> Result<Reasons> {
        self.budget.spend(1 + field.aliases.len())?;
        let names = field.aliases.iter().chain([name]);
        let sources: SortedSet<usize> = names.filter_map(|name| written_names.positions.get(name).copied()).collect();
        Ok(match sources.first() {
            Some(&source) if !taken.insert(source) => {
                let source = &written_names.list[source];
                Reasons::one("NAME_MISMATCH", format!("several fields have `{source}` as their name or alias"))
            }
            Some(&source) if sources.len() == 1 => self.compare(field.type_id, written[source].type_id)?,
            Some(_) => {
                Reasons::one("NAME_MISMATCH", format!("`{name}` and its aliases match several of the writer's fields"))
            }
            None if self.reader.encode_default(field, &self.budget, &mut Vec::new())? => Reasons::default(),
            None => {
                let default = if field.default.is_some() { "a default of the wrong type" } else { "no default" };
                let description = format!("the writer lacks the field `{name}`, and the reader has {default} for it");
                Reasons::one("READER_FIELD_MISSING_DEFAULT_VALUE", description)
            }
        })
    }
}

fn shapes_match(reader: &Type, writer: &Type) -> bool {
    let promoted = matches!(
        (&writer.shape, &reader.shape),
        (Shape::Int, Shape::Long | Shape::Float | Shape::Double)
            | (Shape::Long, Shape::Float | Shape::Double)
            | (Shape::Float, Shape::Double)
            | (Shape::String, Shape::Bytes)
            | (Shape::Bytes, Shape::String)
    );
    promoted || discriminant(&reader.shape) == discriminant(&writer.shape)
}

fn names_match(reader: &Type, writer: &Type) -> bool {
    !reader.is_named()
        || split_name(&reader.name).1 == split_name(&writer.name).1
        || reader.aliases.contains(&writer.name)
}

fn logical_types(reader: &Type, writer: &Type) -> Reasons {
    match (reader.logical, writer.logical) {
        (Some(Logical::Decimal(read)), Some(Logical::Decimal(written)))
            if read.scale != written.scale || read.precision < written.precision =>
        {
            Reasons::differ("TYPE_MISMATCH", read, written)
        }
        (Some(Logical::Time(read)), Some(Logical::Time(written))) if read != written => {
            Reasons::differ("TYPE_MISMATCH", read, written)
        }
        _ => Reasons::default(),
    }
}

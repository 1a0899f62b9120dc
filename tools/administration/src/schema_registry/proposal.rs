//! Checks and registers a schema together with the files that it imports.
//!
//! A check changes nothing. A registry can judge only a schema whose imports it has, so one with a new or changed
//! import is compared here, at the subject's compatibility level. An Avro schema is sent with its imports inlined instead.

use super::{RegistryClient, RegistryError, SchemaReference, if_found, rest::SchemaRequest};
use schemas::{Format, Reference, Schema};
use std::fmt;

/// A schema and its imports, each as the next version of a subject.
pub struct SchemaProposal {
    /// Each comes after those that it imports.
    pub(super) schemas: Vec<ProposedSchema>,
}

pub(super) struct ProposedSchema {
    pub(super) subject: String,
    pub(super) schema: Schema,
    /// As the user wrote it. Another registry may take gregor's canonical text for a different schema.
    pub(super) text: String,
    /// The imports that the user has chosen from the registry.
    pub(super) references: Vec<SchemaReference>,
    pub(super) imports: Vec<FileImport>,
    /// All that the schema refers to, directly or not.
    pub(super) texts: Vec<Reference>,
}

pub(super) struct FileImport {
    pub(super) name: String,
    /// An index into [`SchemaProposal::schemas`].
    pub(super) index: usize,
}

/// Whether a subject would accept a schema. Its text is one line for the user.
#[derive(Debug, serde::Serialize)]
pub struct SchemaVerdict {
    /// The subject that the schema is proposed for.
    pub subject: String,
    /// Whether the subject has no version to compare with.
    pub is_new_subject: bool,
    /// The version that has this schema already.
    pub version: Option<i32>,
    /// Why the subject would refuse the schema. Empty if it would accept it.
    pub incompatibilities: Vec<String>,
}

impl fmt::Display for SchemaVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let subject = &self.subject;
        match self.version {
            Some(version) => write!(f, "the schema is already version {version} of {subject}"),
            None if !self.incompatibilities.is_empty() => {
                write!(f, "the schema is incompatible with {subject}: {}", self.incompatibilities.join("; "))
            }
            None if self.is_new_subject => write!(f, "the schema would be the first of {subject}"),
            None => write!(f, "the schema is compatible with {subject}"),
        }
    }
}

/// Where the registry has a schema. Its text is one line for the user.
#[derive(Debug, serde::Serialize)]
pub struct SchemaRegistration {
    /// The subject that has the schema.
    pub subject: String,
    /// Its number within the subject.
    pub version: i32,
    /// The id that records carry.
    pub id: i32,
    /// False if the subject had the schema before.
    pub is_new: bool,
}

impl fmt::Display for SchemaRegistration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { subject, version, id, is_new } = self;
        let outcome = if *is_new { "registered" } else { "the schema is already" };
        write!(f, "{outcome} version {version} of {subject}, with id {id}")
    }
}

impl SchemaProposal {
    /// Returns a verdict for each schema, the imports first.
    ///
    /// # Errors
    /// The registry is unavailable, or two schemas cannot be compared.
    pub fn check(&self, registry: &RegistryClient) -> Result<Vec<SchemaVerdict>, RegistryError> {
        let mut verdicts = Vec::new();
        for proposed in &self.schemas {
            let verdict = proposed.check(registry, &verdicts)?;
            verdicts.push(verdict);
        }
        Ok(verdicts)
    }

    /// Registers the imports and then the schema, once all of them have passed the check.
    ///
    /// # Errors
    /// A schema is incompatible, or a request fails. The latter may leave imports registered, and is safe to retry.
    pub fn register(&self, registry: &RegistryClient) -> Result<Vec<SchemaRegistration>, RegistryError> {
        let mut verdicts = self.check(registry)?;
        if let Some(refused) = verdicts.iter().find(|verdict| !verdict.incompatibilities.is_empty()) {
            return Err(RegistryError::Invalid(refused.to_string()));
        }

        let mut registrations = Vec::new();
        let mut changed = Vec::new();
        let with_changed = |error: RegistryError, changed: &[&String]| match changed {
            [] => error,
            subjects => error.after(&format!("registered a schema in {}", crate::text::some_of(subjects))),
        };
        for (index, proposed) in self.schemas.iter().enumerate() {
            let subject = &proposed.subject;
            let references = proposed.all_references(&verdicts).expect("the imports were registered first");
            let is_new = verdicts[index].version.is_none();
            if is_new {
                registry
                    .register_text(subject, proposed.request(&references))
                    .map_err(|it| with_changed(it, &changed))?;
                changed.push(subject);
            }

            // Older registries respond to a registration with only the id.
            let stored =
                registry.look_up(subject, proposed.request(&references)).map_err(|it| with_changed(it, &changed))?;
            verdicts[index].version = Some(stored.version);
            registrations.push(SchemaRegistration {
                subject: subject.clone(),
                version: stored.version,
                id: stored.id,
                is_new,
            });
        }
        Ok(registrations)
    }
}

impl ProposedSchema {
    fn request<'a>(&'a self, references: &'a [SchemaReference]) -> SchemaRequest<'a> {
        SchemaRequest { format: self.schema.format(), text: &self.text, references }
    }

    /// Returns `None` if an import is not registered yet.
    fn all_references(&self, earlier: &[SchemaVerdict]) -> Option<Vec<SchemaReference>> {
        let mut references = self.references.clone();
        for FileImport { name, index } in &self.imports {
            let imported = &earlier[*index];
            let version = imported.version?;
            references.push(SchemaReference { name: name.clone(), subject: imported.subject.clone(), version });
        }
        Some(references)
    }

    fn check(&self, registry: &RegistryClient, earlier: &[SchemaVerdict]) -> Result<SchemaVerdict, RegistryError> {
        let subject = &self.subject;
        let versions = if_found(registry.versions(subject))?.unwrap_or_default();
        let references = self.all_references(earlier);
        let mut version = None;
        if !versions.is_empty()
            && let Some(references) = &references
        {
            version = if_found(registry.look_up(subject, self.request(references)))?.map(|stored| stored.version);
        }

        // A new subject can refuse a schema too, as invalid.
        let reasons = match &references {
            Some(_) if version.is_some() => Ok(Vec::new()),
            Some(references) => registry.incompatibilities(subject, self.request(references)),
            None if self.schema.format() == Format::Avro => {
                let inlined = Schema::parse_inlined_avro(&self.text, &self.texts)?;
                registry.incompatibilities(subject, SchemaRequest::without_references(&inlined))
            }
            None if versions.is_empty() => Ok(Vec::new()),
            None => self.compare(registry, &versions),
        };
        let incompatibilities = match reasons {
            // Older registries check nothing for a new subject.
            Err(RegistryError::NotFound(_)) if versions.is_empty() => Vec::new(),
            reasons => reasons?,
        };
        Ok(SchemaVerdict { subject: subject.clone(), is_new_subject: versions.is_empty(), version, incompatibilities })
    }

    /// Returns the reasons against the latest of the versions with which the schema is incompatible.
    fn compare(&self, registry: &RegistryClient, versions: &[i32]) -> Result<Vec<String>, RegistryError> {
        let level = registry.compatibility(&self.subject)?.unwrap_or_default();
        let (is_backward, is_forward) = match level.trim_end_matches("_TRANSITIVE") {
            "NONE" => return Ok(Vec::new()),
            "BACKWARD" => (true, false),
            "FORWARD" => (false, true),
            "FULL" => (true, true),
            _ => {
                let message = format!("the compatibility level '{level}' is unknown: register the imports first");
                return Err(RegistryError::Invalid(message));
            }
        };

        let mut reasons = Vec::new();
        for &number in versions.iter().rev() {
            let (old, _) = registry.resolve(&registry.version(&self.subject, Some(number))?)?;
            if is_backward {
                for reason in self.schema.incompatibilities(&old)? {
                    reasons.push(format!("the new schema cannot read version {number}: {reason}"));
                }
            }
            if is_forward {
                for reason in old.incompatibilities(&self.schema)? {
                    reasons.push(format!("version {number} cannot read the new schema: {reason}"));
                }
            }
            if !reasons.is_empty() || !level.ends_with("_TRANSITIVE") {
                break;
            }
        }
        Ok(reasons)
    }
}

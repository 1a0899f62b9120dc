//! Pure. Registers, imports and looks up a schema, and chooses its id, guid and version.
//!
//! Unlike in Confluent's registry, an id or a guid belongs to its schema for ever, and an import replaces no version.

use super::{Call, Outcome, change, reply, request};
use crate::{
    error::{ApiError, Code},
    metadata::SchemaMetadata,
    record::{Definition, Mode, RECORD_BYTES_MAX, Record, UsedId, Version, VersionReference},
};
use client::Uuid;
use schemas::{Format, REFERENCES_MAX, Schema};
use serde::Deserialize;
use std::sync::Arc;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaBody {
    schema: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<VersionReference>>,
    metadata: Option<SchemaMetadata>,
    id: Option<i32>,
    guid: Option<Uuid>,
    version: Option<i32>,
    deleted: Option<bool>,
}

/// The valid schema in a request, and what the request wants it to be registered as.
pub(super) struct Candidate {
    pub(super) schema: Schema,
    definition: Arc<Definition>,
    id: Option<i32>,
    guid: Option<Uuid>,
    number: Option<i32>,
    is_deleted: bool,
}

impl<'a> Call<'a> {
    pub(super) fn candidate(&self, subject: &str) -> Result<Candidate, ApiError> {
        let mut body: SchemaBody = self.request.body()?;
        // Source: Confluent's `maybePopulateFromPrevious`.
        if body.metadata.is_some()
            && body.schema.as_deref().is_none_or(|text| text.trim().is_empty())
            && let Some(latest) = self.state.versions(subject, false).pop()
        {
            body.schema = Some(latest.definition.text.clone());
            body.schema_type = Some(latest.definition.format.to_string());
            body.references = Some(latest.definition.references.clone());
        }

        let text = body.schema.ok_or_else(|| ApiError::invalid_schema("write it as a string in the field 'schema'"))?;
        let format = body.schema_type.filter(|name| !name.is_empty()).map_or(Ok(Format::Avro), |name| name.parse());
        let references = self.pin(body.references.unwrap_or_default())?;
        let mut definition =
            Definition { format: format.map_err(ApiError::invalid_schema)?, references, metadata: body.metadata, text };
        let schema = self.state.parse(&definition)?;
        // Clients send 0 or -1 for none.
        let [id, number] = [body.id, body.version].map(|given| given.filter(|given| *given > 0));
        // An imported id has records, which name their messages by positions that normalization can change.
        let has_fixed_positions = id.is_some() && definition.format == Format::Protobuf;
        let subject_normalizes = self.state.config(&Some(subject.to_owned())).normalize == Some(true);
        if self.request.flag("normalize")? || (subject_normalizes && !has_fixed_positions) {
            definition.text = schema.normalized().to_owned();
            definition.references.sort();
            definition.references.dedup();
        } else {
            definition.text = schema.canonical().to_owned();
        }
        let is_deleted = body.deleted == Some(true);
        Ok(Candidate { schema, definition: Arc::new(definition), id, guid: body.guid, number, is_deleted })
    }

    /// Replaces the version -1 with the latest.
    fn pin(&self, mut references: Vec<VersionReference>) -> Result<Vec<VersionReference>, ApiError> {
        if references.len() > REFERENCES_MAX {
            return Err(ApiError::invalid_schema(format!("it has more than {REFERENCES_MAX} references")));
        }
        for reference in &mut references {
            reference.subject = request::subject(&reference.subject)?.to_owned();
            if reference.version == -1 {
                self.state.check_complete(Some(reference.subject.as_str()))?;
                reference.version = self.state.versions(&reference.subject, false).last().map_or(-1, |it| it.number);
            }
        }
        Ok(references)
    }

    /// Returns the latest of `versions` that has the candidate's schema, and prefers one with the same references. A
    /// serializer knows no metadata, so a candidate without any matches all. Source: Confluent's `ParsedSchema.canLookup`.
    fn find_same(&self, subject: &str, mut versions: Vec<&'a Version>, candidate: &Candidate) -> Option<&'a Version> {
        if let Some(metadata) = &candidate.definition.metadata {
            let completed =
                self.state.config(&Some(subject.to_owned())).complete_metadata(Some(metadata)).unwrap_or_default();
            versions.retain(|version| {
                let stored = version.definition.metadata.as_ref();
                metadata.matches(stored) || completed.matches(stored)
            });
        }
        versions.retain(|version| version.definition.format == candidate.definition.format);

        let same = versions.iter().copied().rfind(|version| self.is_same(version, candidate));
        same.or_else(|| versions.into_iter().rfind(|version| self.is_same_when_inlined(version, candidate)))
    }

    fn is_same(&self, version: &Version, candidate: &Candidate) -> bool {
        let stored = &version.definition;
        let given = &candidate.definition;
        if stored.references != given.references {
            return false;
        }
        stored.text == given.text
            || (!version.is_canonical && self.state.parse(stored).is_ok_and(|schema| schema.canonical() == given.text))
    }

    fn is_same_when_inlined(&self, version: &Version, candidate: &Candidate) -> bool {
        let stored = &version.definition;
        if stored.format != Format::Avro || stored.references.is_empty() || !candidate.definition.references.is_empty()
        {
            return false;
        }
        self.state.parse_inlined(stored).is_ok_and(|inlined| inlined.normalized() == candidate.schema.normalized())
    }

    pub(super) fn look_up(&self, subject: &str) -> Outcome {
        let versions = self.existing(subject, self.request.flag("deleted")?)?;
        let candidate = self.candidate(subject)?;
        let found = self.find_same(subject, versions, &candidate);
        reply(self.describe(found.ok_or_else(|| Code::SchemaNotFound.with("Schema not found"))?)?)
    }

    /// A schema that the subject has already is no change, so serializers keep working in every mode.
    pub(super) fn register(&self, subject: &str) -> Outcome {
        let mut candidate = self.candidate(subject)?;
        if let Some(version) = self.registered(subject, &candidate) {
            return reply(self.describe(version)?);
        }
        let is_import = self.check_mode(subject, &candidate)?;
        if !is_import {
            self.check_new_schema(subject, &candidate.schema)?;
            self.check_references(&candidate.definition)?;
            self.check_compatible(subject, &candidate.schema)?;
            let own = candidate.definition.metadata.clone().or_else(|| self.inherited_metadata(subject));
            let config = self.state.config(&Some(subject.to_owned()));
            Arc::make_mut(&mut candidate.definition).metadata = config.complete_metadata(own.as_ref());
        }
        let number = self.choose_number(subject, candidate.number, is_import)?;
        let id = self.choose_id(&candidate)?;
        let guid = self.choose_guid(&candidate)?;
        let Candidate { definition, is_deleted, .. } = candidate;
        let subject = subject.to_owned();
        // With metadata, a reader of the topic cannot distinguish the record from one of Confluent's.
        let is_canonical = definition.metadata.is_none();
        let version = Version { subject, number, id, guid, definition, is_canonical, is_deleted };
        let described = self.describe(&version)?;
        let record = Record::Version(version);
        if record.size() > RECORD_BYTES_MAX {
            let message = format!("The schema needs more than {RECORD_BYTES_MAX} bytes: split it with references");
            return Err(Code::SchemaTooLarge.with(message));
        }
        change(described, vec![record])
    }

    fn registered(&self, subject: &str, candidate: &Candidate) -> Option<&'a Version> {
        let mut versions = self.state.versions(subject, true);
        versions.retain(|version| {
            version.is_deleted == candidate.is_deleted
                && candidate.id.is_none_or(|id| id == version.id)
                && candidate.guid.is_none_or(|guid| guid == version.guid)
                && candidate.number.is_none_or(|number| number == version.number)
        });
        self.find_same(subject, versions, candidate)
    }

    /// Source: Confluent's `maybeSetMetadataRuleSet`.
    fn inherited_metadata(&self, subject: &str) -> Option<SchemaMetadata> {
        let latest = self.state.versions(subject, false).pop()?;
        latest.definition.metadata.as_ref()?.inheritable()
    }

    pub(super) fn check_new_schema(&self, subject: &str, schema: &Schema) -> Result<(), ApiError> {
        if self.state.config(&Some(subject.to_owned())).validate_new_schemas == Some(false) {
            return Ok(());
        }
        let advice = "Correct it, or set validateNewSchemas to false in /config";
        schema.validate().map_err(|error| ApiError::invalid_schema(format!("{error}. {advice}")))
    }

    /// Returns whether this is an import.
    fn check_mode(&self, subject: &str, candidate: &Candidate) -> Result<bool, ApiError> {
        let scope = Some(subject.to_owned());
        self.check_writable(&scope)?;
        let is_import = self.state.mode(&scope) == Mode::Import;
        let problem = match is_import {
            true if candidate.id.is_none() => "is not in read-write mode: an import needs an id above 0",
            false if candidate.id.is_some() || candidate.guid.is_some() || candidate.is_deleted => {
                "is not in import mode: leave out id, guid and deleted"
            }
            _ => return Ok(is_import),
        };
        Err(Code::NotPermitted.with(format!("Subject {subject} {problem}")))
    }

    fn check_references(&self, definition: &Definition) -> Result<(), ApiError> {
        let mut targets = definition.references.iter().filter_map(|it| self.state.version(&it.subject, it.version));
        targets.find(|target| target.is_deleted).map_or(Ok(()), |Version { subject, number, .. }| {
            Err(ApiError::invalid_schema(format!("it refers to version {number} of '{subject}', which is deleted")))
        })
    }

    fn choose_number(&self, subject: &str, wanted: Option<i32>, is_import: bool) -> Result<i32, ApiError> {
        let next = self.state.versions(subject, true).last().map_or(Some(1), |last| last.number.checked_add(1));
        match wanted {
            Some(_) if !is_import && wanted != next => {
                Err(ApiError::invalid_schema("Version is not one more than previous version"))
            }
            Some(number) if self.state.version(subject, number).is_some() => Err(Code::NotPermitted
                .with(format!("Subject {subject} has another version {number}: delete that permanently first"))),
            _ => {
                wanted.or(next).ok_or_else(|| Code::NotPermitted.with(format!("Subject {subject} has no version left")))
            }
        }
    }

    /// Returns a version of any subject with the same schema, and with the id that the request wants.
    fn twin(&self, candidate: &Candidate) -> Option<&'a Version> {
        let is_twin =
            |it: &&Version| it.definition == candidate.definition && candidate.id.is_none_or(|id| id == it.id);
        self.state.all_versions().find(is_twin)
    }

    /// Returns whether another schema has, or has had, an id and a guid that match.
    fn is_taken(&self, definition: &Definition, matches: impl Fn(i32, Uuid) -> bool) -> bool {
        let is_other =
            |used: &UsedId| (used.format, used.hash) != (definition.format, self.state.deep_hash(definition));
        self.state.all_versions().any(|it| matches(it.id, it.guid) && *it.definition != *definition)
            || self.state.used_ids().iter().any(|(id, used)| matches(*id, used.guid) && is_other(used))
    }

    fn choose_id(&self, candidate: &Candidate) -> Result<i32, ApiError> {
        let id = candidate.id.or_else(|| Some(self.twin(candidate)?.id)).or(self.state.id_max().checked_add(1));
        let id =
            id.ok_or_else(|| Code::NotPermitted.with("An import has taken the highest id: only imports remain"))?;
        self.state.check_id_usable(id)?;
        if self.is_taken(&candidate.definition, |other, _| other == id) {
            let message = format!("Overwrite new schema with id {id} is not permitted: it belongs to another schema");
            return Err(Code::NotPermitted.with(message));
        }
        Ok(id)
    }

    /// The guid is the hash, as in Confluent's registry, unless another schema has that: `{"type":"string"}` is both
    /// Avro and JSON Schema.
    fn choose_guid(&self, candidate: &Candidate) -> Result<Uuid, ApiError> {
        let known = self.twin(candidate).map(|twin| twin.guid);
        let mut guid = known.or(candidate.guid).unwrap_or_else(|| candidate.definition.hash());
        while self.is_taken(&candidate.definition, |_, other| other == guid) {
            guid = Uuid::from_u128(guid.as_u128().wrapping_add(1));
        }
        match candidate.guid {
            Some(wanted) if wanted != guid => Err(Code::IdDoesNotMatch
                .with(format!("The guid {wanted} belongs to another schema, or the id has another guid"))),
            _ => Ok(guid),
        }
    }
}

//! Pure. The calls that return and list schemas, subjects and versions.

use super::{
    Call, Outcome, reply,
    request::{unqualified, version_number},
};
use crate::{
    TOPIC,
    error::{ApiError, Code},
    record::{Version, merged},
};
use client::Uuid;
use collections::{SortedMap, SortedSet};
use schemas::Format;
use serde_json::{Value, json};

/// The last is the spelling of Confluent's Python client.
const DELETION_FILTERS: [&str; 3] = ["deleted", "deletedOnly", "deleted_only"];

impl<'a> Call<'a> {
    /// Returns the versions of a subject, which exists only while it has one.
    pub(super) fn existing(&self, subject: &str, with_deleted: bool) -> Result<Vec<&'a Version>, ApiError> {
        let versions = self.state.versions(subject, with_deleted);
        if versions.is_empty() { Err(ApiError::subject_not_found(subject)) } else { Ok(versions) }
    }

    /// Returns the version that `at` names in a path.
    pub(super) fn find(&self, subject: &str, at: &str, with_deleted: bool) -> Result<&'a Version, ApiError> {
        let number = version_number(at)?;
        let versions = self.existing(subject, with_deleted)?.into_iter();
        let matching = versions.filter(|version| number.is_none_or(|number| version.number == number));
        let found = matching.max_by_key(|version| (!version.is_deleted, version.number));
        found.ok_or_else(|| Code::VersionNotFound.with(format!("Version {at} not found.")))
    }

    pub(super) fn describe(&self, version: &Version) -> Result<Value, ApiError> {
        let mut head = json!({"subject": version.subject, "version": version.number, "id": version.id});
        if version.is_deleted {
            head["deleted"] = true.into();
        }
        Ok(merged(head, self.describe_schema(version)?))
    }

    fn describe_schema(&self, version: &Version) -> Result<Value, ApiError> {
        let definition = &*version.definition;
        let mut described = merged(json!({"guid": version.guid}), json!(definition));
        match (self.request.text("format").map(str::to_ascii_lowercase).as_deref(), definition.format) {
            (Some("serialized"), Format::Protobuf) => {
                described["schema"] = self.state.parse(definition)?.serialized().into();
            }
            (Some("resolved"), Format::Avro) if !definition.references.is_empty() => {
                described["schema"] = self.state.parse_inlined(definition)?.canonical().into();
            }
            (Some("ignore_extensions"), Format::Protobuf) => {
                return Err(ApiError::unsupported("format=ignore_extensions"));
            }
            // Confluent's registry ignores a format that the schema's type does not have.
            _ => {}
        }
        Ok(described)
    }

    /// Returns the versions, at least one, that have the id or guid `name`.
    fn uses(&self, name: &str, is_use: impl Fn(&Version) -> bool) -> Result<Vec<&'a Version>, ApiError> {
        // This parameter only selects the context.
        unqualified(self.request.text("subject").unwrap_or_default())?;
        let uses: Vec<_> = self.state.all_versions().filter(|version| is_use(version)).collect();
        let first = uses.first().ok_or_else(|| Code::SchemaNotFound.with(format!("Schema {name} not found")))?;
        match uses.iter().find(|other| other.definition != first.definition) {
            Some(other) => Err(Code::Store.with(format!(
                "Another program has written two schemas as {name} to {TOPIC}: delete version {} of '{}' or version {} \
                 of '{}' permanently",
                first.number, first.subject, other.number, other.subject
            ))),
            None => Ok(uses),
        }
    }

    fn uses_of_id(&self, text: &str) -> Result<Vec<&'a Version>, ApiError> {
        let id = text.parse::<i32>().ok();
        if let Some(id) = id {
            self.state.check_id_usable(id)?;
        }
        self.uses(text, |version| Some(version.id) == id)
    }

    fn uses_of_guid(&self, text: &str) -> Result<Vec<&'a Version>, ApiError> {
        let guid = Uuid::parse_str(text).ok();
        self.uses(text, |version| Some(version.guid) == guid)
    }

    pub(super) fn get_by_id(&self, id: &str) -> Outcome {
        let mut described = self.describe_schema(self.uses_of_id(id)?[0])?;
        if self.request.flag("fetchMaxId")? {
            described["maxId"] = self.state.id_max().into();
        }
        reply(described)
    }

    pub(super) fn get_by_guid(&self, guid: &str) -> Outcome {
        reply(self.describe_schema(self.uses_of_guid(guid)?[0])?)
    }

    pub(super) fn get_version(&self, subject: &str, at: &str) -> Outcome {
        reply(self.describe(self.find(subject, at, self.request.flag("deleted")?)?)?)
    }

    /// Replies with the latest version that has each `key` as a property, with the `value` in the same position.
    pub(super) fn find_by_metadata(&self, subject: &str) -> Outcome {
        let wanted: Vec<(&str, &str)> =
            self.request.texts("key").into_iter().zip(self.request.texts("value")).collect();
        for version in self.existing(subject, self.request.flag("deleted")?)?.into_iter().rev() {
            if let Some(metadata) = &version.definition.metadata
                && wanted.iter().all(|&(key, value)| metadata.property(key) == Some(value))
            {
                return reply(self.describe(version)?);
            }
        }
        Err(Code::SchemaNotFound.with("Schema not found"))
    }

    pub(super) fn list_ids(&self, guid: &str) -> Outcome {
        let ids: SortedSet<i32> = self.uses_of_guid(guid)?.iter().map(|version| version.id).collect();
        self.request.page(ids.into_iter().map(|id| json!({"context": ".", "id": id})).collect())
    }

    pub(super) fn list_uses(&self, id: &str, show: fn(&Version) -> Value) -> Outcome {
        let with_deleted = self.request.flag("deleted")?;
        let uses = self.uses_of_id(id)?.into_iter().filter(|version| with_deleted || !version.is_deleted);
        self.request.page(uses.map(show).collect())
    }

    pub(super) fn list_referrers(&self, subject: &str, at: &str) -> Outcome {
        let referrers = self.state.referrers(self.find(subject, at, true)?, self.request.flag("deleted")?);
        let ids: SortedSet<i32> = referrers.iter().map(|version| version.id).collect();
        self.request.page(ids.into_iter().map(Value::from).collect())
    }

    /// Returns a test of whether to list something, given whether it is soft deleted.
    fn deletion_filter(&self) -> Result<impl Fn(bool) -> bool, ApiError> {
        let [also, only, only_of_python] = DELETION_FILTERS.map(|name| self.request.flag(name));
        let also = also?;
        let only = only? || only_of_python?;
        Ok(move |is_deleted| if is_deleted { also || only } else { !only })
    }

    /// Confluent's Python client sends the prefix as `subject`.
    fn prefix(&self) -> Result<&str, ApiError> {
        unqualified(self.request.text("subjectPrefix").or(self.request.text("subject")).unwrap_or(""))
    }

    /// A subject with an unusable version is listed too, so that a request for it shows the reason.
    pub(super) fn list_subjects(&self) -> Outcome {
        let mut is_deleted_by_subject: SortedMap<&str, bool> = SortedMap::new();
        for version in self.state.all_versions() {
            *is_deleted_by_subject.entry(version.subject.as_str()).or_insert(true) &= version.is_deleted;
        }
        for record in self.state.unusable_records().filter(|record| record.id.is_some()) {
            if let Some(subject) = record.scope.as_deref() {
                *is_deleted_by_subject.entry(subject).or_insert(true) &= record.is_deleted;
            }
        }

        let prefix = self.prefix()?;
        let is_listed = self.deletion_filter()?;
        let mut names = Vec::new();
        for (subject, is_deleted) in is_deleted_by_subject {
            if subject.starts_with(prefix) && is_listed(is_deleted) {
                names.push(json!(subject));
            }
        }
        self.request.page(names)
    }

    pub(super) fn list_versions(&self, subject: &str) -> Outcome {
        let is_listed = self.deletion_filter()?;
        let negates = self.request.flag("deletedAsNegative")?;
        let mut numbers = Vec::new();
        for version in self.existing(subject, negates || is_listed(true))? {
            if negates && version.is_deleted {
                numbers.push(json!(version.number.saturating_neg()));
            } else if negates || is_listed(version.is_deleted) {
                numbers.push(json!(version.number));
            }
        }
        self.request.page(numbers)
    }

    pub(super) fn list_schemas(&self) -> Outcome {
        let prefix = self.prefix()?;
        let mut versions: Vec<&Version> = self.state.all_versions().collect();
        versions.retain(|version| version.subject.starts_with(prefix));
        // An older version of such a subject would pass for its latest.
        let incomplete: SortedSet<&str> =
            self.state.unusable_records().filter_map(|record| record.scope.as_deref()).collect();
        versions.retain(|version| !incomplete.contains(&version.subject.as_str()));

        let is_listed = self.deletion_filter()?;
        versions.retain(|version| is_listed(version.is_deleted));
        if self.request.flag("latestOnly")? {
            let subjects = versions.chunk_by(|one, other| one.subject == other.subject);
            versions = subjects.filter_map(|versions| versions.last().copied()).collect();
        }
        let selected = self.request.select(versions)?;
        reply(selected.into_iter().map(|version| self.describe(version)).collect::<Result<_, _>>()?)
    }
}

//! Pure. The subjects, versions and settings that result from the records of `_schemas`.

use crate::{
    error::ApiError,
    record::{CompatibilityLevel, Config, Definition, LogEntry, Mode, Record, Scope, UnusableRecord, UsedId, Version},
};
use client::Uuid;
use collections::{SortedMap, SortedSet};
use schemas::{REFERENCES_BYTES_MAX, REFERENCES_MAX, Reference, Schema};
use std::collections::VecDeque;

/// Everything that a registry knows. It changes only by applying records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RegistryState {
    versions: SortedMap<(String, i32), Version>,
    configs: SortedMap<Scope, Config>,
    modes: SortedMap<Scope, Mode>,
    used_ids: SortedMap<i32, UsedId>,
    id_max: i32,
    /// The keys whose latest record cannot be applied.
    unusable: SortedMap<Vec<u8>, UnusableRecord>,
}

impl RegistryState {
    /// Returns an empty state whose ids continue after those of this one, which clients may have cached.
    pub(crate) fn emptied(&self) -> Self {
        Self { id_max: self.id_max, ..Self::default() }
    }

    /// Applies a record of the topic.
    pub(crate) fn replay(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.unusable.remove(key);
        match LogEntry::decode(key, value) {
            Ok(LogEntry::Change(record)) => self.apply(record),
            Ok(LogEntry::DeleteSubject(subject, last)) => {
                let deleted = self.versions.values_mut().filter(|it| it.subject == subject && it.number <= last);
                for version in deleted {
                    version.is_deleted = true;
                }
            }
            Ok(LogEntry::ClearSubject(scope)) => {
                self.versions.retain(|_, it| !it.is_deleted || scope.as_ref().is_some_and(|name| *name != it.subject));
            }
            Ok(LogEntry::Nothing) => {}
            Err(error) => {
                // It replaces the earlier record with its key, as it does after compaction.
                if let Ok(LogEntry::Change(tombstone)) = LogEntry::decode(key, None) {
                    self.apply(tombstone);
                }
                let record = UnusableRecord::new(key, value.unwrap_or_default(), &error.message);
                self.id_max = self.id_max.max(record.id.unwrap_or(0));
                self.unusable.insert(key.to_vec(), record);
            }
        }
    }

    pub(crate) fn apply(&mut self, record: Record) {
        match record {
            Record::Version(version) => {
                self.id_max = self.id_max.max(version.id);
                self.versions.insert((version.subject.clone(), version.number), version);
            }
            Record::VersionTombstone(subject, number) => set(&mut self.versions, (subject, number), None),
            Record::Config(scope, config) => set(&mut self.configs, scope, config),
            Record::Mode(scope, mode) => set(&mut self.modes, scope, mode),
            Record::UsedId(id, used) => {
                self.id_max = self.id_max.max(id);
                self.used_ids.insert(id, used);
            }
        }
    }

    /// Returns whether replaying a record of the topic would change nothing.
    pub(crate) fn has_replayed(&self, key: &[u8], value: Option<&[u8]>) -> bool {
        !self.unusable.contains_key(key)
            && matches!(LogEntry::decode(key, value), Ok(LogEntry::Change(record)) if self.reflects(&record))
    }

    /// Returns whether applying the record would change nothing.
    pub(crate) fn reflects(&self, record: &Record) -> bool {
        match record {
            Record::Version(version) => self.version(&version.subject, version.number) == Some(version),
            Record::VersionTombstone(subject, number) => self.version(subject, *number).is_none(),
            Record::Config(scope, config) => self.own_config(scope) == *config,
            Record::Mode(scope, mode) => self.own_mode(scope) == *mode,
            Record::UsedId(id, used) => self.used_ids.get(id) == Some(used),
        }
    }

    pub(crate) fn unusable_records(&self) -> impl Iterator<Item = &UnusableRecord> {
        self.unusable.values()
    }

    /// Fails if the state lacks a record of this subject, or with `None` one of the default settings.
    pub(crate) fn check_complete(&self, subject: Option<&str>) -> Result<(), ApiError> {
        let missing = self.unusable_records().find(|record| record.scope.as_deref() == subject);
        missing.map_or(Ok(()), |record| Err(record.error.clone()))
    }

    /// Fails if the state lacks a version with this id.
    pub(crate) fn check_id_usable(&self, id: i32) -> Result<(), ApiError> {
        let missing = self.unusable_records().find(|record| record.id == Some(id));
        missing.map_or(Ok(()), |record| Err(record.error.clone()))
    }

    /// Returns the versions by subject and number, with the soft deleted ones.
    pub(crate) fn all_versions(&self) -> impl Iterator<Item = &Version> {
        self.versions.values()
    }

    /// Returns the versions of a subject in ascending order.
    pub(crate) fn versions(&self, subject: &str, with_deleted: bool) -> Vec<&Version> {
        let all = self.versions.range((subject.to_owned(), i32::MIN)..=(subject.to_owned(), i32::MAX));
        all.map(|(_, version)| version).filter(|version| with_deleted || !version.is_deleted).collect()
    }

    pub(crate) fn version(&self, subject: &str, number: i32) -> Option<&Version> {
        self.versions.get(&(subject.to_owned(), number))
    }

    /// Returns the versions that refer to `target`.
    pub(crate) fn referrers(&self, target: &Version, with_deleted: bool) -> Vec<&Version> {
        let refers = |version: &&Version| {
            version.definition.references.iter().any(|it| it.subject == target.subject && it.version == target.number)
        };
        self.all_versions().filter(|version| with_deleted || !version.is_deleted).filter(refers).collect()
    }

    /// Returns the ids that hard deleted versions had.
    pub(crate) fn used_ids(&self) -> &SortedMap<i32, UsedId> {
        &self.used_ids
    }

    /// Returns a hash of a definition and of what it refers to. After a hard deletion, the same subject and version can
    /// name another schema.
    pub(crate) fn deep_hash(&self, definition: &Definition) -> Uuid {
        let targets = definition.references.iter().filter_map(|it| self.version(&it.subject, it.version));
        targets.fold(definition.hash(), |hash, target| {
            Uuid::from_bytes(md5::compute([hash.into_bytes(), target.guid.into_bytes()].concat()).0)
        })
    }

    /// Returns the highest id that a schema has ever had, or 0.
    pub(crate) fn id_max(&self) -> i32 {
        self.id_max
    }

    pub(crate) fn own_config(&self, scope: &Scope) -> Option<Config> {
        self.configs.get(scope).cloned()
    }

    /// Returns the configuration in effect, which always has a level.
    pub(crate) fn config(&self, scope: &Scope) -> Config {
        let default = Config { level: Some(CompatibilityLevel::default()), ..Config::default() };
        self.own_config(scope).unwrap_or_default().or(self.own_config(&None).unwrap_or_default()).or(default)
    }

    pub(crate) fn own_mode(&self, scope: &Scope) -> Option<Mode> {
        self.modes.get(scope).copied()
    }

    /// Returns the mode in effect.
    pub(crate) fn mode(&self, scope: &Scope) -> Mode {
        match self.own_mode(&None).unwrap_or_default() {
            Mode::ReadonlyOverride => Mode::ReadonlyOverride,
            default => self.own_mode(scope).unwrap_or(default),
        }
    }

    /// Returns the schemas to which a definition refers, the nearest first: of two with one name, the first counts.
    pub(crate) fn resolve(&self, definition: &Definition) -> Result<Vec<Reference>, ApiError> {
        let mut pending = VecDeque::from_iter(&definition.references);
        let mut seen = SortedSet::new();
        let mut resolved = Vec::new();
        let mut bytes = 0;
        while let Some(reference) = pending.pop_front() {
            if !seen.insert(reference) {
                continue;
            }
            if seen.len() > REFERENCES_MAX {
                return Err(ApiError::invalid_schema(format!("it refers to more than {REFERENCES_MAX} schemas")));
            }
            let subject = &reference.subject;
            let number = reference.version;
            let format = definition.format;
            if self.version(subject, number).is_none() {
                self.check_complete(Some(subject.as_str()))?;
            }
            let target =
                self.version(subject, number).filter(|it| it.definition.format == format).ok_or_else(|| {
                    ApiError::invalid_schema(format!(
                        "the subject '{subject}' has no version {number} of the type {format}"
                    ))
                })?;
            bytes += reference.name.len() + target.definition.text.len();
            if bytes > REFERENCES_BYTES_MAX {
                return Err(ApiError::invalid_schema(format!("it refers to more than {REFERENCES_BYTES_MAX} bytes")));
            }
            pending.extend(&target.definition.references);
            resolved.push(Reference { name: reference.name.clone(), text: target.definition.text.clone() });
        }
        Ok(resolved)
    }

    /// Returns an Avro schema with its references written inline.
    pub(crate) fn parse_inlined(&self, definition: &Definition) -> Result<Schema, ApiError> {
        Schema::parse_inlined_avro(&definition.text, &self.resolve(definition)?).map_err(ApiError::invalid_schema)
    }

    pub(crate) fn parse(&self, definition: &Definition) -> Result<Schema, ApiError> {
        Schema::parse(definition.format, &definition.text, &self.resolve(definition)?).map_err(ApiError::invalid_schema)
    }
}

fn set<K: Ord, V>(map: &mut SortedMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

//! Pure. A soft deletion hides a version, and its id still resolves. A hard deletion, which must follow one, removes it.

use super::{Call, Outcome, change, request::version_number};
use crate::{
    error::{ApiError, Code},
    record::{Record, UsedId, Version},
};
use serde_json::json;

impl Call<'_> {
    pub(super) fn delete_subject(&self, subject: &str) -> Outcome {
        let is_permanent = self.request.flag("permanent")?;
        let is_deleted = self.existing(subject, true)?.iter().all(|version| version.is_deleted);
        if is_deleted != is_permanent {
            let code = if is_deleted { Code::SubjectSoftDeleted } else { Code::SubjectNotSoftDeleted };
            return Err(code.with(format!("Subject '{subject}' {}", wrong_order(is_deleted))));
        }
        let versions = self.state.versions(subject, is_permanent);
        change(versions.iter().map(|version| version.number).collect(), self.delete(subject, &versions, is_permanent)?)
    }

    pub(super) fn delete_version(&self, subject: &str, at: &str) -> Outcome {
        let is_permanent = self.request.flag("permanent")?;
        let version = match version_number(at)? {
            None if is_permanent => self.existing(subject, true)?.pop().expect("a subject has a version"),
            _ => self.find(subject, at, true)?,
        };
        let Version { number, is_deleted, .. } = *version;
        if is_deleted != is_permanent {
            let code = if is_deleted { Code::VersionSoftDeleted } else { Code::VersionNotSoftDeleted };
            return Err(code.with(format!("Subject '{subject}' Version {number} {}", wrong_order(is_deleted))));
        }
        change(json!(number), self.delete(subject, &[version], is_permanent)?)
    }

    /// A subject's settings end with the hard deletion of its last version.
    fn delete(&self, subject: &str, versions: &[&Version], is_permanent: bool) -> Result<Vec<Record>, ApiError> {
        let scope = Some(subject.to_owned());
        let mut records = Vec::new();
        self.check_writable(&scope)?;
        for &version in versions.iter().rev() {
            if let Some(other) = self.state.referrers(version, is_permanent).iter().find(|it| !versions.contains(it)) {
                return Err(Code::ReferenceExists.with(format!(
                    "One or more references exist to the schema in version {} of '{subject}': delete version {} of '{}' \
                     first",
                    version.number, other.number, other.subject
                )));
            }
            if is_permanent {
                let format = version.definition.format;
                let hash = self.state.deep_hash(&version.definition);
                records.push(Record::UsedId(version.id, UsedId { guid: version.guid, format, hash }));
                records.push(Record::VersionTombstone(subject.to_owned(), version.number));
            } else {
                records.push(Record::Version(Version { is_deleted: true, ..version.clone() }));
            }
        }
        if is_permanent && versions.len() == self.state.versions(subject, true).len() {
            records.extend([Record::Config(scope.clone(), None), Record::Mode(scope, None)]);
        }
        Ok(records)
    }
}

fn wrong_order(is_deleted: bool) -> &'static str {
    match is_deleted {
        true => "was soft deleted. Set permanent=true to delete permanently",
        false => "was not deleted first before being permanently deleted",
    }
}

//! Pure. Which versions a new schema is compared with, and in which direction. Source: Confluent's
//! `CompatibilityChecker`.

use super::{Call, Outcome, reply, request::version_number};
use crate::{
    error::{ApiError, Code},
    record::{CompatibilityLevel, Version},
};
use schemas::Schema;
use serde_json::json;

impl Call<'_> {
    /// Compares with the version `at`, or else with those that a registration would.
    pub(super) fn test(&self, subject: &str, at: Option<&str>) -> Outcome {
        let mut versions = self.state.versions(subject, false);
        match at.map(version_number).transpose()? {
            Some(Some(number)) => {
                versions.retain(|version| version.number == number);
                if versions.is_empty() {
                    return Err(Code::VersionNotFound.with(format!("Version {number} not found.")));
                }
            }
            Some(None) => versions = Vec::from_iter(versions.pop()),
            None => {}
        }
        let schema = self.candidate(subject)?.schema;
        self.check_new_schema(subject, &schema)?;
        let messages = self.incompatibilities(subject, &schema, &versions)?;
        let mut verdict = json!({"is_compatible": messages.is_empty()});
        if self.request.flag("verbose")? {
            verdict["messages"] = messages.into();
        }
        reply(verdict)
    }

    pub(super) fn check_compatible(&self, subject: &str, schema: &Schema) -> Result<(), ApiError> {
        let messages = self.incompatibilities(subject, schema, &self.state.versions(subject, false))?;
        if messages.is_empty() {
            return Ok(());
        }
        Err(Code::Incompatible.with(format!(
            "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{}]",
            messages.join("; ")
        )))
    }

    /// Returns the reasons of the first comparison that fails, starting at the latest version.
    fn incompatibilities(&self, subject: &str, new: &Schema, versions: &[&Version]) -> Result<Vec<String>, ApiError> {
        let (is_backward, is_forward, count) = match self.state.config(&Some(subject.into())).level.unwrap_or_default()
        {
            CompatibilityLevel::None => (false, false, 0),
            CompatibilityLevel::Backward => (true, false, 1),
            CompatibilityLevel::BackwardTransitive => (true, false, versions.len()),
            CompatibilityLevel::Forward => (false, true, 1),
            CompatibilityLevel::ForwardTransitive => (false, true, versions.len()),
            CompatibilityLevel::Full => (true, true, 1),
            CompatibilityLevel::FullTransitive => (true, true, versions.len()),
        };
        for Version { number, definition, .. } in versions.iter().rev().take(count) {
            let undecided = |reason: String| {
                Code::InvalidSchema.with(format!(
                    "Cannot compare the schema with version {number}: {reason}. To register it unchecked, set the \
                     subject's compatibility to NONE"
                ))
            };
            let old = self.state.parse(definition).map_err(|error| undecided(error.message))?;
            let backward = is_backward.then(|| (new, &old, format!("the new schema cannot read version {number}")));
            let forward = is_forward.then(|| (&old, new, format!("version {number} cannot read the new schema")));
            for (reader, writer, direction) in backward.into_iter().chain(forward) {
                let reasons = reader.incompatibilities(writer).map_err(|error| undecided(error.to_string()))?;
                if !reasons.is_empty() {
                    return Ok(reasons.iter().map(|reason| format!("{direction}: {reason}")).collect());
                }
            }
        }
        Ok(Vec::new())
    }
}

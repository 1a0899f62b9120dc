//! The text of a schema as people read it, and the lines in which two versions differ.

use super::{RegistryClient, RegistryError, SubjectVersion, indent_json};
use similar::TextDiff;
use std::time::Duration;

/// After this long, the comparison settles for a diff that is correct but not the shortest.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);
/// Enough to show the name of an Avro field whose type has changed.
const CONTEXT_LINES: usize = 5;

impl SubjectVersion {
    /// Returns the schema's text, indented if it is JSON, without a final line break.
    pub fn indented(&self) -> String {
        indent_json(self.schema.as_bytes()).unwrap_or_else(|| self.schema.trim_end().to_owned())
    }

    /// Two versions with the same text can differ in their format or their references.
    fn compared_text(&self) -> String {
        let mut text = format!("format {}\n", self.format);
        for reference in &self.references {
            text += &format!("reference {reference}\n");
        }
        format!("{text}{}\n", self.indented())
    }
}

/// The changes between two versions of a subject.
#[derive(serde::Serialize)]
pub struct VersionDiff {
    /// The version whose lines start with `-`.
    pub from: i32,
    /// The version whose lines start with `+`.
    pub to: i32,
    /// A unified diff, which is empty if the versions are equal.
    pub diff: String,
}

impl VersionDiff {
    /// Compares two versions. `to` defaults to the latest, and `from` to the one before `to`.
    ///
    /// # Errors
    /// The registry is unavailable, or lacks one of them.
    pub fn fetch(
        registry: &RegistryClient,
        subject: &str,
        from: Option<i32>,
        to: Option<i32>,
    ) -> Result<Self, RegistryError> {
        let new = registry.version(subject, to)?;
        let to = new.version;
        let from = match from {
            Some(from) => from,
            None => {
                let previous = registry.versions(subject)?.into_iter().rfind(|number| *number < to);
                previous.ok_or_else(|| RegistryError::NotFound(format!("version of '{subject}' before {to}")))?
            }
        };
        let old_text = registry.version(subject, Some(from))?.compared_text();
        let new_text = new.compared_text();

        let changes = TextDiff::configure().timeout(SEARCH_TIMEOUT).diff_lines(old_text.as_str(), new_text.as_str());
        let diff = changes
            .unified_diff()
            .context_radius(CONTEXT_LINES)
            .header(&format!("version {from}"), &format!("version {to}"))
            .to_string();
        Ok(Self { from, to, diff })
    }
}

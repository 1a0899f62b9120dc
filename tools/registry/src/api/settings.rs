//! Pure. The configuration and the mode, of one subject or as the default of all.

use super::{Call, Outcome, change, reply};
use crate::{
    error::{ApiError, Code},
    metadata::SchemaMetadata,
    record::{Config, Mode, RECORD_BYTES_MAX, Record, Scope},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::json;

#[derive(Serialize, Deserialize)]
struct ConfigBody {
    #[serde(alias = "compatibilityLevel", skip_serializing_if = "Option::is_none")]
    compatibility: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    normalize: Option<bool>,
    #[serde(rename = "validateNewSchemas", skip_serializing_if = "Option::is_none")]
    validate_new_schemas: Option<bool>,
    #[serde(rename = "defaultMetadata", skip_serializing_if = "Option::is_none")]
    default_metadata: Option<SchemaMetadata>,
    #[serde(rename = "overrideMetadata", skip_serializing_if = "Option::is_none")]
    override_metadata: Option<SchemaMetadata>,
}

#[derive(Deserialize)]
struct ModeBody {
    mode: Option<String>,
}

impl Call<'_> {
    pub(super) fn check_writable(&self, scope: &Scope) -> Result<(), ApiError> {
        self.state.check_complete(None)?;
        let name = scope.as_ref().map_or("The registry".to_owned(), |subject| format!("Subject {subject}"));
        match self.state.mode(scope) {
            Mode::Readwrite | Mode::Import => Ok(()),
            Mode::Readonly | Mode::ReadonlyOverride => {
                Err(Code::NotPermitted.with(format!("{name} is in read-only mode")))
            }
        }
    }

    /// Fails for a subject without a setting of its own, unless the request asks for the default then.
    fn check_configured(&self, scope: &Scope, has_own: bool, code: Code, setting: &str) -> Result<(), ApiError> {
        match scope {
            Some(subject) if !has_own && !self.request.flag("defaultToGlobal")? => {
                Err(code.with(format!("Subject '{subject}' does not have subject-level {setting} configured")))
            }
            _ => Ok(()),
        }
    }

    fn check_deletable(&self, scope: &Scope, has_own: bool) -> Result<(), ApiError> {
        scope.as_ref().filter(|_| !has_own).map_or(Ok(()), |subject| Err(ApiError::subject_not_found(subject)))
    }

    pub(super) fn get_config(&self, scope: &Scope) -> Outcome {
        self.check_configured(scope, self.state.own_config(scope).is_some(), Code::ConfigNotFound, "compatibility")?;
        reply(json!(self.state.config(scope)))
    }

    pub(super) fn set_config(&self, scope: Scope) -> Outcome {
        let body: ConfigBody = self.request.body()?;
        let level = body.compatibility.as_deref().map(|it| named(it, Code::InvalidLevel, "compatibility level"));
        let given = Config {
            normalize: body.normalize,
            validate_new_schemas: body.validate_new_schemas,
            level: level.transpose()?,
            default_metadata: body.default_metadata.clone().map(Box::new),
            override_metadata: body.override_metadata.clone().map(Box::new),
        };
        self.check_writable(&scope)?;
        let config = given.or(self.state.own_config(&scope).unwrap_or_default());
        let record = Record::Config(scope, Some(config));
        if record.size() > RECORD_BYTES_MAX {
            return Err(Code::BadRequest.with(format!("A configuration can have at most {RECORD_BYTES_MAX} bytes")));
        }
        change(json!(body), vec![record])
    }

    pub(super) fn delete_config(&self, scope: Scope) -> Outcome {
        self.check_deletable(&scope, self.state.own_config(&scope).is_some())?;
        self.check_writable(&scope)?;
        change(json!(self.state.config(&scope)), vec![Record::Config(scope, None)])
    }

    pub(super) fn get_mode(&self, scope: &Scope) -> Outcome {
        self.check_configured(scope, self.state.own_mode(scope).is_some(), Code::ModeNotFound, "mode")?;
        reply(json!({"mode": self.state.mode(scope)}))
    }

    pub(super) fn set_mode(&self, scope: Scope) -> Outcome {
        let body: ModeBody = self.request.body()?;
        let mode: Mode = named(&body.mode.unwrap_or_default(), Code::InvalidMode, "mode")?;
        let mut visible = self.state.all_versions().filter(|version| !version.is_deleted);
        let has_versions = visible.any(|version| scope.as_ref().is_none_or(|subject| *subject == version.subject));
        if mode == Mode::Import && self.state.mode(&scope) != mode && has_versions && !self.request.flag("force")? {
            return Err(Code::NotPermitted.with("Cannot import since found existing subjects: add force=true"));
        }
        change(json!({"mode": mode}), vec![Record::Mode(scope, Some(mode))])
    }

    pub(super) fn delete_mode(&self, scope: Scope) -> Outcome {
        let mode = self.state.own_mode(&scope);
        self.check_deletable(&scope, mode.is_some())?;
        change(json!({"mode": mode.unwrap_or_default()}), vec![Record::Mode(scope, None)])
    }
}

/// Returns the variant with a name in any case. The error lists the names.
fn named<T: DeserializeOwned>(name: &str, code: Code, what: &str) -> Result<T, ApiError> {
    serde_json::from_value(name.to_uppercase().into()).map_err(|error| code.with(format!("Invalid {what}: {error}")))
}

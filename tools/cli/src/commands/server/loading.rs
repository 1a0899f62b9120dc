//! Loads a node's static configuration: its properties file, then the `KAFKA_*` variables, then the command line.

use super::zookeeper;
use crate::{config_providers::ConfigProviders, environment, output::CliError, properties};
use config_file::properties::is_server_key;
use metadata::config::{ConfigError, Properties, Property, PropertyOrigin, broker_keys};
use std::path::Path;

/// One key with its value, as the user wrote them.
struct Setting<'a> {
    key: String,
    value: String,
    source: SettingSource<'a>,
}

enum SettingSource<'a> {
    Line(&'a Path, usize),
    Variable(String),
    CommandLine,
}

/// Reads a properties file, overrides it with the `KAFKA_*` environment variables and the `KEY=VALUE` `overrides`, and
/// expands the placeholders of config providers.
///
/// # Errors
/// Fails if the file is missing or unreadable, or if a value is invalid. The message names the key.
pub fn load(file: Option<&Path>, overrides: &[String]) -> Result<Properties, CliError> {
    let mut settings = Vec::new();
    if let Some(file) = file {
        let lines = properties::read_lines(file, is_server_key)?.into_iter();
        settings.extend(lines.map(|(line, key, value)| Setting {
            key,
            value,
            source: SettingSource::Line(file, line),
        }));
    }
    settings.extend(from_environment()?);
    for pair in overrides {
        let (key, value) = pair
            .split_once('=')
            .ok_or_else(|| CliError::usage(format!("invalid override '{pair}': expected KEY=VALUE")))?;
        settings.push(Setting { key: key.trim().into(), value: value.into(), source: SettingSource::CommandLine });
    }
    if settings.iter().any(|it| it.key == zookeeper::CONNECT) {
        for setting in settings.iter_mut().filter(|it| it.key == broker_keys::AUTHORIZER_CLASS_NAME.name()) {
            setting.value = zookeeper::successor_of_authorizer(&setting.value).unwrap_or(&setting.value).to_owned();
        }
    }
    let providers = ConfigProviders::new(settings.iter().map(|it| (it.key.as_str(), it.value.as_str())));
    let mut properties = Properties::new();
    for setting in settings.iter().filter(|it| !providers.is_overridden_placeholder(&it.key, &it.value)) {
        setting.apply(&providers, &mut properties).map_err(|reason| match &setting.source {
            SettingSource::Line(file, _) => CliError::new(format!("{}: {reason}", file.display())),
            SettingSource::Variable(variable) => CliError::new(format!("environment variable {variable}: {reason}")),
            SettingSource::CommandLine => CliError::new(reason),
        })?;
    }
    Ok(properties)
}

/// Sets a key to a value that is derived from `source`, with its origin, its variable and its placeholders.
///
/// # Errors
/// The value is invalid.
pub fn set_like(properties: &mut Properties, key: &str, value: &str, source: &Property) -> Result<(), CliError> {
    match &source.variable {
        Some(variable) => properties.set_from_variable(key, value, variable)?,
        None => properties.set(key, value, source.origin)?,
    }
    if let Some(provided) = source.provided.clone() {
        properties.mark_provided(key, provided);
    }
    Ok(())
}

impl Setting<'_> {
    fn apply(&self, providers: &ConfigProviders<'_>, properties: &mut Properties) -> Result<(), String> {
        let Some((value, provided)) = providers.expand(&self.key, self.value.trim())? else {
            return self.set(&self.value, properties).map_err(|error| error.to_string());
        };
        if let Err(mut error) = self.set(&value, properties) {
            if let ConfigError::Invalid { value, .. } = &mut error {
                *value = provided.written;
            }
            return Err(error.to_string());
        }
        properties.mark_provided(&self.key, provided);
        Ok(())
    }

    fn set(&self, value: &str, properties: &mut Properties) -> Result<(), ConfigError> {
        match &self.source {
            SettingSource::Line(_, line) => properties.set_from_line(&self.key, value, *line),
            SettingSource::Variable(variable) => properties.set_from_variable(&self.key, value, variable),
            SettingSource::CommandLine => properties.set(&self.key, value, PropertyOrigin::CommandLine),
        }
    }
}

/// Returns the settings of the `KAFKA_*` environment variables, in ascending order of precedence.
fn from_environment<'a>() -> Result<Vec<Setting<'a>>, CliError> {
    let setting = |key: &str, value: &str, variable: &str| Setting {
        key: key.to_owned(),
        value: value.to_owned(),
        source: SettingSource::Variable(variable.to_owned()),
    };
    let mut variables: Vec<(String, String)> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.to_string_lossy().into_owned())))
        .collect();
    variables.sort_by_key(|(name, _)| environment::is_bitnami(name));
    let mut settings = Vec::new();
    for (variable, value) in &variables {
        let Some(key) = environment::property(variable).filter(|key| !key.is_empty()) else { continue };
        let invalid = |reason| CliError::new(format!("environment variable {variable}: {reason}"));
        if !runtime::text::is_intact(value) && is_server_key(&key) {
            return Err(invalid("the value is not UTF-8: convert it".into()));
        }
        settings.push(setting(&key, &environment::value(value).map_err(invalid)?, variable));
    }
    if let Some(path) = environment::jaas_file(&std::env::var("KAFKA_OPTS").unwrap_or_default()) {
        settings.push(setting(security::JAAS_FILE, path, "KAFKA_OPTS"));
    }
    for (variable, key) in environment::SECRET_FILES {
        let Some(name) = std::env::var_os(variable).filter(|name| !name.is_empty()) else { continue };
        let path = Path::new(environment::SECRETS_DIRECTORY).join(name).display().to_string();
        let unreadable = |error| CliError::new(format!("environment variable {variable}: {path}: {error}"));
        let value =
            if key.ends_with(".location") { path.clone() } else { security::read_secret(&path).map_err(unreadable)? };
        settings.push(setting(key, &value, variable));
    }
    Ok(settings)
}

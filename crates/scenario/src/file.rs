//! Pure. Loads a scenario file: reads the properties files that it names, expands its matrix, and checks each variant.
//!
//! The resulting scenarios name no other file and hold no address or credential, so a copy of one replays anywhere.

use crate::{
    InvalidValue, PropertyMap, Scenario, ScenarioError,
    properties::{KeyUse, PropertyOwner},
    topic::is_not_modelled,
};
use collections::{SortedMap, SortedSet};
use metadata::config::file;

const NOT_MODELLED: &str = "the run does not model";

/// What [`load`] needs besides the text of the file.
pub struct FileContext<'a> {
    /// The name of the scenario file, for messages.
    pub name: &'a str,
    /// Returns the text of a file by its path from the scenario file, or why it cannot be read.
    pub read: &'a dyn Fn(&str) -> Result<String, String>,
    /// A further check of each variant, for what only the program that runs it knows.
    pub check: &'a dyn Fn(&Scenario) -> Result<(), InvalidValue>,
}

impl Default for FileContext<'_> {
    fn default() -> Self {
        Self { name: "", read: &|_| Err("only a scenario file can name another file".into()), check: &|_| Ok(()) }
    }
}

/// One combination of a file's matrix.
#[derive(Clone, Debug, PartialEq)]
pub struct Variant {
    /// The values of the combination, such as `producer.acks=1`, or `None` if the file has no matrix.
    pub name: Option<String>,
    /// The valid scenario, without a matrix.
    pub scenario: Scenario,
}

/// The contents of a valid scenario file.
#[derive(Clone, Debug, PartialEq)]
pub struct ScenarioFile {
    /// The scenarios to run. There is at least one.
    pub variants: Vec<Variant>,
    /// Lines that list the properties that a run replaces or does not model.
    pub notes: Vec<String>,
}

impl ScenarioFile {
    /// Returns the only scenario.
    ///
    /// # Errors
    /// The file has a matrix with several combinations.
    pub fn into_single(mut self) -> Result<Scenario, ScenarioError> {
        let message = "the scenario has several variants: remove [matrix]".to_owned();
        let only = self.variants.pop().filter(|_| self.variants.is_empty());
        only.map(|variant| variant.scenario).ok_or(ScenarioError { file: String::new(), line: None, message })
    }
}

/// Parses and validates a scenario file.
///
/// # Errors
/// Describes the first problem, with its file and line.
pub fn load(text: &str, context: &FileContext<'_>) -> Result<ScenarioFile, ScenarioError> {
    let mut scenario: Scenario =
        toml::from_str(text).map_err(|error| ScenarioError::from_toml(context.name, text, &error))?;
    let mut loader = Loader { text, context, unused: SortedMap::new(), origins: SortedMap::new() };
    let cluster = &mut scenario.cluster;
    loader.merge(PropertyOwner::Server, &["cluster"], cluster.config.take(), &mut cluster.properties)?;
    for (id, own) in &mut cluster.node_properties {
        loader.retain_used(PropertyOwner::Server, &["cluster", "node_properties", id], own)?;
    }
    for (index, workload) in scenario.workloads.iter_mut().enumerate() {
        let (owner, path) = (workload.kind.property_owner(), ["workload", &index.to_string()]);
        loader.merge(owner, &path, workload.config.take(), &mut workload.properties)?;
        if let Some(samples) = workload.samples.take() {
            let invalid = |message| loader.locate(InvalidValue::at(&[path[0], path[1], "samples"], message));
            workload.values.extend(sample_lines(&samples, (context.read)(&samples)).map_err(invalid)?);
        }
    }
    for name in scenario.topics.iter().flat_map(|topic| topic.properties.keys()).filter(|name| is_not_modelled(name)) {
        loader.unused.entry((context.name.to_owned(), NOT_MODELLED)).or_default().insert(name.clone());
    }
    let matrix = std::mem::take(&mut scenario.matrix);
    let variant = |values: Vec<(&str, &str)>| loader.variant(scenario.clone(), &values);
    let variants = matrix.combinations().into_iter().map(variant).collect::<Result<_, _>>()?;
    let note = |((file, reason), keys): ((String, &str), SortedSet<String>)| {
        format!("{file}: {reason} {}", keys.into_iter().collect::<Vec<_>>().join(", "))
    };
    Ok(ScenarioFile { variants, notes: loader.unused.into_iter().map(note).collect() })
}

/// Returns the values in a file of samples, given its path and the result of reading it.
///
/// # Errors
/// It could not be read, is not UTF-8, or has no value.
pub fn sample_lines(path: &str, text: Result<String, String>) -> Result<Vec<String>, String> {
    let lines: Vec<String> = text?.lines().filter(|line| !line.trim().is_empty()).map(str::to_owned).collect();
    if lines.is_empty() || lines.iter().any(|line| line.contains(char::REPLACEMENT_CHARACTER)) {
        return Err(format!("{path} is empty or not UTF-8: write one value in each line"));
    }
    Ok(lines)
}

struct Loader<'a> {
    text: &'a str,
    context: &'a FileContext<'a>,
    /// The keys that were dropped, by file and reason.
    unused: SortedMap<(String, &'static str), SortedSet<String>>,
    /// The file and line of each property that came from a properties file, by its path in the scenario.
    origins: SortedMap<Vec<String>, (String, usize)>,
}

impl Loader<'_> {
    fn locate(&self, invalid: InvalidValue) -> ScenarioError {
        let (file, line) = match self.origins.get(&invalid.path) {
            Some((file, line)) => (file.clone(), Some(*line)),
            None => (self.context.name.to_owned(), invalid.line_in(self.text)),
        };
        ScenarioError { file, line, message: invalid.message }
    }

    /// Returns whether a run uses a property, and notes it if not. Kafka ignores unknown keys, and real files have
    /// those of plugins, so a key in a properties file is an error only if it resembles a known one.
    fn is_used(&mut self, owner: PropertyOwner, file: Option<&str>, name: &str, value: &str) -> Result<bool, String> {
        let reason = match owner.classify(name) {
            KeyUse::Used => return owner.check_value(name, value).map(|()| true),
            KeyUse::Replaced => "the run replaces",
            KeyUse::NotModelled => NOT_MODELLED,
            KeyUse::Unknown(Some(nearest)) => {
                return Err(format!("unknown property '{name}': did you mean '{nearest}'?"));
            }
            KeyUse::Unknown(None) | KeyUse::OfOtherClient if file.is_some() => "Kafka and the run ignore the unknown",
            KeyUse::Unknown(None) => return Err(format!("unknown property '{name}'")),
            KeyUse::OfOtherClient => return Err(format!("this kind of workload has no property '{name}'")),
        };
        // After a missing backslash, the "key" is a line of a private key or a part of a password.
        let is_name = name.chars().all(|symbol| symbol.is_ascii_lowercase() || "0123456789.-_".contains(symbol));
        let is_name = is_name && (name.contains('.') || !matches!(owner.classify(name), KeyUse::Unknown(_)));
        let shown = if is_name { name } else { "(a key with an invalid name)" };
        self.unused.entry((file.unwrap_or(self.context.name).to_owned(), reason)).or_default().insert(shown.into());
        Ok(false)
    }

    fn retain_used(&mut self, owner: PropertyOwner, path: &[&str], all: &mut PropertyMap) -> Result<(), ScenarioError> {
        for (name, value) in std::mem::take(&mut **all) {
            match self.is_used(owner, None, &name, &value) {
                Ok(true) => all.set(&name, value),
                Ok(false) => {}
                Err(message) => return Err(self.locate(InvalidValue::at(&[path, &[&name]].concat(), message))),
            }
        }
        Ok(())
    }

    /// Adds the used properties of the file `config` to those of the table at `path`, which take precedence.
    fn merge(
        &mut self,
        owner: PropertyOwner,
        path: &[&str],
        config: Option<String>,
        properties: &mut PropertyMap,
    ) -> Result<(), ScenarioError> {
        self.retain_used(owner, &[path, &["properties"]].concat(), properties)?;
        let Some(config) = config else { return Ok(()) };
        let text = (self.context.read)(&config)
            .map_err(|message| self.locate(InvalidValue::at(&[path, &["config"]].concat(), message)))?;
        let error = |line, message| ScenarioError { file: config.clone(), line, message };
        let overridden: SortedSet<String> = properties.keys().cloned().collect();
        let lines = file::parse_lines(&text).map_err(|message| error(None, message))?;
        if let Some((line, name, _)) = lines.iter().find(|(_, name, _)| owner.classify(name) == KeyUse::OfOtherClient)
            && !lines.iter().any(|(_, name, _)| owner.is_specific(name))
        {
            let message =
                format!("'{name}' and the rest of this file are for the other kind of client: name another file");
            return Err(error(Some(*line), message));
        }
        for (line, name, value) in lines {
            if !overridden.contains(&name)
                && self.is_used(owner, Some(&config), &name, &value).map_err(|message| error(Some(line), message))?
            {
                let path = path.iter().copied().chain(["properties", &name]).map(str::to_owned).collect();
                self.origins.insert(path, (config.clone(), line));
                properties.set(&name, value.trim());
            }
        }
        Ok(())
    }

    fn variant(&self, mut scenario: Scenario, values: &[(&str, &str)]) -> Result<Variant, ScenarioError> {
        for (key, value) in values {
            scenario.apply(key, value).map_err(|message| self.locate(InvalidValue::at(&["matrix", key], message)))?;
        }
        let pairs: Vec<String> = values.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let name = (!pairs.is_empty()).then(|| pairs.join(" "));
        scenario.check().and_then(|()| (self.context.check)(&scenario)).map_err(|mut invalid| {
            invalid.message.extend(name.as_ref().map(|name| format!(" (with {name})")));
            self.locate(invalid)
        })?;
        Ok(Variant { name, scenario })
    }
}

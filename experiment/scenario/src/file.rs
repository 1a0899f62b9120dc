//! Pure. Loads a scenario file: reads the properties files that it names, expands its matrix, and checks each variant.
//!
//! What the scenario file sets must have an effect in some variant, or it is an error. Kafka ignores unknown keys, and
//! real properties files have those of hosts and plugins, so their keys without effect are only counted. Those
//! that could matter on Kafka become [open questions](crate::open_question).
//!
//! The resulting scenarios need no other file and hold no address or credential, so a copy of one replays anywhere.

use crate::{
    ClientSettings, Defaults, InvalidValue, Library, Matrix, PropertyMap, Scenario, ScenarioError, TopicInput,
    Workload,
    assertion::Assertion,
    error::unknown,
    ignored::{IgnoredProperties, NoEffect, SettingPath, settings_in},
    properties::PropertyOwner,
    properties_file::{self, is_kafka_key},
    size,
};
use collections::{SortedMap, SortedSet};
use config_file::properties::NOT_UTF_8;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use toml::de::{DeTable, Deserializer};

/// What [`load`] needs besides the text of the file.
pub struct FileContext<'a> {
    /// The name of the scenario file, for messages.
    pub name: &'a str,
    /// Converts a path from the scenario file into one from the working directory.
    pub resolve: &'a dyn Fn(&str) -> String,
    /// Returns the text of a file by its path from the working directory, or why it cannot be read.
    pub read: &'a dyn Fn(&str) -> Result<String, String>,
    /// Like `read`, for samples and schemas. It also fails if a part of the file cannot be decoded.
    pub read_data: &'a dyn Fn(&str) -> Result<String, String>,
    /// A further check of each variant, for what only the program that runs it knows.
    pub check: &'a dyn Fn(&Scenario) -> Result<(), InvalidValue>,
}

impl Default for FileContext<'_> {
    fn default() -> Self {
        let read = &|_: &str| Err("only a scenario file can name another file".into());
        Self { name: "", resolve: &str::to_owned, read, read_data: read, check: &|_| Ok(()) }
    }
}

/// The properties that a loaded scenario has copied from a properties file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("x-internal" = true))]
pub struct CopiedProperties {
    /// The path of the file, from the working directory of the run.
    pub path: String,
    /// The names of the properties.
    pub keys: Vec<String>,
}

/// The keys of `[cluster]` or of a workload that concern its properties file.
struct PropertySources<'a> {
    path: SettingPath,
    owner: PropertyOwner,
    config: &'a mut Option<String>,
    copied: &'a mut Option<CopiedProperties>,
    properties: &'a mut PropertyMap,
}

impl PropertySources<'_> {
    fn path_to(&self, keys: &[&str]) -> SettingPath {
        self.path.iter().cloned().chain(keys.iter().map(|key| (*key).to_owned())).collect()
    }
}

impl Scenario {
    fn property_sources(&mut self) -> Vec<PropertySources<'_>> {
        let crate::ClusterSpec { config, copied_from: copied, properties, .. } = &mut self.cluster;
        let path = vec!["cluster".into()];
        let owner = PropertyOwner::Server;
        let mut all = vec![PropertySources { path, owner, config, copied, properties }];
        for (index, workload) in self.workloads.iter_mut().enumerate() {
            let owner = workload.property_owner();
            let Some(settings) = workload.settings_mut() else { continue };
            let ClientSettings { config, copied_from: copied, properties, .. } = settings;
            let path = vec!["workload".into(), index.to_string()];
            all.push(PropertySources { path, owner, config, copied, properties });
        }
        all
    }

    /// Makes a loaded scenario name its properties files again, so that a change to one reaches it, and the directories
    /// of its commands. `rebase` converts a path from the working directory into one from the new scenario file. Where it
    /// returns `None`, the copy stays.
    #[must_use]
    pub fn naming_files(mut self, rebase: &mut dyn FnMut(&str) -> Option<String>) -> Self {
        let mut open_questions = std::mem::take(&mut self.open_questions);
        for PropertySources { config, copied, properties, .. } in self.property_sources() {
            let Some(path) = copied.as_ref().and_then(|copied| rebase(&copied.path)) else { continue };
            open_questions.retain(|question| question.file.as_ref() != copied.as_ref().map(|copied| &copied.path));
            for name in copied.take().into_iter().flat_map(|copied| copied.keys) {
                properties.remove(&name);
            }
            *config = Some(path);
        }
        for assertion in &mut self.assertions {
            if let Some(path) = assertion.resolved_directory.as_deref().and_then(&mut *rebase) {
                assertion.directory = Some(path).filter(|path| !path.is_empty());
                assertion.resolved_directory = None;
            }
        }
        Self { open_questions, ..self }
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
    /// The `[matrix]` as it is written. The variants are its combinations, in order.
    pub matrix: Matrix,
    /// The keys of its properties files that have no effect.
    pub ignored: IgnoredProperties,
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
    // Finding a line would parse the whole file again.
    let too_large =
        |invalid: InvalidValue| ScenarioError { file: context.name.into(), line: None, message: invalid.message };
    size::check_text(text).map_err(too_large)?;
    secrets::remember_file(text);
    let unparsed = |error| ScenarioError::from_toml(context.name, text, &error);
    let root = DeTable::parse(text).map_err(unparsed)?;
    size::check_timeline(root.get_ref()).map_err(too_large)?;
    crate::workload::keys::check(context.name, text, root.get_ref())?;
    let mut scenario = Scenario::deserialize(Deserializer::from(root.clone())).map_err(unparsed)?;
    scenario.check_size().map_err(too_large)?;

    let table = toml::Table::deserialize(Deserializer::from(root)).map_err(unparsed)?;
    check_decoded(context.name, text, &table)?;
    let written = settings_in(table).into_keys();
    let mut origins: Origins = written.map(|path| (path.clone(), Origin::Scenario(path))).collect();
    if !origins.contains_key(&["cluster", "defaults"].map(String::from).to_vec()) {
        scenario.cluster.defaults = if scenario.service().is_some() { Defaults::Gregor } else { Defaults::Kafka };
    }
    let mut loader = Loader { text, context, used: SortedSet::new(), unused: SortedMap::new() };
    for sources in scenario.property_sources() {
        loader.merge(sources, &mut origins)?;
    }
    for (index, workload) in scenario.workloads.iter_mut().enumerate() {
        loader.read_input_files(index, workload)?;
    }
    for assertion in scenario.assertions.iter_mut().filter(|assertion| !assertion.command.is_empty()) {
        if assertion.directory.is_some() || assertion.resolved_directory.is_none() {
            assertion.resolved_directory = Some((context.resolve)(&assertion.directory.take().unwrap_or_default()));
        }
    }
    let matrix = std::mem::take(&mut scenario.matrix);
    let combinations: Vec<_> = matrix.combinations().iter().map(|values| assignments(values)).collect();
    let of_tables = scenario.expect_with.keys().map(|key| (key, vec!["expect_with".into(), key.clone()]));
    let limited = scenario.assertions.iter().enumerate().filter(|(_, assertion)| !assertion.with.is_empty());
    let of_assertions = limited.map(|(index, it)| (&it.with, vec!["assert".into(), index.to_string(), "with".into()]));
    for (key, path) in of_tables.chain(of_assertions) {
        if !combinations.iter().any(|all| selects(key, all)) {
            let names: Vec<String> = combinations.iter().map(|all| all.join(" ")).collect();
            let message = match matrix.0.is_empty() {
                true if path[0] == "assert" => "the scenario has no [matrix]: remove 'with'".into(),
                true => "the scenario has no [matrix]: write [expect]".into(),
                false => unknown("variant", key, names.iter().map(String::as_str)),
            };
            return Err(loader.error(&Origin::Scenario(path), message));
        }
    }
    let variant = |values: Vec<(&str, &str)>| loader.variant(scenario.clone(), origins.clone(), &values);
    let variants = matrix.combinations().into_iter().map(variant).collect::<Result<_, _>>()?;
    Ok(ScenarioFile { variants, matrix, ignored: loader.finish()? })
}

/// Writes each value of a combination as `key=value`.
fn assignments(values: &[(&str, &str)]) -> Vec<String> {
    values.iter().map(|(key, value)| format!("{key}={value}")).collect()
}

/// Returns whether a key of `expect_with` applies to the variant with these assignments.
fn selects(key: &str, assignments: &[String]) -> bool {
    key.split(' ').all(|part| assignments.iter().any(|assignment| assignment == part))
}

/// Returns the values in a file of samples, given its path and the result of reading it.
///
/// # Errors
/// It could not be read, is not UTF-8, or has no value.
pub fn sample_lines(path: &str, text: Result<String, String>) -> Result<Vec<String>, String> {
    let lines: Vec<String> = text?.lines().filter(|line| !line.trim().is_empty()).map(str::to_owned).collect();
    if lines.is_empty() {
        return Err(format!("{path} is empty: write one value in each line"));
    }
    Ok(lines)
}

/// Refuses a key or a value in which the reader of the file has replaced a byte. A comment may hold anything.
fn check_decoded(name: &str, text: &str, parsed: &toml::Table) -> Result<(), ScenarioError> {
    let means_the_same = |other: &str| toml::from_str::<toml::Table>(other).ok().as_ref() == Some(parsed);
    if !text.contains(char::REPLACEMENT_CHARACTER) || means_the_same(&text.replace(char::REPLACEMENT_CHARACTER, "")) {
        return Ok(());
    }

    // The line is the first one without whose replaced bytes the file would mean something else.
    let mut start = 0;
    for (number, line) in (1..).zip(text.split_inclusive('\n')) {
        let end = start + line.len();
        if line.contains(char::REPLACEMENT_CHARACTER) {
            let without = [&text[..start], &line.replace(char::REPLACEMENT_CHARACTER, ""), &text[end..]].concat();
            if !means_the_same(&without) {
                let message = format!("this line {NOT_UTF_8}");
                return Err(ScenarioError { file: name.into(), line: Some(number), message });
            }
        }
        start = end;
    }
    Ok(())
}

/// The place that sets a value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Origin {
    /// A key of the scenario file, which may be one of its matrix.
    Scenario(SettingPath),
    /// A key of a properties file. The line is unknown in a copy.
    File { path: String, name: String, line: Option<usize> },
}

type Origins = SortedMap<SettingPath, Origin>;

struct Loader<'a> {
    text: &'a str,
    context: &'a FileContext<'a>,
    /// The places whose value has an effect in some variant, on some workload or topic.
    used: SortedSet<Origin>,
    /// The places whose value has none in some.
    unused: SortedMap<Origin, NoEffect>,
}

impl Loader<'_> {
    fn error(&self, origin: &Origin, message: String) -> ScenarioError {
        match origin {
            Origin::Scenario(path) => {
                ScenarioError { file: self.context.name.into(), line: crate::error::line_in(self.text, path), message }
            }
            Origin::File { path, line, .. } => ScenarioError { file: path.clone(), line: *line, message },
        }
    }

    /// Adds the properties of the file `config` to those of its table, which take precedence.
    fn merge(&mut self, sources: PropertySources<'_>, origins: &mut Origins) -> Result<(), ScenarioError> {
        for CopiedProperties { path, keys } in sources.copied.iter() {
            for name in keys.iter().filter(|name| sources.properties.contains_key(*name)) {
                let origin = Origin::File { path: path.clone(), name: name.clone(), line: None };
                origins.insert(sources.path_to(&["properties", name]), origin);
            }
        }
        let Some(path) = sources.config.take().map(|path| (self.context.resolve)(&path)) else { return Ok(()) };
        let at_config = |message| self.error(&Origin::Scenario(sources.path_to(&["config"])), message);
        if sources.copied.is_some() {
            return Err(at_config("the copy would override this file: remove 'copied_from' and its properties".into()));
        }
        let text = (self.context.read)(&path).map_err(at_config)?;
        let lines = properties_file::parse_for(sources.owner, &path, &text)?;
        let overridden: SortedSet<String> = sources.properties.keys().cloned().collect();
        for (line, name, value) in lines {
            let origin = Origin::File { path: path.clone(), name: name.clone(), line: Some(line) };
            if overridden.contains(&name) {
                self.unused.insert(origin, NoEffect::new("the scenario overrides it", ""));
            } else {
                origins.insert(sources.path_to(&["properties", &name]), origin);
                sources.properties.set(&name, value.trim());
            }
        }
        *sources.copied = Some(CopiedProperties { path, keys: Vec::new() });
        Ok(())
    }

    /// Replaces the paths in the description of a service's input with the contents of the files.
    fn read_input_files(&self, index: usize, workload: &mut Workload) -> Result<(), ScenarioError> {
        let FileContext { resolve, read_data, .. } = self.context;
        let error_at = |key: &str, message| {
            self.error(&Origin::Scenario(vec!["workload".into(), index.to_string(), key.into()]), message)
        };
        let (input, topic_input) = match workload {
            Workload::Produce(producer) => (&mut producer.input, Some(&mut producer.topic_input)),
            Workload::Service(service) => (&mut service.input, None),
            _ => return Ok(()),
        };
        if let Some(path) = input.samples.take().map(|path| resolve(&path)) {
            let lines = sample_lines(&path, read_data(&path));
            input.values.extend(lines.map_err(|message| error_at("samples", message))?);
        }

        let Some(TopicInput { key_schema, value_schema, .. }) = topic_input else { return Ok(()) };
        for (key, schema) in [("key_schema", key_schema), ("value_schema", value_schema)] {
            let inlined = schema.take().map(|file| file.inline(|path| read_data(&resolve(path))));
            *schema = inlined.transpose().map_err(|message| error_at(key, message))?;
        }
        Ok(())
    }

    /// Sets a key of the matrix, which becomes the origin of each value that it changes.
    fn apply(
        &mut self,
        scenario: &mut Scenario,
        origins: &mut Origins,
        pair: (&str, &str),
    ) -> Result<(), ScenarioError> {
        let before = scenario.settings();
        let origin = Origin::Scenario(vec!["matrix".into(), pair.0.into()]);
        scenario.apply(pair.0, pair.1).map_err(|message| self.error(&origin, message))?;
        let after = scenario.settings();
        let changed = before.keys().chain(after.keys()).filter(|path| before.get(*path) != after.get(*path));
        for path in changed.collect::<SortedSet<_>>() {
            if let Some(earlier) = origins.insert(path.clone(), origin.clone()) {
                self.unused.insert(earlier, NoEffect::new("the matrix overrides it", "remove it"));
            }
        }
        Ok(())
    }

    /// Records whether each value has an effect. Removes the properties that no run uses, among them all credentials,
    /// and those that would be an error in a copy of this variant.
    fn sort_out(&mut self, scenario: &mut Scenario, origins: &Origins) -> Result<(), ScenarioError> {
        scenario.cluster.detect_zookeeper();
        let whole = scenario.clone();
        if scenario.cluster.defaults != Defaults::Kafka {
            scenario.cluster.kafka = None;
            scenario.cluster.zookeeper = false;
        }
        for (path, origin) in origins {
            let mut unused = whole.unused_here(path);
            let name = &path[path.len() - 1];
            if let Some((owner, properties)) = scenario.properties_at(path) {
                let checked = properties.get(name).map_or(Ok(()), |value| owner.check(name, value));
                checked.map_err(|message| self.error(origin, message))?;
                let never = whole.dropped(owner, name);
                let dropped_value = properties.get(name).filter(|_| never.is_some());
                let question = dropped_value.and_then(|value| whole.question_about_property(owner, name, value));
                let question = question.or_else(|| whole.question_about_address(name, dropped_value?));
                // A run and the replay of its copy must see the same value.
                if let Some(value) = properties.get_mut(name) {
                    *value = secrets::without_credentials(value);
                }
                if never.is_some() || (unused.is_some() && matches!(origin, Origin::Scenario(_))) {
                    properties.remove(name);
                }
                match (question, origin) {
                    (Some(question), Origin::File { path, line, .. }) => {
                        scenario.add_question(question.at(path, *line));
                    }
                    // The key is no error if another variant, with another library, uses it.
                    (Some(question), _) => scenario.add_question(question),
                    (None, _) => {}
                }
                unused = never.or(unused);
            }
            match unused {
                Some(unused) => drop(self.unused.insert(origin.clone(), unused)),
                None => drop(self.used.insert(origin.clone())),
            }
        }
        for sources in scenario.property_sources() {
            let origin = |name: &String| origins.get(&sources.path_to(&["properties", name]));
            let keys = sources.properties.keys().filter(|name| matches!(origin(name), Some(Origin::File { .. })));
            let keys: Vec<String> = keys.cloned().collect();
            if let Some(copied) = sources.copied {
                copied.keys.clone_from(&keys);
            }
        }
        Ok(())
    }

    /// Moves the expectations of the variant with these assignments from `expect_with` to `expect`.
    fn specialize_expectations(
        &self,
        scenario: &mut Scenario,
        origins: &mut Origins,
        assignments: &[String],
    ) -> Result<(), ScenarioError> {
        let tables = std::mem::take(&mut scenario.expect_with);
        for (key, own) in tables.iter().filter(|(key, _)| selects(key, assignments)) {
            for path in scenario.expect.replace_with(own) {
                let origin = Origin::Scenario([&["expect_with".to_owned(), key.clone()][..], &path[..]].concat());
                if origins.insert([&["expect".to_owned()][..], &path[..]].concat(), origin.clone()).is_some() {
                    let name = path.join(".");
                    let variant = assignments.join(" ");
                    return Err(self.error(&origin, format!("two tables expect '{name}' with {variant}: remove one")));
                }
            }
        }
        Ok(())
    }

    fn variant(
        &mut self,
        mut scenario: Scenario,
        mut origins: Origins,
        values: &[(&str, &str)],
    ) -> Result<Variant, ScenarioError> {
        values.iter().try_for_each(|pair| self.apply(&mut scenario, &mut origins, *pair))?;
        scenario.separate_groups();
        self.sort_out(&mut scenario, &origins)?;
        let pairs = assignments(values);
        self.specialize_expectations(&mut scenario, &mut origins, &pairs)?;
        let name = (!pairs.is_empty()).then(|| pairs.join(" "));
        let applies = |assertion: &Assertion| assertion.with.is_empty() || selects(&assertion.with, &pairs);
        let positions = Vec::from_iter((0..scenario.assertions.len()).filter(|at| applies(&scenario.assertions[*at])));
        scenario.assertions.retain(applies);
        for assertion in &mut scenario.assertions {
            assertion.with.clear();
        }
        self.check(&scenario).map_err(|InvalidValue { mut path, mut message }| {
            if let [table, index, ..] = &mut path[..]
                && table == "assert"
            {
                *index = positions[index.parse::<usize>().expect("it is the index of an assertion")].to_string();
            }
            message.extend(name.as_ref().map(|name| format!(" (with {name})")));
            self.error(&origins.remove(&path).unwrap_or(Origin::Scenario(path)), message)
        })?;
        Ok(Variant { name, scenario })
    }

    fn check(&self, scenario: &Scenario) -> Result<(), InvalidValue> {
        // The matrix and the properties files may have made the scenario larger.
        scenario.check_size()?;
        scenario.check()?;
        scenario.check_size_of_copy()?;
        (self.context.check)(scenario)
    }

    /// Returns the keys of properties files that have no effect in any variant.
    ///
    /// # Errors
    /// The scenario file has such a key.
    fn finish(self) -> Result<IgnoredProperties, ScenarioError> {
        let mut ignored = IgnoredProperties::default();
        for (origin, unused) in self.unused.iter().filter(|(origin, _)| !self.used.contains(*origin)) {
            match origin {
                Origin::Scenario(path) => return Err(self.error(origin, unused.message(&path[path.len() - 1]))),
                Origin::File { path, name, .. } => ignored.insert(path, &unused.reason, name),
            }
        }
        Ok(ignored)
    }
}

/// Hides a key that is no property's name: after a missing backslash, it is a part of a private key or of a password.
pub(crate) fn shown(name: &str) -> &str {
    let is_name = name.chars().all(|symbol| symbol.is_ascii_lowercase() || "0123456789.-_".contains(symbol));
    let is_of_library = || Library::ALL.iter().any(|library| library.key_names().any(|key| key == name));
    if (is_name && (name.contains('.') || is_kafka_key(name))) || is_of_library() { name } else { "(an invalid name)" }
}

//! Pure. Works out a Spring application's properties for a choice of profiles ("Externalized Configuration" in Spring
//! Boot's reference).
//!
//! A later document overrides an earlier one, `.properties` overrides YAML, an imported file overrides the file that
//! imports it, and `application-prod.yml` overrides all files without a profile.

use crate::{
    model::{Gap, Setting, Settings},
    readers::{
        Context, InputFile, file_name,
        variables::{self, Syntax},
    },
};
use collections::{SortedMap, SortedSet};
use metadata::config::file::split_list;
use scenario::ScenarioError;

const ACTIVE: &str = "spring.profiles.active";
const DEFAULT: &str = "spring.profiles.default";
const INCLUDE: &str = "spring.profiles.include";
const IMPORT: &str = "spring.config.import";
const GROUP: &str = "spring.profiles.group.";
/// The most files that an application may refer to.
const FILES_MAX: usize = 200;

/// Returns the form in which Spring compares keys, so that `batch-size`, `batchSize` and `batch_size` are equal.
pub(super) fn relaxed(key: &str) -> String {
    key.replace(['-', '_'], "").to_lowercase()
}

/// A property with its key as written, but with dots for brackets.
#[derive(Clone)]
pub(super) struct SpringProperty {
    pub key: String,
    pub setting: Setting,
}

struct Document {
    path: String,
    /// The profile in the name of its file.
    profile: Option<String>,
    is_imported: bool,
    /// The properties by their relaxed key.
    properties: SortedMap<String, SpringProperty>,
}

impl Document {
    fn new(path: &str, settings: &Settings) -> Self {
        let mut properties: SortedMap<String, SpringProperty> = SortedMap::new();
        for (written, setting) in settings {
            let dotted = written.replace(".[", ".").replace('[', ".").replace(']', "");
            let list =
                dotted.rsplit_once('.').filter(|(_, index)| written.ends_with(']') && index.parse::<u8>().is_ok());
            let key = list.map_or(dotted.as_str(), |(list, _)| list);
            let mut setting = setting.clone();
            if let Some(earlier) = properties.get(&relaxed(key)).filter(|_| list.is_some()) {
                setting.value = format!("{},{}", earlier.setting.value, setting.value);
            }
            properties.insert(relaxed(key), SpringProperty { key: key.into(), setting });
        }
        let suffix = file_name(path).strip_prefix("application-");
        let profile = suffix.and_then(|suffix| suffix.rsplit_once('.')).map(|(profile, _)| profile.to_owned());
        Self { path: path.into(), profile, is_imported: false, properties }
    }

    fn get(&self, key: &str) -> Option<&str> {
        self.properties.get(&relaxed(key)).map(|property| property.setting.value.as_str())
    }

    fn list(&self, key: &str, context: &Context<'_>) -> Vec<String> {
        let text = variables::expand(self.get(key).unwrap_or_default(), Syntax::Spring, &|name| context.variable(name));
        split_list(&text).filter(|item| variables::unresolved(item).is_none()).map(String::from).collect()
    }

    /// Returns the expression for the profiles with which it applies. Before Spring Boot 2.4, the key was another.
    fn condition(&self) -> Option<&str> {
        self.get("spring.config.activate.on-profile").or(self.get("spring.profiles"))
    }

    fn applies(&self, active: &[String]) -> bool {
        self.profile.as_ref().is_none_or(|profile| active.contains(profile))
            && self.condition().is_none_or(|condition| holds(condition, active))
    }

    fn groups(&self) -> impl Iterator<Item = &str> {
        self.properties.values().filter_map(|property| property.key.strip_prefix(GROUP))
    }

    /// Returns the paths of the files that it imports.
    fn imports(&self, context: &Context<'_>) -> Vec<String> {
        let locations = self.list(IMPORT, context);
        locations.iter().filter_map(|location| imported_path(location)).map(String::from).collect()
    }
}

/// Returns the path in a location such as `optional:classpath:/kafka.yml`, unless it is no file.
fn imported_path(location: &str) -> Option<&str> {
    let path = location.rsplit(':').next()?.trim_start_matches("./").trim_start_matches('/');
    [".yml", ".yaml", ".properties"].iter().any(|extension| path.ends_with(extension)).then_some(path)
}

/// Evaluates an expression such as `prod & !(eu | us)`. A comma is another way to write `|`.
fn holds(expression: &str, active: &[String]) -> bool {
    let mut expression = expression.to_owned();
    while let Some((before, rest)) = expression.rsplit_once('(') {
        let (inner, after) = rest.split_once(')').unwrap_or((rest, ""));
        // No profile has an empty name, so that stands for false, and its negation for true.
        let value = if holds(inner, active) { "!" } else { "" };
        expression = format!("{before}{value}{after}");
    }
    let is_true = |term: &str| {
        let is_negated = term.matches('!').count() % 2 == 1;
        active.iter().any(|profile| profile == term.trim_matches(['!', ' '])) != is_negated
    };
    expression.split([',', '|']).any(|alternative| alternative.split('&').all(is_true))
}

fn names_in(expression: &str) -> impl Iterator<Item = &str> {
    expression.split([',', '|', '&', '!', '(', ')', ' ']).filter(|name| !name.is_empty())
}

/// The documents of all files of an application.
pub(super) struct SpringApplication {
    documents: Vec<Document>,
    /// The profiles of the given files, if each of them has one. The other profiles are then not asked about.
    given_profiles: Option<Vec<String>>,
}

impl SpringApplication {
    /// Takes the given files, and those beside them that Spring would load with them.
    pub fn load(files: &[(&InputFile, Vec<Settings>)], context: &Context<'_>) -> Result<Self, ScenarioError> {
        let mut documents = Vec::new();
        for (file, parsed) in files {
            documents.extend(parsed.iter().map(|settings| Document::new(&file.path, settings)));
        }
        let given = documents.len();
        let mut application = Self { documents, given_profiles: None };

        let first = &files[0].0.path;
        let mut tried = SortedSet::from_iter(files.iter().map(|(file, _)| file_name(&file.path).to_owned()));
        for _ in 0..FILES_MAX {
            let wanted = application.wanted_files(super::has_standard_name(first), context);
            let Some(name) = wanted.into_iter().find(|name| tried.insert(name.clone())) else { break };
            if let Some(file) = context.open(first, &name) {
                let parsed = super::parse(&file)?;
                application.documents.extend(parsed.iter().map(|settings| Document::new(&file.path, settings)));
            }
        }

        application.mark_imports(context);
        application.given_profiles = application.documents[..given].iter().map(|one| one.profile.clone()).collect();
        Ok(application)
    }

    fn wanted_files(&self, has_standard_name: bool, context: &Context<'_>) -> Vec<String> {
        let mut names = Vec::from_iter(self.documents.iter().flat_map(|document| document.imports(context)));
        if !has_standard_name {
            return names;
        }
        let selections = self.selections(&context.options.profiles);
        let profiles = selections.iter().flat_map(|selected| self.activate(selected, context));
        for suffix in profiles.map(|profile| format!("-{profile}")).chain([String::new()]) {
            names.extend(["yml", "yaml", "properties"].map(|extension| format!("application{suffix}.{extension}")));
        }
        names
    }

    /// Makes each imported file apply whenever a file that imports it does, whatever its own name is.
    fn mark_imports(&mut self, context: &Context<'_>) {
        let mut importers: SortedMap<String, Vec<Option<String>>> = SortedMap::new();
        for document in &self.documents {
            let profile = document.profile.clone().or(document.condition().map(String::from));
            for path in document.imports(context) {
                importers.entry(file_name(&path).into()).or_default().push(profile.clone());
            }
        }
        for document in &mut self.documents {
            if let Some(profiles) = importers.get(file_name(&document.path)) {
                document.is_imported = true;
                document.profile = if let [only] = &profiles[..] { only.clone() } else { None };
            }
        }
    }

    /// Returns a gap for each file that the application needs, and that is not beside its other files.
    pub fn missing_imports(&self, context: &Context<'_>) -> Vec<Gap> {
        let loaded = SortedSet::from_iter(self.documents.iter().map(|document| file_name(&document.path)));
        let mut gaps = Vec::new();
        for document in &self.documents {
            for location in document.list(IMPORT, context) {
                let Some(name) = imported_path(&location).map(file_name) else { continue };
                if location.starts_with("optional:") || loaded.contains(name) {
                    continue;
                }
                gaps.push(Gap {
                    id: "missing-file".into(),
                    value: name.into(),
                    origin: document.properties[IMPORT].setting.origin.clone(),
                    cause: format!("the imported file {name} cannot be read"),
                    remedy: "put it beside the file that imports it".into(),
                    hides: Vec::new(),
                });
            }
        }
        gaps
    }

    /// Returns every profile that a file mentions.
    pub fn profiles(&self) -> Vec<String> {
        let mut profiles = vec!["default"];
        for document in &self.documents {
            profiles.extend(document.profile.as_deref());
            profiles.extend(names_in(document.condition().unwrap_or_default()));
            profiles.extend(document.groups());
        }
        profiles.into_iter().map(String::from).collect()
    }

    /// Returns the choices of profiles to check: the user's, or else enough that each document applies in one.
    pub fn selections(&self, chosen: &[String]) -> Vec<Vec<String>> {
        if !chosen.is_empty() {
            return vec![chosen.to_vec()];
        }
        let mut selections = SortedSet::from_iter([Vec::new()]);
        for document in &self.documents {
            let condition = document.condition().unwrap_or_default();
            let mut choices = Vec::from_iter(names_in(condition).map(|name| vec![name]));
            choices.push(Vec::new());
            if condition.contains('&') {
                choices.push(names_in(condition).filter(|name| !condition.contains(&format!("!{name}"))).collect());
            }
            choices.extend(document.groups().map(|group| vec![group]));

            for choice in choices {
                let mut selection =
                    Vec::from_iter(document.profile.as_deref().into_iter().chain(choice).map(String::from));
                selection.dedup();
                selections.insert(selection);
            }
        }
        if let Some(given) = &self.given_profiles {
            selections.retain(|selection| selection.iter().any(|profile| given.contains(profile)));
        }
        selections.into_iter().collect()
    }

    /// Returns the profiles that are active with a selection, in ascending precedence.
    fn activate(&self, selected: &[String], context: &Context<'_>) -> Vec<String> {
        let listed = |key: &str, active: &[String]| -> Vec<String> {
            let applying = self.documents.iter().filter(|document| document.applies(active));
            applying.flat_map(|document| document.list(key, context)).collect()
        };
        let choices = [selected.to_vec(), listed(ACTIVE, &[]), listed(DEFAULT, &[])];
        let chosen = choices.into_iter().find(|profiles| !profiles.is_empty()).unwrap_or(vec!["default".into()]);

        let mut pending = [listed(INCLUDE, &chosen), chosen].concat();
        pending.reverse();
        let mut active = Vec::new();
        while let Some(profile) = pending.pop() {
            if !active.contains(&profile) {
                pending.extend(listed(&format!("{GROUP}{profile}"), &[]).into_iter().rev());
                active.push(profile);
            }
        }
        active
    }

    pub fn environment<'a>(&self, selected: &[String], context: &'a Context<'a>) -> Environment<'a> {
        let active = self.activate(selected, context);
        let mut documents = Vec::from_iter(self.documents.iter().filter(|document| document.applies(&active)));
        documents.sort_by_key(|document| {
            let rank = active.iter().position(|profile| Some(profile) == document.profile.as_ref());
            (rank, document.is_imported, document.path.ends_with(".properties"))
        });
        let properties = documents.into_iter().flat_map(|document| document.properties.clone()).collect();
        Environment { properties, context }
    }
}

/// The properties of an application with its active profiles.
pub(super) struct Environment<'a> {
    /// The properties by their relaxed key, with their placeholders.
    pub properties: SortedMap<String, SpringProperty>,
    context: &'a Context<'a>,
}

impl Environment<'_> {
    fn lookup(&self, key: &str) -> Option<String> {
        let as_variable = key.replace('.', "_").replace('-', "").to_uppercase();
        let given = self.context.variable(key).or_else(|| self.context.variable(&as_variable));
        given.or_else(|| Some(self.properties.get(&relaxed(key))?.setting.value.clone()))
    }

    /// Returns the value of a property, with its placeholders replaced.
    pub fn value(&self, key: &str) -> Option<String> {
        let expanded = variables::expand(&self.lookup(key)?, Syntax::Spring, &|name| self.lookup(name));
        Some(expanded.trim().to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profile_expression_follows_its_operators() {
        let active = ["prod".to_owned(), "eu".to_owned()];
        for expression in ["prod", "dev, eu", "!dev", "prod & (us | eu)", "!(dev | us)"] {
            assert!(holds(expression, &active), "{expression}");
        }
        for expression in ["dev", "!prod", "prod & us", "prod & !(us | eu)", "("] {
            assert!(!holds(expression, &active), "{expression}");
        }
    }
}

//! Pure. Works out a Spring application's properties for a choice of profiles ("Externalized Configuration" in Spring
//! Boot's reference).

use super::{
    document::{Document, SpringProperty, names_in, relaxed},
    loading::Resources,
};
use crate::{
    model::{Gap, Settings},
    readers::{
        Context, InputFile, file_name,
        variables::{self, Syntax},
    },
};
use collections::{SortedMap, SortedSet};
use scenario::ScenarioError;
use std::{path::Path, rc::Rc};

const ACTIVE: &str = "spring.profiles.active";
const DEFAULT: &str = "spring.profiles.default";
const INCLUDE: &str = "spring.profiles.include";
const PLATFORM: &str = "spring.config.activate.on-cloud-platform";
/// The most choices of profiles that are tried in the search for further files.
const SELECTIONS_MAX: usize = 200;

/// Returns the profile in the name of a file such as `application-prod.yml`.
fn profile_of(path: &str) -> Option<&str> {
    Some(file_name(path).strip_prefix("application-")?.rsplit_once('.')?.0)
}

/// Returns enough choices of profiles that a document applies in one, if its file is loaded with the profiles `base`.
fn selections_for(document: &Document, base: &[String]) -> Vec<Vec<String>> {
    let condition = document.condition().unwrap_or_default();
    let mut choices = Vec::from_iter(names_in(condition).map(|name| vec![name]));
    choices.push(Vec::new());
    if condition.contains('&') {
        choices.push(names_in(condition).filter(|name| !condition.contains(&format!("!{name}"))).collect());
    }
    choices.extend(document.groups().map(|group| vec![group]));

    let further =
        |choice: Vec<&str>| Vec::from_iter(choice.into_iter().map(String::from).filter(|name| !base.contains(name)));
    choices.into_iter().map(|choice| [base.to_vec(), further(choice)].concat()).collect()
}

/// The files of an application, and its choices of profiles.
pub(super) struct SpringApplication<'a> {
    resources: Resources<'a>,
    /// The choices to check: the user's, or else enough that each document applies in one.
    pub selections: Vec<Vec<String>>,
    context: &'a Context<'a>,
}

impl<'a> SpringApplication<'a> {
    /// Takes the given files, and those that Spring would load with them.
    pub fn load(
        home: &Path,
        files: &[(&InputFile, Vec<Settings>)],
        context: &'a Context<'a>,
    ) -> Result<Self, ScenarioError> {
        let mut application = Self { resources: Resources::new(home, files, context), selections: Vec::new(), context };
        let chosen = &context.options.profiles;
        if !chosen.is_empty() {
            application.documents(chosen)?;
            application.selections = vec![chosen.clone()];
            return Ok(application);
        }

        // Each choice may load further files, whose conditions ask for further choices.
        let given = Vec::from_iter(files.iter().map(|(file, _)| profile_of(&file.path)));
        let mut selections = SortedSet::new();
        let mut pending = vec![Vec::new()];
        let mut seen = SortedSet::new();
        let mut next = 0;
        while next < SELECTIONS_MAX {
            let Some(selection) = pending.get(next).cloned() else { break };
            next += 1;
            if selections.insert(selection.clone()) {
                application.documents(&selection)?;
            }
            for (path, documents) in application.resources.files.iter().filter(|(path, _)| seen.insert((*path).clone()))
            {
                let base = profile_of(path).map_or(selection.clone(), |profile| vec![profile.to_owned()]);
                for found in documents.iter().flat_map(|document| selections_for(document, &base)) {
                    if !pending.contains(&found) {
                        pending.push(found);
                    }
                }
            }
        }

        // If each of the given files has a profile, the other profiles are not asked about.
        let is_asked = |selection: &Vec<String>| {
            given.contains(&None) || selection.iter().any(|profile| given.contains(&Some(profile)))
        };
        application.selections = SortedSet::from_iter(pending).into_iter().filter(is_asked).collect();
        Ok(application)
    }

    /// Returns the normalized paths of its files.
    pub fn paths(&self) -> impl Iterator<Item = &String> {
        self.resources.files.keys()
    }

    /// Returns every profile that a file mentions.
    pub fn profiles(&self) -> Vec<String> {
        let mut profiles = vec!["default"];
        for (path, documents) in &self.resources.files {
            profiles.extend(profile_of(path));
            for document in documents {
                profiles.extend(names_in(document.condition().unwrap_or_default()));
                profiles.extend(document.groups());
            }
        }
        profiles.into_iter().map(String::from).collect()
    }

    /// Returns the documents that apply with a selection, each with its path, in descending precedence.
    fn documents(&mut self, selected: &[String]) -> Result<Vec<(String, Rc<Document>)>, ScenarioError> {
        let early = self.resources.load(None)?;
        let active = self.activate(selected, &early, &early);
        let documents = self.resources.load(Some(&active))?;
        // Before Spring Boot 2.4, the document of a profile could include further ones.
        let is_late = |(_, document): &&(String, Rc<Document>)| !early.iter().any(|(_, it)| Rc::ptr_eq(it, document));
        let including = Vec::from_iter(early.iter().chain(documents.iter().filter(is_late)).cloned());
        let with_included = self.activate(selected, &early, &including);
        if with_included == active { Ok(documents) } else { self.resources.load(Some(&with_included)) }
    }

    /// Returns the profiles that count with a selection, in ascending precedence.
    fn activate(
        &self,
        selected: &[String],
        early: &[(String, Rc<Document>)],
        including: &[(String, Rc<Document>)],
    ) -> Vec<String> {
        let listed = |key: &str| {
            early.iter().find(|(_, document)| document.get(key).is_some()).map(|(_, it)| it.list(key, self.context))
        };
        let mut pending =
            Vec::from_iter(including.iter().flat_map(|(_, document)| document.list(INCLUDE, self.context)));
        pending.extend(if selected.is_empty() { listed(ACTIVE).unwrap_or_default() } else { selected.to_vec() });
        if pending.is_empty() {
            pending = listed(DEFAULT).unwrap_or(vec!["default".into()]);
        }

        pending.reverse();
        let mut active = Vec::new();
        while let Some(profile) = pending.pop() {
            if !active.contains(&profile) {
                pending.extend(listed(&format!("spring.profiles.group.{profile}")).into_iter().flatten().rev());
                active.push(profile);
            }
        }
        active
    }

    pub fn environment(&mut self, selected: &[String]) -> Result<Environment<'a>, ScenarioError> {
        let documents = self.documents(selected)?;
        let mut gaps = self.resources.gaps.clone();
        gaps.extend(self.resources.files.values().flatten().filter_map(|document| circular_choice(document)));
        for (path, document) in &documents {
            gaps.extend(self.resources.missing_imports(path, document));
            gaps.extend(platform_gap(document));
        }
        let properties = documents.iter().rev().flat_map(|(_, document)| document.properties.clone()).collect();
        Ok(Environment { properties, gaps, context: self.context })
    }
}

/// Spring Boot refuses such a document, or takes its choice although it does not apply.
fn circular_choice(document: &Document) -> Option<Gap> {
    document.get("spring.config.activate.on-profile")?;
    let chooses = |key: &str| key == ACTIVE || key == DEFAULT || key.starts_with("spring.profiles.group.");
    let (_, property) = document.properties.iter().find(|(key, _)| chooses(key))?;
    Some(Gap {
        id: "spring.profiles".into(),
        value: String::new(),
        origin: property.setting.origin.clone(),
        cause: format!("{} is in a document that itself depends on a profile", property.key),
        remedy: "move it to a document without on-profile, and put no comment next to a line #---".into(),
        hides: Vec::new(),
    })
}

/// No file says whether the application runs on the platform that a document is for.
fn platform_gap(document: &Document) -> Option<Gap> {
    let platform = &document.properties.get(&relaxed(PLATFORM))?.setting;
    let can_matter = |key: &String| {
        key.starts_with("spring.config.import") || key.starts_with("spring.kafka.") && !key.ends_with("servers")
    };
    document.properties.keys().any(can_matter).then(|| Gap {
        id: "on-cloud-platform".into(),
        value: platform.value.clone(),
        origin: platform.origin.clone(),
        cause: format!("the check takes the settings for the platform {}, and no others", platform.value),
        remedy: "activate that document with a profile".into(),
        hides: Vec::new(),
    })
}

/// The properties of an application with its active profiles.
pub(super) struct Environment<'a> {
    /// The properties by their relaxed key, with their placeholders.
    pub properties: SortedMap<String, SpringProperty>,
    /// What the files leave open.
    pub gaps: Vec<Gap>,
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

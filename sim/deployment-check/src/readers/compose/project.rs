//! Pure. Loads a Compose project: its variables, `include`, `extends` and later files.
//!
//! `tests/interop/test_readers.py` compares the result with that of `docker compose config`.

use super::service::{Service, missing};
use crate::{
    model::{Gap, Origin, Settings},
    readers::{
        Context, InputFile, directory, normalized,
        tree::{self, Tree},
        variables::{self, Syntax},
    },
};
use collections::{SortedMap, SortedSet};
use metadata::config::file::split_list;
use scenario::ScenarioError;
use std::path::Path;

/// The most uses of `include` and `extends` in a project. They can form a circle.
const REFERENCES_MAX: usize = 200;

pub(super) struct Project<'a> {
    /// It is empty before [`Self::finish`].
    pub services: SortedMap<String, Service>,
    /// The listed, included and extended files that are missing.
    pub gaps: Vec<Gap>,
    /// The normalized paths of those that are not.
    pub parts: SortedSet<String>,
    /// The files so far, merged.
    pub document: Option<Tree>,
    context: &'a Context<'a>,
    /// The path of the first file.
    path: String,
    /// For a file whose relative paths do not start at its own directory, a file in the directory at which they do.
    homes: SortedMap<String, String>,
    /// The variables of the file `.env`.
    defaults: Settings,
    /// The services that have `extends` in a file so far.
    extending: SortedSet<String>,
    references: usize,
}

/// Returns the mapping of services. In the first version of the format, that is the whole document.
pub(in crate::readers) fn services(document: &Tree) -> Option<&Tree> {
    let is_service = |value: &Tree| value.text_at("image").or(value.text_at("build")).is_some();
    let is_first_version = document.entries().all(|(_, value)| is_service(value))
        && document.entries().any(|(_, value)| value.get("environment").is_some());
    document.get("services").or(is_first_version.then_some(document))
}

/// Compose then drops the values that both files agree on, so that an overridden one can return.
fn extended_twice(name: &str, service: &Tree, extends: &Tree) -> Option<Gap> {
    service.get("environment")?.entries().any(|(variable, _)| variable.starts_with("KAFKA_")).then(|| Gap {
        id: "extends".into(),
        value: name.into(),
        origin: extends.origin(),
        cause: format!("{name} has extends in two files, which leaves the order of its variables open"),
        remedy: "remove one, or give the output of `docker compose config`".into(),
        hides: Vec::new(),
    })
}

impl<'a> Project<'a> {
    /// Starts the project whose first file is at `path`.
    pub fn new(path: &str, context: &'a Context<'a>) -> Self {
        let mut project = Self {
            services: SortedMap::new(),
            gaps: Vec::new(),
            parts: SortedSet::new(),
            document: None,
            context,
            path: path.into(),
            homes: SortedMap::new(),
            defaults: Settings::new(),
            extending: SortedSet::new(),
            references: 0,
        };
        project.add_defaults(context.open(path, ".env").as_slice());
        project
    }

    /// Takes the variables of these files, unless they have a value already.
    fn add_defaults(&mut self, files: &[InputFile]) {
        let mut assigned = Settings::new();
        for file in files {
            let gap = variables::read_env_file(file, &|name| self.variable(name), &mut assigned);
            self.gaps.extend(gap);
        }
        assigned.retain(|name, _| variables::known_value(&self.defaults, name).is_none());
        self.defaults.extend(assigned);
    }

    /// Returns the profiles that the user has chosen, or else those of `.env`.
    pub fn active_profiles(&self) -> Vec<String> {
        let chosen = &self.context.options.profiles;
        match self.variable("COMPOSE_PROFILES") {
            Some(list) if chosen.is_empty() => split_list(&list).map(String::from).collect(),
            _ => chosen.clone(),
        }
    }

    /// Returns the files that `COMPOSE_FILE` lists, by their paths from the project's directory. Windows separates them
    /// with semicolons.
    pub fn listed_files(&self) -> Vec<String> {
        let list = self.variable("COMPOSE_FILE").unwrap_or_default();
        let separator = self.variable("COMPOSE_PATH_SEPARATOR").filter(|separator| !separator.is_empty());
        let separator = separator.unwrap_or(if list.contains(';') { ";" } else { ":" }.into());
        list.split(&separator).filter(|path| !path.is_empty()).map(String::from).collect()
    }

    pub fn variable(&self, name: &str) -> Option<String> {
        self.context.variable(name).or_else(|| variables::known_value(&self.defaults, name))
    }

    /// Returns a file in the directory at which the relative paths at `origin` start.
    pub fn home_of<'b>(&'b self, origin: &'b Origin) -> &'b str {
        self.homes.get(&origin.file).unwrap_or(&origin.file)
    }

    /// Returns the file that a path at `origin` refers to.
    pub fn open(&self, path: &str, origin: &Origin) -> Option<InputFile> {
        self.context.open(self.home_of(origin), path)
    }

    /// Returns the service that a container reaches under a name or an address.
    pub fn service_at(&self, host: &str) -> Option<&Service> {
        let host = host.to_lowercase();
        let is_linked = |service: &Service| {
            let mut links = self.services.values().flat_map(|other| other.definition.texts_at("links"));
            links.any(|link| link.split_once(':') == Some((&service.name, &host)))
        };
        // Compose names a container after its project, its service and its number.
        let is_container = |service: &Service| {
            let unnumbered = host.strip_suffix(|last: char| last.is_ascii_digit()).unwrap_or_default();
            ['-', '_'].iter().any(|dash| unnumbered.ends_with(&format!("{dash}{}{dash}", service.name)))
        };
        let profiles = self.active_profiles();
        let named = self.services.values().filter(|service| service.hosts().contains(&host));
        let named = named.min_by_key(|service| !service.is_active(&profiles));
        named.or_else(|| self.services.values().find(|service| is_linked(service) || is_container(service)))
    }

    /// Adds the files of [`Self::listed_files`].
    pub fn add_listed(&mut self) -> Result<(), ScenarioError> {
        let origin = Origin::of_file(&directory(&self.path).join(".env").to_string_lossy());
        for (index, path) in self.listed_files().iter().enumerate() {
            for document in self.documents_at(path, &origin)? {
                if index == 0 {
                    self.path = document.origin().file;
                }
                self.add(document)?;
            }
        }
        Ok(())
    }

    /// Adds a file, which overrides the earlier ones. Its paths are relative to the first.
    pub fn add(&mut self, document: Tree) -> Result<(), ScenarioError> {
        self.homes.insert(document.origin().file, self.path.clone());
        let mut merged = self.document.take();
        self.merge_into(&mut merged, document)?;
        self.document = merged;
        Ok(())
    }

    /// Works out the services, after the last file.
    pub fn finish(&mut self) -> Result<(), ScenarioError> {
        let Some(document) = self.document.clone() else { return Ok(()) };
        for (name, definition) in document.get("services").into_iter().flat_map(Tree::entries) {
            let mut service = Service::new(name, definition, &document, self)?;
            // The names of the containers and of the volumes start with that of the project.
            service.other_keys.extend(document.get("name").map(|name| ("project".into(), name.clone())));
            self.services.insert(name.clone(), service);
        }
        Ok(())
    }

    fn merge_into(&mut self, merged: &mut Option<Tree>, document: Tree) -> Result<(), ScenarioError> {
        let document = self.prepared(document);
        let merged = merged.get_or_insert_with(|| document.with_entries(SortedMap::new()));
        merged.discard_replaced_by(&document);
        for entry in document.items_at("include") {
            if let Some(mut included) = self.include(entry)? {
                included.set("name", None);
                merged.merge(&included);
            }
        }

        let mut own = document.without_tags();
        if let Some(mut services) = own.get("services").cloned() {
            for name in Vec::from_iter(services.entries().map(|(name, _)| name.clone())) {
                let service = self.extended(&name, &document)?;
                let extends = services.get(&name).and_then(|written| written.get("extends"));
                if let Some(extends) = extends.filter(|_| !self.extending.insert(name.clone())) {
                    self.gaps.extend(service.as_ref().and_then(|service| extended_twice(&name, service, extends)));
                }
                services.set(&name, service);
            }
            own.set("services", Some(services));
        }
        own.set("include", None);
        merged.merge(&own);
        Ok(())
    }

    /// Replaces the variables of a file, and gives its services and their `environment` the form of mappings.
    fn prepared(&self, mut document: Tree) -> Tree {
        document.rewrite(&|text| variables::expand(text, Syntax::Compose, &|name| self.variable(name)));
        let Some(mut all) = services(&document).cloned() else { return document };
        if document.get("services").is_none() {
            document = document.with_entries(SortedMap::new());
        }

        for (name, mut definition) in Vec::from_iter(all.entries().map(|(name, tree)| (name.clone(), tree.clone()))) {
            let Some(written) = definition.get("environment").map(Tree::as_mapping) else { continue };
            let mut environment = written.clone();
            for (variable, value) in written.entries().filter(|(_, value)| value.text().is_none()) {
                if let Some(text) = self.variable(variable) {
                    environment.set(variable, Some(value.with_text(text)));
                }
            }
            definition.set("environment", Some(environment));
            all.set(&name, Some(definition));
        }
        document.set("services", Some(all));
        document
    }

    /// Loads an entry of `include`. Its files have variables of their own, which those of this project override.
    fn include(&mut self, include: &Tree) -> Result<Option<Tree>, ScenarioError> {
        let origin = include.origin();
        let paths = include.get("path").unwrap_or(include).items();
        let first = paths.first().and_then(Tree::text).unwrap_or_default();
        let own_env_file = include.text_at("project_directory").map_or(directory(first), Path::new).join(".env");
        let home = directory(self.home_of(&origin)).join(&own_env_file).display().to_string();

        let mut env_files = Vec::new();
        for path in include.texts_at("env_file") {
            match self.open(path, &origin) {
                Some(file) => env_files.push(file),
                None => self.gaps.push(missing(path, &origin)),
            }
        }
        if include.get("env_file").is_none() {
            env_files.extend(self.open(&own_env_file.to_string_lossy(), &origin));
        }
        let outer = self.defaults.clone();
        self.add_defaults(&env_files);

        let mut included = None;
        for path in paths {
            for document in self.documents_at(path.text().unwrap_or_default(), &path.origin())? {
                self.homes.insert(document.origin().file, home.clone());
                self.merge_into(&mut included, document)?;
            }
        }
        self.defaults = outer;
        Ok(included)
    }

    fn count_reference(&mut self, origin: &Origin) -> Result<(), ScenarioError> {
        self.references += 1;
        if self.references > REFERENCES_MAX {
            let message =
                "include and extends form a circle, or are too many: give the output of `docker compose config`";
            return Err(origin.error(message));
        }
        Ok(())
    }

    /// Returns nothing for a file that is missing.
    fn documents_at(&mut self, path: &str, origin: &Origin) -> Result<Vec<Tree>, ScenarioError> {
        self.count_reference(origin)?;
        let Some(file) = self.open(path, origin) else {
            self.gaps.push(missing(path, origin));
            return Ok(Vec::new());
        };
        self.parts.insert(normalized(&file.path));
        tree::parse(&file.path, &file.text)
    }

    /// Returns a service of a [prepared](Self::prepared) file together with what it extends, if the file has it.
    fn extended(&mut self, name: &str, document: &Tree) -> Result<Option<Tree>, ScenarioError> {
        let Some(written) = document.get("services").and_then(|services| services.get(name)) else { return Ok(None) };
        let mut own = written.without_tags();
        let Some(extends) = own.get("extends").cloned() else { return Ok(Some(own)) };
        own.set("extends", None);

        let base_name = extends.text().or(extends.text_at("service")).unwrap_or_default();
        let base = match extends.text_at("file") {
            Some(path) => match self.documents_at(path, &extends.origin())?.into_iter().next() {
                Some(other) => self.extended(base_name, &self.prepared(other))?,
                None => return Ok(Some(own)),
            },
            None => {
                self.count_reference(&extends.origin())?;
                self.extended(base_name, document)?
            }
        };
        let unknown =
            || extends.origin().error(format!("there is no service '{base_name}' to extend: correct the name"));
        let mut base = base.ok_or_else(unknown)?;
        base.discard_replaced_by(written);

        let mut service = own.with_entries(SortedMap::new());
        service.merge(&base);
        service.merge(&own);
        Ok(Some(service))
    }
}

//! Pure. The services of a Compose project, after its variables, `include`, `extends`, `env_file` and later files.

use crate::{
    model::{Gap, HiddenSetting, Origin, Setting, Settings, path},
    readers::{
        Context, InputFile, directory, file_name,
        nodes::NODES_MAX,
        tree::{self, Tree},
        variables::{self, Syntax},
    },
};
use collections::SortedMap;
use metadata::config::file::split_list;
use scenario::ScenarioError;
use std::path::Path;

/// The most uses of `include` and `extends` in a project. They can form a circle.
const REFERENCES_MAX: usize = 200;
/// The id of the gap for a file that cannot be read.
pub(super) const MISSING_FILE: &str = "missing-file";

pub(super) struct Project<'a> {
    pub services: SortedMap<String, Service>,
    /// The included and extended files that are missing.
    pub gaps: Vec<Gap>,
    context: &'a Context<'a>,
    /// The variables of the file `.env`.
    defaults: Settings,
    references: usize,
}

#[derive(Default)]
pub(super) struct Service {
    pub name: String,
    pub origin: Origin,
    pub image: Option<Setting>,
    pub replicas: Option<usize>,
    pub profiles: Vec<String>,
    /// The paths on the host, by their path in the container.
    pub mounts: Settings,
    /// The files of `env_file` that are missing.
    pub gaps: Vec<Gap>,
    /// The named volumes and the paths on the host, by their path in the container.
    pub volumes: Settings,
    /// The values that no other field has completely, by their [`path`].
    pub other_keys: SortedMap<String, Tree>,
    working_directory: String,
    environment: Settings,
    from_env_files: Settings,
    /// The values of the keys `command` and `entrypoint`.
    commands: Settings,
}

impl Service {
    /// Returns the variables that the container gets.
    pub fn variables(&self) -> Settings {
        self.from_env_files.clone().into_iter().chain(self.environment.clone()).collect()
    }

    pub fn is_active(&self, profiles: &[String]) -> bool {
        self.profiles.is_empty() || self.profiles.iter().any(|profile| profiles.contains(profile))
    }

    /// Returns what the container runs in place of its image's command.
    pub fn command(&self) -> Option<Setting> {
        let parts = Vec::from_iter(["entrypoint", "command"].into_iter().filter_map(|key| self.commands.get(key)));
        let words = Vec::from_iter(parts.iter().map(|part| part.value.as_str()));
        Some(Setting::stated(words.join(" "), parts.last()?.origin.clone()))
    }

    /// Returns the file of the host that the container has at `path`, or a gap if it cannot be read.
    pub fn mounted(&self, path: &str, context: &Context<'_>) -> Option<Result<InputFile, Gap>> {
        let (target, source) = self.mounts.iter().rev().find(|(target, _)| {
            path.strip_prefix(target.as_str()).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        })?;
        let on_host = format!("{}{}", source.value, &path[target.len()..]);
        Some(context.open(&source.origin.file, &on_host).ok_or_else(|| missing(&on_host, &source.origin)))
    }

    /// Returns the file of the host that is mounted at `target`, for a comparison.
    pub fn peek(&self, target: &str, context: &Context<'_>) -> Option<InputFile> {
        let source = self.mounts.get(target)?;
        context.peek(&source.origin.file, &source.value)
    }

    pub fn is_zookeeper(&self) -> bool {
        self.image.as_ref().is_some_and(|image| image.value.contains("zookeeper"))
    }

    /// Returns the target and the source of the innermost volume that holds a path of the container.
    pub fn volume_at(&self, path: &str) -> Option<(&String, &Setting)> {
        self.volumes.iter().rev().find(|(target, _)| Path::new(path).starts_with(target.as_str()))
    }

    /// Says where a directory of the container is stored.
    pub fn place_of(&self, path: &str) -> String {
        match self.volume_at(path) {
            Some((target, source)) => format!("{}{}", source.value, path.strip_prefix(target.as_str()).unwrap_or(path)),
            None => format!("{path} of the container {}", self.name),
        }
    }

    /// Returns the command and the mounted scripts that it names.
    pub fn scripts(&self, context: &Context<'_>) -> Vec<Result<Setting, Gap>> {
        let Some(command) = self.command() else { return Vec::new() };
        let mut scripts = Vec::new();
        for path in words(&command.value).filter(|word| word.ends_with(".sh")) {
            // The image may have a working directory of its own.
            let by_name = self.mounts.keys().find(|target| file_name(target) == file_name(path));
            let in_container = Path::new("/").join(&self.working_directory).join(path.trim_start_matches("./"));
            let in_container = in_container.display().to_string();
            if let Some(script) = self.mounted(by_name.unwrap_or(&in_container), context) {
                scripts.push(script.map(|file| Setting::stated(file.text, Origin::of_file(&file.path))));
            }
        }
        scripts.push(Ok(command));
        scripts
    }
}

/// Returns the mapping of services. In the first version of the format, that is the whole document.
pub(in crate::readers) fn services(document: &Tree) -> Option<&Tree> {
    let is_service = |value: &Tree| value.text_at("image").or(value.text_at("build")).is_some();
    let is_first_version = document.entries().all(|(_, value)| is_service(value))
        && document.entries().any(|(_, value)| value.get("environment").is_some());
    document.get("services").or(is_first_version.then_some(document))
}

/// Splits a script at spaces, quotes and operators, so that the words within `sh -c "..."` are found too.
pub(super) fn words(script: &str) -> impl Iterator<Item = &str> {
    script.split(|symbol: char| symbol.is_whitespace() || "\"'\\;&|".contains(symbol)).filter(|word| !word.is_empty())
}

fn missing(path: &str, origin: &Origin) -> Gap {
    // The address of a remote file can have a login.
    let path = path.rsplit_once('@').map_or(path, |(_, rest)| rest);
    Gap {
        id: MISSING_FILE.into(),
        value: path.into(),
        origin: origin.clone(),
        cause: format!("{path} cannot be read"),
        remedy: "put it where the Compose file expects it".into(),
        hides: vec![HiddenSetting::ServerProperties, HiddenSetting::Topics],
    }
}

impl<'a> Project<'a> {
    /// Starts the project whose first file is at `path`.
    pub fn new(path: &str, context: &'a Context<'a>) -> Self {
        let defaults = Settings::new();
        let mut project = Self { services: SortedMap::new(), gaps: Vec::new(), context, defaults, references: 0 };
        if let Some(file) = context.open(path, ".env") {
            project.add_defaults(&file);
        }
        project
    }

    /// Takes the variables of a file, unless they have a value already.
    fn add_defaults(&mut self, file: &InputFile) {
        let assigned = variables::assignments(&file.path, &file.text, &|name| self.variable(name));
        for (name, setting) in assigned {
            self.defaults.entry(name).or_insert(setting);
        }
    }

    /// Returns the profiles that the user has chosen, or else those of `.env`.
    pub fn active_profiles(&self) -> Vec<String> {
        let chosen = &self.context.options.profiles;
        match self.variable("COMPOSE_PROFILES") {
            Some(list) if chosen.is_empty() => split_list(&list).map(String::from).collect(),
            _ => chosen.clone(),
        }
    }

    fn variable(&self, name: &str) -> Option<String> {
        self.context.variable(name).or_else(|| Some(self.defaults.get(name)?.value.clone()))
    }

    fn expanded(&self, mut document: Tree) -> Tree {
        document.rewrite(&|text| variables::expand(text, Syntax::Compose, &|name| self.variable(name)));
        document
    }

    /// Adds a file, which overrides the earlier ones.
    pub fn add(&mut self, document: Tree) -> Result<(), ScenarioError> {
        let document = self.expanded(document);
        for include in document.items_at("include") {
            self.include(include)?;
        }

        for (name, definition) in services(&document).into_iter().flat_map(Tree::entries) {
            let new = || Service { name: name.clone(), origin: definition.origin(), ..Service::default() };
            let mut service = self.services.remove(name).unwrap_or_else(new);
            self.apply(&mut service, definition, &document)?;
            self.services.insert(name.clone(), service);
        }

        // The names of the containers and of the volumes start with that of the project.
        if let Some(name) = document.get("name") {
            for service in self.services.values_mut() {
                service.other_keys.insert("project".into(), name.clone());
            }
        }
        Ok(())
    }

    /// Adds an entry of `include`. Its files have variables of their own, which those of this project override.
    fn include(&mut self, include: &Tree) -> Result<(), ScenarioError> {
        let outer = self.defaults.clone();
        let paths = include.get("path").unwrap_or(include).items();
        let origin = include.origin();
        let env_files = include.texts_at("env_file");
        for path in env_files.iter().rev() {
            match self.context.open(&origin.file, path) {
                Some(file) => self.add_defaults(&file),
                None => self.gaps.push(missing(path, &origin)),
            }
        }
        if env_files.is_empty() {
            let first = paths.first().and_then(Tree::text).unwrap_or_default();
            let home = include.text_at("project_directory").map_or(directory(first), Path::new);
            if let Some(file) = self.context.open(&origin.file, &home.join(".env").to_string_lossy()) {
                self.add_defaults(&file);
            }
        }

        for path in paths {
            self.count_reference(path)?;
            if let Some(included) = self.open(path)? {
                self.add(included)?;
            }
        }
        self.defaults = outer;
        Ok(())
    }

    fn count_reference(&mut self, reference: &Tree) -> Result<(), ScenarioError> {
        self.references += 1;
        if self.references > REFERENCES_MAX {
            let message =
                "include and extends form a circle, or are too many: give the output of `docker compose config`";
            return Err(reference.origin().error(message));
        }
        Ok(())
    }

    fn open(&mut self, reference: &Tree) -> Result<Option<Tree>, ScenarioError> {
        let path = reference.text().unwrap_or_default();
        let Some(file) = self.context.open(&reference.origin().file, path) else {
            self.gaps.push(missing(path, &reference.origin()));
            return Ok(None);
        };
        Ok(tree::parse(&file.path, &file.text)?.into_iter().next())
    }

    fn extend(&mut self, service: &mut Service, extends: &Tree, document: &Tree) -> Result<(), ScenarioError> {
        self.count_reference(extends)?;
        let document = match extends.get("file") {
            Some(path) => self.open(path)?.map(|other| self.expanded(other)),
            None => Some(document.clone()),
        };
        let Some(document) = document else { return Ok(()) };

        let name = extends.text().or(extends.text_at("service")).unwrap_or_default();
        match services(&document).and_then(|services| services.get(name)) {
            Some(base) => self.apply(service, base, &document),
            None => Err(extends.origin().error(format!("there is no service '{name}' to extend: correct the name"))),
        }
    }

    fn apply(&mut self, service: &mut Service, definition: &Tree, document: &Tree) -> Result<(), ScenarioError> {
        if let Some(extends) = definition.get("extends") {
            self.extend(service, extends, document)?;
        }
        if let Some(image) = definition.setting_at("image") {
            service.image = Some(image);
        }
        if let Some(path) = definition.text_at("working_dir") {
            service.working_directory = path.into();
        }
        for path in ["scale", "deploy.replicas"] {
            if let Some(replicas) = definition.number_at(path, 0, NODES_MAX)? {
                service.replicas = Some(replicas.value as usize);
            }
        }
        for key in ["entrypoint", "command"] {
            if let Some(command) = definition.get(key) {
                service
                    .commands
                    .insert(key.into(), Setting::stated(definition.texts_at(key).join(" "), command.origin()));
            }
        }
        service.profiles.extend(definition.texts_at("profiles").into_iter().map(String::from));
        service.volumes.extend(definition.items_at("volumes").iter().filter_map(|entry| volume(entry, document)));
        for key in ["volumes", "configs"] {
            service.mounts.extend(definition.items_at(key).iter().filter_map(|entry| mount(entry, document)));
        }

        keep_other_keys(service, definition, document);

        for entry in definition.items_at("env_file") {
            self.apply_env_file(service, entry);
        }
        if let Some(environment) = definition.get("environment") {
            self.apply_environment(service, environment);
        }
        Ok(())
    }

    fn apply_env_file(&self, service: &mut Service, entry: &Tree) {
        let path = entry.text().or(entry.text_at("path")).unwrap_or_default();
        if let Some(file) = self.context.open(&entry.origin().file, path) {
            service.from_env_files.extend(variables::assignments(&file.path, &file.text, &|name| self.variable(name)));
        } else if entry.text_at("required") != Some("false") {
            service.gaps.push(missing(path, &entry.origin()));
        }
    }

    fn apply_environment(&self, service: &mut Service, environment: &Tree) {
        if environment.replaces {
            service.environment.clear();
        }
        for (name, value) in environment.entries() {
            if value.replaces && value.text().is_none() {
                service.environment.remove(name);
            } else {
                self.set_variable(service, name, value.text(), value.origin());
            }
        }
        for item in environment.items() {
            let Some(assignment) = item.text() else { continue };
            match assignment.split_once('=') {
                Some((name, value)) => self.set_variable(service, name, Some(value), item.origin()),
                None => self.set_variable(service, assignment, None, item.origin()),
            }
        }
    }

    /// A variable without a value takes that of the project.
    fn set_variable(&self, service: &mut Service, name: &str, value: Option<&str>, origin: Origin) {
        let value = value.map(|value| value.trim().to_owned()).or_else(|| self.variable(name));
        let value = value.unwrap_or_else(|| variables::placeholder(name));
        service.environment.insert(name.into(), Setting::stated(value, origin));
    }
}

fn keep_other_keys(service: &mut Service, definition: &Tree, document: &Tree) {
    for (key, value) in definition.entries() {
        match key.as_str() {
            "env_file" | "environment" | "extends" | "image" => {}
            "ports" | "expose" => {
                for port in value.items() {
                    let name = port.text().map_or_else(|| port.canonical_text(), String::from);
                    service.other_keys.insert(path::child(key, &name), port.clone());
                }
            }
            "volumes" => {
                for entry in value.items() {
                    keep_volume_options(service, entry, document);
                }
            }
            _ => drop(service.other_keys.insert(path::child("", key), value.clone())),
        }
    }
}

fn keep_volume_options(service: &mut Service, entry: &Tree, document: &Tree) {
    let Some((source, target)) = source_and_target(entry) else { return };
    for key in ["driver", "driver_opts", "external"] {
        let option = document.get("volumes").and_then(|volumes| volumes.get(source)?.get(key));
        let option = option.filter(|option| option.text() != Some("local"));
        service.other_keys.extend(option.map(|tree| (path::child(key, target), tree.clone())));
    }

    // A named volume is for data. A mounted file is often read-only, and takes no harm from that.
    let modes = entry.text().and_then(|text| text.split(':').nth(2)).unwrap_or_default();
    let is_read_only = modes.split(',').any(|mode| mode == "ro") || entry.text_at("read_only") == Some("true");
    if is_read_only && (mount(entry, document).is_none() || target.contains("data")) {
        service.other_keys.insert(path::child("read_only", target), entry.clone());
    }
}

/// Returns the target and the source of an entry of `volumes` or `configs`, unless it is a named volume.
fn mount(entry: &Tree, document: &Tree) -> Option<(String, Setting)> {
    let (source, target) = source_and_target(entry)?;
    let path = match document.get("configs").and_then(|configs| configs.get(source)) {
        Some(config) => config.text_at("file").unwrap_or(source),
        None if source.starts_with(['.', '/', '~', '$']) => source,
        None => return None,
    };
    Some((target.into(), Setting::stated(path.replace("${PWD}", "."), entry.origin())))
}

/// Like [`mount`], but with the named volumes.
fn volume(entry: &Tree, document: &Tree) -> Option<(String, Setting)> {
    let (source, target) = source_and_target(entry)?;
    let declared = document.get("volumes").and_then(|volumes| volumes.get(source));
    let place = match mount(entry, document) {
        Some((_, path)) => path.value.trim_end_matches('/').to_owned(),
        None => format!("volume {}", declared.and_then(|volume| volume.text_at("name")).unwrap_or(source)),
    };
    Some((target.into(), Setting::stated(place, entry.origin())))
}

fn source_and_target(entry: &Tree) -> Option<(&str, &str)> {
    let mut short = entry.text().into_iter().flat_map(|text| text.split(':'));
    let source = entry.text_at("source").or(short.next())?;
    let target = entry.text_at("target").or(short.next())?;
    Some((source, target.trim_end_matches('/')))
}

//! Pure. A service of a Compose project, once all its files are merged.

use super::project::Project;
use crate::{
    model::{Gap, HiddenSetting, Origin, Setting, Settings, path},
    readers::{Context, InputFile, directory, file_name, nodes::NODES_MAX, normalized, tree::Tree, variables},
};
use collections::{SortedMap, SortedSet};
use scenario::ScenarioError;
use std::path::Path;

/// The id of the gap for a file that cannot be read.
pub(super) const MISSING_FILE: &str = "missing-file";

pub(super) struct Service {
    pub name: String,
    /// All its keys, as `docker compose config` shows them.
    pub definition: Tree,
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
    variables: Settings,
    /// For each of `mounts`, a file in the directory to which its path is relative.
    homes: SortedMap<String, String>,
    /// The values of the keys `command` and `entrypoint`.
    commands: Settings,
}

impl Service {
    /// `document` has the project's named volumes and configs.
    pub fn new(name: &str, definition: &Tree, document: &Tree, project: &Project<'_>) -> Result<Self, ScenarioError> {
        let replicas = definition.number_at("deploy.replicas", 0, NODES_MAX)?;
        let replicas = replicas.or(definition.number_at("scale", 0, NODES_MAX)?);
        let command = |key: &str| {
            Some((key.to_owned(), Setting::stated(definition.texts_at(key).join(" "), definition.get(key)?.origin())))
        };
        let entries = definition.items_at("volumes").iter().chain(definition.items_at("configs"));
        let mounts: Settings = entries.filter_map(|entry| mount(entry, document)).collect();
        let home = |(target, source): (&String, &Setting)| (target.clone(), project.home_of(&source.origin).to_owned());

        let mut service = Self {
            name: name.into(),
            definition: definition.clone(),
            origin: definition.origin(),
            image: definition.setting_at("image"),
            replicas: replicas.map(|count| count.value as usize),
            profiles: definition.texts_at("profiles").into_iter().map(String::from).collect(),
            homes: mounts.iter().map(home).collect(),
            mounts,
            gaps: Vec::new(),
            volumes: definition.items_at("volumes").iter().filter_map(|entry| volume(entry, document)).collect(),
            other_keys: SortedMap::new(),
            working_directory: definition.text_at("working_dir").unwrap_or_default().into(),
            variables: Settings::new(),
            commands: ["entrypoint", "command"].into_iter().filter_map(command).collect(),
        };
        // A later file can replace a directory of the host with a named volume.
        service.mounts.retain(|target, _| service.volumes.get(target).is_none_or(|source| !is_named_volume(source)));
        keep_other_keys(&mut service, definition, document);
        service.read_variables(project);
        Ok(service)
    }

    /// `environment` overrides the files of `env_file`, whose values may refer to it.
    fn read_variables(&mut self, project: &Project<'_>) {
        let mut environment = Settings::new();
        for (name, value) in self.definition.get("environment").into_iter().flat_map(Tree::entries) {
            let text = value.text().map(|text| text.trim().to_owned()).or_else(|| project.variable(name));
            let text = text.unwrap_or_else(|| variables::placeholder(name));
            environment.insert(name.clone(), Setting::stated(text, value.origin()));
        }

        let mut read = SortedSet::new();
        let outer = |name: &str| project.variable(name).or_else(|| variables::known_value(&environment, name));
        for entry in self.definition.items_at("env_file") {
            let path = entry.text().or(entry.text_at("path")).unwrap_or_default();
            match project.open(path, &entry.origin()) {
                // A file that is listed twice keeps its first position.
                Some(file) if !read.insert(normalized(&file.path)) => {}
                Some(file) => self.gaps.extend(variables::read_env_file(&file, &outer, &mut self.variables)),
                None if entry.text_at("required") == Some("false") => {}
                None => self.gaps.push(missing(path, &entry.origin())),
            }
        }
        self.variables.extend(environment);
    }

    /// Returns the names and the addresses by which other containers of its networks reach it.
    pub fn hosts(&self) -> Vec<String> {
        let mut hosts = vec![self.name.as_str()];
        hosts.extend(["container_name", "hostname"].into_iter().filter_map(|key| self.definition.text_at(key)));
        for (_, network) in self.definition.get("networks").into_iter().flat_map(Tree::entries) {
            hosts.extend(["aliases", "ipv4_address", "ipv6_address"].into_iter().flat_map(|key| network.texts_at(key)));
        }
        hosts.into_iter().map(str::to_lowercase).collect()
    }

    /// Returns the directory of the host or the named volume that holds a path, in the same words for all services.
    pub fn shared_place_of(&self, path: &str) -> Option<String> {
        let (target, _) = self.volume_at(path)?;
        let home = self.homes.get(target).filter(|_| self.mounts.contains_key(target));
        Some(normalized(directory(home.map_or("", String::as_str)).join(self.place_of(path))))
    }

    /// Returns the variables that the container gets.
    pub fn variables(&self) -> Settings {
        self.variables.clone()
    }

    pub fn is_active(&self, profiles: &[String]) -> bool {
        self.profiles.is_empty() || profiles.iter().any(|active| active == "*" || self.profiles.contains(active))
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
        Some(context.open(&self.homes[target], &on_host).ok_or_else(|| missing(&on_host, &source.origin)))
    }

    /// Returns the file of the host that is mounted at `target`, for a comparison.
    pub fn peek(&self, target: &str, context: &Context<'_>) -> Option<InputFile> {
        let source = self.mounts.get(target)?;
        context.peek(&self.homes[target], &source.value)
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

/// Splits a script at spaces, quotes and operators, so that the words within `sh -c "..."` are found too.
pub(super) fn words(script: &str) -> impl Iterator<Item = &str> {
    script.split(|symbol: char| symbol.is_whitespace() || "\"'\\;&|".contains(symbol)).filter(|word| !word.is_empty())
}

pub(super) fn missing(path: &str, origin: &Origin) -> Gap {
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
    if is_read_only(entry) && (mount(entry, document).is_none() || target.contains("data")) {
        service.other_keys.insert(path::child("read_only", target), entry.clone());
    } else {
        service.other_keys.remove(&path::child("read_only", target));
    }
}

/// Returns the target and the source of an entry of `volumes` or `configs`, unless it is a named volume.
fn mount(entry: &Tree, document: &Tree) -> Option<(String, Setting)> {
    let (source, target) = source_and_target(entry)?;
    let path = match document.get("configs").and_then(|configs| configs.get(source)) {
        Some(config) => config.text_at("file").unwrap_or(source),
        None if source.starts_with(['.', '/', '~', '$']) || has_drive(source) => source,
        None if entry.text_at("type") == Some("bind") => source,
        None => return None,
    };
    Some((target.into(), Setting::stated(path.replace("${PWD}", "."), entry.origin())))
}

/// Returns whether one of [`Service::volumes`] is no path of the host.
pub(super) fn is_named_volume(source: &Setting) -> bool {
    source.value.starts_with("volume ")
}

/// Like [`mount`], but with the named volumes.
fn volume(entry: &Tree, document: &Tree) -> Option<(String, Setting)> {
    let (source, target) = source_and_target(entry)?;
    let declared = document.get("volumes").and_then(|volumes| volumes.get(source));
    let place = match mount(entry, document) {
        Some((_, path)) => path.value.trim_end_matches('/').to_owned(),
        None => format!("volume {}", declared.and_then(|volume| volume.text_at("name")).unwrap_or(source)),
    };
    let subpath = entry.text_at("volume.subpath").map(|path| format!("/{path}")).unwrap_or_default();
    Some((target.into(), Setting::stated(place + &subpath, entry.origin())))
}

pub(super) fn source_and_target(entry: &Tree) -> Option<(&str, &str)> {
    let mut short = short_fields(entry);
    let source = entry.text_at("source").or(short.next())?;
    let target = entry.text_at("target").or(short.next())?;
    Some((source, target.trim_end_matches('/')))
}

pub(super) fn is_read_only(entry: &Tree) -> bool {
    let modes = short_fields(entry).nth(2).unwrap_or_default();
    modes.split(',').any(|mode| mode == "ro") || entry.text_at("read_only") == Some("true")
}

/// Splits `source:target:modes`.
fn short_fields(entry: &Tree) -> impl Iterator<Item = &str> {
    entry.text().into_iter().flat_map(|text| {
        let start = if has_drive(text) && text[2..].contains(':') { 2 } else { 0 };
        let end = text[start..].find(':').map_or(text.len(), |at| start + at);
        [&text[..end]].into_iter().chain(text[end..].split(':').skip(1))
    })
}

/// Returns whether a path starts with a drive of Windows, as Compose takes a single letter before a colon.
fn has_drive(path: &str) -> bool {
    matches!(path.as_bytes(), [letter, b':', b'/' | b'\\', ..] if letter.is_ascii_alphabetic())
}

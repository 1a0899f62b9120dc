//! Pure. Reads the producers and consumers of Spring Boot applications, from YAML and from properties.
//!
//! The files of one directory and of its `config` are one application. Unless the user names the active profiles, each profile gives its own
//! clients. That includes one which changes only addresses, because a comparison needs each profile on both sides.

mod binding;
mod document;
mod loading;
mod profiles;

use super::{
    Context, FileRole, Findings, InputFile,
    detection::extension,
    directory, file_name, normalized, properties,
    refusal::{self, Refusal},
    tree::{self, Tree},
    variables,
};
use crate::model::{Client, ClientName, ClientRole, Declaration, Origin, Settings, kind};
use collections::{SortedMap, SortedSet};
use metadata::config::file;
use profiles::SpringApplication;
use scenario::ScenarioError;
use std::path::Path;

pub(super) fn has_standard_name(path: &str) -> bool {
    let name = file_name(path);
    name.starts_with("application.") || name.starts_with("application-")
}

/// Returns whether these are the properties of a Spring application, whether or not it uses Kafka.
pub(super) fn is_configuration(path: &str, settings: &Settings) -> bool {
    let has_spring_key = settings.keys().any(|key| key.starts_with("spring.") && !key.starts_with("spring.json."));
    let is_plain_client = settings.contains_key("bootstrap.servers");
    let has_kafka_key = settings.keys().any(|key| key.starts_with("spring.kafka."));
    has_kafka_key || ((has_spring_key || has_standard_name(path)) && !is_plain_client)
}

/// Turns a value such as `@project.version@`, which Maven replaces and which is not valid YAML, into a variable.
pub(super) fn without_build_tokens(text: &str) -> String {
    let mut result = String::with_capacity(text.len());
    for line in text.split_inclusive('\n') {
        match line.splitn(3, '@').collect::<Vec<_>>()[..] {
            [before, name, after] if before.trim_end().ends_with([':', '-']) && before.ends_with(' ') => {
                result.extend([before, &variables::placeholder(name), after]);
            }
            _ => result.push_str(line),
        }
    }
    result
}

/// Returns the documents of a file. In a properties file, a line `#---` separates them.
pub(super) fn parse(file: &InputFile) -> Result<Vec<Settings>, ScenarioError> {
    if matches!(extension(&file.path), "yml" | "yaml") {
        return Ok(tree::parse_with_unique_keys(&file.path, &without_build_tokens(&file.text))?
            .iter()
            .map(Tree::flatten_for_spring)
            .collect());
    }
    let written = Vec::from_iter(file.text.lines());
    let mut lines = file::parse_lines(&file.text).map_err(|message| Origin::of_file(&file.path).error(message))?;
    let mut documents = Vec::new();
    for index in (0..written.len()).filter(|index| separates_documents(&written, *index)) {
        let count = lines.partition_point(|(line, ..)| *line <= index);
        documents.push(properties::to_settings(&file.path, lines.drain(..count).collect()));
    }
    documents.push(properties::to_settings(&file.path, lines));
    Ok(documents)
}

/// Spring Boot takes `#---` for a part of a comment if another comment is next to it.
fn separates_documents(lines: &[&str], index: usize) -> bool {
    let is_separator = |line: &str| matches!(line.trim_end(), "#---" | "!---");
    if !is_separator(lines[index]) {
        return false;
    }
    let is_comment = |line: &&str| line.trim_start().starts_with(&lines[index][..1]) && !is_separator(line);
    let has_text = |line: &&&str| !line.trim().is_empty();
    !lines[..index].iter().rfind(has_text).is_some_and(is_comment)
        && !lines[index + 1..].iter().find(has_text).is_some_and(is_comment)
}

/// Returns the root of the class path for a file with a standard name. A file with another name is an application of its
/// own, as in the repository of a config server.
fn home_of<'a>(file: &'a InputFile, context: &Context<'_>) -> &'a Path {
    if !has_standard_name(&file.path) {
        return Path::new(&file.path);
    }
    let own = directory(&file.path);
    let has_main_file = |parent: &&Path| {
        let path = |extension| normalized(parent.join("application").with_extension(extension));
        ["yml", "yaml", "properties"].into_iter().any(|extension| context.peek("", &path(extension)).is_some())
    };
    own.parent().filter(|_| own.ends_with("config")).filter(has_main_file).unwrap_or(own)
}

pub(super) fn read(
    files: Vec<(&InputFile, Vec<Settings>)>,
    context: &Context<'_>,
    findings: &mut Findings,
) -> Result<(), ScenarioError> {
    let mut homes: SortedMap<&Path, Vec<(&InputFile, Vec<Settings>)>> = SortedMap::new();
    for (file, documents) in files {
        homes.entry(home_of(file, context)).or_default().push((file, documents));
    }
    let mut applications = Vec::new();
    let mut imported = SortedSet::new();
    for (home, members) in homes {
        let application = SpringApplication::load(home, &members, context)?;
        if has_standard_name(&members[0].0.path) {
            // The files beside a build file belong to the application that it builds.
            let is_foreign = |path: &&String| !has_standard_name(path) || home.ends_with(loading::RESOURCES);
            imported.extend(application.paths().filter(is_foreign).cloned());
        }
        applications.push((home, members, application));
    }
    applications.retain(|(home, members, _)| {
        home.ends_with(loading::RESOURCES)
            || !members.iter().all(|(file, _)| imported.contains(&normalized(&file.path)))
    });

    for (home, members, mut application) in applications {
        findings.profiles.extend(application.profiles());
        let mut declaration = Declaration::new(kind::SPRING, None, Origin::of_file(&members[0].0.path));
        let mut clients = clients(&mut application, home, findings, &mut declaration)?;
        if members.iter().all(|(file, _)| file.role == FileRole::Producer) {
            clients.retain(|client| client.role == ClientRole::Producer);
        } else if members.iter().all(|(file, _)| file.role == FileRole::Consumer) {
            clients.retain(|client| client.role == ClientRole::Consumer);
        }

        if !declaration.values.is_empty() {
            findings.declarations.push(declaration);
        }

        if clients.is_empty() {
            for (file, documents) in &members {
                let of_program = documents.iter().find_map(|document| refusal::of_program(file, document));
                let reason = "this application configures no such client under spring.kafka";
                findings
                    .refuse(file, of_program.unwrap_or_else(|| Refusal::new(file, reason, refusal::GIVE_CLIENT)))?;
            }
        } else {
            let sentence =
                "Spring's settings are those of its files: no code, variable or config server overrides them.";
            findings.assumptions.push(sentence.into());
            if let [(only, _)] = &members[..]
                && only.role != FileRole::Found
                && file_name(&only.path).starts_with("application.")
            {
                findings
                    .assumptions
                    .push("The files of inactive profiles are not checked: give their directory.".into());
            }
            findings.clients.extend(clients);
        }
    }
    Ok(())
}

fn clients(
    application: &mut SpringApplication<'_>,
    home: &Path,
    findings: &mut Findings,
    declaration: &mut Declaration,
) -> Result<Vec<Client>, ScenarioError> {
    let mut clients = Vec::new();
    for profiles in application.selections.clone() {
        let environment = application.environment(&profiles)?;
        let stated = environment.value("spring.application.name").filter(|name| variables::unresolved(name).is_none());
        let with_profiles = |name: String| ClientName::Application { name, profiles: profiles.clone() };
        let mut name = with_profiles(stated.as_deref().unwrap_or("application").to_owned());
        if findings.clients.iter().any(|client| client.name.without_profiles() == name.without_profiles()) {
            name = with_profiles(module_name(home));
        }

        let found = binding::clients(&name, &environment, findings, declaration)?;
        if !found.is_empty() {
            findings.gaps.extend(environment.gaps);
        }
        clients.extend(found);
    }
    Ok(clients)
}

/// Returns `shop/orders` for `shop/orders/src/main/resources`.
fn module_name(home: &Path) -> String {
    home.display().to_string().replace("/src/main/resources", "")
}

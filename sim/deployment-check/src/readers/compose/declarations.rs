//! Pure. Declares the services of a Compose project, as far as they concern Kafka.

use super::{accounting::gap, broker::KafkaService, image::split_reference, project::Project, service::Service};
use crate::{
    model::{Basis, Declaration, Gap, PropertyOwner, Setting, kind, path},
    readers::{Context, file_name, keys, refusal, unread},
};
use config_file::image_variables;

/// The words in those of Spring's keys that are addresses, names, formats, logins or monitoring, without their punctuation.
const SPRING_HARMLESS: [&str; 17] = [
    "admin",
    "applicationid",
    "auth",
    "avro",
    "bootstrap",
    "clientid",
    "groupid",
    "host",
    "jaas",
    "json",
    "observation",
    "sasl",
    "schema",
    "security",
    "serializer",
    "ssl",
    "topic",
];

/// Returns all that a service states about a node. Its properties are those with which it starts.
pub(super) fn node(kafka: &KafkaService<'_>, context: &Context<'_>) -> Declaration {
    let service = kafka.service;
    let mut declaration = container(kind::NODE, service, context);
    let mut config = kafka.node.config.clone();
    config.retain(|_, setting| setting.basis == Basis::Stated);
    declaration.add_properties("properties", &config, &PropertyOwner::Server);

    for (name, variable) in service.variables() {
        let property = image_variables::property(&name).and_then(|key| config.get(&key));
        if property == Some(&variable) {
            declaration.remove(&path::child("environment", &name));
        }
    }
    for (target, source) in &service.volumes {
        let at = path::child("volumes", target);
        let is_read =
            |setting: &Setting| service.peek(target, context).is_some_and(|file| file.path == setting.origin.file);
        if config.values().any(is_read) {
            declaration.remove(&at);
        } else if kafka.keeps_data_in(&source.value) {
            declaration.remove(&at);
            declaration.add(path::child("data", target), &source.value, &source.origin);
        }
    }
    declaration
}

/// Returns the declarations of the services that are no nodes. What their scripts do is declared with their topics.
pub(super) fn others(project: &Project<'_>, nodes: &[KafkaService<'_>], context: &Context<'_>) -> Vec<Declaration> {
    let mut declarations = Vec::new();
    for service in project.services.values() {
        let image = service.image.as_ref().map_or("", |image| &image.value);
        let is_node = nodes.iter().any(|kafka| kafka.service.name == service.name);
        if is_node || unread::only_observes(&service.name) || unread::only_observes(image) {
            continue;
        }
        if service.is_zookeeper() {
            declarations.push(container(kind::ZOOKEEPER, service, context));
            continue;
        }

        let mut declaration = Declaration::new(kind::APPLICATION, Some(&service.name), service.origin.clone());
        for (name, variable) in service.variables() {
            if unread::is_kafka_setting(&name, &variable.value) {
                declaration.add(path::child("environment", &name), variable.value, &variable.origin);
            }
        }
        if let Some(command) = service.command() {
            let is_setting =
                |word: &&str| word.split_once('=').is_some_and(|(name, _)| unread::is_kafka_setting(name, ""));
            let settings = Vec::from_iter(super::words(&command.value).filter(is_setting));
            if !settings.is_empty() {
                declaration.add("command".into(), settings.join(" "), &command.origin);
            }
        }
        declarations.push(declaration);
    }
    declarations
}

/// Returns a gap for each variable that overrides a client's setting in the files of a Spring application. Which
/// application a service runs is unknown.
pub(super) fn spring_overrides(project: &Project<'_>) -> Vec<Gap> {
    let mut gaps = Vec::new();
    let profiles = project.active_profiles();
    let may_write = |service: &&Service| service.is_active(&profiles) && !unread::only_observes(&service.name);
    for service in project.services.values().filter(may_write) {
        for (name, variable) in service.variables() {
            let letters = keys::letters(&name);
            let is_override = match letters.strip_prefix("springkafka") {
                Some("consumerautooffsetreset") => !variable.value.eq_ignore_ascii_case("earliest"),
                Some(key) => !SPRING_HARMLESS.iter().any(|word| key.contains(word)),
                None => letters == "springapplicationjson" && unread::is_about_kafka(&variable.value),
            };
            if is_override {
                let cause =
                    format!("{name} overrides the files of the application {}, and no run has it", service.name);
                gaps.push(gap(&name, "", variable.origin, cause, "move the setting to the application's files"));
            }
        }
    }
    gaps
}

/// Returns a service with all its keys, its variables and the files that it mounts.
fn container(kind: &str, service: &Service, context: &Context<'_>) -> Declaration {
    let mut declaration = Declaration::new(kind, Some(&service.name), service.origin.clone());
    for (key, value) in &service.other_keys {
        value.declare(key, &mut declaration);
    }
    if let Some(image) = &service.image {
        let (repository, tag) = split_reference(&image.value);
        declaration.add("image".into(), repository, &image.origin);
        declaration.add("version".into(), tag, &image.origin);
    }
    for (name, variable) in service.variables() {
        declaration.add(path::child("environment", &name), variable.value, &variable.origin);
    }
    for (target, source) in &service.volumes {
        let contents = service.peek(target, context).map(|file| refusal::significant_text(&file));
        let text = contents.unwrap_or(source.value.clone());
        declaration.add(path::child("volumes", target), text, &source.origin);
    }
    for script in service.scripts(context).into_iter().flatten().filter(|script| script.origin.line.is_none()) {
        let name = file_name(&script.origin.file);
        let statements = super::topics::statements(&script.value);
        declaration.add(path::child("scripts", name), statements.join(";").trim_matches(';'), &script.origin);
    }
    declaration
}

//! Pure. Finds what keeps a node of a Compose project from starting, or from joining the others.
//!
//! A run starts its nodes with listeners and voters of its own, so it would not show any of this.

use super::{
    accounting::gap,
    broker::{KafkaService, starts_kafka},
    image::Image,
    network::{ADVERTISED, listener_name, split},
    service::words,
};
use crate::{
    model::Gap,
    readers::{Context, nodes::VOTERS, refusal::CHECK_RUNNING, variables},
};
use collections::{SortedMap, SortedSet};

const LISTENERS: &str = "listeners";
const INTER_BROKER: &str = "inter.broker.listener.name";

pub(super) fn gaps(nodes: &[&KafkaService<'_>], context: &Context<'_>) -> Vec<Gap> {
    let mut gaps = Vec::new();
    for kafka in nodes {
        gaps.extend(other_command(kafka, context));
        // A script may work out the listeners.
        if kafka.service.command().is_none() {
            gaps.extend(missing_listener(kafka));
            gaps.extend(advertised_wildcard(kafka));
        }
    }
    gaps.extend(different_voters(nodes));
    gaps.extend(shared_container_name(nodes));
    gaps
}

/// An unknown image and a missing script each have a gap of their own.
fn other_command(kafka: &KafkaService<'_>, context: &Context<'_>) -> Option<Gap> {
    let service = kafka.service;
    let command = service.command().filter(|_| kafka.image().is_some())?;
    let scripts = service.scripts(context);
    if scripts.iter().any(|script| script.as_ref().map_or(true, |script| starts_kafka(&script.value))) {
        return None;
    }
    // The command may reach a script under any name, or through another script.
    let has_mounted_start =
        service.mounts.keys().filter_map(|target| service.peek(target, context)).any(|file| starts_kafka(&file.text));
    let is_of_bitnami = kafka.image() == Some(Image::Bitnami) && words(&command.value).any(|word| word == "/run.sh");
    if has_mounted_start || is_of_bitnami {
        return None;
    }
    let cause = format!("the command of {} is not known to start Kafka", kafka.node.name);
    Some(gap("command", "", command.origin, cause, &format!("remove it, or {CHECK_RUNNING}")))
}

/// Source: `KafkaConfig.validateValues`.
fn missing_listener(kafka: &KafkaService<'_>) -> Option<Gap> {
    let name = kafka.node.get(INTER_BROKER).filter(|_| kafka.node.list("process.roles") != ["controller"])?;
    let listed = kafka.node.get(ADVERTISED).or(kafka.node.get(LISTENERS))?;
    let is_listed = listed.value.split(',').any(|address| listener_name(address).eq_ignore_ascii_case(&name.value));
    if is_listed || [name, listed].iter().any(|setting| variables::unresolved(&setting.value).is_some()) {
        return None;
    }
    let cause = format!("{} would not start, because it advertises no listener {}", kafka.node.name, name.value);
    Some(gap(INTER_BROKER, &name.value, name.origin.clone(), cause, "name one of its listeners"))
}

/// Source: `KafkaConfig.validateValues`.
fn advertised_wildcard(kafka: &KafkaService<'_>) -> Option<Gap> {
    if kafka.node.get("advertised.host.name").is_some() {
        return None;
    }
    let key = if kafka.node.get(ADVERTISED).is_some() { ADVERTISED } else { LISTENERS };
    let address = kafka
        .node
        .list(key)
        .into_iter()
        .find(|address| split(address).0 == "0.0.0.0" && !kafka.is_controller_listener(address))?;
    let cause = format!("{} would not start, because it would advertise {address}", kafka.node.name);
    let remedy = format!("give it {ADVERTISED} with the name of its service");
    Some(gap(ADVERTISED, "0.0.0.0", kafka.node.config[key].origin.clone(), cause, &remedy))
}

/// Controllers that count other majorities can elect two leaders.
fn different_voters(nodes: &[&KafkaService<'_>]) -> Option<Gap> {
    let ids = |kafka: &KafkaService<'_>| SortedSet::from_iter(kafka.node.voter_ids());
    let mut voters = nodes.iter().filter(|kafka| kafka.node.id().is_some_and(|id| ids(kafka).contains(&id)));
    let first = voters.next()?;
    let other = voters.find(|kafka| ids(kafka) != ids(first))?;
    let cause = format!("{} and {} list different voters", first.node.name, other.node.name);
    Some(gap(VOTERS, "", other.node.config[VOTERS].origin.clone(), cause, "give all controllers the same list"))
}

fn shared_container_name(nodes: &[&KafkaService<'_>]) -> Option<Gap> {
    let mut owners = SortedMap::new();
    for kafka in nodes {
        let Some(name) = kafka.service.definition.setting_at("container_name") else { continue };
        if let Some(other) = owners.insert(name.value.clone(), &kafka.service.name) {
            let cause =
                format!("{other} and {} have the same container_name, so only one can start", kafka.service.name);
            return Some(gap("container_name", &name.value, name.origin, cause, "give each node its own"));
        }
    }
    None
}

//! Pure. The nodes and zones that stand in where the input has none.

use super::{Assumption, CheckOptions, misuse};
use crate::{
    model::{Deployment, Node, Origin, Setting, Settings},
    readers::ID_KEYS,
};
use collections::SortedSet;
use metadata::config::{broker_keys, file::split_list};
use scenario::{FIRST_CONTROLLER, ScenarioError};

/// The most racks that a user can ask for. Their names are letters.
pub const RACKS_MAX: i32 = 26;
/// The number of brokers, controllers or zones, unless something speaks for another.
const USUAL: i32 = 3;

/// The parts of a cluster's shape that the user has stated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StatedShape {
    /// The number of brokers.
    pub brokers: Option<i32>,
    /// The number of controllers.
    pub controllers: Option<i32>,
    /// The number of racks. One rack is the same as none.
    pub racks: Option<i32>,
    /// The replication factor of the topics that state none.
    pub replicas: Option<i32>,
    /// The number of partitions of the topics that state none.
    pub partitions: Option<i32>,
}

/// Gives a deployment its brokers, its controllers and their zones.
///
/// # Errors
/// The options contradict each other or the deployment.
pub(super) fn complete(
    deployment: &mut Deployment,
    options: &CheckOptions,
    assumptions: &mut Vec<Assumption>,
) -> Result<(), ScenarioError> {
    let stated = options.shape;
    if deployment.nodes.is_empty() {
        infer_nodes(deployment, stated, assumptions)?;
    } else if stated.brokers.is_some() {
        return Err(misuse("the input says how many brokers there are: remove --brokers"));
    } else if stated.controllers.is_some() && deployment.controllers().next().is_some() {
        return Err(misuse("the input says how many controllers there are: remove --controllers"));
    } else if let Some(count) = stated.racks {
        if deployment.brokers().any(|node| node.zone.is_some()) {
            return Err(misuse("the input says which zones there are: remove --rack-count"));
        }
        spread_brokers(deployment, count)?;
    }
    if deployment.brokers().next().is_none() {
        return Err(misuse("no node has the role broker: give the files of the brokers too"));
    }

    if deployment.controllers().next().is_none() {
        add_controllers(deployment, stated.controllers.unwrap_or(USUAL));
    }
    place_controllers(deployment, &options.controller_zones, assumptions)
}

fn list<'a>(config: &'a Settings, key: &str) -> Vec<&'a str> {
    config.get(key).map(|setting| split_list(&setting.value).collect()).unwrap_or_default()
}

/// Makes up the nodes for one broker's `server.properties`.
///
/// The roles say whether the controllers are dedicated, and the voters how many there are. There are as many brokers as
/// combined controllers, or else three, unless a replication factor or the racks need more. A `broker.rack` stands for
/// three racks. The nodes have the ids that the file names, as far as it does.
fn infer_nodes(
    deployment: &mut Deployment,
    stated: StatedShape,
    assumptions: &mut Vec<Assumption>,
) -> Result<(), ScenarioError> {
    let config = &deployment.config;
    let roles = list(config, broker_keys::PROCESS_ROLES.name());
    if roles == ["controller"] {
        return Err(misuse("process.roles has no broker: give the server.properties of a broker"));
    }
    let is_combined = if roles.is_empty() { deployment.zookeeper.is_none() } else { roles.contains(&"controller") };
    let count = |key| Some(list(config, key).len() as i32).filter(|count| *count > 0);
    let voters = count(broker_keys::CONTROLLER_QUORUM_VOTERS.name());
    let addresses = count(broker_keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name());
    let has_rack = count(broker_keys::BROKER_RACK.name()).is_some();

    let usual = if is_combined { stated.controllers.or(voters).or(addresses).unwrap_or(USUAL) } else { USUAL };
    let brokers = stated.brokers.unwrap_or(brokers_needed(deployment, stated).max(usual));
    // A single bootstrap address may stand for a whole quorum.
    let listed = voters.or(addresses.filter(|count| *count > 1)).unwrap_or(USUAL);
    let controllers = stated.controllers.unwrap_or(if is_combined { listed.min(brokers) } else { listed });
    if is_combined && controllers > brokers {
        return Err(misuse(format!("{controllers} controllers run on as many brokers: raise --brokers")));
    }

    let own_id = ID_KEYS.iter().find_map(|key| node_id(&config.get(*key)?.value));
    let mut voter_ids = voter_ids(config);
    voter_ids.truncate(controllers as usize);
    let combined_ids = if is_combined { voter_ids.clone() } else { Vec::new() };
    let further_ids = further_broker_ids(brokers as usize - combined_ids.len(), own_id, &voter_ids);
    for (place, id) in (1..).zip(combined_ids.into_iter().chain(further_ids)) {
        let is_controller = is_combined && place <= controllers;
        deployment.nodes.push(Node { id, is_broker: true, is_controller, ..Node::default() });
    }
    if !is_combined {
        deployment.nodes.extend(voter_ids.iter().map(|&id| Node { id, is_controller: true, ..Node::default() }));
        add_controllers(deployment, controllers - voter_ids.len() as i32);
    }
    deployment.nodes.sort_by_key(|node| node.id);
    spread_brokers(deployment, stated.racks.unwrap_or(if has_rack { brokers.min(USUAL) } else { 1 }))?;
    for node in &mut deployment.nodes {
        node.rack = node.zone.as_ref().map(|zone| zone.value.clone());
    }
    if stated.brokers.is_none() {
        let sentence = "The input does not count its nodes.";
        assumptions.push(Assumption::unless(&["--brokers", "--rack-count"], sentence));
    }
    Ok(())
}

fn node_id(text: &str) -> Option<i32> {
    text.trim().parse().ok().filter(|id| *id >= 0)
}

/// Returns the different ids in `controller.quorum.voters`, in ascending order.
fn voter_ids(config: &Settings) -> Vec<i32> {
    let voters = list(config, broker_keys::CONTROLLER_QUORUM_VOTERS.name());
    let ids: SortedSet<i32> = voters.into_iter().filter_map(|voter| node_id(voter.split_once('@')?.0)).collect();
    ids.into_iter().collect()
}

/// Returns so many ids that no voter has. They start at 1, or at the id in the file if that would not be among them.
fn further_broker_ids(count: usize, own_id: Option<i32>, voter_ids: &[i32]) -> Vec<i32> {
    let starting_at = |first: i32| {
        let ids = (first..=i32::MAX).chain(1..first);
        Vec::from_iter(ids.filter(|id| !voter_ids.contains(id)).take(count))
    };
    let usual = starting_at(1);
    match own_id {
        Some(id) if !usual.contains(&id) => starting_at(id),
        _ => usual,
    }
}

fn brokers_needed(deployment: &Deployment, stated: StatedShape) -> i32 {
    let number = |key: &str| deployment.config.get(key)?.value.trim().parse::<i32>().ok();
    let of_cluster = [
        stated.racks,
        stated.replicas.or(number(broker_keys::DEFAULT_REPLICATION_FACTOR.name())),
        number(broker_keys::OFFSETS_TOPIC_REPLICATION_FACTOR.name()),
    ];
    let of_topics = deployment.topics.iter().map(|topic| topic.replicas.as_ref().map(|count| count.value));
    of_topics.chain(of_cluster).flatten().max().unwrap_or(1).min(FIRST_CONTROLLER - 1)
}

fn add_controllers(deployment: &mut Deployment, count: i32) {
    let taken: SortedSet<i32> = deployment.nodes.iter().map(|node| node.id).collect();
    for id in (FIRST_CONTROLLER..).filter(|id| !taken.contains(id)).take(count as usize) {
        deployment.nodes.push(Node { id, is_controller: true, ..Node::default() });
    }
    deployment.nodes.sort_by_key(|node| node.id);
}

fn spread_brokers(deployment: &mut Deployment, zones: i32) -> Result<(), ScenarioError> {
    if zones as usize > deployment.brokers().count() {
        return Err(misuse(format!("{zones} racks need {zones} brokers: lower --rack-count")));
    }
    if zones > 1 {
        let names = ('a'..='z').take(zones as usize).cycle();
        for (node, name) in deployment.nodes.iter_mut().filter(|node| node.is_broker).zip(names) {
            node.zone = Some(Setting::assumed(name.to_string(), &Origin::default()));
        }
    }
    Ok(())
}

/// Puts the dedicated controllers into the stated zones, or those without a zone into that of the brokers in turn.
fn place_controllers(
    deployment: &mut Deployment,
    stated: &[String],
    assumptions: &mut Vec<Assumption>,
) -> Result<(), ScenarioError> {
    let zones: SortedSet<String> = deployment.brokers().filter_map(|node| Some(node.zone.clone()?.value)).collect();
    let mut dedicated: Vec<&mut Node> = deployment.nodes.iter_mut().filter(|node| !node.is_broker).collect();
    if !stated.is_empty() {
        if stated.len() != dedicated.len() {
            let count = dedicated.len();
            return Err(misuse(format!("there are {count} dedicated controllers: give --controller-racks as many")));
        }
        for (node, zone) in dedicated.into_iter().zip(stated) {
            node.zone = Some(Setting::stated(zone.clone(), Origin::default()));
        }
        return Ok(());
    }

    dedicated.retain(|node| node.zone.is_none());
    if zones.len() < 2 || dedicated.is_empty() {
        return Ok(());
    }
    if deployment.zookeeper.is_some() {
        let sentence = "ZooKeeper survives the loss of any zone.";
        assumptions.push(Assumption::unless(&["--controller-racks"], sentence));
        return Ok(());
    }
    for (node, zone) in dedicated.into_iter().zip(zones.iter().cycle()) {
        node.zone = Some(Setting::assumed(zone.clone(), &Origin::default()));
    }
    let sentence = "The controllers are spread evenly over the zones.";
    assumptions.push(Assumption::unless(&["--controller-racks"], sentence));
    Ok(())
}

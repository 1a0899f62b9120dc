//! Pure. Builds clusters from the properties of single nodes, as properties files and Compose services have them.

use super::variables;
use crate::model::{Deployment, Node, Origin, Setting, Settings, Storage};
use metadata::config::{broker_keys, file::split_list};
use protocol::wording::comma_list;
use scenario::ScenarioError;

/// The most nodes that one number in a file may stand for.
pub(super) const NODES_MAX: i32 = 1000;
pub(super) const ROLES: &str = broker_keys::PROCESS_ROLES.name();
pub(crate) const ZOOKEEPER: &str = "zookeeper.connect";
pub(super) const RACK: &str = broker_keys::BROKER_RACK.name();
pub(super) const VOTERS: &str = broker_keys::CONTROLLER_QUORUM_VOTERS.name();
pub(super) const BOOTSTRAP_SERVERS: &str = broker_keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name();
pub(crate) const ID_KEYS: [&str; 2] = ["node.id", "broker.id"];
/// The first id that ZooKeeper generates.
const GENERATED_ID: i32 = 1001;
/// How many brokers one file stands for, if it is plain that the cluster has more nodes than files.
const USUAL_BROKERS: usize = 3;

/// All properties of one node.
#[derive(Clone)]
pub(super) struct NodeSource {
    /// The name of its file or service.
    pub name: String,
    pub origin: Origin,
    pub config: Settings,
    pub storage: Option<Storage>,
}

impl NodeSource {
    pub fn get(&self, key: &str) -> Option<&Setting> {
        self.config.get(key).filter(|setting| !setting.value.is_empty())
    }

    pub fn list(&self, key: &str) -> Vec<&str> {
        self.get(key).map(|setting| split_list(&setting.value).collect()).unwrap_or_default()
    }

    pub fn id(&self) -> Option<i32> {
        ID_KEYS.iter().find_map(|key| self.get(key)?.value.parse().ok().filter(|id| *id >= 0))
    }

    pub fn zookeeper(&self) -> Option<&Setting> {
        self.get(ZOOKEEPER).filter(|_| self.get(ROLES).is_none())
    }

    /// Returns the addresses of the controllers, or of the ZooKeeper servers with the cluster's path.
    pub fn quorum(&self) -> Vec<String> {
        if let Some(connect) = self.zookeeper() {
            let (servers, path) = connect.value.split_once('/').unwrap_or((&connect.value, ""));
            return split_list(servers).map(|server| format!("{}/{path}", server.trim_end_matches(":2181"))).collect();
        }
        let key = if self.get(VOTERS).is_some() { VOTERS } else { BOOTSTRAP_SERVERS };
        self.list(key).into_iter().filter_map(|voter| voter.rsplit('@').next()).map(String::from).collect()
    }

    pub fn voter_ids(&self) -> Vec<i32> {
        self.list(VOTERS).into_iter().filter_map(|voter| voter.split_once('@')?.0.parse().ok()).collect()
    }

    fn shares_quorum(&self, other: &Self) -> bool {
        let own = self.quorum();
        let others = other.quorum();
        own == others || own.iter().any(|address| others.contains(address))
    }

    fn node(&self, id: i32) -> Result<Node, ScenarioError> {
        let mut roles = self.list(ROLES);
        if roles.iter().any(|role| !matches!(*role, "broker" | "controller")) {
            let stated = &self.config[ROLES];
            return Err(stated.origin.error(match variables::unresolved(&stated.value) {
                Some(name) => format!("{ROLES} depends on the variable {name}: add --var {name}=VALUE"),
                None => format!("{ROLES} is invalid: write broker, controller or both"),
            }));
        }
        if roles.is_empty() {
            roles = if self.zookeeper().is_some() { vec!["broker"] } else { vec!["broker", "controller"] };
        }

        let zone = self.get(RACK).cloned();
        let mut config = self.config.clone();
        config.retain(|key, _| key != ROLES && key != RACK && !ID_KEYS.contains(&key.as_str()));
        let voters = self.voter_ids();
        let is_voter = voters.is_empty() || voters.contains(&id) || self.id().is_none();
        if self.list(ROLES) == ["broker"] && voters.contains(&id) {
            let problem = format!("Kafka would not start, because node {id} is a voter without the role controller");
            return Err(self.config[ROLES].origin.error(format!("{problem}: add the role, or change {VOTERS}")));
        }
        Ok(Node {
            id,
            is_broker: roles.contains(&"broker"),
            is_controller: roles.contains(&"controller") && is_voter,
            rack: zone.as_ref().map(|zone| zone.value.clone()),
            zone,
            config,
            storage: self.storage.clone(),
            origin: self.origin.clone(),
            ..Node::default()
        })
    }
}

/// Sorts nodes into clusters. The nodes of a cluster name the same quorum, and have different ids.
pub(super) fn group(sources: Vec<NodeSource>) -> Vec<Vec<NodeSource>> {
    let mut clusters: Vec<Vec<NodeSource>> = Vec::new();
    for source in sources {
        match clusters.iter_mut().find(|members| can_join(&source, members)) {
            Some(members) => members.push(source),
            None => clusters.push(vec![source]),
        }
    }
    clusters
}

fn can_join(source: &NodeSource, members: &[NodeSource]) -> bool {
    let can_generate_id = source.id().is_none() && !source.quorum().is_empty();
    let has_own_id = can_generate_id || members.iter().all(|member| member.id() != source.id());
    has_own_id && members.iter().any(|member| member.shares_quorum(source))
}

/// Returns a cluster of unknown size, whose nodes are all like this one.
pub(super) fn uncounted(source: &NodeSource) -> Deployment {
    let zookeeper = source.zookeeper().map(|connect| connect.origin.clone());
    let mut config = source.config.clone();
    // That the keys are set says enough about such a cluster, whatever their variables hold.
    for key in [RACK, ZOOKEEPER] {
        if let Some(setting) = config.get_mut(key) {
            setting.value = setting.value.replace(['$', '{', '}'], "");
        }
    }
    Deployment { zookeeper, config, storage: source.storage.clone(), ..Deployment::default() }
}

/// Returns the cluster of these nodes, and of the further controllers that they name.
///
/// # Errors
/// A role is invalid, or the cluster has no broker or no controller.
pub(super) fn counted(sources: &[NodeSource]) -> Result<Deployment, ScenarioError> {
    let zookeeper = sources.iter().find_map(NodeSource::zookeeper).map(|connect| connect.origin.clone());
    let mut deployment = Deployment { zookeeper, ..Deployment::default() };
    let mut taken: Vec<i32> = sources.iter().filter_map(NodeSource::id).collect();
    for source in sources {
        let preferred = if source.list(ROLES).contains(&"controller") { source.voter_ids() } else { Vec::new() };
        let id = source.id().unwrap_or_else(|| take_id(&mut taken, &preferred));
        deployment.nodes.push(source.node(id)?);
    }

    if deployment.zookeeper.is_some() {
        // The controllers of a migration are not in charge yet.
        for node in &mut deployment.nodes {
            node.is_controller = false;
        }
    } else {
        add_missing_nodes(&mut deployment, &sources[0], &mut taken);
    }
    if deployment.brokers().next().is_none() {
        return Err(sources[0].origin.error("no node has the role broker: give the files of the brokers too"));
    }
    if deployment.zookeeper.is_none() && deployment.controllers().next().is_none() {
        let message =
            format!("Kafka would not start without controllers: set {VOTERS}, or remove {ROLES} for ZooKeeper");
        return Err(sources[0].origin.error(message));
    }

    deployment.nodes.retain(|node| node.is_broker || node.is_controller);
    deployment.nodes.sort_by_key(|node| node.id);
    deployment.share_common_settings();
    Ok(deployment)
}

fn take_id(taken: &mut Vec<i32>, preferred: &[i32]) -> i32 {
    let mut ids = preferred.iter().copied().chain(GENERATED_ID..);
    let id = ids.find(|id| !taken.contains(id)).expect("there are fewer nodes than ids");
    taken.push(id);
    id
}

/// Adds the voters that have no file. If there are such voters, a lone broker stands for several too.
fn add_missing_nodes(deployment: &mut Deployment, first: &NodeSource, taken: &mut Vec<i32>) {
    let missing = first.quorum().len().saturating_sub(deployment.controllers().count());
    if missing == 0 {
        return;
    }
    let dedicated = Node { is_broker: false, is_controller: true, ..deployment.nodes[0].clone() };
    let controller = deployment.controllers().next().cloned().unwrap_or(dedicated);
    let mut copies = vec![controller.clone(); missing];
    if let [broker] = deployment.brokers().collect::<Vec<_>>()[..]
        && !controller.is_broker
    {
        copies.extend(vec![broker.clone(); USUAL_BROKERS - 1]);
    }

    let mut ids = Vec::new();
    for mut node in copies {
        node.id = take_id(taken, &first.voter_ids());
        node.storage = Some(Storage::default());
        if node.zone.is_some() {
            let zone = next_zone(deployment, &node);
            node.zone = Some(Setting::assumed(zone.clone(), &node.origin));
            node.rack = Some(zone);
        }
        ids.push(node.id);
        deployment.nodes.push(node);
    }
    deployment.assumptions.push(format!(
        "The files describe only a part of the cluster. The other nodes ({}) are taken to be like these, and to be \
         spread evenly.",
        comma_list(&ids)
    ));
}

/// Returns the zone with the fewest nodes of the same roles.
fn next_zone(deployment: &Deployment, node: &Node) -> String {
    let named = deployment.nodes.iter().filter_map(|other| other.rack.as_deref());
    let peers = deployment.nodes.iter().filter(|other| other.is_broker == node.is_broker);
    let load = |zone: &String| peers.clone().filter(|peer| peer.rack.as_ref() == Some(zone)).count();
    at_least_three_zones(named.collect()).into_iter().min_by_key(load).expect("there are three zones")
}

/// Returns the different zones among `named`, and letters for further ones if these are fewer than three.
pub(super) fn at_least_three_zones(mut named: Vec<&str>) -> Vec<String> {
    named.sort_unstable();
    named.dedup();
    for letter in ["a", "b", "c"] {
        if named.len() < 3 && !named.contains(&letter) {
            named.push(letter);
        }
    }
    named.into_iter().map(String::from).collect()
}

/// Returns the numbers at the start of a version: 3 and 9 for `3.9.x.kraft` and for `3.9-IV0`.
pub(crate) fn version_numbers(text: &str) -> Vec<u16> {
    let release = text.split_once('-').map_or(text, |(release, _)| release);
    release.split('.').map_while(|part| part.parse().ok()).take(3).collect()
}

pub(super) fn version_text(numbers: &[u16]) -> String {
    numbers.iter().map(u16::to_string).collect::<Vec<_>>().join(".")
}

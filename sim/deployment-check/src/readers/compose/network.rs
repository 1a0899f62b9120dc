//! Pure. Checks that the nodes of a Compose project reach each other at the addresses that their properties give.
//!
//! A run has addresses of its own, so it would not show that these lead nowhere. A name with a dot that no service has may
//! lead anywhere, and is trusted.

use super::{broker::KafkaService, project::Project, service::Service};
use crate::{
    model::{Gap, Setting},
    readers::{
        nodes::{BOOTSTRAP_SERVERS, VOTERS, ZOOKEEPER},
        tree::Tree,
        variables,
    },
};

pub(super) const ADVERTISED: &str = "advertised.listeners";

/// Returns the host and the port of `NAME://host:port`, `id@host:port` or `host`.
pub(super) fn split(address: &str) -> (&str, &str) {
    let address = address.rsplit(['@', '/']).next().unwrap_or_default();
    address.rsplit_once(':').unwrap_or((address, ""))
}

/// Returns the name in `NAME://host:port`.
pub(super) fn listener_name(address: &str) -> &str {
    address.split(':').next().unwrap_or_default().trim()
}

/// Returns a gap for each address that does not lead to its node. A single node needs to reach no other,
/// unless its voters name another service.
pub(super) fn gaps(nodes: &[&KafkaService<'_>], project: &Project<'_>) -> Vec<Gap> {
    let mut gaps = Vec::new();
    if let [only] = nodes
        && !only
            .node
            .list(VOTERS)
            .into_iter()
            .any(|voter| project.service_at(split(voter).0).is_some_and(|service| service.name != only.service.name))
    {
        return gaps;
    }
    for caller in nodes {
        for voter in caller.node.list(VOTERS) {
            let id = voter.split('@').next().and_then(|id| id.parse().ok());
            let owner = nodes.iter().find(|kafka| id.is_some() && kafka.node.id() == id).copied();
            let problem =
                problem(voter, caller.service, owner, project).or_else(|| other_listener(voter, owner?, project));
            gaps.extend(problem.map(|problem| gap(VOTERS, voter, &caller.node.config[VOTERS], &problem)));
        }
        let key = if caller.node.zookeeper().is_some() { ZOOKEEPER } else { BOOTSTRAP_SERVERS };
        for listed in caller.node.list(key) {
            // ZooKeeper's last address may end in the cluster's path.
            let address = listed.split_once('/').filter(|_| key == ZOOKEEPER).map_or(listed, |(server, _)| server);
            let is_own_port =
                |listener: &&str| split(listener).1 == split(address).1 && caller.is_controller_listener(listener);
            if is_loopback(split(address).0)
                && caller.node.list("listeners").iter().any(is_own_port)
                && caller.node.list(key).len() > 1
            {
                continue;
            }
            let problem = problem_without_id(address, caller.service, project);
            gaps.extend(problem.map(|problem| gap(key, address, &caller.node.config[key], &problem)));
        }
        for owner in nodes.iter().filter(|owner| owner.service.name != caller.service.name) {
            let Some(address) = address_for_brokers(owner) else { continue };
            let problem = problem(address, caller.service, Some(owner), project);
            gaps.extend(problem.map(|problem| gap(ADVERTISED, address, &owner.node.config[ADVERTISED], &problem)));
        }
    }
    gaps
}

fn gap(key: &str, address: &str, setting: &Setting, problem: &str) -> Gap {
    Gap {
        id: key.into(),
        value: split(address).0.into(),
        origin: setting.origin.clone(),
        cause: format!("the nodes may not reach each other: {key} has {address}, but {problem}"),
        remedy: "give each node the name of its own service, in a network that all nodes share".into(),
        hides: Vec::new(),
    }
}

fn address_for_brokers<'a>(kafka: &'a KafkaService<'_>) -> Option<&'a str> {
    let stated = kafka.node.get("inter.broker.listener.name").or(kafka.node.get("security.inter.broker.protocol"));
    let name = stated.map_or("PLAINTEXT", |setting| &setting.value);
    let has_name = |address: &&str| listener_name(address).eq_ignore_ascii_case(name);
    kafka.node.list(ADVERTISED).into_iter().find(has_name)
}

/// Says why `caller` does not reach `owner` at an address. Without an owner, no service has the id of that voter.
fn problem(address: &str, caller: &Service, owner: Option<&KafkaService<'_>>, project: &Project<'_>) -> Option<String> {
    let (host, port) = split(address);
    if may_lead_anywhere(address, caller) {
        return None;
    }
    if is_loopback(host) {
        let is_caller = owner.is_some_and(|owner| owner.service.name == caller.name);
        return (!is_caller).then(|| format!("in each container, {host} is that container"));
    }

    let Some(reached) = project.service_at(host) else {
        let may_be_elsewhere = host.contains(['.', ':']) || (owner.is_none() && has_external_network(project));
        return (!may_be_elsewhere).then(|| format!("no service has the name {host}"));
    };
    let Some(owner) = owner else {
        // A script may work out the id of that service.
        let is_running =
            reached.replicas != Some(0) && reached.command().is_some() && reached.is_active(&project.active_profiles());
        return (!is_running).then(|| format!("{} is no running node with that id", reached.name));
    };
    let listeners = owner.node.list("listeners");
    let is_bound = |listener: &&str| split(listener).1 == port || variables::unresolved(listener).is_some();
    if reached.name != owner.service.name {
        // Another kind of service may be a proxy.
        let is_node = reached.image.as_ref().map(|it| &it.value) == owner.service.image.as_ref().map(|it| &it.value);
        is_node.then(|| format!("{host} leads to {}, and not to {}", reached.name, owner.service.name))
    } else if !networks(caller).iter().any(|network| networks(reached).contains(network)) {
        Some(format!("{} and {} share no network", caller.name, reached.name))
    } else if !listeners.is_empty() && !listeners.iter().any(is_bound) {
        Some(format!("{} does not listen on port {port}", reached.name))
    } else {
        let listener = listeners.iter().find(|listener| split(listener).1 == port)?;
        let is_binding_wrong = is_foreign(split(listener).0, reached, project);
        is_binding_wrong.then(|| format!("{} listens only at {}", reached.name, split(listener).0))
    }
}

/// Says so if the address of a voter leads to a listener of its broker.
fn other_listener(voter: &str, owner: &KafkaService<'_>, project: &Project<'_>) -> Option<String> {
    let (host, port) = split(voter);
    let listeners = owner.node.list("listeners");
    let listener = listeners.iter().find(|listener| split(listener).1 == port)?;
    let is_direct = project.service_at(host)?.name == owner.service.name;
    let has_other = listeners.iter().any(|other| owner.is_controller_listener(other));
    (is_direct && has_other && !owner.is_controller_listener(listener))
        .then(|| format!("port {port} of {} is not that of its controller", owner.service.name))
}

/// Like [`problem`], for an address of ZooKeeper or of a dynamic quorum, which does not say whose it is.
fn problem_without_id(address: &str, caller: &Service, project: &Project<'_>) -> Option<String> {
    let (host, _) = split(address);
    if may_lead_anywhere(address, caller) {
        return None;
    }
    if is_loopback(host) {
        return Some(format!("in each container, {host} is that container"));
    }

    let Some(reached) = project.service_at(host) else {
        let may_be_elsewhere = host.contains(['.', ':']) || has_external_network(project);
        return (!may_be_elsewhere).then(|| format!("no service has the name {host}"));
    };
    let shares_network = networks(caller).iter().any(|network| networks(reached).contains(network));
    (!shares_network).then(|| format!("{} and {} share no network", caller.name, reached.name))
}

/// Returns whether something else than the project's networks decides where an address leads.
fn may_lead_anywhere(address: &str, caller: &Service) -> bool {
    let (host, _) = split(address);
    let mut hosts_file = caller.definition.get("extra_hosts").into_iter().map(Tree::canonical_text);
    let has_other_route = caller.definition.get("network_mode").is_some_and(|mode| mode.text() != Some("bridge"))
        || hosts_file.any(|entries| entries.contains(host));
    host.is_empty() || has_other_route || variables::unresolved(address).is_some()
}

fn is_loopback(host: &str) -> bool {
    matches!(host, "localhost" | "127.0.0.1" | "[::1]")
}

/// Returns whether a listener with this host gets no connection from the service's networks.
fn is_foreign(host: &str, service: &Service, project: &Project<'_>) -> bool {
    let is_own = service.hosts().contains(&host.to_lowercase());
    is_loopback(host) || (!is_own && project.service_at(host).is_some_and(|other| other.name != service.name))
}

fn networks(service: &Service) -> Vec<String> {
    let listed = service.definition.get("networks").map(Tree::as_mapping);
    let names = Vec::from_iter(listed.iter().flat_map(Tree::entries).map(|(name, _)| name.clone()));
    if names.is_empty() { vec!["default".into()] } else { names }
}

/// The containers of other projects can join such a network.
fn has_external_network(project: &Project<'_>) -> bool {
    let declared = project.document.as_ref().and_then(|document| document.get("networks"));
    declared
        .into_iter()
        .flat_map(Tree::entries)
        .any(|(_, network)| network.get("external").or(network.get("name")).is_some())
}

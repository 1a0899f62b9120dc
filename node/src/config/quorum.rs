//! Pure. Where a node finds the controllers, and where the others find its own (`QuorumConfig`).

use super::{Endpoint, invalid, is_wildcard};
use crate::NodeError;
use collections::SortedMap;
use controller::address::{host_and_port, is_loopback};
use metadata::config::{BrokerKey, Properties, broker_keys};
use protocol::ids::BrokerId;

const BOOTSTRAP_SERVERS: BrokerKey<Vec<String>> = broker_keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS;
const VOTERS: BrokerKey<Vec<String>> = broker_keys::CONTROLLER_QUORUM_VOTERS;

/// The controllers in a node's configuration. Each address is a `host:port`.
#[derive(Clone, Debug)]
pub(super) struct QuorumAddresses {
    /// `controller.quorum.voters`, or this controller if it knows of no other.
    pub voters: SortedMap<BrokerId, String>,
    pub bootstrap_servers: Vec<String>,
    /// The address of this node's first controller listener, if the configuration names a host for it.
    pub advertised_address: Option<String>,
    /// That listener's port with the default host; `None` unless the node is a controller.
    pub guessed_address: Option<String>,
}

/// A node's controller listeners.
pub(super) struct OwnListeners<'a> {
    /// The name of the host that runs the node.
    pub host_name: &'a str,
    /// Those in `listeners`, in the order of `controller.listener.names`.
    pub listeners: &'a [&'a Endpoint],
    /// All of `advertised.listeners`.
    pub advertised: &'a [Endpoint],
}

/// Returns whether an address is a `host:port` to which a node could connect.
pub(crate) fn is_reachable(address: &str) -> bool {
    let (host, port) = address.rsplit_once(':').unwrap_or_default();
    !is_wildcard(host.trim_matches(['[', ']'])) && !host.contains(['@', '/']) && port.parse::<u16>().is_ok()
}

impl OwnListeners<'_> {
    /// Returns whether `host:port` is one of the listeners, as far as that is certain without DNS.
    fn contains(&self, address: &str) -> bool {
        let Some((host, port)) = address.rsplit_once(':') else { return false };
        let host = host.trim_matches(['[', ']']);
        let is_localhost = |host: &str| host.eq_ignore_ascii_case("localhost") || host == "127.0.0.1";
        let is_this_host = is_localhost(host) || host.eq_ignore_ascii_case(self.host_name);
        let has_host = |own: &Endpoint| {
            own.host.eq_ignore_ascii_case(host)
                || (is_wildcard(&own.host) && is_this_host)
                || (is_localhost(&own.host) && is_localhost(host))
        };
        let advertised = self.listeners.iter().filter_map(|listener| self.advertised_as(listener));
        let mut endpoints = self.listeners.iter().copied().chain(advertised.filter(|it| !is_wildcard(&it.host)));
        endpoints.any(|own| port.parse() == Ok(own.port) && has_host(own))
    }

    fn advertised_as(&self, listener: &Endpoint) -> Option<&Endpoint> {
        self.advertised.iter().find(|advertised| advertised.name == listener.name)
    }
}

impl QuorumAddresses {
    pub(super) fn parse(properties: &Properties, id: BrokerId, own: &OwnListeners<'_>) -> Result<Self, NodeError> {
        // As in Kafka's clients, a listener's name before the host has no effect.
        let without_name = |server: &str| server.split_once("://").map_or(server, |(_, address)| address).to_owned();
        let bootstrap_servers: Vec<String> = properties.list(BOOTSTRAP_SERVERS).into_iter().map(without_name).collect();
        if let Some(server) = bootstrap_servers.iter().find(|server| !is_reachable(server)) {
            return Err(invalid(BOOTSTRAP_SERVERS.name(), &format!("has '{server}': write it as host:9093")));
        }
        let mut voters = parse_voters(properties)?;
        let other = bootstrap_servers.iter().find(|server| voters.get(&id) != Some(server) && !own.contains(server));
        match (own.listeners.first(), other) {
            (None, None) if voters.is_empty() => {
                return Err(invalid(BOOTSTRAP_SERVERS.name(), "is missing: write host:9093 for each controller"));
            }
            (Some(listener), None) if voters.is_empty() => {
                let host = if is_wildcard(&listener.host) { "localhost" } else { &listener.host };
                voters.insert(id, host_and_port(host, listener.port));
            }
            // The only voter elects itself, and would start a second cluster with the same id.
            (Some(_), Some(other)) if voters.keys().eq([&id]) => {
                let reason = format!(
                    "has {other}, although {VOTERS} lists only this controller: remove {VOTERS} for a dynamic quorum, \
                     or list all controllers in it"
                );
                return Err(invalid(BOOTSTRAP_SERVERS.name(), &reason));
            }
            _ => {}
        }
        let mut addresses = Self { voters, bootstrap_servers, advertised_address: None, guessed_address: None };
        if let Some(listener) = own.listeners.first() {
            let Endpoint { host, port, .. } = own.advertised_as(listener).unwrap_or(listener);
            addresses.advertised_address = (!is_wildcard(host)).then(|| host_and_port(host, port));
            addresses.guessed_address = Some(host_and_port(addresses.default_host(id, own), port));
        }
        Ok(addresses)
    }

    /// Returns the host that a listener without one advertises: `localhost`, unless another node may be on another
    /// host, where it would connect to itself.
    pub(super) fn default_host<'a>(&self, id: BrokerId, own: &OwnListeners<'a>) -> &'a str {
        let voters = self.voters.iter().filter(|(voter, _)| **voter != id).map(|(_, address)| address);
        let mut others =
            voters.chain(self.bootstrap_servers.iter().filter(|server| self.voters.get(&id) != Some(server)));
        if others.any(|address| !is_loopback(address)) { own.host_name } else { "localhost" }
    }
}

/// Parses `1@host:9093,..`.
fn parse_voters(properties: &Properties) -> Result<SortedMap<BrokerId, String>, NodeError> {
    let mut voters = SortedMap::new();
    for part in properties.list(VOTERS) {
        let bad = || invalid(VOTERS.name(), &format!("has '{part}': write it as 1@host:9093"));
        let (id, address) = part.split_once('@').ok_or_else(bad)?;
        let earlier = voters.insert(BrokerId(id.parse().map_err(|_| bad())?), address.to_string());
        if earlier.is_some_and(|earlier| earlier != address) {
            return Err(invalid(VOTERS.name(), &format!("has the id {id} twice: write each controller's own node.id")));
        }
    }
    Ok(voters)
}

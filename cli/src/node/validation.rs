//! Pure. Kafka's rules for the listeners, roles and voters of a node (`KafkaConfig.validateValues`). It opens no socket.

use super::{Endpoint, wrong};
use crate::output::Failure;
use metadata::config::Properties;
use protocol::ids::BrokerId;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

const ADVERTISED: &str = "advertised.listeners";
const CONTROLLER_NAMES: &str = "controller.listener.names";
const INTER_BROKER: &str = "inter.broker.listener.name";
const INTER_BROKER_PROTOCOL: &str = "security.inter.broker.protocol";
const PROTOCOL_MAP: &str = "listener.security.protocol.map";
const VOTERS: &str = "controller.quorum.voters";
/// Kafka's `SecurityProtocol`.
const PROTOCOLS: &[&str] = &["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

/// The parsed settings that must agree with each other.
pub(super) struct NodeSettings<'a> {
    pub(super) properties: &'a Properties,
    pub(super) id: BrokerId,
    pub(super) roles: &'a BTreeSet<&'a str>,
    pub(super) listeners: &'a [Endpoint],
    /// Empty where `advertised.listeners` is not set.
    pub(super) advertised: &'a [Endpoint],
    pub(super) controller_names: &'a BTreeSet<String>,
    pub(super) voters: &'a BTreeMap<BrokerId, String>,
}

impl NodeSettings<'_> {
    /// Returns the first rule that the settings violate, with what to write instead.
    pub(super) fn validate(&self) -> Result<(), Failure> {
        self.check_id()?;
        check_names_differ("listeners", self.listeners)?;
        check_names_differ(ADVERTISED, self.advertised)?;
        check_ports_differ(self.listeners)?;
        self.check_roles()?;
        self.check_voters()?;
        self.check_advertised()?;
        self.check_inter_broker()?;
        self.check_protocol_map()
    }

    fn given(&self, key: &str) -> Option<&str> {
        self.properties.get(key).map(|property| property.value.as_str())
    }

    fn is_for_controllers(&self, listener: &Endpoint) -> bool {
        self.controller_names.contains(&listener.name)
    }

    fn has_listener(&self, name: &str) -> bool {
        self.listeners.iter().any(|listener| listener.name == name)
    }

    fn check_id(&self) -> Result<(), Failure> {
        match self.given("broker.id") {
            Some(other) if other.parse::<i32>().ok() != Some(self.id.0) => {
                Err(wrong("broker.id", &format!("is {other}, and node.id is {}: delete one of them", self.id)))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn check_roles(&self) -> Result<(), Failure> {
        if self.controller_names.is_empty() {
            return Err(wrong(CONTROLLER_NAMES, "is missing: write controller.listener.names=CONTROLLER"));
        }
        for listener in self.listeners {
            let role = if self.is_for_controllers(listener) { "controller" } else { "broker" };
            if !self.roles.contains(role) {
                let name = &listener.name;
                let what = format!("has {name}, which is for a {role}: remove it, or add {role} to process.roles");
                return Err(wrong("listeners", &what));
            }
        }
        match self.controller_names.iter().find(|name| !self.has_listener(name)) {
            Some(name) if self.roles.contains("controller") => Err(wrong(
                CONTROLLER_NAMES,
                &format!("has {name}, which is not in 'listeners': add it there, or remove it"),
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// The format is that of `QuorumConfig.parseVoterConnections`. A controller checks by itself that it is a voter.
    fn check_voters(&self) -> Result<(), Failure> {
        if !self.roles.contains("controller") && self.voters.contains_key(&self.id) {
            let what =
                format!("is {}, which is in {VOTERS}: use another id, or add controller to process.roles", self.id);
            return Err(wrong("node.id", &what));
        }
        for (id, address) in self.voters {
            let (host, port) = address.rsplit_once(':').unwrap_or_default();
            if host.is_empty() || host == "0.0.0.0" || port.parse::<u16>().is_err() {
                let what =
                    format!("has '{id}@{address}': write it as {id}@host:9093, with a host that other nodes can reach");
                return Err(wrong(VOTERS, &what));
            }
        }
        Ok(())
    }

    fn check_advertised(&self) -> Result<(), Failure> {
        for endpoint in self.advertised {
            let Endpoint { name, host, port } = endpoint;
            // Kafka knows only 0.0.0.0; its IPv6 form is just as unreachable.
            if host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified()) {
                let what = format!(
                    "cannot use the nonroutable meta-address {host}: write {name}://HOST:{port} with a host that clients can reach"
                );
                return Err(wrong(ADVERTISED, &what));
            }
            if self.roles.contains("broker") && !self.is_for_controllers(endpoint) && !self.has_listener(name) {
                return Err(wrong(
                    ADVERTISED,
                    &format!("has {name}, which is not in 'listeners': add it there, or remove it"),
                ));
            }
        }
        for listener in self.listeners.iter().filter(|listener| !self.is_for_controllers(listener)) {
            let Endpoint { name, host, port } = listener;
            if host == "0.0.0.0" && self.given(ADVERTISED).is_none() {
                let what = format!(
                    "would advertise the nonroutable meta-address 0.0.0.0: set {ADVERTISED} to {name}://HOST:{port} \
                     with a host that clients can reach"
                );
                return Err(wrong("listeners", &what));
            }
        }
        Ok(())
    }

    fn check_inter_broker(&self) -> Result<(), Failure> {
        let named = self.given(INTER_BROKER).filter(|name| !name.is_empty());
        let protocol = self.given(INTER_BROKER_PROTOCOL);
        if named.is_some() && protocol.is_some() {
            return Err(wrong(INTER_BROKER, &format!("and {INTER_BROKER_PROTOCOL} are both set: delete one of them")));
        }
        let name = named.or(protocol).unwrap_or("PLAINTEXT").to_uppercase();
        if named.is_some() && self.controller_names.contains(&name) {
            return Err(wrong(
                INTER_BROKER,
                &format!("is {name}, which is in {CONTROLLER_NAMES}: name a broker's listener"),
            ));
        }
        if !self.roles.contains("broker") {
            return Ok(());
        }
        if !self.has_listener(&name) || self.controller_names.contains(&name) {
            let what = format!("has no {name} for traffic between brokers: set {INTER_BROKER} to one of its names");
            return Err(wrong("listeners", &what));
        }
        if self.given(ADVERTISED).is_some() && !self.advertised.iter().any(|endpoint| endpoint.name == name) {
            return Err(wrong(ADVERTISED, &format!("lacks the inter-broker listener: add {name}://HOST:PORT")));
        }
        Ok(())
    }

    /// Controller listeners need no entry where the map is not set (`KafkaConfig.effectiveListenerSecurityProtocolMap`).
    fn check_protocol_map(&self) -> Result<(), Failure> {
        let mut mapped = BTreeSet::new();
        for entry in self.properties.list(PROTOCOL_MAP) {
            let upper = entry.to_uppercase();
            let (name, protocol) = upper.split_once(':').unwrap_or_default();
            if !PROTOCOLS.contains(&protocol.trim()) {
                return Err(wrong(PROTOCOL_MAP, &format!("has '{entry}': write it as NAME:PLAINTEXT")));
            }
            mapped.insert(name.trim().to_owned());
        }
        let controller_names = self.controller_names.iter().map(|name| name.to_uppercase());
        if self.given(PROTOCOL_MAP).is_none() {
            mapped.extend(controller_names.clone());
        }
        let mut names = self.listeners.iter().map(|listener| listener.name.clone()).chain(controller_names);
        match names.find(|name| !mapped.contains(name)) {
            Some(name) => Err(wrong(PROTOCOL_MAP, &format!("has no protocol for {name}: add {name}:PLAINTEXT"))),
            None => Ok(()),
        }
    }
}

fn check_names_differ(key: &str, endpoints: &[Endpoint]) -> Result<(), Failure> {
    for endpoint in endpoints {
        if endpoints.iter().any(|other| other.name == endpoint.name && other != endpoint) {
            return Err(wrong(key, &format!("has {} twice: give each listener its own name", endpoint.name)));
        }
    }
    Ok(())
}

/// Port 0 may repeat, and an IPv4 and an IPv6 address may share a port (`AbstractKafkaConfig.listenerListToEndPoints`).
fn check_ports_differ(listeners: &[Endpoint]) -> Result<(), Failure> {
    let is_ipv4 = |listener: &Endpoint| listener.host.parse::<IpAddr>().ok().map(|address| address.is_ipv4());
    for (at, first) in listeners.iter().enumerate() {
        for second in &listeners[at + 1..] {
            let is_dual_stack = is_ipv4(first).zip(is_ipv4(second)).is_some_and(|(one, other)| one != other);
            if first.port != 0 && first.port == second.port && !is_dual_stack {
                return Err(wrong(
                    "listeners",
                    &format!("has port {} twice: give each listener its own port", first.port),
                ));
            }
        }
    }
    Ok(())
}

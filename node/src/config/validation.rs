//! Pure. Validates a node's listeners, roles and voters by Kafka's rules (`KafkaConfig.validateValues`).

use super::{Endpoint, invalid, is_reachable};
use crate::NodeError;
use collections::{SortedMap, SortedSet};
use metadata::config::{BrokerKey, Properties, broker_keys};
use protocol::ids::BrokerId;
use std::net::IpAddr;

const ADVERTISED: BrokerKey<Vec<String>> = broker_keys::ADVERTISED_LISTENERS;
const CONTROLLER_NAMES: BrokerKey<Vec<String>> = broker_keys::CONTROLLER_LISTENER_NAMES;
const INTER_BROKER: BrokerKey<String> = broker_keys::INTER_BROKER_LISTENER_NAME;
const INTER_BROKER_PROTOCOL: BrokerKey<String> = broker_keys::SECURITY_INTER_BROKER_PROTOCOL;
const PROTOCOL_MAP: BrokerKey<Vec<String>> = broker_keys::LISTENER_SECURITY_PROTOCOL_MAP;
const VOTERS: BrokerKey<Vec<String>> = broker_keys::CONTROLLER_QUORUM_VOTERS;
/// The values of Kafka's `SecurityProtocol`.
const PROTOCOLS: &[&str] = &["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

/// The parsed configs that must be consistent with each other.
pub(super) struct ParsedConfig<'a> {
    pub(super) properties: &'a Properties,
    pub(super) id: BrokerId,
    pub(super) roles: &'a SortedSet<&'a str>,
    pub(super) listeners: &'a [Endpoint],
    /// The entries of `advertised.listeners`; empty if it is not set.
    pub(super) advertised: &'a [Endpoint],
    pub(super) controller_names: &'a SortedSet<String>,
    pub(super) voters: &'a SortedMap<BrokerId, String>,
}

impl ParsedConfig<'_> {
    /// Returns an error for the first violated rule, with the correction in its message.
    pub(super) fn validate(&self) -> Result<(), NodeError> {
        self.check_id()?;
        check_unique_names("listeners", self.listeners)?;
        check_unique_names(ADVERTISED.name(), self.advertised)?;
        check_unique_ports(self.listeners)?;
        self.check_roles()?;
        self.check_voters()?;
        self.check_advertised()?;
        self.check_inter_broker()?;
        self.check_protocol_map()
    }

    fn explicit<T>(&self, key: BrokerKey<T>) -> Option<&str> {
        self.properties.explicit(key).map(|property| property.value.as_str())
    }

    fn is_controller_listener(&self, listener: &Endpoint) -> bool {
        self.controller_names.contains(&listener.name)
    }

    fn has_listener(&self, name: &str) -> bool {
        self.listeners.iter().any(|listener| listener.name == name)
    }

    fn check_id(&self) -> Result<(), NodeError> {
        match self.explicit(broker_keys::BROKER_ID) {
            Some(other) if other.parse::<i32>().ok() != Some(self.id.0) => {
                Err(invalid("broker.id", &format!("is {other}, and node.id is {}: delete one of them", self.id)))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn check_roles(&self) -> Result<(), NodeError> {
        if self.controller_names.is_empty() {
            return Err(invalid(CONTROLLER_NAMES.name(), "is missing: write controller.listener.names=CONTROLLER"));
        }
        for listener in self.listeners {
            let role = if self.is_controller_listener(listener) { "controller" } else { "broker" };
            if !self.roles.contains(role) {
                let name = &listener.name;
                let reason = format!("has {name}, which is for a {role}: remove it, or add {role} to process.roles");
                return Err(invalid("listeners", &reason));
            }
        }
        match self.controller_names.iter().find(|name| !self.has_listener(name)) {
            Some(name) if self.roles.contains("controller") => Err(invalid(
                CONTROLLER_NAMES.name(),
                &format!("has {name}, which is not in 'listeners': add it there, or remove it"),
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// Checks the format of `QuorumConfig.parseVoterConnections`. The controller itself checks that it is a voter.
    fn check_voters(&self) -> Result<(), NodeError> {
        if !self.roles.contains("controller") && self.voters.contains_key(&self.id) {
            let reason =
                format!("is {}, which is in {VOTERS}: use another id, or add controller to process.roles", self.id);
            return Err(invalid("node.id", &reason));
        }
        for (id, address) in self.voters {
            if !is_reachable(address) {
                let reason =
                    format!("has '{id}@{address}': write it as {id}@host:9093, with a host that other nodes can reach");
                return Err(invalid(VOTERS.name(), &reason));
            }
        }
        Ok(())
    }

    fn check_advertised(&self) -> Result<(), NodeError> {
        for endpoint in self.advertised {
            let Endpoint { name, host, port } = endpoint;
            // Kafka rejects only 0.0.0.0, but the IPv6 wildcard address is just as unreachable.
            if host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified()) {
                let reason = format!(
                    "cannot use the nonroutable meta-address {host}: write {name}://HOST:{port} with a host that clients can reach"
                );
                return Err(invalid(ADVERTISED.name(), &reason));
            }
            if self.roles.contains("broker") && !self.is_controller_listener(endpoint) && !self.has_listener(name) {
                return Err(invalid(
                    ADVERTISED.name(),
                    &format!("has {name}, which is not in 'listeners': add it there, or remove it"),
                ));
            }
        }
        for listener in self.listeners.iter().filter(|listener| !self.is_controller_listener(listener)) {
            let Endpoint { name, host, port } = listener;
            if host == "0.0.0.0" && self.explicit(ADVERTISED).is_none() {
                let reason = format!(
                    "would advertise the nonroutable meta-address 0.0.0.0: set {ADVERTISED} to {name}://HOST:{port} \
                     with a host that clients can reach"
                );
                return Err(invalid("listeners", &reason));
            }
        }
        Ok(())
    }

    fn check_inter_broker(&self) -> Result<(), NodeError> {
        let named = self.explicit(INTER_BROKER).filter(|name| !name.is_empty());
        let protocol = self.explicit(INTER_BROKER_PROTOCOL);
        if named.is_some() && protocol.is_some() {
            return Err(invalid(
                INTER_BROKER.name(),
                &format!("and {INTER_BROKER_PROTOCOL} are both set: delete one of them"),
            ));
        }
        let name = named.or(protocol).unwrap_or("PLAINTEXT").to_uppercase();
        if named.is_some() && self.controller_names.contains(&name) {
            return Err(invalid(
                INTER_BROKER.name(),
                &format!("is {name}, which is in {CONTROLLER_NAMES}: use a broker listener"),
            ));
        }
        if !self.roles.contains("broker") {
            return Ok(());
        }
        if !self.has_listener(&name) || self.controller_names.contains(&name) {
            let reason =
                format!("has no {name} for inter-broker traffic: set {INTER_BROKER} to one of the listener names");
            return Err(invalid("listeners", &reason));
        }
        if self.explicit(ADVERTISED).is_some() && !self.advertised.iter().any(|endpoint| endpoint.name == name) {
            return Err(invalid(
                ADVERTISED.name(),
                &format!("is missing the inter-broker listener: add {name}://HOST:PORT"),
            ));
        }
        Ok(())
    }

    /// Checks that each listener has a security protocol. Controller listeners need no entry if the map is not set and
    /// no listener has TLS or SASL (`KafkaConfig.effectiveListenerSecurityProtocolMap`).
    fn check_protocol_map(&self) -> Result<(), NodeError> {
        let mut mapped = SortedSet::new();
        for entry in self.properties.list(PROTOCOL_MAP) {
            let upper = entry.to_uppercase();
            let (name, protocol) = upper.split_once(':').unwrap_or_default();
            if !PROTOCOLS.contains(&protocol.trim()) {
                return Err(invalid(PROTOCOL_MAP.name(), &format!("has '{entry}': write it as NAME:PLAINTEXT")));
            }
            mapped.insert(name.trim().to_owned());
        }
        let controller_names = self.controller_names.iter().map(|name| name.to_uppercase());
        if self.explicit(PROTOCOL_MAP).is_none() && !PROTOCOLS[1..].iter().any(|name| self.has_listener(name)) {
            mapped.extend(controller_names.clone());
        }
        let mut names = self.listeners.iter().map(|listener| listener.name.clone()).chain(controller_names);
        match names.find(|name| !mapped.contains(name)) {
            Some(name) => {
                Err(invalid(PROTOCOL_MAP.name(), &format!("has no protocol for {name}: add {name}:PLAINTEXT")))
            }
            None => Ok(()),
        }
    }
}

fn check_unique_names(key: &str, endpoints: &[Endpoint]) -> Result<(), NodeError> {
    for endpoint in endpoints {
        if endpoints.iter().any(|other| other.name == endpoint.name && other != endpoint) {
            return Err(invalid(key, &format!("has {} twice: give each listener its own name", endpoint.name)));
        }
    }
    Ok(())
}

/// Rejects duplicate ports. Port 0 may repeat, and an IPv4 and an IPv6 address may share a port
/// (`AbstractKafkaConfig.listenerListToEndPoints`).
fn check_unique_ports(listeners: &[Endpoint]) -> Result<(), NodeError> {
    let is_ipv4 = |listener: &Endpoint| listener.host.parse::<IpAddr>().ok().map(|address| address.is_ipv4());
    for (at, first) in listeners.iter().enumerate() {
        for second in &listeners[at + 1..] {
            let is_dual_stack = is_ipv4(first).zip(is_ipv4(second)).is_some_and(|(one, other)| one != other);
            if first.port != 0 && first.port == second.port && !is_dual_stack {
                return Err(invalid(
                    "listeners",
                    &format!("has port {} twice: give each listener its own port", first.port),
                ));
            }
        }
    }
    Ok(())
}

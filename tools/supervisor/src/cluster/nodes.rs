//! Pure. The id, roles, rack and ports of each node.

use crate::{SupervisorError, ports::BLOCK_PORTS};
use scenario::{ClusterSpec, FIRST_CONTROLLER};
use serde::{Deserialize, Serialize};

/// The distance between the ports of two nodes, if they derive from a base port.
const NODE_PORT_DISTANCE: i32 = 1_000;
/// The distance from such a node's advertised ports to its listening ports behind the proxy.
const PROXY_PORT_OFFSET: u16 = 100;
/// The default base port gives the default HTTP port, 9644. A dedicated controller has the next one.
const HTTP_PORT_OFFSET: i32 = 552;

/// The value of `process.roles`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProcessRoles {
    /// A broker and a controller in one process.
    #[default]
    #[serde(rename = "broker,controller")]
    Combined,
    /// A broker only; the controllers are other nodes.
    #[serde(rename = "broker")]
    Broker,
    /// A dedicated controller.
    #[serde(rename = "controller")]
    Controller,
}

impl ProcessRoles {
    /// Returns the value as it is written in `process.roles`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Combined => "broker,controller",
            Self::Broker => "broker",
            Self::Controller => "controller",
        }
    }
}

/// One node of a local cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LocalNode {
    /// The value of `node.id`.
    pub id: i32,
    /// The value of `process.roles`.
    pub roles: ProcessRoles,
    /// The value of `broker.rack`.
    pub rack: Option<String>,
    /// The number of log directories, if there is more than one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_directories: Option<i32>,
    /// The port of the client listener; 0 for a dedicated controller.
    pub kafka_port: u16,
    /// The port of the inter-broker listener; 0 for a dedicated controller.
    pub replication_port: u16,
    /// The port of the controller listener; 0 for a node that is only a broker.
    pub controller_port: u16,
    /// The HTTP port for metrics and health checks.
    pub http_port: u16,
    /// The proxy's port on the external listener, if the cluster has one and the node is a broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_port: Option<u16>,
    /// The offset of the listening ports from the advertised ports, on which the proxy listens; 0 without a proxy.
    pub behind: u16,
}

impl LocalNode {
    /// Returns a node of `spec`, without ports.
    pub(super) fn of(spec: &ClusterSpec, id: i32) -> Self {
        let roles = match (id <= spec.brokers, spec.initial_voters().contains(&id)) {
            (true, true) => ProcessRoles::Combined,
            (true, false) => ProcessRoles::Broker,
            (false, _) => ProcessRoles::Controller,
        };
        let log_directories = Some(spec.log_directories).filter(|count| *count > 1 && id <= spec.brokers);
        Self { id, roles, rack: spec.rack_of(id).cloned(), log_directories, ..Self::default() }
    }

    /// The controller port is one above the client port of the same index, for dedicated and combined controllers.
    pub(super) fn at_base_port(self, base: u16, has_proxy: bool) -> Result<Self, SupervisorError> {
        let index = self.id - if self.is_broker() { 1 } else { FIRST_CONTROLLER };
        let client = i32::from(base) + NODE_PORT_DISTANCE * index;
        let http = client + HTTP_PORT_OFFSET + i32::from(!self.is_broker());
        match (u16::try_from(client), u16::try_from(http)) {
            (Ok(client @ 2..), Ok(http)) => Ok(self.at(client, http, if has_proxy { PROXY_PORT_OFFSET } else { 0 })),
            _ => Err(SupervisorError::invalid(
                "base-port",
                format!("node {} would need the ports {} to {http}: write another --base-port", self.id, client - 1),
            )),
        }
    }

    /// Takes the ports from the block that starts at `first`.
    pub(super) fn in_block(self, first: u16, has_proxy: bool) -> Self {
        self.at(first + 1, first + 3, if has_proxy { BLOCK_PORTS / 2 } else { 0 })
    }

    /// Returns the first port of the block of a node that has one.
    pub(crate) fn block(&self) -> u16 {
        self.http_port - self.http_port % BLOCK_PORTS
    }

    fn at(self, client_port: u16, http_port: u16, behind: u16) -> Self {
        let (kafka_port, replication_port) = if self.is_broker() { (client_port, client_port - 1) } else { (0, 0) };
        let controller_port = if self.is_controller() { client_port + 1 } else { 0 };
        Self { kafka_port, replication_port, controller_port, http_port, behind, ..self }
    }

    /// Returns whether the node has the broker role.
    pub fn is_broker(&self) -> bool {
        self.roles != ProcessRoles::Controller
    }

    /// Returns whether the node is a voter in the controller quorum.
    pub fn is_controller(&self) -> bool {
        self.roles != ProcessRoles::Broker
    }

    /// Returns the address for clients; `None` for a dedicated controller.
    pub fn address(&self) -> Option<String> {
        self.is_broker().then(|| format!("localhost:{}", self.kafka_port))
    }

    /// Returns the ports to which clients and other nodes connect.
    pub(crate) fn advertised_ports(&self) -> impl Iterator<Item = u16> + use<> {
        [self.kafka_port, self.replication_port, self.controller_port].into_iter().filter(|port| *port != 0)
    }

    /// Returns the ports that the node's process binds.
    pub(crate) fn listening_ports(&self) -> impl Iterator<Item = u16> + use<> {
        let behind = self.behind;
        self.advertised_ports().map(move |port| port + behind).chain(Some(self.http_port).filter(|port| *port != 0))
    }
}

//! Pure. The nodes of a scenario's cluster: their ids, addresses and server properties.

use super::spec::{ClusterSpec, GROUP_PROPERTIES, SECURED_LISTENER};
use metadata::config::{Properties, PropertyOrigin};
use node::{NodeConfig, NodeError};
use std::net::IpAddr;

/// The node id of the first dedicated controller.
pub const FIRST_CONTROLLER: i32 = 101;
/// The number of partitions of `__consumer_offsets`.
pub const OFFSETS_PARTITIONS: &str = "2";
/// The port of a broker's listener for clients.
pub const CLIENT_PORT: u16 = 9092;
const INTER_BROKER_PORT: u16 = 9091;
const CONTROLLER_PORT: u16 = 9093;

/// The keys that follow from the simulated hosts and disks, and that a scenario therefore cannot set.
const HOST_KEYS: [&str; 11] = [
    "advertised.listeners",
    "broker.id",
    "controller.listener.names",
    "controller.quorum.voters",
    "inter.broker.listener.name",
    "listeners",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "node.id",
    "process.roles",
];

/// The parts of a node's configuration that maintenance can change during a run.
pub struct NodeSetup {
    /// The ids of all controllers.
    pub voters: Vec<i32>,
    /// The directory of the metadata log, which only a voter uses.
    pub metadata_directory: String,
    /// The log directories, which only a broker uses.
    pub log_directories: Vec<String>,
}

/// Returns the address of a node's host.
pub fn node_address(id: i32) -> IpAddr {
    IpAddr::from([10, 0, (id / 100) as u8, (id % 100) as u8])
}

impl ClusterSpec {
    /// Returns the ids of the controllers at the start of a run.
    pub fn initial_voters(&self) -> Vec<i32> {
        if self.combined {
            (1..=self.controllers.min(self.brokers)).collect()
        } else {
            (FIRST_CONTROLLER..FIRST_CONTROLLER + self.controllers).collect()
        }
    }

    /// Returns a node's server properties, without those of its host. The scenario's properties override the
    /// simulator's defaults, and per-node properties override both.
    ///
    /// # Errors
    /// A value is invalid for its key.
    pub fn server_properties(&self, id: i32) -> Result<Properties, NodeError> {
        let replicas = self.brokers.min(3).to_string();
        let min_isr = if self.brokers < 3 { "1" } else { "2" };
        let defaults = [
            // Replicate the internal topics like the other topics.
            ("offsets.topic.num.partitions", OFFSETS_PARTITIONS),
            ("offsets.topic.replication.factor", replicas.as_str()),
            ("transaction.state.log.num.partitions", "2"),
            ("transaction.state.log.replication.factor", replicas.as_str()),
            ("transaction.state.log.min.isr", min_isr),
            // Use small segments, so that log compaction starts early in a run.
            ("offsets.topic.segment.bytes", "4096"),
            ("transaction.state.log.segment.bytes", "4096"),
            ("log.cleaner.backoff.ms", "700"),
            ("log.cleaner.min.cleanable.ratio", "0.1"),
            ("broker.session.timeout.ms", "3000"),
            ("broker.heartbeat.interval.ms", "500"),
            ("replica.lag.time.max.ms", "2000"),
            ("log.segment.bytes", "65536"),
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,REPLICATION:PLAINTEXT,CONTROLLER:PLAINTEXT"),
        ];
        let mut properties = Properties::new();
        let of_node = self.node_properties.get(&id.to_string()).into_iter().flatten();
        let given = self.properties.iter().chain(of_node).map(|(name, value)| (name.as_str(), value.as_str()));
        let security = self.security_properties();
        let security = security.iter().map(|(name, value)| (*name, value.as_str()));
        for (name, value) in defaults.into_iter().chain(GROUP_PROPERTIES).chain(security).chain(given) {
            properties.set(name, value, PropertyOrigin::File)?;
        }
        Ok(properties)
    }

    /// Adds a node's roles, listeners and directories to its [`Self::server_properties`], and parses them as a server
    /// does.
    ///
    /// # Errors
    /// A server would not start with these properties.
    pub fn node_config(&self, id: i32, mut properties: Properties, setup: &NodeSetup) -> Result<NodeConfig, NodeError> {
        let mut set = |name, value: &str| properties.set(name, value, PropertyOrigin::File);
        let host = node_address(id);
        let mut roles = Vec::new();
        let mut listeners = Vec::new();
        if id <= self.brokers {
            let for_clients = if self.secured { SECURED_LISTENER } else { "PLAINTEXT" };
            roles.push("broker");
            listeners.push(format!("{for_clients}://{host}:{CLIENT_PORT},REPLICATION://{host}:{INTER_BROKER_PORT}"));
            set("log.dirs", &setup.log_directories.join(","))?;
        } else {
            set("log.dirs", &setup.metadata_directory)?;
        }
        if setup.voters.contains(&id) {
            roles.push("controller");
            listeners.push(format!("CONTROLLER://{host}:{CONTROLLER_PORT}"));
            set("metadata.log.dir", &setup.metadata_directory)?;
        }
        let voters = setup.voters.iter().map(|id| format!("{id}@{}:{CONTROLLER_PORT}", node_address(*id)));
        set("controller.quorum.voters", &voters.collect::<Vec<_>>().join(","))?;
        set("node.id", &id.to_string())?;
        set("process.roles", &roles.join(","))?;
        set("listeners", &listeners.join(","))?;
        set("controller.listener.names", "CONTROLLER")?;
        set("inter.broker.listener.name", "REPLICATION")?;
        NodeConfig::parse(properties, &host.to_string())
    }

    /// Checks that every node can start with its properties.
    pub(crate) fn check_nodes(&self) -> Result<(), String> {
        if self.brokers < 1 || self.controllers < 1 {
            return Err("a cluster needs a broker and a controller: write at least 1 for both in [cluster]".into());
        }
        let names = self.property_names();
        if let Some(key) = HOST_KEYS.iter().find(|key| names.contains(**key)) {
            return Err(format!("the simulator sets {key} for each node: remove it from the properties"));
        }
        let setup = NodeSetup {
            voters: self.initial_voters(),
            metadata_directory: "metadata".into(),
            log_directories: vec!["logs".into()],
        };
        for id in (1..=self.brokers).chain(self.initial_voters()) {
            let config = self.server_properties(id).and_then(|properties| self.node_config(id, properties, &setup));
            config.map_err(|error| format!("node {id}: {error}"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::scenario::Scenario;

    #[test]
    fn parse_rejects_properties_with_which_node_cannot_start() {
        for (property, expected) in [
            ("properties.'log.dirs' = '/data'", "the simulator sets log.dirs"),
            ("node_properties.2.'listener.security.protocol.map' = 'SSL:SSL'", "node 2: listener.security"),
            ("controllers = 0", "needs a broker and a controller"),
        ] {
            let text = format!("title = 't'\nlasts = '1s'\ntopic = [{{ name = 'a' }}]\ncluster.{property}");
            let failure = Scenario::parse(&text).unwrap_err();
            assert!(failure.contains(expected), "{failure}");
        }
    }
}

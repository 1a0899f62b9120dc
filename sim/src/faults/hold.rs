//! Requests of one API, or their answers, take long on one node, and all else goes on: the races that Kafka knows need one
//! answer that is late, not a link that is.
//!
//! Requests are held where they leave, answers where they arrive. Either may come after what was asked later on the same
//! connection; whoever asked may have given up.

use super::{BeginResult, EndResult, Fault, FaultKind, FaultTarget};
use crate::{event::Impairment, recording::FIRST_CLIENT, world::SimCluster};
use protocol::api::{self, ApiKey};
use runtime::hold::HoldPoint;

/// The APIs by which brokers speak to controllers and to each other: what the swarm holds back.
pub const APIS: [&str; 4] = ["AlterPartition", "Fetch", "BrokerHeartbeat", "MetadataFetch"];

/// The other APIs by which brokers and controllers speak to each other.
pub const OTHER_APIS: [&str; 8] = [
    "AllocateProducerIds",
    "AssignReplicasToDirs",
    "BrokerProbe",
    "BrokerRegistration",
    "Envelope",
    "OffsetForLeaderEpoch",
    "ProducerSnapshot",
    "Raft",
];

/// Requests are held back.
pub const REQUESTS: FaultKind = FaultKind {
    name: "hold-requests",
    description: "requests of one API leave a node or client late; the strength is the delay in milliseconds",
    create: |target| Box::new(Hold { target, at: HoldPoint::Outbound }),
    strength: Some((50, 3_000)),
    max_duration_ms: 10_000,
};

/// Answers are held back.
pub const RESPONSES: FaultKind = FaultKind {
    name: "hold-answers",
    description: "responses of one API reach a node or client late; the strength is the delay in milliseconds",
    create: |target| Box::new(Hold { target, at: HoldPoint::Inbound }),
    strength: Some((50, 3_000)),
    max_duration_ms: 10_000,
};

/// The key of the API with this name.
pub fn key(name: &str) -> Option<ApiKey> {
    api::API_TABLE.iter().find(|api| api.name == name).map(|api| api.key)
}

fn name(key: ApiKey) -> &'static str {
    api::find(key).map_or("unknown", |api| api.name)
}

struct Hold {
    target: FaultTarget,
    at: HoldPoint,
}

impl Hold {
    fn api(&self) -> ApiKey {
        self.target.api.expect("the scenario was checked")
    }
}

impl Fault for Hold {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let (api, delay_ms) = (self.api(), self.target.strength.unwrap_or(1_000));
        cluster.hold(self.target.node, self.at, api, Some(delay_ms));
        let direction = match self.at {
            HoldPoint::Outbound => "requests",
            HoldPoint::Inbound => "answers",
        };
        let node = match self.target.client(cluster) {
            Some(client) => format!("client {}", client - FIRST_CLIENT),
            None => self.target.node.to_string(),
        };
        BeginResult::Injected(format!("hold {} {direction} of {node} for {delay_ms} ms", name(api)))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.hold(self.target.node, self.at, self.api(), None);
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.target.node])
    }
}

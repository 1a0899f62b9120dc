//! Delays the requests or the responses of one API on one node, while all other traffic flows. Kafka's known race
//! conditions need one late response, not a slow link.
//!
//! Requests are delayed at the sender and responses at the receiver. Either may be overtaken by later messages on the
//! same connection, and the requester may have timed out by then. A late request instead outlives its
//! connection: the sender sees the connection close and retries, and the original arrives afterwards (KAFKA-17754).
//! It also arrives if its sender has crashed meanwhile.

use super::{BeginResult, EndResult, Fault, FaultKind, FaultTarget};
use crate::world::Strength;
use crate::{
    event::{FIRST_CLIENT, Impairment},
    world::SimCluster,
};
use protocol::api::{self, ApiKey};
use runtime::hold::HoldPoint;

/// The APIs between nodes that the swarm delays most often. It draws all others from a table of their senders.
pub const APIS: [&str; 4] = ["AlterPartition", "Fetch", "BrokerHeartbeat", "MetadataFetch"];

/// The `hold-requests` fault, which delays outgoing requests.
pub const REQUESTS: FaultKind = FaultKind {
    name: "hold-requests",
    create: |target| Box::new(Hold { target, at: HoldPoint::Outbound }),
    strength: Some((50, 3_000)),
    max_duration_ms: 10_000,
};

/// The `hold-answers` fault, which delays incoming responses.
pub const RESPONSES: FaultKind = FaultKind {
    name: "hold-answers",
    create: |target| Box::new(Hold { target, at: HoldPoint::Inbound }),
    strength: Some((50, 3_000)),
    max_duration_ms: 10_000,
};

/// The `late-requests` fault, which delivers requests after their connection was closed.
pub const LATE: FaultKind = FaultKind {
    name: "late-requests",
    create: |target| Box::new(Hold { target, at: HoldPoint::Abandoned }),
    strength: Some((100, 8_000)),
    max_duration_ms: 20_000,
};

fn name(key: ApiKey) -> &'static str {
    api::find(key).map_or("unknown", |api| api.name)
}

struct Hold {
    target: FaultTarget,
    at: HoldPoint,
}

impl Hold {
    fn api(&self) -> ApiKey {
        self.target.api.expect("scenario validation requires an API for this fault")
    }
}

impl Fault for Hold {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let (api, delay_ms) = (self.api(), self.target.magnitude());
        cluster.hold(self.target.node, self.at, api, Strength::Add(delay_ms));
        let direction = match self.at {
            HoldPoint::Outbound => "requests",
            HoldPoint::Inbound => "answers",
            HoldPoint::Abandoned => "requests on closed connections",
        };
        let node = match self.target.client(cluster) {
            Some(client) => format!("client {}", client - FIRST_CLIENT),
            None => self.target.node.to_string(),
        };
        Ok(format!("hold {} {direction} of {node} for {delay_ms} ms", name(api)))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        cluster.hold(self.target.node, self.at, self.api(), Strength::Remove(self.target.magnitude()));
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.target.node])
    }
}

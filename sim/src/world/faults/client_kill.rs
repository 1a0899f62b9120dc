//! Client host crash. Brokers get no notification and detect the dead connections only by their own timeouts. Later a
//! new process, with a new producer id or member id, restarts the same workload.

use super::{BeginResult, EndResult, Fault, FaultKind, FaultTarget};
use crate::{
    event::{FIRST_CLIENT, Impairment},
    world::SimCluster,
};

/// The `client-kill` fault. `pick` selects the client unless the target is a client.
pub const KIND: FaultKind = FaultKind {
    name: "client-kill",
    create: |target| Box::new(ClientKill { target, client: None }),
    strength: Some((1, 1 << 20)),
    max_duration_ms: 10_000,
};

struct ClientKill {
    target: FaultTarget,
    client: Option<i32>,
}

impl Fault for ClientKill {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        self.client = cluster.kill_client(self.target.client(cluster), self.target.magnitude());
        match self.client {
            Some(client) => Ok(format!("client {} crashes", client - FIRST_CLIENT)),
            None => Err("no client is running"),
        }
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        self.client.take().into_iter().for_each(|client| cluster.restart_client(client));
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(self.client.into_iter().collect())
    }
}

//! A client that stops for good. No process takes its place, so the cluster and the other clients must go on without
//! it: its member is removed from the group, and its transaction is aborted.

use super::{BeginResult, EndResult, Fault, FaultKind, FaultTarget};
use crate::{
    event::{FIRST_CLIENT, Impairment},
    world::SimCluster,
};
use runtime::simulation::CrashKind;

/// The `client-loss` fault, which leaves the client's connections half-open. `pick` selects the client unless the
/// target is a client.
pub const LOSS: FaultKind = FaultKind {
    name: "client-loss",
    create: |target| Box::new(ClientLoss { target, how: CrashKind::Power, client: None }),
    strength: Some((1, 1 << 20)),
    max_duration_ms: 0,
};

/// The `client-exit` fault, in which the client's kernel closes its connections.
pub const EXIT: FaultKind = FaultKind {
    name: "client-exit",
    create: |target| Box::new(ClientLoss { target, how: CrashKind::Process, client: None }),
    ..LOSS
};

struct ClientLoss {
    target: FaultTarget,
    how: CrashKind,
    client: Option<i32>,
}

impl Fault for ClientLoss {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let client = cluster.lose_client(self.target.client(cluster), self.target.magnitude(), self.how)?;
        self.client = Some(client);
        Ok(format!("client {} stops for good", client - FIRST_CLIENT))
    }

    fn end(&mut self, _cluster: &mut SimCluster) -> EndResult {
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(self.client.into_iter().collect())
    }
}

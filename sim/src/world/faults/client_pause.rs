//! Client process pause. The client later resumes with stale state, and is a zombie if other clients took over its
//! work.

use super::{BeginResult, EndResult, Fault, FaultKind, FaultTarget};
use crate::{event::Impairment, world::SimCluster};

/// The `client-pause` fault. `pick` selects the client unless the target is a client.
pub const KIND: FaultKind = FaultKind {
    name: "client-pause",
    create: |target| Box::new(ClientPause { target, client: None }),
    strength: Some((1, 1 << 20)),
    max_duration_ms: 15_000,
};

struct ClientPause {
    target: FaultTarget,
    client: Option<i32>,
}

impl Fault for ClientPause {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        self.client = cluster.pause_client(self.target.client(cluster), self.target.magnitude());
        match self.client {
            Some(client) => Ok(format!("pause client {}", client - crate::event::FIRST_CLIENT)),
            None => Err("no client is running"),
        }
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        self.client.take().into_iter().for_each(|client| cluster.resume_client(client));
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(self.client.into_iter().collect())
    }
}

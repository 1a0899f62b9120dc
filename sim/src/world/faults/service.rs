//! Any fault of a user's service. The service's proxy and process supervisor carry it out.

use super::{BeginResult, EndResult, Fault};
use crate::{
    event::{FIRST_CLIENT, Impairment},
    external::StartedFault,
    world::SimCluster,
};

/// The fault of one step for which [`scenario::Scenario::strikes_service`] holds.
pub struct ServiceFault {
    step: usize,
    started: Option<StartedFault>,
}

impl ServiceFault {
    /// Creates the fault of the step with this index.
    pub fn new(step: usize) -> Self {
        Self { step, started: None }
    }
}

impl Fault for ServiceFault {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let started = cluster.external.as_ref().ok_or("there is no service")?.begin_fault(self.step)?;
        Ok(self.started.insert(started).description.clone())
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        if let Some((service, started)) = cluster.external.as_ref().zip(self.started.take()) {
            service.end_fault(&started);
        }
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(self.started.iter().filter_map(|started| Some(FIRST_CLIENT + started.client?)).collect())
    }
}

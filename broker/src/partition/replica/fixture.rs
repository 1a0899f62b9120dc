//! Access to a replica for tests.

use super::status::ReplicaStatus;
use super::{Partition, Replica};
use crate::partition::purgatory::Purgatory;
use runtime::sync::LockGuard;
use storage::Log;

impl Partition {
    #[track_caller]
    pub(crate) fn locked(&self) -> LockGuard<'_, Replica> {
        self.lock().expect("the test's disk has not timed out")
    }

    #[track_caller]
    pub(crate) fn status(&self) -> ReplicaStatus {
        self.locked().status()
    }
}

impl Replica {
    pub(in crate::partition) fn log_mut(&mut self) -> &mut Log {
        &mut self.log
    }

    pub(in crate::partition) fn purgatory(&self) -> &Purgatory {
        &self.purgatory
    }
}

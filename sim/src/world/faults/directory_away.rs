//! A broker runs without one of its disks, which later returns with all its data.
//!
//! The fault kills a running broker and starts it without the disk. A broker that another fault has stopped starts
//! without it when that fault ends. At the end the broker is shut down cleanly and restarted with all its disks. It may
//! then find two logs of a partition.

use super::{BeginResult, EndResult, Fault, FaultKind, FaultTarget};
use crate::{
    event::Impairment,
    world::{Absence, SimCluster},
};

/// The log directory that `pick` selects cannot be read.
pub const UNREADABLE: FaultKind = FaultKind {
    name: "directory-unreadable",
    create: |target| Box::new(DirectoryAway { target, absence: Absence::Unreadable, has_returned: false }),
    strength: Some((1, 1 << 40)),
    max_duration_ms: 12_000,
};

/// The log directory that `pick` selects is not in `log.dirs`.
pub const LEFT_OUT: FaultKind = FaultKind {
    name: "directory-left-out",
    create: |target| Box::new(DirectoryAway { target, absence: Absence::LeftOut, has_returned: false }),
    strength: Some((1, 1 << 40)),
    max_duration_ms: 12_000,
};

struct DirectoryAway {
    target: FaultTarget,
    absence: Absence,
    has_returned: bool,
}

impl Fault for DirectoryAway {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        let node = self.target.node;
        cluster.take_directory_away(node, self.target.magnitude(), self.absence)?;
        if cluster.is_up(node) {
            cluster.crash(node, false);
            cluster.start(node);
        }
        Ok(format!("{node} starts without one of its log directories"))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        let node = self.target.node;
        if !std::mem::replace(&mut self.has_returned, true) {
            cluster.return_directory(node);
            // A broker that is down or stopping belongs to another fault.
            return if cluster.stop(node) { EndResult::Pending } else { EndResult::Done };
        }
        if cluster.is_stopping(node) {
            return EndResult::Pending;
        }
        if !cluster.is_up(node) {
            cluster.crash(node, false);
            cluster.start(node);
        }
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.target.node])
    }
}

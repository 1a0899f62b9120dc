//! Data corruption in a closed segment, caused by a flipped bit or a misdirected write. The corruption is silent: the
//! next read must detect it.
//!
//! For the durability guarantee the replica counts as lost until it has been re-replicated.

use super::{BeginResult, EndResult, Fault, FaultKind, FaultTarget};
use crate::{event::Impairment, world::SimCluster};

/// Flips one bit of a closed segment.
pub const BIT_FLIP: FaultKind = FaultKind {
    name: "bit-flip",
    create: |target| Box::new(Corruption { target, corrupt: SimCluster::flip_bit }),
    strength: Some((1, 1 << 40)),
    max_duration_ms: 1_000,
};

/// Flips one bit of a batch header field that the CRC does not cover.
pub const HEADER_FLIP: FaultKind = FaultKind {
    name: "header-flip",
    create: |target| Box::new(Corruption { target, corrupt: SimCluster::flip_header_bit }),
    strength: Some((1, 1 << 40)),
    max_duration_ms: 1_000,
};

/// Overwrites one sector with the contents of another.
pub const MISDIRECTED_WRITE: FaultKind = FaultKind {
    name: "misdirected-write",
    create: |target| Box::new(Corruption { target, corrupt: SimCluster::misdirect_write }),
    strength: Some((1, 1 << 40)),
    max_duration_ms: 1_000,
};

struct Corruption {
    target: FaultTarget,
    /// Corrupts data on a node, at a location that the number selects, and returns a description.
    corrupt: fn(&mut SimCluster, i32, u64) -> Result<String, &'static str>,
}

impl Fault for Corruption {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        (self.corrupt)(cluster, self.target.node, self.target.magnitude())
    }

    fn end(&mut self, _cluster: &mut SimCluster) -> EndResult {
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.target.node])
    }
}

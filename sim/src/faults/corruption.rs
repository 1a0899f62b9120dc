//! What lies in a closed segment changes, as by a cosmic ray or by a disk that wrote somewhere else than it was told. Nobody is
//! told: whoever reads there next must notice.
//!
//! Within the fault budget only: the replica counts as lost until it was copied anew.

use super::{BeginResult, EndResult, Fault, FaultKind, FaultTarget};
use crate::{event::Impairment, world::SimCluster};

/// One bit.
pub const BIT_FLIP: FaultKind = FaultKind {
    name: "bit-flip",
    description: "one bit of a closed segment flips on the disk; the strength picks which",
    create: |target| Box::new(Corruption { target, corrupt: SimCluster::flip_bit }),
    strength: Some((1, 1 << 40)),
    max_duration_ms: 1_000,
};

/// One bit that no checksum covers.
pub const HEADER_FLIP: FaultKind = FaultKind {
    name: "header-flip",
    description: "one bit of a batch's offset, length, leader epoch or version flips in a closed segment; the strength picks which",
    create: |target| Box::new(Corruption { target, corrupt: SimCluster::flip_header_bit }),
    strength: Some((1, 1 << 40)),
    max_duration_ms: 1_000,
};

/// A sector.
pub const MISDIRECTED_WRITE: FaultKind = FaultKind {
    name: "misdirected-write",
    description: "a sector of a closed segment is overwritten with another one's bytes; the strength picks which",
    create: |target| Box::new(Corruption { target, corrupt: SimCluster::misdirect_write }),
    strength: Some((1, 1 << 40)),
    max_duration_ms: 1_000,
};

struct Corruption {
    target: FaultTarget,
    /// Damages something on a node, chosen by a number, and tells what.
    corrupt: fn(&mut SimCluster, i32, u64) -> Result<String, &'static str>,
}

impl Fault for Corruption {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        match (self.corrupt)(cluster, self.target.node, self.target.strength.unwrap_or(1)) {
            Ok(description) => BeginResult::Injected(description),
            Err(reason) => BeginResult::Skipped(reason),
        }
    }

    fn end(&mut self, _cluster: &mut SimCluster) -> EndResult {
        EndResult::Done
    }

    fn impairs(&self, _cluster: &SimCluster) -> Impairment {
        Impairment::Nodes(vec![self.target.node])
    }
}

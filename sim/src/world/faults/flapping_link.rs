//! Flapping link: the link between two nodes repeatedly goes down and comes back up.

use super::{BeginResult, EndResult, Fault, FaultKind, FaultTarget};
use crate::{event::Impairment, world::SimCluster};

/// The number of state changes after the link first goes down.
const TOGGLES: u32 = 15;

/// The `flapping-link` fault. Each call to `end` toggles the link until no changes are left.
pub const KIND: FaultKind = FaultKind {
    name: "flapping-link",
    create: |target| Box::new(FlappingLink { target, is_cut: false, toggles_left: TOGGLES }),
    strength: None,
    max_duration_ms: 2_000,
};

struct FlappingLink {
    target: FaultTarget,
    is_cut: bool,
    toggles_left: u32,
}

impl FlappingLink {
    fn toggle(&mut self, cluster: &mut SimCluster) {
        let (a, b) = (self.target.node, cluster.peer(self.target));
        for (from, to) in [(a, b), (b, a)] {
            if self.is_cut { cluster.unblock(from, to) } else { cluster.block(from, to) }
        }
        self.is_cut = !self.is_cut;
    }
}

impl Fault for FlappingLink {
    fn begin(&mut self, cluster: &mut SimCluster) -> BeginResult {
        self.target.other = Some(cluster.peer(self.target));
        self.toggle(cluster);
        Ok(format!("the link between {} and {} flaps", self.target.node, cluster.peer(self.target)))
    }

    fn end(&mut self, cluster: &mut SimCluster) -> EndResult {
        if self.toggles_left > 0 {
            self.toggles_left -= 1;
            self.toggle(cluster);
        }
        if self.toggles_left > 0 || self.is_cut { EndResult::Pending } else { EndResult::Done }
    }

    fn impairs(&self, cluster: &SimCluster) -> Impairment {
        Impairment::Link(self.target.node, cluster.peer(self.target))
    }
}

//! Which kinds of messages are held back on which nodes, and for how long.

use super::{NodeId, context::sim};
use crate::hold::HoldPoint;
use std::time::Duration;

/// Holds messages of a kind back on a node, each for this long; without a time, no longer. What is held already waits its
/// time out.
///
/// # Panics
/// Outside a simulation.
pub fn hold(node: NodeId, at: HoldPoint, kind: i16, delay: Option<Duration>) {
    sim(|sim| {
        let mut holds = sim.holds.borrow_mut();
        match delay {
            Some(delay) => holds.insert((node, at, kind), delay),
            None => holds.remove(&(node, at, kind)),
        };
    });
}

pub(crate) fn injected_delay(node: NodeId, at: HoldPoint, kind: i16) -> Option<Duration> {
    sim(|sim| sim.holds.borrow().get(&(node, at, kind)).copied())
}

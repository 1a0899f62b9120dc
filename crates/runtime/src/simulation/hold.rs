//! Injected message delays, by node, direction and kind of message.

use super::{NodeId, context::sim};
use crate::hold::HoldPoint;
use std::time::Duration;

/// Delays each message of one kind on a node by `delay`; `None` removes the delay. Messages that are already delayed
/// are not released early.
///
/// # Panics
/// Panics outside a simulation.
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

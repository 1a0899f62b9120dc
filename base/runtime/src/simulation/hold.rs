//! Injected message delays, by node, direction and kind of message.

use super::{NodeId, context::sim};
use crate::hold::HoldPoint;
use collections::SortedMap;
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

/// How many messages of one kind a run has had.
#[derive(Clone, Copy, Debug, Default)]
pub struct MessageCounts {
    /// The messages that reached [`HoldPoint::Outbound`].
    pub sent: u64,
    /// The messages that met a delay, at any point.
    pub held: u64,
}

/// Returns the counts for each kind of message so far.
///
/// # Panics
/// Panics outside a simulation.
pub fn message_counts() -> SortedMap<i16, MessageCounts> {
    sim(|sim| sim.messages.borrow().clone())
}

pub(crate) fn injected_delay(node: NodeId, at: HoldPoint, kind: i16) -> Option<Duration> {
    sim(|sim| {
        let delay = sim.holds.borrow().get(&(node, at, kind)).copied();
        if at == HoldPoint::Outbound || delay.is_some() {
            let mut messages = sim.messages.borrow_mut();
            let counts = messages.entry(kind).or_default();
            counts.sent += u64::from(at == HoldPoint::Outbound);
            counts.held += u64::from(delay.is_some());
        }
        delay
    })
}

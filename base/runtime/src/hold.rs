//! Fault injection that delays outbound or inbound messages of one kind. It has an effect only in a simulation.
//!
//! Protocol code identifies the kind of a message by a number, such as its API key, and looks up the delay here.

use std::time::Duration;

/// The point at which a message is delayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HoldPoint {
    /// Before the node sends the message.
    Outbound,
    /// After the node receives the message.
    Inbound,
    /// On a connection that the sender has given up, so that the message arrives after its retry.
    Abandoned,
}

/// Returns the injected delay for a message on the current node. Outside a simulation, returns `None` without calling
/// `kind`.
pub fn injected_delay(at: HoldPoint, kind: impl FnOnce() -> Option<i16>) -> Option<Duration> {
    #[cfg(feature = "simulation")]
    if let Some(process) = crate::simulation::current_process() {
        return crate::simulation::injected_delay(process.node, at, kind()?);
    }
    let _ = (at, kind);
    None
}

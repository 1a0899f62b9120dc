//! Typed events for the simulation trace, the invariant checkers and the timelines.
//!
//! Each crate emits its own [`Event`] types and does not depend on any subscriber. In a simulation, every event is
//! added to the trace hash and then passed to the run's subscribers. Otherwise it is passed to the process's
//! subscribers; if there are none, [`emit`] costs one atomic load. The `instrumentation` crate defines the events and
//! the coverage points; this module re-exports them, and adds the time and origin of each event.

use std::{
    fmt,
    sync::{
        PoisonError, RwLock,
        atomic::{AtomicU64, Ordering},
    },
};

#[cfg(feature = "simulation")]
pub use crate::simulation::objects::ObjectEvent;
#[cfg(feature = "simulation")]
pub use instrumentation::sites::{Site, SiteKind, sites};
pub use instrumentation::{Digest, Event, emit, is_observed};
#[cfg(feature = "simulation")]
pub(crate) use instrumentation::{fold, name_hash};

/// Returns whether the caller runs in a simulation. It guards the events that only the simulator needs, and that would cost a
/// real node too much.
#[inline]
pub fn is_simulated() -> bool {
    #[cfg(feature = "simulation")]
    return crate::simulation::current_process().is_some();
    #[cfg(not(feature = "simulation"))]
    false
}

/// Returns whether the caller runs in a simulation that inspects its nodes, as the self-test does. It guards the work for
/// [`show`], and must not change what the caller does otherwise.
#[inline]
pub fn is_inspected() -> bool {
    #[cfg(feature = "simulation")]
    return crate::simulation::is_inspected();
    #[cfg(not(feature = "simulation"))]
    false
}

/// Shows something to the subscribers of a simulation, so that they can inspect the node at this instant. Unlike [`emit`], it
/// leaves the trace and its hash as they are. The closure runs only if the node [is inspected](is_inspected).
#[inline]
pub fn show<E: Event>(event: impl FnOnce() -> E) {
    #[cfg(feature = "simulation")]
    if is_inspected() {
        crate::simulation::show(&event());
    }
    #[cfg(not(feature = "simulation"))]
    drop(event);
}

/// The id of a simulated node. Node 0 is the harness or, outside a simulation, this process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u32);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The time and origin of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventEnvelope {
    /// The global virtual time in nanoseconds since the start of the run, unaffected by clock skew. Outside a
    /// simulation, nanoseconds since the start of the process.
    pub at: u64,
    /// The node that emitted the event.
    pub node: NodeId,
    /// The node's incarnation, counted from one; the harness has incarnation zero.
    pub incarnation: u32,
    /// The event's zero-based index in the run, network events included.
    pub ordinal: u64,
}

/// A process-wide subscriber to events emitted outside a simulation.
pub type ProcessSubscriber = Box<dyn Fn(&EventEnvelope, &dyn Event) + Send + Sync>;

static SUBSCRIBERS: RwLock<Vec<ProcessSubscriber>> = RwLock::new(Vec::new());
static ORDINAL: AtomicU64 = AtomicU64::new(0);

/// Adds a subscriber for the lifetime of the process. It runs on the emitting task's thread, and must neither block nor
/// subscribe. It receives no events from simulations.
pub fn subscribe_process(subscriber: ProcessSubscriber) {
    SUBSCRIBERS.write().unwrap_or_else(PoisonError::into_inner).push(subscriber);
    instrumentation::set_process_sink(notify_subscribers);
}

fn notify_subscribers(event: &dyn Event) {
    let at = crate::time::now().as_nanos();
    let ordinal = ORDINAL.fetch_add(1, Ordering::Relaxed);
    let envelope = EventEnvelope { at, node: NodeId(0), incarnation: 0, ordinal };
    let subscribers = SUBSCRIBERS.read().unwrap_or_else(PoisonError::into_inner);
    for subscriber in subscribers.iter() {
        subscriber(&envelope, event);
    }
}

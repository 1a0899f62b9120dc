//! Typed events, and their delivery to the simulation or to the process's subscribers.

use crate::Digest;
use std::{any::Any, fmt::Debug, sync::OnceLock};

/// An event defined by the crate that emits it. A subscriber recovers the concrete type with `(event as &dyn
/// Any).downcast_ref()`.
pub trait Event: Any + Debug + Send {
    /// Returns the hyphenated name of the event type, for traces, counters and filters.
    fn kind(&self) -> &'static str;

    /// Adds the event's identifying ids and numbers to the trace hash. Must not add a value that can differ between two
    /// runs of one seed, such as a memory address or a hash iteration order, nor text that is written for people, such
    /// as `Debug` or `Display` output: rewording it must not change the hash.
    fn digest(&self, into: &mut Digest);
}

static PROCESS_SINK: OnceLock<fn(&dyn Event)> = OnceLock::new();

/// Sets the function that receives the events emitted outside a simulation. Only the first call has an effect.
pub fn set_process_sink(sink: fn(&dyn Event)) {
    PROCESS_SINK.get_or_init(|| sink);
}

/// Returns the function that receives the caller's events, if there is one.
#[inline]
fn sink() -> Option<fn(&dyn Event)> {
    #[cfg(feature = "simulation")]
    if let Some(hooks) = crate::hooks::installed().filter(|hooks| (hooks.is_in_process)()) {
        return Some(hooks.emit);
    }
    PROCESS_SINK.get().copied()
}

/// Emits an event. The closure runs only in a simulation or if the process has a subscriber.
#[inline]
pub fn emit<E: Event>(event: impl FnOnce() -> E) {
    if let Some(sink) = sink() {
        sink(&event());
    }
}

/// Returns whether [`emit`] would run its closure. Callers use it to skip collecting data that only an event needs.
pub fn is_observed() -> bool {
    sink().is_some()
}

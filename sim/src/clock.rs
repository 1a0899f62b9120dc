//! Reads and waits for the true time of the run, which no fault of a node's clock affects.

use crate::time::SimTime;
use runtime::simulation;
use std::time::Duration;

/// The interval at which a run tests a condition that it waits for.
pub const TICK: Duration = Duration::from_nanos(scenario::schedule::TICK_NS);

/// Returns the virtual time.
pub fn now() -> SimTime {
    SimTime::from_nanos(simulation::now_ns())
}

/// Waits until `deadline`. Completes at once if it has passed.
pub fn sleep_until(deadline: SimTime) -> impl Future<Output = ()> {
    simulation::sleep_until_ns(deadline.as_nanos())
}

/// Waits until `span` after this call.
pub fn sleep(span: Duration) -> impl Future<Output = ()> {
    sleep_until(now() + span)
}

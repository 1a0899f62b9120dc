//! Virtual time: the global clock, the per-node clocks with skew and drift, and timers.

use super::{
    ProcessId,
    context::{Simulation, sim, try_sim},
};
use crate::observe::NodeId;
use std::{
    future::poll_fn,
    task::{Context, Poll, Waker},
    time::Duration,
};

const MILLION: i128 = 1_000_000;

/// A node's monotonic and wall clocks, as functions of the virtual time.
#[derive(Clone, Copy, Default)]
pub(super) struct NodeClocks {
    wall_offset_ms: i64,
    rate_ppm: i64,
    /// The virtual time at which the rate was set. `reading` is the value of the monotonic clock at that time.
    since: u64,
    reading: u64,
}

impl NodeClocks {
    fn at(&self, now: u64) -> u64 {
        if self.rate_ppm == 0 {
            return self.reading + (now - self.since);
        }
        let passed = i128::from(now - self.since) * (MILLION + i128::from(self.rate_ppm)) / MILLION;
        self.reading + u64::try_from(passed).expect("the clock rate is above -1,000,000 ppm")
    }

    /// Returns the first virtual time at which the monotonic clock reads at least `local`.
    fn virtual_time_of(&self, local: u64) -> u64 {
        let ahead = local.saturating_sub(self.reading);
        if self.rate_ppm == 0 {
            return self.since.saturating_add(ahead);
        }
        let rate = MILLION + i128::from(self.rate_ppm);
        let wait = (i128::from(ahead) * MILLION + rate - 1) / rate;
        self.since.saturating_add(u64::try_from(wait).unwrap_or(u64::MAX))
    }
}

/// Returns the global virtual time in nanoseconds since the start of the run, unaffected by clock skew.
///
/// # Panics
/// Panics outside a simulation.
pub fn now_ns() -> u64 {
    sim(|sim| sim.now.get())
}

fn clocks(sim: &Simulation, process: ProcessId) -> NodeClocks {
    sim.nodes.borrow()[process.node.0 as usize].clocks
}

pub(crate) fn local_now(process: ProcessId) -> u64 {
    sim(|sim| clocks(sim, process).at(sim.now.get()))
}

pub(crate) fn local_wall(process: ProcessId) -> i64 {
    sim(|sim| {
        let clocks = clocks(sim, process);
        let reading = i64::try_from(clocks.at(sim.now.get()) / 1_000_000)
            .expect("the virtual time in milliseconds fits in an i64");
        sim.wall_base + clocks.wall_offset_ms + reading
    })
}

/// Sets a node's wall clock offset, and the drift of both its clocks in parts per million. The wall clock may jump; the
/// monotonic clock does not. Timers that are already armed may fire late at the new rate, but never early.
///
/// # Panics
/// Panics if the clocks would stop or run backwards, or outside a simulation.
pub fn set_clock(node: NodeId, wall_offset_ms: i64, rate_ppm: i64) {
    assert!(rate_ppm > -1_000_000, "a clock with a drift of {rate_ppm} ppm does not advance");
    sim(|sim| {
        let now = sim.now.get();
        let clocks = &mut sim.nodes.borrow_mut()[node.0 as usize].clocks;
        *clocks = NodeClocks { wall_offset_ms, rate_ppm, since: now, reading: clocks.at(now) };
    });
}

/// A timer on the virtual clock. Repeated polls with the same waker arm it only once, and dropping it disarms it.
#[derive(Debug)]
pub struct Timer {
    at: u64,
    armed: Option<Armed>,
}

#[derive(Debug)]
struct Armed {
    at: u64,
    id: u64,
    waker: Waker,
}

impl Timer {
    /// Creates a timer for a virtual time, in nanoseconds since the start of the run.
    pub fn at(at: u64) -> Self {
        Self { at, armed: None }
    }

    pub(crate) fn at_local(process: ProcessId, local: u64) -> Self {
        Self::at(sim(|sim| clocks(sim, process).virtual_time_of(local)))
    }

    /// Returns ready once the node's clock reaches `local`. If the clock was slowed after the timer was armed, the
    /// timer is rearmed: otherwise a caller that checks the clock and waits again would spin without virtual time
    /// advancing.
    pub(crate) fn poll_local(&mut self, local: u64, context: &mut Context<'_>) -> Poll<()> {
        while self.poll(context).is_ready() {
            if super::current_process().is_none_or(|process| local_now(process) >= local) {
                return Poll::Ready(());
            }
            self.reset_local(local);
        }
        Poll::Pending
    }

    pub(crate) fn reset_local(&mut self, local: u64) {
        let process = super::current_process().expect("a simulated timer belongs to a node");
        self.at = sim(|sim| clocks(sim, process).virtual_time_of(local));
    }

    /// Returns ready if the deadline has passed; otherwise registers the waker for the deadline.
    pub fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let now = now_ns();
        if now >= self.at {
            self.disarm();
            return Poll::Ready(());
        }
        // A timer that is armed for an earlier time is kept, and rearmed when it fires. This makes repeatedly extending
        // a deadline free.
        let kept = self.armed.as_ref().filter(|armed| armed.at > now && armed.at <= self.at);
        // `Waker::will_wake` also compares the addresses of vtables, which the compiler may or may not merge.
        let is_armed = kept.is_some_and(|armed| armed.waker.data() == context.waker().data());
        if !is_armed {
            self.disarm();
            let waker = context.waker().clone();
            let id = sim(|sim| sim.executor.borrow_mut().arm(self.at, waker.clone()));
            self.armed = Some(Armed { at: self.at, id, waker });
        }
        Poll::Pending
    }

    fn disarm(&mut self) {
        if let Some(armed) = self.armed.take() {
            // Drops the removed waker after releasing the executor, because its destructor may run arbitrary code.
            drop(try_sim(|sim| sim.executor.borrow_mut().disarm(armed.at, armed.id)));
        }
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.disarm();
    }
}

/// Sleeps until a global virtual time. For scenarios and simulated devices; programs use [`crate::time`].
pub async fn sleep_until_ns(at: u64) {
    let mut timer = Timer::at(at);
    poll_fn(|context| timer.poll(context)).await;
}

pub(super) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn timer_never_fires_early_on_local_clock(rate_ppm in -900_000i64..900_000, since in 0u64..1 << 50,
            reading in 0u64..1 << 50, ahead in 0u64..1 << 50) {
            let clocks = NodeClocks { wall_offset_ms: 0, rate_ppm, since, reading };
            let at = clocks.virtual_time_of(reading + ahead);
            prop_assert!(clocks.at(at) >= reading + ahead);
            prop_assert!(at == since || clocks.at(at - 1) < reading + ahead);
        }
    }
}

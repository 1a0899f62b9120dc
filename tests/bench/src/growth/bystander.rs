//! A client that takes no part in a load, and shows how much the load delays others.

use crate::waiting;
use anyhow::Result;
use std::{
    sync::OnceLock,
    thread,
    time::{Duration, Instant},
};

/// Sends a request in each `interval` while `work` runs, and returns the latencies in milliseconds.
///
/// A latency counts from when the request was due. So a stall shows in every request that it has held back, and not
/// only in the one that was in flight (coordinated omission). Like a real client, a late one sends a single request for
/// all that are due, so that it never builds up a backlog.
pub fn latencies_during(
    interval: Duration,
    mut request: impl FnMut() -> Result<()> + Send,
    work: impl FnOnce() -> Result<()>,
) -> Result<Vec<f64>> {
    let ended_at = OnceLock::new();
    let mut due = Instant::now();
    thread::scope(|scope| {
        let client = scope.spawn(|| {
            let mut latencies = Vec::new();
            while ended_at.get().is_none_or(|end| due <= *end) {
                waiting::sleep(due.saturating_duration_since(Instant::now()))?;
                let sent_at = Instant::now();
                request()?;
                let completed_at = Instant::now();
                while due <= sent_at {
                    latencies.push((completed_at - due).as_secs_f64() * 1e3);
                    due += interval;
                }
            }
            Ok(latencies)
        });
        let outcome = work();
        ended_at.get_or_init(Instant::now);
        outcome.and(waiting::join(client))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stall_delays_every_request_that_was_due_during_it() {
        let mut stall = Some(Duration::from_millis(50));
        let request = || waiting::sleep(stall.take().unwrap_or_default());
        let work = || waiting::sleep(Duration::from_millis(20));
        let latencies = latencies_during(Duration::from_millis(5), request, work).unwrap();
        assert!(latencies[..5].iter().all(|latency| *latency >= 30.0), "{latencies:?}");
    }
}

//! Backpressure on request memory: limits the bytes of unhandled requests that the connections of all clients buffer
//! (`queued.max.request.bytes`, KIP-72).
//!
//! The budget allocates nothing: connections report their usage. At the limit, only the connection that holds the
//! overdraft permit continues to read a large request, so that one request can always complete. Small requests need no
//! permit. Memory use is bounded by the limit, plus one large request, plus one read buffer per connection.
//!
//! Backpressure also applies in two other places:
//!
//! - `broker/src/server/responses.rs`: a connection handles no further request while its response queue is full or
//!   holds 256 KiB of unsent responses, so a client that does not read delays only itself.
//! - `broker/src/throttle.rs` limits the rate of replication.
//!
//! `broker/src/server/connection.rs` enforces the budget and the response limit by not reading from the socket. It
//! enforces client quotas (`crates/requests/src/quotas.rs`) in the same way. Brokers share a second budget.

use runtime::sync::{OwnedSemaphorePermit, Semaphore};
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

/// At this usage many large requests are arriving concurrently, and copying a chunk of each would delay small requests.
const BUSY_BYTES: usize = 4 << 20;

/// The request memory limit that all connections of a plane share.
pub(super) struct RequestBudget {
    limit: usize,
    held: AtomicUsize,
    overdraft: Arc<Semaphore>,
}

/// The bytes that one connection has charged to the budget. Dropping it releases them.
pub(super) struct BudgetShare {
    budget: Arc<RequestBudget>,
    held: usize,
}

/// The exclusive right to keep reading while the budget is exhausted.
pub(super) type OverdraftPermit = OwnedSemaphorePermit;

impl RequestBudget {
    /// Creates a budget of `limit` bytes.
    pub(super) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { limit, held: AtomicUsize::new(0), overdraft: Arc::new(Semaphore::new(1)) })
    }

    /// Returns an empty share for a new connection.
    pub(super) fn share(self: &Arc<Self>) -> BudgetShare {
        BudgetShare { budget: self.clone(), held: 0 }
    }

    /// Returns whether usage has reached the limit.
    pub(super) fn is_exhausted(&self) -> bool {
        self.held.load(Ordering::Relaxed) >= self.limit
    }

    /// Returns whether reads of large requests should yield to small requests.
    pub(super) fn is_busy(&self) -> bool {
        self.held.load(Ordering::Relaxed) >= BUSY_BYTES
    }

    /// Acquires the overdraft permit. Waiters are served in FIFO order.
    pub(super) async fn overdraft(&self) -> OverdraftPermit {
        self.overdraft.clone().acquire_owned().await.expect("the overdraft semaphore is never closed")
    }
}

impl BudgetShare {
    /// Sets the number of bytes of unhandled requests that the connection currently buffers.
    pub(super) fn set(&mut self, held: usize) {
        if held > self.held {
            self.budget.held.fetch_add(held - self.held, Ordering::Relaxed);
        } else {
            self.budget.held.fetch_sub(self.held - held, Ordering::Relaxed);
        }
        self.held = held;
    }
}

impl Drop for BudgetShare {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budget_sums_all_shares_and_releases_each_on_drop() {
        let budget = RequestBudget::new(10);
        let (mut one, mut two) = (budget.share(), budget.share());
        one.set(6);
        assert!(!budget.is_exhausted());
        two.set(4);
        assert!(budget.is_exhausted());
        one.set(0);
        assert!(!budget.is_exhausted());
        one.set(9);
        drop(two);
        assert!(!budget.is_exhausted());
        drop(one);
        assert_eq!(budget.held.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn overdraft_permit_has_one_holder_at_most() {
        let budget = RequestBudget::new(0);
        let permit = budget.overdraft.clone().try_acquire_owned();
        assert!(permit.is_ok());
        assert!(budget.overdraft.clone().try_acquire_owned().is_err());
        drop(permit);
        assert!(budget.overdraft.clone().try_acquire_owned().is_ok());
    }
}

//! The bytes of requests that the connections of one listener hold before they have handled them.
//!
//! It never allocates them: connections report what they hold. When the sum reaches the limit, one connection at a time goes on
//! reading a large request (it has the turn), so that one request always completes (`queued.max.request.bytes`, KIP-72). Small
//! requests need no turn. Memory stays within the limit, one large request, and one read buffer a connection.

use runtime::sync::{OwnedSemaphorePermit, Semaphore};
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

/// With this many bytes held, many large requests are arriving at once. Copying a piece of each would delay small requests.
const BUSY_BYTES: usize = 4 << 20;

/// One budget for all connections of a listener.
pub(super) struct RequestBudget {
    limit: usize,
    held: AtomicUsize,
    overdraft: Arc<Semaphore>,
}

/// What one connection holds of the budget; given back when it is dropped.
pub(super) struct BudgetShare {
    budget: Arc<RequestBudget>,
    held: usize,
}

/// The right to read although the budget is spent.
pub(super) type OverdraftPermit = OwnedSemaphorePermit;

impl RequestBudget {
    /// A budget of this many bytes.
    pub(super) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { limit, held: AtomicUsize::new(0), overdraft: Arc::new(Semaphore::new(1)) })
    }

    /// The share of a new connection: nothing yet.
    pub(super) fn share(self: &Arc<Self>) -> BudgetShare {
        BudgetShare { budget: self.clone(), held: 0 }
    }

    /// Whether connections hold as much as they may.
    pub(super) fn is_exhausted(&self) -> bool {
        self.held.load(Ordering::Relaxed) >= self.limit
    }

    /// Whether reads of large requests should let small requests pass.
    pub(super) fn is_busy(&self) -> bool {
        self.held.load(Ordering::Relaxed) >= BUSY_BYTES
    }

    /// Waits until no other connection has the turn. First come, first served.
    pub(super) async fn overdraft(&self) -> OverdraftPermit {
        self.overdraft.clone().acquire_owned().await.expect("the semaphore of turns is never closed")
    }
}

impl BudgetShare {
    /// Says how many bytes of unhandled requests the connection holds now.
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

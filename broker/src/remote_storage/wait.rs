//! The wait of requests for work on the object store. The work goes on when they give up.

use crate::delayed_fetch::DelayedFetch;
use runtime::sync::{Lock, LockRank};
use std::fmt;
use std::sync::{Arc, Weak};

/// A signal that fires once, when another attempt is worth it. Clones share it.
#[derive(Clone)]
pub struct RemoteWait(Arc<Lock<Waiters>>);

#[derive(Default)]
struct Waiters {
    is_complete: bool,
    fetches: Vec<Weak<DelayedFetch>>,
}

impl Default for RemoteWait {
    fn default() -> Self {
        Self(Arc::new(Lock::new(LockRank::Innermost, Waiters::default())))
    }
}

impl RemoteWait {
    /// Notifies `fetch` when the signal fires, or now if it has.
    pub fn subscribe(&self, fetch: &Arc<DelayedFetch>) {
        let mut waiters = self.0.lock();
        if waiters.is_complete {
            drop(waiters);
            return fetch.notify();
        }
        if waiters.fetches.len() == waiters.fetches.capacity() {
            waiters.fetches.retain(|earlier| earlier.strong_count() > 0);
        }
        waiters.fetches.push(Arc::downgrade(fetch));
    }

    /// Waits until the signal has fired.
    pub async fn completed(&self) {
        let waiter = DelayedFetch::new();
        self.subscribe(&waiter);
        waiter.ready().await;
    }

    /// Fires the signal.
    pub fn complete(&self) {
        let waiters = std::mem::replace(&mut *self.0.lock(), Waiters { is_complete: true, fetches: Vec::new() });
        for fetch in waiters.fetches.iter().filter_map(Weak::upgrade) {
            fetch.notify();
        }
    }
}

impl fmt::Debug for RemoteWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemoteWait").finish_non_exhaustive()
    }
}

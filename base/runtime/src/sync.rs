//! Channels, locks and the shutdown signal, identical in real and simulated execution.
//!
//! The tokio primitives that wake waiters in a fixed order are re-exported. Its `watch` and `Barrier` pick from a
//! process-wide random source, so this crate has its own [`watch`].

mod lock;
mod lock_rank;
mod shutdown;
pub mod watch;

pub use lock::{Lock, LockGuard};
pub use lock_rank::LockRank;
pub use shutdown::{Shutdown, ShutdownTrigger, shutdown};
pub use tokio::sync::{
    AcquireError, Mutex as AsyncMutex, MutexGuard as AsyncMutexGuard, Notify, OnceCell,
    OwnedMutexGuard as OwnedAsyncMutexGuard, OwnedSemaphorePermit, RwLock as AsyncRwLock, Semaphore, SemaphorePermit,
    TryAcquireError, broadcast, mpsc, oneshot,
};

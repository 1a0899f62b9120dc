//! The real [`Lock`].

#[path = "../../../base/runtime/src/sync/lock.rs"]
mod lock;
#[path = "../../../base/runtime/src/sync/lock_rank.rs"]
mod lock_rank;

pub use lock::{Lock, LockGuard};
pub use lock_rank::LockRank;
pub use tokio::sync::{Mutex as AsyncMutex, Notify, Semaphore, SemaphorePermit, oneshot};

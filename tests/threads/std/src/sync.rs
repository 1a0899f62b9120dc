//! Shuttle's mutex and atomics, and waits that time out on the virtual clock.

use crate::{thread::allow_preemption, time::timeout};
use shuttle::future::block_on;
use std::{
    collections::VecDeque,
    ops::{Deref, DerefMut},
    time::Duration,
};
use tokio::sync::oneshot;

pub use shuttle::sync::atomic;
pub use std::sync::{Arc, LockResult, OnceLock, TryLockError, TryLockResult};

/// Shuttle's mutex, with a guard from which a [`Condvar`] can lock it again. Poison is not reported, because any panic
/// fails the test.
#[derive(Debug, Default)]
pub struct Mutex<T>(shuttle::sync::Mutex<T>);

pub struct MutexGuard<'a, T> {
    mutex: &'a Mutex<T>,
    value: shuttle::sync::MutexGuard<'a, T>,
}

impl<T> Mutex<T> {
    pub const fn new(value: T) -> Self {
        Self(shuttle::sync::Mutex::new(value))
    }

    pub fn lock(&self) -> LockResult<MutexGuard<'_, T>> {
        let value = self.0.lock().unwrap_or_else(|poison| poison.into_inner());
        Ok(MutexGuard { mutex: self, value })
    }

    pub fn try_lock(&self) -> TryLockResult<MutexGuard<'_, T>> {
        let value = self.0.try_lock().map_err(|_| TryLockError::WouldBlock)?;
        Ok(MutexGuard { mutex: self, value })
    }
}

impl<T> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}

/// A condition variable. As with the real one, a notification is lost if no thread is waiting.
#[derive(Default)]
pub struct Condvar {
    waiters: std::sync::Mutex<VecDeque<oneshot::Sender<()>>>,
}

impl Condvar {
    pub const fn new() -> Self {
        Self { waiters: std::sync::Mutex::new(VecDeque::new()) }
    }

    /// Returns the guard, and whether the wait has timed out.
    pub fn wait_timeout<'a, T>(
        &self,
        guard: MutexGuard<'a, T>,
        duration: Duration,
    ) -> LockResult<(MutexGuard<'a, T>, bool)> {
        allow_preemption();
        let (waiter, notified) = oneshot::channel();
        self.waiters.lock().unwrap().push_back(waiter);

        let mutex = guard.mutex;
        drop(guard);
        let has_timed_out = block_on(timeout(duration, notified)).is_none();
        Ok((mutex.lock().unwrap(), has_timed_out))
    }

    pub fn notify_one(&self) {
        allow_preemption();
        let mut waiters = self.waiters.lock().unwrap();
        waiters.retain(|waiter| !waiter.is_closed());
        if let Some(waiter) = waiters.pop_front() {
            waiter.send(()).expect("the thread is still waiting");
        }
    }
}

pub mod mpsc {
    use super::{Duration, allow_preemption, block_on, timeout};
    use std::cell::RefCell;
    use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

    pub use std::sync::mpsc::RecvTimeoutError;

    pub struct Receiver<T>(RefCell<UnboundedReceiver<T>>);

    pub fn channel<T>() -> (UnboundedSender<T>, Receiver<T>) {
        let (sender, receiver) = unbounded_channel();
        (sender, Receiver(RefCell::new(receiver)))
    }

    impl<T> Receiver<T> {
        pub fn recv_timeout(&self, duration: Duration) -> Result<T, RecvTimeoutError> {
            allow_preemption();
            match block_on(timeout(duration, self.0.borrow_mut().recv())) {
                Some(Some(message)) => Ok(message),
                Some(None) => Err(RecvTimeoutError::Disconnected),
                None => Err(RecvTimeoutError::Timeout),
            }
        }
    }
}

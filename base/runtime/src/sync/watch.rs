//! A deterministic watch channel: it keeps only the latest value, and wakes waiters in FIFO order.
//!
//! It replaces tokio's `watch`, whose wake-up order depends on a process-wide random source. It is used in both real
//! and simulated execution, and by openraft.

use collections::SortedMap;
use std::{
    fmt,
    future::Future,
    ops::Deref,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard},
    task::{Context, Poll, Waker},
};

/// The sending side of a watch channel. The channel closes when the last sender is dropped.
pub struct Sender<T>(Arc<Shared<T>>);

/// The receiving side of a watch channel. It tracks the last version that it has seen.
pub struct Receiver<T> {
    shared: Arc<Shared<T>>,
    seen: u64,
}

/// A borrow of the current value. It blocks all senders, so it must be short-lived.
pub struct Ref<'a, T>(RwLockReadGuard<'a, T>);

/// The error returned when all senders have been dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChannelClosed;

struct Shared<T> {
    value: RwLock<T>,
    state: Mutex<State>,
}

struct State {
    version: u64,
    senders: usize,
    receivers: usize,
    /// The wakers of the waiting receivers, in FIFO order.
    waiting: SortedMap<u64, Waker>,
    last_waiter_id: u64,
}

/// Creates a channel. The returned receiver treats the initial value as seen.
pub fn channel<T>(value: T) -> (Sender<T>, Receiver<T>) {
    let state = State { version: 0, senders: 1, receivers: 1, waiting: SortedMap::new(), last_waiter_id: 0 };
    let shared = Arc::new(Shared { value: RwLock::new(value), state: Mutex::new(state) });
    (Sender(shared.clone()), Receiver { shared, seen: 0 })
}

impl<T> Shared<T> {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no code panics under this lock")
    }

    fn read(&self) -> RwLockReadGuard<'_, T> {
        self.value.read().expect("no sender panicked while modifying the value")
    }

    fn write(&self) -> RwLockWriteGuard<'_, T> {
        #[cfg(feature = "simulation")]
        if crate::simulation::current_process().is_some() {
            return self
                .value
                .try_write()
                .expect("the value is not borrowed during a send, which would deadlock the simulation");
        }
        self.value.write().expect("no sender panicked while modifying the value")
    }

    /// Applies `change` under the lock. If it returns `true`, wakes all waiters after releasing the lock.
    fn wake_after(&self, change: impl FnOnce(&mut State) -> bool) {
        let mut state = self.state();
        let waiting = if change(&mut state) { std::mem::take(&mut state.waiting) } else { SortedMap::new() };
        drop(state);
        waiting.into_values().for_each(Waker::wake);
    }

    fn changed(&self) {
        self.wake_after(|state| {
            state.version += 1;
            true
        });
    }
}

impl<T> Sender<T> {
    /// Replaces the value and wakes the receivers.
    ///
    /// # Errors
    /// Returns the value if there are no receivers.
    pub fn send(&self, value: T) -> Result<(), T> {
        if self.is_closed() {
            return Err(value);
        }
        self.send_replace(value);
        Ok(())
    }

    /// Replaces the value, even if there are no receivers, and returns the previous one.
    pub fn send_replace(&self, value: T) -> T {
        let before = std::mem::replace(&mut *self.0.write(), value);
        self.0.changed();
        before
    }

    /// Modifies the value in place and wakes the receivers.
    pub fn send_modify(&self, modify: impl FnOnce(&mut T)) {
        modify(&mut self.0.write());
        self.0.changed();
    }

    /// Modifies the value in place, and wakes the receivers if `modify` returns `true`. Returns the result of `modify`.
    pub fn send_if_modified(&self, modify: impl FnOnce(&mut T) -> bool) -> bool {
        let modified = modify(&mut self.0.write());
        if modified {
            self.0.changed();
        }
        modified
    }

    /// Borrows the latest value.
    pub fn borrow(&self) -> Ref<'_, T> {
        Ref(self.0.read())
    }

    /// Returns a new receiver that treats the latest value as seen.
    pub fn subscribe(&self) -> Receiver<T> {
        let mut state = self.0.state();
        state.receivers += 1;
        Receiver { shared: self.0.clone(), seen: state.version }
    }

    /// Returns whether all receivers have been dropped.
    pub fn is_closed(&self) -> bool {
        self.0.state().receivers == 0
    }
}

impl<T> Receiver<T> {
    /// Waits for a change that this receiver has not seen, and marks it as seen.
    ///
    /// # Errors
    /// Fails if there is no unseen change and all senders have been dropped.
    pub async fn changed(&mut self) -> Result<(), ChannelClosed> {
        Changed { receiver: self, waiter_id: None }.await
    }

    /// Waits until the value satisfies a condition, marks it as seen and borrows it.
    ///
    /// # Errors
    /// Fails if the condition is false and all senders have been dropped.
    pub async fn wait_for(&mut self, mut condition: impl FnMut(&T) -> bool) -> Result<Ref<'_, T>, ChannelClosed> {
        loop {
            if condition(&self.borrow_and_update()) {
                break;
            }
            self.changed().await?;
        }
        Ok(self.borrow())
    }

    /// Borrows the latest value without marking it as seen.
    pub fn borrow(&self) -> Ref<'_, T> {
        Ref(self.shared.read())
    }

    /// Borrows the latest value and marks it as seen.
    pub fn borrow_and_update(&mut self) -> Ref<'_, T> {
        self.seen = self.shared.state().version;
        Ref(self.shared.read())
    }

    /// Returns whether all senders have been dropped.
    pub fn is_closed(&self) -> bool {
        self.shared.state().senders == 0
    }
}

/// The future of [`Receiver::changed`]. Dropping it removes its waker from the queue, so that repeatedly cancelled
/// waits for a rare change do not accumulate wakers.
struct Changed<'a, T> {
    receiver: &'a mut Receiver<T>,
    waiter_id: Option<u64>,
}

impl<T> Future for Changed<'_, T> {
    type Output = Result<(), ChannelClosed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        let mut state = this.receiver.shared.state();
        if state.version != this.receiver.seen {
            this.receiver.seen = state.version;
            return Poll::Ready(Ok(()));
        }
        if state.senders == 0 {
            return Poll::Ready(Err(ChannelClosed));
        }
        let waiter_id = *this.waiter_id.get_or_insert_with(|| {
            state.last_waiter_id += 1;
            state.last_waiter_id
        });
        if state.waiting.get(&waiter_id).is_none_or(|waker| !waker.will_wake(context.waker())) {
            let replaced = state.waiting.insert(waiter_id, context.waker().clone());
            drop(state);
            drop(replaced);
        }
        Poll::Pending
    }
}

impl<T> Drop for Changed<'_, T> {
    fn drop(&mut self) {
        if let Some(waiter_id) = self.waiter_id {
            let waker = self.receiver.shared.state().waiting.remove(&waiter_id);
            drop(waker);
        }
    }
}

impl<T> Deref for Ref<'_, T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: fmt::Debug> fmt::Debug for Ref<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.state().senders += 1;
        Self(self.0.clone())
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        self.0.wake_after(|state| {
            state.senders -= 1;
            state.senders == 0
        });
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        self.shared.state().receivers += 1;
        Self { shared: self.shared.clone(), seen: self.seen }
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.shared.state().receivers -= 1;
    }
}

impl<T: fmt::Debug> fmt::Debug for Sender<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Sender").field(&self.0.value).finish()
    }
}

impl<T: fmt::Debug> fmt::Debug for Receiver<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Receiver").field(&self.shared.value).finish()
    }
}

impl fmt::Display for ChannelClosed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the channel is closed")
    }
}

impl std::error::Error for ChannelClosed {}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{pin::pin, task::Wake};

    /// A waker that records its id when it is woken.
    struct RecordingWaker(u32, Arc<Mutex<Vec<u32>>>);

    impl Wake for RecordingWaker {
        fn wake(self: Arc<Self>) {
            self.1.lock().unwrap().push(self.0);
        }
    }

    #[test]
    fn watch_wakes_waiters_in_fifo_order() {
        let (sender, receiver) = channel(0);
        let woken = Arc::new(Mutex::new(Vec::new()));
        let mut receivers: Vec<_> = (0..20).map(|_| receiver.clone()).collect();
        let mut waiting: Vec<_> = receivers.iter_mut().map(|receiver| Box::pin(receiver.changed())).collect();
        for (number, changed) in (0..).zip(&mut waiting) {
            let waker = Waker::from(Arc::new(RecordingWaker(number, woken.clone())));
            assert!(changed.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        }
        sender.send_replace(1);
        assert_eq!(*woken.lock().unwrap(), (0..20).collect::<Vec<_>>());
    }

    #[test]
    fn watch_removes_waker_when_wait_is_cancelled() {
        let (sender, mut receiver) = channel(0);
        let waker = Waker::noop();
        for _ in 0..3 {
            let mut changed = pin!(receiver.changed());
            let context = &mut Context::from_waker(waker);
            assert!(changed.as_mut().poll(context).is_pending());
            assert!(changed.as_mut().poll(context).is_pending());
            assert_eq!(sender.0.state().waiting.len(), 1);
        }
        assert_eq!(sender.0.state().waiting.len(), 0);
    }
}

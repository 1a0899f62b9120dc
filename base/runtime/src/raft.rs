//! The openraft runtime adapter: one implementation for both real and simulated execution.
//!
//! The orphan rule requires openraft's traits to be implemented in the crate that defines the types, so this file
//! depends on `openraft-rt` (traits only). Only the controller depends on openraft itself.

use crate::{
    rand,
    sync::watch::{self, Receiver, Ref, Sender},
    task, time,
};
use openraft_rt::{AsyncRuntime, OptionalSend, OptionalSync, RecvError, WatchReceiver, WatchSender, watch::SendError};
use openraft_rt_tokio::{TokioMpsc, TokioMutex, TokioOneshot};
use std::{future::Future, io, time::Duration};

/// The runtime that openraft is instantiated with.
#[derive(Debug)]
pub struct RaftRuntime;

/// Exposes this crate's [`watch`] channel to openraft.
#[derive(Debug)]
pub struct Watch;

impl openraft_rt::Instant for time::Instant {
    fn now() -> Self {
        time::now()
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.as_nanos().checked_add(duration.as_nanos().try_into().ok()?).map(Self::from_nanos)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.as_nanos().checked_sub(duration.as_nanos().try_into().ok()?).map(Self::from_nanos)
    }
}

impl AsyncRuntime for RaftRuntime {
    type JoinError = task::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = task::JoinHandle<T>;
    type Sleep = time::Sleep;
    type Instant = time::Instant;
    type TimeoutError = time::Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = time::Timeout<T>;
    type ThreadLocalRng = rand::Rng;
    type Mpsc = TokioMpsc;
    type Watch = Watch;
    type Oneshot = TokioOneshot;
    type Mutex<T: OptionalSend + 'static> = TokioMutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        // openraft does not name its tasks. Their parents and the order of spawning tell them apart.
        task::spawn("openraft", future)
    }

    fn sleep(duration: Duration) -> time::Sleep {
        time::sleep(duration)
    }

    fn sleep_until(deadline: time::Instant) -> time::Sleep {
        time::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> time::Timeout<F> {
        time::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: time::Instant, future: F) -> time::Timeout<F> {
        time::timeout_at(deadline, future)
    }

    fn is_panic(error: &task::JoinError) -> bool {
        error.is_panic()
    }

    fn thread_rng() -> rand::Rng {
        rand::Rng
    }

    fn new(_threads: usize) -> Self {
        Self
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        task::block_on_real(future)
    }

    // openraft's default implementation starts an OS thread, which a simulation forbids.
    fn spawn_blocking<F, T>(work: F) -> impl Future<Output = io::Result<T>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        task::blocking(work)
    }
}

impl openraft_rt::Watch for Watch {
    type Sender<T: OptionalSend + OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = Ref<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(value: T) -> (Sender<T>, Receiver<T>) {
        watch::channel(value)
    }
}

impl<T: OptionalSend + OptionalSync> WatchSender<Watch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        Sender::send(self, value).map_err(SendError)
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        Sender::send_if_modified(self, modify)
    }

    fn borrow_watched(&self) -> Ref<'_, T> {
        self.borrow()
    }

    fn subscribe(&self) -> Receiver<T> {
        Sender::subscribe(self)
    }
}

impl<T: OptionalSend + OptionalSync> WatchReceiver<Watch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        Receiver::changed(self).await.map_err(|_| RecvError(()))
    }

    fn borrow_watched(&self) -> Ref<'_, T> {
        self.borrow()
    }

    fn borrow_and_update(&mut self) -> Ref<'_, T> {
        Receiver::borrow_and_update(self)
    }
}

//! Keeps a search off the threads that serve sockets.
//!
//! To decompress a batch, or to match a regular expression, can take seconds. The console shares its threads with the
//! proxy of a local cluster, or with the development server's broker, which would stand still meanwhile.

use futures_util::future::BoxFuture;
use runtime::{sync::Notify, task};
use std::{
    io,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
};

#[derive(Default)]
struct Wakeup(Notify);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Runs a future with each of its polls on a blocking thread. If it is cancelled, the poll in progress still ends
/// before the future is dropped, so a permit that it owns also bounds the threads.
///
/// # Errors
/// The future has panicked.
pub(crate) async fn isolated<T: Send + 'static>(mut work: BoxFuture<'static, T>) -> io::Result<T> {
    let wakeup = Arc::new(Wakeup::default());
    loop {
        let waker = Waker::from(wakeup.clone());
        work = match task::blocking(move || (work.as_mut().poll(&mut Context::from_waker(&waker)), work)).await? {
            (Poll::Ready(output), _) => return Ok(output),
            (Poll::Pending, work) => work,
        };
        wakeup.0.notified().await;
    }
}

//! The shutdown signal: a one-time request that is broadcast to all listeners.

use super::watch;

/// The sending side of a shutdown signal. Dropping it also requests shutdown, because its owner no longer exists.
#[derive(Debug)]
pub struct ShutdownTrigger(watch::Sender<bool>);

/// The receiving side of a shutdown signal. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Shutdown(watch::Receiver<bool>);

/// Creates a shutdown signal and returns its trigger and first listener.
pub fn shutdown() -> (ShutdownTrigger, Shutdown) {
    let (sender, receiver) = watch::channel(false);
    (ShutdownTrigger(sender), Shutdown(receiver))
}

impl ShutdownTrigger {
    /// Requests shutdown from all current and future listeners. Idempotent.
    pub fn request(&self) {
        self.0.send_replace(true);
    }

    /// Returns a new listener for this signal.
    pub fn listener(&self) -> Shutdown {
        Shutdown(self.0.subscribe())
    }
}

impl Shutdown {
    /// Waits until shutdown is requested; returns immediately if it already was.
    pub async fn requested(&self) {
        // An error means that the trigger was dropped, which also requests shutdown.
        let _ = self.0.clone().wait_for(|requested| *requested).await;
    }

    /// Returns the output of `future`, or drops it and returns `None` once shutdown is requested.
    pub async fn unless_requested<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        crate::select! {
            () = self.requested() => None,
            output = future => Some(output),
        }
    }

    /// Returns whether shutdown was requested or the trigger was dropped.
    pub fn is_requested(&self) -> bool {
        *self.0.borrow() || self.0.is_closed()
    }
}

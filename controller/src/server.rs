//! The controller's listener: accepts and serves connections from brokers and other controllers.
//!
//! `server/handlers.rs` dispatches requests. `server/decisions.rs` processes metadata changes and responds after they
//! commit.

mod batch;
mod connection;
mod decisions;
mod handlers;
mod probe;

pub(crate) use connection::ConnectionLimits;
pub(crate) use decisions::{ActiveController, ControllerHandle};
pub(crate) use handlers::ControllerApis;
pub(crate) use probe::BrokerProber;

use runtime::{
    net::Listener,
    sync::Shutdown,
    task,
    time::{self, Instant},
};
use std::{sync::Arc, time::Duration};

/// The backoff after a failed accept, for example when file descriptors are exhausted.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Accepts and serves connections until shutdown.
pub(crate) async fn serve(
    listener: Listener,
    handlers: Arc<ControllerApis>,
    decisions: ControllerHandle,
    limits: ConnectionLimits,
    shutdown: Shutdown,
) {
    loop {
        let accepted = runtime::select! {
            () = shutdown.requested() => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, peer)) => {
                let (handlers, decisions, shutdown) = (handlers.clone(), decisions.clone(), shutdown.clone());
                task::spawn(async move {
                    let heartbeat_senders = connection::serve(stream, peer, handlers, limits, shutdown).await;
                    for broker_id in heartbeat_senders {
                        decisions.report_disconnect(broker_id).await;
                    }
                });
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept connection");
                let until: Instant = time::now() + ACCEPT_BACKOFF;
                let _ = time::timeout_at(until, shutdown.requested()).await;
            }
        }
    }
}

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

use requests::pending::PendingConnections;
use runtime::{
    net::Listener,
    sync::Shutdown,
    task,
    time::{self, Instant},
};
use security::ListenerSecurity;
use std::{sync::Arc, time::Duration};

/// The backoff after a failed accept, for example when file descriptors are exhausted.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Accepts and serves connections until shutdown.
pub(crate) async fn serve(
    (listener, security): (Listener, Arc<ListenerSecurity>),
    handlers: Arc<ControllerApis>,
    decisions: ControllerHandle,
    limits: ConnectionLimits,
    shutdown: Shutdown,
) {
    let pending =
        (security.protocol.uses_tls() || security.protocol.uses_sasl()).then(PendingConnections::for_handshakes);
    let accept = async || {
        let (stream, peer) = listener.accept().await?;
        let ticket = match &pending {
            Some(pending) => Some(pending.admit(peer.ip()).await),
            None => None,
        };
        std::io::Result::Ok((stream, peer, ticket))
    };
    loop {
        let accepted = runtime::select! {
            () = shutdown.requested() => return,
            accepted = accept() => accepted,
        };
        match accepted {
            Ok((stream, peer, ticket)) => {
                let security = security.clone();
                let (handlers, decisions, shutdown) = (handlers.clone(), decisions.clone(), shutdown.clone());
                task::spawn("controller-connection", async move {
                    let admitted = runtime::select! {
                        admitted = Box::pin(connection::admit(stream, peer, security, &handlers)) => admitted,
                        () = requests::pending::evicted(ticket.as_ref()) => None,
                        () = shutdown.requested() => None,
                    };
                    drop(ticket);
                    let Some((handshake, info)) = admitted else { return };
                    let heartbeat_senders = connection::serve(handshake, info, handlers, limits, shutdown).await;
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

//! The accept loop of one listener, and the task of each connection that it accepts.
//!
//! The loop never waits because of one address: it closes that address's connection and accepts the next. It waits only
//! on a listener for clients, and only for limits that apply to all of them (`max.connections` and the creation
//! rates), as Kafka's `Acceptor` does.

use super::{
    ListenerRole, ServerListener, Shared,
    admission::{Admission, wait_for_rates},
    connection::{CloseReason, ServerConnection},
    pending::{self, PendingConnections, PendingTicket},
};
use crate::authorizer::Principal;
use metadata::record::SecurityProtocol;
use runtime::{net::Stream, task, time};
use std::{
    net::SocketAddr,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

/// The backoff after a failed accept.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// How many connections a listener has that have not finished TLS and SASL, and for how long such a connection is safe
/// from being replaced by the next one from its address.
const HANDSHAKES_MAX: usize = 1_024;
const HANDSHAKE_GRACE: Duration = Duration::from_secs(1);
/// The same for the connections that a listener accepts beyond the limits for clients, because they may be from nodes.
const OVERFLOW_MAX: usize = 128;
const OVERFLOW_GRACE: Duration = Duration::from_millis(50);

/// The state of one listener's accept loop.
struct Acceptor {
    shared: Arc<Shared>,
    listener: ServerListener,
    handshakes: Arc<PendingConnections>,
    overflow: Arc<PendingConnections>,
    /// Whether the last connection was refused for lack of file descriptors, which has been logged.
    is_refusing: bool,
}

/// Accepts connections for ever.
pub(super) async fn run(shared: Arc<Shared>, listener: ServerListener) {
    let options = shared.options.clone();
    let name = listener.security.name.clone();
    let role = listener.role;
    if listener.security.protocol == SecurityProtocol::Plaintext
        && role != ListenerRole::Controller
        && options.authorizer.needs_acls(&Principal::anonymous())
    {
        tracing::warn!(listener = &*name, "listener does not authenticate: its clients need ACLs for User:ANONYMOUS");
    }
    let mut acceptor = Acceptor {
        handshakes: PendingConnections::new(HANDSHAKES_MAX, HANDSHAKE_GRACE),
        overflow: PendingConnections::new(OVERFLOW_MAX, OVERFLOW_GRACE),
        is_refusing: false,
        listener,
        shared,
    };
    let task_name = if role == ListenerRole::Controller { "controller-connection" } else { "broker-connection" };
    loop {
        let (stream, peer) = match acceptor.listener.socket.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(listener = &*name, %error, "failed to accept connection");
                time::sleep(ACCEPT_RETRY).await;
                continue;
            }
        };
        options.metrics.connection_opened();
        match acceptor.check_limits(stream.uses_reserved_descriptor(), peer).await {
            Ok((admission, ticket)) => {
                let is_node = Arc::<AtomicBool>::default();
                let serving = Box::pin(serve(stream, admission, ticket, is_node.clone()));
                task::spawn_movable(task_name, serving, move |task| {
                    Box::pin(task::taking_turns(task, is_node.clone()))
                });
            }
            Err(reason) => {
                tracing::debug!(%peer, listener = &*name, reason, "connection rejected");
                options.metrics.connection_closed(CloseReason::Limit(reason).label());
            }
        }
    }
}

impl Acceptor {
    /// Applies the limits that do not depend on who the peer is. Returns a ticket if the connection is beyond the
    /// limits for clients, or has yet to authenticate.
    ///
    /// # Errors
    /// The limit because of which the connection is closed.
    async fn check_limits(
        &mut self,
        is_short: bool,
        peer: SocketAddr,
    ) -> Result<(Admission, Option<PendingTicket>), &'static str> {
        let listener = self.listener.security.clone();
        let role = self.listener.role;
        let registry = &self.shared.registry;
        if !std::mem::replace(&mut self.is_refusing, is_short) && is_short {
            let listener = &*listener.name;
            tracing::warn!(listener, "listener refuses connections: too many open files; raise ulimit -Hn");
        }
        // SASL tells a peer whether its password is right, so the limits on guessing yield only to a node's address.
        let may_skip_limits =
            role != ListenerRole::Clients && (!listener.protocol.uses_sasl() || registry.has_node_at(peer.ip()));
        let mut entry = registry.register(&listener.name);
        let refusal = entry.count_address(peer.ip()).err();
        if let Some(reason) = refusal.filter(|_| !may_skip_limits) {
            return Err(reason);
        }
        let refusal = refusal.or(is_short.then_some("too many open files"));
        let mut rates = registry.creation_rates(&listener.name);
        if role == ListenerRole::Clients {
            refusal.map_or(Ok(()), Err)?;
            wait_for_rates(&std::mem::take(&mut rates)).await;
            entry.acquire_slot().await;
        }
        let pending = if refusal.is_some() || !entry.try_acquire_slot() {
            Some(&self.overflow)
        } else {
            (listener.protocol.uses_tls() || listener.protocol.uses_sasl()).then_some(&self.handshakes)
        };
        let ticket = pending.map(|pending| pending.admit(peer.ip()).ok_or(pending::TOO_MANY)).transpose()?;
        let shared = self.shared.clone();
        Ok((Admission { shared, entry, peer, listener, role, rates, refusal, may_skip_limits }, ticket))
    }
}

/// Admits a connection, and serves it until it closes.
async fn serve(stream: Stream, mut admission: Admission, ticket: Option<PendingTicket>, is_node: Arc<AtomicBool>) {
    let shared = admission.shared.clone();
    let stop = admission.entry.stop_signal();
    let admitted = runtime::select! {
        () = stop.notified() => Err(shared.stop_reason()),
        admitted = Box::pin(admission.run(stream, ticket)) => admitted,
    };
    let (reason, info) = match admitted {
        Ok(admitted) => {
            let info = admitted.info.clone();
            (ServerConnection::new(admitted, shared.clone(), is_node).serve(stop).await, Some(info))
        }
        Err(reason) => (reason, None),
    };
    tracing::debug!(peer = %admission.peer, listener = &*admission.listener.name, %reason, "connection closed");
    shared.options.metrics.connection_closed(reason.label());
    drop(admission);
    if let Some(info) = info.filter(|_| !shared.registry.is_closing()) {
        shared.options.handler.on_close(&info).await;
    }
}

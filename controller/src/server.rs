//! The controller's side of the socket server in `base/socket-server/src/server.rs`.
//!
//! `server/handlers.rs` dispatches requests. `server/decisions.rs` processes metadata changes and responds after they
//! commit.
//!
//! A connection's requests start in arrival order and run concurrently. A request that waits (for a commit, or in a long
//! poll) delays later responses but not their processing: a Raft heartbeat must take effect while the entries before it
//! are still being synced.
//!
//! A controller starts with the users and ACLs that it had when it stopped, which may have been revoked since. Until it
//! has caught up, it knows no SCRAM user and admits only super users, as Kafka's `StandardAuthorizer` does.

mod batch;
mod change_log;
mod decisions;
mod handlers;
mod probe;

pub(crate) use change_log::{ChangeCounts, ChangeLog};
pub(crate) use decisions::{ActiveController, ControllerHandle};
pub(crate) use handlers::{BrokerFetches, ControllerApis};
pub(crate) use probe::BrokerProber;

use futures_util::future::BoxFuture;
use metadata::image::{Image, SecurityImage};
use protocol::{
    api::{ApiKey, Plane},
    frame::{FrameError, RequestHead},
    messages::{ApiVersionsRequest, ApiVersionsResponse},
};
use runtime::{net::Listener, sync::Shutdown, time};
use security::ListenerSecurity;
use socket_server::{
    context::{ConnectionInfo, HandlerResult, RequestContext},
    quotas::QuotaManager,
    server::{ListenerRole, RequestHandler, ServerLimits, ServerListener, ServerOptions, SocketServer},
};
use std::{
    sync::{
        Arc, Once,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// The bytes that a frame may have beyond `socket.request.max.bytes`. They cover the Envelope around a forwarded
/// request, and internal requests when that limit is small.
const FRAME_HEADROOM_BYTES: usize = 2 << 20;
/// The number of in-flight requests per connection. Raft pipelines that many, whatever `queued.max.requests` is.
const IN_FLIGHT_MAX: usize = 64;
/// The interval at which a waiting connection checks whether the controller has caught up.
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The number of checks after which the wait is logged.
const CATCH_UP_POLLS_SILENT: u32 = 100;

struct ControllerHandler {
    apis: Arc<ControllerApis>,
    has_caught_up: AtomicBool,
    /// Limits the warning about a waiting connection to one line.
    wait_warning: Once,
}

/// Serves the listeners until shutdown, and then closes their connections.
pub(crate) async fn serve(
    listeners: Vec<(Listener, Arc<ListenerSecurity>)>,
    apis: Arc<ControllerApis>,
    shutdown: Shutdown,
) {
    let limits = ServerLimits::new(&apis.properties);
    let request_bytes_max = limits.request_bytes_max.saturating_add(FRAME_HEADROOM_BYTES);
    let server = SocketServer::new(ServerOptions {
        node_id: apis.quorum.node_id,
        properties: apis.properties.clone(),
        limits: ServerLimits { request_bytes_max, queued_requests_max: IN_FLIGHT_MAX, ..limits },
        authorizer: apis.authorizer.clone(),
        metrics: apis.metrics.clone(),
        handler: Arc::new(ControllerHandler { apis, has_caught_up: AtomicBool::new(false), wait_warning: Once::new() }),
    });
    for (socket, security) in listeners {
        server.serve(ServerListener { socket, security, role: ListenerRole::Controller });
    }
    shutdown.requested().await;
    server.stop().await;
}

impl ControllerHandler {
    /// Returns whether the controller has been up to date at any time since it started.
    fn has_caught_up(&self) -> bool {
        if !self.has_caught_up.load(Ordering::Acquire) && self.apis.raft.has_caught_up() {
            self.has_caught_up.store(true, Ordering::Release);
        }
        self.has_caught_up.load(Ordering::Acquire)
    }
}

impl RequestHandler for ControllerHandler {
    fn image(&self) -> Arc<Image> {
        Arc::new(self.apis.raft.applied().image())
    }

    fn security(&self) -> Arc<SecurityImage> {
        if self.has_caught_up() { self.apis.raft.applied().security() } else { Arc::default() }
    }

    fn quotas(&self) -> &QuotaManager {
        &self.apis.quotas
    }

    fn api_versions(&self, _: Plane, version: i16, request: &ApiVersionsRequest) -> ApiVersionsResponse {
        handlers::api_versions(&self.apis, version, request)
    }

    fn handle(&self, context: RequestContext, head: RequestHead) -> Result<HandlerResult, FrameError> {
        self.apis.clone().handle(context, &head).map(HandlerResult::Concurrent)
    }

    fn timeout(&self, _: ApiKey) -> Duration {
        self.apis.request_timeout
    }

    fn is_pipelined(&self, _: ApiKey) -> bool {
        true
    }

    fn until_serving(&self) -> BoxFuture<'_, bool> {
        Box::pin(async {
            let mut polls = 0;
            while !self.has_caught_up() {
                polls += 1;
                if polls == CATCH_UP_POLLS_SILENT {
                    self.wait_warning.call_once(|| {
                        tracing::warn!("controller has not caught up, and admits only super.users: list all nodes");
                    });
                }
                time::sleep(CATCH_UP_POLL_INTERVAL).await;
            }
            true
        })
    }

    /// A disconnect is the first sign that a broker has failed.
    fn on_close<'a>(&'a self, info: &'a ConnectionInfo) -> BoxFuture<'a, ()> {
        let senders = std::mem::take(&mut *info.heartbeat_senders.lock());
        Box::pin(async move {
            for broker_id in senders {
                self.apis.controller.report_disconnect(broker_id).await;
            }
        })
    }
}

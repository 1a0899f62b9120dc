//! Ends TLS on one client connection, records its requests, and gives them the faults that a test has asked for.

use super::{CLIENTS, RecordedRequest, Route};
use crate::CLIENT_ID;
use bytes::Bytes;
use protocol::{
    error_code::ErrorCode,
    frame::RequestHead,
    tree::{Struct, response_errors},
};
use proxy::{
    Direction, Effect, FiredFault, Frames, Interceptor, When,
    rejection::Selection,
    subjects::{Subjects, TopicNames},
};
use runtime::{net::Stream, sync::Lock, time};
use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

/// A little more than the default of `socket.request.max.bytes`, and less than the length that a TLS handshake spells.
const REQUEST_BYTES_MAX: usize = 256 << 20;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);

struct ClientConnection<'a> {
    route: &'a Route,
    /// Whether the client is the supervisor.
    is_exempt: AtomicBool,
}

/// Returns when either side or a fault has ended the connection.
pub(super) async fn forward(route: &Route, inbound: Stream, outbound: Stream) {
    let Ok(Ok((inbound, _))) = time::timeout(HANDSHAKE_TIMEOUT, route.proxy.encryption.encrypt(inbound)).await else {
        return;
    };
    let (from_client, to_client) = inbound.into_split();
    let connection = ClientConnection { route, is_exempt: AtomicBool::new(false) };
    proxy::forward(&connection, (Frames::new(from_client, REQUEST_BYTES_MAX), to_client), outbound).await;
}

impl Interceptor for ClientConnection<'_> {
    type Note = Arc<RecordedRequest>;

    fn topic_names(&self) -> &Lock<TopicNames> {
        &self.route.proxy.topic_names
    }

    async fn cross(&self, direction: Direction, head: Option<&RequestHead>) {
        if let Some(head) = head {
            self.is_exempt.store(head.client_id.as_deref() == Some(CLIENT_ID), Relaxed);
        }
        let link = match direction {
            Direction::Request => (CLIENTS, self.route.node),
            Direction::Response => (self.route.node, CLIENTS),
        };
        if !self.is_exempt.load(Relaxed) {
            self.route.proxy.network.pass(link).await;
        }
    }

    async fn on_request(&self, head: &RequestHead, _: &Struct, subjects: Subjects) -> Self::Note {
        let recorded = Arc::new(RecordedRequest {
            time_ms: time::wall_now(),
            node: self.route.node,
            api: head.api.name,
            version: head.api_version,
            client_id: head.client_id.as_deref().unwrap_or_default().to_owned(),
            subjects,
            fault: OnceLock::new(),
            errors: OnceLock::new(),
        });
        if !self.is_exempt.load(Relaxed) {
            self.route.proxy.log.record(recorded.clone());
        }
        recorded
    }

    fn fire(&self, request: &Self::Note, has_effect: &dyn Fn(When, &Effect, &Selection) -> bool) -> Option<FiredFault> {
        if request.client_id == CLIENT_ID { None } else { self.route.proxy.faults.fire(request, has_effect) }
    }

    fn on_delivery(&self, request: &Self::Note, head: &RequestHead, frame: Bytes) -> Bytes {
        request.errors.get_or_init(|| response_errors(head, &frame).into_iter().map(ErrorCode::name).collect());
        let Some(host) = &self.route.external_host else { return frame };
        proxy::with_addresses(head, frame, host, &|id| self.route.proxy.external_ports.lock().get(&id).copied())
    }

    async fn on_end(&self) {
        self.route.close_ports_if_down().await;
    }
}

//! One connection from a broker or another controller: reads request frames and writes the responses in request order.
//!
//! Requests start in arrival order and run concurrently. A request that waits (for a commit, or in a long poll) delays
//! later responses but not their processing: a Raft heartbeat must take effect while the entries before it are still
//! being synced. API-specific code is in `handlers.rs`.

use super::handlers::{ControllerApis, InFlightRequest, api_versions};
use bytes::BytesMut;
use futures_util::{StreamExt, stream::FuturesOrdered};
use protocol::{
    api::Plane,
    frame::{FrameReader, encode_unsupported_api_versions, parse_request_head},
    ids::BrokerId,
};
use requests::{
    context::{ConnectionInfo, RequestContext, ResponseAction, ResponseFuture},
    handshake::{HANDSHAKE_TIMEOUT, Handshake, HandshakeError},
    sasl_session::{SaslResponse, SaslSession, is_sasl_api},
};
use runtime::{
    net::{Stream, WriteHalf},
    sync::Shutdown,
    time,
};
use security::ListenerSecurity;
use std::{
    collections::{BTreeSet, VecDeque},
    future::Future,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    time::Duration,
};

/// The maximum number of in-flight requests per connection.
const IN_FLIGHT_MAX: usize = 64;

/// The minimum interval between idle checks, which repeat while a response is pending.
const IDLE_CHECK_MIN: Duration = Duration::from_secs(1);

/// The brokers that sent heartbeats over a connection. A disconnect is the first sign that they have failed.
pub type HeartbeatSenders = BTreeSet<BrokerId>;

/// The reason why a connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CloseReason {
    /// The peer disconnected, violated the protocol or was idle for too long.
    Broken,
    /// This controller is shutting down.
    Stopping,
}

/// Per-connection limits.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionLimits {
    /// The maximum request size in bytes.
    pub frame_bytes_max: usize,
    /// The maximum idle time before the connection is closed.
    pub idle_max: Duration,
}

/// Runs TLS and SASL, as far as the listener has them. Returns `None` if the peer fails to authenticate in time.
pub async fn admit(
    stream: Stream,
    peer: SocketAddr,
    listener: Arc<ListenerSecurity>,
    handlers: &ControllerApis,
) -> Option<(Handshake, Arc<ConnectionInfo>)> {
    let (name, plane) = (listener.name.clone(), Plane::Controller);
    let authenticate = async {
        let mut handshake = Handshake::start(stream, peer, listener).await?;
        let api_versions = |version, request: &_| api_versions(handlers, version, request);
        handshake.authenticate(plane, || handlers.raft.applied().security(), api_versions).await?;
        Ok::<_, HandshakeError>(handshake)
    };
    let handshake = time::timeout(HANDSHAKE_TIMEOUT, authenticate).await.ok()?.ok()?;
    let info = ConnectionInfo::new(name, plane, peer, handshake.principal.clone(), handlers.authorizer.clone());
    Some((handshake, Arc::new(info)))
}

/// Serves a connection until it ends. Returns the brokers that sent heartbeats over it, or none if it ended with
/// [`CloseReason::Stopping`].
pub async fn serve(
    handshake: Handshake,
    info: Arc<ConnectionInfo>,
    handlers: Arc<ControllerApis>,
    limits: ConnectionLimits,
    shutdown: Shutdown,
) -> HeartbeatSenders {
    let Handshake { stream, received: mut buffer, mut session, .. } = handshake;
    let (mut read, mut write) = stream.into_split();
    let frames = FrameReader::new(limits.frame_bytes_max);
    let mut last_read = time::now();
    let mut idle = time::sleep(limits.idle_max);
    let (mut responses, mut senders) = (FuturesOrdered::new(), HeartbeatSenders::new());
    let stopping = shutdown.requested();
    let mut stopping = std::pin::pin!(stopping);
    let end = loop {
        match start_requests(&handlers, (&info, &mut session), &frames, &mut buffer, &mut responses, &mut senders) {
            Ok(()) => {}
            Err(error) => {
                tracing::info!(%error, "closing connection: request refused");
                break CloseReason::Broken;
            }
        }
        runtime::select! {
            () = &mut stopping => break CloseReason::Stopping,
            Some(response) = responses.next(), if !responses.is_empty() => {
                if !send(&mut write, response, &mut responses, &mut stopping).await {
                    break CloseReason::Broken;
                }
            }
            result = read.read(&mut buffer), if responses.len() < IN_FLIGHT_MAX => match result {
                Ok(0) => break CloseReason::Broken,
                Ok(_) => last_read = time::now(),
                Err(error) => {
                    tracing::debug!(%error, "connection read failed");
                    break CloseReason::Broken;
                }
            },
            () = &mut idle => {
                // The timer is not reset on each read. Instead, the deadline is recomputed when it fires.
                let until = last_read + limits.idle_max;
                if until <= time::now() && responses.is_empty() {
                    tracing::debug!("closing idle connection");
                    break CloseReason::Broken;
                }
                idle.reset(until.max(time::now() + IDLE_CHECK_MIN));
            }
        }
    };
    if end == CloseReason::Stopping { HeartbeatSenders::new() } else { senders }
}

/// Starts handling the buffered requests, up to the in-flight limit.
fn start_requests(
    handlers: &Arc<ControllerApis>,
    (info, session): (&Arc<ConnectionInfo>, &mut Option<SaslSession>),
    frames: &FrameReader,
    buffer: &mut BytesMut,
    responses: &mut FuturesOrdered<ResponseFuture>,
    senders: &mut HeartbeatSenders,
) -> Result<(), HandshakeError> {
    while responses.len() < IN_FLIGHT_MAX {
        let Some(frame) = frames.next(buffer)? else { return Ok(()) };
        let head = parse_request_head(frame, Plane::Controller)?;
        if head.is_unsupported_api_versions() {
            let head = encode_unsupported_api_versions(head.correlation_id).freeze();
            responses.push_back(Box::pin(std::future::ready(ResponseAction::Send { head, body: Vec::new() })));
            continue;
        }
        let (now, security) = (time::now(), handlers.raft.applied().security());
        match session {
            Some(session) if is_sasl_api(head.api_key) => {
                let SaslResponse { action, failure_delay: None } = session.handle(&head, &security)? else {
                    return Err(HandshakeError::Refused("re-authentication failed"));
                };
                responses.push_back(Box::pin(std::future::ready(action)));
                continue;
            }
            Some(session) => session.check(&security, now).map_err(HandshakeError::Refused)?,
            None => {}
        }
        let client_id = head.client_id.as_deref().map(Arc::from);
        let context = RequestContext::new(info.clone(), &head, client_id, now + handlers.request_timeout, security);
        let InFlightRequest { response, heartbeat_of } = handlers.clone().handle(context, &head)?;
        senders.extend(heartbeat_of);
        responses.push_back(response);
    }
    Ok(())
}

/// Writes a response, and those that complete meanwhile. Returns false if a write fails, a request closes the
/// connection, or the controller shuts down.
///
/// The other requests keep running. Otherwise a peer that stops reading could keep an authorized request until its
/// permission is gone.
async fn send(
    write: &mut WriteHalf,
    first: ResponseAction,
    responses: &mut FuturesOrdered<ResponseFuture>,
    stopping: &mut Pin<&mut impl Future<Output = ()>>,
) -> bool {
    let mut completed = VecDeque::from([first]);
    while let Some(response) = completed.pop_front() {
        let ResponseAction::Send { head, .. } = response else { return false };
        let mut sending = std::pin::pin!(write.send(&head, &[]));
        let sent = loop {
            runtime::select! {
                // A peer that does not read must not block shutdown.
                () = stopping.as_mut() => return false,
                sent = sending.as_mut() => break sent,
                Some(next) = responses.next(), if !responses.is_empty() => completed.push_back(next),
            }
        };
        if sent.is_err() {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use runtime::{net::Listener, sync::Notify, task};

    #[test]
    fn request_runs_while_peer_does_not_read_earlier_response() {
        task::block_on_real(async {
            let listener = Listener::bind("127.0.0.1:0").await.unwrap();
            let stream = Stream::connect(&listener.local_address().to_string()).await.unwrap();
            let (_read, mut write) = stream.into_split();
            let ran = Arc::new(Notify::new());
            let signal = ran.clone();
            let request: ResponseFuture = Box::pin(async move {
                signal.notify_one();
                ResponseAction::NoOp
            });
            let mut responses = FuturesOrdered::from_iter([request]);
            let unread = ResponseAction::Send { head: vec![0; 64 << 20].into(), body: Vec::new() };
            let mut stopping = std::pin::pin!(ran.notified());
            let sending = send(&mut write, unread, &mut responses, &mut stopping);
            assert_eq!(time::timeout(Duration::from_secs(60), sending).await.ok(), Some(false));
            assert!(responses.is_empty());
        });
    }
}

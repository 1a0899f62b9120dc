//! One connection of a broker or another controller: frames in, answers out, in the order of the requests.
//!
//! Requests are begun in the order in which they came and go on side by side, so that one that waits (for a majority, for
//! news) holds the answers behind it but not their work: a heartbeat of Raft must count although the entries before it are
//! still being synced. It knows no API; `handlers.rs` does.

use super::handlers::{ControllerApis, InFlightRequest};
use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt, stream::FuturesOrdered};
use protocol::{
    api::Plane,
    frame::{FrameReader, encode_unsupported_api_versions, parse_request_head},
    ids::BrokerId,
};
use runtime::{
    net::{Stream, WriteHalf},
    sync::Shutdown,
    time,
};
use std::{collections::BTreeSet, future::Future, pin::Pin, sync::Arc, time::Duration};

/// How many requests of one connection may be on their way at once.
const IN_FLIGHT_MAX: usize = 64;

/// How soon at least an idle connection is looked at again while it waits for an answer of ours.
const IDLE_CHECK_MIN: Duration = Duration::from_secs(1);

/// An answer to come; without one the connection closes.
pub type PendingResponse = Pin<Box<dyn Future<Output = Option<Bytes>> + Send>>;

/// The brokers whose heartbeats came over a connection: when it breaks, that is a first sign that they are gone.
pub type HeartbeatSenders = BTreeSet<BrokerId>;

/// Why a connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CloseReason {
    /// The peer is gone, or broke the protocol.
    Broken,
    /// This controller stops.
    Stopping,
}

/// What a connection may do.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionLimits {
    /// The largest request, in bytes.
    pub frame_bytes_max: usize,
    /// How long it may be silent.
    pub idle_max: Duration,
}

/// Serves a connection until it ends. Returns whose heartbeats it carried, unless this controller ended it.
pub async fn serve(
    stream: Stream,
    handlers: Arc<ControllerApis>,
    limits: ConnectionLimits,
    shutdown: Shutdown,
) -> HeartbeatSenders {
    let (mut read, mut write) = stream.into_split();
    let frames = FrameReader::new(limits.frame_bytes_max);
    let mut last_read = time::now();
    let mut idle = time::sleep(limits.idle_max);
    let (mut buffer, mut responses, mut senders) = (BytesMut::new(), FuturesOrdered::new(), HeartbeatSenders::new());
    let stopping = shutdown.requested();
    let mut stopping = std::pin::pin!(stopping);
    let end = loop {
        match start_requests(&handlers, &frames, &mut buffer, &mut responses, &mut senders) {
            Ok(()) => {}
            Err(error) => {
                tracing::info!(%error, "a connection is closed");
                break CloseReason::Broken;
            }
        }
        runtime::select! {
            () = &mut stopping => break CloseReason::Stopping,
            Some(response) = responses.next(), if !responses.is_empty() => {
                let Some(response) = response else { break CloseReason::Broken };
                if !send(&mut write, response, &mut stopping).await {
                    break CloseReason::Broken;
                }
            }
            result = read.read(&mut buffer), if responses.len() < IN_FLIGHT_MAX => match result {
                Ok(0) => break CloseReason::Broken,
                Ok(_) => last_read = time::now(),
                Err(error) => {
                    tracing::debug!(%error, "a connection broke");
                    break CloseReason::Broken;
                }
            },
            () = &mut idle => {
                // Armed once, not at each read: what came meanwhile is looked at when it rings.
                let until = last_read + limits.idle_max;
                if until <= time::now() && responses.is_empty() {
                    tracing::debug!("an idle connection is closed");
                    break CloseReason::Broken;
                }
                idle.reset(until.max(time::now() + IDLE_CHECK_MIN));
            }
        }
    };
    if end == CloseReason::Stopping { HeartbeatSenders::new() } else { senders }
}

/// Begins the requests that have arrived, as far as there may be more.
fn start_requests(
    handlers: &Arc<ControllerApis>,
    frames: &FrameReader,
    buffer: &mut BytesMut,
    responses: &mut FuturesOrdered<PendingResponse>,
    senders: &mut HeartbeatSenders,
) -> Result<(), protocol::frame::FrameError> {
    while responses.len() < IN_FLIGHT_MAX {
        let Some(frame) = frames.next(buffer)? else { return Ok(()) };
        let head = parse_request_head(frame, Plane::Controller)?;
        if head.is_unsupported_api_versions() {
            let response = encode_unsupported_api_versions(head.correlation_id).freeze();
            responses.push_back(Box::pin(std::future::ready(Some(response))));
            continue;
        }
        let InFlightRequest { response, heartbeat_of } = handlers.clone().handle(&head)?;
        senders.extend(heartbeat_of);
        responses.push_back(response);
    }
    Ok(())
}

/// Writes an answer; false when that is no longer possible.
async fn send(write: &mut WriteHalf, response: Bytes, stopping: &mut Pin<&mut impl Future<Output = ()>>) -> bool {
    runtime::select! {
        // A peer that reads nothing must not keep this controller from stopping.
        () = stopping => false,
        sent = write.send(&response, &[]) => sent.is_ok(),
    }
}

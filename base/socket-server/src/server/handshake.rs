//! The start of an accepted connection: TLS, then SASL. No handler sees the connection until both have succeeded.
//!
//! Until then, frames are small, requests are answered one at a time, and any API other than ApiVersions and those of
//! SASL closes the connection. The caller limits the time ([`HANDSHAKE_TIMEOUT`]) and the number of such connections
//! (`pending`). What they have received is charged to the clients' budget, but they never wait for it.

use super::budget::{BudgetShare, MemoryUsage, WaitingFor};
use crate::{
    authorizer::Principal,
    context::ResponseAction,
    sasl_session::{SaslSession, encode, is_sasl_api},
};
use bytes::{Bytes, BytesMut};
use metadata::image::SecurityImage;
use protocol::{
    api::{API_VERSIONS, ApiKey, Plane, SASL_HANDSHAKE},
    frame::{
        FrameError, FrameReader, LENGTH_BYTES, RequestHead, decode_body, encode_unsupported_api_versions,
        parse_request_head,
    },
    messages::{ApiVersionsRequest, ApiVersionsResponse},
};
use runtime::{net::Stream, time};
use security::ListenerSecurity;
use std::{
    io,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

/// How long a connection may take to authenticate.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a client has to read that its authentication failed, before the connection closes.
const LINGER: Duration = Duration::from_millis(250);
/// The position of the client id's length in a request frame: after the API key, its version and the correlation id.
const CLIENT_ID_AT: usize = LENGTH_BYTES + 8;
/// [`Handshake::peek`] returns no longer client id than this.
const PEEKED_BYTES_MAX: usize = 64;

/// The reason why a connection is closed before it is served.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// A socket operation or the TLS handshake failed, or the peer closed the connection.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A request is malformed or too large.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// The server refuses the connection for this reason.
    #[error("{0}")]
    Refused(&'static str),
}

/// A connection whose peer is being authenticated, and afterwards the result.
pub struct Handshake {
    /// The connection, encrypted if the listener has TLS.
    pub stream: Stream,
    /// The bytes that have been received and not consumed.
    pub(super) received: BytesMut,
    pub(super) share: BudgetShare,
    /// The identity that TLS or SASL has established; otherwise the anonymous principal.
    pub(super) principal: Principal,
    /// Present once [`Self::authenticate`] has succeeded on a listener with SASL.
    pub(super) session: Option<SaslSession>,
    listener: Arc<ListenerSecurity>,
    peer: SocketAddr,
}

impl Handshake {
    /// Runs the TLS handshake, if the listener has TLS.
    ///
    /// # Errors
    /// The handshake fails. That is logged, unless the peer only disconnected.
    pub(super) async fn start(
        stream: Stream,
        peer: SocketAddr,
        listener: Arc<ListenerSecurity>,
        share: BudgetShare,
    ) -> Result<Self, HandshakeError> {
        let (stream, user) = listener.encrypt(stream).await.inspect_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData {
                listener.failures.fetch_add(1, Ordering::Relaxed);
                tracing::info!(listener = &*listener.name, %peer, reason = error.to_string(), "TLS handshake failed");
            }
        })?;
        let principal = user.map_or_else(Principal::anonymous, |user| Principal::user(&user));
        Ok(Self { stream, received: BytesMut::new(), share, principal, session: None, listener, peer })
    }

    /// Returns the TLS and SASL configuration of the listener.
    pub fn listener(&self) -> &ListenerSecurity {
        &self.listener
    }

    /// Returns the API key and the client id of the next request, without consuming it. The id is empty if it is null,
    /// long, or not within the frame.
    ///
    /// # Errors
    /// The connection closes, or the frame is longer than `frame_bytes_max`.
    pub async fn peek(&mut self, frame_bytes_max: usize) -> Result<(ApiKey, String), HandshakeError> {
        let length = self.bytes_at::<LENGTH_BYTES>(0).await?;
        let frame_end = LENGTH_BYTES + FrameReader::new(frame_bytes_max).bytes_needed(&length)?;
        if frame_end < CLIENT_ID_AT + 2 {
            return Err(FrameError::BadHeader.into());
        }
        let length = usize::from(u16::from_be_bytes(self.bytes_at(CLIENT_ID_AT).await?));
        let key = ApiKey(i16::from_be_bytes(self.bytes_at(LENGTH_BYTES).await?));
        let range = CLIENT_ID_AT + 2..CLIENT_ID_AT + 2 + length;
        if length > PEEKED_BYTES_MAX || range.end > frame_end {
            return Ok((key, String::new()));
        }
        self.bytes_at::<0>(range.end).await?;
        Ok((key, String::from_utf8_lossy(&self.received[range]).into_owned()))
    }

    /// Runs SASL, if the listener has it. `image` returns the current users, and `api_versions` the response to an
    /// ApiVersions request of a given version.
    ///
    /// # Errors
    /// The authentication fails, or the client sends anything else.
    pub(super) async fn authenticate(
        &mut self,
        plane: Plane,
        image: impl Fn() -> Arc<SecurityImage>,
        api_versions: impl Fn(i16, &ApiVersionsRequest) -> ApiVersionsResponse,
    ) -> Result<(), HandshakeError> {
        if !self.listener.protocol.uses_sasl() {
            return Ok(());
        }
        let mut session = SaslSession::new(self.listener.clone(), self.peer);
        while session.principal().is_none() {
            let head = self.next_request(plane).await.inspect_err(|error| self.log_unexpected(error))?;
            if head.api_key == API_VERSIONS {
                let action = match head.is_unsupported_api_versions() {
                    true => ResponseAction::Send {
                        head: encode_unsupported_api_versions(head.correlation_id).freeze(),
                        body: Vec::new(),
                    },
                    false => encode(&head, &api_versions(head.api_version, &decode_body(&head)?))?,
                };
                self.respond(action).await?;
            } else if is_sasl_api(head.api_key) {
                let response = session.handle(&head, &image())?;
                if let Some(delay) = response.failure_delay {
                    time::sleep(delay).await;
                    self.respond(response.action).await?;
                    // kafka-python discards a response that arrives together with the end of the stream.
                    let _ = time::timeout(LINGER, self.receive()).await;
                    return Err(HandshakeError::Refused("authentication failed"));
                }
                self.respond(response.action).await?;
                if (head.api_key, head.api_version) == (SASL_HANDSHAKE, 0) {
                    self.exchange_bare_tokens(&mut session, &image).await?;
                }
            } else {
                let listener = &*self.listener.name;
                let peer = self.peer;
                let api = head.api.name;
                self.listener.failures.fetch_add(1, Ordering::Relaxed);
                tracing::info!(listener, %peer, api, "authentication failed: the client does not use SASL");
                return Err(HandshakeError::Refused("request before authentication"));
            }
        }
        self.principal = session.principal().expect("the loop ends with a principal");
        self.session = Some(session);
        Ok(())
    }

    /// After version 0 of SaslHandshake, frames hold only tokens, and a failure has no response (KIP-43).
    async fn exchange_bare_tokens(
        &mut self,
        session: &mut SaslSession,
        image: &impl Fn() -> Arc<SecurityImage>,
    ) -> Result<(), HandshakeError> {
        while session.principal().is_none() {
            let token = self.next_frame().await?;
            let response = session.authenticate(&token, &image());
            if response.error_code != 0 {
                time::sleep(self.listener.failure_delay).await;
                return Err(HandshakeError::Refused("authentication failed"));
            }
            let length = (response.auth_bytes.len() as u32).to_be_bytes();
            self.stream.send(&length, &[response.auth_bytes.into()]).await?;
        }
        Ok(())
    }

    /// Reads the next request, which must be within `sasl.server.max.receive.size`.
    ///
    /// # Errors
    /// The connection closes, or the request is too large or does not exist on `plane`.
    pub async fn next_request(&mut self, plane: Plane) -> Result<RequestHead, HandshakeError> {
        Ok(parse_request_head(self.next_frame().await?, plane)?)
    }

    /// Sends a response.
    ///
    /// # Errors
    /// The connection closes, or `action` is not a response.
    pub async fn respond(&mut self, action: ResponseAction) -> Result<(), HandshakeError> {
        let ResponseAction::Send { head, body } = action else { return Err(HandshakeError::Refused("no response")) };
        Ok(self.stream.send(&head, &body).await?)
    }

    pub(super) fn log_unexpected(&self, error: &HandshakeError) {
        if let HandshakeError::Frame(error) = error {
            let listener = &*self.listener.name;
            tracing::info!(listener, peer = %self.peer, %error, "closing connection: invalid request");
        }
    }

    async fn next_frame(&mut self) -> Result<Bytes, HandshakeError> {
        let frames = FrameReader::new(self.listener.frame_bytes_max);
        loop {
            if let Some(frame) = frames.next(&mut self.received)? {
                // A peer that sends requests without pause must not occupy the thread.
                if !self.received.is_empty() {
                    runtime::task::yield_to_cheap_work().await;
                }
                return Ok(frame);
            }
            self.receive().await?;
        }
    }

    async fn bytes_at<const COUNT: usize>(&mut self, at: usize) -> io::Result<[u8; COUNT]> {
        loop {
            match self.received.get(at..).and_then(<[u8]>::first_chunk) {
                Some(bytes) => return Ok(*bytes),
                None => self.receive().await?,
            }
        }
    }

    async fn receive(&mut self) -> io::Result<()> {
        let usage = MemoryUsage { active: self.received.len(), delayed: 0 };
        let evicted = |_| io::Error::new(io::ErrorKind::OutOfMemory, "out of memory");
        self.share.set(usage, WaitingFor::Peer).map_err(evicted)?;
        match self.stream.read(&mut self.received).await? {
            0 => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "closed by peer")),
            _ => Ok(()),
        }
    }
}

//! The SASL state of one connection: its first authentication, re-authentication, and the end of its session
//! (`SaslServerAuthenticator`, KIP-43, KIP-152, KIP-368).
//!
//! Unlike in Kafka, deleting a SCRAM user also ends the user's sessions. A new password does not.

use crate::{authorizer::Principal, context::ResponseAction};
use bytes::Bytes;
use metadata::image::SecurityImage;
use protocol::{
    api::{ApiKey, SASL_AUTHENTICATE, SASL_HANDSHAKE},
    error_code::ErrorCode,
    frame::{FrameError, RequestHead, decode_body, encode_response},
    ids::MetadataOffset,
    messages::{
        Encodable, HeaderVersion, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
        SaslHandshakeResponse, StrBytes,
    },
    security::{ScramCredential, ScramMechanism},
};
use runtime::{
    mutant,
    time::{self, Instant},
};
use security::{
    ListenerSecurity,
    sasl::{SaslFailure, SaslStep, ScramUsers, ServerExchange},
};
use std::{
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

/// The longest session, which keeps a token's expiry within the range of an instant.
const SESSION_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 3_600);

/// The response to a SASL request.
pub struct SaslResponse {
    /// The encoded frame.
    pub action: ResponseAction,
    /// If the authentication has failed, the time to wait before responding. The connection must then close.
    pub failure_delay: Option<Duration>,
}

/// The SASL state of a connection to a listener with SASL.
pub struct SaslSession {
    listener: Arc<ListenerSecurity>,
    peer: SocketAddr,
    /// The position of the chosen mechanism among the listener's.
    mechanism: Option<usize>,
    state: SessionState,
    user: Option<AuthenticatedUser>,
}

enum SessionState {
    Idle,
    Exchanging(ServerExchange),
    Failed,
}

struct AuthenticatedUser {
    name: String,
    expires_at: Option<Instant>,
    /// For a SCRAM user, the mechanism and the origin of the credential.
    credential: Option<(ScramMechanism, MetadataOffset)>,
}

struct ImageUsers<'a>(&'a SecurityImage);

impl ScramUsers for ImageUsers<'_> {
    fn credential(&self, user: &str, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        self.0.credential(user, mechanism).map(|stored| &stored.credential)
    }

    fn decoy_key(&self) -> &[u8] {
        self.0.cluster_secret.as_ref().map_or(&[], |secret| &secret.0)
    }
}

/// Returns whether [`SaslSession::handle`] serves an API.
pub fn is_sasl_api(key: ApiKey) -> bool {
    key == SASL_HANDSHAKE || key == SASL_AUTHENTICATE
}

/// Returns the response to SaslHandshake on a connection without SASL (`KafkaApis.handleSaslHandshakeRequest`).
pub fn unexpected_handshake() -> SaslHandshakeResponse {
    SaslHandshakeResponse::default().with_error_code(ErrorCode::IllegalSaslState.code())
}

/// Returns the response to SaslAuthenticate without a preceding SaslHandshake.
pub fn unexpected_authenticate() -> SaslAuthenticateResponse {
    let message = StrBytes::from_static_str("SaslAuthenticate request received without a successful SaslHandshake");
    SaslAuthenticateResponse::default()
        .with_error_code(ErrorCode::IllegalSaslState.code())
        .with_error_message(Some(message))
}

impl SaslSession {
    pub(crate) fn new(listener: Arc<ListenerSecurity>, peer: SocketAddr) -> Self {
        Self { listener, peer, mechanism: None, state: SessionState::Idle, user: None }
    }

    /// Returns the principal, once the first authentication has succeeded.
    pub(crate) fn principal(&self) -> Option<Principal> {
        self.user.as_ref().map(|user| Principal::user(&user.name))
    }

    /// Checks that the connection may send a request other than SASL's.
    ///
    /// # Errors
    /// The reason for closing the connection.
    #[mutant("deleted-user-keeps-session", user.credential => None)]
    pub fn check(&self, image: &SecurityImage, now: Instant) -> Result<(), &'static str> {
        let (SessionState::Idle, Some(user)) = (&self.state, &self.user) else {
            return Err("SASL authentication is not complete");
        };
        if user.expires_at.is_some_and(|expires_at| now >= expires_at) {
            return Err("the SASL session has expired");
        }
        match user.credential {
            Some((mechanism, created_at))
                if image.credential(&user.name, mechanism).is_none_or(|now| now.created_at != created_at) =>
            {
                Err("the SCRAM user has been deleted")
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Handles a request for which [`is_sasl_api`] is true.
    ///
    /// # Errors
    /// The request cannot be decoded, or exceeds `sasl.server.max.receive.size`.
    pub fn handle(&mut self, head: &RequestHead, image: &SecurityImage) -> Result<SaslResponse, FrameError> {
        if head.body.len() > self.listener.frame_bytes_max {
            let declared = i32::try_from(head.body.len()).unwrap_or(i32::MAX);
            return Err(FrameError::BadLength { declared, limit: self.listener.frame_bytes_max });
        }
        // As in Kafka, only a session with a lifetime can be renewed, and any other SASL request leaves it as it is.
        let is_renewal = |user: &AuthenticatedUser| {
            user.expires_at.is_some() && head.api_key == SASL_HANDSHAKE && head.api_version > 0
        };
        let is_superfluous =
            matches!(self.state, SessionState::Idle) && self.user.as_ref().is_some_and(|user| !is_renewal(user));
        let action = if is_superfluous && head.api_key == SASL_HANDSHAKE {
            encode(head, &unexpected_handshake())?
        } else if is_superfluous {
            encode(head, &unexpected_authenticate())?
        } else if head.api_key == SASL_HANDSHAKE {
            encode(head, &self.handshake(&decode_body::<SaslHandshakeRequest>(head)?.mechanism))?
        } else {
            encode(head, &self.authenticate(&decode_body::<SaslAuthenticateRequest>(head)?.auth_bytes, image))?
        };
        let failure_delay = matches!(self.state, SessionState::Failed).then_some(self.listener.failure_delay);
        Ok(SaslResponse { action, failure_delay })
    }

    fn handshake(&mut self, name: &str) -> SaslHandshakeResponse {
        let enabled = self.listener.mechanisms.iter().map(|mechanism| StrBytes::from_static_str(mechanism.name));
        let response = SaslHandshakeResponse::default().with_mechanisms(enabled.collect());
        let (code, reason) = match self.listener.mechanisms.iter().position(|mechanism| mechanism.name == name) {
            _ if !matches!(self.state, SessionState::Idle) => {
                (ErrorCode::IllegalSaslState, "repeated SaslHandshake".to_owned())
            }
            None => (ErrorCode::UnsupportedSaslMechanism, format!("the mechanism {name:.100} is not enabled")),
            chosen if self.mechanism.is_some() && self.mechanism != chosen => {
                (ErrorCode::IllegalSaslState, "the mechanism changed in a re-authentication".to_owned())
            }
            chosen => {
                self.mechanism = chosen;
                self.state = SessionState::Exchanging(ServerExchange::default());
                return response;
            }
        };
        self.fail(&SaslFailure { user: None, reason });
        response.with_error_code(code.code())
    }

    /// Processes one token of the client.
    pub(crate) fn authenticate(&mut self, token: &[u8], image: &SecurityImage) -> SaslAuthenticateResponse {
        let (SessionState::Exchanging(exchange), Some(chosen)) = (&mut self.state, self.mechanism) else {
            self.fail(&SaslFailure { user: None, reason: "SaslAuthenticate without SaslHandshake".to_owned() });
            return unexpected_authenticate();
        };
        let mechanism = &self.listener.mechanisms[chosen];
        let response = SaslAuthenticateResponse::default();
        let message = match mechanism.name {
            "PLAIN" => "Authentication failed: Invalid username or password".to_owned(),
            name => format!("Authentication failed due to invalid credentials with SASL mechanism {name}"),
        };
        let failure = match mechanism.step(exchange, token, &ImageUsers(image)) {
            Ok(SaslStep::Challenge(token)) => return response.with_error_message(None).with_auth_bytes(token.into()),
            Ok(SaslStep::Complete { user, .. }) if self.user.as_ref().is_some_and(|before| before.name != user) => {
                SaslFailure { user: Some(user), reason: "the user changed in a re-authentication".to_owned() }
            }
            Ok(SaslStep::Complete { token, user, expires_at_ms }) => {
                // Zero would mean that the session never expires.
                let remaining =
                    |at: i64| Duration::from_millis(at.saturating_sub(time::wall_now()).max(1).unsigned_abs());
                let lifetime = expires_at_ms.map(remaining).into_iter().chain(mechanism.session_max).min();
                let lifetime = lifetime.map(|lifetime| lifetime.min(SESSION_MAX));
                let credential =
                    mechanism.scram().and_then(|scram| Some((scram, image.credential(&user, scram)?.created_at)));
                let expires_at = lifetime.map(|lifetime| time::now() + lifetime);
                self.user = Some(AuthenticatedUser { name: user, expires_at, credential });
                self.state = SessionState::Idle;
                let lifetime_ms = lifetime.map_or(0, |lifetime| lifetime.as_millis() as i64);
                return response
                    .with_error_message(None)
                    .with_auth_bytes(Bytes::from(token))
                    .with_session_lifetime_ms(lifetime_ms);
            }
            Err(failure) => failure,
        };
        self.fail(&failure);
        response.with_error_code(ErrorCode::SaslAuthenticationFailed.code()).with_error_message(Some(message.into()))
    }

    fn fail(&mut self, failure: &SaslFailure) {
        self.state = SessionState::Failed;
        self.listener.failures.fetch_add(1, Ordering::Relaxed);
        tracing::info!(
            listener = &*self.listener.name,
            peer = %self.peer,
            mechanism = self.mechanism.map(|chosen| self.listener.mechanisms[chosen].name),
            user = failure.user.as_ref().map(|user| format!("{user:.300}")),
            reason = format!("{:.300}", failure.reason),
            "authentication failed"
        );
    }
}

impl Drop for SaslSession {
    fn drop(&mut self) {
        if let SessionState::Exchanging(exchange) = &self.state
            && let Some(failure) = exchange.rejection().cloned()
        {
            self.fail(&failure);
        }
    }
}

pub(crate) fn encode<T: Encodable + HeaderVersion>(
    head: &RequestHead,
    response: &T,
) -> Result<ResponseAction, FrameError> {
    let head = encode_response(head.correlation_id, head.api_version, response)?.freeze();
    Ok(ResponseAction::Send { head, body: Vec::new() })
}

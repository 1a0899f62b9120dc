//! SASL on a client's connection: the first authentication, and re-authentication before a session ends (KIP-368).

use super::{
    Connection, Handle, flush,
    handshake::{PeerVersions, RawConnection},
};
use crate::error::{ClientError, CloseCause};
use protocol::{
    error_code::ErrorCode,
    messages::{Message, Request, SaslAuthenticateRequest, SaslHandshakeRequest, StrBytes},
};
use runtime::time;
use security::sasl::{ClientExchange, SaslLogin};
use std::{sync::Weak, time::Duration};

/// The first version of SaslHandshake after which tokens travel in SaslAuthenticate requests (KIP-152).
const HANDSHAKE_VERSION: i16 = 1;
/// The part of a session's lifetime after which the client authenticates again.
const RENEWAL_FRACTION: f64 = 0.8;
/// The least time between two authentications, for a token that is about to expire.
const RENEWAL_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// A connection before or after its reader task has started.
pub(super) trait SaslTransport: Send {
    fn send<R: Request + Sync>(
        &mut self,
        version: i16,
        request: &R,
    ) -> impl Future<Output = Result<R::Response, ClientError>> + Send;
}

impl SaslTransport for RawConnection<'_> {
    fn send<R: Request + Sync>(
        &mut self,
        version: i16,
        request: &R,
    ) -> impl Future<Output = Result<R::Response, ClientError>> + Send {
        self.call(version, request)
    }
}

impl SaslTransport for Connection {
    fn send<R: Request + Sync>(
        &mut self,
        version: i16,
        request: &R,
    ) -> impl Future<Output = Result<R::Response, ClientError>> + Send {
        // The response follows those of all earlier requests, whose callers have their own timeouts.
        let pending = self.submit(version, request, Duration::from_secs(300));
        async { pending?.wait().await }
    }
}

/// Returns the version of SaslAuthenticate to use.
pub(super) fn version(address: &str, peer: &PeerVersions) -> Result<i16, ClientError> {
    let min = SaslAuthenticateRequest::VERSIONS.min;
    let max = SaslAuthenticateRequest::VERSIONS.max;
    let unsupported =
        || ClientError::UnsupportedVersion { address: address.to_owned(), api: "SaslAuthenticate", min, max };
    peer.get(&SaslAuthenticateRequest::KEY).map(|range| range.max.min(max)).ok_or_else(unsupported)
}

/// Authenticates with the result of [`SaslLogin::start`], and returns the session's lifetime if it is limited.
pub(super) async fn authenticate(
    transport: &mut impl SaslTransport,
    address: &str,
    login: &SaslLogin,
    (mut token, mut exchange): (Vec<u8>, ClientExchange<'_>),
    version: i16,
) -> Result<Option<Duration>, ClientError> {
    let failed =
        |cause: String| ClientError::Authentication { address: address.to_owned(), cause, has_no_token: false };
    let request = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(login.mechanism()));
    let response = transport.send(HANDSHAKE_VERSION, &request).await?;
    if response.error_code != ErrorCode::None.code() {
        let enabled: Vec<&str> = response.mechanisms.iter().map(StrBytes::as_str).collect();
        return Err(failed(match enabled[..] {
            [] => "the listener does not use SASL: set security.protocol to PLAINTEXT or SSL".to_owned(),
            _ => format!("the listener does not accept {}: use {}", login.mechanism(), enabled.join(" or ")),
        }));
    }
    loop {
        let response =
            transport.send(version, &SaslAuthenticateRequest::default().with_auth_bytes(token.into())).await?;
        let code = ErrorCode::from_wire(response.error_code);
        if code != ErrorCode::None {
            return Err(failed(response.error_message.as_deref().unwrap_or(code.message()).to_owned()));
        }
        match exchange.step(&response.auth_bytes).map_err(failed)? {
            Some(next) => token = next,
            None => {
                let lifetime_ms =
                    u64::try_from(response.session_lifetime_ms).ok().filter(|lifetime_ms| *lifetime_ms > 0);
                return Ok(lifetime_ms.map(|lifetime_ms| Duration::from_millis(lifetime_ms.min(1 << 40))));
            }
        }
    }
}

/// Authenticates again before each session ends, until the connection closes. Other requests wait meanwhile, because
/// a server closes a connection that sends them during the exchange.
pub(super) async fn renew_sessions(handle: Weak<Handle>, closed: impl Future<Output = CloseCause>, lifetime: Duration) {
    let mut closed = std::pin::pin!(closed);
    let mut wait = lifetime.mul_f64(RENEWAL_FRACTION);
    while time::timeout(wait.max(RENEWAL_INTERVAL_MIN), closed.as_mut()).await.is_err() {
        let Some(mut connection) = handle.upgrade().map(|handle| Connection { handle }) else { return };
        let shared = connection.handle.shared.clone();
        let Some(login) = shared.options.security.as_ref().and_then(|security| security.login()) else { return };
        let Ok(version) = self::version(&shared.address, &shared.versions) else { return };
        // The session goes on while an OAuth provider is slow or down.
        let Ok(start) = login.start().await else {
            wait = Duration::from_secs(1);
            continue;
        };
        shared.state.lock().outgoing.hold();
        let next = match authenticate(&mut connection, &shared.address, login, start, version).await {
            Ok(next) => next,
            Err(error) => return shared.close(CloseCause::Io(error.to_string())),
        };
        shared.state.lock().outgoing.release();
        flush(&shared);
        let Some(lifetime) = next else { return };
        wait = lifetime.mul_f64(RENEWAL_FRACTION);
    }
}

//! The SASL logins of a service. They end in the host, so the cluster and the recording see no credentials.
//!
//! The subject of a run is the service's handling of records: PLAIN and OAUTHBEARER accept any credentials, and no
//! request needs a login. SCRAM needs the password, because the server must prove that it knows it.

use crate::obstacle::Obstacle;
use bytes::Bytes;
use collections::SortedMap;
use protocol::{
    api::{self, Plane},
    error_code::ErrorCode,
    frame::{FrameError, LENGTH_BYTES, RequestHead, decode_body, encode_response, parse_request_head},
    messages::{
        Encodable, HeaderVersion, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
        SaslHandshakeResponse, StrBytes,
    },
    security::{SCRAM_ITERATIONS, ScramCredential, ScramMechanism, SecurityProtocol},
};
use scenario::ServiceWorkload;
use security::{
    ListenerPeers, ListenerSecurity, SecuritySettings,
    sasl::{SaslStep, ScramUsers, ServerExchange, scram},
};

const MECHANISMS: [&str; 4] = ["PLAIN", "OAUTHBEARER", "SCRAM-SHA-256", "SCRAM-SHA-512"];
/// The credentials last for one run, so they need no secret salt.
const SALT: &[u8] = b"gregor";

/// The logins that a run accepts.
pub struct Logins {
    is_enabled: bool,
    scram: ListenerSecurity,
    credentials: SortedMap<(String, &'static str), ScramCredential>,
}

impl Logins {
    pub fn new(service: &ServiceWorkload) -> Self {
        let mut credentials = SortedMap::new();
        let iterations = *SCRAM_ITERATIONS.start();
        for (name, password) in service.scram_users() {
            for mechanism in ScramMechanism::VALUES {
                let salted = scram::salted_password(mechanism, password, SALT, iterations);
                let credential = scram::credential(mechanism, &salted, SALT, iterations);
                credentials.insert((name.to_owned(), mechanism.name()), credential);
            }
        }
        let names = ScramMechanism::VALUES.map(ScramMechanism::name).join(",");
        let settings = SecuritySettings::new([("sasl.enabled.mechanisms", names)]);
        let scram =
            ListenerSecurity::load(&settings, "SERVICE", SecurityProtocol::SaslPlaintext, ListenerPeers::Clients);
        Self {
            is_enabled: service.sasl || !credentials.is_empty(),
            scram: scram.expect("SCRAM needs no other setting"),
            credentials,
        }
    }
}

impl ScramUsers for Logins {
    fn credential(&self, user: &str, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        self.credentials.get(&(user.to_owned(), mechanism.name()))
    }

    fn decoy_key(&self) -> &[u8] {
        SALT
    }
}

/// What becomes of a frame.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Reception {
    /// The host's own response. Without one, the frame goes to the cluster.
    pub response: Option<Bytes>,
    pub obstacle: Option<Obstacle>,
}

/// The login of one connection.
#[derive(Default)]
pub struct Login {
    /// The mechanism, from the handshake until the last token.
    mechanism: Option<String>,
    /// After SaslHandshake version 0, the tokens are frames without a request header (KIP-152).
    has_raw_tokens: bool,
    exchange: ServerExchange,
}

impl Login {
    /// Takes the next frame of the connection.
    pub fn receive(&mut self, logins: &Logins, frame: &Bytes) -> Reception {
        if self.has_raw_tokens && self.mechanism.is_some() {
            // Such a token has no error code, so the client gets an empty one that it cannot verify.
            let (token, obstacle) = self.step(logins, frame);
            return Reception { response: Some(token), obstacle };
        }
        let own = match parse_request_head(frame.clone(), Plane::Client) {
            Ok(head) if head.api_key == api::SASL_HANDSHAKE => self.shake_hands(logins, &head),
            Ok(head) if head.api_key == api::SASL_AUTHENTICATE && self.mechanism.is_some() => {
                self.authenticate(logins, &head)
            }
            Err(FrameError::UnknownApi(_) | FrameError::UnsupportedVersion { .. }) => {
                let [api, version] = [0, 2].map(|at| i16::from_be_bytes([frame[at], frame[at + 1]]));
                Some(Reception { response: None, obstacle: Some(Obstacle::Refused { api, version }) })
            }
            _ => None,
        };
        own.unwrap_or_default()
    }

    fn shake_hands(&mut self, logins: &Logins, head: &RequestHead) -> Option<Reception> {
        let name = decode_body::<SaslHandshakeRequest>(head).ok()?.mechanism.to_string();
        let (code, obstacle) = match MECHANISMS.contains(&name.as_str()) {
            false => (ErrorCode::UnsupportedSaslMechanism, Some(Obstacle::UnknownMechanism(printable(&name)))),
            true if !logins.is_enabled => (ErrorCode::IllegalSaslState, Some(Obstacle::SaslNotEnabled(name.clone()))),
            true => (ErrorCode::None, None),
        };
        let mechanism = obstacle.is_none().then_some(name);
        *self = Self { mechanism, has_raw_tokens: head.api_version == 0, ..Self::default() };
        let response = SaslHandshakeResponse::default().with_error_code(code.code());
        respond(head, &response.with_mechanisms(MECHANISMS.map(StrBytes::from_static_str).into()), obstacle)
    }

    fn authenticate(&mut self, logins: &Logins, head: &RequestHead) -> Option<Reception> {
        let (token, obstacle) = self.step(logins, &decode_body::<SaslAuthenticateRequest>(head).ok()?.auth_bytes);
        let code = if obstacle.is_some() { ErrorCode::SaslAuthenticationFailed } else { ErrorCode::None };
        let response = SaslAuthenticateResponse::default().with_error_code(code.code());
        respond(head, &response.with_auth_bytes(token), obstacle)
    }

    /// Returns the server's next token. An empty one accepts a login with PLAIN or OAUTHBEARER.
    fn step(&mut self, logins: &Logins, token: &[u8]) -> (Bytes, Option<Obstacle>) {
        let name = self.mechanism.take();
        let scram = logins.scram.mechanisms.iter().find(|it| Some(it.name) == name.as_deref());
        match scram.map(|scram| scram.step(&mut self.exchange, token, logins)) {
            None => (Bytes::new(), None),
            Some(Ok(SaslStep::Complete { token, .. })) => (token.into(), None),
            Some(Ok(SaslStep::Challenge(token))) => {
                self.mechanism = name;
                (token.into(), None)
            }
            Some(Err(failure)) => {
                (Bytes::new(), Some(Obstacle::LoginFailed(failure.user.as_deref().map(printable), failure.reason)))
            }
        }
    }
}

fn respond(
    head: &RequestHead,
    body: &(impl Encodable + HeaderVersion),
    obstacle: Option<Obstacle>,
) -> Option<Reception> {
    let frame = encode_response(head.correlation_id, head.api_version, body).ok()?;
    Some(Reception { response: Some(frame.freeze().slice(LENGTH_BYTES..)), obstacle })
}

/// Makes a name that a client has sent fit into one line.
fn printable(name: &str) -> String {
    const CHARS_MAX: usize = 100;
    name.escape_debug().take(CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{
        frame::encode_request,
        messages::{MetadataRequest, Request},
    };

    fn frame(version: i16, request: &impl Request) -> Bytes {
        encode_request(7, None, version, request).unwrap().freeze().slice(LENGTH_BYTES..)
    }

    fn handshake(version: i16, mechanism: &'static str) -> Bytes {
        frame(version, &SaslHandshakeRequest::default().with_mechanism(mechanism.into()))
    }

    fn logins(sasl: bool) -> Logins {
        Logins::new(&ServiceWorkload { sasl, ..ServiceWorkload::new("in") })
    }

    #[test]
    fn login_takes_one_raw_token_after_handshake_of_version_0_and_then_passes_requests_on() {
        let logins = logins(true);
        let mut login = Login::default();
        assert_eq!(login.receive(&logins, &handshake(0, "PLAIN")).obstacle, None);
        let accepted = Reception { response: Some(Bytes::new()), obstacle: None };
        assert_eq!(login.receive(&logins, &Bytes::from_static(b"\0ann\0secret")), accepted);
        assert_eq!(login.receive(&logins, &frame(4, &MetadataRequest::default())), Reception::default());
    }

    #[test]
    fn login_reports_obstacle_when_cluster_would_refuse_frame() {
        let obstacle = |frame: Bytes| Login::default().receive(&logins(false), &frame).obstacle;
        assert_eq!(obstacle(handshake(1, "PLAIN")), Some(Obstacle::SaslNotEnabled("PLAIN".into())));
        assert_eq!(obstacle(handshake(1, "GSSAPI")), Some(Obstacle::UnknownMechanism("GSSAPI".into())));
        let old_fetch = Bytes::from_static(&[0, 1, 0, 2, 0, 0, 0, 7]);
        assert_eq!(obstacle(old_fetch), Some(Obstacle::Refused { api: 1, version: 2 }));
        assert_eq!(obstacle(Bytes::from_static(&[0, 1, 0])), None);
    }
}

//! The start of a connection: TLS, API version negotiation (KIP-35, KIP-511), SASL, and between brokers the proof of
//! the cluster secret.
//!
//! It runs before the connection's reader task starts, so it uses the socket directly.

use super::{BrokerIdentity, ConnectionOptions, api_name, dialing::Destination, injected, sasl};
use crate::error::{ClientError, CloseCause};
use bytes::{Bytes, BytesMut};
use collections::SortedMap;
use protocol::api::{self, ApiKey};
use protocol::error_code::ErrorCode;
use protocol::frame::{FrameReader, decode_response, encode_request, response_correlation_id};
use protocol::internal::BrokerAuthenticateRequest;
use protocol::messages::{ApiVersionsRequest, Message, Request, StrBytes, VersionRange};
use runtime::{hold::HoldPoint, net::Stream, time};
use std::{io, time::Duration};

/// The latest version of ApiVersions that this client sends. Version 5 would cost a second round trip with every
/// Kafka before 4.4.
const LATEST_VERSION: i16 = 4;

/// The version range that the peer supports, by API key.
pub(super) type PeerVersions = SortedMap<i16, VersionRange>;

/// A new connection, and the bytes that were read past the last frame.
pub(super) struct RawConnection<'a> {
    pub(super) stream: Stream,
    pub(super) buffer: BytesMut,
    pub(super) versions: PeerVersions,
    pub(super) correlation_next: i32,
    /// The lifetime of the SASL session, if it is limited.
    pub(super) session_lifetime: Option<Duration>,
    address: &'a str,
    options: &'a ConnectionOptions,
}

/// Connects and authenticates. Each exchange after the version negotiation has a connect timeout of its own, so that a
/// network that is fast enough for a plain connection is also fast enough for a secured one.
pub(super) async fn open<'a>(
    address: &'a str,
    options: &'a ConnectionOptions,
) -> Result<RawConnection<'a>, ClientError> {
    let has_tls = options.security.as_ref().is_some_and(|security| security.uses_tls());
    let after = options.connect_timeout * if has_tls { 2 } else { 1 };
    let destination = Destination::resolve(address).await.map_err(|cause| connect_error(address, &cause))?;
    let mut wire = within(address, after, connect(address, &destination, options)).await?;
    if let Some(login) = options.security.as_ref().and_then(|security| security.login()) {
        let version = sasl::version(address, &wire.versions)?;
        let start = login.start().await.map_err(|cause| ClientError::Authentication {
            address: address.to_owned(),
            cause,
            has_no_token: true,
        })?;
        wire.session_lifetime = Box::pin(sasl::authenticate(&mut wire, address, login, start, version)).await?;
    }
    if let Some(identity) = options.broker {
        wire.prove(identity).await?;
    }
    Ok(wire)
}

/// Returns the highest version of an API that the codec (`ours`), our API table and the peer all support.
pub(super) fn common_version(
    address: &str,
    peer: &PeerVersions,
    key: ApiKey,
    mut ours: VersionRange,
) -> Result<i16, ClientError> {
    if let Some(api) = api::find(key) {
        ours = ours.intersect(&VersionRange { min: api.min, max: api.max });
    }
    let common = peer.get(&key.0).map(|peers| ours.intersect(peers)).filter(|common| !common.is_empty());
    common.map(|common| common.max).ok_or_else(|| ClientError::UnsupportedVersion {
        address: address.to_owned(),
        api: api_name(key),
        min: ours.min,
        max: ours.max,
    })
}

async fn within<T>(
    address: &str,
    after: Duration,
    step: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, ClientError> {
    time::timeout(after, step)
        .await
        .unwrap_or_else(|_| Err(ClientError::ConnectTimedOut { address: address.to_owned(), after }))
}

async fn connect<'a>(
    address: &'a str,
    destination: &Destination,
    options: &'a ConnectionOptions,
) -> Result<RawConnection<'a>, ClientError> {
    let mut stream = destination.dial(options.connect_timeout).await.map_err(|cause| connect_error(address, &cause))?;
    if let Some(security) = &options.security {
        stream = security.encrypt(stream, address).await.map_err(|cause| io_error(address, &cause))?;
    }
    let buffer = BytesMut::new();
    let versions = PeerVersions::new();
    let mut wire =
        RawConnection { stream, buffer, versions, correlation_next: 0, session_lifetime: None, address, options };
    wire.versions = wire.negotiate().await?;
    Ok(wire)
}

fn connect_error(address: &str, cause: &io::Error) -> ClientError {
    ClientError::Connect { address: address.to_owned(), kind: cause.kind(), cause: cause.to_string() }
}

/// TLS reports a rejected certificate as `InvalidData`: in the handshake, or with TLS 1.3 at the first read.
fn io_error(address: &str, cause: &io::Error) -> ClientError {
    match cause.kind() {
        io::ErrorKind::InvalidData => ClientError::Authentication {
            address: address.to_owned(),
            cause: format!("TLS: {cause}"),
            has_no_token: false,
        },
        _ => ClientError::Closed { address: address.to_owned(), cause: CloseCause::Io(cause.to_string()), sent: false },
    }
}

impl RawConnection<'_> {
    /// Sends ApiVersions at the latest version. If an older peer returns `UNSUPPORTED_VERSION` (error 35, in the
    /// version 0 layout), retries once at the version that the peer offers.
    async fn negotiate(&mut self) -> Result<PeerVersions, ClientError> {
        let mut version = LATEST_VERSION;
        for _ in 0..2 {
            let mut request = ApiVersionsRequest::default();
            if version >= 3 {
                request.client_software_name = StrBytes::from_static_str("gregor");
                request.client_software_version = StrBytes::from_static_str(env!("CARGO_PKG_VERSION"));
            }
            let response = self.exchange(version, &request).await?;
            let code = ErrorCode::from_wire(response.error_code);
            if code == ErrorCode::None {
                let range = |min, max| VersionRange { min, max };
                return Ok(response
                    .api_keys
                    .iter()
                    .map(|api| (api.api_key, range(api.min_version, api.max_version)))
                    .collect());
            }
            if code != ErrorCode::UnsupportedVersion || version == 0 {
                return Err(self.violation(format!("ApiVersions failed with {code}")));
            }
            let served = response.api_keys.iter().find(|api| api.api_key == ApiVersionsRequest::KEY);
            version = served.map_or(0, |api| api.max_version.clamp(0, LATEST_VERSION - 1));
        }
        Err(self.violation("the peer rejected the ApiVersions version that it offered"))
    }

    /// A rejection is retriable: one of the two brokers may lack the latest metadata.
    async fn prove(
        &mut self,
        BrokerIdentity { broker_id, receiver, secret }: BrokerIdentity,
    ) -> Result<(), ClientError> {
        let ours = BrokerAuthenticateRequest::VERSIONS;
        let version = common_version(self.address, &self.versions, api::BROKER_AUTHENTICATE, ours)?;
        let opening = BrokerAuthenticateRequest { broker_id, proof: Bytes::new() };
        let challenge = self.call(version, &opening).await?.challenge;
        let proof = security::cluster_secret::prove(&secret, broker_id, receiver, &challenge).into();
        let response = self.call(version, &BrokerAuthenticateRequest { broker_id, proof }).await?;
        if response.error_code == ErrorCode::None.code() && response.challenge.is_empty() {
            return Ok(());
        }
        Err(io_error(self.address, &io::Error::other("the peer does not accept this broker's cluster secret")))
    }

    /// Sends a request, and waits for its response until the connect timeout.
    pub(super) async fn call<R: Request>(&mut self, version: i16, request: &R) -> Result<R::Response, ClientError> {
        within(self.address, self.options.connect_timeout, self.exchange(version, request)).await
    }

    async fn exchange<R: Request>(&mut self, version: i16, request: &R) -> Result<R::Response, ClientError> {
        let correlation_id = self.correlation_next;
        self.correlation_next += 1;
        let frame = encode_request(correlation_id, Some(&self.options.client_id), version, request);
        let frame = frame.map_err(|cause| self.violation(cause))?;
        injected::hold(HoldPoint::Outbound, R::KEY).await;
        self.stream.send(&frame, &[]).await.map_err(|cause| io_error(self.address, &cause))?;
        let frame = self.next_frame().await?;
        injected::hold(HoldPoint::Inbound, R::KEY).await;
        let received = response_correlation_id(&frame).map_err(|cause| self.violation(cause))?;
        if received != correlation_id {
            return Err(self.violation(format!("response has unknown correlation id {received}")));
        }
        decode_response::<R>(version, frame).map_err(|cause| self.violation(cause))
    }

    async fn next_frame(&mut self) -> Result<Bytes, ClientError> {
        let frames = FrameReader::new(self.options.frame_bytes_max);
        loop {
            // The header of a TLS alert, which would otherwise be reported as a huge frame.
            if self.correlation_next == 1 && self.buffer.starts_with(&[0x15, 0x03]) {
                let cause = "the listener uses TLS: set security.protocol to SSL or SASL_SSL".to_owned();
                return Err(ClientError::Authentication {
                    address: self.address.to_owned(),
                    cause,
                    has_no_token: false,
                });
            }
            if let Some(frame) = frames.next(&mut self.buffer).map_err(|cause| self.violation(cause))? {
                return Ok(frame);
            }
            match self.stream.read(&mut self.buffer).await {
                Ok(0) => return Err(io_error(self.address, &io::Error::other("the peer closed it"))),
                Ok(_) => {}
                Err(cause) => return Err(io_error(self.address, &cause)),
            }
        }
    }

    fn violation(&self, cause: impl ToString) -> ClientError {
        ClientError::Protocol { address: self.address.to_owned(), cause: cause.to_string() }
    }
}
